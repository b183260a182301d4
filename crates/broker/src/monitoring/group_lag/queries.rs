//! Answers requests about lag, from the history of a tracked group or from the positions of an idle one.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use coordinator::group::{GroupCounts, GroupId, GroupLag, GroupPositions};
use protocol::grpc::v1::{
    DescribeGroupLagResponse, DescribeGroupResponse, GroupLagSummary, LagDiagnosis, OffsetAnswer,
    OffsetQuery, TopicConsumerGroup, UnprocessedRecords,
};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::cause::{LagEvidence, diagnose};
use super::history::GroupHistory;
use super::monitor::{LagMonitor, MAX_SEARCHES};
use super::partitions::{KnownPartitions, Search, lookups};
use super::schedule::MeasurementSchedule;
use super::selection::RankedGroup;
use super::{ConsumerLag, positions, unprocessed};

/// How long each round of queries for idle groups waits for the partitions' leaders. The lag is an estimate without them.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of groups that a worker authorizes before it runs its other tasks.
const GROUPS_PER_STEP: usize = 256;

/// The lag of the groups that this broker coordinates. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct LagHistory {
    pub(super) monitor: Arc<Mutex<LagMonitor>>,
    pub(super) counts: Arc<parking_lot::Mutex<GroupCounts>>,
    pub(super) schedule: Arc<MeasurementSchedule>,
}

/// A diagnosis, as far as the measurements alone decide it.
#[derive(Clone, Debug)]
pub(crate) enum PartialDiagnosis {
    Complete(Option<LagDiagnosis>),
    NeedsMembers(LagEvidence),
}

/// What requests have computed since the last measurement, so that more consoles do not cause more work.
#[derive(Debug, Default)]
pub(super) struct CachedAnswers {
    furthest_behind: Option<Arc<[usize]>>,
    summaries: HashMap<GroupId, Option<(GroupLagSummary, PartialDiagnosis)>>,
    groups_by_topic: HashMap<String, Vec<TopicConsumerGroup>>,
}

/// A group without a history, whose lag a request measures.
struct IdleGroup {
    /// Its position in the request.
    index: usize,
    lag: GroupLag,
    unmoved_for: Option<Duration>,
    /// A copy of what the monitor knows about its partitions.
    partitions: KnownPartitions,
    searches: Vec<Search>,
    /// The position of each search among the request's queries.
    query_indexes: Vec<usize>,
}

impl LagMonitor {
    fn idle_group(&self, index: usize, id: &str) -> Option<IdleGroup> {
        let (group, (_, now_ms)) = (self.group(id)?, self.measured_at?);
        let lag = group.to_lag(now_ms);
        Some(IdleGroup {
            index,
            unmoved_for: group.unmoved_for(now_ms),
            partitions: self.partitions.copy_for(&lag),
            lag,
            searches: Vec::new(),
            query_indexes: Vec::new(),
        })
    }

    /// The indexes of all groups, by descending estimated lag in seconds.
    fn furthest_behind(&mut self) -> Arc<[usize]> {
        let order = self.answers.furthest_behind.get_or_insert_with(|| {
            let mut order: Vec<usize> = (0..self.groups.len()).collect();
            if let Some(at) = self.measured_at {
                order.sort_by_cached_key(|&index| {
                    Reverse(
                        self.partitions
                            .estimate_time_lag(&self.groups[index].positions, at),
                    )
                });
            }
            order.into()
        });
        Arc::clone(order)
    }

    fn cached_summary(&mut self, group: &RankedGroup) -> Option<(GroupLagSummary, PartialDiagnosis)> {
        let id = &group.positions.group;
        if let Some(known) = self.answers.summaries.get(id) {
            return known.clone();
        }
        let summary = self.summary(group);
        self.answers.summaries.insert(id.clone(), summary.clone());
        summary
    }

    fn diagnose(&self, history: &GroupHistory) -> PartialDiagnosis {
        match history.evidence(Arc::clone(&self.throttled)) {
            Some(evidence) if evidence.needs_members() => PartialDiagnosis::NeedsMembers(evidence),
            Some(evidence) => {
                PartialDiagnosis::Complete(diagnose(&evidence, &DescribeGroupResponse::default()))
            }
            None => PartialDiagnosis::Complete(None),
        }
    }

    fn summary(&self, group: &RankedGroup) -> Option<(GroupLagSummary, PartialDiagnosis)> {
        let (id, at) = (group.positions.group.as_str(), self.measured_at?);
        let history = match self.histories.get(id) {
            Some(history) => history,
            None => &GroupHistory::of_idle(
                self.partitions.measure(&group.to_lag(at.1), at),
                at,
                group.unmoved_for(at.1),
            ),
        };
        let summary = GroupLagSummary {
            unprocessed: self.unprocessed(id, history),
            ..history.summary(id)?
        };
        Some((summary, self.diagnose(history)))
    }

