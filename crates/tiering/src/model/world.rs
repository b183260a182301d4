//! The state of the model: the produced records, the committed metadata and the store, and the invariants between them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use metadata::tiering::{self, TierPointer};
use metadata::{ClusterImage, ConfigResource, PartitionRegistration, mirrors, records};
use parking_lot::{Mutex, MutexGuard};
use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::{MetadataRecord, RemoteSegment, RemoveTopicRecord};
use protocol::{
    BrokerId, DirectoryId, LeaderEpoch, Offset, PartitionEpoch, PartitionIndex, TopicId, TopicName,
    TopicPartition,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::RetentionClock;
use tokio::time::Instant;

use super::compacted::{DELETE_RETENTION_MS, MIN_LAG_MS, check_compacted};
use super::log::ProducedRecords;
use crate::format::{Manifest, ObjectKind, ObjectName, Page};

pub(super) const PARTITION: TopicPartition = TopicPartition {
    topic_id: TopicId::ZERO,
    partition: PartitionIndex(0),
};
pub(super) const LEADER: BrokerId = BrokerId(1);
pub(super) const STORE_ID: &str = "store";
pub(super) const DELETE_DELAY: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) struct WorldState {
    random: StdRng,
    began: Instant,
    pub(super) has_faults: bool,
    pub(super) records: ProducedRecords,
    pub(super) image: Arc<ClusterImage>,
    /// The contents of each object, and when it was written.
    pub(super) objects: BTreeMap<String, (Bytes, i64)>,
    /// The number of objects that have been written.
    pub(super) writes: usize,
    /// The local start offset of the current leader, which its followers share.
    pub(super) local_start: Offset,
    /// The highest offset of any DeleteRecords request.
    pub(super) deleted_below: Offset,
    retention: (i64, i64),
    pub(super) is_compacted: bool,
    /// The keys that a committed manifest has named.
    published: BTreeSet<String>,
    pub(super) violations: Vec<String>,
    /// The rare cases that have occurred.
    pub(super) seen: BTreeSet<&'static str>,
}

/// A partition whose only replica is on [`LEADER`].
pub(super) fn registration() -> PartitionRegistration {
    PartitionRegistration {
        replicas: vec![LEADER],
        directories: vec![DirectoryId::ZERO],
        isr: vec![LEADER],
        elr: Vec::new(),
        leader: Some(LEADER),
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        adding: Vec::new(),
        removing: Vec::new(),
    }
}

/// A handle on the model's state.
#[derive(Clone, Debug)]
pub(super) struct World(Arc<Mutex<WorldState>>);

impl World {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let mut pick = |values: &[i64]| values[random.random_range(0..values.len())];
        let is_compacted = seed % 3 == 2;
        // The model cannot tell when a compacted segment expires, because that depends on the records that remain.
        let retention_ms = if is_compacted {
            -1
        } else {
            pick(&[-1, -1, 20_000, 90_000])
        };
        let retention = (retention_ms, pick(&[-1, -1, 1_000, 6_000]));
        let name = TopicName::new("orders").unwrap();
        let topic = ConfigResource::Topic(name.clone());
        let config =
            |resource, key, value: i64| records::config_record(resource, key, Some(&value.to_string()));
        let empty = ClusterImage::default();
        let made = [
            records::topic_record(PARTITION.topic_id, &name),
            records::partition_record(PARTITION, &registration()),
            config(&topic, "retention.ms", retention.0),
            config(&topic, "retention.bytes", retention.1),
            config(&topic, "local.retention.bytes", pick(&[-2, 0, 500])),
            config(
                &ConfigResource::ClusterDefault,
                "ottla.tier.delete.delay.ms",
                DELETE_DELAY.as_millis() as i64,
            ),
            records::config_record(
                &topic,
                "cleanup.policy",
                Some(if is_compacted { "compact,delete" } else { "delete" }),
            ),
            config(&topic, "delete.retention.ms", DELETE_RETENTION_MS),
            config(&topic, "min.compaction.lag.ms", MIN_LAG_MS),
            config(&topic, "max.compaction.lag.ms", 4 * MIN_LAG_MS),
            // The smaller map has room for 14 keys.
            config(
                &ConfigResource::ClusterDefault,
                "log.cleaner.dedupe.buffer.size",
                pick(&[1, 1 << 20]),
            ),
            tiering::store_record(STORE_ID),
            tiering::topic_record(
                PARTITION.topic_id,
                &empty.new_tier_directory(PARTITION.topic_id),
                &[],
            ),
        ];
        Self(Arc::new(Mutex::new(WorldState {
            random,
            began: Instant::now(),
            has_faults: true,
            records: ProducedRecords::default(),
            image: Arc::new(empty.speculate(&made).unwrap()),
            objects: BTreeMap::new(),
            writes: 0,
            local_start: Offset::ZERO,
            deleted_below: Offset::ZERO,
            retention,
            is_compacted,
            published: BTreeSet::new(),
            violations: Vec::new(),
            seen: BTreeSet::new(),
        })))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, WorldState> {
        self.0.lock()
    }

