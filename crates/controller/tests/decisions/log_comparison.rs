//! Elections that compare the replicas' logs.

use controller::decisions::{self, COMPARISON_TIMEOUT_MS, MonotonicTime, ReportedLogs};
use metadata::{SnapshotReader, snapshot_entries};
use proptest::prelude::*;
use protocol::features::METADATA_FLOOR;
use protocol::grpc::v1::{
    AlterPartitionsRequest, DamagedPartition, ElectLeadersRequest, PartitionDeletion, ReplicaLogEpoch,
    ReplicaLogOutline, ReplicaLogReport,
};
use protocol::{ErrorCode, Offset, TopicPartition};

use super::cluster::{Cluster, b, code};

struct Fixture {
    cluster: Cluster,
    tp: TopicPartition,
    logs: ReportedLogs,
    now: MonotonicTime,
}

/// A log with these epochs and start offsets, newest first.
fn log(epochs: &[(i32, i64)], high_watermark: i64, log_end: i64) -> ReplicaLogOutline {
    let epochs = epochs
        .iter()
        .map(|&(epoch, start_offset)| ReplicaLogEpoch { epoch, start_offset });
    ReplicaLogOutline {
        log_end,
        high_watermark,
        epochs: epochs.collect(),
        was_leader: false,
    }
}

fn committed(end: i64) -> ReplicaLogOutline {
    log(&[(0, 0)], end, end)
}

impl Fixture {
    /// Three stopped replicas, of which only broker 1 is in the ELR.
    fn stopped(unclean: &str) -> Self {
        let mut cluster = Cluster::with_brokers(&[1, 2, 3], |_| "");
        let configs = [
            ("min.insync.replicas", "1"),
            ("unclean.leader.election.enable", unclean),
        ];
        let tp = cluster.create("t", &[1, 2, 3], &configs);
        for id in [3, 2, 1] {
            cluster.fence(id);
        }
        Self {
            cluster,
            tp,
            logs: ReportedLogs::default(),
            now: MonotonicTime(0),
        }
    }

    /// Broker 1 has been elected from the ELR, and the others have started since.
    fn restarted(unclean: &str) -> Self {
        let mut fixture = Self::stopped(unclean);
        for id in [1, 2, 3] {
            fixture.cluster.restart(id);
        }
        assert_eq!(fixture.leader(), Some(1));
        fixture
    }

    fn restart_with_loss(&mut self, id: i32) {
        let mut request = self.cluster.registration(id);
        request.damaged = vec![DamagedPartition {
            topic_id: self.tp.topic_id.to_vec().into(),
            partition: 0,
        }];
        self.cluster.register(&request);
        self.cluster.unfence(id);
    }

    /// All brokers of a topic without sync have lost power. Broker 1 was the last member.
    fn after_power_failure() -> Self {
        let mut fixture = Self::restarted("false");
        fixture.tp = fixture
            .cluster
            .create("cached", &[1, 2, 3], &[("flush.messages", "10000")]);
        for id in [3, 2, 1] {
            fixture.cluster.fence(id);
        }
        for id in [2, 1] {
            fixture.reboot(id);
        }
        fixture
    }

    fn reboot(&mut self, id: i32) {
        let mut request = self.cluster.registration(id);
        request.may_have_lost_data = true;
        self.cluster.register(&request);
        self.cluster.unfence(id);
    }

    fn pass_the_timeout(&mut self) {
        self.now = self.now.plus(COMPARISON_TIMEOUT_MS);
    }

    /// Reports a log in the current leader epoch, and returns the leader.
    fn report(&mut self, id: i32, log: impl Into<Option<ReplicaLogOutline>>) -> Option<i32> {
        let report = ReplicaLogReport {
            topic_id: self.tp.topic_id.to_vec().into(),
            partition: 0,
            leader_epoch: self.cluster.partition(self.tp).leader_epoch.get(),
            log: log.into(),
        };
        let reported = self.logs.update(
            &self.cluster.image,
            b(id),
            self.cluster.epoch(id),
            &[report],
            self.now,
        );
        let result = decisions::compare_logs(self.cluster.view(), &self.logs, &reported, self.now);
        self.cluster.commit(result);
        self.leader()
    }

    /// Broker 2 refuses to truncate, and then all report their logs.
    fn refuse(&mut self, logs: [ReplicaLogOutline; 3]) -> Option<i32> {
        assert_eq!(self.report(2, logs[1].clone()), None);
        for (id, log) in (1..).zip(logs) {
            self.report(id, log);
        }
        self.leader()
    }

