//! Detects partition directories whose names the file system confuses, as a Mac's default volume does with `orders-0` and
//! `Orders-0`. Topic names are ASCII, so only their case can be confused.

use std::{fmt, path::Path};

use protocol::TopicId;

use super::disk;
use crate::error::StorageError;
use crate::format::{meta_properties, partition_metadata};

/// Whether the file system of the formatted directory `dir` ignores the case of names.
pub fn ignores_case(dir: &Path) -> bool {
    dir.join(meta_properties::FILE_NAME.to_ascii_uppercase()).exists()
}

/// The path of one partition's directory leads to the directory of another topic.
#[derive(Debug)]
pub struct NameCollision {
    wanted: String,
    existing: String,
}

impl NameCollision {
    /// Checks the path `dir`, at which the caller expects no directory, or that of the topic `expected`. The parent is listed
    /// only if something else is there.
    pub fn find(dir: &Path, expected: Option<TopicId>) -> Result<Option<Self>, StorageError> {
        let Some((parent, wanted)) = dir.parent().zip(dir.file_name()).filter(|_| dir.exists()) else {
            return Ok(None);
        };
        let spellings = [wanted.to_ascii_lowercase(), wanted.to_ascii_uppercase()];
        let respelled = spellings.into_iter().find(|name| name != wanted);
        if !respelled.is_some_and(|name| parent.join(name).exists()) {
            // Case matters here. Finding that out needs no file descriptor, so a broker without any can still delete a replica.
            return Ok(None);
        }
        let id_in = |dir: &Path| partition_metadata::load(dir).ok().flatten();
        let found = id_in(dir);
        if found.is_some() && found == expected {
            return Ok(None);
        }
        let (exact, others): (Vec<_>, Vec<_>) = disk::list(parent)?
            .into_iter()
            .map(|entry| entry.file_name())
            .filter(|name| name.eq_ignore_ascii_case(wanted))
            .partition(|name| name == wanted);
        // A name that exists but is not listed belongs to another entry, even if that has no readable topic id.
        let existing = others
            .into_iter()
            .find(|name| exact.is_empty() || (found.is_some() && id_in(&parent.join(name)) == found));
        Ok(existing.map(|existing| Self {
            wanted: wanted.to_string_lossy().into_owned(),
            existing: existing.to_string_lossy().into_owned(),
        }))
    }

    /// Fails the replica that is about to take the path `dir`, if that leads to another topic's directory.
    pub(crate) fn reject(dir: &Path) -> Result<(), StorageError> {
        Self::find(dir, None)?.map_or(Ok(()), |collision| {
            Err(StorageError::NameCollision {
                path: dir.to_owned(),
                collision: Box::new(collision),
            })
        })
    }
}

impl fmt::Display for NameCollision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [wanted, existing] = [&self.wanted, &self.existing]
            .map(|name| name.rsplit_once('-').map_or(name.as_str(), |(topic, _)| topic));
        write!(
            f,
            "topic {wanted:?} would share the directory {} of topic {existing:?}, because the file system ignores case. \
             Use another topic name, or a case-sensitive volume",
            self.existing
        )
    }
}
