//! Disks that hang at the worst moment: while the leader is being deposed, while a setting changes, or while no
//! controller is reachable. Random faults alone produce these combinations once in many thousand runs.

use std::collections::BTreeMap;

use controller::decisions;
use protocol::{BrokerId, TopicPartition};

use crate::controller::Waiting;
use crate::message::Node;
use crate::world::{Event, World};

/// The times until which disk operations hang.
#[derive(Debug, Default)]
pub(crate) struct Hangs {
    /// A leader's reads for a follower.
    reads: BTreeMap<(Node, Node), u64>,
    /// The application of images to a broker's replicas.
    images: BTreeMap<Node, u64>,
}

impl Hangs {
    /// How many more milliseconds this leader's reads for this follower hang.
    pub(crate) fn read(&self, leader: Node, follower: Node, now: u64) -> u64 {
        let until = self.reads.get(&(leader, follower));
        until.map_or(0, |until| until.saturating_sub(now))
    }

    /// How many more milliseconds this broker's application of images hangs.
    pub(crate) fn image(&self, broker: Node, now: u64) -> u64 {
        self.images
            .get(&broker)
            .map_or(0, |until| until.saturating_sub(now))
    }
}

/// A later step of a scenario in which a disk hangs.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Hang {
    /// Reads for this follower hang too.
    Read { leader: Node, follower: Node },
    /// The leader is fenced and returns immediately. The follower is paused and does not notice.
    Replace { leader: Node, follower: Node },
    /// The broker is cut off from all controllers.
    CutOff(Node),
}

impl World {
    /// Makes a random leader's disk hang.
    pub(crate) fn hang(&mut self) {
        let partitions = self.partitions();
        let Some((tp, leader)) = self
            .context
            .random
            .pick(&partitions)
            .and_then(|tp| Some((tp, self.actual.partition(tp)?.leader?)))
        else {
            return;
        };
        let followers = self.followers(tp, leader);
        let (now, leader) = (self.context.now, leader.get());
        match (self.context.random.between(0, 2), &followers[..]) {
            (0, &[next, ahead]) => {
                // The next leader has fewer records than the follower that misses the election.
                self.hangs.reads.insert((leader, next), now + 2_500);
                let follower = ahead;
                self.after(300, Event::Hang(Hang::Read { leader, follower }));
                self.after(600, Event::Hang(Hang::Replace { leader, follower }));
            }
            (1, &[one, other]) => {
                let follower = self.context.random.pick(&[one, other]).unwrap_or(one);
                self.hangs.images.insert(leader, now + 1_500);
                self.set_min_isr(tp);
                self.with_broker(follower, |broker, _| broker.full_until = now + 2_000);
            }
            _ => {
                self.hangs.images.insert(leader, now + 4_500);
                self.set_min_isr(tp);
                self.after(400, Event::Hang(Hang::CutOff(leader)));
            }
        }
    }

    pub(crate) fn go_on_hanging(&mut self, hang: Hang) {
        if self.healing {
            return;
        }
        let now = self.context.now;
        match hang {
            Hang::Read { leader, follower } => {
                self.hangs.reads.insert((leader, follower), now + 2_100);
            }
            Hang::Replace { leader, follower } => {
                self.pause(follower, 2_000);
                let term = self.term;
                let active = self.actives.iter_mut().find(|active| active.term == term);
                if let Some(active) = active {
                    let fence =
                        |view: decisions::DecisionContext<'_>| decisions::fence(view, BrokerId(leader));
                    active.decide(&mut self.context, fence, |()| Waiting::Nobody);
                }
            }
            Hang::CutOff(broker) => {
                for controller in self.context.voters.clone() {
                    self.block(broker, controller, 4_500);
                    self.block(controller, broker, 4_500);
                }
            }
        }
    }

    /// The in-sync followers that are not paused, in election order.
    fn followers(&self, tp: TopicPartition, leader: BrokerId) -> Vec<Node> {
        let known = self.actual.partition(tp).into_iter();
        let in_sync = known.flat_map(|partition| {
            let replicas = partition.replicas.iter();
            replicas.filter(|id| **id != leader && partition.isr.contains(id))
        });
        in_sync
            .map(|id| id.get())
            .filter(|node| !self.paused.contains_key(node))
            .collect()
    }
}
