//! Locates the active controller, using hints from sessions and responses, or else by probing every voter. The voters
//! are those that the quorum last reported plus those in this node's configuration.
//!
//! An address at which a voter was reached directly takes precedence over addresses that other nodes report. Only a
//! majority can reject this node permanently, because a single rejection may come from an unrelated node that took over
//! a voter's address.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use protocol::features::METADATA_FLOOR;
use protocol::grpc::v1::node_client::NodeClient;
use protocol::grpc::v1::{ControllerAddress, ProbeReply, ProbeRequest, QuorumVoter};
use protocol::hello::HandshakeMismatch;
use protocol::{BrokerId, LeaderEpoch, floor};
use tokio::time::{Instant, timeout_at};
use tonic::Code;
use tracing::{debug, warn};
use transport::{PeerChannel, ROUND_TRIP_TIMEOUT, Traffic};

use super::voter_cache::{VoterAddress, VoterCache};
use crate::config::ControllerVoter;
use crate::control_plane::identity::NodeIdentity;

/// How long a round of probes waits for the remaining voters, if a majority has responded and knows no leader.
const PROBE_TIMEOUT: Duration = Duration::from_millis(300);
/// After one voter names an active controller, how long to wait for others to report a later epoch.
const PROBE_GRACE_PERIOD: Duration = Duration::from_millis(50);
/// The minimum interval between warnings that a controller rejects this node.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// A controller that was reported to be active in `epoch`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActiveController {
    /// Its `node.id`.
    pub id: BrokerId,
    /// The `host:port` of the controller's listener.
    pub address: String,
    /// The controller epoch in which it is active.
    pub epoch: LeaderEpoch,
}

impl ActiveController {
    fn from_wire(address: &ControllerAddress) -> Self {
        Self {
            id: BrokerId(address.node_id),
            address: address.address.clone(),
            epoch: LeaderEpoch(address.epoch),
        }
    }
}

/// Why no active controller was found.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LocateControllerError {
    /// No responding voter knows an active controller.
    #[error(
        "no active controller: {responded} of {voters} controllers responded, and none knows a leader{refused}",
        refused = refused.as_ref().map_or_else(String::new, |refused| format!("; {refused}"))
    )]
    NoneActive {
        /// The number of voters that responded.
        responded: usize,
        /// The number of voters that were probed.
        voters: usize,
        /// One voter's rejection of this node, if any. The others may still accept it.
        refused: Option<RejectionByController>,
    },
    /// The cluster has not been migrated.
    #[error(
        "controller {0} is below metadata.version {METADATA_FLOOR}, which this broker needs: run `ottla features upgrade`, or start \
         all controllers with this release"
    )]
    BelowFloor(BrokerId),
    /// A majority of the voters rejects this node, so no quorum can accept it.
    #[error("a majority of the controllers reject this node; controller {voter}: {reason}")]
    Rejected {
        /// The id and address of one rejecting voter.
        voter: String,
        /// The voter's error message.
        reason: String,
    },
}

/// A rejection by one voter.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("controller {voter} rejected this node: {reason}")]
pub struct RejectionByController {
    /// The voter's id and address.
    pub voter: String,
    /// The voter's error message.
    pub reason: String,
}

/// Tracks the voters and the last known active controller. Clones share the state.
#[derive(Clone, Debug)]
pub struct ControllerLocator {
    inner: Arc<LocatorInner>,
}

#[derive(Debug)]
struct LocatorInner {
    identity: Arc<NodeIdentity>,
    /// `controller.quorum.voters`.
    configured: Vec<VoterAddress>,
    cached_voters: Arc<VoterCache>,
    known: Mutex<LocatorState>,
}

#[derive(Debug, Default)]
struct LocatorState {
    active: Option<ActiveController>,
    highest_epoch: LeaderEpoch,
    /// The address at which each voter has responded to this broker, as opposed to an address that other nodes report
    /// for it.
    reached: HashMap<BrokerId, String>,
    /// The voters in the quorum's last report.
    reported: Vec<QuorumVoter>,
    /// The address at which this broker last failed to reach each controller.
    given_up: HashMap<BrokerId, String>,
    /// The rack that each controller reported last. It is empty if the controller has none.
    racks: BTreeMap<BrokerId, String>,
    next_log_at: Option<Instant>,
    /// This broker's inter-broker address, which it sends to the controllers whenever it asks them which one is active.
    own_address: String,
}

