//! The components that all of a broker's tiering tasks share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use futures::future::BoxFuture;
use memory_budget::Share;
use metadata::ClusterImage;
use metadata::configs::{BrokerTierSettings, NodeDefaults};
use parking_lot::Mutex;
use protocol::grpc::v1::tier_state_change::Kind;
use protocol::grpc::v1::tiering_change::Change;
use protocol::grpc::v1::{RegisterTierStore, TierStateChange};
use protocol::{ErrorCode, Offset};
use replication::TIERED_SEGMENT_BYTES;
use storage::RetentionClock;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

use crate::backup::BackupState;
use crate::leader_log::READ_BYTES;
use crate::ownership::OwnershipState;
use crate::rate::RateLimiter;
use crate::reader::RemoteReader;
use crate::scheduler::UploadRates;
use crate::store::{Bucket, PARTS_IN_MEMORY, StoreError};

/// Why the controller has not confirmed a change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommitError {
    /// The controller rejected the change. An earlier attempt at the same change may still have succeeded.
    #[error("{message}")]
    Rejected {
        /// The Kafka error code.
        code: ErrorCode,
        /// The controller's explanation.
        message: String,
    },
    /// No response arrived. The change may have been applied, or may still be.
    #[error("{0}")]
    Unknown(String),
}

/// A broker's access to the metadata and to the active controller.
pub trait TierController: Send + Sync {
    /// Returns the committed metadata that this broker's replicas use.
    fn image(&self) -> Arc<ClusterImage>;

    /// Asks the controller for a change. After a success, [`Self::image`] shows it.
    fn alter(&self, change: Change) -> BoxFuture<'static, Result<(), CommitError>>;
}

/// Why a background task did not finish. It is repeated later.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TaskError {
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The broker has no store, or its last check of the store failed.
    #[error("{0}")]
    NoStore(String),
    /// The check of the ownership reports why, if it lasts.
    #[error("deletions wait until the cluster is known to own the objects")]
    OwnershipInDoubt,
    /// It ends by itself, so it is not reported as a problem.
    #[error(
        "all brokers have new addresses or copied disks, so the cluster waits for six renewal intervals in case it is a \
         clone and its original appears in the store. Try again after that"
    )]
    AwaitsOriginal,
    #[error(
        "the local records from offset {0} on differ from those in the object store, so they are not evicted. Copy those that \
         you need with a consumer, and then delete them with `ottla topics delete-records`"
    )]
    OtherRecords(Offset),
    #[error("the controller did not confirm a change to tiered storage: {0}")]
    Commit(#[from] CommitError),
    #[error("cannot use the local log: {0}")]
    Log(String),
}

impl TaskError {
    /// Whether the controller rejected a commit because this broker no longer uploads the partition. A shutdown, an
    /// election or a topic's deletion causes that if it overtakes an upload, so it deserves no warning.
    pub(crate) fn is_leadership_change(&self) -> bool {
        matches!(
            self,
            Self::Commit(CommitError::Rejected {
                code: ErrorCode::FencedLeaderEpoch | ErrorCode::NotLeaderOrFollower,
                ..
            })
        )
    }
}

/// A series of failures of a partition's work.
#[derive(Clone, Debug)]
pub(crate) struct TaskFailure {
    pub(crate) since: Instant,
    pub(crate) retry_at: Instant,
    pub(crate) error: TaskError,
}

/// The sizes of objects and their parts. Readers do not depend on them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ObjectSizes {
    pub(crate) segment_bytes: u64,
    /// The size of a multipart upload's parts. S3 needs at least 5 MiB.
    pub(crate) part_bytes: usize,
    pub(crate) block_bytes: usize,
    /// The number of segments in a page.
    pub(crate) page_segments: usize,
}

impl Default for ObjectSizes {
    fn default() -> Self {
        Self {
            segment_bytes: TIERED_SEGMENT_BYTES.into(),
            // Two uploads must fit, so that a throttled compaction does not stop all others.
            part_bytes: ((Share::TierUploads.bytes() / 2 - READ_BYTES) / PARTS_IN_MEMORY)
                .clamp(5 << 20, 8 << 20),
            block_bytes: 2 << 20,
            page_segments: 256,
        }
    }
}

/// The configured store.
pub(crate) struct RemoteStore {
    pub(crate) bucket: Arc<dyn Bucket>,
    pub(crate) reader: RemoteReader,
    pub(crate) upload_rate: RateLimiter,
    pub(crate) measured_rates: Mutex<UploadRates>,
    /// One permit for each byte of upload buffers.
    upload_memory: Semaphore,
    /// `log.cleaner.io.max.bytes.per.second`.
    pub(crate) compaction_rate: RateLimiter,
    /// The number of compaction passes in progress.
    pub(crate) compactions: Arc<AtomicUsize>,
    /// The id whose marker the last check found in the store, or why it found none.
    pub(crate) verified_id: Mutex<Result<String, String>>,
    /// Makes the next check write to the store.
    pub(crate) has_write_failed: AtomicBool,
    pub(crate) ownership: OwnershipState,
    pub(crate) backups: BackupState,
}

