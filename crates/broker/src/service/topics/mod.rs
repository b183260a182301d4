//! Topic lookup, automatic creation, configuration and statistics.

mod activity;
pub(crate) mod auto_create;
pub(crate) mod catch_up;
pub(crate) mod configs;
mod empty;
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
    /// topic name. Created topics are already in this broker's metadata image on return.
    pub async fn create_missing_topics<'a>(
        &self,
        names: impl Iterator<Item = &'a str>,
    ) -> BTreeMap<String, ErrorCode> {
        let broker = self.broker(AuthorizationGrant::FREE);
        if !broker.config.auto_create_topics {
            return BTreeMap::new();
        }
        let view = self.view();
        let all = view.may_with_cluster(Operation::Create);
        // Create only topics that the caller may both describe and create.
        let may_create = |name: &&str| {
            view.may_with_topic(name, Operation::Describe)
                && (all || view.may_with_topic(name, Operation::Create))
        };
        auto_create::create_missing(broker, names.filter(may_create)).await
    }
}
