//! The records for a member's target assignment (key 7) and current assignment (key 8).

use std::collections::{BTreeMap, BTreeSet};

use protocol::{PartitionIndex, TopicId};

use super::super::{
    super::{assignor::Assignment, ids::GroupEpoch},
    RecordError,
};
use crate::wire::{WireReader, WireWriter};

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

    pub(super) fn read(reader: &mut WireReader<'_>) -> Result<Self, RecordError> {
        let epoch = GroupEpoch(reader.i32()?);
        if epoch < GroupEpoch::JOINING && epoch != GroupEpoch::STATIC_LEAVING {
            return Err(RecordError::Epoch(epoch.0));
        }
        let previous_epoch = GroupEpoch(reader.i32()?);
        let state = MemberState::from_wire(reader.i8()?);
        let assigned = read_assignment(reader)?;
        let revoking = read_assignment(reader)?;
        reader.tagged_fields()?;
        Ok(Self {
            epoch,
            previous_epoch,
            state,
            assigned,
            revoking,
        })
    }

    pub(super) fn write(&self, writer: &mut WireWriter) {
        writer.i32(self.epoch.0);
        writer.i32(self.previous_epoch.0);
        writer.i8(self.state.to_wire());
        write_assignment(&self.assigned, writer);
        write_assignment(&self.revoking, writer);
        writer.no_tagged_fields();
    }
}

pub(super) fn read_target(reader: &mut WireReader<'_>) -> Result<Assignment, RecordError> {
    let assignment = read_assignment(reader)?;
    reader.tagged_fields()?;
    Ok(assignment)
}

pub(super) fn write_target(assignment: &Assignment, writer: &mut WireWriter) {
    write_assignment(assignment, writer);
    writer.no_tagged_fields();
}

fn read_assignment(reader: &mut WireReader<'_>) -> Result<Assignment, RecordError> {
    let mut assignment: Assignment = BTreeMap::new();
    // Each element consumes input, so a bogus count fails at the end of the record.
    for _ in 0..reader.count()? {
        let topic = TopicId(reader.uuid()?);
        let mut partitions = BTreeSet::new();
        for _ in 0..reader.count()? {
            partitions.insert(read_partition(reader)?);
        }
        // Kafka 4.3 adds per-partition epochs here. They only determine whether a late commit is still valid.
        reader.tagged_fields()?;
        if !partitions.is_empty() {
            assignment.entry(topic).or_default().append(&mut partitions);
        }
    }
    Ok(assignment)
}

fn write_assignment(assignment: &Assignment, writer: &mut WireWriter) {
    writer.count(assignment.len());
    for (topic, partitions) in assignment {
        writer.uuid(topic.0);
        writer.count(partitions.len());
        for partition in partitions {
            writer.i32(partition.0);
        }
        writer.no_tagged_fields();
    }
}

pub(super) fn read_partition(reader: &mut WireReader<'_>) -> Result<PartitionIndex, RecordError> {
    match reader.i32()? {
        index if index >= 0 => Ok(PartitionIndex(index)),
        index => Err(RecordError::Partition(index)),
    }
}
