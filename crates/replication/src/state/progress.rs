//! The replication progress of one follower in the current leader epoch.

use std::time::Duration;

use protocol::{BrokerEpoch, Offset};
use storage::CompactionProgress;

use crate::{LogPosition, MonotonicTime};

/// The leader's log end offset at a point in time, for measuring follower lag. Once the follower has reached `end`, it
/// counts as having been caught up at `at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LeaderEndOffsetAtTime {
    at: MonotonicTime,
    end: Offset,
}

/// The time whose records an in-sync follower may have yet to store before its partition's heavy producers wait.
const BACKLOG_TIME: Duration = Duration::from_secs(2);
/// A follower that was caught up within this time is working off a burst, for which nobody waits.
const BURST_TIME: Duration = Duration::from_millis(500);
/// A follower that has stored nothing for this long has a fault, and is not merely overloaded.
const STOPPED_TIME: Duration = Duration::from_secs(4);

/// How many records a follower has recently made durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct StoredRecords {
    advanced_at: MonotonicTime,
    period_start: MonotonicTime,
    /// The records of the last complete [`BACKLOG_TIME`], and those since.
    records: [i64; 2],
}

impl StoredRecords {
    fn new(now: MonotonicTime) -> Self {
        Self {
            advanced_at: now,
            period_start: now,
            records: [0; 2],
        }
    }

    fn add(&mut self, records: i64, now: MonotonicTime) {
        self.advanced_at = now;
        self.records[1] += records;
        let periods = now.since(self.period_start).div_duration_f64(BACKLOG_TIME);
        if periods >= 1.0 {
            (self.records, self.period_start) = ([(self.records[1] as f64 / periods) as i64, 0], now);
        }
    }
}

/// The leader's record of one follower's progress. It is reset with each leader epoch and each broker epoch, because
/// earlier acknowledgements say nothing about the current log and disk.
///
/// Acknowledgements are streamed, many per round trip, so an acknowledgement may never reach the log end offset that
/// the leader had at the previous one. Each catch-up sample is therefore kept until the follower reaches it, instead of
/// being replaced on every message. Lag is then accurate to one round trip, however frequent the acknowledgements are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FollowerProgress {
    broker_epoch: Option<BrokerEpoch>,
    durable: Option<Offset>,
    log_end: Option<Offset>,
    log_start: Option<Offset>,
    lacks_room: bool,
    compaction: CompactionProgress,
    mark: LeaderEndOffsetAtTime,
    caught_up_at: Option<MonotonicTime>,
    stored: Option<StoredRecords>,
    /// Since when a follower outside the ISR has had all committed records, and has only had to sync them.
    about_to_join_since: Option<MonotonicTime>,
}

impl FollowerProgress {
    /// Creates the progress of a follower that has not fetched yet, while the leader's log ends at `end`. An ISR member
    /// counts as caught up at `now`.
    pub(super) fn before_first_fetch(in_sync: bool, end: Offset, now: MonotonicTime) -> Self {
        Self {
            broker_epoch: None,
            durable: None,
            log_end: None,
            log_start: None,
            lacks_room: false,
            compaction: CompactionProgress::default(),
            mark: LeaderEndOffsetAtTime { at: now, end },
            caught_up_at: in_sync.then_some(now),
            stored: None,
            about_to_join_since: None,
        }
    }

    /// Records an acknowledgement. The caller has checked that the follower's log is a prefix of the leader's.
    pub(super) fn acknowledged(
        &mut self,
        broker_epoch: BrokerEpoch,
        position: LogPosition,
        leader_end: Offset,
        now: MonotonicTime,
    ) {
        debug_assert!(position.log_end <= leader_end, "{position:?} above {leader_end}");
        let durable = position.durable.min(position.log_end);
        if self.broker_epoch != Some(broker_epoch) {
            let in_sync = self.broker_epoch.is_none() && self.caught_up_at.is_some();
            let (caught_up_at, lacks_room, compaction) =
                (self.caught_up_at, self.lacks_room, self.compaction);
            *self = Self::before_first_fetch(in_sync, leader_end, now);
            // Keep these reports, which arrived just before the first fetch.
            self.lacks_room = lacks_room;
            self.compaction = compaction;
            self.broker_epoch = Some(broker_epoch);
            self.caught_up_at = if in_sync { caught_up_at } else { None };
        }
        if let Some(earlier) = self.durable.filter(|&earlier| earlier < durable) {
            let stored = self.stored.get_or_insert_with(|| StoredRecords::new(now));
            stored.add(durable.get() - earlier.get(), now);
        }
        // The offsets may decrease. A follower that has lost the end of its log must not be credited with it.
        self.durable = Some(durable);
        self.log_end = Some(position.log_end);
        self.log_start = Some(position.log_start);
        let here = LeaderEndOffsetAtTime {
            at: now,
            end: leader_end,
        };
        if durable >= leader_end {
            self.caught_up_at = Some(now);
            self.mark = here;
        } else if durable >= self.mark.end {
            self.caught_up_at = self.caught_up_at.max(Some(self.mark.at));
            self.mark = here;
        }
    }

