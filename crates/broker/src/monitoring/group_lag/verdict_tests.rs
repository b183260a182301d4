//! Healthy and faulty groups over half an hour, from their offsets to the verdict. All times are in seconds.

use coordinator::group::GroupKind;
use protocol::grpc::v1::{
    AssignedTopic, ConnectedClient, DescribeGroupLagResponse, DescribeGroupResponse, GroupMember, LagTrend,
    OffsetAnswer,
};
use protocol::{Offset, PartitionIndex, TopicId};

use super::history::GroupHistories;
use super::partitions::KnownPartitions;
use super::*;

/// A group that reads three partitions of `orders`. Its offsets are functions of the time, and of the partition's index.
#[derive(Clone, Copy)]
struct Scenario {
    start: fn(i64) -> i64,
    end: fn(i64, i32) -> i64,
    last_stable: fn(i64) -> i64,
    committed: fn(i64, i32) -> Option<i64>,
    has_member: fn(i64) -> bool,
    epoch: fn(i64) -> i32,
    /// The first record at or after an offset.
    next_record: fn(i64) -> i64,
    delay: u64,
    has_dropped_topic: bool,
    is_throttled: bool,
}

/// Each partition gets one record per second, and one member commits every five seconds.
const PROMPT: Scenario = Scenario {
    start: |_| 0,
    end: |time, _| time,
    last_stable: |_| i64::MAX,
    committed: |time, _| Some(every(5, time)),
    has_member: |_| true,
    epoch: |_| 1,
    next_record: |offset| offset,
    delay: 0,
    has_dropped_topic: false,
    is_throttled: false,
};

/// The last time at which something with this period happened.
fn every(period: i64, time: i64) -> i64 {
    time.max(0) / period * period
}

fn commits(committed: fn(i64, i32) -> Option<i64>) -> Scenario {
    Scenario { committed, ..PROMPT }
}

fn commits_every<const PERIOD: i64>() -> Scenario {
    commits(|time, _| Some(every(PERIOD, time)))
}

fn without_members(scenario: Scenario) -> Scenario {
    Scenario {
        has_member: |_| false,
        ..scenario
    }
}

fn batch_job<const PERIOD: i64>() -> Scenario {
    Scenario {
        has_member: |time| time % PERIOD < 10,
        epoch: |time| (time / PERIOD + (time - 10) / PERIOD) as i32,
        ..commits_every::<PERIOD>()
    }
}

fn transactions<const PERIOD: i64>() -> Scenario {
    Scenario {
        last_stable: |time| every(PERIOD, time),
        ..commits(|time, _| Some(every(PERIOD, time - 5)))
    }
}

impl Scenario {
    fn group_at(self, time: i64) -> GroupLag {
        let has_member = (self.has_member)(time);
        let mut group = GroupLag {
            group: "g".into(),
            kind: GroupKind::Classic,
            state: if has_member { "Stable" } else { "Empty" },
            members: has_member.into(),
            epoch: Some((self.epoch)(time)),
            offsets: Vec::new(),
            finished: [].into(),
            due_times: Vec::new(),
            uncommitted: Vec::new(),
            losses: [].into(),
            left_over: has_member.then(|| ["legacy".into()].into()),
        };
        for index in (0..3).map(PartitionIndex) {
            match (self.committed)(time, index.0) {
                Some(offset) => group.offsets.push(("orders".into(), index, Offset(offset))),
                None => group.uncommitted.push(("orders".into(), index)),
            }
        }
        if self.has_dropped_topic {
            group
                .offsets
                .push(("legacy".into(), PartitionIndex(0), Offset(0)));
        }
        group
    }

