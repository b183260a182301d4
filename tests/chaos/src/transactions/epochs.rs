//! Producers of transaction protocol V2 (KIP-890), in which each transaction has its own epoch.
//!
//! Late requests must therefore have no effect. These producers simulate network delays to test that: while the next
//! transaction is open, they resend the previous EndTxn request, and sometimes send a batch of an aborted transaction.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use chaos_checker::Outcome;
use harness::text;
use kafka_protocol::messages::{
    BrokerId, EndTxnRequest, InitProducerIdRequest, ProduceRequest, ProducerId, TopicName, TransactionalId,
    produce_request::{PartitionProduceData, TopicProduceData},
};
use protocol::{ErrorCode, batch::BatchBuilder};

use super::{Account, Sent};
use crate::{
    payload,
    producer::Target,
    random::Random,
    recorder::Recorder,
    wire::{Brokers, error},
};

/// The API versions of transaction protocol V2.
const INIT_PRODUCER_ID: i16 = 5;
const PRODUCE: i16 = 12;
const END_TXN: i16 = 5;
const TRANSACTIONAL: i16 = 0x10;

/// The timeout for retrying a request while the cluster recovers.
const TIMEOUT: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(20);
const PADDING: u64 = 400;

/// A producer's behaviour, drawn from its seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Habits {
    /// The transaction timeout, after which the coordinator aborts.
    timeout_ms: i32,
    /// The maximum number of requests to each leader per transaction.
    rounds: u64,
    /// The maximum number of records per partition and request.
    records: u64,
    /// The maximum pause between requests.
    pause_ms: u64,
    /// One in this many transactions is aborted.
    aborts: u64,
    /// One in this many aborted transactions has a late batch.
    late: u64,
    /// After this long the producer is dropped in the middle of a transaction.
    life: Duration,
}

impl Habits {
    const fn draw(random: &mut Random) -> Self {
        let timeouts_ms = [1_500, 10_000, 30_000];
        Self {
            timeout_ms: timeouts_ms[random.below(3) as usize],
            rounds: random.between(1, 5),
            records: random.between(1, 8),
            pause_ms: random.between(1, 30),
            aborts: random.between(2, 8),
            late: random.between(1, 4),
            life: Duration::from_secs(random.between(3, 20)),
        }
    }
}

/// Runs transactions until stopped. All instances of the producer use the same transactional id.
pub(crate) fn run(target: &Target, seed: u64, recorder: &Recorder, stop: &AtomicBool) -> anyhow::Result<()> {
    let mut random = Random::new(seed);
    let habits = Habits::draw(&mut random);
    while !stop.load(Ordering::Relaxed) {
        let account = Account::new(recorder.new_process(), recorder);
        let mut client = Client {
            brokers: Brokers::new(&target.bootstrap)?,
            target,
            id: TransactionalId(text(&format!("epochs-{seed}"))),
            habits,
            account,
            sent: 0,
            producer: (ProducerId(-1), -1),
            sequences: BTreeMap::new(),
            late: Vec::new(),
        };
        if let Err(error) = client.live(&mut random, stop) {
            account.note(&format!("this transactional producer ends: {error:?}"));
        }
    }
    Ok(())
}

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Failure {
    /// The transaction can only be aborted.
    MustAbort(ErrorCode),
    /// The client must restart. Its last request may have taken effect.
    Over(String),
}

/// A delayed request.
#[derive(Debug)]
enum Late {
    Batch(i32, Box<ProduceRequest>),
    End(EndTxnRequest),
}

/// One instance of a producer.
struct Client<'a> {
    brokers: Brokers,
    target: &'a Target,
    id: TransactionalId,
    habits: Habits,
    account: Account<'a>,
    sent: u32,
    producer: (ProducerId, i16),
    /// The next sequence number of each partition.
    sequences: BTreeMap<i32, i32>,
    /// The requests to send during the next transaction.
    late: Vec<Late>,
}

/// The records of one round of produce requests, by partition.
type Batches = BTreeMap<i32, Vec<Sent>>;

