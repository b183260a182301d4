//! Group commit: a few threads that flush logs, so that many appends share one fdatasync.
//!
//! Requests that arrive while a log is being flushed are collected, and the next flush completes all of them. A log has
//! at most one flush running and one queued, regardless of the number of requests. The interface takes dirty files and
//! returns durable offsets, so that a journal for all logs could replace the files.

use std::{
    collections::{HashMap, VecDeque},
    fmt, io,
    sync::Arc,
    thread::{self, JoinHandle},
    time::Instant,
};

use parking_lot::{Condvar, Mutex};
use protocol::Offset;

use crate::{error::StorageError, log::Log, metric_names};

/// A listener that is notified when a flush that began after its request has finished.
pub trait FlushListener: Send + Sync {
    /// Receives the offset below which the log is now durable. After a truncation, it may be lower than what was
    /// appended. This runs on the flushing thread with no lock held, and must be quick because other logs are waiting.
    fn flushed(&self, result: Result<Offset, FlushFailed>);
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
}

struct FlusherInner {
    state: Mutex<FlusherState>,
    wake: Condvar,
    group_scope: Mutex<fn(&mut dyn FnMut())>,
}

#[derive(Default)]
struct FlusherState {
    /// Logs with a flush to begin, in the order of their requests.
    queue: VecDeque<FlushQueueLogId>,
    logs: HashMap<FlushQueueLogId, FlushRequests>,
    /// The number of additional flushes that may start now, on flusher threads or on callers' threads.
    free: usize,
    shut_down: bool,
}

/// A map key that identifies a log by its memory address. The address is stable because the same map holds an `Arc` of
/// the log.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct FlushQueueLogId(usize);

struct FlushRequests {
    log: Arc<Log>,
    listeners: Vec<Arc<dyn FlushListener>>,
    running: bool,
}

/// A flush to run and its listeners.
struct FlushJob {
    key: FlushQueueLogId,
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
    /// Starts `threads` threads named `ottla-flush-N`, at least one: that many flushes run at once.
    pub fn new(threads: usize) -> io::Result<Self> {
        let flusher = Self {
            shared: Arc::new(FlusherInner {
                state: Mutex::new(FlusherState {
                    free: threads.max(1),
                    ..FlusherState::default()
                }),
                wake: Condvar::new(),
                group_scope: Mutex::new(|notify| notify()),
            }),
            threads: Mutex::default(),
        };
        for n in 0..threads.max(1) {
            let shared = Arc::clone(&flusher.shared);
            let thread = thread::Builder::new()
                .name(format!("ottla-flush-{n}"))
                .spawn(move || shared.run())?;
            flusher.threads.lock().push(thread);
        }
        Ok(flusher)
    }

    /// Requests a flush of `log` and notifies `done` afterwards. A listener that is already waiting for the log's next
    /// flush is notified once. Not blocking.
    pub fn request(&self, log: Arc<Log>, done: Arc<dyn FlushListener>) {
        metrics::counter!(metric_names::FLUSH_REQUESTS_TOTAL).increment(1);
        let mut state = self.shared.state.lock();
        if state.shut_down {
            drop(state);
            done.flushed(Err(FlushFailed::ShutDown));
            return;
        }
        let key = FlushQueueLogId(Arc::as_ptr(&log) as usize);
        let requests = state.logs.entry(key).or_insert_with(|| FlushRequests {
            log,
            listeners: Vec::with_capacity(1),
            running: false,
        });
        let is_first = requests.listeners.is_empty();
        if is_first
            || !requests
                .listeners
                .iter()
                .any(|listener| Arc::ptr_eq(listener, &done))
        {
            requests.listeners.push(done);
        }
        // A log whose flush is running is queued again when that has ended.
        if is_first && !requests.running {
            state.queue.push_back(key);
            self.shared.wake.notify_one();
        }
    }

