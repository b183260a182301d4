//! The state of one partition's copy, on its leader. It lives in memory: a new leader finds a failure again with its
//! first fetch, because the log end is the only checkpoint.

use protocol::Offset;
use protocol::batch::BatchHeader;
use protocol::grpc::v1::MirrorRepair;

/// How long an error that may pass, such as a leader change at the source, lasts before it is reported.
const TRANSIENT_ERROR_MS: i64 = 10_000;

/// Why a partition cannot continue from its log end. It stays as it is until an operator runs `ottla mirror resync`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CopyFailure {
    /// The source was truncated, as after an unclean election.
    #[error(
        "the source does not have the records at offsets {offset} to {}; `ottla mirror resync` moves them to a stray \
         replica and continues",
        log_end.0 - 1
    )]
    Diverged {
        /// The first offset at which the logs differ.
        offset: Offset,
        /// The mirror's log start offset.
        log_start: Offset,
        /// The mirror's log end offset.
        log_end: Offset,
    },
    /// Retention or DeleteRecords at the source has overtaken the mirror.
    #[error(
        "the source deleted the records at offsets {log_end} to {} before they were copied; `ottla mirror resync` accepts \
         the loss and copies what is left",
        source_start.0 - 1
    )]
    RecordsLost {
        /// The mirror's log end offset.
        log_end: Offset,
        /// The source's log start offset.
        source_start: Offset,
    },
    /// The source's compaction may have removed a tombstone or a marker for records that the mirror has.
    #[error(
        "the copy lags by more than delete.retention.ms, so compaction may have removed tombstones that it needs; raise \
         that setting at the source if copying takes longer, and run `ottla mirror resync` to copy the partition again"
    )]
    TombstonesMissed {
        /// The mirror's log end offset.
        log_end: Offset,
    },
}

impl CopyFailure {
    /// The truncation after which copying can continue. With `own_retention`, the mirror may have the only copy of
    /// older records, so none is discarded without a copy.
    pub fn repair(self, own_retention: bool) -> MirrorRepair {
        let (offset, discard_all) = match self {
            Self::Diverged {
                offset, log_start, ..
            } => (offset, offset <= log_start),
            Self::RecordsLost { log_end, .. } | Self::TombstonesMissed { log_end } => (log_end, true),
        };
        MirrorRepair {
            offset: if discard_all && own_retention {
                0
            } else {
                offset.get()
            },
            discard_all,
        }
    }
}

/// The progress and the problem of one partition's copy. Times are in milliseconds since 1970.
#[derive(Clone, Debug, Default)]
pub struct CopyProgress {
    source_high_watermark: Option<Offset>,
    /// The last error, with the time from which it is reported.
    error: Option<(i64, String)>,
    failure: Option<CopyFailure>,
    /// The mirror has seen every tombstone for its records that was written before this time.
    complete_as_of_ms: i64,
    /// The source's high watermark at a later time. Reaching it advances `complete_as_of_ms`.
    target: Option<(Offset, i64)>,
}

impl CopyProgress {
    /// Starts tracking a log that was empty at `copy_started_ms`, or 0 if that is unknown.
    pub fn new(copy_started_ms: i64) -> Self {
        Self {
            complete_as_of_ms: copy_started_ms,
            ..Self::default()
        }
    }

    /// Handles a successful fetch that was sent at `sent_ms`, after whose append the log ends at `log_end`.
    pub fn on_copied(&mut self, sent_ms: i64, source_high_watermark: Offset, log_end: Offset) {
        (self.error, self.failure) = (None, None);
        if source_high_watermark.get() < 0 {
            return;
        }
        self.source_high_watermark = Some(source_high_watermark);
        for (offset, time_ms) in self
            .target
            .take()
            .into_iter()
            .chain([(source_high_watermark, sent_ms)])
        {
            if log_end >= offset {
                self.note_complete_as_of(time_ms);
            } else {
                self.target.get_or_insert((offset, time_ms));
            }
        }
    }

    /// Notes that the records after the log's end were all written after `time_ms`, or that the log was empty then.
    pub fn note_complete_as_of(&mut self, time_ms: i64) {
        self.complete_as_of_ms = self.complete_as_of_ms.max(time_ms);
    }

    /// Whether the source may have removed a tombstone that the mirror has not seen.
    pub fn may_miss_tombstones(&self, now_ms: i64, delete_retention_ms: i64) -> bool {
        now_ms.saturating_sub(self.complete_as_of_ms) > delete_retention_ms
    }

    /// Handles an error after which the fetch is repeated. A transient one is reported only if errors persist.
    pub fn on_error(&mut self, now_ms: i64, message: String, is_transient: bool) {
        let reported_from = now_ms + if is_transient { TRANSIENT_ERROR_MS } else { 0 };
        let earlier = self.error.as_ref().map_or(i64::MAX, |(from, _)| *from);
        self.error = Some((reported_from.min(earlier), message));
    }

    /// Handles a fetch that showed that the copy cannot continue.
    pub fn on_failure(&mut self, failure: CopyFailure) {
        (self.error, self.failure) = (None, Some(failure));
    }

    /// The failure that the last complete fetch showed.
    pub fn failure(&self) -> Option<CopyFailure> {
        self.failure
    }

    /// The source's high watermark at the last successful fetch.
    pub fn source_high_watermark(&self) -> Option<Offset> {
        self.source_high_watermark
    }

    /// Why the partition is not being copied, if that is worth reporting by now.
    pub fn problem(&self, now_ms: i64) -> Option<String> {
        let error = self.error.as_ref().filter(|(from, _)| *from <= now_ms);
        let failure = self.failure.map(|failure| failure.to_string());
        failure.or_else(|| error.map(|(_, message)| message.clone()))
    }
}

/// Whether compaction has removed any record from the batches that were fetched at offset `from`.
pub fn has_compaction_gap(mut batches: &[u8], mut from: Offset) -> bool {
    while let Ok(header) = BatchHeader::parse(batches) {
        if header.base_offset > from || header.record_count <= header.last_offset_delta {
            return true;
        }
        (from, batches) = (header.next_offset(), &batches[header.size..]);
    }
    false
}
