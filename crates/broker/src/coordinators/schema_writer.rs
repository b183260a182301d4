//! The schema registry's writer: creates `_schemas`, and appends one change at a time on the partition's leader.
//!
//! A change is decided on a snapshot that ends exactly at the log end offset, and is appended in the leader epoch in which
//! that offset was read. It therefore follows every record that an earlier leader may have acknowledged, so no id is
//! assigned twice.

use std::sync::Arc;
use std::time::Duration;

use metadata::configs::{SCHEMA_REGISTRY_KEY, SCHEMAS_TOPIC, is_registry_topic, node_keys, topic_keys};
use metadata::{ClusterImage, Topic};
use mirror::link::reversal::schema_id_floor;
use protocol::batch::{BatchBuilder, KeyValue};
use protocol::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};
use replication::{Acks, Partition, PartitionAppendError, ProduceAppendRequest, ReplicaManager};
use schema_worker::WorkerQueue;
use schemas::limits::RECORD_BYTES;
use schemas::rest::{self, RestRequest};
use schemas::{RegistryError, RegistryErrorCode, RegistryRecord};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use super::GroupCoordinatorDependencies;
use super::internal_topic::{InternalTopic, InternalTopicSpec};
use crate::control_plane::clock::ClusterClock;
use crate::control_plane::session::MetadataImageStore;
use crate::schema_cache::{RegistrySnapshot, SchemaCache, internal_error};

/// The delay before checking again whether the end of the log is committed.
const COMMIT_POLL: Duration = Duration::from_millis(20);
/// An upper bound on a record's framing within a batch, in bytes.
const RECORD_OVERHEAD: usize = 32;

/// Changes the schema registry while this broker leads `_schemas`.
#[derive(Debug)]
pub struct SchemaWriter {
    cache: Arc<SchemaCache>,
    images: MetadataImageStore,
    replicas: Arc<ReplicaManager>,
    clock: ClusterClock,
    topic: InternalTopic,
    /// Held from reading the log end offset until the change is committed or has failed.
    turn: Mutex<()>,
    /// The last topic and leader epoch in which the log was compared with its backup in the object store.
    pub(crate) compared: tokio::sync::watch::Sender<Option<(TopicId, LeaderEpoch)>>,
    /// The id floor of the last leader epoch in which a change could not wait for that comparison.
    uncompared_floor: parking_lot::Mutex<Option<(LeaderEpoch, i32)>>,
}

fn unchanged(why: impl std::fmt::Display) -> RegistryError {
    RegistryErrorCode::NoLeader.error(format!(
        "Nothing was changed, because {SCHEMAS_TOPIC} cannot be written now: {why}"
    ))
}

/// `_schemas`, if the registry may write to it.
fn writable_topic(image: &ClusterImage) -> Result<&Arc<Topic>, RegistryError> {
    let topic = image
        .topic(SCHEMAS_TOPIC)
        .ok_or_else(|| unchanged("this broker does not know the topic yet"))?;
    let why = if image.mirrors.unpromoted(topic.id).is_some()
        || image.mirrors.read_only_topics.contains(&topic.id)
    {
        "is mirrored, or read-only for a promotion. Use the other cluster's registry, or promote the link"
    } else if !is_registry_topic(image, &topic.name) {
        "may belong to another registry. Use that registry, or stop it and run `ottla schemas adopt`"
    } else {
        return Ok(topic);
    };
    Err(RegistryErrorCode::NotPermitted.error(format!(
        "This registry is read-only, because the topic {SCHEMAS_TOPIC} {why}."
    )))
}

/// How long a new leader's first change waits for the comparison with the backup.
const COMPARISON_WAIT: Duration = Duration::from_secs(3);
/// The number of ids that are left for schemas which only the backup may have. It is random, because another copy of the
/// cluster may skip from the same id. It stays below the margin that a mirror's failover leaves.
const UNCOMPARED_IDS: std::ops::Range<i32> = 10_000..90_000;

