//! Tracks a log directory's free space and decides which writes it accepts.
//!
//! ```text
//! free     ≥ 1.5 × reserve       all writes are accepted (again)
//!          < reserve             clients' records are rejected; internal writes are accepted
//!          < reserve / 8         all appends are rejected: deletions and checkpoints need the rest
//! ```
//! A completely full disk could not even be cleaned up, because renames, checkpoints and compaction write before they
//! free anything.

use std::{
    fmt,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use parking_lot::Mutex;

use crate::manager::DirectorySpace;

/// The default disk reserve: the free bytes below which produce requests are rejected. A small disk reserves a fraction
/// of its size instead.
const DEFAULT_BYTES: u64 = 2 << 30;
const DEFAULT_SHARE: u64 = 20;
/// Determines when even internal writes stop: all appends are rejected once free space falls below the disk reserve
/// (the threshold for rejecting produce requests) divided by this number.
const LAST_PART: u64 = 8;
/// What a copy leaves free above the reserve: this many bytes, or this share of a small disk. It covers the writes that
/// the last measurement has missed. The controller stops a copy earlier than this, and reports why.
const COPY_MARGIN_BYTES: u64 = 64 << 20;
const COPY_MARGIN_SHARE: u64 = 40;

/// How full a log directory's disk is, which determines the writes that it accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SpaceLevel {
    /// All writes are accepted.
    #[default]
    Ample,
    /// Free space is below the disk reserve, so produce requests are rejected. Internal writes are still accepted.
    Reserved,
    /// All appends are rejected.
    Exhausted,
}

impl SpaceLevel {
    /// The level for `usable` free bytes. To leave a level, free space must reach 1.5 times the threshold that it fell
    /// below.
    fn next(self, usable: u64, reserve: u64) -> Self {
        let lacks = |limit: u64, lacked: bool| {
            let enough = if lacked {
                limit.saturating_add(limit / 2)
            } else {
                limit
            };
            usable < enough
        };
        if lacks(reserve / LAST_PART, self == Self::Exhausted) {
            Self::Exhausted
        } else if lacks(reserve, self != Self::Ample) {
            Self::Reserved
        } else {
            Self::Ample
        }
    }
}

/// A disk that has no room for clients' records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FullDisk {
    /// The log directory.
    pub directory: PathBuf,
    /// Bytes that could still be written there.
    pub usable_bytes: u64,
    /// The free bytes below which produce requests are rejected.
    pub reserve_bytes: u64,
}

impl fmt::Display for FullDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the disk of log directory {} is full: {} bytes are free, and ottla.disk.reserve.bytes reserves {}",
            self.directory.display(),
            self.usable_bytes,
            self.reserve_bytes
        )
    }
}

/// The free-space state of one log directory.
#[derive(Debug, Default)]
pub(crate) struct FreeSpaceMonitor {
    state: Mutex<FreeSpaceState>,
    /// Whether free space is low. It lets every append check for space without a lock in the usual case.
    is_short: AtomicBool,
}

#[derive(Debug, Default)]
struct FreeSpaceState {
    /// The free bytes below which produce requests are rejected. `None` derives the value from the size of the disk.
    reserve: Option<u64>,
    found: Option<DirectorySpace>,
    room: SpaceLevel,
}

impl FreeSpaceState {
    fn reserve_bytes(&self, total: u64) -> u64 {
        self.reserve
            .unwrap_or_else(|| DEFAULT_BYTES.min(total / DEFAULT_SHARE))
    }

    /// Recomputes how full the disk is from the latest measurement, and returns whether that changes which writes are
    /// accepted.
    fn validate(&mut self) -> bool {
        let Some(found) = self.found else {
            return false;
        };
        let next = self
            .room
            .next(found.usable_bytes, self.reserve_bytes(found.total_bytes));
        std::mem::replace(&mut self.room, next) != next
    }
}

impl FreeSpaceMonitor {
    /// Sets the disk reserve (the free bytes below which produce requests are rejected), and returns whether that
    /// changes which writes are accepted.
    pub(crate) fn set_reserve(&self, reserve: Option<u64>) -> bool {
        let mut state = self.state.lock();
        if state.reserve == reserve {
            return false;
        }
        // A new reserve resets the hysteresis.
        let before = std::mem::take(&mut state.room);
        state.reserve = reserve;
        state.validate();
        self.is_short
            .store(state.room > SpaceLevel::Ample, Ordering::Release);
        state.room != before
    }

    /// Records a measurement of free space, and returns whether that changes which writes are accepted.
    pub(crate) fn found(&self, found: DirectorySpace) -> bool {
        let mut state = self.state.lock();
        state.found = Some(found);
        let has_changed = state.validate();
        self.is_short
            .store(state.room > SpaceLevel::Ample, Ordering::Release);
        has_changed
    }

