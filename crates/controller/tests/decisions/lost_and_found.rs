//! Tests for log directories that are temporarily missing, and for stale copies of them.

use controller::decisions;
use protocol::{
    BrokerEpoch, DirectoryId, ErrorCode, TopicPartition,
    grpc::v1::{DirectoryRuns, ElectLeadersRequest, PartitionRecovery, RecoverPartitionsRequest, Register},
};

use super::cluster::{Cluster, b, code, dir};

const NEVER: BrokerEpoch = BrokerEpoch(-1);

/// Three brokers that record their epochs in their directories. Each has a directory with its own id.
fn three() -> Cluster {
    let mut cluster = Cluster::new();
    for id in 1..=3 {
        returns(&mut cluster, id, &[(id as u128, NEVER)]);
    }
    cluster
}

/// Restarts the broker with these directories, and unfences it.
fn returns(cluster: &mut Cluster, id: i32, directories: &[(u128, BrokerEpoch)]) {
    let request = cluster.registration_from(id, directories);
    starts(cluster, id, &request);
}

fn starts(cluster: &mut Cluster, id: i32, request: &Register) {
    cluster.register(request);
    cluster.unfence(id);
}

fn home(cluster: &Cluster, tp: TopicPartition, id: i32) -> DirectoryId {
    cluster.partition(tp).directory_of(b(id)).expect("a replica")
}

fn elect_unclean(cluster: &mut Cluster) -> usize {
    let request = ElectLeadersRequest {
        unclean: true,
        partitions: vec![],
    };
    let outcome = decisions::elect_leaders(cluster.view(), &request);
    cluster.commit(outcome).len()
}

/// Moves broker 1 to a new machine with an empty disk. Returns the old machine's next registration.
fn replace_machine(cluster: &mut Cluster) -> Register {
    let old = cluster.registration_from(1, &[(1, cluster.epoch(1))]);
    let successor = Register {
        internal_address: "10.0.0.5:19092".to_owned(),
        metadata_offset: -1,
        ..cluster.registration_from(1, &[(99, NEVER)])
    };
    starts(cluster, 1, &successor);
    cluster.fence(1);
    old
}

#[test]
fn a_replaced_machine_gets_its_id_back_only_after_the_broker_is_unregistered() {
    let mut cluster = three();
    cluster.create("t", &[1, 2, 3], &[]);
    let old = replace_machine(&mut cluster);
    let only_cut_off = Register {
        log_dir_epochs: vec![NEVER.get()],
        metadata_offset: cluster.epoch(1).get() - 1,
        ..old.clone()
    };
    for request in [&old, &only_cut_off] {
        let error = decisions::register(cluster.view(), request, BrokerEpoch(999)).expect_err("replaced");
        assert!(
            error
                .to_string()
                .contains("broker 1 has since registered at 10.0.0.5:19092"),
            "{error}"
        );
    }
    let moved_disk = cluster.registration_from(1, &[(99, cluster.epoch(1))]);
    assert!(decisions::register(cluster.view(), &moved_disk, BrokerEpoch(999)).is_ok());
    let unregistered = decisions::unregister(cluster.view(), b(1)).expect("registered");
    cluster.commit(unregistered);
    starts(&mut cluster, 1, &old);
}

#[test]
fn a_replaced_machine_with_the_only_copy_of_a_partition_may_return() {
    let mut cluster = three();
    let alone = cluster.create("alone", &[1], &[]);
    let old = replace_machine(&mut cluster);
    starts(&mut cluster, 1, &old);
    assert_eq!(cluster.state(alone).0, Some(1));
}

#[test]
fn the_last_replica_is_awaited_and_leads_when_it_returns() {
    let mut cluster = three();
    let alone = cluster.create("alone", &[1], &[]);
    let tp = cluster.create("t", &[1, 2, 3], &[]);
    let last = cluster.epoch(1);
    // Started twice without its disk: an empty directory is in its place.
    for epoch in [NEVER, BrokerEpoch(last.get() + 1)] {
        returns(&mut cluster, 1, &[(99, epoch)]);
        assert_eq!(cluster.state(alone), (None, vec![], vec![1]));
        assert_ne!(home(&cluster, alone, 1), dir(99), "it is not recreated");
        assert_eq!(home(&cluster, tp, 1), dir(99), "the others have the data");
        assert_eq!(cluster.state(tp).1, [2, 3]);
    }
    returns(&mut cluster, 1, &[(1, last)]);
    assert_eq!(cluster.state(alone), (Some(1), vec![1], vec![]));
    assert_eq!(
        (home(&cluster, alone, 1), home(&cluster, tp, 1)),
        (dir(1), dir(1))
    );
}

