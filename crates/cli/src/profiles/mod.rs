//! Connection profiles: names for a cluster's address and client properties file, which `--profile` selects.

mod of_file;
mod option;
mod store;

use std::{path::PathBuf, process::ExitCode};

use anyhow::{Context, ensure};

use crate::admin::{OutputFormat, OutputTable};
pub use of_file::ProfileOfFile;
pub use option::{add_option, apply_selected};
pub(crate) use store::config_directory;
use store::{ConnectionProfile, ProfileStore};

/// The values of `--partitioner`.
pub(crate) const PARTITIONERS: [&str; 3] = ["crc32", "fnv1a", "murmur2"];

/// The arguments of `ottla profiles`.
#[derive(Debug, clap::Args)]
pub struct ProfilesArgs {
    #[command(subcommand)]
    action: ProfilesCommand,
    /// The output format.
    #[arg(long, value_enum, default_value_t = OutputFormat::Table, global = true)]
    output: OutputFormat,
}

#[derive(Debug, clap::Subcommand)]
enum ProfilesCommand {
    /// Create or replace a profile.
    #[command(
        after_help = "Example:\n  ottla profiles set prod -b broker-1:9093 --command-config admin.properties"
    )]
    Set {
        /// The profile's name, of letters, digits, - and _.
        name: String,
        /// Client ports of one or more brokers, as host:port,host:port.
        #[arg(long = "bootstrap-server", short = 'b', required_unless_present = "file")]
        servers: Option<String>,
        /// A client properties file. The profile stores only its path.
        #[arg(long = "command-config")]
        file: Option<PathBuf>,
        /// How `ottla produce` hashes keys.
        #[arg(long, value_parser = PARTITIONERS)]
        partitioner: Option<String>,
    },
    /// Choose the profile for commands that have no connection option or variable.
    #[command(after_help = "Example:\n  ottla profiles use prod")]
    Use {
        /// The profile's name.
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Use no profile by default.
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// List the profiles.
    #[command(after_help = "Example:\n  ottla profiles list")]
    List,
    /// Delete a profile. Its client properties file is kept.
    #[command(after_help = "Example:\n  ottla profiles delete prod")]
    Delete {
        /// The profile's name.
        name: String,
    },
}

impl ProfilesArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let store = ProfileStore::of_user()?;
        let names = match self.action {
            ProfilesCommand::Set {
                name,
                servers,
                file,
                partitioner,
            } => {
                store.write(&name, &new_profile(servers, file, partitioner)?)?;
                vec![name]
            }
            ProfilesCommand::Use { name, .. } => {
                store.set_default(name.as_deref())?;
                store.names()?
            }
            ProfilesCommand::List => store.names()?,
            ProfilesCommand::Delete { name } => {
                store.delete(&name)?;
                store.names()?
            }
        };
        let mut rows = OutputTable::new([
            "profile",
            "bootstrap server",
            "command config",
            "partitioner",
            "default",
        ]);
        let default = store.default_name()?;
        for name in names {
            let profile = store.read(&name)?;
            let is_default = default.as_ref() == Some(&name);
            rows.push([
                name.into(),
                profile.bootstrap_server.into(),
                profile.command_config.into(),
                profile.partitioner.into(),
                is_default.into(),
            ]);
        }
        rows.print(self.output);
        Ok(ExitCode::SUCCESS)
    }
}

/// The brokers and the client properties file of a profile.
pub(crate) fn connection_of(name: &str) -> anyhow::Result<(Option<String>, Option<PathBuf>)> {
    let profile = ProfileStore::of_user()?.read(name)?;
    Ok((
        profile.bootstrap_server,
        profile.command_config.map(PathBuf::from),
    ))
}

fn new_profile(
    servers: Option<String>,
    file: Option<PathBuf>,
    partitioner: Option<String>,
) -> anyhow::Result<ConnectionProfile> {
    for address in servers.iter().flat_map(|list| list.split(',')) {
        properties::address::parse_address(address.trim()).context("--bootstrap-server")?;
    }
    let absolute = |file: PathBuf| {
        ensure!(
            file.is_file(),
            "--command-config {} is not a file",
            file.display()
        );
        let path = std::path::absolute(&file)?.into_os_string().into_string();
        path.ok()
            .with_context(|| format!("the path {} is not UTF-8", file.display()))
    };
    Ok(ConnectionProfile {
        bootstrap_server: servers,
        command_config: file.map(absolute).transpose()?,
        partitioner,
    })
}
