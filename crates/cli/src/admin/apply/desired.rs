//! The validated contents of the files. Each entry keeps its position, as `file:line`, for later errors.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};
use std::path::Path;

use anyhow::{Context, bail, ensure};
use metadata::configs::{ConfigScope, policies, stored_topic_key};
use security::acl::{AclBinding, CLUSTER, Operation, PatternType, Permission, ResourceType};
use security::scram::ScramMechanism;
use security::{Principal, Secret};
use serde_saphyr::Spanned;

use super::document::{
    AclEntry, FileDocument, GroupEntry, PolicyEntry, QuotaEntry, TopicEntry, UserEntry, position,
};
use super::plan::ResourceKind;
use super::strimzi::StrimziReader;
use super::values::ConfigValue;
use crate::admin::quotas::quota_value;
use crate::passwords;

/// The name of a default quota's user, client or address, as `ottla quotas list` prints it.
pub(super) const DEFAULT_ENTITY: &str = "<default>";
/// The maximum size of all ACLs and passwords. Entries share names and Secrets, so they can be far larger than their files.
const MAX_EXPANDED_BYTES: usize = 64 << 20;

#[derive(Debug, Default)]
pub(super) struct DesiredState {
    pub(super) topics: BTreeMap<String, DesiredTopic>,
    /// Topics that are neither changed nor deleted.
    pub(super) unmanaged_topics: BTreeSet<String>,
    /// The position and the settings of each group.
    pub(super) groups: BTreeMap<String, (String, BTreeMap<String, String>)>,
    /// The position and the keys of each topic policy, by prefix.
    pub(super) policies: BTreeMap<String, (String, BTreeMap<String, String>)>,
    pub(super) users: BTreeMap<String, DesiredUser>,
    pub(super) acls: BTreeMap<AclBinding, String>,
    pub(super) quotas: BTreeMap<QuotaOwner, (String, BTreeMap<String, f64>)>,
    /// The users and ACLs that an earlier version of the files listed, and these do not.
    pub(super) dropped_users: BTreeSet<String>,
    pub(super) dropped_acls: BTreeSet<AclBinding>,
    /// The kinds for which the files have an entry or an explicitly empty list. Only they can be pruned.
    pub(super) kinds: BTreeSet<ResourceKind>,
    /// Whether passwords are neither read nor required, as in a dry run or a check for drift.
    pub(super) ignores_passwords: bool,
    /// The users whose entries name no password, so that they cannot be created.
    pub(super) users_without_password: BTreeSet<String>,
    /// Topic names, by a spelling that treats `.` and `_` alike, as the cluster does.
    spellings: BTreeMap<String, String>,
    /// The size of the ACLs and passwords so far.
    expanded_bytes: usize,
}

#[derive(Clone, Debug)]
pub(super) struct DesiredTopic {
    pub(super) at: String,
    pub(super) partitions: Option<i32>,
    pub(super) replication_factor: Option<i32>,
    pub(super) configs: BTreeMap<String, String>,
    pub(super) config_positions: BTreeMap<String, String>,
}

#[derive(Debug)]
pub(super) struct DesiredUser {
    pub(super) at: String,
    pub(super) mechanism: ScramMechanism,
    /// `None` keeps the password of an existing user.
    pub(super) password: Option<Secret>,
}

/// The user, client id and IP address of a quota. An empty name is the default.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QuotaOwner(pub(super) [Option<String>; 3]);

impl Display for QuotaOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = ["user", "client", "ip"]
            .into_iter()
            .zip(&self.0)
            .filter_map(|(label, name)| {
                let name = name.as_deref()?;
                Some(format!(
                    "{label} {}",
                    if name.is_empty() { DEFAULT_ENTITY } else { name }
                ))
            });
        f.write_str(&parts.collect::<Vec<_>>().join(", "))
    }
}

