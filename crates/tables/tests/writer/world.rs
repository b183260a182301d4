//! A topic, a store and a controller in memory, around the real writers and the controller's real rules.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use metadata::configs::NodeDefaults;
use metadata::tiering::{self, TablePointer};
use metadata::{ClusterImage, ConfigResource, PartitionRegistration, Topic, records};
use parking_lot::Mutex;
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::record::RowAccessor;
use protocol::batch::{BatchBuilder, BatchHeader};
use protocol::features::METADATA_VERSION;
use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::tiering_change::Change;
use protocol::grpc::v1::{FeatureRecord, MetadataRecord, TableStatus};
use protocol::{
    BrokerId, DirectoryId, ErrorCode, LeaderEpoch, Offset, PartitionEpoch, PartitionIndex, TopicId,
    TopicName, TopicPartition,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use schemas::tasks::InProcessRunner;
use tables::data::SchemaLookup;
use tables::format::{EntryStatus, TableMetadata, read_manifest, read_manifest_list};
use tables::{Computation, ExternalCatalog, HostFuture, PartitionRead, ReadBatch, TableHost, TableWriters};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

const BROKER: BrokerId = BrokerId(1);
const START_MS: i64 = 1_800_000_000_000;

/// A partition, an offset and a value.
pub(crate) type Row = (i32, i64, Vec<u8>);

#[derive(Default)]
pub(crate) struct Log {
    pub(crate) start: i64,
    pub(crate) epoch: i32,
    /// One record per batch, by offset.
    pub(crate) batches: Vec<(ReadBatch, Vec<u8>)>,
    pub(crate) is_offline: bool,
}

pub(crate) struct State {
    pub(crate) logs: Vec<Log>,
    pub(crate) files: BTreeMap<String, Bytes>,
    /// The key of a file whose reads fail until it is written again.
    pub(crate) unreadable: Option<String>,
    /// Whether the store rejects writes.
    pub(crate) is_full: bool,
    /// Whether deletions wait, as they do while the store's owner is in doubt.
    pub(crate) defers_deletions: bool,
    pub(crate) url: String,
    /// Whether listings never end.
    pub(crate) listing_hangs: bool,
    /// The number of random bytes that are added to each value.
    pub(crate) padding_bytes: usize,
    pub(crate) reads: usize,
    pub(crate) writes: usize,
    pub(crate) written_data_bytes: usize,
    /// The share of the requests to the store and the controller that fail. Half of those take effect later.
    pub(crate) failure_rate: f64,
    /// How far the records' timestamps are ahead of the clock.
    pub(crate) timestamp_lead_ms: i64,
    random: StdRng,
}

#[derive(Clone)]
pub(crate) struct World {
    pub(crate) state: Arc<Mutex<State>>,
    pub(crate) topic: TopicId,
    pub(crate) images: Arc<watch::Sender<Arc<ClusterImage>>>,
    pub(crate) catalog: Option<Arc<dyn ExternalCatalog>>,
    node: NodeDefaults,
    began: Instant,
}

/// A broker that believes that it leads the topic. Dropping it is a crash.
pub(crate) struct Broker(
    pub(crate) Arc<TableWriters>,
    World,
    #[expect(dead_code, reason = "a guard")] AbortOnDropHandle<()>,
);

impl Broker {
    pub(crate) fn status(&self) -> TableStatus {
        let (world, image) = (&self.1, self.1.image());
        self.0
            .describe(&image, &image.topics[&world.topic], &world.node, |key| {
                world.url(key)
            })
    }
}

impl World {
    pub(crate) fn new(seed: u64, partitions: i32) -> Self {
        let state = State {
            logs: (0..partitions).map(|_| Log::default()).collect(),
            files: BTreeMap::new(),
            unreadable: None,
            is_full: false,
            defers_deletions: false,
            url: "s3://bucket".to_owned(),
            listing_hangs: false,
            padding_bytes: 0,
            reads: 0,
            writes: 0,
            written_data_bytes: 0,
            failure_rate: 0.0,
            timestamp_lead_ms: 0,
            random: StdRng::seed_from_u64(seed),
        };
        let world = Self {
            state: Arc::new(Mutex::new(state)),
            topic: TopicId::random(),
            images: Arc::new(watch::Sender::default()),
            catalog: None,
            node: NodeDefaults::default(),
            began: Instant::now(),
        };
        let partition = PartitionRegistration {
            replicas: vec![BROKER],
            directories: vec![DirectoryId::ZERO],
            isr: vec![BROKER],
            elr: Vec::new(),
            leader: Some(BROKER),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            adding: Vec::new(),
            removing: Vec::new(),
        };
        let mut made = vec![
            tiering::store_record("store"),
            records::topic_record(world.topic, &TopicName::new("orders").unwrap()),
        ];
        let tp = |index| TopicPartition::new(world.topic, PartitionIndex(index));
        made.extend((0..partitions).map(|index| records::partition_record(tp(index), &partition)));
        world.apply(&made);
        world.configure("ottla.iceberg.mode", "key_value");
        world
    }

    pub(crate) fn apply(&self, made: &[MetadataRecord]) {
        self.images
            .send_modify(|image| *image = Arc::new(image.speculate(made).unwrap()));
    }

    pub(crate) fn upgrade_to(&self, level: i16) {
        self.apply(&[records::record(Record::Feature(FeatureRecord {
            name: METADATA_VERSION.to_owned(),
            level: level.into(),
        }))]);
    }

    pub(crate) fn configure(&self, key: &str, value: &str) {
        let resource = ConfigResource::Topic(TopicName::new("orders").unwrap());
        self.apply(&[records::config_record(&resource, key, Some(value))]);
    }

    pub(crate) fn start_broker(&self) -> Broker {
        self.start_writers(TableWriters::default())
    }

    pub(crate) fn start_writers(&self, writers: TableWriters) -> Broker {
        let writers = Arc::new(writers);
        let (running, host, images) = (
            Arc::clone(&writers),
            Arc::new(self.clone()),
            self.images.subscribe(),
        );
        let task = tokio::spawn(async move { running.run(host, BROKER, images).await });
        Broker(writers, self.clone(), AbortOnDropHandle::new(task))
    }

    pub(crate) fn random(&self, below: u64) -> u64 {
        self.state.lock().random.random_range(0..below)
    }

    pub(crate) fn produce(&self, partition: u64, is_aborted: bool) {
        let mut value = format!("{:016x}", self.random(u64::MAX)).into_bytes();
        value.resize(16 + self.state.lock().padding_bytes, 0);
        self.state.lock().random.fill(&mut value[16..]);
        let timestamp = self.cluster_ms() + self.state.lock().timestamp_lead_ms;
        let log = &mut self.state.lock().logs[partition as usize];
        let builder = BatchBuilder {
            base_offset: Offset(log.batches.len() as i64),
            leader_epoch: LeaderEpoch(log.epoch),
            base_timestamp: timestamp,
            max_timestamp: timestamp,
            ..BatchBuilder::default()
        };
        let bytes = Bytes::from(builder.build_records(&[(None, Some(&value))]));
        let batch = ReadBatch {
            header: BatchHeader::parse(&bytes).unwrap(),
            bytes: (!is_aborted).then_some(bytes),
        };
        log.batches.push((batch, value));
    }

    /// What a `read_committed` consumer would have read from offset 0 on.
    pub(crate) fn records(&self) -> Vec<Row> {
        let mut rows = Vec::new();
        for (partition, log) in (0..).zip(&self.state.lock().logs) {
            let committed = log.batches.iter().filter(|(batch, _)| batch.bytes.is_some());
            rows.extend(
                committed.map(|(batch, value)| (partition, batch.header.base_offset.get(), value.clone())),
            );
        }
        rows
    }

    pub(crate) fn pointer(&self) -> TablePointer {
        self.image()
            .tiering
            .tables
            .get(&self.topic)
            .map_or_default(|table| (**table).clone())
    }

    /// Deletes the table, and waits until the next one has been built.
    pub(crate) async fn rebuild(&self) {
        let directory = self.pointer().directory;
        self.alter(Change::DeleteTable(directory.clone())).await.unwrap();
        sleep(Duration::from_secs(20)).await;
        assert_ne!(self.pointer().directory, directory);
    }

    pub(crate) fn file(&self, url: &str) -> Bytes {
        let state = self.state.lock();
        let key = url.strip_prefix(&format!("{}/", state.url));
        key.and_then(|key| state.files.get(key))
            .unwrap_or_else(|| panic!("{url} is missing"))
            .clone()
    }

    pub(crate) fn metadata(&self) -> Option<TableMetadata> {
        Some(TableMetadata::parse(&self.file(&self.url(&self.pointer().metadata_key()?))).unwrap())
    }

    /// The data files of the current snapshot. Every file of every snapshot must exist.
    pub(crate) fn data_files(&self) -> Vec<Bytes> {
        let mut current = Vec::new();
        for snapshot in self.metadata().map_or_default(|metadata| metadata.snapshots) {
            let manifests = read_manifest_list(&self.file(&snapshot.manifest_list)).unwrap();
            let entries = manifests
                .iter()
                .filter(|manifest| !manifest.has_deletes)
                .flat_map(|manifest| read_manifest(&self.file(&manifest.path)).unwrap());
            let live = entries.filter(|entry| entry.status != EntryStatus::Deleted);
            current = live.map(|entry| self.file(&entry.file.path)).collect();
            assert_eq!(snapshot.count("total-data-files"), current.len() as i64);
        }
        current
    }

    /// The table's rows, sorted.
    pub(crate) fn rows(&self) -> Vec<Row> {
        let mut rows = Vec::new();
        for file in self.data_files() {
            for row in SerializedFileReader::new(file)
                .unwrap()
                .get_row_iter(None)
                .unwrap()
            {
                let row = row.unwrap();
                let column = |name| {
                    row.get_column_iter()
                        .position(|(known, _)| known == name)
                        .unwrap()
                };
                rows.push((
                    row.get_int(column("kafka_partition")).unwrap(),
                    row.get_long(column("kafka_offset")).unwrap(),
                    row.get_bytes(column("kafka_value")).unwrap().data().to_vec(),
                ));
            }
        }
        rows.sort();
        rows
    }

    /// Runs a request that takes time and may fail, with or without effect.
    async fn request<T: Send + 'static>(
        &self,
        effect: impl FnOnce(&Self) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let failure_rate = self.state.lock().failure_rate;
        let fails = self.random(1000) < (failure_rate * 1000.0) as u64;
        if fails && self.random(2) == 0 {
            return Err("the request was lost".to_owned());
        }
        let (world, delay) = (self.clone(), self.random(if fails { 3000 } else { 20 }));
        // It is not cancelled with its sender.
        let task = tokio::spawn(async move {
            sleep(Duration::from_millis(delay)).await;
            effect(&world)
        });
        if fails {
            return Err("the request timed out".to_owned());
        }
        task.await.unwrap()
    }
}

