//! Leading without a controller.

use protocol::LeaderEpoch;

use super::{ME, Replica, THREE, TWO, record};

#[test]
fn every_replica_that_could_be_elected_must_confirm_the_leader() {
    let successors = |replica: &Replica, unclean| replica.state.leader().unwrap().successors(unclean);
    let mut replica = Replica::leading(10, &[1, 2]);
    assert_eq!(successors(&replica, false), Some(vec![TWO]));
    assert_eq!(successors(&replica, true), Some(vec![TWO, THREE]));
    assert!(replica.ack(THREE, 10).propose_isr.is_some());
    assert_eq!(
        successors(&replica, false),
        Some(vec![TWO, THREE]),
        "a pending member"
    );

    replica.apply_with(&record(Some(ME), 5, 8, &[1, 2]), 3, true);
    assert_eq!(successors(&replica, false), None, "below min.insync.replicas");
    let mut alone = record(Some(ME), 5, 9, &[1]);
    replica.apply_with(&alone, 1, true);
    assert_eq!(successors(&replica, false), None, "one member of three replicas");
    (alone.replicas, alone.leader_epoch) = (vec![ME], LeaderEpoch(6));
    replica.apply(&alone);
    assert_eq!(successors(&replica, false), Some(Vec::new()), "the only replica");
}

#[test]
fn a_suspended_leader_resumes_in_its_epoch_unless_the_broker_has_resigned() {
    let Replica { mut state, now, .. } = Replica::leading(10, &[1, 2, 3]);
    assert!(state.suspend() && !state.suspend());
    assert!(state.check_append(None).is_err());
    assert!(!state.resume(LeaderEpoch(4), now));
    assert!(state.resume(LeaderEpoch(5), now));
    assert_eq!(state.check_append(None), Ok(LeaderEpoch(5)));

    state.suspend();
    state.resign();
    assert!(!state.suspend() && !state.resume(LeaderEpoch(5), now));
}
