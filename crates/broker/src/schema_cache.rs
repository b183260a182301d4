//! This broker's copy of the schema registry.
//!
//! One task (`service::schemas::follower`) replays `_schemas` and publishes snapshots here. It starts with the first request for a
//! current snapshot, so a cluster that does not use the registry pays nothing for it.

use std::sync::Arc;
use std::thread::available_parallelism;

use parking_lot::Mutex;
use protocol::{Offset, TopicId};
use schema_worker::SchemaWorkers;
use schemas::{Registry, RegistryError, RegistryErrorCode};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, timeout_at};

/// The registry at one offset of `_schemas`.
#[derive(Clone, Debug, Default)]
pub(crate) struct RegistrySnapshot {
    pub(crate) registry: Registry,
    /// The id of `_schemas` and the offset after the last applied record, or `None` if there is no such topic.
    pub(crate) position: Option<(TopicId, Offset)>,
    /// The snapshot contains every change that was committed before this time.
    pub(crate) current_at: Option<Instant>,
}

/// The latest snapshot of the registry, and the means to get a current one.
#[derive(Debug)]
pub struct SchemaCache {
    latest: watch::Sender<Arc<RegistrySnapshot>>,
    refresh_requested: Notify,
    /// The reason why the last attempt to read `_schemas` failed, if it did.
    failure: Mutex<Option<String>>,
    pub(crate) workers: Arc<SchemaWorkers>,
    /// Limits the blocking threads that serve requests without a worker to one per core.
    threads: Arc<Semaphore>,
}

impl Default for SchemaCache {
    fn default() -> Self {
        Self::new()
    }
}

impl SchemaCache {
    pub fn new() -> Self {
        Self {
            latest: watch::Sender::default(),
            refresh_requested: Notify::new(),
            failure: Mutex::default(),
            workers: Arc::default(),
            threads: Arc::new(Semaphore::new(available_parallelism().map_or(1, usize::from))),
        }
    }

    /// The latest snapshot. It is empty before the first refresh, and afterwards normally at most a second old.
    pub(crate) fn latest(&self) -> Arc<RegistrySnapshot> {
        Arc::clone(&self.latest.borrow())
    }

    /// A snapshot with every change that was committed before this call. Concurrent callers share one read.
    pub(crate) async fn current(&self, deadline: Instant) -> Result<Arc<RegistrySnapshot>, RegistryError> {
        let (called, mut snapshots) = (Instant::now(), self.latest.subscribe());
        self.refresh_requested.notify_one();
        let current = snapshots.wait_for(|snapshot| snapshot.current_at >= Some(called));
        if let Ok(Ok(snapshot)) = timeout_at(deadline, current).await {
            return Ok(Arc::clone(&snapshot));
        }
        let failure = self.failure.lock().clone();
        let why = failure
            .as_deref()
            .unwrap_or("this broker is still reading _schemas");
        Err(RegistryErrorCode::StoreFailure.error(format!(
            "The schema registry is not available: {why}. Retry later."
        )))
    }

    /// Waits until someone needs a current snapshot.
    pub(crate) async fn refresh_requested(&self) {
        self.refresh_requested.notified().await;
    }

    pub(crate) fn publish(&self, snapshot: RegistrySnapshot) {
        *self.failure.lock() = None;
        self.latest.send_replace(Arc::new(snapshot));
    }

    /// Records why `_schemas` cannot be read.
    pub(crate) fn report_failure(&self, why: &str) {
        *self.failure.lock() = Some(why.to_owned());
    }

    /// Runs work that needs no parsed schema on a blocking thread.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, RegistryError> + Send + 'static,
    ) -> Result<T, RegistryError> {
        // The semaphore is never closed.
        let permit = Arc::clone(&self.threads).acquire_owned().await;
        let done = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        done.await.map_err(internal_error)?
    }
}

/// The error for a task that panicked or was cancelled.
pub(crate) fn internal_error(error: tokio::task::JoinError) -> RegistryError {
    RegistryErrorCode::StoreFailure.error(format!("The request failed inside the broker: {error}"))
}
