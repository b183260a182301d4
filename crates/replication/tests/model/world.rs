//! The model's controller and network, and the invariants that are checked after each step.

use std::sync::Arc;
use std::time::Duration;

use metadata::PartitionRegistration;
use metadata::mirrors::WriteAccess;
use protocol::{BrokerEpoch, BrokerId, DirectoryId, ErrorCode, LeaderEpoch, Offset, PartitionEpoch};
use replication::{
    AlterIsr, AlteredPartition, FollowerFetchDecision, IsrError, MonotonicTime, PartitionEffects, Role,
};

use crate::broker::{Broker, Entry, Image, LAG_MAX, SourceResponse};

/// A safeguard that is removed from the brokers, to prove that the model detects the resulting bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// A read for a follower ignores truncations after it was validated, and followers accept records of any epoch.
    ReadsAnotherHistory,
    /// A leader applies the controller's ISR response before the metadata shows the change.
    AdoptsResponses,
    /// An image from before a resignation can make a replica the leader.
    LeadsByOldImages,
    /// A mirror's leader validates fetches by epochs alone, as an ordinary leader does.
    TrustsRefetchedRecords,
}

/// One event in a history.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    /// A client appends to a broker that believes it is the leader. In a mirror, the source's response arrives instead.
    Append(usize),
    /// A broker flushes its log.
    Flush(usize),
    /// A follower sends a fetch.
    Fetch(usize),
    /// A follower's oldest fetch arrives and is validated.
    DeliverFetch(usize),
    /// The leader's disk completes a read for this follower.
    Read(usize),
    /// A broker runs without delays: it applies the latest metadata and replicates from the leader as far as it can.
    Follow(usize),
    /// A follower's connection breaks.
    LoseFetches(usize),
    /// A broker receives the next image, unless another one is still being applied.
    LearnNext(usize),
    /// A broker receives the latest image, unless another one is still being applied.
    LearnAll(usize),
    /// The image arrives at the replica.
    Apply(usize),
    /// `min.insync.replicas` is set.
    SetMinIsr(usize),
    /// The controller processes the oldest ISR change. With `true`, its response is lost.
    DecideIsr(bool),
    /// A response arrives at its leader. With `true`, the leader learns only that the outcome is unknown.
    ResponseIsr(bool),
    /// Time passes on all brokers, and the leaders check their followers' lag.
    PassTime,
    /// The controller elects another ISR member, although no broker has failed.
    Elect(usize),
    /// This follower replaces the leader during the leader's read for the third broker. That broker is ahead of the new
    /// leader and does not learn of the election. The other brokers continue.
    ReplaceWhileReading(usize),
    /// `min.insync.replicas` is raised, and this follower lags and leaves the ISR before the leader has seen the new
    /// value.
    RaiseWhileLagging(usize),
    /// The controller fences a broker, which keeps running until it finds out.
    Fence(usize),
    /// A process dies. With `true`, the machine also loses power.
    Crash(usize, bool),
    /// A fenced or dead broker's process (re)starts and registers.
    Register(usize),
    /// A broker assumes that it has been fenced.
    Resign(usize),
    /// A mirror's leader fetches from the source. The response arrives with a later `Append`, even if it is deposed.
    AskSource(usize),
    /// The source elects a leader.
    ElectAtSource,
    /// A follower's newest fetch overtakes its older ones, which are on a stream that it has abandoned.
    DeliverNewestFetch(usize),
    /// This follower becomes a mirror's leader while the third broker is ahead of it. It tells that broker to truncate,
    /// copies the same records again, and then receives that broker's fetch a second time.
    RefetchAfterElection(usize),
    /// The mirror is promoted, whatever its replicas have.
    Promote,
}

/// An ISR proposal in flight to the controller, or its response in flight to the leader.
struct Asked {
    from: usize,
    epoch: BrokerEpoch,
    change: AlterIsr,
    outcome: Option<Result<AlteredPartition, IsrError>>,
}

/// A read for a follower that waits for the leader's disk.
struct Reading {
    leader: usize,
    follower: usize,
    /// The broker epoch of the follower's fetch.
    broker_epoch: BrokerEpoch,
    leader_epoch: LeaderEpoch,
    /// The validated offset range and log generation of the read.
    next: Offset,
    upper: usize,
    generation: u64,
    high_watermark: Offset,
}

