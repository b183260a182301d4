//! The broker's clock: the local wall clock, checked against the rest of the cluster.
//!
//! Each heartbeat carries the broker's time, and the active controller responds with the majority's time. Deletion by
//! age (retention, compaction, group offsets) uses [`ClusterClock::now_ms`], which no single machine can advance.

mod agreement;

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use arc_swap::ArcSwap;
use coordinator::runtime::WallClock;
use parking_lot::Mutex;
use protocol::wall_ms;
use storage::RetentionClock;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::metric_names;
use agreement::ClusterTimeEstimate;

/// The clock skew above which a warning is logged. Clocks synchronized by NTP differ by far less.
const CLOCK_SKEW_WARNING_MS: i64 = 5_000;
/// How long the broker may go without learning the cluster's majority time from the controller before it logs a
/// warning.
const UNKNOWN_TIME_TIMEOUT: Duration = Duration::from_secs(60);
/// The minimum interval between warnings about the clock.
const WARN_INTERVAL: Duration = Duration::from_secs(600);

/// The local wall clock, checked against the cluster time, which is the time that a majority of the nodes' clocks have
/// reached. Clones share the state.
#[derive(Clone, Debug)]
pub struct ClusterClock(Arc<ClusterClockInner>);

#[derive(Debug)]
struct ClusterClockInner {
    started: Instant,
    /// Every produced batch reads it, so readers take no lock.
    agreement: ArcSwap<ClusterTimeEstimate>,
    /// When the last warning about skew or an unknown cluster time was logged.
    last_warning: Mutex<Option<Instant>>,
}

impl Default for ClusterClock {
    fn default() -> Self {
        Self::new()
    }
}

impl ClusterClock {
    /// Creates a clock that has not learned the cluster's majority time from the controller yet.
    pub fn new() -> Self {
        Self(Arc::new(ClusterClockInner {
            started: Instant::now(),
            agreement: ArcSwap::from_pointee(ClusterTimeEstimate::new(wall_ms())),
            last_warning: Mutex::default(),
        }))
    }

    /// Records the cluster's majority time from the controller's heartbeat response, which is 0 if the controller does
    /// not know it. Warns if the local clock differs by more than the heartbeat's `round_trip` explains.
    pub fn on_message(&self, cluster_ms: i64, round_trip: Duration) {
        let (wall_ms, moment) = (wall_ms(), self.moment());
        self.0.agreement.rcu(|old| {
            let mut new = **old;
            new.on_message(cluster_ms, moment);
            new
        });
        let agreement = self.0.agreement.load();
        let known = agreement.cluster_ms(moment).zip(agreement.trusted_ms(moment));
        metrics::gauge!(metric_names::DELETION_CLOCK_KNOWN).set(f64::from(u8::from(known.is_some())));
        let Some((cluster_ms, trusted_ms)) = known else {
            if self.0.started.elapsed() >= UNKNOWN_TIME_TIMEOUT && self.may_log() {
                warn!(
                    "the controller cannot determine the cluster time (the time agreed by most nodes' clocks), \
                     because fewer than half of the registered brokers report their clocks. \
                     Time-based retention is paused on this broker. Start the brokers that are down, or \
                     unregister those that are permanently lost"
                );
            }
            return;
        };
        let ahead_ms = certainly_ahead_ms(wall_ms, cluster_ms, round_trip);
        metrics::gauge!(metric_names::CLOCK_AHEAD).set(ahead_ms as f64 / 1000.0);
        if ahead_ms.abs() > CLOCK_SKEW_WARNING_MS {
            if self.may_log() {
                let (this_machine, cluster) = (date(wall_ms), date(cluster_ms));
                warn!(
                    %this_machine, %cluster, ahead_seconds = ahead_ms / 1000,
                    "this machine's clock differs from that of most brokers: {}. Synchronize the clocks (NTP)",
                    consequence(wall_ms, ahead_ms)
                );
            }
        } else if cluster_ms.saturating_sub(trusted_ms) > CLOCK_SKEW_WARNING_MS {
            if self.may_log() {
                let (cluster, trusted) = (date(cluster_ms), date(trusted_ms));
                warn!(
                    %cluster, %trusted,
                    "the cluster's clocks jumped forward; retention ignores the clock jump until this broker restarts"
                );
            }
        } else if self.0.last_warning.lock().take().is_some() {
            info!("this machine's clock matches the cluster time (that of most brokers) again");
        }
    }

