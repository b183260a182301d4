//! Divides one memory limit between the flow-control windows of all of a follower's streams.
//!
//! A stream takes at most half of what the other streams leave. Busy streams therefore converge on equal windows, and
//! one more such window stays free. A stream never waits for another, so a stalled one keeps only its own window.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::stream_state::ReplicationStreamKind;
use crate::MonotonicTime;

/// The period for which received bytes are counted. It is longer than a round trip, so a window that limits its stream
/// grows.
const PERIOD: Duration = Duration::from_secs(1);

/// The memory for all of a broker's windows. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct ReceiveBudget(Arc<Mutex<BudgetState>>);

#[derive(Debug)]
struct BudgetState {
    /// The bytes that no stream has reserved.
    free: u64,
    /// The number of connected streams.
    connected: u64,
}

impl ReceiveBudget {
    pub(super) fn new(limit: u64) -> Self {
        Self(Arc::new(Mutex::new(BudgetState {
            free: limit,
            connected: 0,
        })))
    }

    pub(super) fn free(&self) -> u64 {
        self.0.lock().free
    }
}

/// One stream's part of a [`ReceiveBudget`].
#[derive(Debug)]
pub(super) struct ReceiveWindow {
    budget: ReceiveBudget,
    max: u64,
    is_connected: bool,
    size: u64,
    /// More than `size` while credit that was granted under a larger window is outstanding.
    reserved: u64,
    /// The bytes that were received in the previous period and in the current one.
    received: [u64; 2],
    period_start: MonotonicTime,
}

impl ReceiveWindow {
    pub(super) fn new(budget: ReceiveBudget, lane: ReplicationStreamKind) -> Self {
        Self {
            budget,
            // Each fits in a stream's HTTP/2 window, and both together fit in the connection's.
            max: match lane {
                ReplicationStreamKind::InSync => 8 << 20,
                ReplicationStreamKind::CatchingUp => 4 << 20,
            },
            is_connected: false,
            size: 0,
            reserved: 0,
            received: [0; 2],
            period_start: MonotonicTime(0),
        }
    }

    pub(super) fn on_received(&mut self, bytes: usize) {
        self.received[1] += bytes as u64;
    }

    /// Returns the window of a connected stream that has `outstanding` bytes granted and not appended. It is never zero,
    /// and any credit lets the leader send a whole batch.
    pub(super) fn resize(&mut self, outstanding: u64, now: MonotonicTime) -> u64 {
        if now.since(self.period_start) >= PERIOD {
            (self.received, self.period_start) = ([self.received[1], 0], now);
        }
        let wanted = 2 * (self.received[0] + self.received[1]);
        self.reserve(true, outstanding, wanted);
        self.size.max(1)
    }

    /// Frees the window of a stream that is not connected, except for the bytes that are still being appended.
    pub(super) fn release(&mut self, outstanding: u64) {
        self.reserve(false, outstanding, 0);
    }

    fn reserve(&mut self, is_connected: bool, outstanding: u64, wanted: u64) {
        let mut budget = self.budget.0.lock();
        budget.connected += u64::from(is_connected);
        budget.connected -= u64::from(std::mem::replace(&mut self.is_connected, is_connected));
        let left = budget.free + self.reserved;
        // An idle stream needs credit for a burst, and for the leader's concurrent reads. All of them take about half.
        let least = left / budget.connected.max(2);
        self.size = if is_connected {
            wanted.clamp(least, left / 2).min(self.max)
        } else {
            0
        };
        // A batch that exceeds the window takes nothing from the other streams.
        self.reserved = self.size.max(outstanding.min(self.reserved));
        budget.free = left - self.reserved;
    }

    pub(super) fn is_released(&self) -> bool {
        self.reserved == 0
    }

