//! Copies partitions from one source broker: fetches from each log end, and appends the batches unchanged.
//!
//! A fetcher holds one response at a time, whatever the number of its partitions. It runs at most two appends ahead of
//! a partition's high watermark, so that it does not push followers out of the ISR.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use metadata::configs::TopicSettings;
use metadata::mirrors::WriteAccess;
use mirror::client::{BrokerError, FetchLimits, FetchPosition, FetchedRecords, KafkaClient};
use mirror::link::copy::{CopyFailure, has_compaction_gap};
use protocol::{BrokerId, ErrorCode, LeaderEpoch};
use replication::{
    FetchIsolation, MirrorAppendError, MirrorCommit, MirrorPosition, Partition, merge_hand_offs,
};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::link::{CopiedPartition, RunningLink};
use super::{MirrorManager, divergence};
use crate::control_plane::clock::wall_ms;

/// The bytes that all fetchers of a link request together, and the bounds for one of them.
const LINK_FETCH_BYTES: usize = 64 << 20;
const FETCH_BYTES: (usize, usize) = (1 << 20, 8 << 20);
/// The smallest request under a rate limit. A request asks for a quarter of a second's worth otherwise.
const MIN_LIMITED_FETCH_BYTES: usize = 16 << 10;
/// While records arrive, the source waits this long for this many bytes, so that responses are not tiny.
const BUSY_WAIT: Duration = Duration::from_millis(100);
const BUSY_MIN_BYTES: i32 = 256 << 10;
/// How often partitions without recent records are fetched. Requests in between list only the others.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);
/// How long after its last records a partition counts as busy.
const BUSY_FOR: Duration = Duration::from_secs(5);
/// The delays before a partition is fetched again after a transient error, and after any other error or failure.
pub(super) const SHORT_BACKOFF: Duration = Duration::from_millis(200);
pub(super) const LONG_BACKOFF: Duration = Duration::from_secs(5);

/// The partitions of one fetcher.
#[derive(Debug)]
pub(super) struct FetchAssignment {
    pub(super) client: KafkaClient,
    /// The source broker that leads them.
    pub(super) leader: BrokerId,
    pub(super) routes: Vec<Route>,
    /// The number of the link's fetchers on this broker.
    pub(super) fetcher_count: usize,
}

/// A partition and its leader epoch at the source.
#[derive(Debug)]
pub(super) struct Route {
    pub(super) partition: Arc<CopiedPartition>,
    pub(super) source_epoch: Option<LeaderEpoch>,
}

/// A partition in a request, and where its log stood when the request was built.
pub(super) struct PendingFetch<'a> {
    pub(super) route: &'a Route,
    pub(super) replica: Arc<Partition>,
    pub(super) position: MirrorPosition,
}

impl PendingFetch<'_> {
    pub(super) fn to_request(&self) -> FetchPosition {
        FetchPosition {
            partition: self.route.partition.name.clone(),
            topic_id: self.route.partition.source_topic_id,
            offset: self.position.log_end,
            current_leader_epoch: self.route.source_epoch,
            last_fetched_epoch: self.position.last_epoch,
        }
    }

    /// Stops copying the partition. It is fetched again now and then, in case the source gets its records back.
    pub(super) fn fail(&self, failure: CopyFailure) {
        let partition = &self.route.partition;
        let mut state = partition.state.lock();
        if state.progress.failure().map(|old| std::mem::discriminant(&old))
            != Some(std::mem::discriminant(&failure))
        {
            tracing::error!(partition = %partition.name, %failure, "the mirror cannot continue");
        }
        state.progress.on_failure(failure);
        (state.retry_at, state.is_behind) = (Some(Instant::now() + LONG_BACKOFF), false);
    }
}

struct Fetcher {
    manager: Arc<MirrorManager>,
    link: Arc<RunningLink>,
    /// When the next request lists the idle partitions too.
    next_full_request: Instant,
    /// The commits of the previous response's batches.
    commits: Vec<MirrorCommit>,
}

/// Fetches until the assignment's sender is dropped.
pub(super) async fn run(
    manager: Arc<MirrorManager>,
    link: Arc<RunningLink>,
    assignment: watch::Receiver<Arc<FetchAssignment>>,
) {
    let mut fetcher = Fetcher {
        manager,
        link,
        next_full_request: Instant::now(),
        commits: Vec::new(),
    };
    while assignment.has_changed().is_ok() {
        fetcher.link.wait_for_rate_limit().await;
        let current = Arc::clone(&assignment.borrow());
        fetcher.fetch_once(&current).await;
    }
}

