//! The records whose rows were erased from a table. They belong to the topic, so a rebuilt table leaves them out too.

use std::collections::BTreeMap;

use imbl::OrdMap;
use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::{MetadataRecord, TableErasureRecord};
use protocol::{LeaderEpoch, TopicPartition};

use super::tables::check_safe_defaults;
use crate::image_apply::RecordApplyResult;
use crate::{ClusterImage, records};

/// The most offsets in one record of a snapshot.
const OFFSETS_PER_RECORD: usize = 10_000;

/// A partition's erased offsets, each with the last leader epoch that its record can have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ErasedOffsets(OrdMap<i64, i32>);

impl ErasedOffsets {
    /// Whether this record's row was erased. After a truncation, a record of a later epoch can have the same offset.
    pub fn contains(&self, offset: i64, epoch: LeaderEpoch) -> bool {
        self.0.get(&offset).is_some_and(|&last| epoch.get() <= last)
    }

    pub(super) fn to_records(&self, tp: TopicPartition) -> Vec<MetadataRecord> {
        let mut by_epoch = BTreeMap::<i32, Vec<i64>>::new();
        for (&offset, &epoch) in &self.0 {
            by_epoch.entry(epoch).or_default().push(offset);
        }
        let chunks = by_epoch.iter().flat_map(|(&leader_epoch, offsets)| {
            offsets
                .chunks(OFFSETS_PER_RECORD)
                .map(move |offsets| TableErasureRecord {
                    topic_id: tp.topic_id.to_vec().into(),
                    partition: tp.partition.get(),
                    offsets: offsets.to_vec(),
                    leader_epoch,
                    forget_below: 0,
                })
        });
        chunks
            .map(|chunk| records::record(Record::TableErasure(chunk)))
            .collect()
    }
}

impl ClusterImage {
    pub(crate) fn add_table_erasure(&mut self, record: &TableErasureRecord) -> RecordApplyResult {
        let tp = records::topic_partition(&record.topic_id, record.partition)?;
        let ErasedOffsets(mut offsets) = self.tiering.table_erasures.remove(&tp).unwrap_or_default();
        offsets.extend(record.offsets.iter().map(|&offset| (offset, record.leader_epoch)));
        while let Some(&(first, _)) = offsets
            .get_min()
            .filter(|(first, _)| *first < record.forget_below)
        {
            offsets.remove(&first);
        }
        if !offsets.is_empty() {
            self.tiering.table_erasures.insert(tp, ErasedOffsets(offsets));
        }
        Ok(())
    }
}

/// Validates changes to the erased offsets, and returns their records.
pub fn table_erasure_records(
    image: &ClusterImage,
    erasures: &[TableErasureRecord],
) -> Result<Vec<MetadataRecord>, String> {
    check_safe_defaults(image)?;
    let record = |erasure: &TableErasureRecord| {
        let tp = records::topic_partition(&erasure.topic_id, erasure.partition)?;
        image.partition(tp).ok_or("the topic has been deleted")?;
        Ok(records::record(Record::TableErasure(erasure.clone())))
    };
    erasures.iter().map(record).collect()
}
