//! Client reads: fetching records and looking up offsets.

use bytes::Bytes;
use metadata::tiering::TierPointer;
use protocol::{BrokerId, LeaderEpoch, Offset};
use storage::{
    AbortedTransaction, Log, ReadCommittedResult, ReadRequest, ReaderKind, Records, StorageError,
    TimestampedOffset, TransferMode,
};

use super::{Partition, read_guard::TruncationGuard};
use crate::{PartitionReadError, RepairState, RoleError};

/// A consumer's isolation level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchIsolation {
    /// Up to the high watermark.
    ReadUncommitted,
    /// Up to the last stable offset, below which all records are committed and all transactions are complete. Records
    /// of aborted transactions are included, and those transactions are listed in the response.
    ReadCommitted,
}

/// A client's request to read records from one partition.
#[derive(Clone, Copy, Debug)]
pub struct ClientReadRequest {
    /// The fetch offset.
    pub from: Offset,
    /// The maximum number of bytes to return.
    pub max_bytes: usize,
    /// Whether to return the first batch even if it is larger than `max_bytes`.
    pub min_one_batch: bool,
    /// The isolation level.
    pub isolation: FetchIsolation,
    /// The leader epoch that the client knows (KIP-320).
    pub current_leader_epoch: Option<LeaderEpoch>,
    /// The leader epoch of the client's last record. The response reports if the log has diverged from it.
    pub last_fetched_epoch: Option<LeaderEpoch>,
    /// Whether a follower may serve the read (KIP-392).
    pub from_follower_ok: bool,
}

/// A leader epoch and its end offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEndOffset {
    /// The largest epoch that does not exceed the requested one.
    pub epoch: LeaderEpoch,
    /// The offset after its last record.
    pub end_offset: Offset,
}

/// The result of a client's read.
#[derive(Clone, Debug)]
pub struct FetchedRecords<R = Bytes> {
    /// Complete batches, of which the first may start before the fetch offset. Empty if there are no records yet.
    pub records: R,
    /// The high watermark at the time of the read. It is `None` while a new leader's high watermark is below the start
    /// of its epoch. That value may be below acknowledged records, and a client would mistake it for the end of the
    /// partition.
    pub high_watermark: Option<Offset>,
    /// The last stable offset at the time of the read. It is `None` whenever the high watermark is.
    pub last_stable_offset: Option<Offset>,
    /// With [`FetchIsolation::ReadCommitted`], the aborted transactions that overlap the records, ordered by first offset.
    pub aborted: Vec<AbortedTransaction>,
    /// The log start offset.
    pub log_start_offset: Offset,
    /// The point at which the client's history diverges from the log. If it is set, there are no records.
    pub diverging_epoch: Option<EpochEndOffset>,
}

impl<R> FetchedRecords<R> {
    /// Converts the records to another representation.
    pub fn map<T>(self, convert: impl FnOnce(R) -> T) -> FetchedRecords<T> {
        FetchedRecords {
            records: convert(self.records),
            high_watermark: self.high_watermark,
            last_stable_offset: self.last_stable_offset,
            aborted: self.aborted,
            log_start_offset: self.log_start_offset,
            diverging_epoch: self.diverging_epoch,
        }
    }
}

/// The result of a consumer's read that does not wait for tiered storage.
#[derive(Debug)]
pub struct FetchAttempt {
    /// The records and offsets.
    pub found: FetchedRecords<Records>,
    /// The next offset to fetch.
    pub next: Offset,
    /// Whether there are no records because they are still being downloaded. The listeners of
    /// [`Partition::subscribe_high_watermark`] are notified when the download ends.
    pub is_downloading: bool,
    /// Whether the next record waits for the topic's delivery delay. The same listeners are notified when it may have passed.
    pub is_delayed: bool,
    /// Whether the records were not in memory, so that a read thread had to get them.
    pub is_cold: bool,
}

/// A read that has passed validation, with a guard that detects whether the log is truncated before the read completes.
struct ValidatedRead {
    read: ReadRequest,
    isolation: FetchIsolation,
    read_guard: TruncationGuard,
    /// The partition's pointer, if the records are only in tiered storage.
    remote: Option<TierPointer>,
}

