//! What one volume does: its syncs and reads, its rates and its latency. This module does no I/O.
//!
//! The bound on unsynced bytes, the pace of cold reads, the write policy and the journal's capacity read this model. The
//! controller and the doctor get its totals and shares. Nothing else estimates a disk's speed.

use std::time::{Duration, Instant};

/// The bound of an idle disk. It admits a batch of the default maximum size beside the one that is being synced.
pub(crate) const MIN_BOUND: u64 = 1 << 20;
/// More would not make any disk faster, and would take long to store if the disk slowed down.
const MAX_BOUND: u64 = 128 << 20;
/// A smaller request counts as this many bytes. If the number of requests is what limits a disk, larger ones raise its
/// throughput without taking longer.
pub(crate) const MIN_REQUEST_BYTES: u64 = 32 << 10;
/// With fewer bytes before it, a sync's duration is the disk's latency rather than the time in its queue.
pub(crate) const UNLOADED_BYTES: u64 = 128 << 10;

/// The range of the bytes that one background sync stores on average. Smaller syncs would use up a volume's requests, and no disk
/// gains from larger ones.
const WRITE_BEHIND_BYTES: (f64, f64) = (MIB / 4.0, 2.0 * MIB);
const MIB: f64 = 1024.0 * 1024.0;

/// The horizon of a disk whose latency is negligible.
const MIN_HORIZON: Duration = Duration::from_millis(100);
/// A byte waits for the running sync and then for its own, and each can need two requests in a row. A horizon of this many
/// latencies leaves two thirds of the time for the transfer.
const HORIZON_LATENCIES: u32 = 12;
/// The second half of those latencies adds at most this, because every other client waits for it too.
const MAX_EXTRA_HORIZON: Duration = Duration::from_millis(500);
const MAX_HORIZON: Duration = Duration::from_secs(10);
/// A shorter latency has no effect on the horizon.
pub(crate) const NEGLIGIBLE_LATENCY: Duration = MIN_HORIZON.checked_div(HORIZON_LATENCIES).unwrap();

/// The time by which reads may delay a sync, besides one latency.
const READ_DELAY_TARGET: Duration = Duration::from_millis(20);
/// The time over which that delay is averaged.
const DELAY_PERIOD: Duration = Duration::from_millis(250);
/// Reads are not paced while the delay is this many times below its target.
const UNPACED_SLACK: f64 = 8.0;
/// The least part of their recent rate that readers keep.
const MIN_READ_GAIN: f64 = 0.5;
/// The bytes per second that readers get in any case.
const MIN_READ_RATE: f64 = 1e6;

/// The times over which the rates are averaged.
const RECENT: Duration = Duration::from_millis(500);
const SUSTAINED: Duration = Duration::from_secs(5);
const LASTING: Duration = Duration::from_secs(60);

/// More than an SSD or a cloud volume needs for a sync without a queue.
const LONG_SYNC: Duration = Duration::from_millis(8);
/// While the disk transfers fewer bytes during a sync, it can still carry more, in larger groups.
const LONG_SYNC_BYTES: f64 = 512.0 * 1024.0;
/// A disk with capacity to spare has single long syncs. A saturated one reaches this share of them after about a second.
const LOADED_SHARE: f64 = 0.2;

/// About the time for which a byte waits on a saturated disk with this latency.
pub(crate) fn horizon(latency: Duration) -> Duration {
    let half = latency * (HORIZON_LATENCIES / 2);
    (half + half.min(MAX_EXTRA_HORIZON)).clamp(MIN_HORIZON, MAX_HORIZON)
}

/// The work of one volume since its log directory was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VolumeTotals {
    /// The syncs that have finished.
    pub syncs: u64,
    /// The sum of their durations.
    pub sync_time: Duration,
    /// The time in which at least one was running.
    pub busy: Duration,
    /// The bytes of batches that they have stored.
    pub written: u64,
    /// The bytes that were read from the device, because they were not in the page cache.
    pub read: u64,
}

/// How close a volume is to its limit. Both shares go from 0 to 1.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct VolumeLoad {
    /// The share of about the last minute in which writes queued behind a long sync. The time in all syncs would say
    /// nothing, because group commits keep a disk busy at almost any load.
    pub long_sync_share: f64,
    /// The share of reads in the bytes of the last seconds.
    pub read_share: f64,
}

/// An exponential moving average of an amount per second. Nothing has to sample it.
#[derive(Clone, Copy, Debug)]
struct MovingRate {
    rate: f64,
    updated: Instant,
    period: Duration,
}

impl MovingRate {
    fn at(&self, now: Instant) -> f64 {
        let age = now.saturating_duration_since(self.updated);
        self.rate * (-age.div_duration_f64(self.period)).exp()
    }

    /// Adds an amount that was spread over the last `took`. If it all counted as new, a long sync would raise the rate.
    fn add(&mut self, amount: f64, took: Duration, now: Instant) {
        let took = took.max(Duration::from_nanos(1));
        let weight = -(-took.div_duration_f64(self.period)).exp_m1() / took.as_secs_f64();
        (self.rate, self.updated) = (self.at(now) + weight * amount, now);
    }
}

