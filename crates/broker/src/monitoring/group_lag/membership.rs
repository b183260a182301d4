//! How a group's membership has changed between lag measurements.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use super::INTERVAL;

/// How long a rebalance is remembered. It covers three timeouts of the default `max.poll.interval.ms`.
const REBALANCE_MEMORY: Duration = Duration::from_secs(1000);

/// A group's membership at one measurement.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Membership {
    pub(super) members: usize,
    /// The generation or group epoch, if a change of it interrupts consumers.
    pub(super) epoch: Option<i32>,
    /// Whether all members wait for a rebalance to end.
    pub(super) is_rebalancing: bool,
}

#[derive(Debug, Default)]
pub(super) struct MembershipHistory {
    pub(super) latest: Membership,
    /// When a new epoch was seen, oldest first. Members that start together count once.
    pub(super) rebalances: VecDeque<Instant>,
    pub(super) rebalancing_since: Option<Instant>,
    /// When the group last became empty or got its first member.
    pub(super) occupancy_changed_at: Option<Instant>,
}

impl MembershipHistory {
    pub(super) fn take(&mut self, now: Instant, current: Membership) {
        let before = std::mem::replace(&mut self.latest, current);
        let has_new_epoch = before.epoch.is_some() && before.epoch != current.epoch;
        if has_new_epoch && self.rebalances.back().is_none_or(|&at| now - at >= INTERVAL / 2) {
            self.rebalances.push_back(now);
        }
        self.rebalances.retain(|&at| now - at <= REBALANCE_MEMORY);
        let since = self.rebalancing_since.filter(|_| !has_new_epoch);
        self.rebalancing_since = current.is_rebalancing.then_some(since.unwrap_or(now));
        if (before.members == 0) != (current.members == 0) {
            self.occupancy_changed_at = Some(now);
        }
    }
}
