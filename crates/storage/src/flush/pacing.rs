//! Decides which flush requests go through the journal, and when a group commit may start.

use std::ops::Range;
use std::time::{Duration, Instant};

/// The time between the starts of two group commits under a load of small batches that is spread over many logs. It limits a
/// directory to 400 writes and 400 cache flushes per second.
const GROUP_INTERVAL: Duration = Duration::from_micros(2500);
/// The same for full batches, which a longer delay would not enlarge.
const FULL_BATCH_INTERVAL: Duration = Duration::from_millis(1);
/// The average size from which batches count as full. It is half of the Java producer's default `batch.size`.
const FULL_BATCH_BYTES: u64 = 8 << 10;
/// The longest wait for a producer's next requests. Independent producers may never send the expected number, and then pay it.
const REFILL_TIMEOUT: Duration = Duration::from_millis(1);
/// The same after a group with direct syncs.
const DIRECT_REFILL_TIMEOUT: Duration = Duration::from_millis(10);
/// The number of merged submissions that shows that waiting pays off.
const BUSY_SUBMISSIONS: usize = 3;
/// The load score after a busy group.
const FULL_LOAD: u8 = 8;
/// The largest group that may start before its interval has ended. A saturated producer also has a constant amount in flight.
const EARLY_GROUP_BYTES: u64 = 64 << 10;
/// The number of consecutive requests for one log after which it counts as the only one that is written.
const LONE_AFTER: u32 = 32;
/// The number of requests without a pause after which even a lone log uses the journal.
const JOURNAL_AFTER: u32 = 1000;

/// Whether a client had other requests in flight when it sent one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequestFlow {
    /// It had none, or that is unknown.
    #[default]
    Single,
    /// It does not wait for each acknowledgement.
    Pipelined,
}

/// What has arrived for a group commit. A submission is one client request or replication message.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Arrivals {
    pub(super) submissions: usize,
    /// The sum of the submissions' logs.
    pub(super) requests: usize,
    pub(super) records: u64,
    /// Whether any submission was pipelined.
    pub(super) flow: RequestFlow,
}

/// A group commit that has ended.
#[derive(Debug)]
pub(super) struct CommittedGroup {
    pub(super) arrivals: Arrivals,
    /// The number of different logs.
    pub(super) logs: usize,
    pub(super) bytes: u64,
    pub(super) duration: Range<Instant>,
}

impl CommittedGroup {
    /// Whether a delay would not have added partitions to the requests. Each named most of the logs, or they queued up for
    /// the same ones.
    fn has_full_requests(&self) -> bool {
        let Arrivals {
            submissions,
            requests,
            ..
        } = self.arrivals;
        requests * 2 > submissions * self.logs || requests >= BUSY_SUBMISSIONS * self.logs
    }

    fn interval(&self) -> Duration {
        if self.bytes >= self.arrivals.requests as u64 * FULL_BATCH_BYTES {
            FULL_BATCH_INTERVAL
        } else {
            GROUP_INTERVAL
        }
    }
}

/// Recognizes clients that each wait for an acknowledgement before they write again. Every group then brings back exactly what
/// was in flight before it, and nothing more can come. The size of a group of independent arrivals varies instead.
#[derive(Debug, Default)]
struct WaitingClients {
    /// The size of the last group, plus what arrived while it ran.
    in_flight: u64,
    /// Rises with each group of that size, and falls faster with each of another size.
    score: u8,
    /// The number of consecutive groups of that size.
    streak: u32,
}

impl WaitingClients {
    const RECOGNIZED: u8 = 8;
    const MAX_SCORE: u8 = 32;
    const PENALTY: u8 = 4;
    /// Every this many groups one waits for its whole interval. Evenly spaced arrivals would otherwise pass for waiting
    /// clients at any rate.
    const CHECK_EVERY: u32 = 128;

    fn on_group(&mut self, size: u64, queued: u64) {
        if size == self.in_flight {
            (self.score, self.streak) = (Self::MAX_SCORE.min(self.score + 1), self.streak.wrapping_add(1));
        } else {
            (self.score, self.streak) = (self.score.saturating_sub(Self::PENALTY), 0);
        }
        self.in_flight = size + queued;
    }

    fn are_all_back(&self, size: u64) -> bool {
        self.score >= Self::RECOGNIZED
            && !self.streak.is_multiple_of(Self::CHECK_EVERY)
            && size >= self.in_flight
    }
}

