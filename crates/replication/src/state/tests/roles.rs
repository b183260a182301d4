//! Which partition registrations make a replica a leader or a follower, and which are ignored.

use protocol::{LeaderEpoch, Offset};

use super::{Cluster, LAG_MAX, ME, Replica, TWO, epoch_of, log, record};
use crate::state::{PartitionAssignment, PartitionEventInputs, PartitionState, Role, RoleTransition};
use crate::{MonotonicTime, RoleError};

#[test]
fn older_partition_registrations_are_ignored() {
    let mut replica = Replica::leading(10, &[1, 2]);
    let older = record(Some(TWO), 4, 6, &[1, 2]);
    assert_eq!(replica.apply(&older).0, RoleTransition::Stale);
    assert!(replica.state.leader().is_ok());
}

#[test]
fn a_restarted_broker_never_resumes_its_old_leader_epoch() {
    let view = log(10, 10);
    let cluster = Cluster::default();
    let facts = PartitionEventInputs {
        log: view,
        brokers: &cluster,
        now: MonotonicTime(0),
    };
    let mut state = PartitionState::new(ME, LAG_MAX, view, None);
    let leading = record(Some(ME), 5, 7, &[1, 2]);
    let before = PartitionAssignment {
        registration: &leading,
        my_epoch: epoch_of(ME),
        may_lead: false,
        min_isr: 2,
    };
    let (transition, _) = state.apply_registration(&before, &facts);
    assert_eq!(
        transition,
        RoleTransition::BecameFollower {
            leader: None,
            epoch: LeaderEpoch(5)
        }
    );
}

#[test]
fn a_resigned_leader_rejects_until_the_metadata_says_it_leads() {
    let mut replica = Replica::leading(10, &[1, 2]);
    replica.ack(TWO, 10);
    assert!(replica.state.resign());
    assert_eq!(replica.state.check_append(None), Err(RoleError::NotLeader));
    let (transition, _) = replica.apply(&record(Some(ME), 5, 7, &[1, 2]));
    assert!(matches!(transition, RoleTransition::BecameLeader { .. }));
    assert_eq!(replica.state.high_watermark(), Offset(10));
    replica.state.resign();
    let (transition, _) = replica.apply(&record(Some(TWO), 6, 8, &[2]));
    assert!(matches!(
        transition,
        RoleTransition::BecameFollower {
            leader: Some(TWO),
            ..
        }
    ));
    assert!(matches!(replica.state.role(), Role::Follower(_)));
}

/// The controller session timed out and the broker resigned while the image was waiting for the disk.
#[test]
fn an_image_from_before_the_resignation_makes_no_leader() {
    let mut replica = Replica::leading(10, &[1, 2]);
    replica.ack(TWO, 10);
    replica.state.resign();
    let (transition, _) = replica.apply_with(&record(Some(ME), 5, 8, &[1, 2]), 2, false);
    assert_eq!(transition, RoleTransition::Stale);
    // Neither does an old image that names a later leader epoch.
    replica.apply_with(&record(Some(ME), 6, 9, &[1, 2]), 2, false);
    assert_eq!(replica.state.check_append(None), Err(RoleError::NotLeader));
    // The next image does make it the leader.
    let (transition, _) = replica.apply(&record(Some(ME), 6, 9, &[1, 2]));
    assert!(matches!(transition, RoleTransition::BecameLeader { .. }));
}
