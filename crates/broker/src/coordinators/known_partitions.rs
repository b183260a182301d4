//! Whether a transaction coordinator may accept partitions into a transaction.
//!
//! The transaction log stores topic names, and markers go to the topic that has the name in the coordinator's image. So
//! the coordinator must know the same topic as the partition's leader, not an older one of that name. Its successors
//! then know it too: their images contain their own election, which is newer than the image that was checked.

use std::collections::BTreeSet;

use coordinator::transaction::TransactionPartitions;
use metadata::ClusterImage;
use protocol::TopicId;

/// Whether the transaction coordinator's metadata `image` contains all of `partitions`, and their topics have the same
/// ids as on the partition leader (`topic_ids`). This detects a topic that was deleted and created again.
pub(crate) fn has_all_partitions(
    image: &ClusterImage,
    partitions: &TransactionPartitions,
    topic_ids: &BTreeSet<TopicId>,
) -> bool {
    topic_ids.iter().all(|id| image.topics.contains_key(id))
        && partitions.topics().all(|(name, indexes)| {
            let topic = image.topic(name.as_str());
            topic.is_some_and(|topic| indexes.iter().all(|index| topic.partitions.contains_key(index)))
        })
}
