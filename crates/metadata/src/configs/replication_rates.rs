//! Replication throttles for out-of-sync replicas.

use protocol::{BrokerId, PartitionIndex, TopicName};

use super::{
    def::list_items,
    node_keys,
    resolve::{NodeDefaults, is_node_key_set, node_setting},
    topic_keys,
};
use crate::{ClusterImage, ConfigResource};

/// The side of replication that a throttle applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ThrottleSide {
    /// The leader, which sends.
    Leader,
    /// The follower, which receives.
    Follower,
}

impl ThrottleSide {
    /// The topic key that lists the replicas throttled on this side (KIP-73).
    const fn replicas_key(self) -> &'static str {
        match self {
            Self::Leader => topic_keys::LEADER_REPLICATION_THROTTLED_REPLICAS.name,
            Self::Follower => topic_keys::FOLLOWER_REPLICATION_THROTTLED_REPLICAS.name,
        }
    }
}

/// A broker's replication throttles, in bytes per second across all partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicationThrottleRates {
    /// `leader.replication.throttled.rate`: the limit on bytes sent for replicas that the topic lists as throttled.
    pub leader: u64,
    /// `follower.replication.throttled.rate`: the limit on bytes received by replicas that the topic lists as
    /// throttled.
    pub follower: u64,
    /// `ottla.replica.recovery.max.bytes.per.second`: the limit for new replicas that the topic does not list as
    /// throttled. It applies separately to sending and receiving.
    pub recovery: u64,
    /// Whether no operator has set `recovery`, not even to its default value. It then limits only a replica's backlog.
    pub is_recovery_default: bool,
}

impl ReplicationThrottleRates {
    /// Resolves the node's replication throttles from the metadata `image` and its static configuration.
    pub fn resolve(image: &ClusterImage, node: &NodeDefaults) -> Self {
        let recovery = node_keys::OTTLA_REPLICA_RECOVERY_MAX_BYTES_PER_SECOND;
        Self {
            is_recovery_default: !is_node_key_set(image, node, recovery.name),
            leader: node_setting(image, node, node_keys::LEADER_REPLICATION_THROTTLED_RATE),
            follower: node_setting(image, node, node_keys::FOLLOWER_REPLICATION_THROTTLED_RATE),
            recovery: node_setting(image, node, recovery),
        }
    }
}

/// Whether the topic lists the broker's replica of the partition as throttled on this side.
pub fn is_throttled(
    image: &ClusterImage,
    (topic, partition): (&TopicName, PartitionIndex),
    broker: BrokerId,
    end: ThrottleSide,
) -> bool {
    let listed = image.config(&ConfigResource::Topic(topic.clone()), end.replicas_key());
    let is_meant = |item: &str| {
        let named = item.split_once(':');
        named.is_some_and(|(of, on)| of.parse() == Ok(partition.get()) && on.parse() == Ok(broker.get()))
    };
    listed.is_some_and(|listed| listed.trim() == "*" || list_items(listed).into_iter().any(is_meant))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records;

    #[test]
    fn rates_are_set_for_one_broker_or_for_all() {
        let node = NodeDefaults::of_broker(BrokerId(1), [].into());
        let never = i64::MAX as u64;
        let mut image = ClusterImage::default();
        let default = ReplicationThrottleRates::resolve(&image, &node);
        assert_eq!((default.leader, default.follower), (never, never));
        assert!(default.recovery < never, "producers are not to notice a new copy");
        for (resource, key) in [
            (
                ConfigResource::Broker(BrokerId(1)),
                "leader.replication.throttled.rate",
            ),
            (
                ConfigResource::Broker(BrokerId(2)),
                "follower.replication.throttled.rate",
            ),
            (
                ConfigResource::ClusterDefault,
                "ottla.replica.recovery.max.bytes.per.second",
            ),
        ] {
            let live = records::config_record(&resource, key, Some("1000"));
            image = image.speculate(&[live]).expect("fits");
        }
        let expected = ReplicationThrottleRates {
            leader: 1000,
            follower: never,
            recovery: 1000,
            is_recovery_default: false,
        };
        assert_eq!(ReplicationThrottleRates::resolve(&image, &node), expected);
    }

    #[test]
    fn a_recovery_rate_that_equals_the_default_still_counts_as_set() {
        let (image, unset) = (ClusterImage::default(), NodeDefaults::default());
        let default = ReplicationThrottleRates::resolve(&image, &unset);
        assert!(default.is_recovery_default);
        let key = node_keys::OTTLA_REPLICA_RECOVERY_MAX_BYTES_PER_SECOND.name;
        let value = default.recovery.to_string();
        let in_file = NodeDefaults::new([(key.to_owned(), value.clone())].into());
        assert!(!ReplicationThrottleRates::resolve(&image, &in_file).is_recovery_default);
        let record = records::config_record(&ConfigResource::ClusterDefault, key, Some(value.as_str()));
        let dynamic = image.speculate(&[record]).expect("fits");
        assert!(!ReplicationThrottleRates::resolve(&dynamic, &unset).is_recovery_default);
    }

    #[test]
    fn only_listed_replicas_are_throttled_on_each_side() {
        let topic: TopicName = "t".parse().expect("valid");
        let listing = |value: &str| {
            let resource = ConfigResource::Topic(topic.clone());
            let key = ThrottleSide::Leader.replicas_key();
            let image = ClusterImage::default();
            let listed = image.speculate(&[records::config_record(&resource, key, Some(value))]);
            listed.expect("fits")
        };
        let throttled = |value: &str, partition: i32, broker: i32, end| {
            let replica = (&topic, PartitionIndex(partition));
            is_throttled(&listing(value), replica, BrokerId(broker), end)
        };
        assert!(throttled("0:1, 12:3", 12, 3, ThrottleSide::Leader));
        assert!(!throttled("0:1,12:3", 2, 3, ThrottleSide::Leader));
        assert!(!throttled("0:1,12:3", 0, 3, ThrottleSide::Leader));
        assert!(!throttled("0:1,12:3", 0, 1, ThrottleSide::Follower));
        assert!(throttled("*", 7, 9, ThrottleSide::Leader));
        assert!(!throttled("", 0, 1, ThrottleSide::Leader));
    }
}
