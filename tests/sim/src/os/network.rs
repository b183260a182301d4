//! TCP between the machines. A blocked link holds the bytes back, and they are retransmitted with a growing delay.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::{Ipv4Addr, SocketAddrV4},
    time::Duration,
};

use rand::{RngExt, rngs::StdRng};

use super::{
    Errno,
    machine::DRIVER_ADDRESS,
    queue::{GENEROUS_THROUGHPUT, Queue},
};

/// A socket's id is never reused.
pub(super) type SocketId = u64;

/// A connection is opened from this port or a higher one.
const FIRST_CLIENT_PORT: u16 = 32_768;
const FIRST_RETRANSMISSION: Duration = Duration::from_millis(200);
const LAST_RETRANSMISSION: Duration = Duration::from_secs(120);

pub(crate) struct Network {
    /// No packet passes from the first address to the second. With a port, that applies only to its connections.
    pub(crate) blocked: Vec<(Ipv4Addr, Ipv4Addr, Option<u16>)>,
    /// The most that a packet from or to an address takes in addition.
    pub(crate) delays: BTreeMap<Ipv4Addr, Duration>,
    /// What a round trip between two machines takes in addition. The driver's links stay fast, so its checks stay exact.
    pub(crate) round_trip: Duration,
    /// The bytes per second that one machine can send to another, on all their connections together.
    pub(crate) throughput: u64,
    /// The sockets whose readiness may have changed.
    pub(super) changed: Vec<SocketId>,
    powered_off: BTreeSet<Ipv4Addr>,
    /// The machines that have closed a listener.
    closing: BTreeSet<Ipv4Addr>,
    sockets: BTreeMap<SocketId, Socket>,
    listeners: BTreeMap<SocketAddrV4, SocketId>,
    deliveries: BTreeSet<(Duration, SocketId)>,
    /// The queue from each sender to each receiver.
    links: BTreeMap<(Ipv4Addr, Ipv4Addr), Queue>,
    latency: Duration,
    /// The most bytes that a socket may have sent and its peer not read.
    window: usize,
    last_id: SocketId,
}

#[derive(Default)]
pub(super) struct Socket {
    pub(super) local: Option<SocketAddrV4>,
    pub(super) peer: Option<SocketAddrV4>,
    pub(super) error: Option<Errno>,
    /// The other end, once the connection is established.
    remote: Option<SocketId>,
    accepted: VecDeque<SocketId>,
    received: VecDeque<u8>,
    outgoing: VecDeque<(Duration, Packet)>,
    unread_by_peer: usize,
    retransmission: Duration,
    stalled_until: Duration,
    has_received_end: bool,
    has_sent_end: bool,
    is_reset: bool,
    is_closed: bool,
}

enum Packet {
    Connect,
    Data(Vec<u8>),
    End,
    Reset,
}

impl Network {
    pub(super) fn new(rng: &mut StdRng) -> Self {
        Self {
            blocked: Vec::new(),
            delays: BTreeMap::new(),
            round_trip: Duration::ZERO,
            throughput: GENEROUS_THROUGHPUT,
            changed: Vec::new(),
            powered_off: BTreeSet::new(),
            closing: BTreeSet::new(),
            sockets: BTreeMap::new(),
            listeners: BTreeMap::new(),
            deliveries: BTreeSet::new(),
            links: BTreeMap::new(),
            latency: Duration::from_micros([100, 1_000, 5_000][rng.random_range(0..3)]),
            window: [32 << 10, 1 << 20][rng.random_range(0..2)],
            last_id: 0,
        }
    }

    /// Lets each socket have at least this many bytes on their way.
    pub(crate) fn widen_window(&mut self, bytes: usize) {
        self.window = self.window.max(bytes);
        self.changed.extend(self.sockets.keys());
    }

    pub(super) fn open(&mut self) -> SocketId {
        self.last_id += 1;
        self.sockets.insert(self.last_id, Socket::default());
        self.last_id
    }

    pub(super) fn socket(&mut self, id: SocketId) -> Result<&mut Socket, Errno> {
        self.sockets.get_mut(&id).ok_or(libc::ENOTCONN)
    }

