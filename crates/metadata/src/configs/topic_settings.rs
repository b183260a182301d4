//! A topic's configuration as typed values, after defaults.

use std::time::Duration;

use protocol::{
    TopicName,
    batch::{Compression, TimestampType},
};

use super::{
    def::{ConfigError, list_items},
    key::TopicKey,
    resolve::{NodeDefaults, topic_values},
    schema_settings::{self, SubjectNameStrategy},
    topic_keys::{self, CLEANUP_POLICY, MAX_COMPACTION_LAG_MS, MIN_COMPACTION_LAG_MS},
};
use crate::{ClusterImage, ConfigResource, PartitionRegistration};

/// A topic's `cleanup.policy`. If neither `delete` nor `compact` is set, all records are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Old segments are deleted by age and size.
    pub delete: bool,
    /// Records are compacted to the last one of each key.
    pub compact: bool,
}

/// `compression.type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicCompression {
    /// Keep the compression that the producer used.
    Producer,
    /// Always store batches with this compression codec.
    Fixed(Compression),
}

/// A topic's effective configuration on one node. [`TOPIC_CONFIGS`](super::TOPIC_CONFIGS) documents each key and its
/// default.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicSettings {
    /// `cleanup.policy`.
    pub cleanup_policy: CleanupPolicy,
    /// `compression.type`.
    pub compression: TopicCompression,
    /// The configured level of the codec in `compression`, such as `compression.gzip.level`. `None` selects the codec's
    /// default.
    pub compression_level: Option<i32>,
    /// `delete.retention.ms`.
    pub delete_retention: Duration,
    /// `ottla.delivery.delay.ms`.
    pub delivery_delay: Duration,
    /// The longer delay that retention still applies to earlier records.
    pub previous_delay: protocol::PreviousDelay,
    /// `file.delete.delay.ms`.
    pub file_delete_delay: Duration,
    /// `flush.messages`. With 1, a record is durable only after fdatasync.
    pub flush_messages: u64,
    /// `flush.ms`. `None` disables time-based flushing.
    pub flush_interval: Option<Duration>,
    /// `index.interval.bytes`.
    pub index_interval_bytes: u32,
    /// `max.compaction.lag.ms`; `None`: no limit.
    pub max_compaction_lag: Option<Duration>,
    /// `max.decompressed.message.bytes`.
    pub max_decompressed_bytes: u32,
    /// `max.message.bytes`.
    pub max_message_bytes: u32,
    /// `message.timestamp.after.max.ms`.
    pub timestamp_after_max: Duration,
    /// `message.timestamp.before.max.ms`; `None`: no limit.
    pub timestamp_before_max: Option<Duration>,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `min.cleanable.dirty.ratio`, from 0 to 1.
    pub min_cleanable_dirty_ratio: f64,
    /// `min.compaction.lag.ms`.
    pub min_compaction_lag: Duration,
    /// `preallocate`.
    pub preallocate: bool,
    /// `retention.bytes`; `None`: no limit.
    pub retention_bytes: Option<u64>,
    /// `retention.ms`; `None`: no limit.
    pub retention: Option<Duration>,
    /// How the schema ids of keys and of values are validated, if they are.
    pub schema_validation: [Option<SubjectNameStrategy>; 2],
    /// `segment.bytes`.
    pub segment_bytes: u32,
    /// `segment.index.bytes`.
    pub segment_index_bytes: u32,
    /// `segment.ms`.
    pub segment_age: Duration,
    /// `segment.jitter.ms`.
    pub segment_jitter: Duration,
    /// `unclean.leader.election.enable`.
    pub unclean_leader_election: bool,
}

