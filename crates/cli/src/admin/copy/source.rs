//! Reads the selected records of the source, and turns them into those of the copy.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use protocol::grpc::v1::{FetchedRecord, FindProgress, FindRequest, FoundRecord, SearchRange};
use protocol::wall_ms;

use super::checkpoint::Checkpoint;
use super::chunk::Chunk;
use super::partitioning::{self, Routing};
use super::schemas::SchemaCopier;
use super::{Job, Window};
use crate::admin::find::Matches;
use crate::admin::{timestamp, units};
use crate::printable::eprint_line;

/// A chunk ends after this time, so that a selection with few matches stores and shows its progress too.
const CHUNK_TIME: Duration = Duration::from_secs(1);
/// How long the transactions that are open at the start are waited for, and the delay between the checks.
const TRANSACTION_WAIT: (Duration, Duration) = (Duration::from_secs(5), Duration::from_millis(100));

/// Waits a little until everything that the source has now can be read. Otherwise says what the copy will lack, because an
/// open transaction also holds back the committed records after it.
pub(super) async fn wait_for_held_records(job: &Job<'_>) -> anyhow::Result<Option<String>> {
    let (source, began) = (job.source, Instant::now());
    let (ends, partitions) = (
        job.from.end_offsets(source).await?,
        job.args.selected_partitions(source)?,
    );
    loop {
        let readable = job.from.readable_ends(source).await?;
        let held = partitions
            .iter()
            .map(|&index| (ends[index as usize] - readable[index as usize]).max(0));
        let held = held.sum::<i64>().unsigned_abs();
        if held == 0 {
            return Ok(None);
        }
        if began.elapsed() >= TRANSACTION_WAIT.0 {
            return Ok(Some(format!(
                "the copy is not complete: an open transaction or a delivery delay has held back {} offsets of {}. Repeat the \
                 command when it has ended; `ottla transactions list` shows the open ones",
                units::count(held),
                source.name
            )));
        }
        tokio::time::sleep(TRANSACTION_WAIT.1).await;
    }
}

/// Checks that the source still has everything after the checkpoint, and takes in partitions that were added to it.
pub(super) async fn check_continuity(job: &Job<'_>, checkpoint: &mut Checkpoint) -> anyhow::Result<()> {
    let (source, name) = (job.source, &job.source.name);
    if checkpoint.next.len() < source.partitions {
        ensure!(
            !checkpoint.routing.keeps_partitions,
            "{name} has more partitions than when the copy began, so its keys have moved; copy to a new topic"
        );
        checkpoint.next.resize(source.partitions, 0);
    }
    let chosen = partitioning::chosen_hash(job.args).map(i32::from);
    checkpoint.routing.hash = checkpoint.routing.hash.or(chosen);
    ensure!(
        chosen.is_none() || chosen == checkpoint.routing.hash,
        "the copy began with another --partitioner: remove that option, or copy to a new topic"
    );
    let (starts, ends) = (
        job.from.start_offsets(source).await?,
        job.from.end_offsets(source).await?,
    );
    let mut gaps = Vec::new();
    for partition in job.args.selected_partitions(source)? {
        let index = partition as usize;
        let (next, start) = (checkpoint.next[index], starts[index]);
        let until = next + checkpoint.pending.get(index).copied().unwrap_or(0);
        ensure!(
            until <= ends[index],
            "{name}-{partition} has lost records that were already copied, and ends at offset {}; copy to a new topic",
            ends[index]
        );
        // Until something is copied, the copy may begin wherever the source does.
        if next < start && checkpoint.producer.is_some() {
            gaps.push(format!(
                "offsets {next} to {} of {name}-{partition} were deleted before they were copied",
                start - 1
            ));
        }
        checkpoint.next[index] = next.max(start);
        if let Some(pending) = checkpoint.pending.get_mut(index) {
            *pending = (until - next.max(start)).max(0);
        }
    }
    let age_ms = wall_ms() - checkpoint.caught_up_ms;
    if source.setting("cleanup.policy").contains("compact")
        && checkpoint.producer.is_some()
        && source
            .limit("delete.retention.ms")
            .is_some_and(|lifetime| age_ms > lifetime)
    {
        gaps.push(format!(
            "{name} may have dropped tombstones that were not copied: the copy is {} behind, which exceeds delete.retention.ms",
            units::duration(age_ms as f64 / 1000.0)
        ));
    }
    if let Some(gap) = gaps.first().filter(|_| !job.args.accept_gaps) {
        bail!("{gap}. Copy to a new topic, or pass --accept-gaps to continue without them");
    }
    for gap in gaps {
        eprint_line!("ottla: warning: {gap}");
    }
    Ok(())
}

pub(super) struct RecordSource<'a> {
    job: &'a Job<'a>,
    window: Window,
    routing: Routing,
    schemas: SchemaCopier<'a>,
    /// The destination would delete a record from before this time sooner than the source does.
    expired_before_ms: i64,
}

impl<'a> RecordSource<'a> {
    pub(super) async fn new(
        job: &'a Job<'a>,
        checkpoint: &Checkpoint,
        schemas: SchemaCopier<'a>,
    ) -> anyhow::Result<Self> {
        let deletes = job.source.setting("cleanup.policy").contains("delete");
        let of_source = job
            .source
            .limit("retention.ms")
            .filter(|_| deletes)
            .unwrap_or(i64::MAX);
        let shorter = job
            .to
            .destination(job.destination, false)
            .await?
            .retention_ms
            .filter(|&ms| ms < of_source);
        Ok(Self {
            job,
            window: checkpoint.window,
            routing: checkpoint.routing,
            schemas,
            expired_before_ms: shorter.map_or(0, |retention_ms| wall_ms().saturating_sub(retention_ms)),
        })
    }

