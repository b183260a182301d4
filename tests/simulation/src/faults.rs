//! Fault injection, and the healing phase that follows it.

use metadata::ClusterImage;
use protocol::BrokerId;

use crate::hangs::Hangs;
use crate::invariants;
use crate::message::Node;
use crate::settings::Mutation;
use crate::world::{Event, World, directory_id};

/// A fault kind without a weight. It occurs only if brokers have a second directory.
const FAIL_DIRECTORY: usize = usize::MAX;
/// The minimum number of copies of an acknowledged record (`min.insync.replicas`).
const COPIES: usize = 2;

impl World {
    /// Injects one fault and schedules the next.
    pub(crate) fn fault(&mut self) {
        if self.healing {
            return;
        }
        let brokers: Vec<Node> = self.brokers.iter().map(|broker| broker.id).collect();
        let weights = self.context.plan.weights;
        let kinds: Vec<usize> = (0..weights.len())
            .flat_map(|kind| std::iter::repeat_n(kind, weights[kind] as usize))
            .collect();
        let broker = self.context.random.pick(&brokers).unwrap_or(1);
        let voters = self.context.voters.clone();
        let controller = self.context.random.pick(&voters).unwrap_or(voters[0]);
        let span = self.context.random.between(50, 6_000);
        self.context.checker.counts.faults += 1;
        let fails = self.context.plan.directories > 1 && self.context.random.chance(25);
        if self.context.random.chance(8) {
            self.context.checker.counts.full_disks += 1;
            let until = self.context.now + span;
            self.with_broker(broker, |broker, _| broker.full_until = until);
        }
        if self.context.random.chance(15) {
            self.hang();
        }
        let kind = if fails {
            Some(FAIL_DIRECTORY)
        } else {
            self.context.random.pick(&kinds)
        };
        match kind {
            Some(FAIL_DIRECTORY) => self.fail_directory(broker, span),
            Some(0) => self.crash(broker, false, span),
            Some(1) => self.crash(broker, true, span),
            Some(2) => {
                for &broker in &brokers {
                    self.crash(broker, true, span);
                }
            }
            Some(3) => self.wipe(broker, span),
            Some(4) => self.pause(broker, span),
            Some(5) => {
                let others: Vec<Node> = brokers
                    .iter()
                    .chain(&voters)
                    .copied()
                    .filter(|n| *n != broker)
                    .collect();
                if let Some(other) = self.context.random.pick(&others) {
                    self.block(broker, other, span);
                    if self.context.random.chance(50) {
                        self.block(other, broker, span);
                    }
                }
            }
            Some(6) => {
                // Isolates a controller. If it is the active one, it keeps making decisions that never commit.
                for other in voters.into_iter().filter(|other| *other != controller) {
                    self.block(controller, other, span);
                    self.block(other, controller, span);
                }
                self.after(span / 2 + 1, Event::Elect);
            }
            Some(7) => {
                if self.context.random.chance(50) {
                    self.pause(controller, span);
                }
                self.elect();
            }
            Some(8) => {
                if self.context.random.chance(30) {
                    self.recreate(0);
                }
                for conn in self.connections_of(broker) {
                    if self.context.random.chance(50) {
                        self.break_off(conn, 100);
                    }
                }
            }
            // A leader dies together with the active controller.
            Some(9) => {
                let partitions = self.partitions();
                let leader = self
                    .context
                    .random
                    .pick(&partitions)
                    .and_then(|tp| self.actual.partition(tp)?.leader);
                let power = self.context.random.chance(50);
                self.crash(leader.map_or(broker, BrokerId::get), power, span);
                self.elect();
            }
            _ => {}
        }
        let next = self.context.random.between(1, self.context.plan.fault_every);
        self.after(next, Event::Fault);
    }

