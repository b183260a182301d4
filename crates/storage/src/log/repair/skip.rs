//! Gives up a damaged range, which then reads, replicates and compacts like any other gap.
//!
//! The range may have held transaction markers. Without one, the producer's next marker would decide its transaction,
//! and could commit aborted records. So markers take the range's place. The operator chooses an unknown outcome.

use std::ops::Range;

use protocol::{
    CoordinatorEpoch, Offset, ProducerId,
    batch::{BatchHeader, EndMarker, TransactionOutcome, placed_prefix, verify_crc},
};

use crate::damaged_ranges::DamageEntry;
use crate::error::StorageError;
use crate::log::{Log, damage::StructureGuard, transactions::aborted_entries_within};
use crate::producers::{OpenTransaction, ProducerEntry};
use crate::verify::overlap;

/// The producer id in a batch.
const PRODUCER_ID: Range<usize> = 43..51;

/// The operator's choice for a producer's transaction.
type ChosenOutcomes<'a> = &'a dyn Fn(ProducerId) -> Option<TransactionOutcome>;

impl Log {
    /// Accepts the loss of the damaged offsets in `start..end`, so that reads pass over them. Their bytes are kept in
    /// `OFFSET.damaged` files. Fails if a transaction's outcome is lost and not `chosen`.
    pub fn skip_damaged(
        &self,
        start: Offset,
        end: Offset,
        chosen: ChosenOutcomes<'_>,
    ) -> Result<(), StorageError> {
        let structure = self.structure.lock();
        self.check_open()?;
        let start = if start <= self.log_start_offset() {
            Offset::ZERO
        } else {
            start
        };
        self.skip_locked(&structure, start..end, chosen)
    }

    /// Skips the ranges that are wholly below the log start offset. Nobody repairs them, but they would stop compaction.
    pub(in crate::log) fn skip_deleted_damage(&self) -> Result<(), StorageError> {
        let ends = self.files.damage.unreadable().into_iter().map(|range| range.end);
        match ends.filter(|&end| end <= self.log_start_offset()).max() {
            Some(end) => self.skip_damaged(Offset::ZERO, end, &|_| None),
            None => Ok(()),
        }
    }

    pub(super) fn skip_locked(
        &self,
        structure: &StructureGuard<'_>,
        offsets: Range<Offset>,
        chosen: ChosenOutcomes<'_>,
    ) -> Result<(), StorageError> {
        self.forget_removed_damage();
        let mut from = offsets.start;
        while let Some(entry) = self.files.damage.first_in(from..offsets.end) {
            let changes = self.files.damage.changes();
            let segment = self.segment_at(entry.offsets.start).0;
            if Self::is_replaced(&segment)? {
                self.inspect(structure, segment.base())?;
            }
            let part = entry.offsets.start.max(from)..entry.offsets.end.min(offsets.end);
            let markers = self.locating_damage(structure, || self.markers_for(&entry, &part, chosen))?;
            if self.files.damage.changes() != changes {
                continue;
            }
            segment.keep_damaged_bytes(entry.offsets.start, entry.bytes.clone())?;
            let replacement = self.validate(&entry, part.clone(), &markers)?;
            self.replace_range(structure, entry, &replacement, true)?;
            tracing::warn!(log = %self.dir().display(), start = %part.start, end = %part.end, "skipped a damaged range");
            from = part.end;
        }
        Ok(())
    }

