//! Reads a share partition's log and acquires its records for a fetch.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use protocol::batch::BatchIterator;
use protocol::{ErrorCode, Offset};
use replication::{ClientReadRequest, FetchIsolation, PartitionReadError};
use storage::{Records, TransferMode};

use super::group::ResolvedShareSettings;
use super::partition::SharePartition;
use super::session::ShareSession;
use super::window::{AcquiredRange, FetchBudget, LogBatch, LogExtent};
use crate::clients::memory::{ClientMemoryPool, MemoryReservation, PAGE};
use crate::partitions::aborted::AbortedTransactionFilter;

/// The size of a read of new records. The following fetches use what the first one leaves.
const READ_BYTES: usize = 4 * PAGE;
/// The size of a read of records that are delivered again, which are usually few.
const REDELIVERY_READ_BYTES: usize = PAGE;
/// The maximum number of reads in one attempt. It bounds the time spent on skipping aborted records.
const MAX_READS: usize = 256;

/// Batches that have been read from the log. Committed records do not change within a leader epoch.
#[derive(Debug)]
pub(super) struct CachedRead {
    bytes: Bytes,
    extent: LogExtent,
    isolation: FetchIsolation,
}

/// The records that a fetch has acquired in one partition.
#[derive(Debug, Default)]
pub struct Delivery {
    /// Whole batches, in order.
    pub chunks: Vec<Bytes>,
    pub acquired: Vec<AcquiredRange>,
}

impl Delivery {
    pub fn size(&self) -> usize {
        self.chunks.iter().map(Bytes::len).sum()
    }

    fn push_batches(&mut self, read: &CachedRead, batches: &[LogBatch]) {
        for run in batches.chunk_by(|before, after| before.position + before.size == after.position) {
            let (first, last) = (run[0], run[run.len() - 1]);
            let chunk = read.bytes.slice(first.position..last.position + last.size);
            // A small part must not keep a large read, and its share of the client memory, alive.
            self.chunks.push(if chunk.len() < read.bytes.len() / 8 {
                Bytes::copy_from_slice(&chunk)
            } else {
                chunk
            });
        }
    }
}

/// What a fetch does next in a partition.
enum Step {
    Stop,
    Acquire(Arc<CachedRead>),
    Read { from: i64, is_redelivery: bool },
}

impl SharePartition {
    /// Acquires the records that are available now. It does not wait for tiered storage: the end of a download wakes a
    /// waiting fetch.
    pub(super) async fn acquire(
        &self,
        session: &ShareSession,
        budget: &mut FetchBudget,
        settings: &ResolvedShareSettings,
        memory: &ClientMemoryPool,
    ) -> Result<Delivery, ErrorCode> {
        let mut delivery = Delivery::default();
        let Some(end) = self.visible_end(settings.isolation)? else {
            return Ok(delivery);
        };
        let log_start = self.replica.offsets().log_start.get();
        for _ in 0..MAX_READS {
            let floor = delivery.acquired.last().map_or(0, |range| range.last + 1);
            let plan = || self.plan(floor, log_start..end, settings);
            let (mut step, mut turn) = (plan(), None);
            if matches!(step, Step::Read { .. }) {
                turn = Some(self.reading.lock().await);
                step = plan();
            }
            let (read, is_new) = match step {
                Step::Stop => return Ok(delivery),
                Step::Acquire(read) => (read, false),
                Step::Read { from, is_redelivery } => {
                    let max_bytes = if is_redelivery {
                        REDELIVERY_READ_BYTES
                    } else {
                        READ_BYTES
                    };
                    // A fetch that has records may itself hold the memory that it would wait for.
                    let held = if budget.has_records {
                        memory.try_to_read(max_bytes)
                    } else {
                        memory.reserve_for_response(max_bytes).await
                    };
                    let Some(held) = held else {
                        budget.records = 0;
                        return Ok(delivery);
                    };
                    match self.read(from, max_bytes, settings.isolation, held).await {
                        Ok(Some(read)) => (Arc::new(read), !is_redelivery),
                        Err(error) if delivery.acquired.is_empty() => return Err(error),
                        Ok(None) | Err(_) => return Ok(delivery),
                    }
                }
            };
            let mut state = self.state.lock();
            // Closing a session releases its records under this lock, after it has marked the session.
            if session.ended.is_cancelled() {
                return Ok(delivery);
            }
            let Some(window) = &mut state.window else {
                return Err(ErrorCode::NotLeaderOrFollower);
            };
            let (version, acquired) = (window.version(), &mut delivery.acquired);
            let outcome = window.acquire(
                &session.member,
                &read.extent,
                budget,
                acquired,
                settings.rules,
                Instant::now(),
            );
            let (has_skipped, window_end) = (window.version() != version, window.end());
            if is_new {
                state.cache = Some((Arc::clone(&read), true));
            }
            state
                .cache
                .take_if(|(cached, _)| cached.extent.until <= window_end);
            if has_skipped {
                self.queue_locked(&mut state);
            }
            drop((state, turn));
            delivery.push_batches(&read, &outcome.batches);
            // Skipped offsets may have made room in a window that was full.
            if budget.is_spent() || outcome.is_last && !(has_skipped && delivery.acquired.is_empty()) {
                return Ok(delivery);
            }
        }
        self.waiters.wake_first();
        Ok(delivery)
    }

