//! Appends. A leader assigns offsets to batches; a follower appends batches that already have them.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use parking_lot::MutexGuard;
use protocol::{
    LeaderEpoch, Offset,
    batch::{
        BatchError, BatchHeader, EndMarker, TransactionVersion, placed_prefix, set_log_append_time,
        verify_crc,
    },
};
use smallvec::SmallVec;

use super::{Log, LogWriterState};
use crate::error::StorageError;
use crate::producers::{
    AppendOrigin, ProducerError, ProducerState, SequenceCheck, SequenceError, TransactionError,
};

/// The length of the batch prefix with the fields that the leader assigns: base offset and leader epoch.
const PREFIX_LEN: usize = 16;
/// How many offsets after a gap in a follower's batches may have further gaps without another sync.
const GAP_HEADROOM: i64 = 1 << 16;

/// Whether an append may wait for the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendMode {
    /// The append does whatever disk I/O it needs.
    Blocking,
    /// The append only copies to memory. If that is not enough, it fails with [`AppendError::WouldBlock`].
    NonBlocking,
}

impl AppendMode {
    /// Fails in non-blocking mode. Call it before a step that needs the disk, while nothing has changed yet.
    pub fn check_may_block(self) -> Result<(), AppendError> {
        (self == Self::Blocking)
            .then_some(())
            .ok_or(AppendError::WouldBlock)
    }
}

/// The arguments of a leader append.
#[derive(Clone, Debug)]
pub struct LeaderAppend {
    /// Whole, validated batches, back to back.
    pub batches: Bytes,
    /// The epoch of this leader.
    pub leader_epoch: LeaderEpoch,
    /// The current time in ms since 1970, used for time-based rolling.
    pub now_ms: i64,
    /// The timestamp to set if the topic uses LogAppendTime, in ms since 1970.
    pub log_append_time: Option<i64>,
    /// The source of the batches, which determines how they are validated.
    pub origin: AppendOrigin,
}

/// The position of appended batches in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendInfo {
    /// Offset of the first record.
    pub first_offset: Offset,
    /// Offset of the last record.
    pub last_offset: Offset,
    /// The timestamp stamped on the records, ms since 1970, if any was.
    pub log_append_time: Option<i64>,
    /// First offset of the log.
    pub log_start_offset: Offset,
    /// The new log end.
    pub next_offset: Offset,
    /// Bytes written.
    pub bytes: u64,
    /// Whether the caller should request a flush, because of `flush.messages` or the number of unflushed bytes.
    pub flush_due: bool,
    /// Whether the caller must have [`Log::write_staged`] run. Only a non-blocking append can be staged.
    pub is_staged: bool,
}

/// The result of a leader append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOutcome {
    /// The batches are in the log.
    Appended(AppendInfo),
    /// The producer has sent this batch before: it is in the log already.
    Duplicate {
        /// Offset of its first record.
        first_offset: Offset,
        /// Offset of its last record; acknowledge once the high watermark has passed it.
        last_offset: Offset,
        /// The LogAppendTime timestamp that was set on the batch when it was first appended, if any.
        log_append_time: Option<i64>,
    },
}

/// The error of an append. A rejected leader append writes nothing.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// A batch of an idempotent producer does not follow its last one, or has a fenced epoch.
    #[error(transparent)]
    Sequence(#[from] SequenceError),
    /// The batch failed transaction validation.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// There is no batch to append.
    #[error("nothing to append")]
    Empty,
    /// The bytes are not complete, valid batches.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// A follower's batch does not come after the log's end.
    #[error("batch begins at offset {found}, but the log ends at {log_end}")]
    OffsetWentBack {
        /// The lowest offset the batch could have.
        log_end: Offset,
        /// The offset it has.
        found: Offset,
    },
    /// The batch's leader epoch is below the log's latest epoch.
    #[error("batch has leader epoch {found}, but the log is already at epoch {latest}")]
    EpochWentBack {
        /// The log's newest epoch.
        latest: LeaderEpoch,
        /// The batch's epoch.
        found: LeaderEpoch,
    },
    /// There are no offsets left for the batch.
    #[error("the log's offsets are exhausted: the next offset would overflow")]
    OffsetsExhausted,
    /// A non-blocking append needs the disk. Nothing has changed.
    #[error("the append has to wait for the disk")]
    WouldBlock,
    /// A disk operation failed, or the log has already failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl From<ProducerError> for AppendError {
    fn from(error: ProducerError) -> Self {
        match error {
            ProducerError::Sequence(error) => error.into(),
            ProducerError::Transaction(error) => error.into(),
        }
    }
}