    /// The markers for the transactions that may have ended in `part` of a range.
    fn markers_for(
        &self,
        entry: &DamageEntry,
        part: &Range<Offset>,
        chosen: ChosenOutcomes<'_>,
    ) -> Result<Vec<u8>, StorageError> {
        let segment = self.segment_at(part.start).0;
        if !segment.may_hide_marker(entry)? {
            return Ok(Vec::new());
        }
        let producers = self.producers_as_of(part.start)?;
        let mut open: Vec<_> = producers.open_transactions().collect();
        let batch = segment.one_batch(entry)?;
        let recovered = batch.clone().and_then(recover_marker);
        if let Some(id) = recovered.map(|(id, _)| id).or_else(|| producer_of(batch?, &open)) {
            open.retain(|open| open.producer_id == id);
        }
        let segments = self.segments.load_full();
        let aborted = aborted_entries_within(&segments, part.start, part.end, |segment, look| {
            segment.search_aborted(part.start, look)
        })?;
        let still_open = self.open_transactions();
        let mut unknown = Vec::new();
        let mut outcome = |open: &OpenTransaction| {
            let is_same = |id, first_offset| id == open.producer_id && first_offset < part.start;
            match aborted
                .iter()
                .find(|abort| is_same(abort.producer_id, abort.first_offset))
            {
                Some(abort) if abort.last_offset < part.end => Some(TransactionOutcome::Abort),
                // State that was built without the range joins this transaction to the producer's next one.
                _ if entry.unapplied_from.is_some() => {
                    let end = recovered.map(|(_, end)| end).or_else(|| chosen(open.producer_id));
                    // The outcome of deleted records does not matter.
                    if end.is_none() && part.start > self.log_start_offset() {
                        unknown.push(format!(
                            "producer {} from offset {}",
                            open.producer_id, open.first_offset
                        ));
                    }
                    end.or(Some(TransactionOutcome::Abort))
                }
                Some(_) => None,
                None if still_open
                    .iter()
                    .any(|now| is_same(now.producer_id, now.first_offset)) =>
                {
                    None
                }
                None => Some(TransactionOutcome::Commit),
            }
        };
        let mut ended: Vec<_> = open
            .iter()
            .filter_map(|open| Some((open, outcome(open)?)))
            .collect();
        ended.sort_unstable_by_key(|(open, _)| open.first_offset);
        if ended.len() as i64 > part.end.0 - part.start.0 {
            let reason = format!(
                "it is unknown which of {} open transactions ended there; delete the records before offset {} instead",
                ended.len(),
                part.end
            );
            if part.end > self.log_start_offset() {
                return Err(self.rejected(part.clone(), reason));
            }
        }
        if !unknown.is_empty() {
            let reason = format!(
                "the outcome of these transactions may be lost: {}; read their records with `ottla dump-log`, and add \
                 --commit PRODUCER_ID or --abort PRODUCER_ID for each",
                unknown.join(", ")
            );
            return Err(self.rejected(part.clone(), reason));
        }
        let mut markers = Vec::new();
        for (offset, (open, end)) in (part.start.0..part.end.0).map(Offset).zip(ended) {
            tracing::warn!(log = %self.dir().display(), producer_id = %open.producer_id, first_offset = %open.first_offset, outcome = ?end,
                "ending a transaction whose marker may be in the skipped range");
            let coordinator_epoch = producers
                .get(open.producer_id)
                .and_then(ProducerEntry::coordinator_epoch);
            let coordinator_epoch = coordinator_epoch.unwrap_or(CoordinatorEpoch(0));
            let marker = EndMarker {
                end,
                coordinator_epoch,
            };
            let batch = marker.batch(open.producer_id, open.epoch, open.last_timestamp);
            let prefix = placed_prefix(&batch, offset, self.nearest_epoch(offset));
            markers.extend(prefix);
            markers.extend(&batch[prefix.len()..]);
        }
        Ok(markers)
    }

    /// Makes a skipped range a damaged one again, so that `offsets`, which must be all of it, can be repaired.
    pub(super) fn unskip(
        &self,
        skipped: &DamageEntry,
        offsets: &Range<Offset>,
    ) -> Result<DamageEntry, StorageError> {
        if *offsets != skipped.offsets || self.files.damage.first_in(offsets.clone()).is_some() {
            return Err(self.rejected(offsets.clone(), "a skipped range can only be repaired as a whole"));
        }
        if offsets.start < self.removed_below() {
            return Err(self.rejected(
                offsets.clone(),
                "compaction may have removed the tombstones for their records",
            ));
        }
        let (segment, end) = self.segment_at(offsets.start);
        let file = segment.file()?;
        let mut scanner = segment.scanner(&file, Some(end), self.expected_epochs())?;
        let mut entry = DamageEntry::new(offsets.clone(), 0..0, &skipped.cause);
        while let Some((header, position)) = segment.next_applied(&mut scanner, offsets.end)? {
            if !overlap(&(header.base_offset..header.next_offset()), offsets) {
                entry.bytes.start = scanner.position();
            } else if entry.bytes.is_empty() {
                entry.bytes.start = position;
            }
            entry.bytes.end = scanner.position();
        }
        entry.mark_unapplied();
        self.replace_entry(skipped, [entry.clone()])?;
        Ok(entry)
    }
}

/// The producer and the outcome of a marker that matches its checksum once at most one bit is corrected.
fn recover_marker(mut batch: Vec<u8>) -> Option<(ProducerId, TransactionOutcome)> {
    (0..batch.len() * 8).find_map(|bit| {
        batch[bit / 8] ^= 1 << (bit % 8);
        let header = BatchHeader::parse(&batch)
            .ok()
            .filter(|_| verify_crc(&batch).is_ok());
        let found =
            header.and_then(|header| Some((header.producer_id?, EndMarker::of(&header, &batch)?.end)));
        batch[bit / 8] ^= 1 << (bit % 8);
        found
    })
}

/// The producer of a damaged batch, if it has one of the `open` transactions. The checksum shows whether the damage is
/// in the producer id itself.
fn producer_of(mut batch: Vec<u8>, open: &[OpenTransaction]) -> Option<ProducerId> {
    let stated = BatchHeader::parse_header(&batch)
        .ok()
        .and_then(|header| header.producer_id);
    let ids = || open.iter().map(|open| open.producer_id);
    let confirmed = ids().find(|id| {
        batch[PRODUCER_ID].copy_from_slice(&id.0.to_be_bytes());
        verify_crc(&batch).is_ok()
    });
    confirmed.or_else(|| ids().find(|&id| Some(id) == stated))
}
