//! Compares the guard and the codec with bytes written by Kafka 4.4's Java classes. `WriteSamples.java` produces them.

use std::fmt::Debug;

use bytes::Bytes;
use kafka_protocol::messages;
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion};

use super::{check_body, recode_as, tables};

/// One line per message, version and kind of content: `NAME VERSION HEADER_VERSION KIND HEX`.
const SAMPLES: &str = include_str!("samples.txt");

struct Sample {
    version: i16,
    header_version: i16,
    kind: &'static str,
    body: Bytes,
}

fn samples(name: &str) -> impl Iterator<Item = Sample> {
    SAMPLES.lines().filter_map(move |line| {
        let mut words = line.strip_prefix(name)?.split_whitespace();
        let [version, header_version, kind, hex] = std::array::from_fn(|_| words.next().unwrap_or_default());
        let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        Some(Sample {
            version: version.parse().unwrap(),
            header_version: header_version.parse().unwrap(),
            kind,
            body: (0..hex.len()).step_by(2).map(byte).collect(),
        })
    })
}

/// In a full sample, each string is its field's name, and each integer is a checksum of that name. Fields that the
/// version lacks have their defaults.
fn assert_values_match_their_fields(message: &impl Debug) {
    for line in format!("{message:#?}").lines() {
        let Some((field, value)) = line.trim().trim_end_matches(',').split_once(": ") else {
            continue;
        };
        let field = field.replace('_', "");
        if let Ok(number @ 1..) = value.parse::<i64>() {
            assert_eq!(
                number,
                field.bytes().map(i64::from).sum::<i64>() % 127 + 1,
                "{line}"
            );
        } else if let Some(text) = value.strip_prefix('"').filter(|text| *text != "\"") {
            assert_eq!(text.trim_end_matches('"'), field, "{line}");
        }
    }
}

/// Returns the number of samples that were checked.
fn assert_matches_kafka<M: Decodable + Encodable + HeaderVersion + Default + PartialEq + Debug>(
    name: &str,
) -> usize {
    for Sample {
        version,
        header_version,
        kind,
        body,
    } in samples(name)
    {
        let what = format!("{name} {version} {kind}");
        assert_eq!(M::header_version(version), header_version, "{what}");
        let message = M::decode(&mut body.clone(), version).unwrap();
        match kind {
            "default" => assert_eq!(message, M::default(), "{what}"),
            "full" => assert_values_match_their_fields(&message),
            _ => {}
        }
        assert_eq!(message.compute_size(version).unwrap(), body.len(), "{what}");
        assert_eq!(recode_as::<M>(version, body.clone()), Ok(body), "{what}");
    }
    samples(name).count()
}

macro_rules! every_message {
    ($($message:ident,)*) => {
        #[test]
        fn the_codec_matches_kafka() {
            let checked = [$(assert_matches_kafka::<messages::$message>(stringify!($message))),*];
            assert_eq!(checked.iter().sum::<usize>(), SAMPLES.lines().count());
        }
    };
}

every_message! {
    ShareFetchRequest,
    ShareFetchResponse,
    ShareAcknowledgeRequest,
    ShareAcknowledgeResponse,
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
    StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse,
    StreamsGroupDescribeRequest,
    StreamsGroupDescribeResponse,
    StreamsGroupTopologyDescriptionUpdateRequest,
    StreamsGroupTopologyDescriptionUpdateResponse,
    ListOffsetsRequest,
    ListOffsetsResponse,
    OffsetCommitRequest,
    OffsetCommitResponse,
    OffsetFetchRequest,
    OffsetFetchResponse,
    TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
    ApiVersionsRequest,
    WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
    DescribeLogDirsRequest,
    DescribeLogDirsResponse,
    DeleteGroupsRequest,
    DeleteGroupsResponse,
    AddRaftVoterRequest,
    AddRaftVoterResponse,
    UnregisterControllerRequest,
    UnregisterControllerResponse,
}

#[test]
fn the_guard_accepts_kafkas_requests_only_if_complete() {
    let mut checked = 0;
    for key in tables::iter().map(|api| api.key) {
        for Sample {
            version,
            header_version,
            body,
            ..
        } in samples(&format!("{key:?}Request"))
        {
            assert_eq!(key.request_header_version(version), header_version);
            assert_eq!(check_body(key, version, &body), Ok(()), "{key:?} {version}");
            for cut in 0..body.len() {
                assert!(check_body(key, version, &body[..cut]).is_err());
            }
            checked += 1;
        }
    }
    assert_eq!(checked, SAMPLES.matches("Request ").count());
}