impl DesiredState {
    /// Merges the documents, and adds a message to `problems` for each invalid entry.
    pub(super) fn of(
        documents: Vec<FileDocument>,
        ignores_passwords: bool,
        problems: &mut Vec<String>,
    ) -> Self {
        let mut state = Self {
            ignores_passwords,
            ..Self::default()
        };
        let mut strimzi = StrimziReader::with_secrets_of(&documents);
        let mut report = |at: &str, result: anyhow::Result<()>| {
            problems.extend(result.err().map(|error| format!("{at}: {error:#}")));
        };
        for (file, document) in documents {
            let (start, mut document) = (position(&file, &document), document.value);
            for (at, topic) in state.entries(&file, ResourceKind::Topics, document.topics.take()) {
                report(&at, state.add_topic(&file, &at, topic));
            }
            for (at, group) in state.entries(&file, ResourceKind::Groups, document.groups.take()) {
                report(&at, state.add_group(&at, group));
            }
            for (at, user) in state.entries(&file, ResourceKind::Users, document.users.take()) {
                report(&at, state.add_user_entry(&file, &at, user));
            }
            for (at, acl) in state.entries(&file, ResourceKind::Acls, document.acls.take()) {
                report(&at, state.add_acls(&at, acl));
            }
            for (at, quota) in state.entries(&file, ResourceKind::Quotas, document.quotas.take()) {
                report(&at, state.add_quotas(&at, quota));
            }
            for (at, policy) in state.entries(&file, ResourceKind::Policies, document.policies.take()) {
                report(&at, state.add_policy(&at, policy));
            }
            report(&start, strimzi.add(&mut state, &file, &start, document));
        }
        state
    }

    /// Notes the users and ACLs that only the `previous` version of the files lists.
    pub(super) fn note_dropped(&mut self, previous: Self) {
        let (users, acls) = (previous.users.into_keys(), previous.acls.into_keys());
        self.dropped_users = users.filter(|user| !self.users.contains_key(user)).collect();
        self.dropped_acls = acls.filter(|acl| !self.acls.contains_key(acl)).collect();
    }

    fn count_expanded(&mut self, bytes: usize) -> anyhow::Result<()> {
        self.expanded_bytes += bytes;
        ensure!(
            self.expanded_bytes <= MAX_EXPANDED_BYTES,
            "the ACLs and passwords of the files take more than {} MiB; apply fewer at a time",
            MAX_EXPANDED_BYTES >> 20
        );
        Ok(())
    }

    fn entries<T>(
        &mut self,
        file: &Path,
        kind: ResourceKind,
        list: Option<Vec<Spanned<T>>>,
    ) -> Vec<(String, T)> {
        self.kinds.extend(list.is_some().then_some(kind));
        list.into_iter()
            .flatten()
            .map(|entry| (position(file, &entry), entry.value))
            .collect()
    }

    pub(super) fn add_topic(&mut self, file: &Path, at: &str, entry: TopicEntry) -> anyhow::Result<()> {
        let TopicEntry {
            name,
            partitions,
            replication_factor,
            config,
        } = entry;
        for (what, count) in [("partitions", partitions), ("replicas", replication_factor)] {
            if let Some(count @ ..1) = count {
                bail!("topic {name:?} cannot have {count} {what}; omit the number for the cluster's default");
            }
        }
        let spelling = name.replace('.', "_");
        if let Some(first) = self.spellings.get(&spelling) {
            bail!(
                "topic {name:?} is already declared as {first:?} at {}; remove one entry",
                self.topics[first].at
            );
        }
        let config = with_stored_keys(config.unwrap_or_default());
        let config_positions = config
            .iter()
            .map(|(key, value)| (key.clone(), position(file, value)))
            .collect();
        let configs = stored_values(ConfigScope::Topic, &format!("topic {name:?}"), config)?;
        self.spellings.insert(spelling, name.clone());
        self.topics.insert(
            name,
            DesiredTopic {
                at: at.to_owned(),
                partitions,
                replication_factor,
                configs,
                config_positions,
            },
        );
        self.kinds.insert(ResourceKind::Topics);
        Ok(())
    }

