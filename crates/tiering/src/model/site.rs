//! A whole cluster of one broker and one topic, of which several share the model's store.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use metadata::configs::NodeDefaults;
use metadata::tiering::{self, TierPointer};
use metadata::{BrokerRegistration, ClusterImage, ConfigResource, MetadataLogIdentity, mirrors, records};
use parking_lot::Mutex;
use protocol::grpc::v1::tiering_change::Change;
use protocol::grpc::v1::{
    InheritedTierDirectory, MetadataRecord, RelayCutReply, RestoreTieredTopic, TierCut, TierCutPartition,
    TierCutTopic, TierOpenTransaction,
};
use protocol::{
    BrokerEpoch, ErrorCode, IncarnationId, LeaderEpoch, LineageId, Offset, PartitionIndex, TopicId,
    TopicName, TopicPartition,
};
use storage::format::TransactionIndexEntry;
use storage::{ProducerState, SegmentSpan};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::faulty::FaultyBucket;
use super::log::ProducedRecords;
use super::world::{DELETE_DELAY, LEADER, World, registration};
use crate::archiver::PartitionArchiver;
use crate::backup::{Backups, assemble_cut, covered_topics};
use crate::context::{ObjectSizes, RemoteStore, TaskError, TierContext};
use crate::housekeeping::{Purger, StoreCheck};
use crate::leader_log::{LeaderLog, LeaderPosition};
use crate::ownership::Renewal;
use crate::plan::Urgency;
use crate::{CommitError, TierController};

pub(super) const TOPIC: &str = "ledger";
pub(super) const PARTITIONS: [usize; 2] = [0, 1];
pub(super) const INTERVAL: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, Default)]
pub(super) struct Replica {
    /// The partition's history, including the records that are evicted.
    pub(super) records: ProducedRecords,
    pub(super) start: Offset,
}

/// Everything on a cluster's disks. A clone is a snapshot.
#[derive(Clone, Debug)]
pub(super) struct Disks {
    pub(super) image: Arc<ClusterImage>,
    pub(super) topic: TopicId,
    pub(super) replicas: [Replica; 2],
    /// Whether the replicas have compared their logs with the pointers.
    pub(super) is_leading: bool,
}

impl Disks {
    /// A new cluster without topics. Its ids decide the order of listings and the times of sweeps, so they come from the seed.
    pub(super) fn formatted(world: &World) -> Self {
        let id = || u128::from(world.below(u64::MAX)).to_be_bytes();
        let mut image = ClusterImage::default();
        image.lineage = Some(MetadataLogIdentity {
            id: LineageId::from_slice(&id()).unwrap(),
            since: Offset::ZERO,
        });
        let mut disks = Self {
            image: Arc::new(image),
            topic: TopicId::from_slice(&id()).unwrap(),
            replicas: Default::default(),
            is_leading: false,
        };
        for (key, duration) in [
            ("remote.log.manager.task.interval.ms", INTERVAL),
            ("ottla.tier.delete.delay.ms", DELETE_DELAY),
        ] {
            let value = duration.as_millis().to_string();
            disks.commit(&[records::config_record(
                &ConfigResource::ClusterDefault,
                key,
                Some(&value),
            )]);
        }
        disks.move_to("first:1");
        disks
    }

    pub(super) fn move_to(&mut self, address: &str) {
        let broker = BrokerRegistration {
            id: LEADER,
            epoch: BrokerEpoch(1),
            incarnation: IncarnationId::random(),
            endpoints: Vec::new(),
            internal_address: address.to_owned(),
            rack: None,
            log_dirs: Vec::new(),
            fenced: false,
            in_controlled_shutdown: false,
            version: String::new(),
        };
        Arc::make_mut(&mut self.image)
            .brokers
            .insert(LEADER, Arc::new(broker));
    }

    pub(super) fn commit(&mut self, made: &[MetadataRecord]) {
        let mut image = self.image.speculate(made).unwrap();
        image.offset = Some(image.offset.map_or(Offset::ZERO, Offset::next));
        self.image = Arc::new(image);
    }

    pub(super) fn tp(&self, index: usize) -> TopicPartition {
        TopicPartition::new(self.topic, PartitionIndex(index as i32))
    }

    pub(super) fn pointer(&self, index: usize) -> TierPointer {
        self.image.tiering.pointer(self.tp(index)).unwrap_or_default()
    }

    pub(super) fn epoch(&self, index: usize) -> LeaderEpoch {
        self.image
            .partition(self.tp(index))
            .map_or(LeaderEpoch(-1), |partition| partition.leader_epoch)
    }

