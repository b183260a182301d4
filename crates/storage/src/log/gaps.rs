//! Gaps between batches in a log that shows no sign of compaction.
//!
//! A follower cannot tell whether its leader's log was ever compacted, so it copies every gap. The scrubber lists those that
//! may be missing records instead. Another copy that has the records proves it.

use std::{cmp::Reverse, ops::Range};

use protocol::Offset;

use super::Log;
use crate::{damaged_ranges::DamageEntry, error::StorageError, verify::overlap};

/// The number of gaps that are listed, largest first. A log that was compacted elsewhere may have millions.
const GAPS_MAX: usize = 16;

impl Log {
    /// Whether the log is compacted, or is known to have been. Not blocking.
    pub fn has_signs_of_compaction(&self) -> bool {
        self.config.load().compact
            || self.first_dirty_offset() > Some(Offset::ZERO)
            || self.removed_below() > Offset::ZERO
    }

    pub(super) fn note_gap(&self, gap: Range<Offset>) {
        let is_stored = self
            .files
            .damage
            .entries()
            .iter()
            .any(|entry| overlap(&entry.offsets, &gap));
        let gaps = &mut self.scrub.lock().unexplained_gaps;
        if !is_stored && !self.has_signs_of_compaction() && !gaps.contains(&gap) {
            gaps.push(gap);
            gaps.sort_by_key(|gap| Reverse(gap.end.0 - gap.start.0));
            gaps.truncate(GAPS_MAX);
        }
    }

    /// The gaps that [`Log::scrub`] has found, and that are yet to be compared with the other copies. Not blocking.
    pub fn unexplained_gaps(&self) -> Vec<Range<Offset>> {
        self.scrub.lock().unexplained_gaps.clone()
    }

    /// Removes a gap from [`Log::unexplained_gaps`] until the next scrub. Not blocking.
    pub fn forget_gap(&self, gap: &Range<Offset>) {
        self.scrub.lock().unexplained_gaps.retain(|other| other != gap);
    }

    /// Stores a gap as a damaged range, because another copy has records there.
    pub fn mark_gap_damaged(&self, gap: Range<Offset>) -> Result<(), StorageError> {
        let structure = self.structure.lock();
        self.check_open()?;
        let (segment, end) = self.segment_at(gap.start);
        let file = segment.file()?;
        let mut scanner = segment.scanner_at(&file, Offset(gap.start.0 - 1))?;
        while segment.next_applied(&mut scanner, gap.start)?.is_some() {}
        // The log may have changed since the scrub.
        if scanner.next_offset() == gap.start
            && let Some((header, position)) = segment.next_applied(&mut scanner, end)?
            && header.base_offset == gap.end
            && self.files.damage.first_in(gap.clone()).is_none()
        {
            let mut entry = DamageEntry::new(
                gap,
                position..position,
                "the records are missing, but another copy has them",
            );
            entry.mark_unapplied();
            // The file describes the segment with the gap.
            segment.remove_compacted_layout();
            self.files
                .damage
                .update(&self.files.dir(), |entries| entries.push(entry))?;
            self.inspect(&structure, segment.base())?;
        }
        Ok(())
    }
}