impl LocatorState {
    /// Forgets where a voter was reached if it has since been removed or replaced, or has moved away from there.
    fn take_report(&mut self, reported: &[QuorumVoter]) {
        for old in std::mem::replace(&mut self.reported, reported.to_vec()) {
            let id = BrokerId(old.node_id);
            let same = reported
                .iter()
                .find(|new| (new.node_id, &new.directory_id) == (old.node_id, &old.directory_id));
            if same
                .is_none_or(|new| new.address != old.address && self.reached.get(&id) == Some(&old.address))
            {
                self.reached.remove(&id);
            }
        }
    }
}

impl LocatorInner {
    /// The address at which this broker has reached a voter, or else its configured address unless that just failed. It
    /// takes precedence over an address that other nodes report.
    fn address_of(&self, known: &LocatorState, id: BrokerId) -> Option<String> {
        if let Some(reached) = known.reached.get(&id) {
            return Some(reached.clone());
        }
        let configured = self.configured.iter().find(|voter| voter.id == id)?;
        // Use the configured address, unless it just failed. In that case the reported address is tried next.
        let configured = configured.address.clone();
        (known.given_up.get(&id) != Some(&configured)).then_some(configured)
    }
}

impl ControllerLocator {
    /// Creates a locator for the voters in `controller.quorum.voters`.
    pub fn new(identity: Arc<NodeIdentity>, voters: Vec<ControllerVoter>) -> Self {
        Self::with_voter_cache(identity, voters, Arc::default())
    }

    /// Creates a locator for the configured voters and the voters cached on disk (`cached_voters`).
    pub fn with_voter_cache(
        identity: Arc<NodeIdentity>,
        voters: Vec<ControllerVoter>,
        cached_voters: Arc<VoterCache>,
    ) -> Self {
        let configured = voters.iter().map(|voter| VoterAddress {
            id: voter.id,
            address: voter.address.to_string(),
        });
        Self {
            inner: Arc::new(LocatorInner {
                identity,
                configured: configured.collect(),
                cached_voters,
                known: Mutex::default(),
            }),
        }
    }

    /// Makes every probe for the active controller carry this broker's inter-broker address, so that `ottla quorum
    /// recover` can find the broker.
    pub fn announce(&self, internal_address: &str) {
        internal_address.clone_into(&mut self.inner.known.lock().own_address);
    }

    /// Forgets the active controller and its epoch. Called when the broker has refused to follow that controller's
    /// quorum.
    pub fn reset(&self) {
        let mut known = self.inner.known.lock();
        known.active = None;
        known.highest_epoch = LeaderEpoch::default();
    }

    /// Updates the voter set from the quorum's report.
    pub fn learn_voters(&self, reported: &[QuorumVoter]) {
        let voters = VoterAddress::of(reported);
        if !voters.is_empty() {
            self.inner.known.lock().take_report(reported);
        }
        let cached_voters = Arc::clone(&self.inner.cached_voters);
        if !voters.is_empty() && cached_voters.replace_voters(voters) {
            // Write in the background, because the disk may be slow.
            tokio::task::spawn_blocking(move || cached_voters.write());
        }
    }

    /// The voters to probe: the last reported set, plus the configured ones.
    fn voters(&self) -> Vec<VoterAddress> {
        let mut voters = self.inner.cached_voters.latest();
        for configured in &self.inner.configured {
            if !voters.contains(configured) {
                voters.push(configured.clone());
            }
        }
        voters
    }

    /// The quorum's voters, each listed once with the address at which it last responded. The configuration may still
    /// list removed controllers, so it is used only until the quorum has reported its voters.
    pub(crate) fn quorum(&self) -> Vec<VoterAddress> {
        let mut voters = self.inner.cached_voters.latest();
        if voters.is_empty() {
            return self.inner.configured.clone();
        }
        let known = self.inner.known.lock();
        for voter in &mut voters {
            if let Some(reached) = known.reached.get(&voter.id) {
                voter.address.clone_from(reached);
            }
        }
        voters
    }

