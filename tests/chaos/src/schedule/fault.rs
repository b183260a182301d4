//! Faults as data: the affected nodes, the kind of fault, and its duration.

use std::{collections::BTreeSet, fmt};

/// The node that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Victim {
    /// A broker by its number, from 1.
    Broker(u32),
    /// A controller by its number, from 1.
    Controller(u32),
    /// The broker that leads this partition when the fault is injected.
    LeaderOf(i32),
    /// The controller that is active when the fault is injected.
    ActiveController,
}

/// How a process is stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// SIGTERM, followed by a clean shutdown.
    InOrder,
    /// `kill -9`.
    Killed,
}

/// A fault to inject. Times are in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Kills all victims at once with `kill -9`, and restarts them.
    Kill { victims: BTreeSet<Victim>, down_ms: u64 },
    /// Sends SIGSTOP for longer than the session timeout, then SIGCONT. The node resumes as a zombie with stale state.
    Pause { victims: BTreeSet<Victim>, for_ms: u64 },
    /// Pauses one node and kills another meanwhile. The killed node restarts before the paused one resumes.
    PauseAndKill {
        paused: Victim,
        killed: Victim,
        for_ms: u64,
    },
    /// Kills nodes one after another, and then starts them one after another. Each step follows its delay.
    Outage {
        failures: Vec<(u64, Victim)>,
        returns: Vec<(u64, Victim)>,
        /// The machines reboot, and lose the unsynced records of topics that acknowledge them.
        loses_power: bool,
    },
    /// Kills a broker and restarts it without its data directory.
    Wipe { broker: Victim, down_ms: u64 },
    /// Shuts down cleanly and restarts one node after the other.
    RollingRestart { victims: Vec<Victim> },
    /// Makes something slow or wrong for a while without stopping nodes. A node may also be killed meanwhile.
    Hinder {
        hindrances: Vec<Hindrance>,
        for_ms: u64,
        killed: Option<Kill>,
    },
    /// Stops a broker, backs up its disks, and restarts it.
    Copy { broker: u32, end: End },
    /// Stops a broker, and restarts it from its last backup.
    Restore { broker: u32, end: End },
    /// Stops a broker, and restarts it with one disk wiped.
    WipeDisk { broker: u32, disk: usize, end: End },
    /// Stops all nodes, moves the controllers to other ports in every configuration file, and restarts all nodes.
    MoveControllers { end: End },
    /// Kills a controller and wipes its disk. A new controller with the same id replaces it in the quorum. Another node
    /// may be killed meanwhile.
    ReplaceController { controller: u32, killed: Option<Kill> },
    /// Starts an operation, injects a fault in the middle of it, and lets the operation complete.
    Amid {
        operation: Operation,
        after_ms: u64,
        fault: Box<Self>,
    },
    /// Restarts nodes once with an operator's mistake, and then corrects it.
    Mistake { mistake: Mistake, end: End, for_ms: u64 },
}

/// An operation that moves replicas or replaces a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    /// Kills a broker permanently. Once its replicas are rebuilt elsewhere, it is decommissioned and an empty broker
    /// joins.
    LoseBroker(Victim),
    /// Drains a broker, and then lets it take replicas again.
    Drain(Victim),
    /// The new replicas of each partition of the first topic.
    Reassign(Vec<Vec<u32>>),
    /// Replaces a controller as [`Fault::ReplaceController`] does.
    ReplaceController(u32),
}

/// A kill in the middle of another fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Kill {
    pub(crate) victim: Victim,
    pub(crate) after_ms: u64,
    pub(crate) down_ms: u64,
}

/// Something that is slow or wrong while the nodes keep running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Hindrance {
    /// Delays individual system calls of one kind: the `first`, and every `step`th after it, on each thread.
    Disk {
        victims: BTreeSet<Victim>,
        call: DiskCall,
        delay_ms: u64,
        first: u64,
        step: u64,
    },
    /// Blocks all traffic from `from` to `to`. The other direction stays open, and no connection is closed.
    Silence {
        from: BTreeSet<Victim>,
        to: BTreeSet<Victim>,
    },
    /// A broker's free space is below its disk reserve.
    FullDisk(Victim),
    /// A machine's clock is temporarily wrong by this many hours.
    Clock {
        victim: Victim,
        ahead_hours: i64,
        /// The process starts with the wrong clock, instead of seeing it jump.
        boots: bool,
    },
}

/// The kinds of system calls that can be delayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskCall {
    /// fdatasync and fsync.
    Sync,
    /// Positional reads.
    Read,
    /// Positional writes.
    Write,
    /// `writev`, which is also used for sockets. This simulates an overloaded machine.
    WriteVectored,
}

