//! Describes and updates the cluster's feature levels over gRPC.

use metadata::ClusterImage;
use protocol::CONSUMER_OFFSETS;
use protocol::features::{ALWAYS_ENABLED, COORDINATOR_PLACEMENT, SUPPORTED};
use protocol::grpc::v1::{
    AdminUpdateFeaturesRequest, AdminUpdateFeaturesResponse, DescribeFeaturesResponse, FeatureLevel,
    FeatureUpdate, FeatureUpgradeType, NamedError, UpdateFeaturesRequest, UpdatedFeature,
};
use tonic::Status;

use super::{refused, timeout};
use broker::service::{CallerScopedBrokerService, ServiceError};

/// Every feature that this broker's binary knows or the cluster has finalized.
pub(super) fn describe(image: &ClusterImage) -> DescribeFeaturesResponse {
    let features = SUPPORTED.iter().chain(ALWAYS_ENABLED).map(|known| FeatureLevel {
        name: known.name.to_owned(),
        finalized_level: finalized(image, known.name),
        min_supported_level: known.min.into(),
        max_supported_level: known.max.into(),
    });
    DescribeFeaturesResponse {
        features: features.collect(),
    }
}

fn finalized(image: &ClusterImage, name: &str) -> i32 {
    let is_always_enabled = ALWAYS_ENABLED.iter().any(|known| known.name == name);
    let unnamed = i16::from(is_always_enabled);
    image.features.get(name).copied().unwrap_or(unnamed).into()
}

/// Asks the active controller to finalize feature levels. If the request names none, it uses the highest levels that
/// this broker supports and that this cluster can adopt.
pub(super) async fn update(
    service: &CallerScopedBrokerService,
    request: AdminUpdateFeaturesRequest,
) -> Result<AdminUpdateFeaturesResponse, Status> {
    let (timeout_ms, deadline) = timeout(None);
    let image = super::whole(service)?;
    let has_groups = image.topic(CONSUMER_OFFSETS).is_some();
    let direction = |name: &str, level| {
        if request.allow_downgrade && level < finalized(&image, name) {
            FeatureUpgradeType::SafeDowngrade
        } else {
            FeatureUpgradeType::Upgrade
        }
    };
    let highest = SUPPORTED
        .iter()
        .filter(|known| !(has_groups && known.name == COORDINATOR_PLACEMENT))
        .map(|known| (known.name.to_owned(), i32::from(known.max)));
    let named = request
        .levels
        .into_iter()
        .map(|wanted| (wanted.name, wanted.level));
    let mut levels: Vec<_> = named.collect();
    if levels.is_empty() {
        levels = highest.collect();
    }
    let update = UpdateFeaturesRequest {
        updates: levels
            .into_iter()
            .map(|(name, level)| FeatureUpdate {
                upgrade_type: direction(&name, level).into(),
                name,
                level,
            })
            .collect(),
        validate_only: request.validate_only,
        timeout_ms,
    };
    match service.update_features(update, deadline).await {
        Ok(reply) => Ok(AdminUpdateFeaturesResponse {
            error: None,
            features: reply.features.into_iter().map(updated).collect(),
        }),
        Err(ServiceError::Rejected(code, message)) => Ok(AdminUpdateFeaturesResponse {
            error: Some(refused(code, message)),
            features: Vec::new(),
        }),
        Err(error) => Err(error.into()),
    }
}

fn updated(feature: NamedError) -> UpdatedFeature {
    UpdatedFeature {
        name: feature.name,
        error: feature.error,
    }
}
