//! Tracks which markers are unwritten or in flight, and which results to report to the coordinator. This is a pure
//! state machine that sends nothing itself.
//!
//! Each transactional id has one active command. A later command waits until no marker of the previous one is in
//! flight, because under transaction protocol version 1 a late marker would end the producer's next transaction.
//!
//! A partition that the broker's image lacks may be deleted, or newer than the image. Its marker is dropped only after
//! a metadata refresh ([`MetadataRefreshId`]) that began after the command arrived, and so after the partition joined
//! the transaction.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coordinator::transaction::{
    ProducerIdAndEpoch, TransactionPartitions, TransactionalId, WriteTxnMarkersCommand,
    WriteTxnMarkersProgressReport, WriteTxnMarkersResult,
};
use metadata::ClusterImage;
use protocol::batch::{EndMarker, TransactionVersion};
use protocol::{Backoff, BrokerId, ErrorCode, PartitionIndex, TopicName, TopicPartition};
use tokio::time::Instant;

/// The delay before a transaction marker write is retried. A new leader is elected in tens of milliseconds.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(1));
/// The number of failed attempts to write a transaction marker after which a warning is logged. They take about ten
/// seconds.
const REPORT_AFTER: u32 = 15;
/// The delay before retrying a report of written markers that the transaction coordinator did not accept.
const REPORT_PAUSE: Duration = Duration::from_millis(20);

/// A partition, identified by topic name as in the transaction log.
pub(super) type TopicNameAndPartition = (TopicName, PartitionIndex);

/// The location of a partition's leader, according to this broker's metadata image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeaderLocation {
    /// The metadata image lacks the partition: it was deleted, or the image lags.
    Unknown,
    /// The partition has no leader.
    Leaderless,
    /// The given broker leads it.
    LedBy(BrokerId, TopicPartition),
}

impl LeaderLocation {
    /// Looks a partition up by its topic's name.
    pub(super) fn of(image: &ClusterImage, (topic, partition): &TopicNameAndPartition) -> Self {
        let found = image.topic(topic.as_str()).and_then(|topic| {
            let registration = topic.partitions.get(partition)?;
            Some((TopicPartition::new(topic.id, *partition), registration))
        });
        match found {
            None => Self::Unknown,
            Some((tp, registration)) => registration
                .leader
                .map_or(Self::Leaderless, |leader| Self::LedBy(leader, tp)),
        }
    }
}

/// Numbers the requests with which this broker catches up with the controller's committed metadata, in the order in
/// which they begin. The marker for an unknown partition is dropped only after a catch-up that began later than the
/// marker's command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct MetadataRefreshId(u64);

/// A transaction marker that was sent to a partition leader and has no result yet.
#[derive(Clone, Debug)]
pub(super) struct InFlightMarker {
    pub(super) transactional_id: TransactionalId,
    pub(super) place: TopicNameAndPartition,
    pub(super) tp: TopicPartition,
    /// The transaction's producer.
    pub(super) producer: ProducerIdAndEpoch,
    pub(super) marker: EndMarker,
    pub(super) version: TransactionVersion,
}

/// The work that the transaction marker writer must do now: markers to send, results to report to the coordinator, and
/// a metadata catch-up.
#[derive(Debug, Default)]
pub(super) struct MarkerRequestsReadyToSend {
    /// Markers by destination broker. The result of each must be passed to [`PendingMarkers::responded`].
    pub(super) calls: BTreeMap<BrokerId, Vec<InFlightMarker>>,
    /// The transaction marker results to send to the coordinator. Each report must then be acknowledged with
    /// [`PendingMarkers::reported`].
    pub(super) reports: Vec<WriteTxnMarkersProgressReport>,
    /// If set, the caller must catch up with the controller's committed metadata, retrying until that succeeds, and
    /// then pass this number to [`PendingMarkers::metadata_checked`]. This shows whether unknown partitions were
    /// deleted.
    pub(super) check: Option<MetadataRefreshId>,
}

