//! Appends produced batches, both transactional and non-transactional.
//!
//! A batch may begin a transaction in a partition only if the transaction coordinator has that partition in the
//! transaction. The coordinator is contacted once per request, before any of its batches is appended.

use std::collections::BTreeSet;

use bytes::Bytes;
use coordinator::transaction::{ProducerIdAndEpoch, TransactionPartitions, TransactionalId};
use metadata::configs::verifies_partitions;
use protocol::{ErrorCode, PartitionIndex, TopicName, batch::TransactionVersion};
use replication::{Acks, TransactionVerification, TransactionVerificationStatus};
use security::acl::{Operation, ResourceType};

use crate::partitions::append::{AppendError, AppendOptions, StartedAppend, TopicAppender, ValidatedBatch};
use crate::relay::{AddOrVerifyPartitions, join};
use crate::service::access::AuthorizationGrant;
use crate::service::{AuthorizedMetadataView, AuthorizedTopic, CallerScopedBrokerService, TopicRef};

/// The client id under which Kafka lets its tools write to internal topics.
const ADMIN_CLIENT: &str = "__admin_client";

/// The number of record bytes to process before yielding to other tasks.
const TURN_BYTES: usize = 64 << 10;

/// Options shared by all batches of a request.
#[derive(Clone, Copy, Debug)]
pub struct ProduceOptions {
    pub acks: Acks,
    /// When a wait for overloaded disks fails.
    pub deadline: Option<tokio::time::Instant>,
    /// Whether the client supports Zstandard (KIP-110).
    pub zstd: bool,
}

/// The records for one partition, which must form exactly one batch.
#[derive(Clone, Debug)]
pub struct PartitionRecordsToProduce<'a> {
    pub topic: &'a TopicRef,
    pub partition: PartitionIndex,
    pub records: Option<Bytes>,
}

/// The transaction that a produce request belongs to.
#[derive(Clone, Debug)]
pub struct ProducerTransaction {
    pub transactional_id: TransactionalId,
    /// The transaction protocol version (KIP-890). In V1 the client adds partitions to the transaction beforehand. In
    /// V2 its batches add them implicitly.
    pub version: TransactionVersion,
}

/// Yields to other tasks periodically while a large request is processed.
#[derive(Debug, Default)]
pub struct CooperativeYieldBudget {
    looked_at: usize,
}

impl CooperativeYieldBudget {
    /// Counts the records, after yielding if earlier ones have used up the turn.
    pub async fn take(&mut self, produced: &PartitionRecordsToProduce<'_>) {
        if self.looked_at > TURN_BYTES {
            self.looked_at = 0;
            tokio::task::yield_now().await;
        }
        self.looked_at += produced.records.as_ref().map_or(0, Bytes::len);
    }
}

/// A validated batch that waits for transaction verification.
struct PendingTransactionalBatch {
    validated: ValidatedBatch,
    permit: TransactionVerificationStatus,
    /// The producer, if the batch is transactional.
    producer: Option<ProducerIdAndEpoch>,
    /// The batch's partition, if the transaction coordinator must first confirm that it belongs to the transaction.
    requested: Option<(TopicName, PartitionIndex)>,
}

