//! A run with tiered topics, which have tables too. The store is a folder on a machine of its own, with its own faults.

use std::{collections::BTreeMap, fs, path::PathBuf, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::{Instant, sleep};

use crate::{
    clients::{Extent, Probe, Topic, TopicKind, Workload},
    cluster::{Cluster, Layout},
    durability,
    episodes::shuffled_brokers,
    faults::random_duration,
    os::{DiskId, Kernel, Outage, kernel},
    recovery, report, scenario,
    tables::Tables,
};

const STORE: &str = "/store/tier";
/// The bytes per second of the link to the store, in the runs in which it has a limit.
const LINKS: [Option<u64>; 4] = [None, Some(1_250_000), None, Some(12_500_000)];
const TIERED: (&str, &str) = ("remote.storage.enable", "true");

pub(crate) const SETTINGS: &[(&str, &[&str])] = &[
    ("ottla.tier.url", &[STORE]),
    ("ottla.tier.cache.bytes", &["16777216"]),
    ("ottla.tier.upload.interval.ms", &["1000", "5000"]),
    ("ottla.tier.delete.delay.ms", &["1000", "10000"]),
    ("ottla.tier.reboot.delete.delay.ms", &["1000", "30000"]),
    ("remote.log.manager.task.interval.ms", &["1000", "3000"]),
    ("log.local.retention.ms", &["1000", "4000", "10000"]),
];

/// The store as the loss of the whole cluster would have left it at one moment.
struct Snapshot {
    files: Vec<(PathBuf, Vec<u8>)>,
    /// The tiered ends that `ottla tier status` had shown before.
    uploaded: BTreeMap<String, i64>,
}

/// Adds the store's disk. Brokers need it to start.
pub(crate) fn add_store(seed: u64) -> DiskId {
    let machine = kernel(Kernel::add_machine);
    let disk = kernel(|kernel| kernel.add_disk(machine, "store"));
    if let Some(bytes_per_second) = LINKS[(seed / 10) as usize % LINKS.len()] {
        kernel(|kernel| {
            kernel.set_disk_throughput(machine, bytes_per_second);
            kernel.disk(disk).is_remote = true;
        });
    }
    fs::create_dir(STORE).expect("the driver's disk operations succeed");
    kernel(|kernel| kernel.disk(disk).sync_all());
    disk
}

pub(crate) async fn exercise(cluster: &Cluster, store: DiskId, settings: &str, rng: &mut StdRng) {
    durability::watch_store(store);
    let mut workload = Workload::choose(rng);
    let mut tables = Tables::choose(cluster, &mut workload, rng);
    let topics = workload.topics().to_vec();
    let (restores, loses_cluster) =
        [(false, false), (true, false), (true, true), (true, true)][rng.random_range(0..4)];
    let late = (!loses_cluster && rng.random_bool(0.4)).then(|| rng.random_range(0..topics.len()));
    for (index, topic) in workload.topics_mut().iter_mut().enumerate() {
        if late != Some(index) {
            topic.configs.push((TIERED.0.to_owned(), TIERED.1.to_owned()));
        }
    }
    let (mut own, mut snapshot) = (StdRng::seed_from_u64(rng.random()), None);
    let work = scenario::exercise(cluster, workload, 1, rng, async |period| {
        let (end, delay) = (Instant::now() + period, period.mul_f64(own.random()));
        let operate = async {
            sleep(delay).await;
            if let Some(index) = late {
                let line = format!(
                    "configs alter --topic {} --set {}={}",
                    topics[index].name, TIERED.0, TIERED.1
                );
                cluster.insist("command-fails", &line, recovery::TIMEOUT).await;
            }
            if loses_cluster {
                snapshot = Some(Snapshot::take(cluster, &topics).await);
            }
        };
        let disturb = async {
            // A compacted object, and one in a snapshot, has no other copy, so it is not damaged.
            let listing = cluster.command("topics list").await.unwrap_or_default();
            let ids: Vec<_> = (topics
                .iter()
                .filter(|topic| topic.kind != TopicKind::Compacted && !loses_cluster))
            .filter_map(|topic| {
                listing
                    .split_whitespace()
                    .skip_while(|&word| word != topic.name)
                    .nth(1)
            })
            .collect();
            while Instant::now() < end {
                sleep(random_duration(&mut own) * 2).await;
                disturb_store(store, &ids, &mut own).await;
            }
        };
        tokio::join!(operate, disturb);
    });
    let history = tables.watch(work).await;

    tables.check(&history).await;
    expect_uploads(cluster, &topics).await;
    cluster
        .insist("backup-damaged", "tier verify", recovery::TIMEOUT)
        .await;
    if !restores {
        return return_during_store_outage(cluster, store, rng).await;
    }
    // The next cut and the next backup of the offsets cover everything.
    sleep(Duration::from_secs(10)).await;
    let history = history.with_positions().await;
    let _holds: Vec<_> = cluster.nodes.iter().map(|node| node.hold()).collect();
    let outage = Outage::PowerLoss(cluster.nodes.iter().map(|node| node.machine).collect());
    kernel(|kernel| kernel.cause(&outage));
    durability::forget_records();
    let extent = snapshot.map_or(Extent::Everything, Snapshot::put_back);
    let restored = Cluster::format("restored-", Layout::SMALLEST, settings, rng).await;
    durability::watch(&restored);
    restored
        .run(async {
            restored
                .insist("restore-fails", "tier restore", recovery::TIMEOUT)
                .await;
            report::count("restores", 1);
            let history = history
                .check_copy(&restored.bootstrap_servers(), &extent, rng)
                .await;
            restored
                .insist("command-fails", "tier adopt --all --yes", recovery::TIMEOUT)
                .await;
            let history = history.resume(rng).await;
            tables.check_restored(&restored, &topics, &history).await;
            expect_uploads(&restored, &topics).await;
            restored
                .insist("backup-damaged", "tier verify", recovery::TIMEOUT)
                .await;
        })
        .await;
}

/// A follower returns behind its leader's local log while the store fails. It keeps its records until the store is back.
async fn return_during_store_outage(cluster: &Cluster, store: DiskId, rng: &mut StdRng) {
    let replicas @ [leader, _, follower] = shuffled_brokers(rng);
    let mut probe = Probe::new(cluster, rng);
    probe
        .create(
            &replicas,
            &[TIERED, ("local.retention.ms", "1000"), ("segment.ms", "1000")],
        )
        .await;
    probe.write(leader, -1, 100).await;
    let is_down = cluster.broker(follower).kill(rng);
    probe.write(leader, -1, 100).await;
    sleep(Duration::from_secs(20)).await;
    kernel(|kernel| kernel.disk(store).faults.error_rate = 1.0);
    drop(is_down);
    sleep(Duration::from_secs(30)).await;
    kernel(|kernel| kernel.disk(store).faults.error_rate = 0.0);
    recovery::expect_healthy(cluster).await;
    recovery::expect_no_strays(cluster).await;
}

/// Causes one fault of the store. Only the uploads of the topics with these ids may be damaged.
pub(crate) async fn disturb_store(store: DiskId, topic_ids: &[&str], rng: &mut StdRng) {
    let duration = random_duration(rng);
    let kind = rng
        .random_range(0..if topic_ids.is_empty() { 3 } else { 5 })
        .min(3);
    let name = ["StoreErrors", "HungStore", "SlowStore", "DamagedUpload"][kind];
    tracing::warn!(?duration, "{name}");
    kernel(|kernel| {
        let now = kernel.now();
        let faults = &mut kernel.disk(store).faults;
        match kind {
            0 => faults.error_rate = [0.02, 0.3, 1.0][rng.random_range(0..3)],
            1 => faults.hung_until = now + duration,
            _ => faults.delay = Duration::from_millis(rng.random_range(100..1000)),
        }
    });
    let has_happened = kind < 3 || damage_upload(topic_ids, rng).await;
    report::count(name, has_happened.into());
    sleep(duration).await;
    kernel(|kernel| {
        let faults = &mut kernel.disk(store).faults;
        (faults.error_rate, faults.delay) = (0.0, Duration::ZERO);
    });
}

/// Cuts a segment that no manifest lists yet, so that its records are still on the brokers.
async fn damage_upload(topic_ids: &[&str], rng: &mut StdRng) -> bool {
    // The names of a partition's objects begin with the sequence number of their first manifest.
    let sequence = |path: &PathBuf| Some(path.file_name()?.to_str()?.split('-').next()?.to_owned());
    for _ in 0..30 {
        sleep(Duration::from_millis(100)).await;
        let mut paths = objects(STORE.into());
        paths.retain(|path| topic_ids.iter().any(|id| path.to_string_lossy().contains(id)));
        let of_kind = |kind| {
            paths
                .iter()
                .filter(move |path| path.extension().is_some_and(|other| other == kind))
        };
        for segment in of_kind("segment") {
            if !of_kind("manifest")
                .any(|other| other.parent() == segment.parent() && sequence(other) >= sequence(segment))
            {
                tracing::warn!("{} is cut", segment.display());
                let file = fs::File::options().write(true).open(segment);
                let cut =
                    file.and_then(|file| file.set_len(rng.random_range(0..file.metadata()?.len().max(1))));
                return cut.is_ok();
            }
        }
    }
    false
}

fn objects(path: PathBuf) -> Vec<PathBuf> {
    match fs::read_dir(&path) {
        Ok(entries) => entries
            .flatten()
            .flat_map(|entry| objects(entry.path()))
            .collect(),
        Err(_) => vec![path],
    }
}

/// The tiered end and the log end of each partition that `ottla tier status` shows now, by name.
async fn status(cluster: &Cluster, topics: &[Topic]) -> BTreeMap<String, (i64, i64)> {
    let mut ends = BTreeMap::new();
    for Topic { name, .. } in topics {
        let output = cluster
            .command(&format!("tier status {name} --output json"))
            .await;
        let rows: Vec<serde_json::Value> = output
            .ok()
            .and_then(|text| serde_json::from_str(&text).ok())
            .unwrap_or_default();
        for row in rows {
            let offsets = row["tiered_end"]
                .as_i64()
                .max(row["start"].as_i64())
                .zip(row["end"].as_i64());
            ends.extend(offsets.map(|offsets| (format!("{name}-{}", row["partition"]), offsets)));
        }
    }
    ends
}

async fn expect_uploads(cluster: &Cluster, topics: &[Topic]) {
    let deadline = Instant::now() + recovery::TIMEOUT;
    let partitions: i32 = topics.iter().map(|topic| topic.partitions).sum();
    loop {
        let ends = status(cluster, topics).await;
        if ends.values().filter(|(tiered, end)| tiered == end).count() == partitions as usize {
            return;
        }
        if Instant::now() > deadline {
            report::fail(
                "uploads-stall",
                format_args!("the tiered ends and log ends are {ends:?}"),
            );
        }
        sleep(Duration::from_secs(2)).await;
    }
}

impl Snapshot {
    async fn take(cluster: &Cluster, topics: &[Topic]) -> Self {
        cluster
            .insist("no-backup", "tier verify --quick", 2 * recovery::TIMEOUT)
            .await;
        // A backup may still have the records that DeleteRecords has removed, and nothing after them.
        let kept = topics
            .iter()
            .filter(|topic| topic.kind != TopicKind::Trimmed)
            .cloned()
            .collect::<Vec<_>>();
        let uploaded = status(cluster, &kept)
            .await
            .into_iter()
            .map(|(name, ends)| (name, ends.0))
            .collect();
        tracing::warn!(?uploaded, "a snapshot of the store is taken");
        let read = |path: PathBuf| fs::read(&path).ok().map(|bytes| (path, bytes));
        let files = objects(STORE.into()).into_iter().filter_map(read).collect();
        Self { files, uploaded }
    }

    fn put_back(self) -> Extent {
        let write = |(path, bytes): &(PathBuf, Vec<u8>)| {
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            fs::write(path, bytes)
        };
        fs::remove_dir_all(STORE)
            .and_then(|()| self.files.iter().try_for_each(write))
            .expect("the driver's disk operations succeed");
        Extent::Backup(self.uploaded)
    }
}
