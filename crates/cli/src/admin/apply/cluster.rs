//! The requests of `ottla apply`.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use anyhow::{Context, anyhow, bail, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use metadata::access::to_admin_acl;
use metadata::config_review::may_delete_records;
use metadata::configs::is_bookkeeping_key;
use metadata::configs::policies::REJECTION_PHRASE;
use protocol::ErrorCode;
use protocol::grpc::v1::{
    AddAclsRequest, AddPartitionsRequest, AdminAclFilter, AdminAlterConfigsRequest,
    AdminAlterReassignmentsRequest, AdminConfigScope, AdminCreateTopicsRequest, AdminDeleteTopicsRequest,
    AdminNewTopic, AlterQuotasRequest, DescribeClusterRequest, DescribeConfigsRequest,
    DescribeMirrorLinksRequest, DescribeTopicsRequest, ListAclsRequest, ListConfiguredGroupsRequest,
    ListQuotasRequest, ListReassignmentsRequest, ListTopicsRequest, ListUsersRequest, PartitionTarget,
    QuotaEntity, RemoveAclsRequest, RemoveUserRequest, TopicSummary,
};

use super::desired::{DesiredState, QuotaOwner, bindings};
use super::document::AclEntry;
use super::plan::{Action, Change, CurrentState, CurrentTopic, KeyChanges, ResourceKind};
use super::prefix::Prefixes;
use crate::admin::{
    AuthenticatedAdminClient, acls::exact_filter, check, config_change, delay_change, deleted_topics,
    password_request, response_of,
};
use crate::passwords;

/// Reads only the kinds that may change, so that the caller needs no other rights.
pub(super) async fn describe(
    client: &mut AuthenticatedAdminClient,
    desired: &DesiredState,
    prune: &BTreeSet<ResourceKind>,
    prefixes: Prefixes<'_>,
    caller: Option<String>,
) -> anyhow::Result<CurrentState> {
    let mut state = CurrentState {
        caller,
        ..CurrentState::default()
    };
    let request = ListTopicsRequest {
        include_internal: true,
        include_figures: false,
    };
    let listed = response_of(client.list_topics(request).await)?.topics;
    let managed = listed.into_iter().filter(|topic| prefixes.has_name(&topic.name));
    state.topics = read_each(client, managed, async |client, topic| {
        let OwnConfigs {
            mut configs,
            pinned_keys,
            bookkeeping,
        } = match desired.topics.get(&topic.name) {
            Some(entry) => own_configs(client, AdminConfigScope::Topic, &topic.name)
                .await
                .with_context(|| entry.at.clone())?,
            // The cluster enforces a protection against deletion even if the caller may not read it.
            None if prune.contains(&ResourceKind::Topics) => {
                own_configs(client, AdminConfigScope::Topic, &topic.name)
                    .await
                    .unwrap_or_default()
            }
            None => OwnConfigs::default(),
        };
        if let Some(entry) = desired.topics.get(&topic.name) {
            configs.extend(
                bookkeeping
                    .into_iter()
                    .filter(|(key, _)| entry.configs.contains_key(key)),
            );
        }
        let replication_factors = match desired.topics.get(&topic.name) {
            Some(entry) if entry.replication_factor.is_some() => replication_factors(client, topic)
                .await
                .with_context(|| entry.at.clone())?,
            _ => BTreeSet::new(),
        };
        Ok(CurrentTopic {
            partitions: topic.partitions,
            replication_factors,
            configs,
            pinned_keys,
        })
    })
    .await?;
    let mut groups: BTreeSet<String> = desired.groups.keys().cloned().collect();
    if prune.contains(&ResourceKind::Groups) {
        let listed = client
            .list_configured_groups(ListConfiguredGroupsRequest {})
            .await;
        groups.extend(response_of(listed).context("cannot list the groups")?.group_ids);
    }
    for name in groups.into_iter().filter(|name| prefixes.has_name(name)) {
        let own = own_configs(client, AdminConfigScope::Group, &name)
            .await
            .with_context(|| format!("cannot read the settings of group {name:?}"))?;
        state.groups.insert(name, own.configs);
    }
    if !desired.users.is_empty() || !desired.dropped_users.is_empty() || prune.contains(&ResourceKind::Users)
    {
        for user in response_of(client.list_users(ListUsersRequest {}).await)
            .context("cannot list the users")?
            .users
        {
            let logins = user
                .logins
                .iter()
                .map(|login| Ok((passwords::mechanism(&login.mechanism)?, login.iterations)));
            state
                .users
                .insert(user.name.clone(), logins.collect::<anyhow::Result<_>>()?);
            state.stored_logins.insert(user.name, user.logins);
        }
    }
    if !desired.acls.is_empty() || !desired.dropped_acls.is_empty() || prune.contains(&ResourceKind::Acls) {
        let response = response_of(
            client
                .list_acls(ListAclsRequest {
                    filter: Some(AdminAclFilter::default()),
                })
                .await,
        )?;
        // A cluster without an authorizer matches an empty list.
        let is_disabled = response
            .error
            .as_ref()
            .is_some_and(|error| error.code == i32::from(ErrorCode::SecurityDisabled.code()));
        if !(is_disabled && desired.acls.is_empty()) {
            check(response.error.as_ref()).context("cannot list the ACLs")?;
        }
        if !response.group_acls_apply && desired.acls.keys().any(|acl| acl.principal.is_group()) {
            crate::admin::review::print([metadata::access::GROUP_ACLS_IGNORED]);
        }
        for acl in response.acls {
            state.acls.extend(bindings(AclEntry {
                principal: acl.principal,
                resource_type: acl.resource_type,
                name: Some(acl.resource_name),
                pattern_type: Some(acl.pattern_type),
                operations: vec![acl.operation],
                permission: acl.permission,
                host: acl.host,
            })?);
        }
        // The cluster would reject such a DENY, but only after it has stored the ALLOWs that the DENY is meant to limit.
        for acl in desired.acls.keys().filter(|acl| !state.acls.contains(*acl)) {
            metadata::protection::check_denial(acl, response.group_acls_apply).map_err(anyhow::Error::msg)?;
        }
    }
    if !desired.quotas.is_empty() || prune.contains(&ResourceKind::Quotas) {
        for quotas in response_of(client.list_quotas(ListQuotasRequest::default()).await)
            .context("cannot list the quotas")?
            .quotas
        {
            let QuotaEntity { user, client_id, ip } = quotas.entity.unwrap_or_default();
            state.quotas.insert(
                QuotaOwner([user, client_id, ip]),
                quotas.values.into_iter().collect(),
            );
        }
    }
    if !desired.policies.is_empty() || prune.contains(&ResourceKind::Policies) {
        state.policies = super::policies::describe(client).await?;
    }
    prefixes.restrict(&mut state);
    Ok(state)
}

