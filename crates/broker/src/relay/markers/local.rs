//! Writes transaction markers to partitions that this broker leads.

use std::sync::Arc;

use futures::Stream;
use futures::stream::FuturesUnordered;
use protocol::{CONSUMER_OFFSETS, ErrorCode, TopicPartition};
use replication::{EndTransaction, PartitionAppendError};
use tokio::time::Instant;

use crate::context::BrokerContext;

/// Writes a transaction marker to one partition and waits until it is committed. The call may be repeated.
///
/// TRANSACTION_COORDINATOR_FENCED and INVALID_PRODUCER_EPOCH mean that the transaction has a newer coordinator. After
/// any other error, the caller retries at the current leader.
async fn write_marker_locally(
    broker: &BrokerContext,
    tp: TopicPartition,
    end: EndTransaction,
    deadline: Instant,
) -> Result<(), ErrorCode> {
    let image = broker.images.current();
    // Replicas exist before their image is published, and without the name the marker could bypass the group coordinator.
    let topic = image.topics.get(&tp.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
    if topic.name.as_str() == CONSUMER_OFFSETS {
        // The group coordinator must apply the transaction's offset commits before the marker is acknowledged.
        return broker.groups.end_transaction(tp.partition, end, deadline).await;
    }
    let partition = broker.replicas.partition(tp)?;
    match partition.end_transaction(end).committed(deadline).await {
        // The source's markers end a mirror's transactions. This one's records were rejected, or have been truncated.
        Err(PartitionAppendError::Mirror) if is_still_mirror(broker, tp).await => Ok(()),
        committed => committed.map(drop).map_err(PartitionAppendError::code),
    }
}

/// Confirms with the controller that the partition has not been promoted, in case this broker is a deposed leader.
async fn is_still_mirror(broker: &BrokerContext, tp: TopicPartition) -> bool {
    let image = broker.controller.current_image().await;
    image.is_ok_and(|image| image.mirrors.unpromoted(tp.topic_id).is_some())
}

/// Runs `write_marker_locally` for many partitions concurrently, and yields each result with its index as it completes.
pub fn write_markers_locally(
    broker: &Arc<BrokerContext>,
    ends: Vec<(TopicPartition, EndTransaction)>,
    deadline: Instant,
) -> impl Stream<Item = (usize, Result<(), ErrorCode>)> + Send + use<> {
    let ended = ends.into_iter().enumerate().map(|(index, (tp, end))| {
        let broker = Arc::clone(broker);
        async move { (index, write_marker_locally(&broker, tp, end, deadline).await) }
    });
    ended.collect::<FuturesUnordered<_>>()
}
