//! Stores the committed offsets of a group that a mirror link copies from its source.

use std::sync::Arc;

use protocol::{ErrorCode, LeaderEpoch, Offset, PartitionIndex};

use super::handling::GroupRequestHandler;
use super::ids::{GroupEpoch, GroupId, fits};
use super::records::{ConsumerGroupChange, ConsumerGroupMetadata, GroupStateChange, OffsetKey, OffsetValue};
use super::request::GroupReply;
use super::shard::Group;

/// A group's state in another cluster.
#[derive(Clone, Debug)]
pub struct ImportGroup {
    /// The group id.
    pub group_id: String,
    /// Whether the group uses the KIP-848 protocol. Its running members give up if they find no such group here.
    pub consumer_protocol: bool,
    /// Whether it is a share group, whose offsets are start offsets.
    pub share_group: bool,
    /// Its committed offsets.
    pub offsets: Vec<ImportOffset>,
}

/// A committed offset in another cluster.
#[derive(Clone, Debug)]
pub struct ImportOffset {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: PartitionIndex,
    /// The offset.
    pub offset: Offset,
    /// The leader epoch that was committed with it.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The client's metadata.
    pub metadata: String,
    /// A higher offset is replaced only if it was committed before this time, in milliseconds since 1970. A later one
    /// may come from a consumer that has moved here.
    pub rewind_before_ms: i64,
}

impl GroupRequestHandler<'_> {
    /// Imports a group, unless it has members here. Offsets that are up to date are not written again.
    pub(super) fn import(&mut self, import: &ImportGroup) {
        let (token, now) = (self.token, self.now);
        let id = GroupId::from(import.group_id.as_str());
        let (entry, mut fx) = self.group_or_new(id.as_str());
        if matches!(entry.group, Group::Share(_)) {
            return fx.respond_now(token, GroupReply::Import(ErrorCode::InconsistentGroupProtocol));
        }
        if !entry.is_empty() {
            return fx.respond_now(token, GroupReply::Import(ErrorCode::NonEmptyGroup));
        }
        if !import
            .offsets
            .iter()
            .all(|offset| fits(&offset.topic) && fits(&offset.metadata))
        {
            return fx.respond_now(token, GroupReply::Import(ErrorCode::OffsetMetadataTooLarge));
        }
        if import.consumer_protocol && matches!(entry.group, Group::Classic(_)) {
            if let Err(error) = entry.upgrade(&id, &mut fx) {
                return fx.respond_now(token, GroupReply::Import(error.error));
            }
            let group = ConsumerGroupMetadata {
                epoch: GroupEpoch::JOINING,
                metadata_hash: 0,
            };
            let created = GroupStateChange::Consumer(id.clone(), ConsumerGroupChange::Group(Some(group)));
            entry.write(vec![created], &mut fx);
        }
        let changed = import.offsets.iter().filter(|new| {
            entry.offsets.get(&new.topic, new.partition).is_none_or(|old| {
                let differs = (old.offset, old.leader_epoch, &*old.metadata)
                    != (new.offset, new.leader_epoch, &*new.metadata);
                // An old commit is rewritten even if it is equal, so that a delayed import cannot rewind it later.
                old.commit_timestamp_ms < new.rewind_before_ms || (differs && old.offset <= new.offset)
            })
        });
        let changes = changed.map(|new| {
            let key = OffsetKey {
                group: id.clone(),
                topic: Arc::clone(&new.topic),
                partition: new.partition,
            };
            let value = OffsetValue {
                offset: new.offset,
                leader_epoch: new.leader_epoch,
                metadata: new.metadata.as_str().into(),
                commit_timestamp_ms: now.wall_ms,
                expire_timestamp_ms: None,
                topic_id: fx.topics.view.topic_by_name(&new.topic).map(|topic| topic.id),
            };
            GroupStateChange::Offset(key, Some(value))
        });
        let changes = changes.collect();
        entry.write(changes, &mut fx);
        fx.respond_after_commit(token, GroupReply::Import(ErrorCode::None));
    }
}
