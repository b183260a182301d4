//! Operators' actions and mistakes on a cluster's files, and how they are corrected.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, bail, ensure};

use super::{Injector, end, node, wait};
use crate::{
    cluster::{Cluster, Node, voters_text},
    schedule::{End, Mistake, VotersEdit},
};

/// The timeout for a node that cannot start to exit with an error.
const REJECTED: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(20);

impl Injector<'_> {
    /// Backs up a broker's disks, replacing its previous backup.
    pub(super) fn copy(&mut self, cluster: &mut Cluster, broker: u32, how: End) -> anyhow::Result<()> {
        let node = cluster.broker(broker);
        end(node, how)?;
        let copy = beside(&node.folder, "copy");
        remove(&copy)?;
        copy_folder(&node.folder, &copy)?;
        self.copied.insert(broker, Instant::now());
        node.start()
    }

    pub(super) fn restore(&mut self, cluster: &mut Cluster, broker: u32, how: End) -> anyhow::Result<()> {
        let copied = self.copied.get(&broker);
        let age = copied
            .with_context(|| format!("there is no copy of broker {broker}"))?
            .elapsed();
        self.recorder
            .log_message(&format!("  the copy is {:.1} s old", age.as_secs_f64()));
        self.done.oldest_disk = self.done.oldest_disk.max(age);
        let node = cluster.broker(broker);
        end(node, how)?;
        remove(&node.folder)?;
        copy_folder(&beside(&node.folder, "copy"), &node.folder)?;
        node.start()
    }

    /// Starts nodes with a mistake, lets them run for a while, and then corrects it.
    pub(super) fn mistake(
        &mut self,
        cluster: &mut Cluster,
        mistake: Mistake,
        how: End,
        for_ms: u64,
    ) -> anyhow::Result<()> {
        let victims = mistake.victims();
        for &victim in &victims {
            end(node(cluster, victim), how)?;
        }
        let began = Instant::now();
        make(cluster, mistake)?;
        for &victim in &victims {
            node(cluster, victim).start()?;
        }
        if !mistake.must_be_rejected() {
            wait(for_ms);
        }
        // Checks and stops every victim before returning any error.
        let ended: Vec<_> = victims
            .iter()
            .map(|&victim| self.end_mistake(node(cluster, victim), mistake, how))
            .collect();
        put_right(cluster, mistake)?;
        self.done.oldest_disk = self.done.oldest_disk.max(match mistake {
            Mistake::ForgottenDisk { .. } | Mistake::UnmountedDisk { .. } => began.elapsed(),
            _ => Duration::ZERO,
        });
        for &victim in &victims {
            node(cluster, victim).start()?;
        }
        ended.into_iter().collect()
    }

    /// Stops a node that was started with a mistake, unless it has refused to start.
    fn end_mistake(&mut self, node: &mut Node, mistake: Mistake, how: End) -> anyhow::Result<()> {
        let deadline = Instant::now() + REJECTED;
        let mut ended = node.ended();
        while ended.is_none() && mistake.must_be_rejected() && Instant::now() < deadline {
            std::thread::sleep(LOOK);
            ended = node.ended();
        }
        let ran = ended.is_none();
        if ran {
            match how {
                // It may be exiting with a refusal right now.
                End::InOrder => ended = node.ask_to_end()?.filter(|status| !status.success()),
                End::Killed => node.kill()?,
            }
        }
        if let Some(status) = ended {
            let reason = node.rejection(status)?;
            self.recorder
                .log_message(&format!("  {} refuses: {reason}", node.name));
            self.done.rejected_starts += 1;
        }
        ensure!(
            !(ran && mistake.must_be_rejected()),
            "{} runs although {mistake}",
            node.name
        );
        Ok(())
    }
}

/// Restarts a broker with one of its disks wiped.
pub(super) fn wipe_disk(cluster: &mut Cluster, broker: u32, disk: usize, how: End) -> anyhow::Result<()> {
    let node = cluster.broker(broker);
    end(node, how)?;
    remove(&node.disks[disk])?;
    node.start()
}

/// Makes the mistake. The affected nodes must be stopped.
fn make(cluster: &mut Cluster, mistake: Mistake) -> anyhow::Result<()> {
    match mistake {
        Mistake::ForgottenDisk { broker, disk } => {
            let node = cluster.broker(broker);
            let mut disks = node.disks.clone();
            disks.remove(disk);
            node.forget_disks_but(&disks)
        }
        Mistake::UnmountedDisk { broker, disk } => each_disk(cluster.broker(broker), disk, |path| {
            fs::rename(path, beside(path, "unmounted"))?;
            fs::create_dir(path)
        }),
        Mistake::SwappedDisks { brokers, disk } => swap(cluster, brokers, disk),
        Mistake::BlankController { controller } => {
            let node = cluster.controller(controller);
            fs::rename(&node.folder, beside(&node.folder, "right"))?;
            cluster.format(&cluster.controllers()[controller as usize - 1])
        }
        Mistake::WrongVoters { node: victim, edit } => {
            let own = node(cluster, victim).id;
            let voters = wrong_voters(cluster.voters(), cluster.free_port(), own, edit);
            node(cluster, victim).misconfigure("controller.quorum.voters", voters_text(&voters))
        }
    }
}

