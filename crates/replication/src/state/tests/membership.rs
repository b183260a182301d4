//! ISR membership: joining, leaving, and proposals with an unknown outcome.

use std::time::Duration;

use protocol::{BrokerEpoch, ErrorCode, LeaderEpoch, Offset, PartitionEpoch};

use super::{ME, Replica, THREE, TWO, epoch_of, record};
use crate::{AlterIsr, FollowerFetchError, IsrError};

#[test]
fn a_follower_joins_when_durable_at_high_watermark_and_epoch_start() {
    let mut replica = Replica::leading(10, &[1, 2]);
    assert_eq!(
        replica.ack(THREE, 9).propose_isr,
        None,
        "at the high watermark 0 but not at the epoch's start"
    );
    replica.ack(TWO, 10);
    let (_, effects) = replica
        .fetch_in(THREE, epoch_of(THREE), 5, Some(4), 10, 9)
        .unwrap();
    assert_eq!(effects.propose_isr, None, "the last record is not durable");
    let change = replica.ack(THREE, 10).propose_isr.unwrap();
    assert_eq!(
        change,
        AlterIsr {
            new_isr: vec![(ME, epoch_of(ME)), (TWO, epoch_of(TWO)), (THREE, epoch_of(THREE))],
            leader_epoch: LeaderEpoch(5),
            partition_epoch: PartitionEpoch(7),
        }
    );
    assert_eq!(replica.ack(THREE, 10).propose_isr, None, "one proposal at a time");

    // From the proposal on the joining follower counts.
    replica.appended(20, 20);
    assert_eq!(replica.ack(TWO, 20).high_watermark, None);
    replica.decide(&change, Ok(Replica::accepted(&change)));
    assert_eq!(replica.ack(THREE, 20).high_watermark, Some(Offset(20)));
}

#[test]
fn fenced_and_stale_brokers_do_not_join() {
    let mut replica = Replica::leading(10, &[1, 2]);
    replica.ack(TWO, 10);
    replica.cluster.fenced.push(THREE);
    assert_eq!(replica.ack(THREE, 10).propose_isr, None);
    replica.cluster.fenced.clear();
    replica.cluster.epochs.insert(THREE, BrokerEpoch(99));
    assert_eq!(
        replica.fetch_in(THREE, epoch_of(THREE), 5, Some(4), 10, 10),
        Err(FollowerFetchError::StaleBrokerEpoch {
            requested: epoch_of(THREE),
            current: BrokerEpoch(99)
        })
    );
    // A fetch with a broker epoch that the metadata lacks is accepted, but the follower joins only once the metadata
    // has it.
    let (_, effects) = replica
        .fetch_in(THREE, BrokerEpoch(120), 5, Some(4), 10, 10)
        .unwrap();
    assert_eq!(effects.propose_isr, None);
}

#[test]
fn a_lagging_member_counts_until_the_metadata_removes_it() {
    let mut replica = Replica::leading(10, &[1, 2, 3]);
    replica.ack(TWO, 10);
    replica.ack(THREE, 10);
    replica.appended(20, 20);
    let change = replica
        .pass(Duration::from_secs(40), &[TWO])
        .propose_isr
        .expect("broker 3 has been silent for more than lag_max");
    assert_eq!(change.new_isr, vec![(ME, epoch_of(ME)), (TWO, epoch_of(TWO))]);
    assert_eq!(replica.state.high_watermark(), Offset(10), "still a member");
    let effects = replica.decide(&change, Ok(Replica::accepted(&change)));
    assert_eq!(
        effects.high_watermark, None,
        "decided, by settings that may not be here"
    );
    assert_eq!(
        replica.pass(Duration::from_secs(5), &[TWO]).propose_isr,
        None,
        "nothing is asked again"
    );
    let (_, effects) = replica.apply(&record(Some(ME), 5, 8, &[1, 2]));
    assert_eq!(effects.high_watermark, Some(Offset(20)));
}

