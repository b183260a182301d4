//! What a listener with single sign-on serves before a login: the console's static files, and where to sign in.
//!
//! The browser and the command line obtain tokens from the provider themselves, so brokers keep no session.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::extract::Request;
use axum::http::{Method, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use protocol::Backoff;
use reqwest::Url;
use security::sasl::SaslSettings;
use security::sasl::oidc::{LOGIN_PATH, OidcSettings};
use serde_json::json;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::provider_requests::discover;

const FIRST_RETRY: Duration = Duration::from_secs(5);
const REFRESH: Duration = Duration::from_secs(600);

/// The provider's origins, as a source list for the Content Security Policy of the console's page.
#[derive(Clone, Debug)]
pub(crate) struct ProviderOrigins(pub(crate) String);

impl ProviderOrigins {
    fn of<'a>(urls: impl IntoIterator<Item = &'a str>) -> Self {
        // A URL's host may contain characters that have a meaning in a policy, such as `;` and `*`.
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b":/.-_[]".contains(&byte);
        let origins: BTreeSet<String> = urls
            .into_iter()
            .filter_map(|url| Some(Url::parse(url).ok()?.origin().ascii_serialization()))
            .filter(|origin| origin.bytes().all(is_plain))
            .collect();
        Self(origins.into_iter().collect::<Vec<_>>().join(" "))
    }
}

/// The pages of one listener that need no login.
#[derive(Debug)]
pub(super) struct SignInPages {
    login_json: String,
    origins: watch::Receiver<ProviderOrigins>,
    _task: AbortOnDropHandle<()>,
}

impl SignInPages {
    /// Returns `None` for a listener without single sign-on. Neither this call nor a page waits for the provider.
    pub(super) fn new(settings: &SaslSettings) -> Option<Self> {
        let oidc = settings.oauth.as_ref()?.oidc.as_ref()?;
        let mut login = json!(oidc);
        login["passwords"] = super::web::takes_passwords(&settings.mechanisms).into();
        let (sender, origins) = watch::channel(ProviderOrigins::of([oidc.issuer.as_str()]));
        Some(Self {
            login_json: login.to_string(),
            origins,
            _task: AbortOnDropHandle::new(supervision::spawn_optional(
                "sign-in origins",
                refresh_origins(oidc.clone(), sender),
            )),
        })
    }

    /// Serves a request for which [`is_public`] holds.
    pub(super) async fn serve(&self, mut request: Request, next: Next) -> Response {
        // It is not a route of the console, because `ottla login` also needs it if the console is disabled.
        if request.uri().path() == LOGIN_PATH {
            let headers = [
                (header::CONTENT_TYPE, "application/json"),
                (header::CACHE_CONTROL, "no-store"),
                (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            ];
            return (headers, self.login_json.clone()).into_response();
        }
        let origins = self.origins.borrow().clone();
        request.extensions_mut().insert(origins);
        next.run(request).await
    }
}

/// Whether a client needs this page in order to sign in.
pub(super) fn is_public(method: &Method, path: &str) -> bool {
    let is_file = path
        .strip_prefix("/console/")
        .is_some_and(|name| !name.contains('/'));
    [Method::GET, Method::HEAD].contains(method) && (path == "/" || path == LOGIN_PATH || is_file)
}

/// Some providers have their endpoints on another host than their issuer.
async fn refresh_origins(oidc: OidcSettings, origins: watch::Sender<ProviderOrigins>) {
    let mut pauses = Backoff::new(FIRST_RETRY, REFRESH);
    loop {
        match discover(&oidc).await {
            Ok(provider) => {
                origins.send_replace(ProviderOrigins::of(
                    provider.endpoints().chain([oidc.issuer.as_str()]),
                ));
                pauses = Backoff::new(REFRESH, REFRESH);
            }
            Err(error) => {
                let url = oidc.discovery_url();
                tracing::warn!(url, %error, "the discovery document of the identity provider cannot be read");
            }
        }
        tokio::time::sleep(pauses.advance()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reads_of_static_pages_are_public() {
        for path in ["/", "/console/main.js", "/api/login"] {
            assert!(is_public(&Method::GET, path), "{path}");
            assert!(!is_public(&Method::POST, path), "{path}");
        }
        for path in ["/api/session", "/api/login/x", "/console/../metrics", "/subjects"] {
            assert!(!is_public(&Method::GET, path), "{path}");
        }
    }

    #[test]
    fn a_provider_adds_only_origins_to_the_policy() {
        let urls = [
            "https://a/x",
            "https://a/y",
            "https://b:8443/",
            "https://c;sandbox/",
            "https://*/",
        ];
        assert_eq!(ProviderOrigins::of(urls).0, "https://a https://b:8443");
    }
}
