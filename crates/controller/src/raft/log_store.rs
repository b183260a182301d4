//! Raft's log, stored in a [`storage::Log`]. The index is the offset, and the term is the leader epoch.
//!
//! The newest entries are also cached in memory ([`RecentEntryCache`]). They are readable as soon as they are queued, and
//! replication to a caught-up follower never reads the disk. Other entries are read from the log on a blocking thread.
//! All writes happen in [`super::log_writer`].

use std::collections::VecDeque;
use std::fmt::{self, Debug};
use std::fs::File;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage};
use openraft::{LogState, OptionalSend};
use parking_lot::Mutex;
use prost::Message;
use protocol::Offset;
use protocol::features::METADATA_VERSION;
use protocol::grpc::v1::MetadataEntry;
use protocol::grpc::v1::metadata_record::Record;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use storage::{Log, LogConfig, OpenOptions, ReadRequest, StorageError};
use tokio::sync::{oneshot, watch};

use super::codec;
use super::election_timer::VoteWrite;
use super::exhaustion::{ExhaustionRetry, is_exhaustion};
use super::log_writer::{LogWriter, LogWriterJob, offset_after, purge_log};
use super::quorum_state::{ALWAYS_BACKED_UP, QuorumState, QuorumStateError, StoredVoterDirectoryId};
use super::start_error::DAMAGE_ADVICE;
use super::types::{Entry, LogId, Payload, TypeConfig, Vote};

/// The lock file that prevents a second process from opening the log.
const LOCK_FILE: &str = ".lock";
/// The maximum size, in bytes, of the recent entries that stay cached in memory after they are written to disk.
const TAIL_BYTES: usize = 8 << 20;
/// Bytes of entries that one replication message carries, unless a single entry is larger.
const MESSAGE_BYTES: usize = 1 << 20;
/// Bytes that are read from the log at a time.
const READ_BYTES: usize = 4 << 20;
/// The delay between attempts to read the metadata log while the process is out of file descriptors.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Why the metadata log could not be opened.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LogStoreError {
    /// The quorum state file, which stores the vote and the purged and committed log ids, cannot be read.
    #[error(transparent)]
    State(#[from] QuorumStateError),
    /// The log cannot be opened or read.
    #[error("metadata log in {directory}: {source}", directory = directory.display())]
    Log {
        /// The log's directory.
        directory: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// Another process has the log open.
    #[error("metadata log in {directory} is in use by another process", directory = directory.display())]
    InUse {
        /// The log's directory.
        directory: PathBuf,
    },
    /// Entries that this controller had acknowledged are gone. Voting without them could undo what
    /// the quorum committed.
    #[error(
        "metadata log in {directory} has lost acknowledged entries: {what}. A controller must not vote without them. \
         {DAMAGE_ADVICE}",
        directory = directory.display()
    )]
    Lost {
        /// The log's directory.
        directory: PathBuf,
        /// A description of the damage.
        what: String,
    },
}

/// The metadata log of this controller; clones share it.
#[derive(Clone)]
pub(crate) struct LogStore {
    shared: Arc<LogStoreInner>,
    writer: LogWriter,
}

struct LogStoreInner {
    log: Arc<Log>,
    view: Mutex<LogStoreState>,
    vote_writes: watch::Sender<VoteWrite>,
}

/// The log's in-memory state. It includes queued writes that are not on disk yet.
struct LogStoreState {
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    /// The voters' directory ids, as last written to the quorum state file.
    voters: Vec<StoredVoterDirectoryId>,
    raft_id: Option<u64>,
    /// The index of the first entry or, in an empty log, of the next one.
    first: u64,
    last: Option<LogId>,
    tail: RecentEntryCache,
}

impl Debug for LogStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogStore")
            .field("log", &self.shared.log.dir())
            .finish_non_exhaustive()
    }
}

/// An in-memory cache of the newest metadata log entries. It is contiguous and ends with the last entry.
#[derive(Default)]
struct RecentEntryCache {
    entries: VecDeque<Entry>,
    bytes: usize,
    /// Entries up to this index are on disk and may be dropped from memory.
    durable: Option<u64>,
}

impl RecentEntryCache {
    fn first_index(&self) -> Option<u64> {
        self.entries.front().map(Entry::index)
    }

    fn push(&mut self, entry: Entry) {
        self.bytes += weight(&entry);
        self.entries.push_back(entry);
    }