/// The controller uses a higher `min.insync.replicas` that the leader has not seen yet. The removed follower stays in
/// the ELR, and could be elected without the records that the leader acknowledged under the old minimum.
#[test]
fn a_shrunk_isr_takes_effect_together_with_its_min_isr() {
    let mut replica = Replica::leading(10, &[1, 2, 3]);
    replica.ack(TWO, 10);
    replica.ack(THREE, 10);
    replica.appended(20, 20);
    let change = replica
        .pass(Duration::from_secs(40), &[TWO])
        .propose_isr
        .expect("broker 3 lags");
    replica.decide(&change, Ok(Replica::accepted(&change)));
    replica.ack(TWO, 20);
    assert_eq!(replica.state.high_watermark(), Offset(10));
    let (_, effects) = replica.apply_with(&record(Some(ME), 5, 8, &[1, 2]), 3, true);
    assert!(effects.fell_under_min_isr);
    assert_eq!(replica.state.high_watermark(), Offset(10));
}

/// An attempt with an unknown outcome was applied after all, and its response arrives after the leader has dropped it.
#[test]
fn a_joining_follower_counts_whenever_the_response_arrives() {
    let mut replica = Replica::leading(10, &[1, 2]);
    replica.ack(TWO, 10);
    let change = replica.ack(THREE, 10).propose_isr.unwrap();
    replica.decide(&change, Err(IsrError::Refused(ErrorCode::IneligibleReplica)));
    replica.decide(&change, Ok(Replica::accepted(&change)));
    replica.appended(20, 20);
    assert_eq!(replica.ack(TWO, 20).high_watermark, None);
    assert_eq!(replica.ack(THREE, 20).high_watermark, Some(Offset(20)));
}

#[test]
fn a_member_with_a_full_disk_leaves_at_once_if_enough_remain() {
    let mut replica = Replica::leading(10, &[1, 2, 3]);
    replica.ack(TWO, 10);
    replica.ack(THREE, 10);
    let change = replica
        .condition(THREE, true)
        .propose_isr
        .expect("it is not waited for");
    assert_eq!(change.new_isr, vec![(ME, epoch_of(ME)), (TWO, epoch_of(TWO))]);
    replica.apply(&record(Some(ME), 5, 8, &[1, 2]));
    assert_eq!(
        replica.condition(TWO, true).propose_isr,
        None,
        "without it nothing could be acknowledged"
    );
    replica.condition(TWO, false);

    // The follower is at the high watermark, but still has no disk space.
    assert_eq!(replica.ack(THREE, 10).propose_isr, None);
    replica.condition(THREE, false);
    assert!(
        replica.ack(THREE, 10).propose_isr.is_some(),
        "it is back by itself"
    );
}

#[test]
fn a_full_disk_reported_during_a_pending_change_is_remembered() {
    let mut replica = Replica::leading(10, &[1, 2]);
    replica.ack(TWO, 10);
    assert!(replica.ack(THREE, 10).propose_isr.is_some());
    assert_eq!(replica.condition(TWO, true).propose_isr, None);
    replica.apply(&record(Some(ME), 5, 8, &[1, 2, 3]));
    let change = replica.tick().propose_isr.expect("now there are enough others");
    assert_eq!(change.new_isr, vec![(ME, epoch_of(ME)), (THREE, epoch_of(THREE))]);
}

#[test]
fn a_caught_up_member_stays_and_one_that_stops_fetching_leaves() {
    let mut replica = Replica::leading(10, &[1, 2, 3]);
    let change = replica.pass(Duration::from_secs(40), &[TWO]).propose_isr.unwrap();
    assert_eq!(change.new_isr, vec![(ME, epoch_of(ME)), (TWO, epoch_of(TWO))]);
}

