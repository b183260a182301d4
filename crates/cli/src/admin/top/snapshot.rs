//! The cluster state that `ottla top` displays.

use std::collections::HashMap;
use std::time::Instant;

use protocol::BrokerId;
use protocol::grpc::v1::{
    AdminDescribeQuorumResponse, BrokerLogDirectory, DescribeHealthResponse, LagSample, LagTrend,
    ListBrokersResponse, ListClientsResponse, ListGroupsResponse, ListTopicsResponse,
};

use crate::admin::bootstrap::CallError;

#[derive(Debug, Default)]
pub(super) struct ClusterSnapshot {
    /// The broker that responded last, and the time of its response.
    pub(super) source: Option<(String, Instant)>,
    /// The connection error, if no broker responds at the moment.
    pub(super) disconnected: Option<String>,
    pub(super) health: LastPollResult<DescribeHealthResponse>,
    pub(super) brokers: LastPollResult<ListBrokersResponse>,
    pub(super) quorum: LastPollResult<AdminDescribeQuorumResponse>,
    pub(super) topics: LastPollResult<ListTopicsResponse>,
    pub(super) groups: LastPollResult<ListGroupsResponse>,
    pub(super) clients: LastPollResult<ListClientsResponse>,
    /// The log directories of the brokers that reported them.
    pub(super) disks: HashMap<BrokerId, Vec<BrokerLogDirectory>>,
    /// The lag of each group, by group id.
    pub(super) lags: HashMap<String, GroupLagTrend>,
}

/// The result of the last successful poll for one kind of data. It stays on the screen if the next poll fails.
#[derive(Debug, Default)]
pub(super) struct LastPollResult<T> {
    pub(super) last: Option<T>,
    pub(super) error: Option<CallError>,
}

impl<T> LastPollResult<T> {
    pub(super) fn update(&mut self, response: Result<T, CallError>) {
        match response {
            Ok(value) => (self.last, self.error) = (Some(value), None),
            Err(error) => self.error = Some(error),
        }
    }
}

#[derive(Debug)]
pub(super) struct GroupLagTrend {
    pub(super) requested: Instant,
    /// The group's latest lag sample. `None` if the lag has not been measured yet, or the coordinator did not respond.
    pub(super) newest: Option<LagSample>,
    pub(super) trend: LagTrend,
}
