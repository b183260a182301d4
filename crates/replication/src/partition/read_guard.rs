//! Guards disk reads against a concurrent truncation.
//!
//! A read is validated under the partition's state lock, but its bytes are read later, on another thread. On a slow
//! disk, the replica may in the meantime become a follower, truncate its log, and append another leader's records at
//! the same offsets. The read would then return records other than those it was validated for.

use std::sync::Arc;

use storage::{FileRange, Log, PreparedLogRead, ReadOutcome, ReadRequest, ReadTicket, ReaderKind};

use super::Partition;
use crate::{PartitionReadError, RoleError};

/// Detects whether a log was truncated after a read was validated. It holds the log and its generation (truncation
/// counter) at that time.
#[derive(Clone, Debug)]
pub(crate) struct TruncationGuard {
    log: Arc<Log>,
    generation: u64,
}

impl TruncationGuard {
    /// Prepares a read that is served from the page cache, unless the log has been truncated since this guard was
    /// taken. The returned read detects later truncations itself.
    pub(super) fn cached_read(&self, request: ReadRequest) -> Option<PreparedLogRead> {
        let read = self.log.cached_read(request)?;
        (self.log.generation() == self.generation).then_some(read)
    }

    /// Waits for the read's turn on the disk, if it is cold. Keep the result until the read has ended.
    pub(crate) async fn turn(&self, kind: ReaderKind, request: &ReadRequest) -> Option<ReadTicket> {
        crate::read_turn(self.log.queue_if_cold(kind, request)).await
    }

    /// Prepares a zero-copy send of batches that were read under this guard, unless the log has been truncated since.
    pub(super) fn file_range_of(&self, read: &ReadOutcome) -> Option<FileRange> {
        let range = self.log.file_range_of(read)?;
        (self.log.generation() == self.generation).then_some(range)
    }
}

impl Partition {
    /// Returns a guard that detects a truncation during a read. Take it under the partition's state lock, together with
    /// the offsets that validate the read. The records below those offsets stay the same until the log is truncated.
    pub(crate) fn read_guard(&self) -> TruncationGuard {
        let log = self.log.load_full();
        let generation = log.generation();
        TruncationGuard { log, generation }
    }

