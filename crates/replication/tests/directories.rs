//! Several log directories: replicas move between them while in use, and go offline when their directory fails.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use protocol::batch::{BatchBuilder, BatchIterator, EndMarker, TransactionOutcome, TransactionVersion};
use protocol::{
    BrokerEpoch, BrokerId, CoordinatorEpoch, DirectoryId, ErrorCode, Offset, PartitionIndex, ProducerEpoch,
    ProducerId, TopicName, TopicPartition,
};
use replication::{
    Acks, AppendOrigin, DirectoryAssignmentError, EndTransaction, LogDirAssignmentChannel, Partition,
    PartitionAppendError, ProduceAppendRequest, RoleError, TransactionVerification,
    TransactionVerificationStatus,
};
use tokio::time::{Instant, timeout_at};

use crate::support::{Broker, Cluster, ONE, TWO, append, eventually, produce, read_from, soon};

/// The maximum number of appends in flight.
const QUEUE: usize = 1000;

/// A controller that records every directory assignment, but whose first responses are lost.
struct RecordingController {
    cluster: Cluster,
    broker: BrokerId,
    lost: AtomicUsize,
    /// A disk that fails as soon as a directory is assigned.
    breaking: Mutex<Option<PathBuf>>,
}

impl LogDirAssignmentChannel for RecordingController {
    fn assign(
        &self,
        tp: TopicPartition,
        directory: DirectoryId,
    ) -> BoxFuture<'static, Result<(), DirectoryAssignmentError>> {
        self.cluster.change(tp, |record| {
            let at = record.replicas.iter().position(|&id| id == self.broker);
            record.directories[at.expect("a replica")] = directory;
        });
        if let Some(path) = self.breaking.lock().take() {
            break_disk(&path);
        }
        let lost = self
            .lost
            .try_update(Ordering::SeqCst, Ordering::SeqCst, |lost| lost.checked_sub(1));
        Box::pin(std::future::ready(match lost {
            Ok(_) => Err(DirectoryAssignmentError::Unknown),
            Err(_) => Ok(()),
        }))
    }
}

/// Returns a broker with two directories. The first `lost` responses of its controller are lost.
fn two_disks(cluster: &Cluster, lost: usize) -> Broker {
    let broker = Broker::with_disks(cluster, ONE, 2);
    note(&broker, lost);
    broker
}

fn note(broker: &Broker, lost: usize) {
    note_and_break(broker, lost, None);
}

/// Like [`note`], but a disk fails when the first directory is assigned.
fn note_and_break(broker: &Broker, lost: usize, disk: Option<usize>) {
    broker
        .manager
        .set_directory_channel(Arc::new(RecordingController {
            cluster: broker.cluster.clone(),
            broker: broker.id,
            lost: AtomicUsize::new(lost),
            breaking: Mutex::new(disk.map(|disk| broker.disk(disk))),
        }));
}

/// Makes a log directory fail by replacing it with something that is not a directory.
fn break_disk(path: &Path) {
    std::fs::rename(path, path.with_extension("away")).expect("the directory is there");
    std::fs::write(path, "").expect("its place is free");
}

/// Restores the directory that [`break_disk`] removed.
fn restore_disk(path: &Path) {
    std::fs::remove_file(path).expect("the directory is away");
    std::fs::rename(path.with_extension("away"), path).expect("its place is free");
}

/// Assigns the replica to a log directory, counted from 1, in the metadata.
fn place(broker: &Broker, tp: TopicPartition, disk: usize) {
    let directory = broker.logs.directories()[disk - 1];
    broker
        .cluster
        .change(tp, |record| record.directories = vec![directory]);
}

async fn alter(broker: &Broker, topic: &str, disk: usize) -> ErrorCode {
    let topic = TopicName::new(topic).expect("a valid name");
    broker
        .manager
        .alter_log_dir(&topic, PartitionIndex(0), &broker.disk(disk), soon())
        .await
}

