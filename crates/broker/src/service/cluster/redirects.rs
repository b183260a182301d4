//! Authorizes both sides of a redirection: a client that asks a former primary, and that cluster's link, which asks the new one.
//!
//! The link's user may see more than the client, so the former primary applies its own ACLs. They are only a copy, so what they
//! deny gets a retriable error, and the new primary decides when the client gets there.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use kafka_client::{ListenerTag, wire};
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{BrokerId, MetadataResponse};
use kafka_protocol::protocol::StrBytes;
use protocol::ErrorCode;
use protocol::grpc::v1::MovingClient;
use security::acl::{Operation, ResourceType};

use crate::mirroring::RedirectError;
use crate::service::access::AuthorizationGrant;
use crate::service::{CallerScopedBrokerService, ServiceError, ServiceResult, TopicRef};

/// A request's unknown tagged fields, or a response's.
type TaggedFields = BTreeMap<i32, Bytes>;

/// The coordinator's id for a client that does not name its software, as KafkaJS does not. That library ignores the address, and
/// would go to the old broker with the real id. An id that it does not know makes it fetch metadata. A connection gets it only as
/// its first redirection, because kafka-go and aiokafka ask on the same one again.
const UNKNOWN_BROKER: BrokerId = BrokerId(1 << 30);

impl CallerScopedBrokerService {
    /// The listener whose addresses a request with `fields` gets, and the fields that confirm it in the response. Only a caller
    /// that may describe the cluster can name another listener than its own.
    pub fn requested_listener(&self, fields: &TaggedFields) -> (&str, TaggedFields) {
        let named = ListenerTag::of(fields).and_then(|tag| {
            let broker = self.broker(self.authorize_cluster(Operation::Describe).ok()?);
            let mut names = broker
                .config
                .listeners
                .iter()
                .map(|listener| listener.name.as_str());
            let name = names.find(|name| broker.mirrors.listener_tag(name).as_ref() == Some(&tag))?;
            Some((name, tag.fields()))
        });
        named.unwrap_or_else(|| (self.listener(), TaggedFields::new()))
    }

    /// The clients that this broker knows to have been connected when the cluster stopped serving.
    pub fn moving_clients(&self) -> ServiceResult<Vec<MovingClient>> {
        let allowed = self.authorize_cluster(Operation::Describe);
        let grant = allowed.map_err(|_| ServiceError::NotAuthorizedTo("describe the cluster"))?;
        Ok(self.broker(grant).mirrors.moving_clients())
    }

    /// The new primary's brokers, and those of its topics that the caller wants and may describe.
    pub async fn new_primary_metadata(
        &self,
        wanted: Option<&[TopicRef]>,
    ) -> Result<MetadataResponse, RedirectError> {
        let asked = wanted.map(|wanted| {
            let topic = |wanted: &TopicRef| match wanted {
                TopicRef::Name(name) => MetadataRequestTopic::default().with_name(Some(wire(name))),
                TopicRef::Id(id) => MetadataRequestTopic::default()
                    .with_name(None)
                    .with_topic_id(id.0),
            };
            wanted.iter().map(topic).collect()
        });
        let mirrors = &self.broker(AuthorizationGrant::FREE).mirrors;
        let mut response = mirrors.new_primary_metadata(self.listener(), asked).await?;
        let view = self.view();
        let may_describe = |name: &str| view.may_with_topic(name, Operation::Describe);
        response.topics = visible_topics(std::mem::take(&mut response.topics), wanted, may_describe);
        Ok(response)
    }

