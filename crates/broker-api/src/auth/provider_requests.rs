//! Fetches the public documents of an identity provider.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode, Uri, header};
use security::sasl::InvalidJwksError;
use security::sasl::oidc::{DiscoveryError, OidcSettings, ProviderMetadata};
use transport::http_client::{self, Authorities, HttpError, OAuthError, SendError, ServiceClient};

/// The maximum size of a document. Providers publish only a few keys.
const MAX_BYTES: usize = 1 << 20;
/// The timeout for a whole request on one route, from connecting to the last byte of the response.
const TIMEOUT: Duration = Duration::from_secs(10);

const URL_KEYS: &str = "ottla.oidc.issuer or sasl.oauthbearer.jwks.endpoint.url";

/// Why the identity provider's signing keys cannot be loaded. Clients may see the message, so it has neither the configured
/// URL nor the proxy's, which can contain passwords.
#[derive(Debug, thiserror::Error)]
pub(super) enum JwksLoadError {
    #[error("expected file:/path, or https://host/path")]
    Url,
    #[error("the JWKS file cannot be read: {0}")]
    File(#[from] std::io::Error),
    #[error("no response within {TIMEOUT:?}. Check that the provider is running, and check {URL_KEYS}")]
    Timeout,
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error("{0}. {remedy}", remedy = .0.remedy(URL_KEYS, "SSL_CERT_FILE"))]
    Unreached(SendError),
    #[error(
        "the response has HTTP status {0}{cause}. {remedy}",
        cause = .1.as_ref().map_or_default(|cause| format!(" and the error {cause}")),
        remedy = status_remedy(*.0)
    )]
    Status(StatusCode, Option<OAuthError>),
    #[error(transparent)]
    Invalid(#[from] InvalidJwksError),
    #[error(transparent)]
    Discovery(#[from] DiscoveryError),
}

impl From<SendError> for JwksLoadError {
    fn from(error: SendError) -> Self {
        if error.is_timeout() {
            return Self::Timeout;
        }
        Self::Unreached(error)
    }
}

fn status_remedy(status: StatusCode) -> String {
    match status.as_u16() {
        300..=399 => format!("Redirects are not followed, so put the final address into {URL_KEYS}"),
        401 | 403 => "Let the provider, and any firewall in front of it, serve this document to the brokers without a login".to_owned(),
        429 | 500..=599 => "Check the provider's health".to_owned(),
        _ => format!("Check {URL_KEYS}"),
    }
}

/// Accepts `http[s]://host[:port]/path`. The node's configuration decides whether plain HTTP is allowed.
pub(super) fn parse_url(url: &str) -> Result<Uri, JwksLoadError> {
    let is_web = |uri: &Uri| matches!(uri.scheme_str(), Some("http" | "https")) && uri.host().is_some();
    url.parse().ok().filter(is_web).ok_or(JwksLoadError::Url)
}

/// Fetches the provider's discovery document.
pub(super) async fn discover(oidc: &OidcSettings) -> Result<ProviderMetadata, JwksLoadError> {
    let json = download(&parse_url(&oidc.discovery_url())?).await?;
    Ok(ProviderMetadata::parse(&json, &oidc.issuer)?)
}

/// Fetches a document.
pub(super) async fn download(url: &Uri) -> Result<Bytes, JwksLoadError> {
    get(url, Authorities::default(), MAX_BYTES).await
}

async fn get(url: &Uri, authorities: Authorities, limit: usize) -> Result<Bytes, JwksLoadError> {
    let client = ServiceClient::new(authorities, TIMEOUT).await?;
    let request = client.request(Method::GET, url.to_string());
    let request = request.header(header::ACCEPT, "application/json").build();
    let mut request = request.map_err(|_| JwksLoadError::Url)?;
    // The keys are public, so a user and password in the URL are not sent.
    request.headers_mut().remove(header::AUTHORIZATION);
    let response = client.execute(request).await?;
    let status = response.status();
    let body = http_client::read_body(response, limit).await;
    if status != StatusCode::OK {
        // The URL's query can hold a key.
        let query = url.query().unwrap_or_default();
        let cause = OAuthError::parse(&body.unwrap_or_default(), &[query]);
        return Err(JwksLoadError::Status(status, cause));
    }
    Ok(body?)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rcgen::{CertifiedKey, generate_simple_self_signed};
    use rustls::ServerConfig;
    use rustls::pki_types::PrivateKeyDer;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;

    /// Starts a local server that responds to one request with `response`. Returns its URL and the certificate to trust.
    async fn serve(response: &'static str) -> (Uri, Authorities) {
        let names = vec!["localhost".to_owned()];
        let CertifiedKey { cert, signing_key } = generate_simple_self_signed(names).expect("a certificate");
        let authorities = Authorities::from_pem(&cert.pem()).expect("a certificate");
        let key = PrivateKeyDer::try_from(signing_key.serialize_der()).expect("a key");
        #[expect(deprecated, reason = "ring has no post-quantum key exchange")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = ServerConfig::builder_with_provider(provider)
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
        let url = parse_url(&format!("https://localhost:{port}/keys?a=b"));
        (url.expect("an address"), authorities)
    }

    #[tokio::test]
    async fn only_a_small_successful_response_from_a_trusted_server_is_accepted() {
        let good = "HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nkeys";
        let (url, trusted) = serve(good).await;
        assert_eq!(get(&url, trusted, 4).await.expect("a page"), "keys");
        let (url, trusted) = serve(good).await;
        assert!(matches!(
            get(&url, trusted, 3).await,
            Err(JwksLoadError::Http(HttpError::TooLarge(3)))
        ));
        let (url, _) = serve(good).await;
        let (_, others) = serve(good).await;
        assert!(matches!(
            get(&url, others, 10).await,
            Err(why) if why.to_string().contains("trusted CA. Put the certificate")
        ));
        let (url, trusted) = serve("HTTP/1.1 302 Found\r\nlocation: /\r\ncontent-length: 0\r\n\r\n").await;
        assert!(matches!(
            get(&url, trusted, 10).await,
            Err(JwksLoadError::Status(StatusCode::FOUND, None))
        ));
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_server_times_out() {
        let socket = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = parse_url(&format!("http://{}/", socket.local_addr().expect("an address")));
        let page = download(&url.expect("an address")).await;
        assert!(matches!(page, Err(JwksLoadError::Timeout)), "{page:?}");
    }

    #[test]
    fn other_schemes_are_not_fetched() {
        for other in ["ftp://x/", "/keys", "https:", ""] {
            assert!(parse_url(other).is_err(), "{other}");
        }
        assert!(parse_url("https://[::1]/keys").is_ok());
    }
}
