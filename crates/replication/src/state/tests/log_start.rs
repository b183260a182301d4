//! Followers whose log starts later than the leader's.

use protocol::{LeaderEpoch, Offset};

use super::{Epochs, ME, RESET, Replica, THREE, TWO, record};
use crate::{
    FollowerFetchDecision, FollowerFetchError, FollowerStatus, PartitionEffects, PartitionEventInputs,
};

#[test]
fn a_follower_that_lacks_the_start_of_the_log_is_reset_and_does_not_join() {
    // Empty logs above, at and below the leader's log end offset, and logs with records.
    for (start, end) in [(50, 50), (10, 10), (6, 6), (6, 10)] {
        let mut replica = Replica::leading(10, &[1, 2]);
        assert_eq!(
            replica.fetch_holding(THREE, start, end),
            (RESET, PartitionEffects::default()),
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
    assert_eq!(replica.fetch_holding(THREE, 20, 20).0, RESET);
}

/// A leader that is alone in the ISR, with broker 2 in the ELR.
fn with_eligible_follower(can_leave_elr: bool) -> Replica {
    let mut replica = Replica::leading(10, &[1]);
    let mut with_elr = record(Some(ME), 5, 8, &[1]);
    with_elr.elr = vec![TWO];
    replica.apply(&with_elr);
    let condition = FollowerStatus {
        lacks_room: false,
        tells_log_start: true,
        can_leave_elr,
    };
    let facts = PartitionEventInputs {
        log: replica.log,
        brokers: &replica.cluster,
        now: replica.now,
    };
    for follower in [TWO, THREE] {
        replica
            .state
            .on_follower_condition(follower, LeaderEpoch(5), condition, &facts);
    }
    replica
}

#[test]
fn an_eligible_replica_that_lacks_the_start_is_reset_only_after_it_has_left_the_elr() {
    let mut replica = with_eligible_follower(true);
    assert_eq!(
        replica.try_fetch_holding(TWO, 6, 10),
        Err(FollowerFetchError::IncompleteLog)
    );
    replica.apply(&record(Some(ME), 5, 9, &[1]));
    assert_eq!(replica.fetch_holding(TWO, 6, 10).0, RESET);
}

#[test]
fn an_older_broker_joins_without_the_start_only_if_it_is_electable_already() {
    let mut replica = with_eligible_follower(false);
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
