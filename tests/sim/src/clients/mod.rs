//! The simulator's Kafka clients, and the checks of what they see.
//!
//! All clients report to one [`Ledger`], which ends the run at the first observation that contradicts an earlier one. After
//! the faults, [`Clients::finish`] reads every replica and gives the history to `chaos-checker`.

mod client;
mod consumer;
mod copies;
mod final_read;
mod group;
mod heavy;
mod isr;
mod ledger;
mod offsets;
mod probe;
mod producer;
mod records;
mod replay;
mod retention;
mod rows;
mod share;
mod transactions;
mod workload;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};

use self::client::{Client, Shared};
pub(crate) use self::copies::{Extent, History, LogEnds};
pub(crate) use self::heavy::HeavyLoad;
use self::ledger::Ledger;
pub(crate) use self::probe::{Placement, Probe};
pub(crate) use self::rows::Row;
pub(crate) use self::share::SHARE_GROUP;
use self::workload::Role;
pub(crate) use self::workload::{Topic, TopicKind, Workload};
use crate::environment::scaled;
use crate::report::{self, fail};

/// The broker settings that the clients rely on. The first lets them read from followers, and the others shorten timers.
pub(crate) const NODE_SETTINGS: &[(&str, &str)] = &[
    (
        "replica.selector.class",
        "org.apache.kafka.common.replica.RackAwareReplicaSelector",
    ),
    ("offsets.topic.num.partitions", "2"),
    ("transaction.state.log.num.partitions", "2"),
    (
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        "1000",
    ),
    ("log.cleaner.backoff.ms", "1000"),
    ("log.cleaner.dedupe.buffer.size", "2097152"),
    ("log.retention.check.interval.ms", "2000"),
    ("group.initial.rebalance.delay.ms", "200"),
    ("group.consumer.min.heartbeat.interval.ms", "1000"),
    ("group.consumer.heartbeat.interval.ms", "1000"),
    ("group.consumer.min.session.timeout.ms", "6000"),
    ("group.share.min.record.lock.duration.ms", "3000"),
];

/// The broker settings that limit how long a client may take, in milliseconds. They grow in a slow environment.
pub(crate) const NODE_TIMEOUTS: &[(&str, u64)] = &[
    ("group.consumer.session.timeout.ms", 6_000),
    ("group.share.record.lock.duration.ms", 3_000),
];

/// How long the clients may take to finish in a healthy cluster. The final read may take as long again.
fn progress_timeout() -> Duration {
    scaled(Duration::from_secs(60))
}

/// The running clients.
pub(crate) struct Clients {
    shared: Arc<Shared>,
    tasks: Vec<(String, JoinHandle<()>)>,
    reader: Client,
    workload: Workload,
}

impl Clients {
    /// Spawns the workload's clients on the current runtime. Its topics must exist.
    pub(crate) fn start(bootstrap: &[String], workload: &Workload, rng: &mut StdRng) -> Self {
        let shared = Arc::new(Shared::new(bootstrap, workload.topics()));
        Self::spawn(shared, workload, |_| true, rng)
    }

    fn spawn(shared: Arc<Shared>, workload: &Workload, runs: fn(&Role) -> bool, rng: &mut StdRng) -> Self {
        let mut connect = |name: &str| Client::new(name, &shared, StdRng::seed_from_u64(rng.random()));
        let mut tasks = Vec::new();
        for (process, (name, role)) in (0..).zip(workload.names()).filter(|(_, (_, role))| runs(role)) {
            let client = connect(&name);
            let task = match role {
                Role::Producer(topic, mode) => producer::run(client, process, topic, mode).boxed(),
                Role::Transactions(protocol) => transactions::run(client, process, protocol).boxed(),
                Role::Copier(protocol) => transactions::copy(client, process, protocol).boxed(),
                Role::Consumer(isolation) => consumer::run(client, isolation).boxed(),
                Role::Member(protocol) => group::run(client, protocol).boxed(),
                Role::IsrWatcher => isr::watch(client).boxed(),
                Role::Trimmer => offsets::trim(client).boxed(),
                Role::ShareConsumer => share::run(client).boxed(),
            };
            tasks.push((name, tokio::spawn(task)));
        }
        let reader = connect("final-read");
        Self {
            shared,
            tasks,
            reader,
            workload: workload.clone(),
        }
    }

    /// Waits until every client has made progress once more, reads all replicas, and checks the history. The cluster must
    /// be healthy.
    pub(crate) async fn finish(self) -> History {
        self.shared.ledger().stopping = true;
        let deadline = Instant::now() + progress_timeout();
        for (name, task) in self.tasks {
            match timeout_at(deadline, task).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => fail("client-panic", format!("{name}: {error}")),
                Err(_) => fail_without_progress(&name, &self.shared.ledger()),
            }
        }
        let mut reader = self.reader;
        let Ok(contents) = timeout(progress_timeout(), final_read::read_all(&mut reader)).await else {
            fail_without_progress(&reader.name, &reader.ledger());
        };
        final_read::check(&mut reader.ledger(), &contents);
        for (name, count) in std::mem::take(&mut reader.ledger().counts) {
            report::count(name, count);
        }
        History {
            reader,
            contents,
            workload: self.workload,
            positions: copies::Positions::new(),
        }
    }
}

fn fail_without_progress(name: &str, ledger: &Ledger) -> ! {
    let last = ledger.last_errors.get(name).map_or("none", String::as_str);
    fail(
        "no-progress",
        format!(
            "{name} did not finish in {:?}; its last error: {last}",
            progress_timeout()
        ),
    )
}
