//! Hints about likely mistakes of `ottla produce` and `ottla consume`. They go to standard error, and never fail a command.

use std::time::Duration;

use protocol::ErrorCode;
use protocol::grpc::v1::{DescribeTopicsRequest, TopicDescription};
use rdkafka::Message;
use schemas::payload::{FramedPayload, RecordPart, SchemaIdentifier};

use crate::admin::{ConnectionArgs, RegistryClient, block_on, latest_schema, timestamp};
use crate::printable::eprint_line;

/// The longest that a hint may delay a command.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

fn look_up<T>(lookup: impl Future<Output = Option<T>>) -> Option<T> {
    block_on(async { tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await })
        .ok()?
        .ok()?
}

fn describe(target: &ConnectionArgs, topic: &str) -> Option<TopicDescription> {
    look_up(async {
        let request = DescribeTopicsRequest {
            names: vec![topic.to_owned()],
        };
        let response = target.connect().await.ok()?.describe_topics(request).await;
        response.ok()?.into_inner().topics.pop()
    })
}

pub(super) fn missing_topic(target: &ConnectionArgs, topic: &str) {
    let error = describe(target, topic).and_then(|topic| topic.error);
    if error.is_some_and(|error| error.code == i32::from(ErrorCode::UnknownTopicOrPartition.code())) {
        eprint_line!(
            "ottla: topic {topic} does not exist yet; the first record creates it, if the cluster allows that"
        );
    }
}

pub(super) fn delivery_delay(target: &ConnectionArgs, topic: &str) {
    const KEY: &str = "ottla.delivery.delay.ms";
    let delay = describe(target, topic).and_then(|mut topic| topic.configs.remove(KEY));
    let Some(delay) = delay.filter(|delay| delay != "0") else {
        return;
    };
    let delay = human_units::setting::annotated(KEY, &delay);
    eprint_line!("ottla: topic {topic} has {KEY}={delay}; waiting until its newest records are deliverable");
}

pub(super) fn unused_schema(target: &ConnectionArgs, topic: &str) {
    let Some(topic) = describe(target, topic) else {
        return;
    };
    let schema = look_up(async {
        let registry = RegistryClient::connect(target).await.ok()?;
        latest_schema(&registry, &topic, RecordPart::Value).await.ok()?
    });
    if let Some(subject) = schema.map(|schema| schema.subject) {
        eprint_line!(
            "ottla: warning: the values are stored as plain JSON, which consumers that use the schema {subject} cannot read; \
             add --value-schema latest"
        );
    }
}

pub(super) fn undecoded_value(record: &impl Message) {
    let framed = record
        .payload()
        .and_then(|value| FramedPayload::parse(RecordPart::Value, value, &[]));
    // Small binary numbers start with zero bytes too.
    if framed.is_some_and(|framed| !matches!(framed.identifier, SchemaIdentifier::Id(..=0))) {
        eprint_line!("ottla: the values seem to have a schema; add --decode to print them as JSON");
    }
}

/// The time that a number would be in seconds or milliseconds since 1970, if it is large enough for one.
pub(super) fn offset_as_time(offset: i64) -> Option<String> {
    match offset {
        1_000_000_000..10_000_000_000 => Some(timestamp::format(offset * 1000)),
        1_000_000_000_000..10_000_000_000_000 => Some(timestamp::format(offset)),
        _ => None,
    }
}

/// For an offset that no partition has reached.
pub(super) fn unreached_offset(flag: &str, offset: i64) {
    if let Some(time) = offset_as_time(offset) {
        eprint_line!(
            "ottla: warning: {flag} {offset} is an offset beyond the end of the topic; for a time, write {flag} {time}"
        );
    }
}
