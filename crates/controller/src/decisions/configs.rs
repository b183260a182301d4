//! Dynamic configuration changes and their effects on partitions.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{
    ClusterImage, ConfigResource,
    configs::{
        CleanerSettings, ConfigError, ConfigScope, ConfigType, MAX_SUBSCRIPTIONS, NodeDefaults,
        PinnedDefaults, SCHEMA_REGISTRY_KEY, TopicSettings, audit_topic, check_group_overrides, config_kind,
        effective_value, is_own_mark, list_items, node_keys, node_setting,
        policies::{PolicyCheck, TopicPolicy, TopicState},
        previous_delay_records,
        stored::{self, ProbedFile},
        stored_value, subscription_names, topic_keys, validate,
    },
    records,
};
use protocol::{
    BrokerId, TopicPartition,
    grpc::v1::{
        AlterConfig, AlterConfigsRequest, AlterConfigsResource, AlterConfigsResult, ConfigOp, MetadataRecord,
    },
};

use super::{
    AlterConfigsError, ControllerResult, DecisionContext, elections::all_partitions, internal_topics,
    kafka_error, lockout::AdminLockoutGuard, partition_change::PartitionChange, success, tiering,
};

/// The configuration keys that determine which replicas may be elected leader. Controllers and partition leaders must
/// agree on their values.
const ELECTION_KEYS: [&str; 2] = [MIN_ISR, topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE.name];
const MIN_ISR: &str = topic_keys::MIN_INSYNC_REPLICAS.name;
const FROM_FILE: &str = stored::MIN_ISR_FROM_FILE;

/// Changes configurations, each resource separately. The change is incremental unless `replace_all` is set, which
/// removes the keys that the request does not name. A topic's removed key returns to its pinned default, if it has one.
///
/// A change of `min.insync.replicas` also updates the affected ELRs: a lower value lets the high watermark advance, so
/// replicas outside the ISR no longer have every record. Enabling unclean elections also elects leaders for leaderless
/// partitions.
pub fn alter_configs(
    view: DecisionContext<'_>,
    request: &AlterConfigsRequest,
) -> ControllerResult<Vec<AlterConfigsResult>> {
    alter_each(view, request, Some(PolicyCheck::new(view.defaults)))
}

/// [`alter_configs`] for a mirror link or a recovery, which a topic policy must never block. They copy a topic's stored
/// settings exactly, so a removed key does not return to its pinned default.
pub(super) fn alter_configs_without_policies(
    view: DecisionContext<'_>,
    request: &AlterConfigsRequest,
) -> ControllerResult<Vec<AlterConfigsResult>> {
    alter_each(view, request, None)
}

fn alter_each(
    view: DecisionContext<'_>,
    request: &AlterConfigsRequest,
    mut policies: Option<PolicyCheck<'_>>,
) -> ControllerResult<Vec<AlterConfigsResult>> {
    let mut image = view.image.clone();
    let mut made = Vec::new();
    let mut seen = BTreeSet::new();
    let results = request.resources.iter().map(|requested_change| {
        let result = if seen.insert((
            requested_change.resource_type,
            requested_change.resource_name.clone(),
        )) {
            let view = DecisionContext {
                image: &image,
                ..view
            };
            alter(view, requested_change, request.replace_all, policies.as_mut()).and_then(|changed| {
                let guard = request.policy.as_ref().map(AdminLockoutGuard::new);
                if guard.is_some_and(|guard| guard.claim_change_locks_out(view.image, &changed.0)) {
                    return Err(AlterConfigsError::LastAdministratorGroup);
                }
                Ok(changed)
            })
        } else {
            Err(AlterConfigsError::NamedTwice(
                requested_change.resource_name.clone(),
            ))
        };
        let error = match result {
            Ok((next, records)) => {
                image = next;
                made.extend(records);
                success()
            }
            Err(error) => kafka_error(&error),
        };
        AlterConfigsResult {
            resource_type: requested_change.resource_type,
            resource_name: requested_change.resource_name.clone(),
            error: Some(error),
        }
    });
    let reply = results.collect();
    ControllerResult {
        records: if request.validate_only { Vec::new() } else { made },
        reply,
    }
}

