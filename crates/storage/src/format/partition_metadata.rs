//! `partition.metadata`: the id of the topic that a partition directory belongs to (KIP-516).
//!
//! The directory name has only the topic name, which a deleted topic may also have had. The format is Kafka's:
//! `version: 0` and `topic_id: <22 characters>`.

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
};

use protocol::TopicId;

use crate::error::StorageError;
use crate::fs::disk;
use crate::fs::durable_file::write_atomically;
use crate::fs::read::read_verifiable;

/// The file's name within a partition's directory.
pub const FILE_NAME: &str = "partition.metadata";

/// Why a partition's topic id could not be read.
#[derive(Debug, thiserror::Error)]
pub enum PartitionMetadataError {
    /// The file could not be read.
    #[error("cannot read {}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        #[source]
        source: io::Error,
    },
    /// The file does not have the two expected lines.
    #[error("{} is malformed", path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
    },
}

/// Writes the topic id into a partition's directory, durably.
pub fn store(dir: &Path, topic_id: TopicId) -> io::Result<()> {
    write_atomically(&dir.join(FILE_NAME), text(topic_id).as_bytes())
}

/// Writes the topic id without syncing it, for a directory that is not trusted until it has been synced.
pub(crate) fn store_unsynced(dir: &Path, topic_id: TopicId) -> Result<(), StorageError> {
    let path = dir.join(FILE_NAME);
    let text = text(topic_id);
    disk::write_at(
        &disk::create(&path)?,
        &path,
        &mut [IoSlice::new(text.as_bytes())],
        0,
    )
}

/// Whether two ids differ in at most one character. Random ids never do, so both stand for the same topic.
pub(crate) fn is_same_topic(a: TopicId, b: TopicId) -> bool {
    // A character has six bits, so unrelated ids need not be formatted.
    a == b
        || (a.0.as_u128() ^ b.0.as_u128()).count_ones() <= 6
            && text(a)
                .bytes()
                .zip(text(b).bytes())
                .filter(|(a, b)| a != b)
                .count()
                == 1
}

fn text(topic_id: TopicId) -> String {
    format!("version: 0\ntopic_id: {topic_id}\n")
}

/// Reads the topic id of a partition's directory; `None` when there is no such file.
pub fn load(dir: &Path) -> Result<Option<TopicId>, PartitionMetadataError> {
    let path = dir.join(FILE_NAME);
    match read_verifiable(&path) {
        Ok(None) => Ok(None),
        Ok(Some(bytes)) => match parse(&bytes) {
            Some(topic_id) => Ok(Some(topic_id)),
            None => Err(PartitionMetadataError::Malformed { path }),
        },
        Err(source) => Err(PartitionMetadataError::Io { path, source }),
    }
}

fn parse(bytes: &[u8]) -> Option<TopicId> {
    let mut lines = str::from_utf8(bytes).ok()?.lines();
    let version = lines.next()?.strip_prefix("version:")?.trim();
    let topic_id: TopicId = lines.next()?.strip_prefix("topic_id:")?.trim().parse().ok()?;
    let whole = version == "0" && lines.all(|line| line.trim().is_empty());
    (whole && !topic_id.is_zero()).then_some(topic_id)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_text_matches_the_kafka_format() {
        let dir = tempfile::tempdir().expect("temp dir");
        assert_eq!(load(dir.path()).expect("absent is no error"), None);
        let topic_id: TopicId = "AAAAAAAAAAAAAAAAAAAAAQ".parse().expect("valid");
        store(dir.path(), topic_id).expect("store");
        assert_eq!(
            fs::read_to_string(dir.path().join(FILE_NAME)).expect("read"),
            "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ\n"
        );
        assert_eq!(load(dir.path()).expect("read"), Some(topic_id));
    }

    #[test]
    fn other_contents_are_malformed() {
        let dir = tempfile::tempdir().expect("temp dir");
        let bad: [&[u8]; 5] = [
            b"",
            b"version: 1\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ\n",
            b"version: 0\n",
            b"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAA\n",
            b"version: 0\ntopic_id: \xff\n",
        ];
        for bytes in bad {
            fs::write(dir.path().join(FILE_NAME), bytes).expect("write");
            assert!(load(dir.path()).is_err(), "{:?}", String::from_utf8_lossy(bytes));
        }
    }
}
