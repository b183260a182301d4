//! Encodes Fetch responses, versions 4–17, without copying record batches.
//!
//! The codec crate would copy every batch into one buffer. Here the surrounding fields are encoded directly, and
//! batches stay in the chunks they were read into. A test decodes each version with the codec crate.

use bytes::{BufMut, Bytes, BytesMut};
use protocol::wire::put_unsigned_varint;
use protocol::{BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId};
use replication::AbortedTransaction;
use smallvec::SmallVec;
use storage::Records;

use super::{EncodedResponse, cluster_view::NodeAddress};
use broker::partitions::fetch_session::FetchSessionReceipt;

/// Enough bytes for the fixed fields of a response, a topic or a partition.
const FIELD_BYTES: usize = 48;

/// The response for one partition.
#[derive(Clone, Debug)]
pub(crate) struct FetchedPartition {
    pub(crate) partition: PartitionIndex,
    pub(crate) error: ErrorCode,
    pub(crate) high_watermark: Option<Offset>,
    pub(crate) last_stable_offset: Option<Offset>,
    pub(crate) log_start_offset: Option<Offset>,
    /// The leader epoch and end offset at which the client's log diverges from the leader's (KIP-595). Sent only if the
    /// client gave its last fetched epoch.
    pub(crate) diverging: Option<(LeaderEpoch, Offset)>,
    /// The aborted transactions, ordered by first offset. `None` for a read-uncommitted client.
    pub(crate) aborted: Option<Vec<AbortedTransaction>>,
    /// The current leader, for a client that asked the wrong broker (KIP-951).
    pub(crate) current_leader: Option<(BrokerId, LeaderEpoch)>,
    /// The replica that the client should fetch from instead (KIP-392).
    pub(crate) preferred_replica: Option<BrokerId>,
    pub(crate) records: Records,
}

impl FetchedPartition {
    /// The response for a partition that cannot be read.
    pub(crate) fn failed(partition: PartitionIndex, error: ErrorCode) -> Self {
        Self {
            partition,
            error,
            high_watermark: None,
            last_stable_offset: None,
            log_start_offset: None,
            diverging: None,
            aborted: None,
            current_leader: None,
            preferred_replica: None,
            records: Records::Memory(Bytes::new()),
        }
    }
}

/// The responses for one topic's partitions.
#[derive(Clone, Debug)]
pub(crate) struct FetchedTopic {
    /// The topic name from the request. Empty from version 13.
    pub(crate) name: String,
    pub(crate) id: TopicId,
    pub(crate) partitions: Vec<FetchedPartition>,
}

/// A complete Fetch response.
#[derive(Clone, Debug, Default)]
pub(crate) struct FetchResponseData {
    pub(crate) error: Option<ErrorCode>,
    /// The fetch session that the response opens or continues.
    pub(crate) session: Option<FetchSessionReceipt>,
    pub(crate) topics: Vec<FetchedTopic>,
    /// Addresses of the leaders named in `current_leader`.
    pub(crate) node_endpoints: Vec<NodeAddress>,
}

/// Builds a Fetch response from encoded protocol fields and record chunks, in order.
struct FetchResponseWriter {
    response: EncodedResponse,
    /// The first chunk, once it is complete. It stays mutable, because it begins with the response's length.
    head: Option<BytesMut>,
    tail: BytesMut,
    flexible: bool,
}

impl FetchResponseWriter {
    fn records(&mut self, records: Records) {
        // Never write null, because librdkafka rejects a length of −1.
        if self.flexible {
            put_unsigned_varint(&mut self.tail, records.len() as u64 + 1);
        } else {
            self.tail.put_i32(records.len() as i32);
        }
        if !records.is_empty() {
            self.end_chunk();
            let EncodedResponse { chunks, files, .. } = &mut self.response;
            match records {
                Records::Memory(bytes) => chunks.push(bytes),
                Records::File(range) => files.push((chunks.len(), range)),
            }
        }
    }

    /// Makes a chunk of the fields that were written since the previous one.
    fn end_chunk(&mut self) {
        let fields = self.tail.split();
        self.response.chunks.push(if self.head.is_some() {
            fields.freeze()
        } else {
            self.head = Some(fields);
            Bytes::new()
        });
    }

