//! Replaces a damaged range with batches from another replica.
//!
//! The range stays stored until its new bytes and the state derived from them are durable. After a crash in between,
//! the scan at the next open finds how much of it is left.

mod skip;
mod splice;
mod state;

use std::ops::Range;

use bytes::Bytes;
use protocol::{
    LeaderEpoch, Offset,
    batch::{BatchBuilder, BatchHeader, verify_crc},
};

use super::{Log, damage::StructureGuard};
use crate::damaged_ranges::{DamageEntry, DamagedRange};
use crate::error::{CorruptionKind, StorageError};
use crate::format::{FileKind, MAX_RELATIVE};
use crate::fs::disk;

/// Validated batches that replace a range of offsets. The last one ends where the range does.
struct Replacement {
    offsets: Range<Offset>,
    headers: Vec<BatchHeader>,
    bytes: Vec<u8>,
}

impl Replacement {
    fn has_gaps(&self) -> bool {
        let covered = self
            .headers
            .iter()
            .map(|header| i64::from(header.last_offset_delta) + 1);
        covered.sum::<i64>() < self.offsets.end.0 - self.offsets.start.0
    }
}

impl Log {
    /// Durably replaces `start..end`, which must lie in one damaged range or be a whole skipped one, with all the
    /// batches that another replica has there. Offsets that they lack count as compacted. Batches from `end` on are
    /// ignored.
    pub fn repair(&self, start: Offset, end: Offset, batches: Bytes) -> Result<(), StorageError> {
        self.replace_damaged(start..end, &batches, false)
    }

    /// Like [`Log::skip_damaged`], with the batches that took the range's place when another replica skipped it.
    pub fn copy_skipped(&self, start: Offset, end: Offset, batches: &[u8]) -> Result<(), StorageError> {
        self.replace_damaged(start..end, batches, true)
    }

    fn replace_damaged(
        &self,
        Range { start, end }: Range<Offset>,
        batches: &[u8],
        is_skip: bool,
    ) -> Result<(), StorageError> {
        let structure = self.structure.lock();
        self.check_open()?;
        if Self::is_replaced(&self.segment_at(start).0)? {
            self.inspect(&structure, start)?;
        }
        let holds =
            |entry: &&DamageEntry| entry.offsets.start <= start && start < end && end <= entry.offsets.end;
        let entry = self
            .files
            .damage
            .entries()
            .iter()
            .filter(holds)
            .min_by_key(|entry| entry.is_skipped)
            .cloned();
        let mut entry =
            entry.ok_or_else(|| self.rejected(start..end, "they are not in one damaged range"))?;
        let mut offsets = start..end;
        if start <= self.log_start_offset() {
            // The log may start inside a batch, and nobody needs the batches before that one.
            let first = BatchHeader::parse(batches)
                .ok()
                .filter(|first| first.last_offset() >= start);
            let is_missing = self.segment_at(start).0.size() == 0;
            let first = first
                .filter(|_| is_missing)
                .map_or(start, |first| first.base_offset);
            offsets.start = entry.offsets.start.min(first.max(Offset::ZERO));
        }
        let replacement = self.validate(&entry, offsets, batches)?;
        if is_skip {
            self.segment_at(start)
                .0
                .keep_damaged_bytes(entry.offsets.start, entry.bytes.clone())?;
        }
        if entry.is_skipped {
            entry = self.unskip(&entry, &replacement.offsets)?;
        } else if replacement.offsets.start < entry.offsets.start {
            entry = self.lower_first_segment(&structure, entry, replacement.offsets.start)?;
        }
        self.replace_range(&structure, entry, &replacement, is_skip)
            .inspect_err(|error| self.note_error(error))
    }

    /// The leader epochs of the offsets `start..end`, each with its first offset among them. Not blocking.
    pub fn epochs_between(&self, start: Offset, end: Offset) -> Vec<(LeaderEpoch, Offset)> {
        let mut epochs = self.expected_epochs();
        epochs.truncate_from_start(start);
        epochs.truncate_from_end(end);
        epochs.entries().to_vec()
    }

