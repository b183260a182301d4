//! FindCoordinator (key 10), versions 0–6: finds the coordinator of a group or transactional id, or of several from
//! version 4.
//!
//! The first group lookup creates `__consumer_offsets`, and the first transactional id lookup creates
//! `__transaction_state`. A former primary responds with the new primary's coordinators instead.

use std::sync::atomic::Ordering;

use kafka_protocol::{
    messages::{
        ApiKey, BrokerId as WireBrokerId, FindCoordinatorRequest, FindCoordinatorResponse,
        find_coordinator_response::Coordinator,
    },
    protocol::StrBytes,
};
use metadata::ClusterImage;
use protocol::ErrorCode;

use crate::api::KafkaApi;
use crate::cluster_view::NodeAddress;
use crate::dispatch::{FatalRequestError, decode, run, started};
use crate::{EncodedResponse, RequestContext, cluster_view};
use broker::service::{CallerScopedBrokerService, CoordinatorType, ServiceError};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::FindCoordinator, 0, 6, |request, body| {
    if request.is_redirected() {
        let message = decode(&request, body)?;
        return Ok(started(redirect(request, message)));
    }
    run(request, body, handle)
});

async fn redirect(
    request: RequestContext,
    message: FindCoordinatorRequest,
) -> Result<Option<EncodedResponse>, FatalRequestError> {
    let (key_type, keys) = (message.key_type, keys(request.version, message));
    if request.connection.checks_cluster_id.load(Ordering::Relaxed) {
        return refuse_until_metadata(&request, keys).map(Some);
    }
    let is_first = !request.connection.was_redirected.swap(true, Ordering::Relaxed);
    let coordinators = request
        .service
        .new_primary_coordinators(key_type, keys, is_first)
        .await?;
    // The client must ask the new primary itself, which may grant the access.
    let close = coordinators.iter().any(|found| found.error_code != 0);
    let encoded = request.response(&in_version(request.version, coordinators))?;
    Ok(Some(EncodedResponse { close, ..encoded }))
}

/// Makes a client fetch metadata first, and then ask the new primary. With the old cluster id, it would get `REBOOTSTRAP_REQUIRED`
/// from its new coordinator, which can end a Java consumer with an exception.
fn refuse_until_metadata(
    request: &RequestContext,
    keys: Vec<StrBytes>,
) -> Result<EncodedResponse, FatalRequestError> {
    let refused = keys.into_iter().map(|key| {
        Coordinator::default()
            .with_key(key)
            .with_error_code(ErrorCode::CoordinatorNotAvailable.code())
            .with_node_id(WireBrokerId(-1))
            .with_port(-1)
    });
    // The first refusal leaves the connection open for a Metadata request. The client would then keep it for the new broker with this id.
    let close = request
        .connection
        .was_refused_coordinator
        .swap(true, Ordering::Relaxed);
    let encoded = request.response(&in_version(request.version, refused.collect()))?;
    Ok(EncodedResponse { close, ..encoded })
}

async fn handle(request: RequestContext, message: FindCoordinatorRequest) -> FindCoordinatorResponse {
    // Do this once for all keys, because a failing topic creation is slow.
    let found = match message.key_type {
        0 => Ok(CoordinatorType::Group),
        1 => Ok(CoordinatorType::Transaction),
        _ => Err(ServiceError::Rejected(
            ErrorCode::InvalidRequest,
            String::from("The key type is neither group (0) nor transaction (1)."),
        )),
    };
    let found = match found {
        Ok(of) => request.service.coordinators(of).await.map(|image| (of, image)),
        Err(rejected) => Err(rejected),
    };
    let (listener, confirmation) = request.service.requested_listener(&message.unknown_tagged_fields);
    let find = |key: &str| {
        let (of, image) = found.as_ref().map_err(Clone::clone)?;
        address(&request.service, listener, *of, image, key)
    };
    response(request.version, message, find).with_unknown_tagged_fields(confirmation)
}

fn response(
    version: i16,
    message: FindCoordinatorRequest,
    find: impl Fn(&str) -> Result<NodeAddress, ServiceError>,
) -> FindCoordinatorResponse {
    let coordinators = keys(version, message).into_iter().map(|key| {
        let found = find(&key);
        coordinator(key, found)
    });
    in_version(version, coordinators.collect())
}

fn keys(version: i16, message: FindCoordinatorRequest) -> Vec<StrBytes> {
    if version < 4 {
        vec![message.key]
    } else {
        message.coordinator_keys
    }
}

fn in_version(version: i16, mut coordinators: Vec<Coordinator>) -> FindCoordinatorResponse {
    match coordinators.pop_if(|_| version < 4) {
        None => FindCoordinatorResponse::default().with_coordinators(coordinators),
        Some(one) => FindCoordinatorResponse::default()
            .with_error_code(one.error_code)
            .with_error_message(one.error_message.filter(|_| version >= 1))
            .with_node_id(one.node_id)
            .with_host(one.host)
            .with_port(one.port),
    }
}

fn address(
    service: &CallerScopedBrokerService,
    listener: &str,
    of: CoordinatorType,
    image: &ClusterImage,
    key: &str,
) -> Result<NodeAddress, ServiceError> {
    let id = service.locate(of, image, key)?;
    service
        .view()
        .nodes()
        .get(id)
        .and_then(|broker| cluster_view::address(broker, listener))
        .ok_or_else(|| {
            let why = format!("broker {id} is the coordinator of {key}, but has no listener {listener}");
            ServiceError::Rejected(ErrorCode::CoordinatorNotAvailable, why)
        })
}

fn coordinator(key: StrBytes, found: Result<NodeAddress, ServiceError>) -> Coordinator {
    let response = Coordinator::default().with_key(key);
    match found {
        Ok(node) => response
            .with_node_id(WireBrokerId(node.id.get()))
            .with_host(StrBytes::from_string(node.host))
            .with_port(i32::from(node.port)),
        Err(error) => response
            .with_node_id(WireBrokerId(-1))
            .with_port(-1)
            .with_error_code(error.code().code())
            .with_error_message(Some(StrBytes::from_string(error.to_string()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_gets_its_own_result() {
        let find = |key: &str| match key {
            "a" => Err(ServiceError::Rejected(
                ErrorCode::CoordinatorNotAvailable,
                String::from("no leader"),
            )),
            _ => Ok(NodeAddress {
                id: protocol::BrokerId(2),
                host: String::from("localhost"),
                port: 9093,
                rack: None,
            }),
        };
        let keys = ["a", "b"].map(StrBytes::from_static_str);
        let message = FindCoordinatorRequest::default()
            .with_key(StrBytes::from_static_str("b"))
            .with_coordinator_keys(keys.into());
        let many = response(6, message.clone(), find).coordinators;
        let told: Vec<_> = many
            .iter()
            .map(|one| (&*one.key, one.error_code, one.node_id.0))
            .collect();
        let unavailable = ErrorCode::CoordinatorNotAvailable.code();
        assert_eq!(told, [("a", unavailable, -1), ("b", 0, 2)]);
        let one = response(3, message, find);
        assert_eq!((one.error_code, one.node_id.0, one.port), (0, 2, 9093));
    }
}
