//! The life cycle of a journal's files, as a pure state machine.
//!
//! ```text
//! allocated → spare → active → sealed → (checkpoint) → spare → … → removed
//! ```
//! The journal grows with the load, up to its capacity, and shrinks again when it is idle.

use std::{
    collections::VecDeque,
    ops::RangeInclusive,
    time::{Duration, Instant},
};

use super::format::{BLOCK, JournalFileId};

/// The size of the smallest file.
pub(super) const MIN_FILE_BYTES: u64 = 1 << 20;
/// The size of the largest file.
pub(super) const MAX_FILE_BYTES: u64 = 16 << 20;
/// The smallest capacity: one file is written while the other is checkpointed.
pub(super) const MIN_CAPACITY: u64 = 2 * MIN_FILE_BYTES;
/// The age of the oldest entry at which a checkpoint begins. It is below the 30 s after which Linux writes dirty pages
/// back by default, which it does without pacing.
pub(super) const CHECKPOINT_AGE: Duration = Duration::from_secs(15);
/// The journaled bytes per log from which a checkpoint costs little more than writing them. It then begins early, because
/// a journal that grows instead has to fill its new files with zeroes.
const CHECKPOINT_BYTES_PER_LOG: u64 = 256 << 10;
/// How long an empty journal keeps more than [`MIN_CAPACITY`].
const SHRINK_AFTER: Duration = Duration::from_secs(300);

/// A journal file and its size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct JournalFileWithSize {
    pub(super) id: JournalFileId,
    pub(super) size: u64,
}

/// A file with entries that recovery would replay.
#[derive(Debug)]
struct UncheckpointedJournalFile<L> {
    file: JournalFileWithSize,
    /// The position of the next group.
    position: u64,
    /// The sequence after that of the file's last group.
    next_sequence: u64,
    activated: Instant,
    /// The logs that have entries in the file.
    logs: Vec<L>,
}

/// A file that the next groups may overwrite.
#[derive(Debug)]
struct SpareJournalFile {
    file: JournalFileWithSize,
    /// The sequence after that of the last group that it still holds, or 0.
    next_sequence: u64,
}

/// The place for the next group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NextGroupCommitPosition {
    pub(super) file: JournalFileId,
    pub(super) position: u64,
    pub(super) room: u64,
    pub(super) sequence: u64,
    pub(super) replay_from: u64,
    /// A number that identifies this use of the file.
    pub(super) activation: u64,
}

/// The sealed files that one checkpoint covers.
#[derive(Debug)]
pub(super) struct CheckpointPlan<L> {
    pub(super) files: Vec<JournalFileId>,
    /// The logs to sync. A log appears once for each file in which it has entries.
    pub(super) logs: Vec<L>,
    /// The first sequence that is still needed after the checkpoint.
    pub(super) replay_from: u64,
}

/// The next change to the set of files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Resize {
    Allocate(u64),
    Remove(JournalFileId),
}

/// The files of one journal. `L` refers to a log.
#[derive(Debug)]
pub(super) struct JournalSpaceAllocator<L> {
    capacity_range: RangeInclusive<u64>,
    /// The bytes that the disks have shown that they can replay in a short time.
    replayable_bytes: u64,
    /// Whether the last attempt to add a file has failed, so that the existing files must do.
    cannot_grow: bool,
    spare: VecDeque<SpareJournalFile>,
    /// Oldest first. All but the last are sealed.
    live: VecDeque<UncheckpointedJournalFile<L>>,
    is_last_active: bool,
    activations: u64,
    next_sequence: u64,
    /// The groups from this sequence on are prepared, but not synced.
    synced_below: u64,
    replay_from: u64,
    /// The `replay_from` of the last synced group.
    replay_from_in_group: u64,
    /// When a group last needed space, if one ever did.
    last_needed: Option<Instant>,
}

impl<L: Clone> JournalSpaceAllocator<L> {
    pub(super) fn new() -> Self {
        Self {
            capacity_range: 0..=0,
            replayable_bytes: 0,
            cannot_grow: false,
            spare: VecDeque::new(),
            live: VecDeque::new(),
            is_last_active: false,
            activations: 0,
            next_sequence: 1,
            synced_below: 1,
            replay_from: 1,
            replay_from_in_group: 1,
            last_needed: None,
        }
    }

    /// Returns whether the capacity changed.
    pub(super) fn set_capacity(&mut self, bytes: RangeInclusive<u64>) -> bool {
        let usable = |&bytes: &u64| if bytes == 0 { 0 } else { bytes.max(MIN_CAPACITY) };
        let range = usable(bytes.start())..=usable(bytes.end());
        std::mem::replace(&mut self.capacity_range, range.clone()) != range
    }

    /// Lets the capacity rise to `bytes`, within its range.
    pub(super) fn set_replayable_bytes(&mut self, bytes: u64) {
        self.replayable_bytes = bytes;
    }

