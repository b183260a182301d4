//! The number of replicas that each broker's file limit allows, as reported when it opened its session.

use std::collections::BTreeMap;

use metadata::ClusterImage;
use protocol::BrokerId;

/// The maximum number of replicas that each broker can hold under its open file limit, as reported to this controller.
#[derive(Clone, Debug, Default)]
pub struct ReplicaLimits(BTreeMap<BrokerId, usize>);

/// A request would give a broker more replicas than its file limit allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "broker {broker} has {held} replicas and would get {more} more, but its open file limit allows {limit}. Raise \
     that limit (ulimit -n, LimitNOFILE=) and restart the broker, or create fewer partitions"
)]
pub struct TooManyReplicas {
    /// The broker.
    pub broker: BrokerId,
    /// The number of replicas that it holds.
    pub held: usize,
    /// The number of replicas that the request would add.
    pub more: usize,
    /// The maximum number of replicas on the broker.
    pub limit: usize,
}

static NONE: ReplicaLimits = ReplicaLimits(BTreeMap::new());

impl ReplicaLimits {
    /// An instance without any limits, for requests that place no replicas.
    pub fn none() -> &'static Self {
        &NONE
    }

    /// Records a broker's limit. Zero means no limit.
    pub fn note(&mut self, broker: BrokerId, limit: u32) {
        match usize::try_from(limit) {
            Ok(0) | Err(_) => self.0.remove(&broker),
            Ok(limit) => self.0.insert(broker, limit),
        };
    }

    /// Whether the broker can open the files of `replicas` replicas.
    pub(super) fn allows(&self, broker: BrokerId, replicas: usize) -> bool {
        self.0.get(&broker).is_none_or(|&limit| replicas <= limit)
    }

    /// Checks that no broker exceeds its limit when `assignments` are added to the partitions in `image`.
    pub(super) fn check(
        &self,
        image: &ClusterImage,
        assignments: &[Vec<BrokerId>],
    ) -> Result<(), TooManyReplicas> {
        for (&broker, &limit) in &self.0 {
            let gets = |replicas: &&Vec<BrokerId>| replicas.contains(&broker);
            let more = assignments.iter().filter(gets).count();
            let held = match image.partitions_by_broker.get(&broker) {
                Some(held) => held.len(),
                None => 0,
            };
            if more > 0 && held + more > limit {
                return Err(TooManyReplicas {
                    broker,
                    held,
                    more,
                    limit,
                });
            }
        }
        Ok(())
    }
}
