//! A log's transaction state: open transactions, the last stable offset and aborted transactions.

use protocol::{
    LeaderEpoch, Offset, ProducerEpoch, ProducerId,
    batch::{BatchHeader, TransactionVersion},
};

use super::{Log, ReadOutcome, ReadRequest, SegmentList};
use crate::{
    error::StorageError,
    format::TransactionIndexEntry,
    producers::{OpenTransaction, ProducerEntry, SequenceError, TransactionVerification},
    segment::Segment,
};

/// An aborted transaction. A `read_committed` consumer must drop the producer's transactional batches from
/// `first_offset` to the next marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// The producer id.
    pub producer_id: ProducerId,
    /// The offset of the transaction's first record.
    pub first_offset: Offset,
}

/// The result of a `read_committed` read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadCommittedResult {
    /// The batches, including those of aborted transactions.
    pub read: ReadOutcome,
    /// The aborted transactions that overlap the returned batches, ordered by first offset.
    pub aborted: Vec<AbortedTransaction>,
}

impl Log {
    /// The last stable offset for `high_watermark`: see
    /// [`ProducerState::last_stable_offset`](crate::ProducerState::last_stable_offset). It is at least the log start
    /// offset, because DeleteRecords and retention can pass open transactions. Does not wait for the disk.
    ///
    /// Leaders and followers must call this with each new high watermark, so that completed transactions are released.
    pub fn last_stable_offset(&self, high_watermark: Offset) -> Offset {
        let stable = self.producers.lock().last_stable_offset(high_watermark);
        stable.max(self.log_start_offset().min(high_watermark))
    }

    /// The verification that a transactional batch needs before it is appended: see
    /// [`ProducerState::join`](crate::ProducerState::join). Does not block on the disk.
    pub fn join_transaction(
        &self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
        version: TransactionVersion,
        leader_epoch: LeaderEpoch,
    ) -> Result<TransactionVerification, SequenceError> {
        let producers = self.producers.lock();
        producers.join(producer_id, epoch, version, leader_epoch)
    }

    /// The transactions that have not ended, by their first offsets.
    pub fn open_transactions(&self) -> Vec<OpenTransaction> {
        let mut open: Vec<_> = self.producers.lock().open_transactions().collect();
        self.set_transaction_ages(&mut open);
        open.sort_unstable_by_key(|transaction| transaction.first_offset);
        open
    }

    /// The state of all producers, ordered by id.
    pub fn producers(&self) -> Vec<(ProducerId, ProducerEntry)> {
        let producers = self.producers.lock();
        producers
            .entries()
            .map(|(id, entry)| (id, entry.clone()))
            .collect()
    }

    /// Like [`Log::read`], but also returns the aborted transactions. `request.upper` must not exceed the last stable
    /// offset, because undecided transactions are not listed. A transaction whose marker may be in a damaged range
    /// is as unreadable as the range.
    pub fn read_committed(&self, request: ReadRequest) -> Result<ReadCommittedResult, StorageError> {
        self.retry_if_log_rewritten(|generation| {
            // Load the list before reading. If a segment is deleted later, the lookup below fails and the read is
            // retried.
            let segments = self.segments.load_full();
            let read = self.read_once(&request, generation)?;
            let mut aborted = aborted_within(&segments, request.from, read.next_offset, |segment, look| {
                // Rebuilding scans the segment, and a log from an older release would be scanned to its end.
                if !segment.verify_aborted()? && is_decided_before(segment, &read) {
                    return Ok(true);
                }
                segment.search_aborted(request.from, look)
            })?;
            if self.may_hide_markers_above(request.from)
                && !has_no_transactions(&read.bytes)
                && let Some((undecided, error)) = self.first_undecided(request.from..read.next_offset)?
            {
                let read = self.read_once(
                    &ReadRequest {
                        upper: undecided,
                        ..request
                    },
                    generation,
                )?;
                aborted.retain(|aborted| aborted.first_offset < read.next_offset);
                return read
                    .first
                    .map(|_| ReadCommittedResult { read, aborted })
                    .ok_or(error);
            }
            Ok(ReadCommittedResult { read, aborted })
        })
    }

    /// Copies the producer state from `current`, the log that this one replaces in a log directory move. State rebuilt
    /// from the copied batches would lack the marker offsets that invalidate pending transaction verifications, and the
    /// producers whose batches retention has deleted.
    pub fn adopt_producers(&self, current: &Self) {
        let producers = current.producers.lock().clone();
        *self.producers.lock() = producers;
        self.adopt_append_times(&current.append_times());
    }
}

/// Whether every transaction with a batch in `read` is known to have been committed or aborted before `segment` began.
fn is_decided_before(segment: &Segment, read: &ReadOutcome) -> bool {
    has_no_transactions(&read.bytes)
        || (segment.base() >= read.next_offset && segment.stable_at_base() >= Some(read.next_offset))
}

/// Whether `batches` are whole and none of them belongs to a transaction.
fn has_no_transactions(mut batches: &[u8]) -> bool {
    while let Ok(header) = BatchHeader::parse_header(batches)
        && !header.is_transactional()
        && let Some(rest) = batches.get(header.size..)
    {
        batches = rest;
    }
    batches.is_empty()
}

/// Like [`aborted_within`], but succeeds only if no file has to be read.
pub(super) fn aborted_in_memory(
    segments: &SegmentList,
    from: Offset,
    until: Offset,
) -> Option<Vec<AbortedTransaction>> {
    aborted_within(segments, from, until, |segment, look| {
        let is_decided = segment.stable_at_base_in_memory() >= Some(until);
        let looked = segment.search_aborted_in_memory(from, look);
        looked.or_else(|| is_decided.then_some(true)).ok_or(())
    })
    .ok()
}

/// Returns the aborted transactions with a record in `from..until`. Their markers may come much later, so the
/// transaction indexes are searched until an entry shows that all transactions before `until` had ended.
fn aborted_within<E>(
    segments: &SegmentList,
    from: Offset,
    until: Offset,
    with_aborted: impl Fn(&Segment, &mut dyn FnMut(&[TransactionIndexEntry]) -> bool) -> Result<bool, E>,
) -> Result<Vec<AbortedTransaction>, E> {
    let aborted = aborted_entries_within(segments, from, until, with_aborted)?;
    let listed = aborted.into_iter().map(|entry| AbortedTransaction {
        producer_id: entry.producer_id,
        first_offset: entry.first_offset,
    });
    Ok(listed.collect())
}

/// Like [`aborted_within`], but returns the transaction index entries, which include the markers' offsets.
pub(super) fn aborted_entries_within<E>(
    segments: &SegmentList,
    from: Offset,
    until: Offset,
    with_aborted: impl Fn(&Segment, &mut dyn FnMut(&[TransactionIndexEntry]) -> bool) -> Result<bool, E>,
) -> Result<Vec<TransactionIndexEntry>, E> {
    let mut aborted: Vec<TransactionIndexEntry> = Vec::new();
    if from >= until {
        return Ok(Vec::new());
    }
    let first = segments.partition_point(|segment| segment.base() <= from);
    for segment in &segments[first.saturating_sub(1)..] {
        let all_decided = with_aborted(segment, &mut |entries| {
            for entry in entries {
                if entry.first_offset < until {
                    aborted.push(*entry);
                }
                if entry.last_stable_offset >= until {
                    return true;
                }
            }
            false
        })?;
        if all_decided {
            break;
        }
    }
    aborted.sort_unstable_by_key(|entry| entry.first_offset);
    Ok(aborted)
}

#[cfg(test)]
mod tests;
