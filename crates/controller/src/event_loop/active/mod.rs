//! The active controller's state: its metadata image including uncommitted changes, the records that are not proposed
//! to Raft yet, and the brokers' sessions.
//!
//! This module reads no clock and does no I/O. [`super::EventLoop`] passes it events and carries out its effects.

mod bootstrap;
mod proposals;
mod resume;
mod sessions;

pub(crate) use self::bootstrap::is_fresh;
pub(super) use self::proposals::Next;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use metadata::configs::node_keys;
use metadata::configs::stored::ProbedFile;
use metadata::{ClusterImage, configs::NodeDefaults};
use protocol::features::METADATA_FLOOR;
use protocol::floor::FLOOR_RELEASE;
use protocol::grpc::v1::{ControllerAddress, MetadataRecord};
use protocol::{BrokerId, ClaimId, ClusterId, DirectoryId, IncarnationId, LeaderEpoch, LineageId, Offset};
use supervision::Impact;

use super::batch::{BatchedProposal, UnproposedMetadataRecords};
use super::operation::{CommitOutcome, ControllerOperation, OperationRecordsAndResponse};
use super::session_messages::{AppliedOffsetsByBroker, OpenSessionRequest, SessionEndReason};
use super::waiting::{BrokerSessionHandle, CommitWaiter};
use crate::decisions::{
    self, Balancer, BalancerStatus, BrokerError, ClusterClock, ControllerResult, DecisionContext, DiskUsage,
    MonotonicTime, ReplicaLimits, SessionAction, SessionId, SessionTracker,
};
use crate::first_credentials::InitialScramCredentials;
use crate::imported_metadata::ImportedMetadata;

/// The maximum number of preferred leader elections in one round of rebalancing.
const REBALANCE_MAX: usize = 1000;

/// An action that the event loop must carry out.
#[derive(Debug)]
pub(super) enum EventLoopAction {
    /// Check whether the broker's process is still running by connecting to its inter-broker listener, and report the
    /// result with [`ActiveControllerState::probed`].
    Probe {
        broker: BrokerId,
        address: String,
        incarnation: IncarnationId,
        session: SessionId,
    },
    /// Another process with the broker's id has a session. Probe whether it is still running and, if it is not, call
    /// [`ActiveControllerState::register`] again.
    ProbeDuplicate {
        address: String,
        incarnation: IncarnationId,
        open: OpenSessionRequest,
    },
}

/// The details of a committed and applied leadership claim, the log entry with which a Raft leader becomes the active
/// controller.
pub(super) struct CommittedLeadershipRecord {
    /// The Raft term.
    pub(super) epoch: LeaderEpoch,
    pub(super) id: ClaimId,
    /// A new random id that identifies the metadata log (its lineage id), used only if the log has none yet.
    pub(super) lineage: LineageId,
    /// The cluster's initial SCRAM credentials, which are written only to an empty metadata log.
    pub(super) first_credentials: InitialScramCredentials,
    /// The metadata of an imported Kafka cluster, which is written only to an empty metadata log.
    pub(super) imported: Option<ImportedMetadata>,
}

/// The state that a controller keeps while it is the active controller.
pub(super) struct ActiveControllerState {
    /// The Raft term.
    pub(super) epoch: LeaderEpoch,
    /// The id of this controller's leadership claim, the log entry that made it active. Every metadata entry that it
    /// proposes carries this id.
    pub(super) claim: ClaimId,
    cluster_id: ClusterId,
    /// A new random id that identifies the metadata log (its lineage id), used only if the log has none yet.
    lineage: LineageId,
    /// The cluster's initial SCRAM credentials, which are written only to an empty metadata log.
    first_credentials: InitialScramCredentials,
    /// The metadata of an imported Kafka cluster, which is written only to an empty metadata log.
    imported: Option<ImportedMetadata>,
    defaults: NodeDefaults,
    speculative: ClusterImage,
    tracker: SessionTracker,
    clocks: ClusterClock,
    links: BTreeMap<BrokerId, BrokerSessionHandle>,
    /// For each broker id, the address of the last process that was rejected as a duplicate, and when.
    duplicates: BTreeMap<BrokerId, (String, MonotonicTime)>,
    replica_limits: ReplicaLimits,
    balancer: Balancer,
    decided: Vec<UnproposedMetadataRecords<CommitWaiter>>,
    /// The batches of metadata records that are waiting to be proposed to Raft, one per log entry, in order.
    packed: VecDeque<BatchedProposal<CommitWaiter>>,
    /// The sequence number of the last entry proposed since this controller's leadership claim (the log entry that made
    /// it active).
    sequence: u64,
    effects: Vec<EventLoopAction>,
    /// Log directories whose failure this process has already logged.
    offline_dirs_reported: BTreeSet<(BrokerId, DirectoryId)>,
    disks: DiskUsage,
    held_copies: decisions::HeldCopies,
    /// The committed image in which the held copies were last looked for.
    held_copies_image: ClusterImage,
    reported_logs: decisions::ReportedLogs,
    /// When expired delegation tokens are removed next.
    token_check_at: MonotonicTime,
}

