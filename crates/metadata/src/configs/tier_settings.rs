//! The settings of tiered storage, for a topic and for a broker.

use std::time::Duration;

use protocol::TopicName;

use super::def::{BrokerSynonym, ConfigError, list_items};
use super::key::TopicKey;
use super::resolve::{NodeDefaults, node_setting, node_values};
use super::schema_settings::SCHEMAS_TOPIC;
use super::topic_settings::{TopicConfigLookup, TopicSettings};
use super::{node_keys, topic_keys};
use crate::ClusterImage;
use crate::tiering::TierPointer;

/// The topic key that turns tiered storage on.
pub const TIERING_KEY: &str = topic_keys::REMOTE_STORAGE_ENABLE.name;

/// The value of a `local.retention` key that selects the total retention.
const SAME_AS_TOTAL: i64 = -2;

/// Whether a topic key matters only with tiered storage.
pub fn is_tiering_key(key: &str) -> bool {
    key.starts_with("remote.") || key.starts_with("local.retention.")
}

/// A limit by age and a limit by size, of which the first that is reached applies. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetentionLimits {
    /// The age in milliseconds.
    pub ms: Option<i64>,
    /// The size in bytes.
    pub bytes: Option<u64>,
}

impl RetentionLimits {
    fn new(ms: i64, bytes: i64) -> Self {
        Self {
            ms: Some(ms).filter(|ms| (0..i64::MAX).contains(ms)),
            bytes: u64::try_from(bytes).ok(),
        }
    }
}

/// When a tiered topic's records are uploaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UploadPolicy {
    /// As soon as their segment is sealed, or after `ottla.tier.upload.interval.ms`.
    Prompt,
    /// When their segment exceeds these limits (`remote.copy.lag.ms` and `remote.copy.lag.bytes`).
    Delayed(RetentionLimits),
    /// Never (`remote.log.copy.disable`).
    Disabled,
}

/// The settings of a tiered topic whose `cleanup.policy` has `compact`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TopicCompaction {
    /// `min.cleanable.dirty.ratio`.
    pub min_dirty_ratio: f64,
    /// `min.compaction.lag.ms`.
    pub min_lag_ms: i64,
    /// `max.compaction.lag.ms`, if it is limited.
    pub max_lag_ms: Option<i64>,
    /// `delete.retention.ms`.
    pub delete_retention_ms: i64,
}

impl TopicCompaction {
    fn of(settings: &TopicSettings) -> Self {
        let millis = |duration: Duration| i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
        Self {
            min_dirty_ratio: settings.min_cleanable_dirty_ratio,
            min_lag_ms: millis(settings.min_compaction_lag),
            max_lag_ms: settings.max_compaction_lag.map(millis),
            delete_retention_ms: millis(settings.delete_retention),
        }
    }
}

/// A topic's effective settings for tiered storage on one node.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TopicTierSettings {
    /// The retention of local and remote records together. It has no limits unless `cleanup.policy` has `delete`.
    pub total: RetentionLimits,
    /// The retention of the local copies of uploaded records.
    pub local: RetentionLimits,
    /// When records are uploaded.
    pub uploads: UploadPolicy,
    /// How the remote records are compacted, if they are.
    pub compaction: Option<TopicCompaction>,
    /// `ottla.delivery.delay.ms`.
    pub delivery_delay_ms: i64,
    /// The longer delay that retention still applies to earlier records.
    pub previous_delay: protocol::PreviousDelay,
}

/// The local and the total value of a retention key, such as `retention.ms`, with -2 resolved.
fn local_and_total(lookup: &TopicConfigLookup<'_>, local: TopicKey<i64>, total: TopicKey<i64>) -> (i64, i64) {
    let total = lookup.number(total);
    match lookup.number(local) {
        SAME_AS_TOTAL => (total, total),
        local => (local, total),
    }
}

impl TopicTierSettings {
    /// Resolves the settings of `topic` on the node at `image`.
    pub fn resolve(image: &ClusterImage, topic: &TopicName, node: &NodeDefaults) -> Self {
        let lookup = TopicConfigLookup { image, topic, node };
        let (local_ms, total_ms) =
            local_and_total(&lookup, topic_keys::LOCAL_RETENTION_MS, topic_keys::RETENTION_MS);
        let (local_bytes, total_bytes) = local_and_total(
            &lookup,
            topic_keys::LOCAL_RETENTION_BYTES,
            topic_keys::RETENTION_BYTES,
        );
        let or_local = |key, local| Some(lookup.number(key)).filter(|&lag| lag >= 0).unwrap_or(local);
        let lag = RetentionLimits::new(
            or_local(topic_keys::REMOTE_COPY_LAG_MS, local_ms),
            or_local(topic_keys::REMOTE_COPY_LAG_BYTES, local_bytes),
        );
        let uploads = if lookup.flag(topic_keys::REMOTE_LOG_COPY_DISABLE) {
            UploadPolicy::Disabled
        } else if lag.ms == Some(0) || lag.bytes == Some(0) || lag == RetentionLimits::default() {
            UploadPolicy::Prompt
        } else {
            UploadPolicy::Delayed(lag)
        };
        let policy = lookup.text(topic_keys::CLEANUP_POLICY);
        let policy = list_items(&policy);
        Self {
            total: if policy.contains(&"delete") {
                RetentionLimits::new(total_ms, total_bytes)
            } else {
                RetentionLimits::default()
            },
            local: RetentionLimits::new(local_ms, local_bytes),
            uploads,
            delivery_delay_ms: super::delivery_delay(image, topic).as_millis() as i64,
            previous_delay: super::delays::previous_delay(image, topic),
            compaction: policy
                .contains(&"compact")
                .then(|| TopicCompaction::of(&TopicSettings::resolve(image, topic, node))),
        }
    }

