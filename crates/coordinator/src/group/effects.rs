//! The context in which a group handles one event, and through which it emits records, responses and timers.

use std::sync::Arc;

use super::{
    config::GroupConfig,
    ids::{GroupId, MemberId},
    records::Change,
    request::{Caller, GroupReply, Outcome, Response, VisibleTopics},
    timers::{TimerKey, Timers},
    topics::TopicsView,
};
use crate::runtime::{Barrier, CoordinatorRecord, Now, ReplyToken};

/// The shard's current view of the topics.
#[derive(Clone, Debug, Default)]
pub(super) struct Topics {
    pub(super) view: Arc<TopicsView>,
    /// The number of views that this shard has received.
    pub(super) version: u64,
}

/// The time, configuration, topics and timers for one event, and the outcome being built.
#[derive(Debug)]
pub(super) struct Effects<'a> {
    pub(super) now: Now,
    pub(super) config: &'a GroupConfig,
    pub(super) topics: &'a Topics,
    /// The topics that the requesting client is authorized to see.
    pub(super) visible: VisibleTopics,
    timers: &'a mut Timers,
    outcome: &'a mut Outcome,
}

impl<'a> Effects<'a> {
    pub(super) fn new(
        now: Now,
        config: &'a GroupConfig,
        topics: &'a Topics,
        timers: &'a mut Timers,
        outcome: &'a mut Outcome,
    ) -> Self {
        Self {
            now,
            config,
            topics,
            visible: VisibleTopics::All,
            timers,
            outcome,
        }
    }

    /// Restricts the visible topics to those that the caller may see.
    pub(super) fn on_behalf_of(mut self, caller: &Caller) -> Self {
        self.visible = caller.topics.clone();
        self
    }

    /// Queues the record of a change for appending. The caller applies the change.
    pub(super) fn record(&mut self, change: &Change) {
        self.outcome.records.push(change.encode());
    }

    /// Queues records for appending. The caller applies their changes.
    pub(super) fn records(&mut self, records: impl IntoIterator<Item = CoordinatorRecord>) {
        self.outcome.records.extend(records);
    }

    /// Responds immediately. The response must not depend on anything that a failover could undo.
    pub(super) fn respond_now(&mut self, token: ReplyToken, reply: GroupReply) {
        self.respond(token, reply, Barrier::Now);
    }

    /// Responds once all records so far are committed, because the response may depend on them.
    pub(super) fn respond_after_commit(&mut self, token: ReplyToken, reply: GroupReply) {
        self.respond(token, reply, Barrier::Committed);
    }

    fn respond(&mut self, token: ReplyToken, reply: GroupReply, after: Barrier) {
        self.outcome.replies.push(Response { token, reply, after });
    }

    /// Starts or restarts a member's session timer.
    pub(super) fn start_session(&mut self, group: &GroupId, member: &MemberId, timeout_ms: u64) {
        let key = TimerKey::Session(group.clone(), member.clone());
        self.schedule(key, timeout_ms);
    }

    /// Cancels a member's session timer.
    pub(super) fn end_session(&mut self, group: &GroupId, member: &MemberId) {
        self.cancel(&TimerKey::Session(group.clone(), member.clone()));
    }

    /// Sets a timer to fire in `after_ms` milliseconds.
    pub(super) fn schedule(&mut self, key: TimerKey, after_ms: u64) {
        self.timers
            .schedule(key, self.now.instant_ms.saturating_add(after_ms));
    }

    /// Sets a timer to fire in `after_ms` milliseconds, unless it is already running.
    pub(super) fn schedule_unless_set(&mut self, key: TimerKey, after_ms: u64) {
        if !self.timers.is_set(&key) {
            self.schedule(key, after_ms);
        }
    }

    /// Whether a timer is running.
    pub(super) fn is_set(&self, key: &TimerKey) -> bool {
        self.timers.is_set(key)
    }

    /// Cancels a timer.
    pub(super) fn cancel(&mut self, key: &TimerKey) {
        self.timers.cancel(key);
    }
}