    pub(crate) fn crash(&mut self, node: Node, power: bool, back_after: u64) {
        self.after(back_after, Event::Start(node));
        if self.run_of(node) == 0 {
            return;
        }
        for conn in self.connections_of(node) {
            self.break_off(conn, 200);
        }
        self.paused.remove(&node);
        self.with_broker(node, |broker, context| {
            broker.process = None;
            let mut lost = false;
            for log in broker.disk.logs.values_mut().filter(|_| power) {
                let written = log.records.len() as u64;
                let kept = context.random.between(log.durable as u64, written);
                lost |= kept < written;
                log.truncate(kept as usize);
            }
            context.checker.counts.unsynced_losses += u64::from(lost);
        });
    }

    /// Wipes a broker's disks, regardless of other faults. `min.insync.replicas` 2 tolerates one lost disk, so the next
    /// one waits until the first has been rebuilt.
    pub(crate) fn wipe(&mut self, node: Node, back_after: u64) {
        if !self.may_lose_a_disk() {
            return;
        }
        self.crash(node, false, back_after);
        self.context.checker.counts.disk_losses += 1;
        let fresh = self.context.fresh();
        self.with_broker(node, |broker, context| {
            broker.disk.logs.clear();
            broker.disk.futures.clear();
            broker.disk.strays.clear();
            broker.disk.metadata = ClusterImage::default();
            broker.wiped = true;
            broker.hurt = true;
            if !context.is(Mutation::KeepsDirectory) {
                for (at, directory) in broker.disk.directories.iter_mut().enumerate() {
                    directory.id = directory_id(2, at, fresh);
                }
            }
        });
    }

    /// Fails one of a broker's directories, while the broker is running or down, and schedules its repair. This counts
    /// as a lost disk, because the directory may come back empty.
    fn fail_directory(&mut self, node: Node, span: u64) {
        if !self.may_lose_a_disk() || self.paused.contains_key(&node) {
            return;
        }
        self.context.checker.counts.directory_failures += 1;
        if self.context.random.chance(30) {
            self.crash(node, false, span / 2);
        }
        let at = self.context.random.between(0, 1) as usize;
        let blank = self.context.random.chance(40);
        self.with_broker(node, |broker, context| {
            broker.hurt = true;
            broker.fail_directory(at, context);
        });
        self.after(span, Event::Mend(node, at, blank));
    }

    /// Restarts the broker with the failed directory repaired. The directory keeps its flushed records, or is replaced
    /// by an empty one.
    pub(crate) fn repair(&mut self, node: Node, at: usize, blank: bool) {
        let back_after = self.context.random.between(50, 2_000);
        self.crash(node, false, back_after);
        let fresh = self.context.fresh();
        self.with_broker(node, |broker, context| {
            let directory = &mut broker.disk.directories[at];
            directory.failed = false;
            if blank {
                broker.disk.logs.retain(|_, log| log.home != at);
                broker.disk.futures.retain(|_, copy| copy.home != at);
                broker.disk.strays.retain(|_, copy| copy.home != at);
                broker.wiped = true;
                if !context.is(Mutation::KeepsDirectory) {
                    directory.id = directory_id(2, at, fresh);
                }
                return;
            }
            for log in broker.disk.logs.values_mut().filter(|log| log.home == at) {
                let kept = context
                    .random
                    .between(log.durable as u64, log.records.len() as u64);
                log.truncate(kept as usize);
            }
        });
    }

    pub(crate) fn may_lose_a_disk(&mut self) -> bool {
        self.note_recoveries();
        !self.context.plan.operations.has_disasters() && !self.brokers.iter().any(|broker| broker.hurt)
    }

    /// Clears `hurt` for brokers that are in sync everywhere again after a disk loss or failure. Only metadata since
    /// the broker's last start counts, because earlier decisions may still be in flight.
    fn note_recoveries(&mut self) {
        let partitions = self.partitions();
        let reassigns = self.context.plan.reassigns || self.context.plan.balances;
        for broker in self.brokers.iter_mut().filter(|broker| {
            broker.hurt && !broker.wiped && broker.disk.directories.iter().all(|at| !at.failed)
        }) {
            let id = BrokerId(broker.id);
            let registered = self.actual.brokers.get(&id).map(|known| known.incarnation);
            if registered.is_none() || registered != broker.process.as_ref().map(|run| run.incarnation) {
                continue;
            }
            broker.hurt = partitions.iter().any(|&tp| {
                let known = self.actual.partition(tp);
                known.is_some_and(|p| {
                    let lacks = p.replicas.contains(&id) && !p.isr.contains(&id);
                    // Other brokers may have replaced it and still be catching up.
                    lacks || reassigns && p.isr.len() < COPIES
                })
            });
        }
    }