    /// Creates the topic, with the directories and manifests in `restored`.
    pub(super) fn create_topic(&mut self, configs: &[(&str, &str)], restored: &RestoreTieredTopic) {
        let name = TopicName::new(TOPIC).unwrap();
        let mut made = vec![records::topic_record(self.topic, &name)];
        made.extend(PARTITIONS.map(|index| records::partition_record(self.tp(index), &registration())));
        let resource = ConfigResource::Topic(name);
        made.extend(
            configs
                .iter()
                .map(|&(key, value)| records::config_record(&resource, key, Some(value))),
        );
        let inherited = restored.directories.iter().cloned();
        let inherited: Vec<_> = inherited
            .map(|directory| InheritedTierDirectory {
                directory,
                owned: false,
            })
            .collect();
        made.push(tiering::topic_record(
            self.topic,
            &self.image.new_tier_directory(self.topic),
            &inherited,
        ));
        for (&index, manifest) in &restored.manifests {
            let tp = self.tp(index as usize);
            made.push(mirrors::leader_epoch_record(
                tp,
                LeaderEpoch(manifest.end_epoch.max(0) + 1),
            ));
            made.push(tiering::pointer_record(
                tp,
                Offset(manifest.log_start_offset),
                Some(manifest),
            ));
        }
        self.commit(&made);
    }

    fn decide(&self, change: &Change) -> Result<Vec<MetadataRecord>, String> {
        Ok(match change {
            Change::Commit(commit) => {
                tiering::commit_records(&self.image, LEADER, commit).map_err(|error| error.to_string())?
            }
            Change::State(change) => tiering::state_records(&self.image, LEADER, change)?,
            Change::RegisterStore(change) => vec![tiering::store_record(&change.id)],
            Change::AdvancePurge(purge) => vec![tiering::purge_record(&purge.directory, purge.state())],
            Change::AdoptTopic(_) => {
                let topic = &self.image.tiering.topics[&self.topic];
                let inherited = topic.inherited.iter().cloned();
                let owned: Vec<_> = inherited
                    .map(|inherited| InheritedTierDirectory {
                        owned: true,
                        ..inherited
                    })
                    .collect();
                vec![tiering::topic_record(self.topic, &topic.directory, &owned)]
            }
            Change::CreateTable(_)
            | Change::CommitTable(_)
            | Change::DeleteTable(_)
            | Change::HoldTables(_)
            | Change::RememberErasures(_) => {
                unreachable!("the topic has no table")
            }
            Change::LostSettings(_) => unreachable!("the operator changes no settings"),
            Change::RestoreTopic(_) => unreachable!("the operator creates restored topics"),
        })
    }

    /// The operator writes all markers of a transaction at once, so any moment is a cut.
    fn cut(&self) -> Option<TierCut> {
        let directory = self
            .image
            .tiering
            .topics
            .get(&self.topic)
            .filter(|_| self.is_leading)?
            .directory
            .clone();
        let partitions = PARTITIONS.map(|index| {
            let (records, pointer) = (&self.replicas[index].records, self.pointer(index));
            let open = records
                .producers()
                .open_transactions()
                .map(|open| TierOpenTransaction {
                    producer_id: open.producer_id.get(),
                    first_offset: open.first_offset.get(),
                });
            let mut open: Vec<_> = open.collect();
            open.sort_unstable_by_key(|open| open.first_offset);
            let markers_end =
                Some(records.producers().markers_end(records.end())).filter(|&end| end > pointer.log_start);
            TierCutPartition {
                partition: index as i32,
                high_watermark: records.end().get(),
                markers_end: markers_end.map_or(0, Offset::get),
                tiered_end: if pointer.has_remote_records() {
                    pointer.end().get()
                } else {
                    0
                },
                open,
            }
        });
        let part = RelayCutReply {
            topics: vec![TierCutTopic {
                directory,
                partitions: partitions.into(),
            }],
            groups: Vec::new(),
        };
        assemble_cut(
            &self.image,
            &covered_topics(&self.image, &NodeDefaults::default()),
            vec![part],
        )
        .ok()
    }
}

impl TierController for Mutex<Disks> {
    fn image(&self) -> Arc<ClusterImage> {
        Arc::clone(&self.lock().image)
    }

    fn alter(&self, change: Change) -> BoxFuture<'static, Result<(), CommitError>> {
        let mut disks = self.lock();
        let result = disks.decide(&change).map(|made| disks.commit(&made));
        let code = ErrorCode::PolicyViolation;
        std::future::ready(result.map_err(|message| CommitError::Rejected { code, message })).boxed()
    }
}

/// One partition's log.
pub(super) struct SiteLog(pub(super) Arc<Mutex<Disks>>, pub(super) usize);

impl LeaderLog for SiteLog {
    fn position(&self) -> Option<LeaderPosition> {
        let disks = self.0.lock();
        let Replica { records, start } = &disks.replicas[self.1];
        disks.is_leading.then(|| LeaderPosition {
            epoch: disks.epoch(self.1),
            start: *start,
            stable: records.stable().max(*start),
            high_watermark: records.end(),
            end: records.end(),
            lacks_room: false,
            held_from: Offset(i64::MAX),
        })
    }

