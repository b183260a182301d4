//! What each log directory remembers of the broker's dealings with the controllers: the epoch under which it was
//! last in use, and how far the metadata was applied. It is noted, durably, before replicas act on it.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use metadata::ClusterImage;
use metadata::delta::ImageDelta;
use parking_lot::Mutex;
use protocol::grpc::v1::DirectoryRuns;
use protocol::{BrokerEpoch, BrokerId, DirectoryId, IncarnationId, TopicPartition};
use storage::{LogManager, NamedDirectory};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::{error, warn};

use super::directory_runs;
use crate::controller_client::VoterNotes;
use crate::session::{LastMetadata, MetadataNotes};

/// How often the place in the metadata log is noted where nothing depends on it.
const NOTE_EVERY: Duration = Duration::from_secs(1);

/// The memory of all log directories that can be used.
#[derive(Debug)]
pub(super) struct DirectoryMemory {
    logs: Arc<LogManager>,
    paths: Vec<PathBuf>,
    directories: Vec<Remembered>,
    metadata: Arc<MetadataNotes>,
    voters: Arc<VoterNotes>,
    epoch: Mutex<Option<BrokerEpoch>>,
}

#[derive(Debug)]
struct Remembered {
    id: DirectoryId,
    epoch: Option<BrokerEpoch>,
    /// `None`: this run could not leave its own id.
    runs: Option<DirectoryRuns>,
}

impl DirectoryMemory {
    /// Reads it, and leaves this run's id. `epochs` are those of [`LogManager::directories`]. Blocking.
    pub(super) fn read(
        log_dirs: &[PathBuf],
        logs: Arc<LogManager>,
        epochs: &[Option<BrokerEpoch>],
        incarnation: IncarnationId,
    ) -> Self {
        let online = |path: &PathBuf| match logs.directory_at(path) {
            NamedDirectory::Online(id) => Some((path.clone(), id)),
            _ => None,
        };
        let (paths, ids): (Vec<PathBuf>, Vec<DirectoryId>) = log_dirs.iter().filter_map(online).unzip();
        let metadata = Arc::new(MetadataNotes::read(&paths));
        let voters = Arc::new(VoterNotes::read(&paths));
        let runs = directory_runs::leave(&paths, incarnation)
            .inspect_err(|error| warn!(%error, "a log directory from a backup may not be known as one"));
        let runs = runs.map_or_else(
            |_| vec![None; ids.len()],
            |runs| runs.into_iter().map(Some).collect(),
        );
        let known: Vec<_> = logs.directories().into_iter().zip(epochs).collect();
        let epoch_of = |id| {
            known
                .iter()
                .find(|(known, _)| *known == id)
                .and_then(|(_, epoch)| **epoch)
        };
        let remembered = ids.into_iter().zip(runs).map(|(id, runs)| Remembered {
            id,
            epoch: epoch_of(id),
            runs,
        });
        Self {
            directories: remembered.collect(),
            logs,
            paths,
            metadata,
            voters,
            epoch: Mutex::default(),
        }
    }

    /// The epochs that these directories were last used under; none where some run may be unknown to one of them.
    pub(super) fn epochs_of(&self, ids: &[DirectoryId]) -> Vec<Option<BrokerEpoch>> {
        let told = self.of(ids);
        let told = told.map(|found| found.iter().map(|directory| directory.epoch).collect());
        told.unwrap_or_default()
    }

    /// The runs that may have registered the broker since.
    pub(super) fn runs_of(&self, ids: &[DirectoryId]) -> Vec<DirectoryRuns> {
        let told = self.of(ids);
        let told = told.map(|found| {
            found
                .iter()
                .filter_map(|directory| directory.runs.clone())
                .collect()
        });
        told.unwrap_or_default()
    }

    fn of(&self, ids: &[DirectoryId]) -> Option<Vec<&Remembered>> {
        let find = |id: &DirectoryId| {
            let mut known = self.directories.iter();
            known.find(|directory| directory.id == *id && directory.runs.is_some())
        };
        ids.iter().map(find).collect()
    }

    /// What was applied of the metadata.
    pub(super) fn metadata(&self) -> &Arc<MetadataNotes> {
        &self.metadata
    }

    /// Who votes on the metadata.
    pub(super) fn voters(&self) -> &Arc<VoterNotes> {
        &self.voters
    }

    /// To be called before the replicas of `broker` go from `older` to `newer` under `epoch`: what they might delete
    /// or cut must not be asked for again by metadata that is older.
    pub(super) async fn note(
        self: &Arc<Self>,
        broker: BrokerId,
        (older, newer): (&ClusterImage, &ClusterImage),
        epoch: BrokerEpoch,
    ) {
        let is_new_epoch = *self.epoch.lock() != Some(epoch);
        let applied = LastMetadata::of(newer).filter(|_| is_new_epoch || may_destroy(broker, older, newer));
        if !is_new_epoch && applied.is_none() {
            return;
        }
        let waiting = if is_new_epoch {
            waiting_for_disks(broker, newer, &self.logs.directories())
        } else {
            0
        };
        if waiting > 0 {
            warn!(
                partitions = waiting,
                "partitions stay without a leader: their last copy is in a log directory that is not here, or only as it \
                 was in the past; check log.dirs, mounts and restored folders, or, if it is gone for good, give it up \
                 with `ottla partitions recover`"
            );
        }
        let memory = Arc::clone(self);
        let noted = tokio::task::spawn_blocking(move || {
            if let Some(applied) = applied {
                memory.metadata.note(applied);
            }
            if is_new_epoch {
                memory.note_epoch(epoch);
            }
        });
        if let Err(error) = noted.await {
            error!(%error, "what the controllers said was not noted");
        }
    }

