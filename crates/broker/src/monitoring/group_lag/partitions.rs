//! What is known about the partitions that groups read. The lag at any position follows from it without a request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coordinator::group::record_loss::{self, LogStart, LogStartOffsets};
use coordinator::group::{GroupLag, GroupPositions};
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::{EarliestOffset, LatestOffset, OffsetAnswer, OffsetQuery};
use protocol::{Offset, PartitionIndex, TopicId, TopicPartition};
use tokio::time::Instant;

use super::assigned::EndOffsetsAtAssignment;
use super::end_offsets::EndOffsetSamples;
use super::history::GroupLagMeasurement;
use super::intended_waits::subtract_intended_waits;
use super::membership::Membership;
use super::unread::{FirstUnreadRecords, SearchPriority};
use super::{ConsumerLag, IDLE_INTERVAL, INTERVAL, MeasurementTime, TopicNameAndPartition, positions};

#[derive(Clone, Copy, Debug)]
pub(super) struct TopicMetadata {
    pub(super) id: TopicId,
    pub(super) partitions: usize,
    /// The delivery delay.
    pub(super) delay: Duration,
}

#[derive(Debug, Default)]
pub(super) struct KnownPartitions {
    topics: BTreeMap<Arc<str>, KnownTopic>,
    assigned: EndOffsetsAtAssignment,
}

#[derive(Debug)]
struct KnownTopic {
    metadata: TopicMetadata,
    /// By partition index.
    partitions: Vec<Option<Box<KnownPartition>>>,
}

/// A partition whose leader does not respond keeps its samples, so its lag in seconds keeps growing.
#[derive(Debug, Default)]
struct KnownPartition {
    start: Option<i64>,
    last_stable: Option<i64>,
    ends: EndOffsetSamples,
    /// When the last lookup succeeded, or `None` if it failed.
    responded_at: Option<Instant>,
    unread: FirstUnreadRecords,
    readers: Readers,
}

/// The groups that have a position in a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Readers {
    #[default]
    None,
    Idle,
    Tracked,
}

/// A search for the first consumable record after a position.
#[derive(Debug)]
pub(super) struct Search {
    /// The number counts the group's positions with lag, so that every group soon has one exact age.
    priority: (SearchPriority, usize),
    place: TopicNameAndPartition,
    position: i64,
    from: i64,
}

impl Search {
    pub(super) fn query(&self) -> OffsetQuery {
        OffsetQuery {
            first_record_from: Some(self.from),
            ..query(&self.place, At::Earliest(EarliestOffset {}), false)
        }
    }
}

/// The queries for the partitions' log start offsets, end offsets and last stable offsets.
pub(crate) fn lookups(places: &[TopicNameAndPartition]) -> [Vec<OffsetQuery>; 3] {
    let (earliest, latest) = (At::Earliest(EarliestOffset {}), At::Latest(LatestOffset {}));
    [(earliest, false), (latest, false), (latest, true)].map(|(at, read_committed)| {
        places
            .iter()
            .map(|place| query(place, at, read_committed))
            .collect()
    })
}

fn query((topic, partition): &TopicNameAndPartition, at: At, read_committed: bool) -> OffsetQuery {
    OffsetQuery {
        topic: topic.to_string(),
        partition: *partition,
        at: Some(at),
        read_committed,
        ..OffsetQuery::default()
    }
}

impl KnownTopic {
    fn new(metadata: TopicMetadata) -> Self {
        Self {
            metadata,
            partitions: Vec::new(),
        }
    }

    fn get(&self, index: i32) -> Option<&KnownPartition> {
        self.partitions.get(index as usize)?.as_deref()
    }

    /// Returns `None` if the topic has no such partition.
    fn get_or_add(&mut self, index: i32) -> Option<&mut KnownPartition> {
        if self.partitions.len() < self.metadata.partitions {
            self.partitions.resize_with(self.metadata.partitions, || None);
        }
        Some(
            self.partitions
                .get_mut(index as usize)?
                .get_or_insert_default()
                .as_mut(),
        )
    }
}

impl KnownPartition {
    /// Raises an offset to the log start offset.
    fn retained(&self, offset: i64) -> i64 {
        offset.max(self.start.unwrap_or(0))
    }

