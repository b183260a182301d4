//! A cluster in the middle of an upgrade. The tests have one binary, so the old broker is a mock.

use axum::{Router, extract::Request, routing::post};
use protocol::grpc::v1::{BrokerNode, ListBrokersRequest, ListBrokersResponse};
use tokio::{net::TcpListener, runtime::Runtime};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Response, server::Grpc, transport::Server};
use tonic_prost::ProstCodec;

use super::run::{doctor, expect};

/// A mock that serves ListBrokers, as 0.1.0 does, but none of the newer calls.
fn old_broker() -> Router {
    let list = tower::service_fn(async |_: tonic::Request<ListBrokersRequest>| {
        let brokers = [(1, "0.2.0"), (2, "0.2.0"), (3, "0.1.0")].map(|(broker_id, version)| BrokerNode {
            broker_id,
            version: version.to_owned(),
            ..BrokerNode::default()
        });
        Ok(Response::new(ListBrokersResponse {
            brokers: brokers.into(),
        }))
    });
    let handler =
        move |request: Request| async move { Grpc::new(ProstCodec::default()).unary(list, request).await };
    tonic::service::Routes::default()
        .into_axum_router()
        .route("/ottla.v1.Admin/ListBrokers", post(handler))
}

#[test]
fn mixed_versions_and_unchecked_old_nodes_are_reported() {
    let runtime = Runtime::new().unwrap();
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let address = listener.local_addr().unwrap();
    let server = Server::builder().add_routes(old_broker().into());
    runtime.spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
    expect(
        &mut doctor(address),
        &[
            "version: Broker 3 runs 0.1.0, the others 0.2.0.",
            &format!("unchecked: the listener at {address}: the node runs an older release…"),
            "unchecked: partitions and disks: the node runs an older release…",
            "unchecked: broker 1: the node runs an older release…",
            "unchecked: broker 2: the node runs an older release…",
            "unchecked: broker 3: the node runs an older release…",
        ],
    );
}
