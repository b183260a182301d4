//! Handles error codes that are newer than a request's API version. Clients treat an unknown code as an unknown server
//! error and fail instead of retrying.

use protocol::{ApiKey, ErrorCode};

/// Converts an error to one that clients of this version know, as Kafka does.
pub(crate) fn for_version(key: ApiKey, version: i16, error: ErrorCode) -> ErrorCode {
    match (key, version, error) {
        // KIP-112: both codes make the client refresh its metadata and find the new leader.
        (ApiKey::Produce, ..=3, ErrorCode::KafkaStorageError)
        | (ApiKey::Fetch, ..=5, ErrorCode::KafkaStorageError) => ErrorCode::NotLeaderOrFollower,
        // KIP-207.
        (ApiKey::ListOffsets, ..=4, ErrorCode::OffsetNotAvailable)
        | (ApiKey::Metadata, ..=5, ErrorCode::ListenerNotFound) => ErrorCode::LeaderNotAvailable,
        (ApiKey::DeleteTopics, ..=2, ErrorCode::TopicDeletionDisabled) => ErrorCode::InvalidRequest,
        // KIP-890: clients of these versions would treat the new codes as fatal.
        (ApiKey::Produce, ..=10, ErrorCode::TransactionAbortable) => ErrorCode::InvalidTxnState,
        (ApiKey::Produce, ..=11, ErrorCode::ConcurrentTransactions) => ErrorCode::NotEnoughReplicas,
        (ApiKey::TxnOffsetCommit, ..=3, ErrorCode::TransactionAbortable)
        | (ApiKey::AddPartitionsToTxn, 4, ErrorCode::TransactionAbortable) => ErrorCode::InvalidTxnState,
        // These clients retry as if the coordinator had moved.
        (ApiKey::TxnOffsetCommit, ..=4, ErrorCode::ConcurrentTransactions)
        | (ApiKey::TxnOffsetCommit, ..=1, ErrorCode::CoordinatorLoadInProgress) => {
            ErrorCode::CoordinatorNotAvailable
        }
        // KIP-588.
        (ApiKey::InitProducerId, ..=3, ErrorCode::ProducerFenced)
        | (
            ApiKey::AddPartitionsToTxn | ApiKey::AddOffsetsToTxn | ApiKey::EndTxn,
            ..=1,
            ErrorCode::ProducerFenced,
        ) => ErrorCode::InvalidProducerEpoch,
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_codes_are_converted_for_versions_that_predate_them() {
        for (key, last, later, earlier) in [
            (
                ApiKey::Produce,
                3,
                ErrorCode::KafkaStorageError,
                ErrorCode::NotLeaderOrFollower,
            ),
            (
                ApiKey::Fetch,
                5,
                ErrorCode::KafkaStorageError,
                ErrorCode::NotLeaderOrFollower,
            ),
            (
                ApiKey::ListOffsets,
                4,
                ErrorCode::OffsetNotAvailable,
                ErrorCode::LeaderNotAvailable,
            ),
            (
                ApiKey::Metadata,
                5,
                ErrorCode::ListenerNotFound,
                ErrorCode::LeaderNotAvailable,
            ),
            (
                ApiKey::DeleteTopics,
                2,
                ErrorCode::TopicDeletionDisabled,
                ErrorCode::InvalidRequest,
            ),
            (
                ApiKey::InitProducerId,
                3,
                ErrorCode::ProducerFenced,
                ErrorCode::InvalidProducerEpoch,
            ),
            (
                ApiKey::Produce,
                10,
                ErrorCode::TransactionAbortable,
                ErrorCode::InvalidTxnState,
            ),
            (
                ApiKey::Produce,
                11,
                ErrorCode::ConcurrentTransactions,
                ErrorCode::NotEnoughReplicas,
            ),
            (
                ApiKey::TxnOffsetCommit,
                3,
                ErrorCode::TransactionAbortable,
                ErrorCode::InvalidTxnState,
            ),
            (
                ApiKey::TxnOffsetCommit,
                4,
                ErrorCode::ConcurrentTransactions,
                ErrorCode::CoordinatorNotAvailable,
            ),
            (
                ApiKey::TxnOffsetCommit,
                1,
                ErrorCode::CoordinatorLoadInProgress,
                ErrorCode::CoordinatorNotAvailable,
            ),
            (
                ApiKey::EndTxn,
                1,
                ErrorCode::ProducerFenced,
                ErrorCode::InvalidProducerEpoch,
            ),
        ] {
            assert_eq!(for_version(key, last, later), earlier, "{key:?}");
            assert_eq!(for_version(key, last + 1, later), later, "{key:?}");
            assert_eq!(for_version(key, last, ErrorCode::None), ErrorCode::None);
        }
    }
}
