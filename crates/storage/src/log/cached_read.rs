//! Non-blocking reads from the write buffer and the page cache, on the caller's thread.
//!
//! These reads never wait for the disk or return an error. In any unusual case (a cache miss, a closed file,
//! corruption, a file system without `RWF_NOWAIT`) they return `None`, and the caller falls back to [`Log::read`].

use std::sync::atomic::{AtomicBool, Ordering};
use std::{
    fs::File,
    io::ErrorKind,
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use protocol::{
    Offset,
    batch::{BatchHeader, HEADER_LEN, verify_crc},
};

use super::{
    AbortedTransaction, FileRange, Log, ReadRequest, Records, SegmentList,
    read::{CachedReadPosition, INDEX_SLACK},
    transactions::aborted_in_memory,
    verified::SegmentIdAndGeneration,
    window::{BatchSelection, BatchSelectionLimits, FirstBatch},
};
use crate::format::epochs::EpochCache;
use crate::index;
use crate::segment::Segment;

/// The maximum bytes that are copied and verified on the caller's thread. It matches the default
/// `max.partition.fetch.bytes`.
const COPY_BYTES_MAX: usize = (1 << 20) + INDEX_SLACK;
/// Smaller reads are cheaper to copy into the response than to send with a separate system call.
pub(super) const FILE_BYTES_MIN: usize = 64 << 10;
/// The average batch size below which a read is copied instead of sent with zero-copy. Copying this many bytes costs as
/// much as reading one batch header.
const BYTES_PER_HEADER: u64 = 4 << 10;
/// The number of batch headers that are read before the average batch size decides between copying and zero-copy.
const HEADERS_MIN: u64 = 8;
const HEADERS_MAX: u64 = 1024;
/// The size of the reads that verify batches for a zero-copy send. Their buffer stays in the CPU's cache.
const WINDOW_BYTES: usize = 128 << 10;
/// How long after a page cache miss a segment's backlog is read only on disk threads. The kernel's read-ahead caches a part of
/// each such read, which the caller's thread would otherwise copy and verify before it misses again.
const BACKLOG_ON_DISK_FOR: Duration = Duration::from_secs(10);
/// The bytes after a miss to which that applies. The segment's other readers keep using the page cache.
const BACKLOG_ON_DISK_BYTES: u64 = 16 << 20;

/// A read that missed the page cache.
#[derive(Debug)]
pub(super) struct PageCacheMiss {
    segment: SegmentIdAndGeneration,
    time: Instant,
    /// The position at which the read began.
    start: u64,
}

/// A copy of a segment's bytes from `position` on.
#[derive(Default)]
struct ReadWindow {
    position: u64,
    bytes: Vec<u8>,
}

impl ReadWindow {
    fn get(&self, position: u64, len: usize) -> Option<&[u8]> {
        let skip = position.checked_sub(self.position)? as usize;
        self.bytes.get(skip..skip + len)
    }
}

/// How records are transferred to the reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransferMode {
    /// The reader needs the bytes, so the result is always [`Records::Memory`].
    Copy,
    /// The reader only forwards them to a socket, so the result is [`Records::File`] if that is cheaper.
    ZeroCopy,
}

/// A prepared read with a known start position and an estimated size.
#[derive(Debug)]
pub struct PreparedLogRead {
    log: Arc<Log>,
    request: ReadRequest,
    generation: u64,
    /// The segment's end offset.
    end: Offset,
    first: FirstBatch,
    segments: Arc<SegmentList>,
    segment: Arc<Segment>,
    /// The byte range from a batch at or before the requested offset to the segment's end.
    bytes: Range<u64>,
    /// The offset after the batches that [`Self::records`] last returned, if none of them is transactional.
    no_transactions_until: Mutex<Option<Offset>>,
    /// Whether a page was not cached. Another attempt would only copy the pages before it again.
    has_missed: AtomicBool,
}

impl Log {
    /// Returns the last `len` bytes of the log without a copy, if the write buffer can share them. The caller must keep
    /// other appends out, and knows `len` from its own. Not blocking.
    pub fn share_last_append(&self, len: u64) -> Option<Bytes> {
        let active = self.segments.active();
        let shared = active.share_buffered(active.size().checked_sub(len)?)?;
        (shared.len() as u64 == len).then_some(shared)
    }

