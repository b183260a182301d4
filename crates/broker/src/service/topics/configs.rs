//! The effective configuration of a topic, broker or group.

use metadata::ConfigResource;
use metadata::configs::{self, DescribedConfig};
use protocol::{BrokerId, ErrorCode, TopicName};
use security::acl::Operation;

use crate::service::CallerScopedBrokerService;

/// Why this broker cannot describe a resource's configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DescribeConfigsError {
    #[error("topic {0} does not exist")]
    NoSuchTopic(TopicName),
    #[error("not authorized")]
    Refused(ErrorCode),
    /// The resource is another broker, and only that broker knows its static configuration.
    #[error("this is broker {me}; send the request to broker {owner}, whose configuration it asks for")]
    OtherBroker { me: BrokerId, owner: BrokerId },
}

impl CallerScopedBrokerService {
    /// A resource's effective configuration, from this broker's metadata image and static configuration.
    pub fn describe_configs(
        &self,
        resource: &ConfigResource,
    ) -> Result<Vec<DescribedConfig>, DescribeConfigsError> {
        let grant = self.authorize_configs(Operation::DescribeConfigs, resource);
        let grant = grant.map_err(DescribeConfigsError::Refused)?;
        let (image, me) = (self.image(), self.broker_id());
        match resource {
            ConfigResource::Topic(name) if image.topic(name.as_str()).is_none() => {
                Err(DescribeConfigsError::NoSuchTopic(name.clone()))
            }
            &ConfigResource::Broker(owner) if owner != me => {
                Err(DescribeConfigsError::OtherBroker { me, owner })
            }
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
