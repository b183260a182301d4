//! The data that `ottla doctor` collects in one pass over a cluster.

use std::collections::BTreeMap;

use protocol::BrokerId;
use protocol::grpc::v1::{
    AdminDescribeQuorumResponse, BrokerNode, DescribeHealthResponse, DescribeListenerResponse,
    DiagnoseBrokerResponse, FeatureLevel, GroupLagSummary, Reassignment, StuckReplica,
};
use security::acl::NoAclPolicy;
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
    /// The quorum as the active controller sees it.
    pub(super) quorum: Result<AdminDescribeQuorumResponse, CallError>,
    /// The active controller's log end offset in the previous pass, if that pass learned it.
    pub(super) earlier_log_end: Option<i64>,
    pub(super) health: Result<DescribeHealthResponse, CallError>,
    /// The replica reassignments that cannot start or finish.
    pub(super) stuck: Result<Vec<StuckReplica>, CallError>,
    pub(super) reassignments: Result<Vec<Reassignment>, CallError>,
    /// Empty if the call failed, because lag never affects the verdict.
    pub(super) group_lags: Vec<GroupLagSummary>,
    pub(super) diagnoses: BTreeMap<BrokerId, Result<DiagnoseBrokerResponse, CallError>>,
    /// Each running broker's authorizer, if it has one. It is read only before a restart, because it needs DescribeConfigs.
    pub(super) authorizers: BTreeMap<BrokerId, Result<Option<BrokerAuthorizer>, CallError>>,
    /// The finalized feature levels. They are read only before a restart.
    pub(super) features: Result<Vec<FeatureLevel>, CallError>,
}

/// The settings of a broker whose effect an upgrade can change.
#[derive(Clone, Debug)]
pub(super) struct BrokerAuthorizer {
    pub(super) without_acl: NoAclPolicy,
    /// The value of `super.users`.
    pub(super) super_users: String,
    /// Whether a listener has OAUTHBEARER.
    pub(super) accepts_tokens: bool,
}

impl CollectedDiagnostics {
    /// Marks this pass as the one that follows `earlier`.
    pub(super) fn after(mut self, earlier: &Self) -> Self {
        if let (Some(cluster), Some(earlier)) = (&mut self.cluster, &earlier.cluster) {
            // Not `high_watermark`: 665a7520 puts the last committed offset there, which would hide a lag of one entry.
            let voters = earlier
                .active_quorum()
                .into_iter()
                .flat_map(|quorum| &quorum.voters);
            cluster.earlier_log_end = voters.map(|voter| voter.log_end_offset).max();
        }
        self
    }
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
    /// The quorum's description, if it comes from an active controller. No other node knows the voters' progress.
    pub(super) fn active_quorum(&self) -> Option<&AdminDescribeQuorumResponse> {
        let quorum = self.quorum.as_ref().ok();
        quorum.filter(|quorum| quorum.leader_id >= 0 && !quorum.voters.is_empty())
    }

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
