//! What can be done to a cluster, as data: who is struck, how, for how long.

use std::{collections::BTreeSet, fmt};

/// Who is struck.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Victim {
    /// A broker by its number, from 1.
    Broker(u32),
    /// A controller by its number, from 1.
    Controller(u32),
    /// The broker that leads this partition when the fault comes.
    LeaderOf(i32),
    /// The controller that decides when the fault comes.
    ActiveController,
}

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// SIGTERM, and it takes its time.
    InOrder,
    /// `kill -9`.
    Killed,
}

/// What is done to the cluster. Times are in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// `kill -9` of all of them at once, and their return.
    Kill { victims: BTreeSet<Victim>, down_ms: u64 },
    /// SIGSTOP beyond the session timeout, then SIGCONT: a zombie that does not know what it missed.
    Pause { victims: BTreeSet<Victim>, for_ms: u64 },
    /// One is paused, another killed while it is; the killed one returns before the paused one goes on.
    PauseAndKill {
        paused: Victim,
        killed: Victim,
        for_ms: u64,
    },
    /// `kill -9`, and the data directory is gone when the broker returns.
    Wipe { broker: Victim, down_ms: u64 },
    /// SIGTERM, orderly end and return of one node after the other.
    RollingRestart { victims: Vec<Victim> },
    /// Everybody lives, and something is slow or wrong for a while; somebody may be killed just then.
    Hinder {
        hindrances: Vec<Hindrance>,
        for_ms: u64,
        killed: Option<Kill>,
    },
    /// A broker ends, its disks are copied, it returns: a backup.
    Copy { broker: u32, end: End },
    /// A broker ends, and returns with the last copy of its disks.
    Restore { broker: u32, end: End },
    /// A broker ends, and one of its disks is blank when it returns.
    WipeDisk { broker: u32, disk: usize, end: End },
    /// Everybody ends, and returns with controllers that listen on other ports, as all files say.
    MoveControllers { end: End },
    /// `kill -9` of a controller whose disk is gone for good. A new one under its id gets its place in the quorum; somebody
    /// may be killed just then.
    ReplaceController { controller: u32, killed: Option<Kill> },
    /// The operation begins, the fault comes in its middle, and the operation ends.
    Amid {
        operation: Operation,
        after_ms: u64,
        fault: Box<Self>,
    },
    /// Nodes end and start once with a mistake of those who run them; then everything is put right.
    Mistake { mistake: Mistake, end: End, for_ms: u64 },
}

/// A change of who holds what.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    /// `kill -9`, for good. Once others have its replicas it is decommissioned, and a blank one joins.
    LoseBroker(Victim),
    /// A broker hands over everything, and then takes replicas again.
    Drain(Victim),
    /// The new replicas of each partition of the first topic.
    Reassign(Vec<Vec<u32>>),
    /// As [`Fault::ReplaceController`].
    ReplaceController(u32),
}

/// A death in the middle of something else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Kill {
    pub(crate) victim: Victim,
    pub(crate) after_ms: u64,
    pub(crate) down_ms: u64,
}

/// What is slow or wrong while everybody lives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Hindrance {
    /// Single calls of one kind return late: the `first`, and every `step`th after it, on each thread.
    Disk {
        victims: BTreeSet<Victim>,
        call: DiskCall,
        delay_ms: u64,
        first: u64,
        step: u64,
    },
    /// Nothing that these send reaches those. The other way is open, and no connection ends.
    Silence {
        from: BTreeSet<Victim>,
        to: BTreeSet<Victim>,
    },
    /// A broker's disk is down to its reserve.
    FullDisk(Victim),
    /// A machine's clock is wrong by so many hours, and right again afterwards.
    Clock {
        victim: Victim,
        ahead_hours: i64,
        /// Wrong since the start of the process, not by a jump.
        boots: bool,
    },
}

/// Calls that a disk can be slow at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskCall {
    /// fdatasync and fsync.
    Sync,
    /// Reads at a position.
    Read,
    /// Writes at a position.
    Write,
    /// `writev`, which also sends to sockets: a machine that has no time.
    WriteVectored,
}

/// What people do wrong for one start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mistake {
    /// `log.dirs` lacks one of the broker's disks.
    ForgottenDisk { broker: u32, disk: usize },
    /// An empty folder is where the disk should be, or where all of them should.
    UnmountedDisk { broker: u32, disk: Option<usize> },
    /// Two brokers have one of each other's disks. They must refuse to start.
    SwappedDisks { brokers: [u32; 2], disk: usize },
    /// A controller's disk was replaced by a blank one, and somebody formatted it.
    BlankController { controller: u32 },
    /// A node's `controller.quorum.voters` is not the cluster's.
    WrongVoters { node: Victim, edit: VotersEdit },
}

/// How a list of voters is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VotersEdit {
    /// One controller is on it. A controller names itself.
    One,
    /// One is not on it.
    OneLess,
    /// A further one is on it, which there never was.
    OneMore,
    /// The addresses of two are exchanged.
    Exchanged,
}

impl Mistake {
    /// Who starts with it.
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

    /// Whether a node that starts with it would be the bigger mistake.
    pub(crate) const fn must_be_refused(self) -> bool {
        matches!(self, Self::SwappedDisks { .. })
    }

    /// Whether a copy of the records is not what it was when this is over.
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
    /// What it is counted as.
    pub(crate) const fn kind(&self) -> &'static str {
        match self {
            Self::Kill { .. } => "kill",
            Self::Pause { .. } => "pause",
            Self::PauseAndKill { .. } => "pause-and-kill",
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

    /// Whether a copy of the records is gone, or older than it was, when this is over: the others must be whole
    /// before, or acknowledged records are lost by the schedule and not by the cluster.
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

/// Names with commas between them.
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