/// Returns the replica's directory, counted from 1, once no move is in progress.
fn disk_of(broker: &Broker, tp: TopicPartition) -> Option<usize> {
    let home = broker.logs.directory_of(tp)?;
    let at = broker.logs.directories().iter().position(|&id| id == home)?;
    broker.logs.future(tp).is_none().then_some(at + 1)
}

async fn values(partition: &Partition) -> usize {
    let end = partition.offsets().high_watermark;
    let mut from = 0;
    while Offset(from) < end {
        let read = partition.read(read_from(from)).await.expect("read");
        let last = BatchIterator::new(read.records)
            .last()
            .expect("more is committed");
        from = last.expect("whole batches").0.next_offset().get();
    }
    from as usize
}

#[tokio::test]
async fn a_replica_moves_while_it_is_written_to() {
    for lost_responses in [0, 3] {
        let cluster = Cluster::with_brokers(&[ONE]);
        let tp = cluster.create_topic("events", &[ONE]);
        let broker = two_disks(&cluster, lost_responses);
        broker.catch_up().await;
        assert_eq!(disk_of(&broker, tp), Some(1));
        let partition = broker.partition(tp);
        let mut written = 0;
        for disk in [2, 1, 2] {
            let mut tickets = Vec::new();
            for _ in 0..100 {
                tickets.push(partition.append(produce(&["a value"], Acks::All)));
            }
            assert_eq!(alter(&broker, "events", disk).await, ErrorCode::None);
            eventually("the move", || {
                // While the replica is paused, appends wait in its bounded queue.
                if tickets.len() < QUEUE {
                    tickets.push(partition.append(produce(&["a value"], Acks::All)));
                }
                disk_of(&broker, tp) == Some(disk)
            })
            .await;
            for ticket in tickets {
                let result = ticket.committed(soon()).await.unwrap();
                assert_eq!(
                    result.base_offset,
                    Offset(written),
                    "in order, and each of them once"
                );
                written += 1;
            }
            let home = broker.logs.directory_of(tp).unwrap();
            let noted = cluster.image().partition(tp).unwrap().directory_of(ONE);
            assert_eq!(noted, Some(home), "the metadata knows");
            broker.catch_up().await;
        }
        assert_eq!(values(&partition).await as i64, written);

        drop(partition);
        let broker = broker.restart().await;
        note(&broker, 0);
        cluster.elect(tp, ONE, &[ONE]);
        broker.catch_up().await;
        assert_eq!(disk_of(&broker, tp), Some(2));
        let partition = broker.partition(tp);
        assert_eq!(partition.log().log_end_offset(), Offset(written));
        append(&partition, &["on"], Acks::All).await.unwrap();
        broker.stop().await;
    }
}

#[tokio::test]
async fn a_move_resumes_after_a_restart() {
    let cluster = Cluster::with_brokers(&[ONE]);
    let tp = cluster.create_topic("events", &[ONE]);
    // The controller never responds, so the broker stops while it waits.
    let broker = two_disks(&cluster, usize::MAX);
    place(&broker, tp, 1);
    broker.catch_up().await;
    let partition = broker.partition(tp);
    for _ in 0..10 {
        append(&partition, &["a value"], Acks::All).await.unwrap();
    }
    let future = broker.logs.directories()[1];
    assert_eq!(alter(&broker, "events", 2).await, ErrorCode::None);
    eventually("the swap", || {
        let image = cluster.image();
        image.partition(tp).unwrap().directory_of(ONE) == Some(future)
    })
    .await;
    drop(partition);

    let broker = broker.restart().await;
    note(&broker, 0);
    cluster.elect(tp, ONE, &[ONE]);
    broker.catch_up().await;
    // The replica is still in the first directory, which is reported to the controller first.
    let first = broker.logs.directories()[0];
    eventually("the truth", || {
        let image = cluster.image();
        let noted = image.partition(tp).unwrap().directory_of(ONE);
        noted == Some(first) || disk_of(&broker, tp) == Some(2)
    })
    .await;
    broker.catch_up().await;
    eventually("the end of the move", || disk_of(&broker, tp) == Some(2)).await;
    broker.catch_up().await;
    let partition = broker.partition(tp);
    append(&partition, &["on"], Acks::All).await.unwrap();
    assert_eq!(partition.log().log_end_offset(), Offset(11));
    broker.stop().await;
}

