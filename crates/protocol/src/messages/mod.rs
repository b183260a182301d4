//! The Kafka messages, and versions of messages, that the `kafka-protocol` crate lacks.
//!
//! Each message has one declaration, which yields its structs, their codec and the schema that the
//! [guard](crate::guard) validates them with. Struct and field names, field order and defaults are Kafka's. A field
//! that a version lacks is skipped when encoding, and has its default after decoding. Tagged fields are skipped, because
//! none of these messages defines any.
//!
//! The tests compare every declaration with bytes written by Kafka's Java classes.

mod admin;
mod declare;
mod field;
mod offsets;
mod share;
mod streams;
#[cfg(test)]
mod tests;

pub use admin::*;
pub use declare::{Declaration, Declared, Direction};
pub use offsets::*;
pub use share::*;
pub use streams::*;

/// Every declared message.
pub const DECLARATIONS: &[Declaration] = &[
    ShareFetchRequest::DECLARATION,
    ShareFetchResponse::DECLARATION,
    ShareAcknowledgeRequest::DECLARATION,
    ShareAcknowledgeResponse::DECLARATION,
    DescribeShareGroupOffsetsRequest::DECLARATION,
    DescribeShareGroupOffsetsResponse::DECLARATION,
    StreamsGroupHeartbeatRequest::DECLARATION,
    StreamsGroupHeartbeatResponse::DECLARATION,
    StreamsGroupDescribeRequest::DECLARATION,
    StreamsGroupDescribeResponse::DECLARATION,
    StreamsGroupTopologyDescriptionUpdateRequest::DECLARATION,
    StreamsGroupTopologyDescriptionUpdateResponse::DECLARATION,
    ListOffsetsRequest::DECLARATION,
    ListOffsetsResponse::DECLARATION,
    OffsetCommitRequest::DECLARATION,
    OffsetCommitResponse::DECLARATION,
    OffsetFetchRequest::DECLARATION,
    OffsetFetchResponse::DECLARATION,
    TxnOffsetCommitRequest::DECLARATION,
    TxnOffsetCommitResponse::DECLARATION,
    ApiVersionsRequest::DECLARATION,
    WriteTxnMarkersRequest::DECLARATION,
    WriteTxnMarkersResponse::DECLARATION,
    DescribeLogDirsRequest::DECLARATION,
    DescribeLogDirsResponse::DECLARATION,
    DeleteGroupsRequest::DECLARATION,
    DeleteGroupsResponse::DECLARATION,
    AddRaftVoterRequest::DECLARATION,
    AddRaftVoterResponse::DECLARATION,
    UnregisterControllerRequest::DECLARATION,
    UnregisterControllerResponse::DECLARATION,
];

/// Pairs each request with its response, for clients that are generic over `kafka-protocol`'s `Request`.
macro_rules! responses {
    ($($request:ident => $response:ident,)*) => {$(
        impl kafka_protocol::protocol::Request for $request {
            const KEY: i16 = Self::DECLARATION.key as i16;
            type Response = $response;
        }
    )*};
}

responses! {
    ShareFetchRequest => ShareFetchResponse,
    ShareAcknowledgeRequest => ShareAcknowledgeResponse,
    DescribeShareGroupOffsetsRequest => DescribeShareGroupOffsetsResponse,
    StreamsGroupHeartbeatRequest => StreamsGroupHeartbeatResponse,
    StreamsGroupDescribeRequest => StreamsGroupDescribeResponse,
    StreamsGroupTopologyDescriptionUpdateRequest => StreamsGroupTopologyDescriptionUpdateResponse,
    ListOffsetsRequest => ListOffsetsResponse,
    OffsetCommitRequest => OffsetCommitResponse,
    OffsetFetchRequest => OffsetFetchResponse,
    TxnOffsetCommitRequest => TxnOffsetCommitResponse,
    WriteTxnMarkersRequest => WriteTxnMarkersResponse,
    DescribeLogDirsRequest => DescribeLogDirsResponse,
    DeleteGroupsRequest => DeleteGroupsResponse,
    AddRaftVoterRequest => AddRaftVoterResponse,
    UnregisterControllerRequest => UnregisterControllerResponse,
}