/// An operator's mistake that lasts for one start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mistake {
    /// `log.dirs` lacks one of the broker's disks.
    ForgottenDisk { broker: u32, disk: usize },
    /// One disk, or every disk if `None`, is replaced by an empty mount point.
    UnmountedDisk { broker: u32, disk: Option<usize> },
    /// Two brokers have swapped one of their disks. They must refuse to start.
    SwappedDisks { brokers: [u32; 2], disk: usize },
    /// A controller's disk was replaced by an empty one and formatted.
    BlankController { controller: u32 },
    /// A node's `controller.quorum.voters` differs from the cluster's.
    WrongVoters { node: Victim, edit: VotersEdit },
}

/// How a voter list is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VotersEdit {
    /// It lists only one controller. A controller lists itself.
    One,
    /// One controller is missing.
    OneLess,
    /// It lists an extra controller that never existed.
    OneMore,
    /// Two controllers' addresses are swapped.
    Exchanged,
}

impl Mistake {
    /// The nodes that start with the mistake.
    pub(crate) fn victims(self) -> Vec<Victim> {
        match self {
            Self::ForgottenDisk { broker, .. } | Self::UnmountedDisk { broker, .. } => {
                vec![Victim::Broker(broker)]
            }
            Self::SwappedDisks { brokers, .. } => brokers.map(Victim::Broker).to_vec(),
            Self::BlankController { controller } => vec![Victim::Controller(controller)],
            Self::WrongVoters { node, .. } => vec![node],
        }
    }

    /// Whether a node must refuse to start with this mistake.
    pub(crate) const fn must_be_rejected(self) -> bool {
        matches!(self, Self::SwappedDisks { .. })
    }

    /// Whether the mistake can destroy or outdate a replica.
    const fn takes_a_copy(self) -> bool {
        match self {
            Self::ForgottenDisk { .. } | Self::UnmountedDisk { .. } | Self::SwappedDisks { .. } => true,
            Self::BlankController { .. } | Self::WrongVoters { .. } => false,
        }
    }

    const fn kind(self) -> &'static str {
        match self {
            Self::ForgottenDisk { .. } => "forgotten-disk",
            Self::UnmountedDisk { .. } => "unmounted-disk",
            Self::SwappedDisks { .. } => "swapped-disks",
            Self::BlankController { .. } => "blank-controller",
            Self::WrongVoters { .. } => "wrong-voters",
        }
    }
}

impl Fault {
    /// The name under which the fault is counted.
    pub(crate) const fn kind(&self) -> &'static str {
        match self {
            Self::Kill { .. } => "kill",
            Self::Pause { .. } => "pause",
            Self::PauseAndKill { .. } => "pause-and-kill",
            Self::Outage {
                loses_power: false, ..
            } => "crash",
            Self::Outage { .. } => "power-failure",
            Self::Wipe { .. } => "wipe",
            Self::RollingRestart { .. } => "rolling-restart",
            Self::Hinder { killed: None, .. } => "hinder",
            Self::Hinder { .. } => "hinder-and-kill",
            Self::Copy { .. } => "copy",
            Self::Restore { .. } => "restore",
            Self::WipeDisk { .. } => "wipe-disk",
            Self::MoveControllers { .. } => "move-controllers",
            Self::ReplaceController { .. } => "replace-controller",
            Self::Amid { operation, .. } => match operation {
                Operation::LoseBroker(_) => "lose-broker",
                Operation::Drain(_) => "drain",
                Operation::Reassign(_) => "reassign",
                Operation::ReplaceController(_) => "replace-controller",
            },
            Self::Mistake { mistake, .. } => mistake.kind(),
        }
    }

    /// Whether the fault destroys or outdates a replica. The other replicas must be in sync first, or the schedule
    /// itself would lose acknowledged records.
    pub(crate) const fn takes_a_copy(&self) -> bool {
        match self {
            Self::Wipe { .. } | Self::Restore { .. } | Self::WipeDisk { .. } => true,
            Self::Amid { operation, .. } => matches!(operation, Operation::LoseBroker(_)),
            Self::Mistake { mistake, .. } => mistake.takes_a_copy(),
            _ => false,
        }
    }
}

impl fmt::Display for Victim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broker(number) => write!(f, "broker {number}"),
            Self::Controller(number) => write!(f, "controller {number}"),
            Self::LeaderOf(partition) => write!(f, "leader of partition {partition}"),
            Self::ActiveController => f.write_str("the active controller"),
        }
    }
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::InOrder => "stop",
            Self::Killed => "kill -9",
        })
    }
}

