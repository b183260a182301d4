//! How evenly a partition's replicas are spread over racks, and which racks should lead it.
//!
//! A partition's replica counts in two racks should differ by at most one, unless the emptier rack has no further usable
//! broker. Placement, the balancer and the health check all decide that with [`RackLayout::count`].

use protocol::{BrokerId, TopicName};

use crate::configs::{LEADER_RACKS_KEY, cordons, is_drained, list_items};
use crate::{BrokerRegistration, ClusterImage, ConfigResource};

/// The racks of a cluster's brokers.
#[derive(Clone, Copy, Debug)]
pub struct RackLayout<'a> {
    image: &'a ClusterImage,
    /// Whether a rack's replicas are counted. Otherwise it only matters whether a rack has one.
    is_counting: bool,
}

/// The number of a partition's replicas in each rack. Brokers without a rack count as one rack.
#[derive(Debug)]
pub struct RackCounts<'a> {
    racks: Vec<Option<&'a str>>,
    is_counting: bool,
}

impl RackCounts<'_> {
    /// The number of replicas in the broker's rack. A new replica belongs where this is lowest.
    pub fn beside(&self, broker: &BrokerRegistration) -> usize {
        let same = self.racks.iter().filter(|rack| **rack == broker.rack.as_deref());
        let count = same.count();
        if self.is_counting { count } else { count.min(1) }
    }
}

impl<'a> RackLayout<'a> {
    /// Replicas are counted only if every broker has a rack. Otherwise, during a rolling restart that introduces racks, the
    /// first few brokers would get half of all replicas.
    pub fn new(image: &'a ClusterImage) -> Self {
        let mut brokers = image.brokers.values();
        Self {
            image,
            is_counting: brokers.all(|broker| broker.rack.is_some() || is_drained(image, broker.id)),
        }
    }

    /// The layout in which a rack either has a replica or has none.
    #[must_use]
    pub fn without_counting(self) -> Self {
        Self {
            is_counting: false,
            ..self
        }
    }

    /// Whether two replicas in a rack differ from one.
    pub fn is_counting(self) -> bool {
        self.is_counting
    }

    /// Counts the replicas by rack. Those on drained or unregistered brokers are left out, because they will not stay.
    pub fn count(self, replicas: impl IntoIterator<Item = BrokerId>) -> RackCounts<'a> {
        let image = self.image;
        let staying = replicas.into_iter().filter(|&id| !is_drained(image, id));
        RackCounts {
            racks: staying
                .filter_map(|id| Some(image.brokers.get(&id)?.rack.as_deref()))
                .collect(),
            is_counting: self.is_counting,
        }
    }

    /// Counts the replicas that stay if the one on broker `from` moves.
    pub fn count_without(self, replicas: &[BrokerId], from: BrokerId) -> RackCounts<'a> {
        self.count(replicas.iter().copied().filter(|&id| id != from))
    }

    /// The number of other replicas in the rack of the one on `broker`.
    pub fn sharing_with(self, replicas: &[BrokerId], broker: BrokerId) -> usize {
        let broker = self.image.brokers.get(&broker);
        broker.map_or(0, |broker| self.count_without(replicas, broker.id).beside(broker))
    }

    /// Whether the replicas are spread at least as evenly after the one on broker `from` has moved to `to`.
    pub fn keeps_spread(self, replicas: &[BrokerId], from: BrokerId, to: BrokerId) -> bool {
        let (staying, brokers) = (self.count_without(replicas, from), &self.image.brokers);
        let ends = brokers.get(&from).zip(brokers.get(&to));
        ends.is_some_and(|(from, to)| staying.beside(to) <= staying.beside(from))
    }

    /// The replicas of which one must move to even out the racks. A destination has a rack, is usable, and is accepted by
    /// `may_receive`. The list is empty while a replica is on a broker that is drained, is unregistered or has no rack.
    pub fn crowded(self, replicas: &[BrokerId], may_receive: impl Fn(BrokerId) -> bool) -> Vec<BrokerId> {
        let image = self.image;
        let all = self.count(replicas.iter().copied());
        if all.racks.iter().flatten().count() < replicas.len() {
            return Vec::new();
        }
        let is_crowded = |&from: &BrokerId| {
            let sharing = self.sharing_with(replicas, from);
            let own_rack = image.brokers.get(&from).and_then(|broker| broker.rack.as_ref());
            sharing > 0
                && image.brokers.values().any(|to| {
                    to.rack.as_ref().is_some_and(|rack| Some(rack) != own_rack)
                        && all.beside(to) < sharing
                        && !replicas.contains(&to.id)
                        && may_receive(to.id)
                        && image.takes_replicas(to.id)
                })
        };
        replicas.iter().copied().filter(is_crowded).collect()
    }
}

impl ClusterImage {
    /// Whether the broker may get new replicas: it is registered, and neither drained nor cordoned. It may be down.
    pub fn takes_replicas(&self, broker: BrokerId) -> bool {
        self.brokers.contains_key(&broker)
            && !is_drained(self, broker)
            && !cordons::covers_broker(self, broker)
    }

    /// Whether one rack has at least two more of the replicas than another, which has a broker that could take one.
    pub fn is_unevenly_spread(&self, replicas: &[BrokerId]) -> bool {
        !RackLayout::new(self).crowded(replicas, |_| true).is_empty()
    }

    /// The racks that should lead the topic's partitions, best first. The topic's own list replaces the cluster's, even if it
    /// is empty.
    pub fn leader_racks(&self, topic_name: &str) -> Vec<&str> {
        let topic = TopicName::new(topic_name).ok().map(ConfigResource::Topic);
        let own = topic.and_then(|topic| self.config(&topic, LEADER_RACKS_KEY));
        let value = own.or_else(|| self.config(&ConfigResource::ClusterDefault, LEADER_RACKS_KEY));
        value.map_or_default(list_items)
    }

    /// The position of the broker's rack in `leader_racks`. All other brokers have the same rank, after the last position.
    pub fn leader_rank(&self, leader_racks: &[&str], broker: BrokerId) -> usize {
        let is_own = |listed: &&str| {
            let broker = self.brokers.get(&broker);
            broker.is_some_and(|broker| broker.rack.as_deref() == Some(*listed))
        };
        leader_racks.iter().position(is_own).unwrap_or(leader_racks.len())
    }
}
