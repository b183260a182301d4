//! Encodes ShareFetch and ShareAcknowledge responses, versions 1 and 2, without copying record batches.

use std::collections::BTreeMap;

use bytes::{BufMut, BytesMut};
use protocol::wire::put_unsigned_varint;
use protocol::{BrokerId, ErrorCode, LeaderEpoch, TopicId, TopicPartition};
use security::acl::Operation;

use super::cluster_view::{self, NodeAddress};
use super::{EncodedResponse, RequestContext};
use broker::service::{SharePartitionResult, ShareResponse, TopicRef};
use broker::share::ShareError;

/// Which of the two responses is encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ShareApi {
    Fetch,
    Acknowledge,
}

/// The current leaders of the partitions that this broker does not lead (KIP-951).
#[derive(Debug, Default)]
struct LeaderHints {
    partitions: BTreeMap<TopicPartition, (BrokerId, LeaderEpoch)>,
    addresses: Vec<NodeAddress>,
}

impl LeaderHints {
    fn new(request: &RequestContext, response: &ShareResponse) -> Self {
        let misdirected = response.partitions.iter().filter(|(_, result)| {
            let codes = [
                result.fetch_error,
                result.acknowledge_error.as_ref().map(|error| error.code),
            ];
            codes.contains(&Some(ErrorCode::NotLeaderOrFollower))
        });
        let mut misdirected = misdirected.peekable();
        if misdirected.peek().is_none() {
            return Self::default();
        }
        let view = request.service.view();
        let hints = misdirected.filter_map(|(&tp, _)| {
            let topic = view.topic(&TopicRef::Id(tp.topic_id), Operation::Read).ok()?;
            Some((
                tp,
                cluster_view::leader_hint(topic.partitions.get(&tp.partition)?)?,
            ))
        });
        let partitions: BTreeMap<_, _> = hints.collect();
        let leaders = partitions.values().map(|&(leader, _)| leader);
        let addresses = cluster_view::addresses_of(view.nodes(), request.service.listener(), leaders);
        Self {
            partitions,
            addresses,
        }
    }
}

/// Encodes the outcome of a request.
pub(super) fn respond(
    request: &RequestContext,
    api: ShareApi,
    outcome: Result<ShareResponse, ShareError>,
) -> EncodedResponse {
    let hints = outcome
        .as_ref()
        .map(|response| LeaderHints::new(request, response));
    let hints = hints.unwrap_or_default();
    encode(api, request.correlation_id, request.version, outcome, &hints)
}

fn encode(
    api: ShareApi,
    correlation_id: i32,
    version: i16,
    outcome: Result<ShareResponse, ShareError>,
    hints: &LeaderHints,
) -> EncodedResponse {
    let (mut encoded, mut out) = (EncodedResponse::default(), BytesMut::with_capacity(256));
    out.put_i32(correlation_id);
    out.put_u8(NO_TAGS);
    out.put_i32(0); // throttle time
    put_error(&mut out, outcome.as_ref().err());
    let response = outcome.unwrap_or_default();
    if api == ShareApi::Fetch || version >= 2 {
        out.put_i32(response.lock_duration_ms);
    }
    let mut topics: BTreeMap<TopicId, Vec<(TopicPartition, SharePartitionResult)>> = BTreeMap::new();
    for (tp, result) in response.partitions {
        topics.entry(tp.topic_id).or_default().push((tp, result));
    }
    put_length(&mut out, topics.len());
    for (id, partitions) in topics {
        out.put_slice(id.0.as_bytes());
        put_length(&mut out, partitions.len());
        for (tp, result) in partitions {
            out.put_i32(tp.partition.get());
            if api == ShareApi::Fetch {
                put_error(&mut out, result.fetch_error.map(ShareError::from).as_ref());
            }
            put_error(&mut out, result.acknowledge_error.as_ref());
            let hint = hints.partitions.get(&tp);
            out.put_i32(hint.map_or(-1, |(leader, _)| leader.get()));
            out.put_i32(hint.map_or(-1, |(_, epoch)| epoch.get()));
            out.put_u8(NO_TAGS);
            if api == ShareApi::Fetch {
                put_length(&mut out, result.delivery.size());
                if !result.delivery.chunks.is_empty() {
                    encoded.chunks.push(out.split().freeze());
                    encoded.chunks.extend(result.delivery.chunks);
                }
                put_length(&mut out, result.delivery.acquired.len());
                for range in result.delivery.acquired {
                    out.put_i64(range.first);
                    out.put_i64(range.last);
                    out.put_i16(range.delivery_count);
                    out.put_u8(NO_TAGS);
                }
            }
            out.put_u8(NO_TAGS);
        }
        out.put_u8(NO_TAGS);
    }
    put_length(&mut out, hints.addresses.len());
    for node in &hints.addresses {
        out.put_i32(node.id.get());
        put_string(&mut out, Some(&node.host));
        out.put_i32(node.port.into());
        put_string(&mut out, node.rack.as_deref());
        out.put_u8(NO_TAGS);
    }
    out.put_u8(NO_TAGS);
    encoded.chunks.push(out.freeze());
    let length = (encoded.size() as i32).to_be_bytes();
    encoded.chunks[0] = [&length[..], &encoded.chunks[0]].concat().into();
    encoded
}

const NO_TAGS: u8 = 0;

fn put_length(out: &mut BytesMut, length: usize) {
    put_unsigned_varint(out, length as u64 + 1);
}

fn put_string(out: &mut BytesMut, text: Option<&str>) {
    match text {
        Some(text) => {
            put_length(out, text.len());
            out.put_slice(text.as_bytes());
        }
        None => out.put_u8(0),
    }
}

fn put_error(out: &mut BytesMut, error: Option<&ShareError>) {
    out.put_i16(error.map_or(ErrorCode::None, |error| error.code).code());
    put_string(out, error.and_then(|error| error.message.as_deref()));
}