    /// Evicts the oldest durable entries until the cache is within its limit.
    fn shrink(&mut self) {
        while self.bytes > TAIL_BYTES {
            match self.entries.front() {
                Some(first) if Some(first.index()) <= self.durable => self.drop_first(),
                _ => break,
            }
        }
    }

    fn drop_first(&mut self) {
        if let Some(first) = self.entries.pop_front() {
            self.bytes -= weight(&first);
        }
    }

    fn purge(&mut self, upto: u64) {
        while self.first_index().is_some_and(|index| index <= upto) {
            self.drop_first();
        }
    }

    /// Removes the entries at or above `end`.
    fn truncate(&mut self, end: u64) {
        while self.entries.back().is_some_and(|last| last.index() >= end) {
            if let Some(last) = self.entries.pop_back() {
                self.bytes -= weight(&last);
            }
        }
        self.durable = self.durable.min(end.checked_sub(1));
    }

    /// The cached entries in `start..end`.
    fn range(&self, start: u64, end: u64) -> impl Iterator<Item = &Entry> {
        let first = self.first_index().unwrap_or(end);
        let skip = start.saturating_sub(first) as usize;
        self.entries
            .iter()
            .skip(skip)
            .take_while(move |entry| entry.index() < end)
    }
}

/// The approximate size of an entry in memory and in a message.
fn weight(entry: &Entry) -> usize {
    const OVERHEAD: usize = 128;
    OVERHEAD
        + match &entry.payload {
            Payload::Normal(command) => command.entry.len(),
            Payload::Blank => 0,
            Payload::Membership(membership) => 64 * membership.nodes().count(),
        }
}

/// What a start knows from the newest intact snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SnapshotSummary {
    pub(super) last: Option<LogId>,
    pub(super) metadata_version: i16,
}

impl LogStore {
    /// Opens a log without a snapshot in `directory`, which is created if it is absent. Blocking.
    pub(crate) fn open(directory: &Path, now_ms: i64) -> Result<Self, LogStoreError> {
        let (snapshot, retry) = Default::default();
        Self::open_locked(directory, lock(directory)?, snapshot, retry, now_ms)
    }

    /// Opens the log whose [`lock`] is held. Damaged entries that the snapshot contains are purged. Blocking.
    pub(super) fn open_locked(
        directory: &Path,
        lock: File,
        snapshot: SnapshotSummary,
        retry: ExhaustionRetry,
        now_ms: i64,
    ) -> Result<Self, LogStoreError> {
        let lost = |what: String| LogStoreError::Lost {
            directory: directory.to_owned(),
            what,
        };
        let failed = |source: io::Error| match source {
            damage if is_damage(&damage) => lost(damage.to_string()),
            source => LogStoreError::Log {
                directory: directory.to_owned(),
                source,
            },
        };
        let (mut state, vote_damage) = QuorumState::load_or_backup(directory)?;
        // The hint is written after its entry was synced, unless a received snapshot has brought that entry.
        let synced = state
            .committed
            .filter(|_| state.committed > snapshot.last.max(state.purged));
        let log_start = match state.purged {
            Some(purged) => offset_after(purged).map_err(failed)?,
            None => Offset::ZERO,
        };
        let options = OpenOptions {
            recovery_point: synced.map(offset_after).transpose().map_err(failed)?,
            log_start_offset: log_start,
            is_alone: true,
            has_page_cache: false,
            clean_shutdown: false,
            now_ms,
        };
        let (log, report) =
            Log::open(directory, log_config(), options).map_err(|e| failed(io::Error::other(e)))?;
        if report.lost {
            return Err(lost("the end of the log is missing".to_owned()));
        }
        if let Some(purged) = state.purged
            && log.log_start_offset() <= offset_after(purged).map_err(failed)?
        {
            purge_log(&log, purged).map_err(failed)?;
        }
        let mut from = purge_damage(&log, &mut state, snapshot.last).map_err(failed)?;
        if read_log(&log, from, log.log_end_offset(), 1).is_err_and(|error| is_damage(&error)) {
            // Finding the first entry may have to pass damage among the purged ones in its segment.
            log.rescan(from).map_err(|e| failed(io::Error::other(e)))?;
        }
        if let Some(range) = log.damaged_ranges().iter().find(|range| range.end > from) {
            return Err(lost(format!("entry {} is damaged: {}", range.start, range.cause)));
        }
        let mut level = snapshot.metadata_version;
        let mut tail = RecentEntryCache::default();
        let mut last = state.purged;
        let mut first = None;
        // Read the whole log once. The part after the last snapshot is bounded, and it is better to find an unreadable
        // entry now than during an election.
        while from < log.log_end_offset() {
            let (entries, next) = read_log(&log, from, log.log_end_offset(), READ_BYTES).map_err(failed)?;
            for entry in entries {
                first = first.or_else(|| Some(entry.index()));
                last = Some(entry.log_id());
                if vote_damage.is_some() {
                    level = level.max(level_in(&entry).unwrap_or(0));
                }
                tail.push(entry);
            }
            tail.durable = last.map(|id| id.index);
            tail.shrink();
            from = next;
        }
        if let Some(damage) = vote_damage {
            if level < ALWAYS_BACKED_UP {
                return Err(damage.into());
            }
            tracing::warn!(directory = %directory.display(), "quorum-state is damaged; restoring it from its backup");
        }
        let shared = Arc::new(LogStoreInner {
            log: Arc::new(log),
            vote_writes: watch::Sender::default(),
            view: Mutex::new(LogStoreState {
                vote: state.vote,
                committed: state.committed,
                purged: state.purged,
                voters: state.voters.clone(),
                raft_id: state.raft_id,
                first: first.unwrap_or_else(|| state.purged.map_or(0, |id| id.index + 1)),
                last,
                tail,
            }),
        });
        let on_durable = {
            let shared = Arc::clone(&shared);
            move |index| {
                let mut view = shared.view.lock();
                let end = view.last.map(|id| id.index);
                view.tail.durable = Some(index).min(end);
                view.tail.shrink();
            }
        };
        let writer = LogWriter::start(
            Arc::clone(&shared.log),
            directory.to_owned(),
            lock,
            state,
            retry,
            on_durable,
        )
        .map_err(failed)?;
        Ok(Self { shared, writer })
    }

