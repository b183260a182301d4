//! Finds the brokers when no metadata is left to list them. Brokers that have no controller probe the controllers'
//! addresses continuously, and send their own address with each probe.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use broker::config::HostPort;
use protocol::BrokerId;
use protocol::grpc::v1::node_server::{Node, NodeServer};
use protocol::grpc::v1::{NodeProcess, ProbeReply, ProbeRequest};
use server::http;
use server::http::Readiness;
use server::listener;
use server::listener::{InterNodeAccessPolicy, InterNodeServices, ListenerServices};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::{Request, Response, Status};
use transport::check_caller;

/// The maximum time to wait for brokers. It is longer than the longest pause between a broker's probes.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of calling brokers that are recorded, which bounds the command's memory. One broker is enough to
/// discover the others.
const MAX_BROKERS: usize = 1_000;
const MAX_ADDRESS_BYTES: usize = 300;
const NOT_RUNNING: &str =
    "this controller is being recovered with `ottla quorum recover`, and serves no requests";

/// Listens briefly on the stopped controller's port. Returns the brokers that connected, with their inter-broker
/// addresses.
pub(super) async fn listen_for_brokers(
    address: &HostPort,
    policy: InterNodeAccessPolicy,
) -> anyhow::Result<BTreeMap<BrokerId, String>> {
    let socket = listener::bind(address).await?;
    let callers = Arc::new(BrokerAddressCollector::default());
    let not_ready = || Readiness {
        ready: false,
        detail: NOT_RUNNING.to_owned(),
    };
    let routes = Routes::new(NodeServer::from_arc(Arc::clone(&callers) as _));
    let web = http::router(http::recorder().handle(), Arc::new(not_ready), routes);
    let services = ListenerServices::for_nodes(InterNodeServices { web, policy });
    let stop = CancellationToken::new();
    tokio::spawn(listener::serve(socket, services, stop.clone()));
    tokio::time::sleep(DISCOVERY_TIMEOUT).await;
    stop.cancel();
    Ok(callers
        .brokers
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .clone())
}

/// A gRPC `Node` service that records the address of each broker that probes it, and otherwise responds like a
/// controller that is unavailable.
#[derive(Default)]
struct BrokerAddressCollector {
    brokers: Mutex<BTreeMap<BrokerId, String>>,
}

#[tonic::async_trait]
impl Node for BrokerAddressCollector {
    async fn probe(&self, request: Request<ProbeRequest>) -> Result<Response<ProbeReply>, Status> {
        // Controllers send their address too, together with their Raft id.
        if let Some(hello) = request.into_inner().hello.filter(|hello| hello.raft_id.is_none()) {
            let (broker, address) = (BrokerId(hello.node_id), hello.controller_address);
            check_caller(broker)?;
            let is_address = (1..=MAX_ADDRESS_BYTES).contains(&address.len())
                && address.bytes().all(|byte| byte.is_ascii_graphic());
            let mut brokers = self.brokers.lock().unwrap_or_else(PoisonError::into_inner);
            if is_address && brokers.len() < MAX_BROKERS {
                brokers.insert(broker, address);
            }
        }
        Err(Status::unavailable(NOT_RUNNING))
    }

    async fn describe_process(&self, _: Request<ProbeRequest>) -> Result<Response<NodeProcess>, Status> {
        Err(Status::unavailable(NOT_RUNNING))
    }
}
