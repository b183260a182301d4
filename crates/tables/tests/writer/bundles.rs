//! One bundle has the second copies of a commit's metadata files.

use protocol::features::SAFE_DEFAULTS;

use super::world::{Broker, World};
use super::{advance, commit_records, quick_world};

async fn bundled_table() -> (World, Broker) {
    let world = quick_world(1, 1, "0");
    world.upgrade_to(SAFE_DEFAULTS);
    let broker = world.start_broker();
    commit_records(&world, 3).await;
    advance(10).await;
    // The topic cannot supply the rows again.
    world.state.lock().logs[0].start = 3;
    (world, broker)
}

fn newest(world: &World, ending: &str) -> String {
    let state = world.state.lock();
    state
        .files
        .keys()
        .rfind(|key| key.ends_with(ending))
        .unwrap()
        .clone()
}

fn inject(world: &World, key: &str, fault: &str) {
    let mut state = world.state.lock();
    match fault {
        "missing" => drop(state.files.remove(key)),
        "damaged" => {
            let mut bytes = state.files[key].to_vec();
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            state.files.insert(key.to_owned(), bytes.into());
        }
        _ => state.unreadable = Some(key.to_owned()),
    }
}

#[tokio::test(start_paused = true)]
async fn a_commit_takes_six_writes_and_eight_while_a_rollback_is_possible() {
    for (level, expected) in [(SAFE_DEFAULTS - 1, 80), (SAFE_DEFAULTS, 60)] {
        let world = quick_world(1, 1, "0");
        world.upgrade_to(level);
        let _broker = world.start_broker();
        commit_records(&world, 1).await;
        let writes = world.state.lock().writes;
        commit_records(&world, 10).await;
        assert_eq!(world.state.lock().writes - writes, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn the_bundle_restores_each_of_its_files() {
    for ending in [".json", ".list.avro", ".open.avro"] {
        for fault in ["missing", "damaged", "unreadable"] {
            for restarts in [false, true] {
                let (world, mut broker) = bundled_table().await;
                let key = newest(&world, ending);
                let files = world.state.lock().files.clone();
                inject(&world, &key, fault);
                if restarts {
                    broker = world.start_broker();
                }
                for _ in 0..20 {
                    advance(1).await;
                    assert_eq!(broker.status().error, "", "{ending} {fault} {restarts}");
                }
                let state = world.state.lock();
                assert!(
                    state.files == files && state.unreadable.is_none(),
                    "{ending} {fault} {restarts}"
                );
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn single_copies_replace_a_lost_bundle() {
    for fault in ["missing", "damaged", "unreadable"] {
        let (world, broker) = bundled_table().await;
        inject(&world, &newest(&world, ".list.avro.copy"), fault);
        advance(20).await;
        assert_eq!(broker.status().error, "");
        drop(broker);
        for ending in [".json", ".list.avro", ".open.avro"] {
            inject(&world, &newest(&world, ending), "missing");
        }
        let broker = world.start_broker();
        advance(10).await;
        assert_eq!(
            (world.rows(), broker.status().error),
            (world.records(), String::new())
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_bundle_stays_as_long_as_its_snapshot() {
    let (world, broker) = bundled_table().await;
    // The earlier snapshots expire in a commit that writes only a metadata file.
    advance(200).await;
    drop(broker);
    let files = world.state.lock().files.clone();
    assert_eq!(
        files
            .keys()
            .filter(|key| key.ends_with(".list.avro.copy"))
            .count(),
        1
    );
    inject(&world, &newest(&world, ".open.avro"), "missing");
    let _broker = world.start_broker();
    advance(10).await;
    assert_eq!(world.state.lock().files, files);
}
