//! Reassigns partitions alongside the other faults, and sometimes cancels a reassignment.

use controller::decisions::{self, ControllerResult, DecisionContext};
use metadata::records;
use protocol::features::{METADATA_VERSION, REASSIGNMENT};
use protocol::grpc::v1::{
    AlterPartitionReassignmentsRequest, AlterReassignment, BrokerIds, FeatureRecord, PartitionRef,
    metadata_record::Record,
};

use crate::controller::Waiting;
use crate::world::{Event, World};

/// The minimum number of replicas. With three, two have each acknowledged record, so one disk may be lost.
const FEWEST: u64 = 3;

impl World {
    /// Reassigns a random partition and schedules the next reassignment.
    pub(crate) fn reassign(&mut self) {
        if self.healing {
            return;
        }
        let next = self.context.random.between(200, 5_000);
        self.after(next, Event::Reassign);
        self.reassign_some_partition();
    }

    pub(crate) fn reassign_some_partition(&mut self) {
        let partitions = self.partitions();
        let Some(tp) = self.context.random.pick(&partitions) else {
            return;
        };
        let target = (!self.context.random.chance(20)).then(|| self.draw_replicas());
        let term = self.term;
        let Some(active) = self.actives.iter_mut().find(|active| active.term == term) else {
            return;
        };
        self.context.checker.counts.reassignments += 1;
        let request = AlterPartitionReassignmentsRequest {
            partitions: vec![AlterReassignment {
                partition: Some(PartitionRef {
                    topic_id: tp.topic_id.to_vec().into(),
                    partition: tp.partition.get(),
                    ..PartitionRef::default()
                }),
                target,
                replication_factor: 0,
                unpin: false,
            }],
            allow_replication_factor_change: true,
        };
        let decision = |view: DecisionContext<'_>| {
            if view.image.metadata_version() < REASSIGNMENT {
                return finalize();
            }
            ControllerResult {
                records: decisions::alter_reassignments(view, &request, 0).records,
                reply: (),
            }
        };
        active.decide(&mut self.context, decision, |()| Waiting::Nobody);
    }

    /// Picks three or more brokers in random order.
    fn draw_replicas(&mut self) -> BrokerIds {
        let random = &mut self.context.random;
        let mut left: Vec<i32> = (1..=self.context.plan.brokers).collect();
        // If a broker may be lost permanently, a spare one must remain to replace it.
        let limit = self.context.plan.founders() as u64;
        let count = random.between(FEWEST.min(limit), limit);
        let mut ids = Vec::new();
        for _ in 0..count {
            let id = random.pick(&left).unwrap_or(1);
            left.retain(|&other| other != id);
            ids.push(id);
        }
        BrokerIds { ids }
    }
}

/// Finalizes the `metadata.version` that allows reassignments.
pub(crate) fn finalize() -> ControllerResult<()> {
    finalize_level(REASSIGNMENT)
}

pub(crate) fn finalize_level(level: i16) -> ControllerResult<()> {
    let feature = FeatureRecord {
        name: METADATA_VERSION.to_owned(),
        level: level.into(),
    };
    ControllerResult {
        records: vec![records::record(Record::Feature(feature))],
        reply: (),
    }
}
