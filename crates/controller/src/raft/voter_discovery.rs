//! Periodically probes the other voters for their identity. The responses are used to bootstrap the quorum of a new
//! cluster, to report why a controller that is removed or has an empty log is waiting, and to learn each voter's
//! directory id and the settings in its file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use metadata::configs::stored::ProbedFile;
use metadata::{ClusterImage, MetadataLogPosition};
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{InitializeError, RaftError};
use parking_lot::Mutex;
use protocol::grpc::v1::{MetadataStatus, QuorumStanding, QuorumVoter};
use protocol::{Backoff, BrokerId, DirectoryId};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::Code;

use super::bootstrap::{
    BootstrapDecision, BootstrapWaitReason, LocalQuorumStatus, QuorumMembershipStatus, VoterProbeResponse,
    check_membership, decide, learn,
};
use super::bootstrap_servers::{self, BootstrapServerProbeResult};
use super::log_store::LogStore;
use super::migration;
use super::moved_voters::MovedVotersFile;
use super::quorum_state::StoredVoterDirectoryId;
use super::start_error::RaftStartError;
use super::types::{Raft, StoredMembership, Voter, raft_id_of};
use super::voters::VoterRegistry;
use crate::identity::NodeIdentity;
use crate::joins_quorum::{BootstrapChecks, BootstrapMode, StorageFormattingTrigger};
use crate::prober;
use crate::quorum_recovery::activation::RecoveryActivationBlocked;
use crate::quorum_recovery::{QuorumRecoveryActivator, QuorumReplacementWatcher};
use crate::removal;

/// The delay between rounds of probing the other voters, while the quorum's state is not fully known.
const PROBE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(500));
/// The delay between probe rounds once every voter's directory id is known.
const STEADY_PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// How long a controller with an empty metadata log waits to be contacted by an existing quorum, before it bootstraps a
/// new one alone. Its former quorum may have grown since its bootstrap servers were configured. A leader or candidate
/// calls every voter several times in this period.
const QUORUM_CONTACT_TIMEOUT: Duration = Duration::from_millis(1500);
/// How often to log that a different node responds at a voter's address.
const WARN_INTERVAL: Duration = Duration::from_secs(30);

const SUPERSEDED: &str = "the quorum was recovered without this controller, which no longer votes. To use it again, format \
    it with --no-initial-controllers and add it with `ottla quorum add`";

/// Probes the other controllers to learn the voters' addresses and directory ids, to bootstrap the quorum, and to
/// detect this controller's removal from it. Clones share their state.
#[derive(Clone)]
pub(crate) struct VoterDiscovery {
    identity: Arc<NodeIdentity>,
    bootstrap_mode: BootstrapMode,
    checks: Arc<BootstrapChecks>,
    started: Instant,
    /// The directory in which a marker file is written if this controller is removed from the quorum.
    log_dir: Arc<Path>,
    raft: Raft,
    store: LogStore,
    voters: Arc<VoterRegistry>,
    images: watch::Receiver<Arc<ClusterImage>>,
    waits: watch::Sender<Option<String>>,
    /// The voter list that is sent to brokers.
    advertised_voters: watch::Sender<Vec<QuorumVoter>>,
    /// The files of the voters that have answered their last probe.
    files: Arc<Mutex<BTreeMap<BrokerId, ProbedFile>>>,
    activator: Arc<QuorumRecoveryActivator>,
    supersession: Arc<QuorumReplacementWatcher>,
    /// Whether a pending quorum recovery is blocked only by brokers that have not responded yet.
    awaits_brokers: watch::Sender<bool>,
    /// Whether the election timer may start elections. A member may have been removed while it was down, so it probes
    /// the others first.
    pub(super) may_campaign: watch::Sender<bool>,
}

