//! Decides which time is safe to use for time-based retention and expiry. This is a pure state machine that reads no
//! clock.

/// The earliest plausible time, which predates this software. A clock that was reset shows 1970 or its firmware's build
/// date.
pub(crate) const EARLIEST_MS: i64 = 1_735_689_600_000;

/// The tolerance for clock jumps. If the cluster's majority time advances between two controller responses by this much
/// more than the locally elapsed time, the clocks are considered to have jumped.
const CLOCK_JUMP_TOLERANCE_MS: i64 = 60_000;

/// An estimate of the cluster time (the time that a majority of the nodes' clocks have reached), based on the
/// controller's last report. It keeps a wrong clock from deleting data early.
///
/// Deletion uses the earlier of two times: this machine's clock, and the majority's time advanced by the elapsed time.
/// Both must be wrong before data is deleted too early. Neither is enough alone: one machine may boot a month ahead,
/// and if most machines are ahead, the last correct one still keeps all data.
///
/// A simultaneous jump of all clocks is accepted only if this machine's clock had already reached that time. Otherwise
/// wrongly set clocks would expire all data at once, however many of them agree.
///
/// Followers adopt their leader's log start offset without consulting this clock. That offset advances for three
/// reasons (age, size and `DeleteRecords`), which a follower cannot distinguish. A follower that kept records it
/// considers too young would also keep explicitly deleted ones. Consumers would not benefit either, because the leader
/// has already lost the records. So no leader may delete too early, and this type ensures that.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClusterTimeEstimate {
    /// This machine's wall clock time when the broker started, which is monotonic time 0.
    started_ms: i64,
    received: Option<ClusterTimeSample>,
}

/// One report from the controller of the cluster time, which is the time that a majority of the nodes' clocks have
/// reached.
#[derive(Clone, Copy, Debug)]
struct ClusterTimeSample {
    /// The majority's wall clock time as the controller reported it, in milliseconds since the Unix epoch.
    reported_ms: i64,
    /// The reported time minus any sudden forward jump of the cluster's clocks that this machine's clock does not
    /// confirm. Retention uses this value.
    trusted_ms: i64,
    at: u64,
}

impl ClusterTimeEstimate {
    /// Creates an estimate that has no report from the controller yet. The other methods' `moment` parameter is the
    /// monotonic time since this call, in milliseconds.
    pub(super) fn new(started_ms: i64) -> Self {
        Self {
            started_ms,
            received: None,
        }
    }

    /// Records the time that a majority of the cluster's clocks have reached, as the controller reported it. If the
    /// controller does not know that time, the previous report stays in use.
    pub(super) fn on_message(&mut self, cluster_ms: i64, moment: u64) {
        if cluster_ms < EARLIEST_MS {
            return;
        }
        let trusted_ms = match self.trusted_ms(moment) {
            Some(passed) if cluster_ms > passed.saturating_add(CLOCK_JUMP_TOLERANCE_MS) => {
                let own = later(self.started_ms, moment);
                let own_clock_agreed = own.abs_diff(cluster_ms) <= CLOCK_JUMP_TOLERANCE_MS.unsigned_abs();
                if own_clock_agreed { cluster_ms } else { passed }
            }
            Some(_) | None => cluster_ms,
        };
        self.received = Some(ClusterTimeSample {
            reported_ms: cluster_ms,
            trusted_ms,
            at: moment,
        });
    }

    /// The time that a majority of the cluster's clocks have reached, extrapolated to `moment`. Returns `None` if no
    /// controller has reported it.
    pub(super) fn cluster_ms(&self, moment: u64) -> Option<i64> {
        let received = self.received?;
        Some(later(received.reported_ms, moment.saturating_sub(received.at)))
    }

    /// The majority's time extrapolated to `moment`, minus any sudden forward jump of the cluster's clocks that this
    /// machine's clock does not confirm.
    pub(super) fn trusted_ms(&self, moment: u64) -> Option<i64> {
        let received = self.received?;
        Some(later(received.trusted_ms, moment.saturating_sub(received.at)))
    }

    /// The current time to use for time-based deletion, on a machine whose clock shows `wall_ms`.
    pub(super) fn deletion_ms(&self, wall_ms: i64, moment: u64) -> Option<i64> {
        let cluster_ms = self.trusted_ms(moment)?;
        // Ignore a local clock that was reset.
        Some(if wall_ms < EARLIEST_MS {
            cluster_ms
        } else {
            wall_ms.min(cluster_ms)
        })
    }

    /// The timestamp to store with data that expires by age: the later of the local clock and the cluster's majority
    /// time. A slow local clock thus cannot make the data look older than it is.
    pub(super) fn stamp_ms(&self, wall_ms: i64, moment: u64) -> i64 {
        self.cluster_ms(moment)
            .map_or(wall_ms, |cluster_ms| wall_ms.max(cluster_ms))
    }