/// Reads everything that files can declare, without the topics that the cluster creates for itself.
pub(super) async fn describe_all(
    client: &mut AuthenticatedAdminClient,
    prefixes: Prefixes<'_>,
) -> anyhow::Result<CurrentState> {
    let kinds = [
        ResourceKind::Groups,
        ResourceKind::Users,
        ResourceKind::Acls,
        ResourceKind::Quotas,
        ResourceKind::Policies,
    ]
    .into();
    let mut state = describe(client, &DesiredState::default(), &kinds, prefixes, None).await?;
    let listed = response_of(client.list_topics(ListTopicsRequest::default()).await)?.topics;
    let exported = listed
        .into_iter()
        .filter(|topic| topic.name != "_schemas" && prefixes.has_name(&topic.name));
    state.topics = read_each(client, exported, async |client, topic| {
        let context = || format!("cannot export topic {}", topic.name);
        let OwnConfigs {
            configs, pinned_keys, ..
        } = own_configs(client, AdminConfigScope::Topic, &topic.name)
            .await
            .with_context(context)?;
        // In a file, the cluster's choice would become the user's, and a topic that had one broker would keep one replica.
        let replication_factors = if topic.has_default_replication_factor {
            BTreeSet::new()
        } else {
            replication_factors(client, topic).await.with_context(context)?
        };
        Ok(CurrentTopic {
            partitions: topic.partitions,
            replication_factors,
            configs,
            pinned_keys,
        })
    })
    .await?;
    Ok(state)
}

