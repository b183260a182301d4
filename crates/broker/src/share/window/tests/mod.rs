mod model;

use super::*;
use AcknowledgeType::{Accept, Gap, Reject, Release, Renew};

const LOCK: Duration = Duration::from_secs(30);

const RULES: DeliveryRules = DeliveryRules {
    lock_duration: LOCK,
    delivery_limit: 5,
    retry_backoff: Duration::ZERO,
    max_retry_backoff: Duration::from_secs(25),
    max_locks: 100,
    has_dead_letters: false,
};

const BUDGET: FetchBudget = FetchBudget {
    records: 500,
    bytes: usize::MAX,
    is_exact: false,
    range_size: i64::MAX,
    has_records: false,
};

/// A window over a log whose batches have 100 bytes each.
struct Fixture {
    window: ShareWindow,
    /// The first and last offset of each batch that has records to deliver.
    batches: Vec<(i64, i64)>,
    log_end: i64,
    rules: DeliveryRules,
    now: Instant,
}

impl Fixture {
    fn new(batches: &[(i64, i64)], rules: DeliveryRules) -> Self {
        let log_end = batches.last().map_or(0, |batch| batch.1 + 1);
        let now = Instant::now();
        let clock = ClockReading {
            instant: now,
            wall_ms: 1,
        };
        Self {
            window: ShareWindow::restore(&StoredShareWindow::default(), log_end, rules, clock),
            batches: batches.to_vec(),
            log_end,
            rules,
            now,
        }
    }

    fn fetch_within(&mut self, member: &str, mut budget: FetchBudget) -> Vec<(i64, i64, i16)> {
        self.spend(member, &mut budget)
    }

    fn spend(&mut self, member: &str, budget: &mut FetchBudget) -> Vec<(i64, i64, i16)> {
        let mut acquired = Vec::new();
        while let Some(from) = self
            .window
            .next_offset(0, self.rules)
            .filter(|&from| from < self.log_end)
        {
            let batches = self
                .batches
                .iter()
                .filter(|batch| batch.1 >= from)
                .map(|&(first, last)| LogBatch {
                    first,
                    last,
                    position: 0,
                    size: 100,
                });
            let extent = LogExtent {
                from,
                until: self.log_end,
                batches: batches.collect(),
            };
            self.window.acquire(
                &member.into(),
                &extent,
                budget,
                &mut acquired,
                self.rules,
                self.now,
            );
            if !acquired.is_empty() || budget.is_spent() {
                break;
            }
        }
        acquired
            .iter()
            .map(|range| (range.first, range.last, range.delivery_count))
            .collect()
    }

    fn fetch(&mut self, member: &str, records: i64, is_exact: bool) -> Vec<(i64, i64, i16)> {
        let budget = FetchBudget {
            records,
            is_exact,
            ..BUDGET
        };
        self.fetch_within(member, budget)
    }

    fn ack(&mut self, member: &str, ranges: &[(i64, i64, AcknowledgeType)]) -> Result<(), ErrorCode> {
        let ranges: Vec<_> = ranges
            .iter()
            .map(|&(first, last, kind)| Acknowledgement { first, last, kind })
            .collect();
        self.window
            .acknowledge(member, &ranges, self.rules, self.now)
            .map_err(|error| error.code)
    }

    fn wait(&mut self, time: Duration) {
        self.now += time;
        self.window.expire_locks(self.rules, self.now);
        self.window.end_backoffs(self.rules, self.now);
    }

    fn reload(&mut self) {
        self.load(&self.window.stored());
    }

    fn load(&mut self, stored: &StoredShareWindow) {
        let clock = ClockReading {
            instant: self.now,
            wall_ms: self.window.loaded.wall_ms_at(self.now),
        };
        self.window = ShareWindow::restore(stored, self.log_end, self.rules, clock);
    }
}

#[test]
fn the_record_limit_is_rounded_up_to_a_batch_unless_it_is_exact() {
    let mut log = Fixture::new(&[(0, 9), (10, 19), (20, 29)], RULES);
    assert_eq!(log.fetch("a", 3, true), [(0, 2, 1)]);
    assert_eq!(log.fetch("b", 8, false), [(3, 19, 1)]);
    let one_byte = FetchBudget {
        bytes: 1,
        has_records: true,
        ..BUDGET
    };
    assert_eq!(
        log.fetch_within(
            "c",
            FetchBudget {
                has_records: false,
                ..one_byte
            }
        ),
        [(20, 29, 1)]
    );
}

