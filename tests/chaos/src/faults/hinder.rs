//! Faults that leave the nodes running: slow and full disks, silenced connections and wrong clocks. A node may also be
//! killed during one.

use std::{collections::BTreeSet, time::Duration};

use anyhow::Context;

use super::{Injector, node, wait};
use crate::{
    cluster::{Cluster, LateCalls},
    schedule::{DiskCall, Hindrance, Kill, Victim},
};

/// The key for the disk reserve. Setting it higher than any disk's size makes a broker treat its disk as full.
const RESERVE: &str = "ottla.disk.reserve.bytes";
const EXABYTE: u64 = 1 << 60;

/// An active slow-disk, network, disk-space or clock fault that has to be undone.
#[derive(Debug)]
enum Hindered {
    Disk(Victim),
    /// A silenced direction, by `node.id`.
    Silence {
        from: u32,
        to: u32,
    },
    Clock(Victim),
    /// The `node.id` of a broker with a full disk.
    FullDisk(String),
}

impl Injector<'_> {
    pub(super) fn hinder(
        &self,
        cluster: &mut Cluster,
        hindrances: &[Hindrance],
        for_ms: u64,
        killed: Option<Kill>,
    ) -> anyhow::Result<()> {
        let mut hindered = Vec::new();
        let struck = hindrances
            .iter()
            .try_for_each(|hindrance| self.begin(cluster, hindrance, &mut hindered))
            .and_then(|()| self.kill_meanwhile(cluster, for_ms, killed));
        // Undoes every hindrance, even after an error.
        let undone = hindered
            .into_iter()
            .map(|hindered| undo(cluster, &hindered))
            .fold(Ok(()), anyhow::Result::and);
        struck.and(undone)
    }

    fn begin(
        &self,
        cluster: &mut Cluster,
        hindrance: &Hindrance,
        hindered: &mut Vec<Hindered>,
    ) -> anyhow::Result<()> {
        match hindrance {
            &Hindrance::Disk {
                ref victims,
                call,
                delay_ms,
                first,
                step,
            } => {
                let calls = LateCalls {
                    names: names(call),
                    by: Duration::from_millis(delay_ms),
                    first,
                    step,
                };
                for victim in self.resolve(cluster, victims) {
                    node(cluster, victim).slow_down(calls)?;
                    hindered.push(Hindered::Disk(victim));
                }
            }
            Hindrance::Silence { from, to } => {
                let from = ids(cluster, self.resolve(cluster, from));
                let to = ids(cluster, self.resolve(cluster, to));
                let forwarder = cluster.forwarder()?;
                for (&from, &to) in from.iter().flat_map(|from| to.iter().map(move |to| (from, to))) {
                    forwarder.silence(from, to);
                    hindered.push(Hindered::Silence { from, to });
                }
            }
            Hindrance::FullDisk(victim) => {
                for id in ids(cluster, self.resolve(cluster, [victim])) {
                    let (id, full) = (id.to_string(), format!("{RESERVE}={EXABYTE}"));
                    cluster
                        .tool()
                        .insist(&["configs", "alter", "--broker", &id, "--set", &full])?;
                    hindered.push(Hindered::FullDisk(id));
                }
            }
            &Hindrance::Clock {
                victim,
                ahead_hours,
                boots,
            } => {
                for victim in self.resolve(cluster, [&victim]) {
                    let node = node(cluster, victim);
                    if boots {
                        node.kill()?;
                    }
                    let clock = node.clock.as_ref().context("this node has the machine's clock")?;
                    clock.set(ahead_hours)?;
                    hindered.push(Hindered::Clock(victim));
                    node.start()?;
                }
            }
        }
        Ok(())
    }

    fn kill_meanwhile(&self, cluster: &mut Cluster, for_ms: u64, killed: Option<Kill>) -> anyhow::Result<()> {
        if let Some(kill) = killed {
            self.kill(cluster, kill)?;
        }
        wait(for_ms - killed.map_or(0, |kill| kill.after_ms));
        Ok(())
    }
}

fn undo(cluster: &mut Cluster, hindered: &Hindered) -> anyhow::Result<()> {
    match *hindered {
        Hindered::Disk(victim) => node(cluster, victim).disk_is_well()?,
        Hindered::Silence { from, to } => cluster.forwarder()?.open(from, to),
        Hindered::FullDisk(ref id) => cluster
            .tool()
            .insist(&["configs", "alter", "--broker", id, "--delete", RESERVE])?,
        Hindered::Clock(victim) => {
            let clock = node(cluster, victim).clock.as_ref();
            clock.map_or(Ok(()), |clock| clock.set(0))?;
        }
    }
    Ok(())
}

fn ids(cluster: &mut Cluster, victims: BTreeSet<Victim>) -> Vec<u32> {
    victims
        .into_iter()
        .map(|victim| node(cluster, victim).id)
        .collect()
}

/// The system calls of each kind of disk operation.
const fn names(call: DiskCall) -> &'static str {
    match call {
        DiskCall::Sync => "fdatasync,fsync",
        DiskCall::Read => "pread64,preadv",
        DiskCall::Write => "pwrite64,pwritev",
        DiskCall::WriteVectored => "writev",
    }
}