impl FetchIsolation {
    /// Returns the offset below which records are visible at this isolation level.
    fn end(self, log: &Log, high_watermark: Offset) -> Offset {
        match self {
            Self::ReadUncommitted => high_watermark,
            Self::ReadCommitted => log.last_stable_offset(high_watermark),
        }
    }
}

impl Partition {
    /// Reads records on a disk thread. If there are no records yet, it returns an empty result without disk I/O. Use
    /// [`Partition::subscribe_high_watermark`] to learn when to retry.
    pub async fn read(&self, request: ClientReadRequest) -> Result<FetchedRecords, PartitionReadError> {
        match self.read_once(request).await {
            Err(PartitionReadError::Repairing) => {
                self.wait_for_repair(request.from).await;
                self.read_once(request).await
            }
            outcome => outcome,
        }
    }

    async fn read_once(&self, request: ClientReadRequest) -> Result<FetchedRecords, PartitionReadError> {
        let (mut found, allowed) = self.allow(request)?;
        if let Some(allowed) = allowed {
            let ReadCommittedResult { read, aborted } = match &allowed.remote {
                Some(pointer) => {
                    self.download(request.from).await;
                    let read = self.read_remote(pointer, allowed.read, allowed.isolation)?;
                    read.ok_or(PartitionReadError::RemoteStorage)?
                }
                None => self.read_disk(ReaderKind::Broker, allowed).await?,
            };
            (found.records, found.aborted) = (read.bytes, aborted);
        }
        Ok(found)
    }

    /// Like [`Partition::read`], for consumers. Data in the page cache is read on the calling thread, so it never waits
    /// behind cold reads. It applies the topic's delivery delay, and also returns the next offset to fetch.
    pub async fn fetch(
        &self,
        request: ClientReadRequest,
        transfer: TransferMode,
    ) -> Result<(FetchedRecords<Records>, Offset), PartitionReadError> {
        let attempt = self.try_fetch(request, transfer).await?;
        Ok((attempt.found, attempt.next))
    }

    /// Like [`Partition::fetch`], and also tells whether the records are being downloaded from tiered storage.
    pub async fn try_fetch(
        &self,
        request: ClientReadRequest,
        transfer: TransferMode,
    ) -> Result<FetchAttempt, PartitionReadError> {
        let delay = self.log.load().config().delivery_delay;
        if delay.is_zero() {
            self.fetch_undelayed(request, transfer).await
        } else {
            Box::pin(self.fetch_delayed(request, delay)).await
        }
    }

    /// How many partitions one fetch may read from the disk at a time. It leaves most read threads to other fetches.
    pub fn cold_reads_per_fetch(&self) -> usize {
        (self.shared.reads.thread_count() / 4).max(1)
    }

    /// Like [`Partition::try_fetch`], without the topic's delivery delay.
    pub async fn fetch_undelayed(
        &self,
        request: ClientReadRequest,
        transfer: TransferMode,
    ) -> Result<FetchAttempt, PartitionReadError> {
        match self.fetch_once(request, transfer).await {
            Err(PartitionReadError::Repairing) => {
                self.wait_for_repair(request.from).await;
                self.fetch_once(request, transfer).await
            }
            outcome => outcome,
        }
    }

