//! Tests for loading intact, damaged and uncommitted logs.

#[path = "../../../../replication/tests/support/mod.rs"]
pub(in super::super) mod support;

use std::fs;
use std::path::PathBuf;

use bytes::Bytes;
use protocol::{CONSUMER_OFFSETS, PartitionIndex};
use support::{Broker, Cluster, ONE, TWO, eventually, replicate};

use super::super::journal;
use super::*;
use crate::group::records::{GroupStateChange, OffsetKey, OffsetValue};
use crate::group::{GroupCoordinatorResult, GroupShard};
use crate::group_runtime::GroupConfigAndTopicMetadata;
use crate::runtime::CoordinatorRecord;
use crate::runtime::clock::tests::UnknownWallClock;

const EPOCH: LeaderEpoch = LeaderEpoch(0);

/// A record with one offset commit for a group.
fn commit(group: usize) -> CoordinatorRecord {
    let key = OffsetKey {
        group: name(group).as_str().into(),
        topic: "orders".into(),
        partition: PartitionIndex(0),
    };
    let value = OffsetValue {
        offset: Offset(7),
        leader_epoch: None,
        metadata: "".into(),
        commit_timestamp_ms: 1,
        expire_timestamp_ms: None,
        topic_id: None,
        origin: None,
        loss: None,
        unsubscribed_ms: None,
    };
    GroupStateChange::Offset(key, Some(value)).encode()
}

fn name(group: usize) -> String {
    format!("group-{group:02}")
}

async fn append(partition: &Partition, record: CoordinatorRecord) {
    append_all(partition, vec![record]).await;
}

async fn append_all(partition: &Partition, records: Vec<CoordinatorRecord>) {
    let outcome = GroupCoordinatorResult {
        records,
        ..GroupCoordinatorResult::default()
    };
    journal::append(partition, EPOCH, 1, &outcome)
        .await
        .expect("appended");
}

/// Starts the leader of a single-replica partition, with one batch for each of `groups` groups.
pub(in super::super) async fn sole_leader(groups: usize) -> (Broker, Arc<Partition>) {
    sole_leader_with(&[], groups).await
}

/// Like [`sole_leader`], with topic settings.
pub(in super::super) async fn sole_leader_with(
    settings: &[(&str, &str)],
    groups: usize,
) -> (Broker, Arc<Partition>) {
    let cluster = Cluster::with_brokers(&[ONE]);
    let tp = cluster.create_topic(CONSUMER_OFFSETS, &[ONE]);
    for (key, value) in settings {
        cluster.set_config(CONSUMER_OFFSETS, key, value);
    }
    let broker = Broker::start(&cluster, ONE);
    broker.catch_up().await;
    let partition = broker.partition(tp);
    for group in 0..groups {
        append(&partition, commit(group)).await;
    }
    committed(&partition).await;
    (broker, partition)
}

async fn committed(partition: &Partition) {
    eventually("the commit of everything", || {
        let offsets = partition.offsets();
        offsets.high_watermark == offsets.log_end
    })
    .await;
}

async fn load_now(partition: &Arc<Partition>) -> Result<LoadedShard<GroupShard>, LoadError> {
    let moved = Notify::new();
    load(
        partition,
        EPOCH,
        &moved,
        &GroupConfigAndTopicMetadata::default(),
        &PausableClock::start(Arc::new(UnknownWallClock)),
    )
    .await
}

/// Loads while an operator skips each damaged range that the load finds.
async fn load_with_skips(partition: &Arc<Partition>) -> LoadedShard<GroupShard> {
    let skip = async {
        loop {
            eventually("damage", || {
                partition
                    .integrity()
                    .damaged
                    .iter()
                    .any(|damage| damage.state != replication::RepairState::Skipped)
            })
            .await;
            let skipped = partition.skip_damaged(Offset::ZERO, Offset(i64::MAX), true, [].into());
            skipped.await.expect("skips");
        }
    };
    tokio::select! {
    loaded = load_now(partition) => loaded.expect("loads"),
    never = skip => never,
    }
}

/// The groups that a shard has.
fn groups(loaded: &LoadedShard<GroupShard>) -> Vec<String> {
    let snapshot = loaded.shard.snapshot();
    snapshot.0.keys().map(ToString::to_string).collect()
}

fn all_but(count: usize, gone: &[usize]) -> Vec<String> {
    (0..count)
        .filter(|group| !gone.contains(group))
        .map(name)
        .collect()
}

/// The log's file, and where its batches begin.
fn file_of(broker: &Broker, partition: &Partition) -> (PathBuf, Vec<usize>) {
    let log = broker.logs.get(partition.tp()).expect("open");
    let path = log.dir().join("00000000000000000000.log");
    let bytes = Bytes::from(fs::read(&path).expect("read"));
    let mut at = 0;
    let positions = BatchIterator::new(bytes).map(|batch| {
        let begin = at;
        at += batch.expect("whole").0.size;
        begin
    });
    let positions = positions.collect();
    (path, positions)
}

fn overwrite(path: &PathBuf, at: usize, with: u8) {
    let mut bytes = fs::read(path).expect("read");
    assert_ne!(bytes[at], with);
    bytes[at] = with;
    fs::write(path, bytes).expect("write");
}

