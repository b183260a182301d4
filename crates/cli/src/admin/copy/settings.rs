//! The settings that a copy gets from its source.

use std::collections::HashMap;

use anyhow::ensure;
use protocol::TopicName;
use protocol::grpc::v1::AdminNewTopic;

use super::cluster::Topic;
use super::{CopyArgs, Job};
use crate::admin::settings;
use crate::printable::eprint_line;

const TIMESTAMP_TYPE: &str = "message.timestamp.type";
/// The beginnings of the keys that are about the source's own replicas, history or table.
const NOT_COPIED: [&str; 6] = [
    "follower.replication.throttled.",
    "leader.replication.throttled.",
    "ottla.delivery.previous.",
    "ottla.iceberg.",
    "ottla.pinned.",
    "ottla.schema.registry",
];
/// The beginnings of the keys that depend on a cluster's brokers and object store.
const OF_THE_CLUSTER: [&str; 4] = [
    "local.retention.",
    "min.insync.replicas",
    "ottla.leader.racks",
    "remote.",
];
/// The keys that decide which records a topic keeps. Another cluster's defaults must not replace them.
const ALWAYS_COPIED: [&str; 5] = [
    "cleanup.policy",
    "delete.retention.ms",
    "max.message.bytes",
    "retention.bytes",
    "retention.ms",
];
/// The keys that would replace or reject old timestamps. The operator sets them when nothing more is to be copied.
const DEFERRED: [&str; 3] = [
    "message.timestamp.before.max.ms",
    TIMESTAMP_TYPE,
    "ottla.delivery.delay.ms",
];

pub(super) fn new_topic(
    args: &CopyArgs,
    source: &Topic,
    name: &TopicName,
    is_same_cluster: bool,
) -> anyhow::Result<AdminNewTopic> {
    let begins = |key: &str, prefixes: &[&str]| prefixes.iter().any(|prefix| key.starts_with(prefix));
    let mut configs = source.overrides.clone();
    configs.retain(|key, _| !begins(key, &NOT_COPIED) && (is_same_cluster || !begins(key, &OF_THE_CLUSTER)));
    if !is_same_cluster {
        configs.extend(ALWAYS_COPIED.map(|key| (key.to_owned(), source.setting(key).to_owned())));
    }
    if !args.new_timestamps {
        configs.retain(|key, _| !DEFERRED.contains(&key.as_str()));
        // Another cluster's default may be LogAppendTime.
        if has_append_times(source) || !is_same_cluster {
            configs.insert(TIMESTAMP_TYPE.to_owned(), "CreateTime".to_owned());
        }
    }
    let partitions = args.partitions.unwrap_or(source.partitions as i32);
    // The limit is for each partition, and fewer partitions hold the same records.
    if let Some(bytes) = source.limit("retention.bytes")
        && let factor @ 2.. = source.partitions.div_ceil(partitions as usize)
    {
        configs.insert(
            "retention.bytes".to_owned(),
            bytes.saturating_mul(factor as i64).to_string(),
        );
    }
    configs.extend(settings(&args.configs)?);
    ensure!(
        args.new_timestamps
            || configs
                .get(TIMESTAMP_TYPE)
                .is_none_or(|kind| kind != "LogAppendTime"),
        "{TIMESTAMP_TYPE}=LogAppendTime would replace the records' timestamps: set it after the copy, or pass --new-timestamps"
    );
    Ok(AdminNewTopic {
        name: name.to_string(),
        partitions: Some(partitions),
        replication_factor: args
            .replication_factor
            .or_else(|| is_same_cluster.then_some(source.replication_factor as i32)),
        configs,
        ..AdminNewTopic::default()
    })
}

/// The options for a new topic may be repeated for an existing one, but must then be true of it.
pub(super) fn check_destination(args: &CopyArgs, topic: &Topic) -> anyhow::Result<()> {
    let name = &topic.name;
    for (what, wanted, actual) in [
        ("partitions", args.partitions, topic.partitions),
        ("replicas", args.replication_factor, topic.replication_factor),
    ] {
        ensure!(
            wanted.is_none_or(|wanted| wanted as usize == actual),
            "{name} exists with {actual} {what}: remove that option, or choose another name"
        );
    }
    for (key, value) in settings(&args.configs)? {
        let actual = topic
            .overrides
            .get(&key)
            .map_or_else(|| topic.setting(&key), String::as_str);
        ensure!(
            actual == value,
            "{name} exists with {key}={actual}: change it with `ottla configs alter`, or remove that option"
        );
    }
    ensure!(
        args.new_timestamps || !has_append_times(topic),
        "{name} has {TIMESTAMP_TYPE}=LogAppendTime, which would replace the records' timestamps: set it to CreateTime, or pass \
         --new-timestamps"
    );
    Ok(())
}

fn has_append_times(topic: &Topic) -> bool {
    topic.setting(TIMESTAMP_TYPE) == "LogAppendTime"
}

pub(super) fn describe(configs: &HashMap<String, String>) -> String {
    let mut pairs: Vec<_> = configs
        .iter()
        .map(|(key, value)| format!(", {key}={value}"))
        .collect();
    pairs.sort();
    pairs.concat()
}

/// Names the settings of the source that the copy still lacks.
pub(super) fn name_deferred(job: &Job<'_>) {
    let (source, name) = (job.source, &job.destination.name);
    let lacking = DEFERRED
        .into_iter()
        .filter(|key| source.setting(key) != job.destination.setting(key));
    let options: Vec<_> = lacking
        .map(|key| format!("--set {key}={}", source.setting(key)))
        .collect();
    if !options.is_empty() && !job.args.append && !job.args.new_timestamps {
        eprint_line!(
            "ottla: {name} lacks the settings that would have changed or rejected the timestamps. After the last copy, run \
             `ottla configs alter --topic {name} {}`",
            options.join(" ")
        );
    }
}