    fn finish(mut self) -> EncodedResponse {
        self.end_chunk();
        let mut head = self.head.expect("a chunk has ended");
        let length = head.len() + self.response.size() - 4;
        head[..4].copy_from_slice(&(length as i32).to_be_bytes());
        self.response.chunks[0] = head.freeze();
        self.response
    }

    fn array_len(&mut self, len: usize) {
        if self.flexible {
            put_unsigned_varint(&mut self.tail, len as u64 + 1);
        } else {
            self.tail.put_i32(len as i32);
        }
    }

    fn aborted(&mut self, transactions: Option<&[AbortedTransaction]>) {
        let Some(transactions) = transactions else {
            if self.flexible {
                put_unsigned_varint(&mut self.tail, 0);
            } else {
                self.tail.put_i32(-1);
            }
            return;
        };
        self.array_len(transactions.len());
        for transaction in transactions {
            self.tail.put_i64(transaction.producer_id.get());
            self.tail.put_i64(transaction.first_offset.get());
            self.tags(&[]);
        }
    }

    fn string(&mut self, text: &str) {
        if self.flexible {
            put_unsigned_varint(&mut self.tail, text.len() as u64 + 1);
        } else {
            self.tail.put_i16(text.len() as i16);
        }
        self.tail.put_slice(text.as_bytes());
    }

    /// Writes tagged fields, in ascending order of their tags.
    fn tags(&mut self, fields: &[(u32, BytesMut)]) {
        if !self.flexible {
            return;
        }
        put_unsigned_varint(&mut self.tail, fields.len() as u64);
        for (tag, body) in fields {
            put_unsigned_varint(&mut self.tail, u64::from(*tag));
            put_unsigned_varint(&mut self.tail, body.len() as u64);
            self.tail.put_slice(body);
        }
    }
}

/// Encodes the response in `version`.
pub(crate) fn encode(correlation_id: i32, version: i16, fetched: FetchResponseData) -> EncodedResponse {
    let flexible = version >= 12;
    let entries: usize = fetched
        .topics
        .iter()
        .map(|topic| 1 + topic.partitions.len())
        .sum();
    let session_id = fetched.session.as_ref().map_or(0, FetchSessionReceipt::id);
    let mut out = FetchResponseWriter {
        response: EncodedResponse {
            chunks: SmallVec::with_capacity((2 * entries).min(64)),
            fetch_session: fetched.session,
            ..EncodedResponse::default()
        },
        head: None,
        tail: BytesMut::with_capacity((1 + entries) * FIELD_BYTES),
        flexible,
    };
    out.tail.put_i32(0);
    out.tail.put_i32(correlation_id);
    out.tags(&[]);
    out.tail.put_i32(0); // throttle time
    if version >= 7 {
        out.tail.put_i16(fetched.error.unwrap_or(ErrorCode::None).code());
        out.tail.put_i32(session_id);
    }
    out.array_len(fetched.topics.len());
    for topic in fetched.topics {
        if version >= 13 {
            out.tail.put_slice(topic.id.0.as_bytes());
        } else {
            out.string(&topic.name);
        }
        out.array_len(topic.partitions.len());
        for partition in topic.partitions {
            encode_partition(&mut out, version, partition);
        }
        out.tags(&[]);
    }
    if version >= 16 && !fetched.node_endpoints.is_empty() {
        let mut body = BytesMut::new();
        put_unsigned_varint(&mut body, fetched.node_endpoints.len() as u64 + 1);
        for node in &fetched.node_endpoints {
            body.put_i32(node.id.get());
            put_unsigned_varint(&mut body, node.host.len() as u64 + 1);
            body.put_slice(node.host.as_bytes());
            body.put_i32(i32::from(node.port));
            match &node.rack {
                Some(rack) => {
                    put_unsigned_varint(&mut body, rack.len() as u64 + 1);
                    body.put_slice(rack.as_bytes());
                }
                None => put_unsigned_varint(&mut body, 0),
            }
            put_unsigned_varint(&mut body, 0);
        }
        out.tags(&[(0, body)]);
    } else {
        out.tags(&[]);
    }
    out.finish()
}

