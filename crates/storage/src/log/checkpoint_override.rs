//! The per-log checkpoint file, which overrides stale entries in the log directory's checkpoint files.
//!
//! Directory checkpoints are written every few seconds, so after a crash they may predate a truncation or deletion.
//! Recovery would then treat unsynced data written after a truncation as synced, or mistake a deletion for data loss.
//! So a file in the log's own directory records the recovery point and the log start offset. It is written durably
//! before either offset decreases, and before segments are deleted or compacted. Each line also gives the highest
//! checkpoint value that it supersedes:
//!
//! ```text
//! 0
//! recovery-point 60 100
//! log-start 20 20
//! ```
//! Here the recovery point is 60, unless a directory checkpoint is above 100, which only a newer one can be. The file
//! is never removed; later checkpoints overtake it. If it would hide a log's new checkpoints, it is rewritten when the
//! log is opened.
//!
//! The file also records the recovery point of a log that is in no directory checkpoint yet, before its second segment
//! is created. From then on, a power loss could lose the end of one segment and keep the next.
//!
//! A replica also writes the file whenever its log start offset advances, so that the offset travels with its directory.
//! It keeps a checksummed copy of the file. A standalone log does neither.

use std::{fmt::Write, path::Path};

use parking_lot::Mutex;
use protocol::Offset;

use super::open::OpenOptions;
use crate::error::StorageError;
use crate::format::OWN_CHECKPOINT_FILE;
use crate::format::checked_copy::{CheckpointWriter, FileAndCopy};
use crate::fs::disk;

/// The only format version of the `log-checkpoint` file.
const VERSION: &str = "0";

/// A recovery point or log start offset in the `log-checkpoint` file next to a log's segments. It overrides the value
/// in the log directory's shared checkpoint file if that value is at or below `supersedes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct CheckpointedOffsetOverride {
    offset: Offset,
    supersedes: Offset,
}

impl CheckpointedOffsetOverride {
    fn against(self, checkpoint: Option<Offset>) -> Offset {
        checkpoint
            .filter(|&checkpoint| checkpoint > self.supersedes)
            .unwrap_or(self.offset)
    }

    /// Creates the override for a recovery point or log start offset that changes from `until_now` to `offset`. It
    /// takes precedence over every value that the log directory's checkpoint file may already contain.
    fn next(earlier: Option<Self>, offset: Offset, until_now: Offset) -> Self {
        let supersedes = until_now.max(offset);
        Self {
            offset,
            supersedes: earlier.map_or(supersedes, |earlier| earlier.supersedes.max(supersedes)),
        }
    }
}

/// A log's recovery point and log start offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CheckpointOffsets {
    pub(super) recovery_point: Offset,
    pub(super) log_start: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RecoveryPointAndLogStart {
    recovery_point: CheckpointedOffsetOverride,
    log_start: CheckpointedOffsetOverride,
}

impl RecoveryPointAndLogStart {
    /// Returns these verified contents, unless `original` is newer: no flipped bit raises both numbers of a line.
    fn or_newer(self, original: Self) -> Self {
        let (own, other) = (self.log_start, original.log_start);
        if other.offset > own.offset && other.supersedes > own.supersedes {
            original
        } else {
            self
        }
    }

    fn to_text(self) -> String {
        let mut text = format!("{VERSION}\n");
        for (name, told) in [
            ("recovery-point", self.recovery_point),
            ("log-start", self.log_start),
        ] {
            writeln!(text, "{name} {} {}", told.offset, told.supersedes).expect("to memory");
        }
        text
    }

    /// Returns `None` if the text is incomplete or malformed.
    fn parse(text: &str) -> Option<Self> {
        let mut lines = text.strip_suffix('\n')?.split('\n');
        let version = lines.next()?;
        let mut told = |name: &str| {
            let mut words = lines.next()?.split(' ');
            let same = words.next()? == name;
            let mut offset = || {
                words
                    .next()?
                    .parse()
                    .ok()
                    .filter(|&offset| offset >= 0)
                    .map(Offset)
            };
            let told = CheckpointedOffsetOverride {
                offset: offset()?,
                supersedes: offset()?,
            };
            (same && words.next().is_none()).then_some(told)
        };
        let content = Self {
            recovery_point: told("recovery-point")?,
            log_start: told("log-start")?,
        };
        (version == VERSION && lines.next().is_none()).then_some(content)
    }
}

/// The per-log checkpoint file, which stores one log's recovery point and log start offset next to its segments, and
/// the file's cached contents.
#[derive(Debug)]
pub(super) struct LogOffsetsCheckpoint {
    content: Mutex<Option<RecoveryPointAndLogStart>>,
    /// The log's recovery point as last written to the log directory's shared checkpoint file, lowered by any
    /// truncation since.
    checkpointed: Mutex<Option<Offset>>,
    is_alone: bool,
    /// The log's other checkpoint file must be written with a clone of it.
    pub(super) writer: CheckpointWriter,
}

