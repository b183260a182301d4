//! The model's clients, successive coordinators and partitions, and the messages in flight between them.

use std::collections::{BTreeMap, BTreeSet};

use protocol::batch::{TransactionOutcome, TransactionVersion};
use protocol::{CoordinatorEpoch, ErrorCode, ProducerEpoch, ProducerId};

use super::client::{Client, ClientRequest, PARTITIONS};
use super::partition::{AppendResult, Partition};
use super::random::SplitMix64;
use super::{DisabledRule, Violation};
use crate::runtime::{CoordinatorRecord, EventTime, RequestCorrelationToken, ResponseSendCondition};
use crate::transaction::tests::bench::{TIMEOUT_MS, partitions};
use crate::transaction::{
    ProducerIdAndEpoch, TransactionConfig, TransactionCoordinatorResult, TransactionFeatureLevel,
    TransactionMetadata, TransactionReply, TransactionReplyResult, TransactionRequest, TransactionShard,
    TransactionStatus, WriteTxnMarkersCommand, WriteTxnMarkersProgressReport, WriteTxnMarkersResult, record,
};

/// The number of steps before fault injection stops.
const STEPS: usize = 250;

/// One transaction, as its client and the partitions know it.
#[derive(Debug, Default)]
struct ModelTransaction {
    /// When the coordinator began it.
    began_ms: i64,
    /// Where it has records.
    touched: BTreeSet<usize>,
    /// How it ended in each partition.
    ended: BTreeMap<usize, TransactionOutcome>,
    /// The result that its client received.
    told: Option<TransactionOutcome>,
}

pub(super) struct World {
    random: SplitMix64,
    without: Option<DisabledRule>,
    now: EventTime,
    epoch: CoordinatorEpoch,
    shard: TransactionShard,
    /// Only replays what the shard writes.
    follower: TransactionShard,
    log: Vec<CoordinatorRecord>,
    committed: usize,
    clients: Vec<Client>,
    /// V2 requests that may be delivered again.
    sent: Vec<TransactionRequest>,
    tokens: u64,
    requested: BTreeMap<RequestCorrelationToken, (usize, u64)>,
    /// Responses and commands, each with the log length that it waits for.
    answers: Vec<(usize, RequestCorrelationToken, TransactionReplyResult)>,
    commands: Vec<(usize, WriteTxnMarkersCommand)>,
    /// Marker commands in progress, including those of earlier coordinators.
    tasks: Vec<WriteTxnMarkersCommand>,
    reports: Vec<WriteTxnMarkersProgressReport>,
    partitions: [Partition; PARTITIONS],
    transactions: Vec<ModelTransaction>,
    /// The last epoch in which each producer id was given to a client.
    given: BTreeMap<ProducerId, ProducerEpoch>,
    producer_ids: i64,
}

impl World {
    /// Runs one simulation to its end and checks the invariants.
    pub(super) fn live(seed: u64, without: Option<DisabledRule>) -> Result<(), Violation> {
        let mut world = Self::new(seed, without);
        for _ in 0..STEPS {
            world.step()?;
        }
        world.come_to_rest()?;
        world.validate()
    }

    fn new(seed: u64, without: Option<DisabledRule>) -> Self {
        let mut random = SplitMix64(seed);
        let level = [
            TransactionFeatureLevel::Plain,
            TransactionFeatureLevel::Tagged,
            TransactionFeatureLevel::EpochPerTransaction,
        ];
        let config = TransactionConfig {
            level: level[random.below(3)],
            ..TransactionConfig::default()
        };
        let clients = Client::all();
        // Start near the maximum epoch, so that every run exhausts the epochs.
        let known = clients.iter().zip(1..).map(|(client, id)| {
            let epoch = ProducerEpoch(32_757 + random.below(10) as i16);
            let producer = ProducerIdAndEpoch {
                id: ProducerId(id),
                epoch,
            };
            let known = TransactionMetadata::new(producer, TIMEOUT_MS, 1);
            record::encode(&client.id, Some(&known), config.level)
        });
        let log: Vec<CoordinatorRecord> = known.collect();
        let now = EventTime {
            instant_ms: 0,
            wall_ms: 1_700_000_000_000,
            deletion_ms: Some(1_700_000_000_000),
        };
        let mut world = Self {
            random,
            without,
            now,
            epoch: CoordinatorEpoch(0),
            shard: TransactionShard::new(config.clone()),
            follower: TransactionShard::new(config),
            committed: log.len(),
            log,
            clients,
            sent: Vec::new(),
            tokens: 0,
            requested: BTreeMap::new(),
            answers: Vec::new(),
            commands: Vec::new(),
            tasks: Vec::new(),
            reports: Vec::new(),
            partitions: Default::default(),
            transactions: Vec::new(),
            given: BTreeMap::new(),
            producer_ids: 100,
        };
        world.load();
        world
    }

