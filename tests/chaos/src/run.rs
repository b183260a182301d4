//! One chaos run: starts the clients, injects the scheduled faults, heals the cluster, and collects the final reads for
//! the checker.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, anyhow, bail};

use crate::{
    acks_one, alarms,
    cluster::{Cluster, ClusterConfig},
    compacted,
    faults::{Done, Injector},
    moving::{self, Mover},
    producer::{self, Habits, Target},
    reader::{self, OfKeys, OfValues},
    recorder::{Recorder, Topic},
    replicas,
    schedule::{Deck, Schedule, Shape, healing},
    settings,
    store::FaultyStore,
    topic::TopicView,
    transactions::{self, OfTransactions},
    watch::{self, Watched},
    work::Values,
};

/// The timeout for every partition to acknowledge records again, once all nodes are ready after healing.
const WRITES_RESUME: Duration = Duration::from_secs(120);
/// The timeout for all replicas to be in sync again after healing.
const IN_SYNC_AGAIN: Duration = Duration::from_secs(120);
/// How long the final read waits for the next record.
const READ: Duration = Duration::from_secs(180);

/// The results of a run that are not in the history.
#[derive(Debug, Default)]
pub(crate) struct Happened {
    /// How often each kind of fault was injected.
    pub(crate) faults: BTreeMap<&'static str, usize>,
    /// Failures that the history does not show, such as a node that exited unexpectedly, replicas that differ, or a
    /// cluster that does not heal.
    pub(crate) failures: Vec<String>,
    pub(crate) batches_compared: usize,
    pub(crate) done: Done,
    /// The number of system calls that were delayed.
    pub(crate) late_calls: usize,
    /// The number of changes to topic settings.
    pub(crate) settings_changed: usize,
    /// The number of reassignment commands that succeeded.
    pub(crate) moves: usize,
    /// The number of requests and responses that the object store's faults hit.
    pub(crate) store_faults: usize,
    /// The size of the tiered topics in the object store before the final read.
    pub(crate) remote_bytes: u64,
    /// The number of writes of [`acks_one`] that had to survive.
    pub(crate) acks_one_checked: usize,
    /// The number of [`alarms`] that remained, if the deck has only ordinary faults.
    pub(crate) alarms: Option<usize>,
    /// Observations needed to interpret the result for the compacted topic.
    pub(crate) watched: Watched,
}

/// The parameters of a run: its deck of faults, seed, cluster shape and duration.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Game {
    pub(crate) deck: Deck,
    pub(crate) seed: u64,
    pub(crate) shape: Shape,
    pub(crate) duration: Duration,
}

