//! Appends produced batches, both transactional and non-transactional.
//!
//! A batch may begin a transaction in a partition only if the transaction coordinator has that partition in the
//! transaction. The coordinator is contacted once per request, before any of its batches is appended.

use std::collections::BTreeSet;

use bytes::Bytes;
use coordinator::transaction::{Partitions, Producer, TransactionalId};
use metadata::configs::verifies_partitions;
use protocol::{ErrorCode, PartitionIndex, TopicName, batch::TransactionVersion};
use replication::{Acks, AppendTicket, Permit, TransactionVerification};
use security::acl::Operation;

use crate::coordinators::transactions_served;
use crate::partitions::append::{AppendError, AppendOptions, ValidatedBatch};
use crate::relay::{JoinTransaction, join};
use crate::service::access::Grant;
use crate::service::{Allowed, Service, TopicRef, View};

/// The client id under which Kafka lets its tools write to internal topics.
const ADMIN_CLIENT: &str = "__admin_client";

/// The number of record bytes to process before yielding to other tasks.
const TURN_BYTES: usize = 64 << 10;

/// Options shared by all batches of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProduceOptions {
    pub(crate) acks: Acks,
    /// Whether the client supports Zstandard (KIP-110).
    pub(crate) zstd: bool,
}

/// The records for one partition, which must form exactly one batch.
#[derive(Clone, Debug)]
pub(crate) struct Produced<'a> {
    pub(crate) topic: &'a TopicRef,
    pub(crate) partition: PartitionIndex,
    pub(crate) records: Option<Bytes>,
}

/// The transaction that a produce request belongs to.
#[derive(Clone, Debug)]
pub(crate) struct ProducerTransaction {
    pub(crate) transactional_id: TransactionalId,
    /// In V1 the client adds partitions beforehand. In V2 its batches add them implicitly.
    pub(crate) version: TransactionVersion,
}

/// Yields to other tasks periodically while a large request is processed.
#[derive(Debug, Default)]
pub(crate) struct YieldBudget {
    looked_at: usize,
}

impl YieldBudget {
    async fn take(&mut self, produced: &Produced<'_>) {
        if self.looked_at > TURN_BYTES {
            self.looked_at = 0;
            tokio::task::yield_now().await;
        }
        self.looked_at += produced.records.as_ref().map_or(0, Bytes::len);
    }
}

/// A validated batch that waits for transaction verification.
struct PendingTransactionalBatch {
    judged: ValidatedBatch,
    permit: Permit,
    /// The producer, if the batch is transactional.
    producer: Option<Producer>,
    /// The partition, if the coordinator must verify it first.
    asked: Option<(TopicName, PartitionIndex)>,
}

impl Service {
    /// Validates the records and queues the append. Appends happen in the order in which these calls complete.
    pub(crate) async fn produce(
        &self,
        produced: Produced<'_>,
        options: ProduceOptions,
        turns: &mut YieldBudget,
    ) -> Result<AppendTicket, AppendError> {
        turns.take(&produced).await;
        let view = self.view();
        let topic = look_up(produced.topic, &view)?;
        let producing = self.producing(options);
        let Produced {
            partition, records, ..
        } = produced;
        let (broker, image) = (self.broker(topic.grant), view.whole(topic.grant));
        broker
            .appender
            .begin(image, &topic, partition, records, producing)
            .await
    }

    /// Like [`Service::produce`], for all batches of a transactional request. Returns one result per batch, in order.
    pub(crate) async fn produce_in_transaction(
        &self,
        transaction: ProducerTransaction,
        produced: Vec<Produced<'_>>,
        options: ProduceOptions,
    ) -> Vec<Result<AppendTicket, AppendError>> {
        let refuse = |error, why: &str| {
            produced
                .iter()
                .map(|_| Err(AppendError::new(error, why)))
                .collect()
        };
        let id = transaction.transactional_id.as_str();
        if let Err(error) = self.authorize_transactional_id(Operation::Write, id) {
            return refuse(error, "not authorized for the transactional id");
        }
        if let Err(error) = transactions_served(&self.image()) {
            return refuse(
                error,
                "this cluster has no transactions before its feature levels are upgraded",
            );
        }
        let mut turns = YieldBudget::default();
        let mut entering = Vec::with_capacity(produced.len());
        for produced in produced {
            turns.take(&produced).await;
            entering.push(self.enter(produced, options, transaction.version).await);
        }
        let refused = self.ask_coordinator(transaction, &entering).await;
        let appended = entering.into_iter().map(|entering| {
            let entering = entering?;
            match refused.why(&entering) {
                Some(why) => Err(why),
                None => Ok(entering.judged.append(entering.permit)),
            }
        });
        appended.collect()
    }

