//! The sizes, lags and problems of a broker's tiered partitions, for metrics and for `DescribeTiering`.

use std::sync::atomic::Ordering;
use std::time::Duration;

use metadata::configs::{BrokerTierSettings, TopicTierSettings, UploadPolicy};
use metadata::tiering::{TierPointer, TieredTopic};
use metadata::{ClusterImage, Topic};
use protocol::grpc::v1::{
    DescribeTieringResponse, TierConflict, TierUsage, TieredPartitionStatus, TieredTopicStatus, TieringBroker,
};
use protocol::{Offset, TopicPartition};
use replication::LeaderLogView;
use tokio::time::Instant;

use super::{TrackedPartition, first_pending};
use crate::context::TaskError;
use crate::housekeeping::MAX_UNKNOWN;
use crate::ownership::Relation;
use crate::{TieredStorage, metric_names};

/// For how long a topic's uploads must be late before a slow link counts as its problem.
const SLOW_LINK_OVERDUE_MS: u64 = 30_000;

/// Adds a partition's or another broker's usage to `total`. The error that has lasted longest is kept.
pub fn add_usage(total: &mut TierUsage, more: &TierUsage) {
    if !more.error.is_empty() && (total.error.is_empty() || more.overdue_ms > total.overdue_ms) {
        total.error.clone_from(&more.error);
    }
    total.local_bytes += more.local_bytes;
    total.remote_bytes = total.remote_bytes.saturating_add(more.remote_bytes);
    total.awaiting_claim_bytes = total
        .awaiting_claim_bytes
        .saturating_add(more.awaiting_claim_bytes);
    total.upload_lag_bytes += more.upload_lag_bytes;
    total.upload_lag_ms = total.upload_lag_ms.max(more.upload_lag_ms);
    total.overdue_ms = total.overdue_ms.max(more.overdue_ms);
}

impl TrackedPartition {
    /// The partition's usage. `view` is `None` while the elected replica waits for the store.
    pub(super) fn usage(
        &self,
        pointer: &TierPointer,
        view: Option<&LeaderLogView>,
        uploads: UploadPolicy,
        settings: BrokerTierSettings,
        now: Instant,
    ) -> TierUsage {
        let lag = self.lag.age(now);
        let failure = self.failure.as_ref().or(self.cleanup_failure.as_ref());
        // That wait follows every change of all addresses, and ends by itself.
        let is_waiting = failure.is_some_and(|failure| failure.error == TaskError::AwaitsOriginal);
        let failure = failure.filter(|_| !is_waiting);
        let late = match uploads {
            UploadPolicy::Prompt if !is_waiting => lag.saturating_sub(settings.upload_interval),
            UploadPolicy::Prompt | UploadPolicy::Delayed(_) | UploadPolicy::Disabled => Duration::ZERO,
        };
        let failing = failure.map_or(Duration::ZERO, |failure| {
            now.saturating_duration_since(failure.since)
        });
        let error = match (failure, view) {
            (Some(failure), Some(_)) => failure.error.to_string(),
            (Some(failure), None) => format!(
                "the new leader lacks records and must read the store first: {}",
                failure.error
            ),
            (None, Some(view))
                if !late.is_zero()
                    && view.stable <= first_pending(pointer, view)
                    && view.stable < view.high_watermark =>
            {
                format!(
                    "the open transaction at offset {} holds back the uploads. `ottla transactions find-hanging` \
                     shows whether it is hanging",
                    view.stable
                )
            }
            (None, _) => self
                .compaction_error
                .as_ref()
                .map_or_else(String::new, |error| format!("compaction has stopped: {error}")),
        };
        let manifest = pointer.manifest.as_ref().filter(|_| pointer.has_remote_records());
        TierUsage {
            local_bytes: view.map_or(0, |view| view.log.size_bytes()),
            remote_bytes: manifest
                .map_or(0, |manifest| manifest.segment_bytes)
                .saturating_add(self.awaiting_claim_bytes),
            awaiting_claim_bytes: self.awaiting_claim_bytes,
            upload_lag_bytes: view.map_or(0, |view| {
                view.log.bytes_between(first_pending(pointer, view), view.end)
            }),
            upload_lag_ms: lag.as_millis() as u64,
            overdue_ms: late.max(failing).as_millis() as u64,
            error,
        }
    }
}