    async fn fetch_once(
        &self,
        request: ClientReadRequest,
        transfer: TransferMode,
    ) -> Result<FetchAttempt, PartitionReadError> {
        let (found, allowed) = self.allow(request)?;
        let mut attempt = FetchAttempt {
            found: found.map(Records::Memory),
            next: request.from,
            is_downloading: false,
            is_delayed: false,
            is_cold: false,
        };
        let Some(mut allowed) = allowed else {
            return Ok(attempt);
        };
        let (read, isolation) = (allowed.read, allowed.isolation);
        let mut zero_copy_guard = None;
        let remote = match allowed.remote.take() {
            Some(pointer) => self.read_remote(&pointer, read, isolation)?,
            None => {
                if let Some(cached) = self.read_cache(&allowed, transfer).await {
                    (attempt.found.records, attempt.found.aborted, attempt.next) = cached;
                    return Ok(attempt);
                }
                attempt.is_cold = true;
                zero_copy_guard = (transfer == TransferMode::ZeroCopy).then(|| allowed.read_guard.clone());
                match self.read_disk(ReaderKind::Client, allowed).await {
                    // The local copy was evicted during the read.
                    Err(PartitionReadError::NotAvailable) if self.is_only_remote(request.from) => {
                        self.start_download(request.from);
                        None
                    }
                    result => Some(result?),
                }
            }
        };
        match remote {
            Some(ReadCommittedResult { read, aborted }) => {
                attempt.next = read.next_offset;
                let range = zero_copy_guard.and_then(|guard| guard.file_range_of(&read));
                attempt.found.records = range.map_or(Records::Memory(read.bytes), Records::File);
                attempt.found.aborted = aborted;
            }
            None => attempt.is_downloading = true,
        }
        Ok(attempt)
    }

    /// Validates a client's read request. Returns the response with only its offsets filled in and, if records are
    /// available, the parameters with which to read them from the log.
    fn allow(
        &self,
        request: ClientReadRequest,
    ) -> Result<(FetchedRecords, Option<ValidatedRead>), PartitionReadError> {
        let core = self.core.lock();
        let read_guard = self.read_guard();
        let mut view = core.offsets.view();
        // Records are evicted only after the pointer has changed, so the pointer is read second.
        let (local_start, pointer) = (view.start, self.tier_pointer());
        if let Some(pointer) = &pointer {
            // A follower's metadata may not show yet the upload that let the leader evict records.
            let start = match core.state.leader() {
                Ok(_) => pointer.visible_start(local_start),
                Err(_) => pointer.log_start,
            };
            view.start = start.min(view.end);
        }
        let requested = request.last_fetched_epoch;
        let diverging_epoch = requested.and_then(|requested| self.diverges(requested, request.from));
        // A reader past the leader's log end needs the point of divergence. A follower may just be behind.
        let is_truncated = diverging_epoch.is_some() && core.state.leader().is_ok();
        let committed = core.state.check_read(
            if is_truncated {
                request.from.min(view.end)
            } else {
                request.from
            },
            request.current_leader_epoch,
            request.from_follower_ok,
            view,
        )?;
        let remote = pointer.filter(|_| request.from < local_start);
        if remote
            .as_ref()
            .is_some_and(|pointer| request.from >= pointer.end())
        {
            return Err(PartitionReadError::NotAvailable);
        }
        // A follower whose high watermark is below the fetch offset reports none, because clients would mistake it for
        // a truncation.
        let settled = core.state.settled_high_watermark(None) != Err(PartitionReadError::NotAvailable)
            && (request.from <= committed || core.state.leader().is_ok());
        let stable = self.log.load().last_stable_offset(committed);
        let found = FetchedRecords {
            records: Bytes::new(),
            high_watermark: settled.then_some(committed),
            last_stable_offset: settled.then_some(stable),
            aborted: Vec::new(),
            log_start_offset: view.start,
            diverging_epoch,
        };
        let upper = match request.isolation {
            FetchIsolation::ReadUncommitted => committed,
            FetchIsolation::ReadCommitted => stable,
        };
        let has_records = found.diverging_epoch.is_none() && request.from < upper;
        let wants_records = request.max_bytes > 0 || request.min_one_batch;
        let allowed = ValidatedRead {
            read: ReadRequest {
                from: request.from,
                upper,
                max_bytes: request.max_bytes,
                min_one_batch: request.min_one_batch,
            },
            isolation: request.isolation,
            read_guard,
            remote,
        };
        Ok((found, (has_records && wants_records).then_some(allowed)))
    }

