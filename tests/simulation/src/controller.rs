//! The controllers: real decisions and sessions on top of a metadata log that is a plain list.
//!
//! Raft is modelled by its guarantees. The entries of one term are in order. A deposed leader's tail may be kept or
//! lost, and the leader may not know yet that it is deposed. A proposal may be rejected while others are in flight, and
//! later ones may be accepted in the same term.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use controller::decisions::{
    self, Balancer, ControllerResult, DecisionContext, DiskUsage, MonotonicTime, ProbeResult, ReplicaLimits,
    SessionAction, SessionId, SessionTracker,
};
use metadata::{BrokerRegistration, ClusterImage, MetadataLogPosition, configs::NodeDefaults, records};
use protocol::features::REPLICA_REPAIR;
use protocol::grpc::v1::{
    AlterPartitionsRequest, AlteredPartition, AssignDirectoriesRequest, MetadataEntry, MetadataRecord,
    Register,
};
use protocol::{
    BrokerEpoch, BrokerId, ClaimId, DirectoryId, ErrorCode, IncarnationId, LeaderEpoch, Offset,
    TopicPartition,
};

use crate::broker::SESSION_TIMEOUT;
use crate::context::Context;
use crate::message::{Conn, Ended, Entry, Message, Node, Out, Snapshot};
use crate::random::Random;
use crate::settings::Mutation;

/// The request that waits for an entry to commit.
pub(crate) enum Waiting {
    Nobody,
    Session(Conn, BrokerId, BrokerEpoch, Box<Register>),
    Altered(Conn, Node, Vec<AlteredPartition>),
    Assigned(Conn, Node, i32),
}

/// A controller's proposal whose outcome is still open.
pub(crate) struct Proposal {
    /// `None` if there is nothing to commit and the request only waits for earlier proposals.
    pub(crate) entry: Option<MetadataEntry>,
    pub(crate) waiting: Waiting,
    /// Raft has rejected the proposal, and the controller has not noticed yet.
    pub(crate) refused: bool,
    /// The image that the entry is expected to produce.
    pub(crate) decided: ClusterImage,
}

/// An entry that was appended to the log, for the checker.
pub(crate) struct Appended {
    pub(crate) offset: Offset,
    pub(crate) decided: ClusterImage,
    pub(crate) contradictions: Vec<String>,
}

/// The periods in which Raft rejects proposals without a change of term, because a majority is briefly unresponsive.
struct Rejections {
    random: Random,
    from: u64,
    until: u64,
}

impl Rejections {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        // Half of the leaders never reject a proposal.
        let first = if random.chance(50) { 0 } else { u64::MAX };
        Self {
            random,
            from: first,
            until: first,
        }
    }

    fn rejects(&mut self, now: u64) -> bool {
        if now > self.until {
            self.from = now + self.random.between(500, 6_000);
            self.until = self.from + self.random.between(20, 600);
        }
        now >= self.from && self.random.chance(50)
    }
}

struct Link {
    conn: Conn,
    session: SessionId,
    epoch: BrokerEpoch,
    /// The first entry that was not streamed yet.
    next: usize,
}

/// A controller that considers itself active.
pub(crate) struct Active {
    pub(crate) node: Node,
    pub(crate) term: LeaderEpoch,
    pub(crate) claim: ClaimId,
    pub(crate) committed: ClusterImage,
    /// The offset up to which the checker has compared `committed` with the log.
    pub(crate) compared: Option<Offset>,
    speculative: ClusterImage,
    tracker: SessionTracker,
    reported_logs: decisions::ReportedLogs,
    balancer: Balancer,
    links: BTreeMap<BrokerId, Link>,
    /// The proposals in flight, in order.
    pub(crate) in_flight: VecDeque<Proposal>,
    /// The entries appended since the checker last ran.
    pub(crate) appended: Vec<Appended>,
    /// The sequence number of the last entry since this controller's leadership claim.
    sequence: u64,
    rejections: Rejections,
    defaults: NodeDefaults,
    /// Where a recovered log starts. Entries up to there cannot be streamed.
    pub(crate) snapshot: Option<ClusterImage>,
}

