//! Decides which brokers are asked for a damaged range, and whether a copy may replace it. Pure.

use std::ops::Range;

use metadata::PartitionRegistration;
use protocol::batch::BatchIterator;
use protocol::grpc::v1::RepairCopy;
use protocol::{BrokerId, LeaderEpoch, Offset};

/// Returns the brokers to ask, best first. Those without a replica come last, because they may have a stray.
pub(super) fn source_order(
    record: &PartitionRegistration,
    brokers: impl Iterator<Item = BrokerId>,
    me: BrokerId,
) -> Vec<BrokerId> {
    let mut order: Vec<_> = brokers.chain(record.replicas.iter().copied()).collect();
    order.sort_unstable_by_key(|&id| {
        let is_other_replica = id != me && record.replicas.contains(&id);
        (
            !is_other_replica,
            record.leader != Some(id),
            !record.isr.contains(&id),
            id,
        )
    });
    order.dedup();
    order
}

/// What the damaged replica still knows about the range that it has requested.
pub(super) struct DamagedLog<'a> {
    pub(super) range: Range<Offset>,
    /// Returns the leader epoch of an offset below the log end offset.
    pub(super) epoch_at: &'a dyn Fn(Offset) -> Option<LeaderEpoch>,
    /// Tombstones and markers below this offset may have been removed.
    pub(super) removed_below: Offset,
    pub(super) is_in_isr: bool,
}

impl DamagedLog<'_> {
    /// Whether an intact `copy` holds the records that this log had.
    pub(super) fn accepts(&self, copy: &RepairCopy, source_is_in_isr: bool) -> bool {
        let is_in_sync = source_is_in_isr && !copy.is_stray;
        // A copy that missed a compaction may hold a record whose tombstone or abort marker is gone.
        let may_resurrect =
            !is_in_sync && self.range.start.max(Offset(copy.compacted_offset)) < self.removed_below;
        let is_committed_on_both = is_in_sync && self.is_in_isr && copy.next_offset <= copy.high_watermark;
        !may_resurrect && (is_committed_on_both || self.has_same_epochs(copy))
    }

    /// Two logs that have the same leader epoch at an offset are equal up to that offset (KIP-101).
    fn has_same_epochs(&self, copy: &RepairCopy) -> bool {
        let at_end = copy.epoch_at_end.map(LeaderEpoch);
        if at_end.is_some() && at_end == (self.epoch_at)(self.range.end) {
            return true;
        }
        !copy.batches.is_empty()
            && BatchIterator::new(copy.batches.clone()).all(|batch| {
                batch.is_ok_and(|(header, _)| {
                    (self.epoch_at)(header.last_offset()) == Some(header.leader_epoch)
                })
            })
    }
}

/// Cuts a copy of the offsets from `start` on at its first gap, unless it shows signs of compaction. Its replica may have
/// copied that gap from a broker with a missing segment.
pub(super) fn cut_at_unexplained_gap(mut copy: RepairCopy, start: Offset) -> RepairCopy {
    if !copy.is_intact || copy.compacted_offset > 0 {
        return copy;
    }
    let (mut next, mut len, mut resume) = (start, 0, None);
    for (header, _) in BatchIterator::new(copy.batches.clone()).map_while(Result::ok) {
        if header.record_count <= header.last_offset_delta {
            return copy;
        }
        if header.base_offset > next {
            resume.get_or_insert(header.base_offset);
        } else {
            (next, len) = (header.next_offset(), len + header.size);
        }
    }
    copy.batches.truncate(len);
    copy.is_intact = len > 0;
    copy.next_offset = if copy.is_intact {
        next.get()
    } else {
        resume.map_or(copy.next_offset, Offset::get)
    };
    copy
}

#[cfg(test)]
mod tests {
    use protocol::batch::BatchBuilder;

    use super::*;

    fn log() -> DamagedLog<'static> {
        DamagedLog {
            range: Offset(10)..Offset(11),
            epoch_at: &|_| Some(LeaderEpoch(3)),
            removed_below: Offset::ZERO,
            is_in_isr: true,
        }
    }

    fn copy(epoch: i32) -> RepairCopy {
        let builder = BatchBuilder {
            base_offset: Offset(10),
            leader_epoch: LeaderEpoch(epoch),
            ..Default::default()
        };
        RepairCopy {
            is_intact: true,
            next_offset: 11,
            batches: builder.build_records(&[(None, None)]).into(),
            ..Default::default()
        }
    }

    #[test]
    fn records_of_another_leader_epoch_are_rejected() {
        assert!(log().accepts(&copy(3), false));
        assert!(!log().accepts(&copy(2), false));
        assert!(
            !log().accepts(&copy(2), true),
            "an ISR member may not have truncated yet"
        );
    }

    #[test]
    fn only_compaction_explains_a_gap_in_a_copy() {
        assert_eq!(cut_at_unexplained_gap(copy(3), Offset(10)), copy(3));
        let cut = cut_at_unexplained_gap(copy(3), Offset(5));
        assert_eq!((cut.is_intact, cut.next_offset), (false, 10));
        let compacted = RepairCopy {
            compacted_offset: 11,
            ..copy(3)
        };
        assert!(cut_at_unexplained_gap(compacted, Offset(5)).is_intact);
    }

    #[test]
    fn a_range_without_batches_needs_other_evidence() {
        let empty = || RepairCopy {
            batches: bytes::Bytes::new(),
            ..copy(3)
        };
        assert!(!log().accepts(&empty(), true));
        assert!(log().accepts(
            &RepairCopy {
                epoch_at_end: Some(3),
                ..empty()
            },
            false
        ));
        let committed = RepairCopy {
            high_watermark: 11,
            ..empty()
        };
        assert!(log().accepts(&committed, true));
        assert!(!log().accepts(&committed, false));
    }

    #[test]
    fn a_copy_that_missed_a_compaction_cannot_bring_back_deleted_keys() {
        let log = DamagedLog {
            removed_below: Offset(50),
            ..log()
        };
        let stray = |compacted_offset| RepairCopy {
            is_stray: true,
            compacted_offset,
            ..copy(3)
        };
        assert!(!log.accepts(&stray(49), true));
        assert!(log.accepts(&stray(50), true));
    }
}