#[test]
fn a_member_one_round_trip_behind_a_busy_leader_keeps_up() {
    let mut replica = Replica::leading(10, &[1, 2]);
    replica.ack(TWO, 10);
    let mut end = 10;
    for _ in 0..200 {
        // Each acknowledgement is for what the leader had two appends ago.
        replica.now = replica.now.after(Duration::from_millis(250));
        end += 10;
        replica.appended(end, end);
        replica.ack(TWO, end - 15);
        assert_eq!(replica.tick().propose_isr, None);
    }
}

#[test]
fn a_paused_leader_does_not_remove_its_followers() {
    let mut replica = Replica::leading(10, &[1, 2, 3]);
    replica.ack(TWO, 10);
    replica.ack(THREE, 10);
    replica.tick();
    replica.now = replica.now.after(Duration::from_secs(60));
    assert_eq!(replica.tick().propose_isr, None);
}

#[test]
fn an_unknown_outcome_keeps_the_maximal_isr_and_retries() {
    let mut replica = Replica::leading(10, &[1, 2]);
    replica.ack(TWO, 10);
    let change = replica.ack(THREE, 10).propose_isr.unwrap();
    replica.decide(&change, Err(IsrError::Unknown));
    replica.now = replica.now.after(Duration::from_secs(1));
    assert_eq!(replica.tick().propose_isr.as_ref(), Some(&change));
    // The first attempt may have been applied, whatever the response to the second one says.
    replica.decide(&change, Err(IsrError::Refused(ErrorCode::IneligibleReplica)));
    replica.appended(20, 20);
    assert_eq!(
        replica.ack(TWO, 20).high_watermark,
        None,
        "broker 3 may be in the ISR"
    );
    // The metadata resolves it.
    let (_, effects) = replica.apply(&record(Some(ME), 5, 9, &[1, 2]));
    assert_eq!(effects.high_watermark, Some(Offset(20)));
}

#[test]
fn a_rejected_change_is_dropped_if_no_attempt_is_outstanding() {
    let mut replica = Replica::leading(10, &[1, 2]);
    replica.ack(TWO, 10);
    let change = replica.ack(THREE, 10).propose_isr.unwrap();
    replica.decide(&change, Err(IsrError::Refused(ErrorCode::IneligibleReplica)));
    assert!(!replica.state.leader().unwrap().isr().is_pending());
}

#[test]
fn a_stale_compare_and_set_waits_for_the_metadata() {
    let mut replica = Replica::leading(10, &[1, 2]);
    replica.ack(TWO, 10);
    let change = replica.ack(THREE, 10).propose_isr.unwrap();
    replica.decide(&change, Err(IsrError::Refused(ErrorCode::InvalidUpdateVersion)));
    assert!(replica.state.leader().unwrap().isr().is_pending());
    replica.apply(&record(Some(ME), 5, 8, &[1, 2, 3]));
    assert_eq!(
        replica.state.leader().unwrap().isr().committed(),
        [ME, TWO, THREE]
    );
}

/// A leader with 30 records and the high watermark 20. Broker 3 is outside the ISR, and has synced 10 of its 20 records.
fn with_trailing_follower() -> Replica {
    let mut replica = Replica::leading(10, &[1, 2]);
    replica.cluster.fenced.push(THREE);
    replica.ack(THREE, 10);
    replica.cluster.fenced.clear();
    replica.appended(30, 30);
    replica.ack(TWO, 20);
    replica
        .fetch_in(THREE, epoch_of(THREE), 5, Some(5), 20, 10)
        .unwrap();
    replica
}

#[test]
fn a_follower_with_slower_syncs_joins_under_constant_load() {
    let mut replica = with_trailing_follower();
    assert_eq!(replica.ack(TWO, 30).high_watermark, None);
    assert!(replica.ack(THREE, 20).propose_isr.is_some());
}

#[test]
fn the_high_watermark_waits_for_a_joining_follower_no_longer_than_for_a_member() {
    let mut replica = with_trailing_follower();
    replica.pass(Duration::from_secs(31), &[TWO]);
    assert_eq!(replica.state.high_watermark(), Offset(30));

    let mut replica = with_trailing_follower();
    replica.cluster.fenced.push(THREE);
    assert_eq!(replica.ack(TWO, 30).high_watermark, Some(Offset(30)));
}

