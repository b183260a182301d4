//! Decides which writes a log directory admits, and in which order the others follow. This module does no I/O.
//!
//! | A write | is admitted while the unsynced bytes are below |
//! |---|---|
//! | of a heavy producer, or of a copy | the limit |
//! | of an in-sync follower | twice the limit |
//! | to a log that has few unsynced bytes | three times the limit |
//!
//! Waiting writes are granted in the order of [`WriterKind`], except that each kind has a share of what the disk stores.
//! Within a kind, the logs get equal numbers of bytes, so a log that writes rarely goes to the front.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::fair_queue::{FairQueue, RequestKey};

/// A log may always have this many unsynced bytes.
const ALWAYS_ADMITTED: u64 = 4 << 10;
/// A log is light if it needs at most this fraction of the room that is left for light logs.
const LIGHT_FRACTION: u64 = 32;
/// How long room stays reserved for a granted write. Its records may have to come from another broker, for which nobody
/// else should wait.
const PROMISE_TIME: Duration = Duration::from_millis(50);

/// Who writes, in the order of priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WriterKind {
    /// A follower that has all committed records.
    Follower,
    /// A producer or a mirror link.
    Producer,
    /// A replica that is catching up, or is moving between disks.
    Copy,
}

impl WriterKind {
    const ALL: [Self; 3] = [Self::Follower, Self::Producer, Self::Copy];

    /// The multiple of the limit from which its heavy writes wait.
    fn limits(self) -> u64 {
        match self {
            Self::Follower => 2,
            Self::Producer | Self::Copy => 1,
        }
    }

    /// Its part of `stored` bytes while it waits. The shares add up to less than the whole, so an excess always drains.
    fn share_of(self, stored: u64) -> i64 {
        match self {
            Self::Follower | Self::Copy => stored as i64 / 3,
            Self::Producer => stored as i64 / 8,
        }
    }
}

/// A write that has not been appended yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingWrite {
    /// Who writes.
    pub kind: WriterKind,
    /// The size of the batches.
    pub bytes: u64,
    /// The serial number of the log.
    pub(crate) log: usize,
    /// The bytes of that log that count against the limit already.
    pub log_unsynced: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct DirectoryLoad {
    pub(super) unsynced: u64,
    pub(super) limit: u64,
}

impl DirectoryLoad {
    /// A directory that is held admits only the writes that it always admits.
    pub(super) fn held_if(self, is_held: bool) -> Self {
        Self {
            limit: if is_held { 0 } else { self.limit },
            ..self
        }
    }

    /// `is_overtaking` says whether a write of the same or a higher priority is waiting.
    pub(super) fn admits(self, write: PendingWrite, is_overtaking: bool) -> bool {
        let light = (3 * self.limit).saturating_sub(self.unsynced) / LIGHT_FRACTION;
        write.log_unsynced.saturating_add(write.bytes) <= light.max(ALWAYS_ADMITTED)
            || (!is_overtaking && self.has_room_for(write.kind))
    }

    /// The size of the write does not matter, so that a batch that exceeds the limit has its turn too.
    fn has_room_for(self, kind: WriterKind) -> bool {
        self.unsynced < kind.limits() * self.limit
    }

