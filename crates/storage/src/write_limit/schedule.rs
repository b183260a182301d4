//! Decides who may use a log directory's disk now, from the disk's model. This module does no I/O.

use std::time::{Duration, Instant};

use super::latency_check::{LatencyCheck, ProbeOutcome};
use super::queue::{DirectoryLoad, WriteQueue};
use super::read_queue::ReadQueue;
use crate::disk_model::{DiskModel, MIN_BOUND};

/// What the models of a directory's volumes say at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct DiskView {
    pub(super) bound: u64,
    /// The total time in which the volumes were syncing.
    busy: Duration,
    /// The bytes per second for cold reads.
    read_allowance: f64,
}

impl DiskView {
    /// Includes the journal's own volume, from which nothing is read.
    pub(super) fn with_journal(mut self, journal: &DiskModel, now: Instant) -> Self {
        self.bound = self.bound.max(journal.bound(now));
        self.busy += journal.totals(now).busy;
        self
    }
}

/// The waiting writes and reads of a log directory. Each write has a `T` that wakes its writer.
#[derive(Debug)]
pub(super) struct DiskSchedule<T> {
    pub(super) writes: WriteQueue<T>,
    pub(super) reads: ReadQueue,
    pub(super) check: LatencyCheck,
    /// The total time in which a writer waited while the disk was syncing. Otherwise it waited for the CPU.
    pub(super) writers_waited: Duration,
    pub(super) readers_waited: Duration,
    pub(super) last_write_wait: Option<Instant>,
    updated: Instant,
    /// [`DiskView::busy`] at that time.
    busy: Duration,
}

impl<T> DiskSchedule<T> {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            writes: WriteQueue::default(),
            reads: ReadQueue::default(),
            check: LatencyCheck::default(),
            writers_waited: Duration::ZERO,
            readers_waited: Duration::ZERO,
            last_write_wait: None,
            updated: now,
            busy: Duration::ZERO,
        }
    }

    pub(super) fn view(&self, logs: &DiskModel, now: Instant) -> DiskView {
        DiskView {
            bound: logs.bound(now),
            busy: logs.totals(now).busy,
            read_allowance: logs.read_allowance(self.writes.first_waiting().is_some(), now),
        }
    }

    /// Accounts for the time since the last call. Call it before each change of the queues.
    pub(super) fn advance(&mut self, disk: DiskView, now: Instant) {
        let elapsed = now.saturating_duration_since(std::mem::replace(&mut self.updated, now));
        let busy = disk
            .busy
            .saturating_sub(std::mem::replace(&mut self.busy, disk.busy));
        let has_waiting_writers = self.writes.first_waiting().is_some();
        if has_waiting_writers {
            self.writers_waited += busy.min(elapsed);
            self.last_write_wait = Some(now);
        }
        if self.reads.has_waiting() {
            self.readers_waited += elapsed;
        }
        if has_waiting_writers || self.reads.has_waiting() {
            self.check.on_waited(busy.min(elapsed));
        }
        self.reads.pay(disk.read_allowance, elapsed);
    }

    /// Records the end of a probe of the running latency check, after which the directory has `unsynced` bytes.
    pub(super) fn on_probe(&mut self, logs: &mut DiskModel, unsynced: u64, now: Instant) -> ProbeOutcome {
        // The held writers must not take the disk for stalled.
        self.writes.on_stored(0, now);
        let outcome = self.check.on_probe(logs.latency(), unsynced, now);
        if let ProbeOutcome::Latency(latency) = outcome {
            logs.set_latency(latency);
        }
        outcome
    }

    /// Grants the reads and writes that may begin now, and returns the writes.
    pub(super) fn grant(&mut self, load: DirectoryLoad, now: Instant) -> Vec<T> {
        if self.check.holds(now) {
            return Vec::new();
        }
        self.reads.grant(load.limit.saturating_sub(MIN_BOUND));
        self.writes.grant(load, now)
    }
}
