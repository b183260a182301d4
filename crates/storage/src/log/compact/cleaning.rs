//! One compaction run: builds the key map of the dirty part and rewrites the segments with it.

use std::{
    cell::{Cell, RefCell},
    collections::HashMap,
    ops::ControlFlow,
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use protocol::{
    LeaderEpoch, Offset, ProducerEpoch, ProducerId,
    batch::{BatchHeader, HEADER_LEN, emptied},
};

use super::{
    CompactError, CompactionRunOptions, CompactionStats,
    disk_turns::DiskTurns,
    output::{CleanedSegment, CleanedSegmentWriter},
    unread,
};
use crate::compaction::filter::{
    BatchCompactionInputs, BatchDecision, CompactionFilter, FilterError, FilteredBatch, marker_of, walk,
};
use crate::compaction::offset_map::{OffsetMap, OffsetMapBuilder};
use crate::compaction::plan::SegmentInfo;
use crate::compaction::removal::{PendingTombstoneRemoval, TombstoneRemovalBounds};
use crate::compaction::retained_offsets::RetainedOffsetSet;
use crate::compaction::transactions::CleanedTransactionTracker;
use crate::compaction::{DirtyStats, plan};
use crate::error::StorageError;
use crate::format::{FileKind, TransactionIndexEntry};
use crate::gradual_removal::GraduallyRemovedFile;
use crate::log::Log;
use crate::segment::Segment;
use crate::verify::{ScanItem, compacted::CompactedLayoutChecker};

/// The longest that a throttled cleaner sleeps before it checks whether it must stop.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a cleaner thread runs before it yields the CPU. Its nice value limits its CPU share, but Linux lets it
/// finish a time slice of milliseconds, which could delay replication each time a record passes between threads. A
/// shorter slice would starve the cleaner.
const SLICE: Duration = Duration::from_micros(400);
/// Each producer's epoch and the last offset of its data.
type LastOffsetByProducer = HashMap<ProducerId, (ProducerEpoch, Option<Offset>)>;

/// The last batch of each producer, which compaction must retain.
struct LastProducerBatches {
    /// Each producer's last batch as of the log end offset.
    at_end: LastOffsetByProducer,
    /// Each producer's last batch as of the compaction's upper limit, if that may differ from the log end. Later
    /// batches may be uncommitted, and a truncation would make these batches the last ones again.
    below: LastOffsetByProducer,
}

/// A segment that is not written any more.
struct SealedSegment {
    segment: Arc<Segment>,
    /// The base offset of the next segment.
    end: Offset,
}

/// The state of one compaction in progress.
struct CompactionRun<'a> {
    log: &'a Log,
    resources: &'a CompactionRunOptions<'a>,
    generation: u64,
    /// The log's `compact` setting when the run began. The run ends if it changes, as it does when the log is tiered.
    compact: bool,
    last_batches: LastProducerBatches,
    removal: TombstoneRemovalBounds,
    done: CompactionStats,
    slice_began: Cell<Instant>,
    disk_turns: RefCell<DiskTurns>,
}

/// The state carried from batch to batch while segments are rewritten.
struct RewriteState {
    transactions: CleanedTransactionTracker,
    /// The leader epoch of the last batch.
    epoch: Option<LeaderEpoch>,
    pending: Option<PendingTombstoneRemoval>,
}

