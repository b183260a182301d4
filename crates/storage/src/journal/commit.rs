//! Writes groups to the journal in two stages, so that one thread can prepare a group while another syncs the last one.
//!
//! A group takes the writer's lock before it releases the builder's. So groups are written, synced and acknowledged in the
//! order of their sequence numbers, and at most one is ever unsynced in the files.

use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use parking_lot::MutexGuard;

use super::file::JournalFile;
use super::format::{BLOCK, ENTRY_HEADER_LEN, GroupBuffer, GroupHeader, MAX_GROUP_BYTES};
use super::sequence::SequenceFile;
use super::space::NextGroupCommitPosition;
use super::{Journal, MAX_ENTRY_BYTES, PerLog};
use crate::flush::{FLUSH_SECONDS, FLUSHES, count_failure};
use crate::log::{AddToGroupCommitResult, JournaledEntry, Log};
use crate::metric_names;
use crate::prefetch::{NextWork, prefetched};
use crate::segment::FileWrite;

/// The room that a group must have left to take any entry.
const ROOM_FOR_ENTRY: usize = MAX_ENTRY_BYTES + ENTRY_HEADER_LEN;
/// The bytes from which a group takes no further entry.
pub(crate) const FULL_GROUP_BYTES: u64 = (MAX_GROUP_BYTES - ROOM_FOR_ENTRY) as u64;
/// The least room in a file for which a group is begun.
const MIN_SLOT_BYTES: u64 = (ROOM_FOR_ENTRY + BLOCK) as u64;

static COMMITS: LazyLock<metrics::Counter> =
    LazyLock::new(|| metrics::counter!(metric_names::JOURNAL_COMMITS_TOTAL));
static WRITTEN_BYTES: LazyLock<metrics::Counter> =
    LazyLock::new(|| metrics::counter!(metric_names::JOURNAL_WRITTEN_BYTES_TOTAL));

/// The result of a group commit for one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommitOutcome {
    /// Everything that was appended before the commit is durable.
    Durable,
    /// The log must be flushed directly.
    NeedsFlush,
}

/// The stage that gives a group its place and its entries.
#[derive(Debug)]
pub(super) struct GroupBuilder {
    group: GroupBuffer,
    /// The file of the last group.
    pub(super) file: Option<Arc<JournalFile>>,
    /// The use of a file that the last group was in, or `None` if that group found no room.
    activation: Option<u64>,
}

impl GroupBuilder {
    pub(super) fn new() -> Self {
        Self {
            group: GroupBuffer::new(MAX_GROUP_BYTES),
            file: None,
            activation: None,
        }
    }
}

/// The stage that writes a group, syncs it and advances its logs' durable offsets.
#[derive(Debug)]
pub(super) struct GroupWriter {
    group: GroupBuffer,
    pub(super) sequence: SequenceFile,
}

impl GroupWriter {
    pub(super) fn new(sequence: SequenceFile) -> Self {
        Self {
            group: GroupBuffer::new(MAX_GROUP_BYTES),
            sequence,
        }
    }
}

/// A group that has taken its logs' bytes and its place in the journal.
#[must_use = "the next group would follow a gap"]
pub(crate) struct PreparedGroup<'a> {
    journal: &'a Journal,
    builder: MutexGuard<'a, GroupBuilder>,
    /// `None` if the group has no entry.
    place: Option<(Arc<JournalFile>, NextGroupCommitPosition)>,
    /// The outcome for each log that the group covers, if the commit succeeds.
    outcomes: PerLog<CommitOutcome>,
    /// Each entry, with the index of its log.
    entries: PerLog<(usize, JournaledEntry)>,
    bytes: u64,
}

impl Journal {
    /// Waits for the groups in progress, and keeps others from starting.
    pub(super) fn exclude_groups(&self) -> (MutexGuard<'_, GroupBuilder>, MutexGuard<'_, GroupWriter>) {
        (self.builder.lock(), self.writer.lock())
    }

    /// If the journal is full, waits for a checkpoint or a new file, at most for the time that `timeout` returns.
    pub(crate) fn wait_for_room(&self, timeout: impl FnOnce() -> Duration) {
        let mut space = self.space.lock();
        if space.is_behind(MIN_SLOT_BYTES) {
            let deadline = Instant::now() + MutexGuard::unlocked(&mut space, timeout);
            while space.is_behind(MIN_SLOT_BYTES)
                && self.is_enabled()
                && !self.space_changed.wait_until(&mut space, deadline).timed_out()
            {}
        }
    }

