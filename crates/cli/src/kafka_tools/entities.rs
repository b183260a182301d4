//! The flags of `kafka-configs` that select a topic, broker, group, user, client or IP address.

use std::ffi::OsString;

use anyhow::{bail, ensure};
use protocol::grpc::v1::{AdminConfigScope, QuotaEntity};

/// Kafka's name for the default entity of a type.
const DEFAULT: &str = "<default>";

/// Replaces `--entity-default` with an `--entity-name` for the default entity, because names and types are paired by
/// their order.
pub(super) fn name_defaults(arguments: Vec<OsString>) -> Vec<OsString> {
    let named = |argument: OsString| {
        if argument == "--entity-default" {
            format!("--entity-name={DEFAULT}").into()
        } else {
            argument
        }
    };
    arguments.into_iter().map(named).collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum EntityType {
    Topics,
    Brokers,
    Groups,
    Users,
    Clients,
    Ips,
}

#[derive(Debug, clap::Args)]
pub(super) struct EntityFlags {
    /// The type of the entity. Only users and clients can be combined.
    #[arg(long, value_enum, value_name = "TYPE")]
    entity_type: Vec<EntityType>,
    /// The name of the entity. Use --entity-default instead for the default of all brokers, users, clients or ips.
    #[arg(long, value_name = "NAME")]
    entity_name: Vec<String>,
    /// A topic.
    #[arg(long)]
    topic: Option<String>,
    /// A broker id.
    #[arg(long)]
    broker: Option<String>,
    /// A consumer group.
    #[arg(long)]
    group: Option<String>,
    /// A user.
    #[arg(long)]
    user: Option<String>,
    /// A client id.
    #[arg(long)]
    client: Option<String>,
    /// An IP address.
    #[arg(long)]
    ip: Option<String>,
    /// The default for all brokers.
    #[arg(long)]
    broker_defaults: bool,
    /// The default for all users.
    #[arg(long)]
    user_defaults: bool,
    /// The default for all clients.
    #[arg(long)]
    client_defaults: bool,
    /// The default for all IP addresses.
    #[arg(long)]
    ip_defaults: bool,
}

/// The entities that the command's flags select.
#[derive(Debug, PartialEq)]
pub(super) enum SelectedConfigEntities {
    /// A topic, broker or group whose configuration keys are selected. Without a name, all resources of that type are
    /// selected.
    Resource(AdminConfigScope, Option<String>),
    /// Entities with quotas. A user may also have SCRAM credentials.
    Quotas(SelectedQuotaEntities),
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct SelectedQuotaEntities {
    /// The quota entity components (user, client id or IP address) that were given a name. An empty name selects the
    /// default entity.
    pub(super) named: QuotaEntity,
    /// Which of user, client id and IP address are selected, with or without a name.
    pub(super) types: [bool; 3],
}

impl SelectedQuotaEntities {
    /// Whether the quota `entity` has exactly the selected components (user, client id or IP address), whatever their
    /// names.
    pub(super) fn has_types_of(&self, entity: &QuotaEntity) -> bool {
        [&entity.user, &entity.client_id, &entity.ip].map(Option::is_some) == self.types
    }

    pub(super) fn is_only_users(&self) -> bool {
        self.types == [true, false, false]
    }
}

impl EntityFlags {
    pub(super) fn selection(self) -> anyhow::Result<SelectedConfigEntities> {
        use EntityType::{Brokers, Clients, Groups, Ips, Topics, Users};

        ensure!(
            self.entity_name.len() <= self.entity_type.len(),
            "each --entity-name needs an --entity-type"
        );
        let mut names = self.entity_name.into_iter();
        let mut parts: Vec<_> = self
            .entity_type
            .into_iter()
            .map(|kind| (kind, names.next()))
            .collect();
        for (kind, name, is_default) in [
            (Topics, self.topic, false),
            (Brokers, self.broker, self.broker_defaults),
            (Groups, self.group, false),
            (Users, self.user, self.user_defaults),
            (Clients, self.client, self.client_defaults),
            (Ips, self.ip, self.ip_defaults),
        ] {
            let names = name.into_iter().chain(is_default.then(|| DEFAULT.to_owned()));
            parts.extend(names.map(|name| (kind, Some(name))));
        }
        ensure!(
            parts.iter().all(|(_, name)| name.as_deref() != Some("")),
            "an entity name is empty; use --entity-default for the default entity"
        );
        let resource =
            |scope, name: &Option<String>| Ok(SelectedConfigEntities::Resource(scope, name.clone()));
        match parts.as_slice() {
            [] => bail!("no entity is selected; pass --entity-type and --entity-name"),
            [(Brokers, Some(name))] if name == DEFAULT => {
                resource(AdminConfigScope::Cluster, &Some(String::new()))
            }
            [(Topics | Groups, Some(name))] if name == DEFAULT => {
                bail!("topics and groups have no default entity")
            }
            [(Topics, name)] => resource(AdminConfigScope::Topic, name),
            [(Brokers, name)] => resource(AdminConfigScope::Broker, name),
            [(Groups, name)] => resource(AdminConfigScope::Group, name),
            [_] | [(Users, _), (Clients, _)] | [(Clients, _), (Users, _)] => {
                let mut selection = SelectedQuotaEntities::default();
                for (kind, name) in parts {
                    let (index, component) = match kind {
                        Users => (0, &mut selection.named.user),
                        Clients => (1, &mut selection.named.client_id),
                        _ => (2, &mut selection.named.ip),
                    };
                    *component = name.map(|name| if name == DEFAULT { String::new() } else { name });
                    selection.types[index] = true;
                }
                Ok(SelectedConfigEntities::Quotas(selection))
            }
            _ => bail!("only the entity types users and clients can be combined"),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Arguments {
        #[command(flatten)]
        flags: EntityFlags,
    }

    fn select(line: &str) -> anyhow::Result<SelectedConfigEntities> {
        let words = format!("tool {line}").split(' ').map(OsString::from).collect();
        Arguments::try_parse_from(name_defaults(words))?.flags.selection()
    }

    #[test]
    fn names_and_defaults_are_paired_with_types_in_order() {
        let expected = select("--user-defaults --client app").unwrap();
        let line = "--entity-type users --entity-type clients --entity-default --entity-name app";
        assert_eq!(select(line).unwrap(), expected);
        let SelectedConfigEntities::Quotas(quotas) = expected else {
            panic!("{expected:?}")
        };
        assert_eq!(
            (quotas.named.user.as_deref(), quotas.named.client_id.as_deref()),
            (Some(""), Some("app"))
        );
    }

    #[test]
    fn ambiguous_selections_are_rejected() {
        for line in [
            "--topic a --broker 1",
            "--entity-name a",
            "--user=",
            "--entity-type topics --entity-default",
        ] {
            select(line).expect_err(line);
        }
    }
}