impl VoterDiscovery {
    pub(super) fn new(
        (identity, bootstrap_mode, log_dir): (Arc<NodeIdentity>, BootstrapMode, &Path),
        checks: BootstrapChecks,
        raft: Raft,
        store: LogStore,
        voters: Arc<VoterRegistry>,
        images: watch::Receiver<Arc<ClusterImage>>,
        (activator, supersession): (QuorumRecoveryActivator, QuorumReplacementWatcher),
    ) -> Self {
        Self {
            activator: Arc::new(activator),
            supersession: Arc::new(supersession),
            awaits_brokers: watch::Sender::new(false),
            may_campaign: watch::Sender::new(false),
            identity,
            bootstrap_mode,
            checks: Arc::new(checks),
            started: Instant::now(),
            log_dir: Arc::from(log_dir),
            raft,
            store,
            waits: watch::Sender::new(voters.removed()),
            voters,
            images,
            advertised_voters: watch::Sender::default(),
            files: Arc::default(),
        }
    }

    /// Every voter, with what it has said about its file in answer to the last probe.
    pub(crate) fn probed_files(&self) -> BTreeMap<BrokerId, ProbedFile> {
        let voters = self.known_voters().into_iter();
        let files = self.files.lock();
        voters
            .map(|id| (id, files.get(&id).cloned().unwrap_or(ProbedFile::NoAnswer)))
            .collect()
    }

    /// Watches the message that explains why this controller is waiting, either because its metadata log is empty or
    /// because it was removed from the quorum. The value is `None` if it is not waiting.
    pub(crate) fn waits(&self) -> watch::Receiver<Option<String>> {
        self.waits.subscribe()
    }

    /// Whether this controller takes part in the quorum. It does not while it waits with an empty metadata log, or
    /// after it has been removed.
    pub(super) fn is_participating(&self) -> bool {
        self.waits.borrow().is_none()
    }

    /// Watches whether a pending quorum recovery is blocked only by brokers that have not responded yet.
    pub(crate) fn awaits_brokers(&self) -> watch::Receiver<bool> {
        self.awaits_brokers.subscribe()
    }

    /// Records a broker's inter-broker address, taken from a probe request that it sent, so that a pending quorum
    /// recovery can reach it.
    pub(crate) fn on_broker_address(&self, broker: BrokerId, address: &str) {
        self.activator.update_address(broker, address);
    }

    /// The committed metadata position, as reported to other nodes. A controller whose quorum recovery is still pending
    /// reports none, so that other controllers do not consider their quorum replaced.
    pub(crate) fn metadata_status(&self) -> MetadataStatus {
        let image = self.images.borrow().clone();
        let position = MetadataLogPosition::of(&image).filter(|_| !self.activator.is_pending());
        position.map_or_else(MetadataStatus::default, |at| {
            at.to_status(image.recoveries.last())
        })
    }

    /// This controller's quorum status, as reported to other nodes.
    pub(crate) fn status(&self) -> QuorumStanding {
        let members = self.members();
        let joining = members.membership().non_write_voter_ids();
        let joining = joining.filter_map(|id| self.voters.name(id)).collect();
        let image = self.images.borrow().clone();
        let lineage = image.lineage.map(|lineage| lineage.id.to_vec());
        QuorumStanding {
            // The old voters must not step down for a recovery that the brokers may never accept.
            has_log: !self.store.is_blank() && !self.activator.is_pending(),
            removed: self.voters.is_removed(),
            voters: self.to_wire(self.known_voters()),
            joining: self.to_wire(joining),
            voters_offset: members.log_id().map_or(-1, |id| id.index as i64),
            raft_id: self.voters.own_raft_id(),
            lineage_id: lineage.unwrap_or_default().into(),
            metadata_version: Some(
                image
                    .cluster_id
                    .as_ref()
                    .map_or(0, |_| image.metadata_version().into()),
            ),
        }
    }

    /// Watches the voter list that is sent to brokers.
    pub(crate) fn advertised_voters(&self) -> watch::Receiver<Vec<QuorumVoter>> {
        self.advertised_voters.subscribe()
    }

    /// Publishes the current voters and their addresses for the brokers.
    pub(super) fn notify_voters(&self) {
        let members = self.members();
        let members = members.membership();
        for (id, member) in members.nodes() {
            self.voters.member(*id, member);
        }
        if members.voter_ids().next().is_none() {
            return;
        }
        let voters = self.to_wire(self.known_voters());
        self.advertised_voters.send_if_modified(|advertised_voters| {
            let changed = *advertised_voters != voters;
            *advertised_voters = voters;
            changed
        });
    }

