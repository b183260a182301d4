//! Runs the model and the schedule against an imitated volume, with a fake clock.
//!
//! Reads and writes share the volume's throughput, in the order of their arrival. Each request then takes the latency, and
//! any number of them do so at once. A sync is two requests in a row, as for an appended file on XFS.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};
use std::time::{Duration, Instant};

use super::latency_check::ProbeOutcome;
use super::queue::{DirectoryLoad, TicketKey};
use super::read_queue::{ReadKey, ReadQueue, ReaderKind};
use super::schedule::DiskSchedule;
use super::{PendingWrite, WriterKind};
use crate::disk_model::{DiskModel, RunningSync};

const TICK: Duration = Duration::from_micros(500);
const MB: u64 = 1_000_000;
const READ_BYTES: u64 = 1 << 20;
/// A volume allows 3,000 requests per second.
const REQUEST_TIME: Duration = Duration::from_micros(333);
const FLUSH_THREADS: usize = 4;

struct Device {
    mb_per_s: f64,
    latency: Duration,
    busy_until: Instant,
}

impl Device {
    /// Returns when the request ends.
    fn submit(&mut self, bytes: u64, now: Instant) -> Instant {
        let time = Duration::from_secs_f64(bytes as f64 / 1e6 / self.mb_per_s);
        self.busy_until = self.busy_until.max(now) + time.max(REQUEST_TIME);
        self.busy_until + self.latency
    }
}

#[derive(Default)]
struct ImitatedLog {
    /// When each batch was offered that is appended, and for which no sync has begun.
    appended: Vec<Instant>,
    sync: Option<Sync>,
}

struct Sync {
    running: RunningSync,
    batches: Vec<Instant>,
    request_end: Instant,
    is_last_request: bool,
}

enum Reader {
    Waiting(ReadKey),
    Reading(ReadKey, Instant),
}

/// The means of one period.
#[derive(Debug, Default)]
struct Outcome {
    written_mb_per_s: f64,
    read_mb_per_s: [f64; 2],
    /// From the offer of a batch to the end of its sync.
    median: Duration,
    longest_sync: Duration,
    writers_waited: Duration,
}

struct World {
    now: Instant,
    device: Device,
    model: DiskModel,
    schedule: DiskSchedule<()>,
    offered_mb_per_s: u64,
    batch_bytes: u64,
    /// How long the CPU needs for one append.
    append_time: Duration,
    next_offer: Instant,
    offered: VecDeque<Instant>,
    ticket: Option<TicketKey>,
    /// The admitted batches that wait for the CPU, and when their appends end.
    appending: VecDeque<(Instant, Instant)>,
    logs: Vec<ImitatedLog>,
    next_log: usize,
    flush_queue: VecDeque<usize>,
    unsynced: u64,
    readers: Vec<(ReaderKind, Reader)>,
    probe_end: Option<Instant>,
}

impl World {
    fn new(mb_per_s: u64, latency_ms: u64, offered_mb_per_s: u64, logs: usize) -> Self {
        let (now, latency) = (Instant::now(), Duration::from_millis(latency_ms));
        let mut model = DiskModel::new(now);
        model.set_latency(latency);
        Self {
            now,
            device: Device {
                mb_per_s: mb_per_s as f64,
                latency,
                busy_until: now,
            },
            model,
            schedule: DiskSchedule::new(now),
            offered_mb_per_s,
            batch_bytes: 200_000,
            append_time: Duration::ZERO,
            next_offer: now,
            offered: VecDeque::new(),
            ticket: None,
            appending: VecDeque::new(),
            logs: (0..logs).map(|_| ImitatedLog::default()).collect(),
            next_log: 0,
            flush_queue: VecDeque::new(),
            unsynced: 0,
            readers: Vec::new(),
            probe_end: None,
        }
    }

    fn add_readers(&mut self, kind: ReaderKind, count: usize) {
        for _ in 0..count {
            let key = self.schedule.reads.push(kind, self.readers.len(), READ_BYTES);
            self.readers.push((kind, Reader::Waiting(key)));
        }
    }

    /// Runs for `settling` seconds, and then measures for 10.
    fn measure_after(&mut self, settling: u64) -> Outcome {
        self.run(settling);
        self.run(10)
    }