    fn describe(&self, id: &str, history: &GroupHistory) -> (DescribeGroupLagResponse, PartialDiagnosis) {
        let described = DescribeGroupLagResponse {
            unprocessed: self.unprocessed(id, history),
            ..history.describe(id)
        };
        (described, self.diagnose(history))
    }

    fn unprocessed(&self, id: &str, history: &GroupHistory) -> Vec<UnprocessedRecords> {
        let totals = unprocessed::totals(history.lags(), self.dead_letters.of(id)).into_iter();
        totals
            .map(|((reason, topic), records)| reason.explain(id, topic, records))
            .collect()
    }

    fn lag_in(&self, group: &RankedGroup, topic: &str) -> Option<TopicConsumerGroup> {
        let (id, at) = (group.positions.group.as_str(), self.measured_at?);
        let of_topic = |name: &str, lag: &ConsumerLag| (name == topic).then_some((lag.records, lag.behind));
        let lags: Vec<_> = match self.histories.get(id) {
            Some(history) => history
                .lags()
                .filter_map(|(name, lag)| of_topic(name, lag))
                .collect(),
            None => {
                group.positions.topics().find(|&name| name == topic)?;
                let places = self.partitions.measure(&group.to_lag(at.1), at).places;
                places
                    .iter()
                    .filter_map(|((name, _), _, lag)| of_topic(name, lag))
                    .collect()
            }
        };
        Some(TopicConsumerGroup {
            lag_seconds: lags.iter().map(|&(_, behind)| behind).max()?.as_secs_f64(),
            lag_records: lags.iter().map(|(records, _)| records.unsigned_abs()).sum(),
            partitions: lags.len() as u32,
            group_id: id.to_owned(),
        })
    }

    fn by_topic(&self) -> BTreeMap<Arc<str>, u64> {
        let mut totals = BTreeMap::<_, u64>::new();
        let mut add = |topic: &Arc<str>, records: u64| {
            if records > 0 {
                let total = totals.entry(Arc::clone(topic)).or_default();
                *total = total.saturating_add(records);
            }
        };
        for RankedGroup {
            positions,
            is_tracked,
            ..
        } in self.groups.iter()
        {
            if *is_tracked && let Some(history) = self.histories.get(positions.group.as_str()) {
                for (topic, lag) in history.lags() {
                    add(topic, lag.records.unsigned_abs());
                }
                continue;
            }
            for topic in positions.committed.topics() {
                let offsets = topic.offsets().map(|(index, offset)| (index, offset.0));
                add(topic.name(), self.partitions.total_records(topic.name(), offsets));
            }
            for start in &positions.share_offsets {
                let offset = (
                    start.partition.partition,
                    start.start_offset.0.saturating_add(start.finished),
                );
                add(
                    &start.topic,
                    self.partitions.total_records(&start.topic, [offset]),
                );
            }
        }
        totals
    }
}

