use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use super::limit::{MIN_LIMIT, UnsyncedLimit};
use super::queue::{DirectoryLoad, WriteQueue};
use super::{PendingWrite, WriteLimiter, WriterKind};

const MB: u64 = 1_000_000;

fn write(kind: WriterKind, log: usize, bytes: u64) -> PendingWrite {
    PendingWrite {
        kind,
        bytes,
        log,
        log_unsynced: 0,
    }
}

fn load(unsynced: u64) -> DirectoryLoad {
    DirectoryLoad {
        unsynced,
        limit: 2 * MB,
    }
}

/// One log that always has the limit's bytes unsynced. Returns its last throughput in MB/s and its last sync's duration.
fn saturate(mb_per_second: u64, latency_ms: u64, startup_latency_ms: u64) -> (f64, Duration) {
    let (mut now, latency) = (Instant::now(), Duration::from_millis(latency_ms));
    let mut limit = UnsyncedLimit::new(now);
    limit.set_latency(Duration::from_millis(startup_latency_ms));
    let (mut syncing, mut waiting) = (MIN_LIMIT / 2, MIN_LIMIT / 2);
    let (mut bytes, mut time, mut longest) = (0, Duration::ZERO, Duration::ZERO);
    for round in 0..400 {
        let took = latency + Duration::from_micros(syncing / mb_per_second);
        now += took;
        limit.on_sync((syncing, took), syncing + waiting, true, now);
        if round >= 300 {
            (bytes, time, longest) = (bytes + syncing, time + took, longest.max(took));
        }
        // The next sync begins before the woken writers have appended.
        (syncing, waiting) = (waiting, limit.at(now).saturating_sub(waiting));
    }
    (bytes as f64 / time.as_secs_f64() / 1e6, longest)
}

#[test]
fn the_limit_fills_slow_and_fast_disks_and_keeps_their_syncs_short() {
    for (capacity, latency_ms) in [(15, 2), (125, 3), (1000, 1)] {
        let (stored, longest) = saturate(capacity, latency_ms, latency_ms);
        assert!(stored > 0.9 * capacity as f64, "{stored} of {capacity} MB/s");
        assert!(
            longest < Duration::from_millis(300),
            "{longest:?} at {capacity} MB/s"
        );
    }
}

#[test]
fn a_disk_with_slow_syncs_still_gets_large_ones() {
    for (latency_ms, at_startup) in [(500, 500), (500, 1), (130, 1)] {
        let (stored, _) = saturate(1000, latency_ms, at_startup);
        assert!(stored > 50.0, "{stored} MB/s with syncs of {latency_ms} ms");
    }
}

#[test]
fn a_long_queue_is_not_taken_for_slow_syncs() {
    let (stored, longest) = saturate(5, 1, 1);
    assert!(
        stored > 4.5 && longest < Duration::from_millis(400),
        "{stored} MB/s, {longest:?}"
    );
}

#[test]
fn the_limit_of_a_disk_that_has_stopped_falls_to_the_minimum() {
    let now = Instant::now();
    let mut limit = UnsyncedLimit::new(now);
    limit.on_sync((50 * MB, Duration::from_millis(10)), 50 * MB, false, now);
    assert!(limit.at(now) > 40 * MB);
    assert_eq!(limit.at(now + Duration::from_secs(2)), MIN_LIMIT);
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
        writes.map(|write| load(unsynced).admits(write, false))
    };
    assert_eq!(admitted(MB), [true; 5]);
    assert_eq!(admitted(2 * MB), [false, false, true, true, true]);
    assert_eq!(admitted(4 * MB), [false, false, false, true, true]);
    assert_eq!(admitted(100 * MB), [false, false, false, false, true]);
    assert!(!load(0).admits(write(WriterKind::Producer, 0, MB), true));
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
fn writes_that_time_out_do_not_cost_their_log_its_share() {
    let (mut queue, mut now) = (WriteQueue::default(), Instant::now());
    let (mut crowded, mut granted) = (VecDeque::new(), [0; 2]);
    queue.push(write(WriterKind::Producer, 1, MB), 1, now);
    for _ in 0..100 {
        crowded.extend((0..5).map(|_| queue.push(write(WriterKind::Producer, 0, MB), 0, now)));
        for key in crowded.drain(..crowded.len().saturating_sub(10)) {
            queue.remove(key, now);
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
    assert_eq!(queue.waited(later + Duration::from_secs(1)), later - now);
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
    limiter.on_stored(2 * MB, Duration::from_millis(1));
    assert!(ticket.is_granted());
    assert_eq!(woken.load(Ordering::SeqCst), 1);
    drop(ticket);
    assert!(limiter.admits(heavy));
}
