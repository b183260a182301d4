//! The recent changes of controller epoch and claim. Claims are random, so they identify the log that an image comes from even
//! when a controller that was restored from a backup has used the same offsets and epochs again.

use imbl::OrdMap;
use protocol::grpc::v1::ClaimChange;
use protocol::{ClaimId, LeaderEpoch, Offset};

/// How many changes are kept. Each change of the active controller makes two.
const LIMIT: usize = 1_024;

/// The epoch and claim in effect from each offset on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ControllerClaimHistory(OrdMap<Offset, (LeaderEpoch, ClaimId)>);

impl ControllerClaimHistory {
    /// Records the state after the entry at `offset`.
    pub(crate) fn record(&mut self, offset: Offset, state: (LeaderEpoch, ClaimId)) {
        if self.0.get_max().is_none_or(|(_, last)| *last != state) {
            self.0.insert(offset, state);
            if self.0.len() > LIMIT {
                self.0 = self.0.without_min_with_key().1;
            }
        }
    }

    /// The state after the entry at `offset`; `None` if the history does not reach back that far.
    pub(crate) fn at(&self, offset: Offset) -> Option<(LeaderEpoch, ClaimId)> {
        self.0.get_prev(&offset).map(|(_, state)| *state)
    }

    pub(crate) fn encode(&self) -> Vec<ClaimChange> {
        let changes = self.0.iter().map(|(offset, (epoch, claim))| ClaimChange {
            offset: offset.get(),
            epoch: epoch.get(),
            claim_id: claim.to_vec().into(),
        });
        changes.collect()
    }

    /// `None` if a claim is not an id.
    pub(crate) fn decode(changes: &[ClaimChange]) -> Option<Self> {
        let mut history = Self::default();
        for change in changes {
            let state = (LeaderEpoch(change.epoch), ClaimId::from_slice(&change.claim_id)?);
            history.record(Offset(change.offset), state);
        }
        Some(history)
    }
}