    /// Subtracts copied bytes from the last measurement, because a copy can use up the reserve before the next one.
    /// Returns whether that changes which writes are accepted.
    pub(crate) fn on_copied(&self, bytes: u64) -> bool {
        let mut state = self.state.lock();
        if let Some(found) = &mut state.found {
            found.usable_bytes = found.usable_bytes.saturating_sub(bytes);
        }
        let has_changed = state.validate();
        self.is_short
            .store(state.room > SpaceLevel::Ample, Ordering::Release);
        has_changed
    }

    /// Whether a copy may write `bytes` more, and still leave the reserve and a margin free.
    pub(crate) fn fits_copy(&self, bytes: u64) -> bool {
        let total = self.total_bytes().unwrap_or(0);
        let margin = COPY_MARGIN_BYTES.min(total / COPY_MARGIN_SHARE);
        self.room() == SpaceLevel::Ample && bytes.saturating_add(margin) <= self.spare_bytes()
    }

    pub(crate) fn room(&self) -> SpaceLevel {
        if self.is_short.load(Ordering::Acquire) {
            self.state.lock().room
        } else {
            SpaceLevel::Ample
        }
    }

    /// Returns the disk's free and reserved space if it is too full to accept produce requests.
    pub(crate) fn full(&self, directory: &Path) -> Option<FullDisk> {
        if !self.is_short.load(Ordering::Acquire) {
            return None;
        }
        let state = self.state.lock();
        let found = state.found.filter(|_| state.room > SpaceLevel::Ample)?;
        Some(FullDisk {
            directory: directory.to_owned(),
            usable_bytes: found.usable_bytes,
            reserve_bytes: state.reserve_bytes(found.total_bytes),
        })
    }

    /// The size of the disk at the last check.
    pub(crate) fn total_bytes(&self) -> Option<u64> {
        self.state.lock().found.map(|found| found.total_bytes)
    }

    /// The number of bytes that can be copied to the directory without using its reserved disk space, as of the last
    /// measurement.
    pub(crate) fn spare_bytes(&self) -> u64 {
        let state = self.state.lock();
        state.found.map_or(u64::MAX, |found| {
            let reserve = state.reserve_bytes(found.total_bytes);
            found.usable_bytes.saturating_sub(reserve)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    fn free(usable_bytes: u64) -> DirectorySpace {
        DirectorySpace {
            total_bytes: 100 * GIB,
            usable_bytes,
        }
    }

    #[test]
    fn produce_is_rejected_below_the_reserve_and_resumes_well_above_it() {
        let space = FreeSpaceMonitor::default();
        assert_eq!((space.room(), space.spare_bytes()), (SpaceLevel::Ample, u64::MAX));
        for (usable, changes, room) in [
            (2 * GIB, false, SpaceLevel::Ample),
            (2 * GIB - 1, true, SpaceLevel::Reserved),
            (3 * GIB - 1, false, SpaceLevel::Reserved),
            (GIB / 4 - 1, true, SpaceLevel::Exhausted),
            (GIB / 4, false, SpaceLevel::Exhausted),
            (3 * GIB / 8, true, SpaceLevel::Reserved),
            (3 * GIB, true, SpaceLevel::Ample),
        ] {
            assert_eq!(
                (space.found(free(usable)), space.room()),
                (changes, room),
                "{usable}"
            );
        }
        assert_eq!(space.spare_bytes(), GIB);
        assert_eq!(space.full(Path::new("/d")), None);
    }

    #[test]
    fn copies_count_between_measurements_and_stop_above_the_reserve() {
        let space = FreeSpaceMonitor::default();
        space.found(free(3 * GIB));
        assert!(space.fits_copy(GIB - COPY_MARGIN_BYTES) && !space.fits_copy(GIB));
        assert!(!space.on_copied(GIB - COPY_MARGIN_BYTES));
        assert!(!space.fits_copy(1));
        assert_eq!(space.room(), SpaceLevel::Ample);
        assert!(space.on_copied(GIB));
        assert_eq!(space.room(), SpaceLevel::Reserved);
        space.found(free(4 * GIB));
        assert!(space.fits_copy(GIB));
    }

    #[test]
    fn a_small_disk_reserves_a_fraction_and_a_new_reserve_applies_at_once() {
        let space = FreeSpaceMonitor::default();
        let small = DirectorySpace {
            total_bytes: 1000,
            usable_bytes: 50,
        };
        assert!(!space.found(small));
        assert!(space.set_reserve(Some(60)));
        let full = space.full(Path::new("/d")).expect("full");
        assert_eq!(
            full.to_string(),
            "the disk of log directory /d is full: 50 bytes are free, and ottla.disk.reserve.bytes reserves 60"
        );
        assert!(
            space.set_reserve(Some(50)),
            "no half above a limit that it never fell below"
        );
        assert!(
            !space.set_reserve(Some(0))
                && !space.found(DirectorySpace {
                    usable_bytes: 0,
                    ..small
                })
        );
    }
}
