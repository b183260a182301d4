//! Tables of the latest rows, compared with a consumer's map of keys.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use metadata::records;
use parquet::file::reader::SerializedFileReader;
use parquet::record::RowAccessor;
use parquet::record::reader::RowIter;
use protocol::batch::{BatchBuilder, BatchHeader};
use protocol::grpc::v1::TableNoticeKind;
use protocol::{LeaderEpoch, Offset, PartitionIndex, TopicPartition};
use tables::format::{EntryStatus, read_manifest, read_manifest_list};
use tables::{ReadBatch, TableHost, TableWriters};

use super::world::{Broker, Log, Row, World};
use super::{advance, quick_world};

/// A topic with `ottla.iceberg.rows=latest`.
pub(super) struct KeyedTopic {
    pub(super) world: World,
    latest: BTreeMap<(i32, String), Row>,
}

impl KeyedTopic {
    pub(super) fn new(seed: u64, partitions: i32) -> Self {
        let world = quick_world(seed, partitions, "10000");
        world.configure("ottla.iceberg.rows", "latest");
        world.configure("ottla.iceberg.snapshot.lifetime.ms", "20000");
        Self {
            world,
            latest: BTreeMap::new(),
        }
    }

    pub(super) fn write(&mut self, partition: i32, key: &str, value: Option<&str>) {
        let log = &mut self.world.state.lock().logs[partition as usize];
        let offset = log.batches.len() as i64;
        let builder = BatchBuilder {
            base_offset: Offset(offset),
            leader_epoch: LeaderEpoch(log.epoch),
            ..BatchBuilder::default()
        };
        let bytes = Bytes::from(builder.build_records(&[(Some(key.as_bytes()), value.map(str::as_bytes))]));
        let header = BatchHeader::parse(&bytes).unwrap();
        log.batches.push((
            ReadBatch {
                header,
                bytes: Some(bytes),
            },
            Vec::new(),
        ));
        let key = (partition, key.to_owned());
        match value {
            Some(value) => self.latest.insert(key, (partition, offset, value.into())),
            None => self.latest.remove(&key),
        };
    }

    /// Gives each of the keys a new value in partition 0, and waits for the commit.
    pub(super) async fn update(&mut self, keys: std::ops::Range<u32>) {
        for key in keys {
            let value = [(); 20]
                .map(|()| self.world.random(u64::MAX).to_string())
                .concat();
            self.write(0, &key.to_string(), Some(&value));
        }
        advance(3).await;
    }

    /// The rows of the current snapshot that no delete file names, sorted.
    pub(super) fn visible_rows(&self) -> Vec<Row> {
        let (world, mut rows, mut deleted) = (&self.world, BTreeMap::new(), BTreeSet::new());
        let current = world.metadata().unwrap().snapshots.pop().unwrap();
        for manifest in read_manifest_list(&world.file(&current.manifest_list)).unwrap() {
            let mut entries = read_manifest(&world.file(&manifest.path)).unwrap();
            entries.retain(|entry| entry.status != EntryStatus::Deleted);
            for path in entries.into_iter().map(|entry| entry.file.path) {
                let reader = Box::new(SerializedFileReader::new(world.file(&path)).unwrap());
                for (index, row) in (0_i64..).zip(RowIter::from_file_into(reader)) {
                    let row = row.unwrap();
                    let number = row.get_long(1).unwrap();
                    if manifest.has_deletes {
                        assert!(deleted.insert((row.get_string(0).unwrap().clone(), number)));
                    } else {
                        let column = row.get_column_iter().position(|(name, _)| name == "kafka_value");
                        let value = row.get_bytes(column.unwrap()).unwrap().data().to_vec();
                        rows.insert((path.clone(), index), (row.get_int(0).unwrap(), number, value));
                    }
                }
            }
        }
        assert_eq!(current.count("total-position-deletes"), deleted.len() as i64);
        assert!(deleted.iter().all(|position| rows.remove(position).is_some()));
        let mut rows: Vec<_> = rows.into_values().collect();
        rows.sort();
        rows
    }

