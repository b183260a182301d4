//! The consumers that follow the partitions during faults, and the final read of all records.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, bail, ensure};
use chaos_checker::{Event, Holder, Key, KeyRecord, Partition, Process, Value, Version};
use rdkafka::{
    ClientConfig, Message, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
    error::KafkaError,
    message::{BorrowedMessage, Headers as _},
};

use crate::{payload, producer::Target, random::Random, recorder::Recorder};

/// The poll timeout. A reader that gets nothing for this long records what it has received.
const POLL: Duration = Duration::from_millis(200);
/// The maximum number of records per history event.
const LIMIT: usize = 500;
/// The limit on how many records a restarted reader reads again.
const AGAIN: u64 = 200;
/// The value recorded for a record that cannot be decoded. No producer sends it.
const NOT_OURS: Value = Value::MAX;

/// How a topic's records are represented in the history.
pub(crate) trait Content {
    /// A record as it appears in the history.
    type Record: Debug;

    /// Converts a consumed message.
    fn record(message: &BorrowedMessage<'_>) -> Self::Record;
    /// The event for a reader that starts on a partition.
    fn assigned(partition: Partition) -> Event;
    /// The event for records that a reader received.
    fn polled(partition: Partition, records: Vec<Self::Record>) -> Event;
    /// The event for the final read of a partition.
    fn at_the_end(partition: Partition, records: Vec<Self::Record>) -> Event;
}

/// The topic of unique values, in which every record must survive.
#[derive(Debug)]
pub(crate) struct OfValues;

impl Content for OfValues {
    type Record = (i64, Value);

    fn record(message: &BorrowedMessage<'_>) -> Self::Record {
        let value = message.payload().and_then(payload::decode).unwrap_or(NOT_OURS);
        (message.offset(), value)
    }

    fn assigned(partition: Partition) -> Event {
        Event::Assigned { partition }
    }

    fn polled(partition: Partition, records: Vec<Self::Record>) -> Event {
        Event::Polled { partition, records }
    }

    fn at_the_end(partition: Partition, records: Vec<Self::Record>) -> Event {
        Event::FinalRead { partition, records }
    }
}

/// The compacted topic.
#[derive(Debug)]
pub(crate) struct OfKeys;

impl Content for OfKeys {
    type Record = KeyRecord;

    fn record(message: &BorrowedMessage<'_>) -> Self::Record {
        let headers = message.headers().into_iter().flat_map(|headers| headers.iter());
        let headers = headers.map(|header| (header.key.as_bytes(), header.value));
        key_record(message.offset(), message.key(), message.payload(), headers)
    }

    fn assigned(partition: Partition) -> Event {
        Event::KeyAssigned { partition }
    }

    fn polled(partition: Partition, records: Vec<Self::Record>) -> Event {
        Event::KeysPolled { partition, records }
    }

    fn at_the_end(partition: Partition, records: Vec<Self::Record>) -> Event {
        Event::KeysAtTheEnd {
            partition,
            holder: Holder::Clients,
            records,
        }
    }
}

/// Converts a record of the compacted topic, whether a consumer read it or it came from a log file.
pub(crate) fn key_record<'a>(
    offset: i64,
    key: Option<&[u8]>,
    payload: Option<&[u8]>,
    headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) -> KeyRecord {
    let decoded = payload::decode_key(key, payload, headers);
    // An undecodable record gets a key and version that no producer sends.
    let (key, version) = decoded.unwrap_or((Key::MAX, Version::MAX));
    KeyRecord {
        offset,
        key,
        version,
        tombstone: payload.is_none(),
    }
}

fn client(target: &Target, process: Process) -> anyhow::Result<BaseConsumer> {
    config(target, process)
        .create()
        .context("cannot create a consumer")
}

fn config(target: &Target, process: Process) -> ClientConfig {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", &target.bootstrap)
        .set("client.id", format!("chaos-{process}"))
        // librdkafka needs a group id for an assignment. The consumer never joins the group.
        .set("group.id", "chaos")
        .set("enable.auto.commit", "false")
        // An offset that is out of range must not go unnoticed.
        .set("auto.offset.reset", "error")
        .set("check.crcs", "true")
        .set("reconnect.backoff.max.ms", "1000");
    config
}

/// The end offset of each partition at this `isolation.level`. For `read_committed` it is the last stable offset, the
/// first offset of the oldest open transaction.
fn ends(
    target: &Target,
    process: Process,
    isolation: &str,
    timeout: Duration,
) -> anyhow::Result<BTreeMap<Partition, i64>> {
    let consumer: BaseConsumer = config(target, process)
        .set("isolation.level", isolation)
        .create()
        .context("cannot create a consumer")?;
    let ends = (0..target.partitions).map(|partition| {
        let (_, end) = consumer
            .fetch_watermarks(&target.topic, partition, timeout)
            .with_context(|| format!("partition {partition} does not tell its end"))?;
        Ok((partition, end))
    });
    ends.collect()
}

