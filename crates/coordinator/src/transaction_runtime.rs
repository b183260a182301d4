//! Connects the transaction state machine to the runtime: supplies its configuration and reports metrics.

use std::mem::{Discriminant, discriminant};

use metadata::ClusterImage;
use metadata::configs::{NodeDefaults, node_keys, node_setting};
use metadata::delta::ImageDelta;
use protocol::batch::TransactionOutcome;
use protocol::features::TRANSACTION_VERSION;
use protocol::{CoordinatorEpoch, LeaderEpoch, TRANSACTION_STATE};
use tokio::sync::watch;

use crate::metric_names;
use crate::runtime::{
    CoordinatorRecord, CoordinatorShard, EventTime, LogRecord, RequestCorrelationToken, ShardConfigPublisher,
    record_limit,
};
use crate::transaction::record::{self, RecordError};
use crate::transaction::{
    TransactionConfig, TransactionCoordinatorResult, TransactionFeatureLevel, TransactionReplyResult,
    TransactionRequest, TransactionShard, WriteTxnMarkersCommand,
};

/// Keeps the transaction configuration up to date with the finalized level of [`TRANSACTION_VERSION`], with
/// `ottla.clients.turned.away`, with the stored expiration of ids, and with the size limit of the records.
#[derive(Debug)]
pub struct TransactionConfigPublisher {
    config: watch::Sender<TransactionConfig>,
    node: NodeDefaults,
}

impl TransactionConfigPublisher {
    /// Starts with the node's own configuration.
    pub fn new(config: TransactionConfig, node: NodeDefaults) -> Self {
        let config = watch::Sender::new(config);
        Self { config, node }
    }
}

impl ShardConfigPublisher for TransactionConfigPublisher {
    type Context = TransactionConfig;

    fn subscribe(&self) -> watch::Receiver<TransactionConfig> {
        self.config.subscribe()
    }

    fn follow(&mut self, _: &ClusterImage, newer: &ClusterImage, _: &ImageDelta) {
        let finalized = newer.features.get(TRANSACTION_VERSION).copied().unwrap_or(0);
        self.config.send_if_modified(|config| {
            let before = config.clone();
            config.level = TransactionFeatureLevel::new(finalized);
            config.holds_new_transactions = newer.turned_away().holds_new_transactions();
            config.max_record_bytes = record_limit::resolve(newer, TRANSACTION_STATE, &self.node);
            config.id_expiration_ms =
                node_setting(newer, &self.node, node_keys::TRANSACTIONAL_ID_EXPIRATION_MS) as i64;
            *config != before
        });
    }
}

impl CoordinatorShard for TransactionShard {
    const TOPIC: &'static str = TRANSACTION_STATE;
    type Request = TransactionRequest;
    type RequestKind = Discriminant<TransactionRequest>;
    type Reply = TransactionReplyResult;
    type Command = WriteTxnMarkersCommand;
    type Context = TransactionConfig;
    type RecordError = RecordError;

    fn new(context: &TransactionConfig) -> Self {
        Self::new(context.clone())
    }

    fn replay(&mut self, record: LogRecord<'_>) -> Result<(), RecordError> {
        Self::replay(self, record.key, record.value)
    }

    fn follow(&mut self, context: &TransactionConfig) {
        self.configure(context.clone());
    }

    fn lead(&mut self, epoch: LeaderEpoch) {
        Self::lead(self, CoordinatorEpoch(epoch.0));
    }

    fn loaded(&mut self, now: EventTime) {
        Self::loaded(self, now);
    }

    fn kind(request: &TransactionRequest) -> Self::RequestKind {
        discriminant(request)
    }

    fn may_write(request: &TransactionRequest) -> bool {
        Self::may_write(request)
    }

    fn handle(
        &mut self,
        now: EventTime,
        token: RequestCorrelationToken,
        request: TransactionRequest,
    ) -> TransactionCoordinatorResult {
        Self::handle(self, now, token, request)
    }

    fn next_deadline(&self) -> Option<u64> {
        Self::next_deadline(self)
    }

    fn tick(&mut self, now: EventTime) -> TransactionCoordinatorResult {
        Self::tick(self, now)
    }

    /// Does nothing. The marker writer detects deleted partitions from the metadata when it writes. By then the topic
    /// may have been recreated and may contain records of the same transaction.
    fn topics_deleted(&mut self, _: EventTime, _: &[String]) -> TransactionCoordinatorResult {
        TransactionCoordinatorResult::default()
    }

    fn report_load(seconds: f64) {
        metrics::histogram!(metric_names::TRANSACTION_LOAD_SECONDS).record(seconds);
    }

    fn report_appended(records: &[CoordinatorRecord]) {
        metrics::counter!(metric_names::TRANSACTION_RECORDS).increment(records.len() as u64);
        let decided = records
            .iter()
            .filter_map(|record| record::status(record)?.ending());
        for end in decided {
            let result = match end {
                TransactionOutcome::Commit => "commit",
                TransactionOutcome::Abort => "abort",
            };
            metrics::counter!(metric_names::TRANSACTIONS_ENDED, "result" => result).increment(1);
        }
    }

    fn report_response(_: &TransactionReplyResult) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_config_follows_the_finalized_level() {
        let mut context_source =
            TransactionConfigPublisher::new(TransactionConfig::default(), NodeDefaults::default());
        let mut told = context_source.subscribe();
        let older = ClusterImage::default();
        let mut newer = ClusterImage::default();
        let delta = ImageDelta::between(&older, &newer);
        context_source.follow(&older, &newer, &delta);
        told.mark_unchanged();
        context_source.follow(&older, &newer, &delta);
        assert_eq!(told.has_changed().ok(), Some(false));
        newer.features.insert(TRANSACTION_VERSION.to_owned(), 2);
        context_source.follow(&older, &newer, &delta);
        assert_eq!(
            told.borrow_and_update().level,
            TransactionFeatureLevel::EpochPerTransaction
        );
        // The default of message.max.bytes is a little above the lowest limit.
        assert_eq!(told.borrow_and_update().max_record_bytes, 1_048_495);
    }
}
