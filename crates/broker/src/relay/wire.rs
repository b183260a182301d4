//! Conversions between the messages of `relay.proto` and this crate's types.

use bytes::Bytes;
use protocol::grpc::v1::{
    Acks as WireAcks, IsolationLevel, KafkaError, RelayAbortedTransaction, RelayAppendReply,
    RelayPartitionRead, RelayPartitionRecords, RelayRecordFault,
};
use protocol::{ErrorCode, LeaderEpoch, Offset, ProducerId};
use replication::{AbortedTransaction, Acks, EpochEndOffset, FetchIsolation, FetchedRecords};

use super::{AppendedBatch, PartitionReadRequest};
use crate::partitions::append::AppendError;

pub fn kafka_error(code: ErrorCode, message: impl Into<String>) -> KafkaError {
    KafkaError {
        code: code.code().into(),
        message: message.into(),
    }
}

/// The code of another broker's error. An unknown code becomes `UNKNOWN_SERVER_ERROR`.
pub fn code_of(error: &KafkaError) -> ErrorCode {
    i16::try_from(error.code)
        .ok()
        .and_then(ErrorCode::from_code)
        .unwrap_or(ErrorCode::UnknownServerError)
}

pub fn acks(acks: WireAcks) -> Acks {
    match acks {
        WireAcks::All => Acks::All,
        WireAcks::Leader => Acks::Leader,
        WireAcks::None => Acks::None,
    }
}

pub fn topic_partition(topic_id: &[u8], partition: i32) -> Result<protocol::TopicPartition, tonic::Status> {
    let id = protocol::TopicId::from_slice(topic_id)
        .ok_or_else(|| tonic::Status::invalid_argument("invalid topic id"))?;
    Ok(protocol::TopicPartition::new(
        id,
        protocol::PartitionIndex(partition),
    ))
}

pub(crate) fn acks_to_wire(acks: Acks) -> WireAcks {
    match acks {
        Acks::All => WireAcks::All,
        Acks::Leader => WireAcks::Leader,
        Acks::None => WireAcks::None,
    }
}

pub fn isolation(level: IsolationLevel) -> FetchIsolation {
    match level {
        IsolationLevel::ReadUncommitted => FetchIsolation::ReadUncommitted,
        IsolationLevel::ReadCommitted => FetchIsolation::ReadCommitted,
    }
}

pub(crate) fn isolation_to_wire(isolation: FetchIsolation) -> IsolationLevel {
    match isolation {
        FetchIsolation::ReadUncommitted => IsolationLevel::ReadUncommitted,
        FetchIsolation::ReadCommitted => IsolationLevel::ReadCommitted,
    }
}

pub fn fault_to_wire((index, message): (i32, String)) -> RelayRecordFault {
    RelayRecordFault { index, message }
}

pub(crate) fn appended(reply: RelayAppendReply) -> Result<AppendedBatch, AppendError> {
    match reply.error {
        None => Ok(AppendedBatch {
            base_offset: Offset(reply.base_offset),
            log_append_time: reply.log_append_time_ms,
        }),
        Some(error) => Err(AppendError {
            error: code_of(&error),
            message: error.message,
            faults: reply
                .faults
                .into_iter()
                .map(|fault| (fault.index, fault.message))
                .collect(),
        }),
    }
}

pub(crate) fn read_to_wire(read: &PartitionReadRequest) -> RelayPartitionRead {
    RelayPartitionRead {
        topic_id: Bytes::copy_from_slice(read.tp.topic_id.0.as_bytes()),
        partition: read.tp.partition.get(),
        from: read.from.get(),
        last_epoch: LeaderEpoch::to_wire(read.last_epoch),
    }
}

pub fn records_to_wire(found: Result<FetchedRecords, ErrorCode>) -> RelayPartitionRecords {
    match found {
        Ok(found) => RelayPartitionRecords {
            error: 0,
            batches: found.records,
            high_watermark: found.high_watermark.map(Offset::get),
            last_stable_offset: found.last_stable_offset.map(Offset::get),
            log_start_offset: found.log_start_offset.get(),
            diverges_at: found.diverging_epoch.map(|end| end.end_offset.get()),
            diverges_after_epoch: found.diverging_epoch.map_or(-1, |end| end.epoch.get()),
            aborted: found.aborted.into_iter().map(aborted_to_wire).collect(),
        },
        Err(error) => RelayPartitionRecords {
            error: error.code().into(),
            ..RelayPartitionRecords::default()
        },
    }
}

fn aborted_to_wire(aborted: AbortedTransaction) -> RelayAbortedTransaction {
    RelayAbortedTransaction {
        producer_id: aborted.producer_id.get(),
        first_offset: aborted.first_offset.get(),
    }
}

fn aborted(aborted: RelayAbortedTransaction) -> AbortedTransaction {
    AbortedTransaction {
        producer_id: ProducerId(aborted.producer_id),
        first_offset: Offset(aborted.first_offset),
    }
}

pub(crate) fn records(found: RelayPartitionRecords) -> Result<FetchedRecords, ErrorCode> {
    if found.error != 0 {
        let error = KafkaError {
            code: found.error,
            message: String::new(),
        };
        return Err(code_of(&error));
    }
    Ok(FetchedRecords {
        records: found.batches,
        high_watermark: found.high_watermark.map(Offset),
        last_stable_offset: found.last_stable_offset.map(Offset),
        aborted: found.aborted.into_iter().map(aborted).collect(),
        log_start_offset: Offset(found.log_start_offset),
        diverging_epoch: found.diverges_at.map(|end| EpochEndOffset {
            epoch: LeaderEpoch(found.diverges_after_epoch),
            end_offset: Offset(end),
        }),
    })
}
