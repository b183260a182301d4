//! The steps of a lag measurement between its requests to the partitions' leaders. They do no I/O.

use std::cell::OnceCell;
use std::collections::{HashMap, HashSet};
use std::fmt::Write;
use std::sync::Arc;

use coordinator::group::{GROUP_STATES, GroupCounts, GroupId, GroupKind, GroupLag, GroupPositions};
use protocol::grpc::v1::{ConnectedClient, OffsetAnswer, OffsetQuery};
use server::http::{BoundedSeries, MetricFamily, RenderedSeries, SeriesBudget, label_value};

use super::dead_letters::DeadLetters;
use super::history::{GroupHistories, GroupLagMeasurement};
use super::partitions::{KnownPartitions, Search, TopicMetadata, lookups};
use super::queries::CachedAnswers;
use super::selection::{GroupSelection, RankedGroup};
use super::{MeasurementTime, TopicNameAndPartition, kafka_exporter, unprocessed};
use crate::metric_names;

/// The most searches for first unread records, for the tracked groups in one measurement, or for one request.
pub(super) const MAX_SEARCHES: usize = 1000;
/// The most searches in one measurement for the idle groups that have series.
const MAX_IDLE_SEARCHES: usize = 250;

#[derive(Debug, Default)]
pub(super) struct LagMonitor {
    selection: GroupSelection,
    pub(super) partitions: KnownPartitions,
    pub(super) histories: GroupHistories,
    pub(super) dead_letters: DeadLetters,
    /// The groups of the last measurement, the most important first.
    pub(super) groups: Arc<Vec<RankedGroup>>,
    /// The index of each group in `groups`, once a request has needed it.
    indexes: OnceCell<HashMap<GroupId, usize>>,
    pub(super) answers: CachedAnswers,
    /// How many of `groups` had room on `/metrics`.
    shown: usize,
    /// When `partitions` was last updated.
    pub(super) measured_at: Option<MeasurementTime>,
    /// The clients whose fetches were throttled at the last measurement.
    pub(super) throttled: Arc<[ConnectedClient]>,
}

/// A measurement in progress.
#[derive(Debug)]
pub(super) struct Measurement {
    pub(super) at: MeasurementTime,
    pub(super) counts: GroupCounts,
    pub(super) groups: Vec<RankedGroup>,
    tracked: Vec<GroupLag>,
    places: Vec<TopicNameAndPartition>,
    searches: Vec<Search>,
}

impl LagMonitor {
    /// Begins a measurement. Returns the queries for the log start offsets, the end offsets and the last stable offsets.
    pub(super) fn begin(
        &mut self,
        at: MeasurementTime,
        shards: Vec<Vec<GroupPositions>>,
        budget: SeriesBudget,
        topics: impl Fn(&str) -> Option<TopicMetadata>,
    ) -> (Measurement, [Vec<OffsetQuery>; 3]) {
        let groups = self.selection.rank(at.1, shards, budget.max_bytes());
        let tracked = groups.iter().filter(|group| group.is_tracked);
        let tracked: Vec<_> = tracked.map(|group| group.to_lag(at.1)).collect();
        let idle = groups.iter().filter(|group| !group.is_tracked);
        let places = self
            .partitions
            .follow(at.0, &tracked, idle.map(|group| &group.positions), topics);
        let queries = lookups(&places);
        let round = Measurement {
            at,
            counts: report_counts(&groups),
            groups,
            tracked,
            places,
            searches: Vec::new(),
        };
        (round, queries)
    }

    /// Takes the results of the queries of [`Self::begin`], and returns the searches for first unread records.
    pub(super) fn plan_searches(
        &mut self,
        round: &mut Measurement,
        results: [Vec<OffsetAnswer>; 3],
    ) -> Vec<OffsetQuery> {
        let (now, now_ms) = round.at;
        self.partitions.sample_all(now, &round.places, &results);
        self.measured_at = Some(round.at);
        self.partitions.follow_assignments(&round.tracked);
        round.searches = self.partitions.plan(now, &round.tracked, MAX_SEARCHES);
        // The previous measurement shows which groups have series. One that has just become idle keeps its results.
        let tracked: HashSet<_> = round.tracked.iter().map(|group| &group.group).collect();
        let idle = self.groups[..self.shown]
            .iter()
            .filter(|group| !tracked.contains(&group.positions.group));
        let idle = idle.map(|group| group.to_lag(now_ms));
        round
            .searches
            .extend(self.partitions.plan(now, idle, MAX_IDLE_SEARCHES));
        self.partitions.forget_unused_positions();
        round.searches.iter().map(Search::query).collect()
    }

