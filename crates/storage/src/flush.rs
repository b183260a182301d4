//! The flusher, which makes appends durable so that many of them share one fdatasync.
//!
//! Small appends to several logs of a directory share a [group commit](group_commit) to its [journal](crate::journal).
//! All other requests get a direct flush of the log's own files, on one of [its directory's threads](direct_pool). Requests that arrive while a
//! log is being flushed are collected, and the next flush completes all of them. A log has at most one direct flush
//! running and one queued, regardless of the number of requests. The same threads write full buffers to their
//! segments, so that those writes do not delay the next group commit.

mod direct_pool;
mod direct_syncs;
mod group_commit;
mod pacing;
mod write_policy;

use std::{
    fmt, io,
    sync::{Arc, LazyLock},
    thread::{self, JoinHandle},
};

use parking_lot::Mutex;
use protocol::Offset;

use self::direct_pool::DirectFlushPool;
use self::group_commit::GroupCommitQueue;
pub use self::pacing::RequestFlow;
use crate::journal::{Journal, PerLog};
use crate::prefetch::{NextWork, Prefetch};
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

    /// Returns the state that is worth loading before [`Self::flushed`] is called.
    fn state(&self) -> Option<&dyn Prefetch> {
        None
    }
}

impl Prefetch for dyn FlushListener {
    fn prefetch(&self, work: NextWork, depth: usize) {
        if let Some(state) = self.state() {
            state.prefetch(work, depth);
        }
    }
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

/// Counts a failed flush if the disk is at fault. A closed log and a full disk have not failed.
pub(crate) fn count_failure(error: &StorageError) {
    if is_disk_failure(error) {
        metrics::counter!(metric_names::FLUSH_FAILURES_TOTAL).increment(1);
    }
}

fn is_disk_failure(error: &StorageError) -> bool {
    error.is_failing_disk() || matches!(error, StorageError::Failed { .. })
}

/// Threads that flush logs on request.
pub struct Flusher {
    shared: Arc<FlusherInner>,
    group_threads: Mutex<Vec<JoinHandle<()>>>,
}

struct FlusherInner {
    /// One queue for each log directory.
    groups: Vec<GroupCommitQueue>,
    /// The pool of each of those directories, and at least one.
    pools: Vec<Arc<DirectFlushPool>>,
    group_scope: Arc<GroupScope>,
}

/// See [`Flusher::set_group_scope`].
struct GroupScope(Mutex<fn(&mut dyn FnMut())>);

impl GroupScope {
    fn run(&self, notify: &mut dyn FnMut()) {
        let scope = *self.0.lock();
        scope(notify);
    }
}

impl fmt::Debug for Flusher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Flusher")
            .field("directories", &self.shared.groups.len())
            .finish_non_exhaustive()
    }
}

impl Flusher {
    /// Starts `threads` threads named `ottla-flush-N`, at least one: that many direct flushes run at once while none is slow.
    pub fn new(threads: usize) -> io::Result<Self> {
        Self::with_journals(threads, std::iter::empty())
    }

    /// Like [`Flusher::new`] for the directory of each journal, with two more threads for its group commits.
    pub(crate) fn with_journals(
        threads: usize,
        journals: impl Iterator<Item = Arc<Journal>>,
    ) -> io::Result<Self> {
        let groups: Vec<_> = journals.map(GroupCommitQueue::new).collect();
        let group_scope = Arc::new(GroupScope(Mutex::new(|notify| notify())));
        let pools = (0..groups.len().max(1)).map(|_| DirectFlushPool::new(threads, Arc::clone(&group_scope)));
        let flusher = Self {
            shared: Arc::new(FlusherInner {
                pools: pools.collect(),
                groups,
                group_scope,
            }),
            group_threads: Mutex::default(),
        };
        flusher.shared.pools.iter().try_for_each(DirectFlushPool::start)?;
        for n in 0..flusher.shared.groups.len() {
            for run in [GroupCommitQueue::run_first, GroupCommitQueue::run_second] {
                let shared = Arc::clone(&flusher.shared);
                let thread = supervision::spawn_essential_thread(
                    thread::Builder::new().name(format!("ottla-commit-{n}")),
                    "group commit",
                    move || run(&shared.groups[n], &shared),
                )?;
                flusher.group_threads.lock().push(thread);
            }
        }
        Ok(flusher)
    }

    /// Requests that everything appended to `log` becomes durable, and notifies `listener` afterwards. A listener that is
    /// already waiting for the log's next flush may be notified only once. Not blocking.
    pub fn request(&self, log: Arc<Log>, listener: Arc<dyn FlushListener>) {
        self.request_many([FlushRequest { log, listener }], RequestFlow::Single);
    }

    /// [`Flusher::request`] for several logs at once. Pass all logs of one client request in one call, because the
    /// number of calls is the measure of load by which group commits are delayed. Not blocking.
    pub fn request_many(&self, requests: impl IntoIterator<Item = FlushRequest>, flow: RequestFlow) {
        let mut requests = requests.into_iter().collect();
        for group in &self.shared.groups {
            group.submit(&mut requests, flow);
        }
        self.shared.enqueue(requests);
    }

    /// Sets the function inside which all listeners of one group commit are notified. It must call its argument once.
    pub fn set_group_scope(&self, scope: fn(&mut dyn FnMut())) {
        *self.shared.group_scope.0.lock() = scope;
    }

    #[cfg(test)]
    pub(crate) fn set_write_policy(&self, compresses: bool, syncs_per_mib: u8) {
        for group in &self.shared.groups {
            group.set_policy(crate::journal::WritePolicy {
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
        self.shared.pools.iter().for_each(|pool| pool.shut_down());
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

impl FlusherInner {
    fn pool_of(&self, log: &Log) -> &Arc<DirectFlushPool> {
        let directory = self.groups.iter().position(|group| group.holds(log));
        &self.pools[directory.unwrap_or(0)]
    }

    /// Queues direct flushes.
    fn enqueue(&self, requests: PerLog<FlushRequest>) {
        if requests.is_empty() {
            return;
        }
        FLUSH_REQUESTS.increment(requests.len() as u64);
        for request in requests {
            self.pool_of(&request.log).enqueue(request);
        }
    }

    fn enqueue_write(&self, log: Arc<Log>) {
        self.pool_of(&log).enqueue_write(log);
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use rustix::io::Errno;

    use super::*;

    #[test]
    fn only_an_error_of_the_disk_counts_as_a_failed_flush() {
        let path = Path::new("orders-0");
        let io = |errno: Errno| StorageError::io("sync", path)(io::Error::from(errno));
        let closed = StorageError::Closed { path: path.into() };
        let errors = [io(Errno::IO), io(Errno::NOSPC), io(Errno::MFILE), closed];
        assert_eq!(
            errors.map(|error| is_disk_failure(&error)),
            [true, false, false, false]
        );
    }
}
