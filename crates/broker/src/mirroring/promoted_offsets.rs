//! Checks that the source's offsets in promoted topics still refer to this cluster's records.
//!
//! No fetcher compares those logs any more, and a restored source has other records at the same offsets. An offset is
//! therefore copied only if the record before it is equal in both clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use futures::StreamExt as _;
use kafka_client::{ClusterMetadata, FetchLimits, FetchPosition, NamedPartition};
use mirror::link::groups::GroupOffsetPlanner;
use mirror::verify::{ClusterSide, TailComparison, TailOutcome};
use protocol::grpc::v1::{
    ImportedGroup, ImportedOffset, IsolationLevel, RelayPartitionRead, RelayReadRequest,
};
use protocol::{ErrorCode, Offset, TopicName, TopicPartition};
use replication::{ClientReadRequest, FetchIsolation, PartitionReadError};
use tokio::time::timeout;

use super::sync::LinkSync;

const CONCURRENCY: usize = 8;
/// The timeout for a read in this cluster. A read from the source fails only when it stops advancing.
const OWN_READ_TIMEOUT: Duration = Duration::from_secs(10);
const ONE_BATCH: FetchLimits = FetchLimits {
    max_wait: Duration::ZERO,
    min_bytes: 0,
    max_bytes: 1,
    partition_max_bytes: 1,
};

/// The position of an offset that needs the check.
fn promoted_position(new: &ImportedOffset) -> Option<(NamedPartition, Offset)> {
    new.source.filter(|source| source.promoted && new.offset > 0)?;
    let topic = TopicName::new(new.topic.as_str()).ok()?;
    Some((NamedPartition::new(&topic, new.partition), Offset(new.offset)))
}

