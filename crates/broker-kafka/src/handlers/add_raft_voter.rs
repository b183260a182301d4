//! AddRaftVoter (key 80), versions 0–1: adds a controller to the quorum (KIP-853), and responds once it is a voter.
//! Forwarded to the active controller. It also waits if `AckWhenCommitted` is false, which only Kafka's own controllers
//! send.

use kafka_protocol::messages::{AddRaftVoterRequest, AddRaftVoterResponse, ApiKey};
use protocol::{DirectoryId, ErrorCode, grpc::v1::AddVoterRequest};

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, admin};
use broker::config::HostPort;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::AddRaftVoter, 0, 1, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: AddRaftVoterRequest) -> AddRaftVoterResponse {
    let (timeout_ms, deadline) = admin::deadline(message.timeout_ms);
    // Ottla's controllers have one listener.
    let (error_code, error_message) = match message.listeners.first() {
        None => {
            let why = format!(
                "the AddRaftVoter request gives no listener for controller {}",
                message.voter_id
            );
            admin::rejection(ErrorCode::InvalidRequest, why)
        }
        Some(listener) => {
            let add = AddVoterRequest {
                address: HostPort::new(listener.host.as_str(), listener.port).to_string(),
                node_id: Some(message.voter_id),
                directory_id: DirectoryId(message.voter_directory_id).to_vec().into(),
                timeout_ms,
            };
            let cluster_id = message.cluster_id.as_deref();
            match request.service.add_voter(cluster_id, add, deadline).await {
                Ok(added) => admin::outcome(added.error),
                Err(error) => admin::failure(&error),
            }
        }
    };
    AddRaftVoterResponse::default()
        .with_error_code(error_code)
        .with_error_message(error_message)
}