#[tokio::test]
async fn the_new_directory_stays_assigned_if_the_old_disk_fails_during_the_swap() {
    let cluster = Cluster::with_brokers(&[ONE]);
    let tp = cluster.create_topic("events", &[ONE]);
    let broker = Broker::with_disks(&cluster, ONE, 2);
    place(&broker, tp, 1);
    let first = broker.disk(1);
    note_and_break(&broker, 0, Some(1));
    broker.catch_up().await;
    let partition = broker.partition(tp);
    for _ in 0..10 {
        append(&partition, &["a value"], Acks::All).await.unwrap();
    }
    assert_eq!(alter(&broker, "events", 2).await, ErrorCode::None);
    eventually("the failure", || partition.is_failed()).await;
    let directories = broker.logs.directories();
    let noted = || cluster.image().partition(tp).unwrap().directory_of(ONE);
    assert_eq!(noted(), Some(directories[1]));
    drop(partition);

    // The next run finds both disks, and loses nothing.
    let (_, _, dir) = broker.stop().await;
    assert_eq!(noted(), Some(directories[1]));
    restore_disk(&first);
    let epoch = BrokerEpoch(101);
    cluster.register(ONE, epoch);
    let broker = Broker::start_on(&cluster, ONE, epoch, dir, 2);
    note(&broker, 0);
    cluster.elect(tp, ONE, &[ONE]);
    broker.catch_up().await;
    eventually("the truth", || {
        noted() == broker.logs.directory_of(tp) || disk_of(&broker, tp) == Some(2)
    })
    .await;
    broker.catch_up().await;
    eventually("the end of the move", || disk_of(&broker, tp) == Some(2)).await;
    broker.catch_up().await;
    let partition = broker.partition(tp);
    append(&partition, &["on"], Acks::All).await.unwrap();
    assert_eq!(partition.log().log_end_offset(), Offset(11));
    broker.stop().await;
}

#[tokio::test]
async fn a_replica_stays_in_place_if_the_new_disk_fails_during_the_swap() {
    let cluster = Cluster::with_brokers(&[ONE]);
    let tp = cluster.create_topic("events", &[ONE]);
    let broker = Broker::with_disks(&cluster, ONE, 2);
    place(&broker, tp, 1);
    note_and_break(&broker, 0, Some(2));
    broker.catch_up().await;
    let partition = broker.partition(tp);
    append(&partition, &["a value"], Acks::All).await.unwrap();
    assert_eq!(alter(&broker, "events", 2).await, ErrorCode::None);
    // The move must have ended too, or compaction would wait for it.
    eventually("the end of the move", || disk_of(&broker, tp) == Some(1)).await;
    append(&partition, &["on"], Acks::All).await.unwrap();
    assert_eq!(partition.log().log_end_offset(), Offset(2));
    let noted = cluster.image().partition(tp).unwrap().directory_of(ONE);
    assert_eq!(noted, Some(broker.logs.directories()[0]));
    broker.stop().await;
}

#[tokio::test]
async fn a_future_log_without_a_current_log_is_not_treated_as_expendable() {
    let cluster = Cluster::with_brokers(&[ONE, TWO]);
    let tp = cluster.create_topic("events", &[TWO, ONE]);
    cluster.elect(tp, TWO, &[TWO]);
    let broker = two_disks(&cluster, 0);
    let directories = broker.logs.directories();
    let lies_in = |directory| cluster.change(tp, |record| record.directories[1] = directory);
    lies_in(directories[0]);
    broker.catch_up().await;
    let begun = broker.logs.begin_move(tp, directories[1]).unwrap();
    begun.truncate_fully_and_start_at(Offset(5)).unwrap();
    drop(begun);

    // The log is lost with its disk, and the replica is assigned to the other disk.
    let current = broker.partition(tp).log().dir();
    let (_, _, dir) = broker.stop().await;
    std::fs::remove_dir_all(current).unwrap();
    lies_in(directories[1]);
    let epoch = BrokerEpoch(101);
    cluster.register(ONE, epoch);
    let broker = Broker::start_on(&cluster, ONE, epoch, dir, 2);
    note(&broker, 0);
    broker.catch_up().await;
    assert_eq!(disk_of(&broker, tp), Some(2));
    assert_eq!(
        broker.partition(tp).log().log_end_offset(),
        Offset(0),
        "recreated, to be filled by the leader"
    );
    broker.stop().await;
}

