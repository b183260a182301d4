//! Serves a JSON call by making the equivalent gRPC call inside the broker.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{ConnectInfo, Path, Request, State};
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::stream;
use http_body_util::{BodyExt, Limited};
use protocol::grpc::codec::PassthroughCodec;
use protocol::log_limiter::LogRateLimiter;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tonic::client::Grpc;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::service::Routes;
use tonic::{Code, Status, Streaming};

use super::Console;
use super::failure::ConsoleApiError;
use super::json::{GrpcMethod, JsonTranscoder};
use super::rights::GrantedConsoleAccess;
use crate::admin::AdminService;
use crate::audit::FromConsole;
use broker::service::MissingPermission;

/// The gRPC services that can be called through the console's JSON API.
const SERVICES: [&str; 2] = ["ottla.v1.Admin", "ottla.v1.Records"];
/// The maximum request size: the gRPC limit, enlarged for Base64.
const REQUEST_BYTES: usize = 6 << 20;
/// The maximum number of request bodies that are read concurrently.
const MAX_CONCURRENT_BODY_READS: usize = 16;
/// The timeout for receiving a request body.
const BODY_READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum size of a unary response. Converting it to JSON takes many times its size in memory.
const RESPONSE_BYTES: usize = 16 << 20;
/// The maximum size of a streamed message: a 64 MiB record plus overhead.
const STREAMED_BYTES: usize = 72 << 20;
/// The console's client id, which quotas use.
const CLIENT_ID: &str = "ottla-console";

/// The state shared by all requests to the console's JSON API on a broker.
#[derive(Clone, Debug)]
pub struct JsonApiState {
    reading: Arc<Semaphore>,
    transcoder: JsonTranscoder,
    oversized: LogRateLimiter,
}

impl Default for JsonApiState {
    fn default() -> Self {
        Self::new()
    }
}

impl JsonApiState {
    pub fn new() -> Self {
        Self {
            reading: Arc::new(Semaphore::new(MAX_CONCURRENT_BODY_READS)),
            transcoder: JsonTranscoder::new(),
            oversized: LogRateLimiter::new(),
        }
    }

    async fn read(&self, method: &GrpcMethod, body: Body) -> Result<Vec<Bytes>, ConsoleApiError> {
        // The semaphore is never closed.
        let _turn = self.reading.acquire().await;
        let arriving = Limited::new(body, REQUEST_BYTES).collect();
        let json = match timeout(BODY_READ_TIMEOUT, arriving).await {
            Ok(Ok(body)) => body.to_bytes(),
            Ok(Err(error)) if error.is::<http_body_util::LengthLimitError>() => {
                let why = format!("a JSON request must not exceed {REQUEST_BYTES} bytes");
                if let Some(turn) = self.oversized.may_log() {
                    tracing::warn!(
                        "rejected a request that is too large: {why}; send fewer records in each{turn}"
                    );
                }
                return Err(ConsoleApiError::new(Code::ResourceExhausted, why));
            }
            Ok(Err(error)) => return Err(ConsoleApiError::new(Code::Cancelled, error.to_string())),
            Err(_) => {
                return Err(ConsoleApiError::new(
                    Code::DeadlineExceeded,
                    "timed out while reading the request body",
                ));
            }
        };
        let method = method.clone();
        let read = self
            .transcoder
            .run_conversion(json.len(), move || method.read_requests(&json));
        read.await
            .map_err(|why| ConsoleApiError::new(Code::InvalidArgument, why))
    }

    async fn write(&self, method: &GrpcMethod, message: Bytes) -> Result<Vec<u8>, ConsoleApiError> {
        let method = method.clone();
        let written = self
            .transcoder
            .run_conversion(message.len(), move || method.write_response(message));
        written
            .await
            .map_err(|why| ConsoleApiError::new(Code::Internal, why))
    }
}

