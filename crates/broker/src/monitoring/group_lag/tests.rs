use std::collections::BTreeMap;

use coordinator::group::records::{GroupStateChange, OffsetKey, OffsetValue};
use coordinator::group::{GroupConfig, GroupKind, GroupPositions};
use protocol::grpc::v1::{LagCause, LagTrend, OffsetAnswer, OffsetQuery, offset_query::At};
use protocol::{Offset, PartitionIndex, TopicId};
use server::http::{RenderedSeries, SeriesKind};

use super::partitions::KnownPartitions;
use super::selection::GroupSelection;
use super::*;

const HOUR_MS: i64 = 3_600_000;
const NOW_MS: i64 = 1000 * HOUR_MS;

fn topics(name: &str) -> Option<TopicMetadata> {
    (name == "orders").then_some(TopicMetadata {
        id: TopicId::ZERO,
        partitions: 50,
        delay: Duration::ZERO,
    })
}

fn answer(offset: i64, timestamp_ms: Option<i64>) -> OffsetAnswer {
    OffsetAnswer {
        offset: Some(offset),
        timestamp_ms,
        ..OffsetAnswer::default()
    }
}

/// A group that has made these commits, each an offset and an age in hours, in each of its partitions.
fn group(id: &str, partitions: i32, commits: &[(i64, i64)]) -> GroupPositions {
    let mut shard = GroupShard::new(GroupConfig::default());
    for &(offset, hours) in commits {
        for partition in (0..partitions).map(PartitionIndex) {
            let key = OffsetKey {
                group: id.into(),
                topic: "orders".into(),
                partition,
            };
            let value = OffsetValue {
                offset: Offset(offset),
                leader_epoch: None,
                metadata: Box::default(),
                commit_timestamp_ms: NOW_MS - hours * HOUR_MS,
                expire_timestamp_ms: None,
                topic_id: None,
                origin: None,
                loss: None,
                unsubscribed_ms: None,
            };
            let record = GroupStateChange::Offset(key, Some(value)).encode();
            shard.replay(&record.key, record.value.as_deref()).unwrap();
        }
    }
    shard.positions().remove(0)
}

/// Queries a log that got one record each hour, and ends at offset 1000.
fn search(queries: Vec<OffsetQuery>) -> Vec<OffsetAnswer> {
    let results = queries
        .iter()
        .map(|query| match (query.first_record_from, query.at) {
            (Some(offset), _) => answer(offset, Some(offset * HOUR_MS)),
            (None, Some(At::Earliest(_))) => answer(0, None),
            _ => answer(1000, None),
        });
    results.collect()
}

/// Returns the series and the number of searches of one measurement.
fn measure_once(history: &LagHistory, now: Instant, groups: &[GroupPositions]) -> (RenderedSeries, usize) {
    let (mut monitor, budget) = (
        history.monitor.try_lock().unwrap(),
        SeriesKind::Groups.budget(5 << 20),
    );
    let (mut round, queries) = monitor.begin((now, NOW_MS), vec![groups.to_vec()], budget, topics);
    let offsets = queries.map(search);
    let found = search(monitor.plan_searches(&mut round, offsets));
    (monitor.finish(round, &found, budget, false), found.len())
}

#[test]
fn series_exist_only_for_current_groups() {
    let groups = [group("g", 1, &[(999, 0)]), group("a\"b\\c\nd", 1, &[(1000, 1)])];
    let shown = r#"# HELP ottla_group_lag Records between a group's committed offset and the partition's end offset
# TYPE ottla_group_lag gauge
ottla_group_lag{group="g",topic="orders",partition="0"} 1
ottla_group_lag{group="a\"b\\c\nd",topic="orders",partition="0"} 0

# HELP ottla_group_lag_seconds Age of the oldest record that a group has not yet committed
# TYPE ottla_group_lag_seconds gauge
ottla_group_lag_seconds{group="g",topic="orders",partition="0"} 3600
ottla_group_lag_seconds{group="a\"b\\c\nd",topic="orders",partition="0"} 0

"#;
    let history = LagHistory::default();
    let page = |groups: &[GroupPositions]| measure_once(&history, Instant::now(), groups).0.text.to_string();
    assert_eq!(page(&groups), shown);
    // The group was deleted, or has moved to another coordinator.
    assert!(!page(&groups[1..]).contains("group=\"g\""));
    assert_eq!(page(&[]), "");
}

