//! Compares the framing with prost's, and tests both ends against tonic's generated code.

use bytes::{Buf, Bytes};
use futures::stream::{self, BoxStream, StreamExt};
use proptest::prelude::*;
use prost::Message;
use protocol::grpc::v1::replication_client::ReplicationClient;
use protocol::grpc::v1::replication_server::{Replication, ReplicationServer as GeneratedServer};
use protocol::grpc::v1::{FollowerMessage, LeaderMessage, PartitionData};
use tonic::service::Routes;
use tonic::transport::{Channel, Endpoint, Server, server::TcpIncoming};
use tonic::{Code, Request, Response, Status, Streaming};

use super::chunks::{EncodedChunks, SHARED_BYTES};
use super::framing::{GrpcMessageDecoder, encode};
use super::{OutgoingMessages, ReplicateHandler, replicate, replication_server};
use crate::streams::wire::{OutgoingMessage, OutgoingUpdate};

/// Returns a message with batches of these sizes, and with fields before and after the batches.
fn message(sizes: &[usize]) -> LeaderMessage {
    let data = |&size: &usize| PartitionData {
        topic_id: vec![7; 16].into(),
        high_watermark: size as i64,
        batches: (0..size).map(|at| (at % 251) as u8).collect(),
        error: (size % 2) as i32,
        ..PartitionData::default()
    };
    LeaderMessage {
        data: sizes.iter().map(data).collect(),
        heartbeat: sizes.len() % 2 == 1,
        sent_ms: sizes.first().map(|&size| size as u64),
    }
}

/// Returns the message with its batches in chunks of at most `chunk_bytes`.
fn outgoing(message: LeaderMessage, chunk_bytes: usize) -> OutgoingMessage {
    let update = |mut fields: PartitionData| {
        let whole = std::mem::take(&mut fields.batches);
        let chunks = whole.chunks(chunk_bytes).map(|chunk| whole.slice_ref(chunk));
        let batches = chunks.collect();
        OutgoingUpdate { fields, batches }
    };
    OutgoingMessage {
        updates: message.data.into_iter().map(update).collect(),
        heartbeat: message.heartbeat,
        sent_ms: message.sent_ms,
    }
}

fn size() -> impl Strategy<Value = usize> {
    prop_oneof![0..3_usize, 100..200_usize, SHARED_BYTES - 2..SHARED_BYTES + 200]
}

proptest! {
    #[test]
    fn messages_round_trip_as_protobuf_with_any_frame_split(
        sizes in prop::collection::vec(prop::collection::vec(size(), 0..3), 1..4),
        cuts in prop::collection::vec(size(), 1..5),
    ) {
        let messages: Vec<_> = sizes.iter().map(|sizes| message(sizes)).collect();
        let mut encoded = EncodedChunks::default();
        for message in &messages {
            encode(outgoing(message.clone(), cuts[0] + 1), &mut encoded);
        }
        let mut wire = encoded.copy_to_bytes(encoded.remaining());
        let first = wire.slice(5..5 + messages[0].encoded_len());
        prop_assert_eq!(&LeaderMessage::decode(first)?, &messages[0]);

        let (mut decoder, mut decoded) = (GrpcMessageDecoder::default(), Vec::new());
        for cut in cuts.iter().cycle() {
            decoder.push(wire.split_to(wire.len().min(cut + 1)));
            while let Some(message) = decoder.next()? {
                decoded.push(message);
            }
            if wire.is_empty() {
                break;
            }
        }
        prop_assert_eq!(decoded, messages);
        prop_assert!(!decoder.is_within_message());
    }

    #[test]
    fn arbitrary_bytes_are_validated_like_prost(bytes in prop::collection::vec(0..80_u8, 0..24)) {
        let mut decoder = GrpcMessageDecoder::default();
        decoder.push([&[0, 0, 0, 0, bytes.len() as u8], &bytes[..], &[0; 100]].concat().into());
        prop_assert_eq!(decoder.next().ok().flatten(), LeaderMessage::decode(&bytes[..]).ok());
    }
}

#[test]
fn large_batches_are_never_copied() {
    let sent = message(&[SHARED_BYTES, 10, 1 << 20]);
    let (mut encoded, mut decoder) = (EncodedChunks::default(), GrpcMessageDecoder::default());
    encode(outgoing(sent.clone(), usize::MAX), &mut encoded);
    while let Some(chunk) = encoded.pop() {
        decoder.push(chunk);
    }
    let received = decoder.next().unwrap().expect("it is whole");
    for at in [0, 2] {
        assert_eq!(received.data[at].batches.as_ptr(), sent.data[at].batches.as_ptr());
    }
}

