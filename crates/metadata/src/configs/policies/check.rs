//! The one check of a topic's change against the policies.

use std::collections::BTreeMap;

use protocol::TopicName;

use super::bounds::EffectiveValues;
use super::{TOTAL_PARTITIONS_KEY, TopicPolicy, TopicShape, Violation};
use crate::ClusterImage;
use crate::configs::NodeDefaults;

/// The words that every [`PolicyRejection`] contains. Other errors share its error code.
pub const REJECTION_PHRASE: &str = "would violate a topic policy";

/// Why the policies reject a change. Clients receive `POLICY_VIOLATION`. It names no other topic.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("topic {topic} {REJECTION_PHRASE}: {}", .reasons.join("; "))]
pub struct PolicyRejection {
    topic: TopicName,
    reasons: Vec<String>,
}

/// A topic before or after a change.
#[derive(Clone, Debug)]
pub struct TopicState<'a> {
    /// The image that has the topic's settings.
    pub image: &'a ClusterImage,
    /// Its partitions and replicas. They are `None` if the topic does not exist.
    pub shape: Option<TopicShape>,
}

impl<'a> TopicState<'a> {
    /// The topic as `image` has it.
    pub fn of(image: &'a ClusterImage, topic: &TopicName) -> Self {
        let shape = image.topic(topic.as_str()).map(|topic| TopicShape::of(topic));
        Self { image, shape }
    }
}

fn total_partitions(policy: TopicPolicy<'_>, image: &ClusterImage) -> usize {
    policy.topics(image).map(|topic| topic.partitions.len()).sum()
}

/// Checks the changes of one request in their order. The partitions of accepted changes count for the later ones.
#[derive(Debug)]
pub struct PolicyCheck<'a> {
    node: &'a NodeDefaults,
    /// The partitions of each prefix, so that a request with many topics counts them only once.
    totals: BTreeMap<String, usize>,
}

impl<'a> PolicyCheck<'a> {
    /// Starts a check in which topics inherit the defaults of `node`.
    pub fn new(node: &'a NodeDefaults) -> Self {
        Self {
            node,
            totals: BTreeMap::new(),
        }
    }

    /// Rejects a change that makes a violation or worsens one. It sees only the results, so it does not matter how a
    /// request arrived at them.
    pub fn check(
        &mut self,
        topic: &TopicName,
        before: &TopicState<'_>,
        after: &TopicState<'_>,
    ) -> Result<(), PolicyRejection> {
        let policies = TopicPolicy::matching(after.image, topic);
        let (Some(&deciding), Some(shape)) = (policies.first(), &after.shape) else {
            return Ok(());
        };
        let mut found = self.worsened(deciding, topic, before, after.image, shape);
        let present = before.shape.as_ref().map_or(0, |shape| shape.partitions);
        let added = shape.partitions.saturating_sub(present);
        let limited = || {
            let policies = policies.iter();
            policies.filter(|policy| added > 0 && policy.config.contains_key(TOTAL_PARTITIONS_KEY))
        };
        for policy in limited() {
            let count = || total_partitions(*policy, before.image);
            let total = self.totals.entry(policy.prefix.to_owned()).or_insert_with(count);
            found.extend(policy.total_violation(*total, added));
        }
        if !found.is_empty() {
            return Err(PolicyRejection {
                topic: topic.clone(),
                reasons: found.into_iter().map(|violation| violation.message).collect(),
            });
        }
        for policy in limited() {
            *self.totals.entry(policy.prefix.to_owned()).or_default() += added;
        }
        Ok(())
    }

    /// Checks only `partitions.max`, for a deleted topic that returns with its `partitions`. `image` does not have it yet.
    pub fn check_total(
        image: &ClusterImage,
        topic: &TopicName,
        partitions: usize,
    ) -> Result<(), PolicyRejection> {
        let violations = TopicPolicy::matching(image, topic)
            .into_iter()
            .filter_map(|policy| policy.total_violation(total_partitions(policy, image), partitions));
        let reasons: Vec<_> = violations.map(|violation| violation.message).collect();
        if reasons.is_empty() {
            return Ok(());
        }
        Err(PolicyRejection {
            topic: topic.clone(),
            reasons,
        })
    }

    /// The violations of a topic that has `shape` in `image`, unless each partition had them before, or worse ones.
    fn worsened(
        &self,
        policy: TopicPolicy<'_>,
        topic: &TopicName,
        before: &TopicState<'_>,
        image: &ClusterImage,
        shape: &TopicShape,
    ) -> Vec<Violation> {
        let violations = |image: &ClusterImage, shape: &TopicShape, replication_factor: usize| {
            policy.violations_of(&EffectiveValues {
                image,
                node: self.node,
                topic,
                partitions: shape.partitions,
                replication_factor,
            })
        };
        let mut found: Vec<Violation> = Vec::new();
        for &factor in &shape.replication_factors {
            let mut new = violations(image, shape, factor);
            if let Some(old) = before.shape.as_ref().filter(|_| !new.is_empty()) {
                // While the factors stay mixed, the partitions that had this one have kept it.
                let is_kept =
                    shape.replication_factors.len() > 1 && old.replication_factors.contains(&factor);
                let origins = old
                    .replication_factors
                    .iter()
                    .filter(|&&old| !is_kept || old == factor);
                let earlier: Vec<_> = origins
                    .map(|&factor| violations(before.image, old, factor))
                    .collect();
                new.retain(|new| {
                    !earlier
                        .iter()
                        .all(|known| known.iter().any(|old| old.covers(new)))
                });
            }
            new.retain(|new| found.iter().all(|known| known.key != new.key));
            found.extend(new);
        }
        found
    }
}
