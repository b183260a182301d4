//! `ottla quorum`. Recovery works on a stopped controller's files; the other subcommands are client requests.

use std::process::ExitCode;

use cli::admin::{QuorumCommand, Target};

use super::quorum_recover::Recover;

/// Show the controllers, and add, remove and replace them while the cluster runs.
#[derive(Debug, clap::Args)]
pub(crate) struct Quorum {
    #[command(subcommand)]
    action: Action,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    #[command(flatten)]
    Online(QuorumCommand),
    /// Form a new quorum from one controller after a majority of the controllers is permanently lost. Run it on that
    /// controller's machine, with the controller stopped and the brokers running. It shows the possible data loss and
    /// asks for confirmation.
    #[command(after_help = "Example:\n  ottla quorum recover --config controller.properties")]
    Recover(Recover),
}

impl Quorum {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        match self.action {
            Action::Online(command) => command.run(&self.target),
            Action::Recover(command) => command.run(),
        }
    }
}
