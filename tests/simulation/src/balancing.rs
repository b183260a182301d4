//! Runs the controller's balancer alongside the other faults, while a broker joins, brokers are drained, and one is
//! lost permanently.

use controller::decisions::{self, ControllerResult, DecisionContext, ReassignmentObstacle};
use metadata::{ConfigResource, records};
use protocol::BrokerId;
use protocol::features::REASSIGNMENT;
use protocol::grpc::v1::{AlterPartitionReassignmentsRequest, AlterReassignment, PartitionRef};

use crate::controller::Waiting;
use crate::message::Node;
use crate::reassigning::finalize;
use crate::world::{Event, World};

/// The interval between balancer rounds (ms).
const ROUND: u64 = 500;
/// Shorter than many faults, so that brokers return during or just after the rebuild of their replicas.
const RECOVERY_DELAY: (&str, &str) = ("ottla.replica.recovery.delay.ms", "1500");

const UNCHANGED: ControllerResult<()> = ControllerResult {
    records: Vec::new(),
    reply: (),
};

impl World {
    /// Runs a balancer round on each controller that considers itself active.
    pub(crate) fn balance(&mut self) {
        self.after(ROUND, Event::Balance);
        for active in &mut self.actives {
            if !self.paused.contains_key(&active.node) {
                active.decide(&mut self.context, prepare, |()| Waiting::Nobody);
                active.balance(&mut self.context);
                if let Some(lost) = self.lost.filter(|_| self.healing) {
                    let decision = |view: DecisionContext<'_>| cancel_reassignments_to(view, BrokerId(lost));
                    active.decide(&mut self.context, decision, |()| Waiting::Nobody);
                }
            }
        }
    }

    /// Drains a random broker and resumes all others.
    pub(crate) fn drain(&mut self) {
        let next = self.context.random.between(1_000, 8_000);
        self.after(next, Event::Drain);
        let brokers = self.context.plan.brokers;
        // Half of the time the id is out of range, so no broker is drained.
        let drained = self.context.random.between(1, 2 * brokers as u64) as Node;
        let drained = (!self.healing).then_some(drained);
        let term = self.term;
        let Some(active) = self.actives.iter_mut().find(|active| active.term == term) else {
            return;
        };
        for id in 1..=brokers {
            let decision = |view: DecisionContext<'_>| {
                if drained == Some(id) {
                    decisions::drain(view, BrokerId(id)).unwrap_or(UNCHANGED)
                } else {
                    decisions::resume(view, BrokerId(id))
                }
            };
            active.decide(&mut self.context, decision, |()| Waiting::Nobody);
        }
    }

    /// Permanently removes a broker and its disk, as soon as no other disk is missing. The cluster must fully recover
    /// without it.
    pub(crate) fn lose_broker(&mut self) {
        if self.healing {
            return;
        }
        let node = self.context.random.between(1, self.context.plan.brokers as u64) as Node;
        if self.may_lose_a_disk() {
            self.wipe(node, 0);
            self.lost = Some(node);
            self.context.checker.counts.lost_brokers += 1;
        } else {
            self.after(ROUND, Event::Lose);
        }
    }
}

/// The balancer leaves an operator's reassignment to a lost broker alone and reports it. The operator cancels it.
fn cancel_reassignments_to(view: DecisionContext<'_>, lost: BrokerId) -> ControllerResult<()> {
    let stalled = decisions::stalled_reassignments(view).into_iter();
    let cancellations = stalled
        .filter(|stuck| stuck.why == ReassignmentObstacle::DestinationGone(lost))
        .map(|stuck| AlterReassignment {
            partition: Some(PartitionRef {
                topic_id: stuck.partition.topic_id.to_vec().into(),
                partition: stuck.partition.partition.get(),
                ..PartitionRef::default()
            }),
            ..AlterReassignment::default()
        });
    let request = AlterPartitionReassignmentsRequest {
        partitions: cancellations.collect(),
        allow_replication_factor_change: true,
    };
    ControllerResult {
        records: decisions::alter_reassignments(view, &request, 0).records,
        reply: (),
    }
}

/// Enables the balancer, one step per call: finalizes `metadata.version`, then sets the recovery delay.
fn prepare(view: DecisionContext<'_>) -> ControllerResult<()> {
    let (everybody, (key, delay)) = (ConfigResource::ClusterDefault, RECOVERY_DELAY);
    let settings = view.image.configs.get(&everybody);
    if view.image.metadata_version() < REASSIGNMENT {
        finalize()
    } else if settings.is_some_and(|settings| settings.contains_key(key)) {
        UNCHANGED
    } else {
        ControllerResult {
            records: vec![records::config_record(&everybody, key, Some(delay))],
            reply: (),
        }
    }
}