    #[track_caller]
    pub(super) fn assert_compacted(&self) {
        let mut expected: Vec<_> = self.latest.values().cloned().collect();
        expected.sort();
        assert_eq!(self.visible_rows(), expected);
    }
}

fn notices(broker: &Broker) -> Vec<TableNoticeKind> {
    let notices = broker.status().contents.unwrap().notices;
    notices.into_iter().map(|notice| notice.kind()).collect()
}

#[tokio::test(start_paused = true)]
async fn rival_writers_crashes_and_late_requests_leave_the_latest_row_of_each_key() {
    let mut topic = KeyedTopic::new(1, 2);
    let world = topic.world.clone();
    let mut brokers = [world.start_broker(), world.start_broker()];
    for round in 1..=120 {
        world.state.lock().failure_rate = 0.02;
        for _ in 0..4 {
            let (key, value) = (round + world.random(8), world.random(1000).to_string());
            topic.write(
                world.random(2) as i32,
                &key.to_string(),
                (world.random(4) > 0).then_some(value.as_str()),
            );
        }
        tokio::time::sleep(Duration::from_millis(world.random(2000))).await;
        if world.random(10) == 0 {
            brokers[world.random(2) as usize] = world.start_broker();
        }
        if round % 40 == 0 {
            world.state.lock().failure_rate = 0.0;
            advance(20).await;
            topic.assert_compacted();
        }
    }
    let contents = brokers[0].status().contents.unwrap();
    assert_eq!(contents.rows, topic.latest.len() as u64);
    assert!(world.pointer().sequence > 45 && contents.data_files < 30);
    assert_eq!(contents.notices, []);
}

#[tokio::test(start_paused = true)]
async fn a_file_is_rewritten_at_half_of_its_rows_and_dropped_with_the_last() {
    let mut topic = KeyedTopic::new(1, 1);
    let _broker = topic.world.start_broker();
    for (keys, stored_rows) in [(0..500, 500), (0..249, 749), (249..250, 500), (249..250, 500)] {
        topic.update(keys).await;
        topic.assert_compacted();
        assert_eq!(topic.world.rows().len(), stored_rows);
    }
    topic.write(0, "", Some("deleted within its pass"));
    topic.write(0, "", None);
    for key in 0..500 {
        topic.write(0, &key.to_string(), None);
    }
    advance(3).await;
    assert_eq!(topic.world.rows(), []);
}

#[tokio::test(start_paused = true)]
async fn a_table_above_the_key_limit_stays_right_and_says_so() {
    let mut topic = KeyedTopic::new(1, 1);
    let broker = topic.world.start_writers(TableWriters::with_key_cache(10));
    topic.update(0..12).await;
    topic.update(3..5).await;
    topic.assert_compacted();
    assert_eq!(notices(&broker), [TableNoticeKind::KeyLimit]);
    for key in 0..12 {
        topic.write(0, &key.to_string(), None);
    }
    topic.update(0..4).await;
    topic.update(0..1).await;
    topic.assert_compacted();
    assert_eq!(notices(&broker), []);
}

#[tokio::test(start_paused = true)]
async fn deleted_rows_stay_deleted_when_the_store_moves_or_loses_a_file() {
    let mut topic = KeyedTopic::new(1, 1);
    let world = topic.world.clone();
    let broker = world.start_broker();
    topic.update(0..10).await;
    topic.update(0..2).await;
    drop(broker);
    world.state.lock().url = "file:///moved".to_owned();
    let broker = world.start_broker();
    advance(3).await;
    topic.assert_compacted();

    world
        .state
        .lock()
        .files
        .retain(|key, _| !key.ends_with(".deletes.parquet"));
    topic.update(2..3).await;
    topic.assert_compacted();

    world
        .state
        .lock()
        .files
        .retain(|key, _| !key.contains(".deletes.parquet"));
    topic.update(3..4).await;
    assert!(broker.status().error.contains("--only-lost-files"));
    assert_eq!(
        tables::drop_lost_files(&world, world.topic, &world.pointer()).await,
        Ok((1, 7))
    );
    advance(15).await;
    assert_eq!(notices(&broker), [TableNoticeKind::MissedTombstones]);
    topic.latest.retain(|(_, key), _| key.as_str() < "4");
    topic.assert_compacted();
}