impl ActiveControllerState {
    /// Creates the state of a newly active controller, from the committed metadata image that contains its leadership
    /// claim (the log entry that made it active).
    pub(super) fn new(
        claim: CommittedLeadershipRecord,
        defaults: NodeDefaults,
        cluster_id: &ClusterId,
        session_timeout_ms: u64,
        image: &ClusterImage,
        now: MonotonicTime,
    ) -> Self {
        debug_assert_eq!(image.claim, claim.id, "the claim must be in the image");
        let mut active = Self {
            epoch: claim.epoch,
            claim: claim.id,
            cluster_id: cluster_id.clone(),
            lineage: claim.lineage,
            first_credentials: claim.first_credentials,
            imported: claim.imported,
            defaults,
            speculative: image.clone(),
            tracker: SessionTracker::new(session_timeout_ms, image, now),
            clocks: ClusterClock::default(),
            links: BTreeMap::new(),
            duplicates: BTreeMap::new(),
            replica_limits: ReplicaLimits::default(),
            balancer: Balancer::awaiting(image),
            decided: Vec::new(),
            packed: VecDeque::new(),
            sequence: 0,
            effects: Vec::new(),
            offline_dirs_reported: BTreeSet::new(),
            held_copies: decisions::HeldCopies::default(),
            held_copies_image: ClusterImage::default(),
            disks: DiskUsage::awaiting(image),
            reported_logs: decisions::ReportedLogs::default(),
            token_check_at: now,
        };
        active.begin();
        active
    }

    /// Queues the records that a controller writes first when it becomes active: any missing bootstrap records, and the
    /// cluster-wide default of `min.insync.replicas`.
    fn begin(&mut self) {
        self.complete_bootstrap();
        self.publish_agreed_defaults();
    }

    fn publish_agreed_defaults(&mut self) {
        let ControllerResult { records, .. } = decisions::publish_agreed_defaults(self.view());
        self.take(records, CommitWaiter::Nobody);
    }

    /// Updates the stored settings from the files of all `voters`, including this controller.
    pub(super) fn follow_controller_files(&mut self, voters: &BTreeMap<BrokerId, ProbedFile>) {
        let ControllerResult { records, .. } = decisions::follow_controller_files(self.view(), voters);
        self.take(records, CommitWaiter::Nobody);
        self.publish_agreed_defaults();
    }

    /// Takes the actions for the event loop that have accumulated since the last call.
    pub(super) fn take_effects(&mut self) -> Vec<EventLoopAction> {
        std::mem::take(&mut self.effects)
    }

    /// When [`ActiveControllerState::tick`] has something to do next.
    pub(super) fn next_deadline(&self) -> Option<MonotonicTime> {
        self.tracker.next_deadline()
    }

    /// Computes a request's metadata records from the metadata including uncommitted changes, and queues them for
    /// proposal to Raft.
    pub(super) fn operate(&mut self, operation: Box<dyn ControllerOperation>) {
        let OperationRecordsAndResponse { records, response } = operation.decide(self.view());
        self.take(records, CommitWaiter::ResponseCallback(response));
    }

    /// Handles the broker session timeouts and liveness probes that are due.
    pub(super) fn tick(&mut self, now: MonotonicTime) {
        self.complete_bootstrap();
        let actions = self.tracker.tick(now);
        self.act(actions);
    }

    /// Queues any of the cluster's initial records, such as its id and feature levels, that the metadata log lacks. That
    /// includes the raise of an older cluster to the floor, so every later decision sees the floor.
    fn complete_bootstrap(&mut self) {
        let level = self.speculative.metadata_version();
        if level < METADATA_FLOOR && !is_fresh(&self.speculative) {
            tracing::warn!(
                "migrating the cluster from metadata.version {level} to {METADATA_FLOOR}; releases before {FLOOR_RELEASE} \
                 cannot run it afterwards"
            );
        }
        let records = bootstrap::missing(
            &self.speculative,
            &self.cluster_id,
            self.lineage,
            &self.first_credentials,
            self.imported.as_ref(),
        );
        self.take(records, CommitWaiter::Nobody);
    }

