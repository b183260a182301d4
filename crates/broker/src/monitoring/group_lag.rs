//! Measures the lag of this broker's groups every few seconds, for `/metrics`, the console and `ottla top`.
//!
//! Lag in records is the distance from the committed offset to the partition's end, as in Kafka's tools. An assigned
//! partition without a commit counts from its first offset. Lag in seconds is the age of the first record that the group
//! can still read, estimated from earlier ends of the partition. Without a commit, only records appended since the
//! assignment count for it. A share group counts from its start offset, without the finished records above it.

mod assigned;
mod history;
mod kafka_exporter;
mod unread;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use protocol::PartitionIndex;
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::{EarliestOffset, LatestOffset, OffsetAnswer, OffsetQuery};
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use crate::control_plane::clock::ClusterClock;
use crate::coordinators::GroupCoordinator;
use crate::metric_names;
use assigned::EndOffsetsAtAssignment;
use coordinator::group::{GROUP_STATES, GroupLag, GroupShard};
use history::GroupLagMeasurement;
pub use history::LagHistory;
use server::http::{BoundedSeries, MetricFamily, RemovableMetricSeries, SeriesBudget, label_value};
use unread::FirstUnconsumedOffsetCache;

/// The interval between consumer lag measurements.
const INTERVAL: Duration = Duration::from_secs(10);
/// The maximum number of end offset samples per partition. They cover the time since the partition was first seen, and
/// older samples are further apart.
const SAMPLES: usize = 60;
/// A topic name and a partition index.
type TopicNameAndPartition = (Arc<str>, i32);
/// A partition and the offset committed for it, if any.
type CommittedPosition = (TopicNameAndPartition, Option<i64>);

/// The broker components that a lag measurement uses.
#[expect(missing_debug_implementations, reason = "it holds a closure")]
pub struct LagMeasurementDependencies<'a, F> {
    pub groups: &'a GroupCoordinator,
    pub clock: &'a ClusterClock,
    pub history: &'a LagHistory,
    /// Looks up offsets at the partitions' leaders, and returns one result per query.
    pub find_offsets: F,
}

/// Periodically measures consumer lag until `stop` is cancelled, and publishes each result to the metric series
/// `shown`. `with_kafka_names` adds kafka_exporter's series.
pub async fn measure<F, R>(
    sources: LagMeasurementDependencies<'_, F>,
    shown: RemovableMetricSeries,
    budget: SeriesBudget,
    with_kafka_names: bool,
    stop: CancellationToken,
) where
    F: Fn(Vec<OffsetQuery>) -> R,
    R: Future<Output = Vec<OffsetAnswer>>,
{
    let mut clock = tokio::time::interval(INTERVAL);
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut ends, mut unread) = (EndOffsetSamples::default(), FirstUnconsumedOffsetCache::default());
    let mut assigned = EndOffsetsAtAssignment::default();
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            _ = clock.tick() => {}
        }
        let shards = sources.groups.inspect_all(GroupShard::lag_view).await;
        let mut found: Vec<GroupLag> = shards.into_iter().flat_map(|view| view.groups).collect();
        found.sort_by(|a, b| priority(a).cmp(&priority(b)));
        report_groups(&found);
        let places: BTreeSet<TopicNameAndPartition> =
            found.iter().flat_map(positions).map(|(place, _)| place).collect();
        let (starts, latest) = tokio::join!(
            offsets_at(&sources.find_offsets, &places, At::Earliest(EarliestOffset {})),
            offsets_at(&sources.find_offsets, &places, At::Latest(LatestOffset {})),
        );
        let now = Instant::now();
        assigned.update(&found, &latest);
        let searches = unread.plan(now, unread_positions(&found, &assigned), &starts, &latest);
        let queries = searches.iter().map(|((place, _), from)| OffsetQuery {
            first_record_from: Some(*from),
            ..query(place, At::Earliest(EarliestOffset {}))
        });
        let results = (sources.find_offsets)(queries.collect()).await;
        for ((position, _), result) in searches.iter().zip(results) {
            unread.record(now, position, result.offset);
        }
        ends.take(now, &places, latest);
        let measured = measured(&found, &ends, &assigned, &unread, now);
        let mut series = BoundedSeries::new(budget);
        for (group, lags) in found.iter().zip(&measured) {
            render(&mut series, lags);
            if with_kafka_names {
                kafka_exporter::render(&mut series, group, |place, offset| {
                    Some(ends.lag(place, offset, now)?.records)
                });
            }
        }
        // Replaces every series, so those of groups that are gone disappear.
        shown.show(series.finish());
        sources.history.take(now, sources.clock.stamp_ms(), measured);
    }
}