    fn records_from(&self, offset: i64) -> Option<i64> {
        Some(self.ends.latest()?.saturating_sub(offset).max(0))
    }

    fn lag(
        &self,
        committed: Option<i64>,
        unread_from: i64,
        (now, now_ms): MeasurementTime,
    ) -> Option<ConsumerLag> {
        let (first_unread, timestamp_ms) = self.unread.get(self.retained(unread_from));
        let mut lag = self.ends.lag(first_unread, now)?;
        if let Some((least, greatest)) = self.ends.age_bounds(first_unread, now) {
            let timestamp_ms = match timestamp_ms {
                // The samples say little about a record that is older than all of them.
                None if greatest == Duration::MAX => self.unread.later_timestamp_ms(first_unread),
                own => own,
            };
            if let Some(timestamp_ms) = timestamp_ms {
                let age = Duration::from_millis(now_ms.saturating_sub(timestamp_ms).max(0) as u64);
                lag.behind = age.clamp(least, greatest);
            }
        }
        Some(ConsumerLag {
            records: self.records_from(committed.or(self.start)?)?,
            start: self.start.unwrap_or(0),
            is_offline: self.responded_at.is_none(),
            open_transaction: self.last_stable.filter(|&stable| stable < lag.end),
            ..lag
        })
    }
}

impl KnownPartitions {
    fn get(&self, (topic, index): &TopicNameAndPartition) -> Option<&KnownPartition> {
        self.topics.get(topic)?.get(*index)
    }

    fn get_mut(&mut self, (topic, index): &TopicNameAndPartition) -> Option<&mut KnownPartition> {
        self.topics
            .get_mut(topic)?
            .partitions
            .get_mut(*index as usize)?
            .as_deref_mut()
    }

