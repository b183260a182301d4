//! Orders of events that random faults rarely produce, or whose promise holds only without other faults. None may lose a
//! record. Each creates the topic of a [`Probe`] in a healthy cluster.

mod availability;
mod damage;
mod delays;
mod disks;
mod elections;
mod isr;
mod journals;
mod overload;
mod quorum;
mod topics;
mod transactions;

use std::time::Duration;

use futures::{FutureExt, future::LocalBoxFuture};
use rand::{
    rngs::StdRng,
    seq::{IteratorRandom, SliceRandom},
};
use tokio::time::sleep;

use crate::{clients::Probe, cluster::Cluster, recovery, report};

/// Several episodes wait until a follower leaves the ISR.
pub(crate) const SETTINGS: &[(&str, &[&str])] = &[("replica.lag.time.max.ms", &["2000", "5000"])];
/// Longer than `broker.session.timeout.ms`.
const FENCING_TIME: Duration = Duration::from_secs(5);
/// The default of `replica.lag.time.max.ms`.
const LAG_TIME: Duration = Duration::from_secs(30);
/// The longest time without service after the loss of a leader and a controller.
pub(crate) const FAILOVER_TIME: Duration = Duration::from_secs(20);
/// The longest that a write, an offset commit and their reads may take together, if no leader changes.
const ROUND_TIME: Duration = Duration::from_secs(3);

type Episode = for<'a> fn(&'a Cluster, &'a mut Probe, &'a mut StdRng) -> LocalBoxFuture<'a, ()>;

macro_rules! episodes {
    ($($module:ident::$name:ident),* $(,)?) => {
        [$((stringify!($name), (|cluster, probe, rng| $module::$name(cluster, probe, rng).boxed_local()) as Episode)),*]
    };
}

/// These depend on short timers and a fast environment.
pub(crate) const BAD_MOMENTS: &[(&str, Episode)] = &episodes![
    delays::delay_records,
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

/// These hold in every environment, and with combined nodes.
pub(crate) const ANY_ENVIRONMENT: &[(&str, Episode)] =
    &episodes![availability::lose_active_controller, availability::stay_stable,];

/// These need separate controllers, and the default of `replica.lag.time.max.ms`.
pub(crate) const LASTING_FAULTS: &[(&str, Episode)] = &episodes![
    availability::hang_disks,
    availability::lose_machine,
    availability::lose_rack,
    availability::slow_down_disks,
    availability::stop_replicating,
    damage::damage_controller,
    damage::lose_sector,
    damage::send_damaged_snapshot,
    journals::fail_journal_volume,
    journals::give_up_journal,
    journals::mount_wrong_journal,
    quorum::cut_off_coordinator,
    quorum::cut_off_small_isr,
    quorum::cut_off_whole_isr,
    quorum::cut_off_with_follower,
    quorum::lose_quorum,
    quorum::lose_quorum_with_authorizer,
];

/// These need three brokers, a fourth that has not joined, and the default settings. A run has only one of them, because it
/// keeps their bytes in memory.
pub(crate) const OVERLOAD: &[(&str, Episode)] = &episodes![
    overload::copy_above_default_limit,
    overload::delete_busy_topic,
    overload::demote_saturated_disk,
    overload::move_busy_replicas_between_disks,
    overload::outrun_disks,
    overload::overload_during_random_faults,
    overload::replay_old_records,
    overload::reassign_busy_partitions,
    overload::replace_busy_broker,
    overload::return_with_backlog,
];

pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    [BAD_MOMENTS, ANY_ENVIRONMENT, LASTING_FAULTS, OVERLOAD]
        .into_iter()
        .flatten()
        .map(|episode| episode.0)
}

/// Runs the episodes in any order, or `only` the one with that name.
pub(crate) async fn exercise(
    cluster: &Cluster,
    episodes: &[(&str, Episode)],
    only: Option<&str>,
    rng: &mut StdRng,
) {
    let mut episodes = episodes.to_vec();
    episodes.retain(|episode| only.is_none_or(|name| name == episode.0));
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

/// Runs one episode of [`OVERLOAD`], which is `only` if that is given.
pub(crate) async fn exercise_overload(cluster: &Cluster, only: Option<&str>, rng: &mut StdRng) {
    let wanted = OVERLOAD
        .iter()
        .filter(|episode| only.is_none_or(|name| name == episode.0));
    let (name, episode) = wanted.choose(rng).expect("the episode exists");
    recovery::expect_healthy(cluster).await;
    tracing::warn!("episode {name}");
    episode(cluster, &mut Probe::new(cluster, rng), rng).await;
    report::count(*name, 1);
}

pub(crate) async fn command(cluster: &Cluster, line: &str) {
    cluster.insist("command-fails", line, recovery::TIMEOUT).await;
}

/// Checks that a broker which has been fenced and replaced no longer leads.
async fn expect_resigned(probe: &mut Probe, broker: i32) {
    if probe.try_write(broker, 1).await {
        report::fail(
            "fenced-leader",
            format_args!("broker {broker} acknowledges a write long after its session has ended"),
        );
    }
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
