//! Encodes a cluster image as a header and the entries that rebuild it, for snapshot files and streams.

use prost::Message;
use protocol::{
    ClaimId, ClusterId, LeaderEpoch, Offset, TopicPartition,
    grpc::v1::{
        BeginTransactionRecord, ClusterRecord, FeatureRecord, MetadataEntry, MetadataRecord,
        ProducerIdsRecord, SnapshotChunk, SnapshotHeader, metadata_record::Record,
    },
};

use crate::{
    ApplyError, AssignmentOrigin, ClusterImage, DeletedTopics, access,
    claim_history::ControllerLeadershipHistory,
    image_apply::{self, LogEntryOrSnapshot, RecordDecodeError},
    records,
};

/// The version of [`SnapshotHeader`] that this binary writes, and the newest it reads.
pub const SNAPSHOT_FORMAT_VERSION: u32 = 1;

/// The size in bytes at which a snapshot starts a new entry (a batch of metadata records). It is far below gRPC's
/// message limit of 4 MiB, and far above the size of a single record.
const ENTRY_BYTES: usize = 128 * 1024;

/// Why a snapshot could not be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// Written by a newer version.
    #[error("metadata snapshot has format version {found}; this binary reads up to {supported}")]
    FormatVersion {
        /// The snapshot's version.
        found: u32,
        /// The newest version that is understood.
        supported: u32,
    },
    /// The header contains a malformed id.
    #[error("metadata snapshot is damaged: {0}")]
    Damaged(String),
    /// One of its entries cannot be applied.
    #[error(transparent)]
    Apply(#[from] ApplyError),
}

/// The header and the entries (each well below 1 MiB) that rebuild `image`. The entries are encoded lazily.
///
/// A metadata transaction that is open in the image stays open in the rebuilt one: its records come
/// last, after a begin marker.
pub fn snapshot_entries(
    image: &ClusterImage,
) -> (SnapshotHeader, impl Iterator<Item = MetadataEntry> + use<>) {
    let header = SnapshotHeader {
        format_version: SNAPSHOT_FORMAT_VERSION,
        last_offset: image.offset.map_or(-1, Offset::get),
        last_epoch: image.epoch.get(),
        claim_id: image.claim.to_vec().into(),
        claim_sequence: image.claim_sequence,
        claim_changes: image.claim_history.encode(),
        deleted_topics: image.deleted_topics.encode().into(),
        recoveries: image.recoveries.iter().map(Into::into).collect(),
    };
    let entries = SnapshotEntryIterator {
        claim: image.claim,
        records: image_records(image.clone()).peekable(),
    };
    (header, entries)
}

/// The image as a lazily generated stream of chunks.
pub fn snapshot_chunks(image: &ClusterImage) -> impl Iterator<Item = SnapshotChunk> + use<> {
    let (header, entries) = snapshot_entries(image);
    let first = SnapshotChunk {
        header: Some(header),
        ..SnapshotChunk::default()
    };
    let entries = entries.map(|entry| SnapshotChunk {
        entry: Some(entry),
        ..SnapshotChunk::default()
    });
    let last = SnapshotChunk {
        last: true,
        ..SnapshotChunk::default()
    };
    [first].into_iter().chain(entries).chain([last])
}

/// Splits a sequence of records into entries.
struct SnapshotEntryIterator<I: Iterator> {
    claim: ClaimId,
    records: std::iter::Peekable<I>,
}

impl<I: Iterator<Item = MetadataRecord>> Iterator for SnapshotEntryIterator<I> {
    type Item = MetadataEntry;

    fn next(&mut self) -> Option<MetadataEntry> {
        self.records.peek()?;
        let mut chunk = Vec::new();
        let mut bytes = 0;
        while bytes < ENTRY_BYTES {
            let Some(record) = self.records.next() else { break };
            bytes += record.encoded_len();
            chunk.push(record);
        }
        Some(records::entry(self.claim, chunk))
    }
}