impl SchemaWriter {
    /// Creates the writer. `_schemas` gets the replication factor of the groups' offsets topic.
    pub fn new(cache: Arc<SchemaCache>, parts: &GroupCoordinatorDependencies) -> Self {
        let configs = [
            (topic_keys::CLEANUP_POLICY.name, "compact"),
            (topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE.name, "false"),
            (SCHEMA_REGISTRY_KEY, "true"),
        ];
        let spec = InternalTopicSpec {
            name: SCHEMAS_TOPIC,
            partitions: 1,
            replication_factor: parts.settings.topic_replication_factor,
            replication_factor_key: node_keys::OFFSETS_TOPIC_REPLICATION_FACTOR.name,
            configs: configs.map(|(key, value)| (key, value.to_owned())).into(),
        };
        Self {
            cache,
            images: parts.images.clone(),
            replicas: Arc::clone(&parts.replicas),
            clock: parts.clock.clone(),
            topic: InternalTopic::new(
                parts.images.clone(),
                parts.controller.clone(),
                spec,
                parts.started,
            ),
            turn: Mutex::default(),
            compared: tokio::sync::watch::Sender::new(None),
            uncompared_floor: parking_lot::Mutex::default(),
        }
    }

    /// The leader of `_schemas`. The topic is created if it does not exist.
    pub(crate) async fn locate(&self) -> Result<protocol::BrokerId, RegistryError> {
        let image = self.topic.ensure().await.map_err(|(_, why)| unchanged(why))?;
        let partition = writable_topic(&image)?.partitions.get(&PartitionIndex(0));
        partition
            .and_then(|partition| partition.leader)
            .ok_or_else(|| unchanged("it has no leader"))
    }

    /// Decides and commits an authorized change, and returns the body of its response.
    pub(crate) async fn change(
        self: Arc<Self>,
        request: Arc<RestRequest>,
        deadline: Instant,
    ) -> Result<Vec<u8>, RegistryError> {
        if let Some(epoch) = self.uncompared_epoch()
            && self
                .uncompared_floor
                .lock()
                .is_none_or(|(known, _)| known != epoch)
        {
            let mut compared = self.compared.subscribe();
            let comparison = compared.wait_for(|term| term.is_some_and(|(_, known)| known == epoch));
            let _ = tokio::time::timeout(COMPARISON_WAIT, comparison).await;
        }
        let caller_left = CancellationToken::new();
        let _cancel_on_drop = caller_left.clone().drop_guard();
        // A caller that goes away must not release the turn while an append is still queued.
        let changed = supervision::spawn_contained("schema change", async move {
            let turn = timeout_at(deadline, self.turn.lock()).await;
            let _turn = turn.map_err(|_| unchanged("earlier changes are still waiting"))?;
            let (partition, epoch, snapshot) = self.at_log_end(deadline).await?;
            let registry = snapshot
                .registry
                .with_id_floor(self.id_floor(epoch, snapshot.registry.highest_id_of_all()));
            let workers = &self.cache.workers;
            let planning = workers.run_on_account(
                WorkerQueue::Changes,
                workers.account_for_change(),
                move |runner| rest::plan_with(&registry, &request, &|_| true, runner),
            );
            let planned = caller_left.run_until_cancelled(planning).await;
            let planned = planned.ok_or_else(|| unchanged("the client has left"))??;
            self.append(&partition, epoch, &planned.records, deadline).await?;
            Ok(planned.into_bytes())
        });
        changed.await.map_err(internal_error)?
    }

    /// The current leader epoch, if an earlier leader's backup may have schemas that the log lacks.
    fn uncompared_epoch(&self) -> Option<LeaderEpoch> {
        let image = self.images.current();
        let topic = image.topic(SCHEMAS_TOPIC)?;
        let epoch = topic.partitions.get(&PartitionIndex(0))?.leader_epoch;
        let is_compared = *self.compared.borrow() == Some((topic.id, epoch));
        (image.tiering.state.owner.is_some() && epoch.get() > 0 && !is_compared).then_some(epoch)
    }

