//! Replication throttling for one partition, both as the leader of out-of-sync replicas and as an out-of-sync follower.

use std::time::Duration;

use metadata::configs::ThrottleSide;
use protocol::{BrokerId, Offset};

use super::Partition;
use crate::Role;
use crate::throttles::{ThrottleKind, ThrottledCopy, WAIT_MAX, WritePosition};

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
    /// Returns the copy to `follower` if it is throttled. Only followers outside the ISR are.
    fn throttled_sending(&self, follower: BrokerId) -> Option<ThrottledCopy> {
        let core = self.core.lock();
        let leader = core.state.leader().ok()?;
        let is_in_sync = leader.isr().committed().contains(&follower);
        let kind = core.copying.rate(ThrottleSide::Leader, follower);
        Some(ThrottledCopy {
            partition: self.tp,
            to: follower,
            leader_epoch: leader.epoch(),
            side: ThrottleSide::Leader,
            kind: kind.filter(|_| !is_in_sync)?,
        })
    }

    /// Returns this replica's own copy if it is throttled. It is throttled only while it is outside the ISR.
    fn throttled_receiving(&self) -> Option<ThrottledCopy> {
        let core = self.core.lock();
        let kind = core.copying.rate(ThrottleSide::Follower, self.shared.broker);
        Some(ThrottledCopy {
            kind: kind.filter(|_| !core.state.is_in_sync_follower())?,
            partition: self.tp,
            to: self.shared.broker,
            leader_epoch: core.state.leader_epoch()?,
            side: ThrottleSide::Follower,
        })
    }

    /// Returns the copies to new replicas that this replica sends or receives.
    pub(crate) fn copies_to_new_replicas(&self) -> Vec<ThrottledCopy> {
        let adding = self.core.lock().copying.adding.clone();
        let copies = adding.into_iter().filter_map(|to| {
            if to == self.shared.broker {
                self.throttled_receiving()
            } else {
                self.throttled_sending(to)
            }
        });
        copies.collect()
    }

    /// Returns this leader's new followers that are not in sync yet, each with the offset below which it has the records.
    pub(crate) fn new_followers(&self) -> Vec<(BrokerId, Offset)> {
        let core = self.core.lock();
        let Ok(leader) = core.state.leader() else {
            return Vec::new();
        };
        let copying = core
            .copying
            .adding
            .iter()
            .filter(|id| !leader.isr().committed().contains(id));
        copying
            .filter_map(|&id| Some((id, leader.follower(id)?.durable().unwrap_or(Offset::ZERO))))
            .collect()
    }

    /// Returns how long a throttled copy must pause, given what has been written to the partition by now.
    fn copy_delay(&self, copy: ThrottledCopy) -> Duration {
        let log = self.log.load();
        let position = match self.core.lock().state.role() {
            Role::Leader(_) => Some(WritePosition::of_leader(&log)),
            Role::Follower(follower) => follower
                .leader_high_watermark()
                .map(|high_watermark| WritePosition::Follower { high_watermark }),
            Role::Unassigned | Role::Resigned(_) | Role::Failed => None,
        };
        if let Some(position) = position {
            self.shared.throttles.count_writes(copy, position, &log);
        }
        self.shared.throttles.wait(copy)
    }

    /// Returns how long this leader must wait before it sends more records to a follower that is catching up.
    pub(crate) fn send_delay(&self, follower: BrokerId) -> Duration {
        self.throttled_sending(follower)
            .map_or(Duration::ZERO, |copy| self.copy_delay(copy))
    }

    /// Charges the throttle for bytes that were read for a follower that is catching up.
    pub(crate) fn sent(&self, follower: BrokerId, bytes: u64) {
        if let Some(copy) = self.throttled_sending(follower) {
            self.shared.throttles.copied(copy, bytes);
        }
    }

    /// Returns how long this replica must wait before it accepts more records while it is catching up. It also pauses
    /// while its copy has no room.
    pub(crate) fn receive_delay(&self) -> Duration {
        if !self.has_room_to_copy(&self.core.lock(), 0) {
            return WAIT_MAX;
        }
        self.throttled_receiving()
            .map_or(Duration::ZERO, |copy| self.copy_delay(copy))
    }

    /// Counts bytes received from the leader against the throttle.
    pub(crate) fn received(&self, bytes: u64) {
        if bytes > 0
            && let Some(copy) = self.throttled_receiving()
        {
            self.shared.throttles.copied(copy, bytes);
        }
    }
}
