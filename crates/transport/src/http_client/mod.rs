//! The one HTTP client for object stores, identity providers, Kafka Connect and Iceberg catalogs.
//!
//! It trusts what the listeners trust (`trust`), names itself in `User-Agent`, and has one rule for proxies
//! (`routes`). It follows no redirect, so requests and credentials go only to the configured URLs.

mod oauth;
mod routes;
mod send_error;
#[cfg(test)]
mod tests;

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode, Uri};
use reqwest::{Client, ClientBuilder, IntoUrl, Request, RequestBuilder, Response, redirect};
use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::trust::{HostCheck, ServerVerifier, TrustAnchors, is_usable, machine_certificates};
use routes::Proxies;

pub use oauth::{OAuthError, quote_service};
pub use send_error::SendError;

/// Firewalls reject requests without a user agent.
const USER_AGENT: &str = concat!("Ottla/", env!("CARGO_PKG_VERSION"));
/// How long a direct connection may take if a proxy could be tried instead. It covers the name lookup and the TLS handshake.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a client cannot be built, or a response cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// A CA file has no usable certificate. The message continues a sentence that names the file.
    #[error("must contain certificates in PEM format")]
    NoCertificates,
    /// The body exceeds the caller's limit.
    #[error("the response is larger than {0} bytes")]
    TooLarge(usize),
    /// Any other failure, with its causes.
    #[error("{0}")]
    Failed(String),
}