/// The order in which groups get room on `/metrics`: those with members first, and then those with the least text. A few
/// very large or abandoned groups then cannot hide the others.
fn priority(group: &GroupLag) -> (bool, usize, &str) {
    /// The approximate length of a series without its group id.
    const OTHER_BYTES: usize = 80;
    let id = group.group.as_str();
    let partitions = group.offsets.len() + group.uncommitted.len();
    (group.members == 0, partitions * (id.len() + OTHER_BYTES), id)
}

/// The group's committed offset, if any, in each partition that it has committed for or is assigned.
fn positions(group: &GroupLag) -> impl Iterator<Item = CommittedPosition> + '_ {
    let committed = group.offsets.iter();
    let committed =
        committed.map(|(topic, index, offset)| ((Arc::clone(topic), index.get()), Some(offset.get())));
    let uncommitted = group.uncommitted.iter();
    committed.chain(uncommitted.map(|(topic, index)| ((Arc::clone(topic), index.get()), None)))
}

/// For each group and partition, the offset from which records count as unread: the committed offset, or else the end
/// offset when the partition was assigned.
fn unread_positions(found: &[GroupLag], assigned: &EndOffsetsAtAssignment) -> BTreeSet<CommittedPosition> {
    let of = |group| positions(group).filter_map(move |position| assigned.unread_from(group, &position));
    found.iter().flat_map(of).collect()
}

fn report_groups(found: &[GroupLag]) {
    let members: usize = found.iter().map(|group| group.members).sum();
    metrics::gauge!(metric_names::GROUP_MEMBERS).set(members as f64);
    // Reports every state, so that a state without groups shows zero.
    for state in GROUP_STATES {
        let count = found.iter().filter(|group| group.state == state).count();
        metrics::gauge!(metric_names::GROUPS, "state" => state).set(count as f64);
    }
}

fn query((topic, partition): &TopicNameAndPartition, at: At) -> OffsetQuery {
    OffsetQuery {
        topic: topic.to_string(),
        partition: *partition,
        at: Some(at),
        ..OffsetQuery::default()
    }
}

/// Looks up the same kind of offset, such as the earliest or the latest, in each partition. Partitions whose leaders do
/// not respond are omitted.
async fn offsets_at<R: Future<Output = Vec<OffsetAnswer>>>(
    find_offsets: impl Fn(Vec<OffsetQuery>) -> R,
    places: &BTreeSet<TopicNameAndPartition>,
    at: At,
) -> BTreeMap<TopicNameAndPartition, i64> {
    let queries = places.iter().map(|place| query(place, at)).collect();
    let offset_results = find_offsets(queries).await;
    places
        .iter()
        .zip(offset_results)
        .filter_map(|(place, response)| Some((place.clone(), response.offset?)))
        .collect()
}

/// The lag of each group in the partitions whose offsets are known.
fn measured(
    found: &[GroupLag],
    ends: &EndOffsetSamples,
    assigned: &EndOffsetsAtAssignment,
    unread: &FirstUnconsumedOffsetCache,
    now: Instant,
) -> Vec<GroupLagMeasurement> {
    let groups = found.iter().map(|group| {
        let places = positions(group).filter_map(|position| {
            let (start, first_unread) = unread.offsets(&assigned.unread_from(group, &position)?)?;
            let (place, committed) = position;
            let counted_from = committed.or(start)?;
            let finished = group
                .finished
                .get(&(Arc::clone(&place.0), PartitionIndex(place.1)));
            let lag = ConsumerLag {
                records: (ends.lag(&place, counted_from, now)?.records - finished.unwrap_or(&0)).max(0),
                ..ends.lag(&place, first_unread, now)?
            };
            Some((place, committed, lag))
        });
        GroupLagMeasurement {
            group: group.group.as_str().to_owned(),
            places: places.collect(),
        }
    });
    groups.collect()
}

