//! Tests for transactional offset commits against a real partition log and its validation.

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{OffsetCommitRequest, TxnOffsetCommitRequest};
use kafka_protocol::protocol::StrBytes;
use metadata::ClusterImage;
use protocol::batch::{EndMarker, TransactionOutcome, TransactionVersion};
use protocol::{BrokerId, CoordinatorEpoch, ErrorCode, LeaderEpoch, PartitionIndex, ProducerEpoch};
use replication::{Partition, TransactionVerification, TransactionVerificationStatus};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

mod compaction;

use std::sync::Arc;
use std::time::Duration;

use super::super::tests::with_jobs;
use super::*;
use crate::group::{
    AuthorizedTopicsFilter, GroupReply, GroupRequest, GroupShard, GroupShardSnapshot, RequestingClientInfo,
};
use crate::group_runtime::{GroupConfigAndTopicMetadata, GroupRequestWithCaller};
use crate::runtime::clock::{PausableClock, tests::UnknownWallClock};
use crate::runtime::loader::tests::support::Broker;
use crate::runtime::loader::{self, tests::sole_leader_with};
use crate::runtime::shards::{ShardHandle, ShardRegistry};

use TransactionOutcome::{Abort, Commit};
use TransactionVersion::{V1, V2};

const PRODUCER: ProducerId = ProducerId(7);

fn text(text: &'static str) -> StrBytes {
    StrBytes::from_static_str(text)
}

/// A broker that serves the groups of the only partition of `__consumer_offsets`.
struct Bench {
    broker: Broker,
    partition: Arc<Partition>,
    image: Arc<ClusterImage>,
    shards: ShardRegistry<GroupShard>,
    stop: CancellationToken,
    running: JoinHandle<()>,
}

impl Bench {
    async fn new() -> Self {
        Self::with(&[]).await
    }

    /// Creates a fixture with topic settings.
    async fn with(settings: &[(&str, &str)]) -> Self {
        let (broker, partition) = sole_leader_with(settings, 0).await;
        let (task, queue) = with_jobs(&partition, Vec::new());
        let shards = ShardRegistry::none(BrokerId(1));
        let serving = Arc::clone(&task.serving);
        let handle = ShardHandle { queue, serving };
        shards.running.write().insert(PartitionIndex(0), handle);
        let stop = task.stop.clone();
        let running = tokio::spawn(task.run());
        let image = broker.cluster.image();
        let bench = Self {
            broker,
            partition,
            image,
            shards,
            stop,
            running,
        };
        while bench.fetch(false).await == Err(ErrorCode::CoordinatorLoadInProgress) {
            tokio::task::yield_now().await;
        }
        bench
    }

    async fn end(self) {
        self.stop.cancel();
        self.running.await.expect("ends");
        self.broker.stop().await;
    }

    async fn ask(&self, api_version: i16, request: GroupRequest) -> Result<GroupReply, ErrorCode> {
        let caller = RequestingClientInfo {
            client_id: StrBytes::new(),
            client_host: StrBytes::new(),
            api_version,
            topics: AuthorizedTopicsFilter::All,
        };
        let call = GroupRequestWithCaller { caller, request };
        self.shards.ask(&self.image, "g", call).await
    }

    /// Fetches the group's offset for its only partition.
    async fn fetch(&self, require_stable: bool) -> Result<i64, ErrorCode> {
        let topic = OffsetFetchRequestTopics::default()
            .with_name(text("orders").into())
            .with_partition_indexes(vec![0]);
        let group = OffsetFetchRequestGroup::default()
            .with_group_id(text("g").into())
            .with_topics(Some(vec![topic]));
        let request = GroupRequest::FetchOffsets {
            group,
            require_stable,
        };
        let GroupReply::FetchOffsets(fetched) = self.ask(8, request).await? else {
            panic!("another reply");
        };
        let partition = &fetched.topics[0].partitions[0];
        match ErrorCode::from_code(partition.error_code) {
            Some(ErrorCode::None) => Ok(partition.committed_offset),
            error => Err(error.expect("a code")),
        }
    }

    async fn commit(&self, offset: i64) -> Result<GroupReply, ErrorCode> {
        self.commit_at(0, offset).await
    }

