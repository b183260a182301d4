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

/// Reads the profile that `matches` selects, if any, and makes its values the defaults of `command`. The caller then parses
/// the arguments again.
pub fn apply_selected(command: Command, matches: &ArgMatches) -> anyhow::Result<Command> {
    Ok(match selected(matches) {
        Some(name) => with_defaults(command, &ProfileStore::of_user()?.read(name)?),
        None => command,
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
