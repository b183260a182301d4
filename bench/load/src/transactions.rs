//! Measures back-to-back transactions. Each producer has one open at a time.

use std::{
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    thread::{self, Thread},
    time::{Duration, Instant},
};

use anyhow::{Context, bail};
use rdkafka::{
    ClientContext,
    error::KafkaError,
    producer::{BaseRecord, DeliveryResult, Producer as _, ProducerContext, ThreadedProducer},
};
use serde_json::{Value, json};

use crate::{
    clock,
    latency::Latencies,
    members::tell,
    payloads::filler,
    window::{Edges, Window},
};

/// The timeout for every producer to commit its first transaction.
const PATIENCE: Duration = Duration::from_secs(60);
/// The timeout of one client call. If the call is repeated, the client resumes where it was.
const CALL: Duration = Duration::from_secs(10);
const LOOK: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(crate) struct Load {
    pub(crate) bootstrap: String,
    pub(crate) topic: String,
    /// The prefix of the transactional ids.
    pub(crate) id: String,
    pub(crate) producers: usize,
    /// The number of records in each transaction.
    pub(crate) records: usize,
    pub(crate) record_bytes: usize,
    pub(crate) window: Window,
    /// What opens and closes the measurement window. If standard input does, each commit is also printed.
    pub(crate) edges: Edges,
}

/// The progress of the run, which all producers share.
#[derive(Debug, Default)]
struct Stage {
    /// The number of producers that have committed a transaction.
    begun: AtomicUsize,
    /// Whether the measurement window is open. Only commits within it are counted.
    open: AtomicBool,
    ended: AtomicBool,
}

/// Commits transactions until the measurement window closes, and returns the results.
pub(crate) fn run(load: &Load) -> anyhow::Result<Value> {
    let stage = Stage::default();
    let (edges, tallies) = thread::scope(|scope| -> anyhow::Result<_> {
        let threads: Vec<_> = (0..load.producers)
            .map(|number| {
                let stage = &stage;
                scope.spawn(move || {
                    let tally = transact(load, number, stage);
                    // End the run even if this producer failed, because the results are meaningless without it.
                    stage.ended.store(true, Ordering::Relaxed);
                    tally
                })
            })
            .collect();
        let edges = wait_begun(load, &stage).and_then(|()| load.window.observe(load.edges, &stage.open));
        stage.ended.store(true, Ordering::Relaxed);
        let tallies: anyhow::Result<Vec<Tally>> = threads
            .into_iter()
            .map(|thread| thread.join().expect("a producer does not panic"))
            .collect();
        // If both failed, report the producer's failure, because it is the cause.
        let tallies = tallies?;
        Ok((edges?, tallies))
    })?;
    let (before, after) = edges;
    let mut all = Tally::default();
    for tally in tallies {
        all.commits.append(tally.commits);
        all.transactions.append(tally.transactions);
    }
    let seconds = after.seconds_since(&before);
    let commits = all.commits.count();
    Ok(json!({
        "seconds": seconds,
        "commits": commits,
        "commits_per_second": commits as f64 / seconds,
        "commit_ms": all.commits.summary(),
        "transaction_ms": all.transactions.summary(),
        "cpu_seconds": after.since(&before),
    }))
}

fn wait_begun(load: &Load, stage: &Stage) -> anyhow::Result<()> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let begun = stage.begun.load(Ordering::Relaxed);
        if begun == load.producers {
            return Ok(());
        }
        if stage.ended.load(Ordering::Relaxed) || Instant::now() > deadline {
            bail!("{begun} of {} producers have committed something", load.producers);
        }
        thread::sleep(LOOK);
    }
}

#[derive(Debug, Default)]
struct Tally {
    /// The latency of the commit call, which is made once all records are acknowledged.
    commits: Latencies,
    /// The latency from the start of a transaction until its commit returns.
    transactions: Latencies,
}

/// Runs one producer and returns its measurements.
fn transact(load: &Load, number: usize, stage: &Stage) -> anyhow::Result<Tally> {
    let producer: ThreadedProducer<Deliveries> = crate::client::config(&load.bootstrap)
        .set("transactional.id", format!("{}-{number}", load.id))
        .set("linger.ms", "0")
        .create_with_context(Deliveries::of_this_thread())
        .context("cannot create a producer")?;
    until_answered(|| producer.init_transactions(CALL)).context("no producer id")?;
    let (payload, mut tally) = (filler(load.record_bytes), Tally::default());
    let mut is_first = true;
    while !stage.ended.load(Ordering::Relaxed) {
        let (began, began_at) = (Instant::now(), clock::now());
        producer.begin_transaction()?;
        write(&producer, load, &payload)?;
        let written = Instant::now();
        commit(&producer).context("a transaction was not committed")?;
        if std::mem::take(&mut is_first) {
            stage.begun.fetch_add(1, Ordering::Relaxed);
        }
        if stage.open.load(Ordering::Relaxed) {
            tally.commits.add(written.elapsed());
            tally.transactions.add(began.elapsed());
        }
        if matches!(load.edges, Edges::FromStdin) {
            tell(
                &json!({"event": "committed", "at": clock::now(), "member": number, "sent": began_at, "refused": null}),
            );
        }
    }
    Ok(tally)
}

/// Writes a transaction's records, and waits until all are acknowledged.
fn write(producer: &ThreadedProducer<Deliveries>, load: &Load, payload: &[u8]) -> anyhow::Result<()> {
    let deliveries = producer.client().context();
    deliveries.awaited.store(load.records, Ordering::Release);
    for _ in 0..load.records {
        let record = BaseRecord::<(), [u8]>::to(&load.topic).payload(payload);
        producer
            .send(record)
            .map_err(|(error, _)| error)
            .context("cannot send")?;
    }
    while deliveries.awaited.load(Ordering::Acquire) > 0 {
        thread::park_timeout(CALL);
    }
    Ok(())
}

/// Commits a transaction whose records are already acknowledged. Otherwise the client would wait for them in steps of
/// 100 ms.
pub(crate) fn commit<C: ProducerContext + 'static>(producer: &ThreadedProducer<C>) -> Result<(), KafkaError> {
    // The last delivery callback is still running.
    while producer.in_flight_count() > 0 {
        thread::yield_now();
    }
    until_answered(|| producer.commit_transaction(CALL))
}

/// Repeats a call while the client reports a retriable error.
pub(crate) fn until_answered(call: impl Fn() -> Result<(), KafkaError>) -> Result<(), KafkaError> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match call() {
            Err(KafkaError::Transaction(error)) if error.is_retriable() && Instant::now() < deadline => {}
            answer => return answer,
        }
    }
}

/// The delivery callback, which wakes the producing thread when its last record is acknowledged.
#[derive(Debug)]
struct Deliveries {
    awaited: AtomicUsize,
    writer: Thread,
}

impl Deliveries {
    fn of_this_thread() -> Self {
        Self {
            awaited: AtomicUsize::new(0),
            writer: thread::current(),
        }
    }
}

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    type DeliveryOpaque = ();

    /// A failed record is ignored here, because it makes the transaction's commit fail.
    fn delivery(&self, _: &DeliveryResult<'_>, (): ()) {
        if self.awaited.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.writer.unpark();
        }
    }
}
