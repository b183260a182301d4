//! A well-behaved client that produces and consumes continuously during the tests, and must never see an error.

use std::{
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use bytes::Bytes;

use super::{
    ground::{Topic, produce},
    reads::fetch_from,
};
use harness::{Client, batch, records_of};

/// The pause between rounds. It is short enough to notice any disruption, without using a whole CPU.
const BREATH: Duration = Duration::from_millis(3);
/// The timeout for the healthy client's requests, allowing for a busy machine.
const UNDISTURBED: Duration = Duration::from_secs(45);

/// What the client has done so far.
#[derive(Debug, Default)]
struct Progress {
    rounds: AtomicU64,
    slowest_us: AtomicU64,
    stop: AtomicBool,
}

/// The healthy client, which runs on its own thread.
pub(crate) struct Healthy {
    progress: Arc<Progress>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Healthy {
    /// Starts the client. It reconnects if it was itself idle for `rested`, because the server may have closed its
    /// connection.
    pub(crate) fn start(address: SocketAddr, topic: Topic, rested: Duration) -> Self {
        let progress = Arc::<Progress>::default();
        let shared = Arc::clone(&progress);
        let thread = thread::spawn(move || run(address, &topic, rested, &shared));
        Self {
            progress,
            thread: Mutex::new(Some(thread)),
        }
    }

    /// Waits until two more rounds have succeeded, so that one of them began after this call. Returns the duration of
    /// the slowest round since the previous call.
    pub(crate) fn expect_progress(&self, what: &str) -> Duration {
        let from = self.progress.rounds.load(Ordering::SeqCst);
        let deadline = Instant::now() + 2 * UNDISTURBED;
        while self.progress.rounds.load(Ordering::SeqCst) < from + 2 {
            let ended = self
                .thread
                .lock()
                .unwrap()
                .as_ref()
                .is_none_or(JoinHandle::is_finished);
            assert!(!ended, "{what}: the healthy client beside it failed");
            assert!(
                Instant::now() < deadline,
                "{what}: the healthy client beside it hangs"
            );
            thread::park_timeout(BREATH);
        }
        let slowest = Duration::from_micros(self.progress.slowest_us.swap(0, Ordering::SeqCst));
        assert!(
            slowest < UNDISTURBED,
            "{what}: a healthy client waited {slowest:?}"
        );
        slowest
    }
}

impl Drop for Healthy {
    fn drop(&mut self) {
        self.progress.stop.store(true, Ordering::SeqCst);
        if let Some(thread) = self.thread.lock().unwrap().take() {
            // `expect_progress` has already reported any failure.
            let _ = thread.join();
        }
    }
}

/// Repeatedly writes a record with acks=all and reads it back, over one connection.
fn run(address: SocketAddr, topic: &Topic, rested: Duration, progress: &Progress) {
    let mut client = Client::connect(address);
    let mut last = Instant::now();
    while !progress.stop.load(Ordering::SeqCst) {
        let began = Instant::now();
        if last.elapsed() > rested {
            client = Client::connect(address);
        }
        let value = progress.rounds.load(Ordering::SeqCst).to_be_bytes();
        let sent: Bytes = batch(&[&value]);
        let offset = produce(&mut client, topic, sent.clone());
        let response = fetch_from(&mut client, topic, offset);
        assert_eq!(response.error_code, 0);
        let records = records_of(&response.records.unwrap());
        assert_eq!(records.len(), 1, "what was just written, and nothing else");
        assert_eq!(records[0].0.base_offset.get(), offset);
        assert_eq!(records[0].1[16..], sent[16..], "the very bytes");
        let took = u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX);
        progress.slowest_us.fetch_max(took, Ordering::SeqCst);
        progress.rounds.fetch_add(1, Ordering::SeqCst);
        last = Instant::now();
        thread::park_timeout(BREATH);
    }
}
