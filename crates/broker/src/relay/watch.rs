//! Tells a long-lived reader which of a leader's partitions have changed, so that it need not read the idle ones.
//!
//! The leader stays subscribed to the replicas and collects their changes. It reports them only when the reader asks, so a
//! reader that pauses causes no messages. A watch may report a partition that has not changed, but never misses one. While
//! a leader cannot be watched, all its partitions count as changed.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use protocol::grpc::v1::{RelayWatchReply, RelayWatchRequest, RelayWatchedPartition};
use protocol::{BrokerId, TopicPartition};
use replication::{ListenerSubscription, Partition, ReplicaManager};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::{READ_TIMEOUT, wire};
use crate::context::BrokerContext;
use crate::partitions::change_queue::PartitionChangeQueue;

/// How often a waiting watch looks for replicas that were replaced, such as by a move to another disk.
const RESUBSCRIBE_INTERVAL: Duration = Duration::from_secs(1);
/// How often partitions are checked that cannot be watched, because they have no replica or their leader refuses the watch.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a leader keeps the watch of a broker that asks nothing.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);
/// The most requests that wait to be sent to a leader. It has stopped reading if there are more.
const MAX_UNSENT_REQUESTS: usize = 16;

/// A watch of some partitions at their leader, which is this broker or another one.
#[derive(Debug)]
pub(crate) struct LeaderWatch {
    broker: Arc<BrokerContext>,
    leader: BrokerId,
    partitions: Vec<TopicPartition>,
    local: Option<ReplicaWatch>,
    remote: Option<RemoteWatch>,
}

impl LeaderWatch {
    pub(crate) fn new(broker: Arc<BrokerContext>, leader: BrokerId, partitions: Vec<TopicPartition>) -> Self {
        let local = (leader == broker.config.node_id)
            .then(|| ReplicaWatch::new(Arc::clone(&broker.replicas), &partitions));
        Self {
            broker,
            leader,
            partitions,
            local,
            remote: None,
        }
    }

    /// Returns the indexes of the partitions that have changed since the last call, and all of them at first. If there are
    /// none, it may wait for one until `until`. Cancel safe.
    pub(crate) async fn changes(&mut self, until: Instant) -> Vec<usize> {
        if let Some(local) = &mut self.local {
            return local.changes(until).await;
        }
        let (was_open, deadline) = (self.remote.is_some(), until.max(Instant::now()) + READ_TIMEOUT);
        if let Ok(Some(mut changed)) = timeout_at(deadline, self.ask_leader(until)).await {
            changed.retain(|&index| index < self.partitions.len());
            return changed;
        }
        self.remote = None;
        if !was_open && until > Instant::now() {
            sleep_until(until.min(Instant::now() + POLL_INTERVAL)).await;
        }
        (0..self.partitions.len()).collect()
    }

    async fn ask_leader(&mut self, until: Instant) -> Option<Vec<usize>> {
        if let Some(remote) = &mut self.remote {
            remote.ask(until)?;
            return remote.replies().await;
        }
        let opened = RemoteWatch::open(&self.broker, self.leader, &self.partitions).await?;
        self.remote.insert(opened).replies().await
    }
}

/// The subscriptions to this broker's replicas of some partitions.
#[derive(Debug)]
struct ReplicaWatch {
    replicas: Arc<ReplicaManager>,
    partitions: Vec<WatchedReplica>,
    changes: Arc<PartitionChangeQueue>,
    resubscribe_at: Instant,
}

#[derive(Debug)]
struct WatchedReplica {
    tp: TopicPartition,
    /// The reference is weak, so that a watch keeps no deleted replica alive.
    subscribed: Option<(Weak<Partition>, ListenerSubscription)>,
}

impl ReplicaWatch {
    fn new(replicas: Arc<ReplicaManager>, partitions: &[TopicPartition]) -> Self {
        let changes = Arc::<PartitionChangeQueue>::default();
        (0..partitions.len()).for_each(|index| changes.push(index));
        let unsubscribed = |&tp| WatchedReplica { tp, subscribed: None };
        Self {
            replicas,
            partitions: partitions.iter().map(unsubscribed).collect(),
            changes,
            resubscribe_at: Instant::now(),
        }
    }

    /// See [`LeaderWatch::changes`].
    async fn changes(&mut self, until: Instant) -> Vec<usize> {
        loop {
            let now = Instant::now();
            if now >= self.resubscribe_at {
                self.resubscribe(now);
            }
            let changed = self.changes.take();
            if !changed.is_empty() || now >= until {
                return changed.to_vec();
            }
            if let Ok(Some(changed)) = timeout_at(until.min(self.resubscribe_at), self.changes.next()).await {
                return changed.to_vec();
            }
        }
    }

