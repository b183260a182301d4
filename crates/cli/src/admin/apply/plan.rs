//! Decides which changes make the cluster match the files, and in which order. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use metadata::configs::{ConfigScope, ConfigType, SCHEMA_REGISTRY_KEY, config_kind, topic_keys};
use mirror::link::topics::is_set_per_cluster;
use protocol::grpc::v1::ScramLogin;
use security::acl::{AclBinding, Operation, Permission, ResourceType};
use security::scram::ScramMechanism;
use security::{Principal, Secret};

use super::desired::{DesiredState, DesiredTopic, QuotaOwner};
use crate::admin::OutputFormat;
use crate::admin::policies::shown_prefix;

const ACLS_PER_REQUEST: usize = 1000;
const PREVIOUS: &str = "--previous";
const PROTECTION_KEY: &str = topic_keys::OTTLA_DELETION_PROTECTION.name;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(super) enum ResourceKind {
    /// Topics, except those whose names begin with an underscore.
    Topics,
    /// The settings of the listed topics and groups.
    Configs,
    /// The settings of other groups. Their offsets and members stay.
    Groups,
    /// SCRAM users, except the one that runs this command.
    Users,
    Acls,
    Quotas,
    /// Topic policies.
    Policies,
}

/// What the cluster has now.
#[derive(Debug, Default)]
pub(super) struct CurrentState {
    pub(super) topics: BTreeMap<String, CurrentTopic>,
    /// Each group's own settings.
    pub(super) groups: BTreeMap<String, BTreeMap<String, String>>,
    pub(super) users: BTreeMap<String, Vec<(ScramMechanism, u32)>>,
    /// The same users' logins with their salts.
    pub(super) stored_logins: BTreeMap<String, Vec<ScramLogin>>,
    pub(super) acls: BTreeSet<AclBinding>,
    pub(super) quotas: BTreeMap<QuotaOwner, BTreeMap<String, f64>>,
    /// The keys of each topic policy, by prefix.
    pub(super) policies: BTreeMap<String, BTreeMap<String, String>>,
    /// The user that the command logs in as.
    pub(super) caller: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct CurrentTopic {
    pub(super) partitions: i32,
    /// The numbers of replicas that its partitions have or are moving to. They are read only if the files name one.
    pub(super) replication_factors: BTreeSet<i32>,
    /// The topic's own settings. They are read only for topics that may change.
    pub(super) configs: BTreeMap<String, String>,
    /// Those of its keys that were set because they were defaults: in another cluster, or in a topic policy.
    pub(super) pinned_keys: BTreeSet<String>,
}

/// The old and the new value of each key that changes.
pub(super) type KeyChanges<T> = BTreeMap<String, (Option<T>, Option<T>)>;

/// One request to the cluster.
#[derive(Debug)]
pub(super) struct Change {
    pub(super) name: String,
    /// The position of the entry, or the flag, that asks for the change.
    pub(super) at: String,
    pub(super) action: Action,
}

#[derive(Debug)]
pub(super) enum Action {
    CreateTopic(DesiredTopic),
    Configure(DesiredTopic, KeyChanges<String>),
    AddPartitions {
        from: i32,
        to: i32,
    },
    SetReplicationFactor {
        partitions: i32,
        from: i32,
        to: i32,
    },
    DeleteTopic,
    ConfigureGroup(KeyChanges<String>),
    /// Creates, changes or deletes the policy whose prefix is the name of the change. The word says which.
    ConfigurePolicy(KeyChanges<String>, &'static str),
    AlterQuotas(QuotaOwner, KeyChanges<f64>),
    /// Each login is a mechanism with its iteration count.
    SetPassword {
        password: Secret,
        logins: Vec<(ScramMechanism, u32)>,
        stored: Vec<ScramLogin>,
        is_new: bool,
    },
    /// A login that is missing. Only a dry run or a check for drift reports it, because they have no password.
    CreateLogin(ScramMechanism),
    DeleteUser,
    AddAcls(Vec<AclBinding>),
    DeleteAcl(AclBinding),
}

impl Change {
    fn new(name: &str, at: &str, action: Action) -> Self {
        Self {
            name: name.to_owned(),
            at: at.to_owned(),
            action,
        }
    }

