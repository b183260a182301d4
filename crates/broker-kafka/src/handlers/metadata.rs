//! Metadata (key 3), versions 0–13: describes brokers, topics, partitions and leaders from this broker's metadata
//! image.
//!
//! If `auto.create.topics.enable` and the request allow it, a missing topic is created, and the response waits briefly
//! until this broker has applied it. The reported controller is a live broker, because any broker forwards admin
//! requests. A former primary responds with the new primary's metadata instead.

use std::collections::{BTreeMap, HashSet};

use ::metadata::{PartitionRegistration, Topic};
use kafka_protocol::{
    messages::{
        ApiKey, BrokerId as WireBrokerId, MetadataRequest, MetadataResponse, TopicName as WireTopicName,
        metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic},
    },
    protocol::StrBytes,
};
use protocol::{BrokerId, ErrorCode, PartitionIndex, TopicId, TopicName};
use security::acl::Operation;

use crate::api::KafkaApi;
use crate::dispatch::{FatalRequestError, decode, run, started};
use crate::{EncodedResponse, RequestContext, authorized_operations, cluster_view, known_codes};
use broker::service::{AuthorizedMetadataView, AuthorizedTopic, TopicRef};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::Metadata, 0, 13, |request, body| {
    if request.is_redirected() {
        let message = decode(&request, body)?;
        return Ok(started(redirect(request, message)));
    }
    run(request, body, handle)
});

async fn redirect(
    request: RequestContext,
    message: MetadataRequest,
) -> Result<Option<EncodedResponse>, FatalRequestError> {
    let wanted = wanted(&request, &message);
    request
        .connection
        .was_redirected
        .store(true, std::sync::atomic::Ordering::Relaxed);
    let mut response = request.service.new_primary_metadata(wanted.as_deref()).await?;
    for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        if partition.error_code == ErrorCode::ListenerNotFound.code() {
            partition.error_code = ErrorCode::LeaderNotAvailable.code();
        }
    }
    add_operations(&request, &message, &request.service.view(), &mut response);
    let mut encoded = request.response(&response)?;
    // The client must ask the new primary itself, which may create the topic or grant the access.
    encoded.close = response.topics.iter().any(|topic| topic.error_code != 0);
    Ok(Some(encoded))
}

/// Adds the client's authorized operations, if it has asked for them.
fn add_operations(
    request: &RequestContext,
    message: &MetadataRequest,
    view: &AuthorizedMetadataView,
    response: &mut MetadataResponse,
) {
    if message.include_topic_authorized_operations && request.version >= 8 {
        for topic in response.topics.iter_mut().filter(|topic| topic.error_code == 0) {
            if let Some(name) = &topic.name {
                topic.topic_authorized_operations = authorized_operations::of_topic(view, name);
            }
        }
    }
    if message.include_cluster_authorized_operations && (8..=10).contains(&request.version) {
        response.cluster_authorized_operations = authorized_operations::of_cluster(view);
    }
}

async fn handle(request: RequestContext, message: MetadataRequest) -> MetadataResponse {
    let wanted = wanted(&request, &message);
    // Before version 4, clients cannot opt out of topic creation.
    let may_create = request.version < 4 || message.allow_auto_topic_creation;
    let mut creation_errors = BTreeMap::new();
    if let (Some(wanted), true) = (&wanted, may_create) {
        let names = wanted.iter().filter_map(|wanted| match wanted {
            TopicRef::Name(name) => Some(name.as_str()),
            TopicRef::Id(_) => None,
        });
        creation_errors = request.service.create_missing_topics(names).await;
    }
    let view = request.service.view_after_elections(wanted.as_deref()).await;
    let (listener, confirmation) = request.service.requested_listener(&message.unknown_tagged_fields);
    let topics = match wanted {
        None => view
            .topics()
            .map(|topic| describe(&request, listener, &view, topic))
            .collect(),
        Some(wanted) => wanted
            .iter()
            .map(|wanted| match look_up(&view, wanted) {
                Ok(topic) => describe(&request, listener, &view, &topic),
                Err(error) => absent(&request, wanted, &creation_errors, error),
            })
            .collect::<Vec<_>>(),
    };
    let nodes = cluster_view::live_nodes(view.nodes(), listener);
    let controller =
        cluster_view::advertised_controller_id(view.nodes(), listener, request.service.broker_id());
    let brokers = nodes.into_iter().map(|node| {
        MetadataResponseBroker::default()
            .with_node_id(WireBrokerId(node.id.get()))
            .with_host(StrBytes::from_string(node.host))
            .with_port(i32::from(node.port))
            .with_rack(node.rack.map(StrBytes::from_string))
    });
    let mut response = MetadataResponse::default()
        .with_brokers(brokers.collect())
        .with_cluster_id(
            view.nodes()
                .cluster_id()
                .map(|id| StrBytes::from_string(id.to_string())),
        )
        .with_controller_id(WireBrokerId(controller.map_or(-1, BrokerId::get)))
        .with_topics(topics)
        .with_unknown_tagged_fields(confirmation);
    add_operations(&request, &message, &view, &mut response);
    response
}

