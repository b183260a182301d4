//! Changes settings, and says on standard error what matched nothing or cannot work.
//!
//! The lookups only add advice. One that fails, for instance for lack of an ACL, never fails the command.

use std::collections::{BTreeSet, HashMap};

use metadata::config_warnings::{self, ACCEPTS_DEAD_LETTERS_KEY, MIN_ISR_KEY, Settings};
use metadata::configs::{
    ConfigError, ConfigScope, DEAD_LETTER_TOPIC_KEY, IGNORED_CONFIGS, LEADER_RACKS_KEY, PINNED_DEFAULTS_KEY,
    PinnedDefaults, config_kind, is_bookkeeping_key, stored::is_stored_key, stored_topic_key,
};
use protocol::ErrorCode;
use protocol::grpc::v1::{
    AdminAlterConfigsRequest, AdminConfigScope, AdminTopicResult, DescribeConfigsRequest,
    DescribeListenerRequest, DescribeTopicsRequest, ListBrokersRequest,
};

use super::bootstrap::call;
use super::{AuthenticatedAdminClient, check, failure, response_of};
use crate::printable::eprint_line;

/// Why a resource's settings are unknown.
enum LookupError {
    UnknownTopic,
    Other,
}

async fn describe(
    client: &mut AuthenticatedAdminClient,
    scope: AdminConfigScope,
    name: &str,
) -> Result<Settings, LookupError> {
    let request = DescribeConfigsRequest {
        scope: scope.into(),
        name: name.to_owned(),
    };
    let response = call(client.describe_configs(request))
        .await
        .map_err(|_| LookupError::Other)?;
    match response.error.map_or(0, |error| error.code) {
        0 => {}
        code if code == i32::from(ErrorCode::UnknownTopicOrPartition.code()) => {
            return Err(LookupError::UnknownTopic);
        }
        _ => return Err(LookupError::Other),
    }
    let own_source = match scope {
        AdminConfigScope::Topic => "DYNAMIC_TOPIC_CONFIG",
        AdminConfigScope::Group => "GROUP_CONFIG",
        AdminConfigScope::Broker => "DYNAMIC_BROKER_CONFIG",
        _ => "DYNAMIC_DEFAULT_BROKER_CONFIG",
    };
    let mut settings = Settings::default();
    for config in response.configs {
        let values = if config.source == own_source {
            &mut settings.own
        } else {
            &mut settings.inherited
        };
        values.insert(config.name, config.value);
    }
    Ok(settings)
}

/// The settings of the connected broker, which are empty if they cannot be read.
async fn broker_settings(client: &mut AuthenticatedAdminClient) -> Settings {
    let Ok(listener) = call(client.describe_listener(DescribeListenerRequest {})).await else {
        return Settings::default();
    };
    let described = describe(client, AdminConfigScope::Broker, &listener.broker_id.to_string()).await;
    described.unwrap_or_default()
}

/// Sends the change, and prints the keys that were not set, and the settings that cannot work.
pub(crate) async fn alter_configs(
    client: &mut AuthenticatedAdminClient,
    request: AdminAlterConfigsRequest,
) -> anyhow::Result<()> {
    let (scope, name) = (request.scope(), &request.name);
    let before = if request.delete.is_empty() {
        None
    } else {
        describe(client, scope, name).await.ok()
    };
    check(
        response_of(client.admin_alter_configs(request.clone()).await)?
            .error
            .as_ref(),
    )?;
    if let Some(before) = before {
        explain_deletions(&request, &before);
    }
    warn(client, &request).await;
    Ok(())
}

/// Names the deleted keys that were not set, and those that have a pinned default.
fn explain_deletions(request: &AdminAlterConfigsRequest, before: &Settings) {
    let pinned = PinnedDefaults::parse(before.inherited.get(PINNED_DEFAULTS_KEY).map(String::as_str));
    let mut named = request.set.keys().chain(&request.delete);
    let is_release = named.any(|key| key == PINNED_DEFAULTS_KEY);
    // The description does not show whether a bookkeeping key or a stored setting is set.
    let is_shown = |key: &&String| !is_bookkeeping_key(key) && !is_stored_key(key);
    for key in request.delete.iter().filter(is_shown) {
        match pinned.0.get(stored_topic_key(key)) {
            Some(_) if is_release => {}
            Some(default) => eprint_line!(
                "ottla: {key} has the pinned default {}; to use this cluster's default instead, run `ottla configs alter \
                 --topic {} --unpin {key}`",
                default.value,
                request.name
            ),
            None if before.own.contains_key(stored_topic_key(key)) => {}
            None => eprint_line!(
                "ottla: {key} was not set, so it was not deleted{}",
                spelling_hint(request.scope(), key)
            ),
        }
    }
}

fn spelling_hint(scope: AdminConfigScope, key: &str) -> String {
    let scope = match scope {
        AdminConfigScope::Topic => ConfigScope::Topic,
        AdminConfigScope::Group => ConfigScope::Group,
        _ => ConfigScope::Broker,
    };
    match config_kind(scope, stored_topic_key(key)) {
        Err(ConfigError::UnknownKey {
            nearest: Some(known), ..
        }) => format!("; did you mean {known}?"),
        Err(ConfigError::UnknownKey { .. }) => "; there is no such key".to_owned(),
        _ => String::new(),
    }
}

