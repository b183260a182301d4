//! The errors with which a controller's Raft fails to start.

use std::path::PathBuf;

use protocol::floor::ReleaseBelowFloor;
use protocol::{BrokerId, DirectoryId};

use super::bootstrap::ids;
use super::log_store::LogStoreError;

/// The next step for a controller whose metadata log or vote is damaged.
pub(super) const DAMAGE_ADVICE: &str = "Restore the original disk, or replace this controller as if its disk were lost \
    (docs/controller-failures.md). If there is no majority of controllers without it, move __cluster_metadata-0 out of its log \
    directory, and run `ottla quorum recover`";

/// Why a controller's Raft could not be started.
#[derive(Debug, thiserror::Error)]
pub enum RaftStartError {
    /// The stored vote is missing, or older than the log.
    #[error(
        "quorum-state and backup-quorum-state in {directory} are missing or outdated, so this controller could vote \
         twice in a term. Replace it with `ottla quorum replace`, or run `ottla quorum recover` if the other \
         controllers have no majority (docs/controller-failures.md)",
        directory = directory.display()
    )]
    VoteLost {
        /// The log's directory.
        directory: PathBuf,
    },
    /// The configuration is tolerated only in an existing cluster.
    #[error("this controller does not start a new cluster: {0}")]
    BootstrapBlocked(String),
    /// The migration would lock out a running node of an old release.
    #[error("{0}. This controller has changed nothing, so its earlier release can still start")]
    OldRelease(ReleaseBelowFloor),
    /// The migration would apply the ACLs to the controller listener, and they do not admit these brokers.
    #[error(
        "this start would migrate the cluster, after which the ACLs apply to the controller listener and lock out {0}. Nothing \
         was changed. Start the controllers with User:ANONYMOUS in super.users, run `ottla acls add --principal User:ANONYMOUS \
         --cluster --operation cluster-action --host ADDRESS` for every node, and remove that super user again"
    )]
    BrokersLockedOut(String),
    /// The timeouts are inconsistent.
    #[error("Raft timings: {0}")]
    Settings(#[from] openraft::ConfigError),
    /// The directory cannot be used.
    #[error("{0}")]
    Storage(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// Entries are missing between the snapshot and the log, or committed entries are missing at its end.
    #[error(
        "{directory} has lost entries of the metadata log: {what}. A controller must not vote without them. \
         {DAMAGE_ADVICE}",
        directory = directory.display()
    )]
    Lost {
        /// The directory.
        directory: PathBuf,
        /// A description of the missing entries.
        what: String,
    },
    /// The configured voters differ from those in the log.
    #[error(
        "controller.quorum.voters lists the voters {file}, but the quorum in {directory} has the voters {log}. \
         Changing this key does not change the quorum: set controller.quorum.voters={list} with the current \
         addresses on every node, and add controllers with `ottla quorum add`",
        file = ids(file),
        log = ids(log.iter().map(|(id, _)| id)),
        list = ids(&log.iter().map(|(id, address)| format!("{id}@{address}")).collect::<Vec<_>>()).replace(", ", ","),
        directory = directory.display()
    )]
    OtherVoters {
        /// The log's directory.
        directory: PathBuf,
        /// The voters in the log, each with its configured address or else its address at bootstrap.
        log: Vec<(BrokerId, String)>,
        /// The configured voters.
        file: Vec<BrokerId>,
    },
    /// The log belongs to a different directory id from the one in `meta.properties`.
    #[error(
        "the metadata log in {directory} belongs to directory id {expected} of controller {node}, but \
         meta.properties has directory id {found}. Restore the original meta.properties",
        directory = directory.display(),
        expected = expected.map_or_else(|| "(not known)".to_owned(), |id| id.to_string())
    )]
    OtherDirectory {
        /// The log's directory.
        directory: PathBuf,
        /// This controller's id.
        node: BrokerId,
        /// The directory id that the log belongs to, if known.
        expected: Option<DirectoryId>,
        /// The directory id in `meta.properties`.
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
