//! Reads a range for a repair from a local replica, from strays or from the object store.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use protocol::batch::BatchIterator;
use protocol::grpc::v1::RepairCopy;
use protocol::{LeaderEpoch, Offset, TopicPartition};
use storage::{Log, ReadRequest, StorageError};

use super::READ_BYTES;
use crate::shared::SharedReplicaContext;
use crate::{Partition, PartitionReadError};

impl Partition {
    /// Returns what this replica holds at the start of `range`, whatever its role.
    pub(crate) async fn read_for_repair(
        &self,
        range: Range<Offset>,
    ) -> Result<RepairCopy, PartitionReadError> {
        let (guard, from) = (self.read_guard(), range.start);
        let high_watermark = self.offsets().high_watermark.get();
        let copy = self.read_guarded(guard, move |log| read_log(log, &range)).await?;
        self.repair_if_damaged();
        let copy = copy.map_err(|error| self.map_read_error(from, &error))?;
        Ok(RepairCopy {
            high_watermark,
            ..copy
        })
    }

    /// Returns the object store's batches from the start of `range`, or `None` if that offset was not uploaded. The copy
    /// is not intact if compaction has left a gap there, which the local log of a tiered topic must not have.
    pub(super) async fn read_store_for_repair(
        &self,
        range: &Range<Offset>,
    ) -> Result<Option<RepairCopy>, PartitionReadError> {
        let Some(pointer) = self.tier_pointer().filter(|pointer| {
            pointer.has_remote_records() && (pointer.log_start..pointer.end()).contains(&range.start)
        }) else {
            return Ok(None);
        };
        let reader = self.remote_reader()?;
        let upper = range.end.min(pointer.end());
        let (mut batches, mut next) = (Vec::new(), range.start);
        while next < upper && batches.len() < READ_BYTES {
            let from = next;
            reader.download(pointer.clone(), from).await;
            let request = ReadRequest::new(from..upper, READ_BYTES - batches.len());
            let read = match reader.read_cached(&pointer, request) {
                Some(Ok(found)) => found.read.bytes,
                _ if batches.is_empty() => return Err(PartitionReadError::RemoteStorage),
                _ => Bytes::new(),
            };
            for (header, batch) in BatchIterator::new(read).map_while(Result::ok) {
                if header.base_offset > next || header.record_count <= header.last_offset_delta {
                    break;
                }
                batches.extend_from_slice(&batch);
                next = header.next_offset();
            }
            if next == from {
                break;
            }
        }
        Ok(Some(RepairCopy {
            is_intact: !batches.is_empty(),
            next_offset: if batches.is_empty() { upper } else { next }.get(),
            batches: batches.into(),
            ..RepairCopy::default()
        }))
    }
}

fn read_log(log: &Log, range: &Range<Offset>) -> Result<RepairCopy, StorageError> {
    let (from, log_end) = (range.start, log.log_end_offset());
    let lacks_until = |next: Offset| RepairCopy {
        next_offset: next.min(range.end).get(),
        ..RepairCopy::default()
    };
    if from < log.log_start_offset() {
        return Ok(lacks_until(log.log_start_offset()));
    }
    if from >= log_end {
        return Ok(lacks_until(range.end));
    }
    // A read passes over a skipped range, which must not look like a gap that compaction left.
    let (mut upper, mut is_skipped) = (range.end.min(log_end), false);
    match log.damaged_ranges().iter().find(|damaged| damaged.end > from) {
        Some(damaged) if damaged.start > from => upper = upper.min(damaged.start),
        Some(damaged) if damaged.skipped => (upper, is_skipped) = (upper.min(damaged.end), true),
        Some(damaged) => return Ok(lacks_until(damaged.end)),
        None => {}
    }
    let read = |upper, max_bytes| log.read(ReadRequest::new(from..upper, max_bytes));
    let found = read(upper, READ_BYTES).and_then(|found| {
        if !found.bytes.is_empty() {
            return Ok(Some((found.bytes, found.next_offset)));
        }
        // Only a later batch proves that compaction has removed the whole range.
        let is_gap = read(log_end, 1)?.first.is_some_and(|first| first >= upper);
        Ok(is_gap.then(|| (Bytes::new(), upper)))
    });
    match found {
        Ok(Some((batches, next))) => Ok(RepairCopy {
            is_intact: !is_skipped,
            is_skipped,
            next_offset: next.get(),
            batches,
            epoch_at_end: log
                .epoch_at(range.end)
                .filter(|_| range.end < log_end)
                .map(LeaderEpoch::get),
            compacted_offset: log.first_dirty_offset().map_or(0, Offset::get),
            ..RepairCopy::default()
        }),
        Ok(None) => Ok(lacks_until(upper)),
        Err(StorageError::Damaged { end, .. }) => Ok(lacks_until(end)),
        Err(error) => Err(error),
    }
}

/// Returns what each of this broker's strays of the partition holds at the start of `range`.
pub(super) async fn read_strays(
    shared: &Arc<SharedReplicaContext>,
    tp: TopicPartition,
    range: Range<Offset>,
) -> Result<Vec<RepairCopy>, PartitionReadError> {
    let strays = shared.logs.former_replicas(tp);
    if strays.is_empty() {
        return Ok(Vec::new());
    }
    let read = shared.reads.run(move || {
        let copies = strays.iter().filter_map(|stray| {
            let found = stray.read(&range, READ_BYTES / strays.len());
            let found = found
                .inspect_err(
                    |error| tracing::warn!(name = stray.name, %error, "cannot read the stray for a repair"),
                )
                .ok()?;
            Some(RepairCopy {
                is_intact: !found.batches.is_empty(),
                next_offset: found.next.get(),
                batches: found.batches,
                is_stray: true,
                compacted_offset: found.compacted_to.get(),
                ..RepairCopy::default()
            })
        });
        copies.collect()
    });
    read.await.map_err(|_busy| PartitionReadError::Busy)
}