#[test]
fn failing_records_are_delivered_in_smaller_ranges_until_the_limit() {
    let mut log = Fixture::new(&[(0, 7)], RULES);
    let mut sizes = Vec::new();
    while let [(0, last, _)] = log.fetch("a", 500, false)[..] {
        sizes.push(last + 1);
        log.ack("a", &[(0, last, Release)]).unwrap();
    }
    assert_eq!((sizes, log.window.start), (vec![8, 8, 8, 4, 1], 1));
}

#[test]
fn a_partition_s_acknowledgements_fail_together_with_kafka_s_codes() {
    let mut log = Fixture::new(&[(0, 9)], RULES);
    assert_eq!(
        log.ack("a", &[(0, 0, Accept)]),
        Err(ErrorCode::InvalidRecordState)
    );
    log.fetch("a", 5, true);
    log.fetch("b", 2, true);
    assert_eq!(
        log.ack("a", &[(0, 1, Accept), (4, 5, Accept)]),
        Err(ErrorCode::InvalidRecordState)
    );
    assert_eq!(log.ack("b", &[(5, 7, Accept)]), Err(ErrorCode::InvalidRequest));
    assert_eq!(log.window.status(RULES, log.now).acquired, 7);
    assert_eq!(log.ack("a", &[(0, 0, Accept), (2, 2, Gap)]), Ok(()));
    assert_eq!(
        log.ack("a", &[(2, 2, Accept)]),
        Err(ErrorCode::InvalidRecordState)
    );
    assert_eq!(log.ack("b", &[(0, 0, Reject)]), Ok(()), "it is below the window");
}

#[test]
fn a_renewed_lock_lasts_and_is_not_stored() {
    let mut log = Fixture::new(&[(0, 1)], RULES);
    log.fetch("a", 2, true);
    log.wait(LOCK / 2);
    let version = log.window.version();
    log.ack("a", &[(1, 1, Renew)]).unwrap();
    assert_eq!(log.window.version(), version);
    log.wait(LOCK / 2);
    assert_eq!(
        log.ack("a", &[(0, 0, Accept)]),
        Err(ErrorCode::InvalidRecordState)
    );
    assert_eq!(log.fetch("b", 9, false), [(0, 0, 2)]);
}

#[test]
fn a_full_window_redelivers_without_growing_and_names_the_oldest_record() {
    let mut log = Fixture::new(&[(0, 59), (60, 119), (120, 179)], RULES);
    assert_eq!(log.fetch("a", 500, false), [(0, 59, 1)]);
    assert_eq!(log.fetch("a", 500, false), [(60, 99, 1)]);
    log.ack("a", &[(1, 98, Accept), (99, 99, Release)]).unwrap();
    assert_eq!(log.fetch("b", 500, false), [(99, 99, 2)]);
    assert_eq!(log.fetch("b", 500, false), []);
    let status = log.window.status(RULES, log.now);
    assert_eq!(
        (status.full, status.oldest.unwrap().member_id.as_str()),
        (true, "a")
    );
    log.window.release_member("a", RULES, log.now);
    assert_eq!(log.fetch("b", 500, true), [(0, 0, 2)]);
}

#[test]
fn a_huge_batch_is_delivered_in_parts() {
    let mut log = Fixture::new(&[(0, 999_999)], RULES);
    assert_eq!(log.fetch("a", 1, false), [(0, 99, 1)]);
    assert_eq!(log.fetch("b", 1, false), []);
}

#[test]
fn offsets_without_records_are_skipped() {
    let mut log = Fixture::new(&[(1 << 40, 1 << 40)], RULES);
    log.log_end += 1;
    assert_eq!(log.fetch("a", 9, false), [(1 << 40, 1 << 40, 1)]);
    log.ack("a", &[(1 << 40, 1 << 40, Release)]).unwrap();
    log.batches.clear();
    assert_eq!(
        (log.fetch("a", 9, false), log.window.start),
        (vec![], log.log_end)
    );
}

#[test]
fn retention_passes_locked_records_which_can_still_be_acknowledged() {
    let mut log = Fixture::new(&[(0, 9), (10, 19)], RULES);
    log.fetch("a", 4, true);
    log.window.skip_deleted(12, log.now);
    assert_eq!(log.fetch("b", 1, true), [(12, 12, 1)]);
    log.ack("a", &[(0, 1, Accept)]).unwrap();
    log.wait(LOCK);
    log.window.skip_deleted(12, log.now);
    assert_eq!(log.window.start, 12);
}

