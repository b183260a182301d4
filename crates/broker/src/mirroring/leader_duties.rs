//! What the leader of a link's partition does without the source: the steps of a truncation, and aborting the source's
//! open transactions after a promotion. Both follow from the metadata and the log alone, so a new leader resumes them.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use metadata::mirrors::{MirrorTopic, WriteAccess};
use mirror::link::groups::{position_warnings, truncation_scan};
use protocol::batch::{EndMarker, TransactionOutcome, TransactionVersion};
use protocol::grpc::v1::{
    AdvanceTruncationChange, DivergedRecords, GroupPositionState, MirrorTruncation, mirror_change::Change,
};
use protocol::{BrokerId, CoordinatorEpoch, LeaderEpoch, Offset, ProducerEpoch, TopicPartition, wall_ms};
use replication::{EndTransaction, MirrorPosition, OpenTransaction, Partition};
use tokio::time::{Instant, sleep};

use super::MirrorManager;
use super::link::{RunningLink, led_partitions};

/// The time between two rounds while there is work, and after a round that could not copy records.
const INTERVAL: Duration = Duration::from_millis(200);
const ERROR_BACKOFF: Duration = Duration::from_secs(10);
const MARKER_TIMEOUT: Duration = Duration::from_secs(5);

/// The work that this broker has finished, by partition and leader epoch.
#[derive(Default)]
struct FinishedDuties {
    /// The reports of copies that were made. They are kept until the controller has them, so that no copy is repeated.
    saved: HashMap<(TopicPartition, LeaderEpoch), AdvanceTruncationChange>,
    aborted: HashSet<(TopicPartition, LeaderEpoch)>,
}

pub(super) async fn run(manager: Arc<MirrorManager>, link: Arc<RunningLink>) {
    let mut images = manager.broker.images.subscribe();
    let mut finished = FinishedDuties::default();
    loop {
        let image = Arc::clone(&images.borrow_and_update());
        let earlier = std::mem::take(&mut finished);
        let (mut reports, mut aborts, mut errors) = (Vec::new(), Vec::new(), HashMap::new());
        let mut truncated = Vec::new();
        let (mut has_work, mut interval) = (false, INTERVAL);
        for (tp, mirror) in led_partitions(&image, &link.name, manager.broker.node_id) {
            let truncation = image.mirrors.truncation(tp);
            let Some(epoch) = image.partition(tp).map(|partition| partition.leader_epoch) else {
                continue;
            };
            if earlier.aborted.contains(&(tp, epoch)) {
                finished.aborted.insert((tp, epoch));
                continue;
            }
            if truncation.is_none() && !mirror.is_promoted() {
                continue;
            }
            has_work = true;
            let Ok(replica) = manager.broker.replicas.partition(tp) else {
                continue;
            };
            let Some(position) = replica
                .mirror_position()
                .ok()
                .filter(|at| at.leader_epoch == epoch)
            else {
                continue;
            };
            match truncation {
                None => aborts.push(async move {
                    abort_source_transactions(&replica, mirror)
                        .await
                        .then_some((tp, epoch))
                }),
                Some(truncation) if truncation.saved && position.all_followers_fetched => {
                    truncated.push((tp, epoch));
                }
                Some(truncation) if truncation.saved => {
                    let is_down = |id: &BrokerId| image.brokers.get(id).is_none_or(|broker| broker.fenced);
                    if let Some(down) = image
                        .partition(tp)
                        .and_then(|partition| partition.replicas.iter().find(|id| is_down(id)))
                    {
                        errors.insert(
                            tp,
                            format!(
                                "its truncation waits for broker {down}; start it, or reassign its replica"
                            ),
                        );
                    }
                }
                Some(truncation) => {
                    let saved = match earlier.saved.get(&(tp, epoch)) {
                        Some(saved) => Ok(saved.clone()),
                        None => save(&manager, &link, replica, position, truncation).await,
                    };
                    match saved {
                        Ok(saved) => {
                            reports.push(saved.clone());
                            finished.saved.insert((tp, epoch), saved);
                        }
                        Err(why) => {
                            errors.insert(
                                tp,
                                format!("its diverged records cannot be copied to a stray replica: {why}"),
                            );
                            interval = ERROR_BACKOFF;
                        }
                    }
                }
            }
        }
        if lower_positions(&manager, &image, &truncated).await {
            reports.extend(truncated.iter().map(|&(tp, epoch)| report(tp, epoch)));
        } else {
            let why = "its truncation waits for this cluster's group coordinators; `ottla health` shows offline partitions";
            errors.extend(truncated.iter().map(|&(tp, _)| (tp, why.to_owned())));
        }
        *link.truncation_errors.lock() = errors;
        finished
            .aborted
            .extend(join_all(aborts).await.into_iter().flatten());
        let reports = reports.into_iter().map(Change::AdvanceTruncation).collect();
        if let Err(error) = manager.alter(&link.name, reports, false).await {
            tracing::warn!(link = link.name, %error, "cannot report the progress of a mirror's truncation; retrying");
        }
        sleep(interval).await;
        if !has_work && images.changed().await.is_err() {
            return;
        }
    }
}

