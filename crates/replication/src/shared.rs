//! State that all partitions of a broker share.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Instant;

use arc_swap::ArcSwap;
use metadata::{ClusterImage, SlowDisks};
use parking_lot::Mutex;
use protocol::{BrokerEpoch, BrokerId, TopicPartition};
use storage::LogManager;
use tokio::sync::watch;

use crate::{
    IsrChannel, LargeCopyQueue, LogDirAssignmentChannel, MonotonicTime, ReplicaFetcher,
    append_pools::AppendPools,
    catch_up_pace::CatchUpPaces,
    change_log::PartitionChangeLogLimiter,
    disk::{DiskQueueFull, DiskThreadPool},
    follower_waits::FollowerWaits,
    partition::TailCacheMemoryBudget,
    remote::SharedTierContext,
    repair::SharedRepairContext,
    scrub::ScrubControl,
    throttles::ReplicationThrottles,
};

/// A token for the period in which a broker may lead partitions. It ends when the broker resigns its leaderships,
/// because it was fenced or must assume so. Every role assignment carries a lease, and makes the replica a leader only
/// if that lease is still current.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeadershipLease(u64);

pub(crate) struct SharedReplicaContext {
    pub(crate) broker: BrokerId,
    pub(crate) logs: Arc<LogManager>,
    /// The thread pools for appends, truncations and role changes, which run serially for each partition.
    pub(crate) writes: AppendPools,
    /// The pool for reads. It is separate, so that slow cold reads never delay a write.
    pub(crate) reads: DiskThreadPool,
    /// The queue that lets large reads from the page cache run one at a time, so that they do not starve the tokio
    /// workers.
    pub(crate) bulk: LargeCopyQueue,
    pub(crate) isr_channel: Arc<dyn IsrChannel>,
    /// The runtime handle with which disk threads spawn async tasks.
    pub(crate) runtime: tokio::runtime::Handle,
    /// The broker-wide memory budget for the leaders' caches of their newest batches.
    pub(crate) tails: Arc<TailCacheMemoryBudget>,
    /// The replication throttles for out-of-sync replicas.
    pub(crate) throttles: ReplicationThrottles,
    pub(crate) catch_up_paces: CatchUpPaces,
    pub(crate) follower_waits: Mutex<FollowerWaits>,
    /// How many bytes of a follower's log stay in the page cache (`ottla.follower.page.cache.bytes`).
    pub(crate) follower_cache_bytes: AtomicU64,
    /// The latest metadata image that was passed to the replica manager.
    pub(crate) image: ArcSwap<ClusterImage>,
    pub(crate) tier: SharedTierContext,
    pub(crate) repair: SharedRepairContext,
    pub(crate) scrub: ScrubControl,
    my_epoch: AtomicI64,
    leases_ended: AtomicU64,
    /// Whether the broker has had no contact with a controller for the session timeout.
    pub(crate) without_controller: AtomicBool,
    /// The slow disks, as the controller last listed them.
    pub(crate) slow_disks: ArcSwap<SlowDisks>,
    /// The new replicas that would not fit on their disks, as the controller last listed them.
    pub(crate) held_copies: ArcSwap<HashSet<TopicPartition>>,
    pub(crate) fetcher: OnceLock<Weak<dyn ReplicaFetcher>>,
    /// The channel for reporting log directories to the controller.
    pub(crate) directories: OnceLock<Arc<dyn LogDirAssignmentChannel>>,
    /// Counts replicas and log directories that failed.
    pub(crate) failures: watch::Sender<u64>,
    /// Replicas that have failed. Some may have been replaced since. A replica is added after it fails and before
    /// watchers are notified.
    pub(crate) failed: Mutex<HashSet<TopicPartition>>,
    /// The followers that refuse to truncate, each with the epoch of the leader that asked for it.
    pub(crate) refusals: Mutex<std::collections::BTreeMap<TopicPartition, protocol::LeaderEpoch>>,
    /// The replicas that may have an ISR change to send to the controller again. The next maintenance tick checks them
    /// in addition to its regular share of the partitions.
    pub(crate) retrying: Mutex<HashSet<TopicPartition>>,
    /// The rate limiter for logging role and ISR changes.
    pub(crate) changes: PartitionChangeLogLimiter,
    started: Instant,
}

impl SharedReplicaContext {
    pub(crate) fn new(
        broker: BrokerId,
        logs: Arc<LogManager>,
        (writes, reads): (DiskThreadPool, DiskThreadPool),
        isr_channel: Arc<dyn IsrChannel>,
        runtime: tokio::runtime::Handle,
    ) -> Self {
        Self {
            broker,
            logs,
            writes: AppendPools::new(writes),
            reads,
            bulk: LargeCopyQueue::default(),
            isr_channel,
            runtime,
            tails: Arc::default(),
            throttles: ReplicationThrottles::default(),
            catch_up_paces: CatchUpPaces::default(),
            follower_waits: Mutex::default(),
            follower_cache_bytes: AtomicU64::new(u64::MAX),
            image: ArcSwap::default(),
            tier: SharedTierContext::default(),
            repair: SharedRepairContext::default(),
            scrub: ScrubControl::default(),
            my_epoch: AtomicI64::new(-1),
            leases_ended: AtomicU64::new(0),
            without_controller: AtomicBool::new(false),
            slow_disks: ArcSwap::default(),
            held_copies: ArcSwap::default(),
            fetcher: OnceLock::new(),
            directories: OnceLock::new(),
            failures: watch::Sender::default(),
            failed: Mutex::default(),
            refusals: Mutex::default(),
            retrying: Mutex::default(),
            changes: PartitionChangeLogLimiter::default(),
            started: Instant::now(),
        }
    }

    /// Runs disk work for a metadata change. Such jobs are few and unordered, and are never rejected because clients
    /// keep the disk busy. An error means that the disk threads have stopped.
    pub(crate) async fn run_for_metadata<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, DiskQueueFull> {
        self.writes.strand().run(job).await
    }

    pub(crate) fn now(&self) -> MonotonicTime {
        MonotonicTime(u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    pub(crate) fn my_epoch(&self) -> BrokerEpoch {
        BrokerEpoch(self.my_epoch.load(Ordering::Acquire))
    }

    pub(crate) fn set_my_epoch(&self, epoch: BrokerEpoch) {
        self.my_epoch.store(epoch.0, Ordering::Release);
    }

    pub(crate) fn lease(&self) -> LeadershipLease {
        LeadershipLease(self.leases_ended.load(Ordering::Acquire))
    }

    /// Invalidates the token that lets role assignments make replicas leaders (the leadership lease). Call it before
    /// resigning the replicas' leaderships: a replica that takes a role concurrently then either sees the new token or
    /// is resigned with the others.
    pub(crate) fn end_lease(&self) {
        self.leases_ended.fetch_add(1, Ordering::AcqRel);
    }

    pub(crate) fn lacks_controller(&self) -> bool {
        self.without_controller.load(Ordering::Acquire)
    }

    pub(crate) fn followers(&self) -> Option<Arc<dyn ReplicaFetcher>> {
        self.fetcher.get()?.upgrade()
    }
}
