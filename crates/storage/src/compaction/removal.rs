//! When transaction markers and tombstones may be removed.
//!
//! A replica that holds a record and never receives its marker or tombstone serves the record forever. So besides
//! `delete.retention.ms`, removal waits until every assigned replica has compacted past the marker or tombstone.
//! Replicas report [`CompactionProgress`] to their leader, which distributes [`TombstoneRemovalBounds`].

use protocol::Offset;

/// How far one replica has compacted its log. The default means "unknown", which stops every replica from removing
/// tombstones and transaction markers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionProgress {
    /// The offset up to which the replica has compacted: every record that a tombstone or an abort marker below it
    /// makes obsolete has been removed.
    pub compacted_to: Offset,
    /// The offset below which the replica holds expired markers or tombstones that it wants to remove.
    pub wanted: Offset,
}

/// The offsets below which all replicas allow markers and tombstones to be removed. The default allows no removal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TombstoneRemovalBounds {
    /// The offset below which expired tombstones and transaction markers may be removed: the lowest
    /// [`CompactionProgress::compacted_to`] of all assigned replicas.
    pub removable_below: Offset,
    /// The highest `removable_below` so far: markers and tombstones below it may be missing.
    pub removed_below: Offset,
    /// The offset below which some replica has expired tombstones or transaction markers to remove: the highest
    /// [`CompactionProgress::wanted`]. Replicas compact up to here whatever their dirty ratio.
    pub wanted: Offset,
}

impl TombstoneRemovalBounds {
    /// The bounds for a log that never has another replica. They allow every removal.
    pub const UNREPLICATED: Self = Self {
        removable_below: Offset(i64::MAX),
        removed_below: Offset::ZERO,
        wanted: Offset::ZERO,
    };

    /// Whether an expired marker or tombstone at `offset` may be removed.
    pub fn allows(&self, offset: Offset) -> bool {
        offset < self.removable_below
    }
}

/// The transaction markers and tombstones that a compaction retained and that a later compaction must remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PendingTombstoneRemoval {
    /// When the last of the retained markers and tombstones expires, in ms since 1970.
    pub(crate) due_ms: i64,
    /// The offset after the last retained marker or tombstone.
    pub(crate) end: Offset,
}

impl PendingTombstoneRemoval {
    /// Combines two pending removals into one that covers both.
    pub(crate) fn merge(self, other: Option<Self>) -> Self {
        other.map_or(self, |other| Self {
            due_ms: self.due_ms.max(other.due_ms),
            end: self.end.max(other.end),
        })
    }
}