    pub(super) fn registered_schemas(&self) -> usize {
        self.schemas.registered
    }

    /// Begins to read the selected records in these ranges.
    pub(super) async fn find(&self, ranges: Vec<SearchRange>) -> anyhow::Result<Matches<'a>> {
        let request = FindRequest {
            filter: self.job.args.selection.filter.clone().unwrap_or_default(),
            from_timestamp_ms: self.window.0,
            until_timestamp_ms: self.window.1,
            ..self.job.source.request(ranges)
        };
        self.job.from.find(request).await
    }

    /// Returns the record's partition in the copy, and the record as the copy has it.
    pub(super) async fn convert(&mut self, found: FoundRecord) -> anyhow::Result<(i32, FetchedRecord)> {
        let mut record = found.record.context("the broker has sent an empty match")?;
        let has_new_key = self.schemas.rewrite(found.partition, &mut record).await?;
        if self.job.args.new_timestamps {
            record.timestamp_ms = wall_ms();
        }
        let partitions = self.job.destination.partitions;
        Ok((
            self.routing
                .partition(found.partition, record.key.as_deref(), has_new_key, partitions)?,
            record,
        ))
    }

    fn check_age(&self, record: &FetchedRecord) -> anyhow::Result<()> {
        ensure!(
            !(0..self.expired_before_ms).contains(&record.timestamp_ms),
            "the retention of {} would delete a record of {} at once: raise its retention.ms, or pass --since or --new-timestamps",
            self.job.destination.name,
            timestamp::format(record.timestamp_ms)
        );
        Ok(())
    }
}

/// The next records of a search, which must not leave anything out.
pub(super) async fn next_records(matches: &mut Matches<'_>) -> anyhow::Result<Option<Vec<FoundRecord>>> {
    let response = matches.next().await?;
    if let Some(omission) = matches.progress().omissions.first() {
        bail!("{omission}");
    }
    Ok(response.map(|response| response.records))
}

/// Cuts the source's timeline into chunks.
pub(super) struct ChunkReader<'a, 'r> {
    records: &'r mut RecordSource<'a>,
    matches: Matches<'a>,
    /// The rest of the last response.
    waiting: VecDeque<FoundRecord>,
    /// The record that is in no chunk yet, with its source and destination partitions.
    converted: Option<(usize, (i32, FetchedRecord))>,
    /// For each source partition, the offset after the records that are in chunks, and the end of the search.
    positions: Vec<i64>,
    ends: Vec<i64>,
    is_finished: bool,
}

impl<'a, 'r> ChunkReader<'a, 'r> {
    pub(super) async fn begin(
        records: &'r mut RecordSource<'a>,
        checkpoint: &Checkpoint,
        ranges: Vec<SearchRange>,
    ) -> anyhow::Result<Self> {
        let mut matches = records.find(ranges).await?;
        // The first response has only progress, which names the ends.
        next_records(&mut matches).await?;
        let mut ends = checkpoint.next.clone();
        for range in matches
            .progress()
            .remaining
            .iter()
            .flat_map(|topic| &topic.ranges)
        {
            ends[range.partition as usize] = range.until_offset();
        }
        Ok(Self {
            records,
            matches,
            waiting: VecDeque::new(),
            converted: None,
            positions: checkpoint.next.clone(),
            ends,
            is_finished: false,
        })
    }

    pub(super) fn progress(&self) -> &FindProgress {
        self.matches.progress()
    }

    /// All records as one chunk, for ranges that have been one before.
    pub(super) async fn whole(&mut self) -> anyhow::Result<Chunk> {
        self.read(None).await
    }

    /// The next chunk, which may have no records. It must not be called again after it was cancelled.
    pub(super) async fn next(&mut self) -> anyhow::Result<Option<Chunk>> {
        if self.is_finished {
            return Ok(None);
        }
        let max_message_bytes = self.records.job.max_message_bytes();
        self.read(Some(max_message_bytes)).await.map(Some)
    }

    async fn read(&mut self, max_message_bytes: Option<usize>) -> anyhow::Result<Chunk> {
        let (mut chunk, began) = (Chunk::default(), Instant::now());
        loop {
            if let Some((source, (partition, record))) = self.converted.take() {
                self.records.check_age(&record)?;
                if !chunk.add(partition, &record, max_message_bytes) {
                    self.converted = Some((source, (partition, record)));
                    break;
                }
                self.positions[source] = record.offset + 1;
            } else if let Some(found) = self.waiting.pop_front() {
                self.converted = Some((found.partition as usize, self.records.convert(found).await?));
            } else {
                self.positions.clone_from(&self.ends);
                for range in self
                    .matches
                    .progress()
                    .remaining
                    .iter()
                    .flat_map(|topic| &topic.ranges)
                {
                    self.positions[range.partition as usize] = range.from_offset();
                }
                if max_message_bytes.is_some() && began.elapsed() >= CHUNK_TIME {
                    break;
                }
                let Some(records) = next_records(&mut self.matches).await? else {
                    self.is_finished = true;
                    break;
                };
                self.waiting = records.into();
            }
        }
        chunk.until.clone_from(&self.positions);
        Ok(chunk)
    }
}
