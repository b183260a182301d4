//! Writes rejected and undeliverable records to a share group's dead-letter topic (KIP-1191).
//!
//! A record stays in its window until the topic has acknowledged it, however long that takes. After a timeout or a
//! change of leader it may be written twice.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use metadata::configs::{TopicSettings, accepts_dead_letters, topic_keys};
use protocol::grpc::v1::{ConfigEntry, CreateTopicsRequest, NewTopic};
use protocol::{ErrorCode, Offset, PartitionIndex, TopicPartition};
use replication::{Acks, ClientReadRequest, FetchIsolation, PartitionReadError};
use tokio::time::{Instant, sleep, timeout};

use super::dead_letter_batch::{DeadLetterSource, SourceRecords};
use crate::context::BrokerContext;
use crate::metric_names;
use crate::relay::LeaderAndCoordinatorRouter;
use crate::share::{DeadLetterRange, ShareGroup, SharePartition};

const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// The number of a group's partitions whose dead letters are written at the same time.
const CONCURRENCY: usize = 4;
/// The size of a read of the records that have failed.
const READ_BYTES: usize = 1 << 20;
const ENABLE_KEY: &str = topic_keys::ERRORS_DEADLETTERQUEUE_GROUP_ENABLE.name;

/// Runs for as long as the group has windows.
pub(super) async fn write_dead_letters(broker: &Arc<BrokerContext>, group: &ShareGroup) {
    loop {
        group.dead_letters_due.notified().await;
        let partitions = futures::stream::iter(broker.share.partitions_of(group.id()));
        let attempts = partitions.map(|partition| attempt(Arc::clone(broker), partition));
        let outcomes: Vec<bool> = attempts.buffer_unordered(CONCURRENCY).collect().await;
        if outcomes.contains(&false) {
            sleep(RETRY_DELAY).await;
            group.dead_letters_due.notify_one();
        }
    }
}

/// Writes one batch of a partition's dead letters, if it has any. Returns false if that failed.
async fn attempt(broker: Arc<BrokerContext>, partition: Arc<SharePartition>) -> bool {
    let Some((ranges, version)) = partition.dead_letters() else {
        return true;
    };
    // A deposed leader must not write dead letters for records that its successor delivers.
    if timeout(TIMEOUT, partition.until_committed(version)).await != Ok(Ok(())) {
        return false;
    }
    match write(&broker, &partition, ranges).await {
        Ok(written) => {
            partition.dead_letters_written(&written);
            true
        }
        Err(error) => {
            metrics::counter!(metric_names::SHARE_DEAD_LETTER_FAILURES).increment(1);
            if partition.dead_letters_failed(&error) {
                let (group, replica) = (partition.group.id(), &partition.replica);
                tracing::warn!(
                    ?group, topic = %replica.topic(), partition = %replica.tp().partition, ?error,
                    "cannot write to the dead-letter topic; keeping the records and retrying"
                );
            }
            false
        }
    }
}

