//! The task that replays the committed records of `_schemas` into this broker's copy of the registry.
//!
//! It reads from the partition's leader like a consumer, so it also follows a topic that another registry or a mirror link
//! writes. It never skips a damaged batch, because the ids in it could then be assigned again.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use bytes::Bytes;
use metadata::configs::SCHEMAS_TOPIC;
use protocol::batch::{BatchIterator, HEADER_LEN};
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::{EarliestOffset, OffsetQuery};
use protocol::records::{DecompressionLimits, RecordIterator, RequiredOffsetDeltaOrder, open};
use protocol::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};
use replication::FetchIsolation;
use schemas::Registry;
use tokio::time::{Instant, sleep, timeout};

use crate::context::BrokerContext;
use crate::partitions::read::FetchLimits;
use crate::relay::{LeaderAndCoordinatorRouter, PartitionReadRequest};
use crate::schema_cache::RegistrySnapshot;
use crate::service::{ForwardingPolicy, LeaderOffsetLookup};

/// The interval between reads that nobody has asked for. It bounds how long a permanently deleted id is still served.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long an idle worker process is kept.
const WORKER_IDLE_TIME: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// How long reads fail before that is logged. They also fail briefly during an election or a shutdown.
const WARNING_DELAY: Duration = Duration::from_secs(10);
const READ_BYTES: usize = 4 << 20;
/// The largest record that is read, in bytes.
const RECORD_BYTES: u64 = 64 << 20;

/// The progress of replaying one incarnation of `_schemas`.
#[derive(Clone)]
struct SchemaLogReplay {
    topic_id: TopicId,
    registry: Registry,
    next: Offset,
    /// The leader epoch of the last batch, by which the leader detects that the log was truncated.
    epoch: Option<LeaderEpoch>,
}

/// Keeps the broker's copy of the registry current, from the first time that it is needed.
pub async fn follow(broker: Arc<BrokerContext>) {
    let cache = &broker.schemas;
    cache.refresh_requested().await;
    let (mut replay, mut is_requested) = (None, true);
    let (mut failing_since, mut logged) = (None, None);
    loop {
        cache.workers.retire_idle(WORKER_IDLE_TIME);
        let began = Instant::now();
        if let Err(error) = catch_up(&broker, &mut replay, is_requested).await {
            let why = format!("{error:#}");
            cache.report_failure(&why);
            let is_lasting = failing_since.get_or_insert(began).elapsed() >= WARNING_DELAY;
            if is_lasting && logged.as_ref() != Some(&why) {
                tracing::warn!(why, "the schema registry cannot read {SCHEMAS_TOPIC}; retrying");
                logged = Some(why);
            }
            sleep(RETRY_DELAY).await;
            continue;
        }
        (failing_since, logged) = (None, None);
        let is_confirmed = is_requested || replay.is_some();
        cache.publish(RegistrySnapshot {
            registry: replay.as_ref().map_or_default(|replay| replay.registry.clone()),
            position: replay.as_ref().map(|replay| (replay.topic_id, replay.next)),
            current_at: if is_confirmed {
                Some(began)
            } else {
                cache.latest().current_at
            },
        });
        is_requested = timeout(POLL_INTERVAL, cache.refresh_requested()).await.is_ok();
    }
}

