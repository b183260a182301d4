//! `kafka-configs`: describes and alters configurations, quotas and SCRAM credentials.

use std::{path::PathBuf, process::ExitCode};

use anyhow::{Context, bail, ensure};
use properties::client_file::read_client_properties;
use protocol::grpc::v1::{
    AdminAlterConfigsRequest, AdminConfigScope, AlterQuotasRequest, DescribeConfigsRequest,
    ListGroupsRequest, ListQuotasRequest, ListTopicsRequest, ListUsersRequest, RemoveUserRequest,
    SetPasswordRequest,
};
use security::Secret;
use security::scram::{ITERATIONS, ScramMechanism};

use super::config_list::parse_config_list;
use super::connection::{ToolAdminSession, ToolConnectionArgs};
use super::entities::{EntityFlags, SelectedConfigEntities, SelectedQuotaEntities};
use crate::admin::{
    AuthenticatedAdminClient, alter_configs, alter_quotas, check, entity_name, password_request, response_of,
    stored_logins,
};
use crate::{passwords, printable::print_line};

/// Describe and alter configurations, quotas and SCRAM credentials.
#[derive(Debug, clap::Parser)]
#[command(name = "kafka-configs", group = clap::ArgGroup::new("action").required(true))]
pub(super) struct KafkaConfigsArgs {
    /// Show the dynamic configuration.
    #[arg(long, group = "action")]
    describe: bool,
    /// Change the configuration.
    #[arg(long, group = "action")]
    alter: bool,
    /// Also show static and default values.
    #[arg(long, conflicts_with = "alter")]
    all: bool,
    /// The keys to set, as `key=value,key=[value,value]`.
    #[arg(long, value_name = "LIST", conflicts_with = "describe")]
    add_config: Vec<String>,
    /// A properties file with the keys to set.
    #[arg(long, value_name = "FILE", conflicts_with = "describe")]
    add_config_file: Option<PathBuf>,
    /// The keys to delete, as key,key.
    #[arg(long, value_name = "LIST", value_delimiter = ',', conflicts_with = "describe")]
    delete_config: Vec<String>,
    #[command(flatten)]
    entity: EntityFlags,
    #[command(flatten)]
    connection: ToolConnectionArgs,
}

/// The keys that `--alter` sets and deletes.
struct ConfigKeyChanges {
    set: Vec<(String, String)>,
    delete: Vec<String>,
}

