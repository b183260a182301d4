//! `ottla quorum`. Recovery works on a stopped controller's files; the other subcommands are client requests.

use std::process::ExitCode;

use cli::admin::{ConnectionArgs, QuorumCommand};

use super::quorum_recover::RecoverQuorumArgs;

/// Show the controllers, and add, remove and replace them while the cluster runs.
#[derive(Debug, clap::Args)]
pub(crate) struct QuorumArgs {
    #[command(subcommand)]
    action: QuorumSubcommand,
    #[command(flatten)]
    target: ConnectionArgs,
}

#[derive(Debug, clap::Subcommand)]
enum QuorumSubcommand {
    #[command(flatten)]
    Online(QuorumCommand),
    /// Form a new quorum from one controller after a majority of the controllers is permanently lost. Run it on that
    /// controller's machine, with the controller stopped and the brokers running. It shows the possible data loss and
    /// asks for confirmation.
    #[command(after_help = "Example:\n  ottla quorum recover --config controller.properties")]
    Recover(RecoverQuorumArgs),
}

impl QuorumArgs {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        match self.action {
            QuorumSubcommand::Online(command) => command.run(&self.target),
            QuorumSubcommand::Recover(command) => command.run(),
        }
    }
}
