//! Cluster-wide transaction administration: lists, describes and aborts transactions, and finds hanging ones.

mod abort;
mod describe;
mod hanging;
mod list;

use std::sync::Arc;
use std::time::Duration;

use metadata::ClusterImage;
use protocol::grpc::v1::abort_transaction_request::Transaction;
use protocol::grpc::v1::{
    AbortTransactionRequest, AbortTransactionResponse, DescribeTransactionResponse,
    FindHangingTransactionsRequest, FindHangingTransactionsResponse, KafkaError, ListTransactionsRequest,
    ListTransactionsResponse,
};
use protocol::{BrokerId, ErrorCode, LeaderEpoch, PartitionIndex, TRANSACTION_STATE};
use security::acl::Operation;

pub use self::list::MetadataFreshnessCheckMethod;
use super::{CallerScopedBrokerService, ForwardingPolicy, ServiceResult, denied};
use crate::audit::AuditedOperation;
use crate::context::BrokerContext;
use crate::relay::kafka_error;

/// How long to retry brokers that are unreachable or still loading their transactions.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for one request to a broker.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay between retries of a request to a transaction coordinator.
const PAUSE: Duration = Duration::from_millis(100);

/// Runs transaction operations across all brokers.
#[derive(Clone, Copy, Debug)]
pub struct TransactionAdmin<'a>(pub(crate) &'a Arc<BrokerContext>);

impl CallerScopedBrokerService {
    /// Lists the transactional ids that match the filters. Fails if a filter names an unknown state.
    pub async fn list_every_transaction(
        &self,
        request: ListTransactionsRequest,
        forwarding: ForwardingPolicy,
        confirmation: MetadataFreshnessCheckMethod,
    ) -> ServiceResult<ListTransactionsResponse> {
        let grant = self.authorize_cluster(Operation::Describe).map_err(denied)?;
        let mut listed = TransactionAdmin(self.broker(grant))
            .list(request, forwarding, confirmation)
            .await?;
        let view = self.view();
        for transaction in &mut listed.transactions {
            transaction
                .partitions
                .retain(|added| view.may_with_topic(&added.topic, Operation::Describe));
        }
        Ok(listed)
    }

    /// Describes a transactional id at its coordinator.
    pub async fn find_transaction(
        &self,
        id: &str,
        forwarding: ForwardingPolicy,
    ) -> DescribeTransactionResponse {
        match self.authorize_transactional_id(Operation::Describe, id) {
            Ok(grant) => {
                let mut described = TransactionAdmin(self.broker(grant))
                    .describe(id, forwarding)
                    .await;
                let view = self.view();
                described
                    .partitions
                    .retain(|added| view.may_with_topic(&added.topic, Operation::Describe));
                described
            }
            Err(rejected) => DescribeTransactionResponse {
                error: Some(kafka_error(rejected, self.denial())),
                ..DescribeTransactionResponse::default()
            },
        }
    }

    /// Finds hanging transactions. With [`ForwardingPolicy::LocalOnly`], returns the open transactions in partitions that
    /// this broker leads, without checking with coordinators.
    pub async fn find_hanging_transactions(
        &self,
        request: FindHangingTransactionsRequest,
        forwarding: ForwardingPolicy,
    ) -> ServiceResult<FindHangingTransactionsResponse> {
        let grant = self.authorize_cluster(Operation::Describe).map_err(denied)?;
        let found = TransactionAdmin(self.broker(grant)).find_hanging(request, forwarding);
        Ok(found.await)
    }

    /// Aborts a transaction and waits for completion.
    pub async fn abort_transaction(
        &self,
        request: AbortTransactionRequest,
        forwarding: ForwardingPolicy,
    ) -> AbortTransactionResponse {
        let grant = match self.authorize_cluster(Operation::Alter) {
            Ok(grant) => grant,
            Err(rejected) => {
                let error = Some(kafka_error(rejected, self.denial()));
                return AbortTransactionResponse { error };
            }
        };
        let of = match &request.transaction {
            Some(Transaction::TransactionalId(id)) => id.as_str(),
            Some(Transaction::Hanging(place)) => place.topic.as_str(),
            None => "",
        };
        self.audit_change(AuditedOperation::AbortTransaction, [of]);
        TransactionAdmin(self.broker(grant))
            .abort(request, forwarding)
            .await
    }
}

/// The transaction coordinators: the leader and leader epoch of each `__transaction_state` partition.
fn coordinators(image: &ClusterImage) -> Vec<(PartitionIndex, Option<BrokerId>, LeaderEpoch)> {
    let topic = image.topic(TRANSACTION_STATE).into_iter();
    let partitions = topic.flat_map(|topic| &topic.partitions);
    partitions
        .map(|(&index, partition)| {
            // A fenced broker does not count as a leader.
            let is_live = |id: &BrokerId| image.brokers.get(id).is_some_and(|broker| !broker.fenced);
            (index, partition.leader.filter(is_live), partition.leader_epoch)
        })
        .collect()
}

/// Adds a readable message to a coordinator's error code.
fn with_message(error: ErrorCode, transactional_id: &str) -> KafkaError {
    let why = match error {
        ErrorCode::TransactionalIdNotFound => format!("transactional id {transactional_id} does not exist"),
        ErrorCode::InvalidRequest => format!("{transactional_id:?} is not a valid transactional id"),
        ErrorCode::CoordinatorLoadInProgress => {
            format!("the coordinator of {transactional_id} is still loading; retry in a moment")
        }
        ErrorCode::CoordinatorNotAvailable | ErrorCode::NotCoordinator => {
            format!("{transactional_id} has no coordinator at the moment; retry")
        }
        _ => String::new(),
    };
    kafka_error(error, why)
}

/// Whether the error is a retriable coordinator error.
fn should_retry(error: &KafkaError) -> bool {
    [
        ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotCoordinator,
    ]
    .iter()
    .any(|again| i32::from(again.code()) == error.code)
}