    /// The limit on the total size of the files. 0 disables the journal.
    fn capacity(&self) -> u64 {
        let (&least, &most) = (self.capacity_range.start(), self.capacity_range.end());
        self.replayable_bytes.max(least).min(most)
    }

    /// The size of all files.
    pub(super) fn total_bytes(&self) -> u64 {
        self.live_bytes() + self.spare_bytes()
    }

    /// The bytes that recovery would replay.
    pub(super) fn used_bytes(&self) -> u64 {
        self.live.iter().map(|live| live.position).sum()
    }

    /// The size at which the journal is full.
    fn usable_bytes(&self) -> u64 {
        let limit = if self.cannot_grow {
            self.total_bytes()
        } else {
            u64::MAX
        };
        self.capacity().min(limit)
    }

    fn live_bytes(&self) -> u64 {
        self.live.iter().map(|live| live.file.size).sum()
    }

    fn spare_bytes(&self) -> u64 {
        self.spare.iter().map(|spare| spare.file.size).sum()
    }

    pub(super) fn files(&self) -> Vec<JournalFileWithSize> {
        let live = self.live.iter().map(|live| live.file);
        live.chain(self.spare.iter().map(|spare| spare.file)).collect()
    }

    /// The logs with entries that recovery would replay, once for each file.
    pub(super) fn logs(&self) -> Vec<L> {
        self.live
            .iter()
            .flat_map(|live| live.logs.iter().cloned())
            .collect()
    }

    fn active_room(&self) -> u64 {
        let active = self.live.back().filter(|_| self.is_last_active);
        active.map_or(0, |active| active.file.size - active.position)
    }

    /// Whether a group of at least `least` bytes finds no room now, but will after a checkpoint or an allocation.
    pub(super) fn is_behind(&self, least: u64) -> bool {
        !self.live.is_empty() && self.spare.is_empty() && self.active_room() < least
    }

    /// Finds room for a group of at least `least` bytes, in a new active file if necessary. Returns `None` if the
    /// journal is full or has no file yet.
    pub(super) fn slot(&mut self, least: u64, now: Instant) -> Option<NextGroupCommitPosition> {
        self.last_needed = Some(now);
        if self.active_room() < least {
            self.is_last_active = false;
            let SpareJournalFile { file, next_sequence } = self.spare.pop_front()?;
            assert!(
                next_sequence <= self.replay_from,
                "a file is reused only after its checkpoint"
            );
            self.live.push_back(UncheckpointedJournalFile {
                file,
                // The first block is for checkpoint markers.
                position: BLOCK as u64,
                next_sequence: self.next_sequence,
                activated: now,
                logs: Vec::new(),
            });
            self.is_last_active = true;
            self.activations += 1;
        }
        let active = self.live.back()?;
        Some(NextGroupCommitPosition {
            file: active.file.id,
            position: active.position,
            room: active.file.size - active.position,
            sequence: self.next_sequence,
            replay_from: self.replay_from,
            activation: self.activations,
        })
    }

    /// Records that a group takes `bytes` of the last [`Self::slot`]. `logs` had no entry in that file before. No checkpoint
    /// may begin between that call and [`Self::on_synced`].
    pub(super) fn on_prepared(&mut self, bytes: u64, logs: impl Iterator<Item = L>) {
        let active = self.live.back_mut().expect("a slot is in the active file");
        self.next_sequence += 1;
        active.position += bytes;
        active.next_sequence = self.next_sequence;
        active.logs.extend(logs);
    }

    /// Records that the group in `slot` is durable.
    pub(super) fn on_synced(&mut self, slot: NextGroupCommitPosition) {
        assert_eq!(slot.sequence, self.synced_below, "groups are synced in order");
        self.synced_below += 1;
        self.replay_from_in_group = slot.replay_from;
    }

    /// Whether the group in `slot` and all earlier ones are durable.
    pub(super) fn is_synced(&self, slot: NextGroupCommitPosition) -> bool {
        slot.sequence < self.synced_below
    }

    /// When the next checkpoint is due, if there are entries.
    pub(super) fn checkpoint_due(&self) -> Option<Instant> {
        let oldest = self.live.front()?;
        let sealed = self.live.iter().rev().skip(usize::from(self.is_last_active));
        let sealed_bytes: u64 = sealed.clone().map(|live| live.file.size).sum();
        let logs = sealed.map(|live| live.logs.len() as u64).max().unwrap_or(0);
        let enough = (logs * CHECKPOINT_BYTES_PER_LOG).max(MAX_FILE_BYTES);
        let is_due = sealed_bytes >= enough.min(self.usable_bytes() / 2)
            || (sealed_bytes > 0 && self.is_nearly_full());
        Some(oldest.activated + if is_due { Duration::ZERO } else { CHECKPOINT_AGE })
    }