#[test]
fn an_operator_can_give_up_on_a_lost_directory() {
    let mut cluster = three();
    let alone = cluster.create("alone", &[1], &[]);
    returns(&mut cluster, 1, &[(99, NEVER)]);
    assert_eq!(
        elect_unclean(&mut cluster),
        1,
        "only what needed an election is answered"
    );
    assert_eq!(cluster.state(alone), (Some(1), vec![1], vec![]));
    assert!(home(&cluster, alone, 1).is_zero(), "the broker chooses the place");
    assert_eq!(elect_unclean(&mut cluster), 0);
}

/// Elects the replica that an operator chose after seeing the partition at `partition_epoch`.
fn recover(cluster: &mut Cluster, topic: &str, leader: i32, partition_epoch: i32) -> ErrorCode {
    let requested_change = PartitionRecovery {
        topic: topic.to_owned(),
        partition: 0,
        partition_epoch,
        leader,
    };
    let request = RecoverPartitionsRequest {
        partitions: vec![requested_change],
    };
    let outcome = decisions::recover_partitions(cluster.view(), &request);
    let results = cluster.commit(outcome);
    code(results.first())
}

#[test]
fn the_operators_choice_leads_when_all_complete_replicas_are_gone() {
    let mut cluster = three();
    let tp = cluster.create("t", &[1, 2, 3], &[("unclean.leader.election.enable", "false")]);
    cluster.set_isr(tp, &[1]);
    cluster.set_isr(tp, &[1, 2]);
    for id in [2, 1] {
        cluster.fence(id);
    }
    assert_eq!(cluster.state(tp), (None, vec![], vec![1, 2]));
    let before = cluster.partition(tp);
    let shown = before.partition_epoch.get();

    assert_eq!(
        recover(&mut cluster, "t", 3, shown - 1),
        ErrorCode::InvalidUpdateVersion
    );
    for not_there in [1, 7] {
        let refused = recover(&mut cluster, "t", not_there, shown);
        assert_eq!(refused, ErrorCode::EligibleLeadersNotAvailable);
    }
    assert_eq!(
        recover(&mut cluster, "u", 3, shown),
        ErrorCode::UnknownTopicOrPartition
    );
    assert_eq!(recover(&mut cluster, "t", 3, shown), ErrorCode::None);
    assert_eq!(
        cluster.state(tp),
        (Some(3), vec![3], vec![]),
        "nobody else replaces it"
    );
    assert!(cluster.partition(tp).leader_epoch > before.leader_epoch);
    let shown = cluster.partition(tp).partition_epoch.get();
    assert_eq!(recover(&mut cluster, "t", 2, shown), ErrorCode::ElectionNotNeeded);
}

#[test]
fn the_first_returning_member_leads_and_the_others_are_rebuilt() {
    let mut cluster = three();
    let tp = cluster.create("t", &[1, 2, 3], &[]);
    let last = [1, 2, 3].map(|id| cluster.epoch(id));
    for id in 1..=3 {
        cluster.fence(id);
    }
    assert_eq!(cluster.state(tp), (None, vec![], vec![2, 3]));
    // Every disk is missing.
    for id in 1..=3 {
        returns(&mut cluster, id, &[(90 + id as u128, NEVER)]);
        assert_eq!(cluster.state(tp), (None, vec![], vec![2, 3]));
    }
    // One of the disks was only unmounted.
    returns(&mut cluster, 2, &[(2, last[1])]);
    assert_eq!(cluster.state(tp), (Some(2), vec![2], vec![]));
    assert_eq!(cluster.partition(tp).directories, [dir(91), dir(2), dir(93)]);
    cluster.set_isr(tp, &[1, 2, 3]);
}

