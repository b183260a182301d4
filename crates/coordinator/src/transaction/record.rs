//! The records of `__transaction_state`, in Kafka's own schema.
//!
//! ```text
//! key    0 i16, transactional id
//! value  version i16 (0: plain lengths; 1: compact ones, and tagged fields)
//!        producer id i64, epoch i16, timeout i32, status i8, partitions [topic, [i32]], updated i64, started i64
//!        tags of version 1: 0 previous producer id i64, 1 next producer id i64, 2 protocol of the client i16
//! ```
//! A null value is a tombstone. As in Kafka, unknown tags are skipped.

use bytes::Bytes;
use protocol::batch::TransactionVersion;
use protocol::{InvalidTopicName, PartitionIndex, ProducerEpoch, ProducerId, TopicName};

use super::{
    ProducerIdAndEpoch, TransactionFeatureLevel, TransactionMetadata, TransactionPartitions,
    TransactionStatus, TransactionalId,
};
use crate::runtime::CoordinatorRecord;
use crate::wire::{WireError, WireReader, WireWriter};

const KEY_VERSION: i16 = 0;
const PREVIOUS_PRODUCER_ID: u32 = 0;
const NEXT_PRODUCER_ID: u32 = 1;
const CLIENT_VERSION: u32 = 2;

/// Why a `__transaction_state` record cannot be decoded. The state of its transactional id stays as the preceding
/// records left it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The bytes do not match the schema.
    #[error(transparent)]
    Wire(#[from] WireError),
    /// The key version is unknown to this broker.
    #[error("unsupported __transaction_state record key version {0}")]
    Key(i16),
    /// The value version is invalid or newer than this broker.
    #[error("unsupported __transaction_state record value version {0}")]
    Value(i16),
    /// The transaction status is invalid.
    #[error("invalid transaction status {0} in the __transaction_state record")]
    Status(i8),
    /// The producer epoch is negative.
    #[error("invalid producer epoch {0} in the __transaction_state record")]
    Epoch(i16),
    /// The partition index is negative.
    #[error("invalid partition {0} in the __transaction_state record")]
    Partition(i32),
    /// The topic name is invalid.
    #[error(transparent)]
    Topic(#[from] InvalidTopicName),
}

/// The encoding of a value: plain lengths, or compact lengths with tagged fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RecordValueEncoding {
    Plain,
    Compact,
}

/// Returns the maximum size in a batch of this transaction's record, in any of its later states.
pub(super) fn largest_size(id: &TransactionalId, transaction: &TransactionMetadata) -> usize {
    /// The maximum combined size of a transaction record's three tagged fields, in bytes.
    const TAGS: usize = 3 * 10;
    let value = encode_value(transaction, RecordValueEncoding::Plain);
    let record = CoordinatorRecord {
        key: encode_key(id),
        value: Some(value),
    };
    record.framed_size() + TAGS
}

/// Encodes the record for a transactional id. `None` produces a tombstone.
///
/// Version 0 has no fields for the next or previous producer id, which epoch exhaustion and retries need. If they are
/// set, the record uses version 1 at any feature level. Every node that reads this topic supports both versions.
pub fn encode(
    id: &TransactionalId,
    transaction: Option<&TransactionMetadata>,
    level: TransactionFeatureLevel,
) -> CoordinatorRecord {
    let value = transaction.map(|transaction| {
        let form = if level > TransactionFeatureLevel::Plain || !tags(transaction).is_empty() {
            RecordValueEncoding::Compact
        } else {
            RecordValueEncoding::Plain
        };
        encode_value(transaction, form)
    });
    CoordinatorRecord {
        key: encode_key(id),
        value,
    }
}

fn encode_key(id: &TransactionalId) -> Bytes {
    let mut key = WireWriter::default();
    key.i16(KEY_VERSION);
    key.string(id.as_str());
    key.finish()
}

fn encode_value(transaction: &TransactionMetadata, form: RecordValueEncoding) -> Bytes {
    let mut value = WireWriter::default();
    value.i16(i16::from(form == RecordValueEncoding::Compact));
    value.flexible = form == RecordValueEncoding::Compact;
    value.i64(transaction.producer.id.0);
    value.i16(transaction.producer.epoch.0);
    value.i32(transaction.timeout_ms);
    value.i8(transaction.status as i8);
    if transaction.status == TransactionStatus::Empty {
        value.null_bytes();
    } else {
        put_partitions(&mut value, &transaction.partitions);
    }
    value.i64(transaction.updated_ms);
    value.i64(transaction.started_ms.unwrap_or(-1));
    if value.flexible {
        let tags = tags(transaction);
        value.tagged_fields(tags.len() as u32);
        for (tag, content) in tags {
            value.next_tagged_field(tag, |field| match content {
                TaggedFieldValue::Id(id) => field.i64(id.0),
                TaggedFieldValue::Version(version) => field.i16(version),
            });
        }
    }
    value.finish()
}

