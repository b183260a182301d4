//! Ends the streams of an HTTP or gRPC request when its caller loses access.
//!
//! The handler is not cancelled. It sees an error in the request body, so ProduceMany can still report what it has written, and
//! the response to a change is delivered even if that change ended the login.

use std::collections::HashSet;
use std::pin::Pin;
use std::sync::LazyLock;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use prost_reflect::DescriptorPool;
use tonic::Status;

use crate::console::ConsoleApiError;

/// The size of the chunks in which an HTTP file download is sent. If the client loses access, the download can be
/// interrupted only between chunks.
const PIECE_BYTES: usize = 64 << 10;

/// The paths of gRPC methods that respond with a stream.
static STREAMING: LazyLock<HashSet<String>> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(protocol::grpc::FILE_DESCRIPTOR_SET)
        .expect("the descriptor set is generated at build time");
    let mut paths = HashSet::new();
    for service in pool.services() {
        let methods = service
            .methods()
            .filter(prost_reflect::MethodDescriptor::is_server_streaming);
        paths.extend(methods.map(|method| format!("/{}/{}", service.full_name(), method.name())));
    }
    paths
});

/// Serves a request. Once `end` completes with a status, the request body and any streamed response fail with that
/// status.
pub(super) async fn serve_until(
    request: Request,
    next: Next,
    end: impl Future<Output = Status> + Send + 'static,
) -> Response {
    let end = end.boxed().shared();
    let is_grpc_stream = STREAMING.contains(request.uri().path());
    let request =
        request.map(|body| InterruptibleBody::wrap(body, ResponseBodyFraming::Request, end.clone()));
    let response = next.run(request).await;
    let framing = if is_grpc_stream {
        ResponseBodyFraming::Grpc
    } else if has_type(response.headers(), "application/x-ndjson") {
        ResponseBodyFraming::JsonLines
    } else if has_type(response.headers(), "application/octet-stream") {
        ResponseBodyFraming::Download
    } else {
        return response;
    };
    response.map(|body| InterruptibleBody::wrap(body, framing, end))
}

/// Builds an error response with `status`, as gRPC or as the console's JSON depending on the request headers.
pub(super) fn rejection(request: &HeaderMap, status: Status) -> Response {
    if is_grpc(request) {
        status.into_http()
    } else {
        ConsoleApiError::of(&status).into_response()
    }
}

pub(super) fn is_grpc(headers: &HeaderMap) -> bool {
    has_type(headers, "application/grpc")
}

fn has_type(headers: &HeaderMap, prefix: &str) -> bool {
    let media_type = headers.get(header::CONTENT_TYPE);
    media_type.is_some_and(|value| value.as_bytes().starts_with(prefix.as_bytes()))
}

/// The framing of a response body, which determines how an error is written into it when the client loses access
/// mid-stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ResponseBodyFraming {
    Request,
    /// gRPC: each frame holds complete messages.
    Grpc,
    /// JSON lines: each frame is one line.
    JsonLines,
    Download,
}

type AccessRevokedFuture = Shared<BoxFuture<'static, Status>>;

struct InterruptibleBody {
    inner: Body,
    framing: ResponseBodyFraming,
    /// The signal that interrupts the body. `None` once the body has ended.
    end: Option<AccessRevokedFuture>,
    /// The unsent remainder of the current HTTP body frame of a file download, which is sent in smaller chunks.
    rest: Bytes,
}

impl InterruptibleBody {
    fn wrap(inner: Body, framing: ResponseBodyFraming, end: AccessRevokedFuture) -> Body {
        if inner.is_end_stream() {
            return inner;
        }
        Body::new(Self {
            inner,
            framing,
            end: Some(end),
            rest: Bytes::new(),
        })
    }

