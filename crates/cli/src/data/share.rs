//! `ottla consume --share-group`: prints records as a member of a share group, and accepts them once they are flushed.

use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, ensure};
use kafka_client::{AcquiredBatches, BrokerError, ClientError, LedPartitions, ShareConsumer};
use protocol::batch::{BatchIterator, HEADER_LEN, TimestampType, verify_crc};
use protocol::records::{DecompressionLimits, RecordIterator, RequiredOffsetDeltaOrder, open};
use protocol::{BrokerId, TopicName};
use rdkafka::Timestamp;
use rdkafka::message::{Header, OwnedHeaders, OwnedMessage};
use rdkafka::types::RDKafkaRespErr;
use tokio::io::Interest;
use tokio::net::unix::pipe;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

use super::consume_errors::ErrorRateLimiter;
use super::decoding::ConsumedRecordDecoder;
use super::printing::{OffsetCommitPolicy, PrintingConsumerContext, RecordFormat};
use super::{ConsumeArgs, RecordEncoding, schema_codec::SchemaCodec};
use crate::printable::eprint_line;
use crate::signals;

const MAX_FETCH_RECORDS: u64 = 500;
/// A quarter of the shortest lock duration.
const SLOW_PRINTING: Duration = Duration::from_millis(250);
/// The pause after a round of fetches without records.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Leaders are fetched from in turn, so an idle one must not hold a fetch for long.
const FETCH_WAIT: Duration = Duration::from_millis(50);
/// After a round without records, a record waits at most about this long for the fetches from the other leaders.
const IDLE_WAIT: Duration = Duration::from_millis(250);
/// A share fetch does not report the end of a partition, so `--exit` waits this long for a record.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the number of printed records. A closed pipe is an error, because its unread records have been accepted.
pub(super) fn consume(args: &ConsumeArgs, group: &str, format: RecordFormat) -> anyhow::Result<u64> {
    ensure!(
        !args.from_beginning && args.offset.is_none(),
        "a share group keeps its own position. To start a new group at the beginning, first run \
         `ottla configs alter --group {group} --set share.auto.offset.reset=earliest`"
    );
    let topics = args.topics.iter().map(|name| TopicName::new(name.as_str()));
    let topics = topics.collect::<Result<Vec<_>, _>>()?;
    let client = args.client.target().kafka_client()?;
    // Printing and decoding block, so they run outside the runtime, whose worker handles signals.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .context("cannot start the tokio runtime")?;
    for (name, topic) in runtime.block_on(client.metadata(Some(&topics)))?.topics {
        topic.map_err(|error| {
            explained(args, &error, name.as_str()).unwrap_or_else(|| anyhow!("topic {name}: {error}"))
        })?;
    }
    let stop = runtime.block_on(async { signals::watch() })?;
    let is_lossless = matches!(args.output, RecordEncoding::Json);
    let mut member = PrintingMember {
        runtime,
        consumer: ShareConsumer::new(client, group, topics),
        printing: PrintingConsumerContext::new(format, OffsetCommitPolicy::None),
        decoder: args
            .decode
            .then(|| ConsumedRecordDecoder::new(SchemaCodec::new(args.client.target()), is_lossless)),
        log_limiter: ErrorRateLimiter::default(),
        limit: args.count.unwrap_or(u64::MAX),
        printed: 0,
        fetch_records: 1,
    };
    let outcome = member.run(args.exit, &stop);
    let PrintingMember {
        runtime,
        consumer,
        printed,
        ..
    } = member;
    // A member that cannot leave is removed after its session timeout.
    let _ = runtime.block_on(async { tokio::time::timeout(LEAVE_TIMEOUT, consumer.leave()).await });
    runtime.shutdown_background();
    if let Err(error) = &outcome
        && let Some(ClientError::Rejected { error, .. }) = error.downcast_ref()
        && let Some(mistake) = explained(args, error, &args.topics.join(" or "))
    {
        return Err(mistake);
    }
    outcome.with_context(|| format!("share group {group}"))?;
    Ok(printed)
}