    /// Moves leaderships back to the preferred leaders.
    pub(super) fn rebalance(&mut self) {
        let outcome = decisions::rebalance_leaders(self.view(), REBALANCE_MAX);
        if outcome.reply > 0 {
            tracing::info!(partitions = outcome.reply, "electing preferred leaders");
        }
        self.take(outcome.records, CommitWaiter::Nobody);
    }

    /// Removes expired delegation tokens every `delegation.token.expiry.check.interval.ms`. It goes by the cluster time,
    /// so that one clock that is ahead removes no token.
    pub(super) fn remove_expired_tokens(&mut self, now: MonotonicTime, wall_ms: i64) {
        if self.speculative.delegation_tokens.is_empty() || now < self.token_check_at {
            return;
        }
        let Some(cluster_ms) = self.clocks.agreed_ms(&self.speculative, wall_ms, now) else {
            return;
        };
        let key = node_keys::DELEGATION_TOKEN_EXPIRY_CHECK_INTERVAL_MS;
        self.token_check_at = now.plus(metadata::configs::node_setting(
            &self.speculative,
            &self.defaults,
            key,
        ));
        let records = decisions::remove_expired_tokens(self.view(), cluster_ms);
        if !records.is_empty() {
            tracing::info!(tokens = records.len(), "removing expired delegation tokens");
        }
        self.take(records, CommitWaiter::Nobody);
    }

    /// Purges the deleted topics whose period has ended by the cluster time, or whose space is needed.
    pub(super) fn expire_deleted_topics(&mut self, now: MonotonicTime, wall_ms: i64) {
        if self.speculative.undelete.topics.is_empty() {
            return;
        }
        let cluster_ms = self.clocks.agreed_ms(&self.speculative, wall_ms, now);
        let ControllerResult { records, reply } = decisions::expire_deleted_topics(self.view(), cluster_ms);
        for (topic, reason) in reply {
            tracing::info!(%topic, ?reason, "purging a deleted topic; it can no longer be restored");
        }
        self.take(records, CommitWaiter::Nobody);
    }

    /// Moves replicas off brokers that are gone or drained, and balances the others. Returns the balancer's report.
    pub(super) fn balance(&mut self, now: MonotonicTime, seed: u64) -> BalancerStatus {
        // After a panic, the next round begins with a new balancer.
        let mut balancer = std::mem::take(&mut self.balancer);
        let tick = || balancer.tick(self.view(), now, seed);
        let Ok(ControllerResult { records, reply }) = supervision::catch("balancer", Impact::Contained, tick)
        else {
            return BalancerStatus::default();
        };
        if let Some(first) = reply.first() {
            tracing::info!(partitions = reply.len(), why = %first.reason, "replicas move");
        }
        self.take(records, CommitWaiter::Nobody);
        self.held_copies = decisions::HeldCopies::find(self.view());
        let report = || balancer.report(self.view(), now);
        let balance = supervision::catch("balancer", Impact::Contained, report);
        self.balancer = balancer;
        balance.unwrap_or_default()
    }

    /// Handles a new committed metadata image. If no records are queued or in flight, the working image that includes
    /// uncommitted changes is reset to it.
    pub(super) fn committed(&mut self, image: &ClusterImage, nothing_in_flight: bool) {
        if nothing_in_flight && self.decided.is_empty() && self.packed.is_empty() {
            debug_assert!(
                self.speculative.brokers == image.brokers
                    && self.speculative.topics == image.topics
                    && self.speculative.configs == image.configs
                    && self.speculative.acls == image.acls
                    && self.speculative.scram_credentials == image.scram_credentials
                    && self.speculative.client_quotas == image.client_quotas
                    && self.speculative.next_producer_id == image.next_producer_id,
                "the speculative metadata differs from the committed metadata"
            );
            self.speculative = image.clone();
        }
        // A broker must learn of a hold together with its new replica, and not only after the balancer's next pass.
        let seen = &self.held_copies_image;
        if !(seen.reassigned.ptr_eq(&image.reassigned) && seen.brokers.ptr_eq(&image.brokers)) {
            self.held_copies = decisions::HeldCopies::find(self.view());
            self.held_copies_image = image.clone();
        }
        for (&broker, link) in &self.links {
            let state = self.state_of(broker, link, image);
            link.signal.send_if_modified(|signal| {
                // A changed offset alone needs no notification, because the entries carry it.
                let update = (
                    signal.state.fenced,
                    signal.state.caught_up,
                    signal.state.may_shut_down,
                ) != (state.fenced, state.caught_up, state.may_shut_down)
                    || signal.state.held_copies != state.held_copies;
                if update {
                    signal.state = state;
                }
                update
            });
        }
    }

