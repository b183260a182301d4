//! Iceberg tables for the workload's topics. The brokers' own writers keep them, and the checks read their files from outside.

mod episodes;
mod files;
mod table;

use std::time::Duration;

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IteratorRandom};
use tokio::time::{Instant, sleep};

use self::table::{Table, describe};
use crate::{
    clients::{History, LogEnds, Topic, TopicKind, Workload},
    cluster::Cluster,
    episodes::command,
    faults::{self, random_duration},
    os::DiskId,
    scenario, tiering,
};

const MODE: (&str, &str) = ("ottla.iceberg.mode", "key_value");
const LATEST_ROWS: (&str, &str) = ("ottla.iceberg.rows", "latest");
const TARGET_LAG: &str = "ottla.iceberg.target.lag.ms";
/// Just below the shortest `ottla.tier.delete.delay.ms`.
const SCAN_TIME: Duration = Duration::from_millis(950);

/// A run with tables and without tiered topics.
pub(crate) async fn exercise(cluster: &Cluster, store: DiskId, rng: &mut StdRng) {
    episodes::exercise(cluster, store, rng).await;
    let mut workload = Workload::choose(rng).with_retention(rng);
    let mut tables = Tables::choose(cluster, &mut workload, rng);
    let (rounds, mut own) = (rng.random_range(1..=2), StdRng::seed_from_u64(rng.random()));
    let work = scenario::exercise(cluster, workload, rounds, rng, async |period| {
        let end = Instant::now() + period;
        while Instant::now() < end {
            sleep(random_duration(&mut own) * 3).await;
            tiering::disturb_store(store, &[], &mut own).await;
        }
    });
    let history = tables.watch(work).await;
    tables.check(&history).await;
    for table in &mut tables.all {
        table.expect_tidy(cluster.broker(1)).await;
    }
}

/// The tables of one cluster.
pub(crate) struct Tables<'a> {
    cluster: &'a Cluster,
    all: Vec<Table>,
    /// The topic that gets its table only when it has records.
    late: Option<String>,
    rng: StdRng,
}

impl<'a> Tables<'a> {
    fn new(cluster: &'a Cluster, topics: &[Topic], rng: &mut StdRng) -> Self {
        let table = |topic: &Topic| {
            let mut table = Table::new(&topic.name);
            table.may_be_truncated = topic.kind == TopicKind::PageCache;
            table.may_lack_records = topic.kind == TopicKind::Trimmed;
            table.keeps_latest_rows = topic.configs.iter().any(|(key, _)| key == LATEST_ROWS.0);
            table
        };
        Self {
            cluster,
            all: topics.iter().map(table).collect(),
            late: None,
            rng: StdRng::seed_from_u64(rng.random()),
        }
    }

    /// Gives each topic a table. One commits so often that its files are merged and its snapshots expire within a run.
    pub(crate) fn choose(cluster: &'a Cluster, workload: &mut Workload, rng: &mut StdRng) -> Self {
        let mut tables = Self::new(cluster, workload.topics(), rng);
        let late = workload
            .topics()
            .iter()
            .choose(rng)
            .filter(|_| rng.random_bool(0.4));
        tables.late = late.map(|topic| topic.name.clone());
        for (index, topic) in workload.topics_mut().iter_mut().enumerate() {
            let lags = if index == 0 { [50, 200] } else { [1_000, 4_000] };
            let lag = lags[rng.random_range(0..2)];
            topic.configs.push((TARGET_LAG.to_owned(), lag.to_string()));
            topic.configs.push((
                "ottla.iceberg.snapshot.lifetime.ms".to_owned(),
                "20000".to_owned(),
            ));
            if matches!(topic.kind, TopicKind::Plain | TopicKind::Compacted) && tables.rng.random() {
                topic
                    .configs
                    .push((LATEST_ROWS.0.to_owned(), LATEST_ROWS.1.to_owned()));
                tables.all[index].keeps_latest_rows = true;
            }
            if tables.late.as_ref() == Some(&topic.name) {
                tables.all[index].may_lack_records = true;
            } else {
                topic.configs.push((MODE.0.to_owned(), MODE.1.to_owned()));
            }
        }
        tables
    }

