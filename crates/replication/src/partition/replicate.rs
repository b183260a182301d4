//! The follower's side of replication: appending the leader's batches and truncating the log.

use std::sync::LazyLock;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use protocol::{LeaderEpoch, Offset, batch::BatchHeader};
use storage::{AppendError, AppendInfo, AppendMode, Log, StorageError};
use tokio::sync::oneshot;

use super::{ActionsAfterUnlock, Partition};
use crate::{
    FollowerSnapshot, LogPosition, PartitionState, ReplicationError, metric_names,
    state::{DivergedLog, TruncationPlan},
};

static REPLICATION_BYTES_IN: LazyLock<metrics::Counter> =
    LazyLock::new(|| metrics::counter!(metric_names::REPLICATION_BYTES_IN));

/// The size below which the result of a follower's append may wait for its flush. The replication stream needs the
/// results of larger appends at once, to return flow-control credit to the leader.
const SMALL_APPEND_BYTES: usize = 64 << 10;
/// The size below which an append that waits for a disk thread is copied out of its HTTP/2 frame.
const COPIED_APPEND_BYTES: usize = 8 << 10;

/// The result of a follower's append, and whether the replication stream must be woken for it.
pub(crate) enum ReplicatedAppendOutcome {
    /// The append succeeded on the calling thread, or a flush is about to notify the partition's listeners.
    NeedsNoWakeUp,
    Finished(Result<(), ReplicationError>),
}

impl ReplicatedAppendOutcome {
    fn on_calling_thread(result: Result<(), ReplicationError>) -> Self {
        if result.is_ok() {
            Self::NeedsNoWakeUp
        } else {
            Self::Finished(result)
        }
    }
}

impl Partition {
    /// Returns the replica's leader and log position, or `None` if it has no leader to fetch from now.
    pub fn following(&self) -> Option<FollowerSnapshot> {
        let awaited_write_limit = self.awaited_write_limit();
        let core = self.core.lock();
        let (leader, leader_epoch) = core.state.following().filter(|_| !core.is_checking_last_batch)?;
        Some(FollowerSnapshot {
            leader,
            leader_epoch,
            in_sync: core.state.is_in_sync_follower(),
            lacks_room: core.room.is_lacking() || core.offsets.log().full_disk().is_some(),
            position: self.including_remote(core.position()),
            compaction: core.state.compaction_progress(),
            awaited_write_limit,
        })
    }