    /// The results of the measurements at and after the time `from`. The first of all measurements is at `first`.
    fn verdicts(self, first: i64, from: i64) -> Vec<(i64, DescribeGroupLagResponse)> {
        let (mut known, mut histories, began) = (
            KnownPartitions::default(),
            GroupHistories::default(),
            Instant::now(),
        );
        let topic = TopicMetadata {
            id: TopicId::ZERO,
            partitions: 3,
            delay: Duration::from_secs(self.delay),
        };
        let member = GroupMember {
            assignment: vec![AssignedTopic {
                topic: "orders".to_owned(),
                partitions: vec![0, 1, 2],
            }],
            ..GroupMember::default()
        };
        let throttled: Arc<[_]> = self
            .is_throttled
            .then(ConnectedClient::default)
            .into_iter()
            .collect();
        let mut verdicts = Vec::new();
        for time in (first..1800).step_by(10) {
            let (now, groups) = (began + Duration::from_secs(time as u64), [self.group_at(time)]);
            for place in known.follow(now, &groups, std::iter::empty(), |_| Some(topic)) {
                let end = (self.end)(time, place.1);
                known.sample(
                    now,
                    &place,
                    [(self.start)(time), end, end.min((self.last_stable)(time))].map(Some),
                );
            }
            known.follow_assignments(&groups);
            let searches = known.plan(now, &groups, 10);
            known.forget_unused_positions();
            let found = searches.iter().map(|search| OffsetAnswer {
                offset: search.query().first_record_from.map(self.next_record),
                ..OffsetAnswer::default()
            });
            known.record(now, &searches, &found.collect::<Vec<_>>());
            histories.take(now, time * 1000, [known.measure(&groups[0], (now, time * 1000))]);
            if time >= from {
                let history = histories.get("g").unwrap();
                let described = DescribeGroupResponse {
                    members: vec![member.clone(); groups[0].members],
                    ..DescribeGroupResponse::default()
                };
                let mut verdict = history.describe("g");
                verdict.diagnosis = diagnose(&history.evidence(Arc::clone(&throttled)).unwrap(), &described);
                verdicts.push((time, verdict));
            }
        }
        verdicts
    }
}

#[test]
fn no_healthy_group_is_flagged_after_two_of_its_cycles() {
    let healthy = [
        ("prompt", 0, PROMPT),
        ("batch job", 60, batch_job::<60>()),
        ("batch job", 120, batch_job::<120>()),
        ("batch job", 600, batch_job::<600>()),
        (
            "dropped topic",
            0,
            Scenario {
                has_dropped_topic: true,
                start: |time| every(60, time - 60),
                ..PROMPT
            },
        ),
        (
            "batch job with a dropped topic",
            60,
            Scenario {
                has_dropped_topic: true,
                ..batch_job::<60>()
            },
        ),
        ("cache", 0, commits(|_, _| None)),
        (
            "at an idle topic's end",
            0,
            Scenario {
                end: |_, _| 100,
                ..commits(|_, _| None)
            },
        ),
        ("transactions", 1, transactions::<1>()),
        ("transactions", 30, transactions::<30>()),
        ("transactions", 60, transactions::<60>()),
        (
            "before a deleted marker",
            0,
            Scenario {
                start: |_| 100,
                end: |_, _| 100,
                ..commits(|_, _| Some(99))
            },
        ),
        (
            "before deleted aborted transactions",
            0,
            Scenario {
                start: |time| 10 + every(300, time - 100),
                end: |time, _| 10 + every(300, time),
                next_record: |offset| offset + 300,
                ..commits(|_, _| Some(10))
            },
        ),
        (
            "cache in a deployment",
            0,
            Scenario {
                epoch: |time| time.clamp(300, 420) as i32 / 20,
                ..commits(|_, _| None)
            },
        ),
        (
            "deletes what it has read",
            120,
            Scenario {
                start: |time| every(120, time),
                ..commits_every::<120>()
            },
        ),
        ("rare commits", 120, commits_every::<120>()),
        (
            "rare commits in turns",
            120,
            commits(|time, index| Some((time - (time + 40 * i64::from(index)) % 120).max(0))),
        ),
        ("manual assignment", 10, without_members(commits_every::<10>())),
        ("manual assignment", 60, without_members(commits_every::<60>())),
        ("manual assignment", 120, without_members(commits_every::<120>())),
        (
            "compacted",
            0,
            Scenario {
                end: |_, _| 100,
                next_record: |_| 100,
                ..commits(|_, _| Some(90))
            },
        ),
        (
            "delayed",
            0,
            Scenario {
                delay: 120,
                ..commits(|time, _| Some(every(5, time - 120)))
            },
        ),
    ];
    for (name, cycle, scenario) in healthy {
        for first in [0, 3, 9] {
            for (time, verdict) in scenario.verdicts(first, 2 * cycle + 5) {
                let (trend, found) = (verdict.trend(), verdict.diagnosis.unwrap_or_default());
                let is_flagged = !found.title.is_empty()
                    || matches!(trend, LagTrend::Stuck | LagTrend::FallingBehind)
                    || verdict.partitions.iter().any(|partition| partition.expired > 0);
                assert!(
                    !is_flagged,
                    "{name} ({cycle} s) at {time} s: {trend:?}, {found:?}"
                );
            }
        }
    }
}

