//! Metadata changes, which the active controller decides. Each returns once this broker has applied the result.
//!
//! Unauthorized items are filtered out first, and their errors are merged with the controller's results.

use std::collections::BTreeMap;

use futures::future::join_all;
use metadata::configs::stored;
use metadata::configs::{node_keys, node_setting};
use metadata::{ConfigResource, config_warnings, records};
use protocol::ApiKey;
use protocol::ErrorCode;
use protocol::grpc::v1::ConfigOp;
use protocol::grpc::v1::{
    AlterConfigsReply, AlterConfigsRequest, AlterConfigsResource, AlterConfigsResult,
    AlterPartitionReassignmentsReply, AlterPartitionReassignmentsRequest, CreatePartitionsReply,
    CreatePartitionsRequest, CreateTopicsReply, CreateTopicsRequest, CreatedTopic, DeleteTopicsReply,
    DeleteTopicsRequest, DeletedTopic, DrainBrokerReply, DrainBrokerRequest, ElectLeadersReply,
    ElectLeadersRequest, KafkaError, NamedError, RecoverPartitionsReply, RecoverPartitionsRequest,
    TopicRef as WireTopicRef, UnregisterBrokerReply, UnregisterBrokerRequest, UpdateFeaturesReply,
    UpdateFeaturesRequest,
};
use protocol::{TopicId, grpc::v1::ConfigResourceType};
use security::acl::Operation;
use tokio::time::Instant;

use crate::audit::AuditedOperation;
use crate::clients::caller::QuotaViolationPolicy;
use crate::relay::kafka_error;
use crate::service::access::{AuthorizationGrant, AuthorizedMetadataView};
use crate::service::{CallerScopedBrokerService, ServiceError, ServiceResult, TopicRef, denied};
use crate::serving_node::ServingNode;

/// Removes the items that the predicate rejects, and returns their error results.
fn remove_rejected_items<T, A>(items: &mut Vec<T>, rejected: impl Fn(&T) -> Option<A>) -> Vec<A> {
    let mut item_results = Vec::new();
    items.retain(|item| {
        let response = rejected(item);
        let stays = response.is_none();
        item_results.extend(response);
        stays
    });
    item_results
}

/// The current partition count of a topic that is about to be changed, or `None` if the caller may not perform
/// `operation` on it.
fn partitions_of(view: &AuthorizedMetadataView, topic: &str, operation: Operation) -> Option<usize> {
    let topic = view.topic_named(topic, operation).ok()?;
    Some(topic.partitions.len())
}

fn succeeded(error: Option<&KafkaError>) -> bool {
    error.is_none_or(|error| error.code == 0)
}

/// The error for a topic that follows those which used up the mutation quota.
fn over_quota() -> KafkaError {
    kafka_error(
        ErrorCode::ThrottlingQuotaExceeded,
        "the request's earlier topics used up the controller_mutation_rate quota; retry after the throttle time",
    )
}

impl CallerScopedBrokerService {
    /// Removes and returns the topics after the one that overdraws the caller's mutation quota. `partitions` estimates a
    /// topic's cost. Only the controller's result is charged.
    fn split_off_over_quota<T>(&self, topics: &mut Vec<T>, partitions: impl Fn(&T) -> usize) -> Vec<T> {
        let balance = self
            .node(AuthorizationGrant::FREE)
            .quotas()
            .mutation_balance(self.caller());
        let Some(mut balance) = balance.filter(|_| self.caller().quota_policy != QuotaViolationPolicy::Delay)
        else {
            return Vec::new();
        };
        let last = topics.iter().position(|topic| {
            balance -= partitions(topic) as f64;
            balance < 0.0
        });
        last.map_or_else(Vec::new, |last| topics.split_off(last + 1))
    }

    /// Rejects the change if the caller exceeds its controller mutation quota (KIP-599).
    pub(in crate::service) fn enforce_mutation_quota(&self, change: ApiKey) -> ServiceResult<()> {
        if self.caller().quota_policy == QuotaViolationPolicy::Delay {
            return Ok(());
        }
        let debt = self
            .node(AuthorizationGrant::FREE)
            .quotas()
            .mutation_throttle_time(self.caller(), change);
        if debt.is_zero() {
            return Ok(());
        }
        Err(ServiceError::Rejected(
            ErrorCode::ThrottlingQuotaExceeded,
            format!("the controller_mutation_rate quota is exceeded; retry in {debt:.1?}"),
        ))
    }

