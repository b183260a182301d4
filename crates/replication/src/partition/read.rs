//! What clients read: records, and positions in the log.

use bytes::Bytes;
use protocol::{BrokerId, LeaderEpoch, Offset};
use storage::{
    AbortedTransaction, CommittedRead, Log, ReadRequest, Records, StorageError, TimestampedOffset, Transfer,
};

use super::{
    Partition,
    judged::{CutSince, Judged},
};
use crate::{ReadRefused, RoleError};

/// Which records a consumer may see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// Up to the high watermark.
    ReadUncommitted,
    /// Up to the last stable offset: what is committed, and decided where it belongs to a transaction. Records of
    /// aborted transactions are among them, and told as such.
    ReadCommitted,
}

/// A client's read.
#[derive(Clone, Copy, Debug)]
pub struct FetchRead {
    /// The first offset wanted.
    pub from: Offset,
    /// Bytes to return at most.
    pub max_bytes: usize,
    /// Return a first batch that is larger than `max_bytes` all the same.
    pub min_one_batch: bool,
    /// Which records may be seen.
    pub isolation: Isolation,
    /// The leader epoch that the client knows (KIP-320).
    pub current_leader_epoch: Option<LeaderEpoch>,
    /// Epoch of the last record that the client has: a log that has diverged from it is told so.
    pub last_fetched_epoch: Option<LeaderEpoch>,
    /// Whether a follower may answer (KIP-392).
    pub from_follower_ok: bool,
}

/// Where an epoch ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    /// The largest epoch that is not above the asked one.
    pub epoch: LeaderEpoch,
    /// The offset after its last record.
    pub end_offset: Offset,
}

/// What a read found.
#[derive(Clone, Debug)]
pub struct FetchedRecords<R = Bytes> {
    /// Whole batches; the first may begin before the wanted offset. Empty where there is nothing yet.
    pub records: R,
    /// The high watermark as of the read; `None` while a new leader has not reached the start of its
    /// epoch. What it remembers may lie before acknowledged records, and a client would take it for the
    /// end of the partition.
    pub high_watermark: Option<Offset>,
    /// The last stable offset as of the read; `None` as for the high watermark.
    pub last_stable_offset: Option<Offset>,
    /// With [`Isolation::ReadCommitted`], the aborted transactions that reach into the records, by their first
    /// offsets.
    pub aborted: Vec<AbortedTransaction>,
    /// The first offset that is kept.
    pub log_start_offset: Offset,
    /// Where the client's history and the log's part; there are no records then.
    pub diverging_epoch: Option<EpochEnd>,
}

impl<R> FetchedRecords<R> {
    /// The same, with the records in another form.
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

/// What the log is asked for, and the history that allows it.
struct AllowedRead {
    read: ReadRequest,
    isolation: Isolation,
    judged: Judged,
    /// There is no other replica.
    sole: bool,
}

impl From<CutSince> for ReadRefused {
    fn from(_: CutSince) -> Self {
        RoleError::NotLeader.into()
    }
}

impl Isolation {
    /// Up to where records may be seen, with everything below `high_watermark` committed.
    fn end(self, log: &Log, high_watermark: Offset) -> Offset {
        match self {
            Self::ReadUncommitted => high_watermark,
            Self::ReadCommitted => log.last_stable_offset(high_watermark),
        }
    }
}

impl Partition {
    /// Reads records on a disk thread. Where nothing is there yet the answer is empty and comes without a
    /// visit to the disk: [`Partition::subscribe_high_watermark`] tells when to ask again.
    pub async fn read(&self, request: FetchRead) -> Result<FetchedRecords, ReadRefused> {
        let (mut found, allowed) = self.allow(request)?;
        if let Some(allowed) = allowed {
            let CommittedRead { read, aborted } = self.read_disk(allowed).await?;
            (found.records, found.aborted) = (read.bytes, aborted);
        }
        Ok(found)
    }

    /// As [`Partition::read`], for consumers: what the page cache has needs no other thread, and so never waits behind cold
    /// reads. Also returns the offset at which to go on.
    pub async fn fetch(
        &self,
        request: FetchRead,
        transfer: Transfer,
    ) -> Result<(FetchedRecords<Records>, Offset), ReadRefused> {
        let (found, allowed) = self.allow(request)?;
        let (mut found, mut next) = (found.map(Records::Memory), request.from);
        if let Some(allowed) = allowed {
            (found.records, found.aborted, next) = match self.read_cache(&allowed, transfer).await {
                Some(cached) => cached,
                None => {
                    let CommittedRead { read, aborted } = self.read_disk(allowed).await?;
                    (Records::Memory(read.bytes), aborted, read.next_offset)
                }
            };
        }
        Ok((found, next))
    }

