//! Stores the offsets that come from a mirror link's source or from a backup, and lowers offsets after a truncation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::grpc::v1::{GroupPositionScan, ImportedGroup};
use protocol::{ErrorCode, LeaderEpoch, Offset, PartitionIndex};

use super::config::GroupConfig;
use super::effects::GroupEventContext;
use super::handling::GroupRequestHandler;
use super::ids::{GroupEpoch, GroupId, fits};
use super::offsets::tombstone;
use super::positions::{ImportAction, Position, PositionReports, decide_import};
use super::records::{
    ConsumerGroupChange, ConsumerGroupMetadata, GroupStateChange, OffsetKey, OffsetValue, PositionWriter,
};
use super::request::GroupReply;
use super::shard::{Group, GroupWithOffsets};

/// The retriable error for an import that a later one has overtaken.
pub(super) const OUTDATED: ErrorCode = ErrorCode::UnstableOffsetCommit;

fn position_of(value: &OffsetValue) -> Position {
    Position {
        offset: value.offset,
        origin: value.origin.as_deref().copied(),
    }
}

fn stored(group: &GroupId, topic: &str, partition: PartitionIndex, value: OffsetValue) -> GroupStateChange {
    let key = OffsetKey {
        group: group.clone(),
        topic: topic.into(),
        partition,
    };
    GroupStateChange::Offset(key, Some(value))
}

/// Whether an import needs a group without members. Only a link can report the topics that it has skipped.
pub(super) fn needs_empty_group(import: &ImportedGroup) -> bool {
    import.offsets.iter().any(|offset| offset.source.is_none())
}

impl GroupRequestHandler<'_> {
    pub(super) fn import(&mut self, import: &ImportedGroup) {
        let id = GroupId::from(import.group_id.as_str());
        for offset in &import.offsets {
            self.shard.deleted.note_offset_in(&offset.topic);
        }
        let (entry, mut fx) = self.group_or_new(id.as_str());
        let reports = entry
            .prepare_import(&id, import, &mut fx)
            .and_then(|()| entry.import(&id, import, &mut fx));
        self.respond_after_commit(GroupReply::Import(
            reports.map(|reports| reports.finish(id.as_str(), false)),
        ));
    }

    /// Applies a scan to the groups of all types, including those with members.
    pub(super) fn scan_positions(&mut self, scan: &GroupPositionScan) {
        let shard = &mut *self.shard;
        let mut fx = GroupEventContext::new(
            self.now,
            &shard.config,
            &shard.topics,
            &mut shard.timers,
            self.outcome,
        );
        let mut reports = Vec::new();
        for (id, entry) in &mut shard.groups {
            reports.extend(match &mut entry.group {
                Group::Share(group) => group
                    .scan(scan, &mut shard.share_state_epochs, &mut fx)
                    .finish(id.as_str(), true),
                _ => entry.scan(id, scan, &mut fx).finish(id.as_str(), false),
            });
        }
        shard
            .groups
            .retain(|_, entry| !entry.is_vacant() || entry.retained_while_vacant);
        self.respond_after_commit(GroupReply::Import(Ok(reports)));
    }
}

impl GroupWithOffsets {
    /// Whether a member or an open transaction may be about to commit for this partition.
    fn is_consuming(&self, topic: &str, partition: PartitionIndex, config: &GroupConfig) -> bool {
        let is_subscribed = match &self.group {
            Group::Classic(group) => group.offset_delete_error().is_some() || group.is_subscribed_to(topic),
            Group::Consumer(group) => group.is_subscribed_to(topic),
            Group::Streams(group) => group.is_subscribed_to(topic),
            Group::Share(_) => false,
        };
        (is_subscribed && !self.is_empty() && !config.have_clients_moved)
            || self.offsets.waiting().has(topic, partition)
    }

    /// A copied offset as the group's own, because members here rely on it. They may never commit in an idle partition.
    fn taken_over(&self, topic: &str, partition: PartitionIndex) -> Option<OffsetValue> {
        let mut value = self.offsets.get(topic, partition)?;
        // A later record would keep a pending offset from taking effect.
        if position_of(&value).writer() != PositionWriter::Link
            || self.offsets.waiting().has(topic, partition)
        {
            return None;
        }
        value.origin.as_mut()?.writer = PositionWriter::Client;
        Some(value)
    }

    /// The topics in which clients have committed here.
    fn topics_with_own_offsets(&self) -> BTreeSet<Arc<str>> {
        let own = self
            .offsets
            .iter()
            .filter(|(.., value)| position_of(value).writer() == PositionWriter::Client);
        own.map(|(topic, ..)| Arc::clone(topic)).collect()
    }

    /// Validates an import, and gives the group the source's protocol.
    fn prepare_import(
        &mut self,
        id: &GroupId,
        import: &ImportedGroup,
        fx: &mut GroupEventContext<'_>,
    ) -> Result<(), ErrorCode> {
        if matches!(self.group, Group::Share(_)) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        if !self.is_empty() && needs_empty_group(import) {
            return Err(ErrorCode::NonEmptyGroup);
        }
        if !import
            .offsets
            .iter()
            .all(|offset| fits(&offset.topic) && fits(&offset.metadata))
        {
            return Err(ErrorCode::OffsetMetadataTooLarge);
        }
        if import.consumer_protocol && self.is_empty() && matches!(self.group, Group::Classic(_)) {
            self.upgrade(id, fx).map_err(|error| error.error)?;
            let group = ConsumerGroupMetadata {
                epoch: GroupEpoch::JOINING,
                metadata_hash: 0,
            };
            let created = GroupStateChange::Consumer(id.clone(), ConsumerGroupChange::Group(Some(group)));
            self.write(vec![created], fx);
        }
        Ok(())
    }