/// Replays the log up to the leader's high watermark. If the topic seems not to exist, `confirm` asks the controller.
async fn catch_up(
    broker: &Arc<BrokerContext>,
    replay: &mut Option<SchemaLogReplay>,
    confirm: bool,
) -> anyhow::Result<()> {
    let mut image = broker.images.current();
    if confirm && image.topic(SCHEMAS_TOPIC).is_none() {
        image = broker
            .controller
            .current_image()
            .await
            .ok()
            .context("the controllers do not respond")?;
    }
    let Some(topic) = image.topic(SCHEMAS_TOPIC) else {
        *replay = None;
        return Ok(());
    };
    let tp = TopicPartition::new(topic.id, PartitionIndex(0));
    let leader = image.partition(tp).and_then(|partition| partition.leader);
    let leader = leader.with_context(|| format!("{SCHEMAS_TOPIC} has no leader"))?;
    let router = LeaderAndCoordinatorRouter::new(Arc::clone(broker));
    let limits = FetchLimits {
        isolation: FetchIsolation::ReadUncommitted,
        min_bytes: 1,
        max_bytes: READ_BYTES,
        wait_until: None,
    };
    let mut end = None;
    loop {
        let mut state = match replay.clone().filter(|replay| replay.topic_id == topic.id) {
            Some(state) => state,
            None => SchemaLogReplay {
                topic_id: topic.id,
                registry: Registry::default(),
                next: log_start(broker).await?,
                epoch: None,
            },
        };
        let from = state.next;
        let wanted = [PartitionReadRequest {
            tp,
            from,
            last_epoch: state.epoch,
        }];
        let read = match router
            .read(leader, &wanted, limits)
            .await
            .pop()
            .context("the read had no result")?
        {
            Ok(read) if read.diverging_epoch.is_none() => read,
            Ok(_) | Err(ErrorCode::OffsetOutOfRange) => {
                *replay = None;
                bail!("{SCHEMAS_TOPIC} was truncated before offset {from}, and is being read again");
            }
            Err(code) => {
                bail!("broker {leader} answers a read of {SCHEMAS_TOPIC} at offset {from} with {code}")
            }
        };
        let end = *end.get_or_insert(
            read.high_watermark
                .context("the new leader does not know its high watermark yet")?,
        );
        if !read.records.is_empty() {
            let applied = tokio::task::spawn_blocking(move || state.apply(read.records).map(|()| state));
            state = applied
                .await?
                .with_context(|| format!("a batch from offset {from} on is damaged"))?;
        }
        let reached = replay.insert(state).next;
        if reached >= end {
            return Ok(());
        }
        if reached == from {
            bail!("broker {leader} returns no records of {SCHEMAS_TOPIC} at offset {from}");
        }
    }
}

async fn log_start(broker: &Arc<BrokerContext>) -> anyhow::Result<Offset> {
    let query = OffsetQuery {
        topic: SCHEMAS_TOPIC.to_owned(),
        at: Some(At::Earliest(EarliestOffset {})),
        ..OffsetQuery::default()
    };
    let found = LeaderOffsetLookup(broker)
        .find_offsets(vec![query], ForwardingPolicy::Cluster)
        .await;
    let offset = found.first().and_then(|found| found.offset);
    offset
        .map(Offset)
        .with_context(|| format!("the leader of {SCHEMAS_TOPIC} does not respond"))
}

impl SchemaLogReplay {
    fn apply(&mut self, batches: Bytes) -> anyhow::Result<()> {
        let (mut skipped, mut first_skipped) = (0_u64, None);
        for batch in BatchIterator::new(batches) {
            let (header, batch) = batch?;
            if !header.is_control() && header.record_count > 0 {
                let opened = open(
                    header.compression()?,
                    batch.slice(HEADER_LEN..header.size),
                    DecompressionLimits::STORED,
                )?;
                let mut records =
                    RecordIterator::keeping(opened, &header, RequiredOffsetDeltaOrder::Ascending)
                        .with_records_of(RECORD_BYTES);
                while let Some(view) = records.next_record()? {
                    let (offset, bytes) = (
                        header.base_offset.get() + i64::from(view.offset_delta),
                        records.record(),
                    );
                    let key = view.key.map_or(&[][..], |key| key.of(bytes));
                    if offset >= self.next.get()
                        && let Err(error) =
                            self.registry
                                .apply(offset, key, view.value.map(|value| value.of(bytes)))
                    {
                        skipped += 1;
                        first_skipped.get_or_insert_with(|| (offset, format!("{:.200}", error.to_string())));
                    }
                }
            }
            (self.next, self.epoch) = (self.next.max(header.next_offset()), Some(header.leader_epoch));
        }
        if let Some((offset, error)) = first_skipped {
            tracing::warn!(
                skipped,
                offset,
                error,
                "skipped records of {SCHEMAS_TOPIC} that are not in the registry's format"
            );
        }
        Ok(())
    }
}