/// Records the files of all `voters`, and the stored settings and elections that follow from them.
pub fn follow_controller_files(
    view: DecisionContext<'_>,
    voters: &BTreeMap<BrokerId, ProbedFile>,
) -> ControllerResult<()> {
    let made = stored::records_for_controller_files(view.image, voters);
    let decided = with_consequences(view, &ConfigResource::ClusterDefault, made).ok();
    ControllerResult {
        records: decided.map_or_default(|(_, records)| records),
        reply: (),
    }
}

/// Publishes `min.insync.replicas` from the controllers' configuration files as the cluster-wide default, so that every
/// node resolves the same value. This must be decided first in a controller's term, and after [`follow_controller_files`].
///
/// The file's value is published unless a value was set dynamically, and is also recorded under `FROM_FILE`. Only a
/// value that came from a file is changed or removed with the file. A value that equals the file's and has no marker
/// counts as coming from the file, because commit b4c8e7f published it without a marker.
pub fn publish_agreed_defaults(view: DecisionContext<'_>) -> ControllerResult<()> {
    let resource = ConfigResource::ClusterDefault;
    let in_file = min_isr_in_file(view);
    let (in_force, noted) = (
        view.image.config(&resource, MIN_ISR),
        view.image.config(&resource, FROM_FILE),
    );
    let is_from_file = in_force.is_none() || in_force == noted || (noted.is_none() && in_force == in_file);
    let (value, note) = if is_from_file {
        (in_file, in_file)
    } else {
        (in_force, None)
    };
    let made = [(MIN_ISR, in_force, value), (FROM_FILE, noted, note)]
        .into_iter()
        .filter(|(_, old, new)| old != new)
        .map(|(key, _, new)| records::config_record(&resource, key, new))
        .collect();
    let decided = with_consequences(view, &resource, made).ok();
    ControllerResult {
        records: decided.map_or_default(|(_, records)| records),
        reply: (),
    }
}

fn min_isr_in_file(view: DecisionContext<'_>) -> Option<&str> {
    let value = stored::file_value(view.image, view.defaults, MIN_ISR);
    value.filter(|value| validate(ConfigScope::ClusterDefault, MIN_ISR, value).is_ok())
}

/// Completes a change of the cluster-wide defaults. Nodes do not read [`MIN_ISR`] from their files, so removing its
/// dynamic value must publish the file's value in the same batch.
fn uncover_min_isr(view: DecisionContext<'_>, new: &mut BTreeMap<String, Option<String>>) {
    // Only the controller changes the marker.
    new.remove(FROM_FILE);
    let Some(value) = new.get_mut(MIN_ISR) else {
        return;
    };
    // A value that the request sets counts as dynamic, even if it equals the file's.
    let mut from_file = None;
    if value.is_none() {
        from_file = min_isr_in_file(view).map(str::to_owned);
        value.clone_from(&from_file);
    }
    new.insert(FROM_FILE.to_owned(), from_file);
}

/// The metadata image after a configuration change, and the records that produce it.
type AppliedConfigChange = (ClusterImage, Vec<MetadataRecord>);