    /// Asks the voters for their racks. One that has not responded by `deadline` keeps the rack that it reported earlier.
    pub(crate) async fn racks(&self, deadline: Instant) -> BTreeMap<BrokerId, String> {
        let voters = self.quorum();
        let probes = voters.iter().map(|voter| self.probe(voter));
        let _ = timeout_at(deadline, futures::future::join_all(probes)).await;
        let mut racks = self.inner.known.lock().racks.clone();
        racks.retain(|_, rack| !rack.is_empty());
        racks
    }

    /// Probes every voter, whatever its release and level. Returns the replies, and why the other voters sent none.
    pub async fn probe_all(&self) -> (Vec<ProbeReply>, Vec<String>) {
        let voters = self.voters();
        let deadline = Instant::now() + ROUND_TRIP_TIMEOUT;
        let probes = voters.iter().map(|voter| timeout_at(deadline, self.probe(voter)));
        let (mut replies, mut failures) = (Vec::new(), Vec::new());
        for (voter, outcome) in voters.iter().zip(futures::future::join_all(probes).await) {
            match outcome {
                Ok((_, Ok(reply))) => replies.push(reply),
                Ok((_, Err(status))) => failures.push(format!("{}: {}", voter.address, status.message())),
                Err(_) => failures.push(format!("{}: no response", voter.address)),
            }
        }
        (replies, failures)
    }

    /// The controller that was last known to be active.
    pub fn known_active(&self) -> Option<ActiveController> {
        self.inner.known.lock().active.clone()
    }

    /// Records a report of which controller is active. Reports from an epoch older than the known one are ignored.
    pub fn learn(&self, address: &ControllerAddress) {
        let mut known = self.inner.known.lock();
        if address.epoch < known.highest_epoch.get() || address.address.is_empty() {
            return;
        }
        known.highest_epoch = LeaderEpoch(address.epoch);
        let mut active = ActiveController::from_wire(address);
        if let Some(better) = self.inner.address_of(&known, active.id) {
            active.address = better;
        }
        known.active = Some(active);
    }

    /// Forgets `controller` after it failed to respond or reported that it is not active. The next call probes again.
    pub fn forget(&self, controller: &ActiveController) {
        let mut known = self.inner.known.lock();
        if known.active.as_ref() == Some(controller) {
            known.active = None;
            known.reached.remove(&controller.id);
            known.given_up.insert(controller.id, controller.address.clone());
        }
    }

    /// Returns the known active controller, or else probes the voters.
    pub async fn find(&self) -> Result<ActiveController, LocateControllerError> {
        match self.known_active() {
            Some(active) => Ok(active),
            None => self.probe_voters().await,
        }
    }

    /// The channel to a controller. It connects on first use and reconnects after a failure.
    pub fn channel(&self, address: &str) -> std::io::Result<PeerChannel> {
        self.inner
            .identity
            .dialer()
            .to_controllers()
            .channel(address, Traffic::Session)
    }

    async fn probe_voters(&self) -> Result<ActiveController, LocateControllerError> {
        let voters = self.voters();
        let mut probes: FuturesUnordered<_> = voters.iter().map(|voter| self.probe(voter)).collect();
        let started = Instant::now();
        let mut until = started + ROUND_TRIP_TIMEOUT;
        let mut responded = 0;
        let mut rejections = Vec::new();
        let mut found = false;
        let mut below_floor = None;
        // The voters that reported themselves as active.
        let mut confirmed = Vec::new();
        while let Ok(Some((voter, response))) = timeout_at(until, probes.next()).await {
            match response.and_then(check_release) {
                // A controller of the previous release does not migrate the cluster, and this broker needs the floor.
                Ok(reply)
                    if floor::applied_level(&reply).is_some_and(|level| level < METADATA_FLOOR.into()) =>
                {
                    responded += 1;
                    below_floor = Some(voter.id);
                }
                Ok(reply) => {
                    responded += 1;
                    // A replaced controller may respond under its successor's id, at another address.
                    let hinted = reply.active_controller.as_ref();
                    let is_active = hinted.is_some_and(|active| active.node_id == voter.id.get());
                    let is_removed = reply.quorum.as_ref().is_some_and(|quorum| quorum.removed);
                    if !is_removed && (is_active || !confirmed.contains(&voter.id)) {
                        self.reached(voter);
                    }
                    if is_active {
                        confirmed.push(voter.id);
                    }
                    if let Some(active) = hinted {
                        self.learn(active);
                        if !found {
                            found = true;
                            until = until.min(Instant::now() + PROBE_GRACE_PERIOD);
                        }
                    }
                }
                Err(status) if status.code() == Code::FailedPrecondition => {
                    rejections.push(RejectionByController {
                        voter: format!("{}@{}", voter.id, voter.address),
                        reason: status.message().to_owned(),
                    });
                }
                Err(status) => debug!(voter = %voter.id, %status, "controller probe failed"),
            }
            if responded > voters.len() / 2 {
                until = until.min(started + PROBE_TIMEOUT);
            }
        }
        if let Some(rejection) = rejections.first() {
            self.should_log(rejection);
        }
        match (self.known_active(), below_floor) {
            (Some(active), _) => Ok(active),
            (None, Some(voter)) => Err(LocateControllerError::BelowFloor(voter)),
            (None, None) => Err(no_controller_error(responded, voters.len(), rejections)),
        }
    }

