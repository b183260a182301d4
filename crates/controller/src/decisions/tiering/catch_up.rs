//! Lets a pointer catch up with a shorter manifest, when the metadata has lost a mirror's truncation.

use metadata::{ClusterImage, records, tiering};
use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::tier_state_change::Kind;
use protocol::grpc::v1::{ManifestSummary, MetadataRecord, TierPointerRecord, TierStateChange};
use protocol::{BrokerId, PartitionIndex, TopicId, TopicPartition};

use super::{ChangeResult, TieringError};

pub(super) fn state_records(
    image: &ClusterImage,
    broker: BrokerId,
    change: &TierStateChange,
) -> ChangeResult {
    let mut made: Vec<_> = lost_truncation(image, change).into_iter().collect();
    let lowered = image.speculate(&made)?;
    made.extend(tiering::state_records(&lowered, broker, change).map_err(TieringError::Conflict)?);
    Ok(made)
}

/// The record that lowers a pointer, so that the newer manifest can replace it in the same batch.
fn lost_truncation(image: &ClusterImage, change: &TierStateChange) -> Option<MetadataRecord> {
    let Some(Kind::CatchUp(change)) = &change.kind else {
        return None;
    };
    let tp = TopicPartition::new(
        TopicId::from_slice(&change.topic_id)?,
        PartitionIndex(change.partition),
    );
    let (pointer, found) = (image.tiering.pointer(tp)?, change.manifest.as_ref()?);
    let mut manifest = ManifestSummary::clone(pointer.manifest.as_deref()?);
    if found.sequence <= manifest.sequence || !(0..manifest.end_offset).contains(&found.end_offset) {
        return None;
    }
    manifest.end_offset = found.end_offset;
    for rollback in &mut manifest.rollbacks {
        rollback.end_offset = rollback.end_offset.min(found.end_offset);
    }
    Some(records::record(Record::TierPointer(TierPointerRecord {
        topic_id: change.topic_id.clone(),
        partition: change.partition,
        log_start_offset: pointer.log_start.get().min(found.end_offset),
        manifest: Some(manifest),
        is_truncation: true,
    })))
}