    pub(super) fn below(&self, limit: u64) -> u64 {
        self.lock().below(limit)
    }

    pub(super) fn chance(&self, percent: u64) -> bool {
        self.below(100) < percent
    }

    pub(super) fn now(&self) -> i64 {
        self.lock().now()
    }
}

impl RetentionClock for World {
    fn now_ms(&self) -> Option<i64> {
        Some(self.now())
    }

    fn cluster_ms(&self) -> i64 {
        self.now()
    }
}

impl WorldState {
    pub(super) fn below(&mut self, limit: u64) -> u64 {
        self.random.random_range(0..limit)
    }

    pub(super) fn now(&self) -> i64 {
        1_000_000 + self.began.elapsed().as_millis() as i64
    }

    pub(super) fn epoch(&self) -> LeaderEpoch {
        self.image
            .partition(PARTITION)
            .map_or(LeaderEpoch(-1), |partition| partition.leader_epoch)
    }

    pub(super) fn pointer(&self) -> TierPointer {
        self.image.tiering.pointer(PARTITION).unwrap_or_default()
    }

    pub(super) fn directory(&self) -> String {
        self.image.tiering.topics[&PARTITION.topic_id].directory.clone()
    }

    pub(super) fn elect(&mut self) {
        self.commit(&[mirrors::leader_epoch_record(
            PARTITION,
            LeaderEpoch(self.epoch().get() + 1),
        )]);
    }

    pub(super) fn delete_topic(&mut self) {
        let topic_id = PARTITION.topic_id.to_vec().into();
        self.commit(&[records::record(Record::RemoveTopic(RemoveTopicRecord {
            topic_id,
        }))]);
    }

    /// Appends a plain batch, a transactional one or a marker. Timestamps are not in order.
    pub(super) fn produce(&mut self) {
        let (timestamp, epoch) = (self.now() - self.below(5_000) as i64, self.epoch());
        let (choice, producer, count) = (self.below(10), self.below(2) as i64, 1 + self.below(3));
        let keys: Vec<_> = (0..count)
            .map(|_| (self.below(24) + 128 * (self.below(4) / 3)) as u8)
            .collect();
        match choice {
            0..5 => self.records.append(None, &keys, timestamp, epoch),
            5..7 => self.records.append(Some(producer), &keys, timestamp, epoch),
            _ => self
                .records
                .end_transaction(producer, choice == 9, timestamp, epoch),
        }
    }

    pub(super) fn finish_transactions(&mut self) {
        for producer in 0..2 {
            self.records
                .end_transaction(producer, true, self.now(), self.epoch());
        }
    }

    pub(super) fn commit(&mut self, made: &[MetadataRecord]) {
        let before = self.pointer().log_start;
        self.image = Arc::new(self.image.speculate(made).unwrap());
        let start = self.pointer().log_start;
        if start > before.max(self.deleted_below) {
            self.seen.insert("an expiry");
            if let Some(offset) =
                self.records
                    .first_retained(before.max(self.deleted_below)..start, self.now(), self.retention)
            {
                self.violations.push(format!(
                    "retention deleted offset {offset}, which had not expired"
                ));
            }
        }
        self.check_manifest();
        self.check_compaction(false);
    }

