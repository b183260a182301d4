//! The addresses of a host name. Lookups run in the background, and the last good result outlasts those that fail.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long a lookup may run before the last good addresses are used. A healthy name server responds sooner, so an
/// outdated address is normally not tried.
pub(crate) const LOOKUP_GRACE: Duration = Duration::from_millis(100);

type Resolve = dyn Fn() -> io::Result<Vec<SocketAddr>> + Send + Sync;

/// What is known about one host name. At most one lookup runs at a time, because each occupies a thread.
pub(crate) struct HostAddresses {
    /// `None` for an IP address.
    resolve: Option<Arc<Resolve>>,
    state: watch::Sender<LookupState>,
}

#[derive(Debug, Default)]
pub(crate) struct LookupState {
    /// The result of the last successful lookup. The ports are 0.
    pub(crate) addresses: Vec<SocketAddr>,
    /// Why the last finished lookup failed.
    error: Option<String>,
    started: Option<Instant>,
    is_running: bool,
}

/// Ends a lookup, also if its runtime stops before it has run.
struct RunningLookup(watch::Sender<LookupState>);

impl RunningLookup {
    fn finish(self, result: io::Result<Vec<SocketAddr>>) {
        self.0.send_modify(|state| match result {
            Ok(found) if found.is_empty() => state.error = Some("the name has no address".to_owned()),
            Ok(found) => (state.addresses, state.error) = (found, None),
            Err(error) => state.error = Some(error.to_string()),
        });
    }
}

impl Drop for RunningLookup {
    fn drop(&mut self) {
        self.0.send_modify(|state| state.is_running = false);
    }
}

impl HostAddresses {
    pub(crate) fn new(host: &str) -> Self {
        let Ok(ip) = host.parse::<IpAddr>() else {
            let host = host.to_owned();
            return Self::with_resolver(move || Ok((host.as_str(), 0).to_socket_addrs()?.collect()));
        };
        Self {
            resolve: None,
            state: watch::Sender::new(LookupState {
                addresses: vec![SocketAddr::new(ip, 0)],
                ..LookupState::default()
            }),
        }
    }

    pub(crate) fn with_resolver(
        resolve: impl Fn() -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
    ) -> Self {
        Self {
            resolve: Some(Arc::new(resolve)),
            state: watch::Sender::default(),
        }
    }

    /// Starts a lookup, unless one is running or the last one started less than `max_age` ago.
    pub(crate) fn refresh(&self, max_age: Duration) {
        let Some(resolve) = self.resolve.clone() else {
            return;
        };
        let is_due = self.state.send_if_modified(|state| {
            let is_due = !state.is_running && state.started.is_none_or(|at| at.elapsed() >= max_age);
            if is_due {
                (state.is_running, state.started) = (true, Some(Instant::now()));
            }
            is_due
        });
        if is_due {
            let lookup = RunningLookup(self.state.clone());
            tokio::task::spawn_blocking(move || lookup.finish(resolve()));
        }
    }

    /// Looks the name up. Returns the last good addresses, if there are any, when that fails or takes longer than
    /// `grace`.
    pub(crate) async fn look_up(&self, grace: Duration) -> io::Result<Vec<SocketAddr>> {
        self.refresh(Duration::ZERO);
        let deadline = {
            let state = self.state.borrow();
            state
                .started
                .filter(|_| !state.addresses.is_empty())
                .map(|at| at + grace)
        };
        let mut changes = self.subscribe();
        let started = changes.borrow().started;
        // Another caller may start the next lookup before this one is woken.
        let finished = async {
            changes
                .wait_for(|now| !now.is_running || now.started != started)
                .await
                .is_ok()
        };
        match deadline {
            Some(deadline) => timeout_at(deadline, finished).await.unwrap_or(false),
            None => finished.await,
        };
        let state = self.state.borrow();
        if state.addresses.is_empty() {
            return Err(io::Error::other(
                state.error.as_deref().unwrap_or("the lookup was cancelled"),
            ));
        }
        Ok(state.addresses.clone())
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<LookupState> {
        self.state.subscribe()
    }

    pub(crate) fn contains(&self, ip: IpAddr) -> bool {
        self.state.borrow().addresses.iter().any(|known| known.ip() == ip)
    }

    pub(crate) fn last_lookup_failed(&self) -> bool {
        self.state.borrow().error.is_some()
    }
}

impl std::fmt::Debug for HostAddresses {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.state.borrow().fmt(f)
    }
}
