//! Asks an Ottla cluster where the clients of one of its listeners must go, which need not be this client's listener.
//!
//! The request names the listener in a tagged field. A broker that has used that listener's addresses returns the field.

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse, MetadataResponse};
use kafka_protocol::protocol::StrBytes;

use super::{ClientError, KafkaClient, cluster::metadata_request};

/// Kafka counts its own tags from 0.
const LISTENER_TAG: i32 = 0x4F54;

/// A listener's name and security protocol. Clients can move only between listeners that are equal in both.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ListenerTag(Bytes);

impl ListenerTag {
    /// The tag of a listener.
    pub fn new(name: &str, security_protocol: &str) -> Self {
        Self(format!("{name}:{security_protocol}").into())
    }

    /// The tag among a message's unknown tagged fields.
    pub fn of(fields: &BTreeMap<i32, Bytes>) -> Option<Self> {
        fields.get(&LISTENER_TAG).cloned().map(Self)
    }

    /// The unknown tagged fields of a message with this tag.
    pub fn fields(&self) -> BTreeMap<i32, Bytes> {
        [(LISTENER_TAG, self.0.clone())].into()
    }
}

impl KafkaClient {
    /// Describes `topics`, or all topics, with the addresses of `listener`. It creates no topic and does not retry. `None` means
    /// that the cluster has not accepted the listener.
    pub async fn metadata_on(
        &self,
        listener: &ListenerTag,
        topics: Option<Vec<MetadataRequestTopic>>,
    ) -> Result<Option<MetadataResponse>, ClientError> {
        let request = metadata_request(None)
            .with_topics(topics)
            .with_unknown_tagged_fields(listener.fields());
        let mut response = self.call_any(&request).await?.body;
        let tag = ListenerTag::of(&std::mem::take(&mut response.unknown_tagged_fields));
        Ok(tag.map(|_| response))
    }

    /// Like [`Self::metadata_on`], for the coordinators of `keys`.
    pub async fn coordinators_on(
        &self,
        listener: &ListenerTag,
        key_type: i8,
        keys: Vec<StrBytes>,
    ) -> Result<Option<FindCoordinatorResponse>, ClientError> {
        let request = FindCoordinatorRequest::default()
            .with_key_type(key_type)
            .with_coordinator_keys(keys)
            .with_unknown_tagged_fields(listener.fields());
        let response = self.call_any(&request).await?.body;
        Ok(ListenerTag::of(&response.unknown_tagged_fields).map(|_| response))
    }
}
