//! The new replicas that brokers must not copy now, because they would not fit on their disks.
//!
//! A reassignment is accepted whatever its size, as in Kafka. Its copy then waits, and continues by itself once it fits.
//! The list is not in the metadata log: each broker gets its part with the state of its session.

use std::collections::{BTreeMap, BTreeSet};

use metadata::configs::followers_skip_tiered_records;
use protocol::grpc::v1::HeldCopy;
use protocol::{BrokerId, TopicPartition};

use super::{DecisionContext, free_space::copies_without_space};

/// The held copies, by destination broker.
#[derive(Debug, Default)]
pub struct HeldCopies(BTreeMap<BrokerId, BTreeSet<TopicPartition>>);

impl HeldCopies {
    /// Finds the copies that do not fit. A replica that skips the tiered records may need much less than the leader's
    /// log has, so only its broker stops it, close to the disk's reserve.
    pub fn find(view: DecisionContext<'_>) -> Self {
        let skips_tiered = followers_skip_tiered_records(view.image, view.defaults);
        let mut held = Self::default();
        for (tp, broker) in copies_without_space(view) {
            let pointer = view.image.tiering.pointer(tp);
            if !(skips_tiered && pointer.is_some_and(|pointer| pointer.has_remote_records())) {
                held.0.entry(broker).or_default().insert(tp);
            }
        }
        held
    }

    /// Whether the broker's copy of the partition is held.
    pub fn contains(&self, broker: BrokerId, tp: TopicPartition) -> bool {
        self.0.get(&broker).is_some_and(|held| held.contains(&tp))
    }

    /// The list that the broker receives.
    pub fn of(&self, broker: BrokerId) -> Vec<HeldCopy> {
        let held = self.0.get(&broker).into_iter().flatten();
        held.map(|tp| HeldCopy {
            topic_id: tp.topic_id.to_vec().into(),
            partition: tp.partition.get(),
        })
        .collect()
    }
}
