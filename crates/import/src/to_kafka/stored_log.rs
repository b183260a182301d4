//! Reads the bounds of the replicas in a cleanly closed log directory of Kafka's or Ottla's.

use std::path::{Path, PathBuf};

use protocol::{LeaderEpoch, Offset, TopicId};
use storage::format::checkpoint::{
    CLEANER_OFFSETS, LOG_START_OFFSETS, OffsetsByPartition, PartitionName, RECOVERY_POINTS,
};
use storage::format::epochs::EpochCache;
use storage::format::{EPOCH_CHECKPOINT_FILE, partition_metadata};

use super::inventory::LogBounds;
use crate::error::Result;
use crate::{files, segments};

/// A replica's directory and what its checkpoint files say about it.
#[derive(Clone, Debug)]
pub(super) struct StoredLog {
    pub(super) dir: PathBuf,
    pub(super) bounds: LogBounds,
    /// The checkpointed log start offset, which is below the bounds if the oldest segments are missing.
    pub(super) checkpointed_start: Offset,
    pub(super) epochs: EpochCache,
    pub(super) first_dirty: Option<Offset>,
    pub(super) bytes: u64,
}

/// The checkpoint files of a log directory. After a clean shutdown, a recovery point is the log end offset.
#[derive(Debug)]
pub(super) struct ClosedLogDir {
    pub(super) path: PathBuf,
    pub(super) ends: OffsetsByPartition,
    pub(super) starts: OffsetsByPartition,
    pub(super) first_dirty: OffsetsByPartition,
    /// Kafka's leader epochs at the time of the import, if this is an imported directory.
    pub(super) imported_epochs: OffsetsByPartition,
}

impl ClosedLogDir {
    pub(super) fn read(path: &Path) -> Result<Self> {
        Ok(Self {
            path: path.to_owned(),
            ends: files::read_checkpoint(path, RECOVERY_POINTS)?,
            starts: files::read_checkpoint(path, LOG_START_OFFSETS)?,
            first_dirty: files::read_checkpoint(path, CLEANER_OFFSETS)?,
            imported_epochs: files::read_checkpoint(path, files::IMPORTED_EPOCHS_FILE)?,
        })
    }

    /// The replica of this partition, if the directory has one with this topic id.
    pub(super) fn log(&self, name: &PartitionName, topic_id: TopicId) -> Result<Option<StoredLog>> {
        let dir = self.path.join(files::dir_name(name));
        if partition_metadata::load(&dir)? != Some(topic_id) {
            return Ok(None);
        }
        let segments = segments::list(&dir)?;
        let end = match self.ends.get(name) {
            Some(&end) => end,
            None => segments::end_offset(&dir, "Start the broker, and stop it cleanly")?,
        };
        let first = segments.first().map(|segment| segment.base);
        let start = first.max(self.starts.get(name).copied()).unwrap_or_default();
        let text = files::read(&dir.join(EPOCH_CHECKPOINT_FILE))?.unwrap_or_default();
        let epochs = EpochCache::from_text(&String::from_utf8_lossy(&text)).unwrap_or_default();
        let epoch = epochs.epoch_at(Offset(end.get() - 1)).map(LeaderEpoch::get);
        Ok(Some(StoredLog {
            dir,
            bounds: LogBounds {
                start: start.min(end).get(),
                end: end.get(),
                epoch,
            },
            epochs,
            checkpointed_start: self.starts.get(name).copied().unwrap_or(start),
            first_dirty: self.first_dirty.get(name).copied(),
            bytes: segments.iter().map(|segment| segment.bytes).sum(),
        }))
    }
}
