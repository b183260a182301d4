//! Who chose a partition's replicas. It is in the metadata log so that a new active controller can tell an
//! operator's reassignment from the balancer's.

use protocol::{BrokerId, grpc::v1};

use crate::records;

/// Why a partition's target replicas last changed, and which of them an operator named.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AssignmentOrigin {
    /// Why the target last changed.
    pub reason: v1::MoveReason,
    /// Brokers that an operator named. It may list brokers that have been replaced since.
    pub pinned: Vec<BrokerId>,
    /// Pinned brokers that were already drained when the operator named them. That drain leaves their replicas alone.
    pub named_while_drained: Vec<BrokerId>,
}

impl AssignmentOrigin {
    /// The form that records carry.
    pub fn to_record(&self) -> v1::AssignmentOrigin {
        v1::AssignmentOrigin {
            reason: self.reason.into(),
            pinned: records::broker_ids(&self.pinned).ids,
            named_while_drained: records::broker_ids(&self.named_while_drained).ids,
        }
    }

    /// A reason that only a newer version knows reads as an operator's, which the balancer never reverts.
    pub(crate) fn from_record(record: &v1::AssignmentOrigin) -> Self {
        Self {
            reason: record.reason(),
            pinned: record.pinned.iter().copied().map(BrokerId).collect(),
            named_while_drained: record.named_while_drained.iter().copied().map(BrokerId).collect(),
        }
    }
}
