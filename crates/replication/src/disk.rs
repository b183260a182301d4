//! Thread pools for blocking disk I/O, so that no tokio worker blocks on the disk.
//!
//! A [`SerialExecutor`] runs its jobs one at a time in submission order, so a partition's appends, truncations and role
//! changes never overlap. Serial executors share the pool's threads and yield after a few jobs. The queues are bounded:
//! when one is full, the caller gets a "disk busy" error and memory does not grow.

use std::collections::VecDeque;
use std::sync::Arc;
use std::thread::{JoinHandle, Thread};

use arc_swap::ArcSwap;
use parking_lot::{Mutex, MutexGuard};
use supervision::Impact;
use tokio::sync::oneshot;

use crate::metric_names;

/// The disk queue is full, or the pool has been shut down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the disk queue is full: too many disk operations are waiting")]
pub(crate) struct DiskQueueFull;

/// The number of jobs that a serial executor runs before it yields its pool thread to other work.
const JOBS_PER_TURN: usize = 16;

/// The maximum number of queued jobs per partition. Broker-wide memory is limited earlier, by the bytes of requests in
/// flight. This limit bounds the queue of one slow disk.
const JOBS_PER_STRAND_MAX: usize = 4096;

type DiskJob = Box<dyn FnOnce() + Send>;

enum DiskTask {
    Job(DiskJob),
    Strand(Arc<SerialExecutorInner>),
}

#[derive(Default)]
struct ReadyTaskQueue {
    tasks: VecDeque<DiskTask>,
    /// Sleeping threads. The last one is woken first, because its stack and allocator memory are still in the CPU
    /// caches.
    idle: Vec<Thread>,
    closed: bool,
}

struct DiskThreadPoolInner {
    ready: Mutex<ReadyTaskQueue>,
    jobs_max: usize,
}

#[derive(Default)]
struct SerialExecutorInner {
    state: Mutex<SerialExecutorState>,
    on_panic: std::sync::OnceLock<Box<dyn Fn() + Send + Sync>>,
}

#[derive(Default)]
struct SerialExecutorState {
    jobs: VecDeque<DiskJob>,
    /// Whether the serial executor is in the pool's queue, running on a pool thread, or parked because it is paused.
    scheduled: bool,
    /// Whether a [`SerialExecutorPauseGuard`] guard exists. No job starts while it does.
    held: bool,
    /// Whether a pool thread found the executor paused and left it unscheduled. Dropping the pause guard then
    /// reschedules the executor.
    parked: bool,
}

/// A fixed number of threads for disk work.
pub(crate) struct DiskThreadPool {
    name: &'static str,
    shared: Arc<DiskThreadPoolInner>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

/// A queue of jobs that run one at a time, in order, on a [`DiskThreadPool`].
#[derive(Clone)]
pub(crate) struct SerialExecutor {
    pool: Arc<ArcSwap<DiskThreadPoolInner>>,
    queue: Arc<SerialExecutorInner>,
}

impl DiskThreadPool {
    /// Starts `threads` threads (at least one), named `name-N`. At most `jobs_max` jobs may be queued, not counting the
    /// jobs of serial executors.
    pub(crate) fn new(name: &'static str, threads: usize, jobs_max: usize) -> std::io::Result<Self> {
        let shared = Arc::new(DiskThreadPoolInner {
            ready: Mutex::default(),
            jobs_max,
        });
        let pool = Self {
            name,
            shared: Arc::clone(&shared),
            threads: Mutex::default(),
        };
        for index in 0..threads.max(1) {
            let shared = Arc::clone(&shared);
            let thread = supervision::spawn_essential_thread(
                std::thread::Builder::new().name(format!("{name}-{index}")),
                name,
                move || shared.work(),
            )?;
            pool.threads.lock().push(thread);
        }
        Ok(pool)
    }

    /// Starts a pool of the same size.
    pub(crate) fn start_another(&self) -> std::io::Result<Self> {
        Self::new(self.name, self.thread_count(), self.shared.jobs_max)
    }

    /// The number of threads, or 0 after a shutdown.
    pub(crate) fn thread_count(&self) -> usize {
        self.threads.lock().len()
    }

