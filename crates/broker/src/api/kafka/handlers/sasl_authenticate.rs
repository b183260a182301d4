//! SaslAuthenticate (key 36), versions 0–2, when no authentication is expected. See `sasl_handshake`.

use kafka_protocol::messages::{ApiKey, SaslAuthenticateRequest, SaslAuthenticateResponse};
use protocol::ErrorCode;

use crate::api::kafka::api::Api;
use crate::api::kafka::dispatch::run;
use crate::api::kafka::{Request, admin};

pub(crate) const API: Api = Api::new(ApiKey::SaslAuthenticate, 0, 2, |request, body| {
    run(request, body, handle)
});

const WHY: &str = "There is no login under way: this listener has none, or it is over.";

async fn handle(_: Request, _: SaslAuthenticateRequest) -> SaslAuthenticateResponse {
    let (code, text) = admin::refusal(ErrorCode::IllegalSaslState, WHY);
    SaslAuthenticateResponse::default()
        .with_error_code(code)
        .with_error_message(text)
}
