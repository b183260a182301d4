//! Transactions, one after the other, by producers that have one open at a time each.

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

/// Until every producer has committed something.
const PATIENCE: Duration = Duration::from_secs(60);
/// One call; the client goes on where it was when it is called again.
const CALL: Duration = Duration::from_secs(10);
const LOOK: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(crate) struct Load {
    pub(crate) bootstrap: String,
    pub(crate) topic: String,
    /// What the transactional ids begin with.
    pub(crate) id: String,
    pub(crate) producers: usize,
    /// Of each transaction.
    pub(crate) records: usize,
    pub(crate) record_bytes: usize,
    pub(crate) window: Window,
    /// Whoever opens and closes the window is told of each commit, too.
    pub(crate) edges: Edges,
}

/// Where the run is; all producers look at it.
#[derive(Debug, Default)]
struct Stage {
    /// Producers that have committed something.
    begun: AtomicUsize,
    /// Commits count while the window is open.
    open: AtomicBool,
    ended: AtomicBool,
}

/// Commits until the window closes, and tells what happened in it.
pub(crate) fn run(load: &Load) -> anyhow::Result<Value> {
    let stage = Stage::default();
    let (edges, tallies) = thread::scope(|scope| -> anyhow::Result<_> {
        let threads: Vec<_> = (0..load.producers)
            .map(|number| {
                let stage = &stage;
                scope.spawn(move || {
                    let tally = transact(load, number, stage);
                    // Also where this one has failed: without it the figures are worth nothing.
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
        // A producer's failure is the cause where both have failed.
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
    /// From the call that commits, with all records acknowledged, to its answer.
    commits: Latencies,
    /// From the beginning to the same answer.
    transactions: Latencies,
}

/// One producer's life; returns what it has measured.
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
        if matches!(load.edges, Edges::Told) {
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

/// Commits what is acknowledged already. (The client waits in steps of 100 ms for records that are not.)
pub(crate) fn commit<C: ProducerContext + 'static>(producer: &ThreadedProducer<C>) -> Result<(), KafkaError> {
    // The last acknowledgement is being told at this moment.
    while producer.in_flight_count() > 0 {
        thread::yield_now();
    }
    until_answered(|| producer.commit_transaction(CALL))
}

/// Makes a call again while the client says that it may.
pub(crate) fn until_answered(call: impl Fn() -> Result<(), KafkaError>) -> Result<(), KafkaError> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match call() {
            Err(KafkaError::Transaction(error)) if error.is_retriable() && Instant::now() < deadline => {}
            answer => return answer,
        }
    }
}

/// Wakes whoever writes, with the last acknowledgement that it awaits.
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

    /// What has failed shows when its transaction is to be committed.
    fn delivery(&self, _: &DeliveryResult<'_>, (): ()) {
        if self.awaited.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.writer.unpark();
        }
    }
}