    /// Creates a [`SerialExecutor`] with an empty queue that runs its jobs on this pool.
    pub(crate) fn strand(&self) -> SerialExecutor {
        SerialExecutor {
            pool: Arc::new(ArcSwap::new(Arc::clone(&self.shared))),
            queue: Arc::default(),
        }
    }

    /// Runs one unordered job, such as a read, and returns its result.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, DiskQueueFull> {
        let (done, result) = oneshot::channel();
        self.shared.push_job(Box::new(move || {
            // The job runs even if the caller no longer waits for it.
            let _ = done.send(job());
        }))?;
        result.await.map_err(|_| DiskQueueFull)
    }

    /// Rejects new jobs, lets the queued ones finish, and blocks until the threads have exited.
    pub(crate) fn shutdown(&self) {
        self.shared.close();
        let threads = std::mem::take(&mut *self.threads.lock());
        for thread in threads {
            if thread.join().is_err() {
                tracing::error!("a disk thread panicked");
            }
        }
    }
}

impl Drop for DiskThreadPool {
    fn drop(&mut self) {
        // The threads exit on their own. Call `shutdown` to wait for them.
        self.shared.close();
    }
}

impl DiskThreadPoolInner {
    fn push_job(&self, job: DiskJob) -> Result<(), DiskQueueFull> {
        let ready = self.ready.lock();
        if ready.closed || ready.tasks.len() >= self.jobs_max {
            metrics::counter!(metric_names::DISK_BUSY).increment(1);
            return Err(DiskQueueFull);
        }
        push_task(ready, DiskTask::Job(job));
        Ok(())
    }

    fn push_strand(&self, strand: Arc<SerialExecutorInner>) {
        push_task(self.ready.lock(), DiskTask::Strand(strand));
    }

    fn close(&self) {
        let mut ready = self.ready.lock();
        ready.closed = true;
        ready.idle.iter().for_each(Thread::unpark);
    }

    fn work(&self) {
        let me = std::thread::current();
        loop {
            let task = {
                let mut ready = self.ready.lock();
                loop {
                    if let Some(task) = ready.tasks.pop_front() {
                        break task;
                    }
                    if ready.closed {
                        return;
                    }
                    ready.idle.push(me.clone());
                    MutexGuard::unlocked(&mut ready, std::thread::park);
                    // The wake-up may have been spurious.
                    ready.idle.retain(|thread| thread.id() != me.id());
                }
            };
            match task {
                DiskTask::Job(job) => _ = run(job),
                DiskTask::Strand(strand) => self.take_turn(strand),
            }
        }
    }

    fn take_turn(&self, strand: Arc<SerialExecutorInner>) {
        for _ in 0..JOBS_PER_TURN {
            let job = {
                let mut state = strand.state.lock();
                if state.held {
                    state.parked = true;
                    return;
                }
                match state.jobs.pop_front() {
                    Some(job) => job,
                    None => {
                        state.scheduled = false;
                        return;
                    }
                }
            };
            if !run(job) {
                strand.report_panic();
            }
        }
        self.push_strand(strand);
    }
}

impl SerialExecutorInner {
    fn report_panic(&self) {
        if let Some(on_panic) = self.on_panic.get() {
            on_panic();
        }
    }

    /// Marks the serial executor as unscheduled if it has no queued job, and returns whether it did. Its next job is
    /// then scheduled separately.
    fn release_if_empty(&self) -> bool {
        let mut state = self.state.lock();
        state.scheduled = !state.jobs.is_empty();
        !state.scheduled
    }
}

fn push_task(mut ready: MutexGuard<'_, ReadyTaskQueue>, task: DiskTask) {
    ready.tasks.push_back(task);
    let idle = ready.idle.pop();
    drop(ready);
    if let Some(thread) = idle {
        thread.unpark();
    }
}

/// Runs a job and catches its panic, so that the pool thread and the serial executor survive. The caller then receives
/// no result. Returns whether the job has finished.
fn run(job: DiskJob) -> bool {
    supervision::catch("disk job", Impact::Contained, job).is_ok()
}

