//! Role changes, which are caused by the metadata, by resigning, by a disk failure or by deletion.

use std::sync::Arc;

use metadata::PartitionRegistration;
use metadata::mirrors::WriteAccess;
use protocol::BrokerEpoch;
use protocol::grpc::v1::MirrorTruncation;
use storage::{Log, LogConfig};

use super::{ActionsAfterUnlock, Partition, ThrottleConfig};
use crate::{
    PartitionAssignment, PartitionEffects, PartitionState, Role, RoleError, RoleTransition,
    change_log::log_change,
    disk::{DiskQueueFull, SerialExecutorPauseGuard},
    shared::LeadershipLease,
};

/// The role and configuration that the metadata assigns to a replica.
#[derive(Clone, Debug)]
pub(crate) struct RoleAssignment {
    pub(crate) registration: Arc<PartitionRegistration>,
    pub(crate) my_epoch: BrokerEpoch,
    /// The token for the period in which the broker may lead partitions, as of when it received this assignment. The
    /// replica may lead only if the broker has not resigned its leaderships since.
    pub(crate) lease: LeadershipLease,
    pub(crate) min_isr: usize,
    pub(crate) log_config: LogConfig,
    pub(crate) copying: ThrottleConfig,
    pub(crate) access: WriteAccess,
    /// The truncation in progress, if the partition is a mirror.
    pub(crate) truncation: Option<MirrorTruncation>,
}

impl Partition {
    /// Applies a role and configuration after all work that is already queued for the log.
    pub(crate) async fn apply(&self, role_assignment: RoleAssignment) -> Result<(), DiskQueueFull> {
        let partition = self.this();
        self.strand
            .run(move || partition.apply_assignment(&role_assignment))
            .await
    }

    /// Applies the role and configuration. Runs on the partition's serial executor.
    fn apply_assignment(&self, role_assignment: &RoleAssignment) {
        self.set_aside_superseded_records();
        // The truncation may leave a tiered log shorter than its uploaded records.
        if let Some(truncation) = role_assignment
            .truncation
            .filter(|_| self.tier_pointer().is_some())
        {
            self.truncate_mirror(truncation, role_assignment.registration.leader_epoch);
        }
        self.take_role(role_assignment, self.must_reconcile_with_tier(role_assignment));
        // The replica may have led until now.
        self.set_aside_superseded_records();
    }

    /// Like [`Self::apply_assignment`]. With `awaits_tier`, a replica that is named as the leader does not lead yet.
    pub(super) fn take_role(&self, role_assignment: &RoleAssignment, awaits_tier: bool) {
        if *self.log.load().config() != role_assignment.log_config {
            self.log.load().set_config(role_assignment.log_config.clone());
        }
        if !awaits_tier {
            self.append_missed_markers(role_assignment);
        }
        if let Some(truncation) = role_assignment.truncation {
            self.truncate_mirror(truncation, role_assignment.registration.leader_epoch);
        }
        if role_assignment.registration.leader == Some(self.shared.broker) {
            if role_assignment.access.is_mirror() {
                self.continue_uploaded_epoch();
            } else {
                self.apply_missed_deletion();
            }
        }
        let mut after = ActionsAfterUnlock::default();
        let (transition, regrouped) = {
            let mut core = self.core.lock();
            let assignment = PartitionAssignment {
                registration: &role_assignment.registration,
                my_epoch: role_assignment.my_epoch,
                // The broker may have resigned its leaderships while this job was queued.
                may_lead: role_assignment.lease == self.shared.lease() && !awaits_tier,
                min_isr: role_assignment.min_isr,
            };
            core.copying = role_assignment.copying.clone();
            core.offsets.refresh(&mut after);
            let was_in_sync = core.state.is_in_sync_follower();
            let mut transition = RoleTransition::Stale;
            core.event(self, &mut after, |state, facts| {
                let (became, effects) = state.apply_registration(&assignment, facts);
                transition = became;
                effects
            });
            if matches!(transition, RoleTransition::BecameLeader { .. }) && self.shared.lacks_controller() {
                // The ISR has to confirm this leadership first.
                core.state.suspend();
            }
            if transition != RoleTransition::Stale {
                core.state.set_write_access(role_assignment.access);
                core.awaiting_tier = awaits_tier.then(|| Box::new(role_assignment.clone()));
            }
            if let RoleTransition::BecameFollower { .. } = transition {
                core.is_checking_last_batch = self.log.load().ends_as_opened()
                    && core.state.high_watermark() < core.offsets.end()
                    && self.shared.repair.peers().is_ok();
                core.fail_pending_requests(RoleError::NotLeader, &mut after);
            }
            if let RoleTransition::BecameLeader { .. } | RoleTransition::BecameFollower { .. } = transition {
                after.moved = true;
                after.high_watermark_moved = true;
                after.flush = core.offsets.needs_flush();
                // A write failure under the previous leader says nothing about the new leader's records.
                core.room.on_write(false);
            }
            (transition, was_in_sync != core.state.is_in_sync_follower())
        };
        match transition {
            RoleTransition::BecameLeader { epoch, start } => {
                log_change!(self, Leads, %epoch, %start, "leading");
                if role_assignment.access.is_mirror() {
                    // The source's batches have lower epochs.
                    self.forget_empty_epochs();
                } else {
                    self.log.load().assign_epoch_start(epoch, start);
                }
                self.notify_fetcher();
            }
            RoleTransition::BecameFollower { leader, epoch } => {
                log_change!(self, Follows, ?leader, %epoch, "following");
                self.forget_empty_epochs();
                self.notify_fetcher();
                self.start_last_batch_check();
            }
            RoleTransition::Updated if regrouped => self.notify_fetcher(),
            RoleTransition::Updated | RoleTransition::Stale | RoleTransition::Failed => {}
        }
        self.run_deferred(after);
    }

