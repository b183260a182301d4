//! Appends a produced batch: looks up the replica, validates the batch, waits for its turn and queues it.

use std::{
    sync::{Arc, LazyLock},
    time::Duration,
};

use ::metadata::{
    ClusterImage, Topic,
    configs::{TopicSettings, audit_topic, is_registry_topic},
};
use bytes::Bytes;
use protocol::log_limiter::LogRateLimiter;
use protocol::{
    ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, TopicPartition,
    batch::{BatchHeader, TimestampType},
    grpc::v1::MirrorTopicState,
};
use replication::{
    Acks, AppendOrigin, DiskFullError, Partition, PartitionAppendError, PendingAppendHandle,
    ProduceAppendRequest, ReplicaManager, TransactionVerificationStatus, TurnRequest,
};
use tokio::time::Instant;

use crate::clients::memory::ClientMemoryPool;
use crate::config::BrokerConfig;
use crate::control_plane::clock::ClusterClock;
use crate::metric_names;
use crate::partitions::schema_validation::SchemaIdValidator;
use crate::partitions::settings_cache::TopicSettingsCache;
use crate::schema_cache::SchemaCache;
use record_validation::BatchValidator;
use record_validation::{RecordError, RecordValidationRules};

static BYTES_IN: LazyLock<metrics::Counter> =
    LazyLock::new(|| metrics::counter!(metric_names::TOPIC_BYTES_IN));
static RECORDS_IN: LazyLock<metrics::Counter> = LazyLock::new(|| metrics::counter!(metric_names::RECORDS_IN));

/// The properties of a produce request that determine which batches are accepted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AppendOptions {
    pub(crate) acks: Acks,
    /// When a wait for overloaded disks fails.
    pub(crate) deadline: Option<Instant>,
    /// Whether the request version supports Zstandard (KIP-110).
    pub(crate) zstd: bool,
    /// Whether it may write to internal topics.
    pub(crate) internal_topics: bool,
    /// Whether a node writes its own audit events. No client can set this.
    pub(crate) audit_events: bool,
    /// Whether its batches may be part of a transaction.
    pub(crate) transactional: bool,
}

/// Why a batch was not appended, or not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppendError {
    pub error: ErrorCode,
    pub message: String,
    /// Errors of individual records (KIP-467), by index in the batch.
    pub faults: Vec<(i32, String)>,
}

impl AppendError {
    pub fn new(error: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            error,
            message: message.into(),
            faults: Vec::new(),
        }
    }
}

impl From<PartitionAppendError> for AppendError {
    fn from(refused: PartitionAppendError) -> Self {
        Self::new(refused.code(), refused.to_string())
    }
}

impl From<DiskFullError> for AppendError {
    fn from(full: DiskFullError) -> Self {
        // Clients refresh their metadata and retry. Leadership may move to another broker soon.
        Self::new(ErrorCode::KafkaStorageError, full.to_string())
    }
}

impl From<RecordError> for AppendError {
    fn from(error: RecordError) -> Self {
        let faults = error.record_faults().iter();
        Self {
            error: error.code(),
            message: error.to_string(),
            faults: faults
                .map(|fault| (fault.index, fault.kind.to_string()))
                .collect(),
        }
    }
}

/// A validated batch and its target partition.
#[derive(Debug)]
pub(crate) struct ValidatedBatch {
    replica: Arc<Partition>,
    append: ProduceAppendRequest,
    /// The size of the batch as the producer sent it.
    bytes: u64,
    record_count: i32,
    deadline: Option<Instant>,
    has_delivery_delay: bool,
}

/// A batch whose append has started.
#[derive(Debug)]
pub struct StartedAppend {
    pub handle: PendingAppendHandle,
    /// How long the batch has waited for overloaded disks.
    pub waited: Duration,
}

