//! Turns damage that any operation meets into stored ranges, and keeps readers out of those ranges.

mod at_open;
mod files;
#[cfg(test)]
pub(super) mod tests;
mod unreadable;

use std::{io, ops::Range, sync::Arc};

use parking_lot::MutexGuard;
use protocol::Offset;

use super::{Log, ReadRequest};
use crate::damaged_ranges::{DamageEntry, DamagedRange};
use crate::error::{CorruptionKind, StorageError};
use crate::format::{FileKind, epochs::EpochCache};
use crate::fs::direct;
use crate::segment::Segment;
use crate::verify::UNBOUNDED;

/// Proof that the log's structure lock is held, so that only appends change its segments.
pub(super) type StructureGuard<'a> = MutexGuard<'a, ()>;

impl Log {
    /// The damaged and the skipped ranges at or above the log start offset, in order. Not blocking.
    pub fn damaged_ranges(&self) -> Vec<DamagedRange> {
        self.files
            .damage
            .ranges(self.log_start_offset()..self.log_end_offset())
    }

    /// Limits a read to the offsets before the next damaged range. Fails if it starts in one. Not blocking.
    pub(super) fn stop_at_damage(&self, mut request: ReadRequest) -> Result<ReadRequest, StorageError> {
        match self.files.damage.first_in(request.from..request.upper) {
            Some(entry) if entry.offsets.start <= request.from => return Err(self.damaged(&entry)),
            Some(entry) => request.upper = entry.offsets.start,
            None => {}
        }
        Ok(request)
    }

    pub(super) fn damaged(&self, entry: &DamageEntry) -> StorageError {
        let Range { start, end } = entry.offsets;
        self.segment_at(start)
            .0
            .damaged(start.max(self.log_start_offset())..end)
    }

    /// The segment that holds `offset`, or the first one, and its end offset.
    pub(super) fn segment_at(&self, offset: Offset) -> (Arc<Segment>, Offset) {
        let log_end = self.log_end_offset();
        let segments = self.segments.load();
        let at = Self::segment_index(&segments, offset).unwrap_or(0);
        let end = segments.get(at + 1).map_or(log_end, |next| next.base());
        (Arc::clone(&segments[at]), end)
    }

    /// The leader epochs against which batches are checked.
    pub(super) fn expected_epochs(&self) -> EpochCache {
        self.epochs.read().clone()
    }

    /// If `error` points to damage in a segment, scans that segment and stores its damaged ranges. Returns whether
    /// anything has changed since `changes` was read from the registry, so that the operation is worth repeating.
    pub(super) fn locate_damage(
        &self,
        structure: &StructureGuard<'_>,
        error: &StorageError,
        changes: u64,
    ) -> Result<bool, StorageError> {
        // A standalone log has no replica to repair it from.
        let Some(base) = suspected_segment(error).filter(|_| !self.is_alone && !self.is_closed()) else {
            return Ok(false);
        };
        let has_changed = || self.files.damage.changes() != changes;
        if has_changed() {
            return Ok(true);
        }
        let id = self.segment_at(base).0.id();
        self.inspect(structure, base)?;
        Ok(has_changed() || self.segment_at(base).0.id() != id)
    }

    /// Runs `operation`, and repeats it whenever it fails on damage that was not stored yet.
    pub(super) fn locating_damage<T>(
        &self,
        structure: &StructureGuard<'_>,
        mut operation: impl FnMut() -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        loop {
            match operation() {
                Err(error) if self.locate_damage(structure, &error, self.files.damage.changes())? => {}
                done => return done,
            }
        }
    }

