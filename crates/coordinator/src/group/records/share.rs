//! The records of share groups, which have key versions 1000 to 1002.
//!
//! These are Ottla's own types, because Kafka keeps delivery state in a separate topic. Each record is complete by
//! itself, so that any subset that compaction leaves can be replayed. Values have version 0 and the flexible encoding.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use protocol::{
    LeaderEpoch, PartitionIndex, TopicId, TopicPartition,
    grpc::v1::{ShareRange, ShareRecordState, StoredShareWindow},
};

use super::{PositionOrigin, RecordError};
use crate::{
    group::{
        assignor::Assignment,
        given_up,
        ids::{GroupEpoch, GroupId, MemberId},
        record_loss,
    },
    wire::{WireError, WireReader, WireWriter},
};

const GROUP_KEY: i16 = 1000;
const MEMBER_KEY: i16 = 1001;
const WINDOW_KEY: i16 = 1002;
/// The tagged field of a window that has each range's `retry_at_ms`. It is absent if they are all 0.
const RETRY_TIMES_TAG: u32 = 10_001;

/// A change to one key of a share group. `None` is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareGroupChange {
    /// Record key version 1000: the group's epochs.
    Group(Option<ShareGroupMetadata>),
    /// Record key version 1001: a member, its subscription and its assignment.
    Member(MemberId, Option<Arc<ShareMember>>),
    /// Record key version 1002: the group's progress in one partition.
    Window(TopicPartition, Option<Arc<ShareWindowRecord>>),
}

/// The epochs of a share group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShareGroupMetadata {
    /// Rises with every change to the members, their subscriptions or the subscribed topics.
    pub epoch: GroupEpoch,
    /// The group epoch for which the target assignment was computed.
    pub assignment_epoch: GroupEpoch,
    /// A hash of the subscribed topics' ids and partition counts.
    pub metadata_hash: i64,
}

/// A member of a share group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareMember {
    /// The epoch that the member was last sent.
    pub epoch: GroupEpoch,
    /// The epoch before that, which stays valid in case the response was lost.
    pub previous_epoch: GroupEpoch,
    /// The member's `client.rack`.
    pub rack_id: Option<Arc<str>>,
    /// The client id of its latest heartbeat.
    pub client_id: Arc<str>,
    /// The address of its latest heartbeat.
    pub client_host: Arc<str>,
    /// The subscribed topics.
    pub topics: BTreeSet<Arc<str>>,
    /// The partitions that the member was last sent.
    pub assigned: Assignment,
}

/// A share group's progress in one partition, with the epochs that fence its writers.
#[derive(Clone, Debug, PartialEq)]
pub struct ShareWindowRecord {
    /// The topic's name, which identifies the window after the topic is deleted.
    pub topic: Arc<str>,
    /// The topic's partition count when the group stored its first window of the topic.
    pub initial_partitions: i32,
    /// Identifies the latest load or reset. Only writes with this epoch are accepted.
    pub state_epoch: i64,
    /// The epoch of the partition leader that loaded the window. It is `None` after a reset.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The sequence number of the write that stored this record, or 0.
    pub sequence: i64,
    /// `None` until the group has a start offset.
    pub window: Option<StoredShareWindow>,
    /// What a mirror link knows about the window.
    pub origin: Option<PositionOrigin>,
}

// The generated window type has only integers, but prost does not derive `Eq` for messages with repeated messages.
impl Eq for ShareWindowRecord {}

impl ShareWindowRecord {
    /// Whether a window's ranges are ascending, disjoint and at or above its start offset, with known states. Only such
    /// a window can be encoded.
    pub(in super::super) fn is_valid(window: &StoredShareWindow) -> bool {
        let mut next = window.start_offset;
        next >= 0
            && given_up::is_valid(&window.given_up)
            && window.ranges.iter().all(|range| {
                let is_ordered = next <= range.first_offset
                    && range.first_offset <= range.last_offset
                    && range.last_offset < i64::MAX;
                next = range.last_offset.saturating_add(1);
                is_ordered
                    && range.retry_at_ms >= 0
                    && range.delivery_count >= 0
                    && ShareRecordState::try_from(range.state).is_ok()
            })
    }

    /// Returns the number of offsets at or above the start offset that need no further delivery.
    pub fn finished(&self) -> i64 {
        let ranges = self.window.iter().flat_map(|window| &window.ranges);
        ranges
            .filter(|range| {
                matches!(
                    range.state(),
                    ShareRecordState::Acknowledged | ShareRecordState::Archived
                )
            })
            .map(|range| range.last_offset - range.first_offset + 1)
            .sum()
    }

    /// Returns the first offset and the retry time of each leading range that waits for a retry, and then the first other
    /// unfinished offset with the time 0.
    pub fn due_times(&self) -> Vec<(i64, i64)> {
        let Some(window) = &self.window else {
            return Vec::new();
        };
        let (mut due, mut next) = (Vec::new(), window.start_offset);
        for range in &window.ranges {
            match range.state() {
                _ if range.first_offset > next => break,
                ShareRecordState::Acknowledged | ShareRecordState::Archived => {}
                _ if range.retry_at_ms == 0 => break,
                _ => due.push((range.first_offset, range.retry_at_ms)),
            }
            next = range.last_offset.saturating_add(1);
        }
        due.push((next, 0));
        due
    }

