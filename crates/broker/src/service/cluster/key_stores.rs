//! The part of an AlterConfigs request that changes or reloads a listener's key store and trust store. The node applies
//! it itself, so the controller sees no password, and an expired certificate can be replaced without a quorum.

use std::sync::Arc;

use protocol::ErrorCode;
use protocol::grpc::v1::{
    AlterConfigsRequest, AlterConfigsResource, AlterConfigsResult, ConfigOp, ConfigResourceType, KafkaError,
};
use security::Secret;
use transport::{StoreChanges, listener_of_store_key};

use crate::relay::kafka_error;
use crate::serving_node::ServingNode;

/// Removes the store keys from an authorized `request`, and returns their changes if they are valid. A resource that
/// fails, or that leaves nothing for the controller, moves to `results`.
pub(super) async fn take_changes(
    node: &ServingNode,
    request: &mut AlterConfigsRequest,
    results: &mut Vec<AlterConfigsResult>,
) -> Option<StoreChanges> {
    let (mut accepted, mut is_repeated) = (None, false);
    for mut resource in std::mem::take(&mut request.resources) {
        let is_own = names(node, resource.resource_type, &resource.resource_name);
        let has_store_key = resource.resource_type == ConfigResourceType::Broker as i32
            && resource
                .configs
                .iter()
                .any(|config| listener_of_store_key(&config.key).is_some());
        if !(has_store_key || is_own && request.replace_all) {
            request.resources.push(resource);
            continue;
        }
        let changes = if !is_own {
            Err(format!(
                "a listener's stores are set for one node, and this is node {}: send the request to the node that it names",
                node.id()
            ))
        } else if std::mem::replace(&mut is_repeated, true) {
            Err(format!("the request names node {} twice", node.id()))
        } else {
            take_keys(&mut resource, request.replace_all)
        };
        let checked = match changes {
            Ok(changes) => alter(node, changes.clone(), true)
                .await
                .map(|()| accepted = Some(changes)),
            Err(why) => Err(kafka_error(ErrorCode::InvalidRequest, why)),
        };
        if checked.is_ok() && (request.replace_all || !resource.configs.is_empty()) {
            request.resources.push(resource);
        } else {
            results.push(AlterConfigsResult {
                resource_type: resource.resource_type,
                resource_name: resource.resource_name,
                error: Some(checked.err().unwrap_or_default()),
            });
        }
    }
    accepted.filter(|_| !request.validate_only)
}

/// Applies `changes`, unless the controller has rejected the resource's other keys.
pub(super) async fn commit(node: &ServingNode, changes: StoreChanges, results: &mut [AlterConfigsResult]) {
    let accepted = results.iter_mut().find(|result| {
        names(node, result.resource_type, &result.resource_name)
            && result.error.as_ref().is_none_or(|error| error.code == 0)
    });
    if let Some(result) = accepted
        && let Err(error) = alter(node, changes, false).await
    {
        result.error = Some(error);
    }
}

fn names(node: &ServingNode, resource_type: i32, name: &str) -> bool {
    resource_type == ConfigResourceType::Broker as i32 && name == node.id().to_string()
}

fn take_keys(resource: &mut AlterConfigsResource, replace_all: bool) -> Result<StoreChanges, String> {
    let mut changes = StoreChanges {
        replace_all,
        ..StoreChanges::default()
    };
    for config in resource
        .configs
        .extract_if(.., |config| listener_of_store_key(&config.key).is_some())
    {
        let value = match (ConfigOp::try_from(config.op), &config.value) {
            (Ok(ConfigOp::Delete), _) => None,
            (Ok(ConfigOp::Set), Some(value)) => Some(Secret::new(value.trim())),
            _ => return Err(format!("{} can only be set to a value, or deleted", config.key)),
        };
        if changes
            .values
            .insert(config.key.to_ascii_lowercase(), value)
            .is_some()
        {
            return Err(format!("the request names {} twice", config.key));
        }
    }
    Ok(changes)
}

async fn alter(node: &ServingNode, changes: StoreChanges, validate_only: bool) -> Result<(), KafkaError> {
    let stores = Arc::clone(node.stores());
    let why = match tokio::task::spawn_blocking(move || stores.alter(&changes, validate_only)).await {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(error)) => error.to_string(),
        Err(error) => error.to_string(),
    };
    Err(kafka_error(
        ErrorCode::InvalidRequest,
        format!("the previous stores stay in use: {why}"),
    ))
}