    /// The answer without its records, and the read that gets them if there are any.
    fn allow(&self, request: FetchRead) -> Result<(FetchedRecords, Option<AllowedRead>), ReadRefused> {
        let core = self.core.lock();
        let judged = self.judged();
        let view = core.view(&self.log.load());
        let committed = core.state.check_read(
            request.from,
            request.current_leader_epoch,
            request.from_follower_ok,
            view,
        )?;
        // A follower that knows less than its reader names no end: clients would take it for a truncation.
        let settled = core.state.settled_high_watermark(None) != Err(ReadRefused::NotAvailable)
            && (request.from <= committed || core.state.leader().is_ok());
        let asked = request.last_fetched_epoch;
        let stable = self.log.load().last_stable_offset(committed);
        let found = FetchedRecords {
            records: Bytes::new(),
            high_watermark: settled.then_some(committed),
            last_stable_offset: settled.then_some(stable),
            aborted: Vec::new(),
            log_start_offset: view.start,
            diverging_epoch: asked.and_then(|asked| self.diverges(asked, request.from)),
        };
        let sole = core
            .state
            .leader()
            .is_ok_and(|leader| leader.replicas().len() == 1);
        let upper = match request.isolation {
            Isolation::ReadUncommitted => committed,
            Isolation::ReadCommitted => stable,
        };
        let has_records = found.diverging_epoch.is_none() && request.from < upper;
        let wants_records = request.max_bytes > 0 || request.min_one_batch;
        let allowed = AllowedRead {
            read: ReadRequest {
                from: request.from,
                upper,
                max_bytes: request.max_bytes,
                min_one_batch: request.min_one_batch,
            },
            isolation: request.isolation,
            judged,
            sole,
        };
        Ok((found, (has_records && wants_records).then_some(allowed)))
    }

    async fn read_cache(
        &self,
        allowed: &AllowedRead,
        transfer: Transfer,
    ) -> Option<(Records, Vec<AbortedTransaction>, Offset)> {
        let read = allowed.judged.cached_read(allowed.read)?;
        self.shared.bulk.turn(read.size()).await;
        let (records, next) = read.records(transfer)?;
        let aborted = match allowed.isolation {
            Isolation::ReadCommitted => read.aborted(next)?,
            Isolation::ReadUncommitted => Vec::new(),
        };
        Some((records, aborted, next))
    }

    async fn read_disk(&self, allowed: AllowedRead) -> Result<CommittedRead, ReadRefused> {
        let AllowedRead {
            read,
            isolation,
            judged,
            sole,
        } = allowed;
        let reading = self.read_judged(judged, move |log| match isolation {
            Isolation::ReadCommitted => log.read_committed(read),
            Isolation::ReadUncommitted => log.read(read).map(|read| CommittedRead {
                read,
                aborted: Vec::new(),
            }),
        });
        let outcome = reading.await.map_err(|_busy| ReadRefused::Busy)??;
        outcome.map_err(|error| self.read_refused(read.from, &error, sole))
    }

    /// The in-sync followers from which a consumer could read on at an offset, each with how far it has the log. Only a
    /// leader knows any.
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

    /// Where a read can go on that a read from `from` found damaged, or gave nothing of: at the next batch
    /// that is whole, or the log's end, as [`Log::behind_damage`] finds them. Only for a leader that is its partition's sole replica;
    /// else the damage is another replica's to mend, and nothing may be passed over.
    pub async fn behind_damage(&self, from: Offset) -> Result<Offset, ReadRefused> {
        let judged = {
            let core = self.core.lock();
            if core.state.leader()?.replicas().len() != 1 {
                return Err(ReadRefused::Corrupt);
            }
            self.judged()
        };
        match self.read_judged(judged, move |log| log.behind_damage(from)).await {
            Err(_busy) => Err(ReadRefused::Busy),
            Ok(found) => found?.map_err(|error| self.read_refused(from, &error, true)),
        }
    }