#[tokio::test]
async fn a_move_that_waits_for_the_controller_blocks_no_other_replica() {
    let cluster = Cluster::with_brokers(&[ONE]);
    let tp = cluster.create_topic("events", &[ONE]);
    let broker = two_disks(&cluster, usize::MAX);
    place(&broker, tp, 1);
    broker.catch_up().await;
    append(&broker.partition(tp), &["a value"], Acks::All)
        .await
        .unwrap();
    let directories = broker.logs.directories();
    assert_eq!(alter(&broker, "events", 2).await, ErrorCode::None);
    eventually("the swap", || {
        let image = cluster.image();
        image.partition(tp).unwrap().directory_of(ONE) == Some(directories[1])
    })
    .await;

    let other = cluster.create_topic("other", &[ONE]);
    // The image also changes the paused replica.
    cluster.elect(tp, ONE, &[ONE]);
    timeout_at(soon(), broker.catch_up())
        .await
        .expect("the other replica gets its role");
    append(&broker.partition(other), &["a value"], Acks::All)
        .await
        .unwrap();
    let events = TopicName::new("events").expect("a valid name");
    let first = broker.disk(1);
    let shortly = Instant::now() + Duration::from_millis(20);
    let called_back = broker
        .manager
        .alter_log_dir(&events, PartitionIndex(0), &first, shortly);
    assert_eq!(called_back.await, ErrorCode::RequestTimedOut);

    // The move of a deleted topic's replica does not wait for the controller.
    cluster.delete_topic(tp);
    timeout_at(soon(), broker.catch_up())
        .await
        .expect("the held replica goes");
    assert!(broker.logs.directory_of(tp).is_none() && broker.logs.future(tp).is_none());
    broker.stop().await;
}

#[tokio::test]
async fn invalid_move_requests_are_rejected_and_preferences_are_remembered() {
    let cluster = Cluster::with_brokers(&[ONE]);
    let tp = cluster.create_topic("events", &[ONE]);
    let broker = two_disks(&cluster, 0);
    broker.catch_up().await;
    assert_eq!(alter(&broker, "events", 1).await, ErrorCode::None, "it is there");
    assert_eq!(alter(&broker, "events", 3).await, ErrorCode::LogDirNotFound);
    assert_eq!(
        alter(&broker, "later", 2).await,
        ErrorCode::UnknownTopicOrPartition
    );
    let later = cluster.create_topic("later", &[ONE]);
    broker.catch_up().await;
    assert_eq!(disk_of(&broker, later), Some(2));
    assert_eq!(
        alter(&broker, &"x".repeat(240), 2).await,
        ErrorCode::InvalidTopicException
    );
    assert!(broker.logs.future(tp).is_none());
    broker.stop().await;
}

