//! The summary with which `ottla topics describe` begins.
//!
//! The command is also used during outages, and by users with few rights. A lookup that fails or is slow therefore only
//! makes its own line unknown.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, ensure};
use futures::{StreamExt, stream};
use human_units::setting;
use protocol::grpc::v1::{
    AdminConfigScope, AdminListOffsetsRequest, ConfigDescription, DescribeActivityRequest,
    DescribeConfigsRequest, DescribeTablesRequest, EarliestOffset, LatestOffset, ListClientsResponse,
    ListTopicsRequest, ListTopicsResponse, OffsetQuery, TopicDescription, offset_query::At,
};
use schemas::payload::RecordPart;
use schemas::{RegistryError, RegistryErrorCode};

use super::login::AuthenticatedChannel;
use super::schemas::client::{RegisteredSchema, RegistryClient, encoded};
use super::{AuthenticatedAdminClient, admin_client, check, clients, response_of, tables, units};
use crate::printable::{eprint_line, print_line};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(4);
const CONCURRENT_TOPICS: usize = 8;
const PARTITIONS_PER_REQUEST: usize = 1000;
const MAX_NAMED_GROUPS: usize = 10;

/// The start and the end offset of a partition, as far as they are known.
pub(super) type OffsetRange = [Option<i64>; 2];

struct TopicDetails {
    offsets: Vec<OffsetRange>,
    retention: anyhow::Result<String>,
    schemas: anyhow::Result<String>,
    groups: anyhow::Result<String>,
    clients: anyhow::Result<ListClientsResponse>,
    /// Absent if the topic has no table, or if the broker does not say.
    table: Option<String>,
}

/// Prints a summary of each topic that has partitions. Returns the offsets of all partitions, in order.
pub(super) async fn print(channel: &AuthenticatedChannel, topics: &[TopicDescription]) -> Vec<OffsetRange> {
    let topics = topics.iter().filter(|topic| !topic.partitions.is_empty());
    let request = ListTopicsRequest {
        include_internal: true,
        include_figures: true,
    };
    let (sizes, details) = tokio::join!(
        in_time(async { response_of(admin_client(channel.clone()).list_topics(request).await) }),
        stream::iter(topics.clone())
            .map(|topic| details(channel, topic))
            .buffered(CONCURRENT_TOPICS)
            .collect::<Vec<_>>(),
    );
    let mut offsets = Vec::new();
    for (topic, details) in topics.zip(details) {
        let settings: BTreeMap<_, _> = topic.configs.iter().collect();
        let settings = settings
            .iter()
            .map(|(key, value)| format!("{key}={}", short(key, value)));
        // The broker omits the settings for a user who may not read them.
        let settings = details.retention.is_ok().then(|| list(settings, "all defaults"));
        let [writers, readers] = match details.clients {
            Ok(listed) => [listed.writers, listed.readers],
            Err(error) => [(); 2].map(|()| format!("unknown ({error})")),
        };
        for (label, text) in [
            ("Topic", Ok(topic.name.clone())),
            (
                "Size",
                size(sizes.as_ref().ok(), &topic.name).context("a broker does not respond"),
            ),
            ("Records", Ok(records(&details.offsets))),
            ("Retention", details.retention),
            ("Settings", Ok(settings.unwrap_or_else(|| "unknown".to_owned()))),
            ("Schema", details.schemas),
            ("Groups", details.groups),
            ("Writers", Ok(writers)),
            ("Readers", Ok(readers)),
        ] {
            print_line!(
                " {label:<10} {}",
                text.unwrap_or_else(|error| format!("unknown ({error})"))
            );
        }
        if let Some(table) = details.table {
            print_line!(" {:<10} {table}", "Table");
        }
        print_line!("");
        offsets.extend(details.offsets);
    }
    offsets
}

/// Names the writers and readers of topics that are about to be deleted. If there are any, or some may be missing, a
/// person at a terminal must confirm.
pub(super) async fn confirm_deletion(
    admin: &AuthenticatedAdminClient,
    topics: &[String],
    yes: bool,
) -> anyhow::Result<()> {
    let lookups = stream::iter(topics).map(|topic| in_time(clients::of_topic(admin.clone(), topic)));
    let found: Vec<_> = lookups.buffered(CONCURRENT_TOPICS).collect().await;
    let mut is_used = false;
    for (topic, listed) in topics.iter().zip(found) {
        match listed {
            // The deletion itself reports a missing topic or permission.
            Err(error) if error.is::<clients::ListRefused>() => continue,
            Err(error) => {
                eprint_line!(
                    "warning: topic {topic} may be in use, because its clients are unknown: {error}"
                );
            }
            Ok(listed) if listed.clients.is_empty() && listed.unavailable.is_empty() => continue,
            Ok(listed) => {
                let verb = if listed.clients.is_empty() {
                    "may be"
                } else {
                    "has been"
                };
                eprint_line!("warning: topic {topic} {verb} in use");
                eprint_line!("  Writers: {}", listed.writers);
                eprint_line!("  Readers: {}", listed.readers);
            }
        }
        is_used = true;
    }
    super::confirm_at_terminal(yes || !is_used)
}

