//! `ottla tier`: shows the state of tiered storage, and restores topics and clusters from the object store.

mod restore;
mod status;
mod verify;

use std::process::ExitCode;

use protocol::grpc::v1::{
    AdoptTieredObjectsRequest, ClaimTierStoreRequest, DescribeTieringRequest, TierClaimMode,
};

use super::{AuthenticatedAdminClient, ConnectionArgs, response_of};
use crate::printable::eprint_line;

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
    /// List the clusters that have a backup in the object store.
    #[command(after_help = "Example:\n  ottla tier backups --topics")]
    Backups {
        /// List the topics in each backup.
        #[arg(long)]
        topics: bool,
    },
    /// Check that a backup is complete and intact, and show how recent it is. Nothing is changed.
    #[command(after_help = "Example:\n  ottla tier verify --quick")]
    Verify(verify::VerifyArgs),
    /// Restore a topic, or all topics with the schemas, ACLs, quotas and groups, from the object store.
    ///
    /// No records are downloaded, and nothing in the store is changed. Repeating the command continues a restore that
    /// was interrupted.
    #[command(after_help = "Example:\n  ottla tier restore --topic orders --as orders-copy")]
    Restore(restore::RestoreArgs),
    /// Let restored topics delete the objects that they were restored from, once their old cluster is gone for good.
    #[command(after_help = "Example:\n  ottla tier adopt --all")]
    Adopt {
        /// The restored topics.
        #[arg(required_unless_present = "all", conflicts_with = "all")]
        topics: Vec<String>,
        /// Adopt the objects of every restored topic.
        #[arg(long)]
        all: bool,
        /// Do not keep the objects for stopped or read-only clusters that were also restored from them.
        #[arg(long)]
        abandon_other_restores: bool,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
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
            TierCommand::Adopt {
                topics,
                all,
                abandon_other_restores,
                yes,
            } => adopt(&mut client, topics, all, abandon_other_restores, yes, format).await,
            TierCommand::Verify(arguments) => arguments.run(&mut client, format).await,
            TierCommand::Claim { discard_uploads, yes } => {
                let mode = if discard_uploads {
                    TierClaimMode::DiscardUploads
                } else {
                    TierClaimMode::KeepUploads
                };
                claim(&mut client, mode, yes, format).await
            }
            TierCommand::ReplaceStore { yes } => {
                claim(&mut client, TierClaimMode::ReplaceStore, yes, format).await
            }
        })
    }
}

async fn claim(
    client: &mut AuthenticatedAdminClient,
    mode: TierClaimMode,
    yes: bool,
    format: super::OutputFormat,
) -> anyhow::Result<ExitCode> {
    let consequence = match mode {
        TierClaimMode::ReplaceStore => {
            "Records that are only in the old store are given up for good: each partition will start at the \"local start\" of \
             `ottla tier status TOPIC`. If the store is only unmounted or mistyped, correct that instead."
        }
        TierClaimMode::DiscardUploads => {
            "This cluster will delete objects that another copy of it may need, including all that the copy has uploaded."
        }
        _ => {
            "This cluster will delete objects that another copy of it may need. Records that the copy has uploaded replace \
             this cluster's at the same offsets, and so do its ACLs, settings and later group offsets, unless you pass \
             --discard-uploads."
        }
    };
    eprint_line!("{consequence}");
    super::confirm(yes)?;
    response_of(
        client
            .claim_tier_store(ClaimTierStoreRequest { mode: mode.into() })
            .await,
    )?;
    format.print_result(if mode == TierClaimMode::ReplaceStore {
        "the configured store is the cluster's store"
    } else {
        "this cluster owns its objects"
    });
    Ok(ExitCode::SUCCESS)
}

async fn adopt(
    client: &mut AuthenticatedAdminClient,
    mut topics: Vec<String>,
    all: bool,
    abandon_other_restores: bool,
    yes: bool,
    format: super::OutputFormat,
) -> anyhow::Result<ExitCode> {
    if all {
        let described = response_of(client.describe_tiering(DescribeTieringRequest::default()).await)?;
        topics.extend(
            described
                .topics
                .into_iter()
                .filter(|topic| topic.has_read_only_objects)
                .map(|topic| topic.name),
        );
    }
    if !topics.is_empty() {
        eprint_line!(
            "Retention will delete the old objects of {}. Any other cluster that still reads them will lose those records, \
             and the old cluster can no longer upload.",
            topics.join(", ")
        );
        super::confirm(yes)?;
    } else if abandon_other_restores {
        eprint_line!("Other clusters that were restored from the adopted objects will lose those records.");
        super::confirm(yes)?;
        let request = AdoptTieredObjectsRequest {
            topic: String::new(),
            abandon_other_restores,
        };
        response_of(client.adopt_tiered_objects(request).await)?;
    }
    for topic in topics {
        let request = AdoptTieredObjectsRequest {
            topic: topic.clone(),
            abandon_other_restores,
        };
        for other in response_of(client.adopt_tiered_objects(request).await)?.stopped_restores {
            eprint_line!(
                "warning: the stopped cluster with the backup {other} was also restored from the objects of {topic}, so they \
                 are not deleted. If it is gone for good, repeat this with --abandon-other-restores"
            );
        }
        format.print_progress(format_args!("topic {topic} owns its objects"));
    }
    if format == super::OutputFormat::Json {
        format.print_result("the topics own their objects");
    }
    Ok(ExitCode::SUCCESS)
}