/// The requested topics, or `None` for all. Version 0 requests all topics with an empty list, later versions with null.
fn wanted(request: &RequestContext, message: &MetadataRequest) -> Option<Vec<TopicRef>> {
    let topics = message.topics.as_ref()?;
    if topics.is_empty() && request.version == 0 {
        return None;
    }
    // An id wins, because the Java client sends an empty name beside it. A repeated topic is described once.
    let mut seen = HashSet::new();
    let wanted = topics.iter().filter_map(|topic| {
        let name = topic.name.as_ref().filter(|_| topic.topic_id.is_nil());
        seen.insert((name, topic.topic_id)).then(|| match name {
            Some(name) => TopicRef::Name(name.to_string()),
            None => TopicRef::Id(TopicId(topic.topic_id)),
        })
    });
    Some(wanted.collect())
}

fn look_up<'a>(
    view: &'a AuthorizedMetadataView,
    wanted: &TopicRef,
) -> Result<AuthorizedTopic<'a>, ErrorCode> {
    if let TopicRef::Name(name) = wanted {
        TopicName::new(name).map_err(|_| ErrorCode::InvalidTopicException)?;
    }
    view.topic(wanted, Operation::Describe)
}

fn absent(
    request: &RequestContext,
    wanted: &TopicRef,
    creation_errors: &BTreeMap<String, (ErrorCode, String)>,
    error: ErrorCode,
) -> MetadataResponseTopic {
    match wanted {
        TopicRef::Name(name) => {
            let error = creation_errors.get(name).map_or(error, |(code, _)| *code);
            MetadataResponseTopic::default()
                .with_error_code(error.code())
                .with_name(Some(WireTopicName(StrBytes::from_string(name.clone()))))
        }
        TopicRef::Id(id) => MetadataResponseTopic::default()
            .with_error_code(error.code())
            .with_topic_id(id.0)
            // Null names are allowed from version 12 on.
            .with_name((request.version < 12).then(WireTopicName::default)),
    }
}

fn describe(
    request: &RequestContext,
    listener: &str,
    view: &AuthorizedMetadataView,
    topic: &Topic,
) -> MetadataResponseTopic {
    let partitions = topic
        .partitions
        .iter()
        .map(|(index, partition)| describe_partition(request, listener, view, *index, partition))
        .collect();
    MetadataResponseTopic::default()
        .with_name(Some(WireTopicName(StrBytes::from_string(topic.name.to_string()))))
        .with_topic_id(topic.id.0)
        .with_is_internal(view.is_internal(topic))
        .with_partitions(partitions)
}

fn describe_partition(
    request: &RequestContext,
    listener: &str,
    view: &AuthorizedMetadataView,
    index: PartitionIndex,
    partition: &PartitionRegistration,
) -> MetadataResponsePartition {
    let seen = cluster_view::partition(view.nodes(), listener, partition);
    let mut replicas = cluster_view::wire_ids(&partition.replicas);
    let mut isr = cluster_view::wire_ids(&partition.isr);
    if request.version == 0 {
        // These clients expect every replica in the response's list of brokers.
        let live = cluster_view::live_nodes(view.nodes(), listener);
        for ids in [&mut replicas, &mut isr] {
            ids.retain(|id| live.iter().any(|node| node.id.get() == id.0));
        }
    }
    let error = match seen.leader {
        Err(error) => known_codes::for_version(request.key, request.version, error),
        Ok(_) if replicas.len() < partition.replicas.len() => ErrorCode::ReplicaNotAvailable,
        Ok(_) => ErrorCode::None,
    };
    MetadataResponsePartition::default()
        .with_error_code(error.code())
        .with_partition_index(index.get())
        .with_leader_id(seen.wire_leader())
        .with_leader_epoch(partition.leader_epoch.get())
        .with_replica_nodes(replicas)
        .with_isr_nodes(isr)
        .with_offline_replicas(cluster_view::wire_ids(&seen.offline_replicas))
}