    fn to_wire(&self, members: BTreeSet<BrokerId>) -> Vec<QuorumVoter> {
        let directories = self.voters.directories();
        let members = members.into_iter().map(|id| QuorumVoter {
            node_id: id.get(),
            directory_id: directories.get(&id).unwrap_or(&DirectoryId::ZERO).to_vec().into(),
            address: self.voters.address(id),
        });
        members.collect()
    }

    /// The latest membership in the log.
    fn members(&self) -> Arc<StoredMembership> {
        Arc::clone(&self.raft.metrics().borrow_watched().membership_config)
    }

    /// The voters in the log or, if it has none, the configured voters.
    fn known_voters(&self) -> BTreeSet<BrokerId> {
        let members = self.members();
        let members = members.membership();
        let name = |id| Some(members.get_node(&id)?.node_id(id));
        let voters: BTreeSet<BrokerId> = members.voter_ids().filter_map(name).collect();
        if voters.is_empty() {
            self.voters.initial()
        } else {
            voters
        }
    }

    /// Bootstraps the quorum or starts an election immediately if this controller is the sole voter. With several
    /// voters, that waits until the others have been probed once.
    pub(super) async fn start_if_sole_voter(&self) -> Result<(), RaftStartError> {
        if self.elects_in_first_round() || self.voters.is_removed() || !self.is_sole_voter() {
            return Ok(());
        }
        if self.store.is_blank() {
            if self.bootstrap_mode == BootstrapMode::Joins || !self.checks.is_empty() {
                return Ok(());
            }
            let own = BTreeMap::from([(self.identity.node_id, self.identity.directory_id)]);
            return self.found(own).await;
        }
        // Raft ignores this if the vote belongs to another disk.
        let elected = self.raft.trigger().elect(false).await;
        elected.map_err(|error| RaftStartError::Raft(error.to_string()))
    }

    /// Whether a sole voter must hear from other nodes before it becomes active.
    fn elects_in_first_round(&self) -> bool {
        !self.images.borrow().recoveries.is_empty() || self.identity.migration.is_pending()
    }

    fn is_sole_voter(&self) -> bool {
        self.known_voters() == BTreeSet::from([self.identity.node_id])
    }

    /// Bootstraps the quorum by writing the first entry of the metadata log, which lists the voters.
    async fn found(&self, directories: BTreeMap<BrokerId, DirectoryId>) -> Result<(), RaftStartError> {
        if !self.checks.blockers.is_empty() {
            return Err(RaftStartError::BootstrapBlocked(self.checks.blockers.join("; ")));
        }
        let members: BTreeMap<u64, Voter> = directories
            .into_iter()
            .map(|(id, directory_id)| {
                let voter = Voter {
                    address: self.voters.address(id),
                    directory_id,
                    node_id: Some(id),
                };
                (raft_id_of(directory_id), voter)
            })
            .collect();
        match self.raft.initialize(members).await {
            Ok(()) => {
                self.waits.send_if_modified(|waits| waits.take().is_some());
                tracing::info!(cluster = %self.identity.cluster_id, "bootstrapped the controller quorum");
                // A new quorum has no previous leader, so there is no lease to wait for.
                let elected = self.raft.trigger().elect(false).await;
                elected.map_err(|error| RaftStartError::Raft(error.to_string()))
            }
            // An existing quorum has added this controller in the meantime.
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(RaftStartError::Raft(error.to_string())),
        }
    }

    async fn pin(
        &self,
        pinned: BTreeMap<BrokerId, DirectoryId>,
        mismatched_directories: BTreeMap<BrokerId, DirectoryId>,
    ) -> Result<(), RaftStartError> {
        if pinned != self.voters.pinned() {
            let written = pinned
                .iter()
                .map(|(&node_id, &directory_id)| StoredVoterDirectoryId {
                    node_id,
                    directory_id,
                });
            let written = self.store.pin(written.collect()).await;
            written.map_err(|error| RaftStartError::Storage(Box::new(error)))?;
        }
        self.voters.know(pinned, mismatched_directories);
        Ok(())
    }