/// The right to run a job of a serial executor on the current thread. Jobs that arrive meanwhile start when it is dropped.
pub(crate) struct SerialExecutorClaim<'a>(&'a SerialExecutor);

impl Drop for SerialExecutorClaim<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.queue.report_panic();
        }
        if !self.0.queue.release_if_empty() {
            self.0.pool.load().push_strand(Arc::clone(&self.0.queue));
        }
    }
}

impl SerialExecutor {
    /// Sets what happens after one of its jobs has panicked. Only the first call counts.
    pub(crate) fn on_panic(self, handler: impl Fn() + Send + Sync + 'static) -> Self {
        self.queue.on_panic.get_or_init(|| Box::new(handler));
        self
    }

    /// Starts to load what [`Self::try_claim`] needs into the CPU's cache.
    pub(crate) fn prefetch(&self) {
        storage::prefetch_shared(Arc::as_ptr(&self.queue));
    }

    /// Lets the caller run a job itself, unless another job is queued or running, or the executor is paused.
    pub(crate) fn try_claim(&self) -> Option<SerialExecutorClaim<'_>> {
        let was_idle = !std::mem::replace(&mut self.queue.state.lock().scheduled, true);
        was_idle.then(|| SerialExecutorClaim(self))
    }

    /// Whether a [`SerialExecutorPauseGuard`] keeps jobs from starting.
    pub(crate) fn is_paused(&self) -> bool {
        self.queue.state.lock().held
    }

    /// Queues a job. Fails if this executor's queue is full.
    pub(crate) fn submit(&self, job: impl FnOnce() + Send + 'static) -> Result<(), DiskQueueFull> {
        self.push(JOBS_PER_STRAND_MAX, Box::new(job))
    }

    /// Whether both executors run their jobs on the same threads.
    pub(crate) fn shares_pool_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.pool.load(), &other.pool.load())
    }

    /// Runs the later jobs on the threads of `other`. The caller must have paused this executor.
    pub(crate) fn move_to_pool_of(&self, other: &Self) {
        self.pool.store(other.pool.load_full());
    }

    /// Queues a job on this executor's threads, which may run beside its own jobs. Fails only after a shutdown, so the
    /// caller must limit such jobs.
    pub(crate) fn submit_unordered(&self, job: impl FnOnce() + Send + 'static) -> Result<(), DiskQueueFull> {
        let pool = self.pool.load();
        let ready = pool.ready.lock();
        if ready.closed {
            return Err(DiskQueueFull);
        }
        push_task(ready, DiskTask::Job(Box::new(job)));
        Ok(())
    }

    /// Queues a job regardless of the queue limit, and returns its result. This is for infrequent work that must not be
    /// rejected, such as role changes. An error means that the pool has been shut down.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, DiskQueueFull> {
        let (done, result) = oneshot::channel();
        self.push(
            usize::MAX,
            Box::new(move || {
                // As in `DiskThreadPool::run`.
                let _ = done.send(job());
            }),
        )?;
        result.await.map_err(|_| DiskQueueFull)
    }

    /// Waits for all queued jobs, and then pauses this executor until the returned guard is dropped. New jobs are
    /// queued in the meantime. This is for slow work that runs elsewhere and needs the log to stay unchanged.
    pub(crate) async fn hold(&self) -> Result<SerialExecutorPauseGuard, DiskQueueFull> {
        let strand = self.clone();
        self.run(move || {
            strand.queue.state.lock().held = true;
            SerialExecutorPauseGuard(strand)
        })
        .await
    }

    fn push(&self, jobs_max: usize, job: DiskJob) -> Result<(), DiskQueueFull> {
        if self.pool.load().ready.lock().closed {
            return Err(DiskQueueFull);
        }
        let mut state = self.queue.state.lock();
        if state.jobs.len() >= jobs_max {
            metrics::counter!(metric_names::DISK_BUSY).increment(1);
            return Err(DiskQueueFull);
        }
        state.jobs.push_back(job);
        if !std::mem::replace(&mut state.scheduled, true) {
            drop(state);
            self.pool.load().push_strand(Arc::clone(&self.queue));
        }
        Ok(())
    }
}