    /// Flushes the log, writes the quorum state and stops the writer. The directory can then be opened again.
    pub(crate) async fn close(&self) -> io::Result<()> {
        self.writer.run(LogWriterJob::Close).await
    }

    /// Stops retrying writes that fail for lack of file descriptors or disk space, because the process is shutting
    /// down. See [`LogWriter::end_timeout`].
    pub(crate) fn end_timeout(&self) {
        self.writer.end_timeout();
    }

    /// Watches the writes of this controller's vote.
    pub(super) fn vote_writes(&self) -> watch::Receiver<VoteWrite> {
        self.shared.vote_writes.subscribe()
    }

    /// Whether this controller has never voted and has never had an entry in its Raft log.
    pub(crate) fn is_blank(&self) -> bool {
        let view = self.shared.view.lock();
        view.vote.is_none() && view.last.is_none() && view.purged.is_none()
    }

    /// The voters' directory ids that are stored (pinned) in the quorum state file.
    pub(crate) fn pinned(&self) -> Vec<StoredVoterDirectoryId> {
        self.shared.view.lock().voters.clone()
    }

    /// Durably stores (pins) the voters' directory ids in the quorum state file.
    pub(crate) async fn pin(&self, voters: Vec<StoredVoterDirectoryId>) -> io::Result<()> {
        let written = voters.clone();
        self.writer
            .run(|done| LogWriterJob::Voters(written, done))
            .await?;
        self.shared.view.lock().voters = voters;
        Ok(())
    }

    /// This controller's stored Raft member id. `None` means that it uses its `node.id` as that id or, if it has never
    /// voted or stored an entry, that it has not chosen one yet.
    pub(crate) fn raft_id(&self) -> Option<u64> {
        self.shared.view.lock().raft_id
    }

    /// Durably stores this controller's Raft id.
    pub(crate) async fn take_raft_id(&self, id: u64) -> io::Result<()> {
        self.writer.run(|done| LogWriterJob::RaftId(id, done)).await?;
        self.shared.view.lock().raft_id = Some(id);
        Ok(())
    }

    /// Returns the log ids of the last entry and of the last entry known to be committed. The latter may lag the real
    /// commit index.
    pub(crate) fn pointers(&self) -> (Option<LogId>, Option<LogId>) {
        let view = self.shared.view.lock();
        (view.last, view.committed)
    }

    /// The log id of the last entry that was purged from the start of the log.
    pub(crate) fn purged(&self) -> Option<LogId> {
        self.shared.view.lock().purged
    }

