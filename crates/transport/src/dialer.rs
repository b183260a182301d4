//! Connections to other nodes, with the TLS and the SASL login that their listener requires.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use http::Uri;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use security::node::InterNodeSaslCredentials;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint, Error};
use tower::service_fn;

use crate::host_addresses::LOOKUP_GRACE;
use crate::pool::ConnectionPool;
use crate::setup::{Destination, STEP_TIMEOUT, Stream};
use crate::{ClientTls, HostPort, PeerChannel, ProcessSecret, Traffic, node_login};

/// The minimum interval between warnings about failed logins.
const WARN_INTERVAL: Duration = Duration::from_secs(10);

/// Opens gRPC connections to other nodes, with any TLS and SASL login that they require. Clones share the same
/// certificates, lasting connections and known addresses.
///
/// The inter-broker and controller listeners may have different protocols. A node's dialer therefore selects one with
/// [`Dialer::to_brokers`] or [`Dialer::to_controllers`].
#[derive(Clone, Debug, Default)]
pub struct Dialer {
    pub(crate) route: OutgoingConnectionSecurity,
    /// The TLS and login settings for connections to brokers and to controllers.
    by_role: Option<Arc<(OutgoingConnectionSecurity, OutgoingConnectionSecurity)>>,
    pool: Arc<ConnectionPool>,
}

/// How connections to one kind of listener are secured.
#[derive(Clone, Debug, Default)]
pub(crate) struct OutgoingConnectionSecurity {
    pub(crate) tls: Option<Arc<ClientTls>>,
    pub(crate) login: Option<Arc<OutgoingSaslLogin>>,
    pub(crate) secret: Option<Arc<ProcessSecret>>,
}

/// The SASL login that is performed on each new connection.
#[derive(Debug)]
pub(crate) struct OutgoingSaslLogin {
    pub(crate) credentials: InterNodeSaslCredentials,
    /// Whether a listener without SASL is acceptable too.
    is_optional: bool,
    /// Whether the next attempt uses the previous password. Each rejection changes this. One flag serves all peers, because at
    /// every stage of a replacement they all accept one of the two passwords.
    uses_previous: AtomicBool,
    last_warning: Mutex<Option<Instant>>,
}

pub(crate) type OpeningStream = BoxFuture<'static, io::Result<TokioIo<Box<dyn Stream>>>>;

impl Dialer {
    /// Connects without TLS.
    pub fn plain() -> Self {
        Self::with_tls(None)
    }

    /// Connects with TLS.
    pub fn tls(tls: Arc<ClientTls>) -> Self {
        Self::with_tls(Some(tls))
    }

    fn with_tls(tls: Option<Arc<ClientTls>>) -> Self {
        Self {
            route: OutgoingConnectionSecurity {
                tls,
                login: None,
                secret: None,
            },
            by_role: None,
            pool: Arc::default(),
        }
    }

    /// Makes each new connection authenticate with this SASL login.
    #[must_use]
    pub fn with_login(mut self, login: InterNodeSaslCredentials) -> Self {
        self.route.login = Some(OutgoingSaslLogin::new(login, false));
        self
    }

    /// Sends `secret` with every call to a broker.
    pub(crate) fn with_secret(&self, secret: ProcessSecret) -> Self {
        let mut brokers = self.to_brokers().route;
        brokers.secret = Some(Arc::new(secret));
        Self::of_node(brokers, self.to_controllers().route)
    }

    /// Like [`Self::to_controllers`], but sends the process secret, by which a controller recognizes its own calls.
    #[must_use]
    pub fn to_own_controller(&self) -> Self {
        let (brokers, mut controllers) = (self.to_brokers().route, self.to_controllers().route);
        controllers.secret.clone_from(&brokers.secret);
        Self::of_node(brokers, controllers).to_controllers()
    }

    pub(crate) fn of_node(
        brokers: OutgoingConnectionSecurity,
        controllers: OutgoingConnectionSecurity,
    ) -> Self {
        Self {
            route: brokers.clone(),
            by_role: Some(Arc::new((brokers, controllers))),
            pool: Arc::default(),
        }
    }

    /// The dialer for brokers' inter-broker listeners.
    #[must_use]
    pub fn to_brokers(&self) -> Self {
        self.select(|(brokers, _)| brokers)
    }

    /// The dialer for controller listeners.
    #[must_use]
    pub fn to_controllers(&self) -> Self {
        self.select(|(_, controllers)| controllers)
    }

    fn select(
        &self,
        role: fn(&(OutgoingConnectionSecurity, OutgoingConnectionSecurity)) -> &OutgoingConnectionSecurity,
    ) -> Self {
        Self {
            route: self.by_role.as_deref().map_or(&self.route, role).clone(),
            by_role: self.by_role.clone(),
            pool: Arc::clone(&self.pool),
        }
    }

    /// The endpoint settings for `address`, which is `host:port`.
    pub fn endpoint(address: &str) -> Result<Endpoint, Error> {
        // The connection is encrypted below tonic, which would bring its own TLS where the scheme asked for it.
        Ok(Endpoint::from_shared(format!("http://{address}"))?.tcp_nodelay(true))
    }

    /// The node's lasting channel to `address` (`host:port`) for one kind of traffic. Fails if the address is invalid.
    pub fn channel(&self, address: &str, traffic: Traffic) -> io::Result<PeerChannel> {
        self.pool.channel(address, &self.route, traffic)
    }

