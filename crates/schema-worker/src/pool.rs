//! The queues in which requests wait for a worker, and their idle workers.

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use memory_budget::Share;
use parking_lot::Mutex;
use schemas::tasks::{InProcessRunner, TaskRunner};
use schemas::{RegistryError, RegistryErrorCode};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use crate::heaps::Heaps;
use crate::process::WorkerProcess;
use crate::session::{RejectedSources, WorkerSession, cancelled};
use crate::{CPU_TIME, CpuAccount, OWN_PROGRAM};

/// How long a request waits for its turn. Clients give up after 30 seconds or more.
const QUEUE_TIMEOUT: Duration = CPU_TIME.saturating_mul(10);

/// A kind of request. Each has its own workers, so it never waits behind another kind.
#[derive(Clone, Copy, Debug)]
pub enum WorkerQueue {
    /// Requests that submit a schema or a value.
    Submissions,
    /// The changes that the leader of `_schemas` decides.
    Changes,
    /// Reads of a stored Protobuf schema as a descriptor.
    Descriptors,
    /// Produced batches whose subjects depend on their record names.
    Validation,
    /// Searches and fetches that decode records.
    Decoding,
    /// Records that are produced as JSON through the REST Proxy API.
    Encoding,
    /// The conversion of records for Iceberg tables. A worker inherits the low priority of the thread that starts it.
    Tables,
}

/// The most workers of each [`WorkerQueue`], in its order.
const WORKERS: [usize; 7] = [2, 1, 1, 1, 2, 2, 4];
/// A smaller share has half as many workers, whose heaps are larger for it.
const SHARE_FOR_ALL_WORKERS: usize = 320 << 20;

#[derive(Debug)]
struct QueueState {
    turns: Arc<Semaphore>,
    idle: Mutex<Vec<WorkerProcess>>,
    rejected: RejectedSources,
}

/// A broker's worker processes. Each starts when it is first needed.
#[derive(Debug)]
pub struct SchemaWorkers {
    program: Option<PathBuf>,
    cpu_limit: Duration,
    heaps: Heaps,
    queues: [QueueState; WORKERS.len()],
}

impl Default for SchemaWorkers {
    fn default() -> Self {
        Self::new(OWN_PROGRAM.get().cloned(), CPU_TIME, memory_budget::limit())
    }
}

impl SchemaWorkers {
    /// Workers of `program` that give each request `cpu_limit`. Without a program, tasks run in this process without limits.
    /// `memory_limit` is that of the whole node, in bytes.
    pub fn new(program: Option<PathBuf>, cpu_limit: Duration, memory_limit: u64) -> Self {
        let share = Share::SchemaWorkers.bytes_of(memory_limit);
        let counts = WORKERS.map(|most| {
            if share < SHARE_FOR_ALL_WORKERS {
                most.div_ceil(2)
            } else {
                most
            }
        });
        let queues = counts.map(|workers| QueueState {
            turns: Arc::new(Semaphore::new(workers)),
            idle: Mutex::default(),
            rejected: RejectedSources::default(),
        });
        Self {
            program,
            cpu_limit,
            heaps: Heaps::new(share as u64, counts.iter().sum::<usize>() as u64),
            queues,
        }
    }

    /// The account for one of the two checks of a change. The receiving broker and the leader of `_schemas` each get half the time.
    pub fn account_for_change(&self) -> CpuAccount {
        let account = CpuAccount::default();
        account.charge(self.cpu_limit / 2);
        account
    }

    /// Runs one request's work on a blocking thread. Dropping the future ends its task.
    pub async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        queue: WorkerQueue,
        work: impl FnOnce(&dyn TaskRunner) -> Result<T, RegistryError> + Send + 'static,
    ) -> Result<T, RegistryError> {
        self.run_on_account(queue, CpuAccount::default(), work).await
    }

    /// Like [`Self::run`], for a request that may need several turns.
    pub async fn run_on_account<T: Send + 'static>(
        self: &Arc<Self>,
        queue: WorkerQueue,
        account: CpuAccount,
        work: impl FnOnce(&dyn TaskRunner) -> Result<T, RegistryError> + Send + 'static,
    ) -> Result<T, RegistryError> {
        let turn = self.turn(queue).await?;
        let (workers, cancel) = (Arc::clone(self), CancellationToken::new());
        let _cancel_on_drop = cancel.clone().drop_guard();
        let done =
            tokio::task::spawn_blocking(move || workers.in_session(queue, turn, &cancel, &account, work));
        done.await.map_err(|error| {
            RegistryErrorCode::StoreFailure.error(format!("The request failed inside the broker: {error}"))
        })?
    }

    /// Like [`Self::run_on_account`], for a caller that is already on one of tokio's blocking threads.
    pub fn run_blocking<T>(
        &self,
        queue: WorkerQueue,
        cancel: &CancellationToken,
        account: &CpuAccount,
        work: impl FnOnce(&dyn TaskRunner) -> Result<T, RegistryError>,
    ) -> Result<T, RegistryError> {
        // It has no timeout, because a timer would panic while the runtime shuts down.
        let turn = cancel.run_until_cancelled(Arc::clone(&self.queues[queue as usize].turns).acquire_owned());
        let turn = tokio::runtime::Handle::current()
            .block_on(turn)
            .and_then(Result::ok);
        self.in_session(queue, turn.ok_or_else(cancelled)?, cancel, account, work)
    }

    /// Ends the workers that have had no work for `idle_time`, which frees their memory.
    pub fn retire_idle(&self, idle_time: Duration) {
        for queue in &self.queues {
            for process in queue
                .idle
                .lock()
                .extract_if(.., |process| process.last_used.elapsed() >= idle_time)
            {
                tokio::task::spawn_blocking(move || drop(process));
            }
        }
    }

    fn free_scarce_heaps(&self) {
        for queue in &self.queues {
            let ended: Vec<_> = queue
                .idle
                .lock()
                .extract_if(.., |process| process.heap.is_scarce())
                .collect();
            // Reaping blocks, so the lock is released first.
            drop(ended);
        }
    }

    async fn turn(&self, queue: WorkerQueue) -> Result<OwnedSemaphorePermit, RegistryError> {
        let turn = Arc::clone(&self.queues[queue as usize].turns).acquire_owned();
        let turn = tokio::time::timeout(QUEUE_TIMEOUT, turn)
            .await
            .ok()
            .and_then(Result::ok);
        turn.ok_or_else(|| {
            RegistryErrorCode::StoreFailure
                .error("The broker's schema workers are busy with other requests. Retry later.")
        })
    }

    fn in_session<T>(
        &self,
        queue: WorkerQueue,
        _turn: OwnedSemaphorePermit,
        cancel: &CancellationToken,
        account: &CpuAccount,
        work: impl FnOnce(&dyn TaskRunner) -> T,
    ) -> T {
        let Some(program) = &self.program else {
            return work(&InProcessRunner::default());
        };
        let QueueState { idle, rejected, .. } = &self.queues[queue as usize];
        let session = WorkerSession {
            program,
            process: RefCell::new(idle.lock().pop()),
            rejected,
            cancel,
            cpu_limit: self.cpu_limit,
            account,
            heaps: &self.heaps,
            end_idle: &|| self.free_scarce_heaps(),
            needs_full_heap: Cell::new(false),
            may_raise_limits: matches!(queue, WorkerQueue::Descriptors | WorkerQueue::Validation),
            factor: Cell::new(1),
        };
        let result = work(&session);
        idle.lock().extend(session.process.into_inner());
        if self.heaps.are_awaited() {
            self.free_scarce_heaps();
        }
        result
    }
}
