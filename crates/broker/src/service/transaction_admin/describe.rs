//! Describes a transactional id by asking its coordinator.

use coordinator::transaction::{TransactionPartitions, TransactionView};
use protocol::grpc::v1::{
    AssignedTopic, DescribeTransactionRequest, DescribeTransactionResponse, KafkaError,
};
use protocol::{BrokerId, ErrorCode, TRANSACTION_STATE};
use tokio::time::{Instant, sleep};
use tonic::Response;

use super::{PAUSE, REQUEST_TIMEOUT, TIMEOUT, TransactionAdmin, should_retry, with_message};
use crate::coordinators::transaction_located_in;
use crate::relay::kafka_error;
use crate::service::ForwardingPolicy;

impl TransactionAdmin<'_> {
    /// Describes the id at its coordinator. With [`ForwardingPolicy::LocalOnly`], this fails unless this broker is the
    /// coordinator.
    pub(crate) async fn describe(
        self,
        transactional_id: &str,
        forwarding: ForwardingPolicy,
    ) -> DescribeTransactionResponse {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match self.describe_once(transactional_id, forwarding).await {
                Err(error)
                    if forwarding == ForwardingPolicy::Cluster
                        && should_retry(&error)
                        && Instant::now() < deadline =>
                {
                    sleep(PAUSE).await;
                }
                Err(error) => {
                    return DescribeTransactionResponse {
                        error: Some(error),
                        ..DescribeTransactionResponse::default()
                    };
                }
                Ok(described) => return described,
            }
        }
    }

    async fn describe_once(
        self,
        transactional_id: &str,
        forwarding: ForwardingPolicy,
    ) -> Result<DescribeTransactionResponse, KafkaError> {
        let coordinator = self.coordinator_of_transaction(transactional_id)?;
        if coordinator == self.0.config.node_id {
            let described = self.0.transactions.describe(transactional_id).await;
            return described
                .map(|view| to_wire(coordinator, &view))
                .map_err(|error| with_message(error, transactional_id));
        }
        if forwarding == ForwardingPolicy::LocalOnly {
            return Err(with_message(ErrorCode::NotCoordinator, transactional_id));
        }
        let request = DescribeTransactionRequest {
            transactional_id: transactional_id.to_owned(),
        };
        let reply = match self.0.peers.admin(coordinator, REQUEST_TIMEOUT).await {
            Ok(mut peer) => peer.describe_transaction(request).await.map(Response::into_inner),
            Err(status) => Err(status),
        };
        let described =
            reply.map_err(|status| kafka_error(ErrorCode::CoordinatorNotAvailable, status.message()))?;
        match described.error {
            Some(error) if error.code != 0 => Err(error),
            _ => Ok(described),
        }
    }

    /// The coordinator of the transactional id. If `__transaction_state` does not exist yet, the id is reported as not
    /// found.
    pub(super) fn coordinator_of_transaction(self, transactional_id: &str) -> Result<BrokerId, KafkaError> {
        let image = self.0.images.current();
        if image.topic(TRANSACTION_STATE).is_none() {
            return Err(with_message(ErrorCode::TransactionalIdNotFound, transactional_id));
        }
        transaction_located_in(&image, transactional_id).map_err(|(code, why)| kafka_error(code, why))
    }
}

fn to_wire(coordinator: BrokerId, view: &TransactionView) -> DescribeTransactionResponse {
    DescribeTransactionResponse {
        error: None,
        transactional_id: view.transactional_id.to_string(),
        coordinator: coordinator.get(),
        producer_id: view.producer.id.get(),
        producer_epoch: view.producer.epoch.0.into(),
        state: view.status.name().to_owned(),
        timeout_ms: view.timeout_ms,
        started_ms: view.started_ms,
        partitions: partitions_to_wire(&view.partitions),
    }
}

pub(super) fn partitions_to_wire(partitions: &TransactionPartitions) -> Vec<AssignedTopic> {
    let topics = partitions.topics().map(|(topic, partitions)| AssignedTopic {
        topic: topic.to_string(),
        partitions: partitions.iter().map(|partition| partition.get()).collect(),
    });
    topics.collect()
}
