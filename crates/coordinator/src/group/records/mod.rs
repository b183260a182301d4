//! The records of `__consumer_offsets`, in Kafka's own schemas.
//!
//! A key starts with a version that also identifies the record type: 0 and 1 are committed offsets, 2 is a classic
//! group, 3 to 8 and 16 are KIP-848 groups, and the others are share and streams groups. Ottla skips Kafka's records of
//! those two types, and has its own from 1000. A value starts with the
//! version of its own schema. A null value is a tombstone.
//!
//! Ottla writes the same versions as Kafka 4: key 1 with value 3 (value 1 for an offset with its own expiry time), key
//! 2 with value 3, and keys 3 to 8 and 16 with value 0. It reads all versions that Kafka 4 reads.

mod consumer;
mod group_metadata;
mod offset_commit;
mod origin;
mod share;
#[cfg(test)]
mod tests;

use std::sync::Arc;

pub use consumer::{
    ClassicProtocols, ConsumerGroupChange, ConsumerGroupMetadata, CurrentAssignment, MemberState,
    MemberSubscription, PartitionMetadata, ResolvedPattern, SupportedProtocol, TopicMetadata,
};
pub use group_metadata::{GroupMetadata, MemberMetadata};
pub use offset_commit::{OffsetKey, OffsetValue, RetainedOffsetKey};
pub use origin::{PositionOrigin, PositionWriter};
pub use share::{ShareGroupChange, ShareGroupMetadata, ShareMember, ShareWindowRecord};

pub use super::streams::records::StreamsGroupChange;

use super::ids::GroupId;
pub use crate::runtime::CoordinatorRecord;
use crate::wire::{WireError, WireReader, WireWriter};

/// Why a `__consumer_offsets` record cannot be decoded. The state for its key stays as the preceding records left it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The bytes do not match the schema.
    #[error(transparent)]
    Wire(#[from] WireError),
    /// The record type is unknown to this broker. Kafka also skips such records.
    #[error("unsupported __consumer_offsets record key version {0}")]
    UnsupportedKey(i16),
    /// The value version is invalid or newer than this broker.
    #[error("unsupported __consumer_offsets record value version {version} for key version {key}")]
    UnsupportedValue {
        /// The version of the key.
        key: i16,
        /// The version of the value.
        version: i16,
    },
    /// The group has a duplicate member id or instance id, or has members but no protocol.
    #[error("the group metadata record has a duplicate member, or has members but no protocol")]
    Inconsistent,
    /// The group epoch or member epoch is invalid.
    #[error("invalid epoch {0} in the __consumer_offsets record")]
    Epoch(i32),
    /// The partition index is negative.
    #[error("invalid partition {0} in the __consumer_offsets record")]
    Partition(i32),
    /// A share group's window has an offset, state or delivery count that is out of range.
    #[error("invalid share group window in the __consumer_offsets record")]
    ShareWindow,
}

/// Counts the new target assignments of KIP-848 groups in these records.
pub fn new_targets(records: &[CoordinatorRecord]) -> u64 {
    /// The encoded key version of `ConsumerGroupTargetAssignmentMetadataKey`.
    const TARGET_EPOCH: [u8; 2] = 6_i16.to_be_bytes();
    let begins =
        |record: &&CoordinatorRecord| record.key.starts_with(&TARGET_EPOCH) && record.value.is_some();
    records.iter().filter(begins).count() as u64
}

/// Counts the new target assignments of streams groups in these records.
pub fn new_task_targets(records: &[CoordinatorRecord]) -> u64 {
    let key = super::streams::records::TARGET_EPOCH.to_be_bytes();
    let completes = |record: &&CoordinatorRecord| record.key.starts_with(&key) && record.value.is_some();
    records.iter().filter(completes).count() as u64
}

/// A decoded record: a change to the state of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupStateChange {
    /// An offset was committed or, with `None`, deleted.
    Offset(OffsetKey, Option<OffsetValue>),
    /// An offset of a deleted topic was kept for its restoration or, with `None`, dropped.
    RetainedOffset(RetainedOffsetKey, Option<OffsetValue>),
    /// A classic group was stored or, with `None`, deleted.
    Classic(GroupId, Option<Arc<GroupMetadata>>),
    /// A record of a KIP-848 group was changed.
    Consumer(GroupId, ConsumerGroupChange),
    /// A record of a share group was changed.
    Share(GroupId, ShareGroupChange),
    /// A record of a streams group was changed.
    Streams(GroupId, StreamsGroupChange),
}

impl GroupStateChange {
    /// Returns the id of the affected group.
    pub fn group(&self) -> &GroupId {
        match self {
            Self::Offset(key, _) => &key.group,
            Self::RetainedOffset(key, _) => &key.group,
            Self::Classic(group, _)
            | Self::Consumer(group, _)
            | Self::Share(group, _)
            | Self::Streams(group, _) => group,
        }
    }

    /// Reads a record of any version that Kafka 4 reads.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, RecordError> {
        let mut reader = WireReader::new(key);
        let version = reader.i16()?;
        match version {
            0 | 1 => {
                let key = OffsetKey::read(&mut reader)?;
                reader.end()?;
                let value = value.map(OffsetValue::decode).transpose()?;
                Ok(Self::Offset(key, value))
            }
            RetainedOffsetKey::VERSION => {
                let key = RetainedOffsetKey::read(&mut reader)?;
                reader.end()?;
                Ok(Self::RetainedOffset(
                    key,
                    value.map(OffsetValue::decode).transpose()?,
                ))
            }
            2 => {
                let group = GroupId::from(reader.string()?);
                reader.end()?;
                let value = value.map(GroupMetadata::decode).transpose()?.map(Arc::new);
                Ok(Self::Classic(group, value))
            }
            _ if ConsumerGroupChange::has_key(version) => {
                let group = GroupId::from(reader.string()?);
                let change = ConsumerGroupChange::decode(version, reader, value)?;
                Ok(Self::Consumer(group, change))
            }
            _ if ShareGroupChange::has_key(version) => {
                let group = GroupId::from(reader.string()?);
                Ok(Self::Share(
                    group,
                    ShareGroupChange::decode(version, reader, value)?,
                ))
            }
            _ if StreamsGroupChange::has_key(version) => {
                let group = GroupId::from(reader.string()?);
                Ok(Self::Streams(
                    group,
                    StreamsGroupChange::decode(version, reader, value)?,
                ))
            }
            _ => Err(RecordError::UnsupportedKey(version)),
        }
    }

    /// The record for this change, in the versions that Kafka 4 writes.
    pub fn encode(&self) -> CoordinatorRecord {
        let mut key = WireWriter::default();
        let value = match self {
            Self::Offset(offset_key, value) => {
                key.i16(1);
                offset_key.write(&mut key);
                value.as_ref().map(OffsetValue::encode)
            }
            Self::RetainedOffset(retained, value) => {
                key.i16(RetainedOffsetKey::VERSION);
                retained.write(&mut key);
                value.as_ref().map(OffsetValue::encode)
            }
            Self::Classic(group, value) => {
                key.i16(2);
                key.string(group.as_str());
                value.as_deref().map(GroupMetadata::encode)
            }
            Self::Consumer(group, change) => {
                let (version, rest) = change.key();
                key.i16(version);
                key.string(group.as_str());
                if let Some(rest) = rest {
                    key.string(rest);
                }
                change.encode_value()
            }
            Self::Share(group, change) => change.encode(group, &mut key),
            Self::Streams(group, change) => change.encode(group, &mut key),
        };
        CoordinatorRecord {
            key: key.finish(),
            value,
        }
    }
}
