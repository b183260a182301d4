//! Keeps the committed offsets of deleted topics that can still be restored.
//!
//! Clients must not see those offsets, and a new topic with the same name must not inherit them. So they move to records
//! that are keyed by topic id, and move back if the topic returns. Each move writes the new record before the tombstone.
//! Share groups' windows are keyed by topic id already, and only have to stay.

use std::collections::{BTreeMap, BTreeSet};

use protocol::{ProducerId, TopicId, TopicName, batch::TransactionOutcome};

use super::{
    effects::GroupEventContext,
    records::{GroupStateChange, OffsetKey, OffsetValue, RetainedOffsetKey},
    request::GroupCoordinatorResult,
    shard::{Group, GroupShard},
    topics::TopicsView,
};
use crate::runtime::EventTime;

/// A shard's retained offsets, and the moves that it has yet to write.
#[derive(Debug, Default)]
pub(super) struct DeletedTopicOffsets {
    retained: BTreeMap<RetainedOffsetKey, OffsetValue>,
    /// The names whose offsets belong to a topic that is gone, with that topic's id.
    vacated: BTreeMap<TopicName, TopicId>,
    /// The topics whose share group windows must be deleted.
    purged: BTreeSet<TopicId>,
    /// The existing topics whose restoration this shard has seen.
    restored: BTreeSet<TopicId>,
    /// The offsets of transactions that were open at the deletion, each with its outcome once that is known.
    pending: BTreeMap<RetainedOffsetKey, (OffsetValue, Option<TransactionOutcome>)>,
    is_due: bool,
}

impl DeletedTopicOffsets {
    pub(super) fn apply(&mut self, key: RetainedOffsetKey, value: Option<OffsetValue>) {
        match (key.transaction_of, value) {
            (None, Some(value)) => drop(self.retained.insert(key, value)),
            (None, None) => drop(self.retained.remove(&key)),
            (Some(_), Some(value)) => drop(self.pending.insert(key, (value, None))),
            (Some(_), None) => drop(self.pending.remove(&key)),
        }
    }

    /// Topics may have been restored or purged while the partition had no coordinator.
    pub(super) fn loaded(&mut self) {
        self.is_due |= !self.retained.is_empty();
    }

    /// Whether there may be records to write.
    pub(super) fn is_due(&self) -> bool {
        self.is_due
    }

    pub(super) fn topics_changed(&mut self, old: &TopicsView, new: &TopicsView) {
        let mut gone: Vec<_> = self
            .restored
            .iter()
            .filter(|&&id| new.topic_by_id(id).is_none())
            .filter_map(|&id| old.topic_by_id(id))
            .map(|topic| (&topic.name, topic.id))
            .collect();
        if gone.is_empty() && old.restorable == new.restorable {
            return;
        }
        self.is_due = true;
        self.restored.retain(|&id| new.topic_by_id(id).is_some());
        for (&id, name) in new
            .restorable
            .iter()
            .filter(|(id, _)| !old.restorable.contains_key(*id))
        {
            match old.topic_by_name(name.as_str()) {
                Some(holder) if new.topic_by_id(holder.id).is_none() => gone.push((name, holder.id)),
                // No coordinator may have seen the deletion.
                None if new.topic_by_name(name.as_str()).is_none() => gone.push((name, id)),
                _ => {}
            }
        }
        for (&id, name) in old
            .restorable
            .iter()
            .filter(|(id, _)| !new.restorable.contains_key(*id))
        {
            if new.topic_by_id(id).is_some() {
                self.restored.insert(id);
                gone.extend(old.topic_by_name(name.as_str()).map(|holder| (name, holder.id)));
            } else {
                self.purged.insert(id);
            }
        }
        for (name, id) in gone {
            // Nothing is committed while moves are unwritten, so the offsets are those of the first topic that left.
            self.vacated.entry(name.clone()).or_insert(id);
        }
    }

    pub(super) fn transaction_ended(&mut self, producer: ProducerId, end: TransactionOutcome) {
        let own = self
            .pending
            .iter_mut()
            .filter(|(key, _)| key.transaction_of == Some(producer));
        for (_, (_, outcome)) in own {
            outcome.get_or_insert(end);
            self.is_due = true;
        }
    }

