//! All controllers are lost, and an operator runs `ottla quorum recover`.
//!
//! The product's code selects the metadata, continues it, and decides whether the recovered controller may become
//! active. One controller may survive, with its whole log or from a backup. Brokers that are down or paused do not
//! respond. If one of them has newer metadata, it rejects the recovered quorum until the operator removes its stored
//! metadata.
//!
//! RecoveryKeepsMetadata: the recovery starts from metadata that is at least as new as any that it was offered.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use controller::quorum_recovery::activation::{
    PendingQuorumRecovery, ProbedNodeState, RecoveryActivationBlocked,
};
use controller::quorum_recovery::selection::{ControllerMetadataImage, MetadataSelectionError, select_base};
use metadata::{ClusterImage, MetadataLogPosition, QuorumRecoveryHistoryEntry, recovered_image};
use protocol::grpc::v1::MetadataEntry;
use protocol::{BrokerId, Offset, TopicPartition};

use crate::message::{CONTROLLERS, Entry, Node};
use crate::voters::Quorum;
use crate::world::{Event, World};

/// How long the operator waits before retrying (ms).
const RETRY: u64 = 700;
/// The operator's wall clock when a run begins. A recovery raises leader epochs by the seconds that have passed.
const WALL_CLOCK_START_MS: i64 = 1_800_000_000_000;
/// Runs compress time: what an operator does in a virtual second takes a real minute.
const OPERATOR_SLOWDOWN: i64 = 60;

/// The steps of a scenario in which the quorum is lost.
#[derive(Clone, Copy, Debug)]
pub(crate) enum QuorumLoss {
    /// One broker goes down and misses the following changes.
    Begin,
    /// The metadata changes in a way that matters: a topic is replaced, or a partition gets other replicas.
    Change,
    /// The controllers are lost, and often other brokers than `stale` go down with them.
    Lose { stale: Node },
    /// The operator runs the command. `survivor` is the last offset that a surviving controller has.
    Recover { survivor: Option<usize> },
    /// The recovered controller starts.
    Activate { survivor: Option<usize> },
    /// The operator looks for brokers that reject the quorum.
    Override,
}

/// The state that the command has written for the recovered controller's start.
pub(crate) struct Recovered {
    image: ClusterImage,
    pending: PendingQuorumRecovery,
}

impl World {
    pub(crate) fn continue_quorum_loss(&mut self, step: QuorumLoss) {
        match step {
            QuorumLoss::Begin | QuorumLoss::Change | QuorumLoss::Lose { .. } if self.healing => {}
            QuorumLoss::Begin => {
                let (stale, span) = (self.some_broker(), self.context.random.between(1_000, 5_000));
                self.keep_down(stale, span);
                self.after(span / 4, Event::QuorumLoss(QuorumLoss::Change));
                self.after(span, Event::QuorumLoss(QuorumLoss::Lose { stale }));
            }
            QuorumLoss::Change if self.context.plan.reassigns && self.context.random.chance(60) => {
                self.reassign_some_partition();
            }
            QuorumLoss::Change => self.recreate(0),
            QuorumLoss::Lose { stale } => self.lose_quorum(stale),
            QuorumLoss::Recover { survivor } => self.recover_quorum(survivor),
            QuorumLoss::Activate { survivor } => self.activate(survivor),
            QuorumLoss::Override => self.override_rejections(),
        }
    }

    fn lose_quorum(&mut self, stale: Node) {
        self.quorum.is_lost = true;
        self.actives.clear();
        for conn in CONTROLLERS
            .into_iter()
            .flat_map(|node| self.connections_of(node))
            .collect::<Vec<_>>()
        {
            self.break_off(conn, 200);
        }
        let is_controllers = |(a, b): &(Node, Node)| CONTROLLERS.contains(a) || CONTROLLERS.contains(b);
        let severed = self.ends.iter().filter(|(_, ends)| is_controllers(ends));
        self.quorum.severed = severed.map(|(&conn, _)| conn).collect();
        let silent_percent = self.context.random.pick(&[0, 50, 100, 100]).unwrap_or(0);
        for node in (1..=self.context.plan.brokers).filter(|&node| node != stale) {
            let span = self.context.random.between(4_000, 8_000);
            if !self.context.random.chance(silent_percent) {
                continue;
            }
            if self.context.random.chance(70) {
                self.keep_down(node, span);
            } else {
                self.pause(node, span);
            }
        }
        let first = self.quorum.snapshot.as_ref().and_then(|image| image.offset);
        let (first, last) = (
            first.map_or(0, |offset| offset.0 as u64),
            self.log.len() as u64 - 1,
        );
        let backup = self.context.random.between(first, last);
        let survivor = self
            .context
            .random
            .pick(&[None, None, Some(backup), Some(last)])
            .flatten();
        let survivor = survivor.map(|offset| offset as usize);
        let delay = self.context.random.between(100, 2_000);
        self.after(delay, Event::QuorumLoss(QuorumLoss::Recover { survivor }));
    }

