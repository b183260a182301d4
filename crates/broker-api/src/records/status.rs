//! Maps Kafka errors to gRPC statuses. The table is documented in `proto/ottla/v1/records.proto`.

use bytes::Bytes;
use prost::Message;
use protocol::ErrorCode;
use protocol::grpc::v1::KafkaError;
use tonic::{Code, Status};

use broker::relay::{code_of, kafka_error};

/// The maximum message length. A status is sent in HTTP headers, and its message may quote client input.
const MESSAGE_CHARS: usize = 500;

/// `google.rpc.Status`, which gRPC clients read error details from.
#[derive(Clone, PartialEq, Message)]
struct RpcStatus {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
    #[prost(message, repeated, tag = "3")]
    details: Vec<RpcStatusDetail>,
}

/// One error detail of a gRPC status, encoded as `google.protobuf.Any`.
#[derive(Clone, PartialEq, Message)]
struct RpcStatusDetail {
    #[prost(string, tag = "1")]
    type_url: String,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

impl RpcStatusDetail {
    fn of(name: &str, message: &impl Message) -> Self {
        Self {
            type_url: format!("type.googleapis.com/ottla.v1.{name}"),
            value: message.encode_to_vec().into(),
        }
    }
}

/// The status for a Kafka error.
pub(crate) fn of(error: &KafkaError) -> Status {
    let kafka = code_of(error);
    let error = KafkaError {
        code: error.code,
        message: error.message.chars().take(MESSAGE_CHARS).collect(),
    };
    let message = if error.message.is_empty() {
        kafka.name().to_owned()
    } else {
        format!("{}: {}", kafka.name(), error.message)
    };
    and(&Status::new(code(kafka), message), "KafkaError", &error)
}

/// The status for an error that this broker raises itself.
pub(super) fn refused(code: ErrorCode, why: impl Into<String>) -> Status {
    of(&kafka_error(code, why))
}

/// Extracts the Kafka error from a status, if it has one.
pub fn kafka_error_of(status: &Status) -> Option<KafkaError> {
    let rpc_status = RpcStatus::decode(status.details()).ok()?;
    let name = RpcStatusDetail::of("KafkaError", &()).type_url;
    let detail = rpc_status
        .details
        .into_iter()
        .find(|detail| detail.type_url == name)?;
    KafkaError::decode(detail.value).ok()
}

/// Adds `message` to the status details. `name` is its type name in `proto/ottla/v1`.
pub(super) fn and(status: &Status, name: &str, message: &impl Message) -> Status {
    // Existing details come from this function. Undecodable ones are replaced.
    let mut rpc_status = RpcStatus::decode(status.details()).unwrap_or_default();
    rpc_status.code = status.code() as i32;
    status.message().clone_into(&mut rpc_status.message);
    rpc_status.details.push(RpcStatusDetail::of(name, message));
    Status::with_details(status.code(), status.message(), rpc_status.encode_to_vec().into())
}

/// The gRPC status code for a Kafka error.
fn code(error: ErrorCode) -> Code {
    match error {
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId | ErrorCode::GroupIdNotFound => {
            Code::NotFound
        }
        ErrorCode::OffsetOutOfRange => Code::OutOfRange,
        ErrorCode::InvalidRequest
        | ErrorCode::InvalidRecord
        | ErrorCode::InvalidTimestamp
        | ErrorCode::InvalidTopicException
        | ErrorCode::InvalidGroupId
        | ErrorCode::MessageTooLarge
        | ErrorCode::RecordListTooLarge
        | ErrorCode::OffsetMetadataTooLarge
        | ErrorCode::InvalidCommitOffsetSize
        | ErrorCode::InvalidRequiredAcks
        | ErrorCode::UnsupportedCompressionType => Code::InvalidArgument,
        ErrorCode::UnknownMemberId
        | ErrorCode::IllegalGeneration
        | ErrorCode::FencedInstanceId
        | ErrorCode::RebalanceInProgress
        | ErrorCode::StaleMemberEpoch
        | ErrorCode::NonEmptyGroup
        | ErrorCode::InvalidConfig
        | ErrorCode::PolicyViolation
        | ErrorCode::InvalidReplicationFactor
        | ErrorCode::InvalidPartitions => Code::FailedPrecondition,
        ErrorCode::RequestTimedOut | ErrorCode::NotEnoughReplicasAfterAppend => Code::DeadlineExceeded,
        ErrorCode::CorruptMessage => Code::DataLoss,
        ErrorCode::FencedLeaderEpoch
        | ErrorCode::OutOfOrderSequenceNumber
        | ErrorCode::InvalidProducerEpoch => Code::Aborted,
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed => Code::PermissionDenied,
        ErrorCode::ThrottlingQuotaExceeded => Code::ResourceExhausted,
        retriable if retriable.is_retriable() => Code::Unavailable,
        _ => Code::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_details_carry_the_kafka_error() {
        let status = refused(ErrorCode::NotEnoughReplicas, "one is down");
        assert_eq!(status.code(), Code::Unavailable);
        assert_eq!(status.message(), "NOT_ENOUGH_REPLICAS: one is down");
        let rpc_status = RpcStatus::decode(status.details()).expect("google.rpc.Status");
        assert_eq!(rpc_status.code, 14);
        assert_eq!(
            rpc_status.details[0].type_url,
            "type.googleapis.com/ottla.v1.KafkaError"
        );
        let error = KafkaError::decode(rpc_status.details[0].value.clone()).expect("a KafkaError");
        assert_eq!((error.code, error.message.as_str()), (19, "one is down"));
        assert_eq!(kafka_error_of(&status), Some(error));
        assert_eq!(kafka_error_of(&Status::unavailable("")), None);
    }

    #[test]
    fn every_error_maps_to_a_non_ok_status() {
        for &error in ErrorCode::ALL.iter().filter(|error| !error.is_none()) {
            assert_ne!(code(error), Code::Ok, "{error}");
        }
    }

    /// Clients rely on the table in the .proto file.
    #[test]
    fn the_documented_status_table_matches_the_code() {
        let proto = include_str!("../../../../proto/ottla/v1/records.proto");
        let table = proto
            .lines()
            .skip_while(|line| !line.contains("map to statuses as follows:"))
            .filter_map(|line| line.strip_prefix("//   "));
        let (mut status, mut seen) = ("", 0);
        for row in table {
            if !row.starts_with(' ') {
                status = row.split(' ').next().unwrap_or_default();
            }
            for word in row.split([' ', ',', ':']) {
                let Some(error) = ErrorCode::ALL.iter().find(|error| error.name() == word) else {
                    continue;
                };
                let actual = format!("{:?}", code(*error)).to_uppercase();
                assert_eq!(actual, status.replace('_', ""), "{word}");
                seen += 1;
            }
        }
        assert!(seen > 30, "only {seen} errors were found in the table");
    }
}
