//! Connections to other nodes: plain ones, or with TLS where the node has it.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::FutureExt;
use futures::future::BoxFuture;
use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Error};
use tower::{Service, service_fn};

use crate::ClientTls;
use crate::last_read::{LastRead, Monitored};

/// Opens gRPC connections. Clones share the same certificates.
#[derive(Clone, Debug, Default)]
pub struct Dialer(pub(crate) Option<Arc<ClientTls>>);

impl Dialer {
    /// Connects without TLS.
    pub const fn plain() -> Self {
        Self(None)
    }

    /// Connects with TLS.
    pub const fn tls(tls: Arc<ClientTls>) -> Self {
        Self(Some(tls))
    }

    /// The endpoint settings for `address`, which is `host:port`.
    pub fn endpoint(address: &str) -> Result<Endpoint, Error> {
        // The connection is encrypted below tonic, which would bring its own TLS where the scheme asked for it.
        Ok(Endpoint::from_shared(format!("http://{address}"))?.tcp_nodelay(true))
    }

    /// Connects on the first call, and reconnects after a connection breaks.
    pub fn connect_lazy(&self, endpoint: &Endpoint) -> Channel {
        match &self.0 {
            None => endpoint.connect_lazy(),
            Some(tls) => endpoint.connect_with_connector_lazy(Connector(Arc::clone(tls))),
        }
    }

    /// As [`Dialer::connect_lazy`], and records in `last_read` when bytes arrive.
    pub fn connect_lazy_monitored(&self, endpoint: &Endpoint, last_read: LastRead) -> Channel {
        match self.0.clone() {
            None => endpoint.connect_with_connector_lazy(service_fn(move |to: Uri| {
                let last_read = last_read.clone();
                async move {
                    let (_, stream) = connect_tcp(&to).await?;
                    io::Result::Ok(TokioIo::new(Monitored { stream, last_read }))
                }
            })),
            Some(tls) => endpoint.connect_with_connector_lazy(service_fn(move |to: Uri| {
                let (tls, last_read) = (Arc::clone(&tls), last_read.clone());
                async move {
                    let (host, stream) = connect_tcp(&to).await?;
                    let stream = tls.connect(host, stream).await?;
                    io::Result::Ok(TokioIo::new(Monitored { stream, last_read }))
                }
            })),
        }
    }

    /// Connects now.
    pub async fn connect(&self, endpoint: &Endpoint) -> Result<Channel, Error> {
        match &self.0 {
            None => endpoint.connect().await,
            Some(tls) => endpoint.connect_with_connector(Connector(Arc::clone(tls))).await,
        }
    }
}

#[derive(Clone)]
struct Connector(Arc<ClientTls>);

impl Service<Uri> for Connector {
    type Response = TokioIo<TlsStream<TcpStream>>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        let tls = Arc::clone(&self.0);
        async move {
            let (host, stream) = connect_tcp(&to).await?;
            Ok(TokioIo::new(tls.connect(host, stream).await?))
        }
        .boxed()
    }
}

/// Returns the host too, as TLS needs it.
async fn connect_tcp(to: &Uri) -> io::Result<(&str, TcpStream)> {
    let no_address = || io::Error::new(io::ErrorKind::InvalidInput, format!("{to} is no address"));
    let host = to.host().ok_or_else(no_address)?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let port = to.port_u16().ok_or_else(no_address)?;
    let stream = TcpStream::connect((host, port)).await?;
    stream.set_nodelay(true)?;
    Ok((host, stream))
}
