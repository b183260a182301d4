//! The pointers of Iceberg tables, and the rules that change them.
//!
//! A table's offsets are in its metadata file. Replacing the pointer only if it still names the file that the writer has
//! continued from therefore adds each record once, however many writers are running.

use std::ops::RangeInclusive;
use std::sync::Arc;

use imbl::OrdMap;
use protocol::features::SAFE_DEFAULTS;
use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::{MetadataRecord, TableCommit, TableRecord, TierPurgeState};
use protocol::{PartitionIndex, TopicId, TopicPartition};

use super::commit::MAX_KEY_BYTES;
use crate::configs::{TableMode, keeps_table};
use crate::image_apply::{RecordApplyResult, contradiction};
use crate::{ClusterImage, records};

/// The directory below the cluster's that holds the tables.
pub const TABLES_DIRECTORY: &str = "tables";
/// How much of a topic's name is in the name of its table's directory, which a file system limits to 255 bytes.
const NAME_BYTES: usize = 150;

/// The committed state of a topic's table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TablePointer {
    /// The directory of the table's files.
    pub directory: String,
    /// Increases with every commit, and is 0 before the first.
    pub sequence: u64,
    /// The name of the current metadata file, or empty before the first commit.
    pub metadata_file: String,
    /// The start offset of the last quorum recovery that the writer has accounted for.
    pub recovery: i64,
    /// The generation of the last claim whose uploads the writer has taken over.
    pub claim: u64,
    /// For each partition in order, the first offset that the table has not read. Retention and compaction stop there.
    pub offsets: Vec<i64>,
}

impl TablePointer {
    /// The key of the current metadata file, once there is one.
    pub fn metadata_key(&self) -> Option<String> {
        (self.sequence > 0).then(|| format!("{}/metadata/{}", self.directory, self.metadata_file))
    }

    /// The pointer once the writer has accounted for every quorum recovery and every claim that kept another copy's uploads.
    /// If that differs from this one, the store may have newer versions.
    pub fn caught_up(&self, image: &ClusterImage) -> Self {
        Self {
            recovery: image.last_recovery_start(),
            claim: self.claim.max(last_kept_claim(image)),
            ..self.clone()
        }
    }

    /// The pointer as the record for the table of `topic`.
    pub fn to_record(&self, topic: TopicId) -> TableRecord {
        TableRecord {
            topic_id: topic.to_vec().into(),
            directory: self.directory.clone(),
            sequence: self.sequence,
            metadata_file: self.metadata_file.clone(),
            recovery: self.recovery,
            claim: self.claim,
            offsets: self.offsets.clone(),
        }
    }
}

/// The keys of all possible partitions of a topic.
pub(super) fn partitions_of(topic: TopicId) -> RangeInclusive<TopicPartition> {
    TopicPartition::new(topic, PartitionIndex(0))..=TopicPartition::new(topic, PartitionIndex(i32::MAX))
}

fn remove_partitions<T: Clone>(map: &mut OrdMap<TopicPartition, T>, topic: TopicId) {
    let partitions: Vec<_> = map.range(partitions_of(topic)).map(|(tp, _)| *tp).collect();
    for tp in partitions {
        map.remove(&tp);
    }
}

/// Fails below the level at which the metadata has holds, erasures and reboots.
pub(super) fn check_safe_defaults(image: &ClusterImage) -> Result<(), String> {
    if image.metadata_version() < SAFE_DEFAULTS {
        return Err(format!(
            "this needs metadata.version {SAFE_DEFAULTS}: once every node runs this version, run `ottla features upgrade`"
        ));
    }
    Ok(())
}

fn last_kept_claim(image: &ClusterImage) -> u64 {
    let state = &image.tiering.state;
    let claim = state
        .owner
        .as_ref()
        .and_then(|owner| Some(owner.fork.as_ref()?.generation));
    claim
        .filter(|&claim| claim > state.discarded_generation)
        .unwrap_or(0)
}

/// Whether `directory` is that of a table, and not of a tiered topic.
pub fn is_table_directory(directory: &str) -> bool {
    directory.split('/').nth(1) == Some(TABLES_DIRECTORY)
}

pub(super) fn table_record(topic: TopicId, pointer: &TablePointer) -> MetadataRecord {
    records::record(Record::Table(pointer.to_record(topic)))
}

