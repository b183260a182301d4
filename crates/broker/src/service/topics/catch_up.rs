//! Brings this broker's metadata up to date before it acts on a topic that may have been created or deleted.
//!
//! Offsets are stored by topic name. A lagging coordinator would reject those of a new partition as unknown. It would also
//! return the old ones for a re-created topic, or accept new ones and remove them when it applies the deletion. And gRPC
//! clients, unlike Kafka's, do not retry an unknown topic.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coordinator::group::{GroupReply, GroupRequest, RequestingClientInfo};
use metadata::ClusterImage;
use protocol::grpc::v1::KafkaError;
use protocol::{ErrorCode, PartitionIndex, TopicId};
use security::acl::Operation;
use tokio::time::Instant;

use crate::control_plane::controller_client::{ControllerClient, MetadataReadBarrierTimeout};
use crate::control_plane::session::MetadataImageStore;
use crate::relay::kafka_error;
use crate::service::CallerScopedBrokerService;
use crate::service::access::AuthorizationGrant;

/// How long an offset fetch waits for this broker to apply a topic deletion that it has received, so that it does not
/// return the deleted topic's offsets.
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);

/// The partitions of a request whose existence this broker could not confirm with the controller, by topic.
#[derive(Debug, Default)]
pub struct PartitionsMissingFromStaleMetadata(BTreeMap<String, BTreeSet<i32>>);

impl PartitionsMissingFromStaleMetadata {
    /// Catches up with the controller's metadata if `in_doubt` lists any partitions, that is, partitions that may not
    /// exist. If the catch-up fails, returns all of them as unconfirmed.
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

    /// Fails with the retriable `COORDINATOR_LOAD_IN_PROGRESS` if this broker could not confirm with the controller
    /// whether the partition exists.
    pub(in crate::service) fn check(&self, topic: &str, partition: i32) -> Result<(), ErrorCode> {
        if self.contains(topic, partition) {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        Ok(())
    }

    /// Returns an error if this broker could not confirm with the controller whether one of the partitions exists. This
    /// is for requests that succeed or fail as a whole.
    pub fn check_all(&self) -> Result<(), MetadataReadBarrierTimeout> {
        self.0.is_empty().then_some(()).ok_or(MetadataReadBarrierTimeout)
    }

    /// Replaces UNKNOWN_TOPIC_OR_PARTITION with an error that clients retry, if this broker could not confirm that the
    /// partition is absent.
    pub fn make_retriable(&self, topic: &str, partition: i32, error: &mut Option<KafkaError>) {
        let unknown = i32::from(ErrorCode::UnknownTopicOrPartition.code());
        if self.contains(topic, partition) && error.as_ref().is_some_and(|error| error.code == unknown) {
            *error = Some(MetadataReadBarrierTimeout.into());
        }
    }
}

impl From<MetadataReadBarrierTimeout> for KafkaError {
    fn from(error: MetadataReadBarrierTimeout) -> Self {
        kafka_error(ErrorCode::LeaderNotAvailable, error.to_string())
    }
}

impl CallerScopedBrokerService {
    /// Brings this broker's metadata up to date before committed offsets of `partitions` are changed. The controller is
    /// contacted only if one of them is unknown or about to change.
    pub(in crate::service) async fn catch_up_with(
        &self,
        allowed: Result<AuthorizationGrant, ErrorCode>,
        mut partitions: Vec<(&str, i32)>,
    ) -> PartitionsMissingFromStaleMetadata {
        let Ok(grant) = allowed else {
            return PartitionsMissingFromStaleMetadata::default();
        };
        let (broker, view) = (self.broker(grant), self.view());
        retain_unconfirmed(&broker.images, &mut partitions);
        partitions.retain(|(topic, _)| view.may_with_topic(topic, Operation::Read));
        PartitionsMissingFromStaleMetadata::after_catching_up(&broker.controller, partitions).await
    }

    /// Brings this broker's metadata up to date if one of `partitions` is unknown or about to change, so that a later
    /// lookup can safely report it as absent. To check a whole topic, pass its partition 0.
    pub async fn confirm_partitions(
        &self,
        mut partitions: Vec<(&str, i32)>,
    ) -> PartitionsMissingFromStaleMetadata {
        let (broker, view) = (self.broker(AuthorizationGrant::FREE), self.view());
        retain_unconfirmed(&broker.images, &mut partitions);
        partitions.retain(|(topic, _)| view.may_with_topic(topic, Operation::Describe));
        PartitionsMissingFromStaleMetadata::after_catching_up(&broker.controller, partitions).await
    }

    /// Fetches committed offsets from the local coordinator. It omits the offsets of topics that the controller has
    /// deleted, even if this broker has not finished applying the deletion.
    pub(in crate::service) async fn fetch_current_offsets(
        &self,
        grant: AuthorizationGrant,
        caller: RequestingClientInfo,
        request: GroupRequest,
    ) -> GroupReply {
        let broker = self.broker(grant);
        // A consumer may know of a restored topic before this broker does, and would reset its position.
        if names_restorable_topic(&broker.images.current(), &request)
            && broker.controller.current_image().await.is_err()
        {
            return request.refused(caller.api_version, ErrorCode::CoordinatorLoadInProgress);
        }
        let fetch = || broker.groups.call(caller.clone(), request.clone());
        let fetched = fetch_after_deletions(&broker.images, fetch).await;
        fetched.unwrap_or_else(|error| request.refused(caller.api_version, error))
    }
}

/// Whether an offset fetch names a topic that is absent but can be restored.
fn names_restorable_topic(image: &ClusterImage, request: &GroupRequest) -> bool {
    let is_restorable =
        |name: &str| image.undelete.named(name).next().is_some() && image.topic(name).is_none();
    matches!(request, GroupRequest::FetchOffsets { group, .. } if group.topics.iter().flatten().any(|topic| is_restorable(&topic.name)))
}

/// Runs `fetch`. If it returns offsets of a topic that is deleted in metadata that was received but not applied yet,
/// waits until that metadata is applied and runs `fetch` again. If heartbeat responses are overdue, the coordinator's
/// leadership check has already refreshed the received metadata.
async fn fetch_after_deletions<F: Future<Output = GroupReply>>(
    images: &MetadataImageStore,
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

/// Keeps in `partitions` only those whose existence is in doubt: they are missing from this broker's applied metadata,
/// or their topic's deletion has been received but not applied yet.
fn retain_unconfirmed(images: &MetadataImageStore, partitions: &mut Vec<(&str, i32)>) {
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
