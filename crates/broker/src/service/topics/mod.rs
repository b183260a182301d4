//! Topic lookup, automatic creation, configuration and statistics.

mod activity;
pub(crate) mod auto_create;
pub(crate) mod catch_up;
mod config_review;
pub(crate) mod configs;
mod empty;
mod policies;
pub(crate) mod stats;
pub(crate) mod topic_ids;
pub(crate) mod topic_ref;
mod undelete;

use std::collections::BTreeMap;

use protocol::ErrorCode;
use security::acl::Operation;

use super::CallerScopedBrokerService;
use super::access::AuthorizationGrant;

impl CallerScopedBrokerService {
    /// Creates the missing topics that have valid names, if `auto.create.topics.enable` is set. Returns the errors by
    /// topic name, each with the controller's message if there is one. Created topics are already in this broker's metadata image on return.
    pub async fn create_missing_topics<'a>(
        &self,
        names: impl Iterator<Item = &'a str>,
    ) -> BTreeMap<String, (ErrorCode, String)> {
        let broker = self.broker(AuthorizationGrant::FREE);
        if !broker.config.auto_create_topics {
            return BTreeMap::new();
        }
        let view = self.view();
        let all = view.may_with_cluster(Operation::Create);
        let image = view.whole(AuthorizationGrant::FREE);
        // The caller's lookup reports the topics that it may not describe.
        let (allowed, denied): (Vec<_>, Vec<_>) = names
            .filter(|name| image.topic(name).is_none() && view.may_with_topic(name, Operation::Describe))
            .partition(|name| all || view.authorize_topic(name, Operation::Create).is_ok());
        let mut errors = auto_create::create_missing(self, broker, allowed.into_iter()).await;
        for name in denied {
            errors.insert(
                name.to_owned(),
                (ErrorCode::TopicAuthorizationFailed, String::new()),
            );
        }
        errors
    }
}
