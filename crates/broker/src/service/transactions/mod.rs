//! Producer requests to the transaction coordinator.

pub mod hanging_monitor;
pub(crate) mod markers;
pub(crate) mod offsets;
pub(crate) mod views;

use coordinator::runtime::placement;
use coordinator::transaction::{
    AddPartitions, EndTransaction, InitializeProducer, ProducerIdAndEpoch, TransactionPartitions,
    TransactionReply, TransactionRequest, TransactionalId,
};
use protocol::batch::{TransactionOutcome, TransactionVersion};
use protocol::{CONSUMER_OFFSETS, ErrorCode, ProducerId, TopicName};
use security::acl::Operation;

use super::CallerScopedBrokerService;
use super::access::AuthorizationGrant;
use crate::relay::{AddOrVerifyPartitions, add_or_verify_locally};

impl CallerScopedBrokerService {
    /// Allocates a new producer id. The caller needs Write on some topic, or `IdempotentWrite` on the cluster.
    pub async fn fresh_producer_id(&self) -> Result<ProducerId, ErrorCode> {
        let grant = if self.may_with_some_topic(Operation::Write) {
            AuthorizationGrant::FREE
        } else {
            self.authorize_cluster(Operation::IdempotentWrite)?
        };
        self.next_producer_id(grant).await
    }

    async fn next_producer_id(&self, grant: AuthorizationGrant) -> Result<ProducerId, ErrorCode> {
        self.broker(grant).producer_ids.next().await
    }

    /// Returns the producer id and epoch for a transactional id. `current` is the client's previous id and epoch
    /// (KIP-360). Without it, the client fences the previous producer.
    pub async fn initialize_producer(
        &self,
        transactional_id: TransactionalId,
        timeout_ms: i32,
        current: Option<ProducerIdAndEpoch>,
    ) -> Result<ProducerIdAndEpoch, ErrorCode> {
        let id = transactional_id.clone();
        let grant = self.authorize_transactional_id(Operation::Write, id.as_str())?;
        let initialize = TransactionRequest::Initialize(InitializeProducer {
            transactional_id,
            timeout_ms,
            current,
            fresh_producer_id: self.next_producer_id(grant).await.ok(),
        });
        self.producer_of(&id, initialize).await
    }

    /// Adds partitions to a producer's transaction. The partitions must exist.
    pub async fn add_to_transaction(
        &self,
        transactional_id: TransactionalId,
        producer: ProducerIdAndEpoch,
        partitions: TransactionPartitions,
    ) -> Result<(), ErrorCode> {
        let id = transactional_id.clone();
        let add = TransactionRequest::Add(AddPartitions {
            transactional_id,
            producer,
            partitions,
            // In V2, partition leaders add partitions instead of the client.
            version: TransactionVersion::V1,
        });
        self.transaction(&id, add).await.map(drop)
    }

    /// Adds or verifies a transaction's partitions on behalf of their leader. Returns those that are not in it.
    pub async fn add_or_verify_partitions(
        &self,
        grant: AuthorizationGrant,
        requested: AddOrVerifyPartitions,
    ) -> Result<TransactionPartitions, ErrorCode> {
        add_or_verify_locally(self.broker(grant), requested).await
    }

    /// Adds a group's `__consumer_offsets` partition to a transaction, so that the producer can commit offsets for it.
    pub async fn add_group_to_transaction(
        &self,
        transactional_id: TransactionalId,
        producer: ProducerIdAndEpoch,
        group: &str,
    ) -> Result<(), ErrorCode> {
        self.authorize_transactional_id(Operation::Write, transactional_id.as_str())?;
        let grant = self.authorize_group(Operation::Read, group)?;
        let image = self
            .broker(grant)
            .groups
            .ensure_topic()
            .await
            .map_err(|(error, _)| error)?;
        let home = placement::partition_for_key(&image, CONSUMER_OFFSETS, group);
        let home = home.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let topic = TopicName::new(CONSUMER_OFFSETS).expect("a topic's name");
        let partitions = TransactionPartitions::from_iter([(topic, home)]);
        self.add_to_transaction(transactional_id, producer, partitions)
            .await
    }

    /// Commits or aborts a transaction. Returns the producer id and epoch that the client must use next.
    pub async fn end_transaction(
        &self,
        transactional_id: TransactionalId,
        producer: ProducerIdAndEpoch,
        end: TransactionOutcome,
        version: TransactionVersion,
    ) -> Result<ProducerIdAndEpoch, ErrorCode> {
        let grant = self.authorize_transactional_id(Operation::Write, transactional_id.as_str())?;
        let fresh_producer_id = if version == TransactionVersion::V2 && producer.has_exhausted_epochs() {
            self.next_producer_id(grant).await.ok()
        } else {
            None
        };
        let id = transactional_id.clone();
        let end = TransactionRequest::End(EndTransaction {
            transactional_id,
            producer,
            end,
            version,
            fresh_producer_id,
        });
        self.producer_of(&id, end).await
    }

    async fn producer_of(
        &self,
        id: &TransactionalId,
        request: TransactionRequest,
    ) -> Result<ProducerIdAndEpoch, ErrorCode> {
        match self.transaction(id, request).await? {
            TransactionReply::Producer(producer) => Ok(producer),
            other => {
                tracing::error!(
                    ?other,
                    "the transaction coordinator returned an unexpected response type"
                );
                Err(ErrorCode::UnknownServerError)
            }
        }
    }

    /// Authorizes a request and sends it to the local transaction coordinator.
    async fn transaction(
        &self,
        id: &TransactionalId,
        request: TransactionRequest,
    ) -> Result<TransactionReply, ErrorCode> {
        let grant = self.authorize_transactional_id(Operation::Write, id.as_str())?;
        self.broker(grant)
            .transactions
            .ask_after_markers(id.as_str(), request)
            .await
    }
}
