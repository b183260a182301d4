//! Reads share groups' progress from the `__share_group_state` topic of an imported Kafka cluster.
//!
//! A group's state is spread over that topic's partitions, so no single machine can convert it during the import. The import
//! marks each partition as pending instead, with a topic setting that clients cannot set. The partition's first leader hands
//! the start offsets to the group coordinators, and removes the mark.

use std::collections::BTreeMap;

use metadata::{ClusterImage, ConfigResource};
use protocol::grpc::v1::{ImportedGroup, ImportedOffset};
use protocol::{PartitionIndex, TopicId, TopicPartition};

use crate::wire::{WireError, WireReader};

/// The topic in which Kafka's share coordinator stores its state.
pub const SHARE_GROUP_STATE: &str = "__share_group_state";
const PENDING_PREFIX: &str = "import.pending.partition.";
const SNAPSHOT_KEY: i16 = 0;
const UPDATE_KEY: i16 = 1;
/// Kafka's delivery states Acknowledged and Archived.
const FINISHED_STATES: [i8; 2] = [2, 4];

/// The topic setting that marks a partition as not converted yet.
pub fn pending_key(partition: PartitionIndex) -> String {
    format!("{PENDING_PREFIX}{partition}")
}

/// The partitions that are not converted yet. Share groups must wait while there are any.
pub fn pending_partitions(image: &ClusterImage) -> Vec<TopicPartition> {
    let Some(topic) = image.topic(SHARE_GROUP_STATE) else {
        return Vec::new();
    };
    let configs = image.configs.get(&ConfigResource::Topic(topic.name.clone()));
    let mut pending = Vec::new();
    if let Some(configs) = configs {
        let indexes = configs
            .keys()
            .filter_map(|key| key.strip_prefix(PENDING_PREFIX)?.parse().ok());
        pending.extend(indexes.map(|index| TopicPartition::new(topic.id, PartitionIndex(index))));
    }
    pending
}

/// Why a record of `__share_group_state` cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShareStateError {
    /// The bytes do not match the schema, as with Kafka 4.0's early access format.
    #[error(transparent)]
    Wire(#[from] WireError),
    /// The key or the value has an unknown version.
    #[error("unsupported {SHARE_GROUP_STATE} record version {0}")]
    Version(i16),
}

#[derive(Debug, Default)]
struct ShareProgress {
    start_offset: Option<i64>,
    /// The last offset of each finished range above the start offset, by its first offset.
    finished: BTreeMap<i64, i64>,
}

/// The progress that one partition of `__share_group_state` holds.
#[derive(Debug, Default)]
pub struct KafkaShareState(BTreeMap<(String, TopicPartition), ShareProgress>);

impl KafkaShareState {
    /// Applies the next record of the log.
    pub fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), ShareStateError> {
        let mut reader = WireReader::new(key);
        let is_snapshot = match reader.i16()? {
            SNAPSHOT_KEY => true,
            UPDATE_KEY => false,
            other => return Err(ShareStateError::Version(other)),
        };
        let key = (
            reader.string()?.to_owned(),
            TopicPartition::new(TopicId(reader.uuid()?), PartitionIndex(reader.i32()?)),
        );
        if is_snapshot {
            self.0.remove(&key);
        }
        let Some(value) = value else { return Ok(()) };
        let update = read_progress(value, is_snapshot)?;
        let progress = self.0.entry(key).or_default();
        progress.start_offset = progress.start_offset.max(update.start_offset);
        for (first, last) in update.finished {
            let known = progress.finished.entry(first).or_insert(last);
            *known = last.max(*known);
        }
        // Kafka stores the start offset as it was before the acknowledgements in the same record.
        while let Some(range) = progress
            .finished
            .first_entry()
            .filter(|range| Some(*range.key()) <= progress.start_offset)
        {
            progress.start_offset = progress.start_offset.max(Some(range.remove().saturating_add(1)));
        }
        Ok(())
    }

    /// The imports that set each group's first unfinished offset, in the partitions that still exist.
    pub fn into_imports(self, image: &ClusterImage) -> Vec<ImportedGroup> {
        let imports = self.0.into_iter().filter_map(|((group_id, tp), progress)| {
            image.partition(tp)?;
            let offset = ImportedOffset {
                topic: image.topics.get(&tp.topic_id)?.name.to_string(),
                partition: tp.partition.get(),
                offset: progress.start_offset?,
                ..ImportedOffset::default()
            };
            Some(ImportedGroup {
                group_id,
                share_group: true,
                offsets: vec![offset],
                ..ImportedGroup::default()
            })
        });
        imports.collect()
    }
}

fn read_progress(value: &[u8], is_snapshot: bool) -> Result<ShareProgress, ShareStateError> {
    let mut reader = WireReader::new(value);
    match reader.i16()? {
        0 => reader.flexible = true,
        other => return Err(ShareStateError::Version(other)),
    }
    // Both have a snapshot epoch and a leader epoch. A snapshot also has a state epoch, and two timestamps.
    let (epochs, timestamps) = if is_snapshot { (3, 2) } else { (2, 0) };
    (0..epochs).try_for_each(|_| reader.i32().map(drop))?;
    let start_offset = Some(reader.i64()?).filter(|&offset| offset >= 0);
    (0..timestamps).try_for_each(|_| reader.i64().map(drop))?;
    let mut finished = BTreeMap::new();
    for _ in 0..reader.count()? {
        let (first, last, state, _deliveries) = (reader.i64()?, reader.i64()?, reader.i8()?, reader.i16()?);
        reader.tagged_fields()?;
        if FINISHED_STATES.contains(&state) {
            finished.insert(first, last);
        }
    }
    reader.tagged_fields()?;
    reader.end()?;
    Ok(ShareProgress {
        start_offset,
        finished,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_offset_passes_only_finished_records() {
        let key = |version: u8| [&[0, version, 0, 1, b'g'][..], &[0; 20]].concat();
        let mut state = KafkaShareState::default();
        for (first, last, delivery_state, expected) in [(10_i64, 19_i64, 2, 0), (0, 9, 0, 0), (0, 9, 4, 20)] {
            let value = [
                &[0; 18][..],
                &[2],
                &first.to_be_bytes(),
                &last.to_be_bytes(),
                &[delivery_state, 0, 1, 0, 0],
            ]
            .concat();
            state.replay(&key(1), Some(&value)).unwrap();
            assert_eq!(state.0.values().next().unwrap().start_offset, Some(expected));
        }
        state.replay(&key(0), None).unwrap();
        assert!(state.0.is_empty());
    }
}
