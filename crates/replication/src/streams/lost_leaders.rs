//! Tracks leaders whose streams have just broken. They are probably dead and about to be replaced.
//!
//! A follower is the first to notice that a leader's process has died, because the connection is reset. Its metadata
//! still names the dead leader for a short time. Code that responds to clients from that metadata can wait for the
//! election.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use protocol::BrokerId;
use tokio::time::Instant;

/// How long a leader is presumed to have crashed after its replication stream breaks. An election after a crash takes
/// tens of milliseconds. A leader that is only unreachable stays the leader, so requests must not keep waiting for an
/// election.
pub const LOST_FOR: Duration = Duration::from_millis(300);

/// The leaders whose streams are broken, and when each broke. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct DisconnectedLeaders(Arc<Mutex<HashMap<BrokerId, Instant>>>);

impl DisconnectedLeaders {
    /// Returns the time until which `leader` is presumed to have crashed because its stream broke, or `None` if it is
    /// not.
    pub fn lost_until(&self, leader: BrokerId) -> Option<Instant> {
        let until = *self.0.lock().get(&leader)? + LOST_FOR;
        (until > Instant::now()).then_some(until)
    }

    /// Returns when the stream to `leader` broke, or `None` if it is connected or never was.
    pub fn lost_since(&self, leader: BrokerId) -> Option<Instant> {
        self.0.lock().get(&leader).copied()
    }

    /// Records that a connected stream to `leader` has broken.
    pub(super) fn lost(&self, leader: BrokerId) {
        self.0.lock().insert(leader, Instant::now());
    }

    /// Records that a stream to `leader` is connected.
    pub(super) fn found(&self, leader: BrokerId) {
        self.0.lock().remove(&leader);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_leader_counts_as_lost_until_it_reconnects_or_the_period_ends() {
        let lost = DisconnectedLeaders::default();
        let (one, two) = (BrokerId(1), BrokerId(2));
        assert_eq!(lost.lost_until(one), None);
        lost.lost(one);
        lost.lost(two);
        assert_eq!(lost.lost_until(one), Some(Instant::now() + LOST_FOR));
        lost.found(two);
        assert_eq!(lost.lost_until(two), None);
        tokio::time::advance(LOST_FOR).await;
        assert_eq!(lost.lost_until(one), None);
        assert_eq!(
            (
                lost.lost_since(one).map(|since| since.elapsed()),
                lost.lost_since(two)
            ),
            (Some(LOST_FOR), None)
        );
    }
}