    /// The timestamp to store with data that expires by age: the later of the local clock and the cluster's majority
    /// time.
    pub fn stamp_ms(&self) -> i64 {
        let moment = self.moment();
        self.0.agreement.load().stamp_ms(wall_ms(), moment)
    }

    /// The append time of a record that waits for a delivery delay. It is within a second of the cluster time.
    pub fn wait_start_ms(&self) -> i64 {
        let moment = self.moment();
        self.0.agreement.load().wait_start_ms(wall_ms(), moment)
    }

    /// Whether enough time has passed since the last clock warning to log another.
    fn may_log(&self) -> bool {
        let mut last_warning = self.0.last_warning.lock();
        let may = last_warning.is_none_or(|at| at.elapsed() >= WARN_INTERVAL);
        if may {
            *last_warning = Some(Instant::now());
        }
        may
    }

    fn moment(&self) -> u64 {
        u64::try_from(self.0.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

impl RetentionClock for ClusterClock {
    fn now_ms(&self) -> Option<i64> {
        let moment = self.moment();
        self.0.agreement.load().deletion_ms(wall_ms(), moment)
    }

    fn cluster_ms(&self) -> i64 {
        let moment = self.moment();
        let known = self.0.agreement.load().cluster_ms(moment);
        known.unwrap_or_else(wall_ms)
    }
}

impl WallClock for ClusterClock {
    fn stamp_ms(&self) -> i64 {
        Self::stamp_ms(self)
    }

    fn deletion_ms(&self) -> Option<i64> {
        RetentionClock::now_ms(self)
    }
}

/// How far the local clock is certainly ahead, or behind if negative. The reported time lags by up to the heartbeat's round trip,
/// which takes seconds on an overloaded machine.
fn certainly_ahead_ms(wall_ms: i64, cluster_ms: i64, round_trip: Duration) -> i64 {
    let round_trip_ms = u64::try_from(round_trip.as_millis()).unwrap_or(u64::MAX);
    let latest_ms = cluster_ms.saturating_add_unsigned(round_trip_ms);
    wall_ms.saturating_sub(wall_ms.clamp(cluster_ms, latest_ms))
}

/// Describes the effect of the clock skew, for the warning.
fn consequence(wall_ms: i64, ahead_ms: i64) -> &'static str {
    if ahead_ms > 0 {
        "retention of records and group offsets uses the cluster time instead of the local clock"
    } else if wall_ms < agreement::EARLIEST_MS {
        "the local clock is not set, so retention of records and group offsets uses the cluster time"
    } else {
        "retention of records and group offsets on this broker is delayed by the clock difference"
    }
}

/// Formats a timestamp as a human-readable UTC date and time.
fn date(time_ms: i64) -> httpdate::HttpDate {
    /// The last second of the year 9999, which is the latest time that is formatted as a date.
    const LAST_SECOND: u64 = 253_402_300_799;
    let seconds = u64::try_from(time_ms / 1000).unwrap_or(0).min(LAST_SECOND);
    (UNIX_EPOCH + Duration::from_secs(seconds)).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_timestamp_formats_as_a_date() {
        assert_eq!(date(0).to_string(), "Thu, 01 Jan 1970 00:00:00 GMT");
        assert_eq!(date(-5).to_string(), "Thu, 01 Jan 1970 00:00:00 GMT");
        assert!(date(i64::MAX).to_string().contains("9999"));
    }

    #[test]
    fn a_slow_heartbeat_is_no_difference_between_clocks() {
        let ahead = [100_000, 108_000, 130_000, 94_000]
            .map(|wall_ms| certainly_ahead_ms(wall_ms, 100_000, Duration::from_secs(8)));
        assert_eq!(ahead, [0, 0, 22_000, -6_000]);
    }

    #[test]
    fn storage_deletes_by_the_cluster_time() {
        let clock = ClusterClock::new();
        assert_eq!(clock.now_ms(), None);
        let month_ms = 30 * 24 * 3_600_000;
        clock.on_message(wall_ms() - month_ms, Duration::ZERO);
        let deletes = clock.now_ms().expect("heard");
        assert!((deletes - (wall_ms() - month_ms)).abs() < 60_000);
        assert!(clock.stamp_ms() > deletes + month_ms / 2);
    }
}
