//! Per-second traffic rates, computed from the difference between two samples.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use replication::TrafficCounts;
use tokio::time::Instant;

/// The minimum interval between the two counter samples from which a rate is computed.
const MIN_SAMPLE_INTERVAL: Duration = Duration::from_millis(900);
/// The maximum age of the previous counter sample. No rate is computed from an older one.
const LIMIT: Duration = Duration::from_secs(60);

/// Computes per-second traffic rates by key from successive samples of counters.
#[derive(Debug)]
pub(super) struct TrafficRateTracker<K> {
    last: Option<(Instant, HashMap<K, TrafficCounts>)>,
    known: HashMap<K, TrafficRate>,
}

/// Traffic per second.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct TrafficRate {
    pub(super) records_in: f64,
    pub(super) bytes_in: f64,
    pub(super) bytes_out: f64,
}

impl<K> Default for TrafficRateTracker<K> {
    fn default() -> Self {
        Self {
            last: None,
            known: HashMap::new(),
        }
    }
}

impl<K: Eq + Hash + Clone> TrafficRateTracker<K> {
    /// Records a sample of the counters.
    pub(super) fn measure(&mut self, now: Instant, counts: HashMap<K, TrafficCounts>) {
        let before = self.last.as_ref().map(|(at, before)| (now - *at, before));
        self.known = match before {
            Some((passed, _)) if passed < MIN_SAMPLE_INTERVAL => return,
            Some((passed, before)) if passed <= LIMIT => {
                let rates = counts.iter().filter_map(|(key, now)| {
                    let before = before.get(key)?;
                    Some((key.clone(), rate(*before, *now, passed)))
                });
                rates.collect()
            }
            _ => HashMap::new(),
        };
        self.last = Some((now, counts));
    }

    /// The rate of `key`, or `None` if it has no recent previous sample.
    pub(super) fn of(&self, key: &K) -> Option<TrafficRate> {
        self.known.get(key).copied()
    }
}

fn rate(before: TrafficCounts, now: TrafficCounts, passed: Duration) -> TrafficRate {
    // The sum can decrease if a replica has moved away.
    let each = |before: u64, now: u64| now.saturating_sub(before) as f64 / passed.as_secs_f64();
    TrafficRate {
        records_in: each(before.records_in, now.records_in),
        bytes_in: each(before.bytes_in, now.bytes_in),
        bytes_out: each(before.bytes_out, now.bytes_out),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counted(bytes_in: u64) -> HashMap<&'static str, TrafficCounts> {
        let counts = TrafficCounts {
            bytes_in,
            ..TrafficCounts::default()
        };
        HashMap::from([("orders", counts)])
    }

    #[test]
    fn a_rate_needs_two_recent_samples() {
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let mut rates = TrafficRateTracker::default();
        let bytes_in =
            |rates: &TrafficRateTracker<&'static str>| rates.of(&"orders").map(|rate| rate.bytes_in);
        rates.measure(start, counted(1000));
        assert_eq!(bytes_in(&rates), None, "a single look");
        rates.measure(start + 2 * second, counted(1500));
        assert_eq!(bytes_in(&rates), Some(250.0));
        rates.measure(start + 2 * second + second / 10, counted(9000));
        assert_eq!(bytes_in(&rates), Some(250.0), "too soon for another");
        rates.measure(start + 4 * second, counted(700));
        assert_eq!(bytes_in(&rates), Some(0.0), "the leader has changed");
        rates.measure(start + 100 * second, counted(900));
        assert_eq!(bytes_in(&rates), None, "nobody looked for long");
        assert_eq!(rates.of(&"other"), None);
    }
}
