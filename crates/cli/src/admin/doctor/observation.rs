//! The data that `ottla doctor` collects in one pass over a cluster.

use std::collections::BTreeMap;

use protocol::BrokerId;
use protocol::grpc::v1::{
    BrokerNode, ControllerNode, DescribeHealthResponse, DescribeListenerResponse, DiagnoseBrokerResponse,
    StuckReplica,
};
use transport::ConnectFailure;

use crate::admin::bootstrap::CallError;
use crate::admin::client_config::ClientSecurity;

#[derive(Clone, Debug)]
pub(super) struct CollectedDiagnostics {
    pub(super) security: ClientSecurity,
    pub(super) bootstrap: Vec<ProbedAddress>,
    /// What the cluster reported about itself. `None` if no bootstrap server accepted this client.
    pub(super) cluster: Option<CollectedClusterDiagnostics>,
}

/// An address that `ottla doctor` tried to connect to, with the outcome.
#[derive(Clone, Debug)]
pub(super) struct ProbedAddress {
    pub(super) address: String,
    pub(super) outcome: ProbeOutcome,
}

#[derive(Clone, Debug)]
pub(super) enum ProbeOutcome {
    Unreachable(ConnectFailure),
    Failed(CallError),
    /// The broker responded. Includes its clock's offset from this machine's.
    Responded(DescribeListenerResponse, ClockOffset),
}

/// How far one clock is ahead of another, give or take `error_ms`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClockOffset {
    pub(super) ahead_ms: i64,
    pub(super) error_ms: i64,
}

#[derive(Clone, Debug)]
pub(super) struct CollectedClusterDiagnostics {
    /// The bootstrap server from which the cluster's description was fetched.
    pub(super) entry: ProbedAddress,
    /// The result of connecting to each broker's advertised address. `None` if the broker does not have the listener
    /// that the bootstrap server was reached on.
    pub(super) advertised: BTreeMap<BrokerId, Option<ProbedAddress>>,
    pub(super) brokers: Result<Vec<BrokerNode>, CallError>,
    /// The voters as the active controller sees them. Empty if it did not respond, which `health` reports.
    pub(super) controllers: Vec<ControllerNode>,
    pub(super) health: Result<DescribeHealthResponse, CallError>,
    /// The replica reassignments that cannot start or finish.
    pub(super) stuck: Result<Vec<StuckReplica>, CallError>,
    pub(super) diagnoses: BTreeMap<BrokerId, Result<DiagnoseBrokerResponse, CallError>>,
}

impl ProbedAddress {
    pub(super) fn listener(&self) -> Option<&DescribeListenerResponse> {
        match &self.outcome {
            ProbeOutcome::Responded(listener, _) => Some(listener),
            ProbeOutcome::Unreachable(_) | ProbeOutcome::Failed(_) => None,
        }
    }

    pub(super) fn broker_id(&self) -> Option<BrokerId> {
        self.listener().map(|listener| BrokerId(listener.broker_id))
    }

    pub(super) fn cluster_id(&self) -> Option<&str> {
        let id = self.listener()?.cluster_id.as_str();
        (!id.is_empty()).then_some(id)
    }

    /// The ids of this cluster and of the other broker's cluster, if both are known and differ.
    pub(super) fn cluster_mismatch<'a>(&'a self, other: &'a Self) -> Option<(&'a str, &'a str)> {
        self.cluster_id()
            .zip(other.cluster_id())
            .filter(|(one, other)| one != other)
    }
}

impl CollectedClusterDiagnostics {
    /// The self-reported diagnosis of each broker that responded.
    pub(super) fn diagnosed(&self) -> impl Iterator<Item = (BrokerId, &DiagnoseBrokerResponse)> {
        self.diagnoses
            .iter()
            .filter_map(|(id, diagnosis)| Some((*id, diagnosis.as_ref().ok()?)))
    }

    /// Whether the broker is fenced and unresponsive. Further failures to reach it are then not reported separately.
    pub(super) fn is_down(&self, id: BrokerId) -> bool {
        let mut brokers = self.brokers.iter().flatten();
        brokers.any(|broker| broker.broker_id == id.get() && broker.fenced)
            && !matches!(self.diagnoses.get(&id), Some(Ok(_)))
    }
}
