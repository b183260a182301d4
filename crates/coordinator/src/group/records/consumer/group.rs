//! The group-level records: the group epoch, the target assignment epoch and, up to Kafka 4.0, the topic metadata.

use std::{collections::BTreeSet, sync::Arc};

use protocol::{PartitionIndex, TopicId};

use super::{
    super::{super::ids::GroupEpoch, RecordError},
    assignment::read_partition,
};
use crate::wire::{WireReader, WireWriter};

/// The tagged field number of the topic metadata hash, which Kafka added to the group's record in 4.1.
const METADATA_HASH: u32 = 0;

/// A group's epoch, and the hash of its topics' metadata in that epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConsumerGroupMetadata {
    /// The group epoch, which increases whenever the members, their subscriptions or the topics change.
    pub epoch: GroupEpoch,
    /// The hash of the subscribed topics' metadata, or 0 if an older record has none.
    pub metadata_hash: i64,
}

impl ConsumerGroupMetadata {
    pub(super) fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError> {
        let epoch = read_epoch(reader)?;
        let mut metadata_hash = 0;
        reader.known_tagged_fields(|tag, mut field| {
            if tag == METADATA_HASH {
                metadata_hash = field.i64()?;
                field.end()?;
            }
            Ok::<_, RecordError>(())
        })?;
        Ok(Self { epoch, metadata_hash })
    }

    pub(super) fn write(self, writer: &mut WireWriter) {
        writer.i32(self.epoch.0);
        if self.metadata_hash == 0 {
            writer.no_tagged_fields();
        } else {
            writer.tagged_field(METADATA_HASH, |field| field.i64(self.metadata_hash));
        }
    }
}

/// Reads an epoch, which must not be negative.
fn read_epoch(reader: &mut WireReader<'_>) -> Result<GroupEpoch, RecordError> {
    match reader.i32()? {
        epoch if epoch >= 0 => Ok(GroupEpoch(epoch)),
        epoch => Err(RecordError::Epoch(epoch)),
    }
}

pub(super) fn read_target_epoch(reader: &mut WireReader<'_>) -> Result<GroupEpoch, RecordError> {
    let epoch = read_epoch(reader)?;
    reader.tagged_fields()?;
    Ok(epoch)
}

pub(super) fn write_target_epoch(epoch: GroupEpoch, writer: &mut WireWriter) {
    writer.i32(epoch.0);
    writer.no_tagged_fields();
}

/// A group's topic metadata, as Kafka wrote it up to 4.0. It is not used. Like Kafka 4.1, a coordinator that finds this
/// record writes a tombstone for it with the next group epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionMetadata {
    /// The topics.
    pub topics: Vec<TopicMetadata>,
}

/// One topic in a [`PartitionMetadata`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicMetadata {
    /// The topic id.
    pub id: TopicId,
    /// The topic name.
    pub name: Arc<str>,
    /// The number of partitions.
    pub partitions: i32,
    /// The racks of each partition, if they were known.
    pub racks: Vec<(PartitionIndex, BTreeSet<Arc<str>>)>,
}

impl PartitionMetadata {
    pub(super) fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError> {
        // Here and below, each element consumes input, so a bogus count fails at the end of the record.
        let mut topics = Vec::new();
        for _ in 0..reader.count()? {
            topics.push(TopicMetadata::read(reader)?);
        }
        reader.tagged_fields()?;
        Ok(Self { topics })
    }

    pub(super) fn write(&self, writer: &mut WireWriter) {
        writer.count(self.topics.len());
        for topic in &self.topics {
            topic.write(writer);
        }
        writer.no_tagged_fields();
    }
}

impl TopicMetadata {
    fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError> {
        let id = TopicId(reader.uuid()?);
        let name = reader.string()?.into();
        let partitions = reader.i32()?;
        let mut racks = Vec::new();
        for _ in 0..reader.count()? {
            let partition = read_partition(reader)?;
            let mut names = BTreeSet::new();
            for _ in 0..reader.count()? {
                names.insert(reader.string()?.into());
            }
            reader.tagged_fields()?;
            racks.push((partition, names));
        }
        reader.tagged_fields()?;
        Ok(Self {
            id,
            name,
            partitions,
            racks,
        })
    }

    fn write(&self, writer: &mut WireWriter) {
        writer.uuid(self.id.0);
        writer.string(&self.name);
        writer.i32(self.partitions);
        writer.count(self.racks.len());
        for (partition, names) in &self.racks {
            writer.i32(partition.0);
            writer.count(names.len());
            for name in names {
                writer.string(name);
            }
            writer.no_tagged_fields();
        }
        writer.no_tagged_fields();
    }
}
