//! Cleanup waits for a table, and a table names what it has missed when a low disk ends the wait.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use metadata::tiering::table_hold_records;
use protocol::features::SAFE_DEFAULTS;
use protocol::grpc::v1::TableDifferenceKind::{Compacted, Missed, Released};
use protocol::{DirectoryId, Offset, PartitionIndex, TopicPartition};
use tables::{DiskSpace, HeldRecords, HoldPlanner, TableHost};
use tokio::time::Instant;

use super::world::World;
use super::{advance, commit_records, differences, quick_world};

const UNLIMITED: i64 = i64::MAX;
/// A disk is low with at most this many free bytes.
const LOW: u64 = 1000;

fn upgraded_world(partitions: i32) -> World {
    let world = quick_world(1, partitions, "60000");
    world.upgrade_to(SAFE_DEFAULTS);
    world
}

fn held_from(world: &World, partition: i32) -> i64 {
    let tp = TopicPartition::new(world.topic, PartitionIndex(partition));
    world.image().held_for_table_from(tp).get()
}

/// Does what a broker does each second. Each partition in order holds these offsets and bytes.
fn report(world: &World, planner: &mut HoldPlanner, held: &[(Range<i64>, u64)], free_bytes: u64) {
    let (image, disk) = (world.image(), DirectoryId::ZERO);
    let held = (0..).zip(held).map(|(index, (offsets, bytes))| HeldRecords {
        tp: TopicPartition::new(world.topic, PartitionIndex(index)),
        disk,
        offsets: Offset(offsets.start)..Offset(offsets.end),
        bytes: *bytes,
    });
    let space = DiskSpace {
        free_bytes,
        min_free_bytes: LOW,
    };
    let now = (Instant::now(), world.cluster_ms());
    let reports = planner.plan(&image, held.collect(), &BTreeMap::from([(disk, space)]), now);
    world.apply(&table_hold_records(&image, &reports).unwrap());
}

#[tokio::test(start_paused = true)]
async fn the_hold_follows_the_commits_and_begins_again_with_a_new_table() {
    let world = quick_world(1, 1, "60000");
    let _broker = world.start_broker();
    commit_records(&world, 2).await;
    assert_eq!(held_from(&world, 0), UNLIMITED);
    world.upgrade_to(SAFE_DEFAULTS);
    assert_eq!(held_from(&world, 0), 0);
    advance(10).await;
    assert_eq!(held_from(&world, 0), 2, "an idle table stores its offsets too");
    world.state.lock().is_full = true;
    commit_records(&world, 2).await;
    assert_eq!(held_from(&world, 0), 2);
    world.rebuild().await;
    assert_eq!(held_from(&world, 0), 0);
    world.configure("ottla.iceberg.mode", "disabled");
    assert_eq!(held_from(&world, 0), UNLIMITED);
}

#[tokio::test(start_paused = true)]
async fn a_hold_makes_the_table_commit_before_its_target_lag() {
    let world = upgraded_world(1);
    world.configure("ottla.iceberg.target.lag.ms", "3600000");
    let _broker = world.start_broker();
    commit_records(&world, 5).await;
    assert_eq!(held_from(&world, 0), 1);
    report(&world, &mut HoldPlanner::default(), &[(1..4, 10)], 2 * LOW);
    advance(6).await;
    assert_eq!(world.rows(), world.records());
    assert!(world.image().tiering.table_holds.is_empty());
}

#[tokio::test(start_paused = true)]
async fn only_a_low_disk_releases_stuck_holds_and_the_largest_goes_first() {
    let (world, planner) = (upgraded_world(2), &mut HoldPlanner::default());
    let held = [(0..5, 100), (0..9, 200)];
    let mut step = |free_bytes| {
        report(&world, planner, &held, free_bytes);
        [held_from(&world, 0), held_from(&world, 1)]
    };
    assert_eq!(step(LOW - 100), [0, 0], "a healthy table gets time to commit");
    tokio::time::sleep(Duration::from_secs(3600)).await;
    assert_eq!(step(LOW + 1), [0, 0]);
    assert_eq!(step(LOW - 100), [0, 9]);
}

#[tokio::test(start_paused = true)]
async fn holds_that_outgrow_the_free_space_are_released_at_once() {
    let world = upgraded_world(1);
    report(&world, &mut HoldPlanner::default(), &[(0..5, LOW)], LOW - 1);
    assert_eq!(held_from(&world, 0), 5);
}

#[tokio::test(start_paused = true)]
async fn a_release_is_known_without_the_store_and_becomes_a_difference() {
    // Without a first commit, only the release tells the missed records from those that were gone before the table began.
    for committed in [0, 2] {
        let world = upgraded_world(1);
        world.state.lock().is_full = committed == 0;
        let broker = world.start_broker();
        commit_records(&world, committed as usize).await;
        world.state.lock().is_full = true;
        commit_records(&world, 6).await;
        report(&world, &mut HoldPlanner::default(), &[(committed..5, LOW)], 0);
        world.state.lock().logs[0].start = 5;
        let released = broker.status().released;
        let released: Vec<_> = released
            .iter()
            .map(|it| (it.kind(), it.start_offset, it.end_offset))
            .collect();
        assert_eq!(released, [(Released, committed, 5)]);
        world.state.lock().is_full = false;
        advance(30).await;
        assert_eq!(differences(&broker), [(Missed, committed, 5)]);
        assert_eq!(broker.status().released, []);
    }
}

#[tokio::test(start_paused = true)]
async fn compaction_of_a_new_tables_backlog_is_a_difference_only_after_a_release() {
    for is_released in [true, false] {
        let world = upgraded_world(1);
        world.configure("cleanup.policy", "compact");
        (0..4).for_each(|_| world.produce(0, false));
        world.state.lock().logs[0].batches[1].0.header.record_count = 0;
        if is_released {
            report(&world, &mut HoldPlanner::default(), &[(0..3, LOW)], 0);
        }
        let broker = world.start_broker();
        advance(10).await;
        let expected = Vec::from_iter(is_released.then_some((Compacted, 1, 2)));
        assert_eq!(differences(&broker), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn compaction_while_the_table_is_disabled_is_a_difference() {
    let world = upgraded_world(1);
    world.configure("cleanup.policy", "compact");
    let broker = world.start_broker();
    commit_records(&world, 2).await;
    world.configure("ottla.iceberg.mode", "disabled");
    advance(10).await;
    (0..3).for_each(|_| world.produce(0, false));
    world.state.lock().logs[0].batches[3].0.header.record_count = 0;
    world.configure("ottla.iceberg.mode", "key_value");
    advance(10).await;
    assert_eq!(differences(&broker), [(Compacted, 3, 4)]);
}
