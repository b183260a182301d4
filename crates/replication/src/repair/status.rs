//! What a replica knows about its damaged ranges and their repair.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::Mutex;
use protocol::{BrokerId, Offset};
use storage::DamagedRange;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::Partition;

/// The state of a damaged range's repair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RepairState {
    /// The first attempt has not ended yet.
    Repairing,
    /// An intact copy may exist, but cannot be used now for the given reason.
    Waiting(String),
    /// Every replica has responded, and none can supply the range. The broker keeps trying.
    NoIntactCopy,
    /// An operator has accepted the loss, and reads pass over the range.
    Skipped,
}

/// A damaged range of a replica, and the state of its repair.
#[derive(Clone, Debug)]
pub struct ReplicaDamage {
    /// The range.
    pub range: DamagedRange,
    /// The state of its repair.
    pub state: RepairState,
}

/// A replica's damage and repairs. Times are in ms since 1970.
#[derive(Clone, Debug)]
pub struct ReplicaIntegrity {
    /// The damaged ranges, in ascending order.
    pub damaged: Vec<ReplicaDamage>,
    /// The number of repairs since the broker started.
    pub repairs: u64,
    /// When the last of them ended.
    pub last_repair_ms: Option<i64>,
    /// When the scrubber last finished this replica.
    pub last_scrub_ms: Option<i64>,
}

/// A replica's repair state. Most of it is allocated at the first damage.
#[derive(Debug, Default)]
pub(crate) struct RepairTracker {
    /// Zero if the replica has not been scrubbed.
    pub(crate) last_scrub_ms: AtomicI64,
    repairs: OnceLock<Box<Repairs>>,
}

#[derive(Debug, Default)]
pub(super) struct Repairs {
    pub(super) progress: Mutex<RepairProgress>,
    /// Held during an attempt.
    pub(super) attempting: tokio::sync::Mutex<()>,
    /// Ends the repair task's backoff.
    pub(super) new_damage: Notify,
    pub(super) attempt_ended: Notify,
}

#[derive(Debug, Default)]
pub(super) struct RepairProgress {
    pub(super) has_task: bool,
    /// Until when reads wait for the current attempt.
    pub(super) readers_wait_until: Option<Instant>,
    /// The ranges that the last attempt left, in ascending order.
    pub(super) unrepaired: Vec<(Range<Offset>, RepairState)>,
    /// The brokers that could not supply those ranges.
    pub(super) consulted: HashSet<BrokerId>,
    pub(super) count: u64,
    pub(super) last_ms: Option<i64>,
}

impl RepairProgress {
    /// Returns the state of the damaged offsets `range`. No copy exists only if that holds for all of them.
    pub(super) fn state_of(&self, range: Range<Offset>) -> RepairState {
        let first = self
            .unrepaired
            .partition_point(|(part, _)| part.end <= range.start);
        let (mut covered, mut state) = (range.start, &RepairState::NoIntactCopy);
        for (part, outcome) in &self.unrepaired[first..] {
            if part.start > covered || covered >= range.end {
                break;
            }
            covered = part.end;
            if *outcome != RepairState::NoIntactCopy {
                state = outcome;
            }
        }
        if covered < range.end {
            RepairState::Repairing
        } else {
            state.clone()
        }
    }
}

impl Partition {
    pub(super) fn repairs(&self) -> &Repairs {
        self.repair.repairs.get_or_init(Box::default)
    }

    /// Returns the state of the repair of offsets that are known to be damaged.
    pub(crate) fn repair_state(&self, range: Range<Offset>) -> RepairState {
        self.repairs().progress.lock().state_of(range)
    }

    /// Whether the log has a damaged range that no operator has skipped.
    pub(crate) fn needs_repair(&self) -> bool {
        self.log().damaged_ranges().iter().any(|range| !range.skipped)
    }

    /// Whether `broker`, whose log covers `offsets`, may have a damaged range that it has not been asked for yet.
    pub(crate) fn may_repair_from(&self, broker: BrokerId, offsets: Range<Offset>) -> bool {
        self.integrity()
            .damaged
            .iter()
            .any(|ReplicaDamage { range, state }| {
                let overlaps = !range.skipped && range.start.max(offsets.start) < range.end.min(offsets.end);
                overlaps
                    && (*state == RepairState::Repairing
                        || !self.repairs().progress.lock().consulted.contains(&broker))
            })
    }

    /// Returns the replica's damaged ranges and repairs. It does not touch the disk.
    pub fn integrity(&self) -> ReplicaIntegrity {
        let describe = |range: &DamagedRange| ReplicaDamage {
            state: if range.skipped {
                RepairState::Skipped
            } else {
                self.repair_state(range.start..range.end)
            },
            range: range.clone(),
        };
        let (repairs, last_repair_ms) = self.repair.repairs.get().map_or((0, None), |repairs| {
            let progress = repairs.progress.lock();
            (progress.count, progress.last_ms)
        });
        ReplicaIntegrity {
            damaged: self.log().damaged_ranges().iter().map(describe).collect(),
            repairs,
            last_repair_ms,
            last_scrub_ms: Some(self.repair.last_scrub_ms.load(Ordering::Relaxed)).filter(|&ms| ms > 0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_has_no_copy_only_if_every_part_was_searched_for() {
        let waiting = RepairState::Waiting("broker 3 is not running".to_owned());
        let progress = RepairProgress {
            unrepaired: vec![
                (Offset(10)..Offset(20), RepairState::NoIntactCopy),
                (Offset(20)..Offset(30), waiting.clone()),
            ],
            ..RepairProgress::default()
        };
        let state = |start, end| progress.state_of(Offset(start)..Offset(end));
        assert_eq!(state(12, 20), RepairState::NoIntactCopy);
        assert_eq!(state(10, 30), waiting);
        assert_eq!(state(0, 20), RepairState::Repairing);
        assert_eq!(state(10, 40), RepairState::Repairing);
    }
}
