//! Commits and fetches group offsets for gRPC clients, like a Kafka consumer that is not a group member.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::{GroupId as WireGroupId, OffsetCommitRequest, TopicName as WireTopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::ClusterImage;
use protocol::grpc::v1::{
    CommitRequest, CommitResponse, CommitResult, CommittedOffset, CommittedRequest, CommittedResponse,
    KafkaError, OffsetToCommit, RelayCommitRequest, RelayCommittedRequest,
};
use protocol::{ErrorCode, LeaderEpoch, PartitionIndex, TopicName};
use security::acl::Operation;
use tokio::time::Instant;
use tonic::{Code, ConnectError, Response, Status};

use super::coordinator_lookup::CoordinatorLocation;
use super::retry::{CoordinatorResponseFuture, is_coordinator_unavailable, unavailable};
use crate::control_plane::controller_client::MetadataReadBarrierTimeout;
use crate::coordinators::coordinator_of;
use crate::relay::{code_of, kafka_error};
use crate::service::CallerScopedBrokerService;
use crate::service::access::AuthorizationGrant;
use coordinator::group::{GroupReply, GroupRequest};

/// The OffsetCommit and OffsetFetch version used for coordinator requests.
pub(super) const OFFSETS_API: i16 = 9;
/// The maximum length of a Kafka protocol string, in bytes.
const LONGEST_STRING: usize = i16::MAX as usize;
/// The maximum number of offsets in one call.
const MAX_OFFSETS: usize = 10_000;
/// The maximum number of characters of a group id in an error message, which is repeated for every offset.
const QUOTED_CHARS: usize = 100;

impl CallerScopedBrokerService {
    /// Commits offsets at the group's coordinator. An error applies to the whole call.
    pub async fn commit(
        &self,
        mut request: CommitRequest,
        deadline: Instant,
    ) -> Result<CommitResponse, KafkaError> {
        check_commit(&request)?;
        let grant = self.authorize_group(Operation::Read, &request.group_id);
        let grant = grant.map_err(|code| kafka_error(code, self.denial()))?;
        let view = self.view();
        let offsets = std::mem::take(&mut request.offsets);
        let rejected: Vec<Option<CommitResult>> = offsets
            .iter()
            .map(|offset| {
                let rejected = view.authorize_topic(&offset.topic, Operation::Read).err()?;
                Some(CommitResult {
                    topic: offset.topic.clone(),
                    partition: offset.partition,
                    error: Some(kafka_error(rejected, self.denial())),
                })
            })
            .collect();
        let allowed = offsets.into_iter().zip(&rejected);
        let allowed = allowed.filter(|(_, rejected)| rejected.is_none());
        request.offsets = allowed.map(|(offset, _)| offset).collect();
        if request.offsets.is_empty() && !rejected.is_empty() {
            let offsets = rejected.into_iter().flatten().collect();
            return Ok(CommitResponse { offsets });
        }
        let committed = self.commit_allowed(grant, request, deadline).await?;
        let mut committed = committed.offsets.into_iter();
        let results = rejected
            .into_iter()
            .map(|rejected| rejected.or_else(|| committed.next()));
        Ok(CommitResponse {
            offsets: results.flatten().collect(),
        })
    }

