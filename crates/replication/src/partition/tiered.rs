//! A replica of a tiered partition: evicting local records, and continuing a log from the tiered end.
//!
//! The log holds only the local records, and the leader replicates its start offset as for any other partition. The
//! records below it are found through the partition's [`TierPointer`] in the metadata. No election truncates
//! tiered records, so a log that ends below the tiered end restarts there. The records that the store does not have with
//! the same bytes are first copied to a stray replica.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use metadata::configs::SCHEMAS_TOPIC;
use metadata::tiering::TierPointer;
use protocol::batch::{BatchHeader, EndMarker, TransactionOutcome};
use protocol::{CoordinatorEpoch, LeaderEpoch, Offset, ProducerId, wall_ms};
use storage::{Log, ProducerState, ReadRequest, StorageError, StrayReason};
use tokio::time::Instant;

use super::{ActionsAfterUnlock, Partition, RoleAssignment, missed_markers::append_marker};
use crate::{
    LogPosition, PartitionEffects, PartitionReadError, ReplicationError, Role, RoleError, TieredEnd,
};

/// The maximum `segment.bytes` of a tiered log. It is also the size of the uploaded objects, and the amount of uploaded
/// data that an outdated follower still copies instead of skipping it.
pub const TIERED_SEGMENT_BYTES: u32 = 128 << 20;

/// The pause after which an unfinished check before a skip begins again.
const SKIP_CHECK_LIFETIME: Duration = Duration::from_secs(120);

/// A leader's log, with its offsets at one moment.
#[derive(Clone, Debug)]
pub struct LeaderLogView {
    /// The log.
    pub log: Arc<Log>,
    /// The log's truncation counter. While it is unchanged, so are the records below `stable`.
    pub generation: u64,
    /// The leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The local log's start offset.
    pub start: Offset,
    /// The last stable offset.
    pub stable: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The log end offset.
    pub end: Offset,
    /// Whether the disk of this replica or of a follower is full.
    pub lacks_room: bool,
}

/// The transactions that span the tiered end, and their outcomes, as the last uploaded segment records them.
#[derive(Clone, Debug, Default)]
pub struct TieredOutcomes {
    /// The producers at the tiered end, including all whose transactions are open there.
    pub open: ProducerState,
    /// The open transactions that aborted. The others committed.
    pub aborted: Vec<ProducerId>,
}

/// How much of a log that must restart is in the store.
#[derive(Clone, Copy, Debug)]
pub struct StoredRecords {
    /// The store has the same records below this offset, unless they are deleted.
    pub below: Offset,
    /// Whether a later leader has uploaded records in place of the others. A follower would have truncated them too.
    pub is_rest_replaced: bool,
}

/// The way in which a new leader's log disagrees with tiered storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TierMismatch {
    /// The log is shorter or has other records, and must restart at this offset.
    Records(Offset),
    /// The log lacks the markers of transactions whose records have been uploaded.
    Markers,
}

fn superseded_from(log: &Log, pointer: &TierPointer) -> Option<Offset> {
    pointer.superseded_from(log.log_start_offset(), log.log_end_offset())
}

/// Compares a log with the pointer. Only an unclean election, lost writes, a restore or a claim causes a mismatch.
fn mismatch(log: &Log, pointer: &TierPointer) -> Result<Option<TierMismatch>, StorageError> {
    let end = pointer.evictable_below();
    if log.log_end_offset() < end || superseded_from(log, pointer).is_some() {
        return Ok(Some(TierMismatch::Records(end)));
    }
    let Some(manifest) = pointer.manifest.as_ref().filter(|_| pointer.has_remote_records()) else {
        return Ok(None);
    };
    let (last, epoch) = (Offset(end.0 - 1), LeaderEpoch(manifest.end_epoch));
    if log.log_start_offset() < end && log.epoch_at(last) != Some(epoch) {
        // The epoch cache is derived data, so only the batch itself justifies discarding the log.
        let read = log.read(ReadRequest::new(last..log.log_end_offset(), 1))?;
        let header = BatchHeader::parse(&read.bytes).ok();
        let differs = |header: BatchHeader| {
            if header.base_offset <= last {
                (header.leader_epoch, header.next_offset()) != (epoch, end)
            } else {
                // Compaction removed the batch from this replica before the log was tiered.
                header.leader_epoch < epoch
            }
        };
        if header.is_some_and(differs) {
            return Ok(Some(TierMismatch::Records(end)));
        }
    }
    let open = log.open_transactions();
    let lacks_markers = open.first().is_some_and(|oldest| oldest.first_offset < end);
    Ok(lacks_markers.then_some(TierMismatch::Markers))
}

