//! The rule for proxies: a request goes directly, and through the environment's proxy only if that fails.
//!
//! The direct route comes first, because a proxy that was set for one service often cannot reach the others. Only `https:`
//! requests use a proxy, because it could read and change the others, such as the credentials from a cloud's local endpoint.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use http::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long requests for a server start with the proxy, before one of them tries the direct route again.
const DIRECT_RETRY_INTERVAL: Duration = Duration::from_mins(10);
/// The most servers that are remembered. A provider's discovery document can name any.
const MAX_SERVERS: usize = 256;

/// The proxy of `HTTPS_PROXY` or `ALL_PROXY`, and the servers that need it.
#[derive(Debug)]
pub(super) struct Proxies {
    matcher: Matcher,
    proxy: Intercept,
    /// When the direct route was last tried, for each host and port that only the proxy has reached.
    proxied_since: Mutex<HashMap<String, Instant>>,
}

impl Proxies {
    /// All clients share it, because some live for only one request.
    pub(super) fn of_process() -> Option<Arc<Self>> {
        static PROXIES: LazyLock<Option<Arc<Proxies>>> = LazyLock::new(|| Proxies::new(Matcher::from_env()));
        PROXIES.clone()
    }

    /// Returns `None` if `matcher` has no proxy for `https:` URLs.
    pub(super) fn new(matcher: Matcher) -> Option<Arc<Self>> {
        // The matcher shows its proxy only for a URL. `NO_PROXY` has no reason to list a name that cannot exist.
        let proxy = matcher.intercept(&Uri::from_static("https://any.invalid/"))?;
        Some(Arc::new(Self {
            matcher,
            proxy,
            proxied_since: Mutex::default(),
        }))
    }

    pub(super) fn for_reqwest(&self) -> reqwest::Result<reqwest::Proxy> {
        let proxy = reqwest::Proxy::https(self.proxy.uri().to_string())?;
        Ok(match self.proxy.basic_auth() {
            Some(login) => proxy.custom_http_auth(login.clone()),
            None => proxy,
        })
    }

    /// Whether a request for `url` may use the proxy.
    pub(super) fn serve(&self, url: &Uri) -> bool {
        // A proxy on another machine would take a local address for its own.
        url.scheme_str() == Some("https")
            && (!is_local(url) || is_local(self.proxy.uri()))
            && self.matcher.intercept(url).is_some()
    }

    /// Whether the next request for `url` tries the proxy first.
    pub(super) fn starts_with_proxy(&self, url: &Uri) -> bool {
        let mut servers = self.proxied_since.lock();
        let Some(since) = servers.get_mut(&server(url)) else {
            return false;
        };
        let is_recent = since.elapsed() < DIRECT_RETRY_INTERVAL;
        if !is_recent {
            *since = Instant::now();
        }
        is_recent
    }

    /// Notes the route on which a server has responded.
    pub(super) fn remember(&self, url: &Uri, is_proxied: bool) {
        let (mut servers, server) = (self.proxied_since.lock(), server(url));
        if !is_proxied {
            if servers.remove(&server).is_some() {
                tracing::info!("requests for {server} no longer use the proxy");
            }
        } else if servers.len() < MAX_SERVERS && servers.insert(server.clone(), Instant::now()).is_none() {
            tracing::info!("requests for {server} use the proxy, because a direct request has failed");
        }
    }
}

/// The host and port, without a user or password.
fn server(url: &Uri) -> String {
    let (host, port) = (url.host().unwrap_or_default(), url.port_u16().unwrap_or(443));
    format!("{host}:{port}")
}

/// Whether the URL has a loopback or link-local host.
fn is_local(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default();
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    match address.map(|address| address.to_canonical()) {
        Ok(IpAddr::V4(address)) => address.is_loopback() || address.is_link_local(),
        Ok(IpAddr::V6(address)) => address.is_loopback() || address.is_unicast_link_local(),
        Err(_) => {
            let last_label = host.trim_end_matches('.').rsplit('.').next();
            last_label.is_some_and(|label| label.eq_ignore_ascii_case("localhost"))
        }
    }
}

/// These tests only decide, and send nothing.
#[cfg(test)]
mod tests {
    use super::*;

    fn proxies() -> Arc<Proxies> {
        let matcher = Matcher::builder()
            .all("http://proxy.example:3128")
            .no("inside.example");
        Proxies::new(matcher.build_lossy()).unwrap()
    }

    #[test]
    fn only_https_requests_for_other_machines_outside_no_proxy_may_use_the_proxy() {
        for (url, expected) in [
            ("https://idp.example/keys", true),
            ("https://192.0.2.1/keys", true),
            ("http://idp.example/keys", false),
            ("https://idp.inside.example/keys", false),
            ("https://localhost:9000/", false),
            ("https://127.0.0.2/", false),
            ("https://[::1]/", false),
            ("https://169.254.0.1/", false),
        ] {
            assert_eq!(proxies().serve(&url.parse().unwrap()), expected, "{url}");
        }
        assert!(Proxies::new(Matcher::builder().http("http://proxy.example").build_lossy()).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn one_request_in_an_interval_tries_the_direct_route_again() {
        let (proxies, url) = (proxies(), Uri::from_static("https://store.example/a"));
        assert!(!proxies.starts_with_proxy(&url));
        proxies.remember(&url, true);
        assert!(proxies.starts_with_proxy(&Uri::from_static("https://store.example:443/b")));
        assert!(!proxies.starts_with_proxy(&Uri::from_static("https://idp.example/a")));
        tokio::time::advance(DIRECT_RETRY_INTERVAL).await;
        assert!(!proxies.starts_with_proxy(&url));
        assert!(proxies.starts_with_proxy(&url));
        proxies.remember(&url, false);
        assert!(!proxies.starts_with_proxy(&url));
    }
}
