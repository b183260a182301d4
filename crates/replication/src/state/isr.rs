//! The leader's view of the ISR: either committed by the controller, or with one change pending.
//!
//! A pending change ends with a newer partition record. It also ends if it is rejected and no earlier attempt can still take
//! effect, which leaves the ISR unchanged.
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
use smallvec::SmallVec;

use crate::{AlterIsr, IsrError, MonotonicTime};

/// A list of replicas, which usually lies within the partition's state.
pub(super) type BrokerIds = SmallVec<BrokerId, 4>;

/// How long an ISR change that got no response may still take effect. It is far longer than a request can stay in a
/// controller's queue. Within this time, the rejection of a retry does not prove that the first attempt failed.
const UNKNOWN_OUTCOME_HORIZON: Duration = Duration::from_secs(30);

/// The delay before a failed ISR change is sent to the controller again.
const RETRY_AFTER: Duration = Duration::from_millis(400);

/// An ISR change that was sent to the controller and has not appeared in the metadata yet.
#[derive(Clone, Debug, PartialEq, Eq)]
struct PendingIsrChange {
    /// The proposed change, which is the same in every attempt.
    change: AlterIsr,
    /// The follower that is being added. A change adds at most one.
    joining: Option<BrokerId>,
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
pub struct IsrState {
    /// The ISR as the controller last committed it. It includes the followers that are being removed.
    committed: BrokerIds,
    pending: Option<PendingIsrChange>,
}

impl IsrState {
    /// Creates a committed ISR.
    pub fn committed_set(members: &[BrokerId]) -> Self {
        let mut isr = BrokerIds::from(members);
        isr.sort_unstable();
        isr.dedup();
        Self {
            committed: isr,
            pending: None,
        }
    }

    /// Returns the members that the controller last committed. `min.insync.replicas` is compared with their number.
    pub fn committed(&self) -> &[BrokerId] {
        &self.committed
    }

    /// Returns the maximal ISR: every replica that is a member before or after the pending change.
    pub fn maximal(&self) -> impl Iterator<Item = BrokerId> + '_ {
        let joining = self.pending.as_ref().and_then(|pending| pending.joining);
        self.committed.iter().copied().chain(joining)
    }

    /// Whether a change is pending.
    pub fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// Records that the first request for `change`, which may add `joining`, is in flight.
    pub(super) fn propose(&mut self, change: AlterIsr, joining: Option<BrokerId>, now: MonotonicTime) {
        self.pending = Some(PendingIsrChange {
            change,
            joining,
            in_flight: true,
            decided: false,
            retry_at: now,
            unknown_since: None,
        });
    }

    /// Returns the proposal if its retry is due, and marks it as in flight.
    pub(super) fn retry(&mut self, now: MonotonicTime) -> Option<AlterIsr> {
        let proposal = self.pending.as_mut()?;
        if proposal.in_flight || proposal.decided || now < proposal.retry_at {
            return None;
        }
        proposal.in_flight = true;
        Some(proposal.change.clone())
    }

    /// Whether `change` is the pending change.
    pub(super) fn awaits(&self, change: &AlterIsr) -> bool {
        self.pending
            .as_ref()
            .is_some_and(|pending| pending.change == *change)
    }

    /// Records that the controller has accepted `change`, and that the ISR is now `members`. Until the metadata
    /// delivers it, nothing more is proposed, and the members of both the old and the new ISR count.
    pub(super) fn decided(&mut self, change: &AlterIsr, members: &[BrokerId]) {
        let joining = members.iter().copied().find(|id| !self.committed.contains(id));
        self.propose(change.clone(), joining, MonotonicTime::default());
        if let Some(proposal) = &mut self.pending {
            proposal.decided = true;
        }
    }

    /// Handles a rejected or unanswered proposal. The leader retries it, waits for the metadata, or drops it.
    pub(super) fn failed(&mut self, error: IsrError, now: MonotonicTime) {
        let Some(proposal) = self.pending.as_mut().filter(|proposal| !proposal.decided) else {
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
                    self.pending = None;
                }
            }
        }
    }
}