    /// Finds the next offset at or above `floor` to deliver. `log` is the range of offsets that consumers can see.
    fn plan(&self, floor: i64, log: std::ops::Range<i64>, settings: &ResolvedShareSettings) -> Step {
        let mut state = self.state.lock();
        let Some(window) = &mut state.window else {
            return Step::Stop;
        };
        let version = window.version();
        window.skip_deleted(log.start, Instant::now());
        let (next, window_end) = (window.next_offset(floor, settings.rules), window.end());
        if window.version() != version {
            self.queue_locked(&mut state);
        }
        let Some(from) = next.filter(|&next| next < log.end) else {
            return Step::Stop;
        };
        match &mut state.cache {
            Some((read, was_used))
                if read.isolation == settings.isolation
                    && (read.extent.from..read.extent.until).contains(&from) =>
            {
                *was_used = true;
                Step::Acquire(Arc::clone(read))
            }
            _ => Step::Read {
                from,
                is_redelivery: from < window_end,
            },
        }
    }

    /// Reads from `from`. Returns `None` if nothing can be read yet.
    async fn read(
        &self,
        from: i64,
        max_bytes: usize,
        isolation: FetchIsolation,
        held: MemoryReservation,
    ) -> Result<Option<CachedRead>, ErrorCode> {
        let request = ClientReadRequest {
            from: Offset(from),
            max_bytes,
            min_one_batch: true,
            isolation,
            current_leader_epoch: Some(self.leader_epoch),
            last_fetched_epoch: None,
            from_follower_ok: false,
        };
        let attempt = match self.replica.try_fetch(request, TransferMode::Copy).await {
            Ok(attempt) => attempt,
            // Retention has passed `from`. The next attempt moves the window.
            Err(
                PartitionReadError::OutOfRange { .. }
                | PartitionReadError::NotAvailable
                | PartitionReadError::Busy,
            ) => {
                return Ok(None);
            }
            Err(PartitionReadError::Corrupt { .. }) => return Err(ErrorCode::CorruptMessage),
            // Share consumers treat most other codes as fatal.
            Err(_) => return self.check_open().and(Err(ErrorCode::KafkaStorageError)),
        };
        let Records::Memory(bytes) = attempt.found.records else {
            unreachable!("the read requested records in memory");
        };
        let bytes = held.count(bytes);
        let mut aborted = AbortedTransactionFilter::new(attempt.found.aborted);
        let mut extent = LogExtent {
            from,
            until: from,
            batches: Vec::new(),
        };
        let mut position = 0;
        for batch in BatchIterator::new(bytes.clone()) {
            let (header, _) = batch.map_err(|_| ErrorCode::CorruptMessage)?;
            if !aborted.hides(&header) && !header.is_control() && header.record_count > 0 {
                extent.batches.push(LogBatch {
                    first: header.base_offset.get(),
                    last: header.last_offset().get(),
                    position,
                    size: header.size,
                });
            }
            extent.until = header.next_offset().get();
            position += header.size;
        }
        Ok((extent.until > from).then_some(CachedRead {
            bytes,
            extent,
            isolation,
        }))
    }

    /// Estimates the bytes that a fetch could acquire now, for its `MinBytes`.
    pub(super) fn deliverable_bytes(&self, settings: &ResolvedShareSettings) -> Result<u64, ErrorCode> {
        Ok(match self.deliverable(settings)? {
            None => 0,
            Some((from, _)) if self.replica.is_only_remote(from) => u64::MAX,
            Some((from, end)) => self.replica.log().bytes_between(from, end),
        })
    }

    /// The next offset to deliver and the end of the visible records, if there is anything to deliver.
    pub(super) fn deliverable(
        &self,
        settings: &ResolvedShareSettings,
    ) -> Result<Option<(Offset, Offset)>, ErrorCode> {
        let end = self.visible_end(settings.isolation)?;
        let state = self.state.lock();
        let next = state
            .window
            .as_ref()
            .and_then(|window| window.next_offset(0, settings.rules));
        Ok(next
            .zip(end)
            .filter(|(next, end)| next < end)
            .map(|(next, end)| (Offset(next), Offset(end))))
    }
}
