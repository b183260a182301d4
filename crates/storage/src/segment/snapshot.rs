//! The producer snapshot at a segment's base offset.

use protocol::Offset;

use super::Segment;
use crate::error::StorageError;
use crate::format::{FileKind, producer_snapshot};
use crate::fs::{disk, read::read_verifiable};
use crate::producers::ProducerState;

impl Segment {
    /// The producers when the segment began, unless their snapshot is missing or damaged.
    pub(crate) fn stored_producers(&self) -> Option<ProducerState> {
        let snapshot = read_verifiable(&self.path(FileKind::ProducerSnapshot)).ok()??;
        ProducerState::from_snapshot(&snapshot).ok()
    }

    /// Durably replaces the snapshot.
    pub(crate) fn replace_producers(&self, producers: &ProducerState) -> Result<(), StorageError> {
        disk::replace_durably(
            &self.path(FileKind::ProducerSnapshot),
            &producers.snapshot_bytes(),
        )?;
        *self.stable_at_base.lock() = Some(self.stable_offset_of(producers));
        Ok(())
    }

    /// Removes the snapshots that checkpoints and clean shutdowns have left between the base offset and `end`.
    pub(crate) fn remove_inner_snapshots(&self, end: Offset) -> Result<(), StorageError> {
        producer_snapshot::remove_snapshots(&self.files.dir(), |offset| self.base < offset && offset < end)
    }

    /// The last stable offset at the time when the segment was created. Every transaction that began below that offset
    /// ended before this segment. `None` if there is no producer snapshot at the segment's base offset.
    pub(crate) fn stable_at_base(&self) -> Option<Offset> {
        self.stable_at_base_in_memory().or_else(|| {
            let stable = self.stable_offset_of(&self.stored_producers()?);
            Some(*self.stable_at_base.lock().get_or_insert(stable))
        })
    }

    /// [`Segment::stable_at_base`], if it was read before. Not blocking.
    pub(crate) fn stable_at_base_in_memory(&self) -> Option<Offset> {
        *self.stable_at_base.lock()
    }

    fn stable_offset_of(&self, producers: &ProducerState) -> Offset {
        let open = producers.open_transactions().map(|open| open.first_offset);
        open.fold(self.base, Offset::min)
    }
}