impl RemoteStore {
    pub(crate) fn new(bucket: Arc<dyn Bucket>, cache_bytes: usize, runtime: Handle) -> Self {
        Self {
            reader: RemoteReader::new(Arc::clone(&bucket), cache_bytes, runtime),
            bucket,
            upload_rate: RateLimiter::unlimited(),
            measured_rates: Mutex::default(),
            upload_memory: Semaphore::new(Share::TierUploads.bytes()),
            compaction_rate: RateLimiter::unlimited(),
            compactions: Arc::default(),
            verified_id: Mutex::new(Err(STORE_UNCHECKED.to_owned())),
            has_write_failed: AtomicBool::new(false),
            ownership: OwnershipState::default(),
            backups: BackupState::default(),
        }
    }

    /// Waits for the buffers of an upload of at most `max_bytes`.
    pub(crate) async fn reserve_upload_memory(
        &self,
        sizes: ObjectSizes,
        max_bytes: u64,
    ) -> Option<SemaphorePermit<'_>> {
        let memory = (2 * max_bytes).min((PARTS_IN_MEMORY * sizes.part_bytes + READ_BYTES) as u64);
        let memory = memory.min(Share::TierUploads.bytes() as u64);
        self.upload_memory.acquire_many(memory as u32).await.ok()
    }
}

/// A broker's problem with the store during its first check. It is part of every startup, and no fault.
pub const STORE_UNCHECKED: &str = "the broker has not checked the object store yet";

pub(crate) struct TierContext {
    pub(crate) controller: Arc<dyn TierController>,
    pub(crate) clock: Arc<dyn RetentionClock>,
    pub(crate) node: NodeDefaults,
    pub(crate) store: Option<RemoteStore>,
    pub(crate) sizes: ObjectSizes,
}

impl TierContext {
    pub(crate) fn settings(&self, image: &ClusterImage) -> BrokerTierSettings {
        BrokerTierSettings::resolve(image, &self.node)
    }

    /// Returns the store for reading.
    pub(crate) fn configured_store(&self) -> Result<&RemoteStore, TaskError> {
        let why = "the broker has no object store. Set ottla.tier.url in its configuration, remove \
                   remote.log.storage.system.enable=false, and restart it";
        self.store
            .as_ref()
            .ok_or_else(|| TaskError::NoStore(why.to_owned()))
    }

    /// Changes the state that concerns the whole store.
    pub(crate) fn alter_state(&self, kind: Kind) -> BoxFuture<'static, Result<(), CommitError>> {
        self.controller
            .alter(Change::State(TierStateChange { kind: Some(kind) }))
    }

    /// Returns metadata that has every change which was committed before the call. Registering the same store changes nothing.
    pub(crate) async fn current_image(&self) -> Result<Arc<ClusterImage>, CommitError> {
        let id = self.controller.image().tiering.store.clone().unwrap_or_default();
        let change = RegisterTierStore {
            previous_id: id.clone(),
            id,
        };
        self.controller.alter(Change::RegisterStore(change)).await?;
        Ok(self.controller.image())
    }

    /// Returns the store for writing, which also requires that no other cluster owns this one's directory.
    pub(crate) fn verified_store(&self, image: &ClusterImage) -> Result<&RemoteStore, TaskError> {
        let store = self.identified_store(image)?;
        if image.is_behind_store() {
            return Err(TaskError::NoStore(
                "the quorum was recovered, and the metadata is being updated from the object store. Wait for that".to_owned(),
            ));
        }
        store.ownership.check_writing(image, || self.settings(image))?;
        Ok(store)
    }

    /// Returns the store if it is the one that `image` names.
    pub(crate) fn identified_store(&self, image: &ClusterImage) -> Result<&RemoteStore, TaskError> {
        let store = self.configured_store()?;
        match &*store.verified_id.lock() {
            Ok(id) if image.tiering.store.as_ref() == Some(id) => Ok(store),
            Ok(_) => Err(TaskError::NoStore(STORE_UNCHECKED.to_owned())),
            Err(why) => Err(TaskError::NoStore(why.clone())),
        }
    }
}

#[cfg(test)]
mod tests {
    use metadata::tiering::TierCommitError;
    use protocol::{PartitionIndex, TopicId, TopicPartition};

    use super::{CommitError, TaskError};

    #[test]
    fn only_a_rejection_of_a_former_leader_is_a_leadership_change() {
        let is_change = |error: TierCommitError| {
            let (code, message) = (error.code(), error.to_string());
            TaskError::Commit(CommitError::Rejected { code, message }).is_leadership_change()
        };
        let tp = TopicPartition::new(TopicId::random(), PartitionIndex(0));
        assert!(is_change(TierCommitError::Fenced(tp)));
        assert!(is_change(TierCommitError::NotTiered(tp)));
        assert!(!is_change(TierCommitError::Superseded(tp)));
        assert!(!TaskError::Commit(CommitError::Unknown("timed out".to_owned())).is_leadership_change());
    }
}