impl Partition {
    /// Returns the partition's pointer in this broker's metadata, or `None` if its topic is not tiered.
    pub fn tier_pointer(&self) -> Option<TierPointer> {
        self.shared.image.load().tiering.pointer(self.tp)
    }

    /// Whether the partition accepts no writes, because the store may have other records at the next offsets.
    pub(super) fn may_be_behind_store(&self) -> bool {
        let reader = self.shared.tier.reader.get();
        reader.is_some_and(|reader| reader.may_be_ahead_of(self.tp)) && self.tier_pointer().is_some()
    }

    /// Copies the records from `from` on to a stray replica, because the store does not have them. Blocking.
    fn save_unstored(&self, from: Offset) -> Result<(), ReplicationError> {
        let end = self.log().log_end_offset();
        if from < end {
            let saved = self
                .shared
                .logs
                .save_records(self.tp, from..end, StrayReason::Diverged, Log::read);
            let path = saved.map_err(|error| self.replica_error(&error.into()))?;
            tracing::error!(
                topic = %self.topic, partition = %self.tp.partition, %from, %end, path = %path.display(),
                "the object store does not have the same records at these offsets; they leave the partition, and are kept in a stray replica"
            );
        }
        Ok(())
    }

    /// Moves the records that a claim has replaced to a stray replica, unless the replica is still in a leader epoch of
    /// its own. Runs on the partition's serial executor.
    pub(super) fn set_aside_superseded_records(&self) {
        let pointer = self.tier_pointer();
        if let Some(from) = pointer.and_then(|pointer| superseded_from(&self.log(), &pointer))
            && !matches!(self.core.lock().state.role(), Role::Leader(_) | Role::Resigned(_))
        {
            // A failure is logged. The next assignment tries again, and the replica does not lead with these records.
            let _ = self
                .save_unstored(from)
                .and_then(|()| self.change_log(from, |log| log.truncate_to(from)));
        }
    }

    /// Returns the first offset that consumers can read if the local log starts at `local_start`.
    pub(super) fn visible_start(&self, local_start: Offset) -> Offset {
        self.tier_pointer()
            .map_or(local_start, |pointer| pointer.visible_start(local_start))
    }

    /// Whether `offset` is below both the local log and the tiered end.
    pub fn is_only_remote(&self, offset: Offset) -> bool {
        let start = self.log.load().log_start_offset();
        offset < start
            && self
                .tier_pointer()
                .is_some_and(|pointer| pointer.has_remote_records() && offset < pointer.end())
    }

    /// Returns the position that a follower reports. It lacks no records if tiered storage has those below its log.
    pub(super) fn including_remote(&self, mut position: LogPosition) -> LogPosition {
        if self
            .tier_pointer()
            .is_some_and(|pointer| pointer.precedes(position.log_start))
        {
            position.log_start = Offset::ZERO;
        }
        position
    }

    /// Whether a follower whose log ends at `follower_end` restarts at the tiered end instead of copying up to it.
    pub(super) fn follower_skips_to_tiered_end(&self, follower_end: Offset) -> bool {
        let Some(pointer) = self.tier_pointer().filter(|pointer| follower_end < pointer.end()) else {
            return false;
        };
        let log = self.log.load();
        let start = log.log_start_offset();
        let is_far_behind = || {
            follower_end == Offset::ZERO
                || log.bytes_between(follower_end, pointer.end()) > TIERED_SEGMENT_BYTES.into()
        };
        // The schema registry must not depend on the store.
        let may_skip =
            self.shared.tier.followers_skip.load(Ordering::Relaxed) && self.topic.as_str() != SCHEMAS_TOPIC;
        let must_copy = || {
            let below = self.shared.tier.copied_below.lock().get(&self.tp).copied();
            below.is_some_and(|below| follower_end < below)
        };
        pointer.precedes(start) && (follower_end < start || may_skip && is_far_behind() && !must_copy())
    }