impl LogOffsetsCheckpoint {
    /// Loads the `log-checkpoint` file from `dir`, and applies its recovery point and log start offset to `options` if
    /// they override the log directory's.
    pub(super) fn open(dir: &Path, mut options: OpenOptions) -> Result<(Self, OpenOptions), StorageError> {
        let path = dir.join(OWN_CHECKPOINT_FILE);
        let found = FileAndCopy::read(dir, OWN_CHECKPOINT_FILE)?;
        let writer = CheckpointWriter::default();
        let mut checkpointed = options.recovery_point;
        let content = found.exists().then(|| {
            found.parse(
                RecoveryPointAndLogStart::parse,
                RecoveryPointAndLogStart::or_newer,
            )
        });
        if let Some(content) = content.flatten().filter(|_| found.differ() && !options.is_alone) {
            writer.repair(dir, OWN_CHECKPOINT_FILE, content.to_text())?;
        }
        match content {
            None => {}
            Some(Some(RecoveryPointAndLogStart {
                recovery_point,
                log_start,
            })) => {
                options.recovery_point = Some(recovery_point.against(options.recovery_point));
                options.log_start_offset = log_start.against(Some(options.log_start_offset));
            }
            Some(None) => {
                tracing::warn!(path = %path.display(), "cannot parse the partition's log-checkpoint file (recovery \
                 point and log start offset); scanning the whole log");
                options.recovery_point = None;
                checkpointed = None;
            }
        }
        let opened = Self {
            content: Mutex::new(content.flatten()),
            checkpointed: Mutex::new(checkpointed),
            is_alone: options.is_alone,
            writer,
        };
        Ok((opened, options))
    }

    /// Updates the `log-checkpoint` file of a newly opened, fully synced log. Writes the recovery point and log start
    /// offset in `bounds` to it, if its old contents would otherwise override those values in the log directory's
    /// shared checkpoint files.
    pub(super) fn log_opened(
        &self,
        dir: &Path,
        bounds: CheckpointOffsets,
        trusted: Option<Offset>,
    ) -> Result<(), StorageError> {
        let end = bounds.recovery_point;
        let is_hidden = self.recovery_point_by(Some(end)) != Some(end);
        if trusted.is_some_and(|trusted| trusted > end) || is_hidden {
            self.notify(dir, bounds, bounds)?;
        } else if !self.is_alone && self.lacks_start(bounds.log_start) {
            match self.notify(dir, bounds, bounds) {
                // The log directory's checkpoint has the offset.
                Err(error) if error.is_exhaustion() => {}
                written => written?,
            }
        }
        Ok(())
    }

    /// The recovery point that log recovery would use, given this file and the log directory's `checkpoint`.
    fn recovery_point_by(&self, checkpoint: Option<Offset>) -> Option<Offset> {
        match &*self.content.lock() {
            Some(content) => Some(content.recovery_point.against(checkpoint)),
            None => checkpoint,
        }
    }

    /// Whether the checkpointed recovery point is at or above `offset`, so that log recovery would treat all earlier
    /// records as synced.
    pub(super) fn covers(&self, offset: Offset) -> bool {
        let checkpointed = *self.checkpointed.lock();
        self.recovery_point_by(checkpointed)
            .is_some_and(|told| told >= offset)
    }

    /// Records the recovery point that is written to the log directory's checkpoint file, if the `current` check
    /// confirms that it is still valid. The check runs under the lock, so a truncation cannot race with it.
    pub(super) fn note_checkpoint(&self, recovery_point: Offset, current: impl FnOnce() -> bool) {
        let mut checkpointed = self.checkpointed.lock();
        if current() {
            *checkpointed = Some(recovery_point);
        }
    }

    /// Lowers the cached copy of the checkpointed recovery point after the log was truncated to `end`.
    pub(super) fn lower(&self, end: Offset) {
        let mut checkpointed = self.checkpointed.lock();
        *checkpointed = checkpointed.map(|offset| offset.min(end));
    }

    /// Whether the file's recovery point or log start offset is above the corresponding offset in `now`.
    pub(super) fn exceeds(&self, now: CheckpointOffsets) -> bool {
        self.content.lock().is_some_and(|content| {
            content.recovery_point.offset > now.recovery_point || content.log_start.offset > now.log_start
        })
    }

    /// Whether the log directory's checkpoint file lists the log.
    pub(super) fn is_listed(&self) -> bool {
        self.checkpointed.lock().is_some()
    }

    /// Whether the log has no recorded recovery point, either in the log directory's shared checkpoint file or in its
    /// own `log-checkpoint` file.
    pub(super) fn is_unknown(&self) -> bool {
        self.checkpointed.lock().is_none() && self.content.lock().is_none()
    }

    /// Whether the file must be written for the log to start at `log_start` after a restart.
    pub(super) fn lacks_start(&self, log_start: Offset) -> bool {
        let stored = self.content.lock().map(|content| content.log_start);
        if self.is_alone {
            stored.is_some_and(|stored| stored.against(Some(log_start)) != log_start)
        } else {
            stored.map_or(Offset::ZERO, |stored| stored.offset) != log_start
        }
    }

