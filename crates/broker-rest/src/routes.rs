//! Checks an HTTP request's origin and headers, and passes it to its route.

use std::borrow::Cow;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, any};
use broker::clients::caller::Caller;
use broker::metric_names;
use broker::service::CallerScopedBrokerService;
use broker_api::console::ConsoleRights;
use broker_api::schema_registry::BROWSER_HEADERS;
use bytes::Bytes;
use percent_encoding::percent_decode_str;
use protocol::grpc::v1::RestForwardRequest;
use server::http::is_from_other_site;
use server::http::origin::AllowedHostNames;

use crate::body::{self, BodyReader};
use crate::error::{self, RestError, RestErrorCode, RestResult};
use crate::fields::to_json;
use crate::media::{self, EmbeddedFormat};
use crate::{RestProxy, catalog, consumers, produce, topics};

/// `/kafka/v3` is Confluent Cloud's path for `/v3`.
const ROOTS: [&str; 5] = ["/topics", "/brokers", "/consumers", "/v3", "/kafka/v3"];

/// The API on one listener.
#[derive(Debug)]
pub struct RestListener {
    /// The state that all listeners share.
    pub proxy: Arc<RestProxy>,
    /// The listener's name.
    pub name: Arc<str>,
    /// Whether the listener uses TLS.
    pub has_tls: bool,
    /// A web page gets no more access than the console has.
    pub rights: ConsoleRights,
    /// The host names that browsers may use for this broker.
    pub host_names: AllowedHostNames,
}

fn mount(roots: &[&str], handler: MethodRouter) -> Router {
    let paths = roots
        .iter()
        .flat_map(|root| ["", "/", "/{*rest}"].map(|rest| format!("{root}{rest}")));
    paths.fold(Router::new(), |routes, path| routes.route(&path, handler.clone()))
}

/// The routes while the log directories are being opened. Clients would take a 404 to mean that their topic does not exist.
pub fn unavailable_routes() -> Router {
    let proxy = any(|| async { failure(media::JSON, &error::starting()) });
    let tables = any(|| async { catalog::CatalogError::from(error::starting()).into_response() });
    mount(&ROOTS, proxy).merge(mount(&[catalog::ROOT], tables))
}

pub(crate) fn response(status: StatusCode, media_type: &str, body: Body) -> Response {
    (
        status,
        [(header::CONTENT_TYPE, media_type)],
        BROWSER_HEADERS,
        body,
    )
        .into_response()
}

fn failure(media_type: &str, error: &RestError) -> Response {
    response(error.status(), media_type, to_json(error).into())
}

/// The decoded value of a query's first parameter with this name.
pub(crate) fn query_value<'a>(query: &'a str, name: &str) -> Option<Cow<'a, str>> {
    form_urlencoded::parse(query.as_bytes()).find_map(|(key, value)| (key == name).then_some(value))
}

fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers
        .get(name)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default()
}

async fn handle(
    State(listener): State<Arc<RestListener>>,
    ConnectInfo(address): ConnectInfo<SocketAddr>,
    request: Request,
) -> Response {
    let (began, path) = (Instant::now(), request.uri().path());
    let name = match request.method().as_str() {
        _ if path.starts_with("/consumers") => "Rest.Consumer",
        "POST" => "Rest.Produce",
        _ => "Rest.Metadata",
    };
    let media_type = match media::negotiate(header_text(request.headers(), "accept")) {
        Ok(_) if path.starts_with("/v3") || path.starts_with("/kafka") => media::JSON,
        Ok(media_type) => media_type,
        Err(error) => return failure(media::JSON, &error),
    };
    let served = listener.serve(address, request, media_type).await;
    count_request(name, began);
    served.unwrap_or_else(|error| failure(media_type, &error))
}

pub(crate) fn count_request(name: &'static str, began: Instant) {
    metrics::counter!(metric_names::REQUESTS, "request" => name).increment(1);
    metrics::histogram!(metric_names::REQUEST_SECONDS, "request" => name)
        .record(began.elapsed().as_secs_f64());
}

impl RestListener {
    /// The HTTP routes of the API and of the Iceberg catalog. The listener adds authentication.
    pub fn router(self) -> Router {
        let listener = Arc::new(self);
        let tables = any(catalog::handle).with_state(Arc::clone(&listener));
        mount(&ROOTS, any(handle).with_state(listener)).merge(mount(&[catalog::ROOT], tables))
    }