    /// Charges created or deleted partitions to the caller's mutation quota.
    pub(in crate::service) fn charge_changes(&self, partitions: usize) {
        let quotas = self.node(AuthorizationGrant::FREE).quotas();
        quotas.charge_changes(self.caller(), partitions);
    }

    /// Logs the settings of a finished change that cannot work, because Kafka's responses have no field for a warning.
    fn log_config_warnings(&self, resource_type: i32, name: &str, keys: &[String]) {
        let Ok(resource) = records::resource_from_record(resource_type, name) else {
            return;
        };
        let defaults = self.node(AuthorizationGrant::FREE).defaults();
        for warning in config_warnings::after_change(&self.image(), defaults, &resource, keys) {
            tracing::warn!(?resource, ?warning, "a setting was stored, but cannot work");
        }
    }

    pub async fn create_topics(
        &self,
        mut request: CreateTopicsRequest,
        deadline: Instant,
    ) -> ServiceResult<CreateTopicsReply> {
        let is_validate_only = request.validate_only;
        if !is_validate_only {
            self.enforce_mutation_quota(ApiKey::CreateTopics)?;
        }
        let view = self.view();
        // Create on the cluster covers every topic name.
        let all = view.may_with_cluster(Operation::Create);
        let mut rejected = remove_rejected_items(&mut request.topics, |topic| {
            (!all && view.authorize_topic(&topic.name, Operation::Create).is_err()).then(|| CreatedTopic {
                name: topic.name.clone(),
                error: Some(kafka_error(ErrorCode::TopicAuthorizationFailed, view.denial())),
                partitions: -1,
                replication_factor: -1,
                ..CreatedTopic::default()
            })
        });
        if !is_validate_only {
            let (image, defaults) = (self.image(), self.node(AuthorizationGrant::FREE).defaults());
            let throttled = self.split_off_over_quota(&mut request.topics, |topic| {
                match usize::try_from(topic.partitions) {
                    _ if image.topic(&topic.name).is_some() => 0,
                    Ok(partitions) => partitions,
                    Err(_) if topic.assignments.is_empty() => {
                        node_setting(&image, defaults, node_keys::NUM_PARTITIONS)
                    }
                    Err(_) => topic.assignments.len(),
                }
            });
            rejected.extend(throttled.into_iter().map(|topic| CreatedTopic {
                name: topic.name,
                error: Some(over_quota()),
                partitions: -1,
                replication_factor: -1,
                ..CreatedTopic::default()
            }));
        }
        let keys_by_topic: BTreeMap<String, Vec<String>> = request
            .topics
            .iter()
            .filter(|topic| !is_validate_only && !topic.configs.is_empty())
            .map(|topic| {
                (
                    topic.name.clone(),
                    topic.configs.iter().map(|config| config.key.clone()).collect(),
                )
            })
            .collect();
        let mut reply = if request.topics.is_empty() && !rejected.is_empty() {
            CreateTopicsReply::default()
        } else {
            let names = request.topics.iter().map(|topic| topic.name.as_str());
            self.audit_change(AuditedOperation::CreateTopics, names);
            let controller = self.node(AuthorizationGrant::FREE).controller();
            controller.create_topics(request, deadline).await?
        };
        if !is_validate_only {
            let created = reply
                .topics
                .iter()
                .filter(|topic| succeeded(topic.error.as_ref()));
            self.charge_changes(created.map(|topic| topic.partitions.max(0) as usize).sum());
        }
        for topic in &mut reply.topics {
            if let Some(keys) = keys_by_topic
                .get(&topic.name)
                .filter(|_| succeeded(topic.error.as_ref()))
            {
                self.log_config_warnings(ConfigResourceType::Topic as i32, &topic.name, keys);
            }
            if !view.may_with_topic(&topic.name, Operation::DescribeConfigs) {
                topic.configs.clear();
                topic.config_sources.clear();
            }
        }
        reply.topics.extend(rejected);
        Ok(reply)
    }