#[tokio::test(start_paused = true)]
async fn after_a_truncation_the_record_that_was_read_last_wins() {
    let mut topic = KeyedTopic::new(1, 1);
    let broker = topic.world.start_broker();
    topic.update(0..5).await;
    topic.world.state.lock().logs[0].batches.truncate(2);
    topic.world.state.lock().logs[0].epoch = 1;
    topic.update(4..5).await;
    topic.assert_compacted();
    assert_eq!(notices(&broker), [TableNoticeKind::MissedTombstones]);
}

#[tokio::test(start_paused = true)]
async fn an_idle_table_is_not_behind() {
    let mut topic = KeyedTopic::new(1, 1);
    topic.world.configure("delete.retention.ms", "60000");
    let broker = topic.world.start_broker();
    topic.update(0..1).await;
    advance(100).await;
    topic.write(0, "0", Some("compacted"));
    topic.world.state.lock().logs[0].batches[1].0.header.record_count = 0;
    topic.update(0..1).await;
    topic.assert_compacted();
    assert_eq!(notices(&broker), []);
}

#[tokio::test(start_paused = true)]
async fn compaction_is_reported_only_if_a_tombstone_can_have_expired() {
    let mut topic = KeyedTopic::new(1, 1);
    topic.world.configure("delete.retention.ms", "60000");
    // The first is a backfill, which has no rows that a tombstone could be for.
    for (pause, is_compacted, is_reported) in [
        (100, true, false),
        (100, false, false),
        (10, true, false),
        (100, true, true),
    ] {
        topic.update(0..2).await;
        if is_compacted {
            let log = &mut topic.world.state.lock().logs[0];
            log.batches.last_mut().unwrap().0.header.record_count = 0;
        }
        advance(pause).await;
        if is_reported {
            topic.world.configure("delete.retention.ms", "600000");
        }
        let broker = topic.world.start_broker();
        advance(3).await;
        assert_eq!(
            notices(&broker) == [TableNoticeKind::MissedTombstones],
            is_reported
        );
    }
}

#[tokio::test(start_paused = true)]
async fn changed_and_missing_keys_are_reported_also_after_a_restart() {
    use TableNoticeKind::{KeySchemaChanged, PartitionsAdded, RecordsWithoutKey};

    let mut topic = KeyedTopic::new(1, 1);
    let world = topic.world.clone();
    let broker = world.start_broker();
    let key = |kind: &str, id: u32| format!(r#"{{"schema":{{"type":"{kind}"}},"payload":{id}}}"#);
    for id in 0..2 {
        // Compaction keeps such a value, so it is no tombstone.
        topic.write(0, &key("int32", id), Some(r#"{"schema":null,"payload":null}"#));
        advance(3).await;
    }
    assert_eq!(notices(&broker), []);
    drop(broker);
    let tp = |index| TopicPartition::new(world.topic, PartitionIndex(index));
    world.apply(&[records::partition_record(
        tp(1),
        world.image().partition(tp(0)).unwrap(),
    )]);
    world.state.lock().logs.push(Log::default());
    topic.write(1, &key("int64", 0), Some("widened"));
    world.produce(0, false);
    for _ in 0..2 {
        let broker = world.start_broker();
        advance(3).await;
        assert_eq!(
            notices(&broker),
            [PartitionsAdded, KeySchemaChanged, RecordsWithoutKey]
        );
    }
    topic.assert_compacted();
}

#[tokio::test(start_paused = true)]
async fn a_single_replaced_row_leaves_its_file_within_a_day() {
    let mut topic = KeyedTopic::new(1, 1);
    topic.update(0..9).await;
    for (key, hours, stored_rows) in [(0, 23, 10), (1, 2, 9), (2, 1, 10)] {
        let broker = topic.world.start_broker();
        topic.update(key..key + 1).await;
        drop(broker);
        advance(hours * 3600).await;
        let _broker = topic.world.start_broker();
        advance(3).await;
        topic.assert_compacted();
        assert_eq!(topic.world.rows().len(), stored_rows);
    }
}
