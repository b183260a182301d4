//! Why a replica is not in sync, and what an operator can do about it.

use std::collections::BTreeSet;

use metadata::configs::{ThrottleSide, is_throttled, node_default, node_keys, topic_keys};
use metadata::{ClusterImage, ConfigResource, PartitionRegistration, Topic};
use protocol::{BrokerId, PartitionIndex};

use super::{LogDirsByBroker, argument};

const RECOVERY_RATE: &str = node_keys::OTTLA_REPLICA_RECOVERY_MAX_BYTES_PER_SECOND.name;

/// Why one replica is not in sync. The variants are ordered from the most certain cause to the least certain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum OutOfSyncCause {
    Down(BrokerId),
    Unregistered(BrokerId),
    ShuttingDown(BrokerId),
    DirectoryLost(BrokerId),
    /// The replica's broker is running but was not elected for the leaderless partition, which means that it has no
    /// usable copy of the log.
    NotElected(BrokerId),
    DiskFull(BrokerId),
    Throttled(DynamicReplicationThrottle),
    /// The topic lists the replica as throttled, but no throttle rate is set in the metadata. The broker's
    /// configuration file may set one.
    ListedAsThrottled {
        broker: BrokerId,
        rate_key: &'static str,
        list_key: &'static str,
    },
    /// A reassignment is adding the replica, which is still catching up. Nothing is known to block it.
    Added(BrokerId),
    Unknown(BrokerId),
}

/// A replication throttle rate that was set through dynamic configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DynamicReplicationThrottle {
    pub(super) bytes_per_second: u64,
    key: &'static str,
    /// The broker that the setting belongs to, or `None` for the cluster-wide default.
    broker: Option<BrokerId>,
    /// Whether there is also a cluster-wide throttle rate, which applies once the broker's own is removed.
    hides_cluster_setting: bool,
}

/// Finds out why replicas are out of sync, from the metadata and the state of the brokers' disks.
pub(super) struct OutOfSyncAnalyzer<'a> {
    image: &'a ClusterImage,
    with_full_disk: BTreeSet<BrokerId>,
}

impl<'a> OutOfSyncAnalyzer<'a> {
    pub(super) fn new(image: &'a ClusterImage, disks: &LogDirsByBroker) -> Self {
        let full = disks.iter().filter(|(_, directories)| {
            let mut directories = directories.iter().flatten();
            directories.any(|directory| !directory.full.is_empty())
        });
        Self {
            image,
            with_full_disk: full.map(|(id, _)| *id).collect(),
        }
    }

    /// Finds the cause for each out-of-sync replica of a partition. If the partition has no leader, only replicas that
    /// could be elected are considered.
    pub(super) fn of(
        &self,
        topic: &Topic,
        index: PartitionIndex,
        partition: &PartitionRegistration,
    ) -> Vec<OutOfSyncCause> {
        let is_eligible = |id: &BrokerId| partition.isr.contains(id) || partition.elr.contains(id);
        let none_eligible = partition.isr.is_empty() && partition.elr.is_empty();
        let mut causes = Vec::new();
        for id in &partition.replicas {
            match partition.leader {
                None if none_eligible || is_eligible(id) => {
                    causes.push(
                        self.unavailable(partition, *id)
                            .unwrap_or(OutOfSyncCause::NotElected(*id)),
                    );
                }
                Some(leader) if !partition.isr.contains(id) => {
                    let is_new = partition.adding.contains(id);
                    let mut found: Vec<OutOfSyncCause> =
                        self.unavailable(partition, *id).into_iter().collect();
                    if found.is_empty() {
                        found.extend(
                            self.with_full_disk
                                .contains(id)
                                .then_some(OutOfSyncCause::DiskFull(*id)),
                        );
                        for (end, broker) in [(ThrottleSide::Follower, *id), (ThrottleSide::Leader, leader)] {
                            let is_listed = is_throttled(self.image, (&topic.name, index), broker, end);
                            found.extend(self.throttle(end, broker, is_listed, is_new));
                        }
                    }
                    if found.is_empty() {
                        found.push(if is_new {
                            OutOfSyncCause::Added(*id)
                        } else {
                            OutOfSyncCause::Unknown(*id)
                        });
                    }
                    causes.append(&mut found);
                }
                _ => {}
            }
        }
        causes
    }

    fn unavailable(&self, partition: &PartitionRegistration, id: BrokerId) -> Option<OutOfSyncCause> {
        let Some(broker) = self.image.brokers.get(&id) else {
            return Some(OutOfSyncCause::Unregistered(id));
        };
        if broker.fenced {
            Some(OutOfSyncCause::Down(id))
        } else if broker.in_controlled_shutdown {
            Some(OutOfSyncCause::ShuttingDown(id))
        } else {
            (!broker.has_online(partition.directory_of(id)?)).then_some(OutOfSyncCause::DirectoryLost(id))
        }
    }

