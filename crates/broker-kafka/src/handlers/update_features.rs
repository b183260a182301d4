//! UpdateFeatures (key 57), versions 0–2: finalizes feature levels (KIP-584). Forwarded to the active controller, which
//! checks that every node supports them.

use kafka_protocol::{
    messages::{
        ApiKey, UpdateFeaturesRequest, UpdateFeaturesResponse, update_features_request::FeatureUpdateKey,
        update_features_response::UpdatableFeatureResult,
    },
    protocol::StrBytes,
};
use protocol::grpc::v1::{self, FeatureUpdate, FeatureUpgradeType, NamedError};

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, admin};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::UpdateFeatures, 0, 2, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: UpdateFeaturesRequest) -> UpdateFeaturesResponse {
    let (timeout_ms, deadline) = admin::deadline(message.timeout_ms);
    let version = request.version;
    if version >= 1
        && let Some(update) = message
            .feature_updates
            .iter()
            .find(|update| !(1..=3).contains(&update.upgrade_type))
    {
        let why = format!(
            "upgrade type {} is unknown; use 1 (upgrade), 2 (safe downgrade) or 3 (unsafe downgrade)",
            update.upgrade_type
        );
        let (code, text) = admin::rejection(protocol::ErrorCode::InvalidUpdateVersion, why);
        return UpdateFeaturesResponse::default()
            .with_error_code(code)
            .with_error_message(text);
    }
    let update = v1::UpdateFeaturesRequest {
        updates: message
            .feature_updates
            .into_iter()
            .map(|update| to_wire(version, update))
            .collect(),
        validate_only: version >= 1 && message.validate_only,
        timeout_ms,
    };
    match request.service.update_features(update, deadline).await {
        Ok(reply) => response(version, reply.features),
        Err(error) => {
            let (code, text) = admin::failure(&error);
            UpdateFeaturesResponse::default()
                .with_error_code(code)
                .with_error_message(text)
        }
    }
}

fn to_wire(version: i16, update: FeatureUpdateKey) -> FeatureUpdate {
    let upgrade_type = match (version, update.upgrade_type) {
        (0, _) if update.allow_downgrade => FeatureUpgradeType::SafeDowngrade,
        (0, _) | (_, 1) => FeatureUpgradeType::Upgrade,
        (_, 2) => FeatureUpgradeType::SafeDowngrade,
        (_, _) => FeatureUpgradeType::UnsafeDowngrade,
    };
    FeatureUpdate {
        name: update.feature.to_string(),
        level: update.max_version_level.into(),
        upgrade_type: upgrade_type.into(),
    }
}

/// Builds the response. The first failure is the top-level error in every version, because some clients read nothing else.
/// Versions 0 and 1 also have a result for each feature.
fn response(version: i16, features: Vec<NamedError>) -> UpdateFeaturesResponse {
    let mut errors = features.iter().filter_map(|feature| feature.error.as_ref());
    let (code, text) = admin::outcome(errors.find(|error| error.code != 0).cloned());
    let response = UpdateFeaturesResponse::default()
        .with_error_code(code)
        .with_error_message(text);
    if version >= 2 {
        return response;
    }
    let results = features.into_iter().map(|feature| {
        let (code, text) = admin::outcome(feature.error);
        UpdatableFeatureResult::default()
            .with_feature(StrBytes::from_string(feature.name))
            .with_error_code(code)
            .with_error_message(text)
    });
    response.with_results(results.collect())
}

#[cfg(test)]
mod tests {
    use protocol::grpc::v1::KafkaError;

    use super::*;

    fn refused() -> Vec<NamedError> {
        let error = |code, message: &str| KafkaError {
            code,
            message: message.to_owned(),
        };
        vec![
            NamedError {
                name: "a".to_owned(),
                error: Some(error(0, "")),
            },
            NamedError {
                name: "b".to_owned(),
                error: Some(error(95, "no such level")),
            },
        ]
    }

    #[test]
    fn the_first_failure_is_the_top_level_error_in_every_version() {
        let old = response(1, refused());
        let codes: Vec<_> = old.results.iter().map(|result| result.error_code).collect();
        assert_eq!((old.error_code, &codes[..]), (95, &[0, 95][..]));
        let new = response(2, refused());
        assert_eq!((new.error_code, new.results.len()), (95, 0));
        assert_eq!(new.error_message.as_deref(), Some("no such level"));
    }
}
