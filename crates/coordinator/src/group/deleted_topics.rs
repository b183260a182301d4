//! Keeps the committed offsets of deleted topics that can still be restored.
//!
//! Clients must not see those offsets, and a new topic with the same name must not inherit them. So they move to records
//! that are keyed by topic id, and move back if the topic returns. Each move writes the new record before the tombstone.
//! Share groups' windows are keyed by topic id already, and only have to stay.

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use protocol::{ProducerId, TopicId, TopicName, batch::TransactionOutcome};

use super::{
    committed_offsets::{CommittedOffsets, TopicOffsets},
    effects::GroupEventContext,
    ids::GroupId,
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
    /// Each group's offsets in a deleted topic, under an empty topic name.
    retained: BTreeMap<(TopicId, GroupId), CommittedOffsets>,
    /// The topics whose retained offsets may have to be returned or dropped.
    unsettled: BTreeSet<TopicId>,
    /// Includes every name under which a group has a committed or pending offset. Deleting another topic visits no group.
    names_with_offsets: BTreeSet<Box<str>>,
    /// The names whose offsets belong to a topic that is gone, with that topic's id.
    vacated: BTreeMap<TopicName, TopicId>,
    /// The topics that loaded offsets belong to and that the metadata does not list, with their names.
    unknown: BTreeMap<TopicId, Arc<str>>,
    /// The deleted topics whose offsets an earlier coordinator has left under their names.
    missed: BTreeMap<TopicId, Arc<str>>,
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
            (None, Some(value)) => {
                self.unsettled.insert(key.topic);
                self.retained
                    .entry((key.topic, key.group))
                    .or_default()
                    .set("", key.partition, value);
            }
            (None, None) => {
                if let Entry::Occupied(mut offsets) = self.retained.entry((key.topic, key.group)) {
                    offsets.get_mut().remove("", key.partition);
                    if offsets.get().count() == 0 {
                        offsets.remove();
                    }
                }
            }
            (Some(_), Some(value)) => drop(self.pending.insert(key, (value, None))),
            (Some(_), None) => drop(self.pending.remove(&key)),
        }
    }

    /// Must be called before a group gets a committed or pending offset.
    pub(super) fn note_offset_in(&mut self, topic: &str) {
        if !self.names_with_offsets.contains(topic) {
            self.names_with_offsets.insert(topic.into());
        }
    }

    /// Returns whether a group may have offsets under this name. The caller must remove them all.
    pub(super) fn take_name(&mut self, topic: &str) -> bool {
        self.names_with_offsets.remove(topic)
    }

    /// The retained offsets of the unsettled topics that `view` does not list as restorable.
    fn released<'a>(
        &'a self,
        view: &'a TopicsView,
    ) -> impl Iterator<Item = (RetainedOffsetKey, OffsetValue)> {
        let topics = self
            .unsettled
            .iter()
            .filter(|id| !view.restorable.contains_key(*id));
        let groups = topics.flat_map(|&topic| {
            self.retained
                .range((topic, GroupId::from(""))..)
                .take_while(move |(key, _)| key.0 == topic)
        });
        groups.flat_map(|((topic, group), offsets)| {
            offsets
                .topics()
                .flat_map(TopicOffsets::values)
                .map(move |(partition, value)| {
                    let key = RetainedOffsetKey {
                        topic: *topic,
                        group: group.clone(),
                        partition,
                        transaction_of: None,
                    };
                    (key, value)
                })
        })
    }

    /// Moves the topics that `view` shows to be deleted from `unknown` to `missed`. A topic's absence alone proves nothing.
    fn resolve_unknown(&mut self, view: &TopicsView) {
        self.unknown.retain(|&id, name| {
            if view.topic_by_id(id).is_some() {
                return false;
            }
            let is_deleted = view.restorable.contains_key(&id) || view.topic_by_name(name).is_some();
            if is_deleted {
                self.missed.insert(id, Arc::clone(name));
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
        let (mut added, mut removed) = (Vec::new(), Vec::new());
        for change in old.restorable.diff(&new.restorable) {
            match change {
                DiffItem::Add(&id, name) => added.push((id, name)),
                DiffItem::Remove(&id, name) => removed.push((id, name)),
                DiffItem::Update { .. } => {}
            }
        }
        if gone.is_empty() && added.is_empty() && removed.is_empty() {
            return;
        }
        self.is_due = true;
        self.restored.retain(|&id| new.topic_by_id(id).is_some());
        for (id, name) in added {
            if !self.names_with_offsets.contains(name.as_str()) {
                continue;
            }
            match old.topic_by_name(name.as_str()) {
                Some(holder) if new.topic_by_id(holder.id).is_none() => gone.push((name, holder.id)),
                // No coordinator may have seen the deletion.
                None if new.topic_by_name(name.as_str()).is_none() => gone.push((name, id)),
                _ => {}
            }
        }
        for (id, name) in removed {
            self.unsettled.insert(id);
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
                .any(|(_, _, value)| value.topic_id.is_some_and(|id| self.missed.contains_key(&id)))
    }

    /// Whether a group's offsets in a restored topic are not back yet. A consumer that found none would reset its position.
    pub(super) fn is_restoring(&self, view: &TopicsView, group: &str) -> bool {
        let is_awaited =
            |key: &RetainedOffsetKey| key.group.as_str() == group && view.topic_by_id(key.topic).is_some();
        self.pending.keys().any(is_awaited)
            || self.is_due && self.released(view).any(|(key, _)| is_awaited(&key))
    }
}

impl GroupShard {
    /// Topics may have been deleted, restored or purged while no coordinator could write. Call it after the replay.
    pub(super) fn find_offsets_of_deleted_topics(&mut self) {
        for entry in self.groups.values() {
            let committed = entry
                .offsets
                .committed()
                .topics()
                .flat_map(|topic| topic.topic_ids().map(move |id| (id, Arc::clone(topic.name()))));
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

    /// Whether the next tick, or the permanent deletion of these topics, moves or deletes very many offsets.
    pub(crate) fn moves_many_offsets(&self, deleted: &[&str]) -> bool {
        const MANY: usize = 1000;
        let state = &self.deleted;
        if !state.is_due && deleted.is_empty() {
            return false;
        }
        let mut names: BTreeSet<&str> = state.vacated.keys().map(TopicName::as_str).collect();
        names.extend(state.missed.values().map(|name| &**name));
        names.extend(deleted);
        names.retain(|&name| state.names_with_offsets.contains(name));
        let groups = self.groups.values().take_while(|_| !names.is_empty());
        let mut named = groups.flat_map(|entry| entry.offsets.of_topics(|name| names.contains(name)));
        named.nth(MANY).is_some() || state.released(&self.topics.view).nth(MANY).is_some()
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
        self.deleted.unsettled.clear();
        let purged = std::mem::take(&mut self.deleted.purged);
        if purged.is_empty() || !self.has_had_share_groups {
            return;
        }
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
        let mut vacated = std::mem::take(&mut self.deleted.vacated);
        vacated.retain(|name, _| self.deleted.take_name(name.as_str()));
        let missed = std::mem::take(&mut self.deleted.missed);
        let mut changes = Vec::new();
        let names: BTreeSet<&str> = vacated
            .keys()
            .map(TopicName::as_str)
            .chain(missed.values().map(|name| &**name))
            .collect();
        for (group, entry) in self.groups.iter().take_while(|_| !names.is_empty()) {
            let pending = entry.offsets.waiting().snapshot();
            let pending = pending.iter().filter_map(|open| {
                Some((
                    &open.topic,
                    open.partition,
                    open.value.clone()?,
                    Some(open.producer),
                ))
            });
            let committed = entry
                .offsets
                .of_topics(|name| names.contains(name))
                .map(|(name, partition, value)| (name, partition, value, None));
            let mut moved = BTreeSet::new();
            for (name, partition, value, transaction_of) in committed.chain(pending) {
                let owner = match vacated.get(&**name) {
                    Some(&last_holder) => value.topic_id.or(Some(last_holder)),
                    None => value.topic_id.filter(|id| missed.contains_key(id)),
                };
                if let Some(topic) = owner {
                    let key = RetainedOffsetKey {
                        group: group.clone(),
                        topic,
                        partition,
                        transaction_of,
                    };
                    changes.push(GroupStateChange::RetainedOffset(key, Some(value)));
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
        for (key, value) in self.deleted.released(view) {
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
                    ..value
                };
                changes.push(GroupStateChange::Offset(named, Some(value)));
            }
            changes.push(GroupStateChange::RetainedOffset(key, None));
        }
        changes
    }
}