/// Returns the record that gives a topic's table its directory. There is none if it has one.
pub fn create_table_records(image: &ClusterImage, topic_id: &[u8]) -> Result<Vec<MetadataRecord>, String> {
    let id = records::topic_id(topic_id)?;
    let topic = image.topics.get(&id);
    let topic = topic.filter(|topic| TableMode::of(image, &topic.name) != TableMode::Disabled);
    let name = topic
        .ok_or("the topic was deleted, or its table was disabled")?
        .name
        .as_str();
    if image.tiering.tables.contains_key(&id) {
        return Ok(Vec::new());
    }
    let lineage = image.lineage.map_or_default(|lineage| lineage.id);
    let directory = image.unused_directory(&format!("{lineage}/{TABLES_DIRECTORY}/{name:.NAME_BYTES$}-{id}"));
    let pointer = TablePointer {
        directory,
        ..TablePointer::default()
    };
    Ok(vec![table_record(id, &pointer.caught_up(image))])
}

/// Validates a writer's commit, and returns its record. There is none if the commit has been applied already.
pub fn commit_table_records(
    image: &ClusterImage,
    commit: &TableCommit,
) -> Result<Vec<MetadataRecord>, String> {
    let next = commit.table.as_ref().ok_or("the commit has no table")?;
    let id = records::topic_id(&next.topic_id)?;
    let current = image.tiering.tables.get(&id);
    let current = current.filter(|table| table.directory == next.directory && image.topics.contains_key(&id));
    let current = current.ok_or("the table or its topic has been deleted")?;
    if current.to_record(id) == *next {
        return Ok(Vec::new());
    }
    if commit.previous_metadata_file != current.metadata_file
        || next.sequence <= current.sequence
        || next.recovery != image.last_recovery_start()
        || next.claim < last_kept_claim(image)
    {
        return Err("another writer has changed the table".to_owned());
    }
    let is_released = |&partition: &i32| {
        let tp = TopicPartition::new(id, PartitionIndex(partition));
        image.tiering.released_hold(tp).is_some()
    };
    if commit.unreported_partitions.iter().any(is_released) {
        return Err("cleanup has stopped waiting for the table during this commit".to_owned());
    }
    if image.tiering.store.as_ref() != Some(&commit.store_id) {
        return Err("the table's files are not in the cluster's store".to_owned());
    }
    if !(1..=MAX_KEY_BYTES).contains(&next.metadata_file.len()) || next.metadata_file.contains('/') {
        return Err("the name of the metadata file is invalid".to_owned());
    }
    Ok(vec![records::record(Record::Table(next.clone()))])
}

/// Returns the record that deletes the table in `directory`. There is none if no table is there.
pub fn delete_table_records(image: &ClusterImage, directory: &str) -> Vec<MetadataRecord> {
    let tables = image.tiering.tables.iter();
    tables
        .filter(|(_, table)| table.directory == directory)
        .map(|(&id, _)| table_record(id, &TablePointer::default()))
        .collect()
}

impl ClusterImage {
    pub(crate) fn set_table(&mut self, record: &TableRecord) -> RecordApplyResult {
        let id = records::topic_id(&record.topic_id)?;
        if !self.topics.contains_key(&id) && !self.undelete.topics.contains_key(&id) {
            return contradiction(format!("topic {id} does not exist"));
        }
        if record.directory.is_empty() {
            self.remove_table(id, &OrdMap::new());
            return Ok(());
        }
        let pointer = TablePointer {
            directory: record.directory.clone(),
            sequence: record.sequence,
            metadata_file: record.metadata_file.clone(),
            recovery: record.recovery,
            claim: record.claim,
            offsets: record.offsets.clone(),
        };
        self.tiering.tables.insert(id, Arc::new(pointer));
        self.tiering.end_passed_holds(id);
        Ok(())
    }

    /// Like [`Self::remove_table`], for a topic that is gone for good.
    pub(crate) fn remove_table_with_topic(&mut self, id: TopicId, configs: &OrdMap<String, String>) {
        self.remove_table(id, configs);
        remove_partitions(&mut self.tiering.table_erasures, id);
    }

    /// Forgets a topic's table, and schedules its directory for a purge unless the topic's `configs` keep it.
    fn remove_table(&mut self, id: TopicId, configs: &OrdMap<String, String>) {
        remove_partitions(&mut self.tiering.table_holds, id);
        if let Some(table) = self.tiering.tables.remove(&id)
            && !keeps_table(configs)
        {
            let directory = table.directory.clone();
            self.tiering.purges.insert(directory, TierPurgeState::Scheduled);
        }
    }
}
