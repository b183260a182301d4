//! Replication throttling for one partition, both as the leader of out-of-sync replicas and as an out-of-sync follower.

use std::time::Duration;

use metadata::configs::ThrottleSide;
use protocol::BrokerId;

use super::Partition;
use crate::throttles::{ThrottleKind, WAIT_MAX};

/// The metadata that decides which throttles apply to a partition.
#[derive(Clone, Debug, Default)]
pub(crate) struct ThrottleConfig {
    /// The replicas that a reassignment is adding.
    pub(crate) adding: Vec<BrokerId>,
    /// Whether the topic lists this broker's replica as throttled on the leader side.
    pub(crate) sending_is_listed: bool,
    /// Whether the topic lists this broker's replica as throttled on the follower side.
    pub(crate) receiving_is_listed: bool,
}

impl ThrottleConfig {
    /// Returns the throttle that applies to replication to broker `to`, if any.
    fn rate(&self, end: ThrottleSide, to: BrokerId) -> Option<ThrottleKind> {
        let is_listed = match end {
            ThrottleSide::Leader => self.sending_is_listed,
            ThrottleSide::Follower => self.receiving_is_listed,
        };
        if is_listed {
            Some(ThrottleKind::Listed)
        } else {
            self.adding.contains(&to).then_some(ThrottleKind::Recovery)
        }
    }
}

impl Partition {
    /// Returns the throttle for sending to `follower`. Only followers outside the ISR are throttled.
    fn sending_rate(&self, follower: BrokerId) -> Option<ThrottleKind> {
        let core = self.core.lock();
        let leader = core.state.leader().ok()?;
        let is_in_sync = leader.isr().committed().contains(&follower);
        core.copying
            .rate(ThrottleSide::Leader, follower)
            .filter(|_| !is_in_sync)
    }

    /// Returns the throttle for this replica's own fetching. It is throttled only while it is outside the ISR.
    fn receiving_rate(&self) -> Option<ThrottleKind> {
        let core = self.core.lock();
        core.copying
            .rate(ThrottleSide::Follower, self.shared.broker)
            .filter(|_| !core.state.is_in_sync_follower())
    }

    /// Returns how long this leader must wait before it sends more records to a follower that is catching up.
    pub(crate) fn send_delay(&self, follower: BrokerId) -> Duration {
        self.sending_rate(follower).map_or(Duration::ZERO, |rate| {
            self.shared.throttles.wait(ThrottleSide::Leader, rate)
        })
    }

    /// Charges the throttle for bytes that were read for a follower that is catching up.
    pub(crate) fn sent(&self, follower: BrokerId, bytes: u64) {
        if let Some(rate) = self.sending_rate(follower) {
            self.shared.throttles.copied(ThrottleSide::Leader, rate, bytes);
        }
    }

    /// Returns how long this replica must wait before it accepts more records while it is catching up. It also pauses
    /// when only the reserved disk space is left, because no producer waits for an out-of-sync replica.
    pub(crate) fn receive_delay(&self) -> Duration {
        if self.log.load().full_disk().is_some() && !self.core.lock().state.is_in_sync_follower() {
            return WAIT_MAX;
        }
        self.receiving_rate().map_or(Duration::ZERO, |rate| {
            self.shared.throttles.wait(ThrottleSide::Follower, rate)
        })
    }

    /// Counts bytes received from the leader against the throttle.
    pub(crate) fn received(&self, bytes: u64) {
        if bytes > 0
            && let Some(rate) = self.receiving_rate()
        {
            self.shared.throttles.copied(ThrottleSide::Follower, rate, bytes);
        }
    }
}
