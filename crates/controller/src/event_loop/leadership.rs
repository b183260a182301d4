//! How a controller becomes active and steps down: its Raft role, its claim on the log, and how both are published.
//!
//! # While the quorum is unresponsive
//!
//! Followers vote for no other candidate during the Raft lease, which ends 750 ms after a majority last heard from the
//! leader. Until then ([`RaftRole::lease_until`]), no other controller can be active. After the lease expires:
//!
//! - *Nothing is proposed.* Raft would reject the proposal, which would invalidate later decisions based on it.
//!   Requests wait. Changes caused by sessions are decided, and wait too.
//! - *Heartbeat responses no longer confirm that the broker is unfenced.* A broker leads its partitions for one session
//!   timeout after the last confirmation (the broker's `session/lease.rs`). A new controller gives every broker a full
//!   session timeout from its own claim, which comes after the lease expires. So a broker that was confirmed within the
//!   lease leads only with its ISR's confirmation by the time that the new controller fences it for missed heartbeats.
//!   A response without the confirmation only keeps the session open.
//! - *Half a session timeout later* this controller steps down. That leaves the brokers the other half to find a new
//!   active controller before they depend on their ISRs.
//!
//! If a majority responds within that time, the controller continues in the same term with the same sessions.

use std::time::Duration;

use metadata::records;
use protocol::{ClaimId, LeaderEpoch, LineageId};
use tokio::time::Instant;

use super::active::{ActiveControllerState, CommittedLeadershipRecord};
use super::view::{ActiveController, ActiveControllerView, known_active};
use super::{CLAIM_RETRY_BACKOFF, EventLoop, EventLoopSettings};
use crate::metric;
use crate::raft::{LogPosition, Proposal, ProposalError, RaftRole};

/// The event loop's leadership state.
pub(super) enum LeadershipState {
    /// Another controller is the Raft leader, or this controller has not yet proposed its leadership claim, the log
    /// entry that makes it active.
    Standby,
    /// This controller has proposed its leadership claim, the log entry that makes it active, but the entry is not
    /// committed yet.
    Claiming {
        epoch: LeaderEpoch,
        claim: ClaimId,
        proposal: Proposal,
        /// The state, including the broker sessions, that is kept from when this controller was active earlier in this
        /// Raft term.
        kept: Option<Box<ActiveControllerState>>,
    },
    /// This controller is active and may change metadata.
    Active(Box<ActiveControllerState>),
    /// Raft rejected one of this controller's proposals, so no later proposal can take effect until the controller
    /// commits a new leadership claim, the log entry that makes it active. The broker sessions stay open.
    Invalidated(Box<ActiveControllerState>),
}

impl LeadershipState {
    /// Returns the active controller's state, which holds the broker sessions, even while this controller is
    /// temporarily unable to change metadata. `None` if there is no such state.
    pub(super) fn sessions(&mut self) -> Option<&mut ActiveControllerState> {
        match self {
            Self::Standby | Self::Claiming { kept: None, .. } => None,
            Self::Claiming {
                kept: Some(active), ..
            }
            | Self::Active(active)
            | Self::Invalidated(active) => Some(active),
        }
    }

    /// The active controller's state, if this controller may currently change metadata.
    pub(super) fn deciding(&mut self) -> Option<&mut ActiveControllerState> {
        match self {
            Self::Active(active) => Some(active),
            Self::Standby | Self::Claiming { .. } | Self::Invalidated(_) => None,
        }
    }

    fn epoch(&self) -> Option<LeaderEpoch> {
        match self {
            Self::Standby => None,
            Self::Claiming { epoch, .. } => Some(*epoch),
            Self::Active(active) | Self::Invalidated(active) => Some(active.epoch),
        }
    }
}

/// How long after the Raft lease expires a controller waits for its quorum before it steps down.
fn timeout(settings: &EventLoopSettings) -> Duration {
    settings.quorum_timeout.min(settings.session_timeout / 2)
}

impl EventLoop {
    /// Starts to become active, or steps down, according to this controller's Raft role.
    pub(super) async fn follow_role(&mut self) {
        let role = self.node.role();
        let now = Instant::now();
        self.lease_until = role.lease_until.map(Instant::from_std);
        let bearable = self
            .lease_until
            .is_some_and(|until| now < until + timeout(&self.settings));
        if let Some(epoch) = self.leadership.epoch()
            && !(role.leading && epoch == role.epoch && bearable)
        {
            self.step_down();
        }
        if self.quorum_responses() && role.failed.is_none() && self.claim_at <= now {
            self.claim(role.epoch).await;
        }
        self.publish_view(&role);
    }

    /// Proposes a leadership claim, the log entry that makes this controller active, unless it already has a valid or
    /// pending one.
    async fn claim(&mut self, epoch: LeaderEpoch) {
        let kept = match std::mem::replace(&mut self.leadership, LeadershipState::Standby) {
            LeadershipState::Standby => None,
            LeadershipState::Invalidated(active) => Some(active),
            other @ (LeadershipState::Claiming { .. } | LeadershipState::Active(_)) => {
                self.leadership = other;
                return;
            }
        };
        let claim = ClaimId::random();
        let proposal = self.node.propose(epoch, &records::claim_entry(claim)).await;
        if kept.is_none() {
            tracing::info!(%epoch, %claim, "elected as leader; committing a leadership record to the metadata log \
                before becoming the active controller");
            metric::election();
        } else {
            tracing::info!(%epoch, %claim, "this Raft leader is committing a new leadership record to become the active controller again");
        }
        self.leadership = LeadershipState::Claiming {
            epoch,
            claim,
            proposal,
            kept,
        };
    }

