//! Tests for partition reassignment (KIP-455): which complete immediately, which wait for copies, and which replica
//! leads meanwhile.

use protocol::{
    ErrorCode, TopicPartition,
    grpc::v1::{AlterPartitionReassignmentsRequest, AlterReassignment, BrokerIds, PartitionRef},
};

use super::cluster::{Cluster, b, code};

fn cluster() -> Cluster {
    Cluster::with_brokers(&[1, 2, 3, 4, 5], |_| "")
}

fn requested_change(tp: TopicPartition, target: Option<&[i32]>) -> AlterReassignment {
    AlterReassignment {
        partition: Some(PartitionRef {
            topic_id: tp.topic_id.to_vec().into(),
            partition: tp.partition.get(),
            ..PartitionRef::default()
        }),
        target: target.map(|ids| BrokerIds { ids: ids.to_vec() }),
        replication_factor: 0,
        unpin: false,
        may_mean_factor: false,
    }
}

fn ask(cluster: &mut Cluster, partitions: Vec<AlterReassignment>, allow_factor: bool) -> Vec<ErrorCode> {
    let request = AlterPartitionReassignmentsRequest {
        partitions,
        allow_replication_factor_change: allow_factor,
    };
    let outcome = controller::decisions::alter_reassignments(cluster.view(), &request, 1);
    let results = cluster.commit(outcome);
    results.iter().map(|error| code(Some(error))).collect()
}

fn reassign(cluster: &mut Cluster, tp: TopicPartition, target: &[i32]) {
    assert_eq!(
        ask(cluster, vec![requested_change(tp, Some(target))], true),
        [ErrorCode::None]
    );
}

/// Replicas, those being added, those being removed.
fn lists(cluster: &Cluster, tp: TopicPartition) -> (Vec<i32>, Vec<i32>, Vec<i32>) {
    let partition = cluster.partition(tp);
    let raw = |ids: &[protocol::BrokerId]| ids.iter().map(|id| id.get()).collect();
    (
        raw(&partition.replicas),
        raw(&partition.adding),
        raw(&partition.removing),
    )
}

#[test]
fn a_list_that_stands_for_a_replication_factor_pins_nothing() {
    let mut cluster = cluster();
    let tp = cluster.create("t", &[1, 2], &[]);
    let mut pinned_after = |target: &[i32], may_mean_factor| {
        let change = AlterReassignment {
            may_mean_factor,
            ..requested_change(tp, Some(target))
        };
        assert_eq!(ask(&mut cluster, vec![change], true), [ErrorCode::None]);
        cluster.image.assignment_origins[&tp].pinned.len()
    };
    assert_eq!(pinned_after(&[1, 2, 3], true), 0);
    assert_eq!(
        pinned_after(&[1, 2, 3], true),
        0,
        "a tool may send its request again"
    );
    assert_eq!(pinned_after(&[1, 4], true), 2);
    assert_eq!(pinned_after(&[1, 2, 3], false), 3);
}

#[test]
fn a_cancellation_keeps_the_preferred_leader_that_the_move_would_have_removed() {
    for target in [[4, 3], [3, 4], [2, 4], [4, 5]] {
        let mut cluster = cluster();
        let tp = cluster.create("t", &[2, 3], &[]);
        reassign(&mut cluster, tp, &target);
        assert_eq!(
            ask(&mut cluster, vec![requested_change(tp, None)], true),
            [ErrorCode::None]
        );
        assert_eq!(lists(&cluster, tp).0, [2, 3], "{target:?}");
    }
}

