//! A model replica that applies the committed log event by event, and checks each state against the previous one.

use std::collections::BTreeMap;

use crate::group::{
    CoordinatorRecord, GroupConfig, GroupId, GroupKind, GroupShard, GroupSnapshot, records::GroupStateChange,
};

/// A summary of a group's records between two events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct GroupSummary {
    kind: GroupKind,
    /// Its generation, or its epoch.
    number: i32,
    members: usize,
    /// How many of them are static.
    statics: usize,
}

impl GroupSummary {
    /// Summarizes a group. Returns `None` if it only has offsets.
    fn at(snapshot: &GroupSnapshot) -> Option<Self> {
        if let Some(group) = &snapshot.group {
            let statics = group.members.iter().filter(|member| member.instance_id.is_some());
            return Some(Self {
                kind: GroupKind::Classic,
                number: group.generation.0,
                members: group.members.len(),
                statics: statics.count(),
            });
        }
        let records = snapshot.consumer.as_ref()?;
        let members = records.members.values();
        let members: Vec<_> = members
            .filter_map(|member| member.subscription.as_ref())
            .collect();
        Some(Self {
            kind: GroupKind::Consumer,
            number: records.group.unwrap_or_default().epoch.0,
            members: members.len(),
            statics: members
                .iter()
                .filter(|member| member.instance_id.is_some())
                .count(),
        })
    }
}

/// A replica's view of the committed log.
#[derive(Debug)]
pub(super) struct Replica {
    shard: GroupShard,
    /// The number of records applied.
    upto: usize,
    /// The log positions at which each group was deleted. Later records belong to a new incarnation.
    ends: BTreeMap<GroupId, Vec<usize>>,
}

impl Replica {
    pub(super) fn new() -> Self {
        Self {
            shard: GroupShard::new(GroupConfig::default()),
            upto: 0,
            ends: BTreeMap::new(),
        }
    }

    /// Applies the log up to each of these event boundaries, which must be in ascending order.
    pub(super) fn follow(&mut self, log: &[CoordinatorRecord], ends: impl IntoIterator<Item = usize>) {
        for end in ends {
            if end > self.upto {
                self.take_event(&log[self.upto..end]);
            }
        }
    }

    fn take_event(&mut self, event: &[CoordinatorRecord]) {
        let before = self.looks();
        for record in event {
            let change = GroupStateChange::decode(&record.key, record.value.as_deref());
            if let Ok(GroupStateChange::Offset(key, None)) = change {
                let group = before.get(&key.group);
                let is_empty = group.is_none_or(|group| group.members == 0);
                assert!(
                    is_empty,
                    "an offset of {group:?} that its members use is forgotten"
                );
            }
            let replayed = self.shard.replay(&record.key, record.value.as_deref());
            replayed.expect("what was written can be read");
        }
        self.upto += event.len();
        let after = self.looks();
        for (group, before) in before {
            if has_ended(before, after.get(&group).copied()) {
                self.ends.entry(group).or_default().push(self.upto);
            }
        }
    }

    fn looks(&self) -> BTreeMap<GroupId, GroupSummary> {
        let snapshot = self.shard.snapshot();
        let groups = snapshot.0.iter();
        groups
            .filter_map(|(id, group)| Some((id.clone(), GroupSummary::at(group)?)))
            .collect()
    }

    /// Returns a group's incarnation at a log position. Generations restart in each incarnation.
    pub(super) fn life(&self, group: &str, at: usize) -> usize {
        let ends = self.ends.get(group).map_or(&[][..], Vec::as_slice);
        ends.iter().filter(|end| **end <= at).count()
    }
}

/// Whether an event deleted a group, which is only allowed without members. Otherwise its generation or epoch must not
/// decrease, under either protocol.
fn has_ended(before: GroupSummary, after: Option<GroupSummary>) -> bool {
    // A classic static member that replaces the last KIP-848 member recreates the group.
    let is_replaced = before.kind == GroupKind::Consumer && (before.members, before.statics) == (1, 1);
    match after {
        None => {
            assert!(before.members == 0 || is_replaced, "{before:?} is deleted");
            true
        }
        // An empty group takes the protocol of its next member.
        Some(after) if before.members == 0 && after.kind != before.kind => true,
        Some(after) => {
            assert!(before.number <= after.number, "{after:?} after {before:?}");
            false
        }
    }
}
