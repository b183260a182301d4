//! How long each voter refuses other candidates after a heartbeat. Voters differ while a setting is rolled
//! out, and a leader may rely only on the shortest time.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;

#[derive(Debug)]
pub(crate) struct VoterLeases {
    own: Duration,
    reported: Mutex<BTreeMap<u64, Duration>>,
}

impl VoterLeases {
    pub(super) fn new(own: Duration) -> Self {
        Self {
            own,
            reported: Mutex::default(),
        }
    }

    /// Must be called before Raft sees the response that carried `lease_ms`.
    pub(super) fn record(&self, raft_id: u64, lease_ms: u64) {
        self.reported
            .lock()
            .insert(raft_id, Duration::from_millis(lease_ms));
    }

    /// A voter that has never responded is left out, because it is in no majority that has acknowledged this leader.
    pub(super) fn shortest(&self, voters: impl Iterator<Item = u64>) -> Duration {
        let reported = self.reported.lock();
        voters
            .filter_map(|id| reported.get(&id).copied())
            .fold(self.own, Duration::min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_relies_on_the_shortest_lease_among_the_voters() {
        let leases = VoterLeases::new(Duration::from_millis(1500));
        leases.record(2, 3000);
        leases.record(3, 750);
        leases.record(4, 500);
        assert_eq!(
            [2, 3, 4].map(|last| leases.shortest(1..=last).as_millis()),
            [1500, 750, 500]
        );
    }
}
