//! Measures the lag of this broker's groups every few seconds, for `/metrics`, the console and `ottla top`.
//!
//! Lag in records is the distance from the committed offset to the partition's end, as in Kafka's tools. An assigned
//! partition without a commit counts from its first offset. Lag in seconds is the age of the first record that the group
//! can still read, see `end_offsets`. Without a commit, only records appended since the assignment count
//! for it. A share group counts from its start offset, without the finished records above it.
//!
//! The runtime's workers only take snapshots and look up offsets. Everything else runs on one blocking thread at a time.
//! `selection` limits the number of groups that have a history.

mod assigned;
mod cause;
mod dead_letters;
mod end_offsets;
mod history;
mod intended_waits;
mod kafka_exporter;
mod membership;
mod monitor;
mod partitions;
mod queries;
mod schedule;
mod selection;
#[cfg(test)]
mod tests;
mod unprocessed;
mod unread;
mod usual_wait;
#[cfg(test)]
mod verdict_tests;

use std::sync::Arc;
use std::time::Duration;

use coordinator::group::record_loss::LogStartOffsets;
use coordinator::group::{AuthorizedTopicsFilter, GroupLag, GroupRequest, GroupShard, RequestingClientInfo};
use kafka_protocol::protocol::StrBytes;
use metadata::configs::delivery_delay;
use protocol::grpc::v1::{ConnectedClient, OffsetAnswer, OffsetQuery};
use server::http::{RemovableMetricSeries, SeriesBudget};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::config::BrokerConfig;
use crate::control_plane::clock::ClusterClock;
use crate::control_plane::session::MetadataImageStore;
use crate::coordinators::GroupCoordinator;
pub(crate) use cause::diagnose;
use partitions::TopicMetadata;
pub(crate) use partitions::lookups;
pub use queries::LagHistory;
pub(crate) use queries::PartialDiagnosis;
pub(crate) use usual_wait::MIN_ALLOWED_WAIT;

/// The interval between consumer lag measurements.
const INTERVAL: Duration = Duration::from_secs(10);
/// The interval for a partition in which only idle groups have offsets, and for a broker whose many groups have all stopped.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// A topic name and a partition index.
type TopicNameAndPartition = (Arc<str>, i32);
/// A partition and the offset committed for it, if any.
type CommittedPosition = (TopicNameAndPartition, Option<i64>);
/// A moment on the monotonic clock, and in milliseconds since 1970.
type MeasurementTime = (Instant, i64);

/// The broker components that a lag measurement uses.
#[expect(missing_debug_implementations, reason = "it holds a closure")]
pub struct LagMeasurementDependencies<'a, F, T, D> {
    pub config: &'a Arc<BrokerConfig>,
    pub groups: &'a GroupCoordinator,
    pub clock: &'a ClusterClock,
    pub images: &'a MetadataImageStore,
    pub history: &'a LagHistory,
    /// Looks up offsets at the partitions' leaders, and returns one result per query.
    pub find_offsets: F,
    /// Lists the clients whose fetches any broker throttles.
    pub throttled_consumers: T,
    /// Counts the records of dead-letter topics that await a redrive.
    pub count_dead_letters: D,
}

/// Periodically measures consumer lag until `stop` is cancelled, and publishes each result to the metric series
/// `shown`. `with_kafka_names` adds kafka_exporter's series.
pub async fn measure<F, R, T, C, D, W>(
    sources: LagMeasurementDependencies<'_, F, T, D>,
    shown: RemovableMetricSeries,
    budget: SeriesBudget,
    with_kafka_names: bool,
    stop: CancellationToken,
) where
    F: Fn(Vec<OffsetQuery>) -> R,
    R: Future<Output = Vec<OffsetAnswer>>,
    T: Fn() -> C,
    C: Future<Output = Vec<ConnectedClient>>,
    D: Fn(Vec<Arc<str>>) -> W,
    W: Future<Output = Vec<(Arc<str>, u64)>>,
{
    let (history, find) = (sources.history, &sources.find_offsets);
    let mut interval = INTERVAL;
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            () = history.schedule.due(interval) => {}
        }
        let began = (Instant::now(), sources.clock.stamp_ms());
        let shards = sources.groups.inspect_all(GroupShard::positions).await;
        let image = sources.images.current();
        let topics = move |name: &str| {
            image.topic(name).map(|topic| TopicMetadata {
                id: topic.id,
                partitions: topic.partitions.len(),
                delay: delivery_delay(&image, &topic.name),
            })
        };
        let (mut round, [starts, ends, stable]) = history
            .run(move |monitor| monitor.begin(began, shards, budget, topics))
            .await;
        *history.counts.lock() = round.counts;
        let (starts, ends, stable, throttled) = tokio::join!(
            find(starts),
            find(ends),
            find(stable),
            (sources.throttled_consumers)()
        );
        round.at = (Instant::now(), sources.clock.stamp_ms());
        let planned =
            history.run(move |monitor| (monitor.plan_searches(&mut round, [starts, ends, stable]), round));
        let (searches, round) = planned.await;
        let (config, image) = (Arc::clone(sources.config), sources.images.current());
        let prepared = history.run(move |monitor| {
            let topics = monitor.dead_letters.follow(&round.groups, &config, &image);
            (topics, monitor.partitions.log_starts(), round)
        });
        let (dead_letter_topics, log_starts, round) = prepared.await;
        let (found, dead_letters, ()) = tokio::join!(
            find(searches),
            (sources.count_dead_letters)(dead_letter_topics),
            note_log_starts(sources.groups, log_starts)
        );
        let shown = shown.clone();
        let finished = history.run(move |monitor| {
            monitor.throttled = throttled.into();
            monitor.dead_letters.record(dead_letters);
            // Replaces every series, so those of groups that are gone disappear.
            shown.show(monitor.finish(round, &found, budget, with_kafka_names));
            selection::interval(&monitor.groups)
        });
        interval = finished.await;
        history.schedule.finished(began.0);
    }
}

async fn note_log_starts(groups: &GroupCoordinator, starts: LogStartOffsets) {
    let caller = RequestingClientInfo {
        client_id: StrBytes::default(),
        client_host: StrBytes::default(),
        api_version: 0,
        topics: AuthorizedTopicsFilter::All,
    };
    groups
        .call_all(&caller, &GroupRequest::NoteLogStarts(Arc::new(starts)))
        .await;
}

/// The group's committed offset, if any, in each partition that it has committed for or is assigned.
fn positions(group: &GroupLag) -> impl Iterator<Item = CommittedPosition> + '_ {
    let committed = group.offsets.iter();
    let committed =
        committed.map(|(topic, index, offset)| ((Arc::clone(topic), index.get()), Some(offset.get())));
    let uncommitted = group.uncommitted.iter();
    committed.chain(uncommitted.map(|(topic, index)| ((Arc::clone(topic), index.get()), None)))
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
    /// Whether a share group's first unfinished records wait for a retry.
    awaits_retry: bool,
    /// Whether the last lookup at the leader failed.
    is_offline: bool,
    /// Whether the members no longer subscribe to the topic. `None` while their subscriptions are unknown.
    left_over: Option<bool>,
    /// The records that were deleted before the group committed them.
    expired: u64,
    /// The records that a share group has given up without a dead letter.
    given_up: u64,
}