    /// Runs a read on a disk thread. If the log was truncated after the guard was taken, the result is discarded. Only
    /// followers truncate, so the error is then a changed role.
    pub(crate) async fn read_guarded<T: Send + 'static>(
        &self,
        read_guard: TruncationGuard,
        read: impl FnOnce(&Log) -> T + Send + 'static,
    ) -> Result<T, PartitionReadError> {
        let TruncationGuard { log, generation } = read_guard;
        let outcome = self.shared.reads.run(move || {
            let outcome = read(&log);
            // Check after the read. A truncation increments the generation before any record is replaced.
            if log.generation() == generation {
                Ok(outcome)
            } else {
                Err(RoleError::NotLeader.into())
            }
        });
        outcome.await.map_err(|_busy| PartitionReadError::Busy)?
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use futures::future::{BoxFuture, pending};
    use futures::{FutureExt, poll};
    use metadata::PartitionRegistration;
    use protocol::batch::BatchBuilder;
    use protocol::{
        BrokerEpoch, BrokerId, DirectoryId, LeaderEpoch, Offset, PartitionEpoch, PartitionIndex, TopicId,
        TopicName, TopicPartition,
    };
    use storage::{LogConfig, LogManager, LogManagerConfig};
    use tempfile::TempDir;
    use tokio::time::Instant;

    use super::*;
    use crate::disk::DiskThreadPool;
    use crate::partition::{RoleAssignment, ThrottleConfig};
    use crate::shared::SharedReplicaContext;
    use crate::{
        Acks, AlterIsr, AlteredPartition, ClientReadRequest, FetchIsolation, FollowerFetch, IsrChannel,
        IsrError, LogPosition, PartitionReadError, ProduceAppendRequest, RoleError,
    };

    const ME: BrokerId = BrokerId(1);
    const TWO: BrokerId = BrokerId(2);

    struct NoController;

    impl IsrChannel for NoController {
        fn propose(
            &self,
            _: TopicPartition,
            _: AlterIsr,
        ) -> BoxFuture<'static, Result<AlteredPartition, IsrError>> {
            Box::pin(pending())
        }
    }

    fn value(value: &[u8], leader_epoch: i32, base_offset: i64) -> bytes::Bytes {
        let batch = BatchBuilder {
            leader_epoch: LeaderEpoch(leader_epoch),
            base_offset: Offset(base_offset),
            ..BatchBuilder::default()
        };
        batch.build_records(&[(None, Some(value))]).into()
    }

    /// Broker 1's replica of a partition that is also on broker 2. It has one read thread.
    struct Replica {
        partition: Arc<Partition>,
        shared: Arc<SharedReplicaContext>,
        _directory: TempDir,
    }

    impl Replica {
        fn new() -> Self {
            let directory = TempDir::new().expect("a temporary directory");
            let config = LogManagerConfig::new(vec![directory.path().join("logs")], ME);
            let (logs, _) = LogManager::open(config, "boot").expect("the directory opens");
            let tp = TopicPartition::new(TopicId::random(), PartitionIndex(0));
            let topic = TopicName::new("events").expect("a valid name");
            let log = logs.create(tp, &topic, None, LogConfig::default());
            let pool = |name| DiskThreadPool::new(name, 1, 16).expect("a thread");
            let runtime = tokio::runtime::Handle::current();
            let pools = (pool("writes"), pool("reads"));
            let shared = Arc::new(SharedReplicaContext::new(
                ME,
                logs,
                pools,
                Arc::new(NoController),
                runtime,
            ));
            let lag_max = Duration::from_secs(30);
            let partition = Partition::new(tp, topic, log.expect("a log"), &shared, lag_max, None);
            Self {
                partition,
                shared,
                _directory: directory,
            }
        }

        /// Epoch `n` is the `n`th change of the partition.
        async fn elect(&self, leader: BrokerId, epoch: i32) {
            let registration = PartitionRegistration {
                replicas: vec![ME, TWO],
                directories: vec![DirectoryId::ZERO; 2],
                isr: vec![ME, TWO],
                elr: Vec::new(),
                leader: Some(leader),
                leader_epoch: LeaderEpoch(epoch),
                partition_epoch: PartitionEpoch(epoch),
                adding: Vec::new(),
                removing: Vec::new(),
            };
            let role_assignment = RoleAssignment {
                copying: ThrottleConfig::default(),
                access: metadata::mirrors::WriteAccess::Clients,
                truncation: None,
                registration: Arc::new(registration),
                my_epoch: BrokerEpoch(1),
                lease: self.shared.lease(),
                min_isr: 1,
                log_config: LogConfig::default(),
            };
            self.partition
                .apply(role_assignment)
                .await
                .expect("it is applied");
        }

        /// Returns a leader in epoch 0 with two committed records, which the tail cache has therefore evicted.
        async fn leading() -> Self {
            let replica = Self::new();
            replica.elect(ME, 0).await;
            for text in [b"a", b"b"] {
                let append = replica.partition.append(ProduceAppendRequest {
                    batches: value(text, 0, 0),
                    acks: Acks::Leader,
                    leader_epoch: None,
                    log_append_time: Some(1),
                });
                let soon = Instant::now() + Duration::from_secs(60);
                append.committed(soon).await.expect("it is written");
            }
            let position = LogPosition {
                last_epoch: Some(LeaderEpoch(0)),
                log_end: Offset(2),
                durable: Offset(2),
                log_start: Offset(0),
            };
            let fetch = FollowerFetch {
                leader_epoch: LeaderEpoch(0),
                position,
            };
            let received = replica.partition.on_follower_fetch(TWO, BrokerEpoch(2), &fetch);
            received.expect("it leads");
            assert_eq!(replica.partition.offsets().high_watermark, Offset(2));
            replica
        }

        /// Elects broker 2 uncleanly, without those records, and replicates other records in their place.
        async fn is_deposed_and_refilled(&self) {
            let mut image = metadata::ClusterImage::default();
            let election = metadata::ElectionState {
                unclean_epoch: Some(LeaderEpoch(1)),
                ..Default::default()
            };
            image.elections.insert(self.partition.tp(), Arc::new(election));
            self.shared.image.store(Arc::new(image));
            self.elect(TWO, 1).await;
            let following = self.partition.following().expect("it follows");
            self.partition
                .truncate_for(LeaderEpoch(1), following.position, (None, Offset(0)))
                .await
                .expect("it is cut");
            for (offset, text) in [b"c", b"d"].into_iter().enumerate() {
                let at = Offset(offset as i64);
                self.partition
                    .append_replicated(LeaderEpoch(1), at, value(text, 1, at.0), Offset(0), Offset(0))
                    .await
                    .expect("it is appended");
            }
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_follower_is_not_sent_the_next_leaders_records() {
        let replica = Replica::leading().await;
        let (disk, busy) = mpsc::channel::<()>();
        let mut blocked = Box::pin(replica.shared.reads.run(move || busy.recv()));
        assert!(poll!(&mut blocked).is_pending());
        let read = replica
            .partition
            .read_for_follower(Offset(0), 1 << 20, LeaderEpoch(0));
        let mut read = Box::pin(read);
        assert!(
            poll!(&mut read).is_pending(),
            "validated, and waiting for the disk"
        );
        replica.is_deposed_and_refilled().await;
        drop(disk);
        let read = read.await.expect("no fault of the log's");
        assert_eq!((read.batches.len(), read.next), (0, Offset(0)));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn an_in_sync_follower_does_not_wait_for_the_read_threads() {
        let replica = Replica::leading().await;
        let (_disk, busy) = mpsc::channel::<()>();
        let mut blocked = Box::pin(replica.shared.reads.run(move || busy.recv()));
        assert!(poll!(&mut blocked).is_pending());
        let mut append = replica.partition.append(ProduceAppendRequest {
            batches: value(b"c", 0, 0),
            acks: Acks::None,
            leader_epoch: None,
            log_append_time: Some(2),
        });
        append.appended().await.expect("it is written");
        let (log, request) = (replica.partition.log(), ReadRequest::new(Offset(2)..Offset(3), 1));
        let stored = log.read(request).expect("it is read").bytes;
        let sent = || {
            let read = replica.partition.read_for_follower(Offset(2), 1, LeaderEpoch(0));
            Some(read.now_or_never()?.expect("it leads").batches.into_bytes())
        };
        assert_eq!(sent(), Some(stored.clone()), "from the tail cache");

        replica.partition.core.lock().tail.clear();
        // Some file systems cannot tell whether a page is cached.
        let cached = log.cached_read(request);
        if cached.is_some_and(|read| read.records(storage::TransferMode::Copy).is_some()) {
            assert_eq!(sent(), Some(stored), "from the page cache");
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_consumer_is_not_served_what_another_leader_has_not_committed() {
        let replica = Replica::leading().await;
        let (disk, busy) = mpsc::channel::<()>();
        let mut blocked = Box::pin(replica.shared.reads.run(move || busy.recv()));
        assert!(poll!(&mut blocked).is_pending());
        let mut read = Box::pin(replica.partition.read(ClientReadRequest {
            from: Offset(0),
            max_bytes: 1 << 20,
            min_one_batch: true,
            isolation: FetchIsolation::ReadUncommitted,
            current_leader_epoch: None,
            last_fetched_epoch: None,
            from_follower_ok: false,
        }));
        let mut search = Box::pin(
            replica
                .partition
                .max_timestamp(None, FetchIsolation::ReadUncommitted),
        );
        assert!(poll!(&mut read).is_pending() && poll!(&mut search).is_pending());
        replica.is_deposed_and_refilled().await;
        drop(disk);
        let not_leader = PartitionReadError::Role(RoleError::NotLeader);
        assert_eq!(read.await.expect_err("another history"), not_leader);
        assert_eq!(search.await, Err(not_leader));
    }
}
