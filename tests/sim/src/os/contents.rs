//! One file's bytes: what reads return, what the disk holds, and the changes in between.

use std::{
    collections::{BTreeSet, VecDeque},
    ops::Range,
};

use rand::{RngExt, rngs::StdRng};

/// The unit that a disk writes atomically.
const SECTOR: usize = 512;
/// The unit in which the page cache loads and evicts a file.
const CHUNK: usize = 64 << 10;
/// The bytes at the end of a file that are never evicted.
const RECENT_BYTES: usize = 256 << 10;

#[derive(Clone, Default)]
pub(super) struct Contents {
    cached: Image,
    durable: Image,
    unsynced: VecDeque<Change>,
    /// The number of changes that have left `unsynced`.
    settled: usize,
    /// The written bytes that have not entered the device's queue.
    pub(super) dirty: usize,
    /// The end of the space that `fallocate` has reserved.
    pub(super) reserved: usize,
    /// Covers every durable byte that has changed since [`Self::take_durable_change`].
    durable_change: Option<Range<usize>>,
    /// The bytes that cannot be read until they are overwritten or cut off.
    bad_sector: Range<usize>,
    /// The numbers of the chunks that are not in the page cache.
    evicted: BTreeSet<usize>,
}

#[derive(Clone, Default)]
struct Image {
    /// Zeroes follow these, up to `len`.
    bytes: Vec<u8>,
    len: usize,
}

#[derive(Clone)]
enum Change {
    Write { at: usize, bytes: Vec<u8> },
    SetLen(usize),
}

impl Image {
    fn apply(&mut self, change: &Change) -> Range<usize> {
        match *change {
            Change::Write { at, ref bytes } => {
                let end = at + bytes.len();
                if self.bytes.len() < end {
                    self.bytes.extend_from_slice(&vec![0; end - self.bytes.len()]);
                }
                self.bytes[at..end].copy_from_slice(bytes);
                self.len = self.len.max(end);
                at..end
            }
            Change::SetLen(len) => {
                let before = self.bytes.len();
                self.bytes.truncate(len);
                self.len = len;
                self.bytes.len()..before
            }
        }
    }
}

impl Contents {
    pub(super) fn len(&self) -> usize {
        self.cached.len
    }

    /// The bytes that the file takes on the disk.
    pub(super) fn allocated(&self) -> usize {
        self.cached.bytes.len().max(self.reserved).next_multiple_of(4096)
    }

    pub(super) fn read(&self, at: usize, buffer: &mut [u8]) -> usize {
        let count = buffer.len().min(self.len().saturating_sub(at));
        let stored = self.cached.bytes.get(at..).unwrap_or_default();
        let (copied, zeroes) = buffer[..count].split_at_mut(count.min(stored.len()));
        copied.copy_from_slice(&stored[..copied.len()]);
        zeroes.fill(0);
        count
    }

    /// Drops the durable bytes from the page cache, except for the last ones.
    pub(super) fn evict(&mut self) {
        let end = self.durable.len.min(self.len()).saturating_sub(RECENT_BYTES);
        self.evicted.extend(0..end / CHUNK);
    }

    pub(super) fn is_cached(&self, at: usize, len: usize) -> bool {
        self.evicted
            .range(at / CHUNK..(at + len).div_ceil(CHUNK))
            .next()
            .is_none()
    }

    /// Brings a range into the page cache, and returns the bytes that the device must transfer for that.
    pub(super) fn load(&mut self, at: usize, len: usize) -> usize {
        let chunks = at / CHUNK..(at + len).div_ceil(CHUNK);
        self.evicted.extract_if(chunks, |_| true).count() * CHUNK
    }

    pub(super) fn overwrites_one_sector(&self, at: usize, len: usize) -> bool {
        at + len <= self.len() && at % SECTOR + len <= SECTOR
    }

    pub(super) fn lose_sector(&mut self, at: usize) {
        let start = at - at % SECTOR;
        self.bad_sector = start..self.len().min(start + SECTOR);
    }

    /// How many bytes can be read from `at` on, if a bad sector limits that.
    pub(super) fn readable(&self, at: usize) -> Option<usize> {
        (!self.bad_sector.is_empty() && at < self.bad_sector.end)
            .then(|| self.bad_sector.start.saturating_sub(at))
    }

    pub(super) fn write(&mut self, at: usize, bytes: Vec<u8>) {
        self.change(Change::Write { at, bytes });
    }

    pub(super) fn set_len(&mut self, len: usize) {
        self.reserved = self.reserved.min(len);
        self.dirty = self.dirty.min(len);
        self.evicted.retain(|&chunk| chunk < len / CHUNK);
        self.change(Change::SetLen(len));
    }

    fn change(&mut self, change: Change) {
        let changed = self.cached.apply(&change);
        self.bad_sector.end = self.bad_sector.end.min(self.len());
        if changed.start <= self.bad_sector.start && self.bad_sector.end <= changed.end {
            self.bad_sector = 0..0;
        }
        self.unsynced.push_back(change);
    }

    /// Identifies the changes that a sync covers if it starts now.
    pub(super) fn version(&self) -> usize {
        self.settled + self.unsynced.len()
    }