/// Reads several topics at a time, because each needs its own requests. The error is that of the first topic that fails.
async fn read_each(
    client: &AuthenticatedAdminClient,
    topics: impl Iterator<Item = TopicSummary>,
    read: impl AsyncFn(&mut AuthenticatedAdminClient, &TopicSummary) -> anyhow::Result<CurrentTopic>,
) -> anyhow::Result<BTreeMap<String, CurrentTopic>> {
    const CONCURRENT_TOPICS: usize = 32;
    let each = topics.map(async |topic| {
        let current = read(&mut client.clone(), &topic).await?;
        Ok((topic.name, current))
    });
    stream::iter(each).buffered(CONCURRENT_TOPICS).try_collect().await
}

/// The summary has only the largest replication factor, and omits an increase that is in progress.
async fn replication_factors(
    client: &mut AuthenticatedAdminClient,
    topic: &TopicSummary,
) -> anyhow::Result<BTreeSet<i32>> {
    let names = vec![topic.name.clone()];
    let request = ListReassignmentsRequest {
        topics: names.clone(),
    };
    let moving = match client.list_reassignments(request).await {
        // Managing topics needs no right on the cluster.
        Err(status) if status.code() == tonic::Code::PermissionDenied => Vec::new(),
        result => response_of(result)?.reassignments,
    };
    let mut factors = BTreeMap::new();
    for described in response_of(client.describe_topics(DescribeTopicsRequest { names }).await)?.topics {
        check(described.error.as_ref())?;
        for partition in described.partitions {
            // A partition that moves lists both its old and its new replicas.
            factors.insert(
                partition.partition,
                topic.replication_factor.min(partition.replicas.len() as i32),
            );
        }
    }
    factors.extend(
        moving
            .iter()
            .map(|moved| (moved.partition, moved.target.len() as i32)),
    );
    Ok(factors.into_values().collect())
}

/// The names of the topics that a mirror link still copies. There are none for a caller who may not describe the links.
pub(super) async fn mirror_topics(client: &mut AuthenticatedAdminClient) -> anyhow::Result<BTreeSet<String>> {
    let request = DescribeMirrorLinksRequest {
        include_topics: true,
        ..DescribeMirrorLinksRequest::default()
    };
    let links = match client.describe_mirror_links(request).await {
        Err(status) if status.code() == tonic::Code::PermissionDenied => Vec::new(),
        result => response_of(result).context("cannot list the mirror links")?.links,
    };
    let topics = links.into_iter().flat_map(|link| link.topics);
    Ok(topics
        .filter(|topic| topic.promotion.is_none())
        .map(|topic| topic.name)
        .collect())
}

/// The settings that are set on one topic or group. [`CurrentTopic`] describes the fields.
#[derive(Default)]
struct OwnConfigs {
    configs: BTreeMap<String, String>,
    pinned_keys: BTreeSet<String>,
    /// The keys that the cluster describes as defaults even if they are set. They count only if a file names them.
    bookkeeping: BTreeMap<String, String>,
}

async fn own_configs(
    client: &mut AuthenticatedAdminClient,
    scope: AdminConfigScope,
    name: &str,
) -> anyhow::Result<OwnConfigs> {
    let request = DescribeConfigsRequest {
        scope: scope.into(),
        name: name.to_owned(),
    };
    let response = response_of(client.describe_configs(request).await)?;
    check(response.error.as_ref())?;
    let mut own = OwnConfigs {
        pinned_keys: crate::admin::pinned_defaults::keys_in_force(&response.configs),
        ..OwnConfigs::default()
    };
    for config in &response.configs {
        // A pause belongs to an incident. A deployment must neither end it nor export it.
        let is_override = matches!(config.source.as_str(), "DYNAMIC_TOPIC_CONFIG" | "GROUP_CONFIG")
            && config.name != metadata::configs::PAUSED_TOPICS_KEY;
        if is_override || own.pinned_keys.contains(&config.name) {
            own.configs.insert(config.name.clone(), config.value.clone());
        } else if is_bookkeeping_key(&config.name) {
            own.bookkeeping.insert(config.name.clone(), config.value.clone());
        }
    }
    Ok(own)
}

