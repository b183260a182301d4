//! Tests of the replica state machine, with one test per rule, grouped by subject. This file holds their fixture.

mod commitment;
mod confirmation;
mod deletion;
mod fetching;
mod log_start;
mod membership;
mod mirror;
mod removal;
mod roles;

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::PartitionRegistration;
use protocol::{BrokerEpoch, BrokerId, DirectoryId, LeaderEpoch, Offset, PartitionEpoch};

use super::{
    BrokerLookup, EpochLookup, LogView, PartitionAssignment, PartitionEffects, PartitionEventInputs,
    PartitionState, RoleTransition,
};
use crate::{
    AlterIsr, AlteredPartition, FollowerFetch, FollowerFetchDecision, FollowerFetchError, IsrError,
    LogPosition, MonotonicTime,
};

const ME: BrokerId = BrokerId(1);
const TWO: BrokerId = BrokerId(2);
const THREE: BrokerId = BrokerId(3);
const LAG_MAX: Duration = Duration::from_secs(30);
/// The verdict that empties a follower's log.
const RESET: FollowerFetchDecision = FollowerFetchDecision::Diverged {
    epoch: Some(LeaderEpoch(5)),
    end_offset: Offset(0),
};

/// Broker `n` is registered with epoch `10 * n`; those in `fenced` are not eligible.
#[derive(Default)]
struct Cluster {
    fenced: Vec<BrokerId>,
    slow: Vec<BrokerId>,
    epochs: BTreeMap<BrokerId, BrokerEpoch>,
}

fn epoch_of(broker: BrokerId) -> BrokerEpoch {
    BrokerEpoch(i64::from(broker.0) * 10)
}

impl BrokerLookup for Cluster {
    fn epoch(&self, broker: BrokerId) -> Option<BrokerEpoch> {
        Some(
            self.epochs
                .get(&broker)
                .copied()
                .unwrap_or_else(|| epoch_of(broker)),
        )
    }

    fn is_eligible(&self, broker: BrokerId) -> bool {
        !self.fenced.contains(&broker)
    }

    fn is_too_slow(&self, broker: BrokerId, _: usize) -> bool {
        self.slow.contains(&broker)
    }

    fn is_live(&self, broker: BrokerId) -> bool {
        !self.fenced.contains(&broker)
    }
}

/// Ends of epochs, ascending: (epoch, end offset).
struct Epochs(Vec<(i32, i64)>);

impl EpochLookup for Epochs {
    fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.0
            .iter()
            .rev()
            .find(|(e, _)| *e <= epoch.0)
            .map(|(e, end)| (LeaderEpoch(*e), Offset(*end)))
    }
}

fn record(
    leader: Option<BrokerId>,
    leader_epoch: i32,
    partition_epoch: i32,
    isr: &[i32],
) -> PartitionRegistration {
    PartitionRegistration {
        replicas: vec![ME, TWO, THREE],
        directories: vec![DirectoryId::ZERO; 3],
        isr: isr.iter().copied().map(BrokerId).collect(),
        elr: Vec::new(),
        leader,
        leader_epoch: LeaderEpoch(leader_epoch),
        partition_epoch: PartitionEpoch(partition_epoch),
        adding: Vec::new(),
        removing: Vec::new(),
    }
}

fn log(end: i64, durable: i64) -> LogView {
    LogView {
        start: Offset(0),
        end: Offset(end),
        durable: Offset(durable),
    }
}

/// A replica on broker 1, with its log offsets, cluster metadata and clock.
struct Replica {
    state: PartitionState,
    log: LogView,
    cluster: Cluster,
    epochs: Epochs,
    now: MonotonicTime,
}

impl Replica {
    fn leading(end: i64, isr: &[i32]) -> Self {
        let log = log(end, end);
        let mut replica = Self {
            state: PartitionState::new(ME, LAG_MAX, log, None),
            log,
            cluster: Cluster::default(),
            epochs: Epochs(vec![(4, end), (5, end)]),
            now: MonotonicTime(1_000),
        };
        let (transition, _) = replica.apply(&record(Some(ME), 5, 7, isr));
        assert_eq!(
            transition,
            RoleTransition::BecameLeader {
                epoch: LeaderEpoch(5),
                start: Offset(end)
            }
        );
        replica
    }

    fn apply(&mut self, record: &PartitionRegistration) -> (RoleTransition, PartitionEffects) {
        self.apply_with(record, 2, true)
    }

    /// Like [`Self::apply`], with another `min.insync.replicas`, or after the broker has resigned.
    fn apply_with(
        &mut self,
        record: &PartitionRegistration,
        min_isr: usize,
        may_lead: bool,
    ) -> (RoleTransition, PartitionEffects) {
        let assignment = PartitionAssignment {
            registration: record,
            my_epoch: epoch_of(ME),
            may_lead,
            min_isr,
        };
        let facts = PartitionEventInputs {
            log: self.log,
            brokers: &self.cluster,
            now: self.now,
        };
        self.state.apply_registration(&assignment, &facts)
    }