    async fn commit_allowed(
        &self,
        grant: AuthorizationGrant,
        request: CommitRequest,
        deadline: Instant,
    ) -> Result<CommitResponse, KafkaError> {
        let requested = &request;
        let in_doubt = AtomicBool::new(false);
        let doubt = &in_doubt;
        let ask = move |coordinator: CoordinatorLocation| -> CoordinatorResponseFuture<'_, CommitResponse> {
            Box::pin(async move {
                let attempt_result = match coordinator {
                    CoordinatorLocation::Local => Ok(self.commit_here(requested).await),
                    CoordinatorLocation::Remote(id) => {
                        let peers = &self.broker(grant).peers;
                        let mut peer = match peers.client(id) {
                            Ok(peer) => peer,
                            Err(status) => return Ok(Err(unavailable(&status))),
                        };
                        let call = RelayCommitRequest {
                            hello: Some(peers.hello(id)),
                            request: Some(requested.clone()),
                        };
                        let reply = peer.commit(call).await.map(Response::into_inner);
                        reply.map(|reply| response_of(reply.error, reply.response))
                    }
                };
                if has_unknown_outcome(&attempt_result) {
                    doubt.store(true, Ordering::Relaxed);
                }
                attempt_result
            })
        };
        let should_retry = |attempt_result: &Result<CommitResponse, KafkaError>| match attempt_result {
            Ok(response) => response
                .offsets
                .iter()
                .any(|result| result.error.as_ref().is_some_and(is_coordinator_unavailable)),
            Err(error) => is_coordinator_unavailable(error),
        };
        let attempt_result = self
            .call_with_retries(&request.group_id, deadline, ask, should_retry)
            .await;
        if in_doubt.load(Ordering::Relaxed) {
            after_unknown_outcome(attempt_result)
        } else {
            attempt_result
        }
    }

    /// Fetches committed offsets from the group's coordinator. An error applies to the whole call.
    pub async fn committed(
        &self,
        request: CommittedRequest,
        deadline: Instant,
    ) -> Result<CommittedResponse, KafkaError> {
        check_committed(&request)?;
        let grant = self.authorize_group(Operation::Describe, &request.group_id);
        let grant = grant.map_err(|code| kafka_error(code, self.denial()))?;
        let view = self.view();
        for topic in &request.topics {
            let allowed = view.authorize_topic(&topic.topic, Operation::Describe);
            allowed.map_err(|code| kafka_error(code, self.denial()))?;
        }
        let requested = &request;
        let ask =
            move |coordinator: CoordinatorLocation| -> CoordinatorResponseFuture<'_, CommittedResponse> {
                Box::pin(async move {
                    match coordinator {
                        CoordinatorLocation::Local => Ok(self.committed_here(requested).await),
                        CoordinatorLocation::Remote(id) => {
                            let peers = &self.broker(grant).peers;
                            let mut peer = match peers.client(id) {
                                Ok(peer) => peer,
                                Err(status) => return Ok(Err(unavailable(&status))),
                            };
                            let call = RelayCommittedRequest {
                                hello: Some(peers.hello(id)),
                                request: Some(requested.clone()),
                            };
                            let reply = peer.committed(call).await?.into_inner();
                            Ok(response_of(reply.error, reply.response))
                        }
                    }
                })
            };
        let should_retry = |response: &Result<CommittedResponse, KafkaError>| {
            response.as_ref().is_err_and(is_coordinator_unavailable)
        };
        let response = self.call_with_retries(&request.group_id, deadline, ask, should_retry);
        let mut response = response.await?;
        // A request for all offsets omits the topics that the caller may not describe.
        response
            .offsets
            .retain(|offset| view.may_with_topic(&offset.topic, Operation::Describe));
        Ok(response)
    }
}

/// Converts another broker's reply to a result.
fn response_of<T: Default>(error: Option<KafkaError>, response: Option<T>) -> Result<T, KafkaError> {
    match error {
        Some(error) => Err(error),
        None => Ok(response.unwrap_or_default()),
    }
}

/// Whether the call certainly had no effect, because the connection failed or the peer is still starting.
fn had_no_effect(status: &Status) -> bool {
    let mut causes = std::iter::successors(std::error::Error::source(status), |error| error.source());
    status.code() == Code::Unimplemented || causes.any(<dyn std::error::Error>::is::<ConnectError>)
}

/// Whether an offset commit attempt has an unknown outcome: no response arrived, or the coordinator may have appended
/// the commit's record without being able to confirm it.
fn has_unknown_outcome(attempt: &Result<Result<CommitResponse, KafkaError>, Status>) -> bool {
    let unconfirmed = |error: &KafkaError| {
        matches!(
            code_of(error),
            ErrorCode::CoordinatorNotAvailable | ErrorCode::NotCoordinator
        )
    };
    match attempt {
        Err(status) => !had_no_effect(status),
        Ok(Ok(response)) => {
            let mut errors = response.offsets.iter().filter_map(|result| result.error.as_ref());
            errors.any(unconfirmed)
        }
        // The commit was rejected before anything was written.
        Ok(Err(_)) => false,
    }
}

