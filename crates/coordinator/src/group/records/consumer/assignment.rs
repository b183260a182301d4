//! The records for a member's target assignment (key 7) and current assignment (key 8).

use std::collections::{BTreeMap, BTreeSet};

use protocol::{PartitionIndex, TopicId};

use super::super::{
    super::{assignor::Assignment, ids::GroupEpoch},
    RecordError,
};
use crate::wire::{WireReader, WireWriter};

/// The tag of a topic's assignment epochs. Older coordinators skip the field.
const EPOCHS_TAG: u32 = 0;

type AssignmentEpochs = BTreeMap<(TopicId, PartitionIndex), GroupEpoch>;

/// A member's reconciliation state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MemberState {
    /// The member has the target assignment of its epoch.
    #[default]
    Stable,
    /// The member must revoke partitions and has not acknowledged that yet.
    UnrevokedPartitions,
    /// The member is waiting for partitions that other members have not released yet.
    UnreleasedPartitions,
    /// A state that was written by a newer Kafka version and is unknown here. The member must rejoin.
    Unknown,
}

impl MemberState {
    fn from_wire(state: i8) -> Self {
        match state {
            0 => Self::Stable,
            1 => Self::UnrevokedPartitions,
            2 => Self::UnreleasedPartitions,
            _ => Self::Unknown,
        }
    }

    fn to_wire(self) -> i8 {
        match self {
            Self::Stable => 0,
            Self::UnrevokedPartitions => 1,
            Self::UnreleasedPartitions => 2,
            Self::Unknown => 127,
        }
    }

    /// Returns Kafka's name for the state.
    pub fn name(self) -> &'static str {
        match self {
            Self::Stable => "STABLE",
            Self::UnrevokedPartitions => "UNREVOKED_PARTITIONS",
            Self::UnreleasedPartitions => "UNRELEASED_PARTITIONS",
            Self::Unknown => "UNKNOWN",
        }
    }
}

/// A member's current assignment. The member owns a partition from the heartbeat that assigns it until the heartbeat
/// that acknowledges its revocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CurrentAssignment {
    /// The member epoch. It is [`GroupEpoch::STATIC_LEAVING`] for a static member that has left temporarily.
    pub epoch: GroupEpoch,
    /// The previous member epoch, which is kept because the response with the new epoch may have been lost.
    pub previous_epoch: GroupEpoch,
    /// The reconciliation state.
    pub state: MemberState,
    /// The partitions that the member owns and keeps.
    pub assigned: Assignment,
    /// The partitions that the member owns and must revoke.
    pub revoking: Assignment,
    /// The epochs in which the member received its partitions (KIP-1251). A partition that it received in its current
    /// epoch has no entry.
    pub assignment_epochs: AssignmentEpochs,
}

impl Default for CurrentAssignment {
    /// Returns the assignment of a member that has just joined.
    fn default() -> Self {
        Self {
            epoch: GroupEpoch::JOINING,
            previous_epoch: GroupEpoch(-1),
            state: MemberState::Stable,
            assigned: Assignment::new(),
            revoking: Assignment::new(),
            assignment_epochs: BTreeMap::new(),
        }
    }
}

impl CurrentAssignment {
    /// Iterates over the assigned and revoking partitions, which no other member may own.
    pub fn held(&self) -> impl Iterator<Item = (TopicId, PartitionIndex)> {
        [&self.assigned, &self.revoking]
            .into_iter()
            .flatten()
            .flat_map(|(topic, partitions)| partitions.iter().map(|partition| (*topic, *partition)))
    }

    /// The epoch in which the member received a partition, or `None` if it does not hold the partition.
    pub fn assignment_epoch(&self, topic: TopicId, partition: PartitionIndex) -> Option<GroupEpoch> {
        let has = |partitions: &Assignment| partitions.get(&topic).is_some_and(|of| of.contains(&partition));
        let epoch = self.assignment_epochs.get(&(topic, partition)).copied();
        (has(&self.assigned) || has(&self.revoking))
            .then(|| epoch.unwrap_or_else(|| implied_epoch(self.epoch)))
    }

