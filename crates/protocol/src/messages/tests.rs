//! Compares the declarations with bytes written by Kafka 4.4's Java classes. `samples/WriteSamples.java` produces them.

use std::fmt::Debug;

use bytes::Bytes;
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion};
use proptest::prelude::*;

use super::*;
use crate::guard::{self, MAX_ELEMENTS, RequestValidationError};

/// One line per message, version and kind of content: `NAME VERSION HEADER_VERSION KIND HEX`.
const SAMPLES: &str = include_str!("samples/samples.txt");

/// The header version and body of a sample.
fn sample(declared: &Declaration, version: i16, kind: &str) -> (i16, Bytes) {
    let prefix = format!("{:?}{:?} {version} ", declared.key, declared.direction);
    let mut lines = SAMPLES
        .lines()
        .filter_map(|line| line.strip_prefix(&prefix)?.split_once(' '));
    let (header, hex) = lines
        .find_map(|(header, rest)| Some((header, rest.strip_prefix(kind)?.trim_start())))
        .unwrap_or_else(|| panic!("no sample for {prefix}{kind}"));
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    (
        header.parse().unwrap(),
        (0..hex.len()).step_by(2).map(byte).collect(),
    )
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

fn assert_matches_kafka<M: Declared + HeaderVersion + Default + PartialEq + Debug>() {
    let declared = &M::DECLARATION;
    for version in declared.versions() {
        let what = format!("{:?}{:?} {version}", declared.key, declared.direction);
        let decoded = |kind| {
            let (header_version, mut body) = sample(declared, version, kind);
            assert_eq!(M::header_version(version), header_version, "{what}");
            let message = M::decode(&mut body, version).unwrap();
            assert!(body.is_empty(), "{what} {kind}");
            message
        };
        assert_eq!(decoded("default"), M::default(), "{what}");
        assert_values_match_their_fields(&decoded("full"));
        assert_eq!(decoded("tagged"), decoded("full"), "{what}");
        for kind in ["default", "full", "null"] {
            let (_, body) = sample(declared, version, kind);
            assert_eq!(
                (declared.recode)(version, body.clone()).unwrap(),
                body,
                "{what} {kind}"
            );
        }
    }
}

macro_rules! every_message {
    ($($message:ident,)*) => {
        #[test]
        fn every_version_of_every_message_matches_kafka() {
            let checked = [$(assert_matches_kafka::<$message>()),*];
            assert_eq!(checked.len(), DECLARATIONS.len());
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
fn the_guard_accepts_declared_requests_only_if_complete() {
    for declared in DECLARATIONS
        .iter()
        .filter(|declared| declared.direction == Direction::Request)
    {
        for version in declared.versions() {
            let (header_version, body) = sample(declared, version, "tagged");
            assert_eq!(declared.key.request_header_version(version), header_version);
            assert_eq!(guard::check_body(declared.key, version, &body), Ok(()));
            for cut in 0..body.len() {
                assert!(guard::check_body(declared.key, version, &body[..cut]).is_err());
                assert!((declared.recode)(version, body.slice(..cut)).is_err());
            }
        }
        assert!(guard::check_body(declared.key, declared.max + 1, &[0; 64]).is_err());
    }
}

#[test]
fn counts_are_checked_before_anything_is_allocated() {
    let error_of = |body: Vec<u8>| {
        let error = DeleteGroupsRequest::decode(&mut Bytes::from(body), 3).unwrap_err();
        error.downcast::<RequestValidationError>().unwrap()
    };
    let claimed = error_of(vec![0xff, 0xff, 0xff, 0xff, 0x0f]);
    assert!(matches!(claimed, RequestValidationError::Truncated { .. }));
    let mut body = Vec::new();
    let groups_names = vec!["".into(); MAX_ELEMENTS + 1];
    DeleteGroupsRequest { groups_names }.encode(&mut body, 3).unwrap();
    assert!(matches!(
        error_of(body),
        RequestValidationError::TooManyElements { .. }
    ));
}

#[test]
fn a_string_that_does_not_fit_its_length_prefix_is_not_encoded() {
    let groups_names = vec!["g".repeat(1 << 15).into()];
    let request = DeleteGroupsRequest { groups_names };
    assert!(request.encode(&mut Vec::new(), 1).is_err());
    assert_eq!(request.compute_size(2).unwrap(), 1 + 3 + (1 << 15) + 1);
}

proptest! {
    #[test]
    fn a_damaged_message_decodes_exactly_if_the_guard_accepts_it(
        declared in prop::sample::select(DECLARATIONS),
        damage in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 1..4),
    ) {
        let mut body = sample(&declared, declared.max, "tagged").1.to_vec();
        for (at, byte) in damage {
            let at = at.index(body.len());
            body[at] = byte;
        }
        let accepted = declared.check(declared.max, &body).is_ok();
        prop_assert_eq!((declared.recode)(declared.max, body.into()).is_ok(), accepted);
    }
}
