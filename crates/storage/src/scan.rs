//! Sequential scans of a segment file, which read either headers only or whole batches with checksum verification.

use std::{fs::File, io};

use protocol::batch::{BatchError, BatchHeader, HEADER_LEN, verify_crc};
use protocol::checksum::crc32c_append;

use crate::error::CorruptionKind;
use crate::fs::{direct::BLOCK, read};

/// The read size: large enough for efficient disk I/O, and small enough that recovering a thousand logs uses little
/// memory.
const CHUNK: u64 = 256 * 1024;
/// The minimum size of a batch whose records a header-only scan skips instead of reading. From this size on, reading
/// them costs more than an extra system call.
const WORTH_SKIPPING: usize = 8 << 10;
/// The size from which a batch is verified before memory is allocated for it.
const HUGE: usize = 16 << 20;
/// The first byte of a batch that its checksum covers.
const CRC_FROM: usize = 21;

/// Why a scan stopped before the end of the file.
#[derive(Debug)]
pub(crate) enum ScanError {
    /// The file could not be read, for another reason than an unreadable block.
    Io(io::Error),
    /// The bytes at [`BatchScanner::position`] are not a valid batch.
    Damage(CorruptionKind),
}

impl From<BatchError> for ScanError {
    fn from(error: BatchError) -> Self {
        Self::Damage(error.into())
    }
}

