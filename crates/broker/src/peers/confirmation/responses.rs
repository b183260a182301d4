//! Decides from the other brokers' responses which partitions a broker may lead without a controller. It reads no clock.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use protocol::{BrokerId, LeaderEpoch, TopicPartition};
use replication::Leadership;
use tokio::time::Instant;

/// One broker's response.
#[derive(Debug)]
pub(super) struct FollowerResponse {
    /// A time before the request was sent, so that a delayed response does not look fresh.
    pub(super) asked_at: Instant,
    /// The leaderships that the broker follows.
    pub(super) follows: HashSet<(TopicPartition, LeaderEpoch)>,
    pub(super) has_controller: bool,
}

#[derive(Debug)]
pub(super) struct FollowerResponses {
    validity: Duration,
    /// Each broker's last response from a time when it had no controller either.
    confirmations: HashMap<BrokerId, FollowerResponse>,
    /// The brokers that have a controller, with the first and the last time at which they said so.
    with_controller: HashMap<BrokerId, (Instant, Instant)>,
}

impl FollowerResponses {
    pub(super) fn new(validity: Duration) -> Self {
        Self {
            validity,
            confirmations: HashMap::new(),
            with_controller: HashMap::new(),
        }
    }

    pub(super) fn record(&mut self, broker: BrokerId, response: FollowerResponse) {
        if !response.has_controller {
            self.with_controller.remove(&broker);
            self.confirmations.insert(broker, response);
            return;
        }
        // That controller fences this broker unless it registers soon, so the earlier confirmation is not renewed.
        let at = response.asked_at;
        self.with_controller.entry(broker).or_insert((at, at)).1 = at;
        if let Some(earlier) = self.confirmations.get_mut(&broker) {
            earlier.follows.retain(|led| response.follows.contains(led));
        }
    }

    /// Whether every possible successor has recently confirmed the leadership.
    pub(super) fn confirm(&self, leadership: &Leadership, now: Instant) -> bool {
        let confirms = |id: &BrokerId| {
            self.confirmations.get(id).is_some_and(|response| {
                self.is_fresh(response.asked_at, now)
                    && response
                        .follows
                        .contains(&(leadership.partition, leadership.epoch))
            })
        };
        let successors = leadership.successors.as_ref();
        successors.is_some_and(|successors| successors.iter().all(confirms))
    }

    /// Whether the other brokers lack a controller too. Otherwise this broker is isolated, or a controller has been active
    /// for long enough to fence it.
    pub(super) fn show_outage(&self, now: Instant) -> bool {
        let is_fresh = |at| self.is_fresh(at, now);
        let is_fenced = self
            .with_controller
            .values()
            .any(|&(first, last)| !is_fresh(first) && is_fresh(last));
        !is_fenced
            && self
                .confirmations
                .values()
                .any(|response| is_fresh(response.asked_at))
    }

    fn is_fresh(&self, asked_at: Instant, now: Instant) -> bool {
        now < asked_at + self.validity
    }
}

#[cfg(test)]
mod tests {
    use protocol::{PartitionIndex, TopicId};

    use super::*;

    struct Leader {
        leadership: Leadership,
        responses: FollowerResponses,
        start: Instant,
    }

    impl Leader {
        /// A leader in epoch 5 whose confirmations last for 3 s.
        fn with_followers(ids: &[i32]) -> Self {
            let followers: Vec<_> = ids.iter().copied().map(BrokerId).collect();
            let leadership = Leadership {
                partition: TopicPartition::new(TopicId::random(), PartitionIndex(0)),
                epoch: LeaderEpoch(5),
                successors: Some(followers.clone()),
                followers,
            };
            Self {
                leadership,
                responses: FollowerResponses::new(Duration::from_secs(3)),
                start: Instant::now(),
            }
        }

        fn hears(&mut self, second: u64, broker: i32, epoch: i32, has_controller: bool) {
            let response = FollowerResponse {
                asked_at: self.start + Duration::from_secs(second),
                follows: [(self.leadership.partition, LeaderEpoch(epoch))].into(),
                has_controller,
            };
            self.responses.record(BrokerId(broker), response);
        }

        fn leads(&self, second: u64) -> bool {
            let now = self.start + Duration::from_secs(second);
            self.responses.show_outage(now) && self.responses.confirm(&self.leadership, now)
        }
    }

    #[test]
    fn every_successor_must_have_confirmed_the_epoch_recently() {
        let mut leader = Leader::with_followers(&[2, 3]);
        leader.hears(0, 2, 5, false);
        assert!(!leader.leads(0));
        leader.hears(0, 3, 4, false);
        assert!(!leader.leads(0));
        leader.hears(1, 3, 5, false);
        assert!(leader.leads(2) && !leader.leads(3));
        leader.leadership.successors = None;
        assert!(!leader.leads(2));
    }

    #[test]
    fn a_follower_with_a_controller_can_end_a_confirmation_but_not_renew_it() {
        let mut leader = Leader::with_followers(&[2]);
        leader.hears(0, 2, 5, false);
        leader.hears(1, 2, 5, true);
        assert!(leader.leads(2) && !leader.leads(3));
        leader.hears(2, 2, 6, true);
        assert!(!leader.leads(2));
    }

    #[test]
    fn even_the_only_replica_stops_if_its_broker_is_isolated_or_fenced() {
        let mut leader = Leader::with_followers(&[]);
        assert!(!leader.leads(0));
        for second in 0..=3 {
            leader.hears(second, 2, 0, false);
            leader.hears(second, 3, 0, true);
            assert_eq!(leader.leads(second), second < 3);
        }
        leader.hears(4, 3, 0, false);
        assert!(leader.leads(4));
    }
}
