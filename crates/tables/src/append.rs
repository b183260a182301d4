//! Reads the records that a table lacks, and uploads them as data files.
//!
//! Nothing is buffered between two commits, because the log already holds the records. So a broker's memory depends on the
//! number of concurrent passes, and not on the number of tables.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use metadata::Topic;
use metadata::configs::TableMode;
use protocol::batch::{BatchHeader, HEADER_LEN, TimestampType};
use protocol::records::{DecompressionLimits, RecordIterator, RequiredOffsetDeltaOrder, open};
use protocol::{ErrorCode, Offset, PartitionIndex, TopicPartition};
use schemas::SchemaSource;
use schemas::payload::SchemaIdentifier;
use schemas::tasks::TaskRunner;
use tokio::time::Instant;

use crate::data::{DataFile, FileBuilder, MAX_HEADERS, SchemaLookup, SourceRecord, ValueFormat};
use crate::directory::TableDirectory;
use crate::host::{PartitionRead, ReadBatch, TableHost, compute};
use crate::plan::COMMIT_BYTES;
use crate::progress::{Position, Progress};
use crate::version::{TableChange, TableVersion};

/// The most records, and about the most bytes, that are converted together.
const GROUP: (usize, u64) = (4096, 1 << 20);
/// The size of the decompressed records after which the rest of a read is left for the next one.
const READ_BYTES: u64 = 16 << 20;
/// The time after which a pass commits what it has, so that other tables get their turn.
const PASS_TIME: Duration = Duration::from_secs(20);
/// What a record counts as besides its contents.
const RECORD_OVERHEAD_BYTES: u64 = 16;

/// The result of one pass over a topic's partitions.
#[derive(Debug, Default)]
pub(crate) struct Pass {
    pub(crate) change: TableChange,
    /// The size of the records that were read.
    pub(crate) bytes: u64,
    /// The number of offsets that were read.
    pub(crate) offsets: u64,
    /// Whether it has ended before the end of the topic because of its size or its time.
    pub(crate) has_more: bool,
    /// Why a partition could not be read. The others are committed without it.
    pub(crate) error: Option<String>,
}

struct NoSchemas;

impl SchemaLookup for NoSchemas {
    fn source(&self, _: Option<SchemaIdentifier>) -> Result<(i32, SchemaSource), String> {
        Err("the table's mode uses no schemas".to_owned())
    }

    fn other_avro_ids(&self) -> Vec<i32> {
        Vec::new()
    }
}

/// Turns batches into rows. It moves to the host's thread for each read.
struct BatchConverter {
    builder: FileBuilder,
    format: ValueFormat,
    schemas: Arc<dyn SchemaLookup + Send + Sync>,
    group: Vec<SourceRecord>,
    group_bytes: u64,
    /// The size of all records so far.
    bytes: u64,
    finished: Vec<DataFile>,
    /// The offsets in batches that have the right checksum and yet cannot be parsed. No consumer can read them.
    unreadable: Vec<Range<i64>>,
}

impl BatchConverter {
    /// Converts the records from `position` on, and returns the position after them.
    fn convert(
        &mut self,
        partition: i32,
        mut position: Position,
        batches: Vec<ReadBatch>,
        runner: &dyn TaskRunner,
    ) -> Result<Position, String> {
        let limit = self.bytes + READ_BYTES;
        for ReadBatch { header, bytes } in batches {
            let mut next = position.next.max(header.base_offset.get());
            if let Some(batch) = bytes.filter(|_| header.record_count > 0)
                && !self.convert_batch(partition, &header, &batch, &mut next, runner)?
            {
                self.unreadable.push(next..header.next_offset().get());
            }
            position = position.after(&header);
            if self.bytes >= limit {
                break;
            }
        }
        self.flush(runner)?;
        Ok(position)
    }

