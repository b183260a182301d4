//! Daily partitions, manifests, the lifetime of snapshots, and the sweep.

use tables::format::{EntryStatus, ManifestFile, Snapshot, read_manifest, read_manifest_list};

use super::*;

const DAY_MS: i64 = 86_400_000;

fn daily_world() -> World {
    quick_world(1, 1, "10000")
}

fn snapshots(world: &World) -> Vec<Snapshot> {
    world.metadata().unwrap().snapshots
}

fn manifests(world: &World, snapshot: &Snapshot) -> Vec<ManifestFile> {
    read_manifest_list(&world.file(&snapshot.manifest_list)).unwrap()
}

fn current_manifests(world: &World) -> Vec<ManifestFile> {
    manifests(world, snapshots(world).last().unwrap())
}

/// Produces one record for each age in days, and `per_commit` of them together.
async fn produce_aged(world: &World, ages: impl Iterator<Item = i64>, per_commit: usize) {
    for ages in ages.collect::<Vec<_>>().chunks(per_commit) {
        for age in ages {
            world.state.lock().timestamp_lead_ms = -age * DAY_MS;
            world.produce(0, false);
        }
        advance(3).await;
    }
}

#[tokio::test(start_paused = true)]
async fn finished_days_become_one_file_each_in_few_manifests() {
    let world = daily_world();
    let broker = world.start_broker();
    produce_aged(&world, (1..=120).rev(), 6).await;
    drop(broker);
    let _broker = world.start_broker();
    produce_aged(&world, (1..=120).step_by(5), 6).await;
    // Spark's streaming source needs the files of an append in its only new manifest.
    for pair in snapshots(&world).windows(2) {
        let (before, mut after) = (manifests(&world, &pair[0]), manifests(&world, &pair[1]));
        after.retain(|manifest| !before.contains(manifest));
        assert!(pair[1].operation() != "append" || after.len() == 1);
    }
    advance(200).await;
    assert_eq!((world.rows(), world.data_files().len()), (world.records(), 120));
    let manifests = current_manifests(&world);
    assert!((2..=4).contains(&manifests.len()), "{manifests:?}");
    for manifest in manifests {
        let [first, last] = manifest.days.unwrap();
        for entry in read_manifest(&world.file(&manifest.path)).unwrap() {
            assert!((first..=last).contains(&entry.file.day().unwrap()));
            assert!(entry.status != EntryStatus::Deleted || manifest.path.ends_with("open.avro"));
        }
    }

    // The oldest row that stays is an hour beyond the retention, but its day is not.
    world.configure(
        "ottla.iceberg.retention.ms",
        &(10 * DAY_MS - 3_600_000).to_string(),
    );
    advance(200).await;
    assert_eq!(world.data_files().len(), 10);
    let state = world.state.lock();
    assert_eq!(
        state.files.keys().filter(|key| key.contains("/data/")).count(),
        10
    );
}

#[tokio::test(start_paused = true)]
async fn a_file_of_several_days_is_in_an_unpartitioned_manifest() {
    let world = daily_world();
    let _broker = world.start_broker();
    produce_aged(&world, 0..50, 50).await;
    assert_eq!(world.rows(), world.records());
    assert_eq!(current_manifests(&world)[0].days, None);
}

#[tokio::test(start_paused = true)]
async fn files_that_are_not_worth_encoding_again_are_concatenated() {
    let world = daily_world();
    let _broker = world.start_broker();
    for bytes in [700_000, 400_000] {
        world.state.lock().padding_bytes = bytes;
        produce_aged(&world, 1..2, 1).await;
    }
    assert!(world.data_files().len() == 1 && world.rows() == world.records());
}

#[tokio::test(start_paused = true)]
async fn late_records_do_not_cause_a_merge_each() {
    let world = daily_world();
    let _broker = world.start_broker();
    produce_aged(&world, [3; 15].into_iter(), 1).await;
    let merges = snapshots(&world)
        .into_iter()
        .filter(|one| one.operation() == "replace");
    assert_eq!(merges.count(), 1);
}

