//! WriteTxnMarkers (key 27), versions 1–2: ends transactions in partitions that this broker leads.
//!
//! Kafka uses this API between brokers. Here it serves `kafka-transactions.sh abort`, which ends transactions unknown
//! to any coordinator. A marker is validated by the transaction protocol that it names from version 2 (KIP-1228), and
//! otherwise by V1, in which it carries the same epoch as the data.

use std::time::Duration;

use kafka_protocol::messages::{
    ApiKey, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
    write_txn_markers_request::WritableTxnMarker,
    write_txn_markers_response::{
        WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
    },
};
use protocol::batch::{EndMarker, TransactionOutcome, TransactionVersion};
use protocol::{CoordinatorEpoch, ErrorCode, PartitionIndex, ProducerEpoch, ProducerId};
use replication::EndTransaction;
use tokio::time::Instant;

use crate::RequestContext;
use crate::api::KafkaApi;
use crate::dispatch::run;
use broker::service::{TopicRef, WriteTxnMarkersRequestEntry};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::WriteTxnMarkers, 1, 2, |request, body| {
    run(request, body, handle)
});

/// The timeout for writing the markers. The request has no timeout field, so this matches how long Kafka's tools wait.
const TIMEOUT: Duration = Duration::from_secs(30);

async fn handle(request: RequestContext, message: WriteTxnMarkersRequest) -> WriteTxnMarkersResponse {
    let timestamp = request.service.timestamp();
    let markers = message.markers.iter().flat_map(|marker| {
        let end = end_of(marker, timestamp);
        marker.topics.iter().flat_map(move |topic| {
            topic
                .partition_indexes
                .iter()
                .map(move |&partition| WriteTxnMarkersRequestEntry {
                    topic: TopicRef::Name(topic.name.to_string()),
                    partition: PartitionIndex(partition),
                    end,
                })
        })
    });
    let deadline = Instant::now() + TIMEOUT;
    let written = request.service.write_markers(markers.collect(), deadline).await;
    let mut written = written.into_iter();
    let markers = message.markers.into_iter().map(|marker| {
        let topics = marker.topics.into_iter().map(|topic| {
            let partitions = topic.partition_indexes.into_iter().zip(&mut written);
            let partitions = partitions.map(|(partition_index, written)| {
                WritableTxnMarkerPartitionResult::default()
                    .with_partition_index(partition_index)
                    .with_error_code(written.err().unwrap_or(ErrorCode::None).code())
            });
            WritableTxnMarkerTopicResult::default()
                .with_partitions(partitions.collect())
                .with_name(topic.name)
        });
        WritableTxnMarkerResult::default()
            .with_producer_id(marker.producer_id)
            .with_topics(topics.collect())
    });
    WriteTxnMarkersResponse::default().with_markers(markers.collect())
}

fn end_of(marker: &WritableTxnMarker, timestamp: i64) -> EndTransaction {
    let end = if marker.transaction_result {
        TransactionOutcome::Commit
    } else {
        TransactionOutcome::Abort
    };
    EndTransaction {
        producer_id: ProducerId(marker.producer_id.0),
        producer_epoch: ProducerEpoch(marker.producer_epoch),
        marker: EndMarker {
            end,
            coordinator_epoch: CoordinatorEpoch(marker.coordinator_epoch),
        },
        version: if marker.transaction_version >= 2 {
            TransactionVersion::V2
        } else {
            TransactionVersion::V1
        },
        timestamp,
    }
}
