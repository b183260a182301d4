//! `ottla mirror failback`, which makes the old primary a mirror after a failover.

use std::process::ExitCode;

use anyhow::bail;

use super::LinkArgs;
use super::arrivals::MoveClientsArgs;
use super::cluster_pair::{ClusterPair, PeerArgs};
use super::promote::TimeoutArgs;
use crate::admin::{AuthenticatedAdminClient, OutputFormat, confirm};
use crate::printable::eprint_line;

#[derive(Debug, clap::Args)]
pub(in crate::admin::mirror) struct FailbackArgs {
    #[command(flatten)]
    link: LinkArgs,
    #[command(flatten)]
    peer: PeerArgs,
    #[command(flatten)]
    clients: MoveClientsArgs,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    timeout: TimeoutArgs,
}

impl FailbackArgs {
    pub(super) async fn run(
        self,
        client: &mut AuthenticatedAdminClient,
        format: OutputFormat,
    ) -> anyhow::Result<ExitCode> {
        let mut pair = ClusterPair::connect(client, &self.link.name, self.peer).await?;
        if self.clients.move_clients {
            pair.check_not_too_late_to_move()?;
        }
        if let Some(link) = &pair.link {
            if let Some(topic) = link.topics.iter().find(|topic| topic.promotion.is_none()) {
                bail!(
                    "topic {} is not promoted here; run `ottla mirror failover` first, or use `ottla mirror reverse`",
                    topic.name
                );
            }
            eprint_line!(
                "{} topics of cluster {} become read-only mirrors, and their records beyond the promotion points move to stray replicas",
                link.topics.len(),
                link.source_cluster_id
            );
            for problem in &link.problems {
                eprint_line!("{problem}");
            }
            if self.clients.move_clients {
                pair.check_move().await?;
            }
            if self.link.dry_run {
                self.link.report("is turned around");
                return Ok(ExitCode::SUCCESS);
            }
            confirm(self.yes)?;
            if self.clients.move_clients {
                pair.hold_peer(self.timeout.deadline()).await?;
            }
            pair.turn_around(false, format).await?;
        }
        pair.report(&self.clients, self.timeout.deadline(), format).await
    }
}
