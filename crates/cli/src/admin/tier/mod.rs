//! `ottla tier`: shows the state of tiered storage, and restores topics and clusters from the object store.

mod adopt;
mod backlog;
mod claim;
mod restore;
mod status;
mod upload;
mod verify;

use std::process::ExitCode;

use protocol::grpc::v1::TierClaimMode;

use super::ConnectionArgs;
pub(super) use status::{age, warn_of_stopped_purges};

/// Arguments of `ottla tier`.
#[derive(Debug, clap::Args)]
pub struct TierArgs {
    #[command(subcommand)]
    action: TierCommand,
    #[command(flatten)]
    target: ConnectionArgs,
}

#[derive(Debug, clap::Subcommand)]
enum TierCommand {
    /// Show the local and remote size and the upload lag of every tiered topic, or of one topic's partitions.
    #[command(after_help = "Example:\n  ottla tier status orders")]
    Status {
        /// The topic whose partitions are shown.
        topic: Option<String>,
    },
    /// Show whether each broker can use the object store, and the objects that it does not recognise.
    #[command(after_help = "Example:\n  ottla tier brokers")]
    Brokers,
    /// List the clusters that have a backup in the object store. The one that wrote last comes first, and drills come last.
    #[command(after_help = "Example:\n  ottla tier backups --topics")]
    Backups {
        /// List the topics in each backup.
        #[arg(long)]
        topics: bool,
    },
    /// Check that a backup is intact, and show what a restore would lose now. Nothing is changed.
    #[command(after_help = "Example:\n  ottla tier verify --quick")]
    Verify(verify::VerifyArgs),
    /// Bring the backup up to date now, and wait until the store has all records that were committed before.
    #[command(after_help = "Example:\n  ottla tier upload orders")]
    Upload(upload::UploadArgs),
    /// Restore a topic, or all topics with the schemas, ACLs, quotas and groups, from the object store.
    ///
    /// No records are downloaded, and nothing in the store is changed. Repeating the command continues a restore that
    /// was interrupted.
    #[command(after_help = "Example:\n  ottla tier restore --topic orders --as orders-copy")]
    Restore(restore::RestoreArgs),
    /// Let restored topics delete the objects that they were restored from, once their old cluster is gone for good.
    #[command(after_help = "Example:\n  ottla tier adopt --all")]
    Adopt(adopt::AdoptArgs),
    /// Make this cluster the owner of its objects again, after it was moved or a copy of it has taken the store over.
    #[command(after_help = "Example:\n  ottla tier claim")]
    Claim {
        /// Keep this cluster's records where the other copy has uploaded different ones. [default: keep the uploads]
        #[arg(long)]
        discard_uploads: bool,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Use the configured store in place of one that is lost, and upload the records that the brokers still have.
    #[command(after_help = "Example:\n  ottla tier replace-store")]
    ReplaceStore {
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

impl TierArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let format = self.target.output;
        self.target.run(async |mut client| match self.action {
            TierCommand::Status { topic } => status::topics(&mut client, topic, format).await,
            TierCommand::Brokers => status::brokers(&mut client, format).await,
            TierCommand::Backups { topics } => restore::list_backups(&mut client, topics, format).await,
            TierCommand::Restore(arguments) => arguments.run(&mut client, format).await,
            TierCommand::Adopt(arguments) => arguments.run(&mut client, format).await,
            TierCommand::Verify(arguments) => arguments.run(&mut client, format).await,
            TierCommand::Upload(arguments) => arguments.run(&mut client, format).await,
            TierCommand::Claim { discard_uploads, yes } => {
                let mode = if discard_uploads {
                    TierClaimMode::DiscardUploads
                } else {
                    TierClaimMode::KeepUploads
                };
                claim::run(&mut client, mode, yes, format).await
            }
            TierCommand::ReplaceStore { yes } => {
                claim::run(&mut client, TierClaimMode::ReplaceStore, yes, format).await
            }
        })
    }
}
