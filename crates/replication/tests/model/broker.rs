//! One broker of the model: a log in memory around the real state machine.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use metadata::PartitionRegistration;
use metadata::mirrors::WriteAccess;
use protocol::{BrokerEpoch, BrokerId, LeaderEpoch, Offset};
use replication::{
    AlterIsr, AlteredPartition, BrokerLookup, EpochLookup, FollowerFetch, FollowerFetchDecision, LogPosition,
    LogView, MirrorAppendError, MonotonicTime, PartitionAssignment, PartitionEffects, PartitionEventInputs,
    PartitionState, RoleTransition,
};
use storage::format::epochs::EpochCache;

use crate::world::Fault;

pub(crate) const LAG_MAX: Duration = Duration::from_secs(10);

/// One metadata image that the controller has published.
#[derive(Clone, Debug)]
pub(crate) struct Image {
    pub(crate) record: Arc<PartitionRegistration>,
    /// Epoch and whether it is fenced, by broker.
    pub(crate) brokers: [(BrokerEpoch, bool); 3],
    /// `min.insync.replicas`.
    pub(crate) min_isr: usize,
    pub(crate) access: WriteAccess,
}

impl BrokerLookup for Image {
    fn epoch(&self, broker: BrokerId) -> Option<BrokerEpoch> {
        self.brokers.get(broker.0 as usize).map(|(epoch, _)| *epoch)
    }

    fn is_eligible(&self, broker: BrokerId) -> bool {
        self.brokers
            .get(broker.0 as usize)
            .is_some_and(|(_, fenced)| !fenced)
    }

    fn is_live(&self, broker: BrokerId) -> bool {
        self.is_eligible(broker)
    }
}

/// A record is its epoch and a number that no other record has.
pub(crate) type Entry = (LeaderEpoch, u64);

/// A fetch in flight, with the broker epoch of the process that sent it.
#[derive(Clone, Debug)]
pub(crate) struct SentFetch {
    pub(crate) to: BrokerId,
    pub(crate) broker_epoch: BrokerEpoch,
    pub(crate) fetch: FollowerFetch,
}

/// Records from a mirror's source, with the leader epoch and the log end at which they were requested.
pub(crate) struct SourceResponse {
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) from: Offset,
    pub(crate) records: Vec<Entry>,
}

pub(crate) struct Broker {
    pub(crate) id: BrokerId,
    pub(crate) log: Vec<Entry>,
    pub(crate) durable: usize,
    /// The number of truncations, as in `storage::Log`.
    pub(crate) generation: u64,
    epochs: EpochCache,
    fault: Option<Fault>,
    /// `None`: the process is down.
    pub(crate) process: Option<Process>,
}

pub(crate) struct Process {
    pub(crate) state: PartitionState,
    /// The process's broker epoch.
    pub(crate) epoch: BrokerEpoch,
    pub(crate) image: Option<Image>,
    /// The image that is being applied, and the broker's resignation count when it was received.
    pub(crate) applying: Option<(Image, u64)>,
    /// The resignation count of the image that was applied last.
    pub(crate) applied_under: u64,
    pub(crate) resignations: u64,
    /// How many of the controller's images it has seen.
    pub(crate) seen: usize,
    pub(crate) fetches: VecDeque<SentFetch>,
    /// The source's response to a mirror fetch that is in flight.
    pub(crate) from_source: Option<SourceResponse>,
}

struct Lookup<'a>(&'a EpochCache, Offset);

impl EpochLookup for Lookup<'_> {
    fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.0.end_offset(epoch, self.1)
    }
}

impl Broker {
    pub(crate) fn new(id: i32, fault: Option<Fault>) -> Self {
        Self {
            id: BrokerId(id),
            log: Vec::new(),
            durable: 0,
            generation: 0,
            fault,
            epochs: EpochCache::default(),
            process: None,
        }
    }

    pub(crate) fn end(&self) -> Offset {
        Offset(self.log.len() as i64)
    }

    pub(crate) fn view(&self) -> LogView {
        LogView {
            start: Offset::ZERO,
            end: self.end(),
            durable: Offset(self.durable as i64),
        }
    }