/// Adds the series of one group's lag.
fn render(series: &mut BoundedSeries, group: &GroupLagMeasurement) {
    let records = MetricFamily::gauge(metric_names::GROUP_LAG, metric_names::GROUP_LAG_HELP);
    let seconds = MetricFamily::gauge(
        metric_names::GROUP_LAG_SECONDS,
        metric_names::GROUP_LAG_SECONDS_HELP,
    );
    let name = label_value(&group.group);
    for ((topic, partition), _, lag) in &group.places {
        let topic = label_value(topic);
        let labels = format!(r#"{{group="{name}",topic="{topic}",partition="{partition}"}}"#);
        series.add(records, &labels, lag.records);
        series.add(seconds, &labels, lag.behind.as_secs_f64());
    }
}

/// The lag of one group on one partition.
#[derive(Clone, Copy, Debug, PartialEq)]
struct ConsumerLag {
    /// The lag in offsets up to the partition's end, including offsets that have no readable record.
    records: i64,
    /// The number of offsets from the first record that the group can still consume to the partition's end. Zero if the
    /// group has caught up.
    unread: i64,
    behind: Duration,
}

/// Timestamped samples of each partition's end offset.
#[derive(Debug, Default)]
struct EndOffsetSamples(BTreeMap<TopicNameAndPartition, VecDeque<(Instant, i64)>>);

impl EndOffsetSamples {
    /// Records a sample of the end offset of each partition in `places`, and forgets all other partitions because no
    /// group uses them any more. A partition whose leader did not respond keeps its samples, so its lag in seconds
    /// keeps growing.
    fn take(
        &mut self,
        now: Instant,
        places: &BTreeSet<TopicNameAndPartition>,
        ends: BTreeMap<TopicNameAndPartition, i64>,
    ) {
        self.0.retain(|place, _| places.contains(place));
        for (place, end) in ends {
            let samples = self.0.entry(place).or_default();
            // A lower end offset means that the topic was recreated.
            if samples.back().is_some_and(|&(_, last)| end < last) {
                samples.clear();
            }
            if samples.len() == SAMPLES {
                evict_one_sample(samples, now);
            }
            samples.push_back((now, end));
        }
    }

    /// The number of records from `committed` to the end, and the estimated age of the first one. The age never exceeds
    /// that of the oldest sample. Returns `None` if the end offset is unknown.
    fn lag(&self, place: &TopicNameAndPartition, committed: i64, now: Instant) -> Option<ConsumerLag> {
        let samples = self.0.get(place)?;
        let &(_, end) = samples.back()?;
        let records = end.saturating_sub(committed).max(0);
        if records == 0 {
            return Some(ConsumerLag {
                records,
                unread: records,
                behind: Duration::ZERO,
            });
        }
        let passed = samples.partition_point(|&(_, end)| end <= committed);
        let &(after, later_end) = samples.get(passed)?;
        let wrote = match passed.checked_sub(1).and_then(|at| samples.get(at)) {
            // Assumes a constant append rate between two samples.
            Some(&(before, end)) => {
                let share = (committed - end) as f64 / (later_end - end) as f64;
                before + (after - before).mul_f64(share)
            }
            None => after,
        };
        Some(ConsumerLag {
            records,
            unread: records,
            behind: now.saturating_duration_since(wrote),
        })
    }
}

/// Drops the least useful sample: the one whose neighbours are closest together relative to its age. The oldest and
/// newest samples are always kept.
fn evict_one_sample(samples: &mut VecDeque<(Instant, i64)>, now: Instant) {
    let missed = |at: usize| {
        let gap = samples[at + 1].0 - samples[at - 1].0;
        gap.as_secs_f64() / (now - samples[at].0).as_secs_f64()
    };
    let inner = 1..samples.len().saturating_sub(1);
    if let Some(least) = inner.min_by(|&a, &b| missed(a).total_cmp(&missed(b))) {
        samples.remove(least);
    }
}

#[cfg(test)]
mod tests {
    use protocol::Offset;

    use super::*;

    fn sampled(ends: &[i64]) -> (EndOffsetSamples, TopicNameAndPartition, Instant) {
        let place: TopicNameAndPartition = (Arc::from("orders"), 0);
        let (mut all, start) = (EndOffsetSamples::default(), Instant::now());
        for (at, &end) in (0..).zip(ends) {
            let places = BTreeSet::from([place.clone()]);
            all.take(
                start + INTERVAL * at,
                &places,
                BTreeMap::from([(place.clone(), end)]),
            );
        }
        (all, place, start + INTERVAL * (ends.len() as u32 - 1))
    }

    #[test]
    fn lag_is_measured_in_records_and_seconds() {
        let (ends, place, now) = sampled(&[100, 200, 300]);
        let lag = |committed| {
            let lag = ends.lag(&place, committed, now).expect("known");
            (lag.records, lag.behind.as_secs_f64())
        };
        assert_eq!(lag(300), (0, 0.0));
        assert_eq!(lag(999), (0, 0.0), "an end that is older than the commit");
        assert_eq!(lag(250), (50, 5.0));
        assert_eq!(lag(200), (100, 10.0));
        assert_eq!(lag(0), (300, 20.0), "as far as the samples reach back");
    }

    #[test]
    fn a_lower_end_offset_discards_earlier_samples() {
        let (ends, place, now) = sampled(&[500, 3]);
        let lag = ends.lag(&place, 0, now).expect("known");
        assert_eq!((lag.records, lag.behind), (3, Duration::ZERO));
    }

    #[test]
    fn samples_are_kept_if_the_leader_does_not_respond() {
        let (mut ends, place, mut now) = sampled(&[100, 200]);
        let places = BTreeSet::from([place.clone()]);
        for _ in 0..3 {
            now += INTERVAL;
            ends.take(now, &places, BTreeMap::new());
        }
        let lag = ends.lag(&place, 100, now).expect("known");
        assert_eq!((lag.records, lag.behind), (100, INTERVAL * 4));
        now += INTERVAL;
        ends.take(now, &places, BTreeMap::from([(place.clone(), 900)]));
        let lag = ends.lag(&place, 100, now).expect("known");
        assert_eq!((lag.records, lag.behind), (800, INTERVAL * 5), "it goes on");
        // No group reads the partition any more.
        ends.take(now, &BTreeSet::new(), BTreeMap::new());
        assert_eq!(ends.lag(&place, 100, now), None);
    }

    #[test]
    fn a_long_lag_is_estimated_accurately_from_few_samples() {
        /// One day of measurements.
        const ROUNDS: i64 = 24 * 360;
        let (mut ends, place, start) = sampled(&[0]);
        let places = BTreeSet::from([place.clone()]);
        let mut now = start;
        for round in 1..=ROUNDS {
            now += INTERVAL;
            ends.take(now, &places, BTreeMap::from([(place.clone(), round)]));
            assert!(ends.0[&place].len() <= SAMPLES);
        }
        for rounds in [1, 10, 100, 1000, ROUNDS - 1] {
            let lag = ends.lag(&place, ROUNDS - rounds, now).expect("known");
            let expected = INTERVAL.as_secs_f64() * rounds as f64;
            let error = (lag.behind.as_secs_f64() - expected).abs();
            // Each round appended one record, so the interpolation is exact.
            assert!(error < 0.001, "{rounds} rounds: {error} s");
        }
        let samples = ends.0.get_mut(&place).expect("known").make_contiguous();
        assert_eq!(samples[0].0, start);
        for pair in samples.windows(2) {
            let (gap, age) = (pair[1].0 - pair[0].0, now - pair[0].0);
            assert!(gap <= INTERVAL || gap * 2 <= age, "{gap:?} apart, {age:?} ago");
        }
    }

    #[test]
    fn series_exist_only_for_current_groups() {
        let (ends, place, now) = sampled(&[100, 200, 300]);
        let group = |name: &str, committed| GroupLag {
            finished: BTreeMap::new(),
            group: name.into(),
            kind: coordinator::group::GroupKind::Classic,
            state: "Empty",
            members: 0,
            uncommitted: Vec::new(),
            offsets: vec![
                (Arc::clone(&place.0), PartitionIndex(0), Offset(committed)),
                (Arc::from("unknown"), PartitionIndex(0), Offset(0)),
            ],
        };
        let found = [group("g", 250), group("a\"b\\c\nd", 300)];
        let shown = r#"# HELP ottla_group_lag Records between a group's committed offset and the partition's end offset
# TYPE ottla_group_lag gauge
ottla_group_lag{group="g",topic="orders",partition="0"} 50
ottla_group_lag{group="a\"b\\c\nd",topic="orders",partition="0"} 0

# HELP ottla_group_lag_seconds Age of the oldest record that a group has not yet committed
# TYPE ottla_group_lag_seconds gauge
ottla_group_lag_seconds{group="g",topic="orders",partition="0"} 5
ottla_group_lag_seconds{group="a\"b\\c\nd",topic="orders",partition="0"} 0

"#;
        let mut unread = FirstUnconsumedOffsetCache::default();
        let all = found.iter().flat_map(positions).collect();
        unread.plan(now, all, &BTreeMap::new(), &BTreeMap::new());
        let page = |found| {
            let mut series = BoundedSeries::new(server::http::SeriesKind::Groups.budget(1 << 20));
            for group in measured(found, &ends, &EndOffsetsAtAssignment::default(), &unread, now) {
                render(&mut series, &group);
            }
            series.finish().text.to_string()
        };
        assert_eq!(page(&found), shown);
        // The group was deleted, or has moved to another coordinator.
        assert!(!page(&found[1..]).contains("group=\"g\""));
        assert_eq!(page(&[]), "");
    }

    #[test]
    fn lag_counts_uncommitted_partitions_and_only_readable_records_age() {
        let (ends, place, now) = sampled(&[100, 200, 300]);
        let lag_since = |assigned_at, committed: Option<i64>, start, first_record| {
            let (topic, index) = (Arc::clone(&place.0), PartitionIndex(0));
            let mut group = GroupLag {
                finished: BTreeMap::new(),
                group: "g".into(),
                kind: coordinator::group::GroupKind::Classic,
                state: "Stable",
                members: 1,
                offsets: Vec::new(),
                uncommitted: Vec::new(),
            };
            match committed {
                Some(offset) => group.offsets.push((topic, index, Offset(offset))),
                None => group.uncommitted.push((topic, index)),
            }
            let at = |offset| BTreeMap::from([(place.clone(), offset)]);
            let mut unread = FirstUnconsumedOffsetCache::default();
            let (found, mut assigned) = ([group], EndOffsetsAtAssignment::default());
            assigned.update(&found, &at(assigned_at));
            assigned.update(&found, &BTreeMap::new());
            assigned.update(&found, &at(300));
            for (position, _) in unread.plan(now, unread_positions(&found, &assigned), &at(start), &at(300)) {
                unread.record(now, &position, Some(first_record));
            }
            let (_, _, lag) = measured(&found, &ends, &assigned, &unread, now)[0].places[0];
            (lag.records, lag.unread, lag.behind.as_secs())
        };
        assert_eq!(
            lag_since(300, None, 0, 0),
            (300, 0, 0),
            "it may have started at the end"
        );
        assert_eq!(
            lag_since(250, None, 0, 250),
            (300, 50, 5),
            "records since the assignment"
        );
        assert_eq!(lag_since(900, None, 0, 0), (300, 0, 0), "a new log");
        let lag = |committed, start, first_record| lag_since(0, committed, start, first_record);
        assert_eq!(lag(None, 200, 200), (100, 100, 10), "no commit");
        assert_eq!(lag(Some(299), 0, 300), (1, 0, 0), "only a marker");
        assert_eq!(lag(Some(10), 300, 300), (290, 0, 0), "everything is deleted");
        assert_eq!(lag(Some(10), 250, 250), (290, 50, 5), "some records are deleted");
    }

    #[test]
    fn large_and_abandoned_groups_come_last() {
        let group = |name: &str, members, partitions| GroupLag {
            group: name.into(),
            kind: coordinator::group::GroupKind::Classic,
            state: "Stable",
            members,
            offsets: (0..partitions)
                .map(|index| ("t".into(), PartitionIndex(index), Offset(0)))
                .collect(),
            finished: BTreeMap::new(),
            uncommitted: Vec::new(),
        };
        let groups = [
            group("z", 1, 2),
            group("y", 1, 20),
            group(&"x".repeat(30_000), 1, 2),
            group("a", 0, 1),
        ];
        assert!(groups.iter().map(priority).is_sorted());
    }
}
