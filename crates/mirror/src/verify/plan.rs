//! Decides which partitions to compare, and reads their offsets.

use std::collections::{BTreeMap, BTreeSet};

use kafka_client::{
    BrokerError, ClientError, ClusterMetadata, ConfigEntry, KafkaClient, NamedPartition, OffsetSpec,
    ResultsByKey,
};
use metadata::configs::topic_keys;
use protocol::{BrokerId, ErrorCode, Offset, TopicId, TopicName};

use super::ClusterSide::{Source, Target};
use super::{PartitionReport, VerifyError, comparison::LogBounds};

/// The most topics whose configuration is held in memory at a time.
const TOPICS_PER_STEP: usize = 500;

/// One cluster's log of a partition, as it was when the comparison began.
#[derive(Debug)]
pub(super) struct LogSnapshot {
    pub(super) topic_id: TopicId,
    pub(super) leader: Option<BrokerId>,
    pub(super) bounds: LogBounds,
}

/// A partition that both clusters have.
#[derive(Debug)]
pub(super) struct PartitionPlan {
    pub(super) partition: NamedPartition,
    pub(super) source: LogSnapshot,
    pub(super) target: LogSnapshot,
}

/// Returns the partitions to compare, and the reports of those that cannot be compared.
pub(super) async fn plan(
    source: &KafkaClient,
    target: &KafkaClient,
    is_selected: impl Fn(&TopicName) -> bool,
) -> Result<(Vec<PartitionPlan>, Vec<(NamedPartition, PartitionReport)>), VerifyError> {
    let unreadable = |side| move |error| VerifyError::Unreadable { side, error };
    let mut source_metadata = source.metadata(None).await.map_err(unreadable(Source))?;
    // A comparison needs no right on the cluster. Without one, the caller warns that it cannot look for hidden topics.
    let _ = source.add_hidden_topics(&mut source_metadata).await;
    let topics = &mut source_metadata.topics;
    topics.retain(|name, topic| is_selected(name) && !topic.as_ref().is_ok_and(|topic| topic.is_internal));
    let names: Vec<TopicName> = topics.keys().cloned().collect();
    if names.is_empty() {
        return Err(VerifyError::NoTopics);
    }
    let mut target_metadata = target.metadata(Some(&names)).await.map_err(unreadable(Target))?;
    target_metadata
        .topics
        .retain(|name, _| source_metadata.topics.contains_key(name));
    // An imported cluster keeps its id, so the id alone does not tell the clusters apart.
    if source_metadata.cluster_id == target_metadata.cluster_id
        && source_metadata.brokers == target_metadata.brokers
    {
        return Err(VerifyError::SameCluster);
    }
    // The target goes first, so that a copy that is still running does not appear to be ahead of its source.
    let mut target_logs = snapshots(target, &target_metadata)
        .await
        .map_err(unreadable(Target))?;
    let source_logs = snapshots(source, &source_metadata)
        .await
        .map_err(unreadable(Source))?;

    let (mut plans, mut reports) = (Vec::new(), Vec::new());
    for (partition, source_log) in source_logs {
        let report = match (source_log, target_logs.remove(&partition)) {
            (Ok(source), Some(Ok(target))) => {
                plans.push(PartitionPlan {
                    partition,
                    source,
                    target,
                });
                continue;
            }
            (Err(error), _) => PartitionReport::unreadable(Source, error),
            (_, Some(Err(error))) if !error.is(ErrorCode::UnknownTopicOrPartition) => {
                PartitionReport::unreadable(Target, error)
            }
            (Ok(source), _) => match target_metadata.topics.get(&partition.topic) {
                Some(Err(error)) if !error.is(ErrorCode::UnknownTopicOrPartition) => {
                    PartitionReport::unreadable(Target, error)
                }
                _ => {
                    let mut report = PartitionReport {
                        is_absent: true,
                        ..PartitionReport::default()
                    };
                    report.missing.add(source.bounds.start, source.bounds.end);
                    report
                }
            },
        };
        reports.push((partition, report));
    }
    for (partition, extra) in target_logs {
        let mut report = PartitionReport::default();
        match extra {
            Ok(log) => report.only_in_target.add(log.bounds.start, log.bounds.end),
            Err(error) => report.fail(Target, error),
        }
        // Keys map to other partitions in a topic that has more of them, so an empty partition is not equal either.
        report.is_extra = true;
        reports.push((partition, report));
    }
    Ok((plans, reports))
}

/// Reads the bounds of every partition in `metadata`. A topic without metadata gets its error on partition 0.
async fn snapshots(
    client: &KafkaClient,
    metadata: &ClusterMetadata,
) -> Result<ResultsByKey<NamedPartition, LogSnapshot>, ClientError> {
    let (mut results, mut partitions) = (ResultsByKey::new(), Vec::new());
    for (name, topic) in &metadata.topics {
        match topic {
            Ok(topic) => partitions.extend(
                (0..topic.partitions.len() as i32).map(|index| (NamedPartition::new(name, index), topic.id)),
            ),
            Err(error) => drop(results.insert(NamedPartition::new(name, 0), Err(error.clone()))),
        }
    }
    let names: Vec<NamedPartition> = partitions
        .iter()
        .map(|(partition, _)| partition.clone())
        .collect();
    let compacted = compacted_topics(client, &names).await?;
    let starts = client.list_offsets(&names, OffsetSpec::Earliest).await?;
    let ends = client.list_offsets(&names, OffsetSpec::Latest).await?;
    for (partition, topic_id) in partitions {
        let snapshot = || {
            let (start, end): (Offset, Offset) = (lookup(&starts, &partition)?, lookup(&ends, &partition)?);
            let bounds = LogBounds {
                start,
                end,
                is_compacted: lookup(&compacted, &partition.topic)?,
            };
            Ok(LogSnapshot {
                topic_id,
                leader: metadata.leader(&partition).ok(),
                bounds,
            })
        };
        let snapshot = snapshot();
        results.insert(partition, snapshot);
    }
    Ok(results)
}

fn lookup<K: Ord, V: Clone>(results: &ResultsByKey<K, V>, key: &K) -> Result<V, BrokerError> {
    results
        .get(key)
        .cloned()
        .unwrap_or_else(|| Err(BrokerError::omitted()))
}

async fn compacted_topics(
    client: &KafkaClient,
    partitions: &[NamedPartition],
) -> Result<ResultsByKey<TopicName, bool>, ClientError> {
    let is_compacted = |configs: Vec<ConfigEntry>| {
        let policy = ConfigEntry::value_of(&configs, topic_keys::CLEANUP_POLICY.name);
        policy.is_some_and(|policy| policy.contains("compact"))
    };
    let topics = Vec::from_iter(
        partitions
            .iter()
            .map(|partition| partition.topic.clone())
            .collect::<BTreeSet<_>>(),
    );
    let mut compacted = BTreeMap::new();
    for chunk in topics.chunks(TOPICS_PER_STEP) {
        let configs = client.topic_configs(chunk).await?;
        compacted.extend(
            configs
                .into_iter()
                .map(|(topic, configs)| (topic, configs.map(is_compacted))),
        );
    }
    Ok(compacted)
}
