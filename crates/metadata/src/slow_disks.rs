//! The disks that the active controller has found slow, and the rule that keeps their replicas out of an ISR.
//!
//! The list reaches the brokers in heartbeat responses and is not stored. Leaders and the controller apply the same rule.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::grpc::v1::{SlowLogDir, SlowLogDirs};
use protocol::{BrokerId, DirectoryId};

use crate::{ClusterImage, PartitionRegistration};

/// The log directories whose syncs are lastingly much slower than those of the other brokers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlowDisks {
    /// Each slow directory, with the time of a sync.
    pub directories: BTreeMap<(BrokerId, DirectoryId), Duration>,
    /// The brokers whose directories are listed because several leaders wait for them, although their disks are not the limit.
    pub brokers: BTreeSet<BrokerId>,
    /// `ottla.slow.disk.demotion.enable`. Without it, slow disks are only reported.
    pub leave_isr: bool,
    /// The brokers that plan to shut down.
    pub stopping: BTreeSet<BrokerId>,
}

impl SlowDisks {
    /// The smallest ISR that may remain when a slow replica leaves.
    pub fn needed_members(min_isr: usize) -> usize {
        min_isr.max(2)
    }

    /// Whether the broker's replica is on a slow disk, and should therefore not lead.
    pub fn is_demoted(&self, partition: &PartitionRegistration, broker: BrokerId) -> bool {
        let directory = partition.directory_of(broker);
        self.leave_isr && directory.is_some_and(|id| self.directories.contains_key(&(broker, id)))
    }

    /// The members of the ISR that are neither slow nor about to stop.
    pub fn reliable_members(&self, partition: &PartitionRegistration) -> impl Iterator<Item = BrokerId> {
        let members = partition.isr.iter().copied();
        members.filter(|id| !self.is_demoted(partition, *id) && !self.stopping.contains(id))
    }

    /// Whether the broker's replica is slow, and neither the ISR, its rack nor a reassignment needs it.
    pub fn excludes(
        &self,
        image: &ClusterImage,
        partition: &PartitionRegistration,
        broker: BrokerId,
        min_isr: usize,
    ) -> bool {
        // A reassignment waits for its new replicas or, if the replication factor shrinks, for all that remain.
        let is_awaited = !partition.removing.contains(&broker)
            && (partition.adding.contains(&broker) || partition.adding.len() < partition.removing.len());
        self.is_demoted(partition, broker)
            && !is_awaited
            && !self.is_last_of_rack(image, partition, broker)
            && self.reliable_members(partition).count() >= Self::needed_members(min_isr)
    }

    /// Whether a slow broker's rack would be left without a member of the ISR. The cause may be the link to that rack, and the
    /// records must still reach it.
    fn is_last_of_rack(
        &self,
        image: &ClusterImage,
        partition: &PartitionRegistration,
        broker: BrokerId,
    ) -> bool {
        let rack = |id| image.brokers.get(&id)?.rack.as_ref();
        self.brokers.contains(&broker)
            && rack(broker).is_some()
            && !partition
                .isr
                .iter()
                .any(|&id| id != broker && rack(id) == rack(broker))
    }

    /// Returns the list as a message, or `None` if no disk is slow.
    pub fn to_wire(&self) -> Option<SlowLogDirs> {
        let directories = self
            .directories
            .iter()
            .map(|((broker, directory), sync)| SlowLogDir {
                broker_id: broker.get(),
                directory_id: directory.to_vec().into(),
                sync_ms: u64::try_from(sync.as_millis()).unwrap_or(u64::MAX),
            });
        (!self.directories.is_empty()).then(|| SlowLogDirs {
            directories: directories.collect(),
            slow_brokers: self.brokers.iter().map(|id| id.get()).collect(),
            leave_isr: self.leave_isr,
            stopping_brokers: self.stopping.iter().map(|id| id.get()).collect(),
        })
    }

    /// The inverse of [`Self::to_wire`].
    pub fn from_wire(message: Option<&SlowLogDirs>) -> Self {
        let Some(message) = message else {
            return Self::default();
        };
        let directories = message.directories.iter().filter_map(|slow| {
            let key = (
                BrokerId(slow.broker_id),
                DirectoryId::from_slice(&slow.directory_id)?,
            );
            Some((key, Duration::from_millis(slow.sync_ms)))
        });
        Self {
            directories: directories.collect(),
            brokers: message.slow_brokers.iter().copied().map(BrokerId).collect(),
            leave_isr: message.leave_isr,
            stopping: message.stopping_brokers.iter().copied().map(BrokerId).collect(),
        }
    }
}
