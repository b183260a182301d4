//! A seeded model test of uploads, compactions, commits and deletions.
//!
//! The real archiver, reader and purger run in simulated time against a store and a controller that fail, stall, lose
//! responses and apply requests late. A deposed leader never learns of it, and keeps working. After every change to the
//! store or the metadata, `world` checks that the committed manifest names existing objects without gaps.
//!
//! `OTTLA_MODEL_SEEDS=5000 cargo test -p tiering model` runs more seeds.

mod compacted;
mod cost;
mod faulty;
mod log;
mod operator;
mod restarts;
mod site;
mod world;

use std::sync::Arc;
use std::time::Duration;

use metadata::configs::NodeDefaults;
use metadata::tiering::TierPointer;
use protocol::Offset;
use protocol::grpc::v1::tiering_change::Change;
use replication::RemoteLogReader;
use storage::ReadRequest;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use self::faulty::{FaultyBucket, FaultyController};
use self::log::ModelLog;
use self::world::{DELETE_DELAY, PARTITION, STORE_ID, World};
use crate::archiver::{PartitionArchiver, start_commit};
use crate::backup::find_manifest;
use crate::context::{ObjectSizes, RemoteStore, TierContext};
use crate::format::partition_directory;
use crate::housekeeping::{Purger, unknown_directories};
use crate::plan::Urgency;
use crate::reader::RemoteReader;
use crate::safeguard::{DISABLED, Safeguard};

/// The components of a broker that leads, or believes so, in the current leader epoch.
fn broker(world: &World) -> TierContext {
    let store = RemoteStore::new(Arc::new(FaultyBucket(world.clone())), 1 << 20, Handle::current());
    *store.verified_id.lock() = Ok(STORE_ID.to_owned());
    TierContext {
        controller: Arc::new(FaultyController::new(world)),
        clock: Arc::new(world.clone()),
        node: NodeDefaults::default(),
        store: Some(store),
        sizes: ObjectSizes {
            segment_bytes: 600,
            part_bytes: 300,
            block_bytes: 200,
            page_segments: 3,
        },
    }
}

/// Elects a leader, whose task runs until it is aborted.
fn elect(world: &World) -> JoinHandle<()> {
    world.lock().elect();
    let (world, tier, log) = (world.clone(), broker(world), ModelLog::new(world));
    tokio::spawn(async move {
        let mut archiver = PartitionArchiver::new(PARTITION);
        loop {
            let urgency = Urgency {
                flush: world.chance(30),
                low_space: world.chance(10),
            };
            // Failures are expected, and the next run must cope with whatever they left.
            let has_more = archiver.run(&tier, &log, urgency).await == Ok(true);
            let pause_ms = world.below(if has_more { 20 } else { 2000 });
            sleep(Duration::from_millis(pause_ms)).await;
        }
    })
}

/// Reads from `from` as a consumer does, and compares the result with the records that were produced. Returns the next
/// offset, or `None` if the store failed.
async fn check_read(
    world: &World,
    reader: &RemoteReader,
    pointer: &TierPointer,
    from: Offset,
) -> Option<Offset> {
    let request = ReadRequest {
        from,
        upper: pointer.end(),
        max_bytes: world.below(500) as usize,
        min_one_batch: true,
    };
    reader.download(pointer.clone(), from).await;
    let found = reader.read_cached(pointer, request)?.ok()?;
    let next = found.read.next_offset;
    assert!(next > from);
    let state = world.lock();
    state.records.check_read(from..next, &found, state.is_compacted);
    Some(next)
}

async fn check_searches(world: &World, reader: &RemoteReader, pointer: &TierPointer) {
    if world.lock().is_compacted {
        return;
    }
    let (range, timestamp) = (
        pointer.log_start..pointer.end(),
        world.now() - world.below(100_000) as i64,
    );
    if let Ok(found) = reader.find_timestamp(pointer, timestamp, range.end).await {
        assert_eq!(
            found.map(|found| found.offset),
            world.lock().records.first_at(timestamp, range.clone())
        );
    }
    if let Ok(found) = reader.find_largest_timestamp(pointer).await {
        assert_eq!(found, world.lock().records.largest_timestamp(range));
    }
}

