//! Selects the records of `__consumer_offsets` that Kafka gets.
//!
//! Kafka fails to load a whole partition if one group's records come in an order that it would not have written. It therefore
//! gets no history of groups: only the current records of each classic or KIP-848 group, and the offsets that were not deleted.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::mem::{Discriminant, discriminant};
use std::path::Path;

use coordinator::group::GroupId;
use coordinator::group::records::{GroupStateChange, OffsetKey, ShareGroupChange};
use protocol::batch::{BatchHeader, CompactedHeaderFields, HEADER_LEN, LENGTH_OVERHEAD, emptied, thin};
use protocol::records::{self, DecompressionLimits, RecordIterator, RequiredOffsetDeltaOrder};
use protocol::{Offset, TopicPartition};

use crate::error::Result;
use crate::segments::{self, BatchReader, for_each_record};

/// The current records of one group, which all have one type.
#[derive(Debug, Default)]
struct CurrentRecords {
    group_type: Option<Discriminant<GroupStateChange>>,
    by_key: HashMap<Vec<u8>, Offset>,
}

/// The result of a first pass over a partition's log.
#[derive(Debug, Default)]
pub(super) struct GroupRecordFilter {
    /// The log offsets of the groups' current records.
    current: HashSet<Offset>,
    /// The log offset of each committed offset's last tombstone.
    deleted: HashMap<OffsetKey, Offset>,
    /// Each share group's start offsets, as text.
    share_offsets: BTreeMap<GroupId, BTreeMap<TopicPartition, String>>,
}

impl GroupRecordFilter {
    pub(super) fn scan(dir: &Path, advice: &'static str) -> Result<Self> {
        let (mut filter, mut groups) = (Self::default(), HashMap::<GroupId, CurrentRecords>::new());
        let mut visit = |offset, key: &[u8], value: Option<&[u8]>| {
            // Ottla has skipped what it cannot decode, such as the records of Kafka's share groups and streams groups.
            let Ok(change) = GroupStateChange::decode(key, value) else {
                return Ok(());
            };
            match &change {
                GroupStateChange::Offset(key, None) => _ = filter.deleted.insert(key.clone(), offset),
                GroupStateChange::Classic(id, _) | GroupStateChange::Consumer(id, _) => {
                    let group = groups.entry(id.clone()).or_default();
                    group.by_key.remove(key);
                    if value.is_some() {
                        if group.group_type.replace(discriminant(&change)) != Some(discriminant(&change)) {
                            group.by_key.clear();
                        }
                        group.by_key.insert(key.to_vec(), offset);
                    }
                }
                GroupStateChange::Share(id, ShareGroupChange::Window(tp, record)) => {
                    let starts = filter.share_offsets.entry(id.clone()).or_default();
                    starts.remove(tp);
                    if let Some(record) = record
                        && let Some(window) = &record.window
                    {
                        starts.insert(
                            *tp,
                            format!("{}:{} at {}", record.topic, tp.partition, window.start_offset),
                        );
                    }
                }
                _ => {}
            }
            Ok(())
        };
        for segment in segments::list(dir)? {
            let mut reader = BatchReader::open(&segment.path, advice)?;
            while let Some(header) = reader.next_batch()? {
                if !header.is_control() {
                    let visited = for_each_record(&header, reader.batch(), &mut visit);
                    visited.map_err(|problem| reader.invalid(problem))?;
                }
            }
        }
        filter.current = groups
            .into_values()
            .flat_map(|group| group.by_key.into_values())
            .collect();
        Ok(filter)
    }

    /// Names the share groups, with the start offsets that the operator must set in Kafka.
    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        self.share_offsets.iter().filter(|(_, starts)| !starts.is_empty()).map(|(id, starts)| {
            let starts: Vec<_> = starts.values().map(String::as_str).collect();
            format!(
                "share group {:?} is not exported. Before its consumers start, set its start offsets with kafka-share-groups \
                 --reset-offsets: {}",
                id.as_str(),
                starts.join(", ")
            )
        })
    }

    fn keeps(&self, offset: Offset, key: &[u8]) -> bool {
        match GroupStateChange::decode(key, None) {
            Ok(GroupStateChange::Offset(key, _)) => self.deleted.get(&key) < Some(&offset),
            _ => self.current.contains(&offset),
        }
    }

    /// The batch with only the selected records, as compaction would leave it. `None` if it keeps all.
    pub(super) fn thinned(&self, header: &BatchHeader, batch: &[u8]) -> Result<Option<Vec<u8>>, String> {
        if header.is_control() || header.record_count == 0 {
            return Ok(None);
        }
        let compression = header.compression().map_err(|error| error.to_string())?;
        let input = records::open(compression, &batch[HEADER_LEN..], DecompressionLimits::STORED);
        let input = input.map_err(|error| error.to_string())?;
        let mut records = RecordIterator::keeping(input, header, RequiredOffsetDeltaOrder::Ascending);
        let (mut kept, mut record_count) = (emptied(batch).to_vec(), 0);
        while let Some(record) = records.next_record().map_err(|error| error.to_string())? {
            let (bytes, offset) = (
                records.record(),
                Offset(header.base_offset.get() + i64::from(record.offset_delta)),
            );
            if record.key.is_some_and(|key| self.keeps(offset, key.of(bytes))) {
                kept.extend_from_slice(bytes);
                record_count += 1;
            }
        }
        if record_count == header.record_count {
            return Ok(None);
        }
        let length = i32::try_from(kept.len() - LENGTH_OVERHEAD).map_err(|error| error.to_string())?;
        kept[LENGTH_OVERHEAD - size_of::<i32>()..LENGTH_OVERHEAD].copy_from_slice(&length.to_be_bytes());
        let fields = CompactedHeaderFields {
            record_count,
            base_timestamp: header.base_timestamp,
            delete_horizon: header.delete_horizon().is_some(),
            max_timestamp: header.max_timestamp,
        };
        thin(&mut kept, &fields);
        Ok(Some(kept))
    }
}
