//! The server side: partition leaders, the two coordinators, and the brokers that send transaction markers.

use std::time::Duration;

use coordinator::group::{
    AuthorizedTopicsFilter, GroupReply, GroupRequest, GroupShard, RequestingClientInfo,
};
use coordinator::group_runtime::{GroupConfigAndTopicMetadata, GroupRequestWithCaller};
use coordinator::runtime::{EventTime, RequestCorrelationToken, TransactionalProducerContext};
use coordinator::transaction::{
    AddPartitions, ProducerIdAndEpoch, TransactionPartitions, TransactionReply, TransactionRequest,
    TransactionShard, TransactionalId, VerifyPartitions, WriteTxnMarkersProgressReport,
};
use kafka_protocol::messages::TxnOffsetCommitRequest;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::protocol::StrBytes;
use protocol::batch::TransactionVersion;
use protocol::{BrokerId, ErrorCode, LeaderEpoch, Offset, TopicId, TopicPartition};
use replication::EndTransaction;
use storage::producers::{AppendOrigin, TransactionVerification, TransactionVerificationStatus};

use super::Fault;
use super::client::{Place, Response};
use super::host::{Host, Leaving, mark, replay};
use super::log::{Content, Log, Writer};
use super::pending::{InFlightMarker, LeaderLocation, PendingMarkers, TopicNameAndPartition as Named};
use super::topics::Topics;
use super::world::{Event, Sender, World};

/// The equivalent of `add.partitions.to.txn.retry.backoff` (ms).
const RETRY_INTERVAL: u64 = 20;
const ASKED_AT_MOST: u32 = 5;

/// A client's request.
#[derive(Clone, Debug)]
pub(super) enum Asked {
    Transaction(TransactionRequest),
    /// Fetches a copier's committed position.
    Position(usize),
    /// A transactional write.
    Write(Entering),
}

/// A transactional write that has arrived at the partition's leader.
#[derive(Clone, Debug)]
pub(super) struct Entering {
    from: Sender,
    id: TransactionalId,
    place: Place,
    producer: ProducerIdAndEpoch,
    version: TransactionVersion,
    what: What,
    permit: TransactionVerificationStatus,
    /// The number of requests sent to the coordinator.
    requested: u32,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum What {
    Record {
        sequence: i32,
        value: u64,
    },
    /// A copier and its new position.
    Position(usize, u64),
}

impl Entering {
    pub(super) fn new(
        from: Sender,
        id: TransactionalId,
        place: Place,
        producer: ProducerIdAndEpoch,
        version: TransactionVersion,
        what: What,
    ) -> Self {
        Self {
            from,
            id,
            place,
            producer,
            version,
            what,
            permit: TransactionVerificationStatus::Inside,
            requested: 0,
        }
    }
}

/// The sender of a request to the transaction coordinator.
#[derive(Clone, Debug)]
pub(super) enum Asker {
    Client(Sender),
    Leader(Box<Entering>),
    Seat(u64, WriteTxnMarkersProgressReport),
}

/// A request that waits for an offset to be committed.
#[derive(Clone, Debug)]
pub(super) enum Waiter {
    Client(Sender),
    Marker(u64, Box<InFlightMarker>),
}

/// A broker that sends transaction markers.
#[derive(Debug, Default)]
pub(super) struct Seat {
    pub(super) markers: PendingMarkers,
    /// The metadata offset that it has applied, while it lags.
    pub(super) stuck_at: Option<usize>,
    /// The time of its next scheduled wake-up.
    alarm: Option<u64>,
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn group(name: usize) -> StrBytes {
    text(&format!("copiers-{name}"))
}

impl World {
    pub(super) fn serve(&mut self, sender: Sender, requested: Asked) {
        match requested {
            Asked::Transaction(TransactionRequest::Add(add))
                if !self.coordinator_knows(&add.partitions, None) =>
            {
                self.response(sender, Response::Refused(ErrorCode::UnknownTopicOrPartition));
            }
            Asked::Transaction(request) => self.ask_coordinator(Asker::Client(sender), request),
            Asked::Write(pending_batch) => self.enter(pending_batch),
            Asked::Position(name) => {
                let response = self
                    .position(name)
                    .map_or_else(Response::Refused, Response::Position);
                self.response(sender, response);
            }
        }
    }

