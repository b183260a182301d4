//! The way to the shards that run on this broker.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use metadata::ClusterImage;
use parking_lot::RwLock;
use protocol::{BrokerId, ErrorCode, Offset, PartitionIndex};
use replication::{AppendRefused, EndTransaction};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout_at};

use super::placement;
use super::shard::Shard;
use super::task::Job;

/// The way to one running shard.
#[derive(Debug)]
pub(super) struct ShardHandle<S: Shard> {
    pub(super) queue: mpsc::Sender<Job<S>>,
    /// True while requests are taken.
    pub(super) serving: Arc<AtomicBool>,
}

impl<S: Shard> Clone for ShardHandle<S> {
    fn clone(&self) -> Self {
        Self {
            queue: self.queue.clone(),
            serving: Arc::clone(&self.serving),
        }
    }
}

/// The shards of one internal topic that run on this broker. A clone is a handle to the same.
#[derive(Debug)]
pub struct Shards<S: Shard> {
    pub(super) me: BrokerId,
    pub(super) running: Arc<RwLock<HashMap<PartitionIndex, ShardHandle<S>>>>,
    /// The offset of the last image that the supervisor has passed on to the shards.
    pub(super) followed: watch::Receiver<Option<Offset>>,
}

impl<S: Shard> Clone for Shards<S> {
    fn clone(&self) -> Self {
        Self {
            me: self.me,
            running: Arc::clone(&self.running),
            followed: self.followed.clone(),
        }
    }
}

impl<S: Shard> Shards<S> {
    /// None yet, on broker `me`.
    pub fn none(me: BrokerId) -> Self {
        Self {
            me,
            running: Arc::default(),
            followed: watch::channel(None).1,
        }
    }

    /// Has a shard begin that never ends loading.
    #[cfg(test)]
    pub(crate) fn begin_loading(&self, index: PartitionIndex) {
        let (queue, _) = mpsc::channel(1);
        let serving = Arc::new(AtomicBool::new(false));
        self.running.write().insert(index, ShardHandle { queue, serving });
    }

    /// Has the shard that keeps `key` (a group's id, say) answer a request. The error says where to ask, or that the
    /// shard is being loaded.
    pub async fn ask(
        &self,
        image: &ClusterImage,
        key: &str,
        request: S::Request,
    ) -> Result<S::Reply, ErrorCode> {
        self.follow(image).await;
        let shard = self.shard_of(image, key)?;
        ask(&shard, request).await
    }

    /// Ends a producer's transaction in a partition of the topic: answered once the marker is committed and the shard
    /// knows, or at the deadline. Errors are those of any partition whose leader is to write a marker.
    pub async fn end_transaction(
        &self,
        index: PartitionIndex,
        end: EndTransaction,
        deadline: Instant,
    ) -> Result<(), ErrorCode> {
        let shard = self.running.read().get(&index).cloned();
        let shard = shard.filter(|shard| shard.serving.load(Ordering::Acquire));
        let shard = shard.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let (marked, told) = oneshot::channel();
        submit(&shard, Job::EndTransaction { end, marked }).map_err(|_| ErrorCode::NotLeaderOrFollower)?;
        let told = timeout_at(deadline, told).await;
        let ticket = match told {
            Ok(Ok(marked)) => marked.map_err(AppendRefused::code)?,
            Ok(Err(_)) => return Err(ErrorCode::NotLeaderOrFollower),
            Err(_) => return Err(ErrorCode::RequestTimedOut),
        };
        ticket.committed(deadline).await.map_err(AppendRefused::code)?;
        Ok(())
    }

    /// Has every shard on this broker answer the same question. Those that are being loaded, or have not even begun,
    /// are among the answers.
    pub async fn ask_all(
        &self,
        image: &ClusterImage,
        request: &S::Request,
    ) -> Vec<Result<S::Reply, ErrorCode>>
    where
        S::Request: Clone,
    {
        self.follow(image).await;
        let (shards, all_begun) = {
            let running = self.running.read();
            let mut led = placement::led_by(image, S::TOPIC, self.me);
            let all_begun = led.all(|index| running.contains_key(&index));
            let shards: Vec<ShardHandle<S>> = running.values().cloned().collect();
            (shards, all_begun)
        };
        let asked = shards.iter().map(|shard| async {
            if shard.serving.load(Ordering::Acquire) {
                ask(shard, request.clone()).await
            } else {
                Err(ErrorCode::CoordinatorLoadInProgress)
            }
        });
        let mut replies = futures::future::join_all(asked).await;
        if !all_begun {
            replies.push(Err(ErrorCode::CoordinatorLoadInProgress));
        }
        replies
    }