    /// Whether the leader has far more credit than it needs, and more than is free for other streams.
    pub(super) fn is_excessive(&self, unused_credit: u64) -> bool {
        unused_credit > 2 * self.size.max(1) && unused_credit > self.budget.free()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[derive(Clone, Copy, PartialEq)]
    enum Load {
        /// The leader uses all of its credit in each round trip.
        Busy,
        Idle,
        /// No append finishes.
        Stalled,
    }

    struct Follower {
        limit: u64,
        budget: ReceiveBudget,
        /// Each stream's window and outstanding bytes.
        streams: Vec<(ReceiveWindow, u64)>,
        now: MonotonicTime,
        reopened: usize,
    }

    impl Follower {
        fn new(limit: u64) -> Self {
            Self {
                limit,
                budget: ReceiveBudget::new(limit),
                streams: Vec::new(),
                now: MonotonicTime(0),
                reopened: 0,
            }
        }

        /// Runs round trips of 100 ms, and returns each stream's outstanding bytes.
        fn run(&mut self, round_trips: usize, loads: &[Load]) -> Vec<u64> {
            let open = || {
                (
                    ReceiveWindow::new(self.budget.clone(), ReplicationStreamKind::InSync),
                    0,
                )
            };
            self.streams.resize_with(loads.len(), open);
            for _ in 0..round_trips {
                self.now.0 += 100;
                for ((window, outstanding), &load) in self.streams.iter_mut().zip(loads) {
                    if load == Load::Busy {
                        window.on_received(std::mem::take(outstanding) as usize);
                    } else if load == Load::Idle && window.is_excessive(*outstanding) {
                        *outstanding = 0;
                        self.reopened += 1;
                    }
                    *outstanding = window.resize(*outstanding, self.now).max(*outstanding);
                }
                let total: u64 = self.streams.iter().map(|stream| stream.1 - 1).sum();
                assert!(total <= self.limit, "{total}");
            }
            self.streams.iter().map(|stream| stream.1).collect()
        }
    }

    #[test]
    fn two_leaders_get_full_windows_and_keep_their_streams() {
        assert_eq!(Follower::new(24 * MIB).run(1, &[Load::Idle; 2]), [8 * MIB; 2]);
        for limit in [6, 10, 24, 32] {
            let mut follower = Follower::new(limit * MIB);
            for loads in [
                [Load::Busy, Load::Idle],
                [Load::Idle, Load::Busy],
                [Load::Idle; 2],
            ] {
                follower.run(50, &loads);
            }
            assert_eq!(follower.reopened, 0);
        }
    }

    #[test]
    fn many_busy_streams_each_get_a_fair_part() {
        let windows = Follower::new(32 * MIB).run(200, &[Load::Busy; 31]);
        assert!(
            windows.iter().all(|window| window.abs_diff(MIB) < MIB / 4),
            "{windows:?}"
        );
    }

    #[test]
    fn a_long_link_gets_the_memory_that_other_streams_no_longer_use() {
        let mut follower = Follower::new(32 * MIB);
        for busy in 0..12 {
            let mut loads = [Load::Idle; 12];
            loads[busy] = Load::Busy;
            let windows = follower.run(40, &loads);
            assert!(windows[busy] > 6 * MIB, "{windows:?}");
        }
        assert!(follower.reopened < 24);
    }

    #[test]
    fn stalled_streams_leave_room_for_a_new_one() {
        let mut follower = Follower::new(6 * MIB);
        follower.run(30, &[Load::Busy; 2]);
        let windows = follower.run(30, &[Load::Stalled, Load::Stalled, Load::Busy]);
        assert!(windows[2] > MIB * 9 / 10, "{windows:?}");
    }

    #[test]
    fn hundreds_of_idle_streams_stop_reopening() {
        let mut follower = Follower::new(6 * MIB);
        follower.run(100, &[Load::Idle; 400]);
        let reopened = follower.reopened;
        follower.run(100, &[Load::Idle; 400]);
        assert_eq!(follower.reopened, reopened);
    }

    #[test]
    fn a_closed_stream_keeps_only_what_it_is_appending() {
        let mut follower = Follower::new(2 * MIB);
        assert_eq!(follower.run(1, &[Load::Idle]), [MIB]);
        for (appending, reserved) in [(100 * MIB, MIB), (10, 10), (0, 0)] {
            follower.streams[0].0.release(appending);
            assert_eq!(follower.budget.free(), 2 * MIB - reserved);
        }
    }
}