impl TopicSettings {
    /// Resolves the configuration of `topic` on the node at `image`. `min.insync.replicas` is resolved per partition,
    /// by [`min_insync_replicas`].
    pub fn resolve(image: &ClusterImage, topic: &TopicName, node: &NodeDefaults) -> Self {
        let lookup = TopicConfigLookup { image, topic, node };
        let policy = lookup.text(CLEANUP_POLICY);
        let policy = list_items(&policy);
        let compression = match lookup.text(topic_keys::COMPRESSION_TYPE).as_str() {
            "uncompressed" => TopicCompression::Fixed(Compression::None),
            "gzip" => TopicCompression::Fixed(Compression::Gzip),
            "snappy" => TopicCompression::Fixed(Compression::Snappy),
            "lz4" => TopicCompression::Fixed(Compression::Lz4),
            "zstd" => TopicCompression::Fixed(Compression::Zstd),
            _ => TopicCompression::Producer,
        };
        Self {
            cleanup_policy: CleanupPolicy {
                delete: policy.contains(&"delete"),
                compact: policy.contains(&"compact"),
            },
            compression,
            compression_level: lookup.compression_level(compression),
            delete_retention: lookup.duration(topic_keys::DELETE_RETENTION_MS),
            delivery_delay: super::delivery_delay(image, topic),
            previous_delay: super::delays::previous_delay(image, topic),
            file_delete_delay: lookup.duration(topic_keys::FILE_DELETE_DELAY_MS),
            flush_messages: lookup.number(topic_keys::FLUSH_MESSAGES).unsigned_abs(),
            flush_interval: lookup.limit(topic_keys::FLUSH_MS),
            index_interval_bytes: lookup.size(topic_keys::INDEX_INTERVAL_BYTES),
            max_compaction_lag: lookup.limit(MAX_COMPACTION_LAG_MS),
            max_decompressed_bytes: lookup.size(topic_keys::MAX_DECOMPRESSED_MESSAGE_BYTES),
            max_message_bytes: lookup.size(topic_keys::MAX_MESSAGE_BYTES),
            timestamp_after_max: lookup.duration(topic_keys::MESSAGE_TIMESTAMP_AFTER_MAX_MS),
            timestamp_before_max: lookup.limit(topic_keys::MESSAGE_TIMESTAMP_BEFORE_MAX_MS),
            timestamp_type: match lookup.text(topic_keys::MESSAGE_TIMESTAMP_TYPE).as_str() {
                "LogAppendTime" => TimestampType::LogAppendTime,
                _ => TimestampType::CreateTime,
            },
            min_cleanable_dirty_ratio: lookup
                .text(topic_keys::MIN_CLEANABLE_DIRTY_RATIO)
                .parse()
                .unwrap_or(0.5),
            min_compaction_lag: lookup.duration(MIN_COMPACTION_LAG_MS),
            preallocate: lookup.flag(topic_keys::PREALLOCATE),
            retention_bytes: u64::try_from(lookup.number(topic_keys::RETENTION_BYTES)).ok(),
            retention: lookup.limit(topic_keys::RETENTION_MS),
            schema_validation: schema_settings::schema_validation(&lookup),
            segment_bytes: lookup.size(topic_keys::SEGMENT_BYTES),
            segment_index_bytes: lookup.size(topic_keys::SEGMENT_INDEX_BYTES),
            segment_age: lookup.duration(topic_keys::SEGMENT_MS),
            segment_jitter: lookup.duration(topic_keys::SEGMENT_JITTER_MS),
            unclean_leader_election: lookup.flag(topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE),
        }
    }

    /// Checks that the topic's configuration is consistent, like Kafka's `LogConfig.validateValues`: the minimum
    /// compaction lag must not exceed the maximum. A conflict purely between inherited defaults is not the topic's
    /// error.
    pub fn check(image: &ClusterImage, topic: &TopicName, node: &NodeDefaults) -> Result<(), ConfigError> {
        schema_settings::check(image, topic, node)?;
        super::delays::check_topic(image, topic)?;
        super::table_settings::check(image, topic, node)?;
        let resource = ConfigResource::Topic(topic.clone());
        if [MIN_COMPACTION_LAG_MS, MAX_COMPACTION_LAG_MS]
            .iter()
            .all(|key| image.config(&resource, key.name).is_none())
        {
            return Ok(());
        }
        let settings = Self::resolve(image, topic, node);
        let least = settings.min_compaction_lag;
        match settings.max_compaction_lag.filter(|limit| least > *limit) {
            None => Ok(()),
            Some(limit) => Err(ConfigError::Conflict(format!(
                "conflict topic config setting {MIN_COMPACTION_LAG_MS} ({}) > {MAX_COMPACTION_LAG_MS} ({})",
                least.as_millis(),
                limit.as_millis()
            ))),
        }
    }
}

