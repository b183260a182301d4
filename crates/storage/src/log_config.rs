//! The storage settings from a topic's configuration.

use std::time::Duration;

const DAY: Duration = Duration::from_hours(24);

/// A log's settings. The defaults are Kafka's, except for `flush_messages`.
#[derive(Clone, Debug, PartialEq)]
pub struct LogConfig {
    /// `segment.bytes`: a segment is rolled before it grows past this many bytes.
    pub segment_bytes: u32,
    /// `segment.ms`: a segment is rolled when its first batch is this old.
    pub segment_ms: Duration,
    /// `segment.jitter.ms`: each segment is rolled up to this much earlier.
    pub segment_jitter: Duration,
    /// `index.interval.bytes`: one index entry for about this many bytes of batches.
    pub index_interval_bytes: u32,
    /// `segment.index.bytes`: a segment is rolled when an index would grow past this many bytes.
    pub segment_index_bytes: u32,
    /// `retention.ms`: segments whose largest timestamp is older are deleted; `None` keeps them.
    pub retention_ms: Option<Duration>,
    /// `retention.bytes`: the oldest segments are deleted while the log is larger; `None` keeps them.
    pub retention_bytes: Option<u64>,
    /// `ottla.delivery.delay.ms`: retention and compaction apply to a record only from this age on.
    pub delivery_delay: Duration,
    /// The longer delay that retention still applies to earlier records.
    pub previous_delay: protocol::PreviousDelay,
    /// `flush.messages`. With 1 (Ottla's default), a record is synced with fdatasync before it is acknowledged. With
    /// any higher value, a record counts as durable once it is in the page cache, and a flush is due after this many
    /// records. Kafka's default is `u64::MAX`.
    pub flush_messages: u64,
    /// `flush.ms`: a flush is due when a record has been unflushed for this long. `None` disables time-based flushes.
    pub flush_ms: Option<Duration>,
    /// `cleanup.policy` contains `delete`: retention applies.
    pub delete: bool,
    /// `cleanup.policy` contains `compact`: of each key, the last record is kept.
    pub compact: bool,
    /// `min.cleanable.dirty.ratio`: the dirty fraction of a log, from 0 to 1, at which it is compacted.
    pub min_cleanable_dirty_ratio: f64,
    /// `min.compaction.lag.ms`: segments with a younger record are not compacted.
    pub min_compaction_lag: Duration,
    /// `max.compaction.lag.ms`: a log with a dirty record older than this is compacted regardless of its dirty ratio.
    /// `None` means no limit.
    pub max_compaction_lag: Option<Duration>,
    /// `delete.retention.ms`: how long a tombstone is retained after the first compaction that processes it.
    pub delete_retention: Duration,
    /// `file.delete.delay.ms`: how long a deleted segment's files stay, renamed `.deleted`. Zero
    /// removes them at once.
    pub file_delete_delay: Duration,
    /// `preallocate`: reserve a whole segment when it is created; otherwise space is reserved in
    /// steps, ahead of the writes.
    pub preallocate: bool,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            segment_bytes: 1 << 30,
            segment_ms: 7 * DAY,
            segment_jitter: Duration::ZERO,
            index_interval_bytes: 4096,
            segment_index_bytes: 10 << 20,
            retention_ms: Some(7 * DAY),
            retention_bytes: None,
            delivery_delay: Duration::ZERO,
            previous_delay: protocol::PreviousDelay::default(),
            flush_messages: 1,
            flush_ms: None,
            delete: true,
            compact: false,
            min_cleanable_dirty_ratio: 0.5,
            min_compaction_lag: Duration::ZERO,
            max_compaction_lag: None,
            delete_retention: DAY,
            file_delete_delay: Duration::from_secs(60),
            preallocate: false,
        }
    }
}

impl LogConfig {
    /// Whether records are synced with fdatasync before they are acknowledged.
    pub fn syncs_before_ack(&self) -> bool {
        self.flush_messages <= 1
    }

    /// The age at which a segment is rolled. `max.compaction.lag.ms` also limits it, because the active segment is not
    /// compacted.
    pub(crate) fn segment_ms(&self) -> i64 {
        let lag = self.max_compaction_lag.filter(|_| self.compact);
        millis(lag.map_or(self.segment_ms, |lag| lag.min(self.segment_ms)))
    }

    pub(crate) fn segment_jitter_ms(&self) -> i64 {
        millis(self.segment_jitter)
    }

    pub(crate) fn min_compaction_lag_ms(&self, now_ms: i64) -> i64 {
        self.after_delay_ms(self.min_compaction_lag, Some(now_ms))
    }

    pub(crate) fn max_compaction_lag_ms(&self, now_ms: i64) -> Option<i64> {
        self.max_compaction_lag
            .map(|lag| self.after_delay_ms(lag, Some(now_ms)))
    }

    pub(crate) fn delete_retention_ms(&self) -> i64 {
        millis(self.delete_retention)
    }

    pub(crate) fn retention_ms(&self, now_ms: Option<i64>) -> Option<i64> {
        self.retention_ms.map(|age| self.after_delay_ms(age, now_ms))
    }

    /// The age of a record that has been deliverable for `time`.
    pub(crate) fn after_delay_ms(&self, time: Duration, now_ms: Option<i64>) -> i64 {
        self.previous_delay
            .extend(millis(time), millis(self.delivery_delay), now_ms)
    }
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
