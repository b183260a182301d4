//! DescribeCluster (key 60), versions 0–2: lists the brokers, including fenced ones on request. As on a Kafka broker, a
//! request for controller endpoints (endpoint type 2) is rejected. Kafka clients cannot reach them.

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
    if endpoint_type != BROKERS {
        let (code, text) = if endpoint_type == CONTROLLERS {
            admin::rejection(
                ErrorCode::MismatchedEndpointType,
                "this node is a broker; use endpoint type 1",
            )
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
    let operations = if message.include_cluster_authorized_operations {
        authorized_operations::of_cluster(&view)
    } else {
        authorized_operations::NOT_REQUESTED
    };
    let controller = cluster_view::advertised_controller_id(
        view.nodes(),
        request.service.listener(),
        request.service.broker_id(),
    );
    DescribeClusterResponse::default()
        .with_cluster_id(StrBytes::from_string(
            view.nodes()
                .cluster_id()
                .map_or_else(String::new, ToString::to_string),
        ))
        .with_controller_id(WireBrokerId(controller.map_or(-1, protocol::BrokerId::get)))
        .with_brokers(brokers)
        .with_cluster_authorized_operations(operations)
}
