//! The records that a replica keeps only because the topic's Iceberg table has not read them.

use std::ops::Range;
use std::time::Duration;

use protocol::Offset;
use storage::StorageError;

use super::Partition;

impl Partition {
    /// The offset from which cleanup must keep the records for a table. It is above every offset if there is none.
    pub fn held_for_table_from(&self) -> Offset {
        self.shared.image.load().held_for_table_from(self.tp)
    }

    /// The offsets that the table has not read, and that cleanup would otherwise remove now. Blocks on the disk.
    pub fn held_for_table(&self) -> Result<Option<Range<Offset>>, StorageError> {
        let (image, log, offsets) = (self.shared.image.load_full(), self.log(), self.offsets());
        let from = image.tiering.table_offset(self.tp).max(offsets.log_start);
        if from >= offsets.high_watermark {
            return Ok(None);
        }
        let mut end = self
            .shared
            .logs
            .removable_end(&log, from, offsets.high_watermark)?;
        if image.mirrors.follows_source_retention(self.tp.topic_id) {
            // Only the leader knows the source's log start offset, so any sealed segment may be waiting.
            end = end.max(Some(log.active_base_offset().min(offsets.high_watermark)));
        }
        Ok(end.filter(|&end| end > from).map(|end| from..end))
    }

    /// Applies retention to a released hold at once, because some replica's disk is low and the next check may be minutes
    /// away. With `is_disk_low`, the files do not wait for `file.delete.delay.ms` either. Blocks on the disk.
    pub fn delete_released(&self, is_disk_low: bool) -> Result<(), StorageError> {
        let log = self.log();
        if let Some(bounds) = self.cleanup_bounds() {
            self.shared.logs.delete_expired(&log, bounds.delete_below)?;
        }
        if is_disk_low {
            log.remove_deleted_after(Duration::ZERO);
        }
        Ok(())
    }
}
