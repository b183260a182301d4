//! ApiVersions (key 18), versions 0–5: lists the APIs and versions that this broker serves.
//!
//! It works before any other request on a connection. A version above 5 gets a version 0 response with
//! `UNSUPPORTED_VERSION` and the supported range of ApiVersions. The response header is always version 0 (KIP-511).
//! Feature levels (KIP-584) are included from version 3. From version 5, a client may name the cluster and node that it
//! expects, and gets `REBOOTSTRAP_REQUIRED` if another one now has that address (KIP-1242). The connection is then closed.

use std::sync::atomic::Ordering;

use kafka_protocol::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::StrBytes;
use protocol::{
    ErrorCode, Offset,
    features::{ALWAYS_ENABLED, SUPPORTED, SupportedFeatureRange},
};

use crate::api::{APIS, KafkaApi};
use crate::dispatch::{decode, started};
use crate::request::{EncodeError, encode};
use crate::{EncodedResponse, RequestContext};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::ApiVersions, 0, 5, |request, body| {
    let message = decode(&request, body)?;
    Ok(started(async move {
        let response = handle(&request, &message);
        let mut encoded = encode(request.correlation_id, request.version, 0, &response)?;
        // Java 4.4 does not close a coordinator connection after this error, and waits for it to become ready for ever.
        encoded.close = response.error_code == ErrorCode::RebootstrapRequired.code();
        Ok(Some(encoded))
    }))
});

fn handle(request: &RequestContext, message: &ApiVersionsRequest) -> ApiVersionsResponse {
    let response = ApiVersionsResponse::default();
    let names_software =
        is_software_name(&message.client_software_name) && is_software_name(&message.client_software_version);
    if request.version >= 3 && !names_software || message.cluster_id.is_some() != (message.node_id != -1) {
        return response.with_error_code(ErrorCode::InvalidRequest.code());
    }
    // Java begins a SASL login with version 0, which names no software.
    if names_software {
        request
            .service
            .set_client_software(&message.client_software_name, &message.client_software_version);
    }
    let view = request.service.view();
    if let Some(expected) = message.cluster_id.as_deref() {
        request
            .connection
            .checks_cluster_id
            .store(true, Ordering::Relaxed);
        let is_other_cluster = view
            .nodes()
            .cluster_id()
            .is_some_and(|own| own.as_str() != expected);
        // A client may have learned the new primary's id while it was connecting to the former one.
        if !request.is_redirected()
            && (is_other_cluster || message.node_id != request.service.broker_id().get())
        {
            return response.with_error_code(ErrorCode::RebootstrapRequired.code());
        }
    }
    let served = APIS
        .iter()
        .filter(|api| !request.service.is_on_controller() || api.is_on_controllers());
    let response = response.with_api_keys(served.copied().map(advertised).collect());
    if request.version < 3 {
        return response;
    }
    let (offset, features) = view.nodes().features();
    let features = features.map(|(name, &level)| (name.as_str(), level));
    let features = features.chain(ALWAYS_ENABLED.iter().map(|feature| (feature.name, feature.max)));
    // Version 3 clients treat a minimum level of 0 as an error.
    let features_to_report = SUPPORTED
        .iter()
        .chain(ALWAYS_ENABLED)
        .filter(|feature| feature.min > 0 || request.version >= 4);
    response
        .with_supported_features(features_to_report.map(supported).collect())
        .with_finalized_features_epoch(offset.map_or(-1, Offset::get))
        .with_finalized_features(features.map(finalized).collect())
}

/// The response to an unsupported request version.
pub(crate) fn unsupported(correlation_id: i32) -> Result<EncodedResponse, EncodeError> {
    let response = ApiVersionsResponse::default()
        .with_error_code(ErrorCode::UnsupportedVersion.code())
        .with_api_keys(vec![advertised(API)]);
    encode(correlation_id, 0, 0, &response)
}

fn advertised(api: KafkaApi) -> ApiVersion {
    ApiVersion::default()
        .with_api_key(api.key as i16)
        .with_min_version(api.advertised_from)
        .with_max_version(api.to)
}

fn supported(known: &SupportedFeatureRange) -> SupportedFeatureKey {
    SupportedFeatureKey::default()
        .with_name(StrBytes::from_static_str(known.name))
        .with_min_version(known.min)
        .with_max_version(known.max)
}

fn finalized((name, level): (&str, i16)) -> FinalizedFeatureKey {
    FinalizedFeatureKey::default()
        .with_name(StrBytes::from_string(name.to_owned()))
        .with_min_version_level(level)
        .with_max_version_level(level)
}

/// Whether a client software name or version is valid (KIP-511): it begins and ends with a letter or digit, and may
/// also have `-` and `.` in between.
fn is_software_name(name: &str) -> bool {
    let bytes = name.as_bytes();
    let ends = |b: Option<&u8>| b.is_some_and(u8::is_ascii_alphanumeric);
    ends(bytes.first())
        && ends(bytes.last())
        && bytes
            .iter()
            .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn software_names_follow_kip_511() {
        for good in ["a", "apache-kafka-java", "2.15.0", "librdkafka"] {
            assert!(is_software_name(good), "{good}");
        }
        for bad in ["", "-a", "a-", "a b", "a_b", "ä"] {
            assert!(!is_software_name(bad), "{bad}");
        }
    }

    #[test]
    fn an_unknown_version_gets_a_version_0_response() {
        let bytes = unsupported(5).expect("encodes").chunks.concat();
        // Length, correlation id, error 35 (UNSUPPORTED_VERSION), and one API: key 18, versions 0–5.
        assert_eq!(
            bytes,
            [0, 0, 0, 16, 0, 0, 0, 5, 0, 35, 0, 0, 0, 1, 0, 18, 0, 0, 0, 5]
        );
    }
}
