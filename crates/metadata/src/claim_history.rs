//! The recent changes of the controller epoch and of the leadership claim (the log entry that makes a controller
//! active). Claim ids are random, so they identify the log that an image comes from even when a controller that was
//! restored from a backup has used the same offsets and epochs again.

use imbl::OrdMap;
use protocol::grpc::v1::ClaimChange;
use protocol::{ClaimId, LeaderEpoch, Offset};

/// The maximum number of history entries that are kept. An entry is a change of the controller epoch or of the
/// leadership claim (the log entry that makes a controller active), so each change of the active controller adds two.
const LIMIT: usize = 1_024;

/// The recent history of the controller epoch and the leadership claim id, by the metadata offset at which each value
/// took effect. A leadership claim is the log entry that makes a controller active.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ControllerLeadershipHistory(OrdMap<Offset, (LeaderEpoch, ClaimId)>);

impl ControllerLeadershipHistory {
    /// Records the controller epoch and the id of the leadership claim (the log entry that made the controller active)
    /// that are in effect after the entry at `offset`.
    pub(crate) fn record(&mut self, offset: Offset, state: (LeaderEpoch, ClaimId)) {
        if self.0.get_max().is_none_or(|(_, last)| *last != state) {
            self.0.insert(offset, state);
            if self.0.len() > LIMIT {
                self.0 = self.0.without_min_with_key().1;
            }
        }
    }

    /// The controller epoch and the id of the leadership claim (the log entry that made the controller active) in
    /// effect after the entry at `offset`; `None` if the history does not reach back that far.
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

    /// Decodes the history of controller epochs and leadership claims (the log entries that make a controller active).
    /// Returns `None` if a claim id is malformed.
    pub(crate) fn decode(changes: &[ClaimChange]) -> Option<Self> {
        let mut history = Self::default();
        for change in changes {
            let state = (LeaderEpoch(change.epoch), ClaimId::from_slice(&change.claim_id)?);
            history.record(Offset(change.offset), state);
        }
        Some(history)
    }
}
