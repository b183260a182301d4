//! The `journal-owner` file, which repeats a log's token and names the topic for which it was issued.
//!
//! It stands in for a token that was lost, and voids one that was copied into another topic's directory. It is not synced,
//! because a power loss needs only the token.

use std::path::Path;

use super::format::JournalToken;
use crate::error::StorageError;
use crate::format::{partition_metadata, properties};
use crate::fs::{disk, durable_file::read_if_present};

const FILE: &str = "journal-owner";

#[derive(Clone, Copy, Debug)]
pub(super) struct JournalOwner {
    pub(super) token: JournalToken,
    /// Whether the directory now belongs to another topic.
    pub(super) is_other_topic: bool,
}

pub(crate) fn store(log: &Path, token: JournalToken) -> Result<(), StorageError> {
    let mut pairs = vec![("token", token.file_name())];
    pairs.extend(
        partition_metadata::load(log)
            .ok()
            .flatten()
            .map(|id| ("topic.id", id.to_string())),
    );
    disk::replace(&log.join(FILE), &properties::render_checked(&pairs))
}

/// Returns `None` if the file is missing or damaged.
pub(super) fn load(log: &Path) -> Option<JournalOwner> {
    let bytes = read_if_present(&log.join(FILE)).ok()??;
    let pairs = properties::parse_checked(&bytes)?;
    let issued_for = pairs.get("topic.id").and_then(|id| id.parse().ok());
    let topics = issued_for.zip(partition_metadata::load(log).ok().flatten());
    Some(JournalOwner {
        token: JournalToken::from_file_name(pairs.get("token")?)?,
        is_other_topic: topics.is_some_and(|(then, now)| !partition_metadata::is_same_topic(then, now)),
    })
}

/// Removes the file without syncing the directory.
pub(crate) fn remove(log: &Path) -> Result<(), StorageError> {
    disk::remove(&log.join(FILE))
}
