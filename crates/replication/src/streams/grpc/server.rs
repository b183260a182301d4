//! The server side of the `Replicate` call, which the leader uses.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use futures::future::BoxFuture;
use futures::{StreamExt, stream::BoxStream};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, Request, Response};
use hyper::body::Frame;
use prost::Message;
use protocol::grpc::v1::FollowerMessage;
use protocol::grpc::v1::replication_server::SERVICE_NAME;
use tonic::body::Body;
use tonic::codec::{DecodeBuf, Decoder};
use tonic::metadata::GRPC_CONTENT_TYPE;
use tonic::server::NamedService;
use tonic::service::Routes;
use tonic::{Status, Streaming};

use super::chunks::EncodedChunks;
use super::{PATH, framing};
use crate::streams::LeaderService;
use crate::streams::wire::OutgoingMessage;

/// The maximum size of a follower's message, which carries no records.
const FOLLOWER_MESSAGE_BYTES: usize = 16 << 20;
/// The encoded size of a fetch with small offsets.
const SMALL_FETCH_BYTES: usize = 26;

/// The messages of a leader's stream. An error is the last one.
pub type OutgoingMessages = BoxStream<'static, Result<OutgoingMessage, Status>>;

/// The leader's side of the `Replicate` call. Unlike in tonic's generated trait, batches need not be in one buffer.
pub trait ReplicateHandler: Clone + Send + Sync + 'static {
    /// Accepts a follower's stream, and returns the messages for it.
    fn replicate(
        &self,
        inbound: Streaming<FollowerMessage>,
    ) -> impl Future<Output = Result<OutgoingMessages, Status>> + Send;
}

/// A replacement for tonic's generated server of `ottla.v1.Replication` that does not copy batches.
#[derive(Clone, Debug)]
pub struct ReplicationServer<S>(S);

/// Wraps the replication service for the inter-broker listener. That listener's server must set the window and frame
/// sizes from [`streams`](crate::streams), and TCP_NODELAY on accepted connections.
pub fn replication_server<S: ReplicateHandler>(service: S) -> ReplicationServer<S> {
    ReplicationServer(service)
}

/// Adds the leader's service to `routes`. It is not generic, so that the stream is compiled in this crate, which a release
/// build optimises for speed.
pub fn add_replication(routes: Routes, leader: LeaderService) -> Routes {
    routes.add_service(replication_server(leader))
}

impl<S> NamedService for ReplicationServer<S> {
    const NAME: &'static str = SERVICE_NAME;
}

impl<S: ReplicateHandler> tower::Service<Request<Body>> for ReplicationServer<S> {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let service = self.0.clone();
        Box::pin(async move { Ok(response(service, request).await.unwrap_or_else(Status::into_http)) })
    }
}

async fn response(service: impl ReplicateHandler, request: Request<Body>) -> Result<Response<Body>, Status> {
    if request.uri().path() != PATH {
        return Err(Status::unimplemented("no such method"));
    }
    let limit = Some(FOLLOWER_MESSAGE_BYTES);
    let inbound = Streaming::new_request(FollowerMessageDecoder, request.into_body(), None, limit);
    let mut response = Response::new(Body::new(ReplicationResponseBody {
        messages: Some(service.replicate(inbound).await?),
        encoded: EncodedChunks::default(),
    }));
    response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    Ok(response)
}

/// Decodes like tonic's own decoder, but allocates the list of fetches only once.
struct FollowerMessageDecoder;

impl Decoder for FollowerMessageDecoder {
    type Item = FollowerMessage;
    type Error = Status;

    fn decode(&mut self, bytes: &mut DecodeBuf<'_>) -> Result<Option<FollowerMessage>, Status> {
        let mut message = FollowerMessage {
            fetches: Vec::with_capacity((bytes.remaining() / SMALL_FETCH_BYTES).min(64)),
            ..FollowerMessage::default()
        };
        message
            .merge(bytes)
            .map_err(|error| Status::internal(error.to_string()))?;
        Ok(Some(message))
    }
}

/// The response's body: one message at a time, and then the trailers.
struct ReplicationResponseBody {
    /// The messages that remain to be sent to the follower; `None` once the trailers have been sent.
    messages: Option<OutgoingMessages>,
    encoded: EncodedChunks,
}

impl hyper::body::Body for ReplicationResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let status = loop {
            if let Some(chunk) = self.encoded.pop() {
                return Poll::Ready(Some(Ok(Frame::data(chunk))));
            }
            let Some(messages) = &mut self.messages else {
                return Poll::Ready(None);
            };
            match ready!(messages.poll_next_unpin(cx)) {
                Some(Ok(message)) => framing::encode(message, &mut self.encoded),
                Some(Err(status)) => break status,
                None => break Status::ok(""),
            }
        };
        self.messages = None;
        let mut trailers = HeaderMap::new();
        status.add_header(&mut trailers)?;
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }
}
