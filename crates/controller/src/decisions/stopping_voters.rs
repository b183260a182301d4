//! Whether the quorum keeps a running majority when a voter stops or is removed.

use std::collections::{BTreeMap, BTreeSet};

use metadata::ClusterImage;
use protocol::{BrokerEpoch, BrokerId};

/// The combined broker and controller nodes that have been allowed to shut down. They keep responding to Raft until
/// their broker has stopped, but the next shutdown request must not count them towards the quorum's majority.
#[derive(Clone, Debug, Default)]
pub struct VotersInControlledShutdown(BTreeMap<BrokerId, (Option<BrokerEpoch>, u64)>);

impl VotersInControlledShutdown {
    /// How long a node counts as stopping, in milliseconds. A node that still responds after this time has not acted on
    /// its permission to shut down.
    const EXPIRY_MS: u64 = 300_000;

    /// Records that the combined broker and controller node has been allowed to shut down, so that its current process
    /// no longer counts towards the quorum's majority.
    pub fn insert(&mut self, image: &ClusterImage, node: BrokerId, now_ms: u64) {
        let epoch = image.brokers.get(&node).map(|broker| broker.epoch);
        self.0.insert(node, (epoch, now_ms));
    }

    /// Returns the `voters` that are down or stopping, if the remaining voters are not a majority. Otherwise returns an
    /// empty list.
    pub fn missing_majority(
        &self,
        image: &ClusterImage,
        voters: &BTreeSet<BrokerId>,
        responding: &BTreeSet<BrokerId>,
        now_ms: u64,
    ) -> Vec<BrokerId> {
        let is_missing = |id: &BrokerId| !responding.contains(id) || self.contains(image, *id, now_ms);
        let missing: Vec<_> = voters.iter().copied().filter(is_missing).collect();
        if voters.len() - missing.len() > voters.len() / 2 {
            return Vec::new();
        }
        missing
    }

    fn contains(&self, image: &ClusterImage, node: BrokerId, now_ms: u64) -> bool {
        let broker = image.brokers.get(&node);
        // A new broker epoch means that the node has restarted.
        let was_allowed = self.0.get(&node).is_some_and(|&(epoch, since)| {
            broker.is_none_or(|broker| Some(broker.epoch) == epoch)
                && now_ms.saturating_sub(since) < Self::EXPIRY_MS
        });
        was_allowed || broker.is_some_and(|broker| broker.in_controlled_shutdown)
    }
}
