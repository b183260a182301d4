//! Translates between the topic ids of newer offset requests and the names by which offsets are stored.
//!
//! A lagging broker first catches up with the controller. Otherwise it would reject a new topic's id, or map a deleted
//! topic's id to the name of its successor.

use std::collections::HashMap;
use std::sync::Arc;

use metadata::ClusterImage;
use protocol::{ErrorCode, TopicId, TopicName};
use security::acl::Operation;

use crate::service::CallerScopedBrokerService;
use crate::service::access::AuthorizationGrant;

/// The names of those requested topic ids that exist. They are not authorized, so they must not reach the client.
pub type TopicNames = HashMap<TopicId, TopicName>;

impl CallerScopedBrokerService {
    /// Resolves the topic ids of an offset commit, if the caller may commit for the group.
    pub async fn topic_names_for_commit(
        &self,
        transactional_id: Option<&str>,
        group: &str,
        ids: &[TopicId],
    ) -> Result<TopicNames, ErrorCode> {
        if let Some(id) = transactional_id {
            self.authorize_transactional_id(Operation::Write, id)?;
        }
        self.authorize_group(Operation::Read, group)?;
        self.topic_names(ids).await
    }

    /// Resolves topic ids. Fails with the retriable COORDINATOR_LOAD_IN_PROGRESS if one is unknown or being deleted, and
    /// the controller cannot confirm that.
    pub async fn topic_names(&self, ids: &[TopicId]) -> Result<TopicNames, ErrorCode> {
        let images = &self.broker(AuthorizationGrant::FREE).images;
        let (applied, received) = (images.current(), images.received());
        let exists = |id| applied.topics.contains_key(id) && received.topics.contains_key(id);
        if ids.iter().all(exists) {
            return Ok(names_in(&applied, ids));
        }
        Ok(names_in(&*self.caught_up_image().await?, ids))
    }

    /// The id of each of these topics, which the caller must already be authorized to describe; `None` for a deleted one.
    pub async fn topic_ids(&self, names: &[&str]) -> Result<Vec<Option<TopicId>>, ErrorCode> {
        let mut image = self.broker(AuthorizationGrant::FREE).images.current();
        if names.iter().any(|name| image.topic(name).is_none()) {
            image = self.caught_up_image().await?;
        }
        Ok(names.iter().map(|name| Some(image.topic(name)?.id)).collect())
    }

    async fn caught_up_image(&self) -> Result<Arc<ClusterImage>, ErrorCode> {
        let image = self.broker(AuthorizationGrant::FREE).controller.current_image();
        image.await.map_err(|_| ErrorCode::CoordinatorLoadInProgress)
    }
}

fn names_in(image: &ClusterImage, ids: &[TopicId]) -> TopicNames {
    let named = |id: &TopicId| Some((*id, image.topics.get(id)?.name.clone()));
    ids.iter().filter_map(named).collect()
}
