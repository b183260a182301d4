//! Produces records with acks=all, as fast as acknowledgements allow or on a schedule.
//!
//! On a schedule (open loop), latency counts from the time at which the record was *due* to be sent. Otherwise a
//! stalled client would hide that later records waited too.
//!
//! With transactions, each is committed once its time is up and all of its records are acknowledged, and then the next
//! begins.

use std::{
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::Context;
use parking_lot::Mutex;
use rdkafka::{
    ClientContext,
    error::{KafkaError, RDKafkaErrorCode},
    producer::{BaseRecord, DeliveryResult, Producer as _, ProducerContext, ThreadedProducer},
};
use serde_json::{Value, json};

use crate::{
    client,
    latency::Latencies,
    payloads::Payloads,
    topics, transactions,
    usage::Sample,
    window::{Edges, Window},
};

/// How long to wait at the end for the records that are still in flight.
const DRAIN: Duration = Duration::from_secs(30);
/// How long to sleep while the client has the maximum number of records in flight. That is thousands, so it does not
/// run out of work.
pub(crate) const FULL: Duration = Duration::from_micros(500);

#[derive(Debug)]
pub(crate) struct Load {
    pub(crate) bootstrap: String,
    pub(crate) topic: String,
    pub(crate) window: Window,
    pub(crate) edges: Edges,
    pub(crate) record_bytes: usize,
    pub(crate) pace: Pace,
    pub(crate) linger_ms: u32,
    /// librdkafka's `compression.type`. If it is set, the values are text.
    pub(crate) compression: Option<String>,
    /// Other properties of librdkafka, as KEY=VALUE.
    pub(crate) properties: Vec<String>,
    /// The duration of each transaction. `None` disables transactions.
    pub(crate) transactions_of: Option<Duration>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Pace {
    /// Always keep this many records in flight.
    Saturating { in_flight: usize },
    /// Send each record at its scheduled time.
    Scheduled { per_second: u32 },
}

/// The counts and latencies of acknowledged and failed records.
#[derive(Debug)]
struct Deliveries {
    started: Instant,
    /// Whether the measurement window is open. Only acknowledgements within it are counted.
    open: AtomicBool,
    on_their_way: AtomicUsize,
    tally: Mutex<Tally>,
}

#[derive(Debug, Default)]
struct Tally {
    latencies: Latencies,
    failed: usize,
    first_failure: Option<String>,
}

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    /// The nanoseconds from the start of the run until the record was sent, or was due to be sent.
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, due: usize) {
        let now = self.started.elapsed();
        self.on_their_way.fetch_sub(1, Ordering::Relaxed);
        match result {
            Ok(_) if self.open.load(Ordering::Relaxed) => {
                let latency = now.saturating_sub(Duration::from_nanos(due as u64));
                self.tally.lock().latencies.add(latency);
            }
            Ok(_) => {}
            Err((error, _)) => {
                let mut tally = self.tally.lock();
                tally.failed += 1;
                tally.first_failure.get_or_insert_with(|| error.to_string());
            }
        }
    }
}

