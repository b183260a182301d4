//! One compaction run: builds the key map of the dirty part and rewrites the segments with it.

use std::{
    cell::Cell,
    collections::HashMap,
    ops::ControlFlow,
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use protocol::{
    LeaderEpoch, Offset, ProducerEpoch, ProducerId,
    batch::{BatchHeader, HEADER_LEN, emptied},
};

use super::{CompactError, Compacted, CompactionResources, output::Output, unread};
use crate::{
    compaction::{
        Dirtiness,
        filter::{BatchContext, BatchDecision, Filter, FilterError, Filtered, marker_of, walk},
        offset_map::{OffsetMap, OffsetMapBuilder},
        plan::{self, SegmentFacts},
        removal::{PendingRemoval, RemovalBounds},
        survivors::Survivors,
        transactions::Transactions,
    },
    error::{Damage, StorageError},
    format::{AbortedEntry, FileKind},
    gradual_removal::LargeFile,
    index::SegmentIndexes,
    log::Log,
    scan::{ScannedBatch, Scanner},
    segment::Segment,
};

/// The longest that a throttled cleaner sleeps before it checks whether it must stop.
const NAP: Duration = Duration::from_millis(100);
/// How long a cleaner runs before it yields. Niceness limits its CPU share, but Linux lets it finish a time slice of
/// milliseconds, which could delay a replicated record at every hand-off. A shorter slice would starve the cleaner.
const SLICE: Duration = Duration::from_micros(400);
/// By producer: the epoch, and the last offset of its data.
type LastOf = HashMap<ProducerId, (ProducerEpoch, Option<Offset>)>;

/// The last batch of each producer, which must not be forgotten.
struct LastBatches {
    /// As of the log's end.
    at_end: LastOf,
    /// The last batches as of the cleaning's upper limit, if they may differ. Later batches may be uncommitted, and a
    /// truncation would make these the last again.
    below: LastOf,
}

/// A segment that is not written any more.
struct Sealed {
    segment: Arc<Segment>,
    /// Where the next one begins.
    end: Offset,
}

/// One cleaning under way.
struct Cleaning<'a> {
    log: &'a Log,
    resources: &'a CompactionResources<'a>,
    generation: u64,
    last_batches: LastBatches,
    removal: RemovalBounds,
    done: Compacted,
    slice_began: Cell<Instant>,
}

/// The state carried from batch to batch while segments are rewritten.
struct RewriteState {
    transactions: Transactions,
    /// Of the last batch.
    epoch: Option<LeaderEpoch>,
    pending: Option<PendingRemoval>,
}

/// Compacts what `dirtiness` of `log` calls cleanable, unless the log was cut since. Also returns what is left
/// for a later cleaning to remove.
pub(super) fn run(
    log: &Log,
    dirtiness: &Dirtiness,
    now_ms: i64,
    resources: &CompactionResources<'_>,
) -> Result<(Compacted, Option<PendingRemoval>), CompactError> {
    let all = log.segments.load_full();
    if log.generation() != dirtiness.generation {
        return Err(CompactError::Interrupted);
    }
    // A transaction's records are aborted even if its marker is beyond the cleaned range.
    let mut aborted = Vec::new();
    for segment in all.iter() {
        segment.with_aborted(|entries| aborted.extend_from_slice(entries))?;
    }
    let mut segments: Vec<_> = all
        .windows(2)
        .map(|pair| Sealed {
            segment: Arc::clone(&pair[0]),
            end: pair[1].base(),
        })
        .take_while(|sealed| sealed.end <= dirtiness.first_uncleanable)
        .collect();
    // From here on only the cleaning itself holds back what it replaces.
    drop(all);
    let mut cleaning = Cleaning {
        log,
        resources,
        generation: dirtiness.generation,
        last_batches: LastBatches::of(log, dirtiness.first_uncleanable)?,
        removal: dirtiness.removal,
        done: Compacted::default(),
        slice_began: Cell::new(Instant::now()),
    };
    let (map, survivors) = cleaning.build_map(&segments, &aborted, dirtiness)?;
    segments.retain(|sealed| sealed.segment.base() < map.end());
    let pending = cleaning.clean(segments, &aborted, &map, &survivors, now_ms)?;
    cleaning.done.cleaned_to = map.end();
    Ok((cleaning.done, pending))
}

impl LastBatches {
    /// Of a log that is cleaned up to `limit` at most.
    fn of(log: &Log, limit: Offset) -> Result<Self, StorageError> {
        let at_end = log.producers.lock().last_batches();
        let behind = |&(_, last): &(ProducerEpoch, Option<Offset>)| last.is_none_or(|last| last >= limit);
        let mut below = LastOf::new();
        if at_end.values().any(behind) {
            below = log.producers_as_of(limit)?.last_batches();
            // A producer that has expired at the log end stays expired.
            below.retain(|id, _| at_end.contains_key(id));
        }
        Ok(Self { at_end, below })
    }