#[tokio::test]
async fn replicas_go_offline_with_their_directory() {
    let cluster = Cluster::with_brokers(&[ONE]);
    let (stays, goes) = (
        cluster.create_topic("stays", &[ONE]),
        cluster.create_topic("goes", &[ONE]),
    );
    let broker = two_disks(&cluster, 0);
    let (first, second) = (1, 2);
    place(&broker, stays, first);
    place(&broker, goes, second);
    broker.catch_up().await;
    assert_eq!(
        [stays, goes].map(|tp| disk_of(&broker, tp)),
        [Some(first), Some(second)]
    );
    append(&broker.partition(goes), &["a value"], Acks::All)
        .await
        .unwrap();
    let mut failures = broker.manager.failures();
    broker.logs.background(|_| None).unwrap();
    let path = broker.disk(second);
    break_disk(&path);

    eventually("the failure", || broker.partition(goes).is_failed()).await;
    assert!(failures.has_changed().unwrap());
    failures.mark_unchanged();
    let refused = append(&broker.partition(goes), &["lost"], Acks::All).await;
    assert_eq!(
        refused.unwrap_err(),
        PartitionAppendError::Role(RoleError::Failed)
    );
    append(&broker.partition(stays), &["on"], Acks::All)
        .await
        .unwrap();
    assert_eq!(broker.manager.failed_replicas(), [goes]);
    let offline = broker.logs.directories()[second - 1];
    assert_eq!(broker.manager.offline_directories(), [offline]);
    assert!(!broker.manager.has_no_directory());
    assert_eq!(alter(&broker, "goes", first).await, ErrorCode::KafkaStorageError);
    assert_eq!(
        alter(&broker, "stays", second).await,
        ErrorCode::KafkaStorageError
    );
    let described = broker.manager.log_directories().await.unwrap();
    assert_eq!(described.iter().filter(|dir| dir.space.is_err()).count(), 1);

    // The directory is still missing at the next start, so the replica is offline and is not rebuilt.
    let broker = broker.restart().await;
    note(&broker, 0);
    cluster.elect(stays, ONE, &[ONE]);
    cluster.elect(goes, ONE, &[ONE]);
    broker.catch_up().await;
    assert_eq!(
        broker.manager.partition(goes).unwrap_err(),
        ErrorCode::KafkaStorageError
    );
    append(&broker.partition(stays), &["on"], Acks::All)
        .await
        .unwrap();

    // The disk comes back.
    restore_disk(&path);
    let broker = broker.restart().await;
    note(&broker, 0);
    cluster.elect(stays, ONE, &[ONE]);
    cluster.elect(goes, ONE, &[ONE]);
    broker.catch_up().await;
    append(&broker.partition(goes), &["on"], Acks::All).await.unwrap();
    assert_eq!(broker.partition(goes).log().log_end_offset(), Offset(2));
    broker.stop().await;
}

#[tokio::test]
async fn the_move_throttle_limits_only_moves() {
    const RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
    // A few chunks: the first is free, and at a byte a second the second comes after twelve days.
    const RECORDS: usize = 12;
    let large = "x".repeat(256 << 10);
    let cluster = Cluster::with_brokers(&[ONE]);
    let tp = cluster.create_topic("events", &[ONE]);
    let broker = two_disks(&cluster, 0);
    place(&broker, tp, 1);
    cluster.set_broker_config(RATE, "1");
    broker.catch_up().await;
    let partition = broker.partition(tp);
    for _ in 0..RECORDS {
        append(&partition, &[large.as_str()], Acks::All).await.unwrap();
    }
    let copied = || broker.logs.future(tp).map(|(future, _)| future.log_end_offset());
    let has_begun = || copied().is_some_and(|end| end > Offset(0));

    // The move can be cancelled while it is throttled, and images are still applied.
    assert_eq!(alter(&broker, "events", 2).await, ErrorCode::None);
    eventually("the first chunk", has_begun).await;
    assert_eq!(alter(&broker, "events", 1).await, ErrorCode::None);
    assert_eq!(disk_of(&broker, tp), Some(1));

    cluster.set_broker_config(RATE, "0");
    timeout_at(soon(), broker.catch_up()).await.expect("applied");
    assert_eq!(alter(&broker, "events", 2).await, ErrorCode::None);
    eventually("the first chunk", has_begun).await;
    for _ in 0..100 {
        append(&partition, &["a value"], Acks::All).await.unwrap();
    }
    assert!(
        copied().is_some_and(|end| end < Offset(RECORDS as i64)),
        "{:?}",
        copied()
    );

    // A higher rate takes effect immediately.
    cluster.set_broker_config(RATE, "9223372036854775807");
    broker.catch_up().await;
    eventually("the move", || disk_of(&broker, tp) == Some(2)).await;
    broker.catch_up().await;
    append(&partition, &["on"], Acks::All).await.unwrap();
    assert_eq!(partition.log().log_end_offset(), Offset(RECORDS as i64 + 101));
    broker.stop().await;
}

