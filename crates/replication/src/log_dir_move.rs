//! Copies a replica's current log into its future log (KIP-113), one step at a time.
//!
//! Both logs belong to one replica, but they are compared like a follower's and a leader's: by the end offset of the
//! future log's last epoch. This detects a truncation of the current log, in this run or an earlier one, without any
//! stored state. A replica can be truncated and refilled during the copy, so a chunk is discarded if the current log
//! was truncated after the comparison.

use protocol::{LeaderEpoch, Offset};
use storage::{AppendError, AppendMode, Log, ReadRequest, StorageError};

use crate::{
    EpochLookup,
    disk::DiskQueueFull,
    partition::{append_following, last_epoch},
};

/// The number of bytes that a log directory move copies in one step.
pub(crate) const CHUNK: usize = 1 << 20;
/// The maximum number of copy steps for making the future log equal to the paused current log. It is enough for a log
/// of one terabyte. Needing more means that the logs will never converge.
const STEPS_MAX: usize = 1 << 20;

/// The offsets and leader epochs of the current log or the future log in a log directory move.
pub(crate) struct LogOffsetsAndEpochs<'a> {
    pub(crate) start: Offset,
    pub(crate) end: Offset,
    /// Epoch of the last batch.
    pub(crate) last_epoch: Option<LeaderEpoch>,
    pub(crate) epochs: &'a dyn EpochLookup,
}

/// The next action that brings the future log closer to the current log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FutureLogCopyStep {
    /// The logs have nothing in common. Empty the future log and restart it at this offset.
    Restart(Offset),
    /// The current log diverges or ends at this offset. Truncate the future log to it.
    Truncate(Offset),
    /// Copy the batches from this offset on.
    Copy(Offset),
    /// The future log equals the current log, so there is nothing left to copy.
    Same,
}

/// Compares the logs and returns the next step. Each step reduces the difference while the current log is unchanged.
pub(crate) fn next_step(
    current: &LogOffsetsAndEpochs<'_>,
    future: &LogOffsetsAndEpochs<'_>,
) -> FutureLogCopyStep {
    if future.end < current.start || future.start > current.start {
        return FutureLogCopyStep::Restart(current.start);
    }
    let agreed = agreed_end(current, future).min(current.end);
    if agreed < future.start {
        FutureLogCopyStep::Restart(current.start)
    } else if agreed < future.end {
        FutureLogCopyStep::Truncate(agreed)
    } else if future.end < current.end {
        FutureLogCopyStep::Copy(future.end)
    } else {
        FutureLogCopyStep::Same
    }
}

/// Returns the highest offset up to which the future log can match the current log (KIP-101, KIP-279).
fn agreed_end(current: &LogOffsetsAndEpochs<'_>, future: &LogOffsetsAndEpochs<'_>) -> Offset {
    let Some(epoch) = future.last_epoch else {
        return future.end;
    };
    match current.epochs.end_offset_for_epoch(epoch) {
        // The current log has no epoch as old as the future log's last one.
        None => future.start,
        Some((found, end)) if found == epoch => end,
        Some((found, end)) => {
            let own = future.epochs.end_offset_for_epoch(found);
            own.map_or(future.start, |(_, own)| own.min(end))
        }
    }
}

/// The result of one step of copying the current log to the future log in a log directory move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FutureLogCopyProgress {
    /// `bytes` bytes were copied. `whole_chunk` is true if the chunk size limited the read.
    Copied { bytes: u64, whole_chunk: bool },
    /// One of the logs was truncated, so they must be compared again.
    Truncated,
    /// The logs have the same records.
    Same,
}

/// Why the current log cannot be copied to the future log during a log directory move.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LogDirMoveError {
    /// A disk operation failed, or the current log is corrupt.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The future log rejected the batches. Their order in the current log should make this impossible.
    #[error(transparent)]
    Append(AppendError),
    /// The rest of the copy, which has this many bytes, would use the reserved space of the target disk.
    #[error(
        "the remaining {0} bytes do not fit above the target disk's reserve; free space there, or cancel the move"
    )]
    Full(u64),
    /// The future log was damaged at this offset, and has been emptied.
    #[error("the copy was damaged at offset {0}, so the move starts again; check the target disk")]
    DamagedCopy(Offset),
    /// The disk queue is full.
    #[error(transparent)]
    Busy(#[from] DiskQueueFull),
    /// The future log did not catch up with the current log even though writes to the replica were paused.
    #[error(
        "the future log did not catch up with the current log, although appends to the replica were paused for \
        the log directory move"
    )]
    Stuck,
}

