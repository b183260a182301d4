//! Storage errors.

use std::{
    io,
    path::{Path, PathBuf},
};

use protocol::{DirectoryId, LeaderEpoch, Offset, batch::BatchError};

use crate::NameCollision;

/// The kind of corruption found in a log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CorruptionKind {
    /// The bytes are not a complete, valid batch.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The disk fails every read of these bytes, but not of others.
    #[error("the disk cannot read these bytes (I/O error)")]
    Unreadable,
    /// A batch does not come after the one before it.
    #[error("batch begins at offset {found}, which is below the expected offset {expected}")]
    OffsetWentBack {
        /// The lowest offset the batch could have.
        expected: Offset,
        /// The offset it has.
        found: Offset,
    },
    /// There is a gap that neither compaction nor a mirror's source explains.
    #[error("the batches from offset {start} up to {end} are missing")]
    Missing {
        /// The first missing offset.
        start: Offset,
        /// The offset after the last missing one.
        end: Offset,
    },
    /// A batch's base offset does not fit the batches around it.
    #[error("batch has base offset {found} instead of {expected}")]
    WrongOffset {
        /// The offset after the previous batch.
        expected: Offset,
        /// The offset it has.
        found: Offset,
    },
    /// A batch of a compacted segment has moved inside a gap.
    #[error("a batch has another base offset than when its segment was compacted")]
    Shifted,
    /// A compacted segment has records that its last compaction removed.
    #[error("the segment is a copy from before its last compaction")]
    OlderCopy,
    /// A batch's leader epoch differs from the log's at that offset.
    #[error("batch has leader epoch {found} instead of {expected}")]
    WrongEpoch {
        /// The log's epoch.
        expected: LeaderEpoch,
        /// The batch's epoch.
        found: LeaderEpoch,
    },
    /// A batch has a lower leader epoch than the previous batch.
    #[error("batch has leader epoch {found} after a batch with the higher epoch {latest}")]
    EpochWentBack {
        /// The epoch before it.
        latest: LeaderEpoch,
        /// The batch's epoch.
        found: LeaderEpoch,
    },
    /// A batch has offsets beyond the end of its segment.
    #[error("batch has offset {offset}, but its segment ends at {end}")]
    BeyondEnd {
        /// The next segment's base offset, or the log end offset.
        end: Offset,
        /// The batch's last offset.
        offset: Offset,
    },
    /// A segment holds an offset that its relative 32-bit indexes cannot express.
    #[error("offset {offset} is too far from the segment's base offset {base}")]
    TooFar {
        /// The segment's base offset.
        base: Offset,
        /// The batch's last offset.
        offset: Offset,
    },
}

/// The error of a log operation.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// A file operation failed.
    #[error("cannot {operation} {}: {source}", path.display())]
    Io {
        /// The operation, as a verb.
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The disk (or the quota) is full. Nothing was written; the log stays usable.
    #[error("no space left to {operation} {}", path.display())]
    NoSpace {
        /// The operation, as a verb.
        operation: &'static str,
        /// The file.
        path: PathBuf,
    },
    /// The process (or the machine) has no file descriptor left. The log stays usable.
    #[error("no file descriptor left to {operation} {}: raise `ulimit -n`", path.display())]
    TooManyOpenFiles {
        /// The operation, as a verb.
        operation: &'static str,
        /// The file.
        path: PathBuf,
    },
    /// The offset is below the log start offset or beyond the log end offset.
    #[error("offset {from} is outside the log, which holds {log_start} up to {log_end}")]
    OffsetOutOfRange {
        /// The offset asked for.
        from: Offset,
        /// First offset of the log.
        log_start: Offset,
        /// The log end offset.
        log_end: Offset,
    },
    /// The operation needs offsets of a [`DamagedRange`](crate::DamagedRange). The rest of the log stays usable.
    #[error("offsets {start} up to {end} in {} are damaged, and unreadable until they are repaired or skipped", path.display())]
    Damaged {
        /// The segment file.
        path: PathBuf,
        /// The first damaged offset.
        start: Offset,
        /// The offset after the last damaged one.
        end: Offset,
    },
    /// A damaged range was not repaired or skipped, and stays as it was.
    #[error("cannot replace offsets {start} up to {end} of {}: {reason}", path.display())]
    RepairRejected {
        /// The log's directory.
        path: PathBuf,
        /// The first offset to replace.
        start: Offset,
        /// The offset after the last one.
        end: Offset,
        /// Why they cannot be replaced.
        reason: String,
    },
    /// Data that was completely written is now corrupt, and has not become a damaged range. A standalone log, such as the
    /// metadata log, gets such ranges only when it is opened.
    #[error("{} is damaged at byte {position}: {damage}", path.display())]
    Corrupt {
        /// The segment file.
        path: PathBuf,
        /// The byte position of the damaged batch.
        position: u64,
        /// The kind of corruption.
        damage: CorruptionKind,
    },
    /// An earlier fsync failed, so the contents of the disk are unknown. The log stays failed until a restart recovers
    /// it.
    #[error("log {} has failed and stays closed: {reason}", path.display())]
    Failed {
        /// The log's directory.
        path: PathBuf,
        /// The first failure.
        reason: String,
    },
    /// The path of the replica's directory leads to that of another topic. Nothing was changed.
    #[error("cannot use {}: {collision}", path.display())]
    NameCollision {
        /// The replica's directory.
        path: PathBuf,
        /// The two names.
        collision: Box<NameCollision>,
    },
    /// The replica's log directory is offline, or does not belong to this broker.
    #[error("log directory {directory} of the replica is offline")]
    Offline {
        /// The directory.
        directory: DirectoryId,
    },
    /// During a log directory move, the future log is not, or is no longer, an exact copy of the log that it should
    /// replace.
    #[error("the future log {} is not an exact copy of the current log that it should replace", path.display())]
    NotTheSame {
        /// The directory of the copy.
        path: PathBuf,
    },
    /// The log was closed.
    #[error("log {} is closed", path.display())]
    Closed {
        /// The log's directory.
        path: PathBuf,
    },
}

