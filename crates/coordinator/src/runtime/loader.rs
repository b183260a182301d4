//! Loads a shard by replaying a partition of an internal topic.

use std::sync::Arc;
use std::time::Duration;

use protocol::batch::{BatchError, BatchHeader, BatchIterator, EndMarker, HEADER_LEN};
use protocol::records::{
    DecompressionLimits, RecordIterator, RecordIteratorError, RequiredOffsetDeltaOrder, open,
};
use protocol::{LeaderEpoch, Offset};
use replication::{ClientReadRequest, FetchIsolation, Partition, PartitionReadError};
use tokio::sync::Notify;

use super::clock::PausableClock;
use super::shard::{CoordinatorShard, LogRecord};

/// The number of bytes per read. A larger batch is read whole. All shards of a broker may load at the same time.
const READ_BYTES: usize = 256 << 10;
/// How long to wait for the existing log to be committed before the load fails.
const COMMIT_WAIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The delay before a range that is being repaired is read again.
const READ_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The delay before a range without an intact copy is read again.
const SKIP_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Why a coordinator failed to load its state from a partition of `__consumer_offsets` or `__transaction_state`.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    /// This broker no longer leads the partition in this epoch.
    #[error("this broker is no longer the partition's leader")]
    Lost,
    /// The log cannot be read now.
    #[error("the log cannot be read: {0}")]
    Read(#[from] PartitionReadError),
    /// Records from earlier leaders were not committed in time.
    #[error(
        "timed out waiting for the high watermark ({high_watermark}) to reach the log end offset ({end})"
    )]
    Uncommitted {
        /// The log end offset.
        end: Offset,
        /// The high watermark.
        high_watermark: Offset,
    },
    /// The data passed its checksums but cannot be split into batches.
    #[error("cannot parse the batches from offset {after} on: {error}")]
    Batches {
        /// The offset up to which the log was replayed.
        after: Offset,
        /// The cause.
        error: BatchError,
    },
    /// The replay panicked.
    #[error("replaying the log failed: {0}")]
    Panicked(#[from] tokio::task::JoinError),
}

/// A coordinator's state for one partition of its internal topic, freshly replayed from the log, with statistics about
/// the load.
pub(super) struct LoadedShard<S> {
    pub(super) shard: S,
    /// The offset after the last record; everything below is committed.
    pub(super) end: Offset,
    /// The number of replayed records.
    pub(super) records: u64,
    /// The number of unreadable records and batches that were logged and skipped.
    pub(super) skipped: u64,
}

/// Waits until the current log is committed, and then replays it. Records that an earlier leader appended but did not
/// commit have then either been committed by this leader or been truncated.
///
/// The load waits for the repair of a damaged range. Without an intact copy it waits for an operator to skip the range,
/// because older offsets and transaction states would return. If the cluster cannot skip ranges yet, it passes over it.
pub(super) async fn load<S: CoordinatorShard>(
    partition: &Arc<Partition>,
    epoch: LeaderEpoch,
    moved: &Notify,
    context: &S::Context,
    clock: &PausableClock,
) -> Result<LoadedShard<S>, LoadError> {
    let settled = committed_end(partition, epoch, moved);
    let end = match tokio::time::timeout(COMMIT_WAIT_TIMEOUT, settled).await {
        Ok(settled) => settled?,
        Err(_) => return Err(uncommitted_error(partition)),
    };
    let mut loaded = LoadedShard {
        shard: S::new(context),
        end,
        records: 0,
        skipped: 0,
    };
    let mut from = partition.offsets().log_start;
    while from < end {
        let read = ClientReadRequest {
            from,
            max_bytes: READ_BYTES,
            min_one_batch: true,
            isolation: FetchIsolation::ReadUncommitted,
            current_leader_epoch: Some(epoch),
            last_fetched_epoch: None,
            from_follower_ok: false,
        };
        let batches = match partition.read(read).await {
            Ok(read) if !read.records.is_empty() => read.records,
            Ok(_) => return Err(PartitionReadError::Storage.into()),
            Err(PartitionReadError::Repairing) => {
                tokio::time::sleep(READ_RETRY_DELAY).await;
                continue;
            }
            // The range is repaired when a copy appears, or an operator skips it.
            Err(PartitionReadError::Corrupt { .. }) => {
                tokio::time::sleep(SKIP_RETRY_DELAY).await;
                continue;
            }
            Err(PartitionReadError::Role(_)) => return Err(LoadError::Lost),
            // DeleteRecords or the log cleaner has advanced the log start offset.
            Err(PartitionReadError::OutOfRange { log_start, .. }) if log_start > from => {
                from = log_start;
                tokio::task::yield_now().await;
                continue;
            }
            Err(rejected) => return Err(rejected.into()),
        };
        let partition = Arc::clone(partition);
        let replayed = tokio::task::spawn_blocking(move || {
            let mut loaded = loaded;
            let next = loaded.replay(&partition, from, batches);
            (loaded, next)
        });
        let next;
        (loaded, next) = replayed.await?;
        from = next?;
    }
    loaded.shard.follow(context);
    loaded.shard.lead(epoch);
    loaded.shard.replayed_until(loaded.end);
    loaded.shard.loaded(clock.now());
    Ok(loaded)
}

