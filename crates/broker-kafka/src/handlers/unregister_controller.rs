//! UnregisterController (key 94), version 0: removes a controller that will not return (KIP-1312). Ottla's controllers
//! have no registration apart from their place in the quorum, so this removes them from the quorum.

use protocol::messages::{UnregisterControllerRequest, UnregisterControllerResponse};

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, admin};

pub(crate) const API: KafkaApi =
    KafkaApi::declared::<UnregisterControllerRequest>(|request, body| run(request, body, handle));

async fn handle(
    request: RequestContext,
    message: UnregisterControllerRequest,
) -> UnregisterControllerResponse {
    let (_, deadline) = admin::deadline(admin::DEFAULT_REQUEST_TIMEOUT_MS);
    let (error_code, error_message) = match request
        .service
        .unregister_controller(message.controller_id, deadline)
        .await
    {
        Ok(()) => (0, None),
        Err(error) => admin::failure(&error),
    };
    UnregisterControllerResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
    }
}