impl Fetcher {
    async fn fetch_once(&mut self, assignment: &FetchAssignment) {
        let (pending, is_busy) = self.select(assignment);
        if pending.is_empty() {
            return sleep(BUSY_WAIT).await;
        }
        let request: Vec<_> = pending.iter().map(PendingFetch::to_request).collect();
        let (sent, sent_ms) = (Instant::now(), wall_ms());
        let limits = self.limits(assignment, pending.len(), is_busy);
        let response = match assignment.client.fetch(assignment.leader, &request, limits).await {
            Ok(response) => response,
            Err(error) => {
                self.link.source.on_error(&error);
                self.link.routes_outdated.notify_one();
                let message = format!("cannot read the source: {error}");
                for route in &assignment.routes {
                    route.partition.on_error(
                        message.clone(),
                        error.is_retriable(),
                        backoff(error.is_retriable()),
                    );
                }
                return;
            }
        };
        let by_name: HashMap<_, _> = pending
            .iter()
            .map(|fetch| (&fetch.route.partition.name, fetch))
            .collect();
        let (mut accepted, mut mismatched) = (Vec::new(), Vec::new());
        for fetched in response {
            let Some(&fetch) = by_name.get(&fetched.partition) else {
                continue;
            };
            match fetched.result {
                Ok(records) if records.diverging_epoch.is_some() => mismatched.push(fetch),
                Err(error) if error.is(ErrorCode::OffsetOutOfRange) => mismatched.push(fetch),
                Ok(records) if self.has_all_tombstones(fetch, &records, sent_ms).await => {
                    accepted.push((fetch, records));
                }
                Ok(_) => {}
                Err(error) => self.on_partition_error(fetch, &error),
            }
        }
        let bytes = accepted.iter().map(|(_, records)| records.batches.len()).sum();
        self.link.on_fetched(sent, bytes);
        let commits = self.append(accepted, sent_ms).await;
        divergence::diagnose(assignment, &mismatched).await;
        // A partition that takes longer is left out of the next request.
        let _ = timeout(BUSY_WAIT, join_all(std::mem::replace(&mut self.commits, commits))).await;
        if bytes == 0 {
            // A source that responds at once without records must not be polled in a tight loop.
            tokio::time::sleep_until(sent + BUSY_WAIT).await;
        }
    }