/// Handles `POST /api/ottla.v1.Admin/…` and `/api/ottla.v1.Records/…` by calling the gRPC method with the JSON body.
pub(super) async fn call(
    State(console): State<Arc<Console>>,
    ConnectInfo(address): ConnectInfo<SocketAddr>,
    Path((service, name)): Path<(String, String)>,
    request: Request,
) -> Result<Response, ConsoleApiError> {
    let known = SERVICES.contains(&service.as_str());
    let method = known.then(|| GrpcMethod::find(&service, &name)).flatten();
    let method = method.ok_or_else(|| {
        let why =
            format!("there is no method {service}/{name}: see proto/ottla/v1 for the available methods");
        ConsoleApiError::new(Code::NotFound, why)
    })?;
    let granted = console.rights.of(address.ip(), request.headers());
    if granted == GrantedConsoleAccess::Read && !method.only_reads() {
        // The service is missing while the broker is starting.
        if let Some(admin) = request.extensions().get::<AdminService>() {
            let call = tonic::Request::from_parts(metadata(), request.extensions().clone(), ());
            admin.auditor().refuse_in_console(&name, &call);
        }
        let why = format!(
            "the console is read-only here, and {name} makes changes. Changes need ottla.console.access=full, and \
             either ACLs (authorizer.class.name) or a browser on the broker's own machine"
        );
        return Err(ConsoleApiError::forbidden(why));
    }
    let (parts, body) = request.into_parts();
    let messages = console.calls.read(&method, body).await?;
    let lacking = MissingPermission::default();
    let mut extensions = parts.extensions;
    extensions.insert(lacking.clone());
    extensions.insert(FromConsole);
    let inner = tonic::Request::from_parts(metadata(), extensions, stream::iter(messages));
    let path = format!("/{service}/{name}");
    let path = path
        .parse()
        .map_err(|_| ConsoleApiError::new(Code::NotFound, "no such method"))?;
    let rejected = |status: Status| ConsoleApiError::of(&status).lacking(&lacking);
    if method.streams() {
        let responses = client(&console.grpc, STREAMED_BYTES)
            .await?
            .streaming(inner, path, PassthroughCodec)
            .await;
        let responses = responses.map_err(rejected)?.into_inner();
        return Ok(lines(console.calls.clone(), method, responses));
    }
    let response = client(&console.grpc, RESPONSE_BYTES)
        .await?
        .client_streaming(inner, path, PassthroughCodec)
        .await;
    let response = response.map_err(rejected)?.into_inner();
    let json = console.calls.write(&method, response).await?;
    let media_type = HeaderValue::from_static("application/json");
    Ok(([(header::CONTENT_TYPE, media_type)], json).into_response())
}

/// Creates an in-process gRPC client for the broker's own services, with a message size limit of `largest` bytes.
pub(super) async fn client(grpc: &Routes, largest: usize) -> Result<Grpc<Routes>, ConsoleApiError> {
    let mut client = Grpc::new(grpc.clone()).max_decoding_message_size(largest);
    match client.ready().await {
        Ok(()) => Ok(client),
        Err(never) => match never {},
    }
}

/// The gRPC metadata that identifies the console.
pub(super) fn metadata() -> MetadataMap {
    let mut metadata = MetadataMap::new();
    metadata.insert("user-agent", MetadataValue::from_static(CLIENT_ID));
    metadata
}