    pub(super) fn listen(&mut self, id: SocketId) -> Result<(), Errno> {
        let address = self.socket(id)?.local.ok_or(libc::EINVAL)?;
        if self.listeners.contains_key(&address) {
            return Err(libc::EADDRINUSE);
        }
        self.listeners.insert(address, id);
        Ok(())
    }

    /// Whether a machine listens, and has closed no listener since its last process started.
    pub(super) fn is_serving(&self, machine: Ipv4Addr) -> bool {
        !self.closing.contains(&machine) && self.listeners.keys().any(|address| *address.ip() == machine)
    }

    pub(super) fn accept(&mut self, id: SocketId) -> Result<SocketId, Errno> {
        self.socket(id)?.accepted.pop_front().ok_or(libc::EAGAIN)
    }

    pub(super) fn connect(
        &mut self,
        id: SocketId,
        (from, to): (Ipv4Addr, SocketAddrV4),
        now: Duration,
        rng: &mut StdRng,
    ) -> Result<(), Errno> {
        let socket = self.socket(id)?;
        socket.local = Some(SocketAddrV4::new(from, FIRST_CLIENT_PORT + (id % 28_000) as u16));
        socket.peer = Some(to);
        self.transmit(id, Packet::Connect, now, rng);
        Err(libc::EINPROGRESS)
    }

    pub(super) fn send(
        &mut self,
        id: SocketId,
        mut bytes: Vec<u8>,
        now: Duration,
        rng: &mut StdRng,
    ) -> Result<usize, Errno> {
        let window = self.window;
        let socket = self.socket(id)?;
        if socket.is_reset || socket.has_sent_end {
            return Err(socket.error.take().unwrap_or(libc::EPIPE));
        }
        if socket.remote.is_none() || socket.unread_by_peer >= window {
            return Err(libc::EAGAIN);
        }
        bytes.truncate(window - socket.unread_by_peer);
        let count = bytes.len();
        socket.unread_by_peer += count;
        if count > 1 && rng.random_bool(0.02) {
            let rest = bytes.split_off(rng.random_range(1..count));
            self.transmit(id, Packet::Data(std::mem::replace(&mut bytes, rest)), now, rng);
        }
        self.transmit(id, Packet::Data(bytes), now, rng);
        Ok(count)
    }

    pub(super) fn receive(&mut self, id: SocketId, buffer: &mut [u8], peeks: bool) -> Result<usize, Errno> {
        let window = self.window;
        let socket = self.socket(id)?;
        if socket.received.is_empty() {
            return match socket.error.take() {
                Some(error) => Err(error),
                None if socket.has_received_end || socket.is_reset => Ok(0),
                None => Err(libc::EAGAIN),
            };
        }
        let count = buffer.len().min(socket.received.len());
        buffer[..count].copy_from_slice(&socket.received.make_contiguous()[..count]);
        if !peeks {
            socket.received.drain(..count);
            if let Some(remote) = socket.remote
                && let Ok(sender) = self.socket(remote)
            {
                sender.unread_by_peer -= count;
                if sender.unread_by_peer + count >= window {
                    self.changed.push(remote);
                }
            }
        }
        Ok(count)
    }

    pub(super) fn shut_down(&mut self, id: SocketId, now: Duration, rng: &mut StdRng) -> Result<(), Errno> {
        let socket = self.socket(id)?;
        if socket.is_reset || socket.remote.is_none() {
            return Err(libc::ENOTCONN);
        }
        if !std::mem::replace(&mut socket.has_sent_end, true) {
            self.transmit(id, Packet::End, now, rng);
        }
        Ok(())
    }

    pub(super) fn close(&mut self, id: SocketId, now: Duration, rng: &mut StdRng) {
        if let Some((&address, _)) = self.listeners.iter().find(|(_, listener)| **listener == id) {
            self.listeners.remove(&address);
            self.closing.insert(*address.ip());
        }
        let Ok(socket) = self.socket(id) else { return };
        socket.is_closed = true;
        let (accepted, has_unread) = (std::mem::take(&mut socket.accepted), !socket.received.is_empty());
        if socket.remote.is_none() || socket.is_reset {
            self.sockets.remove(&id);
        } else {
            self.transmit(id, if has_unread { Packet::Reset } else { Packet::End }, now, rng);
        }
        for connection in accepted {
            self.close(connection, now, rng);
        }
    }

