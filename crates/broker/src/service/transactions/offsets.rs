//! Transactional offset commits. They are written to the group's `__consumer_offsets` partition, which joins the
//! transaction like any other partition.

use std::collections::BTreeMap;

use coordinator::group::{GroupReply, GroupRequest};
use coordinator::runtime::{TransactionalProducerContext, placement};
use coordinator::transaction::{ProducerIdAndEpoch, TransactionPartitions};
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use metadata::configs::verifies_partitions;
use protocol::batch::TransactionVersion;
use protocol::{CONSUMER_OFFSETS, ErrorCode, ProducerEpoch, ProducerId, TopicPartition};
use replication::{PartitionAppendError, TransactionVerification, TransactionVerificationStatus};
use security::acl::Operation;

use crate::relay::{AddOrVerifyPartitions, join};
use crate::service::access::AuthorizationGrant;
use crate::service::groups::exists;
use crate::service::{CallerScopedBrokerService, mismatch};

impl CallerScopedBrokerService {
    /// Commits offsets that take effect when the producer's transaction commits. The response lists every topic and
    /// partition in request order.
    pub async fn commit_offsets_in_transaction(
        &self,
        api_version: i16,
        version: TransactionVersion,
        mut request: TxnOffsetCommitRequest,
    ) -> TxnOffsetCommitResponse {
        self.log_operation("commit offsets in a transaction", [request.group_id.as_str()]);
        let allowed = self.authorize_transactional_id(Operation::Write, &request.transactional_id);
        let allowed = allowed.and_then(|_| self.authorize_group(Operation::Read, &request.group_id));
        let named = request.topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.map(|partition| (topic.name.as_str(), partition.partition_index))
        });
        let unconfirmed = self.catch_up_with(allowed, named.collect()).await;
        let view = self.view();
        let mut response: Vec<TxnOffsetCommitResponseTopic> = Vec::with_capacity(request.topics.len());
        for topic in &mut request.topics {
            let mut partition_responses = Vec::with_capacity(topic.partitions.len());
            topic.partitions.retain(|partition| {
                let index = partition.partition_index;
                let confirmed = allowed.and_then(|_| unconfirmed.check(&topic.name, index));
                let found = confirmed.and_then(|()| exists(&view, &topic.name, index, Operation::Read));
                let partition_response = TxnOffsetCommitResponsePartition::default()
                    .with_partition_index(index)
                    .with_error_code(found.err().map_or(0, ErrorCode::code));
                partition_responses.push(partition_response);
                found.is_ok()
            });
            let topic = TxnOffsetCommitResponseTopic::default().with_name(topic.name.clone());
            response.push(topic.with_partitions(partition_responses));
        }
        request.topics.retain(|topic| !topic.partitions.is_empty());
        if !request.topics.is_empty() {
            let writer = match allowed {
                Ok(grant) => self.writer_for(grant, version, &request).await,
                Err(rejected) => Err(rejected),
            };
            let decided = match writer {
                Ok(writer) => self.commit_as(writer, api_version, request).await,
                Err(error) => Err(error),
            };
            fill_in(&mut response, decided);
        }
        TxnOffsetCommitResponse::default().with_topics(response)
    }

    /// Verifies that the group's `__consumer_offsets` partition is in the transaction, or adds it.
    async fn writer_for(
        &self,
        grant: AuthorizationGrant,
        version: TransactionVersion,
        request: &TxnOffsetCommitRequest,
    ) -> Result<TransactionalProducerContext, ErrorCode> {
        let (broker, image) = (self.broker(grant), self.image());
        if request.group_id.is_empty() {
            return Err(ErrorCode::InvalidGroupId);
        }
        let topic = image.topic(CONSUMER_OFFSETS).ok_or(ErrorCode::NotCoordinator)?;
        let home = placement::partition_for_key(&image, CONSUMER_OFFSETS, &request.group_id);
        let home = home.ok_or(ErrorCode::NotCoordinator)?;
        let replica = broker.replicas.partition(TopicPartition::new(topic.id, home));
        let replica = replica.map_err(|_elsewhere| ErrorCode::NotCoordinator)?;
        let producer = ProducerIdAndEpoch {
            id: ProducerId(request.producer_id.0),
            epoch: ProducerEpoch(request.producer_epoch),
        };
        let joining = replica.join_transaction(producer.id, producer.epoch, version);
        let nobody_asks =
            version == TransactionVersion::V1 && !verifies_partitions(&image, &broker.config.node_defaults);
        let permit = match joining.map_err(code_for_group)? {
            TransactionVerification::Open => TransactionVerificationStatus::Inside,
            TransactionVerification::Ask(_) if nobody_asks => TransactionVerificationStatus::Unverified,
            TransactionVerification::Ask(guard) => {
                let requested = AddOrVerifyPartitions {
                    transactional_id: request.transactional_id.as_str().into(),
                    producer,
                    partitions: TransactionPartitions::from_iter([(topic.name.clone(), home)]),
                    topic_ids: [topic.id].into(),
                    version,
                };
                let missing = join(broker, requested).await.map_err(from_coordinator)?;
                if !missing.is_empty() {
                    return Err(ErrorCode::TransactionAbortable);
                }
                TransactionVerificationStatus::Begin(guard)
            }
        };
        Ok(TransactionalProducerContext {
            producer_id: producer.id,
            epoch: producer.epoch,
            permit,
        })
    }

    async fn commit_as(
        &self,
        writer: TransactionalProducerContext,
        api_version: i16,
        body: TxnOffsetCommitRequest,
    ) -> Result<TxnOffsetCommitResponse, ErrorCode> {
        let requested = GroupRequest::CommitInTransaction { body, writer };
        match self.call_group_coordinator(api_version, requested).await {
            GroupReply::CommitInTransaction(decided) => Ok(decided),
            other => Err(mismatch(&other)),
        }
    }
}

/// Maps a partition error to the code that a client expects from a group coordinator.
fn code_for_group(rejected: PartitionAppendError) -> ErrorCode {
    match rejected {
        PartitionAppendError::InvalidProducerEpoch => ErrorCode::InvalidProducerEpoch,
        _ => ErrorCode::NotCoordinator,
    }
}

/// Maps a retriable transaction verification error, meant for producers, to its group coordinator equivalent.
fn from_coordinator(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::NotEnoughReplicas => ErrorCode::CoordinatorNotAvailable,
        error => error,
    }
}

/// Copies the coordinator's results into the response, keeping the errors that are already there.
fn fill_in(
    response: &mut [TxnOffsetCommitResponseTopic],
    decided: Result<TxnOffsetCommitResponse, ErrorCode>,
) {
    let mut codes = BTreeMap::new();
    for topic in decided.iter().flat_map(|decided| &decided.topics) {
        for partition in &topic.partitions {
            codes.insert((&topic.name, partition.partition_index), partition.error_code);
        }
    }
    for topic in response {
        for partition in topic
            .partitions
            .iter_mut()
            .filter(|partition| partition.error_code == 0)
        {
            partition.error_code = match &decided {
                Ok(_) => *codes
                    .get(&(&topic.name, partition.partition_index))
                    .unwrap_or(&ErrorCode::UnknownServerError.code()),
                Err(error) => error.code(),
            };
        }
    }
}