/// A batch of the buffer that is being appended.
#[derive(Clone, Debug)]
pub(super) struct PendingBatch {
    pub(super) header: BatchHeader,
    /// The parsed marker, if the batch ends a transaction.
    pub(super) marker: Option<EndMarker>,
    /// The batch's position in the buffer.
    pub(super) range: Range<usize>,
    /// The new first 16 bytes of the batch, with the base offset and leader epoch that the leader assigned, if it did.
    prefix: Option<[u8; PREFIX_LEN]>,
}

impl PendingBatch {
    /// The batch in the buffer `bytes`, with the base offset and leader epoch that the leader assigned.
    pub(super) fn slices<'a>(&'a self, bytes: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
        let prefix = self.prefix.as_ref().map(|prefix| &prefix[..]);
        let rest = &bytes[self.range.start + prefix.map_or(0, <[u8]>::len)..self.range.end];
        prefix.into_iter().chain([rest])
    }
}

/// Checks that `bytes` are whole batches, back to back, and lists them in the empty `batches`. Returning the list would copy
/// it twice for every append.
fn parse(bytes: &[u8], batches: &mut SmallVec<PendingBatch, 4>) -> Result<(), AppendError> {
    let mut at = 0;
    while at < bytes.len() {
        let header = BatchHeader::parse(&bytes[at..])?;
        let range = at..at + header.size;
        at = range.end;
        let marker = header
            .producer_id
            .and_then(|_| EndMarker::of(&header, &bytes[range.clone()]));
        batches.push(PendingBatch {
            header,
            marker,
            range,
            prefix: None,
        });
    }
    if batches.is_empty() {
        return Err(AppendError::Empty);
    }
    Ok(())
}

/// Returns a copy of the batches with their timestamps set to the leader's LogAppendTime.
fn stamped(bytes: &Bytes, batches: &mut [PendingBatch], time: i64) -> Result<Bytes, AppendError> {
    let mut copy = BytesMut::from(&bytes[..]);
    for batch in batches {
        let slice = &mut copy[batch.range.clone()];
        set_log_append_time(slice, time);
        batch.header = BatchHeader::parse(slice)?;
    }
    Ok(copy.freeze())
}

impl Log {
    /// Appends as the leader, assigning the next offsets and the leader epoch to each batch. Duplicates, out-of-order
    /// sequences and batches that fail transaction validation are not appended ([`ProducerState::admit`]). The batches
    /// are readable on return, and durable once [`Log::durable_offset`] has passed them.
    pub fn append_as_leader(&self, append: LeaderAppend) -> Result<AppendOutcome, AppendError> {
        self.append_as_leader_in(AppendMode::Blocking, &append)
    }