    /// Whether the store may have lost records that the leader still has. A reassignment would then delete their last copy.
    /// It fails while the check is unfinished, and the follower's next request continues it.
    async fn has_last_copy(&self, pointer: &TierPointer) -> Result<bool, PartitionReadError> {
        let (start, tier) = (self.log().log_start_offset(), &self.shared.tier);
        let Some(reader) = tier.reader.get().filter(|_| start < pointer.end()) else {
            return Ok(false);
        };
        let image = self.shared.image.load_full();
        // During a known outage, new replicas start copying without waiting for the check.
        if !reader.may_be_cluster_store() || !image.can_use_store(self.shared.broker) {
            return Ok(true);
        }
        // Replacing a follower must stay fast. The leader keeps its copy, and reads it back before it evicts or leaves.
        let leader_stays = image.partition(self.tp).is_some_and(|known| {
            !known.removing.contains(&self.shared.broker) && known.adding.len() <= known.removing.len()
        });
        if leader_stays && self.log().bytes_between(start, pointer.end()) > TIERED_SEGMENT_BYTES.into() {
            return Ok(reader.may_lack_objects(pointer.clone(), start).await);
        }
        let from = {
            let mut checks = tier.skip_checks.lock();
            checks.retain(|_, (_, at)| at.elapsed() < SKIP_CHECK_LIFETIME);
            checks
                .get(&self.tp)
                .map_or(start, |&(reached, _)| reached.max(start))
        };
        match reader.intact_below(pointer.clone(), from..pointer.end()).await {
            Some(reached) if reached < pointer.end() => {
                tier.skip_checks.lock().insert(self.tp, (reached, Instant::now()));
                Err(PartitionReadError::NotAvailable)
            }
            finished => {
                tier.skip_checks.lock().remove(&self.tp);
                Ok(finished.is_none())
            }
        }
    }

    /// Returns the state with which a follower in leader epoch `epoch` continues after the uploaded records.
    pub async fn tiered_end(&self, epoch: LeaderEpoch) -> Result<TieredEnd, PartitionReadError> {
        let read_guard = {
            let core = self.core.lock();
            core.state.check_append(Some(epoch))?;
            self.read_guard()
        };
        let pointer = self.tier_pointer().filter(TierPointer::has_remote_records);
        let pointer = pointer.ok_or(PartitionReadError::NotAvailable)?;
        let mut offset = pointer.end();
        if self.has_last_copy(&pointer).await? {
            self.shared.tier.copied_below.lock().insert(self.tp, offset);
            offset = offset.min(self.log().log_start_offset());
        }
        let read = self
            .read_guarded(read_guard, move |log| log.producers_at(offset))
            .await?;
        let producers = read.map_err(|error| self.map_read_error(offset, &error))?;
        Ok(TieredEnd { offset, producers })
    }

    /// Empties a follower's log and restarts it at the tiered end of the leader of `epoch`. A log that has reached that
    /// offset is left unchanged.
    pub async fn skip_tiered(&self, epoch: LeaderEpoch) -> Result<LogPosition, ReplicationError> {
        let following = self.core.lock().state.following();
        let (leader, _) = following.ok_or(RoleError::NotLeader)?;
        // Such a replica would count as a copy of records that it cannot read. The broker reports why.
        if !self
            .shared
            .tier
            .reader
            .get()
            .is_some_and(|reader| reader.may_be_cluster_store())
        {
            return Err(ReplicationError::UnknownTieredEnd);
        }
        let leaders = self
            .shared
            .tier
            .peers
            .get()
            .ok_or(ReplicationError::UnknownTieredEnd)?;
        let TieredEnd { offset, producers } = leaders.tiered_end(leader, self.tp, epoch).await.map_err(|error| {
            tracing::warn!(topic = %self.topic, partition = %self.tp.partition, %leader, %error, "cannot get the tiered end from the leader; will retry");
            ReplicationError::UnknownTieredEnd
        })?;
        if self.log().log_end_offset() < offset && self.keeps_last_copy(offset).await {
            return Err(ReplicationError::Busy);
        }
        let partition = self.this();
        let restarted = self.strand.run(move || {
            let log_end = partition.follower_end(epoch)?;
            if log_end >= offset {
                return Err(ReplicationError::Outdated { log_end });
            }
            // Until this broker's metadata shows the upload, the leader would take the log for an incomplete one.
            if !partition.tier_pointer().is_some_and(|pointer| pointer.precedes(offset)) {
                return Err(ReplicationError::UnknownTieredEnd);
            }
            tracing::info!(topic = %partition.topic, partition = %partition.tp.partition, %log_end, %offset, "skipping the records in tiered storage");
            partition.make_room_for_restart(log_end);
            partition.change_log(offset, |log| log.restart_with_producers(offset, producers))
        });
        restarted.await.map_err(|_| ReplicationError::Busy)?
    }

