//! Erased values leave every file of the table, and the other rows stay.

use std::sync::Arc;
use std::time::Duration;

use parquet::file::reader::SerializedFileReader;
use parquet::record::Field;
use parquet::record::reader::RowIter;
use protocol::features::SAFE_DEFAULTS;
use tables::format::read_manifest;
use tables::{EraseError, ErasedRows, TableHost, UnrememberedErasure};

use super::latest::KeyedTopic;
use super::world::{Broker, Row, World};
use super::{advance, commit_records, quick_world};

/// Repeats the request as the command does.
pub(super) async fn erase(world: &World, broker: &Broker, rows: &[Row]) -> Result<ErasedRows, String> {
    for _ in 0..1000 {
        let positions = rows.iter().map(|row| (row.0, row.1)).collect();
        match broker
            .0
            .erase(world.topic, positions, Duration::from_millis(200))
            .await
        {
            Ok(erased) if erased.is_complete => return Ok(erased),
            Err(EraseError::Rejected(why)) => return Err(why),
            Ok(_) | Err(EraseError::Unavailable(_)) => {}
        }
    }
    panic!("the erasure does not end: {:?}", broker.status());
}

/// Whether any object has `value`: as it is, in a row, or as a bound.
pub(super) fn is_stored(world: &World, value: &[u8]) -> bool {
    world.state.lock().files.values().any(|file| {
        let rows = SerializedFileReader::new(file.clone())
            .into_iter()
            .flat_map(|reader| RowIter::from_file_into(Box::new(reader)));
        let mut fields = rows.flat_map(|row| row.unwrap().into_columns());
        let columns = read_manifest(file)
            .into_iter()
            .flatten()
            .flat_map(|entry| entry.file.columns);
        let mut bounds = columns.flat_map(|column| [column.lower, column.upper]);
        file.windows(value.len()).any(|part| part == value)
            || fields.any(|(_, field)| matches!(field, Field::Bytes(bytes) if bytes.data() == value))
            || bounds.any(|bound| bound.as_deref() == Some(value))
    })
}

#[track_caller]
fn assert_erased(world: &World, erased: &[Row]) {
    let mut others = world.records();
    others.retain(|row| !erased.contains(row));
    assert_eq!(world.rows(), others);
    assert!(!erased.iter().any(|row| is_stored(world, &row.2)));
}

