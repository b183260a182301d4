//! Proxies OffsetFetch requests that reach a broker which is not, or not yet, the group's coordinator.
//!
//! Kafka's brokers return NOT_COORDINATOR, and clients look for the coordinator again. But librdkafka (2.16 and
//! earlier, its issue 5586) does not retry for a newly assigned partition, and never consumes it. aiokafka 0.14 treats
//! the error as "nothing is committed". This broker therefore queries the coordinator itself. The client finds the
//! coordinator on its next heartbeat or commit.

use std::collections::HashSet;

use futures::FutureExt;
use kafka_protocol::messages::TopicName as WireTopicName;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use kafka_protocol::protocol::StrBytes;
use protocol::ErrorCode;
use protocol::grpc::v1::{
    AssignedTopic, InternalHello, KafkaError, RelayFetchOffsetsReply, RelayFetchOffsetsRequest,
    RelayPartitionOffset, RelayTopicOffsets, RelayWantedOffsets,
};
use tokio::time::Instant;

use super::coordinator_lookup::CoordinatorLocation;
use super::grpc_offsets::{OFFSETS_API, error_of, wire_group};
use super::retry::{is_coordinator_unavailable, unavailable};
use crate::relay::{code_of, is_permanent, kafka_error};
use crate::service::access::AuthorizationGrant;
use crate::service::{CallerScopedBrokerService, ServiceError, ServiceResult};
use coordinator::group::{GroupReply, GroupRequest};

/// The maximum response size for one group, in bytes. Up to 32 groups of a request are fetched concurrently.
const RESPONSE_BYTES: usize = 4 << 20;
/// An upper bound on the encoded size of one partition or topic in an offset fetch reply, without its strings: five
/// varints of at most eleven bytes each.
const OVERHEAD_BYTES: usize = 64;

/// A group's committed offsets by topic, or a group-level error.
type FetchedGroupOffsets = Result<Vec<OffsetFetchResponseTopics>, KafkaError>;

/// Whether this error code only means that the coordinator is on another broker or not ready.
pub(super) fn is_routing_error(code: i16) -> bool {
    ErrorCode::from_code(code).is_some_and(|code| is_coordinator_unavailable(&kafka_error(code, "")))
}

/// Whether the offset fetch may be proxied to the coordinator. A request that repeats a partition, which no real client
/// does, is not proxied, because each repetition would copy the offset's metadata.
pub(super) fn is_relayed(group: &OffsetFetchRequestGroup) -> bool {
    let mut named = HashSet::new();
    group.topics.iter().flatten().all(|topic| {
        let mut partitions = topic.partition_indexes.iter();
        partitions.all(|&partition| named.insert((topic.name.as_str(), partition)))
    })
}

impl CallerScopedBrokerService {
    /// Fetches one group's offsets from its coordinator, retrying until `deadline`. After that it returns
    /// COORDINATOR_LOAD_IN_PROGRESS, which every client retries on this broker. If the coordinator is known but cannot
    /// serve a proxied request, NOT_COORDINATOR sends the client there.
    pub(super) async fn proxy_offset_fetch(
        &self,
        group: OffsetFetchRequestGroup,
        require_stable: bool,
        deadline: Instant,
    ) -> OffsetFetchResponseGroup {
        let requested = &group;
        let response = self.call_with_retries(
            &group.group_id,
            deadline,
            move |coordinator: CoordinatorLocation| {
                async move {
                    match coordinator {
                        CoordinatorLocation::Local => {
                            let fetched = self.fetch_here(requested.clone(), require_stable).await;
                            Ok(fetched.map(Some))
                        }
                        CoordinatorLocation::Remote(id) => {
                            let peers = &self.broker(AuthorizationGrant::FREE).peers;
                            let request = to_wire(peers.hello(id), requested, require_stable);
                            // Enforce the limit here too, in case the coordinator does not.
                            let mut peer = match peers.client(id) {
                                Ok(peer) => peer.max_decoding_message_size(RESPONSE_BYTES),
                                Err(status) => return Ok(Err(unavailable(&status))),
                            };
                            match peer.fetch_offsets(request).await {
                                Ok(reply) => Ok(from_reply(reply.into_inner()).map(Some)),
                                Err(status) if is_permanent(&status) => Ok(Ok(None)),
                                Err(status) => Err(status),
                            }
                        }
                    }
                }
                .boxed()
            },
            |response: &Result<Option<_>, KafkaError>| {
                response.as_ref().is_err_and(is_coordinator_unavailable)
            },
        );
        let response = response.await;
        let found = OffsetFetchResponseGroup::default().with_group_id(group.group_id);
        match to_client_result(response) {
            Ok(topics) => found.with_topics(topics),
            Err(code) => found.with_error_code(code.code()),
        }
    }
}