    /// Writes a replica's file again if it was removed.
    pub(super) fn restore_file(&self, dir: &Path) -> Result<(), StorageError> {
        let (path, content) = (dir.join(OWN_CHECKPOINT_FILE), self.content.lock());
        match *content {
            Some(content) if !path.exists() => self
                .writer
                .write(dir, &[(OWN_CHECKPOINT_FILE, content.to_text())]),
            _ => Ok(()),
        }
    }

    /// Durably records that the recovery point and log start offset of the log in `dir` change from `until_now` to
    /// `now`.
    pub(super) fn notify(
        &self,
        dir: &Path,
        now: CheckpointOffsets,
        until_now: CheckpointOffsets,
    ) -> Result<(), StorageError> {
        let mut content = self.content.lock();
        let earlier = *content;
        let next = RecoveryPointAndLogStart {
            recovery_point: CheckpointedOffsetOverride::next(
                earlier.map(|earlier| earlier.recovery_point),
                now.recovery_point,
                until_now.recovery_point,
            ),
            log_start: CheckpointedOffsetOverride::next(
                earlier.map(|earlier| earlier.log_start),
                now.log_start,
                until_now.log_start,
            ),
        };
        if earlier != Some(next) {
            let path = dir.join(OWN_CHECKPOINT_FILE);
            if self.is_alone {
                disk::replace_durably(&path, next.to_text().as_bytes())?;
            } else {
                self.writer.write(dir, &[(OWN_CHECKPOINT_FILE, next.to_text())])?;
            }
            *content = Some(next);
        }
        Ok(())
    }
}

/// Durably records that the replica in `dir`, which is not open, is synced below `offset`.
pub(crate) fn raise_recovery_point(dir: &Path, offset: Offset) -> Result<(), StorageError> {
    let (checkpoint, stored) = LogOffsetsCheckpoint::open(dir, OpenOptions::default())?;
    let raised = CheckpointOffsets {
        recovery_point: stored.recovery_point.map_or(offset, |stored| stored.max(offset)),
        log_start: stored.log_start_offset,
    };
    checkpoint.notify(dir, raised, raised)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(offset: i64, supersedes: i64) -> CheckpointedOffsetOverride {
        CheckpointedOffsetOverride {
            offset: Offset(offset),
            supersedes: Offset(supersedes),
        }
    }

    fn options(recovery_point: Option<i64>, log_start: i64) -> OpenOptions {
        OpenOptions {
            recovery_point: recovery_point.map(Offset),
            log_start_offset: Offset(log_start),
            ..OpenOptions::default()
        }
    }

    fn bounds(recovery_point: i64, log_start: i64) -> CheckpointOffsets {
        CheckpointOffsets {
            recovery_point: Offset(recovery_point),
            log_start: Offset(log_start),
        }
    }

    #[test]
    fn a_directory_checkpoint_applies_only_if_it_is_newer() {
        let dir = tempfile::tempdir().expect("temp dir");
        let (own, given) = LogOffsetsCheckpoint::open(dir.path(), options(None, 7)).expect("opens");
        assert_eq!((given, own.is_unknown()), (options(None, 7), true));
        // A truncation from 100 to 60, and from 80 to 70 before any checkpoint was written.
        own.notify(dir.path(), bounds(60, 20), bounds(100, 30))
            .expect("tells");
        own.notify(dir.path(), bounds(70, 20), bounds(80, 20))
            .expect("tells");
        assert!(own.lacks_start(Offset(25)) && own.lacks_start(Offset(30)));
        assert!(!own.lacks_start(Offset(20)) && own.lacks_start(Offset(31)));
        let settled = |given| LogOffsetsCheckpoint::open(dir.path(), given).expect("opens").1;
        for (given, settled_as) in [
            ((None, 0), (70, 20)),
            ((Some(40), 20), (70, 20)),
            ((Some(100), 30), (70, 20)),
            ((Some(101), 31), (101, 31)),
        ] {
            assert_eq!(
                settled(options(given.0, given.1)),
                options(Some(settled_as.0), settled_as.1),
                "{given:?}"
            );
        }
    }

    #[test]
    fn an_incomplete_file_is_ignored() {
        let whole = RecoveryPointAndLogStart {
            recovery_point: told(60, 100),
            log_start: told(0, 0),
        };
        let text = whole.to_text();
        assert_eq!(RecoveryPointAndLogStart::parse(&text), Some(whole));
        for cut in 0..text.len() {
            assert_eq!(RecoveryPointAndLogStart::parse(&text[..cut]), None, "{cut}");
        }
        for bad in [
            text.replace("60", "-1"),
            text.replace("60", "sixty"),
            text.replace("log-start", "log-end"),
            text.replacen('0', "1", 1),
            format!("{text}more\n"),
        ] {
            assert_eq!(RecoveryPointAndLogStart::parse(&bad), None, "{bad}");
        }
        let dir = tempfile::tempdir().expect("temp dir");
        std::fs::write(dir.path().join(OWN_CHECKPOINT_FILE), &text[..10]).expect("write");
        let (own, settled) = LogOffsetsCheckpoint::open(dir.path(), options(Some(5), 0)).expect("opens");
        assert_eq!((settled, own.is_unknown()), (options(None, 0), true));
    }
}
