//! Looks up topics, partitions and offsets, and serves the metadata routes.

use std::sync::Arc;
use std::time::Duration;

use broker::service::CallerScopedBrokerService;
use broker_api::records::{confirmed_view, find_offsets};
use metadata::{ConfigResource, PartitionRegistration, Topic};
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::{EarliestOffset, LatestOffset, OffsetQuery};
use protocol::{ErrorCode, PartitionIndex};
use security::acl::Operation;
use serde_json::{Map, Value, json};
use tokio::time::Instant;

use crate::error::{self, RestError, RestErrorCode, RestResult};

pub(crate) const EARLIEST: At = At::Earliest(EarliestOffset {});
/// A consumer's latest offset, which precedes the records that wait for a delivery delay.
pub(crate) const LATEST: At = At::DeliverableEnd(LatestOffset {});
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Serves a GET request for metadata.
pub(crate) async fn describe(
    service: &CallerScopedBrokerService,
    path: &[&str],
    base_url: &str,
) -> RestResult<Value> {
    let view = service.known_view()?;
    Ok(match path {
        ["brokers"] => {
            json!({ "brokers": view.nodes().live().map(|broker| broker.id.0).collect::<Vec<_>>() })
        }
        ["topics"] => {
            let mut names: Vec<&str> = view
                .topics()
                .filter(|topic| !view.is_internal(topic))
                .map(|topic| topic.name.as_str())
                .collect();
            names.sort_unstable();
            names.into()
        }
        ["topics", name] => {
            let topic = look_up(service, name, None, Operation::Describe).await?;
            let mut configs = Map::new();
            if view.may_with_topic(name, Operation::DescribeConfigs) {
                let described = service.describe_configs(&ConfigResource::Topic(topic.name.clone()))?;
                configs.extend(
                    described
                        .into_iter()
                        .map(|config| (config.name.into_owned(), json!(config.value))),
                );
            }
            json!({ "name": name, "configs": configs, "partitions": describe_partitions(&topic) })
        }
        ["topics", name, "partitions"] => {
            describe_partitions(&*look_up(service, name, None, Operation::Describe).await?)
        }
        ["topics", name, "partitions", index] => {
            let index = parse_partition(index)?;
            let topic = look_up(service, name, Some(index), Operation::Describe).await?;
            describe_partition(index, &topic.partitions[&PartitionIndex(index)])
        }
        ["topics", name, "partitions", index, "offsets"] => {
            let index = parse_partition(index)?;
            look_up(service, name, Some(index), Operation::Describe).await?;
            let found = offsets(
                service,
                [EARLIEST, At::Latest(LatestOffset {})]
                    .map(|at| offset_query(name, index, at))
                    .into(),
            )
            .await?;
            json!({ "beginning_offset": found[0], "end_offset": found[1] })
        }
        ["v3", "clusters"] => json!({
            "kind": "KafkaClusterList",
            "metadata": { "self": format!("{base_url}/v3/clusters"), "next": null },
            "data": [describe_cluster(service, base_url)],
        }),
        ["v3", "clusters", _] => describe_cluster(service, base_url),
        _ => return Err(error::unknown_route()),
    })
}

pub(crate) fn cluster_id(service: &CallerScopedBrokerService) -> String {
    service
        .view()
        .nodes()
        .cluster_id()
        .map_or_default(ToString::to_string)
}

fn describe_cluster(service: &CallerScopedBrokerService, base_url: &str) -> Value {
    let id = cluster_id(service);
    json!({
        "kind": "KafkaCluster",
        "metadata": { "self": format!("{base_url}/v3/clusters/{id}"), "resource_name": format!("crn:///kafka={id}") },
        "cluster_id": id,
    })
}

fn describe_partitions(topic: &Topic) -> Value {
    topic
        .partitions
        .iter()
        .map(|(index, partition)| describe_partition(index.get(), partition))
        .collect()
}

fn describe_partition(index: i32, partition: &PartitionRegistration) -> Value {
    let replicas = partition.replicas.iter().map(|broker| {
        json!({
            "broker": broker.0,
            "leader": partition.leader == Some(*broker),
            "in_sync": partition.isr.contains(broker),
        })
    });
    json!({
        "partition": index,
        "leader": partition.leader.map_or(-1, |leader| leader.0),
        "replicas": replicas.collect::<Value>(),
    })
}

pub(crate) fn parse_partition(text: &str) -> RestResult<i32> {
    text.parse()
        .map_err(|_| RestErrorCode::UnknownRoute.error(format!("The partition {text:?} is not a number.")))
}

/// A topic on which the caller may perform `operation`, and which has `partition`.
pub(crate) async fn look_up(
    service: &CallerScopedBrokerService,
    name: &str,
    partition: Option<i32>,
    operation: Operation,
) -> RestResult<Arc<Topic>> {
    let view = confirmed_view(service, name, partition).await?;
    let topic = view
        .topic_named(name, operation)
        .map_err(|code| topic_error(code, name, operation))?;
    check_partition(&topic, partition)?;
    Ok(Arc::clone(topic.topic()))
}

pub(crate) fn topic_error(code: ErrorCode, name: &str, operation: Operation) -> RestError {
    if code == ErrorCode::TopicAuthorizationFailed {
        RestErrorCode::Forbidden.error(format!(
            "The request needs the {operation} permission on the topic {name:?}."
        ))
    } else {
        RestErrorCode::TopicNotFound.error(format!("Topic {name} not found."))
    }
}

pub(crate) fn check_partition(topic: &Topic, partition: Option<i32>) -> RestResult<()> {
    match partition {
        Some(index) if !topic.partitions.contains_key(&PartitionIndex(index)) => {
            Err(RestErrorCode::PartitionNotFound.error(format!(
                "Topic {} has no partition {index}. Its last one is {}.",
                topic.name,
                topic.partitions.len().saturating_sub(1)
            )))
        }
        _ => Ok(()),
    }
}

pub(crate) fn offset_query(topic: &str, partition: i32, at: At) -> OffsetQuery {
    OffsetQuery {
        topic: topic.to_owned(),
        partition,
        at: Some(at),
        ..OffsetQuery::default()
    }
}

/// Looks up the first record at or after each query's time. Without one, the result is the partition's end.
pub(crate) async fn offsets_at_times(
    service: &CallerScopedBrokerService,
    queries: Vec<OffsetQuery>,
) -> RestResult<Vec<i64>> {
    // The ends come first, so that a record that arrives in between is not skipped.
    let ends = queries
        .iter()
        .map(|query| OffsetQuery {
            at: Some(LATEST),
            ..query.clone()
        })
        .collect();
    let ends = offsets(service, ends).await?;
    let found = find_offsets(service, queries, Instant::now() + LOOKUP_TIMEOUT).await?;
    Ok(found
        .into_iter()
        .zip(ends)
        .map(|(answer, end)| answer.offset.unwrap_or(end))
        .collect())
}

/// Looks up starts or ends of partitions at their leaders, and returns one offset per query.
pub(crate) async fn offsets(
    service: &CallerScopedBrokerService,
    queries: Vec<OffsetQuery>,
) -> RestResult<Vec<i64>> {
    let found = find_offsets(service, queries, Instant::now() + LOOKUP_TIMEOUT).await?;
    let offsets: Option<_> = found.into_iter().map(|answer| answer.offset).collect();
    offsets.ok_or_else(|| {
        RestErrorCode::Unavailable.error("A partition's leader does not know its offsets yet. Retry.")
    })
}