    /// Returns the leader's log and offsets, or `None` if this replica does not lead. It is also `None` without a
    /// controller, which pauses uploads, evictions and backups.
    pub fn leader_log(&self) -> Option<LeaderLogView> {
        if self.shared.lacks_controller() {
            return None;
        }
        let core = self.core.lock();
        let (leader, log) = (core.state.leader().ok()?, self.log());
        let view = core.offsets.view();
        let high_watermark = core.state.high_watermark().max(view.start);
        Some(LeaderLogView {
            generation: log.generation(),
            leader_epoch: leader.epoch(),
            start: view.start,
            stable: log.last_stable_offset(high_watermark),
            high_watermark,
            end: view.end,
            lacks_room: leader.has_follower_without_room() || log.full_disk().is_some(),
            log,
        })
    }

    /// Deletes the leader's local records below `offset`, as far as this broker's metadata shows them as uploaded or
    /// deleted. The followers then delete theirs. Blocks on the disk.
    pub fn evict_below(&self, offset: Offset) -> Result<(), StorageError> {
        let (Some(view), Some(pointer)) = (self.leader_log(), self.tier_pointer()) else {
            return Ok(());
        };
        let offset = offset.min(view.high_watermark).min(pointer.evictable_below());
        if offset <= view.start || superseded_from(&view.log, &pointer).is_some() {
            return Ok(());
        }
        // The active segment can be deleted only after a roll. On a full disk that may fail, and the rest must go anyway.
        let rolled = if offset == view.end {
            view.log.roll(wall_ms())
        } else {
            Ok(())
        };
        let evicted = view.log.advance_log_start(offset).and(rolled);
        let mut after = ActionsAfterUnlock::default();
        self.core
            .lock()
            .event(self, &mut after, |_, _| PartitionEffects::default());
        self.run_deferred(after);
        evicted.inspect_err(|_| self.storage_failed_if_dead())
    }

    /// Deletes the leader's local records below the log start offset in the metadata, if it still has any.
    pub async fn apply_committed_log_start(&self) {
        let start = self.tier_pointer().map(|pointer| pointer.log_start);
        let Some(start) = start.filter(|&start| start > self.log.load().log_start_offset()) else {
            return;
        };
        let partition = self.this();
        // After a failure, the next retention check tries again.
        if let Ok(Err(error)) = self.strand.run(move || partition.evict_below(start)).await {
            tracing::warn!(topic = %self.topic, partition = %self.tp.partition, %error, "cannot delete the records below the log start offset");
        }
    }

    /// Whether the assignment starts a leader epoch on this replica although its log disagrees with tiered storage. Runs
    /// on the partition's serial executor.
    pub(super) fn must_reconcile_with_tier(&self, assignment: &RoleAssignment) -> bool {
        let registration = &assignment.registration;
        let Some(pointer) = self
            .tier_pointer()
            .filter(|_| registration.leader == Some(self.shared.broker))
        else {
            return false;
        };
        let continues = matches!(
            self.core.lock().state.role(),
            Role::Leader(leader) | Role::Resigned(leader) if leader.epoch() == registration.leader_epoch
        );
        !continues
            && (self.shared.image.load().is_behind_store()
                || match mismatch(&self.log(), &pointer) {
                    Ok(None) => false,
                    Ok(Some(TierMismatch::Markers)) => !assignment.access.is_mirror(),
                    _ => true,
                })
    }