    /// The state of each broker, as the command's probes find it.
    fn probe_brokers(&self) -> BTreeMap<BrokerId, ProbedNodeState> {
        let states = self.brokers.iter().map(|broker| {
            let stored = &broker.disk.metadata;
            let state = match broker.process {
                None => ProbedNodeState::Down,
                Some(_) if self.paused.contains_key(&broker.id) => ProbedNodeState::Unresponsive,
                Some(_) => ProbedNodeState::Up {
                    position: MetadataLogPosition::of(stored),
                    recovery: stored.recoveries.last().map(|recovery| recovery.start.get()),
                },
            };
            (BrokerId(broker.id), state)
        });
        states.collect()
    }

    fn recover_quorum(&mut self, survivor: Option<usize>) {
        let states = self.probe_brokers();
        let offered: BTreeMap<_, _> = self
            .brokers
            .iter()
            .map(|broker| (BrokerId(broker.id), &broker.disk.metadata))
            .filter(|(id, stored)| {
                matches!(states[id], ProbedNodeState::Up { .. }) && stored.offset.is_some()
            })
            .map(|(id, stored)| (id, Arc::new(stored.clone())))
            .collect();
        let controller = survivor.map(|offset| ControllerMetadataImage {
            id: BrokerId(CONTROLLERS[0]),
            image: Arc::new(self.images[offset].clone()),
        });
        let controllers = controller.as_slice();
        let (base, has_diverged) = match select_base(&offered, controllers, None) {
            Err(MetadataSelectionError::Diverged(newest, _)) => {
                (select_base(&offered, controllers, Some(newest)), true)
            }
            selected => (selected, false),
        };
        let Ok(base) = base.map(|base| base.image) else {
            return self.after(RETRY, Event::QuorumLoss(QuorumLoss::Recover { survivor }));
        };
        if let Some((id, newer)) = offered
            .iter()
            .find(|(_, image)| image.offset > base.offset && !has_diverged)
        {
            let what = format!(
                "it starts from {:?}, and broker {id} offered {:?}",
                base.offset, newer.offset
            );
            self.context.checker.fail("RecoveryKeepsMetadata", what);
        }
        let recovery = QuorumRecoveryHistoryEntry {
            base: base.offset.unwrap_or_default(),
            base_epoch: base.epoch,
            start: Offset(self.context.random.between(1 << 32, 1 << 33) as i64),
            time_ms: WALL_CLOCK_START_MS + self.context.now as i64 * OPERATOR_SLOWDOWN,
        };
        let mut image = recovered_image(&base, recovery, self.term.next()).expect("the epochs have room");
        // The product skips a random number of offsets to get past any that it does not know. Here all offsets are
        // known and serve as indexes, so the gap is closed again.
        let start = Offset(self.log.len() as i64 + 1);
        image.offset = Some(start);
        image.recoveries.pop();
        image
            .recoveries
            .push(QuorumRecoveryHistoryEntry { start, ..recovery });
        if self.lowers_leader_epochs(&image) {
            return self.after(RETRY, Event::QuorumLoss(QuorumLoss::Recover { survivor }));
        }
        let (required, excluded): (BTreeSet<_>, _) =
            offered.keys().partition(|id| base.continues(&offered[id]));
        let seen = offered
            .values()
            .chain([&base])
            .flat_map(|image| &image.recoveries);
        let addresses = base
            .brokers
            .keys()
            .chain(&required)
            .map(|&id| (id, String::new()));
        let pending = PendingQuorumRecovery {
            brokers: addresses.collect(),
            replaces: seen.map(|recovery| recovery.start.get()).collect(),
            required,
            excluded,
            controllers: BTreeSet::new(),
        };
        self.recovered = Some(Recovered { image, pending });
        let delay = self.context.random.between(1, RETRY);
        self.after(delay, Event::QuorumLoss(QuorumLoss::Activate { survivor }));
    }