    pub async fn delete_topics(
        &self,
        mut request: DeleteTopicsRequest,
        deadline: Instant,
    ) -> ServiceResult<DeleteTopicsReply> {
        self.enforce_mutation_quota(ApiKey::DeleteTopics)?;
        let view = self.view();
        let mut rejected =
            remove_rejected_items(&mut request.topics, |topic| rejected_deletion(&view, topic));
        let throttled = self.split_off_over_quota(&mut request.topics, |topic| {
            let topic = view.topic(&reference_to(topic), Operation::Delete);
            topic.map_or(0, |topic| topic.partitions.len())
        });
        rejected.extend(throttled.into_iter().map(|topic| DeletedTopic {
            name: topic.name,
            topic_id: topic.topic_id,
            error: Some(over_quota()),
        }));
        rejected.extend(self.remove_incomplete_tables(&mut request.topics).await);
        let mut reply = if request.topics.is_empty() && !rejected.is_empty() {
            DeleteTopicsReply::default()
        } else {
            // A request may have only a topic's id.
            let image = self.image();
            let names = request.topics.iter().map(|topic| {
                let found = reference_to(topic).look_up(&image);
                found.map_or(topic.name.as_str(), |found| found.name.as_str())
            });
            self.audit_change(AuditedOperation::DeleteTopics, names);
            let controller = self.node(AuthorizationGrant::FREE).controller();
            controller.delete_topics(request, deadline).await?
        };
        let deleted = reply
            .topics
            .iter()
            .filter(|topic| succeeded(topic.error.as_ref()));
        let partitions = deleted.filter_map(|topic| partitions_of(&view, &topic.name, Operation::Delete));
        self.charge_changes(partitions.sum());
        reply.topics.extend(rejected);
        Ok(reply)
    }

    /// Removes the topics whose deletion would leave an incomplete table behind, and returns their error results.
    async fn remove_incomplete_tables(&self, topics: &mut Vec<WireTopicRef>) -> Vec<DeletedTopic> {
        let image = &*self.image();
        let find = |topic: &WireTopicRef| reference_to(topic).look_up(image).ok();
        let found: BTreeMap<_, _> = topics
            .iter()
            .filter_map(find)
            .map(|topic| (topic.id, topic))
            .collect();
        let checks: Vec<_> = found
            .values()
            .map(|topic| self.check_kept_table(image, topic))
            .collect();
        let results: BTreeMap<_, _> = found.keys().copied().zip(join_all(checks).await).collect();
        remove_rejected_items(topics, |topic| {
            let topic = find(topic)?;
            let error = results[&topic.id].as_ref().err()?;
            Some(DeletedTopic {
                name: topic.name.to_string(),
                topic_id: topic.id.to_vec().into(),
                error: Some(kafka_error(error.code(), error.to_string())),
            })
        })
    }

    pub async fn create_partitions(
        &self,
        mut request: CreatePartitionsRequest,
        deadline: Instant,
    ) -> ServiceResult<CreatePartitionsReply> {
        let is_validate_only = request.validate_only;
        if !is_validate_only {
            self.enforce_mutation_quota(ApiKey::CreatePartitions)?;
        }
        let view = self.view();
        let wanted: BTreeMap<String, i32> = request
            .topics
            .iter()
            .map(|topic| (topic.name.clone(), topic.count))
            .collect();
        let mut rejected = remove_rejected_items(&mut request.topics, |topic| {
            let rejected = view.authorize_topic(&topic.name, Operation::Alter).err();
            rejected.map(|code| NamedError {
                name: topic.name.clone(),
                error: Some(kafka_error(code, view.denial())),
            })
        });
        let added = |topic: &str| {
            let before = partitions_of(&view, topic, Operation::Alter)?;
            usize::try_from(*wanted.get(topic)?).ok()?.checked_sub(before)
        };
        if !is_validate_only {
            let throttled =
                self.split_off_over_quota(&mut request.topics, |topic| added(&topic.name).unwrap_or(0));
            rejected.extend(throttled.into_iter().map(|topic| NamedError {
                name: topic.name,
                error: Some(over_quota()),
            }));
        }
        let mut reply = if request.topics.is_empty() && !rejected.is_empty() {
            CreatePartitionsReply::default()
        } else {
            let names = request.topics.iter().map(|topic| topic.name.as_str());
            self.audit_change(AuditedOperation::CreatePartitions, names);
            let controller = self.node(AuthorizationGrant::FREE).controller();
            controller.create_partitions(request, deadline).await?
        };
        if !is_validate_only {
            let grown = reply
                .topics
                .iter()
                .filter(|topic| succeeded(topic.error.as_ref()));
            self.charge_changes(grown.filter_map(|topic| added(&topic.name)).sum());
        }
        reply.topics.extend(rejected);
        Ok(reply)
    }

