//! The errors for a quorum that this broker must not follow.

use std::path::PathBuf;

use metadata::{ClusterImage, MetadataPosition};
use protocol::{LineageId, Offset};

/// The controller quorum's metadata log does not contain the entries that this broker has applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{found}, and does not contain offset {} of epoch {}{}, which this broker has applied. The controllers were \
     restored from a backup, formatted again, or recovered without this broker. Start the right controllers, or \
     stop these and run `ottla quorum recover`. To follow this quorum instead and risk losing the records of \
     partitions that its metadata lacks, stop this broker and remove {}",
    .known.offset, .known.epoch, lineage_text(.known.lineage), list(.files)
)]
pub struct ForeignMetadataLogError {
    /// A description of the quorum's metadata position, with which the message begins.
    pub found: String,
    /// The position of the last metadata entry that this broker has applied.
    pub known: MetadataPosition,
    /// The files that record the applied metadata. An operator removes them to make the broker follow the new quorum.
    pub files: Vec<PathBuf>,
}

impl ForeignMetadataLogError {
    /// Describes the position of a quorum's metadata image, for [`Self::found`].
    pub(super) fn describe(image: &ClusterImage) -> String {
        let offset = image.offset.map_or(-1, Offset::get);
        format!(
            "the quorum's metadata is at offset {offset}{}",
            lineage_text(image.lineage_id())
        )
    }
}

/// A quorum that was replaced by a recovery which this broker has accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this broker has accepted a recovery that replaces this quorum. Start the recovered controller, or stop all controllers \
     and run `ottla quorum recover` again. If the recovered controller was never active and is gone, stop this broker and \
     remove {}",
    list(.files)
)]
pub struct ReplacedQuorumError {
    /// The files that hold the accepted recovery.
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
