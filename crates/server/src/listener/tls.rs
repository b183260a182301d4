//! A port's TLS mode, handshake and certificate renewal.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use protocol::wall_ms;
use security::Principal;
use tokio::net::TcpStream;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};
use transport::{Certificate, InterNodeListenerSecurity, ReloadOutcome, ServerTls};

use super::peer::Peer;
use super::sniffed::{MaybeTlsStream, RewoundStream};
use crate::metric_names;

/// How long a client may take for its side of a handshake.
pub(super) const HANDSHAKE: Duration = Duration::from_secs(10);
/// How often certificate files are checked for changes.
const RENEW_EVERY: Duration = Duration::from_secs(5);
/// The remaining certificate lifetime, in seconds, below which a warning is logged.
const EXPIRES_SOON: i64 = 7 * 24 * 3600;
/// The interval between repeated certificate warnings, in seconds.
const REPORT_INTERVAL: i64 = 24 * 3600;

/// Whether the connections of a port have TLS.
#[derive(Clone, Debug, Default)]
pub enum TlsMode {
    /// Plaintext only.
    #[default]
    Never,
    /// TLS only.
    Always(Arc<ServerTls>),
    /// Both plaintext and TLS are accepted.
    Either(Arc<ServerTls>),
}

impl TlsMode {
    /// The TLS mode of an inter-broker or controller listener. Plaintext is always accepted, because health checks are
    /// open to everyone. [`InterNodeAccessPolicy`](super::InterNodeAccessPolicy) restricts all other requests.
    pub fn of_nodes(listener: &InterNodeListenerSecurity) -> Self {
        listener.tls.clone().map_or(Self::Never, Self::Either)
    }
}

/// Performs the TLS handshake and identifies the peer. Its certificate must map to a principal, unless
/// `has_node_certificates` is set: a node certificate may have a URI as its only name.
pub(super) async fn accept(
    tls: &ServerTls,
    has_node_certificates: bool,
    stream: RewoundStream<TcpStream>,
    address: SocketAddr,
) -> io::Result<(MaybeTlsStream, Peer)> {
    let stream = tls.accept(stream).await?;
    let shown = stream.get_ref().1.peer_certificates();
    let certificate = match shown.and_then(|chain| chain.first()) {
        Some(first) => Some(Certificate::read(first).map_err(io::Error::other)?),
        None => None,
    };
    let principal = match &certificate {
        None => Principal::anonymous(),
        Some(certificate) => match tls.principal(certificate) {
            Some(principal) => principal,
            None if has_node_certificates => Principal::anonymous(),
            None => {
                let subject = &certificate.subject;
                let why = format!(
                    "no rule in ssl.principal.mapping.rules matches the certificate subject {subject:?}"
                );
                return Err(io::Error::other(why));
            }
        },
    };
    let peer = Peer::with_tls(address, certificate.as_ref(), principal);
    Ok((MaybeTlsStream::Tls(Box::new(stream)), peer))
}

/// Reads a listener's files again, and returns why they are rejected. This blocks.
fn reload(listener: &str, tls: &ServerTls) -> Option<String> {
    match tls.renew() {
        ReloadOutcome::Yes => {
            info!(%listener, subject = tls.certificate().subject, "new connections use the renewed certificate");
        }
        ReloadOutcome::Refused(why) => {
            error!(%listener, %why, "the renewed certificate was rejected; the previous one stays in use");
        }
        ReloadOutcome::No => {}
    }
    tls.rejection()
}

/// Reloads a listener's certificate when its files change, and reports its remaining lifetime, until `stop`.
pub async fn watch_certificate(listener: Arc<str>, tls: Arc<ServerTls>, stop: CancellationToken) {
    let mut last_reported_at = 0;
    let mut reported = None;
    let name = Arc::clone(&listener);
    transport::report_rejected_files(&tls, move |tls| reload(&name, tls));
    loop {
        let (name, read) = (Arc::clone(&listener), Arc::clone(&tls));
        if let Ok(rejection) = tokio::task::spawn_blocking(move || reload(&name, &read)).await {
            metrics::gauge!(metric_names::CERTIFICATE_REJECTED, "listener" => listener.to_string())
                .set(u8::from(rejection.is_some()));
        }
        let now = wall_ms() / 1000;
        let left = tls.certificate().not_after - now;
        metrics::gauge!(metric_names::CERTIFICATE_EXPIRY, "listener" => listener.to_string())
            .set(left as f64);
        let problem = tls.validate().err().map(|problem| problem.to_string());
        let is_due = now - last_reported_at >= REPORT_INTERVAL;
        match &problem {
            Some(why) if is_due || problem != reported => {
                last_reported_at = now;
                error!(%listener, %why, "the TLS certificate that this listener is using fails validation, so peers \
                    will reject it");
            }
            None if is_due && left < EXPIRES_SOON => {
                last_reported_at = now;
                let (file, subject) = (tls.key_store(), tls.certificate().subject);
                warn!(%listener, file, subject, seconds = left, "the certificate expires soon: replace it with a renewed one");
            }
            _ => {}
        }
        reported = problem;
        tokio::select! {
            () = stop.cancelled() => return,
            () = sleep(RENEW_EVERY) => {}
        }
    }
}
