//! A process-wide bound on the number of open segment files.
//!
//! Each segment owns a [`CachedFile`], into which it puts its file after opening it. When the cache is over its
//! capacity, it closes files that have not been used recently (the clock algorithm), and their segments open them again
//! on demand. Using an open file takes no shared lock.
//!
//! A file that a thread is using is never evicted. If all are in use, the cache exceeds its capacity by one file per
//! thread, which the [descriptor budget](super::descriptors) allows for. An open therefore neither waits nor fails.

use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;

use super::{descriptors, process_state};
use crate::metric_names;

/// The open segment files of all logs.
#[derive(Debug)]
pub(crate) struct FileCache {
    /// The process's limit on open files, if it has one.
    limit: Option<u64>,
    state: Mutex<OpenFiles>,
}

#[derive(Debug, Default)]
struct OpenFiles {
    slots: Vec<Arc<FileCacheReservation>>,
    /// The index in `slots` at which the search for a file to close continues.
    hand: usize,
    client_connections: u64,
}

#[derive(Debug, Default)]
struct FileCacheReservation {
    /// It changes only under the cache's lock.
    file: ArcSwapOption<File>,
    /// The slot's index in [`OpenFiles::slots`], while it has a file.
    index: AtomicUsize,
    was_used: AtomicBool,
    closes: AtomicU64,
}

impl OpenFiles {
    /// Takes the slot's file, which the caller drops after releasing the lock.
    fn remove(&mut self, slot: &FileCacheReservation) -> Option<Arc<File>> {
        let file = slot.file.swap(None)?;
        slot.closes.fetch_add(1, Ordering::AcqRel);
        let index = slot.index.load(Ordering::Relaxed);
        self.slots.swap_remove(index);
        if let Some(moved) = self.slots.get(index) {
            moved.index.store(index, Ordering::Relaxed);
        }
        Some(file)
    }

    /// Takes a file that is not in use, preferably one that was not used since the hand last passed it.
    fn evict_one(&mut self) -> Option<Arc<File>> {
        for _ in 0..2 * self.slots.len() {
            self.hand = (self.hand + 1) % self.slots.len();
            let slot = &self.slots[self.hand];
            let is_idle = |file: &Arc<File>| Arc::strong_count(file) == 1;
            if !slot.was_used.swap(false, Ordering::Relaxed) && slot.file.load().as_ref().is_some_and(is_idle)
            {
                return self.remove(&Arc::clone(slot));
            }
        }
        None
    }
}

impl FileCache {
    pub(super) fn new(limit: Option<u64>) -> Arc<Self> {
        Arc::new(Self {
            limit,
            state: Mutex::default(),
        })
    }

    /// The cache that all logs of this process share.
    pub(crate) fn of_process() -> Arc<Self> {
        #[cfg(test)]
        if let Some(cache) = tests::THREAD_CACHE.with_borrow(Clone::clone) {
            return cache;
        }
        Arc::clone(&process_state::current().file_cache)
    }

    /// Creates an empty entry.
    pub(crate) fn entry(self: &Arc<Self>) -> CachedFile {
        CachedFile {
            cache: Arc::clone(self),
            slot: Arc::default(),
        }
    }

    /// Counts a new client connection, which may reduce the capacity.
    pub(super) fn add_client(&self) {
        self.change(|open| {
            open.client_connections += 1;
            None
        });
    }

    pub(super) fn remove_client(&self) {
        self.state.lock().client_connections -= 1;
    }

    /// Applies a change, and then evicts files until the rest fit. Closes them, and the file that `change` returns,
    /// after releasing the lock.
    fn change(&self, change: impl FnOnce(&mut OpenFiles) -> Option<Arc<File>>) {
        let mut open = self.state.lock();
        let _replaced = change(&mut open);
        let capacity = self.limit.map_or(u64::MAX, |limit| {
            descriptors::room_for_logs(limit, open.client_connections)
        });
        let mut evicted = Vec::new();
        while open.slots.len() as u64 > capacity
            && let Some(file) = open.evict_one()
        {
            evicted.push(file);
        }
        let count = open.slots.len();
        drop(open);
        metrics::gauge!(metric_names::OPEN_SEGMENT_FILES).set(count as f64);
        metrics::counter!(metric_names::SEGMENT_FILE_EVICTIONS_TOTAL).increment(evicted.len() as u64);
    }
}