impl CallerScopedBrokerService {
    /// Looks up and authorizes a topic, once for all the batches that a request without a transaction has for it.
    pub fn produce_to<'a>(
        &'a self,
        view: &'a AuthorizedMetadataView,
        topic: &TopicRef,
        options: ProduceOptions,
    ) -> Result<TopicAppender<'a>, AppendError> {
        let topic = look_up(topic, view)?;
        let (broker, image) = (self.broker(topic.grant), view.whole(topic.grant));
        broker
            .appender
            .for_topic(image, topic.topic(), self.producing(options))
    }

    /// Validates and queues all batches of a transactional request. Returns one result per batch, in order.
    pub async fn produce_in_transaction(
        &self,
        transaction: ProducerTransaction,
        produced: Vec<PartitionRecordsToProduce<'_>>,
        options: ProduceOptions,
    ) -> Vec<Result<StartedAppend, AppendError>> {
        let reject = |error, why: &str| {
            produced
                .iter()
                .map(|_| Err(AppendError::new(error, why)))
                .collect()
        };
        let id = transaction.transactional_id.as_str();
        if let Err(error) = self.authorize_transactional_id(Operation::Write, id) {
            return reject(error, "not authorized for the transactional id");
        }
        let mut turns = CooperativeYieldBudget::default();
        let mut pending_batch = Vec::with_capacity(produced.len());
        for produced in produced {
            turns.take(&produced).await;
            pending_batch.push(self.enter(produced, options, transaction.version).await);
        }
        let refused = self.ask_coordinator(transaction, &pending_batch).await;
        // Each partition was authorized when its batch was validated.
        let appender = &self.broker(AuthorizationGrant::FREE).appender;
        let mut appended = Vec::with_capacity(pending_batch.len());
        for batch in pending_batch {
            appended.push(
                match batch.and_then(|batch| refused.why(&batch).map_or(Ok(batch), Err)) {
                    Ok(batch) => batch.validated.append(appender, batch.permit).await,
                    Err(why) => Err(why),
                },
            );
        }
        appended
    }

    /// Validates one partition's records, and determines whether the transaction coordinator must first confirm that
    /// the partition belongs to the transaction.
    async fn enter(
        &self,
        produced: PartitionRecordsToProduce<'_>,
        options: ProduceOptions,
        version: TransactionVersion,
    ) -> Result<PendingTransactionalBatch, AppendError> {
        let view = self.view();
        let topic = look_up(produced.topic, &view)?;
        let (broker, image) = (self.broker(topic.grant), view.whole(topic.grant));
        let producing = AppendOptions {
            transactional: true,
            ..self.producing(options)
        };
        let partition = produced.partition;
        let appender = broker.appender.for_topic(image, &topic, producing)?;
        let validated = appender.validate(partition, produced.records).await?;
        let Some((id, epoch)) = validated.transactional_producer() else {
            return Ok(PendingTransactionalBatch {
                validated,
                permit: TransactionVerificationStatus::Inside,
                producer: None,
                requested: None,
            });
        };
        let nobody_asks =
            version == TransactionVersion::V1 && !verifies_partitions(image, &broker.config.node_defaults);
        let (permit, requested) = match validated.replica().join_transaction(id, epoch, version)? {
            TransactionVerification::Open => (TransactionVerificationStatus::Inside, None),
            TransactionVerification::Ask(_) if nobody_asks => {
                (TransactionVerificationStatus::Unverified, None)
            }
            TransactionVerification::Ask(guard) => (
                TransactionVerificationStatus::Begin(guard),
                Some((topic.name.clone(), partition)),
            ),
        };
        Ok(PendingTransactionalBatch {
            validated,
            permit,
            producer: Some(ProducerIdAndEpoch { id, epoch }),
            requested,
        })
    }

    /// Verifies or adds all partitions that are new to the transaction, in one call to the coordinator.
    async fn ask_coordinator(
        &self,
        transaction: ProducerTransaction,
        pending_batch: &[Result<PendingTransactionalBatch, AppendError>],
    ) -> TransactionVerificationFailure {
        let pending_batch = || pending_batch.iter().flatten();
        let producers: BTreeSet<ProducerIdAndEpoch> = pending_batch()
            .filter_map(|pending_batch| pending_batch.producer)
            .collect();
        if producers.len() > 1 {
            return TransactionVerificationFailure::Transactional;
        }
        let requested: TransactionPartitions = pending_batch()
            .filter_map(|pending_batch| pending_batch.requested.clone())
            .collect();
        let Some(producer) = producers.into_iter().next().filter(|_| !requested.is_empty()) else {
            return TransactionVerificationFailure::Missing(TransactionPartitions::default());
        };
        let ProducerTransaction {
            transactional_id,
            version,
        } = transaction;
        let joining = pending_batch().filter(|pending_batch| pending_batch.requested.is_some());
        let topic_ids = joining.map(|pending_batch| pending_batch.validated.replica().tp().topic_id);
        let joining = AddOrVerifyPartitions {
            topic_ids: topic_ids.collect(),
            transactional_id,
            producer,
            partitions: requested,
            version,
        };
        // Each partition was authorized when its batch was validated.
        match join(self.broker(AuthorizationGrant::FREE), joining).await {
            Ok(missing) => TransactionVerificationFailure::Missing(missing),
            Err(error) => TransactionVerificationFailure::Asked(error),
        }
    }

    fn producing(&self, options: ProduceOptions) -> AppendOptions {
        AppendOptions {
            acks: options.acks,
            deadline: options.deadline,
            zstd: options.zstd,
            // As in Kafka, the admin tools' client id may write to internal topics.
            internal_topics: self.caller().client_id.as_str() == ADMIN_CLIENT,
            audit_events: false,
            transactional: false,
        }
    }
}

/// Which batches of a produce request fail because their partitions could not be confirmed as part of the transaction.
#[derive(Debug)]
enum TransactionVerificationFailure {
    /// All transactional batches, because the request has batches of several producers.
    Transactional,
    /// All batches that needed verification, because the coordinator call failed.
    Asked(ErrorCode),
    /// The batches for partitions that are not in the transaction.
    Missing(TransactionPartitions),
}

impl TransactionVerificationFailure {
    /// The error for this batch, if it is rejected.
    fn why(&self, pending_batch: &PendingTransactionalBatch) -> Option<AppendError> {
        match self {
            Self::Transactional => pending_batch.producer.is_some().then(|| {
                let why = "the produce request has transactional batches of several producers";
                AppendError::new(ErrorCode::InvalidProducerIdMapping, why)
            }),
            Self::Asked(error) => pending_batch.requested.is_some().then(|| {
                let why = format!("{error}: the transaction coordinator did not add or verify the partition");
                AppendError::new(*error, why)
            }),
            Self::Missing(missing) => {
                let (topic, partition) = pending_batch.requested.as_ref()?;
                missing.contains(topic, *partition).then(|| {
                    let why = format!("{topic}-{partition} was not added to the transaction");
                    AppendError::new(ErrorCode::TransactionAbortable, why)
                })
            }
        }
    }
}

fn look_up<'a>(
    topic: &TopicRef,
    view: &'a AuthorizedMetadataView,
) -> Result<AuthorizedTopic<'a>, AppendError> {
    view.topic(topic, Operation::Write).map_err(|error| match error {
        ErrorCode::TopicAuthorizationFailed => {
            AppendError::new(error, view.short_denial(Operation::Write, ResourceType::Topic))
        }
        error => AppendError::new(error, format!("{error}: the topic is unknown to this broker")),
    })
}
