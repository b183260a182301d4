//! Assembles the Kafka service of a controller listener (KIP-919) from the broker's components.

use std::sync::Arc;

use broker::clients::memory::ClientMemoryPool;
use broker::clients::quotas::ClientQuotas;
use broker::control_plane::controller_client::{ControllerClient, ControllerLocator};
use broker::control_plane::session::MetadataImageStore;
use broker::monitoring::audit_queue::AuditQueue;
use broker::node_authorizer::NodeAuthorizer;
use broker::serving_node::{ControllerAdminConfig, ControllerContext, KnownQuorum, ServingNode};
use broker_api::auth::CredentialVerifier;
use broker_kafka::listener::KafkaConnectionHandler;
use protocol::log_limiter::LogRateLimiter;
use server::listener::KafkaService;
use tokio::sync::watch;

use crate::StartError;

/// The memory for admin clients' requests, which carry no records.
const MEMORY_BYTES: usize = 64 << 20;

/// Creates the service and the node that it serves. The caller keeps `images` and `quorum` up to date.
pub fn service(
    config: ControllerAdminConfig,
    locator: ControllerLocator,
    images: MetadataImageStore,
    quorum: watch::Receiver<KnownQuorum>,
) -> Result<(Arc<dyn KafkaService>, ServingNode), StartError> {
    let verifier = config.listener.sasl.clone().map(|sasl| {
        CredentialVerifier::new(
            sasl,
            images.clone(),
            config.delegation_token_key.clone(),
            config.node_defaults.clone(),
        )
    });
    let verifier = verifier.transpose().map_err(|error| StartError::Login {
        listener: config.listener.name.clone(),
        why: error.to_string(),
    })?;
    let handler = KafkaConnectionHandler {
        listener: config.listener.name.as_str().into(),
        verifier: verifier.map(Arc::new),
        log_limiter: LogRateLimiter::new(),
        open: watch::channel(true).1,
        node: ServingNode::Controller(Arc::new(ControllerContext {
            authorizer: NodeAuthorizer::of_controller(config.node_id, config.authorizer.clone()),
            controller: ControllerClient::new(locator, images.clone()),
            quotas: ClientQuotas::new(images.clone()),
            memory: ClientMemoryPool::new(MEMORY_BYTES),
            config,
            images,
            quorum,
            audit_queue: AuditQueue::default(),
        })),
    };
    let node = handler.node.clone();
    Ok((Arc::new(handler), node))
}