/// The bytes per second in each direction.
#[derive(Clone, Copy, Debug)]
struct Traffic {
    written: MovingRate,
    read: MovingRate,
}

impl Traffic {
    fn total(&self, now: Instant) -> f64 {
        self.written.at(now) + self.read.at(now)
    }
}

/// The last few durations, oldest first.
#[derive(Clone, Copy, Debug, Default)]
struct RecentDurations([Duration; 5]);

impl RecentDurations {
    fn push(&mut self, duration: Duration) {
        self.0[0] = duration;
        self.0.rotate_left(1);
    }

    fn median(mut self) -> Duration {
        self.0.sort_unstable();
        self.0[self.0.len() / 2]
    }
}

/// A sync that has begun.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunningSync {
    began: Instant,
    bytes: u64,
    /// The bytes of all running syncs when it began, including its own.
    syncing_bytes: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct DiskModel {
    totals: VolumeTotals,
    running_syncs: u32,
    syncing_bytes: u64,
    /// The time up to which `totals.busy` is complete.
    counted_until: Instant,
    last_sync_end: Instant,
    /// The last syncs without a queue, or the result of a latency check.
    latencies: RecentDurations,
    /// The same without such results. On some file systems, a sync of records takes much longer than a probe.
    unloaded_syncs: RecentDurations,
    /// The time that the last syncs with a queue took for each MiB in it.
    times_per_mib: RecentDurations,
    /// The mean seconds for which syncs have recently waited for something other than the latency and the writes.
    delay: f64,
    /// All requests. Its period is the horizon.
    transferred: MovingRate,
    recent: Traffic,
    sustained: Traffic,
    best_write_rate: f64,
    /// The share of the time in long syncs, over about a minute and over a few seconds.
    long_syncs: MovingRate,
    sustained_long_syncs: MovingRate,
}

impl DiskModel {
    pub(crate) fn new(now: Instant) -> Self {
        let over = |period| MovingRate {
            rate: 0.0,
            updated: now,
            period,
        };
        let traffic = |period| Traffic {
            written: over(period),
            read: over(period),
        };
        Self {
            totals: VolumeTotals::default(),
            running_syncs: 0,
            syncing_bytes: 0,
            counted_until: now,
            last_sync_end: now,
            latencies: RecentDurations::default(),
            unloaded_syncs: RecentDurations::default(),
            times_per_mib: RecentDurations::default(),
            delay: 0.0,
            transferred: over(MIN_HORIZON),
            recent: traffic(RECENT),
            sustained: traffic(SUSTAINED),
            best_write_rate: 0.0,
            long_syncs: over(LASTING),
            sustained_long_syncs: over(SUSTAINED),
        }
    }

    pub(crate) fn begin_sync(&mut self, bytes: u64, now: Instant) -> RunningSync {
        (self.totals, self.counted_until) = (self.totals(now), now);
        self.running_syncs += 1;
        self.syncing_bytes += bytes;
        RunningSync {
            began: now,
            bytes,
            syncing_bytes: self.syncing_bytes,
        }
    }

    pub(crate) fn end_sync(&mut self, sync: RunningSync, now: Instant) {
        let took = now.saturating_duration_since(sync.began);
        let queued = sync.syncing_bytes.max(self.syncing_bytes) as f64;
        (self.totals, self.counted_until) = (self.totals(now), now);
        self.running_syncs -= 1;
        self.syncing_bytes -= sync.bytes;
        self.totals.syncs += 1;
        self.totals.sync_time += took;
        self.on_written(sync.bytes, took, now);

        if queued + self.recent.read.at(now) * RECENT.as_secs_f64() <= UNLOADED_BYTES as f64 {
            self.latencies.push(took);
            self.unloaded_syncs.push(took);
            self.update_horizon();
        }
        if queued > UNLOADED_BYTES as f64 {
            self.times_per_mib.push(took.mul_f64(MIB / queued));
        }
        let unloaded = self.unloaded_syncs.median().max(2 * self.latency());
        let explained = unloaded.as_secs_f64() + queued / self.recent.total(now).max(1.0);
        let gap = now.saturating_duration_since(std::mem::replace(&mut self.last_sync_end, now));
        let weight = -(-gap.div_duration_f64(DELAY_PERIOD)).exp_m1();
        self.delay += weight * ((took.as_secs_f64() - explained).max(0.0) - self.delay);
        if took >= LONG_SYNC && self.sustained.total(now) * took.as_secs_f64() >= LONG_SYNC_BYTES {
            self.on_at_limit(sync.began, now);
        }
    }

    /// Records bytes that the disk has stored in the last `took`.
    pub(crate) fn on_written(&mut self, bytes: u64, took: Duration, now: Instant) {
        self.totals.written += bytes;
        self.transferred
            .add(bytes.max(MIN_REQUEST_BYTES) as f64, took, now);
        self.recent.written.add(bytes as f64, took, now);
        self.sustained.written.add(bytes as f64, took, now);
        self.best_write_rate = self.best_write_rate.max(self.sustained.written.rate);
    }