/// Converts the result of a proxied offset fetch to the client's response. An input of `Ok(None)` means that the
/// coordinator is known but cannot serve a proxied request.
fn to_client_result(
    response: Result<Option<Vec<OffsetFetchResponseTopics>>, KafkaError>,
) -> Result<Vec<OffsetFetchResponseTopics>, ErrorCode> {
    match response {
        Ok(topics) => topics.ok_or(ErrorCode::NotCoordinator),
        Err(error) if is_coordinator_unavailable(&error) => Err(ErrorCode::CoordinatorLoadInProgress),
        Err(error) => Err(match code_of(&error) {
            ErrorCode::RequestTimedOut => ErrorCode::CoordinatorLoadInProgress,
            code => code,
        }),
    }
}

impl CallerScopedBrokerService {
    /// Serves an offset fetch proxied by another broker. Fails if the response would be too large.
    pub async fn fetch_offsets_for_peer(
        &self,
        request: RelayFetchOffsetsRequest,
    ) -> ServiceResult<RelayFetchOffsetsReply> {
        let require_stable = request.require_stable;
        match self.fetch_here(from_wire(request), require_stable).await {
            Ok(topics) => to_reply(topics),
            Err(error) => Ok(RelayFetchOffsetsReply {
                error: Some(error),
                topics: Vec::new(),
            }),
        }
    }

    async fn fetch_here(&self, group: OffsetFetchRequestGroup, require_stable: bool) -> FetchedGroupOffsets {
        let requested = GroupRequest::FetchOffsets {
            group,
            require_stable,
        };
        let GroupReply::FetchOffsets(fetched) = self.call_group_coordinator(OFFSETS_API, requested).await
        else {
            return Err(kafka_error(ErrorCode::UnknownServerError, ""));
        };
        match error_of(fetched.error_code, &fetched.group_id) {
            Some(error) => Err(error),
            None => Ok(fetched.topics),
        }
    }
}

/// Builds the reply to a proxied offset fetch, after checking its size. The check is needed because the reply copies
/// strings that the coordinator's result only shares.
fn to_reply(topics: Vec<OffsetFetchResponseTopics>) -> ServiceResult<RelayFetchOffsetsReply> {
    let bytes_of = |topic: &OffsetFetchResponseTopics| {
        let metadata = topic.partitions.iter().map(|partition| {
            let metadata = partition.metadata.as_ref().map_or(0, |text| text.len());
            metadata + OVERHEAD_BYTES
        });
        topic.name.len() + OVERHEAD_BYTES + metadata.sum::<usize>()
    };
    let bytes: usize = topics.iter().map(bytes_of).sum();
    if bytes > RESPONSE_BYTES {
        let why = format!(
            "the group's committed offsets may take {bytes} bytes, which exceeds the response limit \
         of {RESPONSE_BYTES}"
        );
        return Err(ServiceError::TooLarge(why));
    }
    Ok(RelayFetchOffsetsReply {
        error: None,
        topics: topics.into_iter().map(topic_to_wire).collect(),
    })
}

