//! Sets the throttle time in responses to clients that exceed a quota.

use std::time::Duration;

use bytes::BytesMut;
use kafka_protocol::messages::ProduceResponse;
use kafka_protocol::protocol::{Decodable, HeaderVersion};
use protocol::ApiKey;
use security::quota::ThrottleDecision;

use super::fetch_encoder::{self, FetchResponseData};
use super::request::{EncodeError, EncodedResponse, encode};
use broker::partitions::fetch_session::FetchSessionReceipt;

/// The size of the length prefix and correlation id, which precede the response body.
const HEADER: usize = 8;

/// The details of a throttled request that are needed to write the throttle time into its response.
#[derive(Clone, Copy, Debug)]
pub(super) struct ThrottledRequest {
    pub(super) api: ApiKey,
    pub(super) version: i16,
    pub(super) correlation_id: i32,
}

/// Writes the throttle time into a response. A Fetch response that the quota does not allow yet is replaced by an empty
/// one.
pub(super) fn notify(
    responded: ThrottledRequest,
    response: EncodedResponse,
    given: ThrottleDecision,
) -> Result<EncodedResponse, EncodeError> {
    let response = match given {
        ThrottleDecision::Now(wait) if wait.is_zero() => return Ok(response),
        ThrottleDecision::Now(_) => response,
        ThrottleDecision::Later(_) => fetch_encoder::encode(
            responded.correlation_id,
            responded.version,
            FetchResponseData {
                session: response.fetch_session.and_then(FetchSessionReceipt::withhold),
                ..FetchResponseData::default()
            },
        ),
    };
    let wait_ms = milliseconds(given.wait());
    if responded.api == ApiKey::Produce {
        return notify_producer(responded, response, wait_ms);
    }
    let Some(at) = throttle_time_position(responded.api, responded.version, response.size()) else {
        return Ok(response);
    };
    let mut response = response;
    if let Some(first) = response.chunks.first_mut()
        && first.len() >= at + 4
    {
        let mut bytes = BytesMut::from(&first[..]);
        bytes[at..at + 4].copy_from_slice(&wait_ms.to_be_bytes());
        *first = bytes.freeze();
    }
    Ok(response)
}

/// Converts to milliseconds, rounding up so that the client does not return early and get throttled again.
fn milliseconds(wait: Duration) -> i32 {
    let up = wait.as_nanos().div_ceil(1_000_000);
    i32::try_from(up).unwrap_or(i32::MAX)
}

/// Sets the throttle time of a Produce response by re-encoding it, because the throttle time is its last field.
fn notify_producer(
    responded: ThrottledRequest,
    answer: EncodedResponse,
    wait_ms: i32,
) -> Result<EncodedResponse, EncodeError> {
    let ThrottledRequest {
        version,
        correlation_id,
        ..
    } = responded;
    let header_version = ProduceResponse::header_version(version);
    let bytes = answer.chunks.concat();
    let mut body = &bytes[HEADER + usize::from(header_version > 0)..];
    let response = ProduceResponse::decode(&mut body, version).map_err(|error| EncodeError {
        version,
        reason: error.to_string(),
    })?;
    let response = response.with_throttle_time_ms(wait_ms);
    encode(correlation_id, version, header_version, &response)
}

