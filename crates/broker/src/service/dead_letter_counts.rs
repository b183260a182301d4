//! Counts the dead letters that await a redrive. Both the dead-letter topic and the group that stores the progress of
//! redrives may be on other brokers.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use coordinator::redrive_progress::HandledOffsets;
use futures::{FutureExt, StreamExt};
use protocol::REDRIVE_GROUP_PREFIX;
use protocol::grpc::v1::CommittedRequest;
use tokio::time::{Instant, sleep_until};

use super::{CallerScopedBrokerService, ForwardingPolicy};
use crate::clients::caller::Caller;
use crate::context::BrokerContext;
use crate::monitoring::group_lag::lookups;

/// How long a measurement waits for the counts. A topic that is not counted in time keeps its previous count.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The counts of those `topics` whose leaders and coordinator respond.
pub async fn count_dead_letters(broker: &Arc<BrokerContext>, topics: Vec<Arc<str>>) -> Vec<(Arc<str>, u64)> {
    let deadline = Instant::now() + TIMEOUT;
    let counts = futures::stream::FuturesUnordered::new();
    for topic in topics {
        counts.push(count_topic(Arc::clone(broker), topic, deadline).boxed());
    }
    let counts = counts
        .take_until(sleep_until(deadline))
        .collect::<Vec<_>>()
        .boxed()
        .await;
    counts.into_iter().flatten().collect()
}

async fn count_topic(
    broker: Arc<BrokerContext>,
    topic: Arc<str>,
    deadline: Instant,
) -> Option<(Arc<str>, u64)> {
    let partitions = broker.images.current().topic(&topic)?.partitions.len() as i32;
    let caller = Caller::local_broker(broker.config.node_id);
    let service = CallerScopedBrokerService::new(broker, caller);
    let places: Vec<_> = (0..partitions).map(|index| (Arc::clone(&topic), index)).collect();
    let [starts, ends, _] = lookups(&places);
    let request = CommittedRequest {
        group_id: format!("{REDRIVE_GROUP_PREFIX}{topic}"),
        topics: Vec::new(),
    };
    let (starts, ends, progress) = tokio::join!(
        service.find_offsets(starts, ForwardingPolicy::Cluster),
        service.find_offsets(ends, ForwardingPolicy::Cluster),
        service.committed(request, deadline)
    );
    let progress = progress
        .ok()?
        .offsets
        .into_iter()
        .filter(|commit| commit.topic == *topic);
    let progress: HashMap<_, _> = progress.map(|commit| (commit.partition, commit)).collect();
    let mut waiting = 0;
    for (index, (start, end)) in (0..).zip(starts.iter().zip(&ends)) {
        let (start, end) = (start.offset?, end.offset?.max(start.offset?));
        let handled = progress.get(&index).map_or(0, |commit| {
            HandledOffsets::from_commit(commit.offset.unwrap_or(0), &commit.metadata).count_in(start..end)
        });
        waiting += end.abs_diff(start).saturating_sub(handled);
    }
    Some((topic, waiting))
}
