//! The routes below `/consumers/GROUP`, as the group's coordinator serves them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use broker::service::CallerScopedBrokerService;
use bytes::Bytes;
use coordinator::group::TopicPattern;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::{
    AssignedTopic, CommittedOffset, CommittedRequest, RestForwardReply, RestForwardRequest,
};
use protocol::{PartitionIndex, TopicName, TopicPartition};
use security::acl::Operation;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::Instant;
use uuid::Uuid;

use super::consumer::{Consumer, Response, Subscription};
use super::delivery::DeliveryId;
use super::offsets::PartitionCommit;
use super::poll::poll;
use super::positions::{Cursor, Position};
use super::registry::{Instance, InstanceKey};
use super::settings::ConsumerSettings;
use crate::error::{self, RestError, RestErrorCode, RestResult};
use crate::fields::{BoundedList, Quotable, parse, timestamp_ms, to_json};
use crate::{RestProxy, topics};

/// The longest name of a group or an instance, in bytes.
const NAME_BYTES: usize = 1000;
const MAX_TOPICS: usize = 1000;
const MAX_PARTITIONS: usize = 10_000;
const OFFSETS_TIMEOUT: Duration = Duration::from_secs(20);
const ESCAPED_IN_PATH: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

#[derive(Deserialize)]
struct JsonSubscription {
    topics: Option<BoundedList<String, MAX_TOPICS>>,
    topic_pattern: Option<String>,
}

#[derive(Deserialize)]
struct JsonPartitions {
    partitions: BoundedList<JsonPartition, MAX_PARTITIONS>,
}

#[derive(Deserialize)]
#[serde(expecting = "an object with a topic and a partition")]
struct JsonPartition {
    topic: String,
    partition: Quotable<i32>,
}

/// Unknown fields are rejected, because a misspelt `offsets` would commit everything.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonOffsets {
    offsets: Option<BoundedList<JsonOffset, MAX_PARTITIONS>>,
}