/// Adjusts the result of a commit after an attempt with an unknown outcome. Later errors that imply that nothing was
/// written become `REQUEST_TIMED_OUT`.
fn after_unknown_outcome(
    attempt_result: Result<CommitResponse, KafkaError>,
) -> Result<CommitResponse, KafkaError> {
    let adjusted = |error: KafkaError| {
        // Members may have joined since the earlier attempt.
        if !is_coordinator_unavailable(&error) && code_of(&error) != ErrorCode::UnknownMemberId {
            return error;
        }
        let why = "the coordinator did not confirm the commit; it may have been applied";
        kafka_error(ErrorCode::RequestTimedOut, why)
    };
    let mut response = attempt_result.map_err(adjusted)?;
    for result in &mut response.offsets {
        result.error = result.error.take().map(adjusted);
    }
    Ok(response)
}

impl CallerScopedBrokerService {
    /// Commits offsets on the local coordinator.
    pub async fn commit_here(&self, request: &CommitRequest) -> Result<CommitResponse, KafkaError> {
        check_commit(request)?;
        let named = request.offsets.iter();
        let named = named.map(|offset| (offset.topic.as_str(), offset.partition));
        let unconfirmed = self
            .catch_up_with(Ok(AuthorizationGrant::FREE), named.collect())
            .await;
        let image = self.image();
        // Fail the whole call here. A per-offset `NOT_COORDINATOR` would mean that the coordinator moved during the
        // write.
        if coordinator_of(&image, &request.group_id) != Some(self.broker_id()) {
            let why = format!("broker {} is not the group's coordinator", self.broker_id());
            return Err(kafka_error(ErrorCode::NotCoordinator, why));
        }
        let _turn = self.check_expected_metadata(request).await?;
        // As in the Kafka API, reject unknown partitions before calling the coordinator.
        let rejected: Vec<Option<KafkaError>> = request
            .offsets
            .iter()
            .map(
                |offset| match unconfirmed.check(&offset.topic, offset.partition) {
                    Ok(()) => rejection_of(&image, offset),
                    Err(error) => Some(kafka_error(error, MetadataReadBarrierTimeout.to_string())),
                },
            )
            .collect();
        let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
        let accepted = request.offsets.iter().zip(&rejected);
        for (offset, _) in accepted.filter(|(_, rejected)| rejected.is_none()) {
            let partition = OffsetCommitRequestPartition::default()
                .with_partition_index(offset.partition)
                .with_committed_offset(offset.offset)
                .with_committed_leader_epoch(offset.leader_epoch.unwrap_or(-1))
                .with_committed_metadata(Some(StrBytes::from_string(offset.metadata.clone())));
            topics.entry(&offset.topic).or_default().push(partition);
        }
        let mut codes: BTreeMap<String, BTreeMap<i32, i16>> = BTreeMap::new();
        if !topics.is_empty() {
            let topics = topics.into_iter().map(|(topic, partitions)| {
                OffsetCommitRequestTopic::default()
                    .with_name(WireTopicName(StrBytes::from_string(topic.to_owned())))
                    .with_partitions(partitions)
            });
            let commit = OffsetCommitRequest::default()
                .with_group_id(wire_group(&request.group_id))
                .with_generation_id_or_member_epoch(-1)
                .with_topics(topics.collect());
            for topic in self.commit_offsets(OFFSETS_API, commit).await.topics {
                let of_partitions = topic.partitions.iter();
                codes
                    .entry(topic.name.to_string())
                    .or_default()
                    .extend(of_partitions.map(|partition| (partition.partition_index, partition.error_code)));
            }
        }
        let results = request.offsets.iter().zip(rejected).map(|(offset, rejected)| {
            let decided = || {
                let code = codes
                    .get(&offset.topic)
                    .and_then(|of_topic| of_topic.get(&offset.partition).copied())
                    .unwrap_or(ErrorCode::UnknownServerError.code());
                error_of(code, &request.group_id)
            };
            CommitResult {
                topic: offset.topic.clone(),
                partition: offset.partition,
                error: rejected.or_else(decided),
            }
        });
        Ok(CommitResponse {
            offsets: results.collect(),
        })
    }