    /// The id above which new ones are assigned. The registry must work without the store, so it skips ids that may be in use.
    fn id_floor(&self, epoch: LeaderEpoch, highest_id: i32) -> i32 {
        let floor = schema_id_floor(epoch.get());
        if self.uncompared_epoch().is_none() {
            return floor;
        }
        let raised = floor
            .max(highest_id)
            .checked_add(rand::random_range(UNCOMPARED_IDS))
            .unwrap_or(floor);
        let mut kept = self.uncompared_floor.lock();
        kept.take_if(|(known, _)| *known != epoch);
        kept.get_or_insert((epoch, raised)).1
    }

    /// Appends records that the log has lost, provided that it still ends at `end`.
    pub(crate) async fn append_lost(
        &self,
        end: Offset,
        records: &[RegistryRecord],
        deadline: Instant,
    ) -> Result<(), RegistryError> {
        let _turn = self.turn.lock().await;
        let (partition, epoch, snapshot) = self.at_log_end(deadline).await?;
        if snapshot.position.map(|(_, offset)| offset) != Some(end) {
            return Err(unchanged("it has changed meanwhile"));
        }
        self.append(&partition, epoch, records, deadline).await
    }

    /// Waits until the whole log is committed and applied.
    async fn at_log_end(
        &self,
        deadline: Instant,
    ) -> Result<(Arc<Partition>, LeaderEpoch, Arc<RegistrySnapshot>), RegistryError> {
        loop {
            let topic_id = writable_topic(&self.images.current())?.id;
            let partition = self
                .replicas
                .partition(TopicPartition::new(topic_id, PartitionIndex(0)))
                .map_err(unchanged)?;
            partition.check_produce(Acks::All).map_err(unchanged)?;
            partition.check_room().map_err(unchanged)?;
            let leading = partition.leading().map_err(unchanged)?;
            let snapshot = self.cache.current(deadline).await?;
            if snapshot.position == Some((topic_id, leading.log_end)) {
                return Ok((partition, leading.leader_epoch, snapshot));
            }
            if Instant::now() + COMMIT_POLL >= deadline {
                return Err(unchanged("its last records are not committed yet"));
            }
            sleep(COMMIT_POLL).await;
        }
    }

    /// Appends the records. Only the tombstones of a large subject need several batches, and any prefix of those is a
    /// valid state.
    async fn append(
        &self,
        partition: &Partition,
        epoch: LeaderEpoch,
        records: &[RegistryRecord],
        deadline: Instant,
    ) -> Result<(), RegistryError> {
        let uncertain = |error: PartitionAppendError| {
            RegistryErrorCode::Timeout.error(format!("The change may or may not take effect: {error}"))
        };
        let mut bytes = 0;
        let size = |record: &RegistryRecord| {
            RECORD_OVERHEAD + record.key.len() + record.value.as_ref().map_or(0, Vec::len)
        };
        let batches = records.chunk_by(|record, next| {
            bytes += size(record);
            let fits = bytes + size(next) <= RECORD_BYTES;
            bytes *= usize::from(fits);
            fits
        });
        for batch in batches.collect::<Vec<_>>() {
            let pairs: Vec<KeyValue<'_>> = batch
                .iter()
                .map(|record| (Some(&record.key[..]), record.value.as_deref()))
                .collect();
            let now_ms = self.clock.stamp_ms();
            let builder = BatchBuilder {
                base_timestamp: now_ms,
                max_timestamp: now_ms,
                ..BatchBuilder::default()
            };
            let mut pending = partition.append(ProduceAppendRequest {
                batches: builder.build_records(&pairs).into(),
                acks: Acks::All,
                leader_epoch: Some(epoch),
                log_append_time: None,
            });
            pending.appended().await.map_err(uncertain)?;
            pending.committed(deadline).await.map_err(uncertain)?;
        }
        Ok(())
    }
}