    /// Makes the total retention and the compaction lags count from the end of the delivery delay.
    #[must_use]
    pub fn after_delivery_delay(mut self, now_ms: Option<i64>) -> Self {
        let (delay_ms, previous) = (self.delivery_delay_ms, self.previous_delay);
        let extend = |ms: i64| previous.extend(ms, delay_ms, now_ms);
        self.total.ms = self.total.ms.map(extend);
        if let Some(compaction) = &mut self.compaction {
            compaction.min_lag_ms = extend(compaction.min_lag_ms);
            compaction.max_lag_ms = compaction.max_lag_ms.map(extend);
        }
        self
    }

    /// How long records may wait for their upload. Local retention and compaction can apply only afterwards.
    pub fn upload_interval(&self, broker: BrokerTierSettings) -> Duration {
        let max_lag = self.compaction.and_then(|compaction| compaction.max_lag_ms);
        let limit = max_lag.into_iter().chain(self.local.ms).min();
        let limit = limit.map_or(Duration::MAX, |ms| Duration::from_millis(ms.unsigned_abs()));
        broker.upload_interval.min(limit.max(broker.task_interval))
    }

    /// Whether the topic's configuration asks for tiered storage.
    pub fn is_requested(image: &ClusterImage, topic: &TopicName) -> bool {
        let node = &NodeDefaults::default();
        TopicConfigLookup { image, topic, node }.flag(topic_keys::REMOTE_STORAGE_ENABLE)
    }

    /// Checks that the topic can be tiered with its configuration in `image`.
    pub fn check(image: &ClusterImage, topic: &TopicName, node: &NodeDefaults) -> Result<(), ConfigError> {
        let conflict = |why: String| Err(ConfigError::Conflict(why));
        if topic.is_internal() {
            return conflict(format!("the internal topic {topic} cannot be tiered"));
        }
        let lookup = TopicConfigLookup { image, topic, node };
        if lookup.flag(topic_keys::REMOTE_LOG_COPY_DISABLE)
            && list_items(&lookup.text(topic_keys::CLEANUP_POLICY)).contains(&"compact")
        {
            return conflict(format!(
                "topic {topic} cannot have both remote.log.copy.disable=true and a cleanup.policy with compact, \
                 because a tiered topic is compacted only in the object store"
            ));
        }
        for (local_key, total_key) in [
            (topic_keys::LOCAL_RETENTION_MS, topic_keys::RETENTION_MS),
            (topic_keys::LOCAL_RETENTION_BYTES, topic_keys::RETENTION_BYTES),
        ] {
            let (local, total) = local_and_total(&lookup, local_key, total_key);
            if total >= 0 && (local < 0 || local > total) {
                return conflict(format!(
                    "{local_key} ({local}) must not exceed {total_key} ({total})"
                ));
            }
            if local != total && lookup.flag(topic_keys::REMOTE_LOG_COPY_DISABLE) {
                return conflict(format!(
                    "with remote.log.copy.disable=true, {local_key} ({local}) must equal {total_key} ({total}) or be -2"
                ));
            }
        }
        Ok(())
    }

    /// Checks that the operator has agreed to the deletion that turning tiered storage off causes (KIP-950).
    pub fn check_disabling(image: &ClusterImage, topic: &TopicName) -> Result<(), ConfigError> {
        let tiered = image
            .topic_ids
            .get(topic)
            .and_then(|id| image.tiering.topics.get(id));
        if topic.as_str() == SCHEMAS_TOPIC
            && tiered.is_some_and(|tiered| tiered.pointers.values().any(TierPointer::has_remote_records))
        {
            return Err(ConfigError::Conflict(format!(
                "{TIERING_KEY} cannot be turned off for {SCHEMAS_TOPIC}, because some schemas may be only in the object \
                 store, and their ids would be assigned again. Leave it on: new schemas also stay on the brokers"
            )));
        }
        let node = &NodeDefaults::default();
        if (TopicConfigLookup { image, topic, node }).flag(topic_keys::REMOTE_LOG_DELETE_ON_DISABLE) {
            return Ok(());
        }
        Err(ConfigError::Conflict(format!(
            "turning {TIERING_KEY} off deletes the remote records of topic {topic}, and every uploaded record may be lost, \
             because not all replicas have a local copy: set \
             remote.log.delete.on.disable=true to accept that. Unless the topic is compacted, \
             remote.log.copy.disable=true stops uploads and keeps the records"
        )))
    }
}

