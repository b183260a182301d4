//! Everything that a writer needs from its broker.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use metadata::configs::NodeDefaults;
use metadata::{ClusterImage, Topic};
use protocol::batch::BatchHeader;
use protocol::grpc::v1::tiering_change::Change;
use protocol::{ErrorCode, LeaderEpoch, Offset, TopicName, TopicPartition};
use schemas::tasks::TaskRunner;

use crate::data::SchemaLookup;
use crate::publish::ExternalCatalog;

/// An operation that can fail. The error names its remedy, and the writer retries.
pub type HostFuture<'a, T> = BoxFuture<'a, Result<T, String>>;

/// Work that takes much CPU time.
pub type Computation = Box<dyn FnOnce(&dyn TaskRunner) + Send>;

/// A batch whose checksum has been verified.
#[derive(Clone, Debug)]
pub struct ReadBatch {
    /// The parsed header.
    pub header: BatchHeader,
    /// The whole batch, or `None` for a marker or a batch of an aborted transaction.
    pub bytes: Option<Bytes>,
}

/// The result of a `read_committed` read.
#[derive(Clone, Debug)]
pub enum PartitionRead {
    /// About a MiB of batches. The first may begin before the requested offset.
    Batches(Vec<ReadBatch>),
    /// The log lacks the reader's last record. It has this leader epoch, which ends at this offset.
    Diverged(LeaderEpoch, Offset),
}

/// A broker, as a writer uses it.
pub trait TableHost: Send + Sync {
    /// The current metadata.
    fn image(&self) -> Arc<ClusterImage>;

    /// The broker's static configuration.
    fn node(&self) -> &NodeDefaults;

    /// The catalog to which the tables are published, if there is one.
    fn catalog(&self) -> Option<&dyn ExternalCatalog>;

    /// The cluster's time in milliseconds since 1970.
    fn cluster_ms(&self) -> i64;

    /// The time by which data may expire, unless the broker's clock is in doubt.
    fn expiry_ms(&self) -> Option<i64>;

    /// Asks the controller for a change. After a success, [`Self::image`] shows it. After a failure, it may still be applied.
    fn alter(&self, change: Change) -> HostFuture<'_, ()>;

    /// For each partition in order, its offsets from the log start to the last stable offset.
    fn offsets<'a>(&'a self, topic: &'a Topic) -> BoxFuture<'a, Vec<Result<Range<i64>, String>>>;

    /// The smallest timestamp of the first records at these partitions and offsets, as far as the leaders respond.
    fn oldest_timestamp<'a>(
        &'a self,
        topic: &'a TopicName,
        offsets: &'a [(i32, i64)],
    ) -> BoxFuture<'a, Option<i64>>;

    /// Reads from the partition's leader. `epoch` is the leader epoch of the record before `from`.
    fn read(
        &self,
        tp: TopicPartition,
        from: Offset,
        epoch: Option<LeaderEpoch>,
    ) -> BoxFuture<'_, Result<PartitionRead, ErrorCode>>;

    /// The schemas for a topic's values, including all that were registered before the call. With `needs_subject`, it fails
    /// while the topic's subject has no version.
    fn schemas<'a>(
        &'a self,
        topic: &'a TopicName,
        needs_subject: bool,
    ) -> HostFuture<'a, Arc<dyn SchemaLookup + Send + Sync>>;

    /// Starts work on a thread that yields to all others.
    fn compute(&self, work: Computation);

    /// The URL by which an engine reads the object or directory `key`.
    fn url(&self, key: &str) -> String;

    /// Reads an object of up to `max_bytes`. Returns `None` if the store works and lacks it.
    fn read_file<'a>(&'a self, key: &'a str, max_bytes: u64) -> HostFuture<'a, Option<Bytes>>;

    /// Lists the keys of the objects below `directory`.
    fn list_files<'a>(&'a self, directory: &'a str) -> HostFuture<'a, Vec<String>>;

    /// Writes an object durably.
    fn write_file<'a>(&'a self, key: &'a str, bytes: Bytes) -> HostFuture<'a, ()>;

    /// Deletes objects. Returns `false` if that must wait because the store's owner is in doubt.
    fn delete_files(&self, keys: Vec<String>) -> HostFuture<'_, bool>;

    /// Checks that the earlier writes have reached the cluster's store, and returns its id.
    fn confirm_store(&self) -> HostFuture<'_, String>;
}

/// Runs `work` through [`TableHost::compute`], and waits for its result.
pub(crate) async fn compute<T: Send + 'static>(
    host: &dyn TableHost,
    work: impl FnOnce(&dyn TaskRunner) -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    let (reply, result) = tokio::sync::oneshot::channel();
    // The writer may have been stopped meanwhile.
    host.compute(Box::new(move |runner| drop(reply.send(work(runner)))));
    let lost = |_| "the thread that converts records has failed; see the broker's log".to_owned();
    result.await.map_err(lost)?
}
