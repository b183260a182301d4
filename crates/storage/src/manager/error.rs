//! Why a broker's log directories cannot be used.

use std::{io, path::PathBuf};

use protocol::DirectoryId;

use crate::error::StorageError;
use crate::format::meta_properties::MetaPropertiesError;

/// The error of [`LogManager::open`](super::LogManager::open).
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// No directory was given.
    #[error("log.dirs names no directory")]
    NoDirectory,
    /// The directory's `meta.properties` cannot be read, or belongs to another node or cluster.
    #[error(transparent)]
    Identity(#[from] MetaPropertiesError),
    /// The directory has no `meta.properties` but is not empty.
    #[error(
        "log directory {} has no meta.properties but holds {found:?}: only an empty directory is formatted; \
         check log.dirs, or restore the file", dir.display()
    )]
    NotEmpty {
        /// The directory.
        dir: PathBuf,
        /// One of the directory's entries.
        found: String,
    },
    /// Two directories have the same identity: one is a copy of the other.
    #[error(
        "log directories {} and {} have the same directory.id {id}: one is a copy of the other; remove the \
         outdated one from log.dirs", first.display(), second.display()
    )]
    SameId {
        /// The directory that comes first in `log.dirs`.
        first: PathBuf,
        /// The other directory with the same id.
        second: PathBuf,
        /// The duplicated id.
        id: DirectoryId,
    },
    /// After a crash, the directory's journal on another volume is missing, unreadable or an older copy.
    #[error(
        "log directory {name} was not closed cleanly, and acknowledged records may be only in its journal: {reason}. \
         Mount the journal's volume, and restart the broker. If the broker had run without that mount, the files are \
         beneath the mount point. If they are lost, run `ottla give-up-journal {name}`", name = dir.display()
    )]
    JournalUnavailable {
        /// The log directory.
        dir: PathBuf,
        /// What was found in each place.
        reason: String,
    },
    /// Every directory failed while its logs were being opened.
    #[error("no log directory is usable; the first error: {0}")]
    AllOffline(String),
    /// Another process (or another part of this one) holds the directory's lock.
    #[error("log directory {} is in use by another process", .0.display())]
    InUse(PathBuf),
    /// The flush threads could not be started.
    #[error("cannot start the flush threads: {0}")]
    Threads(#[source] io::Error),
    /// A disk operation failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl OpenError {
    /// Whether the error means that the directory or its journal is inaccessible, as opposed to a configuration error such
    /// as another node's directory.
    pub(super) fn is_failing_disk(&self) -> bool {
        matches!(
            self,
            Self::Storage(StorageError::Io { .. })
                | Self::JournalUnavailable { .. }
                | Self::Identity(MetaPropertiesError::Io { .. })
        )
    }
}