/// Delays group commits only while that merges requests. A client that waits for each acknowledgement gains nothing from
/// a delay, so its records are synced immediately, and those of several such clients as soon as all of them are back.
///
/// A producer has a few requests in flight, each with one batch per partition. While a delay makes its requests larger,
/// groups start at an interval. Once they are full, that interval would limit its throughput. A group then waits only
/// until all of those requests are back, and at most as long as two syncs take.
#[derive(Debug, Default)]
pub(super) struct GroupCommitPacer {
    load: u8,
    not_before: Option<Instant>,
    /// The number of submissions that ends the delay early.
    expected: Option<usize>,
    /// Waiting clients may vary the size of their batches, and a coordinator merges their records into fewer requests. So
    /// either count can be the constant one.
    by_requests: WaitingClients,
    by_records: WaitingClients,
    may_start_early: bool,
}

impl GroupCommitPacer {
    /// The time for which a group of these arrivals has to wait, if that is after `now`.
    pub(super) fn wait_until(&self, arrivals: Arrivals, now: Instant) -> Option<Instant> {
        self.not_before
            .filter(|&not_before| not_before > now && !self.is_complete(arrivals))
    }

    /// Whether no more submissions are expected before these are acknowledged.
    pub(super) fn is_complete(&self, arrivals: Arrivals) -> bool {
        match self.expected {
            Some(expected) => arrivals.submissions >= expected,
            None => {
                self.may_start_early
                    && (self.by_requests.are_all_back(arrivals.requests as u64)
                        || self.by_records.are_all_back(arrivals.records))
            }
        }
    }

    /// Records that the direct syncs of the last group have ended too. The next group waits a little for the `in_flight`
    /// submissions to come back, so that each of its direct syncs covers more bytes.
    pub(super) fn on_direct_syncs(&mut self, Range { start, end }: Range<Instant>, in_flight: usize) {
        self.expected = Some(in_flight);
        self.not_before =
            (in_flight >= BUSY_SUBMISSIONS).then(|| end + DIRECT_REFILL_TIMEOUT.min((end - start) / 2));
    }

    /// Records a group, and what was `queued` while it ran.
    pub(super) fn on_group(&mut self, group: &CommittedGroup, queued: Arrivals) {
        let arrivals = group.arrivals;
        self.by_requests
            .on_group(arrivals.requests as u64, queued.requests as u64);
        if arrivals.flow == RequestFlow::Pipelined {
            // Such a producer also keeps a constant number of requests in flight, but a delay makes its batches larger.
            self.by_requests = WaitingClients::default();
        }
        self.by_records.on_group(arrivals.records, queued.records);
        self.may_start_early = group.bytes <= EARLY_GROUP_BYTES && group.interval() == GROUP_INTERVAL;
        self.load = match arrivals.submissions {
            BUSY_SUBMISSIONS.. => FULL_LOAD,
            2 => self.load.saturating_sub(1),
            _ => self.load.saturating_sub(FULL_LOAD / 2),
        };
        let Range { start, end } = group.duration;
        let in_flight = arrivals.submissions + queued.submissions;
        if group.has_full_requests() {
            self.expected = Some(in_flight);
            self.not_before =
                (in_flight >= BUSY_SUBMISSIONS).then(|| end + REFILL_TIMEOUT.min((end - start) * 2));
        } else {
            self.expected = None;
            self.not_before = (self.load > 0).then(|| start + group.interval());
        }
    }
}

/// Counts the events since the last pause.
#[derive(Debug, Default)]
pub(super) struct SustainedLoadDetector {
    last: Option<Instant>,
    without_pause: u32,
}

impl SustainedLoadDetector {
    const PAUSE: Duration = Duration::from_millis(200);

    /// Records an event, and returns how many have preceded it without a pause.
    pub(super) fn on_event(&mut self, now: Instant) -> u32 {
        let continues = self
            .last
            .replace(now)
            .is_some_and(|last| now < last + Self::PAUSE);
        self.without_pause = if continues {
            self.without_pause.saturating_add(1)
        } else {
            0
        };
        self.without_pause
    }

    /// Records the end of an event that took time, which was no pause.
    pub(super) fn on_end(&mut self, now: Instant) {
        self.last = Some(now);
    }
}

/// Detects a light load on only one log of a directory, which needs no journal. A sustained load does, because a sync that
/// extends a segment takes three times the CPU time of a group commit.
#[derive(Debug, Default)]
pub(super) struct SingleActiveLogDetector {
    last: Option<usize>,
    /// The number of further requests for `last` until it counts as lone.
    remaining: u32,
    load: SustainedLoadDetector,
}

