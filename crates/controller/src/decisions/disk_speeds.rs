//! Finds the disks that are lastingly much slower than those of the other brokers: their syncs take much longer, or they are
//! saturated at a fraction of what the others have stored. If several leaders wait for a broker whose disks are not the limit, its
//! network or its CPU is. Its disks then count as slow if it receives a fraction of what the others have received.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use metadata::SlowDisks;
use protocol::grpc::v1::Heartbeat;
use protocol::{BrokerId, DirectoryId};

use super::MonotonicTime;
use super::disk_measurement::DiskMeasurement;

/// A disk is slow if a sync takes longer than this, and [`SLOW_FACTOR`] times as long as on the other brokers.
const SLOW_SYNC: Duration = Duration::from_millis(500);
const SLOW_FACTOR: u32 = 4;
/// How long every measurement must contradict a disk's state before it changes. Older measurements say nothing.
pub(super) const LASTING_MS: u64 = 25_000;
/// The number of leaders that must find a follower slow. With one, the cause may be that leader's route to it.
const SLOW_TOWARDS_LEADERS: usize = 2;
/// With longer syncs, a disk can be the reason why leaders wait for its broker.
const HARMLESS_SYNC: Duration = Duration::from_millis(100);

type Disk = (BrokerId, DirectoryId);

