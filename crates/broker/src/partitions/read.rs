//! Fetches several partitions for one consumer within a shared size limit, and waits for `min_bytes`.
//!
//! While a fetch waits, it reads only new records, and only from partitions that advanced. Rereading everything on each
//! append would take quadratic time.

use std::sync::LazyLock;
use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use protocol::{BrokerId, ErrorCode, LeaderEpoch, Offset};
use replication::{
    ClientReadRequest, FetchAttempt, FetchIsolation, FetchedRecords, ListenerSubscription, Partition,
};
use storage::{Records, TransferMode};
use tokio::time::Instant;

use super::change_queue::{ChangedSlots, PartitionChangeQueue};
use super::fetch_request::FetchPartition;
use crate::clients::memory::{ClientMemoryPool, MemoryReservation, PAGE, SMALLEST_RESPONSE};
use crate::metric_names;

/// The maximum response size, regardless of the consumer's limit. One batch may exceed it, and so may a Kafka Fetch
/// if `fetch.max.bytes` and the clients' memory allow that.
pub(crate) const MAX_RESPONSE: usize = 64 * 1024 * 1024;

/// How long a fetch that is waiting for `min_bytes` may keep the records it has already read in memory, if client
/// memory is low.
const HOLDING: Duration = Duration::from_secs(1);

/// How long a fetch goes on to further partitions while it reads from the disk. On a busy disk each may wait for its turn,
/// and all of them together could outlast the client's timeout.
const COLD_READ_TIME: Duration = Duration::from_secs(1);

static TOPIC_BYTES_OUT: LazyLock<metrics::Counter> =
    LazyLock::new(|| metrics::counter!(metric_names::TOPIC_BYTES_OUT));

/// One partition to read.
#[derive(Debug)]
pub struct PartitionFetchParams {
    pub(crate) replica: Result<Arc<Partition>, ErrorCode>,
    pub(crate) from: Offset,
    pub(crate) max_bytes: usize,
    pub(crate) current_leader_epoch: Option<LeaderEpoch>,
    pub(crate) last_fetched_epoch: Option<LeaderEpoch>,
    /// Which replicas may serve the read.
    pub(crate) replicas: ConsumerReadReplicaPolicy,
    pub(crate) transfer: TransferMode,
}

impl PartitionFetchParams {
    pub(crate) fn new(
        fetch: &FetchPartition,
        replica: Result<Arc<Partition>, ErrorCode>,
        replicas: ConsumerReadReplicaPolicy,
        transfer: TransferMode,
    ) -> Self {
        Self {
            replica,
            from: fetch.from,
            max_bytes: fetch.max_bytes,
            current_leader_epoch: fetch.current_leader_epoch,
            last_fetched_epoch: fetch.last_fetched_epoch,
            replicas,
            transfer,
        }
    }

    fn preferred_replica(&self) -> Option<BrokerId> {
        match self.replicas {
            ConsumerReadReplicaPolicy::Elsewhere(id) => Some(id),
            ConsumerReadReplicaPolicy::Leader
            | ConsumerReadReplicaPolicy::LeaderWithoutDelay
            | ConsumerReadReplicaPolicy::AnyReplica => None,
        }
    }
}

/// The fetch result for one partition.
#[derive(Debug)]
pub struct PartitionReadResult {
    pub found: Result<FetchedRecords<Records>, ErrorCode>,
    /// The replica that the client should fetch from instead.
    pub preferred_replica: Option<BrokerId>,
}

impl PartitionReadResult {
    pub(crate) fn new(
        found: Result<FetchedRecords<Records>, ErrorCode>,
        wanted: &PartitionFetchParams,
    ) -> Self {
        Self {
            found,
            preferred_replica: wanted.preferred_replica(),
        }
    }
}

/// The replicas from which a consumer may read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ConsumerReadReplicaPolicy {
    /// Only the leader.
    #[default]
    Leader,
    /// Only the leader, which also returns the records that wait for a delivery delay.
    LeaderWithoutDelay,
    /// The leader, or any follower that is connected to it (KIP-392).
    AnyReplica,
    /// The consumer is redirected to this preferred read replica and gets no records from this broker.
    Elsewhere(BrokerId),
}

/// Limits shared by all partitions of a fetch.
#[derive(Clone, Copy, Debug)]
pub struct FetchLimits {
    pub isolation: FetchIsolation,
    /// The fetch waits for this many bytes, until `wait_until`.
    pub min_bytes: usize,
    /// The maximum total size in bytes. The first batch is returned even if it is larger.
    pub max_bytes: usize,
    /// The deadline, or `None` to respond immediately.
    pub wait_until: Option<Instant>,
}

