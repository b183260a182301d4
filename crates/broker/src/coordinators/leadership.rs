//! Keeps a coordinator that may have been deposed from responding from its stale state.
//!
//! A response that wrote nothing proves nothing about leadership, so it is checked before it leaves the broker. An error
//! that clients do not retry is checked against the controller's committed metadata. Other responses are checked
//! against the newest received image. If heartbeat responses are overdue, the in-sync replicas or the controller must
//! confirm every response.

use std::sync::Arc;

use coordinator::runtime::placement;
use metadata::ClusterImage;
use protocol::{BrokerId, ErrorCode, LeaderEpoch, TopicPartition};

use crate::control_plane::controller_client::ControllerClient;
use crate::control_plane::session::MetadataImageStore;
use crate::peers::confirmation::LeaderConfirmation;

/// The consequence for a client if a deposed coordinator sends it a stale response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StaleCoordinatorResponseSeverity {
    /// The stale response is an error that makes the client give up, abort or leave its group.
    FinalError,
    /// The stale response is harmless: the client retries or continues normally.
    Ordinary,
}

/// Checks, before a coordinator responds, that this broker still leads the coordinator's partition of
/// `__consumer_offsets` or `__transaction_state`.
#[derive(Clone, Debug)]
pub(super) struct LeadershipCheck {
    pub(super) topic: &'static str,
    pub(super) images: MetadataImageStore,
    pub(super) controller: ControllerClient,
    /// Without it, only the controller can confirm the leadership.
    pub(super) followers: Option<LeaderConfirmation>,
}

impl LeadershipCheck {
    /// Confirms that the coordinator of `key` has not changed since `image_at_request`, the metadata image by which the request
    /// was routed. Every error is retriable.
    pub(super) async fn confirm(
        &self,
        image_at_request: &ClusterImage,
        key: &str,
        response: StaleCoordinatorResponseSeverity,
    ) -> Result<(), ErrorCode> {
        let is_confirmed = if self.images.is_in_contact() {
            response == StaleCoordinatorResponseSeverity::Ordinary
        } else {
            Box::pin(self.ask_followers(image_at_request, key)).await == Some(true)
        };
        let newest = if is_confirmed {
            self.images.received()
        } else {
            // Boxed, so that the usual request does not carry the state of a call to the controller.
            let current = Box::pin(self.controller.current_received_image()).await;
            current.map_err(|_| ErrorCode::CoordinatorNotAvailable)?
        };
        let then = self.leadership(image_at_request, key);
        let now = if std::ptr::eq(image_at_request, Arc::as_ptr(&newest)) {
            then
        } else {
            self.leadership(&newest, key)
        };
        match (then, now) {
            (Some(then), Some(now)) if then == now => Ok(()),
            // Another broker may have led in between.
            (Some((then, _)), Some((now, _))) if then == now => Err(ErrorCode::CoordinatorLoadInProgress),
            _ => Err(ErrorCode::NotCoordinator),
        }
    }

    async fn ask_followers(&self, image: &ClusterImage, key: &str) -> Option<bool> {
        let home = placement::partition_for_key(image, self.topic, key)?;
        let tp = TopicPartition::new(image.topic(self.topic)?.id, home);
        let epoch = image.partition(tp)?.leader_epoch;
        Some(self.followers.as_ref()?.is_confirmed(tp, epoch).await)
    }

    fn leadership(&self, image: &ClusterImage, key: &str) -> Option<(BrokerId, LeaderEpoch)> {
        let home = placement::partition_for_key(image, self.topic, key)?;
        let partition = image.topic(self.topic)?.partitions.get(&home)?;
        Some((partition.leader?, partition.leader_epoch))
    }
}