/// The state of one partition's marker.
#[derive(Clone, Copy, Debug)]
enum MarkerState {
    /// The marker is waiting to be retried. It is sent at `until`, or earlier if the partition gets a different leader.
    BackingOff {
        until: Instant,
        tried: Option<BrokerId>,
        attempts: u32,
    },
    InFlight {
        to: BrokerId,
        attempts: u32,
    },
}

/// The state of a coordinator's command to write one transaction's markers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriteTxnMarkersCommandState {
    /// Markers are being sent, until every partition has a final result.
    Writing,
    /// A partition has seen a newer coordinator epoch. No more markers are sent, and the fencing is reported once no
    /// marker is in flight.
    Fenced,
    /// Writing this transaction's markers has ended, and nothing remains to be reported to the coordinator.
    Finished,
}

/// Whether the results of writing a transaction's markers are being reported to the coordinator, or when they may be
/// reported next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReportToCoordinatorState {
    /// No report of marker results is in flight, and the next may be sent to the coordinator from this time on.
    From(Instant),
    InFlight,
}

#[derive(Debug)]
struct PendingWriteTxnMarkersCommand {
    order: WriteTxnMarkersCommand,
    status: WriteTxnMarkersCommandState,
    /// The markers that have no final result yet, by partition.
    markers: BTreeMap<TopicNameAndPartition, MarkerState>,
    on_their_way: usize,
    /// The partitions whose transaction markers have a final result that the coordinator has not acknowledged yet.
    settled: TransactionPartitions,
    reporting: ReportToCoordinatorState,
    /// A newer command to write markers for the same transactional id. It starts once none of this command's markers is
    /// in flight.
    next: Option<WriteTxnMarkersCommand>,
    /// The number of the first metadata catch-up that begins after the latest marker command arrived. A partition that
    /// is still unknown after that catch-up has been deleted.
    required_refresh: MetadataRefreshId,
    /// Whether a marker's partition is missing from this broker's metadata, so that a catch-up with the controller is
    /// needed to tell whether it was deleted.
    needs_check: bool,
    /// Whether `settled` may include a marker that was dropped for a topic which has been restored since.
    must_resend: bool,
}

/// The markers of all transactions that this broker is ending.
#[derive(Debug, Default)]
pub(super) struct PendingMarkers {
    pending: BTreeMap<TransactionalId, PendingWriteTxnMarkersCommand>,
    /// The transactional ids that had an event since they were last processed, and may have markers to send or results
    /// to report.
    touched: BTreeSet<TransactionalId>,
    /// When each transaction's next marker retry or report to the coordinator is due.
    timers: BTreeSet<(Instant, TransactionalId)>,
    /// The number of the last catch-up with the controller's metadata that was started. Only one runs at a time.
    check_begun: MetadataRefreshId,
    check_completed: MetadataRefreshId,
}

impl PendingMarkers {
    /// Accepts the coordinator's command to write a transaction's markers, replacing any earlier command for the same
    /// transactional id.
    pub(super) fn take(&mut self, order: WriteTxnMarkersCommand, now: Instant) {
        debug_assert!(
            !order.partitions.is_empty(),
            "a marker command without partitions would never complete: {order:?}"
        );
        let id = order.transactional_id.clone();
        let required_refresh = MetadataRefreshId(self.check_begun.0 + 1);
        match self.pending.entry(id.clone()) {
            Entry::Vacant(entry) => {
                entry.insert(PendingWriteTxnMarkersCommand::new(order, required_refresh, now));
            }
            Entry::Occupied(mut entry) => {
                let pending = entry.get_mut();
                pending.next = Some(order);
                pending.required_refresh = required_refresh;
            }
        }
        self.touched.insert(id);
    }