    /// The replication throttle that limits a replica's catch-up, on the sending or the receiving broker. The throttle
    /// for rebuilding a lost broker's replicas is reported only if it is below its default.
    fn throttle(
        &self,
        end: ThrottleSide,
        broker: BrokerId,
        is_listed: bool,
        is_new: bool,
    ) -> Option<OutOfSyncCause> {
        let (rate_key, list_key) = match end {
            ThrottleSide::Leader => (
                node_keys::LEADER_REPLICATION_THROTTLED_RATE.name,
                topic_keys::LEADER_REPLICATION_THROTTLED_REPLICAS.name,
            ),
            ThrottleSide::Follower => (
                node_keys::FOLLOWER_REPLICATION_THROTTLED_RATE.name,
                topic_keys::FOLLOWER_REPLICATION_THROTTLED_REPLICAS.name,
            ),
        };
        let key = match (is_listed, is_new) {
            (true, _) => rate_key,
            (false, true) => RECOVERY_RATE,
            (false, false) => return None,
        };
        let rate = |resource| self.image.config(&resource, key)?.trim().parse::<u64>().ok();
        let (own, cluster) = (
            rate(ConfigResource::Broker(broker)),
            rate(ConfigResource::ClusterDefault),
        );
        let Some(bytes_per_second) = own.or(cluster) else {
            return is_listed.then_some(OutOfSyncCause::ListedAsThrottled {
                broker,
                rate_key,
                list_key,
            });
        };
        let default = node_default(key).and_then(|value| value.parse().ok());
        (bytes_per_second < default.unwrap_or(u64::MAX)).then_some(OutOfSyncCause::Throttled(
            DynamicReplicationThrottle {
                bytes_per_second,
                key,
                broker: own.map(|_| broker),
                hides_cluster_setting: own.is_some() && cluster.is_some(),
            },
        ))
    }
}

impl OutOfSyncCause {
    /// Text for the operator that explains why a replica of `topic` is out of sync and what to do about it.
    pub(super) fn advice(self, topic: &str) -> String {
        match self {
            Self::Down(id) => format!("Start broker {id}, which is down."),
            Self::Unregistered(id) => format!(
                "Broker {id} is unregistered. Start it again, or run `ottla balance status` to see whether its replicas \
                 can move."
            ),
            Self::ShuttingDown(id) => format!("Broker {id} is shutting down. Start it again afterwards."),
            Self::DirectoryLost(id) => format!(
                "The replica on broker {id} is in a log directory that is offline, missing or outdated. Restore that disk \
                 and restart the broker."
            ),
            Self::NotElected(id) => {
                format!(
                    "Broker {id} is running, but its replica is missing, damaged or may lack records. Check its log."
                )
            }
            Self::DiskFull(id) => {
                format!(
                    "Broker {id} has a full disk, and replicas on that disk cannot catch up. Free space there."
                )
            }
            Self::Throttled(throttle) => throttle.advice(),
            Self::ListedAsThrottled {
                broker,
                rate_key,
                list_key,
            } => format!(
                "The replica is throttled if the configuration file of broker {broker} sets {rate_key}. To exempt the \
                 topic, run `ottla configs alter --topic={topic} --delete {list_key}`. Otherwise check the brokers' logs."
            ),
            Self::Added(id) => format!(
                "A new replica is assigned to broker {id}; `ottla partitions status {}` shows its progress.",
                argument(topic)
            ),
            Self::Unknown(id) => format!(
                "Broker {id} is running, but its replica is not in sync. If this lasts, check its log and its connection \
                 to the leader."
            ),
        }
    }
}

impl DynamicReplicationThrottle {
    fn advice(self) -> String {
        let Self {
            bytes_per_second,
            key,
            ..
        } = self;
        let for_cluster = format!("`ottla configs alter --cluster --delete {key}`");
        let (holder, mut commands) = match self.broker {
            Some(id) => (
                format!("broker {id}"),
                format!("`ottla configs alter --broker {id} --delete {key}`"),
            ),
            None => ("every broker".to_owned(), for_cluster.clone()),
        };
        if self.hides_cluster_setting {
            commands = format!("{commands} and {for_cluster}");
        }
        format!(
            "Replication is throttled by {key}={bytes_per_second} (bytes per second) on {holder}. To remove the throttle, \
             run {commands}."
        )
    }
}