#[test]
fn a_replica_that_missed_a_takeover_is_rebuilt_once_it_is_eligible() {
    let mut cluster = three();
    let tp = cluster.create("t", &[2, 3], &[("min.insync.replicas", "2")]);
    let last = cluster.epoch(2);
    cluster.fence(3);
    returns(&mut cluster, 2, &[(92, NEVER)]);
    returns(&mut cluster, 3, &[(93, NEVER)]);
    cluster.fence(3);
    returns(&mut cluster, 2, &[(2, last)]);
    assert_eq!(
        cluster.state(tp),
        (Some(2), vec![2], vec![3]),
        "3 may yet bring its disk"
    );
    cluster.unfence(3);
    assert_eq!(cluster.state(tp), (Some(2), vec![2], vec![]));
    assert_eq!(home(&cluster, tp, 3), dir(93));
}

#[test]
fn a_stale_directory_copy_follows_and_does_not_lead() {
    let mut cluster = three();
    let tp = cluster.create("t", &[3, 2], &[("min.insync.replicas", "2")]);
    let yesterday = cluster.epoch(3);
    returns(&mut cluster, 3, &[(3, yesterday)]);
    cluster.set_isr(tp, &[2, 3]);
    cluster.fence(2);
    assert_eq!(cluster.state(tp), (Some(3), vec![3], vec![2]));

    returns(&mut cluster, 3, &[(3, yesterday)]);
    assert_eq!(
        cluster.state(tp),
        (None, vec![], vec![3, 2]),
        "the right one may have more"
    );
    assert_ne!(home(&cluster, tp, 3), dir(3));
    cluster.unfence(2);
    assert_eq!(cluster.state(tp), (Some(2), vec![2], vec![]));
    assert_eq!(home(&cluster, tp, 3), dir(3), "recreated on what it has");
    cluster.set_isr(tp, &[2, 3]);
}

#[test]
fn the_last_replica_leads_only_from_its_directory_or_by_operator_request() {
    for right_one_is_back in [true, false] {
        let mut cluster = three();
        let alone = cluster.create("alone", &[1], &[]);
        let yesterday = cluster.epoch(1);
        returns(&mut cluster, 1, &[(1, yesterday)]);
        let today = cluster.epoch(1);
        returns(&mut cluster, 1, &[(1, yesterday)]);
        assert_eq!(cluster.state(alone), (None, vec![], vec![1]));
        // The copy has since been used in a later broker epoch, but is still stale.
        let later = cluster.epoch(1);
        returns(&mut cluster, 1, &[(1, later)]);
        assert_eq!(cluster.state(alone), (None, vec![], vec![1]));
        if right_one_is_back {
            returns(&mut cluster, 1, &[(1, today)]);
            assert_eq!(home(&cluster, alone, 1), dir(1));
        } else {
            assert_eq!(elect_unclean(&mut cluster), 1);
        }
        assert_eq!(cluster.state(alone), (Some(1), vec![1], vec![]));
    }
}

#[test]
fn a_directory_that_only_looks_stale_is_accepted() {
    let mut cluster = three();
    let alone = cluster.create("alone", &[1], &[]);
    let leads = |cluster: &Cluster, why: &str| assert_eq!(cluster.state(alone).0, Some(1), "{why}");
    let noted = cluster.epoch(1);

    returns(&mut cluster, 1, &[(1, noted)]);
    let died = cluster.image.brokers[&b(1)].incarnation;
    let mut request = cluster.registration_from(1, &[(1, noted)]);
    request.log_dir_runs = vec![DirectoryRuns {
        incarnations: vec![died.to_vec().into()],
    }];
    starts(&mut cluster, 1, &request);
    leads(&cluster, "the last process died before it noted its epoch");

    let noted = cluster.epoch(1);
    cluster.restart(1);
    leads(&cluster, "a version that tells no epochs");
    returns(&mut cluster, 1, &[(1, noted)]);
    leads(&cluster, "that version noted none either");

    let noted = cluster.epoch(1);
    returns(&mut cluster, 1, &[(11, NEVER)]);
    let since = cluster.epoch(1);
    returns(&mut cluster, 1, &[(1, noted), (11, since)]);
    leads(&cluster, "it was missing for one start");
}
