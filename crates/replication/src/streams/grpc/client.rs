//! The client side of the `Replicate` call, which the follower uses.

use futures::{Stream, StreamExt};
use http::header::{CONTENT_TYPE, TE};
use http::{HeaderMap, Request};
use http_body_util::BodyExt;
use protocol::grpc::v1::{FollowerMessage, LeaderMessage, PartitionData};
use tonic::body::Body;
use tonic::codec::EncodeBody;
use tonic::metadata::GRPC_CONTENT_TYPE;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tonic_prost::ProstEncoder;
use tower::ServiceExt;

use super::PATH;
use super::framing::GrpcMessageDecoder;

/// The stream of messages from a leader.
#[derive(Debug)]
pub(crate) struct LeaderMessages {
    body: Body,
    decoder: GrpcMessageDecoder,
}

/// Opens a replication stream and sends `messages` on it.
pub(crate) async fn replicate(
    leader: Channel,
    messages: impl Stream<Item = FollowerMessage> + Send + 'static,
) -> Result<LeaderMessages, Status> {
    let body = EncodeBody::new_client(ProstEncoder::default(), messages.map(Ok), None, None);
    let request = Request::post(PATH)
        .header(CONTENT_TYPE, GRPC_CONTENT_TYPE)
        .header(TE, "trailers")
        .body(Body::new(body))
        .expect("path and headers are constants");
    let response = leader.oneshot(request).await;
    let response = response.map_err(|error| Status::from_error(error.into()))?;
    check_status(response.headers())?;
    if !response.status().is_success() {
        return Err(Status::unavailable(format!(
            "the leader responded with HTTP status {}",
            response.status()
        )));
    }
    Ok(LeaderMessages {
        body: response.into_body(),
        decoder: GrpcMessageDecoder::default(),
    })
}

impl LeaderMessages {
    /// Takes back the list of a message's updates, for the next message.
    pub(crate) fn reuse(&mut self, updates: Vec<PartitionData>) {
        self.decoder.reuse(updates);
    }

    /// Returns the next message, or `None` at the end of the stream. It is cancel-safe.
    pub(crate) async fn message(&mut self) -> Result<Option<LeaderMessage>, Status> {
        loop {
            if let Some(message) = self.decoder.next()? {
                return Ok(Some(message));
            }
            let Some(frame) = self.body.frame().await.transpose()? else {
                if self.decoder.is_within_message() {
                    return Err(Status::internal("the stream ended within a message"));
                }
                return Ok(None);
            };
            match frame.into_data() {
                Ok(data) => self.decoder.push(data),
                Err(other) => other.trailers_ref().map_or(Ok(()), check_status)?,
            }
        }
    }
}

/// Checks the gRPC status. An error is in the trailers, or in the headers if the response has no body.
fn check_status(headers: &HeaderMap) -> Result<(), Status> {
    match Status::from_header_map(headers) {
        Some(status) if status.code() != Code::Ok => Err(status),
        _ => Ok(()),
    }
}
