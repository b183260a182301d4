//! Keeps the strays of restorable topics out of the work for each metadata change. Nothing happens to them until their
//! topic is restored or purged.

use std::collections::{BTreeSet, HashMap, HashSet};

use metadata::{ClusterImage, undelete::UndeleteImage};
use protocol::{DirectoryId, TopicId, TopicPartition};
use storage::{LogManager, StrayLog};

#[derive(Debug, Default)]
pub(super) struct StrayTracker {
    /// The replicas that were assigned to this broker earlier, and whose logs may therefore be deleted.
    pub(super) earlier_assignment: HashSet<(DirectoryId, TopicPartition)>,
    /// The earlier assignments of restorable topics.
    postponed: HashMap<TopicId, Vec<(DirectoryId, TopicPartition)>>,
    restorable: UndeleteImage,
    /// The topics that have strays and are not in `restorable`.
    topics: BTreeSet<Option<TopicId>>,
    /// The argument of [`LogManager::new_stray_topics`].
    cursor: u64,
}

impl StrayTracker {
    /// The strays whose topics are not restorable in `image`, which may be older than that of the previous call.
    pub(super) fn strays(&mut self, logs: &LogManager, image: &ClusterImage) -> Vec<StrayLog> {
        for topic in image.undelete.changed_since(&self.restorable) {
            self.topics.insert(Some(topic));
            self.earlier_assignment
                .extend(self.postponed.remove(&topic).unwrap_or_default());
        }
        self.restorable.clone_from(&image.undelete);
        self.topics.extend(logs.new_stray_topics(&mut self.cursor));
        self.topics.retain(|&topic| {
            topic.is_none_or(|id| !image.undelete.topics.contains_key(&id)) && logs.has_strays(topic)
        });
        logs.strays_of(self.topics.iter().copied())
    }

    /// Keeps only the earlier assignments of the copies `on_disk` and of the topics that can be restored.
    pub(super) fn forget_removed_copies(&mut self, on_disk: &HashSet<(DirectoryId, TopicPartition)>) {
        self.earlier_assignment.retain(|copy| {
            if self.restorable.topics.contains_key(&copy.1.topic_id) {
                self.postponed.entry(copy.1.topic_id).or_default().push(*copy);
            }
            on_disk.contains(copy)
        });
        self.earlier_assignment.shrink_to_fit();
    }
}