/// Corrects the mistake. The affected nodes must be stopped.
fn put_right(cluster: &mut Cluster, mistake: Mistake) -> anyhow::Result<()> {
    match mistake {
        Mistake::ForgottenDisk { broker, .. } => cluster.broker(broker).configure(),
        Mistake::UnmountedDisk { broker, disk } => each_disk(cluster.broker(broker), disk, |path| {
            fs::remove_dir_all(path)?;
            fs::rename(beside(path, "unmounted"), path)
        }),
        Mistake::SwappedDisks { brokers, disk } => swap(cluster, brokers, disk),
        Mistake::BlankController { controller } => {
            let folder = &cluster.controller(controller).folder;
            remove(folder)?;
            fs::rename(beside(folder, "right"), folder)?;
            Ok(())
        }
        Mistake::WrongVoters { node: victim, .. } => node(cluster, victim).configure(),
    }
}

/// Applies `change` to one of a broker's disks, or to all if `disk` is `None`.
fn each_disk(
    node: &Node,
    disk: Option<usize>,
    change: impl Fn(&Path) -> std::io::Result<()>,
) -> anyhow::Result<()> {
    let disks = node.disks.iter().enumerate();
    for (_, path) in disks.filter(|&(index, _)| disk.is_none_or(|disk| disk == index)) {
        change(path).with_context(|| format!("cannot exchange {}", path.display()))?;
    }
    Ok(())
}

fn swap(cluster: &mut Cluster, brokers: [u32; 2], disk: usize) -> anyhow::Result<()> {
    let [one, other] = brokers.map(|broker| cluster.broker(broker).disks[disk].clone());
    let aside = beside(&one, "aside");
    for (from, to) in [(&one, &aside), (&other, &one), (&aside, &other)] {
        fs::rename(from, to).with_context(|| format!("cannot move {}", from.display()))?;
    }
    Ok(())
}

/// The voter list after `edit`, for the configuration of the node `own`.
fn wrong_voters(voters: &[(u32, u16)], free_port: u16, own: u32, edit: VotersEdit) -> Vec<(u32, u16)> {
    let mut voters = voters.to_vec();
    // A controller stays on its own list. Omitting it is a different mistake, which fails early.
    let stays = voters.iter().position(|&(id, _)| id == own).unwrap_or(0);
    match edit {
        VotersEdit::One => voters = vec![voters[stays]],
        VotersEdit::OneLess => {
            voters.remove((stays + 1) % voters.len());
        }
        VotersEdit::OneMore => {
            let last = voters.iter().map(|&(id, _)| id).max().unwrap_or(0);
            voters.push((last + 1, free_port));
        }
        VotersEdit::Exchanged => {
            let [one, other] = [1, 2].map(|behind| (stays + behind) % voters.len());
            let port = voters[one].1;
            voters[one].1 = voters[other].1;
            voters[other].1 = port;
        }
    }
    voters
}

/// The folder's path with a suffix appended.
fn beside(folder: &Path, ending: &str) -> PathBuf {
    let mut path = folder.as_os_str().to_owned();
    path.push(format!(".{ending}"));
    path.into()
}

fn remove(folder: &Path) -> anyhow::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("cannot remove {}", folder.display()))
        }
        _ => Ok(()),
    }
}

/// Copies a folder as a backup would, preserving timestamps.
fn copy_folder(from: &Path, to: &Path) -> anyhow::Result<()> {
    let copied = Command::new("cp").arg("-a").arg(from).arg(to).status();
    match copied {
        Ok(status) if status.success() => Ok(()),
        other => bail!("cannot copy {} to {}: {other:?}", from.display(), to.display()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_voter_list_differs_and_includes_its_own_node() {
        let right = [(101, 1), (102, 2), (103, 3)];
        let wrong = |own, edit| wrong_voters(&right, 9, own, edit);
        assert_eq!(wrong(102, VotersEdit::One), [(102, 2)]);
        assert_eq!(wrong(1, VotersEdit::One), [(101, 1)]);
        assert_eq!(wrong(103, VotersEdit::OneLess), [(102, 2), (103, 3)]);
        assert_eq!(
            wrong(101, VotersEdit::OneMore),
            [(101, 1), (102, 2), (103, 3), (104, 9)]
        );
        assert_eq!(wrong(101, VotersEdit::Exchanged), [(101, 1), (102, 3), (103, 2)]);
    }
}