/// The value of a tagged field.
#[derive(Clone, Copy)]
enum TaggedFieldValue {
    Id(ProducerId),
    Version(i16),
}

/// Returns the tagged fields that have non-default values.
fn tags(transaction: &TransactionMetadata) -> Vec<(u32, TaggedFieldValue)> {
    let id = |tag, id: Option<ProducerId>| Some((tag, TaggedFieldValue::Id(id?)));
    let version = match transaction.version {
        TransactionVersion::V1 => None,
        TransactionVersion::V2 => Some((CLIENT_VERSION, TaggedFieldValue::Version(2))),
    };
    let previous = id(PREVIOUS_PRODUCER_ID, transaction.previous_producer_id);
    let next = id(NEXT_PRODUCER_ID, transaction.next_producer_id);
    [previous, next, version].into_iter().flatten().collect()
}

fn put_partitions(value: &mut WireWriter, partitions: &TransactionPartitions) {
    value.count(partitions.topics().len());
    for (topic, partitions) in partitions.topics() {
        value.string(topic.as_str());
        value.count(partitions.len());
        for partition in partitions {
            value.i32(partition.0);
        }
        if value.flexible {
            value.no_tagged_fields();
        }
    }
}

/// Decodes a record. The transaction is `None` for a tombstone.
pub fn decode(
    key: &[u8],
    value: Option<&[u8]>,
) -> Result<(TransactionalId, Option<TransactionMetadata>), RecordError> {
    let mut key = WireReader::new(key);
    let version = key.i16()?;
    if version != KEY_VERSION {
        return Err(RecordError::Key(version));
    }
    let id = TransactionalId::from(key.string()?);
    key.end()?;
    Ok((id, value.map(decode_value).transpose()?))
}

/// Decodes only a record's status. Returns `None` for a tombstone or an unreadable record.
pub fn status(record: &CoordinatorRecord) -> Option<TransactionStatus> {
    let mut value = WireReader::new(record.value.as_ref()?);
    let _version = value.i16().ok()?;
    let _producer = (value.i64().ok()?, value.i16().ok()?);
    let _timeout_ms = value.i32().ok()?;
    status_of(value.i8().ok()?)
}

fn status_of(number: i8) -> Option<TransactionStatus> {
    TransactionStatus::ALL
        .into_iter()
        .find(|status| *status as i8 == number)
}

fn decode_value(value: &[u8]) -> Result<TransactionMetadata, RecordError> {
    let mut value = WireReader::new(value);
    value.flexible = match value.i16()? {
        0 => false,
        1 => true,
        version => return Err(RecordError::Value(version)),
    };
    let id = ProducerId(value.i64()?);
    let epoch = value.i16()?;
    if epoch < 0 {
        return Err(RecordError::Epoch(epoch));
    }
    let producer = ProducerIdAndEpoch {
        id,
        epoch: ProducerEpoch(epoch),
    };
    let timeout_ms = value.i32()?;
    let number = value.i8()?;
    let status = status_of(number).ok_or(RecordError::Status(number))?;
    let partitions = get_partitions(&mut value)?;
    let mut transaction = TransactionMetadata::new(producer, timeout_ms, value.i64()?);
    transaction.status = status;
    if status != TransactionStatus::Empty {
        transaction.partitions = partitions;
    }
    transaction.started_ms = known(value.i64()?);
    get_tags(&mut value, &mut transaction)?;
    value.end()?;
    Ok(transaction)
}

fn known(number: i64) -> Option<i64> {
    (number >= 0).then_some(number)
}

fn get_partitions(value: &mut WireReader<'_>) -> Result<TransactionPartitions, RecordError> {
    let mut read = TransactionPartitions::default();
    // Here and below, each element consumes input, so a bogus count fails at the end of the record.
    for _ in 0..value.nullable_count()?.unwrap_or(0) {
        let topic = TopicName::new(value.string()?)?;
        for _ in 0..value.count()? {
            let partition = value.i32()?;
            if partition < 0 {
                return Err(RecordError::Partition(partition));
            }
            read.insert(topic.clone(), PartitionIndex(partition));
        }
        value.tagged_fields()?;
    }
    Ok(read)
}

fn get_tags(value: &mut WireReader<'_>, transaction: &mut TransactionMetadata) -> Result<(), WireError> {
    value.known_tagged_fields(|tag, mut content| {
        match tag {
            PREVIOUS_PRODUCER_ID => {
                transaction.previous_producer_id = known(content.i64()?).map(ProducerId);
            }
            NEXT_PRODUCER_ID => {
                transaction.next_producer_id = known(content.i64()?).map(ProducerId);
            }
            CLIENT_VERSION if content.i16()? >= 2 => transaction.version = TransactionVersion::V2,
            _ => {}
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests;
