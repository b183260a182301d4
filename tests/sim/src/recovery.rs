//! Checks that a cluster whose faults have ended becomes whole without a command.

use std::{fs, time::Duration};

use tokio::time::{Instant, sleep};

use crate::{cluster::Cluster, report};

/// How long a cluster may take to become whole.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

/// Waits until `ottla doctor` finds no problem.
pub(crate) async fn expect_healthy(cluster: &Cluster) {
    cluster.insist("not-whole", "doctor", TIMEOUT).await;
}

/// Waits until no broker keeps a stray replica.
pub(crate) async fn expect_no_strays(cluster: &Cluster) {
    let deadline = Instant::now() + TIMEOUT;
    while let Some(stray) = entries(cluster).find(|path| path.ends_with("-stray")) {
        if Instant::now() > deadline {
            report::fail("stray", format_args!("{stray} is still there after {TIMEOUT:?}"));
        }
        sleep(Duration::from_secs(1)).await;
    }
}

/// The paths in all brokers' log directories.
fn entries(cluster: &Cluster) -> impl Iterator<Item = String> {
    let directories = cluster.brokers().flat_map(|node| node.log_dirs());
    directories
        .flat_map(fs::read_dir)
        .flatten()
        .flatten()
        .map(|entry| entry.path().display().to_string())
}