/// A cursor over the batches in a byte range of a segment file.
#[derive(Debug)]
pub(crate) struct BatchScanner<'a> {
    file: &'a File,
    position: u64,
    end: u64,
    chunk: u64,
    buffer: Vec<u8>,
    /// The unused bytes at the buffer's start, which align the others. Indexes into the buffer do not count them.
    padding: usize,
    buffer_at: u64,
    /// The number of valid bytes in the buffer. The buffer never shrinks, because growing it again would zero it.
    filled: usize,
    /// Disables read-ahead after a large batch was skipped, because the next one may be skipped too.
    is_skipping: bool,
    /// The bytes of the last batch in the buffer.
    last: std::ops::Range<usize>,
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
            padding: 0,
            buffer_at: position,
            filled: 0,
            is_skipping: false,
            last: 0..0,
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
        self.next_verified_unless(|_| false)
    }

    /// Like [`Self::next_verified`], but reads only the unverified header of a batch for which `is_unwanted` is true.
    pub(crate) fn next_verified_unless(
        &mut self,
        is_unwanted: impl Fn(&BatchHeader) -> bool,
    ) -> Result<Option<(BatchHeader, u64)>, ScanError> {
        let Some(header) = self.header()? else {
            return Ok(None);
        };
        let is_unwanted = is_unwanted(&header);
        self.is_skipping = is_unwanted && header.size >= WORTH_SKIPPING;
        if !is_unwanted {
            self.verify_if_huge(&header)?;
            verify_crc(self.bytes(header.size)?)?;
        }
        let position = self.position;
        let from = (position - self.buffer_at) as usize;
        self.last = from..from + if is_unwanted { HEADER_LEN } else { header.size };
        self.position += header.size as u64;
        Ok(Some((header, position)))
    }

    /// Verifies a very large batch in chunks, so that a damaged length cannot make the buffer as large as the segment.
    fn verify_if_huge(&self, header: &BatchHeader) -> Result<(), ScanError> {
        if header.size < HUGE {
            return Ok(());
        }
        let (mut chunk, mut actual) = (vec![0; CHUNK as usize], 0);
        for at in (CRC_FROM..header.size).step_by(chunk.len()) {
            chunk.truncate(header.size - at);
            if read::prefix(self.file, &mut chunk, self.position + at as u64).map_err(ScanError::Io)?
                < chunk.len()
            {
                return Err(ScanError::Damage(CorruptionKind::Unreadable));
            }
            actual = crc32c_append(actual, &chunk);
        }
        let stored = header.crc;
        (actual == stored)
            .then_some(())
            .ok_or_else(|| BatchError::Crc { stored, actual }.into())
    }

    /// The bytes that [`Self::next_verified_unless`] has just read.
    pub(crate) fn last_batch(&self) -> &[u8] {
        &self.buffer[self.padding..][self.last.clone()]
    }

    /// Continues at `position`.
    pub(crate) fn seek(&mut self, position: u64) {
        if position < self.buffer_at {
            (self.buffer_at, self.filled) = (position, 0);
        }
        self.position = position;
    }

    /// The unverified header at `position`, if there is one. The cursor does not move.
    pub(crate) fn header_at(&self, position: u64) -> io::Result<Option<BatchHeader>> {
        if position + HEADER_LEN as u64 > self.end {
            return Ok(None);
        }
        let buffered = position.checked_sub(self.buffer_at).and_then(|from| {
            self.buffer[self.padding..][..self.filled]
                .get(from as usize..)?
                .first_chunk()
        });
        let mut header = buffered.copied().unwrap_or([0; HEADER_LEN]);
        if buffered.is_none() && read::prefix(self.file, &mut header, position)? < HEADER_LEN {
            return Ok(None);
        }
        Ok(BatchHeader::parse_header(&header).ok())
    }

    fn header(&mut self) -> Result<Option<BatchHeader>, ScanError> {
        let left = self.end.saturating_sub(self.position);
        if left == 0 {
            return Ok(None);
        }
        let bytes = self.bytes(left.min(HEADER_LEN as u64) as usize)?;
        let header = BatchHeader::parse_header(bytes)?;
        if header.size as u64 > left {
            return Err(ScanError::from(BatchError::Truncated {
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
            let wanted = ahead.max((len + HEADER_LEN) as u64).min(self.end - self.position);
            // A direct read that is not aligned goes through a second buffer.
            let alignment = if wanted < CHUNK { 1 } else { BLOCK };
            let start = self.position - self.position % alignment as u64;
            let end = (self.position + wanted)
                .next_multiple_of(alignment as u64)
                .min(self.end);
            let size = (end - start) as usize;
            if self.buffer.len() < size + alignment {
                // The next read may span one more block.
                self.buffer = vec![0; size + 2 * alignment];
            }
            self.padding = self.buffer.as_ptr().addr().wrapping_neg() % alignment;
            (self.buffer_at, self.filled) = (start, 0);
            self.filled = read::prefix(self.file, &mut self.buffer[self.padding..][..size], start)
                .map_err(ScanError::Io)?;
            if self.filled < (self.position - start) as usize + len {
                return Err(ScanError::Damage(CorruptionKind::Unreadable));
            }
        }
        let from = (self.position - self.buffer_at) as usize;
        Ok(&self.buffer[self.padding..][from..from + len])
    }
}

#[cfg(test)]
mod tests {
    use protocol::batch::BatchBuilder;

    use super::*;
    use crate::fs::direct;

    #[test]
    fn aligned_reads_return_the_batches_at_unaligned_positions() {
        let batches = [5_001, 100_003, 200_001, 7, 300_005, 90_001]
            .map(|len| BatchBuilder::default().build_records(&[(None, Some(&vec![len as u8; len][..]))]));
        let start = |index: usize| {
            batches[..index]
                .iter()
                .map(|batch| batch.len() as u64)
                .sum::<u64>()
        };
        let stored = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(stored.path(), batches.concat()).unwrap();
        let file = direct::open(stored.path()).unwrap();
        let mut scanner = BatchScanner::new(&file, start(1), start(batches.len()));
        for index in [1, 2, 3, 4, 5, 4, 3, 0, 5] {
            scanner.seek(start(index));
            let (header, position) = scanner.next_verified().unwrap().unwrap();
            assert!(position == start(index) && scanner.last_batch() == batches[index]);
            assert_eq!(scanner.header_at(position).unwrap().unwrap().crc, header.crc);
        }
        assert!(scanner.next_verified().unwrap().is_none());
    }
}
