//! Continuous partition reassignments. The seed determines the partitions and their target brokers.

use std::{
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use anyhow::bail;

use crate::{producer::Target, random::Random, schedule::Deck, tool};

/// The range of the pause between two commands, in milliseconds.
const PAUSE: (u64, u64) = (100, 1500);
/// The minimum number of replicas. With three, two have each acknowledged record, so one disk may be lost.
pub(crate) const FEWEST: u32 = 3;
/// How long the healed cluster may reject a command.
const TAKEN: Duration = Duration::from_secs(60);

/// Issues random reassignments and cancellations.
pub(crate) struct Mover<'a> {
    binary: &'a Path,
    targets: [&'a Target; 3],
    brokers: u32,
    stop: AtomicBool,
}

impl<'a> Mover<'a> {
    /// Returns a mover if replicas move in this deck.
    pub(crate) fn of(deck: Deck, binary: &'a Path, targets: [&'a Target; 3], brokers: u32) -> Option<Self> {
        matches!(deck, Deck::Moving | Deck::Healing).then(|| Self {
            binary,
            targets,
            brokers,
            stop: AtomicBool::new(false),
        })
    }

    /// Reassigns partitions until stopped. Returns the number of commands that succeeded.
    pub(crate) fn run(&self, seed: u64) -> anyhow::Result<usize> {
        let mut random = Random::new(seed);
        let mut taken = 0;
        while !self.stop.load(Ordering::Relaxed) {
            let target = self.targets[random.below(self.targets.len() as u64) as usize];
            let partition = random.below(target.partitions as u64).to_string();
            let to = replicas(&mut random, self.brokers);
            let requested_change = if random.one_in(6) {
                vec!["partitions", "cancel", &target.topic, "--partition", &partition]
            } else {
                let topic = ["partitions", "reassign", "--topic", &target.topic];
                [&topic[..], &["--partition", &partition, "--to", &to]].concat()
            };
            taken += usize::from(tool::run(
                self.binary,
                &target.bootstrap,
                &requested_change,
                &self.stop,
            )?);
            std::thread::sleep(Duration::from_millis(random.between(PAUSE.0, PAUSE.1)));
        }
        Ok(taken)
    }

    /// Stops the reassignments.
    pub(crate) fn stop(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }

    /// Stops the reassignments, and gives every broker a replica of every partition so that all can be compared.
    pub(crate) fn finish(&self) -> anyhow::Result<()> {
        self.stop();
        let (brokers, never) = (self.brokers.to_string(), AtomicBool::new(false));
        let deadline = Instant::now() + TAKEN;
        for target in self.targets {
            let requested_change = ["topics", "set-replication-factor", &target.topic, &brokers];
            while !tool::run(self.binary, &target.bootstrap, &requested_change, &never)? {
                if Instant::now() > deadline {
                    bail!("{} does not get a replica on every broker", target.topic);
                }
            }
        }
        Ok(())
    }
}

/// A random list of at least three brokers, separated by commas.
fn replicas(random: &mut Random, brokers: u32) -> String {
    let mut all: Vec<String> = (1..=brokers).map(|id| id.to_string()).collect();
    random.shuffle(&mut all);
    all.truncate(random.between(FEWEST.into(), brokers.into()) as usize);
    all.join(",")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_seed_targets_every_large_enough_replica_set() {
        let requested_changes = |seed| -> Vec<_> {
            let mut random = Random::new(seed);
            (0..400).map(|_| replicas(&mut random, 4)).collect()
        };
        assert_eq!(requested_changes(1), requested_changes(1));
        let seen: BTreeSet<_> = requested_changes(1).into_iter().collect();
        // Four brokers in any order, and any three of them.
        assert_eq!(seen.len(), 24 + 24);
    }
}