impl TableHost for World {
    fn image(&self) -> Arc<ClusterImage> {
        Arc::clone(&self.images.borrow())
    }

    fn node(&self) -> &NodeDefaults {
        &self.node
    }

    fn catalog(&self) -> Option<&dyn ExternalCatalog> {
        self.catalog.as_deref()
    }

    fn cluster_ms(&self) -> i64 {
        START_MS + self.began.elapsed().as_millis() as i64
    }

    fn expiry_ms(&self) -> Option<i64> {
        Some(self.cluster_ms())
    }

    fn alter(&self, change: Change) -> HostFuture<'_, ()> {
        Box::pin(self.request(move |world| {
            let image = world.image();
            world.apply(&match change {
                Change::CreateTable(topic) => tiering::create_table_records(&image, &topic)?,
                Change::CommitTable(commit) => tiering::commit_table_records(&image, &commit)?,
                Change::DeleteTable(directory) => tiering::delete_table_records(&image, &directory),
                Change::HoldTables(change) => tiering::table_hold_records(&image, &change.holds)?,
                Change::RememberErasures(change) => tiering::table_erasure_records(&image, &change.erasures)?,
                other => panic!("a writer sent {other:?}"),
            });
            Ok(())
        }))
    }

    fn offsets<'a>(&'a self, _: &'a Topic) -> BoxFuture<'a, Vec<Result<Range<i64>, String>>> {
        let offsets = |log: &Log| {
            let online = (!log.is_offline).then_some(log.start..log.batches.len() as i64);
            online.ok_or_else(|| "it has no leader".to_owned())
        };
        Box::pin(std::future::ready(
            self.state.lock().logs.iter().map(offsets).collect(),
        ))
    }

    fn oldest_timestamp<'a>(
        &'a self,
        _: &'a TopicName,
        offsets: &'a [(i32, i64)],
    ) -> BoxFuture<'a, Option<i64>> {
        let logs = &self.state.lock().logs;
        let timestamp = |&(partition, offset): &(i32, i64)| {
            logs[partition as usize].batches[offset as usize]
                .0
                .header
                .max_timestamp
        };
        Box::pin(std::future::ready(offsets.iter().map(timestamp).min()))
    }

    fn read(
        &self,
        tp: TopicPartition,
        from: Offset,
        epoch: Option<LeaderEpoch>,
    ) -> BoxFuture<'_, Result<PartitionRead, ErrorCode>> {
        let log = &self.state.lock().logs[tp.partition.get() as usize];
        let diverged = epoch.and_then(|epoch| {
            let end = log
                .batches
                .partition_point(|(batch, _)| batch.header.leader_epoch <= epoch);
            let found = log.batches[..end]
                .last()
                .map_or(epoch, |(batch, _)| batch.header.leader_epoch);
            (found < epoch || Offset(end as i64) < from)
                .then_some(PartitionRead::Diverged(found, Offset(end as i64)))
        });
        let rest = log
            .batches
            .get(from.get() as usize..)
            .filter(|_| from.get() >= log.start);
        let rest = rest.map(|rest| {
            PartitionRead::Batches(rest.iter().take(100).map(|(batch, _)| batch.clone()).collect())
        });
        Box::pin(std::future::ready(
            diverged.or(rest).ok_or(ErrorCode::OffsetOutOfRange),
        ))
    }

    fn schemas<'a>(
        &'a self,
        _: &'a TopicName,
        _: bool,
    ) -> HostFuture<'a, Arc<dyn SchemaLookup + Send + Sync>> {
        Box::pin(std::future::ready(Err("the registry is unavailable".to_owned())))
    }

    fn compute(&self, work: Computation) {
        work(&InProcessRunner::default());
    }

    fn url(&self, key: &str) -> String {
        format!("{}/{key}", self.state.lock().url)
    }

    fn read_file<'a>(&'a self, key: &'a str, _: u64) -> HostFuture<'a, Option<Bytes>> {
        let key = key.to_owned();
        Box::pin(self.request(move |world| {
            let mut state = world.state.lock();
            state.reads += 1;
            if state.unreadable.as_ref() == Some(&key) {
                return Err("input/output error".to_owned());
            }
            Ok(state.files.get(&key).cloned())
        }))
    }

    fn list_files<'a>(&'a self, directory: &'a str) -> HostFuture<'a, Vec<String>> {
        if self.state.lock().listing_hangs {
            return Box::pin(std::future::pending());
        }
        let prefix = format!("{directory}/");
        Box::pin(self.request(move |world| {
            Ok(world
                .state
                .lock()
                .files
                .keys()
                .filter(|key| key.starts_with(&prefix))
                .cloned()
                .collect())
        }))
    }

    fn write_file<'a>(&'a self, key: &'a str, bytes: Bytes) -> HostFuture<'a, ()> {
        let key = key.to_owned();
        Box::pin(self.request(move |world| {
            let mut state = world.state.lock();
            if state.is_full {
                return Err("no space left on device".to_owned());
            }
            state.writes += 1;
            state.written_data_bytes += if key.contains("/data/") { bytes.len() } else { 0 };
            state.unreadable.take_if(|unreadable| *unreadable == key);
            state.files.insert(key, bytes);
            Ok(())
        }))
    }

    fn delete_files(&self, keys: Vec<String>) -> HostFuture<'_, bool> {
        Box::pin(self.request(move |world| {
            let mut state = world.state.lock();
            if state.defers_deletions {
                return Ok(false);
            }
            for key in keys {
                state.files.remove(&key);
            }
            Ok(true)
        }))
    }

    fn confirm_store(&self) -> HostFuture<'_, String> {
        Box::pin(self.request(|_| Ok("store".to_owned())))
    }
}
