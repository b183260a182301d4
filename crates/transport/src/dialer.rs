//! Connections to other nodes, with the TLS and the SASL login that their listener requires.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use http::Uri;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use security::node::InterNodeSaslCredentials;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint, Error};
use tower::service_fn;

use crate::last_read::{LastReadTime, ReadTrackingStream};
use crate::{ClientTls, ProcessSecret, node_login};

/// How long a login may take, including the delay after a failure.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The minimum interval between warnings about failed logins.
const WARN_INTERVAL: Duration = Duration::from_secs(10);

/// Opens gRPC connections to other nodes, with any TLS and SASL login that they require. Clones share the same
/// certificates.
///
/// The inter-broker and controller listeners may have different protocols. A node's dialer therefore selects one with
/// [`Dialer::to_brokers`] or [`Dialer::to_controllers`].
#[derive(Clone, Debug, Default)]
pub struct Dialer {
    pub(crate) route: OutgoingConnectionSecurity,
    /// The TLS and login settings for connections to brokers and to controllers.
    by_role: Option<Arc<(OutgoingConnectionSecurity, OutgoingConnectionSecurity)>>,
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
    last_warning: Mutex<Option<Instant>>,
}

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

impl Dialer {
    /// Connects without TLS.
    pub const fn plain() -> Self {
        Self::with_tls(None)
    }

    /// Connects with TLS.
    pub const fn tls(tls: Arc<ClientTls>) -> Self {
        Self::with_tls(Some(tls))
    }

    const fn with_tls(tls: Option<Arc<ClientTls>>) -> Self {
        Self {
            route: OutgoingConnectionSecurity {
                tls,
                login: None,
                secret: None,
            },
            by_role: None,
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
        }
    }

    /// The endpoint settings for `address`, which is `host:port`.
    pub fn endpoint(address: &str) -> Result<Endpoint, Error> {
        // The connection is encrypted below tonic, which would bring its own TLS where the scheme asked for it.
        Ok(Endpoint::from_shared(format!("http://{address}"))?.tcp_nodelay(true))
    }

    /// Connects on the first call, and reconnects after a connection breaks.
    pub fn connect_lazy(&self, endpoint: &Endpoint) -> Channel {
        let endpoint = self.route.identified(endpoint);
        if self.route.is_plain() {
            return endpoint.connect_lazy();
        }
        let route = self.route.clone();
        endpoint.connect_with_connector_lazy(service_fn(move |to| route.open(to, None)))
    }

    /// As [`Dialer::connect_lazy`], and records in `last_read` when bytes arrive.
    pub fn connect_lazy_monitored(&self, endpoint: &Endpoint, last_read: LastReadTime) -> Channel {
        let endpoint = self.route.identified(endpoint);
        let route = self.route.clone();
        endpoint.connect_with_connector_lazy(service_fn(move |to| route.open(to, Some(last_read.clone()))))
    }

    /// Opens a byte stream to `address` (`host:port`), for requests in the Kafka protocol.
    pub async fn open_stream(
        &self,
        address: &str,
    ) -> io::Result<impl AsyncRead + AsyncWrite + Unpin + use<>> {
        let to = format!("http://{address}").parse().map_err(io::Error::other)?;
        Ok(self.route.open(to, None).await?.into_inner())
    }

    /// Opens a gRPC channel and waits until it is connected.
    pub fn connect(&self, endpoint: &Endpoint) -> BoxFuture<'static, Result<Channel, Error>> {
        let endpoint = self.route.identified(endpoint);
        let route = self.route.clone();
        // Without the box, each calling crate would compile the HTTP/2 client again.
        Box::pin(async move {
            if route.is_plain() {
                return endpoint.connect().await;
            }
            let connector = service_fn(move |to| route.open(to, None));
            endpoint.connect_with_connector(connector).await
        })
    }
}

impl OutgoingConnectionSecurity {
    fn identified(&self, endpoint: &Endpoint) -> Endpoint {
        let endpoint = endpoint.clone();
        match &self.secret {
            Some(secret) => endpoint
                .user_agent(secret.user_agent())
                .expect("hexadecimal digits are valid in a header"),
            None => endpoint,
        }
    }

    fn is_plain(&self) -> bool {
        self.tls.is_none() && self.login.is_none()
    }

    fn open(
        &self,
        to: Uri,
        last_read: Option<LastReadTime>,
    ) -> BoxFuture<'static, io::Result<TokioIo<Box<dyn Stream>>>> {
        let route = self.clone();
        Box::pin(async move {
            let (host, stream) = connect_tcp(&to).await?;
            let mut stream = match &route.tls {
                Some(tls) => boxed(tls.connect(host, stream).await?, last_read),
                None => boxed(stream, last_read),
            };
            if let Some(login) = &route.login {
                let result = login.run(&mut stream).await;
                result.inspect_err(|error| login.warn(&to, error))?;
            }
            Ok(TokioIo::new(stream))
        })
    }
}

fn boxed(stream: impl Stream + 'static, last_read: Option<LastReadTime>) -> Box<dyn Stream> {
    match last_read {
        Some(last_read) => Box::new(ReadTrackingStream { stream, last_read }),
        None => Box::new(stream),
    }
}

impl OutgoingSaslLogin {
    pub(crate) fn new(credentials: InterNodeSaslCredentials, is_optional: bool) -> Arc<Self> {
        Arc::new(Self {
            credentials,
            is_optional,
            last_warning: Mutex::new(None),
        })
    }

    pub(crate) async fn run(&self, stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<()> {
        let login = node_login::log_in(stream, &self.credentials, self.is_optional);
        timeout(LOGIN_TIMEOUT, login).await?
    }

    /// Logs a failed login. Callers see only tonic's generic "transport error" and retry, so the reason would otherwise
    /// be lost.
    fn warn(&self, to: &Uri, error: &io::Error) {
        let mut last = self.last_warning.lock();
        if error.kind() == io::ErrorKind::PermissionDenied
            && last.is_none_or(|at| at.elapsed() >= WARN_INTERVAL)
        {
            *last = Some(Instant::now());
            let address = to.authority().map(http::uri::Authority::as_str);
            tracing::warn!(address, user = self.credentials.user, %error, "cannot log in to another node with SASL");
        }
    }
}

/// Opens a TCP connection to the URI's address. Also returns the host name, which the TLS handshake needs.
async fn connect_tcp(to: &Uri) -> io::Result<(&str, TcpStream)> {
    let no_address = || {
        io::Error::new(
            io::ErrorKind::InvalidInput,
            format!("{to} is not a valid address"),
        )
    };
    let host = to.host().ok_or_else(no_address)?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let port = to.port_u16().ok_or_else(no_address)?;
    let stream = TcpStream::connect((host, port)).await?;
    stream.set_nodelay(true)?;
    Ok((host, stream))
}