    /// The socket's state as `epoll` flags.
    pub(super) fn readiness(&self, id: SocketId) -> i32 {
        let Some(socket) = self.sockets.get(&id) else {
            return 0;
        };
        let has_data = !socket.received.is_empty() || !socket.accepted.is_empty();
        let has_room = socket.remote.is_some() && socket.unread_by_peer < self.window;
        let ended = libc::EPOLLIN | libc::EPOLLRDHUP;
        let flags = [
            (has_data, libc::EPOLLIN),
            (has_room, libc::EPOLLOUT),
            (socket.has_received_end, ended),
            (socket.is_reset, ended | libc::EPOLLOUT | libc::EPOLLHUP),
            (socket.error.is_some(), libc::EPOLLERR),
        ];
        flags
            .iter()
            .fold(0, |all, &(is_set, flag)| if is_set { all | flag } else { all })
    }

    fn transmit(&mut self, id: SocketId, packet: Packet, now: Duration, rng: &mut StdRng) {
        let Some(socket) = self.sockets.get_mut(&id) else {
            return;
        };
        let ends = socket.local.iter().chain(&socket.peer);
        let delay: Duration = ends.filter_map(|end| self.delays.get(end.ip())).sum();
        let is_distant = socket.local.zip(socket.peer).is_some_and(|(local, peer)| {
            local.ip() != peer.ip() && ![local.ip(), peer.ip()].contains(&&DRIVER_ADDRESS)
        });
        let transit = match packet {
            _ if !is_distant => Duration::ZERO,
            // Its arrival establishes both ends.
            Packet::Connect => self.round_trip,
            _ => self.round_trip / 2,
        };
        let queued = match (&packet, socket.local.zip(socket.peer)) {
            (Packet::Data(bytes), Some((local, peer))) if local.ip() != peer.ip() => {
                let link = self.links.entry((*local.ip(), *peer.ip())).or_default();
                link.submit(bytes.len(), self.throughput, now)
            }
            _ => Duration::ZERO,
        };
        let arrival = now + queued + transit + (self.latency + delay).mul_f64(rng.random_range(0.2..1.0));
        if socket.outgoing.is_empty() {
            self.deliveries.insert((arrival, id));
        }
        socket.outgoing.push_back((arrival, packet));
    }

    pub(super) fn next_delivery(&self) -> Option<Duration> {
        self.deliveries.first().map(|&(at, _)| at)
    }

    /// Delivers the packets that have arrived by now.
    pub(super) fn deliver(&mut self, now: Duration, rng: &mut StdRng) {
        while let Some(&(at, id)) = self.deliveries.first()
            && at <= now
        {
            self.deliveries.pop_first();
            let next = self.deliver_first(id, now, rng);
            self.deliveries.extend(next.map(|at| (at, id)));
        }
    }

    /// Returns the time of the socket's next delivery.
    fn deliver_first(&mut self, id: SocketId, now: Duration, rng: &mut StdRng) -> Option<Duration> {
        let socket = self.sockets.get(&id)?;
        if socket.stalled_until > now {
            return Some(socket.stalled_until);
        }
        let (local, peer) = socket.local.zip(socket.peer)?;
        let receiver = socket.remote.filter(|remote| self.sockets.contains_key(remote));
        // Without a receiver, the sender learns the outcome only from a response.
        let passes = self.passes(local, peer) && (receiver.is_some() || self.passes(peer, local));
        let socket = self.sockets.get_mut(&id)?;
        if !passes {
            socket.retransmission =
                (socket.retransmission * 2).clamp(FIRST_RETRANSMISSION, LAST_RETRANSMISSION);
            return Some(now + socket.retransmission.mul_f64(rng.random_range(0.8..1.0)));
        }
        socket.retransmission = Duration::ZERO;
        match (socket.outgoing.pop_front()?.1, receiver) {
            (Packet::Connect, _) => self.establish(id, local, peer),
            (_, None) => self.reset(id, libc::ECONNRESET),
            (Packet::Reset, Some(receiver)) => self.reset(receiver, libc::ECONNRESET),
            (Packet::End, Some(receiver)) => self.sockets.get_mut(&receiver)?.has_received_end = true,
            (Packet::Data(bytes), Some(receiver)) => self.sockets.get_mut(&receiver)?.received.extend(&bytes),
        }
        self.changed.extend(receiver);
        let socket = self.sockets.get(&id)?;
        let next = socket.outgoing.front().map(|&(arrival, _)| arrival);
        if next.is_none() && socket.is_closed {
            self.sockets.remove(&id);
        }
        next
    }

