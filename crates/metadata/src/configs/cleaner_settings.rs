//! A broker's settings for compaction as typed values, after defaults.

use std::time::Duration;

use super::{
    def::ConfigError,
    node_keys,
    resolve::{NodeDefaults, is_node_key_set, node_setting},
};
use crate::ClusterImage;

/// The amount of `log.cleaner.dedupe.buffer.size`, in bytes, that each cleaner thread's share must exceed.
const DEDUPE_BYTES_PER_THREAD: u64 = 1 << 20;

/// The `log.cleaner.*` settings: the threads, memory and I/O that compaction may use on one node.
#[derive(Clone, Debug, PartialEq)]
pub struct CleanerSettings {
    /// `log.cleaner.enable`.
    pub enabled: bool,
    /// `log.cleaner.threads`.
    pub threads: usize,
    /// `log.cleaner.dedupe.buffer.size`, in bytes over all threads.
    pub dedupe_buffer_bytes: u64,
    /// Whether that size was configured, and is not the built-in default.
    pub is_dedupe_buffer_set: bool,
    /// `log.cleaner.io.buffer.load.factor`, 0 to 1.
    pub load_factor: f64,
    /// `log.cleaner.io.buffer.size`, in bytes over all threads.
    pub io_buffer_bytes: u64,
    /// `log.cleaner.io.max.bytes.per.second`, over all threads.
    pub max_bytes_per_second: f64,
    /// `log.cleaner.backoff.ms`.
    pub backoff: Duration,
}

impl CleanerSettings {
    /// Resolves the node's log cleaner settings from the metadata `image` and its static configuration.
    pub fn resolve(image: &ClusterImage, node: &NodeDefaults) -> Self {
        Self {
            enabled: node_setting(image, node, node_keys::LOG_CLEANER_ENABLE),
            threads: node_setting(image, node, node_keys::LOG_CLEANER_THREADS),
            dedupe_buffer_bytes: node_setting(image, node, node_keys::LOG_CLEANER_DEDUPE_BUFFER_SIZE),
            is_dedupe_buffer_set: is_node_key_set(
                image,
                node,
                node_keys::LOG_CLEANER_DEDUPE_BUFFER_SIZE.name,
            ),
            load_factor: node_setting(image, node, node_keys::LOG_CLEANER_IO_BUFFER_LOAD_FACTOR),
            io_buffer_bytes: node_setting(image, node, node_keys::LOG_CLEANER_IO_BUFFER_SIZE),
            max_bytes_per_second: node_setting(image, node, node_keys::LOG_CLEANER_IO_MAX_BYTES_PER_SECOND),
            backoff: Duration::from_millis(node_setting(image, node, node_keys::LOG_CLEANER_BACKOFF_MS)),
        }
    }

    /// The size of one thread's offset map. Unless a size is configured, the threads divide `default_bytes`.
    pub fn map_bytes(&self, default_bytes: usize) -> u64 {
        let threads = self.threads.max(1) as u64;
        if self.is_dedupe_buffer_set {
            self.dedupe_buffer_bytes / threads
        } else {
            (default_bytes as u64 / threads).max(DEDUPE_BYTES_PER_THREAD)
        }
    }

    /// Checks that the settings are consistent. As in Kafka, each thread needs more than 1 MiB for its offset map;
    /// otherwise a log with many keys would take too many passes.
    pub fn check(&self) -> Result<(), ConfigError> {
        let share = self.dedupe_buffer_bytes / self.threads.max(1) as u64;
        if share > DEDUPE_BYTES_PER_THREAD {
            return Ok(());
        }
        Err(ConfigError::Conflict(format!(
            "log.cleaner.dedupe.buffer.size={} is too small for log.cleaner.threads={}: \
             each thread needs more than {DEDUPE_BYTES_PER_THREAD} bytes (1 MiB)",
            self.dedupe_buffer_bytes, self.threads
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ConfigResource, records};

    #[test]
    fn only_the_default_size_of_the_maps_follows_the_memory_limit() {
        let map_mib = |key: &str, value: &str| {
            let node = NodeDefaults::new([(key.to_owned(), value.to_owned())].into());
            CleanerSettings::resolve(&ClusterImage::default(), &node).map_bytes(8 << 20) >> 20
        };
        assert_eq!(map_mib("log.cleaner.threads", "2"), 4);
        assert_eq!(map_mib("log.cleaner.threads", "100"), 1);
        assert_eq!(map_mib("log.cleaner.dedupe.buffer.size", "134217728"), 128);
    }

    #[test]
    fn defaults_match_kafka_and_dynamic_values_take_precedence() {
        let node = NodeDefaults::new([("log.cleaner.threads".to_owned(), "3".to_owned())].into());
        let settings = CleanerSettings::resolve(&ClusterImage::default(), &node);
        let expected = CleanerSettings {
            enabled: true,
            threads: 3,
            dedupe_buffer_bytes: 128 << 20,
            is_dedupe_buffer_set: false,
            load_factor: 0.9,
            io_buffer_bytes: 512 << 10,
            max_bytes_per_second: f64::MAX,
            backoff: Duration::from_secs(15),
        };
        assert_eq!(settings, expected);
        let live = records::config_record(
            &ConfigResource::ClusterDefault,
            "log.cleaner.io.max.bytes.per.second",
            Some("1000.5"),
        );
        let image = ClusterImage::default().speculate(&[live]).expect("fits");
        let rate = CleanerSettings::resolve(&image, &node).max_bytes_per_second;
        assert!((rate - 1000.5).abs() < f64::EPSILON);
    }

    #[test]
    fn each_thread_needs_its_share_of_memory() {
        let settings = |threads: &str, bytes: &str| {
            let values = [
                ("log.cleaner.threads", threads),
                ("log.cleaner.dedupe.buffer.size", bytes),
            ];
            let values = values.map(|(key, value)| (key.to_owned(), value.to_owned()));
            CleanerSettings::resolve(&ClusterImage::default(), &NodeDefaults::new(values.into()))
        };
        assert_eq!(settings("1", "1048577").check(), Ok(()));
        assert_eq!(settings("127", "134217728").check(), Ok(()));
        let error = settings("128", "134217728").check().expect_err("1 MiB each");
        assert_eq!(
            error.to_string(),
            "log.cleaner.dedupe.buffer.size=134217728 is too small for log.cleaner.threads=128: \
             each thread needs more than 1048576 bytes (1 MiB)"
        );
    }
}