    // Partitions.

    /// Appends a write, first verifying it with the coordinator if necessary.
    fn enter(&mut self, mut pending_batch: Entering) {
        let log = &self.logs[&pending_batch.place];
        if log.leader.is_none() && self.topics.is_deleted(pending_batch.place) {
            return self.reject(&pending_batch, ErrorCode::UnknownTopicOrPartition);
        }
        if log.leader.is_none() {
            return self.reject(&pending_batch, ErrorCode::NotLeaderOrFollower);
        }
        let ProducerIdAndEpoch { id, epoch } = pending_batch.producer;
        match log.producers.join(id, epoch, pending_batch.version, log.epoch) {
            Err(_) => self.reject(&pending_batch, ErrorCode::InvalidProducerEpoch),
            Ok(TransactionVerification::Open) => self.append(&pending_batch),
            Ok(TransactionVerification::Ask(_)) if self.fault == Some(Fault::NobodyAsks) => {
                pending_batch.permit = TransactionVerificationStatus::Unverified;
                self.append(&pending_batch);
            }
            Ok(TransactionVerification::Ask(guard)) => {
                pending_batch.permit = TransactionVerificationStatus::Begin(guard);
                self.send_question(pending_batch, 0);
            }
        }
    }

    fn send_question(&mut self, mut pending_batch: Entering, pause: u64) {
        pending_batch.requested += 1;
        let pending_batch = Box::new(pending_batch);
        let delay = pause + self.delay();
        if self.is_lost() {
            self.after(
                delay + 1_000,
                Event::Joined(pending_batch, Err(ErrorCode::RequestTimedOut)),
            );
        } else {
            self.after(delay, Event::Ask(pending_batch));
        }
    }

    pub(super) fn ask_for_leader(&mut self, pending_batch: Box<Entering>) {
        let transactional_id = pending_batch.id.clone();
        let (producer, partitions) = (pending_batch.producer, pending_batch.place.partitions());
        if !self.coordinator_knows(&partitions, Some(pending_batch.place)) {
            return self.notify(
                Asker::Leader(pending_batch),
                Err(ErrorCode::UnknownTopicOrPartition),
            );
        }
        let request = match pending_batch.version {
            TransactionVersion::V1 => TransactionRequest::Verify(VerifyPartitions {
                transactional_id,
                producer,
                partitions,
            }),
            version @ TransactionVersion::V2 => TransactionRequest::Add(AddPartitions {
                transactional_id,
                producer,
                partitions,
                version,
            }),
        };
        self.ask_coordinator(Asker::Leader(pending_batch), request);
    }

    /// Handles the coordinator's response like the broker's `coordinators::joining`.
    pub(super) fn joined(
        &mut self,
        pending_batch: Entering,
        response: Result<TransactionPartitions, ErrorCode>,
    ) {
        let is_coordinator_error = |code| {
            matches!(
                code,
                ErrorCode::NotCoordinator
                    | ErrorCode::CoordinatorNotAvailable
                    | ErrorCode::CoordinatorLoadInProgress
            )
        };
        match response {
            Ok(missing) if missing.is_empty() => self.append(&pending_batch),
            Ok(_) => self.reject(&pending_batch, ErrorCode::TransactionAbortable),
            Err(code)
                if pending_batch.requested < ASKED_AT_MOST
                    && (is_coordinator_error(code)
                        || code == ErrorCode::ConcurrentTransactions
                            && pending_batch.version == TransactionVersion::V2) =>
            {
                self.send_question(pending_batch, RETRY_INTERVAL);
            }
            Err(code) => {
                let told = match (code, pending_batch.version) {
                    (ErrorCode::ConcurrentTransactions, TransactionVersion::V1)
                    | (ErrorCode::RequestTimedOut | ErrorCode::UnknownTopicOrPartition, _) => {
                        ErrorCode::NotEnoughReplicas
                    }
                    (code, _) if is_coordinator_error(code) => ErrorCode::NotEnoughReplicas,
                    (ErrorCode::ProducerFenced, _) => ErrorCode::InvalidProducerEpoch,
                    (code, _) => code,
                };
                self.reject(&pending_batch, told);
            }
        }
    }

