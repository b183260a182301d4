//! `ottla quotas`: per-broker quotas for users, clients and IP addresses.

use std::{collections::HashMap, process::ExitCode};

use anyhow::{Context, ensure};
use human_units::setting;
use protocol::grpc::v1::review_change_request::Change;
use protocol::grpc::v1::{AlterQuotasRequest, ListQuotasRequest, QuotaEntity};
use security::quota::QuotaKey;
use serde_json::Value;

use super::{
    AuthenticatedAdminClient, ConnectionArgs, OutputFormat, check, output::OutputTable, pairs, response_of,
    review,
};
use crate::printable::eprint_line;

/// Arguments of `ottla quotas`.
#[derive(Debug, clap::Args)]
pub struct QuotasArgs {
    #[command(subcommand)]
    action: QuotasCommand,
    #[command(flatten)]
    target: ConnectionArgs,
}

#[derive(Debug, clap::Subcommand)]
enum QuotasCommand {
    /// List quotas.
    #[command(after_help = "Example:\n  ottla quotas list --user alice")]
    List {
        #[command(flatten)]
        entity: QuotaEntityArgs,
    },
    /// Set an entity's quotas. Each broker enforces them separately.
    #[command(after_help = "Example:\n  ottla quotas set --user alice producer_byte_rate=1MiB")]
    Set {
        #[command(flatten)]
        entity: QuotaEntityArgs,
        /// The quotas: producer_byte_rate and consumer_byte_rate (bytes per second), request_percentage,
        /// controller_mutation_rate, or connection_creation_rate for an IP address.
        #[arg(value_name = "QUOTA=VALUE", required = true)]
        quotas: Vec<String>,
    },
    /// Remove an entity's quotas. Any less specific quota then applies.
    #[command(after_help = "Example:\n  ottla quotas remove --user alice producer_byte_rate")]
    Remove {
        #[command(flatten)]
        entity: QuotaEntityArgs,
        /// The quotas to remove. Default: all of the entity's quotas.
        #[arg(value_name = "QUOTA")]
        quotas: Vec<String>,
    },
}

/// The entity that a quota applies to: a user, a client id, both together, or an IP address.
#[derive(Debug, clap::Args)]
struct QuotaEntityArgs {
    /// A user name without the principal type, such as alice.
    #[arg(long)]
    user: Option<String>,
    /// The default for users without a more specific quota.
    #[arg(long, conflicts_with = "user")]
    user_defaults: bool,
    /// A client, by its client.id.
    #[arg(long)]
    client: Option<String>,
    /// The default for clients without a more specific quota.
    #[arg(long, conflicts_with = "client")]
    client_defaults: bool,
    /// An IP address.
    #[arg(long, conflicts_with_all = ["user", "user_defaults", "client", "client_defaults"])]
    ip: Option<String>,
    /// The default for IP addresses without a more specific quota.
    #[arg(long, conflicts_with_all = ["ip", "user", "user_defaults", "client", "client_defaults"])]
    ip_defaults: bool,
}

impl QuotaEntityArgs {
    fn wire(self) -> anyhow::Result<QuotaEntity> {
        for name in [&self.user, &self.client, &self.ip].into_iter().flatten() {
            ensure!(
                !name.is_empty(),
                "a user, client or IP name is empty: for a default quota, use --user-defaults, --client-defaults \
                 or --ip-defaults"
            );
        }
        let part = |name: Option<String>, is_default: bool| name.or_else(|| is_default.then(String::new));
        Ok(QuotaEntity {
            user: part(self.user, self.user_defaults),
            client_id: part(self.client, self.client_defaults),
            ip: part(self.ip, self.ip_defaults),
        })
    }

    /// The quota entity that the flags select. Fails if none is given, because a change requires one.
    fn named(self) -> anyhow::Result<QuotaEntity> {
        let entity = self.wire()?;
        ensure!(
            entity != QuotaEntity::default(),
            "no entity given: specify --user, --client or --ip"
        );
        Ok(entity)
    }
}

impl QuotasArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        match self.action {
            QuotasCommand::List { entity } => list(&self.target, entity.wire()?),
            QuotasCommand::Set { entity, quotas } => {
                let set = pairs(&quotas)?
                    .into_iter()
                    .map(|(key, value)| quota_value(&key, &value).map(|number| (key, number)));
                let request = AlterQuotasRequest {
                    entity: Some(entity.named()?),
                    set: set.collect::<anyhow::Result<HashMap<_, _>>>()?,
                    ..AlterQuotasRequest::default()
                };
                alter(&self.target, request, "set")
            }
            QuotasCommand::Remove { entity, quotas } => {
                let all = || QuotaKey::ALL.map(|key| key.as_str().to_owned()).to_vec();
                let request = AlterQuotasRequest {
                    entity: Some(entity.named()?),
                    remove: if quotas.is_empty() { all() } else { quotas },
                    ..AlterQuotasRequest::default()
                };
                alter(&self.target, request, "removed")
            }
        }
    }
}

/// Parses the value of a quota. A byte rate may have a unit, as in `10MiB`.
pub(super) fn quota_value(key: &str, text: &str) -> anyhow::Result<f64> {
    let number = setting::to_kafka(key, text)?.trim().replace('_', "").parse().ok();
    number.with_context(|| format!("{key}={text}: {text:?} is not a number"))
}

