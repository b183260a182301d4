//! Mirror partitions. The leader appends another cluster's batches unchanged, and every replica truncates its log when
//! the metadata says so.

use std::path::PathBuf;

use bytes::Bytes;
use metadata::mirrors::WriteAccess;
use protocol::batch::BatchHeader;
use protocol::grpc::v1::MirrorTruncation;
use protocol::{LeaderEpoch, Offset};
use storage::{AppendError, ReadRequest, StorageError, StrayReason};
use tokio::sync::oneshot;

use super::{ActionsAfterUnlock, Partition, append_following};
use crate::{AppendResult, MirrorAppendError, PartitionAppendError, PartitionState, RoleError};

/// A consistent view of the leader of a partition that belongs to a mirror link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirrorPosition {
    /// This cluster's leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// Who may append in that epoch.
    pub access: WriteAccess,
    /// The log start offset, which includes the records in tiered storage.
    pub log_start: Offset,
    /// The log end offset, from which copying continues.
    pub log_end: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The source's leader epoch in the last batch, if the log has one.
    pub last_epoch: Option<LeaderEpoch>,
    /// Whether every assigned replica has fetched in this leader epoch.
    pub all_followers_fetched: bool,
}

/// Resolves when mirrored batches are committed, or when the leader can no longer tell.
pub type MirrorCommit = oneshot::Receiver<Result<AppendResult, PartitionAppendError>>;

/// A copy of the end of a mirror's log, made before a truncation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedRecords {
    /// The directory of the stray replica that holds the copy.
    pub path: PathBuf,
    /// The offset of the first record.
    pub first_offset: Offset,
    /// The offset after the last record.
    pub end_offset: Offset,
}

impl Partition {
    /// Returns the leader's position, or an error if this replica is not the leader.
    pub fn mirror_position(&self) -> Result<MirrorPosition, RoleError> {
        let core = self.core.lock();
        let view = core.offsets.view();
        Ok(MirrorPosition {
            leader_epoch: core.state.check_append(None)?,
            access: core.state.write_access(),
            log_start: self.visible_start(view.start).min(view.end),
            log_end: view.end,
            high_watermark: core.state.high_watermark().max(view.start),
            last_epoch: core
                .offsets
                .last_epoch()
                .or_else(|| self.uploaded_epoch_before(view.end)),
            all_followers_fetched: core.state.all_followers_fetched()?,
        })
    }

    /// Appends the batches that the source returned for a fetch at `position`. Their checksums and the order of their
    /// offsets and epochs are validated, but no limit that applies to producers.
    ///
    /// The append is queued immediately. The future resolves when the batches are written.
    pub fn append_mirrored(
        &self,
        position: MirrorPosition,
        batches: Bytes,
    ) -> impl Future<Output = Result<MirrorCommit, MirrorAppendError>> + Send + use<> {
        let (done, result) = oneshot::channel();
        let partition = self.this();
        let counted = self.log().queue_append(batches.len());
        // If the queue is full, the job and its sender are dropped.
        let _ = self.strand.submit(move || {
            let mut after = ActionsAfterUnlock::default();
            let appended = partition.append_mirrored_now(position, batches, &mut after);
            drop(counted);
            partition.run_deferred(after);
            // The fetcher may have stopped.
            let _ = done.send(appended);
        });
        async move { result.await.unwrap_or(Err(MirrorAppendError::Busy)) }
    }

    /// Runs on the partition's serial executor.
    fn append_mirrored_now(
        &self,
        position: MirrorPosition,
        batches: Bytes,
        after: &mut ActionsAfterUnlock,
    ) -> Result<MirrorCommit, MirrorAppendError> {
        // Replicas with older batches than the last `ottla partitions recover` would be taken for superseded ones.
        let reset = self.shared.image.load().log_resets.get(&self.tp).copied();
        let last_epoch = highest_epoch(&batches, reset.unwrap_or(LeaderEpoch::ZERO))?;
        self.check_mirror_position(position, last_epoch)?;
        let log = self.log.load();
        let appended = append_following(&log, storage::AppendMode::Blocking, position.log_end, &batches);
        let (reply, commit) = oneshot::channel();
        {
            let mut core = self.core.lock();
            // After an error, some of the batches may be in the log too.
            core.offsets.refresh(after);
            after.flush = appended
                .as_ref()
                .map_or_else(|_| core.offsets.needs_flush(), |info| info.flush_due);
            // The broker may have resigned its leaderships during the write.
            if let (Ok(info), Ok(_)) = (&appended, core.state.check_append(Some(position.leader_epoch))) {
                let result = AppendResult {
                    base_offset: info.first_offset,
                    log_append_time: None,
                    log_start_offset: info.log_start_offset,
                };
                core.pending.wait_for_commit(info.next_offset, result, reply);
            }
            core.event(self, after, PartitionState::on_log_progress);
        }
        match appended {
            Ok(_) => Ok(commit),
            Err(AppendError::Storage(error)) => {
                self.storage_failed_if_dead();
                Err(MirrorAppendError::Storage(error.to_string()))
            }
            Err(error) => Err(MirrorAppendError::InvalidBatch(error.to_string())),
        }
    }

