//! Keeps the offsets of a reset until a consumer has fetched them.
//!
//! A member may commit any partition, also one that it has released. Many applications repeat all their positions in every
//! commit, or finish records in other threads. Such a commit is about records from before the reset, so it succeeds and the reset
//! takes precedence. An error would make stock clients rebalance or fail.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::{OffsetCommitRequest, offset_fetch_request::OffsetFetchRequestGroup};

use super::{
    effects::GroupEventContext, ids::GroupId, records::GroupStateChange, steering::REMOVAL_FENCE_MS,
};

/// The partitions of one group whose new offsets no consumer has fetched. They are not stored in the log.
#[derive(Clone, Debug, Default)]
pub(super) struct UnreadResets {
    partitions: BTreeMap<String, BTreeSet<i32>>,
    /// When commits count again in any case. A consumer that seeks to offsets of its own never fetches the group's.
    until_ms: u64,
}

impl UnreadResets {
    /// Adds the partitions of a reset.
    pub(super) fn add(&mut self, reset: &OffsetCommitRequest, fx: &GroupEventContext<'_>) {
        for topic in &reset.topics {
            let indexes = topic.partitions.iter().map(|partition| partition.partition_index);
            self.partitions
                .entry(topic.name.to_string())
                .or_default()
                .extend(indexes);
        }
        self.until_ms = fx.now.instant_ms + REMOVAL_FENCE_MS;
    }

    /// Removes the partitions that a request names, as a consumer does when it gets them. No member gets a paused one.
    pub(super) fn note_fetch(&mut self, request: &OffsetFetchRequestGroup, fx: &GroupEventContext<'_>) {
        for topic in request.topics.iter().flatten() {
            if let Some(unread) = self.partitions.get_mut(topic.name.as_str())
                && !fx
                    .config
                    .is_paused(&request.group_id.as_str().into(), &topic.name)
            {
                for index in &topic.partition_indexes {
                    unread.remove(index);
                }
                if unread.is_empty() {
                    self.partitions.remove(topic.name.as_str());
                }
            }
        }
    }

    /// Removes the changes of a member's commit that would undo a reset.
    pub(super) fn drop_outdated(
        &mut self,
        group: &GroupId,
        changes: &mut Vec<GroupStateChange>,
        fx: &GroupEventContext<'_>,
    ) {
        if self
            .partitions
            .keys()
            .any(|topic| fx.config.is_paused(group, topic))
        {
            self.until_ms = fx.now.instant_ms + REMOVAL_FENCE_MS;
        } else if fx.now.instant_ms >= self.until_ms {
            self.partitions.clear();
            return;
        }
        changes.retain(|change| match change {
            GroupStateChange::Offset(key, _) => {
                let unread = self.partitions.get(&*key.topic);
                !unread.is_some_and(|unread| unread.contains(&key.partition.get()))
            }
            _ => true,
        });
    }
}