    /// Updates the live brokers' progress. Returns whether an applied offset has changed.
    pub(super) fn update_applied(
        &self,
        published: &mut AppliedOffsetsByBroker,
        committed: &ClusterImage,
        now: MonotonicTime,
        wall_ms: i64,
    ) -> bool {
        let brokers = committed.live_brokers().map(|broker| {
            let applied = self.tracker.applied(broker.id);
            (broker.id, applied.unwrap_or(Offset(-1)))
        });
        let before = std::mem::replace(&mut published.brokers, brokers.collect());
        let seen = published.brokers.keys().filter_map(|&id| {
            Some((
                id,
                wall_ms.saturating_sub_unsigned(self.tracker.silent_ms(id, now)?),
            ))
        });
        published.last_seen_ms = seen.collect();
        published.duplicates = self.recent_duplicates(committed, now);
        published
            .commit_times
            .note(committed.offset.map_or(Offset(0), Offset::next), wall_ms);
        published.brokers != before
    }

    /// Steps down as the active controller. Ends every broker session, and fails the requests whose records have not
    /// been proposed to Raft yet.
    pub(super) fn resign(&mut self, active: Option<&ControllerAddress>) {
        for link in std::mem::take(&mut self.links).into_values() {
            link.end(SessionEndReason::NotActive(active.cloned()));
        }
        self.fail_decided();
    }

    fn view(&self) -> DecisionContext<'_> {
        DecisionContext {
            image: &self.speculative,
            defaults: &self.defaults,
            replica_limits: &self.replica_limits,
            disks: &self.disks,
            stamp_ms: protocol::wall_ms().max(self.clocks.last_agreed_ms()),
        }
    }

    fn act(&mut self, actions: impl IntoIterator<Item = SessionAction>) {
        for action in actions {
            match action {
                SessionAction::Probe {
                    broker,
                    address,
                    incarnation,
                    session,
                } => self.effects.push(EventLoopAction::Probe {
                    broker,
                    address,
                    incarnation,
                    session,
                }),
                SessionAction::Fence(broker) => self.fence(broker),
                SessionAction::Unfence(broker, epoch) => {
                    self.decide(|view| decisions::unfence(view, broker, epoch));
                }
            }
        }
    }

    fn fence(&mut self, broker: BrokerId) {
        let ControllerResult { records, .. } = decisions::fence(self.view(), broker);
        if !records.is_empty() {
            tracing::info!(%broker, changes = records.len(), "fencing a broker");
        }
        self.take(records, CommitWaiter::Nobody);
        if let Some(link) = self.links.remove(&broker) {
            link.end(SessionEndReason::Fenced);
        }
    }

    fn decide(
        &mut self,
        decision: impl FnOnce(DecisionContext<'_>) -> Result<ControllerResult<()>, BrokerError>,
    ) {
        match decision(self.view()) {
            Ok(ControllerResult { records, .. }) => self.take(records, CommitWaiter::Nobody),
            // The broker has registered again since. Its new session will report its state.
            Err(error) => {
                tracing::debug!(%error, "not applying a broker state change, because the broker has registered again since");
            }
        }
    }

    /// Applies a request's metadata records to the speculative image (the committed metadata plus uncommitted changes),
    /// and queues them for the next Raft proposal.
    fn take(&mut self, records: Vec<MetadataRecord>, waiting: CommitWaiter) {
        if records.is_empty() && matches!(waiting, CommitWaiter::Nobody) {
            return;
        }
        let speculate = || self.speculative.speculate(&records);
        let speculated = if matches!(waiting, CommitWaiter::ResponseCallback(_)) {
            match supervision::catch("controller request", Impact::Contained, speculate) {
                Ok(speculated) => speculated,
                Err(_) => {
                    return waiting.fail(CommitOutcome::Contradiction(
                        super::operation::REQUEST_PANICKED.to_owned(),
                    ));
                }
            }
        } else {
            speculate()
        };
        match speculated {
            Ok(image) => {
                self.speculative = image;
                self.decided.push(UnproposedMetadataRecords { records, waiting });
            }
            Err(error) => {
                tracing::error!(%error, "discarding a metadata change whose records conflict with the current \
                 metadata image");
                waiting.fail(CommitOutcome::Contradiction(error.to_string()));
            }
        }
    }
}

#[cfg(test)]
mod tests;