    /// Probes the other voters repeatedly until `stop` is cancelled.
    pub(crate) async fn run(self, stop: CancellationToken) {
        let mut backoff = PROBE_BACKOFF;
        let mut next_log_at = Instant::now();
        if Box::pin(stop.run_until_cancelled(self.activate_recovery()))
            .await
            .is_none()
        {
            return;
        }
        if self.identity.migration.is_pending() {
            let listening = tokio::time::sleep(migration::LISTENING_TIME);
            if stop.run_until_cancelled(listening).await.is_none() {
                return;
            }
        }
        let mut moved = MovedVotersFile::load(&self.log_dir, &self.voters).await;
        let mut is_first = true;
        loop {
            let settled = tokio::select! {
                () = stop.cancelled() => return,
                settled = self.round(&mut next_log_at, std::mem::take(&mut is_first)) => settled,
            };
            moved.update(&self.voters).await;
            let settled = settled.unwrap_or_else(|error| {
                tracing::error!(%error, "failed to write the quorum's voters and their directory ids to disk");
                false
            });
            tokio::select! {
                () = stop.cancelled() => return,
                () = self.voters.first_call_for_predecessor() => {}
                () = self.voters.own_member_changed() => {}
                () = tokio::time::sleep(if settled { STEADY_PROBE_INTERVAL } else { backoff.delay() }) => {}
            }
            backoff.advance();
        }
    }

    /// Waits until the brokers have accepted the quorum that `ottla quorum recover` created. Returns immediately if no
    /// quorum recovery is pending.
    async fn activate_recovery(&self) {
        let mut backoff = PROBE_BACKOFF;
        while self.activator.is_pending() {
            let image = self.images.borrow().clone();
            let attempt = self.activator.try_activate(&image).await;
            let awaits_brokers = matches!(attempt, Ok(Err(RecoveryActivationBlocked::WaitingForBrokers(_))));
            self.awaits_brokers.send_replace(awaits_brokers);
            let reason = match attempt {
                Ok(Ok(())) => {
                    tracing::info!(
                        "the brokers have accepted the recovery of the controller quorum (`ottla quorum \
                        recover`)"
                    );
                    return;
                }
                Ok(Err(blocked)) => blocked.to_string(),
                Err(error) => format!(
                    "cannot record on disk that the brokers have accepted the quorum recovery: \
                    {error}; retrying"
                ),
            };
            if self.waits.send_replace(Some(reason.clone())).as_ref() != Some(&reason) {
                tracing::warn!("{reason}");
            }
            tokio::time::sleep(backoff.advance()).await;
        }
    }

    /// Asks nodes outside the quorum whether a quorum recovery has replaced it. Before its first election, a controller
    /// may ask any broker. Afterwards only the leader asks, and it asks only fenced brokers, because unfenced brokers
    /// follow this quorum.
    async fn check_for_quorum_recovery(&self, voters: &BTreeSet<BrokerId>, is_first: bool) {
        let leads = self.raft.metrics().borrow_watched().state == ServerState::Leader;
        if self.store.is_blank() || !(is_first || leads) {
            return;
        }
        let image = self.images.borrow().clone();
        let brokers = image.brokers.values().filter(|broker| is_first || broker.fenced);
        let brokers = brokers
            .map(|broker| (broker.id, broker.internal_address.clone()))
            .collect();
        let former = self.voters.configured().iter();
        let former = former.filter(|(id, _)| !image.recoveries.is_empty() && !voters.contains(id));
        let former = former.map(|(id, address)| (*id, address.clone())).collect();
        self.supersession.ask(&image, former, brokers).await;
    }

