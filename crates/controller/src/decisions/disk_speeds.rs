//! Finds the disks whose syncs are lastingly much slower than those of the other brokers.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::SlowDisks;
use protocol::grpc::v1::{DirectorySyncs, Heartbeat};
use protocol::{BrokerId, DirectoryId};

use super::MonotonicTime;

/// A disk is slow if a sync takes longer than this, and [`SLOW_FACTOR`] times as long as on the other brokers.
const SLOW_SYNC: Duration = Duration::from_millis(500);
const SLOW_FACTOR: u32 = 4;
/// The shortest period over which the mean time of a sync is measured.
const PERIOD_MS: u64 = 5_000;
/// How long every measurement must contradict a disk's state before it changes. Older measurements say nothing.
const LASTING_MS: u64 = 25_000;

type Disk = (BrokerId, DirectoryId);

/// The sync times that the brokers report, and the disks that count as slow.
#[derive(Clone, Debug, Default)]
pub struct DiskSpeeds {
    measured: BTreeMap<Disk, DiskMeasurement>,
    slow: SlowDisks,
}

#[derive(Clone, Debug)]
struct DiskMeasurement {
    /// The broker's totals at the end of the last period.
    totals: (u64, u64),
    ended_at: MonotonicTime,
    /// The mean time of a sync in the last period, unless that is too long ago.
    mean: Option<Duration>,
    /// Since when every period has contradicted the disk's state.
    differs_since: Option<MonotonicTime>,
}

impl DiskSpeeds {
    /// The disks that count as slow.
    pub fn slow(&self) -> &SlowDisks {
        &self.slow
    }

    /// Takes over the previous controller's findings. They keep replicas out of an ISR, but remove none.
    pub(super) fn adopt(&mut self, previous: SlowDisks) {
        self.slow.leave_isr |= previous.leave_isr;
        self.slow.directories.extend(previous.directories);
    }

    /// Records a broker's sync times. Returns whether it has a slow disk whose replicas are to be demoted.
    pub fn on_heartbeat(
        &mut self,
        broker: BrokerId,
        heartbeat: &Heartbeat,
        leave_isr: bool,
        now: MonotonicTime,
    ) -> bool {
        self.slow.leave_isr = leave_isr;
        if heartbeat.plans_shutdown {
            self.slow.stopping.insert(broker);
        } else {
            self.slow.stopping.remove(&broker);
        }
        let reports = heartbeat.log_dir_syncs.iter();
        let reports: BTreeMap<Disk, _> = reports
            .filter_map(|syncs| Some(((broker, DirectoryId::from_slice(&syncs.directory_id)?), syncs)))
            .collect();
        let exists = |disk: &Disk| disk.0 != broker || reports.contains_key(disk);
        self.slow.directories.retain(|disk, _| exists(disk));
        self.measured.retain(|disk, measured| {
            if measured.ended_at.plus(LASTING_MS) <= now {
                (measured.mean, measured.differs_since) = (None, None);
            }
            exists(disk)
        });
        for (&disk, syncs) in &reports {
            if let Some(mean) = self.end_period(disk, syncs, now) {
                self.judge(disk, mean, now);
            }
        }
        leave_isr
            && reports
                .keys()
                .any(|disk| self.slow.directories.contains_key(disk))
    }

    /// Whether `disk` is slow compared with `other` by their last measurements.
    pub(super) fn is_much_slower(&self, disk: Disk, other: Disk) -> bool {
        let mean = |disk| self.measured.get(&disk)?.mean;
        mean(disk)
            .zip(mean(other))
            .is_some_and(|(own, other)| own > limit(other))
    }

    /// Returns the mean time of a sync, if a period with syncs has ended.
    fn end_period(&mut self, disk: Disk, syncs: &DirectorySyncs, now: MonotonicTime) -> Option<Duration> {
        let totals = (syncs.count, syncs.total_micros);
        let last = self.measured.entry(disk).or_insert(DiskMeasurement {
            totals,
            ended_at: now,
            mean: None,
            differs_since: None,
        });
        let (Some(count), Some(micros)) = (
            totals.0.checked_sub(last.totals.0),
            totals.1.checked_sub(last.totals.1),
        ) else {
            // The broker has restarted.
            last.totals = totals;
            return None;
        };
        if count == 0 || now < last.ended_at.plus(PERIOD_MS) {
            return None;
        }
        (last.totals, last.ended_at) = (totals, now);
        last.mean = Some(Duration::from_micros(micros / count));
        last.mean
    }

    fn judge(&mut self, disk: Disk, mean: Duration, now: MonotonicTime) {
        let was_slow = self.slow.directories.contains_key(&disk);
        let others = self.median_without(disk.0);
        let is_slow = if was_slow {
            // The lower limit keeps a disk that is close to the limit from changing back and forth.
            mean > limit(others.unwrap_or_default()) / 4 * 3
        } else {
            others.is_some_and(|others| mean > limit(others))
        };
        let Some(measured) = self.measured.get_mut(&disk) else {
            return;
        };
        if is_slow != was_slow {
            if now < measured.differs_since.get_or_insert(now).plus(LASTING_MS) {
                return;
            }
            let (broker, directory, sync_ms) = (disk.0, disk.1, mean.as_millis());
            if is_slow {
                tracing::warn!(%broker, %directory, sync_ms, "a log directory is much slower than those of the other brokers");
            } else {
                tracing::info!(%broker, %directory, sync_ms, "a log directory is no longer much slower than the others");
            }
        }
        measured.differs_since = None;
        if is_slow {
            self.slow.directories.insert(disk, mean);
        } else {
            self.slow.directories.remove(&disk);
        }
    }

    /// The median time of a sync on the other brokers' disks that are in use.
    fn median_without(&self, broker: BrokerId) -> Option<Duration> {
        let others = self.measured.iter().filter(|(disk, _)| disk.0 != broker);
        let mut means: Vec<_> = others.filter_map(|(_, measured)| measured.mean).collect();
        means.sort_unstable();
        means.get(means.len() / 2).copied()
    }
}

/// The time above which a sync is slow, if it takes `others` elsewhere.
fn limit(others: Duration) -> Duration {
    SLOW_SYNC.max(others.saturating_mul(SLOW_FACTOR))
}
