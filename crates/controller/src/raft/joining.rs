//! Adds and removes controllers in a running quorum. It proposes membership changes, and promotes a learner to voter
//! once it has caught up. [`super::voter_change`] computes the new memberships.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::Precondition;
use openraft::{Instant as _, RaftMetrics, ServerState};
use protocol::{BrokerId, DirectoryId, Offset};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use super::node::RaftNode;
use super::state_machine::position;
use super::types::{Membership, Payload, TypeConfig, Voter};
use super::voter_change::{self, VoterChangeError};

/// The maximum lag, in log entries, at which a learner is promoted to voter. The learner can fetch that many entries in
/// one or two round trips.
const MAX_LAG: u64 = 100;
/// The polling interval while a membership change waits for the quorum.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Formats the part of an error message that names the unresponsive controllers and says what to do.
fn not_responding(controllers: &[BrokerId]) -> String {
    match controllers {
        [id] => format!("controller {id} does not respond: start it, or remove it first if it is gone"),
        _ => format!(
            "controllers {} do not respond: start them, or first remove those that are gone",
            super::bootstrap::ids(controllers)
        ),
    }
}

/// Why a membership change failed or timed out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum QuorumChangeError {
    /// Only the leader can change the membership.
    #[error("this controller is not the quorum's leader")]
    NotLeader,
    /// The change removes the leader, which could not observe its commit. Leadership must be transferred first.
    #[error("this controller is the leader and must resign before it can be removed")]
    Leaving,
    /// The change is invalid.
    #[error(transparent)]
    Invalid(#[from] VoterChangeError),
    /// These voters do not respond, so the remaining quorum would have no majority.
    #[error(
        "the remaining controllers would have no majority, because {}",
        not_responding(.0)
    )]
    NoMajority(Vec<BrokerId>),
    /// An earlier membership change is not committed yet, or this leader has not committed an entry in its term.
    #[error("another quorum membership change is in progress")]
    Busy,
    /// The new controller is a learner and has not caught up yet.
    #[error(
        "controller {node_id} has replicated {has} of {of} entries of the metadata log; it becomes a voter once it \
         has caught up, unless it is removed from the quorum first"
    )]
    NotCaughtUp {
        /// The new controller.
        node_id: BrokerId,
        /// The new controller's log end offset.
        has: Offset,
        /// The leader's log end offset.
        of: Offset,
    },
    /// Leadership was lost, or the deadline passed, before the change was known to be committed.
    #[error("timed out waiting for the membership change; check `ottla quorum status`")]
    Unknown,
}

/// Computes the next membership from the current one; `None` means no change.
type MembershipChangeFn<'a> =
    &'a (dyn Fn(&Membership) -> Result<Option<Membership>, QuorumChangeError> + Sync);

impl RaftNode {
    /// Adds a controller and waits until it is a voter. Returns the offset of the membership in which it votes. Adding
    /// an existing voter changes nothing.
    pub(crate) async fn add_voter(
        &self,
        raft_id: u64,
        voter: &Voter,
        deadline: Instant,
    ) -> Result<Offset, QuorumChangeError> {
        let directories = self.voters.directories();
        let joined = |members: &Membership| {
            let next = voter_change::join(members, &directories, raft_id, voter.clone());
            next.map_err(QuorumChangeError::from)
        };
        // Wait at least as long as an election takes for the proposal, even if the caller's deadline is earlier.
        let settled = Instant::now() + self.quorum_timeout();
        self.change(&joined, deadline.max(settled)).await?;
        let mut metrics = self.raft.metrics();
        loop {
            let now = metrics.borrow_watched().clone();
            let committed = &now.committed_membership_config;
            if voter_change::voter_ids(committed.membership()).contains(&raft_id) {
                return Ok(committed
                    .log_id()
                    .map_or(Offset::ZERO, |id| Offset(id.index as i64)));
            }
            if now.state != ServerState::Leader {
                return Err(QuorumChangeError::NotLeader);
            }
            if let Ok(Ok(())) = timeout_at(deadline, metrics.changed()).await {
                continue;
            }
            return Err(QuorumChangeError::NotCaughtUp {
                node_id: voter.node_id(raft_id),
                has: Offset(matched(&now, raft_id).map_or(0, |index| index as i64 + 1)),
                of: Offset(now.last_log_index.map_or(0, |index| index as i64 + 1)),
            });
        }
    }

    /// Removes the controller `node_id`, which must run on `directory` if one is given. Returns the offset of the
    /// removal. A leader does not remove itself: it transfers leadership, and the caller must retry at the new leader.
    pub(crate) async fn remove_voter(
        &self,
        node_id: BrokerId,
        directory: Option<DirectoryId>,
        deadline: Instant,
    ) -> Result<Offset, QuorumChangeError> {
        let directories = self.voters.directories();
        let own = self.voters.own_raft_id();
        let left = |members: &Membership| {
            let next = voter_change::leave(members, &directories, (node_id, directory))?;
            let silent = voter_change::missing_majority(&next, &self.responding());
            if !silent.is_empty() {
                return Err(QuorumChangeError::NoMajority(silent));
            }
            if !voter_change::voter_ids(&next).contains(&own) {
                return Err(QuorumChangeError::Leaving);
            }
            Ok(Some(next))
        };
        match self.change(&left, deadline).await {
            Err(QuorumChangeError::Leaving) => {
                self.transfer_leadership(deadline).await;
                Err(QuorumChangeError::NotLeader)
            }
            done => done,
        }
    }

