//! The setup of one connection: the lookup, TCP to each of the name's addresses, TLS and the login.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until, timeout};

use crate::HostPort;
use crate::dialer::OutgoingConnectionSecurity;
use crate::host_addresses::{HostAddresses, LOOKUP_GRACE};

/// How long TCP, TLS and the login may each take. A listener allows the same.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long one address is tried alone before the next is tried beside it (RFC 8305).
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(250);
/// How often the name is looked up and its addresses are tried again. TCP's own retries become ever rarer, and would
/// notice late that a peer has returned.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// A listener, and what is needed to connect to it.
#[derive(Clone, Debug)]
pub(crate) struct Destination {
    pub(crate) address: HostPort,
    pub(crate) host: Arc<HostAddresses>,
    pub(crate) route: OutgoingConnectionSecurity,
}

impl Destination {
    /// Returns the first connection that is ready. It fails as soon as every address has failed. A new attempt never
    /// cancels an earlier one. `on_silence` is called after each [`RETRY_INTERVAL`] in which no address accepts.
    pub(crate) async fn open(&self, on_silence: impl Fn()) -> io::Result<(IpAddr, Box<dyn Stream>)> {
        self.route
            .with_either_password(|| self.open_once(&on_silence))
            .await
    }

    async fn open_once(&self, on_silence: impl Fn()) -> io::Result<(IpAddr, Box<dyn Stream>)> {
        let mut lookups = self.host.subscribe();
        let mut known = self.host.look_up(LOOKUP_GRACE).await?;
        let mut untried = VecDeque::from(known.clone());
        let (mut connecting, mut handshakes) = (FuturesUnordered::new(), FuturesUnordered::new());
        let mut accepted = BTreeSet::new();
        let (mut tcp_error, mut handshake_error) = (io::Error::from(io::ErrorKind::TimedOut), None);
        let started = Instant::now();
        let (mut next_at, mut retry_at) = (started, started + RETRY_INTERVAL);
        // The addresses that have neither accepted nor refused.
        let mut pending = BTreeSet::new();
        while !(untried.is_empty() && pending.is_empty() && handshakes.is_empty()) {
            if next_at <= Instant::now()
                && let Some(to) = untried.pop_front()
            {
                pending.insert(to);
                connecting.push(self.connect_tcp(to));
                next_at = Instant::now() + NEXT_ADDRESS_DELAY;
            }
            tokio::select! {
                biased;
                Some((ip, result)) = handshakes.next() => match result {
                    Ok(stream) => return Ok((ip, stream)),
                    Err(error) => (handshake_error, next_at) = (Some(error), started),
                },
                Some((to, result)) = connecting.next() => {
                    pending.remove(&to);
                    match result {
                        Ok(stream) if accepted.insert(to) => {
                            handshakes.push(async move { (to.ip(), self.handshake(stream).await) });
                        }
                        Ok(_) => {}
                        Err(error) => (tcp_error, next_at) = (error, started),
                    }
                }
                Ok(()) = lookups.changed() => {
                    let found = lookups.borrow_and_update().addresses.clone();
                    untried.extend(found.iter().filter(|to| !known.contains(to)));
                    pending.retain(|to| found.contains(to));
                    known = found;
                }
                () = sleep_until(next_at), if !untried.is_empty() => {}
                () = sleep_until(retry_at) => {
                    retry_at = Instant::now() + RETRY_INTERVAL;
                    self.host.refresh(Duration::ZERO);
                    if untried.is_empty() && handshakes.is_empty() {
                        if handshake_error.is_some() || started.elapsed() >= STEP_TIMEOUT {
                            return Err(handshake_error.unwrap_or_else(|| io::ErrorKind::TimedOut.into()));
                        }
                        on_silence();
                        untried.extend(&known);
                    }
                }
            }
        }
        Err(handshake_error.unwrap_or(tcp_error))
    }

    async fn connect_tcp(&self, to: SocketAddr) -> (SocketAddr, io::Result<TcpStream>) {
        (to, TcpStream::connect(self.with_port(to)).await)
    }

    pub(crate) fn with_port(&self, mut to: SocketAddr) -> SocketAddr {
        to.set_port(self.address.port);
        to
    }

    async fn handshake(&self, stream: TcpStream) -> io::Result<Box<dyn Stream>> {
        stream.set_nodelay(true)?;
        let mut stream: Box<dyn Stream> = match &self.route.tls {
            Some(tls) => Box::new(timeout(STEP_TIMEOUT, tls.connect(&self.address.host, stream)).await??),
            None => Box::new(stream),
        };
        if let Some(login) = &self.route.login {
            let result = login.run(&mut stream).await;
            result.inspect_err(|error| login.warn(&self.address, error))?;
        }
        Ok(stream)
    }
}
