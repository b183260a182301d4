//! Takes a cut: all brokers hold back new commit markers, wait for the commits that have begun, note the state of their
//! partitions and groups, and continue. Producers keep appending meanwhile. A cut that meets an election is discarded.

use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use metadata::ClusterImage;
use protocol::grpc::v1::{
    CutPhase, GroupOffsetsBackup, RelayCutReply, RelayCutRequest, TierCut, TierCutPartition, TierCutTopic,
    TierOpenTransaction,
};
use protocol::{BrokerId, CONSUMER_OFFSETS, LeaderEpoch, Offset, TRANSACTION_STATE, TopicId, TopicPartition};
use replication::FetchIsolation;
use tiering::backup::{assemble_cut, covered_topics};
use tokio::time::Instant;

use crate::context::BrokerContext;
use crate::service::{ServiceError, fan_out};
use crate::tiered_storage::{GroupsSnapshot, snapshot_groups, writes_to_tiered_topic};

/// How long a broker waits for the commits that have begun.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest delay of a commit marker.
const HOLD_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a broker may take to send its groups, after it has released the markers.
const GROUPS_TIMEOUT: Duration = Duration::from_secs(20);

/// The partitions that must keep their leaders during a cut.
fn leaders(
    broker: &BrokerContext,
    image: &ClusterImage,
) -> anyhow::Result<Vec<(TopicPartition, BrokerId, LeaderEpoch)>> {
    let covered = covered_topics(image, &broker.config.node_defaults);
    let internal = [CONSUMER_OFFSETS, TRANSACTION_STATE]
        .into_iter()
        .filter_map(|name| image.topic(name));
    let mut leaders = Vec::new();
    for topic in covered
        .iter()
        .filter_map(|id| image.topics.get(id))
        .chain(internal)
    {
        for (&index, partition) in &topic.partitions {
            let leader = partition
                .leader
                .with_context(|| format!("partition {index} of topic {} has no leader", topic.name))?;
            leaders.push((
                TopicPartition::new(topic.id, index),
                leader,
                partition.leader_epoch,
            ));
        }
    }
    Ok(leaders)
}

pub(super) async fn take(broker: &BrokerContext) -> anyhow::Result<TierCut> {
    let image = broker.images.current();
    let before = leaders(broker, &image)?;
    let mut brokers: Vec<_> = before.iter().map(|&(_, leader, _)| leader).collect();
    brokers.sort_unstable();
    brokers.dedup();
    let request = RelayCutRequest {
        id: rand::random(),
        metadata_offset: image.offset.map_or(0, Offset::get),
        groups_after_release: true,
        ..RelayCutRequest::default()
    };
    let collected = match call_all(broker, &brokers, &request, CutPhase::Hold, HOLD_TIMEOUT).await {
        Ok(_) => call_all(broker, &brokers, &request, CutPhase::Collect, HOLD_TIMEOUT).await,
        failed => failed,
    };
    let timeout = if collected.is_ok() {
        GROUPS_TIMEOUT
    } else {
        HOLD_TIMEOUT
    };
    let released = call_all(broker, &brokers, &request, CutPhase::Release, timeout).await;
    let mut parts = collected?;
    parts.extend(released?);
    let after = broker
        .controller
        .current_image()
        .await
        .ok()
        .context("the controllers do not respond")?;
    ensure!(
        leaders(broker, &after)? == before,
        "partitions or their leaders changed during the cut"
    );
    let covered = covered_topics(&after, &broker.config.node_defaults);
    assemble_cut(&after, &covered, parts).map_err(anyhow::Error::msg)
}

async fn call_all(
    broker: &BrokerContext,
    brokers: &[BrokerId],
    request: &RelayCutRequest,
    phase: CutPhase,
    timeout: Duration,
) -> anyhow::Result<Vec<RelayCutReply>> {
    let deadline = Some(Instant::now() + timeout);
    let replies = fan_out(brokers.iter().copied(), deadline, |id| async move {
        let request = RelayCutRequest {
            hello: Some(broker.peers.hello(id)),
            phase: phase.into(),
            ..request.clone()
        };
        let failed = |error: anyhow::Error| ServiceError::Unavailable(format!("{error:#}"));
        if id == broker.config.node_id {
            return run_phase(broker, &request).await.map_err(failed);
        }
        let mut peer = broker.peers.client(id).map_err(|error| failed(error.into()))?;
        Ok(peer.take_cut(request).await?.into_inner())
    });
    let replies = replies.await.into_iter().map(|(id, reply)| match reply {
        Err(ServiceError::NoResponse) => bail!("broker {id}: the request timed out"),
        reply => reply.map_err(|error| anyhow!("broker {id}: {error}")),
    });
    replies.collect()
}