    /// Durably moves the log end offset to the end of a range that the source of this copy cannot read, and stores the
    /// offsets in between as damaged. `epochs` are the source's [`Log::epochs_between`] them.
    pub fn append_damaged_range(
        &self,
        range: DamagedRange,
        epochs: &[(LeaderEpoch, Offset)],
    ) -> Result<(), StorageError> {
        let structure = self.structure.lock();
        let offsets = self.log_end_offset()..range.end;
        if offsets.is_empty() {
            return Ok(());
        }
        // The range gets a segment of its own, which its repair fills.
        self.roll(0)?;
        self.flush()?;
        {
            let mut writer = self.writer.lock();
            self.check_usable(&writer)?;
            if self.log_end_offset() != offsets.start {
                return Err(self.rejected(offsets, "batches were appended there meanwhile"));
            }
            let mut entry = DamageEntry::new(offsets.clone(), 0..0, &range.cause);
            entry.mark_unapplied();
            let stored = self
                .files
                .damage
                .update(&self.files.dir(), |entries| entries.push(entry));
            stored
                .and_then(|()| self.roll_to(&mut writer, offsets.end))
                .inspect_err(|_| self.forget_removed_damage())?;
            for &(epoch, start) in epochs.iter().filter(|(_, start)| *start < offsets.end) {
                writer.epochs_dirty |= self
                    .epochs
                    .write()
                    .assign_if_newer(epoch, start.max(offsets.start));
            }
            self.offsets.advance_end(offsets.end);
        }
        self.seal(&structure, &self.segment_at(offsets.start).0)?;
        if range.skipped {
            self.skip_locked(&structure, offsets, &|_| None)?;
        }
        Ok(())
    }

    fn rejected(&self, Range { start, end }: Range<Offset>, reason: impl ToString) -> StorageError {
        let (path, reason) = (self.dir(), reason.to_string());
        StorageError::RepairRejected {
            path,
            start,
            end,
            reason,
        }
    }

    /// A batch without records that shows that the offsets before `end` are accounted for. `latest` is the epoch of
    /// the batch before it, if the log may not know that epoch yet.
    pub(super) fn empty_batch_before(&self, end: Offset, latest: Option<LeaderEpoch>) -> Vec<u8> {
        let base_offset = Offset(end.0 - 1);
        let builder = BatchBuilder {
            base_offset,
            leader_epoch: self
                .epoch_at(base_offset)
                .max(latest)
                .unwrap_or_else(|| self.nearest_epoch(base_offset)),
            ..BatchBuilder::default()
        };
        builder.build(&[], 0)
    }

    /// The epoch at `offset`, or the first one after it.
    fn nearest_epoch(&self, offset: Offset) -> LeaderEpoch {
        let epochs = self.epochs.read();
        let first = epochs
            .entries()
            .first()
            .map_or(LeaderEpoch::ZERO, |&(epoch, _)| epoch);
        epochs.epoch_at(offset).unwrap_or(first)
    }