    async fn read_cache(
        &self,
        allowed: &ValidatedRead,
        transfer: TransferMode,
    ) -> Option<(Records, Vec<AbortedTransaction>, Offset)> {
        let read = allowed.read_guard.cached_read(allowed.read)?;
        self.shared.bulk.turn(read.size()).await;
        let (records, next) = read.records(transfer)?;
        let aborted = match allowed.isolation {
            FetchIsolation::ReadCommitted => read.aborted(next)?,
            FetchIsolation::ReadUncommitted => Vec::new(),
        };
        Some((records, aborted, next))
    }

    async fn read_disk(
        &self,
        kind: ReaderKind,
        allowed: ValidatedRead,
    ) -> Result<ReadCommittedResult, PartitionReadError> {
        let ValidatedRead {
            read,
            isolation,
            read_guard,
            ..
        } = allowed;
        let _turn = read_guard.turn(kind, &read).await;
        let reading = self.read_guarded(read_guard, move |log| match isolation {
            FetchIsolation::ReadCommitted => log.read_committed(read),
            FetchIsolation::ReadUncommitted => log.read(read).map(|read| ReadCommittedResult {
                read,
                aborted: Vec::new(),
            }),
        });
        let outcome = reading.await?;
        outcome.map_err(|error| self.map_read_error(read.from, &error))
    }

    /// Returns the in-sync followers that can serve a consumer at offset `from`, each with its durable offset. The list
    /// is empty unless this replica is the leader.
    pub fn readable_followers(&self, from: Offset) -> Vec<(BrokerId, Offset)> {
        let core = self.core.lock();
        let Ok(leader) = core.state.leader() else {
            return Vec::new();
        };
        let in_sync = leader.isr().committed().iter();
        in_sync
            .filter_map(|&id| Some((id, leader.follower(id)?)))
            .filter(|(_, progress)| progress.holds(from))
            .filter_map(|(id, progress)| Some((id, progress.durable()?)))
            .collect()
    }

    /// Returns the point at which this log diverges from a client's history, which ends at offset `from` with leader
    /// epoch `requested`. Call it under the partition's state lock, so that the result matches the role that was
    /// checked.
    fn diverges(&self, requested: LeaderEpoch, from: Offset) -> Option<EpochEndOffset> {
        let (epoch, end_offset) = self.log.load().end_offset_for_epoch(requested)?;
        (epoch < requested || end_offset < from).then_some(EpochEndOffset { epoch, end_offset })
    }

    /// Maps a storage error to a read error, and starts the repair of a damaged range.
    pub(crate) fn map_read_error(&self, from: Offset, error: &StorageError) -> PartitionReadError {
        match error {
            // The records were evicted during the read. A consumer must retry, and not reset its offset.
            StorageError::OffsetOutOfRange { log_start, .. }
                if from < *log_start
                    && self
                        .tier_pointer()
                        .is_some_and(|pointer| from >= pointer.log_start) =>
            {
                PartitionReadError::NotAvailable
            }
            StorageError::OffsetOutOfRange {
                log_start, log_end, ..
            } => PartitionReadError::OutOfRange {
                from,
                log_start: *log_start,
                end: *log_end,
            },
            &StorageError::Damaged { start, end, .. } => {
                self.repair_if_damaged();
                match self.repair_state(start..end) {
                    RepairState::NoIntactCopy => PartitionReadError::Corrupt { end },
                    _ => PartitionReadError::Repairing,
                }
            }
            other => {
                tracing::error!(topic = %self.topic, partition = %self.tp.partition, error = %other, "read failed");
                self.storage_failed_if_dead();
                PartitionReadError::Storage
            }
        }
    }

    /// Returns the offsets of this replica's local log, whether it leads or follows.
    pub fn local_range(
        &self,
        requested: Option<LeaderEpoch>,
    ) -> Result<std::ops::Range<Offset>, PartitionReadError> {
        let core = self.core.lock();
        let view = core.offsets.view();
        let range = view.start..view.end;
        core.state.check_read(range.end, requested, true, view)?;
        Ok(range)
    }