/// Reads the partitions in order, up to the size limit. Waits for `min_bytes` unless a partition has an error, a
/// diverging epoch, a redirect, or more records than the response can take. An empty request returns immediately. Copied
/// records count against `memory` until the caller drops them.
pub async fn read(
    wanted: &[PartitionFetchParams],
    limits: FetchLimits,
    memory: &ClientMemoryPool,
) -> Vec<Result<FetchedRecords<Records>, ErrorCode>> {
    let may_wait = limits.min_bytes > 0 && !wanted.is_empty();
    let wait_until = limits.wait_until.filter(|_| may_wait);
    // Subscribe before the first read, so that no progress is missed.
    let changes = Arc::<PartitionChangeQueue>::default();
    let watched = if wait_until.is_some() { wanted } else { &[] };
    let _subscriptions: Vec<ListenerSubscription> = watched
        .iter()
        .enumerate()
        .filter_map(|(slot, wanted)| Some(changes.subscribe(slot, wanted.replica.as_ref().ok()?)))
        .collect();
    let limits = FetchLimits { wait_until, ..limits };
    read_watched(&mut { wanted }, &changes, limits, memory).await
}

/// The partitions that a fetch reads, and their slots in its [`PartitionChangeQueue`].
pub(super) trait WatchedPartitions {
    /// The partitions to read, in order. The list may only grow.
    fn wanted(&self) -> &[PartitionFetchParams];

    /// The indexes in [`Self::wanted`] of the partitions in `slots`, which are appended if they are not listed yet. Slots
    /// that are not in use are left out.
    fn indexes_of(&mut self, slots: ChangedSlots) -> ChangedSlots;
}

impl WatchedPartitions for &[PartitionFetchParams] {
    fn wanted(&self) -> &[PartitionFetchParams] {
        self
    }

    fn indexes_of(&mut self, slots: ChangedSlots) -> ChangedSlots {
        slots
    }
}

/// Like [`read`], for partitions that are already subscribed to `changes`. Returns one result for each partition that
/// is wanted in the end.
pub(super) async fn read_watched(
    partitions: &mut impl WatchedPartitions,
    changes: &PartitionChangeQueue,
    limits: FetchLimits,
    memory: &ClientMemoryPool,
) -> Vec<Result<FetchedRecords<Records>, ErrorCode>> {
    // A few large responses must not take all the memory of the other clients.
    let max_bytes = limits.max_bytes.min(MAX_RESPONSE.max(memory.capacity() / 4));
    let min_bytes = limits.min_bytes.min(memory.largest_response(max_bytes));
    let mut gathering = FetchAccumulator::new(max_bytes, limits.isolation, memory);
    gathering.read_new(partitions.wanted()).await;
    if let Some(until) = limits.wait_until {
        let remote_until = gathering
            .download_wait(partitions.wanted())
            .map(|wait| Instant::now() + wait);
        while !gathering.urgent && gathering.total < min_bytes {
            let until = remote_until
                .filter(|_| gathering.total == 0)
                .map_or(until, |remote| remote.max(until));
            let next_check = gathering.next_check(until);
            let changed = tokio::time::timeout_at(next_check, changes.next()).await;
            let Ok(Some(slots)) = changed else {
                if changed.is_err() && next_check < until && !memory.is_short() {
                    continue;
                }
                // Read again, to shrink the response if memory is short and to report the latest offsets.
                gathering.stale |= gathering.total > 0;
                break;
            };
            let mut moved = partitions.indexes_of(slots);
            moved.retain(|&index| index < gathering.parts.len());
            moved.sort_unstable();
            gathering.read_moved(partitions.wanted(), &moved).await;
            gathering.read_new(partitions.wanted()).await;
            // The timeout above never fires while changes keep arriving.
            if Instant::now() >= until {
                break;
            }
        }
    }
    let wanted = partitions.wanted();
    if gathering.stale {
        gathering = FetchAccumulator::new(max_bytes, limits.isolation, memory);
        gathering.read_new(wanted).await;
    }
    let found: Vec<_> = gathering.parts.into_iter().map(|part| part.found).collect();
    for (found, wanted) in found.iter().zip(wanted) {
        if let (Ok(found), Ok(replica)) = (found, &wanted.replica)
            && !found.records.is_empty()
        {
            replica.traffic().gave(found.records.len() as u64);
        }
    }
    let bytes: usize = found.iter().flatten().map(|read| read.records.len()).sum();
    TOPIC_BYTES_OUT.increment(bytes as u64);
    found
}

/// The results accumulated by one fetch.
struct FetchAccumulator<'a> {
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
    /// How many partitions may be read at a time. It is 1 until a read has needed the disk.
    concurrency: usize,
    /// When the first such read ended.
    cold_since: Option<Instant>,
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
    /// Whether the records are being downloaded from tiered storage.
    is_downloading: bool,
    /// Whether a read thread had to get the records.
    is_cold: bool,
}

impl PartitionFetchResult {
    /// Whether this result requires an immediate response. A consumer that is behind never waits, because its next
    /// fetch would find more records at once.
    fn is_urgent(&self) -> bool {
        self.full
            || !self
                .found
                .as_ref()
                .is_ok_and(|read| read.diverging_epoch.is_none())
    }
}

impl<'a> FetchAccumulator<'a> {
    fn new(max_bytes: usize, isolation: FetchIsolation, memory: &'a ClientMemoryPool) -> Self {
        Self {
            parts: Vec::new(),
            max_bytes,
            isolation,
            memory,
            total: 0,
            urgent: false,
            stale: false,
            concurrency: 1,
            cold_since: None,
        }
    }

