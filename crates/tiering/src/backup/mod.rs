//! The backups in the object store, from which topics and clusters are restored.
//!
//! ```text
//! LINEAGE/backup/cluster/OFFSET.backup            topics, ACLs, quotas and settings as of a metadata offset
//! LINEAGE/backup/groups/PARTITION/EPOCH.backup    the committed offsets in one partition of __consumer_offsets
//! LINEAGE/backup/schemas/TOPIC/POSITION.backup    the records of _schemas
//! LINEAGE/backup/cuts/TIME.backup                 a moment at which no transaction was half committed
//! ```
//! The highest number is the newest backup, so a broker with old metadata cannot hide a later one.

mod branches;
mod cluster;
mod complete_cuts;
mod cut;
mod cut_store;
mod manifests;
mod partition;
mod rebuild;
mod restore;
mod schemas;
mod settings;
mod succession;
mod verify;

use std::sync::Arc;

use metadata::ClusterImage;
use metadata::configs::SCHEMAS_TOPIC;
use parking_lot::Mutex;
use prost::Message;
use protocol::grpc::v1::ClusterBackup;
use protocol::{CONSUMER_OFFSETS, PartitionIndex, TopicPartition};

pub(crate) use cluster::{back_up_metadata, cluster_backup};
pub use cut::{assemble_cut, covered_topics};
pub(crate) use cut_store::compaction_limit;
pub(crate) use manifests::{find_manifest, find_successor, missing_objects};
pub use restore::TopicRestore;
pub use settings::topic_differences;

use crate::context::{CommitError, RemoteStore, TaskError, TierContext};
use crate::format::{self, MAX_MESSAGE_BYTES, ObjectName};
use crate::ownership::delete_owned;
use crate::store::{Bucket, ListedObject, StoreError, read_listed};

/// The number of partitions whose manifests are searched for at a time.
pub(crate) const CONCURRENCY: usize = 64;
/// The number of versions of a backup that are kept, in case the newest is damaged.
const VERSIONS_KEPT: usize = 3;

/// Why an operation on the backups failed. Repeating it is safe.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The controller did not confirm a change.
    #[error(transparent)]
    Commit(#[from] CommitError),
    /// The request does not fit the backup or the cluster, or the broker has no store.
    #[error("{0}")]
    Invalid(String),
}

impl From<TaskError> for RestoreError {
    fn from(error: TaskError) -> Self {
        match error {
            TaskError::Store(error) => Self::Store(error),
            TaskError::Commit(error) => Self::Commit(error),
            other => Self::Invalid(other.to_string()),
        }
    }
}

/// The operations on the backups in a broker's store.
#[derive(Clone, Copy)]
pub struct Backups<'a>(pub(crate) &'a TierContext);

impl std::fmt::Debug for Backups<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Backups").finish_non_exhaustive()
    }
}

impl<'a> Backups<'a> {
    pub(crate) fn bucket(self) -> Result<&'a dyn Bucket, RestoreError> {
        Ok(&*self.0.configured_store()?.bucket)
    }

    /// Returns the store, unless this cluster's backup in it may be another copy's. After a recovery, clients return long before the
    /// cluster may write to the store.
    fn own_store(self, image: &ClusterImage) -> Result<&'a RemoteStore, TaskError> {
        let owner = image.tiering.state.owner.as_ref();
        if owner.is_some_and(|owner| owner.recovery != image.last_recovery_start())
            && !image.is_behind_store()
        {
            self.0.identified_store(image)
        } else {
            self.0.verified_store(image)
        }
    }

    /// Whether the cluster keeps a backup, and this broker may write to it now.
    pub fn is_writable(self) -> bool {
        let image = self.0.controller.image();
        is_backed_up(&image) && self.0.verified_store(&image).is_ok()
    }
}

/// What a broker remembers about the backups. Losing it costs only requests.
#[derive(Debug, Default)]
pub(crate) struct BackupState {
    stored: tokio::sync::Mutex<cluster::StoredBackup>,
    /// A restore asks for the same backup once for each topic.
    last_read: Mutex<Option<(ListedObject, Arc<ClusterBackup>)>>,
    cuts: cut_store::CutState,
    /// The last backup of the schemas that this broker wrote or found.
    schemas_key: Mutex<String>,
    /// When the backup of the schemas was last found intact.
    schemas_checked: Mutex<Option<tokio::time::Instant>>,
}

/// Whether the cluster has or has had tiered topics.
fn is_backed_up(image: &ClusterImage) -> bool {
    let tiering = &image.tiering;
    !tiering.topics.is_empty() || !tiering.purges.is_empty() || tiering.state.owner.is_some()
}