/// Asks the cluster whether it would accept the changes, and returns a message for each one that it would reject.
pub(super) async fn validate(
    client: &mut AuthenticatedAdminClient,
    desired: &DesiredState,
    changes: &[Change],
) -> anyhow::Result<Vec<String>> {
    let (rejections, mut problems) = (
        super::policies::rejections(client, desired, changes).await?,
        Vec::new(),
    );
    let mut changed_prefixes = Vec::new();
    let mut changed_names = BTreeSet::new();
    for (index, change) in changes.iter().enumerate() {
        if matches!(change.action, Action::ConfigurePolicy(..)) {
            changed_prefixes.push(change.name.as_str());
        }
        let mut error = send(client, change, true).await.err();
        if let Some(rejections) = &rejections {
            // The controller's verdict stands unless an earlier change can alter it, because the broker that has judged the
            // plan may have other defaults in its file.
            let is_outdated = !changed_names.insert(change.name.as_str())
                || changed_prefixes
                    .iter()
                    .any(|prefix| change.name.starts_with(prefix));
            error = error.filter(|error| !(is_outdated && error.to_string().contains(REJECTION_PHRASE)));
            let rejection = rejections.get(&index);
            error = error.or_else(|| rejection.map(|why| anyhow!("{}: {why}", ErrorCode::PolicyViolation)));
        }
        problems.extend(error.map(|error| format!("{:#}", with_position(error, change))));
    }
    Ok(problems)
}

/// Describes the records that the changes of topics' settings would delete.
pub(super) async fn losses(client: &mut AuthenticatedAdminClient, changes: &[Change]) -> Vec<String> {
    let mut losses = Vec::new();
    for change in changes {
        if let Action::Configure(_, keys) = &change.action
            && keys.keys().any(|key| may_delete_records(key))
        {
            let (set, delete) = set_and_removed(keys);
            let request = AdminAlterConfigsRequest {
                scope: AdminConfigScope::Topic.into(),
                name: change.name.clone(),
                set,
                delete,
                ..AdminAlterConfigsRequest::default()
            };
            let loss = config_change::review_change(client, &request).await.data_loss;
            losses.extend((!loss.is_empty()).then(|| format!("{}: {loss}", change.at)));
        }
    }
    losses
}

pub(super) async fn execute(client: &mut AuthenticatedAdminClient, change: &Change) -> anyhow::Result<()> {
    send(client, change, false)
        .await
        .map_err(|error| with_position(error, change))
}

/// Adds the position of the first setting that the error names, or else that of the entry.
fn with_position(error: anyhow::Error, change: &Change) -> anyhow::Error {
    let mut at = &change.at;
    if let Action::CreateTopic(topic) | Action::Configure(topic, _) = &change.action {
        let message = error.to_string();
        let mut words = message.split([' ', '"', '=', ':', ',', ';']);
        at = words
            .find_map(|word| topic.config_positions.get(word))
            .unwrap_or(at);
    }
    error.context(if change.name.is_empty() {
        at.clone()
    } else {
        format!("{at}: {}", change.name)
    })
}

