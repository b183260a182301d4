//! The assumed position of a group in a partition that it is assigned but has not committed an offset for.
//!
//! A consumer with `auto.offset.reset=latest` skips the existing records and has nothing to commit until a new one arrives.
//! The broker cannot see that setting, so only records appended after it first saw the assignment count as unread.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::group::GroupLag;

use super::{CommittedPosition, TopicNameAndPartition};

/// For each group, the end offset that each assigned partition had when the assignment was first seen. Lag in seconds
/// counts from there until the group commits an offset.
#[derive(Debug, Default)]
pub(super) struct EndOffsetsAtAssignment(BTreeMap<String, BTreeMap<TopicNameAndPartition, i64>>);

impl EndOffsetsAtAssignment {
    /// Records the groups' current partition assignments and forgets all others. `ends` gives the end offsets, except for
    /// partitions whose leaders did not respond.
    pub(super) fn update(
        &mut self,
        groups: &[GroupLag],
        ends: impl Fn(&TopicNameAndPartition) -> Option<i64>,
    ) {
        let mut before = std::mem::take(&mut self.0);
        for group in groups.iter().filter(|group| !group.uncommitted.is_empty()) {
            let known = before.remove(group.group.as_str()).unwrap_or_default();
            let offsets = group.uncommitted.iter().filter_map(|(topic, index)| {
                let place = (Arc::clone(topic), index.get());
                // An end that moves back means a new or truncated log.
                let offset = known.get(&place).copied().into_iter().chain(ends(&place)).min()?;
                Some((place, offset))
            });
            self.0.insert(group.group.as_str().to_owned(), offsets.collect());
        }
    }

    /// The offset from which records count as unread by the group: its committed offset, or else the end offset when
    /// the partition was assigned. `None` until that end offset is known.
    pub(super) fn unread_from(
        &self,
        group: &GroupLag,
        (place, committed): &CommittedPosition,
    ) -> Option<i64> {
        committed.or_else(|| self.0.get(group.group.as_str())?.get(place).copied())
    }
}
