//! Presents the transactions that a restore has rolled back as aborted. The objects still have their commit markers, because a
//! restore writes nothing to the store. This module does no I/O.

use std::collections::HashSet;

use protocol::batch::{BatchHeader, EndMarker, TransactionOutcome, placed_prefix};
use protocol::grpc::v1::TierRollback;
use protocol::{Offset, ProducerId};
use storage::{AbortedTransaction, ReadCommittedResult};

/// The offset below which the rollback changes nothing.
pub(crate) fn first_offset(rollback: &TierRollback) -> i64 {
    rollback
        .open
        .iter()
        .map(|open| open.first_offset)
        .fold(rollback.cut_offset, i64::min)
}

fn covers(rollbacks: &[TierRollback], producer: ProducerId, Offset(offset): Offset) -> bool {
    rollbacks.iter().any(|rollback| {
        let mut open = rollback.open.iter();
        offset < rollback.end_offset
            && (offset >= rollback.cut_offset
                || open.any(|open| open.producer_id == producer.get() && open.first_offset <= offset))
    })
}

/// The batch's producer, if the batch has records or the marker of a transaction that is rolled back.
pub(crate) fn rolled_back_producer(rollbacks: &[TierRollback], header: &BatchHeader) -> Option<ProducerId> {
    header
        .producer_id
        .filter(|&id| header.is_transactional() && covers(rollbacks, id, header.base_offset))
}

/// Lists each rolled-back transaction in a read as aborted, and turns its marker into an abort marker.
pub(crate) fn apply(rollbacks: &[TierRollback], found: &mut ReadCommittedResult) {
    let (Some(first), next) = (found.read.first, found.read.next_offset) else {
        return;
    };
    if !rollbacks
        .iter()
        .any(|rollback| first_offset(rollback) < next.get() && first.get() < rollback.end_offset)
    {
        return;
    }
    // librdkafka takes one entry for each abort marker, so no transaction may be listed twice.
    found
        .aborted
        .retain(|aborted| !covers(rollbacks, aborted.producer_id, aborted.first_offset));
    let (mut rest, mut running) = (&found.read.bytes[..], HashSet::new());
    let mut bytes = Vec::with_capacity(rest.len());
    while let Ok(header) = BatchHeader::parse(rest) {
        let batch;
        (batch, rest) = rest.split_at(header.size);
        match (
            rolled_back_producer(rollbacks, &header),
            EndMarker::of(&header, batch),
        ) {
            (Some(producer_id), Some(marker)) => {
                running.remove(&producer_id);
                let abort = EndMarker {
                    end: TransactionOutcome::Abort,
                    ..marker
                };
                let abort = abort.batch(producer_id, header.producer_epoch, header.max_timestamp);
                let prefix = placed_prefix(&abort, header.base_offset, header.leader_epoch);
                bytes.extend_from_slice(&prefix);
                bytes.extend_from_slice(&abort[prefix.len()..]);
                continue;
            }
            (Some(producer_id), None) if !header.is_control() && running.insert(producer_id) => {
                found.aborted.push(AbortedTransaction {
                    producer_id,
                    first_offset: header.base_offset,
                });
            }
            _ => {}
        }
        bytes.extend_from_slice(batch);
    }
    found.aborted.sort_unstable_by_key(|aborted| aborted.first_offset);
    found.read.bytes = bytes.into();
}