    fn last_frame(&self, status: Status) -> Result<Frame<Bytes>, axum::Error> {
        match self.framing {
            ResponseBodyFraming::Request | ResponseBodyFraming::Download => Err(axum::Error::new(status)),
            ResponseBodyFraming::Grpc => {
                let mut trailers = HeaderMap::new();
                status.add_header(&mut trailers).map_err(axum::Error::new)?;
                Ok(Frame::trailers(trailers))
            }
            ResponseBodyFraming::JsonLines => {
                let mut line = ConsoleApiError::of(&status).line();
                line.push(b'\n');
                Ok(Frame::data(line.into()))
            }
        }
    }
}

impl HttpBody for InterruptibleBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Some(end) = &mut self.end else {
            return Poll::Ready(None);
        };
        if let Poll::Ready(status) = end.poll_unpin(cx) {
            // Dropping the body stops the work that feeds it.
            (self.end, self.inner, self.rest) = (None, Body::empty(), Bytes::new());
            return Poll::Ready(Some(self.last_frame(status)));
        }
        if self.rest.is_empty() {
            let frame = ready!(Pin::new(&mut self.inner).poll_frame(cx));
            match frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref()) {
                Some(data) if self.framing == ResponseBodyFraming::Download => self.rest = data.clone(),
                Some(_) => return Poll::Ready(frame),
                None => {
                    self.end = None;
                    return Poll::Ready(frame);
                }
            }
        }
        let length = self.rest.len().min(PIECE_BYTES);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.end.is_none() || (self.rest.is_empty() && self.inner.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        let exact = self.inner.size_hint().exact();
        exact.map_or_else(SizeHint::new, |bytes| {
            SizeHint::with_exact(bytes + self.rest.len() as u64)
        })
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::middleware::from_fn;
    use http_body_util::BodyExt;
    use tokio_util::sync::CancellationToken;
    use tonic::Code;
    use tower::ServiceExt;

    use super::*;

    /// The response body of a handler that echoes the request. The caller has access until `lost` is cancelled.
    async fn echo(path: &str, media_type: &'static str, body: Body, lost: &CancellationToken) -> Body {
        let lost = lost.clone();
        let limit = move |request: Request, next: Next| {
            let end = lost
                .clone()
                .cancelled_owned()
                .map(|()| Status::unauthenticated("gone"));
            serve_until(request, next, end)
        };
        let handler = move |body: Body| async move { ([(header::CONTENT_TYPE, media_type)], body) };
        let router = Router::new().fallback(handler).layer(from_fn(limit));
        let request = Request::post(path).body(body).expect("a request");
        router.oneshot(request).await.expect("infallible").into_body()
    }

    #[tokio::test]
    async fn every_stream_type_ends_with_the_error_status() {
        let lost = CancellationToken::new();
        let large = || Body::from(vec![0; 3 * PIECE_BYTES]);
        let mut grpc = echo("/ottla.v1.Records/Search", "application/grpc", large(), &lost).await;
        let lines = echo("/api/x/y", "application/x-ndjson", large(), &lost).await;
        let upload = echo(
            "/ottla.v1.Records/ProduceMany",
            "application/grpc",
            large(),
            &lost,
        )
        .await;
        let mut download = echo("/api/record", "application/octet-stream", large(), &lost).await;
        let piece = download.frame().await.expect("a frame").expect("access");
        assert_eq!(piece.data_ref().map(Bytes::len), Some(PIECE_BYTES));
        lost.cancel();

        assert!(download.collect().await.is_err());
        let trailers = grpc.frame().await.expect("a frame").expect("trailers");
        let status = Status::from_header_map(trailers.trailers_ref().expect("trailers"));
        assert_eq!(status.map(|status| status.code()), Some(Code::Unauthenticated));
        assert!(grpc.frame().await.is_none());
        let line = lines.collect().await.expect("a last line").to_bytes();
        assert!(
            line.starts_with(br#"{"error":{"status":"UNAUTHENTICATED""#),
            "{line:?}"
        );
        let error = upload.collect().await.expect_err("interrupted");
        assert_eq!(Status::from_error(error.into()).code(), Code::Unauthenticated);
    }
}
