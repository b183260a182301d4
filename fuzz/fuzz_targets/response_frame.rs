//! Decodes a response from another cluster under libFuzzer. The first two bytes select the API and its version.
#![no_main]

use bytes::Bytes;
use kafka_client::{MalformedResponse, decode_response};
use kafka_protocol::{messages, protocol::Request};

fn decode<R: Request>(version: i16, frame: &[u8]) {
    let result = decode_response::<R>(Bytes::copy_from_slice(frame), version, 0);
    assert!(
        !matches!(result, Err(MalformedResponse::Content(_))),
        "the guard accepted a frame that does not decode"
    );
}

const DECODERS: &[fn(i16, &[u8])] = &[
    decode::<messages::ApiVersionsRequest>,
    decode::<messages::SaslHandshakeRequest>,
    decode::<messages::SaslAuthenticateRequest>,
    decode::<messages::MetadataRequest>,
    decode::<messages::DescribeConfigsRequest>,
    decode::<messages::ListOffsetsRequest>,
    decode::<messages::FetchRequest>,
    decode::<messages::FindCoordinatorRequest>,
    decode::<messages::ListGroupsRequest>,
    decode::<messages::DescribeGroupsRequest>,
    decode::<messages::ConsumerGroupDescribeRequest>,
    decode::<messages::OffsetFetchRequest>,
    decode::<messages::ListTransactionsRequest>,
    decode::<messages::DescribeTransactionsRequest>,
    decode::<messages::DescribeProducersRequest>,
    decode::<messages::DescribeAclsRequest>,
    decode::<messages::DescribeClientQuotasRequest>,
    decode::<messages::DescribeUserScramCredentialsRequest>,
    decode::<messages::DescribeLogDirsRequest>,
    decode::<messages::ShareFetchRequest>,
    decode::<messages::ShareAcknowledgeRequest>,
    decode::<messages::DescribeShareGroupOffsetsRequest>,
];

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    if let [api, version, frame @ ..] = data {
        DECODERS[usize::from(*api) % DECODERS.len()](i16::from(*version % 32), frame);
    }
});
