//! Tests the marker writer with a real coordinator while leaders move, partitions are deleted, and responses and
//! reports are lost. No marker may be in flight once the coordinator considers a transaction complete, and every
//! transaction must eventually complete.

use std::collections::BTreeMap;
use std::time::Duration;

use coordinator::runtime::{CoordinatorRecord, EventTime, RequestCorrelationToken};
use coordinator::transaction::{
    AddPartitions, EndTransaction, InitializeProducer, ProducerIdAndEpoch, TransactionConfig,
    TransactionCoordinatorResult, TransactionFeatureLevel, TransactionPartitions, TransactionReply,
    TransactionReplyResult, TransactionRequest, TransactionShard, TransactionStatus, TransactionalId,
    WriteTxnMarkersProgressReport,
};
use proptest::prelude::*;
use protocol::batch::{TransactionOutcome, TransactionVersion};
use protocol::{BrokerId, CoordinatorEpoch, ErrorCode, PartitionIndex, ProducerId, TopicId, TopicPartition};
use tokio::time::Instant;
use uuid::Uuid;

use super::pending::{
    InFlightMarker, LeaderLocation, MetadataRefreshId, PendingMarkers, TopicNameAndPartition,
};

const PLACES: i32 = 4;

/// One event in a generated scenario. A number selects one of the markers or reports in flight.
#[derive(Clone, Debug)]
enum Step {
    /// A client begins a transaction, writes to the partitions in the bit mask, and ends the transaction.
    Transaction {
        client: u8,
        partitions: u8,
        end: TransactionOutcome,
    },
    Written(usize),
    /// A marker's response is lost, so the marker may or may not have been written.
    Lost(usize),
    /// A partition rejects a marker because it has seen a newer coordinator epoch.
    Fenced(usize),
    Reported(usize),
    NotReported(usize),
    Moves {
        place: u8,
        to: LeaderLocation,
    },
    Passes(Duration),
    /// The running metadata refresh completes.
    Checked,
    /// The coordinator loses its partition and then loads it again.
    Reloads,
}

fn step() -> impl Strategy<Value = Step> {
    let end = prop_oneof![Just(TransactionOutcome::Abort), Just(TransactionOutcome::Commit)];
    let leader = |id| {
        LeaderLocation::LedBy(
            BrokerId(id),
            TopicPartition::new(TopicId(Uuid::nil()), PartitionIndex(0)),
        )
    };
    let to = prop_oneof![
        1 => Just(LeaderLocation::Unknown),
        2 => Just(LeaderLocation::Leaderless),
        4 => (1..4).prop_map(leader),
    ];
    prop_oneof![
        6 => (0..3_u8, any::<u8>(), end)
            .prop_map(|(client, partitions, end)| Step::Transaction { client, partitions, end }),
        8 => any::<usize>().prop_map(Step::Written),
        4 => any::<usize>().prop_map(Step::Lost),
        1 => any::<usize>().prop_map(Step::Fenced),
        6 => any::<usize>().prop_map(Step::Reported),
        2 => any::<usize>().prop_map(Step::NotReported),
        2 => (0..PLACES as u8, to).prop_map(|(place, to)| Step::Moves { place, to }),
        4 => (0..2_000_u64).prop_map(|ms| Step::Passes(Duration::from_millis(ms))),
        1 => Just(Step::Reloads),
        2 => Just(Step::Checked),
    ]
}

struct World {
    version: TransactionVersion,
    config: TransactionConfig,
    shard: TransactionShard,
    epoch: CoordinatorEpoch,
    log: Vec<CoordinatorRecord>,
    pending: PendingMarkers,
    places: BTreeMap<TopicNameAndPartition, LeaderLocation>,
    /// The markers in flight.
    sent: Vec<InFlightMarker>,
    reports: Vec<WriteTxnMarkersProgressReport>,
    check: Option<MetadataRefreshId>,
    start: Instant,
    now: Instant,
    producers: BTreeMap<u8, ProducerIdAndEpoch>,
}

fn place(index: i32) -> TopicNameAndPartition {
    ("orders".parse().expect("a topic's name"), PartitionIndex(index))
}

fn client_id(client: u8) -> TransactionalId {
    TransactionalId::from(&*format!("client-{client}"))
}