#[test]
fn the_high_watermark_waits_for_a_follower_whose_syncs_take_seconds_only_if_the_members_are_slow_too() {
    for (member_lag_ms, high_watermark) in [(10, 40), (1000, 20)] {
        let mut replica = with_trailing_follower();
        replica.now = replica.now.after(Duration::from_secs(2));
        replica.ack(TWO, 30);
        replica.appended(40, 40);
        replica.now = replica.now.after(Duration::from_millis(member_lag_ms));
        replica
            .fetch_in(THREE, epoch_of(THREE), 5, Some(5), 40, 15)
            .unwrap();
        replica.ack(TWO, 40);
        assert_eq!(replica.state.high_watermark(), Offset(high_watermark));
    }
}

#[test]
fn a_follower_on_a_slow_disk_neither_joins_nor_delays_commits() {
    let mut replica = with_trailing_follower();
    replica.cluster.slow.push(THREE);
    assert_eq!(replica.ack(TWO, 30).high_watermark, Some(Offset(30)));
    assert_eq!(replica.ack(THREE, 30).propose_isr, None);
}

#[test]
fn producers_wait_for_a_member_that_is_slow_but_not_for_one_that_has_stopped() {
    let mut replica = Replica::leading(10, &[1, 2, 3]);
    replica.ack(TWO, 10);
    replica.ack(THREE, 0);
    replica.appended(100, 100);
    let mut overloaded_after = |seconds, acknowledged| {
        replica.now = replica.now.after(Duration::from_secs(seconds));
        replica.ack(TWO, 100);
        replica.ack(THREE, acknowledged);
        replica
            .state
            .leader()
            .unwrap()
            .has_overloaded_member(Offset(100), replica.now)
    };
    assert!(!overloaded_after(0, 2), "a burst");
    assert!(overloaded_after(1, 4));
    assert!(!overloaded_after(6, 4), "a fault");
    assert!(overloaded_after(1, 6));
    assert!(!overloaded_after(1, 70), "the rest takes less than two seconds");
}

#[test]
fn a_late_follower_is_singled_out_only_if_another_keeps_up() {
    let singled_out = |acknowledged_by_two| {
        let mut replica = Replica::leading(10, &[1, 2, 3]);
        for end in [0, 10] {
            replica.ack(TWO, end);
            replica.ack(THREE, end);
        }
        replica.appended(100, 100);
        replica.ack(TWO, acknowledged_by_two);
        replica.ack(THREE, 20);
        replica.now = replica.now.after(Duration::from_secs(1));
        let leader = replica.state.leader().unwrap();
        leader
            .singled_out_followers(|_| false, replica.now)
            .collect::<Vec<_>>()
    };
    assert_eq!(singled_out(100), [THREE]);
    assert_eq!(singled_out(20), [], "the leader's own link may be slow");
}

#[test]
fn a_member_is_late_while_it_stores_records_slowly() {
    let mut replica = Replica::leading(10, &[1, 2, 3]);
    replica.ack(TWO, 10);
    replica.ack(THREE, 0);
    replica.ack(THREE, 10);
    let late_after = |replica: &mut Replica, millis| {
        replica.now = replica.now.after(Duration::from_millis(millis));
        let leader = replica.state.leader().unwrap();
        leader.late_members(replica.now).collect::<Vec<_>>()
    };
    assert_eq!(late_after(&mut replica, 3000), []);
    replica.appended(100, 100);
    assert_eq!(late_after(&mut replica, 0), [], "a new record after a pause");
    replica.ack(TWO, 100);
    replica.ack(THREE, 20);
    assert_eq!(late_after(&mut replica, 400), [], "a burst");
    assert_eq!(late_after(&mut replica, 400), [THREE]);
    assert_eq!(late_after(&mut replica, 4000), [], "a fault");
}
