//! The image with which a recovered quorum begins.
//!
//! Lost entries may have used any later epoch or producer id, so all of them continue far ahead. Two recoveries of the same image
//! must not use the same ones either, or replicas could not find where their logs diverge. So epochs also advance by one for each
//! second that has passed, which puts a later recovery ahead of an earlier one that it has never seen.

use std::sync::Arc;

use protocol::LeaderEpoch;
use protocol::grpc::v1::MetadataRecord;
use protocol::grpc::v1::metadata_record::Record;

use crate::{ClusterImage, QuorumRecoveryHistoryEntry, SnapshotError, SnapshotReader, snapshot_entries};

/// The minimum amount by which a quorum recovery raises every partition's epochs. It exceeds the number of changes that
/// a partition can have had in the lost metadata entries.
const EPOCHS_AHEAD: i32 = 1 << 16;
/// The reference time for a log's first quorum recovery: 2026-01-01, in milliseconds since 1970. A recovery also raises
/// epochs by the number of seconds since the previous recovery, or since this time if there was none.
const FIRST_TIME_MS: i64 = 1_767_225_600_000;
/// The cap on the elapsed seconds by which a quorum recovery raises epochs, in case a clock is far off.
const MAX_SECONDS: i64 = 1 << 29;
/// The minimum number of producer ids that a quorum recovery skips. It exceeds the number that the lost metadata
/// entries can have allocated.
const PRODUCER_IDS_AHEAD: i64 = 10_000_000;
/// The upper bound on the additional producer ids that a quorum recovery skips. The actual number is derived from the
/// recovery's random start offset.
const RANDOM_PRODUCER_IDS: i64 = 1 << 40;

/// Why the metadata image of a recovered quorum cannot be built.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum QuorumRecoveryImageError {
    /// The metadata cannot be rebuilt.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// A partition's epoch would overflow Kafka's 32 bits when the quorum recovery raises it.
    #[error(
        "the quorum was recovered too many times with `ottla quorum recover`: another recovery would overflow \
     the epoch numbers"
    )]
    Exhausted,
}

/// Builds the first metadata image of a recovered quorum from `base`, at the start offset of `recovery` and in
/// controller epoch `epoch`. Epochs and the next producer id are raised beyond any that the lost entries can have used.
pub fn recovered_image(
    base: &ClusterImage,
    recovery: QuorumRecoveryHistoryEntry,
    epoch: LeaderEpoch,
) -> Result<ClusterImage, QuorumRecoveryImageError> {
    let (mut header, entries) = snapshot_entries(base);
    header.last_offset = recovery.start.get();
    header.last_epoch = epoch.get();
    let mut reader = SnapshotReader::new(&header)?;
    let previous_ms = base
        .recoveries
        .last()
        .map_or(FIRST_TIME_MS, |previous| previous.time_ms);
    let seconds = (recovery.time_ms.saturating_sub(previous_ms) / 1000).clamp(0, MAX_SECONDS);
    for mut entry in entries {
        for record in &mut entry.records {
            raise_epochs(record, EPOCHS_AHEAD + seconds as i32)?;
        }
        reader.entry(&entry)?;
    }
    let mut image = reader.finish();
    image.mirrors.cancel_truncations();
    if image.metadata_version() >= crate::image_apply::RECORDS_UNCLEAN_ELECTIONS {
        // The operator has accepted that the lost entries may have elected other leaders.
        image.assume_unclean_elections(|partition| partition.replicas.len() > 1);
    }
    let producer_ids = PRODUCER_IDS_AHEAD + recovery.start.get().rem_euclid(RANDOM_PRODUCER_IDS);
    image.next_producer_id.0 = image.next_producer_id.get().saturating_add(producer_ids);
    image.recoveries.push(recovery);
    image.claim_history.record(recovery.start, (epoch, image.claim));
    Ok(image)
}