    /// Converts a batch's records from `next` on, and advances it. Returns `false` if the rest cannot be parsed.
    fn convert_batch(
        &mut self,
        partition: i32,
        header: &BatchHeader,
        batch: &Bytes,
        next: &mut i64,
        runner: &dyn TaskRunner,
    ) -> Result<bool, String> {
        let Ok(compression) = header.compression() else {
            return Ok(false);
        };
        let opened = open(
            compression,
            batch.slice(HEADER_LEN..),
            DecompressionLimits::STORED,
        );
        let opened = opened.map_err(|error| format!("cannot decompress a batch: {error}"))?;
        let mut records = RecordIterator::keeping(opened, header, RequiredOffsetDeltaOrder::Ascending);
        loop {
            let view = match records.next_record() {
                Ok(Some(view)) => view,
                ended => return Ok(ended.is_ok() || *next >= header.next_offset().get()),
            };
            let offset = header.base_offset.get() + i64::from(view.offset_delta);
            if offset < *next {
                continue;
            }
            *next = offset + 1;
            let record = Bytes::copy_from_slice(records.record());
            let timestamp = match header.timestamp_type() {
                TimestampType::CreateTime => view.timestamp,
                TimestampType::LogAppendTime => header.max_timestamp,
            };
            let part = |bytes: &[u8]| record.slice_ref(bytes);
            let has_too_many_headers = view.header_count() > MAX_HEADERS;
            let headers = (!has_too_many_headers)
                .then(|| view.headers(&record))
                .into_iter()
                .flatten();
            self.group.push(SourceRecord {
                partition,
                offset,
                timestamp_ms: Some(timestamp).filter(|&ms| ms != -1),
                key: view.key.map(|key| part(key.of(&record))),
                value: view.value.map(|value| part(value.of(&record))),
                headers: headers.map(|(key, value)| (part(key), value.map(part))).collect(),
                has_too_many_headers,
            });
            let bytes = record.len() as u64 + RECORD_OVERHEAD_BYTES * (1 + view.header_count() as u64);
            (self.bytes, self.group_bytes) = (self.bytes + bytes, self.group_bytes + bytes);
            if self.group.len() >= GROUP.0 || self.group_bytes >= GROUP.1 {
                self.flush(runner)?;
            }
        }
    }

    fn flush(&mut self, runner: &dyn TaskRunner) -> Result<(), String> {
        if !self.group.is_empty() {
            let finished = self
                .builder
                .append(&self.group, self.format, &*self.schemas, runner);
            self.finished.extend(finished.map_err(|error| error.0)?);
        }
        self.group.clear();
        self.group_bytes = 0;
        Ok(())
    }
}

/// Reads a partition's next batches below `log.end`. There are none if the reader must stop or its position has jumped.
async fn read(
    directory: TableDirectory<'_>,
    progress: &mut Progress,
    partition: i32,
    log: &mut Range<i64>,
) -> Result<Vec<ReadBatch>, ErrorCode> {
    let (host, position) = (directory.host, progress.position(partition, log.start));
    let tp = TopicPartition::new(directory.topic, PartitionIndex(partition));
    if position.next < log.start {
        progress.jump(partition, position.next, log.start, host.cluster_ms());
        return Ok(Vec::new());
    }
    let resume_at = match host.read(tp, Offset(position.next), position.last_epoch()).await {
        Ok(PartitionRead::Batches(mut batches)) => {
            // A later record may have a schema that was registered after the pass began.
            batches.retain(|batch| batch.header.base_offset.get() < log.end);
            if batches
                .last()
                .is_none_or(|last| last.header.next_offset().get() <= position.next)
            {
                // The rest is not visible yet, as in a topic with a delivery delay.
                log.end = position.next;
                batches.clear();
            }
            return Ok(batches);
        }
        Ok(PartitionRead::Diverged(epoch, end)) => position.divergence(epoch, end),
        Err(ErrorCode::OffsetOutOfRange) if position.next > log.end => log.end,
        Err(code) => return Err(code),
    };
    progress.jump(partition, position.next, resume_at, host.cluster_ms());
    Ok(Vec::new())
}