impl World {
    fn new(version: TransactionVersion) -> Self {
        let level = match version {
            TransactionVersion::V1 => TransactionFeatureLevel::Plain,
            TransactionVersion::V2 => TransactionFeatureLevel::EpochPerTransaction,
        };
        let config = TransactionConfig {
            level,
            ..TransactionConfig::default()
        };
        let start = Instant::now();
        let tp = TopicPartition::new(TopicId(Uuid::nil()), PartitionIndex(0));
        let led = LeaderLocation::LedBy(BrokerId(1), tp);
        let mut world = Self {
            version,
            shard: TransactionShard::new(config.clone()),
            config,
            epoch: CoordinatorEpoch(0),
            log: Vec::new(),
            pending: PendingMarkers::default(),
            places: (0..PLACES).map(|index| (place(index), led)).collect(),
            sent: Vec::new(),
            reports: Vec::new(),
            check: None,
            start,
            now: start,
            producers: BTreeMap::new(),
        };
        world.reload();
        world
    }

    fn time(&self) -> EventTime {
        let passed = (self.now - self.start).as_millis();
        let instant_ms = u64::try_from(passed).expect("a short test");
        let wall_ms = 1_700_000_000_000 + i64::try_from(passed).expect("a short test");
        EventTime {
            instant_ms,
            wall_ms,
            deletion_ms: Some(wall_ms),
        }
    }

    fn reload(&mut self) {
        self.epoch.0 += 1;
        self.shard = TransactionShard::new(self.config.clone());
        for record in &self.log {
            self.shard
                .replay(&record.key, record.value.as_deref())
                .expect("its own record");
        }
        self.shard.lead(self.epoch);
        self.shard.loaded(self.time());
    }

    /// Commits the coordinator's records, and passes its marker commands to the writer.
    fn commit(&mut self, outcome: TransactionCoordinatorResult) -> Option<TransactionReplyResult> {
        self.log.extend(outcome.records);
        for order in outcome.commands {
            self.pending.take(order.command, self.now);
        }
        outcome.replies.into_iter().next().map(|response| response.reply)
    }

    fn ask(&mut self, request: TransactionRequest) -> TransactionReplyResult {
        let outcome = self
            .shard
            .handle(self.time(), RequestCorrelationToken(0), request);
        self.commit(outcome).expect("an answer")
    }

    fn transaction(&mut self, client: u8, mask: u8, end: TransactionOutcome) {
        let id = client_id(client);
        let producer = match self.producers.get(&client) {
            Some(producer) => *producer,
            None => {
                let initialize = InitializeProducer {
                    transactional_id: id.clone(),
                    timeout_ms: 60_000,
                    current: None,
                    fresh_producer_id: Some(ProducerId(client.into())),
                };
                match self.ask(TransactionRequest::Initialize(initialize)) {
                    Ok(TransactionReply::Producer(producer)) => producer,
                    other => panic!("{other:?}"),
                }
            }
        };
        self.producers.insert(client, producer);
        let chosen = (0..PLACES).filter(|index| mask & (1 << index) != 0);
        let partitions: TransactionPartitions = chosen.map(place).collect();
        let add = AddPartitions {
            transactional_id: id.clone(),
            producer,
            partitions,
            version: self.version,
        };
        match self.ask(TransactionRequest::Add(add)) {
            Ok(_) => {}
            Err(ErrorCode::ConcurrentTransactions) => return,
            Err(other) => panic!("{other:?}"),
        }
        let end = EndTransaction {
            transactional_id: id,
            producer,
            end,
            version: self.version,
            fresh_producer_id: None,
        };
        match self.ask(TransactionRequest::End(end)) {
            Ok(TransactionReply::Producer(next)) => drop(self.producers.insert(client, next)),
            // The transaction had no partitions, so it never began.
            Err(ErrorCode::InvalidTxnState) => {}
            other => panic!("{other:?}"),
        }
    }

    fn response(&mut self, nth: usize, response: Result<(), ErrorCode>) {
        if !self.sent.is_empty() {
            let sent = self.sent.swap_remove(nth % self.sent.len());
            self.pending.responded(&sent, response, self.now);
        }
    }

