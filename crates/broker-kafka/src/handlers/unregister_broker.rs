//! UnregisterBroker (key 64), version 0: removes the registration of a broker that will not return. Forwarded to the
//! active controller.

use std::time::Duration;

use kafka_protocol::messages::{ApiKey, UnregisterBrokerRequest, UnregisterBrokerResponse};
use protocol::grpc::v1;
use tokio::time::Instant;

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, admin};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::UnregisterBroker, 0, 0, |request, body| {
    run(request, body, handle)
});

/// The timeout for the controller call. The request has no timeout field, and clients wait 30 seconds by default
/// (`request.timeout.ms`).
const TIMEOUT: Duration = Duration::from_secs(20);

async fn handle(request: RequestContext, message: UnregisterBrokerRequest) -> UnregisterBrokerResponse {
    let unregister = v1::UnregisterBrokerRequest {
        broker_id: message.broker_id.0,
    };
    let deadline = Instant::now() + TIMEOUT;
    match request.service.unregister_broker(unregister, deadline).await {
        Ok(_) => UnregisterBrokerResponse::default(),
        Err(error) => {
            let (code, text) = admin::failure(&error);
            UnregisterBrokerResponse::default()
                .with_error_code(code)
                .with_error_message(text)
        }
    }
}
