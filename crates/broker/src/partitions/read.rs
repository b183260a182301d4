//! Fetches several partitions for one consumer within a shared size limit, and waits for `min_bytes`.
//!
//! While a fetch waits, it reads only new records, and only from partitions that advanced. Rereading everything on each
//! append would take quadratic time.

use std::{collections::HashSet, sync::Arc, time::Duration};

use parking_lot::Mutex;
use protocol::{BrokerId, ErrorCode, LeaderEpoch, Offset, TopicPartition};
use replication::{
    ClientReadRequest, FetchIsolation, FetchedRecords, ListenerSubscription, Partition, ProgressListener,
};
use storage::{Records, TransferMode};
use tokio::{sync::Notify, time::Instant};

use crate::clients::memory::{ClientMemoryPool, MemoryReservation, PAGE, SMALLEST_RESPONSE};
use crate::metric_names;

/// The maximum response size, regardless of the consumer's limit. One batch may exceed it.
pub(crate) const MAX_RESPONSE: usize = 64 * 1024 * 1024;

/// How long a fetch that is waiting for `min_bytes` may keep the records it has already read in memory, if client
/// memory is low.
const HOLDING: Duration = Duration::from_secs(1);

/// One partition to read.
#[derive(Debug)]
pub(crate) struct PartitionFetchParams {
    pub(crate) replica: Result<Arc<Partition>, ErrorCode>,
    pub(crate) from: Offset,
    pub(crate) max_bytes: usize,
    pub(crate) current_leader_epoch: Option<LeaderEpoch>,
    pub(crate) last_fetched_epoch: Option<LeaderEpoch>,
    /// Which replicas may serve the read.
    pub(crate) replicas: ConsumerReadReplicaPolicy,
    pub(crate) transfer: TransferMode,
}

/// The replicas from which a consumer may read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ConsumerReadReplicaPolicy {
    /// Only the leader.
    #[default]
    Leader,
    /// The leader, or any follower that is connected to it (KIP-392).
    AnyReplica,
    /// The consumer is redirected to this preferred read replica and gets no records from this broker.
    Elsewhere(BrokerId),
}

/// Limits shared by all partitions of a fetch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchLimits {
    pub(crate) isolation: FetchIsolation,
    /// The fetch waits for this many bytes, until `wait_until`.
    pub(crate) min_bytes: usize,
    /// The maximum total size in bytes. The first batch is returned even if it is larger.
    pub(crate) max_bytes: usize,
    /// The deadline, or `None` to respond immediately.
    pub(crate) wait_until: Option<Instant>,
}

/// Reads the partitions in order, up to the size limit. Waits for `min_bytes` unless a partition has an error, a
/// diverging epoch or a redirect. An empty request returns immediately. Copied records count against `memory` until the
/// caller drops them.
pub(crate) async fn read(
    wanted: &[PartitionFetchParams],
    limits: FetchLimits,
    memory: &ClientMemoryPool,
) -> Vec<Result<FetchedRecords<Records>, ErrorCode>> {
    let max_bytes = limits.max_bytes.min(MAX_RESPONSE);
    let min_bytes = limits.min_bytes.min(memory.largest_response(max_bytes));
    let is_sent_away =
        |wanted: &PartitionFetchParams| matches!(wanted.replicas, ConsumerReadReplicaPolicy::Elsewhere(_));
    let may_wait = min_bytes > 0 && !wanted.is_empty() && !wanted.iter().any(is_sent_away);
    let wait_until = limits.wait_until.filter(|_| may_wait);
    // Subscribe before the first read, so that no progress is missed.
    let wake = Arc::new(FetchWaker::default());
    let listening: Vec<ListenerSubscription> = if wait_until.is_some() {
        let listener: Arc<dyn ProgressListener> = Arc::<FetchWaker>::clone(&wake);
        wanted
            .iter()
            .filter_map(|wanted| wanted.replica.as_ref().ok())
            .map(|replica| replica.subscribe_high_watermark(Arc::clone(&listener)))
            .collect()
    } else {
        Vec::new()
    };
    let mut gathering = FetchAccumulator::new(wanted, max_bytes, limits.isolation, memory);
    gathering.read_all().await;
    if let Some(until) = wait_until {
        while !gathering.urgent && gathering.ready() < min_bytes {
            let next_check = gathering.next_check(until);
            let moved = tokio::time::timeout_at(next_check, wake.moved()).await;
            let Ok(moved) = moved else {
                if next_check < until && !memory.is_short() {
                    continue;
                }
                // Read again to report the latest state, such as a new log start offset.
                gathering.stale = true;
                break;
            };
            gathering.read_moved(&moved).await;
        }
    }
    drop(listening);
    if gathering.stale {
        gathering = FetchAccumulator::new(wanted, max_bytes, limits.isolation, memory);
        gathering.read_all().await;
    }
    let found: Vec<_> = gathering.parts.into_iter().map(|part| part.found).collect();
    for (found, wanted) in found.iter().zip(wanted) {
        if let (Ok(found), Ok(replica)) = (found, &wanted.replica) {
            replica.traffic().gave(found.records.len() as u64);
        }
    }
    let bytes: usize = found.iter().flatten().map(|read| read.records.len()).sum();
    metrics::counter!(metric_names::TOPIC_BYTES_OUT).increment(bytes as u64);
    found
}

