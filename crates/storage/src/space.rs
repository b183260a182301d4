//! Whether a log directory's disk has room, and for what.
//!
//! ```text
//! free     ≥ 1.5 × reserve       everything is taken (again)
//!          < reserve             clients' records are refused; what keeps the cluster going is taken
//!          < reserve / 8         nothing is appended: deletions and checkpoints need the rest
//! ```
//! A disk that fills up completely could not even be emptied in order: renaming, checkpoints and compaction write
//! before they free anything.

use std::{
    fmt,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use parking_lot::Mutex;

use crate::manager::DirectorySpace;

/// The reserve of a disk of which nothing is said: so much, or a share of a small one.
const DEFAULT_BYTES: u64 = 2 << 30;
const DEFAULT_SHARE: u64 = 20;
/// Which part of the reserve is kept from everybody who appends.
const LAST_PART: u64 = 8;

/// For what a disk has room.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Room {
    /// For everything.
    #[default]
    Ample,
    /// Not for clients' records.
    Reserved,
    /// Not for records at all.
    Exhausted,
}

impl Room {
    /// What it is when so much is free. It has to be half as much again as what it fell below until that counts as over.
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
    /// How many are kept free.
    pub reserve_bytes: u64,
}

impl fmt::Display for FullDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the disk of log directory {} is full: {} bytes are free, and ottla.disk.reserve.bytes keeps {}",
            self.directory.display(),
            self.usable_bytes,
            self.reserve_bytes
        )
    }
}

/// The room in one log directory.
#[derive(Debug, Default)]
pub(crate) struct Space {
    state: Mutex<State>,
    /// Every append asks, and nearly always there is room: the lock is for when there is not.
    is_short: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    /// How much is kept free; `None`: it goes by the size of the disk.
    reserve: Option<u64>,
    found: Option<DirectorySpace>,
    room: Room,
}

impl State {
    fn reserve_bytes(&self, total: u64) -> u64 {
        self.reserve
            .unwrap_or_else(|| DEFAULT_BYTES.min(total / DEFAULT_SHARE))
    }

    /// Judges anew; whether that has changed anything.
    fn judge(&mut self) -> bool {
        let Some(found) = self.found else {
            return false;
        };
        let next = self
            .room
            .next(found.usable_bytes, self.reserve_bytes(found.total_bytes));
        std::mem::replace(&mut self.room, next) != next
    }
}

impl Space {
    /// Keeps so much free from now on; whether there is room for something else by that.
    pub(crate) fn set_reserve(&self, reserve: Option<u64>) -> bool {
        let mut state = self.state.lock();
        if state.reserve == reserve {
            return false;
        }
        // Another limit is a new start: what fell below the old one need not be half as much above this one.
        let before = std::mem::take(&mut state.room);
        state.reserve = reserve;
        state.judge();
        self.is_short.store(state.room > Room::Ample, Ordering::Release);
        state.room != before
    }

    /// Takes note of what is free; whether there is room for something else by that.
    pub(crate) fn found(&self, found: DirectorySpace) -> bool {
        let mut state = self.state.lock();
        state.found = Some(found);
        let has_changed = state.judge();
        self.is_short.store(state.room > Room::Ample, Ordering::Release);
        has_changed
    }

    pub(crate) fn room(&self) -> Room {
        if self.is_short.load(Ordering::Acquire) {
            self.state.lock().room
        } else {
            Room::Ample
        }
    }

    /// What is wrong, where clients' records are not to be taken.
    pub(crate) fn full(&self, directory: &Path) -> Option<FullDisk> {
        if !self.is_short.load(Ordering::Acquire) {
            return None;
        }
        let state = self.state.lock();
        let found = state.found.filter(|_| state.room > Room::Ample)?;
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

    /// Bytes that may be copied there without touching the reserve, as far as is known.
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
    fn clients_are_refused_below_the_reserve_and_taken_again_well_above_it() {
        let space = Space::default();
        assert_eq!((space.room(), space.spare_bytes()), (Room::Ample, u64::MAX));
        for (usable, changes, room) in [
            (2 * GIB, false, Room::Ample),
            (2 * GIB - 1, true, Room::Reserved),
            (3 * GIB - 1, false, Room::Reserved),
            (GIB / 4 - 1, true, Room::Exhausted),
            (GIB / 4, false, Room::Exhausted),
            (3 * GIB / 8, true, Room::Reserved),
            (3 * GIB, true, Room::Ample),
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
    fn a_small_disk_keeps_a_share_and_a_set_reserve_counts_at_once() {
        let space = Space::default();
        let small = DirectorySpace {
            total_bytes: 1000,
            usable_bytes: 50,
        };
        assert!(!space.found(small));
        assert!(space.set_reserve(Some(60)));
        let full = space.full(Path::new("/d")).expect("full");
        assert_eq!(
            full.to_string(),
            "the disk of log directory /d is full: 50 bytes are free, and ottla.disk.reserve.bytes keeps 60"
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
