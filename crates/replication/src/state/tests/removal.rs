//! Which markers and tombstones a replica may remove.

use protocol::{BrokerId, LeaderEpoch, Offset};

use super::{ME, RESET, Replica, THREE, TWO, log, record};
use crate::{
    CompactionProgress, FollowerFetchDecision, PartitionEffects, PartitionEventInputs, TombstoneRemovalBounds,
};

impl Replica {
    fn compacted(&mut self, by: BrokerId, to: i64) -> PartitionEffects {
        let progress = CompactionProgress {
            compacted_to: Offset(to),
            wanted: Offset(to),
        };
        let facts = PartitionEventInputs {
            log: self.log,
            brokers: &self.cluster,
            now: self.now,
        };
        if by == ME {
            self.state.on_compaction_progress(progress, &facts)
        } else {
            self.state
                .on_follower_compaction(by, LeaderEpoch(5), progress, &facts)
        }
    }

    fn removable_below(&self) -> i64 {
        self.state.removal_bounds().removable_below.0
    }
}

fn all_compacted_to(offset: i64) -> Replica {
    let mut replica = Replica::leading(10, &[1, 2, 3]);
    replica.compacted(ME, offset);
    for id in [TWO, THREE] {
        replica.compacted(id, offset);
        replica.ack(id, 10);
    }
    assert_eq!(replica.removable_below(), offset);
    replica
}

#[test]
fn a_replica_outside_the_isr_blocks_tombstone_removal_until_it_compacts() {
    let mut replica = Replica::leading(10, &[1, 2]);
    replica.compacted(ME, 9);
    replica.compacted(TWO, 8);
    replica.ack(TWO, 10);
    assert_eq!(replica.removable_below(), 0, "nothing is known of the third");
    assert_eq!(replica.state.removal_bounds().wanted, Offset(9));
    replica.ack(THREE, 10);
    assert_eq!(
        replica.removable_below(),
        0,
        "the third has reported no compaction"
    );
    assert!(replica.compacted(THREE, 7).removal_bounds_changed);
    assert_eq!(replica.removable_below(), 7);
}

#[test]
fn a_compaction_report_from_a_diverged_log_is_ignored() {
    let mut replica = Replica::leading(10, &[1, 2]);
    for id in [ME, TWO, THREE] {
        replica.compacted(id, 10);
    }
    replica.ack(TWO, 10);
    assert!(matches!(
        replica.fetch_holding(THREE, 0, 14).0,
        FollowerFetchDecision::Diverged { .. }
    ));
    assert_eq!(replica.removable_below(), 0);
}

#[test]
fn an_added_or_rebuilt_replica_blocks_tombstone_removal_again() {
    let mut replica = all_compacted_to(8);
    let mut larger = record(Some(ME), 5, 8, &[1, 2, 3]);
    larger.replicas.push(BrokerId(4));
    assert!(replica.apply(&larger).1.removal_bounds_changed);
    assert_eq!(replica.removable_below(), 0);
    replica.apply(&record(Some(ME), 5, 9, &[1, 2]));
    assert_eq!(replica.removable_below(), 8);
    replica.compacted(THREE, 0);
    assert_eq!(replica.removable_below(), 0);
    assert_eq!(replica.state.removal_bounds().removed_below, Offset(8));
}

#[test]
fn removal_bounds_are_cleared_by_a_role_change_or_truncation() {
    let mut replica = all_compacted_to(8);
    replica.apply(&record(Some(ME), 6, 8, &[1, 2, 3]));
    assert_eq!(replica.removable_below(), 0);

    let mut replica = all_compacted_to(8);
    replica.apply(&record(Some(TWO), 6, 8, &[1, 2, 3]));
    assert_eq!(replica.removable_below(), 0);
    replica.state.on_leader_removal_bounds(TombstoneRemovalBounds {
        removable_below: Offset(7),
        ..TombstoneRemovalBounds::default()
    });
    assert_eq!(replica.removable_below(), 7);
    replica.state.on_truncated(log(4, 4));
    assert_eq!(replica.removable_below(), 0);
    assert_eq!(replica.state.compaction_progress().compacted_to, Offset(4));
}

#[test]
fn a_partial_copy_from_elsewhere_is_reset_if_it_may_need_a_removed_marker() {
    let mut replica = Replica::leading(10, &[1]);
    replica.state.restore_removed_below(Offset(8));
    assert_eq!(
        replica.fetch_holding(TWO, 0, 8).0,
        FollowerFetchDecision::Continue { next: Offset(8) }
    );
    assert_eq!(replica.fetch_holding(THREE, 0, 5).0, RESET);
    for end in [0, 5] {
        assert_eq!(
            replica.fetch_holding(THREE, 0, end).0,
            FollowerFetchDecision::Continue { next: Offset(end) }
        );
    }
}
