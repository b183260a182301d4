//! Eviction of pages that no reader needs.
//!
//! A growing log allocates new memory for every byte. That evicts pages that consumers of other logs need, and in a
//! virtual machine it costs more than the rest of the append. Evicted pages are reused immediately.

use std::{fs::File, num::NonZeroU64, ops::Range};

use protocol::Offset;

use super::Log;
use crate::os::{evict, read_if_cached};

/// The granularity of page cache eviction in bytes, which is the size of the kernel's largest folio. A folio that is
/// partly outside an evicted range would never be evicted.
const STEP_BYTES: u64 = 2 << 20;

/// Drops the page that holds `position` from the page cache, and returns whether it is gone. The kernel keeps a page
/// that is dirty, or that a socket refers to. `sendfile` is never used on a file system that cannot report whether a
/// page is cached.
pub(crate) fn try_evict(file: &File, position: u64) -> bool {
    let start = position / STEP_BYTES * STEP_BYTES;
    // If the advice fails, the page stays and the read finds it.
    evict(file, start, NonZeroU64::new(STEP_BYTES));
    read_if_cached(file, position, &mut [0]).is_err()
}

/// How far the active segment's pages have been evicted.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct EvictionProgress {
    segment: Offset,
    position: u64,
}

impl EvictionProgress {
    /// The range to evict from a segment of `size` bytes, keeping the last `keep`.
    fn advance(&mut self, segment: Offset, size: u64, keep: u64) -> Range<u64> {
        let end = size.saturating_sub(keep) / STEP_BYTES * STEP_BYTES;
        let start = if self.segment == segment {
            self.position.min(end)
        } else {
            0
        };
        *self = Self {
            segment,
            position: end,
        };
        start..end
    }
}

impl Log {
    /// Evicts all but the last `keep` bytes of the active segment from the page cache. Call it after a flush. It cannot
    /// lose data, because the kernel drops only clean pages.
    pub fn evict_behind(&self, keep: u64) {
        let active = self.active();
        // Pages that are only in the journal are dirty, and a later call evicts them.
        let keep = keep.max(self.journaled_bytes());
        let range = self
            .caches
            .lock()
            .evicted
            .advance(active.base(), active.size(), keep);
        if let Some(len) = NonZeroU64::new(range.end - range.start)
            && let Ok(file) = active.file()
        {
            // This is only advice. If the file system ignores it, the pages stay cached.
            evict(&file, range.start, Some(len));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn each_range_is_evicted_once_and_the_tail_stays_cached() {
        let mut evicted = EvictionProgress::default();
        let mut advance = |segment, size| evicted.advance(Offset(segment), size * MIB, 8 * MIB);
        assert!(advance(0, 9).is_empty());
        assert_eq!(advance(0, 13), 0..4 * MIB);
        assert_eq!(advance(0, 14), 4 * MIB..6 * MIB);
        assert!(advance(0, 10).is_empty(), "truncated");
        assert_eq!(advance(0, 14), 2 * MIB..6 * MIB, "written again");
        assert_eq!(advance(77, 16), 0..8 * MIB, "another segment");
        assert!(evicted.advance(Offset(77), 900 * MIB, u64::MAX).is_empty());
    }
}
