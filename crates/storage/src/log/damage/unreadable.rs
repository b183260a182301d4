//! Damaged ranges that the disk cannot read. Unlike wrong bytes, they may become intact again.

use std::time::Instant;

use protocol::Offset;

use super::StructureGuard;
use crate::damaged_ranges::DamageEntry;
use crate::error::{CorruptionKind, StorageError};
use crate::log::Log;
use crate::scan::BatchScanner;
use crate::segment::Segment;

/// The pause after unreadable ranges were read again, as a multiple of the time that this took. A disk may need seconds to
/// fail a read, and serves nothing else meanwhile.
const PAUSE_FACTOR: u32 = 100;

impl Log {
    /// Seals an active segment with an unreadable block. An append to that block would fail, and after a crash only the next
    /// segment shows where an unreadable end was.
    pub(super) fn seal_unreadable(
        &self,
        structure: &StructureGuard<'_>,
        segment: &Segment,
    ) -> Result<(), StorageError> {
        if segment.listed_end().is_some() {
            return Ok(());
        }
        match self.seal(structure, segment) {
            // The rest of the log must stay readable on a full disk.
            Err(error) if error.is_exhaustion() => Ok(()),
            sealed => sealed,
        }
    }

    /// The start of a damaged range that the disk could not read, and that now begins with an intact batch. [`Log::rescan`]
    /// makes it readable. Calls in quick succession read nothing. Blocking.
    pub fn find_readable_again(&self) -> Option<Offset> {
        let began = Instant::now();
        if self.scrub.lock().next_reread.is_some_and(|next| began < next) {
            return None;
        }
        let cause = CorruptionKind::Unreadable.to_string();
        let is_intact = |entry: &&DamageEntry| {
            let file = self.segment_at(entry.offsets.start).0.direct_file();
            file.is_ok_and(|file| {
                let mut scanner = BatchScanner::new(&file, entry.bytes.start, entry.bytes.end);
                matches!(scanner.next_verified(), Ok(Some(_)))
            })
        };
        let mut entries = self.files.damage.entries().to_vec();
        entries.retain(|entry| !entry.is_skipped && entry.cause == cause);
        let found = entries.iter().find(is_intact);
        self.scrub.lock().next_reread = Some(began + began.elapsed() * PAUSE_FACTOR);
        found.map(|entry| entry.offsets.start)
    }
}