    fn passes(&self, from: SocketAddrV4, to: SocketAddrV4) -> bool {
        let blocks = |&(source, target, port): &(Ipv4Addr, Ipv4Addr, Option<u16>)| {
            (&source, &target) == (from.ip(), to.ip())
                && port.is_none_or(|port| port == from.port() || port == to.port())
        };
        !self.powered_off.contains(to.ip()) && !self.blocked.iter().any(blocks)
    }

    fn establish(&mut self, id: SocketId, client: SocketAddrV4, server: SocketAddrV4) {
        let Some(&listener) = self.listeners.get(&server) else {
            return self.reset(id, libc::ECONNREFUSED);
        };
        let accepted = self.open();
        for (end, local, peer, remote) in [(accepted, server, client, id), (id, client, server, accepted)] {
            if let Ok(socket) = self.socket(end) {
                (socket.local, socket.peer, socket.remote) = (Some(local), Some(peer), Some(remote));
            }
        }
        if let Ok(socket) = self.socket(listener) {
            socket.accepted.push_back(accepted);
        }
        self.changed.extend([listener, id]);
    }

    fn reset(&mut self, id: SocketId, error: Errno) {
        let Ok(socket) = self.socket(id) else { return };
        socket.outgoing.clear();
        if !std::mem::replace(&mut socket.is_reset, true) {
            socket.error = Some(error);
        }
        if socket.is_closed {
            self.sockets.remove(&id);
        }
        self.changed.push(id);
    }

    /// Resets both ends of each of a machine's connections with this probability, as a middlebox may.
    pub(crate) fn reset_connections(&mut self, machine: Ipv4Addr, probability: f64, rng: &mut StdRng) {
        let own = self.sockets.iter().filter(|(_, socket)| socket.is_on(machine));
        let connections: Vec<_> = own
            .filter_map(|(&id, socket)| Some([id, socket.remote?]))
            .collect();
        for ends in connections {
            if rng.random_bool(probability) {
                for end in ends {
                    self.reset(end, libc::ECONNRESET);
                }
            }
        }
    }

    /// Holds back what half of a machine's connections send. Its new connections then overtake them.
    pub(crate) fn stall_connections(&mut self, machine: Ipv4Addr, until: Duration, rng: &mut StdRng) {
        for socket in self.sockets.values_mut().filter(|socket| socket.is_on(machine)) {
            if rng.random_bool(0.5) {
                socket.stalled_until = until;
            }
        }
    }

    /// Holds back what a machine sends on the connections that it has opened, to one port or to all.
    pub(crate) fn stall_requests(&mut self, machine: Ipv4Addr, port: Option<u16>, until: Duration) {
        for socket in self.sockets.values_mut().filter(|socket| socket.is_on(machine)) {
            let peer = socket.peer.map(|peer| peer.port());
            if peer.is_some_and(|peer| peer < FIRST_CLIENT_PORT && port.is_none_or(|port| port == peer)) {
                socket.stalled_until = until;
            }
        }
    }

    /// Removes a machine's sockets. Their peers notice nothing until they send to the restarted machine.
    pub(super) fn power_off(&mut self, machine: Ipv4Addr) {
        self.powered_off.insert(machine);
        self.sockets.retain(|_, socket| !socket.is_on(machine));
    }

    pub(super) fn power_on(&mut self, machine: Ipv4Addr) {
        self.powered_off.remove(&machine);
        self.closing.remove(&machine);
    }
}

impl Socket {
    fn is_on(&self, machine: Ipv4Addr) -> bool {
        self.local.is_some_and(|local| *local.ip() == machine)
    }

    pub(super) fn is_connected(&self) -> bool {
        self.remote.is_some() && !self.is_reset
    }
}