    /// Reads the available entries in `start..end`, up to about `max_bytes` but at least one.
    pub(crate) async fn read(&self, start: u64, end: u64, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let (mut entries, from_disk) = {
            let view = self.shared.view.lock();
            let start = start.max(view.first);
            let end = end.min(view.last.map_or(0, |id| id.index + 1));
            if start >= end {
                return Ok(Vec::new());
            }
            match view.tail.first_index() {
                Some(first) if first <= start => {
                    let mut bytes = 0;
                    let entries = view
                        .tail
                        .range(start, end)
                        .take_while(|entry| {
                            let first = bytes == 0;
                            bytes += weight(entry);
                            first || bytes <= max_bytes
                        })
                        .cloned()
                        .collect();
                    return Ok(entries);
                }
                first => {
                    let disk_end = first.unwrap_or(end).min(end);
                    let in_memory: Vec<Entry> = view.tail.range(disk_end, end).cloned().collect();
                    (in_memory, (start, disk_end))
                }
            }
        };
        let mut found = loop {
            let log = Arc::clone(&self.shared.log);
            let read = tokio::task::spawn_blocking(move || read_disk(&log, from_disk, max_bytes));
            match read.await.map_err(io::Error::other)? {
                // Retry here, because Raft treats any error as a disk failure.
                Err(error) if is_exhaustion(&error) => tokio::time::sleep(RETRY_INTERVAL).await,
                read => break read?,
            }
        };
        if found.last().map(Entry::index) == from_disk.1.checked_sub(1) {
            let mut bytes: usize = found.iter().map(weight).sum();
            entries.retain(|entry| {
                bytes += weight(entry);
                bytes <= max_bytes
            });
            found.append(&mut entries);
        }
        Ok(found)
    }
}

/// Purges the entries up to `snapshot` if one of them is damaged, and returns the offset of the first remaining entry. The
/// writer stores `state` when it starts, and the next purge removes the files.
fn purge_damage(log: &Log, state: &mut QuorumState, snapshot: Option<LogId>) -> io::Result<Offset> {
    if let Some(last) = snapshot
        && let start = offset_after(last)?
        && let Some(damage) = find_damage(log, start)?
    {
        if log.log_end_offset() < start {
            purge_log(log, last)?;
        }
        state.purged = Some(last);
        tracing::warn!(%damage, "the metadata snapshot replaces damaged entries of the log");
        return Ok(start);
    }
    Ok(log.log_start_offset())
}

/// The first damage below `end`. It reads the batches, because opening a log does not scan its older segments.
fn find_damage(log: &Log, end: Offset) -> io::Result<Option<io::Error>> {
    let (mut from, end) = (log.log_start_offset(), end.min(log.log_end_offset()));
    while from < end {
        match read_log(log, from, end, READ_BYTES) {
            Err(error) if is_damage(&error) => return Ok(Some(error)),
            read => from = read?.1,
        }
    }
    Ok(None)
}

fn is_damage(error: &io::Error) -> bool {
    matches!(
        error.get_ref().and_then(|error| error.downcast_ref()),
        Some(StorageError::Corrupt { .. } | StorageError::Damaged { .. })
    )
}

/// The `metadata.version` that an entry finalizes.
fn level_in(entry: &Entry) -> Option<i16> {
    let Payload::Normal(command) = &entry.payload else {
        return None;
    };
    let records = MetadataEntry::decode(command.entry.clone()).ok()?.records;
    records.iter().rev().find_map(|record| match &record.record {
        Some(Record::Feature(feature)) if feature.name == METADATA_VERSION => feature.level.try_into().ok(),
        _ => None,
    })
}

/// Creates the log's directory if it is absent, and locks it against other processes until the returned file is closed.
pub(super) fn lock(directory: &Path) -> Result<File, LogStoreError> {
    let file = storage::create_dir_durably(directory).and_then(|()| File::create(directory.join(LOCK_FILE)));
    let file = file.map_err(|source| LogStoreError::Log {
        directory: directory.to_owned(),
        source,
    })?;
    storage::close_to_others(directory);
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(Errno::WOULDBLOCK) => Err(LogStoreError::InUse {
            directory: directory.to_owned(),
        }),
        Err(error) => Err(LogStoreError::Log {
            directory: directory.to_owned(),
            source: error.into(),
        }),
    }
}

