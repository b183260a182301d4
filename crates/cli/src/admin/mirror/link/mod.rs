//! The `ottla mirror` commands that manage links.

mod arrivals;
mod cluster_pair;
mod create;
mod failback;
mod make_writable;
mod move_checks;
mod progress;
mod promote;
mod repeated_changes;
mod reverse;
mod status;
mod turn_away;

use std::process::ExitCode;

use anyhow::Context;
use protocol::grpc::v1::{
    AlterMirrorLinkRequest, DeleteMirrorLinkRequest, DescribeMirrorLinksRequest, DescribeMirrorLinksResponse,
    MirrorLinkDescription, ResyncMirrorRequest,
};

use crate::admin::output::OutputTable;
use crate::admin::{AuthenticatedAdminClient, ConnectionArgs, OutputFormat, confirm, failure, response_of};
use crate::printable::eprint_line;

#[derive(Debug, clap::Subcommand)]
pub(super) enum LinkCommand {
    /// Create a link that copies topics, group offsets, ACLs and quotas from another cluster.
    #[command(
        after_help = "Examples:\n  ottla mirror create old --source-config /etc/ottla/old.properties\n  \
        ottla mirror create dr --source-servers east-1:9092,east-2:9092 --topics orders.* --rate-limit 50M"
    )]
    Create(create::CreateArgs),
    /// List the links, with their state and lag.
    #[command(after_help = "Example:\n  ottla mirror list")]
    List,
    /// Show a link's topics, its problems and the groups that still consume from its source. Fails if it has a problem.
    #[command(
        after_help = "Examples:\n  ottla mirror status old\n  ottla mirror status old --wait-for-lag 10000"
    )]
    Status(status::StatusArgs),
    /// Stop copying. The source's retention goes on, and may delete records that are not copied yet.
    #[command(after_help = "Example:\n  ottla mirror pause old")]
    Pause(LinkArgs),
    /// Continue copying, and cancel a promotion or failover that has not finished.
    #[command(after_help = "Example:\n  ottla mirror resume old")]
    Resume(LinkArgs),
    /// Change how fast each broker fetches from the source.
    #[command(after_help = "Example:\n  ottla mirror throttle old 20M")]
    Throttle {
        #[command(flatten)]
        link: LinkArgs,
        /// Bytes per second, with an optional suffix K, M or G for powers of 1024. 0 removes the limit.
        #[arg(value_parser = create::bytes_per_second)]
        rate: u64,
    },
    /// Truncate the partitions that cannot continue because the source has truncated, deleted or compacted records.
    #[command(after_help = "Example:\n  ottla mirror resync old --dry-run")]
    Resync {
        #[command(flatten)]
        link: LinkArgs,
        /// A regular expression that a topic's whole name must match. [default: all of the link's topics]
        #[arg(long, value_name = "REGEX")]
        topics: Option<String>,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Make mirror topics writable, once the source's producers have stopped and every record is copied.
    #[command(
        after_help = "Examples:\n  ottla mirror promote old --dry-run\n  ottla mirror promote old --topics orders.*"
    )]
    Promote(promote::PromoteArgs),
    /// Make mirror topics writable without the source. Records that are not copied yet will be missing.
    #[command(after_help = "Example:\n  ottla mirror failover dr --dry-run")]
    Failover(promote::FailoverArgs),
    /// After a failover, make the old source a mirror of this cluster. Its diverged records are kept as stray replicas.
    #[command(
        after_help = "Example:\n  ottla mirror failback dr --peer-bootstrap-server east-1:9092 --reverse-servers west-1:9092"
    )]
    Failback(failback::FailbackArgs),
    /// Swap the roles of two Ottla clusters without losing a record: this one gets the writes, and the source mirrors it.
    #[command(
        after_help = "Example:\n  ottla mirror reverse dr --move-clients --peer-bootstrap-server east-1:9092 --reverse-servers west-1:9092"
    )]
    Reverse(reverse::ReverseArgs),
    /// Make this cluster's topics writable and admit its clients again after an interrupted `reverse`, if the other cluster is lost.
    #[command(after_help = "Example:\n  ottla mirror make-writable --dry-run")]
    MakeWritable(make_writable::MakeWritableArgs),
    /// Delete a link. Its promoted topics stay, and so do the ACLs and quotas that it copied.
    #[command(after_help = "Example:\n  ottla mirror delete old")]
    Delete {
        #[command(flatten)]
        link: LinkArgs,
        /// Also delete this cluster's copies of the topics that are not promoted.
        #[arg(long)]
        delete_topics: bool,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

/// The arguments of every command that changes a link.
#[derive(Debug, clap::Args)]
pub(super) struct LinkArgs {
    /// The link's name.
    name: String,
    /// Check the request and show what it would do, but change nothing.
    #[arg(long)]
    dry_run: bool,
}

impl LinkArgs {
    /// Reports a change, such as "is paused", or that a dry run did not make it.
    fn report(&self, done: &str) {
        let name = &self.name;
        if self.dry_run {
            let planned = match done.split_once(' ') {
                Some(("is", rest)) => format!("would be {rest}"),
                Some(("has", rest)) => format!("would have {rest}"),
                _ => done.to_owned(),
            };
            eprint_line!("dry run: nothing was changed; link {name} {planned}");
        } else {
            eprint_line!("link {name} {done}");
        }
    }
}

impl LinkCommand {
    pub(super) fn run(self, target: &ConnectionArgs) -> anyhow::Result<ExitCode> {
        let format = target.output;
        target.run(async |mut client| {
            let client = &mut client;
            match self {
                Self::Create(arguments) => arguments.run(client, format).await,
                Self::List => status::list(client, format).await,
                Self::Status(arguments) => arguments.run(client, format).await,
                Self::Pause(link) => alter(client, &link, Some(true), None, "is paused").await,
                Self::Resume(link) => alter(client, &link, Some(false), None, "is running").await,
                Self::Throttle { link, rate } => {
                    alter(client, &link, None, Some(rate), "has the new rate limit").await
                }
                Self::Resync { link, topics, yes } => {
                    resync(client, &link, topics.unwrap_or_default(), yes, format).await
                }
                Self::Promote(arguments) => arguments.run(client, format).await,
                Self::Failover(arguments) => arguments.run(client, format).await,
                Self::Failback(arguments) => arguments.run(client, format).await,
                Self::Reverse(arguments) => arguments.run(client, format).await,
                Self::MakeWritable(arguments) => arguments.run(client, format).await,
                Self::Delete {
                    link,
                    delete_topics,
                    yes,
                } => delete(client, &link, delete_topics, yes).await,
            }
        })
    }
}

/// Describes the link `name`, or all links if it is empty.
async fn describe(
    client: &mut AuthenticatedAdminClient,
    name: &str,
    include_partitions: bool,
) -> anyhow::Result<DescribeMirrorLinksResponse> {
    let request = DescribeMirrorLinksRequest {
        name: name.to_owned(),
        include_topics: !name.is_empty(),
        include_partitions,
    };
    response_of(client.describe_mirror_links(request).await)
}

/// Describes a link that must exist.
async fn describe_one(
    client: &mut AuthenticatedAdminClient,
    name: &str,
    include_partitions: bool,
) -> anyhow::Result<MirrorLinkDescription> {
    let mut links = describe(client, name, include_partitions)
        .await?
        .links
        .into_iter();
    let link = links.find(|link| link.name == name);
    link.with_context(|| format!("mirror link {name:?} does not exist; `ottla mirror list` shows the links"))
}

async fn alter(
    client: &mut AuthenticatedAdminClient,
    link: &LinkArgs,
    paused: Option<bool>,
    bytes_per_second: Option<u64>,
    done: &str,
) -> anyhow::Result<ExitCode> {
    let request = AlterMirrorLinkRequest {
        name: link.name.clone(),
        paused,
        bytes_per_second,
        validate_only: link.dry_run,
    };
    response_of(client.alter_mirror_link(request).await)?;
    link.report(done);
    Ok(ExitCode::SUCCESS)
}

async fn resync(
    client: &mut AuthenticatedAdminClient,
    link: &LinkArgs,
    topics: String,
    yes: bool,
    format: OutputFormat,
) -> anyhow::Result<ExitCode> {
    let mut request = ResyncMirrorRequest {
        name: link.name.clone(),
        topics,
        validate_only: true,
    };
    let mut partitions = response_of(client.resync_mirror(request.clone()).await)?.partitions;
    if partitions.is_empty() {
        eprint_line!("no partition of link {} needs a resync", link.name);
    } else if !link.dry_run {
        for partition in &partitions {
            eprint_line!(
                "{}-{}: {}. Action: {}",
                partition.topic,
                partition.partition,
                partition.problem,
                partition.action
            );
        }
        confirm(yes)?;
        request.validate_only = false;
        partitions = response_of(client.resync_mirror(request).await)?.partitions;
    }
    let (mut rows, mut code) = (
        OutputTable::new(["topic", "partition", "action", "error"]),
        ExitCode::SUCCESS,
    );
    for partition in partitions {
        let error = failure(partition.error.as_ref());
        if error.is_some() {
            code = ExitCode::FAILURE;
        }
        rows.push([
            partition.topic.into(),
            partition.partition.into(),
            partition.action.into(),
            error.into(),
        ]);
    }
    rows.print_if_any(format);
    Ok(code)
}

async fn delete(
    client: &mut AuthenticatedAdminClient,
    link: &LinkArgs,
    delete_topics: bool,
    yes: bool,
) -> anyhow::Result<ExitCode> {
    let mut request = DeleteMirrorLinkRequest {
        name: link.name.clone(),
        delete_topics,
        validate_only: true,
    };
    let planned = response_of(client.delete_mirror_link(request.clone()).await)?;
    for topic in &planned.deleted_topics {
        eprint_line!("this cluster's copy of topic {topic} is deleted with the link");
    }
    if !link.dry_run {
        confirm(yes || planned.deleted_topics.is_empty())?;
        request.validate_only = false;
        response_of(client.delete_mirror_link(request).await)?;
    }
    link.report(if planned.existed {
        "is deleted"
    } else {
        "does not exist"
    });
    Ok(ExitCode::SUCCESS)
}
