//! How many replicas each broker may open files for, as it said when it opened its session.

use std::collections::BTreeMap;

use metadata::ClusterImage;
use protocol::BrokerId;

/// The limits of the brokers that have told one to this controller.
#[derive(Clone, Debug, Default)]
pub struct ReplicaLimits(BTreeMap<BrokerId, usize>);

/// Partitions that would get replicas at a broker that cannot open their logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "broker {broker} holds {held} replicas and would get {more} more, and may open files for {limit}: raise its limit \
     there (ulimit -n, LimitNOFILE=) and restart it, or make fewer partitions"
)]
pub struct TooManyReplicas {
    /// The broker.
    pub broker: BrokerId,
    /// What it holds.
    pub held: usize,
    /// What it would get.
    pub more: usize,
    /// What it can hold.
    pub limit: usize,
}

static NONE: ReplicaLimits = ReplicaLimits(BTreeMap::new());

impl ReplicaLimits {
    /// For decisions that have nothing to do with them.
    pub fn none() -> &'static Self {
        &NONE
    }

    /// What a broker says; 0: it has no limit.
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

    /// Whether there is room for new partitions with these replicas beside those of `image`.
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
