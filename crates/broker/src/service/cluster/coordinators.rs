//! Locates group and transaction coordinators.

use std::sync::Arc;
use std::time::Duration;

use metadata::ClusterImage;
use protocol::{BrokerId, CONSUMER_OFFSETS, ErrorCode, TRANSACTION_STATE};
use security::acl::Operation;

use crate::coordinators::{located_in, transaction_located_in};
use crate::service::access::AuthorizationGrant;
use crate::service::{CallerScopedBrokerService, ServiceError, ServiceResult, TopicRef, denied};

/// How long FindCoordinator does not return a broker after this broker has lost its connection to it. By then the
/// connection is restored, or the controller has fenced that broker.
const DISCONNECTED_BROKER_BACKOFF: Duration = Duration::from_secs(3);

/// Whether a coordinator lookup is for a consumer group or a transactional id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CoordinatorType {
    Group,
    Transaction,
}

impl CallerScopedBrokerService {
    /// Returns a metadata image in which all coordinators of a type can be [located](Self::locate). The first request
    /// creates their internal topic, which may take seconds. Clients ask after losing a coordinator, so if this broker
    /// has lost its connection to that coordinator too, this waits briefly for its successor.
    pub async fn coordinators(&self, of: CoordinatorType) -> ServiceResult<Arc<ClusterImage>> {
        let topic = match of {
            CoordinatorType::Group => {
                self.broker(AuthorizationGrant::FREE)
                    .groups
                    .ensure_topic()
                    .await?;
                CONSUMER_OFFSETS
            }
            CoordinatorType::Transaction => {
                self.broker(AuthorizationGrant::FREE)
                    .transactions
                    .ensure_topic()
                    .await?;
                TRANSACTION_STATE
            }
        };
        let topic = TopicRef::Name(topic.to_owned());
        Ok(self.image_after_elections(Some(&[topic])).await)
    }

    /// The coordinator of `key`. A broker that appears to be down is not returned, because librdkafka (2.16) waits for
    /// it for up to the transaction timeout, even after learning of its successor.
    pub fn locate(&self, of: CoordinatorType, image: &ClusterImage, key: &str) -> ServiceResult<BrokerId> {
        let requested = match of {
            CoordinatorType::Group => self.authorize_group(Operation::Describe, key),
            CoordinatorType::Transaction => self.authorize_transactional_id(Operation::Describe, key),
        };
        let grant = requested.map_err(denied)?;
        let id = match of {
            CoordinatorType::Group => located_in(image, key),
            CoordinatorType::Transaction => transaction_located_in(image, key),
        }?;
        let lost = self.broker(grant).lost_leaders.lost_since(id);
        if lost.is_some_and(|since| since.elapsed() < DISCONNECTED_BROKER_BACKOFF) {
            let why = format!("broker {id} is the coordinator of {key}, but is unreachable");
            return Err(ServiceError::Rejected(ErrorCode::CoordinatorNotAvailable, why));
        }
        Ok(id)
    }
}