/// Produces, elects, deletes and reads at random while the faults are on. Returns the current leader's task.
async fn run_with_faults(world: &World, reader: &RemoteReader) -> JoinHandle<()> {
    let (mut leader, mut deposed) = (elect(world), Vec::new());
    for _ in 0..250 {
        sleep(Duration::from_millis(world.below(1500))).await;
        let pointer = world.lock().pointer();
        match world.below(100) {
            0..4 => deposed.push(std::mem::replace(&mut leader, elect(world))),
            4..6 if !deposed.is_empty() => end(deposed.remove(0)).await,
            6..8 => {
                let commit = {
                    let mut state = world.lock();
                    let half = state.records.end().get() as u64 / 2;
                    let start = Offset(state.below(half + 1) as i64);
                    state.deleted_below = state.deleted_below.max(start);
                    start_commit(
                        PARTITION,
                        state.epoch(),
                        &state.image.tiering.topics[&PARTITION.topic_id],
                        start,
                    )
                };
                drop(broker(world).controller.alter(Change::Commit(commit)));
            }
            8..25 if pointer.has_remote_records() => {
                let from = pointer.log_start.get()
                    + world.below((pointer.end().get() - pointer.log_start.get()) as u64) as i64;
                let (world, reader) = (world.clone(), reader.clone());
                deposed.push(tokio::spawn(async move {
                    check_read(&world, &reader, &pointer, Offset(from)).await;
                    check_searches(&world, &reader, &pointer).await;
                }));
            }
            _ => world.lock().produce(),
        }
    }
    world.lock().has_faults = false;
    // The deposed leaders get the time to try their deletions and sweeps.
    sleep(DELETE_DELAY * 30).await;
    for task in deposed {
        end(task).await;
    }
    leader
}

/// Ends a task, and fails if one of its assertions has.
async fn end(task: JoinHandle<()>) {
    task.abort();
    if let Err(error) = task.await {
        assert!(error.is_cancelled(), "{error}");
    }
}

/// Waits until the last commit is so old that no unneeded object may be left. With a small map, compaction takes many passes.
async fn await_last_commit(world: &World) {
    for _ in 0..5 {
        let sequence = world.lock().pointer().sequence();
        sleep(DELETE_DELAY * 80).await;
        if world.lock().pointer().sequence() == sequence {
            return;
        }
    }
    panic!("an idle partition keeps committing");
}

async fn run_seed(seed: u64) -> World {
    let world = World::new(seed);
    let observer = broker(&world);
    let reader = &observer.store.as_ref().unwrap().reader;
    let topic_directory = world.lock().directory();
    let directory = partition_directory(&topic_directory, PARTITION.partition);
    let foreign = format!("{directory}/notes.txt");
    world.lock().write(&foreign, "an operator's file".into());

    let leader = run_with_faults(&world, reader).await;
    // One more commit makes the objects of the last failed attempts orphans.
    world.lock().finish_transactions();
    await_last_commit(&world).await;
    let pointer = world.lock().pointer();
    let log_end = world.lock().records.end();
    assert_eq!(
        pointer.evictable_below(),
        log_end,
        "everything is uploaded or has expired"
    );
    let mut next = pointer.log_start;
    while next < pointer.end() {
        next = check_read(&world, reader, &pointer, next)
            .await
            .expect("the store works");
    }
    world.lock().check_compaction(true);
    world.lock().check_no_leftovers(&foreign);
    let found = find_manifest(&FaultyBucket(world.clone()), &directory)
        .await
        .unwrap();
    if let Some(found) = found.filter(|_| pointer.has_remote_records()) {
        assert_eq!(
            (found.summary.end_offset, found.problems),
            (pointer.end().get(), Vec::new()),
            "a restore finds it"
        );
    }

    world.lock().delete_topic();
    let (tier, mut purger) = (broker(&world), Purger::default());
    while !world.lock().image.tiering.purges.is_empty() {
        let _ = purger.run(&tier, DELETE_DELAY).await;
        sleep(DELETE_DELAY / 3).await;
    }
    end(leader).await;
    assert_eq!(world.lock().objects.keys().collect::<Vec<_>>(), [&foreign]);
    assert_eq!(
        unknown_directories(&tier).await,
        Ok(vec![format!("{topic_directory}/")])
    );
    world
}

fn simulate<T>(run: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build();
    runtime.unwrap().block_on(run)
}

#[test]
fn committed_manifests_name_existing_objects_whatever_fails() {
    let seeds = std::env::var("OTTLA_MODEL_SEEDS").map_or(24, |seeds| seeds.parse().unwrap());
    // This model has one cluster, which renews no ownership. `operator` models clusters that share a store.
    DISABLED.set(Some(Safeguard::Ownership));
    let mut seen = std::collections::BTreeSet::new();
    for seed in 0..seeds {
        println!("seed {seed}");
        let world = simulate(run_seed(seed));
        assert_eq!(world.lock().violations, Vec::<String>::new());
        seen.extend(world.lock().seen.iter().copied());
    }
    let cases = [
        "a commit of a deposed leader",
        "a compaction",
        "a page",
        "a released page",
        "an expiry",
        "an orphan's deletion",
    ];
    assert_eq!(Vec::from_iter(seen), cases, "the seeds must reach every case");
}
