//! How much a client has written to and read from each topic.
//!
//! Each connection has its own ledger, so counting contends with nothing. It is updated once for each request and topic, and
//! allocates only for a topic that is new to the connection. Times are milliseconds since the broker's start.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use parking_lot::Mutex;
use protocol::grpc::v1::ClientTopicUse;
use tokio::time::Instant;

use crate::clients::topic_ref::TopicRef;

/// A rate covers the current window and the previous one.
const WINDOW_MS: u64 = 10_000;
/// How long a use is remembered after its connection has closed.
pub(super) const MEMORY_MS: u64 = 24 * 3_600_000;
/// The most pairs of an open connection and a topic on one broker.
const MAX_OPEN_USES: usize = 200_000;
/// From this many topics on, a connection forgets those that it has not used for a day.
const MANY_TOPICS: usize = 1024;

/// Whether records go to a topic or come from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Write,
    Read,
}

/// The bytes in one direction.
#[derive(Clone, Copy, Debug)]
struct Traffic {
    bytes: u64,
    first_ms: u64,
    last_ms: u64,
    /// The bytes in the window of `last_ms`, and in the one before it.
    windows: [u64; 2],
}

impl Traffic {
    fn windows_at(&self, now_ms: u64) -> [u64; 2] {
        match (now_ms / WINDOW_MS).saturating_sub(self.last_ms / WINDOW_MS) {
            0 => self.windows,
            1 => [0, self.windows[0]],
            _ => [0, 0],
        }
    }

    fn merge(&mut self, other: Self) {
        let last_ms = self.last_ms.max(other.last_ms);
        let (own, others) = (self.windows_at(last_ms), other.windows_at(last_ms));
        *self = Self {
            bytes: self.bytes + other.bytes,
            first_ms: self.first_ms.min(other.first_ms),
            last_ms,
            windows: [own[0] + others[0], own[1] + others[1]],
        };
    }

    /// `since_ms` is the earliest time that the rate may cover.
    fn per_second(&self, now_ms: u64, since_ms: u64) -> f64 {
        let covered_ms = (WINDOW_MS + now_ms % WINDOW_MS).min(now_ms.saturating_sub(since_ms));
        self.windows_at(now_ms).iter().sum::<u64>() as f64 * 1000.0 / covered_ms.max(1000) as f64
    }
}

/// One client's writes and reads of one topic.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TopicUse {
    traffic: [Option<Traffic>; 2],
    /// The correlation id and the bytes of the last request.
    last_request: (i32, u64),
}

impl TopicUse {
    #[inline]
    pub(super) fn add(&mut self, direction: Direction, bytes: u64, now_ms: u64) {
        let traffic = self.traffic[direction as usize].get_or_insert(Traffic {
            bytes: 0,
            first_ms: now_ms,
            last_ms: now_ms,
            windows: [0; 2],
        });
        traffic.windows = traffic.windows_at(now_ms);
        traffic.windows[0] += bytes;
        traffic.bytes += bytes;
        traffic.last_ms = traffic.last_ms.max(now_ms);
    }

    pub(super) fn merge(&mut self, other: &Self) {
        for (own, other) in self.traffic.iter_mut().zip(other.traffic) {
            match (own.as_mut(), other) {
                (Some(own), Some(other)) => own.merge(other),
                _ => *own = own.or(other),
            }
        }
    }

    pub(super) fn last_ms(&self) -> u64 {
        self.traffic
            .iter()
            .flatten()
            .map(|traffic| traffic.last_ms)
            .max()
            .unwrap_or(0)
    }

    /// `is_open` says whether it belongs to one open connection. The rate of such a use leaves out the time before it began.
    pub(super) fn describe(&self, topic: String, now_ms: u64, is_open: bool) -> ClientTopicUse {
        let rate = |traffic: Traffic| traffic.per_second(now_ms, if is_open { traffic.first_ms } else { 0 });
        let ago = |traffic: Traffic| now_ms.saturating_sub(traffic.last_ms) as f64 / 1000.0;
        let [written, read] = self.traffic;
        ClientTopicUse {
            topic,
            bytes_in_per_second: written.map_or(0.0, rate),
            bytes_out_per_second: read.map_or(0.0, rate),
            bytes_in: written.map_or(0, |traffic| traffic.bytes),
            bytes_out: read.map_or(0, |traffic| traffic.bytes),
            written_seconds_ago: written.map(ago),
            read_seconds_ago: read.map(ago),
        }
    }
}

/// What all ledgers of a broker share.
#[derive(Debug)]
pub(super) struct LedgerLimits {
    started: Instant,
    open_uses: AtomicUsize,
    /// The time since which no use has been forgotten early.
    complete_since_ms: AtomicU64,
}

impl Default for LedgerLimits {
    fn default() -> Self {
        Self {
            started: Instant::now(),
            open_uses: AtomicUsize::new(0),
            complete_since_ms: AtomicU64::new(0),
        }
    }
}

impl LedgerLimits {
    #[inline]
    pub(super) fn ms(&self, now: Instant) -> u64 {
        let elapsed = now.saturating_duration_since(self.started);
        elapsed.as_secs() * 1000 + u64::from(elapsed.subsec_millis())
    }

    /// Records that a use at this time is not remembered.
    pub(super) fn forget(&self, at_ms: u64) {
        self.complete_since_ms.fetch_max(at_ms, Relaxed);
    }