    /// Appends batches from the leader of `leader_epoch` to a log that must end at `previous`, and applies the leader's
    /// high watermark and log start offset. If there are no batches and the log start offset does not advance, no disk
    /// work is needed.
    ///
    /// The append is queued immediately, so appends run in call order. The future resolves when the batches are
    /// written. Listeners of [`Partition::subscribe_append`] are notified when they are durable.
    pub fn append_replicated(
        &self,
        leader_epoch: LeaderEpoch,
        previous: Offset,
        batches: Bytes,
        high_watermark: Offset,
        log_start: Offset,
    ) -> impl Future<Output = Result<(), ReplicationError>> + Send + 'static + use<> {
        let (done, result) = oneshot::channel();
        let report = move |outcome| {
            // The caller may no longer wait.
            let _ = done.send(match outcome {
                ReplicatedAppendOutcome::NeedsNoWakeUp => Ok(()),
                ReplicatedAppendOutcome::Finished(result) => result,
            });
        };
        self.append_replicated_then(leader_epoch, previous, batches, high_watermark, log_start, report);
        async move { result.await.unwrap_or(Err(ReplicationError::Busy)) }
    }

    /// Like [`Partition::append_replicated`], but calls `report` when the batches are written. If the disk queue is full,
    /// `report` is dropped instead.
    pub(crate) fn append_replicated_then(
        &self,
        leader_epoch: LeaderEpoch,
        previous: Offset,
        batches: Bytes,
        high_watermark: Offset,
        log_start: Offset,
        report: impl FnOnce(ReplicatedAppendOutcome) + Send + 'static,
    ) {
        let log = self.log.load();
        let log_start = self.start_to_follow(leader_epoch, log_start, log.log_start_offset());
        let deletes_records = log_start > log.log_start_offset();
        if batches.is_empty() && !deletes_records {
            let applied = self.apply_high_watermark(leader_epoch, high_watermark);
            return report(ReplicatedAppendOutcome::on_calling_thread(applied));
        }
        if !deletes_records && let Some(claim) = self.claim_to_buffer(batches.len()) {
            let mut after = ActionsAfterUnlock::default();
            let appended = self.append_sent(
                AppendMode::NonBlocking,
                leader_epoch,
                previous,
                &batches,
                high_watermark,
                &mut after,
            );
            drop(claim);
            if !matches!(appended, Err(ReplicationError::Busy)) {
                after.nothing_to_acknowledge = appended.is_ok() && !after.durable_moved;
                self.run_deferred(after);
                return report(ReplicatedAppendOutcome::on_calling_thread(appended));
            }
        }
        let partition = self.this();
        let is_small = batches.len() < SMALL_APPEND_BYTES;
        // While it waits for the disk, a slice would keep the other partitions' batches of its frame in memory.
        let batches = if batches.len() < COPIED_APPEND_BYTES {
            Bytes::copy_from_slice(&batches)
        } else {
            batches
        };
        let counted = self.log().queue_append(batches.len());
        let job = move || {
            let mut after = ActionsAfterUnlock::default();
            let mut appended = partition.append_sent(
                AppendMode::Blocking,
                leader_epoch,
                previous,
                &batches,
                high_watermark,
                &mut after,
            );
            drop(counted);
            // A follower can free space on a full disk only by advancing its log start offset.
            if deletes_records && matches!(appended, Ok(()) | Err(ReplicationError::Exhausted)) {
                let followed = partition.follow_log_start(log_start);
                appended = appended.and(followed);
            }
            let log = partition.log.load();
            let awaits_flush = after.flush && log.durable_offset() < log.log_end_offset();
            // The stream has nothing to acknowledge before the flush, so only the flush wakes it.
            let is_quiet = awaits_flush && appended.is_ok() && !deletes_records && !after.durable_moved;
            after.nothing_to_acknowledge = is_quiet;
            // A flush that ended first would wake the stream before this result is there.
            report(if is_quiet && is_small {
                ReplicatedAppendOutcome::NeedsNoWakeUp
            } else {
                ReplicatedAppendOutcome::Finished(appended)
            });
            partition.run_deferred(after);
        };
        let _ = self.strand.submit(job);
    }

    fn apply_high_watermark(
        &self,
        epoch: LeaderEpoch,
        high_watermark: Offset,
    ) -> Result<(), ReplicationError> {
        self.update(|core, after| {
            core.state.check_follows(epoch)?;
            core.event(self, after, |state, facts| {
                state.on_leader_high_watermark(high_watermark, facts)
            });
            after.nothing_to_acknowledge = !after.moved;
            Ok(())
        })
    }

    /// Appends the leader's batches. Runs on the partition's serial executor. [`ReplicationError::Busy`] means that the
    /// append would block, and that nothing has changed.
    fn append_sent(
        &self,
        mode: AppendMode,
        epoch: LeaderEpoch,
        previous: Offset,
        batches: &[u8],
        high_watermark: Offset,
        after: &mut ActionsAfterUnlock,
    ) -> Result<(), ReplicationError> {
        let (removed_below, is_copy) = {
            let core = self.core.lock();
            core.state.check_follows(epoch)?;
            let log_end = core.offsets.end();
            if log_end != previous {
                return Err(ReplicationError::NotNext { previous, log_end });
            }
            // The batches that were in flight when the copy paused could fill the disk.
            if !batches.is_empty() && !self.has_room_to_copy(&core, batches.len() as u64) {
                return Err(ReplicationError::Exhausted);
            }
            (
                core.state.removal_bounds().removed_below,
                !core.state.is_in_sync_follower(),
            )
        };
        if previous < removed_below && self.log.load().removed_below() < removed_below {
            mode.check_may_block().map_err(|_| ReplicationError::Busy)?;
            let raised = self.log.load().raise_removed_below(removed_below);
            raised.map_err(|error| self.replica_error(&error.into()))?;
        }
        let appends = !batches.is_empty();
        let appended = if appends {
            check_epochs(batches, epoch)?;
            append_following(&self.log.load(), mode, previous, batches).map(|info| {
                REPLICATION_BYTES_IN.increment(info.bytes);
                if is_copy {
                    self.log.load().on_copied(info.bytes);
                }
                (after.flush, after.write) = (info.flush_due, info.is_staged);
                after.moved = true;
            })
        } else {
            Ok(())
        };
        if matches!(appended, Err(AppendError::WouldBlock)) {
            return Err(ReplicationError::Busy);
        }
        {
            let mut core = self.core.lock();
            match &appended {
                Ok(()) if appends => core.room.on_write(false),
                Err(AppendError::Storage(error)) if error.is_exhaustion() => core.room.on_write(true),
                Ok(()) | Err(_) => {}
            }
            if appends {
                core.state.on_replicated_append(epoch);
            }
            // Refresh after an error too, because some of the batches may be in the log.
            core.offsets.refresh(after);
            if core.state.check_follows(epoch).is_ok() {
                core.event(self, after, |state, facts| {
                    state.on_leader_high_watermark(high_watermark, facts)
                });
            }
        }
        appended.map_err(|error| self.replica_error(&error))
    }

    /// Advances the log start offset to the leader's, but not past this replica's high watermark.
    pub(super) fn follow_log_start(&self, log_start: Offset) -> Result<(), ReplicationError> {
        let target = log_start.min(self.core.lock().state.high_watermark());
        let log = self.log();
        if target <= log.log_start_offset() {
            return Ok(());
        }
        log.advance_log_start(target)
            .map_err(|error| self.replica_error(&AppendError::Storage(error)))?;
        let lacks_room = self.core.lock().room.is_lacking() || log.full_disk().is_some();
        // Frees the active segment too. If that fails, the next retention check tries again.
        if lacks_room && let Err(error) = log.delete_expired(None, target) {
            tracing::warn!(topic = %self.topic, partition = %self.tp.partition, %error, "cannot delete the segments below the log start offset");
        }
        Ok(())
    }

    /// Evicts a follower's older records from the page cache. Called after a flush.
    pub(super) fn evict_page_cache(&self) {
        self.log.load().evict_behind(self.follower_cache_bytes());
    }

    /// Returns how much of a follower's log stays in the page cache. Such a log is rarely read unless it is compacted,
    /// in which case the cleaner reads it, and so does a coordinator that takes over.
    fn follower_cache_bytes(&self) -> u64 {
        if self.log.load().config().compact {
            u64::MAX
        } else {
            self.shared.follower_cache_bytes.load(Ordering::Relaxed)
        }
    }

    pub(super) fn replica_error(&self, error: &AppendError) -> ReplicationError {
        tracing::warn!(topic = %self.topic, partition = %self.tp.partition, %error, "replication failed");
        match error {
            AppendError::Storage(storage) if storage.is_exhaustion() => ReplicationError::Exhausted,
            AppendError::Storage(StorageError::Corrupt { .. }) | AppendError::OffsetsExhausted => {
                self.storage_failed();
                crate::RoleError::Failed.into()
            }
            AppendError::Storage(_) => {
                // After an I/O error the log is either usable or marked as failed. In both cases the data was not
                // appended.
                self.storage_failed_if_dead();
                ReplicationError::Exhausted
            }
            AppendError::WouldBlock => ReplicationError::Busy,
            AppendError::Empty
            | AppendError::Batch(_)
            | AppendError::OffsetWentBack { .. }
            | AppendError::EpochWentBack { .. }
            | AppendError::Sequence(_)
            | AppendError::Transaction(_) => ReplicationError::Damaged,
        }
    }

    /// Truncates the log to the highest offset at which it can still match the leader's (KIP-101, KIP-279). `diverged`
    /// is the [`crate::FollowerFetchDecision::Diverged`] that the leader of `leader_epoch` returned for a fetch at `validated`. The
    /// next fetch either continues or diverges again at a lower offset.
    ///
    /// A log that no longer ends at `validated` is left unchanged. Within one leader epoch, any newer records came from
    /// that leader and may have been acknowledged.
    pub async fn truncate_for(
        &self,
        leader_epoch: LeaderEpoch,
        validated: LogPosition,
        diverged: (Option<LeaderEpoch>, Offset),
    ) -> Result<LogPosition, ReplicationError> {
        if let (None, leader_start) = diverged
            && self.keeps_last_copy(leader_start).await
        {
            return Err(ReplicationError::Busy);
        }
        let partition = self.this();
        let cut = self.strand.run(move || {
            partition.check_position(validated)?;
            partition.cut(leader_epoch, diverged)
        });
        cut.await.map_err(|_| ReplicationError::Busy)?
    }

    /// Empties the log and restarts it at the leader's log start offset, because the leader of `leader_epoch` has
    /// deleted the records that follow this replica's log end. A log that has reached `log_start` is left unchanged.
    pub async fn restart_at(
        &self,
        leader_epoch: LeaderEpoch,
        log_start: Offset,
    ) -> Result<LogPosition, ReplicationError> {
        let partition = self.this();
        let restarted = self.strand.run(move || {
            let log_end = partition.follower_end(leader_epoch)?;
            if log_end >= log_start {
                return Err(ReplicationError::Outdated { log_end });
            }
            tracing::warn!(
                topic = %partition.topic, partition = %partition.tp.partition, %log_end, %log_start,
                "the replica's log ends before the leader's log start offset; deleting it and restarting at that offset"
            );
            partition.make_room_for_restart(log_end);
            partition.restart(log_start)
        });
        restarted.await.map_err(|_| ReplicationError::Busy)?
    }

    /// A restart needs a little space, and retention frees none on followers. If this fails, the restart reports why.
    pub(super) fn make_room_for_restart(&self, log_end: Offset) {
        let log = self.log();
        if log.full_disk().is_some() {
            let _ = log.advance_log_start(log_end);
        }
    }

    /// Checks that the log still has the last epoch and end offset that the leader validated. Runs on the partition's
    /// serial executor.
    fn check_position(&self, validated: LogPosition) -> Result<(), ReplicationError> {
        let core = self.core.lock();
        let now = core.position();
        if (now.last_epoch, now.log_end) == (validated.last_epoch, validated.log_end) {
            Ok(())
        } else {
            Err(ReplicationError::Outdated { log_end: now.log_end })
        }
    }

    /// Truncates to where the log diverges from the leader's, in which `epoch` ends at `leader_end`. Runs on the
    /// partition's serial executor.
    fn cut(
        &self,
        leader_epoch: LeaderEpoch,
        (epoch, leader_end): (Option<LeaderEpoch>, Offset),
    ) -> Result<LogPosition, ReplicationError> {
        let start = self.log.load().log_start_offset();
        let end = self.follower_end(leader_epoch)?;
        let high_watermark = self.core.lock().state.high_watermark();
        let log = self.log();
        let own = DivergedLog {
            start,
            end,
            high_watermark,
            epoch_end: epoch.and_then(|epoch| Some(log.end_offset_for_epoch(epoch)?.1)),
            first_dirty: log.first_dirty_offset(),
            is_compacted: log.config().compact,
            has_remote_records: self
                .tier_pointer()
                .is_some_and(|pointer| pointer.has_remote_records()),
        };
        let TruncationPlan {
            target,
            leader_lacks_from,
            restart_at,
        } = own.plan(leader_epoch, (epoch, leader_end));
        self.release_diverged(leader_epoch, leader_lacks_from)?;
        if let Some(offset) = restart_at {
            tracing::warn!(
                topic = %self.topic,
                partition = %self.tp.partition,
                log_start = %start,
                log_end = %end,
                %target,
                "truncation cannot make this replica match the leader's log; deleting its records and replicating \
                 them again from scratch"
            );
            return self.restart(offset);
        }
        tracing::info!(topic = %self.topic, partition = %self.tp.partition, %end, %target, "truncating the log to match the leader");
        self.change_log(target, |log| log.truncate_to(target))
    }

    pub(super) fn restart(&self, at: Offset) -> Result<LogPosition, ReplicationError> {
        self.change_log(at, |log| log.truncate_fully_and_start_at(at))
    }

    /// Runs `change`, which truncates the log to `end`. The cached log offsets are lowered first, so that no decision
    /// uses offsets that are being removed, and are refreshed afterwards.
    pub(super) fn change_log(
        &self,
        end: Offset,
        change: impl FnOnce(&Log) -> Result<(), StorageError>,
    ) -> Result<LogPosition, ReplicationError> {
        self.update(|core, _| {
            debug_assert!(
                !core.pending.awaits_commit(),
                "a producer waits for removed records"
            );
            core.offsets.lower_to(end);
            core.tail.clear();
            core.saved.on_truncated();
            core.state.on_truncated(core.offsets.view());
        });
        let changed = change(&self.log.load());
        let position = self.update(|core, after| {
            (after.moved, after.high_watermark_moved) = (true, true);
            core.offsets.refresh(after);
            core.state.on_truncated(core.offsets.view());
            core.room
                .on_write(changed.as_ref().is_err_and(StorageError::is_exhaustion));
            core.event(self, after, PartitionState::on_log_progress);
            after.flush = core.offsets.needs_flush();
            core.position()
        });
        changed.map_err(|error| self.replica_error(&AppendError::Storage(error)))?;
        Ok(position)
    }
}