    /// A setting that is reset may shorten the retention, or end compaction. A deleted user may be the login of a node,
    /// unless the files had declared it.
    pub(super) fn needs_confirmation(&self) -> bool {
        match &self.action {
            Action::Configure(_, keys) | Action::ConfigureGroup(keys) => {
                keys.values().any(|(_, new)| new.is_none())
            }
            Action::SetReplicationFactor { from, to, .. } => to < from,
            Action::DeleteUser => self.at != PREVIOUS,
            action => matches!(action, Action::DeleteTopic),
        }
    }

    /// Describes the change as rows of action, kind, name and details.
    pub(super) fn rows(&self, format: OutputFormat) -> Vec<[String; 4]> {
        let acl_row = |action: &str, acl: &AclBinding| {
            [
                action.to_owned(),
                "acl".to_owned(),
                acl.principal.to_string(),
                acl.to_string(),
            ]
        };
        let (action, kind, details) = match &self.action {
            Action::CreateTopic(topic) => {
                let counts = [
                    ("partitions", topic.partitions),
                    ("replicationFactor", topic.replication_factor),
                ];
                let counts = counts
                    .into_iter()
                    .filter_map(|(key, count)| Some(format!("{key}={}", count?)));
                let configs = topic
                    .configs
                    .iter()
                    .map(|(key, value)| format!("{key}={}", shown(key, value, format)));
                (
                    "create",
                    "topic",
                    counts.chain(configs).collect::<Vec<_>>().join(", "),
                )
            }
            Action::Configure(_, keys) => ("change", "topic", describe_keys(keys, "default", format)),
            Action::AddPartitions { from, to } => ("change", "topic", format!("partitions: {from} -> {to}")),
            Action::SetReplicationFactor { from, to, .. } => {
                ("change", "topic", format!("replicationFactor: {from} -> {to}"))
            }
            Action::DeleteTopic => ("delete", "topic", "with all its records".to_owned()),
            Action::ConfigureGroup(keys) => ("change", "group", describe_keys(keys, "default", format)),
            &Action::ConfigurePolicy(ref keys, action) => {
                let (prefix, details) = (
                    shown_prefix(&self.name, format),
                    describe_keys(keys, "none", format),
                );
                return vec![[action.to_owned(), "policy".to_owned(), prefix, details]];
            }
            Action::AlterQuotas(_, keys) => ("change", "quota", describe_keys(keys, "default", format)),
            Action::SetPassword { is_new: true, .. } => ("create", "user", String::new()),
            Action::SetPassword { .. } => {
                ("set", "user", "the password, which cannot be compared".to_owned())
            }
            Action::CreateLogin(mechanism) => ("create", "user", mechanism.name().to_owned()),
            Action::DeleteUser => ("delete", "user", String::new()),
            Action::AddAcls(acls) => return acls.iter().map(|acl| acl_row("create", acl)).collect(),
            Action::DeleteAcl(acl) => return vec![acl_row("delete", acl)],
        };
        vec![[action.to_owned(), kind.to_owned(), self.name.clone(), details]]
    }
}

/// A value with its unit in a table, and as Kafka's number in JSON.
fn shown(key: &str, value: &impl Display, format: OutputFormat) -> String {
    let value = value.to_string();
    human_units::setting::with_unit(key, &value)
        .filter(|_| format == OutputFormat::Table)
        .unwrap_or(value)
}

fn describe_keys<T: Display>(keys: &KeyChanges<T>, unset: &str, format: OutputFormat) -> String {
    let text = |key: &str, value: &Option<T>| {
        value
            .as_ref()
            .map_or_else(|| unset.to_owned(), |value| shown(key, value, format))
    };
    let lines = keys
        .iter()
        .map(|(key, (old, new))| format!("{key}: {} -> {}", text(key, old), text(key, new)));
    lines.collect::<Vec<_>>().join(", ")
}

/// Adds a message to `problems` for each kind that would be deleted entirely because the files do not mention it.
pub(super) fn check_prunable(
    desired: &DesiredState,
    prune: &BTreeSet<ResourceKind>,
    problems: &mut Vec<String>,
) {
    for kind in prune
        .difference(&desired.kinds)
        .filter(|&&kind| kind != ResourceKind::Configs)
    {
        let kind = format!("{kind:?}").to_lowercase();
        problems.push(format!(
            "--prune {kind}: the files have no {kind}; to delete them all, write `{kind}: []`"
        ));
    }
}

/// The changes, with those last that could lock the command itself out. Adds impossible ones to `problems`.
pub(super) fn changes(
    desired: &DesiredState,
    current: &CurrentState,
    prune: &BTreeSet<ResourceKind>,
    problems: &mut Vec<String>,
) -> Vec<Change> {
    let users = users(desired, current, prune.contains(&ResourceKind::Users), problems);
    let (own, others): (Vec<_>, Vec<_>) = users
        .into_iter()
        .partition(|change| Some(&change.name) == current.caller.as_ref());
    // The files' topics must obey the files' policies, and get their defaults.
    let mut changes = policies(desired, current, prune.contains(&ResourceKind::Policies));
    changes.extend(topics(desired, current, prune, problems));
    // A group's dead-letter topic should exist before the group uses it.
    changes.extend(groups(desired, current, prune));
    changes.extend(quotas(desired, current, prune.contains(&ResourceKind::Quotas)));
    changes.extend(others);
    changes.extend(acls(
        desired,
        current,
        prune.contains(&ResourceKind::Acls),
        problems,
    ));
    changes.extend(own);
    changes
}

/// Removes the settings that one of the `mirrors` lacks because links leave them to each cluster, and returns them by topic.
/// Racks have other names in each cluster, so a mirror may also have other racks that lead.
pub(super) fn take_uncopied_settings(
    desired: &mut DesiredState,
    current: &mut CurrentState,
    mirrors: &BTreeSet<String>,
) -> BTreeMap<String, Vec<String>> {
    let mut uncopied = BTreeMap::<_, Vec<_>>::new();
    for name in mirrors {
        let (Some(topic), Some(existing)) = (desired.topics.get_mut(name), current.topics.get_mut(name))
        else {
            continue;
        };
        let racks = topic_keys::OTTLA_LEADER_RACKS.name;
        if existing.configs.get(racks) != topic.configs.get(racks) {
            existing.configs.remove(racks);
        }
        topic.configs.retain(|key, _| {
            let is_uncopied = is_set_per_cluster(key) && !existing.configs.contains_key(key);
            if is_uncopied {
                uncopied.entry(name.clone()).or_default().push(key.clone());
            }
            !is_uncopied
        });
    }
    uncopied
}

fn key_changes<T: Clone + PartialEq>(
    old: &BTreeMap<String, T>,
    new: &BTreeMap<String, T>,
    prunes: impl Fn(&str) -> bool,
) -> KeyChanges<T> {
    let keys = new.keys().chain(old.keys().filter(|key| prunes(key)));
    let values = keys.map(|key| (key.clone(), (old.get(key).cloned(), new.get(key).cloned())));
    values.filter(|(_, (old, new))| old != new).collect()
}

fn config_changes(
    scope: ConfigScope,
    old: &BTreeMap<String, String>,
    new: &BTreeMap<String, String>,
    prunes: impl Fn(&str) -> bool,
) -> KeyChanges<String> {
    let mut keys = key_changes(old, new, prunes);
    keys.retain(|key, (old, new)| {
        !old.as_ref()
            .zip(new.as_ref())
            .is_some_and(|(old, new)| is_same_value(scope, key, old, new))
    });
    keys
}

/// Whether two spellings of a setting mean the same, such as `0.5` and `0.50`.
fn is_same_value(scope: ConfigScope, key: &str, old: &str, new: &str) -> bool {
    let (old, new) = (old.trim(), new.trim());
    match config_kind(scope, key) {
        Ok(ConfigType::Int | ConfigType::Long) => {
            old == new || old.parse::<i64>().is_ok_and(|old| new.parse() == Ok(old))
        }
        Ok(ConfigType::Double) => old.parse::<f64>().is_ok_and(|old| new.parse() == Ok(old)),
        Ok(ConfigType::Boolean) => old.eq_ignore_ascii_case(new),
        Ok(ConfigType::List) => old.split(',').map(str::trim).eq(new.split(',').map(str::trim)),
        _ => old == new,
    }
}

/// A guard ends only when a file says so. The tool that throttles a reassignment removes its own settings.
fn is_prunable(key: &str) -> bool {
    key != PROTECTION_KEY && key != SCHEMA_REGISTRY_KEY && !key.ends_with(".throttled.replicas")
}

fn topics(
    desired: &DesiredState,
    current: &CurrentState,
    prune: &BTreeSet<ResourceKind>,
    problems: &mut Vec<String>,
) -> Vec<Change> {
    let mut changes = Vec::new();
    for (name, topic) in &desired.topics {
        let mut push = |action| changes.push(Change::new(name, &topic.at, action));
        let Some(existing) = current.topics.get(name) else {
            push(Action::CreateTopic(topic.clone()));
            continue;
        };
        let (from, partitions) = (
            existing.partitions,
            topic.partitions.unwrap_or(existing.partitions),
        );
        if partitions > from {
            push(Action::AddPartitions { from, to: partitions });
        } else if partitions < from {
            problems.push(format!("{}: topic {name:?} has {from} partitions, which cannot be reduced to {partitions}; write at least {from}", topic.at));
        }
        if let Some(to) = topic.replication_factor
            && let Some(&from) = existing.replication_factors.iter().rfind(|&&from| from != to)
        {
            push(Action::SetReplicationFactor { partitions, from, to });
        }
        let prunes = |key: &str| {
            prune.contains(&ResourceKind::Configs) && is_prunable(key) && !existing.pinned_keys.contains(key)
        };
        let keys = config_changes(ConfigScope::Topic, &existing.configs, &topic.configs, prunes);
        if !keys.is_empty() {
            push(Action::Configure(topic.clone(), keys));
        }
    }
    if prune.contains(&ResourceKind::Topics) {
        let is_kept = |name: &str| {
            name.starts_with('_')
                || desired.topics.contains_key(name)
                || desired.unmanaged_topics.contains(name)
        };
        for (name, topic) in current.topics.iter().filter(|(name, _)| !is_kept(name)) {
            let protection = topic.configs.get(PROTECTION_KEY);
            if protection.is_some_and(|value| value.trim().eq_ignore_ascii_case("true")) {
                problems.push(format!(
                    "--prune topics: topic {name:?} is protected from deletion; list it, or set its {PROTECTION_KEY} to false first"
                ));
            }
            changes.push(Change::new(name, "--prune topics", Action::DeleteTopic));
        }
    }
    changes
}

fn groups(desired: &DesiredState, current: &CurrentState, prune: &BTreeSet<ResourceKind>) -> Vec<Change> {
    let none = BTreeMap::new();
    let names: BTreeSet<&String> = desired.groups.keys().chain(current.groups.keys()).collect();
    let change = |name: &String| {
        let (at, new, kind) = match desired.groups.get(name) {
            Some((at, new)) => (at.as_str(), new, ResourceKind::Configs),
            None => ("--prune groups", &none, ResourceKind::Groups),
        };
        let old = current.groups.get(name).unwrap_or(&none);
        let keys = config_changes(ConfigScope::Group, old, new, |_| prune.contains(&kind));
        (!keys.is_empty()).then(|| Change::new(name, at, Action::ConfigureGroup(keys)))
    };
    names.into_iter().filter_map(change).collect()
}

/// A listed policy gets exactly the listed keys, because a bound that stayed unseen would contradict the files.
fn policies(desired: &DesiredState, current: &CurrentState, prunes: bool) -> Vec<Change> {
    let none = BTreeMap::new();
    let unlisted = current.policies.keys().filter(|_| prunes);
    let prefixes: BTreeSet<&String> = desired.policies.keys().chain(unlisted).collect();
    let change = |prefix: &String| {
        let listed = desired.policies.get(prefix);
        let (at, new) = listed.map_or(("--prune policies", &none), |(at, new)| (at.as_str(), new));
        let old = current.policies.get(prefix).unwrap_or(&none);
        let keys = config_changes(ConfigScope::TopicPolicy, old, new, |_| true);
        let action = match (old.is_empty(), new.is_empty()) {
            (true, _) => "create",
            (false, true) => "delete",
            (false, false) => "change",
        };
        (!keys.is_empty()).then(|| Change::new(prefix, at, Action::ConfigurePolicy(keys, action)))
    };
    prefixes.into_iter().filter_map(change).collect()
}

fn quotas(desired: &DesiredState, current: &CurrentState, prunes: bool) -> Vec<Change> {
    let none = BTreeMap::new();
    let owners: BTreeSet<&QuotaOwner> = desired.quotas.keys().chain(current.quotas.keys()).collect();
    let change = |owner: &QuotaOwner| {
        let (at, new) = desired
            .quotas
            .get(owner)
            .map_or(("--prune quotas", &none), |(at, new)| (at.as_str(), new));
        let keys = key_changes(current.quotas.get(owner).unwrap_or(&none), new, |_| prunes);
        (!keys.is_empty())
            .then(|| Change::new(&owner.to_string(), at, Action::AlterQuotas(owner.clone(), keys)))
    };
    owners.into_iter().filter_map(change).collect()
}

fn users(
    desired: &DesiredState,
    current: &CurrentState,
    prunes: bool,
    problems: &mut Vec<String>,
) -> Vec<Change> {
    let mut changes = Vec::new();
    for (name, user) in &desired.users {
        // Every mechanism gets the new password, or the old one would keep working.
        let mut logins = current.users.get(name).cloned().unwrap_or_default();
        let (is_new, has_mechanism) = (
            logins.is_empty(),
            logins.iter().any(|login| login.0 == user.mechanism),
        );
        if !has_mechanism {
            logins.push((user.mechanism, *security::scram::ITERATIONS.start()));
        }
        let stored = current.stored_logins.get(name).cloned().unwrap_or_default();
        match user.password.clone() {
            Some(password) => changes.push(Change::new(name, &user.at, Action::SetPassword { password, logins, stored, is_new })),
            None if has_mechanism => {}
            None if desired.ignores_passwords && !desired.users_without_password.contains(name) => changes.push(Change::new(name, &user.at, Action::CreateLogin(user.mechanism))),
            None => problems.push(format!(
                "{}: user {name:?} has no {} password yet; set passwordFile or passwordEnv, or add a KafkaUser's Secret to the files",
                user.at,
                user.mechanism.name()
            )),
        }
    }
    for name in current
        .users
        .keys()
        .filter(|&name| !desired.users.contains_key(name))
    {
        match (desired.dropped_users.contains(name), Some(name) == current.caller.as_ref()) {
            (true, true) => problems.push(format!(
                "{PREVIOUS}: this command logs in as user {name:?}; list it, or remove it with `ottla users remove`"
            )),
            (true, false) => changes.push(Change::new(name, PREVIOUS, Action::DeleteUser)),
            (false, false) if prunes => changes.push(Change::new(name, "--prune users", Action::DeleteUser)),
            (false, _) => {}
        }
    }
    changes
}

/// Whether nodes or administrators need such an ACL. The command knows neither the nodes' principals, nor its own
/// when it logs in with a certificate or a token.
fn may_lock_out(acl: &AclBinding) -> bool {
    acl.resource_type == ResourceType::Cluster
        && acl.permission == Permission::Allow
        && matches!(
            acl.operation,
            Operation::All | Operation::Alter | Operation::ClusterAction
        )
}

/// A DENY comes before the ALLOWs that it limits, and goes after them, so that a failure halfway widens no access.
fn acls(
    desired: &DesiredState,
    current: &CurrentState,
    prunes: bool,
    problems: &mut Vec<String>,
) -> Vec<Change> {
    let mut added: Vec<AclBinding> = desired
        .acls
        .keys()
        .filter(|acl| !current.acls.contains(acl))
        .cloned()
        .collect();
    added.sort_by_key(|acl| acl.permission == Permission::Allow);
    let add = |acls: &[AclBinding]| Change::new("", &desired.acls[&acls[0]], Action::AddAcls(acls.to_vec()));
    let mut changes: Vec<Change> = added.chunks(ACLS_PER_REQUEST).map(add).collect();
    let caller = current.caller.as_deref().map(Principal::user);
    let mut removed = Vec::new();
    for acl in current.acls.iter().filter(|acl| !desired.acls.contains_key(acl)) {
        let is_own = acl.resource_type == ResourceType::Cluster && Some(&acl.principal) == caller.as_ref();
        // The cluster itself protects its last administrator, so the files may take back a right that they have granted.
        let (at, is_risky) = if desired.dropped_acls.contains(acl) {
            (
                PREVIOUS,
                may_lock_out(acl) && (is_own || acl.operation == Operation::ClusterAction),
            )
        } else if prunes && !is_own {
            ("--prune acls", may_lock_out(acl))
        } else {
            continue;
        };
        problems.extend(is_risky.then(|| {
            format!("{at}: the nodes or this command may depend on {acl}; list it, or delete it with `ottla acls remove`")
        }));
        removed.push((at, acl));
    }
    removed.sort_by_key(|(_, acl)| {
        (
            acl.permission == Permission::Deny,
            acl.resource_type == ResourceType::Cluster,
        )
    });
    changes.extend(
        removed
            .into_iter()
            .map(|(at, acl)| Change::new("", at, Action::DeleteAcl(acl.clone()))),
    );
    changes
}