impl From<AppendError> for LogDirMoveError {
    fn from(error: AppendError) -> Self {
        match error {
            AppendError::Storage(error) => Self::Storage(error),
            other => Self::Append(other),
        }
    }
}

impl LogDirMoveError {
    /// Whether a retry may succeed: disk space or file descriptors ran out, the current log was truncated during the
    /// read, a damaged range awaits its repair, or a damaged copy was discarded.
    pub(crate) fn is_retriable(&self) -> bool {
        match self {
            Self::Storage(StorageError::OffsetOutOfRange { .. } | StorageError::Damaged { .. }) => true,
            Self::Storage(error) => error.is_exhaustion(),
            Self::Full(_) | Self::DamagedCopy(_) | Self::Busy(_) => true,
            Self::Append(_) | Self::Stuck => false,
        }
    }
}

/// Performs one step of copying the current log to the future log. Blocks on the disk.
pub(crate) fn take_step(current: &Log, future: &Log) -> Result<FutureLogCopyProgress, LogDirMoveError> {
    // Read the generation before comparing the logs.
    let generation = current.generation();
    match next_step(&side(current), &side(future)) {
        FutureLogCopyStep::Restart(at) => {
            future.truncate_fully_and_start_at(at)?;
            Ok(FutureLogCopyProgress::Truncated)
        }
        FutureLogCopyStep::Truncate(to) => {
            future.truncate_to(to)?;
            Ok(FutureLogCopyProgress::Truncated)
        }
        FutureLogCopyStep::Copy(from) => copy(current, future, from, generation),
        FutureLogCopyStep::Same => Ok(FutureLogCopyProgress::Same),
    }
}

/// Takes steps until about `bytes` are copied or nothing more is, and syncs the copied bytes. They count against the
/// target directory's bound until then. Blocks on the disk.
pub(crate) fn take_synced_steps(
    current: &Log,
    future: &Log,
    bytes: u64,
) -> Result<FutureLogCopyProgress, LogDirMoveError> {
    let mut total = 0;
    let progress = loop {
        match take_step(current, future) {
            Ok(FutureLogCopyProgress::Copied {
                bytes: copied,
                whole_chunk,
            }) => {
                total += copied;
                if !whole_chunk || total + CHUNK as u64 > bytes {
                    break Ok(FutureLogCopyProgress::Copied {
                        bytes: total,
                        whole_chunk,
                    });
                }
            }
            other => break other,
        }
    };
    future.flush()?;
    progress
}

/// Reads one chunk of the future log back from its disk, and returns the offset at which to continue, or `None` at the
/// end. Empties a damaged future log, which must not replace what may be the only intact copy. Blocks on the disk.
pub(crate) fn verify_step(future: &Log, from: Offset) -> Result<Option<Offset>, LogDirMoveError> {
    let next = future.scrub(from, CHUNK as u64)?.next;
    if let Some(range) = future.damaged_ranges().into_iter().find(|range| !range.skipped) {
        future.truncate_fully_and_start_at(future.log_start_offset())?;
        return Err(LogDirMoveError::DamagedCopy(range.start));
    }
    Ok(next)
}