    fn appended(&mut self, end: i64, durable: i64) -> PartitionEffects {
        self.log = log(end, durable);
        self.epochs = Epochs(vec![(4, self.state.leader().unwrap().start().0), (5, end)]);
        let facts = PartitionEventInputs {
            log: self.log,
            brokers: &self.cluster,
            now: self.now,
        };
        self.state.on_log_progress(&facts)
    }

    fn fetch_in(
        &mut self,
        from: BrokerId,
        broker_epoch: BrokerEpoch,
        leader_epoch: i32,
        last_epoch: Option<i32>,
        end: i64,
        durable: i64,
    ) -> Result<(FollowerFetchDecision, PartitionEffects), FollowerFetchError> {
        let facts = PartitionEventInputs {
            log: self.log,
            brokers: &self.cluster,
            now: self.now,
        };
        let fetch = FollowerFetch {
            leader_epoch: LeaderEpoch(leader_epoch),
            position: LogPosition {
                last_epoch: last_epoch.map(LeaderEpoch),
                log_end: Offset(end),
                durable: Offset(durable),
                log_start: Offset(0),
            },
        };
        self.state
            .on_follower_fetch(from, broker_epoch, &fetch, &self.epochs, &facts)
    }

    /// A fetch of this leader epoch from a follower that holds `start..end`, all of the epoch before.
    fn fetch_holding(
        &mut self,
        from: BrokerId,
        start: i64,
        end: i64,
    ) -> (FollowerFetchDecision, PartitionEffects) {
        self.try_fetch_holding(from, start, end).unwrap()
    }

    fn try_fetch_holding(
        &mut self,
        from: BrokerId,
        start: i64,
        end: i64,
    ) -> Result<(FollowerFetchDecision, PartitionEffects), FollowerFetchError> {
        let fetch = FollowerFetch {
            leader_epoch: LeaderEpoch(5),
            position: LogPosition {
                last_epoch: (start < end).then_some(LeaderEpoch(4)),
                log_end: Offset(end),
                durable: Offset(end),
                log_start: Offset(start),
            },
        };
        let facts = PartitionEventInputs {
            log: self.log,
            brokers: &self.cluster,
            now: self.now,
        };
        self.state
            .on_follower_fetch(from, epoch_of(from), &fetch, &self.epochs, &facts)
    }

    /// Sends a valid fetch that acknowledges the offsets below `end`.
    fn ack(&mut self, from: BrokerId, end: i64) -> PartitionEffects {
        let last = if end <= self.state.leader().unwrap().start().0 {
            4
        } else {
            5
        };
        let (verdict, effects) = self
            .fetch_in(from, epoch_of(from), 5, (end > 0).then_some(last), end, end)
            .unwrap();
        assert_eq!(verdict, FollowerFetchDecision::Continue { next: Offset(end) });
        effects
    }

    /// Reports whether a follower's disk is full, in this leader epoch.
    fn condition(&mut self, from: BrokerId, lacks_room: bool) -> PartitionEffects {
        let facts = PartitionEventInputs {
            log: self.log,
            brokers: &self.cluster,
            now: self.now,
        };
        self.state
            .on_follower_condition(from, LeaderEpoch(5), lacks_room, &facts)
    }

    fn tick(&mut self) -> PartitionEffects {
        let facts = PartitionEventInputs {
            log: self.log,
            brokers: &self.cluster,
            now: self.now,
        };
        self.state.on_tick(&facts)
    }

    fn decide(&mut self, change: &AlterIsr, outcome: Result<AlteredPartition, IsrError>) -> PartitionEffects {
        let facts = PartitionEventInputs {
            log: self.log,
            brokers: &self.cluster,
            now: self.now,
        };
        self.state.on_alter_isr_result(change, outcome, &facts)
    }

    /// Returns the controller's response that accepts `change`.
    fn accepted(change: &AlterIsr) -> AlteredPartition {
        AlteredPartition {
            leader: Some(ME),
            leader_epoch: change.leader_epoch,
            partition_epoch: change.partition_epoch.next(),
            isr: change.new_isr.iter().map(|(id, _)| *id).collect(),
        }
    }

    /// Time passes in ticks, with the given followers fetching at the log end.
    fn pass(&mut self, span: Duration, heartbeats: &[BrokerId]) -> PartitionEffects {
        let until = self.now.after(span);
        let mut last = PartitionEffects::default();
        while self.now < until && last.propose_isr.is_none() {
            self.now = self.now.after(Duration::from_millis(500));
            for &id in heartbeats {
                self.ack(id, self.log.end.0);
            }
            last = self.tick();
        }
        last
    }
}