    /// Transfers leadership to the most caught-up voter, and waits until this controller has stepped down.
    pub(super) async fn transfer_leadership(&self, deadline: Instant) {
        let mut changes = self.raft.metrics();
        let metrics = changes.borrow_watched().clone();
        let responding = self.responding();
        let others = metrics.membership_config.membership().voter_ids();
        let others = others.filter(|id| *id != self.voters.own_raft_id() && responding.contains(id));
        let Some(next) = others.max_by_key(|id| matched(&metrics, *id)) else {
            return;
        };
        tracing::info!(to = ?self.voters.name(next), "this controller is stopping or leaving the quorum; transferring leadership");
        // This controller stops leading even if the target does not take over. An election then follows.
        if self.raft.trigger().transfer_leader(next).await.is_err() {
            return;
        }
        let given_up = async {
            loop {
                let state = changes.borrow_watched().state;
                if state != ServerState::Leader || changes.changed().await.is_err() {
                    return;
                }
            }
        };
        // The caller is told to retry even after a timeout.
        let _ = timeout_at(deadline, given_up).await;
    }

    /// Proposes the next membership and waits until it is committed.
    async fn change(
        &self,
        next: MembershipChangeFn<'_>,
        deadline: Instant,
    ) -> Result<Offset, QuorumChangeError> {
        let started = Instant::now();
        loop {
            let proposed = timeout_at(deadline, self.propose_members(next)).await;
            let changed = proposed.unwrap_or(Err(QuorumChangeError::Unknown));
            let may_pass = match changed {
                Err(QuorumChangeError::Busy) => true,
                // A new leader has no heartbeat responses yet.
                Err(QuorumChangeError::NoMajority(_)) => started.elapsed() < self.quorum_timeout(),
                _ => false,
            };
            if !may_pass || Instant::now() + RETRY_INTERVAL >= deadline {
                return changed;
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn propose_members(&self, next: MembershipChangeFn<'_>) -> Result<Offset, QuorumChangeError> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        if metrics.state != ServerState::Leader {
            return Err(QuorumChangeError::NotLeader);
        }
        let observed = &metrics.membership_config;
        let Some(members) = next(observed.membership())? else {
            return Ok(Offset(metrics.local_committed.map_or(-1, |id| id.index as i64)));
        };
        let as_observed = Precondition::LastMembershipLogId {
            last_membership_log_id: *observed.log_id(),
        };
        tracing::info!(from = %observed.membership(), to = %members, "changing the quorum's membership");
        match self
            .raft
            .append_membership(members, Payload::Blank, [as_observed])
            .await
        {
            Ok(written) => position(written.log_id)
                .map(|(offset, _)| offset)
                .map_err(|_| QuorumChangeError::Unknown),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => {
                Err(QuorumChangeError::NotLeader)
            }
            Err(RaftError::APIError(
                ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_),
            )) => Err(QuorumChangeError::Busy),
            Err(_) => Err(QuorumChangeError::Unknown),
        }
    }

    /// The members that have responded to this leader recently, including itself.
    fn responding(&self) -> BTreeSet<u64> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let received = metrics.heartbeat.iter().flatten();
        let recent =
            received.filter(|(_, at)| at.as_ref().is_some_and(|at| at.elapsed() < self.quorum_timeout()));
        let others = recent.map(|(id, _)| *id);
        others.chain([self.voters.own_raft_id()]).collect()
    }

    /// Notifies brokers whenever the voters change. While this controller is the leader, it also promotes learners that
    /// have caught up, including learners that an earlier leader added.
    pub(crate) async fn follow_members(self, stop: CancellationToken) {
        let mut metrics = self.raft.metrics();
        let mut last_reported = None;
        loop {
            let (members, has_newcomers) = {
                let now = metrics.borrow_watched();
                let mut newcomers = now.membership_config.membership().non_write_voter_ids();
                let has_newcomers = now.state == ServerState::Leader && newcomers.next().is_some();
                (*now.membership_config.log_id(), has_newcomers)
            };
            if last_reported != Some(members) {
                last_reported = Some(members);
                self.voter_discovery().notify_voters();
            }
            if has_newcomers {
                self.promote_one().await;
            }
            let changed = async {
                if has_newcomers {
                    sleep(RETRY_INTERVAL).await;
                }
                metrics.changed().await
            };
            if !matches!(stop.run_until_cancelled(changed).await, Some(Ok(()))) {
                return;
            }
        }
    }

    /// Promotes one learner that has caught up and is responding, if there is one.
    async fn promote_one(&self) {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let responding = self.responding();
        let end = metrics.last_log_index.unwrap_or(0);
        let mut newcomers = metrics.membership_config.membership().non_write_voter_ids();
        let ready = newcomers.find(|id| {
            let lag = matched(&metrics, *id).map(|index| end.saturating_sub(index));
            lag.is_some_and(|lag| lag <= MAX_LAG) && responding.contains(id)
        });
        let Some(ready) = ready else { return };
        let promoted = |members: &Membership| Ok(voter_change::promote(members, ready));
        if let Err(error) = self.propose_members(&promoted).await {
            tracing::debug!(%error, "the new controller becomes a voter once it has caught up");
        }
    }
}

/// The member's match index: the last index at which its log is known to match this leader's.
fn matched(metrics: &RaftMetrics<TypeConfig>, raft_id: u64) -> Option<u64> {
    let all = metrics.replication.as_ref()?;
    all.get(&raft_id).copied().flatten().map(|id| id.index)
}
