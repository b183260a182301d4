//! One cluster: its metadata, its logs and its group coordinator. Every topic has one partition.

use std::collections::BTreeMap;

use controller::decisions::{self, DecisionContext, DiskUsage, MirrorDecisionInputs, ReplicaLimits};
use kafka_client::{ClusterMetadata, PartitionMetadata, TopicMetadata};
use metadata::configs::NodeDefaults;
use metadata::mirrors::WriteAccess;
use metadata::{BrokerRegistration, ClusterImage, ConfigResource, PartitionRegistration, records};
use mirror::link::copy::CopyProgress;
use protocol::features::{METADATA_VERSION, NEWEST_METADATA_VERSION};
use protocol::grpc::v1::{
    AlterMirrorRequest, DeleteTopicsRequest, FeatureRecord, MetadataRecord, MirrorChange, TopicRef,
    metadata_record::Record, mirror_change::Change,
};
use protocol::{
    BrokerEpoch, BrokerId, ClusterId, DirectoryId, IncarnationId, LeaderEpoch, PartitionEpoch,
    PartitionIndex, TopicId, TopicPartition,
};
use uuid::Uuid;

use crate::groups::Groups;

pub(crate) const LINK: &str = "dr";
pub(crate) const TOMBSTONE_RETENTION: &str = "delete.retention.ms";

/// One offset of a log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogEntry {
    /// The time of the write, which no other record has.
    pub(crate) id: i64,
    /// In `_schemas`, the schema id.
    pub(crate) key: i32,
    pub(crate) is_tombstone: bool,
    pub(crate) is_compacted_away: bool,
}

pub(crate) struct Site {
    pub(crate) id: ClusterId,
    pub(crate) image: ClusterImage,
    pub(crate) logs: BTreeMap<&'static str, Vec<LogEntry>>,
    pub(crate) groups: Groups,
    /// The memory of the mirror partitions' leaders. A partition without an entry has not fetched yet.
    pub(crate) progress: BTreeMap<&'static str, CopyProgress>,
}

impl Site {
    pub(crate) fn new(name: &str, topics: &[&str]) -> Self {
        let mut site = Self {
            id: ClusterId::new(name).unwrap(),
            image: ClusterImage::default(),
            logs: BTreeMap::new(),
            groups: Groups::new(),
            progress: BTreeMap::new(),
        };
        let (id, directory) = (BrokerId(1), DirectoryId::random());
        let level = FeatureRecord {
            name: METADATA_VERSION.to_owned(),
            level: NEWEST_METADATA_VERSION.into(),
        };
        let broker = BrokerRegistration {
            id,
            epoch: BrokerEpoch(1),
            incarnation: IncarnationId(Uuid::from_u128(1)),
            endpoints: Vec::new(),
            internal_address: "localhost:1".to_owned(),
            rack: None,
            log_dirs: vec![directory],
            fenced: true,
            in_controlled_shutdown: false,
            version: String::new(),
        };
        site.commit(&[
            records::record(Record::Feature(level)),
            records::register_broker_record(&broker),
        ]);
        let unfenced = site
            .decide(|view| decisions::unfence(view, id, broker.epoch))
            .unwrap();
        site.commit(&unfenced.records);
        let partition = PartitionRegistration {
            replicas: vec![id],
            directories: vec![directory],
            isr: vec![id],
            elr: Vec::new(),
            leader: Some(id),
            leader_epoch: LeaderEpoch::ZERO,
            partition_epoch: PartitionEpoch::ZERO,
            adding: Vec::new(),
            removing: Vec::new(),
        };
        for topic in topics {
            let tp = TopicPartition::new(TopicId::random(), PartitionIndex(0));
            site.commit(&[
                records::topic_record(tp.topic_id, &topic.parse().unwrap()),
                records::partition_record(tp, &partition),
            ]);
        }
        site
    }