impl StorageError {
    /// Maps an I/O error to the matching variant: `result.map_err(StorageError::io("write", path))`.
    pub fn io(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| {
            let path = path.to_owned();
            match source.raw_os_error().map(rustix::io::Errno::from_raw_os_error) {
                Some(rustix::io::Errno::NOSPC | rustix::io::Errno::DQUOT) => {
                    Self::NoSpace { operation, path }
                }
                Some(rustix::io::Errno::MFILE | rustix::io::Errno::NFILE) => {
                    Self::TooManyOpenFiles { operation, path }
                }
                _ => Self::Io {
                    operation,
                    path,
                    source,
                },
            }
        }
    }

    /// Whether disk space or file descriptors ran out, which may be transient.
    pub fn is_exhaustion(&self) -> bool {
        matches!(self, Self::NoSpace { .. } | Self::TooManyOpenFiles { .. })
    }

    /// Whether the error indicates a failed disk: an I/O error, a read-only file system or an inaccessible directory. A
    /// single missing, conflicting or truncated file does not.
    pub fn is_failing_disk(&self) -> bool {
        let Self::Io { source, .. } = self else {
            return false;
        };
        !matches!(
            source.kind(),
            io::ErrorKind::NotFound
                | io::ErrorKind::AlreadyExists
                | io::ErrorKind::DirectoryNotEmpty
                | io::ErrorKind::InvalidInput
                | io::ErrorKind::InvalidData
                | io::ErrorKind::Interrupted
                | io::ErrorKind::UnexpectedEof
        )
    }

    /// Whether this is the error of an unreadable block. A write gets it too if it covers only a part of that block.
    pub(crate) fn is_unreadable(&self) -> bool {
        matches!(self, Self::Io { source, .. } if crate::fs::read::is_unreadable(source))
    }

    /// Whether a file was not there.
    pub(crate) fn is_not_found(&self) -> bool {
        matches!(self, Self::Io { source, .. } if source.kind() == io::ErrorKind::NotFound)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exhaustion_is_distinguished_from_disk_failure() {
        let sorted = |errno: rustix::io::Errno| StorageError::io("write", Path::new("x"))(errno.into());
        assert!(matches!(
            sorted(rustix::io::Errno::NOSPC),
            StorageError::NoSpace { .. }
        ));
        assert!(matches!(
            sorted(rustix::io::Errno::MFILE),
            StorageError::TooManyOpenFiles { .. }
        ));
        assert!(sorted(rustix::io::Errno::DQUOT).is_exhaustion());
        assert!(!sorted(rustix::io::Errno::IO).is_exhaustion());
        assert!(sorted(rustix::io::Errno::NOENT).is_not_found());
    }

    #[test]
    fn a_truncated_file_is_not_a_disk_failure() {
        let failing = |source: io::Error| StorageError::io("read", Path::new("x"))(source).is_failing_disk();
        assert!(failing(rustix::io::Errno::IO.into()) && failing(rustix::io::Errno::ROFS.into()));
        assert!(!failing(io::ErrorKind::UnexpectedEof.into()) && !failing(io::ErrorKind::NotFound.into()));
    }
}
