//! Decides which of a broker's tiered partitions need work, and runs a bounded number of them at a time.
//!
//! Each tick looks only at offsets in memory. A partition's task runs when it has a sealed segment to upload, when its
//! records have waited too long, and once per `remote.log.manager.task.interval.ms` for retention.

mod lag;
mod rates;
mod status;

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use metadata::configs::{BrokerTierSettings, CleanerSettings, TopicTierSettings, UploadPolicy};
use metadata::tiering::{READ_ONLY_STORE, TierPointer, is_inside};
use metadata::{ClusterImage, Topic};
use protocol::{LeaderEpoch, Offset, TopicId, TopicPartition};
use replication::{LeaderLogView, Partition, StoredRecords, TieredOutcomes};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::lag::UploadLag;
pub(crate) use self::rates::UploadRates;
pub use self::status::add_usage;
use crate::TieredStorage;
use crate::archiver::PartitionArchiver;
use crate::comparison::{LogComparison, may_be_compacted};
use crate::context::{TaskError, TaskFailure};
use crate::leader_log::{ReplicaLog, read_intact, run_blocking};
use crate::ownership::{Relation, check_partition, follow_metadata};
use crate::plan::Urgency;

/// The longest interval between two ticks.
const TICK: Duration = Duration::from_secs(1);
/// The number of partitions that work at a time. As many again may be new leaders that wait for the store.
const CONCURRENCY: usize = 32;
/// The bytes that may await their upload on one broker before the largest tails are uploaded early. It bounds what new
/// replicas must copy after the broker is lost.
const TAIL_BUDGET_BYTES: u64 = 1 << 30;

/// The scheduler's record of a partition that this broker leads.
#[derive(Debug)]
pub(crate) struct TrackedPartition {
    /// The leader epoch and the directory to which the record applies.
    term: (LeaderEpoch, String),
    /// `None` while the partition's task runs.
    archiver: Option<PartitionArchiver>,
    is_queued: bool,
    urgency: Urgency,
    /// The offset below which an operator has asked for the records to be uploaded.
    pub(crate) requested_end: Offset,
    next_check: Instant,
    lag: UploadLag,
    /// The high watermark at the last tick.
    produced_end: Option<Offset>,
    failure: Option<TaskFailure>,
    cleanup_failure: Option<TaskFailure>,
    /// Why the last compaction failed.
    compaction_error: Option<String>,
    unknown_objects: Vec<String>,
    /// The size of the objects that are kept because the store's owner is in doubt.
    awaiting_claim_bytes: u64,
    /// The last tick that found the partition.
    tick: u64,
}

type TaskResult = (TopicPartition, Option<PartitionArchiver>, Result<bool, TaskError>);

pub(crate) struct Scheduler {
    storage: Arc<TieredStorage>,
    queue: VecDeque<TopicPartition>,
    tasks: JoinSet<TaskResult>,
    /// The term in which each running task began.
    running: HashMap<TopicPartition, (LeaderEpoch, String)>,
    /// The topics' settings, and the image from whose configuration they were resolved.
    topic_settings: (Arc<ClusterImage>, HashMap<TopicId, TopicTierSettings>),
    tick: u64,
}

/// The first offset that awaits its upload.
fn first_pending(pointer: &TierPointer, view: &LeaderLogView) -> Offset {
    pointer.evictable_below().max(view.start)
}

/// How long records may wait before everything up to the last stable offset is uploaded. A copy lag applies to whole segments,
/// and an active segment that keeps getting records never reaches it.
fn longest_wait(
    topic: TopicTierSettings,
    broker: BrokerTierSettings,
    is_only_active: bool,
) -> Option<Duration> {
    let interval = topic.upload_interval(broker);
    let duration = |ms: i64| Duration::from_millis(ms.unsigned_abs());
    match topic.uploads {
        UploadPolicy::Prompt => Some(interval),
        UploadPolicy::Disabled => None,
        UploadPolicy::Delayed(lag) => {
            let lag = lag
                .ms
                .filter(|_| is_only_active)
                .map(|ms| duration(ms).saturating_add(interval));
            let deadline = topic.compaction.and_then(|compaction| compaction.max_lag_ms);
            lag.into_iter()
                .chain(deadline.map(|ms| duration(ms).max(interval)))
                .min()
        }
    }
}

