//! Builds the files of stopped Kafka nodes for tests. `tests/system/migration` checks the formats against real clusters.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use protocol::batch::BatchBuilder;
use protocol::{BrokerId, DirectoryId, LeaderEpoch, Offset, TopicId};
use storage::format::{EPOCH_CHECKPOINT_FILE, FileKind, partition_metadata};
use tempfile::TempDir;
use uuid::Uuid;

use crate::from_kafka::{ImportPlan, OttlaNodePaths};
use crate::kafka_node::CLEAN_SHUTDOWN_FILE;
use crate::kraft::LOG_NAME;
use crate::{KafkaNodePaths, MigrationError};

pub(crate) const ORDERS: TopicId = TopicId(Uuid::from_u128(0xA1));
/// The leader epoch of every partition.
pub(crate) const EPOCH: i32 = 3;

/// A metadata record with this type and version, and no tagged fields unless `fields` ends with some.
pub(crate) fn record(kind: u8, version: u8, fields: &[&[u8]]) -> Vec<u8> {
    [&[1, kind, version][..], &fields.concat(), &[0]].concat()
}

pub(crate) fn string(text: &str) -> Vec<u8> {
    [&[text.len() as u8 + 1], text.as_bytes()].concat()
}

pub(crate) fn ids(ids: &[i32]) -> Vec<u8> {
    [ids.len() as u8 + 1]
        .into_iter()
        .chain(ids.iter().flat_map(|id| id.to_be_bytes()))
        .collect()
}

pub(crate) fn tags(fields: &[(u8, &[u8])]) -> Vec<u8> {
    let encoded = fields
        .iter()
        .flat_map(|(tag, field)| [&[*tag, field.len() as u8], *field].concat());
    [fields.len() as u8].into_iter().chain(encoded).collect()
}

pub(crate) fn directory_id(broker: i32, disk: usize) -> DirectoryId {
    DirectoryId(Uuid::from_u64_pair(broker as u64, disk as u64 + 1000))
}

/// Registers a broker with two log directories.
pub(crate) fn broker(id: i32, epoch: i64) -> Vec<u8> {
    let log_dirs = [
        vec![3],
        directory_id(id, 0).to_vec(),
        directory_id(id, 1).to_vec(),
    ]
    .concat();
    let no_endpoints_or_features = [1, 1];
    let fields = [
        &id.to_be_bytes()[..],
        &[0],
        &[epoch as u8; 16],
        &epoch.to_be_bytes(),
        &no_endpoints_or_features,
    ];
    record(
        0,
        3,
        &[
            &fields.concat(),
            &string("rack"),
            &[1, 0],
            &tags(&[(0, &log_dirs)]),
        ],
    )
}

pub(crate) fn topic(name: &str, id: TopicId) -> Vec<u8> {
    record(2, 0, &[&string(name), &id.to_vec()])
}

/// Creates a partition on brokers 1 and 2, on the disk with the partition's index.
pub(crate) fn partition(topic: TopicId, index: i32, isr: &[i32]) -> Vec<u8> {
    let directories = [1, 2]
        .map(|broker| directory_id(broker, index as usize).to_vec())
        .concat();
    let lists = [ids(&[1, 2]), ids(isr), ids(&[]), ids(&[])].concat();
    let leader_and_epochs = [isr[0], EPOCH, 9].map(i32::to_be_bytes).concat();
    record(
        3,
        2,
        &[
            &index.to_be_bytes(),
            &topic.to_vec(),
            &lists,
            &leader_and_epochs,
            &[3],
            &directories,
        ],
    )
}

pub(crate) fn partition_change(topic: TopicId, index: i32, fields: &[(u8, &[u8])]) -> Vec<u8> {
    record(5, 2, &[&index.to_be_bytes(), &topic.to_vec(), &tags(fields)])
}

pub(crate) fn config(kind: u8, name: &str, key: &str, value: &str) -> Vec<u8> {
    record(4, 0, &[&[kind], &string(name), &string(key), &string(value)])
}

pub(crate) fn feature(name: &str, level: i16) -> Vec<u8> {
    record(12, 0, &[&string(name), &level.to_be_bytes()])
}

/// Brokers 1 and 2 with epoch 7. Both are in the ISR of `orders-0`, and only broker 2 is in that of `orders-1`.
pub(crate) fn cluster_records() -> Vec<Vec<u8>> {
    vec![
        feature("metadata.version", 21),
        broker(1, 7),
        broker(2, 7),
        topic("orders", ORDERS),
        partition(ORDERS, 0, &[1, 2]),
        partition(ORDERS, 1, &[2]),
        record(15, 0, &[&[0; 12], &5000_i64.to_be_bytes()]),
    ]
}

