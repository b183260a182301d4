//! Runs the consensus library's conformance suite against the log store and state machine, and tests what the suite
//! omits: that everything survives a restart.

use openraft::entry::RaftEntry;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{RaftLogReader, StorageError};
use tempfile::TempDir;

use super::exhaustion::ExhaustionRetry;
use super::log_store::{LogStore, LogStoreError, SnapshotSummary, lock};
use super::quorum_state::ALWAYS_BACKED_UP;
use super::snapshot::SnapshotDirectory;
use super::state_machine::StateMachine;
use super::types::{Entry, MetadataLogCommand, Payload, TypeConfig, Vote, log_id};

struct DiskStoreBuilder;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for DiskStoreBuilder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().expect("temp dir");
        let store = LogStore::open(dir.path(), 0).expect("an empty directory opens");
        let machine = StateMachine::open(SnapshotDirectory::new(dir.path().to_owned())).expect("no snapshot");
        Ok((dir, store, machine))
    }
}

#[test]
fn the_conformance_suite_passes() {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("runtime");
    runtime.block_on(async {
        Suite::test_all(DiskStoreBuilder).await.expect("conforms");
    });
}

fn command(term: u64, index: u64, size: usize) -> Entry {
    let payload = Payload::Normal(MetadataLogCommand {
        timestamp_ms: 1,
        entry: vec![index as u8; size].into(),
    });
    Entry::new(log_id(term, index), payload)
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_votes_and_pointers_survive_a_restart() {
    let dir = tempfile::tempdir().expect("temp dir");
    let mut store = LogStore::open(dir.path(), 0).expect("opens");
    store
        .blocking_append((0..100).map(|index| command(1, index, 10)))
        .await
        .expect("appended");
    store
        .truncate_after(Some(log_id(1, 89)))
        .await
        .expect("truncated");
    store
        .blocking_append((90..95).map(|index| command(2, index, 20)))
        .await
        .expect("appended");
    store
        .save_vote(&Vote::new_committed(2, 101))
        .await
        .expect("saved");
    store.save_committed(Some(log_id(2, 93))).await.expect("saved");
    store.purge(log_id(1, 19)).await.expect("purged");
    store.close().await.expect("closed");
    drop(store);

    let mut store = LogStore::open(dir.path(), 0).expect("opens again");
    let state = store.get_log_state().await.expect("state");
    assert_eq!(state.last_purged_log_id, Some(log_id(1, 19)));
    assert_eq!(state.last_log_id, Some(log_id(2, 94)));
    assert_eq!(
        store.read_vote().await.expect("vote"),
        Some(Vote::new_committed(2, 101))
    );
    assert_eq!(store.read_committed().await.expect("hint"), Some(log_id(2, 93)));
    let entries = store.try_get_log_entries(0..).await.expect("read");
    let expected: Vec<Entry> = (20..90)
        .map(|index| command(1, index, 10))
        .chain((90..95).map(|index| command(2, index, 20)))
        .collect();
    assert_eq!(entries, expected);
    store.close().await.expect("closed");
}

#[tokio::test(flavor = "multi_thread")]
async fn evicted_entries_are_read_from_disk() {
    const ENTRIES: u64 = 40;
    let dir = tempfile::tempdir().expect("temp dir");
    let mut store = LogStore::open(dir.path(), 0).expect("opens");
    for index in 0..ENTRIES {
        // Forty times 600 kB: more than is kept in memory.
        store
            .blocking_append([command(1, index, 600_000)])
            .await
            .expect("appended");
    }
    let entries = store.try_get_log_entries(0..ENTRIES).await.expect("read");
    assert_eq!(entries.len() as u64, ENTRIES);
    assert!(
        entries
            .iter()
            .zip(0..)
            .all(|(entry, index)| *entry == command(1, index, 600_000))
    );
    let limited = store.limited_get_log_entries(3, ENTRIES).await.expect("read");
    assert_eq!(limited.first().map(Entry::index), Some(3));
    assert!(limited.len() <= 3, "a message is bounded by bytes");
    store.close().await.expect("closed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_during_snapshot_installation_is_recovered() {
    let dir = tempfile::tempdir().expect("temp dir");
    let mut store = LogStore::open(dir.path(), 0).expect("opens");
    store
        .blocking_append((0..10).map(|index| command(1, index, 10)))
        .await
        .expect("appended");
    store.save_vote(&Vote::new(1, 101)).await.expect("saved");
    let pointers = dir.path().join("quorum-state");
    let before = std::fs::read(&pointers).expect("read");
    store.purge(log_id(3, 49)).await.expect("purged");
    store.close().await.expect("closed");
    // Simulate a crash after the log was replaced but before the quorum state was written.
    std::fs::write(&pointers, before).expect("written");

    let mut store = LogStore::open(dir.path(), 0).expect("opens again");
    assert_eq!(store.get_log_state().await.expect("state").last_log_id, None);
    // What the library does when the snapshot ends after the log.
    store.purge(log_id(3, 49)).await.expect("purged");
    store
        .blocking_append([command(3, 50, 10)])
        .await
        .expect("appended");
    store.close().await.expect("closed");

    let mut store = LogStore::open(dir.path(), 0).expect("opens");
    let state = store.get_log_state().await.expect("state");
    assert_eq!(state.last_purged_log_id, Some(log_id(3, 49)));
    assert_eq!(state.last_log_id, Some(log_id(3, 50)));
    store.close().await.expect("closed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flipped_bit_stops_every_start_and_truncates_nothing() {
    let dir = tempfile::tempdir().expect("temp dir");
    let mut store = LogStore::open(dir.path(), 0).expect("opens");
    for index in 0..10 {
        store
            .blocking_append([command(1, index, 100)])
            .await
            .expect("appended");
    }
    store.close().await.expect("closed");
    let segment = dir.path().join(format!("{:020}.log", 0));
    let intact = std::fs::read(&segment).expect("read");
    for position in [intact.len() / 2 + 100, intact.len() - 10] {
        let mut damaged = intact.clone();
        damaged[position] ^= 1;
        std::fs::write(&segment, &damaged).expect("written");
        for _ in 0..2 {
            let error = LogStore::open(dir.path(), 0).expect_err("damaged").to_string();
            assert!(error.contains("ottla quorum recover"), "{error}");
            assert!(std::fs::read(&segment).expect("read") == damaged, "truncated");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_process_cannot_open_the_log() {
    let dir = tempfile::tempdir().expect("temp dir");
    let store = LogStore::open(dir.path(), 0).expect("opens");
    let error = LogStore::open(dir.path(), 0).expect_err("in use");
    assert!(error.to_string().contains("in use"), "{error}");
    store.close().await.expect("closed");
    LogStore::open(dir.path(), 0)
        .expect("free again")
        .close()
        .await
        .expect("closed");
}

const SEGMENT: &str = "00000000000000000000.log";

/// A closed log with a vote and ten entries of equal size, whose file `name` is then changed.
async fn damaged_log(committed: u64, name: &str, change: fn(&mut Vec<u8>)) -> (TempDir, Vec<u8>) {
    let dir = tempfile::tempdir().expect("temp dir");
    let mut store = LogStore::open(dir.path(), 0).expect("opens");
    store.save_vote(&Vote::new(2, 101)).await.expect("saved");
    store
        .blocking_append((0..10).map(|index| command(1, index, 1000)))
        .await
        .expect("appended");
    store
        .save_committed(Some(log_id(1, committed)))
        .await
        .expect("saved");
    store.close().await.expect("closed");
    let mut bytes = std::fs::read(dir.path().join(name)).expect("read");
    change(&mut bytes);
    std::fs::write(dir.path().join(name), &bytes).expect("written");
    (dir, bytes)
}

fn open_after_snapshot(dir: &TempDir, last: u64, metadata_version: i16) -> Result<LogStore, LogStoreError> {
    let snapshot = SnapshotSummary {
        last: Some(log_id(1, last)),
        metadata_version,
    };
    LogStore::open_locked(
        dir.path(),
        lock(dir.path())?,
        snapshot,
        ExhaustionRetry::default(),
        0,
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_that_looks_like_a_torn_write_stops_the_start() {
    let changes: [fn(&mut Vec<u8>); 3] = [
        |bytes| bytes[5120..5632].fill(0),
        |bytes| bytes[10_240..].fill(0),
        |bytes| bytes.truncate(10_240),
    ];
    for change in changes {
        for committed in [1, 9] {
            let (dir, damaged) = damaged_log(committed, SEGMENT, change).await;
            assert!(matches!(
                LogStore::open(dir.path(), 0),
                Err(LogStoreError::Lost { .. })
            ));
            assert!(
                std::fs::read(dir.path().join(SEGMENT)).expect("read") == damaged,
                "truncated"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_length_is_no_torn_write_even_above_the_recovery_point() {
    let (dir, _) = damaged_log(1, SEGMENT, |bytes| {
        let last = bytes.len() / 10 * 9;
        bytes[last + 9] ^= 1;
    })
    .await;
    std::fs::remove_file(dir.path().join("log-checkpoint")).expect("removed");
    assert!(matches!(
        LogStore::open(dir.path(), 0),
        Err(LogStoreError::Lost { .. })
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_replaces_the_damaged_entries_that_it_contains() {
    let (dir, _) = damaged_log(7, SEGMENT, |bytes| bytes[5120..5632].fill(0)).await;
    assert!(open_after_snapshot(&dir, 4, 1).is_err());
    assert!(!dir.path().join("damaged-ranges").exists());
    for end in [10, 8] {
        let mut store = open_after_snapshot(&dir, 5, 1).expect("opens");
        let expected: Vec<_> = (6..end).map(|index| command(1, index, 1000)).collect();
        assert_eq!(store.try_get_log_entries(0..).await.expect("read"), expected);
        store.truncate_after(Some(log_id(1, 7))).await.expect("truncated");
        store.close().await.expect("closed");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_replaces_the_damaged_entries_of_an_older_segment() {
    let (dir, mut bytes) = damaged_log(9, SEGMENT, |_| {}).await;
    let newer = bytes.split_off(bytes.len() / 2);
    std::fs::write(dir.path().join(SEGMENT), &bytes).expect("written");
    std::fs::write(dir.path().join("00000000000000000005.log"), newer).expect("written");
    let intact = LogStore::open(dir.path(), 0).expect("opens");
    intact.close().await.expect("closed");
    bytes[2500] ^= 1;
    std::fs::write(dir.path().join(SEGMENT), &bytes).expect("written");

    assert!(open_after_snapshot(&dir, 1, 1).is_err());
    for last in [2, 2, 5] {
        let mut store = open_after_snapshot(&dir, last, 1).expect("opens");
        let expected: Vec<_> = (3..10).map(|index| command(1, index, 1000)).collect();
        assert_eq!(store.try_get_log_entries(0..).await.expect("read"), expected);
        store.close().await.expect("closed");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_replaces_a_damaged_vote_only_if_every_release_has_maintained_it() {
    let (dir, _) = damaged_log(9, "quorum-state", |bytes| bytes[20] ^= 1).await;
    for _ in 0..2 {
        assert!(open_after_snapshot(&dir, 0, ALWAYS_BACKED_UP - 1).is_err());
    }
    let mut store = open_after_snapshot(&dir, 0, ALWAYS_BACKED_UP).expect("opens");
    assert_eq!(store.read_vote().await.expect("vote"), Some(Vote::new(2, 101)));
    store.close().await.expect("closed");
}
