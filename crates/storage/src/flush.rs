//! The flusher, which makes appends durable so that many of them share one fdatasync.
//!
//! Small appends to several logs of a directory share a [group commit](group_commit) to its [journal](crate::journal).
//! All other requests get a direct flush of the log's own files, on one of a few threads. Requests that arrive while a
//! log is being flushed are collected, and the next flush completes all of them. A log has at most one direct flush
//! running and one queued, regardless of the number of requests. The same threads write full buffers to their
//! segments, so that those writes do not delay the next group commit.

mod direct_syncs;
mod group_commit;
mod pacing;
mod write_policy;

use std::{
    collections::{HashMap, VecDeque},
    fmt, io,
    sync::{Arc, LazyLock},
    thread::{self, JoinHandle},
    time::Instant,
};

use parking_lot::{Condvar, Mutex};
use protocol::Offset;

use self::group_commit::GroupCommitQueue;
use crate::journal::{Journal, PerLog};
use crate::{error::StorageError, log::Log, metric_names};

static FLUSH_REQUESTS: LazyLock<metrics::Counter> =
    LazyLock::new(|| metrics::counter!(metric_names::FLUSH_REQUESTS_TOTAL));
pub(crate) static FLUSHES: LazyLock<metrics::Counter> =
    LazyLock::new(|| metrics::counter!(metric_names::FLUSHES_TOTAL));
pub(crate) static FLUSH_SECONDS: LazyLock<metrics::Histogram> =
    LazyLock::new(|| metrics::histogram!(metric_names::FLUSH_SECONDS));

/// A listener that is notified when a flush that began after its request has finished.
pub trait FlushListener: Send + Sync {
    /// Receives the offset below which the log is now durable. After a truncation, it may be lower than what was
    /// appended. This runs on the flushing thread with no lock held, and must be quick because other logs are waiting.
    fn flushed(&self, result: Result<Offset, FlushFailed>);
}

/// A listener for flushes that have no waiter. A log records its own flush failure.
#[derive(Debug)]
pub(crate) struct NoopFlushListener;

impl FlushListener for NoopFlushListener {
    fn flushed(&self, result: Result<Offset, FlushFailed>) {
        if let Err(error) = result {
            tracing::debug!(?error, "a background flush failed");
        }
    }
}

/// One log to flush and the listener to notify.
pub struct FlushRequest {
    /// The log to flush.
    pub log: Arc<Log>,
    /// Notified when the flush has finished.
    pub listener: Arc<dyn FlushListener>,
}

impl fmt::Debug for FlushRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FlushRequest").finish_non_exhaustive()
    }
}

/// Why a flush made nothing durable.
#[derive(Clone, Debug, thiserror::Error)]
pub enum FlushFailed {
    /// The log could not be flushed. [`StorageError::Failed`] is permanent.
    #[error(transparent)]
    Storage(#[from] Arc<StorageError>),
    /// The flusher was shut down.
    #[error("the log flusher is shut down")]
    ShutDown,
}

/// Threads that flush logs on request.
pub struct Flusher {
    shared: Arc<FlusherInner>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    group_threads: Mutex<Vec<JoinHandle<()>>>,
}

struct FlusherInner {
    state: Mutex<FlusherState>,
    wake: Condvar,
    /// One queue for each log directory.
    groups: Vec<GroupCommitQueue>,
    group_scope: Mutex<fn(&mut dyn FnMut())>,
}

#[derive(Default)]
struct FlusherState {
    /// The serial numbers of the logs with a flush to begin, in the order of their requests.
    queue: VecDeque<usize>,
    /// The logs that are in `queue` or are being flushed.
    logs: HashMap<usize, FlushJob>,
    shut_down: bool,
}

/// A flush to run and its listeners. Without listeners, it only writes the log's buffer.
struct FlushJob {
    log: Arc<Log>,
    listeners: Vec<Arc<dyn FlushListener>>,
}

impl fmt::Debug for Flusher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Flusher")
            .field("threads", &self.threads.lock().len())
            .finish_non_exhaustive()
    }
}

impl Flusher {
    /// Starts `threads` threads named `ottla-flush-N`, at least one: that many direct flushes run at once.
    pub fn new(threads: usize) -> io::Result<Self> {
        Self::with_journals(threads, std::iter::empty())
    }

    /// Like [`Flusher::new`], with another thread for the group commits of each journal.
    pub(crate) fn with_journals(
        threads: usize,
        journals: impl Iterator<Item = Arc<Journal>>,
    ) -> io::Result<Self> {
        let flusher = Self {
            shared: Arc::new(FlusherInner {
                state: Mutex::default(),
                wake: Condvar::new(),
                groups: journals.map(GroupCommitQueue::new).collect(),
                group_scope: Mutex::new(|notify| notify()),
            }),
            threads: Mutex::default(),
            group_threads: Mutex::default(),
        };
        for n in 0..threads.max(1) {
            let shared = Arc::clone(&flusher.shared);
            let thread = thread::Builder::new()
                .name(format!("ottla-flush-{n}"))
                .spawn(move || shared.run())?;
            flusher.threads.lock().push(thread);
        }
        for n in 0..flusher.shared.groups.len() {
            let shared = Arc::clone(&flusher.shared);
            let thread = thread::Builder::new()
                .name(format!("ottla-commit-{n}"))
                .spawn(move || shared.groups[n].run(&shared))?;
            flusher.group_threads.lock().push(thread);
        }
        Ok(flusher)
    }

    /// Requests that everything appended to `log` becomes durable, and notifies `listener` afterwards. A listener that is
    /// already waiting for the log's next flush may be notified only once. Not blocking.
    pub fn request(&self, log: Arc<Log>, listener: Arc<dyn FlushListener>) {
        self.request_many([FlushRequest { log, listener }]);
    }

