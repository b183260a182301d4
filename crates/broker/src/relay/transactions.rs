//! Requests to transaction coordinators and partition leaders on other brokers.

use std::sync::Arc;

use bytes::Bytes;
use coordinator::transaction::{ProducerIdAndEpoch, TransactionPartitions, TransactionalId};
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt, TryFutureExt};
use protocol::batch::{EndMarker, TransactionOutcome, TransactionVersion};
use protocol::grpc::v1::{
    AssignedTopic, KafkaError, RelayJoinTransactionReply, RelayJoinTransactionRequest, RelayMarker,
    RelayMarkerResult, RelayWriteMarkersReply, RelayWriteMarkersRequest, TransactionProtocol,
};
use protocol::{
    BrokerId, CoordinatorEpoch, ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, TopicId, TopicName,
    TopicPartition,
};
use replication::EndTransaction;
use tokio::time::{Instant, sleep_until};
use tonic::{Code, Status};

use super::wire::topic_partition;
use super::wire::{code_of, kafka_error};
use super::{MARGIN, is_permanent};
use crate::context::BrokerContext;
use crate::peers::PeerConnections;
use crate::relay::{AddOrVerifyPartitions, add_or_verify_locally, write_markers_locally};

/// The maximum number of marker results in one reply.
const MAX_RESULTS: usize = 1024;

impl PeerConnections {
    /// Verifies or adds a transaction's partitions by running [`add_or_verify_locally`] on broker `coordinator`.
    pub(crate) async fn join_transaction(
        &self,
        coordinator: BrokerId,
        requested: &AddOrVerifyPartitions,
    ) -> Result<TransactionPartitions, ErrorCode> {
        let unreachable_error = |status: Status| {
            tracing::debug!(%coordinator, %status, "the transaction coordinator is unreachable");
            // `Unimplemented` is temporary here. Every broker has this call, but not during startup.
            if is_permanent(&status) && status.code() != Code::Unimplemented {
                ErrorCode::UnknownServerError
            } else {
                ErrorCode::NetworkException
            }
        };
        let mut peer = self.client(coordinator).map_err(unreachable_error)?;
        let request = RelayJoinTransactionRequest {
            hello: Some(self.hello(coordinator)),
            transactional_id: requested.transactional_id.as_str().to_owned(),
            producer_id: requested.producer.id.get(),
            producer_epoch: requested.producer.epoch.0.into(),
            partitions: partitions_to_wire(&requested.partitions),
            protocol: protocol_to_wire(requested.version).into(),
            topic_ids: requested.topic_ids.iter().map(|id| id.to_vec().into()).collect(),
        };
        let reply = peer.join_transaction(request).await.map_err(unreachable_error)?;
        let reply = reply.into_inner();
        match reply.error {
            Some(error) => Err(code_of(&error)),
            None => partitions(&reply.missing).map_err(unreachable_error),
        }
    }

    /// Writes markers on `leader`, waiting until `deadline`. The stream yields each result with its marker's index. A
    /// marker that gets no result has an unknown outcome.
    pub fn write_markers(
        &self,
        leader: BrokerId,
        ends: &[(TopicPartition, EndTransaction)],
        deadline: Instant,
    ) -> impl Stream<Item = (usize, Result<(), ErrorCode>)> + Send + use<> {
        let left = deadline.saturating_duration_since(Instant::now());
        let request = RelayWriteMarkersRequest {
            hello: Some(self.hello(leader)),
            markers: ends.iter().map(marker_to_wire).collect(),
            timeout_ms: left.as_millis() as u32,
        };
        let peer = self.client(leader);
        let call = async move { Ok::<_, Status>(peer?.write_markers(request).await?.into_inner()) };
        let marker_replies = call.try_flatten_stream().take_while(move |reply| {
            if let Err(status) = reply {
                tracing::debug!(%leader, %status, "transaction markers may not have been written");
            }
            std::future::ready(reply.is_ok())
        });
        let marker_replies = marker_replies.take_until(sleep_until(deadline + MARGIN));
        marker_replies.flat_map(|reply| {
            let results = reply.unwrap_or_default().results;
            stream::iter(results).map(marker_result)
        })
    }
}

fn marker_to_wire((tp, end): &(TopicPartition, EndTransaction)) -> RelayMarker {
    RelayMarker {
        topic_id: Bytes::copy_from_slice(tp.topic_id.0.as_bytes()),
        partition: tp.partition.get(),
        producer_id: end.producer_id.get(),
        producer_epoch: end.producer_epoch.0.into(),
        committed: end.marker.end == TransactionOutcome::Commit,
        coordinator_epoch: end.marker.coordinator_epoch.0,
        protocol: protocol_to_wire(end.version).into(),
    }
}

