//! Measures the lag of this broker's groups every few seconds, for `/metrics`, the console and `ottla top`.
//!
//! Lag in records is the distance from the committed offset to the partition's end, as in Kafka's tools. An assigned
//! partition without a commit counts from its first offset. Lag in seconds is the age of the first record that the group
//! can still read, see `end_offsets`. Without a commit, only records appended since the assignment count
//! for it. A share group counts from its start offset, without the finished records above it.

mod assigned;
mod cause;
mod end_offsets;
mod history;
mod intended_waits;
mod kafka_exporter;
mod membership;
mod schedule;
mod unread;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use metadata::configs::delivery_delay;
use protocol::PartitionIndex;
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::{ConnectedClient, EarliestOffset, LatestOffset, OffsetAnswer, OffsetQuery};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::control_plane::clock::ClusterClock;
use crate::control_plane::session::MetadataImageStore;
use crate::coordinators::GroupCoordinator;
use crate::metric_names;
use assigned::EndOffsetsAtAssignment;
pub(crate) use cause::diagnose;
use coordinator::group::{GROUP_STATES, GroupLag, GroupShard};
use end_offsets::EndOffsetSamples;
use history::GroupLagMeasurement;
pub use history::LagHistory;
use intended_waits::{pass_waiting_retries, subtract_intended_waits};
use membership::Membership;
use server::http::{BoundedSeries, MetricFamily, RemovableMetricSeries, SeriesBudget, label_value};
use unread::FirstUnconsumedOffsetCache;

/// The interval between consumer lag measurements.
const INTERVAL: Duration = Duration::from_secs(10);
/// A topic name and a partition index.
type TopicNameAndPartition = (Arc<str>, i32);
/// A partition and the offset committed for it, if any.
type CommittedPosition = (TopicNameAndPartition, Option<i64>);

/// The broker components that a lag measurement uses.
#[expect(missing_debug_implementations, reason = "it holds a closure")]
pub struct LagMeasurementDependencies<'a, F, T> {
    pub groups: &'a GroupCoordinator,
    pub clock: &'a ClusterClock,
    pub images: &'a MetadataImageStore,
    pub history: &'a LagHistory,
    /// Looks up offsets at the partitions' leaders, and returns one result per query.
    pub find_offsets: F,
    /// Lists the clients whose fetches any broker throttles.
    pub throttled_consumers: T,
}

