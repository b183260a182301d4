//! Turns the totals that a broker reports for one log directory into its disk's speed.

use std::time::Duration;

use protocol::grpc::v1::{DirectorySyncs, VolumeSyncs};

use super::MonotonicTime;
use super::disk_speeds::LASTING_MS;

/// The shortest period over which a disk is measured.
const PERIOD_MS: u64 = 5_000;
/// How long a volume without syncs keeps its last mean. Checkpoints sync a volume at least every 15 s while it is written
/// to. It is shorter than [`LASTING_MS`], so one slow sync changes nothing.
const VOLUME_MEAN_MS: u64 = 18_000;
/// A disk that was not saturated has shown at most this multiple of what it stored. Its short syncs prove no more, because
/// cloud volumes serve bursts much faster than their limit.
const MAX_EXTRAPOLATION: u64 = 2;
/// A disk that is always busy with syncs of this duration is at its limit, even if nobody waits for it yet.
const QUEUED_SYNC: Duration = Duration::from_millis(20);
/// With syncs of this duration and size, it counts as saturated. Producers with `acks=all` then wait for their
/// acknowledgements, and may never have enough in flight to reach the bound.
const SATURATED_SYNC: (Duration, u64) = (Duration::from_millis(100), 256 << 10);

#[derive(Clone, Debug)]
pub(super) struct DiskMeasurement {
    /// The broker's totals at the end of the last period.
    totals: DirectorySyncs,
    ended_at: MonotonicTime,
    /// The last mean time of a sync on the logs' volume and on the journal's, and when it was measured.
    means: [Option<(Duration, MonotonicTime)>; 2],
    /// The bytes per second that were written and read in the last period, if the disk was saturated in it.
    saturated_rate: Option<u64>,
    /// The bytes per second that came from leaders in the last period, and the most in any period.
    pub(super) replicated_rate: u64,
    pub(super) best_replicated_rate: u64,
    had_waiting_writers: bool,
    mostly_copies: bool,
    /// The bytes per second that the disk is known to store: the most since it was last at its limit. It does not expire,
    /// because a slow peer limits what this disk gets to store.
    shown_rate: Option<u64>,
    /// Since when every period has contradicted the disk's state.
    pub(super) differs_since: Option<MonotonicTime>,
}

/// The logs' volume and the journal's.
fn volumes(syncs: &DirectorySyncs) -> [VolumeSyncs; 2] {
    [syncs.logs, syncs.journal].map(Option::unwrap_or_default)
}

impl DiskMeasurement {
    pub(super) fn new(totals: &DirectorySyncs, now: MonotonicTime) -> Self {
        Self {
            totals: totals.clone(),
            ended_at: now,
            means: [None; 2],
            saturated_rate: None,
            replicated_rate: 0,
            best_replicated_rate: 0,
            had_waiting_writers: false,
            mostly_copies: false,
            shown_rate: None,
            differs_since: None,
        }
    }

    /// The mean time of a sync on the slower volume, unless the directory has been idle for long.
    pub(super) fn mean(&self) -> Option<Duration> {
        self.means.iter().flatten().map(|&(mean, _)| mean).max()
    }

    pub(super) fn saturated_rate(&self) -> Option<u64> {
        self.saturated_rate
    }

    /// Whether writers waited for the disk in most of the last period.
    pub(super) fn had_waiting_writers(&self) -> bool {
        self.had_waiting_writers
    }

    /// Whether most bytes of the last period were for replicas that were catching up or moving.
    pub(super) fn mostly_copies(&self) -> bool {
        self.mostly_copies
    }

    pub(super) fn shown_rate(&self) -> Option<u64> {
        self.shown_rate
    }

    /// Forgets the measurements that are too old to say anything.
    pub(super) fn expire(&mut self, now: MonotonicTime) {
        if self.ended_at.plus(LASTING_MS) <= now {
            (self.means, self.saturated_rate, self.differs_since) = ([None; 2], None, None);
        }
    }

    /// Returns [`Self::mean`], if a period with syncs has ended.
    pub(super) fn on_report(&mut self, syncs: &DirectorySyncs, now: MonotonicTime) -> Option<Duration> {
        if syncs.count < self.totals.count || syncs.total_micros < self.totals.total_micros {
            // The broker has restarted.
            self.totals = syncs.clone();
            return None;
        }
        if syncs.count == self.totals.count || now < self.ended_at.plus(PERIOD_MS) {
            return None;
        }
        let last = std::mem::replace(&mut self.totals, syncs.clone());
        let period_micros = (now.0 - std::mem::replace(&mut self.ended_at, now).0) * 1000;
        let (mut bytes, mut read_bytes, mut busy_micros) = (0, 0, 0);
        for ((volume, before), mean) in volumes(syncs)
            .into_iter()
            .zip(volumes(&last))
            .zip(&mut self.means)
        {
            let micros = volume.total_micros.saturating_sub(before.total_micros);
            match micros.checked_div(volume.count.saturating_sub(before.count)) {
                Some(micros) => *mean = Some((Duration::from_micros(micros), now)),
                None => _ = mean.take_if(|(_, at)| at.plus(VOLUME_MEAN_MS) <= now),
            }
            // The busier volume is the one that limits the directory.
            let busy = volume.busy_micros.saturating_sub(before.busy_micros);
            if busy > busy_micros {
                (bytes, busy_micros) = (volume.bytes.saturating_sub(before.bytes), busy);
                read_bytes = volume.read_bytes.saturating_sub(before.read_bytes);
            }
        }
        let is_saturated =
            syncs.write_wait_micros.saturating_sub(last.write_wait_micros) >= period_micros / 2;
        let rate = bytes.saturating_mul(1_000_000) / busy_micros.max(period_micros / MAX_EXTRAPOLATION);
        let mean = self.mean().unwrap_or_default();
        let is_queueing = busy_micros >= period_micros / 10 * 9 && mean >= QUEUED_SYNC;
        let queued_bytes = (rate as f64 * mean.as_secs_f64()) as u64;
        let has_long_queue = is_queueing && mean >= SATURATED_SYNC.0 && queued_bytes >= SATURATED_SYNC.1;
        // Reads speak for the disk that serves them. They raise no demand on the others, because a disk may read much faster
        // than it writes.
        let read_rate = read_bytes.saturating_mul(1_000_000) / period_micros;
        self.saturated_rate = (is_saturated || has_long_queue).then_some(rate.saturating_add(read_rate));
        self.had_waiting_writers = is_saturated;
        let replicated = syncs.replicated_bytes.saturating_sub(last.replicated_bytes);
        self.replicated_rate = replicated.saturating_mul(1_000_000) / period_micros;
        self.best_replicated_rate = self.best_replicated_rate.max(self.replicated_rate);
        self.mostly_copies = syncs.copied_bytes.saturating_sub(last.copied_bytes) > bytes / 2;
        let is_at_write_limit = (is_saturated || is_queueing) && read_bytes <= bytes;
        if bytes > 0 && (is_at_write_limit || self.shown_rate < Some(rate)) {
            self.shown_rate = Some(rate);
        }
        self.mean()
    }
}
