//! When a committed offset expires, for every type of group.
//!
//! An offset stays while the group consumes its topic. After that it stays for one retention period, which counts from its commit
//! or from the end of the subscription, whichever is later. The commit alone would not do: a consumer may never commit in an idle
//! partition, and would lose that offset whenever it restarts.

use std::sync::Arc;

use protocol::PartitionIndex;

use super::{
    effects::GroupEventContext,
    ids::GroupId,
    records::{GroupStateChange, OffsetKey, OffsetValue},
    shard::{Group, GroupWithOffsets},
};

/// An offset is not written again if that would extend its retention by less than one part in this many. Groups that commit
/// regularly then need no further records.
const RETENTION_PRECISION: i64 = 1_000;

impl OffsetValue {
    /// When the offset was last known to be in use.
    fn used_ms(&self) -> i64 {
        self.unsubscribed_ms
            .unwrap_or(i64::MIN)
            .max(self.commit_timestamp_ms)
    }
}

impl Group {
    /// Whether an offset has expired (KIP-211). One with its own expiry time expires then, unless it is in use.
    pub(super) fn has_expired(
        &self,
        topic: &str,
        offset: &OffsetValue,
        now_ms: i64,
        retention_ms: i64,
    ) -> bool {
        let (is_in_use, emptied_ms) = match self {
            Self::Classic(group) => (group.may_consume(topic), group.emptied_ms()),
            Self::Consumer(group) => (group.is_subscribed_to(topic), None),
            Self::Streams(group) => (group.is_subscribed_to(topic), None),
            Self::Share(_) => (true, None),
        };
        let used_ms = offset.used_ms().max(emptied_ms.unwrap_or(i64::MIN));
        let expiry_ms = offset
            .expire_timestamp_ms
            .unwrap_or_else(|| used_ms.saturating_add(retention_ms));
        !is_in_use && now_ms >= expiry_ms
    }

    /// The topics that the members subscribe to, in order, or `None` if they are unknown.
    pub(super) fn subscribed_topics(&self) -> Option<Vec<Arc<str>>> {
        match self {
            _ if self.members() == 0 => Some(Vec::new()),
            Self::Classic(group) => group.subscribed_topics(),
            Self::Consumer(group) => Some(group.subscribed_topics()),
            Self::Streams(group) => group.subscribed_topics(),
            Self::Share(_) => None,
        }
    }
}

impl GroupWithOffsets {
    /// Stores the time with the offsets of the topics that have just lost their last subscriber. Call it after each event that
    /// has written the records of members.
    pub(super) fn note_ended_subscriptions(&mut self, id: &GroupId, fx: &mut GroupEventContext<'_>) {
        let Some(topics) = self
            .group
            .subscribed_topics()
            .filter(|topics| *topics != self.subscribed)
        else {
            return;
        };
        let before = std::mem::replace(&mut self.subscribed, topics);
        let has =
            |topics: &[Arc<str>], topic: &str| topics.binary_search_by(|other| (**other).cmp(topic)).is_ok();
        let ended = self
            .offsets
            .of_topics(|topic| has(&before, topic) && !has(&self.subscribed, topic));
        let (now_ms, precision_ms) = (
            fx.now.wall_ms,
            fx.config.offsets_retention_ms / RETENTION_PRECISION,
        );
        let idle = ended.filter(|(.., value)| now_ms.saturating_sub(value.used_ms()) > precision_ms);
        let changes = self.renewal(id, idle, now_ms);
        self.write(changes, fx);
    }

    /// Renews the paused offsets that are halfway to their expiry, so that the consumers have time to start after the pause.
    pub(super) fn renew_paused_offsets(&mut self, id: &GroupId, fx: &mut GroupEventContext<'_>) {
        let Some(pause) = fx.config.paused.get(id) else {
            return;
        };
        let (now_ms, half_ms) = (fx.now.wall_ms, fx.config.offsets_retention_ms / 2);
        let paused = self.offsets.of_topics(|topic| pause.contains(topic));
        let old = paused.filter(|(topic, _, value)| self.group.has_expired(topic, value, now_ms, half_ms));
        let changes = self.renewal(id, old, now_ms);
        self.write(changes, fx);
    }

    /// The changes that start the retention period of these offsets again.
    fn renewal<'a>(
        &self,
        id: &GroupId,
        offsets: impl Iterator<Item = (&'a Arc<str>, PartitionIndex, OffsetValue)>,
        now_ms: i64,
    ) -> Vec<GroupStateChange> {
        // A new record would take precedence over the offset of an open transaction.
        let renewable = offsets.filter(|(topic, partition, value)| {
            !self.offsets.waiting().has(topic, *partition) && value.expire_timestamp_ms.is_none()
        });
        let changes = renewable.map(|(topic, partition, value)| {
            let key = OffsetKey {
                group: id.clone(),
                topic: Arc::clone(topic),
                partition,
            };
            let value = OffsetValue {
                unsubscribed_ms: Some(now_ms),
                ..value
            };
            GroupStateChange::Offset(key, Some(value))
        });
        changes.collect()
    }
}