/// The records that rebuild the image, in dependency order.
fn image_records(image: ClusterImage) -> impl Iterator<Item = MetadataRecord> {
    let lineage = image.lineage;
    let mirrors = crate::mirrors::snapshot_records(&image);
    let tiering = crate::tiering::snapshot_records(&image.tiering);
    let restorable = image.undelete.snapshot_records();
    let cluster = image.cluster_id.as_ref().map(ClusterId::to_string);
    let cluster = cluster.map(|cluster_id| {
        records::record(Record::Cluster(ClusterRecord {
            cluster_id,
            lineage_id: lineage
                .map_or_else(Vec::new, |lineage| lineage.id.to_vec())
                .into(),
            lineage_since: lineage.map_or(0, |lineage| lineage.since.get()),
            rest_proxy_by_default: image.rest_proxy_by_default,
        }))
    });
    let producer_ids = (image.next_producer_id.get() != 0).then(|| {
        records::record(Record::ProducerIds(ProducerIdsRecord {
            broker_id: -1,
            broker_epoch: -1,
            next_producer_id: image.next_producer_id.get(),
        }))
    });
    let features = image.features.into_iter().map(|(name, level)| {
        records::record(Record::Feature(FeatureRecord {
            name,
            level: level.into(),
        }))
    });
    let brokers = image
        .brokers
        .into_iter()
        .flat_map(|(_, broker)| records::broker_records(&broker));
    let (origins, resets) = (image.assignment_origins, image.log_resets);
    let elections = image.elections;
    let topics = image.topics.into_iter().flat_map(move |(id, topic)| {
        let (origins, resets) = (origins.clone(), resets.clone());
        let elections = elections.clone();
        let created = std::iter::once(records::topic_record(id, &topic.name));
        let partitions = topic
            .partitions
            .clone()
            .into_iter()
            .map(move |(index, partition)| {
                let tp = TopicPartition::new(id, index);
                let mut made = records::partition_record(tp, &partition);
                if let Some(Record::Partition(record)) = &mut made.record {
                    record.origin = origins.get(&tp).map(AssignmentOrigin::to_record);
                    record.log_reset_epoch = resets.get(&tp).map(|epoch| epoch.get());
                    record.election = elections.get(&tp).map(|state| state.to_record());
                }
                made
            });
        created.chain(partitions)
    });
    let configs = image.configs.into_iter().flat_map(|(resource, keys)| {
        keys.into_iter()
            .map(move |(key, value)| records::config_record(&resource, &key, Some(&value)))
    });
    let access = access::access_records(&image.acls, image.scram_credentials, image.client_quotas);
    let tokens = image
        .delegation_tokens
        .into_iter()
        .map(|(_, token)| token.record());
    let pending = image.pending.into_iter().flat_map(|pending| {
        let begin = Record::BeginTransaction(BeginTransactionRecord::default());
        std::iter::once(records::record(begin)).chain(pending)
    });
    cluster
        .into_iter()
        .chain(producer_ids)
        .chain(features)
        .chain(brokers)
        .chain(access)
        .chain(restorable)
        .chain(topics)
        .chain(configs)
        .chain(tokens)
        .chain(mirrors)
        .chain(tiering)
        .chain(pending)
}

/// Rebuilds an image from a snapshot, entry by entry.
#[derive(Debug)]
pub struct SnapshotReader {
    image: ClusterImage,
    last_offset: Option<Offset>,
}

impl SnapshotReader {
    /// Starts reading a snapshot from its header.
    pub fn new(header: &SnapshotHeader) -> Result<Self, SnapshotError> {
        if header.format_version > SNAPSHOT_FORMAT_VERSION {
            return Err(SnapshotError::FormatVersion {
                found: header.format_version,
                supported: SNAPSHOT_FORMAT_VERSION,
            });
        }
        if header.format_version == 0 {
            return Err(SnapshotError::Damaged("it has no format version".to_owned()));
        }
        let claim = ClaimId::from_slice(&header.claim_id).ok_or_else(|| {
            SnapshotError::Damaged(format!(
                "the id in the controller's leadership record has {} bytes, not 16",
                header.claim_id.len()
            ))
        })?;
        let last_offset = match header.last_offset {
            -1 => None,
            offset if offset >= 0 => Some(Offset(offset)),
            offset => return Err(SnapshotError::Damaged(format!("{offset} is not an offset"))),
        };
        let deleted_topics = DeletedTopics::decode(&header.deleted_topics)
            .ok_or_else(|| SnapshotError::Damaged("the list of deleted topics is truncated".to_owned()))?;
        let claim_history = ControllerLeadershipHistory::decode(&header.claim_changes).ok_or_else(|| {
            SnapshotError::Damaged("an earlier controller leadership record has an invalid id".to_owned())
        })?;
        Ok(Self {
            image: ClusterImage {
                claim_history,
                deleted_topics,
                recoveries: header.recoveries.iter().map(Into::into).collect(),
                epoch: LeaderEpoch(header.last_epoch),
                claim,
                claim_sequence: header.claim_sequence,
                ..ClusterImage::default()
            },
            last_offset,
        })
    }

    /// Applies the next entry.
    pub fn entry(&mut self, entry: &MetadataEntry) -> Result<(), SnapshotError> {
        image_apply::check_version(self.last_offset.unwrap_or_default(), entry)?;
        self.image
            .fold_strictly(&entry.records, LogEntryOrSnapshot::Snapshot)
            .map_err(|unreadable| match unreadable {
                RecordDecodeError::Damaged(what) => SnapshotError::Damaged(what),
                RecordDecodeError::Newer(error) => error.into(),
            })
    }

    /// Returns the image. The caller must check from the file's or stream's framing that all entries have arrived.
    pub fn finish(self) -> ClusterImage {
        ClusterImage {
            offset: self.last_offset,
            ..self.image
        }
    }
}
