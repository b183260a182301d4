//! Copies that the metadata does not assign to their broker. This module carries out the decisions of
//! `replication::replica_removal`.

use metadata::ClusterImage;
use protocol::BrokerId;
use replication::replica_removal::{LocalReplicaCopy, ReplicaRemovalDecision, decide_copy};

use crate::broker::Broker;
use crate::context::Context;
use crate::settings::Mutation;

impl Broker {
    /// Removes copies, marks them as strays, or restores them, as `image` requires.
    pub(crate) fn sort_copies(&mut self, image: &ClusterImage, context: &mut Context) {
        let in_use = std::mem::take(&mut self.disk.logs).into_iter();
        let strays = std::mem::take(&mut self.disk.strays).into_iter();
        let copies = in_use
            .map(|copy| (copy, true))
            .chain(strays.map(|copy| (copy, false)));
        for ((tp, mut log), was_in_use) in copies {
            let copy = LocalReplicaCopy {
                partition: tp,
                was_assigned: log.was_assigned,
                last_epoch: log.epochs.latest(),
            };
            let decision = decide_copy(image, BrokerId(self.id), copy);
            if decision == ReplicaRemovalDecision::Assigned {
                if !was_in_use {
                    log.recover();
                }
                self.disk.logs.insert(tp, log);
            } else if decision.removes() || context.is(Mutation::RemovesUnassignedCopies) {
                context.checker.counts.removed_copies += 1;
                context.checker.removals.push((self.id, tp, log));
            } else {
                context.checker.counts.strays += u64::from(was_in_use);
                log.was_assigned &= image.partition(tp).is_some();
                self.disk.strays.insert(tp, log);
            }
        }
    }
}
