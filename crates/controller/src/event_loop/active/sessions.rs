//! Broker sessions on the active controller. A session starts with a committed registration and is kept alive by
//! heartbeats. It ends when its stream closes, the broker is fenced, or another session replaces it.

use metadata::ClusterImage;
use metadata::configs::{node_keys, node_setting};
use protocol::grpc::v1::{BrokerState, DamagedPartition, DuplicateBroker, Heartbeat, KafkaError, Register};
use protocol::{
    BrokerEpoch, BrokerId, DirectoryId, ErrorCode, IncarnationId, Offset, PartitionIndex, TopicId,
    TopicPartition,
};
use tokio::sync::watch;

use super::{ActiveControllerState, EventLoopAction};
use crate::decisions::{
    self, ControllerResult, MonotonicTime, ProbeResult, RegisterError, RegistrationResult, SessionId,
};
use crate::event_loop::session_messages::{
    BrokerSessionStatusUpdate, OpenSessionError, OpenSessionRequest, OpenedSession, SessionEndReason,
};
use crate::event_loop::waiting::{BrokerSessionHandle, CommitWaiter, PendingSession};

/// How long a rejected duplicate is reported. It outlasts the pause in which a supervisor restarts that process.
const DUPLICATE_REPORT_MS: u64 = 60_000;

impl ActiveControllerState {
    /// Handles a broker's request to register and open a session. `next_offset` is a lower bound for the next metadata
    /// entry's offset. `duplicate_is_gone` is true if a probe has shown that the previous process with this broker id
    /// is gone.
    pub(in crate::event_loop) fn register(
        &mut self,
        open: OpenSessionRequest,
        committed: &ClusterImage,
        next_offset: Offset,
        duplicate_is_gone: bool,
    ) {
        let register = &open.register;
        let reject = |open: OpenSessionRequest, code: ErrorCode, message: String| {
            let _ = open.reply.send(Err(OpenSessionError::Rejected(KafkaError {
                code: code.code().into(),
                message,
            })));
        };
        if register.highest_controller_epoch > self.epoch.get() {
            // The broker has seen a later controller epoch, so this controller has been replaced without noticing.
            let _ = open.reply.send(Err(OpenSessionError::NotActive));
            return;
        }
        if register.metadata_offset > committed.offset.map_or(-1, Offset::get) {
            let message = format!(
                "the broker has applied metadata up to offset {}, but the quorum has committed only {}: the \
                 quorum has lost entries, or is a different quorum",
                register.metadata_offset,
                committed.offset.map_or(-1, Offset::get)
            );
            reject(open, ErrorCode::UnknownServerError, message);
            return;
        }
        let hello = register.hello.clone().unwrap_or_default();
        let broker = BrokerId(hello.node_id);
        let incarnation = IncarnationId::from_slice(&hello.incarnation_id).unwrap_or_default();
        if !duplicate_is_gone
            && let Some((holder, address)) = self.tracker.holder(broker, &register.internal_address)
            && holder != incarnation
        {
            self.effects.push(EventLoopAction::ProbeDuplicate {
                address: address.to_owned(),
                incarnation: holder,
                open,
            });
            return;
        }
        let next_epoch = BrokerEpoch(next_offset.get());
        match decisions::register(self.view(), register, next_epoch) {
            Err(error) => {
                let rejection = decisions::kafka_error(&error);
                let _ = open.reply.send(Err(OpenSessionError::Rejected(rejection)));
            }
            Ok(ControllerResult { records, reply }) => {
                self.replica_limits.note(broker, register.max_replicas);
                self.disks.on_register(broker, register);
                self.balancer.on_register(broker, register);
                let pending = PendingSession {
                    registered: reply,
                    incarnation,
                    internal_address: open.register.internal_address,
                    reply: open.reply,
                };
                self.take(records, CommitWaiter::Session(Box::new(pending)));
            }
        }
    }

    /// The error for a registration, unless the probe of the process that holds its id has freed that id.
    ///
    /// A process that does not respond may only be busy. Until its session expires, only a restart at its address replaces it.
    pub(in crate::event_loop) fn duplicate_error(
        &mut self,
        register: &Register,
        probed: ProbeResult,
        now: MonotonicTime,
    ) -> Option<KafkaError> {
        let broker = BrokerId(register.hello.as_ref().map_or(-1, |hello| hello.node_id));
        let address = &register.internal_address;
        let error = match (probed, self.tracker.holder(broker, address)) {
            (ProbeResult::Alive, _) => {
                tracing::warn!(hello = ?register.hello, %address, "two processes use the same node.id; rejecting the newer one");
                RegisterError::Duplicate { broker }
            }
            (ProbeResult::TimedOut, Some((_, holder))) if holder != address => RegisterError::SilentHolder {
                broker,
                address: holder.to_owned(),
            },
            _ => return None,
        };
        self.duplicates.insert(broker, (address.clone(), now));
        Some(decisions::kafka_error(&error))
    }

