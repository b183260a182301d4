//! The backups in the object store, from which topics and clusters are restored.
//!
//! ```text
//! LINEAGE/backup/cluster/OFFSET.backup            topics, ACLs and quotas as of a metadata offset
//! LINEAGE/backup/groups/PARTITION/EPOCH.backup    the committed offsets in one partition of __consumer_offsets
//! ```
//! The highest number is the newest backup, so a broker with old metadata cannot hide a later one.

mod manifests;
mod restore;

use std::collections::BTreeSet;

use metadata::configs::{NodeDefaults, RetentionLimits, TopicTierSettings, UploadPolicy};
use metadata::{ClusterImage, ConfigResource, access};
use prost::Message;
use protocol::grpc::v1::{ClientQuotaRecord, ClusterBackup, TopicBackup};

pub(crate) use manifests::find_manifest;
pub use restore::{RestoreError, TopicRestore};

use crate::format::{self, MAX_MESSAGE_BYTES};
use crate::store::{Bucket, ListedObject, StoreError};

/// The number of versions of a backup that are kept, in case the newest is damaged.
const VERSIONS_KEPT: usize = 3;

/// The directory of all of a cluster's objects.
pub(crate) fn cluster_directory(image: &ClusterImage) -> String {
    image
        .lineage
        .map(|lineage| lineage.id)
        .unwrap_or_default()
        .to_string()
}

pub(crate) fn metadata_directory(cluster: &str) -> String {
    format!("{cluster}/backup/cluster")
}

pub(crate) fn groups_directory(cluster: &str) -> String {
    format!("{cluster}/backup/groups")
}

fn version_key(directory: &str, version: u64) -> String {
    format!("{directory}/{version:020}.backup")
}

/// The versions of a backup, newest first.
async fn versions(bucket: &dyn Bucket, directory: &str) -> Result<Vec<ListedObject>, StoreError> {
    let mut listed = bucket.list(directory, usize::MAX).await?;
    listed.retain(|object| {
        let name = object
            .key
            .rsplit('/')
            .next()
            .and_then(|name| name.strip_suffix(".backup"));
        name.and_then(|name| name.parse().ok())
            .is_some_and(|version| object.key == version_key(directory, version))
    });
    listed.sort_unstable_by(|a, b| b.key.cmp(&a.key));
    Ok(listed)
}

/// Writes or overwrites a version of a backup. With `prune`, it then deletes all but the newest versions.
pub(crate) async fn write_version(
    bucket: &dyn Bucket,
    directory: &str,
    version: u64,
    backup: bytes::Bytes,
    prune: bool,
) -> Result<(), StoreError> {
    bucket.put(&version_key(directory, version), backup).await?;
    if prune {
        let old = versions(bucket, directory).await?.into_iter().skip(VERSIONS_KEPT);
        let old: Vec<_> = old.map(|object| object.key).collect();
        if !old.is_empty() {
            bucket.delete(old).await?;
        }
    }
    Ok(())
}

/// Reads the first of `versions` that is intact. It fails if there are versions and none is.
async fn read_first<M: Message + Default>(
    bucket: &dyn Bucket,
    versions: &[ListedObject],
) -> Result<Option<M>, StoreError> {
    let mut first_error = None;
    for object in versions {
        // The object may have been overwritten by a larger one since it was listed.
        let bytes = bucket
            .get(
                &object.key,
                0..(2 * object.bytes + (1 << 20)).min(MAX_MESSAGE_BYTES),
            )
            .await;
        match bytes
            .and_then(|bytes| format::decode(&bytes).map_err(|why| StoreError::damaged(&object.key, why)))
        {
            Ok(backup) => return Ok(Some(backup)),
            Err(error) if error.concerns_object() => {
                tracing::warn!(%error, "skipping a version of a backup");
                first_error.get_or_insert(error);
            }
            Err(error) => return Err(error),
        }
    }
    first_error.map_or(Ok(None), Err)
}

/// Reads the newest intact version of a backup.
pub(crate) async fn read_newest<M: Message + Default>(
    bucket: &dyn Bucket,
    directory: &str,
) -> Result<Option<M>, StoreError> {
    read_first(bucket, &versions(bucket, directory).await?).await
}

