//! `ottla users`. The import reads Kafka's files; the other subcommands are only client requests.

use std::path::PathBuf;
use std::process::ExitCode;

use cli::admin::{ConnectionArgs, ScramUserImport, UsersCommand};
use import::kraft::KraftLog;

/// Arguments of `ottla users`.
#[derive(Debug, clap::Args)]
pub(crate) struct UsersArgs {
    #[command(subcommand)]
    action: UsersSubcommand,
    #[command(flatten)]
    target: ConnectionArgs,
}

#[derive(Debug, clap::Subcommand)]
enum UsersSubcommand {
    #[command(flatten)]
    Online(UsersCommand),
    /// Add the SCRAM users of a Kafka cluster, with their passwords, from a copy of its metadata log.
    #[command(
        after_help = "Example:\n  ottla users import --kafka-metadata /tmp/__cluster_metadata-0 --dry-run"
    )]
    Import {
        /// A Kafka controller's __cluster_metadata-0, or a copy of it.
        #[arg(long, value_name = "DIR")]
        kafka_metadata: PathBuf,
        #[command(flatten)]
        import: ScramUserImport,
    },
}

impl UsersArgs {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        match self.action {
            UsersSubcommand::Online(command) => command.run(&self.target),
            UsersSubcommand::Import {
                kafka_metadata,
                import,
            } => {
                let log = KraftLog::read(&kafka_metadata)?;
                import.run(&self.target, log.metadata.scram_credentials())
            }
        }
    }
}