/// Produces until the measurement window closes, waits for the records in flight, and returns the results.
pub(crate) fn run(load: &Load) -> anyhow::Result<Value> {
    let mut config = client::config(&load.bootstrap);
    config
        .set("acks", "all")
        .set("enable.idempotence", "true")
        .set("linger.ms", load.linger_ms.to_string())
        .set("message.timeout.ms", "30000");
    if load.transactions_of.is_some() {
        config.set("transactional.id", format!("{}-producer", load.topic));
    }
    for property in &load.properties {
        let (key, value) = topics::key_value(property)?;
        config.set(key, value);
    }
    let payloads = match &load.compression {
        Some(codec) => {
            config.set("compression.type", codec);
            Payloads::text(load.record_bytes)
        }
        None => Payloads::random(load.record_bytes),
    };
    let producer: ThreadedProducer<Deliveries> = config
        .create_with_context(Deliveries {
            started: Instant::now(),
            open: AtomicBool::new(false),
            on_their_way: AtomicUsize::new(0),
            tally: Mutex::default(),
        })
        .context("cannot create a producer")?;
    let deliveries = producer.client().context();
    if load.transactions_of.is_some() {
        transactions::until_answered(|| producer.init_transactions(DRAIN)).context("no producer id")?;
        producer.begin_transaction()?;
    }

    let ended = AtomicBool::new(false);
    let (sent, (before, after)) = thread::scope(|scope| -> anyhow::Result<(u64, (Sample, Sample))> {
        let sender = scope.spawn(|| send(&producer, load, deliveries, payloads, &ended));
        let window = load.window.observe(load.edges, &deliveries.open);
        ended.store(true, Ordering::Relaxed);
        Ok((sender.join().expect("the sender does not panic")?, window?))
    })?;
    let flushed = producer.flush(DRAIN);

    let tally = std::mem::take(&mut *deliveries.tally.lock());
    let seconds = after.seconds_since(&before);
    let records = tally.latencies.count();
    Ok(json!({
        "seconds": seconds,
        "records": records,
        "records_sent": sent,
        "payload_bytes": records * load.record_bytes,
        "records_per_second": records as f64 / seconds,
        "acknowledgement_ms": tally.latencies.summary(),
        "failed": tally.failed,
        "first_failure": tally.first_failure,
        "drained": flushed.is_ok(),
        "cpu_seconds": after.since(&before),
    }))
}

/// Returns how many records it has sent.
fn send(
    producer: &ThreadedProducer<Deliveries>,
    load: &Load,
    deliveries: &Deliveries,
    mut payloads: Payloads,
    ended: &AtomicBool,
) -> anyhow::Result<u64> {
    let mut number: u64 = 0;
    let mut began = Instant::now();
    while !ended.load(Ordering::Relaxed) {
        if load
            .transactions_of
            .is_some_and(|length| began.elapsed() >= length)
        {
            commit(producer, deliveries)?;
            producer.begin_transaction()?;
            began = Instant::now();
        }
        let due = match load.pace {
            Pace::Saturating { in_flight } => {
                if deliveries.on_their_way.load(Ordering::Relaxed) >= in_flight {
                    thread::sleep(FULL);
                    continue;
                }
                deliveries.started.elapsed()
            }
            Pace::Scheduled { per_second } => {
                let due = Duration::from_nanos(number * 1_000_000_000 / u64::from(per_second));
                thread::sleep(due.saturating_sub(deliveries.started.elapsed()));
                due
            }
        };
        hand_over(producer, load, deliveries, payloads.numbered(number), due)?;
        number += 1;
    }
    if load.transactions_of.is_some() {
        commit(producer, deliveries)?;
    }
    Ok(number)
}

/// Ends a transaction, once all of its records are acknowledged.
fn commit(producer: &ThreadedProducer<Deliveries>, deliveries: &Deliveries) -> anyhow::Result<()> {
    while deliveries.on_their_way.load(Ordering::Relaxed) > 0 {
        thread::sleep(FULL);
    }
    transactions::commit(producer).context("a transaction was not committed")
}

fn hand_over(
    producer: &ThreadedProducer<Deliveries>,
    load: &Load,
    deliveries: &Deliveries,
    payload: &[u8],
    due: Duration,
) -> anyhow::Result<()> {
    let mut record =
        BaseRecord::<(), [u8], usize>::with_opaque_to(&load.topic, due.as_nanos() as usize).payload(payload);
    deliveries.on_their_way.fetch_add(1, Ordering::Relaxed);
    loop {
        match producer.send(record) {
            Ok(()) => return Ok(()),
            Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), back)) => {
                record = back;
                thread::sleep(FULL);
            }
            Err((error, _)) => return Err(error).context("cannot send"),
        }
    }
}