impl Active {
    /// `chance` seeds the rejections of proposals. They use a separate generator, so that a seed's other choices stay
    /// the same.
    pub(crate) fn new(
        node: Node,
        term: LeaderEpoch,
        claim: ClaimId,
        image: &ClusterImage,
        now: u64,
        chance: u64,
    ) -> Self {
        Self {
            node,
            term,
            claim,
            committed: image.clone(),
            compared: None,
            speculative: image.clone(),
            reported_logs: decisions::ReportedLogs::default(),
            tracker: SessionTracker::new(SESSION_TIMEOUT, image, MonotonicTime(now)),
            balancer: Balancer::default(),
            links: BTreeMap::new(),
            in_flight: VecDeque::new(),
            appended: Vec::new(),
            sequence: 0,
            rejections: Rejections::new(chance),
            defaults: NodeDefaults::default(),
            snapshot: None,
        }
    }

    /// Runs a decision on the speculative image and proposes its records.
    pub(crate) fn decide<R>(
        &mut self,
        context: &mut Context,
        decision: impl FnOnce(DecisionContext<'_>) -> ControllerResult<R>,
        waiting: impl FnOnce(R) -> Waiting,
    ) {
        let ControllerResult { records, reply } = decision(DecisionContext {
            image: &self.speculative,
            defaults: &self.defaults,
            replica_limits: ReplicaLimits::none(),
            disks: DiskUsage::unknown(),
        });
        self.take(records, waiting(reply), context);
    }

    fn take(&mut self, made: Vec<MetadataRecord>, waiting: Waiting, context: &mut Context) {
        if made.is_empty() && matches!(waiting, Waiting::Nobody) {
            return;
        }
        self.speculative = self
            .speculative
            .speculate(&made)
            .expect("decisions fit their image");
        let refused = !made.is_empty() && self.rejections.rejects(context.now);
        let entry = (!made.is_empty()).then(|| {
            self.sequence += 1;
            MetadataEntry {
                sequence: if context.is(Mutation::Unnumbered) {
                    0
                } else {
                    self.sequence
                },
                ..records::entry(self.claim, made)
            }
        });
        self.in_flight.push_back(Proposal {
            entry,
            waiting,
            refused,
            decided: self.speculative.clone(),
        });
        context.out.push((self.node, Out::Propose));
    }

    fn act(&mut self, actions: Vec<SessionAction>, context: &mut Context) {
        for action in actions {
            match action {
                SessionAction::Probe {
                    broker,
                    incarnation,
                    session,
                    ..
                } => context
                    .out
                    .push((self.node, Out::Probe(session, broker.get(), incarnation))),
                SessionAction::Fence(broker) => {
                    self.decide(
                        context,
                        |view| decisions::fence(view, broker),
                        |()| Waiting::Nobody,
                    );
                    self.end(broker, Ended::Fenced, context);
                }
                SessionAction::Unfence(broker, epoch) => {
                    let view = DecisionContext {
                        image: &self.speculative,
                        defaults: &self.defaults,
                        replica_limits: ReplicaLimits::none(),
                        disks: DiskUsage::unknown(),
                    };
                    if let Ok(outcome) = decisions::unfence(view, broker, epoch) {
                        self.take(outcome.records, Waiting::Nobody, context);
                    }
                }
            }
        }
    }

    fn end(&mut self, broker: BrokerId, why: Ended, context: &mut Context) {
        if let Some(link) = self.links.remove(&broker) {
            context.send(self.node, link.conn, broker.get(), Message::Ended(why));
        }
    }

    /// Ends every session, because another controller is active.
    pub(crate) fn resign(mut self, context: &mut Context) {
        for broker in self.links.keys().copied().collect::<Vec<_>>() {
            self.end(broker, Ended::NotActive, context);
        }
    }

    /// Continues under a new leadership claim entry after a rejected proposal. Like the real event loop, it keeps the
    /// existing sessions.
    pub(crate) fn resume(
        &mut self,
        claim: ClaimId,
        image: &ClusterImage,
        log: &[Entry],
        context: &mut Context,
    ) {
        self.claim = claim;
        self.sequence = 0;
        self.balancer = Balancer::default();
        self.committed = image.clone();
        self.speculative = image.clone();
        let absent = |broker: &&Arc<BrokerRegistration>| !self.links.contains_key(&broker.id);
        let absent: Vec<_> = image.live_brokers().filter(absent).cloned().collect();
        for broker in absent {
            let (now, address) = (MonotonicTime(context.now), broker.internal_address.clone());
            let session = self.tracker.connected(
                broker.id,
                broker.epoch,
                broker.incarnation,
                address,
                Offset(log.len() as i64 - 1),
                now,
            );
            let actions = self.tracker.disconnected(broker.id, session, now);
            self.act(actions, context);
        }
        self.stream(log, context);
    }

    /// Fails a request whose proposal did not take effect.
    pub(crate) fn fail_waiting(&mut self, waiting: Waiting, context: &mut Context) {
        let (conn, to, message) = match waiting {
            Waiting::Nobody => return,
            Waiting::Session(conn, broker, ..) => (conn, broker.get(), Message::Ended(Ended::NotActive)),
            Waiting::Altered(conn, to, _) => (conn, to, Message::Altered(Err(ErrorCode::NotController))),
            Waiting::Assigned(conn, to, _) => (conn, to, Message::Assigned(None)),
        };
        context.send(self.node, conn, to, message);
    }

    pub(crate) fn tick(&mut self, context: &mut Context) {
        let actions = self.tracker.tick(MonotonicTime(context.now));
        self.act(actions, context);
        if context.random.chance(1) {
            self.decide(
                context,
                |view| decisions::rebalance_leaders(view, 100),
                |_| Waiting::Nobody,
            );
        }
    }

    pub(crate) fn balance(&mut self, context: &mut Context) {
        let mut balancer = std::mem::take(&mut self.balancer);
        let (now, mut begun) = (context.now, 0);
        self.decide(
            context,
            |view| balancer.tick(view, MonotonicTime(now), now),
            |moves| {
                begun = moves.len() as u64;
                Waiting::Nobody
            },
        );
        context.checker.counts.balancer_moves += begun;
        self.balancer = balancer;
    }

    /// Runs `ottla brokers unregister`, which accepts only fenced brokers.
    pub(crate) fn unregister(&mut self, broker: BrokerId, context: &mut Context) {
        let known = self.speculative.brokers.get(&broker);
        if known.is_some_and(|known| known.fenced)
            && let Ok(outcome) = decisions::unregister(self.view(), broker)
        {
            context.checker.counts.unregistrations += 1;
            self.take(outcome.records, Waiting::Nobody, context);
            self.tracker.forget(broker);
            self.end(broker, Ended::Fenced, context);
        }
    }

    pub(crate) fn probed(
        &mut self,
        broker: Node,
        session: SessionId,
        found: ProbeResult,
        context: &mut Context,
    ) {
        let action = self
            .tracker
            .probe_result(BrokerId(broker), session, found, MonotonicTime(context.now));
        self.act(action.into_iter().collect(), context);
    }

    pub(crate) fn on_message(&mut self, from: Node, conn: Conn, message: Message, context: &mut Context) {
        let broker = BrokerId(from);
        match message {
            Message::Register(request) => self.register(broker, conn, request, context),
            Message::Heartbeat(applied, offline, failed, logs) => {
                let Some((session, epoch)) = self
                    .links
                    .get(&broker)
                    .filter(|l| l.conn == conn)
                    .map(|l| (l.session, l.epoch))
                else {
                    return;
                };
                let fenced = self
                    .speculative
                    .brokers
                    .get(&broker)
                    .is_none_or(|known| known.fenced);
                match self
                    .tracker
                    .heartbeat(broker, session, applied, fenced, MonotonicTime(context.now))
                {
                    Ok(actions) => self.act(actions, context),
                    Err(_) => return self.end(broker, Ended::Fenced, context),
                }
                self.fail((broker, epoch), &offline, &failed, context);
                if context.plan.seed >= crate::comparing::FIRST_THAT_COMPARES {
                    let now = MonotonicTime(context.now);
                    let reported = self
                        .reported_logs
                        .update(&self.speculative, broker, epoch, &logs, now);
                    let result = if self.speculative.metadata_version() < REPLICA_REPAIR {
                        crate::reassigning::finalize_level(REPLICA_REPAIR)
                    } else {
                        decisions::compare_logs(self.view(), &self.reported_logs, &reported, now)
                    };
                    self.take(result.records, Waiting::Nobody, context);
                }
                let fenced = self
                    .committed
                    .brokers
                    .get(&broker)
                    .is_none_or(|known| known.fenced);
                context.send(self.node, conn, from, Message::State { fenced });
            }
            Message::Alter(request) => self.alter(from, conn, &request, context),
            Message::Assign(request) => self.assign(from, conn, &request, context),
            Message::Reset => {
                let Some(link) = self.links.get(&broker).filter(|link| link.conn == conn) else {
                    return;
                };
                let session = link.session;
                self.links.remove(&broker);
                let actions = self
                    .tracker
                    .disconnected(broker, session, MonotonicTime(context.now));
                self.act(actions, context);
            }
            _ => {}
        }
    }

    fn register(&mut self, broker: BrokerId, conn: Conn, request: Box<Register>, context: &mut Context) {
        let refused = request.highest_controller_epoch > self.term.get()
            || request.metadata_offset > self.committed.offset.map_or(-1, Offset::get);
        let stored = MetadataLogPosition {
            lineage: None,
            epoch: LeaderEpoch(request.metadata_epoch),
            offset: Offset(request.metadata_offset),
        };
        if !refused && request.metadata_offset >= 0 && !stored.is_in_log_of(&self.committed) {
            return context.send(
                self.node,
                conn,
                broker.get(),
                Message::Ended(Ended::ForeignMetadata),
            );
        }
        let incarnation = incarnation_of(&request);
        let duplicate = self
            .tracker
            .connected_incarnation(broker)
            .is_some_and(|duplicate| Some(duplicate) != incarnation);
        let next = self.committed.offset.map_or(0, |at| at.0 + 1);
        let view = DecisionContext {
            image: &self.speculative,
            defaults: &self.defaults,
            replica_limits: ReplicaLimits::none(),
            disks: DiskUsage::unknown(),
        };
        let decided = decisions::register(view, &request, BrokerEpoch(next), duplicate);
        match decided {
            Ok(ControllerResult { records, reply }) if !refused => {
                self.take(
                    records,
                    Waiting::Session(conn, broker, reply.epoch, request),
                    context,
                );
            }
            _ => context.send(self.node, conn, broker.get(), Message::Ended(Ended::NotActive)),
        }
    }

    /// Handles the failed directories and replicas that a live broker reports.
    fn fail(
        &mut self,
        (broker, epoch): (BrokerId, BrokerEpoch),
        offline: &[DirectoryId],
        failed: &[TopicPartition],
        context: &mut Context,
    ) {
        if !offline.is_empty() {
            let decided = decisions::fail_directories(self.view(), broker, epoch, offline);
            if let Ok(outcome) = decided {
                self.take(outcome.records, Waiting::Nobody, context);
            }
        }
        if !failed.is_empty() {
            let decided = decisions::fail_replicas(self.view(), broker, epoch, failed);
            if let Ok(outcome) = decided {
                self.take(outcome.records, Waiting::Nobody, context);
            }
        }
    }

    fn view(&self) -> DecisionContext<'_> {
        DecisionContext {
            image: &self.speculative,
            defaults: &self.defaults,
            replica_limits: ReplicaLimits::none(),
            disks: DiskUsage::unknown(),
        }
    }

