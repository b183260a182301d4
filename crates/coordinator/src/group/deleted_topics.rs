//! Keeps the committed offsets of deleted topics that can still be restored.
//!
//! Clients must not see those offsets, and a new topic with the same name must not inherit them. So they move to records
//! that are keyed by topic id, and move back if the topic returns. Each move writes the new record before the tombstone.
//! Share groups' windows are keyed by topic id already, and only have to stay.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::{ProducerId, TopicId, TopicName, batch::TransactionOutcome};

use super::{
    effects::GroupEventContext,
    offsets::{GroupOffsets, tombstone},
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
    /// The topics that loaded offsets belong to and that the metadata does not list, with their names.
    unknown: BTreeMap<TopicId, Arc<str>>,
    /// The deleted topics whose offsets an earlier coordinator has left under their names.
    missed: BTreeSet<TopicId>,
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

    /// Moves the topics that `view` shows to be deleted from `unknown` to `missed`. A topic's absence alone proves nothing.
    fn resolve_unknown(&mut self, view: &TopicsView) {
        self.unknown.retain(|&id, name| {
            if view.topic_by_id(id).is_some() {
                return false;
            }
            let is_deleted = view.restorable.contains_key(&id) || view.topic_by_name(name).is_some();
            if is_deleted {
                self.missed.insert(id);
                self.is_due = true;
            }
            !is_deleted
        });
    }

    /// Whether there may be records to write.
    pub(super) fn is_due(&self) -> bool {
        self.is_due
    }

    pub(super) fn topics_changed(&mut self, old: &TopicsView, new: &TopicsView) {
        self.resolve_unknown(new);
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

    /// Whether one of the offsets belongs to a deleted topic, and is about to be moved.
    pub(super) fn has_missed(&self, offsets: &GroupOffsets) -> bool {
        !self.missed.is_empty()
            && offsets
                .iter()
                .any(|(_, _, value)| value.topic_id.is_some_and(|id| self.missed.contains(&id)))
    }

    /// Whether a group's offsets in a restored topic are not back yet. A consumer that found none would reset its position.
    pub(super) fn is_restoring(&self, view: &TopicsView, group: &str) -> bool {
        let is_awaited =
            |key: &RetainedOffsetKey| key.group.as_str() == group && view.topic_by_id(key.topic).is_some();
        self.pending.keys().any(is_awaited) || self.is_due && self.retained.keys().any(is_awaited)
    }
}

impl GroupShard {
    /// Topics may have been deleted, restored or purged while no coordinator could write. Call it after the replay.
    pub(super) fn find_offsets_of_deleted_topics(&mut self) {
        for entry in self.groups.values() {
            let committed = entry
                .offsets
                .iter()
                .filter_map(|(name, _, value)| Some((value.topic_id?, Arc::clone(name))));
            let pending = entry
                .offsets
                .waiting()
                .snapshot()
                .into_iter()
                .filter_map(|open| Some((open.value?.topic_id?, open.topic)));
            self.deleted.unknown.extend(committed.chain(pending));
        }
        self.deleted.resolve_unknown(&self.topics.view);
        self.deleted.is_due |= !self.deleted.retained.is_empty();
    }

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
        let missed = std::mem::take(&mut self.deleted.missed);
        let mut changes = Vec::new();
        for (group, entry) in &self.groups {
            let pending = entry.offsets.waiting().snapshot();
            let pending = pending.iter().filter_map(|open| {
                Some((
                    &open.topic,
                    open.partition,
                    open.value.as_ref()?,
                    Some(open.producer),
                ))
            });
            let committed = entry
                .offsets
                .iter()
                .map(|(name, partition, value)| (name, partition, value, None));
            let mut moved = BTreeSet::new();
            for (name, partition, value, transaction_of) in committed.chain(pending) {
                let owner = match vacated.get(&**name) {
                    Some(&last_holder) => value.topic_id.or(Some(last_holder)),
                    None => value.topic_id.filter(|id| missed.contains(id)),
                };
                if let Some(topic) = owner {
                    let key = RetainedOffsetKey {
                        group: group.clone(),
                        topic,
                        partition,
                        transaction_of,
                    };
                    changes.push(GroupStateChange::RetainedOffset(key, Some(value.clone())));
                    moved.insert((name, partition));
                }
            }
            changes.extend(
                moved
                    .into_iter()
                    .map(|(name, partition)| tombstone(group, name, partition)),
            );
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
