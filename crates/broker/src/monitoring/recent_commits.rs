//! Decides which commits from outside a group's membership get an audit event.
//!
//! An offset reset is the same request as the commit of a consumer that assigns its own partitions. Only such a consumer
//! keeps committing, so a commit gets an event unless it continues a long series of its connection or of its client.

use std::collections::BTreeMap;
use std::mem::take;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The number of a connection's first commits of a partition that get an event, and the pause that restarts the count.
const COMMITS_PER_CONNECTION: u8 = 10;
const CONNECTION_PAUSE: Duration = Duration::from_secs(600);
/// The most events of one client, and the pause that restarts the count. Without this limit, a consumer that commits
/// rarely, reconnects, or commits its partitions separately would get an event for most of its commits.
const EVENTS_PER_CLIENT: u8 = 100;
const CLIENT_PAUSE: Duration = Duration::from_hours(24);
/// The most entries in one generation of a map.
const MAX_ENTRIES: usize = 50_000;

/// The series of commits that a broker's clients are making.
#[derive(Debug, Default)]
pub struct RecentCommits(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    partitions: RecentMap<LastCommit>,
    /// Each client's forward commits and rewinds. They are counted separately, so that a consumer's rewind gets an event.
    clients: RecentMap<[Series; 2]>,
}

#[derive(Debug, Default)]
struct LastCommit {
    connection: u64,
    offset: i64,
    series: Series,
}

#[derive(Debug, Default)]
struct Series {
    length: u8,
    end: Option<Instant>,
}

impl Series {
    /// Adds a commit, and returns the new length.
    fn count(&mut self, now: Instant, pause: Duration) -> u8 {
        if self.end.is_none_or(|end| now >= end) {
            self.length = 0;
        }
        self.end = Some(now + pause);
        self.length = self.length.saturating_add(1);
        self.length
    }
}

/// A map of bounded size, which forgets the entries that were not used recently.
#[derive(Debug, Default)]
struct RecentMap<V> {
    newer: BTreeMap<u64, V>,
    older: BTreeMap<u64, V>,
}

impl<V: Default> RecentMap<V> {
    fn entry(&mut self, key: u64) -> &mut V {
        if self.newer.len() == MAX_ENTRIES {
            self.older = take(&mut self.newer);
        }
        self.newer
            .entry(key)
            .or_insert_with(|| self.older.remove(&key).unwrap_or_default())
    }
}

impl RecentCommits {
    /// Notes a commit, and returns whether it needs an event. `offsets` has a hash and an offset for each partition.
    pub(crate) fn note(&self, client: u64, connection: u64, offsets: &[(u64, i64)], now: Instant) -> bool {
        let mut state = self.0.lock();
        let (mut is_early, mut is_rewind) = (false, false);
        for &(partition, offset) in offsets {
            let last = state.partitions.entry(client ^ partition);
            if last.connection != connection {
                last.series = Series::default();
            }
            is_early |= last.series.count(now, CONNECTION_PAUSE) <= COMMITS_PER_CONNECTION;
            is_rewind |= offset < last.offset;
            (last.connection, last.offset) = (connection, offset);
        }
        if !is_early && !is_rewind {
            return false;
        }
        let events = &mut state.clients.entry(client)[usize::from(is_rewind)];
        events.count(now, CLIENT_PAUSE) <= EVENTS_PER_CLIENT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_steady_consumer_hides_no_reset() {
        let (recent, now) = (RecentCommits::default(), Instant::now());
        for offset in 0..1000 {
            assert_eq!(recent.note(1, 1, &[(0, offset)], now), offset < 10);
        }
        assert!(!recent.note(1, 1, &[(0, 999)], now), "an idle consumer");
        assert!(recent.note(1, 1, &[(0, 5)], now), "a rewind");
        assert!(!recent.note(1, 1, &[(0, 6)], now));
        assert!(recent.note(1, 2, &[(0, 7)], now), "another connection");
    }

    #[test]
    fn the_events_of_a_consumer_with_rare_commits_end() {
        let (recent, mut now) = (RecentCommits::default(), Instant::now());
        for offset in 0..1000 {
            now += CONNECTION_PAUSE;
            assert_eq!(recent.note(1, 1, &[(0, offset)], now), offset < 100);
        }
        assert!(recent.note(2, 2, &[(0, 1000)], now), "another client");
        assert!(recent.note(1, 3, &[(0, 5)], now), "a rewind after a reconnect");
        assert!(!recent.note(1, 3, &[(0, 6)], now));
        assert!(recent.note(1, 3, &[(0, 7)], now + CLIENT_PAUSE));
    }

    #[test]
    fn abandoned_clients_are_forgotten_and_an_active_one_is_kept() {
        let (recent, now) = (RecentCommits::default(), Instant::now());
        for client in 1..=110_000 {
            assert!(recent.note(client, 0, &[(0, 0)], now));
            if client % 1000 == 0 {
                assert_eq!(recent.note(0, 0, &[(0, 0)], now), client <= 10_000);
            }
        }
        let state = recent.0.lock();
        assert!(state.partitions.newer.len() + state.partitions.older.len() <= 2 * MAX_ENTRIES);
    }
}
