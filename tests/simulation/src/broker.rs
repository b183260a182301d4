//! A simulated broker. It runs the real partition and stream state machines on a simulated disk, and reimplements the
//! I/O code of `replication` and of the broker's session in virtual time.

use std::collections::{BTreeMap, BTreeSet};

use metadata::configs::min_insync_replicas;
use metadata::{ClusterImage, PartitionRegistration};
use protocol::features::{SUPPORTED, SupportedFeatureRange};
use protocol::grpc::v1::{
    AlterPartition, AlterPartitionsRequest, AlteredPartition as WireAltered, InternalHello, IsrMember,
    Register,
};
use protocol::{
    BrokerEpoch, BrokerId, DirectoryId, ErrorCode, IncarnationId, LeaderEpoch, Offset, PartitionEpoch,
    TopicPartition,
};
use replication::streams::stream_state::FollowerStream;
use replication::{
    AlterIsr, AlteredPartition, EpochLookup, IsrError, MonotonicTime, PartitionAssignment, PartitionEffects,
    PartitionEventInputs, PartitionState, Role, RoleTransition,
};

use crate::context::Context;
use crate::disk::{Directory, Disk, Epochs};
use crate::message::{Conn, Ended, Entry, Message, Node, Out};
use crate::moving::Asking;
use crate::producing::{Acks, Waiting};
use crate::serving::Serving;
use crate::settings::Mutation;

/// `broker.session.timeout.ms`.
pub(crate) const SESSION_TIMEOUT: u64 = 3_000;
const HEARTBEAT: u64 = 500;
/// The broker ends its session if the controller is silent for this long (ms).
const CONTROLLER_SILENCE: u64 = 1_500;

pub(crate) struct Broker {
    pub(crate) id: Node,
    pub(crate) disk: Disk,
    pub(crate) process: Option<Process>,
    /// Whether the bug [`Mutation::AcksUnsynced`] is injected.
    pub(crate) pretends: bool,
    /// Whether the bug [`Mutation::AppendsWhileAsking`] is injected.
    pub(crate) careless: bool,
    /// Whether the bug [`Mutation::IgnoresFollowerLogStart`] is injected.
    pub(crate) hides_log_start: bool,
    /// The disk was wiped, and the broker has not registered since.
    pub(crate) wiped: bool,
    /// The broker has lost a disk and has not fully caught up yet. No other disk is lost until it has.
    pub(crate) hurt: bool,
    /// The disk is full until this time, and rejects records from leaders.
    pub(crate) full_until: u64,
}

/// An image that is being applied to the replicas, or the last one that was.
pub(crate) struct Applied {
    image: ClusterImage,
    /// The broker epoch of the registration in the image.
    epoch: BrokerEpoch,
    /// The broker's number of resignations when it started to apply the image.
    resignations: u64,
}

pub(crate) struct Session {
    conn: Conn,
    controller: Node,
    open: bool,
    received: u64,
}

/// A replication stream to a leader.
pub(crate) struct Following {
    pub(crate) stream: FollowerStream,
    pub(crate) conn: Option<Conn>,
    pub(crate) opened_as: Option<BrokerEpoch>,
    pub(crate) retry_at: u64,
}

pub(crate) struct Replica {
    pub(crate) state: PartitionState,
    pub(crate) waiting: Vec<Waiting>,
    /// The last append from the leader failed because the disk was full.
    pub(crate) lacks_room: bool,
    /// The epoch of the last leader for which the replica refused to truncate.
    pub(crate) refused: Option<LeaderEpoch>,
    /// The partition epoch and `min.insync.replicas` that were applied last.
    applied: Option<(PartitionEpoch, usize)>,
}