/// Executes a run in the empty directory `dir`.
pub(crate) fn run(
    binary: &Path,
    dir: &Path,
    game: Game,
    recorder: &Arc<Recorder>,
) -> anyhow::Result<Happened> {
    let Game {
        deck, seed, shape, ..
    } = game;
    let slow = deck == Deck::Slow;
    let store = (deck == Deck::Tiered)
        .then(|| FaultyStore::start(seed))
        .transpose()?;
    let mut config = cluster_config(binary, dir, game);
    config
        .settings
        .extend(store.iter().flat_map(FaultyStore::broker_settings));
    let mut cluster = Cluster::start(&config)?;
    let mut further = if slow {
        settings::for_wrong_clocks().to_vec()
    } else {
        Vec::new()
    };
    further.extend(store.iter().flat_map(|_| FaultyStore::topic_settings()));
    let target = Target {
        bootstrap: cluster.bootstrap().to_owned(),
        topic: cluster.create_topic("chaos", shape.partitions, &further)?,
        partitions: shape.partitions,
    };
    let compacted = compacted::create(&cluster, &further)?;
    let transactional = transactions::create(&cluster, &further)?;
    recorder.log_message(&format!(
        "topics {}, {} and {} at {}, data in {}",
        target.topic,
        compacted.topic,
        transactional.topic,
        target.bootstrap,
        dir.display()
    ));
    let acks_one_targets = if deck == Deck::Outages {
        acks_one::create(&cluster)?
    } else {
        Vec::new()
    };
    let mut acks_one_writes = Vec::new();
    let targets = [&target, &compacted, &transactional]
        .into_iter()
        .chain(&acks_one_targets);
    let view = TopicView::new(&targets.collect::<Vec<_>>())?;
    let compacted_view = TopicView::new(&[&compacted])?;
    let addresses = addresses(&target)?;
    let mut happened = Happened::default();
    let (stop_writing, stop_reading) = (AtomicBool::new(false), AtomicBool::new(false));
    let stop_watching = AtomicBool::new(false);
    let mover = Mover::of(deck, binary, [&target, &compacted, &transactional], shape.brokers);
    let mover = mover.as_ref();
    std::thread::scope(|scope| -> anyhow::Result<()> {
        let habits = [
            Habits::idempotent(Duration::from_secs(60)),
            Habits::idempotent(Duration::from_secs(60)),
            // A producer with a short timeout, which causes many unknown outcomes and new producer epochs.
            Habits::idempotent(Duration::from_secs(4)),
            Habits::refused(),
        ];
        let mut clients = Vec::new();
        for (number, habits) in (1..).zip(habits) {
            let (target, stop) = (&target, &stop_writing);
            let work = Values::new(target.partitions);
            clients.push(
                scope.spawn(move || producer::run(target, &habits, work, seed ^ number, recorder, stop)),
            );
        }
        for (number, (habits, work)) in (11..).zip(compacted::producers()) {
            let (target, stop) = (&compacted, &stop_writing);
            clients.push(
                scope.spawn(move || producer::run(target, &habits, work, seed ^ number, recorder, stop)),
            );
        }
        for number in 21..21 + transactions::PRODUCERS {
            let (target, stop) = (&transactional, &stop_writing);
            clients
                .push(scope.spawn(move || transactions::stock::run(target, seed ^ number, recorder, stop)));
        }
        for number in 31..31 + transactions::PRODUCERS {
            let (target, stop) = (&transactional, &stop_writing);
            clients
                .push(scope.spawn(move || transactions::epochs::run(target, seed ^ number, recorder, stop)));
        }
        let writers = acks_one_targets
            .iter()
            .map(|target| scope.spawn(|| acks_one::run(target, &stop_writing)));
        let writers: Vec<_> = writers.collect();
        let mut readers = Vec::new();
        for number in 101..103 {
            let (target, stop) = (&target, &stop_reading);
            readers.push(scope.spawn(move || reader::run::<OfValues>(target, seed ^ number, recorder, stop)));
        }
        let (keys, stop, number) = (&compacted, &stop_reading, 111);
        readers.push(scope.spawn(move || reader::run::<OfKeys>(keys, seed ^ number, recorder, stop)));
        let (committed, number) = (&transactional, 121);
        readers.push(
            scope.spawn(move || reader::run::<OfTransactions>(committed, seed ^ number, recorder, stop)),
        );
        let watcher = scope.spawn(|| watch::run(&compacted_view, &addresses, &stop_watching));
        let changer = slow.then(|| scope.spawn(|| settings::run(binary, &target, seed, &stop_writing)));
        let moves = mover
            .filter(|_| deck == Deck::Moving)
            .map(|mover| scope.spawn(move || mover.run(seed)));
        let played = play(
            &mut cluster,
            &view,
            game,
            mover,
            store.as_ref(),
            recorder,
            &mut happened,
        );
        // Stops all threads, even after an error.
        mover.inspect(|mover| mover.stop());
        stop_writing.store(true, Ordering::Relaxed);
        let wrote = join(clients);
        if let Some(changer) = changer {
            happened.settings_changed = changer
                .join()
                .map_err(|_| anyhow!("the one who changes settings panicked"))??;
        }
        if let Some(moves) = moves {
            happened.moves = moves
                .join()
                .map_err(|_| anyhow!("the one who moves replicas panicked"))??;
        }
        stop_reading.store(true, Ordering::Relaxed);
        acks_one_writes.extend(writers.into_iter().map(std::thread::ScopedJoinHandle::join));
        let read = join(readers);
        stop_watching.store(true, Ordering::Relaxed);
        happened.watched = watcher.join().map_err(|_| anyhow!("the watcher panicked"))?;
        played.and(wrote).and(read)
    })?;
    recorder.log_message("everybody has stopped writing");
    producer::mark_ends(&compacted, recorder, compacted::FIRST_FREE_KEY)?;
    transactions::stock::mark_ends(&transactional, recorder)?;
    if let Err(error) = view.wait_in_sync(shape.brokers, IN_SYNC_AGAIN) {
        happened.failures.push(format!("after the last write: {error:#}"));
    }
    if store.is_some() {
        match evict_everything(&mut cluster, [&target, &transactional, &compacted]) {
            Ok(bytes) => happened.remote_bytes = bytes,
            Err(error) => happened.failures.push(format!("after the last write: {error:#}")),
        }
    }
    for (target, writes) in acks_one_targets.iter().zip(acks_one_writes) {
        let writes = writes.map_err(|_| anyhow!("a client panicked"))??;
        let (required, lost) = acks_one::check(&cluster, target, &writes, happened.done.last_power_failure)?;
        happened.acks_one_checked += required;
        if lost > 0 {
            happened.failures.push(format!(
                "{} lacks {lost} of {required} records whose leader did not fail",
                target.topic
            ));
        }
    }
    let ends = reader::read_everything::<OfValues>(&target, recorder, READ)?;
    let key_ends = reader::read_everything::<OfKeys>(&compacted, recorder, READ)?;
    let committed_ends = reader::read_everything::<OfTransactions>(&transactional, recorder, READ)?;
    let brokers: Vec<&[PathBuf]> = cluster
        .brokers()
        .iter()
        .map(|broker| broker.disks.as_slice())
        .collect();
    // The replicas of tiered topics are empty by now.
    let compared = [(&target.topic, &ends), (&transactional.topic, &committed_ends)];
    for (topic, ends) in compared.into_iter().filter(|_| store.is_none()) {
        match replicas::compare(&brokers, topic, ends) {
            Ok((differences, batches)) => {
                happened.batches_compared += batches;
                happened.failures.extend(differences);
            }
            Err(error) => happened.failures.push(format!("comparing replicas: {error:#}")),
        }
    }
    if store.is_none() {
        happened.failures.extend(compacted::record_replicas(
            &brokers,
            &compacted.topic,
            &key_ends,
            recorder,
        ));
    }
    happened.failures.extend(cluster.fallen());
    // An operator's mistakes may need an operator.
    if deck != Deck::Operator {
        let alarms = alarms::remaining(&cluster);
        happened.alarms = Some(alarms.len());
        happened.failures.extend(alarms);
    }
    // Checks that the controllers can read back what they have written.
    if let Err(error) = cluster.restart_controllers() {
        happened.failures.push(format!("after all was over: {error:#}"));
    }
    Ok(happened)
}

