//! The group coordinator's timers for sessions, rebalances and offset expiry.

use std::collections::{BTreeMap, HashMap};

use super::ids::{GroupId, MemberId};

/// Identifies a timer. At most one timer runs for each key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum TimerKey {
    /// The session timeout of a member or a pending member.
    Session(GroupId, MemberId),
    /// The deadline for the members of a rebalancing classic group to join.
    Join(GroupId),
    /// The deadline for the members of a new generation to sync.
    Sync(GroupId),
    /// The deadline for a consumer group member to revoke partitions, or for a streams group member to revoke tasks.
    Revocation(GroupId, MemberId),
    /// The deadline for a classic member of a consumer group to rejoin.
    MemberJoin(GroupId, MemberId),
    /// The deadline for a classic member of a consumer group to sync.
    MemberSync(GroupId, MemberId),
    /// The deadline for joining with a member id that a consumer group has issued. While the timer runs, the
    /// coordinator knows that the id is new and does not belong to a removed member.
    IssuedMemberId(GroupId, MemberId),
    /// While it runs, members that a reset has removed may still send commits without a generation.
    RemovalFence(GroupId),
    /// The next check for expired offsets.
    Expiry,
}

/// A queue of timers, earliest first. Timers with the same deadline fire in the order in which they were set.
#[derive(Debug, Default)]
pub(super) struct TimerQueue {
    queue: BTreeMap<(u64, u64), TimerKey>,
    places: HashMap<TimerKey, (u64, u64)>,
    set: u64,
}

impl TimerQueue {
    /// Sets a timer, replacing any timer with the same key.
    pub(super) fn schedule(&mut self, key: TimerKey, at_ms: u64) {
        let place = (at_ms, self.set);
        self.set += 1;
        if let Some(old) = self.places.insert(key.clone(), place) {
            self.queue.remove(&old);
        }
        self.queue.insert(place, key);
    }

    /// Whether a timer is set.
    pub(super) fn is_set(&self, key: &TimerKey) -> bool {
        self.places.contains_key(key)
    }

    /// Cancels a timer.
    pub(super) fn cancel(&mut self, key: &TimerKey) {
        if let Some(place) = self.places.remove(key) {
            self.queue.remove(&place);
        }
    }

    /// Returns the earliest deadline.
    pub(super) fn next(&self) -> Option<u64> {
        self.queue.first_key_value().map(|((at_ms, _), _)| *at_ms)
    }

    /// Removes and returns the earliest timer, if it is due.
    pub(super) fn pop_due(&mut self, now_ms: u64) -> Option<TimerKey> {
        let first = self.queue.first_entry()?;
        if first.key().0 > now_ms {
            return None;
        }
        let key = first.remove();
        self.places.remove(&key);
        Some(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_fire_once_and_in_order() {
        let mut timers = TimerQueue::default();
        let session = |name: &str| TimerKey::Session("g".into(), name.into());
        timers.schedule(session("late"), 30);
        timers.schedule(session("moved"), 10);
        timers.schedule(session("cancelled"), 10);
        timers.schedule(session("first"), 20);
        timers.schedule(session("second"), 20);
        timers.schedule(session("moved"), 25);
        timers.cancel(&session("cancelled"));
        timers.cancel(&session("never set"));
        assert!(timers.is_set(&session("moved")) && !timers.is_set(&session("cancelled")));
        assert_eq!(timers.next(), Some(20));
        assert_eq!(timers.pop_due(19), None);
        let due: Vec<_> = std::iter::from_fn(|| timers.pop_due(29)).collect();
        assert_eq!(due, [session("first"), session("second"), session("moved")]);
        assert_eq!(timers.next(), Some(30));
        assert_eq!(timers.pop_due(30), Some(session("late")));
        assert_eq!((timers.next(), timers.pop_due(u64::MAX)), (None, None));
    }
}