    /// Where the log parts from a history whose last epoch is `asked` and that ends at `from`. Under the core's
    /// lock, by which the answer belongs to the role that was looked at.
    fn diverges(&self, asked: LeaderEpoch, from: Offset) -> Option<EpochEnd> {
        let (epoch, end_offset) = self.log.load().end_offset_for_epoch(asked)?;
        (epoch < asked || end_offset < from).then_some(EpochEnd { epoch, end_offset })
    }

    /// Sorts a failed read. Damaged bytes take the replica offline where another can rebuild it; a
    /// sole replica stays, for what is whole.
    pub(super) fn read_refused(&self, from: Offset, error: &StorageError, sole: bool) -> ReadRefused {
        match error {
            StorageError::OffsetOutOfRange {
                log_start, log_end, ..
            } => ReadRefused::OutOfRange {
                from,
                log_start: *log_start,
                end: *log_end,
            },
            StorageError::Corrupt { .. } => {
                tracing::error!(topic = %self.topic, partition = %self.tp.partition, %error, "the log is damaged");
                if !sole {
                    self.storage_failed();
                }
                ReadRefused::Corrupt
            }
            other => {
                tracing::error!(topic = %self.topic, partition = %self.tp.partition, error = %other, "read failed");
                self.storage_failed_if_dead();
                ReadRefused::Storage
            }
        }
    }

    /// The first offset that is kept, and the epoch of its record.
    pub fn earliest(&self, asked: Option<LeaderEpoch>) -> Result<(Offset, Option<LeaderEpoch>), ReadRefused> {
        let core = self.core.lock();
        core.state.check_append(asked)?;
        let log = self.log.load();
        let start = core.view(&log).start;
        Ok((start, log.epoch_at(start)))
    }

    /// The end of what consumers may see, and the leader's epoch. Refused until a new leader has
    /// reached the start of its epoch.
    pub fn latest(
        &self,
        asked: Option<LeaderEpoch>,
        isolation: Isolation,
    ) -> Result<(Offset, LeaderEpoch), ReadRefused> {
        let core = self.core.lock();
        let end = core.state.settled_high_watermark(asked)?;
        let epoch = core.state.check_append(asked)?;
        Ok((isolation.end(&self.log.load(), end), epoch))
    }

    /// The first record with a timestamp of at least `timestamp` (ms since 1970) that consumers may
    /// see.
    pub async fn offset_for_timestamp(
        &self,
        timestamp: i64,
        asked: Option<LeaderEpoch>,
        isolation: Isolation,
    ) -> Result<Option<TimestampedOffset>, ReadRefused> {
        self.search(asked, isolation, move |log| log.offset_for_timestamp(timestamp))
            .await
    }

    /// The record with the largest timestamp (KIP-734), where consumers may see it.
    pub async fn max_timestamp(
        &self,
        asked: Option<LeaderEpoch>,
        isolation: Isolation,
    ) -> Result<Option<TimestampedOffset>, ReadRefused> {
        self.search(asked, isolation, Log::max_timestamp).await
    }

    async fn search(
        &self,
        asked: Option<LeaderEpoch>,
        isolation: Isolation,
        search: impl FnOnce(&Log) -> Result<Option<TimestampedOffset>, StorageError> + Send + 'static,
    ) -> Result<Option<TimestampedOffset>, ReadRefused> {
        let (end, judged) = {
            let core = self.core.lock();
            let committed = core.state.settled_high_watermark(asked)?;
            (isolation.end(&self.log.load(), committed), self.judged())
        };
        match self.read_judged(judged, search).await {
            Err(_busy) => Err(ReadRefused::Busy),
            Ok(found) => match found? {
                Ok(found) => Ok(found.filter(|found| found.offset < end)),
                Err(error) => Err(self.read_refused(end, &error, true)),
            },
        }
    }

    /// Where `epoch` ends in the leader's log (OffsetForLeaderEpoch); `None`: no such epoch is known.
    pub fn end_offset_for_epoch(
        &self,
        epoch: LeaderEpoch,
        asked: Option<LeaderEpoch>,
    ) -> Result<Option<EpochEnd>, RoleError> {
        let core = self.core.lock();
        let current = core.state.check_append(asked)?;
        if epoch > current {
            return Ok(None);
        }
        let end = self.log.load().end_offset_for_epoch(epoch);
        Ok(end.map(|(epoch, end_offset)| EpochEnd { epoch, end_offset }))
    }
}
