//! Aborts a transaction manually, through its coordinator or, if it hangs, by writing a marker to its partition.

use coordinator::transaction::{InitializeProducer, Status, TransactionRequest, TransactionView};
use futures::StreamExt;
use protocol::batch::{EndMarker, TransactionEnd, TransactionVersion};
use protocol::grpc::v1::abort_transaction_request::Transaction;
use protocol::grpc::v1::{
    AbortTransactionRequest, AbortTransactionResponse, FindHangingTransactionsRequest, KafkaError,
    TransactionInPartition,
};
use protocol::{BrokerId, CoordinatorEpoch, ErrorCode, PartitionIndex, TopicPartition};
use replication::{EndTransaction, RoleError};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::Response;

use super::hanging::in_partition;
use super::{EveryTransaction, PAUSE, asks_again, sentence};
use crate::relay::end_all_here;
use crate::relay::kafka_error;
use crate::service::ForwardingPolicy;

/// How long to wait for an aborted transaction's markers.
const MARKED_WITHIN: Duration = Duration::from_secs(30);

type Aborted = Result<(), KafkaError>;

impl EveryTransaction<'_> {
    /// Aborts a transaction and waits for completion. With [`ForwardingPolicy::Here`], this fails unless this broker is
    /// the coordinator or partition leader.
    pub(crate) async fn abort(
        self,
        request: AbortTransactionRequest,
        reach: ForwardingPolicy,
    ) -> AbortTransactionResponse {
        let aborted = match request.transaction {
            Some(Transaction::TransactionalId(id)) => self.abort_coordinated(&id, reach).await,
            Some(Transaction::Hanging(place)) if reach == ForwardingPolicy::Here => {
                self.end_here(&place).await
            }
            Some(Transaction::Hanging(place)) => self.abort_hanging(place).await,
            None => Err(kafka_error(
                ErrorCode::InvalidRequest,
                "the request names no transaction",
            )),
        };
        AbortTransactionResponse { error: aborted.err() }
    }

    async fn abort_coordinated(self, id: &str, reach: ForwardingPolicy) -> Aborted {
        let deadline = Instant::now() + MARKED_WITHIN;
        loop {
            let aborted = match self.coordinator_of_transaction(id) {
                Ok(coordinator) if coordinator == self.0.config.node_id => {
                    self.abort_as_coordinator(id, deadline).await
                }
                Ok(_) if reach == ForwardingPolicy::Here => Err(sentence(ErrorCode::NotCoordinator, id)),
                Ok(coordinator) => {
                    let transaction = Transaction::TransactionalId(id.to_owned());
                    self.pass_on(coordinator, transaction).await
                }
                Err(error) => Err(error),
            };
            match aborted {
                Err(error)
                    if reach == ForwardingPolicy::Cluster
                        && asks_again(&error)
                        && Instant::now() < deadline =>
                {
                    sleep(PAUSE).await;
                }
                aborted => return aborted,
            }
        }
    }

    /// Fences the producer, which aborts its open transaction, and waits for the markers.
    async fn abort_as_coordinator(self, id: &str, deadline: Instant) -> Aborted {
        let describe = async || {
            let described = self.0.transactions.describe(id).await;
            described.map_err(|error| sentence(error, id))
        };
        let view = describe().await?;
        match view.status {
            Status::Ongoing => self.take_place(&view).await?,
            Status::PrepareAbort => {}
            Status::PrepareCommit => {
                let why = format!("the transaction of {id} is committed, and its markers are on their way");
                return Err(kafka_error(ErrorCode::InvalidTxnState, why));
            }
            Status::Empty | Status::CompleteCommit | Status::CompleteAbort => {
                let why = format!(
                    "{id} has no open transaction: its state is {}",
                    view.status.name()
                );
                return Err(kafka_error(ErrorCode::InvalidTxnState, why));
            }
        }
        loop {
            let view = describe().await?;
            if view.status != Status::PrepareAbort {
                return Ok(());
            }
            if Instant::now() >= deadline {
                let left: Vec<String> = view
                    .partitions
                    .iter()
                    .map(|(topic, partition)| format!("{topic}-{partition}"))
                    .collect();
                let why = format!(
                    "it is aborted, and these partitions do not know it yet: {}",
                    left.join(", ")
                );
                return Err(kafka_error(ErrorCode::RequestTimedOut, why));
            }
            sleep(PAUSE).await;
        }
    }

    async fn take_place(self, view: &TransactionView) -> Aborted {
        let id = &view.transactional_id;
        let initialize = TransactionRequest::Initialize(InitializeProducer {
            transactional_id: id.clone(),
            timeout_ms: view.timeout_ms,
            current: None,
            fresh_producer_id: self.0.producer_ids.next().await.ok(),
        });
        match self.0.transactions.ask(id.as_str(), initialize).await {
            // `CONCURRENT_TRANSACTIONS` means that the open transaction is being aborted.
            Ok(_) | Err(ErrorCode::ConcurrentTransactions) => Ok(()),
            Err(error) => Err(sentence(error, id.as_str())),
        }
    }

    /// Aborts a transaction only if no coordinator knows it.
    async fn abort_hanging(self, place: TransactionInPartition) -> Aborted {
        let open = self
            .open_everywhere(&FindHangingTransactionsRequest {
                topic: place.topic.clone(),
                min_open_ms: Some(0),
            })
            .await;
        let is_meant =
            |partition, first_offset| (partition, first_offset) == (place.partition, place.first_offset);
        let mut found = open.transactions.into_iter();
        let Some(meant) = found.find(|open| is_meant(open.partition, open.first_offset)) else {
            let mut why = nothing_open(&place);
            if let Some(unavailable) = open.unavailable.first() {
                why = format!("{why}, as far as leaders could be asked ({unavailable})");
            }
            return Err(kafka_error(ErrorCode::InvalidTxnState, why));
        };
        let known = self.known_to_coordinators(std::slice::from_ref(&meant)).await;
        let known = known.map_err(|unavailable| {
            let why = format!(
                "nobody can say whether a coordinator will end it: {}",
                unavailable.join("; ")
            );
            kafka_error(ErrorCode::CoordinatorNotAvailable, why)
        })?;
        if let Some(id) = known.get(&in_partition(&meant)) {
            let why = format!("it does not hang: it belongs to transactional id {id}; abort that one");
            return Err(kafka_error(ErrorCode::InvalidTxnState, why));
        }
        let leader = BrokerId(meant.leader);
        if leader == self.0.config.node_id {
            self.end_here(&place).await
        } else {
            self.pass_on(leader, Transaction::Hanging(place)).await
        }
    }

    /// Writes the abort marker as the partition leader, if the transaction is still open.
    async fn end_here(self, place: &TransactionInPartition) -> Aborted {
        let image = self.0.images.current();
        let topic = image.topic(&place.topic).ok_or_else(|| {
            let why = format!("there is no topic {}", place.topic);
            kafka_error(ErrorCode::UnknownTopicOrPartition, why)
        })?;
        let tp = TopicPartition::new(topic.id, PartitionIndex(place.partition));
        let end = self.abort_marker(tp, place).map_err(|error| match error {
            ErrorCode::InvalidTxnState => kafka_error(error, nothing_open(place)),
            error => kafka_error(error, "the partition's leader has changed: try again"),
        })?;
        let deadline = Instant::now() + MARKED_WITHIN;
        let ended = end_all_here(self.0, vec![(tp, end)], deadline).next().await;
        match ended {
            Some((_, Ok(()))) => Ok(()),
            Some((_, Err(error))) => Err(kafka_error(error, "the marker was not written, or not in time")),
            None => Err(kafka_error(ErrorCode::UnknownServerError, "nothing was written")),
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
                end: TransactionEnd::Abort,
                coordinator_epoch: coordinator_epoch.unwrap_or(CoordinatorEpoch(0)),
            },
            // V1 uses the records' producer epoch. The producer may already be using the next one.
            version: TransactionVersion::V1,
            timestamp: self.0.clock.stamp_ms(),
        })
    }

    async fn pass_on(self, to: BrokerId, transaction: Transaction) -> Aborted {
        let request = AbortTransactionRequest {
            transaction: Some(transaction),
        };
        let reply = match self.0.peers.admin(to, MARKED_WITHIN + PAUSE).await {
            Ok(mut peer) => peer.abort_transaction(request).await.map(Response::into_inner),
            Err(status) => Err(status),
        };
        let reply = reply.map_err(|status| {
            let why = format!(
                "broker {to} did not answer ({}): it may have been done",
                status.message()
            );
            kafka_error(ErrorCode::RequestTimedOut, why)
        })?;
        reply.error.filter(|error| error.code != 0).map_or(Ok(()), Err)
    }
}

fn nothing_open(place: &TransactionInPartition) -> String {
    let TransactionInPartition {
        topic,
        partition,
        first_offset,
    } = place;
    format!("no open transaction of {topic}-{partition} begins at offset {first_offset}")
}
