//! Checks that a partition belongs to a transaction before its leader, or a group coordinator, accepts the
//! transaction's first batch.

use std::collections::BTreeSet;
use std::time::Duration;

use coordinator::transaction::{
    AddPartitions, ProducerIdAndEpoch, TransactionPartitions, TransactionReply, TransactionRequest,
    TransactionalId, VerifyPartitions,
};
use protocol::batch::TransactionVersion;
use protocol::{ErrorCode, TopicId};
use tokio::time::{Instant, sleep, timeout};

use crate::context::BrokerContext;
use crate::coordinators::known_partitions::has_all_partitions;
use crate::coordinators::transactions::coordinator_of;

/// The timeout for the coordinator's response, slightly longer than its commit timeout.
const TIMEOUT: Duration = Duration::from_secs(6);
/// How long a transaction coordinator waits for partitions to appear in its metadata when they are added to a
/// transaction. The producer then gets a retriable error.
const METADATA_WAIT: Duration = Duration::from_millis(500);

/// A request to verify or add the partitions that a producer writes to for the first time in a transaction.
#[derive(Clone, Debug)]
pub struct AddOrVerifyPartitions {
    pub transactional_id: TransactionalId,
    pub producer: ProducerIdAndEpoch,
    /// The partitions to add or verify. A consumer group is represented by its partition of `__consumer_offsets`.
    pub partitions: TransactionPartitions,
    /// The ids of the partitions' topics, as known to the requesting broker. Empty if that broker runs a release that
    /// does not send them.
    pub topic_ids: BTreeSet<TopicId>,
    /// The transaction protocol version (KIP-890). Under V1 the producer has already added the partitions, so they are
    /// only verified. Under V2 this request adds them.
    pub version: TransactionVersion,
}

/// Asks the transaction's coordinator, local or remote, to add or verify partitions, and returns those that do not
/// belong to the transaction. Their batches get TRANSACTION_ABORTABLE. An error is meant for the producer and applies
/// to all partitions.
///
/// Take the transaction verification guards of all partitions before this call. Otherwise a transaction that ends
/// during the call goes unnoticed. The call is idempotent.
pub async fn join(
    broker: &BrokerContext,
    requested: AddOrVerifyPartitions,
) -> Result<TransactionPartitions, ErrorCode> {
    let backoff = &broker.config.transactions.join_backoff;
    let give_up = Instant::now() + backoff.limit;
    loop {
        let response = match timeout(TIMEOUT, call_coordinator_once(broker, &requested)).await {
            Ok(response) => response,
            Err(_) => Err(ErrorCode::RequestTimedOut),
        };
        match response {
            Err(error)
                if is_transient(error, requested.version) && Instant::now() + backoff.pause <= give_up =>
            {
                sleep(backoff.pause).await;
            }
            response => return response.map_err(|error| for_producer(error, requested.version)),
        }
    }
}

/// Sends the request once to the transaction's current coordinator, without retrying.
async fn call_coordinator_once(
    broker: &BrokerContext,
    requested: &AddOrVerifyPartitions,
) -> Result<TransactionPartitions, ErrorCode> {
    let image = broker.images.current();
    let coordinator = coordinator_of(&image, requested.transactional_id.as_str())
        .ok_or(ErrorCode::CoordinatorNotAvailable)?;
    if coordinator == broker.config.node_id {
        return add_or_verify_locally(broker, requested.clone()).await;
    }
    broker.peers.join_transaction(coordinator, requested).await
}

/// Adds or verifies a transaction's partitions on this broker, as the transaction's coordinator. The errors are the
/// coordinator's own, not yet converted for a Produce response.
pub async fn add_or_verify_locally(
    broker: &BrokerContext,
    requested: AddOrVerifyPartitions,
) -> Result<TransactionPartitions, ErrorCode> {
    let AddOrVerifyPartitions {
        transactional_id,
        producer,
        partitions,
        topic_ids,
        version,
    } = requested;
    let mut images = broker.images.subscribe();
    let known = images.wait_for(|image| has_all_partitions(image, &partitions, &topic_ids));
    if !matches!(timeout(METADATA_WAIT, known).await, Ok(Ok(_))) {
        return Err(ErrorCode::UnknownTopicOrPartition);
    }
    let id = transactional_id.clone();
    let request = match version {
        TransactionVersion::V1 => TransactionRequest::Verify(VerifyPartitions {
            transactional_id,
            producer,
            partitions,
        }),
        TransactionVersion::V2 => TransactionRequest::Add(AddPartitions {
            transactional_id,
            producer,
            partitions,
            version,
        }),
    };
    match broker
        .transactions
        .ask_after_markers(id.as_str(), request)
        .await?
    {
        TransactionReply::Missing(missing) => Ok(missing),
        TransactionReply::Done => Ok(TransactionPartitions::default()),
        other => {
            tracing::error!(
                ?other,
                "the transaction coordinator returned an unexpected response type"
            );
            Err(ErrorCode::UnknownServerError)
        }
    }
}

/// Whether the coordinator's error is transient. Under transaction protocol V2 a producer begins its next transaction
/// while the last markers are still in flight, and a dead coordinator is soon replaced.
fn is_transient(error: ErrorCode, version: TransactionVersion) -> bool {
    match error {
        ErrorCode::ConcurrentTransactions => version == TransactionVersion::V2,
        error => is_coordinator_error(error),
    }
}

fn is_coordinator_error(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::NetworkException
    )
}

/// Maps a coordinator's error to one for a Produce response. The producer then retries the batch, as it does for a
/// temporarily unavailable partition.
fn for_producer(error: ErrorCode, version: TransactionVersion) -> ErrorCode {
    match (error, version) {
        (ErrorCode::ConcurrentTransactions, TransactionVersion::V1) | (ErrorCode::RequestTimedOut, _) => {
            ErrorCode::NotEnoughReplicas
        }
        (error, _) if is_coordinator_error(error) => ErrorCode::NotEnoughReplicas,
        // The metadata of the leader or of the coordinator lags. The producer must not conclude that the topic is gone.
        (ErrorCode::UnknownTopicOrPartition, _) => ErrorCode::NotEnoughReplicas,
        // Producers expect `ProducerFenced` only from coordinators.
        (ErrorCode::ProducerFenced, _) => ErrorCode::InvalidProducerEpoch,
        (error, _) => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn coordinator_errors_map_to_produce_errors() {
        use TransactionVersion::{V1, V2};
        for (version, error, told) in [
            (
                V1,
                ErrorCode::ConcurrentTransactions,
                ErrorCode::NotEnoughReplicas,
            ),
            (
                V2,
                ErrorCode::ConcurrentTransactions,
                ErrorCode::ConcurrentTransactions,
            ),
            (V1, ErrorCode::NotCoordinator, ErrorCode::NotEnoughReplicas),
            (V2, ErrorCode::NetworkException, ErrorCode::NotEnoughReplicas),
            (V2, ErrorCode::RequestTimedOut, ErrorCode::NotEnoughReplicas),
            (
                V2,
                ErrorCode::UnknownTopicOrPartition,
                ErrorCode::NotEnoughReplicas,
            ),
            (V2, ErrorCode::ProducerFenced, ErrorCode::InvalidProducerEpoch),
            (
                V1,
                ErrorCode::InvalidProducerIdMapping,
                ErrorCode::InvalidProducerIdMapping,
            ),
        ] {
            assert_eq!(for_producer(error, version), told, "{error:?}");
        }
    }
}
