//! Brings a group coordinator's metadata up to date before it accepts or rejects offsets.
//!
//! Offsets are stored by topic name. A lagging coordinator would reject those of a new partition as unknown. It would also
//! accept those of a re-created topic, and remove them when it applies the deletion of the older topic.

use metadata::ClusterImage;
use protocol::{ErrorCode, PartitionIndex, TopicId};
use security::acl::Operation;

use super::Service;
use super::access::Grant;

impl Service {
    /// Passes `allowed` on once this broker's image can be trusted for `partitions`. That needs the controller only if
    /// one of them is unknown or about to change, or if heartbeat responses are overdue.
    ///
    /// COORDINATOR_LOAD_IN_PROGRESS: the broker did not catch up in time.
    pub(super) async fn catch_up_with(
        &self,
        allowed: Result<Grant, ErrorCode>,
        partitions: Vec<(&str, i32)>,
    ) -> Result<Grant, ErrorCode> {
        let grant = allowed?;
        let broker = self.broker(grant);
        let (applied, received) = (broker.images.current(), broker.images.received());
        let is_in_contact = broker.images.is_in_contact();
        let is_in_doubt = |&(topic, partition): &(&str, i32)| {
            let id = topic_id(&applied, topic, partition);
            let is_settled = is_in_contact && id.is_some() && id == topic_id(&received, topic, partition);
            !is_settled && self.view().may_with_topic(topic, Operation::Read)
        };
        if partitions.iter().any(is_in_doubt) {
            let current = broker.controller.current_image().await;
            current.map_err(|_| ErrorCode::CoordinatorLoadInProgress)?;
        }
        Ok(grant)
    }
}

/// The id of the topic, if it has that partition.
fn topic_id(image: &ClusterImage, topic: &str, partition: i32) -> Option<TopicId> {
    let topic = image.topic(topic)?;
    topic
        .partitions
        .contains_key(&PartitionIndex(partition))
        .then_some(topic.id)
}