    pub(super) fn remembered_seconds(&self, now: Instant) -> f64 {
        self.ms(now)
            .saturating_sub(self.complete_since_ms.load(Relaxed))
            .min(MEMORY_MS) as f64
            / 1000.0
    }
}

/// The topics that one connection has used.
#[derive(Debug)]
pub struct TopicLedger {
    uses: Mutex<BTreeMap<TopicRef, TopicUse>>,
    limits: Arc<LedgerLimits>,
}

impl TopicLedger {
    pub(super) fn new(limits: Arc<LedgerLimits>) -> Self {
        Self {
            uses: Mutex::default(),
            limits,
        }
    }

    /// Counts a request's bytes in an existing topic that the client may use.
    pub fn count(
        &self,
        topic: &TopicRef,
        direction: Direction,
        bytes: usize,
        correlation_id: i32,
        now: Instant,
    ) {
        let (now_ms, bytes, mut uses) = (self.limits.ms(now), bytes as u64, self.uses.lock());
        let count = |used: &mut TopicUse| {
            used.add(direction, bytes, now_ms);
            let earlier = if used.last_request.0 == correlation_id {
                used.last_request.1
            } else {
                0
            };
            used.last_request = (correlation_id, earlier + bytes);
        };
        if let Some(used) = uses.get_mut(topic) {
            count(used);
        } else if self.make_room(&mut uses, now_ms) {
            count(uses.entry(topic.clone()).or_default());
        }
    }

    #[cold]
    fn make_room(&self, uses: &mut BTreeMap<TopicRef, TopicUse>, now_ms: u64) -> bool {
        let before = uses.len();
        if before > 0 && before.is_multiple_of(MANY_TOPICS) {
            uses.retain(|_, used| now_ms < used.last_ms() + MEMORY_MS);
            self.limits.open_uses.fetch_sub(before - uses.len(), Relaxed);
        }
        let taken = self.limits.open_uses.try_update(Relaxed, Relaxed, |open| {
            (open < MAX_OPEN_USES).then_some(open + 1)
        });
        if taken.is_err() {
            self.limits.forget(now_ms);
        }
        taken.is_ok()
    }

    /// Takes back the bytes of a Fetch response that a quota withholds.
    pub fn retract_read(&self, correlation_id: i32) {
        for used in self
            .uses
            .lock()
            .values_mut()
            .filter(|used| used.last_request.0 == correlation_id)
        {
            let bytes = std::mem::take(&mut used.last_request.1);
            if let Some(read) = &mut used.traffic[Direction::Read as usize] {
                read.bytes = read.bytes.saturating_sub(bytes);
                read.windows[0] = read.windows[0].saturating_sub(bytes);
            }
        }
    }

    /// A copy of the uses of the `wanted` topics.
    pub(super) fn uses(&self, wanted: impl Fn(&TopicRef) -> bool) -> Vec<(TopicRef, TopicUse)> {
        self.uses
            .lock()
            .iter()
            .filter(|(topic, _)| wanted(topic))
            .map(|(topic, used)| (topic.clone(), *used))
            .collect()
    }
}

impl Drop for TopicLedger {
    fn drop(&mut self) {
        self.limits
            .open_uses
            .fetch_sub(self.uses.get_mut().len(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_rate_is_right_from_the_start_and_falls_to_zero() {
        let mut used = TopicUse::default();
        let rate = |used: &TopicUse, at| used.describe(String::new(), at, true).bytes_in_per_second.round();
        for at in (3_000..45_000).step_by(100) {
            used.add(Direction::Write, 50, at);
            assert!(at < 4_000 || (rate(&used, at + 99) - 500.0).abs() < 1e-9, "{at}");
        }
        assert_eq!([rate(&used, 50_000), rate(&used, 60_000)], [250.0, 0.0]);
        let described = used.describe(String::new(), 54_900, true);
        assert_eq!(
            (described.written_seconds_ago, described.read_seconds_ago),
            (Some(10.0), None)
        );
    }

    #[test]
    fn a_withheld_response_is_not_counted() {
        let (ledger, topic) = (TopicLedger::new(Arc::default()), TopicRef::Name("t".to_owned()));
        for (id, bytes) in [(1, 10), (2, 200), (2, 300)] {
            ledger.count(&topic, Direction::Read, bytes, id, Instant::now());
        }
        ledger.retract_read(2);
        assert_eq!(
            ledger.uses(|_| true)[0]
                .1
                .describe(String::new(), 0, true)
                .bytes_out,
            10
        );
    }

    #[test]
    fn the_ledgers_are_bounded_and_say_when_they_are_incomplete() {
        let limits = Arc::new(LedgerLimits::default());
        let (ledger, now) = (
            TopicLedger::new(Arc::clone(&limits)),
            limits.started + Duration::from_secs(9),
        );
        limits.open_uses.store(MAX_OPEN_USES - 1, Relaxed);
        let remembered = ["a", "a", "b"].map(|name| {
            ledger.count(&TopicRef::Name(name.to_owned()), Direction::Write, 1, 0, now);
            limits.remembered_seconds(now)
        });
        assert_eq!((remembered, ledger.uses(|_| true).len()), ([9.0, 9.0, 0.0], 1));
        drop(ledger);
        assert_eq!(limits.open_uses.load(Relaxed), MAX_OPEN_USES - 1);
    }
}