#[tokio::test(start_paused = true)]
async fn merging_does_not_postpone_a_retention_of_less_than_a_day() {
    let world = daily_world();
    world.configure("ottla.iceberg.retention.ms", "80000");
    let _broker = world.start_broker();
    commit_records(&world, 70).await;
    let rows = world.rows();
    assert!((40..=51).contains(&rows.len()) && world.records().ends_with(&rows));
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_outlives_its_replacement_by_more_than_a_day() {
    let world = World::new(1, 1);
    let commit_after = async |hours: u64| {
        advance(hours * 3600).await;
        world.produce(0, false);
        let _broker = world.start_broker();
        advance(5).await;
        snapshots(&world)
    };
    let checkpoint = commit_after(0).await.pop().unwrap();
    assert!(commit_after(100).await.contains(&checkpoint));
    assert!(commit_after(25).await.contains(&checkpoint));
    assert!(!commit_after(2).await.contains(&checkpoint));
}

#[tokio::test(start_paused = true)]
async fn a_sweep_delays_no_commit_and_reads_few_of_the_snapshots() {
    let world = daily_world();
    world.configure(LIFETIME, "3600000");
    let broker = world.start_broker();
    advance(1).await;
    world.state.lock().listing_hangs = true;
    commit_records(&world, 40).await;
    assert_eq!(world.rows(), world.records());
    drop(broker);
    world.state.lock().listing_hangs = false;
    world.state.lock().reads = 0;
    let _broker = world.start_broker();
    advance(4).await;
    assert!(world.state.lock().reads < 20);
    advance(30).await;
    assert_eq!(world.rows(), world.records());
    let state = world.state.lock();
    assert_eq!(
        state
            .files
            .keys()
            .filter(|key| key.ends_with(".metadata.json"))
            .count(),
        1
    );
}

#[tokio::test(start_paused = true)]
async fn a_replaced_metadata_file_stays_for_the_delete_delay() {
    let world = quick_world(1, 1, "60000");
    let _broker = world.start_broker();
    commit_records(&world, 2).await;
    let replaced = world.pointer().metadata_file;
    let exists = || {
        world
            .state
            .lock()
            .files
            .keys()
            .any(|key| key.ends_with(&replaced))
    };
    commit_records(&world, 1).await;
    assert_ne!(world.pointer().metadata_file, replaced);
    // A sweep runs every 30 seconds.
    advance(55).await;
    assert!(exists());
    advance(70).await;
    assert!(!exists());
}

#[tokio::test(start_paused = true)]
async fn a_lost_oldest_snapshot_costs_the_later_ones_no_file() {
    let world = daily_world();
    let broker = world.start_broker();
    commit_records(&world, 40).await;
    world.configure(LIFETIME, "3600000");
    drop(broker);
    let (oldest, files) = (snapshots(&world).remove(0), world.state.lock().files.clone());
    let is_lost = |key: &str| oldest.manifest_list.ends_with(key.trim_end_matches(".copy"));
    world.state.lock().files.retain(|key, _| !is_lost(key));
    let _broker = world.start_broker();
    advance(60).await;
    for key in files.keys().filter(|key| key.contains("/data/")) {
        assert!(world.state.lock().files.contains_key(key), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_merge_does_not_end_the_lifetime_of_the_last_append() {
    let world = daily_world();
    let _broker = world.start_broker();
    produce_aged(&world, [1; 2].into_iter(), 1).await;
    advance(200).await;
    assert!(
        snapshots(&world)
            .iter()
            .map(Snapshot::operation)
            .eq(["append", "replace"])
    );
}

#[tokio::test(start_paused = true)]
async fn a_damaged_file_of_a_finished_day_is_reported_and_today_is_still_merged() {
    let world = daily_world();
    let broker = world.start_broker();
    produce_aged(&world, 1..2, 1).await;
    let key = world.state.lock().files.keys().next().unwrap().clone();
    world.state.lock().files.insert(key.clone(), "other".into());
    produce_aged(&world, (1..2).chain([0; 32]), 1).await;
    assert!(broker.status().error.contains(&key) && world.data_files().len() < 10);
}