    pub(crate) fn position(&self) -> LogPosition {
        let last_batch = self.log.last().map(|(epoch, _)| *epoch);
        let state = self.process.as_ref().map(|process| &process.state);
        LogPosition {
            last_epoch: state.map_or(last_batch, |state| state.reported_last_epoch(last_batch)),
            log_end: self.end(),
            durable: Offset(self.durable as i64),
            log_start: Offset::ZERO,
        }
    }

    /// Starts the process under a registration, with the log that is on its disk.
    pub(crate) fn start(&mut self, epoch: BrokerEpoch, seen: usize) {
        self.epochs = EpochCache::default();
        for (at, (epoch, _)) in self.log.iter().enumerate() {
            self.epochs.assign(*epoch, Offset(at as i64));
        }
        self.process = Some(Process {
            state: PartitionState::new(self.id, LAG_MAX, self.view(), None),
            epoch,
            image: None,
            applying: None,
            applied_under: 0,
            resignations: 0,
            seen,
            fetches: VecDeque::new(),
            from_source: None,
        });
    }

    /// Stops the process. A power loss also drops the records that were not durable.
    pub(crate) fn crash(&mut self, power: bool) {
        self.process = None;
        self.generation += 1;
        if power {
            self.log.truncate(self.durable);
        }
    }