    /// Scans the segment that holds `offset` as it is on the disk, and replaces its stored ranges with what is found.
    pub(super) fn inspect(&self, structure: &StructureGuard<'_>, offset: Offset) -> Result<(), StorageError> {
        let base = self.segment_at(offset).0.base();
        let was_replaced = self.reload_if_replaced(structure, base)?;
        let (segment, end) = self.segment_at(base);
        let file = direct::open(&segment.path(FileKind::Log))?;
        let mut scanner = segment.scanner(&file, Some(end), self.expected_epochs())?;
        let found = scanner
            .all_damage(segment.compacted_layout())
            .map_err(|error| segment.read_error(error))?;
        let has_unreadable = found
            .iter()
            .any(|damage| damage.cause == CorruptionKind::Unreadable);
        let mut found: Vec<_> = found.into_iter().map(DamageEntry::from).collect();
        for entry in &mut found {
            // The indexes of missing segments are gone too.
            let may_lack_segments = entry.offsets.end == end && segment.listed_end().is_some();
            if was_replaced
                || entry.bytes.is_empty()
                || (may_lack_segments && segment.one_batch(entry)?.is_none())
            {
                entry.mark_unapplied();
            }
        }
        // An operator may have put the file back, or a crash may have interrupted a repair.
        let is_restored = |entry: &&DamageEntry| {
            let remains = |new: &DamageEntry| {
                new.offsets.start < entry.offsets.end && entry.offsets.end <= new.offsets.end
            };
            entry.blocks(&(base..end)) && !found.iter().any(remains)
        };
        let restored: Vec<_> = self
            .files
            .damage
            .entries()
            .iter()
            .filter(is_restored)
            .cloned()
            .collect();
        let dir = self.files.dir();
        if let Some(from) = restored.iter().filter_map(|entry| entry.unapplied_from).min() {
            // These stay stored until the state is rebuilt.
            let until = restored
                .iter()
                .map(|entry| entry.offsets.end)
                .fold(end, Offset::max);
            self.files
                .damage
                .replace(&dir, &(base..end), [found.clone(), restored].concat());
            while let Err(error) = self.rebuild_state(structure, from..until) {
                let changes = self.files.damage.changes();
                if suspected_segment(&error) <= Some(base)
                    || !self.locate_damage(structure, &error, changes)?
                {
                    return Err(error);
                }
            }
        }
        self.files.damage.replace(&dir, &(base..end), found);
        self.forget_verified(&segment);
        if has_unreadable {
            self.seal_unreadable(structure, &segment)?;
        }
        Ok(())
    }

    /// Whether a range above `offset` may hide a transaction marker. Not blocking.
    pub(super) fn may_hide_markers_above(&self, offset: Offset) -> bool {
        let hides =
            |entry: &DamageEntry| entry.unapplied_from.is_some() && entry.blocks(&(offset..UNBOUNDED));
        self.files.damage.entries().iter().any(hides)
    }

    /// The first offset in `offsets` of a transaction whose marker may be in a damaged range, and the error for reading
    /// it. Call it after the aborted transactions were looked up, which may have passed a range.
    pub(super) fn first_undecided(
        &self,
        offsets: Range<Offset>,
    ) -> Result<Option<(Offset, StorageError)>, StorageError> {
        let mut first: Option<(Offset, StorageError)> = None;
        for entry in self.files.damage.entries().iter() {
            let Some(from) = entry
                .unapplied_from
                .filter(|_| entry.blocks(&(offsets.start..UNBOUNDED)))
            else {
                continue;
            };
            let undecided = match entry.undecided_from {
                Some(undecided) => undecided,
                None => self.find_undecided(entry, from)?,
            };
            if undecided < first.as_ref().map_or(offsets.end, |(first, _)| *first) {
                first = Some((undecided.max(offsets.start), self.damaged(entry)));
            }
        }
        Ok(first)
    }

    fn find_undecided(&self, entry: &DamageEntry, unapplied_from: Offset) -> Result<Offset, StorageError> {
        let segment = self.segment_at(entry.offsets.start).0;
        let mut undecided = unapplied_from;
        if unapplied_from < entry.offsets.start || segment.may_hide_marker(entry)? {
            let producers = self.producers_as_of(unapplied_from)?;
            undecided = producers
                .open_transactions()
                .map(|open| open.first_offset)
                .fold(undecided, Offset::min);
        }
        self.files.damage.update_or_warn(&self.files.dir(), |entries| {
            if let Some(stored) = entries.iter_mut().find(|stored| *stored == entry) {
                stored.undecided_from = Some(undecided);
            }
        });
        Ok(undecided)
    }

    /// Forgets the ranges, or their parts, that are outside the log's segments.
    pub(super) fn forget_removed_damage(&self) {
        let (first, end) = (self.segments.load()[0].base(), self.log_end_offset());
        self.files.damage.update_or_warn(&self.files.dir(), |entries| {
            for entry in entries {
                entry.offsets = entry.offsets.start.max(first)..entry.offsets.end.min(end);
            }
        });
    }
}

/// The base offset of the segment whose file is corrupt, missing or too short according to `error`.
pub(super) fn suspected_segment(error: &StorageError) -> Option<Offset> {
    let path = match error {
        StorageError::Corrupt { path, .. } => path,
        StorageError::Io { path, source, .. }
            if matches!(
                source.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof
            ) =>
        {
            path
        }
        _ => return None,
    };
    let (base, kind) = FileKind::parse(path.file_name()?.to_str()?)?;
    (kind == FileKind::Log).then_some(base)
}
