//! Keeps the log's [first batches](crate::first_batches) current, and rejects segment files of other logs.

use std::{fs::File, path::Path};

use protocol::{Offset, batch::BatchHeader};

use super::StructureGuard;
use crate::error::StorageError;
use crate::first_batches::BatchOrigin;
use crate::format::FileKind;
use crate::log::Log;

impl Log {
    /// Rejects the file of the segment that holds `offset` if it is another log's, and otherwise records its first batch.
    pub(in crate::log) fn check_origin(
        &self,
        structure: &StructureGuard<'_>,
        offset: Offset,
        open: fn(&Path) -> Result<File, StorageError>,
    ) -> Result<(), StorageError> {
        let segment = self.segment_at(offset).0;
        let file = open(&segment.path(FileKind::Log))?;
        if segment.is_from_other_log(&file) {
            return self.inspect(structure, offset);
        }
        // A batch in a stored range may be a marker that a skip wrote, and the checksum does not cover the epoch.
        let is_trusted = |header: &BatchHeader| {
            !self.is_in_stored_range(header.base_offset)
                && self.epoch_at(header.last_offset()) == Some(header.leader_epoch)
        };
        let unrecorded = segment.first_batch_from(&file, BatchOrigin::Unrecorded);
        if let Some(header) = unrecorded.filter(is_trusted) {
            self.files.first_batches.record(&header);
        }
        Ok(())
    }

    /// Rejects the file of the segment at `base` if it is another log's, and returns whether it did.
    pub(super) fn reject_if_from_other_log(
        &self,
        structure: &StructureGuard<'_>,
        base: Offset,
    ) -> Result<bool, StorageError> {
        let segment = self.segment_at(base).0;
        if !segment.has_file_of_other_log() {
            return Ok(false);
        }
        self.seal(structure, &segment)?;
        segment.reject_file()?;
        self.list_segment(structure, base)?;
        Ok(true)
    }

    /// Forgets the first batches that a repair or a skip is about to replace with different ones.
    pub(in crate::log) fn forget_replaced_first_batches(&self, new: &[BatchHeader]) {
        let first_batches = &self.files.first_batches;
        for header in new {
            if first_batches.origin(header) == BatchOrigin::OtherLog {
                first_batches.forget(&self.files.dir(), header.base_offset..header.next_offset());
            }
        }
    }

    /// Stores the first batches of the log's present and missing segments, and forgets the others.
    pub(in crate::log) fn store_first_batches(&self) {
        if self.is_alone {
            return;
        }
        self.files.first_batches.store(&self.files.dir(), |offset| {
            offset >= self.log_end_offset()
                || self.segment_at(offset).0.base() == offset
                || self.is_in_stored_range(offset)
        });
    }

    fn is_in_stored_range(&self, offset: Offset) -> bool {
        let entries = self.files.damage.entries();
        entries.iter().any(|entry| entry.offsets.contains(&offset))
    }
}