/// How a pass reads values, and with which schemas.
type Values = (ValueFormat, Arc<dyn SchemaLookup + Send + Sync>);

/// Returns how to read the values of the records in `logs`.
pub(crate) async fn value_format(
    host: &dyn TableHost,
    topic: &Topic,
    mode: TableMode,
    logs: &[(i32, Range<i64>)],
) -> Result<Values, String> {
    Ok(match mode {
        // An empty topic may get its schema later.
        _ if logs.iter().all(|(_, log)| log.is_empty()) => (ValueFormat::Raw, Arc::new(NoSchemas) as _),
        TableMode::ValueSchemaIdPrefix => (ValueFormat::SchemaId, host.schemas(&topic.name, false).await?),
        TableMode::ValueSchemaLatest => (ValueFormat::LatestSchema, host.schemas(&topic.name, true).await?),
        TableMode::KeyValue | TableMode::Disabled => (ValueFormat::Raw, Arc::new(NoSchemas) as _),
    })
}

/// Reads the partitions in turns, up to the ends in `logs`. It lowers an end if the records before it are not visible yet.
pub(crate) async fn run(
    directory: TableDirectory<'_>,
    (format, schemas): Values,
    base: &TableVersion,
    logs: &mut [(i32, Range<i64>)],
) -> Result<Pass, String> {
    let (host, began, mut progress) = (directory.host, Instant::now(), base.progress.clone());
    let mut converter = BatchConverter {
        builder: FileBuilder::new(base.schema.clone()),
        format,
        schemas,
        group: Vec::new(),
        group_bytes: 0,
        bytes: 0,
        finished: Vec::new(),
        unreadable: Vec::new(),
    };
    // Fixing every partition's start now lets a later pass notice records that retention has deleted meanwhile.
    for (partition, log) in &*logs {
        progress.advance(*partition, progress.position(*partition, log.start));
    }
    let (mut pass, mut waiting) = (Pass::default(), logs.iter_mut().collect::<VecDeque<_>>());
    // A pass may be too short for a turn of each partition.
    waiting.rotate_left(rand::random_range(0..=waiting.len()));
    while let Some(turn) = waiting.pop_front() {
        let (partition, log) = (turn.0, &mut turn.1);
        let position = progress.position(partition, log.start);
        if position.next == log.end {
            continue;
        }
        pass.has_more = converter.bytes >= COMMIT_BYTES || began.elapsed() >= PASS_TIME;
        if pass.has_more {
            break;
        }
        match read(directory, &mut progress, partition, log).await {
            Ok(batches) if batches.is_empty() => {}
            Ok(batches) => {
                let reached;
                (converter, reached) = compute(host, move |runner| {
                    let reached = converter.convert(partition, position, batches, runner)?;
                    Ok((converter, reached))
                })
                .await?;
                progress.advance(partition, reached);
                log.end = log.end.max(reached.next);
                pass.offsets += reached.next.abs_diff(position.next);
            }
            Err(code) => {
                pass.error = Some(format!(
                    "cannot read partition {partition} at offset {}: {code}. `ottla doctor` shows the partition's problems",
                    position.next
                ));
                continue;
            }
        }
        for offsets in converter.unreadable.drain(..) {
            progress.add_difference(partition, offsets.start, offsets.end, host.cluster_ms());
        }
        for file in std::mem::take(&mut converter.finished) {
            pass.change.added.push(directory.upload(file).await?);
        }
        waiting.push_back(turn);
    }
    if let (rows, Some(error)) = converter.builder.error_rows() {
        progress.add_error_rows(rows, error, host.cluster_ms());
    }
    pass.bytes = converter.bytes;
    if pass.bytes > 0 {
        let builder = converter.builder;
        let (schema, last) = compute(host, move |_| builder.finish().map_err(|error| error.0)).await?;
        pass.change.schema = Some(schema);
        if let Some(file) = last {
            pass.change.added.push(directory.upload(file).await?);
        }
    }
    pass.change.progress = Some(progress).filter(|progress| *progress != base.progress);
    Ok(pass)
}
