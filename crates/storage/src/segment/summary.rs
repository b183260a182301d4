//! `.summary` files, which record the expected contents of a segment's transaction index and time index.
//!
//! Kafka's formats cannot show that an index was removed or cut at an entry's end, and either changes what consumers
//! read. The summary can. It is never synced, and a failed write is ignored: without a valid one the batches are scanned.
//!
//! ```text
//! segment bytes u64 | largest timestamp i64 (−1: none) | .txnindex bytes u64 | .txnindex crc32c u32 | crc32c u32
//! ```

use std::path::PathBuf;

use protocol::Offset;
use protocol::checksum::crc32c;

use super::Segment;
use super::max_timestamp::MaxTimestamp;
use crate::error::StorageError;
use crate::format::{COMPACTED_EXTENSION, FileKind, framing::Framing};
use crate::fs::{disk, durable_file::read_if_present};
use crate::verify::{compacted::CompactedLayoutChecker, offline};

const EXTENSION: &str = "summary";

/// The contents of a `.summary` file: a segment's size, its largest timestamp, and the length and checksum of its
/// transaction index. It is used to detect missing or truncated index files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SegmentSummary {
    size: u64,
    largest_timestamp: i64,
    aborted_len: u64,
    aborted_crc: u32,
}

impl SegmentSummary {
    /// Creates a segment's summary. `aborted` is the content of its transaction index, or empty if it has none.
    pub(super) fn new(size: u64, newest: MaxTimestamp, aborted: &[u8]) -> Self {
        Self {
            size,
            largest_timestamp: largest_timestamp(newest),
            aborted_len: aborted.len() as u64,
            aborted_crc: crc32c(aborted),
        }
    }

    pub(super) fn matches_aborted(&self, aborted: &[u8]) -> bool {
        (self.aborted_len, self.aborted_crc) == (aborted.len() as u64, crc32c(aborted))
    }

    pub(super) fn matches_newest(&self, newest: MaxTimestamp) -> bool {
        self.largest_timestamp == largest_timestamp(newest)
    }

    fn to_bytes(self) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.extend(self.size.to_be_bytes());
        bytes.extend(self.largest_timestamp.to_be_bytes());
        bytes.extend(self.aborted_len.to_be_bytes());
        bytes.extend(self.aborted_crc.to_be_bytes());
        Framing::Binary.encode(bytes)
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (size, rest) = Framing::Binary.decode(bytes)?.split_first_chunk()?;
        let (largest_timestamp, rest) = rest.split_first_chunk()?;
        let (aborted_len, rest) = rest.split_first_chunk()?;
        Some(Self {
            size: u64::from_be_bytes(*size),
            largest_timestamp: i64::from_be_bytes(*largest_timestamp),
            aborted_len: u64::from_be_bytes(*aborted_len),
            aborted_crc: u32::from_be_bytes(rest.try_into().ok()?),
        })
    }
}

fn largest_timestamp(newest: MaxTimestamp) -> i64 {
    newest.map_or(-1, |(timestamp, _)| timestamp)
}

/// The base offset in the name of a `.summary` or `.compacted` file.
pub(crate) fn summary_base(name: &str) -> Option<Offset> {
    let stem = name
        .strip_suffix(EXTENSION)
        .or_else(|| name.strip_suffix(COMPACTED_EXTENSION))?;
    let (base, _) = FileKind::parse(&format!("{stem}{}", FileKind::Log.extension()))?;
    Some(base)
}

impl Segment {
    fn layout_path(&self) -> PathBuf {
        self.path(FileKind::Log).with_extension(COMPACTED_EXTENSION)
    }

    pub(crate) fn compacted_layout(&self) -> CompactedLayoutChecker {
        offline::compacted_layout(&self.path(FileKind::Log))
    }

    /// Replaces the `.compacted` file durably, and returns whether that succeeded. A failure keeps the previous file. It
    /// does not fail the caller, whose batches are written already.
    pub(crate) fn write_compacted_layout(&self, layout: &[u8]) -> bool {
        let written = disk::replace_durably(&self.layout_path(), layout);
        if let Err(error) = &written {
            tracing::warn!(%error, "cannot write the segment's .compacted file, which protects its base offsets");
        }
        written.is_ok()
    }

    /// Removes the `.compacted` file of a segment that is removed, or gets batches that compaction did not write. Errors
    /// are ignored, because the change of the segment itself fails too. A pinned segment keeps the file, because its
    /// replacement may still fail.
    pub(crate) fn remove_compacted_layout(&self) {
        if self.pinned.load().is_none() {
            let _ = std::fs::remove_file(self.layout_path());
        }
    }

    fn summary_path(&self) -> PathBuf {
        self.path(FileKind::Log).with_extension(EXTENSION)
    }

    /// Reads the segment's `.summary` file, which is used to validate its indexes. Returns `None` if it is missing,
    /// damaged, or from when the segment had another size.
    pub(super) fn summary(&self) -> Result<Option<SegmentSummary>, StorageError> {
        if self.size() == 0 {
            return Ok(Some(SegmentSummary::new(0, None, &[])));
        }
        Ok(self
            .stored_summary()?
            .filter(|summary| summary.size == self.size()))
    }

    /// The size that the segment had when its summary was written.
    pub(crate) fn recorded_size(&self) -> Result<Option<u64>, StorageError> {
        Ok(self.stored_summary()?.map(|summary| summary.size))
    }

    /// Writes a sealed segment's summary again if it was lost while the aborted transactions were in memory.
    pub(crate) fn restore_summary(&self) -> Result<(), StorageError> {
        if self.summary()?.is_none()
            && let Some(aborted) = self.write_aborted()?
        {
            self.write_summary(SegmentSummary::new(self.size(), self.newest()?, &aborted));
        }
        Ok(())
    }

    fn stored_summary(&self) -> Result<Option<SegmentSummary>, StorageError> {
        let path = self.summary_path();
        let bytes = crate::read_verifiable(&path).map_err(StorageError::io("read", &path))?;
        Ok(bytes.as_deref().and_then(SegmentSummary::from_bytes))
    }

    /// Writes the segment's `.summary` file, and returns whether that succeeded. An empty segment needs no file.
    pub(super) fn write_summary(&self, summary: SegmentSummary) -> bool {
        if summary.size == 0 {
            return true;
        }
        let path = self.summary_path();
        let written = std::fs::write(&path, summary.to_bytes());
        if let Err(error) = &written {
            tracing::debug!(path = %path.display(), %error, "cannot write the segment's summary file, which speeds up the next start");
        }
        written.is_ok()
    }

    /// Removes the segment's `.summary` file. Errors are ignored, because a leftover file is removed when the log is
    /// opened.
    pub(super) fn remove_summary(&self) {
        let _ = std::fs::remove_file(self.summary_path());
    }

    /// Writes the `.summary` file of a segment whose index files compaction has just written.
    pub(crate) fn summarize_compacted(&self) {
        let aborted = read_if_present(&self.path(FileKind::TransactionIndex));
        if let (Ok(aborted), Ok(newest)) = (aborted, self.newest()) {
            self.write_summary(SegmentSummary::new(
                self.size(),
                newest,
                &aborted.unwrap_or_default(),
            ));
        }
    }

    /// Whether the segment has a valid `.summary` file whose largest timestamp matches the one from the indexes.
    pub(crate) fn confirms_newest(&self, newest: MaxTimestamp) -> Result<bool, StorageError> {
        Ok(self
            .summary()?
            .is_some_and(|summary| summary.matches_newest(newest)))
    }
}
