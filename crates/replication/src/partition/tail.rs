//! A leader's cache of its newest batches, from which followers are served. Without it, the same bytes would be copied
//! out of the page cache and checksummed again for each follower, on another thread.
//!
//! The cache holds only batches that are in the log. It is cleared when the replica stops leading and before the log is
//! truncated. Committed batches are evicted, because every in-sync follower has them. A follower that lags further
//! reads from the log.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::{Bytes, BytesMut};
use memory_budget::Share;
use protocol::batch::{BatchHeader, placed_prefix, set_log_append_time};
use protocol::{LeaderEpoch, Offset};
use storage::{AppendInfo, Log, prefetch_ends};

use crate::BatchChunks;

/// The memory that one cached append uses in addition to its batches, in bytes.
const PIECE_OVERHEAD: usize = 128;
/// The size of a buffer that consecutive small appends share. Any one of them can keep the whole buffer allocated.
const SHARED_BUFFER_BYTES: usize = 8 << 10;

/// The maximum size of one partition's tail cache, out of the broker's `share`. Followers that keep up lag by less.
fn partition_bytes_max(share: usize) -> usize {
    (share / 8).max(4 << 20)
}

/// Copies an append. Small ones share a buffer, which saves two allocations each.
fn copy_of(bytes: &[u8]) -> BytesMut {
    thread_local! {
        static UNUSED: RefCell<BytesMut> = RefCell::default();
    }
    if bytes.len() > SHARED_BUFFER_BYTES {
        return BytesMut::from(bytes);
    }
    UNUSED.with_borrow_mut(|unused| {
        if !unused.try_reclaim(bytes.len()) {
            *unused = BytesMut::with_capacity(SHARED_BUFFER_BYTES);
        }
        unused.extend_from_slice(bytes);
        unused.split()
    })
}

/// Copies a producer's batches, and sets the fields that the log assigned when it appended them at `base`.
fn placed(bytes: &[u8], base: Offset, epoch: LeaderEpoch, log_append_time: Option<i64>) -> Option<Bytes> {
    let mut copy = copy_of(bytes);
    let (mut at, mut offset) = (0, base);
    while at < copy.len() {
        let header = BatchHeader::parse(&copy[at..]).ok()?;
        let batch = &mut copy[at..at + header.size];
        let prefix = placed_prefix(batch, offset, epoch);
        batch[..prefix.len()].copy_from_slice(&prefix);
        if let Some(time) = log_append_time {
            set_log_append_time(batch, time);
        }
        offset = offset.checked_add(i64::from(header.last_offset_delta) + 1)?;
        at += header.size;
    }
    Some(copy.freeze())
}

/// Tracks the total size of a broker's tail caches, which hold each led partition's newest batches.
#[derive(Debug, Default)]
pub(crate) struct TailCacheMemoryBudget {
    taken: AtomicUsize,
}

