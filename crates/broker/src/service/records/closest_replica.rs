//! Selects the replica that a consumer fetches from (KIP-392). The rack-aware selector prefers the consumer's rack.

use metadata::{ClusterImage, Topic};
use protocol::{BrokerId, Offset, PartitionIndex};
use replication::Partition;

use crate::config::ReplicaSelector;
use crate::partitions::read::ConsumerReadReplicaPolicy;
use crate::service::CallerScopedBrokerService;
use crate::service::access::AuthorizationGrant;

impl CallerScopedBrokerService {
    /// Selects where a consumer reads a partition. `replica` is the local replica, and `reader` is the consumer's rack
    /// and fetch offset.
    ///
    /// Only the leader redirects consumers, because it knows the ISR. A follower serves fetches only while it is
    /// connected to its leader. Otherwise consumers would wait for records that other replicas already have.
    pub(in crate::service) fn read_from(
        &self,
        grant: AuthorizationGrant,
        image: &ClusterImage,
        topic: &Topic,
        partition: PartitionIndex,
        replica: &Partition,
        reader: Option<(&str, Offset)>,
    ) -> ConsumerReadReplicaPolicy {
        let broker = self.broker(grant);
        let Some((rack, from)) =
            reader.filter(|_| broker.config.replica_selector == ReplicaSelector::RackAware)
        else {
            return ConsumerReadReplicaPolicy::Leader;
        };
        let leader = topic
            .partitions
            .get(&partition)
            .and_then(|partition| partition.leader);
        let me = self.broker_id();
        if leader != Some(me) {
            let follows = leader.is_some_and(|leader| broker.lost_leaders.lost_since(leader).is_none());
            return if follows && (!replica.is_only_remote(from) || image.can_use_store(me)) {
                ConsumerReadReplicaPolicy::AnyReplica
            } else {
                ConsumerReadReplicaPolicy::Leader
            };
        }
        if rack.is_empty() || broker.config.rack.as_deref() == Some(rack) {
            return ConsumerReadReplicaPolicy::Leader;
        }
        let near = |id: BrokerId| {
            let broker = image.brokers.get(&id);
            let listener = self.listener();
            broker.is_some_and(|broker| {
                let is_reached = broker
                    .endpoints
                    .iter()
                    .any(|endpoint| endpoint.listener == listener);
                broker.is_eligible() && is_reached && broker.rack.as_deref() == Some(rack)
            })
        };
        // A follower may have the uploaded records only in the object store.
        let is_uploaded = replica.tier_pointer().is_some_and(|pointer| from < pointer.end());
        let followers = replica.readable_followers(from).into_iter();
        // Pick the highest end offset. Break ties by broker id, so that a consumer stays on one replica.
        let closest = followers
            .filter(|(id, _)| near(*id) && (!is_uploaded || image.can_use_store(*id)))
            .max_by_key(|&(id, end)| (end, std::cmp::Reverse(id)));
        closest.map_or(ConsumerReadReplicaPolicy::Leader, |(id, _)| {
            ConsumerReadReplicaPolicy::Elsewhere(id)
        })
    }
}
