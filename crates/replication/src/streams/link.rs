//! A fetcher's connection to a leader, which its in-sync and catch-up replication streams share.

use std::sync::Arc;
use std::time::Duration;

use metadata::ClusterImage;
use parking_lot::Mutex;
use protocol::BrokerId;
use tonic::{Status, transport::Channel};
use transport::{Dialer, LastReadTime};

use super::lost_leaders::DisconnectedLeaders;
use super::{CONNECTION_WINDOW_BYTES, FRAME_BYTES, STREAM_WINDOW_BYTES};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// A channel to one address of the leader.
///
/// It has no HTTP/2 keep-alive, because on a slow link the response to a ping waits behind megabytes of batches. The
/// replication streams watch `last_read` instead, and [discard](LeaderConnector::discard) a channel that receives
/// nothing.
#[derive(Debug)]
pub(super) struct GrpcChannelToLeader {
    address: String,
    pub(super) channel: Channel,
    pub(super) last_read: LastReadTime,
}

/// The connection to one leader, at the address that the metadata gives.
#[derive(Debug)]
pub(super) struct LeaderConnector {
    leader: BrokerId,
    dialer: Dialer,
    lost: DisconnectedLeaders,
    channel: Mutex<Option<Arc<GrpcChannelToLeader>>>,
}

impl LeaderConnector {
    pub(super) fn new(leader: BrokerId, dialer: Dialer, lost: DisconnectedLeaders) -> Self {
        Self {
            leader,
            dialer,
            lost,
            channel: Mutex::new(None),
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

    /// Discards the unresponsive channel `silent`, so that the next stream uses a new connection. Does nothing if the
    /// other stream of this fetcher has already replaced it.
    pub(super) fn discard(&self, silent: &Arc<GrpcChannelToLeader>) {
        self.channel
            .lock()
            .take_if(|current| Arc::ptr_eq(current, silent));
    }

    /// Returns the channel to the leader. A new one is created if there is none or the address has changed.
    pub(super) fn channel(&self, image: &ClusterImage) -> Result<Arc<GrpcChannelToLeader>, Status> {
        let address = image
            .brokers
            .get(&self.leader)
            .map(|broker| broker.internal_address.clone())
            .ok_or_else(|| Status::unavailable(format!("broker {} is not registered", self.leader)))?;
        let mut cached = self.channel.lock();
        if let Some(known) = cached.as_ref().filter(|known| known.address == address) {
            return Ok(Arc::clone(known));
        }
        let channel = open(&self.dialer, &address)
            .map_err(|error| Status::unavailable(format!("invalid broker address {address:?}: {error}")))?;
        Ok(Arc::clone(cached.insert(Arc::new(channel))))
    }
}

fn open(dialer: &Dialer, address: &str) -> Result<GrpcChannelToLeader, tonic::transport::Error> {
    let endpoint = Dialer::endpoint(address)?
        .connect_timeout(CONNECT_TIMEOUT)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES);
    let last_read = LastReadTime::default();
    Ok(GrpcChannelToLeader {
        address: address.to_owned(),
        channel: dialer.connect_lazy_monitored(&endpoint, last_read.clone()),
        last_read,
    })
}