/// Converts a marker's result to its index and outcome.
fn marker_result(result: RelayMarkerResult) -> (usize, Result<(), ErrorCode>) {
    let response = match result.error {
        0 => Ok(()),
        code => Err(code_of(&KafkaError {
            code,
            message: String::new(),
        })),
    };
    (result.marker as usize, response)
}

/// Handles another broker's request to add or verify a transaction's partitions at this broker's transaction
/// coordinator.
pub async fn join(
    broker: &BrokerContext,
    request: &RelayJoinTransactionRequest,
) -> Result<RelayJoinTransactionReply, Status> {
    let topic_ids = request.topic_ids.iter().map(|id| {
        let malformed =
            || Status::invalid_argument(format!("a topic id has {} bytes instead of 16", id.len()));
        TopicId::from_slice(id).ok_or_else(malformed)
    });
    let requested = AddOrVerifyPartitions {
        topic_ids: topic_ids.collect::<Result<_, _>>()?,
        transactional_id: TransactionalId::from(&*request.transactional_id),
        producer: producer(request.producer_id, request.producer_epoch)?,
        partitions: partitions(&request.partitions)?,
        version: version(request.protocol()),
    };
    Ok(match add_or_verify_locally(broker, requested).await {
        Ok(missing) => RelayJoinTransactionReply {
            error: None,
            missing: partitions_to_wire(&missing),
        },
        Err(error) => RelayJoinTransactionReply {
            error: Some(kafka_error(error, "")),
            missing: Vec::new(),
        },
    })
}

/// Writes markers as the partitions' leader, and streams each result as soon as it is known.
pub fn write_markers(
    broker: &Arc<BrokerContext>,
    markers: &[RelayMarker],
    deadline: Instant,
) -> Result<BoxStream<'static, Result<RelayWriteMarkersReply, Status>>, Status> {
    let timestamp = broker.clock.stamp_ms();
    let ends = markers.iter().map(|marker| {
        let tp = topic_partition(&marker.topic_id, marker.partition)?;
        Ok((tp, end_of(marker, timestamp)?))
    });
    let ends = ends.collect::<Result<Vec<_>, Status>>()?;
    let replies = write_markers_locally(broker, ends, deadline)
        .map(|(index, ended)| RelayMarkerResult {
            marker: index as u32,
            error: ended.map_or_else(|error| error.code().into(), |()| 0),
        })
        .ready_chunks(MAX_RESULTS)
        .map(|results| Ok(RelayWriteMarkersReply { results }));
    Ok(replies.boxed())
}

fn end_of(marker: &RelayMarker, timestamp: i64) -> Result<EndTransaction, Status> {
    let producer = producer(marker.producer_id, marker.producer_epoch)?;
    let end = if marker.committed {
        TransactionOutcome::Commit
    } else {
        TransactionOutcome::Abort
    };
    Ok(EndTransaction {
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        marker: EndMarker {
            end,
            coordinator_epoch: CoordinatorEpoch(marker.coordinator_epoch),
        },
        version: version(marker.protocol()),
        timestamp,
    })
}

fn producer(id: i64, epoch: i32) -> Result<ProducerIdAndEpoch, Status> {
    let epoch = i16::try_from(epoch)
        .map_err(|_| Status::invalid_argument(format!("{epoch} is not a valid producer epoch")))?;
    Ok(ProducerIdAndEpoch {
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
    })
}

fn version(protocol: TransactionProtocol) -> TransactionVersion {
    match protocol {
        TransactionProtocol::V1 => TransactionVersion::V1,
        TransactionProtocol::V2 => TransactionVersion::V2,
    }
}

fn protocol_to_wire(version: TransactionVersion) -> TransactionProtocol {
    match version {
        TransactionVersion::V1 => TransactionProtocol::V1,
        TransactionVersion::V2 => TransactionProtocol::V2,
    }
}

fn partitions(topics: &[AssignedTopic]) -> Result<TransactionPartitions, Status> {
    let mut all = TransactionPartitions::default();
    for topic in topics {
        let name: TopicName = topic
            .topic
            .parse()
            .map_err(|error| Status::invalid_argument(format!("{error}")))?;
        for &partition in &topic.partitions {
            all.insert(name.clone(), PartitionIndex(partition));
        }
    }
    Ok(all)
}

fn partitions_to_wire(partitions: &TransactionPartitions) -> Vec<AssignedTopic> {
    let topics = partitions.topics().map(|(topic, partitions)| AssignedTopic {
        topic: topic.to_string(),
        partitions: partitions.iter().map(|partition| partition.get()).collect(),
    });
    topics.collect()
}