    /// Checks that the leader is still at `position` and may append batches of `batch_epoch`.
    fn check_mirror_position(
        &self,
        position: MirrorPosition,
        batch_epoch: Option<LeaderEpoch>,
    ) -> Result<(), MirrorAppendError> {
        let core = self.core.lock();
        core.state
            .check_mirror_append(position.leader_epoch, batch_epoch)?;
        if self.may_be_behind_store() {
            Err(MirrorAppendError::BehindStore)
        } else if core.offsets.end() == position.log_end {
            Ok(())
        } else {
            Err(MirrorAppendError::Outdated)
        }
    }

    /// Moves a log that has never had a record to the source's log start offset. Any other log is left unchanged,
    /// because moving it would skip records.
    pub async fn start_mirror_at(
        &self,
        position: MirrorPosition,
        offset: Offset,
    ) -> Result<(), MirrorAppendError> {
        let partition = self.this();
        let started = self.strand.run(move || {
            partition.check_mirror_position(position, None)?;
            if position.log_end != Offset::ZERO {
                return Err(MirrorAppendError::Outdated);
            }
            let restarted = partition.restart(offset);
            restarted
                .map(drop)
                .map_err(|error| MirrorAppendError::Storage(error.to_string()))
        });
        started.await.map_err(|_| MirrorAppendError::Busy)?
    }

    /// Copies the records from `offset` on to a stray replica, and returns `None` if there are none. The partition must
    /// be frozen for a truncation in the leader epoch of `position`. Blocking.
    pub fn save_diverged_records(
        &self,
        position: MirrorPosition,
        offset: Offset,
    ) -> Result<Option<SavedRecords>, MirrorAppendError> {
        if position.access != WriteAccess::FrozenMirror {
            return Err(MirrorAppendError::NotMirroring);
        }
        let first_offset = offset.max(position.log_start);
        if first_offset >= position.log_end {
            return Ok(None);
        }
        let read = |log: &storage::Log, request: ReadRequest| {
            if !self.is_only_remote(request.from) {
                return log.read(request);
            }
            let read =
                tokio::runtime::Handle::current().block_on(self.read_mirrored(request.from..request.upper));
            read.map_err(|error| {
                StorageError::io("download the records of", &log.dir())(std::io::Error::other(error))
            })
        };
        let saved = self.shared.logs.save_records(
            self.tp,
            first_offset..position.log_end,
            StrayReason::Diverged,
            read,
        );
        Ok(Some(SavedRecords {
            path: saved.map_err(|error| MirrorAppendError::Storage(error.to_string()))?,
            first_offset,
            end_offset: position.log_end,
        }))
    }

    /// Makes the truncation that the metadata orders for leader epoch `epoch`, before the replica takes its role in
    /// that epoch. Repeating it changes nothing, because nothing is appended in such an epoch. Runs on the partition's
    /// serial executor.
    pub(super) fn truncate_mirror(&self, truncation: MirrorTruncation, epoch: LeaderEpoch) {
        let target = Offset(if truncation.discard_all {
            0
        } else {
            truncation.offset
        });
        let end = self.update(|core, after| {
            let is_new =
                core.state.leader_epoch() < Some(epoch) && !matches!(core.state.role(), crate::Role::Failed);
            if !truncation.saved || !is_new || core.offsets.end() <= target {
                return None;
            }
            core.state.retire();
            core.fail_pending_requests(RoleError::NotLeader, after);
            Some(core.offsets.end())
        });
        let Some(end) = end else { return };
        tracing::warn!(topic = %self.topic, partition = %self.tp.partition, %end, %target, "truncating the mirror to match its source");
        let truncated = if truncation.discard_all || target < self.log.load().log_start_offset() {
            self.restart(Offset::ZERO)
        } else {
            self.change_log(target, |log| log.truncate_to(target))
        };
        if truncated.is_err() {
            // The replica must not fetch in this epoch, because that tells the leader that it has been truncated.
            self.storage_failed();
        }
    }
}

/// Returns the highest leader epoch of whole batches, and checks that none is below `lowest`.
fn highest_epoch(batches: &[u8], lowest: LeaderEpoch) -> Result<Option<LeaderEpoch>, MirrorAppendError> {
    let (mut rest, mut highest) = (batches, None);
    while !rest.is_empty() {
        let header =
            BatchHeader::parse(rest).map_err(|error| MirrorAppendError::InvalidBatch(error.to_string()))?;
        if header.leader_epoch < lowest {
            return Err(MirrorAppendError::InvalidBatch(format!(
                "the batch at offset {} has leader epoch {}, but the lowest that this partition accepts is {lowest}",
                header.base_offset, header.leader_epoch
            )));
        }
        highest = highest.max(Some(header.leader_epoch));
        rest = &rest[header.size..];
    }
    Ok(highest)
}