impl Scheduler {
    pub(crate) async fn run(storage: Arc<TieredStorage>) {
        let mut scheduler = Self {
            storage,
            queue: VecDeque::new(),
            tasks: JoinSet::new(),
            running: HashMap::new(),
            topic_settings: Default::default(),
            tick: 0,
        };
        loop {
            let image = scheduler.storage.context.controller.image();
            let settings = scheduler.storage.context.settings(&image);
            scheduler.tick(&image, settings);
            drop(image);
            let next_tick = Instant::now() + settings.task_interval.clamp(Duration::from_millis(10), TICK);
            loop {
                scheduler.start_tasks();
                tokio::select! {
                    biased;
                    () = tokio::time::sleep_until(next_tick) => break,
                    Some(Ok(result)) = scheduler.tasks.join_next() => scheduler.finish(result, settings),
                }
            }
        }
    }

    fn settings_of(&mut self, image: &Arc<ClusterImage>, topic: &Topic) -> TopicTierSettings {
        let (resolved_at, settings) = &mut self.topic_settings;
        if !resolved_at.configs.ptr_eq(&image.configs) {
            *resolved_at = Arc::clone(image);
            settings.clear();
        }
        let node = &self.storage.context.node;
        *settings
            .entry(topic.id)
            .or_insert_with(|| TopicTierSettings::resolve(image, &topic.name, node))
    }

    /// Queues the partitions that have work, and updates the gauges.
    fn tick(&mut self, image: &Arc<ClusterImage>, settings: BrokerTierSettings) {
        let (storage, now) = (Arc::clone(&self.storage), Instant::now());
        self.tick += 1;
        if let Some(store) = &storage.context.store {
            follow_metadata(store, image);
            store.upload_rate.set_rate(settings.upload_bytes_per_second);
            store.reader.rate.set_rate(settings.download_bytes_per_second);
            let cleaner = CleanerSettings::resolve(image, &storage.context.node);
            let is_limited = cleaner.max_bytes_per_second >= 1.0;
            store.compaction_rate.set_rate(if is_limited {
                cleaner.max_bytes_per_second as u64
            } else {
                u64::MAX
            });
        }
        let (mut total, mut tails) = (protocol::grpc::v1::TierUsage::default(), Vec::new());
        let mut produced_bytes = 0;
        let low_disks = if image.tiering.topics.is_empty() {
            HashSet::new()
        } else {
            storage.nearly_full_directories(settings.min_free_disk_percent)
        };
        for (id, tiered) in &image.tiering.topics {
            let Some(topic) = image.topics.get(id) else {
                continue;
            };
            for (&index, registration) in topic
                .partitions
                .iter()
                .filter(|(_, known)| known.leader == Some(storage.node_id))
            {
                let (tp, pointer) = (TopicPartition::new(*id, index), tiered.pointer(index));
                let Ok(partition) = storage.replicas.partition(tp) else {
                    continue;
                };
                let (of_topic, view) = (self.settings_of(image, topic), partition.leader_log());
                let uploads = of_topic.uploads;
                let mut partitions = storage.partitions.lock();
                let is_known = |known: &TrackedPartition| {
                    known.term.0 == registration.leader_epoch && known.term.1 == tiered.directory
                };
                if !partitions.get(&tp).is_some_and(is_known) {
                    let term = (registration.leader_epoch, tiered.directory.clone());
                    partitions.insert(
                        tp,
                        TrackedPartition::new(tp, term, now + settings.task_interval.mul_f64(rand::random())),
                    );
                }
                let tracked = partitions.get_mut(&tp).expect("the partition was inserted");
                tracked.tick = self.tick;
                tracked.next_check = tracked.next_check.min(now + settings.task_interval);
                let mut is_due = tracked.next_check <= now;
                if let Some(view) = &view {
                    let from = first_pending(&pointer, view);
                    tracked.lag.observe(from, view.high_watermark, now);
                    if let Some(earlier) = tracked.produced_end.replace(view.high_watermark)
                        && uploads != UploadPolicy::Disabled
                    {
                        produced_bytes += view.log.bytes_between(earlier, view.high_watermark);
                    }
                    let is_prompt = uploads == UploadPolicy::Prompt && view.stable > from;
                    let sealed = view.log.active_base_offset();
                    tracked.urgency.flush = view.stable > from
                        && longest_wait(of_topic, settings, from >= sealed)
                            .is_some_and(|wait| tracked.lag.age(now) >= wait);
                    tracked.urgency.flush |= from < tracked.requested_end.min(view.stable);
                    tracked.urgency.low_space = is_due
                        && registration
                            .directory_of(storage.node_id)
                            .is_some_and(|directory| low_disks.contains(&directory));
                    is_due |= tracked.urgency.flush
                        || storage.relation(tp) == Relation::Unknown
                        || is_prompt && (view.lacks_room || from < sealed && sealed <= view.stable)
                        || view.start < pointer.log_start.min(view.high_watermark)
                        || view.lacks_room && view.start < pointer.evictable_below();
                    let usage = tracked.usage(&pointer, Some(view), uploads, settings, now);
                    if is_prompt {
                        tails.push((view.log.bytes_between(from, view.stable), tp));
                    }
                    add_usage(&mut total, &usage);
                    if is_due || tracked.failure.is_some() {
                        tracked.enqueue(now, || self.queue.push_back(tp));
                    }
                } else if partition.awaits_tier() {
                    add_usage(&mut total, &tracked.usage(&pointer, None, uploads, settings, now));
                    // The partition is unavailable until its task has run.
                    if !self.running.contains_key(&tp)
                        && tracked
                            .failure
                            .as_ref()
                            .is_none_or(|failure| failure.retry_at <= now)
                    {
                        drop(partitions);
                        if self.running.len() < 2 * CONCURRENCY {
                            self.start_task(tp);
                        }
                    }
                }
            }
        }
        storage
            .partitions
            .lock()
            .retain(|_, tracked| tracked.tick == self.tick);
        self.enforce_budget(tails, now);
        if let Some(store) = &storage.context.store {
            store.reader.evict_unused();
            let link = store.bucket.upload_totals();
            store.measured_rates.lock().observe(produced_bytes, link, now);
        }
        storage.report_usage(&total, !image.tiering.topics.is_empty());
    }