fn encode_partition(out: &mut FetchResponseWriter, version: i16, partition: FetchedPartition) {
    let offset = |offset: Option<Offset>| offset.map_or(-1, Offset::get);
    out.tail.put_i32(partition.partition.get());
    out.tail.put_i16(partition.error.code());
    out.tail.put_i64(offset(partition.high_watermark));
    out.tail.put_i64(offset(partition.last_stable_offset));
    if version >= 5 {
        out.tail.put_i64(offset(partition.log_start_offset));
    }
    out.aborted(partition.aborted.as_deref());
    if version >= 11 {
        out.tail
            .put_i32(partition.preferred_replica.map_or(-1, BrokerId::get));
    }
    out.records(partition.records);
    let mut tags = Vec::new();
    if let Some((epoch, end)) = partition.diverging {
        let mut body = BytesMut::new();
        body.put_i32(epoch.get());
        body.put_i64(end.get());
        put_unsigned_varint(&mut body, 0);
        tags.push((0, body));
    }
    if let Some((leader, epoch)) = partition.current_leader {
        let mut body = BytesMut::new();
        body.put_i32(leader.get());
        body.put_i32(epoch.get());
        put_unsigned_varint(&mut body, 0);
        tags.push((1, body));
    }
    out.tags(&tags);
}

#[cfg(test)]
mod tests {
    use kafka_protocol::{messages::FetchResponse, protocol::Decodable};
    use protocol::ProducerId;

    use super::*;

    #[test]
    fn every_version_round_trips_through_the_codec() {
        for version in 4..=17 {
            let mut partition = FetchedPartition::failed(PartitionIndex(3), ErrorCode::NotLeaderOrFollower);
            partition.current_leader = Some((BrokerId(2), LeaderEpoch(9)));
            partition.diverging = Some((LeaderEpoch(1), Offset(5)));
            let mut good = FetchedPartition::failed(PartitionIndex(4), ErrorCode::None);
            good.high_watermark = Some(Offset(10));
            good.preferred_replica = Some(BrokerId(3));
            good.records = Records::Memory(Bytes::from_static(b"batches"));
            good.aborted = Some(vec![AbortedTransaction {
                producer_id: ProducerId(12),
                first_offset: Offset(8),
            }]);
            let fetched = FetchResponseData {
                error: None,
                session: None,
                topics: vec![FetchedTopic {
                    name: "t".to_owned(),
                    id: TopicId(uuid::Uuid::from_u128(7)),
                    partitions: vec![partition, good],
                }],
                node_endpoints: vec![NodeAddress {
                    id: BrokerId(2),
                    host: "h".to_owned(),
                    port: 9092,
                    rack: Some("r".to_owned()),
                }],
            };
            let response = encode(77, version, fetched);
            let mut bytes: Bytes = response.chunks.concat().into();
            assert_eq!(
                i32::from_be_bytes(bytes[..4].try_into().expect("four")) as usize,
                bytes.len() - 4
            );
            let header = if version >= 12 { 9 } else { 8 };
            bytes = bytes.slice(header..);
            let decoded = FetchResponse::decode(&mut bytes, version).expect("decodes");
            assert!(bytes.is_empty(), "version {version} leaves bytes");
            let topic = &decoded.responses[0];
            if version >= 13 {
                assert_eq!(topic.topic_id.as_u128(), 7);
            } else {
                assert_eq!(topic.topic.as_str(), "t");
            }
            assert_eq!(topic.partitions[0].error_code, 6);
            assert_eq!(topic.partitions[0].aborted_transactions, None);
            let aborted = topic.partitions[1].aborted_transactions.as_deref();
            let aborted: Vec<_> = aborted.into_iter().flatten().collect();
            assert_eq!((aborted.len(), aborted[0].first_offset), (1, 8));
            assert_eq!(aborted[0].producer_id.0, 12);
            assert_eq!(topic.partitions[1].high_watermark, 10);
            assert_eq!(topic.partitions[1].records.as_deref(), Some(&b"batches"[..]));
            if version >= 11 {
                assert_eq!(topic.partitions[1].preferred_read_replica.0, 3);
            }
            if version >= 12 {
                assert_eq!(topic.partitions[0].current_leader.leader_epoch, 9);
                assert_eq!(topic.partitions[0].diverging_epoch.end_offset, 5);
            }
            if version >= 16 {
                assert_eq!(decoded.node_endpoints[0].port, 9092);
            }
        }
    }
}