    /// Whether a broker that did not respond has followed an unrelated recovery with higher leader epochs. If that
    /// broker is overridden and then elected, its log rejects appends. The product relies on the clock to prevent this.
    fn lowers_leader_epochs(&self, image: &ClusterImage) -> bool {
        let mut logs = self
            .brokers
            .iter()
            .flat_map(|broker| broker.disk.logs.iter().chain(&broker.disk.strays));
        logs.any(|(&tp, log)| {
            let partition = image.partition(tp);
            partition.is_some_and(|partition| log.last_epoch() > Some(partition.leader_epoch))
        })
    }

    fn activate(&mut self, survivor: Option<usize>) {
        let Some(Recovered { image, pending }) = self.recovered.take() else {
            return;
        };
        let mut states = self.probe_brokers();
        states.retain(|id, _| pending.brokers.contains_key(id));
        match pending.brokers_to_query(&image, &states, &[]) {
            Ok(_) => self.start_recovered_quorum(image),
            Err(
                RecoveryActivationBlocked::WaitingForBrokers(_) | RecoveryActivationBlocked::Unresponsive(_),
            ) if self.context.random.chance(70) => {
                self.recovered = Some(Recovered { image, pending });
                self.after(RETRY, Event::QuorumLoss(QuorumLoss::Activate { survivor }));
            }
            Err(_) => self.after(RETRY, Event::QuorumLoss(QuorumLoss::Recover { survivor })),
        }
    }

    fn start_recovered_quorum(&mut self, image: ClusterImage) {
        self.context.checker.counts.quorum_recoveries += 1;
        self.note_lost_metadata(&image);
        self.term = image.epoch;
        // Offsets are indexes, so the gap gets entries. They are never streamed.
        while Some(Offset(self.log.len() as i64)) <= image.offset {
            self.log.push(Entry {
                offset: Offset(self.log.len() as i64),
                term: self.term,
                body: MetadataEntry::default(),
            });
            self.images.push(image.clone());
        }
        let voter = (CONTROLLERS[0], self.fresh_raft_id());
        let severed = std::mem::take(&mut self.quorum.severed);
        self.quorum = Quorum::of(&[voter], self.log.len());
        self.quorum.severed = severed;
        self.quorum.snapshot = Some(image.clone());
        self.context.voters = vec![voter.0];
        self.actual = image;
        self.elect();
        self.after(RETRY, Event::QuorumLoss(QuorumLoss::Override));
        if self.context.random.chance(30) {
            let delay = self.context.random.between(1, 8_000);
            self.after(delay, Event::QuorumLoss(QuorumLoss::Begin));
        }
    }

    /// If a broker has acted on entries that the recovery lacks, the recovered ISRs may be wrong, and records may be lost.
    /// Otherwise every invariant goes on holding.
    fn note_lost_metadata(&mut self, recovered: &ClusterImage) {
        let mut is_lossy = false;
        for broker in &mut self.brokers {
            if MetadataLogPosition::of(&broker.disk.metadata)
                .is_none_or(|stored| stored.is_in_log_of(recovered))
            {
                continue;
            }
            is_lossy = true;
            let assigned = recovered.partitions_by_broker.get(&BrokerId(broker.id));
            for (tp, log) in broker.disk.all_logs() {
                log.is_orphan = assigned.is_none_or(|assigned| !assigned.contains(tp));
            }
        }
        for topic in recovered.topics.values().filter(|_| is_lossy) {
            for (&index, partition) in &topic.partitions {
                let history = self.context.checker.history(TopicPartition::new(topic.id, index));
                history.accept_loss(partition.leader_epoch);
            }
        }
    }

    /// Follows the advice of a broker that rejects the quorum: stops it, and removes its stored metadata.
    fn override_rejections(&mut self) {
        if self.quorum.is_lost {
            return;
        }
        self.after(RETRY, Event::QuorumLoss(QuorumLoss::Override));
        let rejecting = self.brokers.iter().find(|broker| {
            broker
                .process
                .as_ref()
                .is_some_and(|process| process.rejects_quorum)
        });
        let Some(node) = rejecting.map(|broker| broker.id) else {
            return;
        };
        self.context.checker.counts.rejected_quorums += 1;
        self.crash(node, false, 100);
        self.with_broker(node, |broker, _| {
            broker.disk.metadata = ClusterImage::default();
            for log in broker.disk.logs.values_mut() {
                log.was_assigned = false;
            }
        });
    }
}