    fn assign(&mut self, from: Node, conn: Conn, request: &AssignDirectoriesRequest, context: &mut Context) {
        match decisions::assign_directories(self.view(), request) {
            Ok(ControllerResult { records, reply }) => {
                let code = reply.first().map_or(-1, |error| error.code);
                self.take(records, Waiting::Assigned(conn, from, code), context);
            }
            Err(_) => context.send(self.node, conn, from, Message::Assigned(None)),
        }
    }

    fn alter(&mut self, from: Node, conn: Conn, request: &AlterPartitionsRequest, context: &mut Context) {
        let view = DecisionContext {
            image: &self.speculative,
            defaults: &self.defaults,
            replica_limits: ReplicaLimits::none(),
            disks: DiskUsage::unknown(),
        };
        match decisions::alter_partitions(view, request) {
            Ok(ControllerResult { records, reply }) => {
                self.take(records, Waiting::Altered(conn, from, reply), context);
            }
            Err(_) => {
                let stale = Message::Altered(Err(ErrorCode::StaleBrokerEpoch));
                context.send(self.node, conn, from, stale);
            }
        }
    }

    /// Responds to the waiter of the oldest proposal, once it or the entries that it depends on are committed.
    pub(crate) fn settle(&mut self, waiting: Waiting, log: &[Entry], context: &mut Context) {
        match waiting {
            Waiting::Nobody => {}
            Waiting::Altered(conn, to, reply) => {
                context.send(self.node, conn, to, Message::Altered(Ok(reply)));
            }
            Waiting::Assigned(conn, to, code) => {
                context.send(self.node, conn, to, Message::Assigned(Some(code)));
            }
            Waiting::Session(conn, broker, epoch, request) => {
                let current = self
                    .speculative
                    .brokers
                    .get(&broker)
                    .is_some_and(|known| known.epoch == epoch);
                if !current {
                    context.send(self.node, conn, broker.get(), Message::Ended(Ended::NotActive));
                    return;
                }
                let session = self.tracker.connected(
                    broker,
                    epoch,
                    incarnation_of(&request).unwrap_or_default(),
                    request.internal_address.clone(),
                    Offset(log.len() as i64 - 1),
                    MonotonicTime(context.now),
                );
                let next = (request.metadata_offset + 1) as usize;
                let link = Link {
                    conn,
                    session,
                    epoch,
                    next,
                };
                self.links.insert(broker, link);
                context.send(
                    self.node,
                    conn,
                    broker.get(),
                    Message::Registered(epoch, self.term),
                );
            }
        }
        self.stream(log, context);
    }

    /// Streams new committed entries to the brokers.
    pub(crate) fn stream(&mut self, log: &[Entry], context: &mut Context) {
        for (broker, link) in &mut self.links {
            if context.lagging == Some(broker.get()) {
                continue;
            }
            if let Some(snapshot) = &self.snapshot
                && let Some(offset) = snapshot.offset.filter(|offset| link.next <= offset.0 as usize)
            {
                link.next = offset.0 as usize + 1;
                let snapshot = Snapshot(Box::new(snapshot.clone()));
                context.send(self.node, link.conn, broker.get(), Message::Snapshot(snapshot));
            }
            if link.next < log.len() {
                let entries = log[link.next..].to_vec();
                link.next = log.len();
                context.send(self.node, link.conn, broker.get(), Message::Entries(entries));
            }
        }
    }
}

fn incarnation_of(request: &Register) -> Option<IncarnationId> {
    IncarnationId::from_slice(&request.hello.as_ref()?.incarnation_id)
}