    fn reject(&mut self, pending_batch: &Entering, code: ErrorCode) {
        self.response(pending_batch.from, Response::Refused(code));
    }

    fn append(&mut self, pending_batch: &Entering) {
        let (sequence, value) = match pending_batch.what {
            What::Record { sequence, value } => (sequence, value),
            What::Position(name, position) => return self.commit_position(pending_batch, name, position),
        };
        let producer = pending_batch.producer;
        let log = self.log(pending_batch.place);
        if log.leader.is_none() {
            return self.reject(pending_batch, ErrorCode::NotLeaderOrFollower);
        }
        let writer = Some(Writer { producer, sequence });
        match log.append(
            AppendOrigin::Client(pending_batch.permit),
            writer,
            Content::Value(value),
        ) {
            Ok(placed) => self.wait(
                pending_batch.place,
                placed.end,
                Waiter::Client(pending_batch.from),
            ),
            Err(code) => self.reject(pending_batch, code),
        }
    }

    /// Responds once everything before `end` is committed.
    fn wait(&mut self, place: Place, end: Offset, waiter: Waiter) {
        self.waiters.entry(place).or_default().push((end, waiter));
        self.release(place);
        self.replicate(place);
    }

    /// Sends new batches to the followers.
    pub(super) fn replicate(&mut self, place: Place) {
        let log = self.log(place);
        let (end, epoch) = (log.end(), log.epoch);
        if end > log.sent {
            log.sent = end;
            let delay = self.delay();
            self.after(delay, Event::Replicated(place, epoch, end));
        }
    }

    pub(super) fn replicated(&mut self, place: Place, epoch: LeaderEpoch, offset: Offset) {
        let log = self.log(place);
        if log.epoch != epoch || log.leader.is_none() {
            return;
        }
        log.high_watermark = log.high_watermark.max(offset);
        let is_settled = log.high_watermark == log.end();
        self.release(place);
        if is_settled {
            self.load(place);
        }
    }

    fn release(&mut self, place: Place) {
        let high_watermark = self.logs[&place].high_watermark;
        let waiters = self.waiters.entry(place).or_default();
        let (done, waiting): (Vec<_>, _) = waiters.drain(..).partition(|(end, _)| *end <= high_watermark);
        *waiters = waiting;
        for (_, waiter) in done {
            match waiter {
                Waiter::Client(sender) => self.response(sender, Response::Done),
                Waiter::Marker(seat, sending) => self.after(1, Event::Marked(seat, sending, Ok(()))),
            }
        }
        match place {
            Place::Output(_) | Place::Transient(_) => {}
            Place::Offsets => {
                let leaving = self.groups.as_mut().map(|host| host.committed(high_watermark));
                self.tell_of_groups(leaving.unwrap_or_default());
            }
            Place::State => {
                let leaving = self
                    .transactions
                    .as_mut()
                    .map(|host| host.committed(high_watermark));
                self.tell_of_transactions(leaving.unwrap_or_default());
            }
        }
    }