pub(crate) struct World {
    brokers: Vec<Broker>,
    images: Vec<Image>,
    changes: Vec<Asked>,
    answers: Vec<Asked>,
    readings: Vec<Reading>,
    fault: Option<Fault>,
    now: MonotonicTime,
    next_value: u64,
    next_broker_epoch: i64,
    /// All records that any replica has considered committed.
    committed: Vec<Entry>,
    /// The log of a mirror's source, and its leader epoch.
    source: Vec<Entry>,
    source_epoch: LeaderEpoch,
}

impl World {
    pub(crate) fn new(min_isr: usize, access: WriteAccess, fault: Option<Fault>) -> Self {
        let ids: Vec<BrokerId> = (0..3).map(BrokerId).collect();
        let record = PartitionRegistration {
            replicas: ids.clone(),
            directories: vec![DirectoryId::ZERO; 3],
            isr: ids,
            elr: Vec::new(),
            leader: Some(BrokerId(0)),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            adding: Vec::new(),
            removing: Vec::new(),
        };
        let image = Image {
            record: Arc::new(record),
            brokers: [0, 1, 2].map(|id| (BrokerEpoch(id), false)),
            min_isr,
            access,
        };
        let mut world = Self {
            brokers: (0..3).map(|id| Broker::new(id, fault)).collect(),
            images: vec![image.clone()],
            changes: Vec::new(),
            answers: Vec::new(),
            readings: Vec::new(),
            fault,
            now: MonotonicTime(0),
            next_value: 0,
            next_broker_epoch: 10,
            committed: Vec::new(),
            source: Vec::new(),
            source_epoch: LeaderEpoch(0),
        };
        for (id, broker) in world.brokers.iter_mut().enumerate() {
            broker.start(BrokerEpoch(id as i64), 1);
            if let Some(process) = &mut broker.process {
                process.applying = Some((image.clone(), 0));
            }
            broker.apply(MonotonicTime(0));
        }
        world
    }

    pub(crate) fn committed(&self) -> usize {
        self.committed.len()
    }

    pub(crate) fn isr_len(&self) -> usize {
        self.image().record.isr.len()
    }

    fn image(&self) -> &Image {
        self.images.last().expect("there is always an image")
    }

    pub(crate) fn take(&mut self, step: Step) {
        let now = self.now;
        match step {
            Step::Append(at) if self.brokers[at].is_mirror() => self.copy_from_source(at),
            Step::AskSource(at) => self.ask_source(at),
            Step::ElectAtSource => self.source_epoch = self.source_epoch.next(),
            Step::DeliverNewestFetch(at) => {
                if let Some(process) = &mut self.brokers[at].process
                    && let Some(newest) = process.fetches.pop_back()
                {
                    process.fetches.push_front(newest);
                    self.deliver_fetch(at);
                }
            }
            Step::RefetchAfterElection(at) => self.refetch_after_election(at),
            Step::Promote => self.publish(|image, record| {
                if std::mem::take(&mut image.access).is_mirror() {
                    record.leader_epoch = LeaderEpoch(record.leader_epoch.0 + 1000);
                }
            }),
            Step::Append(at) => {
                self.next_value += 1;
                let value = self.next_value;
                self.brokers[at].append(value, now);
            }
            Step::Flush(at) => self.brokers[at].flush(now),
            Step::Fetch(at) => self.brokers[at].send_fetch(),
            Step::DeliverFetch(at) => self.deliver_fetch(at),
            Step::Read(at) => self.read(at),
            Step::Follow(at) => {
                self.learn(at, usize::MAX);
                let propose = self.brokers[at].apply(now);
                self.send(at, propose);
                for _ in 0..6 {
                    self.brokers[at].send_fetch();
                    self.deliver_fetch(at);
                    self.read(at);
                    self.brokers[at].flush(now);
                }
            }
            Step::LoseFetches(at) => {
                self.readings.retain(|reading| reading.follower != at);
                if let Some(process) = &mut self.brokers[at].process {
                    process.fetches.clear();
                }
            }
            Step::LearnNext(at) => self.learn(at, 1),
            Step::LearnAll(at) => self.learn(at, usize::MAX),
            Step::Apply(at) => {
                let propose = self.brokers[at].apply(now);
                self.send(at, propose);
            }
            Step::SetMinIsr(min_isr) => self.publish(|image, _| image.min_isr = min_isr),
            Step::DecideIsr(lose_response) => self.decide_isr(lose_response),
            Step::ResponseIsr(unknown) => self.response_isr(unknown),
            Step::PassTime => {
                self.now = now.after(LAG_MAX / 4);
                for at in 0..3 {
                    let now = self.now;
                    let propose = self.brokers[at].event(now, |state, _, facts| state.on_tick(facts));
                    self.send(at, propose);
                }
            }
            Step::Elect(at) => self.publish(|_, record| {
                let leader = BrokerId(at as i32);
                if record.isr.contains(&leader) && record.leader != Some(leader) {
                    record.leader = Some(leader);
                    record.leader_epoch = record.leader_epoch.next();
                }
            }),
            Step::ReplaceWhileReading(at) => self.replace_while_reading(at),
            Step::RaiseWhileLagging(at) => self.raise_while_lagging(at),
            Step::Fence(at) => self.fence(at),
            Step::Crash(at, power) => {
                self.readings.retain(|reading| reading.leader != at);
                self.brokers[at].crash(power);
            }
            Step::Register(at) => self.register(at),
            Step::Resign(at) => {
                if let Some(process) = &mut self.brokers[at].process {
                    process.resignations += 1;
                    process.state.resign();
                }
            }
        }
        self.check();
    }