    /// Whether a producer's state is known from this batch.
    fn include(&self, header: &BatchHeader) -> bool {
        let is_last = |last: &LastOf| {
            let of_producer = header.producer_id.and_then(|id| last.get(&id));
            of_producer.is_some_and(|&(epoch, last_data)| match last_data {
                Some(last) => header.last_offset() == last,
                None => header.is_control() && header.producer_epoch == epoch,
            })
        };
        is_last(&self.at_end) || is_last(&self.below)
    }
}

impl Cleaning<'_> {
    fn yield_if_due(&self) {
        if self.slice_began.get().elapsed() >= SLICE {
            std::thread::yield_now();
            self.slice_began.set(Instant::now());
        }
    }

    /// Accounts for bytes read or written, and waits as long as the throttle demands.
    fn pace(&self, bytes: u64) -> Result<(), CompactError> {
        self.yield_if_due();
        let mut pause = self.resources.throttle.take(bytes, Instant::now());
        loop {
            let log = self.log;
            let interrupted = self.resources.stopping.load(Ordering::Acquire)
                || log.is_closed()
                || log.has_failed()
                || log.generation() != self.generation;
            if interrupted {
                return Err(CompactError::Interrupted);
            }
            if pause.is_zero() {
                return Ok(());
            }
            let nap = pause.min(NAP);
            std::thread::sleep(nap);
            pause -= nap;
        }
    }

    /// Calls `each` with every batch of a segment from `position` on, in order, until it breaks. For a batch that
    /// `is_unwanted`, only the header is passed.
    fn batches(
        &self,
        Sealed { segment, end }: &Sealed,
        position: u64,
        is_unwanted: impl Fn(&BatchHeader) -> bool,
        mut each: impl FnMut(&BatchHeader, &[u8]) -> Result<ControlFlow<()>, CompactError>,
    ) -> Result<(), CompactError> {
        let file = segment.file()?;
        let mut scanner = Scanner::new(&file, position, segment.size()).reading(self.resources.io_buffer);
        let mut next = segment.base();
        loop {
            let ScannedBatch {
                header,
                position,
                bytes: batch,
            } = match scanner.next_batch_unless(&is_unwanted) {
                Ok(Some(found)) => found,
                Ok(None) => return Ok(()),
                Err(error) => return Err(segment.scan_error(error, scanner.position()).into()),
            };
            // The checksum does not cover the base offset, so validate it against the previous batch.
            if header.base_offset < next {
                let damage = Damage::OffsetWentBack {
                    expected: next,
                    found: header.base_offset,
                };
                return Err(segment.corrupt(position, damage).into());
            }
            next = header.next_offset();
            if next > *end {
                let damage = Damage::BeyondEnd {
                    log_end: *end,
                    offset: header.last_offset(),
                };
                return Err(segment.corrupt(position, damage).into());
            }
            self.pace(batch.len() as u64)?;
            if each(&header, batch)?.is_break() {
                return Ok(());
            }
        }
    }

    /// The newest offset of each key from the first dirty offset on, as far as the map holds them.
    fn build_map(
        &mut self,
        segments: &[Sealed],
        aborted: &[AbortedEntry],
        dirtiness: &Dirtiness,
    ) -> Result<(OffsetMap, Survivors), CompactError> {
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
        let mut transactions = Transactions::new(&unsettled);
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
            let position = segment.with_indexes(|indexes| indexes.position_for(from))?;
            self.batches(
                sealed,
                position,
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
        let survivors = Survivors::new(keyed_from..map.end(), map.offsets());
        Ok((map, survivors))
    }

    /// Rewrites `segments` group by group, oldest first, so that a tombstone is never removed before the records that
    /// it deletes.
    fn clean(
        &mut self,
        mut segments: Vec<Sealed>,
        aborted: &[AbortedEntry],
        map: &OffsetMap,
        survivors: &Survivors,
        now_ms: i64,
    ) -> Result<Option<PendingRemoval>, CompactError> {
        let config = self.log.config();
        let mut passed = RewriteState {
            transactions: Transactions::new(aborted),
            epoch: None,
            pending: None,
        };
        let mut facts = Vec::with_capacity(segments.len());
        for Sealed { segment, .. } in &segments {
            facts.push(SegmentFacts {
                index_size: segment.with_indexes(SegmentIndexes::file_size)?,
                ..unread(segment)
            });
        }
        let filter = Filter {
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
                .write_anew(&old, &filter, &mut passed)
                .and_then(|size| size.map(|size| self.replace(old, size)).transpose());
            if !matches!(swapped, Ok(Some(()))) && !self.log.has_failed() {
                self.log.remove_cleaned(base);
            }
            swapped?;
        }
        Ok(passed.pending)
    }

    /// Replaces `old` with the new segment of `size` bytes, and frees the old segments that have no readers.
    fn replace(&self, old: Vec<Sealed>, size: u64) -> Result<(), CompactError> {
        let old: Vec<_> = old.into_iter().map(|sealed| sealed.segment).collect();
        let open = |segment: &Arc<Segment>| LargeFile::open(&segment.path(FileKind::Log));
        let files: Vec<_> = old.iter().map(open).collect();
        if !self.log.swap_in(&old, size, self.generation)? {
            return Err(CompactError::Interrupted);
        }
        for (segment, file) in old.into_iter().zip(files) {
            if let (Some(_), Some(file)) = (Arc::into_inner(segment), file) {
                file.free();
            }
        }
        Ok(())
    }

    /// Writes what is left of a group to `.cleaned` files, and syncs them; the size of the new segment,
    /// or `None` where it would be the old one.
    fn write_anew(
        &mut self,
        old: &[Sealed],
        filter: &Filter<'_>,
        passed: &mut RewriteState,
    ) -> Result<Option<u64>, CompactError> {
        let mut output = Output::create(self.log, old[0].segment.base(), self.resources.io_buffer)?;
        let mut changed = old.len() > 1;
        // The batch read last, emptied, where it was dropped.
        let mut dropped_last: Option<[u8; HEADER_LEN]> = None;
        let mut done = self.done;
        for sealed in old {
            let segment = &sealed.segment;
            let is_superseded = |header: &BatchHeader| filter.is_superseded(header);
            self.batches(sealed, 0, is_superseded, |header, batch| {
                let failed = |source| unreadable(segment, header, source);
                let standing = self.standing(header, batch, filter, passed).map_err(failed)?;
                let begin = output.buffer.len();
                let filtered = filter
                    .apply(batch, header, standing, &mut output.buffer)
                    .map_err(failed)?;
                done.bytes_read += header.size as u64;
                done.records_read += filtered.records_read;
                done.records_kept += filtered.records_kept;
                done.records_without_key += filtered.without_key;
                changed |= filtered.fate != BatchDecision::Untouched;
                if let Some(due_ms) = self.next_cleaning_ms(header, &filtered, filter) {
                    let end = header.next_offset();
                    passed.pending = Some(PendingRemoval { due_ms, end }.merge(passed.pending));
                }
                if filtered.fate == BatchDecision::Dropped {
                    dropped_last = Some(emptied(batch));
                    return Ok(ControlFlow::Continue(()));
                }
                dropped_last = None;
                let written = (output.buffer.len() - begin) as u64;
                output.take_in(begin).map_err(failed)?;
                output.write_if_full()?;
                self.pace(written)?;
                Ok(ControlFlow::Continue(()))
            })?;
        }
        if let Some(empty) = dropped_last {
            let begin = output.buffer.len();
            output.buffer.extend_from_slice(&empty);
            let header = output
                .take_in(begin)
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
        let size = output.finish(
            last.modified_ms()?,
            (has_aborted || !kept.is_empty()).then_some(&kept[..]),
        )?;
        self.done.bytes_written += size;
        Ok(Some(size))
    }

    /// When another cleaning can remove something because of this batch, even if nothing is appended.
    fn next_cleaning_ms(
        &self,
        header: &BatchHeader,
        filtered: &Filtered,
        filter: &Filter<'_>,
    ) -> Option<i64> {
        if header.next_offset() > filter.map.end() {
            // It stays dirty, and waits for an ordinary cleaning.
            return None;
        }
        if header.is_control() {
            return filtered.horizon_ms.filter(|_| !self.last_batches.include(header));
        }
        // Its marker may be alone now, which only the next cleaning sees.
        let frees_marker =
            header.is_transactional() && header.record_count > 0 && filtered.fate == BatchDecision::Dropped;
        filtered
            .horizon_ms
            .or_else(|| frees_marker.then_some(filter.horizon_ms))
    }

    /// Computes the facts that apply to a whole batch.
    fn standing(
        &self,
        header: &BatchHeader,
        batch: &[u8],
        filter: &Filter<'_>,
        passed: &mut RewriteState,
    ) -> Result<BatchContext, FilterError> {
        // Keep the first batch of each leader epoch. An empty follower and a recovery scan learn the epoch's start from
        // it.
        let begins_epoch = passed.epoch.replace(header.leader_epoch) != Some(header.leader_epoch);
        let is_last = self.last_batches.include(header);
        let keep_empty = begins_epoch || is_last;
        if header.is_control() {
            let lone_marker = passed.transactions.on_marker(header, marker_of(batch, header)?);
            let over = filter.may_remove(header, header.last_offset());
            return Ok(BatchContext {
                // A producer's last marker also carries its coordinator epoch.
                discard_records: lone_marker && over && !is_last,
                keep_empty,
                lone_marker,
            });
        }
        Ok(BatchContext {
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