    fn validate(
        &self,
        entry: &DamageEntry,
        offsets: Range<Offset>,
        batches: &[u8],
    ) -> Result<Replacement, StorageError> {
        let reject = |reason: String| self.rejected(offsets.clone(), reason);
        let (mut headers, mut len, mut next, mut latest) = (Vec::new(), 0, offsets.start, None);
        while len < batches.len() && next < offsets.end {
            let header = BatchHeader::parse(&batches[len..]).map_err(|error| reject(error.to_string()))?;
            let (first, last, epoch) = (header.base_offset, header.last_offset(), header.leader_epoch);
            if first >= offsets.end {
                break;
            }
            verify_crc(&batches[len..len + header.size]).map_err(|error| reject(error.to_string()))?;
            if first < next || last >= offsets.end {
                return Err(reject(format!(
                    "the batch with the offsets {first} to {last} does not fit"
                )));
            }
            // Epochs that were rebuilt without the range may lack those that began in it.
            let highest = match entry.unapplied_from {
                Some(_) if entry.offsets.end == self.log_end_offset() => None,
                Some(_) => self.epoch_at(entry.offsets.end),
                None => self.epoch_at(last),
            };
            if Some(epoch) < self.epoch_at(last).max(latest) || highest.is_some_and(|highest| epoch > highest)
            {
                return Err(reject(format!(
                    "the batch at offset {first} has leader epoch {epoch}, unlike this log"
                )));
            }
            (len, next, latest) = (len + header.size, header.next_offset(), Some(epoch));
            headers.push(header);
        }
        let mut bytes = batches[..len].to_vec();
        if next < offsets.end {
            bytes.extend(self.empty_batch_before(offsets.end, latest));
            headers.extend(BatchHeader::parse(&bytes[len..]));
        }
        Ok(Replacement {
            offsets,
            headers,
            bytes,
        })
    }

    /// Replaces the empty first segment, which `entry` covers, with one that begins at `base`.
    fn lower_first_segment(
        &self,
        structure: &StructureGuard<'_>,
        entry: DamageEntry,
        base: Offset,
    ) -> Result<DamageEntry, StorageError> {
        let old = self.segment_at(entry.offsets.start).0;
        if old.id() != self.segments.load()[0].id() {
            return Err(self.rejected(
                entry.offsets,
                format_args!("the batch at offset {base} does not fit"),
            ));
        }
        self.insert_empty_segment(structure, base)?;
        old.close();
        FileKind::ALL
            .into_iter()
            .try_for_each(|kind| disk::remove(&old.path(kind)))?;
        {
            let _writer = self.writer.lock();
            let mut list = self.segments.load().to_vec();
            list.retain(|segment| segment.id() != old.id());
            self.segments.store(list.into());
        }
        let lowered = DamageEntry {
            offsets: base..entry.offsets.end,
            unapplied_from: Some(base),
            ..entry.clone()
        };
        self.replace_entry(&entry, [lowered.clone()])?;
        Ok(lowered)
    }

    fn replace_entry(
        &self,
        old: &DamageEntry,
        new: impl IntoIterator<Item = DamageEntry>,
    ) -> Result<(), StorageError> {
        self.files.damage.update(&self.files.dir(), |entries| {
            entries.retain(|entry| entry.offsets != old.offsets || entry.is_skipped != old.is_skipped);
            entries.extend(new);
        })
    }

    /// Begins a new, empty segment at `base`, inside a range that reaches the end of a sealed segment.
    pub(super) fn split_range(
        &self,
        structure: &StructureGuard<'_>,
        entry: &DamageEntry,
        base: Offset,
    ) -> Result<(), StorageError> {
        let size = self.insert_empty_segment(structure, base)?.size();
        let (mut before, mut after) = (entry.clone(), entry.clone());
        (before.offsets.end, after.offsets.start, after.bytes) = (base, base, 0..size);
        if !before.offsets.is_empty() {
            after.unapplied_from = Some(base);
        }
        self.replace_entry(entry, [before, after])
    }

