//! Injects the schedule's faults into the cluster.

mod hinder;
mod operations;
mod operator;
mod power;
mod voters;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use crate::{
    cluster::{Cluster, Node},
    random::Random,
    recorder::Recorder,
    schedule::{End, Fault, Kill, Victim},
    topic::TopicView,
    watch,
};

/// The timeout for all replicas to be in sync before a fault destroys one of them.
const WHOLE: Duration = Duration::from_secs(180);
/// The line in a controller's metrics that shows that it is active.
const ACTIVE: &str = "ottla_controller_active_count 1";

/// Injects faults and undoes the temporary ones.
pub(crate) struct Injector<'a> {
    view: &'a TopicView,
    replicas: u32,
    recorder: &'a Recorder,
    /// When each broker's disks were copied.
    copied: BTreeMap<u32, Instant>,
    done: Done,
}

/// Statistics of the injected faults that the schedule does not determine.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Done {
    /// The number of times that a node refused to start.
    pub(crate) rejected_starts: usize,
    /// The age of the most outdated disk that came back.
    pub(crate) oldest_disk: Duration,
    /// When the last power failure ended all its processes.
    pub(crate) last_power_failure: Option<Instant>,
}

impl<'a> Injector<'a> {
    /// Creates an injector for a cluster with this many replicas per partition.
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

    /// Injects one fault. An error describes misbehaviour of the cluster.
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
                    node(cluster, victim).pause();
                }
                wait(*for_ms);
                for &victim in &victims {
                    node(cluster, victim).resume();
                }
            }
            Fault::PauseAndKill {
                paused,
                killed,
                for_ms,
            } => self.pause_and_kill(cluster, *paused, *killed, *for_ms)?,
            Fault::Outage {
                failures,
                returns,
                loses_power,
            } => {
                for &(after_ms, victim) in failures {
                    wait(after_ms);
                    let node = node(cluster, victim);
                    node.kill()?;
                    for disk in node.disks.iter().filter(|_| *loses_power) {
                        power::lose_page_cache(disk, &mut Random::new(after_ms))?;
                        self.done.last_power_failure = Some(Instant::now());
                    }
                }
                for &(after_ms, victim) in returns {
                    wait(after_ms);
                    node(cluster, victim).start()?;
                }
            }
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
                    // One at a time: the next node stops once the previous one is ready.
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
                // Brokers first, so that a clean shutdown can still move their leaderships.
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

    /// Kills the victim after the delay, and returns once it is restarted.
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
            node(cluster, victim).pause();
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
            node(cluster, victim).resume();
        }
        Ok(())
    }

    /// Resolves roles such as leader to actual nodes. A role that no node has is skipped.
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
                self.recorder.log_message(&format!("  {victim} is {name}"));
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

/// The active controller, or `None` during an election.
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

/// Sleeps for a delay that is part of the schedule. It does not wait for any condition.
fn wait(ms: u64) {
    std::thread::sleep(Duration::from_millis(ms));
}