    /// Returns the partitions for the next request, in order, and whether any partition expects records soon.
    fn select<'a>(&mut self, assignment: &'a FetchAssignment) -> (Vec<PendingFetch<'a>>, bool) {
        let now = Instant::now();
        let is_full = self.next_full_request <= now;
        if is_full {
            self.next_full_request = now + IDLE_INTERVAL;
        }
        let (mut pending, mut any_busy) = (Vec::new(), false);
        for route in &assignment.routes {
            let (served_at, is_busy, must_commit) = {
                let state = route.partition.state.lock();
                if state.retry_at.is_some_and(|at| now < at) {
                    continue;
                }
                let is_busy = state.is_behind || state.served_at.is_some_and(|at| now < at + BUSY_FOR);
                (state.served_at, is_busy, state.must_commit)
            };
            any_busy |= is_busy;
            if !is_busy && !is_full {
                continue;
            }
            match self.prepare(route) {
                Ok(fetch) if fetch.position.high_watermark >= must_commit => pending.push((served_at, fetch)),
                Ok(_) => {
                    let why =
                        "the copied records are not being committed; check the partition's in-sync replicas";
                    route.partition.on_error(why.to_owned(), true, Duration::ZERO);
                }
                Err(why) => route.partition.on_error(why, true, Duration::ZERO),
            }
        }
        pending.sort_by_key(|(served_at, _)| *served_at);
        (pending.into_iter().map(|(_, fetch)| fetch).collect(), any_busy)
    }

    fn prepare<'a>(&self, route: &'a Route) -> Result<PendingFetch<'a>, String> {
        let not_ready = || "this broker's replica is not ready to lead".to_owned();
        let replica = self
            .manager
            .broker
            .replicas
            .partition(route.partition.tp)
            .map_err(|_| not_ready())?;
        let position = replica.mirror_position().map_err(|_| not_ready())?;
        if (position.leader_epoch, position.access) != (route.partition.leader_epoch, WriteAccess::Mirror) {
            return Err(not_ready());
        }
        replica.check_room().map_err(|full| full.to_string())?;
        Ok(PendingFetch {
            route,
            replica,
            position,
        })
    }

    fn limits(&self, assignment: &FetchAssignment, partitions: usize, is_busy: bool) -> FetchLimits {
        let mut max_bytes = (LINK_FETCH_BYTES / assignment.fetcher_count).clamp(FETCH_BYTES.0, FETCH_BYTES.1);
        if let rate @ 1.. = self.link.settings.bytes_per_second {
            let share = usize::try_from(rate / 4).unwrap_or(usize::MAX) / assignment.fetcher_count;
            max_bytes = max_bytes.min(share.max(MIN_LIMITED_FETCH_BYTES));
        }
        FetchLimits {
            max_wait: if is_busy { BUSY_WAIT } else { IDLE_INTERVAL },
            min_bytes: if is_busy {
                BUSY_MIN_BYTES.min(max_bytes as i32 / 2)
            } else {
                1
            },
            max_bytes: max_bytes as i32,
            partition_max_bytes: (max_bytes / partitions).max(FETCH_BYTES.0).min(max_bytes) as i32,
        }
    }

    fn on_partition_error(&self, fetch: &PendingFetch<'_>, error: &BrokerError) {
        // The router finds out whether the topic was recreated.
        let is_transient = error.is_retriable() || error.is(ErrorCode::InconsistentTopicId);
        if is_transient {
            self.link.routes_outdated.notify_one();
        }
        let advice = if error.is_authorization_failure() {
            "; allow the link's user to read the topic"
        } else {
            ""
        };
        let message = format!("the source rejects the fetch: {error}{advice}");
        fetch
            .route
            .partition
            .on_error(message, is_transient, backoff(is_transient));
    }

    /// Checks that compaction cannot have removed a tombstone or marker that the mirror needs. If it can, the partition
    /// fails.
    async fn has_all_tombstones(
        &self,
        fetch: &PendingFetch<'_>,
        records: &FetchedRecords,
        now_ms: i64,
    ) -> bool {
        let (partition, position) = (&fetch.route.partition, fetch.position);
        if position.log_start == position.log_end {
            partition.state.lock().progress.note_complete_as_of(now_ms);
            return true;
        }
        if !has_compaction_gap(&records.batches, position.log_end) {
            return true;
        }
        let settings = TopicSettings::resolve(
            &self.manager.image(),
            &partition.name.topic,
            &self.manager.broker.node_defaults,
        );
        let retention_ms = i64::try_from(settings.delete_retention.as_millis()).unwrap_or(i64::MAX);
        let may_miss = || {
            partition
                .state
                .lock()
                .progress
                .may_miss_tombstones(now_ms, retention_ms)
        };
        if !settings.cleanup_policy.compact || !may_miss() {
            return true;
        }
        // A new leader does not know when the copy was last complete, but what follows the log's end is newer than the
        // log's records.
        if position.high_watermark < position.log_end {
            return false;
        }
        match fetch
            .replica
            .max_timestamp(None, FetchIsolation::ReadUncommitted)
            .await
        {
            Ok(Some(newest)) if newest.timestamp <= now_ms => partition
                .state
                .lock()
                .progress
                .note_complete_as_of(newest.timestamp),
            Ok(_) => {}
            Err(error) => {
                partition.on_error(error.to_string(), true, SHORT_BACKOFF);
                return false;
            }
        }
        let has_all = !may_miss();
        if !has_all {
            fetch.fail(CopyFailure::TombstonesMissed {
                log_end: position.log_end,
            });
        }
        has_all
    }

    /// Appends the batches, follows the source's log start offsets, and returns the commits to wait for.
    async fn append(
        &self,
        accepted: Vec<(&PendingFetch<'_>, FetchedRecords)>,
        sent_ms: i64,
    ) -> Vec<MirrorCommit> {
        let appends: Vec<_> = merge_hand_offs(|| {
            let queue = |(fetch, records): &(&PendingFetch<'_>, FetchedRecords)| {
                let has_batches = !records.batches.is_empty();
                has_batches.then(|| {
                    fetch
                        .replica
                        .append_mirrored(fetch.position, records.batches.clone())
                })
            };
            accepted.iter().map(queue).collect()
        });
        let (mut commits, mut deletions) = (Vec::new(), Vec::new());
        for ((fetch, records), append) in accepted.into_iter().zip(appends) {
            let (partition, before) = (&fetch.route.partition, fetch.position);
            let mut log_end = before.log_end;
            if let Some(append) = append {
                match append.await {
                    Ok(commit) => commits.push(commit),
                    Err(error) => {
                        self.on_append_error(partition, &error);
                        continue;
                    }
                }
                log_end = fetch.replica.offsets().log_end;
            }
            {
                let mut state = partition.state.lock();
                state.progress.on_copied(sent_ms, records.high_watermark, log_end);
                state.is_behind = log_end < records.high_watermark;
                if log_end > before.log_end {
                    (state.served_at, state.must_commit) = (Some(Instant::now()), before.log_end);
                }
            }
            let start = records
                .log_start_offset
                .map(|start| start.min(before.high_watermark));
            if start > Some(before.log_start) && !self.link.settings.own_retention {
                deletions.push(fetch.replica.delete_records(start));
            }
        }
        // After an error, the next response shows the log start offset again.
        join_all(deletions).await;
        commits
    }

    fn on_append_error(&self, partition: &CopiedPartition, error: &MirrorAppendError) {
        if let MirrorAppendError::EpochNotRaised { .. } = error {
            self.link.routes_outdated.notify_one();
        }
        let is_transient = !matches!(error, MirrorAppendError::InvalidBatch(_));
        partition.on_error(error.to_string(), is_transient, backoff(is_transient));
    }
}

fn backoff(is_transient: bool) -> Duration {
    if is_transient { SHORT_BACKOFF } else { LONG_BACKOFF }
}
