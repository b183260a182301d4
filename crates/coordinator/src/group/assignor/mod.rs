//! The server-side assignors of the KIP-848 protocol, which decide the partitions that each member should own.
//!
//! An assignor is a pure function. It takes the topics and the members, with their subscriptions and previous target
//! assignments, and returns each member's new target assignment. Each partition of a subscribed topic goes to exactly
//! one subscriber. Reconciliation, not the assignor, ensures that no partition has two owners at once.
//!
//! Both assignors prefer partitions with a replica in the member's rack, as long as no member's number of partitions
//! changes ([`racks`]). (Kafka's `uniform` did this in 3.7, and its `range` never did. Kafka 4.x exposes racks to
//! custom assignors.)

mod exchange;
mod homogeneous;
mod rack_swaps;
mod racks;
mod range;
#[cfg(test)]
mod tests;
mod uniform;

use std::collections::{BTreeMap, BTreeSet};

use protocol::{PartitionIndex, TopicId};

use super::{
    ids::{InstanceId, MemberId},
    topics::TopicsView,
};

/// Partitions by topic id. Topics without partitions are omitted.
pub type Assignment = BTreeMap<TopicId, BTreeSet<PartitionIndex>>;

type TopicPartition = (TopicId, PartitionIndex);

/// A member's index in the assignor's sorted list of members.
type MemberIndex = usize;

/// An assignor's input for one member.
#[derive(Clone, Copy, Debug)]
pub struct MemberSpec<'a> {
    /// The member id, which is unique within the group.
    pub member: &'a MemberId,
    /// The `group.instance.id` of a static member.
    pub instance: Option<&'a InstanceId>,
    /// The member's `client.rack`.
    pub rack: Option<&'a str>,
    /// The subscribed topics, with patterns resolved. Topics that are missing from the coordinator's topic metadata are
    /// ignored.
    pub topics: &'a BTreeSet<TopicId>,
    /// The member's previous target assignment.
    pub assigned: &'a Assignment,
}

/// The input of an assignor.
#[derive(Clone, Debug)]
pub struct GroupSpec<'a> {
    /// The group's members. Their order does not affect the result.
    pub members: Vec<MemberSpec<'a>>,
    /// The cluster's topics.
    pub topics: &'a TopicsView,
}

/// The coordinator's built-in assignors, with Kafka's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AssignorKind {
    /// Balances the number of partitions across members, with as few moves as possible.
    Uniform,
    /// Gives each member a range of each topic. Topics with the same partition count are split identically.
    Range,
}

impl AssignorKind {
    /// All assignors. The first is the default for groups that request none.
    pub const ALL: [Self; 2] = [Self::Uniform, Self::Range];

    /// Returns the assignor with this name.
    pub fn by_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// Returns the name used on the wire and in `group.consumer.assignors`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// Computes the target assignment. The result has an entry for every member.
    pub fn assign(self, spec: &GroupSpec<'_>) -> BTreeMap<MemberId, Assignment> {
        match self {
            Self::Uniform => uniform::assign(spec),
            Self::Range => range::assign(spec),
        }
    }
}

impl GroupSpec<'_> {
    /// Whether all members subscribe to the same topics.
    fn is_homogeneous(&self) -> bool {
        let same = |one: &MemberSpec<'_>, other: &MemberSpec<'_>| {
            std::ptr::eq(one.topics, other.topics) || one.topics == other.topics
        };
        self.members.windows(2).all(|pair| same(&pair[0], &pair[1]))
    }
}
