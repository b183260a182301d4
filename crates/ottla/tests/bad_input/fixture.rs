//! The test fixture: a node, a healthy client, and the checks that run after each case.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError, Weak},
    thread,
    time::{Duration, Instant},
};

use super::{
    ground::{Topic, topic},
    healthy::Healthy,
};
use harness::{Client, DevNode};

/// The limit for a node's peak resident memory, in bytes. An idle node has about 60 MiB. No case may allocate 100 MiB
/// per connection, or a bomb's decompressed size.
const PEAK: u64 = 600 << 20;
const MIB: u64 = 1 << 20;
/// The timeout for a transient condition to clear, allowing for a busy machine.
const SETTLED: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A node under test, with a healthy client that uses it throughout.
pub(crate) struct BadInputFixture {
    healthy: Healthy,
    pub(crate) node: DevNode,
}

impl BadInputFixture {
    /// The fixture that tests without special settings share. It lives as long as one of them holds it.
    pub(crate) fn shared() -> Arc<Self> {
        static SCENE: Mutex<Weak<BadInputFixture>> = Mutex::new(Weak::new());
        let mut fixture = SCENE.lock().unwrap_or_else(PoisonError::into_inner);
        fixture.upgrade().unwrap_or_else(|| {
            let started = Arc::new(Self::start(&[]));
            *fixture = Arc::downgrade(&started);
            started
        })
    }

    /// Starts a separate fixture whose node has these settings.
    pub(crate) fn start(settings: &[&str]) -> Self {
        Self::with_client_that_rests(settings, Duration::MAX)
    }

    /// Starts a separate fixture whose node has this idle timeout for connections.
    pub(crate) fn impatient(idle: Duration) -> Self {
        let setting = format!("connections.max.idle.ms={}", idle.as_millis());
        Self::with_client_that_rests(&[&setting], idle / 5)
    }

    fn with_client_that_rests(settings: &[&str], rested: Duration) -> Self {
        let node = DevNode::start(settings);
        let topic = topic(&node, "healthy");
        let healthy = Healthy::start(node.address(), topic, rested);
        healthy.expect_progress("before anything bad");
        Self { healthy, node }
    }

    /// Creates a topic. Each test must use its own name.
    pub(crate) fn topic(&self, name: &str) -> Topic {
        topic(&self.node, name)
    }

    pub(crate) fn client(&self) -> Client {
        self.node.client()
    }

    /// The node's current resident memory in MiB.
    pub(crate) fn resident_mib(&self) -> u64 {
        self.node.resident_memory().unwrap_or(0) / MIB
    }

    /// Waits until resident memory is at most `at_most` MiB above `before`. Freed memory is returned to the system
    /// after a delay.
    pub(crate) fn expect_given_back(&self, before: u64, at_most: u64, what: &str) {
        let deadline = Instant::now() + SETTLED;
        loop {
            let grown = self.resident_mib().saturating_sub(before);
            if grown <= at_most {
                return;
            }
            assert!(Instant::now() < deadline, "{what}: {grown} MiB are held");
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// The CPU time that the node has used.
    pub(crate) fn cpu_time(&self) -> Duration {
        self.node.cpu_time().unwrap_or_default()
    }

    /// Checks that the node is still healthy after a test case. `response` describes the response that the case got.
    pub(crate) fn after(&self, row: &str, response: &str) {
        let deadline = Instant::now() + SETTLED;
        loop {
            // If a test has used all connection slots, they are released after a short delay.
            let alive = self.node.http_get("/livez").unwrap_or_default();
            if alive.starts_with("HTTP/1.1 200") {
                break;
            }
            let log = self.node.log();
            assert!(
                Instant::now() < deadline,
                "{row}: the node is gone: {alive}\n{log}"
            );
            thread::sleep(POLL_INTERVAL);
        }
        let slowest = self.healthy.expect_progress(row);
        let peak = self.node.peak_memory().unwrap_or(0);
        assert!(peak < PEAK, "{row}: {} MiB were resident", peak / MIB);
        println!(
            "{row} | {response} | {} MiB, peak {} | {:.0} ms",
            self.resident_mib(),
            peak / MIB,
            slowest.as_secs_f64() * 1000.0
        );
    }

    /// Every directory under the node's data directory, as relative paths.
    pub(crate) fn directories(&self) -> BTreeSet<PathBuf> {
        let data = self.node.data();
        let root = data.parent().unwrap();
        let mut found = BTreeSet::new();
        collect(root, root, &mut found);
        found
    }
}

fn collect(root: &Path, dir: &Path, found: &mut BTreeSet<PathBuf>) {
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            found.insert(entry.path().strip_prefix(root).unwrap().to_owned());
            collect(root, &entry.path(), found);
        }
    }
}