impl Client<'_> {
    fn live(&mut self, random: &mut Random, stop: &AtomicBool) -> Result<(), Failure> {
        self.initialize()?;
        let death = Instant::now() + self.habits.life;
        while !stop.load(Ordering::Relaxed) {
            let mut values = Vec::new();
            let written = self.write(random, &mut values);
            if values.is_empty() && written.is_ok() {
                // No transaction has begun, so there is nothing to end.
                continue;
            }
            let is_aborted = random.one_in(self.habits.aborts);
            if is_aborted && random.one_in(self.habits.late) {
                self.hold_up(random, &mut values);
            }
            self.account.together(&values);
            if Instant::now() > death {
                // Simulates a crash. The next instance with this id aborts the transaction.
                self.account.aborted(&values);
                return Ok(());
            }
            if is_aborted || written.is_err() {
                // No commit was requested, so the records count as aborted whatever happens next.
                self.account.aborted(&values);
                if let Err(Failure::Over(why)) = written {
                    return Err(Failure::Over(why));
                }
                self.end(false)?;
            } else {
                self.commit(&values)?;
            }
        }
        Ok(())
    }

    fn commit(&mut self, values: &[Sent]) -> Result<(), Failure> {
        match self.end(true) {
            Ok(()) => self
                .account
                .responded(values, &Outcome::Acknowledged { offset: None }),
            Err(Failure::MustAbort(_)) => {
                self.account.aborted(values);
                self.end(false)?;
            }
            Err(Failure::Over(error)) => {
                let unknown = Outcome::Unknown { error: error.clone() };
                self.account.responded(values, &unknown);
                return Err(Failure::Over(error));
            }
        }
        Ok(())
    }

    /// Obtains a producer id and epoch, which fences earlier instances.
    fn initialize(&mut self) -> Result<(), Failure> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.id.clone()))
            .with_transaction_timeout_ms(self.habits.timeout_ms);
        self.producer = self.until_responded(|client| {
            let coordinator = client.brokers.coordinator(&client.id.0)?;
            let response = client.brokers.call(coordinator, INIT_PRODUCER_ID, &request)?;
            Ok((
                response.error_code,
                (response.producer_id, response.producer_epoch),
            ))
        })?;
        Ok(())
    }

    /// Writes the records of one transaction. `values` receives everything that was sent, even on failure.
    fn write(&mut self, random: &mut Random, values: &mut Vec<Sent>) -> Result<(), Failure> {
        for _ in 0..random.between(1, self.habits.rounds) {
            let mut batches = Batches::new();
            for partition in 0..self.target.partitions {
                for _ in 0..random.below(self.habits.records + 1) {
                    let sent = self.invoke(partition);
                    batches.entry(partition).or_default().push(sent);
                    values.push(sent);
                }
            }
            self.produce(batches, random.below(PADDING) as usize)?;
            for late in std::mem::take(&mut self.late) {
                self.arrive(late);
            }
            std::thread::sleep(Duration::from_millis(random.below(self.habits.pause_ms)));
        }
        Ok(())
    }

    fn invoke(&mut self, partition: i32) -> Sent {
        let sent = self.account.invoked(partition, self.sent);
        self.sent += 1;
        sent
    }

    /// Sends each batch to its partition's leader, retrying until all are acknowledged.
    fn produce(&mut self, mut batches: Batches, padding: usize) -> Result<(), Failure> {
        while !batches.is_empty() {
            self.until_responded(|client| {
                let leaders = client.brokers.leaders(&client.target.topic)?;
                let mut by_leader: BTreeMap<BrokerId, Vec<i32>> = BTreeMap::new();
                for &partition in batches.keys() {
                    if let Some(&leader) = leaders.get(&partition) {
                        by_leader.entry(leader).or_default().push(partition);
                    }
                }
                let mut refused = ErrorCode::LeaderNotAvailable.code();
                for (leader, partitions) in by_leader {
                    let requested = partitions
                        .into_iter()
                        .map(|partition| (partition, &batches[&partition][..]));
                    let request = client.request(requested, padding);
                    let response = client.brokers.call(leader, PRODUCE, &request)?;
                    for partition in response
                        .responses
                        .into_iter()
                        .flat_map(|topic| topic.partition_responses)
                    {
                        if error(partition.error_code).is_some() {
                            refused = partition.error_code;
                        } else if let Some(written) = batches.remove(&partition.index) {
                            *client.sequences.entry(partition.index).or_default() += written.len() as i32;
                        }
                    }
                }
                Ok((if batches.is_empty() { 0 } else { refused }, ()))
            })?;
        }
        Ok(())
    }

    fn request<'b>(
        &self,
        batches: impl Iterator<Item = (i32, &'b [Sent])>,
        padding: usize,
    ) -> ProduceRequest {
        let data = batches.map(|(partition, values)| {
            let header = BatchBuilder {
                attributes: TRANSACTIONAL,
                producer_id: self.producer.0.0,
                producer_epoch: self.producer.1,
                base_sequence: self.sequences.get(&partition).copied().unwrap_or(0),
                ..BatchBuilder::default()
            };
            let payloads: Vec<_> = values
                .iter()
                .map(|&(_, value)| payload::encode(value, padding))
                .collect();
            let records: Vec<_> = payloads
                .iter()
                .map(|payload| (None, Some(&payload[..])))
                .collect();
            PartitionProduceData::default()
                .with_index(partition)
                .with_records(Some(header.build_records(&records).into()))
        });
        let topic = TopicProduceData::default()
            .with_name(TopicName(text(&self.target.topic)))
            .with_partition_data(data.collect());
        ProduceRequest::default()
            .with_transactional_id(Some(self.id.clone()))
            .with_acks(-1)
            .with_timeout_ms(5_000)
            .with_topic_data(vec![topic])
    }

    fn end(&mut self, committed: bool) -> Result<(), Failure> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(self.producer.0)
            .with_producer_epoch(self.producer.1)
            .with_committed(committed);
        self.producer = self.until_responded(|client| {
            let coordinator = client.brokers.coordinator(&client.id.0)?;
            let response = client.brokers.call(coordinator, END_TXN, &request)?;
            Ok((
                response.error_code,
                (response.producer_id, response.producer_epoch),
            ))
        })?;
        self.sequences.clear();
        self.late.push(Late::End(request));
        Ok(())
    }

    /// Holds back one batch of this transaction, which will be aborted, so that it arrives during the next one.
    fn hold_up(&mut self, random: &mut Random, values: &mut Vec<Sent>) {
        let partition = random.below(self.target.partitions as u64) as i32;
        let sent = self.invoke(partition);
        values.push(sent);
        let request = self.request([(partition, &[sent][..])].into_iter(), 0);
        self.late.push(Late::Batch(partition, Box::new(request)));
    }

    /// Sends a delayed request. Its response is only noted in the history.
    fn arrive(&mut self, late: Late) {
        let arrived = match late {
            Late::Batch(partition, request) => self.brokers.leaders(&self.target.topic).and_then(|leaders| {
                let leader = leaders.get(&partition).copied().unwrap_or(BrokerId(-1));
                let response = self.brokers.call(leader, PRODUCE, &*request)?;
                Ok(response.responses[0].partition_responses[0].error_code)
            }),
            Late::End(request) => self
                .brokers
                .coordinator(&self.id.0)
                .and_then(|coordinator| Ok(self.brokers.call(coordinator, END_TXN, &request)?.error_code)),
        };
        match arrived.map(error) {
            Ok(response) => self.account.note(&format!("came late: {response:?}")),
            Err(error) => self
                .account
                .note(&format!("came late, and was not answered: {error:#}")),
        }
    }

    /// Retries a request on retriable errors until the timeout. `request` returns the response's error code and its
    /// result.
    fn until_responded<T>(
        &mut self,
        mut request: impl FnMut(&mut Self) -> anyhow::Result<(i16, T)>,
    ) -> Result<T, Failure> {
        let give_up = Instant::now() + TIMEOUT;
        loop {
            let last = match request(self) {
                Ok((code, response)) => match error(code) {
                    None => return Ok(response),
                    Some(error) if error.is_retriable() => error.to_string(),
                    // The coordinator has aborted the transaction, or the leader knows a later epoch.
                    Some(
                        error @ (ErrorCode::TransactionAbortable
                        | ErrorCode::InvalidProducerEpoch
                        | ErrorCode::OutOfOrderSequenceNumber),
                    ) => return Err(Failure::MustAbort(error)),
                    Some(error) => return Err(Failure::Over(error.to_string())),
                },
                Err(error) => format!("{error:#}"),
            };
            if Instant::now() > give_up {
                return Err(Failure::Over(last));
            }
            std::thread::sleep(PAUSE);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_determines_the_transaction_mode() {
        let of = |seed| Habits::draw(&mut Random::new(seed));
        assert_eq!(of(1), of(1));
        let all: Vec<_> = (0..100).map(of).collect();
        for timeout_ms in [1_500, 10_000, 30_000] {
            assert!(all.iter().any(|habits| habits.timeout_ms == timeout_ms));
        }
    }
}