impl TieredStorage {
    /// Why the broker cannot use the store, if it has one or needs one.
    fn store_problem(&self, image: &ClusterImage) -> Option<String> {
        let is_needed = self.has_store() || image.tiering.has_topics_or_tables();
        let error = self.context.verified_store(image).err();
        error
            .filter(|error| *error != TaskError::AwaitsOriginal)
            .filter(|_| is_needed)
            .map(|error| error.to_string())
    }

    /// Says so, if the broker's link to the store cannot keep up.
    fn slow_link(&self) -> Option<String> {
        let (link, producers) = self.context.store.as_ref()?.measured_rates.lock().shortfall()?;
        Some(format!(
            "the link from broker {} to the object store carries {:.2} MB/s, but producers write {:.2} MB/s to that broker's \
             tiered partitions. Give the broker a faster link, compress the records, or tier fewer topics, before its disks fill; \
             if the link is not full, check the load of the store and of the broker's CPUs",
            self.node_id,
            link / 1e6,
            producers / 1e6
        ))
    }

    /// The size of the deleted topics and old cuts that the housekeeper keeps because the store's owner is in doubt.
    fn awaiting_claim_bytes(&self, image: &ClusterImage) -> u64 {
        let store = self.context.store.as_ref();
        store
            .filter(|store| store.ownership.doubt(image).is_some() && self.is_housekeeper(image))
            .map_or(0, |store| {
                self.unpurged_bytes.load(Ordering::Relaxed) + store.backups.obsolete_cut_bytes()
            })
    }

    /// The partitions that this broker or none leads, and for which another owner has or may have uploaded records.
    fn conflicts(&self, image: &ClusterImage, topic: &Topic, tiered: &TieredTopic) -> Vec<TierConflict> {
        let mut conflicts = Vec::new();
        for (&index, known) in &topic.partitions {
            let tp = TopicPartition::new(topic.id, index);
            if known.leader.is_some_and(|leader| {
                leader != self.node_id && image.brokers.get(&leader).is_some_and(|broker| !broker.fenced)
            }) {
                continue;
            }
            let view = self
                .replicas
                .partition(tp)
                .ok()
                .and_then(|partition| partition.leader_log());
            let (stored_end, diverging) = match (self.relation(tp), &view) {
                (Relation::Current, _) => continue,
                (Relation::Matching { stored_end }, Some(_)) => (Some(stored_end), stored_end),
                (
                    Relation::Behind {
                        stored_end,
                        diverging,
                    },
                    Some(_),
                ) => (Some(stored_end), diverging),
                _ => (None, tiered.pointer(index).end()),
            };
            conflicts.push(TierConflict {
                topic: topic.name.to_string(),
                partition: index.get(),
                stored_end_offset: stored_end.map(Offset::get),
                diverging_offset: diverging.get(),
                log_end_offset: view.map_or(diverging, |view| view.end).get(),
            });
        }
        conflicts
    }

    /// Sets the gauges. A broker that has never had a store or a tiered topic has none.
    pub(super) fn report_usage(&self, total: &TierUsage, has_tiered_topics: bool) {
        if has_tiered_topics || self.context.store.is_some() {
            self.metrics_described.call_once(metric_names::describe);
        }
        if !self.metrics_described.is_completed() {
            return;
        }
        let is_available = self.store_problem(&self.context.controller.image()).is_none();
        if !self.is_store_unchecked() {
            metrics::gauge!(metric_names::STORE_AVAILABLE).set(f64::from(u8::from(is_available)));
        }
        let cached = self
            .context
            .store
            .as_ref()
            .map_or(0, |store| store.reader.cached_bytes());
        let is_in_doubt = self
            .context
            .store
            .as_ref()
            .is_some_and(|store| store.ownership.doubt(&self.context.controller.image()).is_some());
        let without_topic = self.awaiting_claim_bytes(&self.context.controller.image()) as f64;
        for (name, value) in [
            (
                metric_names::AWAITING_CLAIM_BYTES,
                total.awaiting_claim_bytes as f64 + without_topic,
            ),
            (metric_names::OWNERSHIP_IN_DOUBT, f64::from(u8::from(is_in_doubt))),
            (metric_names::LOCAL_BYTES, total.local_bytes as f64),
            (
                metric_names::REMOTE_BYTES,
                total.remote_bytes as f64 + without_topic,
            ),
            (metric_names::UPLOAD_LAG_BYTES, total.upload_lag_bytes as f64),
            (
                metric_names::UPLOAD_LAG_SECONDS,
                total.upload_lag_ms as f64 / 1000.0,
            ),
            (metric_names::OVERDUE_SECONDS, total.overdue_ms as f64 / 1000.0),
            (metric_names::CACHE_BYTES, cached as f64),
        ] {
            metrics::gauge!(name).set(value);
        }
    }

