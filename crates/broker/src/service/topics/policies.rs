//! Lists the topic policies with their usage, and predicts their verdicts on a series of changes.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::configs::default_replication::{configured_factor, default_factor};
use metadata::configs::policies::{PolicyCheck, TopicPolicy, TopicShape, TopicState, Violation};
use metadata::configs::{
    ConfigScope, NodeDefaults, PinnedDefaults, node_keys, node_setting, stored_topic_key, stored_value,
};
use metadata::{ClusterImage, ConfigResource, records};
use protocol::TopicName;
use protocol::grpc::v1::{
    CheckTopicPoliciesRequest, ConfigEntry, CreateTopicsRequest, ListTopicPoliciesRequest, NewTopic,
    PlannedTopicChange, TopicPolicyConfig, TopicPolicyStatus, TopicPolicyViolation,
};
use security::acl::Operation;
use tokio::time::Instant;

use crate::service::{
    AuthorizationGrant, CallerScopedBrokerService, ForwardingPolicy, ServiceError, ServiceResult, denied,
};

/// The most violations that one response lists. The others are only counted.
const MAX_LISTED_VIOLATIONS: usize = 2_000;
/// The name in the dry run that asks for the controller's defaults.
const DRY_RUN_TOPIC: &str = "ottla-dry-run-for-defaults";
const DRY_RUN_TIMEOUT: Duration = Duration::from_secs(30);

impl CallerScopedBrokerService {
    /// The policies, ordered by prefix. A violation is listed only if the caller may read its topic's settings.
    pub async fn topic_policies(
        &self,
        request: &ListTopicPoliciesRequest,
    ) -> ServiceResult<Vec<TopicPolicyStatus>> {
        if !self.known_view()?.may_with_cluster(Operation::DescribeConfigs) {
            self.authorize_cluster(Operation::Describe).map_err(denied)?;
        }
        let figures = if request.include_usage && TopicPolicy::all(&self.image()).next().is_some() {
            Some(self.figures(ForwardingPolicy::Cluster).await)
        } else {
            None
        };
        let view = self.known_view()?;
        let (image, node) = (&*self.image(), self.node(AuthorizationGrant::FREE).defaults());
        let (mut listed, mut room) = (Vec::new(), MAX_LISTED_VIOLATIONS);
        for policy in TopicPolicy::all(image).filter(|policy| policy.prefix.starts_with(&request.prefix)) {
            let config = policy
                .config
                .iter()
                .map(|(key, value)| (key.clone(), value.clone()));
            let mut status = TopicPolicyStatus {
                prefix: policy.prefix.to_owned(),
                config: config.collect(),
                ..TopicPolicyStatus::default()
            };
            if let Some(figures) = &figures {
                // A sum that lacks a partition would look like good news.
                let is_complete = figures.unavailable.is_empty()
                    && policy
                        .topics(image)
                        .all(|topic| topic.partitions.values().all(|it| it.leader.is_some()));
                let known = || {
                    policy
                        .topics(image)
                        .filter_map(|topic| figures.topics.get(topic.name.as_str()))
                };
                status.size_bytes = is_complete.then(|| known().map(|it| it.size_bytes).sum());
                status.remote_bytes = is_complete.then(|| known().map(|it| it.remote_bytes).sum());
            }
            let mut add = |status: &mut TopicPolicyStatus, topic: &str, violation: Violation| {
                status.violation_count += 1;
                if topic.is_empty() || room > 0 && view.may_with_topic(topic, Operation::DescribeConfigs) {
                    room = room.saturating_sub(1);
                    status.violations.push(TopicPolicyViolation {
                        topic: topic.to_owned(),
                        key: violation.key,
                        message: violation.message,
                    });
                }
            };
            for topic in policy.topics(image).take_while(|_| request.include_usage) {
                status.topics += 1;
                status.partitions += topic.partitions.len() as u32;
                if TopicPolicy::deciding(image, &topic.name).is_some_and(|it| it.prefix == policy.prefix) {
                    for violation in policy.violations(image, node, topic) {
                        add(&mut status, topic.name.as_str(), violation);
                    }
                }
            }
            if let Some(violation) = policy.total_violation(status.partitions as usize, 0) {
                add(&mut status, "", violation);
            }
            listed.push(status);
        }
        Ok(listed)
    }

    /// Returns, for each change, why the policies would reject it after the earlier ones, or the empty string. Changes
    /// that are invalid or unauthorized are skipped, because their own calls report that.
    pub async fn check_topic_policies(
        &self,
        request: &CheckTopicPoliciesRequest,
    ) -> ServiceResult<Vec<String>> {
        let view = self.known_view()?;
        if !request.policies.is_empty() {
            self.authorize_cluster(Operation::Alter).map_err(denied)?;
        }
        let node = self.node(AuthorizationGrant::FREE).defaults();
        let image = with_policies(&self.image(), &request.policies)?;
        let lacks_counts = |change: &PlannedTopicChange| {
            let is_new = change.create && image.topic(&change.topic).is_none();
            is_new && (change.partitions.is_none() || change.replication_factor.is_none())
        };
        let needs_default =
            TopicPolicy::all(&image).next().is_some() && request.changes.iter().any(lacks_counts);
        let default_shape = if needs_default {
            self.default_shape().await?
        } else {
            None
        };
        let mut plan = PlannedCluster {
            image,
            node,
            default_shape,
            shapes: BTreeMap::new(),
            check: PolicyCheck::new(node),
        };
        let verdicts = request.changes.iter().map(|change| {
            let may = |operation| view.may_with_topic(&change.topic, operation);
            let is_allowed = if change.create {
                may(Operation::Create) || view.may_with_cluster(Operation::Create)
            } else {
                may(Operation::DescribeConfigs)
            };
            let rejection = is_allowed.then(|| plan.rejection(change));
            rejection.flatten().unwrap_or_default()
        });
        Ok(verdicts.collect())
    }