    /// Like [`Flusher::request`], but if the flush can start immediately, the calling thread runs it itself, so that no
    /// other thread has to wake up. Use it on a thread that has nothing else to do.
    pub fn run_or_request(&self, log: Arc<Log>, done: Arc<dyn FlushListener>) {
        let key = FlushQueueLogId(Arc::as_ptr(&log) as usize);
        let mut state = self.shared.state.lock();
        if state.shut_down || state.free <= state.queue.len() || state.logs.contains_key(&key) {
            drop(state);
            return self.request(log, done);
        }
        let requests = FlushRequests {
            log,
            listeners: vec![done],
            running: false,
        };
        state.logs.insert(key, requests);
        let turn = state.begin(key);
        drop(state);
        metrics::counter!(metric_names::FLUSH_REQUESTS_TOTAL).increment(1);
        self.shared.flush(turn);
        if !self.shared.state.lock().queue.is_empty() {
            self.shared.wake.notify_one();
        }
    }

    /// [`Flusher::request`] for several logs at once. Not blocking.
    pub fn request_many(&self, requests: Vec<FlushRequest>) {
        for FlushRequest { log, listener } in requests {
            self.request(log, listener);
        }
    }

    /// Like [`Flusher::request_many`], but the calling thread runs the group commit itself if one can start now.
    pub fn run_or_request_many(&self, mut requests: Vec<FlushRequest>) {
        let last = requests.pop();
        self.request_many(requests);
        if let Some(FlushRequest { log, listener }) = last {
            self.run_or_request(log, listener);
        }
    }

    /// Sets the function inside which all listeners of one group commit are notified. It must call its argument once.
    pub fn set_group_scope(&self, scope: fn(&mut dyn FnMut())) {
        *self.shared.group_scope.lock() = scope;
    }

    /// Completes the pending requests and stops the threads. Later requests fail with [`FlushFailed::ShutDown`].
    pub fn shutdown(&self) {
        self.shared.state.lock().shut_down = true;
        self.shared.wake.notify_all();
        for handle in self.threads.lock().drain(..) {
            // The last owner may be a listener: a thread cannot wait for itself, and ends anyway.
            if handle.thread().id() != thread::current().id() && handle.join().is_err() {
                tracing::error!("a flush thread panicked");
            }
        }
    }
}

impl Drop for Flusher {
    fn drop(&mut self) {
        self.shutdown();
    }
}

impl FlusherState {
    fn begin(&mut self, key: FlushQueueLogId) -> FlushJob {
        self.free -= 1;
        let requests = self.logs.get_mut(&key).expect("a queued log has requests");
        requests.running = true;
        FlushJob {
            key,
            log: Arc::clone(&requests.log),
            listeners: std::mem::take(&mut requests.listeners),
        }
    }
}

impl FlusherInner {
    fn run(&self) {
        while let Some(turn) = self.next() {
            self.flush(turn);
        }
    }

    fn flush(&self, FlushJob { key, log, listeners }: FlushJob) {
        let began = Instant::now();
        let result = log.flush().map_err(|error| FlushFailed::Storage(Arc::new(error)));
        metrics::histogram!(metric_names::FLUSH_SECONDS).record(began.elapsed());
        metrics::counter!(metric_names::FLUSHES_TOTAL).increment(1);
        if result.is_err() {
            metrics::counter!(metric_names::FLUSH_FAILURES_TOTAL).increment(1);
        }
        // Do this before the listeners run, so that their appends and requests go into the next flush immediately.
        self.ended(key);
        let scope = *self.group_scope.lock();
        scope(&mut || {
            listeners
                .iter()
                .for_each(|listener| listener.flushed(result.clone()))
        });
        self.state.lock().free += 1;
    }

    /// Waits for a log to flush; `None` when there is none left after the shutdown.
    fn next(&self) -> Option<FlushJob> {
        let mut state = self.state.lock();
        loop {
            if state.free > 0
                && let Some(key) = state.queue.pop_front()
            {
                return Some(state.begin(key));
            }
            // A flush that runs elsewhere may still queue its log again.
            if state.shut_down && state.logs.is_empty() {
                return None;
            }
            self.wake.wait(&mut state);
        }
    }

    fn ended(&self, key: FlushQueueLogId) {
        let mut state = self.state.lock();
        let requests = state.logs.get_mut(&key).expect("a running log has requests");
        requests.running = false;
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
