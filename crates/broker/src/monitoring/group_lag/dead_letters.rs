//! Counts the dead letters that await a redrive. Both the dead-letter topic and the group that stores the progress of
//! redrives may be on other brokers.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use coordinator::group::{GroupId, GroupKind};
use coordinator::redrive_progress::HandledOffsets;
use futures::{FutureExt, StreamExt};
use metadata::ClusterImage;
use protocol::REDRIVE_GROUP_PREFIX;
use protocol::grpc::v1::CommittedRequest;
use tokio::time::{Instant, sleep_until};

use super::partitions::lookups;
use super::selection::RankedGroup;
use crate::clients::caller::Caller;
use crate::config::BrokerConfig;
use crate::context::BrokerContext;
use crate::service::{CallerScopedBrokerService, ForwardingPolicy};

/// The most topics that one measurement counts. The others take turns.
const MAX_TOPICS: usize = 64;
/// How long a measurement waits for the counts. A topic that is not counted in time keeps its previous count.
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct DeadLetters {
    topics: HashMap<GroupId, Arc<str>>,
    waiting: BTreeMap<Arc<str>, u64>,
    /// The index in `waiting` of the next topic to count.
    next: usize,
}

impl DeadLetters {
    /// Notes the groups' dead-letter topics, and returns those to count now. The broker knows an application's own
    /// dead-letter topic only by the group that its first redrive creates.
    pub(super) fn follow(
        &mut self,
        groups: &[RankedGroup],
        config: &BrokerConfig,
        image: &ClusterImage,
    ) -> Vec<Arc<str>> {
        let topics = groups.iter().filter_map(|RankedGroup { positions, .. }| {
            let id = positions.group.as_str();
            let topic: Arc<str> = if positions.kind == GroupKind::Share {
                config.groups.share.for_group(image, id).dead_letter_topic?.into()
            } else {
                id.strip_prefix(REDRIVE_GROUP_PREFIX)?.into()
            };
            image.topic(&topic)?;
            Some((positions.group.clone(), topic))
        });
        self.topics = topics.collect();
        let before = std::mem::take(&mut self.waiting);
        for topic in self.topics.values() {
            self.waiting
                .insert(Arc::clone(topic), before.get(topic).copied().unwrap_or(0));
        }
        let first = if self.next < self.waiting.len() {
            self.next
        } else {
            0
        };
        self.next = first + MAX_TOPICS;
        self.waiting
            .keys()
            .skip(first)
            .take(MAX_TOPICS)
            .cloned()
            .collect()
    }

    pub(super) fn record(&mut self, counts: Vec<(Arc<str>, u64)>) {
        self.waiting.extend(counts);
    }

    /// A group's dead-letter topic, and the number of its records that await a redrive.
    pub(super) fn of(&self, group: &str) -> Option<(&str, u64)> {
        let topic = self.topics.get(group)?;
        Some((topic, *self.waiting.get(topic)?))
    }
}

/// The counts of those `topics` whose leaders and coordinator respond.
pub(super) async fn count(broker: &Arc<BrokerContext>, topics: Vec<Arc<str>>) -> Vec<(Arc<str>, u64)> {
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
