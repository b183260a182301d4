//! Reads the records that a table lacks, and uploads them as data files.
//!
//! Nothing is buffered between two commits, because the log already holds the records. So a broker's memory depends on the
//! number of concurrent passes, and not on the number of tables.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use metadata::Topic;
use metadata::configs::{TableMode, TableSettings, TopicSettings, protobuf_schemas, table_protobuf_name};
use metadata::tiering::ErasedOffsets;
use protocol::batch::{BatchHeader, HEADER_LEN, TimestampType};
use protocol::features::SAFE_DEFAULTS;
use protocol::grpc::v1::TableNoticeKind;
use protocol::records::{DecompressionLimits, RecordIterator, RequiredOffsetDeltaOrder, open};
use protocol::{ErrorCode, Offset, PartitionIndex, TopicPartition};
use schemas::SchemaSource;
use schemas::payload::{RecordPart, SchemaIdentifier};
use schemas::rows::Mapping;
use schemas::tasks::TaskRunner;
use tokio::time::Instant;

use crate::data::{
    DataError, DataFile, FileBuilder, FileSplit, MAX_HEADERS, SchemaLookup, SourceRecord, ValueFormat,
};
use crate::directory::TableDirectory;
use crate::host::{PartitionRead, ReadBatch, TableHost, compute};
use crate::latest::PassKeys;
use crate::mirrored::{self, ReadVerdict};
use crate::plan::COMMIT_BYTES;
use crate::progress::{Position, Progress};
use crate::version::{Layout, TableChange, TableVersion};

/// The most records, and about the most bytes, that are converted together.
const GROUP: (usize, u64) = (4096, 1 << 20);
/// The size of the decompressed records after which the rest of a read is left for the next one.
const READ_BYTES: u64 = 16 << 20;
/// The time after which a pass commits what it has, so that other tables get their turn.
const PASS_TIME: Duration = Duration::from_secs(20);
/// The size of the allocations that the copies of small records share.
const COPY_BYTES: usize = 64 << 10;
/// What a record counts as besides its contents.
const RECORD_OVERHEAD_BYTES: u64 = 16;

/// The result of one pass over a topic's partitions.
#[derive(Debug, Default)]
pub(crate) struct Pass {
    pub(crate) change: TableChange,
    /// For a table of the latest rows.
    pub(crate) keys: Option<PassKeys>,
    /// The size of the records that were read.
    pub(crate) bytes: u64,
    /// The number of offsets that were read.
    pub(crate) offsets: u64,
    /// Whether it has ended before the end of the topic because of its size or its time.
    pub(crate) has_more: bool,
    /// Why a partition could not be read. The others are committed without it.
    pub(crate) error: Option<String>,
}

/// Stands in for the registry, with the reason if that is unavailable. Only a key that seems to name a schema waits for it.
struct NoSchemas(Option<String>);

impl SchemaLookup for NoSchemas {
    fn source(&self, _: RecordPart, _: Option<SchemaIdentifier>) -> Result<(i32, SchemaSource), String> {
        Err("the table's mode uses no schemas".to_owned())
    }

    fn is_key_schema(&self, id: SchemaIdentifier) -> Result<bool, DataError> {
        match &self.0 {
            Some(reason) if id != SchemaIdentifier::Id(0) => Err(DataError(reason.clone())),
            _ => Ok(false),
        }
    }

    fn other_avro_ids(&self) -> Vec<i32> {
        Vec::new()
    }
}

