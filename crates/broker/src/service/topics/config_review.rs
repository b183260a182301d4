//! Tells a caller which settings it can change, and what a change would do.

use metadata::config_review::{ConfigChange, ConfigReview, overriding_brokers};
use metadata::configs::{
    ConfigSource, DEAD_LETTER_TOPIC_KEY, DescribedConfig, GROUPS_CLAIM_KEY, NODE_CONFIGS, UpdateMode,
    is_bookkeeping_key,
};
use metadata::{ClusterImage, ConfigResource};
use protocol::BrokerId;
use security::acl::Operation;

use crate::service::access::{AuthorizationGrant, AuthorizedMetadataView};
use crate::service::{CallerScopedBrokerService, ServiceResult};

impl CallerScopedBrokerService {
    /// Reviews a change with the settings that the caller may describe. It attempts nothing, so it writes no audit line.
    pub fn review_config_change(&self, mut change: ConfigChange) -> ConfigReview {
        let view = self.view();
        let image = view.whole(AuthorizationGrant::FREE);
        let node = self.node(AuthorizationGrant::FREE).defaults();
        change.values.retain(|key, value| {
            let dead_letter_topic = value.as_deref().filter(|_| key == DEAD_LETTER_TOPIC_KEY);
            dead_letter_topic.is_none_or(|topic| view.may_with_topic(topic, Operation::DescribeConfigs))
        });
        let is_visible =
            |topic: &protocol::TopicName| view.may_with_topic(topic.as_str(), Operation::Describe);
        if may_with_configs(&view, Operation::DescribeConfigs, &change.resource) {
            return change.review(image, node, is_visible);
        }
        // Whoever creates a topic needs no right to read its settings. Every client knows the brokers and their racks.
        let mut public = ClusterImage::default();
        public.brokers.clone_from(&image.brokers);
        change.review(&public, &metadata::configs::NodeDefaults::default(), is_visible)
    }

    /// Every broker key as it would apply to this broker without its overrides, and the brokers that override it.
    pub fn cluster_defaults(&self) -> ServiceResult<Vec<(DescribedConfig, Vec<BrokerId>)>> {
        let described = self.describe_configs(&ConfigResource::Broker(self.broker_id()))?;
        let image = self.image();
        let defaults = described.into_iter().map(|mut config| {
            if config.source == ConfigSource::DynamicBroker {
                config
                    .synonyms
                    .retain(|synonym| synonym.source != ConfigSource::DynamicBroker);
                let inherited = config.synonyms.first();
                config.source = inherited.map_or(ConfigSource::Default, |synonym| synonym.source);
                config.value = inherited.and_then(|synonym| synonym.value.clone());
            }
            let brokers = overriding_brokers(&image, &config.name).collect();
            (config, brokers)
        });
        Ok(defaults.collect())
    }

    /// Why a change of this key on this resource would be refused, whatever its value.
    pub fn reason_not_to_change(
        &self,
        resource: &ConfigResource,
        key: &str,
        is_read_only: bool,
    ) -> Option<&'static str> {
        let view = self.view();
        let is_broker = matches!(resource, ConfigResource::Broker(_));
        let is_cluster_wide = || {
            NODE_CONFIGS
                .iter()
                .any(|def| def.name == key && def.update == UpdateMode::ClusterWide)
        };
        if is_read_only {
            Some("It is read from the broker's file at its start.")
        } else if is_bookkeeping_key(key) {
            Some("The cluster maintains it.")
        } else if transport::STORE_KEYS.contains(&key) {
            Some("It can be changed only for one listener, with the prefix listener.name.NAME.")
        } else if is_broker && is_cluster_wide() {
            Some("It can be changed only for the whole cluster.")
        } else if !is_broker && transport::listener_of_store_key(key).is_some() {
            Some("It can be changed only for one broker.")
        } else if !may_with_configs(&view, Operation::AlterConfigs, resource) {
            Some("It needs the ALTER_CONFIGS permission.")
        } else if key == GROUPS_CLAIM_KEY && !view.may_with_cluster(Operation::Alter) {
            Some("It needs the ALTER permission on the cluster.")
        } else {
            None
        }
    }
}

fn may_with_configs(view: &AuthorizedMetadataView, operation: Operation, resource: &ConfigResource) -> bool {
    match resource {
        ConfigResource::Topic(topic) => view.may_with_topic(topic.as_str(), operation),
        ConfigResource::Group(group) => view.may_with_group(group, operation),
        ConfigResource::TopicPolicy(_) if operation == Operation::AlterConfigs => {
            view.may_with_cluster(Operation::Alter)
        }
        _ => view.may_with_cluster(operation),
    }
}
