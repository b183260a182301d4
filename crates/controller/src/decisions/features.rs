//! Feature levels (KIP-584): which levels may be finalized, and which nodes a finalized level excludes.

use std::collections::BTreeMap;

use metadata::{ClusterImage, records};
use protocol::{
    BrokerId, CONSUMER_OFFSETS, ErrorCode, IncarnationId,
    features::{self, COORDINATOR_PLACEMENT, METADATA_VERSION, TRANSACTION_VERSION},
    grpc::v1::{
        FeatureRecord, FeatureUpdate, FeatureUpgradeType, KafkaError, NamedError, SupportedFeature,
        UpdateFeaturesRequest, metadata_record::Record,
    },
};

use super::{ControllerResult, DecisionContext, success};

/// The feature levels that a node reported as supported.
#[derive(Clone, Debug, PartialEq)]
pub struct SupportedFeatureLevels {
    /// The incarnation id of the node process that reported these levels.
    pub incarnation: IncarnationId,
    /// The features that the node supports.
    pub features: Vec<SupportedFeature>,
}

/// The feature levels that each broker and controller reported as supported; `None` for a node that did not respond.
pub type FeatureSupportByNode = BTreeMap<BrokerId, Option<SupportedFeatureLevels>>;

/// The finalized level of a feature. If the log has none, it is 1 for `metadata.version` and 0 for any other feature.
pub fn finalized_level(image: &ClusterImage, name: &str) -> i16 {
    let unnamed = i16::from(name == METADATA_VERSION);
    image.features.get(name).copied().unwrap_or(unnamed)
}

/// Finalizes all of the request's levels, or none. Every registered broker and every controller must support them,
/// because other nodes would misread the records that a level enables.
///
/// A level cannot be lowered, because its records are already in the log. The exception is `transaction.version`, which
/// only selects the protocol that clients use. Records written at its higher levels are readable at any level.
pub fn update_features(
    view: DecisionContext<'_>,
    request: &UpdateFeaturesRequest,
    survey: &FeatureSupportByNode,
) -> ControllerResult<Vec<NamedError>> {
    let validated: Vec<_> = request
        .updates
        .iter()
        .map(|update| validate(view.image, update, survey))
        .collect();
    // Tools show only the first error, so every feature carries the reason.
    let reason = validated.iter().find_map(|validated| validated.as_ref().err());
    let reply = request.updates.iter().zip(&validated).map(|(update, validated)| {
        let error = match (validated, reason) {
            (Err(why), _) => rejection(why.clone()),
            (Ok(_), Some(why)) => rejection(format!(
                "another feature update in this request was rejected: {why}"
            )),
            (Ok(_), None) => success(),
        };
        NamedError {
            name: update.name.clone(),
            error: Some(error),
        }
    });
    let reply = reply.collect();
    if reason.is_some() || request.validate_only {
        return ControllerResult::unchanged(reply);
    }
    let changes = request.updates.iter().zip(&validated);
    let records = changes.filter(|(_, validated)| **validated == Ok(FeatureLevelChange::Finalize));
    ControllerResult {
        records: records
            .map(|(update, _)| {
                records::record(Record::Feature(FeatureRecord {
                    name: update.name.clone(),
                    level: update.level,
                }))
            })
            .collect(),
        reply,
    }
}

/// The effect of a valid request to update a feature level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FeatureLevelChange {
    Finalize,
    /// Nothing changes, because the requested feature level is already finalized.
    Nothing,
}

fn validate(
    image: &ClusterImage,
    update: &FeatureUpdate,
    survey: &FeatureSupportByNode,
) -> Result<FeatureLevelChange, String> {
    let FeatureUpdate { name, level, .. } = update;
    if let Some(fixed) = features::ALWAYS_ENABLED.iter().find(|known| known.name == name) {
        return (*level == i32::from(fixed.max))
            .then_some(FeatureLevelChange::Nothing)
            .ok_or_else(|| {
                format!(
                    "{name} is always at level {} in Ottla, and cannot be set to {level}",
                    fixed.max
                )
            });
    }
    if !features::SUPPORTED.iter().any(|known| known.name == name) {
        return Err(format!("feature {name:?} is not known; known: {}", known_names()));
    }
    let current = i32::from(finalized_level(image, name));
    if *level == current {
        return Ok(FeatureLevelChange::Nothing);
    }
    if *level < current {
        return validate_downgrade(update, current);
    }
    if update.upgrade_type() != FeatureUpgradeType::Upgrade {
        return Err(format!(
            "{name} is at level {current}, so level {level} is not a downgrade; request an upgrade instead"
        ));
    }
    if name == COORDINATOR_PLACEMENT && image.topic(CONSUMER_OFFSETS).is_some() {
        return Err(format!(
            "{name} must stay at level {current}: {CONSUMER_OFFSETS} exists, and the change would map some groups \
             to other partitions"
        ));
    }
    if let Some(missing) = image.brokers.keys().find(|id| !survey.contains_key(id)) {
        return Err(format!("broker {missing} registered during the request; retry"));
    }
    survey
        .iter()
        .try_for_each(|(&node, known)| check_node(image, node, known.as_ref(), name, *level))?;
    Ok(FeatureLevelChange::Finalize)
}