    pub(super) fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError> {
        let epoch = GroupEpoch(reader.i32()?);
        if epoch < GroupEpoch::JOINING && epoch != GroupEpoch::STATIC_LEAVING {
            return Err(RecordError::Epoch(epoch.0));
        }
        let previous_epoch = GroupEpoch(reader.i32()?);
        let state = MemberState::from_wire(reader.i8()?);
        let mut assignment_epochs = AssignmentEpochs::new();
        let assigned = read_assignment(reader, &mut assignment_epochs)?;
        let revoking = read_assignment(reader, &mut assignment_epochs)?;
        assignment_epochs.retain(|_, assigned_in| *assigned_in != implied_epoch(epoch));
        reader.tagged_fields()?;
        Ok(Self {
            epoch,
            previous_epoch,
            state,
            assigned,
            revoking,
            assignment_epochs,
        })
    }

    pub(super) fn write(&self, writer: &mut WireWriter) {
        writer.i32(self.epoch.0);
        writer.i32(self.previous_epoch.0);
        writer.i8(self.state.to_wire());
        for partitions in [&self.assigned, &self.revoking] {
            write_assignment(partitions, writer, |topic, partitions, writer| {
                self.write_epochs(topic, partitions, writer);
            });
        }
        writer.no_tagged_fields();
    }

    /// Writes a topic's tagged fields. The epochs are left out if all of them are the implied one.
    fn write_epochs(&self, topic: TopicId, partitions: &BTreeSet<PartitionIndex>, writer: &mut WireWriter) {
        let epochs = partitions
            .iter()
            .map(|&partition| self.assignment_epochs.get(&(topic, partition)));
        if epochs.clone().all(|epoch| epoch.is_none()) {
            return writer.no_tagged_fields();
        }
        writer.tagged_field(EPOCHS_TAG, |field| {
            field.count(partitions.len());
            for epoch in epochs {
                field.i32(epoch.copied().unwrap_or_else(|| implied_epoch(self.epoch)).0);
            }
        });
    }
}

/// The assignment epoch of a partition for which none is stored. For records written before KIP-1251, this accepts
/// commits in the member's current epoch only.
fn implied_epoch(member_epoch: GroupEpoch) -> GroupEpoch {
    member_epoch.max(GroupEpoch::JOINING)
}

pub(super) fn read_target(reader: &mut WireReader<'_>) -> Result<Assignment, RecordError> {
    let assignment = read_assignment(reader, &mut AssignmentEpochs::new())?;
    reader.tagged_fields()?;
    Ok(assignment)
}

pub(super) fn write_target(assignment: &Assignment, writer: &mut WireWriter) {
    write_assignment(assignment, writer, |_, _, writer| writer.no_tagged_fields());
    writer.no_tagged_fields();
}

/// Reads partitions by topic, and adds their assignment epochs to `epochs` if the record has them.
fn read_assignment(
    reader: &mut WireReader<'_>,
    epochs: &mut AssignmentEpochs,
) -> Result<Assignment, RecordError> {
    let mut assignment: Assignment = BTreeMap::new();
    // Each element consumes input, so a bogus count fails at the end of the record.
    for _ in 0..reader.count()? {
        let topic = TopicId(reader.uuid()?);
        let mut partitions = Vec::new();
        for _ in 0..reader.count()? {
            partitions.push(read_partition(reader)?);
        }
        reader.known_tagged_fields(|tag, mut field| {
            // As in Kafka, a list of the wrong length is ignored.
            if tag == EPOCHS_TAG && field.nullable_count()? == Some(partitions.len()) {
                for &partition in &partitions {
                    epochs.insert((topic, partition), GroupEpoch(field.i32()?));
                }
            }
            Ok::<_, RecordError>(())
        })?;
        if !partitions.is_empty() {
            assignment.entry(topic).or_default().extend(partitions);
        }
    }
    Ok(assignment)
}

fn write_assignment(
    assignment: &Assignment,
    writer: &mut WireWriter,
    tagged_fields: impl Fn(TopicId, &BTreeSet<PartitionIndex>, &mut WireWriter),
) {
    writer.count(assignment.len());
    for (topic, partitions) in assignment {
        writer.uuid(topic.0);
        writer.count(partitions.len());
        for partition in partitions {
            writer.i32(partition.0);
        }
        tagged_fields(*topic, partitions, writer);
    }
}

pub(super) fn read_partition(reader: &mut WireReader<'_>) -> Result<PartitionIndex, RecordError> {
    match reader.i32()? {
        index if index >= 0 => Ok(PartitionIndex(index)),
        index => Err(RecordError::Partition(index)),
    }
}
