//! Reads backups, and prepares the changes that restore them. Nothing here writes to the store.

use std::collections::HashMap;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt};
use metadata::tiering::{TieredTopic, is_inside};
use protocol::grpc::v1::{
    ClusterBackup, ConfigEntry, GroupBackup, GroupOffsetsBackup, ManifestSummary, NewTopic,
    RestoreTieredTopic, RestoreTopicRequest, RestoreTopicResponse, TierBackup, TierBackupTopic,
};
use protocol::{LeaderEpoch, LineageId, PartitionIndex};

use super::manifests::FoundManifest;
use super::{
    cluster_directory, find_manifest, groups_directory, metadata_directory, read_first, read_newest, versions,
};
use crate::TieredStorage;
use crate::format::partition_directory;
use crate::store::{Bucket, StoreError};

/// The number of partitions whose manifests are searched for at a time.
const CONCURRENCY: usize = 64;
/// The maximum number of warnings about one topic.
const MAX_WARNINGS: usize = 20;
/// The maximum number of partitions of a restored topic, which is that of one request to create topics.
const MAX_PARTITIONS: i32 = 10_000;

/// Why a backup cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The request names something that does not exist, or the broker has no store.
    #[error("{0}")]
    Invalid(String),
}

/// The change that restores one topic, and the response once it is made.
#[derive(Clone, Debug)]
pub struct TopicRestore {
    /// The change. Without directories, the topic is not tiered and is created empty.
    pub change: RestoreTieredTopic,
    /// The response.
    pub response: RestoreTopicResponse,
}