/// Applies a change to a description, which lacks it after a dry run, or if the broker's metadata lags.
fn with_change(mut settings: Settings, set: &HashMap<String, String>, delete: &[String]) -> Settings {
    for key in delete.iter().map(|key| stored_topic_key(key)) {
        settings.own.remove(key);
        settings.changed.insert(key.to_owned());
    }
    for (key, value) in set {
        settings
            .own
            .insert(stored_topic_key(key).to_owned(), value.clone());
        settings.changed.insert(stored_topic_key(key).to_owned());
    }
    settings
}

/// Warns of the settings of an accepted change that cannot work.
pub(super) async fn warn(client: &mut AuthenticatedAdminClient, request: &AdminAlterConfigsRequest) {
    let (scope, name) = (request.scope(), &request.name);
    let mut warnings = Vec::new();
    let owner = match scope {
        AdminConfigScope::Topic => format!("topic {name}"),
        AdminConfigScope::Group => format!("group {name}"),
        AdminConfigScope::Broker => format!("broker {name}"),
        AdminConfigScope::Cluster => "the cluster".to_owned(),
        AdminConfigScope::TopicPolicy | AdminConfigScope::Unspecified => return,
    };
    let settings = with_change(Settings::default(), &request.set, &request.delete);
    if matches!(scope, AdminConfigScope::Topic | AdminConfigScope::Group) {
        if let Ok(described) = describe(client, scope, name).await {
            warnings =
                config_warnings::without_effect(&with_change(described, &request.set, &request.delete));
        }
    } else {
        let ignored = IGNORED_CONFIGS
            .iter()
            .filter(|def| request.set.contains_key(def.name));
        warnings.extend(ignored.map(|def| {
            format!(
                "{} is accepted for Kafka's tools, and has no effect in Ottla",
                def.name
            )
        }));
    }
    if let Some(min_isr) = settings
        .new_value(MIN_ISR_KEY)
        .filter(|_| scope == AdminConfigScope::Topic)
        && let Ok(described) = call(client.describe_topics(DescribeTopicsRequest {
            names: vec![name.clone()],
        }))
        .await
    {
        let partitions = described.topics.iter().flat_map(|topic| &topic.partitions);
        let factor = partitions
            .map(|partition| super::moving::target(partition).len() as i32)
            .min();
        warnings.extend(factor.and_then(|factor| config_warnings::min_isr_above(min_isr, factor)));
    }
    warnings.extend(about_other_resources(client, name, &settings).await);
    print(&owner, warnings);
}

/// Warns of the settings of a topic that was just created, or that a dry run would create.
pub(crate) async fn warn_of_new_topic(
    client: &mut AuthenticatedAdminClient,
    created: &AdminTopicResult,
    configs: &HashMap<String, String>,
) {
    if failure(created.error.as_ref()).is_some() {
        return;
    }
    let settings = with_change(Settings::default(), configs, &[]);
    let mut warnings = config_warnings::without_effect(&settings);
    // A default of the cluster or of a policy may supply what is missing. Creating needs no right to read those, so the
    // command asks only when it is about to warn.
    if !warnings.is_empty()
        && let Ok(described) = describe(client, AdminConfigScope::Topic, &created.name).await
    {
        warnings = config_warnings::without_effect(&with_change(described, configs, &[]));
    }
    let min_isr = settings.new_value(MIN_ISR_KEY);
    warnings.extend(
        min_isr.and_then(|min_isr| config_warnings::min_isr_above(min_isr, created.replication_factor)),
    );
    warnings.extend(about_other_resources(client, &created.name, &settings).await);
    print(&format!("topic {}", created.name), warnings);
}

/// Warns if a topic's new replication factor is below the `min.insync.replicas` among its own `configs`.
pub(super) fn warn_of_new_factor(
    topic: &str,
    configs: impl IntoIterator<Item = (String, String)>,
    factor: i32,
) {
    let min_isr = configs.into_iter().find(|(key, _)| key == MIN_ISR_KEY);
    let warning = min_isr.and_then(|(_, min_isr)| config_warnings::min_isr_above(&min_isr, factor));
    print(&format!("topic {topic}"), warning);
}

/// The warnings for the changed keys of the resource `name` that depend on brokers or on another topic.
async fn about_other_resources(
    client: &mut AuthenticatedAdminClient,
    name: &str,
    settings: &Settings,
) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some(wanted) = settings.new_value(LEADER_RACKS_KEY)
        && let Ok(listed) = call(client.list_brokers(ListBrokersRequest {})).await
    {
        let racks: BTreeSet<String> = listed.brokers.into_iter().map(|broker| broker.rack).collect();
        warnings.extend(config_warnings::unknown_racks(wanted, &racks));
    }
    if settings.is_true(ACCEPTS_DEAD_LETTERS_KEY) {
        warnings.extend(config_warnings::dead_letter_prefix(
            name,
            &broker_settings(client).await,
        ));
    }
    if let Some(topic) = settings
        .new_value(DEAD_LETTER_TOPIC_KEY)
        .filter(|topic| !topic.is_empty())
    {
        let broker = broker_settings(client).await;
        let mut warning = config_warnings::dead_letter_prefix(topic, &broker);
        if warning.is_none() {
            warning = match describe(client, AdminConfigScope::Topic, topic).await {
                Err(LookupError::Other) => None,
                found => config_warnings::dead_letter_topic(topic, found.ok().as_ref(), &broker),
            };
        }
        warnings.extend(warning);
    }
    warnings
}

fn print(owner: &str, warnings: impl IntoIterator<Item = String>) {
    for warning in warnings {
        eprint_line!("ottla: warning: {owner}: {warning}");
    }
}
