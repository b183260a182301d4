use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use super::queue::{DirectoryLoad, WriteQueue};
use super::{PendingWrite, WriteLimiter, WriterKind};

const MB: u64 = 1_000_000;

fn write(kind: WriterKind, writer: usize, bytes: u64) -> PendingWrite {
    PendingWrite {
        kind,
        bytes,
        writer,
        log_unsynced: 0,
    }
}

fn load(unsynced: u64) -> DirectoryLoad {
    DirectoryLoad {
        unsynced,
        limit: 2 * MB,
    }
}

#[test]
fn heavy_producers_wait_first_then_followers_and_then_light_logs() {
    let admitted = |unsynced| {
        let writes = [
            write(WriterKind::Producer, 0, MB),
            write(WriterKind::Copy, 0, MB),
            write(WriterKind::Follower, 0, MB),
            write(WriterKind::Producer, 0, 50_000),
            write(WriterKind::Producer, 0, 1_000),
        ];
        writes.map(|write| load(unsynced).admits(write, false, |_| true))
    };
    assert_eq!(admitted(MB), [true; 5]);
    assert_eq!(admitted(2 * MB), [false, false, true, true, true]);
    assert_eq!(admitted(4 * MB), [false, false, false, true, true]);
    assert_eq!(admitted(100 * MB), [false, false, false, false, true]);
    assert!(!load(0).admits(write(WriterKind::Producer, 0, MB), true, |_| true));
}

#[test]
fn a_producer_gains_nothing_by_spreading_its_records_over_light_logs() {
    let mut queue = WriteQueue::<()>::default();
    let admitted = |queue: &mut WriteQueue<()>, producer| {
        let write = write(WriterKind::Producer, producer, 20_000);
        let is_admitted =
            |_: &u32| load(3 * MB).admits(write, true, |light| queue.take_light(write, light, 2 * MB));
        (0..60).filter(is_admitted).count()
    };
    assert_eq!(
        [1, 1, 2].map(|producer| admitted(&mut queue, producer)),
        [4, 0, 4]
    );
    queue.on_stored(4 * MB, Instant::now());
    assert_eq!(admitted(&mut queue, 1), 4);
}

#[test]
fn a_log_that_writes_rarely_overtakes_a_hundred_heavy_producers() {
    let (mut queue, now) = (WriteQueue::default(), Instant::now());
    for producer in 0..100 {
        queue.push(write(WriterKind::Producer, producer % 6, MB), producer, now);
    }
    queue.push(write(WriterKind::Producer, 7, MB / 2), 100, now);
    assert_eq!(queue.grant(load(2 * MB), now), [0; 0]);
    assert_eq!(queue.grant(load(MB), now), [100, 0]);
}

#[test]
fn producers_that_connect_for_each_request_do_not_starve_one_that_stays() {
    let (mut queue, now) = (WriteQueue::default(), Instant::now());
    queue.push(write(WriterKind::Producer, 0, 5 * MB), 0, now);
    let is_its_turn = |round: usize| {
        let now = now + Duration::from_secs(round as u64);
        queue.push(write(WriterKind::Producer, round, 2 * MB), round, now);
        queue.grant(load(MB), now).contains(&0)
    };
    assert_eq!((1..100).position(is_its_turn), Some(2));
}

#[test]
fn writes_that_time_out_do_not_cost_their_log_its_share() {
    let (mut queue, mut now) = (WriteQueue::default(), Instant::now());
    let (mut crowded, mut granted) = (VecDeque::new(), [0; 2]);
    queue.push(write(WriterKind::Producer, 1, MB), 1, now);
    for _ in 0..100 {
        crowded.extend((0..5).map(|_| queue.push(write(WriterKind::Producer, 0, MB), 0, now)));
        for key in crowded.drain(..crowded.len().saturating_sub(10)) {
            queue.remove(key);
        }
        for log in queue.grant(load(MB), now) {
            granted[log] += 1;
            if log == 1 {
                queue.push(write(WriterKind::Producer, 1, MB), 1, now);
            }
        }
        now += Duration::from_secs(1);
    }
    assert_eq!(granted, [50, 50]);
}

/// The batches of 100 kB that each kind stores out of 2,400, if all of `kinds` always have more to write.
fn shares(kinds: &[WriterKind]) -> [u64; 3] {
    const BATCH: u64 = 100_000;
    let (mut queue, mut now) = (WriteQueue::default(), Instant::now());
    let (mut disk, mut stored) = (VecDeque::new(), [0; 3]);
    for &kind in kinds.iter().cycle().take(100 * kinds.len()) {
        queue.push(write(kind, 0, BATCH), kind, now);
    }
    for _ in 0..2400 {
        for kind in queue.grant(load(disk.len() as u64 * BATCH), now) {
            disk.push_back(kind);
            queue.push(write(kind, 0, BATCH), kind, now);
        }
        assert!(disk.len() <= 45, "{} batches are unsynced", disk.len());
        stored[disk.pop_front().expect("the disk is never idle") as usize] += 1;
        queue.on_stored(BATCH, now);
        now += Duration::from_secs(1);
    }
    stored
}

#[test]
fn followers_go_first_but_copies_and_producers_keep_their_shares() {
    use WriterKind::{Copy, Follower, Producer};
    let percent = |kinds| shares(kinds).map(|batches| (batches + 60) / 120 * 5);
    assert_eq!(percent(&[Copy]), [0, 0, 100]);
    assert_eq!(percent(&[Producer, Copy]), [0, 65, 35]);
    assert_eq!(percent(&[Follower, Producer, Copy]), [55, 10, 35]);
}

#[test]
fn a_writer_that_does_not_use_its_grant_loses_its_room() {
    let (mut queue, now) = (WriteQueue::default(), Instant::now());
    queue.push(write(WriterKind::Copy, 0, 2 * MB), "silent", now);
    assert_eq!(queue.grant(load(0), now), ["silent"]);
    queue.push(write(WriterKind::Producer, 1, MB), "next", now);
    assert!(queue.grant(load(0), now).is_empty());
    let later = now + Duration::from_millis(100);
    assert_eq!(queue.grant(load(0), later), ["next"]);
}

#[test]
fn a_sync_wakes_a_waiting_writer_and_a_dropped_ticket_leaves_the_queue() {
    let (limiter, woken) = (Arc::<WriteLimiter>::default(), Arc::<AtomicUsize>::default());
    let heavy = write(WriterKind::Producer, 0, MB);
    let wait = || {
        let woken = Arc::clone(&woken);
        limiter.wait(heavy, move || _ = woken.fetch_add(1, Ordering::SeqCst))
    };
    limiter.add(2 * MB);
    assert!(!limiter.admits(heavy));
    let (cancelled, ticket) = (wait(), wait());
    drop(cancelled);
    assert!(!ticket.poll());
    limiter.on_stored(2 * MB);
    assert!(ticket.is_granted());
    assert_eq!(woken.load(Ordering::SeqCst), 1);
    drop(ticket);
    assert!(limiter.admits(heavy));
}