    /// Prepares a read that will not wait for the disk. Not blocking.
    pub fn cached_read(self: &Arc<Self>, mut request: ReadRequest) -> Option<PreparedLogRead> {
        let generation = self.generation();
        let log_end = self.log_end_offset();
        request.upper = request.upper.min(log_end);
        if self.has_failed() || !(self.log_start_offset()..request.upper).contains(&request.from) {
            return None;
        }
        let segments = self.segments.load();
        let request = self.stop_at_damage(request).ok()?;
        let at = Self::segment_index(&segments, request.from)?;
        let segment = Arc::clone(&segments[at]);
        let hint = {
            let caches = self.caches.lock();
            if caches.cold.contains(request.from) {
                return None;
            }
            caches.positions.find(generation, segment.id(), request.from)
        };
        let (first, position) = match hint.or_else(|| (request.from == segment.base()).then_some(0)) {
            Some(position) => (FirstBatch::Follows(request.from), position),
            None => {
                let entry = segment.search_in_memory(request.from)?.last;
                let entry = entry.map(|entry| index::locate(segment.base(), entry));
                self.read_start(&segment, request.from, entry)
            }
        };
        let bytes = position..segment.size();
        (!bytes.is_empty()).then(|| PreparedLogRead {
            log: Arc::clone(self),
            request,
            generation,
            end: segments
                .get(at + 1)
                .map_or(log_end, |next| next.base().min(log_end)),
            first,
            segments: Arc::clone(&segments),
            segment,
            bytes,
            no_transactions_until: Mutex::default(),
            has_missed: AtomicBool::new(false),
        })
    }
}

impl PreparedLogRead {
    /// The estimated size of the result in bytes.
    pub fn size(&self) -> usize {
        self.left().min(self.request.max_bytes)
    }

    /// The batches, and the offset after them. Not blocking.
    pub fn records(&self, transfer: TransferMode) -> Option<(Records, Offset)> {
        if self.left() > COPY_BYTES_MAX && self.follows_miss() {
            return None;
        }
        let file = self.segment.file_if_open()?;
        let read = || {
            let in_file = (transfer == TransferMode::ZeroCopy).then(|| self.locate(&file));
            in_file.flatten().or_else(|| self.copy(&file))
        };
        // A miss starts to load the pages, and a hit may start the kernel's read-ahead. Neither matters at a segment's end.
        let found = if self.left() < FILE_BYTES_MIN {
            read()
        } else {
            let next = |found: &Option<(Records, Offset)>| {
                Some(found.as_ref().map_or(self.request.from, |found| found.1))
            };
            self.log.counting_disk_reads(read, next)
        }?;
        self.is_current().then_some(found)
    }

    /// Whether this read begins shortly after one that recently missed the page cache.
    fn follows_miss(&self) -> bool {
        self.log.caches.lock().last_miss.as_ref().is_some_and(|miss| {
            miss.segment == self.version()
                && (miss.start..miss.start + BACKLOG_ON_DISK_BYTES).contains(&self.bytes.start)
                && miss.time.elapsed() < BACKLOG_ON_DISK_FOR
        })
    }

    /// The aborted transactions that overlap the returned records, which end before `next`. Does not block.
    pub fn aborted(&self, next: Offset) -> Option<Vec<AbortedTransaction>> {
        let changes = self.log.files.damage.changes();
        aborted_in_memory(&self.segments, self.request.from, next)
            .filter(|_| {
                !self.log.may_hide_markers_above(self.request.from)
                    && self.log.files.damage.changes() == changes
            })
            // Segments without a summary are not scanned for such a read, so their indexes never come into memory.
            .or_else(|| (*self.no_transactions_until.lock() == Some(next)).then(Vec::new))
            .filter(|_| self.is_current())
    }