    /// Checks the records of a compacted topic's committed manifest.
    pub(super) fn check_compaction(&mut self, is_settled: bool) {
        let (true, Ok((_, segments))) = (self.is_compacted, self.needed_objects()) else {
            return;
        };
        let (pointer, mut stored) = (self.pointer(), Vec::new());
        for segment in segments {
            stored.extend_from_slice(&self.objects[&segment.key].0[..segment.batch_bytes as usize]);
        }
        if pointer.has_remote_records() {
            let range = pointer.log_start..pointer.end();
            self.violations
                .extend(check_compacted(&self.records, &stored, range, self.now(), is_settled).err());
        }
    }

    pub(super) fn write(&mut self, key: &str, bytes: Bytes) {
        self.writes += 1;
        if self.objects.insert(key.to_owned(), (bytes, self.now())).is_some() {
            self.violations.push(format!("{key} was written twice"));
        }
    }

    pub(super) fn delete(&mut self, key: &str) {
        let is_live = !self.image.tiering.topics.is_empty();
        let is_manifest = ObjectName::parse(key).is_some_and(|name| name.kind == ObjectKind::Manifest);
        // A leader never deletes a manifest that it has failed to publish, so only a sweep does.
        if self.objects.remove(key).is_some() && is_live && is_manifest && !self.published.contains(key) {
            self.seen.insert("an orphan's deletion");
        }
        self.check_manifest();
    }

    fn read<T>(&self, key: &str, decode: fn(&[u8]) -> Result<T, String>) -> Result<T, String> {
        decode(
            &self
                .objects
                .get(key)
                .ok_or_else(|| format!("{key} is missing"))?
                .0,
        )
    }

    /// The keys that the committed manifest needs and its segments, after checking that they exist and cover the offsets without gaps.
    fn needed_objects(&mut self) -> Result<(Vec<String>, Vec<RemoteSegment>), String> {
        let pointer = self.pointer();
        let Some(summary) = &pointer.manifest else {
            return Ok(Default::default());
        };
        let manifest = self.read(&summary.key, Manifest::decode)?.0;
        let (mut keys, mut segments) = (vec![summary.key.clone()], Vec::<RemoteSegment>::new());
        for page in &manifest.pages {
            self.seen.insert("a page");
            // A page still lists its expired segments, which lie below its summary.
            let listed = self.read(&page.key, Page::decode)?.0.segments.into_iter();
            segments.extend(listed.filter(|segment| segment.end_offset > page.base_offset));
            keys.push(page.key.clone());
        }
        if manifest.released.iter().any(|released| released.with_segments) {
            self.seen.insert("a released page");
        }
        if manifest.compacted_offset > 0 {
            self.seen.insert("a compaction");
        }
        segments.extend(manifest.segments);
        let mut covered = pointer.log_start.get();
        for segment in &segments {
            if segment.base_offset > covered || !self.objects.contains_key(&segment.key) {
                return Err(format!("offset {covered} is in no existing segment: {segment:?}"));
            }
            covered = covered.max(segment.end_offset);
        }
        if covered < pointer.end().get()
            || segments.iter().map(|segment| segment.batch_bytes).sum::<u64>() != summary.segment_bytes
        {
            return Err(format!(
                "the segments end at {covered} and do not match {summary:?}"
            ));
        }
        keys.extend(segments.iter().map(|segment| segment.key.clone()));
        Ok((keys, segments))
    }

    fn check_manifest(&mut self) {
        match self.needed_objects() {
            Ok((keys, _)) => self.published.extend(keys),
            Err(violation) => self.violations.push(violation),
        }
    }

    /// Checks that the store has only the committed manifest's objects, `foreign`, and objects of the next commit.
    pub(super) fn check_no_leftovers(&mut self, foreign: &str) {
        let (needed, sequence) = (self.needed_objects().unwrap().0, self.pointer().sequence());
        let is_leftover = |key: &&String| {
            !needed.contains(key)
                && *key != foreign
                && ObjectName::parse(key).is_none_or(|name| name.sequence <= sequence)
        };
        assert_eq!(
            self.objects.keys().filter(is_leftover).collect::<Vec<_>>(),
            Vec::<&String>::new(),
            "at {}: {:?}",
            self.now(),
            self.pointer()
        );
    }
}