    /// `remote.fetch.max.wait.ms`, if the fetch has found nothing and one of its partitions is read from tiered storage.
    fn download_wait(&self, wanted: &[PartitionFetchParams]) -> Option<Duration> {
        let (_, wanted) = self
            .parts
            .iter()
            .zip(wanted)
            .find(|(part, _)| self.total == 0 && part.is_downloading)?;
        Some(wanted.replica.as_ref().ok()?.remote_fetch_wait())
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

    /// Reads the partitions at the end of `wanted` that have not been read yet.
    async fn read_new(&mut self, wanted: &[PartitionFetchParams]) {
        self.parts.reserve(wanted.len() - self.parts.len());
        while let rest @ [next, ..] = &wanted[self.parts.len()..] {
            let together = self.independent_reads(rest);
            if together.len() > 1 {
                let reads = together
                    .iter()
                    .map(|wanted| self.read_part(wanted, wanted.from, wanted.max_bytes));
                for (part, wanted) in join_all(reads).await.into_iter().zip(together) {
                    self.add(wanted, part);
                }
            } else {
                let part = self.read_part(next, next.from, self.room(next.max_bytes)).await;
                self.add(next, part);
            }
        }
    }

    /// The first of the partitions `rest` that may be read concurrently, because the response has room for all that they
    /// can return. Until the response has its first batch, any partition may exceed its limit.
    fn independent_reads<'w>(&self, rest: &'w [PartitionFetchParams]) -> &'w [PartitionFetchParams] {
        if self.concurrency == 1 || self.total == 0 {
            return &[];
        }
        let limits = rest.iter().take(self.concurrency).map(|wanted| wanted.max_bytes);
        &rest[..count_fitting(limits, self.room(usize::MAX))]
    }

    fn add(&mut self, wanted: &PartitionFetchParams, part: PartitionFetchResult) {
        self.total += part.bytes;
        if let (true, Ok(replica)) = (part.is_cold, &wanted.replica) {
            self.concurrency = replica.cold_reads_per_fetch();
            if self.cold_since.get_or_insert_with(Instant::now).elapsed() >= COLD_READ_TIME && self.total > 0
            {
                // The response counts as full, so the remaining partitions go first in the next fetch.
                (self.max_bytes, self.urgent) = (self.total, true);
            }
        }
        self.urgent |= part.is_urgent() || wanted.preferred_replica().is_some();
        self.parts.push(part);
    }

    /// Reads the records that the partitions at these indexes gained since the previous read.
    async fn read_moved(&mut self, wanted: &[PartitionFetchParams], moved: &[usize]) {
        for &at in moved {
            let (wanted, known) = (&wanted[at], &self.parts[at]);
            let (before, next) = (known.bytes, known.next);
            let room = self.room(wanted.max_bytes.saturating_sub(before));
            let more = self.read_part(wanted, next, room).await;
            self.total += more.bytes;
            self.urgent |= more.is_urgent();
            let known = &mut self.parts[at];
            if before == 0 {
                *known = more;
            } else {
                self.stale = true;
                known.bytes += more.bytes;
                known.next = more.next;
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

/// How many of the first `sizes` fit in `room` together.
fn count_fitting(sizes: impl Iterator<Item = usize>, room: usize) -> usize {
    let left = sizes.scan(room, |left, size| {
        *left = left.checked_sub(size)?;
        Some(())
    });
    left.count()
}

/// The offset below which records are visible at this isolation level, if the replica reports it.
pub(super) fn visible_end(read: &FetchedRecords<Records>, isolation: FetchIsolation) -> Option<Offset> {
    match isolation {
        FetchIsolation::ReadUncommitted => read.high_watermark,
        FetchIsolation::ReadCommitted => read.last_stable_offset,
    }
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
        is_downloading: false,
        is_cold: false,
    };
    let replica = match &wanted.replica {
        Ok(replica) => replica,
        Err(error) => return failed(*error),
    };
    let elsewhere = wanted.preferred_replica().is_some();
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
    let attempt = if wanted.replicas == ConsumerReadReplicaPolicy::LeaderWithoutDelay {
        replica.fetch_undelayed(request, wanted.transfer).await
    } else {
        replica.try_fetch(request, wanted.transfer).await
    };
    let FetchAttempt {
        found: read,
        next,
        is_downloading,
        is_delayed,
        is_cold,
    } = match attempt {
        Ok(read) => read,
        Err(error) => return failed(error.code()),
    };
    let end = visible_end(&read, isolation);
    PartitionFetchResult {
        bytes: read.records.len(),
        next,
        // The end of the download wakes the fetch.
        is_downloading,
        is_cold,
        full: !is_downloading
            && !is_delayed
            && read.diverging_epoch.is_none()
            && end.is_some_and(|end| next < end),
        found: Ok(read.map(|records| match records {
            Records::Memory(bytes) => Records::Memory(held.count(bytes)),
            Records::File(_) => records,
        })),
    }
}