    /// Returns the current leader, and the follower that is not `at`.
    fn others(&self, at: usize) -> Option<(usize, usize)> {
        let leader = self.image().record.leader?.0 as usize;
        (leader != at).then(|| (leader, 3 - leader - at))
    }

    /// Fetches up to two records from the source, which receives a new one if the broker has all others.
    fn ask_source(&mut self, at: usize) {
        let from = self.brokers[at].end();
        let is_mirror = self.brokers[at].is_mirror();
        let Some(process) = self.brokers[at].process.as_mut().filter(|_| is_mirror) else {
            return;
        };
        let Ok(leader_epoch) = process.state.check_append(None) else {
            return;
        };
        if self.source.len() == from.0 as usize {
            self.next_value += 1;
            self.source.push((self.source_epoch, self.next_value));
        }
        let records = self
            .source
            .iter()
            .skip(from.0 as usize)
            .take(2)
            .copied()
            .collect();
        process.from_source.get_or_insert(SourceResponse {
            leader_epoch,
            from,
            records,
        });
    }

    fn copy_from_source(&mut self, at: usize) {
        self.ask_source(at);
        if let Some(source_epoch) = self.brokers[at].append_mirrored(self.now) {
            self.publish(|image, record| {
                if image.access.is_mirror() && record.leader_epoch <= source_epoch {
                    record.leader_epoch = LeaderEpoch(source_epoch.0 + 2);
                }
            });
        }
    }

    fn refetch_after_election(&mut self, next: usize) {
        let Some((leader, ahead)) = self.others(next) else {
            return;
        };
        for step in [
            Step::Follow(leader),
            Step::Append(leader),
            Step::Follow(ahead),
            Step::Elect(next),
            Step::Follow(next),
            Step::LearnAll(ahead),
            Step::Apply(ahead),
            Step::LoseFetches(ahead),
            Step::Fetch(ahead),
            Step::Fetch(ahead),
            Step::DeliverFetch(ahead),
            Step::Follow(leader),
            Step::Append(next),
            Step::Flush(next),
            Step::Follow(leader),
            Step::DeliverFetch(ahead),
        ] {
            self.take(step);
        }
    }

    fn replace_while_reading(&mut self, next: usize) {
        let Some((leader, behind)) = self.others(next) else {
            return;
        };
        for step in [
            Step::Append(leader),
            Step::Follow(behind),
            Step::Append(leader),
            Step::Fetch(behind),
            Step::DeliverFetch(behind),
            Step::Elect(next),
            Step::Follow(next),
            Step::Append(next),
            Step::Append(next),
            Step::Append(next),
            Step::Follow(leader),
        ] {
            self.take(step);
        }
    }

    fn raise_while_lagging(&mut self, lags: usize) {
        let Some((leader, keeps_up)) = self.others(lags) else {
            return;
        };
        self.take(Step::SetMinIsr(3));
        for _ in 0..6 {
            self.take(Step::Append(leader));
            self.take(Step::Flush(leader));
            self.take(Step::Follow(keeps_up));
            self.take(Step::PassTime);
        }
        self.take(Step::DecideIsr(false));
        self.take(Step::ResponseIsr(false));
    }