impl TailCacheMemoryBudget {
    fn take(&self, bytes: usize) -> bool {
        self.taken
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |taken| {
                taken
                    .checked_add(bytes)
                    .filter(|&sum| sum <= Share::ReplicationTails.bytes())
            })
            .is_ok()
    }

    fn give_back(&self, bytes: usize) {
        self.taken.fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// The batches of one append, held in the leader's in-memory cache of recent batches.
#[derive(Clone, Debug)]
pub(super) struct TailCacheEntry {
    base: Offset,
    next: Offset,
    batches: usize,
    bytes: Bytes,
}

impl TailCacheEntry {
    /// Returns the entry for the log's last append, which stored the producer's `batches` in `epoch`. It shares the write
    /// buffer's bytes if it can. Runs on the partition's serial executor.
    pub(super) fn of_append(
        log: &Log,
        batches: &[u8],
        info: &AppendInfo,
        epoch: LeaderEpoch,
    ) -> Option<Self> {
        let stored = log
            .share_last_append(info.bytes)
            .or_else(|| placed(batches, info.first_offset, epoch, info.log_append_time))?;
        Self::new(stored, info.first_offset, info.next_offset)
    }

    /// Returns `None` unless the batches fill `base..next` exactly.
    fn new(bytes: Bytes, base: Offset, next: Offset) -> Option<Self> {
        let (mut at, mut offset, mut batches) = (0, base, 0);
        while at < bytes.len() {
            let header = BatchHeader::parse(&bytes[at..]).ok();
            let header = header.filter(|header| header.base_offset == offset)?;
            offset = header.next_offset();
            at += header.size;
            batches += 1;
        }
        (offset == next).then_some(Self {
            base,
            next,
            batches,
            bytes,
        })
    }

    fn cost(&self) -> usize {
        self.bytes.len().max(SHARED_BUFFER_BYTES) + PIECE_OVERHEAD
    }
}

/// The batches that were found in the leader's in-memory cache of recent batches.
#[derive(Debug)]
pub(super) struct TailCacheHit {
    /// The offset after the last batch.
    pub(super) next: Offset,
    pub(super) batches: BatchChunks,
}

/// A cache of one partition's newest batches, oldest first.
#[derive(Debug)]
pub(super) struct TailCache {
    pieces: VecDeque<TailCacheEntry>,
    /// The bytes that this cache's entries have reserved from the broker-wide memory budget.
    taken: usize,
    budget: Arc<TailCacheMemoryBudget>,
}

impl TailCache {
    pub(super) fn new(budget: &Arc<TailCacheMemoryBudget>) -> Self {
        Self {
            pieces: VecDeque::new(),
            taken: 0,
            budget: Arc::clone(budget),
        }
    }

    pub(super) fn prefetch(&self) {
        prefetch_ends(&self.pieces);
    }

    /// Caches newly appended batches, and evicts older entries to make space. Batches that do not fit are not cached,
    /// and followers read them from the log.
    pub(super) fn push(&mut self, piece: TailCacheEntry) {
        let cost = piece.cost();
        if self.pieces.back().is_some_and(|last| last.next != piece.base) {
            self.clear();
        }
        let most = partition_bytes_max(Share::ReplicationTails.bytes());
        while self.taken + cost > most || !self.budget.take(cost) {
            if !self.drop_oldest() {
                return;
            }
        }
        self.taken += cost;
        self.pieces.push_back(piece);
    }

    /// Evicts the batches below the high watermark, which all in-sync followers have.
    pub(super) fn forget_below(&mut self, high_watermark: Offset) {
        while self
            .pieces
            .front()
            .is_some_and(|piece| piece.next <= high_watermark)
        {
            self.drop_oldest();
        }
        if self.pieces.is_empty() && self.pieces.capacity() > 16 {
            // Free the capacity, so that thousands of partitions do not keep the memory of a burst.
            self.pieces = VecDeque::new();
        }
    }

    pub(super) fn clear(&mut self) {
        self.budget.give_back(std::mem::take(&mut self.taken));
        self.pieces = VecDeque::new();
    }

    /// Returns the cached batches that start exactly at `from`, up to `max_bytes`. The batches of one append are
    /// returned together or not at all. If the first append is a single batch, it is returned even if it exceeds
    /// `max_bytes`.
    pub(super) fn find(&self, from: Offset, max_bytes: usize) -> Option<TailCacheHit> {
        let at = self.pieces.binary_search_by_key(&from, |piece| piece.base).ok()?;
        let (mut bytes, mut count, mut next) = (0, 0, from);
        for piece in self.pieces.range(at..) {
            bytes += piece.bytes.len();
            let is_large_batch = count == 0 && piece.batches == 1;
            if bytes > max_bytes && !is_large_batch {
                break;
            }
            (count, next) = (count + 1, piece.next);
        }
        let found = self.pieces.range(at..at + count);
        (count > 0).then(|| TailCacheHit {
            next,
            batches: found.map(|piece| piece.bytes.clone()).collect(),
        })
    }

    /// Evicts the oldest entry, and returns whether there was one.
    fn drop_oldest(&mut self) -> bool {
        let Some(piece) = self.pieces.pop_front() else {
            return false;
        };
        self.taken -= piece.cost();
        self.budget.give_back(piece.cost());
        true
    }
}

impl Drop for TailCache {
    fn drop(&mut self) {
        self.clear();
    }
}

#[cfg(test)]
mod tests {
    use protocol::batch::{BatchBuilder, BatchIterator};

    use super::*;

    const EPOCH: LeaderEpoch = LeaderEpoch(7);

    /// Two batches of one append: three records.
    fn piece(base: i64, value: &[u8]) -> TailCacheEntry {
        let mut bytes = BatchBuilder::default().build_records(&[(None, Some(value)), (None, None)]);
        bytes.extend_from_slice(&BatchBuilder::default().build_records(&[(None, Some(value))]));
        entry(&bytes, base, base + 3).expect("three offsets")
    }

    fn entry(bytes: &[u8], base: i64, next: i64) -> Option<TailCacheEntry> {
        TailCacheEntry::new(
            placed(bytes, Offset(base), EPOCH, None)?,
            Offset(base),
            Offset(next),
        )
    }

    fn tail() -> TailCache {
        TailCache::new(&Arc::default())
    }

    #[test]
    fn cached_batches_have_the_offsets_of_the_log() {
        let bytes = piece(40, b"v").bytes;
        let headers: Vec<_> = BatchIterator::new(bytes.clone())
            .map(|batch| batch.expect("whole").0)
            .collect();
        let offsets: Vec<_> = headers.iter().map(|h| (h.base_offset, h.last_offset())).collect();
        assert_eq!(offsets, [(Offset(40), Offset(41)), (Offset(42), Offset(42))]);
        assert!(headers.iter().all(|header| header.leader_epoch == EPOCH));
        let other = entry(&bytes, 40, 44);
        assert!(other.is_none(), "not the offsets that were appended");
    }

    #[test]
    fn lookups_return_whole_appends_from_their_first_offset() {
        let mut tail = tail();
        for base in [0, 3, 6] {
            tail.push(piece(base, b"v"));
        }
        let one = piece(0, b"v").bytes.len();
        assert!(tail.find(Offset(1), usize::MAX).is_none());
        assert!(tail.find(Offset(9), usize::MAX).is_none());
        assert!(
            tail.find(Offset(0), one - 1).is_none(),
            "the log gives its first batch"
        );
        let two = tail.find(Offset(3), 2 * one).expect("it is there");
        assert_eq!(two.next, Offset(9));
        assert_eq!(
            two.batches.into_bytes(),
            [piece(3, b"v").bytes, piece(6, b"v").bytes].concat()
        );
        let first = tail.find(Offset(0), 2 * one - 1).expect("it is there");
        assert_eq!(first.next, Offset(3));
        assert_eq!(first.batches.into_bytes(), piece(0, b"v").bytes);
    }

    #[test]
    fn a_batch_larger_than_max_bytes_is_returned() {
        let mut tail = tail();
        let bytes = BatchBuilder::default().build_records(&[(None, Some(b"v"))]);
        tail.push(entry(&bytes, 5, 6).expect("one offset"));
        let found = tail.find(Offset(5), 1).expect("it is there");
        assert_eq!((found.next, found.batches.len()), (Offset(6), bytes.len()));
    }

    #[test]
    fn committed_or_noncontiguous_batches_are_evicted() {
        let mut tail = tail();
        tail.push(piece(0, b"v"));
        tail.push(piece(3, b"v"));
        tail.forget_below(Offset(2));
        assert!(tail.find(Offset(0), usize::MAX).is_some(), "half of it");
        tail.forget_below(Offset(3));
        assert!(tail.find(Offset(0), usize::MAX).is_none());
        assert!(tail.find(Offset(3), usize::MAX).is_some());
        // A gap: a batch was appended to the log but not to the cache.
        tail.push(piece(9, b"v"));
        assert!(tail.find(Offset(3), usize::MAX).is_none());
        assert!(tail.find(Offset(9), usize::MAX).is_some());
    }

    #[test]
    fn small_appends_share_a_buffer_and_each_is_charged_for_all_of_it() {
        let pieces: Vec<_> = (0..200).map(|i| piece(3 * i, &[i as u8; 100])).collect();
        let is_adjacent =
            |pair: &&[TailCacheEntry]| pair[0].bytes.as_ptr_range().end == pair[1].bytes.as_ptr();
        assert!(pieces.windows(2).filter(is_adjacent).count() > 180);
        for (i, piece) in pieces.iter().enumerate() {
            assert!(piece.bytes.windows(100).any(|value| value == [i as u8; 100]));
            assert_eq!(piece.cost(), SHARED_BUFFER_BYTES + PIECE_OVERHEAD);
        }
    }

    #[test]
    fn memory_is_bounded_and_released() {
        let budget = Arc::new(TailCacheMemoryBudget::default());
        let share = Share::ReplicationTails.bytes();
        // The pieces share their bytes, so that the test's memory does not grow with the budget.
        let large = piece(0, &vec![0; share / 48]);
        let mut tails: Vec<_> = (0..20).map(|_| TailCache::new(&budget)).collect();
        for tail in &mut tails {
            for i in 0..10 {
                tail.push(TailCacheEntry {
                    base: Offset(3 * i),
                    next: Offset(3 * i + 3),
                    ..large.clone()
                });
                assert!(tail.taken <= partition_bytes_max(share));
            }
        }
        assert!(budget.taken.load(Ordering::Relaxed) <= share);
        assert!(
            tails[0].find(Offset(27), usize::MAX).is_some(),
            "the newest stays"
        );
        drop(tails);
        assert_eq!(budget.taken.load(Ordering::Relaxed), 0);
    }
}
