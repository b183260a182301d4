//! Ordinary librdkafka producers that record the outcome of each send.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::Context;
use chaos_checker::{Key, Outcome, Process};
use protocol::wall_ms;
use rdkafka::{
    ClientConfig, ClientContext, Message,
    error::{KafkaError, RDKafkaErrorCode},
    producer::{BaseRecord, DeliveryResult, Producer as _, ProducerContext, ThreadedProducer},
};

use crate::{
    payload,
    random::Random,
    recorder::Recorder,
    work::{Sent, Work, Write, partition_of},
};

/// The timeout for a healthy cluster to respond to a send.
const RESPONDED: Duration = Duration::from_secs(180);

/// How a producer behaves.
#[derive(Clone, Debug)]
pub(crate) struct Habits {
    /// librdkafka properties that override the common ones.
    pub(crate) properties: HashMap<&'static str, String>,
    /// The interval between sends.
    pub(crate) pace: Duration,
    /// After this long the producer is dropped with its records in flight, and a new one is created.
    pub(crate) life: Duration,
    /// Records have a timestamp that no broker accepts. They must be rejected and never be read.
    pub(crate) from_the_future: bool,
}

impl Habits {
    /// An idempotent producer with `acks=all`.
    pub(crate) fn idempotent(message_timeout: Duration) -> Self {
        Self {
            properties: HashMap::from([
                ("acks", "all".to_owned()),
                ("enable.idempotence", "true".to_owned()),
                ("message.timeout.ms", message_timeout.as_millis().to_string()),
            ]),
            pace: Duration::from_millis(4),
            life: Duration::from_secs(20),
            from_the_future: false,
        }
    }

    /// Sets the interval between sends.
    pub(crate) const fn at_pace(mut self, pace: Duration) -> Self {
        self.pace = pace;
        self
    }

    /// Sets the compression codec.
    pub(crate) fn compressing(mut self, codec: &str) -> Self {
        self.properties.insert("compression.type", codec.to_owned());
        self
    }

    /// A producer that occasionally sends records that must be rejected.
    pub(crate) fn refused() -> Self {
        Self {
            pace: Duration::from_millis(250),
            from_the_future: true,
            ..Self::idempotent(Duration::from_secs(10))
        }
    }
}

/// Records the delivery reports of one process.
#[derive(Clone, Debug)]
struct Answers {
    process: Process,
    recorder: Arc<Recorder>,
}

impl ClientContext for Answers {
    fn log(&self, _level: rdkafka::config::RDKafkaLogLevel, facility: &str, message: &str) {
        self.recorder
            .note(self.process, &format!("{facility}: {message}"));
    }

    fn error(&self, error: KafkaError, reason: &str) {
        self.recorder.note(self.process, &format!("{error}: {reason}"));
    }
}

impl ProducerContext for Answers {
    type DeliveryOpaque = Box<Sent>;

    fn delivery(&self, result: &DeliveryResult<'_>, sent: Self::DeliveryOpaque) {
        let outcome = match result {
            // librdkafka reports a negative offset if the broker did not return one.
            Ok(message) => Outcome::Acknowledged {
                offset: Some(message.offset()).filter(|&offset| offset >= 0),
            },
            Err((error, _)) if is_rejection(error) => Outcome::Refused {
                error: error.to_string(),
            },
            Err((error, _)) => Outcome::Unknown {
                error: error.to_string(),
            },
        };
        self.recorder.record(self.process, sent.responded(outcome));
    }
}

/// Whether the record was definitely rejected. The broker checks for these errors before it appends, and a retry cannot
/// change the result.
fn is_rejection(error: &KafkaError) -> bool {
    matches!(
        error.rdkafka_error_code(),
        Some(RDKafkaErrorCode::InvalidTimestamp | RDKafkaErrorCode::MessageSizeTooLarge)
    )
}

/// Where and what to produce.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) bootstrap: String,
    pub(crate) topic: String,
    pub(crate) partitions: i32,
}

/// Produces until stopped, then waits for the records in flight. Fails only if a client cannot be created.
pub(crate) fn run(
    target: &Target,
    habits: &Habits,
    mut work: impl Work,
    seed: u64,
    recorder: &Arc<Recorder>,
    stop: &AtomicBool,
) -> anyhow::Result<()> {
    let mut random = Random::new(seed);
    while !stop.load(Ordering::Relaxed) {
        live(target, habits, &mut work, &mut random, recorder, stop)?;
    }
    Ok(())
}