    /// Records the result of one marker that was sent.
    pub(super) fn responded(&mut self, sent: &InFlightMarker, response: Result<(), ErrorCode>, now: Instant) {
        let id = &sent.transactional_id;
        let pending = self.pending.get_mut(id);
        let pending = pending.expect("a command is kept while its markers are in flight");
        pending.responded(&sent.place, response, now);
        self.touched.insert(id.clone());
    }

    /// Records whether the transaction coordinator accepted a report of which markers were written.
    pub(super) fn reported(
        &mut self,
        report: &WriteTxnMarkersProgressReport,
        response: Result<(), ErrorCode>,
        now: Instant,
    ) {
        let id = &report.transactional_id;
        let Some(pending) = self.pending.get_mut(id) else {
            return;
        };
        // Ignore the response if the command has been replaced.
        if pending.order.command_id != report.command_id {
            return;
        }
        pending.reported(&report.markers, response, now);
        self.touched.insert(id.clone());
    }

    /// Schedules all unwritten markers for another look after a metadata change, because their partitions may have new
    /// leaders or be deleted.
    pub(super) fn cluster_changed(&mut self) {
        self.touched.extend(self.pending.keys().cloned());
    }

    /// Sends the markers that have not been reported yet again, because a deleted topic is back.
    pub(super) fn topic_restored(&mut self) {
        for pending in self.pending.values_mut() {
            pending.must_resend = true;
        }
    }

    /// The active command of a transactional id.
    pub(super) fn command(&self, id: &TransactionalId) -> Option<&WriteTxnMarkersCommand> {
        self.pending.get(id).map(|pending| &pending.order)
    }

    /// The commands that have been taken and are not finished.
    pub(super) fn commands(&self) -> impl Iterator<Item = &WriteTxnMarkersCommand> {
        self.pending
            .values()
            .flat_map(|pending| std::iter::once(&pending.order).chain(&pending.next))
    }

    /// Records that this broker has caught up with the metadata that was committed when catch-up number `check` began.
    /// Partitions that are still unknown can then be treated as deleted.
    pub(super) fn metadata_checked(&mut self, check: MetadataRefreshId) {
        self.check_completed = check;
        self.cluster_changed();
    }

    /// The time at which [`due`](Self::due) must be called even if no event occurs.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.timers.first().map(|(due, _)| *due)
    }

    /// The number of transactions whose markers are still being written or reported.
    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.pending.len()
    }

    /// Returns the markers to send and the results to report now. `find` looks up a partition's current leader.
    pub(super) fn due(
        &mut self,
        now: Instant,
        find: impl Fn(&TopicNameAndPartition) -> LeaderLocation,
    ) -> MarkerRequestsReadyToSend {
        while self.timers.first().is_some_and(|(due, _)| *due <= now)
            && let Some((_, id)) = self.timers.pop_first()
        {
            self.touched.insert(id);
        }
        let mut todo = MarkerRequestsReadyToSend::default();
        for id in std::mem::take(&mut self.touched) {
            let Some(pending) = self.pending.get_mut(&id) else {
                continue;
            };
            let next = pending.advance(now, &find, self.check_completed, &mut todo);
            if std::mem::take(&mut pending.needs_check) && self.check_begun == self.check_completed {
                self.check_begun.0 += 1;
                todo.check = Some(self.check_begun);
            }
            match next {
                NextMarkerAttemptTime::Done => {
                    self.pending.remove(&id);
                }
                NextMarkerAttemptTime::At(due) => {
                    self.timers.insert((due, id));
                }
                NextMarkerAttemptTime::Event => {}
            }
        }
        todo
    }
}

/// When the writing of a transaction's markers next needs processing.
enum NextMarkerAttemptTime {
    /// The command is finished, so it is never due again.
    Done,
    At(Instant),
    /// Nothing is due until the next event, such as a leader's response or a metadata change.
    Event,
}