    /// Prepares a group for as many of the `count` logs as fit, in their order. If the journal has no room or takes no entries, the group
    /// covers all of them, and sends them to direct flushes.
    pub(crate) fn prepare<'l>(
        &self,
        count: usize,
        logs: impl Iterator<Item = &'l Arc<Log>>,
    ) -> PreparedGroup<'_> {
        let mut prepared = PreparedGroup {
            journal: self,
            builder: self.builder.lock(),
            place: None,
            outcomes: PerLog::new(),
            entries: PerLog::new(),
            bytes: 0,
        };
        if !self.is_enabled() {
            prepared.outcomes.resize(count, CommitOutcome::NeedsFlush);
        } else if let Some((file, slot)) = self.open_slot(&mut prepared.builder) {
            prepared.fill(file, slot, logs);
        } else {
            metrics::counter!(metric_names::JOURNAL_FULL_TOTAL).increment(count as u64);
            prepared.outcomes.resize(count, CommitOutcome::NeedsFlush);
        }
        prepared
    }

    /// Commits all of `logs`, one group after the other.
    #[cfg(test)]
    pub(crate) fn commit(&self, logs: &[&Arc<Log>], write: FileWrite) -> PerLog<CommitOutcome> {
        let mut outcomes = PerLog::new();
        while let rest @ [_, ..] = &logs[outcomes.len()..] {
            let group = self.prepare(rest.len(), rest.iter().copied());
            let covered = &rest[..group.logs()];
            outcomes.extend(group.commit(covered, write));
        }
        outcomes
    }

    /// Finds room for a group, and opens its file.
    fn open_slot(&self, builder: &mut GroupBuilder) -> Option<(Arc<JournalFile>, NextGroupCommitPosition)> {
        let slot = self.space.lock().slot(MIN_SLOT_BYTES, Instant::now());
        let activation = slot.map(|slot| slot.activation);
        if std::mem::replace(&mut builder.activation, activation) != activation || slot.is_none() {
            self.space_changed.notify_all();
        }
        let slot = slot?;
        if builder.file.as_ref().is_none_or(|file| file.id() != slot.file) {
            builder.file = None;
            match JournalFile::open(self.folder(), slot.file) {
                Ok(file) => builder.file = Some(Arc::new(file)),
                Err(error) if error.is_exhaustion() => {}
                Err(error) => self.fail(&error),
            }
        }
        Some((builder.file.clone()?, slot))
    }
}

impl PreparedGroup<'_> {
    fn fill<'l>(
        &mut self,
        file: Arc<JournalFile>,
        slot: NextGroupCommitPosition,
        logs: impl Iterator<Item = &'l Arc<Log>>,
    ) {
        let (journal, group) = (self.journal, &mut self.builder.group);
        let room = slot.room.min(MAX_GROUP_BYTES as u64) as usize;
        let mut new_in_file = PerLog::new();
        group.clear();
        for (index, log) in logs.enumerate() {
            if group.len() + ROOM_FOR_ENTRY > room {
                break;
            }
            let outcome = match log.offer_to_journal(group, slot.activation) {
                AddToGroupCommitResult::Entry(entry) => {
                    new_in_file.extend(entry.is_first_in_file.then(|| Arc::downgrade(log)));
                    self.entries.push((index, entry));
                    CommitOutcome::Durable
                }
                AddToGroupCommitResult::Nothing => CommitOutcome::Durable,
                AddToGroupCommitResult::NeedsFlush => CommitOutcome::NeedsFlush,
            };
            self.outcomes.push(outcome);
        }
        if group.is_empty() {
            return;
        }
        self.bytes = group.len() as u64;
        // A compressed group leaves a gap, so that the files' size still limits the bytes that a replay writes.
        let extent = group.len().next_multiple_of(BLOCK) as u64;
        journal.space.lock().on_prepared(extent, new_in_file.into_iter());
        // No log is locked meanwhile, so appends do not wait for it.
        if journal.policy().compresses {
            group.compress();
        }
        let header = GroupHeader {
            sequence: slot.sequence,
            replay_from: slot.replay_from,
        };
        group.finish(slot.file, header);
        self.place = Some((file, slot));
    }

    /// The number of logs that the group covers.
    pub(crate) fn logs(&self) -> usize {
        self.outcomes.len()
    }

    /// The size of its entries before compression.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Writes and syncs the group once the last one has ended, and returns the outcome for each of the `logs` that it covers.
    /// `write` says whether the bytes must also be in their segments' files before they count as durable.
    pub(crate) fn commit(self, logs: &[&Arc<Log>], write: FileWrite) -> PerLog<CommitOutcome> {
        let Self {
            journal,
            mut builder,
            place,
            mut outcomes,
            entries,
            ..
        } = self;
        assert_eq!(
            logs.len(),
            outcomes.len(),
            "a group is committed with its own logs"
        );
        let writer = &mut *journal.writer.lock();
        std::mem::swap(&mut builder.group, &mut writer.group);
        drop(builder);
        // A log without an entry may have had its bytes in the last group, so a failure of that group concerns it too.
        if journal.mode.get().has_failed() {
            outcomes.fill(CommitOutcome::NeedsFlush);
            return outcomes;
        }
        let Some((file, slot)) = place else {
            return outcomes;
        };
        let began = Instant::now();
        let written = file.write_group(&writer.group, slot.position);
        let took = began.elapsed();
        FLUSH_SECONDS.record(took);
        FLUSHES.increment(1);
        let recorded = written
            .inspect_err(|error| {
                count_failure(error);
                journal.fail(error);
            })
            .and_then(|bytes| {
                journal.space.lock().on_synced(slot);
                let stored = prefetched(NextWork::Progress, &entries, |&(at, _)| &**logs[at])
                    .map(|&(at, entry)| logs[at].release_unsynced(entry.mark));
                journal.write_limiter().on_stored(stored.sum());
                COMMITS.increment(1);
                WRITTEN_BYTES.increment(bytes);
                journal.record_sequence(&mut writer.sequence, slot.sequence, write)
            });
        let Ok(may_defer) = recorded else {
            outcomes.fill(CommitOutcome::NeedsFlush);
            return outcomes;
        };
        assert!(
            journal.space.lock().is_synced(slot),
            "a group is acknowledged only after its sync"
        );
        for (at, entry) in entries {
            let log = logs[at];
            if !may_defer {
                log.write_buffered();
            }
            if !log.publish_journaled(entry) {
                let requests = logs.iter().zip(&mut outcomes);
                for (_, outcome) in requests.filter(|(other, _)| Arc::ptr_eq(other, log)) {
                    *outcome = CommitOutcome::NeedsFlush;
                }
            }
        }
        outcomes
    }
}
