//! Followers whose log starts later than the leader's.

use protocol::{LeaderEpoch, Offset};

use super::{Epochs, ME, RESET, Replica, THREE, TWO, record};
use crate::{FollowerFetchDecision, PartitionEffects};

/// The verdict for a follower that has deleted offsets which the leader did not have when it was elected.
const AHEAD: FollowerFetchDecision = FollowerFetchDecision::Diverged {
    epoch: Some(LeaderEpoch(4)),
    end_offset: Offset(0),
};

#[test]
fn a_follower_that_lacks_the_start_of_the_log_is_reset_and_does_not_join() {
    // Empty logs above, at and below the leader's log end offset, and logs with records.
    for (start, end, verdict) in [(50, 50, AHEAD), (10, 10, RESET), (6, 6, RESET), (6, 10, RESET)] {
        let mut replica = Replica::leading(10, &[1, 2]);
        assert_eq!(
            replica.fetch_holding(THREE, start, end),
            (verdict, PartitionEffects::default()),
            "{start}..{end}"
        );
        assert!(replica.fetch_holding(THREE, 0, 10).1.propose_isr.is_some());
    }
}

#[test]
fn an_isr_member_keeps_its_log_unless_it_has_diverged() {
    let mut replica = Replica::leading(10, &[1, 2, 3]);
    let (verdict, _) = replica.fetch_holding(TWO, 10, 10);
    assert_eq!(verdict, FollowerFetchDecision::Continue { next: Offset(10) });
    replica.appended(30, 30);
    assert_eq!(replica.fetch_holding(THREE, 20, 20).0, AHEAD);
}

#[test]
fn a_replica_joins_without_the_start_only_if_it_is_electable_already() {
    let mut replica = Replica::leading(10, &[1]);
    let mut with_elr = record(Some(ME), 5, 8, &[1]);
    with_elr.elr = vec![TWO];
    replica.apply(&with_elr);
    assert_eq!(
        replica.fetch_holding(THREE, 6, 10),
        (RESET, PartitionEffects::default())
    );
    assert!(replica.fetch_holding(TWO, 6, 10).1.propose_isr.is_some());
}

#[test]
fn only_the_leader_moves_the_log_start_by_retention() {
    let mut replica = Replica::leading(10, &[1, 2]);
    replica.ack(TWO, 10);
    assert_eq!(replica.state.retention_limit(replica.log), Offset(10));
    replica.apply(&record(Some(TWO), 6, 8, &[1, 2]));
    assert_eq!(replica.state.retention_limit(replica.log), Offset(0));
}

#[test]
fn a_follower_whose_log_cannot_be_checked_for_divergence_is_reset() {
    let fetch = |epochs: Vec<(i32, i64)>| {
        let mut replica = Replica::leading(10, &[1, 2]);
        replica.log.start = Offset(10);
        replica.state.on_log_start(Offset(10));
        replica.epochs = Epochs(epochs);
        replica.fetch_holding(THREE, 0, 10)
    };
    // A leader that has forgotten epochs 3 and 4 says that both end at its log start.
    let (verdict, effects) = fetch(vec![(3, 10), (4, 10), (5, 10)]);
    let reset = FollowerFetchDecision::Diverged {
        epoch: None,
        end_offset: Offset(10),
    };
    assert_eq!((verdict, effects.propose_isr), (reset, None));
    // One that retention has emptied still knows that offset 9 is of epoch 4.
    let (verdict, effects) = fetch(vec![(3, 9), (4, 10), (5, 10)]);
    assert_eq!(verdict, FollowerFetchDecision::Continue { next: Offset(10) });
    assert!(effects.propose_isr.is_some());
}