pub(crate) struct Process {
    pub(crate) run: u64,
    pub(crate) incarnation: IncarnationId,
    /// `seen` is the metadata received so far. `image` is the image that the replicas have applied or are applying.
    pub(crate) seen: ClusterImage,
    pub(crate) image: ClusterImage,
    applying: Option<Applied>,
    applied: Option<Applied>,
    /// The offset up to which the checker has compared the metadata with the log.
    pub(crate) compared: Option<Offset>,
    pub(crate) my_epoch: Option<BrokerEpoch>,
    /// The broker epoch and the number of resignations with which an image was last applied.
    applied_as: Option<(BrokerEpoch, u64)>,
    resignations: u64,
    /// The broker has resigned its leaderships and has not registered since.
    pub(crate) has_resigned: bool,
    /// The quorum lacks metadata that this broker has stored.
    pub(crate) rejects_quorum: bool,
    highest: LeaderEpoch,
    session: Option<Session>,
    last_beat: u64,
    contact: Option<u64>,
    last_tick: u64,
    pub(crate) replicas: BTreeMap<TopicPartition, Replica>,
    pub(crate) following: BTreeMap<Node, Following>,
    pub(crate) followed: BTreeMap<TopicPartition, (Node, LeaderEpoch)>,
    pub(crate) serving: BTreeMap<Conn, Serving>,
    requested: BTreeMap<Conn, (TopicPartition, AlterIsr)>,
    pub(crate) moved: BTreeSet<TopicPartition>,
    /// Directories that have failed since the start.
    offline: Vec<DirectoryId>,
    /// Replicas that could not be opened because their directory is unusable.
    pub(crate) unopened: BTreeSet<TopicPartition>,
    /// Directory assignments that the controller has yet to record.
    pub(crate) asking: BTreeMap<TopicPartition, Asking>,
}

impl Broker {
    pub(crate) fn start(&mut self, context: &mut Context) {
        let run = context.fresh();
        for log in self.disk.logs.values_mut() {
            log.recover();
        }
        self.process = Some(Process {
            run,
            incarnation: IncarnationId(uuid::Uuid::from_u128(u128::from(run))),
            seen: self.disk.metadata.clone(),
            image: ClusterImage::default(),
            applying: None,
            applied: None,
            compared: self.disk.metadata.offset,
            my_epoch: None,
            applied_as: None,
            resignations: 0,
            has_resigned: false,
            rejects_quorum: false,
            highest: LeaderEpoch(0),
            session: None,
            last_beat: 0,
            contact: None,
            last_tick: context.now,
            replicas: BTreeMap::new(),
            following: BTreeMap::new(),
            followed: BTreeMap::new(),
            serving: BTreeMap::new(),
            requested: BTreeMap::new(),
            moved: BTreeSet::new(),
            offline: Vec::new(),
            unopened: BTreeSet::new(),
            asking: BTreeMap::new(),
        });
    }