/// Whether there are segments, pages or manifests below `directory`.
async fn has_objects(bucket: &dyn Bucket, directory: &str) -> Result<bool, StoreError> {
    const SAMPLE: usize = 100;
    let listed = bucket.list(directory, SAMPLE).await?;
    Ok(listed.len() == SAMPLE
        || listed
            .iter()
            .any(|object| ObjectName::parse(&object.key).is_some()))
}

/// The directory of all of a cluster's objects.
pub(crate) fn cluster_directory(image: &ClusterImage) -> String {
    image.lineage.map_or_default(|lineage| lineage.id).to_string()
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

/// The number in the name of a backup's version, or 0.
fn version_of(object: &ListedObject) -> u64 {
    let name = object
        .key
        .rsplit('/')
        .next()
        .and_then(|name| name.strip_suffix(".backup"));
    name.and_then(|name| name.parse().ok()).unwrap_or(0)
}

/// The versions of a backup, newest first.
async fn versions(bucket: &dyn Bucket, directory: &str) -> Result<Vec<ListedObject>, StoreError> {
    let mut listed = bucket.list(directory, usize::MAX).await?;
    listed.retain(|object| object.key == version_key(directory, version_of(object)));
    listed.sort_unstable_by(|a, b| b.key.cmp(&a.key));
    Ok(listed)
}

/// Writes or overwrites a version of a backup. With `prune`, it then deletes all but the newest versions.
pub(crate) async fn write_version(
    tier: &TierContext,
    directory: &str,
    version: u64,
    backup: bytes::Bytes,
    prune: bool,
) -> Result<(), TaskError> {
    let image = tier.controller.image();
    let bucket = &*tier.verified_store(&image)?.bucket;
    bucket.put(&version_key(directory, version), backup).await?;
    if prune {
        let old = versions(bucket, directory).await?.into_iter().skip(VERSIONS_KEPT);
        let old: Vec<_> = old.map(|object| object.key).collect();
        prune_versions(tier, old).await?;
    }
    Ok(())
}

/// Deletes old versions, unless the ownership is in doubt: they may be the only ones that the real owner has written.
async fn prune_versions(tier: &TierContext, keys: Vec<String>) -> Result<(), TaskError> {
    match delete_owned(tier, keys).await {
        Err(TaskError::OwnershipInDoubt) => Ok(()),
        deleted => deleted,
    }
}

/// Reads the first of `versions` that is intact, and adds the errors of the earlier ones to `skipped`. It fails if there
/// are versions and none is intact.
async fn read_first<M: Message + Default>(
    bucket: &dyn Bucket,
    versions: &[ListedObject],
    skipped: &mut Vec<String>,
) -> Result<Option<M>, StoreError> {
    let mut first_error = None;
    for object in versions {
        // The object may have been overwritten by a larger one since it was listed.
        let max_bytes = (2 * object.bytes + (1 << 20)).min(MAX_MESSAGE_BYTES);
        let bytes = read_listed(bucket, object, max_bytes).await;
        match bytes
            .and_then(|bytes| format::decode(&bytes).map_err(|why| StoreError::damaged(&object.key, why)))
        {
            Ok(backup) => return Ok(Some(backup)),
            Err(error) if error.concerns_object() => {
                tracing::warn!(%error, "skipping a version of a backup");
                skipped.push(error.to_string());
                first_error.get_or_insert(error);
            }
            Err(error) => return Err(error),
        }
    }
    first_error.map_or(Ok(None), Err)
}

/// The leader epoch of the newest backup of each partition of `__consumer_offsets` and `_schemas`.
pub(crate) async fn backed_up_epochs(
    bucket: &dyn Bucket,
    image: &ClusterImage,
) -> Result<Vec<(TopicPartition, i32)>, StoreError> {
    let (cluster, mut places, mut epochs) = (cluster_directory(image), Vec::new(), Vec::new());
    if let Some(topic) = image.topic(CONSUMER_OFFSETS) {
        for &index in topic.partitions.keys() {
            places.push((
                TopicPartition::new(topic.id, index),
                format!("{}/{index}", groups_directory(&cluster)),
                0,
            ));
        }
    }
    if let Some(topic) = image.topic(SCHEMAS_TOPIC) {
        let directory = schemas::schemas_directory(&cluster, topic.id);
        places.push((
            TopicPartition::new(topic.id, PartitionIndex(0)),
            directory,
            schemas::OFFSET_BITS,
        ));
    }
    for (tp, directory, shift) in places {
        let listed = versions(bucket, &directory).await?;
        epochs.extend(
            listed
                .first()
                .map(|newest| (tp, (version_of(newest) >> shift) as i32)),
        );
    }
    Ok(epochs)
}

/// Reads the newest intact version of a backup.
pub(crate) async fn read_newest<M: Message + Default>(
    bucket: &dyn Bucket,
    directory: &str,
) -> Result<Option<M>, StoreError> {
    read_first(bucket, &versions(bucket, directory).await?, &mut Vec::new()).await
}
