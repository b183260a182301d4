//! SyncGroup (key 14), versions 0–5: the group leader submits a generation's assignments, and each member waits for its
//! own.

use coordinator::group::{GroupReply, GroupRequest};
use kafka_protocol::messages::{ApiKey, SyncGroupRequest, SyncGroupResponse};
use protocol::ErrorCode;

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, group_call};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::SyncGroup, 0, 5, |request, body| {
    run(request, body, handle)
});

/// The first SyncGroup version in which a member sends the protocol type and name of its generation (KIP-559).
const PROTOCOL_NAME_MIN_VERSION: i16 = 5;

async fn handle(request: RequestContext, message: SyncGroupRequest) -> SyncGroupResponse {
    if !names_protocol(request.version, &message) {
        let error = ErrorCode::InconsistentGroupProtocol;
        return SyncGroupResponse::default().with_error_code(error.code());
    }
    match group_call::ask(&request, GroupRequest::Sync(message)).await {
        GroupReply::Sync(response) => response,
        other => SyncGroupResponse::default().with_error_code(group_call::mismatch(&other)),
    }
}

/// Whether the protocol type and name are present, if the version requires them.
fn names_protocol(version: i16, message: &SyncGroupRequest) -> bool {
    version < PROTOCOL_NAME_MIN_VERSION || message.protocol_type.is_some() && message.protocol_name.is_some()
}

#[cfg(test)]
mod tests {
    use kafka_protocol::protocol::StrBytes;

    use super::*;

    #[test]
    fn version_5_requires_the_protocol_type_and_name() {
        let text = |text: Option<&'static str>| text.map(StrBytes::from_static_str);
        let named = |version, kind, name| {
            let message = SyncGroupRequest::default()
                .with_protocol_type(text(kind))
                .with_protocol_name(text(name));
            names_protocol(version, &message)
        };
        assert!(named(4, None, None));
        assert!(named(5, Some("consumer"), Some("range")));
        assert!(!named(5, None, Some("range")));
        assert!(!named(5, Some("consumer"), None));
        assert!(!named(5, None, None));
    }
}