/// Writes the first of `ranges`, as many as fit in a batch, and returns those.
async fn write(
    broker: &Arc<BrokerContext>,
    partition: &SharePartition,
    ranges: Vec<DeadLetterRange>,
) -> Result<Vec<DeadLetterRange>, String> {
    let settings = partition.group.settings.current();
    let configured = settings.configured.dead_letter_topic.as_deref();
    let Some(name) = configured.filter(|_| settings.rules.has_dead_letters) else {
        // The operator has removed the setting, so the records are given up as if it had never been set.
        return Ok(ranges);
    };
    ensure_topic(broker, name).await?;
    let image = broker.images.current();
    let topic = image
        .topic(name)
        .ok_or_else(|| format!("topic {name} does not exist yet"))?;
    if !accepts_dead_letters(&image, name) {
        return Err(format!(
            "topic {name} does not accept dead letters; set {ENABLE_KEY}=true on it"
        ));
    }
    let from = partition.replica.tp().partition;
    let index = PartitionIndex(from.get() % topic.partitions.len().max(1) as i32);
    let leader = topic.partitions.get(&index).and_then(|target| target.leader);
    let leader = leader.ok_or_else(|| format!("partition {name}-{index} has no leader"))?;
    let source = DeadLetterSource {
        topic: partition.replica.topic().to_string(),
        topic_id: partition.replica.tp().topic_id,
        letter_topic_id: topic.id,
        partition: from.get(),
        copies_records: settings.configured.dead_letter_copy_record,
        group: partition.group.id().to_owned(),
        now_ms: broker.clock.stamp_ms(),
        max_bytes: TopicSettings::resolve(&image, &topic.name, &broker.config.node_defaults).max_message_bytes
            as usize,
    };
    let records = match read_source(partition, ranges[0].first).await {
        // Letters without a copy only lack their originals' timestamps, which is no reason to stop the partition.
        Err(_) if !source.copies_records => SourceRecords::AbsentBelow(i64::MAX),
        read => read?,
    };
    let built = tokio::task::spawn_blocking(move || source.build(&ranges, records)).await;
    let (batch, written) = built.map_err(|error| error.to_string())??;
    let (router, tp) = (
        LeaderAndCoordinatorRouter::new(Arc::clone(broker)),
        TopicPartition::new(topic.id, index),
    );
    let appended = router
        .append(
            leader,
            tp,
            Bytes::from(batch),
            Acks::All,
            Instant::now() + TIMEOUT,
        )
        .await;
    appended.map_err(|error| format!("cannot append to {name}-{index}: {}", error.message))?;
    let count: i64 = written.iter().map(|range| range.last - range.first + 1).sum();
    metrics::counter!(metric_names::SHARE_DEAD_LETTERS).increment(count as u64);
    Ok(written)
}

/// Checks the topic's name, and creates the topic if it is missing and the broker may.
async fn ensure_topic(broker: &BrokerContext, name: &str) -> Result<(), String> {
    let share = &broker.config.groups.share;
    let prefix = &share.dead_letter_topic_prefix;
    if name.starts_with("__") || !name.starts_with(prefix.as_str()) {
        return Err(format!(
            "the name of topic {name} must start with {prefix:?} (errors.deadletterqueue.topic.name.prefix) and not \
             with \"__\"; change the group's errors.deadletterqueue.topic.name"
        ));
    }
    if broker.images.current().topic(name).is_some() {
        return Ok(());
    }
    if !share.dead_letter_auto_create {
        return Err(format!(
            "topic {name} does not exist; create it with {ENABLE_KEY}=true"
        ));
    }
    let request = CreateTopicsRequest {
        topics: vec![NewTopic {
            name: name.to_owned(),
            partitions: -1,
            replication_factor: -1,
            configs: vec![ConfigEntry {
                key: ENABLE_KEY.to_owned(),
                value: Some("true".to_owned()),
            }],
            ..NewTopic::default()
        }],
        validate_only: false,
        timeout_ms: TIMEOUT.as_millis() as u32,
        ..CreateTopicsRequest::default()
    };
    let created = broker
        .controller
        .create_topics(request, Instant::now() + TIMEOUT)
        .await;
    let reply = created.map_err(|error| format!("cannot create topic {name}: {error}"))?;
    let harmless = [ErrorCode::None, ErrorCode::TopicAlreadyExists].map(|code| i32::from(code.code()));
    match reply.topics.into_iter().find_map(|topic| topic.error) {
        Some(error) if !harmless.contains(&error.code) => {
            Err(format!("cannot create topic {name}: {}", error.message))
        }
        _ => Ok(()),
    }
}

/// Reads the batches from the first record that has failed.
async fn read_source(partition: &SharePartition, from: i64) -> Result<SourceRecords, String> {
    let request = ClientReadRequest {
        from: Offset(from),
        max_bytes: READ_BYTES,
        min_one_batch: true,
        isolation: FetchIsolation::ReadUncommitted,
        current_leader_epoch: Some(partition.leader_epoch),
        last_fetched_epoch: None,
        from_follower_ok: false,
    };
    match timeout(TIMEOUT, partition.replica.read(request)).await {
        Ok(Ok(found)) => Ok(SourceRecords::Batches(found.records)),
        Ok(Err(PartitionReadError::OutOfRange { log_start, .. })) if from < log_start.get() => {
            Ok(SourceRecords::AbsentBelow(log_start.get()))
        }
        Ok(Err(error)) => Err(format!("cannot read the record at offset {from}: {error}")),
        Err(_) => Err(format!("the read of the record at offset {from} timed out")),
    }
}