    pub(super) fn on_status(&mut self, lacks_room: bool) {
        self.lacks_room = lacks_room;
    }

    pub(super) fn set_compaction(&mut self, progress: CompactionProgress) {
        self.compaction = progress;
    }

    /// Returns the compaction progress that the follower last reported. It may cover records that the follower has not
    /// acknowledged yet.
    pub(super) fn compaction(&self) -> CompactionProgress {
        self.compaction
    }

    /// Whether the follower has reported that it cannot accept records at the moment.
    pub fn lacks_room(&self) -> bool {
        self.lacks_room
    }

    /// Returns the follower's last known log start offset.
    pub(super) fn reported_log_start(&self) -> Offset {
        self.log_start.unwrap_or(Offset::ZERO)
    }

    /// Counts the follower as caught up now, because it is joining the ISR or the leader itself was paused.
    pub(super) fn reset_lag(&mut self, now: MonotonicTime) {
        self.caught_up_at = self.caught_up_at.max(Some(now));
    }

    /// The time since the follower was last caught up.
    pub(super) fn lag(&self, now: MonotonicTime) -> Option<Duration> {
        self.caught_up_at.map(|at| now.since(at))
    }

    /// Whether the follower was caught up within the last `lag_max`.
    pub(super) fn keeps_up(&self, now: MonotonicTime, lag_max: Duration) -> bool {
        self.caught_up_at.is_some_and(|at| now.since(at) <= lag_max)
    }

    /// Whether the follower is storing records, but would need long to reach `leader_end`.
    pub(super) fn is_overloaded(&self, leader_end: Offset, now: MonotonicTime) -> bool {
        self.stored.zip(self.durable).is_some_and(|(stored, durable)| {
            leader_end.get() - durable.get() > stored.records[0].max(stored.records[1])
                && !self.keeps_up(now, BURST_TIME)
                && now.since(stored.advanced_at) < STOPPED_TIME
        })
    }

    /// Whether the follower is storing records, but still lacks one that the leader had before a burst's time.
    pub(super) fn is_late(&self, now: MonotonicTime) -> bool {
        self.stored.zip(self.durable).is_some_and(|(stored, durable)| {
            durable < self.mark.end
                && now.since(self.mark.at) > BURST_TIME
                && now.since(stored.advanced_at) < STOPPED_TIME
        })
    }

    /// Whether the follower has all records that the leader had before a burst's time.
    pub(super) fn is_prompt(&self, now: MonotonicTime) -> bool {
        self.durable
            .is_some_and(|durable| durable >= self.mark.end || now.since(self.mark.at) <= BURST_TIME)
            && self.keeps_up(now, STOPPED_TIME)
    }

    pub(super) fn set_about_to_join(&mut self, is_about_to_join: bool, now: MonotonicTime) {
        self.about_to_join_since = is_about_to_join.then(|| self.about_to_join_since.unwrap_or(now));
    }

    /// Whether the high watermark waits for this follower's sync. It waits no longer than it would for a member.
    pub(super) fn is_about_to_join(&self, now: MonotonicTime, lag_max: Duration) -> bool {
        self.about_to_join_since
            .is_some_and(|since| now.since(since) <= lag_max)
    }

    /// Returns the broker epoch of the follower's fetches.
    pub fn broker_epoch(&self) -> Option<BrokerEpoch> {
        self.broker_epoch
    }

    /// Whether `offset` is between the follower's log start offset and its durable offset, inclusive.
    pub fn holds(&self, offset: Offset) -> bool {
        self.log_start.is_some_and(|start| start <= offset) && self.durable.is_some_and(|end| offset <= end)
    }

    /// Returns the follower's durable offset, as acknowledged in this leader epoch.
    pub fn durable(&self) -> Option<Offset> {
        self.durable
    }

    /// The follower's log end, as acknowledged in this leader epoch.
    pub fn log_end(&self) -> Option<Offset> {
        self.log_end
    }
}