    pub(crate) fn check_browser(
        &self,
        address: SocketAddr,
        request: &mut Request,
        api: &str,
    ) -> RestResult<()> {
        let is_read = request.method().is_safe();
        let has = |name: &str| request.headers().contains_key(name);
        // Node.js resembles a browser. But a browser adds `Origin` to every change, and sends all `Sec-Fetch` headers or none.
        if !has("origin") && (!is_read || (has("sec-fetch-mode") && !has("sec-fetch-site"))) {
            return Ok(());
        }
        request.extensions_mut().insert(self.host_names.clone());
        let headers = request.headers();
        let site = header_text(headers, "sec-fetch-site");
        let is_browser = !site.is_empty()
            || (headers.contains_key(header::ACCEPT_LANGUAGE)
                && header_text(headers, "user-agent").starts_with("Mozilla/"));
        // A GET moves a consumer's position, and any page can cause one with a link or an image.
        let is_consuming_page = is_browser && request.uri().path().starts_with("/consumers");
        if is_from_other_site(request) || (is_consuming_page && site != "same-origin") {
            return Err(RestErrorCode::Forbidden.error(format!(
                "Pages of other sites cannot call {api}. A client that sends a browser's headers must use an IP \
                 address, localhost, or a name in advertised.listeners or ottla.console.hosts."
            )));
        }
        if (!is_read || is_consuming_page) && !self.rights.allows_changes(address.ip(), headers) {
            return Err(RestErrorCode::Forbidden.error(
                "Browsers have read-only access here. Changes need ottla.console.access=full, and either ACLs \
                 (authorizer.class.name) or a browser on the broker's own machine.",
            ));
        }
        Ok(())
    }

    /// The scheme and the host under which the client reached the API, which may be a load balancer's.
    fn base_url(&self, uri: &Uri, headers: &HeaderMap) -> String {
        let scheme = match header_text(headers, "x-forwarded-proto") {
            scheme @ ("http" | "https") => scheme,
            _ if self.has_tls => "https",
            _ => "http",
        };
        let host = uri
            .authority()
            .cloned()
            .or_else(|| header_text(headers, "host").parse::<Authority>().ok());
        host.map_or_default(|host| format!("{scheme}://{host}"))
    }

