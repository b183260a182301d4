//! What `ottla top` knows of the cluster.

use std::collections::HashMap;
use std::time::Instant;

use protocol::BrokerId;
use protocol::grpc::v1::{
    AdminDescribeQuorumResponse, BrokerLogDirectory, DescribeHealthResponse, LagSample, LagTrend,
    ListBrokersResponse, ListGroupsResponse, ListTopicsResponse,
};

use crate::admin::bootstrap::CallError;

#[derive(Debug, Default)]
pub(super) struct Snapshot {
    /// The broker that answered last, and when.
    pub(super) source: Option<(String, Instant)>,
    /// Why no broker answers now.
    pub(super) disconnected: Option<String>,
    pub(super) health: Polled<DescribeHealthResponse>,
    pub(super) brokers: Polled<ListBrokersResponse>,
    pub(super) quorum: Polled<AdminDescribeQuorumResponse>,
    pub(super) topics: Polled<ListTopicsResponse>,
    pub(super) groups: Polled<ListGroupsResponse>,
    /// The log directories of the brokers that reported them.
    pub(super) disks: HashMap<BrokerId, Vec<BrokerLogDirectory>>,
    /// By group.
    pub(super) lags: HashMap<String, Lag>,
}

/// The last response to a call. It stays on the screen if the next call fails.
#[derive(Debug, Default)]
pub(super) struct Polled<T> {
    pub(super) last: Option<T>,
    pub(super) error: Option<CallError>,
}

impl<T> Polled<T> {
    pub(super) fn update(&mut self, answer: Result<T, CallError>) {
        match answer {
            Ok(value) => (self.last, self.error) = (Some(value), None),
            Err(error) => self.error = Some(error),
        }
    }
}

#[derive(Debug)]
pub(super) struct Lag {
    pub(super) asked: Instant,
    /// `None`: not measured yet, or the coordinator did not answer.
    pub(super) newest: Option<LagSample>,
    pub(super) trend: LagTrend,
}