/// The offsets of all partitions, in order.
pub(super) async fn offsets_of_all(
    channel: &AuthenticatedChannel,
    topics: &[TopicDescription],
) -> Vec<OffsetRange> {
    let ranges = stream::iter(topics).map(|topic| offset_ranges(channel, topic));
    ranges.buffered(CONCURRENT_TOPICS).concat().await
}

async fn offset_ranges(channel: &AuthenticatedChannel, topic: &TopicDescription) -> Vec<OffsetRange> {
    let bound = |at| in_time(offsets(admin_client(channel.clone()), topic, at));
    let (starts, ends) = tokio::join!(
        bound(At::Earliest(EarliestOffset {})),
        bound(At::Latest(LatestOffset {}))
    );
    let bounds = [starts, ends].map(Result::unwrap_or_default);
    let range = |partition| bounds.each_ref().map(|bound| bound.get(&partition).copied());
    topic
        .partitions
        .iter()
        .map(|found| range(found.partition))
        .collect()
}

async fn in_time<T>(lookup: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    tokio::time::timeout(LOOKUP_TIMEOUT, Box::pin(lookup))
        .await
        .context("a broker does not respond")?
}

async fn details(channel: &AuthenticatedChannel, topic: &TopicDescription) -> TopicDetails {
    let admin = || admin_client(channel.clone());
    let (offsets, retention, schemas, groups, clients, table) = tokio::join!(
        offset_ranges(channel, topic),
        in_time(async { Ok(retention(&configs(admin(), &topic.name).await?)) }),
        in_time(schemas_of(RegistryClient(channel.clone()), topic)),
        in_time(groups(admin(), &topic.name)),
        in_time(clients::of_topic(admin(), &topic.name)),
        in_time(table(admin(), &topic.name)),
    );
    TopicDetails {
        offsets,
        retention,
        schemas,
        groups,
        clients,
        table: table.ok().flatten(),
    }
}

async fn table(mut admin: AuthenticatedAdminClient, topic: &str) -> anyhow::Result<Option<String>> {
    let request = DescribeTablesRequest {
        topic: topic.to_owned(),
    };
    let described = response_of(admin.describe_tables(request).await)?;
    Ok(described.tables.first().map(tables::summary))
}

async fn offsets(
    mut admin: AuthenticatedAdminClient,
    topic: &TopicDescription,
    at: At,
) -> anyhow::Result<BTreeMap<i32, i64>> {
    let mut offsets = BTreeMap::new();
    for partitions in topic.partitions.chunks(PARTITIONS_PER_REQUEST) {
        let queries = partitions
            .iter()
            .filter(|found| found.leader >= 0)
            .map(|found| OffsetQuery {
                topic: topic.name.clone(),
                partition: found.partition,
                at: Some(at),
                ..OffsetQuery::default()
            });
        let request = AdminListOffsetsRequest {
            queries: queries.collect(),
        };
        let answers = response_of(admin.admin_list_offsets(request).await)?.answers;
        offsets.extend(
            answers
                .iter()
                .filter_map(|answer| Some((answer.partition, answer.offset?))),
        );
    }
    Ok(offsets)
}

pub(super) async fn configs(
    mut admin: AuthenticatedAdminClient,
    topic: &str,
) -> anyhow::Result<Vec<ConfigDescription>> {
    let request = DescribeConfigsRequest {
        scope: AdminConfigScope::Topic.into(),
        name: topic.to_owned(),
    };
    let response = response_of(admin.describe_configs(request).await)?;
    check(response.error.as_ref())?;
    Ok(response.configs)
}

/// The latest schema of a topic's keys or values, if its subject exists.
pub(crate) async fn latest_schema(
    registry: &RegistryClient,
    topic: &TopicDescription,
    part: RecordPart,
) -> anyhow::Result<Option<RegisteredSchema>> {
    let named = match part {
        RecordPart::Key => &topic.key_schema,
        RecordPart::Value => &topic.value_schema,
    };
    let subject = named
        .as_ref()
        .map_or_else(|| part.subject(&topic.name), |named| named.subject.clone());
    let path = format!("/subjects/{}/versions/latest", encoded(&subject));
    let is_absent = |error: &RegistryError| error.is(RegistryErrorCode::SubjectNotFound);
    match registry.get(&path).await {
        Err(error) if error.downcast_ref().is_some_and(is_absent) => Ok(None),
        found => found.map(Some),
    }
}

