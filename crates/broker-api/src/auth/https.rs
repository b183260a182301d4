//! Fetches one small page over HTTPS: an identity provider's keys. The node's configuration may allow plain HTTP.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, StatusCode, Uri, header};
use http_body_util::{BodyExt, Empty, Limited};
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use rustls::crypto::CryptoProvider;
use rustls::{ClientConfig, RootCertStore};
use tokio::time::timeout;

/// The timeout for a whole HTTPS request, from connecting to the last byte of the response.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Why a page could not be fetched.
#[derive(Debug, thiserror::Error)]
pub(super) enum HttpsFetchError {
    #[error("no response within {TIMEOUT:?}")]
    Timeout,
    #[error("{0}")]
    Connection(String),
    #[error(transparent)]
    Tls(#[from] rustls::Error),
    #[error("the response has HTTP status {0}")]
    Status(StatusCode),
    #[error("the response is truncated, or larger than {0} bytes")]
    Body(usize),
}

/// A validated URL of the form `http[s]://host[:port]/path`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct HttpsUrl(Uri);

impl HttpsUrl {
    /// Returns `None` if `url` is not a valid HTTP or HTTPS URL.
    pub(super) fn parse(url: &str) -> Option<Self> {
        let uri: Uri = url.parse().ok()?;
        (matches!(uri.scheme_str(), Some("http" | "https")) && uri.host().is_some()).then_some(Self(uri))
    }
}

/// The root CA certificates that this machine trusts, or those in the file that `SSL_CERT_FILE` names.
pub(super) fn machine_roots() -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    roots
}

#[expect(deprecated, reason = "ring has no post-quantum key exchange")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Fetches a page of at most `limit` bytes. Redirects are not followed, so that keys come only from the configured URL.
pub(super) async fn get(
    url: &HttpsUrl,
    roots: RootCertStore,
    limit: usize,
) -> Result<Bytes, HttpsFetchError> {
    timeout(TIMEOUT, fetch(url, roots, limit))
        .await
        .unwrap_or(Err(HttpsFetchError::Timeout))
}

async fn fetch(url: &HttpsUrl, roots: RootCertStore, limit: usize) -> Result<Bytes, HttpsFetchError> {
    let config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let connector = HttpsConnectorBuilder::new()
        .with_tls_config(config)
        .https_or_http()
        .enable_http1()
        .build();
    let client = Client::builder(TokioExecutor::new()).build(connector);
    let request = Request::get(&url.0)
        .header(header::ACCEPT, "application/json")
        .body(Empty::<Bytes>::new())
        .expect("a parsed URL is a valid request target");
    let response = client.request(request).await.map_err(|error| {
        let causes = std::iter::successors(Some(&error as &dyn Error), |&cause| cause.source());
        HttpsFetchError::Connection(causes.map(ToString::to_string).collect::<Vec<_>>().join(": "))
    })?;
    if response.status() != StatusCode::OK {
        return Err(HttpsFetchError::Status(response.status()));
    }
    let body = Limited::new(response.into_body(), limit).collect().await;
    Ok(body.map_err(|_| HttpsFetchError::Body(limit))?.to_bytes())
}

#[cfg(test)]
mod tests {
    use rcgen::{CertifiedKey, generate_simple_self_signed};
    use rustls::ServerConfig;
    use rustls::pki_types::PrivateKeyDer;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;

    /// Starts a local server that responds to one request with `response`. Returns its URL and the root certificate to
    /// trust.
    async fn serve(response: &'static str) -> (HttpsUrl, RootCertStore) {
        let names = vec!["localhost".to_owned()];
        let CertifiedKey { cert, signing_key } = generate_simple_self_signed(names).expect("a certificate");
        let mut roots = RootCertStore::empty();
        roots.add(cert.der().clone()).expect("a certificate");
        let key = PrivateKeyDer::try_from(signing_key.serialize_der()).expect("a key");
        let config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .and_then(|config| {
                config
                    .with_no_client_auth()
                    .with_single_cert(vec![cert.der().clone()], key)
            })
            .expect("a server");
        let socket = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = socket.local_addr().expect("an address").port();
        tokio::spawn(async move {
            let (stream, _) = socket.accept().await?;
            let mut stream = TlsAcceptor::from(Arc::new(config)).accept(stream).await?;
            let mut request = [0; 1024];
            let read = stream.read(&mut request).await?;
            assert!(request[..read].starts_with(b"GET /keys?a=b HTTP/1.1\r\n"));
            stream.write_all(response.as_bytes()).await?;
            stream.shutdown().await
        });
        let url = HttpsUrl::parse(&format!("https://localhost:{port}/keys?a=b"));
        (url.expect("an address"), roots)
    }

    #[tokio::test]
    async fn only_a_small_successful_response_from_a_trusted_server_is_accepted() {
        let good = "HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nkeys";
        let (url, roots) = serve(good).await;
        assert_eq!(get(&url, roots, 10).await.expect("a page"), "keys");
        let (url, roots) = serve(good).await;
        assert!(matches!(get(&url, roots, 3).await, Err(HttpsFetchError::Body(3))));
        let (url, _) = serve(good).await;
        let (_, others) = serve(good).await;
        assert!(matches!(
            get(&url, others, 10).await,
            Err(HttpsFetchError::Connection(_))
        ));
        let (url, roots) = serve("HTTP/1.1 302 Found\r\nlocation: /\r\ncontent-length: 0\r\n\r\n").await;
        assert!(matches!(
            get(&url, roots, 10).await,
            Err(HttpsFetchError::Status(StatusCode::FOUND))
        ));
    }

    #[test]
    fn other_schemes_are_not_fetched() {
        for other in ["ftp://x/", "/keys", "https:", ""] {
            assert_eq!(HttpsUrl::parse(other), None, "{other}");
        }
        assert!(HttpsUrl::parse("https://[::1]/keys").is_some());
    }
}