/// Validates a downgrade. No node needs to be checked, because a node that supports a level also supports the lower
/// ones.
fn validate_downgrade(update: &FeatureUpdate, current: i32) -> Result<FeatureLevelChange, String> {
    let FeatureUpdate { name, level, .. } = update;
    if name != TRANSACTION_VERSION {
        return Err(format!(
            "{name} cannot be downgraded from level {current} to {level}: the metadata log has records that need \
             level {current}"
        ));
    }
    if *level < 0 {
        return Err(format!("{name} has no level {level}; the lowest level is 0"));
    }
    if update.upgrade_type() == FeatureUpgradeType::Upgrade {
        return Err(format!(
            "{name} is at level {current}, so level {level} is not an upgrade; request a downgrade instead"
        ));
    }
    Ok(FeatureLevelChange::Finalize)
}

fn check_node(
    image: &ClusterImage,
    node: BrokerId,
    known: Option<&SupportedFeatureLevels>,
    name: &str,
    level: i32,
) -> Result<(), String> {
    let registered = image.brokers.get(&node);
    let Some(known) = known else {
        let next_step = if registered.is_some() {
            "start it, or unregister it if it is permanently lost"
        } else {
            "start it"
        };
        return Err(format!(
            "node {node} does not respond, so its support for {name} {level} is unknown: {next_step}"
        ));
    };
    if registered.is_some_and(|broker| broker.incarnation != known.incarnation) {
        return Err(format!("broker {node} is restarting; retry once it is ready"));
    }
    let (lowest, highest) = range(&known.features, name);
    if (lowest..=highest).contains(&level) {
        Ok(())
    } else {
        Err(format!(
            "node {node} supports {name} {lowest} to {highest}, not {level}: upgrade it first"
        ))
    }
}

/// Checks that a node supports every finalized level, which it must in order to join the cluster.
pub fn check_levels(image: &ClusterImage, features: &[SupportedFeature]) -> Result<(), String> {
    image.features.iter().try_for_each(|(name, &level)| {
        let (lowest, highest) = range(features, name);
        if (lowest..=highest).contains(&i32::from(level)) {
            Ok(())
        } else {
            Err(format!(
                "this cluster is at {name} {level}, but the node supports only {lowest} to {highest}: start it \
                 with a newer version of Ottla"
            ))
        }
    })
}

/// The range of levels that a node supports for a feature. It is level 0 if the node does not list the feature.
fn range(features: &[SupportedFeature], name: &str) -> (i32, i32) {
    let named = features.iter().find(|known| known.name == name);
    named.map_or((0, 0), |known| (known.min_level, known.max_level))
}

fn known_names() -> String {
    let known = features::SUPPORTED.iter().chain(features::ALWAYS_ENABLED);
    let names: Vec<_> = known.map(|known| known.name).collect();
    names.join(", ")
}

fn rejection(message: String) -> KafkaError {
    KafkaError {
        code: ErrorCode::InvalidUpdateVersion.code().into(),
        message,
    }
}

#[cfg(test)]
mod tests {
    use metadata::configs::NodeDefaults;
    use protocol::features::{METADATA_FLOOR, NEWEST_METADATA_VERSION};

    use super::*;
    use crate::decisions::ReplicaLimits;

    fn update(name: &str, level: i32) -> UpdateFeaturesRequest {
        UpdateFeaturesRequest {
            updates: vec![FeatureUpdate {
                name: name.to_owned(),
                level,
                ..FeatureUpdate::default()
            }],
            ..UpdateFeaturesRequest::default()
        }
    }

    fn new_binary() -> SupportedFeatureLevels {
        SupportedFeatureLevels {
            incarnation: IncarnationId::ZERO,
            features: features::SUPPORTED
                .iter()
                .map(features::SupportedFeatureRange::to_wire)
                .collect(),
        }
    }

    fn previous_release() -> SupportedFeatureLevels {
        let mut levels = new_binary();
        levels.features[0].max_level = METADATA_FLOOR.into();
        levels
    }

