//! A leader's local log, as the uploader sees it.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use protocol::{LeaderEpoch, Offset};
use replication::{LeaderLogView, Partition, TierPeers, read_turn};
use storage::format::TransactionIndexEntry;
use storage::{Log, ProducerState, ReadRequest, ReaderKind, SegmentSpan, StorageError};
use tokio::runtime::Handle;

use crate::context::TaskError;

/// The number of bytes that an upload reads from the log at a time.
pub(crate) const READ_BYTES: usize = 1 << 20;

/// A leader's offsets at one moment: `start ≤ stable ≤ high_watermark ≤ end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaderPosition {
    pub(crate) epoch: LeaderEpoch,
    /// The local log's start offset.
    pub(crate) start: Offset,
    /// The last stable offset. The records below it never change, and their transactions have ended.
    pub(crate) stable: Offset,
    pub(crate) high_watermark: Offset,
    pub(crate) end: Offset,
    /// Whether a replica's disk is full.
    pub(crate) lacks_room: bool,
    /// The offset from which total retention keeps the records for a table. Uploaded records are still evicted.
    pub(crate) held_from: Offset,
}

/// The log of one leader in one leader epoch. No method returns data that another leader wrote in place of this one's.
pub(crate) trait LeaderLog: Sync {
    /// Returns the current offsets, or `None` once the replica knows that the epoch is over.
    fn position(&self) -> Option<LeaderPosition>;

    /// Returns every segment with the time from which its retention counts. The last one is the active segment.
    fn segments(&self) -> impl Future<Output = Result<Vec<(SegmentSpan, i64)>, TaskError>> + Send;

    /// The time of the last write to the segment that begins at `base`, if it is known.
    fn written_ms(&self, _base: Offset) -> impl Future<Output = Option<i64>> + Send {
        std::future::ready(None)
    }

    /// Reads the first batches that end in `range`, with verified checksums.
    fn read(&self, range: Range<Offset>) -> impl Future<Output = Result<Bytes, TaskError>> + Send;

    /// Reads the first intact batches that end after `from`, for a comparison with the store.
    fn read_intact(&self, from: Offset) -> impl Future<Output = Result<Bytes, TaskError>> + Send {
        async move {
            match self.position().filter(|position| from < position.stable) {
                Some(position) => self.read(from..position.stable).await,
                None => Ok(Bytes::new()),
            }
        }
    }

    /// Returns the aborted transactions that overlap `range`, and the producers at its end.
    fn transactions(
        &self,
        range: Range<Offset>,
    ) -> impl Future<Output = Result<(Vec<TransactionIndexEntry>, ProducerState), TaskError>> + Send;

    /// Whether remote compaction may have removed some of this log's records. It evicts only the leader's first.
    fn may_predate_compaction(&self) -> bool {
        false
    }

    /// The channel to the followers, if there are any.
    fn peers(&self) -> Option<Arc<dyn TierPeers>> {
        None
    }

    /// Deletes the local records below `offset`.
    fn evict_below(&self, offset: Offset) -> impl Future<Output = Result<(), TaskError>> + Send;
}

/// The [`LeaderLog`] of a replica.
pub(crate) struct ReplicaLog {
    pub(crate) partition: Arc<Partition>,
    /// The state in which the task began.
    pub(crate) began: LeaderLogView,
    /// The broker's main runtime. Work that takes a log's locks runs on its threads, which have normal priority.
    pub(crate) foreground: Handle,
}

pub(crate) async fn run_blocking<T: Send + 'static>(
    runtime: &Handle,
    job: impl FnOnce() -> T + Send + 'static,
) -> Result<T, TaskError> {
    runtime
        .spawn_blocking(job)
        .await
        .map_err(|error| TaskError::Log(error.to_string()))
}

fn log_error(error: StorageError) -> TaskError {
    TaskError::Log(error.to_string())
}