    /// Probes every other voter once and acts on the responses. Returns true if nothing is left to resolve, so that the
    /// next probes can wait longer.
    async fn round(&self, next_log_at: &mut Instant, is_first: bool) -> Result<bool, RaftStartError> {
        if self.store.is_blank()
            && let Err(reason) = self.probe_bootstrap_servers().await
        {
            return Ok(self.wait(&reason));
        }
        if self.leave_second_quorum() {
            return Ok(true);
        }
        self.correct_own_address().await;
        let voters = self.known_voters();
        let others = voters.iter().filter(|voter| **voter != self.identity.node_id);
        let requested = others.map(async |&voter| (voter, self.ask(voter).await));
        let (responses, ()) = tokio::join!(
            join_all(requested),
            self.check_for_quorum_recovery(&voters, is_first)
        );
        let mut responses: BTreeMap<BrokerId, VoterProbeResponse> = responses.into_iter().collect();
        if !self.store.is_blank() {
            self.find_moved_voters(&mut responses).await;
            self.check_removal(&responses).await;
            if is_first && self.is_sole_voter() && self.is_participating() && self.elects_in_first_round() {
                // `start_if_sole_voter` left the election to this round.
                let elected = self.raft.trigger().elect(false).await;
                elected.map_err(|error| RaftStartError::Raft(error.to_string()))?;
            }
            self.notify_voters();
            let (pinned, mismatched_directories) = learn(self.voters.directories(), &voters, &responses);
            if !mismatched_directories.is_empty() && *next_log_at <= Instant::now() {
                *next_log_at = Instant::now() + WARN_INTERVAL;
                for (voter, found) in &mismatched_directories {
                    tracing::warn!(
                        "controller {voter} has directory id {found}, but the quorum knows it by {expected}. It \
                         cannot vote until the disk whose meta.properties has {expected} is mounted",
                        expected = pinned[voter]
                    );
                }
            }
            let settled = voters.iter().all(|voter| pinned.contains_key(voter));
            self.pin(self.unlogged(pinned), mismatched_directories).await?;
            return Ok(settled);
        }
        let decision = decide(
            self.identity.node_id,
            self.identity.directory_id,
            &voters,
            &responses,
        );
        let decision = match decision {
            BootstrapDecision::Bootstrap(_) if self.bootstrap_mode == BootstrapMode::Joins => {
                BootstrapDecision::Wait(BootstrapWaitReason::Joins(self.identity.node_id))
            }
            decision => decision,
        };
        match decision {
            BootstrapDecision::Bootstrap(directories) => match self.found(directories).await {
                // The controller keeps running, because an existing quorum may still contact it.
                Err(blocked @ RaftStartError::BootstrapBlocked(_)) => {
                    let reason = blocked.to_string();
                    if self.waits.send_replace(Some(reason.clone())).as_ref() != Some(&reason) {
                        tracing::error!("{reason}");
                    }
                }
                result => result?,
            },
            BootstrapDecision::Wait(reason) => return Ok(self.wait(&reason)),
        }
        Ok(false)
    }

    /// A replacement's voter list may still name the machine that it replaces. The address at which the quorum has added it is
    /// then the right one. Behind a proxy neither is this machine's, and after a move only the list's is.
    async fn correct_own_address(&self) {
        if let Some((listed, stored)) = self.voters.take_conflicting_addresses()
            && !bootstrap_servers::is_only_this_machine(&listed).await
            && bootstrap_servers::is_only_this_machine(&stored).await
        {
            tracing::warn!(
                "controller.quorum.voters has {listed} for this controller, which is another machine; advertising {stored}, \
                 at which it has joined the quorum"
            );
            self.voters.set_own_address(stored);
        }
    }

    /// Looks at the bootstrap servers for the voters that did not respond, and asks those that it finds.
    async fn find_moved_voters(&self, responses: &mut BTreeMap<BrokerId, VoterProbeResponse>) {
        let is_missing =
            |response: &VoterProbeResponse| !matches!(response, VoterProbeResponse::HelloReceived(..));
        if !responses.values().any(is_missing) {
            return;
        }
        let directories = self.voters.directories();
        for probe in join_all(
            self.checks
                .servers
                .iter()
                .map(|address| self.probe_server(address)),
        )
        .await
        {
            if let Ok((voter, VoterProbeResponse::HelloReceived(directory, _))) = probe.result
                && responses.get(&voter).is_some_and(is_missing)
                && directories.get(&voter) == Some(&directory)
            {
                self.voters.reached(voter, &probe.address);
                responses.insert(voter, self.ask(voter).await);
            }
        }
    }