    /// Removes a partition's leader, and unloads its coordinator if it has one.
    pub(super) fn resign(&mut self, place: Place) {
        self.compare_with_replay(place);
        let mut random = self.random.clone();
        self.log(place).lose_leader(&mut random);
        self.random = random;
        for (_, waiter) in self.waiters.insert(place, Vec::new()).unwrap_or_default() {
            let code = ErrorCode::NotLeaderOrFollower;
            match waiter {
                Waiter::Client(sender) => self.response(sender, Response::Refused(code)),
                Waiter::Marker(seat, sending) => self.after(1, Event::Marked(seat, sending, Err(code))),
            }
        }
        match place {
            Place::Output(_) | Place::Transient(_) => {}
            Place::Offsets => {
                for sender in self.groups.take().into_iter().flat_map(Host::resign) {
                    self.response(sender, Response::Refused(ErrorCode::NotCoordinator));
                }
            }
            Place::State => {
                for requester in self.transactions.take().into_iter().flat_map(Host::resign) {
                    self.notify(requester, Err(ErrorCode::NotCoordinator));
                }
            }
        }
        self.cluster_changed();
    }

    pub(super) fn begin_to_lead(&mut self, place: Place, leader: BrokerId) {
        let log = self.log(place);
        log.begin_to_lead(leader);
        let (epoch, end) = (log.epoch, log.end());
        let delay = self.delay();
        self.after(delay, Event::Replicated(place, epoch, end));
        if place == Place::State {
            // The previous coordinator's broker may survive, crash, or be elected again.
            let seat = self.coordinating();
            match self.random.between(0, 2) {
                0 => {
                    self.seats.insert(seat + 1, Seat::default());
                }
                1 => {
                    self.seats.remove(&seat);
                    self.seats.insert(seat + 1, Seat::default());
                }
                // It has applied its own election, and therefore all earlier metadata.
                _ => self.seats.entry(seat).or_default().stuck_at = None,
            }
        }
        self.cluster_changed();
    }

    pub(super) fn coordinating(&self) -> u64 {
        *self.seats.last_key_value().expect("somebody coordinates").0
    }

    /// Loads the partition's coordinator, if it has one that is not loaded yet.
    fn load(&mut self, place: Place) {
        let now = self.now();
        let log = &self.logs[&place];
        match place {
            Place::Offsets if self.groups.is_none() => {
                self.groups = Some(Host::load(log, &GroupConfigAndTopicMetadata::default(), now));
            }
            Place::State if self.transactions.is_none() => {
                self.transactions = Some(Host::load(log, &self.config, now));
                self.tick();
                if self.fault == Some(Fault::MarkersForgotten) {
                    self.transactions.iter_mut().for_each(Host::forget_orders);
                }
                self.release(place);
            }
            Place::Output(_) | Place::Transient(_) | Place::Offsets | Place::State => {}
        }
    }

    fn compare_with_replay(&mut self, place: Place) {
        let (now, log) = (self.now(), &self.logs[&place]);
        let differs = match place {
            Place::Output(_) | Place::Transient(_) => false,
            Place::Offsets => self.groups.as_ref().is_some_and(|host| {
                let replayed: GroupShard = replay(log, &GroupConfigAndTopicMetadata::default());
                replayed.snapshot() != host.shard.snapshot()
            }),
            Place::State => self.transactions.as_mut().is_some_and(|host| {
                let mut replayed: TransactionShard = replay(log, &self.config);
                (0..4).any(|name| describe(&mut replayed, name, now) != describe(&mut host.shard, name, now))
            }),
        };
        if differs {
            self.fail("ReplayEqualsLive", format!("{place:?}"));
        }
    }

    // Coordinators.

    pub(super) fn tick(&mut self) {
        let now = self.now();
        if let (Some(host), Some(log)) = (&mut self.transactions, self.logs.get_mut(&Place::State)) {
            let leaving = host.tick(log, now);
            self.replicate(Place::State);
            self.tell_of_transactions(leaving);
        }
        if let (Some(host), Some(log)) = (&mut self.groups, self.logs.get_mut(&Place::Offsets)) {
            let leaving = host.tick(log, now);
            self.replicate(Place::Offsets);
            self.tell_of_groups(leaving);
        }
    }