#[tokio::test]
async fn a_batch_that_was_verified_before_its_abort_is_rejected_after_a_move() {
    let cluster = Cluster::with_brokers(&[ONE]);
    let tp = cluster.create_topic("events", &[ONE]);
    let broker = two_disks(&cluster, 0);
    broker.catch_up().await;
    let partition = broker.partition(tp);
    let (producer_id, producer_epoch, version) = (ProducerId(7), ProducerEpoch(0), TransactionVersion::V1);
    let Ok(TransactionVerification::Ask(guard)) =
        partition.join_transaction(producer_id, producer_epoch, version)
    else {
        panic!("no transaction is open");
    };
    let marker = EndMarker {
        end: TransactionOutcome::Abort,
        coordinator_epoch: CoordinatorEpoch(0),
    };
    let abort = partition.end_transaction(EndTransaction {
        producer_id,
        producer_epoch,
        marker,
        version,
        timestamp: 0,
    });
    abort.committed(soon()).await.unwrap();
    assert_eq!(alter(&broker, "events", 2).await, ErrorCode::None);
    eventually("the move", || disk_of(&broker, tp) == Some(2)).await;

    let builder = BatchBuilder {
        attributes: 0x10,
        producer_id: producer_id.0,
        producer_epoch: producer_epoch.0,
        base_sequence: 0,
        ..BatchBuilder::default()
    };
    let late = ProduceAppendRequest {
        batches: builder.build_records(&[(None, Some(b"late"))]).into(),
        ..produce(&["unused"], Acks::All)
    };
    let appended = partition.append_from(
        AppendOrigin::Client(TransactionVerificationStatus::Begin(guard)),
        late,
    );
    let error = appended.committed(soon()).await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::InvalidTxnState);
    assert_eq!(partition.open_transactions().unwrap(), []);
    broker.stop().await;
}

/// A controller that commits the first assignment, loses its response, and rejects the retry.
struct RejectsRetry {
    notes: RecordingController,
    calls: AtomicUsize,
}

impl LogDirAssignmentChannel for RejectsRetry {
    fn assign(
        &self,
        tp: TopicPartition,
        directory: DirectoryId,
    ) -> BoxFuture<'static, Result<(), DirectoryAssignmentError>> {
        if self.calls.fetch_add(1, Ordering::SeqCst) == 1 {
            return Box::pin(std::future::ready(Err(DirectoryAssignmentError::Refused(
                ErrorCode::UnknownServerError,
            ))));
        }
        self.notes.assign(tp, directory)
    }
}

#[tokio::test]
async fn a_future_log_that_the_metadata_may_name_stays_until_the_old_directory_is_assigned_again() {
    let cluster = Cluster::with_brokers(&[ONE]);
    let tp = cluster.create_topic("events", &[ONE]);
    let broker = Broker::with_disks(&cluster, ONE, 2);
    place(&broker, tp, 1);
    let controller = Arc::new(RejectsRetry {
        notes: RecordingController {
            cluster: cluster.clone(),
            broker: ONE,
            lost: AtomicUsize::new(1),
            breaking: Mutex::default(),
        },
        calls: AtomicUsize::new(0),
    });
    broker.manager.set_directory_channel(Arc::clone(&controller) as _);
    broker.catch_up().await;
    append(&broker.partition(tp), &["kept"], Acks::All).await.unwrap();
    assert_eq!(alter(&broker, "events", 2).await, ErrorCode::None);
    eventually("the end of the move", || {
        controller.calls.load(Ordering::SeqCst) >= 2 && disk_of(&broker, tp) == Some(1)
    })
    .await;
    let named = cluster.image().partition(tp).unwrap().directories.clone();
    assert_eq!(named, [broker.logs.directories()[0]]);
    append(&broker.partition(tp), &["more"], Acks::All).await.unwrap();
    assert_eq!(values(&broker.partition(tp)).await, 2);
    broker.stop().await;
}