/// The sync times that the brokers report, and the disks that count as slow.
#[derive(Clone, Debug, Default)]
pub struct DiskSpeeds {
    measured: BTreeMap<Disk, DiskMeasurement>,
    /// The followers that each leader has last reported as slow, and when it did.
    slow_followers: BTreeMap<BrokerId, (Vec<i32>, MonotonicTime)>,
    slow: SlowDisks,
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
        self.slow.brokers.extend(previous.brokers);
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
        self.slow_followers
            .insert(broker, (heartbeat.slow_followers.clone(), now));
        self.slow_followers
            .retain(|_, (followers, at)| !followers.is_empty() && now < at.plus(LASTING_MS));
        let reports = heartbeat.log_dir_syncs.iter();
        let reports: BTreeMap<Disk, _> = reports
            .filter_map(|syncs| Some(((broker, DirectoryId::from_slice(&syncs.directory_id)?), syncs)))
            .collect();
        let exists = |disk: &Disk| disk.0 != broker || reports.contains_key(disk);
        self.slow.directories.retain(|disk, _| exists(disk));
        self.measured.retain(|disk, measured| {
            measured.expire(now);
            exists(disk)
        });
        for (&disk, syncs) in &reports {
            let measured = self
                .measured
                .entry(disk)
                .or_insert_with(|| DiskMeasurement::new(syncs, now));
            if let Some(mean) = measured.on_report(syncs, now) {
                self.judge(disk, mean, now);
            }
        }
        let has_slow_disk = reports
            .keys()
            .any(|disk| self.slow.directories.contains_key(disk));
        if !has_slow_disk {
            self.slow.brokers.remove(&broker);
        }
        leave_isr && has_slow_disk
    }

    /// The bytes per second that the broker replicates, if leaders wait for it although its disks have short syncs and room to spare.
    fn rate_of_slow_broker(&self, broker: BrokerId) -> Option<u64> {
        let reports = self.slow_followers.values();
        let leaders = reports.filter(|(followers, _)| followers.contains(&broker.get()));
        // A broker stays slow while any leader waits for it, so that it does not change back and forth with their loads.
        let needed = if self.slow.brokers.contains(&broker) {
            1
        } else {
            SLOW_TOWARDS_LEADERS
        };
        if leaders.count() < needed {
            return None;
        }
        let mut disks = self.measured.iter().filter(|(disk, _)| disk.0 == broker);
        disks.try_fold(0, |sum, (_, disk)| {
            let is_harmless = disk.saturated_rate().is_none() && disk.mean() <= Some(HARMLESS_SYNC);
            is_harmless.then_some(sum + disk.replicated_rate)
        })
    }

    /// The bytes per second that each broker is known to replicate. A broker that has reported none is left out.
    fn best_replicated_rates(&self) -> BTreeMap<BrokerId, u64> {
        let mut rates = BTreeMap::new();
        for (&(broker, _), disk) in &self.measured {
            *rates.entry(broker).or_default() += disk.best_replicated_rate;
        }
        rates.retain(|_, rate| *rate > 0);
        rates
    }

    /// The rate of a slow broker, and the lower median of what the others have replicated.
    fn compare_broker(&self, broker: BrokerId) -> Option<(u64, u64)> {
        let own = self.rate_of_slow_broker(broker)?;
        let mut others = self.best_replicated_rates();
        others.remove(&broker)?;
        let mut others: Vec<_> = others.into_values().collect();
        others.sort_unstable();
        Some((own, *others.get(others.len().saturating_sub(1) / 2)?))
    }

    /// Whether `disk` is slow compared with `other` by their last measurements.
    pub(super) fn is_much_slower(&self, disk: Disk, other: Disk) -> bool {
        if self.slow.brokers.contains(&disk.0) {
            return !self.slow.directories.contains_key(&other);
        }
        let (Some(own), Some(other)) = (self.measured.get(&disk), self.measured.get(&other)) else {
            return false;
        };
        let means = own.mean().zip(other.mean());
        let rates = own.saturated_rate().zip(other.shown_rate());
        means.is_some_and(|(own, other)| own > limit(other))
            || rates.is_some_and(|(own, other)| own.saturating_mul(SLOW_FACTOR.into()) < other)
    }

    fn judge(&mut self, disk: Disk, mean: Duration, now: MonotonicTime) {
        let was_slow = self.slow.directories.contains_key(&disk);
        // Of two middle figures, each takes the one that is less likely to blame this disk.
        let others = self.median_without(disk.0, DiskMeasurement::mean);
        let shown = self.median_without(disk.0, |other| other.shown_rate().map(Reverse));
        let shown = shown.map(|Reverse(rate)| rate);
        let broker_rates = self.compare_broker(disk.0);
        let Some(measured) = self.measured.get_mut(&disk) else {
            return;
        };
        // A disk whose syncs are as long as the others' is always busy too, and may just have less load.
        let has_own_queue = measured.had_waiting_writers() || others.is_some_and(|others| mean > 2 * others);
        let disk_rates = measured.saturated_rate().zip(shown).filter(|_| has_own_queue);
        let rates = disk_rates.or(broker_rates);
        let stores_less =
            |factor: u32| rates.is_some_and(|(own, shown)| own.saturating_mul(factor.into()) < shown);
        let is_slow = if was_slow {
            // The lower limits keep a disk that is close to a limit from changing back and forth.
            mean > limit(others.unwrap_or_default()) / 4 * 3 || stores_less(SLOW_FACTOR - 1)
        } else {
            // Any disk is saturated while it copies a backlog, and no producer waits for that.
            others.is_some_and(|others| mean > limit(others))
                || (stores_less(SLOW_FACTOR) && !measured.mostly_copies())
        };
        let is_broker_slow = broker_rates.is_some();
        if is_slow != was_slow {
            if now < measured.differs_since.get_or_insert(now).plus(LASTING_MS) {
                return;
            }
            let (broker, directory, sync_ms) = (disk.0, disk.1, mean.as_millis());
            let (bytes_per_second, others_bytes_per_second) = rates.unzip();
            if is_slow && is_broker_slow {
                tracing::warn!(%broker, %directory, bytes_per_second, others_bytes_per_second, "a broker replicates much more slowly than the others, although its disk is not the limit");
            } else if is_slow {
                tracing::warn!(%broker, %directory, sync_ms, bytes_per_second, others_bytes_per_second, "a log directory is much slower than those of the other brokers");
            } else {
                tracing::info!(%broker, %directory, sync_ms, "a log directory is no longer much slower than the others");
            }
        }
        measured.differs_since = None;
        if is_slow {
            self.slow.directories.insert(disk, mean);
            if is_broker_slow {
                self.slow.brokers.insert(disk.0);
            } else {
                self.slow.brokers.remove(&disk.0);
            }
        } else {
            self.slow.directories.remove(&disk);
        }
    }

    /// The median of a figure over the other brokers' disks that have it.
    fn median_without<T: Copy + Ord>(
        &self,
        broker: BrokerId,
        figure: fn(&DiskMeasurement) -> Option<T>,
    ) -> Option<T> {
        let others = self.measured.iter().filter(|(disk, _)| disk.0 != broker);
        let mut figures: Vec<_> = others.filter_map(|(_, measured)| figure(measured)).collect();
        figures.sort_unstable();
        figures.get(figures.len() / 2).copied()
    }
}

/// The time above which a sync is slow, if it takes `others` elsewhere.
fn limit(others: Duration) -> Duration {
    SLOW_SYNC.max(others.saturating_mul(SLOW_FACTOR))
}