    fn leader(&self) -> Option<i32> {
        self.cluster.state(self.tp).0
    }

    fn election(&self) -> metadata::ElectionState {
        self.cluster.image.election(self.tp)
    }
}

#[test]
fn a_replica_with_a_known_loss_waits_for_every_other_copy() {
    let mut fixture = Fixture::stopped("false");
    fixture.restart_with_loss(1);
    fixture.cluster.restart(1);
    fixture.cluster.restart(2);
    assert_eq!(fixture.report(1, committed(10)), None);
    assert_eq!(fixture.report(2, committed(30)), None);
    fixture.pass_the_timeout();
    assert_eq!(fixture.report(2, committed(30)), None);
    fixture.cluster.restart(3);
    assert_eq!(fixture.report(3, None), None);

    let (header, entries) = snapshot_entries(&fixture.cluster.image);
    let mut reader = SnapshotReader::new(&header).expect("valid");
    for entry in entries {
        reader.entry(&entry).expect("valid");
    }
    assert_eq!(reader.finish().election(fixture.tp), fixture.election());

    assert_eq!(fixture.report(3, committed(40)), Some(3));
    fixture.cluster.set_isr(fixture.tp, &[1, 2, 3]);
    assert_eq!(fixture.election().incomplete, [b(1)], "broker 3 may have lagged");
    fixture.cluster.restart(1);
    fixture.cluster.set_isr(fixture.tp, &[1, 2, 3]);
    assert!(fixture.cluster.image.elections.is_empty());
}

#[test]
fn a_loss_without_a_better_copy_is_recorded_until_the_next_restart() {
    let mut fixture = Fixture::restarted("false");
    fixture.tp = fixture.cluster.create("alone", &[1], &[]);
    fixture.restart_with_loss(1);
    assert_eq!(
        (fixture.leader(), fixture.election().incomplete),
        (Some(1), vec![b(1)])
    );
    fixture.cluster.restart(1);
    assert_eq!(fixture.election().incomplete, []);
}

#[test]
fn a_returning_member_is_compared_with_running_replicas_before_it_leads() {
    let mut fixture = Fixture::stopped("false");
    fixture.cluster.restart(2);
    fixture.cluster.restart(1);
    assert_eq!(fixture.report(1, committed(40)), None);
    assert_eq!(fixture.report(2, committed(40)), Some(1));
}

#[test]
fn an_uncommitted_tail_does_not_replace_newer_records() {
    let mut fixture = Fixture::restarted("false");
    let logs = [
        log(&[(2, 10), (0, 0)], 15, 15),
        log(&[(0, 0)], 10, 40),
        committed(5),
    ];
    assert_eq!(fixture.refuse(logs), Some(1));
    assert!(fixture.election().compared.contains(&b(2)));
}

#[test]
fn only_a_high_watermark_above_the_divergence_replaces_a_member() {
    for (high_watermark, elected) in [(10, 1), (11, 2)] {
        let logs = [
            log(&[(2, 10), (0, 0)], 10, 2010),
            log(&[(0, 0)], high_watermark, 40),
            committed(5),
        ];
        assert_eq!(Fixture::restarted("false").refuse(logs), Some(elected));
    }
}

#[test]
fn a_complete_member_waits_for_a_silent_replica_only_until_the_timeout() {
    let mut fixture = Fixture::stopped("false");
    fixture.cluster.restart(2);
    fixture.cluster.restart(1);
    assert_eq!(fixture.report(1, committed(40)), None);
    fixture.pass_the_timeout();
    assert_eq!(fixture.report(1, committed(40)), Some(1));
    assert_eq!(fixture.election().unclean_epoch, None);
}

#[test]
fn after_a_power_failure_the_best_log_leads_and_no_loss_is_reported() {
    let mut fixture = Fixture::after_power_failure();
    assert_eq!(fixture.report(1, committed(10)), None);
    assert_eq!(fixture.report(2, committed(30)), None);
    fixture.pass_the_timeout();
    assert_eq!(fixture.report(2, committed(30)), None, "broker 3 may have more");
    fixture.reboot(3);
    assert_eq!(fixture.report(3, log(&[(0, 0)], 20, 40)), Some(3));
    assert_eq!(fixture.cluster.state(fixture.tp), (Some(3), vec![3], vec![]));
    assert_eq!(fixture.election().incomplete, []);
    fixture.cluster.set_isr(fixture.tp, &[1, 2, 3]);
    assert_eq!(fixture.election(), metadata::ElectionState::default());
}