    /// Records that a voter responded at this address.
    fn reached(&self, voter: &VoterAddress) {
        let mut known = self.inner.known.lock();
        known.reached.insert(voter.id, voter.address.clone());
        known.given_up.remove(&voter.id);
    }

    /// Logs a rate-limited warning that a controller has rejected this broker.
    fn should_log(&self, rejection: &RejectionByController) {
        let mut known = self.inner.known.lock();
        if known.next_log_at.is_none_or(|at| at <= Instant::now()) {
            known.next_log_at = Some(Instant::now() + LOG_INTERVAL);
            warn!(
                voter = rejection.voter,
                reason = rejection.reason,
                "a controller rejected this node while it was looking for the active controller"
            );
        }
    }

    async fn probe<'a>(
        &self,
        voter: &'a VoterAddress,
    ) -> (&'a VoterAddress, Result<ProbeReply, tonic::Status>) {
        let mut hello = self.inner.identity.hello(Some(voter.id));
        hello
            .controller_address
            .clone_from(&self.inner.known.lock().own_address);
        let request = ProbeRequest { hello: Some(hello) };
        let response = match self.channel(&voter.address) {
            Ok(channel) => NodeClient::new(channel)
                .probe(request)
                .await
                .map(tonic::Response::into_inner),
            Err(error) => Err(tonic::Status::invalid_argument(error.to_string())),
        };
        if let Ok(reply) = &response {
            self.inner.known.lock().racks.insert(voter.id, reply.rack.clone());
        }
        (voter, response)
    }
}

/// Turns the reply of a release below the floor into a rejection. Such a controller would accept this node.
fn check_release(reply: ProbeReply) -> Result<ProbeReply, tonic::Status> {
    match reply.hello.as_ref().map(floor::check_release) {
        Some(Err(old)) => Err(HandshakeMismatch::from(old).into()),
        _ => Ok(reply),
    }
}

/// Builds the error for the case that probing all voters found no active controller.
fn no_controller_error(
    responded: usize,
    voters: usize,
    mut rejections: Vec<RejectionByController>,
) -> LocateControllerError {
    let is_majority = rejections.len() > voters / 2;
    let refused = (!rejections.is_empty()).then(|| rejections.swap_remove(0));
    match refused {
        Some(RejectionByController { voter, reason }) if is_majority => {
            LocateControllerError::Rejected { voter, reason }
        }
        refused => LocateControllerError::NoneActive {
            responded,
            voters,
            refused,
        },
    }
}

#[cfg(test)]
mod tests {
    use protocol::{DirectoryId, IncarnationId};

    use super::*;
    use crate::config::HostPort;

    fn address(node_id: i32, epoch: i32) -> ControllerAddress {
        ControllerAddress {
            node_id,
            address: format!("127.0.0.1:{node_id}"),
            epoch,
        }
    }

    fn voter(id: i32) -> ControllerVoter {
        ControllerVoter {
            id: BrokerId(id),
            address: HostPort {
                host: "file".to_owned(),
                port: id as u16,
            },
        }
    }

    #[test]
    fn only_a_majority_can_reject_a_broker_permanently() {
        let rejections = |count: usize| {
            let rejection = RejectionByController {
                voter: "102@h:1".to_owned(),
                reason: "another cluster".to_owned(),
            };
            vec![rejection; count]
        };
        for (voters, refused, is_final) in [
            (1, 1, true),
            (3, 1, false),
            (3, 2, true),
            (4, 2, false),
            (5, 3, true),
        ] {
            let error = no_controller_error(0, voters, rejections(refused));
            assert_eq!(
                matches!(error, LocateControllerError::Rejected { .. }),
                is_final,
                "{refused} of {voters}"
            );
            assert!(error.to_string().contains("another cluster"), "{error}");
        }
        assert!(
            !no_controller_error(1, 3, Vec::new())
                .to_string()
                .contains("refuse")
        );
    }