    /// Ends a sync that started at `version`. As on Linux, the writes of a failed sync stay readable, but no later sync
    /// stores them.
    pub(super) fn sync(&mut self, version: usize, has_failed: bool) {
        while self.settled < version
            && let Some(change) = self.unsynced.pop_front()
        {
            self.settled += 1;
            if !has_failed || matches!(change, Change::SetLen(_)) {
                self.store(&change);
            }
        }
    }

    fn store(&mut self, change: &Change) {
        let range = self.durable.apply(change);
        let before = self.durable_change.take().unwrap_or_else(|| range.clone());
        self.durable_change = Some(before.start.min(range.start)..before.end.max(range.end));
    }

    /// Keeps a prefix of the unsynced changes. Its last write may be torn, and any sector of its writes may be missing.
    pub(super) fn lose_power(&mut self, rng: &mut StdRng) {
        (self.settled, self.dirty) = (self.version(), 0);
        let mut changes = std::mem::take(&mut self.unsynced);
        let kept = [0, changes.len(), rng.random_range(0..=changes.len())];
        changes.truncate(kept[rng.random_range(0..kept.len())]);
        if let Some(Change::Write { bytes, .. }) = changes.back_mut()
            && rng.random_bool(0.5)
        {
            bytes.truncate(rng.random_range(0..=bytes.len()));
        }
        let survival = [1.0, 1.0, 0.7, 0.0][rng.random_range(0..4)];
        // A sector is written whole, so it cannot have a later write without the earlier ones.
        let mut outdated = BTreeSet::new();
        for change in changes {
            let Change::Write { mut at, bytes } = change else {
                self.store(&change);
                continue;
            };
            self.durable.len = self.durable.len.max(at + bytes.len());
            let (first, rest) = bytes.split_at((SECTOR - at % SECTOR).min(bytes.len()));
            for sector in [first].into_iter().chain(rest.chunks(SECTOR)) {
                if !outdated.contains(&(at / SECTOR)) && rng.random_bool(survival) {
                    let bytes = sector.to_vec();
                    self.store(&Change::Write { at, bytes });
                } else {
                    outdated.insert(at / SECTOR);
                }
                at += sector.len();
            }
        }
        self.cached = self.durable.clone();
    }

    /// The durable bytes, and the range in which they have changed since the last call.
    pub(super) fn take_durable_change(&mut self) -> Option<(&[u8], Range<usize>)> {
        let range = self.durable_change.take()?;
        Some((&self.durable.bytes, range))
    }
}

/// The positions of `pattern` in `bytes`. It uses the C library, which is fast in an unoptimised build too.
pub(crate) fn find_all<'a>(bytes: &'a [u8], pattern: &'a [u8]) -> impl Iterator<Item = usize> + 'a {
    let find = move |from: usize| {
        let rest = bytes.get(from..)?;
        // SAFETY: both pointers are valid for their lengths.
        let found = unsafe {
            libc::memmem(
                rest.as_ptr().cast(),
                rest.len(),
                pattern.as_ptr().cast(),
                pattern.len(),
            )
        };
        (!found.is_null()).then(|| found.addr() - bytes.as_ptr().addr())
    };
    std::iter::successors(find(0), move |&at| find(at + 1))
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    fn after_power_losses(file: &Contents) -> BTreeSet<Vec<u8>> {
        let outcome = |seed| {
            let mut file = file.clone();
            file.lose_power(&mut StdRng::seed_from_u64(seed));
            let mut bytes = vec![9; file.len()];
            file.read(0, &mut bytes);
            bytes
        };
        (0..200).map(outcome).collect()
    }

    #[test]
    fn a_sync_covers_only_the_writes_before_its_start() {
        let mut file = Contents::default();
        file.write(0, vec![1]);
        let version = file.version();
        file.write(1, vec![2, 3]);
        file.sync(version, false);
        let expected = [vec![1], vec![1, 2], vec![1, 2, 3], vec![1, 0], vec![1, 0, 0]];
        assert_eq!(after_power_losses(&file), expected.into());
    }

    #[test]
    fn a_bad_sector_lasts_until_it_is_overwritten_or_cut_off() {
        let mut file = Contents::default();
        file.write(0, vec![1; 2000]);
        file.lose_sector(600);
        file.write(600, vec![2; 1000]);
        assert_eq!(
            [12, 1023, 1024].map(|at| file.readable(at)),
            [Some(500), Some(0), None]
        );
        let mut cut = file.clone();
        cut.set_len(512);
        file.write(512, vec![3; 512]);
        assert_eq!([file.readable(0), cut.readable(0)], [None, None]);
    }

    #[test]
    fn evicted_bytes_are_loaded_once() {
        let mut file = Contents::default();
        file.write(0, vec![1; 3 * CHUNK + RECENT_BYTES]);
        file.evict();
        assert!(file.is_cached(0, file.len()), "dirty pages stay");
        file.sync(file.version(), false);
        file.evict();
        assert_eq!([file.load(1, CHUNK), file.load(0, CHUNK)], [2 * CHUNK, 0]);
        assert_eq!(
            [0, 2, 3].map(|chunk| file.is_cached(chunk * CHUNK, 1)),
            [true, false, true]
        );
    }

    #[test]
    fn a_later_sync_does_not_store_the_writes_of_a_failed_one() {
        let mut file = Contents::default();
        file.write(0, vec![1]);
        file.sync(file.version(), true);
        file.write(1, vec![2]);
        file.sync(file.version(), false);
        assert_eq!(after_power_losses(&file), [vec![0, 2]].into());
    }
}
