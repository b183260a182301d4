//! Reads segment files batch by batch. Kafka and Ottla use the same format.

use std::fs::{self, File};
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};

use protocol::Offset;
use protocol::batch::{BatchHeader, HEADER_LEN, MAGIC, verify_crc};
use protocol::records::{self, DecompressionLimits, RecordIterator, RequiredOffsetDeltaOrder};
use storage::format::FileKind;

use crate::error::{MigrationError, Result, io_error};
use crate::files;

/// The size of the buffers through which segments are read and written.
pub(crate) const BUFFER_BYTES: usize = 1 << 20;
/// The position of the format version, which is the same in every message format.
const MAGIC_AT: usize = 16;

/// A segment's `.log` file.
#[derive(Clone, Debug)]
pub(crate) struct SegmentFile {
    pub(crate) base: Offset,
    pub(crate) path: PathBuf,
    pub(crate) bytes: u64,
}

/// The segments in a partition's directory, oldest first.
pub(crate) fn list(dir: &Path) -> Result<Vec<SegmentFile>> {
    let mut segments = Vec::new();
    for name in files::list(dir)? {
        if let Some((base, FileKind::Log)) = FileKind::parse(&name) {
            let path = dir.join(name);
            let bytes = fs::metadata(&path).map_err(io_error("inspect", &path))?.len();
            segments.push(SegmentFile { base, path, bytes });
        }
    }
    Ok(segments)
}

/// The total size of the segments in a partition's directory.
pub(crate) fn total_bytes(dir: &Path) -> Result<u64> {
    Ok(list(dir)?.iter().map(|segment| segment.bytes).sum())
}

/// The log end offset of a partition's directory. It reads the batch headers of the last segment.
pub(crate) fn end_offset(dir: &Path, advice: &'static str) -> Result<Offset> {
    let Some(last) = list(dir)?.pop() else {
        return Ok(Offset::ZERO);
    };
    let mut reader = BatchReader::open(&last.path, advice)?;
    let mut end = last.base;
    while let Some(header) = reader.skip_batch()? {
        end = header.next_offset();
    }
    Ok(end)
}

/// Whether a segment has timestamps, and all of them are before `time_ms`. It reads the batch headers up to the first later one.
pub(crate) fn is_older_than(segment: &SegmentFile, time_ms: i64, advice: &'static str) -> Result<bool> {
    let mut reader = BatchReader::open(&segment.path, advice)?;
    let mut has_timestamps = false;
    while let Some(header) = reader.skip_batch()? {
        if header.max_timestamp >= time_ms {
            return Ok(false);
        }
        has_timestamps |= header.max_timestamp >= 0;
    }
    Ok(has_timestamps)
}

/// Reads the batches of one file. It holds one batch in memory.
#[derive(Debug)]
pub(crate) struct BatchReader {
    input: BufReader<File>,
    path: PathBuf,
    len: u64,
    /// The position of the batch that was read last.
    position: u64,
    next_position: u64,
    batch: Vec<u8>,
    /// The next step that errors about the file's contents give.
    advice: &'static str,
}

impl BatchReader {
    pub(crate) fn open(path: &Path, advice: &'static str) -> Result<Self> {
        let file = File::open(path).map_err(io_error("open", path))?;
        let len = file.metadata().map_err(io_error("inspect", path))?.len();
        Ok(Self {
            input: BufReader::with_capacity(len.min(BUFFER_BYTES as u64) as usize, file),
            path: path.to_owned(),
            len,
            position: 0,
            next_position: 0,
            batch: Vec::new(),
            advice,
        })
    }

    pub(crate) fn file(&self) -> &File {
        self.input.get_ref()
    }

    /// Reads the next batch into [`Self::batch`] and verifies its checksum.
    pub(crate) fn next_batch(&mut self) -> Result<Option<BatchHeader>> {
        let Some(header) = self.next_header()? else {
            return Ok(None);
        };
        self.batch.resize(header.size, 0);
        let read = self.input.read_exact(&mut self.batch[HEADER_LEN..]);
        read.map_err(io_error("read", &self.path))?;
        verify_crc(&self.batch).map_err(|error| self.invalid(error))?;
        Ok(Some(header))
    }

    /// The bytes of the batch that [`Self::next_batch`] returned.
    pub(crate) fn batch(&mut self) -> &mut [u8] {
        &mut self.batch
    }

    /// The error for a problem with the current batch.
    pub(crate) fn invalid(&self, problem: impl std::fmt::Display) -> MigrationError {
        let (path, position, advice) = (self.path.display(), self.position, self.advice);
        MigrationError::Rejected(format!(
            "{path} has an invalid batch at byte {position}: {problem}. {advice}"
        ))
    }

    fn skip_batch(&mut self) -> Result<Option<BatchHeader>> {
        let header = self.next_header()?;
        if let Some(header) = &header {
            let skipped = self.input.seek_relative((header.size - HEADER_LEN) as i64);
            skipped.map_err(io_error("read", &self.path))?;
        }
        Ok(header)
    }

    fn next_header(&mut self) -> Result<Option<BatchHeader>> {
        self.position = self.next_position;
        let left = self.len - self.position;
        if left == 0 {
            return Ok(None);
        }
        self.batch.resize(left.min(HEADER_LEN as u64) as usize, 0);
        self.input
            .read_exact(&mut self.batch)
            .map_err(io_error("read", &self.path))?;
        if let Some(&magic) = self.batch.get(MAGIC_AT)
            && magic < MAGIC as u8
            && self.batch.iter().any(|&byte| byte != 0)
        {
            return Err(MigrationError::Rejected(format!(
                "{} has records in message format {magic} at byte {}, and Ottla reads only format 2. Delete those \
                 records in Kafka, or copy the topic with MirrorMaker 2",
                self.path.display(),
                self.position
            )));
        }
        let header = BatchHeader::parse_header(&self.batch).map_err(|error| self.invalid(error))?;
        if header.size as u64 > left {
            return Err(self.invalid(format_args!(
                "it has {} bytes, but only {left} remain",
                header.size
            )));
        }
        self.next_position += header.size as u64;
        Ok(Some(header))
    }
}

/// Calls `visit` with the offset, key and value of each record of a batch. A null key is passed as an empty one.
pub(crate) fn for_each_record(
    header: &BatchHeader,
    batch: &[u8],
    mut visit: impl FnMut(Offset, &[u8], Option<&[u8]>) -> Result<(), String>,
) -> Result<(), String> {
    if header.record_count == 0 {
        return Ok(());
    }
    let compression = header.compression().map_err(|error| error.to_string())?;
    let input = records::open(compression, &batch[HEADER_LEN..], DecompressionLimits::STORED);
    let input = input.map_err(|error| error.to_string())?;
    let mut records = RecordIterator::keeping(input, header, RequiredOffsetDeltaOrder::Ascending);
    while let Some(record) = records.next_record().map_err(|error| error.to_string())? {
        let bytes = records.record();
        visit(
            Offset(header.base_offset.get() + i64::from(record.offset_delta)),
            record.key.map_or(&[], |key| key.of(bytes)),
            record.value.map(|value| value.of(bytes)),
        )?;
    }
    Ok(())
}