impl PendingWriteTxnMarkersCommand {
    fn new(order: WriteTxnMarkersCommand, required_refresh: MetadataRefreshId, now: Instant) -> Self {
        let waits = MarkerState::BackingOff {
            until: now,
            tried: None,
            attempts: 0,
        };
        let places = order.partitions.iter();
        Self {
            status: WriteTxnMarkersCommandState::Writing,
            markers: places
                .map(|(topic, partition)| ((topic.clone(), partition), waits))
                .collect(),
            on_their_way: 0,
            settled: TransactionPartitions::default(),
            reporting: ReportToCoordinatorState::From(now),
            next: None,
            required_refresh,
            needs_check: false,
            must_resend: false,
            order,
        }
    }

    fn responded(&mut self, place: &TopicNameAndPartition, response: Result<(), ErrorCode>, now: Instant) {
        let Some(&MarkerState::InFlight { to, attempts }) = self.markers.get(place) else {
            unreachable!("only markers in flight get responses");
        };
        self.on_their_way -= 1;
        let Err(error) = response else {
            self.settle(place);
            return;
        };
        let is_final = matches!(
            error,
            ErrorCode::TransactionCoordinatorFenced | ErrorCode::InvalidProducerEpoch
        );
        if is_final && self.status == WriteTxnMarkersCommandState::Writing {
            self.status = WriteTxnMarkersCommandState::Fenced;
        }
        let attempts = attempts + 1;
        if attempts == REPORT_AFTER {
            tracing::warn!(
                transactional_id = %self.order.transactional_id,
                topic = %place.0,
                partition = %place.1,
                leader = %to,
                %error,
                "the transaction marker cannot be written to this partition yet; read_committed consumers are blocked"
            );
        }
        let waits = MarkerState::BackingOff {
            until: now + RETRY_BACKOFF.delay_after(attempts - 1),
            tried: Some(to),
            attempts,
        };
        self.markers.insert(place.clone(), waits);
    }

    fn reported(
        &mut self,
        reported_result: &WriteTxnMarkersResult,
        response: Result<(), ErrorCode>,
        now: Instant,
    ) {
        self.reporting = ReportToCoordinatorState::From(now);
        match (response, reported_result) {
            (Ok(()), WriteTxnMarkersResult::Finished(partitions)) => {
                self.settled = self.settled.without(partitions);
            }
            // The coordinator or its successor issues a new command for the remaining markers.
            (Ok(()), WriteTxnMarkersResult::Fenced) | (Err(ErrorCode::NotCoordinator), _) => {
                self.status = WriteTxnMarkersCommandState::Finished;
            }
            (Err(_), _) => self.reporting = ReportToCoordinatorState::From(now + REPORT_PAUSE),
        }
    }

    fn settle(&mut self, place: &TopicNameAndPartition) {
        self.markers.remove(place);
        self.settled.insert(place.0.clone(), place.1);
    }

    /// Adds to `todo` the markers to send and the results to report now for this transaction.
    fn advance(
        &mut self,
        now: Instant,
        find: impl Fn(&TopicNameAndPartition) -> LeaderLocation,
        checked: MetadataRefreshId,
        todo: &mut MarkerRequestsReadyToSend,
    ) -> NextMarkerAttemptTime {
        if self.on_their_way == 0
            && let Some(next) = self.next.take()
        {
            *self = Self::new(next, self.required_refresh, now);
        }
        if self.next.is_some() {
            return NextMarkerAttemptTime::Event;
        }
        match self.status {
            WriteTxnMarkersCommandState::Finished if self.on_their_way == 0 => NextMarkerAttemptTime::Done,
            WriteTxnMarkersCommandState::Fenced if self.on_their_way == 0 => {
                self.report(now, WriteTxnMarkersResult::Fenced, todo)
            }
            WriteTxnMarkersCommandState::Finished | WriteTxnMarkersCommandState::Fenced => {
                NextMarkerAttemptTime::Event
            }
            WriteTxnMarkersCommandState::Writing => {
                // A report in flight may complete the transaction, after which no marker may be sent.
                if self.reporting != ReportToCoordinatorState::InFlight
                    && std::mem::take(&mut self.must_resend)
                {
                    let due = MarkerState::BackingOff {
                        until: now,
                        tried: None,
                        attempts: 0,
                    };
                    let settled = std::mem::take(&mut self.settled);
                    self.markers.extend(
                        settled
                            .iter()
                            .map(|(topic, partition)| ((topic.clone(), partition), due)),
                    );
                }
                let again = self.send(now, find, checked, todo);
                let reported = self.report_finished_partitions(now, todo);
                match (again, reported) {
                    (Some(again), NextMarkerAttemptTime::At(report)) => {
                        NextMarkerAttemptTime::At(again.min(report))
                    }
                    (Some(again), _) => NextMarkerAttemptTime::At(again),
                    (None, reported) => reported,
                }
            }
        }
    }

