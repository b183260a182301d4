//! One run: the seed chooses a cluster, its clients and a subset of the faults and operations. Then the cluster must recover.
//!
//! Seeds that end in 7 begin with [`losses`], those that end in 8 add [`tiering`], and those that end in 9 add [`mirroring`].
//! Those that end in 3, 8 or 9 have [`tables`], and those that end in 1, 2 or 4 run [`episodes`] instead. Those that end in 5
//! run one episode with an [`overload`](crate::overload), and those that end in 6 have a slow [`environment`].

use std::{fmt::Write, time::Duration};

use futures::future::join_all;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use tokio::time::sleep;

use crate::{
    Choices,
    clients::{self, Clients, History, Workload},
    cluster::{Cluster, Layout},
    damage::{self, Damage},
    durability,
    environment::{self, Environment, scaled, scaled_ms},
    episodes,
    faults::Fault,
    losses, mirroring,
    operator::{Operation, Operator},
    recovery, report, tables, tiering,
};

/// The values from which a seed chooses each setting. Short timers bring rare events into a short run.
const SETTINGS: &[(&str, &[&str])] = &[
    ("auto.create.topics.enable", &["false"]),
    ("replica.lag.time.max.ms", &["2000", "5000", "30000"]),
    ("leader.imbalance.check.interval.seconds", &["5", "300"]),
    ("ottla.journal.bytes", &["0", "2097152", "2097152", "268435456"]),
    ("ottla.scrub.interval.ms", &["5000", "30000"]),
    ("ottla.flush.threads", &["1", "3"]),
    ("num.io.threads", &["1", "4"]),
    ("ottla.topic.undelete.ms", &["5000", "15000"]),
    ("log.segment.delete.delay.ms", &["1000"]),
];

/// The defaults, in place of the values that suit only a fast environment.
const DEFAULT_SETTINGS: &[(&str, &[&str])] = &[
    ("replica.lag.time.max.ms", &["30000"]),
    ("ottla.journal.bytes", &["268435456"]),
    ("ottla.flush.threads", &["8"]),
    ("num.io.threads", &["8"]),
];

/// The longest time with faults, in all rounds together.
const PERIOD_MS: u64 = 50_000;
const SHORT_PERIOD_MS: u64 = 8_000;

#[derive(Clone, Copy, Debug)]
enum Event {
    Fault(Fault),
    Operation(Operation),
}

