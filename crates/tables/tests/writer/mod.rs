//! The writers of tables in simulated time. `sleep` only advances that time.

mod bundles;
mod erasing;
mod holds;
mod latest;
mod layout;
mod mirrored;
mod publishing;
mod rebuild;
mod world;

use std::sync::Arc;
use std::time::Duration;

use metadata::{ConfigResource, records};
use protocol::features::SAFE_DEFAULTS;
use protocol::grpc::v1::tiering_change::Change;
use protocol::grpc::v1::{TableDifferenceKind, TierPurgeState};
use tables::TableHost;
use world::{Broker, World};

const LIFETIME: &str = "ottla.iceberg.snapshot.lifetime.ms";

async fn advance(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

/// A world whose files are deleted after `delay_ms`, and whose table is committed every second.
fn quick_world(seed: u64, partitions: i32, delay_ms: &str) -> World {
    let world = World::new(seed, partitions);
    // The tests with many seeds then cover single copies as well as bundles.
    if seed.is_multiple_of(2) {
        world.upgrade_to(SAFE_DEFAULTS);
    }
    let key = "ottla.tier.delete.delay.ms";
    world.apply(&[records::config_record(
        &ConfigResource::ClusterDefault,
        key,
        Some(delay_ms),
    )]);
    world.configure("ottla.iceberg.target.lag.ms", "1000");
    world.configure(LIFETIME, "60000");
    world
}

/// Produces `count` records to partition 0, each in a commit of its own.
async fn commit_records(world: &World, count: usize) {
    for _ in 0..count {
        world.produce(0, false);
        advance(2).await;
    }
}

fn differences(broker: &Broker) -> Vec<(TableDifferenceKind, i64, i64)> {
    let found = broker.status().contents.unwrap().differences.into_iter();
    found
        .map(|range| (range.kind(), range.start_offset, range.end_offset))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn a_slow_topic_leaves_few_files_and_an_idle_table_writes_nothing() {
    one_record_per_second(2).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "it takes a minute; the suite `tables` runs it"]
async fn a_day_of_one_record_per_second_leaves_few_files() {
    one_record_per_second(24).await;
}

async fn one_record_per_second(hours: u64) {
    let world = World::new(1, 3);
    world.configure(LIFETIME, "3600000");
    let broker = world.start_broker();
    let (mut most_files, mut most_snapshots) = (0, 0);
    for second in 0..hours * 3600 {
        world.produce(second % 3, false);
        advance(1).await;
        if second % 60 == 59 {
            let status = broker.status();
            assert!(status.lag_ms < 62_000 && status.error.is_empty(), "{status:?}");
            let contents = status.contents.unwrap();
            most_files = most_files.max(contents.data_files);
            most_snapshots = most_snapshots.max(contents.snapshots);
        }
    }
    advance(70).await;
    assert_eq!(world.rows(), world.records());
    let contents = broker.status().contents.unwrap();
    let (objects, written) = {
        let state = world.state.lock();
        (state.files.len(), state.written_data_bytes)
    };
    println!(
        "after {hours} hours: {} rows in {} commits, {} data files (at most {most_files}), {} snapshots (at most {most_snapshots}), \
         {objects} objects in the store, {} bytes of data files kept and {written} written",
        contents.rows,
        world.pointer().sequence,
        contents.data_files,
        contents.snapshots,
        contents.data_bytes,
    );
    assert!(most_files < 100 && most_snapshots < 100);

    advance(3 * 3600).await;
    let objects = world.state.lock().files.len();
    println!("three idle hours later: {objects} objects in the store");
    // The data files, the hint, and two copies each of a manifest, its list and the metadata file.
    assert_eq!(objects as u64, contents.data_files + 7);
    // The finished day is merged once more.
    advance(86_400).await;
    let writes = world.state.lock().writes;
    advance(4 * 3600).await;
    assert_eq!(world.state.lock().writes, writes);
}

#[tokio::test(start_paused = true)]
async fn rival_writers_crashes_and_late_requests_add_each_record_once() {
    for seed in 0..2 {
        let world = quick_world(seed, 2, "4000");
        world.state.lock().failure_rate = 0.05;
        let mut brokers = [world.start_broker(), world.start_broker()];
        for round in 0..300 {
            world.produce(world.random(2), world.random(4) == 0);
            tokio::time::sleep(Duration::from_millis(world.random(1000))).await;
            if world.random(10) == 0 {
                brokers[world.random(2) as usize] = world.start_broker();
            }
            if round % 30 == 0 {
                let (rows, records) = (world.rows(), world.records());
                assert!(rows.is_sorted_by(|a, b| a < b), "seed {seed} has duplicates");
                assert!(rows.iter().all(|row| records.contains(row)), "seed {seed}");
            }
        }
        world.state.lock().failure_rate = 0.0;
        advance(90).await;
        assert_eq!(world.rows(), world.records(), "seed {seed}");
        assert!(
            world.pointer().sequence > 60 && world.data_files().len() < 40,
            "seed {seed}"
        );
        assert_eq!(differences(&brokers[0]), []);
    }
}

#[tokio::test(start_paused = true)]
async fn records_that_retention_has_deleted_are_reported_and_the_rest_follows() {
    let world = quick_world(1, 1, "0");
    let broker = world.start_broker();
    commit_records(&world, 2).await;
    drop(broker);
    commit_records(&world, 5).await;
    world.state.lock().logs[0].start = 5;
    let broker = world.start_broker();
    advance(5).await;
    assert_eq!(
        world.rows().iter().map(|row| row.1).collect::<Vec<_>>(),
        [0, 1, 5, 6]
    );
    drop(broker);
    let broker = world.start_broker();
    advance(1).await;
    assert_eq!(differences(&broker), [(TableDifferenceKind::Missed, 2, 5)]);
}

#[tokio::test(start_paused = true)]
async fn a_truncated_log_is_read_again_from_the_start_of_the_lost_epoch() {
    let world = quick_world(1, 1, "0");
    let broker = world.start_broker();
    commit_records(&world, 2).await;
    world.state.lock().logs[0].epoch = 1;
    commit_records(&world, 2).await;
    let mut expected = world.records();
    // The new leader has other records of epoch 0 where the table has those of epoch 1.
    world.state.lock().logs[0].batches.truncate(2);
    for epoch in [0, 2, 2] {
        world.state.lock().logs[0].epoch = epoch;
        world.produce(0, false);
    }
    advance(5).await;
    expected.extend_from_slice(&world.records()[2..]);
    expected.sort();
    assert_eq!(world.rows(), expected);
    assert_eq!(differences(&broker), [(TableDifferenceKind::Truncated, 2, 4)]);
}

#[tokio::test(start_paused = true)]
async fn an_offline_partition_is_reported_and_does_not_stop_the_others() {
    let world = quick_world(1, 2, "0");
    world.produce(1, false);
    world.state.lock().logs[1].is_offline = true;
    let broker = world.start_broker();
    commit_records(&world, 2).await;
    assert_eq!(world.rows().len(), 2);
    assert!(broker.status().error.contains("partition 1"));
    world.state.lock().logs[1].is_offline = false;
    advance(5).await;
    assert_eq!(world.rows(), world.records());
    assert_eq!(
        (broker.status().error.as_str(), broker.status().lag_offsets),
        ("", Some(0))
    );
}

#[tokio::test(start_paused = true)]
async fn an_unavailable_registry_causes_retries_and_no_error_rows() {
    let world = quick_world(1, 1, "0");
    world.configure("ottla.iceberg.mode", "value_schema_id_prefix");
    let broker = world.start_broker();
    commit_records(&world, 2).await;
    let status = broker.status();
    assert_eq!(
        (status.error.as_str(), status.lag_offsets),
        ("the registry is unavailable", Some(2))
    );
    assert_eq!(world.rows(), []);
}

#[tokio::test(start_paused = true)]
async fn an_idle_table_survives_a_lost_or_damaged_metadata_file_with_or_without_a_restart() {
    for ending in [".json", ".list.avro", ".open.avro"] {
        for (is_removed, restarts) in [(true, true), (false, true), (true, false), (false, false)] {
            let world = quick_world(1, 1, "0");
            let mut broker = world.start_broker();
            commit_records(&world, 3).await;
            advance(10).await;
            {
                let mut state = world.state.lock();
                // The topic cannot supply the rows again.
                state.logs[0].start = 3;
                let newest = state
                    .files
                    .keys()
                    .rfind(|key| key.ends_with(ending))
                    .unwrap()
                    .clone();
                let mut bytes = state.files.remove(&newest).unwrap().to_vec();
                let middle = bytes.len() / 2;
                bytes[middle] ^= 1;
                state
                    .files
                    .extend((!is_removed).then_some((newest, bytes.into())));
            }
            if restarts {
                broker = world.start_broker();
            }
            advance(60).await;
            let found = (world.rows(), broker.status().error);
            assert_eq!(
                found,
                (world.records(), String::new()),
                "{ending} {is_removed} {restarts}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn either_copy_of_a_metadata_file_restores_the_other() {
    for ending in [
        ".json",
        ".json.copy",
        ".list.avro.copy",
        ".open.avro",
        ".open.avro.copy",
    ] {
        for fault in ["missing", "damaged", "unreadable"] {
            let world = quick_world(1, 1, "0");
            let broker = world.start_broker();
            commit_records(&world, 2).await;
            advance(10).await;
            drop(broker);
            let files = world.state.lock().files.clone();
            let key = files.keys().rfind(|key| key.ends_with(ending)).unwrap().clone();
            match fault {
                "missing" => drop(world.state.lock().files.remove(&key)),
                "damaged" => drop(world.state.lock().files.insert(key.clone(), "other".into())),
                _ => world.state.lock().unreadable = Some(key.clone()),
            }
            let broker = world.start_broker();
            advance(10).await;
            assert_eq!(broker.status().error, "", "{ending} {fault}");
            let state = world.state.lock();
            assert_eq!(
                (state.files.get(&key), &state.unreadable),
                (files.get(&key), &None),
                "{ending} {fault}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_is_read_although_the_store_is_too_full_to_restore_the_other() {
    let world = quick_world(1, 1, "0");
    let broker = world.start_broker();
    commit_records(&world, 2).await;
    advance(10).await;
    drop(broker);
    let files = world.state.lock().files.clone();
    let name = world.pointer().metadata_file;
    let key = files.keys().find(|key| key.ends_with(&name)).unwrap();
    world.state.lock().files.remove(key);
    world.state.lock().is_full = true;
    let read = tables::read_metadata_file(&world, &world.pointer()).await;
    assert_eq!(read.as_ref(), Ok(&files[key]));
    assert!(!world.state.lock().files.contains_key(key));
}

#[tokio::test(start_paused = true)]
async fn a_table_is_complete_only_with_the_last_record_of_every_partition() {
    let world = quick_world(1, 2, "0");
    let topic = Arc::clone(&world.image().topics[&world.topic]);
    let check = || tables::check_complete(&world, topic.id, world.offsets(&topic));
    assert_eq!(check().await, Ok(()));
    world.produce(1, false);
    assert_eq!(
        check().await.unwrap_err(),
        "it lacks offsets 0 to 0 of partition 1"
    );
    let broker = world.start_broker();
    advance(5).await;
    drop(broker);
    assert_eq!(check().await, Ok(()));
    world.state.lock().logs[0].is_offline = true;
    assert!(check().await.unwrap_err().contains("partition 0"));
    world.state.lock().logs[0].is_offline = false;
    world.produce(1, false);
    world.produce(1, false);
    assert_eq!(
        check().await.unwrap_err(),
        "it lacks offsets 1 to 2 of partition 1"
    );
}

#[tokio::test(start_paused = true)]
async fn an_operator_can_give_up_a_lost_data_file_and_keep_the_other_rows() {
    let world = quick_world(1, 1, "0");
    let broker = world.start_broker();
    commit_records(&world, 3).await;
    let key = world
        .state
        .lock()
        .files
        .keys()
        .find(|key| key.contains("/data/"))
        .unwrap()
        .clone();
    let renamed = world.state.lock().files.remove(&key).unwrap();
    // No engine would find the file under this name.
    world.state.lock().files.insert(key + ".copy", renamed);
    advance(60).await;
    assert!(broker.status().error.contains("--only-lost-files"));
    assert_eq!(
        tables::drop_lost_files(&world, world.topic, &world.pointer()).await,
        Ok((1, 1))
    );
    // The earlier snapshots still name the file.
    advance(3700).await;
    assert_eq!(
        (&world.rows()[..], broker.status().error.as_str()),
        (&world.records()[1..], "")
    );
}

#[tokio::test(start_paused = true)]
async fn the_lag_of_a_late_table_is_the_age_of_its_oldest_waiting_record() {
    let world = quick_world(1, 1, "0");
    world.configure("ottla.iceberg.mode", "value_schema_id_prefix");
    world.produce(0, false);
    advance(3000).await;
    let broker = world.start_broker();
    advance(60).await;
    assert!((3_030_000..=3_060_000).contains(&broker.status().lag_ms));
}

#[tokio::test(start_paused = true)]
async fn a_claim_takes_over_the_other_copys_rows_unless_it_discards_them() {
    for (discarded_generation, rows) in [(0, 5), (9, 2)] {
        let world = quick_world(1, 1, "3600000");
        let broker = world.start_broker();
        commit_records(&world, 2).await;
        let mut snapshot = (*world.image()).clone();
        commit_records(&world, 3).await;
        drop(broker);
        world.state.lock().logs[0].batches.truncate(2);
        let state = Arc::make_mut(&mut snapshot.tiering.state);
        state
            .owner
            .get_or_insert_default()
            .fork
            .get_or_insert_default()
            .generation = 9;
        state.discarded_generation = discarded_generation;
        world.images.send_replace(Arc::new(snapshot));
        let broker = world.start_broker();
        advance(5).await;
        assert_eq!(
            (world.rows().len(), differences(&broker).len()),
            (rows, usize::from(rows > 2))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_data_file_is_reported_and_stops_deletions_but_not_appends() {
    let world = quick_world(1, 1, "0");
    let broker = world.start_broker();
    commit_records(&world, 1).await;
    let key = world
        .state
        .lock()
        .files
        .keys()
        .find(|key| key.contains("/data/"))
        .unwrap()
        .clone();
    let lost = world.state.lock().files.remove(&key).unwrap();
    let kept: Vec<_> = world.state.lock().files.keys().cloned().collect();
    commit_records(&world, 40).await;
    assert!(broker.status().error.contains(&key));
    assert!(kept.iter().all(|key| world.state.lock().files.contains_key(key)));
    world.state.lock().files.insert(key, lost);
    advance(70).await;
    assert_eq!(
        (world.rows(), broker.status().error),
        (world.records(), String::new())
    );
    assert_eq!(world.data_files().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_table_without_any_metadata_is_reported_and_never_starts_empty() {
    let world = quick_world(1, 1, "0");
    let broker = world.start_broker();
    commit_records(&world, 3).await;
    drop(broker);
    world.state.lock().files.retain(|key, _| key.contains("/data/"));
    let broker = world.start_broker();
    advance(60).await;
    assert!(broker.status().error.contains("ottla tables delete"));
    assert_eq!(std::mem::take(&mut world.state.lock().files).len(), 3);
    advance(60).await;
    assert!(broker.status().error.contains("ottla tables delete"));
    assert!(world.state.lock().files.is_empty());
}

#[tokio::test(start_paused = true)]
async fn after_a_quorum_recovery_the_table_keeps_the_rows_of_lost_commits() {
    let world = quick_world(1, 1, "3600000");
    let broker = world.start_broker();
    commit_records(&world, 2).await;
    let mut recovered = (*world.image()).clone();
    commit_records(&world, 3).await;
    drop(broker);
    // A pointer from another recovery than the image's last one looks the same to the writer.
    Arc::make_mut(recovered.tiering.tables.get_mut(&world.topic).unwrap()).recovery = 7;
    world.images.send_replace(Arc::new(recovered));
    world.state.lock().logs[0].start = 5;
    let broker = world.start_broker();
    commit_records(&world, 1).await;
    assert_eq!(
        (world.rows(), differences(&broker)),
        (world.records(), Vec::new())
    );
}

#[tokio::test(start_paused = true)]
async fn retention_and_a_new_url_reach_the_files_in_sealed_manifests() {
    let world = quick_world(1, 1, "1200000");
    // Each record is in its own quarter of the retention, so none are merged. None expires, because they are in the future.
    world.configure("ottla.iceberg.retention.ms", "4000");
    world.state.lock().timestamp_lead_ms = 1_000_000;
    let broker = world.start_broker();
    commit_records(&world, 230).await;
    assert_eq!(world.data_files().len(), 230);
    drop(broker);
    world.state.lock().url = "file:///moved".to_owned();
    let _broker = world.start_broker();
    advance(5).await;
    assert_eq!(world.rows(), world.records());
    advance(1000 - 465 + 4 + 99).await;
    let rows = world.rows();
    assert!((179..=182).contains(&rows.len()), "{}", rows.len());
    assert!(world.records().ends_with(&rows));
    advance(3 * 3600).await;
    assert_eq!(world.rows(), []);
    assert!(
        world
            .state
            .lock()
            .files
            .keys()
            .all(|key| key.contains("/metadata/"))
    );
}

#[tokio::test(start_paused = true)]
async fn a_disabled_table_stays_and_a_deleted_one_is_built_again_elsewhere() {
    let world = quick_world(1, 1, "0");
    let _broker = world.start_broker();
    commit_records(&world, 1).await;
    world.configure("ottla.iceberg.mode", "disabled");
    commit_records(&world, 1).await;
    assert_eq!(world.rows().len(), 1);
    world.configure("ottla.iceberg.mode", "key_value");
    advance(5).await;
    assert_eq!(world.rows(), world.records());

    let first = world.pointer().directory;
    world.alter(Change::DeleteTable(first.clone())).await.unwrap();
    advance(5).await;
    assert_ne!(world.pointer().directory, first);
    assert_eq!(world.image().tiering.purges[&first], TierPurgeState::Scheduled);
    assert_eq!(world.rows(), world.records());
}

#[tokio::test(start_paused = true)]
async fn records_past_the_retention_get_no_rows() {
    let world = quick_world(1, 1, "0");
    world.configure("ottla.iceberg.retention.ms", "3600000");
    for lead_ms in [-4_000_000, 0, -4_000_000] {
        world.state.lock().timestamp_lead_ms = lead_ms;
        world.produce(0, false);
    }
    let broker = world.start_broker();
    advance(5).await;
    commit_records(&world, 1).await;
    assert_eq!(world.rows(), world.records()[1..2]);
    assert_eq!(
        (broker.status().lag_offsets, differences(&broker)),
        (Some(0), vec![])
    );
}

#[tokio::test(start_paused = true)]
async fn notices_and_the_position_of_an_error_outlast_the_writer() {
    let world = quick_world(1, 1, "0");
    world.configure("ottla.iceberg.mode", "json");
    world.state.lock().padding_bytes = 20;
    world.state.lock().timestamp_lead_ms = 1 << 50;
    let broker = world.start_broker();
    commit_records(&world, 2).await;
    drop(broker);
    let broker = world.start_broker();
    advance(1).await;
    let contents = broker.status().contents.unwrap();
    assert_eq!(
        contents.last_row_error,
        "see kafka_error at partition 0, offset 1"
    );
    let columns: Vec<_> = contents.notices.iter().map(|notice| &notice.column).collect();
    assert_eq!(columns, ["kafka_timestamp"]);
}
