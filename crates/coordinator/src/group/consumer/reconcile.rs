//! Reconciliation: moving a member from its current assignment to its target assignment, one heartbeat at a time.
//!
//! ```text
//!                    the target revokes partitions
//!      STABLE ─────────────────────────────────────▶ UNREVOKED_PARTITIONS
//!       ▲ ▲ │                                          │        │
//!       │ │ │ others still hold its new partitions     │        │ it acknowledges
//!       │ │ └──────────────▶ UNRELEASED_PARTITIONS ◀───┘        │ the revocation
//!       │ │                        │                            │
//!       │ └────────────────────────┘ they have released them    │
//!       └───────────────────────────────────────────────────────┘
//! ```
//! A member that must revoke partitions stays in its epoch until it has done so. A member that only waits for others is
//! already in the target epoch. This prevents a partition from having two owners.

use std::collections::{BTreeMap, BTreeSet};

use protocol::{PartitionIndex, TopicId};

use crate::group::{
    assignor::Assignment,
    ids::GroupEpoch,
    records::{CurrentAssignment, MemberState},
};

/// The error for a member whose stored reconciliation state is unknown to this version. The member must rejoin without
/// any partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MemberMustRejoinError;

/// The inputs for moving one member's current assignment a step towards its target assignment (KIP-848 reconciliation).
#[derive(Debug)]
pub(super) struct ReconciliationStep<'a, F> {
    /// The member's current assignment.
    pub(super) current: &'a CurrentAssignment,
    /// The epoch of the target assignment.
    pub(super) target_epoch: GroupEpoch,
    /// The member's target assignment.
    pub(super) target: &'a Assignment,
    /// The partitions that the member reports as owned, or `None` if the request omits them.
    pub(super) owned: Option<&'a Assignment>,
    /// Whether a member other than this one holds a partition.
    pub(super) held_by_others: F,
}

impl<F: Fn(TopicId, PartitionIndex) -> bool> ReconciliationStep<'_, F> {
    /// Returns the member's next assignment, or `None` if nothing changes.
    pub(super) fn take(&self) -> Result<Option<CurrentAssignment>, MemberMustRejoinError> {
        let current = self.current;
        let next = match current.state {
            MemberState::Stable if current.epoch == self.target_epoch => return Ok(None),
            MemberState::Stable | MemberState::UnreleasedPartitions => self.towards_target(current.epoch),
            MemberState::UnrevokedPartitions if self.still_owns(&current.revoking) => return Ok(None),
            // The revocation is complete, so the member advances towards the target epoch.
            MemberState::UnrevokedPartitions => {
                self.towards_target(current.epoch.next().min(self.target_epoch))
            }
            MemberState::Unknown if self.owned.is_none_or(|owned| !owned.is_empty()) => {
                return Err(MemberMustRejoinError);
            }
            MemberState::Unknown => self.towards_target(self.target_epoch),
        };
        let next = self.with_assignment_epochs(next);
        Ok((next != *current).then_some(next))
    }

    /// Lets the partitions that the member still holds keep their assignment epochs. A partition that it has revoked and
    /// receives again gets a new one, because another member may have owned it in between.
    fn with_assignment_epochs(&self, mut next: CurrentAssignment) -> CurrentAssignment {
        let kept = next.held().filter_map(|(topic, partition)| {
            self.current.assigned.get(&topic)?.get(&partition)?;
            let epoch = self.current.assignment_epoch(topic, partition)?;
            (epoch != next.epoch).then_some(((topic, partition), epoch))
        });
        next.assignment_epochs = kept.collect();
        next
    }

    /// Whether the member may still own any of these partitions. True if it did not report its partitions.
    fn still_owns(&self, partitions: &Assignment) -> bool {
        let Some(owned) = self.owned else {
            return true;
        };
        owned.iter().any(|(topic, owned)| {
            partitions
                .get(topic)
                .is_some_and(|partitions| !partitions.is_disjoint(owned))
        })
    }

    /// Moves the member towards the target. It revokes partitions before it receives new ones.
    fn towards_target(&self, epoch: GroupEpoch) -> CurrentAssignment {
        const NONE: &BTreeSet<PartitionIndex> = &BTreeSet::new();
        let had = &self.current.assigned;
        let mut kept = Assignment::new();
        let mut to_revoke = Assignment::new();
        let mut to_assign = Assignment::new();
        let mut others_hold_some = false;
        let topics: BTreeSet<&TopicId> = self.target.keys().chain(had.keys()).collect();
        for topic in topics {
            let target = self.target.get(topic).unwrap_or(NONE);
            let had = had.get(topic).unwrap_or(NONE);
            put(&mut kept, *topic, had & target);
            put(&mut to_revoke, *topic, had - target);
            let mut free = target - had;
            free.retain(|partition| {
                let held = (self.held_by_others)(*topic, *partition);
                others_hold_some |= held;
                !held
            });
            put(&mut to_assign, *topic, free);
        }
        if self.still_owns(&to_revoke) && !to_revoke.is_empty() {
            return CurrentAssignment {
                epoch,
                previous_epoch: self.current.epoch,
                state: MemberState::UnrevokedPartitions,
                assigned: kept,
                revoking: to_revoke,
                assignment_epochs: BTreeMap::new(),
            };
        }
        for (topic, mut partitions) in to_assign {
            kept.entry(topic).or_default().append(&mut partitions);
        }
        CurrentAssignment {
            epoch: self.target_epoch,
            previous_epoch: self.current.epoch,
            state: if others_hold_some {
                MemberState::UnreleasedPartitions
            } else {
                MemberState::Stable
            },
            assigned: kept,
            revoking: Assignment::new(),
            assignment_epochs: BTreeMap::new(),
        }
    }
}

