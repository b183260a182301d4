//! Loads and stores a share group's windows at its coordinator.
//!
//! One request is in flight per group. Changes that happen meanwhile, in any of its partitions, go into the next one.

use std::sync::Arc;
use std::time::Duration;

use coordinator::group::{AuthorizedTopicsFilter, GroupReply, GroupRequest, RequestingClientInfo};
use kafka_protocol::protocol::StrBytes;
use metadata::configs::ShareOffsetReset;
use prost::Message;
use protocol::ErrorCode;
use protocol::grpc::v1::{
    RelaySyncShareWindowsRequest, ShareWindowOperation, ShareWindowResult, StoredShareWindow,
};
use replication::{FetchIsolation, PartitionReadError};
use storage::RetentionClock;
use tokio::time::{Instant, sleep, timeout};

use crate::context::BrokerContext;
use crate::coordinators::located_in;
use crate::share::{ShareGroup, SharePartition};

const WARNING_INTERVAL: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// A request takes no further operation once it has this size, or this many.
const REQUEST_BYTES: usize = 256 << 10;
const REQUEST_OPERATIONS: usize = 256;

/// Runs for as long as the group has windows.
pub(super) async fn sync_windows(broker: &Arc<BrokerContext>, group: &ShareGroup) {
    let mut failing_since = None;
    loop {
        let (mut sent, mut operations, mut bytes) = (Vec::new(), Vec::new(), 0);
        let mut queued = group.next_to_sync().await.into_iter();
        for partition in queued.by_ref() {
            if let Some(operation) = partition.sync_operation() {
                bytes += operation.encoded_len();
                sent.push((
                    partition,
                    operation.write.as_ref().map(|write| write.sequence as u64),
                ));
                operations.push(operation);
            }
            if bytes >= REQUEST_BYTES || operations.len() >= REQUEST_OPERATIONS {
                break;
            }
        }
        group.requeue(queued);
        if operations.is_empty() {
            continue;
        }
        let started = Instant::now();
        let mut results = call_coordinator(broker, group.id(), operations).await.into_iter();
        group.finish_write(started.elapsed());
        let mut failure = None;
        for (partition, version) in sent {
            if let Err(error) = apply_result(broker, &partition, version, results.next()) {
                partition.queue_sync();
                failure = Some(error);
            }
        }
        let Some(error) = failure else {
            failing_since = None;
            continue;
        };
        if failing_since.get_or_insert_with(Instant::now).elapsed() >= WARNING_INTERVAL {
            failing_since = None;
            tracing::warn!(
                group = ?group.id(), %error,
                "the group coordinator does not store a share group's progress, so its consumers are stalled; retrying. \
                 Check __consumer_offsets with `ottla doctor`"
            );
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Handles the result of a write of `version`, or else of a load. It must be repeated after an error.
fn apply_result(
    broker: &Arc<BrokerContext>,
    partition: &Arc<SharePartition>,
    version: Option<u64>,
    result: Option<ShareWindowResult>,
) -> Result<(), ErrorCode> {
    let result = result.ok_or(ErrorCode::CoordinatorNotAvailable)?;
    match (
        ErrorCode::from_code(result.error_code as i16),
        version,
        result.window,
    ) {
        (Some(ErrorCode::None), Some(version), _) => partition.committed(version),
        (Some(ErrorCode::None), None, Some(window)) => {
            partition.loaded(result.state_epoch, &window, broker.clock.cluster_ms());
        }
        (Some(ErrorCode::None), None, None) => {
            let input = (Arc::clone(broker), Arc::clone(partition), result.state_epoch);
            supervision::spawn_restarting(
                "start of a share window",
                broker.share.stop.clone(),
                input,
                |(broker, partition, epoch)| start_window(broker, partition, epoch),
            );
        }
        // Share consumers retry after these two codes, and treat the coordinator's own as fatal.
        (Some(ErrorCode::FencedStateEpoch | ErrorCode::FencedLeaderEpoch), ..) => {
            partition.close(ErrorCode::NotLeaderOrFollower);
        }
        (Some(ErrorCode::GroupIdNotFound), ..) => partition.close(ErrorCode::UnknownTopicOrPartition),
        (error, ..) => return Err(error.unwrap_or(ErrorCode::UnknownServerError)),
    }
    Ok(())
}

/// Returns one result per operation, or none if the coordinator cannot be reached.
async fn call_coordinator(
    broker: &BrokerContext,
    group: &str,
    operations: Vec<ShareWindowOperation>,
) -> Vec<ShareWindowResult> {
    let call = async {
        let coordinator = located_in(&broker.images.current(), group).ok()?;
        if coordinator == broker.config.node_id {
            return Some(sync_locally(broker, group.to_owned(), operations).await);
        }
        let request = RelaySyncShareWindowsRequest {
            hello: Some(broker.peers.hello(coordinator)),
            group_id: group.to_owned(),
            operations,
        };
        let reply = broker
            .peers
            .client(coordinator)
            .ok()?
            .sync_share_windows(request)
            .await;
        Some(reply.ok()?.into_inner().results)
    };
    timeout(broker.config.groups.share.write_timeout, call)
        .await
        .ok()
        .flatten()
        .unwrap_or_default()
}

/// Passes a leader's operations to this broker's group coordinator.
pub async fn sync_locally(
    broker: &BrokerContext,
    group: String,
    operations: Vec<ShareWindowOperation>,
) -> Vec<ShareWindowResult> {
    let caller = RequestingClientInfo {
        client_id: StrBytes::default(),
        client_host: StrBytes::default(),
        api_version: 0,
        topics: AuthorizedTopicsFilter::All,
    };
    let group_id = StrBytes::from_string(group);
    match broker
        .groups
        .call(caller, GroupRequest::SyncShareWindows { group_id, operations })
        .await
    {
        GroupReply::SyncShareWindows(results) => results,
        _ => Vec::new(),
    }
}

/// Gives a group its first start offset in a partition, by `share.auto.offset.reset`.
async fn start_window(broker: Arc<BrokerContext>, partition: Arc<SharePartition>, state_epoch: i64) {
    while partition.check_open().is_ok() {
        if let Ok(start_offset) = initial_offset(&broker, &partition).await {
            return partition.loaded(
                state_epoch,
                &StoredShareWindow {
                    start_offset,
                    ..StoredShareWindow::default()
                },
                broker.clock.cluster_ms(),
            );
        }
        sleep(RETRY_DELAY).await;
        // Only the manager and this task are left, so nobody needs the window.
        if Arc::strong_count(&partition) <= 2 && partition.is_load_overdue() {
            partition.close(ErrorCode::NotLeaderOrFollower);
        }
    }
}

async fn initial_offset(
    broker: &BrokerContext,
    partition: &SharePartition,
) -> Result<i64, PartitionReadError> {
    let (replica, epoch) = (&partition.replica, Some(partition.leader_epoch));
    let settings = partition.group.settings.current();
    let end = match settings.isolation {
        FetchIsolation::ReadUncommitted => partition.opened_offsets.high_watermark,
        FetchIsolation::ReadCommitted => partition.opened_offsets.last_stable,
    };
    let offset = match settings.configured.auto_offset_reset {
        ShareOffsetReset::Latest => end.min(
            replica
                .deliverable_end_before(partition.opened.elapsed(), epoch, settings.isolation)
                .await?
                .0,
        ),
        ShareOffsetReset::Earliest => replica.earliest(epoch)?.0,
        ShareOffsetReset::ByDuration(age) => {
            let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
            let since = broker.clock.stamp_ms().saturating_sub(age_ms).max(0);
            let found = replica
                .offset_for_timestamp(since, epoch, settings.isolation)
                .await?;
            found.map_or(end, |found| found.offset)
        }
    };
    Ok(offset.get())
}