    /// Takes the results of the searches, updates the histories and returns the series.
    pub(super) fn finish(
        &mut self,
        round: Measurement,
        found: &[OffsetAnswer],
        budget: SeriesBudget,
        with_kafka_names: bool,
    ) -> RenderedSeries {
        let (now, now_ms) = round.at;
        self.partitions.record(now, &round.searches, found);
        let measured = round
            .tracked
            .into_iter()
            .map(|group| self.partitions.measure(&group, round.at));
        self.histories.take(now, now_ms, measured);
        (self.groups, self.indexes, self.shown) = (Arc::new(round.groups), OnceCell::new(), 0);
        self.answers = CachedAnswers::default();
        let mut series = BoundedSeries::new(budget);
        for group in self.groups.iter() {
            if series.is_full() {
                series.omit(series_count(&group.positions, with_kafka_names));
                continue;
            }
            self.shown += 1;
            let group = group.to_lag(now_ms);
            let measured = self.partitions.measure(&group, round.at);
            self.render_unprocessed(&mut series, &measured);
            render(&mut series, &measured);
            if with_kafka_names {
                kafka_exporter::render(&mut series, &group, |place, offset| {
                    self.partitions.records_from(place, offset)
                });
            }
        }
        series.finish()
    }

    fn render_unprocessed(&self, series: &mut BoundedSeries, group: &GroupLagMeasurement) {
        let family = MetricFamily::gauge(
            metric_names::GROUP_UNPROCESSED,
            metric_names::GROUP_UNPROCESSED_HELP,
        );
        let dead_letters = self.dead_letters.of(&group.group);
        // Only a history leaves out the topics that the group no longer reads.
        let totals = match self.histories.get(&group.group) {
            Some(history) => unprocessed::totals(history.lags(), dead_letters),
            None => unprocessed::totals(
                group.places.iter().map(|((topic, _), _, lag)| (topic, lag)),
                dead_letters,
            ),
        };
        for ((reason, topic), records) in totals {
            let (name, topic, reason) = (label_value(&group.group), label_value(topic), reason.name());
            let labels = format!(r#"{{group="{name}",topic="{topic}",reason="{reason}"}}"#);
            series.add(family, &labels, records);
        }
    }

    /// Finds a group of the last measurement.
    pub(super) fn group(&self, id: &str) -> Option<&RankedGroup> {
        let indexes = self.indexes.get_or_init(|| {
            self.groups
                .iter()
                .map(|group| group.positions.group.clone())
                .zip(0..)
                .collect()
        });
        Some(&self.groups[*indexes.get(id)?])
    }
}

fn report_counts(groups: &[RankedGroup]) -> GroupCounts {
    let (mut counts, mut states) = (GroupCounts::default(), GROUP_STATES.map(|state| (state, 0_u32)));
    for RankedGroup { positions, .. } in groups {
        counts.groups += 1;
        counts.members += positions.members;
        counts.offsets += positions.offset_count();
        if let Some((_, count)) = states.iter_mut().find(|(state, _)| *state == positions.state) {
            *count += 1;
        }
    }
    metrics::gauge!(metric_names::GROUP_MEMBERS).set(counts.members as f64);
    metrics::gauge!(metric_names::GROUP_OFFSETS).set(counts.offsets as f64);
    // Reports every state, so that a state without groups shows zero.
    for (state, count) in states {
        metrics::gauge!(metric_names::GROUPS, "state" => state).set(count);
    }
    counts
}

/// The number of series that a group has if all its partitions can be measured.
fn series_count(group: &GroupPositions, with_kafka_names: bool) -> usize {
    let own = 2 * group.offset_count().max(group.assigned_count());
    if with_kafka_names && group.kind != GroupKind::Share {
        2 * own + 2 * group.topics().count() + 1
    } else {
        own
    }
}

/// Adds the series of one group's lag.
fn render(series: &mut BoundedSeries, group: &GroupLagMeasurement) {
    let records = MetricFamily::gauge(metric_names::GROUP_LAG, metric_names::GROUP_LAG_HELP);
    let seconds = MetricFamily::gauge(
        metric_names::GROUP_LAG_SECONDS,
        metric_names::GROUP_LAG_SECONDS_HELP,
    );
    let (name, mut labels) = (label_value(&group.group), String::new());
    for ((topic, partition), _, lag) in &group.places {
        let topic = label_value(topic);
        labels.clear();
        // Writing to a string does not fail.
        let _ = write!(
            labels,
            r#"{{group="{name}",topic="{topic}",partition="{partition}"}}"#
        );
        series.add(records, &labels, lag.records);
        series.add(seconds, &labels, lag.behind.as_secs_f64());
    }
}
