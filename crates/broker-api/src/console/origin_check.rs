//! The console's origin check: only pages served by this broker may call it.
//!
//! Any web page can make a browser call a port on the browser's machine or network, but it cannot forge these headers:
//!
//! - `Host` is the name that the browser resolved. An attacker's DNS can point a name at this broker but cannot change
//!   the header.
//! - `Origin` identifies the calling page.
//! - A custom header on a cross-site request requires a CORS preflight, which this server never grants.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use server::http::origin::{AllowedHostNames, host_name, is_own_origin};

use super::Console;
use super::failure::ConsoleApiError;
use crate::auth::ProviderOrigins;

/// The custom header that every POST to the console's API must carry. A page from another site cannot send it without a
/// CORS preflight.
const CONSOLE: HeaderName = HeaderName::from_static("ottla-console");
/// The header in which a browser reports the calling page's relation to this origin.
const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// The Content Security Policy. It ends with `connect-src`, so that an identity provider's origins can be appended.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; base-uri 'none'; \
    form-action 'none'; frame-ancestors 'none'; connect-src 'self'";

/// Security headers for every response. They forbid loading from other origins, MIME sniffing and framing.
const HEADERS: [(HeaderName, &str); 5] = [
    (header::CONTENT_SECURITY_POLICY, POLICY),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "no-referrer"),
    (
        HeaderName::from_static("cross-origin-resource-policy"),
        "same-origin",
    ),
    (
        HeaderName::from_static("cross-origin-opener-policy"),
        "same-origin",
    ),
];

/// Middleware that applies the origin check and adds the security headers.
pub(super) async fn enter(State(console): State<Arc<Console>>, request: Request, next: Next) -> Response {
    let rejection = reject(&console.names, &request);
    let sign_in_policy = request
        .extensions()
        .get::<ProviderOrigins>()
        .and_then(|origins| HeaderValue::from_str(&format!("{POLICY} {}", origins.0)).ok());
    let mut response = match rejection {
        Some(why) => ConsoleApiError::forbidden(why).into_response(),
        None => next.run(request).await,
    };
    let headers = response.headers_mut();
    for (name, value) in HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    if let Some(policy) = sign_in_policy {
        headers.insert(header::CONTENT_SECURITY_POLICY, policy);
    }
    headers
        .entry(header::CACHE_CONTROL)
        .or_insert(HeaderValue::from_static("no-store"));
    response
}

/// The reason for rejecting a request, if any.
fn reject<B>(names: &AllowedHostNames, request: &http::Request<B>) -> Option<String> {
    let headers = request.headers();
    // HTTP/2 carries the host in the URI's authority.
    let authority = request.uri().authority().map(ToString::to_string);
    let Some(host) = authority.or_else(|| text(headers, &header::HOST)) else {
        return Some("the request has no valid Host header".to_owned());
    };
    if !host_name(&host).is_some_and(|name| names.has(&name)) {
        return Some(format!(
            "the host name {host:?} is not known to this broker: add it to ottla.console.hosts, or use a name \
             from advertised.listeners"
        ));
    }
    // A browser may keep the `Origin` of an identity provider's login form when it is redirected to the static page.
    if request.method() == Method::GET
        && request.uri().path() == "/"
        && headers
            .get("sec-fetch-mode")
            .is_some_and(|mode| mode == "navigate")
    {
        return None;
    }
    if let Some(origin) = text(headers, &header::ORIGIN)
        && !is_own_origin(&origin, &host)
    {
        return Some(format!("cross-origin request from {origin:?} rejected"));
    }
    let is_call = request.uri().path().starts_with("/api/");
    if is_call && text(headers, &FETCH_SITE).is_some_and(|site| site != "same-origin" && site != "none") {
        return Some("cross-site request rejected".to_owned());
    }
    if request.method() != Method::POST {
        return None;
    }
    if text(headers, &CONSOLE).is_none_or(|value| value != "1") {
        return Some("the request has no header `Ottla-Console: 1`".to_owned());
    }
    let media_type = text(headers, &header::CONTENT_TYPE).unwrap_or_default();
    let media_type = media_type.split(';').next().unwrap_or_default().trim();
    if media_type.eq_ignore_ascii_case("application/json") {
        None
    } else {
        Some("the request has no header `Content-Type: application/json`".to_owned())
    }
}

