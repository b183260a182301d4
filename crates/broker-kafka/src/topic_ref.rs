//! Topic references in requests. Older API versions use names, and newer ones use ids.

use kafka_protocol::messages::TopicName as WireTopicName;
use protocol::TopicId;
use uuid::Uuid;

use broker::service::TopicNames;
pub(crate) use broker::service::TopicRef;

/// The topic reference from a request's id or name field.
pub(crate) fn by_version(by_id: bool, name: &WireTopicName, id: Uuid) -> TopicRef {
    if by_id {
        TopicRef::Id(TopicId(id))
    } else {
        TopicRef::Name(name.to_string())
    }
}

/// The name of a topic id, if the topic exists.
pub(crate) fn name_of(names: &TopicNames, id: Uuid) -> Option<WireTopicName> {
    let name = names.get(&TopicId(id))?;
    Some(WireTopicName(name.to_string().into()))
}