/// Lowers all groups' positions in logs that have been truncated and are not refilled yet. Returns whether that is done.
async fn lower_positions(
    manager: &MirrorManager,
    image: &metadata::ClusterImage,
    truncated: &[(TopicPartition, LeaderEpoch)],
) -> bool {
    let scan = truncation_scan(image, truncated.iter().map(|&(tp, _)| tp));
    let (mut positions, is_complete) = manager.scan_positions(scan).await;
    positions.retain(|report| report.state() == GroupPositionState::Lowered);
    if is_complete {
        for groups in position_warnings(image, &positions, &BTreeSet::new()) {
            tracing::warn!(groups, "a mirror's truncation has lowered group offsets");
        }
    }
    is_complete
}

fn report(tp: TopicPartition, epoch: LeaderEpoch) -> AdvanceTruncationChange {
    AdvanceTruncationChange {
        topic_id: tp.topic_id.to_vec().into(),
        partition: tp.partition.get(),
        leader_epoch: epoch.get(),
        ..AdvanceTruncationChange::default()
    }
}

/// Copies the records that a truncation will remove, and returns the report for the controller.
async fn save(
    manager: &MirrorManager,
    link: &RunningLink,
    replica: Arc<Partition>,
    position: MirrorPosition,
    truncation: MirrorTruncation,
) -> Result<AdvanceTruncationChange, String> {
    let (tp, topic, offset) = (replica.tp(), replica.topic().clone(), Offset(truncation.offset));
    // Compaction has removed earlier records in favour of those that are now cut off, so the rest is incomplete.
    let is_incomplete = offset < position.log_end && replica.log().config().compact;
    let remote = manager
        .broker
        .tiering
        .prepare_truncation(&replica, position, truncation)
        .await?;
    let discard_all = is_incomplete || remote.discard_all || offset < position.log_start;
    // Only the source's retention makes it safe to discard records without a copy.
    let from = if !link.settings.own_retention {
        offset
    } else if discard_all {
        Offset::ZERO
    } else {
        // A tiered log is cut at the end of an object.
        let kept = remote.commit.as_ref().and_then(|commit| commit.manifest.as_ref());
        kept.map_or(offset, |manifest| offset.min(Offset(manifest.end_offset)))
    };
    let saved = tokio::task::spawn_blocking(move || replica.save_diverged_records(position, from)).await;
    let saved = saved
        .map_err(|error| error.to_string())?
        .map_err(|error| error.to_string())?;
    let diverged = saved.map(|saved| {
        tracing::warn!(%topic, partition = %tp.partition, first_offset = %saved.first_offset, end_offset = %saved.end_offset,
            path = %saved.path.display(), "copied the records that the mirror's source does not have to a stray replica");
        DivergedRecords {
            broker_id: manager.broker.node_id.get(),
            path: saved.path.display().to_string(),
            first_offset: saved.first_offset.get(),
            end_offset: saved.end_offset.get(),
        }
    });
    Ok(AdvanceTruncationChange {
        diverged,
        discard_all,
        tier: remote.commit,
        ..report(tp, position.leader_epoch)
    })
}

/// The open transactions of a leader that began at the source.
pub(super) fn source_transactions(replica: &Partition, mirror: &MirrorTopic) -> Vec<OpenTransaction> {
    let (log, index) = (replica.log(), replica.tp().partition);
    let mut open = log.open_transactions();
    if let Some(promotion) = &mirror.promotion {
        open.retain(|transaction| match log.epoch_at(transaction.first_offset) {
            Some(epoch) => epoch.get() < promotion.leader_epoch,
            None => Some(transaction.first_offset) < mirror.promotion_offset(index),
        });
    }
    open
}

/// Aborts the source's open transactions in a promoted partition, since no coordinator here knows them. The markers
/// raise the producers' epochs, which fences them. Returns whether none is left.
async fn abort_source_transactions(replica: &Partition, mirror: &MirrorTopic) -> bool {
    if replica
        .mirror_position()
        .map_or(WriteAccess::Mirror, |position| position.access)
        .is_mirror()
    {
        return false;
    }
    let deadline = Instant::now() + MARKER_TIMEOUT;
    let markers = source_transactions(replica, mirror).into_iter().map(|open| {
        tracing::warn!(topic = %replica.topic(), partition = %replica.tp().partition, producer_id = %open.producer_id,
            first_offset = %open.first_offset, "aborting a transaction that was open at the mirror's source");
        let coordinator_epoch = replica.log().producer(open.producer_id).and_then(|producer| producer.coordinator_epoch());
        let marker = EndTransaction {
            producer_id: open.producer_id,
            producer_epoch: ProducerEpoch(open.epoch.0.saturating_add(1)),
            marker: EndMarker {
                end: TransactionOutcome::Abort,
                coordinator_epoch: coordinator_epoch.unwrap_or(CoordinatorEpoch(0)),
            },
            version: TransactionVersion::V1,
            timestamp: wall_ms(),
        };
        replica.end_transaction(marker).committed(deadline)
    });
    join_all(markers).await.iter().all(Result::is_ok)
}