/// Returns `base` with every partition's epochs and the next producer id raised to at least their values in `other`. A
/// quorum recovery that discards the metadata image `other` starts from this result, because a broker that rejoins
/// later may still have records written under those epochs.
pub fn with_epochs_of(mut base: ClusterImage, other: &ClusterImage) -> ClusterImage {
    base.next_producer_id = base.next_producer_id.max(other.next_producer_id);
    base.producer_id_range_start = base.producer_id_range_start.max(other.producer_id_range_start);
    base.shared_producer_ids_end = base.shared_producer_ids_end.max(other.shared_producer_ids_end);
    let deleted = other.undelete.topics.values().map(|deleted| &deleted.topic);
    for theirs in other.topics.values().chain(deleted) {
        let deleted = base.undelete.topics.get_mut(&theirs.id);
        let deleted = deleted.map(|deleted| &mut Arc::make_mut(deleted).topic);
        let Some(topic) = base.topics.get_mut(&theirs.id).or(deleted) else {
            continue;
        };
        for (index, theirs) in &theirs.partitions {
            if let Some(partition) = Arc::make_mut(topic).partitions.get_mut(index).map(Arc::make_mut) {
                partition.leader_epoch = partition.leader_epoch.max(theirs.leader_epoch);
                partition.partition_epoch = partition.partition_epoch.max(theirs.partition_epoch);
            }
        }
    }
    base
}

fn raise_epochs(record: &mut MetadataRecord, by: i32) -> Result<(), QuorumRecoveryImageError> {
    if let Some(Record::Partition(partition)) = &mut record.record {
        for epoch in [&mut partition.leader_epoch, &mut partition.partition_epoch] {
            *epoch = epoch.checked_add(by).ok_or(QuorumRecoveryImageError::Exhausted)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use protocol::{BrokerId, DirectoryId, Offset, PartitionEpoch, PartitionIndex, TopicId, TopicPartition};

    use super::*;
    use crate::{PartitionRegistration, records};

    #[test]
    fn no_epoch_or_producer_id_is_used_twice() {
        let tp = TopicPartition::new(TopicId::random(), PartitionIndex(0));
        let partition = PartitionRegistration {
            replicas: vec![BrokerId(1)],
            directories: vec![DirectoryId::ZERO],
            isr: vec![BrokerId(1)],
            elr: Vec::new(),
            leader: Some(BrokerId(1)),
            leader_epoch: LeaderEpoch(4),
            partition_epoch: PartitionEpoch(6),
            adding: Vec::new(),
            removing: Vec::new(),
        };
        let name = "t".parse().expect("a topic's name");
        let made = [
            records::topic_record(tp.topic_id, &name),
            records::partition_record(tp, &partition),
        ];
        let mut base = ClusterImage::default().speculate(&made).expect("fits");
        base.offset = Some(Offset(9));
        let deleted = TopicId::random();
        base.deleted_topics.insert(deleted);
        let recovery = QuorumRecoveryHistoryEntry {
            base: Offset(9),
            base_epoch: LeaderEpoch(0),
            start: Offset(1 << 40),
            time_ms: 1,
        };
        let next = recovered_image(&base, recovery, LeaderEpoch(1 << 21)).expect("there is room");
        assert_eq!(
            (next.offset, next.epoch),
            (Some(recovery.start), LeaderEpoch(1 << 21))
        );
        let moved = next.partition(tp).expect("it is there");
        assert_eq!(moved.leader_epoch, LeaderEpoch(4 + EPOCHS_AHEAD));
        assert_eq!(moved.partition_epoch, PartitionEpoch(6 + EPOCHS_AHEAD));
        assert_eq!((&moved.isr, moved.leader), (&partition.isr, partition.leader));
        assert_eq!(next.next_producer_id.get(), PRODUCER_IDS_AHEAD);
        assert!(next.continues(&base) && next.is_topic_deleted(deleted));

        let again = recovered_image(&next, recovery, next.epoch).expect("there is room");
        assert_eq!(again.next_producer_id.get(), 2 * PRODUCER_IDS_AHEAD);
        assert_eq!(again.recoveries.len(), 2);

        let competing = QuorumRecoveryHistoryEntry {
            start: Offset(recovery.start.get() + 5_000),
            time_ms: FIRST_TIME_MS + 5_000_000,
            ..recovery
        };
        let other = recovered_image(&base, competing, next.epoch).expect("there is room");
        let other_epoch = other.partition(tp).expect("it is there").leader_epoch;
        assert_eq!(other_epoch, LeaderEpoch(4 + EPOCHS_AHEAD + 5_000));
        assert!(other.next_producer_id > next.next_producer_id);
        let raised = with_epochs_of(base, &other);
        assert_eq!(
            raised.partition(tp).expect("it is there").leader_epoch,
            other_epoch
        );
        assert_eq!(raised.next_producer_id, other.next_producer_id);
    }
}