#[test]
fn the_large_batches_of_several_appends_are_sent_from_their_own_buffers() {
    let (sent, mut encoded) = (message(&[3 * SHARED_BYTES]), EncodedChunks::default());
    encode(outgoing(sent.clone(), SHARED_BYTES), &mut encoded);
    let chunks = std::iter::from_fn(|| encoded.pop());
    let shared = chunks.filter(|chunk| sent.data[0].batches.as_ptr_range().contains(&chunk.as_ptr()));
    assert_eq!(shared.count(), 3);
}

#[test]
fn an_invalid_length_prefix_is_rejected_immediately() {
    for (prefix, code) in [
        ([0, 0xff, 0, 0, 0], Code::OutOfRange),
        ([1, 0, 0, 0, 9], Code::Internal),
    ] {
        let mut decoder = GrpcMessageDecoder::default();
        decoder.push(Bytes::copy_from_slice(&prefix));
        assert_eq!(decoder.next().unwrap_err().code(), code);
    }
}

/// A leader that rejects a follower that sends nothing. It responds to each credit with batches of that size, and to a
/// credit of zero with an error.
#[derive(Clone)]
struct Echo;

#[tonic::async_trait]
impl Replication for Echo {
    type ReplicateStream = BoxStream<'static, Result<LeaderMessage, Status>>;

    async fn replicate(
        &self,
        request: Request<Streaming<FollowerMessage>>,
    ) -> Result<Response<Self::ReplicateStream>, Status> {
        let requested: Vec<_> = request.into_inner().collect().await;
        if requested.is_empty() {
            return Err(Status::invalid_argument("no hello"));
        }
        let answers = stream::iter(requested).map(|requested| match requested?.credit {
            0 => Err(Status::aborted("no credit")),
            credit => Ok(message(&[credit as usize])),
        });
        Ok(Response::new(answers.boxed()))
    }
}

impl ReplicateHandler for Echo {
    async fn replicate(&self, inbound: Streaming<FollowerMessage>) -> Result<OutgoingMessages, Status> {
        let messages = Replication::replicate(self, Request::new(inbound)).await?;
        let chunked = messages
            .into_inner()
            .map(|message| Ok(outgoing(message?, 100_000)));
        Ok(chunked.boxed())
    }
}

fn serve(routes: Routes) -> Channel {
    let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = format!("http://{}", incoming.local_addr().unwrap());
    tokio::spawn(Server::builder().add_routes(routes).serve_with_incoming(incoming));
    Endpoint::from_shared(address).unwrap().connect_lazy()
}

/// Returns the messages that our client and the generated client have received.
async fn on_message(leader: &Channel, credits: &[u64]) -> [Result<Vec<LeaderMessage>, Code>; 2] {
    let ask = |&credit| FollowerMessage {
        credit,
        ..FollowerMessage::default()
    };
    let requested = || stream::iter(credits.iter().map(ask).collect::<Vec<_>>());
    let ours = async {
        let (mut inbound, mut received) = (replicate(leader.clone(), requested()).await?, Vec::new());
        while let Some(message) = inbound.message().await? {
            received.push(message);
        }
        Ok(received)
    };
    let generated = async {
        let inbound = ReplicationClient::new(leader.clone())
            .replicate(requested())
            .await?;
        inbound
            .into_inner()
            .collect::<Vec<_>>()
            .await
            .into_iter()
            .collect()
    };
    [ours.await, generated.await].map(|received| received.map_err(|status: Status| status.code()))
}

#[tokio::test]
async fn either_end_may_use_the_generated_tonic_code() {
    for routes in [
        Routes::new(replication_server(Echo)),
        Routes::new(GeneratedServer::new(Echo)),
    ] {
        let leader = serve(routes);
        let whole = vec![message(&[1]), message(&[3 << 20]), message(&[500])];
        for (credits, expected) in [
            (&[1, 3 << 20, 500][..], Ok(whole)),
            (&[100_000, 0], Err(Code::Aborted)),
            (&[], Err(Code::InvalidArgument)),
        ] {
            for received in on_message(&leader, credits).await {
                assert!(
                    received == expected,
                    "{credits:?}: {:?}",
                    received.map(|received| received.len())
                );
            }
        }
    }
}

#[test]
fn the_length_prefix_of_the_largest_batch_is_accepted() {
    let mut decoder = GrpcMessageDecoder::default();
    decoder.push(Bytes::from_static(&[0, 0x80, 0, 0, 0x40]));
    assert!(matches!(decoder.next(), Ok(None)));
}
