//! A request's reference to a topic, by name or id.

use std::sync::Arc;

use metadata::{ClusterImage, Topic};
use protocol::{ErrorCode, TopicName};

pub use crate::partitions::fetch_request::TopicRef;

impl TopicRef {
    /// The topic id for the response. Zero if the client used a name.
    pub fn wire_id(&self) -> uuid::Uuid {
        match self {
            Self::Name(_) => uuid::Uuid::nil(),
            Self::Id(id) => id.0,
        }
    }

    /// Looks up the topic without authorization. An unknown topic gives the same error as in Kafka.
    pub(in crate::service) fn look_up<'a>(
        &self,
        image: &'a ClusterImage,
    ) -> Result<&'a Arc<Topic>, ErrorCode> {
        match self {
            // An invalid name is treated as an unknown topic.
            Self::Name(name) => TopicName::new(name)
                .ok()
                .and_then(|name| image.topic(name.as_str()))
                .ok_or(ErrorCode::UnknownTopicOrPartition),
            Self::Id(id) => image.topics.get(id).ok_or(ErrorCode::UnknownTopicId),
        }
    }
}
