//! The schema registry's REST API on a client listener. The routes and their meaning are in [`schemas::rest`].
//!
//! Serializers cannot send the console's custom header, and reach a broker under any service name. So only browsers are
//! checked: a page must come from this broker, under a name that it knows, and gets no more access than the console has.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, any, get};
use bytes::Bytes;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Body as _;
use schemas::limits::REQUEST_BYTES;
use schemas::rest::{MEDIA_TYPE, ROUTE_ROOTS};
use schemas::{RegistryError, RegistryErrorCode};
use server::http::is_from_other_site;
use server::http::origin::AllowedHostNames;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use super::console::ConsoleRights;
use crate::audit::read_only_console;
use broker::audit::Interface;
use broker::clients::caller::Caller;
use broker::context::BrokerContext;
use broker::service::CallerScopedBrokerService;
use broker::service::schemas::RawSchemaRequest;

/// The media types of a request's body. A page of another site cannot send any of them without a CORS preflight.
const BODY_TYPES: [&str; 4] = [
    MEDIA_TYPE,
    "application/vnd.schemaregistry+json",
    "application/json",
    "application/octet-stream",
];
/// The largest body that needs no permit, so that large uploads cannot hold up ordinary requests.
const SMALL_BODY_BYTES: u64 = 64 << 10;
/// The most requests with a larger body that one listener serves at a time.
const LARGE_BODIES: usize = 16;
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// The headers that keep a browser from running or embedding a response. A schema is text that a client chose.
pub const BROWSER_HEADERS: [(HeaderName, &str); 4] = [
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; frame-ancestors 'none'",
    ),
    (
        HeaderName::from_static("cross-origin-resource-policy"),
        "same-origin",
    ),
    (header::CACHE_CONTROL, "no-store"),
];

/// The registry's REST API on one listener.
#[derive(Debug)]
pub struct SchemaRegistryApi {
    broker: Arc<BrokerContext>,
    listener: Arc<str>,
    rights: ConsoleRights,
    names: AllowedHostNames,
    large_bodies: Semaphore,
}

impl SchemaRegistryApi {
    pub fn new(
        broker: Arc<BrokerContext>,
        listener: &str,
        rights: ConsoleRights,
        names: AllowedHostNames,
    ) -> Self {
        Self {
            broker,
            listener: listener.into(),
            rights,
            names,
            large_bodies: Semaphore::new(LARGE_BODIES),
        }
    }

    /// Adds the registry's routes to the console's. Both use `/`, where a request for JSON is the registry's.
    pub fn beside(self, console: Router) -> Router {
        let console = if console.has_routes() {
            console
        } else {
            console.route("/", get(StatusCode::NOT_FOUND))
        };
        console
            .layer(from_fn(answer_root))
            .merge(routes(any(handle).with_state(Arc::new(self))))
    }

    async fn serve(&self, address: SocketAddr, mut request: Request) -> Result<Vec<u8>, RegistryError> {
        request.extensions_mut().insert(self.names.clone());
        if is_from_other_site(&request) {
            return Err(RegistryErrorCode::Forbidden.error(
                "Pages of other sites cannot call the schema registry. A browser must use an IP address, localhost, or a \
                 name in advertised.listeners or ottla.console.hosts.",
            ));
        }
        let (parts, body) = request.into_parts();
        let (body, _permit) = self.read_body(&parts.headers, body).await?;
        let is_read_only = parts.headers.contains_key(header::ORIGIN)
            && !self.rights.allows_changes(address.ip(), &parts.headers);
        let raw = RawSchemaRequest {
            method: if parts.method == http::Method::HEAD {
                "GET"
            } else {
                parts.method.as_str()
            }
            .to_owned(),
            target: parts.uri.path_and_query().map_or_default(ToString::to_string),
            body,
        };
        let caller = Caller::over_grpc(
            &tonic::Request::from_http(http::Request::from_parts(parts, ())),
            &self.listener,
        );
        let service = CallerScopedBrokerService::new(Arc::clone(&self.broker), caller);
        let request = service.parse_schema_request(&raw).await?;
        if is_read_only && let Some(audit) = service.begin_schema_audit(Interface::Registry, &request, &raw) {
            audit.finish(read_only_console());
            return Err(RegistryErrorCode::Forbidden.error(
                "The console is read-only here. Changes need ottla.console.access=full, and either ACLs \
                 (authorizer.class.name) or a browser on the broker's own machine.",
            ));
        }
        service
            .serve_schema_request(Interface::Registry, request, raw)
            .await
    }