fn explained(args: &ConsumeArgs, error: &BrokerError, topic: &str) -> Option<anyhow::Error> {
    let code = RDKafkaRespErr::try_from(i32::from(error.code)).ok()?;
    Some(args.mistake(code.into(), topic)?.context(error.error_code()?))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum OutputState {
    /// Files cannot be polled, and are always writable.
    Writable,
    /// The pipe's reader is behind.
    Full,
    /// The pipe's reader has gone.
    Closed,
}

async fn output_state() -> OutputState {
    let output = std::io::stdout().as_fd().try_clone_to_owned();
    // The checked constructor would make standard output non-blocking.
    let Ok(output) = output.and_then(pipe::Sender::from_owned_fd_unchecked) else {
        return OutputState::Writable;
    };
    match tokio::time::timeout(FETCH_WAIT, output.ready(Interest::WRITABLE)).await {
        Ok(Ok(ready)) if ready.is_write_closed() => OutputState::Closed,
        Ok(_) => OutputState::Writable,
        Err(_) => OutputState::Full,
    }
}

/// The size of the next fetch from `records`, the size of the last one. Records that are not printed within their lock
/// duration are delivered again, so fetches grow only while the reader of `output` has taken everything.
fn next_fetch_records(records: u64, output: impl AsFd) -> u64 {
    if rustix::io::ioctl_fionread(output).is_ok_and(|unread| unread > 0) {
        records.div_ceil(2)
    } else {
        (2 * records).min(MAX_FETCH_RECORDS)
    }
}

/// How long a fetch may wait in a round over this many leaders.
fn fetch_wait(leaders: usize, was_idle: bool) -> Duration {
    if was_idle {
        (IDLE_WAIT / leaders.saturating_sub(1).max(1) as u32).max(FETCH_WAIT)
    } else {
        FETCH_WAIT
    }
}

struct PrintingMember {
    runtime: Runtime,
    consumer: ShareConsumer,
    printing: PrintingConsumerContext,
    decoder: Option<ConsumedRecordDecoder>,
    log_limiter: ErrorRateLimiter,
    limit: u64,
    printed: u64,
    fetch_records: u64,
}

impl PrintingMember {
    fn run(&mut self, exit_when_idle: bool, stop: &CancellationToken) -> anyhow::Result<()> {
        let (mut idle_since, mut is_idle) = (Instant::now(), false);
        while self.printed < self.limit && !stop.is_cancelled() {
            let printed_before = self.printed;
            let assignment = self.runtime.block_on(self.consumer.assignment());
            let assignment = self.unless_retriable(assignment)?.unwrap_or_default();
            let (leaders, was_idle) = (assignment.len(), is_idle);
            is_idle = leaders > 0;
            for (leader, partitions) in assignment {
                is_idle &= match leader {
                    Some(leader) if self.printed < self.limit => {
                        self.poll(leader, &partitions, fetch_wait(leaders, was_idle && is_idle))?
                    }
                    _ => false,
                };
            }
            if !is_idle {
                idle_since = Instant::now();
            } else if exit_when_idle && idle_since.elapsed() >= IDLE_TIMEOUT {
                break;
            }
            // An idle fetch has already waited for records.
            if self.printed == printed_before && !is_idle {
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        Ok(())
    }

    /// Fetches, prints and accepts. Returns whether the leader responded that it has no records.
    fn poll(&mut self, leader: BrokerId, partitions: &LedPartitions, wait: Duration) -> anyhow::Result<bool> {
        // A fetch uses up a delivery of each record, and the group drops a record after its last delivery.
        let output = self.runtime.block_on(output_state());
        ensure!(
            output != OutputState::Closed,
            "standard output was closed after {} records, which count as accepted even if they were not read: \
             use --count to take only a few",
            self.printed
        );
        if output == OutputState::Full {
            self.fetch_records = 1;
            return Ok(false);
        }
        let max_records = (self.limit - self.printed).min(self.fetch_records) as i32;
        let fetched = self
            .runtime
            .block_on(self.consumer.fetch(leader, partitions, max_records, wait));
        let Some(acquired) = self.unless_retriable(fetched)? else {
            return Ok(false);
        };
        if acquired.is_empty() {
            return Ok(true);
        }
        let began = Instant::now();
        acquired
            .iter()
            .try_for_each(|batches| self.print(batches).with_context(|| batches.partition.to_string()))
            .and_then(|()| self.printing.flush())
            .context(
                "a delivery failed, and the group drops a record after share.delivery.count.limit deliveries",
            )?;
        let was_slow = began.elapsed() > SLOW_PRINTING;
        if let Err(error) = self.runtime.block_on(self.consumer.accept(leader, &acquired)) {
            eprint_line!("ottla: printed records may be delivered again: {error}");
        }
        self.fetch_records = if was_slow {
            1
        } else {
            next_fetch_records(self.fetch_records, std::io::stdout())
        };
        Ok(false)
    }

    /// Reports a retriable error, and turns it into `None`.
    fn unless_retriable<T>(&mut self, result: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
        match result {
            Err(error) if error.is_retriable() => {
                let limiter = self.log_limiter.entry(error.to_string()).or_default();
                if limiter.may_log().is_some() {
                    eprint_line!("ottla: {error}; retrying");
                }
                Ok(None)
            }
            other => other.map(Some),
        }
    }

    fn print(&mut self, acquired: &AcquiredBatches) -> anyhow::Result<()> {
        for batch in BatchIterator::new(acquired.batches.clone()) {
            let (header, batch) = batch?;
            verify_crc(&batch)?;
            if header.is_control() {
                continue;
            }
            let input = open(
                header.compression()?,
                batch.slice(HEADER_LEN..),
                DecompressionLimits::STORED,
            )?;
            let mut records = RecordIterator::keeping(input, &header, RequiredOffsetDeltaOrder::Ascending);
            while let Some(record) = records.next_record()? {
                let offset = header
                    .base_offset
                    .0
                    .saturating_add(i64::from(record.offset_delta));
                if !acquired.offsets.iter().any(|range| range.contains(&offset)) {
                    continue;
                }
                let bytes = records.record();
                let mut headers = OwnedHeaders::new();
                for (key, value) in record.headers(bytes) {
                    let key = String::from_utf8_lossy(key);
                    headers = headers.insert(Header { key: &key, value });
                }
                let timestamp = match header.timestamp_type() {
                    TimestampType::CreateTime => Timestamp::CreateTime(record.timestamp),
                    TimestampType::LogAppendTime => Timestamp::LogAppendTime(header.max_timestamp),
                };
                let message = OwnedMessage::new(
                    record.value.map(|range| range.of(bytes).to_vec()),
                    record.key.map(|range| range.of(bytes).to_vec()),
                    acquired.partition.topic.to_string(),
                    timestamp,
                    acquired.partition.partition.0,
                    offset,
                    (record.header_count() > 0).then_some(headers),
                );
                let decoded = self
                    .decoder
                    .as_mut()
                    .map(|decoder| decoder.decode(&message))
                    .transpose()?;
                self.printing.print(&message, &decoded.unwrap_or_default())?;
                self.printed += 1;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn an_idle_member_fetches_rarely_and_a_busy_one_waits_briefly() {
        let millis = |was_idle| [1, 2, 3, 20].map(|leaders| fetch_wait(leaders, was_idle).as_millis());
        assert_eq!([millis(true), millis(false)], [[250, 250, 125, 50], [50; 4]]);
    }

    #[test]
    fn fetches_grow_only_while_the_pipe_is_drained() {
        let (_reader, mut pipe) = std::io::pipe().expect("a pipe");
        assert_eq!(
            [1, 256, 500].map(|records| next_fetch_records(records, &pipe)),
            [2, 500, 500]
        );
        pipe.write_all(b"unread").expect("the pipe has room");
        assert_eq!(
            [1, 500].map(|records| next_fetch_records(records, &pipe)),
            [1, 250]
        );
    }
}