/// Reads the first batches that end after `from`. It passes over damaged ranges, for which the store's copy is the better one.
fn skip_damage(log: &Log, from: Offset) -> Result<Bytes, TaskError> {
    let (mut from, upper) = (from.max(log.log_start_offset()), log.log_end_offset());
    while from < upper {
        match log.read(ReadRequest {
            from,
            upper,
            max_bytes: READ_BYTES,
            min_one_batch: true,
        }) {
            Err(StorageError::Damaged { end, .. }) if end > from => from = end,
            read => return read.map(|read| read.bytes).map_err(log_error),
        }
    }
    Ok(Bytes::new())
}

/// Like [`LeaderLog::read_intact`], for a replica that does not lead yet.
pub(crate) async fn read_intact(log: Arc<Log>, from: Offset) -> Result<Bytes, TaskError> {
    run_blocking(&Handle::current(), move || skip_damage(&log, from)).await?
}

impl ReplicaLog {
    /// Runs `read` on a blocking thread, and fails if the log has been truncated since the task began.
    async fn guarded<T: Send + 'static>(
        &self,
        runtime: &Handle,
        read: impl FnOnce(&Log) -> T + Send + 'static,
    ) -> Result<T, TaskError> {
        let log = Arc::clone(&self.began.log);
        let value = run_blocking(runtime, move || read(&log)).await?;
        if self.began.log.generation() != self.began.generation {
            return Err(TaskError::Log(
                "the broker no longer leads the partition".to_owned(),
            ));
        }
        Ok(value)
    }
}

impl LeaderLog for ReplicaLog {
    fn position(&self) -> Option<LeaderPosition> {
        let now = self.partition.leader_log()?;
        let is_same = now.leader_epoch == self.began.leader_epoch && Arc::ptr_eq(&now.log, &self.began.log);
        is_same.then_some(LeaderPosition {
            epoch: now.leader_epoch,
            start: now.start,
            stable: now.stable,
            high_watermark: now.high_watermark,
            end: now.end,
            lacks_room: now.lacks_room,
            held_from: self.partition.held_for_table_from(),
        })
    }

    async fn segments(&self) -> Result<Vec<(SegmentSpan, i64)>, TaskError> {
        self.guarded(&self.foreground, Log::segment_spans)
            .await?
            .map_err(log_error)
    }

    async fn written_ms(&self, base: Offset) -> Option<i64> {
        self.guarded(&self.foreground, move |log| log.segment_written_ms(base))
            .await
            .ok()?
    }

    async fn read(&self, range: Range<Offset>) -> Result<Bytes, TaskError> {
        let request = ReadRequest {
            from: range.start,
            upper: range.end,
            max_bytes: READ_BYTES,
            min_one_batch: true,
        };
        let _turn = read_turn(self.began.log.queue_if_cold(ReaderKind::Broker, &request)).await;
        let read = self
            .guarded(&Handle::current(), move |log| log.read(request))
            .await?;
        read.map(|read| read.bytes).map_err(log_error)
    }

    async fn read_intact(&self, from: Offset) -> Result<Bytes, TaskError> {
        self.guarded(&Handle::current(), move |log| skip_damage(log, from))
            .await?
    }

    async fn transactions(
        &self,
        range: Range<Offset>,
    ) -> Result<(Vec<TransactionIndexEntry>, ProducerState), TaskError> {
        let read = move |log: &Log| {
            Ok((
                log.aborted_overlapping(range.start, range.end)?,
                log.producers_at(range.end)?,
            ))
        };
        self.guarded(&self.foreground, read).await?.map_err(log_error)
    }

    fn peers(&self) -> Option<Arc<dyn TierPeers>> {
        self.partition.tier_peers()
    }

    async fn evict_below(&self, offset: Offset) -> Result<(), TaskError> {
        let partition = Arc::clone(&self.partition);
        run_blocking(&self.foreground, move || partition.evict_below(offset))
            .await?
            .map_err(log_error)
    }
}