#[test]
fn another_replica_takes_over_once_it_is_in_sync() {
    let mut cluster = cluster();
    let tp = cluster.create("t", &[1, 2, 3], &[]);
    reassign(&mut cluster, tp, &[4, 2, 3]);
    assert_eq!(lists(&cluster, tp), (vec![4, 2, 3, 1], vec![4], vec![1]));
    assert_eq!(cluster.state(tp), (Some(1), vec![1, 2, 3], vec![]));
    assert!(cluster.image.reassigned.contains(&tp));
    let epoch = cluster.partition(tp).leader_epoch;

    // The leader adds the new replica to the ISR, and the response says that it is no longer the leader.
    let response = cluster.alter(&cluster.alter_request(tp, &[1, 2, 3, 4]));
    assert_eq!(code(response.error.as_ref()), ErrorCode::NewLeaderElected);
    assert_eq!(lists(&cluster, tp), (vec![4, 2, 3], vec![], vec![]));
    assert_eq!(cluster.state(tp), (Some(4), vec![4, 2, 3], vec![]));
    assert!(cluster.partition(tp).leader_epoch > epoch);
    assert!(cluster.image.reassigned.is_empty());
}

#[test]
fn a_reassignment_without_new_replicas_completes_immediately() {
    let mut cluster = cluster();
    let tp = cluster.create("t", &[1, 2, 3], &[]);
    let epoch = cluster.partition(tp).leader_epoch;
    reassign(&mut cluster, tp, &[3, 1, 2]);
    assert_eq!(lists(&cluster, tp), (vec![3, 1, 2], vec![], vec![]));
    assert_eq!(
        cluster.partition(tp).leader,
        Some(b(1)),
        "the preferred leader comes by rebalance"
    );
    assert_eq!(cluster.partition(tp).leader_epoch, epoch);
    reassign(&mut cluster, tp, &[1]);
    assert_eq!(lists(&cluster, tp), (vec![1], vec![], vec![]));
    assert!(
        cluster.partition(tp).leader_epoch > epoch,
        "those that left are fenced off"
    );
}

#[test]
fn a_shrinking_reassignment_waits_for_the_remaining_replicas() {
    let mut cluster = cluster();
    let tp = cluster.create("t", &[1, 2, 3], &[]);
    cluster.set_isr(tp, &[1, 2]);
    reassign(&mut cluster, tp, &[3]);
    assert_eq!(lists(&cluster, tp), (vec![3, 1, 2], vec![], vec![1, 2]));
    let response = cluster.alter(&cluster.alter_request(tp, &[1, 2, 3]));
    assert_eq!(code(response.error.as_ref()), ErrorCode::NewLeaderElected);
    assert_eq!(lists(&cluster, tp), (vec![3], vec![], vec![]));
}

#[test]
fn an_unrelated_dead_replica_does_not_block_completion() {
    let mut cluster = cluster();
    let tp = cluster.create("t", &[1, 2, 3], &[]);
    cluster.fence(2);
    reassign(&mut cluster, tp, &[1, 2, 4]);
    cluster.set_isr(tp, &[1, 3, 4]);
    assert_eq!(lists(&cluster, tp), (vec![1, 2, 4], vec![], vec![]));
    assert_eq!(cluster.state(tp), (Some(1), vec![1, 4], vec![]));
}

#[test]
fn no_replica_is_removed_below_min_insync_replicas() {
    let mut cluster = cluster();
    let tp = cluster.create("t", &[1, 2, 3], &[]);
    cluster.set_isr(tp, &[1]);
    reassign(&mut cluster, tp, &[4, 2, 3]);
    // Without 1 only the new copy would be left.
    cluster.set_isr(tp, &[1, 4]);
    assert_eq!(lists(&cluster, tp), (vec![4, 2, 3, 1], vec![4], vec![1]));
    let response = cluster.alter(&cluster.alter_request(tp, &[1, 2, 4]));
    assert_eq!(code(response.error.as_ref()), ErrorCode::NewLeaderElected);
    assert_eq!(cluster.state(tp), (Some(4), vec![4, 2], vec![]));
}