    /// The time over which a checkpoint that begins now may be spread, so that it ends before the next one is due.
    pub(super) fn checkpoint_spread(&self, now: Instant) -> Duration {
        let age = self.live.front().map(|oldest| now - oldest.activated);
        age.unwrap_or_default().min(CHECKPOINT_AGE) * 2 / 3
    }

    /// Whether a running checkpoint must stop pausing, because groups may soon find no room.
    pub(super) fn is_nearly_full(&self) -> bool {
        self.live_bytes() > self.usable_bytes() / 4 * 3
    }

    /// The time in which the journal fills up, at the rate at which it has received its entries.
    pub(super) fn time_until_full(&self, now: Instant) -> Duration {
        let Some(oldest) = self.live.front() else {
            return Duration::MAX;
        };
        let free = self.usable_bytes().saturating_sub(self.live_bytes());
        let age = now.saturating_duration_since(oldest.activated);
        age.mul_f64(free as f64 / self.used_bytes() as f64)
    }

    /// Plans a checkpoint of the sealed files. The active file is sealed first if it is the oldest.
    pub(super) fn begin_checkpoint(&mut self) -> Option<CheckpointPlan<L>> {
        let keeps_active = self.is_last_active && self.live.len() > 1;
        self.is_last_active = keeps_active;
        let sealed = self.live.range(..self.live.len() - usize::from(keeps_active));
        Some(CheckpointPlan {
            replay_from: sealed.clone().next_back()?.next_sequence,
            files: sealed.clone().map(|live| live.file.id).collect(),
            logs: sealed.flat_map(|live| live.logs.iter().cloned()).collect(),
        })
    }

    /// Makes the files of a checkpoint reusable, once its logs are synced and its markers are durable.
    pub(super) fn on_checkpointed(&mut self, plan: &CheckpointPlan<L>) {
        assert!(
            plan.replay_from <= self.synced_below,
            "a checkpoint covers only synced groups"
        );
        for live in self.live.drain(..plan.files.len()) {
            self.spare.push_back(SpareJournalFile {
                file: live.file,
                next_sequence: live.next_sequence,
            });
        }
        self.replay_from = plan.replay_from;
    }

    /// Decides on the next file to allocate or remove. A file to remove is forgotten immediately.
    pub(super) fn resize(&mut self, now: Instant) -> Option<Resize> {
        let is_idle = self.live.is_empty() && self.shrink_due().is_none_or(|due| due <= now);
        let capacity = self.capacity();
        let limit = if is_idle {
            capacity.min(MIN_CAPACITY)
        } else {
            capacity
        };
        let total = self.total_bytes();
        // The only durable record of the last checkpoint may be in a spare file, until a group repeats it.
        let may_remove = self.live.is_empty() || self.replay_from_in_group == self.replay_from;
        if total > limit {
            // The last file stays until the shutdown. Recovery reports a token without a journal as a loss.
            let may_remove = may_remove && self.live.len() + self.spare.len() > 1;
            let largest = (0..self.spare.len()).max_by_key(|&at| self.spare[at].file.size)?;
            return may_remove
                .then(|| self.spare.remove(largest))?
                .map(|spare| Resize::Remove(spare.file.id));
        }
        let largest = (capacity / 8).clamp(MIN_FILE_BYTES, MAX_FILE_BYTES);
        let wanted = (self.live_bytes() / 2).clamp(MIN_FILE_BYTES, largest);
        let size = wanted.min(limit - total) / MIN_FILE_BYTES * MIN_FILE_BYTES;
        (!is_idle && self.spare_bytes() < size).then_some(Resize::Allocate(size))
    }

    /// Whether a new file of `size` bytes can wait for its last `unfilled` bytes, because groups still have enough room.
    /// Filling thereby keeps pace with a heavy load, and ends while a quarter of `size` is still free.
    pub(super) fn may_pause_filling(&self, size: u64, unfilled: u64) -> bool {
        self.spare_bytes() + self.active_room() > (MIN_FILE_BYTES + size + unfilled) / 4
    }

    /// A spare file, if there is one, and the marker of the last checkpoint.
    pub(super) fn spare_for_marker(&self) -> Option<(JournalFileId, u64)> {
        Some((self.spare.front()?.file.id, self.replay_from))
    }

    /// When the journal shrinks if it is empty and no group needs space until then.
    pub(super) fn shrink_due(&self) -> Option<Instant> {
        Some(self.last_needed? + SHRINK_AFTER)
    }

    pub(super) fn on_allocation_failed(&mut self) {
        self.cannot_grow = true;
    }

    pub(super) fn on_allocated(&mut self, file: JournalFileWithSize) {
        self.cannot_grow = false;
        self.spare.push_back(SpareJournalFile {
            file,
            next_sequence: 0,
        });
    }
}

#[cfg(test)]
mod tests;