    /// The shape of a topic that is created without counts, if the cluster can create one. The controller's file decides
    /// it, and only a dry run tells.
    async fn default_shape(&self) -> ServiceResult<Option<TopicShape>> {
        let request = CreateTopicsRequest {
            topics: vec![NewTopic {
                name: DRY_RUN_TOPIC.to_owned(),
                partitions: -1,
                replication_factor: -1,
                ..NewTopic::default()
            }],
            validate_only: true,
            // No policy must add its own defaults.
            is_restore: true,
            ..CreateTopicsRequest::default()
        };
        let controller = self.node(AuthorizationGrant::FREE).controller();
        let reply = controller
            .create_topics(request, Instant::now() + DRY_RUN_TIMEOUT)
            .await?;
        let created = reply.topics.first();
        let created = created.filter(|topic| topic.error.as_ref().is_none_or(|error| error.code == 0));
        Ok(created
            .map(|topic| TopicShape::uniform(topic.partitions as usize, topic.replication_factor as usize)))
    }
}

/// The image in which `policies` have replaced those with their prefixes. Invalid keys are left out.
fn with_policies(image: &ClusterImage, policies: &[TopicPolicyConfig]) -> ServiceResult<ClusterImage> {
    let mut changes = Vec::new();
    let by_prefix: BTreeMap<_, _> = policies.iter().map(|it| (&it.prefix, &it.config)).collect();
    for (prefix, config) in by_prefix {
        let resource = ConfigResource::TopicPolicy(prefix.clone());
        let old = image
            .configs
            .get(&resource)
            .into_iter()
            .flat_map(|old| old.keys());
        changes.extend(old.map(|key| records::config_record(&resource, key, None)));
        changes.extend(config.iter().filter_map(|(key, value)| {
            let value = stored_value(ConfigScope::TopicPolicy, key, value).ok()?;
            Some(records::config_record(&resource, key, Some(&value)))
        }));
    }
    let planned = image.speculate(&changes);
    planned.map_err(|error| ServiceError::InvalidArgument(error.to_string()))
}

/// The cluster after the accepted changes of a plan. Its image has only their settings, because no replicas are placed.
struct PlannedCluster<'a> {
    image: ClusterImage,
    node: &'a NodeDefaults,
    /// The controller's defaults for a new topic. Without them, those of `node` apply.
    default_shape: Option<TopicShape>,
    shapes: BTreeMap<TopicName, TopicShape>,
    check: PolicyCheck<'a>,
}

impl PlannedCluster<'_> {
    /// Adds the change to the plan, or returns why the policies reject it.
    fn rejection(&mut self, change: &PlannedTopicChange) -> Option<String> {
        let name = TopicName::new(&change.topic).ok()?;
        let policy = TopicPolicy::deciding(&self.image, &name)?;
        let planned = self.shapes.get(&name).cloned();
        let old_shape = planned.or_else(|| TopicState::of(&self.image, &name).shape);
        if old_shape.is_some() == change.create {
            return None;
        }
        let configs = change.set.iter().map(|(key, value)| ConfigEntry {
            key: key.clone(),
            value: Some(value.clone()),
        });
        let mut wanted = NewTopic {
            partitions: change.partitions.unwrap_or(-1),
            replication_factor: change.replication_factor.unwrap_or(-1),
            configs: configs.collect(),
            ..NewTopic::default()
        };
        if change.create {
            policy.fill_in_defaults(&mut wanted, false);
        }
        let known_shape = old_shape.clone().or_else(|| self.default_shape.clone());
        let mut shape = known_shape.unwrap_or_else(|| {
            let factor = node_setting(&self.image, self.node, node_keys::DEFAULT_REPLICATION_FACTOR);
            let partitions = node_setting(&self.image, self.node, node_keys::NUM_PARTITIONS);
            TopicShape::uniform(partitions, usize::try_from(factor).unwrap_or(1))
        });
        shape.partitions = usize::try_from(wanted.partitions).unwrap_or(shape.partitions);
        if let Ok(factor) = usize::try_from(wanted.replication_factor) {
            shape.replication_factors = [factor].into();
        }
        let resource = ConfigResource::Topic(name.clone());
        let deleted = change
            .delete
            .iter()
            .map(|key| (stored_topic_key(key).to_owned(), None));
        let mut settings: BTreeMap<_, _> = deleted.collect();
        for config in &wanted.configs {
            let key = stored_topic_key(&config.key);
            let value = stored_value(ConfigScope::Topic, key, config.value.as_deref()?).ok()?;
            settings.insert(key.to_owned(), Some(value));
        }
        PinnedDefaults::complete_changes(&self.image, &resource, &mut settings);
        let settings: Vec<_> = settings
            .iter()
            .map(|(key, value)| records::config_record(&resource, key, value.as_deref()))
            .collect();
        let image = self.image.speculate(&settings).ok()?;
        if old_shape.is_none()
            && wanted.replication_factor == -1
            && configured_factor(&image, self.node).is_none()
        {
            // The dry run knew neither this topic's settings nor its policy.
            let brokers = image.brokers_for_replicas();
            shape.replication_factors = [default_factor(&image, self.node, &name, brokers, brokers)].into();
        }
        let before = TopicState {
            image: &self.image,
            shape: old_shape,
        };
        let after = TopicState {
            image: &image,
            shape: Some(shape.clone()),
        };
        if let Err(rejection) = self.check.check(&name, &before, &after) {
            return Some(rejection.to_string());
        }
        self.image = image;
        self.shapes.insert(name, shape);
        None
    }
}