    fn ask_coordinator(&mut self, requester: Asker, request: TransactionRequest) {
        let now = self.now();
        let (Some(host), Some(log)) = (&mut self.transactions, self.logs.get_mut(&Place::State)) else {
            return self.notify(requester, Err(ErrorCode::NotCoordinator));
        };
        let leaving = host.ask(log, now, request, requester);
        self.replicate(Place::State);
        self.tell_of_transactions(leaving);
        // Replies that depend only on committed records can be released now.
        self.release(Place::State);
    }

    fn tell_of_transactions(&mut self, leaving: Leaving<TransactionShard, Asker>) {
        for (requester, reply) in leaving.replies {
            self.notify(requester, reply.and_then(|reply| reply));
        }
        let (seat, now) = (self.coordinating(), self.instant());
        if leaving.orders.is_empty() {
            return;
        }
        let markers = self.seats.get_mut(&seat).map(|seat| &mut seat.markers);
        if let Some(markers) = markers {
            for order in leaving.orders {
                markers.take(order, now);
            }
        }
        self.attend(seat);
    }

    fn notify(&mut self, requester: Asker, reply: Result<TransactionReply, ErrorCode>) {
        match requester {
            Asker::Client(sender) => {
                let response = match reply {
                    Ok(TransactionReply::Producer(producer)) => Response::Producer(producer),
                    Ok(_) => Response::Done,
                    Err(code) => Response::Refused(code),
                };
                self.response(sender, response);
            }
            Asker::Leader(pending_batch) => {
                let missing = reply.map(|reply| match reply {
                    TransactionReply::Missing(missing) => missing,
                    _ => TransactionPartitions::default(),
                });
                let delay = self.delay();
                self.after(delay, Event::Joined(pending_batch, missing));
            }
            Asker::Seat(seat, report) => {
                self.after(1, Event::Reported(seat, report, reply.map(drop)));
            }
        }
    }

    /// Fetches a copier's committed position from its group.
    pub(super) fn position(&mut self, name: usize) -> Result<u64, ErrorCode> {
        let topic = OffsetFetchRequestTopics::default()
            .with_name(text("input").into())
            .with_partition_indexes(vec![0]);
        let request = GroupRequest::FetchOffsets {
            group: OffsetFetchRequestGroup::default()
                .with_group_id(group(name).into())
                .with_topics(Some(vec![topic])),
            require_stable: self.fault != Some(Fault::UnstablePositions),
        };
        let now = self.now();
        let host = self.groups.as_mut().ok_or(ErrorCode::NotCoordinator)?;
        let outcome = host
            .shard
            .handle(now, &caller(8), RequestCorrelationToken(u64::MAX), request);
        let reply = outcome.replies.into_iter().next().map(|response| response.reply);
        let Some(GroupReply::FetchOffsets(reply)) = reply else {
            unreachable!("an answer about offsets");
        };
        let partition = &reply.topics[0].partitions[0];
        match ErrorCode::from_code(partition.error_code) {
            Some(ErrorCode::None) => Ok(u64::try_from(partition.committed_offset).unwrap_or(0)),
            code => Err(code.unwrap_or(ErrorCode::UnknownServerError)),
        }
    }