    /// Finds the byte range of the requested batches for a zero-copy send. Of batches whose checksums were verified
    /// recently, it reads only the headers, which also shows that their pages are cached.
    fn locate(&self, file: &File) -> Option<(Records, Offset)> {
        if self.size() < FILE_BYTES_MIN {
            return None;
        }
        let (request, start) = (&self.request, self.bytes.start);
        let verified = self
            .log
            .caches
            .lock()
            .verified
            .end(self.version(), start, Instant::now());
        // A disk thread verifies a larger read.
        let verifiable = verified + COPY_BYTES_MAX as u64;
        if start + self.size() as u64 > verifiable {
            return None;
        }
        let (mut bytes, mut next, mut headers) = (start..start, request.from, 0);
        let (mut has_transactions, mut expected, mut ends_after_gap) = (false, self.first, false);
        let mut window = ReadWindow::default();
        let epochs = self.log.epochs.try_read()?;
        let limits = self.limits(&epochs);
        let written = self.segment.written_size().min(self.bytes.end);
        while bytes.end < written && next < request.upper {
            let header = if let Some(header) = window.get(bytes.end, HEADER_LEN) {
                BatchHeader::parse_header(header).ok()?
            } else {
                let worth_reading = (HEADERS_MIN + (bytes.end - start) / BYTES_PER_HEADER).min(HEADERS_MAX);
                headers += 1;
                if headers > worth_reading {
                    return None;
                }
                self.header_at(file, bytes.end)?
            };
            let end = bytes.end + header.size as u64;
            let is_wanted = header.last_offset() >= request.from;
            let fits =
                end - bytes.start <= request.max_bytes as u64 || (bytes.is_empty() && request.min_one_batch);
            if is_wanted && (!fits || header.last_offset() >= request.upper) {
                break;
            }
            if end > verified {
                if end > written.min(verifiable) {
                    return None;
                }
                let limit = written.min(bytes.start.saturating_add(request.max_bytes as u64));
                self.verify(file, &mut window, bytes.end..end, limit)?;
            }
            ends_after_gap = limits.check(&header, expected).ok()?;
            expected = FirstBatch::Follows(header.next_offset());
            bytes.end = end;
            if is_wanted {
                next = header.next_offset();
                has_transactions |= header.is_transactional();
            } else {
                bytes.start = end;
            }
        }
        if bytes.is_empty()
            || !self
                .log
                .is_placement_checked(&self.segment, self.generation, &bytes)
            || (ends_after_gap && !self.is_followed_in_order(file, bytes.end, next))
        {
            return None;
        }
        if bytes.end > verified {
            self.log
                .note_verified(&self.segment, self.generation, verified..bytes.end);
        }
        self.note_end(next, bytes.end);
        *self.no_transactions_until.lock() = (!has_transactions).then_some(next);
        let range = FileRange {
            log: Arc::clone(&self.log),
            generation: self.generation,
            segment: Arc::clone(&self.segment),
            verified: bytes.clone(),
            bytes,
        };
        Some((Records::File(range), next))
    }

    /// Verifies the checksum of the batch in the byte range `batch`. If `window` does not contain the batch, it is refilled
    /// from the segment, with read-ahead up to `limit`.
    fn verify(&self, file: &File, window: &mut ReadWindow, batch: Range<u64>, limit: u64) -> Option<()> {
        let len = (batch.end - batch.start) as usize;
        if window.get(batch.start, len).is_none() {
            // The next batches are usually as large, and one that the window cuts would be read again.
            let wanted = batch.start + ((WINDOW_BYTES / len).max(1) * len + HEADER_LEN) as u64;
            let end = wanted.min(limit).max(batch.end);
            window.position = batch.start;
            window.bytes.resize((end - batch.start) as usize, 0);
            self.read(file, batch.start, &mut window.bytes)?;
        }
        verify_crc(window.get(batch.start, len)?).ok()
    }

    fn limits<'a>(&'a self, epochs: &'a EpochCache) -> BatchSelectionLimits<'a> {
        BatchSelectionLimits {
            request: &self.request,
            upper: self.request.upper,
            end: self.end,
            gaps_below: self.log.files.gaps_below(),
            epochs,
            left: self.left() as u64,
            first: self.first,
        }
    }

    /// Whether the segment ends at `position`, or has a batch there that begins at or after `next`.
    fn is_followed_in_order(&self, file: &File, position: u64, next: Offset) -> bool {
        position == self.bytes.end
            || self
                .header_at(file, position)
                .is_some_and(|header| header.base_offset >= next)
    }

    fn header_at(&self, file: &File, position: u64) -> Option<BatchHeader> {
        let mut header = [0; HEADER_LEN];
        self.read(file, position, &mut header)?;
        BatchHeader::parse_header(&header).ok()
    }

