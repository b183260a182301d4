//! Keeps the pages of other sites from using a visitor's browser against gRPC, `/metrics` and `/readyz`, on every port.
//!
//! A page can make a browser send two kinds of request here. Across sites it can send a simple request, which cannot
//! have gRPC's content type. With DNS rebinding it can send any request, but only over HTTP/1.1 and under its own host
//! name, and the browser adds `Origin` to every POST. The console has its own, stricter check.

use std::net::IpAddr;

use axum::extract::Request;
use axum::http::{HeaderValue, Method, StatusCode, Version, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::origin::{AllowedHostNames, host_name, is_own_origin};

/// Rejects a request to a gRPC method if it does not look like a gRPC client's, for example a cross-site request from a
/// browser.
pub(super) async fn require_grpc(request: Request, next: Next) -> Response {
    match check_grpc(&request) {
        Ok(()) => next.run(request).await,
        Err(rejection) => rejection.into_response(),
    }
}

fn check_grpc<B>(request: &http::Request<B>) -> Result<(), (StatusCode, &'static str)> {
    let content_type = text(request, header::CONTENT_TYPE.as_str()).unwrap_or_default();
    let subtype = content_type.strip_prefix("application/grpc");
    if !subtype.is_some_and(|rest| rest.is_empty() || rest.starts_with(['+', ';'])) {
        let why = "this is a gRPC method: send Content-Type: application/grpc, or JSON to the same path below /api\n";
        return Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, why));
    }
    if request.method() != Method::POST {
        return Err((StatusCode::METHOD_NOT_ALLOWED, "a gRPC request uses POST\n"));
    }
    // A gRPC-Web proxy passes `Origin` on, over HTTP/2. Browsers use HTTP/2 only with TLS, which rules out DNS
    // rebinding.
    if request.version() != Version::HTTP_2 && request.headers().contains_key(header::ORIGIN) {
        return Err((StatusCode::FORBIDDEN, "web pages cannot call gRPC methods\n"));
    }
    Ok(())
}

/// Middleware that withholds the response body from cross-site browser requests. A health check still returns its
/// status code, because some monitors look like browsers.
pub(super) async fn guard_page(request: Request, next: Next) -> Response {
    let mut response = if !is_from_other_site(&request) {
        next.run(request).await
    } else if request.uri().path() == "/metrics" {
        let why = "a browser may read this page only under a host name that this node knows: use an IP address, \
            localhost, or a name in advertised.listeners or ottla.console.hosts\n";
        (StatusCode::FORBIDDEN, why).into_response()
    } else {
        next.run(request).await.status().into_response()
    };
    let headers = response.headers_mut();
    headers.insert(
        header::X_CONTENT_TYPE_OPTIONS,
        HeaderValue::from_static("nosniff"),
    );
    headers.insert(
        "cross-origin-resource-policy",
        HeaderValue::from_static("same-origin"),
    );
    response
}

/// Whether a browser sent the request for a page of another site, or under a host name that this node does not know.
pub fn is_from_other_site<B>(request: &http::Request<B>) -> bool {
    let authority = request.uri().authority().map(http::uri::Authority::as_str);
    let host = authority.or_else(|| text(request, "host")).unwrap_or_default();
    let has_header = |name: &str| request.headers().contains_key(name);
    if has_header("origin") && !text(request, "origin").is_some_and(|origin| is_own_origin(origin, host)) {
        return true;
    }
    let is_cross_site =
        text(request, "sec-fetch-site").is_some_and(|site| site != "same-origin" && site != "none");
    if is_cross_site && text(request, "sec-fetch-dest") != Some("document") {
        return true;
    }
    // Scrapers use service names that this node cannot know, so only a browser's host name is checked. A page can change
    // `Accept-Language`, and cannot remove it.
    let is_browser = ["origin", "sec-fetch-site", "accept-language"]
        .into_iter()
        .any(has_header)
        || text(request, "user-agent").is_some_and(|agent| agent.starts_with("Mozilla/"));
    is_browser && !host_name(host).is_some_and(|name| is_trusted_host(request, &name))
}

/// Whether this host name is safe from DNS rebinding. Public DNS cannot redirect an IP address or a name without a dot.
fn is_trusted_host<B>(request: &http::Request<B>, name: &str) -> bool {
    let names = request
        .extensions()
        .get::<AllowedHostNames>()
        .cloned()
        .unwrap_or_default();
    !name.contains('.') || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok() || names.has(name)
}

fn text<'a, B>(request: &'a http::Request<B>, name: &str) -> Option<&'a str> {
    request.headers().get(name)?.to_str().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(method: &str, version: Version, headers: &[(&str, &str)]) -> http::Request<()> {
        let names = AllowedHostNames::new(["kafka-1.example".to_owned()]);
        let builder = http::Request::builder()
            .method(method)
            .version(version)
            .extension(names);
        let builder = headers
            .iter()
            .fold(builder, |builder, (name, value)| builder.header(*name, *value));
        builder.body(()).expect("a request")
    }

    #[test]
    fn only_requests_from_grpc_clients_reach_a_method() {
        let (grpc, origin) = (
            ("content-type", "application/grpc"),
            ("origin", "http://pages.example"),
        );
        let accepts = |method, version, headers: &[_]| check_grpc(&request(method, version, headers)).is_ok();
        assert!(accepts("POST", Version::HTTP_2, &[grpc]));
        assert!(accepts(
            "POST",
            Version::HTTP_2,
            &[("content-type", "application/grpc+proto"), origin]
        ));
        assert!(accepts("POST", Version::HTTP_11, &[grpc]));
        assert!(
            !accepts("POST", Version::HTTP_11, &[grpc, origin]),
            "DNS rebinding"
        );
        assert!(!accepts("GET", Version::HTTP_11, &[grpc]), "a GET has no Origin");
        assert!(!accepts("POST", Version::HTTP_2, &[]));
        for simple in [
            "text/plain",
            "text/plain; application/grpc",
            "multipart/form-data",
            "application/grpc-web",
        ] {
            assert!(
                !accepts("POST", Version::HTTP_2, &[("content-type", simple)]),
                "{simple}"
            );
        }
    }

    #[test]
    fn pages_are_served_to_scrapers_and_direct_browser_requests() {
        let is_foreign = |headers: &[_]| is_from_other_site(&request("GET", Version::HTTP_11, headers));
        let browser = ("accept-language", "");
        assert!(!is_foreign(&[
            ("host", "ottla.metrics.svc:9092"),
            ("user-agent", "Prometheus/3.0")
        ]));
        for host in [
            "localhost:9092",
            "10.0.0.5:9092",
            "[::1]:9092",
            "broker-1:9092",
            "kafka-1.example",
        ] {
            assert!(!is_foreign(&[("host", host), browser]), "{host}");
        }
        let (host, cross_site) = (("host", "localhost:9092"), ("sec-fetch-site", "cross-site"));
        assert!(
            !is_foreign(&[host, cross_site, ("sec-fetch-dest", "document")]),
            "a link"
        );
        assert!(is_foreign(&[host, cross_site, ("sec-fetch-dest", "script")]));
        assert!(is_foreign(&[host, ("origin", "http://localhost:3000")]));
        assert!(
            is_foreign(&[("host", "pages.example:9092"), browser]),
            "DNS rebinding"
        );
    }
}
