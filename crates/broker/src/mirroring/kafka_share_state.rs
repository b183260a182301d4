//! Hands the share groups of an imported Kafka cluster to their coordinators. See [`coordinator::kafka_share_state`].

use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use coordinator::kafka_share_state::{KafkaShareState, SHARE_GROUP_STATE, pending_key, pending_partitions};
use protocol::batch::{BatchIterator, HEADER_LEN};
use protocol::grpc::v1::{
    AlterConfig, AlterConfigsRequest, AlterConfigsResource, ConfigOp, ConfigResourceType,
};
use protocol::records::{DecompressionLimits, RecordIterator, RequiredOffsetDeltaOrder, open};
use protocol::{ErrorCode, Offset, TopicPartition};
use replication::{ClientReadRequest, FetchIsolation};
use tokio::time::{Instant, sleep};

use super::{CONTROLLER_TIMEOUT, MirrorManager};

const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// The time between two warnings. Errors are normal while the cluster starts.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
const READ_BYTES: usize = 1 << 20;

pub(super) async fn run(manager: Arc<MirrorManager>) {
    let (mut images, mut warned) = (manager.broker.images.subscribe(), Instant::now());
    loop {
        let image = Arc::clone(&images.borrow_and_update());
        let pending = pending_partitions(&image);
        if pending.is_empty() {
            if images.changed().await.is_err() {
                return;
            }
            continue;
        }
        let mut error = None;
        for &tp in &pending {
            if image.partition(tp).and_then(|partition| partition.leader) == Some(manager.broker.node_id) {
                error = convert(&manager, tp).await.err().or(error);
            }
        }
        if warned.elapsed() > WARNING_INTERVAL {
            warned = Instant::now();
            tracing::warn!(
                partitions = pending.len(),
                error = error.map(tracing::field::display),
                "share groups wait for their progress in {SHARE_GROUP_STATE}; start all brokers, or delete that topic to give it up"
            );
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Converts one partition. It can be repeated, because no share group runs before the last mark is removed.
async fn convert(manager: &MirrorManager, tp: TopicPartition) -> anyhow::Result<()> {
    let replica = manager
        .broker
        .replicas
        .partition(tp)
        .map_err(anyhow::Error::msg)?;
    let leading = replica.leading()?;
    let (mut state, mut from) = (KafkaShareState::default(), replica.offsets().log_start);
    while from < leading.log_end {
        let request = ClientReadRequest {
            from,
            max_bytes: READ_BYTES,
            min_one_batch: true,
            isolation: FetchIsolation::ReadUncommitted,
            current_leader_epoch: Some(leading.leader_epoch),
            last_fetched_epoch: None,
            from_follower_ok: false,
        };
        let batches = replica.read(request).await?.records;
        let next = replay(&mut state, batches)?;
        ensure!(
            next > from,
            "offset {from} of partition {} is not committed yet",
            tp.partition
        );
        from = next;
    }
    let imports = state.into_imports(&manager.image());
    for (group, error) in manager.import_groups(imports).await {
        // Kafka may keep the state of a deleted group whose name another type of group has taken.
        ensure!(error == ErrorCode::GroupIdNotFound, "group {group:?}: {error}");
    }
    let request = AlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: ConfigResourceType::Topic.into(),
            resource_name: SHARE_GROUP_STATE.to_owned(),
            configs: vec![AlterConfig {
                key: pending_key(tp.partition),
                op: ConfigOp::Delete.into(),
                value: None,
            }],
        }],
        ..AlterConfigsRequest::default()
    };
    let reply = manager
        .broker
        .controller
        .alter_configs(request, Instant::now() + CONTROLLER_TIMEOUT)
        .await?;
    for error in reply.resources.into_iter().filter_map(|result| result.error) {
        ensure!(error.code == 0, "{}", error.message);
    }
    Ok(())
}

/// Replays batches, and returns the offset after the last one.
fn replay(state: &mut KafkaShareState, batches: bytes::Bytes) -> anyhow::Result<Offset> {
    let mut next = Offset::ZERO;
    for batch in BatchIterator::new(batches) {
        let (header, batch) = batch?;
        next = header.next_offset();
        let input = open(
            header.compression()?,
            &batch[HEADER_LEN..],
            DecompressionLimits::STORED,
        )?;
        let mut records = RecordIterator::keeping(input, &header, RequiredOffsetDeltaOrder::Ascending);
        while let Some(record) = records.next_record()? {
            let bytes = records.record();
            let key = record.key.map_or_default(|key| key.of(bytes));
            // The import has warned about such records.
            if let Err(error) = state.replay(key, record.value.map(|value| value.of(bytes))) {
                tracing::debug!(batch = %header.base_offset, %error, "skipping a record of {SHARE_GROUP_STATE}");
            }
        }
    }
    Ok(next)
}