    fn copy(&self, file: &File) -> Option<(Records, Offset)> {
        let start = self.bytes.start;
        let limit = start
            + self
                .left()
                .min(self.request.max_bytes.saturating_add(INDEX_SLACK)) as u64;
        let len = (self
            .segment
            .read_end(start, limit, self.bytes.end, self.request.upper)
            - start) as usize;
        if len > COPY_BYTES_MAX || self.has_missed.load(Ordering::Relaxed) {
            return None;
        }
        let copy_buffered = || Some(self.segment.copy_buffered(start..start + len as u64)?.into());
        let mut buffer = match self.share_only_batch().or_else(copy_buffered) {
            Some(batch) => batch,
            None => {
                let mut buffer = vec![0; len];
                self.read(file, start, &mut buffer)?;
                buffer.into()
            }
        };
        let selection = self.limits(&*self.log.epochs.try_read()?).select(&buffer);
        match selection {
            BatchSelection::Batches {
                range,
                next,
                ends_after_gap,
                has_transactions,
                ..
            } => {
                let bytes = start + range.start as u64..start + range.end as u64;
                if !self
                    .log
                    .is_placement_checked(&self.segment, self.generation, &bytes)
                    || (ends_after_gap && !self.is_followed_in_order(file, bytes.end, next))
                {
                    return None;
                }
                self.note_end(next, bytes.end);
                self.log.note_verified(&self.segment, self.generation, bytes);
                *self.no_transactions_until.lock() = (!has_transactions).then_some(next);
                // Unlike `slice`, this allocates no reference count if the batches reach the buffer's end.
                buffer.truncate(range.end);
                buffer.advance(range.start);
                Some((Records::Memory(buffer), next))
            }
            BatchSelection::Nothing => Some(self.nothing()),
            BatchSelection::Further { .. } | BatchSelection::Lost | BatchSelection::Damaged { .. } => None,
        }
    }

    /// The write buffer's own bytes, if the read is for exactly one batch. That is usual for a consumer that keeps up.
    fn share_only_batch(&self) -> Option<Bytes> {
        let mut shared = self.segment.share_buffered(self.bytes.start)?;
        let header = BatchHeader::parse(&shared).ok()?;
        shared.truncate(header.size);
        (header.next_offset() == self.request.upper).then_some(shared)
    }

    /// Whether the segment is the active one, and has an append that is running or not yet synced.
    fn may_be_written(&self) -> bool {
        let log = &self.log;
        let is_active = self
            .segments
            .last()
            .is_some_and(|last| Arc::ptr_eq(last, &self.segment));
        is_active && (log.writer.is_locked() || log.durable_offset() < log.log_end_offset())
    }

    fn read(&self, file: &File, position: u64, buffer: &mut [u8]) -> Option<()> {
        let from_file = self.segment.read_buffered(position, buffer);
        if from_file == 0 {
            return Some(());
        }
        let read = crate::os::read_if_cached(file, position, &mut buffer[..from_file]);
        if let Err(error) = &read {
            self.has_missed.store(true, Ordering::Relaxed);
            // XFS also refuses a read of cached pages during a write.
            let is_cold = error.kind() == ErrorKind::WouldBlock && !self.may_be_written();
            let mut caches = self.log.caches.lock();
            // Only some kernels start to load the pages now, which would mark the read too.
            if is_cold && self.left() >= FILE_BYTES_MIN {
                caches.cold.mark(self.request.from);
            }
            // From here on, the kernel's read-ahead loads data from the disk.
            caches.verified.forget(self.version());
            caches.last_miss = Some(PageCacheMiss {
                segment: self.version(),
                time: Instant::now(),
                start: self.bytes.start,
            });
        }
        read.ok()
    }

    fn note_end(&self, offset: Offset, position: u64) {
        let hint = CachedReadPosition {
            generation: self.generation,
            segment: self.segment.id(),
            offset,
            position,
        };
        self.log.caches.lock().positions.note(self.request.from, hint);
    }

    fn nothing(&self) -> (Records, Offset) {
        (Records::Memory(Bytes::new()), self.request.from)
    }

    fn left(&self) -> usize {
        (self.bytes.end - self.bytes.start) as usize
    }

    fn version(&self) -> SegmentIdAndGeneration {
        (self.segment.id(), self.generation)
    }

    fn is_current(&self) -> bool {
        self.log.generation() == self.generation
    }
}