    /// The time at which a wait begins that will end by the cluster time. It is the local clock only while that is about right,
    /// because the estimate lags by a heartbeat's round trip, and can go back a little.
    pub(super) fn wait_start_ms(&self, wall_ms: i64, moment: u64) -> i64 {
        const TOLERANCE_MS: u64 = 1000;
        self.cluster_ms(moment).map_or(wall_ms, |cluster_ms| {
            wall_ms.clamp(cluster_ms, later(cluster_ms, TOLERANCE_MS))
        })
    }
}

fn later(time_ms: i64, passed: u64) -> i64 {
    time_ms.saturating_add_unsigned(passed)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const DAY: i64 = 24 * 3_600_000;
    /// The true wall clock time at monotonic time 0.
    const T: i64 = EARLIEST_MS + 700 * DAY;

    #[test]
    fn nothing_is_deleted_before_the_controller_reports_the_cluster_time() {
        let mut clock = ClusterTimeEstimate::new(T);
        assert_eq!(clock.deletion_ms(T, 5), None);
        // A controller that has not received enough brokers' times yet reports 0.
        clock.on_message(0, 10);
        assert_eq!(clock.deletion_ms(T, 20), None);
        clock.on_message(T + 30, 30);
        assert_eq!(clock.deletion_ms(T + 40, 40), Some(T + 40));
        // The estimate stays in use while no controller responds, or after one reports no time.
        clock.on_message(0, 50);
        assert_eq!(clock.deletion_ms(T + DAY, DAY as u64), Some(T + DAY));
    }

    #[test]
    fn a_machine_that_boots_a_month_ahead_deletes_nothing_early() {
        let wrong = T + 30 * DAY;
        let mut clock = ClusterTimeEstimate::new(wrong);
        clock.on_message(T, 0);
        assert_eq!(clock.deletion_ms(wrong + 100, 100), Some(T + 100));
        assert_eq!(clock.stamp_ms(wrong + 100, 100), wrong + 100);
        let starts = [wrong, T + 105, T - DAY].map(|wall_ms| clock.wait_start_ms(wall_ms, 100) - T);
        assert_eq!(starts, [1100, 105, 100]);
    }

    #[test]
    fn a_correct_clock_keeps_data_if_the_majority_is_ahead() {
        let mut clock = ClusterTimeEstimate::new(T);
        clock.on_message(T + 30 * DAY, 0);
        assert_eq!(clock.deletion_ms(T + 100, 100), Some(T + 100));
    }

    #[test]
    fn a_reset_clock_neither_stops_deletion_nor_ages_new_data() {
        let mut clock = ClusterTimeEstimate::new(1000);
        clock.on_message(T, 500);
        assert_eq!(clock.deletion_ms(2000, 1000), Some(T + 500));
        assert_eq!(clock.stamp_ms(2000, 1000), T + 500);
    }

    #[test]
    fn a_jump_of_all_clocks_does_not_expire_data() {
        let mut clock = ClusterTimeEstimate::new(T);
        clock.on_message(T, 0);
        for moment in [500, 1000, 1500] {
            clock.on_message(T + 365 * DAY, moment);
            let wall = T + 365 * DAY;
            assert_eq!(clock.deletion_ms(wall, moment), Some(T + moment as i64));
        }
    }

    #[test]
    fn a_corrected_cluster_time_is_accepted() {
        // In a cluster of two brokers, the other broker's clock was five days behind.
        let mut clock = ClusterTimeEstimate::new(T);
        clock.on_message(T - 5 * DAY, 0);
        assert_eq!(clock.deletion_ms(T, 0), Some(T - 5 * DAY));
        clock.on_message(T + 1000, 1000);
        assert_eq!(clock.deletion_ms(T + 1000, 1000), Some(T + 1000));
    }

    proptest! {
        /// Whatever the controller reports, the deletion time is never ahead of this machine's clock or of the last
        /// report.
        #[test]
        fn deletion_time_never_exceeds_the_local_or_the_cluster_time(
            started in T - 90 * DAY..T + 90 * DAY,
            answers in prop::collection::vec((T - 90 * DAY..T + 90 * DAY, 0..DAY as u64), 1..20),
            wall in T - 90 * DAY..T + 90 * DAY,
        ) {
            let mut clock = ClusterTimeEstimate::new(started);
            let mut moment = 0;
            for (cluster, passed) in answers {
                moment += passed;
                clock.on_message(cluster, moment);
                let deletes = clock.deletion_ms(wall, moment).expect("heard");
                prop_assert!(deletes <= wall && deletes <= cluster);
                prop_assert!(clock.stamp_ms(wall, moment) >= wall);
            }
        }

        /// If the cluster's clocks are right, deletion follows them, whatever this machine's clock showed at startup.
        #[test]
        fn deletion_follows_a_correct_cluster_time(started in 0..T + 90 * DAY, moments in prop::collection::vec(0..10_000_u64, 1..50)) {
            let mut clock = ClusterTimeEstimate::new(started);
            let mut moment = 0;
            for passed in moments {
                moment += passed;
                let now = T + moment as i64;
                clock.on_message(now, moment);
                prop_assert_eq!(clock.deletion_ms(now, moment), Some(now));
            }
        }
    }
}
