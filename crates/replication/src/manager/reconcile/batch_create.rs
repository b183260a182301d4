//! Creates the logs of new replicas in batches, before the replicas get their roles.

use std::{collections::HashMap, sync::Arc};

use metadata::ClusterImage;
use protocol::{DirectoryId, TopicId, TopicPartition};
use storage::{LogConfig, LogCreationRequest};

use super::super::ReplicaManager;

/// The number of logs that one disk thread creates at a time. That takes a few tenths of a second, during which the
/// other threads serve clients.
pub(super) const BATCH: usize = 1024;

impl ReplicaManager {
    /// Whether the broker has neither a replica nor a log of the partition.
    pub(super) fn is_new(&self, tp: TopicPartition) -> bool {
        self.shared.logs.directory_of(tp).is_none() && !self.partitions.read().contains_key(&tp)
    }

    /// Creates the logs of new partitions in bulk before their replicas are opened, for the partitions that the
    /// metadata assigns to a log directory. See [`storage::LogManager::create_ahead`].
    pub(super) async fn create_ahead(
        &self,
        partitions: &[TopicPartition],
        image: &ClusterImage,
        configs: &HashMap<TopicId, LogConfig>,
    ) {
        let mut by_directory = HashMap::<DirectoryId, Vec<LogCreationRequest>>::new();
        for &partition in partitions {
            if let Some((topic, record)) = self.wanted(image, partition)
                && let Some(home) = record.directory_of(self.shared.broker)
            {
                by_directory.entry(home).or_default().push(LogCreationRequest {
                    partition,
                    topic: topic.name.clone(),
                    config: configs[&partition.topic_id].clone(),
                });
            }
        }
        let created = by_directory.into_iter().map(|(home, new)| {
            let logs = Arc::clone(&self.shared.logs);
            self.shared.run_for_metadata(move || logs.create_ahead(home, new))
        });
        // If the disk threads have stopped, the next step reports that for each replica.
        futures::future::join_all(created).await;
    }
}