pub(crate) fn batch_of(offset: i64, epoch: i32, key: &[u8], value: &[u8]) -> Vec<u8> {
    let builder = BatchBuilder {
        base_offset: Offset(offset),
        leader_epoch: LeaderEpoch(epoch),
        base_timestamp: 0,
        max_timestamp: 0,
        ..BatchBuilder::default()
    };
    builder.build_records(&[(Some(key), Some(value))])
}

/// One batch for each record, from offset `base` on.
pub(crate) fn batches(base: i64, records: &[Vec<u8>]) -> Vec<u8> {
    (base..)
        .zip(records)
        .flat_map(|(offset, record)| batch_of(offset, 1, b"", record))
        .collect()
}

pub(crate) fn write_segment(dir: &Path, base: i64, bytes: &[u8]) {
    fs::create_dir_all(dir).unwrap();
    fs::write(FileKind::Log.path(dir, Offset(base)), bytes).unwrap();
}

/// Writes a replica with one record in each of `epochs`.
pub(crate) fn write_replica(dir: &Path, id: TopicId, epochs: &[i32]) {
    let mut cache = storage::format::epochs::EpochCache::default();
    let mut bytes = Vec::new();
    for (offset, &epoch) in (0..).zip(epochs) {
        cache.assign_if_newer(LeaderEpoch(epoch), Offset(offset));
        bytes.extend(batch_of(offset, epoch, b"key", b"value"));
    }
    write_segment(dir, 0, &bytes);
    fs::write(dir.join(EPOCH_CHECKPOINT_FILE), cache.to_text()).unwrap();
    partition_metadata::store(dir, id).unwrap();
}

/// The contents of every file below a directory.
pub(crate) fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let files = |path: PathBuf| {
        if path.is_dir() {
            contents(&path)
        } else {
            [(path.clone(), fs::read(path).unwrap())].into()
        }
    };
    paths.flat_map(files).collect()
}

#[track_caller]
pub(crate) fn assert_rejected<T: std::fmt::Debug>(result: Result<T, MigrationError>, expected: &str) {
    let error = result.expect_err(expected).to_string();
    assert!(error.contains(expected), "{error}");
}

/// The machine of Kafka's broker 1. It has two disks, each with one partition of `orders` and two records in it.
#[derive(Debug)]
pub(crate) struct KafkaMachine {
    pub(crate) root: TempDir,
    pub(crate) paths: KafkaNodePaths,
}

impl KafkaMachine {
    /// `more` follows [`cluster_records`] in the node's metadata log and in the copy that it is given.
    pub(crate) fn new(more: &[Vec<u8>]) -> Self {
        let root = tempfile::tempdir().unwrap();
        let log_dirs = [0, 1].map(|disk| root.path().join(format!("kafka/disk{disk}")));
        for (disk, dir) in log_dirs.iter().enumerate() {
            write_replica(&dir.join(format!("orders-{disk}")), ORDERS, &[0, EPOCH]);
            let identity = format!(
                "version=1\ncluster.id=test\nnode.id=1\ndirectory.id={}\n",
                directory_id(1, disk)
            );
            fs::write(dir.join("meta.properties"), identity).unwrap();
            for never_written in ["replication-offset-checkpoint", "cleaner-offset-checkpoint"] {
                fs::write(dir.join(never_written), "").unwrap();
            }
            fs::write(dir.join(CLEAN_SHUTDOWN_FILE), r#"{"version":0,"brokerEpoch":7}"#).unwrap();
        }
        let (copy, log) = (
            root.path().join("metadata-copy"),
            batches(0, &[&cluster_records(), more].concat()),
        );
        write_segment(&log_dirs[0].join(LOG_NAME), 0, &log);
        write_segment(&copy, 0, &log);
        let paths = KafkaNodePaths {
            log_dirs: log_dirs.into(),
            metadata_log_dir: None,
            cluster_metadata: Some(copy),
        };
        Self { root, paths }
    }

    pub(crate) fn path(&self, relative: &str) -> PathBuf {
        self.root.path().join(relative)
    }

    /// A combined node in `ottla/disk0` and `ottla/disk1`.
    pub(crate) fn ottla(&self) -> OttlaNodePaths {
        OttlaNodePaths {
            node_id: BrokerId(1),
            log_dirs: vec![self.path("ottla/disk0"), self.path("ottla/disk1")],
            metadata_log_dir: Some(self.path("ottla/disk0")),
        }
    }

    pub(crate) fn plan(&self) -> Result<ImportPlan, MigrationError> {
        ImportPlan::new(&self.paths, &self.ottla())
    }
}
