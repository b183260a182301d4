//! Tests both stream state machines against each other on in-memory logs, with delayed messages, broken connections,
//! leader changes, switches between the in-sync and the catch-up stream and slow disks.

mod order;
mod world;

use std::cell::RefCell;

use proptest::prelude::*;
use protocol::{ErrorCode, LeaderEpoch, Offset, TopicPartition};

use self::world::{ACTS, Act, Done, Models, Step, WINDOW, World, partition};
use super::{LeaderAction, LeaderPartitionLookup, LeaderStream, LogOperation, ReplicationStreamKind};
use crate::exchange::BatchesForFollower;
use crate::streams::model::PartitionModel;
use crate::streams::wire::PartitionUpdateBody;
use crate::{FollowerFetch, FollowerFetchDecision, LeaderOffsets, MonotonicTime};

fn act() -> impl Strategy<Value = Act> {
    prop_oneof![
        64 => prop::sample::select(ACTS.to_vec()),
        1 => Just(Act::Reject),
        1 => Just(Act::Reconnect),
    ]
}

fn lane() -> impl Strategy<Value = ReplicationStreamKind> {
    prop::sample::select(vec![
        ReplicationStreamKind::InSync,
        ReplicationStreamKind::CatchingUp,
    ])
}

fn step(partitions: usize) -> impl Strategy<Value = Step> {
    let index = 0..partitions;
    prop_oneof![
        6 => (index.clone(), 1..6_u8).prop_map(|(index, count)| Step::Produce(index, count)),
        1 => (index.clone(), 0..6_u8).prop_map(|(partition, lost)| Step::Elect { partition, lost }),
        1 => (index.clone(), 0..6_u8).prop_map(|(partition, lost)| Step::ElectUnheard { partition, lost }),
        2 => index.clone().prop_map(Step::Hear),
        1 => index.clone().prop_map(Step::AdvanceStart),
        1 => (index.clone(), any::<bool>(), any::<bool>())
            .prop_map(|(index, leader, follower)| Step::Throttle(index, leader, follower)),
        6 => index.clone().prop_map(Step::Flush),
        1 => (index, lane()).prop_map(|(index, lane)| Step::Reassign(index, lane)),
        2 => (lane(), 1..=WINDOW).prop_map(|(lane, window)| Step::Resize(lane, window)),
        4 => (1..700_u16).prop_map(Step::Pass),
        66 => (lane(), act()).prop_map(|(lane, act)| Step::On(lane, act)),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn committed_records_are_durable_on_the_follower_and_logs_converge(
        lane in lane(),
        steps in prop::collection::vec(step(3), 1..600),
    ) {
        run(lane, &steps);
    }
}

fn run(lane: ReplicationStreamKind, steps: &[Step]) {
    let mut world = World::new(3, lane);
    for step in steps {
        world.step(step);
        world.assert_invariants();
    }
    world.settle();
    for model in world.models.borrow().values() {
        assert_eq!(model.leader, model.follower);
        assert_eq!(model.high_watermark, model.leader.len());
        assert_eq!(model.follower_high_watermark, model.high_watermark);
        assert!(!model.told_to_lack_room, "the leader still counts without it");
    }
}

/// The leader is deposed during a read for the follower. When the read completes, its log has been truncated and has
/// the new leader's records. The follower does not know of the new leader.
fn deposed_while_reading(is_careless: bool) {
    let lane = ReplicationStreamKind::InSync;
    let mut world = World::new(1, lane);
    world.with(0, |model| model.is_careless = is_careless);
    let receive = [Act::Read, Act::ToFollower, Act::LogOperation, Act::Done];
    world.step(&Step::Produce(0, 3));
    world.on(lane, &[Act::Speak, Act::ToLeader, Act::LeaderAction]);
    world.on(lane, &receive);
    world.with(0, |model| {
        assert_eq!((model.follower.len(), model.high_watermark), (3, 0));
    });
    world.step(&Step::Produce(0, 2));
    world.on(lane, &[Act::LeaderAction]);
    assert_eq!(
        world.stream(lane).reads.len(),
        1,
        "validated, and waiting for the disk"
    );
    world.step(&Step::ElectUnheard {
        partition: 0,
        lost: 5,
    });
    world.step(&Step::Produce(0, 5));
    world.on(lane, &receive);
    world.assert_invariants();
    world.settle();
    world.with(0, |model| assert!(model.is_settled()));
}

#[test]
fn a_read_returns_the_history_that_it_was_validated_against() {
    deposed_while_reading(false);
    let careless = std::panic::catch_unwind(|| deposed_while_reading(true));
    assert!(careless.is_err(), "the model does not notice");
}

#[test]
fn without_faults_no_append_is_rejected_and_no_time_is_lost() {
    let mut world = World::new(1, ReplicationStreamKind::InSync);
    world.step(&Step::Produce(0, 50));
    for _ in 0..200 {
        world.on(ReplicationStreamKind::InSync, &ACTS);
        world.step(&Step::Flush(0));
    }
    world.with(0, |model| {
        assert_eq!(model.follower.len(), 50);
        assert_eq!(model.follower_high_watermark, 50);
        assert_eq!(model.appends_rejected, 0);
    });
}

/// The disk may have been full briefly. The same divergence at the same offset then does not prove that truncation is
/// useless.
#[test]
fn a_failed_truncation_is_retried() {
    let mut world = World::new(1, ReplicationStreamKind::InSync);
    world.step(&Step::Produce(0, 10));
    let received = |world: &World| world.with(0, |model| model.follower.len()) == 10;
    while !received(&world) {
        world.on(ReplicationStreamKind::InSync, &ACTS);
    }
    world.step(&Step::Elect {
        partition: 0,
        lost: 5,
    });
    let without_work = ACTS.into_iter().filter(|act| *act != Act::LogOperation);
    let without_work: Vec<_> = without_work.collect();
    while !matches!(
        world.stream(ReplicationStreamKind::InSync).work.front(),
        Some(LogOperation::Repair(_))
    ) {
        assert!(world.now < MonotonicTime(60_000), "the logs differ");
        world.on(ReplicationStreamKind::InSync, &without_work);
        world.step(&Step::Pass(50));
    }
    world.on(ReplicationStreamKind::InSync, &[Act::Reject]);
    world.settle();
    world.with(0, |model| assert_eq!(model.follower, model.leader));
}

#[test]
fn an_idle_stream_is_kept_alive_and_an_unresponsive_one_is_detected() {
    let mut world = World::new(1, ReplicationStreamKind::InSync);
    world.on(ReplicationStreamKind::InSync, &[Act::Speak]);
    let (stream, models) = world.stream_and_models(ReplicationStreamKind::InSync);
    let first = stream.to_leader.pop_front().expect("the first message opens");
    assert_eq!(first.credit, WINDOW);
    assert_eq!(first.fetches.len(), 1);
    let follower = &mut stream.follower;
    assert!(follower.message(MonotonicTime(499), models).is_none());
    assert_eq!(follower.next_deadline(true), Some(MonotonicTime(500)));
    let beat = follower.message(MonotonicTime(500), models).expect("a heartbeat");
    assert!(beat.heartbeat && beat.fetches.is_empty() && beat.credit == 0);
    assert!(!follower.is_silent(MonotonicTime(2_999)));
    assert!(follower.is_silent(MonotonicTime(3_000)));
}

#[test]
fn the_high_watermark_is_sent_without_flow_control_credit() {
    let lane = ReplicationStreamKind::InSync;
    let mut world = World::new(1, lane);
    world.on(lane, &[Act::Speak]);
    let first = world.stream(lane).to_leader.front_mut();
    first.expect("the first message opens").credit = 0;
    world.on(lane, &[Act::ToLeader, Act::LeaderAction]);
    assert_eq!(world.stream(lane).to_follower.len(), 1, "the first positions");
    world.step(&Step::Produce(0, 1));
    world.on(lane, &[Act::LeaderAction]);
    let stream = world.stream(lane);
    assert!(
        stream.reads.is_empty() && stream.to_follower.len() == 1,
        "no credit, no read"
    );
    world.with(0, |model| model.leader_start = 1);
    world.leader_progressed(partition(0));
    world.on(lane, &[Act::LeaderAction]);
    assert_eq!(world.stream(lane).to_follower.len(), 2, "offsets are still sent");
    world.stream(lane).leader.on_credit(WINDOW);
    world.on(lane, &[Act::LeaderAction]);
    assert_eq!(world.stream(lane).reads.len(), 1, "credit brings the read");
}

/// One partition is throttled, by its leader or by its follower. The other partition continues, and the throttled one
/// resumes after its delay without any other event.
#[test]
fn a_throttled_partition_does_not_block_others() {
    let lane = ReplicationStreamKind::CatchingUp;
    for (leader, follower) in [(true, false), (false, true)] {
        let mut world = World::new(2, lane);
        world.step(&Step::Throttle(0, leader, follower));
        for index in [0, 1] {
            world.step(&Step::Produce(index, 3));
            // Other replicas advance the high watermark, so this replica lags and stays on the catch-up stream.
            world.with(index, |model| model.high_watermark = 3);
        }
        let copied = |world: &World| [0, 1].map(|index| world.with(index, |model| model.follower.len()));
        for _ in 0..20 {
            world.on(lane, &ACTS);
            world.step(&Step::Pass(50));
        }
        assert_eq!(copied(&world), [0, 3], "leader {leader}, follower {follower}");
        world.step(&Step::Throttle(0, false, false));
        while copied(&world) != [3, 3] {
            assert!(world.now < MonotonicTime(60_000), "it does not go on");
            world.on(lane, &ACTS);
            world.step(&Step::Pass(50));
        }
        for index in [0, 1] {
            world.step(&Step::Flush(index));
        }
        world.settle();
        assert!(world.models.borrow().values().all(PartitionModel::is_settled));
    }
}

#[test]
fn leaving_the_isr_does_not_discard_the_batch_in_transit() {
    let lane = ReplicationStreamKind::InSync;
    let mut world = World::new(2, lane);
    world.step(&Step::Produce(0, 1));
    world.on(lane, &[Act::Speak, Act::ToLeader, Act::LeaderAction, Act::Read]);
    let (now, follower) = (world.now, &mut world.stream(lane).follower);
    follower.set_moving(partition(0), true, now);
    follower.set_moving(partition(1), true, now);
    assert_eq!(follower.take_moves(), []);
    while world.with(0, |model| model.follower.is_empty()) {
        assert!(
            !world.stream(lane).to_follower.is_empty(),
            "the batch was discarded"
        );
        world.on(lane, &[Act::ToFollower, Act::LogOperation, Act::Done]);
    }
    let follower = &mut world.stream(lane).follower;
    assert_eq!(follower.len(), 1, "it moves once the batch is appended");
    follower.on_leader_idle(now);
    assert!(follower.is_empty(), "and an idle one with the next heartbeat");
}

#[test]
fn unsent_records_cannot_be_acknowledged() {
    let mut world = World::new(1, ReplicationStreamKind::InSync);
    world.step(&Step::Produce(0, 5));
    world.on(ReplicationStreamKind::InSync, &[Act::Speak]);
    let mut fetch = world.stream(ReplicationStreamKind::InSync).to_leader[0].fetches[0];
    world.on(ReplicationStreamKind::InSync, &[Act::ToLeader]);
    fetch.fetch.position.log_end = Offset(5);
    fetch.fetch.position.durable = Offset(5);
    fetch.fetch.position.last_epoch = Some(LeaderEpoch::ZERO);
    let (stream, models) = world.stream_and_models(ReplicationStreamKind::InSync);
    let response = stream.leader.on_fetch(&fetch, models);
    assert!(
        response
            .is_some_and(|update| update.content == PartitionUpdateBody::Closed(ErrorCode::InvalidRequest))
    );
    world.with(0, |model| assert_eq!(model.high_watermark, 0));
}

/// Three partitions catch up on one stream, where the updates for one are queued before those for the others. Each
/// switches to the in-sync stream when it reaches the high watermark, and its updates in flight are dropped. It must
/// then stay on that stream. If it switched back, the three could invalidate each other's updates forever.
#[test]
fn a_replica_at_the_high_watermark_switches_streams_once() {
    let lane = ReplicationStreamKind::CatchingUp;
    let mut world = World::new(3, lane);
    world.step(&Step::Produce(0, 6));
    world.on(
        lane,
        &[
            Act::Speak,
            Act::ToLeader,
            Act::LeaderAction,
            Act::LeaderAction,
            Act::ToFollower,
            Act::Read,
        ],
    );
    world.step(&Step::Produce(2, 2));
    world.on(lane, &[Act::ToFollower]);
    world.step(&Step::Produce(1, 1));
    world.on(
        lane,
        &[
            Act::LeaderAction,
            Act::Read,
            Act::ToFollower,
            Act::Reconnect,
            Act::LogOperation,
            Act::Done,
        ],
    );
    world.step(&Step::Produce(1, 5));
    world.step(&Step::Produce(2, 5));
    world.on(
        lane,
        &[
            Act::LogOperation,
            Act::Done,
            Act::LogOperation,
            Act::Done,
            Act::Speak,
        ],
    );
    world.step(&Step::Produce(0, 1));
    world.step(&Step::Flush(2));
    world.on(lane, &[Act::Speak]);
    world.step(&Step::Produce(0, 4));
    world.step(&Step::Reassign(0, lane));
    world.on(lane, &[Act::Command, Act::Command, Act::Speak]);
    world.step(&Step::Elect {
        partition: 2,
        lost: 1,
    });
    world.on(lane, &[Act::Command, Act::ToFollower]);
    world.settle();
    assert!(world.models.borrow().values().all(PartitionModel::is_settled));
    assert!(
        world
            .stream(ReplicationStreamKind::CatchingUp)
            .follower
            .is_empty()
    );
    assert_eq!(world.stream(ReplicationStreamKind::InSync).follower.len(), 3);
}

/// The replica leaves the ISR, and its old stream learns that late: the other stream has already truncated the log and
/// replicated records that are now committed. The leader's earlier divergence response must not truncate them.
#[test]
fn a_stale_divergence_response_does_not_truncate_the_log() {
    let mut world = World::new(1, ReplicationStreamKind::InSync);
    world.step(&Step::Produce(0, 10));
    while world.with(0, |model| model.follower.len()) < 10 {
        world.on(ReplicationStreamKind::InSync, &ACTS);
    }
    world.step(&Step::Elect {
        partition: 0,
        lost: 5,
    });
    world.on(
        ReplicationStreamKind::InSync,
        &[Act::Command, Act::Speak, Act::ToLeader],
    );
    let response = world.stream(ReplicationStreamKind::InSync).to_follower.back();
    assert!(response.is_some_and(|update| matches!(update.content, PartitionUpdateBody::Diverged { .. })));

    let lane = ReplicationStreamKind::CatchingUp;
    world.step(&Step::Reassign(0, lane));
    world.on(lane, &[Act::Command]);
    while world.with(0, |model| model.follower != model.leader) {
        assert!(
            world.now < MonotonicTime(60_000),
            "nothing keeps the log from being mended"
        );
        // The stream must acknowledge an append before it handles its completion, or it would release the replica too
        // early.
        let done: &[Act] = match world.stream(lane).done.front() {
            Some(Done::Repaired { .. }) => &[Act::Done],
            _ => &[],
        };
        world.on(lane, done);
        world.on(lane, &[Act::Speak, Act::ToLeader, Act::LeaderAction, Act::Read]);
        world.on(lane, &[Act::ToFollower, Act::LogOperation]);
        world.step(&Step::Pass(50));
    }
    world.step(&Step::Flush(0));
    world.on(lane, &[Act::Speak, Act::ToLeader]);
    world.with(0, |model| assert_eq!(model.high_watermark, 6));

    while !world.stream(ReplicationStreamKind::InSync).to_follower.is_empty() {
        world.on(ReplicationStreamKind::InSync, &[Act::ToFollower]);
    }
    world.on(ReplicationStreamKind::InSync, &[Act::LogOperation, Act::Done]);
    world.assert_invariants();
    world.settle();
    world.with(0, |model| assert!(model.is_settled()));
}

/// A view that records which partitions are fetched.
struct RecordingView<'a>(&'a Models, RefCell<Vec<TopicPartition>>);

