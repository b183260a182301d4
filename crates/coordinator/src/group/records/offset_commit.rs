//! A committed offset: keys of versions 0 and 1, values of versions 0 to 4.

use std::sync::Arc;

use bytes::Bytes;
use protocol::{LeaderEpoch, Offset, PartitionIndex, ProducerId, TopicId, grpc::v1::RecordLoss};

use super::{super::ids::GroupId, PositionOrigin, RecordError};
use crate::group::record_loss;
use crate::wire::{WireReader, WireWriter};

const TOPIC_ID_TAG: u32 = 0;
/// The tagged field of [`OffsetValue::unsubscribed_ms`], which Kafka and earlier releases skip.
const UNSUBSCRIBED_TAG: u32 = 10_010;

/// The key of a committed offset: the group, topic and partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OffsetKey {
    /// The group.
    pub group: GroupId,
    /// The topic's name: Kafka's keys have no topic id.
    pub topic: Arc<str>,
    /// The partition index.
    pub partition: PartitionIndex,
}

impl OffsetKey {
    pub(super) fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError> {
        Ok(Self {
            group: reader.string()?.into(),
            topic: reader.string()?.into(),
            partition: PartitionIndex(reader.i32()?),
        })
    }

    pub(super) fn write(&self, writer: &mut WireWriter) {
        writer.string(self.group.as_str());
        writer.string(&self.topic);
        writer.i32(self.partition.0);
    }
}

/// The key of an offset in a deleted topic that can still be restored. Kafka has no such record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RetainedOffsetKey {
    /// The group.
    pub group: GroupId,
    /// The topic's id, because its name may be reused.
    pub topic: TopicId,
    /// The partition index.
    pub partition: PartitionIndex,
    /// The producer whose open transaction contains the offset, or `None` for a committed offset.
    pub transaction_of: Option<ProducerId>,
}

impl RetainedOffsetKey {
    pub(super) const VERSION: i16 = 1020;

    pub(super) fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError> {
        Ok(Self {
            group: reader.string()?.into(),
            topic: TopicId(reader.uuid()?),
            partition: PartitionIndex(reader.i32()?),
            transaction_of: Some(reader.i64()?).filter(|&id| id >= 0).map(ProducerId),
        })
    }

    pub(super) fn write(&self, writer: &mut WireWriter) {
        writer.string(self.group.as_str());
        writer.uuid(self.topic.0);
        writer.i32(self.partition.0);
        writer.i64(self.transaction_of.map_or(-1, ProducerId::get));
    }
}

/// A committed offset and its metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetValue {
    /// The next offset to consume.
    pub offset: Offset,
    /// The epoch of the last record consumed, if the client knew it (KIP-320).
    pub leader_epoch: Option<LeaderEpoch>,
    /// The client's metadata for the offset.
    pub metadata: Box<str>,
    /// When it was committed, in milliseconds since 1970.
    pub commit_timestamp_ms: i64,
    /// The explicit expiry time, if the client set a retention time (OffsetCommit versions below 5).
    pub expire_timestamp_ms: Option<i64>,
    /// The topic that had the name at the commit. Records of earlier releases, and those with an expiry time, lack it.
    pub topic_id: Option<TopicId>,
    /// What a mirror link knows about the offset. Records with an expiry time lack it.
    pub origin: Option<Box<PositionOrigin>>,
    /// The records that the group has recently moved past without processing them.
    pub loss: Option<Box<RecordLoss>>,
    /// When the group last stopped consuming the topic, in milliseconds since 1970, if that was long after the commit.
    pub unsubscribed_ms: Option<i64>,
}

impl OffsetValue {
    pub(super) fn decode(value: &[u8]) -> Result<Self, RecordError> {
        let mut reader = WireReader::new(value);
        let version = reader.i16()?;
        if !(0..=4).contains(&version) {
            return Err(RecordError::UnsupportedValue { key: 1, version });
        }
        reader.flexible = version >= 4;
        let offset = Offset(reader.i64()?);
        let leader_epoch = if version >= 3 {
            LeaderEpoch::from_wire(reader.i32()?)
        } else {
            None
        };
        let metadata = reader.string()?.into();
        let commit_timestamp_ms = reader.i64()?;
        let expire_timestamp_ms = if version == 1 {
            Some(reader.i64()?).filter(|&at| at != -1)
        } else {
            None
        };
        let (mut topic_id, mut origin, mut loss, mut unsubscribed_ms) = (None, None, None, None);
        reader.known_tagged_fields(|tag, mut field| {
            if tag == TOPIC_ID_TAG {
                topic_id = Some(field.uuid()?).filter(|id| !id.is_nil()).map(TopicId);
            } else if tag == PositionOrigin::TAG {
                origin = Some(Box::new(PositionOrigin::read(&mut field)?));
            } else if tag == record_loss::TAG {
                loss = Some(Box::new(record_loss::read(&mut field)?));
            } else if tag == UNSUBSCRIBED_TAG {
                unsubscribed_ms = Some(field.i64()?);
            }
            Ok::<_, RecordError>(())
        })?;
        reader.end()?;
        Ok(Self {
            offset,
            leader_epoch,
            metadata,
            commit_timestamp_ms,
            expire_timestamp_ms,
            topic_id,
            origin,
            loss,
            unsubscribed_ms,
        })
    }

    /// Encodes version 3, or version 1 if there is an expiry time. Only version 1 has that field, and it has no leader
    /// epoch. Tagged fields need version 4.
    pub(super) fn encode(&self) -> Bytes {
        let mut writer = WireWriter::default();
        let tags = u32::from(self.topic_id.is_some())
            + u32::from(self.origin.is_some())
            + u32::from(self.loss.is_some())
            + u32::from(self.unsubscribed_ms.is_some());
        let version = match (self.expire_timestamp_ms, tags) {
            (Some(_), _) => 1,
            (None, 0) => 3,
            (None, _) => 4,
        };
        writer.i16(version);
        writer.flexible = version >= 4;
        writer.i64(self.offset.0);
        if self.expire_timestamp_ms.is_none() {
            writer.i32(LeaderEpoch::to_wire(self.leader_epoch));
        }
        writer.string(&self.metadata);
        writer.i64(self.commit_timestamp_ms);
        if let Some(at) = self.expire_timestamp_ms {
            writer.i64(at);
        } else if tags > 0 {
            writer.tagged_fields(tags);
            if let Some(id) = self.topic_id {
                writer.next_tagged_field(TOPIC_ID_TAG, |field| field.uuid(id.0));
            }
            if let Some(origin) = &self.origin {
                writer.next_tagged_field(PositionOrigin::TAG, |field| origin.write(field));
            }
            if let Some(loss) = &self.loss {
                writer.next_tagged_field(record_loss::TAG, |field| record_loss::write(loss, field));
            }
            if let Some(at) = self.unsubscribed_ms {
                writer.next_tagged_field(UNSUBSCRIBED_TAG, |field| field.i64(at));
            }
        }
        writer.finish()
    }
}