    /// Fetches committed offsets from the local coordinator.
    pub async fn committed_here(&self, request: &CommittedRequest) -> Result<CommittedResponse, KafkaError> {
        check_committed(request)?;
        // To return whole topics, fetch all offsets and filter them.
        let everything =
            request.topics.is_empty() || request.topics.iter().any(|topic| topic.partitions.is_empty());
        let named = request.topics.iter().map(|topic| {
            OffsetFetchRequestTopics::default()
                .with_name(WireTopicName(StrBytes::from_string(topic.topic.clone())))
                .with_partition_indexes(topic.partitions.clone())
        });
        let fetch = OffsetFetchRequestGroup::default()
            .with_group_id(wire_group(&request.group_id))
            .with_member_epoch(-1)
            .with_topics((!everything).then(|| named.collect()));
        let requested = GroupRequest::FetchOffsets {
            group: fetch,
            require_stable: false,
        };
        let GroupReply::FetchOffsets(fetched) = self.call_group_coordinator(OFFSETS_API, requested).await
        else {
            return Err(kafka_error(ErrorCode::UnknownServerError, ""));
        };
        if let Some(error) = error_of(fetched.error_code, &request.group_id) {
            return Err(error);
        }
        // The requested partitions by topic. An empty set means all partitions.
        let mut wanted: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
        for topic in &request.topics {
            wanted.entry(&topic.topic).or_default().extend(&topic.partitions);
        }
        let is_wanted = |topic: &str, partition: i32| {
            wanted.is_empty()
                || wanted
                    .get(topic)
                    .is_some_and(|named| named.is_empty() || named.contains(&partition))
        };
        let mut offsets = Vec::new();
        for topic in fetched.topics {
            for partition in topic.partitions {
                if is_wanted(&topic.name, partition.partition_index) {
                    offsets.push(CommittedOffset {
                        topic: topic.name.to_string(),
                        partition: partition.partition_index,
                        offset: (partition.committed_offset >= 0).then_some(partition.committed_offset),
                        leader_epoch: LeaderEpoch::from_wire(partition.committed_leader_epoch)
                            .map(LeaderEpoch::get),
                        metadata: partition
                            .metadata
                            .map_or_else(String::new, |text| text.to_string()),
                    });
                }
            }
        }
        if everything {
            // Explicitly requested partitions appear in the response even without a committed offset.
            let found: BTreeSet<(&str, i32)> = offsets
                .iter()
                .map(|offset| (offset.topic.as_str(), offset.partition))
                .collect();
            let named = wanted
                .iter()
                .flat_map(|(&topic, named)| named.iter().map(move |&partition| (topic, partition)));
            let missing: Vec<CommittedOffset> = named
                .filter(|named| !found.contains(named))
                .map(|(topic, partition)| CommittedOffset {
                    topic: topic.to_owned(),
                    partition,
                    ..CommittedOffset::default()
                })
                .collect();
            offsets.extend(missing);
        }
        Ok(CommittedResponse { offsets })
    }
}

/// Validates an offset commit request up front, so that a small request cannot cause a large amount of work.
fn check_commit(request: &CommitRequest) -> Result<(), KafkaError> {
    check_group(&request.group_id)?;
    check_count(request.offsets.len())?;
    request
        .offsets
        .iter()
        .try_for_each(|offset| check_topic(&offset.topic))
}

/// Validates a request to fetch committed offsets, like [`check_commit`]. Each partition counts towards the limit on
/// offsets per call, and a topic without partitions counts as one.
fn check_committed(request: &CommittedRequest) -> Result<(), KafkaError> {
    check_group(&request.group_id)?;
    let named = request.topics.iter().map(|topic| topic.partitions.len().max(1));
    check_count(named.sum())?;
    request
        .topics
        .iter()
        .try_for_each(|topic| check_topic(&topic.topic))
}

