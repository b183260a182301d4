//! Which transaction markers and tombstones a replica may remove: those that every assigned replica has compacted past.
//!
//! The leader computes the bounds from its followers' reports, and followers take them from the leader. After every
//! role change, nothing may be removed until the bounds are known again.

use protocol::{BrokerId, LeaderEpoch, Offset};
use storage::{CompactionProgress, TombstoneRemovalBounds};

use super::{LogView, PartitionEffects, PartitionEventInputs, PartitionState, Role};

impl PartitionState {
    /// Handles a change in this replica's compaction progress: the log cleaner has advanced, or the log was replaced by
    /// a less compacted copy.
    pub fn on_compaction_progress(
        &mut self,
        progress: CompactionProgress,
        facts: &PartitionEventInputs<'_>,
    ) -> PartitionEffects {
        self.compaction = capped(progress, facts.log.end);
        self.on_log_progress(facts)
    }

    /// Handles a follower's report of its compaction progress. Call it before the fetch that carries the report. The
    /// report counts only up to the log end offset that the follower has acknowledged.
    pub fn on_follower_compaction(
        &mut self,
        from: BrokerId,
        leader_epoch: LeaderEpoch,
        progress: CompactionProgress,
        facts: &PartitionEventInputs<'_>,
    ) -> PartitionEffects {
        if let Ok(leader) = self.leader_mut()
            && leader.epoch() == leader_epoch
        {
            leader.set_compaction(from, progress);
        }
        self.on_log_progress(facts)
    }

    /// Stores the offsets, received from this follower's current leader, below which compaction may remove tombstones
    /// and transaction markers.
    pub fn on_leader_removal_bounds(&mut self, bounds: TombstoneRemovalBounds) {
        if matches!(self.role, Role::Follower(_)) {
            self.set_removal_bounds(bounds.removable_below, bounds.wanted);
            self.restore_removed_below(bounds.removed_below);
        }
    }

    /// Restores the offset below which compaction may already have removed tombstones and transaction markers
    /// ([`TombstoneRemovalBounds::removed_below`]), as stored with the log before a restart.
    pub fn restore_removed_below(&mut self, offset: Offset) {
        self.removal.removed_below = self.removal.removed_below.max(offset);
    }

    /// The compaction progress that this replica reports to its leader.
    pub fn compaction_progress(&self) -> CompactionProgress {
        self.compaction
    }

    /// The offsets below which this replica's cleaner may remove markers and tombstones. A leader also sends them to
    /// its followers.
    pub fn removal_bounds(&self) -> TombstoneRemovalBounds {
        self.removal
    }

    /// Recomputes, on a leader, the offsets below which every replica may remove tombstones and transaction markers.
    /// Returns whether they have changed.
    pub(super) fn update_removal_bounds(&mut self) -> bool {
        let Role::Leader(leader) = &self.role else {
            return false;
        };
        let before = self.removal;
        let (mut removable_below, mut wanted) = (self.compaction.compacted_to, self.compaction.wanted);
        for follower in leader.followers() {
            let progress = capped(follower.compaction(), follower.log_end().unwrap_or(Offset::ZERO));
            removable_below = removable_below.min(progress.compacted_to);
            wanted = wanted.max(progress.wanted);
        }
        self.set_removal_bounds(removable_below, wanted);
        self.removal != before
    }

    /// Stops compaction from removing tombstones and transaction markers until the offsets that permit it are computed
    /// or received again.
    pub(super) fn clear_removal_bounds(&mut self) {
        self.set_removal_bounds(Offset::ZERO, Offset::ZERO);
    }

    /// Lowers the compaction progress to the end of the truncated log, because records that are written above it again
    /// are not compacted. Also blocks the removal of tombstones until the offsets that permit it are known again.
    pub(super) fn truncate_compaction(&mut self, log: LogView) {
        self.compaction = capped(self.compaction, log.end);
        self.clear_removal_bounds();
    }

    fn set_removal_bounds(&mut self, removable_below: Offset, wanted: Offset) {
        self.removal = TombstoneRemovalBounds {
            removable_below,
            removed_below: self.removal.removed_below.max(removable_below),
            wanted,
        };
    }
}

fn capped(progress: CompactionProgress, log_end: Offset) -> CompactionProgress {
    CompactionProgress {
        compacted_to: progress.compacted_to.min(log_end),
        wanted: progress.wanted.min(log_end),
    }
}