/// The partition's effective `min.insync.replicas`: the topic's value, capped at the partition's replication factor
/// (the smaller one during a reassignment).
///
/// The effective `min.insync.replicas` must be the same on every node for the same metadata image, because it
/// determines which replicas are eligible to lead (KIP-966). If the leader and the controller disagreed, the controller
/// could elect a replica that lacks acknowledged records.
pub fn min_insync_replicas(
    image: &ClusterImage,
    topic: &TopicName,
    partition: &PartitionRegistration,
) -> usize {
    default_min_insync_replicas(image, topic, partition.replication_factor())
}

/// [`min_insync_replicas`] for a given replication factor.
pub(super) fn default_min_insync_replicas(
    image: &ClusterImage,
    topic: &TopicName,
    replication_factor: usize,
) -> usize {
    let nobody = NodeDefaults::default();
    let lookup = TopicConfigLookup {
        image,
        topic,
        node: &nobody,
    };
    let configured = lookup
        .find(topic_keys::MIN_INSYNC_REPLICAS)
        .and_then(|value| value.parse::<usize>().ok());
    let built_in = if replication_factor >= 3 { 2 } else { 1 };
    configured.unwrap_or(built_in).min(replication_factor).max(1)
}

/// `unclean.leader.election.enable` of a topic.
pub fn unclean_leader_election(image: &ClusterImage, topic: &TopicName, node: &NodeDefaults) -> bool {
    TopicConfigLookup { image, topic, node }.flag(topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE)
}

/// `flush.messages` of a topic.
pub fn flush_messages(image: &ClusterImage, topic: &TopicName, node: &NodeDefaults) -> u64 {
    TopicConfigLookup { image, topic, node }
        .number(topic_keys::FLUSH_MESSAGES)
        .unsigned_abs()
}

pub(super) struct TopicConfigLookup<'a> {
    pub(super) image: &'a ClusterImage,
    pub(super) topic: &'a TopicName,
    pub(super) node: &'a NodeDefaults,
}

