//! Paces a log directory's cold reads at the rate that its model allows. This module does no I/O.
//!
//! Only the kernel knows which bytes a read takes from the disk, including those that it reads ahead. So they are charged
//! afterwards, and the next reads wait until that debt is paid. A granted read counts with its expected size until it has ended.
//!
//! The rate follows the syncs, so it is unlimited between rare ones. The reads that run at once therefore have a limit too, and a
//! sync never finds all readers ahead of it.

use std::collections::BTreeMap;
use std::task::{Poll, Waker};
use std::time::Duration;

use super::fair_queue::{FairQueue, RequestKey};

/// The reads of this time may begin at once, because no timer is exact.
const BURST: Duration = Duration::from_millis(5);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Each waiting read adds at least this to the interval at which all of them ask.
const POLL_STEP: Duration = Duration::from_millis(1);
/// A read that keeps its turn for longer is held up by something else, and must not stop the others.
const MAX_TURN: Duration = Duration::from_secs(1);
/// A larger turn, such as the scrubber's, consists of several reads in a row.
const MAX_BYTES_AT_ONCE: u64 = 1 << 20;

/// Who reads. While both kinds wait, each gets half of what the writers leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReaderKind {
    /// A consumer, a search or a table's backfill.
    Client,
    /// The broker's own work: copies of replicas, coordinators' loads, uploads, compaction and the scrubber.
    Broker,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ReadKey {
    kind: ReaderKind,
    request: RequestKey,
    bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct ReadQueue {
    kinds: [FairQueue<()>; 2],
    /// The serial numbers of the waiting reads, each with the task that its grant wakes.
    waiting: BTreeMap<u64, Option<Waker>>,
    serial: u64,
    /// The bytes by which clients are ahead of the broker's own work, since both have been waiting.
    client_lead: i64,
    /// The bytes that the allowance has not covered yet.
    debt: f64,
    /// In bytes per second.
    allowance: f64,
    /// The expected size and the age of each granted read, by its serial number.
    running: BTreeMap<u64, (u64, Duration)>,
}

impl ReadQueue {
    pub(super) fn push(&mut self, kind: ReaderKind, log: usize, bytes: u64) -> ReadKey {
        self.serial += 1;
        let request = RequestKey {
            owner: log,
            serial: self.serial,
        };
        self.kinds[kind as usize].push(request, bytes, ());
        self.waiting.insert(self.serial, None);
        ReadKey { kind, request, bytes }
    }

    /// Removes a waiting read, or stops counting the expected size of a granted one.
    pub(super) fn remove(&mut self, key: ReadKey) {
        if self.waiting.remove(&key.request.serial).is_some() {
            self.kinds[key.kind as usize].remove(key.request);
        } else {
            self.running.remove(&key.request.serial);
            self.debt = (self.debt - key.bytes as f64).max(0.0);
        }
    }

    pub(super) fn charge(&mut self, bytes: u64) {
        self.debt += bytes as f64;
    }

    /// Pays off the debt for `elapsed` at `allowance` bytes per second.
    pub(super) fn pay(&mut self, allowance: f64, elapsed: Duration) {
        self.allowance = allowance;
        self.debt = (self.debt - allowance * elapsed.as_secs_f64()).max(0.0);
        self.running.retain(|_, (_, age)| {
            *age += elapsed;
            *age < MAX_TURN
        });
    }

    /// Grants the reads that may begin now. None begins while more than `window` bytes are being read.
    pub(super) fn grant(&mut self, window: u64) {
        let mut running: u64 = self.running.values().map(|&(bytes, _)| bytes).sum();
        while running <= window && self.debt <= self.allowance * BURST.as_secs_f64() {
            let [clients, broker] = &mut self.kinds;
            if clients.is_empty() || broker.is_empty() {
                // A kind with one reader has no waiting read between two of them, so its place outlasts that.
                self.client_lead /= 2;
            }
            let is_client = broker.is_empty() || (!clients.is_empty() && self.client_lead < 0);
            let Some((request, bytes, ())) = if is_client { clients } else { broker }.pop() else {
                return;
            };
            self.client_lead += if is_client { bytes as i64 } else { -(bytes as i64) };
            if let Some(Some(waker)) = self.waiting.remove(&request.serial) {
                waker.wake();
            }
            let at_once = bytes.min(MAX_BYTES_AT_ONCE);
            self.running.insert(request.serial, (at_once, Duration::ZERO));
            running += at_once;
            self.charge(bytes);
        }
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Ready once the read is granted. Otherwise its grant will wake `waker`.
    pub(super) fn poll_granted(&mut self, key: ReadKey, waker: &Waker) -> Poll<()> {
        let Some(waiting) = self.waiting.get_mut(&key.request.serial) else {
            return Poll::Ready(());
        };
        *waiting = Some(waker.clone());
        Poll::Pending
    }

    /// When a read should ask again, or `None` if it is granted. All waiting reads together ask about once for each grant.
    pub(super) fn retry_in(&self, key: ReadKey) -> Option<Duration> {
        self.waiting.contains_key(&key.request.serial).then(|| {
            let next_grant = (self.debt / self.allowance).max(POLL_STEP.as_secs_f64());
            let wait = Duration::try_from_secs_f64(next_grant * self.waiting.len() as f64);
            wait.map_or(MAX_POLL_INTERVAL, |wait| wait.clamp(BURST, MAX_POLL_INTERVAL))
        })
    }
}