pub(crate) fn run(seed: u64, choices: &Choices) {
    let (is_short, only) = (choices.short, choices.episode.as_deref());
    let kind = match only {
        Some(name) if episodes::BAD_MOMENTS.iter().any(|episode| episode.0 == name) => 1,
        Some(name) if episodes::OVERLOAD.iter().any(|episode| episode.0 == name) => 5,
        Some(_) => 2,
        None if choices.overload => 5,
        None if is_short => 0,
        None if choices.environment.is_some() => 6,
        None => seed % 10,
    };
    let environment = choices.environment.unwrap_or(match kind {
        6 => Environment::SLOW[(seed / 10 % 3) as usize],
        _ => Environment::Fast,
    });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    // The kernel's generator starts from the seed itself.
    let rng = &mut StdRng::seed_from_u64(!seed);
    runtime.expect("a runtime can be built").block_on(async {
        environment.apply(choices.environment.is_some(), rng);
        let layout = Layout {
            brokers: if kind == 5 { 4 } else { rng.random_range(3..=4) },
            is_combined: rng.random_bool(0.2) && ![1, 2, 4, 7].contains(&kind) && choices.damage.is_none(),
            has_host_names: environment == Environment::SlowLookups || seed / 10 % 2 == 1,
            // The cluster must serve without a rack in one of the lasting faults, which takes three racks.
            racks: if kind == 2 {
                3
            } else {
                [3, 2, 0][((seed + seed / 10) % 3) as usize]
            },
            // The doctor then always looks twice, which would make the scripts with many health checks slow.
            has_harmful_file: [0, 3, 7, 8, 9].contains(&kind) && (seed / 10).is_multiple_of(3),
        };
        let store = [3, 8, 9].contains(&kind).then(|| tiering::add_store(seed));
        let further = match kind {
            _ if [2, 5].contains(&kind) || environment::is_slow() => DEFAULT_SETTINGS,
            1 | 4 => episodes::SETTINGS,
            3 | 8 | 9 => tiering::SETTINGS,
            _ => &[],
        };
        let settings = &choose_settings(seed, further, rng);
        let mut cluster = Cluster::format("", layout, settings, rng).await;
        if kind == 2 {
            // An episode makes changes until a snapshot is due.
            cluster.raft.snapshot_every = 15;
        }
        let cluster = &cluster;
        if let Some(fourth) = cluster.brokers().nth(3) {
            fourth.is_member.set(kind != 5 && rng.random_bool(0.8));
        }
        durability::watch(cluster);
        let work = async {
            match store {
                Some(store) if kind == 3 => Box::pin(tables::exercise(cluster, store, rng)).await,
                Some(_) if kind == 9 => Box::pin(mirroring::exercise(cluster, settings, rng)).await,
                Some(store) => Box::pin(tiering::exercise(cluster, store, settings, rng)).await,
                None if is_short => {
                    exercise_for(
                        SHORT_PERIOD_MS,
                        choices.damage,
                        cluster,
                        Workload::choose(rng),
                        1,
                        rng,
                        async |_| {},
                    )
                    .await;
                }
                None if [1, 4].contains(&kind) => {
                    episodes::exercise(cluster, episodes::BAD_MOMENTS, only, rng).await;
                }
                None if kind == 2 => {
                    let all = [episodes::ANY_ENVIRONMENT, episodes::LASTING_FAULTS].concat();
                    episodes::exercise(cluster, &all, only, rng).await;
                }
                None if kind == 5 => episodes::exercise_overload(cluster, only, rng).await,
                None if kind == 6 => {
                    episodes::exercise(cluster, episodes::ANY_ENVIRONMENT, only, rng).await;
                    exercise(cluster, Workload::choose(rng), 1, rng, async |_| {}).await;
                }
                None => {
                    if kind == 7 {
                        losses::exercise(cluster, rng).await;
                    }
                    let (workload, rounds) =
                        (Workload::choose(rng).with_retention(rng), rng.random_range(1..=4));
                    let history = exercise(cluster, workload, rounds, rng, async |_| {}).await;
                    if rng.random() {
                        restart_and_check(cluster, history, rng).await;
                    }
                }
            }
        };
        tokio::select! {
            () = cluster.run(work) => {}
            () = check_durability() => {}
        }
    });
}

fn choose_settings(seed: u64, further: &[(&'static str, &[&'static str])], rng: &mut StdRng) -> String {
    let chosen = SETTINGS
        .iter()
        .filter(|(key, _)| further.iter().all(|(other, _)| other != key))
        .chain(further)
        .map(|&(key, values)| (key, values[rng.random_range(0..values.len())]));
    let mut text = String::new();
    for (key, value) in chosen.chain(clients::NODE_SETTINGS.iter().copied()) {
        let _ = writeln!(text, "{key}={value}");
    }
    for &(key, ms) in clients::NODE_TIMEOUTS {
        let _ = writeln!(text, "{key}={}", scaled_ms(ms));
    }
    let _ = writeln!(text, "num.replica.fetchers={}", if seed % 3 == 2 { 3 } else { 1 });
    tracing::info!("settings:\n{text}");
    text
}

async fn check_durability() {
    loop {
        sleep(Duration::from_secs(2)).await;
        durability::check_kept();
    }
}

/// Restarts all brokers, so that everything that the clients have left is loaded from the disks.
async fn restart_and_check(cluster: &Cluster, history: History, rng: &mut StdRng) {
    let history = history.with_positions().await;
    if rng.random() {
        Fault::StaggeredOutage.inject(cluster, rng).await;
    } else {
        for node in &cluster.nodes {
            node.shut_down().await;
        }
    }
    recovery::expect_healthy(cluster).await;
    history.check_again().await.resume(rng).await;
}

/// Runs the clients, faults and operations, and checks the cluster. It must become whole after each of the `rounds`.
/// `alongside` runs with the faults, and gets their period.
pub(crate) async fn exercise(
    cluster: &Cluster,
    workload: Workload,
    rounds: u64,
    rng: &mut StdRng,
    alongside: impl AsyncFnOnce(Duration),
) -> History {
    exercise_for(PERIOD_MS, None, cluster, workload, rounds, rng, alongside).await
}