    pub(crate) fn commit(&mut self, records: &[MetadataRecord]) {
        if !records.is_empty() {
            self.image = self.image.speculate(records).unwrap();
            self.logs.retain(|topic, _| self.image.topic(topic).is_some());
            self.progress.retain(|topic, _| self.image.topic(topic).is_some());
            self.groups.follow(&self.image);
        }
    }

    fn decide<T>(&self, decision: impl FnOnce(DecisionContext<'_>) -> T) -> T {
        decision(DecisionContext {
            image: &self.image,
            defaults: &NodeDefaults::default(),
            replica_limits: &ReplicaLimits::default(),
            disks: &DiskUsage::default(),
            stamp_ms: 0,
        })
    }

    /// Asks the controller for a change, and returns its reason for a rejection.
    pub(crate) fn alter(&mut self, now_ms: i64, change: Change) -> Result<(), String> {
        let request = AlterMirrorRequest {
            link: LINK.to_owned(),
            changes: vec![MirrorChange { change: Some(change) }],
            validate_only: false,
        };
        let inputs = MirrorDecisionInputs {
            now_ms,
            seed: now_ms.unsigned_abs(),
            fresh_id: TopicId::random,
        };
        let decided = self
            .decide(|view| decisions::alter_mirror(view, &request, inputs))
            .unwrap();
        self.commit(&decided.records);
        decided
            .reply
            .into_iter()
            .find(|result| result.code != 0)
            .map_or(Ok(()), |error| Err(error.message))
    }

    pub(crate) fn delete_topic(&mut self, topic: &str) {
        let topics = vec![TopicRef {
            name: topic.to_owned(),
            ..TopicRef::default()
        }];
        let decided = self.decide(|view| {
            decisions::delete_topics(
                view,
                &DeleteTopicsRequest {
                    topics,
                    timeout_ms: 0,
                },
            )
        });
        self.commit(&decided.records);
    }

    pub(crate) fn configure(&mut self, topic: &str, key: &str, value: &str) {
        self.commit(&[records::config_record(
            &ConfigResource::Topic(topic.parse().unwrap()),
            key,
            Some(value),
        )]);
    }

    pub(crate) fn setting(&self, topic: &str, key: &str) -> Option<&str> {
        self.image
            .config(&ConfigResource::Topic(topic.parse().unwrap()), key)
    }

    pub(crate) fn tombstone_retention_ms(&self, topic: &str) -> i64 {
        self.setting(topic, TOMBSTONE_RETENTION)
            .map_or(i64::MAX, |value| value.parse().unwrap())
    }

    pub(crate) fn partition(&self, topic: &str) -> Option<TopicPartition> {
        Some(TopicPartition::new(
            self.image.topic(topic)?.id,
            PartitionIndex(0),
        ))
    }

    pub(crate) fn epoch(&self, tp: TopicPartition) -> i32 {
        self.image.partition(tp).unwrap().leader_epoch.get()
    }

    pub(crate) fn access(&self, topic: &str) -> Option<WriteAccess> {
        Some(self.image.mirrors.write_access(self.partition(topic)?))
    }

    pub(crate) fn log(&self, topic: &str) -> &[LogEntry] {
        self.logs.get(topic).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn end(&self, topic: &str) -> i64 {
        self.log(topic).len() as i64
    }

    /// What a Metadata request returns.
    pub(crate) fn metadata(&self) -> ClusterMetadata {
        let topics = self.image.topics.values().map(|topic| {
            let partitions = topic.partitions.values().map(|partition| PartitionMetadata {
                leader: partition.leader,
                leader_epoch: Some(partition.leader_epoch),
                replicas: partition.replicas.clone(),
                isr: partition.isr.clone(),
            });
            (
                topic.name.clone(),
                Ok(TopicMetadata {
                    id: topic.id,
                    is_internal: false,
                    partitions: partitions.collect(),
                }),
            )
        });
        ClusterMetadata {
            cluster_id: self.id.clone(),
            brokers: BTreeMap::new(),
            topics: topics.collect(),
        }
    }
}