    fn at_level(level: i16) -> ClusterImage {
        let mut image = ClusterImage::default();
        image.features.insert(METADATA_VERSION.to_owned(), level);
        image
    }

    fn decide(
        image: &ClusterImage,
        request: &UpdateFeaturesRequest,
        nodes: &[Option<SupportedFeatureLevels>],
    ) -> (usize, String) {
        let defaults = NodeDefaults::new(BTreeMap::new());
        let view = DecisionContext {
            image,
            defaults: &defaults,
            replica_limits: ReplicaLimits::none(),
            disks: crate::decisions::DiskUsage::unknown(),
            stamp_ms: 0,
        };
        let survey = (101..).map(BrokerId).zip(nodes.iter().cloned()).collect();
        let outcome = update_features(view, request, &survey);
        let error = outcome.reply[0].error.clone().unwrap_or_default();
        (outcome.records.len(), error.message)
    }

    #[test]
    fn a_level_is_finalized_once_every_node_supports_it() {
        let image = at_level(METADATA_FLOOR);
        let request = update(METADATA_VERSION, NEWEST_METADATA_VERSION.into());
        assert_eq!(
            decide(&image, &request, &[Some(new_binary()), Some(new_binary())]),
            (1, String::new())
        );
        let (records, why) = decide(&image, &request, &[Some(new_binary()), Some(previous_release())]);
        assert_eq!(
            (records, why.as_str()),
            (
                0,
                "node 102 supports metadata.version 1 to 17, not 18: upgrade it first"
            )
        );
        let (records, why) = decide(&image, &request, &[Some(new_binary()), None]);
        assert!(records == 0 && why.contains("node 102 does not respond"), "{why}");
    }

    #[test]
    fn downgrades_are_rejected_and_the_current_level_is_a_no_op() {
        let image = at_level(METADATA_FLOOR);
        assert_eq!(
            decide(
                &image,
                &update(METADATA_VERSION, METADATA_FLOOR.into()),
                &[Some(previous_release())]
            ),
            (0, String::new())
        );
        for level in [16, 0, -1] {
            let (records, why) = decide(&image, &update(METADATA_VERSION, level), &[Some(new_binary())]);
            assert!(records == 0 && why.contains("cannot be downgraded"), "{why}");
        }
        let (_, why) = decide(&image, &update("no.such.feature", 1), &[Some(new_binary())]);
        assert!(why.contains("known: metadata.version"), "{why}");
    }

    #[test]
    fn transaction_version_can_be_upgraded_and_downgraded() {
        let mut image = ClusterImage::default();
        let raised = decide(&image, &update(TRANSACTION_VERSION, 2), &[Some(new_binary())]);
        assert_eq!(raised, (1, String::new()));
        image.features.insert(TRANSACTION_VERSION.to_owned(), 2);
        let (records, why) = decide(&image, &update(TRANSACTION_VERSION, 0), &[]);
        assert!(records == 0 && why.contains("request a downgrade"), "{why}");
        let lower = |level| {
            let mut request = update(TRANSACTION_VERSION, level);
            request.updates[0].upgrade_type = FeatureUpgradeType::SafeDowngrade.into();
            request
        };
        assert_eq!(
            decide(&image, &lower(0), &[None]),
            (1, String::new()),
            "whoever is away knows the lower level too"
        );
        let (records, why) = decide(&image, &lower(-1), &[]);
        assert!(records == 0 && why.contains("the lowest level is 0"), "{why}");
    }

    #[test]
    fn a_node_below_a_finalized_level_is_rejected() {
        let levels = previous_release().features;
        assert_eq!(check_levels(&at_level(METADATA_FLOOR), &levels), Ok(()));
        let why =
            check_levels(&at_level(NEWEST_METADATA_VERSION), &levels).expect_err("it would misread the log");
        assert!(
            why.contains("metadata.version 18") && why.contains("1 to 17"),
            "{why}"
        );
    }

    #[test]
    fn coordinator_placement_is_fixed_once_groups_may_exist() {
        let update = update(COORDINATOR_PLACEMENT, 1);
        let empty = ClusterImage::default();
        assert_eq!(decide(&empty, &update, &[Some(new_binary())]), (1, String::new()));
        let name = CONSUMER_OFFSETS.parse().expect("a topic's name");
        let created = records::topic_record(protocol::TopicId::random(), &name);
        let image = empty.speculate(&[created]).expect("fits");
        let (records, why) = decide(&image, &update, &[Some(new_binary())]);
        assert!(records == 0 && why.contains(CONSUMER_OFFSETS), "{why}");
    }
}
