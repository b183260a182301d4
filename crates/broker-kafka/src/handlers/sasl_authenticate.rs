//! SaslAuthenticate (key 36), versions 0–2, for a connection on which no authentication is expected: the listener has
//! no SASL, or the client is already authenticated.

use kafka_protocol::messages::{ApiKey, SaslAuthenticateRequest, SaslAuthenticateResponse};
use protocol::ErrorCode;

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, admin};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::SaslAuthenticate, 0, 2, |request, body| {
    run(request, body, handle)
});

const NOT_IN_PROGRESS_MESSAGE: &str = "No SASL authentication is in progress: the listener does not use SASL, or authentication has \
 finished.";

async fn handle(_: RequestContext, _: SaslAuthenticateRequest) -> SaslAuthenticateResponse {
    let (code, text) = admin::rejection(ErrorCode::IllegalSaslState, NOT_IN_PROGRESS_MESSAGE);
    SaslAuthenticateResponse::default()
        .with_error_code(code)
        .with_error_message(text)
}