    /// Removes the epochs in which this replica led without appending. A leader that never saw such an epoch may still
    /// send batches of earlier epochs.
    fn forget_empty_epochs(&self) {
        if let Err(error) = self.log.load().truncate_to(self.log.load().log_end_offset()) {
            tracing::error!(topic = %self.topic, partition = %self.tp.partition, %error, "cannot remove leader epochs without records from the leader \
             epoch cache");
            self.storage_failed_if_dead();
        }
    }

    /// Tells the fetcher which leader to follow now.
    pub(super) fn notify_fetcher(&self) {
        if let Some(followers) = self.shared.followers() {
            followers.update(self.tp, self.following());
        }
    }

    /// Resigns the leadership immediately. Appends in progress will not be acknowledged.
    pub(crate) fn resign(&self) {
        self.update(|core, after| {
            if core.state.resign() {
                core.fail_pending_requests(RoleError::NotLeader, after);
                after.high_watermark_moved = true;
            }
        });
    }

    /// Whether the replica was the leader until this broker resigned.
    pub(crate) fn has_resigned(&self) -> bool {
        matches!(self.core.lock().state.role(), Role::Resigned(_))
    }

    /// Pauses the replica's log operations. Waits for the queued ones, and starts no more until the returned guard is
    /// dropped.
    pub(crate) async fn hold(&self) -> Result<SerialExecutorPauseGuard, DiskQueueFull> {
        self.strand.hold().await
    }

    /// Switches to a log with the same contents in another directory. The caller must have paused the replica with
    /// `hold`.
    pub(crate) fn take_log(&self, log: Arc<Log>) {
        self.strand.move_to_pool_of(&self.shared.writes.strand_for(&log));
        self.update(|core, after| {
            debug_assert_eq!(core.offsets.end(), log.log_end_offset());
            // Transaction guards are issued under this lock. The leader epoch survives the swap, so every guard must
            // too.
            log.adopt_producers(core.offsets.log());
            self.log.store(Arc::clone(&log));
            core.offsets.replace_log(log, after);
            core.durable_moved(after);
            core.event(self, after, PartitionState::on_log_progress);
        });
        self.follower_turn.cancel();
    }

    /// Whether the replica has not been given a role yet.
    pub(crate) fn is_unassigned(&self) -> bool {
        matches!(self.core.lock().state.role(), Role::Unassigned)
    }

    /// Takes the replica offline because its storage is unreliable. It serves neither clients nor other replicas until
    /// it is recreated.
    pub(crate) fn storage_failed(&self) {
        let mut after = ActionsAfterUnlock::default();
        {
            let mut core = self.core.lock();
            if matches!(core.state.role(), Role::Failed) {
                return;
            }
            core.state.fail();
            core.awaiting_tier = None;
            core.fail_pending_requests(RoleError::Failed, &mut after);
            after.high_watermark_moved = true;
        }
        self.shared.failed.lock().insert(self.tp);
        tracing::error!(topic = %self.topic, partition = %self.tp.partition, "replica is offline");
        if let Some(followers) = self.shared.followers() {
            followers.update(self.tp, None);
        }
        self.run_deferred(after);
        self.shared.failures.send_modify(|count| *count += 1);
    }

    /// Takes the replica offline if its log has failed permanently. Called after a storage error.
    pub(super) fn storage_failed_if_dead(&self) {
        if self.log.load().has_failed() {
            self.storage_failed();
        }
    }

    /// Stops the replica before it is deleted. It serves no more requests, and the work still queued for its log is
    /// rejected. Resolves when the log is no longer in use.
    pub(crate) async fn retire(&self) -> Result<(), DiskQueueFull> {
        let mut after = ActionsAfterUnlock::default();
        {
            let mut core = self.core.lock();
            core.awaiting_tier = None;
            core.event(self, &mut after, |state, _| {
                state.retire();
                PartitionEffects::default()
            });
            core.fail_pending_requests(RoleError::NotLeader, &mut after);
            after.high_watermark_moved = true;
        }
        if let Some(followers) = self.shared.followers() {
            followers.update(self.tp, None);
        }
        self.run_deferred(after);
        self.strand.run(|| ()).await
    }

    /// Whether the replica's storage has failed.
    pub fn is_failed(&self) -> bool {
        matches!(self.core.lock().state.role(), Role::Failed)
    }
}