/// Searches a topic's directories, newest first. A restored partition has no manifest in its own until it has a leader.
async fn newest_manifest(
    bucket: &dyn Bucket,
    directories: &[String],
    partition: PartitionIndex,
) -> Result<Option<FoundManifest>, StoreError> {
    for directory in directories {
        if let Some(found) = find_manifest(bucket, &partition_directory(directory, partition)).await? {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// Whether `directory` has the form `LINEAGE/TOPIC`. A purge deletes everything that it recognises below it.
fn is_topic_directory(directory: &str) -> bool {
    let parts = directory
        .split_once('/')
        .and_then(|(cluster, topic)| Some((cluster, topic.split_once('.')?)));
    parts.is_some_and(|(cluster, (topic, generation))| {
        cluster.parse::<LineageId>().is_ok()
            && topic.parse::<LineageId>().is_ok()
            && generation.parse::<u64>().is_ok()
    })
}

impl TieredStorage {
    fn bucket(&self) -> Result<&dyn Bucket, RestoreError> {
        let store = self
            .context
            .configured_store()
            .map_err(|error| RestoreError::Invalid(error.to_string()))?;
        Ok(&*store.bucket)
    }

    /// Lists the clusters that have a backup in the store, most recently changed first.
    pub async fn list_backups(&self) -> Result<Vec<TierBackup>, RestoreError> {
        let (bucket, own) = (
            self.bucket()?,
            cluster_directory(&self.context.controller.image()),
        );
        let mut backups = Vec::new();
        for source in bucket.list_directories("").await? {
            if source.parse::<LineageId>().is_err() {
                continue;
            }
            let (backup, error) =
                match read_newest::<ClusterBackup>(bucket, &metadata_directory(&source)).await {
                    Ok(Some(backup)) => (backup, String::new()),
                    Ok(None) => continue,
                    Err(error) if error.concerns_object() => (ClusterBackup::default(), error.to_string()),
                    Err(error) => return Err(error.into()),
                };
            let topics = backup.topics.into_iter().map(|topic| TierBackupTopic {
                name: topic.name,
                partitions: topic.partitions,
                tiered: !topic.directories.is_empty(),
                deleted: topic.deleted,
            });
            backups.push(TierBackup {
                is_this_cluster: source == own,
                source,
                cluster_id: backup.cluster_id,
                written_ms: backup.written_ms,
                topics: topics.collect(),
                error,
            });
        }
        backups.sort_by_key(|backup| std::cmp::Reverse(backup.written_ms));
        Ok(backups)
    }

    /// Reads the newest backup of the cluster whose directory is `source`.
    pub async fn cluster_backup(&self, source: &str) -> Result<Arc<ClusterBackup>, RestoreError> {
        let unknown = || {
            RestoreError::Invalid(format!(
                "the store has no backup {source:.64}; `ottla tier backups` lists them"
            ))
        };
        let (bucket, source) = (
            self.bucket()?,
            source.parse::<LineageId>().map_err(|_| unknown())?,
        );
        let versions = versions(bucket, &metadata_directory(&source.to_string())).await?;
        let newest = versions.first().ok_or_else(unknown)?;
        // A restore asks once for each topic.
        if let Some((_, backup)) = self
            .last_read_backup
            .lock()
            .as_ref()
            .filter(|(read, _)| read == newest)
        {
            return Ok(Arc::clone(backup));
        }
        let backup: Arc<ClusterBackup> = Arc::new(read_first(bucket, &versions).await?.ok_or_else(unknown)?);
        *self.last_read_backup.lock() = Some((newest.clone(), Arc::clone(&backup)));
        Ok(backup)
    }

    /// Reads the groups in the backup of the cluster whose directory is `source`.
    pub async fn group_backups(&self, source: &str) -> Result<Vec<GroupBackup>, RestoreError> {
        self.cluster_backup(source).await?;
        let (bucket, mut groups) = (self.bucket()?, Vec::new());
        for directory in bucket.list_directories(&groups_directory(source)).await? {
            let backup = read_newest::<GroupOffsetsBackup>(bucket, &directory).await?;
            groups.extend(backup.unwrap_or_default().groups);
        }
        Ok(groups)
    }

    /// The offset up to which a restored partition is known to have its source's records.
    async fn inherited_end(
        &self,
        topic: &TieredTopic,
        partition: PartitionIndex,
        source: &ManifestSummary,
    ) -> Result<i64, StoreError> {
        let pointer = topic.pointer(partition);
        let (Some(summary), Some(store)) = (&pointer.manifest, &self.context.store) else {
            return Ok(0);
        };
        let manifest = store.reader.manifest(summary).await?;
        // This also holds after compaction has replaced the inherited segments.
        let of_epoch = manifest.end_of_epoch(LeaderEpoch(source.end_epoch));
        let of_epoch = of_epoch.map_or((summary.end_epoch, summary.end_offset), |end| {
            (end.epoch.get(), end.end_offset.get())
        });
        if of_epoch == (source.end_epoch, source.end_offset) {
            return Ok(source.end_offset);
        }
        let segments = store
            .reader
            .segments_after(&manifest, pointer.log_start, usize::MAX)
            .await?;
        let last = segments
            .iter()
            .rfind(|segment| !is_inside(&segment.key, &topic.directory));
        Ok(last.map_or_else(|| pointer.log_start.get(), |last| last.end_offset))
    }

    /// Finds each partition's newest manifest, and builds the change that restores the topic.
    pub async fn prepare_restore(&self, request: &RestoreTopicRequest) -> Result<TopicRestore, RestoreError> {
        let (bucket, backup) = (self.bucket()?, self.cluster_backup(&request.source).await?);
        let name = &request.topic;
        // Current topics come first, and then the most recently deleted ones.
        let topic = backup
            .topics
            .iter()
            .find(|topic| topic.name == *name && (topic.deleted || !request.deleted));
        let topic = topic.ok_or_else(|| {
            RestoreError::Invalid(format!(
                "the backup has no topic {name:?}; `ottla tier backups --topics` lists them"
            ))
        })?;
        if !topic
            .directories
            .iter()
            .all(|directory| is_topic_directory(directory))
        {
            return Err(RestoreError::Invalid(format!(
                "the backup of topic {name:?} names an invalid directory"
            )));
        }
        if !(1..=MAX_PARTITIONS).contains(&topic.partitions) {
            return Err(RestoreError::Invalid(format!(
                "topic {name:?} has {} partitions, and a restore supports {MAX_PARTITIONS}",
                topic.partitions
            )));
        }
        let searches = futures::stream::iter(0..topic.partitions).map(|index| async move {
            let found = newest_manifest(bucket, &topic.directories, PartitionIndex(index)).await?;
            Ok::<_, StoreError>(found.map(|found| (found.summary, found.problems)))
        });
        let found: Vec<_> = searches.buffered(CONCURRENCY).try_collect().await?;
        let (mut manifests, mut response) = (HashMap::new(), RestoreTopicResponse::default());
        let new_name = if request.new_name.is_empty() {
            name
        } else {
            &request.new_name
        };
        let image = self.context.controller.image();
        let existing = image
            .topic_ids
            .get(new_name.as_str())
            .and_then(|id| image.tiering.topics.get(id));
        for (index, found) in (0..).zip(found) {
            let Some((summary, problems)) = found else {
                response.end_offsets.push(0);
                continue;
            };
            let end = summary.end_offset.max(summary.log_start_offset);
            response.end_offsets.push(match existing {
                // The source may have grown since the first restore.
                Some(existing) => end.min(
                    self.inherited_end(existing, PartitionIndex(index), &summary)
                        .await?,
                ),
                None => end,
            });
            response.remote_bytes = response.remote_bytes.saturating_add(summary.segment_bytes);
            let room = MAX_WARNINGS - response.warnings.len();
            response.warnings.extend(
                problems
                    .iter()
                    .take(room)
                    .map(|problem| format!("partition {index}: {problem}")),
            );
            manifests.insert(index, summary);
        }
        // Throttles name the source's brokers.
        let configs = topic
            .configs
            .iter()
            .filter(|(key, _)| !key.ends_with(".throttled.replicas"));
        let configs = configs.map(|(key, value)| ConfigEntry {
            key: key.clone(),
            value: Some(value.clone()),
        });
        let new_topic = NewTopic {
            name: new_name.clone(),
            partitions: topic.partitions,
            replication_factor: match request.replication_factor {
                0 => topic.replication_factor,
                factor => factor,
            },
            assignments: Vec::new(),
            configs: configs.collect(),
        };
        let change = RestoreTieredTopic {
            topic: Some(new_topic),
            directories: topic.directories.clone(),
            manifests,
            next_producer_id: backup.next_producer_id,
        };
        Ok(TopicRestore { change, response })
    }
}
