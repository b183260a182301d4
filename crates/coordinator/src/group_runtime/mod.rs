//! Connects the group state machine to the runtime: supplies metadata and configuration, and reports metrics.

mod counts;
mod settings;
mod topics;

use std::mem::{Discriminant, discriminant};
use std::sync::Arc;

use metadata::ClusterImage;
use metadata::configs::{NodeDefaults, node_keys, node_setting};
use metadata::delta::ImageDelta;
use protocol::batch::TransactionOutcome;
use protocol::{CONSUMER_OFFSETS, Offset, ProducerId};
use tokio::sync::watch;

use crate::group::{
    GroupConfig, GroupCoordinatorResult, GroupReply, GroupRequest, GroupShard, RecordError,
    RequestingClientInfo, TopicsView,
};
use crate::metric_names;
use crate::runtime::{
    CoordinatorRecord, CoordinatorShard, EventTime, LogRecord, RequestCorrelationToken, ShardConfigPublisher,
    TransactionalProducerContext, record_limit,
};

/// A group request and its caller.
#[derive(Clone, Debug)]
pub struct GroupRequestWithCaller {
    /// The client that sent the request.
    pub caller: RequestingClientInfo,
    /// The request.
    pub request: GroupRequest,
}

/// The configuration and topic metadata that the group coordinator needs.
#[derive(Clone, Debug, Default)]
pub struct GroupConfigAndTopicMetadata {
    /// The group configuration.
    pub config: GroupConfig,
    /// The topics.
    pub topics: Arc<TopicsView>,
}

/// Keeps the [`GroupConfigAndTopicMetadata`] up to date with the cluster metadata.
#[derive(Debug)]
pub struct GroupConfigAndTopicsPublisher {
    context: watch::Sender<GroupConfigAndTopicMetadata>,
    node: NodeDefaults,
}

impl GroupConfigAndTopicsPublisher {
    /// Starts with the node's own configuration and no topics.
    pub fn new(config: GroupConfig, node: NodeDefaults) -> Self {
        let context = watch::Sender::new(GroupConfigAndTopicMetadata {
            config,
            topics: Arc::default(),
        });
        Self { context, node }
    }
}

impl ShardConfigPublisher for GroupConfigAndTopicsPublisher {
    type Context = GroupConfigAndTopicMetadata;

    fn subscribe(&self) -> watch::Receiver<GroupConfigAndTopicMetadata> {
        self.context.subscribe()
    }

    fn follow(&mut self, older: &ClusterImage, newer: &ClusterImage, delta: &ImageDelta) {
        let limit = record_limit::resolve(newer, CONSUMER_OFFSETS, &self.node);
        let retention_ms =
            node_setting(newer, &self.node, node_keys::OFFSETS_RETENTION_MINUTES) as i64 * 60_000;
        self.context.send_if_modified(|context| {
            let has_new_retention =
                std::mem::replace(&mut context.config.offsets_retention_ms, retention_ms) != retention_ms;
            let has_new_limit = std::mem::replace(&mut context.config.max_records_bytes, limit) != limit;
            let differs =
                settings::follow(&mut context.config, newer, delta) || has_new_limit || has_new_retention;
            match topics::follow(&context.topics, older, newer, delta) {
                Some(view) => {
                    context.topics = Arc::new(view);
                    true
                }
                // ACLs decide which topics a pattern matches. A new snapshot makes the groups resolve theirs again.
                None if !older.acls.ptr_eq(&newer.acls) || older.groups_claim() != newer.groups_claim() => {
                    context.topics = Arc::new(TopicsView::clone(&context.topics));
                    true
                }
                None => differs,
            }
        });
    }
}

impl CoordinatorShard for GroupShard {
    const TOPIC: &'static str = CONSUMER_OFFSETS;
    type Request = GroupRequestWithCaller;
    type RequestKind = Discriminant<GroupRequest>;
    type Reply = GroupReply;
    type Command = std::convert::Infallible;
    type Context = GroupConfigAndTopicMetadata;
    type RecordError = RecordError;

    fn new(context: &GroupConfigAndTopicMetadata) -> Self {
        Self::new(context.config.clone())
    }

    fn replay(&mut self, record: LogRecord<'_>) -> Result<(), RecordError> {
        let LogRecord {
            key,
            value,
            offset,
            transaction_of,
        } = record;
        match transaction_of {
            Some(producer) => self.replay_in_transaction(producer, offset, key, value),
            None => Self::replay(self, key, value),
        }
    }

    fn transaction_ended(&mut self, producer: ProducerId, end: TransactionOutcome) {
        Self::transaction_ended(self, producer, end);
    }

    fn follow(&mut self, context: &GroupConfigAndTopicMetadata) {
        self.configure(context.config.clone());
        self.topics_changed(Arc::clone(&context.topics));
    }

    fn replayed_until(&mut self, end: Offset) {
        Self::replayed_until(self, end);
    }

    fn loaded(&mut self, now: EventTime) {
        Self::loaded(self, now);
    }

    fn kind(call: &GroupRequestWithCaller) -> Self::RequestKind {
        discriminant(&call.request)
    }

    fn may_write(call: &GroupRequestWithCaller) -> bool {
        call.request.may_write()
    }

    fn writer(call: &GroupRequestWithCaller) -> Option<TransactionalProducerContext> {
        call.request.writer()
    }

    fn handle(
        &mut self,
        now: EventTime,
        token: RequestCorrelationToken,
        call: GroupRequestWithCaller,
    ) -> GroupCoordinatorResult {
        Self::handle(self, now, &call.caller, token, call.request)
    }

    fn next_deadline(&self) -> Option<u64> {
        Self::next_deadline(self)
    }

    fn tick(&mut self, now: EventTime) -> GroupCoordinatorResult {
        Self::tick(self, now)
    }

    fn has_bulk_work(&self, deleted_topics: &[&str]) -> bool {
        self.moves_many_offsets(deleted_topics)
    }

    fn topics_deleted(&mut self, now: EventTime, topics: &[String]) -> GroupCoordinatorResult {
        Self::topics_deleted(self, now, topics)
    }

    fn report_load(seconds: f64) {
        metrics::histogram!(metric_names::GROUP_LOAD_SECONDS).record(seconds);
    }

    fn report_appended(records: &[CoordinatorRecord]) {
        counts::appended(records);
    }

    fn report_response(reply: &GroupReply) {
        counts::responded(reply);
    }
}
