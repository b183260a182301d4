//! Transactions in a partition: which producers may write, when a transaction completes, and what consumers see.

use protocol::{
    BrokerId, CoordinatorEpoch, ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicPartition,
    batch::{BatchBuilder, EndMarker, TransactionOutcome, TransactionVersion},
};
use replication::{
    AbortedTransaction, Acks, AppendOrigin, AppendResult, ClientReadRequest, EndTransaction, FetchIsolation,
    Partition, PartitionAppendError, PendingAppendHandle, ProduceAppendRequest, RoleError,
    TransactionVerification, TransactionVerificationStatus,
};

use crate::support::{Broker, Cluster, ONE, TWO, append, read_from, replicate, soon};

const PRODUCER: ProducerId = ProducerId(7);

async fn brokers(ids: &[BrokerId]) -> (Vec<Broker>, TopicPartition) {
    let cluster = Cluster::with_brokers(ids);
    let tp = cluster.create_topic("events", ids);
    let mut brokers = Vec::new();
    for &id in ids {
        let broker = Broker::start(&cluster, id);
        broker.catch_up().await;
        brokers.push(broker);
    }
    (brokers, tp)
}

/// Appends a record in the producer's transaction, as if the coordinator had verified it.
fn write(partition: &Partition, epoch: i16, base_sequence: i32) -> PendingAppendHandle {
    let joined = partition.join_transaction(PRODUCER, ProducerEpoch(epoch), TransactionVersion::V2);
    let permit = match joined.expect("the producer's epoch is current") {
        TransactionVerification::Open => TransactionVerificationStatus::Inside,
        TransactionVerification::Ask(guard) => TransactionVerificationStatus::Begin(guard),
    };
    write_by(partition, permit, epoch, base_sequence)
}

fn write_by(
    partition: &Partition,
    permit: TransactionVerificationStatus,
    producer_epoch: i16,
    base_sequence: i32,
) -> PendingAppendHandle {
    let builder = BatchBuilder {
        attributes: 0x10,
        producer_id: PRODUCER.0,
        producer_epoch,
        base_sequence,
        base_timestamp: 9,
        max_timestamp: 9,
        ..BatchBuilder::default()
    };
    let request = ProduceAppendRequest {
        batches: builder.build_records(&[(None, Some(b"x"))]).into(),
        acks: Acks::All,
        leader_epoch: None,
        log_append_time: None,
    };
    partition.append_from(AppendOrigin::Client(permit), request)
}

fn end(partition: &Partition, end: TransactionOutcome, epoch: i16, coordinator: i32) -> PendingAppendHandle {
    partition.end_transaction(EndTransaction {
        producer_id: PRODUCER,
        producer_epoch: ProducerEpoch(epoch),
        marker: EndMarker {
            end,
            coordinator_epoch: CoordinatorEpoch(coordinator),
        },
        version: TransactionVersion::V2,
        timestamp: 5,
    })
}

async fn done(ticket: PendingAppendHandle) -> Result<AppendResult, PartitionAppendError> {
    ticket.committed(soon()).await
}

fn committed_from(from: i64) -> ClientReadRequest {
    ClientReadRequest {
        isolation: FetchIsolation::ReadCommitted,
        ..read_from(from)
    }
}

fn latest(partition: &Partition) -> Offset {
    partition
        .latest(None, FetchIsolation::ReadCommitted)
        .expect("leads")
        .0
}

#[tokio::test]
async fn read_committed_waits_for_the_end_of_a_transaction() {
    let (brokers, tp) = brokers(&[ONE]).await;
    let partition = brokers[0].partition(tp);
    append(&partition, &["before"], Acks::All).await.unwrap();
    done(write(&partition, 0, 0)).await.unwrap();
    done(write(&partition, 0, 1)).await.unwrap();
    append(&partition, &["after"], Acks::All).await.unwrap();
    let read = partition.read(committed_from(0)).await.unwrap();
    assert_eq!(
        (read.high_watermark, read.last_stable_offset),
        (Some(Offset(4)), Some(Offset(1)))
    );
    assert_eq!(read.records, crate::support::batch(&["before"]));
    assert!(
        partition
            .read(committed_from(1))
            .await
            .unwrap()
            .records
            .is_empty()
    );
    assert_eq!(latest(&partition), Offset(1));
    let newest = async |isolation| partition.max_timestamp(None, isolation).await.unwrap();
    assert_eq!(newest(FetchIsolation::ReadCommitted).await, None);
    assert!(newest(FetchIsolation::ReadUncommitted).await.is_some());
    let open = partition.open_transactions().unwrap();
    assert_eq!((open.len(), open[0].first_offset), (1, Offset(1)));

    done(end(&partition, TransactionOutcome::Abort, 1, 3))
        .await
        .unwrap();
    assert_eq!(latest(&partition), Offset(5));
    let read = partition.read(committed_from(0)).await.unwrap();
    let aborted = AbortedTransaction {
        producer_id: PRODUCER,
        first_offset: Offset(1),
    };
    assert_eq!(read.aborted, [aborted]);
    let all = partition.read(read_from(0)).await.unwrap();
    assert_eq!((all.records, all.aborted), (read.records, Vec::new()));
    assert!(partition.open_transactions().unwrap().is_empty());
    let (producer_id, entry) = partition.producers().unwrap().remove(0);
    assert_eq!((producer_id, entry.epoch()), (PRODUCER, ProducerEpoch(1)));
    assert_eq!(
        (entry.coordinator_epoch(), entry.last_timestamp()),
        (Some(CoordinatorEpoch(3)), 5)
    );
    for broker in brokers {
        broker.stop().await;
    }
}