    /// Ranges are stored as distances, so that most take four bytes.
    fn write(&self, writer: &mut WireWriter) {
        writer.string(&self.topic);
        writer.i32(self.initial_partitions);
        writer.i64(self.state_epoch);
        writer.i32(LeaderEpoch::to_wire(self.leader_epoch));
        writer.i64(self.sequence);
        let Some(window) = &self.window else {
            return writer.null_bytes();
        };
        writer.count(window.ranges.len());
        writer.varlong(window.start_offset);
        let mut next = window.start_offset;
        for range in &window.ranges {
            writer.varlong(range.first_offset - next);
            writer.varlong(range.last_offset - range.first_offset);
            writer.varlong(range.state.into());
            writer.varlong(range.delivery_count.into());
            next = range.last_offset + 1;
        }
    }

    fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError> {
        Ok(Self {
            topic: reader.string()?.into(),
            initial_partitions: reader.i32()?,
            state_epoch: reader.i64()?,
            leader_epoch: LeaderEpoch::from_wire(reader.i32()?),
            sequence: reader.i64()?,
            window: match reader.nullable_count()? {
                Some(ranges) => Some(read_window(reader, ranges)?),
                None => None,
            },
            origin: None,
        })
    }

    fn write_tagged_fields(&self, writer: &mut WireWriter) {
        let ranges = self.window.iter().flat_map(|window| &window.ranges);
        let has_retries = ranges.clone().any(|range| range.retry_at_ms != 0);
        let loss = self.window.as_ref().and_then(|window| window.loss);
        let given_up = self.window.as_ref().map_or(&[][..], |window| &window.given_up);
        let present = [
            self.origin.is_some(),
            has_retries,
            loss.is_some(),
            !given_up.is_empty(),
        ];
        writer.tagged_fields(present.into_iter().map(u32::from).sum());
        if let Some(origin) = &self.origin {
            writer.next_tagged_field(PositionOrigin::TAG, |field| origin.write(field));
        }
        if has_retries {
            writer.next_tagged_field(RETRY_TIMES_TAG, |field| {
                for range in ranges {
                    field.varlong(range.retry_at_ms);
                }
            });
        }
        if let Some(loss) = &loss {
            writer.next_tagged_field(record_loss::TAG, |field| record_loss::write(loss, field));
        }
        if !given_up.is_empty() {
            writer.next_tagged_field(given_up::TAG, |field| given_up::write(given_up, field));
        }
    }

