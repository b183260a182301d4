//! Tracks how long brokers have been down, on the active controller's clock, and decides when to replace their
//! replicas.
//!
//! A new active controller restarts the count, except for brokers that its predecessor was already replacing. A
//! flapping broker's downtime keeps counting until it has stayed up for half the recovery delay.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metadata::ClusterImage;
use protocol::BrokerId;

use super::{DownBroker, MonotonicTime, ReassignmentObstacle, ReplicaMoveReason, operators};

/// How long a broker that is down is still expected to come back if automatic replica recovery is disabled, in
/// milliseconds. It equals the default delay before a down broker's replicas are rebuilt elsewhere.
const DEFAULT_GRACE_PERIOD_MS: u64 = 900_000;
/// How long the balancer waits for a reassignment's destination broker that is down before it chooses another, in
/// milliseconds. Restarting the copy on another broker costs little.
const DESTINATION_TIMEOUT_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct DowntimeTracker {
    /// How long a broker may be down before its replicas are rebuilt elsewhere. `None` if this recovery is disabled.
    delay_ms: Option<u64>,
    down_brokers: BTreeMap<BrokerId, BrokerDowntime>,
    is_outage: bool,
    has_observed: bool,
}

#[derive(Clone, Copy, Debug)]
struct BrokerDowntime {
    /// The start of the first outage after which the broker has not stayed up for long.
    since: MonotonicTime,
    /// The start of the latest outage.
    latest_since: MonotonicTime,
    back_since: Option<MonotonicTime>,
    /// Whether the broker's replicas are being rebuilt elsewhere. Later failures of other brokers do not stop that.
    given_up: bool,
    /// Whether the previous active controller had already started to replace the broker's replicas.
    inherited: bool,
    /// Whether the broker was already down when this controller became active.
    found_down: bool,
}

/// Brokers that still have replicas assigned and are not registered.
pub(super) fn unregistered(image: &ClusterImage) -> impl Iterator<Item = BrokerId> {
    let holders = image.partitions_by_broker.keys().copied();
    holders.filter(|id| !image.brokers.contains_key(id))
}

impl DowntimeTracker {
    /// Records which brokers are down now.
    pub(super) fn observe(&mut self, image: &ClusterImage, delay: Option<Duration>, now: MonotonicTime) {
        self.delay_ms = delay.map(|delay| u64::try_from(delay.as_millis()).unwrap_or(u64::MAX));
        let settled_after = self.delay_ms.unwrap_or(0) / 2;
        let is_first_round = !std::mem::replace(&mut self.has_observed, true);
        let inherited = if is_first_round {
            being_replaced(image)
        } else {
            BTreeSet::new()
        };
        for broker in image.brokers.values() {
            if broker.fenced {
                let inherited = inherited.contains(&broker.id);
                let down_brokers = BrokerDowntime {
                    since: now,
                    latest_since: now,
                    back_since: None,
                    given_up: inherited,
                    inherited,
                    found_down: is_first_round,
                };
                let downtime = self.down_brokers.entry(broker.id).or_insert(down_brokers);
                if downtime.back_since.take().is_some() {
                    downtime.latest_since = now;
                }
            } else if let Some(down_brokers) = self.down_brokers.get_mut(&broker.id) {
                down_brokers.back_since.get_or_insert(now);
                (
                    down_brokers.given_up,
                    down_brokers.inherited,
                    down_brokers.found_down,
                ) = (false, false, false);
            }
        }
        self.down_brokers.retain(|id, down_brokers| {
            let has_settled = down_brokers
                .back_since
                .is_some_and(|back| now >= back.plus(settled_after));
            image.brokers.contains_key(id) && !has_settled
        });
        self.is_outage = self.detect_outage(image);
        for down_brokers in self
            .down_brokers
            .values_mut()
            .filter(|down_brokers| down_brokers.back_since.is_none())
        {
            let is_overdue = down_brokers.recovery_in_ms(self.delay_ms, now) == Some(0);
            down_brokers.given_up = is_overdue && (down_brokers.given_up || !self.is_outage);
        }
    }

    /// The brokers whose replicas must be rebuilt elsewhere: those that are unregistered, or have been down for longer
    /// than the configured delay.
    pub(super) fn gone(&self, image: &ClusterImage) -> impl Iterator<Item = BrokerId> {
        let given_up = self.absent().filter(|(_, down_brokers)| down_brokers.given_up);
        let unregistered = unregistered(image).filter(|_| self.delay_ms.is_some());
        given_up.map(|(id, _)| id).chain(unregistered)
    }