    fn run(&mut self, seconds: u64) -> Outcome {
        let (end, waited) = (
            self.now + Duration::from_secs(seconds),
            self.schedule.writers_waited,
        );
        let (mut outcome, mut latencies) = (Outcome::default(), Vec::new());
        while self.now < end {
            self.now += TICK;
            let disk = self.schedule.view(&self.model, self.now);
            self.schedule.advance(disk, self.now);
            self.sync(&mut outcome, &mut latencies);
            self.probe();
            self.produce(disk.bound);
            self.read(&mut outcome, seconds);
        }
        latencies.sort_unstable();
        Outcome {
            written_mb_per_s: (latencies.len() as u64 * self.batch_bytes) as f64 / (seconds * MB) as f64,
            median: latencies.get(latencies.len() / 2).copied().unwrap_or_default(),
            writers_waited: self.schedule.writers_waited.saturating_sub(waited),
            ..outcome
        }
    }

    /// One connection sends the batches in order, and its client buffers 32 MB.
    fn produce(&mut self, limit: u64) {
        while self.offered_mb_per_s > 0 && self.next_offer <= self.now {
            if self.offered.len() as u64 * self.batch_bytes < 32 * MB {
                self.offered.push_back(self.next_offer);
            }
            self.next_offer += Duration::from_micros(self.batch_bytes / self.offered_mb_per_s);
        }
        loop {
            if self.ticket.is_none() && !self.offered.is_empty() {
                let write = PendingWrite {
                    kind: WriterKind::Producer,
                    bytes: self.batch_bytes,
                    writer: 0,
                    log_unsynced: 0,
                };
                self.ticket = Some(self.schedule.writes.push(write, (), self.now));
            }
            let unsynced = self.unsynced;
            if self
                .schedule
                .grant(DirectoryLoad { unsynced, limit }, self.now)
                .is_empty()
            {
                break;
            }
            self.schedule.writes.remove(self.ticket.take().unwrap());
            self.unsynced += self.batch_bytes;
            let cpu_free = self
                .appending
                .back()
                .map_or(self.now, |&(_, end)| end.max(self.now));
            let offered = self.offered.pop_front().unwrap();
            self.appending.push_back((offered, cpu_free + self.append_time));
        }
        while let Some((offered, _)) = self.appending.pop_front_if(|(_, end)| *end <= self.now) {
            self.next_log = (self.next_log + 1) % self.logs.len();
            let log = &mut self.logs[self.next_log];
            if log.appended.is_empty() && log.sync.is_none() {
                self.flush_queue.push_back(self.next_log);
            }
            log.appended.push(offered);
        }
    }

    fn sync(&mut self, outcome: &mut Outcome, latencies: &mut Vec<Duration>) {
        let now = self.now;
        for (index, log) in self.logs.iter_mut().enumerate() {
            let Some(mut sync) = log.sync.take_if(|sync| sync.request_end <= now) else {
                continue;
            };
            if !std::mem::replace(&mut sync.is_last_request, true) {
                sync.request_end = self.device.submit(4096, now);
                log.sync = Some(sync);
                continue;
            }
            let (bytes, before) = (
                sync.batches.len() as u64 * self.batch_bytes,
                self.model.totals(now),
            );
            self.model.end_sync(sync.running, now);
            let took = self.model.totals(now).sync_time.saturating_sub(before.sync_time);
            outcome.longest_sync = outcome.longest_sync.max(took);
            self.unsynced -= bytes;
            self.schedule.writes.on_stored(bytes, now);
            latencies.extend(sync.batches.iter().map(|&offered| now - offered));
            self.flush_queue
                .extend((!log.appended.is_empty()).then_some(index));
        }
        while self.logs.iter().filter(|log| log.sync.is_some()).count()
            < FLUSH_THREADS * self.model.concurrency_factor()
            && let Some(index) = self.flush_queue.pop_front()
        {
            let batches = std::mem::take(&mut self.logs[index].appended);
            let bytes = batches.len() as u64 * self.batch_bytes;
            self.logs[index].sync = Some(Sync {
                running: self.model.begin_sync(bytes, now),
                batches,
                request_end: self.device.submit(bytes, now),
                is_last_request: false,
            });
        }
    }

