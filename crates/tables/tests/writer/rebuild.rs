//! What a table reports before a rebuild.

use std::time::Duration;

use tables::{TableHost, TableWriters};
use tokio::time::Instant;

use super::world::World;
use super::{advance, quick_world};

/// The lost and the uncertain rows.
async fn loss(world: &World) -> (u64, u64) {
    let (image, pointer, writers) = (world.image(), world.pointer(), TableWriters::default());
    let deadline = Instant::now() + Duration::from_secs(60);
    let count = tables::count_loss(&writers, world, &image.topics[&world.topic], &pointer, deadline);
    let count = count.await.unwrap();
    (count.lost_rows, count.uncertain_rows)
}

#[tokio::test(start_paused = true)]
async fn the_rows_below_each_log_start_are_counted() {
    let world = quick_world(1, 2, "60000");
    let _broker = world.start_broker();
    for _ in 0..3 {
        (0..10).for_each(|record| world.produce(record % 2, record == 3));
        advance(10).await;
    }
    for starts in [[0, 0], [7, 0], [15, 15], [6, 12]] {
        for (log, start) in world.state.lock().logs.iter_mut().zip(starts) {
            log.start = start;
        }
        let lost = world
            .records()
            .iter()
            .filter(|row| row.1 < starts[row.0 as usize])
            .count();
        assert_eq!(loss(&world).await, (lost as u64, 0));
    }
    world.configure("cleanup.policy", "compact");
    assert_eq!(loss(&world).await, (15, 12));
}

#[tokio::test(start_paused = true)]
async fn a_setting_that_differs_from_the_table_is_named_and_starts_no_rebuild() {
    let world = quick_world(1, 1, "0");
    world.configure("ottla.iceberg.mapping", "1");
    let broker = world.start_broker();
    advance(10).await;
    let before = world.pointer();
    assert_eq!(broker.status().contents.unwrap().notices, []);
    world.configure("ottla.iceberg.rows", "latest");
    world.configure("ottla.iceberg.mapping", "2");
    advance(10).await;
    let notices = broker.status().contents.unwrap().notices;
    assert!(notices[0].reason.starts_with("ottla.iceberg.rows=latest "));
    assert!(notices[1].reason.starts_with("ottla.iceberg.mapping=2 "));
    assert_eq!(world.pointer().directory, before.directory);
}
