//! Invalid request frames close the connection without a response, and no memory is reserved for sizes that a client
//! only declares.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, MetadataRequest, ResponseHeader,
    metadata_request::MetadataRequestTopic,
};
use kafka_protocol::protocol::Decodable;
use protocol::ErrorCode;

use super::fixture::BadInputFixture;
use harness::{Client, frame, text, topic_name};

const CLOSED: &str = "closed without a word";
/// `socket.request.max.bytes`
const LARGEST: i32 = 100 << 20;

const METADATA: i16 = 3;
const FETCH: i16 = 1;

/// A request without its length prefix: header version 1 with a null client id, and a body.
fn request(key: i16, version: i16, body: &[u8]) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(key);
    bytes.put_i16(version);
    bytes.put_i32(77);
    bytes.put_i16(-1);
    bytes.put_slice(body);
    bytes.freeze()
}

/// Like `request`, with the empty tagged fields of a flexible header.
fn flexible(key: i16, version: i16, body: &[u8]) -> Bytes {
    request(key, version, &[&[0], body].concat())
}

#[test]
fn invalid_frame_lengths_close_the_connection() {
    let fixture = BadInputFixture::shared();
    for length in [-1, i32::MIN, 0, 7, LARGEST + 1, i32::MAX] {
        let mut client = fixture.client();
        client.send_bytes(&length.to_be_bytes());
        client.send_bytes(&[0; 100]);
        client.expect_silent_close(&format!("length {length}"));
        fixture.after(&format!("length prefix {length}"), CLOSED);
    }
}

#[test]
fn a_large_length_prefix_allocates_little_memory() {
    let fixture = BadInputFixture::start(&[]);
    let before = fixture.resident_mib();
    let clients: Vec<Client> = (0..100)
        .map(|_| {
            let mut client = fixture.client();
            client.send_bytes(&LARGEST.to_be_bytes());
            client.send_bytes(&[0; 1000]);
            client
        })
        .collect();
    // A later client got its response, so the server has accepted and read from these connections.
    fixture.after("100 × a length prefix of 100 MiB", "waits for the rest");
    fixture.expect_given_back(before, 64, "bytes that never came");
    drop(clients);
}

/// A frame that really is large is accepted, and its memory is released while the connection stays open.
#[test]
fn memory_is_released_after_a_large_frame() {
    let fixture = BadInputFixture::start(&[]);
    let before = fixture.resident_mib();
    // A 30 MiB batch, which is rejected because the topic allows 1 MiB.
    let topic = fixture.topic("given-back");
    let large = harness::batch(&[&vec![b'x'; 30 << 20]]);
    let clients: Vec<Client> = (0..8)
        .map(|_| {
            let mut client = fixture.client();
            let request = super::ground::produce_request(13, &topic, -1, large.clone());
            let response = super::ground::only_partition(client.call(13, &request));
            assert_eq!(response.error_code, ErrorCode::MessageTooLarge.code());
            client
        })
        .collect();
    fixture.after("8 × a batch of 30 MiB, then idle", "MESSAGE_TOO_LARGE");
    fixture.expect_given_back(before, 100, "8 idle connections");
    drop(clients);
}

#[test]
fn truncated_bodies_close_the_connection() {
    let fixture = BadInputFixture::shared();
    let topics = (0..3)
        .map(|n| MetadataRequestTopic::default().with_name(Some(topic_name(&format!("some-topic-{n}")))));
    let whole = MetadataRequest::default().with_topics(Some(topics.collect()));
    for version in [1, 9, 12] {
        let whole = frame(version, 1, &whole);
        for cut in (1..whole.len() - 12).step_by(3) {
            let mut client = fixture.client();
            client.send_frame(&whole[4..whole.len() - cut]);
            client.expect_silent_close(&format!("Metadata {version} without its last {cut} bytes"));
        }
        fixture.after(&format!("Metadata {version} cut at every third byte"), CLOSED);
    }
}