    async fn commit_at(&self, partition: i32, offset: i64) -> Result<GroupReply, ErrorCode> {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(partition)
            .with_committed_offset(offset);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(text("orders").into())
            .with_partitions(vec![partition]);
        let body = OffsetCommitRequest::default()
            .with_group_id(text("g").into())
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![topic]);
        self.ask(8, GroupRequest::CommitOffsets(body)).await
    }

    /// Commits in the producer's transaction.
    async fn commit_in_transaction(
        &self,
        epoch: i16,
        permit: TransactionVerificationStatus,
        offset: i64,
    ) -> Result<(), ErrorCode> {
        let writer = TransactionalProducerContext {
            producer_id: PRODUCER,
            epoch: ProducerEpoch(epoch),
            permit,
        };
        self.commit_as(writer, 0, offset).await
    }

    async fn commit_as(
        &self,
        writer: TransactionalProducerContext,
        partition: i32,
        offset: i64,
    ) -> Result<(), ErrorCode> {
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(partition)
            .with_committed_offset(offset);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(text("orders").into())
            .with_partitions(vec![partition]);
        let body = TxnOffsetCommitRequest::default()
            .with_group_id(text("g").into())
            .with_topics(vec![topic]);
        let request = GroupRequest::CommitInTransaction { body, writer };
        let GroupReply::CommitInTransaction(reply) = self.ask(5, request).await? else {
            panic!("another reply");
        };
        assert_eq!(reply.topics[0].partitions[0].error_code, 0);
        Ok(())
    }

    /// Obtains the permit that the producer needs before a commit.
    fn permit(&self, epoch: i16, version: TransactionVersion) -> TransactionVerificationStatus {
        self.permit_for(PRODUCER, epoch, version)
    }

    fn permit_for(
        &self,
        producer: ProducerId,
        epoch: i16,
        version: TransactionVersion,
    ) -> TransactionVerificationStatus {
        let joining = self
            .partition
            .join_transaction(producer, ProducerEpoch(epoch), version);
        match joining.expect("no older epoch") {
            TransactionVerification::Open => TransactionVerificationStatus::Inside,
            TransactionVerification::Ask(guard) => TransactionVerificationStatus::Begin(guard),
        }
    }

    async fn end_transaction(
        &self,
        end: TransactionOutcome,
        epoch: i16,
        coordinator_epoch: i32,
        version: TransactionVersion,
    ) -> Result<(), ErrorCode> {
        self.end_for(PRODUCER, end, epoch, coordinator_epoch, version)
            .await
    }

    async fn end_for(
        &self,
        producer: ProducerId,
        end: TransactionOutcome,
        epoch: i16,
        coordinator_epoch: i32,
        version: TransactionVersion,
    ) -> Result<(), ErrorCode> {
        let end = EndTransaction {
            producer_id: producer,
            producer_epoch: ProducerEpoch(epoch),
            marker: EndMarker {
                end,
                coordinator_epoch: CoordinatorEpoch(coordinator_epoch),
            },
            version,
            // Time passes with each record.
            timestamp: self.partition.offsets().log_end.0,
        };
        let deadline = Instant::now() + Duration::from_secs(30);
        self.shards
            .end_transaction(PartitionIndex(0), end, deadline)
            .await
    }

    /// The shard's state, and that of one that reads the log now.
    async fn snapshots(&self) -> [GroupShardSnapshot; 2] {
        let served = self.shards.inspect_all(GroupShard::snapshot).await.remove(0);
        let (moved, context) = (Notify::new(), GroupConfigAndTopicMetadata::default());
        let clock = PausableClock::start(Arc::new(UnknownWallClock));
        let loaded = loader::load::<GroupShard>(&self.partition, LeaderEpoch(0), &moved, &context, &clock);
        let loaded = loaded.await.expect("loads");
        assert_eq!(loaded.skipped, 0);
        [served, loaded.shard.snapshot()]
    }

    async fn assert_a_load_finds_the_same(&self) {
        let [served, loaded] = self.snapshots().await;
        assert_eq!(served, loaded);
    }
}

