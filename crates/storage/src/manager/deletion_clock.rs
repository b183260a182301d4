//! The clock for time-based deletion, which must agree with the rest of the cluster.
//!
//! A machine that boots with a wrong clock could consider all its data expired and delete what the other replicas keep.
//! So deletion never reads the system clock directly. The manager's owner supplies a clock, which returns no time while
//! the time is uncertain.

use std::fmt::Debug;

use protocol::wall_ms;

/// The time source for retention and for removals by compaction. It is called often and must not block.
pub trait RetentionClock: Debug + Send + Sync {
    /// The time for deletion, in ms since 1970. `None` means that the time is unknown and nothing is deleted by age.
    fn now_ms(&self) -> Option<i64>;

    /// The time according to the majority of the cluster, in ms since 1970. Retention periods, such as a tombstone's,
    /// start from this time. If they started from a local clock that is behind, they would expire as soon as that clock
    /// was corrected.
    fn cluster_ms(&self) -> i64;
}

/// The machine's clock, for tests without a cluster. A broker supplies the cluster's clock instead.
#[derive(Debug)]
pub(super) struct WallClock;

impl RetentionClock for WallClock {
    fn now_ms(&self) -> Option<i64> {
        Some(wall_ms())
    }

    fn cluster_ms(&self) -> i64 {
        wall_ms()
    }
}