impl LagHistory {
    /// Runs `work` on a blocking thread. Callers take turns, so all of them together use at most one thread.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut LagMonitor) -> T + Send + 'static,
    ) -> T {
        let mut monitor = Arc::clone(&self.monitor).lock_owned().await;
        match tokio::task::spawn_blocking(move || work(&mut monitor)).await {
            Ok(result) => result,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The runtime is shutting down, and drops this task next.
            Err(_) => std::future::pending().await,
        }
    }

    /// The numbers of groups, members and offsets at the last measurement.
    pub fn counts(&self) -> GroupCounts {
        *self.counts.lock()
    }

    /// Waits briefly for a new measurement.
    pub(crate) async fn refresh(&self) {
        self.schedule.refresh().await;
    }

    /// Notes that an operator has changed offsets, so that no description shows the lag from before.
    pub(crate) fn invalidate(&self) {
        self.schedule.invalidate();
    }

    /// The latest lag of the `visible` groups that have partitions. Of the idle ones, it has only the `max_idle` that are
    /// furthest behind.
    pub(crate) async fn summaries(
        &self,
        visible: impl Fn(&GroupPositions) -> bool,
        mut max_idle: usize,
    ) -> Vec<(GroupLagSummary, PartialDiagnosis)> {
        let (groups, order) = self
            .run(|monitor| (Arc::clone(&monitor.groups), monitor.furthest_behind()))
            .await;
        let mut chosen = Vec::new();
        for (step, &index) in order.iter().enumerate() {
            let group = &groups[index];
            if group.is_tracked || (max_idle > 0 && group.positions.offset_count() > 0) {
                if visible(&group.positions) {
                    max_idle -= usize::from(!group.is_tracked);
                    chosen.push(index);
                }
                if step % GROUPS_PER_STEP == GROUPS_PER_STEP - 1 {
                    tokio::task::yield_now().await;
                }
            }
        }
        self.run(move |monitor| {
            chosen
                .into_iter()
                .filter_map(|index| monitor.cached_summary(&groups[index]))
                .collect()
        })
        .await
    }

    /// The total lag of all groups in each topic that has any.
    pub(crate) async fn by_topic(&self) -> BTreeMap<Arc<str>, u64> {
        self.run(|monitor| monitor.by_topic()).await
    }

    /// The groups that have partitions of a topic, with their lag in it, ordered by id.
    pub(crate) async fn groups_of(&self, topic: String) -> Vec<TopicConsumerGroup> {
        let groups = self.run(move |monitor| {
            if let Some(known) = monitor.answers.groups_by_topic.get(&topic) {
                return known.clone();
            }
            let mut groups: Vec<_> = monitor
                .groups
                .iter()
                .filter_map(|group| monitor.lag_in(group, &topic))
                .collect();
            groups.sort_unstable_by(|one, other| one.group_id.cmp(&other.group_id));
            if !groups.is_empty() {
                monitor.answers.groups_by_topic.insert(topic, groups.clone());
            }
            groups
        });
        groups.await
    }

    /// The lag of each group, or `None` if it is newer than the last measurement. `find_offsets` runs the queries that idle
    /// groups need, each of them once.
    pub(crate) async fn describe<R: Future<Output = Vec<OffsetAnswer>>>(
        &self,
        groups: Vec<String>,
        find_offsets: impl Fn(Vec<OffsetQuery>) -> R,
    ) -> Vec<Option<(DescribeGroupLagResponse, PartialDiagnosis)>> {
        self.schedule.until_valid().await;
        let planned = self.run(move |monitor| {
            let tracked = |id: &String| Some(monitor.describe(id, monitor.histories.get(id)?));
            let described: Vec<_> = groups.iter().map(tracked).collect();
            let untracked = groups
                .iter()
                .enumerate()
                .filter(|&(index, _)| described[index].is_none());
            let idle: Vec<_> = untracked
                .filter_map(|(index, id)| monitor.idle_group(index, id))
                .collect();
            (described, idle, monitor.measured_at)
        });
        let (mut described, mut idle, measured_at) = planned.await;
        let Some((then, then_ms)) = measured_at.filter(|_| !idle.is_empty()) else {
            return described;
        };
        let find = |queries| timeout(SEARCH_TIMEOUT, find_offsets(queries));
        let places = idle
            .iter()
            .flat_map(|group| positions(&group.lag).map(|(place, _)| place));
        let places = Vec::from_iter(places.collect::<BTreeSet<_>>());
        let [starts, ends, stable] = lookups(&places);
        let results = <[_; 3]>::from(tokio::join!(find(starts), find(ends), find(stable)));
        let results = results.map(Result::unwrap_or_default);
        let at = (Instant::now(), then_ms + then.elapsed().as_millis() as i64);
        let planned = self.run(move |_| {
            let (mut queries, mut indexes) = (Vec::new(), HashMap::new());
            for group in &mut idle {
                for (place, _) in positions(&group.lag) {
                    let index = places.binary_search(&place).ok();
                    let found = results.each_ref().map(|results| results.get(index?)?.offset);
                    group.partitions.sample(at.0, &place, found);
                }
                group.searches = group.partitions.plan(at.0, [&group.lag], MAX_SEARCHES);
                for search in &group.searches {
                    group
                        .query_indexes
                        .push(*indexes.entry(search.query()).or_insert_with_key(|query| {
                            queries.push(query.clone());
                            queries.len() - 1
                        }));
                }
            }
            (idle, queries)
        });
        let (idle, queries) = planned.await;
        let mut found = Vec::with_capacity(queries.len());
        for some in queries.chunks(MAX_SEARCHES) {
            let Ok(answers) = find(some.to_vec()).await else {
                break;
            };
            found.extend(answers);
        }
        let described = self.run(move |monitor| {
            for mut group in idle {
                let answer = |&index: &usize| found.get(index).cloned();
                let answers: Vec<_> = group.query_indexes.iter().map_while(answer).collect();
                group.partitions.record(at.0, &group.searches, &answers);
                let history =
                    GroupHistory::of_idle(group.partitions.measure(&group.lag, at), at, group.unmoved_for);
                described[group.index] = Some(monitor.describe(group.lag.group.as_str(), &history));
            }
            described
        });
        described.await
    }
}