/// Inserts a topic's partitions, unless there are none.
fn put(
    assignment: &mut BTreeMap<TopicId, BTreeSet<PartitionIndex>>,
    topic: TopicId,
    partitions: BTreeSet<PartitionIndex>,
) {
    if !partitions.is_empty() {
        assignment.insert(topic, partitions);
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn partitions(indexes: &[i32]) -> Assignment {
        let mut assignment = Assignment::new();
        let indexes = indexes.iter().copied().map(PartitionIndex).collect();
        put(&mut assignment, TopicId(Uuid::from_u128(1)), indexes);
        assignment
    }

    fn at(epoch: i32, state: MemberState, assigned: &[i32], revoking: &[i32]) -> CurrentAssignment {
        CurrentAssignment {
            epoch: GroupEpoch(epoch),
            previous_epoch: GroupEpoch(epoch - 1),
            state,
            assigned: partitions(assigned),
            revoking: partitions(revoking),
            assignment_epochs: BTreeMap::new(),
        }
    }

    /// Like [`step_with_epochs`], for tests that are not about assignment epochs.
    fn step(
        current: &CurrentAssignment,
        target: &[i32],
        owned: Option<&[i32]>,
        others: &[i32],
    ) -> Result<Option<CurrentAssignment>, MemberMustRejoinError> {
        let next = step_with_epochs(current, target, owned, others)?;
        Ok(next.map(|next| CurrentAssignment {
            assignment_epochs: BTreeMap::new(),
            ..next
        }))
    }

    /// Runs one step towards a target assignment of epoch 10.
    fn step_with_epochs(
        current: &CurrentAssignment,
        target: &[i32],
        owned: Option<&[i32]>,
        others: &[i32],
    ) -> Result<Option<CurrentAssignment>, MemberMustRejoinError> {
        let owned = owned.map(partitions);
        ReconciliationStep {
            current,
            target_epoch: GroupEpoch(10),
            target: &partitions(target),
            owned: owned.as_ref(),
            held_by_others: |_: TopicId, partition: PartitionIndex| others.contains(&partition.0),
        }
        .take()
    }

    fn after(
        previous: i32,
        epoch: i32,
        state: MemberState,
        assigned: &[i32],
        revoking: &[i32],
    ) -> CurrentAssignment {
        CurrentAssignment {
            previous_epoch: GroupEpoch(previous),
            ..at(epoch, state, assigned, revoking)
        }
    }

    use MemberState::{Stable, Unknown, UnreleasedPartitions, UnrevokedPartitions};

    #[test]
    fn a_member_at_its_target_is_unchanged() {
        assert_eq!(step(&at(10, Stable, &[1], &[]), &[1], None, &[]), Ok(None));
    }

    #[test]
    fn a_new_member_gets_the_unowned_partitions() {
        let new = CurrentAssignment::default();
        assert_eq!(
            step(&new, &[1, 2], Some(&[]), &[]),
            Ok(Some(after(0, 10, Stable, &[1, 2], &[])))
        );
        assert_eq!(
            step(&new, &[1, 2], Some(&[]), &[2]),
            Ok(Some(after(0, 10, UnreleasedPartitions, &[1], &[])))
        );
        assert_eq!(
            step(&new, &[2], Some(&[]), &[2]),
            Ok(Some(after(0, 10, UnreleasedPartitions, &[], &[])))
        );
        assert_eq!(
            step(&new, &[], Some(&[]), &[2]),
            Ok(Some(after(0, 10, Stable, &[], &[])))
        );
    }

    #[test]
    fn revocation_comes_before_assignment() {
        let stable = at(8, Stable, &[1, 2], &[]);
        // The member stays in its epoch and receives nothing yet.
        let revoking = after(8, 8, UnrevokedPartitions, &[1], &[2]);
        assert_eq!(step(&stable, &[1, 3], None, &[]), Ok(Some(revoking.clone())));
        assert_eq!(
            step(&stable, &[1, 3], Some(&[1, 2]), &[]),
            Ok(Some(revoking.clone()))
        );
        // The member did not report its partitions, or still owns the revoked one.
        assert_eq!(step(&revoking, &[1, 3], None, &[]), Ok(None));
        assert_eq!(step(&revoking, &[1, 3], Some(&[1, 2]), &[]), Ok(None));
        assert_eq!(
            step(&revoking, &[1, 3], Some(&[1]), &[]),
            Ok(Some(after(8, 10, Stable, &[1, 3], &[])))
        );
        assert_eq!(
            step(&revoking, &[1, 3], Some(&[]), &[3]),
            Ok(Some(after(8, 10, UnreleasedPartitions, &[1], &[])))
        );
        // A partition that the member does not own needs no revocation.
        assert_eq!(
            step(&stable, &[1, 3], Some(&[1]), &[]),
            Ok(Some(after(8, 10, Stable, &[1, 3], &[])))
        );
    }

    #[test]
    fn reconciliation_follows_the_latest_target() {
        let revoking = at(7, UnrevokedPartitions, &[1], &[2]);
        // It must revoke more partitions, so it has left epoch 7 but is not in epoch 10 yet.
        assert_eq!(
            step(&revoking, &[], Some(&[1]), &[]),
            Ok(Some(after(7, 8, UnrevokedPartitions, &[], &[1])))
        );
        // It gets back the partition that it just revoked, because no other member holds it.
        assert_eq!(
            step(&revoking, &[1, 2], Some(&[1]), &[]),
            Ok(Some(after(7, 10, Stable, &[1, 2], &[])))
        );
    }

    #[test]
    fn a_waiting_member_gets_partitions_once_others_release_them() {
        let waiting = at(10, UnreleasedPartitions, &[1], &[]);
        assert_eq!(
            step(&waiting, &[1, 2, 3], None, &[2]),
            Ok(Some(after(10, 10, UnreleasedPartitions, &[1, 3], &[])))
        );
        assert_eq!(
            step(&waiting, &[1, 2], None, &[]),
            Ok(Some(after(10, 10, Stable, &[1, 2], &[])))
        );
        assert_eq!(
            step(&waiting, &[], None, &[]),
            Ok(Some(after(10, 10, UnrevokedPartitions, &[], &[1])))
        );
        let unchanged = after(10, 10, UnreleasedPartitions, &[1], &[]);
        assert_eq!(step(&unchanged, &[1, 2], None, &[2]), Ok(None));
    }

    #[test]
    fn a_partition_keeps_its_assignment_epoch_until_it_is_revoked() {
        let epochs_after = |current: &CurrentAssignment, target: &[i32], owned: &[i32]| {
            let next = step_with_epochs(current, target, Some(owned), &[])
                .unwrap()
                .unwrap();
            let topic = TopicId(Uuid::from_u128(1));
            [1, 2, 3].map(|index| {
                next.assignment_epoch(topic, PartitionIndex(index))
                    .map(|epoch| epoch.0)
            })
        };
        let stable = at(7, Stable, &[1, 2], &[]);
        assert_eq!(
            epochs_after(&stable, &[1, 2, 3], &[1, 2]),
            [Some(7), Some(7), Some(10)]
        );
        let revoking = at(7, UnrevokedPartitions, &[1], &[2]);
        assert_eq!(epochs_after(&revoking, &[], &[1]), [Some(7), None, None]);
        assert_eq!(epochs_after(&revoking, &[1, 2], &[1]), [Some(7), Some(10), None]);
    }

    #[test]
    fn a_member_in_an_unknown_state_rejoins_without_partitions() {
        let unknown = at(8, Unknown, &[1], &[]);
        assert_eq!(step(&unknown, &[1], None, &[]), Err(MemberMustRejoinError));
        assert_eq!(step(&unknown, &[1], Some(&[1]), &[]), Err(MemberMustRejoinError));
        assert_eq!(
            step(&unknown, &[1], Some(&[]), &[]),
            Ok(Some(after(8, 10, Stable, &[1], &[])))
        );
    }
}
