//! Cluster images for unit tests: broker 1 with one disk, and the topic `orders`.

use std::sync::Arc;

use metadata::{BrokerRegistration, ClusterImage, PartitionRegistration, Topic};
use protocol::{
    BrokerEpoch, BrokerId, DirectoryId, IncarnationId, LeaderEpoch, PartitionEpoch, PartitionIndex, TopicId,
    TopicName, TopicPartition,
};
use uuid::Uuid;

pub(super) const ME: BrokerId = BrokerId(1);
pub(super) const DISK: DirectoryId = DirectoryId(Uuid::from_u128(1000));
const ORDERS: TopicId = TopicId(Uuid::from_u128(2000));

pub(super) fn tp(index: i32) -> TopicPartition {
    TopicPartition::new(ORDERS, PartitionIndex(index))
}

/// Builds a partition with these replicas and this ISR. The first member of `isr` is the leader.
pub(super) fn partition(replicas: &[i32], isr: &[i32]) -> PartitionRegistration {
    let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
    PartitionRegistration {
        replicas: ids(replicas),
        directories: vec![DISK; replicas.len()],
        isr: ids(isr),
        elr: Vec::new(),
        leader: isr.first().copied().map(BrokerId),
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        adding: Vec::new(),
        removing: Vec::new(),
    }
}

pub(super) fn image(partitions: impl IntoIterator<Item = PartitionRegistration>) -> ClusterImage {
    let mut image = ClusterImage::default();
    let mut topic = Topic {
        id: ORDERS,
        name: TopicName::new("orders").expect("a legal name"),
        partitions: imbl::OrdMap::new(),
    };
    for (index, partition) in (0..).zip(partitions) {
        for &broker in &partition.replicas {
            image
                .partitions_by_broker
                .entry(broker)
                .or_default()
                .insert(tp(index));
        }
        topic
            .partitions
            .insert(PartitionIndex(index), Arc::new(partition));
    }
    image.topics.insert(ORDERS, Arc::new(topic));
    let me = BrokerRegistration {
        id: ME,
        epoch: BrokerEpoch(1),
        incarnation: IncarnationId::random(),
        endpoints: Vec::new(),
        internal_address: String::new(),
        rack: None,
        log_dirs: vec![DISK],
        fenced: false,
        in_controlled_shutdown: false,
        version: String::new(),
    };
    image.brokers.insert(ME, Arc::new(me));
    image
}
