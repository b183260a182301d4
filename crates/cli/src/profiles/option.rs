//! The `--profile` option. It is added to the finished parser, so that every command with connection options has it.
//!
//! A profile replaces the environment variables of both connection options, even of one that it does not set. Otherwise a
//! leftover variable could send one cluster's credentials, or a command meant for it, to another cluster.

use clap::{Arg, ArgMatches, Command};

use super::store::{ConnectionProfile, ProfileStore};

/// The ids of the arguments.
const PROFILE: &str = "profile";
const BOOTSTRAP_SERVER: &str = "bootstrap_server";
const COMMAND_CONFIG: &str = "command_config";
const PROPERTIES: &str = "properties";
const PARTITIONER: &str = "partitioner";

/// Adds `--profile` to `command` if it has connection options, and likewise to its subcommands.
pub fn add_option(command: Command) -> Command {
    let Some(is_global) = command_config(&command).map(Arg::is_global_set) else {
        return command.mut_subcommands(add_option);
    };
    let option = Arg::new(PROFILE)
        .long("profile")
        .value_name("NAME")
        .env("OTTLA_PROFILE")
        .global(is_global)
        .help("Take --bootstrap-server and --command-config from this profile; see `ottla profiles`");
    command.arg(option)
}

/// Reads the profile that `matches` of `command` selects, or else the default one. If there is one, returns a new parser with its
/// values as defaults, and the caller parses the arguments again.
pub fn apply_selected(
    command: &Command,
    matches: &ArgMatches,
    new_parser: fn() -> Command,
) -> anyhow::Result<Option<Command>> {
    let name = match (selected(matches), ProfileStore::of_user()) {
        (Some(name), _) => Some(name.to_owned()),
        (None, Ok(store)) if names_no_cluster(command, matches) => store.default_name()?,
        (None, _) => None,
    };
    Ok(match name {
        Some(name) => Some(with_defaults(
            new_parser(),
            &ProfileStore::of_user()?.read(&name)?,
        )),
        None => None,
    })
}

/// Whether the command has connection options, and none is set. The default profile never completes another cluster's.
fn names_no_cluster(command: &Command, matches: &ArgMatches) -> bool {
    if command_config(command).is_some() {
        let properties = matches.try_get_many::<String>(PROPERTIES).ok().flatten();
        let names_brokers =
            |pair: &String| pair.contains("bootstrap.servers") || pair.contains("metadata.broker.list");
        return !properties.into_iter().flatten().any(names_brokers)
            && [BOOTSTRAP_SERVER, COMMAND_CONFIG]
                .iter()
                .all(|id| !matches.try_contains_id(id).unwrap_or(false));
    }
    matches.subcommand().is_some_and(|(name, matches)| {
        command
            .find_subcommand(name)
            .is_some_and(|command| names_no_cluster(command, matches))
    })
}

fn command_config(command: &Command) -> Option<&Arg> {
    command
        .get_arguments()
        .find(|argument| argument.get_id() == COMMAND_CONFIG)
}

fn selected(matches: &ArgMatches) -> Option<&str> {
    match matches.try_get_one::<String>(PROFILE) {
        Ok(Some(name)) if !name.is_empty() => Some(name),
        _ => selected(matches.subcommand()?.1),
    }
}

fn with_defaults(command: Command, profile: &ConnectionProfile) -> Command {
    if command_config(&command).is_none() {
        return command.mut_subcommands(|subcommand| with_defaults(subcommand, profile));
    }
    command.mut_args(|argument| {
        let value = match argument.get_id().as_str() {
            BOOTSTRAP_SERVER => &profile.bootstrap_server,
            COMMAND_CONFIG => &profile.command_config,
            PARTITIONER => &profile.partitioner,
            _ => return argument,
        };
        // clap requires static defaults. This runs once per process.
        let default = value.clone().map(|value| &*value.leak());
        argument.env(None).default_value(default)
    })
}