#[tokio::test]
async fn all_other_batches_load_once_a_damaged_one_is_skipped() {
    const GROUPS: usize = 60;
    // Damage a record, leaving the header valid; the batch length; the magic byte; and the base offset, moving it past
    // the log end.
    for (at, with) in [(70, 0xff), (8, 0x7f), (16, 9), (0, 0x7f)] {
        for damaged in [0, 31, GROUPS - 1] {
            let (broker, partition) = sole_leader(GROUPS).await;
            let (path, positions) = file_of(&broker, &partition);
            overwrite(&path, positions[damaged] + at, with);
            let loaded = load_with_skips(&partition).await;
            assert_eq!(groups(&loaded), all_but(GROUPS, &[damaged]), "byte {at}");
            broker.stop().await;
        }
    }
}

/// The checksum does not cover the base offset. If damage increases it, the following batches must not be skipped.
#[tokio::test]
async fn a_corrupt_base_offset_skips_only_its_own_batch() {
    const GROUPS: usize = 60;
    for damaged in [0, 15, GROUPS - 2] {
        let (broker, partition) = sole_leader(GROUPS).await;
        let (path, positions) = file_of(&broker, &partition);
        overwrite(&path, positions[damaged] + 7, GROUPS as u8 - 1);
        let loaded = load_with_skips(&partition).await;
        assert_eq!(groups(&loaded), all_but(GROUPS, &[damaged]));
        broker.stop().await;
    }
}

#[tokio::test]
async fn overlapping_multi_record_batches_do_not_block_loading() {
    let (broker, partition) = sole_leader(0).await;
    for batch in 0..5 {
        let records: Vec<_> = (5 * batch..5 * (batch + 1)).map(commit).collect();
        append_all(&partition, records).await;
    }
    committed(&partition).await;
    let (path, positions) = file_of(&broker, &partition);
    // The fourth batch claims to start at offset 3.
    overwrite(&path, positions[3] + 7, 3);
    let loaded = load_with_skips(&partition).await;
    let gone: Vec<_> = (15..20).collect();
    assert_eq!(groups(&loaded), all_but(25, &gone));
    broker.stop().await;
}

#[tokio::test]
async fn an_undecodable_record_is_skipped_and_all_others_load() {
    let (broker, partition) = sole_leader(3).await;
    let cut_off = CoordinatorRecord {
        value: Some(Bytes::from_static(&[0, 3, 1])),
        ..commit(3)
    };
    append(&partition, cut_off).await;
    append(&partition, commit(4)).await;
    committed(&partition).await;
    let loaded = load_now(&partition).await.expect("loads");
    assert_eq!((loaded.records, loaded.skipped), (4, 1));
    assert_eq!(groups(&loaded), all_but(5, &[3]));
    broker.stop().await;
}

#[tokio::test]
async fn damage_is_not_skipped_if_another_replica_exists() {
    let cluster = Cluster::with_brokers(&[ONE, TWO]);
    let tp = cluster.create_topic(CONSUMER_OFFSETS, &[ONE, TWO]);
    let (one, two) = (Broker::start(&cluster, ONE), Broker::start(&cluster, TWO));
    for broker in [&one, &two] {
        broker.catch_up().await;
    }
    let partition = one.partition(tp);
    for group in 0..5 {
        append(&partition, commit(group)).await;
    }
    replicate(&one, &two, tp).await;
    let (path, positions) = file_of(&one, &partition);
    overwrite(&path, positions[2] + 70, 0xff);
    let is_waiting =
        |damage: &replication::ReplicaDamage| matches!(damage.state, replication::RepairState::Waiting(_));
    tokio::select! {
        _ = load_now(&partition) => panic!("the load did not wait for the other replica"),
        () = eventually("a failed repair", || partition.integrity().damaged.iter().any(is_waiting)) => {}
    }
    assert!(partition.is_leader());
    for broker in [one, two] {
        broker.stop().await;
    }
}

#[tokio::test]
async fn loading_times_out_on_uncommitted_records() {
    let cluster = Cluster::with_brokers(&[ONE, TWO]);
    let tp = cluster.create_topic(CONSUMER_OFFSETS, &[ONE, TWO]);
    cluster.set_config(CONSUMER_OFFSETS, "min.insync.replicas", "2");
    let (one, two) = (Broker::start(&cluster, ONE), Broker::start(&cluster, TWO));
    for broker in [&one, &two] {
        broker.catch_up().await;
    }
    let partition = one.partition(tp);
    append(&partition, commit(0)).await;
    tokio::time::pause();
    let outcome = load_now(&partition).await.map(|loaded| groups(&loaded));
    tokio::time::resume();
    let uncommitted_error = |error: &LoadError| {
        matches!(error, LoadError::Uncommitted { end, high_watermark }
            if (*end, *high_watermark) == (Offset(1), Offset(0)))
    };
    assert!(outcome.as_ref().is_err_and(uncommitted_error), "{outcome:?}");
    replicate(&one, &two, tp).await;
    let loaded = load_now(&partition).await.expect("loads");
    assert_eq!(groups(&loaded), all_but(1, &[]));
    for broker in [one, two] {
        broker.stop().await;
    }
}
