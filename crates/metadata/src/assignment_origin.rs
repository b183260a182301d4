//! Who chose a partition's replicas. It is in the metadata log so that a new active controller can tell an
//! operator's reassignment from the balancer's.

use protocol::{BrokerId, grpc::v1};

use crate::records;

/// Why a partition's target replicas last changed, and which of their brokers an operator chose explicitly.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AssignmentOrigin {
    /// Why the partition's target replicas last changed.
    pub reason: v1::MoveReason,
    /// Brokers that an operator explicitly assigned to the partition. The list may include brokers that have been
    /// replaced since.
    pub pinned: Vec<BrokerId>,
    /// Brokers that were already marked as drained when an operator explicitly assigned the partition to them. The
    /// drain does not move these replicas.
    pub named_while_drained: Vec<BrokerId>,
    /// Who chose the replication factor, if `reason` no longer shows it.
    pub factor: v1::FactorOrigin,
}

impl AssignmentOrigin {
    /// Converts to the form that is stored in metadata records.
    pub fn to_record(&self) -> v1::AssignmentOrigin {
        v1::AssignmentOrigin {
            reason: self.reason.into(),
            pinned: records::broker_ids(&self.pinned).ids,
            named_while_drained: records::broker_ids(&self.named_while_drained).ids,
            factor: self.factor.into(),
        }
    }

    /// Converts from the form in a metadata record. An unknown reason from a newer version is treated as an operator's
    /// reassignment, which the balancer never reverts.
    pub(crate) fn from_record(record: &v1::AssignmentOrigin) -> Self {
        Self {
            reason: record.reason(),
            pinned: record.pinned.iter().copied().map(BrokerId).collect(),
            named_while_drained: record.named_while_drained.iter().copied().map(BrokerId).collect(),
            factor: record.factor(),
        }
    }
}
