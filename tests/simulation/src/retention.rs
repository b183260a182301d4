//! Retention moves the log start, as far as `PartitionState::retention_limit` allows.

use protocol::{Offset, TopicPartition};

use crate::broker::Broker;
use crate::context::Context;
use crate::world::{Event, World};

impl World {
    /// Retention deletes some records of one partition, and runs again later.
    pub(crate) fn run_retention(&mut self) {
        if self.healing {
            return;
        }
        let next = self.context.random.between(500, 8_000);
        self.after(next, Event::Retention);
        let partitions = self.partitions();
        if let Some(tp) = self.context.random.pick(&partitions) {
            let kept = self.context.random.pick(&[0, 2, 10, 40]).unwrap_or(0);
            self.expire_records(tp, kept);
        }
    }

    /// All but the last `kept` records have expired, on every broker that is running.
    pub(crate) fn expire_records(&mut self, tp: TopicPartition, kept: i64) {
        for broker in &mut self.brokers {
            if !self.paused.contains_key(&broker.id) {
                broker.expire_records(tp, kept, &mut self.context);
            }
        }
    }
}

impl Broker {
    fn expire_records(&mut self, tp: TopicPartition, kept: i64, context: &mut Context) {
        let replica = self
            .process
            .as_ref()
            .and_then(|process| process.replicas.get(&tp));
        let (Some(replica), Some(log)) = (replica, self.disk.logs.get(&tp)) else {
            return;
        };
        let view = log.view(false);
        let start = replica.state.retention_limit(view).min(Offset(view.end.0 - kept));
        if start > view.start && self.advance_log_start(tp, start) {
            context.checker.counts.deletions += 1;
            context.checker.counts.emptied_logs += u64::from(start == view.end);
            self.pump(context);
        }
    }

    /// Deletes the replica's records below `start`. Returns whether any were deleted.
    pub(crate) fn advance_log_start(&mut self, tp: TopicPartition, start: Offset) -> bool {
        let is_held = self.is_held(tp);
        let (Some(process), Some(log)) = (&mut self.process, self.disk.logs.get_mut(&tp)) else {
            return false;
        };
        let Some(replica) = process.replicas.get_mut(&tp) else {
            return false;
        };
        if is_held || start <= log.view(false).start {
            return false;
        }
        log.advance_start(start);
        replica.state.on_log_start(start);
        process.moved.insert(tp);
        true
    }
}
