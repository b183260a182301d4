//! Replica sizes and free disk space, as brokers report them in heartbeats.
//! What is not reported is unknown, and never keeps a replica from being placed.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::LazyLock;

use metadata::{ClusterImage, PartitionRegistration, SlowDisks};
use protocol::grpc::v1::{Heartbeat, Register, ReplicaBytes};
use protocol::{BrokerId, DirectoryId, PartitionIndex, TopicId, TopicPartition};

use super::{DiskSpeeds, FullLogDirs, MonotonicTime};

/// What the active controller knows about the brokers' disks.
#[derive(Clone, Debug, Default)]
pub struct DiskUsage {
    /// Log directories that reject produce requests for lack of space.
    pub full: FullLogDirs,
    /// How long their syncs take.
    pub speeds: DiskSpeeds,
    brokers: BTreeMap<BrokerId, BrokerDiskUsage>,
    /// The brokers whose first disk usage report is outstanding: they were alive when this controller became active and
    /// have not sent it a heartbeat yet.
    awaited: BTreeSet<BrokerId>,
}

#[derive(Clone, Debug, Default)]
struct BrokerDiskUsage {
    /// The size of all replicas together, and when it was reported.
    total: Option<(u64, MonotonicTime)>,
    /// Replica sizes. Very small replicas are omitted.
    replicas: HashMap<TopicPartition, u64>,
    directories: BTreeMap<DirectoryId, DiskSpace>,
    /// The sizes of stray replicas: logs that are on the broker's disk but not assigned to it. The broker reuses such a
    /// log if its partition is assigned to the broker.
    strays: HashMap<(TopicPartition, DirectoryId), u64>,
    /// The sizes of unassigned (stray) logs that the broker has reported since its last report of replica sizes. A
    /// stray log that is reused for a new replica is in neither `strays` nor `replicas` until the next sizes arrive.
    recent_strays: HashMap<TopicPartition, u64>,
}

/// The size and free space of the disk that holds one log directory, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct DiskSpace {
    pub(super) total: u64,
    /// The free bytes, minus the reserve that the broker keeps free on the disk.
    pub(super) usable: u64,
    /// The value of `usable` when replica sizes were last reported. Sizes are reported less often than free space, so
    /// comparing them with the current `usable` would count the bytes copied since then twice.
    pub(super) usable_with_sizes: u64,
    device: Option<u64>,
}

static UNKNOWN: LazyLock<DiskUsage> = LazyLock::new(DiskUsage::default);

