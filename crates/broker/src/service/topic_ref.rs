//! A topic as a request names it.

use std::sync::Arc;

use metadata::{ClusterImage, Topic};
use protocol::{ErrorCode, TopicId, TopicName};

/// How the client named the topic.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum TopicRef {
    /// By name, which may not be a valid one.
    Name(String),
    /// By id, which may be zero.
    Id(TopicId),
}

impl TopicRef {
    /// The topic, whoever asks, or the error that Kafka gives for one that is not there.
    pub(super) fn look_up<'a>(&self, image: &'a ClusterImage) -> Result<&'a Arc<Topic>, ErrorCode> {
        match self {
            // What cannot be a name names a topic that is not there.
            Self::Name(name) => TopicName::new(name)
                .ok()
                .and_then(|name| image.topic(name.as_str()))
                .ok_or(ErrorCode::UnknownTopicOrPartition),
            Self::Id(id) => image.topics.get(id).ok_or(ErrorCode::UnknownTopicId),
        }
    }
}