#[test]
fn the_best_log_leads_even_if_the_last_member_has_lost_records_that_nobody_has() {
    let mut fixture = Fixture::stopped("false");
    fixture.restart_with_loss(1);
    // An earlier release reports the high watermark that it had before the loss.
    fixture.report(1, log(&[], 40, 0));
    for (id, leader) in [(2, None), (3, Some(2))] {
        fixture.cluster.restart(id);
        assert_eq!(fixture.report(id, committed(30)), leader);
    }
    assert_eq!(fixture.election().incomplete, [b(1)]);
}

#[test]
fn a_deletion_is_stored_until_all_replicas_are_in_sync() {
    let mut fixture = Fixture::restarted("false");
    let (tp, epoch) = (fixture.tp, fixture.cluster.partition(fixture.tp).leader_epoch);
    let mut delete = |leader_epoch, offset| {
        let request = AlterPartitionsRequest {
            partitions: Vec::new(),
            deletion: Some(PartitionDeletion {
                topic_id: tp.topic_id.to_vec().into(),
                partition: 0,
                leader_epoch,
                offset,
            }),
            ..fixture.cluster.alter_request(tp, &[1])
        };
        code(fixture.cluster.alter(&request).error.as_ref())
    };
    assert_eq!(delete(epoch.get(), 30), ErrorCode::None);
    assert_eq!(delete(epoch.get(), 20), ErrorCode::None);
    assert_eq!(delete(epoch.get() - 1, 40), ErrorCode::FencedLeaderEpoch);
    fixture.cluster.set_isr(tp, &[1, 2]);
    fixture.cluster.fence(1);
    assert_eq!(fixture.election().deletion, Some((epoch, Offset(30))));
    fixture.cluster.unfence(1);
    fixture.cluster.set_isr(tp, &[1, 2, 3]);
    assert_eq!(fixture.election().deletion, None);
}

#[test]
fn different_committed_records_need_an_unclean_election() {
    let logs = [log(&[(2, 10), (0, 0)], 15, 15), committed(40), committed(40)];
    let mut configured = Fixture::restarted("true");
    assert_eq!(configured.refuse(logs.clone()), Some(1));

    let mut manual = Fixture::restarted("false");
    assert_eq!(manual.refuse(logs), None);
    assert!(manual.election().has_conflict);
    let request = ElectLeadersRequest {
        unclean: true,
        ..ElectLeadersRequest::default()
    };
    let result = decisions::elect_leaders(manual.cluster.view(), &request);
    manual.cluster.commit(result);
    for fixture in [configured, manual] {
        let epoch = fixture.cluster.partition(fixture.tp).leader_epoch;
        assert_eq!(fixture.election().unclean_epoch, Some(epoch));
    }
}

#[test]
fn deleted_records_do_not_stand_for_newer_ones_at_the_same_offsets() {
    let trimmed = || log(&[(0, 30)], 40, 40);
    assert_eq!(
        Fixture::restarted("false").refuse([committed(15), trimmed(), trimmed()]),
        Some(2)
    );
    let newer = log(&[(2, 10), (0, 0)], 15, 15);
    assert_eq!(
        Fixture::restarted("false").refuse([newer, trimmed(), trimmed()]),
        None
    );
}

#[test]
fn the_migration_assumes_an_unclean_election_wherever_a_replica_is_outside_the_isr() {
    let mut fixture = Fixture::stopped("false");
    assert_eq!(fixture.election().unclean_epoch, None);
    fixture.cluster.image.features.clear();
    fixture.cluster.finalize(METADATA_FLOOR);
    assert!(fixture.election().unclean_epoch.is_some());
}

proptest! {
    #[test]
    fn the_member_stays_unless_it_lacks_committed_records(
        logs in prop::array::uniform3((1i64..30, 0i64..30)),
        unclean: bool,
    ) {
        let mut fixture = Fixture::restarted(&unclean.to_string());
        let leader = fixture.refuse(logs.map(|(end, known)| log(&[(0, 0)], known.min(end), end)));
        let elected = (1..).zip(logs).find(|&(id, _)| Some(id) == leader).map(|(_, (end, _))| end);
        let is_complete = logs.iter().all(|&(end, known)| known.min(end) <= logs[0].0);
        let longest = logs.iter().map(|&(end, _)| end).max();
        prop_assert_eq!(elected, if is_complete { Some(logs[0].0) } else { longest });
        prop_assert_eq!(fixture.election().unclean_epoch, None);
    }
}