impl LinkSync<'_> {
    /// Removes the offsets that fail the check from `imports`, and returns a warning for each of their groups.
    pub(super) async fn check_promoted_offsets(
        &self,
        planner: &mut GroupOffsetPlanner,
        source: &ClusterMetadata,
        imports: &mut [ImportedGroup],
    ) -> Vec<String> {
        let mut unchecked = BTreeSet::new();
        for import in &*imports {
            let checked = planner.checked_offsets(&import.group_id);
            let positions = import.offsets.iter().filter_map(promoted_position);
            unchecked.extend(positions.filter(|(name, offset)| checked.get(name) != Some(offset)));
        }
        let mut comparisons = Vec::new();
        for (name, offset) in unchecked {
            comparisons.push(async move {
                let result = self.compare_record_before(source, &name, offset).await;
                ((name, offset), result)
            });
        }
        let results: BTreeMap<_, _> = futures::stream::iter(comparisons)
            .buffer_unordered(CONCURRENCY)
            .collect()
            .await;
        let mut warnings = Vec::new();
        for ImportedGroup {
            group_id, offsets, ..
        } in imports
        {
            let (checked, mut warning) = (planner.checked_offsets(group_id), None);
            offsets.retain(|new| {
                let Some(position) = promoted_position(new) else {
                    return true;
                };
                if let Some(Err(why)) = results.get(&position) {
                    warning = Some(format!(
                        "group {group_id:?}: its offset in {} is not copied: {why}",
                        position.0
                    ));
                    return false;
                }
                checked.insert(position.0, position.1);
                true
            });
            warnings.extend(warning);
        }
        warnings
    }

    async fn compare_record_before(
        &self,
        source: &ClusterMetadata,
        name: &NamedPartition,
        end: Offset,
    ) -> anyhow::Result<()> {
        let last = Offset(end.0 - 1);
        let mut comparison = TailComparison::new(last..end, last);
        loop {
            let (side, from) = match comparison.next_read() {
                ControlFlow::Continue(read) => read,
                ControlFlow::Break(TailOutcome::Equal(_) | TailOutcome::NothingInCommon) => return Ok(()),
                ControlFlow::Break(TailOutcome::Failed(why)) => bail!(why),
                ControlFlow::Break(TailOutcome::Different(offset)) => {
                    bail!(
                        "the source has another record at offset {offset}, as after a restore; move the group here"
                    )
                }
            };
            let batches = match side {
                ClusterSide::Source => self.read_source_batch(source, name, from).await?,
                ClusterSide::Target => timeout(OWN_READ_TIMEOUT, self.read_own_batch(name, from)).await??,
            };
            comparison.on_read(side, batches);
        }
    }

    /// Returns no bytes if the record has been deleted.
    async fn read_source_batch(
        &self,
        source: &ClusterMetadata,
        name: &NamedPartition,
        offset: Offset,
    ) -> anyhow::Result<Bytes> {
        let topic = source
            .topics
            .get(&name.topic)
            .and_then(|topic| topic.as_ref().ok());
        let topic = topic.context("the source does not list the topic")?;
        let leader = topic
            .partitions
            .get(usize::try_from(name.partition.get())?)
            .and_then(|partition| partition.leader);
        let leader = leader.context("the partition has no leader at the source")?;
        let position = FetchPosition {
            partition: name.clone(),
            topic_id: topic.id,
            offset,
            current_leader_epoch: None,
            last_fetched_epoch: None,
        };
        let fetched = self.client.fetch(leader, &[position], ONE_BATCH).await?.pop();
        match fetched
            .context("the source's response omits the partition")?
            .result
        {
            Ok(records) => {
                ensure!(
                    !records.batches.is_empty(),
                    "the source returns no record at offset {offset}"
                );
                Ok(records.batches)
            }
            Err(error) if error.is(ErrorCode::OffsetOutOfRange) => Ok(Bytes::new()),
            Err(error) => bail!("cannot read the source's record at offset {offset}: {error}"),
        }
    }

    /// Returns no bytes if the record has been deleted.
    async fn read_own_batch(&self, name: &NamedPartition, from: Offset) -> anyhow::Result<Bytes> {
        let (broker, image) = (&self.manager.broker, self.manager.image());
        let topic = image
            .topic(name.topic.as_str())
            .context("the topic was deleted here")?;
        let tp = TopicPartition::new(topic.id, name.partition);
        let leader = image
            .partition(tp)
            .and_then(|partition| partition.leader)
            .context("the partition has no leader here")?;
        let read = if leader == broker.node_id {
            let replica = broker.replicas.partition(tp).map_err(anyhow::Error::msg)?;
            let request = ClientReadRequest {
                from,
                max_bytes: 1,
                min_one_batch: true,
                isolation: FetchIsolation::ReadUncommitted,
                current_leader_epoch: None,
                last_fetched_epoch: None,
                from_follower_ok: false,
            };
            replica
                .read(request)
                .await
                .map(|found| found.records)
                .map_err(PartitionReadError::code)
        } else {
            let request = RelayReadRequest {
                hello: Some(broker.peers.hello(leader)),
                partitions: vec![RelayPartitionRead {
                    topic_id: topic.id.to_vec().into(),
                    partition: tp.partition.get(),
                    from: from.get(),
                    last_epoch: -1,
                }],
                isolation: IsolationLevel::ReadUncommitted.into(),
                max_bytes: 1,
                wait_ms: 0,
            };
            let mut peer = broker.peers.client(leader)?;
            let reply = peer.read(request).await?.into_inner().partitions.pop();
            let reply = reply.context("the leader's response omits the partition")?;
            match ErrorCode::from_code(i16::try_from(reply.error)?) {
                Some(ErrorCode::None) => Ok(reply.batches),
                error => Err(error.unwrap_or(ErrorCode::UnknownServerError)),
            }
        };
        match read {
            Ok(batches) => {
                ensure!(
                    !batches.is_empty(),
                    "this cluster returns no record at offset {from} yet"
                );
                Ok(batches)
            }
            Err(ErrorCode::OffsetOutOfRange) => Ok(Bytes::new()),
            Err(error) => bail!("cannot read this cluster's record at offset {from}: {error}"),
        }
    }
}
