//! Changes settings, and says on standard error what matched nothing or cannot work.
//!
//! The lookups only add advice. One that fails, for instance for lack of an ACL, never fails the command.

use std::collections::HashMap;

use metadata::config_review::may_delete_records;
use metadata::config_warnings::{self, MIN_ISR_KEY, Settings};
use metadata::configs::{
    ConfigError, ConfigScope, PINNED_DEFAULTS_KEY, PinnedDefaults, config_kind, is_bookkeeping_key,
    stored::is_stored_key, stored_topic_key,
};
use protocol::grpc::v1::review_change_request::Change;
use protocol::grpc::v1::{
    AdminAlterConfigsRequest, AdminConfigScope, AdminTopicResult, DescribeConfigsRequest,
    ReviewChangeResponse,
};

use super::bootstrap::call;
use super::{AuthenticatedAdminClient, check, confirm, failure, is_at_terminal, response_of, review};
use crate::printable::eprint_line;

/// A resource's settings, if they can be read.
async fn describe(
    client: &mut AuthenticatedAdminClient,
    scope: AdminConfigScope,
    name: &str,
) -> Option<Settings> {
    let request = DescribeConfigsRequest {
        scope: scope.into(),
        name: name.to_owned(),
    };
    let response = call(client.describe_configs(request)).await.ok()?;
    check(response.error.as_ref()).ok()?;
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
    Some(settings)
}

/// Sends the change, and prints the keys that were not set, and the settings that cannot work. If the change deletes records,
/// it first asks the person at the terminal, unless `yes` is set. A script gets only a warning.
pub(crate) async fn alter_configs(
    client: &mut AuthenticatedAdminClient,
    mut request: AdminAlterConfigsRequest,
    yes: bool,
) -> anyhow::Result<()> {
    let before = if request.delete.is_empty() {
        None
    } else {
        describe(client, request.scope(), &request.name).await
    };
    let mut reviewed = review_change(client, &request).await;
    if !reviewed.data_loss.is_empty() {
        if yes || request.validate_only || !is_at_terminal() {
            reviewed.warnings.push(reviewed.data_loss);
        } else {
            eprint_line!("ottla: {}", reviewed.data_loss);
            confirm(false)?;
            request.planned_on = reviewed.planned_on;
        }
    }
    check(
        response_of(client.admin_alter_configs(request.clone()).await)?
            .error
            .as_ref(),
    )?;
    if let Some(before) = before {
        explain_deletions(&request, &before);
    }
    print(&owner_of(&request), reviewed.warnings);
    Ok(())
}

/// The cluster's review of a change. Without one, a change that could delete records is assumed to do so.
pub(super) async fn review_change(
    client: &mut AuthenticatedAdminClient,
    request: &AdminAlterConfigsRequest,
) -> ReviewChangeResponse {
    let mut reviewed = review::of(client, Change::Configs(request.clone())).await;
    let mut keys = request.set.keys().chain(&request.delete);
    if reviewed.planned_on.is_empty() && keys.any(|key| may_delete_records(key)) {
        "this may delete records; the broker could not review the change".clone_into(&mut reviewed.data_loss);
    }
    reviewed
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

fn owner_of(request: &AdminAlterConfigsRequest) -> String {
    let name = &request.name;
    match request.scope() {
        AdminConfigScope::Topic => format!("topic {name}"),
        AdminConfigScope::Group => format!("group {name}"),
        AdminConfigScope::Broker => format!("broker {name}"),
        _ => "the cluster".to_owned(),
    }
}

/// Warns of the settings of an accepted change that cannot work.
pub(super) async fn warn(client: &mut AuthenticatedAdminClient, request: &AdminAlterConfigsRequest) {
    let reviewed = review::of(client, Change::Configs(request.clone())).await;
    print(&owner_of(request), reviewed.warnings);
}

/// Warns of the settings of a topic that was just created, or that a dry run would create.
pub(crate) async fn warn_of_new_topic(
    client: &mut AuthenticatedAdminClient,
    created: &AdminTopicResult,
    configs: &HashMap<String, String>,
) {
    if failure(created.error.as_ref()).is_some() || configs.is_empty() {
        return;
    }
    let mut request = AdminAlterConfigsRequest {
        scope: AdminConfigScope::Topic.into(),
        name: created.name.clone(),
        set: configs.clone(),
        ..AdminAlterConfigsRequest::default()
    };
    // After a dry run, only the result knows the replication factor.
    let min_isr = request.set.remove_entry(MIN_ISR_KEY);
    warn(client, &request).await;
    warn_of_new_factor(&created.name, min_isr, created.replication_factor);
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

fn print(owner: &str, warnings: impl IntoIterator<Item = String>) {
    for warning in warnings {
        eprint_line!("ottla: warning: {owner}: {warning}");
    }
}
