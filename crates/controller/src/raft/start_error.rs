//! Why a controller's Raft does not start, and what to do.

use std::path::PathBuf;

use protocol::{BrokerId, DirectoryId};

use super::bootstrap::ids;
use super::log_store::LogStoreError;

/// Why a controller's Raft could not be started.
#[derive(Debug, thiserror::Error)]
pub enum RaftStartError {
    /// The timings contradict each other.
    #[error("Raft timings: {0}")]
    Settings(#[from] openraft::ConfigError),
    /// The directory cannot be used.
    #[error("{0}")]
    Storage(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// What the log was cut to begins after what the snapshot contains.
    #[error(
        "{directory} has lost entries of the metadata log: {what}; a controller must not vote without them: put back \
         the disk that has them all, or leave this controller stopped while the others go on",
        directory = directory.display()
    )]
    Lost {
        /// The directory.
        directory: PathBuf,
        /// What is missing.
        what: String,
    },
    /// The configuration names other voters than the log.
    #[error(
        "controller.quorum.voters names the voters {file}, and the quorum of {directory} has the voters {log}: a list \
         in a file changes no quorum; set controller.quorum.voters={list}, with the addresses that they have now, on \
         every node, and add controllers with `ottla quorum add`",
        file = ids(file),
        log = ids(log.iter().map(|(id, _)| id)),
        list = ids(&log.iter().map(|(id, address)| format!("{id}@{address}")).collect::<Vec<_>>()).replace(", ", ","),
        directory = directory.display()
    )]
    OtherVoters {
        /// Where the log is.
        directory: PathBuf,
        /// The voters of the log, and where they were at its founding.
        log: Vec<(BrokerId, String)>,
        /// Those of the configuration.
        file: Vec<BrokerId>,
    },
    /// The log was written by another directory's voter.
    #[error(
        "the metadata log in {directory} belongs to directory {expected} of controller {node}, and meta.properties \
         beside it names directory {found}: put back the meta.properties that it was written with",
        directory = directory.display(),
        expected = expected.map_or_else(|| "(not known)".to_owned(), |id| id.to_string())
    )]
    OtherDirectory {
        /// Where the log is.
        directory: PathBuf,
        /// Whose it is.
        node: BrokerId,
        /// The directory that votes for it, where that is known.
        expected: Option<DirectoryId>,
        /// The one that was formatted.
        found: DirectoryId,
    },
    /// Raft did not start.
    #[error("Raft: {0}")]
    Raft(String),
}

impl From<LogStoreError> for RaftStartError {
    fn from(error: LogStoreError) -> Self {
        Self::Storage(Box::new(error))
    }
}
