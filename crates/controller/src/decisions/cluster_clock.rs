//! Computes the cluster time: the latest time that a majority of the brokers' clocks have reached. Brokers do not
//! delete data by age based on a clock that is ahead of it.

use std::collections::BTreeMap;

use metadata::{BrokerRegistration, ClusterImage};
use protocol::BrokerId;

use super::MonotonicTime;

/// The earliest plausible time, which predates this software. A clock that reports less was reset and is ignored.
const EARLIEST_MS: i64 = 1_735_689_600_000;

/// The maximum apparent difference, caused by heartbeat delay, between the clocks of brokers on one machine. Brokers
/// with the same host whose clocks differ by more count as separate machines.
const SAME_CLOCK_MS: i64 = 2_000;

/// How long the cluster time (the time that a majority of the brokers' clocks have reached) is extrapolated before it
/// is recomputed, in milliseconds.
const FRESH_MS: u64 = 200;

/// The brokers' clocks, as reported in this controller epoch.
///
/// The cluster time is the latest time that more than half of the brokers' clocks have reached. As a result:
///
/// - One clock that is ahead has no effect unless another agrees. With two machines the earlier clock wins, so data is
///   retained too long rather than deleted too early.
/// - With three or more clocks, one that lags has no effect. A clock that was reset, for example to 1970, is ignored.
/// - Every registered broker counts. One that has not reported its clock (it is down) has
///   reached no time, so the cluster time is unknown if half have not reported. Brokers then extrapolate the last time
///   they received.
/// - Brokers on one machine share its clock and have one vote.
/// - If that leaves a single clock, the active controller's clock is the second. Otherwise it has no vote, because it
///   may share a machine with a broker, which would then have two.
#[derive(Clone, Debug, Default)]
pub struct ClusterClock {
    /// How far each broker's clock is ahead of [`MonotonicTime`]. The last value is kept when a broker goes down.
    ahead_ms: BTreeMap<BrokerId, i64>,
    /// When the time that a majority of the brokers' clocks have reached was last computed, and how far it was ahead of
    /// [`MonotonicTime`].
    agreed: Option<(MonotonicTime, Option<i64>)>,
    last_agreed_ms: i64,
}

impl ClusterClock {
    /// Records a broker's clock, in milliseconds since the Unix epoch. 0 means that the broker does not report it.
    pub fn record_clock(&mut self, broker: BrokerId, wall_clock_ms: i64, now: MonotonicTime) {
        let ahead_ms = wall_clock_ms.saturating_sub_unsigned(now.0);
        let before = if wall_clock_ms > 0 {
            self.ahead_ms.insert(broker, ahead_ms)
        } else {
            self.ahead_ms.remove(&broker)
        };
        let as_before = before.is_some_and(|before| wall_clock_ms > 0 && same(before, ahead_ms));
        if !as_before {
            self.agreed = None;
        }
    }

    /// The cluster time, which is the latest time that a majority of the brokers' clocks have reached, in milliseconds
    /// since the Unix epoch; `None` if it is unknown. `image` supplies the registered brokers, and `controller_ms` is
    /// the controller's own clock.
    pub fn agreed_ms(&mut self, image: &ClusterImage, controller_ms: i64, now: MonotonicTime) -> Option<i64> {
        let fresh = |&(at, _): &(MonotonicTime, Option<i64>)| now < at.plus(FRESH_MS);
        let ahead_ms = match self.agreed.filter(fresh) {
            Some((_, ahead_ms)) => ahead_ms,
            None => {
                self.ahead_ms
                    .retain(|broker, _| image.brokers.contains_key(broker));
                let clocks = image.brokers.values().map(|broker| {
                    let ahead_ms = self.ahead_ms.get(&broker.id);
                    let clock = ahead_ms.map(|ahead_ms| ahead_ms.saturating_add_unsigned(now.0));
                    (host(broker), clock)
                });
                let agreed_ms = majority_time(clocks, controller_ms);
                let ahead_ms = agreed_ms.map(|agreed_ms| agreed_ms.saturating_sub_unsigned(now.0));
                self.agreed = Some((now, ahead_ms));
                self.last_agreed_ms = agreed_ms.unwrap_or(self.last_agreed_ms);
                ahead_ms
            }
        };
        ahead_ms.map(|ahead_ms| ahead_ms.saturating_add_unsigned(now.0))
    }

    /// The cluster time at about the last heartbeat, or 0 if it has never been known.
    pub fn last_agreed_ms(&self) -> i64 {
        self.last_agreed_ms
    }
}

/// The host part of the broker's inter-broker address.
fn host(broker: &BrokerRegistration) -> &str {
    let address = broker.internal_address.as_str();
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

fn same(one_ms: i64, other_ms: i64) -> bool {
    one_ms.abs_diff(other_ms) <= SAME_CLOCK_MS.unsigned_abs()
}

/// Computes the cluster time: the latest time that more than half of `clocks` have reached. Each clock is paired with
/// its broker's host, so that brokers on one machine count once.
fn majority_time<'a>(
    clocks: impl Iterator<Item = (&'a str, Option<i64>)>,
    controller_ms: i64,
) -> Option<i64> {
    let mut by_host: BTreeMap<&str, Vec<Option<i64>>> = BTreeMap::new();
    for (host, clock) in clocks {
        if clock.is_none_or(|clock| clock >= EARLIEST_MS) {
            by_host.entry(host).or_default().push(clock);
        }
    }
    let mut votes: Vec<Option<i64>> = by_host.into_values().flat_map(votes_of_host).collect();
    if let [Some(alone)] = votes[..] {
        return Some(if controller_ms < EARLIEST_MS {
            alone
        } else {
            alone.min(controller_ms)
        });
    }
    // Latest first. Brokers that have not reported come last.
    votes.sort_unstable_by(|one, other| other.cmp(one));
    votes.get(votes.len() / 2).copied().flatten()
}

/// The votes of one host in computing the time that a majority of clocks have reached. The clocks that its brokers
/// reported count as one vote if they agree, and each broker that has not reported adds a `None`.
fn votes_of_host(mut clocks: Vec<Option<i64>>) -> Vec<Option<i64>> {
    clocks.sort_unstable();
    let silent = clocks.iter().filter(|clock| clock.is_none()).count();
    if let (Some(&Some(first)), Some(&Some(last))) = (clocks.get(silent), clocks.last())
        && same(first, last)
    {
        clocks.truncate(silent + 1);
    }
    clocks
}

#[cfg(test)]
mod tests;