    /// Gives a table of all records to each topic from which only compaction removes records.
    pub(crate) fn of_primary(cluster: &'a Cluster, workload: &mut Workload, rng: &mut StdRng) -> Self {
        let mut chosen = Vec::new();
        for topic in workload.topics_mut() {
            if matches!(topic.kind, TopicKind::Plain | TopicKind::Compacted) {
                let lag = ["1000", "4000"][rng.random_range(0..2)];
                let keys = [MODE, (TARGET_LAG, lag)];
                topic
                    .configs
                    .extend(keys.map(|(key, value)| (key.to_owned(), value.to_owned())));
                chosen.push(topic.clone());
            }
        }
        Self::new(cluster, &chosen, rng)
    }

    /// Waits until each table of an old primary has the new primary's records. No record may have become a row twice.
    pub(crate) async fn check_failed_back(&mut self, history: &History, failover: &LogEnds) {
        for table in &mut self.all {
            (table.may_be_truncated, table.may_lack_records) = (true, true);
            let compare =
                |rows: &[_], table: &Table| history.compare_failed_back_table(&table.topic, rows, failover);
            table.expect_rows(self.cluster.broker(1), compare).await;
        }
    }

    /// Checks that restored topics get new tables with the restored records. A restore leaves out the mode.
    pub(crate) async fn check_restored(&mut self, restored: &Cluster, topics: &[Topic], history: &History) {
        for topic in topics {
            enable(restored, &topic.name).await;
        }
        let mut tables = Tables::new(restored, topics, &mut self.rng);
        for table in &mut tables.all {
            table.may_lack_records = true;
        }
        tables.check(history).await;
    }

    /// Scans the tables about once a second, until `work` is done.
    pub(crate) async fn watch(&mut self, work: impl Future<Output = History>) -> History {
        let (cluster, delay) = (
            self.cluster,
            Duration::from_millis(self.rng.random_range(8_000..20_000)),
        );
        let enable_late = async {
            if let Some(topic) = &self.late {
                sleep(delay).await;
                enable(cluster, topic).await;
            }
        };
        let scan = async {
            loop {
                let broker = cluster
                    .brokers()
                    .choose(&mut self.rng)
                    .expect("there are brokers");
                let (statuses, mut current) = (describe(broker, "").await, Vec::new());
                for table in &mut self.all {
                    let status = statuses.iter().find(|status| status.topic == table.topic);
                    if status.is_some_and(|status| table.observe(status)) {
                        current.push(&*table);
                    }
                }
                sleep(SCAN_TIME).await;
                current.into_iter().for_each(Table::expect_files);
            }
        };
        tokio::select! {
            (history, ()) = async { tokio::join!(Box::pin(work), enable_late) } => history,
            never = scan => never,
        }
    }

    /// Waits until each table has exactly the records that a `read_committed` consumer has got.
    pub(crate) async fn check(&mut self, history: &History) {
        for table in &mut self.all {
            let topic = table.topic.clone();
            table
                .expect_rows(self.cluster.broker(1), |rows, table| {
                    if table.keeps_latest_rows {
                        let has_excuse = table.may_lack_records || faults::has_filled_disk();
                        history.compare_latest_rows(&topic, rows, table.may_miss_tombstones && has_excuse)
                    } else {
                        history.compare_table(&topic, rows, &table.differences, !table.may_lack_records)
                    }
                })
                .await;
        }
    }
}

async fn enable(cluster: &Cluster, topic: &str) {
    let line = format!("configs alter --topic {topic} --set {}={}", MODE.0, MODE.1);
    command(cluster, &line).await;
}
