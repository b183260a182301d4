//! Measures consume throughput by reading the newest records repeatedly. They are in the page cache, and both systems
//! under comparison read the same number.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use anyhow::{Context, bail};
use rdkafka::{
    Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
    error::KafkaError,
};
use serde_json::{Value, json};

use crate::{client, topics, usage::Sample, window::Window};

/// The run fails if no record arrives for this long.
const SILENCE: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Load {
    pub(crate) bootstrap: String,
    pub(crate) topic: String,
    pub(crate) window: Window,
    pub(crate) newest: i64,
    /// Other properties of librdkafka, as KEY=VALUE.
    pub(crate) properties: Vec<String>,
}

/// Reads until the measurement window closes, and returns the results.
pub(crate) fn run(load: &Load) -> anyhow::Result<Value> {
    let mut config = client::config(&load.bootstrap);
    config
        .set("group.id", "ottla-bench")
        .set("enable.auto.commit", "false")
        .set("enable.auto.offset.store", "false")
        .set("enable.partition.eof", "true")
        // Otherwise a full queue makes librdkafka pause for a second, which would not measure the brokers.
        .set("fetch.queue.backoff.ms", "1")
        // A fetch that has reached the end holds up the next round for as long as it waits.
        .set("fetch.wait.max.ms", "10");
    for property in &load.properties {
        let (key, value) = topics::key_value(property)?;
        config.set(key, value);
    }
    let consumer: BaseConsumer = config.create().context("cannot create a consumer")?;
    let starts = starts(&consumer, load)?;
    let mut assignment = TopicPartitionList::new();
    for (&partition, &offset) in &starts {
        assignment.add_partition_offset(&load.topic, partition, Offset::Offset(offset))?;
    }
    consumer.assign(&assignment)?;

    let opens = Instant::now() + load.window.warm_up()?;
    read_until(&consumer, load, &starts, opens)?;
    let before = Sample::take(&load.window.processes)?;
    let (records, bytes) = read_until(&consumer, load, &starts, Instant::now() + load.window.length()?)?;
    let after = Sample::take(&load.window.processes)?;

    let seconds = after.seconds_since(&before);
    Ok(json!({
        "seconds": seconds,
        "records": records,
        "payload_bytes": bytes,
        "records_per_second": records as f64 / seconds,
        "cpu_seconds": after.since(&before),
    }))
}

/// The offset in each partition at which its share of the newest records begins.
fn starts(consumer: &BaseConsumer, load: &Load) -> anyhow::Result<HashMap<i32, i64>> {
    let metadata = consumer.fetch_metadata(Some(&load.topic), client::ANSWER)?;
    let topic = metadata
        .topics()
        .first()
        .context("the cluster answered without the topic")?;
    let share = load.newest / (topic.partitions().len() as i64).max(1);
    let mut starts = HashMap::new();
    for partition in topic.partitions() {
        let (low, high) = consumer.fetch_watermarks(&load.topic, partition.id(), client::ANSWER)?;
        if high > low {
            starts.insert(partition.id(), low.max(high - share));
        }
    }
    if starts.is_empty() {
        bail!("{} is empty", load.topic);
    }
    Ok(starts)
}

/// Reads until a deadline, and returns the number of records and of payload bytes.
fn read_until(
    consumer: &BaseConsumer,
    load: &Load,
    starts: &HashMap<i32, i64>,
    end: Instant,
) -> anyhow::Result<(u64, u64)> {
    let (mut records, mut bytes) = (0, 0);
    let mut heard = Instant::now();
    loop {
        let now = Instant::now();
        if now >= end {
            return Ok((records, bytes));
        }
        match consumer.poll(Duration::from_millis(100)) {
            Some(Ok(message)) => {
                records += 1;
                bytes += message.payload_len() as u64;
                heard = now;
            }
            Some(Err(KafkaError::PartitionEOF(partition))) => {
                let start = starts.get(&partition).context("only assigned partitions end")?;
                consumer.seek(&load.topic, partition, Offset::Offset(*start), client::ANSWER)?;
            }
            Some(Err(error)) => return Err(error).context("cannot read"),
            None if now - heard > SILENCE => bail!("no record for {} s", SILENCE.as_secs()),
            None => {}
        }
    }
}