fn check_count(offsets: usize) -> Result<(), KafkaError> {
    if offsets <= MAX_OFFSETS {
        return Ok(());
    }
    let why = format!("a request must not have more than {MAX_OFFSETS} offsets, but has {offsets}");
    Err(kafka_error(ErrorCode::InvalidRequest, why))
}

/// Validates a topic name. This bounds its length, which matters because the response repeats it for each partition.
fn check_topic(name: &str) -> Result<(), KafkaError> {
    match TopicName::new(name) {
        Ok(_) => Ok(()),
        Err(error) => Err(kafka_error(ErrorCode::InvalidTopicException, error.to_string())),
    }
}

fn check_group(group: &str) -> Result<(), KafkaError> {
    if group.len() <= LONGEST_STRING {
        return Ok(());
    }
    Err(kafka_error(
        ErrorCode::InvalidGroupId,
        format!("a group id must not exceed {LONGEST_STRING} bytes"),
    ))
}

pub(super) fn wire_group(group: &str) -> WireGroupId {
    WireGroupId(StrBytes::from_string(group.to_owned()))
}

/// The error for an offset that is rejected before it reaches the coordinator.
fn rejection_of(image: &ClusterImage, offset: &OffsetToCommit) -> Option<KafkaError> {
    let there = image
        .topic(&offset.topic)
        .is_some_and(|topic| topic.partitions.contains_key(&PartitionIndex(offset.partition)));
    if !there {
        let why = format!(
            "partition {} of topic {} does not exist",
            offset.partition, offset.topic
        );
        return Some(kafka_error(ErrorCode::UnknownTopicOrPartition, why));
    }
    if offset.offset < 0 {
        return Some(kafka_error(
            ErrorCode::InvalidRequest,
            format!("{} is not a valid offset", offset.offset),
        ));
    }
    (offset.metadata.len() > LONGEST_STRING).then(|| {
        let why = format!("offset metadata must not exceed {LONGEST_STRING} bytes");
        kafka_error(ErrorCode::OffsetMetadataTooLarge, why)
    })
}

/// Adds a readable message to a coordinator's error code. Returns `None` for success.
pub(super) fn error_of(code: i16, group: &str) -> Option<KafkaError> {
    if code == 0 {
        return None;
    }
    let known = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
    let group: String = group.chars().take(QUOTED_CHARS).collect();
    let description = match known {
        ErrorCode::UnknownMemberId => {
            format!("group {group} has active members, so only they can commit offsets")
        }
        ErrorCode::InvalidGroupId => format!("{group:?} is not a valid group id"),
        ErrorCode::OffsetMetadataTooLarge => {
            "the offset metadata exceeds offset.metadata.max.bytes".to_owned()
        }
        ErrorCode::CoordinatorLoadInProgress => {
            format!("the coordinator of group {group} is still loading")
        }
        _ => String::new(),
    };
    Some(kafka_error(known, description))
}

#[cfg(test)]
mod tests {
    use protocol::grpc::v1::AssignedTopic;

    use protocol::grpc::v1::relay_client::RelayClient;
    use tonic::transport::Channel;

    use super::*;
    use crate::relay::is_permanent;

    fn code<T>(outcome: Result<T, KafkaError>) -> ErrorCode {
        outcome.map_or_else(|error| code_of(&error), |_| ErrorCode::None)
    }

    #[test]
    fn offset_fetch_validates_topic_names_and_partition_counts() {
        let long = "t".repeat(1 << 20);
        let requested = |topic: &str, partitions: i32| CommittedRequest {
            group_id: "g".to_owned(),
            topics: vec![AssignedTopic {
                topic: topic.to_owned(),
                partitions: (0..partitions).collect(),
            }],
        };
        assert_eq!(code(check_committed(&requested("t", 10_000))), ErrorCode::None);
        assert_eq!(
            code(check_committed(&requested("t", 10_001))),
            ErrorCode::InvalidRequest
        );
        let rejected = check_committed(&requested(&long, 3)).expect_err("too long");
        assert_eq!(code_of(&rejected), ErrorCode::InvalidTopicException);
        assert!(rejected.message.len() < 200, "it is not quoted");
        assert_eq!(
            code(check_committed(&requested("", 1))),
            ErrorCode::InvalidTopicException
        );
    }