    /// Whether the replica has been elected, and leads only after [`Partition::reconcile_with_tier`].
    pub fn awaits_tier(&self) -> bool {
        self.core.lock().awaiting_tier.is_some()
    }

    /// Whether [`Partition::reconcile_with_tier`] would discard the log. Blocking.
    pub fn must_restart_at(&self, pointer: &TierPointer) -> Result<bool, StorageError> {
        Ok(matches!(
            mismatch(&self.log(), pointer)?,
            Some(TierMismatch::Records(_))
        ))
    }

    /// Makes an elected replica's log agree with tiered storage, and lets it lead. `outcomes` belongs to the end of
    /// `pointer`. A log restarts only with `stored`. Nothing happens if the election or the pointer is out of date.
    pub async fn reconcile_with_tier(
        &self,
        pointer: TierPointer,
        outcomes: TieredOutcomes,
        stored: Option<StoredRecords>,
    ) -> Result<(), ReplicationError> {
        let partition = self.this();
        let reconciled = self
            .strand
            .run(move || partition.reconcile_now(&pointer, outcomes, stored));
        reconciled.await.map_err(|_| ReplicationError::Busy)?
    }

    /// Runs on the partition's serial executor.
    fn reconcile_now(
        &self,
        pointer: &TierPointer,
        outcomes: TieredOutcomes,
        stored: Option<StoredRecords>,
    ) -> Result<(), ReplicationError> {
        let Some(assignment) = self.core.lock().awaiting_tier.clone() else {
            return Ok(());
        };
        let (image, epoch) = (
            self.shared.image.load_full(),
            assignment.registration.leader_epoch,
        );
        let is_current = image
            .partition(self.tp)
            .is_some_and(|known| known.leader_epoch == epoch)
            && image.tiering.pointer(self.tp).as_ref() == Some(pointer)
            && !image.is_behind_store()
            && assignment.lease == self.shared.lease();
        if !is_current {
            return Ok(());
        }
        let log = self.log();
        let found = mismatch(&log, pointer).map_err(|error| self.replica_error(&error.into()))?;
        if let Some(TierMismatch::Records(offset)) = found {
            let Some(stored) = stored else {
                return Ok(());
            };
            match superseded_from(&log, pointer) {
                Some(from) => self.save_unstored(from.min(stored.below))?,
                None if stored.is_rest_replaced => {
                    let replaced = stored.below..log.log_end_offset();
                    if let Err(error) = self.shared.logs.keep_truncated(self.tp, replaced) {
                        tracing::warn!(topic = %self.topic, partition = %self.tp.partition, %error, "cannot keep a copy of the records that a later leader has replaced");
                    }
                }
                None => self.save_unstored(stored.below)?,
            }
            tracing::warn!(
                topic = %self.topic, partition = %self.tp.partition, log_end = %log.log_end_offset(), %offset,
                "the new leader's log lacks records that are in tiered storage; continuing after those records"
            );
            self.change_log(offset, |log| {
                log.restart_with_producers(offset, outcomes.open.clone())
            })?;
        }
        // A mirror gets its markers from the source.
        for open in log
            .open_transactions()
            .into_iter()
            .filter(|_| !assignment.access.is_mirror())
        {
            let uploaded = outcomes
                .open
                .get(open.producer_id)
                .filter(|entry| entry.transaction_start().is_some());
            let Some(uploaded) = uploaded.filter(|_| open.first_offset < pointer.end()) else {
                continue;
            };
            let is_aborted = outcomes.aborted.contains(&open.producer_id);
            let known = log
                .producer(open.producer_id)
                .and_then(|entry| entry.coordinator_epoch());
            let marker = EndMarker {
                end: if is_aborted {
                    TransactionOutcome::Abort
                } else {
                    TransactionOutcome::Commit
                },
                coordinator_epoch: known
                    .max(uploaded.coordinator_epoch())
                    .unwrap_or(CoordinatorEpoch(0)),
            };
            let appended = append_marker(&log, (open.producer_id, open.epoch), marker, epoch);
            appended.map_err(|error| self.replica_error(&error))?;
        }
        self.take_role(&assignment, false);
        Ok(())
    }
}