    /// Runs one event of the live process, if there is one and it knows the cluster.
    pub(crate) fn event(
        &mut self,
        now: MonotonicTime,
        event: impl FnOnce(&mut PartitionState, &dyn EpochLookup, &PartitionEventInputs<'_>) -> PartitionEffects,
    ) -> Option<AlterIsr> {
        let log = self.view();
        let lookup = Lookup(&self.epochs, log.end);
        let process = self.process.as_mut()?;
        let image = process.image.as_ref()?;
        let facts = PartitionEventInputs {
            log,
            brokers: image,
            now,
        };
        event(&mut process.state, &lookup, &facts).propose_isr
    }

    /// Applies the pending image to the replica.
    pub(crate) fn apply(&mut self, now: MonotonicTime) -> Option<AlterIsr> {
        let process = self.process.as_mut()?;
        let (image, resignations) = process.applying.take()?;
        if image.epoch(self.id) != Some(process.epoch) {
            return None;
        }
        process.applied_under = resignations;
        let may_lead = resignations == process.resignations || self.fault == Some(Fault::LeadsByOldImages);
        self.take_record(image, may_lead, now)
    }

    /// An injected bug: applies the controller's response as if the metadata had delivered it.
    pub(crate) fn adopt(&mut self, altered: &AlteredPartition, now: MonotonicTime) {
        let leading = self
            .process
            .as_ref()
            .filter(|process| process.state.leader().is_ok());
        if let Some(mut image) = leading.and_then(|process| process.image.clone())
            && image.record.leader_epoch == altered.leader_epoch
        {
            let record = Arc::make_mut(&mut image.record);
            record.isr.clone_from(&altered.isr);
            record.elr.clear();
            record.partition_epoch = altered.partition_epoch;
            self.take_record(image, true, now);
        }
    }

    fn take_record(&mut self, image: Image, may_lead: bool, now: MonotonicTime) -> Option<AlterIsr> {
        let process = self.process.as_mut()?;
        let (record, min_isr, access) = (Arc::clone(&image.record), image.min_isr, image.access);
        let knows_mirror_rules = self.fault != Some(Fault::TrustsRefetchedRecords);
        process.image = Some(image);
        let epoch = process.epoch;
        let mut became = RoleTransition::Stale;
        let propose = self.event(now, |state, _, facts| {
            let assignment = PartitionAssignment {
                registration: &record,
                my_epoch: epoch,
                may_lead,
                min_isr,
            };
            let (transition, effects) = state.apply_registration(&assignment, facts);
            became = transition;
            if transition != RoleTransition::Stale && knows_mirror_rules {
                state.set_write_access(access);
            }
            effects
        });
        match became {
            RoleTransition::BecameLeader { epoch, start } if !access.is_mirror() => {
                self.epochs.assign(epoch, start);
            }
            RoleTransition::BecameLeader { .. } | RoleTransition::BecameFollower { .. } => {
                let end = self.end();
                self.epochs.truncate_from_end(end);
            }
            RoleTransition::Updated | RoleTransition::Stale | RoleTransition::Failed => {}
        }
        propose
    }

    /// Sends a fetch from where the log is now.
    pub(crate) fn send_fetch(&mut self) {
        let position = self.position();
        if let Some(process) = &mut self.process
            && let Some((to, leader_epoch)) = process.state.following()
        {
            process.fetches.push_back(SentFetch {
                to,
                broker_epoch: process.epoch,
                fetch: FollowerFetch {
                    leader_epoch,
                    position,
                },
            });
        }
    }

    pub(crate) fn append(&mut self, value: u64, now: MonotonicTime) {
        let Some(process) = &self.process else { return };
        if let Ok(epoch) = process.state.check_append(None) {
            self.push((epoch, value));
            self.event(now, |state, _, facts| state.on_log_progress(facts));
        }
    }

    /// Whether the broker's image shows the partition as a mirror.
    pub(crate) fn is_mirror(&self) -> bool {
        let image = self.process.as_ref().and_then(|process| process.image.as_ref());
        image.is_some_and(|image| image.access.is_mirror())
    }

    /// Appends the source's response by the same rules as `Partition::append_mirrored`. Returns the source's epoch if
    /// the leader epoch must first be raised above it.
    pub(crate) fn append_mirrored(&mut self, now: MonotonicTime) -> Option<LeaderEpoch> {
        let process = self.process.as_mut()?;
        let response = process.from_source.take()?;
        let mut state = process.state.clone();
        if self.fault == Some(Fault::TrustsRefetchedRecords) {
            state.set_write_access(process.image.as_ref()?.access);
        }
        let highest = response.records.last().map(|(epoch, _)| *epoch);
        match state.check_mirror_append(response.leader_epoch, highest) {
            Err(MirrorAppendError::EpochNotRaised { found, .. }) => return Some(found),
            Ok(()) if response.from == self.end() => {
                for entry in response.records {
                    self.push(entry);
                }
                self.event(now, |state, _, facts| state.on_log_progress(facts));
            }
            _ => {}
        }
        None
    }

    fn push(&mut self, entry: Entry) {
        self.epochs.assign(entry.0, self.end());
        self.log.push(entry);
    }

    pub(crate) fn flush(&mut self, now: MonotonicTime) {
        if self.process.is_some() {
            self.durable = self.log.len();
            self.event(now, |state, _, facts| state.on_log_progress(facts));
        }
    }

    /// Handles the leader's response by the same rules as `Partition::append_replicated` and `Partition::truncate_for`.
    pub(crate) fn responded(
        &mut self,
        epoch: LeaderEpoch,
        verdict: FollowerFetchDecision,
        data: &[Entry],
        high_watermark: Offset,
        now: MonotonicTime,
    ) {
        let Some(process) = &mut self.process else { return };
        if process.state.check_follows(epoch).is_err() {
            return;
        }
        match verdict {
            FollowerFetchDecision::Continue { next } => {
                let foreign = data.iter().any(|(written_in, _)| *written_in > epoch);
                if next != self.end() || foreign && self.fault != Some(Fault::ReadsAnotherHistory) {
                    return;
                }
                for entry in data {
                    self.push(*entry);
                }
                self.event(now, |state, _, facts| {
                    if !data.is_empty() {
                        state.on_replicated_append(epoch);
                    }
                    state.on_leader_high_watermark(high_watermark, facts)
                });
            }
            FollowerFetchDecision::Diverged { epoch, end_offset } => {
                let own_end = epoch
                    .and_then(|epoch| self.epochs.end_offset(epoch, self.end()))
                    .map_or(Offset::ZERO, |(_, end)| end);
                let target = self.end().min(end_offset).min(own_end);
                self.log.truncate(target.0 as usize);
                self.generation += 1;
                self.durable = self.durable.min(self.log.len());
                self.epochs.truncate_from_end(target);
                let view = self.view();
                if let Some(process) = &mut self.process {
                    process.state.on_truncated(view);
                }
            }
        }
    }
}
