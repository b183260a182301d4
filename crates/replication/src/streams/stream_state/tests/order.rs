//! The order in which a leader serves partitions that wait for credit.

use bytes::Bytes;
use protocol::{ErrorCode, LeaderEpoch, Offset, StreamGeneration, TopicPartition};

use super::world::partition;
use crate::exchange::BatchesForFollower;
use crate::streams::stream_state::{FollowerReadRequest, LeaderAction, LeaderPartitionLookup, LeaderStream};
use crate::streams::wire::{PartitionFetchInSession, PartitionUpdate, PartitionUpdateBody};
use crate::{FollowerFetch, FollowerFetchDecision, LeaderOffsets, LogPosition};

/// Partition 0 ends at this offset, and the others have an endless backlog.
struct Backlog(i64);

impl LeaderPartitionLookup for Backlog {
    fn fetch(&self, _: TopicPartition, _: &FollowerFetch) -> Result<FollowerFetchDecision, ErrorCode> {
        Ok(FollowerFetchDecision::Continue { next: Offset::ZERO })
    }

    fn on_disk_status(&self, _: TopicPartition, _: LeaderEpoch, _: bool) {}

    fn positions(&self, asked: TopicPartition) -> Result<LeaderOffsets, ErrorCode> {
        Ok(LeaderOffsets {
            leader_epoch: LeaderEpoch(1),
            log_end: Offset(if asked == partition(0) { self.0 } else { i64::MAX }),
            high_watermark: Offset::ZERO,
            log_start: Offset::ZERO,
            removal: storage::TombstoneRemovalBounds::default(),
        })
    }
}

fn leader_of_seven() -> LeaderStream {
    let mut leader = LeaderStream::new();
    for index in 0..7 {
        let fetch = PartitionFetchInSession {
            partition: partition(index),
            generation: StreamGeneration(1),
            fetch: FollowerFetch {
                leader_epoch: LeaderEpoch(1),
                position: LogPosition {
                    last_epoch: None,
                    log_end: Offset::ZERO,
                    durable: Offset::ZERO,
                    log_start: Offset::ZERO,
                },
            },
            lacks_room: false,
            paused: false,
            compaction: storage::CompactionProgress::default(),
        };
        leader.on_fetch(&fetch, &Backlog(0));
    }
    leader
}

/// Performs a read. Partition 0 has batches of `bytes`, and the others of 1 MiB. Returns the batch's size too.
fn perform(
    leader: &mut LeaderStream,
    read: &FollowerReadRequest,
    bytes: usize,
    view: &Backlog,
) -> (Option<PartitionUpdate>, usize) {
    let bytes = if read.partition == partition(0) {
        bytes
    } else {
        1 << 20
    };
    let batches = BatchesForFollower {
        batches: Bytes::from(vec![0; bytes]).into(),
        base: read.from,
        next: Offset(read.from.get() + 1),
        high_watermark: Offset::ZERO,
        log_start: Offset::ZERO,
    };
    (leader.on_read(read, Ok(batches), view), bytes)
}

/// Returns the partitions of 60 batches, each of which takes all credit. Partition 0 has batches of `bytes`, and gets a new
/// one before every `interval` grants.
fn order(bytes: usize, interval: i64) -> Vec<i32> {
    let mut leader = leader_of_seven();
    let (mut order, mut credit) = (Vec::new(), 1);
    for grant in 0..60 {
        let view = Backlog(grant / interval);
        leader.on_progress(partition(0));
        while leader.next(&view).is_some() {}
        leader.on_credit(credit);
        while let Some(action) = leader.next(&view) {
            let LeaderAction::Read(read) = action else {
                continue;
            };
            credit = perform(&mut leader, &read, bytes, &view).1 as u64;
            order.push(read.partition.partition.get());
        }
    }
    order
}

#[test]
fn a_light_partition_goes_first() {
    let order = order(100, 10);
    let served: Vec<_> = (0..60).filter(|&grant| order[grant] == 0).collect();
    assert_eq!(served, [10, 20, 30, 40, 50], "{order:?}");
}

#[test]
fn small_batches_do_not_starve_large_ones() {
    let order = order(256 << 10, 1);
    assert!((1..7).all(|index| order[30..].contains(&index)), "{order:?}");
}

#[test]
fn a_light_partition_passes_between_the_pieces_of_a_large_batch() {
    let (mut leader, mut sent) = (leader_of_seven(), Vec::new());
    leader.set_max_excess(32 << 10);
    for grant in 0..1000 {
        let view = Backlog(grant);
        leader.on_progress(partition(0));
        while leader.next(&view).is_some() {}
        leader.on_credit(100 << 10);
        while let Some(action) = leader.next(&view) {
            let update = match action {
                LeaderAction::Read(read) => perform(&mut leader, &read, 100, &view).0,
                LeaderAction::SendUpdate(update) => Some(update),
            };
            sent.extend(
                update
                    .filter(|update| update.batch_bytes() > 0)
                    .map(|update| (grant, update)),
            );
        }
    }
    // By then, every heavy partition has shown the size of its batches.
    sent.retain(|(grant, _)| *grant >= 100);
    assert!(sent.iter().all(|(_, update)| update.batch_bytes() <= 100 << 10));
    let batches = |index| {
        let own = sent
            .iter()
            .filter(|(_, update)| update.partition == partition(index));
        own.filter(|(_, update)| matches!(update.content, PartitionUpdateBody::Batches { .. }))
            .count()
    };
    assert!(batches(0) >= 900);
    let heavy: Vec<_> = (1..7).map(batches).collect();
    assert!(heavy.iter().all(|count| (14..=15).contains(count)), "{heavy:?}");
}
