//! The error of an import or export.

use std::io;
use std::path::{Path, PathBuf};

use storage::format::checkpoint::CheckpointError;
use storage::format::meta_properties::MetaPropertiesError;
use storage::format::partition_metadata::PartitionMetadataError;

/// The number of problems that one error lists. A cluster may have the same problem in 100,000 partitions.
const MAX_LISTED: usize = 20;

/// Why an import or export stopped. The command can be repeated once the cause is removed.
#[derive(Debug, thiserror::Error)]
pub enum MigrationError {
    /// A file operation failed.
    #[error("cannot {action} {}", path.display())]
    Io {
        /// The operation, as a verb.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        #[source]
        source: io::Error,
    },
    /// The data cannot be moved faithfully. The text gives the reason and the next step.
    #[error("{0}")]
    Rejected(String),
    /// A checkpoint file cannot be read.
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    /// An Ottla directory's `meta.properties` cannot be used.
    #[error(transparent)]
    MetaProperties(#[from] MetaPropertiesError),
    /// A partition's topic id cannot be read.
    #[error(transparent)]
    PartitionMetadata(#[from] PartitionMetadataError),
}

pub(crate) type Result<T, E = MigrationError> = std::result::Result<T, E>;

/// Returns a function that adds the operation and the path to an I/O error.
pub(crate) fn io_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> MigrationError {
    move |source| MigrationError::Io {
        action,
        path: path.to_owned(),
        source,
    }
}

/// Returns [`MigrationError::Rejected`] with a formatted message.
macro_rules! reject {
    ($($format:tt)+) => {
        return Err($crate::MigrationError::Rejected(format!($($format)+)))
    };
}
pub(crate) use reject;

/// Shortens a list of messages to [`MAX_LISTED`] and a count of the rest.
pub(crate) fn abridged(mut messages: Vec<String>) -> Vec<String> {
    if messages.len() > MAX_LISTED {
        let rest = messages.split_off(MAX_LISTED).len();
        messages.push(format!("and {rest} more"));
    }
    messages
}

/// Fails with one line for each problem, if there are any.
pub(crate) fn reject_all(problems: Vec<String>) -> Result<()> {
    match &problems[..] {
        [] => Ok(()),
        [only] => reject!("{only}"),
        _ => reject!(
            "{} problems:\n  {}",
            problems.len(),
            abridged(problems).join("\n  ")
        ),
    }
}