    pub async fn alter_configs(
        &self,
        mut request: AlterConfigsRequest,
        deadline: Instant,
    ) -> ServiceResult<AlterConfigsReply> {
        let mut rejected = remove_rejected_items(&mut request.resources, |resource| {
            let denied = self
                .authorize_alteration(resource)
                .err()
                .map(|code| kafka_error(code, self.denial()));
            denied
                .or_else(|| self.unknown_cordon(resource))
                .map(|error| AlterConfigsResult {
                    resource_type: resource.resource_type,
                    resource_name: resource.resource_name.clone(),
                    error: Some(error),
                })
        });
        if !request.resources.is_empty() {
            let resources = request.resources.iter();
            self.audit_change(
                AuditedOperation::AlterConfigs,
                resources.map(|resource| resource.resource_name.as_str()),
            );
        }
        let mut changes = request.resources.iter().flat_map(|resource| &resource.configs);
        if !request.validate_only
            && changes
                .any(|change| change.key == stored::STORED_AUTHORIZER_KEY && change.op() == ConfigOp::Set)
        {
            self.audit_change(AuditedOperation::DisableAcls, [stored::STORED_AUTHORIZER_KEY]);
        }
        let node = self.node(AuthorizationGrant::FREE);
        let names_groups_claim = request
            .resources
            .iter()
            .flat_map(|resource| &resource.configs)
            .any(|config| config.key == metadata::configs::GROUPS_CLAIM_KEY);
        if names_groups_claim {
            request.policy = Some(self.access_policy(AuthorizationGrant::FREE));
        }
        let stores = super::key_stores::take_changes(node, &mut request, &mut rejected).await;
        let keys_by_resource: BTreeMap<(i32, String), Vec<String>> = request
            .resources
            .iter()
            .filter(|_| !request.validate_only)
            .map(|resource| {
                let keys = resource.configs.iter().map(|config| config.key.clone());
                (
                    (resource.resource_type, resource.resource_name.clone()),
                    keys.collect(),
                )
            })
            .collect();
        let mut reply = if request.resources.is_empty() && !rejected.is_empty() {
            AlterConfigsReply::default()
        } else {
            node.controller().alter_configs(request, deadline).await?
        };
        for result in reply
            .resources
            .iter()
            .filter(|result| succeeded(result.error.as_ref()))
        {
            if let Some(keys) = keys_by_resource.get(&(result.resource_type, result.resource_name.clone())) {
                self.log_config_warnings(result.resource_type, &result.resource_name, keys);
            }
        }
        reply.resources.extend(rejected);
        if let Some(changes) = stores {
            super::key_stores::commit(node, changes, &mut reply.resources).await;
        }
        // A cordon is in effect when the response arrives. After a failure, a background task retries.
        if let ServingNode::Broker(broker) = self.node(AuthorizationGrant::FREE)
            && let Err(error) = crate::cordons::publish(broker).await
        {
            tracing::debug!(%error, "cordoned.log.dirs is not published yet");
        }
        Ok(reply)
    }