#[tokio::test(start_paused = true)]
async fn abandoned_groups_have_a_bounded_cost_and_are_still_answered() {
    let groups: Vec<_> = (1..=200)
        .map(|hours| group(&format!("g{hours}"), 50, &[(1000 - hours, hours)]))
        .collect();
    let (history, start) = (LagHistory::default(), Instant::now());
    let rounds: Vec<_> = (0..8)
        .map(|round| measure_once(&history, start + INTERVAL * 12 * round, &groups))
        .collect();
    assert_eq!(
        [rounds[0].1, rounds[1].1, rounds[7].1],
        [1000, 1250, 0],
        "searches are limited, and end"
    );
    let RenderedSeries { text, omitted } = &rounds[7].0;
    assert!(text.contains(r#"seconds{group="g90",topic="orders",partition="0"} 324000"#));
    assert!(history.monitor.lock().await.histories.get("g90").is_none());
    assert!(!text.contains("g200"));
    assert_eq!(text.matches("} ").count() as u64 + omitted.unwrap().1, 20_000);

    tokio::time::advance(INTERVAL * 12 * 7).await;
    let (oldest, diagnosis) = history
        .describe(vec!["g200".to_owned()], |queries| {
            std::future::ready(search(queries))
        })
        .await
        .remove(0)
        .unwrap();
    let sample = oldest.samples[0];
    assert_eq!(
        (sample.records, sample.seconds as i64, oldest.trend()),
        (200 * 50, 200 * 3600, LagTrend::Stuck)
    );
    assert!(
        matches!(diagnosis, PartialDiagnosis::Complete(Some(found)) if found.cause() == LagCause::NoMember)
    );
    let listed = history.summaries(|_| true, 2000).await;
    assert!(
        listed
            .iter()
            .any(|(group, _)| group.group_id == "g200" && group.seconds >= 324_000.0),
        "at least as old as a later record"
    );
    assert_eq!(
        history
            .summaries(|group| group.group.as_str() == "g200", 1)
            .await
            .len(),
        1
    );
    assert_eq!(history.groups_of("orders".to_owned()).await.len(), 200);
    assert_eq!(history.by_topic().await["orders"], 50 * (1..=200).sum::<u64>());
}

#[tokio::test(start_paused = true)]
async fn newer_groups_do_not_displace_the_group_that_is_furthest_behind() {
    let mut groups: Vec<_> = (0..500)
        .map(|number| group(&format!("g{number}"), 1, &[(999, 1)]))
        .collect();
    groups.push(group("crashed", 2, &[(990, 10)]));
    let (history, start) = (LagHistory::default(), Instant::now());
    for round in 0..2 {
        measure_once(&history, start + INTERVAL * round, &groups);
    }
    assert!(history.monitor.lock().await.histories.get("crashed").is_none());
    let listed = history.summaries(|_| true, 1).await;
    assert!(listed.iter().any(|(group, _)| group.group_id == "crashed"));
}

#[test]
fn large_and_abandoned_groups_come_last() {
    let mut groups = vec![
        group("small", 2, &[(0, 0)]),
        group("large", 20, &[(0, 0)]),
        group(&"a".repeat(30_000), 2, &[(0, 0)]),
        group("crashed", 20, &[(0, 100)]),
        group("manual assignment", 20, &[(0, 1), (1, 0)]),
        group("recent", 20, &[(0, 0)]),
        group("abandoned", 1, &[(0, 50)]),
        group("huge", 100, &[(0, 0)]),
    ];
    let mut selection = GroupSelection::default();
    for group in &mut groups[..4] {
        group.members = 1;
    }
    selection.rank(NOW_MS - 10_000, vec![groups.clone()], 48_000);
    groups[3].members = 0;
    let ranked = selection.rank(NOW_MS, vec![groups.iter().rev().cloned().collect()], 48_000);
    assert!(
        ranked
            .iter()
            .map(|ranked| &ranked.positions.group)
            .eq(groups.iter().map(|group| &group.group))
    );
}

/// The lag in records, the unread offsets and the age in seconds, after one lookup for each of `ends`.
fn lag_after(
    ends: &[Option<i64>],
    start: i64,
    committed: Option<i64>,
    found: OffsetAnswer,
) -> (i64, i64, u64) {
    let (topic, index) = (Arc::<str>::from("orders"), PartitionIndex(0));
    let groups = [GroupLag {
        group: "g".into(),
        kind: GroupKind::Classic,
        state: "Stable",
        members: 1,
        epoch: None,
        offsets: Vec::from_iter(committed.map(|offset| (Arc::clone(&topic), index, Offset(offset)))),
        finished: BTreeMap::new(),
        losses: BTreeMap::new(),
        left_over: None,
        due_times: Vec::new(),
        uncommitted: Vec::from_iter(committed.is_none().then_some((topic, index))),
    }];
    let (mut known, mut now, mut searches) = (KnownPartitions::default(), Instant::now(), Vec::new());
    for &end in ends {
        now += INTERVAL;
        let places = known.follow(now, &groups, std::iter::empty(), topics);
        known.sample(now, &places[0], [Some(start), end, end]);
        known.follow_assignments(&groups);
        searches = known.plan(now, &groups, 1);
        known.forget_unused_positions();
    }
    known.record(now, &searches, &[found]);
    let lag = known.measure(&groups[0], (now, 0)).places[0].2;
    (lag.records, lag.unread, lag.behind.as_secs())
}

const ENDS: &[Option<i64>] = &[Some(100), Some(200), Some(300)];

#[test]
fn lag_counts_uncommitted_partitions_and_only_readable_records_age() {
    let assigned_at = |end| lag_after(&[Some(end), None, Some(300)], 0, None, answer(0, None));
    assert_eq!(assigned_at(300), (300, 0, 0), "it may have started at the end");
    assert_eq!(assigned_at(250), (300, 50, 20), "records since the assignment");
    assert_eq!(assigned_at(900), (300, 0, 0), "a new log");
    let lag = |committed, start, first_record| lag_after(ENDS, start, committed, answer(first_record, None));
    assert_eq!(lag(None, 200, 200), (100, 100, 10), "no commit");
    assert_eq!(lag(Some(299), 0, 300), (1, 0, 0), "only a marker");
    assert_eq!(lag(Some(10), 300, 300), (290, 0, 0), "everything is deleted");
    assert_eq!(lag(Some(10), 250, 250), (290, 50, 5), "some records are deleted");
}

#[test]
fn the_age_is_the_timestamps_unless_the_samples_contradict_it() {
    let age = |committed, seconds_ago: i64| {
        lag_after(
            ENDS,
            0,
            Some(committed),
            answer(committed, Some(-1000 * seconds_ago)),
        )
        .2
    };
    assert_eq!(age(0, 3600), 3600, "older than every sample");
    assert_eq!(age(150, 12), 12);
    assert_eq!(age(150, 3600), 20, "a replayed event");
    assert_eq!(age(150, -3600), 10, "a timestamp in the future");
}

#[test]
fn samples_outlast_a_silent_leader_but_not_a_lower_end_offset() {
    let lag = |ends: &[Option<i64>]| lag_after(ends, 0, Some(100), OffsetAnswer::default());
    assert_eq!(lag(&[Some(100), Some(200), None, None]), (100, 100, 30));
    assert_eq!(
        lag(&[Some(100), Some(200), None, None, Some(900)]),
        (800, 800, 40)
    );
    assert_eq!(lag(&[Some(500), Some(103)]), (3, 3, 0));
}

#[test]
fn only_many_stopped_groups_are_measured_less_often() {
    let interval = |groups: &[GroupPositions]| {
        selection::interval(&GroupSelection::default().rank(NOW_MS, vec![groups.to_vec()], 1 << 20))
    };
    let mut groups: Vec<_> = (0..100).map(|n| group(&format!("g{n}"), 50, &[(1, 1)])).collect();
    assert_eq!(
        [interval(&groups[..10]), interval(&groups)],
        [INTERVAL, IDLE_INTERVAL]
    );
    groups.push(group("consuming", 1, &[(1, 1), (2, 0)]));
    assert_eq!(interval(&groups), INTERVAL);
}

#[tokio::test(start_paused = true)]
async fn slow_leaders_give_the_last_of_many_idle_groups_its_age_too() {
    let groups: Vec<_> = (1..=200)
        .map(|hours| group(&format!("g{hours}"), 50, &[(1000 - hours, hours)]))
        .collect();
    let (history, start) = (LagHistory::default(), Instant::now());
    for round in 0..8 {
        measure_once(&history, start + INTERVAL * 12 * round, &groups);
    }
    tokio::time::advance(INTERVAL * 12 * 7).await;
    let names = (101..=200).map(|hours| format!("g{hours}")).collect();
    let slow_search = |queries| async move {
        tokio::time::sleep(Duration::from_secs(1)).await;
        search(queries)
    };
    let (last, _) = history.describe(names, slow_search).await.pop().unwrap().unwrap();
    assert_eq!(last.samples[0].seconds as i64 / 3600, 200);
}