impl DiskUsage {
    /// An instance without any disk usage reports, for requests that place no replicas.
    pub fn unknown() -> &'static Self {
        &UNKNOWN
    }

    /// The state of a controller that has just become active: every live broker is yet to report.
    pub fn awaiting(image: &ClusterImage) -> Self {
        Self {
            awaited: image.live_brokers().map(|broker| broker.id).collect(),
            ..Self::default()
        }
    }

    /// Learns the slow disks from a broker that comes from the previous controller.
    pub fn on_register(&mut self, broker: BrokerId, register: &Register) {
        if self.awaited.contains(&broker) {
            self.speeds
                .adopt(SlowDisks::from_wire(register.slow_log_dirs.as_ref()));
        }
    }

    /// Records the replica sizes and the free disk space that a broker's heartbeat reports.
    pub fn on_heartbeat(&mut self, broker: BrokerId, heartbeat: &Heartbeat, now: MonotonicTime) {
        self.awaited.remove(&broker);
        let usage = self.brokers.entry(broker).or_default();
        if let Some(sizes) = &heartbeat.replica_bytes {
            usage.update_sizes(sizes, now);
        }
        let directories = heartbeat.log_dir_space.iter().filter_map(|reported| {
            let id = DirectoryId::from_slice(&reported.directory_id)?;
            let earlier = usage.directories.get(&id);
            let earlier = earlier.filter(|_| heartbeat.replica_bytes.is_none());
            let space = DiskSpace {
                total: reported.total_bytes,
                usable: reported.usable_bytes,
                usable_with_sizes: earlier.map_or(reported.usable_bytes, |space| space.usable_with_sizes),
                device: reported.device,
            };
            Some((id, space))
        });
        usage.directories = directories.collect();
        usage.update_strays(heartbeat);
    }

    /// Whether every live broker has reported its disk usage. A broker that never does is fenced after the session
    /// timeout.
    pub(super) fn is_complete(&self, image: &ClusterImage) -> bool {
        let mut awaited = self.awaited.iter().filter_map(|id| image.brokers.get(id));
        awaited.all(|broker| broker.fenced)
    }

    pub(super) fn space(&self, broker: BrokerId, directory: DirectoryId) -> Option<DiskSpace> {
        self.brokers.get(&broker)?.directories.get(&directory).copied()
    }

    /// Returns an identifier for the file system that holds `directory`: the id of the broker's first log directory on
    /// that file system.
    pub(super) fn file_system(&self, broker: BrokerId, directory: DirectoryId) -> DirectoryId {
        let first = || {
            let directories = &self.brokers.get(&broker)?.directories;
            let device = directories.get(&directory)?.device?;
            let (&first, _) = directories
                .iter()
                .find(|(_, space)| space.device == Some(device))?;
            Some(first)
        };
        first().unwrap_or(directory)
    }

    /// The size of the partition's stray (unassigned) log in the directory, which a new replica there would reuse.
    pub(super) fn stray_size(&self, broker: BrokerId, directory: DirectoryId, tp: TopicPartition) -> u64 {
        let usage = self.brokers.get(&broker);
        let size = usage.and_then(|usage| usage.strays.get(&(tp, directory)));
        size.copied().unwrap_or(0)
    }

    /// The number of bytes that an assigned replica has already copied from its leader.
    pub(super) fn copied_size(&self, broker: BrokerId, tp: TopicPartition) -> u64 {
        let usage = self.brokers.get(&broker);
        let stray = usage.and_then(|usage| usage.recent_strays.get(&tp));
        self.replica_size(broker, tp).max(stray.copied().unwrap_or(0))
    }

    pub(super) fn reports_space(&self, broker: BrokerId) -> bool {
        let usage = self.brokers.get(&broker);
        usage.is_some_and(|usage| !usage.directories.is_empty())
    }

    /// The total replica bytes on each of the given brokers; `None` unless all of them have reported their disk usage
    /// after `since`.
    pub(super) fn totals(
        &self,
        brokers: &BTreeSet<BrokerId>,
        since: MonotonicTime,
    ) -> Option<Vec<(u64, BrokerId)>> {
        let total = |&id: &BrokerId| {
            let (total, reported_at) = self.brokers.get(&id)?.total?;
            (reported_at > since).then_some((total, id))
        };
        brokers.iter().map(total).collect()
    }

    /// The broker's replicas whose size in bytes is within the given range, largest first.
    pub(super) fn largest(
        &self,
        broker: BrokerId,
        range: std::ops::RangeInclusive<u64>,
    ) -> Vec<(u64, TopicPartition)> {
        let usage = self.brokers.get(&broker);
        let mut replicas: Vec<_> = usage
            .into_iter()
            .flat_map(|usage| &usage.replicas)
            .filter(|(_, size)| range.contains(size))
            .map(|(&tp, &size)| (size, tp))
            .collect();
        replicas.sort_unstable_by(|a, b| b.cmp(a));
        replicas
    }

    pub(super) fn replica_size(&self, broker: BrokerId, tp: TopicPartition) -> u64 {
        let usage = self.brokers.get(&broker);
        let size = usage.and_then(|usage| usage.replicas.get(&tp));
        size.copied().unwrap_or(0)
    }

    /// The size of a complete replica of the partition, taken from its largest in-sync replica.
    pub(super) fn partition_size(&self, tp: TopicPartition, partition: &PartitionRegistration) -> u64 {
        let sizes = partition.isr.iter().map(|&id| self.replica_size(id, tp));
        sizes.max().unwrap_or(0)
    }
}

impl BrokerDiskUsage {
    fn update_strays(&mut self, heartbeat: &Heartbeat) {
        self.strays.clear();
        if heartbeat.replica_bytes.is_some() {
            self.recent_strays.clear();
        }
        for reported in &heartbeat.log_dir_space {
            let directory = DirectoryId::from_slice(&reported.directory_id);
            for stray in &reported.strays {
                let Some((directory, topic_id)) = directory.zip(TopicId::from_slice(&stray.topic_id)) else {
                    continue;
                };
                let tp = TopicPartition::new(topic_id, PartitionIndex(stray.partition));
                self.strays.insert((tp, directory), stray.bytes);
                self.recent_strays.insert(tp, stray.bytes);
            }
        }
    }

    fn update_sizes(&mut self, sizes: &ReplicaBytes, now: MonotonicTime) {
        if sizes.anew {
            self.replicas.clear();
        }
        self.total = Some((sizes.total, now));
        for sized in &sizes.changed {
            let Some(topic_id) = TopicId::from_slice(&sized.topic_id) else {
                continue;
            };
            let tp = TopicPartition::new(topic_id, PartitionIndex(sized.partition));
            if sized.bytes == 0 {
                self.replicas.remove(&tp);
            } else {
                self.replicas.insert(tp, sized.bytes);
            }
        }
    }
}