/// Checks that no batch has a later leader epoch than the leader that sent it. Otherwise a former leader that now
/// follows a new leader could forward the new leader's records, and this replica would append them after records that
/// the new leader does not have.
fn check_epochs(batches: &[u8], leader_epoch: LeaderEpoch) -> Result<(), ReplicationError> {
    let mut rest = batches;
    while !rest.is_empty() {
        let Ok(header) = BatchHeader::parse(rest) else {
            return Err(ReplicationError::Damaged);
        };
        if header.leader_epoch > leader_epoch {
            return Err(ReplicationError::LaterEpoch {
                found: header.leader_epoch,
                leader_epoch,
            });
        }
        rest = rest.get(header.size..).ok_or(ReplicationError::Damaged)?;
    }
    Ok(())
}

/// Appends the batches that follow `previous`. The source log may start inside a batch, because DeleteRecords works on
/// records. An empty log then stores the whole batch and sets its own start offset inside it.
pub(crate) fn append_following(
    log: &Log,
    mode: AppendMode,
    previous: Offset,
    batches: &[u8],
) -> Result<AppendInfo, AppendError> {
    let first = BatchHeader::parse(batches)?;
    let holds_previous = first.base_offset < previous && previous < first.next_offset();
    if !holds_previous || log.log_start_offset() != log.log_end_offset() {
        return log.append_as_follower_in(mode, batches);
    }
    mode.check_may_block()?;
    let times = log.append_times();
    log.truncate_fully_and_start_at(first.base_offset)?;
    log.adopt_append_times(&times);
    let info = log.append_as_follower_in(mode, batches)?;
    log.advance_log_start(previous)?;
    // `previous` was already reported as durable, and the durable offset never decreases without a truncation.
    log.flush()?;
    Ok(info)
}