fn alter(
    view: DecisionContext<'_>,
    requested_change: &AlterConfigsResource,
    replace_all: bool,
    policies: Option<&mut PolicyCheck<'_>>,
) -> Result<AppliedConfigChange, AlterConfigsError> {
    let resource =
        records::resource_from_record(requested_change.resource_type, &requested_change.resource_name)
            .map_err(AlterConfigsError::Resource)?;
    if let ConfigResource::Topic(name) = &resource
        && !view.image.topic_ids.contains_key(name)
    {
        return Err(AlterConfigsError::UnknownTopic(name.clone()));
    }
    let old = view.image.configs.get(&resource).cloned().unwrap_or_default();
    let mut new: BTreeMap<String, Option<String>> = BTreeMap::new();
    for change in &requested_change.configs {
        let key = match resource {
            ConfigResource::Topic(_) => metadata::configs::stored_topic_key(&change.key),
            _ => &change.key,
        };
        let change = AlterConfig {
            key: key.to_owned(),
            ..change.clone()
        };
        let value = changed_value(view, &resource, &change)?;
        if new.insert(change.key.clone(), value).is_some() {
            return Err(AlterConfigsError::NamedTwice(change.key));
        }
    }
    if replace_all {
        // `_schemas` changes its owner, and group ACLs and auditing are turned off, only if a request names the key.
        let kept = [
            SCHEMA_REGISTRY_KEY,
            audit_topic::ENABLE_KEY,
            metadata::configs::GROUPS_CLAIM_KEY,
        ];
        for key in old
            .keys()
            .filter(|key| !is_own_mark(key) && !stored::is_stored_key(key) && !kept.contains(&key.as_str()))
        {
            new.entry(key.clone()).or_insert(None);
        }
    }
    if policies.is_some() {
        keep_pinned_defaults(view, &resource, &mut new)?;
    }
    if resource == ConfigResource::ClusterDefault {
        uncover_min_isr(view, &mut new);
        new.remove(audit_topic::ID_KEY);
    }
    // Only a node's report changes its file. Deleting the brokers' files would look like a rollback, and release the ACLs.
    new.retain(|key, _| !stored::is_file_key(key));
    // The brokers' key stands for the controllers' too.
    let release = new
        .remove(stored::STORED_AUTHORIZER_KEY)
        .filter(|_| resource == ConfigResource::ClusterDefault);
    let made = new
        .iter()
        .filter(|(key, value)| old.get(*key) != value.as_ref())
        .map(|(key, value)| records::config_record(&resource, key, value.as_deref()))
        .chain(
            release
                .into_iter()
                .flat_map(|value| stored::release_records(value.is_some())),
        )
        .collect();
    let mut changed = with_consequences(view, &resource, with_stored_values(view.image, &resource, made)?)?;
    check_cleaner(view.image, &changed.0, &resource)?;
    metadata::configs::check_groups_claim(&changed.0)?;
    if policies.is_some() {
        check_claim_stays(view.image, &changed.0)?;
    }
    match &resource {
        ConfigResource::Broker(id) => {
            let broker = NodeDefaults::of_broker(*id, view.defaults.values().clone());
            internal_topics::check_cleanup_policy(view.image, &changed.0, &broker)?;
        }
        _ => internal_topics::check_cleanup_policy(view.image, &changed.0, view.defaults)?,
    }
    match &resource {
        ConfigResource::Group(group) => check_group_overrides(&changed.0, group, view.defaults)?,
        ConfigResource::ClientMetrics(name) => check_new_subscription(view.image, &changed.0, name)?,
        ConfigResource::TopicPolicy(prefix) => {
            TopicPolicy::get(&changed.0, prefix).map_or(Ok(()), TopicPolicy::check_consistent)?;
        }
        ConfigResource::Topic(name) => {
            super::audit_topic::check_settings(view.image, &changed.0, name)?;
            TopicSettings::check(&changed.0, name, view.defaults)?;
            internal_topics::check_registry_stays_compacted(view.image, &changed.0, name, view.defaults)?;
            let mut implied = tiering::records_for_config(&changed.0, name, view.defaults)?;
            implied.extend(previous_delay_records(
                view.image,
                &changed.0,
                name,
                view.defaults,
                view.stamp_ms,
            ));
            changed.0 = changed.0.speculate(&implied)?;
            changed.1.extend(implied);
            if let Some(policies) = policies {
                let [before, after] = [view.image, &changed.0].map(|image| TopicState::of(image, name));
                policies.check(name, &before, &after)?;
            }
        }
        ConfigResource::ClusterDefault => {
            metadata::configs::check_password_change_grace(&changed.0, &resource)?;
            let implied = super::audit_topic::creation_records(DecisionContext {
                image: &changed.0,
                ..view
            })?;
            changed.0 = changed.0.speculate(&implied)?;
            changed.1.extend(implied);
        }
        ConfigResource::Broker(_) => {
            metadata::configs::check_password_change_grace(&changed.0, &resource)?;
        }
    }
    Ok(changed)
}

/// Rejects the removal of the groups claim while a DENY depends on it.
fn check_claim_stays(before: &ClusterImage, after: &ClusterImage) -> Result<(), ConfigError> {
    if before.groups_claim().is_none() || after.groups_claim().is_some() {
        return Ok(());
    }
    match after
        .acls
        .iter()
        .filter(metadata::protection::denies_group)
        .count()
    {
        0 => Ok(()),
        count => Err(ConfigError::Conflict(format!(
            "without {}, a DENY for a group would match nobody, and the cluster has {count}; remove them first with `ottla acls remove`",
            metadata::configs::GROUPS_CLAIM_KEY
        ))),
    }
}