    async fn read_body(
        &self,
        headers: &HeaderMap,
        body: Body,
    ) -> Result<(Bytes, Option<SemaphorePermit<'_>>), RegistryError> {
        let too_large =
            || RegistryErrorCode::TooLarge.error(format!("A request must not exceed {REQUEST_BYTES} bytes."));
        let size = body.size_hint();
        if size.lower() > REQUEST_BYTES as u64 {
            return Err(too_large());
        }
        let reading = async {
            let is_small = size.upper().is_some_and(|bytes| bytes <= SMALL_BODY_BYTES);
            let permit = if is_small {
                None
            } else {
                self.large_bodies.acquire().await.ok()
            };
            (Limited::new(body, REQUEST_BYTES).collect().await, permit)
        };
        let timed_out =
            |_| RegistryErrorCode::RequestTimeout.error("Timed out while reading the request's body.");
        let (body, permit) = timeout(BODY_TIMEOUT, reading).await.map_err(timed_out)?;
        let body = match body {
            Ok(body) => body.to_bytes(),
            Err(error) if error.is::<LengthLimitError>() => return Err(too_large()),
            Err(error) => return Err(RegistryErrorCode::BadRequest.error(error.to_string())),
        };
        let declared = headers
            .get(header::CONTENT_TYPE)
            .map(|value| value.to_str().unwrap_or_default());
        let declared = declared.map(|text| text.split(';').next().unwrap_or_default().trim());
        if !body.is_empty()
            && declared.is_some_and(|declared| {
                !BODY_TYPES
                    .iter()
                    .any(|known| known.eq_ignore_ascii_case(declared))
            })
        {
            let message = format!(
                "HTTP 415 Unsupported Media Type: send Content-Type: {MEDIA_TYPE} or application/json."
            );
            return Err(RegistryErrorCode::UnsupportedMediaType.error(message));
        }
        Ok((body, permit))
    }
}

fn routes(handler: MethodRouter) -> Router {
    let paths = ROUTE_ROOTS
        .iter()
        .flat_map(|root| ["", "/", "/{*rest}"].map(|rest| format!("/{root}{rest}")));
    paths.fold(Router::new(), |routes, path| routes.route(&path, handler.clone()))
}

/// The registry's routes while the log directories are being opened. Clients retry this error, but would take a 404 to mean
/// that their schema does not exist.
pub fn unavailable_routes() -> Router {
    routes(any(|| async {
        let message = "This broker is still opening its log directories. Retry later.";
        response(MEDIA_TYPE, Err(RegistryErrorCode::StoreFailure.error(message)))
    }))
}

fn accepted(headers: &HeaderMap) -> &str {
    headers
        .get(header::ACCEPT)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default()
}

/// The media type of the response: the first JSON type that the client names, or else the registry's own.
fn media_type(headers: &HeaderMap) -> &'static str {
    let accepted = accepted(headers);
    BODY_TYPES[..3]
        .iter()
        .find(|known| accepted.contains(**known))
        .unwrap_or(&MEDIA_TYPE)
}

fn response(media_type: &'static str, outcome: Result<Vec<u8>, RegistryError>) -> Response {
    let (status, body) = match outcome {
        Ok(body) => (StatusCode::OK, body),
        Err(error) => (
            StatusCode::from_u16(error.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
            serde_json::to_vec(&error).expect("all JSON keys are strings"),
        ),
    };
    (
        status,
        [(header::CONTENT_TYPE, media_type)],
        BROWSER_HEADERS,
        body,
    )
        .into_response()
}

async fn handle(
    State(api): State<Arc<SchemaRegistryApi>>,
    ConnectInfo(address): ConnectInfo<SocketAddr>,
    request: Request,
) -> Response {
    let media_type = media_type(request.headers());
    response(media_type, api.serve(address, request).await)
}

/// Answers `/` with an empty object if JSON is requested, which is how tools check that a registry is there.
async fn answer_root(request: Request, next: Next) -> Response {
    let accepted = accepted(request.headers());
    if request.uri().path() == "/" && accepted.contains("json") && !accepted.contains("html") {
        return response(media_type(request.headers()), Ok(b"{}".to_vec()));
    }
    next.run(request).await
}