    /// Stops a broker and keeps it down for `span` milliseconds.
    pub(crate) fn keep_down(&mut self, node: Node, span: u64) {
        self.down_until.insert(node, self.context.now + span);
        self.crash(node, false, span);
    }

    /// Stalls or resumes one broker's metadata stream. Its session, and therefore its lease, is unaffected.
    pub(crate) fn toggle_metadata_lag(&mut self) {
        let was_lagging = self.context.lagging.take().is_some();
        let term = self.term;
        if was_lagging && let Some(active) = self.actives.iter_mut().find(|active| active.term == term) {
            active.stream(&self.log, &mut self.context);
        }
        if self.healing {
            return;
        }
        if !was_lagging {
            self.context.lagging = Some(self.some_broker());
            self.context.checker.counts.metadata_lags += 1;
        }
        let next = self.context.random.between(200, 6_000);
        self.after(next, Event::MetadataLag);
    }

    /// Unregisters a random fenced broker, which may still come back.
    pub(crate) fn unregister(&mut self) {
        if self.healing {
            return;
        }
        let next = self.context.random.between(500, 8_000);
        self.after(next, Event::Unregister);
        let fenced = self.actual.brokers.values().filter(|broker| broker.fenced);
        let fenced: Vec<_> = fenced.map(|broker| broker.id).collect();
        let term = self.term;
        let active = self.actives.iter_mut().find(|active| active.term == term);
        if let Some((active, broker)) = active.zip(self.context.random.pick(&fenced)) {
            active.unregister(broker, &mut self.context);
        }
    }

    pub(crate) fn some_broker(&mut self) -> Node {
        self.context.random.between(1, self.context.plan.brokers as u64) as Node
    }

    pub(crate) fn pause(&mut self, node: Node, span: u64) {
        self.paused.entry(node).or_default();
        self.after(span, Event::Resume(node));
    }

    pub(crate) fn block(&mut self, from: Node, to: Node, span: u64) {
        self.blocked.insert((from, to));
        self.after(span, Event::Unblock(from, to));
    }

    /// Ends all faults and restarts every broker that is not permanently lost. Returns `None` if the cluster recovers
    /// fully in time, and otherwise the violated invariant with a description.
    pub(crate) fn heal(&mut self) -> Option<(&'static str, String)> {
        const TIMEOUT: u64 = 120_000;
        self.healing = true;
        self.blocked.clear();
        self.down_until.clear();
        self.hangs = Hangs::default();
        for broker in &mut self.brokers {
            broker.full_until = 0;
        }
        for node in self.paused.keys().copied().collect::<Vec<_>>() {
            self.after(0, Event::Resume(node));
        }
        for node in 1..=self.context.plan.brokers {
            self.after(0, Event::Start(node));
        }
        self.after(10, Event::Elect);
        let deadline = self.context.now + TIMEOUT;
        let mut missing = None;
        while self.context.now < deadline && self.context.checker.broken.is_none() {
            let before = self.context.checker.counts.acknowledgements;
            self.after(0, Event::Write);
            self.run_until(self.context.now + 2_000);
            let whole =
                invariants::missing(&self.brokers, &self.actual).map(|what| ("EventuallyWhole", what));
            let whole = whole.or_else(|| {
                let is_lost = self.quorum.is_lost;
                is_lost.then(|| ("EventuallyWhole", "the quorum is not recovered".to_owned()))
            });
            missing = whole.or_else(|| {
                let waiting = invariants::waiting(&self.brokers, &self.producers)?;
                Some(("EventuallyWriteIsAcceptedOrRejected", waiting))
            });
            if missing.is_none() && self.context.checker.counts.acknowledgements > before {
                return None;
            }
        }
        missing.or_else(|| Some(("EventuallyWhole", "no write is acknowledged".to_owned())))
    }
}