/// Appends the current log's batches from `from` on to the future log, unless the current log was truncated after the
/// comparison.
fn copy(
    current: &Log,
    future: &Log,
    from: Offset,
    generation: u64,
) -> Result<FutureLogCopyProgress, LogDirMoveError> {
    // Read up to the current end offset, so that the copy catches up even with continuous writes.
    let upper = current.log_end_offset();
    // A skipped range stays listed, so that the new log is not taken for an intact copy of it.
    let skipped = current
        .damaged_ranges()
        .into_iter()
        .find(|range| range.skipped && range.end > from);
    // Compaction may have removed the batches before the range.
    let is_at_range = match &skipped {
        Some(range) => range.start <= from || !has_batch(current, from, range.start)?,
        None => false,
    };
    let read_until = skipped
        .as_ref()
        .map_or(upper, |range| if is_at_range { range.end } else { range.start });
    let skipped = skipped
        .filter(|_| is_at_range)
        .map(|range| (current.epochs_between(from, range.end), range));
    let read = current.read(ReadRequest::new(from..read_until, CHUNK));
    let append_times = current.append_times();
    if current.generation() != generation {
        // The log was truncated, so the batches may not continue the future log's history.
        return Ok(FutureLogCopyProgress::Truncated);
    }
    let read = read?;
    future.adopt_append_times(&append_times);
    let whole_chunk = read.next_offset < upper && !read.bytes.is_empty();
    let bytes = read.bytes.len() as u64;
    if let Some((epochs, range)) = skipped {
        let end = range.end;
        future.append_damaged_range(
            storage::DamagedRange {
                skipped: false,
                ..range
            },
            &epochs,
        )?;
        future.copy_skipped(from, end, &read.bytes)?;
    } else if !read.bytes.is_empty() {
        let appended = append_following(future, AppendMode::Blocking, from, &read.bytes)?;
        // The future log has no readers yet, so its completed transactions can be treated as committed.
        future.last_stable_offset(appended.next_offset);
    }
    Ok(FutureLogCopyProgress::Copied { bytes, whole_chunk })
}

/// Returns the offset at which the future log diverges from the current log even though their last leader epochs match.
/// At that offset, the future log has a batch of an earlier epoch than the current log. Older releases produced such
/// future logs, because they did not check for truncation during a read, and this release resumes their unfinished log
/// directory moves.
fn divergence_offset(current: &Log, future: &Log) -> Result<Option<Offset>, LogDirMoveError> {
    let start = current.log_start_offset().max(future.log_start_offset());
    let mut divergence_offset = None;
    let mut last = last_epoch(future, future.log_end_offset());
    while let Some(epoch) = last {
        let before = LeaderEpoch(epoch.get() - 1);
        let begins = |log: &Log| log.end_offset_for_epoch(before).map(|(_, end)| end);
        let (Some(there), Some(here)) = (begins(current), begins(future)) else {
            break;
        };
        if here <= start {
            break;
        }
        if there.max(start) < here && has_batch(future, there.max(start), here)? {
            divergence_offset = Some(there.max(start));
        }
        last = future.epoch_at(Offset(here.0 - 1));
    }
    Ok(divergence_offset)
}

/// Whether any batch between the two offsets has survived compaction.
fn has_batch(log: &Log, from: Offset, upper: Offset) -> Result<bool, StorageError> {
    let read = log.read(ReadRequest::new(from..upper, 1))?;
    Ok(read.first.is_some())
}

fn side(log: &Log) -> LogOffsetsAndEpochs<'_> {
    let end = log.log_end_offset();
    LogOffsetsAndEpochs {
        start: log.log_start_offset(),
        end,
        last_epoch: last_epoch(log, end),
        epochs: log,
    }
}