    fn probe(&mut self) {
        let probes = match self.probe_end.take_if(|end| *end <= self.now) {
            Some(_) => {
                self.schedule.on_probe(&mut self.model, self.unsynced, self.now) == ProbeOutcome::ProbeAgain
            }
            None => self.schedule.check.begin_if_due(self.now),
        };
        if probes {
            self.probe_end = Some(self.device.submit(4096, self.now));
        }
    }

    fn read(&mut self, outcome: &mut Outcome, seconds: u64) {
        let (now, reads) = (self.now, &mut self.schedule.reads);
        for (log, (kind, reader)) in self.readers.iter_mut().enumerate() {
            match *reader {
                Reader::Waiting(key) if reads.retry_in(key).is_none() => {
                    *reader = Reader::Reading(key, self.device.submit(READ_BYTES, now));
                }
                Reader::Reading(key, end) if end <= now => {
                    self.model.on_paced_io(READ_BYTES, 0, now);
                    reads.charge(READ_BYTES);
                    reads.remove(key);
                    outcome.read_mb_per_s[*kind as usize] += READ_BYTES as f64 / (seconds * MB) as f64;
                    *reader = Reader::Waiting(reads.push(*kind, log, READ_BYTES));
                }
                Reader::Waiting(..) | Reader::Reading(..) => {}
            }
        }
    }
}

#[track_caller]
fn expect(case: impl std::fmt::Debug, outcome: &Outcome, holds: bool) {
    assert!(holds, "{case:?}: {outcome:?}");
}

#[test]
fn an_overload_fills_slow_and_fast_disks_and_keeps_their_syncs_short() {
    for case @ (capacity, latency_ms, logs) in
        [(5, 1, 1), (15, 2, 1), (15, 1, 24), (125, 1, 24), (1000, 1, 24)]
    {
        let outcome = World::new(capacity, latency_ms, 3 * capacity, logs).measure_after(20);
        let is_short = outcome.longest_sync < Duration::from_millis(1500 / capacity.min(15) + 200);
        expect(
            case,
            &outcome,
            outcome.written_mb_per_s > 0.9 * capacity as f64 && is_short,
        );
    }
}

#[test]
fn the_bound_finds_the_rate_of_a_volume_with_slow_requests() {
    for case @ (latency_ms, logs) in [(20, 1), (20, 24), (40, 1), (40, 24)] {
        let outcome = World::new(100, latency_ms, 60, logs).measure_after(8);
        expect(case, &outcome, outcome.written_mb_per_s > 57.0);
    }
    let outcome = World::new(1000, 250, 60, 1).measure_after(20);
    expect(250, &outcome, outcome.written_mb_per_s > 50.0);
}

#[test]
fn the_bound_follows_a_latency_that_changes_under_load() {
    for logs in [1, 24] {
        let mut world = World::new(100, 1, 150, logs);
        world.run(5);
        world.device.latency = Duration::from_millis(40);
        let slow = world.measure_after(5);
        expect(logs, &slow, slow.written_mb_per_s > 60.0);
        world.device.latency = Duration::from_millis(1);
        let fast = world.measure_after(20);
        let is_short = fast.longest_sync < Duration::from_millis(150)
            && world.model.latency() < Duration::from_millis(15);
        expect(logs, &fast, fast.written_mb_per_s > 90.0 && is_short);
    }
}

#[test]
fn a_disk_that_loses_throughput_or_stalls_is_not_taken_for_one_with_slow_requests() {
    for (mb_per_s, stall_seconds) in [(10.0, 0), (1.5, 0), (0.4, 0), (100.0, 2), (100.0, 15)] {
        let mut world = World::new(100, 1, 150, 6);
        world.run(5);
        world.device.mb_per_s = mb_per_s;
        world.device.busy_until += Duration::from_secs(stall_seconds);
        let outcome = world.measure_after(60);
        let bound = world.model.bound(world.now) as f64 / 1e6;
        let is_full = outcome.written_mb_per_s > 0.85 * mb_per_s;
        expect(
            (mb_per_s, bound),
            &outcome,
            is_full && bound < 1.5 + 0.15 * mb_per_s,
        );
    }
}

