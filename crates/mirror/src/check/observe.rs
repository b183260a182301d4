//! Reads the facts for the check.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt, future::join_all, stream};
use kafka_client::{
    ActiveProducer, BrokerError, ClientError, ClusterMetadata, FetchLimits, FetchPosition, GroupListing,
    GroupType, KafkaClient, NamedPartition, OffsetSpec, ResultsByKey, RetryBackoff,
};
use protocol::{BrokerId, ErrorCode, Offset, TopicName, wall_ms};

use super::observation::{
    BrokerObservation, Observed, SourceObservation, TargetObservation, TopicConfigObservation, partitions_of,
};

/// The number of partitions whose oldest batch is read, in addition to one partition of every topic.
const EXTRA_SAMPLES: usize = 1000;
const CONCURRENT_SAMPLES: usize = 8;
/// The most topics or groups whose details are held in memory at a time.
const KEYS_PER_STEP: usize = 500;
/// The position of the magic byte, which is the same in all record formats.
const MAGIC_POSITION: usize = 16;

/// Reads the selected topics of a cluster, and all its groups, transactions and security settings. It fails only if the
/// cluster's metadata cannot be read.
pub async fn observe_source(
    client: &KafkaClient,
    is_selected: impl Fn(&TopicName) -> bool,
) -> Result<SourceObservation, ClientError> {
    let mut metadata = client.metadata_with_targets().await?;
    let brokers = observe_brokers(client, &metadata).await;
    let directories = brokers
        .values()
        .flatten()
        .flat_map(|broker| broker.directories.iter().flatten());
    let on_disk = directories
        .flat_map(|directory| &directory.replicas)
        .map(|(partition, _)| &partition.topic);
    let is_hidden =
        |name: &&TopicName| !metadata.topics.contains_key(*name) && !is_internal(name) && is_selected(name);
    let hidden_topics = on_disk.filter(is_hidden).cloned().collect();
    let offline = partitions_of(&metadata)
        .filter(|(name, partition)| partition.leader.is_none() && is_internal(&name.topic));
    let offline_internal_partitions = offline.map(|(name, _)| name).collect();
    metadata
        .topics
        .retain(|name, _| is_selected(name) && !is_internal(name));

    // Reads of the other partitions would only wait for their timeouts.
    let is_reachable = |leader: BrokerId| brokers.get(&leader).is_some_and(Result::is_ok);
    let readable =
        partitions_of(&metadata).filter(|(_, partition)| partition.leader.is_some_and(is_reachable));
    let readable: Vec<NamedPartition> = readable.map(|(name, _)| name).collect();
    let (topic_configs, oldest_formats, unstable_partitions, transactions, groups) = tokio::join!(
        topic_configs(client, &metadata),
        Box::pin(oldest_formats(client, &metadata, &readable)),
        Box::pin(unstable_partitions(client, &readable)),
        client.list_transactions(),
        client.list_groups(),
    );
    let is_supported = |group: &&GroupListing| !matches!(group.group_type, GroupType::Other(_));
    let supported: Vec<GroupListing> = groups.iter().flatten().filter(is_supported).cloned().collect();
    let is_describable =
        |group: &&GroupListing| matches!(group.group_type, GroupType::Classic | GroupType::Consumer);
    let describable: Vec<GroupListing> = supported.iter().filter(is_describable).cloned().collect();
    Ok(SourceObservation {
        now_ms: wall_ms(),
        group_members: group_members(client, &describable).await,
        unreadable_offsets: unreadable_offsets(client, &supported).await,
        acls: client.acls().await,
        quotas: client.quotas().await,
        scram_users: client.scram_users().await,
        metadata,
        hidden_topics,
        offline_internal_partitions,
        brokers,
        topic_configs,
        oldest_formats,
        unstable_partitions,
        transactions,
        groups,
    })
}

/// Reads the topics, groups, users and free space of the target. It fails only if the metadata cannot be read.
pub async fn observe_target(client: &KafkaClient) -> Result<TargetObservation, ClientError> {
    let metadata = client.metadata(None).await?;
    Ok(TargetObservation {
        brokers: observe_brokers(client, &metadata).await,
        groups: client.list_groups().await,
        has_authorizer: client.acls().await.map(|acls| acls.has_authorizer),
        scram_users: client.scram_users().await,
        metadata,
    })
}

fn is_internal(topic: &TopicName) -> bool {
    crate::link::is_internal_topic(topic.as_str())
}

async fn observe_brokers(
    client: &KafkaClient,
    metadata: &ClusterMetadata,
) -> BTreeMap<BrokerId, Observed<BrokerObservation>> {
    let observe = async |id| {
        client.features(id).await?;
        Ok(BrokerObservation {
            configs: client.broker_configs(id).await,
            directories: client.log_sizes(id).await,
        })
    };
    let ids = metadata.brokers.keys().copied();
    ids.clone().zip(join_all(ids.map(observe)).await).collect()
}