#[derive(Deserialize)]
#[serde(expecting = "an object with a topic, a partition and an offset")]
struct JsonOffset {
    topic: String,
    partition: Quotable<i32>,
    offset: Quotable<i64>,
    metadata: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonPositions {
    offsets: Option<BoundedList<JsonOffset, MAX_PARTITIONS>>,
    timestamps: Option<BoundedList<JsonTimestamp, MAX_PARTITIONS>>,
}

#[derive(Deserialize)]
#[serde(expecting = "an object with a topic, a partition and a timestamp")]
struct JsonTimestamp {
    topic: String,
    partition: Quotable<i32>,
    timestamp: String,
}

/// The older way to name an instance. An id that is unusable or taken is ignored.
#[derive(Deserialize)]
struct JsonInstanceId {
    id: String,
}

impl JsonOffset {
    fn cursor(&self, distance: i64) -> RestResult<Cursor> {
        let offset = self.offset.0.checked_add(distance).filter(|offset| *offset >= 0);
        offset.map(Cursor::at).ok_or_else(|| {
            RestErrorCode::Unprocessable.error(format!("{} is not a valid offset.", self.offset.0))
        })
    }
}

pub(super) fn reply(status: StatusCode, body: &impl Serialize) -> RestForwardReply {
    RestForwardReply {
        status: status.as_u16().into(),
        body: to_json(body),
        ..RestForwardReply::default()
    }
}

pub(super) async fn serve(
    proxy: &Arc<RestProxy>,
    service: CallerScopedBrokerService,
    request: &RestForwardRequest,
    delivery: DeliveryId,
) -> RestResult<RestForwardReply> {
    proxy.check_enabled()?;
    let (method, body, began) = (request.method.as_str(), &request.body[..], Instant::now());
    let path: Vec<&str> = request.path.iter().map(String::as_str).collect();
    let (name, route) = match &path[..] {
        [] if method == "POST" => return create(proxy, service, request).await,
        [] => return Err(error::wrong_method(method)),
        ["instances", name, route @ ..] => (name, route),
        _ => return Err(error::unknown_route()),
    };
    let instance = Instance::find(proxy, &instance_key(request, name))?;
    let mut consumer = instance.lock().await?;
    consumer.service = service.clone();
    // Whether a commit acknowledges the last response depends on its body.
    if method != "GET" && route != ["offsets"] {
        consumer.settle_delivery(proxy, None).await;
    }
    match (method, route) {
        ("GET", ["records"]) => {
            let (format, options) = (
                consumer.settings.format,
                consumer.settings.poll_options(&request.query)?,
            );
            let media_type = format.media_type();
            if !format.is_accepted(&request.accept) {
                return Err(RestErrorCode::WrongFormat.error(format!(
                    "The instance has the format {}. Send Accept: {media_type}.",
                    format.name()
                )));
            }
            let (request_id, deadline) = (options.request_id, began + options.timeout);
            if let Some(request_id) = request_id {
                consumer.accept_request_id(request_id)?;
            }
            consumer.settle_delivery(proxy, request_id).await;
            consumer.mark_processed();
            if request_id.is_some() {
                consumer.latest_numbered = Some(delivery);
            }
            drop(consumer);
            let response = Response { delivery, request_id };
            let records = poll(proxy, &service, &instance, response, deadline, options.max_bytes).await?;
            return Ok(RestForwardReply {
                status: 200,
                has_records: records.is_some(),
                body: records.unwrap_or_else(|| Bytes::from("[]")),
                media_type,
            });
        }
        ("GET", ["subscription"]) => {
            return Ok(reply(
                StatusCode::OK,
                &json!({ "topics": subscribed_topics(&consumer) }),
            ));
        }
        ("GET", ["assignments"]) => {
            let partitions = consumer.positions.iter().map(
                |(tp, position)| json!({ "topic": position.topic.as_str(), "partition": tp.partition.get() }),
            );
            return Ok(reply(
                StatusCode::OK,
                &json!({ "partitions": partitions.collect::<Value>() }),
            ));
        }
        ("GET", ["offsets"]) => {
            drop(consumer);
            let offsets = committed(
                &service,
                &request.group_id,
                parse::<JsonPartitions>(body)?.partitions.0,
            )
            .await?;
            return Ok(reply(StatusCode::OK, &json!({ "offsets": offsets })));
        }
        ("POST", ["offsets"]) => {
            commit(proxy, &mut consumer, parse(body)?).await?;
            return Ok(reply(StatusCode::OK, &json!([])));
        }
        ("POST", ["subscription"]) => subscribe(&mut consumer, parse(body)?).await?,
        ("POST", ["assignments"]) => assign(&mut consumer, parse(body)?).await?,
        ("POST", ["positions"]) => seek(&mut consumer, parse(body)?).await?,
        ("POST", ["positions", edge @ ("beginning" | "end")]) => {
            let wanted = parse::<JsonPartitions>(body)?.partitions.0;
            let mut partitions = wanted
                .iter()
                .map(|wanted| assigned(&consumer, &wanted.topic, wanted.partition.0))
                .collect::<RestResult<Vec<_>>>()?;
            // As in Kafka's consumer, an empty list means all partitions.
            if partitions.is_empty() {
                partitions.extend(consumer.positions.keys());
            }
            consumer
                .seek_to(
                    &partitions,
                    if *edge == "end" {
                        topics::LATEST
                    } else {
                        topics::EARLIEST
                    },
                )
                .await?;
        }
        ("DELETE", [] | ["subscription"]) => {
            consumer.mark_processed();
            consumer.auto_commit().await?;
            consumer.leave().await;
            if route.is_empty() {
                instance.remove(proxy, &mut consumer);
            }
        }
        (
            _,
            []
            | ["records" | "subscription" | "assignments" | "offsets" | "positions"]
            | ["positions", "beginning" | "end"],
        ) => return Err(error::wrong_method(method)),
        _ => return Err(error::unknown_route()),
    }
    Ok(RestForwardReply {
        status: 204,
        ..RestForwardReply::default()
    })
}

fn instance_key(request: &RestForwardRequest, name: &str) -> InstanceKey {
    InstanceKey {
        principal: request.principal.clone(),
        group: request.group_id.clone(),
        name: name.to_owned(),
    }
}

fn is_valid_name(text: &str) -> bool {
    text.len() <= NAME_BYTES && !text.contains(char::is_control) && !["", ".", ".."].contains(&text.trim())
}

async fn create(
    proxy: &Arc<RestProxy>,
    service: CallerScopedBrokerService,
    request: &RestForwardRequest,
) -> RestResult<RestForwardReply> {
    let (settings, name) = ConsumerSettings::parse(&request.body)?;
    let name = name.filter(|name| !name.is_empty());
    let id = parse::<JsonInstanceId>(&request.body)
        .ok()
        .filter(|_| name.is_none());
    let (group, name) = (
        &request.group_id,
        name.unwrap_or_else(|| Uuid::new_v4().to_string()),
    );
    for text in [group, &name] {
        if !is_valid_name(text) {
            return Err(RestErrorCode::InvalidConsumerConfig.error(format!(
                "The name of a group or an instance must be a path segment of at most {NAME_BYTES} bytes without control characters, not {text:?}."
            )));
        }
    }
    // This waits until the coordinator has loaded the group, so that the client's next request need not be retried.
    committed(&service, group, Vec::new()).await?;
    let name = id
        .map(|json| json.id)
        .filter(|id| is_valid_name(id) && Instance::find(proxy, &instance_key(request, id)).is_err())
        .unwrap_or(name);
    Instance::create(
        proxy,
        instance_key(request, &name),
        Consumer::new(service, settings, group, &name),
    )?;
    let [group_segment, name_segment] = [group, &name].map(|text| utf8_percent_encode(text, ESCAPED_IN_PATH));
    let base_uri = format!(
        "{}/consumers/{group_segment}/instances/{name_segment}",
        request.base_url
    );
    Ok(reply(
        StatusCode::OK,
        &json!({ "instance_id": name, "base_uri": base_uri }),
    ))
}

fn conflicting_subscription() -> RestError {
    RestErrorCode::IllegalState.error("An instance has only one of topics, a topic_pattern and assignments. Delete its subscription before you switch.")
}

async fn subscribe(consumer: &mut Consumer, json: JsonSubscription) -> RestResult<()> {
    let (topics, pattern) = (
        json.topics.map_or_default(|list| list.0),
        json.topic_pattern.unwrap_or_default(),
    );
    if topics.is_empty() && pattern.is_empty() {
        return Err(RestErrorCode::Unprocessable.error("A subscription needs topics or a topic_pattern."));
    }
    if (!topics.is_empty() && !pattern.is_empty())
        || (consumer.subscription.is_none() && !consumer.positions.is_empty())
    {
        return Err(conflicting_subscription());
    }
    let view = consumer.service.view();
    for name in &topics {
        TopicName::new(name).map_err(|error| RestErrorCode::Unprocessable.error(error))?;
        view.authorize_topic(name, Operation::Read)
            .map_err(|code| topics::topic_error(code, name, Operation::Read))?;
    }
    let previous = consumer.subscription.replace(Subscription { topics, pattern });
    if let Err(error) = consumer.heartbeat().await {
        if !error.is_retriable() {
            consumer.subscription = previous;
        }
        return Err(error);
    }
    start_partitions(consumer).await;
    Ok(())
}

/// Fixes the start of new partitions now, so that `latest` includes the records that the client produces next.
async fn start_partitions(consumer: &mut Consumer) {
    // A request for records tries again, and reports the error.
    let _ = consumer.maintain().await;
}

fn subscribed_topics(consumer: &Consumer) -> BTreeSet<String> {
    let Some(subscription) = &consumer.subscription else {
        return BTreeSet::new();
    };
    let mut names: BTreeSet<_> = subscription.topics.iter().cloned().collect();
    if names.is_empty()
        && let Ok(pattern) = TopicPattern::compile(&subscription.pattern)
    {
        names.extend(
            consumer
                .service
                .view()
                .topics()
                .map(|topic| topic.name.to_string())
                .filter(|name| pattern.matches(name)),
        );
    }
    names
}

async fn assign(consumer: &mut Consumer, json: JsonPartitions) -> RestResult<()> {
    if consumer.subscription.is_some() {
        return Err(conflicting_subscription());
    }
    let mut positions = BTreeMap::new();
    for JsonPartition { topic, partition } in json.partitions.0 {
        let topic = topics::look_up(&consumer.service, &topic, Some(partition.0), Operation::Read).await?;
        positions.insert(
            TopicPartition::new(topic.id, PartitionIndex(partition.0)),
            Position::new(topic.name.clone()),
        );
    }
    consumer.auto_commit().await?;
    consumer.positions.retain(|tp, _| positions.remove(tp).is_some());
    consumer.positions.append(&mut positions);
    start_partitions(consumer).await;
    Ok(())
}

fn assigned(consumer: &Consumer, topic: &str, partition: i32) -> RestResult<TopicPartition> {
    let id = consumer
        .service
        .view()
        .topic_named(topic, Operation::Read)
        .map(|topic| topic.id);
    let tp = id
        .ok()
        .map(|id| TopicPartition::new(id, PartitionIndex(partition)));
    tp.filter(|tp| consumer.positions.contains_key(tp))
        .ok_or_else(|| {
            RestErrorCode::IllegalState.error(format!(
                "{topic}-{partition} is not among the instance's assignments."
            ))
        })
}

async fn seek(consumer: &mut Consumer, json: JsonPositions) -> RestResult<()> {
    if json.offsets.is_none() && json.timestamps.is_none() {
        return Err(RestErrorCode::Unprocessable.error("The request needs \"offsets\" or \"timestamps\"."));
    }
    let (mut targets, mut queries) = (Vec::new(), BTreeMap::new());
    for offset in json.offsets.into_iter().flat_map(|list| list.0) {
        targets.push((
            assigned(consumer, &offset.topic, offset.partition.0)?,
            offset.cursor(0)?,
        ));
    }
    for time in json.timestamps.into_iter().flat_map(|list| list.0) {
        let tp = assigned(consumer, &time.topic, time.partition.0)?;
        let at = At::TimestampMs(timestamp_ms(&time.timestamp)?.max(0));
        queries.insert(tp, consumer.offset_query(tp, at));
    }
    if !queries.is_empty() {
        let (partitions, queries): (Vec<_>, _) = queries.into_iter().unzip();
        let offsets = Box::pin(topics::offsets_at_times(&consumer.service, queries)).await?;
        targets.extend(partitions.into_iter().zip(offsets.into_iter().map(Cursor::at)));
    }
    for (tp, cursor) in targets {
        consumer
            .positions
            .entry(tp)
            .and_modify(|position| position.seek(cursor));
    }
    Ok(())
}

async fn commit(proxy: &RestProxy, consumer: &mut Consumer, json: JsonOffsets) -> RestResult<()> {
    // Explicit offsets may be those of an earlier response, so the client can still repeat its `request_id`.
    let is_numbered = consumer.unconfirmed.is_some_and(|last| last.request_id.is_some());
    if json.offsets.is_none() || !is_numbered {
        consumer.settle_delivery(proxy, None).await;
    }
    let Some(offsets) = json.offsets else {
        consumer.mark_processed();
        return consumer.commit_positions(|position| position.returned).await;
    };
    let mut commits = Vec::new();
    for offset in offsets.0 {
        let topic = topics::look_up(
            &consumer.service,
            &offset.topic,
            Some(offset.partition.0),
            Operation::Read,
        )
        .await?;
        commits.push(PartitionCommit {
            tp: TopicPartition::new(topic.id, PartitionIndex(offset.partition.0)),
            // The client names the last record that it has processed, and Kafka stores the next one.
            cursor: offset.cursor(1)?,
            metadata: offset.metadata.unwrap_or_default(),
        });
    }
    consumer.commit(commits).await
}

/// The committed offsets of these partitions, or of all if none is named.
async fn committed(
    service: &CallerScopedBrokerService,
    group: &str,
    partitions: Vec<JsonPartition>,
) -> RestResult<Value> {
    let topics = partitions.into_iter().map(|wanted| AssignedTopic {
        topic: wanted.topic,
        partitions: vec![wanted.partition.0],
    });
    let request = CommittedRequest {
        group_id: group.to_owned(),
        topics: topics.collect(),
    };
    let response = service
        .committed(request, Instant::now() + OFFSETS_TIMEOUT)
        .await?;
    let describe = |found: CommittedOffset| {
        Some(json!({
            "topic": found.topic,
            "partition": found.partition,
            "offset": found.offset?,
            "metadata": found.metadata,
        }))
    };
    Ok(response.offsets.into_iter().filter_map(describe).collect())
}