    #[test]
    fn a_directly_reached_address_overrides_a_reported_one() {
        let identity = NodeIdentity::new(BrokerId(1), DirectoryId::random(), IncarnationId::random(), None);
        let locator = ControllerLocator::new(Arc::new(identity), vec![voter(101), voter(102)]);
        let active = |reported: &ControllerAddress| {
            locator.learn(reported);
            locator.known_active().expect("somebody is active")
        };
        // The other voters still report the original address.
        assert_eq!(active(&address(101, 5)).address, "file:101");
        locator.forget(&active(&address(101, 5)));
        assert_eq!(
            active(&address(101, 5)).address,
            "127.0.0.1:101",
            "the configuration failed"
        );
        locator.forget(&active(&address(101, 5)));
        locator.reached(&VoterAddress {
            id: BrokerId(101),
            address: "file:101".to_owned(),
        });
        assert_eq!(active(&address(101, 5)).address, "file:101");
        assert_eq!(
            active(&address(103, 6)).address,
            "127.0.0.1:103",
            "not in the configuration"
        );
    }

    #[tokio::test]
    async fn reported_and_configured_voters_are_both_probed() {
        let identity = NodeIdentity::new(BrokerId(1), DirectoryId::random(), IncarnationId::random(), None);
        let locator = ControllerLocator::new(Arc::new(identity), vec![voter(101), voter(102)]);
        let reported = [(102, "file:102"), (104, "told:104")].map(|(node_id, address)| QuorumVoter {
            node_id,
            address: address.to_owned(),
            ..QuorumVoter::default()
        });
        locator.learn_voters(&reported);
        locator.learn_voters(&[]);
        let requested: Vec<_> = locator.voters().into_iter().map(|voter| voter.address).collect();
        assert_eq!(requested, ["file:102", "told:104", "file:101"]);
    }

    #[tokio::test]
    async fn a_reached_address_does_not_outlive_its_voter() {
        let reported = |disk: u8, address: &str| QuorumVoter {
            node_id: 103,
            directory_id: vec![disk; 16].into(),
            address: address.to_owned(),
        };
        for (reached, later, expected) in [
            ("old:1", reported(2, "new:1"), "new:1"),
            ("old:1", reported(1, "moved:1"), "moved:1"),
            ("proxy:1", reported(2, "new:1"), "new:1"),
            ("proxy:1", reported(1, "old:1"), "proxy:1"),
            ("proxy:1", reported(1, "moved:1"), "proxy:1"),
        ] {
            let identity =
                NodeIdentity::new(BrokerId(1), DirectoryId::random(), IncarnationId::random(), None);
            let locator = ControllerLocator::new(Arc::new(identity), Vec::new());
            locator.reached(&VoterAddress {
                id: BrokerId(103),
                address: reached.to_owned(),
            });
            locator.learn_voters(&[reported(1, "old:1")]);
            locator.learn_voters(&[later]);
            assert_eq!(locator.quorum()[0].address, expected, "reached at {reached}");
        }
    }

    #[test]
    fn reports_from_an_older_epoch_are_ignored() {
        let identity = NodeIdentity::new(BrokerId(1), DirectoryId::random(), IncarnationId::random(), None);
        let locator = ControllerLocator::new(Arc::new(identity), Vec::new());
        locator.learn(&address(101, 5));
        locator.learn(&address(102, 4));
        let active = locator.known_active().unwrap();
        assert_eq!((active.id, active.epoch), (BrokerId(101), LeaderEpoch(5)));

        locator.forget(&active);
        assert_eq!(locator.known_active(), None);
        locator.learn(&address(102, 4));
        assert_eq!(
            locator.known_active(),
            None,
            "an older controller stays forgotten"
        );
        locator.learn(&address(103, 6));
        locator.forget(&active);
        assert_eq!(
            locator.known_active().unwrap().id,
            BrokerId(103),
            "only what failed is forgotten"
        );
    }
}