impl KafkaConfigsArgs {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let selection = self.entity.selection()?;
        let mut set = Vec::new();
        if let Some(file) = &self.add_config_file {
            set.extend(read_client_properties(file)?);
        }
        for list in &self.add_config {
            set.extend(parse_config_list(list).context("--add-config")?);
        }
        let delete: Vec<_> = self
            .delete_config
            .iter()
            .map(|key| key.trim().to_owned())
            .collect();
        ensure!(
            self.describe || !set.is_empty() || !delete.is_empty(),
            "--alter needs --add-config, --add-config-file or --delete-config"
        );
        let changes = ConfigKeyChanges { set, delete };
        self.connection.run(async |mut session| match selection {
            SelectedConfigEntities::Resource(scope, name) if self.alter => {
                let name = name.context("--alter needs --entity-name or --entity-default")?;
                alter_resource(&mut session.admin, scope, name, changes).await
            }
            SelectedConfigEntities::Resource(scope, name) => {
                describe_resources(&mut session, scope, name, self.all).await
            }
            SelectedConfigEntities::Quotas(selection) if self.alter => {
                alter_entity(&mut session.admin, selection, changes).await
            }
            SelectedConfigEntities::Quotas(selection) => {
                describe_entities(&mut session.admin, selection).await
            }
        })?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Returns Kafka's name for a configuration resource type, and the name of the config source of the values that are set
/// on such a resource.
fn scope_names(scope: AdminConfigScope) -> (&'static str, &'static str) {
    match scope {
        AdminConfigScope::Topic => ("topic", "DYNAMIC_TOPIC_CONFIG"),
        AdminConfigScope::Group => ("group", "GROUP_CONFIG"),
        AdminConfigScope::Broker => ("broker", "DYNAMIC_BROKER_CONFIG"),
        AdminConfigScope::Cluster | AdminConfigScope::TopicPolicy | AdminConfigScope::Unspecified => {
            ("brokers", "DYNAMIC_DEFAULT_BROKER_CONFIG")
        }
    }
}

async fn alter_resource(
    admin: &mut AuthenticatedAdminClient,
    scope: AdminConfigScope,
    name: String,
    changes: ConfigKeyChanges,
) -> anyhow::Result<()> {
    let request = AdminAlterConfigsRequest {
        scope: scope.into(),
        name: name.clone(),
        set: changes.set.into_iter().collect(),
        delete: changes.delete,
        ..AdminAlterConfigsRequest::default()
    };
    // Kafka's tool asks no questions.
    alter_configs(admin, request, true).await?;
    if scope == AdminConfigScope::Cluster {
        print_line!("Completed updating default config for brokers in the cluster.");
    } else {
        print_line!("Completed updating config for {} {name}.", scope_names(scope).0);
    }
    Ok(())
}

async fn describe_resources(
    session: &mut ToolAdminSession,
    scope: AdminConfigScope,
    name: Option<String>,
    all: bool,
) -> anyhow::Result<()> {
    let admin = &mut session.admin;
    let mut unavailable = Vec::new();
    let mut names: Vec<String> = match (name, scope) {
        (Some(name), _) => vec![name],
        (None, AdminConfigScope::Topic) => {
            let request = ListTopicsRequest {
                include_internal: true,
                include_figures: false,
            };
            response_of(admin.list_topics(request).await)?
                .topics
                .into_iter()
                .map(|topic| topic.name)
                .collect()
        }
        (None, AdminConfigScope::Group) => {
            let listed = response_of(admin.list_groups(ListGroupsRequest::default()).await)?;
            unavailable = listed.unavailable;
            listed.groups.into_iter().map(|group| group.group_id).collect()
        }
        (None, _) => session
            .listener
            .brokers
            .iter()
            .map(|broker| broker.broker_id.to_string())
            .collect(),
    };
    names.sort_unstable();
    let (kind, own_source) = scope_names(scope);
    for name in names {
        let request = DescribeConfigsRequest {
            scope: scope.into(),
            name: name.clone(),
        };
        let response = response_of(admin.describe_configs(request).await)?;
        check(response.error.as_ref())?;
        if scope == AdminConfigScope::Cluster {
            print_line!("Default configs for brokers in the cluster are:");
        } else {
            print_line!(
                "{} configs for {kind} {name} are:",
                if all { "All" } else { "Dynamic" }
            );
        }
        for config in response
            .configs
            .iter()
            .filter(|config| all || config.source == own_source)
        {
            let entry = format!("{}={}", config.name, config.value);
            print_line!("  {entry} sensitive=false synonyms={{{}:{entry}}}", config.source);
        }
    }
    ensure!(
        unavailable.is_empty(),
        "the list is not complete: {}",
        unavailable.join("; ")
    );
    Ok(())
}

async fn alter_entity(
    admin: &mut AuthenticatedAdminClient,
    selection: SelectedQuotaEntities,
    changes: ConfigKeyChanges,
) -> anyhow::Result<()> {
    let entity = &selection.named;
    ensure!(
        selection.has_types_of(entity),
        "--alter needs --entity-name or --entity-default for each --entity-type"
    );
    let is_scram = |key: &String| key.to_ascii_uppercase().starts_with("SCRAM-");
    let keys = || changes.set.iter().map(|(key, _)| key).chain(&changes.delete);
    if keys().any(is_scram) {
        ensure!(
            keys().all(is_scram),
            "SCRAM credentials and quotas cannot be altered in one call"
        );
        let user = entity
            .user
            .as_deref()
            .filter(|user| !user.is_empty() && selection.is_only_users());
        alter_credentials(
            admin,
            user.context("SCRAM credentials need a user name and no other entity")?,
            changes,
        )
        .await?;
    } else {
        let set = changes.set.into_iter().map(|(key, value)| {
            let number = value
                .parse()
                .with_context(|| format!("the value of {key} is not a number"))?;
            Ok((key, number))
        });
        let request = AlterQuotasRequest {
            entity: Some(entity.clone()),
            set: set.collect::<anyhow::Result<_>>()?,
            remove: changes.delete,
            validate_only: false,
        };
        alter_quotas(admin, request).await?;
    }
    let components = [
        ("user", &entity.user),
        ("client", &entity.client_id),
        ("ip", &entity.ip),
    ];
    match components
        .into_iter()
        .find_map(|(kind, name)| Some((kind, name.as_deref()?)))
    {
        Some((kind, "")) => print_line!("Completed updating default config for {kind}s in the cluster."),
        Some((kind, name)) => print_line!("Completed updating config for {kind} {name}."),
        None => {}
    }
    Ok(())
}

async fn alter_credentials(
    admin: &mut AuthenticatedAdminClient,
    user: &str,
    changes: ConfigKeyChanges,
) -> anyhow::Result<()> {
    let mut request = SetPasswordRequest {
        user: user.to_owned(),
        keep_other_mechanisms: true,
        ..SetPasswordRequest::default()
    };
    let stored = stored_logins(admin, user).await?;
    for (mechanism, value) in &changes.set {
        let (login, password) = parse_credential(mechanism, value)?;
        let one = password_request(user.to_owned(), &password, &[login], &stored)?;
        request.keys.extend(one.keys);
        request.keys_with_stored_salts.extend(one.keys_with_stored_salts);
    }
    // Setting comes first, so that a user who changes mechanisms is never removed in between.
    if !request.keys.is_empty() {
        check(response_of(admin.set_password(request).await)?.error.as_ref())?;
    }
    if !changes.delete.is_empty() {
        let request = RemoveUserRequest {
            user: user.to_owned(),
            mechanisms: changes.delete,
            is_repeated: false,
        };
        check(response_of(admin.remove_user(request).await)?.error.as_ref())?;
    }
    Ok(())
}

/// Parses `iterations=N,password=P`. The password comes last and may contain commas.
fn parse_credential(mechanism: &str, value: &str) -> anyhow::Result<((ScramMechanism, u32), Secret)> {
    let mechanism = passwords::mechanism(mechanism).map_err(anyhow::Error::msg)?;
    let (iterations, rest) = match value
        .strip_prefix("iterations=")
        .and_then(|rest| rest.split_once(','))
    {
        Some((count, rest)) => (count.parse().context("iterations is not a number")?, rest),
        None => (*ITERATIONS.start(), value),
    };
    let Some(password) = rest
        .strip_prefix("password=")
        .filter(|password| !password.is_empty())
    else {
        bail!(
            "{} needs [password=…] or [iterations=…,password=…]",
            mechanism.name()
        );
    };
    passwords::checked(iterations)?;
    Ok(((mechanism, iterations), Secret::new(password)))
}

async fn describe_entities(
    admin: &mut AuthenticatedAdminClient,
    selection: SelectedQuotaEntities,
) -> anyhow::Result<()> {
    let request = ListQuotasRequest {
        entity: Some(selection.named.clone()),
    };
    for quotas in response_of(admin.list_quotas(request).await)?.quotas {
        let entity = quotas.entity.unwrap_or_default();
        if selection.has_types_of(&entity) {
            let mut values: Vec<_> = quotas
                .values
                .iter()
                .map(|(key, value)| format!("{key}={value:?}"))
                .collect();
            values.sort_unstable();
            print_line!(
                "Quota configs for {} are {}",
                entity_name(&entity),
                values.join(", ")
            );
        }
    }
    if selection.is_only_users() {
        for user in response_of(admin.list_users(ListUsersRequest {}).await)?.users {
            if selection
                .named
                .user
                .as_ref()
                .is_none_or(|name| *name == user.name)
            {
                let logins = user.logins.iter();
                let logins: Vec<_> = logins
                    .map(|login| format!("{}=iterations={}", login.mechanism, login.iterations))
                    .collect();
                print_line!(
                    "SCRAM credential configs for user-principal '{}' are {}",
                    user.name,
                    logins.join(", ")
                );
            }
        }
    }
    Ok(())
}
