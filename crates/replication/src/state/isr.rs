//! The leader's view of the ISR: either committed by the controller, or with one change pending.
//!
//! ```text
//!              propose                          newer record
//! Committed ───────────▶ PendingExpand ──────────────────────────▶ Committed
//!           ───────────▶ PendingShrink ──────────────────────────▶
//!                             │ rejected, and no earlier attempt can still take effect
//!                             └────────────────────────────────▶ Committed (unchanged)
//! ```
//!
//! While a change is pending, the high watermark waits for the *maximal* ISR. Whatever the controller decides, every
//! member of the resulting ISR then has all acknowledged records (KIP-497).
//!
//! A change stays pending after the controller has accepted it. The response may overtake a higher
//! `min.insync.replicas` that the controller used to compute the ELR. A leader that shrank its ISR immediately would,
//! under the old minimum, acknowledge records that an ELR member lacks. The metadata delivers the new ISR and the
//! configuration together.

use std::time::Duration;

use protocol::{BrokerId, ErrorCode};

use crate::{AlterIsr, IsrError, MonotonicTime};

/// How long an ISR change that got no response may still take effect. It is far longer than a request can stay in a
/// controller's queue. Within this time, the rejection of a retry does not prove that the first attempt failed.
const UNKNOWN_OUTCOME_HORIZON: Duration = Duration::from_secs(30);

/// The delay before a failed ISR change is sent to the controller again.
const RETRY_AFTER: Duration = Duration::from_millis(400);

/// An ISR change that was sent to the controller and has not appeared in the metadata yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingIsrChange {
    /// The proposed change, which is the same in every attempt.
    pub change: AlterIsr,
    /// Whether an attempt is waiting for its response.
    in_flight: bool,
    /// Whether the controller has accepted the change, so that the metadata will deliver it.
    decided: bool,
    /// When the next attempt may start.
    retry_at: MonotonicTime,
    /// The last time that an attempt ended with an unknown outcome.
    unknown_since: Option<MonotonicTime>,
}

/// The ISR and its pending change, if any. Members are in ascending order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IsrState {
    /// The ISR as the controller last committed it.
    Committed {
        /// The members.
        isr: Vec<BrokerId>,
    },
    /// One follower is being added.
    PendingExpand {
        /// The committed members.
        isr: Vec<BrokerId>,
        /// The follower that is being added.
        joining: BrokerId,
        /// The pending proposal.
        proposal: PendingIsrChange,
    },
    /// Followers are being removed.
    PendingShrink {
        /// The committed members, including those that are being removed.
        isr: Vec<BrokerId>,
        /// The followers that are being removed.
        leaving: Vec<BrokerId>,
        /// The pending proposal.
        proposal: PendingIsrChange,
    },
}

impl PendingIsrChange {
    /// Creates a pending ISR change whose first request to the controller is in flight.
    pub(super) fn new(change: AlterIsr, now: MonotonicTime) -> Self {
        Self {
            change,
            in_flight: true,
            decided: false,
            retry_at: now,
            unknown_since: None,
        }
    }
}

impl IsrState {
    /// Creates a committed ISR.
    pub fn committed_set(members: &[BrokerId]) -> Self {
        let mut isr = members.to_vec();
        isr.sort_unstable();
        isr.dedup();
        Self::Committed { isr }
    }

    /// Returns the members that the controller last committed. `min.insync.replicas` is compared with their number.
    pub fn committed(&self) -> &[BrokerId] {
        match self {
            Self::Committed { isr } | Self::PendingExpand { isr, .. } | Self::PendingShrink { isr, .. } => {
                isr
            }
        }
    }

    /// Returns the maximal ISR: every replica that is a member before or after the pending change.
    pub fn maximal(&self) -> impl Iterator<Item = BrokerId> + '_ {
        let joining = match self {
            Self::PendingExpand { joining, .. } => Some(*joining),
            Self::Committed { .. } | Self::PendingShrink { .. } => None,
        };
        self.committed().iter().copied().chain(joining)
    }

    /// Whether a change is pending.
    pub fn is_pending(&self) -> bool {
        !matches!(self, Self::Committed { .. })
    }

    fn proposal_mut(&mut self) -> Option<&mut PendingIsrChange> {
        match self {
            Self::Committed { .. } => None,
            Self::PendingExpand { proposal, .. } | Self::PendingShrink { proposal, .. } => Some(proposal),
        }
    }

    /// Returns the proposal if its retry is due, and marks it as in flight.
    pub(super) fn retry(&mut self, now: MonotonicTime) -> Option<AlterIsr> {
        let proposal = self.proposal_mut()?;
        if proposal.in_flight || proposal.decided || now < proposal.retry_at {
            return None;
        }
        proposal.in_flight = true;
        Some(proposal.change.clone())
    }

    /// Whether `change` is the pending change.
    pub(super) fn awaits(&self, change: &AlterIsr) -> bool {
        match self {
            Self::Committed { .. } => false,
            Self::PendingExpand { proposal, .. } | Self::PendingShrink { proposal, .. } => {
                proposal.change == *change
            }
        }
    }

    /// Records that the controller has accepted `change`, and that the ISR is now `members`. Until the metadata
    /// delivers it, nothing more is proposed, and the members of both the old and the new ISR count.
    pub(super) fn decided(&mut self, change: &AlterIsr, members: &[BrokerId]) {
        let isr = self.committed().to_vec();
        let proposal = PendingIsrChange {
            decided: true,
            ..PendingIsrChange::new(change.clone(), MonotonicTime::default())
        };
        // A change adds at most one follower.
        let joining = members.iter().copied().find(|id| !isr.contains(id));
        *self = match joining {
            Some(joining) => Self::PendingExpand {
                isr,
                joining,
                proposal,
            },
            None => Self::PendingShrink {
                leaving: isr.iter().copied().filter(|id| !members.contains(id)).collect(),
                isr,
                proposal,
            },
        };
    }

    /// Handles a rejected or unanswered proposal. The leader retries it, waits for the metadata, or drops it.
    pub(super) fn failed(&mut self, error: IsrError, now: MonotonicTime) {
        let Some(proposal) = self.proposal_mut().filter(|proposal| !proposal.decided) else {
            return;
        };
        proposal.in_flight = false;
        proposal.retry_at = now.after(RETRY_AFTER);
        match error {
            IsrError::Unknown => proposal.unknown_since = Some(now),
            // The partition's registration has changed, perhaps through an earlier attempt of this proposal. Only the
            // metadata can say who is in the ISR, so the maximal ISR applies until it arrives.
            IsrError::Refused(
                ErrorCode::InvalidUpdateVersion
                | ErrorCode::FencedLeaderEpoch
                | ErrorCode::NewLeaderElected
                | ErrorCode::UnknownTopicId
                | ErrorCode::UnknownTopicOrPartition,
            ) => {}
            // The request did not reach the active controller.
            IsrError::Refused(ErrorCode::NotController) => {}
            IsrError::Refused(_) => {
                let settled = proposal
                    .unknown_since
                    .is_none_or(|since| now.since(since) >= UNKNOWN_OUTCOME_HORIZON);
                if settled {
                    let isr = std::mem::take(match self {
                        Self::Committed { isr }
                        | Self::PendingExpand { isr, .. }
                        | Self::PendingShrink { isr, .. } => isr,
                    });
                    *self = Self::Committed { isr };
                }
            }
        }
    }
}
