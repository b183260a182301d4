//! Runs expensive validation off the async workers.

use std::sync::Arc;
use std::thread::available_parallelism;

use bytes::Bytes;
use tokio::sync::Semaphore;

use super::{
    error::RecordError,
    rules::{RecordValidationRules, ValidatedRecords},
    validate::{validate, validate_briefly},
};

/// The batch size above which validation on an async task yields to other tasks afterwards.
const TURN_BYTES: usize = 128 << 10;

/// Validates batches without blocking other tasks on the same thread. Clones share the concurrency limit.
#[derive(Clone, Debug)]
pub struct BatchValidator {
    /// Limits concurrent validations on blocking threads to one per CPU, because more would not add throughput.
    places: Arc<Semaphore>,
}

impl BatchValidator {
    /// Creates a validator that can use all CPUs.
    pub fn new() -> Self {
        let places = available_parallelism().map_or(1, usize::from);
        Self {
            places: Arc::new(Semaphore::new(places)),
        }
    }

    /// Runs [`validate`] inline if that is cheap. It uses a blocking thread if the batch is large, expands greatly or
    /// needs recompression. Those threads are granted in FIFO order.
    pub async fn validate(
        &self,
        batches: Bytes,
        rules: RecordValidationRules,
    ) -> Result<ValidatedRecords, RecordError> {
        if let Some(validated) = validate_briefly(&batches, &rules) {
            // One request may contain a hundred such batches.
            if batches.len() > TURN_BYTES {
                tokio::task::yield_now().await;
            }
            return validated;
        }
        self.beside(move || validate(batches, &rules)).await
    }

    /// Runs other CPU-heavy work on a batch, such as compression, on a blocking thread under the same concurrency limit
    /// as validation.
    pub async fn beside<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        // The semaphore is never closed. A missing permit would merely lift the limit.
        let place = Arc::clone(&self.places).acquire_owned().await.ok();
        let working = tokio::task::spawn_blocking(move || {
            let done = work();
            drop(place);
            done
        });
        match working.await {
            Ok(done) => done,
            Err(error) => match error.try_into_panic() {
                Ok(panic) => std::panic::resume_unwind(panic),
                // The runtime is shutting down, and will drop this task too.
                Err(_) => std::future::pending().await,
            },
        }
    }
}

impl Default for BatchValidator {
    fn default() -> Self {
        Self::new()
    }
}