    /// Queues the markers that are due, and returns the time of the next retry.
    fn send(
        &mut self,
        now: Instant,
        find: impl Fn(&TopicNameAndPartition) -> LeaderLocation,
        checked: MetadataRefreshId,
        todo: &mut MarkerRequestsReadyToSend,
    ) -> Option<Instant> {
        let mut again: Option<Instant> = None;
        let mut gone = Vec::new();
        for (place, marker) in &mut self.markers {
            let MarkerState::BackingOff {
                until,
                tried,
                attempts,
            } = *marker
            else {
                continue;
            };
            match find(place) {
                LeaderLocation::Unknown if checked >= self.required_refresh => gone.push(place.clone()),
                LeaderLocation::Unknown => self.needs_check = true,
                // Retried when the metadata changes.
                LeaderLocation::Leaderless => {}
                LeaderLocation::LedBy(leader, tp) if until <= now || tried != Some(leader) => {
                    *marker = MarkerState::InFlight { to: leader, attempts };
                    self.on_their_way += 1;
                    todo.calls.entry(leader).or_default().push(InFlightMarker {
                        transactional_id: self.order.transactional_id.clone(),
                        place: place.clone(),
                        tp,
                        producer: self.order.producer,
                        marker: self.order.marker,
                        version: self.order.version,
                    });
                }
                LeaderLocation::LedBy(..) => again = Some(again.map_or(until, |again| again.min(until))),
            }
        }
        for place in gone {
            self.settle(&place);
        }
        again
    }

    /// Reports to the coordinator the partitions whose transaction markers have a final result. It first waits for
    /// markers that are on their first attempt, but not for those that are being retried.
    fn report_finished_partitions(
        &mut self,
        now: Instant,
        todo: &mut MarkerRequestsReadyToSend,
    ) -> NextMarkerAttemptTime {
        if self.markers.is_empty() && self.settled.is_empty() {
            return NextMarkerAttemptTime::Done;
        }
        let is_late = |marker: &MarkerState| {
            let (MarkerState::BackingOff { attempts, .. } | MarkerState::InFlight { attempts, .. }) = marker;
            *attempts > 0
        };
        if self.settled.is_empty() || !self.markers.values().all(is_late) {
            return NextMarkerAttemptTime::Event;
        }
        self.report(now, WriteTxnMarkersResult::Finished(self.settled.clone()), todo)
    }

    fn report(
        &mut self,
        now: Instant,
        markers: WriteTxnMarkersResult,
        todo: &mut MarkerRequestsReadyToSend,
    ) -> NextMarkerAttemptTime {
        match self.reporting {
            ReportToCoordinatorState::From(then) if now < then => return NextMarkerAttemptTime::At(then),
            ReportToCoordinatorState::InFlight => return NextMarkerAttemptTime::Event,
            ReportToCoordinatorState::From(_) => {}
        }
        self.reporting = ReportToCoordinatorState::InFlight;
        todo.reports.push(WriteTxnMarkersProgressReport {
            transactional_id: self.order.transactional_id.clone(),
            command_id: self.order.command_id,
            markers,
        });
        NextMarkerAttemptTime::Event
    }
}
