//! SaslHandshake (key 17), versions 0–1, when no authentication is expected: on listeners without SASL, or from
//! authenticated clients. `kafka/login.rs` handles the SASL exchange itself.

use kafka_protocol::messages::{ApiKey, SaslHandshakeRequest, SaslHandshakeResponse};
use protocol::ErrorCode;

use crate::RequestContext;
use crate::api::KafkaApi;
use crate::dispatch::run;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::SaslHandshake, 0, 1, |request, body| {
    run(request, body, handle)
});

async fn handle(_: RequestContext, _: SaslHandshakeRequest) -> SaslHandshakeResponse {
    SaslHandshakeResponse::default().with_error_code(ErrorCode::IllegalSaslState.code())
}