async fn send(
    client: &mut AuthenticatedAdminClient,
    change: &Change,
    validate_only: bool,
) -> anyhow::Result<()> {
    let name = change.name.clone();
    match &change.action {
        Action::CreateTopic(topic) => {
            let topic = AdminNewTopic {
                name,
                partitions: topic.partitions,
                replication_factor: topic.replication_factor,
                configs: topic.configs.clone().into_iter().collect(),
                ..AdminNewTopic::default()
            };
            let request = AdminCreateTopicsRequest {
                topics: vec![topic],
                validate_only,
                timeout_ms: None,
            };
            let configs = request.topics[0].configs.clone();
            let response = response_of(client.admin_create_topics(request).await)?;
            for created in response.topics.iter().filter(|_| !validate_only) {
                config_change::warn_of_new_topic(client, created, &configs).await;
            }
            response
                .topics
                .iter()
                .try_for_each(|topic| check(topic.error.as_ref()))
        }
        Action::Configure(_, keys) | Action::ConfigureGroup(keys) | Action::ConfigurePolicy(keys, _) => {
            let scope = match change.action {
                Action::ConfigureGroup(_) => AdminConfigScope::Group,
                Action::ConfigurePolicy(..) => AdminConfigScope::TopicPolicy,
                _ => AdminConfigScope::Topic,
            };
            let (set, delete) = set_and_removed(keys);
            let request = AdminAlterConfigsRequest {
                scope: scope.into(),
                name,
                set,
                delete,
                validate_only,
                planned_on: String::new(),
            };
            let delayed_topic = delay_change::topic_of(&request).filter(|_| !validate_only);
            check(
                response_of(client.admin_alter_configs(request.clone()).await)?
                    .error
                    .as_ref(),
            )?;
            // During the validation, the topics that the files create do not exist yet.
            if !validate_only {
                config_change::warn(client, &request).await;
            }
            if let Some(topic) = delayed_topic {
                delay_change::explain(client.clone(), &topic).await;
            }
            Ok(())
        }
        &Action::AddPartitions { to, .. } => {
            let request = AddPartitionsRequest {
                topic: name,
                total_count: to,
                validate_only,
                timeout_ms: None,
            };
            check(response_of(client.add_partitions(request).await)?.error.as_ref())
        }
        Action::AlterQuotas(owner, keys) => {
            let ((set, remove), [user, client_id, ip]) = (set_and_removed(keys), owner.0.clone());
            let request = AlterQuotasRequest {
                entity: Some(QuotaEntity { user, client_id, ip }),
                set,
                remove,
                validate_only,
            };
            check(response_of(client.alter_quotas(request).await)?.error.as_ref())
        }
        &Action::SetReplicationFactor { to, .. } if validate_only => {
            let brokers = response_of(client.describe_cluster(DescribeClusterRequest {}).await)?
                .brokers
                .len();
            ensure!(
                to as usize <= brokers,
                "the replication factor {to} exceeds the number of brokers, {brokers}; lower it or add brokers"
            );
            Ok(())
        }
        // The remaining requests cannot be validated by the cluster.
        _ if validate_only => Ok(()),
        &Action::SetReplicationFactor { partitions, to, .. } => {
            let target = |partition| PartitionTarget {
                topic: name.clone(),
                partition,
                replication_factor: Some(to),
                ..PartitionTarget::default()
            };
            let request = AdminAlterReassignmentsRequest {
                partitions: (0..partitions).map(target).collect(),
                allow_replication_factor_change: true,
            };
            let response = response_of(client.admin_alter_reassignments(request).await)?;
            response.results.iter().map(Some).try_for_each(check)
        }
        Action::DeleteTopic => {
            let response = response_of(
                client
                    .admin_delete_topics(AdminDeleteTopicsRequest {
                        names: vec![name],
                        ..AdminDeleteTopicsRequest::default()
                    })
                    .await,
            )?;
            deleted_topics::print_undo(&response);
            response
                .topics
                .iter()
                .try_for_each(|topic| check(topic.error.as_ref()))
        }
        Action::SetPassword {
            password,
            logins,
            stored,
            ..
        } => {
            let request = password_request(name, password, logins, stored)?;
            check(response_of(client.set_password(request).await)?.error.as_ref())
        }
        Action::CreateLogin(_) => bail!("the user needs a password"),
        Action::DeleteUser => {
            let request = RemoveUserRequest {
                user: name,
                mechanisms: Vec::new(),
                is_repeated: false,
            };
            check(response_of(client.remove_user(request).await)?.error.as_ref())
        }
        Action::AddAcls(acls) => {
            let response = response_of(
                client
                    .add_acls(AddAclsRequest {
                        acls: acls.iter().map(to_admin_acl).collect(),
                    })
                    .await,
            )?;
            check(response.error.as_ref())?;
            acls.iter()
                .zip(&response.results)
                .try_for_each(|(acl, result)| check(Some(result)).with_context(|| acl.to_string()))
        }
        Action::DeleteAcl(acl) => {
            let filter = exact_filter(to_admin_acl(acl));
            let response = response_of(
                client
                    .remove_acls(RemoveAclsRequest { filter: Some(filter) })
                    .await,
            )?;
            check(response.error.as_ref()).with_context(|| acl.to_string())
        }
    }
}

pub(super) fn set_and_removed<T: Clone>(keys: &KeyChanges<T>) -> (HashMap<String, T>, Vec<String>) {
    let set = keys
        .iter()
        .filter_map(|(key, (_, new))| Some((key.clone(), new.clone()?)));
    let removed = keys
        .iter()
        .filter(|(_, (_, new))| new.is_none())
        .map(|(key, _)| key.clone());
    (set.collect(), removed.collect())
}