    /// Writes `new` in place of a part of `entry`. If `is_skip` is set, that part stays stored as skipped.
    fn replace_range(
        &self,
        structure: &StructureGuard<'_>,
        mut entry: DamageEntry,
        new: &Replacement,
        is_skip: bool,
    ) -> Result<(), StorageError> {
        let (Range { start, end }, len) = (new.offsets.clone(), new.bytes.len() as u64);
        let (mut segment, segment_end) = self.segment_at(start);
        let is_full = segment.size() + len > u64::from(self.config.load().segment_bytes)
            || (end.0 - segment.base().0) as u64 > MAX_RELATIVE;
        let is_at_end = entry.bytes.is_empty() && segment.listed_end() == Some(entry.offsets.end);
        if is_full && is_at_end && start > segment.base() {
            self.split_range(structure, &entry, start)?;
            entry = self.files.damage.first_in(start..end).unwrap_or(entry);
            segment = self.segment_at(start).0;
        }
        // The invalid bytes belong to the first part of the range that stays damaged.
        let old = match (start == entry.offsets.start, end == entry.offsets.end) {
            (true, true) => entry.bytes.clone(),
            // The rest of an older copy would look intact.
            (true, false) if entry.cause == CorruptionKind::OlderCopy.to_string() => entry.bytes.clone(),
            (true, false) => entry.bytes.start..entry.bytes.end.min(entry.bytes.start + len),
            (false, _) => entry.bytes.end..entry.bytes.end,
        };
        if segment.size() - (old.end - old.start) + len > MAX_RELATIVE {
            return Err(self.rejected(start..end, "the segment would exceed 2 GiB"));
        }
        if is_skip || old.end - old.start != len || new.headers.iter().any(BatchHeader::is_control) {
            self.files
                .damage
                .mark_unapplied(&self.files.dir(), &entry.offsets);
        }
        // A less compacted source's batches would look like an older copy of the segment.
        if old.end - old.start != len || new.offsets != entry.offsets {
            segment.remove_compacted_layout();
        }
        self.prepare_for(new)?;
        self.splice(structure, &segment, old.clone(), &new.bytes)?;

        // If a later step fails, the range holds the new bytes, and the next repair replaces them.
        let moved = |position: u64| position - old.end + old.start + len;
        self.files.damage.update_or_warn(&self.files.dir(), |entries| {
            for other in entries
                .iter_mut()
                .filter(|other| other.blocks(&(start..segment_end)))
            {
                other.bytes.end = moved(other.bytes.end.max(old.end));
                if other.offsets.start >= end {
                    other.bytes.start = moved(other.bytes.start.max(old.end));
                }
            }
        });
        let mut entry = self.files.damage.first_in(start..end).unwrap_or(entry);
        let (mut before, mut after) = (entry.clone(), entry.clone());
        (before.offsets.end, before.bytes.end) = (start, old.start);
        (after.offsets.start, after.bytes.start) = (end, old.start + len);
        // A range that is repaired front to back rebuilds the state only once.
        if let Some(from) = entry.unapplied_from.filter(|_| after.offsets.is_empty()) {
            self.locating_damage(structure, || self.rebuild_state(structure, from..end))?;
            entry = self.files.damage.first_in(entry.offsets.clone()).unwrap_or(entry);
        }
        let skipped = is_skip.then(|| DamageEntry {
            is_skipped: true,
            ..DamageEntry::new(start..end, 0..0, &entry.cause)
        });
        self.replace_entry(&entry, [before, after].into_iter().chain(skipped))
    }

    /// Makes the log's epochs, gaps and compaction progress fit batches that are about to be written.
    fn prepare_for(&self, new: &Replacement) -> Result<(), StorageError> {
        if new.has_gaps() {
            self.allow_gaps_below(new.offsets.end)?;
        }
        // The source may have compacted less. Its old values must go before the tombstones for them do.
        self.first_dirty
            .void_above(&self.files.dir(), new.offsets.start)?;
        self.first_dirty.lower(new.offsets.start);
        {
            // A replay of the journal would put back the old bytes.
            let mut writer = self.lock_writer_outside_journal()?;
            let mut epochs = self.epochs.write();
            for header in new
                .headers
                .iter()
                .filter(|header| header.last_offset() >= self.log_start_offset())
            {
                writer.epochs_dirty |= epochs.insert(
                    header.leader_epoch,
                    header.base_offset.max(self.log_start_offset()),
                );
            }
        }
        self.flush().map(drop)
    }
}