#[test]
fn writers_that_wait_for_the_cpu_do_not_wait_for_the_disk() {
    let mut world = World::new(1000, 0, 100, 6);
    world.append_time = Duration::from_millis(20);
    let outcome = world.measure_after(5);
    let is_disk_blamed = outcome.writers_waited > Duration::from_secs(2);
    expect((), &outcome, outcome.written_mb_per_s > 9.5 && !is_disk_blamed);
}

#[test]
fn a_producer_keeps_its_rate_and_readers_get_the_rest() {
    for case @ (capacity, latency_ms, offered, readers, max_median_ms) in [
        (125, 1, 25, 4, 100),
        (125, 1, 25, 32, 100),
        (125, 1, 60, 8, 150),
        (40, 1, 8, 4, 150),
        (15, 1, 7, 4, 500),
        (100, 20, 25, 16, 400),
    ] {
        let mut world = World::new(capacity, latency_ms, offered, 6);
        world.run(2);
        world.add_readers(ReaderKind::Client, readers);
        let outcome = world.measure_after(5);
        let keeps_rate = outcome.written_mb_per_s > 0.97 * offered as f64;
        let gets_rest = outcome.read_mb_per_s[0] > 0.6 * (capacity - offered) as f64;
        let is_quick = outcome.median < Duration::from_millis(max_median_ms);
        expect(case, &outcome, keeps_rate && gets_rest && is_quick);
    }
}

#[test]
fn an_idle_disk_gives_readers_all_of_it() {
    for latency_ms in [1, 40] {
        let mut world = World::new(125, latency_ms, 150, 6);
        world.add_readers(ReaderKind::Client, 8);
        world.run(5);
        world.offered_mb_per_s = 0;
        let outcome = world.measure_after(4);
        expect(latency_ms, &outcome, outcome.read_mb_per_s[0] > 123.0);
    }
}

#[test]
fn a_rare_write_does_not_wait_behind_all_readers() {
    for case @ (capacity, max_sync_ms) in [(5, 1200), (125, 300)] {
        let mut world = World::new(capacity, 1, 0, 1);
        world.batch_bytes = 100;
        world.add_readers(ReaderKind::Client, 64);
        for _ in 0..3 {
            world.run(5);
            world.offered.push_back(world.now);
            let outcome = world.run(2);
            let is_quick = outcome.longest_sync < Duration::from_millis(max_sync_ms);
            expect(case, &outcome, outcome.written_mb_per_s > 0.0 && is_quick);
        }
    }
}

#[test]
fn the_end_of_a_read_wakes_the_next_reader() {
    struct Woken(AtomicBool);
    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let (mut reads, woken) = (ReadQueue::default(), Arc::new(Woken(AtomicBool::new(false))));
    reads.pay(f64::MAX, Duration::ZERO);
    let [first, second] = [0, 0].map(|log| reads.push(ReaderKind::Client, log, READ_BYTES));
    reads.grant(0);
    assert!(reads.poll_granted(first, Waker::noop()).is_ready());
    assert!(
        reads
            .poll_granted(second, &Arc::clone(&woken).into())
            .is_pending()
    );
    reads.remove(first);
    reads.grant(0);
    assert!(woken.0.load(Ordering::Relaxed));
}

#[test]
fn reads_that_keep_their_turns_do_not_stop_the_others() {
    let mut world = World::new(125, 1, 0, 1);
    for log in 100..103 {
        world.schedule.reads.push(ReaderKind::Broker, log, READ_BYTES);
    }
    world.add_readers(ReaderKind::Client, 200);
    // Each of the three counts for a second.
    let outcome = world.measure_after(4);
    expect((), &outcome, outcome.read_mb_per_s[0] > 123.0);
}

#[test]
fn one_reader_of_the_broker_keeps_its_share_among_overloading_producers_and_consumers() {
    let mut world = World::new(60, 1, 200, 6);
    world.add_readers(ReaderKind::Client, 50);
    world.add_readers(ReaderKind::Broker, 1);
    let outcome = world.measure_after(5);
    let [clients, broker] = outcome.read_mb_per_s;
    expect(
        (),
        &outcome,
        outcome.written_mb_per_s > 36.0 && clients > 8.0 && broker > 4.0,
    );
}
