//! The Iceberg tables for the health report. All callers share that report, so it cannot depend on one's rights on topics.

use std::sync::Arc;

use axum::extract::ConnectInfo;
use protocol::grpc::v1::{DescribeTablesRequest, TableStatus};

use crate::clients::caller::Caller;
use crate::service::{AuthorizationGrant, CallerScopedBrokerService, ForwardingPolicy};

impl CallerScopedBrokerService {
    /// Describes the tables of all topics. `grant` is for describing the cluster.
    pub async fn tables_for_health(&self, grant: AuthorizationGrant) -> Vec<TableStatus> {
        let mut request = tonic::Request::new(());
        let address = ConnectInfo(self.caller().connection.address);
        request.extensions_mut().insert(address);
        let caller = Caller::broker(self.broker_id(), &request);
        let own = Self::new(Arc::clone(self.broker(grant)), caller);
        let described = own.describe_tables(DescribeTablesRequest::default(), ForwardingPolicy::Cluster);
        described.await.unwrap_or_default().tables
    }
}
