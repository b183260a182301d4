//! A node's lasting connections, and the addresses of the names that it has looked up.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::dialer::OutgoingConnectionSecurity;
use crate::host_addresses::HostAddresses;
use crate::setup::Destination;
use crate::{Dialer, HostPort, PeerChannel, Traffic};

/// Above this many addresses, those that are unused and disconnected are forgotten. Below it none is, because a name
/// that was not needed for months may be needed while the name server is down.
const KEPT_ADDRESSES: usize = 1024;
const UNUSED_AFTER: Duration = Duration::from_secs(600);

/// Shared by all dialers of one node.
#[derive(Debug, Default)]
pub(crate) struct ConnectionPool {
    peers: Mutex<BTreeMap<String, Peer>>,
}

#[derive(Debug)]
struct Peer {
    address: HostPort,
    host: Arc<HostAddresses>,
    channels: Vec<PeerChannel>,
    used: Instant,
}

impl Peer {
    fn destination(&self, route: &OutgoingConnectionSecurity) -> Destination {
        Destination {
            address: self.address.clone(),
            host: Arc::clone(&self.host),
            route: route.clone(),
        }
    }
}

impl ConnectionPool {
    pub(crate) fn destination(
        &self,
        address: &str,
        route: &OutgoingConnectionSecurity,
    ) -> io::Result<Destination> {
        self.with_peer(address, |peer| Ok(peer.destination(route)))
    }

    pub(crate) fn channel(
        &self,
        address: &str,
        route: &OutgoingConnectionSecurity,
        traffic: Traffic,
    ) -> io::Result<PeerChannel> {
        self.with_peer(address, |peer| {
            if let Some(channel) = peer
                .channels
                .iter()
                .find(|channel| channel.serves(route, traffic))
            {
                return Ok(channel.clone());
            }
            let channel = PeerChannel::new(peer.destination(route), traffic);
            peer.channels.push(channel.clone());
            Ok(channel)
        })
    }

    fn with_peer<T>(&self, address: &str, action: impl FnOnce(&mut Peer) -> io::Result<T>) -> io::Result<T> {
        let mut peers = self.peers.lock();
        if let Some(peer) = peers.get_mut(address) {
            peer.used = Instant::now();
            return action(peer);
        }
        let parsed = parse(address).ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("{address:?} is not host:port"),
            )
        })?;
        if peers.len() >= KEPT_ADDRESSES {
            peers.retain(|_, peer| {
                peer.used.elapsed() < UNUSED_AFTER || peer.channels.iter().any(PeerChannel::is_connected)
            });
        }
        let same_host = peers.values().find(|peer| peer.address.host == parsed.host);
        let peer = Peer {
            host: same_host.map_or_else(
                || Arc::new(HostAddresses::new(&parsed.host)),
                |peer| Arc::clone(&peer.host),
            ),
            address: parsed,
            channels: Vec::new(),
            used: Instant::now(),
        };
        action(peers.entry(address.to_owned()).or_insert(peer))
    }
}

fn parse(address: &str) -> Option<HostPort> {
    let endpoint = Dialer::endpoint(address).ok()?;
    let uri = endpoint.uri();
    Some(HostPort::new(
        uri.host()?.trim_matches(['[', ']']),
        uri.port_u16()?,
    ))
}
