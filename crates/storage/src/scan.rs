//! Sequential scans of a segment file, which read either headers only or whole batches with checksum verification.

use std::{fs::File, io, os::unix::fs::FileExt};

use protocol::batch::{BatchError, BatchHeader, EndMarker, HEADER_LEN, verify_crc};

/// The read size: large enough for efficient disk I/O, and small enough that recovering a thousand logs uses little
/// memory.
const CHUNK: u64 = 256 * 1024;
/// The maximum number of bytes read from a control batch. A transaction marker has 78.
const MARKER_MAX: usize = 256;
/// The minimum size of a batch whose records a header-only scan skips instead of reading. From this size on, reading
/// them costs more than an extra system call.
const WORTH_SKIPPING: usize = 8 << 10;

/// Why a scan stopped before the end of the file.
#[derive(Debug)]
pub(crate) enum ScanError {
    /// The file could not be read.
    Io(io::Error),
    /// The bytes at [`BatchScanner::position`] are not a valid batch.
    Damage(BatchError),
}

/// A whole batch of a segment file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScannedBatch<'a> {
    pub(crate) header: BatchHeader,
    /// The batch's byte position in the file.
    pub(crate) position: u64,
    pub(crate) bytes: &'a [u8],
}

/// A cursor over the batches in a byte range of a segment file.
#[derive(Debug)]
pub(crate) struct BatchScanner<'a> {
    file: &'a File,
    position: u64,
    end: u64,
    chunk: u64,
    buffer: Vec<u8>,
    buffer_at: u64,
    /// The number of valid bytes in the buffer. The buffer never shrinks, because growing it again would zero it.
    filled: usize,
    /// Disables read-ahead after a large batch was skipped, because the next one may be skipped too.
    is_skipping: bool,
}

impl<'a> BatchScanner<'a> {
    /// Creates a scanner for `file` from `position`, which must be the start of a batch, to `end`.
    pub(crate) fn new(file: &'a File, position: u64, end: u64) -> Self {
        Self {
            file,
            position,
            end,
            chunk: CHUNK,
            buffer: Vec::new(),
            buffer_at: position,
            filled: 0,
            is_skipping: false,
        }
    }

    /// Sets the read size. A larger batch is still read whole.
    pub(crate) fn reading(mut self, bytes: u64) -> Self {
        self.chunk = bytes;
        self
    }

    /// The byte position of the next batch, or of the damage after an error.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Returns the next batch's header and position. The batch's records are skipped without reading them if possible.
    pub(crate) fn next_header(&mut self) -> Result<Option<(BatchHeader, u64)>, ScanError> {
        let Some(header) = self.header()? else {
            return Ok(None);
        };
        let position = self.position;
        self.position += header.size as u64;
        Ok(Some((header, position)))
    }

    /// The next batch's header and position, its checksum verified.
    pub(crate) fn next_verified(&mut self) -> Result<Option<(BatchHeader, u64)>, ScanError> {
        let Some(header) = self.header()? else {
            return Ok(None);
        };
        let bytes = self.bytes(header.size)?;
        verify_crc(bytes).map_err(ScanError::Damage)?;
        let position = self.position;
        self.position += header.size as u64;
        Ok(Some((header, position)))
    }

    /// Reads the transaction marker in the batch at `position`, if it has one.
    pub(crate) fn marker(&self, header: &BatchHeader, position: u64) -> Result<Option<EndMarker>, ScanError> {
        if !header.is_control() || header.producer_id.is_none() {
            return Ok(None);
        }
        let len = header.size.min(MARKER_MAX);
        let buffered = position
            .checked_sub(self.buffer_at)
            .and_then(|from| self.buffer[..self.filled].get(from as usize..)?.get(..len));
        if let Some(batch) = buffered {
            return Ok(EndMarker::of(header, batch));
        }
        let mut batch = vec![0; len];
        self.file
            .read_exact_at(&mut batch, position)
            .map_err(ScanError::Io)?;
        Ok(EndMarker::of(header, &batch))
    }

    /// The next batch, its checksum verified.
    pub(crate) fn next_batch(&mut self) -> Result<Option<ScannedBatch<'_>>, ScanError> {
        let Some((header, position)) = self.next_verified()? else {
            return Ok(None);
        };
        let from = (position - self.buffer_at) as usize;
        Ok(Some(ScannedBatch {
            header,
            position,
            bytes: &self.buffer[from..from + header.size],
        }))
    }

    /// Like [`BatchScanner::next_batch`], but returns only the unverified header of a batch for which `is_unwanted` is true.
    pub(crate) fn next_batch_unless(
        &mut self,
        is_unwanted: impl Fn(&BatchHeader) -> bool,
    ) -> Result<Option<ScannedBatch<'_>>, ScanError> {
        let Some(header) = self.header()?.filter(is_unwanted) else {
            self.is_skipping = false;
            return self.next_batch();
        };
        let position = self.position;
        self.position += header.size as u64;
        self.is_skipping = header.size >= WORTH_SKIPPING;
        let bytes = &self.buffer[(position - self.buffer_at) as usize..][..HEADER_LEN];
        Ok(Some(ScannedBatch {
            header,
            position,
            bytes,
        }))
    }

    fn header(&mut self) -> Result<Option<BatchHeader>, ScanError> {
        let left = self.end.saturating_sub(self.position);
        if left == 0 {
            return Ok(None);
        }
        let bytes = self.bytes(left.min(HEADER_LEN as u64) as usize)?;
        let header = BatchHeader::parse_header(bytes).map_err(ScanError::Damage)?;
        if header.size as u64 > left {
            return Err(ScanError::Damage(BatchError::Truncated {
                needed: header.size,
                available: left as usize,
            }));
        }
        Ok(Some(header))
    }

    /// Returns `len` bytes from the current position. The caller ensures that they are within the range.
    fn bytes(&mut self, len: usize) -> Result<&[u8], ScanError> {
        let skip = self.position - self.buffer_at;
        if skip + len as u64 > self.filled as u64 {
            let ahead = if self.is_skipping { 0 } else { self.chunk };
            // Include the next header, which gives the size of the next read.
            let wanted = ahead.max((len + HEADER_LEN) as u64).min(self.end - self.position) as usize;
            self.buffer.resize(wanted.max(self.buffer.len()), 0);
            (self.buffer_at, self.filled) = (self.position, 0);
            self.file
                .read_exact_at(&mut self.buffer[..wanted], self.position)
                .map_err(ScanError::Io)?;
            self.filled = wanted;
        }
        let from = (self.position - self.buffer_at) as usize;
        Ok(&self.buffer[from..from + len])
    }
}
