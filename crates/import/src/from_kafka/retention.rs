//! Finds the records that Kafka has kept, and that the new node's defaults would delete.
//!
//! Kafka's metadata lacks the defaults from its files, so its logs are the only evidence of them. Ages count up to Kafka's
//! shutdown, because what has expired since then would be deleted by Kafka too.

use std::collections::BTreeMap;
use std::fs;
use std::time::{Duration, UNIX_EPOCH};

use metadata::configs::{NodeDefaults, TopicSettings, node_keys, topic_keys};
use metadata::{ClusterImage, ConfigResource};

use super::ImportPlan;
use super::replica::{ADVICE, KafkaReplica};
use crate::error::{MigrationError, Result, abridged, io_error, reject};
use crate::kafka_node::CLEAN_SHUTDOWN_FILE;
use crate::segments;

/// Kafka checks its retention only from time to time, by default every five minutes.
const KAFKA_CHECK_DELAY: Duration = Duration::from_secs(3600);

impl ImportPlan {
    /// Fails if a broker with the configuration `node` would delete records that Kafka's defaults have kept.
    pub fn check_retention(&self, node: &NodeDefaults) -> Result<(), MigrationError> {
        let mut topics = BTreeMap::new();
        for target in &self.targets {
            let Some((source, _)) = &target.source else {
                continue;
            };
            let marker = source.join(CLEAN_SHUTDOWN_FILE);
            let stopped = fs::metadata(&marker).and_then(|file| file.modified());
            let stopped = stopped.map_err(io_error("inspect", &marker))?;
            let checked = stopped
                .duration_since(UNIX_EPOCH)
                .unwrap_or_default()
                .saturating_sub(KAFKA_CHECK_DELAY);
            for replica in &target.replicas {
                if !topics.contains_key(&replica.name.0)
                    && let Some(why) = would_delete(&self.image, node, replica, checked)?
                {
                    topics.insert(&replica.name.0, why);
                }
            }
        }
        if topics.is_empty() {
            return Ok(());
        }
        let lines = topics.iter().map(|(topic, why)| format!("topic {topic} {why}"));
        reject!(
            "this node's defaults would delete records that Kafka has kept:\n  {}\nCopy log.retention.* and {} from Kafka's \
             file into this node's. To import anyway and let those records be deleted, add --accept-shorter-retention",
            abridged(lines.collect()).join("\n  "),
            node_keys::LOG_CLEANUP_POLICY
        )
    }
}

/// Explains why a default of `node` deletes more of a replica than Kafka did. `checked` is a time since 1970 after which Kafka
/// has applied its retention.
fn would_delete(
    image: &ClusterImage,
    node: &NodeDefaults,
    replica: &KafkaReplica,
    checked: Duration,
) -> Result<Option<String>> {
    let settings = TopicSettings::resolve(image, &replica.name.0, node);
    let topic = ConfigResource::Topic(replica.name.0.clone());
    let inherits = |key| image.config(&topic, key).is_none();
    let segments = segments::list(&replica.dir)?;
    let Some(oldest) = segments.first().filter(|_| settings.cleanup_policy.delete) else {
        return Ok(None);
    };
    let inherits_policy = inherits(topic_keys::CLEANUP_POLICY.name);
    if inherits_policy && !settings.cleanup_policy.compact && replica.first_dirty.is_some() {
        return Ok(Some(
            "was compacted by Kafka, and would have cleanup.policy=delete".to_owned(),
        ));
    }
    // A busy log can exceed its limit between two checks, but hardly by this much.
    if let Some(limit) = settings.retention_bytes
        && (inherits_policy || inherits(topic_keys::RETENTION_BYTES.name))
        && segments.len() > 2
        && (replica.bytes - oldest.bytes) / 2 > limit
    {
        return Ok(Some(format!(
            "has {} bytes in a partition, and would have retention.bytes={limit}",
            replica.bytes
        )));
    }
    if let Some(retention) = settings.retention
        && (inherits_policy || inherits(topic_keys::RETENTION_MS.name))
        && segments::is_older_than(
            oldest,
            checked.saturating_sub(retention).as_millis() as i64,
            ADVICE,
        )?
    {
        let millis = retention.as_millis();
        return Ok(Some(format!(
            "would have retention.ms={millis}, and had older records when Kafka stopped"
        )));
    }
    Ok(None)
}