    fn authorize_alteration(&self, resource: &AlterConfigsResource) -> Result<AuthorizationGrant, ErrorCode> {
        match records::resource_from_record(resource.resource_type, &resource.resource_name) {
            Ok(parsed) => {
                let grant = self.authorize_configs(Operation::AlterConfigs, &parsed)?;
                self.authorize_dead_letters(&parsed, resource)?;
                // These keys decide whom ACLs apply to, so they need the same permission as ACLs do.
                let mut keys = resource.configs.iter().map(|config| config.key.as_str());
                if keys.any(|key| {
                    key == metadata::configs::GROUPS_CLAIM_KEY || stored::is_stored_access_key(key)
                }) {
                    self.authorize_cluster(Operation::Alter)?;
                }
                Ok(grant)
            }
            // The resource is invalid. The controller reports why.
            Err(_) if resource.resource_type == ConfigResourceType::Topic as i32 => {
                let view = self.view();
                view.authorize_topic(&resource.resource_name, Operation::AlterConfigs)
            }
            Err(_) => self.authorize_cluster(Operation::AlterConfigs),
        }
    }

    /// Requires Write on the dead-letter topic from a caller who sets a group's dead-letter keys, because brokers write
    /// to that topic on the group's behalf.
    fn authorize_dead_letters(
        &self,
        parsed: &ConfigResource,
        resource: &AlterConfigsResource,
    ) -> Result<(), ErrorCode> {
        use metadata::configs::{DEAD_LETTER_COPY_KEY, DEAD_LETTER_TOPIC_KEY};

        if !matches!(parsed, ConfigResource::Group(_)) {
            return Ok(());
        }
        let values = |key: &'static str| {
            let set = resource
                .configs
                .iter()
                .filter(move |change| change.key == key && change.op != ConfigOp::Delete as i32);
            set.filter_map(|change| change.value.as_deref())
        };
        let view = self.view();
        let mut topics: Vec<&str> = values(DEAD_LETTER_TOPIC_KEY).collect();
        if topics.is_empty() && values(DEAD_LETTER_COPY_KEY).next().is_some() {
            topics.extend(
                view.whole(AuthorizationGrant::FREE)
                    .config(parsed, DEAD_LETTER_TOPIC_KEY),
            );
        }
        for topic in topics
            .into_iter()
            .map(str::trim)
            .filter(|topic| !topic.is_empty())
        {
            view.authorize_unnamed_topic(topic, Operation::Write)?;
        }
        Ok(())
    }

    /// Authorizes describing or altering a resource's configuration. Brokers, client metrics subscriptions and topic
    /// policies use the cluster's ACLs.
    pub(in crate::service) fn authorize_configs(
        &self,
        operation: Operation,
        resource: &ConfigResource,
    ) -> Result<AuthorizationGrant, ErrorCode> {
        match resource {
            ConfigResource::Topic(topic) => self.view().authorize_topic(topic.as_str(), operation),
            ConfigResource::Group(group) => self.authorize_group(operation, group),
            // A policy limits what other principals can do, so it needs the same permission as an ACL.
            ConfigResource::TopicPolicy(_) if operation == Operation::AlterConfigs => {
                self.authorize_cluster(Operation::Alter)
            }
            ConfigResource::Broker(_)
            | ConfigResource::ClusterDefault
            | ConfigResource::ClientMetrics(_)
            | ConfigResource::TopicPolicy(_) => self.authorize_cluster(operation),
        }
    }

    /// Elects leaders. An empty partition list means all partitions.
    pub async fn elect_leaders(
        &self,
        request: ElectLeadersRequest,
        deadline: Instant,
    ) -> ServiceResult<ElectLeadersReply> {
        let grant = self.authorize_cluster(Operation::Alter).map_err(denied)?;
        let names = request.partitions.iter().map(|partition| partition.name.as_str());
        self.audit_change(AuditedOperation::ElectLeaders, names);
        let controller = self.node(grant).controller();
        let reply = controller.elect_leaders(request, deadline).await?;
        // A request without partitions stands for all of them.
        let elected = reply
            .partitions
            .iter()
            .filter(|result| result.error.as_ref().is_none_or(|error| error.code == 0));
        self.audit_resources(elected.filter_map(|result| Some(&result.partition.as_ref()?.name)));
        Ok(reply)
    }

    /// Restores leaderless partitions that have no complete replica available, by electing the replicas that an
    /// operator has chosen. Records may be lost.
    pub async fn recover_partitions(
        &self,
        request: RecoverPartitionsRequest,
        deadline: Instant,
    ) -> ServiceResult<RecoverPartitionsReply> {
        let grant = self.authorize_cluster(Operation::Alter).map_err(denied)?;
        let named: Vec<String> = request
            .partitions
            .iter()
            .map(|requested_change| {
                format!(
                    "{}-{} to broker {}",
                    requested_change.topic, requested_change.partition, requested_change.leader
                )
            })
            .collect();
        self.audit_change(
            AuditedOperation::RecoverPartitions,
            named.iter().map(String::as_str),
        );
        let controller = self.node(grant).controller();
        Ok(controller.recover_partitions(request, deadline).await?)
    }

    /// Starts or cancels partition reassignments.
    pub async fn alter_reassignments(
        &self,
        request: AlterPartitionReassignmentsRequest,
        deadline: Instant,
    ) -> ServiceResult<AlterPartitionReassignmentsReply> {
        let grant = self.authorize_cluster(Operation::Alter).map_err(denied)?;
        let named = request
            .partitions
            .iter()
            .filter_map(|requested_change| requested_change.partition.as_ref());
        self.audit_change(
            AuditedOperation::ReassignPartitions,
            named.map(|partition| partition.name.as_str()),
        );
        let controller = self.node(grant).controller();
        Ok(controller
            .alter_partition_reassignments(request, deadline)
            .await?)
    }

    /// Starts or stops draining a broker, which moves all its replicas to other brokers.
    pub async fn drain_broker(
        &self,
        request: DrainBrokerRequest,
        deadline: Instant,
    ) -> ServiceResult<DrainBrokerReply> {
        let grant = self.authorize_cluster(Operation::Alter).map_err(denied)?;
        self.audit_change(
            AuditedOperation::DrainBroker,
            [request.broker_id.to_string().as_str()],
        );
        let controller = self.node(grant).controller();
        Ok(controller.drain_broker(request, deadline).await?)
    }

    pub async fn unregister_broker(
        &self,
        request: UnregisterBrokerRequest,
        deadline: Instant,
    ) -> ServiceResult<UnregisterBrokerReply> {
        let grant = self.authorize_cluster(Operation::Alter).map_err(denied)?;
        self.audit_change(
            AuditedOperation::UnregisterBroker,
            [request.broker_id.to_string().as_str()],
        );
        let controller = self.node(grant).controller();
        Ok(controller.unregister_broker(request, deadline).await?)
    }

    pub async fn update_features(
        &self,
        request: UpdateFeaturesRequest,
        deadline: Instant,
    ) -> ServiceResult<UpdateFeaturesReply> {
        let grant = self.authorize_cluster(Operation::Alter).map_err(denied)?;
        let names = request.updates.iter().map(|update| update.name.as_str());
        self.audit_change(AuditedOperation::UpdateFeatures, names);
        Ok(self
            .node(grant)
            .controller()
            .update_features(request, deadline)
            .await?)
    }
}