    /// A granted write must get past the light logs' bytes, or its share would not be guaranteed.
    pub(super) fn tolerates(self, kind: WriterKind, was_granted: bool) -> bool {
        self.unsynced < self.limit * if was_granted { 4 } else { kind.limits() + 1 }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TicketKey {
    kind: WriterKind,
    request: RequestKey,
}

/// The waiting writes of one kind.
#[derive(Debug)]
struct KindQueue<T> {
    waiting: FairQueue<T>,
    /// The bytes of its share that it has not used. It is negative after a write that exceeded them.
    due: i64,
}

/// The waiting writes of a log directory, each with a `T` that wakes its writer.
#[derive(Debug)]
pub(super) struct WriteQueue<T> {
    kinds: [KindQueue<T>; 3],
    serial: u64,
    /// The granted writes whose room is still reserved: their expiry, their ticket and their size.
    promises: VecDeque<(Instant, TicketKey, u64)>,
    promised: u64,
    /// When a write first waited after the last sync or grant. It outlasts the writes that give up.
    stalled_since: Option<Instant>,
}

impl<T> Default for WriteQueue<T> {
    fn default() -> Self {
        Self {
            kinds: std::array::from_fn(|_| KindQueue {
                waiting: FairQueue::default(),
                due: 0,
            }),
            serial: 0,
            promises: VecDeque::new(),
            promised: 0,
            stalled_since: None,
        }
    }
}

impl<T> WriteQueue<T> {
    pub(super) fn push(&mut self, write: PendingWrite, waiter: T, now: Instant) -> TicketKey {
        self.serial += 1;
        let (kind, log, serial) = (write.kind, write.log, self.serial);
        let request = RequestKey { log, serial };
        self.kinds[kind as usize]
            .waiting
            .push(request, write.bytes, waiter);
        self.stalled_since.get_or_insert(now);
        TicketKey { kind, request }
    }

    /// Removes a waiting write, or frees the room of a granted one.
    pub(super) fn remove(&mut self, key: TicketKey) -> Option<T> {
        if let Some(at) = self.promises.iter().position(|&(_, other, _)| other == key) {
            self.promised -= self.promises.remove(at).map_or(0, |(.., bytes)| bytes);
        }
        let removed = self.kinds[key.kind as usize].waiting.remove(key.request);
        self.forfeit_unused_shares();
        removed
    }

    /// Gives each waiting kind its share of the bytes that a sync has stored.
    pub(super) fn on_stored(&mut self, bytes: u64, now: Instant) {
        self.stalled_since = self.first_waiting().map(|_| now);
        for (kind, queue) in WriterKind::ALL.into_iter().zip(&mut self.kinds) {
            queue.due += kind.share_of(bytes);
        }
        self.forfeit_unused_shares();
    }

    /// Takes a write that had no ticket out of its kind's share, if there is anything to take.
    pub(super) fn charge(&mut self, write: PendingWrite) {
        self.kinds[write.kind as usize].charge(write.bytes);
    }

    /// Removes the writes that may be appended now, and reserves their room. `load` does not include reserved room.
    pub(super) fn grant(&mut self, load: DirectoryLoad, now: Instant) -> Vec<T> {
        while let Some(&(_, _, bytes)) = self.promises.front().filter(|(expiry, ..)| *expiry <= now) {
            self.promises.pop_front();
            self.promised -= bytes;
        }
        let mut granted = Vec::new();
        while let Some(kind) = self.next_kind(load) {
            let queue = &mut self.kinds[kind as usize];
            let (request, bytes, waiter) = queue.waiting.pop().expect("the kind is waiting");
            queue.charge(bytes);
            let key = TicketKey { kind, request };
            self.stalled_since = self.first_waiting().map(|_| now);
            self.promises.push_back((now + PROMISE_TIME, key, bytes));
            self.promised += bytes;
            granted.push(waiter);
        }
        self.forfeit_unused_shares();
        granted
    }

    fn next_kind(&self, load: DirectoryLoad) -> Option<WriterKind> {
        let load = DirectoryLoad {
            unsynced: load.unsynced + self.promised,
            ..load
        };
        let is_owed = |kind: &WriterKind| self.kinds[*kind as usize].due > 0;
        let first = self.first_waiting().filter(|&kind| load.has_room_for(kind));
        self.waiting_kinds().find(is_owed).or(first)
    }

    fn waiting_kinds(&self) -> impl Iterator<Item = WriterKind> {
        let is_waiting = |kind: &WriterKind| !self.kinds[*kind as usize].waiting.is_empty();
        WriterKind::ALL.into_iter().filter(is_waiting)
    }

    fn forfeit_unused_shares(&mut self) {
        for queue in self.kinds.iter_mut().filter(|queue| queue.waiting.is_empty()) {
            queue.due = queue.due.min(0);
        }
    }

    pub(super) fn first_waiting(&self) -> Option<WriterKind> {
        self.waiting_kinds().next()
    }

    pub(super) fn promised(&self) -> u64 {
        self.promised
    }

    pub(super) fn stalled_since(&self) -> Option<Instant> {
        self.stalled_since
    }
}

impl<T> KindQueue<T> {
    /// A kind that has had the disk to itself owes no more than one write, so its share applies as soon as others compete.
    fn charge(&mut self, bytes: u64) {
        self.due = (self.due - bytes as i64).max(self.due.min(-(bytes as i64)));
    }
}
