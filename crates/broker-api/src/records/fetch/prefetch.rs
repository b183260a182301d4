//! Broker-wide limits on the read-ahead memory and concurrent decoding of fetch streams.

use std::sync::Arc;

use memory_budget::Share;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use record_validation::BatchValidator;

/// The broker-wide memory budget for records that gRPC fetch streams have read but not sent yet. Clones share the
/// budget.
#[derive(Clone, Debug)]
pub(in crate::records) struct PrefetchBudget {
    /// The remaining read-ahead memory, as one semaphore permit per byte.
    bytes: Arc<Semaphore>,
    /// Limits how many batches are decoded concurrently. It is separate from the limit for produce validation, so that
    /// decoding does not delay Kafka producers.
    pub(super) decoding: BatchValidator,
    /// The same limit for streams that decode with schemas, which can wait long for a worker.
    pub(super) schema_decoding: BatchValidator,
}

/// Read-ahead memory that a fetch stream has reserved. It is released on drop.
#[derive(Debug)]
pub(super) struct PrefetchReservation {
    /// The permits for the reserved bytes. `None` only if the semaphore is closed, which never happens and would merely
    /// lift the limit.
    permit: Option<OwnedSemaphorePermit>,
}

impl PrefetchBudget {
    pub(in crate::records) fn new() -> Self {
        Self::of(Share::GrpcFetches.bytes())
    }

    fn of(bytes: usize) -> Self {
        Self {
            bytes: Arc::new(Semaphore::new(bytes)),
            decoding: BatchValidator::new(),
            schema_decoding: BatchValidator::new(),
        }
    }

    /// Reserves `bytes`, capped at the whole budget. Waiters are served in FIFO order.
    pub(super) async fn take(&self, bytes: usize) -> PrefetchReservation {
        let permits = bytes.clamp(1, Share::GrpcFetches.bytes()) as u32;
        let permit = Arc::clone(&self.bytes).acquire_many_owned(permits).await;
        PrefetchReservation { permit: permit.ok() }
    }
}

impl PrefetchReservation {
    /// Releases the part of the reservation above `bytes`.
    pub(super) fn shrink_to(&mut self, bytes: usize) {
        if let Some(permit) = &mut self.permit {
            let surplus = permit.num_permits().saturating_sub(bytes);
            drop(permit.split(surplus));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn unused_reserved_memory_is_released_to_other_streams() {
        let ahead = PrefetchBudget::of(100);
        let mut first = ahead.take(80).await;
        let second = ahead.take(50);
        tokio::pin!(second);
        assert!(
            futures::poll!(second.as_mut()).is_pending(),
            "80 and 50 are too many"
        );
        first.shrink_to(50);
        let second = second.await;
        drop((first, second));
        assert_eq!(ahead.bytes.available_permits(), 100);
    }
}