/// Waits until the topics' records are only in the store, and restarts the brokers to empty their caches. The final read
/// then needs every object that the committed manifests name. Returns the topics' remote size.
fn evict_everything(cluster: &mut Cluster, targets: [&Target; 3]) -> anyhow::Result<u64> {
    let (deadline, mut bytes) = (Instant::now() + IN_SYNC_AGAIN, 0);
    for target in targets {
        loop {
            let rows = cluster
                .rows(&["tier", "status", &target.topic])
                .unwrap_or_default();
            if rows.len() == target.partitions as usize
                && rows.iter().all(|row| row["local_start"] == row["end"])
            {
                bytes += rows.iter().filter_map(|row| row["remote"].as_u64()).sum::<u64>();
                break;
            }
            anyhow::ensure!(
                Instant::now() < deadline,
                "{} still has local records: {rows:?}",
                target.topic
            );
            std::thread::sleep(Duration::from_millis(200));
        }
    }
    for number in 1..=cluster.brokers().len() as u32 {
        cluster.broker(number).kill()?;
    }
    cluster.start_all()?;
    cluster.wait_ready()?;
    Ok(bytes)
}

fn cluster_config(binary: &Path, dir: &Path, game: Game) -> ClusterConfig {
    let Game { deck, shape, .. } = game;
    let (key, value) = compacted::BROKER_SETTING;
    let mut settings = vec![
        (
            "broker.session.timeout.ms",
            shape.session_timeout.as_millis().to_string(),
        ),
        (key, value.to_owned()),
        (
            transactions::BROKER_SETTING.0,
            transactions::BROKER_SETTING.1.to_owned(),
        ),
    ];
    if deck == Deck::Slow {
        // A clock is wrong for only a few seconds, so retention must run often.
        settings.push(("log.retention.check.interval.ms", "500".to_owned()));
    }
    if deck == Deck::Outages {
        // As in Kafka, a preferred leader election can lose the last `acks=1` records.
        settings.push(("auto.leader.rebalance.enable", "false".to_owned()));
    }
    let mut replicas = shape.brokers;
    if deck == Deck::Healing {
        settings.push((
            "ottla.replica.recovery.delay.ms",
            healing::RECOVERY_DELAY_MS.to_string(),
        ));
        replicas = healing::REPLICAS;
    }
    ClusterConfig {
        binary: binary.to_owned(),
        dir: dir.to_owned(),
        brokers: shape.brokers,
        controllers: shape.controllers,
        replicas,
        disks: shape.disks,
        hinderable: matches!(deck, Deck::Slow | Deck::Healing),
        settings,
    }
}