/// A broker's settings for tiered storage that can change while it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerTierSettings {
    /// `remote.log.manager.task.interval.ms`.
    pub task_interval: Duration,
    /// `ottla.tier.upload.interval.ms`.
    pub upload_interval: Duration,
    /// `ottla.tier.delete.delay.ms`.
    pub delete_delay: Duration,
    /// `ottla.tier.reboot.delete.delay.ms`.
    pub reboot_delete_delay: Duration,
    /// `ottla.tier.min.free.disk.percent`.
    pub min_free_disk_percent: u64,
    /// `remote.list.offsets.request.timeout.ms`.
    pub search_timeout: Duration,
    /// `remote.log.manager.copy.max.bytes.per.second`.
    pub upload_bytes_per_second: u64,
    /// `remote.log.manager.fetch.max.bytes.per.second`.
    pub download_bytes_per_second: u64,
    /// `ottla.tier.ownership.strict`.
    pub is_ownership_strict: bool,
}

impl BrokerTierSettings {
    /// Resolves the settings of the node at `image`. Durations are capped at ten years, so that adding them to an
    /// instant cannot overflow.
    pub fn resolve(image: &ClusterImage, node: &NodeDefaults) -> Self {
        const MAX_MS: u64 = 10 * 365 * 24 * 3_600_000;
        let duration = |key| Duration::from_millis(node_setting::<u64>(image, node, key).min(MAX_MS));
        let (strict, owner) = (node_keys::OTTLA_TIER_OWNERSHIP_STRICT, &image.tiering.state.owner);
        Self {
            is_ownership_strict: node_values(image, BrokerSynonym::of(strict.name), node)
                .find_map(|found| strict.def.parse(&found.value))
                .unwrap_or_else(|| owner.as_ref().is_some_and(|owner| !owner.is_lenient_by_default)),
            task_interval: duration(node_keys::REMOTE_LOG_MANAGER_TASK_INTERVAL_MS),
            upload_interval: duration(node_keys::OTTLA_TIER_UPLOAD_INTERVAL_MS),
            delete_delay: duration(node_keys::OTTLA_TIER_DELETE_DELAY_MS),
            reboot_delete_delay: duration(node_keys::OTTLA_TIER_REBOOT_DELETE_DELAY_MS),
            min_free_disk_percent: node_setting(image, node, node_keys::OTTLA_TIER_MIN_FREE_DISK_PERCENT),
            search_timeout: duration(node_keys::REMOTE_LIST_OFFSETS_REQUEST_TIMEOUT_MS),
            upload_bytes_per_second: node_setting(
                image,
                node,
                node_keys::REMOTE_LOG_MANAGER_COPY_MAX_BYTES_PER_SECOND,
            ),
            download_bytes_per_second: node_setting(
                image,
                node,
                node_keys::REMOTE_LOG_MANAGER_FETCH_MAX_BYTES_PER_SECOND,
            ),
        }
    }

    /// The interval at which the cluster renews its ownership of the store, and takes a cut for its backup.
    pub fn renewal_interval(&self) -> Duration {
        self.task_interval
            .clamp(Duration::from_secs(1), Duration::from_secs(300))
    }

    /// The interval between searches for orphaned objects, which is also the age below which an orphan is kept.
    pub fn sweep_interval(&self) -> Duration {
        (self.delete_delay * 24).max(Duration::from_secs(1))
    }
}

/// The node's `ottla.tier.url`, unless it has none or `remote.log.storage.system.enable` is `false`.
pub fn tier_url(node: &NodeDefaults) -> Option<&str> {
    let enabled = node.value(node_keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name);
    let is_off = enabled.is_some_and(|enabled| enabled.trim().eq_ignore_ascii_case("false"));
    let url = node.value(node_keys::OTTLA_TIER_URL.name).map(str::trim);
    url.filter(|url| !is_off && !url.is_empty())
}

/// The node's `remote.fetch.max.wait.ms` at `image`.
pub fn remote_fetch_wait_ms(image: &ClusterImage, node: &NodeDefaults) -> u32 {
    node_setting(image, node, node_keys::REMOTE_FETCH_MAX_WAIT_MS)
}

/// The node's `follower.fetch.last.tiered.offset.enable` at `image`.
pub fn followers_skip_tiered_records(image: &ClusterImage, node: &NodeDefaults) -> bool {
    node_setting(image, node, node_keys::FOLLOWER_FETCH_LAST_TIERED_OFFSET_ENABLE)
}