/// Compacts the range of `log` that `dirtiness` reports as cleanable, unless the log was truncated since. Also returns
/// the markers and tombstones that a later compaction has to remove.
pub(super) fn run(
    log: &Log,
    dirtiness: &DirtyStats,
    now_ms: i64,
    resources: &CompactionRunOptions<'_>,
) -> Result<(CompactionStats, Option<PendingTombstoneRemoval>), CompactError> {
    let all = log.segments.load_full();
    if log.rewrite_count() != dirtiness.generation {
        return Err(CompactError::Interrupted);
    }
    // A transaction's records are aborted even if its marker is beyond the cleaned range.
    let mut aborted = Vec::new();
    for segment in all.iter() {
        aborted.extend(segment.all_aborted()?);
    }
    let mut segments: Vec<_> = all
        .windows(2)
        .map(|pair| SealedSegment {
            segment: Arc::clone(&pair[0]),
            end: pair[1].base(),
        })
        .take_while(|sealed| sealed.end <= dirtiness.first_uncleanable)
        .collect();
    // From here on, only this compaction keeps the replaced segments alive.
    drop(all);
    let mut cleaning = CompactionRun {
        log,
        resources,
        generation: dirtiness.generation,
        compact: log.config().compact,
        last_batches: LastProducerBatches::of(log, dirtiness.first_uncleanable)?,
        removal: dirtiness.removal,
        done: CompactionStats::default(),
        slice_began: Cell::new(Instant::now()),
        disk_turns: RefCell::new(DiskTurns::new()),
    };
    let (map, survivors) = cleaning.build_map(&segments, &aborted, dirtiness)?;
    segments.retain(|sealed| sealed.segment.base() < map.end());
    let pending = cleaning.clean(segments, &aborted, &map, &survivors, now_ms)?;
    cleaning.done.cleaned_to = map.end();
    Ok((cleaning.done, pending))
}

impl LastProducerBatches {
    /// Collects the last batches for a compaction that stops at `limit` or earlier.
    fn of(log: &Log, limit: Offset) -> Result<Self, StorageError> {
        let at_end = log.producers.lock().last_batches();
        let behind = |&(_, last): &(ProducerEpoch, Option<Offset>)| last.is_none_or(|last| last >= limit);
        let mut below = LastOffsetByProducer::new();
        if at_end.values().any(behind) {
            below = log.producers_as_of(limit)?.last_batches();
            // A producer that has expired at the log end stays expired.
            below.retain(|id, _| at_end.contains_key(id));
        }
        Ok(Self { at_end, below })
    }

    /// Whether this batch is the last one of its producer.
    fn include(&self, header: &BatchHeader) -> bool {
        let is_last = |last: &LastOffsetByProducer| {
            let of_producer = header.producer_id.and_then(|id| last.get(&id));
            of_producer.is_some_and(|&(epoch, last_data)| match last_data {
                Some(last) => header.last_offset() == last,
                None => header.is_control() && header.producer_epoch == epoch,
            })
        };
        is_last(&self.at_end) || is_last(&self.below)
    }
}