/// A guard that keeps a serial executor from running jobs. See [`SerialExecutor::hold`].
pub(crate) struct SerialExecutorPauseGuard(SerialExecutor);

impl Drop for SerialExecutorPauseGuard {
    fn drop(&mut self) {
        let mut state = self.0.queue.state.lock();
        state.held = false;
        // If the strand is not parked, the thread that ran the holding job still has it and continues.
        if std::mem::take(&mut state.parked) {
            drop(state);
            self.0.pool.load().push_strand(Arc::clone(&self.0.queue));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test]
    async fn a_serial_executor_runs_jobs_in_order_without_overlap() {
        let pool = DiskThreadPool::new("test-disk", 4, 16).unwrap();
        let strand = pool.strand();
        let seen = Arc::new(Mutex::new(Vec::new()));
        let running = Arc::new(AtomicUsize::new(0));
        for i in 0..200 {
            let (seen, running) = (Arc::clone(&seen), Arc::clone(&running));
            strand
                .submit(move || {
                    assert_eq!(running.fetch_add(1, Ordering::SeqCst), 0);
                    seen.lock().push(i);
                    running.fetch_sub(1, Ordering::SeqCst);
                    std::thread::yield_now();
                })
                .unwrap();
        }
        strand.run(|| ()).await.unwrap();
        assert_eq!(*seen.lock(), (0..200).collect::<Vec<_>>());
        pool.shutdown();
    }

    #[tokio::test]
    async fn a_moved_executor_runs_its_waiting_jobs_on_the_new_threads() {
        let pools = ["old", "new"].map(|name| DiskThreadPool::new(name, 1, 16).unwrap());
        let (strand, (sender, thread)) = (pools[0].strand(), oneshot::channel());
        let hold = strand.hold().await.unwrap();
        strand.submit(|| _ = sender.send(std::thread::current())).unwrap();
        // The old thread has parked the executor once it runs something else.
        pools[0].run(|| ()).await.unwrap();
        strand.move_to_pool_of(&pools[1].strand());
        drop(hold);
        assert_eq!(thread.await.unwrap().name(), Some("new-0"));
        pools.iter().for_each(DiskThreadPool::shutdown);
    }

    #[tokio::test]
    async fn a_paused_executor_runs_its_jobs_in_order_after_resuming() {
        let pool = DiskThreadPool::new("test-disk", 2, 16).unwrap();
        let (strand, other) = (pool.strand(), pool.strand());
        let seen = Arc::new(Mutex::new(Vec::new()));
        let mut expected = Vec::new();
        for round in 0..200 {
            let hold = strand.hold().await.unwrap();
            for i in 0..20 {
                let (seen, entry) = (Arc::clone(&seen), round * 20 + i);
                expected.push(entry);
                strand.submit(move || seen.lock().push(entry)).unwrap();
            }
            // Other serial executors keep running on the same threads.
            other.run(|| ()).await.unwrap();
            assert_eq!(seen.lock().len(), round * 20, "nothing of this round has run");
            drop(hold);
            strand.run(|| ()).await.unwrap();
            assert_eq!(*seen.lock(), expected);
        }
        pool.shutdown();
    }

    #[tokio::test]
    async fn queues_are_bounded_and_survive_a_panic() {
        let pool = DiskThreadPool::new("test-disk", 1, 2).unwrap();
        let gate = Arc::new(Mutex::new(()));
        let held = gate.lock();
        let strand = pool.strand();
        let blocked = Arc::clone(&gate);
        strand.submit(move || drop(blocked.lock())).unwrap();
        let mut refused = 0;
        for _ in 0..JOBS_PER_STRAND_MAX + 10 {
            refused += usize::from(strand.submit(|| ()).is_err());
        }
        // The first job may or may not have left the queue already.
        assert!((10..=11).contains(&refused), "{refused}");
        drop(held);
        assert_eq!(
            strand.run(|| panic!("on purpose")).await,
            Err::<(), _>(DiskQueueFull)
        );
        assert_eq!(strand.run(|| 7).await, Ok(7));
        assert_eq!(pool.run(|| 8).await, Ok(8));
        pool.shutdown();
        assert_eq!(pool.run(|| 8).await, Err(DiskQueueFull));
    }
}