    fn note_epoch(&self, epoch: BrokerEpoch) {
        match self.logs.note_broker_epoch(epoch) {
            Ok(()) => {
                directory_runs::settle(&self.paths, epoch);
                *self.epoch.lock() = Some(epoch);
            }
            // A failing disk: its directory is offline by now. Tried again with the next image.
            Err(error) => warn!(%error, %epoch, "the broker epoch was not noted in every log directory"),
        }
    }

    /// Notes now and then how far the metadata is applied, until told to stop.
    pub(super) async fn keep_up(
        self: Arc<Self>,
        mut images: watch::Receiver<Arc<ClusterImage>>,
        stop: CancellationToken,
    ) {
        let follow = async {
            while images.changed().await.is_ok() {
                let applied = LastMetadata::of(&images.borrow_and_update());
                let metadata = Arc::clone(&self.metadata);
                let noted = tokio::task::spawn_blocking(move || {
                    if let Some(applied) = applied {
                        metadata.note(applied);
                    }
                });
                if noted.await.is_err() {
                    return;
                }
                tokio::time::sleep(NOTE_EVERY).await;
            }
        };
        stop.run_until_cancelled(follow).await;
    }
}

/// How many partitions nobody can lead because a directory of this broker is missing.
fn waiting_for_disks(broker: BrokerId, image: &ClusterImage, directories: &[DirectoryId]) -> usize {
    let held = image.partitions_by_broker.get(&broker).into_iter().flatten();
    let is_waiting = |tp: &&TopicPartition| {
        image.partition(**tp).is_some_and(|partition| {
            let home = partition.directory_of(broker).unwrap_or(DirectoryId::ZERO);
            let is_missing = !home.is_zero() && !directories.contains(&home);
            is_missing && partition.leader.is_none() && partition.elr.contains(&broker)
        })
    };
    held.filter(is_waiting).count()
}

/// Whether the newer image may have the broker delete a replica, cut one to another leader's log, or keep less than
/// before.
fn may_destroy(broker: BrokerId, older: &ClusterImage, newer: &ClusterImage) -> bool {
    let delta = ImageDelta::between(older, newer);
    let holds = |image: &ClusterImage, tp| {
        let partition = image.partition(tp);
        partition.is_some_and(|partition| partition.replicas.contains(&broker))
    };
    !delta.removed_topics.is_empty()
        || !delta.changed_configs.is_empty()
        || delta.changed_partitions().any(|(tp, partition)| {
            let leads = partition.leader == Some(broker);
            let same_leader = older
                .partition(tp)
                .is_some_and(|old| old.leader_epoch == partition.leader_epoch);
            let (held, holds) = (holds(older, tp), holds(newer, tp));
            (held && !holds) || (holds && !leads && !same_leader)
        })
}

#[cfg(test)]
mod tests {
    use metadata::records;
    use protocol::grpc::v1::metadata_record::Record;
    use protocol::grpc::v1::{BrokerIds, PartitionChangeRecord, PartitionRecord, RemoveTopicRecord};
    use protocol::{TopicId, TopicName};

    use super::*;

    fn led_by(leader: i32) -> Record {
        Record::PartitionChange(PartitionChangeRecord {
            topic_id: TopicId::ZERO.to_vec().into(),
            leader: Some(leader),
            bump_leader_epoch: true,
            ..PartitionChangeRecord::default()
        })
    }

    #[test]
    fn only_what_may_destroy_data_has_to_wait_for_the_disk() {
        let partition = Record::Partition(PartitionRecord {
            topic_id: TopicId::ZERO.to_vec().into(),
            replicas: vec![1, 2],
            isr: vec![1, 2],
            leader: 1,
            directories: vec![DirectoryId::ZERO.to_vec().into(); 2],
            ..PartitionRecord::default()
        });
        let topic = records::topic_record(TopicId::ZERO, &TopicName::new("t").unwrap());
        let empty = ClusterImage::default();
        let image = empty.speculate(&[topic, records::record(partition)]).unwrap();
        let change = |record| image.speculate(&[records::record(record)]).unwrap();
        let destroys = |broker, newer: &ClusterImage| may_destroy(BrokerId(broker), &image, newer);

        let other_leader = change(led_by(2));
        assert!(destroys(1, &other_leader), "it may have to cut its log");
        assert!(!destroys(2, &other_leader) && !destroys(3, &other_leader));
        let smaller_isr = change(Record::PartitionChange(PartitionChangeRecord {
            topic_id: TopicId::ZERO.to_vec().into(),
            isr: Some(BrokerIds { ids: vec![1] }),
            ..PartitionChangeRecord::default()
        }));
        assert!(!destroys(2, &smaller_isr));
        let removed = change(Record::RemoveTopic(RemoveTopicRecord {
            topic_id: TopicId::ZERO.to_vec().into(),
        }));
        assert!(destroys(1, &removed));
        assert!(
            may_destroy(BrokerId(2), &empty, &image),
            "all is new after a start"
        );
    }
}