    /// Records bytes that were read from the device, and those that a compaction has written. Both count against the
    /// [read allowance](Self::read_allowance).
    pub(crate) fn on_paced_io(&mut self, read: u64, written: u64, now: Instant) {
        self.totals.read += read;
        self.totals.written += written;
        let cost = (read + written).max(MIN_REQUEST_BYTES) as f64;
        self.transferred.add(cost, Duration::ZERO, now);
        self.recent.read.add(cost, Duration::ZERO, now);
        self.sustained.read.add(read as f64, Duration::ZERO, now);
        self.sustained.written.add(written as f64, Duration::ZERO, now);
    }

    /// Counts a time in which the volume is known to be the limit as a long sync. Time that overlaps counts once.
    pub(crate) fn on_at_limit(&mut self, began: Instant, ended: Instant) {
        if let Some(time) = ended.checked_duration_since(began.max(self.long_syncs.updated)) {
            self.long_syncs.add(time.as_secs_f64(), time, ended);
            self.sustained_long_syncs.add(time.as_secs_f64(), time, ended);
        }
    }

    /// Replaces the latency with one that was measured without a queue.
    pub(crate) fn set_latency(&mut self, latency: Duration) {
        self.latencies.0.fill(latency);
        self.update_horizon();
    }

    fn update_horizon(&mut self) {
        self.transferred.period = horizon(self.latency());
    }

    /// The duration of a small sync without a queue.
    pub(crate) fn latency(&self) -> Duration {
        self.latencies.median()
    }

    /// The factor by which more syncs than usual must run at once to fill the disk, because each spends its time on the
    /// latency and behind reads.
    pub(crate) fn concurrency_factor(&self) -> usize {
        1 + ((self.latency().as_secs_f64() + self.delay) / NEGLIGIBLE_LATENCY.as_secs_f64()) as usize
    }

    pub(crate) fn totals(&self, now: Instant) -> VolumeTotals {
        let mut totals = self.totals;
        if self.running_syncs > 0 {
            totals.busy += now.saturating_duration_since(self.counted_until);
        }
        totals
    }

    /// The unsynced bytes from which heavy producers wait: what the disk has transferred within its horizon, plus a minimum.
    ///
    /// A disk with capacity to spare finishes its syncs sooner than that, so the bound grows with every sync. On a saturated
    /// disk, it settles where a byte waits for about that long. Reads count, so that they do not shrink the writers' window.
    pub(crate) fn bound(&self, now: Instant) -> u64 {
        let transferred = self.transferred.at(now) * self.transferred.period.as_secs_f64();
        MIN_BOUND.saturating_add(transferred as u64).min(MAX_BOUND)
    }

    /// The journaled bytes after which a log is synced in the background. Group commits queue behind that sync, so it should
    /// not take longer than the horizon.
    pub(crate) fn write_behind_bytes(&self) -> u64 {
        let mibs = self
            .transferred
            .period
            .div_duration_f64(self.times_per_mib.median());
        (mibs * MIB).clamp(WRITE_BEHIND_BYTES.0, WRITE_BEHIND_BYTES.1) as u64
    }

    /// The bytes per second that cold reads may take now.
    ///
    /// It is their recent rate, raised or lowered by how much the syncs are delayed. So it has no effect on a disk that is
    /// fast enough or only reads. While writers wait, it falls to half of what is written.
    pub(crate) fn read_allowance(&self, has_waiting_writers: bool, now: Instant) -> f64 {
        let idle = match self.running_syncs {
            0 => now.saturating_duration_since(self.last_sync_end),
            _ => Duration::ZERO,
        };
        let delay = self.delay * (-idle.div_duration_f64(RECENT)).exp();
        let target = (READ_DELAY_TARGET + self.latency()).as_secs_f64();
        let gain = match target / delay {
            _ if has_waiting_writers => MIN_READ_GAIN,
            slack if slack >= UNPACED_SLACK => return f64::MAX,
            // The delay shows a change of the rate late, so a stronger reaction would oscillate.
            slack => slack.cbrt().max(MIN_READ_GAIN),
        };
        let least = MIN_READ_RATE.max(self.recent.written.at(now) / 2.0);
        least.max(gain * self.recent.read.at(now).max(MIN_READ_RATE))
    }

    /// The most bytes per second that the disk has stored for about [`SUSTAINED`]. A shorter time could be a burst.
    pub(crate) fn best_write_rate(&self) -> f64 {
        self.best_write_rate
    }

    /// Whether writes often queue behind long syncs, and have done so within the last second.
    pub(crate) fn is_loaded(&self, now: Instant) -> bool {
        self.sustained_long_syncs.rate >= LOADED_SHARE
            && now < self.long_syncs.updated + Duration::from_secs(1)
    }

    pub(crate) fn load(&self, now: Instant) -> VolumeLoad {
        VolumeLoad {
            long_sync_share: self.long_syncs.at(now).min(1.0),
            read_share: self.sustained.read.at(now) / self.sustained.total(now).max(1.0),
        }
    }
}

#[cfg(test)]
mod tests;