impl TopicConfigLookup<'_> {
    fn find<T>(&self, key: TopicKey<T>) -> Option<String> {
        topic_values(self.image, self.topic, key.def, self.node)
            .next()
            .map(|found| found.value.trim().to_owned())
    }

    pub(super) fn text<T: std::str::FromStr>(&self, key: TopicKey<T>) -> String {
        self.find(key)
            .expect("only a key of type NoDefault has no default")
    }

    pub(super) fn number(&self, key: TopicKey<i64>) -> i64 {
        // The value has already been validated.
        self.text(key)
            .parse()
            .expect("a value that was checked as a number")
    }

    /// The codec's configured level, or `None` if it is the value that selects the codec's default.
    fn compression_level(&self, compression: TopicCompression) -> Option<i32> {
        let (key, codec_s_own) = match compression {
            TopicCompression::Fixed(Compression::Gzip) => (topic_keys::COMPRESSION_GZIP_LEVEL, -1),
            // Kafka's default level selects a different compressor than the other levels.
            TopicCompression::Fixed(Compression::Lz4) => (topic_keys::COMPRESSION_LZ4_LEVEL, 9),
            TopicCompression::Fixed(Compression::Zstd) => (topic_keys::COMPRESSION_ZSTD_LEVEL, 3),
            TopicCompression::Fixed(Compression::None | Compression::Snappy) | TopicCompression::Producer => {
                return None;
            }
        };
        let level = i32::try_from(self.number(key)).ok()?;
        (level != codec_s_own).then_some(level)
    }

    pub(super) fn flag(&self, key: TopicKey<bool>) -> bool {
        self.text(key).eq_ignore_ascii_case("true")
    }

    fn size(&self, key: TopicKey<i64>) -> u32 {
        u32::try_from(self.number(key)).unwrap_or(0)
    }

    fn duration(&self, key: TopicKey<i64>) -> Duration {
        Duration::from_millis(u64::try_from(self.number(key)).unwrap_or(0))
    }

    /// Reads a duration setting. Returns `None` for −1 and `Long.MAX_VALUE`, which mean that there is no limit.
    fn limit(&self, key: TopicKey<i64>) -> Option<Duration> {
        u64::try_from(self.number(key))
            .ok()
            .filter(|&millis| millis < i64::MAX as u64)
            .map(Duration::from_millis)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records;

    fn image(settings: &[(ConfigResource, &str, &str)]) -> ClusterImage {
        let records: Vec<_> = settings
            .iter()
            .map(|(resource, key, value)| records::config_record(resource, key, Some(value)))
            .collect();
        ClusterImage::default().speculate(&records).expect("fits")
    }

    fn node(values: &[(&str, &str)]) -> NodeDefaults {
        let values = values.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
        NodeDefaults::of_broker(protocol::BrokerId(1), values.collect())
    }

    #[test]
    fn the_most_specific_source_wins() {
        use crate::ConfigResource::{Broker, ClusterDefault, Topic};
        let name: TopicName = "t".parse().expect("valid");
        let retention = |image: &ClusterImage, node: &NodeDefaults| {
            TopicSettings::resolve(image, &name, node)
                .retention
                .map(|retention| retention.as_millis())
        };
        let empty = ClusterImage::default();
        assert_eq!(retention(&empty, &node(&[])), Some(604_800_000));
        assert_eq!(
            retention(&empty, &node(&[("log.retention.hours", "2")])),
            Some(7_200_000)
        );
        assert_eq!(retention(&empty, &node(&[("log.retention.hours", "-1")])), None);
        let file = node(&[("log.retention.hours", "2"), ("log.retention.ms", "5")]);
        assert_eq!(retention(&empty, &file), Some(5));
        let cluster = image(&[(ClusterDefault, "log.retention.ms", "6")]);
        assert_eq!(retention(&cluster, &file), Some(6));
        let broker = image(&[
            (ClusterDefault, "log.retention.ms", "6"),
            (Broker(protocol::BrokerId(1)), "log.retention.ms", "7"),
            (Broker(protocol::BrokerId(2)), "log.retention.ms", "9"),
        ]);
        assert_eq!(retention(&broker, &file), Some(7));
        let topic = image(&[(Topic(name.clone()), "retention.ms", "8")]);
        assert_eq!(retention(&topic, &file), Some(8));
    }

    #[test]
    fn min_insync_replicas_is_the_same_on_every_node() {
        use crate::ConfigResource::{Broker, ClusterDefault, Topic};
        let name: TopicName = "t".parse().expect("valid");
        let empty = ClusterImage::default();
        assert_eq!(min_insync_replicas(&empty, &name, &replicas(1, 0)), 1);
        assert_eq!(min_insync_replicas(&empty, &name, &replicas(2, 0)), 1);
        assert_eq!(min_insync_replicas(&empty, &name, &replicas(3, 0)), 2);
        let set = image(&[
            (Broker(protocol::BrokerId(1)), "min.insync.replicas", "1"),
            (ClusterDefault, "min.insync.replicas", "3"),
        ]);
        assert_eq!(min_insync_replicas(&set, &name, &replicas(5, 0)), 3);
        assert_eq!(
            min_insync_replicas(&set, &name, &replicas(2, 0)),
            2,
            "never above the replication factor"
        );
        let topic = image(&[(Topic(name.clone()), "min.insync.replicas", "4")]);
        assert_eq!(min_insync_replicas(&topic, &name, &replicas(5, 0)), 4);
        // A growing partition accepts acks=all throughout, and a shrinking one guarantees no more replicas than it will
        // keep.
        assert_eq!(min_insync_replicas(&topic, &name, &replicas(5, 3)), 2);
    }

    /// A partition with `count` replicas, the last `adding` of which are being added.
    fn replicas(count: i32, adding: i32) -> PartitionRegistration {
        let replicas: Vec<_> = (0..count).map(protocol::BrokerId).collect();
        PartitionRegistration {
            directories: vec![protocol::DirectoryId::ZERO; replicas.len()],
            isr: replicas.clone(),
            elr: Vec::new(),
            leader: replicas.first().copied(),
            leader_epoch: protocol::LeaderEpoch::ZERO,
            partition_epoch: protocol::PartitionEpoch::ZERO,
            adding: (count - adding..count).map(protocol::BrokerId).collect(),
            removing: Vec::new(),
            replicas,
        }
    }

    #[test]
    fn the_compression_level_follows_the_topic_codec() {
        use crate::ConfigResource::{ClusterDefault, Topic};
        let name: TopicName = "t".parse().expect("valid");
        let level = |codec: &str| {
            let set = [
                (Topic(name.clone()), "compression.type", codec),
                (Topic(name.clone()), "compression.gzip.level", "1"),
                (ClusterDefault, "compression.zstd.level", "-5"),
            ];
            TopicSettings::resolve(&image(&set), &name, &node(&[])).compression_level
        };
        assert_eq!(level("gzip"), Some(1));
        assert_eq!(level("zstd"), Some(-5));
        assert_eq!(level("lz4"), None);
        assert_eq!(level("producer"), None);
    }

    #[test]
    fn an_empty_cleanup_policy_keeps_everything() {
        use crate::ConfigResource::Topic;
        let name: TopicName = "t".parse().expect("valid");
        let new = image(&[(Topic(name.clone()), "cleanup.policy", "")]);
        assert_eq!(TopicSettings::check(&new, &name, &node(&[])), Ok(()));
        let policy = TopicSettings::resolve(&new, &name, &node(&[])).cleanup_policy;
        assert_eq!((policy.delete, policy.compact), (false, false));
    }

    #[test]
    fn compaction_lags_must_be_consistent_if_the_topic_sets_one() {
        use crate::ConfigResource::{ClusterDefault, Topic};
        let name: TopicName = "t".parse().expect("valid");
        let check = |of_topic: &[(&str, &str)], of_cluster: &[(&str, &str)]| {
            let of_topic = of_topic
                .iter()
                .map(|&(key, value)| (Topic(name.clone()), key, value));
            let of_cluster = of_cluster
                .iter()
                .map(|&(key, value)| (ClusterDefault, key, value));
            let set: Vec<_> = of_topic.chain(of_cluster).collect();
            TopicSettings::check(&image(&set), &name, &node(&[])).map_err(|error| error.to_string())
        };
        assert_eq!(
            check(&[("min.compaction.lag.ms", "9223372036854775807")], &[]),
            Ok(())
        );
        assert_eq!(check(&[("max.compaction.lag.ms", "1")], &[]), Ok(()));
        assert_eq!(
            check(
                &[("min.compaction.lag.ms", "5"), ("max.compaction.lag.ms", "5")],
                &[]
            ),
            Ok(())
        );
        let rejected = Err(String::from(
            "conflict topic config setting min.compaction.lag.ms (6) > max.compaction.lag.ms (5)",
        ));
        assert_eq!(
            check(
                &[("min.compaction.lag.ms", "6"), ("max.compaction.lag.ms", "5")],
                &[]
            ),
            rejected
        );
        // The key that the topic does not set comes from the cluster-wide default.
        let of_cluster = [("log.cleaner.max.compaction.lag.ms", "5")];
        assert_eq!(check(&[("min.compaction.lag.ms", "6")], &of_cluster), rejected);
        let both = [("log.cleaner.min.compaction.lag.ms", "6"), of_cluster[0]];
        assert_eq!(check(&[("max.compaction.lag.ms", "5")], &both), rejected);
        assert_eq!(check(&[], &both), Ok(()));
    }
}