    /// The new primary's coordinator for each of `keys`. `is_first` says that the connection has had no redirection yet.
    pub async fn new_primary_coordinators(
        &self,
        key_type: i8,
        keys: Vec<StrBytes>,
        is_first: bool,
    ) -> Result<Vec<Coordinator>, RedirectError> {
        let mirrors = &self.broker(AuthorizationGrant::FREE).mirrors;
        let response = mirrors
            .new_primary_coordinators(self.listener(), key_type, keys)
            .await?;
        let view = self.view();
        let kind = if key_type == 0 {
            ResourceType::Group
        } else {
            ResourceType::TransactionalId
        };
        let hides_id = is_first && self.caller().connection.software.get().is_none();
        let visible = response.coordinators.into_iter().map(|mut found| {
            if found.error_code == 0 && view.may(Operation::Describe, kind, &found.key) {
                if hides_id {
                    found.node_id = UNKNOWN_BROKER;
                }
                return found;
            }
            Coordinator::default()
                .with_key(found.key)
                .with_node_id(BrokerId(-1))
                .with_port(-1)
                .with_error_code(ErrorCode::CoordinatorNotAvailable.code())
        });
        Ok(visible.collect())
    }
}

/// Leaves out the topics that the client or the link may not describe. One that the client has named gets a retriable error,
/// whether it exists or not.
fn visible_topics(
    mut topics: Vec<MetadataResponseTopic>,
    wanted: Option<&[TopicRef]>,
    may_describe: impl Fn(&str) -> bool,
) -> Vec<MetadataResponseTopic> {
    topics.retain(|topic| {
        topic.error_code != ErrorCode::TopicAuthorizationFailed.code()
            && topic.name.as_ref().is_some_and(|name| may_describe(name))
    });
    let Some(wanted) = wanted else {
        return topics;
    };
    let by_id: HashMap<_, _> = topics.iter().map(|topic| (topic.topic_id, topic)).collect();
    let by_name: HashMap<_, _> = topics
        .iter()
        .filter_map(|topic| Some((topic.name.as_ref()?.as_str(), topic)))
        .collect();
    let describe = |wanted: &TopicRef| {
        let unknown = MetadataResponseTopic::default().with_error_code(ErrorCode::LeaderNotAvailable.code());
        let (found, unknown) = match wanted {
            TopicRef::Name(name) => (by_name.get(name.as_str()), unknown.with_name(Some(wire(name)))),
            TopicRef::Id(id) => (by_id.get(&id.0), unknown.with_topic_id(id.0)),
        };
        found.map_or(unknown, |found| (*found).clone())
    };
    wanted.iter().map(describe).collect()
}

#[cfg(test)]
mod tests {
    use protocol::TopicId;

    use super::*;

    #[test]
    fn a_client_learns_nothing_about_a_topic_that_it_may_not_describe() {
        let (open, secret) = (TopicId::random(), TopicId::random());
        let topic = |name: &str, error: ErrorCode| {
            MetadataResponseTopic::default()
                .with_name(Some(wire(name)))
                .with_error_code(error.code())
        };
        let topics = vec![
            topic("open", ErrorCode::None).with_topic_id(open.0),
            topic("secret", ErrorCode::None).with_topic_id(secret.0),
            topic("secret-missing", ErrorCode::UnknownTopicOrPartition),
            topic("missing", ErrorCode::UnknownTopicOrPartition),
            topic("denied-to-the-link", ErrorCode::TopicAuthorizationFailed),
        ];
        let seen = |wanted: Option<&[TopicRef]>| -> Vec<String> {
            let visible = visible_topics(topics.clone(), wanted, |name| !name.starts_with("secret"));
            let line = |topic: &MetadataResponseTopic| {
                format!(
                    "{} {}",
                    topic.name.as_ref().map_or("", |name| name.as_str()),
                    topic.error_code
                )
            };
            visible.iter().map(line).collect()
        };
        assert_eq!(seen(None), ["open 0", "missing 3"]);
        let names = [
            "open",
            "secret",
            "secret-missing",
            "missing",
            "denied-to-the-link",
        ];
        assert_eq!(
            seen(Some(&names.map(|name| TopicRef::Name(name.to_owned())))),
            [
                "open 0",
                "secret 5",
                "secret-missing 5",
                "missing 3",
                "denied-to-the-link 5"
            ]
        );
        assert_eq!(seen(Some(&[open, secret].map(TopicRef::Id))), ["open 0", " 5"]);
    }
}