/// Streams messages as newline-delimited JSON. A client disconnect drops the gRPC stream, which cancels its work.
fn lines(calls: JsonApiState, method: GrpcMethod, responses: Streaming<Bytes>) -> Response {
    let lines = stream::unfold(Some((calls, method, responses)), |state| async move {
        let (calls, method, mut responses) = state?;
        let line = match responses.message().await {
            Ok(Some(message)) => calls.write(&method, message).await,
            Ok(None) => return None,
            Err(status) => Err(ConsoleApiError::of(&status)),
        };
        match line {
            Ok(line) => Some((
                Ok::<_, std::convert::Infallible>(line),
                Some((calls, method, responses)),
            )),
            Err(failure) => {
                let mut last = failure.line();
                last.push(b'\n');
                Some((Ok(last), None))
            }
        }
    });
    let media_type = HeaderValue::from_static("application/x-ndjson");
    ([(header::CONTENT_TYPE, media_type)], Body::from_stream(lines)).into_response()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use axum::Router;
    use axum::body::Body;
    use prost::Message;
    use protocol::grpc::v1::FetchResponse;
    use protocol::{BrokerId, DirectoryId, IncarnationId};
    use tokio_util::sync::CancellationToken;
    use tower::ServiceExt;

    use super::super::{
        AllowedHostNames, AuthorizationMode, ConsoleBrokerInfo, ConsoleLoginMethod, ConsoleRights,
    };
    use super::*;
    use broker::config::ConsoleAccess;
    use broker::control_plane::identity::NodeIdentity;

    /// A console without authorization, whose calls `grpc` serves.
    fn console(access: ConsoleAccess, grpc: Router) -> Router {
        let identity = NodeIdentity::new(BrokerId(1), DirectoryId::ZERO, IncarnationId::random(), None);
        let console = Console {
            grpc: grpc.into(),
            rights: ConsoleRights {
                access,
                authorization: AuthorizationMode::Disabled,
            },
            names: AllowedHostNames::default(),
            about: ConsoleBrokerInfo {
                identity: Arc::new(identity),
                login: ConsoleLoginMethod::None,
                cluster_name: String::new(),
            },
            calls: JsonApiState::new(),
        };
        console.router()
    }

    fn post(path: &str, body: impl Into<Body>) -> Request {
        let request = http::Request::post(path)
            .header("host", "localhost")
            .header("ottla-console", "1")
            .header("content-type", "application/json")
            .extension(ConnectInfo(SocketAddr::from(([127, 0, 0, 1], 4321))));
        request.body(body.into()).expect("a request")
    }

    /// A stream that sends one message and then waits until it is dropped.
    fn endless(ended: CancellationToken) -> Router {
        let response = move || {
            let held = ended.clone().drop_guard();
            async move {
                let message = FetchResponse::default().encode_to_vec();
                let mut frame = vec![0];
                frame.extend((message.len() as u32).to_be_bytes());
                frame.extend(message);
                let first = stream::iter([Ok::<_, std::convert::Infallible>(frame)]);
                let rest = stream::poll_fn(move |_| {
                    let _ = &held;
                    std::task::Poll::Pending
                });
                let headers = [(header::CONTENT_TYPE, "application/grpc")];
                (headers, Body::from_stream(futures::StreamExt::chain(first, rest)))
            }
        };
        Router::new().fallback(response)
    }

    #[tokio::test]
    async fn a_client_disconnect_cancels_the_stream() {
        let ended = CancellationToken::new();
        let console = console(ConsoleAccess::Full, endless(ended.clone()));
        let response = console.oneshot(post("/api/ottla.v1.Records/Fetch", "{}")).await;
        let mut body = response.expect("infallible").into_body();
        let line = body
            .frame()
            .await
            .expect("a line")
            .expect("sound")
            .into_data()
            .expect("data");
        assert!(line.starts_with(b"{") && line.ends_with(b"}\n"), "{line:?}");
        assert!(!ended.is_cancelled());
        drop(body);
        ended.cancelled().await;
    }

    #[tokio::test]
    async fn read_access_allows_only_read_only_methods() {
        let unavailable = || async { Status::unavailable("soon").into_http::<Body>() };
        let responses = |access| {
            let console = console(access, Router::new().fallback(unavailable));
            async move {
                let mut statuses = Vec::new();
                for method in ["Admin/ListTopics", "Admin/AdminDeleteTopics", "Records/Produce"] {
                    let request = post(&format!("/api/ottla.v1.{method}"), "{}");
                    let response = console.clone().oneshot(request).await.expect("infallible");
                    statuses.push(response.status().as_u16());
                }
                statuses
            }
        };
        assert_eq!(responses(ConsoleAccess::Full).await, [503, 503, 503]);
        assert_eq!(responses(ConsoleAccess::Read).await, [503, 403, 403]);
        assert_eq!(responses(ConsoleAccess::Off).await, [404, 404, 404]);
    }

    #[tokio::test]
    async fn large_requests_are_rejected() {
        let console = console(ConsoleAccess::Full, Router::new());
        let body = vec![b' '; REQUEST_BYTES + 1];
        let response = console.oneshot(post("/api/ottla.v1.Records/Produce", body)).await;
        assert_eq!(response.expect("infallible").status(), 429);
    }
}