/// The brokers' addresses, in broker order.
fn addresses(target: &Target) -> anyhow::Result<Vec<SocketAddr>> {
    let addresses = target.bootstrap.split(',').map(str::parse);
    addresses
        .collect::<Result<_, _>>()
        .with_context(|| format!("{} are no addresses", target.bootstrap))
}

/// Injects faults for the run's duration, then heals the cluster.
fn play(
    cluster: &mut Cluster,
    view: &TopicView,
    game: Game,
    mover: Option<&Mover<'_>>,
    store: Option<&FaultyStore>,
    recorder: &Recorder,
    happened: &mut Happened,
) -> anyhow::Result<()> {
    let Game {
        deck,
        seed,
        shape,
        duration,
    } = game;
    let replicas = if mover.is_some() {
        moving::FEWEST
    } else {
        shape.brokers
    };
    let mut injector = Injector::new(view, replicas, recorder);
    let end = Instant::now() + duration;
    store.inspect(|store| store.begin_faults());
    for episode in Schedule::new(deck, shape, seed) {
        std::thread::sleep(Duration::from_millis(episode.quiet_ms));
        if Instant::now() >= end {
            break;
        }
        recorder.log_message(&format!(
            "{} ({} acknowledged so far)",
            episode.fault,
            recorder.acknowledged()
        ));
        *happened.faults.entry(episode.fault.kind()).or_default() += 1;
        if let Err(error) = injector.inject(cluster, &episode.fault) {
            recorder.log_message(&format!("FAILURE: {error:#}"));
            happened.failures.push(format!("{}: {error:#}", episode.fault));
        }
        for fallen in cluster.fallen() {
            recorder.log_message(&format!("FAILURE: {fallen}"));
            happened.failures.push(fallen);
        }
        cluster.start_all()?;
    }
    happened.done = injector.done();
    happened.late_calls = cluster.late_calls();
    recorder.log_message("healing");
    happened.store_faults = store.map_or(0, FaultyStore::end_faults);
    cluster.start_all()?;
    let healed = Instant::now();
    if let Err(error) = cluster.wait_ready() {
        happened.failures.push(format!("after healing: {error:#}"));
    }
    if let Some(Err(error)) = mover.map(Mover::finish) {
        happened.failures.push(format!("after healing: {error:#}"));
    }
    let ready = Instant::now();
    let resumed = || {
        [
            (Topic::Values, shape.partitions),
            (Topic::Keys, compacted::PARTITIONS),
            (Topic::Transactions, transactions::PARTITIONS),
        ]
        .into_iter()
        .all(|(topic, partitions)| recorder.all_acknowledged_since(topic, partitions, healed))
    };
    while !resumed() {
        if ready.elapsed() > WRITES_RESUME {
            happened.failures.push(format!(
                "{} s after healing not every partition acknowledges: {:?}",
                WRITES_RESUME.as_secs(),
                view.partitions()
            ));
            break;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    if let Err(error) = view.wait_in_sync(shape.brokers, IN_SYNC_AGAIN) {
        happened.failures.push(format!("after healing: {error:#}"));
    }
    Ok(())
}

fn join(threads: Vec<std::thread::ScopedJoinHandle<'_, anyhow::Result<()>>>) -> anyhow::Result<()> {
    for thread in threads {
        match thread.join() {
            Ok(ended) => ended.context("a client")?,
            Err(_) => bail!("a client panicked"),
        }
    }
    Ok(())
}
