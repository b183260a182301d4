//! RemoveRaftVoter (key 81), version 0: removes a controller from the quorum (KIP-853). Forwarded to the active controller.

use kafka_protocol::messages::{ApiKey, RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use protocol::{DirectoryId, grpc::v1::RemoveVoterRequest};

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, admin};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::RemoveRaftVoter, 0, 0, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: RemoveRaftVoterRequest) -> RemoveRaftVoterResponse {
    let (_, deadline) = admin::deadline(admin::DEFAULT_REQUEST_TIMEOUT_MS);
    let remove = RemoveVoterRequest {
        node_id: message.voter_id,
        directory_id: DirectoryId(message.voter_directory_id).to_vec().into(),
    };
    let cluster_id = message.cluster_id.as_deref();
    match request.service.remove_voter(cluster_id, remove, deadline).await {
        Ok(_) => RemoveRaftVoterResponse::default(),
        Err(error) => {
            let (code, text) = admin::failure(&error);
            RemoveRaftVoterResponse::default()
                .with_error_code(code)
                .with_error_message(text)
        }
    }
}