#[test]
fn every_faulty_group_stays_flagged_and_only_a_failing_record_suggests_a_skip() {
    let (stopped, slow) = (commits(|_, _| Some(0)), commits(|time, _| Some(time / 2)));
    // The cause, the time from which it is named, and whether a skip is advised.
    let faulty = [
        ("no member", 30, false, without_members(stopped)),
        (
            "stuck partition",
            100,
            true,
            commits(|time, index| Some(if index == 1 { 0 } else { time })),
        ),
        (
            "repeated rebalances",
            60,
            false,
            Scenario {
                epoch: |time| time as i32 / 10,
                ..slow
            },
        ),
        (
            "open transaction",
            30,
            false,
            Scenario {
                last_stable: |_| 0,
                ..commits(|_, _| None)
            },
        ),
        (
            "quota",
            50,
            false,
            Scenario {
                is_throttled: true,
                ..slow
            },
        ),
        (
            "hot partition",
            100,
            false,
            Scenario {
                end: |time, index| if index == 2 { 5 * time } else { time },
                ..PROMPT
            },
        ),
        ("too slow", 100, false, slow),
        ("too slow", 100, false, without_members(slow)),
        // It reads each partition for 50 seconds, so the others wait for longer than a stuck one must.
        (
            "too slow",
            250,
            false,
            commits(|time, index| Some(time / 150 * 50 + (time % 150 - 50 * i64::from(index)).clamp(0, 50))),
        ),
        ("stuck partition", 100, false, stopped),
        (
            "stuck partition",
            100,
            true,
            commits(|time, index| Some(if index == 1 { 0 } else { time / 2 })),
        ),
        (
            "never committed",
            110,
            false,
            commits(|time, index| (index != 1).then_some(time)),
        ),
        (
            "stuck partition",
            100,
            false,
            without_members(commits(|time, index| Some(if index == 1 { 0 } else { time }))),
        ),
        // A batch job that stops after five runs.
        (
            "no member",
            850,
            false,
            without_members(commits(|time, _| Some(every(120, time.min(600))))),
        ),
        // A second outage soon after the first.
        (
            "stuck partition",
            800,
            false,
            commits(|time, _| Some(if time < 600 { 0 } else { time.min(700) })),
        ),
    ];
    for (row, (cause, from, suggests_skip, scenario)) in faulty.into_iter().enumerate() {
        for (time, verdict) in scenario.verdicts(0, from) {
            let found = verdict.diagnosis.unwrap_or_default();
            assert_eq!(
                (found.title.as_str(), found.next_step.contains("groups skip")),
                (cause, suggests_skip),
                "row {row} at {time} s: {found:?}"
            );
        }
    }
}

#[test]
fn a_group_without_commits_has_no_trend_and_may_hang() {
    let scenario = Scenario {
        end: |_, _| 1000,
        ..commits(|_, _| None)
    };
    for (_, verdict) in scenario.verdicts(0, 0) {
        assert_eq!(verdict.trend(), LagTrend::TrendUnknown);
        assert!(verdict.diagnosis.unwrap().next_step.contains("may hang"));
    }
}

#[test]
fn a_group_whose_records_expire_is_not_catching_up() {
    let scenario = Scenario {
        start: |time| if time < 300 { 0 } else { 501 },
        end: |_, _| 501,
        ..without_members(commits(|_, _| Some(1)))
    };
    for (_, verdict) in scenario.verdicts(0, 300) {
        assert_eq!(
            (verdict.partitions[0].expired, verdict.trend()),
            (500, LagTrend::Steady)
        );
    }
}

#[test]
fn a_slow_consumer_that_resets_between_two_measurements_has_lost_records() {
    let expired = |scenario: Scenario| scenario.verdicts(0, 1700)[0].1.partitions[0].expired;
    let resets = commits(|time, _| Some(if time <= 1000 { time / 2 } else { time }));
    assert_eq!(
        expired(Scenario {
            start: |time| if time <= 1000 { 0 } else { 800 },
            ..resets
        }),
        300
    );
    let deletes_what_it_has_read = Scenario {
        start: |time| every(30, time) / 2,
        ..commits(|time, _| Some(every(30, time) / 2))
    };
    assert_eq!(expired(deletes_what_it_has_read), 0);
}

#[test]
fn a_slow_job_that_commits_rarely_without_members_is_not_missing() {
    for (time, verdict) in without_members(commits(|time, _| Some(every(60, time) / 4))).verdicts(0, 60) {
        assert_ne!(verdict.diagnosis.unwrap().title, "no member", "at {time} s");
    }
}