impl LeaderPartitionLookup for RecordingView<'_> {
    fn fetch(
        &self,
        partition: TopicPartition,
        fetch: &FollowerFetch,
    ) -> Result<FollowerFetchDecision, ErrorCode> {
        self.1.borrow_mut().push(partition);
        self.0.fetch(partition, fetch)
    }

    fn on_disk_status(&self, partition: TopicPartition, leader_epoch: LeaderEpoch, lacks_room: bool) {
        self.0.on_disk_status(partition, leader_epoch, lacks_room);
    }

    fn positions(&self, partition: TopicPartition) -> Result<LeaderOffsets, ErrorCode> {
        self.0.positions(partition)
    }

    fn share_of_heartbeat(&self, sessions: usize) -> usize {
        self.0.share_of_heartbeat(sessions)
    }
}

#[test]
fn heartbeats_rotate_through_all_partitions() {
    let mut world = World::new(5, ReplicationStreamKind::InSync);
    world.settle();
    let mut leader = std::mem::take(&mut world.stream(ReplicationStreamKind::InSync).leader);
    let view = RecordingView(&world.models, RefCell::default());
    for heartbeats in [3, 2] {
        for _ in 0..heartbeats {
            assert_eq!(leader.on_heartbeat(&view), []);
        }
        let mut repeated = view.1.take();
        repeated.sort_unstable();
        assert_eq!(repeated, leader.partitions().collect::<Vec<_>>());
        leader.on_stop(partition(4));
    }
}