    /// Describes this broker and the tiered partitions that it leads. Every tiered topic is listed, or only `only`, with
    /// its partitions.
    pub fn describe(&self, only: Option<&str>) -> DescribeTieringResponse {
        let (image, now) = (self.context.controller.image(), Instant::now());
        let settings = self.context.settings(&image);
        let mut unknown_objects = self.unknown_directories.lock().clone();
        let (mut topics, mut conflicts, store) = (Vec::new(), Vec::new(), self.context.store.as_ref());
        let is_superseded = store.is_some_and(|store| store.reader.conflicts.is_superseded());
        for (id, tiered) in &image.tiering.topics {
            let Some(topic) = image
                .topics
                .get(id)
                .filter(|topic| only.is_none_or(|only| topic.name.as_str() == only))
            else {
                continue;
            };
            if is_superseded {
                conflicts.extend(self.conflicts(&image, topic, tiered));
            }
            let uploads = TopicTierSettings::resolve(&image, &topic.name, &self.context.node).uploads;
            let (mut total, mut partitions) = (TierUsage::default(), Vec::new());
            for (&index, _) in topic
                .partitions
                .iter()
                .filter(|(_, known)| known.leader == Some(self.node_id))
            {
                let (tp, pointer) = (TopicPartition::new(*id, index), tiered.pointer(index));
                let view = self
                    .replicas
                    .partition(tp)
                    .ok()
                    .and_then(|partition| partition.leader_log());
                let usage_of = |tracked: &TrackedPartition| {
                    tracked.usage(&pointer, view.as_ref(), uploads, settings, now)
                };
                let mut usage = match self.partitions.lock().get(&tp) {
                    Some(tracked) => {
                        let room = MAX_UNKNOWN.saturating_sub(unknown_objects.len());
                        unknown_objects.extend(tracked.unknown_objects.iter().take(room).cloned());
                        usage_of(tracked)
                    }
                    None => usage_of(&TrackedPartition::new(tp, Default::default(), now)),
                };
                if !usage.error.is_empty() {
                    usage.error = format!("partition {index}: {}", usage.error);
                }
                add_usage(&mut total, &usage);
                let (start, end) = view.map_or_else(
                    || (pointer.evictable_below(), pointer.evictable_below()),
                    |view| (view.start, view.end),
                );
                partitions.extend(only.map(|_| TieredPartitionStatus {
                    partition: index.get(),
                    log_start_offset: pointer.visible_start(start).get(),
                    local_start_offset: start.max(pointer.log_start).get(),
                    tiered_end_offset: pointer.end().get(),
                    log_end_offset: end.get(),
                    usage: Some(usage),
                }));
            }
            if total.error.is_empty() && total.overdue_ms >= SLOW_LINK_OVERDUE_MS {
                total.error = self.slow_link().unwrap_or_default();
            }
            let offline = topic
                .partitions
                .iter()
                .filter(|(_, partition)| partition.leader.is_none());
            topics.push(TieredTopicStatus {
                name: topic.name.to_string(),
                usage: Some(total),
                partitions,
                has_read_only_objects: tiered.inherited.iter().any(|inherited| !inherited.owned),
                offline_partitions: offline.map(|(index, _)| index.get()).collect(),
            });
        }
        let error = self.store_problem(&image);
        let damage = self
            .context
            .store
            .as_ref()
            .and_then(|store| store.reader.recent_damage());
        let broker = TieringBroker {
            is_superseded: (is_superseded || self.context.identified_store(&image).is_ok())
                .then_some(is_superseded),
            awaiting_claim_bytes: self.awaiting_claim_bytes(&image),
            broker_id: self.node_id.get(),
            url: self.url.clone(),
            ownership_doubt: store
                .and_then(|store| store.ownership.doubt(&image))
                .unwrap_or_default(),
            stale_backup: store
                .filter(|_| self.is_housekeeper(&image))
                .and_then(|store| store.backups.staleness(settings))
                .unwrap_or_default(),
            error: error
                .or_else(|| self.task_errors.lock().values().next().cloned())
                .unwrap_or_default(),
            unknown_objects,
            damaged_object: damage.map_or_default(|error| error.to_string()),
        };
        DescribeTieringResponse {
            brokers: vec![broker],
            topics,
            conflicts,
            pending_purges: image.tiering.purges.len() as u32,
            unavailable: Vec::new(),
            // The command line of 0.6.0 reads it.
            allows_mirrors: true,
        }
    }
}