    fn read_tagged_field(&mut self, tag: u32, field: &mut WireReader<'_>) -> Result<(), WireError> {
        match (tag, &mut self.window) {
            (PositionOrigin::TAG, _) => self.origin = Some(PositionOrigin::read(field)?),
            (record_loss::TAG, Some(window)) => window.loss = Some(record_loss::read(field)?),
            (given_up::TAG, Some(window)) => window.given_up = given_up::read(field)?,
            (RETRY_TIMES_TAG, Some(window)) => {
                for range in &mut window.ranges {
                    range.retry_at_ms = field.varlong()?.max(0);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

fn read_window(reader: &mut WireReader<'_>, ranges: usize) -> Result<StoredShareWindow, RecordError> {
    let small = |number: i64| i32::try_from(number).map_err(|_| RecordError::ShareWindow);
    let mut window = StoredShareWindow {
        start_offset: reader.varlong()?,
        ..StoredShareWindow::default()
    };
    let mut next = window.start_offset;
    for _ in 0..ranges {
        // An overflow saturates, which makes the window invalid.
        let first_offset = next.saturating_add(reader.varlong()?);
        let last_offset = first_offset.saturating_add(reader.varlong()?);
        next = last_offset.saturating_add(1);
        window.ranges.push(ShareRange {
            first_offset,
            last_offset,
            state: small(reader.varlong()?)?,
            delivery_count: small(reader.varlong()?)?,
            retry_at_ms: 0,
        });
    }
    Ok(window)
}

fn read_epoch(reader: &mut WireReader<'_>) -> Result<GroupEpoch, RecordError> {
    match reader.i32()? {
        epoch @ ..0 => Err(RecordError::Epoch(epoch)),
        epoch => Ok(GroupEpoch(epoch)),
    }
}

fn read_partition(reader: &mut WireReader<'_>) -> Result<PartitionIndex, RecordError> {
    match reader.i32()? {
        index @ ..0 => Err(RecordError::Partition(index)),
        index => Ok(PartitionIndex(index)),
    }
}

impl ShareGroupMetadata {
    fn write(&self, writer: &mut WireWriter) {
        writer.i32(self.epoch.0);
        writer.i32(self.assignment_epoch.0);
        writer.i64(self.metadata_hash);
    }

    fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError> {
        Ok(Self {
            epoch: read_epoch(reader)?,
            assignment_epoch: read_epoch(reader)?,
            metadata_hash: reader.i64()?,
        })
    }
}

impl ShareMember {
    fn write(&self, writer: &mut WireWriter) {
        writer.i32(self.epoch.0);
        writer.i32(self.previous_epoch.0);
        writer.nullable_string(self.rack_id.as_deref());
        writer.string(&self.client_id);
        writer.string(&self.client_host);
        writer.count(self.topics.len());
        for topic in &self.topics {
            writer.string(topic);
        }
        writer.count(self.assigned.len());
        for (topic, partitions) in &self.assigned {
            writer.uuid(topic.0);
            writer.count(partitions.len());
            for partition in partitions {
                writer.i32(partition.0);
            }
        }
    }

    fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError> {
        Ok(Self {
            epoch: read_epoch(reader)?,
            previous_epoch: read_epoch(reader)?,
            rack_id: reader.nullable_string()?.map(Arc::from),
            client_id: reader.string()?.into(),
            client_host: reader.string()?.into(),
            topics: (0..reader.count()?)
                .map(|_| reader.string().map(Arc::from))
                .collect::<Result<_, WireError>>()?,
            assigned: (0..reader.count()?)
                .map(|_| {
                    let topic = TopicId(reader.uuid()?);
                    let partitions = (0..reader.count()?).map(|_| read_partition(reader));
                    Ok((topic, partitions.collect::<Result<_, _>>()?))
                })
                .collect::<Result<_, RecordError>>()?,
        })
    }
}

fn read_value<'a, T>(
    key: i16,
    value: Option<&'a [u8]>,
    body: impl FnOnce(&mut WireReader<'a>) -> Result<T, RecordError>,
) -> Result<Option<T>, RecordError> {
    read_value_with_tags(key, value, body, |_, _, _| Ok(()))
}

fn read_value_with_tags<'a, T>(
    key: i16,
    value: Option<&'a [u8]>,
    body: impl FnOnce(&mut WireReader<'a>) -> Result<T, RecordError>,
    tagged: impl Fn(&mut T, u32, &mut WireReader<'_>) -> Result<(), WireError>,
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
    let mut read = body(&mut reader)?;
    reader.known_tagged_fields(|tag, mut field| tagged(&mut read, tag, &mut field))?;
    reader.end()?;
    Ok(Some(read))
}

impl ShareGroupChange {
    /// Whether this key version belongs to a share group.
    pub(super) fn has_key(version: i16) -> bool {
        (GROUP_KEY..=WINDOW_KEY).contains(&version)
    }

    /// Decodes the rest of a key after the group id, and the value.
    pub(super) fn decode(
        version: i16,
        mut key: WireReader<'_>,
        value: Option<&[u8]>,
    ) -> Result<Self, RecordError> {
        let change = match version {
            GROUP_KEY => Self::Group(read_value(version, value, ShareGroupMetadata::read)?),
            MEMBER_KEY => Self::Member(
                key.string()?.into(),
                read_value(version, value, ShareMember::read)?.map(Arc::new),
            ),
            WINDOW_KEY => Self::Window(
                TopicPartition::new(TopicId(key.uuid()?), read_partition(&mut key)?),
                read_value_with_tags(
                    version,
                    value,
                    ShareWindowRecord::read,
                    ShareWindowRecord::read_tagged_field,
                )?
                .map(Arc::new),
            ),
            _ => return Err(RecordError::UnsupportedKey(version)),
        };
        key.end()?;
        if let Self::Window(_, Some(record)) = &change
            && !record.window.as_ref().is_none_or(ShareWindowRecord::is_valid)
        {
            return Err(RecordError::ShareWindow);
        }
        Ok(change)
    }

    /// Writes the key and returns the value, or `None` for a tombstone.
    pub(super) fn encode(&self, group: &GroupId, key: &mut WireWriter) -> Option<Bytes> {
        let mut begin_key = |version| {
            key.i16(version);
            key.string(group.as_str());
        };
        let mut writer = WireWriter::default();
        writer.i16(0);
        writer.flexible = true;
        match self {
            Self::Group(value) => {
                begin_key(GROUP_KEY);
                value.as_ref()?.write(&mut writer);
            }
            Self::Member(member, value) => {
                begin_key(MEMBER_KEY);
                key.string(member.as_str());
                value.as_ref()?.write(&mut writer);
            }
            Self::Window(partition, value) => {
                begin_key(WINDOW_KEY);
                key.uuid(partition.topic_id.0);
                key.i32(partition.partition.0);
                let record = value.as_ref()?;
                record.write(&mut writer);
                record.write_tagged_fields(&mut writer);
                return Some(writer.finish());
            }
        }
        writer.no_tagged_fields();
        Some(writer.finish())
    }

    /// Whether the change is a tombstone.
    pub fn is_tombstone(&self) -> bool {
        matches!(
            self,
            Self::Group(None) | Self::Member(_, None) | Self::Window(_, None)
        )
    }
}
