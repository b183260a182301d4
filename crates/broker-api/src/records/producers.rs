//! A pool of producer ids for gRPC clients.
//!
//! A producer id makes it safe to retry a batch with an unknown outcome, because the leader detects duplicates
//! (KIP-98). Each call borrows one producer while it writes. The number of ids therefore matches the number of
//! concurrent calls, which keeps the partitions' producer state small.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use protocol::{ErrorCode, ProducerId, TopicPartition};
use tokio::time::{Instant, sleep, timeout_at};

use super::batches::IdempotentSequence;
use broker::control_plane::producer_ids::ProducerIdAllocator;

/// The delay before retrying a request to the controller for a block of producer ids.
const PAUSE: Duration = Duration::from_millis(100);
/// The maximum number of idle producers in the pool.
const MAX_IDLE_PRODUCERS: usize = 256;
/// The maximum number of partitions that a producer may have written to and still be returned to the pool.
const PARTITIONS: usize = 1000;
/// The idle time after which a pooled producer is dropped, because leaders expire producer state
/// (`producer.id.expiration.ms`).
const IDLE: Duration = Duration::from_secs(600);

/// The pool of idle producers. Clones share the pool.
#[derive(Clone, Debug)]
pub(super) struct IdempotentProducerPool {
    ids: ProducerIdAllocator,
    idle: Arc<Mutex<Vec<PooledProducer>>>,
}

/// A producer id, and the next sequence number in each partition that it has written to.
#[derive(Debug)]
pub(super) struct PooledProducer {
    id: ProducerId,
    next: HashMap<TopicPartition, i32>,
    used: Instant,
}

impl IdempotentProducerPool {
    pub(super) fn new(ids: ProducerIdAllocator) -> Self {
        Self {
            ids,
            idle: Arc::default(),
        }
    }

    /// Takes a producer for exclusive use. A producer that is not returned, for example after a batch with an unknown
    /// outcome, is never reused.
    pub(super) async fn borrow(&self, deadline: Instant) -> Result<PooledProducer, ErrorCode> {
        if let Some(producer) = self.kept() {
            return Ok(producer);
        }
        loop {
            // Nothing has been sent yet, so a timeout here is safe to retry.
            let id = timeout_at(deadline, self.ids.next()).await;
            match id.unwrap_or(Err(ErrorCode::CoordinatorLoadInProgress)) {
                Ok(id) => {
                    return Ok(PooledProducer {
                        id,
                        next: HashMap::new(),
                        used: Instant::now(),
                    });
                }
                Err(error) if Instant::now() + PAUSE >= deadline => return Err(error),
                Err(_) => sleep(PAUSE).await,
            }
        }
    }

    /// Takes the most recently used idempotent producer out of the pool.
    fn kept(&self) -> Option<PooledProducer> {
        let mut idle = self.idle.lock();
        idle.retain(PooledProducer::is_fresh);
        idle.pop()
    }

    /// Returns a producer to the pool. All of its batches must have been acknowledged.
    pub(super) fn return_to_pool(&self, mut producer: PooledProducer) {
        producer.used = Instant::now();
        let mut idle = self.idle.lock();
        if producer.next.len() <= PARTITIONS && idle.len() < MAX_IDLE_PRODUCERS {
            idle.push(producer);
        }
    }
}

impl PooledProducer {
    /// Whether it was used recently enough that leaders still have its state.
    pub(super) fn is_fresh(&self) -> bool {
        self.used.elapsed() < IDLE
    }

    /// The producer id and sequence number for the next batch to partition `tp`.
    pub(super) fn sequence(&self, tp: TopicPartition) -> IdempotentSequence {
        IdempotentSequence {
            producer: self.id,
            next: self.next.get(&tp).copied().unwrap_or(0),
        }
    }

    /// Records that everything before `sequence` was acknowledged.
    pub(super) fn reached(&mut self, tp: TopicPartition, sequence: IdempotentSequence) {
        self.used = Instant::now();
        self.next.insert(tp, sequence.next);
    }
}