    /// Stops acting as the active controller, and rejects the requests that are still queued.
    pub(super) fn step_down(&mut self) {
        let mut leadership = std::mem::replace(&mut self.leadership, LeadershipState::Standby);
        if let Some(epoch) = leadership.epoch() {
            tracing::info!(%epoch, "no longer the active controller");
        }
        if let Some(active) = leadership.sessions() {
            let hint = known_active(&self.node.role()).map(|active| active.to_wire());
            active.resign(hint.as_ref());
        }
        for event in std::mem::take(&mut self.held) {
            Self::reject(event);
        }
        self.rebalance_at = None;
    }

    /// Invalidates this controller's leadership claim (the log entry that made it active) after Raft rejected one of
    /// its proposals. The controller must commit a new claim entry before it handles further requests.
    pub(super) fn invalidate_claim(&mut self) {
        self.leadership = match std::mem::replace(&mut self.leadership, LeadershipState::Standby) {
            LeadershipState::Active(mut active) => {
                tracing::warn!(epoch = %active.epoch, "a proposal was not appended to the metadata log; discarding \
                 the pending metadata changes that depend on it");
                active.drop_speculation(&self.images.borrow());
                self.claim_at = Instant::now() + CLAIM_RETRY_BACKOFF;
                LeadershipState::Invalidated(active)
            }
            other => other,
        };
    }

    /// Handles the outcome of proposing the leadership claim, the log entry that makes this controller active if it
    /// takes effect.
    pub(super) fn claimed(&mut self, result: Result<LogPosition, ProposalError>) {
        let (epoch, claim, kept) = match std::mem::replace(&mut self.leadership, LeadershipState::Standby) {
            LeadershipState::Claiming {
                epoch, claim, kept, ..
            } => (epoch, claim, kept),
            other => {
                self.leadership = other;
                return;
            }
        };
        let image = self.images.borrow_and_update().clone();
        let now = self.now();
        match result {
            Ok(_) if image.claim == claim => {
                tracing::info!(%epoch, offset = ?image.offset, "active controller");
                let active = if let Some(mut active) = kept {
                    active.resume(claim, &image, now);
                    active
                } else {
                    let claim = CommittedLeadershipRecord {
                        epoch,
                        id: claim,
                        lineage: LineageId::random(),
                        first_credentials: self.settings.first_credentials.clone(),
                        imported: self.settings.imported.clone(),
                    };
                    Box::new(ActiveControllerState::new(
                        claim,
                        self.settings.defaults.clone(),
                        &self.settings.identity.cluster_id,
                        self.settings.session_timeout.as_millis() as u64,
                        &image,
                        now,
                    ))
                };
                self.rebalance_at = self
                    .settings
                    .rebalance_interval
                    .map(|interval| Instant::now() + interval);
                self.leadership = LeadershipState::Active(active);
                self.follow_controller_files();
            }
            // The next role check claims the log again, or waits for another leader.
            Ok(_) | Err(_) => {
                tracing::warn!(%epoch, ?result, "the record that announces this controller's leadership was not \
                    committed to the metadata log; this controller is not active");
                self.claim_at = Instant::now() + CLAIM_RETRY_BACKOFF;
                self.leadership = kept.map_or(LeadershipState::Standby, LeadershipState::Invalidated);
            }
        }
    }

    /// Publishes which controller is active.
    pub(super) fn publish_view(&self, role: &RaftRole) {
        let own = role
            .leader
            .as_ref()
            .filter(|_| self.leadership.epoch() == Some(role.epoch))
            .map(|(id, address)| ActiveController {
                node_id: *id,
                address: address.clone(),
                epoch: role.epoch,
            });
        // A controller that is claiming the log again remains the destination for requests.
        let is_self = match &self.leadership {
            LeadershipState::Active(_)
            | LeadershipState::Invalidated(_)
            | LeadershipState::Claiming { kept: Some(_), .. } => true,
            LeadershipState::Standby | LeadershipState::Claiming { kept: None, .. } => false,
        };
        let view = ActiveControllerView {
            is_self,
            active: if is_self { own } else { known_active(role) },
            epoch: role.epoch,
            failed: role.failed.clone(),
            lease_until: role.lease_until,
        };
        self.view.send_if_modified(|published| {
            // Every follower response extends the lease, so that alone does not notify watchers.
            published.lease_until = view.lease_until;
            let changed = *published != view;
            if changed {
                *published = view;
            }
            changed
        });
    }
}

/// Resolves with the outcome of the proposed leadership claim, the log entry that makes this controller active. It
/// never resolves if no such entry is pending.
pub(super) async fn claimed(leadership: &mut LeadershipState) -> Result<LogPosition, ProposalError> {
    match leadership {
        LeadershipState::Claiming { proposal, .. } => proposal.await,
        LeadershipState::Standby | LeadershipState::Active(_) | LeadershipState::Invalidated(_) => {
            std::future::pending().await
        }
    }
}