impl CompactionRun<'_> {
    fn yield_if_due(&self) {
        if self.slice_began.get().elapsed() >= SLICE {
            std::thread::yield_now();
            self.slice_began.set(Instant::now());
        }
    }

    /// Accounts for bytes read or written, and waits as long as the throttle and the directory's queue demand.
    fn pace(&self, bytes: u64) -> Result<(), CompactError> {
        self.yield_if_due();
        let mut pause = self.resources.throttle.take(bytes, Instant::now());
        // It is queued after the pause, because a granted turn stops other readers.
        let ticket = std::cell::LazyCell::new(|| self.disk_turns.borrow_mut().on_processed(self.log, bytes));
        loop {
            let log = self.log;
            let interrupted = self.resources.stopping.load(Ordering::Acquire)
                || log.is_closed()
                || log.has_failed()
                || log.rewrite_count() != self.generation
                || log.config().compact != self.compact;
            if interrupted {
                return Err(CompactError::Interrupted);
            }
            if pause.is_zero() {
                let Some(wait) = ticket.as_ref().and_then(crate::ReadTicket::retry_in) else {
                    return Ok(());
                };
                pause = wait;
            }
            let poll_interval = pause.min(POLL_INTERVAL);
            std::thread::sleep(poll_interval);
            pause -= poll_interval;
        }
    }

    /// Calls `each` with every batch of a segment from about `from` on, in order, until `each` asks to stop. If
    /// `is_unwanted` is true for a batch, only its header is passed.
    fn batches(
        &self,
        SealedSegment { segment, end }: &SealedSegment,
        from: Offset,
        is_unwanted: impl Fn(&BatchHeader) -> bool,
        mut each: impl FnMut(&BatchHeader, &[u8]) -> Result<ControlFlow<()>, CompactError>,
    ) -> Result<(), CompactError> {
        let file = segment.file()?;
        let scanner = segment.scanner(&file, Some(*end), self.log.expected_epochs())?;
        let mut scanner = scanner.reading(self.resources.io_buffer);
        segment.seek(&mut scanner, from)?;
        // A rewrite would make a batch that has moved inside a gap look right.
        let mut layout = match scanner.position() {
            0 => segment.compacted_layout(),
            _ => CompactedLayoutChecker::default(),
        };
        loop {
            let header = match scanner
                .next_item_unless(&is_unwanted)
                .map_err(|error| segment.read_error(error))?
            {
                Some(ScanItem::Batch(header, position)) => {
                    layout.add(&header, position);
                    header
                }
                Some(ScanItem::Damage(damage)) => {
                    return Err(segment.corrupt(damage.bytes.start, damage.cause).into());
                }
                None => {
                    let misplaced = layout.damage((segment.base(), *end), segment.size()).pop();
                    return misplaced.map_or(Ok(()), |damage| {
                        Err(segment.corrupt(damage.bytes.start, damage.cause).into())
                    });
                }
            };
            let batch = scanner.batch();
            self.pace(batch.len() as u64)?;
            if each(&header, batch)?.is_break() {
                return Ok(());
            }
        }
    }

    /// Builds the map from each key to its newest offset, starting at the first dirty offset and stopping when the map
    /// is full.
    fn build_map(
        &mut self,
        segments: &[SealedSegment],
        aborted: &[TransactionIndexEntry],
        dirtiness: &DirtyStats,
    ) -> Result<(OffsetMap, RetainedOffsetSet), CompactError> {
        let (from, to) = (dirtiness.first_dirty, dirtiness.clean_to);
        let expected = to.distance_from(from).unwrap_or(0);
        let resources = self.resources;
        let mut map = OffsetMapBuilder::new(resources.map_bytes, resources.load_factor, expected, from);
        // One whose marker was met by an earlier cleaning would never be over.
        let unsettled: Vec<_> = aborted
            .iter()
            .copied()
            .filter(|entry| entry.last_offset >= from)
            .collect();
        let mut transactions = CleanedTransactionTracker::new(&unsettled);
        let begin = segments
            .partition_point(|sealed| sealed.segment.base() <= from)
            .saturating_sub(1);
        let (mut full, mut read) = (false, 0);
        // Records without a key are counted when they go, so their batches are read again.
        let mut keyed_from = from;
        for sealed in segments[begin..]
            .iter()
            .take_while(|sealed| sealed.segment.base() < to)
        {
            let segment = &sealed.segment;
            self.batches(
                sealed,
                from,
                |_| false,
                |header, batch| {
                    if header.next_offset() <= from {
                        return Ok(ControlFlow::Continue(()));
                    }
                    if header.base_offset >= to {
                        return Ok(ControlFlow::Break(()));
                    }
                    read += batch.len() as u64;
                    let failed = |source| unreadable(segment, header, source);
                    if header.is_control() {
                        transactions.on_marker(header, marker_of(batch, header).map_err(failed)?);
                    } else if !transactions.on_data(header) {
                        let mut records = walk(batch, header).map_err(failed)?;
                        while let Some((record, bytes)) =
                            records.next_record().map_err(|error| failed(error.into()))?
                        {
                            let offset = Offset(header.base_offset.0 + i64::from(record.offset_delta));
                            if offset < from {
                                continue;
                            }
                            if offset >= to {
                                return Ok(ControlFlow::Break(()));
                            }
                            if map.is_full() {
                                full = true;
                                return Ok(ControlFlow::Break(()));
                            }
                            match record.key {
                                Some(key) => map.put(key.of(bytes), offset),
                                None => keyed_from = offset.next(),
                            }
                            map.covers_up_to(offset.next());
                        }
                    }
                    map.covers_up_to(header.next_offset().min(to));
                    Ok(ControlFlow::Continue(()))
                },
            )?;
            if full {
                break;
            }
        }
        if !full {
            map.covers_up_to(to);
        }
        let map = map.finish();
        self.done.bytes_read += read;
        self.done.keys = map.len() as u64;
        let survivors = RetainedOffsetSet::new(keyed_from..map.end(), map.offsets());
        Ok((map, survivors))
    }

    /// Rewrites `segments` group by group, oldest first, so that a tombstone is never removed before the records that
    /// it deletes.
    fn clean(
        &mut self,
        mut segments: Vec<SealedSegment>,
        aborted: &[TransactionIndexEntry],
        map: &OffsetMap,
        survivors: &RetainedOffsetSet,
        now_ms: i64,
    ) -> Result<Option<PendingTombstoneRemoval>, CompactError> {
        let config = self.log.config();
        let mut passed = RewriteState {
            transactions: CleanedTransactionTracker::new(aborted),
            epoch: None,
            pending: None,
        };
        let mut facts = Vec::with_capacity(segments.len());
        for SealedSegment { segment, .. } in &segments {
            facts.push(SegmentInfo {
                index_size: segment.index_bytes()?,
                ..unread(segment)
            });
        }
        let filter = CompactionFilter {
            map,
            survivors,
            now_ms,
            // The deletion clock may be slow.
            horizon_ms: now_ms
                .max(self.resources.tombstones_from_ms)
                .saturating_add(config.delete_retention_ms()),
            removal: self.removal,
        };
        let end = segments.last().map_or(Offset::ZERO, |last| last.end);
        for group in plan::group(&facts, end, &config) {
            // Dropping a replaced segment frees its disk space.
            let old: Vec<_> = segments.drain(..group.len()).collect();
            self.done.segments_read += old.len() as u64;
            self.done.segments_left += 1;
            let base = old[0].segment.base();
            let swapped = self
                .write_again(&old, &filter, &mut passed)
                .and_then(|new| new.map(|new| self.replace(old, &new)).transpose());
            if !matches!(swapped, Ok(Some(()))) && !self.log.has_failed() {
                self.log.remove_cleaned(base);
            }
            swapped?;
        }
        Ok(passed.pending)
    }

    /// Replaces `old` with the new segment, and frees the old segments that have no readers.
    fn replace(&self, old: Vec<SealedSegment>, new: &CleanedSegment) -> Result<(), CompactError> {
        let old: Vec<_> = old.into_iter().map(|sealed| sealed.segment).collect();
        let open = |segment: &Arc<Segment>| GraduallyRemovedFile::open(&segment.path(FileKind::Log));
        let files: Vec<_> = old.iter().map(open).collect();
        if !self.log.swap_in(&old, new, self.generation)? {
            return Err(CompactError::Interrupted);
        }
        for (segment, file) in old.into_iter().zip(files) {
            if let (Some(_), Some(file)) = (Arc::into_inner(segment), file) {
                file.free();
            }
        }
        Ok(())
    }

    /// Writes the retained records of a segment group to `.cleaned` files and syncs them. Returns the new segment,
    /// or `None` if it would be identical to the old one.
    fn write_again(
        &mut self,
        old: &[SealedSegment],
        filter: &CompactionFilter<'_>,
        passed: &mut RewriteState,
    ) -> Result<Option<CleanedSegment>, CompactError> {
        let mut output =
            CleanedSegmentWriter::create(self.log, old[0].segment.base(), self.resources.io_buffer)?;
        let mut changed = old.len() > 1;
        // The batch read last, emptied, where it was dropped.
        let mut dropped_last: Option<[u8; HEADER_LEN]> = None;
        let mut done = self.done;
        for sealed in old {
            let segment = &sealed.segment;
            let is_superseded = |header: &BatchHeader| filter.is_superseded(header);
            self.batches(sealed, segment.base(), is_superseded, |header, batch| {
                let failed = |source| unreadable(segment, header, source);
                let status = self.status(header, batch, filter, passed).map_err(failed)?;
                let begin = output.buffer.len();
                let filtered = filter
                    .apply(batch, header, status, &mut output.buffer)
                    .map_err(failed)?;
                done.bytes_read += header.size as u64;
                done.records_read += filtered.records_read;
                done.records_kept += filtered.records_kept;
                done.records_without_key += filtered.without_key;
                changed |= filtered.disposition != BatchDecision::Untouched;
                if let Some(due_ms) = self.next_cleaning_ms(header, &filtered, filter) {
                    let end = header.next_offset();
                    passed.pending = Some(PendingTombstoneRemoval { due_ms, end }.merge(passed.pending));
                }
                if filtered.disposition == BatchDecision::Dropped {
                    dropped_last = Some(emptied(batch));
                    return Ok(ControlFlow::Continue(()));
                }
                dropped_last = None;
                let written = (output.buffer.len() - begin) as u64;
                output.apply_batch(begin).map_err(failed)?;
                output.write_if_full()?;
                self.disk_turns.borrow_mut().on_written(written);
                self.pace(written)?;
                Ok(ControlFlow::Continue(()))
            })?;
        }
        if let Some(empty) = dropped_last {
            let begin = output.buffer.len();
            output.buffer.extend_from_slice(&empty);
            let header = output
                .apply_batch(begin)
                .expect("an empty batch parses, and where it replaces one there is room");
            debug_assert_eq!(header.record_count, 0);
        }
        self.done = done;
        let kept = passed.transactions.take_kept();
        if !changed {
            return Ok(None);
        }
        let last = &old[old.len() - 1].segment;
        let has_aborted = old
            .iter()
            .any(|sealed| sealed.segment.path(FileKind::TransactionIndex).exists());
        let new = output.finish(
            last.modified_ms()?,
            (has_aborted || !kept.is_empty()).then_some(&kept[..]),
        )?;
        self.done.bytes_written += new.size;
        Ok(Some(new))
    }

    /// Returns the time at which a later compaction can remove this batch's tombstones or a related transaction marker,
    /// even if nothing more is appended.
    fn next_cleaning_ms(
        &self,
        header: &BatchHeader,
        filtered: &FilteredBatch,
        filter: &CompactionFilter<'_>,
    ) -> Option<i64> {
        if header.next_offset() > filter.map.end() {
            // The range stays dirty until a regular compaction.
            return None;
        }
        if header.is_control() {
            return filtered.horizon_ms.filter(|_| !self.last_batches.include(header));
        }
        // The transaction's marker may now have no data left, which only the next compaction detects.
        let frees_marker = header.is_transactional()
            && header.record_count > 0
            && filtered.disposition == BatchDecision::Dropped;
        filtered
            .horizon_ms
            .or_else(|| frees_marker.then_some(filter.horizon_ms))
    }

    /// Determines what applies to the batch as a whole, such as whether its records were aborted and whether its header
    /// must be retained.
    fn status(
        &self,
        header: &BatchHeader,
        batch: &[u8],
        filter: &CompactionFilter<'_>,
        passed: &mut RewriteState,
    ) -> Result<BatchCompactionInputs, FilterError> {
        // Keep the first batch of each leader epoch. An empty follower and a recovery scan learn the epoch's start from
        // it.
        let begins_epoch = passed.epoch.replace(header.leader_epoch) != Some(header.leader_epoch);
        let is_last = self.last_batches.include(header);
        let keep_empty = begins_epoch || is_last;
        if header.is_control() {
            let lone_marker = passed.transactions.on_marker(header, marker_of(batch, header)?);
            let over = filter.may_remove(header, header.last_offset());
            return Ok(BatchCompactionInputs {
                // A producer's last marker also carries its coordinator epoch.
                discard_records: lone_marker && over && !is_last,
                keep_empty,
                lone_marker,
            });
        }
        Ok(BatchCompactionInputs {
            discard_records: passed.transactions.on_data(header),
            keep_empty,
            lone_marker: false,
        })
    }
}

fn unreadable(segment: &Segment, header: &BatchHeader, source: FilterError) -> CompactError {
    CompactError::Records {
        path: segment.path(FileKind::Log),
        offset: header.base_offset,
        source,
    }
}
