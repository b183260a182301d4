//! Batches that are sent straight from their segment's file, by `sendfile`.

use std::{
    fs::File,
    io,
    ops::Range,
    os::{fd::BorrowedFd, unix::fs::FileExt},
    sync::Arc,
    time::Instant,
};

use bytes::Bytes;
use protocol::batch::HEADER_LEN;

use super::{Log, ReadOutcome, cached_read::FILE_BYTES_MIN};
use crate::os::{read_if_cached, send_file};
use crate::{fs::read::is_unreadable, scan::BatchScanner, segment::Segment};

/// The number of bytes whose checksums are verified at once when a zero-copy send misses the page cache, rounded up to
/// whole batches.
const VERIFY_BYTES: u64 = 1 << 20;

/// A sequence of complete batches, in memory or in a file.
#[derive(Clone, Debug)]
pub enum Records {
    /// Batches that have been read into memory.
    Memory(Bytes),
    /// Batches in a segment file whose pages are in the page cache, for a zero-copy send.
    File(FileRange),
}

impl Records {
    /// The length in bytes.
    pub fn len(&self) -> usize {
        match self {
            Self::Memory(bytes) => bytes.len(),
            Self::File(range) => range.remaining(),
        }
    }

    /// Whether there is no batch.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// A byte range of a segment file, with checksums verified, that is waiting to be sent to a client with zero-copy. It
/// holds no file descriptor, so stalled clients cannot exhaust them.
///
/// An error from any of its operations must close the connection, because the response's length has already been sent.
#[derive(Clone, Debug)]
pub struct FileRange {
    pub(super) log: Arc<Log>,
    pub(super) generation: u64,
    pub(super) segment: Arc<Segment>,
    pub(super) bytes: Range<u64>,
    /// The byte range of whole batches whose cached pages have verified checksums. It starts at or before `bytes`.
    pub(super) verified: Range<u64>,
}

impl Log {
    /// Returns the place in their segment of the batches that [`Log::read`] has just verified, if a zero-copy send of them is
    /// possible and cheaper. Not blocking.
    pub fn file_range_of(self: &Arc<Self>, read: &ReadOutcome) -> Option<FileRange> {
        let first = read.first.filter(|_| read.bytes.len() >= FILE_BYTES_MIN)?;
        let (generation, segments) = (self.generation(), self.segments.load());
        let segment = &segments[Self::segment_index(&segments, first)?];
        let (bytes, verified_end) = {
            let caches = self.caches.lock();
            let end = caches
                .positions
                .find(generation, segment.id(), read.next_offset)?;
            let start = end.checked_sub(read.bytes.len() as u64)?;
            (
                start..end,
                caches
                    .verified
                    .end((segment.id(), generation), start, Instant::now()),
            )
        };
        // The cleaner may have replaced the segment, and the file system may lack non-blocking reads.
        let mut header = [0; HEADER_LEN];
        read_if_cached(&*segment.file_if_open()?, bytes.start, &mut header).ok()?;
        (read.bytes.starts_with(&header) && bytes.end <= verified_end.min(segment.written_size())).then(
            || FileRange {
                log: Arc::clone(self),
                generation,
                segment: Arc::clone(segment),
                verified: bytes.clone(),
                bytes,
            },
        )
    }
}

impl FileRange {
    /// Bytes that have not been sent.
    pub fn remaining(&self) -> usize {
        (self.bytes.end - self.bytes.start) as usize
    }

    /// Sends up to `max` bytes and returns how many. Returns `None` if the file is closed or being truncated, or if its
    /// pages are evicted or unverified; the caller must then use [`FileRange::read`]. Does not block, unless the socket
    /// does.
    pub fn send(&mut self, socket: BorrowedFd<'_>, max: usize) -> io::Result<Option<usize>> {
        let len = (self.verified.end.saturating_sub(self.bytes.start) as usize).min(max);
        if len == 0 && self.remaining().min(max) > 0 {
            return Ok(None);
        }
        let ends = [self.bytes.start, self.bytes.start + len.saturating_sub(1) as u64];
        let is_cached = |file: &Arc<File>| ends.iter().all(|&at| read_if_cached(file, at, &mut [0]).is_ok());
        let Some(file) = self.segment.file_if_open().filter(is_cached) else {
            return Ok(None);
        };
        let Some(_sending) = self.segment.begin_sending(self.bytes.start + len as u64) else {
            return Ok(None);
        };
        self.check_generation()?;
        match send_file(socket, &file, &mut self.bytes.start, len) {
            Ok(0) if len > 0 => Err(io::ErrorKind::UnexpectedEof.into()),
            // A page between the two ends was evicted. After `read`, the next fetch locates the damage.
            Err(error) if is_unreadable(&error) => Ok(None),
            sent => sent.map(Some),
        }
    }

    /// Reads up to `max` bytes by copying. They may come from the disk, so their batches are verified again. Blocks.
    pub fn read(&mut self, max: usize) -> io::Result<Bytes> {
        let file = self.segment.file().map_err(io::Error::other)?;
        let mut buffer = vec![0; self.remaining().min(max)];
        let (log, until) = (
            Arc::clone(&self.log),
            self.bytes.start + VERIFY_BYTES.max(buffer.len() as u64),
        );
        let verified = log.counting_disk_reads(|| self.verify(&file, until), |_| None);
        let read = verified.and_then(|()| file.read_exact_at(&mut buffer, self.bytes.start));
        // A truncation also explains what looks like damage.
        self.check_generation()?;
        read?;
        self.bytes.start += buffer.len() as u64;
        Ok(buffer.into())
    }

    /// Checks the batches from the one that is being sent up to the one that holds `until`.
    fn verify(&mut self, file: &File, until: u64) -> io::Result<()> {
        let version = (self.segment.id(), self.generation);
        // Other readers must not trust pages that this one brings back from the disk.
        self.log.caches.lock().verified.forget(version);
        let mut scanner = BatchScanner::new(file, self.verified.start, self.bytes.end);
        self.verified.end = self.verified.start;
        while scanner.position() < until.min(self.bytes.end) {
            if let Err(error) = scanner.next_verified() {
                return Err(io::Error::other(
                    self.segment.scan_error(error, scanner.position()),
                ));
            }
            if scanner.position() <= self.bytes.start {
                self.verified.start = scanner.position();
            }
            self.verified.end = scanner.position();
        }
        Ok(())
    }

    fn check_generation(&self) -> io::Result<()> {
        if self.log.generation() == self.generation && !self.log.is_closed() {
            Ok(())
        } else {
            Err(io::Error::other(
                "the log was truncated or closed while its records were being sent",
            ))
        }
    }
}