/// Entries of `[start, end)` from the log, up to about `max_bytes`. Blocking.
fn read_disk(log: &Log, (start, end): (u64, u64), max_bytes: usize) -> io::Result<Vec<Entry>> {
    let mut found: Vec<Entry> = Vec::new();
    let mut bytes = 0;
    let mut from = offset(start)?;
    let upper = offset(end)?;
    while from < upper && bytes < max_bytes {
        let (entries, next) = read_log(log, from, upper, READ_BYTES.min(max_bytes - bytes))?;
        if entries.is_empty() {
            break;
        }
        bytes += entries.iter().map(weight).sum::<usize>();
        found.extend(entries);
        from = next;
    }
    Ok(found)
}

/// Performs one read of whole entries from the metadata log, and returns them with the next offset to read. Blocking.
fn read_log(log: &Log, from: Offset, upper: Offset, max_bytes: usize) -> io::Result<(Vec<Entry>, Offset)> {
    let outcome = log
        .read(ReadRequest {
            from,
            upper,
            max_bytes,
            min_one_batch: true,
        })
        .map_err(io::Error::other)?;
    let entries = codec::decode_all(outcome.bytes).collect::<Result<Vec<_>, _>>()?;
    if entries.is_empty() && from < upper {
        let what = format!("the metadata log has no entry at offset {from}, although it ends at {upper}");
        return Err(io::Error::new(io::ErrorKind::InvalidData, what));
    }
    Ok((entries, outcome.next_offset))
}

fn offset(index: u64) -> io::Result<Offset> {
    i64::try_from(index)
        .map(Offset)
        .map_err(|_| codec::CodecError::Index(index).into())
}

/// The storage configuration of the metadata log. It disables retention by time and size, because entries are removed
/// only after a snapshot covers them.
fn log_config() -> LogConfig {
    LogConfig {
        segment_bytes: 64 << 20,
        retention_ms: None,
        retention_bytes: None,
        flush_messages: 1,
        delete: false,
        compact: false,
        ..LogConfig::default()
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let start = match range.start_bound() {
            Bound::Included(&start) => start,
            Bound::Excluded(&start) => start + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(&end) => end + 1,
            Bound::Excluded(&end) => end,
            Bound::Unbounded => u64::MAX,
        };
        self.read(start, end, usize::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start, end, MESSAGE_BYTES).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.shared.view.lock().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let view = self.shared.view.lock();
        Ok(LogState {
            last_purged_log_id: view.purged,
            last_log_id: view.last,
        })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let vote = *vote;
        if i32::try_from(vote.leader_id.term).is_err() {
            return Err(codec::CodecError::Term(vote.leader_id.term).into());
        }
        let started = tokio::time::Instant::now();
        self.shared.vote_writes.send_replace(VoteWrite::Running);
        self.writer.run(|done| LogWriterJob::Vote(vote, done)).await?;
        self.shared
            .vote_writes
            .send_replace(VoteWrite::Done(vote, started.elapsed()));
        self.shared.view.lock().vote = Some(vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.shared.view.lock().committed = committed;
        self.writer.send(LogWriterJob::Committed(committed))
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.shared.view.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let mut batches = BytesMut::new();
        for entry in &entries {
            batches.extend_from_slice(&codec::encode(entry)?);
        }
        let Some(last) = entries.last().map(Entry::log_id) else {
            callback.io_completed(Ok(()));
            return Ok(());
        };
        {
            let mut view = self.shared.view.lock();
            if view.last.is_none_or(|last| last.index < view.first) {
                view.first = entries.first().map_or(view.first, Entry::index);
            }
            view.last = Some(last);
            for entry in entries {
                view.tail.push(entry);
            }
        }
        self.writer.send(LogWriterJob::Append {
            batches: batches.freeze(),
            last_index: last.index,
            flushed: callback,
        })
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> io::Result<()> {
        let keep = match last_log_id {
            Some(id) => offset_after(id)?,
            None => Offset::ZERO,
        };
        {
            let mut view = self.shared.view.lock();
            if view.last <= last_log_id {
                return Ok(());
            }
            view.tail.truncate(last_log_id.map_or(0, |id| id.index + 1));
            view.last = last_log_id.max(view.purged);
        }
        self.writer.run(|done| LogWriterJob::Truncate(keep, done)).await
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        {
            let mut view = self.shared.view.lock();
            view.tail.purge(log_id.index);
            view.purged = Some(log_id);
            view.first = view.first.max(log_id.index + 1);
            view.last = view.last.max(Some(log_id));
        }
        // Raft sends no heartbeat during this call, so it does not wait for the disk. The writer keeps the order, and
        // fails every later job if this one fails.
        self.writer
            .send(LogWriterJob::Purge(log_id, oneshot::channel().0))
    }
}
