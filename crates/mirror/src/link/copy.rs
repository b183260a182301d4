//! The state of one partition's copy, on its leader. Failures and the start offset are also stored in the metadata,
//! because the source may no longer show them to the next leader.

use metadata::ClusterImage;
use protocol::batch::{BatchBuilder, BatchHeader, emptied};
use protocol::grpc::v1::{MirrorCopyState, MirrorFailure, MirrorFailureKind, MirrorLogEnd, MirrorRepair};
use protocol::{LeaderEpoch, Offset, TopicPartition};

/// How long an error that may pass, such as a leader change at the source, lasts before it is reported.
const TRANSIENT_ERROR_MS: i64 = 10_000;
/// How long a fetch shows the source's end. An idle partition is fetched several times within it.
const SOURCE_END_VALID_MS: u64 = 3_000;

/// The warning and the blocker for a partition whose keys have yet to be compared.
pub(super) const KEYS_UNCHECKED: &str = "the source compacted records before they were copied, so deleted keys may remain \
     here; a running link compares the keys once it has caught up";

/// Why a partition cannot continue from its log end. It ends with `ottla mirror resync`, or when the source has the
/// same records again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CopyFailure {
    /// The source was truncated, as after an unclean election or a restore.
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
        "the copy may have keys that the source lacks, because compaction has removed tombstones before they were copied, or \
         the source was restored; raise delete.retention.ms at the source if the copy lags by more than that, and run \
         `ottla mirror resync` to discard the copy and copy the partition again"
    )]
    TombstonesMissed {
        /// The mirror's log end offset.
        log_end: Offset,
    },
    /// Some replicas may have records that the others have removed.
    #[error(
        "a quorum recovery cancelled its truncation at offset {offset}; `ottla mirror resync` repeats it, and `ottla mirror \
         failover` keeps the records if the topic had been promoted"
    )]
    TruncationCancelled {
        /// The first offset to remove.
        offset: Offset,
        /// Whether the earlier records were to be removed too.
        discard_all: bool,
    },
}

impl From<MirrorFailure> for CopyFailure {
    fn from(stored: MirrorFailure) -> Self {
        let (offset, end, discard_all) = (
            Offset(stored.offset),
            Offset(stored.end_offset),
            stored.discard_all,
        );
        match stored.kind() {
            MirrorFailureKind::Diverged => Self::Diverged {
                offset,
                log_start: if discard_all { offset } else { Offset::ZERO },
                log_end: end,
            },
            MirrorFailureKind::RecordsLost => Self::RecordsLost {
                log_end: offset,
                source_start: end,
            },
            MirrorFailureKind::TombstonesMissed => Self::TombstonesMissed { log_end: offset },
            MirrorFailureKind::TruncationCancelled => Self::TruncationCancelled { offset, discard_all },
        }
    }
}

impl From<CopyFailure> for MirrorFailure {
    fn from(failure: CopyFailure) -> Self {
        let (kind, offset, end, discard_all) = match failure {
            CopyFailure::Diverged {
                offset,
                log_start,
                log_end,
            } => (MirrorFailureKind::Diverged, offset, log_end, offset <= log_start),
            CopyFailure::RecordsLost {
                log_end,
                source_start,
            } => (MirrorFailureKind::RecordsLost, log_end, source_start, true),
            CopyFailure::TombstonesMissed { log_end } => {
                (MirrorFailureKind::TombstonesMissed, log_end, log_end, true)
            }
            CopyFailure::TruncationCancelled { offset, discard_all } => (
                MirrorFailureKind::TruncationCancelled,
                offset,
                offset,
                discard_all,
            ),
        };
        Self {
            kind: kind.into(),
            offset: offset.get(),
            end_offset: end.get(),
            discard_all,
        }
    }
}

impl CopyFailure {
    /// The failure that the metadata holds for a partition.
    pub fn stored(image: &ClusterImage, tp: TopicPartition) -> Option<Self> {
        image.mirrors.failure(tp).map(Self::from)
    }

