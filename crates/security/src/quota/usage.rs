//! Quota usage, tracked per group of clients that share a limit.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use super::QuotaKey;
use super::bucket::MutationTokenBucket;
use super::limit::{EffectiveQuota, QuotaScope};
use super::windows::{RateWindows, WINDOW, WINDOWS};

/// The maximum throttle time for the `request_percentage` quota: one quota window, as in Kafka.
const MAX_REQUEST_TIME_THROTTLE: Duration = WINDOW;
/// The burst allowed to an idle client, expressed as time at its quota rate: the length of all complete quota windows.
const MAX_BURST: Duration = Duration::from_secs(WINDOWS as u64 - 1);
/// The minimum number of tracked quota usage entries at which idle ones are evicted. Eviction runs when the count has
/// doubled since the last eviction.
const MIN_ENTRIES_TO_EVICT: usize = 1000;

/// The result of a quota check: whether a request is served now or must be retried, and the throttle time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ThrottleDecision {
    /// Serve it now, then throttle the client for this long.
    Now(Duration),
    /// The client must retry after this long.
    Later(Duration),
}

impl ThrottleDecision {
    /// The throttle time.
    pub fn wait(self) -> Duration {
        match self {
            Self::Now(wait) | Self::Later(wait) => wait,
        }
    }

    /// Raises the throttle time to at least `wait`.
    pub fn at_least(self, wait: Duration) -> Self {
        match self {
            Self::Now(other) => Self::Now(other.max(wait)),
            Self::Later(other) => Self::Later(other.max(wait)),
        }
    }
}

/// Quota usage on one broker. Clients without a limit are not tracked.
#[derive(Debug, Default)]
pub struct QuotaUsage {
    rates: HashMap<(QuotaKey, QuotaScope), RateWindows>,
    changes: HashMap<QuotaScope, MutationTokenBucket>,
    /// The number of tracked clients at which the entries of idle clients are next evicted.
    room: usize,
}

impl QuotaUsage {
    /// Records usage and returns the throttle time.
    pub fn charge(&mut self, key: QuotaKey, limit: &EffectiveQuota, amount: f64, now: Instant) -> Duration {
        self.evict_idle(now);
        let windows = self.rates.entry((key, limit.scope.clone())).or_default();
        windows.note(amount, now);
        let wait = windows.wait(limit.rate, now);
        match key {
            QuotaKey::RequestPercentage => wait.min(MAX_REQUEST_TIME_THROTTLE),
            _ => wait,
        }
    }

    /// Charges a response to the quota. If that would exceed the quota, nothing is charged and the client must retry. A
    /// client with no recent usage is always served, or a response larger than its limit could never be sent.
    pub fn charge_or_hold(
        &mut self,
        key: QuotaKey,
        limit: &EffectiveQuota,
        amount: f64,
        now: Instant,
    ) -> ThrottleDecision {
        self.evict_idle(now);
        let windows = self.rates.entry((key, limit.scope.clone())).or_default();
        let first = windows.used(now) <= 0.0;
        windows.note(amount, now);
        let wait = windows.wait(limit.rate, now);
        if first || wait.is_zero() {
            return ThrottleDecision::Now(wait);
        }
        windows.note(-amount, now);
        // By then all current usage has expired.
        ThrottleDecision::Later(wait.min(WINDOW * WINDOWS))
    }

    /// The amount, such as bytes, that a client may still use at once without exceeding its quota.
    pub fn left(&mut self, key: QuotaKey, limit: &EffectiveQuota, now: Instant) -> f64 {
        let windows = self.rates.get_mut(&(key, limit.scope.clone()));
        let used = windows.map_or(0.0, |windows| windows.used(now));
        (limit.rate * MAX_BURST.as_secs_f64() - used).max(0.0)
    }

    /// Returns the token bucket that tracks the controller mutation quota of the clients that share this limit.
    pub fn changes(&mut self, limit: &EffectiveQuota, now: Instant) -> &mut MutationTokenBucket {
        self.evict_idle(now);
        self.changes
            .entry(limit.scope.clone())
            .or_insert_with(|| MutationTokenBucket::new(limit.rate, now))
    }

    fn evict_idle(&mut self, now: Instant) {
        if self.rates.len() + self.changes.len() < self.room.max(MIN_ENTRIES_TO_EVICT) {
            return;
        }
        self.rates.retain(|_, windows| !windows.is_idle(now));
        self.changes.retain(|_, bucket| !bucket.is_full(now));
        self.room = 2 * (self.rates.len() + self.changes.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(user: usize, rate: f64) -> EffectiveQuota {
        EffectiveQuota {
            scope: QuotaScope {
                user: Some(user.to_string()),
                client_id: None,
            },
            rate,
        }
    }

    #[test]
    fn usage_is_tracked_per_scope_and_key() {
        let (now, mut usage) = (Instant::now(), QuotaUsage::default());
        let (alice, bob) = (limit(1, 10.0), limit(2, 10.0));
        assert_eq!(
            usage.charge(QuotaKey::ProducerByteRate, &alice, 200.0, now),
            Duration::from_secs(10)
        );
        assert_eq!(
            usage.charge(QuotaKey::ProducerByteRate, &bob, 100.0, now),
            Duration::ZERO
        );
        assert_eq!(
            usage.charge(QuotaKey::ConsumerByteRate, &alice, 100.0, now),
            Duration::ZERO
        );
        let late = usage.charge(QuotaKey::RequestPercentage, &alice, 1e9, now);
        assert_eq!(late, MAX_REQUEST_TIME_THROTTLE);
        assert_eq!(usage.changes(&alice, now).debt(10.0, now), Duration::ZERO);
    }

    #[test]
    fn responses_are_withheld_until_the_quota_allows_them() {
        let (now, mut usage) = (Instant::now(), QuotaUsage::default());
        let alice = limit(1, 10.0);
        let mut fetch = |amount, after: u64| {
            let now = now + Duration::from_secs(after);
            usage.charge_or_hold(QuotaKey::ConsumerByteRate, &alice, amount, now)
        };
        assert_eq!(fetch(60.0, 0), ThrottleDecision::Now(Duration::ZERO));
        assert_eq!(fetch(60.0, 0), ThrottleDecision::Later(Duration::from_secs(2)));
        assert_eq!(
            fetch(40.0, 0),
            ThrottleDecision::Now(Duration::ZERO),
            "what was held back does not count"
        );
        assert_eq!(fetch(1e9, 5), ThrottleDecision::Later(Duration::from_secs(11)));
        assert_eq!(
            fetch(200.0, 16),
            ThrottleDecision::Now(Duration::from_secs(10)),
            "it would never come otherwise"
        );
        let left = |usage: &mut QuotaUsage, after| {
            let now = now + Duration::from_secs(after);
            usage.left(QuotaKey::ConsumerByteRate, &alice, now) as u32
        };
        assert_eq!([left(&mut usage, 16), left(&mut usage, 27)], [0, 100]);
    }

    #[test]
    fn idle_usage_entries_are_evicted() {
        let (began, mut usage) = (Instant::now(), QuotaUsage::default());
        for client in 0..100 * MIN_ENTRIES_TO_EVICT {
            let now = began + Duration::from_millis(100 * client as u64);
            usage.charge(QuotaKey::ProducerByteRate, &limit(client, 1.0), 1.0, now);
            usage.changes(&limit(client, 1.0), now).take(1.0, 1.0, now);
        }
        assert!(
            usage.rates.len() + usage.changes.len() <= 2 * MIN_ENTRIES_TO_EVICT,
            "{}",
            usage.rates.len()
        );
    }
}
