//! Deletes all records of a topic, at each partition's leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{StreamExt, stream};
use metadata::Topic;
use metadata::configs::TopicSettings;
use protocol::grpc::v1::{EmptiedPartition, EmptyTopicRequest, EmptyTopicResponse};
use protocol::{BrokerId, ErrorCode, PartitionIndex};
use security::acl::Operation;
use tokio::time::Instant;

use crate::audit::AuditedOperation;
use crate::relay::kafka_error;
use crate::service::access::{AuthorizationGrant, AuthorizedMetadataView};
use crate::service::{CallerScopedBrokerService, ForwardingPolicy, TopicRef, fan_out};

/// How long a leader waits for its followers to delete the records.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The most partitions that a leader empties at a time.
const CONCURRENT_PARTITIONS: usize = 64;

fn failed(partition: PartitionIndex, code: ErrorCode, why: impl Into<String>) -> EmptiedPartition {
    EmptiedPartition {
        partition: partition.get(),
        start_offset: -1,
        error: Some(kafka_error(code, why.into())),
    }
}

impl CallerScopedBrokerService {
    /// Why the topic's records cannot be deleted. It is `None` if they can, or if the caller may not delete them anyway.
    pub fn reason_not_to_empty(&self, view: &AuthorizedMetadataView, topic: &Topic) -> Option<&'static str> {
        if !view.may_with_topic(topic.name.as_str(), Operation::Delete) {
            return None;
        }
        let (image, node) = (
            view.whole(AuthorizationGrant::FREE),
            self.node(AuthorizationGrant::FREE),
        );
        if view.audit_enabled(topic) == Some(true) {
            Some("the topic receives the audit events")
        } else if topic.name.is_internal() {
            Some("the topic is internal")
        } else if view.is_mirror(topic) {
            Some("the topic is a mirror, which follows its source")
        } else if !TopicSettings::resolve(image, &topic.name, node.defaults())
            .cleanup_policy
            .delete
        {
            Some("the topic's cleanup.policy does not include delete; add that first")
        } else {
            None
        }
    }

    /// Deletes the committed records of every partition, or only of those that this broker leads. It fails with
    /// UNKNOWN_TOPIC_ID if the topic does not have the id in the request.
    pub async fn empty_topic(
        &self,
        request: EmptyTopicRequest,
        forwarding: ForwardingPolicy,
    ) -> Result<EmptyTopicResponse, ErrorCode> {
        let view = self.view();
        let name = request.topic;
        let topic = view.topic_named(&name, Operation::Delete)?;
        let topic_id = topic.id.to_string();
        if !request.topic_id.is_empty() && request.topic_id != topic_id {
            return Err(ErrorCode::UnknownTopicId);
        }
        self.audit_change(AuditedOperation::EmptyTopic, [name.as_str()]);
        if let Some(why) = self.reason_not_to_empty(&view, &topic) {
            let code = if topic.name.is_internal() {
                ErrorCode::InvalidTopicException
            } else {
                ErrorCode::PolicyViolation
            };
            let partitions = topic.partitions.keys().map(|&index| failed(index, code, why));
            return Ok(EmptyTopicResponse {
                partitions: partitions.collect(),
            });
        }
        let me = self.broker_id();
        let led_here = topic
            .partitions
            .iter()
            .filter(|(_, partition)| partition.leader == Some(me));
        let led_here: Vec<PartitionIndex> = led_here.map(|(index, _)| *index).collect();
        let here = self.empty_partitions(TopicRef::Id(topic.id), led_here);
        if forwarding == ForwardingPolicy::LocalOnly {
            return Ok(EmptyTopicResponse {
                partitions: here.await,
            });
        }
        let leaders: BTreeSet<BrokerId> = topic
            .partitions
            .values()
            .filter_map(|partition| partition.leader)
            .collect();
        let request = &EmptyTopicRequest {
            topic: name,
            topic_id,
        };
        let others = leaders.into_iter().filter(|leader| *leader != me);
        let calls = fan_out(others, None, |id| async move {
            let mut peer = self.peer(id, 2 * TIMEOUT).await?;
            Ok(peer.empty_topic(request.clone()).await?.into_inner())
        });
        let (mut results, elsewhere) = tokio::join!(here, calls);
        let mut failures = BTreeMap::new();
        for (leader, response) in elsewhere {
            match response.map_err(tonic::Status::from) {
                Ok(response) => results.extend(response.partitions),
                Err(status) => drop(failures.insert(
                    leader,
                    format!("broker {leader} failed ({}): {}", status.code(), status.message()),
                )),
            }
        }
        let mut results: BTreeMap<i32, _> = results
            .into_iter()
            .map(|result| (result.partition, result))
            .collect();
        let partitions = topic.partitions.iter().map(|(&index, partition)| {
            results.remove(&index.get()).unwrap_or_else(|| {
                match partition.leader.and_then(|leader| failures.get(&leader)) {
                    Some(why) => failed(index, ErrorCode::NetworkException, why),
                    None => failed(
                        index,
                        ErrorCode::LeaderNotAvailable,
                        "the partition has no leader, or its leader has just changed",
                    ),
                }
            })
        });
        Ok(EmptyTopicResponse {
            partitions: partitions.collect(),
        })
    }

    async fn empty_partitions(
        &self,
        topic: TopicRef,
        partitions: Vec<PartitionIndex>,
    ) -> Vec<EmptiedPartition> {
        let (topic, deadline) = (&topic, Instant::now() + TIMEOUT);
        let emptied = stream::iter(partitions).map(|index| async move {
            match self.delete_records(topic, index, None, deadline).await {
                Ok(start) => EmptiedPartition {
                    partition: index.get(),
                    start_offset: start.get(),
                    error: None,
                },
                Err(code) => failed(index, code, code.to_string()),
            }
        });
        emptied.buffered(CONCURRENT_PARTITIONS).collect().await
    }
}