impl ValidatedBatch {
    /// Waits for the batch's turn, and queues it. Appends are made in the order in which these calls complete.
    pub(crate) async fn append(
        mut self,
        appender: &ProduceAppender,
        permit: TransactionVerificationStatus,
    ) -> Result<StartedAppend, AppendError> {
        let records = self.record_count.unsigned_abs();
        let request = TurnRequest {
            bytes: self.append.batches.len(),
            records,
            deadline: self.deadline,
            is_memory_needed: &|| appender.memory.is_contended(),
        };
        let turn = self.replica.wait_for_turn(request).await?;
        // This batch, or an earlier one of its request, may have waited since the validation.
        if let Some(time) = &mut self.append.log_append_time {
            *time = appender.append_time(self.has_delivery_delay);
        }
        BYTES_IN.increment(self.bytes);
        RECORDS_IN.increment(records.into());
        self.replica.traffic().took(records.into(), self.bytes);
        Ok(StartedAppend {
            handle: self
                .replica
                .append_from(AppendOrigin::Client(permit), self.append),
            waited: turn.waited(),
        })
    }

    /// The producer id and epoch, or `None` if the batch is not transactional.
    pub(crate) fn transactional_producer(&self) -> Option<(ProducerId, ProducerEpoch)> {
        let header = BatchHeader::parse(&self.append.batches).ok()?;
        let producer_id = header.producer_id.filter(|_| header.is_transactional())?;
        Some((producer_id, header.producer_epoch))
    }

    /// The replica that the batch is for.
    pub(crate) fn replica(&self) -> &Partition {
        &self.replica
    }
}

/// Validates produced batches and queues them on local replicas.
#[derive(Debug)]
pub struct ProduceAppender {
    config: Arc<BrokerConfig>,
    replicas: Arc<ReplicaManager>,
    clock: ClusterClock,
    topic_settings: TopicSettingsCache,
    schemas: Arc<SchemaCache>,
    memory: ClientMemoryPool,
    pub(crate) validator: BatchValidator,
    /// Limits the log lines about batches that are too large.
    oversized_log: LogRateLimiter,
}

impl ProduceAppender {
    pub fn new(
        config: Arc<BrokerConfig>,
        replicas: Arc<ReplicaManager>,
        clock: ClusterClock,
        schemas: Arc<SchemaCache>,
        memory: ClientMemoryPool,
    ) -> Self {
        Self {
            memory,
            schemas,
            config,
            replicas,
            clock,
            topic_settings: TopicSettingsCache::default(),
            validator: BatchValidator::new(),
            oversized_log: LogRateLimiter::new(),
        }
    }

    /// The time of an append, in ms since 1970.
    fn append_time(&self, has_delivery_delay: bool) -> i64 {
        if has_delivery_delay {
            self.clock.wait_start_ms()
        } else {
            self.clock.stamp_ms()
        }
    }

    /// Checks that clients may write to the topic, and resolves its rules for all of a request's batches.
    pub(crate) fn for_topic<'a>(
        &'a self,
        image: &ClusterImage,
        topic: &'a Topic,
        producing: AppendOptions,
    ) -> Result<TopicAppender<'a>, AppendError> {
        if topic.name.is_internal() && !producing.internal_topics {
            let why = format!("Cannot append to internal topic {}", topic.name);
            return Err(AppendError::new(ErrorCode::InvalidTopicException, why));
        }
        if audit_topic::is_named(image, topic.name.as_str()) && !producing.audit_events {
            let why = format!("only the cluster's nodes write to the audit topic {}", topic.name);
            return Err(AppendError::new(ErrorCode::InvalidTopicException, why));
        }
        if is_registry_topic(image, &topic.name) {
            let why = format!(
                "only Ottla's schema registry writes to {}; use its REST API on this port",
                topic.name
            );
            return Err(AppendError::new(ErrorCode::InvalidTopicException, why));
        }
        // During a promotion, the replica returns a retriable error instead.
        if let Some(mirror) = image.mirrors.topics.get(&topic.id)
            && mirror.state == MirrorTopicState::Mirroring
        {
            let (topic, link) = (&topic.name, &mirror.link);
            let why = format!(
                "topic {topic} is a read-only mirror of another cluster; write there, or run `ottla mirror promote {link}`"
            );
            return Err(AppendError::new(ErrorCode::PolicyViolation, why));
        }
        let defaults = &self.config.node_defaults;
        Ok(TopicAppender {
            appender: self,
            topic,
            settings: self.topic_settings.get(image, &topic.name, defaults),
            producing,
        })
    }
}

/// Validates and queues one request's batches for one topic.
#[derive(Debug)]
pub struct TopicAppender<'a> {
    appender: &'a ProduceAppender,
    topic: &'a Topic,
    settings: TopicSettings,
    producing: AppendOptions,
}