    /// The truncation after which copying can continue. With `own_retention`, the mirror may have the only copy of
    /// older records, so none is discarded without a copy.
    pub fn repair(self, own_retention: bool) -> MirrorRepair {
        let MirrorFailure {
            offset, discard_all, ..
        } = self.into();
        MirrorRepair {
            offset: if discard_all && own_retention { 0 } else { offset },
            discard_all,
            resume_at: None,
        }
    }

    /// The repair that keeps the mirror's records and skips the lost ones. It is valid only if no lost record can be a
    /// tombstone or a marker for those that are kept.
    pub fn skip(self) -> Option<MirrorRepair> {
        let Self::RecordsLost {
            log_end,
            source_start,
        } = self
        else {
            return None;
        };
        // One batch has to cover the gap.
        i32::try_from(source_start.distance_from(log_end)?).ok()?;
        Some(MirrorRepair {
            offset: log_end.get(),
            discard_all: false,
            resume_at: Some(source_start.get()),
        })
    }
}

/// The progress and the problem of one partition's copy. Times are in milliseconds since 1970.
#[derive(Clone, Debug, Default)]
pub struct CopyProgress {
    source_high_watermark: Option<Offset>,
    /// When the last successful fetch was sent.
    fetched_ms: i64,
    /// The last error, with the time from which it is reported.
    error: Option<(i64, String)>,
    failure: Option<CopyFailure>,
    /// The source may have deleted the records below this offset before they were copied.
    start_offset: Option<Offset>,
    /// The source's leader epoch when the copy first had all of its records.
    caught_up_in: Option<LeaderEpoch>,
    /// The mirror has seen every tombstone for its records that was written before this time.
    complete_as_of_ms: i64,
    /// The source's high watermark at a later time. Reaching it advances `complete_as_of_ms`.
    target: Option<(Offset, i64)>,
    /// The number of fetches with a compaction gap since the keys were last compared.
    unchecked_gaps: u64,
    empty_end: Option<MirrorLogEnd>,
    resumed_unchecked: bool,
    /// Whether the copy has not caught up yet, and may start again when the source deletes records.
    is_first_copy: bool,
}

impl CopyProgress {
    /// Starts tracking a log that was empty at `copy_started_ms`, or 0 if that is unknown.
    pub fn new(copy_started_ms: i64) -> Self {
        Self {
            complete_as_of_ms: copy_started_ms,
            ..Self::default()
        }
    }

    /// Continues from what earlier leaders have stored.
    #[must_use]
    pub fn restored(self, stored: &MirrorCopyState) -> Self {
        Self {
            failure: stored.failure.map(CopyFailure::from),
            start_offset: stored.start_offset.map(Offset),
            unchecked_gaps: stored.keys_unchecked.into(),
            empty_end: stored.empty_end,
            resumed_unchecked: stored.resumed_unchecked,
            is_first_copy: stored.first_copy,
            ..self
        }
    }

    /// Notes that the log keeps records that the source has deleted, or has some of this cluster's own. Only an operator may
    /// then give up any.
    pub fn keep_own_records(&mut self) {
        self.is_first_copy = false;
    }

    /// The truncation with which a first copy starts again, after the source's log start has overtaken it. The log would delete
    /// its records anyway, so the result is that of a link which was created later.
    pub fn restart(&self) -> Option<MirrorRepair> {
        self.failure
            .filter(|failure| self.is_first_copy && matches!(failure, CopyFailure::RecordsLost { .. }))
            .map(|failure| failure.repair(false))
    }

    /// What the metadata must hold for the next leader.
    pub fn stored(&self) -> MirrorCopyState {
        MirrorCopyState {
            failure: self.failure.map(MirrorFailure::from),
            start_offset: self.start_offset.map(Offset::get),
            keys_unchecked: self.unchecked_gaps > 0,
            empty_end: self.empty_end,
            resumed_unchecked: self.resumed_unchecked,
            first_copy: self.is_first_copy,
        }
    }

    /// Whether copying must wait for the controller, which has `stored` if that is known. After the next append, a new
    /// leader could not see what was left unchecked.
    pub fn awaits_store(&self, stored: Option<MirrorCopyState>) -> bool {
        let stored = stored.unwrap_or_default();
        (self.unchecked_gaps > 0 && !stored.keys_unchecked)
            || (self.resumed_unchecked && !stored.resumed_unchecked)
    }