/// Periodically measures consumer lag until `stop` is cancelled, and publishes each result to the metric series
/// `shown`. `with_kafka_names` adds kafka_exporter's series.
pub async fn measure<F, R, T, C>(
    sources: LagMeasurementDependencies<'_, F, T>,
    shown: RemovableMetricSeries,
    budget: SeriesBudget,
    with_kafka_names: bool,
    stop: CancellationToken,
) where
    F: Fn(Vec<OffsetQuery>) -> R,
    R: Future<Output = Vec<OffsetAnswer>>,
    T: Fn() -> C,
    C: Future<Output = Vec<ConnectedClient>>,
{
    let (mut ends, mut unread) = (EndOffsetSamples::default(), FirstUnconsumedOffsetCache::default());
    let mut assigned = EndOffsetsAtAssignment::default();
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            () = sources.history.schedule.due() => {}
        }
        let began = Instant::now();
        let shards = sources.groups.inspect_all(GroupShard::lag_view).await;
        let mut found: Vec<GroupLag> = shards.into_iter().flat_map(|view| view.groups).collect();
        found.sort_by(|a, b| priority(a).cmp(&priority(b)));
        report_groups(&found);
        pass_waiting_retries(&mut found, sources.clock.stamp_ms());
        let places: BTreeSet<TopicNameAndPartition> =
            found.iter().flat_map(positions).map(|(place, _)| place).collect();
        let (starts, latest, stable, throttled) = tokio::join!(
            offsets_at(
                &sources.find_offsets,
                &places,
                At::Earliest(EarliestOffset {}),
                false
            ),
            offsets_at(&sources.find_offsets, &places, At::Latest(LatestOffset {}), false),
            offsets_at(&sources.find_offsets, &places, At::Latest(LatestOffset {}), true),
            (sources.throttled_consumers)(),
        );
        let (now, now_ms) = (Instant::now(), sources.clock.stamp_ms());
        // A `read_committed` consumer that starts at the end starts at the last stable offset.
        assigned.update(&found, &stable);
        ends.take(now, &places, latest.clone());
        let needs_timestamp = |place: &TopicNameAndPartition, offset| {
            let bounds = ends.age_bounds(place, offset, now);
            bounds.is_some_and(|(least, greatest)| greatest > least + INTERVAL * 2)
        };
        let searches = unread.plan(
            now,
            unread_positions(&found, &assigned),
            &starts,
            &latest,
            needs_timestamp,
        );
        let queries = searches.iter().map(|((place, _), from)| OffsetQuery {
            first_record_from: Some(*from),
            ..query(place, At::Earliest(EarliestOffset {}))
        });
        let results = (sources.find_offsets)(queries.collect()).await;
        for ((position, _), result) in searches.iter().zip(results) {
            unread.record(now, position, result.offset, result.timestamp_ms);
        }
        let mut measured = measured(&found, &ends, &assigned, &unread, &stable, (now, now_ms));
        let image = sources.images.current();
        subtract_intended_waits(&mut measured, |name| {
            image
                .topic(name)
                .map_or(Duration::ZERO, |topic| delivery_delay(&image, &topic.name))
        });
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
        sources.history.take(now, now_ms, measured);
        sources.history.set_throttled(throttled);
        sources.history.schedule.finished(began);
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
    read_committed: bool,
) -> BTreeMap<TopicNameAndPartition, i64> {
    let queries = places
        .iter()
        .map(|place| OffsetQuery {
            read_committed,
            ..query(place, at)
        })
        .collect();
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
    last_stable: &BTreeMap<TopicNameAndPartition, i64>,
    (now, now_ms): (Instant, i64),
) -> Vec<GroupLagMeasurement> {
    let groups = found.iter().map(|group| {
        let places = positions(group).filter_map(|position| {
            let unread_from = assigned.unread_from(group, &position)?;
            let (start, first_unread) = unread.offsets(&unread_from)?;
            let (place, committed) = position;
            let counted_from = committed.or(start)?;
            let finished = group
                .finished
                .get(&(Arc::clone(&place.0), PartitionIndex(place.1)));
            let estimate = ends.lag(&place, first_unread, now)?;
            let known = unread
                .timestamp_ms(&unread_from)
                .zip(ends.age_bounds(&place, first_unread, now));
            let behind = known.map_or(estimate.behind, |(timestamp_ms, (least, greatest))| {
                Duration::from_millis(now_ms.saturating_sub(timestamp_ms).max(0) as u64)
                    .clamp(least, greatest)
            });
            let lag = ConsumerLag {
                records: (ends.lag(&place, counted_from, now)?.records - finished.unwrap_or(&0)).max(0),
                behind,
                start: start.unwrap_or(0),
                open_transaction: last_stable
                    .get(&place)
                    .copied()
                    .filter(|&stable| stable < estimate.end),
                ..estimate
            };
            Some((place, committed, lag))
        });
        GroupLagMeasurement {
            group: group.group.as_str().to_owned(),
            membership: Membership {
                members: group.members,
                epoch: group.epoch,
                is_rebalancing: matches!(group.state, "PreparingRebalance" | "CompletingRebalance"),
            },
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
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct ConsumerLag {
    /// The lag in offsets up to the partition's end, including offsets that have no readable record.
    records: i64,
    /// The number of offsets from the first record that the group can still consume to the partition's end. Zero if the
    /// group has caught up.
    unread: i64,
    behind: Duration,
    /// The partition's log start offset and end offset.
    start: i64,
    end: i64,
    /// The first offset of the partition's oldest open transaction.
    open_transaction: Option<i64>,
    /// The topic's delivery delay.
    delay: Duration,
}

#[cfg(test)]
mod tests {
    use protocol::Offset;

    use super::end_offsets::tests::sampled;
    use super::*;

    #[test]
    fn series_exist_only_for_current_groups() {
        let (ends, place, now) = sampled(&[100, 200, 300]);
        let group = |name: &str, committed| GroupLag {
            finished: BTreeMap::new(),
            group: name.into(),
            kind: coordinator::group::GroupKind::Classic,
            epoch: None,
            due_times: Vec::new(),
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
        unread.plan(now, all, &BTreeMap::new(), &BTreeMap::new(), |_, _| false);
        let page = |found| {
            let mut series = BoundedSeries::new(server::http::SeriesKind::Groups.budget(1 << 20));
            for group in measured(
                found,
                &ends,
                &EndOffsetsAtAssignment::default(),
                &unread,
                &BTreeMap::new(),
                (now, 0),
            ) {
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
                epoch: None,
                due_times: Vec::new(),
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
            for (position, _) in unread.plan(
                now,
                unread_positions(&found, &assigned),
                &at(start),
                &at(300),
                |_, _| false,
            ) {
                unread.record(now, &position, Some(first_record), None);
            }
            let (_, _, lag) =
                measured(&found, &ends, &assigned, &unread, &BTreeMap::new(), (now, 0))[0].places[0];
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
    fn the_age_is_the_timestamps_unless_the_samples_contradict_it() {
        let (ends, place, now) = sampled(&[100, 200, 300]);
        let age = |committed, seconds_ago: i64| {
            let found = [GroupLag {
                group: "g".into(),
                kind: coordinator::group::GroupKind::Classic,
                epoch: None,
                due_times: Vec::new(),
                state: "Empty",
                members: 0,
                offsets: vec![(Arc::clone(&place.0), PartitionIndex(0), Offset(committed))],
                finished: BTreeMap::new(),
                uncommitted: Vec::new(),
            }];
            let (mut unread, none) = (FirstUnconsumedOffsetCache::default(), BTreeMap::new());
            let latest = BTreeMap::from([(place.clone(), 300)]);
            for (position, from) in
                unread.plan(now, positions(&found[0]).collect(), &none, &latest, |_, _| true)
            {
                unread.record(now, &position, Some(from), Some(-1000 * seconds_ago));
            }
            let groups = measured(
                &found,
                &ends,
                &EndOffsetsAtAssignment::default(),
                &unread,
                &none,
                (now, 0),
            );
            groups[0].places[0].2.behind.as_secs()
        };
        assert_eq!(age(0, 3600), 3600, "older than every sample");
        assert_eq!(age(150, 12), 12);
        assert_eq!(age(150, 3600), 20, "a replayed event");
        assert_eq!(age(150, -3600), 10, "a timestamp in the future");
    }

    #[test]
    fn large_and_abandoned_groups_come_last() {
        let group = |name: &str, members, partitions| GroupLag {
            group: name.into(),
            kind: coordinator::group::GroupKind::Classic,
            epoch: None,
            due_times: Vec::new(),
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
