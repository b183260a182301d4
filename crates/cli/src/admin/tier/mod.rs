//! `ottla tier`: shows the state of tiered storage, and restores topics and clusters from the object store.

mod restore;
mod status;

use std::process::ExitCode;

use protocol::grpc::v1::{AdoptTieredObjectsRequest, DescribeTieringRequest};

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
    /// Restore a topic, or all topics with the ACLs, quotas and group offsets, from the object store.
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
            TierCommand::Adopt { topics, all, yes } => adopt(&mut client, topics, all, yes, format).await,
        })
    }
}

async fn adopt(
    client: &mut AuthenticatedAdminClient,
    mut topics: Vec<String>,
    all: bool,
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
            "Retention will delete the old objects of {}. Any other cluster that still reads them will lose those records.",
            topics.join(", ")
        );
        super::confirm(yes)?;
    }
    for topic in topics {
        let request = AdoptTieredObjectsRequest { topic: topic.clone() };
        response_of(client.adopt_tiered_objects(request).await)?;
        format.print_progress(format_args!("topic {topic} owns its objects"));
    }
    if format == super::OutputFormat::Json {
        format.print_result("the topics own their objects");
    }
    Ok(ExitCode::SUCCESS)
}