    /// Returns the log start offset and the leader epoch of its record.
    pub fn earliest(
        &self,
        requested: Option<LeaderEpoch>,
    ) -> Result<(Offset, Option<LeaderEpoch>), PartitionReadError> {
        let core = self.core.lock();
        core.state.check_offset_lookup(requested)?;
        let log = self.log.load();
        let start = self.visible_start(core.offsets.view().start);
        Ok((start, log.epoch_at(start)))
    }

    /// Returns the end offset at this isolation level, regardless of a delivery delay, and the leader epoch. Fails until a
    /// new leader's high watermark has reached the start of its epoch.
    pub fn latest(
        &self,
        requested: Option<LeaderEpoch>,
        isolation: FetchIsolation,
    ) -> Result<(Offset, LeaderEpoch), PartitionReadError> {
        let core = self.core.lock();
        let end = core.state.settled_high_watermark(requested)?;
        let epoch = core.state.check_offset_lookup(requested)?;
        Ok((isolation.end(&self.log.load(), end), epoch))
    }

    /// The first record with a timestamp of at least `timestamp` (ms since 1970) that consumers may
    /// see.
    pub async fn offset_for_timestamp(
        &self,
        timestamp: i64,
        requested: Option<LeaderEpoch>,
        isolation: FetchIsolation,
    ) -> Result<Option<TimestampedOffset>, PartitionReadError> {
        loop {
            let local_start = self.log.load().log_start_offset();
            if let Some(found) = self
                .remote_offset_for_timestamp(timestamp, requested, local_start)
                .await?
            {
                return Ok(Some(found));
            }
            let search = move |log: &Log| log.offset_for_timestamp(timestamp);
            let found = self.search(requested, isolation, search).await?;
            // Neither search has seen the records that were evicted between the two.
            if self.log.load().log_start_offset() == local_start || self.tier_pointer().is_none() {
                return Ok(found);
            }
        }
    }

    /// Returns the record with the largest timestamp (KIP-734), if it is visible to consumers.
    pub async fn max_timestamp(
        &self,
        requested: Option<LeaderEpoch>,
        isolation: FetchIsolation,
    ) -> Result<Option<TimestampedOffset>, PartitionReadError> {
        let local = self.search(requested, isolation, Log::max_timestamp).await?;
        // The pointer is read second, so it covers the records that were evicted before the local search.
        let at_least = local.map_or(0, |local| local.timestamp);
        match self.remote_largest_timestamp(at_least).await? {
            Some(timestamp) => self.offset_for_timestamp(timestamp, requested, isolation).await,
            None => Ok(local),
        }
    }

    pub(super) async fn search(
        &self,
        requested: Option<LeaderEpoch>,
        isolation: FetchIsolation,
        search: impl FnOnce(&Log) -> Result<Option<TimestampedOffset>, StorageError> + Send + 'static,
    ) -> Result<Option<TimestampedOffset>, PartitionReadError> {
        self.apply_committed_log_start().await;
        let (end, read_guard) = {
            let core = self.core.lock();
            let committed = core.state.settled_high_watermark(requested)?;
            (isolation.end(&self.log.load(), committed), self.read_guard())
        };
        let found = self.read_guarded(read_guard, search).await?;
        let found = found.map_err(|error| self.map_read_error(end, &error))?;
        Ok(found.filter(|found| found.offset < end))
    }

    /// Returns the end offset of `epoch` in the leader's log (OffsetForLeaderEpoch), or `None` if the epoch is unknown.
    pub fn end_offset_for_epoch(
        &self,
        epoch: LeaderEpoch,
        requested: Option<LeaderEpoch>,
    ) -> Result<Option<EpochEndOffset>, RoleError> {
        let core = self.core.lock();
        let current = core.state.check_offset_lookup(requested)?;
        if epoch > current {
            return Ok(None);
        }
        // An empty mirror has no epoch, but a consumer that moved here with the source's must not be reset.
        let of_empty_mirror = core
            .state
            .write_access()
            .is_mirror()
            .then_some((epoch, core.offsets.end()));
        let end = self.log.load().end_offset_for_epoch(epoch).or(of_empty_mirror);
        Ok(end.map(|(epoch, end_offset)| EpochEndOffset { epoch, end_offset }))
    }
}