    /// Validates one partition's records and determines whether the coordinator must verify the partition.
    async fn enter(
        &self,
        produced: Produced<'_>,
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
        let judged = broker
            .appender
            .validate(image, &topic, partition, produced.records, producing)
            .await?;
        let Some((id, epoch)) = judged.transactional_producer() else {
            return Ok(PendingTransactionalBatch {
                judged,
                permit: Permit::Inside,
                producer: None,
                asked: None,
            });
        };
        let nobody_asks =
            version == TransactionVersion::V1 && !verifies_partitions(image, &broker.config.node_defaults);
        let (permit, asked) = match judged.replica().join_transaction(id, epoch, version)? {
            TransactionVerification::Open => (Permit::Inside, None),
            TransactionVerification::Ask(_) if nobody_asks => (Permit::Unverified, None),
            TransactionVerification::Ask(guard) => {
                (Permit::Begin(guard), Some((topic.name.clone(), partition)))
            }
        };
        Ok(PendingTransactionalBatch {
            judged,
            permit,
            producer: Some(Producer { id, epoch }),
            asked,
        })
    }

    /// Verifies or adds all partitions that are new to the transaction, in one call to the coordinator.
    async fn ask_coordinator(
        &self,
        transaction: ProducerTransaction,
        entering: &[Result<PendingTransactionalBatch, AppendError>],
    ) -> TransactionRejection {
        let entering = || entering.iter().flatten();
        let producers: BTreeSet<Producer> = entering().filter_map(|entering| entering.producer).collect();
        if producers.len() > 1 {
            return TransactionRejection::Transactional;
        }
        let asked: Partitions = entering().filter_map(|entering| entering.asked.clone()).collect();
        let Some(producer) = producers.into_iter().next().filter(|_| !asked.is_empty()) else {
            return TransactionRejection::Missing(Partitions::default());
        };
        let ProducerTransaction {
            transactional_id,
            version,
        } = transaction;
        let joining = entering().filter(|entering| entering.asked.is_some());
        let topic_ids = joining.map(|entering| entering.judged.replica().tp().topic_id);
        let joining = JoinTransaction {
            topic_ids: topic_ids.collect(),
            transactional_id,
            producer,
            partitions: asked,
            version,
        };
        // Each partition was authorized when its batch was validated.
        match join(self.broker(Grant::FREE), joining).await {
            Ok(missing) => TransactionRejection::Missing(missing),
            Err(error) => TransactionRejection::Asked(error),
        }
    }

    fn producing(&self, options: ProduceOptions) -> AppendOptions {
        AppendOptions {
            acks: options.acks,
            zstd: options.zstd,
            // As in Kafka, the admin tools' client id may write to internal topics.
            internal_topics: self.caller().client_id.as_str() == ADMIN_CLIENT,
            transactional: false,
        }
    }
}

/// The batches of a request that transaction verification rejects.
#[derive(Debug)]
enum TransactionRejection {
    /// All transactional batches, because the request has batches of several producers.
    Transactional,
    /// All batches that needed verification, because the coordinator call failed.
    Asked(ErrorCode),
    /// The batches for partitions that are not in the transaction.
    Missing(Partitions),
}

impl TransactionRejection {
    /// The error for this batch, if it is rejected.
    fn why(&self, entering: &PendingTransactionalBatch) -> Option<AppendError> {
        match self {
            Self::Transactional => entering.producer.is_some().then(|| {
                let why = "the request has transactional batches of several producers";
                AppendError::new(ErrorCode::InvalidProducerIdMapping, why)
            }),
            Self::Asked(error) => entering.asked.is_some().then(|| {
                let why = format!("{error}: the transaction's coordinator did not agree to the partition");
                AppendError::new(*error, why)
            }),
            Self::Missing(missing) => {
                let (topic, partition) = entering.asked.as_ref()?;
                missing.contains(topic, *partition).then(|| {
                    let why = format!("{topic}-{partition} was not added to the transaction");
                    AppendError::new(ErrorCode::TransactionAbortable, why)
                })
            }
        }
    }
}

fn look_up<'a>(topic: &TopicRef, view: &'a View) -> Result<Allowed<'a>, AppendError> {
    view.topic(topic, Operation::Write).map_err(|error| match error {
        ErrorCode::TopicAuthorizationFailed => {
            AppendError::new(error, "not authorized to write to the topic")
        }
        error => AppendError::new(error, format!("{error}: this broker does not know the topic")),
    })
}
