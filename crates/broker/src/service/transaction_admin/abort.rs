//! Aborts a transaction manually, through its coordinator or, if it hangs, by writing a marker to its partition.

use coordinator::transaction::{TransactionRequest, TransactionStatus, TransactionView};
use futures::StreamExt;
use protocol::batch::{EndMarker, TransactionOutcome, TransactionVersion};
use protocol::grpc::v1::abort_transaction_request::Transaction;
use protocol::grpc::v1::{
    AbortTransactionRequest, AbortTransactionResponse, FindHangingTransactionsRequest, KafkaError,
    TransactionInPartition,
};
use protocol::{Backoff, BrokerId, CoordinatorEpoch, ErrorCode, PartitionIndex, TopicPartition};
use replication::{EndTransaction, RoleError};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::Response;

use super::hanging::in_partition;
use super::{PAUSE, TransactionAdmin, should_retry, with_message};
use crate::relay::kafka_error;
use crate::relay::write_markers_locally;
use crate::service::ForwardingPolicy;

/// How long a manual abort waits for the transaction's abort markers to be written.
const ABORT_MARKER_TIMEOUT: Duration = Duration::from_secs(30);

type AbortResult = Result<(), KafkaError>;

impl TransactionAdmin<'_> {
    /// Aborts a transaction and waits for completion. With [`ForwardingPolicy::LocalOnly`], this fails unless this broker is
    /// the coordinator or partition leader.
    pub(crate) async fn abort(
        self,
        request: AbortTransactionRequest,
        forwarding: ForwardingPolicy,
    ) -> AbortTransactionResponse {
        let aborted = match request.transaction {
            Some(Transaction::TransactionalId(id)) => {
                self.abort_coordinated(&id, request.started_ms, forwarding).await
            }
            Some(Transaction::Hanging(place)) if forwarding == ForwardingPolicy::LocalOnly => {
                self.write_marker_locally(&place).await
            }
            Some(Transaction::Hanging(place)) => self.abort_hanging(place).await,
            None => Err(kafka_error(
                ErrorCode::InvalidRequest,
                "the abort request does not identify a transaction",
            )),
        };
        AbortTransactionResponse { error: aborted.err() }
    }

    /// Aborts the open transaction of `id`. With `started_ms`, it must be the one that began then.
    async fn abort_coordinated(
        self,
        id: &str,
        started_ms: Option<i64>,
        forwarding: ForwardingPolicy,
    ) -> AbortResult {
        // The coordinator checks this again, atomically, unless it runs the previous release.
        if started_ms.is_some() && forwarding == ForwardingPolicy::Cluster {
            let current = self.describe(id, forwarding).await;
            current.error.map_or(Ok(()), Err)?;
            if current.started_ms != started_ms {
                return Err(has_ended(id));
            }
        }
        let deadline = Instant::now() + ABORT_MARKER_TIMEOUT;
        loop {
            let aborted = match self.coordinator_of_transaction(id) {
                Ok(coordinator) if coordinator == self.0.config.node_id => {
                    self.abort_as_coordinator(id, started_ms, deadline).await
                }
                Ok(_) if forwarding == ForwardingPolicy::LocalOnly => {
                    Err(with_message(ErrorCode::NotCoordinator, id))
                }
                Ok(coordinator) => {
                    let transaction = Transaction::TransactionalId(id.to_owned());
                    self.pass_on(coordinator, transaction, started_ms).await
                }
                Err(error) => Err(error),
            };
            match aborted {
                Err(error)
                    if forwarding == ForwardingPolicy::Cluster
                        && should_retry(&error)
                        && Instant::now() < deadline =>
                {
                    sleep(PAUSE).await;
                }
                aborted => return aborted,
            }
        }
    }

    /// Fences the producer, which aborts its open transaction, and waits for the markers.
    async fn abort_as_coordinator(self, id: &str, started_ms: Option<i64>, deadline: Instant) -> AbortResult {
        let describe = async || {
            let described = self.0.transactions.describe(id).await;
            described.map_err(|error| with_message(error, id))
        };
        let view = describe().await?;
        if started_ms.is_some() && view.started_ms != started_ms {
            return Err(has_ended(id));
        }
        match view.status {
            TransactionStatus::Ongoing => self.begin_abort(&view).await?,
            TransactionStatus::PrepareAbort => {}
            TransactionStatus::PrepareCommit => {
                let why = format!(
                    "the transaction of {id} is already committed, and its markers are being written"
                );
                return Err(kafka_error(ErrorCode::InvalidTxnState, why));
            }
            TransactionStatus::Empty
            | TransactionStatus::CompleteCommit
            | TransactionStatus::CompleteAbort => {
                let why = format!(
                    "{id} has no open transaction: its state is {}",
                    view.status.name()
                );
                return Err(kafka_error(ErrorCode::InvalidTxnState, why));
            }
        }
        // The markers usually take one sync.
        let mut backoff = Backoff::new(Duration::from_millis(2), PAUSE);
        loop {
            let view = describe().await?;
            if view.status != TransactionStatus::PrepareAbort {
                return Ok(());
            }
            if Instant::now() >= deadline {
                let left: Vec<String> = view
                    .partitions
                    .iter()
                    .map(|(topic, partition)| format!("{topic}-{partition}"))
                    .collect();
                let why = format!(
                    "the transaction is aborted, but these partitions have not received the marker yet: {}",
                    left.join(", ")
                );
                return Err(kafka_error(ErrorCode::RequestTimedOut, why));
            }
            sleep(backoff.advance()).await;
        }
    }

    async fn begin_abort(self, view: &TransactionView) -> AbortResult {
        let id = view.transactional_id.as_str();
        let abort = TransactionRequest::Abort {
            transactional_id: view.transactional_id.clone(),
            started_ms: view.started_ms,
        };
        match self.0.transactions.ask(id, abort).await {
            Ok(_) => Ok(()),
            Err(ErrorCode::InvalidTxnState) => Err(has_ended(id)),
            Err(error) => Err(with_message(error, id)),
        }
    }

    /// Aborts a hanging transaction in one partition, after checking that no coordinator knows it.
    async fn abort_hanging(self, place: TransactionInPartition) -> AbortResult {
        let open = self
            .open_everywhere(&FindHangingTransactionsRequest {
                topic: place.topic.clone(),
                min_open_ms: Some(0),
            })
            .await;
        let is_meant =
            |partition, first_offset| (partition, first_offset) == (place.partition, place.first_offset);
        let mut found = open.transactions.into_iter();
        let Some(matching) = found.find(|open| is_meant(open.partition, open.first_offset)) else {
            let mut why = no_open_transaction_message(&place);
            if let Some(unavailable) = open.unavailable.first() {
                why = format!("{why}, according to the partition leaders that responded ({unavailable})");
            }
            return Err(kafka_error(ErrorCode::InvalidTxnState, why));
        };
        let known = self.known_to_coordinators(std::slice::from_ref(&matching)).await;
        let known = known.map_err(|unavailable| {
            let why = format!(
                "cannot determine whether a coordinator will complete the transaction: {}",
                unavailable.join("; ")
            );
            kafka_error(ErrorCode::CoordinatorNotAvailable, why)
        })?;
        if let Some(id) = known.get(&in_partition(&matching)) {
            let why = format!(
                "the transaction is not hanging: it belongs to transactional id {id}. Abort it by \
             that id"
            );
            return Err(kafka_error(ErrorCode::InvalidTxnState, why));
        }
        let leader = BrokerId(matching.leader);
        if leader == self.0.config.node_id {
            self.write_marker_locally(&place).await
        } else {
            self.pass_on(leader, Transaction::Hanging(place), None).await
        }
    }

    /// Writes the abort marker as the partition leader, if the transaction is still open.
    async fn write_marker_locally(self, place: &TransactionInPartition) -> AbortResult {
        let image = self.0.images.current();
        let topic = image.topic(&place.topic).ok_or_else(|| {
            let why = format!("topic {} does not exist", place.topic);
            kafka_error(ErrorCode::UnknownTopicOrPartition, why)
        })?;
        let tp = TopicPartition::new(topic.id, PartitionIndex(place.partition));
        let end = self.abort_marker(tp, place).map_err(|error| match error {
            ErrorCode::InvalidTxnState => kafka_error(error, no_open_transaction_message(place)),
            error => kafka_error(error, "the partition's leader has changed; retry"),
        })?;
        let deadline = Instant::now() + ABORT_MARKER_TIMEOUT;
        let ended = write_markers_locally(self.0, vec![(tp, end)], deadline)
            .next()
            .await;
        match ended {
            Some((_, Ok(()))) => Ok(()),
            Some((_, Err(error))) => Err(kafka_error(error, "writing the abort marker failed or timed out")),
            None => Err(kafka_error(
                ErrorCode::UnknownServerError,
                "no abort marker was written",
            )),
        }
    }

    fn abort_marker(
        self,
        tp: TopicPartition,
        place: &TransactionInPartition,
    ) -> Result<EndTransaction, ErrorCode> {
        let replica = self.0.replicas.partition(tp)?;
        let open = replica.open_transactions().map_err(RoleError::code)?;
        let mut open = open.into_iter();
        let open = open.find(|open| open.first_offset.get() == place.first_offset);
        let open = open.ok_or(ErrorCode::InvalidTxnState)?;
        let producers = replica.producers().map_err(RoleError::code)?;
        let known = producers.into_iter().find(|(id, _)| *id == open.producer_id);
        // Reuse the coordinator epoch of the producer's last marker. A lower epoch would be rejected, and a higher one
        // would fence the current coordinator.
        let coordinator_epoch = known.and_then(|(_, entry)| entry.coordinator_epoch());
        Ok(EndTransaction {
            producer_id: open.producer_id,
            producer_epoch: open.epoch,
            marker: EndMarker {
                end: TransactionOutcome::Abort,
                coordinator_epoch: coordinator_epoch.unwrap_or(CoordinatorEpoch(0)),
            },
            // V1 uses the records' producer epoch. The producer may already be using the next one.
            version: TransactionVersion::V1,
            timestamp: self.0.clock.stamp_ms(),
        })
    }

    async fn pass_on(self, to: BrokerId, transaction: Transaction, started_ms: Option<i64>) -> AbortResult {
        let request = AbortTransactionRequest {
            transaction: Some(transaction),
            started_ms,
        };
        let reply = match self.0.peers.admin(to, ABORT_MARKER_TIMEOUT + PAUSE).await {
            Ok(mut peer) => peer.abort_transaction(request).await.map(Response::into_inner),
            Err(status) => Err(status),
        };
        let reply = reply.map_err(|status| {
            let why = format!(
                "broker {to} did not respond ({}); the transaction may have been aborted",
                status.message()
            );
            kafka_error(ErrorCode::RequestTimedOut, why)
        })?;
        reply.error.filter(|error| error.code != 0).map_or(Ok(()), Err)
    }
}

fn has_ended(id: &str) -> KafkaError {
    let why = format!("that transaction of {id} has ended meanwhile, so nothing was aborted");
    kafka_error(ErrorCode::InvalidTxnState, why)
}

fn no_open_transaction_message(place: &TransactionInPartition) -> String {
    let TransactionInPartition {
        topic,
        partition,
        first_offset,
    } = place;
    format!("no open transaction of {topic}-{partition} begins at offset {first_offset}")
}