    /// Passes one event to a replica and executes its effects.
    pub(crate) fn event(
        &mut self,
        tp: TopicPartition,
        context: &mut Context,
        event: impl FnOnce(&mut PartitionState, &dyn EpochLookup, &PartitionEventInputs<'_>) -> PartitionEffects,
    ) {
        let (Some(process), Some(log)) = (&mut self.process, self.disk.logs.get(&tp)) else {
            return;
        };
        let Some(replica) = process.replicas.get_mut(&tp) else {
            return;
        };
        let facts = PartitionEventInputs {
            log: log.view(context.is(Mutation::AcksUnsynced)),
            brokers: &process.image,
            now: MonotonicTime(context.now),
        };
        let epochs = Epochs {
            log,
            blind: context.is(Mutation::SkipsTruncation),
        };
        let effects = event(&mut replica.state, &epochs, &facts);
        if let Some(to) = effects.high_watermark {
            process.moved.insert(tp);
            replica.release(self.id, tp, Acks::All, to, context);
        }
        if effects.fell_under_min_isr {
            replica.reject(self.id, |waiting| waiting.acks == Acks::All, context);
        }
        if let Some(change) = effects.propose_isr {
            process.propose(self.id, tp, change, context);
        }
    }

    /// Starts a flush if the log has unflushed records and no flush is in progress.
    pub(crate) fn flush(&mut self, tp: TopicPartition, context: &mut Context) {
        if let Some(log) = self.disk.logs.get_mut(&tp)
            && !self.disk.directories[log.home].failed
            && !log.flushing
            && log.durable < log.records.len()
        {
            log.flushing = true;
            context
                .out
                .push((self.id, Out::Flush(tp, log.generation, log.records.len())));
        }
    }

    /// Completes a flush. A flush that started before a truncation is ignored.
    pub(crate) fn flushed(&mut self, tp: TopicPartition, generation: u64, end: usize, context: &mut Context) {
        let Some(log) = self
            .disk
            .logs
            .get_mut(&tp)
            .filter(|log| log.generation == generation)
        else {
            return;
        };
        log.flushing = false;
        log.durable = log.durable.max(end);
        if let Some(process) = &mut self.process {
            process.moved.insert(tp);
        }
        self.event(tp, context, |state, _, facts| state.on_log_progress(facts));
        self.release_durable(tp, context);
        self.flush(tp, context);
        self.pump(context);
    }

    /// Fails a directory until a restart finds it again. Its replicas go offline, and the controller is notified.
    pub(crate) fn fail_directory(&mut self, at: usize, context: &mut Context) {
        let directory = &mut self.disk.directories[at];
        directory.failed = true;
        let id = directory.id;
        for log in self.disk.logs.values_mut().filter(|log| log.home == at) {
            log.void_flushes();
        }
        let Some(process) = &mut self.process else { return };
        process.offline.push(id);
        for (tp, replica) in &mut process.replicas {
            if self.disk.logs.get(tp).is_some_and(|log| log.home == at) {
                replica.state.fail();
                replica.reject(self.id, |_| true, context);
                process.moved.insert(*tp);
            }
        }
        process.beat(self.id, &self.disk, context);
        self.pump(context);
    }

    /// Handles timeouts and periodic work.
    pub(crate) fn tick(&mut self, context: &mut Context) {
        let now = context.now;
        let Some(process) = &mut self.process else { return };
        if process.contact.is_some_and(|at| now >= at + SESSION_TIMEOUT) {
            process.resign(self.id, context);
            process.end_session(self.id, context);
        }
        if process
            .session
            .as_ref()
            .is_some_and(|session| now >= session.received + CONTROLLER_SILENCE)
        {
            process.end_session(self.id, context);
        }
        if process.session.is_none() {
            process.open_session(self.id, &self.disk, context);
        }
        if now >= process.last_beat + HEARTBEAT {
            process.beat(self.id, &self.disk, context);
        }
        process.ask(self.id, &self.disk, context);
        if now >= process.last_tick + 500 {
            process.last_tick = now;
            for tp in process.replicas.keys().copied().collect::<Vec<_>>() {
                self.event(tp, context, |state, _, facts| state.on_tick(facts));
                self.flush(tp, context);
            }
        }
        self.pump(context);
    }

    /// Handles a session message, or a response to an ISR change or directory assignment. Returns false for any other
    /// message.
    pub(crate) fn on_message(&mut self, conn: Conn, message: &Message, context: &mut Context) -> bool {
        let now = context.now;
        let Some(process) = &mut self.process else {
            return true;
        };
        if let Some((tp, change)) = process.requested.get(&conn).cloned() {
            let outcome = match message {
                Message::Altered(Ok(altered)) => altered.first().map_or(Err(IsrError::Unknown), response),
                Message::Altered(Err(code)) => Err(IsrError::Refused(*code)),
                _ => Err(IsrError::Unknown),
            };
            process.requested.remove(&conn);
            let adopted = outcome
                .clone()
                .ok()
                .filter(|_| context.is(Mutation::AdoptsResponses));
            self.event(tp, context, |state, _, facts| {
                state.on_alter_isr_result(&change, outcome, facts)
            });
            if let Some(altered) = adopted {
                self.adopt(tp, &altered, context);
            }
            self.pump(context);
            return true;
        }
        if self.hear_assigned(conn, message, context) {
            return true;
        }
        let Some(process) = &mut self.process else {
            return true;
        };
        let Some(session) = process.session.as_mut().filter(|session| session.conn == conn) else {
            return false;
        };
        session.received = now;
        match message {
            Message::Registered(epoch, term) => {
                if *term < process.highest {
                    process.end_session(self.id, context);
                    return true;
                }
                session.open = true;
                process.highest = *term;
                process.my_epoch = Some(*epoch);
                process.has_resigned = false;
                self.wiped = false;
                process.begin_applying(self.id, context);
            }
            Message::Entries(entries) => {
                process.follow_log(entries);
                self.disk.metadata = process.seen.clone();
                process.begin_applying(self.id, context);
            }
            Message::Snapshot(snapshot) => {
                process.seen = ClusterImage::clone(&snapshot.0);
                self.disk.metadata = process.seen.clone();
            }
            Message::State { fenced } => {
                if !fenced {
                    process.contact = Some(now);
                }
            }
            Message::Ended(ended) => {
                if *ended == Ended::Fenced {
                    process.resign(self.id, context);
                }
                process.rejects_quorum |= *ended == Ended::ForeignMetadata;
                process.session = None;
            }
            _ => process.session = None,
        }
        self.pump(context);
        true
    }

    /// Finishes applying the current image, and starts on the next one.
    pub(crate) fn applied(&mut self, context: &mut Context) {
        let Some(process) = &mut self.process else { return };
        process.applied = process.applying.take();
        self.take_roles(context);
        if let Some(process) = &mut self.process {
            process.beat(self.id, &self.disk, context);
            process.begin_applying(self.id, context);
        }
        self.pump(context);
    }

    /// Updates the replicas' roles from the last applied image.
    pub(crate) fn take_roles(&mut self, context: &mut Context) {
        let me = BrokerId(self.id);
        let Some(process) = &mut self.process else { return };
        let Some(applied) = &process.applied else { return };
        let (image, my_epoch) = (applied.image.clone(), applied.epoch);
        let may_lead = applied.resignations == process.resignations || context.is(Mutation::LeadsByOldImages);
        let applied_as = Some((my_epoch, applied.resignations));
        let anew = std::mem::replace(&mut process.applied_as, applied_as) != applied_as;
        let wanted: BTreeSet<_> = image
            .partitions_by_broker
            .get(&me)
            .into_iter()
            .flatten()
            .copied()
            .collect();
        process.replicas.retain(|tp, _| wanted.contains(tp));
        process.asking.retain(|tp, _| wanted.contains(tp));
        process.unopened.retain(|tp| wanted.contains(tp));
        self.disk.futures.retain(|tp, _| wanted.contains(tp));
        self.sort_copies(&image, context);
        for tp in wanted {
            let (Some(record), Some(topic)) = (image.partition(tp), image.topics.get(&tp.topic_id)) else {
                continue;
            };
            let Some(process) = &mut self.process else { return };
            let known = process.replicas.get(&tp).map(|replica| replica.state.role());
            if process.holds(tp) || matches!(known, Some(Role::Failed)) {
                continue;
            }
            let counts = record.leader.is_none_or(|leader| leader == me)
                || record.isr.iter().chain(&record.elr).any(|&id| id == me);
            let Some(log) = self.disk.log(tp, record.directory_of(me), !counts) else {
                process.unopened.insert(tp);
                continue;
            };
            process.unopened.remove(&tp);
            (log.was_assigned, log.is_orphan) = (true, false);
            let view = log.view(false);
            if !self.may_take_role(tp, record) {
                continue;
            }
            let Some(process) = &mut self.process else { return };
            let replica = process.replicas.entry(tp).or_insert_with(|| Replica {
                state: PartitionState::new(me, context.plan.lag_max, view, None),
                waiting: Vec::new(),
                lacks_room: false,
                refused: None,
                applied: None,
            });
            let resigned = matches!(replica.state.role(), Role::Resigned(_));
            let min_isr = min_insync_replicas(&image, &topic.name, record);
            let update = Some((record.partition_epoch, min_isr));
            if !anew && !resigned && replica.applied == update {
                continue;
            }
            replica.applied = update;
            let mut became = RoleTransition::Stale;
            self.event(tp, context, |state, _, facts| {
                let assignment = PartitionAssignment {
                    registration: record,
                    my_epoch,
                    may_lead,
                    min_isr,
                };
                let (transition, effects) = state.apply_registration(&assignment, facts);
                became = transition;
                effects
            });
            self.became(tp, became, context);
        }
    }

    /// [`Mutation::AdoptsResponses`]: applies the ISR of a response immediately, with the settings that the broker
    /// already has.
    fn adopt(&mut self, tp: TopicPartition, altered: &AlteredPartition, context: &mut Context) {
        let Some(process) = &self.process else { return };
        let Some(replica) = process.replicas.get(&tp) else {
            return;
        };
        let leads = replica
            .state
            .leader()
            .is_ok_and(|leader| leader.epoch() == altered.leader_epoch);
        let applied = process.applied.as_ref().filter(|_| leads);
        let known = applied.and_then(|applied| applied.image.partition(tp));
        let (Some(known), Some((_, min_isr)), Some(my_epoch)) = (known, replica.applied, process.my_epoch)
        else {
            return;
        };
        let mut record = PartitionRegistration::clone(known);
        record.leader = altered.leader;
        record.leader_epoch = altered.leader_epoch;
        record.partition_epoch = altered.partition_epoch;
        record.isr.clone_from(&altered.isr);
        record.elr.clear();
        self.event(tp, context, |state, _, facts| {
            let assignment = PartitionAssignment {
                registration: &record,
                my_epoch,
                may_lead: true,
                min_isr,
            };
            state.apply_registration(&assignment, facts).1
        });
    }

    fn became(&mut self, tp: TopicPartition, became: RoleTransition, context: &mut Context) {
        let (Some(process), Some(log)) = (&mut self.process, self.disk.logs.get_mut(&tp)) else {
            return;
        };
        match became {
            RoleTransition::BecameLeader { epoch, start } => {
                context.checker.leads(tp, epoch, self.id, process.run);
                log.epochs.assign(epoch, start);
                process.moved.insert(tp);
            }
            RoleTransition::BecameFollower { .. } => {
                if let Some(replica) = process.replicas.get_mut(&tp) {
                    replica.reject(self.id, |_| true, context);
                    replica.lacks_room = false;
                }
                let end = log.end();
                log.epochs.truncate_from_end(end);
                process.moved.insert(tp);
            }
            RoleTransition::Updated | RoleTransition::Stale | RoleTransition::Failed => {}
        }
        self.flush(tp, context);
    }
}

/// Converts the controller's response into the result for the leader.
fn response(altered: &WireAltered) -> Result<AlteredPartition, IsrError> {
    let code = altered.error.as_ref().map_or(-1, |error| error.code);
    if code != 0 {
        let code = i16::try_from(code).ok().and_then(ErrorCode::from_code);
        return Err(code.map_or(IsrError::Unknown, IsrError::Refused));
    }
    Ok(AlteredPartition {
        leader: (altered.leader >= 0).then_some(BrokerId(altered.leader)),
        leader_epoch: LeaderEpoch(altered.leader_epoch),
        partition_epoch: PartitionEpoch(altered.partition_epoch),
        isr: altered.isr.iter().copied().map(BrokerId).collect(),
    })
}

impl Process {
    /// Starts applying the newest image if it contains this process's registration, unless another image is being
    /// applied.
    fn begin_applying(&mut self, me: Node, context: &mut Context) {
        let known = self.seen.brokers.get(&BrokerId(me));
        let Some(known) = known.filter(|known| Some(known.epoch) == self.my_epoch) else {
            return;
        };
        let next = Applied {
            image: self.seen.clone(),
            epoch: known.epoch,
            resignations: self.resignations,
        };
        let same = |applied: &Applied| {
            (applied.image.offset, applied.epoch, applied.resignations)
                == (next.image.offset, next.epoch, next.resignations)
        };
        if self.applying.is_some() || self.has_resigned || self.applied.as_ref().is_some_and(same) {
            return;
        }
        if !known.fenced {
            // This image may make the broker a leader, so the session timeout starts now.
            self.contact.get_or_insert(context.now);
        }
        self.image = next.image.clone();
        self.applying = Some(next);
        context.out.push((me, Out::Apply));
    }

