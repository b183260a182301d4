//! Topics that are created, extended, deleted and re-created while transactions write to them, and a coordinator's broker
//! whose metadata lags behind all that.

use std::sync::Arc;

use coordinator::transaction::TransactionPartitions;
use metadata::{ClusterImage, PartitionRegistration, records};
use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::{MetadataRecord, RemoveTopicRecord};
use protocol::{
    BrokerId, DirectoryId, LeaderEpoch, PartitionEpoch, PartitionIndex, TopicId, TopicName, TopicPartition,
};
use uuid::Uuid;

use super::Fault;
use super::client::Place;
use super::known_partitions::has_all_partitions;
use super::log::Log;
use super::pending::MetadataRefreshId;
use super::world::{Event, World};

/// When topic changes end. This is later than the other faults, because few transactions complete during a metadata lag
/// while messages are being lost.
const CHANGES_END_MS: u64 = 25_000;

/// A partition of a topic that is created and deleted during the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Transient {
    /// A re-created topic has its predecessor's name, and an id of its own.
    name: usize,
    id: usize,
    partition: i32,
}

impl Transient {
    pub(super) fn topic(self) -> TopicName {
        TopicName::new(&format!("transient-{}", self.name)).expect("a topic's name")
    }

    pub(super) fn tp(self) -> TopicPartition {
        let id = TopicId(Uuid::from_u128(self.id as u128 + 1));
        TopicPartition::new(id, PartitionIndex(self.partition))
    }
}

/// The metadata log.
#[derive(Debug)]
pub(super) struct Topics {
    /// The image after each change.
    images: Vec<Arc<ClusterImage>>,
    /// Every transient partition ever created, oldest first.
    pub(super) partitions: Vec<Transient>,
}

impl Topics {
    pub(super) fn new() -> Self {
        Self {
            images: vec![Arc::default()],
            partitions: Vec::new(),
        }
    }

    /// The committed offset.
    pub(super) fn committed(&self) -> usize {
        self.images.len() - 1
    }

    /// The image of a broker that is stuck at this offset, or up to date.
    pub(super) fn image(&self, stuck_at: Option<usize>) -> &ClusterImage {
        &self.images[stuck_at.unwrap_or_else(|| self.committed())]
    }

    pub(super) fn is_deleted(&self, place: Place) -> bool {
        matches!(place, Place::Transient(transient) if self.image(None).partition(transient.tp()).is_none())
    }

    /// The partition that clients write to now.
    pub(super) fn newest(&self) -> Option<Transient> {
        let newest = self.partitions.last().copied();
        newest.filter(|&newest| !self.is_deleted(Place::Transient(newest)))
    }

    pub(super) fn place_of(&self, tp: TopicPartition) -> Option<Place> {
        let mut partitions = self.partitions.iter().copied();
        partitions
            .rfind(|transient| transient.tp() == tp)
            .map(Place::Transient)
    }

    fn commit(&mut self, record: MetadataRecord) {
        let next = self.image(None).speculate(&[record]).expect("the record fits");
        self.images.push(Arc::new(next));
    }
}

impl World {
    /// Changes the topics, and may stall the metadata of the coordinator's broker just before.
    pub(super) fn change_topics(&mut self) {
        if self.now_ms >= CHANGES_END_MS {
            return;
        }
        let (number, committed) = (self.coordinating(), self.topics.committed());
        if self.random.chance(50)
            && let Some(seat) = self.seats.get_mut(&number)
            && seat.stuck_at.is_none()
        {
            seat.stuck_at = Some(committed);
            self.counts.metadata_lags += 1;
            let lag = self.random.between(50, 2_000);
            self.after(lag, Event::CatchUp(number));
        }
        let id = self.topics.partitions.len();
        match (self.topics.newest(), self.random.between(0, 3)) {
            (None, _) | (_, 0) => self.create(id, id),
            (Some(newest), 1) => self.add_partition(Transient {
                partition: newest.partition + 1,
                ..newest
            }),
            (Some(newest), 2) => self.delete(newest),
            (Some(newest), _) => {
                self.delete(newest);
                self.create(newest.name, id);
            }
        }
        self.counts.topic_changes += 1;
        self.cluster_changed();
        let pause = self.random.between(300, 2_000);
        self.after(pause, Event::ChangeTopics);
    }

    fn create(&mut self, name: usize, id: usize) {
        let first = Transient {
            name,
            id,
            partition: 0,
        };
        self.topics
            .commit(records::topic_record(first.tp().topic_id, &first.topic()));
        self.add_partition(first);
    }

    fn add_partition(&mut self, transient: Transient) {
        let registration = PartitionRegistration {
            replicas: vec![BrokerId(1)],
            directories: vec![DirectoryId::ZERO],
            isr: vec![BrokerId(1)],
            elr: Vec::new(),
            leader: Some(BrokerId(1)),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            adding: Vec::new(),
            removing: Vec::new(),
        };
        self.topics
            .commit(records::partition_record(transient.tp(), &registration));
        self.topics.partitions.push(transient);
        self.logs
            .insert(Place::Transient(transient), Log::new(self.fault));
    }

    /// Deletes a topic. Its leaders may lag too, and keep leading for a while.
    fn delete(&mut self, last: Transient) {
        let topic_id = last.tp().topic_id.to_vec().into();
        self.topics
            .commit(records::record(Record::RemoveTopic(RemoveTopicRecord {
                topic_id,
            })));
        for partition in 0..=last.partition {
            let lag = if self.random.chance(50) {
                self.random.between(100, 2_000)
            } else {
                1
            };
            self.after(
                lag,
                Event::ApplyDeletion(Place::Transient(Transient { partition, ..last })),
            );
        }
    }

    pub(super) fn catch_up(&mut self, number: u64) {
        if let Some(seat) = self.seats.get_mut(&number) {
            seat.stuck_at = None;
            self.cluster_changed();
        }
    }

    /// Whether the coordinator accepts these partitions. `leader` is the partition whose leader sends the request, or
    /// `None` if a client does.
    pub(super) fn coordinator_knows(
        &self,
        partitions: &TransactionPartitions,
        leader: Option<Place>,
    ) -> bool {
        let is_transient = |(topic, _): (&TopicName, _)| Place::is_transient(topic);
        if !partitions.iter().any(is_transient) {
            return true;
        }
        let topic_id = match (leader, self.fault) {
            (Some(_), Some(Fault::UnknownMeansDeleted)) => return true,
            (_, Some(Fault::TopicIdsIgnored)) => None,
            (Some(Place::Transient(transient)), _) => Some(transient.tp().topic_id),
            _ => None,
        };
        let image = self.topics.image(self.seats[&self.coordinating()].stuck_at);
        has_all_partitions(image, partitions, &topic_id.into_iter().collect())
    }

    /// Completes a check once the broker has reached the offset that the controller returned.
    pub(super) fn check_metadata(&mut self, number: u64, check: MetadataRefreshId, offset: usize) {
        let Some(seat) = self.seats.get_mut(&number) else {
            return;
        };
        if seat.stuck_at.is_some_and(|at| at < offset) && self.fault != Some(Fault::UnknownMeansDeleted) {
            return self.after(20, Event::CheckMetadata(number, check, offset));
        }
        seat.markers.metadata_checked(check);
        self.attend(number);
    }
}