    async fn serve(
        &self,
        address: SocketAddr,
        mut request: Request,
        media_type: &'static str,
    ) -> RestResult<Response> {
        let proxy = &self.proxy;
        let memory = &proxy.broker.memory;
        let max_bytes = if request.uri().path().starts_with("/consumers") {
            consumers::REQUEST_BYTES
        } else {
            produce::REQUEST_BYTES
        };
        let mut reader = BodyReader::new(std::mem::take(request.body_mut()), max_bytes, memory);
        self.check_browser(address, &mut request, "the REST Proxy API")?;
        proxy.check_enabled()?;
        let (method, uri) = (request.method().clone(), request.uri().clone());
        let request = tonic::Request::from_http(request);
        let caller = Caller::over_grpc(&request, &self.name);
        let service = CallerScopedBrokerService::new(Arc::clone(&proxy.broker), caller.clone());
        let headers = request.into_parts().0.into_headers();
        let segments = decode_path(uri.path())?;
        let path: Vec<&str> = segments.iter().map(|segment| &**segment).collect();
        match (method.as_str(), &path[..]) {
            ("POST", ["topics", topic] | ["topics", topic, "partitions", _]) => {
                let partition = path
                    .get(3)
                    .map(|text| topics::parse_partition(text))
                    .transpose()?;
                let format = body_format(&headers)?;
                produce::wait_for_quota(&service).await?;
                let (body, held) = reader.into_bytes().await?;
                let (status, body) =
                    produce::v2::serve(proxy, &service, topic, partition, format, body).await?;
                Ok(self.respond(status, media_type, held.count(body), || ()))
            }
            ("POST", ["v3", "clusters", _, "topics", topic, "records"]) => {
                body_format(&headers)?;
                produce::wait_for_quota(&service).await?;
                // Many clients and proxies cannot send any more once a response has begun.
                if reader.is_known_to_fit() {
                    reader.read_to_end().await?;
                    if reader.buffer.is_empty() {
                        return Err(
                            RestErrorCode::BadRequest.error("The request's body needs at least one record.")
                        );
                    }
                } else if headers.contains_key(header::EXPECT) {
                    reader.read_more().await?;
                }
                Ok(response(
                    StatusCode::OK,
                    media_type,
                    produce::stream::start(Arc::clone(proxy), service, topic, reader),
                ))
            }
            (method, ["consumers", group, rest @ ..]) => {
                let (body, _held) = reader.into_bytes().await?;
                if !body.is_empty() {
                    body_format(&headers)?;
                }
                let delivery = proxy.deliveries.begin();
                let request = RestForwardRequest {
                    hello: None,
                    principal: caller.connection.identity.to_string(),
                    token_claims: caller.connection.group_source.claims().map(str::to_owned),
                    mechanism: caller
                        .connection
                        .mechanism
                        .map_or("", security::LoginMechanism::name)
                        .to_owned(),
                    address: address.to_string(),
                    listener: self.name.to_string(),
                    // The group stores it with the member.
                    client_id: format!("{:.1000}", caller.client_id.as_str()),
                    method: method.to_owned(),
                    group_id: (*group).to_owned(),
                    path: rest.iter().map(|&segment| segment.to_owned()).collect(),
                    query: uri.query().unwrap_or_default().to_owned(),
                    accept: header_text(&headers, "accept").to_owned(),
                    body,
                    base_url: self.base_url(&uri, &headers),
                    delivery_id: delivery.id,
                };
                let forwarded = Box::pin(consumers::forward(proxy, &service, request));
                let reply = proxy
                    .stop
                    .run_until_cancelled(forwarded)
                    .await
                    .ok_or_else(error::stopping)??;
                let status =
                    StatusCode::from_u16(reply.status as u16).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
                let media_type = if reply.media_type.is_empty() || media_type == media::JSON {
                    media_type
                } else {
                    &reply.media_type
                };
                let has_records = reply.has_records;
                Ok(self.respond(status, media_type, reply.body, move || {
                    if has_records {
                        delivery.complete();
                    }
                }))
            }
            ("GET" | "HEAD", path) => {
                let body = to_json(&topics::describe(&service, path, &self.base_url(&uri, &headers)).await?);
                Ok(self.respond(StatusCode::OK, media_type, body::counted(memory, body)?, || ()))
            }
            (method, ["topics" | "brokers", ..]) => Err(error::wrong_method(method)),
            _ => Err(error::unknown_route()),
        }
    }

    pub(crate) fn respond(
        &self,
        status: StatusCode,
        media_type: &str,
        bytes: Bytes,
        on_sent: impl FnOnce() + Send + 'static,
    ) -> Response {
        if status == StatusCode::NO_CONTENT {
            return (status, BROWSER_HEADERS).into_response();
        }
        let length = bytes.len();
        let mut response = response(
            status,
            media_type,
            body::send(bytes, &self.proxy.broker.memory, on_sent),
        );
        // The length tells a client that a body was cut off.
        response
            .headers_mut()
            .insert(header::CONTENT_LENGTH, length.into());
        response
    }
}

pub(crate) fn decode_path(path: &str) -> RestResult<Vec<Cow<'_, str>>> {
    let segments = path
        .strip_prefix("/kafka")
        .unwrap_or(path)
        .split('/')
        .filter(|segment| !segment.is_empty());
    let decoded: Result<_, _> = segments
        .map(|segment| percent_decode_str(segment).decode_utf8())
        .collect();
    decoded.map_err(|_| RestErrorCode::BadRequest.error("The URL is not UTF-8."))
}

fn body_format(headers: &HeaderMap) -> RestResult<EmbeddedFormat> {
    // Some clients put the character set into this header.
    let encoding = header_text(headers, "content-encoding");
    if !["", "identity", "utf-8"]
        .iter()
        .any(|plain| plain.eq_ignore_ascii_case(encoding))
    {
        return Err(RestErrorCode::UnsupportedMediaType.error(format!(
            "The Content-Encoding {encoding:?} is not supported. Send the body uncompressed."
        )));
    }
    EmbeddedFormat::of_content_type(header_text(headers, "content-type"))
}