fn to_wire(
    hello: InternalHello,
    group: &OffsetFetchRequestGroup,
    require_stable: bool,
) -> RelayFetchOffsetsRequest {
    let wanted = group.topics.as_ref().map(|topics| RelayWantedOffsets {
        topics: topics
            .iter()
            .map(|topic| AssignedTopic {
                topic: topic.name.to_string(),
                partitions: topic.partition_indexes.clone(),
            })
            .collect(),
    });
    RelayFetchOffsetsRequest {
        hello: Some(hello),
        group_id: group.group_id.to_string(),
        member_id: group.member_id.as_ref().map(ToString::to_string),
        member_epoch: group.member_epoch,
        require_stable,
        wanted,
    }
}

fn from_wire(request: RelayFetchOffsetsRequest) -> OffsetFetchRequestGroup {
    let topics = request.wanted.map(|wanted| {
        let topics = wanted.topics.into_iter().map(|topic| {
            OffsetFetchRequestTopics::default()
                .with_name(topic_name(topic.topic))
                .with_partition_indexes(topic.partitions)
        });
        topics.collect()
    });
    OffsetFetchRequestGroup::default()
        .with_group_id(wire_group(&request.group_id))
        .with_member_id(request.member_id.map(StrBytes::from_string))
        .with_member_epoch(request.member_epoch)
        .with_topics(topics)
}

fn topic_to_wire(topic: OffsetFetchResponseTopics) -> RelayTopicOffsets {
    let partitions = topic
        .partitions
        .into_iter()
        .map(|partition| RelayPartitionOffset {
            partition: partition.partition_index,
            offset: partition.committed_offset,
            leader_epoch: partition.committed_leader_epoch,
            metadata: partition
                .metadata
                .map_or_else(String::new, |text| text.to_string()),
            error: partition.error_code.into(),
        });
    RelayTopicOffsets {
        partitions: partitions.collect(),
        topic: topic.name.to_string(),
    }
}

fn from_reply(reply: RelayFetchOffsetsReply) -> FetchedGroupOffsets {
    if let Some(error) = reply.error {
        return Err(error);
    }
    let topics = reply.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| {
            OffsetFetchResponsePartitions::default()
                .with_partition_index(partition.partition)
                .with_committed_offset(partition.offset)
                .with_committed_leader_epoch(partition.leader_epoch)
                .with_metadata(Some(StrBytes::from_string(partition.metadata)))
                .with_error_code(
                    i16::try_from(partition.error).unwrap_or(ErrorCode::UnknownServerError.code()),
                )
        });
        OffsetFetchResponseTopics::default()
            .with_name(topic_name(topic.topic))
            .with_partitions(partitions.collect())
    });
    Ok(topics.collect())
}

