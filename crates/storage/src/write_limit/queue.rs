//! Decides which writes a log directory admits, and in which order the others follow. This module does no I/O.
//!
//! | A write | is admitted while the unsynced bytes are below |
//! |---|---|
//! | of a heavy producer, or of a copy | the limit |
//! | of an in-sync follower | twice the limit |
//! | to a log that has few unsynced bytes, unless its producer writes much to other logs | three times the limit |
//!
//! Waiting writes are granted in the order of [`WriterKind`], except that each kind has a share of what the disk stores.
//! Within a kind, the writers get equal numbers of bytes, so one that writes rarely goes to the front.

use std::collections::{BTreeMap, VecDeque};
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
    /// Identifies the writer among those of its kind. It is the log's serial number, unless the caller knows the producer.
    pub writer: usize,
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

    /// `is_overtaking` says whether a write of the same or a higher priority is waiting. If a producer's write could pass
    /// only because its log is light, `take_light` gets the most bytes that a light writer may have, and decides.
    pub(super) fn admits(
        self,
        write: PendingWrite,
        is_overtaking: bool,
        take_light: impl FnOnce(u64) -> bool,
    ) -> bool {
        let log_unsynced = write.log_unsynced.saturating_add(write.bytes);
        let light = (3 * self.limit).saturating_sub(self.unsynced) / LIGHT_FRACTION;
        (!is_overtaking && self.has_room_for(write.kind))
            || log_unsynced <= ALWAYS_ADMITTED
            || (log_unsynced <= light && (write.kind != WriterKind::Producer || take_light(light)))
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
    /// The bytes with which each producer has recently passed the queue, and the bytes that were stored in that time.
    light_bytes: BTreeMap<usize, u64>,
    stored_meanwhile: u64,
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
            light_bytes: BTreeMap::new(),
            stored_meanwhile: 0,
        }
    }
}

impl<T> WriteQueue<T> {
    pub(super) fn push(&mut self, write: PendingWrite, waiter: T, now: Instant) -> TicketKey {
        self.serial += 1;
        let (kind, owner, serial) = (write.kind, write.writer, self.serial);
        let request = RequestKey { owner, serial };
        self.kinds[kind as usize]
            .waiting
            .push(request, write.bytes, waiter);
        self.stalled_since.get_or_insert(now);
        TicketKey { kind, request }
    }

    /// Counts a write to a light log for its producer, unless that producer would then exceed `light` bytes. Otherwise one
    /// producer could take the whole disk by spreading its records over many logs. The counts start again when twice the
    /// `limit` has been stored, because the counted writes are then synced.
    pub(super) fn take_light(&mut self, write: PendingWrite, light: u64, limit: u64) -> bool {
        if self.stored_meanwhile >= 2 * limit {
            (self.light_bytes, self.stored_meanwhile) = (BTreeMap::new(), 0);
        }
        let taken = self.light_bytes.entry(write.writer).or_default();
        let fits = *taken + write.bytes <= light;
        *taken += if fits { write.bytes } else { 0 };
        fits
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
        self.stored_meanwhile += bytes;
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