/// The result for an unauthorized topic deletion. If the request gave a topic id and the caller may not describe the
/// topic, the result omits the name.
fn rejected_deletion(view: &AuthorizedMetadataView, topic: &WireTopicRef) -> Option<DeletedTopic> {
    if view.may_with_cluster(Operation::Delete) {
        return None;
    }
    let reference = reference_to(topic);
    // The controller reports unknown topics.
    let Err(code @ ErrorCode::TopicAuthorizationFailed) = view.topic(&reference, Operation::Delete) else {
        return None;
    };
    let denial = view.denial();
    let seen = view.topic(&reference, Operation::Describe);
    // A caller who may describe the topic learns that it does not exist.
    let error = match seen {
        Err(unknown @ ErrorCode::UnknownTopicOrPartition) => {
            kafka_error(unknown, format!("topic {:?} does not exist", topic.name))
        }
        _ => kafka_error(code, denial),
    };
    Some(DeletedTopic {
        name: match seen {
            Ok(seen) => seen.name.to_string(),
            Err(_) => topic.name.clone(),
        },
        topic_id: topic.topic_id.clone(),
        error: Some(error),
    })
}

fn reference_to(topic: &WireTopicRef) -> TopicRef {
    let id = TopicId::from_slice(&topic.topic_id);
    match id {
        Some(id) if topic.name.is_empty() => TopicRef::Id(id),
        _ => TopicRef::Name(topic.name.clone()),
    }
}