    fn send(&mut self, from: usize, change: Option<AlterIsr>) {
        if let (Some(change), Some(process)) = (change, &self.brokers[from].process) {
            self.changes.push(Asked {
                from,
                epoch: process.epoch,
                change,
                outcome: None,
            });
        }
    }

    fn deliver_fetch(&mut self, at: usize) {
        let now = self.now;
        let Some(process) = &mut self.brokers[at].process else {
            return;
        };
        let Some(sent) = process.fetches.pop_front() else {
            return;
        };
        let leader = sent.to.0 as usize;
        let mut verdict = None;
        let propose = self.brokers[leader].event(now, |state, epochs, facts| {
            match state.on_follower_fetch(BrokerId(at as i32), sent.broker_epoch, &sent.fetch, epochs, facts)
            {
                Ok((response, effects)) => {
                    verdict = Some(response);
                    effects
                }
                Err(_) => PartitionEffects::default(),
            }
        });
        self.send(leader, propose);
        let Some(verdict) = verdict else { return };
        let broker = &self.brokers[leader];
        let process = broker.process.as_ref().expect("it has just answered");
        let high_watermark = process.state.high_watermark();
        match verdict {
            FollowerFetchDecision::Continue { next } => self.readings.push(Reading {
                leader,
                follower: at,
                broker_epoch: sent.broker_epoch,
                leader_epoch: sent.fetch.leader_epoch,
                next,
                upper: broker.log.len(),
                generation: broker.generation,
                high_watermark,
            }),
            FollowerFetchDecision::Diverged { .. } => {
                // As in `Partition::truncate_for`, a log that has changed since the fetch is left alone.
                let (then, here) = (sent.fetch.position, self.brokers[at].position());
                if (then.last_epoch, then.log_end) == (here.last_epoch, here.log_end) {
                    self.brokers[at].responded(sent.fetch.leader_epoch, verdict, &[], high_watermark, now);
                }
            }
        }
    }

    /// Completes the oldest read for this follower.
    fn read(&mut self, at: usize) {
        let Some(oldest) = self.readings.iter().position(|reading| reading.follower == at) else {
            return;
        };
        let reading = self.readings.remove(oldest);
        let broker = &self.brokers[reading.leader];
        let is_same =
            broker.generation == reading.generation || self.fault == Some(Fault::ReadsAnotherHistory);
        let from = reading.next.0 as usize;
        let records = broker.log.iter().take(reading.upper).skip(from);
        let data: Vec<Entry> = records.take(if is_same { 2 } else { 0 }).copied().collect();
        let follower = &mut self.brokers[at];
        // A stream does not outlive the registration that it was opened under.
        if follower
            .process
            .as_ref()
            .is_some_and(|process| process.epoch == reading.broker_epoch)
        {
            let verdict = FollowerFetchDecision::Continue { next: reading.next };
            follower.responded(
                reading.leader_epoch,
                verdict,
                &data,
                reading.high_watermark,
                self.now,
            );
        }
    }

    fn learn(&mut self, at: usize, count: usize) {
        let Some(process) = &mut self.brokers[at].process else {
            return;
        };
        if process.applying.is_some() {
            return;
        }
        let from = process.seen;
        let to = self.images.len().min(from.saturating_add(count));
        process.seen = to;
        let resigned = matches!(process.state.role(), Role::Resigned(_))
            || process.applied_under != process.resignations;
        // Like a real broker, skip intermediate images and apply only the last one. A broker that has resigned applies
        // its current image again.
        if to > from || (resigned && to > 0) {
            process.applying = Some((self.images[to - 1].clone(), process.resignations));
        }
    }

