//! A mirror's batches and leader epochs, wherever they are. The local log of a tiered mirror may be empty.

use std::ops::Range;

use protocol::{LeaderEpoch, Offset};
use storage::{ReadOutcome, ReadRequest};

use super::Partition;
use crate::PartitionReadError;

/// The size of one read, unless its first batch is larger.
const READ_BYTES: usize = 1 << 20;

/// The source's leader epochs in a mirror.
#[derive(Clone, Debug)]
pub struct MirrorEpochs {
    starts: Vec<(LeaderEpoch, Offset)>,
    end: Offset,
}

impl MirrorEpochs {
    /// The epoch of the record at `offset`.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.starts
            .iter()
            .rfind(|(_, start)| *start <= offset)
            .map(|&(epoch, _)| epoch)
    }

    /// The first offset of `epoch`.
    pub fn epoch_start(&self, epoch: LeaderEpoch) -> Option<Offset> {
        self.starts
            .iter()
            .find(|(known, _)| *known == epoch)
            .map(|&(_, start)| start)
    }

    /// The largest epoch that is at most `epoch`, and its end offset.
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let index = self.starts.iter().rposition(|(known, _)| *known <= epoch)?;
        Some((
            self.starts[index].0,
            self.starts.get(index + 1).map_or(self.end, |&(_, start)| start),
        ))
    }
}

impl Partition {
    /// The epoch of the last uploaded batch, if that ends at `end`.
    pub(super) fn uploaded_epoch_before(&self, end: Offset) -> Option<LeaderEpoch> {
        let pointer = self
            .tier_pointer()
            .filter(|pointer| pointer.has_remote_records() && pointer.end() == end)?;
        pointer.manifest.map(|manifest| LeaderEpoch(manifest.end_epoch))
    }

    /// Gives an empty log the epoch of the last uploaded batch. A mirror's leader starts no epoch of its own, and without any it
    /// would take its followers' logs for diverged ones.
    pub(super) fn continue_uploaded_epoch(&self) {
        let log = self.log();
        if log.latest_epoch().is_none()
            && let Some(epoch) = self.uploaded_epoch_before(log.log_end_offset())
        {
            log.assign_epoch_start(epoch, log.log_end_offset());
        }
    }

    /// Returns the epochs of the local and the remote records.
    pub async fn mirror_epochs(&self) -> Result<MirrorEpochs, PartitionReadError> {
        let log = self.log();
        let (start, end) = (log.log_start_offset(), log.log_end_offset());
        let mut starts = log.epochs_between(start, end);
        if let Some(pointer) = self
            .tier_pointer()
            .filter(|pointer| pointer.visible_start(start) < start)
        {
            let reader = self.remote_reader()?;
            starts.extend(reader.epochs(pointer).await?);
            starts.sort_unstable();
            starts.dedup_by_key(|(epoch, _)| *epoch);
        }
        Ok(MirrorEpochs { starts, end })
    }

    /// Reads the first batches that end in `range`, committed or not, and waits for the object store if only it has them.
    pub async fn read_mirrored(&self, range: Range<Offset>) -> Result<ReadOutcome, PartitionReadError> {
        let request = ReadRequest::new(range.clone(), READ_BYTES);
        let Some(pointer) = self.tier_pointer().filter(|_| self.is_only_remote(range.start)) else {
            let read = self
                .read_guarded(self.read_guard(), move |log| log.read(request))
                .await?;
            return read.map_err(|error| self.map_read_error(range.start, &error));
        };
        let reader = self.remote_reader()?;
        reader.download(pointer.clone(), range.start).await;
        Ok(reader
            .read_cached(&pointer, request)
            .ok_or(PartitionReadError::RemoteStorage)??
            .read)
    }
}