    /// The rejected processes that would take a broker's id at its next restart. One that has registered since is left out.
    pub(super) fn recent_duplicates(
        &self,
        committed: &ClusterImage,
        now: MonotonicTime,
    ) -> Vec<DuplicateBroker> {
        let recent = self.duplicates.iter().filter_map(|(id, (address, rejected_at))| {
            let is_elsewhere = committed.brokers.get(id)?.internal_address != *address;
            (is_elsewhere && now < rejected_at.plus(DUPLICATE_REPORT_MS)).then(|| DuplicateBroker {
                broker_id: id.get(),
                address: address.clone(),
            })
        });
        recent.collect()
    }

    /// Starts a broker's session once its registration is committed.
    pub(in crate::event_loop) fn begin_session(
        &mut self,
        pending: PendingSession,
        committed_at: Offset,
        committed: &ClusterImage,
        now: MonotonicTime,
    ) {
        let RegistrationResult { broker, epoch, .. } = pending.registered;
        let current = self
            .speculative
            .brokers
            .get(&broker)
            .is_some_and(|known| known.epoch == epoch);
        if !current {
            // Another incarnation registered meanwhile.
            pending.reject(OpenSessionError::NotActive);
            return;
        }
        let session = self.tracker.connected(
            broker,
            epoch,
            pending.incarnation,
            pending.internal_address.clone(),
            committed_at,
            now,
        );
        let signal = watch::Sender::new(BrokerSessionStatusUpdate::default());
        let opened = OpenedSession {
            broker,
            session,
            broker_epoch: epoch,
            catch_up_to: committed_at,
            controller_epoch: self.epoch,
            signal: signal.subscribe(),
        };
        let link = BrokerSessionHandle {
            session,
            broker_epoch: epoch,
            catch_up_to: committed_at,
            signal,
            wants_shutdown: false,
        };
        let state = self.state_of(broker, &link, committed);
        link.signal.send_modify(|signal| signal.state = state);
        if let Some(replaced) = self.links.insert(broker, link) {
            replaced.end(SessionEndReason::Replaced);
        }
        if pending.reply.send(Ok(opened)).is_err() {
            // The stream ended before its session began.
            self.disconnected(broker, session, now);
        }
    }

    /// Handles a heartbeat. `committed` is the committed image, and `wall_ms` is this machine's wall clock time.
    pub(in crate::event_loop) fn heartbeat(
        &mut self,
        broker: BrokerId,
        session: SessionId,
        heartbeat: &Heartbeat,
        committed: &ClusterImage,
        (now, wall_ms): (MonotonicTime, i64),
    ) {
        let Some(link) = self.links.get_mut(&broker).filter(|link| link.session == session) else {
            return;
        };
        let epoch = link.broker_epoch;
        link.wants_shutdown |= heartbeat.want_shutdown;
        let leaving = link.wants_shutdown;
        let fenced = self
            .speculative
            .brokers
            .get(&broker)
            .is_none_or(|known| known.fenced);
        let applied = Offset(heartbeat.applied_offset);
        match self.tracker.heartbeat(broker, session, applied, fenced, now) {
            Ok(actions) => self.act(actions),
            Err(_over) => {
                if let Some(link) = self.links.remove(&broker) {
                    link.end(SessionEndReason::Fenced);
                }
                return;
            }
        }
        if leaving {
            self.decide(|view| decisions::begin_controlled_shutdown(view, broker, epoch));
        }
        self.record_reported_failures(broker, epoch, heartbeat);
        let reported = self
            .reported_logs
            .update(&self.speculative, broker, epoch, &heartbeat.logs, now);
        let compared = decisions::compare_logs(self.view(), &self.reported_logs, &reported, now);
        self.take(compared.records, CommitWaiter::Nobody);
        self.disks.on_heartbeat(broker, heartbeat, now);
        let demotes = node_setting(
            &self.speculative,
            &self.defaults,
            node_keys::OTTLA_SLOW_DISK_DEMOTION_ENABLE,
        );
        if self.disks.speeds.on_heartbeat(broker, heartbeat, demotes, now) {
            self.decide(|view| Ok(decisions::demote_replicas_on_slow_disks(view, broker)));
        }
        self.clocks.record_clock(broker, heartbeat.wall_clock_ms, now);
        let cluster_clock = self.clocks.agreed_ms(&self.speculative, wall_ms, now);
        if let Some(link) = self.links.get(&broker) {
            let state = BrokerState {
                cluster_clock_ms: cluster_clock.unwrap_or(0),
                heartbeat_sent_after_ms: Some(heartbeat.sent_after_ms),
                ..self.state_of(broker, link, committed)
            };
            link.signal.send_modify(|signal| {
                signal.responded += 1;
                signal.state = state;
            });
        }
    }