    fn report(&mut self, nth: usize, arrives: Result<(), ErrorCode>) {
        if self.reports.is_empty() {
            return;
        }
        let report = self.reports.swap_remove(nth % self.reports.len());
        let response = match arrives {
            Ok(()) => self.ask(TransactionRequest::Report(report.clone())).map(drop),
            Err(error) => Err(error),
        };
        self.pending.reported(&report, response, self.now);
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Transaction {
                client,
                partitions,
                end,
            } => self.transaction(client, partitions, end),
            Step::Written(nth) => self.response(nth, Ok(())),
            Step::Lost(nth) => self.response(nth, Err(ErrorCode::NetworkException)),
            Step::Fenced(nth) => self.response(nth, Err(ErrorCode::TransactionCoordinatorFenced)),
            Step::Reported(nth) => self.report(nth, Ok(())),
            Step::NotReported(nth) => self.report(nth, Err(ErrorCode::CoordinatorLoadInProgress)),
            Step::Moves { place: index, to } => {
                self.places.insert(place(index.into()), to);
                self.pending.cluster_changed();
            }
            Step::Passes(time) => self.now += time,
            Step::Reloads => self.reload(),
            Step::Checked => {
                if let Some(check) = self.check.take() {
                    self.pending.metadata_checked(check);
                }
            }
        }
        self.go_on();
    }

    /// Lets the coordinator and the marker writer do the work that is due.
    fn go_on(&mut self) {
        while self
            .shard
            .next_deadline()
            .is_some_and(|due| due <= self.time().instant_ms)
        {
            let outcome = self.shard.tick(self.time());
            self.commit(outcome);
        }
        let places = &self.places;
        let todo = self.pending.due(self.now, |place| places[place]);
        for (leader, markers) in todo.calls {
            for sending in markers {
                assert!(matches!(self.places[&sending.place], LeaderLocation::LedBy(at, _) if at == leader));
                self.sent.push(sending);
            }
        }
        self.reports.extend(todo.reports);
        assert!(
            self.check.is_none() || todo.check.is_none(),
            "one check at a time"
        );
        self.check = self.check.or(todo.check);
        for client in 0..3 {
            let id = client_id(client);
            let on_their_way = self
                .sent
                .iter()
                .filter(|sent| sent.transactional_id == id)
                .count();
            assert!(
                self.is_being_ended(&id) || on_their_way == 0,
                "markers of {id} come late"
            );
        }
    }

    fn is_being_ended(&mut self, id: &TransactionalId) -> bool {
        match self.ask(TransactionRequest::Describe(id.clone())) {
            Ok(TransactionReply::Described(view)) => {
                matches!(
                    view.status,
                    TransactionStatus::PrepareCommit | TransactionStatus::PrepareAbort
                )
            }
            _ => false,
        }
    }

    /// Runs to completion without further faults.
    fn settle(&mut self) {
        let tp = TopicPartition::new(TopicId(Uuid::nil()), PartitionIndex(0));
        for whereabouts in self.places.values_mut() {
            *whereabouts = LeaderLocation::LedBy(BrokerId(1), tp);
        }
        self.pending.cluster_changed();
        for _ in 0..100 {
            while !self.sent.is_empty() || !self.reports.is_empty() {
                self.response(0, Ok(()));
                self.report(0, Ok(()));
                self.go_on();
            }
            self.now += Duration::from_secs(1);
            self.go_on();
        }
        for client in 0..3 {
            assert!(
                !self.is_being_ended(&client_id(client)),
                "client {client} waits for ever"
            );
        }
        assert_eq!(self.pending.len(), 0, "what is done is forgotten");
    }
}

/// A world in which partition 0 is missing from the image, and a transaction of client 0 has committed in it.
fn committed_in_unknown_partition() -> World {
    let mut world = World::new(TransactionVersion::V2);
    world.take(Step::Moves {
        place: 0,
        to: LeaderLocation::Unknown,
    });
    world.take(commit_in_partition_0(0));
    world
}

fn commit_in_partition_0(client: u8) -> Step {
    Step::Transaction {
        client,
        partitions: 1,
        end: TransactionOutcome::Commit,
    }
}

#[test]
fn a_marker_waits_for_a_partition_missing_from_a_lagging_image() {
    let mut world = committed_in_unknown_partition();
    world.take(Step::Passes(Duration::from_secs(600)));
    assert!(world.reports.is_empty() && world.is_being_ended(&client_id(0)));
    let to = world.places[&place(1)];
    world.take(Step::Moves { place: 0, to });
    assert_eq!(world.sent.len(), 1);
}

#[test]
fn a_marker_is_dropped_only_after_a_metadata_refresh_that_follows_its_command() {
    let mut world = committed_in_unknown_partition();
    world.take(commit_in_partition_0(1));
    for (step, being_ended) in [
        (Step::Checked, [true, true]),
        (Step::Reported(0), [false, true]),
        (Step::Reported(0), [false, true]),
        (Step::Checked, [false, true]),
        (Step::Reported(0), [false, false]),
    ] {
        world.take(step);
        assert_eq!(
            [0, 1].map(|client| world.is_being_ended(&client_id(client))),
            being_ended
        );
    }
    assert!(world.sent.is_empty() && world.check.is_none());
}

proptest! {
    #[test]
    fn every_transaction_completes_with_no_marker_in_flight(
        is_second in any::<bool>(),
        steps in proptest::collection::vec(step(), 1..120),
    ) {
        let version = if is_second { TransactionVersion::V2 } else { TransactionVersion::V1 };
        let mut world = World::new(version);
        for step in steps {
            world.take(step);
        }
        world.settle();
    }
}
