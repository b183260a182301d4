//! Retention and compaction, as far as they depend on the other replicas.

use protocol::{BrokerId, LeaderEpoch, Offset};
use storage::{AppendTimes, CleanupBounds, CompactionProgress, TombstoneRemovalBounds};

use super::Partition;
use crate::{LeaderState, PartitionEffects, Role};

impl Partition {
    /// Returns the offsets up to which retention and compaction may remove records, or `None` if the replica's storage
    /// has failed.
    ///
    /// The log cleaner calls this before and after each compaction, so it also publishes this replica's compaction
    /// progress to the other replicas.
    pub fn cleanup_bounds(&self) -> Option<CleanupBounds> {
        let held_from = self.held_for_table_from();
        self.update(|core, after| {
            if matches!(core.state.role(), Role::Failed) {
                return None;
            }
            let log = self.log.load();
            let progress = log.compaction_progress();
            if progress != core.state.compaction_progress() {
                core.event(self, after, |state, facts| {
                    state.on_compaction_progress(progress, facts)
                });
                after.moved = true;
            }
            let view = core.offsets.view();
            Some(CleanupBounds {
                high_watermark: core.state.high_watermark().max(view.start),
                // A tiered log's start is advanced by `evict_below`, so that only uploaded records are deleted.
                delete_below: match self.tier_pointer() {
                    // Without a controller, the broker may have missed a longer retention.
                    None if !self.shared.lacks_controller() => {
                        core.state.retention_limit(view).min(held_from.max(view.start))
                    }
                    _ => view.start,
                },
                compact_below: held_from,
                follower_lacks_room: core
                    .state
                    .leader()
                    .is_ok_and(LeaderState::has_follower_without_room),
                removal: core.state.removal_bounds(),
            })
        })
    }

    /// Handles a follower's report of how far it has compacted its log. Call it before handling the fetch that carries
    /// the report.
    pub fn on_follower_compaction(&self, from: BrokerId, epoch: LeaderEpoch, progress: CompactionProgress) {
        self.on_event(|state, facts| state.on_follower_compaction(from, epoch, progress, facts));
    }

    /// Applies the offsets, sent by the leader of `epoch`, below which compaction may remove tombstones and transaction
    /// markers.
    pub fn on_leader_removal_bounds(&self, epoch: LeaderEpoch, bounds: TombstoneRemovalBounds) {
        let mut core = self.core.lock();
        if core.state.check_follows(epoch).is_ok() {
            core.state.on_leader_removal_bounds(bounds);
        }
    }

    /// The log's append times, if this replica leads in `epoch`.
    pub(crate) fn append_times(&self, epoch: LeaderEpoch) -> Option<AppendTimes> {
        let core = self.core.lock();
        core.state.check_append(Some(epoch)).ok()?;
        Some(self.log.load().append_times())
    }

    /// Adopts the append times of the leader of `epoch`, which has found this log to be a prefix of its own.
    pub(crate) fn on_leader_append_times(&self, epoch: LeaderEpoch, times: &AppendTimes) {
        let core = self.core.lock();
        if core.state.check_follows(epoch).is_ok() {
            self.log.load().adopt_append_times(times);
        }
    }

    /// Queues a retention check for the records below `offset`, which is a follower's log start offset. If the leader
    /// can delete them too, that follower need not copy the whole log again. Nothing is deleted unless this replica
    /// still leads in `epoch` and its own retention settings allow it.
    pub(super) fn check_retention(&self, epoch: LeaderEpoch, offset: Offset) {
        let partition = self.this();
        // If the queue is full, the follower's next fetch asks again.
        let _ = self
            .strand
            .submit(move || partition.check_retention_now(epoch, offset));
    }

    /// Applies retention below `offset`. Runs on the partition's serial executor.
    fn check_retention_now(&self, epoch: LeaderEpoch, offset: Offset) {
        let high_watermark = {
            let core = self.core.lock();
            if core.state.check_append(Some(epoch)).is_err() || self.shared.lacks_controller() {
                return;
            }
            core.state.high_watermark()
        };
        let deleted = match self.tier_pointer() {
            _ if offset > high_watermark => Ok(()),
            // Uploaded records go only after they have been read back.
            Some(pointer) => self.log().advance_log_start(offset.min(pointer.log_start)),
            None if offset > self.held_for_table_from() => Ok(()),
            None => self.shared.logs.delete_if_expired(&self.log(), offset),
        };
        if let Err(error) = deleted {
            tracing::warn!(topic = %self.topic, partition = %self.tp.partition, %error, %offset, "retention cannot advance the log start offset");
            self.storage_failed_if_dead();
        }
        self.update(|core, after| {
            after.moved = true;
            core.retention_checked = core.retention_checked.max(Some((epoch, offset)));
            core.event(self, after, |_, _| PartitionEffects::default());
        });
    }
}