    /// The controller's compare-and-set (KIP-497, KIP-841, KIP-903).
    fn decide_isr(&mut self, lose_response: bool) {
        if self.changes.is_empty() {
            return;
        }
        let mut change = self.changes.remove(0);
        let image = self.image();
        let record = &image.record;
        let stale = |(id, epoch): &(BrokerId, BrokerEpoch)| image.brokers[id.0 as usize].0 != *epoch;
        let fenced = |(id, _): &(BrokerId, BrokerEpoch)| image.brokers[id.0 as usize].1;
        let outcome = if image.brokers[change.from].0 != change.epoch {
            Err(IsrError::Refused(ErrorCode::StaleBrokerEpoch))
        } else if record.leader != Some(BrokerId(change.from as i32))
            || record.leader_epoch != change.change.leader_epoch
        {
            Err(IsrError::Refused(ErrorCode::FencedLeaderEpoch))
        } else if record.partition_epoch != change.change.partition_epoch {
            Err(IsrError::Refused(ErrorCode::InvalidUpdateVersion))
        } else if change
            .change
            .new_isr
            .iter()
            .any(|member| stale(member) || fenced(member))
        {
            Err(IsrError::Refused(ErrorCode::IneligibleReplica))
        } else {
            let isr: Vec<BrokerId> = change.change.new_isr.iter().map(|(id, _)| *id).collect();
            self.publish(|image, record| {
                record.isr.clone_from(&isr);
                let _ = image;
            });
            let record = &self.image().record;
            Ok(AlteredPartition {
                leader: record.leader,
                leader_epoch: record.leader_epoch,
                partition_epoch: record.partition_epoch,
                isr,
            })
        };
        change.outcome = Some(if lose_response {
            Err(IsrError::Unknown)
        } else {
            outcome
        });
        self.answers.push(change);
    }

    fn response_isr(&mut self, unknown: bool) {
        if unknown && !self.changes.is_empty() {
            // The caller times out while the request is still in flight.
            let (from, epoch) = (self.changes[0].from, self.changes[0].epoch);
            let change = self.changes[0].change.clone();
            self.response(&Asked {
                from,
                epoch,
                change,
                outcome: Some(Err(IsrError::Unknown)),
            });
        } else if !self.answers.is_empty() {
            let response = self.answers.remove(0);
            self.response(&response);
        }
    }

    fn response(&mut self, response: &Asked) {
        let same_process = self.brokers[response.from]
            .process
            .as_ref()
            .is_some_and(|process| process.epoch == response.epoch);
        if let (true, Some(outcome)) = (same_process, response.outcome.clone()) {
            let adopted = outcome.clone().ok();
            let propose = self.brokers[response.from].event(self.now, |state, _, facts| {
                state.on_alter_isr_result(&response.change, outcome, facts)
            });
            self.send(response.from, propose);
            if let Some(altered) = adopted.filter(|_| self.fault == Some(Fault::AdoptsResponses)) {
                self.brokers[response.from].adopt(&altered, self.now);
            }
        }
    }

    fn publish(&mut self, change: impl FnOnce(&mut Image, &mut PartitionRegistration)) {
        let mut image = self.image().clone();
        let old = Arc::clone(&image.record);
        let mut record = PartitionRegistration::clone(&old);
        change(&mut image, &mut record);
        Self::elect(&image, &old, &mut record);
        // A configuration change or a broker registration does not change the partition.
        if record != *old {
            record.partition_epoch = record.partition_epoch.next();
        }
        record.assert_invariants();
        image.record = Arc::new(record);
        self.images.push(image);
    }

    /// Elects the leader, and computes the ELR while the ISR is below the minimum (KIP-966).
    fn elect(image: &Image, old: &PartitionRegistration, record: &mut PartitionRegistration) {
        let is_live = |id: &BrokerId| !image.brokers[id.0 as usize].1;
        if record
            .leader
            .is_some_and(|leader| !record.isr.contains(&leader) || !is_live(&leader))
        {
            record.leader = None;
            record.leader_epoch = record.leader_epoch.next();
        }
        if record.leader.is_none() {
            let mut candidates = record.isr.iter().chain(&old.elr).copied();
            record.leader = candidates.find(is_live);
            if let Some(leader) = record.leader {
                record.leader_epoch = record.leader_epoch.next();
                if !record.isr.contains(&leader) {
                    record.isr.push(leader);
                }
            }
        }
        let is_large = record.isr.len() >= image.min_isr;
        let had_everything = |id: &BrokerId| old.isr.contains(id) || old.elr.contains(id);
        let replicas = record.replicas.iter().filter(|_| !is_large).copied();
        record.elr = replicas
            .filter(|id| had_everything(id) && !record.isr.contains(id))
            .collect();
    }

    fn fence(&mut self, at: usize) {
        self.publish(|image, record| {
            image.brokers[at].1 = true;
            record.isr.retain(|member| member.0 as usize != at);
        });
    }