    /// Whether the name belongs to a restored topic. A late notice of its predecessor's deletion must leave its offsets.
    pub(super) fn is_restored(&self, view: &TopicsView, name: &str) -> bool {
        view.topic_by_name(name)
            .is_some_and(|topic| self.restored.contains(&topic.id))
    }

    /// Whether a group's offsets in a restored topic are not back yet. A consumer that found none would reset its position.
    pub(super) fn is_restoring(&self, view: &TopicsView, group: &str) -> bool {
        let is_awaited =
            |key: &RetainedOffsetKey| key.group.as_str() == group && view.topic_by_id(key.topic).is_some();
        self.pending.keys().any(is_awaited) || self.is_due && self.retained.keys().any(is_awaited)
    }
}

impl GroupShard {
    /// Writes the moves that deletions, restorations and purges of topics require.
    pub(super) fn settle_deleted_topics(&mut self, now: EventTime, outcome: &mut GroupCoordinatorResult) {
        if !std::mem::take(&mut self.deleted.is_due) {
            return;
        }
        let retained = self.retain_offsets();
        self.write_all(retained, outcome);
        let released = self.release_offsets(now);
        self.write_all(released, outcome);
        let purged = std::mem::take(&mut self.deleted.purged);
        let mut fx = GroupEventContext::new(now, &self.config, &self.topics, &mut self.timers, outcome);
        for entry in self.groups.values_mut() {
            if let Group::Share(group) = &mut entry.group {
                group.delete_windows(|id, _| purged.contains(&id), &mut fx);
            }
        }
    }

    fn write_all(&mut self, changes: Vec<GroupStateChange>, outcome: &mut GroupCoordinatorResult) {
        for change in changes {
            outcome.records.push(change.encode());
            self.apply_change(change);
        }
    }

    /// The changes that move offsets away from the names of deleted topics.
    fn retain_offsets(&mut self) -> Vec<GroupStateChange> {
        let vacated = std::mem::take(&mut self.deleted.vacated);
        let mut changes = Vec::new();
        for (group, entry) in &self.groups {
            let key = |name: &str, partition, transaction_of| {
                vacated.get(name).map(|&topic| RetainedOffsetKey {
                    group: group.clone(),
                    topic,
                    partition,
                    transaction_of,
                })
            };
            changes.extend(entry.offsets.iter().filter_map(|(name, partition, value)| {
                Some(GroupStateChange::RetainedOffset(
                    key(name, partition, None)?,
                    Some(value.clone()),
                ))
            }));
            changes.extend(entry.offsets.waiting().snapshot().into_iter().filter_map(|open| {
                let key = key(&open.topic, open.partition, Some(open.producer))?;
                Some(GroupStateChange::RetainedOffset(key, Some(open.value?)))
            }));
            changes.extend(entry.offsets.deletion(group, |name| vacated.contains_key(name)));
        }
        for (key, (value, outcome)) in &self.deleted.pending {
            if *outcome == Some(TransactionOutcome::Commit) {
                let committed = RetainedOffsetKey {
                    transaction_of: None,
                    ..key.clone()
                };
                changes.push(GroupStateChange::RetainedOffset(committed, Some(value.clone())));
            }
            if outcome.is_some() {
                changes.push(GroupStateChange::RetainedOffset(key.clone(), None));
            }
        }
        changes
    }

    /// The changes that return the offsets of restored topics, and drop those of purged ones.
    fn release_offsets(&self, now: EventTime) -> Vec<GroupStateChange> {
        let view = &self.topics.view;
        let mut changes = Vec::new();
        for (key, value) in &self.deleted.retained {
            if view.restorable.contains_key(&key.topic) {
                continue;
            }
            let is_share_group = self
                .groups
                .get(&key.group)
                .is_some_and(|entry| matches!(entry.group, Group::Share(_)));
            if let Some(topic) = view.topic_by_id(key.topic).filter(|_| !is_share_group) {
                let named = OffsetKey {
                    group: key.group.clone(),
                    topic: topic.name.as_str().into(),
                    partition: key.partition,
                };
                // The group may have been removed meanwhile, and an old commit would then expire at once.
                let value = OffsetValue {
                    commit_timestamp_ms: now.wall_ms,
                    ..value.clone()
                };
                changes.push(GroupStateChange::Offset(named, Some(value)));
            }
            changes.push(GroupStateChange::RetainedOffset(key.clone(), None));
        }
        changes
    }
}