fn assign(consumer: &BaseConsumer, target: &Target, from: &BTreeMap<Partition, i64>) -> anyhow::Result<()> {
    let mut assignment = TopicPartitionList::new();
    for partition in 0..target.partitions {
        let offset = from
            .get(&partition)
            .map_or(Offset::Beginning, |&offset| Offset::Offset(offset));
        assignment.add_partition_offset(&target.topic, partition, offset)?;
    }
    consumer
        .assign(&assignment)
        .context("cannot assign the partitions")
}

/// Reads until stopped. The consumer periodically restarts as a new process from a slightly earlier offset.
pub(crate) fn run<C: Content>(
    target: &Target,
    seed: u64,
    recorder: &Arc<Recorder>,
    stop: &AtomicBool,
) -> anyhow::Result<()> {
    let mut random = Random::new(seed);
    let mut next = BTreeMap::new();
    while !stop.load(Ordering::Relaxed) {
        for position in next.values_mut() {
            *position = i64::max(0, *position - random.below(AGAIN) as i64);
        }
        let life = Duration::from_secs(random.between(8, 25));
        live::<C>(target, recorder, stop, &mut next, Instant::now() + life)?;
    }
    Ok(())
}

fn live<C: Content>(
    target: &Target,
    recorder: &Recorder,
    stop: &AtomicBool,
    next: &mut BTreeMap<Partition, i64>,
    death: Instant,
) -> anyhow::Result<()> {
    let process = recorder.new_process();
    let consumer = client(target, process)?;
    for partition in 0..target.partitions {
        recorder.record(process, C::assigned(partition));
    }
    assign(&consumer, target, next)?;
    let mut given = Given::<C>::default();
    while !stop.load(Ordering::Relaxed) && Instant::now() < death {
        match consumer.poll(POLL) {
            Some(Ok(message)) => {
                next.insert(message.partition(), message.offset() + 1);
                given.take(&message);
                if given.count < LIMIT {
                    continue;
                }
            }
            Some(Err(error)) => {
                recorder.note(process, &format!("reading: {error}"));
                // The partition would stall after an out-of-range error, so reassign it at the same offset.
                if error.rdkafka_error_code() == Some(rdkafka::types::RDKafkaErrorCode::AutoOffsetReset) {
                    assign(&consumer, target, next)?;
                }
            }
            None => {}
        }
        given.notify(|partition, records| recorder.record(process, C::polled(partition, records)));
    }
    given.notify(|partition, records| recorder.record(process, C::polled(partition, records)));
    Ok(())
}

/// Received records by partition, in order.
#[derive(Debug)]
struct Given<C: Content> {
    records: BTreeMap<Partition, Vec<C::Record>>,
    count: usize,
}

impl<C: Content> Default for Given<C> {
    fn default() -> Self {
        Self {
            records: BTreeMap::new(),
            count: 0,
        }
    }
}

impl<C: Content> Given<C> {
    fn take(&mut self, message: &BorrowedMessage<'_>) {
        let records = self.records.entry(message.partition()).or_default();
        records.push(C::record(message));
        self.count += 1;
    }

    fn notify(&mut self, mut to: impl FnMut(Partition, Vec<C::Record>)) {
        self.count = 0;
        for (partition, records) in std::mem::take(&mut self.records) {
            to(partition, records);
        }
    }
}

/// Reads every partition from its beginning to its high watermark, and returns the high watermarks. First waits until
/// the coordinators have aborted all open transactions.
pub(crate) fn read_everything<C: Content>(
    target: &Target,
    recorder: &Recorder,
    timeout: Duration,
) -> anyhow::Result<BTreeMap<Partition, i64>> {
    let process = recorder.new_process();
    let high_watermarks = ends(target, process, "read_uncommitted", timeout)?;
    let deadline = Instant::now() + timeout;
    loop {
        let committed = ends(target, process, "read_committed", timeout)?;
        if high_watermarks
            .iter()
            .all(|(partition, end)| committed[partition] >= *end)
        {
            break;
        }
        ensure!(
            Instant::now() < deadline,
            "transactions do not end: committed are {committed:?} of {high_watermarks:?}"
        );
        std::thread::sleep(POLL);
    }
    let consumer: BaseConsumer = config(target, process)
        .set("enable.partition.eof", "true")
        .create()
        .context("cannot create a consumer")?;
    assign(&consumer, target, &BTreeMap::new())?;
    let mut given = Given::<C>::default();
    let mut missing: BTreeSet<Partition> = high_watermarks.keys().copied().collect();
    let mut last_progress = Instant::now();
    while !missing.is_empty() {
        match consumer.poll(POLL) {
            Some(Ok(message)) => {
                last_progress = Instant::now();
                if message.offset() < high_watermarks[&message.partition()] {
                    given.take(&message);
                }
            }
            Some(Err(KafkaError::PartitionEOF(partition))) => {
                missing.remove(&partition);
            }
            Some(Err(error)) => recorder.note(process, &format!("the final read: {error}")),
            None if last_progress.elapsed() > timeout => {
                bail!("partitions {missing:?} cannot be read to their high watermarks {high_watermarks:?}");
            }
            None => {}
        }
    }
    for partition in 0..target.partitions {
        given.records.entry(partition).or_default();
    }
    given.notify(|partition, records| recorder.record(process, C::at_the_end(partition, records)));
    Ok(high_watermarks)
}
