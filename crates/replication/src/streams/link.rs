//! A fetcher's connection to a leader, which its in-sync and catch-up replication streams share.

use metadata::ClusterImage;
use parking_lot::Mutex;
use protocol::BrokerId;
use tonic::Status;
use transport::{Dialer, PeerChannel, Traffic};

use super::lost_leaders::DisconnectedLeaders;

/// The connection to one leader, at the address that the metadata gives.
#[derive(Debug)]
pub(super) struct LeaderConnector {
    leader: BrokerId,
    dialer: Dialer,
    /// The channel, and the address for which it was made.
    channel: Mutex<Option<(String, PeerChannel)>>,
    lost: DisconnectedLeaders,
}

impl LeaderConnector {
    pub(super) fn new(leader: BrokerId, dialer: Dialer, lost: DisconnectedLeaders) -> Self {
        Self {
            leader,
            dialer,
            channel: Mutex::default(),
            lost,
        }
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

    /// Waits until the connection is open.
    pub(super) async fn connect(&self, image: &ClusterImage) -> Result<(), Status> {
        let channel = self.channel(image)?;
        let connected = channel.connect().await;
        connected
            .map(drop)
            .map_err(|error| Status::unavailable(error.to_string()))
    }

    /// The channel to the leader. It has no pings, so the streams must discard a connection that receives nothing.
    pub(super) fn channel(&self, image: &ClusterImage) -> Result<PeerChannel, Status> {
        let leader = image
            .brokers
            .get(&self.leader)
            .ok_or_else(|| Status::unavailable(format!("broker {} is not registered", self.leader)))?;
        let mut known = self.channel.lock();
        if let Some((address, channel)) = &*known
            && *address == leader.internal_address
        {
            return Ok(channel.clone());
        }
        let channel = self
            .dialer
            .separate_channel(&leader.internal_address, Traffic::Replication)
            .map_err(|error| Status::unavailable(error.to_string()))?;
        *known = Some((leader.internal_address.clone(), channel.clone()));
        Ok(channel)
    }
}