    fn lock_writer(
        &self,
        mode: AppendMode,
        len: usize,
    ) -> Result<MutexGuard<'_, LogWriterState>, AppendError> {
        self.wait_for_buffer(len, mode)?;
        match mode {
            AppendMode::Blocking => Ok(self.writer.lock()),
            AppendMode::NonBlocking => self.writer.try_lock().ok_or(AppendError::WouldBlock),
        }
    }

    /// [`Log::append_as_leader`] in the given mode.
    pub fn append_as_leader_in(
        &self,
        mode: AppendMode,
        append: &LeaderAppend,
    ) -> Result<AppendOutcome, AppendError> {
        let mut batches = SmallVec::new();
        parse(&append.batches, &mut batches)?;
        let stamped = append
            .log_append_time
            .map(|time| stamped(&append.batches, &mut batches, time))
            .transpose()?;
        let bytes = stamped.as_ref().unwrap_or(&append.batches);

        let mut writer = self.lock_writer(mode, bytes.len())?;
        self.check_usable(&writer)?;
        self.check_room()?;
        if let Some(latest) = self.latest_epoch()
            && append.leader_epoch < latest
        {
            return Err(AppendError::EpochWentBack {
                latest,
                found: append.leader_epoch,
            });
        }
        if let Some(SequenceCheck::Duplicate {
            first_offset,
            last_offset,
            timestamp,
        }) = admit(
            &mut self.producers.lock(),
            &batches,
            append.origin,
            append.leader_epoch,
        )? {
            return Ok(AppendOutcome::Duplicate {
                first_offset,
                last_offset,
                log_append_time: append.log_append_time.map(|_| timestamp),
            });
        }
        let mut next = self.log_end_offset();
        for batch in &mut batches {
            batch.prefix = Some(placed_prefix(
                &bytes[batch.range.clone()],
                next,
                append.leader_epoch,
            ));
            batch.header.base_offset = next;
            batch.header.leader_epoch = append.leader_epoch;
            next = next
                .checked_add(i64::from(batch.header.last_offset_delta))
                .and_then(|last| last.checked_add(1))
                .ok_or(AppendError::OffsetsExhausted)?;
        }
        writer.now_ms = writer.now_ms.max(append.now_ms);
        let mut info = self.write(&mut writer, bytes, &batches, mode)?;
        info.log_append_time = append.log_append_time;
        if append.origin == AppendOrigin::Marker(TransactionVersion::V1) {
            let mut producers = self.producers.lock();
            for PendingBatch { header, .. } in &batches {
                if let Some(producer_id) = header.producer_id {
                    producers.void_guards(producer_id, header.base_offset);
                }
            }
        }
        Ok(AppendOutcome::Appended(info))
    }

    /// Appends batches fetched from the leader, after validating their checksums and the order of their offsets and
    /// epochs. Offsets may have gaps from compaction. After an error, a prefix of the batches may have been appended;
    /// check the log end offset.
    pub fn append_as_follower(&self, batches: Bytes) -> Result<AppendInfo, AppendError> {
        self.append_as_follower_in(AppendMode::Blocking, &batches)
    }

    /// [`Log::append_as_follower`] in the given mode.
    pub fn append_as_follower_in(&self, mode: AppendMode, batches: &[u8]) -> Result<AppendInfo, AppendError> {
        let mut placed = SmallVec::new();
        parse(batches, &mut placed)?;
        for batch in &placed {
            verify_crc(&batches[batch.range.clone()])?;
        }

        let mut writer = self.lock_writer(mode, batches.len())?;
        self.check_usable(&writer)?;
        self.check_room()?;
        let (mut expected, mut latest) = (self.log_end_offset(), self.latest_epoch());
        let mut last_gap_end = None;
        for PendingBatch { header, .. } in &placed {
            if header.base_offset < expected {
                return Err(AppendError::OffsetWentBack {
                    log_end: expected,
                    found: header.base_offset,
                });
            }
            if let Some(latest) = latest
                && header.leader_epoch < latest
            {
                return Err(AppendError::EpochWentBack {
                    latest,
                    found: header.leader_epoch,
                });
            }
            if header.base_offset > expected {
                last_gap_end = Some(header.base_offset);
            }
            (expected, latest) = (header.next_offset(), Some(header.leader_epoch));
        }
        let segment_bytes = self.config.load().segment_bytes as usize;
        if last_gap_end.is_some() || batches.len() > segment_bytes {
            mode.check_may_block()?;
        }
        // The source has checked the reason for its gaps while reading.
        if let Some(end) = last_gap_end.filter(|&end| end > self.files.gaps_below()) {
            self.allow_gaps_below(Offset(end.0.saturating_add(GAP_HEADROOM)))?;
        }

        // Append only as many batches at once as fit in a segment, so that followers' segments respect the size limit.
        let mut info: Option<AppendInfo> = None;
        let mut rest = &placed[..];
        while let Some(first) = rest.first() {
            let fitting = rest
                .iter()
                .take_while(|b| b.range.end - first.range.start <= segment_bytes)
                .count();
            let (now, later) = rest.split_at(fitting.max(1));
            let written = self.write(&mut writer, batches, now, mode)?;
            if last_gap_end.is_some() {
                self.extend_placement(&writer);
            }
            info = Some(match info {
                None => written,
                Some(before) => AppendInfo {
                    first_offset: before.first_offset,
                    bytes: before.bytes + written.bytes,
                    flush_due: before.flush_due || written.flush_due,
                    ..written
                },
            });
            rest = later;
        }
        info.ok_or(AppendError::Empty)
    }
}

/// Validates the batches against the producer state. The result is either that a batch is a duplicate, or that all
/// batches are new.
fn admit(
    producers: &mut ProducerState,
    batches: &[PendingBatch],
    origin: AppendOrigin,
    leader_epoch: LeaderEpoch,
) -> Result<Option<SequenceCheck>, AppendError> {
    // A batch is validated against earlier batches of the same producer in this append. Clients send one batch per
    // request, so they never cause the copy below.
    let mut ahead = None;
    for (i, PendingBatch { header, marker, .. }) in batches.iter().enumerate() {
        let state = ahead.as_ref().unwrap_or(&*producers);
        match state.admit(header, *marker, origin, leader_epoch)? {
            SequenceCheck::New => {}
            duplicate @ SequenceCheck::Duplicate { .. } => return Ok(Some(duplicate)),
        }
        if ahead.is_none() && matches!(origin, AppendOrigin::Client(_)) {
            producers.admit_first_batch(header)?;
        }
        if header.producer_id.is_some() && i + 1 < batches.len() {
            ahead
                .get_or_insert_with(|| producers.clone())
                .apply_batch(header, *marker);
        }
    }
    Ok(None)
}