fn uncommitted_error(partition: &Partition) -> LoadError {
    match partition.leading() {
        Ok(leading) => LoadError::Uncommitted {
            end: leading.log_end,
            high_watermark: leading.high_watermark,
        },
        Err(_) => LoadError::Lost,
    }
}

/// Waits until the high watermark reaches the current log end offset, and returns that offset.
async fn committed_end(
    partition: &Partition,
    epoch: LeaderEpoch,
    moved: &Notify,
) -> Result<Offset, LoadError> {
    let mut end = None;
    loop {
        let woken = moved.notified();
        let leading = partition.leading().map_err(|_| LoadError::Lost)?;
        if leading.leader_epoch != epoch {
            return Err(LoadError::Lost);
        }
        let end = *end.get_or_insert(leading.log_end);
        if leading.high_watermark >= end {
            return Ok(end);
        }
        woken.await;
    }
}

impl<S: CoordinatorShard> LoadedShard<S> {
    /// Replays batches that were read from `from` on; returns the offset after the last.
    fn replay(
        &mut self,
        partition: &Partition,
        from: Offset,
        batches: bytes::Bytes,
    ) -> Result<Offset, LoadError> {
        let mut next = from;
        for batch in BatchIterator::new(batches) {
            let (header, batch) = batch.map_err(|error| LoadError::Batches { after: next, error })?;
            next = header.next_offset();
            if !header.is_control() {
                self.replay_batch(partition, &header, &batch);
            } else if let (Some(marker), Some(producer)) =
                (EndMarker::of(&header, &batch), header.producer_id)
            {
                self.shard.transaction_ended(producer, marker.end);
            }
        }
        Ok(next)
    }

    fn replay_batch(&mut self, partition: &Partition, header: &BatchHeader, batch: &[u8]) {
        if let Err(error) = self.replay_records(partition, header, batch) {
            self.skipped += 1;
            tracing::error!(
                partition = %partition.tp().partition, batch = %header.base_offset, %error,
                "skipping the rest of an unreadable batch of {}", S::TOPIC
            );
        }
    }

    fn replay_records(
        &mut self,
        partition: &Partition,
        header: &BatchHeader,
        batch: &[u8],
    ) -> Result<(), BatchUnreadable> {
        let stored = batch.get(HEADER_LEN..).unwrap_or_default();
        let opened = open(header.compression()?, stored, DecompressionLimits::STORED)
            .map_err(RecordIteratorError::from)?;
        let mut walk = RecordIterator::keeping(opened, header, RequiredOffsetDeltaOrder::Ascending);
        let transaction_of = header.producer_id.filter(|_| header.is_transactional());
        while let Some(record) = walk.next_record()? {
            let bytes = walk.record();
            let record = LogRecord {
                offset: Offset(header.base_offset.0 + i64::from(record.offset_delta)),
                transaction_of,
                key: record.key.map_or_default(|key| key.of(bytes)),
                value: record.value.map(|value| value.of(bytes)),
            };
            match self.shard.replay(record) {
                Ok(()) => self.records += 1,
                Err(error) => {
                    self.skipped += 1;
                    tracing::error!(
                        partition = %partition.tp().partition,
                        offset = %record.offset, %error,
                        "skipping an unreadable record of {}", S::TOPIC
                    );
                }
            }
        }
        Ok(())
    }
}

/// Why a batch's records, or its remaining records, cannot be read.
#[derive(Debug, thiserror::Error)]
enum BatchUnreadable {
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error(transparent)]
    Records(#[from] RecordIteratorError),
}

#[cfg(test)]
pub(super) mod tests;