async fn topic_configs(client: &KafkaClient, metadata: &ClusterMetadata) -> Observed<TopicConfigObservation> {
    let mut observed = TopicConfigObservation::default();
    let topics: Vec<TopicName> = metadata.topics.keys().cloned().collect();
    for chunk in topics.chunks(KEYS_PER_STEP) {
        for (topic, configs) in client.topic_configs(chunk).await? {
            match configs {
                Ok(mut configs) => {
                    configs.sort_unstable();
                    observed.topics_by_config.entry(configs).or_default().push(topic);
                }
                Err(error) => drop(observed.failures.insert(topic, error)),
            }
        }
    }
    Ok(observed)
}

/// Fetches the oldest batch of a sample of the partitions, which also tests the READ permission on every topic.
async fn oldest_formats(
    client: &KafkaClient,
    metadata: &ClusterMetadata,
    partitions: &[NamedPartition],
) -> Observed<ResultsByKey<NamedPartition, Option<i8>>> {
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic);
    let others = topics.clone().flat_map(|same| &same[1..]);
    let stride = others.clone().count().div_ceil(EXTRA_SAMPLES).max(1);
    let sample: Vec<NamedPartition> = topics
        .map(|same| &same[0])
        .chain(others.step_by(stride))
        .cloned()
        .collect();
    let starts = client.list_offsets(&sample, OffsetSpec::Earliest).await?;
    let formats = stream::iter(starts).map(async |(partition, start)| {
        let format = match start {
            Ok(start) => oldest_format(client, metadata, &partition, start).await,
            Err(error) => Err(error),
        };
        (partition, format)
    });
    Ok(formats.buffer_unordered(CONCURRENT_SAMPLES).collect().await)
}

async fn oldest_format(
    client: &KafkaClient,
    metadata: &ClusterMetadata,
    partition: &NamedPartition,
    offset: Offset,
) -> Result<Option<i8>, BrokerError> {
    const ONE_BATCH: FetchLimits = FetchLimits {
        max_wait: Duration::ZERO,
        min_bytes: 0,
        max_bytes: 1,
        partition_max_bytes: 1,
    };
    let leader = metadata.leader(partition)?;
    let topic_id = metadata.topics[&partition.topic]
        .as_ref()
        .map_err(Clone::clone)?
        .id;
    let position = [FetchPosition {
        partition: partition.clone(),
        topic_id,
        offset,
        current_leader_epoch: None,
        last_fetched_epoch: None,
    }];
    let mut backoff = RetryBackoff::new(client);
    loop {
        let fetched = client.fetch(leader, &position, ONE_BATCH).await;
        match fetched
            .map_err(|error| BrokerError::new(ErrorCode::NetworkException, error))?
            .pop()
        {
            Some(fetched) => {
                return Ok(fetched
                    .result?
                    .batches
                    .get(MAGIC_POSITION)
                    .map(|&magic| magic as i8));
            }
            // The response was throttled.
            None if backoff.wait().await => {}
            None => return Err(BrokerError::omitted()),
        }
    }
}

async fn unstable_partitions(
    client: &KafkaClient,
    partitions: &[NamedPartition],
) -> Observed<ResultsByKey<NamedPartition, Vec<ActiveProducer>>> {
    // In this order, writes between the two reads do not make a partition look unstable.
    let high_watermarks = client.list_offsets(partitions, OffsetSpec::Latest).await?;
    let stable_offsets = client.list_offsets(partitions, OffsetSpec::LastStable).await?;
    let (mut results, mut unstable) = (ResultsByKey::new(), Vec::new());
    for ((partition, high_watermark), stable) in high_watermarks.into_iter().zip(stable_offsets.into_values())
    {
        match high_watermark.and_then(|high_watermark| Ok(stable? < high_watermark)) {
            Ok(true) => unstable.push(partition),
            Ok(false) => {}
            Err(error) => drop(results.insert(partition, Err(error))),
        }
    }
    results.extend(client.producers(&unstable).await?);
    Ok(results)
}

async fn group_members(
    client: &KafkaClient,
    groups: &[GroupListing],
) -> Observed<ResultsByKey<String, usize>> {
    let mut members = ResultsByKey::new();
    for chunk in groups.chunks(KEYS_PER_STEP) {
        let described = client.describe_groups(chunk).await?;
        members.extend(
            described
                .into_iter()
                .map(|(id, group)| (id, group.map(|group| group.members.len()))),
        );
    }
    Ok(members)
}

async fn unreadable_offsets(
    client: &KafkaClient,
    groups: &[GroupListing],
) -> Observed<BTreeMap<String, BrokerError>> {
    let mut failures = BTreeMap::new();
    for chunk in groups.chunks(KEYS_PER_STEP) {
        let offsets = client.group_offsets(chunk).await?;
        failures.extend(
            offsets
                .into_iter()
                .filter_map(|(id, offsets)| Some((id, offsets.err()?))),
        );
    }
    Ok(failures)
}
