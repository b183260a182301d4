//! The metadata of tiered storage: the object store, the tiered topics, and one pointer per partition.
//!
//! The lists of segments are in the store. The image names only each partition's current manifest, so it does not grow
//! with the retained data. Committing that name is the only fence against a deposed leader ([`commit_records`]).

mod apply;
mod commit;
mod encode;
mod reboots;
mod state;
mod table_erasures;
mod table_holds;
mod tables;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use protocol::grpc::v1::{
    InheritedTierDirectory, ManifestSummary, TableHoldRecord, TierPurgeState, TierRebootRecord, TierRollback,
    TierStateRecord,
};
use protocol::{BrokerId, Offset, PartitionIndex, TopicId, TopicPartition};

pub use commit::{TierCommitError, commit_records, truncation_records};
pub(crate) use encode::snapshot_records;
pub use encode::{pointer_record, purge_record, store_record, topic_record, untiered_record};
pub use state::state_records;
pub use table_erasures::{ErasedOffsets, table_erasure_records};
pub use table_holds::table_hold_records;
pub use tables::{
    TABLES_DIRECTORY, TablePointer, commit_table_records, create_table_records, delete_table_records,
    is_table_directory,
};

use crate::ClusterImage;

/// The store's id in a cluster that has restored topics and cannot write a marker. Any other id may replace it.
pub const READ_ONLY_STORE: &str = "read-only";

/// The tiered storage part of the cluster image.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TieringImage {
    /// The id of the marker object that identifies the cluster's store, once a broker has written one.
    pub store: Option<String>,
    /// The topics with `remote.storage.enable=true`.
    pub topics: OrdMap<TopicId, Arc<TieredTopic>>,
    /// The Iceberg tables, including those of deleted topics that can still be restored.
    pub tables: OrdMap<TopicId, Arc<TablePointer>>,
    /// The partitions in which cleanup waits for a table, or has stopped waiting.
    pub table_holds: OrdMap<TopicPartition, TableHoldRecord>,
    /// The records whose rows were erased. They outlast a table, and go with its topic.
    pub table_erasures: OrdMap<TopicPartition, ErasedOffsets>,
    /// The recent reboots of all brokers, by the owner's generation before each.
    pub reboots: OrdMap<u64, Arc<TierRebootRecord>>,
    /// The directories that no topic uses any more, and whose objects are to be deleted.
    pub purges: OrdMap<String, TierPurgeState>,
    /// The store's owner, and the brokers that can use it.
    pub state: Arc<TierStateRecord>,
    /// The finished steps of restores into this cluster.
    pub restore_steps: OrdSet<String>,
}

/// A topic whose records are uploaded to the object store.
#[derive(Clone, Debug, PartialEq)]
pub struct TieredTopic {
    /// The directory to which the topic's leaders write.
    pub directory: String,
    /// The directories that the topic was restored from, newest first.
    pub inherited: Vec<InheritedTierDirectory>,
    /// The pointers of the partitions that have committed one.
    pub pointers: OrdMap<PartitionIndex, TierPointer>,
}

/// The committed state of a tiered partition. Only a mirror's truncation lowers its offsets.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TierPointer {
    /// The offset below which retention or DeleteRecords has deleted the records, both local and remote.
    pub log_start: Offset,
    /// The current manifest, unless nothing has been uploaded yet.
    pub manifest: Option<Arc<ManifestSummary>>,
}

impl TierPointer {
    /// The tiered end: the offset after the last uploaded record.
    pub fn end(&self) -> Offset {
        Offset(self.manifest.as_ref().map_or(0, |manifest| manifest.end_offset))
    }

    /// The manifest's sequence number, or 0 if there is none.
    pub fn sequence(&self) -> u64 {
        self.manifest.as_ref().map_or(0, |manifest| manifest.sequence)
    }

    /// The transactions that restores have aborted, oldest restore first.
    pub fn rollbacks(&self) -> &[TierRollback] {
        self.manifest.as_ref().map_or(&[], |manifest| &manifest.rollbacks)
    }

    /// Whether the store has records that are not deleted.
    pub fn has_remote_records(&self) -> bool {
        self.log_start < self.end()
    }

    /// The offset below which records may have been lost with a store instead of deleted. The cluster has replaced its
    /// store `replacements` times.
    pub fn lost_below(&self, replacements: u32) -> Offset {
        match &self.manifest {
            None => Offset::ZERO,
            Some(manifest) if manifest.store_replacements == replacements => {
                Offset(manifest.lost_below).min(self.log_start)
            }
            Some(_) => self.log_start,
        }
    }

    /// Where a log with the offsets `start` to `end` begins to have other records than a claim has taken from the store.
    /// Leader epochs do not show that, because both copies of the cluster may have used the same ones.
    pub fn superseded_from(&self, start: Offset, end: Offset) -> Option<Offset> {
        let manifest = self.manifest.as_ref()?;
        let from = start.max(Offset(manifest.claimed_from));
        (from < end.min(Offset(manifest.claimed_until))).then_some(from)
    }

