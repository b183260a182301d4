//! Lets a leader without a controller ask its followers whether it still leads. `docs/internals/design.md` explains why
//! that is safe.

mod responses;

use std::collections::HashSet;
use std::sync::Arc;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use protocol::grpc::v1::{RelayConfirmLeaderRequest, RelayLeadership};
use protocol::{BrokerId, LeaderEpoch, TopicPartition};
use replication::{Leadership, Partition, ReplicaManager};
use tokio::time::{Instant, sleep_until, timeout_at};
use tracing::warn;

use self::responses::{FollowerResponse, FollowerResponses};
use super::PeerConnections;
use crate::control_plane::session::SessionTimings;

/// The most partitions in one request, which then has about 1 MiB.
const PARTITIONS_PER_REQUEST: usize = 40_000;
/// How often the followers are asked during one session timeout.
const ROUNDS_PER_TIMEOUT: u32 = 12;

/// Asks other brokers whether they still follow this one. Clones share the connections.
#[derive(Clone, Debug)]
pub struct LeaderConfirmation {
    /// The connections to the other brokers.
    pub peers: PeerConnections,
    /// This broker's replicas.
    pub replicas: Arc<ReplicaManager>,
    /// The timings of the controller session. A confirmation lasts as long as a controller's.
    pub timings: SessionTimings,
}

impl LeaderConfirmation {
    /// Whether no other broker had led the partition in a later epoch when this was called. It relies on no clock.
    pub(crate) async fn is_confirmed(&self, tp: TopicPartition, epoch: LeaderEpoch) -> bool {
        let replica = self.replicas.partition(tp).ok();
        let leadership = replica.and_then(|replica| self.replicas.leadership(&replica));
        let Some(successors) = leadership
            .filter(|led| led.epoch == epoch)
            .and_then(|led| led.successors)
        else {
            return false;
        };
        let responses = join_all(successors.into_iter().map(|id| self.ask(id, vec![(tp, epoch)]))).await;
        responses
            .into_iter()
            .all(|response| response.is_some_and(|response| response.follows.contains(&(tp, epoch))))
    }

    /// Keeps asking the other brokers until it is dropped. From `expiry` on, it suspends each leadership while that is
    /// unconfirmed or `is_disk_hung`, and tells `on_round` whether the broker is part of a working cluster.
    pub async fn run(&self, expiry: Instant, is_disk_hung: impl Fn() -> bool, on_round: impl Fn(bool)) {
        let interval = self.timings.timeout / ROUNDS_PER_TIMEOUT;
        let mut responses = FollowerResponses::new(self.timings.timeout.saturating_sub(interval));
        let (mut requests, mut asked) = (FuturesUnordered::new(), HashSet::new());
        let mut logged = None;
        loop {
            let now = Instant::now();
            if now >= expiry {
                self.replicas.on_controller_lost();
            }
            let (leaderships, others) = (self.leaderships(), self.other_brokers());
            if now >= expiry {
                let may_serve = !is_disk_hung() && (others.is_empty() || responses.show_outage(now));
                let suspended = enforce(&leaderships, |led| may_serve && responses.confirm(led, now));
                if logged.replace(suspended) != Some(suspended) {
                    warn!(
                        leading = leaderships.len() - suspended,
                        suspended,
                        "no contact with a controller within the session timeout: leading only the partitions that \
                         all in-sync replicas confirm"
                    );
                }
                on_round(may_serve);
            }
            // Followers outside the ISR are asked too, so that one can join without interrupting the leader.
            for id in others.into_iter().filter(|&id| asked.insert(id)) {
                let followed = leaderships.iter().filter(|(_, led)| led.followers.contains(&id));
                let partitions = followed.map(|(_, led)| (led.partition, led.epoch)).collect();
                requests.push(async move { (id, self.ask(id, partitions).await) });
            }
            let next = Instant::now() + interval;
            let next = if now < expiry { next.min(expiry) } else { next };
            while let Ok(Some((id, response))) = timeout_at(next, requests.next()).await {
                asked.remove(&id);
                if let Some(response) = response {
                    responses.record(id, response);
                }
            }
            sleep_until(next).await;
        }
    }

    fn leaderships(&self) -> Vec<(Arc<Partition>, Leadership)> {
        let replicas = self.replicas.partitions().into_iter();
        replicas
            .filter_map(|replica| self.replicas.leadership(&replica).map(|led| (replica, led)))
            .collect()
    }

    fn other_brokers(&self) -> Vec<BrokerId> {
        let (image, me) = (self.replicas.image(), self.replicas.broker_id());
        image
            .live_brokers()
            .map(|broker| broker.id)
            .filter(|&id| id != me)
            .collect()
    }

    /// Returns `None` if the broker does not respond in time, or runs a release without this method.
    async fn ask(
        &self,
        broker: BrokerId,
        partitions: Vec<(TopicPartition, LeaderEpoch)>,
    ) -> Option<FollowerResponse> {
        let (asked_at, mut client) = (Instant::now(), self.peers.client(broker).ok()?);
        let (mut follows, mut rest) = (HashSet::new(), partitions.as_slice());
        loop {
            let part;
            (part, rest) = rest.split_at(rest.len().min(PARTITIONS_PER_REQUEST));
            let request = RelayConfirmLeaderRequest {
                hello: Some(self.peers.hello(broker)),
                partitions: part.iter().map(to_wire).collect(),
            };
            let reply = timeout_at(asked_at + self.timings.timeout, client.confirm_leader(request)).await;
            let reply = reply.ok()?.ok()?.into_inner();
            follows.extend(
                part.iter()
                    .zip(reply.follows)
                    .filter_map(|(&led, follows)| follows.then_some(led)),
            );
            if rest.is_empty() {
                return Some(FollowerResponse {
                    asked_at,
                    follows,
                    has_controller: reply.has_controller,
                });
            }
        }
    }
}

/// Resumes the leaderships that `may_lead`, suspends the others, and returns their number.
fn enforce(leaderships: &[(Arc<Partition>, Leadership)], may_lead: impl Fn(&Leadership) -> bool) -> usize {
    let mut suspended = 0;
    for (replica, leadership) in leaderships {
        if may_lead(leadership) {
            replica.resume(leadership.epoch);
        } else {
            replica.suspend();
            suspended += 1;
        }
    }
    suspended
}

fn to_wire((tp, epoch): &(TopicPartition, LeaderEpoch)) -> RelayLeadership {
    RelayLeadership {
        topic_id: tp.topic_id.to_vec().into(),
        partition: tp.partition.get(),
        leader_epoch: epoch.get(),
    }
}