impl TopicAppender<'_> {
    /// Announces the next appends, at most [`storage::PREFETCH_GROUP`].
    pub fn prefetch(&self, partitions: impl ExactSizeIterator<Item = PartitionIndex>) {
        let partitions = partitions.map(|partition| TopicPartition::new(self.topic.id, partition));
        self.appender.replicas.prefetch(partitions);
    }

    /// Validates `batches`, which must be exactly one batch without a transaction, and queues it. Batches are appended in
    /// the order in which these calls complete.
    pub async fn append(
        &self,
        partition: PartitionIndex,
        batches: Option<Bytes>,
    ) -> Result<StartedAppend, AppendError> {
        let validated = self.validate(partition, batches).await?;
        validated
            .append(self.appender, TransactionVerificationStatus::Inside)
            .await
    }

    /// Validates `batches`, of which there must be one.
    pub(crate) async fn validate(
        &self,
        partition: PartitionIndex,
        batches: Option<Bytes>,
    ) -> Result<ValidatedBatch, AppendError> {
        let (appender, topic, acks) = (self.appender, self.topic, self.producing.acks);
        let replica = appender
            .replicas
            .partition(TopicPartition::new(topic.id, partition))
            .map_err(|error| AppendError::new(error, format!("{error}: {}-{partition}", topic.name)))?;
        // These checks precede record validation: see `check_produce`.
        replica.check_produce(acks)?;
        replica.check_room()?;
        let rules = self.rules();
        let Some(batches) = batches.filter(|batches| !batches.is_empty()) else {
            return Err(AppendError::new(
                ErrorCode::InvalidRecord,
                "the request has no record batch for the partition",
            ));
        };
        let bytes = batches.len() as u64;
        let validated = appender.validator.validate(batches, rules).await;
        let valid = validated.inspect_err(|error| self.log_if_oversized(error))?;
        if self.settings.schema_validation != [None; 2] {
            let schemas = SchemaIdValidator {
                cache: Arc::clone(&appender.schemas),
                topic: topic.name.clone(),
                strategies: self.settings.schema_validation,
            };
            Box::pin(schemas.validate(&appender.validator, &valid.batches)).await?;
        }
        Ok(ValidatedBatch {
            replica,
            append: ProduceAppendRequest {
                batches: valid.batches,
                acks,
                leader_epoch: None,
                log_append_time: (rules.timestamp_type == TimestampType::LogAppendTime)
                    .then_some(rules.now_ms),
            },
            bytes,
            record_count: valid.record_count,
            deadline: self.producing.deadline,
            has_delivery_delay: !self.settings.delivery_delay.is_zero(),
        })
    }

    /// Logs the rejection of a batch that is too large. A producer without acknowledgements or callbacks never notices it.
    fn log_if_oversized(&self, error: &RecordError) {
        let remedy = match error {
            RecordError::TooLarge { .. } => "raise the topic's max.message.bytes, or send smaller batches",
            RecordError::RecordTooLarge { .. } => {
                "raise the topic's max.decompressed.message.bytes, or send smaller records"
            }
            RecordError::OpensTooLarge { .. } => "send smaller batches, or do not compress them",
            _ => return,
        };
        if let Some(turn) = self.appender.oversized_log.may_log() {
            tracing::warn!(topic = %self.topic.name, %error, "rejected a batch that is too large; {remedy}{turn}");
        }
    }

    /// The validation rules for the topic's records.
    fn rules(&self) -> RecordValidationRules {
        let (settings, producing) = (&self.settings, self.producing);
        let millis = |duration: Duration| i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
        RecordValidationRules {
            max_message_bytes: settings.max_message_bytes as usize,
            compacted: settings.cleanup_policy.compact,
            timestamp_type: settings.timestamp_type,
            before_max_ms: settings.timestamp_before_max.map_or(i64::MAX, millis),
            after_max_ms: millis(settings.timestamp_after_max),
            compression: settings.compression,
            compression_level: settings.compression_level,
            max_decompressed_bytes: settings.max_decompressed_bytes.into(),
            header_only: self.appender.config.batch_validation_header_only,
            zstd: producing.zstd,
            transactional: producing.transactional,
            now_ms: self.appender.append_time(!settings.delivery_delay.is_zero()),
        }
    }
}