/// Changes an entity's quotas, and says which of those to remove it did not have.
pub(crate) async fn alter_quotas(
    client: &mut AuthenticatedAdminClient,
    request: AlterQuotasRequest,
) -> anyhow::Result<()> {
    if let Some(entity) = request.entity.clone().filter(|_| !request.set.is_empty()) {
        review::warn(client, Change::QuotaEntity(entity)).await;
    }
    let mut unset = Vec::new();
    let entity = request.entity.clone();
    // The right to alter does not include the right to list.
    if !request.remove.is_empty()
        && let Ok(listed) = response_of(client.list_quotas(ListQuotasRequest { entity }).await)
    {
        let own = listed
            .quotas
            .iter()
            .find(|quotas| quotas.entity == request.entity);
        unset.clone_from(&request.remove);
        unset.retain(|key| own.is_none_or(|own| !own.values.contains_key(key)));
    }
    let removes_all = request.remove.len() == QuotaKey::ALL.len();
    check(response_of(client.alter_quotas(request).await)?.error.as_ref())?;
    if !removes_all {
        for key in unset {
            eprint_line!("ottla: this entity had no quota {key} to remove; see `ottla quotas list`");
        }
    } else if unset.len() == QuotaKey::ALL.len() {
        eprint_line!("ottla: this entity had no quota to remove; see `ottla quotas list`");
    }
    Ok(())
}

fn alter(target: &ConnectionArgs, request: AlterQuotasRequest, done: &str) -> anyhow::Result<ExitCode> {
    target.run(async |mut client| {
        alter_quotas(&mut client, request).await?;
        target.output.print_result(done);
        Ok(ExitCode::SUCCESS)
    })
}

fn list(target: &ConnectionArgs, entity: QuotaEntity) -> anyhow::Result<ExitCode> {
    target.run(async |mut client| {
        let request = ListQuotasRequest { entity: Some(entity) };
        let reply = response_of(client.list_quotas(request).await)?;
        let mut rows = OutputTable::new(["user", "client", "ip", "quota", "value"]);
        for quotas in reply.quotas {
            let entity = quotas.entity.unwrap_or_default();
            let mut values: Vec<_> = quotas.values.into_iter().collect();
            values.sort_by(|one, other| one.0.cmp(&other.0));
            for (key, value) in values {
                let value = match target.output {
                    OutputFormat::Table => setting::annotated(&key, &number(value).to_string()).into(),
                    OutputFormat::Json => number(value),
                };
                rows.push([
                    part(entity.user.as_deref()),
                    part(entity.client_id.as_deref()),
                    part(entity.ip.as_deref()),
                    key.into(),
                    value,
                ]);
            }
        }
        rows.print(target.output);
        Ok(ExitCode::SUCCESS)
    })
}

/// Formats whole numbers, such as byte rates, without a fraction.
fn number(value: f64) -> Value {
    // Below this limit, an `f64` represents every integer exactly.
    if value.fract() == 0.0 && value < 9e15 {
        (value as i64).into()
    } else {
        value.into()
    }
}

/// Names a quota's entity as Kafka's tools do.
pub(crate) fn entity_name(entity: &QuotaEntity) -> String {
    let components = [
        ("user-principal", &entity.user),
        ("client-id", &entity.client_id),
        ("ip", &entity.ip),
    ];
    let names = components
        .into_iter()
        .filter_map(|(kind, name)| match name.as_deref()? {
            "" => Some(format!("the default {kind}")),
            name => Some(format!("{kind} '{name}'")),
        });
    names.collect::<Vec<_>>().join(", ")
}

/// Formats one component (user, client id or IP address) of a quota entity as Kafka's tools do.
fn part(name: Option<&str>) -> Value {
    match name {
        None => Value::Null,
        Some("") => "<default>".into(),
        Some(name) => name.into(),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    enum Arguments {
        Quotas(QuotasArgs),
    }

    #[test]
    fn entities_are_users_clients_or_addresses() {
        let parses = |words: &str| Arguments::try_parse_from(words.split(' ')).is_ok();
        assert!(parses(
            "ottla quotas set --user alice --client-defaults producer_byte_rate=1"
        ));
        assert!(parses("ottla quotas remove --ip 10.0.0.1"));
        assert!(!parses(
            "ottla quotas set --user alice --ip 10.0.0.1 producer_byte_rate=1"
        ));
        assert!(!parses(
            "ottla quotas set --user alice --user-defaults producer_byte_rate=1"
        ));
        assert!(!parses("ottla quotas set --user alice"));
    }

    #[test]
    fn the_default_entity_needs_its_flag_and_not_an_empty_name() {
        let entity = |user: Option<&str>, user_defaults| QuotaEntityArgs {
            user: user.map(str::to_owned),
            user_defaults,
            client: None,
            client_defaults: false,
            ip: None,
            ip_defaults: false,
        };
        let defaults = entity(None, true).named().expect("everybody else");
        assert_eq!(defaults.user.as_deref(), Some(""));
        entity(Some(""), false)
            .named()
            .expect_err("a mistake in a script");
        entity(None, false).named().expect_err("nobody");
    }
}
