//! Golden bytes for the records in Kafka's schema.

use proptest::prelude::*;

use super::*;

fn topic(name: &str) -> TopicName {
    TopicName::new(name).expect("a topic's name")
}

/// A transaction with every field set.
fn full() -> TransactionMetadata {
    let partitions = [("a", 3), ("a", 7), ("bc", 0)];
    TransactionMetadata {
        producer: ProducerIdAndEpoch {
            id: ProducerId(0x0102),
            epoch: ProducerEpoch(i16::MAX),
        },
        previous_producer_id: Some(ProducerId(0x0102)),
        next_producer_id: Some(ProducerId(0x0304)),
        timeout_ms: 60_000,
        status: TransactionStatus::PrepareCommit,
        partitions: partitions
            .into_iter()
            .map(|(name, partition)| (topic(name), PartitionIndex(partition)))
            .collect(),
        updated_ms: 0x11,
        started_ms: Some(0x10),
        version: TransactionVersion::V2,
    }
}

const KEY: &[u8] = b"\0\0\0\x02id";
const HEAD: &[u8] = b"\0\0\0\0\0\0\x01\x02\x7f\xff\0\0\xea\x60\x02";
const TIMES: &[u8] = b"\0\0\0\0\0\0\0\x11\0\0\0\0\0\0\0\x10";

fn full_bytes() -> Vec<u8> {
    [
        b"\0\x01",
        HEAD,
        b"\x03\x02a\x03\0\0\0\x03\0\0\0\x07\0\x03bc\x02\0\0\0\0\0",
        TIMES,
        b"\x03\0\x08\0\0\0\0\0\0\x01\x02\x01\x08\0\0\0\0\0\0\x03\x04\x02\x02\0\x02",
    ]
    .concat()
}

#[test]
fn decoding_only_the_status_matches_full_decoding() {
    let id = TransactionalId::from("id");
    for level in [
        TransactionFeatureLevel::Plain,
        TransactionFeatureLevel::EpochPerTransaction,
    ] {
        for status in TransactionStatus::ALL {
            let transaction = TransactionMetadata { status, ..full() };
            assert_eq!(
                super::status(&encode(&id, Some(&transaction), level)),
                Some(status)
            );
        }
        assert_eq!(status(&encode(&id, None, level)), None);
    }
}

#[test]
fn records_match_the_kafka_encoding() {
    let id = TransactionalId::from("id");
    let plain = TransactionMetadata {
        previous_producer_id: None,
        next_producer_id: None,
        version: TransactionVersion::V1,
        ..full()
    };
    let plain_bytes = [
        b"\0\0",
        HEAD,
        b"\0\0\0\x02\0\x01a\0\0\0\x02\0\0\0\x03\0\0\0\x07\0\x02bc\0\0\0\x01\0\0\0\0",
        TIMES,
    ]
    .concat();
    let empty = TransactionMetadata::new(ProducerIdAndEpoch::first(ProducerId(5)), 1, 2);
    let empty_bytes = |version: &[u8], null: &[u8], end: &[u8]| {
        let head = b"\0\0\0\0\0\0\0\x05\0\0\0\0\0\x01\0";
        let times = b"\0\0\0\0\0\0\0\x02\xff\xff\xff\xff\xff\xff\xff\xff";
        [version, head, null, times, end].concat()
    };
    let no_list = b"\xff\xff\xff\xff";
    for (transaction, level, bytes) in [
        (&full(), TransactionFeatureLevel::Tagged, full_bytes()),
        // Only version 1 can store these fields.
        (&full(), TransactionFeatureLevel::Plain, full_bytes()),
        (&plain, TransactionFeatureLevel::Plain, plain_bytes),
        (
            &empty,
            TransactionFeatureLevel::Plain,
            empty_bytes(b"\0\0", no_list, b""),
        ),
        (
            &empty,
            TransactionFeatureLevel::EpochPerTransaction,
            empty_bytes(b"\0\x01", b"\0", b"\0"),
        ),
    ] {
        let record = encode(&id, Some(transaction), level);
        assert_eq!((&*record.key, record.value.as_deref()), (KEY, Some(&*bytes)));
        assert!(record.framed_size() <= largest_size(&id, transaction));
        assert_eq!(
            decode(KEY, Some(&bytes)),
            Ok((id.clone(), Some(transaction.clone())))
        );
        for end in 0..bytes.len() {
            assert_eq!(
                decode(KEY, Some(&bytes[..end])),
                Err(RecordError::Wire(WireError::Truncated)),
                "{end}"
            );
        }
    }
    assert_eq!(encode(&id, None, TransactionFeatureLevel::Plain).value, None);
    assert_eq!(decode(KEY, None), Ok((id, None)));
}

#[test]
fn unknown_tags_are_skipped() {
    let mut bytes = full_bytes();
    let tags = bytes.len() - 25;
    bytes[tags] = 4;
    bytes.extend(b"\x09\x02\0\x07");
    assert_eq!(decode(KEY, Some(&bytes)).map(|(_, read)| read), Ok(Some(full())));
}

#[test]
fn unreadable_records_get_specific_errors() {
    let broken = |at: usize, byte: u8| {
        let mut bytes = full_bytes();
        bytes[at] = byte;
        decode(KEY, Some(&bytes)).map(|_| ())
    };
    assert_eq!(broken(1, 2), Err(RecordError::Value(2)));
    assert_eq!(broken(10, 0xff), Err(RecordError::Epoch(-1)));
    assert_eq!(broken(16, 6), Err(RecordError::Status(6)));
    assert_eq!(broken(21, 0xff), Err(RecordError::Partition(-16_777_213)));
    assert_eq!(
        broken(19, b'/'),
        Err(InvalidTopicName::Characters("/".to_owned()).into())
    );
    assert_eq!(broken(19, 0xff), Err(RecordError::Wire(WireError::Utf8)));
    assert_eq!(decode(b"\0\x01\0\0", None), Err(RecordError::Key(1)));
    assert_eq!(
        decode(b"\0\0\xff\xff", None),
        Err(RecordError::Wire(WireError::Null))
    );
    assert_eq!(
        decode(b"\0\0\0\0\0", None),
        Err(RecordError::Wire(WireError::LeftOver))
    );
    let more = [&full_bytes()[..], b"\0"].concat();
    assert_eq!(
        decode(KEY, Some(&more)),
        Err(RecordError::Wire(WireError::LeftOver))
    );
}

proptest! {
    #[test]
    fn arbitrary_bytes_that_decode_also_round_trip(
        version in 0..2_u8, bytes in prop::collection::vec(any::<u8>(), 0..200),
    ) {
        let value = [&[0, version], &bytes[..]].concat();
        if let Ok((id, Some(read))) = decode(KEY, Some(&value)) {
            let again = encode(&id, Some(&read), TransactionFeatureLevel::Tagged);
            prop_assert_eq!(decode(&again.key, again.value.as_deref()), Ok((id, Some(read))));
        }
    }
}
