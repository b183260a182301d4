//! The records of KIP-848 groups, which have key versions 3 to 8 and 16.
//!
//! A group is stored as many small records, so that a heartbeat writes only what it changed. There are records for the
//! group epoch and the target assignment epoch, and for each member's metadata, target assignment and current
//! assignment. All values have version 0 and use the flexible encoding. Keys do not use it.

mod assignment;
mod group;
mod member;
mod pattern;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use bytes::Bytes;

pub use assignment::{CurrentAssignment, MemberState};
pub use group::{ConsumerGroupMetadata, PartitionMetadata, TopicMetadata};
pub use member::{ClassicProtocols, MemberSubscription, SupportedProtocol};
pub use pattern::ResolvedPattern;

use super::{
    super::{
        assignor::Assignment,
        ids::{GroupEpoch, MemberId},
    },
    RecordError,
};
use crate::wire::{WireReader, WireWriter};

/// A change to one key of a KIP-848 group. `None` is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConsumerGroupChange {
    /// Record key version 3: the group's epoch.
    Group(Option<ConsumerGroupMetadata>),
    /// Record key version 4: the topic metadata that Kafka wrote up to 4.0. It is read only so that it can be deleted.
    PartitionMetadata(Option<Arc<PartitionMetadata>>),
    /// Record key version 5: a member and its subscription.
    Member(MemberId, Option<Arc<MemberSubscription>>),
    /// Record key version 6: the group epoch for which the target assignment was computed.
    TargetEpoch(Option<GroupEpoch>),
    /// Record key version 7: a member's target assignment.
    Target(MemberId, Option<Arc<Assignment>>),
    /// Record key version 8: a member's current assignment and reconciliation state.
    Current(MemberId, Option<Arc<CurrentAssignment>>),
    /// Record key version 16: the topics that a regular expression matches.
    Pattern(Arc<str>, Option<Arc<ResolvedPattern>>),
}

impl ConsumerGroupChange {
    /// Whether this key version belongs to a KIP-848 group.
    pub(super) fn has_key(version: i16) -> bool {
        matches!(version, 3..=8 | 16)
    }

    /// Decodes the rest of a key after the group id, and the value.
    pub(super) fn decode(
        version: i16,
        mut key: WireReader<'_>,
        value: Option<&[u8]>,
    ) -> Result<Self, RecordError> {
        /// Decodes a value of version 0, the only version that exists.
        fn read<'a, T>(
            key: i16,
            value: Option<&'a [u8]>,
            body: impl FnOnce(&mut WireReader<'a>) -> Result<T, RecordError>,
        ) -> Result<Option<T>, RecordError> {
            let Some(value) = value else {
                return Ok(None);
            };
            let mut reader = WireReader::new(value);
            let version = reader.i16()?;
            if version != 0 {
                return Err(RecordError::UnsupportedValue { key, version });
            }
            reader.flexible = true;
            let read = body(&mut reader)?;
            reader.end()?;
            Ok(Some(read))
        }
        let change = match version {
            3 => Self::Group(read(version, value, ConsumerGroupMetadata::read)?),
            4 => Self::PartitionMetadata(read(version, value, PartitionMetadata::read)?.map(Arc::new)),
            5 => {
                let member = key.string()?.into();
                let subscription = read(version, value, MemberSubscription::read)?;
                Self::Member(member, subscription.map(Arc::new))
            }
            6 => Self::TargetEpoch(read(version, value, group::read_target_epoch)?),
            7 => {
                let member = key.string()?.into();
                let target = read(version, value, assignment::read_target)?;
                Self::Target(member, target.map(Arc::new))
            }
            8 => {
                let member = key.string()?.into();
                let current = read(version, value, CurrentAssignment::read)?;
                Self::Current(member, current.map(Arc::new))
            }
            16 => {
                let pattern = key.string()?.into();
                let resolved = read(version, value, ResolvedPattern::read)?;
                Self::Pattern(pattern, resolved.map(Arc::new))
            }
            _ => return Err(RecordError::UnsupportedKey(version)),
        };
        key.end()?;
        Ok(change)
    }

    /// Returns the key version, and the string that follows the group id in the key.
    pub(super) fn key(&self) -> (i16, Option<&str>) {
        match self {
            Self::Group(_) => (3, None),
            Self::PartitionMetadata(_) => (4, None),
            Self::Member(member, _) => (5, Some(member.as_str())),
            Self::TargetEpoch(_) => (6, None),
            Self::Target(member, _) => (7, Some(member.as_str())),
            Self::Current(member, _) => (8, Some(member.as_str())),
            Self::Pattern(pattern, _) => (16, Some(pattern)),
        }
    }

    /// Encodes the value. Returns `None` for a tombstone.
    pub(super) fn encode_value(&self) -> Option<Bytes> {
        let mut writer = WireWriter::default();
        writer.i16(0);
        writer.flexible = true;
        match self {
            Self::Group(value) => value.as_ref()?.write(&mut writer),
            Self::PartitionMetadata(value) => value.as_ref()?.write(&mut writer),
            Self::Member(_, value) => value.as_ref()?.write(&mut writer),
            Self::TargetEpoch(value) => group::write_target_epoch((*value)?, &mut writer),
            Self::Target(_, value) => assignment::write_target(value.as_ref()?, &mut writer),
            Self::Current(_, value) => value.as_ref()?.write(&mut writer),
            Self::Pattern(_, value) => value.as_ref()?.write(&mut writer),
        }
        Some(writer.finish())
    }

    /// Whether the change is a tombstone.
    pub fn is_tombstone(&self) -> bool {
        match self {
            Self::Group(value) => value.is_none(),
            Self::PartitionMetadata(value) => value.is_none(),
            Self::Member(_, value) => value.is_none(),
            Self::TargetEpoch(value) => value.is_none(),
            Self::Target(_, value) => value.is_none(),
            Self::Current(_, value) => value.is_none(),
            Self::Pattern(_, value) => value.is_none(),
        }
    }
}
