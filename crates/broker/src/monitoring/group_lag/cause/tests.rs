//! Each case changes the evidence of a group whose one member reads three partitions too slowly.

use protocol::grpc::v1::AssignedTopic;

use super::*;

fn diagnosed(change: impl FnOnce(&mut LagEvidence)) -> Option<LagDiagnosis> {
    let partition = |partition| PartitionEvidence {
        topic: "orders".into(),
        partition,
        has_commit: true,
        first_unread: 40,
        unread: 1000,
        retained: 1040,
        age: Duration::from_secs(200),
        rates: Some(Rates {
            produced: 10.0,
            consumed: 5.0,
        }),
        ..PartitionEvidence::default()
    };
    let mut evidence = LagEvidence {
        members: 1,
        partitions: (0..3).map(partition).collect(),
        ..LagEvidence::default()
    };
    change(&mut evidence);
    let member = GroupMember {
        client_id: "app".to_owned(),
        client_host: "/10.0.0.7".to_owned(),
        assignment: vec![AssignedTopic {
            topic: "orders".to_owned(),
            partitions: vec![0, 1, 2],
        }],
        ..GroupMember::default()
    };
    let mut group = DescribeGroupResponse::default();
    if evidence.needs_members() {
        (group.state, group.members) = ("Stable".to_owned(), vec![member]);
    }
    diagnose(&evidence, &group)
}

fn cause(change: impl FnOnce(&mut LagEvidence)) -> LagCause {
    diagnosed(change).expect("the group lags").cause()
}

fn each(change: impl Fn(&mut PartitionEvidence)) -> impl FnOnce(&mut LagEvidence) {
    move |group| group.partitions.iter_mut().for_each(change)
}

#[test]
fn a_group_that_keeps_up_has_no_diagnosis() {
    assert_eq!(
        diagnosed(each(|partition| partition.age = Duration::from_secs(5))),
        None
    );
    assert_eq!(diagnosed(each(|partition| partition.unread = 0)), None);
}

#[test]
fn a_group_is_too_slow_unless_it_commits_rarely_or_catches_up_soon() {
    let slow = diagnosed(|_| ()).unwrap();
    assert_eq!(slow.cause(), LagCause::TooSlow);
    assert_eq!(
        slow.explanation,
        "30 records per second arrive, and the group reads 15."
    );
    assert_eq!(
        cause(|group| group.kept_up_recently = true),
        LagCause::CauseUnknown
    );
    let reading = |consumed| {
        cause(each(move |partition| {
            partition.rates = Some(Rates {
                produced: 10.0,
                consumed,
            });
        }))
    };
    assert_eq!(
        [0.0, 11.0, 100.0].map(reading),
        [LagCause::CauseUnknown, LagCause::TooSlow, LagCause::CauseUnknown]
    );
}

#[test]
fn consumers_that_assign_partitions_themselves_are_not_missing() {
    assert_eq!(cause(|group| group.members = 0), LagCause::NoMember);
    assert_eq!(
        cause(|group| (group.members, group.is_advancing) = (0, true)),
        LagCause::TooSlow
    );
}

#[test]
fn a_stuck_partition_is_named_with_its_reader() {
    let stuck = diagnosed(|group| group.partitions[1].waiting = Duration::from_secs(300)).unwrap();
    assert_eq!(
        (stuck.cause(), stuck.partition, stuck.offset),
        (LagCause::StuckPartition, 1, 40)
    );
    assert_eq!(
        stuck.explanation,
        "Partition orders-1 has stayed at offset 40 for 5 min. It is read by client app on 10.0.0.7."
    );
}

#[test]
fn a_transaction_counts_only_if_the_group_waits_at_its_start() {
    let open_at = |offset| {
        cause(each(move |partition| {
            (partition.open_transaction, partition.waiting) = (Some(offset), STUCK_THRESHOLD);
        }))
    };
    assert_eq!(
        [39, 40, 41].map(open_at),
        [
            LagCause::StuckPartition,
            LagCause::OpenTransaction,
            LagCause::StuckPartition
        ]
    );
}

#[test]
fn rebalances_count_while_they_continue() {
    let ago = |seconds: &[u64]| {
        cause(|group| group.rebalances = seconds.iter().copied().map(Duration::from_secs).collect())
    };
    assert_eq!(ago(&[30, 20, 10]), LagCause::Rebalances);
    assert_eq!(ago(&[800, 500, 200]), LagCause::Rebalances);
    assert_eq!(ago(&[220, 210, 200]), LagCause::TooSlow, "a finished deployment");
    assert_eq!(ago(&[10]), LagCause::TooSlow);
    assert_eq!(
        cause(|group| group.rebalancing_for = MAX_REBALANCE_TIME),
        LagCause::Rebalances
    );
}

#[test]
fn a_quota_counts_only_for_a_member() {
    let throttled = |id: &str, host: &str| {
        let client = ConnectedClient {
            client_id: id.to_owned(),
            host: host.to_owned(),
            ..ConnectedClient::default()
        };
        cause(|group| group.throttled = [client].into())
    };
    assert_eq!(throttled("app", "10.0.0.7"), LagCause::Quota);
    assert_eq!(throttled("app", "10.0.0.8"), LagCause::TooSlow);
    assert_eq!(throttled("other", "10.0.0.7"), LagCause::TooSlow);
}

#[test]
fn a_partition_is_hot_because_of_its_traffic_and_not_its_lag() {
    let receiving = |produced| {
        cause(|group| {
            group.partitions[1].unread = 90_000;
            group.partitions[1].rates = Some(Rates {
                produced,
                consumed: 5.0,
            });
        })
    };
    assert_eq!(
        [10.0, 80.0].map(receiving),
        [LagCause::TooSlow, LagCause::HotPartition]
    );
    assert_eq!(cause(|group| group.partitions.truncate(1)), LagCause::TooSlow);
}

#[test]
fn a_partition_is_not_stuck_while_its_reader_works_through_another_backlog() {
    let after = |waiting, backlog| {
        let found = diagnosed(|group| {
            each(|partition| partition.age = Duration::from_secs(backlog))(group);
            group.partitions[0].waiting = Duration::from_secs(waiting);
        })
        .unwrap();
        (found.cause(), found.suggests_skip)
    };
    assert_eq!(after(90, 200), (LagCause::TooSlow, false));
    assert_eq!(
        after(300, 200),
        (LagCause::StuckPartition, true),
        "it reads newer records"
    );
    assert_eq!(after(720, 9000), (LagCause::StuckPartition, false));
}

#[test]
fn lag_without_overdue_records_is_explained() {
    let silent = diagnosed(each(|partition| {
        (partition.has_commit, partition.unread, partition.waiting) = (false, 0, STUCK_THRESHOLD);
    }));
    assert_eq!(silent.unwrap().status, "no commits");
    let retrying = diagnosed(each(|partition| {
        (partition.unread, partition.awaits_retry) = (0, true);
    }));
    assert_eq!(retrying.unwrap().status, "waiting for retries");
    let delayed = diagnosed(each(|partition| {
        (partition.unread, partition.delay) = (0, Duration::from_mins(15));
    }));
    assert!(delayed.unwrap().explanation.ends_with("delay of 15 min."));
}