/// The CAs and pinned server certificates that a client trusts in addition to the machine's.
#[derive(Clone, Debug, Default)]
pub struct Authorities(Vec<CertificateDer<'static>>);

impl Authorities {
    /// Parses the text of a CA file.
    pub fn from_pem(pem: &str) -> Result<Self, HttpError> {
        match CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>() {
            Ok(certificates) if !certificates.is_empty() && certificates.iter().all(is_usable) => {
                Ok(Self(certificates))
            }
            _ => Err(HttpError::NoCertificates),
        }
    }
}

/// The servers that a client trusts.
#[derive(Clone, Debug)]
pub struct HttpTrust(ClientConfig);

impl HttpTrust {
    /// Trusts `authorities` and the machine's certificates, which `SSL_CERT_FILE` can replace. A machine without any can still
    /// use `http:` URLs and CA files. Blocks on the disk.
    pub fn read(authorities: Authorities) -> Result<Self, HttpError> {
        let certificates = [machine_certificates(), authorities.0].concat();
        let trust = TrustAnchors::new(certificates, "the CA file").map_err(|error| failed(&error))?;
        let verifier = ServerVerifier {
            trust: Arc::new(trust),
            host_check: HostCheck {
                enabled: true,
                expects_node: false,
            },
        };
        let config = crate::client::config(Arc::new(verifier), &[]);
        config.map(Self).map_err(|error| failed(&error))
    }
}

/// A client for an outside service. Clones share its connections.
#[derive(Clone, Debug)]
pub struct ServiceClient {
    direct: Client,
    /// The client that connects through a proxy, if the environment names one.
    proxied: Option<(Client, Arc<Proxies>)>,
}

impl ServiceClient {
    /// Builds a client. `timeout` limits a request on each route, from the name lookup to the last byte.
    pub async fn new(authorities: Authorities, timeout: Duration) -> Result<Self, HttpError> {
        let trust = tokio::task::spawn_blocking(|| HttpTrust::read(authorities)).await;
        Self::with_options(&trust.map_err(|error| failed(&error))??, |builder| {
            builder.timeout(timeout)
        })
    }

    /// Builds a client whose timeouts and other options are set by `options`.
    pub fn with_options(
        trust: &HttpTrust,
        options: impl Fn(ClientBuilder) -> ClientBuilder,
    ) -> Result<Self, HttpError> {
        Self::with_proxies(trust, Proxies::of_process(), options)
    }

    fn with_proxies(
        trust: &HttpTrust,
        proxies: Option<Arc<Proxies>>,
        options: impl Fn(ClientBuilder) -> ClientBuilder,
    ) -> Result<Self, HttpError> {
        let builder = || {
            Client::builder()
                .tls_backend_preconfigured(trust.0.clone())
                .user_agent(USER_AGENT)
                .redirect(redirect::Policy::none())
                .no_proxy()
        };
        let build = |builder| options(builder).build().map_err(|error| failed(&error));
        let Some(proxies) = proxies else {
            return Ok(Self {
                direct: build(builder())?,
                proxied: None,
            });
        };
        let proxy = proxies.for_reqwest().map_err(|error| failed(&error))?;
        Ok(Self {
            direct: build(builder().connect_timeout(CONNECT_TIMEOUT))?,
            proxied: Some((build(builder().proxy(proxy))?, proxies)),
        })
    }

    /// Begins a request. Pass it to [`Self::send`], because the builder's own `send` knows no proxy.
    pub fn request(&self, method: Method, url: impl IntoUrl) -> RequestBuilder {
        self.direct.request(method, url)
    }

    /// Sends a request whose body is not a stream.
    pub async fn send(&self, request: RequestBuilder) -> Result<Response, SendError> {
        let request = request.build();
        self.execute(request.map_err(|error| SendError::new(&error.without_url()))?)
            .await
    }

    /// Like [`Self::send`], for a finished request.
    pub async fn execute(&self, request: Request) -> Result<Response, SendError> {
        let url = request.url().as_str().parse().unwrap_or_default();
        let attempt = |client: Client| {
            let request = request.try_clone().expect("the body is not a stream");
            async move { client.execute(request).await.map_err(reqwest::Error::without_url) }
        };
        let sent = self.route(&url, attempt, Response::status).await;
        sent.map_err(|(_, error)| error)
    }

    /// Makes an `attempt` at a request for `url` on one route or on both. A failure has the last attempt's own error too.
    ///
    /// The second attempt follows only if the server cannot have acted on the first, so every request can be sent this way.
    pub async fn route<T, E: Error + 'static, F: Future<Output = Result<T, E>>>(
        &self,
        url: &Uri,
        attempt: impl Fn(Client) -> F,
        status: impl Fn(&T) -> StatusCode,
    ) -> Result<T, (E, SendError)> {
        let attempt_with = |client: &Client| {
            let sent = attempt(client.clone());
            async move {
                sent.await.map_err(|error| {
                    let explained = SendError::new(&error);
                    (error, explained)
                })
            }
        };
        let Some((proxied, proxies)) = self.proxied.as_ref().filter(|(_, proxies)| proxies.serve(url)) else {
            return attempt_with(&self.direct).await;
        };
        let is_proxied = proxies.starts_with_proxy(url);
        let (first, second) = if is_proxied {
            (proxied, &self.direct)
        } else {
            (&self.direct, proxied)
        };
        let is_forbidden = |response: &T| status(response) == StatusCode::FORBIDDEN;
        let first = attempt_with(first).await;
        match &first {
            // The server may accept only the proxy's address.
            Ok(response) if !is_proxied && is_forbidden(response) => {}
            Err((_, error)) if error.is_unsent() => {}
            Ok(_) if !is_proxied => {
                proxies.remember(url, false);
                return first;
            }
            _ => return first,
        }
        match (first, attempt_with(second).await) {
            (Ok(forbidden), Ok(response)) if is_forbidden(&response) => Ok(forbidden),
            (_, Ok(response)) => {
                // A store may deny the proxy's address, and a proxy may serve its own error page. After one failed direct
                // connection, neither may keep the requests from the route that works.
                if is_proxied || !(is_forbidden(&response) || status(&response).is_server_error()) {
                    proxies.remember(url, !is_proxied);
                }
                Ok(response)
            }
            (Ok(forbidden), Err((_, error))) if error.is_unsent() => Ok(forbidden),
            (Ok(_), failed) => failed,
            (Err((_, first)), Err((last, second))) if is_proxied => Err((last, second.and_proxied(first))),
            (Err((_, first)), Err((last, second))) => Err((last, first.and_proxied(second))),
        }
    }
}

/// Reads a body of at most `limit` bytes.
pub async fn read_body(mut response: Response, limit: usize) -> Result<Bytes, HttpError> {
    let mut body = Vec::new();
    while let Some(chunk) = response
        .chunk()
        .await
        .map_err(|error| failed(&error.without_url()))?
    {
        if body.len() + chunk.len() > limit {
            return Err(HttpError::TooLarge(limit));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body.into())
}

/// An error's message with its causes, because reqwest's own message says only that the request failed.
pub fn causes(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |&cause| cause.source()) {
        let cause = cause.to_string();
        // Some errors already quote their cause.
        if !text.ends_with(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

fn failed(error: &(dyn Error + 'static)) -> HttpError {
    HttpError::Failed(causes(error))
}