    /// Queues the largest tails until the others fit into the budget.
    fn enforce_budget(&mut self, mut tails: Vec<(u64, TopicPartition)>, now: Instant) {
        let mut total: u64 = tails.iter().map(|&(bytes, _)| bytes).sum();
        if total <= TAIL_BUDGET_BYTES {
            return;
        }
        tails.sort_unstable();
        while let Some((bytes, tp)) = tails.pop().filter(|_| total > TAIL_BUDGET_BYTES) {
            total -= bytes;
            if let Some(tracked) = self.storage.partitions.lock().get_mut(&tp) {
                tracked.urgency.flush = true;
                tracked.enqueue(now, || self.queue.push_back(tp));
            }
        }
    }

    fn start_tasks(&mut self) {
        while self.running.len() < CONCURRENCY
            && let Some(tp) = self.queue.pop_front()
        {
            self.start_task(tp);
        }
    }

    fn start_task(&mut self, tp: TopicPartition) {
        let storage = Arc::clone(&self.storage);
        let mut partitions = self.storage.partitions.lock();
        let Some(tracked) = partitions.get_mut(&tp) else {
            return;
        };
        tracked.is_queued = false;
        // A task of an earlier leader epoch may still run. The next tick queues the partition again.
        let Some(mut archiver) = tracked.archiver.take_if(|_| !self.running.contains_key(&tp)) else {
            return;
        };
        let (urgency, epoch) = (tracked.urgency, tracked.term.0);
        self.running.insert(tp, tracked.term.clone());
        let task = async move {
            let result = match storage.replicas.partition(tp) {
                Ok(partition) => run_task(&storage, partition, epoch, &mut archiver, urgency).await,
                Err(_) => Ok(false),
            };
            (tp, Some(archiver), result)
        };
        let panicked = move |_| (tp, None, Err(TaskError::Log("the task panicked".to_owned())));
        #[expect(
            clippy::disallowed_methods,
            reason = "a panic becomes the partition's error, and the task is retried"
        )]
        self.tasks.spawn(
            std::panic::AssertUnwindSafe(task)
                .catch_unwind()
                .map(move |result| result.unwrap_or_else(panicked)),
        );
    }

    fn finish(&mut self, (tp, archiver, result): TaskResult, settings: BrokerTierSettings) {
        let (term, now) = (self.running.remove(&tp), Instant::now());
        let mut partitions = self.storage.partitions.lock();
        let Some(tracked) = partitions
            .get_mut(&tp)
            .filter(|tracked| Some(&tracked.term) == term.as_ref())
        else {
            return;
        };
        let archiver = archiver.unwrap_or_else(|| PartitionArchiver::new(tp));
        tracked.unknown_objects.clone_from(&archiver.unknown_objects);
        tracked.awaiting_claim_bytes = archiver.awaiting_claim_bytes();
        tracked.compaction_error = archiver.compactor.failure().map(ToString::to_string);
        tracked.cleanup_failure = archiver
            .eviction_failure
            .as_ref()
            .or(archiver.cleanup_failure.as_ref())
            .cloned();
        tracked.archiver = Some(archiver);
        tracked.urgency = Urgency::default();
        tracked.next_check = now + settings.task_interval;
        match result {
            Ok(has_more) => {
                tracked.failure = None;
                if has_more {
                    tracked.enqueue(now, || self.queue.push_back(tp));
                }
            }
            Err(error) => {
                let earlier = tracked.failure.as_ref();
                // The check of the store logs its failure once for all partitions.
                if earlier.is_none_or(|failure| failure.error.is_leadership_change())
                    && !error.is_leadership_change()
                    && !matches!(error, TaskError::NoStore(_) | TaskError::AwaitsOriginal)
                    && !self.storage.stop.is_cancelled()
                {
                    tracing::warn!(partition = %tp, %error, "tiering failed; will retry");
                }
                if matches!(&error, TaskError::Store(error) if !error.concerns_object()) {
                    self.storage.store_failed.notify_one();
                }
                let since = tracked.failure.as_ref().map_or(now, |failure| failure.since);
                let backoff = ((now - since) / 2).max(TICK).min(settings.task_interval);
                tracked.failure = Some(TaskFailure {
                    since,
                    retry_at: now + backoff,
                    error,
                });
            }
        }
    }
}