    /// The offset below which no local copy is needed, because the records are uploaded or deleted.
    pub fn evictable_below(&self) -> Offset {
        self.end().max(self.log_start)
    }

    /// The first offset that consumers can read from a replica whose own log begins at `local_start`.
    pub fn visible_start(&self, local_start: Offset) -> Offset {
        if self.has_remote_records() {
            self.log_start
        } else {
            self.log_start.max(local_start)
        }
    }

    /// Whether the store has records, and has all of those that a log which begins at `local_start` lacks.
    pub fn precedes(&self, local_start: Offset) -> bool {
        self.has_remote_records() && local_start <= self.end()
    }
}

impl TieredTopic {
    /// The directories in which the topic may delete objects.
    pub fn owned_directories(&self) -> impl Iterator<Item = &str> {
        let owned = self.inherited.iter().filter(|inherited| inherited.owned);
        std::iter::once(self.directory.as_str()).chain(owned.map(|inherited| inherited.directory.as_str()))
    }

    /// All directories from which the topic may read, newest first.
    pub fn directories(&self) -> impl Iterator<Item = &str> {
        let inherited = self
            .inherited
            .iter()
            .map(|inherited| inherited.directory.as_str());
        std::iter::once(self.directory.as_str()).chain(inherited)
    }

    /// Whether the topic may delete the object `key`.
    pub fn owns(&self, key: &str) -> bool {
        self.owned_directories()
            .any(|directory| is_inside(key, directory))
    }

    /// A partition's pointer, which is empty until its first commit.
    pub fn pointer(&self, partition: PartitionIndex) -> TierPointer {
        self.pointers.get(&partition).cloned().unwrap_or_default()
    }
}

/// Whether `key` is below `directory`.
pub fn is_inside(key: &str, directory: &str) -> bool {
    key.strip_prefix(directory)
        .is_some_and(|rest| rest.starts_with('/'))
}

impl TieringImage {
    /// A partition's pointer, or `None` if its topic is not tiered.
    pub fn pointer(&self, tp: TopicPartition) -> Option<TierPointer> {
        Some(self.topics.get(&tp.topic_id)?.pointer(tp.partition))
    }

    /// Whether the store has objects of this cluster, so that it must not be replaced by another one.
    pub fn is_store_in_use(&self) -> bool {
        let mut pointers = self.topics.values().flat_map(|topic| topic.pointers.values());
        !self.purges.is_empty()
            || pointers.any(|pointer| pointer.manifest.is_some())
            || self.tables.values().any(|table| table.sequence > 0)
    }

    /// Whether any topic is tiered or has a table.
    pub fn has_topics_or_tables(&self) -> bool {
        !self.topics.is_empty() || !self.tables.is_empty()
    }

    /// Ends a topic's tiering, and schedules the directories that it owns for a purge.
    pub(crate) fn remove_topic(&mut self, id: TopicId) {
        if let Some(topic) = self.topics.remove(&id) {
            for directory in topic.owned_directories() {
                self.purges
                    .insert(directory.to_owned(), TierPurgeState::Scheduled);
            }
        }
    }
}

impl ClusterImage {
    /// The start offset of the last quorum recovery, or 0.
    pub fn last_recovery_start(&self) -> i64 {
        self.recoveries.last().map_or(0, |recovery| recovery.start.get())
    }

    /// Whether a quorum recovery may have lost commits that the store still has. No replica of a tiered partition becomes the
    /// leader meanwhile, because it would reuse the offsets of uploaded records.
    pub fn is_behind_store(&self) -> bool {
        self.last_recovery_start() != self.tiering.state.caught_up_recovery
    }

    /// Whether the broker's last check of the store succeeded.
    pub fn can_use_store(&self, broker: BrokerId) -> bool {
        self.tiering.state.ready_brokers.contains(&broker.get())
    }

    /// A directory for a topic that becomes tiered after this image: `LINEAGE/TOPIC_ID.GENERATION`.
    pub fn new_tier_directory(&self, topic: TopicId) -> String {
        let lineage = self.lineage.map_or_default(|lineage| lineage.id);
        self.unused_directory(&format!("{lineage}/{topic}"))
    }

    /// Appends a generation to `stem`. It is at least the next metadata offset, so no directory is used twice.
    fn unused_directory(&self, stem: &str) -> String {
        let mut generation = self.offset.map_or(0, |offset| offset.next().get());
        loop {
            let directory = format!("{stem}.{generation}");
            // A record that is still in flight may have ended the last generation.
            if !self.tiering.purges.contains_key(&directory) {
                return directory;
            }
            generation += 1;
        }
    }
}