async fn exercise_for(
    period_ms: u64,
    forced_damage: Option<Damage>,
    cluster: &Cluster,
    workload: Workload,
    rounds: u64,
    rng: &mut StdRng,
    alongside: impl AsyncFnOnce(Duration),
) -> History {
    let has_damage = rng.random_bool(0.2) || forced_damage.is_some();
    // With few kinds of events, each happens often enough to meet the others at the wrong moment.
    let share = rng.random_range(0.15..0.6);
    let faults = Fault::ALL.map(Event::Fault).into_iter();
    let operations = Operation::ALL
        .into_iter()
        .filter(|&kind| !has_damage || kind != Operation::ReplaceBrokerDisks);
    let mut kinds: Vec<_> = faults
        .chain(operations.map(Event::Operation))
        .filter(|_| rng.random_bool(share))
        .collect();
    // The guarantees allow the loss of one broker's disks, and a disk that has failed no longer counts as a copy.
    if kinds
        .iter()
        .any(|kind| matches!(kind, Event::Operation(Operation::ReplaceBrokerDisks)))
    {
        kinds.retain(|kind| !matches!(kind, Event::Fault(Fault::DiskError | Fault::UnmountedJournal)));
    }
    kinds.push(Event::Fault(
        [
            Fault::Crash,
            Fault::PowerLoss,
            Fault::WidePowerLoss,
            Fault::StaggeredOutage,
            Fault::Partition,
            Fault::RackLoss,
            Fault::Failover,
            Fault::Failover,
        ][rng.random_range(0..8)],
    ));
    tracing::info!("{workload}; {kinds:?}");

    let operator = Operator::new(cluster, workload.topics());
    if environment::is_slow() {
        // A creation that times out during the start may still take effect, and its repetitions would then fail.
        recovery::expect_healthy(cluster).await;
    }
    operator.create_topics().await;
    let clients = Clients::start(&cluster.bootstrap_servers(), &workload, rng);
    if has_damage {
        sleep(scaled(Duration::from_secs(8))).await;
        damage::inject(cluster, forced_damage, rng).await;
        recovery::expect_healthy(cluster).await;
    }
    let period_ms = if has_damage {
        period_ms.min(20_000)
    } else {
        period_ms
    };
    let perform = async |(delay, event, mut rng): (Duration, Event, StdRng)| {
        sleep(delay).await;
        match event {
            Event::Fault(fault) => {
                fault.inject(cluster, &mut rng).await;
                report::count(format!("{fault:?}"), 1);
            }
            Event::Operation(operation) => {
                let has_succeeded = operator.perform(operation, &mut rng).await;
                report::count(format!("{operation:?}"), has_succeeded.into());
            }
        }
    };
    let events = async {
        for round in 0..rounds {
            if round > 0 {
                recovery::expect_healthy(cluster).await;
            }
            join_all(
                schedule(&mut kinds, period_ms / rounds, rng)
                    .into_iter()
                    .map(perform),
            )
            .await;
        }
    };
    tokio::join!(events, alongside(Duration::from_millis(period_ms)));

    tracing::warn!("the faults have ended");
    recovery::expect_healthy(cluster).await;
    recovery::expect_equal_metadata_logs(cluster).await;
    let history = clients.finish().await;
    operator.check_topics().await;
    cluster
        .insist("replicas-differ", "partitions verify", Duration::from_secs(20))
        .await;
    if !has_damage {
        recovery::expect_no_strays(cluster).await;
    }
    durability::check_kept_on_all_replicas();
    history
}

/// Chooses the events of the next `period_ms`, each with its delay and a generator of its own. They come in bursts.
fn schedule(kinds: &mut Vec<Event>, period_ms: u64, rng: &mut StdRng) -> Vec<(Duration, Event, StdRng)> {
    let longest_pause = [4_000, 8_000, 14_000][rng.random_range(0..3)];
    let (mut events, mut at) = (Vec::new(), rng.random_range(0..3_000));
    while at < period_ms {
        let event = *kinds.choose(rng).expect("a fault is always enabled");
        if let Event::Operation(operation) = event
            && operation.is_single()
        {
            kinds.retain(|kind| !matches!(kind, Event::Operation(other) if *other == operation));
        }
        events.push((
            Duration::from_millis(at),
            event,
            StdRng::seed_from_u64(rng.random()),
        ));
        let pause = [20, 400, 1_500]
            .get(rng.random_range(0..7))
            .copied()
            .unwrap_or(longest_pause);
        at += rng.random_range(0..pause);
    }
    events
}