impl TrackedPartition {
    fn new(tp: TopicPartition, term: (LeaderEpoch, String), next_check: Instant) -> Self {
        Self {
            term,
            archiver: Some(PartitionArchiver::new(tp)),
            is_queued: false,
            urgency: Urgency::default(),
            requested_end: Offset::ZERO,
            next_check,
            lag: UploadLag::default(),
            produced_end: None,
            failure: None,
            cleanup_failure: None,
            compaction_error: None,
            unknown_objects: Vec::new(),
            awaiting_claim_bytes: 0,
            tick: 0,
        }
    }

    /// Calls `push`, unless the partition is queued, running or waiting to retry.
    fn enqueue(&mut self, now: Instant, push: impl FnOnce()) {
        let is_waiting = self
            .failure
            .as_ref()
            .is_some_and(|failure| failure.retry_at > now);
        if !self.is_queued && self.archiver.is_some() && !is_waiting {
            self.is_queued = true;
            push();
        }
    }
}

/// Runs one turn of a partition, and returns whether it has more to do.
async fn run_task(
    storage: &TieredStorage,
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    archiver: &mut PartitionArchiver,
    urgency: Urgency,
) -> Result<bool, TaskError> {
    if let Some(pointer) = partition.tier_pointer().filter(|_| partition.awaits_tier()) {
        let image = storage.context.controller.image();
        if image.is_behind_store() {
            storage.context.verified_store(&image)?;
        }
        let mut outcomes = if pointer.has_remote_records() {
            let (context, reader) = (&storage.context, &storage.context.configured_store()?.reader);
            match reader.outcomes_at_end(&pointer).await {
                // Every remedy needs a leader. Reads do not depend on the markers that are then left out.
                Err(error) if error.concerns_object() => {
                    if image.tiering.store.as_deref() != Some(READ_ONLY_STORE) {
                        context.identified_store(&image)?;
                    }
                    reader.report(&error);
                    TieredOutcomes::default()
                }
                outcomes => outcomes?,
            }
        } else {
            TieredOutcomes::default()
        };
        let topic = image.tiering.topics.get(&partition.tp().topic_id);
        if topic
            .zip(pointer.manifest.as_ref())
            .is_some_and(|(topic, known)| !is_inside(&known.key, &topic.directory))
        {
            // The producers are another cluster's, whose ids may be in use here.
            outcomes.open.retain_open_transactions();
        }
        let stored = compare_before_restart(storage, &partition, &pointer).await?;
        let reconciled = partition.reconcile_with_tier(pointer, outcomes, stored).await;
        reconciled.map_err(|error| TaskError::Log(error.to_string()))?;
        return Ok(partition.is_leader());
    }
    let Some(began) = partition.leader_log().filter(|view| view.leader_epoch == epoch) else {
        return Ok(false);
    };
    let log = ReplicaLog {
        partition,
        began,
        foreground: storage.foreground.clone(),
    };
    let checked = check_partition(&storage.context, log.partition.tp(), &log).await;
    // Total retention needs no store.
    let has_more = archiver.run(&storage.context, &log, urgency).await?;
    checked.map(|()| has_more)
}