/// One segment's place in the [`FileCache`]. Dropping it closes the file.
#[derive(Debug)]
pub(crate) struct CachedFile {
    cache: Arc<FileCache>,
    slot: Arc<FileCacheReservation>,
}

impl CachedFile {
    /// The file, if it is open. It is not evicted while the caller holds it. Not blocking.
    pub(crate) fn get(&self) -> Option<Arc<File>> {
        let file = self.slot.file.load_full()?;
        self.slot.was_used.store(true, Ordering::Relaxed);
        Some(file)
    }

    /// Stores the file in place of any other, and makes room for it.
    pub(crate) fn put(&self, file: &Arc<File>) {
        self.cache.change(|open| {
            self.slot.was_used.store(true, Ordering::Relaxed);
            let replaced = self.slot.file.swap(Some(Arc::clone(file)));
            if replaced.is_none() {
                self.slot.index.store(open.slots.len(), Ordering::Relaxed);
                open.slots.push(Arc::clone(&self.slot));
            }
            replaced
        });
    }

    /// Closes the file as soon as no thread uses it.
    pub(crate) fn close(&self) {
        if self.slot.file.load().is_some() {
            self.cache.change(|open| open.remove(&self.slot));
        }
    }

    /// How often the file has been closed or evicted.
    pub(crate) fn closes(&self) -> u64 {
        self.slot.closes.load(Ordering::Acquire)
    }
}

impl Drop for CachedFile {
    fn drop(&mut self) {
        self.close();
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::cell::RefCell;

    use super::*;

    thread_local! {
        pub(super) static THREAD_CACHE: RefCell<Option<Arc<FileCache>>> = const { RefCell::new(None) };
    }

    impl FileCache {
        /// Creates a cache of `capacity` files, which the logs that this thread opens from now on use.
        pub(crate) fn for_this_thread(capacity: u64) -> Arc<Self> {
            let limit = (0..1024).find(|&limit| descriptors::room_for_logs(limit, 0) == capacity);
            let cache = Self::new(limit);
            THREAD_CACHE.set(Some(Arc::clone(&cache)));
            cache
        }

        pub(crate) fn open_files(&self) -> usize {
            self.state.lock().slots.len()
        }
    }

    fn open_in(cache: &Arc<FileCache>) -> CachedFile {
        let entry = cache.entry();
        entry.put(&Arc::new(tempfile::tempfile().expect("a file")));
        entry
    }

    #[test]
    fn files_that_fit_stay_open_and_busy_files_outlast_a_scan() {
        let cache = FileCache::for_this_thread(8);
        let mut entries: Vec<_> = (0..8).map(|_| open_in(&cache)).collect();
        assert!(entries.iter().all(|entry| entry.get().is_some()));
        entries.extend((0..8).map(|_| open_in(&cache)));
        let busy = open_in(&cache);
        for _ in 0..100 {
            entries.push(open_in(&cache));
            assert!(busy.get().is_some());
            assert_eq!(cache.open_files(), 8);
        }
        assert_eq!(entries.iter().filter(|entry| entry.closes() == 0).count(), 7);
        drop(entries);
        assert_eq!(cache.open_files(), 1);
    }

    #[test]
    fn a_file_in_use_is_not_evicted() {
        let cache = FileCache::for_this_thread(1);
        let first = open_in(&cache);
        let in_use = first.get();
        let second = open_in(&cache);
        assert_eq!((first.closes(), cache.open_files()), (0, 2));
        drop(in_use);
        let _third = open_in(&cache);
        assert_eq!((first.closes(), second.closes(), cache.open_files()), (1, 1, 1));
    }

    #[test]
    fn the_cache_shrinks_for_clients_but_keeps_its_share() {
        let cache = FileCache::new(Some(256));
        let _entries: Vec<_> = (0..100).map(|_| open_in(&cache)).collect();
        assert_eq!(cache.open_files() as u64, descriptors::room_for_logs(256, 0));
        (0..256).for_each(|_| cache.add_client());
        assert_eq!(cache.open_files(), 256 / 8);
    }
}