/// Returns a topic's removed keys to their pinned defaults. Those are validated, because a client may have written the list.
fn keep_pinned_defaults(
    view: DecisionContext<'_>,
    resource: &ConfigResource,
    new: &mut BTreeMap<String, Option<String>>,
) -> Result<(), AlterConfigsError> {
    let requested = new.clone();
    PinnedDefaults::complete_changes(view.image, resource, new);
    for (key, value) in new {
        if requested.get(key) != Some(value) && value.is_some() {
            let restored = AlterConfig {
                key: key.clone(),
                op: ConfigOp::Set.into(),
                value: value.take(),
            };
            *value = changed_value(view, resource, &restored)?;
        }
    }
    Ok(())
}

/// Adds the records that replace each stored value that `made` deletes with the value of the nodes' files.
fn with_stored_values(
    image: &ClusterImage,
    resource: &ConfigResource,
    mut made: Vec<MetadataRecord>,
) -> Result<Vec<MetadataRecord>, metadata::ApplyError> {
    if *resource == ConfigResource::ClusterDefault {
        made.extend(stored::missing_value_records(&image.speculate(&made)?));
    }
    Ok(made)
}

/// Validates that the log cleaner's configured memory is enough for its thread count. Only dynamic settings are
/// checked, because the controller does not know the brokers' configuration files.
fn check_cleaner(
    before: &ClusterImage,
    after: &ClusterImage,
    resource: &ConfigResource,
) -> Result<(), ConfigError> {
    let node = match resource {
        ConfigResource::Topic(_)
        | ConfigResource::Group(_)
        | ConfigResource::ClientMetrics(_)
        | ConfigResource::TopicPolicy(_) => {
            return Ok(());
        }
        ConfigResource::Broker(id) => NodeDefaults::of_broker(*id, BTreeMap::new()),
        ConfigResource::ClusterDefault => NodeDefaults::default(),
    };
    let set = CleanerSettings::resolve(after, &node);
    // Settings that were already invalid must not block unrelated changes.
    if set == CleanerSettings::resolve(before, &node) {
        return Ok(());
    }
    set.check()
}

/// The key's new value; `None` if the key is removed.
fn changed_value(
    view: DecisionContext<'_>,
    resource: &ConfigResource,
    change: &AlterConfig,
) -> Result<Option<String>, AlterConfigsError> {
    let scope = match resource {
        ConfigResource::Topic(_) => ConfigScope::Topic,
        ConfigResource::Group(_) => ConfigScope::Group,
        ConfigResource::ClientMetrics(_) => ConfigScope::ClientMetrics,
        ConfigResource::TopicPolicy(_) => ConfigScope::TopicPolicy,
        ConfigResource::Broker(_) => ConfigScope::Broker,
        ConfigResource::ClusterDefault => ConfigScope::ClusterDefault,
    };
    let op = ConfigOp::try_from(change.op).map_err(|_| AlterConfigsError::UnknownOperation {
        key: change.key.clone(),
        op: change.op,
    })?;
    let given = || {
        let value = change.value.as_deref();
        value.ok_or_else(|| AlterConfigsError::NullValue(change.key.clone()))
    };
    let value = match op {
        // Any key may be deleted, even an unknown one, as in Kafka.
        ConfigOp::Delete => return Ok(None),
        // This is the request of `ottla acls disable`. No other value of an internal key can be set.
        ConfigOp::Set
            if *resource == ConfigResource::ClusterDefault
                && change.key == stored::STORED_AUTHORIZER_KEY
                && given()?.is_empty() =>
        {
            return Ok(Some(String::new()));
        }
        ConfigOp::Set => given()?.to_owned(),
        ConfigOp::Append | ConfigOp::Subtract => {
            if config_kind(scope, &change.key)? != ConfigType::List {
                return Err(AlterConfigsError::NotAList(change.key.clone()));
            }
            let current = effective_value(view.image, resource, &change.key, view.defaults);
            let current = current.unwrap_or_default();
            let mut items = list_items(&current);
            let named = list_items(given()?);
            items.retain(|item| !named.contains(item));
            if op == ConfigOp::Append {
                items.extend(named);
            }
            items.join(",")
        }
    };
    let value = stored_value(scope, &change.key, &value)?;
    check_batch_limit(resource, &change.key, &value)?;
    Ok(Some(value))
}