    /// Notes that the log's last record could not be compared after an interruption, so a restore of the source may be
    /// hidden. If compaction is the cause, a comparison of the keys can still reveal it.
    pub fn on_end_unchecked(&mut self, can_compare_keys: bool) {
        if self.failure.is_none() {
            self.resumed_unchecked = true;
            self.unchecked_gaps += u64::from(can_compare_keys);
        }
    }

    /// Notes a compaction gap that the source's settings allow. They may have been different in between, so the keys
    /// have to be compared.
    pub fn on_unchecked_gap(&mut self) {
        self.unchecked_gaps += 1;
    }

    /// The number of gaps that a comparison of the keys would settle if it began now.
    pub fn unchecked_gaps(&self) -> u64 {
        self.unchecked_gaps
    }

    /// Handles a comparison that began at `gaps` and found no deleted key. A gap since then needs another.
    pub fn on_keys_match(&mut self, gaps: u64) {
        if self.unchecked_gaps == gaps {
            self.unchecked_gaps = 0;
        }
    }

    /// Notes that the source has deleted all copied records while the logs matched. Finding none of them after an
    /// interruption is then no sign of a restore.
    pub fn on_source_emptied(&mut self, log_end: Offset) {
        self.empty_end = Some(MirrorLogEnd {
            offset: log_end.get(),
            max_timestamp: None,
        });
    }

    /// Whether either log has been seen empty at this log end.
    pub fn knows_empty_end(&self, log_end: Offset) -> bool {
        self.empty_end.is_some_and(|known| known.offset == log_end.get())
    }

    /// Handles what the source has before the end of an empty log, and returns whether it can be the same history.
    /// `is_compared` says that the logs have matched since the last interruption.
    pub fn on_empty_end(&mut self, seen: MirrorLogEnd, is_compared: bool) -> bool {
        if self.knows_empty_end(Offset(seen.offset)) {
            return seen.max_timestamp.is_none() || self.empty_end == Some(seen);
        }
        self.resumed_unchecked |= !is_compared && seen.max_timestamp.is_some();
        self.empty_end = Some(seen);
        true
    }

    /// The end of the accepted gap that follows `log_end`, if there is one.
    pub fn gap_end(&self, log_end: Offset) -> Option<Offset> {
        self.start_offset
            .filter(|&start| log_end > Offset::ZERO && start > log_end)
    }

    /// Whether the records just before `offset` were skipped. The source's leader epoch is unknown there.
    pub fn follows_gap(&self, offset: Offset) -> bool {
        self.start_offset == Some(offset)
    }

    /// Handles the source's log start offset, and returns whether the copy may continue from there. It may be above the log
    /// end only if the log has never had a record, and only once unless this is a first copy.
    pub fn on_source_start(&mut self, log_end: Offset, source_start: Offset) -> bool {
        if log_end == Offset::ZERO {
            self.start_offset
                .take_if(|start| self.is_first_copy && *start < source_start);
            self.start_offset.get_or_insert(source_start);
        }
        // A restored source has records in the accepted gap.
        if self.gap_end(log_end).is_some_and(|end| source_start < end) {
            self.start_offset = (source_start > log_end).then_some(source_start);
        }
        let is_covered = source_start <= log_end || Some(source_start) <= self.start_offset;
        if !is_covered {
            self.on_failure(CopyFailure::RecordsLost {
                log_end,
                source_start,
            });
        }
        is_covered
    }

    /// Handles a comparison that found neither a gap nor a difference. A divergence ends only if some of the records in
    /// question are equal again, and not because the source has deleted its own.
    pub fn on_logs_match(&mut self, has_equal_records: bool) {
        self.failure.take_if(|failure| match failure {
            CopyFailure::RecordsLost { .. } => true,
            CopyFailure::Diverged { .. } => has_equal_records,
            CopyFailure::TombstonesMissed { .. } | CopyFailure::TruncationCancelled { .. } => false,
        });
    }