    /// Brokers that are no longer expected back but whose replicas are not being rebuilt, with the reason.
    pub(super) fn not_replaced(
        &self,
        image: &ClusterImage,
        now: MonotonicTime,
    ) -> Vec<(BrokerId, ReassignmentObstacle)> {
        if self.delay_ms.is_none() {
            return unregistered(image)
                .map(|id| (id, ReassignmentObstacle::RecoveryOff))
                .collect();
        }
        self.absent()
            .filter(|(_, down_brokers)| {
                !down_brokers.given_up && down_brokers.recovery_in_ms(self.delay_ms, now) == Some(0)
            })
            .filter(|(id, _)| !metadata::configs::is_drained(image, *id))
            .map(|(id, _)| (id, ReassignmentObstacle::Outage))
            .collect()
    }

    /// How long a broker that is down is still expected to come back.
    pub(super) fn grace_period_ms(&self) -> u64 {
        self.delay_ms.unwrap_or(DEFAULT_GRACE_PERIOD_MS)
    }

    /// Whether a broker that is down or shutting down is still expected back.
    pub(super) fn is_brief(&self, broker: BrokerId, now: MonotonicTime) -> bool {
        let down_brokers = self.down_brokers.get(&broker);
        down_brokers.is_none_or(|down_brokers| now < down_brokers.since.plus(self.grace_period_ms()))
    }

    /// Whether the broker has been down for so long that reassignments to it should stop waiting for it.
    pub(super) fn is_lost_destination(&self, broker: BrokerId, now: MonotonicTime) -> bool {
        let timeout = DESTINATION_TIMEOUT_MS.min(self.grace_period_ms());
        let down_brokers = self
            .down_brokers
            .get(&broker)
            .filter(|down_brokers| down_brokers.back_since.is_none());
        down_brokers.is_some_and(|down_brokers| now >= down_brokers.since.plus(timeout))
    }

    fn absent(&self) -> impl Iterator<Item = (BrokerId, &BrokerDowntime)> {
        let down_brokers = self
            .down_brokers
            .iter()
            .map(|(&id, down_brokers)| (id, down_brokers));
        down_brokers.filter(|(_, down_brokers)| down_brokers.back_since.is_none())
    }

    /// Whether a third of the brokers, or a whole rack, went down together. They have probably lost power or network
    /// and will be back, and copying that much would overload the others. Brokers whose replicas are already being
    /// rebuilt, or that have none, are not counted. Neither is a broker that was already down at this controller's
    /// election and has only leaderless partitions, because no reassignment would show that its rebuild had begun.
    fn detect_outage(&self, image: &ClusterImage) -> bool {
        let has_rebuildable_replica = |id: &BrokerId| {
            let mut held = image.partitions_by_broker.get(id).into_iter().flatten();
            held.any(|&tp| {
                image
                    .partition(tp)
                    .is_some_and(|partition| partition.leader.is_some())
            })
        };
        let counted: BTreeSet<_> = self
            .absent()
            .filter(|(id, down_brokers)| {
                !down_brokers.given_up && image.partitions_by_broker.contains_key(id)
            })
            .filter(|(id, down_brokers)| !down_brokers.found_down || has_rebuildable_replica(id))
            .map(|(id, _)| id)
            .collect();
        if counted.len() < 2 {
            return false;
        }
        let racks_of = |wanted: &dyn Fn(&metadata::BrokerRegistration) -> bool| -> BTreeSet<&str> {
            let brokers = image.brokers.values().filter(|broker| wanted(broker));
            brokers.filter_map(|broker| broker.rack.as_deref()).collect()
        };
        let affected = racks_of(&|broker| counted.contains(&broker.id));
        let alive = racks_of(&|broker| !broker.fenced);
        counted.len() * 3 >= image.brokers.len() || !affected.is_subset(&alive)
    }

    pub(super) fn report(&self, now: MonotonicTime) -> Vec<DownBroker> {
        let absent = self.absent().map(|(broker, down_brokers)| DownBroker {
            broker,
            for_ms: now.0.saturating_sub(down_brokers.latest_since.0),
            recovery_in_ms: down_brokers
                .recovery_in_ms(self.delay_ms, now)
                .filter(|_| down_brokers.given_up || !self.is_outage),
        });
        absent.collect()
    }
}

impl BrokerDowntime {
    /// The time left until this down broker's replicas are rebuilt elsewhere, in milliseconds; `None` if automatic
    /// rebuilding is disabled.
    fn recovery_in_ms(&self, delay_ms: Option<u64>, now: MonotonicTime) -> Option<u64> {
        let left = self.since.plus(delay_ms?).0.saturating_sub(now.0);
        Some(if self.inherited { 0 } else { left })
    }
}

/// The brokers whose replicas are being rebuilt elsewhere by automatic reassignments.
fn being_replaced(image: &ClusterImage) -> BTreeSet<BrokerId> {
    let reassigned = image.reassigned.iter().copied();
    reassigned
        .filter(|&tp| operators::automatic_reason(image, tp) == Some(ReplicaMoveReason::Recovery))
        .filter_map(|tp| image.partition(tp))
        // If several replicas are being removed, one may only be the source of an earlier balancing move.
        .filter_map(|partition| match partition.removing[..] {
            [only] => Some(only),
            _ => None,
        })
        .collect()
}