    /// [`Flusher::request`] for several logs at once. Pass all logs of one client request in one call, because the
    /// number of calls is the measure of load by which group commits are delayed. Not blocking.
    pub fn request_many(&self, requests: impl IntoIterator<Item = FlushRequest>) {
        let mut requests = requests.into_iter().collect();
        for group in &self.shared.groups {
            group.submit(&mut requests);
        }
        self.shared.enqueue(requests);
    }

    /// Sets the function inside which all listeners of one group commit are notified. It must call its argument once.
    pub fn set_group_scope(&self, scope: fn(&mut dyn FnMut())) {
        *self.shared.group_scope.lock() = scope;
    }

    #[cfg(test)]
    pub(crate) fn set_write_policy(&self, compresses: bool, syncs_per_mib: u64) {
        for group in &self.shared.groups {
            group.set_policy(write_policy::WritePolicy {
                compresses,
                syncs_per_mib,
            });
        }
    }

    /// Completes the pending requests and stops the threads. Later requests fail with [`FlushFailed::ShutDown`].
    pub fn shutdown(&self) {
        // Group commits end first, because they pass requests on to the flush threads.
        self.shared.groups.iter().for_each(GroupCommitQueue::shut_down);
        join_all(self.group_threads.lock().drain(..));
        self.shared.state.lock().shut_down = true;
        self.shared.wake.notify_all();
        join_all(self.threads.lock().drain(..));
    }
}

/// Waits for threads that were told to stop.
pub(crate) fn join_all(threads: impl IntoIterator<Item = JoinHandle<()>>) {
    for handle in threads {
        let thread = handle.thread().clone();
        // The last owner of the threads may be one of them, which cannot wait for itself and ends anyway.
        if thread.id() != thread::current().id() && handle.join().is_err() {
            tracing::error!(thread = thread.name(), "a storage thread panicked");
        }
    }
}

impl Drop for Flusher {
    fn drop(&mut self) {
        self.shutdown();
    }
}

impl FlusherState {
    /// Returns the listeners of the log's next job. A log whose job is running is queued again when that has ended.
    fn schedule(&mut self, log: Arc<Log>, wake: &Condvar) -> &mut Vec<Arc<dyn FlushListener>> {
        let key = log.serial;
        let requests = self.logs.entry(key).or_insert_with(|| {
            self.queue.push_back(key);
            wake.notify_one();
            let listeners = Vec::new();
            FlushJob { log, listeners }
        });
        &mut requests.listeners
    }

    fn begin(&mut self, key: usize) -> FlushJob {
        let requests = self.logs.get_mut(&key).expect("a queued log has requests");
        FlushJob {
            log: Arc::clone(&requests.log),
            listeners: std::mem::take(&mut requests.listeners),
        }
    }
}

impl FlusherInner {
    /// Queues direct flushes.
    fn enqueue(&self, requests: PerLog<FlushRequest>) {
        if requests.is_empty() {
            return;
        }
        FLUSH_REQUESTS.increment(requests.len() as u64);
        let mut state = self.state.lock();
        if state.shut_down {
            drop(state);
            for request in requests {
                request.listener.flushed(Err(FlushFailed::ShutDown));
            }
            return;
        }
        for FlushRequest { log, listener } in requests {
            let waiting = state.schedule(log, &self.wake);
            if !waiting.iter().any(|other| Arc::ptr_eq(other, &listener)) {
                waiting.push(listener);
            }
        }
    }

    /// Queues a write of the log's buffer, unless the log already has a job. A flush writes the buffer too.
    fn enqueue_write(&self, log: Arc<Log>) {
        self.state.lock().schedule(log, &self.wake);
    }

    fn in_group_scope(&self, notify: &mut dyn FnMut()) {
        let scope = *self.group_scope.lock();
        scope(notify);
    }

    fn run(&self) {
        while let Some(turn) = self.next() {
            self.flush(turn);
        }
    }

    fn flush(&self, FlushJob { log, listeners }: FlushJob) {
        let key = log.serial;
        if listeners.is_empty() {
            log.write_buffered();
            return self.ended(key);
        }
        let began = Instant::now();
        let result = log.flush().map_err(|error| FlushFailed::Storage(Arc::new(error)));
        FLUSH_SECONDS.record(began.elapsed());
        FLUSHES.increment(1);
        if result.is_err() {
            metrics::counter!(metric_names::FLUSH_FAILURES_TOTAL).increment(1);
        }
        // Do this before the listeners run, so that their appends and requests go into the next flush immediately.
        self.ended(key);
        self.in_group_scope(&mut || {
            for listener in &listeners {
                listener.flushed(result.clone());
            }
        });
    }

    /// Waits for a log to flush; `None` when there is none left after the shutdown.
    fn next(&self) -> Option<FlushJob> {
        let mut state = self.state.lock();
        loop {
            if let Some(key) = state.queue.pop_front() {
                return Some(state.begin(key));
            }
            // A flush on another thread may still queue its log again.
            if state.shut_down && state.logs.is_empty() {
                return None;
            }
            self.wake.wait(&mut state);
        }
    }

    fn ended(&self, key: usize) {
        let mut state = self.state.lock();
        let requests = state.logs.get(&key).expect("a running log has requests");
        if requests.listeners.is_empty() {
            state.logs.remove(&key);
            if state.shut_down && state.logs.is_empty() {
                self.wake.notify_all();
            }
        } else {
            state.queue.push_back(key);
            self.wake.notify_one();
        }
    }
}