/// If an elected replica must discard its log, finds out how much of it is in the store.
async fn compare_before_restart(
    storage: &TieredStorage,
    partition: &Arc<Partition>,
    pointer: &TierPointer,
) -> Result<Option<StoredRecords>, TaskError> {
    let (replica, known, log) = (Arc::clone(partition), pointer.clone(), partition.log());
    let must_restart = run_blocking(&storage.foreground, move || replica.must_restart_at(&known)).await?;
    if !must_restart.map_err(|error| TaskError::Log(error.to_string()))? {
        return Ok(None);
    }
    let (from, end) = (
        log.log_start_offset().max(pointer.log_start),
        log.log_end_offset(),
    );
    let unconfirmed = StoredRecords {
        below: from,
        is_rest_replaced: false,
    };
    let Some(summary) = pointer
        .manifest
        .as_ref()
        .filter(|_| from < end.min(pointer.end()))
    else {
        return Ok(Some(unconfirmed));
    };
    let store = storage.context.configured_store()?;
    let manifest = match store.reader.readable_manifest(summary).await {
        Err(error) if error.concerns_object() => return Ok(Some(unconfirmed)),
        read => read?,
    };
    let mut comparison = LogComparison::new(from, |from| read_intact(Arc::clone(&log), from));
    comparison.may_be_compacted = may_be_compacted(&storage.context, partition.tp(), &manifest.0);
    let below = comparison.first_unstored(store, &manifest).await?.unwrap_or(end);
    let uploaded = manifest
        .0
        .epochs
        .iter()
        .rfind(|start| start.start_offset <= below.get());
    let epochs = log.epoch_at(below).zip(uploaded).filter(|_| below < end);
    Ok(Some(StoredRecords {
        below,
        is_rest_replaced: epochs.is_some_and(|(own, uploaded)| own.get() < uploaded.epoch),
    }))
}

impl TieredStorage {
    fn relation(&self, tp: TopicPartition) -> Relation {
        let store = self.context.store.as_ref();
        store.map_or(Relation::Current, |store| store.reader.conflicts.relation(tp))
    }

    fn nearly_full_directories(&self, min_free_percent: u64) -> HashSet<protocol::DirectoryId> {
        let directories = self.logs.space_above_reserve().into_iter();
        let low =
            directories.filter(|(_, space)| space.usable_bytes < space.total_bytes / 100 * min_free_percent);
        low.map(|(id, _)| id).collect()
    }
}