    fn resign(&mut self, me: Node, context: &mut Context) {
        context.checker.counts.resignations += 1;
        self.resignations += 1;
        self.has_resigned = true;
        self.contact = None;
        for (tp, replica) in &mut self.replicas {
            if replica.state.resign() {
                replica.reject(me, |_| true, context);
                self.moved.insert(*tp);
            }
        }
    }

    fn end_session(&mut self, me: Node, context: &mut Context) {
        if let Some(session) = self.session.take() {
            context.out.push((me, Out::Close(session.conn)));
        }
    }

    fn open_session(&mut self, me: Node, disk: &Disk, context: &mut Context) {
        let Some(controller) = context.random.pick(&context.voters) else {
            return;
        };
        let conn = Conn(context.fresh());
        self.session = Some(Session {
            conn,
            controller,
            open: false,
            received: context.now,
        });
        let (failed, usable): (Vec<&Directory>, Vec<&Directory>) =
            disk.directories.iter().partition(|directory| directory.failed);
        let register = Register {
            hello: Some(InternalHello {
                node_id: me,
                incarnation_id: self.incarnation.to_vec().into(),
                features: SUPPORTED.iter().map(SupportedFeatureRange::to_wire).collect(),
                ..InternalHello::default()
            }),
            internal_address: format!("broker-{me}:19092"),
            log_dirs: usable
                .iter()
                .map(|directory| directory.id.to_vec().into())
                .collect(),
            unusable_log_dirs: failed.len() as u32,
            metadata_offset: self.seen.offset.map_or(-1, Offset::get),
            metadata_epoch: self.seen.epoch.get(),
            highest_controller_epoch: self.highest.get(),
            ..Register::default()
        };
        context.send(me, conn, controller, Message::Register(Box::new(register)));
    }

