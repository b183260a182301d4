//! Derives transaction state from the batches, for when an index or a producer snapshot is missing.

use std::{collections::HashMap, ops::ControlFlow, sync::Arc};

use protocol::{
    Offset, ProducerId,
    batch::{BatchHeader, EndMarker, TransactionOutcome},
};

use super::Segment;
use super::max_timestamp::MaxTimestamp;
use crate::error::StorageError;
use crate::format::{TransactionIndexEntry, producer_snapshot};
use crate::index::SegmentIndexes;
use crate::producers::{ExpiredPrefix, ProducerState};
use crate::verify::UNBOUNDED;

impl Segment {
    /// Visits each intact batch's header, together with its transaction marker if it has one.
    fn walk(
        &self,
        mut visit: impl FnMut(&BatchHeader, Option<EndMarker>) -> ControlFlow<()>,
    ) -> Result<(), StorageError> {
        let file = self.file()?;
        let mut scanner = self.scanner_at(&file, self.base)?;
        while let Some((header, _)) = self.next_applied(&mut scanner, UNBOUNDED)? {
            if visit(&header, scanner.marker(&header)).is_break() {
                break;
            }
        }
        Ok(())
    }

    /// The segment's aborted transactions and largest timestamp. `log` lists the log's segments; the earlier ones are
    /// read only if this one has an abort marker and no producer snapshot at its base offset.
    pub(super) fn scan_aborted(
        &self,
        log: &[Arc<Self>],
    ) -> Result<(Vec<TransactionIndexEntry>, MaxTimestamp), StorageError> {
        let mut indexes = SegmentIndexes::new(self.base, u32::MAX);
        let mut has_abort = false;
        self.walk(|header, marker| {
            indexes.add(header, 0);
            has_abort |= marker.is_some_and(|marker| marker.end == TransactionOutcome::Abort);
            ControlFlow::Continue(())
        })?;
        let mut aborted = Vec::new();
        if has_abort {
            let mut producers = self.producers_at_base(log)?;
            self.replay(&mut producers, self.base, |entry| aborted.push(entry))?;
        }
        Ok((aborted, indexes.newest()))
    }

    fn producers_at_base(&self, log: &[Arc<Self>]) -> Result<ProducerState, StorageError> {
        let earlier = &log[..log.partition_point(|segment| segment.base < self.base)];
        let (dir, first) = (
            self.files.dir(),
            earlier.first().map_or(self.base, |first| first.base),
        );
        let snapshot = producer_snapshot::load_latest_snapshot(&dir, first, self.base)?;
        let (from, mut producers) = snapshot.unwrap_or_else(|| (first, ProducerState::new()));
        producers.set_expired(ExpiredPrefix::EVERYTHING);
        if from < self.base {
            for segment in from_offset(earlier, from) {
                segment.replay(&mut producers, from, drop)?;
            }
        }
        Ok(producers)
    }

    fn replay(
        &self,
        producers: &mut ProducerState,
        from: Offset,
        mut on_abort: impl FnMut(TransactionIndexEntry),
    ) -> Result<(), StorageError> {
        self.walk(|header, marker| {
            if header.base_offset >= from {
                producers
                    .apply_batch(header, marker)
                    .into_iter()
                    .for_each(&mut on_abort);
                // Frees what is kept about ended transactions.
                producers.last_stable_offset(header.next_offset());
            }
            ControlFlow::Continue(())
        })
    }
}

/// The segments from the one that holds `offset`.
fn from_offset(log: &[Arc<Segment>], offset: Offset) -> &[Arc<Segment>] {
    &log[log
        .partition_point(|segment| segment.base <= offset)
        .saturating_sub(1)..]
}

/// Closes the transactions that are open in an old producer snapshot, taken at offset `snapshot`, but whose batches
/// below that offset compaction has all removed.
///
/// Compaction removes a transaction's batches only after it has ended, and later removes its marker too. A replay from
/// the old snapshot would then find no marker, and the last stable offset would never advance.
pub(crate) fn close_compacted_transactions(
    producers: &mut ProducerState,
    snapshot: Offset,
    log: &[Arc<Segment>],
) -> Result<(), StorageError> {
    // Batches that are absent because of damage do not show that their transaction has ended.
    let is_unexplained = |start: Offset| {
        log.first().is_some_and(|any| {
            any.files.damage.first_in(start..snapshot).is_some() || start >= any.files.gaps_below()
        })
    };
    // Retention, unlike compaction, also removes batches of open transactions.
    let first = log.first().map_or(snapshot, |first| first.base);
    let open = producers
        .open_transactions()
        .filter(|open| open.first_offset >= first && !is_unexplained(open.first_offset));
    let mut unseen: HashMap<ProducerId, Offset> =
        open.map(|open| (open.producer_id, open.first_offset)).collect();
    let from = unseen.values().min().copied().unwrap_or(snapshot);
    for segment in from_offset(log, from)
        .iter()
        .take_while(|segment| segment.base < snapshot)
    {
        if unseen.is_empty() {
            break;
        }
        let walked = segment.walk(|header, _| {
            if header.base_offset >= snapshot || unseen.is_empty() {
                return ControlFlow::Break(());
            }
            if let Some(id) = header.producer_id
                && unseen.get(&id).is_some_and(|&start| header.base_offset >= start)
            {
                unseen.remove(&id);
            }
            ControlFlow::Continue(())
        });
        match walked {
            // The batches may come after the damaged range.
            Err(StorageError::Corrupt { .. }) => return Ok(()),
            walked => walked?,
        }
    }
    producers.close_transactions(unseen.into_keys());
    Ok(())
}