    fn commit_position(&mut self, pending_batch: &Entering, name: usize, position: u64) {
        let ProducerIdAndEpoch { id, epoch } = pending_batch.producer;
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(position as i64);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(text("input").into())
            .with_partitions(vec![partition]);
        let request = GroupRequest::CommitInTransaction {
            body: TxnOffsetCommitRequest::default()
                .with_group_id(group(name).into())
                .with_producer_id(id.0.into())
                .with_producer_epoch(epoch.0)
                .with_topics(vec![topic]),
            writer: TransactionalProducerContext {
                producer_id: id,
                epoch,
                permit: pending_batch.permit,
            },
        };
        let (now, caller) = (self.now(), caller(5));
        let (Some(host), Some(log)) = (&mut self.groups, self.logs.get_mut(&Place::Offsets)) else {
            return self.reject(pending_batch, ErrorCode::NotCoordinator);
        };
        let leaving = host.ask(
            log,
            now,
            GroupRequestWithCaller { caller, request },
            pending_batch.from,
        );
        self.tell_of_groups(leaving);
        self.replicate(Place::Offsets);
    }

    fn tell_of_groups(&mut self, leaving: Leaving<GroupShard, Sender>) {
        for (sender, reply) in leaving.replies {
            let response = match reply {
                Ok(GroupReply::CommitInTransaction(reply)) => {
                    let code = reply.topics[0].partitions[0].error_code;
                    match ErrorCode::from_code(code) {
                        Some(ErrorCode::None) => Response::Done,
                        code => Response::Refused(code.unwrap_or(ErrorCode::UnknownServerError)),
                    }
                }
                Ok(other) => unreachable!("nobody asked for {other:?}"),
                Err(code) => Response::Refused(code),
            };
            self.response(sender, response);
        }
    }

    // Markers.

    fn instant(&self) -> tokio::time::Instant {
        self.began + Duration::from_millis(self.now_ms)
    }

    pub(super) fn cluster_changed(&mut self) {
        let seats: Vec<u64> = self.seats.keys().copied().collect();
        for seat in seats {
            if let Some(Seat { markers, .. }) = self.seats.get_mut(&seat) {
                markers.cluster_changed();
            }
            self.attend(seat);
        }
    }

    pub(super) fn attend_in_time(&mut self, seat: u64) {
        let alarm = self.seats.get_mut(&seat).map(|seat| &mut seat.alarm);
        if let Some(alarm) = alarm
            && *alarm == Some(self.now_ms)
        {
            *alarm = None;
            self.attend(seat);
        }
    }

    pub(super) fn attend(&mut self, number: u64) {
        let (now, now_ms, logs) = (self.instant(), self.now_ms, &self.logs);
        let Some(seat) = self.seats.get_mut(&number) else {
            return;
        };
        let (topics, stuck_at) = (&self.topics, seat.stuck_at);
        let todo = seat.markers.due(now, |place| find(logs, topics, stuck_at, place));
        if let Some(due) = seat.markers.next_deadline() {
            // Rounds up to a whole millisecond, and at least one, so that time advances.
            let pause = (due.saturating_duration_since(now).as_micros().div_ceil(1_000) as u64).max(1);
            if seat.alarm.is_none_or(|alarm| alarm > now_ms + pause) {
                seat.alarm = Some(now_ms + pause);
                self.after(pause, Event::Attend(number));
            }
        }
        if let Some(check) = todo.check {
            let delay = self.delay();
            self.after(
                delay,
                Event::CheckMetadata(number, check, self.topics.committed()),
            );
        }
        for sending in todo.calls.into_values().flatten() {
            self.send_marker(number, Box::new(sending));
        }
        for report in todo.reports {
            if number == self.coordinating() {
                let request = TransactionRequest::Report(report.clone());
                self.ask_coordinator(Asker::Seat(number, report), request);
            } else {
                self.after(1, Event::Reported(number, report, Err(ErrorCode::NotCoordinator)));
            }
        }
    }

    fn send_marker(&mut self, seat: u64, sending: Box<InFlightMarker>) {
        let delay = self.delay();
        if !self.is_lost() {
            return self.after(delay, Event::Mark(sending, Some(seat)));
        }
        // The connection breaks. Under protocol V2 the marker may still arrive at any later time. Under V1 that is not
        // simulated, because it would end the next transaction.
        let broken = Err(ErrorCode::NetworkException);
        if sending.version == TransactionVersion::V2 {
            let late = self.random.between(1, 3_000);
            self.after(late, Event::Mark(sending.clone(), None));
        }
        self.after(delay, Event::Marked(seat, sending, broken));
    }