impl fmt::Display for Kill {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "kill -9 {} after {} ms, back after {} ms",
            self.victim, self.after_ms, self.down_ms
        )
    }
}

/// Joins the victims' names with commas.
fn list<'a>(victims: impl IntoIterator<Item = &'a Victim>) -> String {
    let names: Vec<_> = victims.into_iter().map(ToString::to_string).collect();
    names.join(", ")
}

impl fmt::Display for Hindrance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disk {
                victims,
                call,
                delay_ms,
                first,
                step,
            } => write!(
                f,
                "on {} single calls take {delay_ms} ms more ({call:?}, {first}+{step})",
                list(victims)
            ),
            Self::Silence { from, to } => write!(f, "{} cannot be heard by {}", list(from), list(to)),
            Self::FullDisk(victim) => write!(f, "the disk of {victim} is full"),
            Self::Clock {
                victim,
                ahead_hours,
                boots,
            } => {
                let how = if *boots {
                    "starts with its clock"
                } else {
                    "has its clock"
                };
                write!(f, "{victim} {how} {ahead_hours:+} h wrong")
            }
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LoseBroker(victim) => write!(f, "lose {victim} for good"),
            Self::Drain(victim) => write!(f, "drain {victim}"),
            Self::Reassign(plan) => write!(f, "reassign to {plan:?}"),
            Self::ReplaceController(controller) => write!(f, "replace controller {controller}"),
        }
    }
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ForgottenDisk { broker, disk } => {
                write!(f, "disk {disk} of broker {broker} is not in its file")
            }
            Self::UnmountedDisk {
                broker,
                disk: Some(disk),
            } => write!(f, "disk {disk} of broker {broker} is not mounted"),
            Self::UnmountedDisk { broker, disk: None } => {
                write!(f, "no disk of broker {broker} is mounted")
            }
            Self::SwappedDisks {
                brokers: [one, other],
                disk,
            } => write!(f, "brokers {one} and {other} have each other's disk {disk}"),
            Self::BlankController { controller } => {
                write!(f, "controller {controller} is formatted anew on a blank disk")
            }
            Self::WrongVoters { node, edit } => write!(f, "{node} has a wrong list of voters ({edit:?})"),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill { victims, down_ms } => {
                write!(f, "kill -9 {}, back after {down_ms} ms", list(victims))
            }
            Self::Pause { victims, for_ms } => write!(f, "pause {} for {for_ms} ms", list(victims)),
            Self::PauseAndKill {
                paused,
                killed,
                for_ms,
            } => write!(f, "pause {paused} for {for_ms} ms and kill -9 {killed} meanwhile"),
            Self::Outage {
                failures, returns, ..
            } => {
                let in_order = |steps: &[(u64, Victim)]| list(steps.iter().map(|(_, victim)| victim));
                write!(
                    f,
                    "{} of {}; back in the order {}",
                    self.kind(),
                    in_order(failures),
                    in_order(returns)
                )
            }
            Self::Wipe { broker, down_ms } => {
                write!(f, "kill -9 and wipe {broker}, back after {down_ms} ms")
            }
            Self::RollingRestart { victims } => write!(f, "rolling restart: {}", list(victims)),
            Self::Hinder {
                hindrances,
                for_ms,
                killed,
            } => {
                write!(f, "for {for_ms} ms")?;
                for (index, hindrance) in hindrances.iter().enumerate() {
                    write!(f, "{} {hindrance}", if index == 0 { ":" } else { ";" })?;
                }
                killed.map_or(Ok(()), |kill| write!(f, "; {kill}"))
            }
            Self::Copy { broker, end } => write!(f, "{end} broker {broker}, copy its disks"),
            Self::Restore { broker, end } => {
                write!(f, "{end} broker {broker}, restore the copy of its disks")
            }
            Self::WipeDisk { broker, disk, end } => write!(f, "{end} broker {broker}, wipe its disk {disk}"),
            Self::MoveControllers { end } => {
                write!(f, "{end} everybody, move the controllers to other ports")
            }
            Self::ReplaceController { controller, killed } => {
                write!(f, "kill -9, wipe and replace controller {controller}")?;
                killed.map_or(Ok(()), |kill| write!(f, "; {kill}"))
            }
            Self::Amid {
                operation,
                after_ms,
                fault,
            } => write!(f, "{operation}; after {after_ms} ms {fault}"),
            Self::Mistake { mistake, end, for_ms } => write!(f, "{end}, and for {for_ms} ms {mistake}"),
        }
    }
}
