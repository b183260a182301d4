//! A TCP proxy between nodes that can block traffic in one direction. Each connection goes through a port of the
//! harness, which forwards the data or holds it back for a while.

use std::{
    collections::BTreeSet,
    fs,
    io::{Read, Write},
    net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{
        Arc, Condvar, Mutex, PoisonError,
        atomic::{AtomicU32, Ordering},
    },
    thread,
};

use anyhow::Context;

/// A direction of traffic: the `node.id` of the sender and of the receiver.
type Way = (u32, u32);

/// A node and its current pid, which is 0 while it is down.
#[derive(Clone, Debug)]
pub(crate) struct Party {
    pub(crate) id: u32,
    pub(crate) process: Arc<AtomicU32>,
}

/// The proxy through which nodes reach each other. Its threads run until the program exits.
#[derive(Debug)]
pub(crate) struct Forwarder {
    silence: Arc<Silence>,
}

#[derive(Debug, Default)]
struct Silence {
    ways: Mutex<BTreeSet<Way>>,
    changed: Condvar,
}

impl Silence {
    /// Blocks while this direction is silenced.
    fn wait_for(&self, way: Way) {
        let ways = self.ways.lock().unwrap_or_else(PoisonError::into_inner);
        let open = self.changed.wait_while(ways, |silent| silent.contains(&way));
        drop(open.unwrap_or_else(PoisonError::into_inner));
    }
}

impl Forwarder {
    /// Starts the proxy. Each route is the port to listen on, the target's `node.id`, and the target's own port.
    pub(crate) fn start(parties: &[Party], routes: &[(u16, u32, u16)]) -> anyhow::Result<Self> {
        let silence = Arc::new(Silence::default());
        let parties: Arc<[Party]> = parties.into();
        for &(port, id, target) in routes {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))
                .with_context(|| format!("cannot listen on port {port}"))?;
            let (silence, parties) = (Arc::clone(&silence), Arc::clone(&parties));
            thread::spawn(move || {
                for caller in listener.incoming().filter_map(Result::ok) {
                    let (silence, parties) = (Arc::clone(&silence), Arc::clone(&parties));
                    // If the target is unreachable, the connection is closed, as if the node were down.
                    thread::spawn(move || connect(caller, (id, target), &parties, &silence));
                }
            });
        }
        Ok(Self { silence })
    }

    /// Holds back everything that `from` sends to `to`, including on new connections.
    pub(crate) fn silence(&self, from: u32, to: u32) {
        self.change(|ways| ways.insert((from, to)));
    }

    /// Delivers the data that was held back, and resumes forwarding.
    pub(crate) fn open(&self, from: u32, to: u32) {
        self.change(|ways| ways.remove(&(from, to)));
    }

    fn change(&self, change: impl FnOnce(&mut BTreeSet<Way>) -> bool) {
        change(&mut self.silence.ways.lock().unwrap_or_else(PoisonError::into_inner));
        self.silence.changed.notify_all();
    }
}

/// Proxies a connection to its target node until one side closes it.
fn connect(
    caller: TcpStream,
    (id, port): (u32, u16),
    parties: &[Party],
    silence: &Arc<Silence>,
) -> std::io::Result<()> {
    // A caller that is not a node gets id 0, which is never silenced.
    let calling = caller_of(caller.peer_addr()?, parties).unwrap_or(0);
    let called = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    caller.set_nodelay(true)?;
    called.set_nodelay(true)?;
    let (back_from, back_to) = (called.try_clone()?, caller.try_clone()?);
    let back = Arc::clone(silence);
    thread::spawn(move || hand_on(back_from, back_to, (id, calling), &back));
    hand_on(caller, called, (calling, id), silence);
    Ok(())
}

/// Copies data in one direction until the end of the stream. The end is held back like any data.
fn hand_on(mut from: TcpStream, mut to: TcpStream, way: Way, silence: &Silence) {
    let mut buffer = vec![0; 64 * 1024];
    loop {
        let read = from.read(&mut buffer);
        silence.wait_for(way);
        match read {
            Ok(0) => {
                let _ = to.shutdown(Shutdown::Write);
                return;
            }
            Ok(size) if to.write_all(&buffer[..size]).is_ok() => {}
            // One side is gone, so close both directions.
            _ => {
                let _ = from.shutdown(Shutdown::Both);
                let _ = to.shutdown(Shutdown::Both);
                return;
            }
        }
    }
}

/// The node whose process owns this end of a connection.
fn caller_of(address: SocketAddr, parties: &[Party]) -> Option<u32> {
    let socket = format!("socket:[{}]", inode_of(address.port())?);
    let has_it = |party: &&Party| {
        let pid = party.process.load(Ordering::Relaxed);
        let files = fs::read_dir(format!("/proc/{pid}/fd"));
        files.is_ok_and(|mut files| {
            files.any(|file| {
                let target = file.and_then(|file| fs::read_link(file.path()));
                target.is_ok_and(|target| target.as_os_str() == socket.as_str())
            })
        })
    };
    parties.iter().find(has_it).map(|party| party.id)
}

/// The inode of the socket on this machine with this local port.
fn inode_of(port: u16) -> Option<String> {
    let local = format!("0100007F:{port:04X}");
    let sockets = fs::read_to_string("/proc/net/tcp").ok()?;
    sockets.lines().find_map(|line| {
        let columns: Vec<_> = line.split_whitespace().collect();
        (columns.get(1) == Some(&local.as_str())).then(|| columns.get(9).map(ToString::to_string))?
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// A connection through a forwarder, from this process as node 1 to node 2.
    fn connected() -> (Forwarder, TcpStream, TcpStream) {
        let bind = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        let node = bind();
        let port = |listener: &TcpListener| listener.local_addr().expect("bound").port();
        let free = port(&bind());
        let party = |id, pid| Party {
            id,
            process: Arc::new(AtomicU32::new(pid)),
        };
        let parties = [party(1, std::process::id()), party(2, 0)];
        let forwarder = Forwarder::start(&parties, &[(free, 2, port(&node))]).expect("a free port");
        let caller = TcpStream::connect((Ipv4Addr::LOCALHOST, free)).expect("listens");
        let (called, _) = node.accept().expect("is called");
        (forwarder, caller, called)
    }

    fn hears(stream: &mut TcpStream) -> bool {
        stream
            .set_read_timeout(Some(Duration::from_millis(200)))
            .expect("not zero");
        stream.read_exact(&mut [0]).is_ok()
    }

    #[test]
    fn a_one_way_partition_delays_bytes_without_losing_them() {
        let (forwarder, mut caller, mut called) = connected();
        forwarder.silence(1, 2);
        caller.write_all(b"a").expect("connected");
        called.write_all(b"b").expect("connected");
        assert!(!hears(&mut called) && hears(&mut caller));
        forwarder.open(1, 2);
        assert!(hears(&mut called));
    }

    #[test]
    fn end_of_stream_is_forwarded() {
        let (_forwarder, caller, mut called) = connected();
        drop(caller);
        assert_eq!(called.read(&mut [0]).expect("an end"), 0);
    }
}
