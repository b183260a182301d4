//! Brings this broker's metadata up to date before it acts on a topic that may have been created or deleted.
//!
//! Offsets are stored by topic name. A lagging coordinator would reject those of a new partition as unknown. It would also
//! return the old ones for a re-created topic, or accept new ones and remove them when it applies the deletion. And gRPC
//! clients, unlike Kafka's, do not retry an unknown topic.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coordinator::group::{GroupClient, GroupReply, GroupRequest};
use metadata::ClusterImage;
use protocol::grpc::v1::KafkaError;
use protocol::{ErrorCode, PartitionIndex, TopicId};
use security::acl::Operation;
use tokio::time::Instant;

use crate::control_plane::controller_client::{ControllerClient, MetadataUnconfirmed};
use crate::control_plane::session::ImageStore;
use crate::relay::kafka_error;
use crate::service::ClientService;
use crate::service::access::AuthorizationGrant;

/// How long an offset fetch waits for a deletion to be applied.
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);

/// The partitions of a request for which this broker's image could not be confirmed, by topic.
#[derive(Debug, Default)]
pub(crate) struct UnconfirmedPartitions(BTreeMap<String, BTreeSet<i32>>);

impl UnconfirmedPartitions {
    /// Needs the controller only if there is a partition in doubt.
    async fn after_catching_up(controller: &ControllerClient, in_doubt: Vec<(&str, i32)>) -> Self {
        let mut unconfirmed = Self::default();
        if !in_doubt.is_empty() && controller.current_image().await.is_err() {
            for (topic, partition) in in_doubt {
                unconfirmed
                    .0
                    .entry(topic.to_owned())
                    .or_default()
                    .insert(partition);
            }
        }
        unconfirmed
    }

    fn contains(&self, topic: &str, partition: i32) -> bool {
        self.0.get(topic).is_some_and(|of| of.contains(&partition))
    }

    /// A coordinator's error for one partition.
    pub(in crate::service) fn check(&self, topic: &str, partition: i32) -> Result<(), ErrorCode> {
        if self.contains(topic, partition) {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        Ok(())
    }

    /// Returns an error if any partition is unconfirmed, for requests that succeed or fail as a whole.
    pub(crate) fn check_all(&self) -> Result<(), MetadataUnconfirmed> {
        self.0.is_empty().then_some(()).ok_or(MetadataUnconfirmed)
    }

    /// Replaces an unconfirmed UNKNOWN_TOPIC_OR_PARTITION with an error that clients retry.
    pub(crate) fn make_retriable(&self, topic: &str, partition: i32, error: &mut Option<KafkaError>) {
        let unknown = i32::from(ErrorCode::UnknownTopicOrPartition.code());
        if self.contains(topic, partition) && error.as_ref().is_some_and(|error| error.code == unknown) {
            *error = Some(MetadataUnconfirmed.into());
        }
    }
}

impl From<MetadataUnconfirmed> for KafkaError {
    fn from(error: MetadataUnconfirmed) -> Self {
        kafka_error(ErrorCode::LeaderNotAvailable, error.to_string())
    }
}

impl ClientService {
    /// Catches up before offsets of `partitions` are changed. That needs the controller only if one of them is unknown or
    /// about to change, or if heartbeat responses are overdue.
    pub(in crate::service) async fn catch_up_with(
        &self,
        allowed: Result<AuthorizationGrant, ErrorCode>,
        mut partitions: Vec<(&str, i32)>,
    ) -> UnconfirmedPartitions {
        let Ok(grant) = allowed else {
            return UnconfirmedPartitions::default();
        };
        let (broker, view) = (self.broker(grant), self.view());
        if broker.images.is_in_contact() {
            keep_unsettled(&broker.images, &mut partitions);
        }
        partitions.retain(|(topic, _)| view.may_with_topic(topic, Operation::Read));
        UnconfirmedPartitions::after_catching_up(&broker.controller, partitions).await
    }

    /// Catches up if one of `partitions` is unknown or about to change, so that a view taken afterwards may report it as
    /// absent. Partition 0 stands for its topic.
    pub(crate) async fn confirm_partitions(&self, mut partitions: Vec<(&str, i32)>) -> UnconfirmedPartitions {
        let (broker, view) = (self.broker(AuthorizationGrant::FREE), self.view());
        keep_unsettled(&broker.images, &mut partitions);
        partitions.retain(|(topic, _)| view.may_with_topic(topic, Operation::Describe));
        UnconfirmedPartitions::after_catching_up(&broker.controller, partitions).await
    }

    /// Fetches committed offsets from the local coordinator, but none of a topic whose deletion this broker has received.
    pub(in crate::service) async fn fetch_current_offsets(
        &self,
        grant: AuthorizationGrant,
        caller: GroupClient,
        request: GroupRequest,
    ) -> GroupReply {
        let broker = self.broker(grant);
        let fetch = || broker.groups.call(caller.clone(), request.clone());
        let fetched = fetch_after_deletions(&broker.images, fetch).await;
        fetched.unwrap_or_else(|error| request.refused(caller.api_version, error))
    }
}

/// Repeats `fetch` once the received image is applied, if that deletes a topic of which offsets were returned. The
/// coordinator's leadership check has refreshed the received image if heartbeat responses are overdue.
async fn fetch_after_deletions<F: Future<Output = GroupReply>>(
    images: &ImageStore,
    fetch: impl Fn() -> F,
) -> Result<GroupReply, ErrorCode> {
    let deadline = Instant::now() + FETCH_TIMEOUT;
    loop {
        let applied = images.current();
        let reply = fetch().await;
        let received = images.received();
        let is_deleted = |name: &str| {
            let topic = applied.topic(name);
            topic.is_some_and(|topic| !received.topics.contains_key(&topic.id))
        };
        let is_stale = matches!(&reply, GroupReply::FetchOffsets(fetched)
            if fetched.topics.iter().any(|topic| is_deleted(&topic.name)));
        let Some(offset) = received.offset.filter(|_| is_stale) else {
            return Ok(reply);
        };
        if Instant::now() >= deadline || images.wait_for_offset(offset, deadline).await.is_err() {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
    }
}

/// Keeps the partitions that the applied image lacks, or whose topic the received image deletes.
fn keep_unsettled(images: &ImageStore, partitions: &mut Vec<(&str, i32)>) {
    let (applied, received) = (images.current(), images.received());
    partitions.retain(|&(topic, partition)| {
        let id = topic_id(&applied, topic, partition);
        id.is_none() || id != topic_id(&received, topic, partition)
    });
}

/// The id of the topic, if it has that partition.
fn topic_id(image: &ClusterImage, topic: &str, partition: i32) -> Option<TopicId> {
    let topic = image.topic(topic)?;
    topic
        .partitions
        .contains_key(&PartitionIndex(partition))
        .then_some(topic.id)
}

#[cfg(test)]
pub(in crate::service) mod tests;