/// Turns batches into rows. It moves to the host's thread for each read.
struct BatchConverter {
    builder: FileBuilder,
    keys: Option<PassKeys>,
    format: ValueFormat,
    schemas: Arc<dyn SchemaLookup + Send + Sync>,
    /// Older records are past the table's retention, and get no row.
    expired_before_ms: i64,
    /// Whether one of them has a timestamp in 1970, as when its producer sends seconds.
    has_skipped_1970: bool,
    copies: BytesMut,
    group: Vec<SourceRecord>,
    group_bytes: u64,
    /// The size of all records so far.
    bytes: u64,
    finished: Vec<DataFile>,
    /// The offsets in batches that have the right checksum and yet cannot be parsed. No consumer can read them.
    unreadable: Vec<Range<i64>>,
    /// The records of the current partition whose rows were erased.
    erased: ErasedOffsets,
    /// For each partition, the offsets from the first to the last batch that compaction has changed or removed.
    compacted: BTreeMap<i32, Range<i64>>,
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
            let end = header.next_offset().get();
            if i64::from(header.record_count) < end - position.next {
                self.compacted.entry(partition).or_insert(position.next..end).end = end;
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
            let timestamp = match header.timestamp_type() {
                TimestampType::CreateTime => view.timestamp,
                TimestampType::LogAppendTime => header.max_timestamp,
            };
            let timestamp_ms = Some(timestamp).filter(|&ms| ms != -1);
            let bytes =
                records.record().len() as u64 + RECORD_OVERHEAD_BYTES * (1 + view.header_count() as u64);
            self.bytes += bytes;
            if timestamp_ms.is_some_and(|ms| ms < self.expired_before_ms) {
                self.has_skipped_1970 |= (0..365 * 86_400_000).contains(&timestamp);
                continue;
            }
            // Among the latest rows, an erased record must still replace its key's earlier rows, as a tombstone does.
            let is_erased = self.erased.contains(offset, header.leader_epoch);
            if is_erased && self.keys.is_none() {
                continue;
            }
            self.copies.extend_from_slice(records.record());
            let record = self.copies.split().freeze();
            let part = |bytes: &[u8]| record.slice_ref(bytes);
            let has_too_many_headers = view.header_count() > MAX_HEADERS;
            let headers = (!has_too_many_headers)
                .then(|| view.headers(&record))
                .into_iter()
                .flatten();
            self.group.push(SourceRecord {
                partition,
                offset,
                timestamp_ms,
                key: view.key.map(|key| part(key.of(&record))),
                value: view
                    .value
                    .filter(|_| !is_erased)
                    .map(|value| part(value.of(&record))),
                headers: headers.map(|(key, value)| (part(key), value.map(part))).collect(),
                has_too_many_headers,
            });
            self.group_bytes += bytes;
            if self.group.len() >= GROUP.0 || self.group_bytes >= GROUP.1 {
                self.flush(runner)?;
            }
        }
    }

    fn flush(&mut self, runner: &dyn TaskRunner) -> Result<(), String> {
        if let Some(keys) = &mut self.keys {
            keys.add_records(&mut self.group, &*self.schemas)
                .map_err(|error| error.0)?;
        }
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
    layout: Layout,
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
    let answer = host.read(tp, Offset(position.next), position.last_epoch()).await;
    let image = host.image();
    let must_wait = match mirrored::follow_truncation(&image, tp, layout, progress, host.cluster_ms()) {
        ReadVerdict::Repeat => return Ok(Vec::new()),
        ReadVerdict::Wait => true,
        ReadVerdict::Valid if image.mirrors.unpromoted(tp.topic_id).is_none() => false,
        ReadVerdict::Valid => match answer {
            Ok(PartitionRead::Diverged(_, end)) => !mirrored::has_diverged(host, tp, position, end).await,
            Err(ErrorCode::OffsetOutOfRange) => true,
            _ => false,
        },
    };
    if must_wait {
        log.end = position.next;
        return Ok(Vec::new());
    }
    let resume_at = match answer {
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
    if resume_at < position.next {
        mirrored::restore_replaced_rows(&image, tp, layout, progress);
    }
    Ok(Vec::new())
}

/// How a pass turns records into rows.
pub(crate) struct PassOptions {
    format: ValueFormat,
    schemas: Arc<dyn SchemaLookup + Send + Sync>,
    /// The message of Protobuf values without a schema id.
    message: Option<String>,
    /// The timestamps within the table's retention, up to now.
    retained_ms: Option<Range<i64>>,
}

/// Returns how to convert the records in `logs`.
pub(crate) async fn options(
    host: &dyn TableHost,
    topic: &Topic,
    settings: &TableSettings,
    base: &TableVersion,
    logs: &[(i32, Range<i64>)],
) -> Result<PassOptions, String> {
    let is_corrected = base.schema.mapping() >= Mapping::V2;
    let format = match settings.mode {
        TableMode::ValueSchemaIdPrefix => ValueFormat::SchemaId,
        TableMode::ValueSchemaLatest => ValueFormat::LatestSchema,
        TableMode::Json => ValueFormat::Json,
        TableMode::KeyValue | TableMode::Disabled => ValueFormat::Raw,
    };
    let schemas: Arc<dyn SchemaLookup + Send + Sync> = match format {
        // An empty topic may get its schema later.
        _ if logs.iter().all(|(_, log)| log.is_empty()) => Arc::new(NoSchemas(None)),
        ValueFormat::SchemaId => host.schemas(&topic.name, false).await?,
        ValueFormat::LatestSchema => host.schemas(&topic.name, true).await?,
        _ if is_corrected => match host.schemas(&topic.name, false).await {
            Ok(schemas) => schemas,
            Err(reason) => Arc::new(NoSchemas(Some(reason))),
        },
        _ => Arc::new(NoSchemas(None)),
    };
    // A table of mapping 1 has always ignored this key, and must keep its message.
    let [_, named] = protobuf_schemas(&host.image(), &topic.name);
    let named =
        named.filter(|named| is_corrected && named.subject == RecordPart::Value.subject(topic.name.as_str()));
    let retention_ms = settings.retention_ms.filter(|_| base.layout != Layout::Latest);
    Ok(PassOptions {
        format,
        schemas,
        message: table_protobuf_name(&host.image(), &topic.name).or_else(|| named?.message_name),
        retained_ms: host
            .expiry_ms()
            .zip(retention_ms)
            .map(|(now, ms)| now.saturating_sub(ms)..now),
    })
}

/// Records the missing offsets that may have been gone before the table began: those before a partition's first reading, and the
/// `compacted` ones. They are a difference after a released hold, and so are compacted ones beyond the backlog that `start` knows.
/// Returns the partitions for which it assumes that there is no release.
fn report_missing(
    directory: TableDirectory<'_>,
    (base, start): (&TableVersion, &Progress),
    logs: &[(i32, Range<i64>)],
    compacted: &BTreeMap<i32, Range<i64>>,
    progress: &mut Progress,
) -> Vec<i32> {
    let (image, now_ms, mut unreported) = (directory.host.image(), directory.host.cluster_ms(), Vec::new());
    // A mirror may have got its gaps from the source.
    let compacts_itself = image.topics.get(&directory.topic).is_some_and(|topic| {
        let settings = TopicSettings::resolve(&image, &topic.name, directory.host.node());
        settings.cleanup_policy.compact && image.mirrors.unpromoted(topic.id).is_none()
    });
    let reports_compaction = compacts_itself && image.metadata_version() >= SAFE_DEFAULTS;
    for &(partition, ref log) in logs {
        let first_offset = Some(log.start).filter(|&start| start > 0 && !base.progress.has_seen(partition));
        // The latest rows are those that compaction leaves, and missed tombstones have a notice of their own.
        let compacted = compacted
            .get(&partition)
            .filter(|_| base.layout != Layout::Latest);
        let tp = TopicPartition::new(directory.topic, PartitionIndex(partition));
        let Some(hold) = image.tiering.released_hold(tp) else {
            unreported.extend((first_offset.is_some() || compacted.is_some()).then_some(partition));
            // Compaction does not wait while the mode is `disabled`.
            let later = compacted.map(|offsets| offsets.start.max(start.backlog_end(partition))..offsets.end);
            if let Some(offsets) = later.filter(|offsets| reports_compaction && !offsets.is_empty()) {
                progress.add_compacted(partition, offsets, now_ms);
            }
            continue;
        };
        if let Some(first) = first_offset.filter(|&first| first > hold.released_start) {
            progress.add_difference(partition, hold.released_start, first, now_ms);
        }
        if let Some(offsets) = compacted {
            progress.add_compacted(partition, offsets.clone(), now_ms);
        }
    }
    unreported
}

/// Reads the partitions in turns, up to the ends in `logs`. It lowers an end if the records before it are not visible yet.
pub(crate) async fn run(
    directory: TableDirectory<'_>,
    PassOptions {
        format,
        schemas,
        message,
        retained_ms,
    }: PassOptions,
    base: &TableVersion,
    logs: &mut [(i32, Range<i64>)],
) -> Result<Pass, String> {
    let (host, began, mut progress) = (directory.host, Instant::now(), base.progress.clone());
    let expired_before_ms = retained_ms.as_ref().map_or(i64::MIN, |retained| retained.start);
    let split = match base.layout {
        Layout::Daily => FileSplit::ByDay { retained_ms },
        Layout::Unpartitioned | Layout::Latest => FileSplit::None,
    };
    let mut converter = BatchConverter {
        builder: FileBuilder::new(base.schema.clone())
            .with_split(split)
            .with_message(message),
        format,
        schemas,
        expired_before_ms,
        has_skipped_1970: false,
        copies: BytesMut::with_capacity(COPY_BYTES),
        keys: (base.layout == Layout::Latest).then(PassKeys::default),
        group: Vec::new(),
        group_bytes: 0,
        bytes: 0,
        finished: Vec::new(),
        unreadable: Vec::new(),
        erased: ErasedOffsets::default(),
        compacted: BTreeMap::new(),
    };
    // Fixing every partition's start now lets a later pass notice records that retention has deleted meanwhile.
    for (partition, log) in &*logs {
        let tp = TopicPartition::new(directory.topic, PartitionIndex(*partition));
        mirrored::begin_pass(&host.image(), tp, base.layout, &mut progress, host.cluster_ms());
        if !base.progress.has_seen(*partition) {
            progress.see_backlog(*partition, log.end);
        }
        progress.advance(*partition, progress.position(*partition, log.start));
    }
    let start = progress.clone();
    let (mut pass, mut waiting) = (Pass::default(), logs.iter_mut().collect::<VecDeque<_>>());
    // A pass may be too short for a turn of each partition.
    waiting.rotate_left(rand::random_range(0..=waiting.len()));
    while let Some(turn) = waiting.pop_front() {
        let (partition, log) = (turn.0, &mut turn.1);
        let position = progress.position(partition, log.start);
        if position.next == log.end {
            continue;
        }
        pass.has_more = converter.bytes >= COMMIT_BYTES
            || began.elapsed() >= PASS_TIME
            || converter.keys.as_ref().is_some_and(PassKeys::is_full);
        if pass.has_more {
            break;
        }
        match read(directory, base.layout, &mut progress, partition, log).await {
            Ok(batches) if batches.is_empty() => {}
            Ok(batches) => {
                let tp = TopicPartition::new(directory.topic, PartitionIndex(partition));
                let erased = host.image().tiering.table_erasures.get(&tp).cloned();
                converter.erased = erased.unwrap_or_default();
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
    if let (rows, Some(last)) = converter.builder.error_rows() {
        progress.add_error_rows(rows, last, host.cluster_ms());
    }
    if converter.has_skipped_1970 {
        let reason =
            "records with a timestamp in 1970, perhaps in seconds, are past the retention and get no rows";
        progress.add_notice(
            TableNoticeKind::NullColumn,
            "kafka_timestamp",
            reason,
            host.cluster_ms(),
        );
    }
    for notice in converter.builder.notices() {
        progress.add_notice(notice.kind, &notice.column, &notice.reason, host.cluster_ms());
    }
    pass.change.unreported_partitions = report_missing(
        directory,
        (base, &start),
        logs,
        &converter.compacted,
        &mut progress,
    );
    (pass.bytes, pass.keys) = (converter.bytes, converter.keys);
    if let Some(keys) = &mut pass.keys {
        keys.has_gaps = !converter.compacted.is_empty();
    }
    if pass.bytes > 0 {
        let builder = converter.builder;
        let (schema, last) = compute(host, move |_| builder.finish().map_err(|error| error.0)).await?;
        pass.change.schema = Some(schema);
        for file in last {
            pass.change.added.push(directory.upload(file).await?);
        }
    }
    pass.change.progress = Some(progress).filter(|progress| *progress != base.progress);
    Ok(pass)
}