    fn import(
        &mut self,
        id: &GroupId,
        import: &ImportedGroup,
        fx: &mut GroupEventContext<'_>,
    ) -> Result<PositionReports, ErrorCode> {
        let (mut changes, mut reports) = (Vec::new(), PositionReports::default());
        for new in &import.offsets {
            let (partition, leader_epoch) = (
                PartitionIndex(new.partition),
                LeaderEpoch::from_wire(new.leader_epoch),
            );
            if new.source.is_some() && self.is_consuming(&new.topic, partition, fx.config) {
                reports.in_use(new);
                changes.extend(
                    self.taken_over(&new.topic, partition)
                        .map(|value| stored(id, &new.topic, partition, value)),
                );
                continue;
            }
            let old = self.offsets.get(&new.topic, partition);
            let old = old.as_ref();
            let has_other_details =
                old.is_some_and(|old| (old.leader_epoch, &*old.metadata) != (leader_epoch, &*new.metadata));
            let position = old.map(position_of);
            let value = match (decide_import(position, new, has_other_details), old) {
                (ImportAction::Outdated, _) => return Err(OUTDATED),
                (ImportAction::Replace(origin), _) => OffsetValue {
                    offset: Offset(new.offset),
                    leader_epoch,
                    metadata: new.metadata.as_str().into(),
                    commit_timestamp_ms: fx.now.wall_ms,
                    expire_timestamp_ms: None,
                    topic_id: fx.topics.view.topic_by_name(&new.topic).map(|topic| topic.id),
                    origin: origin.map(Box::new),
                    loss: None,
                    unsubscribed_ms: None,
                },
                (ImportAction::Mark(origin), Some(old)) if old.expire_timestamp_ms.is_none() => {
                    reports.kept(position, new);
                    OffsetValue {
                        origin: Some(Box::new(origin)),
                        ..old.clone()
                    }
                }
                (ImportAction::Mark(_) | ImportAction::Skip, _) => {
                    reports.kept(position, new);
                    continue;
                }
            };
            changes.push(stored(id, &new.topic, partition, value));
        }
        // A group that has moved here expires at the source, but still needs the copies for its idle partitions.
        let moved = self.topics_with_own_offsets();
        for deleted in &import.deleted_offsets {
            let partition = PartitionIndex(deleted.partition);
            let old = self
                .offsets
                .get(&deleted.topic, partition)
                .as_ref()
                .map(position_of);
            if moved.contains(deleted.topic.as_str())
                || self.is_consuming(&deleted.topic, partition, fx.config)
            {
                reports.in_use(deleted);
            } else if old.is_some_and(|old| old.follows_deletion(deleted)) {
                changes.push(tombstone(id, &deleted.topic.as_str().into(), partition));
            }
        }
        let has_changed = !changes.is_empty();
        self.write(changes, fx);
        if has_changed && self.offsets.is_empty() && self.is_abandoned() {
            // The source may reuse the name for a group of another type.
            self.write(self.deletion(id), fx);
        }
        Ok(reports)
    }

    fn scan(
        &mut self,
        id: &GroupId,
        scan: &GroupPositionScan,
        fx: &mut GroupEventContext<'_>,
    ) -> PositionReports {
        let limit_of = |topic: &str, partition: PartitionIndex| {
            scan.topics.get(topic)?.partitions.get(&partition.get()).copied()
        };
        // Any later record for the partition keeps a pending offset from taking effect.
        let mut pending = BTreeMap::new();
        for open in self.offsets.waiting().snapshot() {
            if let (Some(value), Some(limit)) = (open.value, limit_of(&open.topic, open.partition))
                && value.offset.get() > limit.end_offset
            {
                pending.insert((open.topic, open.partition), value.offset);
            }
        }
        let (mut changes, mut reports) = (Vec::new(), PositionReports::default());
        for (topic, partition, old) in self.offsets.of_topics(|topic| scan.topics.contains_key(topic)) {
            let reach = pending
                .remove(&(Arc::clone(topic), partition))
                .unwrap_or(old.offset);
            let position = position_of(&old);
            let limited = limit_of(topic, partition).and_then(|limit| position.limited(reach, limit));
            reports.scanned(topic, partition, limited.unwrap_or(position));
            let Some(new) = limited else { continue };
            let mut value = OffsetValue {
                offset: new.offset,
                expire_timestamp_ms: None,
                origin: new.origin.map(Box::new),
                ..old.clone()
            };
            if new.offset < old.offset {
                // Both describe a record that is gone.
                (value.leader_epoch, value.metadata) = (None, Box::default());
            }
            changes.push(stored(id, topic, partition, value));
        }
        changes.extend(
            pending
                .keys()
                .map(|(topic, partition)| tombstone(id, topic, *partition)),
        );
        if !scan.validate_only {
            self.write(changes, fx);
        }
        reports
    }
}
