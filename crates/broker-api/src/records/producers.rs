//! A pool of producer ids for gRPC and REST clients.
//!
//! A producer id makes it safe to retry a batch with an unknown outcome, because the leader detects duplicates
//! (KIP-98). Each write borrows one producer, and returns it even after a failure. The number of ids therefore matches
//! the number of concurrent writes, which keeps the partitions' producer state small.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use protocol::{ErrorCode, ProducerEpoch, ProducerId, TopicPartition};
use tokio::time::{Instant, sleep, timeout_at};

use super::batches::IdempotentSequence;
use broker::control_plane::producer_ids::ProducerIdAllocator;

/// The delay before retrying a request to the controller for a block of producer ids.
const PAUSE: Duration = Duration::from_millis(100);
/// How long a producer uses one epoch. The next begins without sequence numbers, so those of deleted partitions do not
/// accumulate.
const EPOCH_LIFETIME: Duration = Duration::from_secs(600);
/// When an unused producer is dropped. Partitions have forgotten it by then, with the default `producer.id.expiration.ms`.
const MAX_IDLE: Duration = Duration::from_hours(24);
/// Only this many idle producers keep the sequence numbers of more than [`FEW_PARTITIONS`].
const RECENT_PRODUCERS: usize = 32;
const FEW_PARTITIONS: usize = 100;

/// The idle producers, least recently used first.
type IdleProducers = Mutex<VecDeque<Producer>>;

/// The pool of idle producers. Clones share the pool.
#[derive(Clone, Debug)]
pub(super) struct IdempotentProducerPool {
    ids: ProducerIdAllocator,
    idle: Arc<IdleProducers>,
}

#[derive(Debug)]
struct Producer {
    id: ProducerId,
    epoch: ProducerEpoch,
    epoch_began: Instant,
    /// The next sequence number in each partition that it has written to in this epoch.
    next: HashMap<TopicPartition, i32>,
    /// The number of partitions whose sequence number is unknown, because a write was not acknowledged or it was forgotten.
    unknown: usize,
}

impl Producer {
    fn new(id: ProducerId, epoch: ProducerEpoch) -> Self {
        Self {
            id,
            epoch,
            epoch_began: Instant::now(),
            next: HashMap::new(),
            unknown: 0,
        }
    }

    /// Prepares the producer for another write. After an unknown outcome it needs a new epoch, in which all sequences
    /// start at 0 (KIP-360). Returns `None` if no epoch is left.
    fn reuse(self) -> Option<Self> {
        if self.unknown == 0 && self.epoch_began.elapsed() < EPOCH_LIFETIME {
            return Some(self);
        }
        let epoch = self.epoch.0 + 1;
        (epoch < i16::MAX).then(|| Self::new(self.id, ProducerEpoch(epoch)))
    }
}

/// A producer in exclusive use. Dropping it returns it to the pool.
#[derive(Debug)]
pub(super) struct PooledProducer<'a> {
    producer: Producer,
    pool: &'a IdleProducers,
}

impl IdempotentProducerPool {
    pub(super) fn new(ids: ProducerIdAllocator) -> Self {
        Self {
            ids,
            idle: Arc::default(),
        }
    }

    /// Takes the most recently used producer, or a new one if all are in use.
    pub(super) async fn borrow(&self, deadline: Instant) -> Result<PooledProducer<'_>, ErrorCode> {
        if let Some(producer) = PooledProducer::take(&self.idle) {
            return Ok(producer);
        }
        loop {
            // Nothing has been sent yet, so a timeout here is safe to retry.
            let id = timeout_at(deadline, self.ids.next()).await;
            match id.unwrap_or(Err(ErrorCode::CoordinatorLoadInProgress)) {
                Ok(id) => {
                    return Ok(PooledProducer {
                        producer: Producer::new(id, ProducerEpoch(0)),
                        pool: &self.idle,
                    });
                }
                Err(error) if Instant::now() + PAUSE >= deadline => return Err(error),
                Err(_) => sleep(PAUSE).await,
            }
        }
    }
}

impl<'a> PooledProducer<'a> {
    fn take(pool: &'a IdleProducers) -> Option<Self> {
        let mut idle = pool.lock();
        if idle
            .front()
            .is_some_and(|oldest| oldest.epoch_began.elapsed() > MAX_IDLE)
        {
            idle.pop_front();
        }
        let producer = std::iter::from_fn(|| idle.pop_back()).find_map(Producer::reuse)?;
        Some(Self { producer, pool })
    }

    /// Begins the write to partition `tp`, and returns the sequence of its first batch.
    pub(super) fn begin(&mut self, tp: TopicPartition) -> IdempotentSequence {
        self.producer.unknown += 1;
        IdempotentSequence {
            producer: self.producer.id,
            epoch: self.producer.epoch,
            next: self.producer.next.get(&tp).copied().unwrap_or(0),
        }
    }

    /// Ends the write to partition `tp`, of which everything before `sequence` was acknowledged.
    pub(super) fn reached(&mut self, tp: TopicPartition, sequence: IdempotentSequence) {
        self.producer.unknown -= 1;
        self.producer.next.insert(tp, sequence.next);
    }
}

impl Drop for PooledProducer<'_> {
    fn drop(&mut self) {
        let next = std::mem::take(&mut self.producer.next);
        let mut idle = self.pool.lock();
        idle.push_back(Producer {
            next,
            ..self.producer
        });
        if let Some(older) = idle.iter_mut().nth_back(RECENT_PRODUCERS)
            && older.next.len() > FEW_PARTITIONS
        {
            older.unknown += std::mem::take(&mut older.next).len();
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::{PartitionIndex, TopicId};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_id_outlasts_many_partitions_failures_and_pauses() {
        let pool = Mutex::new([Producer::new(ProducerId(7), ProducerEpoch(0))].into());
        let topic = TopicId::random();
        let write = |partition, is_acknowledged| {
            let tp = TopicPartition::new(topic, PartitionIndex(partition));
            let mut producer = PooledProducer::take(&pool)?;
            let sequence = producer.begin(tp);
            if is_acknowledged {
                producer.reached(tp, sequence.after(1));
            }
            Some((sequence.epoch.0, sequence.next))
        };
        assert!((0..2000).all(|partition| write(partition, true) == Some((0, 0))));
        assert_eq!(write(0, false), Some((0, 1)));
        assert_eq!(write(0, true), Some((1, 0)));
        tokio::time::advance(EPOCH_LIFETIME).await;
        for epoch in 2..i16::MAX {
            assert_eq!(write(0, false), Some((epoch, 0)));
        }
        assert_eq!(write(0, true), None);
    }
}