#[test]
fn a_new_target_keeps_in_sync_replicas_until_completion() {
    let mut cluster = cluster();
    let tp = cluster.create("t", &[1, 2], &[("min.insync.replicas", "2")]);
    reassign(&mut cluster, tp, &[3, 4]);
    cluster.set_isr(tp, &[1, 2, 3]);
    reassign(&mut cluster, tp, &[4, 5]);
    // 3 is in sync and leaves at the end; the original set is what a cancelled one goes back to.
    assert_eq!(
        lists(&cluster, tp),
        (vec![4, 5, 1, 2, 3], vec![4, 5, 3], vec![1, 2, 3])
    );
    assert_eq!(cluster.partition(tp).original(), [b(1), b(2)]);
    assert_eq!(
        ask(&mut cluster, vec![requested_change(tp, None)], false),
        [ErrorCode::None]
    );
    assert_eq!(lists(&cluster, tp), (vec![1, 2], vec![], vec![]));
}

#[test]
fn cancelling_must_not_lose_acknowledged_records() {
    let mut cluster = cluster();
    let tp = cluster.create("t", &[1, 2, 3], &[]);
    assert_eq!(
        ask(&mut cluster, vec![requested_change(tp, None)], false),
        [ErrorCode::NoReassignmentInProgress]
    );
    reassign(&mut cluster, tp, &[4, 5, 3]);
    cluster.set_isr(tp, &[1, 4]);
    assert_eq!(
        ask(&mut cluster, vec![requested_change(tp, None)], false),
        [ErrorCode::InvalidReplicaAssignment]
    );
    cluster.set_isr(tp, &[1, 2, 4]);
    assert_eq!(
        ask(&mut cluster, vec![requested_change(tp, None)], false),
        [ErrorCode::None]
    );
    assert_eq!(cluster.state(tp), (Some(1), vec![1, 2], vec![]));
}

#[test]
fn the_controller_chooses_replicas_for_a_new_replication_factor() {
    let mut cluster = cluster();
    let tp = cluster.create("t", &[1, 2], &[]);
    let factor = |replication_factor| AlterReassignment {
        replication_factor,
        ..requested_change(tp, None)
    };
    assert_eq!(ask(&mut cluster, vec![factor(3)], true), [ErrorCode::None]);
    let (replicas, adding, _) = lists(&cluster, tp);
    assert_eq!(
        (&replicas[..2], replicas.len(), adding.len()),
        (&[1, 2][..], 3, 1)
    );
    cluster.set_isr(tp, &replicas);
    cluster.set_isr(tp, &[replicas[0], replicas[2]]);
    // The replica that is not in sync is removed.
    assert_eq!(ask(&mut cluster, vec![factor(2)], true), [ErrorCode::None]);
    assert_eq!(lists(&cluster, tp).0, [replicas[0], replicas[2]]);
    for impossible in [6, -1] {
        let refused = ask(&mut cluster, vec![factor(impossible)], true);
        assert_eq!(refused, [ErrorCode::InvalidReplicationFactor]);
    }
}

#[test]
fn invalid_requests_get_kafka_error_codes() {
    use ErrorCode::*;
    let mut cluster = cluster();
    let tp = cluster.create("t", &[1, 2, 3], &[]);
    let other = TopicPartition::new(tp.topic_id, protocol::PartitionIndex(1));
    for (target, error) in [
        (&[][..], InvalidReplicaAssignment),
        (&[1, 1, 2], InvalidReplicaAssignment),
        (&[1, 2, 9], InvalidReplicaAssignment),
        (&[1, 2, -1], InvalidReplicaAssignment),
    ] {
        assert_eq!(
            ask(&mut cluster, vec![requested_change(tp, Some(target))], true),
            [error],
            "{target:?}"
        );
    }
    assert_eq!(
        ask(&mut cluster, vec![requested_change(tp, Some(&[1, 2]))], false),
        [InvalidReplicationFactor]
    );
    assert_eq!(
        ask(&mut cluster, vec![requested_change(other, Some(&[1]))], true),
        [UnknownTopicOrPartition]
    );
    let twice = vec![
        requested_change(tp, Some(&[4, 2, 3])),
        requested_change(tp, Some(&[5, 2, 3])),
    ];
    assert_eq!(ask(&mut cluster, twice, true), [None, InvalidRequest]);
    assert_eq!(lists(&cluster, tp).0, [4, 2, 3, 1]);
}
