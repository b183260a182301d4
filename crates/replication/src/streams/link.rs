//! A fetcher's connection to a leader, which its in-sync and catch-up replication streams share.

use metadata::ClusterImage;
use protocol::BrokerId;
use tonic::Status;
use transport::{Dialer, PeerChannel, Traffic};

use super::lost_leaders::DisconnectedLeaders;

/// The connection to one leader, at the address that the metadata gives.
#[derive(Debug)]
pub(super) struct LeaderConnector {
    leader: BrokerId,
    dialer: Dialer,
    lost: DisconnectedLeaders,
}

impl LeaderConnector {
    pub(super) fn new(leader: BrokerId, dialer: Dialer, lost: DisconnectedLeaders) -> Self {
        Self { leader, dialer, lost }
    }

    pub(super) fn leader(&self) -> BrokerId {
        self.leader
    }

    /// Records that a stream is connected.
    pub(super) fn found(&self) {
        self.lost.found(self.leader);
    }

    /// Records that a connected stream has broken.
    pub(super) fn lost(&self) {
        self.lost.lost(self.leader);
    }

    /// The channel to the leader. It has no pings, so the streams must discard a connection that receives nothing.
    pub(super) fn channel(&self, image: &ClusterImage) -> Result<PeerChannel, Status> {
        let leader = image
            .brokers
            .get(&self.leader)
            .ok_or_else(|| Status::unavailable(format!("broker {} is not registered", self.leader)))?;
        let channel = self
            .dialer
            .channel(&leader.internal_address, Traffic::Replication);
        channel.map_err(|error| Status::unavailable(error.to_string()))
    }
}
