//! A partition's in-sync replicas are down, and an operator runs `ottla partitions recover`. They come back later, with
//! records that the new leader lacks, or with a log that retention has emptied at an offset beyond the leader's end.

use controller::decisions::{self, DecisionContext};
use protocol::TopicPartition;
use protocol::grpc::v1::{PartitionRecovery, RecoverPartitionsRequest};

use crate::controller::Waiting;
use crate::message::Node;
use crate::world::{Event, World};

/// How long producers pause so that retention can empty every replica (ms).
const QUIET: u64 = 1_500;

/// The steps of a scenario in which a partition loses its in-sync replicas.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PartitionLoss {
    /// One replica goes down, and falls behind.
    Begin,
    /// Producers pause.
    Pause,
    /// All of the partition's records expire.
    Expire(TopicPartition),
    /// The other replicas go down as the stale one comes back.
    Lose(TopicPartition, Node),
    /// The operator runs the command, with this many retries in case it has no effect.
    Recover(TopicPartition, u32),
}

impl World {
    pub(crate) fn continue_partition_loss(&mut self, step: PartitionLoss) {
        if self.healing {
            return;
        }
        match step {
            PartitionLoss::Begin => self.begin_partition_loss(),
            PartitionLoss::Pause => self.quiet_until = self.context.now + QUIET,
            PartitionLoss::Expire(tp) => self.expire_records(tp, 0),
            PartitionLoss::Lose(tp, stale) => {
                let replicas = self
                    .actual
                    .partition(tp)
                    .map(|partition| partition.replicas.clone());
                for id in replicas.into_iter().flatten().filter(|id| id.get() != stale) {
                    let span = self.context.random.between(2_000, 7_000);
                    self.keep_down(id.get(), span);
                }
                self.after(500, Event::PartitionLoss(PartitionLoss::Recover(tp, 12)));
            }
            PartitionLoss::Recover(tp, retries) => {
                self.recover_partition(tp);
                if let Some(retries) = retries.checked_sub(1) {
                    self.after(400, Event::PartitionLoss(PartitionLoss::Recover(tp, retries)));
                }
            }
        }
    }

    fn begin_partition_loss(&mut self) {
        let next = self.context.random.between(15_000, 30_000);
        self.after(next, Event::PartitionLoss(PartitionLoss::Begin));
        let partitions = self.partitions();
        let Some(tp) = self.context.random.pick(&partitions) else {
            return;
        };
        let replicas = self
            .actual
            .partition(tp)
            .map(|partition| partition.replicas.clone());
        let Some(stale) = self.context.random.pick(&replicas.unwrap_or_default()) else {
            return;
        };
        let span = QUIET + self.context.random.between(500, 2_500);
        self.keep_down(stale.get(), span);
        if self.context.random.chance(70) {
            self.after(span - QUIET, Event::PartitionLoss(PartitionLoss::Pause));
            self.after(span - QUIET / 2, Event::PartitionLoss(PartitionLoss::Expire(tp)));
        }
        self.after(span, Event::PartitionLoss(PartitionLoss::Lose(tp, stale.get())));
    }

    /// Asks the controller to elect the best responding replica, if the partition has no leader. Like the command, it
    /// ranks by the latest epoch, then by the longest log.
    fn recover_partition(&mut self, tp: TopicPartition) {
        let partition = self
            .actual
            .partition(tp)
            .filter(|partition| partition.leader.is_none());
        let (Some(topic), Some(partition)) = (self.actual.topics.get(&tp.topic_id), partition) else {
            return;
        };
        let responding = self.brokers.iter().filter(|broker| {
            let is_replica = partition.replicas.iter().any(|id| id.get() == broker.id);
            is_replica && broker.process.is_some() && !self.paused.contains_key(&broker.id)
        });
        let best = responding
            .max_by_key(|broker| broker.disk.logs.get(&tp).map(|log| (log.last_epoch(), log.end())));
        let term = self.term;
        let (Some(best), Some(active)) = (best, self.actives.iter_mut().find(|active| active.term == term))
        else {
            return;
        };
        let request = RecoverPartitionsRequest {
            partitions: vec![PartitionRecovery {
                topic: topic.name.to_string(),
                partition: tp.partition.get(),
                partition_epoch: partition.partition_epoch.get(),
                leader: best.id,
            }],
        };
        let decision = |view: DecisionContext<'_>| decisions::recover_partitions(view, &request);
        active.decide(&mut self.context, decision, |_| Waiting::Nobody);
    }
}
