//! StreamsGroupTopologyDescriptionUpdate (key 93), version 0: a member sends its processing graph (KIP-1331).
//!
//! Kafka stores the graph only through a plugin. Like Kafka without one, Ottla never asks members for it, and rejects
//! the request with UNSUPPORTED_VERSION.

use kafka_protocol::messages::{
    ApiKey, StreamsGroupTopologyDescriptionUpdateRequest as UpdateRequest,
    StreamsGroupTopologyDescriptionUpdateResponse as UpdateResponse,
};
use kafka_protocol::protocol::StrBytes;
use protocol::ErrorCode;
use security::acl::Operation;

use crate::RequestContext;
use crate::api::KafkaApi;
use crate::dispatch::run;

pub(crate) const API: KafkaApi = KafkaApi::new(
    ApiKey::StreamsGroupTopologyDescriptionUpdate,
    0,
    0,
    |request, body| {
        run(request, body, |request, message| {
            std::future::ready(handle(&request, &message))
        })
    },
);

fn handle(request: &RequestContext, message: &UpdateRequest) -> UpdateResponse {
    let (error, why) = match request
        .service
        .authorize_group(Operation::Read, &message.group_id)
    {
        Ok(_) => (
            ErrorCode::UnsupportedVersion,
            Some("This broker does not store topology descriptions."),
        ),
        Err(denied) => (denied, None),
    };
    UpdateResponse::default()
        .with_error_code(error.code())
        .with_error_message(why.map(StrBytes::from_static_str))
}