    /// Looks at every shard that is served here, between two of its rounds.
    pub async fn look_at_all<T: Send + 'static>(
        &self,
        look: impl Fn(&S) -> T + Clone + Send + 'static,
    ) -> Vec<T> {
        let shards: Vec<ShardHandle<S>> = self.running.read().values().cloned().collect();
        let looked = shards
            .iter()
            .filter(|shard| shard.serving.load(Ordering::Acquire))
            .map(|shard| look_at(shard, look.clone()));
        let seen = futures::future::join_all(looked).await;
        seen.into_iter().flatten().collect()
    }

    /// Waits until the shards know what `image` changed. Otherwise a request could reach the shard of an earlier leader
    /// epoch, or commit an offset of a new topic just before those of a deleted topic of that name are removed.
    async fn follow(&self, image: &ClusterImage) {
        if *self.followed.borrow() < image.offset {
            let mut followed = self.followed.clone();
            // An error means that the supervisor has ended, and no shard is left.
            let _ = followed.wait_for(|followed| *followed >= image.offset).await;
        }
    }

    fn shard_of(&self, image: &ClusterImage, key: &str) -> Result<ShardHandle<S>, ErrorCode> {
        let home = placement::home_of(image, S::TOPIC, key).ok_or(ErrorCode::NotCoordinator)?;
        let shard = self.running.read().get(&home).cloned();
        match shard {
            Some(shard) if shard.serving.load(Ordering::Acquire) => Ok(shard),
            Some(_) => Err(ErrorCode::CoordinatorLoadInProgress),
            // The metadata names this broker, and the task has not begun yet.
            None if placement::coordinator_of(image, S::TOPIC, key) == Some(self.me) => {
                Err(ErrorCode::CoordinatorLoadInProgress)
            }
            None => Err(ErrorCode::NotCoordinator),
        }
    }
}

async fn ask<S: Shard>(shard: &ShardHandle<S>, request: S::Request) -> Result<S::Reply, ErrorCode> {
    let (reply, answer) = oneshot::channel();
    let request = Box::new(request);
    submit(shard, Job::Request { request, reply })?;
    // Dropped with the shard: this broker does not lead any more.
    answer.await.unwrap_or(Err(ErrorCode::NotCoordinator))
}

async fn look_at<S: Shard, T: Send + 'static>(
    shard: &ShardHandle<S>,
    look: impl FnOnce(&S) -> T + Send + 'static,
) -> Result<T, ErrorCode> {
    let (reply, answer) = oneshot::channel();
    let job = Job::Look(Box::new(move |shard| {
        // Whoever asked may have gone.
        let _ = reply.send(look(shard));
    }));
    submit(shard, job)?;
    answer.await.map_err(|_| ErrorCode::NotCoordinator)
}

fn submit<S: Shard>(shard: &ShardHandle<S>, job: Job<S>) -> Result<(), ErrorCode> {
    shard.queue.try_send(job).map_err(|error| match error {
        // Clients take it as a reason to ask again in a moment.
        mpsc::error::TrySendError::Full(_) => ErrorCode::CoordinatorLoadInProgress,
        mpsc::error::TrySendError::Closed(_) => ErrorCode::NotCoordinator,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::{Caller, GroupRequest, GroupShard, VisibleTopics};
    use crate::group_runtime::GroupCall;
    use kafka_protocol::messages::ListGroupsRequest;
    use kafka_protocol::protocol::StrBytes;

    #[tokio::test]
    async fn shards_that_load_are_among_the_answers() {
        let shards: Shards<GroupShard> = Shards::none(BrokerId(1));
        let call = GroupCall {
            caller: Caller {
                client_id: StrBytes::new(),
                client_host: StrBytes::new(),
                api_version: 4,
                topics: VisibleTopics::All,
            },
            request: GroupRequest::List(ListGroupsRequest::default()),
        };
        let image = ClusterImage::default();
        assert_eq!(shards.ask_all(&image, &call).await, []);
        shards.begin_loading(PartitionIndex(0));
        let loading = Err(ErrorCode::CoordinatorLoadInProgress);
        assert_eq!(shards.ask_all(&image, &call).await, [loading]);
    }
}
