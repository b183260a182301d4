//! Orders of events that random faults rarely produce, or whose promise holds only without other faults. None may lose a
//! record. Each creates the topic of a [`Probe`] in a healthy cluster.

mod disks;
mod elections;
mod isr;
mod topics;
mod transactions;

use std::time::Duration;

use futures::{FutureExt, future::LocalBoxFuture};
use rand::{rngs::StdRng, seq::SliceRandom};
use tokio::time::sleep;

use crate::{clients::Probe, cluster::Cluster, recovery, report};

/// Several episodes wait until a follower leaves the ISR.
pub(crate) const SETTINGS: &[(&str, &[&str])] = &[("replica.lag.time.max.ms", &["2000", "5000"])];
/// Longer than `broker.session.timeout.ms`.
const FENCING_TIME: Duration = Duration::from_secs(5);

type Episode = for<'a> fn(&'a Cluster, &'a mut Probe, &'a mut StdRng) -> LocalBoxFuture<'a, ()>;

macro_rules! episodes {
    ($($module:ident::$name:ident),* $(,)?) => {
        [$((stringify!($name), (|cluster, probe, rng| $module::$name(cluster, probe, rng).boxed_local()) as Episode)),*]
    };
}

/// Runs all episodes, in any order.
pub(crate) async fn exercise(cluster: &Cluster, rng: &mut StdRng) {
    let mut episodes = episodes![
        disks::interrupt_large_write,
        elections::bring_back_former_leader,
        elections::crash_during_truncation,
        elections::cut_off_leader,
        elections::elect_at_random,
        elections::elect_during_read,
        elections::elect_during_write,
        elections::elect_replica_that_missed_deletion,
        elections::fail_leaders_disk,
        elections::lose_broker_and_controller,
        elections::retry_truncated_batch,
        elections::wipe_electable_replica,
        isr::rejoin_slowly,
        isr::shrink_with_old_settings,
        topics::change_during_controller_faults,
        topics::crash_during_removal,
        topics::move_between_disks,
        topics::move_clocks_forward,
        topics::undelete,
        transactions::abandon_transaction,
        transactions::commit_while_metadata_lags,
        transactions::delay_marker,
        transactions::lose_coordinator_before_last_marker,
        transactions::lose_decision,
        transactions::lose_marker,
        transactions::truncate_after_abort,
    ];
    episodes.shuffle(rng);
    for (name, episode) in episodes {
        recovery::expect_healthy(cluster).await;
        tracing::warn!("episode {name}");
        episode(cluster, &mut Probe::new(cluster, rng), rng).await;
        recovery::expect_healthy(cluster).await;
        recovery::expect_no_strays(cluster).await;
        command(cluster, "topics delete probe --purge").await;
        report::count("episodes", 1);
    }
}

pub(crate) async fn command(cluster: &Cluster, line: &str) {
    cluster.insist("command-fails", line, recovery::TIMEOUT).await;
}

/// Lets retention delete all records of the probe's topic on the brokers that run.
pub(crate) async fn expire_records(cluster: &Cluster) {
    command(cluster, "configs alter --topic probe --set retention.ms=1").await;
    sleep(Duration::from_secs(3)).await;
    command(cluster, "configs alter --topic probe --delete retention.ms").await;
}

/// The brokers that every cluster has, in any order.
pub(crate) fn shuffled_brokers(rng: &mut StdRng) -> [i32; 3] {
    let mut brokers = [1, 2, 3];
    brokers.shuffle(rng);
    brokers
}
