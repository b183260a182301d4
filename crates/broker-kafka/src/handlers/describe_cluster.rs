//! DescribeCluster (key 60), versions 0–2: lists the brokers, including fenced ones on request. A controller lists the
//! controllers instead (endpoint type 2, KIP-919).

use kafka_protocol::{
    messages::{
        ApiKey, BrokerId as WireBrokerId, DescribeClusterRequest, DescribeClusterResponse,
        describe_cluster_response::DescribeClusterBroker,
    },
    protocol::StrBytes,
};
use protocol::ErrorCode;

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, admin, authorized_operations, cluster_view};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::DescribeCluster, 0, 2, |request, body| {
    run(request, body, handle)
});

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

async fn handle(request: RequestContext, message: DescribeClusterRequest) -> DescribeClusterResponse {
    let endpoint_type = if request.version >= 1 {
        message.endpoint_type
    } else {
        BROKERS
    };
    let (own_type, advice) = if request.service.is_on_controller() {
        (
            CONTROLLERS,
            "this node is a controller; use bootstrap.controllers, or endpoint type 2",
        )
    } else {
        (
            BROKERS,
            "this node is a broker; use bootstrap.servers, or endpoint type 1",
        )
    };
    if endpoint_type != own_type {
        let (code, text) = if request.version == 0 {
            admin::rejection(ErrorCode::InvalidRequest, advice)
        } else if matches!(endpoint_type, BROKERS | CONTROLLERS) {
            admin::rejection(ErrorCode::MismatchedEndpointType, advice)
        } else {
            admin::rejection(
                ErrorCode::UnsupportedEndpointType,
                format!("DescribeCluster endpoint type {endpoint_type} is unknown"),
            )
        };
        return DescribeClusterResponse::default()
            .with_error_code(code)
            .with_error_message(text);
    }
    let view = request.service.view();
    let operations = if message.include_cluster_authorized_operations {
        authorized_operations::of_cluster(&view)
    } else {
        authorized_operations::NOT_REQUESTED
    };
    let cluster_id = view
        .nodes()
        .cluster_id()
        .map_or_else(String::new, ToString::to_string);
    let response = DescribeClusterResponse::default()
        .with_cluster_id(cluster_id.into())
        .with_cluster_authorized_operations(operations);
    if own_type == CONTROLLERS {
        return with_controllers(&request, response);
    }
    let with_fenced = request.version >= 2 && message.include_fenced_brokers;
    let brokers = view
        .nodes()
        .all()
        .filter(|broker| with_fenced || !broker.fenced)
        .filter_map(|broker| {
            let node = cluster_view::address(broker, request.service.listener())?;
            Some(
                DescribeClusterBroker::default()
                    .with_broker_id(WireBrokerId(node.id.get()))
                    .with_host(StrBytes::from_string(node.host))
                    .with_port(i32::from(node.port))
                    .with_rack(node.rack.map(StrBytes::from_string))
                    .with_is_fenced(request.version >= 2 && broker.fenced),
            )
        })
        .collect();

    let controller = cluster_view::advertised_controller_id(
        view.nodes(),
        request.service.listener(),
        request.service.broker_id(),
    );
    response
        .with_controller_id(WireBrokerId(controller.map_or(-1, protocol::BrokerId::get)))
        .with_brokers(brokers)
}

fn with_controllers(request: &RequestContext, response: DescribeClusterResponse) -> DescribeClusterResponse {
    let quorum = match request.service.known_quorum() {
        Ok(quorum) => quorum,
        Err(error) => {
            let (code, text) =
                admin::rejection(error, "listing the controllers requires Alter on the cluster");
            return DescribeClusterResponse::default()
                .with_error_code(code)
                .with_error_message(text);
        }
    };
    let voters = quorum.voters.iter().filter_map(|(id, address)| {
        let (host, port) = cluster_view::split_address(address)?;
        Some(
            DescribeClusterBroker::default()
                .with_broker_id(WireBrokerId(id.get()))
                .with_host(host.into())
                .with_port(port.into()),
        )
    });
    response
        .with_endpoint_type(CONTROLLERS)
        .with_controller_id(WireBrokerId(quorum.active.map_or(-1, protocol::BrokerId::get)))
        .with_brokers(voters.collect())
}