    /// Notes the source's high watermark while nothing can be copied.
    pub fn on_source_end(&mut self, end: Offset) {
        self.source_high_watermark = Some(end);
    }

    /// Notes that the copy has all records that the source's leader of `source_epoch` has.
    pub fn on_caught_up(&mut self, source_epoch: Option<LeaderEpoch>) {
        self.caught_up_in = self.caught_up_in.or(source_epoch);
    }

    /// Handles a compaction gap in batches of `batch_epoch`. A source that gains records from before the epoch in which
    /// the copy had caught up is a mirror itself. If it has a new epoch, it may have been copied again after missing
    /// tombstones, so having kept up with it proves nothing.
    pub fn on_compaction_gap(&mut self, batch_epoch: LeaderEpoch, source_epoch: Option<LeaderEpoch>) {
        if Some(batch_epoch) < self.caught_up_in && self.caught_up_in < source_epoch {
            (self.complete_as_of_ms, self.target) = (0, None);
        }
    }

    /// Handles a successful fetch that was sent at `sent_ms`, after whose append the log ends at `log_end`.
    pub fn on_copied(&mut self, sent_ms: i64, source_high_watermark: Offset, log_end: Offset) {
        self.error = None;
        if log_end == Offset::ZERO {
            self.start_offset.get_or_insert(log_end);
        }
        if source_high_watermark.get() < 0 {
            return;
        }
        (self.source_high_watermark, self.fetched_ms) = (Some(source_high_watermark), sent_ms);
        self.is_first_copy &= log_end < source_high_watermark;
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

    /// Handles a fetch that showed that the copy cannot continue. An earlier failure stays unless the new one's repair
    /// covers it, or a later fetch would show it again.
    pub fn on_failure(&mut self, failure: CopyFailure) {
        use CopyFailure::{Diverged, RecordsLost, TombstonesMissed};
        self.error = None;
        self.failure = Some(match (self.failure, failure) {
            (None | Some(RecordsLost { .. }), _) => failure,
            (Some(Diverged { offset: known, .. }), Diverged { offset, .. }) if offset < known => failure,
            // The repair saves the records from this offset on.
            (Some(TombstonesMissed { log_end }), Diverged { offset, .. }) => TombstonesMissed {
                log_end: log_end.min(offset),
            },
            (Some(known), _) => known,
        });
    }

    /// Why the copy cannot continue.
    pub fn failure(&self) -> Option<CopyFailure> {
        self.failure
    }

    /// The source's high watermark at the last successful fetch.
    pub fn source_high_watermark(&self) -> Option<Offset> {
        self.source_high_watermark
    }

    /// Whether the source may be far past [`Self::source_high_watermark`]. A fetch can wait a long time before it fails.
    pub fn is_source_end_stale(&self, now_ms: i64) -> bool {
        now_ms.abs_diff(self.fetched_ms) > SOURCE_END_VALID_MS
    }

    /// Why the partition is not being copied, if that is worth reporting by now.
    pub fn problem(&self, now_ms: i64) -> Option<String> {
        let error = self.error.as_ref().filter(|(from, _)| *from <= now_ms);
        let failure = self.failure.filter(|_| self.restart().is_none());
        let failure = failure.map(|failure| failure.to_string());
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

/// A batch without records that covers the accepted `gap` up to the first of `batches`, as compaction leaves them. The
/// log then has no hole that could be taken for a lost segment.
pub fn gap_batch(gap: std::ops::Range<Offset>, leader_epoch: LeaderEpoch, batches: &[u8]) -> Option<Vec<u8>> {
    // The source's log may start inside a batch.
    let end = BatchHeader::parse(batches).map_or(gap.end, |first| first.base_offset.min(gap.end));
    let count = i32::try_from(end.distance_from(gap.start)?)
        .ok()
        .filter(|&count| count > 0)?;
    let builder = BatchBuilder {
        base_offset: gap.start,
        leader_epoch,
        ..BatchBuilder::default()
    };
    Some(emptied(&builder.build(&[], count)).to_vec())
}