    /// Subscribes to the replicas that are new. They, and those that are gone, count as changed.
    fn resubscribe(&mut self, now: Instant) {
        self.resubscribe_at = now + RESUBSCRIBE_INTERVAL;
        for (index, watched) in self.partitions.iter_mut().enumerate() {
            let replica = self.replicas.partition(watched.tp).ok();
            if replica.is_none() {
                self.resubscribe_at = now + POLL_INTERVAL;
            }
            let known = watched.subscribed.as_ref().map(|(known, _)| known.as_ptr());
            if known != replica.as_ref().map(Arc::as_ptr) {
                watched.subscribed = replica
                    .map(|replica| (Arc::downgrade(&replica), self.changes.subscribe(index, &replica)));
                self.changes.push(index);
            }
        }
    }
}

/// The asking end of a `Relay.Watch` stream.
#[derive(Debug)]
struct RemoteWatch {
    requests: mpsc::Sender<RelayWatchRequest>,
    /// The mutex is never locked. It only makes the watch `Sync`.
    replies: parking_lot::Mutex<Streaming<RelayWatchReply>>,
    /// The number of requests without a reply. It exceeds one after a cancelled wait.
    unanswered: usize,
    /// The changes in the replies that were received so far.
    changed: Vec<usize>,
    _place: OwnedSemaphorePermit,
}

impl RemoteWatch {
    async fn open(broker: &BrokerContext, leader: BrokerId, partitions: &[TopicPartition]) -> Option<Self> {
        let place = broker.peers.place_for_watch(leader)?;
        let to_wire = |tp: &TopicPartition| RelayWatchedPartition {
            topic_id: Bytes::copy_from_slice(tp.topic_id.0.as_bytes()),
            partition: tp.partition.get(),
        };
        let first = RelayWatchRequest {
            hello: Some(broker.peers.hello(leader)),
            partitions: partitions.iter().map(to_wire).collect(),
            wait_ms: 0,
        };
        let (requests, unsent) = mpsc::channel(MAX_UNSENT_REQUESTS);
        requests.try_send(first).ok()?;
        let mut peer = broker.peers.client(leader).ok()?;
        let opened = peer.watch(ReceiverStream::new(unsent)).await;
        let replies =
            opened.inspect_err(|status| tracing::debug!(%leader, %status, "a leader cannot be watched"));
        Some(Self {
            requests,
            replies: replies.ok()?.into_inner().into(),
            unanswered: 1,
            changed: Vec::new(),
            _place: place,
        })
    }

    fn ask(&mut self, until: Instant) -> Option<()> {
        let mut wait = until.saturating_duration_since(Instant::now());
        if self.unanswered > 0 {
            // An earlier reply may have changes, which must not wait for further ones.
            wait = Duration::ZERO;
        }
        let request = RelayWatchRequest {
            // Rounding down would make the reader ask again and again in the last millisecond.
            wait_ms: wait.as_micros().div_ceil(1000) as u32,
            ..RelayWatchRequest::default()
        };
        self.requests.try_send(request).ok()?;
        self.unanswered += 1;
        Some(())
    }

    /// Returns the changes in the replies to all requests so far. Cancel safe.
    async fn replies(&mut self) -> Option<Vec<usize>> {
        while self.unanswered > 0 {
            let reply = self.replies.get_mut().message().await.ok()??;
            self.unanswered -= 1;
            self.changed
                .extend(reply.changed.into_iter().map(|index| index as usize));
        }
        Some(std::mem::take(&mut self.changed))
    }
}

/// Serves another broker's watch of `partitions`. The first reply lists them all, and each of `requests` gets another.
pub fn serve(
    broker: &BrokerContext,
    partitions: &[RelayWatchedPartition],
    requests: Streaming<RelayWatchRequest>,
) -> Result<impl Stream<Item = Result<RelayWatchReply, Status>> + use<>, Status> {
    let partitions = partitions
        .iter()
        .map(|watched| wire::topic_partition(&watched.topic_id, watched.partition))
        .collect::<Result<Vec<_>, Status>>()?;
    let watch = ReplicaWatch::new(Arc::clone(&broker.replicas), &partitions);
    let first = stream::iter([Ok(RelayWatchRequest::default())]);
    let state = (watch, first.chain(requests).peekable());
    Ok(stream::unfold(state, |(mut watch, mut requests)| async move {
        let request = timeout(IDLE_TIMEOUT, requests.next()).await.ok()??.ok()?;
        let until = Instant::now() + Duration::from_millis(request.wait_ms.into());
        let changed = tokio::select! {
            biased;
            changed = watch.changes(until) => changed,
            // The reader has stopped waiting for this reply.
            _ = std::pin::Pin::new(&mut requests).peek() => Vec::new(),
        };
        let changed = changed.into_iter().map(|index| index as u32).collect();
        Some((Ok(RelayWatchReply { changed }), (watch, requests)))
    }))
}