    fn step(&mut self) -> Result<(), Violation> {
        match self.random.below(40) {
            0..14 => {
                let client = self.random.below(self.clients.len());
                self.act(client)
            }
            14..23 => self.replicate(),
            23..30 => self.write_marker(),
            30..35 => self.report(),
            35 => {
                let ms = 1 + self.random.below(4_000) as u64;
                self.pass(ms)
            }
            36 if self.random.once_in(4) => self.pass(TIMEOUT_MS as u64),
            37 => self.repeat_late(),
            38 => self.fail_over(),
            39 if self.random.once_in(3) => {
                let client = self.random.below(self.clients.len());
                self.clients[client].restart();
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn fresh(&mut self) -> ProducerId {
        self.producer_ids += 1;
        if self.without == Some(DisabledRule::FreshProducerIds) {
            return ProducerId(100 + self.producer_ids % 2);
        }
        ProducerId(self.producer_ids)
    }

    fn act(&mut self, index: usize) -> Result<(), Violation> {
        let fresh = self.fresh();
        let next_transaction = self.transactions.len();
        let client = &mut self.clients[index];
        let asks = client.next(&mut self.random, next_transaction);
        if client.open == Some(next_transaction) {
            self.transactions.push(ModelTransaction::default());
        }
        client.sent += 1;
        let request = client.request(asks, fresh);
        // A new client fences the current owner of its transactional id, so its request is never redelivered.
        let comes_late = client.version == TransactionVersion::V2
            || self.without == Some(DisabledRule::EpochPerTransaction);
        if comes_late && asks != ClientRequest::Initialize(None) {
            self.sent.push(request.clone());
        }
        let token = self.token();
        self.requested.insert(token, (index, self.clients[index].sent));
        let outcome = self.shard.handle(self.now, token, request);
        self.absorb(outcome)
    }

    fn token(&mut self) -> RequestCorrelationToken {
        self.tokens += 1;
        RequestCorrelationToken(self.tokens)
    }

    /// Redelivers an earlier request and discards the response.
    fn repeat_late(&mut self) -> Result<(), Violation> {
        if self.sent.is_empty() {
            return Ok(());
        }
        let first = self.sent.len().saturating_sub(12);
        let at = first + self.random.below(self.sent.len() - first);
        let request = self.sent[at].clone();
        let token = self.token();
        let outcome = self.shard.handle(self.now, token, request);
        self.absorb(outcome)
    }

    /// Takes an event's outcome. Its records are appended but not committed yet.
    fn absorb(&mut self, outcome: TransactionCoordinatorResult) -> Result<(), Violation> {
        for record in outcome.records {
            let record = self.written(record);
            let read = self.follower.replay(&record.key, record.value.as_deref());
            read.expect("what was written is read");
            self.log.push(record);
        }
        if self.follower.transactions != self.shard.transactions {
            return Err(Violation::ReplayDiffers);
        }
        let end = self.log.len();
        for response in outcome.replies {
            if response.after == ResponseSendCondition::Now
                || self.without == Some(DisabledRule::CommittedResponses)
            {
                self.on_message(response.token, response.reply)?;
            } else {
                self.answers.push((end, response.token, response.reply));
            }
        }
        self.commands
            .extend(outcome.commands.into_iter().map(|command| (end, command.command)));
        Ok(())
    }

    fn written(&self, record: CoordinatorRecord) -> CoordinatorRecord {
        if self.without != Some(DisabledRule::NextProducerInRecord) {
            return record;
        }
        let (id, transaction) =
            record::decode(&record.key, record.value.as_deref()).expect("it was just written");
        let without_next = transaction.map(|transaction| TransactionMetadata {
            next_producer_id: None,
            ..transaction
        });
        record::encode(&id, without_next.as_ref(), TransactionFeatureLevel::Tagged)
    }

    /// Commits the whole log and releases the waiting responses and commands. Some responses are lost.
    fn replicate(&mut self) -> Result<(), Violation> {
        self.committed = self.log.len();
        for (_, token, reply) in std::mem::take(&mut self.answers) {
            if !self.random.once_in(12) {
                self.on_message(token, reply)?;
            }
        }
        for (_, command) in std::mem::take(&mut self.commands) {
            self.begin_task(command);
        }
        Ok(())
    }

    /// Starts a command, replacing the previous one on the same broker.
    fn begin_task(&mut self, command: WriteTxnMarkersCommand) {
        let is_replaced =
            |id: &_, epoch| *id == command.transactional_id && epoch == command.marker.coordinator_epoch;
        self.tasks
            .retain(|task| !is_replaced(&task.transactional_id, task.marker.coordinator_epoch));
        self.reports
            .retain(|report| !is_replaced(&report.transactional_id, report.command_id.coordinator_epoch));
        self.tasks.push(command);
    }

    fn on_message(
        &mut self,
        token: RequestCorrelationToken,
        reply: TransactionReplyResult,
    ) -> Result<(), Violation> {
        let Some((index, sent)) = self.requested.remove(&token) else {
            return Ok(());
        };
        let client = &mut self.clients[index];
        let (true, Some(asks)) = (client.sent == sent, client.asks) else {
            return Ok(());
        };
        match reply {
            Err(refused) if refused.is_retriable() => return Ok(()),
            Err(refused) => return self.expires_at(index, refused),
            Ok(TransactionReply::Producer(producer)) => {
                client.me = Some(producer);
                client.asks = None;
                if let (ClientRequest::End(end), Some(open)) = (asks, client.open.take()) {
                    self.transactions[open].told = Some(end);
                }
                let last = self.given.insert(producer.id, producer.epoch);
                let fell = last.is_some_and(|last| last > producer.epoch);
                if fell || producer.epoch > ProducerIdAndEpoch::LAST_EPOCH {
                    return Err(Violation::EpochFell);
                }
            }
            Ok(_) => {
                client.asks = None;
                if let (ClientRequest::Add(partition), Some(open), Some(me)) = (asks, client.open, client.me)
                {
                    return self.write(index, partition, open, me);
                }
            }
        }
        Ok(())
    }

    fn expires_at(&mut self, index: usize, refused: ErrorCode) -> Result<(), Violation> {
        let client = &mut self.clients[index];
        if !client.excused {
            return Err(Violation::InnocentFenced);
        }
        assert_ne!(refused, ErrorCode::UnknownServerError);
        client.restart();
        Ok(())
    }

    /// A client writes into a partition that has become part of its transaction.
    fn write(
        &mut self,
        index: usize,
        partition: usize,
        open: usize,
        me: ProducerIdAndEpoch,
    ) -> Result<(), Violation> {
        let known = self.shard.transactions.get(&self.clients[index].id);
        let began_ms = known.and_then(|known| known.started_ms).unwrap_or(0);
        match self.partitions[partition].write(me, open) {
            AppendResult::Refused => self.expires_at(index, ErrorCode::InvalidProducerEpoch),
            AppendResult::Of(taken) if taken != Some(open) => Err(Violation::EndsAnother),
            AppendResult::Of(_) => {
                let told = &mut self.transactions[open];
                if told.touched.is_empty() {
                    told.began_ms = began_ms;
                }
                told.touched.insert(partition);
                Ok(())
            }
        }
    }

    /// One marker reaches its partition; sometimes twice.
    fn write_marker(&mut self) -> Result<(), Violation> {
        if self.tasks.is_empty() {
            return Ok(());
        }
        let at = self.random.below(self.tasks.len());
        let task = self.tasks[at].clone();
        // Delay an earlier coordinator's markers, so that the cluster moves on first.
        if task.marker.coordinator_epoch < self.epoch && !self.random.once_in(8) {
            return Ok(());
        }
        let left: Vec<i32> = task.partitions.iter().map(|(_, partition)| partition.0).collect();
        let index = left[self.random.below(left.len())];
        let times = 1 + usize::from(self.random.once_in(6));
        let mut markers = WriteTxnMarkersResult::Finished(partitions(&[index]));
        for _ in 0..times {
            match self.partitions[index as usize].mark(&task, self.without) {
                AppendResult::Refused => markers = WriteTxnMarkersResult::Fenced,
                AppendResult::Of(None) => {}
                AppendResult::Of(Some(ended)) => {
                    let told = &mut self.transactions[ended];
                    if task.command_id.decided_ms <= told.began_ms {
                        return Err(Violation::EndsAnother);
                    }
                    told.ended.insert(index as usize, task.marker.end);
                }
            }
        }
        self.tasks[at].partitions = task.partitions.without(&partitions(&[index]));
        if self.tasks[at].partitions.is_empty() || matches!(markers, WriteTxnMarkersResult::Fenced) {
            self.tasks.remove(at);
        }
        self.reports.push(WriteTxnMarkersProgressReport {
            transactional_id: task.transactional_id,
            command_id: task.command_id,
            markers,
        });
        Ok(())
    }

    /// Delivers one report to the current coordinator. It is sometimes delivered again later.
    fn report(&mut self) -> Result<(), Violation> {
        if self.reports.is_empty() {
            return Ok(());
        }
        let at = self.random.below(self.reports.len());
        let report = self.reports[at].clone();
        if !self.random.once_in(6) {
            self.reports.remove(at);
        }
        let token = self.token();
        let outcome = self
            .shard
            .handle(self.now, token, TransactionRequest::Report(report));
        self.absorb(outcome)
    }

    fn pass(&mut self, ms: u64) -> Result<(), Violation> {
        self.now.instant_ms += ms;
        self.now.wall_ms += ms as i64;
        self.now.deletion_ms = Some(self.now.wall_ms);
        self.tick()
    }

    fn tick(&mut self) -> Result<(), Violation> {
        while self
            .shard
            .next_deadline()
            .is_some_and(|due| due <= self.now.instant_ms)
        {
            let ongoing = |shard: &TransactionShard| -> BTreeSet<_> {
                let open = shard.transactions.iter();
                let open = open.filter(|(_, known)| known.status == TransactionStatus::Ongoing);
                open.map(|(id, _)| id.clone()).collect()
            };
            let before = ongoing(&self.shard);
            let outcome = self.shard.tick(self.now);
            // These transactions timed out.
            let aborted: BTreeSet<_> = before.difference(&ongoing(&self.shard)).cloned().collect();
            for client in self
                .clients
                .iter_mut()
                .filter(|client| aborted.contains(&client.id))
            {
                client.excused = true;
            }
            self.absorb(outcome)?;
        }
        Ok(())
    }

    /// Fails over to a new coordinator, which keeps part of the uncommitted log, or reloads the same one after a failed
    /// append.
    fn fail_over(&mut self) -> Result<(), Violation> {
        let kept = self.committed + self.random.below(self.log.len() - self.committed + 1);
        self.log.truncate(kept);
        if !self.random.once_in(4) {
            self.epoch.0 += 1;
        }
        // Loading takes time.
        self.now.instant_ms += 1;
        self.answers.clear();
        self.commands.clear();
        self.requested.clear();
        self.load();
        self.committed = self.log.len();
        let commands = self.commands.len();
        self.tick()?;
        if self.without == Some(DisabledRule::MarkersAfterFailover) {
            self.commands.truncate(commands);
        }
        Ok(())
    }

    fn load(&mut self) {
        let config = self.shard.config.clone();
        let replay = |records: &mut dyn Iterator<Item = &CoordinatorRecord>| {
            let mut shard = TransactionShard::new(config.clone());
            for record in records {
                let read = shard.replay(&record.key, record.value.as_deref());
                read.expect("what was written is read");
            }
            shard
        };
        self.shard = replay(&mut self.log.iter());
        let last: BTreeMap<_, _> = self.log.iter().map(|record| (&record.key, record)).collect();
        self.follower = replay(&mut last.into_values());
        self.shard.lead(self.epoch);
        self.shard.loaded(self.now);
    }

    /// Runs without clients or faults until everything has finished.
    fn come_to_rest(&mut self) -> Result<(), Violation> {
        for _ in 0..8 {
            self.pass(TIMEOUT_MS as u64 / 2)?;
            self.replicate()?;
            while !self.tasks.is_empty() {
                self.write_marker()?;
            }
            while !self.reports.is_empty() {
                self.report()?;
            }
        }
        let at_rest = |known: &TransactionMetadata| {
            known.status != TransactionStatus::Ongoing && known.status.ending().is_none()
        };
        let is_open = self.partitions.iter().any(|partition| partition.open() > 0);
        if is_open || !self.shard.transactions.values().all(at_rest) {
            return Err(Violation::Hangs);
        }
        Ok(())
    }

    /// Checks that each transaction has one result, and that its client received the same result.
    fn validate(&self) -> Result<(), Violation> {
        for transaction in &self.transactions {
            let end = |partition| transaction.ended.get(partition).copied();
            let first = transaction.touched.first().and_then(end);
            let told = transaction.told.or(first);
            if transaction.touched.iter().any(|partition| end(partition) != told) {
                return Err(Violation::ToldOtherwise);
            }
        }
        Ok(())
    }
}
