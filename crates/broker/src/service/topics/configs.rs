//! The effective configuration of a topic, broker or group.

use metadata::ConfigResource;
use metadata::configs::{self, DescribedConfig};
use protocol::ErrorCode;
use security::acl::Operation;

use crate::service::{CallerScopedBrokerService, ServiceError, ServiceResult};

impl CallerScopedBrokerService {
    /// The groups with settings of their own that the caller may read.
    pub fn configured_groups(&self) -> ServiceResult<Vec<String>> {
        let (view, image) = (self.known_view()?, self.image());
        let groups = image.configs.keys().filter_map(|resource| match resource {
            ConfigResource::Group(group) if view.may_with_group(group, Operation::DescribeConfigs) => {
                Some(group.clone())
            }
            _ => None,
        });
        Ok(groups.collect())
    }

    /// A resource's effective configuration, from this broker's metadata image and static configuration.
    pub fn describe_configs(&self, resource: &ConfigResource) -> ServiceResult<Vec<DescribedConfig>> {
        let grant = self.authorize_configs(Operation::DescribeConfigs, resource);
        let grant = grant.map_err(|code| ServiceError::Rejected(code, self.denial()))?;
        let (image, me) = (self.image(), self.broker_id());
        match resource {
            ConfigResource::Topic(name) if image.topic(name.as_str()).is_none() => {
                let why = format!("topic {name} does not exist");
                Err(ServiceError::Rejected(ErrorCode::UnknownTopicOrPartition, why))
            }
            &ConfigResource::Broker(owner) if owner != me => Err(ServiceError::OtherBroker { me, owner }),
            ConfigResource::Broker(_) => {
                let node = self.node(grant);
                let mut described = configs::describe(&image, resource, node.defaults());
                // Kafka marks the node-wide key as changeable, although a request must name a listener.
                for config in &mut described {
                    config.read_only &= !transport::STORE_KEYS.contains(&&*config.name);
                }
                let dynamic = node.stores().overrides();
                described.extend(configs::describe_listeners(&image, node.defaults(), &dynamic));
                Ok(described)
            }
            _ => Ok(configs::describe(&image, resource, self.node(grant).defaults())),
        }
    }
}