/// The byte position of `throttle_time_ms` in a response of `size` bytes. `None` if the field is absent or has no
/// fixed position; the client is then throttled without being told.
fn throttle_time_position(api: ApiKey, version: i16, size: usize) -> Option<usize> {
    let flexible = usize::from(api.response_header_version(version) > 0);
    let (since, at) = match api {
        ApiKey::Produce
        | ApiKey::ApiVersions
        | ApiKey::WriteTxnMarkers
        | ApiKey::DescribeQuorum
        | ApiKey::SaslHandshake
        | ApiKey::SaslAuthenticate => return None,
        ApiKey::Fetch
        | ApiKey::FindCoordinator
        | ApiKey::Heartbeat
        | ApiKey::LeaveGroup
        | ApiKey::SyncGroup
        | ApiKey::DescribeGroups
        | ApiKey::ListGroups
        | ApiKey::DeleteTopics => (1, 0),
        ApiKey::ListOffsets | ApiKey::JoinGroup | ApiKey::CreateTopics | ApiKey::OffsetForLeaderEpoch => {
            (2, 0)
        }
        ApiKey::Metadata | ApiKey::OffsetCommit | ApiKey::OffsetFetch => (3, 0),
        // The field follows the error code.
        ApiKey::OffsetDelete => (0, 2),
        // The field is the last one, before the empty tagged section of flexible versions.
        ApiKey::CreateDelegationToken
        | ApiKey::RenewDelegationToken
        | ApiKey::ExpireDelegationToken
        | ApiKey::DescribeDelegationToken => return size.checked_sub(4 + flexible),
        _ => (0, 0),
    };
    (version >= since).then_some(HEADER + flexible + at)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::fetch_response::FetchableTopicResponse;
    use kafka_protocol::messages::*;
    use kafka_protocol::protocol::Encodable;

    use super::*;
    use crate::api::APIS;

    const WAIT: Duration = Duration::from_millis(0x0102_0304);

    fn told<M: Encodable + HeaderVersion>(api: ApiKey, version: i16, without: &M, with: &M) -> Option<()> {
        let encoded = |message: &M| encode(7, version, M::header_version(version), message).ok();
        let responded = ThrottledRequest {
            api,
            version,
            correlation_id: 7,
        };
        let response = notify(responded, encoded(without)?, ThrottleDecision::Now(WAIT)).expect("encodes");
        assert_eq!(
            response.chunks.concat(),
            encoded(with)?.chunks.concat(),
            "{api:?} {version}"
        );
        Some(())
    }

    macro_rules! responses {
        ($($api:ident => $response:ident,)*) => {
            fn check(api: ApiKey, version: i16) -> Option<()> {
                match api {
                    $(ApiKey::$api => {
                        let without = $response::default();
                        let with = without.clone().with_throttle_time_ms(0x0102_0304);
                        told(api, version, &without, &with)
                    })*
                    // These APIs have no throttle time field, or not at a fixed position.
                    ApiKey::ApiVersions
                    | ApiKey::WriteTxnMarkers
                    | ApiKey::DescribeQuorum
                    | ApiKey::SaslHandshake
                    | ApiKey::SaslAuthenticate => Some(()),
                    other => panic!("this test does not know {other:?}"),
                }
            }
        };
    }

    responses! {
        Produce => ProduceResponse,
        Fetch => FetchResponse,
        Metadata => MetadataResponse,
        OffsetCommit => OffsetCommitResponse,
        OffsetFetch => OffsetFetchResponse,
        FindCoordinator => FindCoordinatorResponse,
        JoinGroup => JoinGroupResponse,
        Heartbeat => HeartbeatResponse,
        LeaveGroup => LeaveGroupResponse,
        SyncGroup => SyncGroupResponse,
        DescribeGroups => DescribeGroupsResponse,
        ListGroups => ListGroupsResponse,
        CreateTopics => CreateTopicsResponse,
        DeleteTopics => DeleteTopicsResponse,
        DeleteRecords => DeleteRecordsResponse,
        InitProducerId => InitProducerIdResponse,
        OffsetForLeaderEpoch => OffsetForLeaderEpochResponse,
        AddPartitionsToTxn => AddPartitionsToTxnResponse,
        AddOffsetsToTxn => AddOffsetsToTxnResponse,
        EndTxn => EndTxnResponse,
        TxnOffsetCommit => TxnOffsetCommitResponse,
        DescribeAcls => DescribeAclsResponse,
        CreateAcls => CreateAclsResponse,
        DeleteAcls => DeleteAclsResponse,
        DescribeConfigs => DescribeConfigsResponse,
        AlterConfigs => AlterConfigsResponse,
        AlterReplicaLogDirs => AlterReplicaLogDirsResponse,
        CreatePartitions => CreatePartitionsResponse,
        ElectLeaders => ElectLeadersResponse,
        IncrementalAlterConfigs => IncrementalAlterConfigsResponse,
        AlterPartitionReassignments => AlterPartitionReassignmentsResponse,
        ListPartitionReassignments => ListPartitionReassignmentsResponse,
        OffsetDelete => OffsetDeleteResponse,
        DescribeClientQuotas => DescribeClientQuotasResponse,
        AlterClientQuotas => AlterClientQuotasResponse,
        DescribeUserScramCredentials => DescribeUserScramCredentialsResponse,
        AlterUserScramCredentials => AlterUserScramCredentialsResponse,
        UpdateFeatures => UpdateFeaturesResponse,
        DescribeCluster => DescribeClusterResponse,
        DescribeProducers => DescribeProducersResponse,
        UnregisterBroker => UnregisterBrokerResponse,
        DescribeTransactions => DescribeTransactionsResponse,
        ListTransactions => ListTransactionsResponse,
        ConsumerGroupHeartbeat => ConsumerGroupHeartbeatResponse,
        ConsumerGroupDescribe => ConsumerGroupDescribeResponse,
        ListConfigResources => ListConfigResourcesResponse,
        DescribeTopicPartitions => DescribeTopicPartitionsResponse,
        RemoveRaftVoter => RemoveRaftVoterResponse,
        CreateDelegationToken => CreateDelegationTokenResponse,
        RenewDelegationToken => RenewDelegationTokenResponse,
        ExpireDelegationToken => ExpireDelegationTokenResponse,
        DescribeDelegationToken => DescribeDelegationTokenResponse,
        GetTelemetrySubscriptions => GetTelemetrySubscriptionsResponse,
        PushTelemetry => PushTelemetryResponse,
        ShareGroupHeartbeat => ShareGroupHeartbeatResponse,
        ShareGroupDescribe => ShareGroupDescribeResponse,
        AlterShareGroupOffsets => AlterShareGroupOffsetsResponse,
        DeleteShareGroupOffsets => DeleteShareGroupOffsetsResponse,
        ShareFetch => ShareFetchResponse,
        ShareAcknowledge => ShareAcknowledgeResponse,
        DescribeShareGroupOffsets => DescribeShareGroupOffsetsResponse,
        StreamsGroupHeartbeat => StreamsGroupHeartbeatResponse,
        StreamsGroupDescribe => StreamsGroupDescribeResponse,
        StreamsGroupTopologyDescriptionUpdate => StreamsGroupTopologyDescriptionUpdateResponse,
        ListOffsets => ListOffsetsResponse,
        DescribeLogDirs => DescribeLogDirsResponse,
        DeleteGroups => DeleteGroupsResponse,
        AddRaftVoter => AddRaftVoterResponse,
        UnregisterController => UnregisterControllerResponse,
    }

    #[test]
    fn the_throttle_time_is_set_in_every_response_that_has_the_field() {
        for api in APIS {
            for version in api.served_from..=api.to {
                assert!(
                    check(api.key, version).is_some(),
                    "{:?} {version} does not encode",
                    api.key
                );
            }
        }
    }

    #[test]
    fn a_throttled_fetch_response_is_empty() {
        let full = encode(
            7,
            12,
            1,
            &FetchResponse::default().with_responses(vec![FetchableTopicResponse::default()]),
        );
        let responded = ThrottledRequest {
            api: ApiKey::Fetch,
            version: 12,
            correlation_id: 7,
        };
        let held = notify(responded, full.expect("encodes"), ThrottleDecision::Later(WAIT)).expect("encodes");
        let empty = FetchResponse::default().with_throttle_time_ms(0x0102_0304);
        let empty = encode(7, 12, 1, &empty).expect("encodes");
        assert_eq!(held.chunks.concat(), empty.chunks.concat());
    }
}
