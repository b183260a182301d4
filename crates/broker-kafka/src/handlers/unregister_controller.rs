//! UnregisterController (key 94), version 0: removes a controller that will not return (KIP-1312). Ottla's controllers
//! have no registration apart from their place in the quorum, so this removes them from the quorum.

use kafka_protocol::messages::{ApiKey, UnregisterControllerRequest, UnregisterControllerResponse};

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, admin};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::UnregisterController, 0, 0, |request, body| {
    run(request, body, handle)
});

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
    UnregisterControllerResponse::default()
        .with_error_code(error_code)
        .with_error_message(error_message)
}
