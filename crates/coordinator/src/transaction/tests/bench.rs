//! A test fixture for a transaction shard, with its log, its clock and request builders.

use protocol::batch::{TransactionOutcome, TransactionVersion};
use protocol::{CoordinatorEpoch, ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, TopicName};

use crate::runtime::{CoordinatorRecord, EventTime, RequestCorrelationToken, ResponseSendCondition};
use crate::transaction::{
    AddPartitions, EndTransaction, InitializeProducer, ProducerIdAndEpoch, TransactionConfig,
    TransactionFeatureLevel, TransactionMetadata, TransactionPartitions, TransactionReply,
    TransactionReplyResult, TransactionRequest, TransactionShard, TransactionStatus, TransactionView,
    TransactionalId, WriteTxnMarkersCommand, WriteTxnMarkersProgressReport, WriteTxnMarkersResult, record,
};

pub(super) const TIMEOUT_MS: i32 = 60_000;

/// The unused producer id that requests supply.
pub(super) const FRESH: ProducerId = ProducerId(77);

pub(super) fn id() -> TransactionalId {
    "id".into()
}

pub(super) fn producer(id: i64, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch {
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
    }
}

/// Partitions of one topic.
pub(super) fn partitions(indexes: &[i32]) -> TransactionPartitions {
    let topic = TopicName::new("t").expect("a topic's name");
    let one = |&index: &i32| (topic.clone(), PartitionIndex(index));
    indexes.iter().map(one).collect()
}

pub(super) fn initialize(current: Option<ProducerIdAndEpoch>) -> TransactionRequest {
    TransactionRequest::Initialize(InitializeProducer {
        transactional_id: id(),
        timeout_ms: TIMEOUT_MS,
        current,
        fresh_producer_id: Some(FRESH),
    })
}

pub(super) fn add(producer: ProducerIdAndEpoch, indexes: &[i32]) -> TransactionRequest {
    TransactionRequest::Add(AddPartitions {
        transactional_id: id(),
        producer,
        partitions: partitions(indexes),
        version: TransactionVersion::V2,
    })
}

pub(super) fn end(
    producer: ProducerIdAndEpoch,
    end: TransactionOutcome,
    version: TransactionVersion,
) -> TransactionRequest {
    TransactionRequest::End(EndTransaction {
        transactional_id: id(),
        producer,
        end,
        version,
        fresh_producer_id: producer.has_exhausted_epochs().then_some(FRESH),
    })
}

/// A shard and its simulated environment.
pub(super) struct Bench {
    pub(super) shard: TransactionShard,
    pub(super) now: EventTime,
    pub(super) log: Vec<CoordinatorRecord>,
    /// Marker commands that have not been reported yet.
    pub(super) commands: Vec<WriteTxnMarkersCommand>,
    /// The barrier of the last response.
    pub(super) barrier: ResponseSendCondition,
    epoch: i32,
}

impl Bench {
    /// Creates a fixture with an empty log and protocol V2.
    pub(super) fn new() -> Self {
        Self::with(TransactionConfig {
            level: TransactionFeatureLevel::EpochPerTransaction,
            ..TransactionConfig::default()
        })
    }

    pub(super) fn with(config: TransactionConfig) -> Self {
        let now = EventTime {
            instant_ms: 5_000,
            wall_ms: 1_700_000_000_000,
            deletion_ms: Some(1_700_000_000_000),
        };
        let mut shard = TransactionShard::new(config);
        shard.loaded(now);
        Self {
            shard,
            now,
            log: Vec::new(),
            commands: Vec::new(),
            barrier: ResponseSendCondition::Now,
            epoch: 0,
        }
    }

    /// Creates a fixture whose log has this state for the id.
    pub(super) fn holding(transaction: &TransactionMetadata) -> Self {
        let mut bench = Self::new();
        bench.log.push(record::encode(
            &id(),
            Some(transaction),
            TransactionFeatureLevel::Tagged,
        ));
        bench.fail_over();
        bench
    }

    /// Replaces the coordinator with one loaded from the log, and fires its due timers.
    pub(super) fn fail_over(&mut self) {
        self.epoch += 1;
        let mut shard = TransactionShard::new(self.shard.config.clone());
        for record in &self.log {
            let read = shard.replay(&record.key, record.value.as_deref());
            read.expect("what was written is read");
        }
        shard.lead(CoordinatorEpoch(self.epoch));
        shard.loaded(self.now);
        self.shard = shard;
        self.commands.clear();
        self.pass(0);
    }

    /// Advances the clock and fires the timers that become due.
    pub(super) fn pass(&mut self, ms: u64) {
        self.now.instant_ms += ms;
        self.now.wall_ms += ms as i64;
        self.now.deletion_ms = self.now.deletion_ms.map(|now_ms| now_ms + ms as i64);
        while self
            .shard
            .next_deadline()
            .is_some_and(|due| due <= self.now.instant_ms)
        {
            let outcome = self.shard.tick(self.now);
            self.log.extend(outcome.records);
            self.commands
                .extend(outcome.commands.into_iter().map(|command| command.command));
        }
    }

    pub(super) fn ask(&mut self, request: TransactionRequest) -> TransactionReplyResult {
        let token = RequestCorrelationToken(self.log.len() as u64);
        let mut outcome = self.shard.handle(self.now, token, request);
        self.log.extend(outcome.records);
        for command in outcome.commands {
            assert_eq!(
                command.after,
                ResponseSendCondition::Committed,
                "markers rest on a decision"
            );
            self.commands.push(command.command);
        }
        let response = outcome.replies.pop().expect("each request is answered");
        assert!(response.token == token && outcome.replies.is_empty());
        self.barrier = response.after;
        response.reply
    }

    /// Sends a request whose response is a producer.
    pub(super) fn producer(&mut self, request: TransactionRequest) -> Result<ProducerIdAndEpoch, ErrorCode> {
        self.ask(request).map(|reply| match reply {
            TransactionReply::Producer(producer) => producer,
            other => panic!("no producer: {other:?}"),
        })
    }

    /// Reports all requested markers as written.
    pub(super) fn settle(&mut self) {
        for command in std::mem::take(&mut self.commands) {
            self.report(
                &command,
                WriteTxnMarkersResult::Finished(command.partitions.clone()),
            );
        }
    }

    pub(super) fn report(&mut self, command: &WriteTxnMarkersCommand, markers: WriteTxnMarkersResult) {
        let report = WriteTxnMarkersProgressReport {
            transactional_id: command.transactional_id.clone(),
            command_id: command.command_id,
            markers,
        };
        let reply = self.ask(TransactionRequest::Report(report));
        assert_eq!(reply, Ok(TransactionReply::Done));
    }

    pub(super) fn describe(&mut self) -> TransactionView {
        match self.ask(TransactionRequest::Describe(id())) {
            Ok(TransactionReply::Described(view)) => view,
            other => panic!("not described: {other:?}"),
        }
    }

    pub(super) fn status(&mut self) -> TransactionStatus {
        self.describe().status
    }
}
