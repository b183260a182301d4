//! Estimates a protobuf message's decoded size from its bytes, before decoding it.
//!
//! An empty element of a repeated field takes two bytes on the wire, but may take a hundred in memory. All other fields
//! are about as large decoded as encoded. So this module counts the elements at every depth, in one pass that allocates
//! nothing.

use prost::encoding::decode_varint;

/// A message whose decoded size can be estimated. The build script implements it for every message.
pub trait DecodedSizeEstimate {
    /// The limit on the memory that the decoded message's repeated fields may use, in bytes. It is `None` for messages
    /// between cluster nodes, which are not limited.
    const BOUND: Option<usize>;
    /// The fields that are repeated or contain repeated fields.
    const PARTS: &'static [DecodedFieldMemoryCost];
}

/// A repeated field or a nested message.
#[derive(Clone, Copy, Debug)]
pub struct DecodedFieldMemoryCost {
    /// The field's number.
    pub number: u32,
    /// The size of one element in memory. It is 0 for a singular message, which is stored inline in its parent.
    pub element: usize,
    /// Whether the field is packed, so that one occurrence may hold many numbers.
    pub packed: bool,
    /// The repeated fields and nested messages within this field's message type.
    pub parts: &'static [Self],
}

/// The maximum number of [`DecodedFieldMemoryCost`]s in one message.
const MAX_PARTS: usize = 16;

/// Whether the elements of `message` would use more than `limit` bytes once it is decoded.
pub fn exceeds(message: &[u8], parts: &[DecodedFieldMemoryCost], limit: usize) -> bool {
    footprint(message, parts, limit) > limit
}

/// The memory that the elements of `message` use once it is decoded, including spare vector capacity. For malformed
/// input it counts the fields before the error, which the decoder also allocates.
///
/// Counting stops above `limit`, so that a rejected message takes no longer than the largest one that is accepted.
fn footprint(mut message: &[u8], parts: &[DecodedFieldMemoryCost], limit: usize) -> usize {
    // The parts are generated at build time, so input cannot trigger this.
    assert!(
        parts.len() <= MAX_PARTS,
        "a message has more than {MAX_PARTS} parts"
    );
    let mut elements = [0_usize; MAX_PARTS];
    let mut total = 0_usize;
    while total <= limit
        && let Some((number, value)) = next_field(&mut message)
    {
        let Some(at) = parts.iter().position(|part| part.number == number) else {
            continue;
        };
        let part = &parts[at];
        if !value.is_empty() {
            total = total.saturating_add(footprint(value, part.parts, limit - total));
        }
        let before = capacity(elements[at]);
        // A number takes at least one byte. Double the count, because a list that is split over repeated occurrences of
        // a message is merged into one vector, whose capacity can exceed the sum of theirs.
        elements[at] += if part.packed { 2 * value.len().max(1) } else { 1 };
        total = total.saturating_add((capacity(elements[at]) - before).saturating_mul(part.element));
    }
    total
}

/// The capacity of a vector after `count` pushes.
fn capacity(count: usize) -> usize {
    match count {
        0 => 0,
        count => count.next_power_of_two().max(4),
    }
}

