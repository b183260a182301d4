//! Resumes as the active controller within the same Raft term, after a rejected proposal has forced it to commit a new
//! leadership claim (the log entry that makes a controller active). Broker sessions are kept, uncommitted records are
//! dropped, and the changes that follow from the sessions, such as fencing, are computed again.

use metadata::ClusterImage;
use protocol::ClaimId;

use super::ActiveControllerState;
use crate::decisions::MonotonicTime;

impl ActiveControllerState {
    /// Discards the queued and in-flight metadata records that are not in the image `committed`. They are never
    /// proposed again.
    pub(in crate::event_loop) fn drop_speculation(&mut self, committed: &ClusterImage) {
        self.speculative = committed.clone();
        self.fail_decided();
    }

    /// Resumes as the active controller after committing a new leadership claim (the log entry that makes a Raft leader
    /// active), from the committed metadata image that contains that entry.
    pub(in crate::event_loop) fn resume(
        &mut self,
        claim: ClaimId,
        committed: &ClusterImage,
        now: MonotonicTime,
    ) {
        debug_assert_eq!(committed.claim, claim, "the claim must be in the image");
        self.drop_speculation(committed);
        self.claim = claim;
        self.sequence = 0;
        self.begin();
        // A broker without a session may already have timed out, and its fencing may have been dropped. Track it again
        // and probe it immediately.
        let absent: Vec<_> = committed
            .live_brokers()
            .filter(|broker| !self.links.contains_key(&broker.id))
            .cloned()
            .collect();
        for broker in absent {
            let session = self.tracker.connected(
                broker.id,
                broker.epoch,
                broker.incarnation,
                broker.internal_address.clone(),
                committed.offset.unwrap_or_default(),
                now,
            );
            let actions = self.tracker.disconnected(broker.id, session, now);
            self.act(actions);
        }
    }
}
