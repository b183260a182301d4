//! The `log-summary` file, against which a log's leader epochs and offset gaps are checked.
//!
//! ```text
//! leader-epoch-checkpoint crc32c u32 | gaps below i64 (−1: not tracked) | crc32c u32
//! ```
//! The file counts only if it matches the `leader-epoch-checkpoint`. Without it, the epochs are checked against the
//! batches, and the gaps between the existing batches of a segment count as explained.

use std::{fs::OpenOptions, io, os::unix::fs::FileExt, path::Path};

use protocol::Offset;
use protocol::checksum::crc32c;

use super::{EPOCH_CHECKPOINT_FILE, LOG_SUMMARY_FILE, epochs::EpochCache, framing::Framing};
use crate::error::StorageError;
use crate::fs::{disk, read::read_verifiable};

/// The contents of a `log-summary` file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogSummary {
    pub(crate) epochs_crc: u32,
    /// The offset up to which compaction, a leader or a mirror's source has left gaps. `None` as long as a version that
    /// does not maintain it may open the log.
    pub(crate) gaps_below: Option<Offset>,
}

impl LogSummary {
    fn to_bytes(self) -> Vec<u8> {
        let mut bytes = self.epochs_crc.to_be_bytes().to_vec();
        bytes.extend(self.gaps_below.map_or(-1, Offset::get).to_be_bytes());
        Framing::Binary.encode(bytes)
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        // A write in place leaves any bytes that follow.
        let (epochs_crc, rest) = Framing::Binary.decode(bytes.get(..16)?)?.split_first_chunk()?;
        let gaps_below = i64::from_be_bytes(*rest.first_chunk()?);
        Some(Self {
            epochs_crc: u32::from_be_bytes(*epochs_crc),
            gaps_below: (gaps_below >= 0).then_some(Offset(gaps_below)),
        })
    }

    /// Overwrites the file without a sync, so that a leader change costs no further one.
    pub(crate) fn write(self, dir: &Path) -> io::Result<()> {
        let path = dir.join(LOG_SUMMARY_FILE);
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        file.write_all_at(&self.to_bytes(), 0)
    }

    pub(crate) fn write_durably(self, dir: &Path) -> Result<(), StorageError> {
        disk::replace_durably(&dir.join(LOG_SUMMARY_FILE), &self.to_bytes())
    }
}

/// A partition directory's `leader-epoch-checkpoint` and `log-summary`.
#[derive(Debug)]
pub(crate) struct StoredEpochs {
    /// `None` if the checkpoint is missing or malformed.
    pub(crate) epochs: Option<EpochCache>,
    /// The checksum of the checkpoint.
    pub(crate) crc: u32,
    /// The summary, if it confirms the checkpoint.
    pub(crate) summary: Option<LogSummary>,
}

impl StoredEpochs {
    pub(crate) fn load(dir: &Path) -> Result<Self, StorageError> {
        let read = |name| {
            let path = dir.join(name);
            let bytes = read_verifiable(&path).map_err(StorageError::io("read", &path));
            bytes.map(Option::unwrap_or_default)
        };
        let text = read(EPOCH_CHECKPOINT_FILE)?;
        let crc = crc32c(&text);
        Ok(Self {
            epochs: EpochCache::from_text(&String::from_utf8_lossy(&text)),
            crc,
            summary: LogSummary::from_bytes(&read(LOG_SUMMARY_FILE)?)
                .filter(|summary| summary.epochs_crc == crc),
        })
    }

    /// The epochs if the summary confirms them, and otherwise none.
    pub(crate) fn verified(&self) -> EpochCache {
        self.summary.and_then(|_| self.epochs.clone()).unwrap_or_default()
    }

    pub(crate) fn gaps_below(&self) -> Option<Offset> {
        self.summary?.gaps_below
    }
}
