//! Does to the cluster what the schedule says.

mod hinder;
mod operations;
mod operator;
mod voters;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use crate::{
    cluster::{Cluster, Node},
    recorder::Recorder,
    schedule::{End, Fault, Kill, Victim},
    topic::TopicView,
    watch,
};

/// Before a copy is taken for good, the others must be whole.
const WHOLE: Duration = Duration::from_secs(180);
/// What the active controller says of itself on its page of metrics.
const ACTIVE: &str = "ottla_controller_active_count 1";

/// Strikes, and undoes what is to be undone.
pub(crate) struct Injector<'a> {
    view: &'a TopicView,
    replicas: u32,
    recorder: &'a Recorder,
    /// When each broker's disks were copied.
    copied: BTreeMap<u32, Instant>,
    done: Done,
}

/// What was done to the cluster, apart from the schedule.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Done {
    /// Starts that a node refused.
    pub(crate) refused_starts: usize,
    /// How far the oldest disk was behind when it came back.
    pub(crate) oldest_disk: Duration,
}

impl<'a> Injector<'a> {
    /// Against a cluster with so many replicas of each partition.
    pub(crate) fn new(view: &'a TopicView, replicas: u32, recorder: &'a Recorder) -> Self {
        Self {
            view,
            replicas,
            recorder,
            copied: BTreeMap::new(),
            done: Done::default(),
        }
    }

    pub(crate) const fn done(&self) -> Done {
        self.done
    }

    /// An error is the cluster's misbehaviour, told as it is.
    pub(crate) fn inject(&mut self, cluster: &mut Cluster, fault: &Fault) -> anyhow::Result<()> {
        if fault.takes_a_copy() {
            self.view.wait_in_sync(self.replicas, WHOLE)?;
        }
        match fault {
            Fault::Kill { victims, down_ms } => {
                let victims = self.resolve(cluster, victims);
                for &victim in &victims {
                    node(cluster, victim).kill()?;
                }
                wait(*down_ms);
                for &victim in &victims {
                    node(cluster, victim).start()?;
                }
            }
            Fault::Pause { victims, for_ms } => {
                let victims = self.resolve(cluster, victims);
                for &victim in &victims {
                    node(cluster, victim).pause()?;
                }
                wait(*for_ms);
                for &victim in &victims {
                    node(cluster, victim).resume()?;
                }
            }
            Fault::PauseAndKill {
                paused,
                killed,
                for_ms,
            } => self.pause_and_kill(cluster, *paused, *killed, *for_ms)?,
            Fault::Wipe { broker, down_ms } => {
                for victim in self.resolve(cluster, [broker]) {
                    node(cluster, victim).kill()?;
                    node(cluster, victim).wipe()?;
                    wait(*down_ms);
                    node(cluster, victim).start()?;
                }
            }
            Fault::RollingRestart { victims } => {
                for &victim in victims {
                    // One after the other: the next goes when the last is back.
                    node(cluster, victim).stop()?;
                    node(cluster, victim).start()?;
                    cluster.wait_ready()?;
                }
            }
            Fault::Hinder {
                hindrances,
                for_ms,
                killed,
            } => self.hinder(cluster, hindrances, *for_ms, *killed)?,
            Fault::Copy { broker, end } => self.copy(cluster, *broker, *end)?,
            Fault::Restore { broker, end } => self.restore(cluster, *broker, *end)?,
            Fault::WipeDisk { broker, disk, end } => operator::wipe_disk(cluster, *broker, *disk, *end)?,
            Fault::MoveControllers { end: how } => {
                // Brokers first: in order, they have their leaderships taken over.
                for victim in everybody(cluster) {
                    end(node(cluster, victim), *how)?;
                }
                cluster.move_controllers()?;
                cluster.start_all()?;
            }
            Fault::ReplaceController { controller, killed } => {
                let meanwhile =
                    |cluster: &mut Cluster| killed.map_or(Ok(()), |kill| self.kill(cluster, kill));
                voters::replace_controller(cluster, *controller, meanwhile)?;
            }
            Fault::Amid {
                operation,
                after_ms,
                fault,
            } => self.amid(cluster, operation, *after_ms, fault)?,
            Fault::Mistake { mistake, end, for_ms } => self.mistake(cluster, *mistake, *end, *for_ms)?,
        }
        Ok(())
    }

    /// Returns when the victim is back.
    fn kill(&self, cluster: &mut Cluster, kill: Kill) -> anyhow::Result<()> {
        wait(kill.after_ms);
        let victims = self.resolve(cluster, [&kill.victim]);
        for &victim in &victims {
            node(cluster, victim).kill()?;
        }
        wait(kill.down_ms);
        for &victim in &victims {
            node(cluster, victim).start()?;
        }
        Ok(())
    }

    fn pause_and_kill(
        &self,
        cluster: &mut Cluster,
        paused: Victim,
        killed: Victim,
        for_ms: u64,
    ) -> anyhow::Result<()> {
        let paused = self.resolve(cluster, [&paused]);
        let killed = self.resolve(cluster, [&killed]);
        for &victim in &paused {
            node(cluster, victim).pause()?;
        }
        wait(for_ms / 3);
        for &victim in killed.difference(&paused) {
            node(cluster, victim).kill()?;
        }
        wait(for_ms / 3);
        for &victim in killed.difference(&paused) {
            node(cluster, victim).start()?;
        }
        wait(for_ms - for_ms / 3 * 2);
        for &victim in &paused {
            node(cluster, victim).resume()?;
        }
        Ok(())
    }

    /// Says which nodes are meant. A partition without a leader has nobody to strike.
    fn resolve<'v>(
        &self,
        cluster: &Cluster,
        victims: impl IntoIterator<Item = &'v Victim>,
    ) -> BTreeSet<Victim> {
        victims
            .into_iter()
            .filter_map(|&victim| {
                let found = match victim {
                    Victim::LeaderOf(partition) => self.view.leader(partition).map(Victim::Broker),
                    Victim::ActiveController => active_controller(cluster),
                    named => return Some(named),
                };
                let name = found.map_or_else(|| "nobody".to_owned(), |found| found.to_string());
                self.recorder.say(&format!("  {victim} is {name}"));
                found
            })
            .collect()
    }
}

fn everybody(cluster: &Cluster) -> Vec<Victim> {
    let brokers = (1..)
        .zip(cluster.brokers())
        .map(|(number, _)| Victim::Broker(number));
    let controllers = (1..)
        .zip(cluster.controllers())
        .map(|(number, _)| Victim::Controller(number));
    brokers.chain(controllers).collect()
}

/// `None` in an election.
fn active_controller(cluster: &Cluster) -> Option<Victim> {
    let is_active = |controller: &Node| {
        let page = watch::metrics(controller.address);
        page.is_some_and(|page| page.lines().any(|line| line == ACTIVE))
    };
    let index = cluster.controllers().iter().position(is_active)?;
    Some(Victim::Controller(index as u32 + 1))
}

fn node(cluster: &mut Cluster, victim: Victim) -> &mut Node {
    match victim {
        Victim::Broker(number) => cluster.broker(number),
        Victim::Controller(number) => cluster.controller(number),
        Victim::LeaderOf(_) | Victim::ActiveController => unreachable!("resolve() leaves named nodes only"),
    }
}

fn end(node: &mut Node, end: End) -> anyhow::Result<()> {
    match end {
        End::InOrder => node.stop(),
        End::Killed => node.kill(),
    }
}

/// The schedule's own time, not a wait for something.
fn wait(ms: u64) {
    std::thread::sleep(Duration::from_millis(ms));
}