/// The partitions of a topic that this broker leads.
fn led(broker: &BrokerContext, image: &ClusterImage, topic: Option<TopicId>) -> Vec<TopicPartition> {
    let Some(topic) = topic.and_then(|id| image.topics.get(&id)) else {
        return Vec::new();
    };
    let led = topic
        .partitions
        .iter()
        .filter(|(_, known)| known.leader == Some(broker.config.node_id));
    led.map(|(&index, _)| TopicPartition::new(topic.id, index))
        .collect()
}

/// Carries out one phase of a cut on this broker.
pub async fn run_phase(broker: &BrokerContext, request: &RelayCutRequest) -> anyhow::Result<RelayCutReply> {
    let now = Instant::now();
    match request.phase() {
        CutPhase::Hold => {
            let image = broker
                .images
                .wait_for_offset(Offset(request.metadata_offset), now + DRAIN_TIMEOUT)
                .await;
            let image = image.ok().context("its metadata is behind")?;
            if !broker
                .commit_hold
                .begin(request.id, now + DRAIN_TIMEOUT, now + HOLD_TIMEOUT)
                .await
            {
                bail!("a transaction's commit markers are still being written");
            }
            for tp in led(broker, &image, image.topic_ids.get(TRANSACTION_STATE).copied()) {
                let resumed = broker.transactions.resumed_commits(tp.partition).await;
                let resumed = resumed.context("a transaction coordinator is loading")?;
                if resumed
                    .iter()
                    .any(|partitions| writes_to_tiered_topic(&image, partitions))
                {
                    bail!("a transaction coordinator is completing its predecessor's commit");
                }
            }
        }
        CutPhase::Collect => return collect(broker, request).await,
        CutPhase::Release => {
            let groups = broker.commit_hold.take_groups(request.id);
            ensure!(broker.commit_hold.release(request.id), "the cut took too long");
            if request.groups_after_release {
                return Ok(RelayCutReply {
                    groups: copy_offsets(groups.context("the groups were not collected")?).await?,
                    topics: Vec::new(),
                });
            }
        }
    }
    Ok(RelayCutReply::default())
}

async fn copy_offsets(groups: Vec<GroupsSnapshot>) -> anyhow::Result<Vec<GroupOffsetsBackup>> {
    let copy = move || groups.into_iter().map(GroupsSnapshot::into_backup).collect();
    Ok(tokio::task::spawn_blocking(copy).await?)
}

async fn collect(broker: &BrokerContext, request: &RelayCutRequest) -> anyhow::Result<RelayCutReply> {
    let (image, mut reply) = (broker.images.current(), RelayCutReply::default());
    let mut snapshots = Vec::new();
    for tp in led(broker, &image, image.topic_ids.get(CONSUMER_OFFSETS).copied()) {
        let groups = snapshot_groups(&broker.groups, &broker.replicas, &image, tp).await;
        snapshots.push(groups.context("a group coordinator is loading")?);
    }
    for (&id, topic) in &image.tiering.topics {
        // A partition that is left out fails the cut, if the cut covers its topic.
        let partitions = led(broker, &image, Some(id))
            .into_iter()
            .filter_map(|tp| position(broker, tp));
        reply.topics.push(TierCutTopic {
            directory: topic.directory.clone(),
            partitions: partitions.collect(),
        });
    }
    if request.groups_after_release {
        broker.commit_hold.keep_groups(request.id, snapshots);
    } else {
        reply.groups = copy_offsets(snapshots).await?;
    }
    Ok(reply)
}

/// Every commit marker is below the high watermark, because its commit has ended. A transaction that is open there and not at the
/// log end has therefore been aborted.
fn position(broker: &BrokerContext, tp: TopicPartition) -> Option<TierCutPartition> {
    let partition = broker.replicas.partition(tp).ok()?;
    let (high_watermark, _) = partition.latest(None, FetchIsolation::ReadUncommitted).ok()?;
    let (log, pointer) = (partition.leader_log()?.log, partition.tier_pointer()?);
    let open = log
        .open_transactions()
        .into_iter()
        .filter(|open| open.first_offset < high_watermark);
    let open = open.map(|open| TierOpenTransaction {
        producer_id: open.producer_id.get(),
        first_offset: open.first_offset.get(),
    });
    let markers_end = Some(log.markers_end(high_watermark))
        .filter(|&end| end > pointer.visible_start(log.log_start_offset()));
    Some(TierCutPartition {
        partition: tp.partition.get(),
        high_watermark: high_watermark.get(),
        markers_end: markers_end.map_or(0, Offset::get),
        tiered_end: if pointer.has_remote_records() {
            pointer.end().get()
        } else {
            0
        },
        open: open.collect(),
    })
}