#[test]
fn a_new_leader_resumes_dead_letters_and_repeats_the_interrupted_delivery() {
    let rules = DeliveryRules {
        has_dead_letters: true,
        ..RULES
    };
    let mut log = Fixture::new(&[(0, 9)], rules);
    log.fetch("a", 9, false);
    log.ack("a", &[(0, 1, Reject), (3, 3, Accept), (4, 4, Release)])
        .unwrap();
    log.reload();
    assert_eq!(log.fetch("b", 9, false), [(2, 2, 1), (4, 4, 2), (5, 9, 1)]);
    let pending: Vec<_> = log.window.dead_letters().collect();
    assert_eq!(
        (
            log.window.start,
            pending[0].last,
            pending[0].cause == DeadLetterCause::Rejected
        ),
        (0, 1, true)
    );
    log.window.archive(&pending);
    assert_eq!(log.window.start, 2);
}

#[test]
fn offsets_that_the_log_has_lost_are_delivered_again() {
    let mut log = Fixture::new(&[(0, 9)], RULES);
    log.fetch("a", 9, false);
    log.ack("a", &[(0, 9, Accept)]).unwrap();
    log.log_end = 4;
    log.reload();
    assert_eq!(log.window.next_offset(0, RULES), Some(4));
}

#[test]
fn a_last_attempt_shares_its_response_with_no_other_partition() {
    let mut log = Fixture::new(&[(0, 0)], RULES);
    for _ in 1..RULES.delivery_limit {
        log.fetch("a", 1, false);
        log.wait(LOCK);
    }
    for (has_records, expected) in [(true, vec![]), (false, vec![(0, 0, 5)])] {
        let mut budget = FetchBudget {
            has_records,
            ..BUDGET
        };
        assert_eq!(log.spend("a", &mut budget), expected);
        assert!(budget.is_spent());
    }
}

#[test]
fn ranges_end_at_the_first_batch_boundary_after_the_batch_size() {
    let mut log = Fixture::new(&[(0, 2), (3, 5), (6, 19), (20, 20)], RULES);
    let budget = FetchBudget {
        range_size: 5,
        ..BUDGET
    };
    assert_eq!(
        log.fetch_within("a", budget),
        [(0, 5, 1), (6, 19, 1), (20, 20, 1)]
    );
}

#[test]
fn a_release_between_two_reads_does_not_repeat_a_batch() {
    let mut log = Fixture::new(&[(0, 1)], RULES);
    log.fetch("a", 2, true);
    let batches = vec![LogBatch {
        first: 0,
        last: 1,
        position: 0,
        size: 100,
    }];
    let extent = LogExtent {
        from: 0,
        until: 2,
        batches,
    };
    let (mut budget, mut acquired) = (BUDGET, Vec::new());
    for (offset, batches) in [(0, 1), (1, 0)] {
        log.ack("a", &[(offset, offset, Release)]).unwrap();
        let outcome = log
            .window
            .acquire(&"b".into(), &extent, &mut budget, &mut acquired, RULES, log.now);
        assert_eq!((outcome.batches.len(), acquired[0].last), (batches, offset));
    }
}

const BACKOFF: DeliveryRules = DeliveryRules {
    retry_backoff: Duration::from_secs(10),
    ..RULES
};

#[test]
fn the_backoff_doubles_up_to_its_limit_and_survives_a_new_leader() {
    let mut log = Fixture::new(&[(0, 0)], BACKOFF);
    assert_eq!(log.fetch("a", 1, true), [(0, 0, 1)]);
    for (seconds, count) in [(10, 2), (20, 3), (25, 4)] {
        log.ack("a", &[(0, 0, Release)]).unwrap();
        log.wait(Duration::from_secs(seconds - 1));
        log.reload();
        assert_eq!(log.fetch("a", 1, true), []);
        log.wait(Duration::from_secs(1));
        assert_eq!(log.fetch("a", 1, true), [(0, 0, count)]);
    }
    log.wait(LOCK);
    assert_eq!(log.fetch("a", 1, true), []);
    log.rules = RULES;
    log.wait(Duration::ZERO);
    assert_eq!(log.fetch("a", 1, true), [(0, 0, 5)]);
}

#[test]
fn a_waiting_record_does_not_stop_the_partition_or_grow_the_window() {
    let batches: Vec<_> = (0..500).map(|index| (2 * index, 2 * index)).collect();
    let mut log = Fixture::new(&batches, BACKOFF);
    for (offset, _) in batches {
        assert_eq!(log.fetch("a", 1, true), [(offset, offset, 1)]);
        let kind = if offset == 0 { Release } else { Accept };
        log.ack("a", &[(offset, offset, kind)]).unwrap();
    }
    assert_eq!(log.window.stored().ranges.len(), 2);
}