#[test]
fn false_counts_and_varints_close_the_connection() {
    let fixture = BadInputFixture::shared();
    let bodies: [(&str, Bytes); 8] = [
        (
            "array count 2147483647 in 4 bytes",
            request(METADATA, 1, &[0x7f, 0xff, 0xff, 0xff]),
        ),
        ("array count −2", request(METADATA, 1, &[0xff, 0xff, 0xff, 0xfe])),
        (
            "compact array count of 4 billion",
            flexible(METADATA, 9, &[0xff, 0xff, 0xff, 0xff, 0x0f]),
        ),
        (
            "varint overflow",
            flexible(METADATA, 9, &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff]),
        ),
        ("varint that does not end", flexible(METADATA, 9, &[0x80])),
        (
            "string length −7",
            request(METADATA, 1, &[0, 0, 0, 1, 0xff, 0xf9]),
        ),
        (
            "a name that is not UTF-8",
            request(METADATA, 1, &[0, 0, 0, 1, 0, 2, 0xc3, 0x28]),
        ),
        (
            "a client id longer than the frame",
            Bytes::from_static(&[0, 3, 0, 1, 0, 0, 0, 1, 0x7f, 0xff]),
        ),
    ];
    for (what, body) in bodies {
        let mut client = fixture.client();
        client.send_frame(&body);
        client.expect_silent_close(what);
        fixture.after(what, CLOSED);
    }
}

#[test]
fn requests_with_too_many_elements_are_rejected() {
    let fixture = BadInputFixture::shared();
    let before = fixture.resident_mib();
    // 20 MiB of empty names would be gigabytes once decoded.
    let count = 10 << 20;
    let mut body = BytesMut::new();
    body.put_i32(count);
    body.put_bytes(0, 2 * count as usize);
    let mut client = fixture.client();
    client.send_frame(&request(METADATA, 1, &body));
    client.expect_silent_close("ten million topics");
    fixture.after("Metadata for 10 million empty names", CLOSED);
    fixture.expect_given_back(before, 200, "ten million topics");
}

#[test]
fn unsupported_apis_and_versions_close_the_connection() {
    let fixture = BadInputFixture::shared();
    for (key, version) in [
        (-1, 0),
        (4, 0),
        (7, 1),
        (9999, 0),
        (METADATA, 14),
        (METADATA, -1),
        (FETCH, 3),
        (FETCH, 19),
        (0, 0),
        (0, 14),
    ] {
        let mut client = fixture.client();
        client.send_frame(&request(key, version, &[0; 30]));
        client.expect_silent_close(&format!("API {key} version {version}"));
        fixture.after(&format!("API key {key} version {version}"), CLOSED);
    }
}

#[test]
fn an_unknown_api_versions_version_gets_a_version_0_response() {
    let fixture = BadInputFixture::shared();
    for version in [6, 99, i16::MAX, -1] {
        let mut client = fixture.client();
        // The body is not parsed.
        client.send_frame(&request(18, version, &[0xff; 9]));
        let mut bytes = client.receive_frame().unwrap();
        assert_eq!(ResponseHeader::decode(&mut bytes, 0).unwrap().correlation_id, 77);
        let response = ApiVersionsResponse::decode(&mut bytes, 0).unwrap();
        assert!(bytes.is_empty());
        assert_eq!(response.error_code, ErrorCode::UnsupportedVersion.code());
        let keys: Vec<_> = response
            .api_keys
            .iter()
            .map(|api| (api.api_key, api.min_version, api.max_version))
            .collect();
        assert_eq!(keys, [(18, 0, 5)]);
        // The connection stays usable.
        let request = ApiVersionsRequest::default()
            .with_client_software_name(text("test"))
            .with_client_software_version(text("1"));
        assert_eq!(client.call(4, &request).error_code, 0);
        fixture.after(
            &format!("ApiVersions version {version}"),
            "version 0, UNSUPPORTED_VERSION, (18, 0, 5)",
        );
    }
}