impl SingleActiveLogDetector {
    /// Records a request for the log with this id, and returns whether that log should sync its own segment.
    pub(super) fn on_request(&mut self, log: usize, now: Instant) -> bool {
        self.remaining = match self.last.replace(log) {
            Some(last) if last != log => LONE_AFTER,
            _ => self.remaining.saturating_sub(1),
        };
        self.load.on_event(now) < JOURNAL_AFTER && self.remaining == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SYNC: Duration = Duration::from_micros(400);

    fn submitted(submissions: usize) -> Arrivals {
        Arrivals {
            submissions,
            requests: submissions,
            records: submissions as u64,
            flow: RequestFlow::Single,
        }
    }

    /// Runs the pacer for ten seconds on writes to different logs, which begin at the times in `due`. If `turnaround` is
    /// set, each is followed by another that long after its acknowledgement. Returns the groups per second.
    fn group_rate(
        due: impl Iterator<Item = Duration>,
        turnaround: Option<Duration>,
        bytes_each: u64,
        allows_early_starts: bool,
    ) -> usize {
        let (mut pacer, start) = (GroupCommitPacer::default(), Instant::now());
        let mut due: Vec<Instant> = due.map(|after| start + after).collect();
        let (mut now, mut groups) = (start, 0);
        while now < start + Duration::from_secs(10) && !due.is_empty() {
            let arrived = due.partition_point(|&at| at <= now);
            let not_before = pacer.wait_until(submitted(arrived), now);
            if arrived == 0 || not_before.is_some() {
                now = not_before
                    .into_iter()
                    .chain(due.get(arrived).copied())
                    .min()
                    .unwrap();
                continue;
            }
            let committed = CommittedGroup {
                bytes: arrived as u64 * bytes_each,
                ..group(arrived, 1, arrived, now..now + SYNC)
            };
            (now, groups) = (now + SYNC, groups + 1);
            due.drain(..arrived);
            pacer.on_group(&committed, submitted(due.partition_point(|&at| at <= now)));
            pacer.may_start_early &= allows_early_starts;
            due.extend(
                turnaround
                    .iter()
                    .flat_map(|&turnaround| vec![now + turnaround; arrived]),
            );
        }
        groups / 10
    }

    #[test]
    fn waiting_clients_do_not_wait_for_the_interval_unless_they_saturate_the_disk() {
        let turnaround = Some(Duration::from_micros(100));
        for clients in [3, 8, 50] {
            let rate = group_rate(
                (0..clients).map(|client| SYNC * client / clients),
                turnaround,
                200,
                true,
            );
            assert!(rate > 1900, "{clients} clients had {rate} groups per second");
        }
        assert_eq!(
            group_rate([Duration::ZERO; 50].into_iter(), turnaround, 4000, true),
            400
        );
    }

    #[test]
    fn independent_arrivals_keep_the_interval() {
        use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
        let random =
            |at: u32| BuildHasherDefault::<DefaultHasher>::new().hash_one(at) as f64 / u64::MAX as f64;
        for per_second in [3000, 5000, 20_000] {
            let (count, all) = (10 * per_second, Duration::from_secs(10));
            let mut scattered: Vec<_> = (0..count).map(|at| all.mul_f64(random(at))).collect();
            scattered.sort_unstable();
            let even = (0..count).map(|at| all * at / count).collect();
            let bursts = (0..count).map(|at| all * (at / 5 * 5) / count).collect();
            for due in [scattered, even, bursts] {
                let [rate, paced] =
                    [true, false].map(|early| group_rate(due.iter().copied(), None, 200, early));
                assert!(
                    rate <= paced && paced < 410,
                    "{per_second} per second: {rate} groups instead of {paced}"
                );
            }
        }
    }

    #[test]
    fn a_constant_number_of_growing_batches_ends_the_interval_only_if_they_are_not_pipelined() {
        for (flow, waits) in [(RequestFlow::Single, false), (RequestFlow::Pipelined, true)] {
            let (mut pacer, now) = (GroupCommitPacer::default(), Instant::now());
            let mut committed = group(5, 1, 5, now..now + SYNC);
            for round in 0..50 {
                (committed.arrivals.records, committed.arrivals.flow) = (6 + round % 3, flow);
                pacer.on_group(&committed, submitted(0));
            }
            assert_eq!(pacer.wait_until(committed.arrivals, now).is_some(), waits);
        }
    }

    fn group(submissions: usize, logs_each: usize, logs: usize, duration: Range<Instant>) -> CommittedGroup {
        CommittedGroup {
            arrivals: Arrivals {
                requests: submissions * logs_each,
                ..submitted(submissions)
            },
            logs,
            bytes: (submissions * logs_each) as u64 * 1000,
            duration,
        }
    }

    #[test]
    fn groups_of_many_logs_start_at_an_interval_only_while_they_merge_submissions() {
        let (mut pacer, now) = (GroupCommitPacer::default(), Instant::now());
        let mut waits_after = |submissions| {
            pacer.on_group(
                &group(submissions, 4, submissions * 4, now..now + SYNC),
                submitted(0),
            );
            assert_eq!(pacer.wait_until(submitted(0), now + GROUP_INTERVAL), None);
            pacer.wait_until(submitted(100), now) == Some(now + GROUP_INTERVAL)
        };
        assert!(!waits_after(1) && !waits_after(2));
        assert!(waits_after(3) && waits_after(2) && waits_after(9));
        assert!(!waits_after(1) && waits_after(2) && !waits_after(1) && !waits_after(2));
    }

    #[test]
    fn groups_of_full_batches_start_at_a_shorter_interval() {
        let (mut pacer, now) = (GroupCommitPacer::default(), Instant::now());
        let full = CommittedGroup {
            bytes: 10 * 16_000,
            ..group(5, 2, 10, now..now + SYNC)
        };
        pacer.on_group(&full, submitted(0));
        assert_eq!(
            pacer.wait_until(submitted(5), now),
            Some(now + FULL_BATCH_INTERVAL)
        );
    }

    #[test]
    fn a_group_waits_for_a_producers_requests_in_flight_but_not_longer_than_two_syncs() {
        for logs in [1, 2, 12] {
            let (mut pacer, start) = (GroupCommitPacer::default(), Instant::now());
            let end = start + SYNC;
            pacer.on_group(&group(1, logs, logs, start..end), submitted(4));
            assert_eq!(pacer.wait_until(submitted(4), end), Some(end + SYNC * 2));
            assert_eq!(
                (
                    pacer.wait_until(submitted(5), end),
                    pacer.wait_until(submitted(4), end + SYNC * 2)
                ),
                (None, None)
            );

            let stalled = start + Duration::from_secs(1);
            pacer.on_group(&group(5, logs, logs, start..stalled), submitted(0));
            assert_eq!(
                pacer.wait_until(submitted(4), stalled),
                Some(stalled + REFILL_TIMEOUT)
            );
        }
    }

    #[test]
    fn producers_with_one_partition_each_do_not_wait_for_the_interval() {
        let (mut pacer, now) = (GroupCommitPacer::default(), Instant::now());
        pacer.on_group(&group(10, 1, 2, now..now + SYNC), submitted(0));
        assert_eq!(pacer.wait_until(submitted(10), now + SYNC), None);
    }

    #[test]
    fn a_producer_that_waits_for_each_acknowledgement_is_never_delayed() {
        let (mut pacer, now) = (GroupCommitPacer::default(), Instant::now());
        pacer.on_group(&group(9, 1, 9, now..now + SYNC), submitted(9));
        pacer.on_group(&group(1, 1, 1, now..now + SYNC), submitted(0));
        assert_eq!(pacer.wait_until(submitted(1), now), None);
    }

    #[test]
    fn a_log_is_lone_until_another_is_written_and_again_after_a_while() {
        let (mut detector, now) = (SingleActiveLogDetector::default(), Instant::now());
        assert!(detector.on_request(1, now) && detector.on_request(1, now));
        assert!(!detector.on_request(2, now));
        assert!((0..LONE_AFTER).all(|_| !detector.on_request(1, now)));
        assert!(detector.on_request(1, now));
    }

    #[test]
    fn a_long_group_is_no_pause_in_the_load() {
        let (mut detector, start) = (SustainedLoadDetector::default(), Instant::now());
        let end = start + SustainedLoadDetector::PAUSE * 5;
        detector.on_event(start);
        detector.on_end(end);
        assert_eq!(detector.on_event(end), 1);
    }

    #[test]
    fn a_lone_log_uses_the_journal_while_its_load_is_sustained() {
        let (mut detector, now) = (SingleActiveLogDetector::default(), Instant::now());
        assert!((0..JOURNAL_AFTER).all(|_| detector.on_request(1, now)));
        assert!(!detector.on_request(1, now));
        assert!(detector.on_request(1, now + SustainedLoadDetector::PAUSE));
    }
}
