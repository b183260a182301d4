//! Transactional producers that use librdkafka and transaction protocol V1. They keep their epoch between transactions.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::Context;
use chaos_checker::{Outcome, Process};
use rdkafka::{
    ClientConfig, ClientContext,
    error::{KafkaError, RDKafkaErrorCode},
    producer::{BaseRecord, DeliveryResult, Producer as _, ProducerContext, ThreadedProducer},
};

use super::{Account, Sent};
use crate::{payload, producer::Target, random::Random, recorder::Recorder};

/// The maximum number of records per transaction.
const MAX_RECORDS: u64 = 12;
/// One in this many transactions is aborted.
const ABORTS: u64 = 5;
/// The timeout of one call. librdkafka resumes the operation when it is called again.
const CALL: Duration = Duration::from_secs(5);
/// The timeout for retrying a call while the cluster recovers.
const TIMEOUT: Duration = Duration::from_secs(120);
/// After this long a producer is dropped in the middle of a transaction.
const LIFE: Duration = Duration::from_secs(15);
const PADDING: u64 = 400;

/// Adds librdkafka's log messages and errors to the history as notes.
#[derive(Debug)]
struct Notes {
    process: Process,
    recorder: Arc<Recorder>,
}

impl ClientContext for Notes {
    fn log(&self, _level: rdkafka::config::RDKafkaLogLevel, facility: &str, message: &str) {
        self.recorder
            .note(self.process, &format!("{facility}: {message}"));
    }

    fn error(&self, error: KafkaError, reason: &str) {
        self.recorder.note(self.process, &format!("{error}: {reason}"));
    }
}

impl ProducerContext for Notes {
    type DeliveryOpaque = ();

    /// Ignores delivery reports. Only the commit counts, and it fails if a record was not written.
    fn delivery(&self, _: &DeliveryResult<'_>, (): ()) {}
}

/// Runs transactions until stopped. All instances of the producer use the same transactional id. Fails only if a client
/// cannot be created.
pub(crate) fn run(
    target: &Target,
    seed: u64,
    recorder: &Arc<Recorder>,
    stop: &AtomicBool,
) -> anyhow::Result<()> {
    let mut random = Random::new(seed);
    let id = format!("chaos-{seed}");
    while !stop.load(Ordering::Relaxed) {
        let process = recorder.new_process();
        let mut client = Client {
            producer: connect(target, &id, process, recorder)?,
            account: Account::new(process, recorder),
            sent: 0,
        };
        if let Err(error) = client.live(target, &mut random, stop) {
            client
                .account
                .note(&format!("this transactional producer ends: {error}"));
        }
    }
    Ok(())
}

fn connect(
    target: &Target,
    id: &str,
    process: Process,
    recorder: &Arc<Recorder>,
) -> anyhow::Result<ThreadedProducer<Notes>> {
    ClientConfig::new()
        .set("bootstrap.servers", &target.bootstrap)
        .set("client.id", format!("chaos-{process}"))
        .set("transactional.id", id)
        .set("transaction.timeout.ms", "10000")
        .set("message.timeout.ms", "10000")
        .set("linger.ms", "2")
        .set("reconnect.backoff.max.ms", "1000")
        .create_with_context(Notes {
            process,
            recorder: Arc::clone(recorder),
        })
        .context("cannot make a transactional producer")
}

/// One instance of a producer.
struct Client<'a> {
    producer: ThreadedProducer<Notes>,
    account: Account<'a>,
    sent: u32,
}

/// The result of a retried call.
enum Ended {
    Done,
    /// The transaction can only be aborted.
    MustAbort,
}