    /// A new registration: the old incarnation is fenced in the same entry, then the broker is live.
    fn register(&mut self, at: usize) {
        let running = self.brokers[at].process.is_some();
        if running && !self.image().brokers[at].1 {
            return;
        }
        self.next_broker_epoch += 1;
        let epoch = BrokerEpoch(self.next_broker_epoch);
        self.publish(|image, record| {
            image.brokers[at] = (epoch, true);
            record.isr.retain(|member| member.0 as usize != at);
        });
        self.publish(|image, _| image.brokers[at].1 = false);
        let registered_in = self.images.len() - 2;
        match &mut self.brokers[at].process {
            // A live broker opens a new session and keeps its state.
            Some(process) => process.epoch = epoch,
            None => self.brokers[at].start(epoch, registered_in),
        }
    }

    /// All replicas are in sync, and have committed everything.
    fn is_whole(&self) -> bool {
        let end = self.brokers[0].end();
        let has_all = |broker: &Broker| {
            let process = broker.process.as_ref();
            broker.end() == end && process.is_some_and(|process| process.state.high_watermark() == end)
        };
        self.isr_len() == 3 && self.brokers.iter().all(has_all)
    }

    /// Restarts all brokers and injects no more faults. The partition must then become fully replicated again.
    pub(crate) fn heal(&mut self) {
        for at in 0..3 {
            if self.brokers[at].process.is_none() || self.image().brokers[at].1 {
                self.take(Step::Register(at));
            }
        }
        for round in 0..500 {
            if round % 4 == 0 {
                let leader = self.image().record.leader.map_or(0, |id| id.0 as usize);
                if round < 40 {
                    self.take(Step::Append(leader));
                }
                self.now = self.now.after(Duration::from_secs(31));
                self.take(Step::PassTime);
            }
            for at in 0..3 {
                self.take(Step::LearnAll(at));
                self.take(Step::Apply(at));
                self.take(Step::Fetch(at));
                self.take(Step::DeliverFetch(at));
                self.take(Step::Read(at));
                self.take(Step::Flush(at));
            }
            self.take(Step::DecideIsr(false));
            self.take(Step::ResponseIsr(false));
            if round >= 40 && self.is_whole() {
                break;
            }
        }
        let end = self.brokers[0].end();
        for broker in &self.brokers {
            let state = &broker.process.as_ref().expect("everybody is back").state;
            assert_eq!(broker.end(), end, "logs differ after healing");
            assert_eq!(
                state.high_watermark(),
                end,
                "broker {} has not committed all",
                broker.id
            );
        }
        assert_eq!(self.isr_len(), 3, "somebody did not come back into the ISR");
    }

    /// Where two logs have the same record, they have the same history before it (LogMatching).
    fn check_logs(&self) {
        for (one, other) in [(0, 1), (0, 2), (1, 2)] {
            let (one, other) = (&self.brokers[one].log, &self.brokers[other].log);
            let common = one
                .iter()
                .zip(other)
                .rposition(|(a, b)| a == b)
                .map_or(0, |at| at + 1);
            assert_eq!(one[..common], other[..common], "one record, two histories");
        }
    }

    fn check(&mut self) {
        for broker in &self.brokers {
            let Some(process) = &broker.process else { continue };
            process.state.assert_invariants(broker.view());
            assert!(
                process.state.leader().is_err() || process.applied_under == process.resignations,
                "broker {} leads by an image from before it resigned",
                broker.id
            );
            let high_watermark = process.state.high_watermark().0 as usize;
            for (at, entry) in broker.log.iter().enumerate().take(high_watermark) {
                match self.committed.get(at) {
                    Some(known) => assert_eq!(
                        known, entry,
                        "broker {} calls another record committed at {at}",
                        broker.id
                    ),
                    None => self.committed.push(*entry),
                }
            }
        }
        self.check_logs();
        // A mirror's records are the source's, at the same offsets.
        let copied = self
            .committed
            .iter()
            .enumerate()
            .filter(|(_, entry)| self.source.contains(entry));
        assert!(
            copied
                .into_iter()
                .all(|(at, entry)| self.source.get(at) == Some(entry)),
            "a copied record has moved"
        );
        assert!(
            !self.image().access.is_mirror() || self.source.starts_with(&self.committed),
            "a mirror has a record of its own"
        );
        // Every electable replica has all committed records on its disk.
        let record = &self.image().record;
        for id in record.isr.iter().chain(&record.elr) {
            let broker = &self.brokers[id.0 as usize];
            assert!(
                broker.durable >= self.committed.len()
                    && broker.log[..self.committed.len()] == self.committed[..],
                "broker {id} may be elected without {} committed records: {} durable of {:?}",
                self.committed.len(),
                broker.durable,
                broker.log.len(),
            );
        }
    }
}