/// Enforces the limits on the number of client metrics subscriptions and on their names when one is created.
fn check_new_subscription(
    before: &ClusterImage,
    after: &ClusterImage,
    name: &str,
) -> Result<(), ConfigError> {
    const MAX_NAME_BYTES: usize = 249;
    let count = subscription_names(after).count();
    if count <= subscription_names(before).count() {
        Ok(())
    } else if name.len() > MAX_NAME_BYTES {
        Err(ConfigError::Conflict(format!(
            "the subscription's name has {} bytes; use at most {MAX_NAME_BYTES}",
            name.len()
        )))
    } else if count > MAX_SUBSCRIPTIONS {
        Err(ConfigError::Conflict(format!(
            "the cluster already has the maximum of {MAX_SUBSCRIPTIONS} client metrics subscriptions; delete one first"
        )))
    } else {
        Ok(())
    }
}

/// Rejects a maximum message size that is too small for any record batch, if it would also apply to the coordinators'
/// internal topics.
fn check_batch_limit(resource: &ConfigResource, key: &str, value: &str) -> Result<(), ConfigError> {
    /// The size of the smallest record batch, in bytes: a batch header and one record without key or value.
    const SMALLEST_BATCH: i64 = 68;
    let limit = match resource {
        ConfigResource::Broker(_) | ConfigResource::ClusterDefault => node_keys::MESSAGE_MAX_BYTES.name,
        ConfigResource::Topic(name) if name.is_internal() => topic_keys::MAX_MESSAGE_BYTES.name,
        ConfigResource::Topic(_)
        | ConfigResource::TopicPolicy(_)
        | ConfigResource::Group(_)
        | ConfigResource::ClientMetrics(_) => {
            return Ok(());
        }
    };
    if key == limit
        && value
            .trim()
            .parse()
            .is_ok_and(|bytes: i64| bytes < SMALLEST_BATCH)
    {
        return Err(ConfigError::InvalidValue {
            key: key.to_owned(),
            value: value.to_owned(),
            why: format!(
                "every write would be rejected, since the smallest record batch has {SMALLEST_BATCH} bytes"
            ),
        });
    }
    Ok(())
}

/// Adds the partition changes, such as ELR updates and leader elections, that follow from the changed configuration
/// keys.
fn with_consequences(
    view: DecisionContext<'_>,
    resource: &ConfigResource,
    mut made: Vec<MetadataRecord>,
) -> Result<AppliedConfigChange, metadata::ApplyError> {
    let mut image = view.image.speculate(&made)?;
    let changed = ELECTION_KEYS
        .iter()
        .any(|key| image.config(resource, key) != view.image.config(resource, key));
    let allows_unclean =
        |image| node_setting(image, view.defaults, node_keys::UNCLEAN_LEADER_ELECTION_ENABLE);
    if changed || allows_unclean(&image) != allows_unclean(view.image) {
        let after = DecisionContext {
            image: &image,
            ..view
        };
        let consequences: Vec<_> = affected(&image, resource)
            .into_iter()
            .filter_map(|tp| PartitionChange::of(after, tp)?.record(|id| after.is_eligible(id)))
            .collect();
        image = image.speculate(&consequences)?;
        made.extend(consequences);
    }
    Ok((image, made))
}

/// The partitions whose elections depend on the resource's configuration.
fn affected(image: &ClusterImage, resource: &ConfigResource) -> Vec<TopicPartition> {
    match resource {
        ConfigResource::Topic(name) => match image.topic(name.as_str()) {
            Some(topic) => topic
                .partitions
                .keys()
                .map(|&index| TopicPartition::new(topic.id, index))
                .collect(),
            None => Vec::new(),
        },
        ConfigResource::ClusterDefault => all_partitions(image).collect(),
        ConfigResource::Broker(_)
        | ConfigResource::Group(_)
        | ConfigResource::ClientMetrics(_)
        | ConfigResource::TopicPolicy(_) => Vec::new(),
    }
}