/// Wakes a waiting fetch and records which partitions advanced.
#[derive(Default)]
struct FetchWaker {
    moved: Mutex<HashSet<TopicPartition>>,
    told: Notify,
}

impl FetchWaker {
    /// Waits until a partition has advanced, and returns all that have advanced since the last call.
    async fn moved(&self) -> HashSet<TopicPartition> {
        loop {
            self.told.notified().await;
            let moved = std::mem::take(&mut *self.moved.lock());
            if !moved.is_empty() {
                return moved;
            }
        }
    }
}

impl ProgressListener for FetchWaker {
    fn progressed(&self, partition: TopicPartition) {
        self.moved.lock().insert(partition);
        // Stores a permit if no task is waiting yet.
        self.told.notify_one();
    }
}

/// The results accumulated by one fetch.
struct FetchAccumulator<'a> {
    wanted: &'a [PartitionFetchParams],
    parts: Vec<PartitionFetchResult>,
    max_bytes: usize,
    isolation: FetchIsolation,
    memory: &'a ClientMemoryPool,
    /// The number of record bytes that the fetch has found so far, over all partitions.
    total: usize,
    /// Whether a partition's result requires an immediate response.
    urgent: bool,
    /// Whether the per-partition results are out of date, so that all partitions must be read again before the response
    /// is sent.
    stale: bool,
}

/// The records and offsets that a fetch has read from one partition.
struct PartitionFetchResult {
    found: Result<FetchedRecords<Records>, ErrorCode>,
    /// The partition's record bytes that count towards the fetch's `min_bytes`. This includes new records that were
    /// only measured while waiting and are not in `found`.
    bytes: usize,
    /// The offset after the last record that has been counted towards the fetch's `min_bytes`.
    next: Offset,
    /// Whether the partition has more records than its size limit allows.
    full: bool,
}

impl<'a> FetchAccumulator<'a> {
    fn new(
        wanted: &'a [PartitionFetchParams],
        max_bytes: usize,
        isolation: FetchIsolation,
        memory: &'a ClientMemoryPool,
    ) -> Self {
        Self {
            wanted,
            parts: Vec::with_capacity(wanted.len()),
            max_bytes,
            isolation,
            memory,
            total: 0,
            urgent: false,
            stale: false,
        }
    }

    /// The bytes available for the response. A partition with more data than its limit counts as its limit, even if its
    /// whole batches add up to less, because waiting would not add more.
    fn ready(&self) -> usize {
        let count = |(part, wanted): (&PartitionFetchResult, &PartitionFetchParams)| {
            if part.full {
                wanted.max_bytes.max(part.bytes)
            } else {
                part.bytes
            }
        };
        let ready = self.parts.iter().zip(self.wanted).map(count);
        ready.fold(0, usize::saturating_add)
    }

    /// When a waiting fetch next checks for memory pressure, at `until` at the latest.
    fn next_check(&self, until: Instant) -> Instant {
        if self.total < PAGE {
            until
        } else {
            until.min(Instant::now() + HOLDING)
        }
    }

    /// How many of `wanted` bytes fit in the response. This shrinks as concurrent fetches take memory.
    fn room(&self, wanted: usize) -> usize {
        let largest = self.memory.largest_response(self.max_bytes);
        wanted.min(largest.saturating_sub(self.total))
    }

    /// Reads every requested partition from its fetch offset.
    async fn read_all(&mut self) {
        for wanted in self.wanted {
            let room = self.room(wanted.max_bytes);
            let part = self.read_part(wanted, wanted.from, room).await;
            self.total += part.bytes;
            self.urgent |= is_urgent(&part.found);
            self.parts.push(part);
        }
    }

