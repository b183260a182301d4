//! Runs the tasks of one request on a worker, within that request's CPU time.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::path::Path;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use schemas::tasks::{SchemaTask, TaskRunner};
use schemas::{RegistryError, RegistryErrorCode, SchemaSource};
use tokio_util::sync::CancellationToken;

use crate::heaps::Heaps;
use crate::process::{WorkerFailure, WorkerProcess};
use crate::wire::{CommandOutcome, WorkerCommand, WorkerRequest};
use crate::{CpuAccount, MEMORY_BYTES, RAISED_LIMITS};

/// The sources that recently could not be loaded. Otherwise each record of such a schema would cost a worker.
#[derive(Debug, Default)]
pub(crate) struct RejectedSources(Mutex<VecDeque<(u64, Instant, RegistryError)>>);

impl RejectedSources {
    const ENTRIES: usize = 128;
    /// CPU time varies, so a source near the limit gets another try.
    const LIFETIME: Duration = Duration::from_secs(60);

    fn check(&self, source: &SchemaSource) -> Result<(), RegistryError> {
        let entries = self.0.lock();
        let found = entries
            .iter()
            .find(|(key, at, _)| *key == source.key() && at.elapsed() < Self::LIFETIME);
        found.map_or(Ok(()), |(.., error)| Err(error.clone()))
    }

    fn add(&self, source: &SchemaSource, error: &RegistryError) {
        let mut entries = self.0.lock();
        entries.truncate(Self::ENTRIES - 1);
        entries.push_front((source.key(), Instant::now(), error.clone()));
    }
}

pub(crate) struct WorkerSession<'a> {
    pub(crate) program: &'a Path,
    pub(crate) process: RefCell<Option<WorkerProcess>>,
    pub(crate) rejected: &'a RejectedSources,
    pub(crate) cancel: &'a CancellationToken,
    pub(crate) cpu_limit: Duration,
    pub(crate) account: &'a CpuAccount,
    pub(crate) heaps: &'a Heaps,
    /// See [`Heaps::full`].
    pub(crate) end_idle: &'a dyn Fn(),
    pub(crate) needs_full_heap: Cell<bool>,
    pub(crate) may_raise_limits: bool,
    /// The factor that applies to the limits: 1, or [`RAISED_LIMITS`].
    pub(crate) factor: Cell<u32>,
}

pub(crate) fn cancelled() -> RegistryError {
    RegistryErrorCode::StoreFailure.error("The request was cancelled.")
}

impl WorkerSession<'_> {
    fn start_process(&self) -> Result<WorkerProcess, WorkerFailure> {
        let heap = if self.needs_full_heap.get() || self.factor.get() > 1 {
            let heap = self.heaps.full(self.factor.get(), self.cancel, self.end_idle);
            heap.ok_or(WorkerFailure::Cancelled)?
        } else {
            self.heaps.initial()
        };
        WorkerProcess::start(self.program, heap).map_err(|error| {
            WorkerFailure::Unavailable(format!("cannot start {}: {error}", self.program.display()))
        })
    }

    fn call(
        &self,
        command: WorkerCommand<&SchemaSource, &SchemaTask>,
        data: &[u8],
        account: &CpuAccount,
    ) -> Result<(CommandOutcome, Vec<u8>), WorkerFailure> {
        if self.cancel.is_cancelled() {
            return Err(WorkerFailure::Cancelled);
        }
        let cpu_limit = (self.cpu_limit * self.factor.get())
            .checked_sub(account.used())
            .ok_or(WorkerFailure::OutOfTime)?;
        let mut process = self.process.take().map_or_else(|| self.start_process(), Ok)?;
        let (response, result) =
            process.call(&WorkerRequest { command, cpu_limit }, data, self.cancel, account)?;
        self.process.replace(Some(process));
        Ok((response.outcome, result))
    }

    fn error(&self, failure: WorkerFailure) -> RegistryError {
        let amount = match failure {
            WorkerFailure::NeedsFullHeap | WorkerFailure::OutOfMemory => format!(
                "{} MiB of memory",
                (MEMORY_BYTES >> 20) * u64::from(self.factor.get())
            ),
            WorkerFailure::OutOfTime => format!("{:?} of CPU time", self.cpu_limit * self.factor.get()),
            WorkerFailure::Panicked => {
                return RegistryErrorCode::InvalidSchema
                    .error("The schema or the record crashes its parser. Report this as a bug.");
            }
            WorkerFailure::Cancelled => return cancelled(),
            WorkerFailure::Unavailable(why) => {
                tracing::warn!(why, "a schema worker process failed");
                return RegistryErrorCode::StoreFailure
                    .error(format!("The broker's schema worker failed: {why}. Retry later."));
            }
        };
        RegistryErrorCode::InvalidSchema.error(format!(
            "Too expensive: the work needs more than {amount}. Use a smaller schema or record, fewer references, or a \
             compatibility level that compares fewer versions."
        ))
    }

    fn load_and_run(
        &self,
        source: &SchemaSource,
        task: &SchemaTask,
        data: &[u8],
        account: &CpuAccount,
    ) -> Result<Vec<u8>, RegistryError> {
        let has_all_time = account.used().is_zero();
        let mut is_reused = self.process.borrow().is_some();
        let mut is_loading = !is_reused;
        loop {
            let response = if is_loading {
                self.call(WorkerCommand::Load(source), &[], account)
            } else {
                self.call(WorkerCommand::Run(source.key(), task), data, account)
            };
            let error = match response {
                Ok((CommandOutcome::Done, result)) if !is_loading => return Ok(result),
                Ok((CommandOutcome::Done | CommandOutcome::NotLoaded, _)) => {
                    is_loading = !is_loading;
                    continue;
                }
                Err(WorkerFailure::NeedsFullHeap) => {
                    self.needs_full_heap.set(true);
                    (is_reused, is_loading) = (false, true);
                    continue;
                }
                // Other schemas may have filled the worker's memory, or it was killed while idle. Only a new one can tell.
                Err(WorkerFailure::OutOfMemory | WorkerFailure::Unavailable(_)) if is_reused => {
                    (is_reused, is_loading) = (false, true);
                    continue;
                }
                Err(WorkerFailure::OutOfTime) if account.has_indexed() => RegistryErrorCode::StoreFailure.error(
                    "The request has used its CPU time to parse stored schemas. Retry it; the broker keeps the results.",
                ),
                Err(WorkerFailure::OutOfMemory | WorkerFailure::OutOfTime)
                    if is_loading && self.may_raise_limits && self.factor.get() == 1 =>
                {
                    self.factor.set(RAISED_LIMITS);
                    continue;
                }
                Ok((CommandOutcome::Failed(error), _)) => error,
                Err(failure) => self.error(failure),
            };
            if is_loading && has_all_time && !error.is_transient() {
                self.rejected.add(source, &error);
            }
            return Err(error);
        }
    }
}

impl TaskRunner for WorkerSession<'_> {
    fn run(&self, source: &SchemaSource, task: &SchemaTask, data: &[u8]) -> Result<Vec<u8>, RegistryError> {
        self.rejected.check(source)?;
        if !task.is_indexing() || self.account.has_indexed() {
            return self.load_and_run(source, task, data, self.account);
        }
        // The first such task gets the whole limit. So each retry makes progress, and an expensive request cannot make a stored
        // schema look unusable.
        let own = CpuAccount::default();
        let result = self.load_and_run(source, task, data, &own);
        self.account.charge(own.used());
        self.account.set_indexed();
        result
    }
}