    #[test]
    fn a_commit_with_an_unknown_outcome_is_not_reported_as_failed() {
        let response = |codes: &[ErrorCode]| CommitResponse {
            offsets: codes
                .iter()
                .map(|&code| CommitResult {
                    error: (code != ErrorCode::None).then(|| kafka_error(code, "")),
                    ..CommitResult::default()
                })
                .collect(),
        };
        let codes = |response: CommitResponse| -> Vec<ErrorCode> {
            let results = response.offsets.iter();
            results
                .map(|result| result.error.as_ref().map_or(ErrorCode::None, code_of))
                .collect()
        };
        assert!(has_unknown_outcome(&Err(Status::unavailable("connection reset"))));
        for (code, doubt) in [
            (ErrorCode::None, false),
            (ErrorCode::UnknownMemberId, false),
            (ErrorCode::CoordinatorLoadInProgress, false),
            (ErrorCode::CoordinatorNotAvailable, true),
            (ErrorCode::NotCoordinator, true),
        ] {
            assert_eq!(has_unknown_outcome(&Ok(Ok(response(&[code])))), doubt, "{code:?}");
            assert!(!has_unknown_outcome(&Ok(Err(kafka_error(code, "")))), "{code:?}");
        }
        let last = response(&[
            ErrorCode::None,
            ErrorCode::UnknownTopicOrPartition,
            ErrorCode::UnknownMemberId,
            ErrorCode::CoordinatorLoadInProgress,
        ]);
        let expected = [
            ErrorCode::None,
            ErrorCode::UnknownTopicOrPartition,
            ErrorCode::RequestTimedOut,
            ErrorCode::RequestTimedOut,
        ];
        assert_eq!(
            codes(after_unknown_outcome(Ok(last)).expect("a response")),
            expected
        );
        for (output, adjusted) in [
            (ErrorCode::CoordinatorNotAvailable, ErrorCode::RequestTimedOut),
            (ErrorCode::InvalidGroupId, ErrorCode::InvalidGroupId),
        ] {
            assert_eq!(
                code(after_unknown_outcome(Err(kafka_error(output, "")))),
                adjusted
            );
        }
    }

    #[tokio::test]
    async fn a_commit_that_was_never_sent_has_a_known_outcome() {
        // The port is bound but not listening.
        let silent = tokio::net::TcpSocket::new_v4().expect("a socket");
        silent
            .bind("127.0.0.1:0".parse().expect("an address"))
            .expect("a port");
        let address = silent.local_addr().expect("an address");
        let endpoint = Channel::from_shared(format!("http://{address}")).expect("an address");
        let mut peer = RelayClient::new(endpoint.connect_lazy());
        let status = peer.commit(RelayCommitRequest::default()).await;
        let status = status.expect_err("nobody is there");
        assert!(!is_permanent(&status), "{status:?}");
        assert!(!has_unknown_outcome(&Err(status)));
        assert!(!has_unknown_outcome(&Err(Status::unimplemented(
            "a starting broker"
        ))));
        // The oversized message may have been the response.
        assert!(has_unknown_outcome(&Err(Status::out_of_range("too large"))));
    }

    #[test]
    fn commit_requests_are_validated_and_limited() {
        let commit = |topic: &str, offsets| CommitRequest {
            group_id: "g".to_owned(),
            expected_metadata: None,
            offsets: vec![
                OffsetToCommit {
                    topic: topic.to_owned(),
                    ..OffsetToCommit::default()
                };
                offsets
            ],
        };
        assert_eq!(code(check_commit(&commit("t", 10_000))), ErrorCode::None);
        assert_eq!(
            code(check_commit(&commit("t", 10_001))),
            ErrorCode::InvalidRequest
        );
        let rejected = code(check_commit(&commit("no name", 1)));
        assert_eq!(rejected, ErrorCode::InvalidTopicException);
        let adjusted = error_of(ErrorCode::UnknownMemberId.code(), &"g".repeat(LONGEST_STRING));
        assert!(adjusted.is_some_and(|error| error.message.len() < 300));
    }
}
