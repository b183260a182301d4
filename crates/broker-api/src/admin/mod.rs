//! The public administration service (`proto/ottla/v1/admin.proto`), on the client port of every broker.
//!
//! Reads are served from this broker's metadata image. Changes are forwarded to the active controller, and return once
//! this broker has applied the result.

mod acls;
mod calls;
mod connect;
mod convert;
mod copy_obstacles;
mod describe;
mod features;
mod health;
mod log_directories;
mod mirrors;
mod quorum;
mod quotas;
mod reassignments;
mod restart;
mod users;

use std::{sync::Arc, time::Duration};

use metadata::ClusterImage;
use protocol::{ErrorCode, TopicId, grpc::v1::KafkaError};
use security::acl::Operation;
use tokio::time::Instant;
use tonic::{Request, Status};

pub(crate) use calls::AUDIT_RULES;

use crate::audit::Auditor;
use broker::clients::caller::Caller;
use broker::context::BrokerContext;
use broker::peers::admin;
use broker::relay::kafka_error;
use broker::service::{CallerScopedBrokerService, ForwardingPolicy, denied};

/// The timeout for an admin operation that changes metadata, if the caller gives none.
const DEFAULT_TIMEOUT_MS: u32 = 30_000;
/// The maximum timeout that a caller can request.
const LONGEST_TIMEOUT_MS: u32 = 300_000;
/// The time that this broker waits beyond the timeout that it sends to the controller, so that the controller's own
/// timeout error arrives first.
const MARGIN: Duration = Duration::from_millis(500);
/// The timeout for a query to the controller or another broker.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// The gRPC `Admin` service of one client listener.
#[derive(Clone, Debug)]
pub struct AdminService {
    broker: Arc<BrokerContext>,
    listener: Arc<str>,
    connect: Arc<[connect::ConnectClient]>,
}

impl AdminService {
    /// Creates the service for the named listener.
    pub fn new(broker: Arc<BrokerContext>, listener: &str) -> Self {
        let listener = Arc::from(listener);
        let clusters = broker.config.connect_clusters.iter();
        let connect = clusters.map(connect::ConnectClient::new).collect();
        Self {
            broker,
            listener,
            connect,
        }
    }

    pub(crate) fn auditor(&self) -> Auditor<'_> {
        Auditor {
            broker: &self.broker,
            listener: &self.listener,
        }
    }

    /// Returns the [`CallerScopedBrokerService`] that runs operations with the permissions of the request's sender.
    fn service<T>(&self, request: &Request<T>) -> CallerScopedBrokerService {
        let caller = Caller::over_grpc(request, &self.listener);
        CallerScopedBrokerService::new(Arc::clone(&self.broker), caller).notifying(request)
    }

    /// Whether this request may be forwarded to other brokers. A request that came from another broker is not forwarded
    /// again.
    fn forwarding<T>(request: &Request<T>) -> ForwardingPolicy {
        if admin::is_forwarded(request) {
            ForwardingPolicy::LocalOnly
        } else {
            ForwardingPolicy::Cluster
        }
    }
}

/// The complete metadata image, not filtered by ACLs, if the caller may describe the cluster.
fn whole(service: &CallerScopedBrokerService) -> Result<Arc<ClusterImage>, Status> {
    let grant = service.authorize_cluster(Operation::Describe).map_err(denied)?;
    Ok(Arc::clone(service.view().whole(grant)))
}

/// Returns the timeout to send to the controller, and the local deadline.
fn timeout(requested: Option<u32>) -> (u32, Instant) {
    let timeout_ms = requested.unwrap_or(DEFAULT_TIMEOUT_MS).min(LONGEST_TIMEOUT_MS);
    (
        timeout_ms,
        Instant::now() + Duration::from_millis(timeout_ms.into()) + MARGIN,
    )
}

fn topic_id(text: &str) -> Result<TopicId, Status> {
    text.parse()
        .map_err(|_| Status::invalid_argument(format!("{text:?} is not a topic id")))
}

fn refused(code: ErrorCode, message: impl Into<String>) -> KafkaError {
    kafka_error(code, message)
}