/// Finishes the copy of a log directory move: makes the future log equal to the paused current log, including the log
/// start offset and a leader epoch that has no batch yet, and flushes it. Returns the number of bytes copied. Blocks on
/// the disk.
pub(crate) fn settle(current: &Log, future: &Log) -> Result<u64, LogDirMoveError> {
    let mut steps = 0..STEPS_MAX;
    let mut copied = 0;
    loop {
        match take_step(current, future)? {
            FutureLogCopyProgress::Same => match divergence_offset(current, future)? {
                None => break,
                Some(offset) => future.truncate_to(offset)?,
            },
            FutureLogCopyProgress::Copied { bytes, .. } => copied += bytes,
            FutureLogCopyProgress::Truncated => {}
        }
        steps.next().ok_or(LogDirMoveError::Stuck)?;
    }
    let start = current.log_start_offset();
    if future.log_start_offset() < start {
        future.advance_log_start(start)?;
    }
    if let Some(epoch) = current.latest_epoch()
        && future.latest_epoch() < Some(epoch)
        && let Some(begins) = current.epoch_start(epoch)
    {
        future.assign_epoch_start(epoch, begins);
    }
    future.raise_removed_below(current.removed_below())?;
    let durable = future.flush()?;
    if durable < current.log_end_offset() {
        return Err(LogDirMoveError::Stuck);
    }
    Ok(copied)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use protocol::batch::BatchBuilder;
    use storage::{AppendOrigin, LeaderAppend, LogConfig, OpenOptions, TransactionVerificationStatus};
    use tempfile::TempDir;

    use super::*;

    /// Leader epochs with their start offsets.
    struct Epochs {
        starts: Vec<(i32, i64)>,
        end: i64,
    }

    impl EpochLookup for Epochs {
        fn end_offset_for_epoch(&self, requested: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
            let first = self.starts.first()?;
            let next = self.starts.iter().find(|&&(epoch, _)| epoch > requested.get());
            let end = next.map_or(self.end, |&(_, start)| start);
            let found = self
                .starts
                .iter()
                .rev()
                .find(|&&(epoch, _)| epoch <= requested.get());
            Some(match found {
                Some(&(epoch, _)) => (LeaderEpoch(epoch), Offset(end)),
                None => (requested, Offset(first.1)),
            })
        }
    }

    /// Returns the next step for two logs, each given as (start offset, epochs, end offset).
    fn step(current: (i64, &[(i32, i64)], i64), future: (i64, &[(i32, i64)], i64)) -> FutureLogCopyStep {
        let epochs = |(_, starts, end): (i64, &[(i32, i64)], i64)| Epochs {
            starts: starts.to_vec(),
            end,
        };
        let (current_epochs, future_epochs) = (epochs(current), epochs(future));
        let side = |(start, starts, end): (i64, &[(i32, i64)], i64)| {
            let has_batch = |&&(_, begins): &&(i32, i64)| begins < end;
            let last = starts.iter().rev().find(has_batch);
            (
                Offset(start),
                Offset(end),
                last.map(|&(epoch, _)| LeaderEpoch(epoch)),
            )
        };
        let with = |(start, end, last_epoch), epochs| LogOffsetsAndEpochs {
            start,
            end,
            last_epoch,
            epochs,
        };
        next_step(
            &with(side(current), &current_epochs),
            &with(side(future), &future_epochs),
        )
    }

    fn log(directory: &TempDir, name: &str) -> Log {
        let path = directory.path().join(name);
        let opened = Log::open(&path, LogConfig::default(), OpenOptions::default());
        opened.expect("the log opens").0
    }

    fn write(log: &Log, epoch: i32, value: &str) {
        let append = LeaderAppend {
            batches: BatchBuilder::default()
                .build_records(&[(None, Some(value.as_bytes()))])
                .into(),
            leader_epoch: LeaderEpoch(epoch),
            now_ms: 0,
            log_append_time: None,
            origin: AppendOrigin::Client(TransactionVerificationStatus::Inside),
        };
        log.append_as_leader(append).expect("appended");
    }

    fn all(log: &Log) -> Bytes {
        let request = ReadRequest {
            from: log.log_start_offset(),
            upper: log.log_end_offset(),
            max_bytes: CHUNK,
            min_one_batch: true,
        };
        log.read(request).expect("read").bytes
    }

    /// The log is truncated and gets another leader's records between the comparison and the read.
    #[test]
    fn a_chunk_is_discarded_if_the_log_was_truncated_after_the_comparison() {
        let directory = TempDir::new().expect("a temporary directory");
        let (current, future) = (log(&directory, "t-0"), log(&directory, "t-0-future"));
        write(&current, 0, "kept");
        write(&current, 0, "cut");
        take_step(&current, &future).expect("copied");
        write(&current, 0, "cut too");
        let generation = current.generation();
        current.truncate_to(Offset(1)).expect("cut");
        for value in ["new", "newer", "newest"] {
            write(&current, 1, value);
        }
        let copied = copy(&current, &future, Offset(2), generation);
        assert_eq!(copied.expect("no fault"), FutureLogCopyProgress::Truncated);
        assert_eq!(future.log_end_offset(), Offset(2));
        settle(&current, &future).expect("settled");
        assert_eq!(all(&future), all(&current));
    }

    #[test]
    fn a_moved_log_stores_which_tombstones_it_may_lack() {
        let directory = TempDir::new().expect("a temporary directory");
        let current = log(&directory, "t-0");
        write(&current, 0, "kept");
        current.raise_removed_below(Offset(1)).expect("stored");
        settle(&current, &log(&directory, "t-0-future")).expect("settled");
        assert_eq!(log(&directory, "t-0-future").removed_below(), Offset(1));
    }

    /// An older release may have left such a copy: the last epochs match, but the copy has an earlier batch that the
    /// log does not have.
    #[test]
    fn a_future_log_with_mixed_histories_is_repaired() {
        let directory = TempDir::new().expect("a temporary directory");
        let (current, future) = (log(&directory, "t-0"), log(&directory, "t-0-future"));
        write(&current, 0, "kept");
        write(&future, 0, "kept");
        write(&future, 0, "cut from the log");
        for value in ["new", "newer", "newest"] {
            write(&current, 1, value);
        }
        write(&future, 1, "newer");
        settle(&current, &future).expect("settled");
        assert_eq!(all(&future), all(&current));
    }

    #[test]
    fn a_future_log_is_copied_until_it_is_equal() {
        let current: (i64, &[(i32, i64)], i64) = (0, &[(0, 0), (2, 50)], 100);
        assert_eq!(step(current, (0, &[], 0)), FutureLogCopyStep::Copy(Offset(0)));
        assert_eq!(
            step(current, (0, &[(0, 0)], 40)),
            FutureLogCopyStep::Copy(Offset(40))
        );
        assert_eq!(
            step(current, (0, &[(0, 0)], 50)),
            FutureLogCopyStep::Copy(Offset(50))
        );
        assert_eq!(
            step(current, (0, &[(0, 0), (2, 50)], 100)),
            FutureLogCopyStep::Same
        );
        assert_eq!(step((7, &[], 7), (7, &[], 7)), FutureLogCopyStep::Same);
    }

    #[test]
    fn a_truncation_is_applied_to_the_future_log() {
        let copy: (i64, &[(i32, i64)], i64) = (0, &[(0, 0), (1, 50)], 80);
        // Epoch 1 ended at offset 60, where epoch 3 started.
        let current: (i64, &[(i32, i64)], i64) = (0, &[(0, 0), (1, 50), (3, 60)], 100);
        assert_eq!(step(current, copy), FutureLogCopyStep::Truncate(Offset(60)));
        // The current log has no epoch 1.
        let current: (i64, &[(i32, i64)], i64) = (0, &[(0, 0), (3, 30)], 100);
        assert_eq!(step(current, copy), FutureLogCopyStep::Truncate(Offset(30)));
        // Shorter, with the same epochs.
        let current: (i64, &[(i32, i64)], i64) = (0, &[(0, 0), (1, 50)], 70);
        assert_eq!(step(current, copy), FutureLogCopyStep::Truncate(Offset(70)));
        // The current log is empty.
        assert_eq!(step((0, &[], 0), copy), FutureLogCopyStep::Truncate(Offset(0)));
    }

    #[test]
    fn a_future_log_below_the_log_start_is_restarted() {
        let current: (i64, &[(i32, i64)], i64) = (60, &[(1, 60)], 100);
        assert_eq!(
            step(current, (0, &[(0, 0)], 40)),
            FutureLogCopyStep::Restart(Offset(60))
        );
        assert_eq!(
            step(current, (0, &[(0, 0), (1, 50)], 70)),
            FutureLogCopyStep::Copy(Offset(70)),
            "the older beginning goes at the end"
        );
        // The current log was restarted at a lower offset.
        assert_eq!(
            step((20, &[(2, 20)], 30), (60, &[(1, 60)], 100)),
            FutureLogCopyStep::Restart(Offset(20))
        );
    }
}