/// Builds the backup of `image`, with the time of `previous`. A deleted topic stays in it until its purge ends.
pub(crate) fn cluster_backup(
    image: &ClusterImage,
    node: &NodeDefaults,
    previous: &ClusterBackup,
) -> ClusterBackup {
    let topics = image.topic_ids.values().filter_map(|id| image.topics.get(id));
    let topics = topics.filter(|topic| !topic.name.is_internal()).map(|topic| {
        let overrides = image.configs.get(&ConfigResource::Topic(topic.name.clone()));
        let mut backup = TopicBackup {
            name: topic.name.to_string(),
            partitions: topic.partitions.len() as i32,
            replication_factor: topic
                .partitions
                .values()
                .next()
                .map_or(1, |first| first.replication_factor()) as i32,
            configs: overrides.cloned().unwrap_or_default().into_iter().collect(),
            ..TopicBackup::default()
        };
        // A restored `_schemas` may lack the newest ids, so the registry stays read-only until the operator adopts it.
        backup.configs.remove(metadata::configs::SCHEMA_REGISTRY_KEY);
        if let Some(tiered) = image.tiering.topics.get(&topic.id) {
            backup.directories = tiered.directories().map(str::to_owned).collect();
            // The defaults of the cluster that restores the topic must not delete its records.
            let TopicTierSettings {
                local,
                uploads,
                total,
                compaction,
            } = TopicTierSettings::resolve(image, &topic.name, node);
            let deletes = total != RetentionLimits::default();
            let policy = match (compaction.is_some(), deletes) {
                (true, true) => "compact,delete",
                (true, false) => "compact",
                (false, _) => "delete",
            };
            let mut pinned = vec![
                ("retention.ms", total.ms.unwrap_or(-1).to_string()),
                (
                    "retention.bytes",
                    total.bytes.map_or(-1, |bytes| bytes as i64).to_string(),
                ),
                ("cleanup.policy", policy.to_owned()),
            ];
            if let Some(compaction) = compaction {
                pinned.push(("min.compaction.lag.ms", compaction.min_lag_ms.to_string()));
                pinned.push(("delete.retention.ms", compaction.delete_retention_ms.to_string()));
            }
            for (key, value) in pinned {
                backup.configs.entry(key.to_owned()).or_insert(value);
            }
            // A changed default may conflict with the topic's own keys, and a restore would reject that. The resolution
            // keeps the most records.
            let is_disabled = uploads == UploadPolicy::Disabled;
            let ms_exceeds = total
                .ms
                .is_some_and(|total| local.ms.is_none_or(|local| local > total));
            let bytes_exceed = total
                .bytes
                .is_some_and(|total| local.bytes.is_none_or(|local| local > total));
            let lags_conflict =
                compaction.is_some_and(|lags| lags.max_lag_ms.is_some_and(|max| max < lags.min_lag_ms));
            for (key, value, conflicts) in [
                ("local.retention.ms", "-2", ms_exceeds || is_disabled),
                ("local.retention.bytes", "-2", bytes_exceed || is_disabled),
                ("max.compaction.lag.ms", "9223372036854775807", lags_conflict),
                (
                    "remote.log.copy.disable",
                    "false",
                    is_disabled && compaction.is_some(),
                ),
            ] {
                backup
                    .configs
                    .extend(conflicts.then(|| (key.to_owned(), value.to_owned())));
            }
        }
        backup
    });
    let mut seen = BTreeSet::new();
    let deleted = previous.topics.iter().filter(|topic| {
        topic
            .directories
            .first()
            .is_some_and(|own| image.tiering.purges.contains_key(own) && seen.insert(own))
    });
    let deleted = deleted.map(|topic| TopicBackup {
        deleted: true,
        ..topic.clone()
    });
    let quotas = image.client_quotas.iter().flat_map(|(entity, values)| {
        values.iter().map(|(key, &value)| ClientQuotaRecord {
            entity: Some(access::entity_to_wire(entity)),
            key: key.as_str().to_owned(),
            value: Some(value),
        })
    });
    ClusterBackup {
        cluster_id: image
            .cluster_id
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
        written_ms: previous.written_ms,
        next_producer_id: image.next_producer_id.get(),
        topics: topics.chain(deleted).collect(),
        acls: image.acls.iter().map(|acl| access::acl_to_wire(&acl)).collect(),
        quotas: quotas.collect(),
    }
}