impl Client<'_> {
    fn live(&mut self, target: &Target, random: &mut Random, stop: &AtomicBool) -> Result<(), KafkaError> {
        until_responded(|| self.producer.init_transactions(CALL))?;
        let death = Instant::now() + LIFE;
        while !stop.load(Ordering::Relaxed) {
            self.producer.begin_transaction()?;
            let values = self.send(target, random);
            if Instant::now() > death {
                // Simulates a crash. The next instance with this id aborts the transaction.
                self.account.aborted(&values);
                return Ok(());
            }
            if random.one_in(ABORTS) {
                self.account.aborted(&values);
                until_responded(|| self.producer.abort_transaction(CALL))?;
            } else {
                self.commit(&values)?;
            }
        }
        Ok(())
    }

    /// Sends a random number of records and returns them.
    fn send(&mut self, target: &Target, random: &mut Random) -> Vec<Sent> {
        let count = random.between(1, MAX_RECORDS);
        let mut values = Vec::new();
        for _ in 0..count {
            let partition = random.below(target.partitions as u64) as i32;
            let sent = self.account.invoked(partition, self.sent);
            self.sent += 1;
            values.push(sent);
            let payload = payload::encode(sent.1, random.below(PADDING) as usize);
            let record: BaseRecord<'_, [u8], [u8]> = BaseRecord::to(&target.topic)
                .partition(partition)
                .payload(&payload);
            if let Err((error, _)) = self.producer.send(record) {
                self.account.note(&format!("not sent: {error}"));
            }
            std::thread::sleep(Duration::from_millis(random.below(4)));
        }
        self.account.together(&values);
        values
    }

    fn commit(&self, values: &[Sent]) -> Result<(), KafkaError> {
        let unknown = |error: &KafkaError| Outcome::Unknown {
            error: error.to_string(),
        };
        match until_responded(|| self.producer.commit_transaction(CALL)) {
            Ok(Ended::Done) => self
                .account
                .responded(values, &Outcome::Acknowledged { offset: None }),
            Ok(Ended::MustAbort) => match until_responded(|| self.producer.abort_transaction(CALL)) {
                Ok(_) => self.account.aborted(values),
                Err(error) => {
                    self.account.responded(values, &unknown(&error));
                    return Err(error);
                }
            },
            Err(error) => {
                self.account.responded(values, &unknown(&error));
                return Err(error);
            }
        }
        Ok(())
    }
}

/// Retries a call while librdkafka reports a retriable error, until the timeout.
fn until_responded(call: impl Fn() -> Result<(), KafkaError>) -> Result<Ended, KafkaError> {
    let give_up = Instant::now() + TIMEOUT;
    loop {
        match call() {
            Ok(()) => return Ok(Ended::Done),
            Err(KafkaError::Transaction(error)) if error.txn_requires_abort() => return Ok(Ended::MustAbort),
            Err(KafkaError::Transaction(error)) if error.is_retriable() && Instant::now() < give_up => {}
            // The flush of the records in flight, which comes first, has not finished.
            Err(KafkaError::Flush(_)) if Instant::now() < give_up => {}
            Err(error) => return Err(error),
        }
    }
}

/// Writes a non-transactional record to each partition. `read_committed` consumers receive it once all earlier
/// transactions have ended.
pub(crate) fn mark_ends(target: &Target, recorder: &Arc<Recorder>) -> anyhow::Result<()> {
    let process = recorder.new_process();
    let producer: ThreadedProducer<Notes> = ClientConfig::new()
        .set("bootstrap.servers", &target.bootstrap)
        .set("acks", "all")
        .set("enable.idempotence", "true")
        .create_with_context(Notes {
            process,
            recorder: Arc::clone(recorder),
        })
        .context("cannot create a producer")?;
    let account = Account::new(process, recorder);
    for (number, partition) in (0..).zip(0..target.partitions) {
        let payload = payload::encode(account.invoked(partition, number).1, 0);
        let mut record: BaseRecord<'_, [u8], [u8]> = BaseRecord::to(&target.topic)
            .partition(partition)
            .payload(&payload);
        while let Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), back)) =
            producer.send(record)
        {
            record = back;
        }
    }
    producer
        .flush(TIMEOUT)
        .context("the ends of the transactional topic cannot be written")
}