    /// The uploaded batches are a segment each, and the rest is the active segment.
    async fn segments(&self) -> Result<Vec<(SegmentSpan, i64)>, TaskError> {
        let disks = self.0.lock();
        let (Replica { records, start }, uploaded) = (&disks.replicas[self.1], disks.pointer(self.1).end());
        let segments = records
            .within(*start..records.end())
            .chunk_by(|(header, _), _| header.base_offset >= uploaded);
        let spans = segments.map(|batches| {
            let (last, bytes) = (
                batches[batches.len() - 1].0,
                batches.iter().map(|(header, _)| header.size as u64).sum(),
            );
            (
                SegmentSpan {
                    base: batches[0].0.base_offset,
                    end: last.next_offset(),
                    bytes,
                },
                last.max_timestamp,
            )
        });
        Ok(spans.collect())
    }

    async fn read(&self, range: Range<Offset>) -> Result<Bytes, TaskError> {
        let disks = self.0.lock();
        let replica = &disks.replicas[self.1];
        assert!(range.start >= replica.start, "evicted records are read");
        Ok(replica
            .records
            .within(range)
            .iter()
            .take(2)
            .flat_map(|(_, bytes)| bytes.to_vec())
            .collect())
    }

    async fn transactions(
        &self,
        range: Range<Offset>,
    ) -> Result<(Vec<TransactionIndexEntry>, ProducerState), TaskError> {
        Ok(self.0.lock().replicas[self.1].records.transactions(range))
    }

    async fn evict_below(&self, offset: Offset) -> Result<(), TaskError> {
        let mut disks = self.0.lock();
        disks.replicas[self.1].start = offset.max(disks.replicas[self.1].start);
        Ok(())
    }
}

/// A running cluster.
pub(super) struct Site {
    pub(super) disks: Arc<Mutex<Disks>>,
    pub(super) tier: Arc<TierContext>,
    tasks: Vec<JoinHandle<()>>,
}

pub(super) async fn check_store(tier: &TierContext, check: &mut StoreCheck) {
    let store = tier.configured_store().unwrap();
    let result = check.run(tier, store, (LEADER, "the store")).await;
    *store.verified_id.lock() = result;
}

impl Site {
    /// A cluster whose background tasks do not run.
    pub(super) fn idle(world: &World, disks: Disks, sizes: ObjectSizes) -> Self {
        let disks = Arc::new(Mutex::new(disks));
        let tier = TierContext {
            controller: disks.clone(),
            clock: Arc::new(world.clone()),
            node: NodeDefaults::default(),
            store: Some(RemoteStore::new(
                Arc::new(FaultyBucket(world.clone())),
                16 << 20,
                Handle::current(),
            )),
            sizes,
        };
        Self {
            disks,
            tier: Arc::new(tier),
            tasks: Vec::new(),
        }
    }

    /// Failures of the tasks are expected, and their next runs must cope with them.
    pub(super) fn start(world: &World, disks: Disks) -> Self {
        let sizes = ObjectSizes {
            segment_bytes: 600,
            part_bytes: 1 << 20,
            block_bytes: 300,
            page_segments: 3,
        };
        let mut site = Self::idle(world, disks, sizes);
        let tier = Arc::clone(&site.tier);
        site.tasks.push(tokio::spawn(async move {
            let (mut check, mut renewal) = (StoreCheck::default(), Renewal::default());
            loop {
                check_store(&tier, &mut check).await;
                let _ = renewal.run(&tier).await;
                sleep(INTERVAL).await;
            }
        }));
        let (tier, disks) = (Arc::clone(&site.tier), Arc::clone(&site.disks));
        site.tasks.push(tokio::spawn(async move {
            let mut purger = Purger::default();
            loop {
                sleep(INTERVAL).await;
                let cut = disks.lock().cut();
                if let Some(cut) = cut {
                    let _ = Backups(&tier).write_cut(cut).await;
                }
                let _ = purger.run(&tier, DELETE_DELAY).await;
            }
        }));
        for index in PARTITIONS {
            let (tier, world, log) = (
                Arc::clone(&site.tier),
                world.clone(),
                SiteLog(Arc::clone(&site.disks), index),
            );
            let mut archiver = PartitionArchiver::new(site.disks.lock().tp(index));
            site.tasks.push(tokio::spawn(async move {
                loop {
                    sleep(INTERVAL).await;
                    let _ = archiver
                        .run(
                            &tier,
                            &log,
                            Urgency {
                                flush: world.chance(40),
                                low_space: false,
                            },
                        )
                        .await;
                }
            }));
        }
        site
    }

    pub(super) fn snapshot(&self) -> Disks {
        self.disks.lock().clone()
    }

    /// Kills the cluster, and returns its disks.
    pub(super) async fn stop(&mut self) -> Disks {
        for task in self.tasks.drain(..) {
            super::end(task).await;
        }
        self.snapshot()
    }
}