    /// Stops leading a quorum that this controller bootstrapped alone, if an older quorum still sends Raft messages to
    /// a member with this node id and an earlier disk. Returns whether that is the case. This is not persisted, so that
    /// an operator can stop the older quorum and then copy records out of this one.
    fn leave_second_quorum(&self) -> bool {
        // After a replacement or a recovery, stale controllers may rightly call the predecessor. Both change the membership.
        let is_as_bootstrapped = self.members().log_id().is_some_and(|id| id.index == 0);
        let caller = self.voters.predecessor_caller();
        let Some(caller) = caller.filter(|_| is_as_bootstrapped && self.is_sole_voter()) else {
            return false;
        };
        let reason = BootstrapWaitReason::SecondQuorum(caller).to_string();
        self.may_campaign.send_replace(false);
        self.voters.set_removed(Some(reason.clone()));
        if self.waits.borrow().as_ref() != Some(&reason) {
            tracing::error!("{reason}");
            self.waits.send_replace(Some(reason));
        }
        true
    }

    /// Publishes why this controller, whose metadata log is empty, is waiting. Returns false if the reason may go away
    /// soon without an operator, so that probing stays frequent.
    fn wait(&self, reason: &BootstrapWaitReason) -> bool {
        let message = Some(reason.to_string());
        self.waits
            .send_if_modified(|waits| std::mem::replace(waits, message.clone()) != message);
        !matches!(
            reason,
            BootstrapWaitReason::NoResponse(_)
                | BootstrapWaitReason::Bootstrapper(_)
                | BootstrapWaitReason::JoiningExistingQuorum(_)
                | BootstrapWaitReason::BootstrapServer { .. }
                | BootstrapWaitReason::NoVotersYet(_)
                | BootstrapWaitReason::AwaitingQuorumContact
        )
    }

    /// Makes sure that no bootstrap server has a quorum, and takes the servers as the voters if none are configured.
    async fn probe_bootstrap_servers(&self) -> Result<(), BootstrapWaitReason> {
        if self.checks.is_empty() || self.bootstrap_mode == BootstrapMode::Joins {
            return Ok(());
        }
        let (own, has_waited) = (
            self.identity.node_id,
            self.started.elapsed() >= QUORUM_CONTACT_TIMEOUT,
        );
        let probes = join_all(
            self.checks
                .servers
                .iter()
                .map(|address| self.probe_server(address)),
        )
        .await;
        bootstrap_servers::check_no_quorum(own, self.identity.directory_id, &probes)?;
        if let Some(caller) = self.voters.predecessor_caller() {
            return Err(BootstrapWaitReason::HasPredecessor(caller));
        }
        if self.checks.formatting != StorageFormattingTrigger::Manual {
            bootstrap_servers::check_all_blank(&self.voters.address(own), &probes)?;
        }
        if self.voters.configured().is_empty() {
            self.discover_voters(&probes).await?;
        }
        if self.is_sole_voter() && !has_waited {
            return Err(BootstrapWaitReason::AwaitingQuorumContact);
        }
        Ok(())
    }

    async fn discover_voters(
        &self,
        probes: &[BootstrapServerProbeResult],
    ) -> Result<(), BootstrapWaitReason> {
        let voters = bootstrap_servers::voters(self.identity.node_id, probes)?;
        if let [address] = &*self.checks.servers
            && !bootstrap_servers::is_only_this_machine(address).await
        {
            return Err(BootstrapWaitReason::BootstrapServer {
                address: address.clone(),
                reason:
                    "this address may also resolve to other machines; give each controller its own address"
                        .to_owned(),
            });
        }
        self.voters.discover(&voters);
        Ok(())
    }