#[tokio::test]
async fn rejections_have_kafka_error_codes() {
    let (brokers, tp) = brokers(&[ONE]).await;
    let partition = brokers[0].partition(tp);
    let code = async |ticket| done(ticket).await.map_err(PartitionAppendError::code);
    let unannounced = write_by(&partition, TransactionVerificationStatus::Inside, 0, 0);
    assert_eq!(code(unannounced).await, Err(ErrorCode::InvalidTxnState));
    done(write(&partition, 4, 0)).await.unwrap();
    let early = write(&partition, 5, 0);
    assert_eq!(code(early).await, Err(ErrorCode::ConcurrentTransactions));
    done(end(&partition, TransactionOutcome::Commit, 5, 3))
        .await
        .unwrap();
    let stranger = end(&partition, TransactionOutcome::Abort, 6, 2);
    assert_eq!(code(stranger).await, Err(ErrorCode::TransactionCoordinatorFenced));
    let older = end(&partition, TransactionOutcome::Abort, 4, 3);
    assert_eq!(code(older).await, Err(ErrorCode::InvalidProducerEpoch));
    let joined = partition.join_transaction(PRODUCER, ProducerEpoch(4), TransactionVersion::V2);
    assert_eq!(joined, Err(PartitionAppendError::InvalidProducerEpoch));
    let marker = EndMarker {
        end: TransactionOutcome::Commit,
        coordinator_epoch: CoordinatorEpoch(3),
    };
    let control = ProduceAppendRequest {
        batches: marker.batch(PRODUCER, ProducerEpoch(5), 0).into(),
        ..crate::support::produce(&[], Acks::All)
    };
    assert_eq!(
        code(partition.append(control)).await,
        Err(ErrorCode::InvalidRecord)
    );
    for broker in brokers {
        broker.stop().await;
    }
}

/// An uncommitted marker could still be truncated, so its result is not final.
#[tokio::test]
async fn a_transaction_is_visible_once_its_marker_is_committed() {
    let (brokers, tp) = brokers(&[ONE, TWO]).await;
    let [one, two] = &brokers[..] else { panic!() };
    let partition = one.partition(tp);
    let mut written = write(&partition, 0, 0);
    written.appended().await.unwrap();
    replicate(one, two, tp).await;
    done(written).await.unwrap();
    let mut ended = end(&partition, TransactionOutcome::Commit, 1, 3);
    ended.appended().await.unwrap();
    assert_eq!(partition.offsets().last_stable, Offset(0));
    assert!(partition.open_transactions().unwrap().is_empty());
    replicate(one, two, tp).await;
    done(ended).await.unwrap();
    assert_eq!(partition.offsets().last_stable, Offset(2));
    // A follower has the same transaction state, and can serve nearby consumers.
    let follower = two.partition(tp);
    let theirs = ClientReadRequest {
        from_follower_ok: true,
        ..committed_from(0)
    };
    let read = follower.read(theirs).await.unwrap();
    assert_eq!(read.records, partition.read(read_from(0)).await.unwrap().records);
    assert_eq!(
        follower.open_transactions(),
        Err(RoleError::NotLeader),
        "only the leader says"
    );
    for broker in brokers {
        broker.stop().await;
    }
}

/// A verification under the previous leader must be repeated, because markers may have been written since.
#[tokio::test]
async fn a_verification_guard_ends_with_the_leader_epoch() {
    let (brokers, tp) = brokers(&[ONE, TWO]).await;
    let [one, two] = &brokers[..] else { panic!() };
    let partition = one.partition(tp);
    let joined = partition.join_transaction(PRODUCER, ProducerEpoch(0), TransactionVersion::V1);
    let Ok(TransactionVerification::Ask(guard)) = joined else {
        panic!("{joined:?}");
    };
    assert_eq!(guard.leader_epoch(), LeaderEpoch(0));
    for leader in [TWO, ONE] {
        one.cluster.elect(tp, leader, &[ONE, TWO]);
        one.catch_up().await;
        two.catch_up().await;
    }
    let late = write_by(&partition, TransactionVerificationStatus::Begin(guard), 0, 0);
    assert_eq!(done(late).await, Err(RoleError::NotLeader.into()));
    let mut again = write(&partition, 0, 0);
    again.appended().await.unwrap();
    replicate(one, two, tp).await;
    done(again).await.unwrap();
    for broker in brokers {
        broker.stop().await;
    }
}