    /// Reads the records that these partitions gained since the previous read.
    async fn read_moved(&mut self, moved: &HashSet<TopicPartition>) {
        for at in 0..self.parts.len() {
            let (wanted, known) = (&self.wanted[at], &self.parts[at]);
            let has_moved = matches!(&wanted.replica, Ok(replica) if moved.contains(&replica.tp()));
            if !has_moved || known.full {
                continue;
            }
            let (before, next) = (known.bytes, known.next);
            let room = self.room(wanted.max_bytes.saturating_sub(before));
            let more = self.read_part(wanted, next, room).await;
            self.total += more.bytes;
            self.urgent |= is_urgent(&more.found);
            let known = &mut self.parts[at];
            if before == 0 {
                *known = more;
            } else {
                self.stale = true;
                known.bytes += more.bytes;
                known.next = more.next;
                known.full = more.full;
            }
        }
    }

    /// Reads at most `max_bytes` of one partition, except that the response's first batch is returned whatever its
    /// size. If no memory is free, it tries a small read, and queues for memory if that is not enough.
    async fn read_part(
        &self,
        wanted: &PartitionFetchParams,
        from: Offset,
        max_bytes: usize,
    ) -> PartitionFetchResult {
        let first = self.total == 0;
        let read = |max_bytes, min_one_batch, held| {
            let amount = PartitionReadLimit {
                max_bytes,
                min_one_batch,
            };
            read_part(wanted, from, self.isolation, amount, held)
        };
        if let Some(held) = self.memory.try_to_read(max_bytes) {
            return read(max_bytes, first, held).await;
        }
        let little = read(max_bytes.min(PAGE - 1), false, MemoryReservation::default()).await;
        if !first || little.bytes > 0 || !little.full {
            return little;
        }
        let some = max_bytes.min(SMALLEST_RESPONSE);
        match self.memory.reserve_for_response(some).await {
            Some(held) => read(some, true, held).await,
            None => little,
        }
    }
}

/// Whether this result requires an immediate response.
fn is_urgent(found: &Result<FetchedRecords<Records>, ErrorCode>) -> bool {
    found.as_ref().map_or(true, |read| read.diverging_epoch.is_some())
}

/// The size limit for reading one partition.
#[derive(Clone, Copy)]
struct PartitionReadLimit {
    max_bytes: usize,
    /// Whether the first batch is returned even if it exceeds the size limit.
    min_one_batch: bool,
}

/// Reads at most `amount` from one partition, using the memory reserved in `held`.
async fn read_part(
    wanted: &PartitionFetchParams,
    from: Offset,
    isolation: FetchIsolation,
    amount: PartitionReadLimit,
    held: MemoryReservation,
) -> PartitionFetchResult {
    let failed = |error| PartitionFetchResult {
        found: Err(error),
        bytes: 0,
        next: from,
        full: false,
    };
    let replica = match &wanted.replica {
        Ok(replica) => replica,
        Err(error) => return failed(*error),
    };
    let elsewhere = matches!(wanted.replicas, ConsumerReadReplicaPolicy::Elsewhere(_));
    let request = ClientReadRequest {
        from,
        max_bytes: if elsewhere { 0 } else { amount.max_bytes },
        min_one_batch: amount.min_one_batch && !elsewhere,
        isolation,
        current_leader_epoch: wanted.current_leader_epoch,
        // This applies to the client's current fetch offset.
        last_fetched_epoch: wanted.last_fetched_epoch.filter(|_| from == wanted.from),
        from_follower_ok: wanted.replicas == ConsumerReadReplicaPolicy::AnyReplica,
    };
    let (read, next) = match replica.fetch(request, wanted.transfer).await {
        Ok(read) => read,
        Err(error) => return failed(error.code()),
    };
    let end = match isolation {
        FetchIsolation::ReadUncommitted => read.high_watermark,
        FetchIsolation::ReadCommitted => read.last_stable_offset,
    };
    PartitionFetchResult {
        bytes: read.records.len(),
        next,
        full: read.diverging_epoch.is_none() && end.is_some_and(|end| next < end),
        found: Ok(read.map(|records| match records {
            Records::Memory(bytes) => Records::Memory(held.count(bytes)),
            Records::File(_) => records,
        })),
    }
}