    fn add_group(&mut self, at: &str, GroupEntry { name, config }: GroupEntry) -> anyhow::Result<()> {
        ensure!(!name.is_empty(), "the group's name is empty");
        let owner = format!("group {name:?}");
        let configs = stored_values(ConfigScope::Group, &owner, config.unwrap_or_default())?;
        match self.groups.insert(name, (at.to_owned(), configs)) {
            Some((first, _)) => bail!("{owner} is already declared at {first}; merge the entries"),
            None => Ok(()),
        }
    }

    fn add_policy(&mut self, at: &str, PolicyEntry { prefix, config }: PolicyEntry) -> anyhow::Result<()> {
        let prefix = prefix.context("the policy needs a prefix; write \"\" for all topics")?;
        policies::check_prefix(&prefix).map_err(anyhow::Error::msg)?;
        let owner = format!("policy {prefix:?}");
        let configs = stored_values(ConfigScope::TopicPolicy, &owner, config.unwrap_or_default())?;
        ensure!(
            !configs.is_empty(),
            "{owner} has no config; give it a key, or remove the entry and pass --prune policies"
        );
        match self.policies.insert(prefix, (at.to_owned(), configs)) {
            Some((first, _)) => bail!("{owner} is already declared at {first}; merge the entries"),
            None => Ok(()),
        }
    }

    fn add_user_entry(&mut self, file: &Path, at: &str, entry: UserEntry) -> anyhow::Result<()> {
        let mechanism = entry
            .mechanism
            .as_deref()
            .map_or(Ok(ScramMechanism::Sha512), passwords::mechanism)?;
        if entry.password_file.is_none() && entry.password_env.is_none() {
            self.users_without_password.insert(entry.name.clone());
        }
        let password = match (entry.password_file, entry.password_env) {
            (None, _) | (_, None) if self.ignores_passwords => None,
            (Some(path), None) => Some(passwords::read(Some(&file.with_file_name(path)), &entry.name)?),
            (None, Some(variable)) => {
                let value = std::env::var(&variable).ok();
                Some(Secret::new(value.with_context(|| {
                    format!("the environment variable {variable:?} is not set")
                })?))
            }
            (None, None) => None,
            (Some(_), Some(_)) => bail!(
                "user {:?} has both passwordFile and passwordEnv; remove one",
                entry.name
            ),
        };
        self.add_user(at, &entry.name, mechanism, password)
    }

    pub(super) fn add_user(
        &mut self,
        at: &str,
        name: &str,
        mechanism: ScramMechanism,
        password: Option<Secret>,
    ) -> anyhow::Result<()> {
        ensure!(!name.is_empty(), "the user's name is empty");
        ensure!(
            password
                .as_ref()
                .is_none_or(|password| !password.expose().is_empty()),
            "the password of user {name:?} is empty"
        );
        self.count_expanded(password.as_ref().map_or(0, |password| password.expose().len()))?;
        self.kinds.insert(ResourceKind::Users);
        match self.users.insert(
            name.to_owned(),
            DesiredUser {
                at: at.to_owned(),
                mechanism,
                password,
            },
        ) {
            Some(first) => bail!(
                "user {name:?} is already declared at {}; remove one entry",
                first.at
            ),
            None => Ok(()),
        }
    }

    pub(super) fn add_acls(&mut self, at: &str, entry: AclEntry) -> anyhow::Result<()> {
        ensure!(
            !entry.operations.is_empty(),
            "the ACL has no operations; list at least one, such as read"
        );
        for acl in bindings(entry)? {
            acl.check()?;
            self.count_expanded(acl.resource_name.len() + acl.principal.as_str().len() + acl.host.len())?;
            self.acls.insert(acl, at.to_owned());
        }
        self.kinds.insert(ResourceKind::Acls);
        Ok(())
    }

