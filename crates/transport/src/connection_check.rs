//! Connects to a port step by step (DNS, TCP, TLS, login, HTTP/2), to tell which step fails.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::select_ok;
use rustls::{ClientConfig, RootCertStore};
use security::tls::TlsVersion;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};
use tokio_rustls::TlsConnector;

use crate::dialer::OutgoingSaslLogin;
use crate::material::{provider, versions};
use crate::{Certificate, ClientTls, ConnectFailure, Dialer};

/// HTTP/2's client preface with an empty SETTINGS frame. A server responds with its own (RFC 9113, 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const SETTINGS: u8 = 4;

impl Dialer {
    /// Checks that a new connection to `address` (`host:port`) works. With TLS, returns the certificate that the port
    /// presents.
    ///
    /// If only one side uses TLS, a node closes the connection without an error message. To diagnose that, the port is
    /// then tried again with TLS switched on or off. Only handshakes are sent.
    pub async fn check(
        &self,
        address: &str,
        deadline: Instant,
    ) -> Result<Option<Certificate>, ConnectFailure> {
        let destination = self
            .destination(address)
            .map_err(|_| ConnectFailure::Unresolved)?;
        // A slow name server is no fault while the name's addresses are known. A deleted name is one.
        let grace = deadline.saturating_duration_since(Instant::now()) / 4;
        let resolved = timeout_at(deadline, destination.host.look_up(grace)).await;
        let resolved = resolved.map_err(|_| ConnectFailure::SlowLookup)?.ok();
        let resolved = resolved
            .filter(|_| !destination.host.last_lookup_failed())
            .ok_or(ConnectFailure::Unresolved)?;
        let steps = || async {
            // Try all addresses concurrently, so that one that drops packets does not use up the timeout.
            let attempts = resolved
                .iter()
                .map(|&to| Box::pin(TcpStream::connect(destination.with_port(to))));
            let (stream, _) = select_ok(attempts).await?;
            let login = self.route.login.as_deref();
            match &self.route.tls {
                Some(tls) => with_tls(tls, login, &destination.address.host, stream).await,
                None => without_tls(login, stream).await.map(|()| None),
            }
        };
        timeout_at(deadline, self.route.with_either_password(steps))
            .await
            .unwrap_or(Err(ConnectFailure::TimedOut))
    }
}

async fn with_tls(
    tls: &ClientTls,
    login: Option<&OutgoingSaslLogin>,
    host: &str,
    stream: TcpStream,
) -> Result<Option<Certificate>, ConnectFailure> {
    let peer = stream.peer_addr()?;
    let stream = match tls.connect(host, stream).await.map_err(ConnectFailure::from) {
        Err(ConnectFailure::Closed) if speaks_plaintext(peer).await => return Err(ConnectFailure::LacksTls),
        stream => stream?,
    };
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let certificate = chain.first().and_then(|der| Certificate::read(der).ok());
    // With TLS 1.3, only the first read shows whether the server accepted the client's certificate.
    log_in_and_exchange_prefaces(login, stream).await?;
    Ok(certificate)
}

async fn without_tls(login: Option<&OutgoingSaslLogin>, stream: TcpStream) -> Result<(), ConnectFailure> {
    let peer = stream.peer_addr()?;
    match log_in_and_exchange_prefaces(login, stream).await {
        Err(failure @ ConnectFailure::Other(_)) if login.is_some() => Err(failure),
        Err(_) if speaks_tls(peer).await => Err(ConnectFailure::RequiresTls),
        result => result,
    }
}

async fn log_in_and_exchange_prefaces(
    login: Option<&OutgoingSaslLogin>,
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
) -> Result<(), ConnectFailure> {
    if let Some(login) = login {
        login.run(&mut stream).await?;
    }
    exchange_prefaces(stream).await
}

async fn exchange_prefaces(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> Result<(), ConnectFailure> {
    // Where writing fails, the read fails too, and has the server's alert if there was one.
    let _ = stream.write_all(PREFACE).await;
    let _ = stream.flush().await;
    let mut length_and_type = [0; 4];
    stream.read_exact(&mut length_and_type).await?;
    match length_and_type {
        [0, _, _, SETTINGS] => Ok(()),
        _ => Err(ConnectFailure::OtherService),
    }
}

async fn speaks_plaintext(peer: SocketAddr) -> bool {
    match TcpStream::connect(peer).await {
        Ok(stream) => exchange_prefaces(stream).await.is_ok(),
        Err(_) => false,
    }
}

/// Whether the port speaks TLS. No certificate is trusted here, so the handshake always fails, and only the kind of
/// failure matters.
async fn speaks_tls(peer: SocketAddr) -> bool {
    let failure = async {
        let config = ClientConfig::builder_with_provider(provider(&[]).ok()?)
            .with_protocol_versions(&versions(&TlsVersion::ALL))
            .ok()?
            .with_root_certificates(RootCertStore::empty())
            .with_no_client_auth();
        let stream = TcpStream::connect(peer).await.ok()?;
        let connector = TlsConnector::from(Arc::new(config));
        connector.connect(peer.ip().into(), stream).await.err()
    };
    matches!(
        failure.await.map(ConnectFailure::from),
        Some(ConnectFailure::Tls(_))
    )
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::net::TcpListener;

    use super::*;

    /// Runs the connection check against a port that sends only `response` to every client.
    async fn check_port_that_says(response: &'static [u8]) -> Result<Option<Certificate>, ConnectFailure> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let _ = stream.write_all(response).await;
                let _ = stream.shutdown().await;
                let _ = stream.read_to_end(&mut Vec::new()).await;
            }
        });
        let deadline = Instant::now() + Duration::from_secs(60);
        Dialer::plain().check(&address, deadline).await
    }

    #[tokio::test]
    async fn a_node_is_distinguished_from_other_servers() {
        assert_eq!(check_port_that_says(b"\0\0\0\x04\0\0\0\0\0").await, Ok(None));
        assert_eq!(check_port_that_says(b"").await, Err(ConnectFailure::Closed));
        let web_server = check_port_that_says(b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
        assert_eq!(web_server, Err(ConnectFailure::OtherService));
    }

    #[tokio::test]
    async fn a_silent_port_times_out() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let deadline = Instant::now() + Duration::from_millis(50);
        assert_eq!(
            Dialer::plain().check(&address, deadline).await,
            Err(ConnectFailure::TimedOut)
        );
    }
}