    /// The controller of the open session.
    pub(crate) fn controller(&self) -> Option<Node> {
        let session = self.session.as_ref().filter(|session| session.open)?;
        Some(session.controller)
    }

    fn beat(&mut self, me: Node, disk: &Disk, context: &mut Context) {
        if let Some(session) = self.session.as_ref().filter(|session| session.open) {
            self.last_beat = context.now;
            let applied = self.applied.as_ref().and_then(|applied| applied.image.offset);
            let applied = applied.unwrap_or(Offset(-1));
            let failed = self.replicas.iter();
            let failed = failed.filter(|(_, replica)| matches!(replica.state.role(), Role::Failed));
            let failed = failed.map(|(tp, _)| tp).chain(&self.unopened).copied().collect();
            let beat = Message::Heartbeat(applied, self.offline.clone(), failed, self.log_reports(disk));
            context.send(me, session.conn, session.controller, beat);
        }
    }

    fn follow_log(&mut self, entries: &[Entry]) {
        for entry in entries {
            if self.seen.offset.is_none_or(|last| entry.offset > last) {
                self.seen = self
                    .seen
                    .apply(entry.offset, entry.term, Some(&entry.body))
                    .expect("what one node can apply, all can");
            }
        }
    }

    fn propose(&mut self, me: Node, tp: TopicPartition, change: AlterIsr, context: &mut Context) {
        let conn = Conn(context.fresh());
        let request = AlterPartitionsRequest {
            deletion: None,
            broker_id: me,
            broker_epoch: self.my_epoch.map_or(-1, BrokerEpoch::get),
            partitions: vec![AlterPartition {
                topic_id: tp.topic_id.to_vec().into(),
                partition: tp.partition.get(),
                leader_epoch: change.leader_epoch.get(),
                partition_epoch: change.partition_epoch.get(),
                new_isr: change
                    .new_isr
                    .iter()
                    .map(|(id, epoch)| IsrMember {
                        broker_id: id.get(),
                        broker_epoch: epoch.get(),
                    })
                    .collect(),
            }],
        };
        self.requested.insert(conn, (tp, change));
        if let Some(session) = &self.session {
            context.send(me, conn, session.controller, Message::Alter(request));
        }
        context.out.push((me, Out::GiveUp(conn)));
    }
}