/// Runs one producer instance, which the history counts as one process.
fn live(
    target: &Target,
    habits: &Habits,
    work: &mut impl Work,
    random: &mut Random,
    recorder: &Arc<Recorder>,
    stop: &AtomicBool,
) -> anyhow::Result<()> {
    let process = recorder.new_process();
    let producer = client(target, habits, process, recorder)?;
    let death = Instant::now() + habits.life;
    while !stop.load(Ordering::Relaxed) {
        if Instant::now() > death {
            // Drops the producer with its records in flight, as a crash would.
            recorder.note(process, "this producer ends without waiting for its answers");
            return Ok(());
        }
        if let Some((code, reason)) = producer.client().fatal_error() {
            recorder.log_message(&format!("producer {process} cannot go on: {code}: {reason}"));
            return Ok(());
        }
        let write = work.next(process, random);
        recorder.record(process, write.sent.invoked());
        send(&producer, target, habits, write, stop);
        std::thread::sleep(habits.pace);
    }
    if let Err(error) = producer.flush(Duration::from_secs(60)) {
        recorder.note(process, &format!("not everything was answered: {error}"));
    }
    Ok(())
}

fn client(
    target: &Target,
    habits: &Habits,
    process: Process,
    recorder: &Arc<Recorder>,
) -> anyhow::Result<ThreadedProducer<Answers>> {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", &target.bootstrap)
        .set("client.id", format!("chaos-{process}"))
        .set("linger.ms", "5")
        .set("reconnect.backoff.max.ms", "1000");
    for (key, value) in &habits.properties {
        config.set(*key, value);
    }
    config
        .create_with_context(Answers {
            process,
            recorder: Arc::clone(recorder),
        })
        .context("cannot create a producer")
}

/// Passes a record to librdkafka, waiting for space in its queue.
fn send(
    producer: &ThreadedProducer<Answers>,
    target: &Target,
    habits: &Habits,
    write: Write,
    stop: &AtomicBool,
) {
    let mut record: BaseRecord<'_, [u8], [u8], _> =
        BaseRecord::with_opaque_to(&target.topic, Box::new(write.sent)).partition(write.sent.partition());
    record.key = write.key.as_deref();
    record.payload = write.payload.as_deref();
    record.headers = write.headers;
    if habits.from_the_future {
        record = record.timestamp(far_ahead());
    }
    // A record that could not be queued was never sent, and has no outcome in the history.
    while let Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), back)) = producer.send(record)
    {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        record = back;
        producer.poll(Duration::from_millis(20));
    }
}

/// A timestamp 400 days ahead, in milliseconds since 1970. Brokers accept one hour ahead by default. Runs with wrong
/// clocks allow more, but not this much.
fn far_ahead() -> i64 {
    wall_ms() + 400 * 24 * 3600 * 1000
}

/// Sends `count` records with `padding` bytes to partition 0, and waits for all outcomes.
pub(crate) fn burst(
    target: &Target,
    habits: &Habits,
    recorder: &Arc<Recorder>,
    count: u32,
    padding: usize,
) -> anyhow::Result<()> {
    all_at_once(target, habits, recorder, |process| {
        (0..count)
            .map(|sequence| Write::of_value(0, payload::value(process, sequence), padding))
            .collect()
    })
}

/// Appends a unique key, starting at `first`, to each partition. Compaction cannot remove it, so a consumer always gets
/// a record at the last offset.
pub(crate) fn mark_ends(target: &Target, recorder: &Arc<Recorder>, first: Key) -> anyhow::Result<()> {
    let habits = Habits::idempotent(RESPONDED);
    all_at_once(target, &habits, recorder, |_| {
        (first..first + target.partitions.unsigned_abs())
            .map(|key| Write::of_key(partition_of(key, target.partitions), key, 1, Some(0)))
            .collect()
    })
}

fn all_at_once(
    target: &Target,
    habits: &Habits,
    recorder: &Arc<Recorder>,
    writes: impl FnOnce(Process) -> Vec<Write>,
) -> anyhow::Result<()> {
    let process = recorder.new_process();
    let producer = client(target, habits, process, recorder)?;
    let never = AtomicBool::new(false);
    for write in writes(process) {
        recorder.record(process, write.sent.invoked());
        send(&producer, target, habits, write, &never);
    }
    producer.flush(RESPONDED).context("the burst was not answered")
}