#[tokio::test]
async fn transactional_offsets_take_effect_with_the_marker() {
    let bench = Bench::new().await;
    assert!(bench.commit(3).await.is_ok());
    // Two commits of the same size. The second must not be treated as a duplicate.
    for offset in [7, 9] {
        let permit = bench.permit(0, V2);
        assert_eq!(permit == TransactionVerificationStatus::Inside, offset == 9);
        assert_eq!(bench.commit_in_transaction(0, permit, offset).await, Ok(()));
    }
    assert_eq!(bench.fetch(false).await, Ok(3));
    assert_eq!(bench.fetch(true).await, Err(ErrorCode::UnstableOffsetCommit));
    bench.assert_a_load_finds_the_same().await;
    // A marker is sent again if its response is lost.
    for _ in 0..2 {
        assert_eq!(bench.end_transaction(Commit, 1, 5, V2).await, Ok(()));
        assert_eq!(bench.fetch(true).await, Ok(9));
    }
    bench.assert_a_load_finds_the_same().await;
    let permit = bench.permit(1, V2);
    assert_eq!(bench.commit_in_transaction(1, permit, 11).await, Ok(()));
    assert_eq!(
        bench.end_transaction(Commit, 2, 4, V2).await,
        Err(ErrorCode::TransactionCoordinatorFenced)
    );
    assert_eq!(
        bench.end_transaction(Commit, 0, 5, V2).await,
        Err(ErrorCode::InvalidProducerEpoch)
    );
    assert_eq!(bench.fetch(true).await, Err(ErrorCode::UnstableOffsetCommit));
    assert_eq!(bench.end_transaction(Abort, 2, 5, V2).await, Ok(()));
    assert_eq!(bench.fetch(true).await, Ok(9));
    bench.assert_a_load_finds_the_same().await;
    bench.end().await;
}

#[tokio::test]
async fn a_rejected_append_changes_nothing_and_affects_no_other_request() {
    let bench = Bench::new().await;
    let late = bench.permit(0, V1);
    // The transaction ends while it is being verified.
    let permit = bench.permit(0, V1);
    assert_eq!(bench.commit_in_transaction(0, permit, 5).await, Ok(()));
    assert_eq!(bench.end_transaction(Abort, 0, 0, V1).await, Ok(()));
    let (refused, committed) = tokio::join!(bench.commit_in_transaction(0, late, 7), bench.commit(8));
    assert_eq!(refused, Err(ErrorCode::TransactionAbortable));
    assert!(committed.is_ok());
    assert_eq!(bench.fetch(true).await, Ok(8));
    // A fenced producer.
    assert_eq!(bench.end_transaction(Abort, 3, 0, V1).await, Ok(()));
    assert_eq!(
        bench.commit_in_transaction(0, late, 7).await,
        Err(ErrorCode::InvalidProducerEpoch)
    );
    bench.assert_a_load_finds_the_same().await;
    bench.end().await;
}

/// Plain and transactional commits that are dequeued together are written in arrival order.
#[tokio::test]
async fn the_later_offset_record_wins_transactional_or_not() {
    let bench = Bench::new().await;
    let permit = bench.permit(0, V2);
    let (first, second, third) = tokio::join!(
        bench.commit(1),
        bench.commit_in_transaction(0, permit, 2),
        bench.commit(3)
    );
    assert!(first.is_ok() && second.is_ok() && third.is_ok());
    assert_eq!(bench.fetch(false).await, Ok(3));
    assert_eq!(bench.fetch(true).await, Err(ErrorCode::UnstableOffsetCommit));
    bench.assert_a_load_finds_the_same().await;
    assert_eq!(bench.end_transaction(Commit, 1, 0, V2).await, Ok(()));
    assert_eq!(bench.fetch(true).await, Ok(3));
    bench.assert_a_load_finds_the_same().await;
    bench.end().await;
}

#[tokio::test]
async fn a_marker_for_a_partition_not_served_here_is_rejected() {
    let bench = Bench::new().await;
    bench.stop.cancel();
    while !bench.running.is_finished() {
        tokio::task::yield_now().await;
    }
    let refused = bench.end_transaction(Commit, 0, 0, V1).await;
    assert_eq!(refused, Err(ErrorCode::NotLeaderOrFollower));
    bench.end().await;
}
