//! Checks that a cluster whose nodes have all returned needs no operator: no stray is left, and `ottla doctor` finds no problem.

use std::{
    fs,
    time::{Duration, Instant},
};

use crate::cluster::Cluster;

/// How long the last cleanups and the doctor's view of the last fault may take.
const TIMEOUT: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(500);

/// Waits until there is no alarm. Returns those that remain after the timeout.
pub(crate) fn remaining(cluster: &Cluster) -> Vec<String> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let disks = cluster.brokers().iter().flat_map(|broker| &broker.disks);
        let entries = disks.flat_map(fs::read_dir).flatten().flatten();
        let strays = entries.filter(|entry| entry.file_name().to_string_lossy().ends_with("-stray"));
        let mut alarms: Vec<_> = strays
            .map(|stray| format!("a stray is left: {}", stray.path().display()))
            .collect();
        alarms.extend(cluster.doctor().err().map(|error| format!("{error:#}")));
        if alarms.is_empty() || Instant::now() > deadline {
            return alarms;
        }
        std::thread::sleep(LOOK);
    }
}
