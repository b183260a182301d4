//! The errors for a quorum that this broker must not follow.

use std::fmt;
use std::path::PathBuf;

use metadata::{ClusterImage, MetadataLogPosition};
use protocol::{LineageId, Offset};

/// The controller quorum's metadata log does not contain the entries that this broker has applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct MetadataLogMismatchError {
    /// A description of how far the controller quorum's metadata log reaches, with which the error message begins.
    pub found: String,
    /// The position of the last metadata entry that this broker has applied.
    pub known: MetadataLogPosition,
    /// The files that record the applied metadata. An operator removes them to make the broker follow the new quorum.
    pub files: Vec<PathBuf>,
}

impl fmt::Display for MetadataLogMismatchError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { found, known, files } = self;
        // A log has no lineage id at its first entry, so only an import records this position.
        if let (Some(lineage), Offset::ZERO) = (known.lineage, known.offset) {
            return write!(
                f,
                "this broker was imported from Kafka with the fingerprint {lineage}, but the controllers were imported \
                 with another or not at all. Stop all nodes, and run `ottla import kafka` on every one with the same \
                 --kafka-metadata and empty directories"
            );
        }
        write!(
            f,
            "{found}, and does not contain offset {} of epoch {}{}, which this broker has applied. The controllers were \
             restored from a backup, formatted again, or recovered without this broker. Start the right controllers, or \
             stop these and run `ottla quorum recover`. To follow this quorum instead and risk losing the records of \
             partitions that its metadata lacks, stop this broker and remove {}",
            known.offset,
            known.epoch,
            lineage_text(known.lineage),
            list(files)
        )
    }
}

impl MetadataLogMismatchError {
    /// Describes the position of a quorum's metadata image, for [`Self::found`].
    pub(super) fn describe(image: &ClusterImage) -> String {
        let offset = image.offset.map_or(-1, Offset::get);
        format!(
            "the quorum's metadata is at offset {offset}{}",
            lineage_text(image.lineage_id())
        )
    }
}

/// The error for reaching an old controller quorum after this broker has agreed to follow the one that `ottla quorum
/// recover` rebuilt to replace it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this broker has accepted a recovery that replaces this quorum (`ottla quorum recover` was run). Start the \
     recovered controller, or stop all controllers and run `ottla quorum recover` again. If the recovered controller \
     was never active and is gone, stop this broker and remove {}",
    list(.files)
)]
pub struct QuorumSupersededByRecoveryError {
    /// The files that record this broker's agreement to follow the rebuilt quorum.
    pub files: Vec<PathBuf>,
}

fn lineage_text(lineage: Option<LineageId>) -> String {
    lineage.map_or_else(
        || String::from(" in a log without lineage"),
        |id| format!(" in the log of lineage {id}"),
    )
}

fn list(files: &[PathBuf]) -> String {
    let names: Vec<_> = files.iter().map(|file| file.display().to_string()).collect();
    names.join(" and ")
}
