//! Cluster information for clients, from this broker's metadata image or from the active controller.

pub(crate) mod changes;
pub(crate) mod coordinators;
mod cordons;
pub(crate) mod diagnosis;
mod integrity;
mod key_stores;
pub(crate) mod log_directories;
mod loggers;
pub(crate) mod mirrors;
pub(crate) mod peer;
pub(crate) mod quorum;
mod redirects;
pub(crate) mod restore;
mod restore_state;
mod table_health;
pub(crate) mod tiering;
mod upload;

use std::sync::Arc;

use metadata::{ClusterImage, Topic};
use protocol::BrokerId;
use protocol::grpc::v1::{
    DescribeBalanceReply, DescribeBalanceRequest, DescribeQuorumReply, DescribeQuorumRequest,
};
use security::acl::Operation;
use tokio::time::Instant;

use super::access::AuthorizationGrant;
use super::{
    AuthorizedMetadataView, CallerScopedBrokerService, ServiceError, ServiceResult, TopicRef, denied,
};

impl CallerScopedBrokerService {
    /// This broker's id.
    pub fn broker_id(&self) -> BrokerId {
        self.node(AuthorizationGrant::FREE).id()
    }

    /// The caller's listener. Responses advertise this listener's addresses.
    pub fn listener(&self) -> &str {
        &self.caller().connection.listener
    }

    /// The current metadata image, not filtered by ACLs, for requests that are already authorized.
    pub(super) fn image(&self) -> Arc<ClusterImage> {
        self.node(AuthorizationGrant::FREE).images().current()
    }

    /// The current metadata image, filtered by the caller's permissions, or an error if no metadata has arrived yet.
    pub fn known_view(&self) -> ServiceResult<AuthorizedMetadataView> {
        let image = self.image();
        // The empty image must not be reported as a cluster without topics.
        if image.offset.is_none() {
            let why = "this broker has no metadata yet, because it has not reached an active controller since it started. Check \
                       that a majority of controller.quorum.voters is running, or use another broker";
            return Err(ServiceError::Unavailable(why.to_owned()));
        }
        Ok(self.view_of(image))
    }

    /// The caller's view of the cluster metadata, for a Metadata response about the `requested` topics or about all
    /// topics.
    ///
    /// If this broker has lost its connection to the leader of one of the topics' partitions, this waits for the leader
    /// election, for at most [`replication::streams::LOST_FOR`]. The client has often just lost that leader too, and a
    /// new one is elected within tens of milliseconds. Returning the dead leader would delay the client until its next
    /// refresh, by a second or more.
    pub async fn view_after_elections(&self, requested: Option<&[TopicRef]>) -> AuthorizedMetadataView {
        self.view_of(self.image_after_elections(requested).await)
    }

    pub(super) async fn image_after_elections(&self, requested: Option<&[TopicRef]>) -> Arc<ClusterImage> {
        let mut images = self.node(AuthorizationGrant::FREE).images().subscribe();
        loop {
            let image = Arc::clone(&images.borrow_and_update());
            let until = match requested {
                None => image
                    .topics
                    .values()
                    .find_map(|topic| self.election_wait_deadline(topic)),
                Some(requested) => requested
                    .iter()
                    .filter_map(|topic| topic.look_up(&image).ok())
                    .find_map(|topic| self.election_wait_deadline(topic)),
            };
            let Some(until) = until else { return image };
            // The next iteration handles both a timeout and a change. Stop waiting if the sender is gone.
            if let Ok(Err(_)) = tokio::time::timeout_at(until, images.changed()).await {
                return image;
            }
        }
    }

    /// The time until which to wait for a leader election, if this broker has just lost its connection to one of the
    /// topic's leaders.
    fn election_wait_deadline(&self, topic: &Topic) -> Option<Instant> {
        let lost = &self.broker(AuthorizationGrant::FREE).lost_leaders;
        topic
            .partitions
            .values()
            .find_map(|partition| lost.lost_until(partition.leader?))
    }

    /// The maximum number of partitions in one DescribeTopicPartitions response.
    pub fn max_partitions_described(&self) -> usize {
        self.broker(AuthorizationGrant::FREE)
            .config
            .max_partitions_described
    }

    /// Describes the controllers and their positions in the metadata log.
    pub async fn describe_quorum(&self, deadline: Instant) -> ServiceResult<DescribeQuorumReply> {
        let grant = self.authorize_cluster(Operation::Describe).map_err(denied)?;
        let controller = self.node(grant).controller();
        let request = DescribeQuorumRequest {};
        Ok(controller.describe_quorum(request, deadline).await?)
    }
    /// Describes the reassignments that the controller makes automatically to replace lost replicas, drain brokers and
    /// balance load.
    pub async fn describe_balance(&self, deadline: Instant) -> ServiceResult<DescribeBalanceReply> {
        let grant = self.authorize_cluster(Operation::Describe).map_err(denied)?;
        let controller = self.node(grant).controller();
        let request = DescribeBalanceRequest {};
        Ok(controller.describe_balance(request, deadline).await?)
    }
}
