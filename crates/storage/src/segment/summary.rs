//! `.summary` files, which record the expected contents of a segment's transaction index and time index.
//!
//! Kafka's formats cannot show that an index was removed or cut at an entry's end, and either changes what consumers
//! read. The summary can. A failed write is ignored: without a valid summary the batches are scanned.
//!
//! An active segment's summary describes the files up to its last checkpoint.
//!
//! ```text
//! segment bytes u64 | largest timestamp i64 (−1: none) | .txnindex bytes u64 | .txnindex crc32c u32 | crc32c u32
//! ```

use std::{fs::File, io::Write, path::PathBuf};

use protocol::Offset;

use super::Segment;
use super::max_timestamp::MaxTimestamp;
use crate::error::StorageError;
use crate::format::{COMPACTED_EXTENSION, FileKind, framing::Framing};
use crate::fs::{disk, durable_file::read_if_present};
use crate::index::aborted::AbortedDigest;
use crate::verify::{compacted::CompactedLayoutChecker, offline};

const EXTENSION: &str = "summary";

/// The contents of a `.summary` file: a segment's size, its largest timestamp, and the length and checksum of its
/// transaction index. It is used to detect missing or truncated index files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentSummary {
    pub(crate) size: u64,
    largest_timestamp: i64,
    pub(crate) aborted: AbortedDigest,
}

impl SegmentSummary {
    pub(super) fn new(size: u64, newest: MaxTimestamp, aborted: AbortedDigest) -> Self {
        Self {
            size,
            largest_timestamp: largest_timestamp(newest),
            aborted,
        }
    }

    pub(crate) fn matches_newest(&self, newest: MaxTimestamp) -> bool {
        self.largest_timestamp == largest_timestamp(newest)
    }

    fn to_bytes(self) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.extend(self.size.to_be_bytes());
        bytes.extend(self.largest_timestamp.to_be_bytes());
        bytes.extend(self.aborted.len.to_be_bytes());
        bytes.extend(self.aborted.crc.to_be_bytes());
        Framing::Binary.encode(bytes)
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (size, rest) = Framing::Binary.decode(bytes)?.split_first_chunk()?;
        let (largest_timestamp, rest) = rest.split_first_chunk()?;
        let (aborted_len, rest) = rest.split_first_chunk()?;
        Some(Self {
            size: u64::from_be_bytes(*size),
            largest_timestamp: i64::from_be_bytes(*largest_timestamp),
            aborted: AbortedDigest {
                len: u64::from_be_bytes(*aborted_len),
                crc: u32::from_be_bytes(rest.try_into().ok()?),
            },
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

    pub(crate) fn summary_path(&self) -> PathBuf {
        self.path(FileKind::Log).with_extension(EXTENSION)
    }

    /// Reads the segment's `.summary` file, which is used to validate its indexes. Returns `None` if it is missing,
    /// damaged, or from when the segment had another size.
    pub(super) fn summary(&self) -> Result<Option<SegmentSummary>, StorageError> {
        if self.size() == 0 {
            return Ok(Some(SegmentSummary::new(0, None, AbortedDigest::default())));
        }
        Ok(self
            .stored_summary()?
            .filter(|summary| summary.size == self.size()))
    }

    /// The size that the segment had when its summary was written.
    pub(crate) fn recorded_size(&self) -> Result<Option<u64>, StorageError> {
        Ok(self.stored_summary()?.map(|summary| summary.size))
    }

    /// Writes a sealed segment's summary again if it was lost after the transaction index was verified.
    pub(crate) fn restore_summary(&self) -> Result<(), StorageError> {
        if self.summary()?.is_none()
            && let Some(aborted) = self.write_aborted()?
        {
            self.write_summary(SegmentSummary::new(self.size(), self.newest()?, aborted));
        }
        Ok(())
    }

    /// Reads the `.summary` file, which may describe only the beginning of the segment.
    pub(crate) fn stored_summary(&self) -> Result<Option<SegmentSummary>, StorageError> {
        let path = self.summary_path();
        let bytes = crate::read_verifiable(&path).map_err(StorageError::io("read", &path))?;
        Ok(bytes.as_deref().and_then(SegmentSummary::from_bytes))
    }

    /// Writes the segment's `.summary` file, and returns whether that succeeded. An empty segment needs no file.
    pub(crate) fn write_summary(&self, summary: SegmentSummary) -> bool {
        if summary.size == 0 {
            return true;
        }
        let path = self.summary_path();
        // A truncation before the write could leave neither the previous checkpoint nor this one.
        let (file, bytes) = (
            File::options()
                .write(true)
                .create(true)
                .truncate(false)
                .open(&path),
            summary.to_bytes(),
        );
        let written = file
            .and_then(|mut file| {
                file.write_all(&bytes)?;
                // On XFS, even a truncation that changes nothing waits for the disk.
                if file.metadata()?.len() > bytes.len() as u64 {
                    file.set_len(bytes.len() as u64)?;
                }
                Ok(())
            })
            // That fails if the old block is unreadable.
            .or_else(|_| std::fs::write(&path, &bytes));
        if let Err(error) = &written {
            tracing::debug!(path = %path.display(), %error, "cannot write the segment's summary file, which speeds up the next start");
        }
        written.is_ok()
    }

    /// Removes the segment's `.summary` file. Errors are ignored, because a leftover file is removed when the log is
    /// opened.
    pub(crate) fn remove_summary(&self) {
        let _ = std::fs::remove_file(self.summary_path());
    }

    /// Writes the `.summary` file of a segment whose index files compaction has just written.
    pub(crate) fn summarize_compacted(&self) {
        let aborted = read_if_present(&self.path(FileKind::TransactionIndex));
        if let (Ok(aborted), Ok(newest)) = (aborted, self.newest()) {
            self.write_summary(SegmentSummary::new(
                self.size(),
                newest,
                AbortedDigest::of(&aborted.unwrap_or_default()),
            ));
        }
    }
}