fn text(headers: &HeaderMap, name: &HeaderName) -> Option<String> {
    let value = headers.get(name)?;
    Some(String::from_utf8_lossy(value.as_bytes()).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(method: &str, uri: &str, headers: &[(&str, &str)]) -> Option<String> {
        let names =
            AllowedHostNames::new(["Kafka-1.example".to_owned(), "10.0.0.5".to_owned(), String::new()]);
        let mut request = http::Request::builder().method(method).uri(uri);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        reject(&names, &request.body(()).expect("a request"))
    }

    #[test]
    fn an_identity_provider_may_redirect_only_to_the_page() {
        let headers = [
            ("host", "localhost"),
            ("origin", "null"),
            ("sec-fetch-mode", "navigate"),
        ];
        assert_eq!(refused("GET", "/?code=a&state=b", &headers), None);
        assert!(refused("GET", "/api/record", &headers).is_some());
    }

    #[test]
    fn only_known_host_names_are_accepted() {
        for host in [
            "localhost:9092",
            "LOCALHOST",
            "a.localhost:1",
            "127.0.0.1:9092",
            "127.8.8.8",
            "[::1]:9092",
            "kafka-1.example:9092",
            "kafka-1.example.",
            "10.0.0.5:80",
        ] {
            assert_eq!(refused("GET", "/", &[("host", host)]), None, "{host}");
        }
        for host in [
            "evil.example",
            "10.0.0.6:9092",
            "localhost.evil.example",
            "",
            ":9092",
            "localhost:x",
            "127.0.0.1.evil.example:9092",
            "[::2]:9092",
        ] {
            assert!(refused("GET", "/", &[("host", host)]).is_some(), "{host}");
        }
        assert!(refused("GET", "/", &[]).is_some());
        assert!(refused("GET", "http://evil.example/", &[("host", "localhost")]).is_some());
    }

    #[test]
    fn cross_site_requests_are_rejected() {
        let host = ("host", "localhost:9092");
        for (origin, let_in) in [
            ("http://localhost:9092", true),
            ("http://LocalHost:9092", true),
            ("https://localhost:9092", true),
            ("http://localhost:3000", false),
            ("http://localhost", false),
            ("http://evil.example:9092", false),
            ("http://127.0.0.1:9092", false),
            ("file://localhost:9092", false),
            ("null", false),
            ("", false),
        ] {
            let rejection = refused("GET", "/api/session", &[host, ("origin", origin)]);
            assert_eq!(rejection.is_none(), let_in, "{origin}");
        }
        let behind_a_proxy = [("host", "kafka-1.example"), ("origin", "https://kafka-1.example")];
        assert_eq!(refused("GET", "/", &behind_a_proxy), None);
        for (site, let_in) in [
            ("same-origin", true),
            ("none", true),
            ("same-site", false),
            ("cross-site", false),
        ] {
            let rejection = refused("GET", "/api/record", &[host, ("sec-fetch-site", site)]);
            assert_eq!(rejection.is_none(), let_in, "{site}");
        }
        assert_eq!(
            refused("GET", "/", &[host, ("sec-fetch-site", "cross-site")]),
            None,
            "a link to the page"
        );
    }

    #[test]
    fn api_calls_need_the_console_header_and_a_json_content_type() {
        let host = ("host", "localhost:9092");
        let (json, ours) = (
            ("content-type", "application/json; charset=utf-8"),
            ("ottla-console", "1"),
        );
        assert_eq!(refused("POST", "/api/a/b", &[host, json, ours]), None);
        assert!(refused("POST", "/api/a/b", &[host, json]).is_some());
        assert!(refused("POST", "/api/a/b", &[host, ours]).is_some());
        assert!(refused("POST", "/api/a/b", &[host, ours, ("content-type", "text/plain")]).is_some());
    }
}