async fn schemas_of(registry: RegistryClient, topic: &TopicDescription) -> anyhow::Result<String> {
    let mut found = Vec::new();
    for part in [RecordPart::Key, RecordPart::Value] {
        found.extend(latest_schema(&registry, topic, part).await?);
    }
    let describe = |schema: &RegisteredSchema| {
        format!(
            "{} version {} ({})",
            schema.subject, schema.version, schema.definition.schema_type
        )
    };
    Ok(list(found.iter().map(describe), "none"))
}

async fn groups(mut admin: AuthenticatedAdminClient, topic: &str) -> anyhow::Result<String> {
    let request = DescribeActivityRequest {
        topic: topic.to_owned(),
    };
    let mut activity = response_of(admin.describe_activity(request).await)?;
    let is_complete = activity.unavailable.is_empty();
    ensure!(
        is_complete || !activity.groups.is_empty(),
        "a broker does not respond"
    );
    activity
        .groups
        .sort_by_key(|group| std::cmp::Reverse(group.lag_records));
    let more = activity.groups.len().saturating_sub(MAX_NAMED_GROUPS);
    let named = activity.groups.iter().take(MAX_NAMED_GROUPS);
    let named = named
        .map(|group| format!("{} (lag {})", group.group_id, units::count(group.lag_records)))
        .chain((more > 0).then(|| format!("and {more} more")))
        .chain((!is_complete).then(|| "possibly others on a broker that does not respond".to_owned()));
    Ok(list(named, "none"))
}

fn size(listed: Option<&ListTopicsResponse>, name: &str) -> Option<String> {
    let listed = listed?;
    let topic = listed.topics.iter().find(|topic| topic.name == name)?;
    let figures = topic.figures.as_ref()?;
    let bound = if listed.unavailable.is_empty() && topic.offline == 0 {
        ""
    } else {
        "at least "
    };
    let local = format!("{bound}{} before replication", units::bytes(figures.size_bytes));
    Some(match figures.remote_bytes {
        0 => local,
        remote => format!("{local}, {} in the object store", units::bytes(remote)),
    })
}

fn records(offsets: &[OffsetRange]) -> String {
    let known = offsets
        .iter()
        .filter_map(|&[start, end]| u64::try_from(end? - start?).ok());
    let count = units::count(known.clone().fold(0, u64::saturating_add));
    match known.count() {
        0 => "unknown (no leader responds)".to_owned(),
        all if all == offsets.len() => format!("{count}, counted by offsets"),
        some => format!(
            "{count} in the {some} of {} partitions that respond",
            offsets.len()
        ),
    }
}

fn retention(configs: &[ConfigDescription]) -> String {
    let value = |key: &str| {
        configs
            .iter()
            .find(|config| config.name == key)
            .map_or("-1", |config| config.value.trim())
    };
    let policy = value("cleanup.policy");
    let limit = |key: &str, unit: &str| {
        let value = Some(value(key)).filter(|value| policy.contains("delete") && !value.starts_with('-'))?;
        Some(setting::with_unit(key, value).unwrap_or_else(|| format!("{value} {unit}")))
    };
    let rules = [
        policy
            .contains("compact")
            .then(|| "the latest record of each key".to_owned()),
        limit("retention.ms", "ms"),
        limit("retention.bytes", "bytes").map(|size| format!("up to {size} per partition")),
    ];
    let rules = list(rules.into_iter().flatten(), "forever");
    match super::delay_change::previous_delay(configs) {
        Some(delay) => {
            format!("{rules}, after an earlier delay of {delay} for the records from before its change")
        }
        None => rules,
    }
}

fn short(key: &str, value: &str) -> String {
    setting::with_unit(key, value).unwrap_or_else(|| value.to_owned())
}

fn list(items: impl Iterator<Item = String>, if_empty: &str) -> String {
    let items: Vec<String> = items.collect();
    if items.is_empty() {
        if_empty.to_owned()
    } else {
        items.join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_limits_count_only_with_the_delete_policy() {
        for (values, expected) in [
            (["delete", "604800000", "1024"], "7d, up to 1KiB per partition"),
            (["delete", "-1", "-1"], "forever"),
            (["compact", "604800000", "1024"], "the latest record of each key"),
            (
                ["compact,delete", "5", "-1"],
                "the latest record of each key, 5 ms",
            ),
        ] {
            let pairs = ["cleanup.policy", "retention.ms", "retention.bytes"]
                .into_iter()
                .zip(values);
            let configs = pairs.map(|(name, value)| ConfigDescription {
                name: name.to_owned(),
                value: value.to_owned(),
                ..ConfigDescription::default()
            });
            assert_eq!(retention(&configs.collect::<Vec<_>>()), expected);
        }
    }

    #[test]
    fn a_partition_without_offsets_is_not_counted_as_empty() {
        assert_eq!(
            records(&[[Some(2), Some(7)], [Some(0), None]]),
            "5 in the 1 of 2 partitions that respond"
        );
    }
}