#[test]
fn batches_that_are_fetched_again_are_not_new() {
    let lane = ReplicationStreamKind::CatchingUp;
    let mut world = World::new(1, lane);
    world.step(&Step::Produce(0, 4));
    world.on(lane, &[Act::Speak]);
    let mut fetch = world.stream(lane).to_leader[0].fetches[0];
    let mut leader = LeaderStream::new();
    leader.on_credit(1 << 20);
    // The follower starts again from its empty log, and the leader sends records of 100 bytes up to `end`.
    let mut new_bytes = |end: usize| {
        fetch.generation.0 += 1;
        assert_eq!(leader.on_fetch(&fetch, &world.models), None);
        let Some(LeaderAction::Read(order)) = leader.next(&world.models) else {
            panic!("the follower lacks records");
        };
        let read = BatchesForFollower {
            batches: bytes::Bytes::from(vec![0; 100 * end]).into(),
            base: order.from,
            next: Offset(end as i64),
            high_watermark: Offset::ZERO,
            log_start: Offset::ZERO,
        };
        let new_bytes = leader.new_bytes(&order, &read);
        leader.on_read(&order, Ok(read), &world.models);
        new_bytes
    };
    assert_eq!([2, 2, 1, 4].map(&mut new_bytes), [200, 0, 0, 200]);
}
