//! The ids of deleted topics. Only this record, and never a topic's absence, allows a broker to remove the topic's data.

use imbl::{OrdSet, Vector};
use protocol::TopicId;

const ID_BYTES: usize = 16;

/// The most recent committed topic deletions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeletedTopics {
    oldest_first: Vector<TopicId>,
    ids: OrdSet<TopicId>,
}

impl DeletedTopics {
    /// The maximum number of topic deletions that are kept. They take 1 MiB in a snapshot's header. A broker that
    /// missed more deletions than this keeps the replicas of the oldest deleted topics as stray logs.
    pub const LIMIT: usize = 65_536;

    /// Whether the topic is known to be deleted.
    pub fn contains(&self, id: TopicId) -> bool {
        self.ids.contains(&id)
    }

    pub(crate) fn insert(&mut self, id: TopicId) {
        if self.ids.insert(id).is_none() {
            self.oldest_first.push_back(id);
        }
        if self.oldest_first.len() > Self::LIMIT
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.ids.remove(&oldest);
        }
    }

    /// Encodes `SnapshotHeader.deleted_topics`.
    pub(crate) fn encode(&self) -> Vec<u8> {
        self.oldest_first.iter().flat_map(|id| id.to_vec()).collect()
    }

    /// Decodes `SnapshotHeader.deleted_topics`; `None` if it is not a sequence of ids.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut deleted = Self::default();
        for id in bytes.chunks(ID_BYTES) {
            deleted.insert(TopicId::from_slice(id)?);
        }
        Some(deleted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_deletion_is_forgotten_at_the_limit() {
        let id = |n: usize| TopicId::from_slice(&(n as u128).to_be_bytes()).expect("16 bytes");
        let mut deleted = DeletedTopics::default();
        for n in 0..=DeletedTopics::LIMIT {
            deleted.insert(id(n));
        }
        assert!(!deleted.contains(id(0)));
        assert!(deleted.contains(id(1)) && deleted.contains(id(DeletedTopics::LIMIT)));
        assert_eq!(DeletedTopics::decode(&deleted.encode()), Some(deleted));
        assert_eq!(DeletedTopics::decode(&[0; 17]), None);
    }
}
