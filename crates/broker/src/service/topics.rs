//! Automatic topic creation.

use std::collections::BTreeMap;

use protocol::ErrorCode;
use security::acl::Operation;

use super::Service;
use super::access::Grant;
use crate::auto_create;

impl Service {
    /// Creates those of the topics that have a valid name and are not there, where `auto.create.topics.enable` allows
    /// it. Returns what went wrong, by name; what was created is in this broker's image.
    pub(crate) async fn create_missing_topics<'a>(
        &self,
        names: impl Iterator<Item = &'a str>,
    ) -> BTreeMap<String, ErrorCode> {
        let broker = self.broker(Grant::FREE);
        if !broker.config.auto_create_topics {
            return BTreeMap::new();
        }
        let view = self.view();
        let all = view.may_with_cluster(Operation::Create);
        // One that the caller may not see is not there for it, and one that it may not create stays away.
        let may_create = |name: &&str| {
            view.may_with_topic(name, Operation::Describe)
                && (all || view.may_with_topic(name, Operation::Create))
        };
        auto_create::create_missing(broker, names.filter(may_create)).await
    }
}