    /// Keeps exactly the existing partitions in which these groups have positions. Returns those that need a lookup.
    pub(super) fn follow<'a>(
        &mut self,
        now: Instant,
        tracked: &[GroupLag],
        idle: impl Iterator<Item = &'a GroupPositions>,
        metadata_of: impl Fn(&str) -> Option<TopicMetadata>,
    ) -> Vec<TopicNameAndPartition> {
        let mut before = std::mem::take(&mut self.topics);
        let mut mark = |name: &Arc<str>, indexes: &mut dyn Iterator<Item = i32>, readers: Readers| {
            if !self.topics.contains_key(name)
                && let Some(metadata) = metadata_of(name)
            {
                let known = before
                    .remove(name)
                    .filter(|known| known.metadata.id == metadata.id);
                let partitions = known.map_or_default(|known| known.partitions);
                self.topics
                    .insert(Arc::clone(name), KnownTopic { metadata, partitions });
            }
            let Some(topic) = self.topics.get_mut(name) else {
                return;
            };
            for index in indexes {
                if let Some(partition) = topic.get_or_add(index) {
                    partition.readers = partition.readers.max(readers);
                }
            }
        };
        for ((topic, index), _) in tracked.iter().flat_map(positions) {
            mark(&topic, &mut [index].into_iter(), Readers::Tracked);
        }
        for group in idle {
            for topic in group.committed.topics() {
                mark(
                    topic.name(),
                    &mut topic.offsets().map(|(index, _)| index.0),
                    Readers::Idle,
                );
            }
            for start in &group.share_offsets {
                mark(
                    &start.topic,
                    &mut [start.partition.partition.0].into_iter(),
                    Readers::Idle,
                );
            }
        }
        let mut due = Vec::new();
        for (name, topic) in &mut self.topics {
            for (index, slot) in (0..).zip(&mut topic.partitions) {
                let Some(partition) = slot else { continue };
                match std::mem::take(&mut partition.readers) {
                    Readers::None => *slot = None,
                    Readers::Idle if partition.responded_at.is_some_and(|at| now - at < IDLE_INTERVAL) => {}
                    Readers::Idle | Readers::Tracked => due.push((Arc::clone(name), index)),
                }
            }
        }
        due
    }

    /// Records the results of [`lookups`].
    pub(super) fn sample_all(
        &mut self,
        now: Instant,
        places: &[TopicNameAndPartition],
        results: &[Vec<OffsetAnswer>; 3],
    ) {
        for (index, place) in places.iter().enumerate() {
            self.sample(
                now,
                place,
                results.each_ref().map(|results| results.get(index)?.offset),
            );
        }
    }

    /// Records the result of a lookup.
    pub(super) fn sample(
        &mut self,
        now: Instant,
        place: &TopicNameAndPartition,
        [start, end, last_stable]: [Option<i64>; 3],
    ) {
        let Some(known) = self.get_mut(place) else { return };
        if let Some(end) = end {
            // An end that moves back means a new or truncated log.
            if Some(end) < known.ends.latest() {
                *known = KnownPartition::default();
            }
            known.ends.take(now, end);
        }
        if let Some(start) = start {
            known.unread.confirm_gaps(start);
        }
        known.responded_at = end.map(|_| now);
        (known.start, known.last_stable) = (start.or(known.start), last_stable);
    }

    /// Notes where the groups start in the partitions for which they have no commit.
    pub(super) fn follow_assignments(&mut self, groups: &[GroupLag]) {
        // A `read_committed` consumer that starts at the end starts at the last stable offset.
        self.assigned.update(groups, |(topic, index)| {
            self.topics.get(topic)?.get(*index)?.last_stable
        });
    }

    /// Notes the groups' positions, and returns at most `limit` of the searches that they need.
    pub(super) fn plan(
        &mut self,
        now: Instant,
        groups: impl IntoIterator<Item = impl std::borrow::Borrow<GroupLag>>,
        limit: usize,
    ) -> Vec<Search> {
        let mut due: Vec<Search> = Vec::new();
        let keep_first = |due: &mut Vec<Search>| {
            due.sort_by_key(|search| search.priority);
            due.truncate(limit);
        };
        for group in groups {
            let group: &GroupLag = group.borrow();
            let mut lagging = 0;
            for position in positions(group) {
                let (offset, place) = (self.assigned.unread_from(group, &position), position.0);
                let Some((offset, known)) = offset.zip(self.get_mut(&place)) else {
                    continue;
                };
                let (position, end) = (
                    known.retained(offset),
                    known.responded_at.and_then(|_| known.ends.latest()),
                );
                if offset < position {
                    known.unread.keep(offset);
                }
                lagging += usize::from(Some(position) < end);
                let ends = &known.ends;
                let needs_timestamp = || {
                    ends.age_bounds(position, now)
                        .is_some_and(|(least, greatest)| greatest > least + INTERVAL * 2)
                };
                if let Some(priority) = known.unread.plan(now, position, end, needs_timestamp) {
                    let (from, _) = known.unread.get(position);
                    due.push(Search {
                        priority: (priority, lagging),
                        place,
                        position,
                        from,
                    });
                }
            }
            if due.len() > limit * 4 {
                keep_first(&mut due);
            }
        }
        keep_first(&mut due);
        due
    }

    /// Forgets the positions that were not planned since the last call.
    pub(super) fn forget_unused_positions(&mut self) {
        for topic in self.topics.values_mut() {
            for partition in topic.partitions.iter_mut().flatten() {
                partition.unread.forget_unused();
            }
        }
    }

    pub(super) fn record(&mut self, now: Instant, searches: &[Search], results: &[OffsetAnswer]) {
        for (search, result) in searches.iter().zip(results) {
            if let Some(known) = self.get_mut(&search.place)
                && let Some(end) = known.ends.latest()
            {
                let found = result.offset.map(|offset| (offset, result.timestamp_ms));
                known
                    .unread
                    .record(now, search.position, found, known.last_stable, end);
            }
        }
    }

    /// A copy of what concerns one group without members. Searches for a request use it, so that they leave nothing behind.
    pub(super) fn copy_for(&self, group: &GroupLag) -> Self {
        let mut copy = Self::default();
        for (name, index, offset) in &group.offsets {
            let Some(topic) = self.topics.get(name) else {
                continue;
            };
            let copied = copy
                .topics
                .entry(Arc::clone(name))
                .or_insert_with(|| KnownTopic::new(topic.metadata));
            if let Some((known, copied)) = topic.get(index.0).zip(copied.get_or_add(index.0)) {
                *copied = KnownPartition {
                    ends: known.ends.clone(),
                    unread: known.unread.only([offset.0, known.retained(offset.0)]),
                    ..*known
                };
            }
        }
        copy
    }

    pub(super) fn log_starts(&self) -> LogStartOffsets {
        let starts = self.topics.values().flat_map(|topic| {
            (0..).zip(&topic.partitions).filter_map(|(index, known)| {
                let known = known.as_ref()?;
                let start = known.start.filter(|&start| start > 0)?;
                Some((
                    TopicPartition::new(topic.metadata.id, PartitionIndex(index)),
                    LogStart {
                        offset: Offset(start),
                        gaps: known.unread.gaps_below(start),
                    },
                ))
            })
        });
        starts.collect()
    }

    /// The number of offsets from `offset` to the partition's end, if that is known.
    pub(super) fn records_from(&self, place: &TopicNameAndPartition, offset: i64) -> Option<i64> {
        self.get(place)?.records_from(offset)
    }

    /// The sum of [`Self::records_from`] for several partitions of a topic.
    pub(super) fn total_records(
        &self,
        topic: &str,
        offsets: impl IntoIterator<Item = (PartitionIndex, i64)>,
    ) -> u64 {
        let Some(topic) = self.topics.get(topic) else {
            return 0;
        };
        let lags = offsets
            .into_iter()
            .filter_map(|(index, offset)| topic.get(index.0)?.records_from(offset));
        lags.map(i64::unsigned_abs).fold(0, u64::saturating_add)
    }

    /// Estimates a group's lag in seconds from the partition of each topic in which it has the most unread offsets.
    pub(super) fn estimate_time_lag(&self, group: &GroupPositions, at: MeasurementTime) -> Option<Duration> {
        let committed = group.committed.topics().filter_map(|topic| {
            let known = self.topics.get(topic.name())?;
            topic
                .offsets()
                .filter_map(|(index, offset)| Some((known.get(index.0)?, offset.0)))
                .max_by_key(|(partition, offset)| partition.records_from(partition.retained(*offset)))
        });
        let shared = group.share_offsets.iter().filter_map(|start| {
            let partition = self.topics.get(&start.topic)?.get(start.partition.partition.0)?;
            Some((partition, start.start_offset.0))
        });
        committed
            .chain(shared)
            .filter_map(|(partition, offset)| Some(partition.lag(Some(offset), offset, at)?.behind))
            .max()
    }

    /// The group's lag in the partitions whose offsets are known.
    pub(super) fn measure(&self, group: &GroupLag, at: MeasurementTime) -> GroupLagMeasurement {
        let mut places = Vec::with_capacity(group.offsets.len());
        places.extend(positions(group).enumerate().filter_map(|(index, position)| {
            let unread_from = self.assigned.unread_from(group, &position)?;
            let (place, committed) = position;
            let known = self.get(&place)?;
            let mut lag = known.lag(committed, unread_from, at)?;
            let key = (Arc::clone(&place.0), PartitionIndex(place.1));
            let finished = group.finished.get(&key).copied().unwrap_or(0);
            lag.records = (lag.records - finished).max(0);
            let expired = committed.map_or(0, |offset| {
                let first = offset.saturating_add(finished).max(known.unread.gap_end(offset));
                record_loss::expired_from(first, lag.start)
            });
            if let Some(loss) = record_loss::add(group.losses.get(&key).copied(), expired, 0, at.1) {
                (lag.expired, lag.given_up) = (loss.expired.unsigned_abs(), loss.given_up.unsigned_abs());
            }
            lag.awaits_retry = group.due_times.get(index).is_some_and(|due| due.len() > 1);
            lag.left_over = group.left_over.as_ref().map(|topics| topics.contains(&place.0));
            Some((place, committed, lag))
        }));
        let mut measured = GroupLagMeasurement {
            group: group.group.as_str().to_owned(),
            membership: Membership {
                members: group.members,
                epoch: group.epoch,
                is_rebalancing: matches!(group.state, "PreparingRebalance" | "CompletingRebalance"),
            },
            places,
        };
        subtract_intended_waits(std::slice::from_mut(&mut measured), |name| {
            self.topics
                .get(name)
                .map_or(Duration::ZERO, |topic| topic.metadata.delay)
        });
        measured
    }
}