#[test]
fn a_skip_affects_no_other_record() {
    let rules = DeliveryRules {
        has_dead_letters: true,
        ..RULES
    };
    let mut log = Fixture::new(&[(0, 5)], rules);
    assert_eq!(log.fetch("a", 3, true), [(0, 2, 1)]);
    let skipped = [1, 1, 4, -1, 100].map(|offset| log.window.skip(offset, rules).is_ok());
    assert_eq!(skipped, [true, false, true, false, false]);
    log.ack("a", &[(0, 2, Release)]).unwrap();
    assert_eq!(
        log.fetch("a", 9, true),
        [(0, 0, 2), (2, 2, 2), (3, 3, 1), (5, 5, 1)]
    );
    assert!(log.window.dead_letters().map(|range| range.first).eq([1, 4]));
}

#[test]
fn records_that_nobody_will_process_are_counted_across_a_change_of_leader() {
    for (has_dead_letters, given_up) in [(false, 8), (true, 0)] {
        let rules = DeliveryRules {
            delivery_limit: 1,
            has_dead_letters,
            ..RULES
        };
        let mut log = Fixture::new(&[(0, 9), (10, 49)], rules);
        log.fetch("a", 10, true);
        log.ack(
            "a",
            &[(0, 0, Accept), (1, 1, Gap), (2, 3, Reject), (4, 6, Release)],
        )
        .unwrap();
        log.window.release_member("a", rules, log.now);
        log.load(&log.window.stored());
        log.window.skip_deleted(30, log.now);
        let loss = log.window.stored().loss.unwrap();
        assert_eq!((loss.expired, loss.given_up), (20, given_up));
    }
}

fn redrive(log: &mut Fixture, offset: Option<i64>, execute: bool, again: bool) -> (u64, u64) {
    let response = log.window.redrive(&protocol::grpc::v1::RedriveGivenUpRequest {
        offset,
        execute,
        again,
        ..Default::default()
    });
    (response.records, response.merged_records)
}

/// Accepts records until none is left, and returns their offsets.
fn accept_all(log: &mut Fixture) -> Vec<i64> {
    let mut offsets = Vec::new();
    loop {
        let ranges = log.fetch("a", i64::MAX, false);
        let fetched: Vec<_> = ranges.iter().flat_map(|range| range.0..=range.1).collect();
        assert!(fetched.len() as i64 <= log.rules.max_locks);
        if fetched.is_empty() {
            return offsets;
        }
        offsets.extend(fetched);
        let accepted: Vec<_> = ranges.iter().map(|range| (range.0, range.1, Accept)).collect();
        log.ack("a", &accepted).unwrap();
    }
}

#[test]
fn a_redrive_delivers_exactly_the_given_up_records_within_the_lock_limit() {
    for retry_backoff in [Duration::ZERO, Duration::from_secs(1)] {
        let rules = DeliveryRules {
            delivery_limit: 1,
            retry_backoff,
            ..RULES
        };
        let mut log = Fixture::new(&[(0, 599)], rules);
        for (first, kind) in [
            (0, Reject),
            (100, Release),
            (200, Accept),
            (300, Reject),
            (400, Accept),
        ] {
            assert_eq!(log.fetch("a", 100, true), [(first, first + 99, 1)]);
            log.ack("a", &[(first, first + 99, kind)]).unwrap();
        }
        log.load(&log.window.stored());
        log.window.skip_deleted(10, log.now);
        assert_eq!(redrive(&mut log, None, false, false), (290, 0));
        assert_eq!(redrive(&mut log, Some(250), true, false), (0, 0));
        assert_eq!(redrive(&mut log, Some(350), true, false), (1, 0));
        assert_eq!(redrive(&mut log, None, true, false), (289, 0));
        assert_eq!(redrive(&mut log, None, true, false), (0, 0));
        log.load(&log.window.stored());
        let expected: Vec<_> = (10..200).chain(300..400).chain(500..600).collect();
        assert_eq!(accept_all(&mut log), expected);
        assert_eq!(log.window.stored().loss.map(|loss| loss.given_up), Some(10));
    }
}

#[test]
fn accepted_records_in_merged_ranges_are_repeated_only_on_request() {
    let mut log = Fixture::new(&[(0, 1199)], RULES);
    for first in (0..1200).step_by(2) {
        log.fetch("a", 2, true);
        log.ack("a", &[(first, first, Reject), (first + 1, first + 1, Accept)])
            .unwrap();
    }
    assert_eq!(log.window.stored().given_up.len(), given_up::MAX_RANGES);
    assert_eq!(redrive(&mut log, None, true, false), (499, 101));
    assert!(accept_all(&mut log).into_iter().eq((202..1200).step_by(2)));
    assert_eq!(redrive(&mut log, None, true, true), (101, 101));
    assert!(accept_all(&mut log).into_iter().eq(0..=200));
}
