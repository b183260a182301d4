//! Orders the groups by how much their lag matters, and chooses those that are *tracked*, which means that they have a
//! history. All other groups are *idle*: their lag is computed when it is shown.

use std::collections::HashMap;
use std::time::Duration;

use coordinator::group::{GroupId, GroupLag, GroupPositions};

use super::intended_waits::pass_waiting_retries;
use super::{IDLE_INTERVAL, INTERVAL};

/// How long a group counts as in use after it had a member or moved an offset. Consumers that assign partitions themselves
/// are never members.
const IN_USE_MS: i64 = 15 * 60_000;
/// The most tracked positions of groups that are in use and have no members.
const MAX_POSITIONS_IN_USE: usize = 30_000;
/// The most tracked positions of groups that are not in use.
const MAX_POSITIONS_UNUSED: usize = 5_000;
/// A group's own samples take as much memory as this many positions.
const POSITIONS_PER_GROUP: usize = 10;
/// The approximate length of a series without its group id.
const SERIES_BYTES: usize = 80;

/// The order in which groups get a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// The least text comes first, so that a few very large groups cannot hide the others.
    WithMembers {
        bytes: usize,
    },
    InUse {
        idle_ms: i64,
    },
    Unused {
        idle_ms: i64,
    },
}

#[derive(Debug)]
pub(super) struct RankedGroup {
    pub(super) positions: GroupPositions,
    pub(super) is_tracked: bool,
    /// Whether it has no members, and gets room on `/metrics` regardless of its size.
    is_recent: bool,
    rank: Rank,
    /// The approximate length of its series.
    bytes: usize,
}

impl RankedGroup {
    /// The positions from which the group's lag counts.
    pub(super) fn to_lag(&self, now_ms: i64) -> GroupLag {
        let mut lag = self.positions.to_lag();
        pass_waiting_retries(std::slice::from_mut(&mut lag), now_ms);
        lag
    }

    /// The time since the group's last commit, or `None` for a share group, which has no such time.
    pub(super) fn unmoved_for(&self, now_ms: i64) -> Option<Duration> {
        let committed_ms = self.positions.committed.committed_ms();
        (committed_ms > 0).then(|| Duration::from_millis(now_ms.saturating_sub(committed_ms).max(0) as u64))
    }
}

/// The time until these groups are measured again. It is longer if there are too many to track, and none is consuming.
pub(super) fn interval(groups: &[RankedGroup]) -> Duration {
    let consuming = Rank::InUse {
        idle_ms: IDLE_INTERVAL.as_millis() as i64,
    };
    if groups.iter().all(|group| group.is_tracked) || groups.iter().any(|group| group.rank <= consuming) {
        INTERVAL
    } else {
        IDLE_INTERVAL
    }
}

#[derive(Debug, Default)]
pub(super) struct GroupSelection {
    /// When each group was last seen with a member. A consumer of a quiet topic may crash long after its last commit.
    had_members_ms: HashMap<GroupId, i64>,
}

impl GroupSelection {
    /// Returns all groups, the most important first. `series_bytes` is their room on `/metrics`.
    pub(super) fn rank(
        &mut self,
        now_ms: i64,
        shards: Vec<Vec<GroupPositions>>,
        series_bytes: usize,
    ) -> Vec<RankedGroup> {
        let before = std::mem::take(&mut self.had_members_ms);
        let mut groups = Vec::with_capacity(shards.iter().map(Vec::len).sum());
        for positions in shards.into_iter().flatten() {
            let (id, committed) = (&positions.group, &positions.committed);
            let had_members_ms = if positions.members > 0 {
                Some(now_ms)
            } else {
                // A group without any stored time counts from when it was first seen.
                before
                    .get(id)
                    .copied()
                    .or_else(|| (committed.committed_ms() == 0).then_some(now_ms))
            };
            self.had_members_ms
                .extend(had_members_ms.map(|at| (id.clone(), at)));
            let used_ms = committed
                .moved_ms()
                .max(had_members_ms.max(positions.emptied_ms).unwrap_or(0));
            let series = 2 * positions.offset_count().max(positions.assigned_count());
            let bytes = series * (id.as_str().len() + SERIES_BYTES);
            let idle_ms = now_ms.saturating_sub(used_ms.max(committed.committed_ms()));
            let rank = if positions.members > 0 {
                Rank::WithMembers { bytes }
            } else if now_ms.saturating_sub(used_ms) < IN_USE_MS {
                // Groups that keep committing must not change places at each measurement.
                Rank::InUse {
                    idle_ms: idle_ms.max(IDLE_INTERVAL.as_millis() as i64),
                }
            } else {
                Rank::Unused { idle_ms }
            };
            groups.push(RankedGroup {
                positions,
                is_tracked: false,
                is_recent: false,
                rank,
                bytes,
            });
        }
        groups.sort_unstable_by(|a, b| (a.rank, &a.positions.group).cmp(&(b.rank, &b.positions.group)));
        let (mut with_members, mut in_use, mut unused) =
            (usize::MAX, MAX_POSITIONS_IN_USE, MAX_POSITIONS_UNUSED);
        for group in &mut groups {
            let room = match group.rank {
                Rank::WithMembers { .. } => &mut with_members,
                Rank::InUse { .. } => &mut in_use,
                Rank::Unused { .. } => &mut unused,
            };
            if let Some(left) = room.checked_sub(group.positions.offset_count() + POSITIONS_PER_GROUP) {
                (*room, group.is_tracked) = (left, true);
            }
        }
        // The most recently used empty groups get a quarter of the room, and the smallest get the rest. A crashed consumer
        // then keeps its series among many older groups, and also among many newer and larger ones.
        let with_members = groups.partition_point(|group| group.positions.members > 0);
        let mut room = series_bytes / 4;
        for group in &mut groups[with_members..] {
            if let Some(left) = room.checked_sub(group.bytes) {
                (room, group.is_recent) = (left, true);
            }
        }
        groups[with_members..].sort_by_cached_key(|group| if group.is_recent { 0 } else { group.bytes });
        groups
    }
}