    fn record_reported_failures(&mut self, broker: BrokerId, epoch: BrokerEpoch, heartbeat: &Heartbeat) {
        let failed: Vec<TopicPartition> = heartbeat.failed.iter().filter_map(topic_partition).collect();
        if !failed.is_empty() {
            self.decide(|view| decisions::fail_replicas(view, broker, epoch, &failed));
        }
        let recovered: Vec<_> = heartbeat.recovered.iter().filter_map(topic_partition).collect();
        if !recovered.is_empty() {
            self.decide(|view| decisions::recover_replicas(view, broker, epoch, &recovered));
        }
        let offline: Vec<DirectoryId> = heartbeat
            .offline_log_dirs
            .iter()
            .filter_map(|id| DirectoryId::from_slice(id))
            .collect();
        if !offline.is_empty() {
            for &directory in &offline {
                if self.offline_dirs_reported.insert((broker, directory)) {
                    tracing::warn!(%broker, %directory, "a log directory went offline");
                }
            }
            self.decide(|view| decisions::fail_directories(view, broker, epoch, &offline));
        }
        let full = heartbeat.full_log_dirs.iter();
        let full = full.filter_map(|id| DirectoryId::from_slice(id)).collect();
        if self.disks.full.notify(broker, full) {
            self.decide(|view| {
                decisions::demote_replicas_on_full_disks(view, broker, epoch, &view.disks.full)
            });
        }
    }

    /// Handles the end of the gRPC stream that carries a broker's session.
    pub(in crate::event_loop) fn disconnected(
        &mut self,
        broker: BrokerId,
        session: SessionId,
        now: MonotonicTime,
    ) {
        let current = self.links.get(&broker).filter(|link| link.session == session);
        let Some(shutdown_acknowledged) = current.map(|link| link.signal.borrow().state.may_shut_down) else {
            return;
        };
        self.links.remove(&broker);
        if shutdown_acknowledged {
            // The broker completed a controlled shutdown.
            self.tracker.forget(broker);
            self.fence(broker);
        } else {
            let actions = self.tracker.disconnected(broker, session, now);
            self.act(actions);
        }
    }

    /// Handles the result of probing a broker whose session broke or was never opened.
    pub(in crate::event_loop) fn probed(
        &mut self,
        broker: BrokerId,
        session: SessionId,
        result: ProbeResult,
        now: MonotonicTime,
    ) {
        if let Some(action) = self.tracker.probe_result(broker, session, result, now) {
            tracing::info!(%broker, ?result, "a liveness probe found that a broker's process has exited");
            self.act([action]);
        }
    }

    /// Ends the sessions of brokers that were unregistered.
    pub(in crate::event_loop) fn end_unregistered(&mut self) {
        let gone: Vec<BrokerId> = self
            .links
            .keys()
            .copied()
            .filter(|id| !self.speculative.brokers.contains_key(id))
            .collect();
        for broker in gone {
            self.tracker.forget(broker);
            if let Some(link) = self.links.remove(&broker) {
                link.end(SessionEndReason::Fenced);
            }
        }
    }

    /// Builds the state message that tells a broker whether it is fenced. Its cluster time (the time that a majority of
    /// clocks have reached) is left at 0: only heartbeat responses carry that, because it would be stale in other
    /// messages.
    pub(super) fn state_of(
        &self,
        broker: BrokerId,
        link: &BrokerSessionHandle,
        committed: &ClusterImage,
    ) -> BrokerState {
        let registered = committed
            .brokers
            .get(&broker)
            .filter(|known| known.epoch == link.broker_epoch);
        let applied = self.tracker.applied(broker);
        BrokerState {
            fenced: registered.is_none_or(|known| known.fenced),
            caught_up: applied.is_some_and(|applied| applied >= link.catch_up_to),
            may_shut_down: link.wants_shutdown
                && registered.is_some_and(|known| known.in_controlled_shutdown)
                && decisions::may_shut_down(committed, broker),
            committed_offset: committed.offset.map_or(-1, Offset::get),
            cluster_clock_ms: 0,
            slow_log_dirs: self.disks.speeds.slow().to_wire(),
            held_copies: self.held_copies.of(broker),
            // Kept, because this state may replace a heartbeat response that has not been sent yet.
            heartbeat_sent_after_ms: link.signal.borrow().state.heartbeat_sent_after_ms.or(Some(0)),
        }
    }
}

fn topic_partition(named: &DamagedPartition) -> Option<TopicPartition> {
    let topic_id = TopicId::from_slice(&named.topic_id)?;
    Some(TopicPartition::new(topic_id, PartitionIndex(named.partition)))
}
