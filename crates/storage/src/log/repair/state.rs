//! Rebuilds indexes, aborted transactions and producer state after batches were put into the middle of a log.

use std::{fs::File, ops::Range};

use protocol::Offset;

use crate::error::StorageError;
use crate::format::{TransactionIndexEntry, epochs::EpochCache};
use crate::fs::disk;
use crate::index::SegmentIndexes;
use crate::log::{Log, damage::StructureGuard};
use crate::producers::ProducerState;
use crate::segment::{Segment, close_compacted_transactions};

/// The state that is derived from a segment's batches so far.
struct SegmentReplay {
    indexes: SegmentIndexes,
    aborted: Vec<TransactionIndexEntry>,
    next: Offset,
    position: u64,
}

impl SegmentReplay {
    fn advance(
        &mut self,
        (segment, file): (&Segment, &File),
        end: Offset,
        producers: &mut ProducerState,
    ) -> Result<(), StorageError> {
        let mut scanner = segment.scanner(file, Some(end), EpochCache::default())?;
        scanner.seek(self.next, self.position);
        while let Some((header, position)) = segment.next_applied(&mut scanner, end)? {
            self.indexes.add(&header, position);
            self.aborted
                .extend(producers.apply_batch(&header, scanner.marker(&header)));
        }
        (self.next, self.position) = (end, scanner.position());
        Ok(())
    }
}

impl Log {
    /// Replays the log from the segment that holds `changed`, until a producer snapshot shows that the change has no
    /// further effect. Appends wait only while the batches that were appended during the replay are read.
    pub(in crate::log) fn rebuild_state(
        &self,
        _structure: &StructureGuard<'_>,
        changed: Range<Offset>,
    ) -> Result<(), StorageError> {
        let mut base = self.segment_at(changed.start).0.base();
        let mut producers = self.producers_as_of(base)?;
        close_compacted_transactions(&mut producers, base, &self.segments.load())?;
        loop {
            let (segment, end) = self.segment_at(base);
            let file = segment.file()?;
            let mut replay = SegmentReplay {
                indexes: SegmentIndexes::new(base, self.config.load().index_interval_bytes),
                aborted: Vec::new(),
                next: base,
                position: 0,
            };
            replay.advance((&segment, &file), end, &mut producers)?;
            let mut writer = self.writer.lock();
            let end = self.segment_at(base).1;
            replay.advance((&segment, &file), end, &mut producers)?;
            segment.set_indexes(replay.indexes);
            segment.set_aborted(replay.aborted);
            let is_active = segment.listed_end().is_none();
            if is_active {
                writer.checkpoints.clear();
                segment.remove_summary();
                self.note_pending_work();
                let mut current = self.producers.lock();
                if !has_applied(&current, &producers, &changed) {
                    current.clone_from(&producers);
                }
            }
            segment.remove_empty_aborted()?;
            segment.remove_inner_snapshots(if is_active { end.next() } else { end })?;
            drop(writer);
            if is_active {
                break;
            }
            segment.write_indexes()?;
            segment.sync_indexes()?;
            segment.drop_indexes();

            let next = self.segment_at(end).0;
            let is_current = next
                .stored_producers()
                .is_some_and(|stored| has_applied(&stored, &producers, &changed));
            if !is_current {
                next.replace_producers(&producers)?;
            }
            // A transaction that began in the changed range may be aborted in a later segment.
            if producers.last_stable_offset(end) >= changed.end && is_current {
                break;
            }
            base = end;
        }
        disk::sync_dir(&self.files.dir())
    }
}

/// Whether `stored` already has everything that the batches in `changed` contribute to `replayed`.
fn has_applied(stored: &ProducerState, replayed: &ProducerState, changed: &Range<Offset>) -> bool {
    stored.open_transactions().count() == replayed.open_transactions().count()
        && replayed.entries().all(|(id, entry)| {
            let stored = stored.get(id);
            let mut restored = entry
                .batches()
                .iter()
                .filter(|batch| changed.contains(&batch.last_offset));
            stored.and_then(crate::ProducerEntry::transaction_start) == entry.transaction_start()
                && stored.is_none_or(|stored| stored.epoch() >= entry.epoch())
                && restored.all(|batch| stored.is_some_and(|stored| stored.batches().contains(batch)))
        })
}