    /// Like [`Dialer::channel`], but with a connection of its own, which closes when the channel and its calls are gone.
    pub fn separate_channel(&self, address: &str, traffic: Traffic) -> io::Result<PeerChannel> {
        Ok(PeerChannel::new(self.destination(address)?, traffic))
    }

    /// Resolves `address` (`host:port`), and remembers the result for later connections. Only the first lookup of a
    /// name takes as long as the name server does.
    pub async fn look_up(&self, address: &str) -> io::Result<Vec<SocketAddr>> {
        let destination = self.destination(address)?;
        let found = destination.host.look_up(LOOKUP_GRACE).await?;
        Ok(found.into_iter().map(|to| destination.with_port(to)).collect())
    }

    /// Starts a lookup of `address`, so that a later connection need not wait for the name server.
    pub fn look_up_in_background(&self, address: &str) {
        if let Ok(destination) = self.destination(address) {
            destination.host.refresh(Duration::ZERO);
        }
    }

    pub(crate) fn destination(&self, address: &str) -> io::Result<Destination> {
        self.pool.destination(address, &self.route)
    }

    /// Opens a separate channel on the first call, for a command or a check. Nodes use [`Dialer::channel`].
    pub fn connect_lazy(&self, endpoint: &Endpoint) -> Channel {
        let dialer = self.clone();
        self.route
            .identified(endpoint)
            .connect_with_connector_lazy(service_fn(move |to| dialer.open(&to)))
    }

    /// Opens a byte stream to `address` (`host:port`), for requests in the Kafka protocol.
    pub async fn open_stream(
        &self,
        address: &str,
    ) -> io::Result<impl AsyncRead + AsyncWrite + Unpin + use<>> {
        let to = format!("http://{address}").parse().map_err(io::Error::other)?;
        Ok(self.open(&to).await?.into_inner())
    }

    /// Like [`Dialer::connect_lazy`], but waits until the channel is connected.
    pub fn connect(&self, endpoint: &Endpoint) -> BoxFuture<'static, Result<Channel, Error>> {
        let (dialer, endpoint) = (self.clone(), self.route.identified(endpoint));
        // Without the box, each calling crate would compile the HTTP/2 client again.
        Box::pin(async move {
            endpoint
                .connect_with_connector(service_fn(move |to| dialer.open(&to)))
                .await
        })
    }

    fn open(&self, to: &Uri) -> OpeningStream {
        let destination = self.destination(to.authority().map_or("", http::uri::Authority::as_str));
        Box::pin(async move { Ok(TokioIo::new(destination?.open(|| ()).await?.1)) })
    }
}

impl OutgoingConnectionSecurity {
    pub(crate) fn identified(&self, endpoint: &Endpoint) -> Endpoint {
        let endpoint = endpoint.clone();
        match &self.secret {
            Some(secret) => endpoint
                .user_agent(secret.user_agent())
                .expect("hexadecimal digits are valid in a header"),
            None => endpoint,
        }
    }

    /// Runs `connect`, and runs it once more if it has failed and the login has changed to its other password.
    pub(crate) async fn with_either_password<T, E, F>(&self, connect: impl Fn() -> F) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
    {
        let choice = || {
            self.login
                .as_ref()
                .map(|login| login.uses_previous.load(Ordering::Relaxed))
        };
        let before = choice();
        match connect().await {
            Err(_) if choice() != before => {}
            result => return result,
        }
        connect().await
    }

    /// Whether connections of both would have the same identity.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let identity = |route: &Self| {
            (
                route.tls.as_ref().map(Arc::as_ptr),
                route.login.as_ref().map(Arc::as_ptr),
                route.secret.as_ref().map(Arc::as_ptr),
            )
        };
        identity(self) == identity(other)
    }
}

impl OutgoingSaslLogin {
    pub(crate) fn new(credentials: InterNodeSaslCredentials, is_optional: bool) -> Arc<Self> {
        Arc::new(Self {
            credentials,
            is_optional,
            uses_previous: AtomicBool::new(false),
            last_warning: Mutex::new(None),
        })
    }

    pub(crate) async fn run(&self, stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<()> {
        let previous = self.credentials.previous();
        let uses_previous = self.uses_previous.load(Ordering::Relaxed);
        let credentials = previous
            .as_ref()
            .filter(|_| uses_previous)
            .unwrap_or(&self.credentials);
        let result = timeout(
            STEP_TIMEOUT,
            node_login::log_in(stream, credentials, self.is_optional),
        )
        .await?;
        if previous.is_some()
            && result
                .as_ref()
                .is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
        {
            self.uses_previous.store(!uses_previous, Ordering::Relaxed);
        }
        result
    }

    /// Logs a failed login. Callers see only tonic's generic "transport error" and retry, so the reason would otherwise
    /// be lost.
    pub(crate) fn warn(&self, to: &HostPort, error: &io::Error) {
        let mut last = self.last_warning.lock();
        if error.kind() == io::ErrorKind::PermissionDenied
            && last.is_none_or(|at| at.elapsed() >= WARN_INTERVAL)
        {
            *last = Some(Instant::now());
            let address = to.to_string();
            tracing::warn!(address, user = self.credentials.user, %error, "cannot log in to another node with SASL");
        }
    }
}