    /// A marker reaches the leader of its partition.
    pub(super) fn mark(&mut self, sending: Box<InFlightMarker>, seat: Option<u64>) {
        let transient = self.topics.place_of(sending.tp);
        let place = transient.unwrap_or_else(|| Place::of(&sending.place.0, sending.place.1));
        let end = EndTransaction {
            producer_id: sending.producer.id,
            producer_epoch: sending.producer.epoch,
            marker: sending.marker,
            version: sending.version,
            timestamp: 0,
        };
        let log = self.logs.get_mut(&place).expect("every partition has a log");
        let marked = match (&mut self.groups, place) {
            _ if log.leader.is_none() => Err(ErrorCode::NotLeaderOrFollower),
            (Some(groups), Place::Offsets) => groups.end_transaction(log, &end),
            (None, Place::Offsets) => Err(ErrorCode::NotLeaderOrFollower),
            _ => mark(log, &end),
        };
        match (marked, seat) {
            (Ok(end), Some(seat)) => self.wait(place, end, Waiter::Marker(seat, sending)),
            (Ok(_), None) => self.replicate(place),
            (Err(code), Some(seat)) => self.after(1, Event::Marked(seat, sending, Err(code))),
            (Err(_), None) => {}
        }
    }

    pub(super) fn marked(&mut self, seat: u64, sending: &InFlightMarker, response: Result<(), ErrorCode>) {
        let now = self.instant();
        if let Some(Seat { markers, .. }) = self.seats.get_mut(&seat) {
            markers.responded(sending, response, now);
            self.attend(seat);
        }
    }

    pub(super) fn reported(
        &mut self,
        seat: u64,
        report: &WriteTxnMarkersProgressReport,
        response: Result<(), ErrorCode>,
    ) {
        let now = self.instant();
        if let Some(Seat { markers, .. }) = self.seats.get_mut(&seat) {
            markers.reported(report, response, now);
            self.attend(seat);
        }
    }
}

fn caller(api_version: i16) -> RequestingClientInfo {
    RequestingClientInfo {
        client_id: text("copier"),
        client_host: text("/127.0.0.1"),
        api_version,
        topics: AuthorizedTopicsFilter::All,
    }
}

/// Looks up a partition's leader in a broker's metadata, which is either stuck at this offset or up to date.
fn find(
    logs: &std::collections::BTreeMap<Place, Log>,
    topics: &Topics,
    stuck_at: Option<usize>,
    named: &Named,
) -> LeaderLocation {
    let (topic, partition) = named;
    if Place::is_transient(topic) {
        return LeaderLocation::of(topics.image(stuck_at), named);
    }
    let tp = TopicPartition::new(TopicId(uuid::Uuid::nil()), *partition);
    match logs[&Place::of(topic, *partition)].leader {
        Some(leader) => LeaderLocation::LedBy(leader, tp),
        None => LeaderLocation::Leaderless,
    }
}

/// The coordinator's description of a copier's transaction. It omits the partitions that still lack a marker, because
/// the log does not record those.
fn describe(shard: &mut TransactionShard, name: usize, now: EventTime) -> String {
    let id = TransactionalId::from(format!("copier-{name}").as_str());
    let outcome = shard.handle(
        now,
        RequestCorrelationToken(u64::MAX),
        TransactionRequest::Describe(id),
    );
    let reply = outcome.replies.into_iter().next().map(|response| response.reply);
    match reply {
        Some(Ok(TransactionReply::Described(mut view))) => {
            if view.status.ending().is_some() {
                view.partitions = TransactionPartitions::default();
            }
            format!("{view:?}")
        }
        other => format!("{other:?}"),
    }
}