/// Reads the next field's number, and its payload if it is length-delimited. Returns `None` at the end or on malformed
/// input.
fn next_field<'a>(rest: &mut &'a [u8]) -> Option<(u32, &'a [u8])> {
    let key = decode_varint(rest).ok()?;
    let number = (key >> 3) as u32;
    let payload = match key & 7 {
        0 => {
            decode_varint(rest).ok()?;
            &[]
        }
        1 => {
            rest.split_off(..8)?;
            &[]
        }
        2 => {
            let length = usize::try_from(decode_varint(rest).ok()?).ok()?;
            rest.split_off(..length)?
        }
        // No message here has groups, and the decoder skips them. Counting a group's fields as the message's own can
        // only overestimate.
        3 | 4 => &[],
        5 => {
            rest.split_off(..4)?;
            &[]
        }
        _ => return None,
    };
    Some((number, payload))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;
    use prost::Message;

    use super::*;
    use crate::v1::{
        AdminCreateTopicsRequest, AdminNewTopic, AdminReplicas, AssignedTopic, CommitRequest,
        CommittedRequest, FetchPartition, FetchRequest, NewRecord, OffsetToCommit, ProduceRequest,
        RecordHeader, ResetGroupOffsetsRequest, fetch_partition::Start,
    };

    /// The memory that a decoded message's elements actually use.
    trait Taken: Message + Default + DecodedSizeEstimate + std::fmt::Debug {
        fn taken(&self) -> usize;
    }

    impl Taken for ProduceRequest {
        fn taken(&self) -> usize {
            let headers = self.records.iter().map(|record| record.headers.capacity());
            self.records.capacity() * size_of::<NewRecord>()
                + headers.sum::<usize>() * size_of::<RecordHeader>()
        }
    }

    impl Taken for CommitRequest {
        fn taken(&self) -> usize {
            self.offsets.capacity() * size_of::<OffsetToCommit>()
        }
    }

    impl Taken for CommittedRequest {
        fn taken(&self) -> usize {
            let partitions = self.topics.iter().map(|topic| topic.partitions.capacity());
            self.topics.capacity() * size_of::<AssignedTopic>() + partitions.sum::<usize>() * size_of::<i32>()
        }
    }

    impl Taken for FetchRequest {
        fn taken(&self) -> usize {
            self.partitions.capacity() * size_of::<FetchPartition>()
        }
    }

    impl Taken for AdminCreateTopicsRequest {
        fn taken(&self) -> usize {
            let of_topic = |topic: &AdminNewTopic| {
                let replicas = topic.assignments.values();
                let replicas: usize = replicas.map(|replicas| replicas.broker_ids.capacity()).sum();
                topic.assignments.capacity() * size_of::<(i32, AdminReplicas)>()
                    + topic.configs.capacity() * size_of::<(String, String)>()
                    + replicas * size_of::<i32>()
            };
            self.topics.capacity() * size_of::<AdminNewTopic>()
                + self.topics.iter().map(of_topic).sum::<usize>()
        }
    }

    fn told<M: DecodedSizeEstimate>(bytes: &[u8]) -> usize {
        footprint(bytes, M::PARTS, usize::MAX)
    }

    /// Asserts that, if the bytes decode, the message uses no more memory than was estimated.
    fn holds_for<M: Taken>(bytes: &[u8]) -> Result<(), TestCaseError> {
        let told = told::<M>(bytes);
        if let Ok(message) = M::decode(Bytes::copy_from_slice(bytes)) {
            prop_assert!(
                message.taken() <= told,
                "{} > {told}: {message:?}",
                message.taken()
            );
        }
        Ok(())
    }

    fn holds_for_all(bytes: &[u8]) -> Result<(), TestCaseError> {
        holds_for::<ProduceRequest>(bytes)?;
        holds_for::<CommitRequest>(bytes)?;
        holds_for::<CommittedRequest>(bytes)?;
        holds_for::<FetchRequest>(bytes)?;
        holds_for::<AdminCreateTopicsRequest>(bytes)
    }

    fn produced(shape: &[(u8, u16)]) -> ProduceRequest {
        let record = |&(headers, bytes): &(u8, u16)| NewRecord {
            key: (bytes % 3 == 0).then(Bytes::new),
            value: Some(vec![0xff; usize::from(bytes)].into()),
            headers: vec![RecordHeader::default(); headers.into()],
            timestamp_ms: (bytes % 2 == 0).then_some(-1),
            partition: None,
        };
        ProduceRequest {
            topic: "t".to_owned(),
            records: shape.iter().map(record).collect(),
            timeout_ms: Some(u32::MAX),
            ..ProduceRequest::default()
        }
    }

    /// Message fragments with fields of every wire type, whose lengths may be valid or invalid.
    fn pieces() -> impl Strategy<Value = Vec<u8>> {
        let piece = (0..12_u8, 0..8_u8, prop::collection::vec(any::<u8>(), 0..6));
        prop::collection::vec(piece, 0..40).prop_map(|pieces| {
            let mut bytes = Vec::new();
            for (number, wire, payload) in pieces {
                bytes.push(number << 3 | wire);
                if wire == 2 {
                    bytes.push(payload.len() as u8);
                }
                bytes.extend(payload);
            }
            bytes
        })
    }

    proptest! {
        #[test]
        fn decoded_size_never_exceeds_the_estimate(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            holds_for_all(&bytes)?;
        }

        #[test]
        fn the_estimate_holds_for_any_field_order(bytes in pieces()) {
            holds_for_all(&bytes)?;
            // Nest the same bytes in fields 2 and 3, and in an unknown group.
            for prefix in [&[0x12][..], &[0x1a]] {
                let mut inside = prefix.to_vec();
                prost::encode_length_delimiter(bytes.len(), &mut inside).expect("a vector grows");
                inside.extend(&bytes);
                holds_for_all(&inside)?;
            }
            holds_for_all(&[&[0x7b][..], &bytes, &[0x7c]].concat())?;
        }

        #[test]
        fn the_estimate_for_records_is_exact(shape in prop::collection::vec((0..20_u8, 0..9_u16), 0..12)) {
            let bytes = produced(&shape).encode_to_vec();
            let decoded = ProduceRequest::decode(&bytes[..]).expect("it was encoded");
            prop_assert_eq!(told::<ProduceRequest>(&bytes), decoded.taken());
            // A truncated message never has a larger estimate.
            for end in 0..bytes.len() {
                prop_assert!(told::<ProduceRequest>(&bytes[..end]) <= decoded.taken());
            }
        }
    }

    #[test]
    fn small_wire_elements_count_with_their_decoded_size() {
        let empty_records = [0x12, 0].repeat(1 << 20);
        assert_eq!(
            told::<ProduceRequest>(&empty_records),
            (1 << 20) * size_of::<NewRecord>()
        );
        let names = [0x12, 0].repeat(1000);
        let request = ResetGroupOffsetsRequest::PARTS;
        assert!(exceeds(&names, request, 1000 * size_of::<AssignedTopic>()));
        assert_eq!(told::<ProduceRequest>(&[0x0a; 100]), 0, "one long name");
    }

    #[test]
    fn counting_stops_above_the_limit() {
        let (empty_records, record) = ([0x12, 0].repeat(1 << 20), size_of::<NewRecord>());
        assert_eq!(
            footprint(&empty_records, ProduceRequest::PARTS, 64 * record),
            128 * record
        );
        assert!(!exceeds(
            &empty_records[..128],
            ProduceRequest::PARTS,
            64 * record
        ));
        assert!(exceeds(&empty_records[..130], ProduceRequest::PARTS, 64 * record));
    }

    #[test]
    fn maps_and_packed_numbers_are_counted() {
        let topic = |n: i32| AdminNewTopic {
            name: n.to_string(),
            assignments: (0..n)
                .map(|partition| {
                    (
                        partition,
                        AdminReplicas {
                            broker_ids: (0..n).collect(),
                        },
                    )
                })
                .collect(),
            configs: (0..n).map(|key| (key.to_string(), String::new())).collect(),
            ..AdminNewTopic::default()
        };
        let request = AdminCreateTopicsRequest {
            topics: (0..70).map(topic).collect(),
            ..AdminCreateTopicsRequest::default()
        };
        holds_for_all(&request.encode_to_vec()).expect("it holds");
        let fetch = FetchRequest {
            partitions: vec![
                FetchPartition {
                    partition: 1,
                    start: Some(Start::Offset(7)),
                };
                100
            ],
            ..FetchRequest::default()
        };
        holds_for_all(&fetch.encode_to_vec()).expect("it holds");
        let committed = CommittedRequest {
            group_id: "g".to_owned(),
            topics: vec![
                AssignedTopic {
                    topic: "t".to_owned(),
                    partitions: (0..1000).collect()
                };
                9
            ],
        };
        holds_for_all(&committed.encode_to_vec()).expect("it holds");
    }
}