    pub(super) fn add_quotas(&mut self, at: &str, entry: QuotaEntry) -> anyhow::Result<()> {
        let names = [entry.user, entry.client_id, entry.ip];
        ensure!(
            names.iter().any(Option::is_some),
            "the quota needs a user, a clientId or an ip"
        );
        ensure!(
            !names.iter().flatten().any(String::is_empty),
            "a name is empty; write {DEFAULT_ENTITY} for a default quota"
        );
        let owner = QuotaOwner(names.map(|name| {
            name.map(|name| {
                if name == DEFAULT_ENTITY {
                    String::new()
                } else {
                    name
                }
            })
        }));
        let values = entry
            .config
            .into_iter()
            .map(|(key, text)| quota_value(&key, &text).map(|value| (key, value)));
        let values = values.collect::<anyhow::Result<_>>()?;
        self.kinds.insert(ResourceKind::Quotas);
        match self.quotas.insert(owner.clone(), (at.to_owned(), values)) {
            Some((first, _)) => {
                bail!("the quotas of {owner} are already declared at {first}; merge the entries")
            }
            None => Ok(()),
        }
    }
}

/// Gives a topic's keys the names under which the cluster describes them. If a setting has both of its names, Redpanda's is
/// the later one and wins, as it does in the cluster.
fn with_stored_keys<T>(config: BTreeMap<String, T>) -> BTreeMap<String, T> {
    config
        .into_iter()
        .map(|(key, value)| (stored_topic_key(&key).to_owned(), value))
        .collect()
}

fn stored_values(
    scope: ConfigScope,
    owner: &str,
    config: BTreeMap<String, Spanned<ConfigValue>>,
) -> anyhow::Result<BTreeMap<String, String>> {
    config
        .into_iter()
        .map(|(key, value)| {
            let line = value.referenced.line();
            let stored = value
                .value
                .into_stored(scope, &key)
                .with_context(|| format!("{owner}, line {line}"))?;
            Ok((key, stored))
        })
        .collect()
}

/// One ACL for each of the entry's distinct operations.
pub(super) fn bindings(entry: AclEntry) -> anyhow::Result<Vec<AclBinding>> {
    let resource_type = word(
        "resource type",
        &entry.resource_type,
        ResourceType::from_text,
        ResourceType::ALL_WORDS,
    )?;
    let pattern_type = match entry.pattern_type.as_deref() {
        None => PatternType::Literal,
        // Strimzi's spelling.
        Some("prefix") => PatternType::Prefixed,
        Some(text) => word(
            "pattern type",
            text,
            PatternType::from_text,
            PatternType::ALL_WORDS,
        )?,
    };
    let permission = word(
        "permission",
        &entry.permission,
        Permission::from_text,
        Permission::ALL_WORDS,
    )?;
    let principal = Principal::parse(&entry.principal)?;
    let name = entry
        .name
        .as_deref()
        .or_else(|| (resource_type == ResourceType::Cluster).then_some(CLUSTER));
    let name = name.context("the ACL needs the resource's name; write \"*\" for all")?;
    let operations = entry
        .operations
        .iter()
        .map(|operation| word("operation", operation, Operation::from_text, Operation::ALL_WORDS))
        .collect::<anyhow::Result<BTreeSet<_>>>()?;
    let binding = |operation| AclBinding {
        resource_type,
        pattern_type,
        resource_name: name.to_owned(),
        principal: principal.clone(),
        host: entry.host.clone(),
        operation,
        permission,
    };
    Ok(operations.into_iter().map(binding).collect())
}

fn word<T: Display>(what: &str, text: &str, parse: fn(&str) -> Option<T>, all: &[T]) -> anyhow::Result<T> {
    parse(text).with_context(|| {
        let all: Vec<String> = all.iter().map(|word| word.to_string().to_lowercase()).collect();
        format!("unknown {what} {text:?}; expected one of {}", all.join(", "))
    })
}