    async fn probe_server(&self, address: &str) -> BootstrapServerProbeResult {
        let mut hello = self.identity.hello(None);
        // Without a Raft id, the caller is taken for a broker.
        hello.raft_id = Some(self.voters.own_raft_id());
        let result = match prober::identify_node(&self.identity.dialer, address, hello).await {
            Ok(reply) => match self.identity.check_responder(reply.hello.as_ref()) {
                Ok(peer) => Ok((peer.node_id, VoterProbeResponse::of(&peer, &reply))),
                Err(error) => Err(error.to_string()),
            },
            Err(status) if matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded) => {
                Err("no response".to_owned())
            }
            Err(status) => Err(status.message().to_owned()),
        };
        let address = address.to_owned();
        BootstrapServerProbeResult { address, result }
    }

    /// Filters `directories` to the members whose directory id the metadata log does not record.
    fn unlogged(&self, mut directories: BTreeMap<BrokerId, DirectoryId>) -> BTreeMap<BrokerId, DirectoryId> {
        let members = self.members();
        let unlogged = members.membership().nodes();
        let unlogged: BTreeSet<BrokerId> = unlogged
            .filter(|(_, member)| member.directory_id.is_zero())
            .map(|(id, member)| member.node_id(*id))
            .collect();
        directories.retain(|id, _| unlogged.contains(id));
        directories
    }

    /// Checks whether this controller was removed, and disables its elections if so. The leader sends nothing to a
    /// removed controller, which would otherwise campaign forever.
    async fn check_removal(&self, responses: &BTreeMap<BrokerId, VoterProbeResponse>) {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let members = &metrics.membership_config;
        let own = LocalQuorumStatus {
            id: self.identity.node_id,
            directory: self.identity.directory_id,
            is_member: members
                .membership()
                .get_node(&self.voters.own_raft_id())
                .is_some(),
            voters_offset: members.log_id().map_or(-1, |id| id.index as i64),
            last: metrics.last_log_index.map_or(-1, |index| index as i64),
            leads: metrics.state == ServerState::Leader,
        };
        let known = self.voters.removed();
        let is_superseded = self.supersession.is_superseded(&self.images.borrow());
        let removed = match check_membership(&own, responses) {
            QuorumMembershipStatus::Removed(waits) => Some(waits.to_string()),
            _ if is_superseded => known.clone().or_else(|| Some(SUPERSEDED.to_owned())),
            QuorumMembershipStatus::Member => None,
            QuorumMembershipStatus::NoResponse => known.clone(),
        };
        if removed != known {
            if let Some(why) = &removed {
                tracing::warn!("{why}");
            }
            self.remember_removal(removed.clone()).await;
            self.voters.set_removed(removed.clone());
        }
        self.may_campaign.send_replace(removed.is_none());
        self.waits.send_if_modified(|waits| {
            let changed = *waits != removed;
            *waits = removed;
            changed
        });
    }

    async fn remember_removal(&self, why: Option<String>) {
        let log_dir = Arc::clone(&self.log_dir);
        let written = tokio::task::spawn_blocking(move || removal::remember(&log_dir, why.as_deref()));
        if let Err(error) = written.await.unwrap_or_else(|error| Err(error.into())) {
            tracing::error!(%error, "failed to record on disk whether this controller has been removed from the \
                quorum; a restart will forget it");
        }
    }

    async fn ask(&self, voter: BrokerId) -> VoterProbeResponse {
        let address = self.voters.address(voter);
        let mut hello = self.voters.hello(&self.identity, voter, None);
        // Clear the expected directory, so that a node on any directory identifies itself.
        hello.expected_directory_id.clear();
        let reply = prober::identify_node(&self.identity.dialer, &address, hello).await;
        self.files.lock().remove(&voter);
        let reply = match reply {
            Ok(reply) => reply,
            Err(status) => {
                let silence = status.code() == Code::DeadlineExceeded;
                self.voters.missed(voter, &address, silence);
                return match status.code() {
                    Code::FailedPrecondition => VoterProbeResponse::Rejected(status.message().to_owned()),
                    _ => VoterProbeResponse::NoResponse,
                };
            }
        };
        match self.identity.check_responder(reply.hello.as_ref()) {
            Ok(peer) if peer.node_id == voter => {
                self.voters.on_probe_reply(voter, &address, peer.directory_id);
                let response = VoterProbeResponse::of(&peer, &reply);
                let file = reply
                    .file_settings
                    .map_or(ProbedFile::NotReported, ProbedFile::Reported);
                self.files.lock().insert(voter, file);
                if !self.store.is_blank() {
                    let image = self.images.borrow().clone();
                    self.supersession.on_status(&image, reply.metadata).await;
                }
                response
            }
            other => {
                self.voters.missed(voter, &address, false);
                VoterProbeResponse::Rejected(match other {
                    Ok(peer) => format!("node {} responds at {address}", peer.node_id),
                    Err(rejected) => rejected.to_string(),
                })
            }
        }
    }
}
