//! Retention and compaction wait for a topic's table, on every replica.
//!
//! Each commit stores the table's offsets with its pointer, and cleanup stops there. A broker whose disk runs low has the
//! controller release the held offsets first. So no record is removed before the metadata names it, whatever the store does.

use protocol::features::SAFE_DEFAULTS;
use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::{MetadataRecord, TableHoldRecord};
use protocol::{Offset, TopicId, TopicPartition};

use super::TieringImage;
use super::tables::{check_safe_defaults, partitions_of};
use crate::configs::TableMode;
use crate::image_apply::RecordApplyResult;
use crate::{ClusterImage, records};

impl TieringImage {
    /// The first offset of a partition that its table has not read. It is 0 before the first commit.
    pub fn table_offset(&self, tp: TopicPartition) -> Offset {
        let offsets = self.tables.get(&tp.topic_id).map(|table| &table.offsets);
        let offset = offsets.and_then(|offsets| offsets.get(usize::try_from(tp.partition.get()).ok()?));
        Offset(offset.copied().unwrap_or(0))
    }

    /// The holds on a topic's partitions.
    pub fn holds_of(&self, topic: TopicId) -> impl Iterator<Item = (&TopicPartition, &TableHoldRecord)> {
        self.table_holds.range(partitions_of(topic))
    }

    /// A partition's hold, if it has released offsets that the table has not read.
    pub fn released_hold(&self, tp: TopicPartition) -> Option<&TableHoldRecord> {
        let hold = self.table_holds.get(&tp)?;
        (hold.released_end > self.table_offset(tp).get()).then_some(hold)
    }

    pub(super) fn end_passed_holds(&mut self, topic: TopicId) {
        let holds = self.holds_of(topic);
        let passed = holds.filter(|(tp, hold)| hold.end_offset <= self.table_offset(**tp).get());
        for tp in passed.map(|(tp, _)| *tp).collect::<Vec<_>>() {
            self.table_holds.remove(&tp);
        }
    }
}

impl ClusterImage {
    /// The offset from which retention and compaction must keep a partition's records for its table. It is above every offset
    /// if they need not wait for one.
    pub fn held_for_table_from(&self, tp: TopicPartition) -> Offset {
        let topic = self.topics.get(&tp.topic_id);
        if self.metadata_version() < SAFE_DEFAULTS
            || topic.is_none_or(|topic| TableMode::of(self, &topic.name) == TableMode::Disabled)
        {
            return Offset(i64::MAX);
        }
        let released = self.tiering.released_hold(tp);
        released.map_or_else(|| self.tiering.table_offset(tp), |hold| Offset(hold.released_end))
    }

    pub(crate) fn set_table_hold(&mut self, record: &TableHoldRecord) -> RecordApplyResult {
        let tp = records::topic_partition(&record.topic_id, record.partition)?;
        self.tiering.table_holds.insert(tp, record.clone());
        Ok(())
    }
}

/// Merges brokers' reports with the known holds, and returns the records of those that change. A release only grows.
pub fn table_hold_records(
    image: &ClusterImage,
    reports: &[TableHoldRecord],
) -> Result<Vec<MetadataRecord>, String> {
    check_safe_defaults(image)?;
    let mut made = Vec::new();
    for report in reports {
        let tp = records::topic_partition(&report.topic_id, report.partition)?;
        let held_from = image.held_for_table_from(tp).get();
        if image.partition(tp).is_none() || report.end_offset <= held_from {
            continue;
        }
        let known = image.tiering.table_holds.get(&tp);
        let mut hold = report.clone();
        if report.released_end > held_from {
            let earlier = image.tiering.released_hold(tp).map(|hold| hold.released_start);
            hold.released_start = earlier.unwrap_or_else(|| report.released_start.max(held_from));
            hold.end_offset = known.map_or(0, |known| known.end_offset).max(report.end_offset);
        } else if known.is_some() {
            continue;
        }
        made.push(records::record(Record::TableHold(hold)));
    }
    Ok(made)
}