fn topic_name(name: String) -> WireTopicName {
    WireTopicName(StrBytes::from_string(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requested(topics: Option<Vec<OffsetFetchRequestTopics>>) -> OffsetFetchRequestGroup {
        OffsetFetchRequestGroup::default()
            .with_group_id(wire_group("g"))
            .with_member_id(Some(StrBytes::from_static_str("m")))
            .with_member_epoch(7)
            .with_topics(topics)
    }

    #[test]
    fn a_proxied_request_round_trips() {
        let named = OffsetFetchRequestTopics::default()
            .with_name(topic_name("t".to_owned()))
            .with_partition_indexes(vec![3, 1]);
        // All topics, no topics, a topic without partitions, and some partitions of a topic.
        for topics in [
            None,
            Some(vec![]),
            Some(vec![OffsetFetchRequestTopics::default()]),
            Some(vec![named]),
        ] {
            let request = requested(topics);
            let relayed = to_wire(InternalHello::default(), &request, true);
            assert!(relayed.require_stable);
            assert_eq!(from_wire(relayed), request);
        }
        let by_nobody = requested(None).with_member_id(None).with_member_epoch(-1);
        let relayed = to_wire(InternalHello::default(), &by_nobody, false);
        assert_eq!(from_wire(relayed), by_nobody);
    }

    #[test]
    fn a_proxied_response_round_trips() {
        let partition = |index: i32, offset: i64, epoch: i32, metadata: &str, error: ErrorCode| {
            OffsetFetchResponsePartitions::default()
                .with_partition_index(index)
                .with_committed_offset(offset)
                .with_committed_leader_epoch(epoch)
                .with_metadata(Some(StrBytes::from_string(metadata.to_owned())))
                .with_error_code(error.code())
        };
        let topics = vec![
            OffsetFetchResponseTopics::default()
                .with_name(topic_name("t".to_owned()))
                .with_partitions(vec![
                    partition(2, 41, 3, "so far", ErrorCode::None),
                    partition(0, -1, -1, "", ErrorCode::UnstableOffsetCommit),
                ]),
            OffsetFetchResponseTopics::default().with_name(topic_name("empty".to_owned())),
        ];
        let reply = to_reply(topics.clone()).expect("it is small");
        assert_eq!(from_reply(reply), Ok(topics));
    }

    #[test]
    fn a_request_with_a_duplicate_partition_is_not_proxied() {
        let named = |topics: &[(&'static str, &[i32])]| {
            let topics = topics.iter().map(|&(name, partitions)| {
                OffsetFetchRequestTopics::default()
                    .with_name(topic_name(name.to_owned()))
                    .with_partition_indexes(partitions.to_vec())
            });
            requested(Some(topics.collect()))
        };
        assert!(is_relayed(&requested(None)));
        assert!(is_relayed(&named(&[])));
        assert!(is_relayed(&named(&[("t", &[0, 1]), ("u", &[0, 1]), ("t", &[2])])));
        assert!(!is_relayed(&named(&[("t", &[0, 1, 0])])));
        assert!(!is_relayed(&named(&[("t", &[0]), ("u", &[]), ("t", &[0])])));
    }

    #[test]
    fn an_oversized_response_is_not_built() {
        let metadata = StrBytes::from_string("m".repeat(4096));
        let topics = |partitions: usize| {
            // These values have the longest encoding.
            let partition = OffsetFetchResponsePartitions::default()
                .with_partition_index(i32::MIN)
                .with_committed_offset(i64::MIN)
                .with_committed_leader_epoch(i32::MIN)
                .with_metadata(Some(metadata.clone()))
                .with_error_code(i16::MIN);
            let topic = OffsetFetchResponseTopics::default()
                .with_name(topic_name("t".to_owned()))
                .with_partitions(vec![partition; partitions]);
            vec![topic]
        };
        let limit = (RESPONSE_BYTES - 1 - OVERHEAD_BYTES) / (4096 + OVERHEAD_BYTES);
        let reply = to_reply(topics(limit)).expect("it fits");
        assert!(prost::Message::encoded_len(&reply) <= RESPONSE_BYTES);
        let status = tonic::Status::from(to_reply(topics(limit + 1)).expect_err("too large"));
        assert!(is_permanent(&status), "{status}");
    }

    #[test]
    fn not_coordinator_is_returned_only_if_proxying_is_impossible() {
        use ErrorCode::{
            CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator, RequestTimedOut,
            StaleMemberEpoch,
        };
        assert_eq!(to_client_result(Ok(None)), Err(NotCoordinator));
        assert_eq!(to_client_result(Ok(Some(Vec::new()))), Ok(Vec::new()));
        for passing in [
            CoordinatorLoadInProgress,
            CoordinatorNotAvailable,
            NotCoordinator,
            RequestTimedOut,
        ] {
            let response = Err(kafka_error(passing, ""));
            assert_eq!(
                to_client_result(response),
                Err(CoordinatorLoadInProgress),
                "{passing}"
            );
        }
        let stale = Err(kafka_error(StaleMemberEpoch, ""));
        assert_eq!(to_client_result(stale), Err(StaleMemberEpoch));
    }

    #[test]
    fn routing_errors_are_distinguished_from_coordinator_results() {
        for code in [
            ErrorCode::NotCoordinator,
            ErrorCode::CoordinatorNotAvailable,
            ErrorCode::CoordinatorLoadInProgress,
        ] {
            assert!(is_routing_error(code.code()), "{code}");
        }
        for code in [
            ErrorCode::None,
            ErrorCode::UnknownMemberId,
            ErrorCode::StaleMemberEpoch,
        ] {
            assert!(!is_routing_error(code.code()), "{code}");
        }
        assert!(!is_routing_error(i16::MAX));
    }
}