#[tokio::test(start_paused = true)]
async fn values_leave_an_idle_a_disabled_and_a_stuck_table() {
    // The last mode waits for a registry.
    for mode in ["key_value", "disabled", "value_schema_latest"] {
        let world = quick_world(1, 2, "60000");
        let broker = world.start_broker();
        for index in 0..10 {
            world.produce(index % 2, false);
        }
        commit_records(&world, 3).await;
        world.configure("ottla.iceberg.mode", mode);
        world.produce(0, true);
        advance(300).await;
        let rows = [2, 7].map(|index| world.records().swap_remove(index));
        assert!(rows.iter().all(|row| is_stored(&world, &row.2)));
        for count in [2, 0] {
            let erased = erase(&world, &broker, &rows).await.unwrap();
            assert_eq!((erased.rows, erased.files), (count, count));
            advance(130).await;
            assert_erased(&world, &rows);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_erasure_reaches_sealed_days_while_the_writer_is_busy_and_requests_fail() {
    let world = quick_world(1, 1, "10000");
    let broker = world.start_broker();
    for day in -25..=0 {
        world.state.lock().timestamp_lead_ms = day * 86_400_000;
        world.produce(0, false);
        commit_records(&world, 1).await;
    }
    assert!(
        world
            .state
            .lock()
            .files
            .keys()
            .any(|key| key.ends_with(".sealed.avro"))
    );
    let rows: Vec<_> = world.records().into_iter().step_by(10).collect();
    world.state.lock().failure_rate = 0.03;
    let produce = async {
        for _ in 0..40 {
            world.produce(0, false);
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    };
    let (first, second, ()) = tokio::join!(
        erase(&world, &broker, &rows[..3]),
        erase(&world, &broker, &rows[3..]),
        produce
    );
    assert!(first.is_ok() && second.is_ok());
    world.state.lock().failure_rate = 0.0;
    advance(40).await;
    assert_erased(&world, &rows);
}

#[tokio::test(start_paused = true)]
async fn replaced_and_deleted_rows_are_erased_without_being_listed() {
    let mut topic = KeyedTopic::new(1, 1);
    let (world, secrets) = (topic.world.clone(), ["former address", "former customer"]);
    let broker = world.start_broker();
    topic.write(0, "a", Some(secrets[0]));
    topic.write(0, "b", Some(secrets[1]));
    topic.update(0..5).await;
    topic.write(0, "a", Some("new address"));
    advance(100).await;
    // The table would read this only much later.
    world.configure("ottla.iceberg.target.lag.ms", "3600000");
    topic.write(0, "b", None);
    assert_eq!(
        secrets.map(|secret| is_stored(&world, secret.as_bytes())),
        [true; 2]
    );
    let erased = erase(&world, &broker, &[]).await.unwrap();
    assert_eq!((erased.rows, erased.files), (0, 1));
    world.configure("ottla.iceberg.target.lag.ms", "1000");
    // These rows now have other positions.
    topic.update(1..3).await;
    advance(30).await;
    assert_eq!(
        secrets.map(|secret| is_stored(&world, secret.as_bytes())),
        [false; 2]
    );
    topic.assert_compacted();

    let rows = topic.visible_rows();
    assert_eq!(erase(&world, &broker, &rows[..1]).await.unwrap().rows, 1);
    assert_eq!(topic.visible_rows(), rows[1..]);
}

#[tokio::test(start_paused = true)]
async fn a_quorum_recovery_does_not_bring_erased_rows_back() {
    let world = quick_world(1, 1, "60000");
    let broker = world.start_broker();
    commit_records(&world, 3).await;
    let (mut recovered, rows) = ((*world.image()).clone(), world.records());
    erase(&world, &broker, &rows[..1]).await.unwrap();
    drop(broker);
    Arc::make_mut(recovered.tiering.tables.get_mut(&world.topic).unwrap()).recovery = 7;
    world.images.send_replace(Arc::new(recovered));
    let _broker = world.start_broker();
    advance(130).await;
    assert_erased(&world, &rows[..1]);
}

#[tokio::test(start_paused = true)]
async fn a_row_that_could_still_appear_is_rejected() {
    let world = quick_world(1, 1, "60000");
    let broker = world.start_broker();
    commit_records(&world, 2).await;
    let before = world.pointer();
    let why = erase(&world, &broker, &[(0, 0, Vec::new()), (0, 2, Vec::new())]).await;
    assert!(
        why.unwrap_err()
            .contains("has not reached offset 2 of partition 0")
    );
    world.state.lock().files.retain(|key, _| !key.contains("/data/"));
    let why = erase(&world, &broker, &world.records()).await;
    assert!(why.unwrap_err().contains("is missing or damaged"));
    assert_eq!(world.pointer(), before);
}

#[tokio::test(start_paused = true)]
async fn a_rebuild_leaves_out_erased_rows_until_they_are_forgotten() {
    let world = quick_world(1, 1, "60000");
    world.upgrade_to(SAFE_DEFAULTS);
    let broker = world.start_broker();
    commit_records(&world, 3).await;
    let rows = world.records();
    erase(&world, &broker, &rows[1..2]).await.unwrap();
    for _ in 0..2 {
        world.rebuild().await;
        assert_eq!(world.rows(), [rows[0].clone(), rows[2].clone()]);
    }
    let image = world.image();
    tables::forget_erasures(&world, &image.topics[&world.topic])
        .await
        .unwrap();
    world.rebuild().await;
    assert_eq!(world.rows(), rows);
}

#[tokio::test(start_paused = true)]
async fn a_rebuild_does_not_revive_the_earlier_value_of_an_erased_key() {
    let mut topic = KeyedTopic::new(1, 1);
    let world = topic.world.clone();
    world.upgrade_to(SAFE_DEFAULTS);
    let broker = world.start_broker();
    for (key, value) in [("ada", "former address"), ("ada", "address"), ("bob", "stays")] {
        topic.write(0, key, Some(value));
    }
    advance(10).await;
    let rows = topic.visible_rows();
    erase(&world, &broker, &rows[..1]).await.unwrap();
    world.configure("ottla.iceberg.rows", "all");
    assert_eq!(risk(&world).await, Some(UnrememberedErasure::ReplacedRows));
    world.configure("ottla.iceberg.rows", "latest");
    assert_eq!(risk(&world).await, None);
    world.rebuild().await;
    assert_eq!(topic.visible_rows(), [(0, 2, b"stays".to_vec())]);
}

/// The erased rows that a rebuild would bring back.
async fn risk(world: &World) -> Option<UnrememberedErasure> {
    let (image, pointer) = (world.image(), world.pointer());
    let found = tables::find_unremembered_erasure(world, &image.topics[&world.topic], &pointer);
    found.await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn an_erasure_from_before_the_upgrade_is_noticed_while_the_topic_has_its_records() {
    let world = quick_world(1, 1, "60000");
    let broker = world.start_broker();
    commit_records(&world, 2).await;
    assert_eq!(risk(&world).await, None);
    erase(&world, &broker, &world.records()[..1]).await.unwrap();
    world.upgrade_to(SAFE_DEFAULTS);
    commit_records(&world, 2).await;
    erase(&world, &broker, &world.records()[3..]).await.unwrap();
    assert_eq!(risk(&world).await, Some(UnrememberedErasure::BeforeUpgrade));
    world.state.lock().logs[0].start = 2;
    assert_eq!(risk(&world).await, None);
}
