//! `ottla mirror reverse`, which swaps the roles of two running clusters.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::bail;
use metadata::configs::{TURNED_AWAY_KEY, TurnedAway};
use mirror::link::promotion::PRODUCER_ID_CONFLICT;
use protocol::grpc::v1::PromoteMirrorRequest;

use super::LinkArgs;
use super::arrivals::MoveClientsArgs;
use super::cluster_pair::{ClusterPair, PeerArgs};
use super::promote::{Promotion, TimeoutArgs, print_warnings};
use crate::admin::{AuthenticatedAdminClient, OutputFormat, response_of};
use crate::printable::eprint_line;

#[derive(Debug, clap::Args)]
pub(in crate::admin::mirror) struct ReverseArgs {
    #[command(flatten)]
    link: LinkArgs,
    #[command(flatten)]
    peer: PeerArgs,
    #[command(flatten)]
    clients: MoveClientsArgs,
    /// How long --move-clients waits for the source's open transactions to end, while new ones wait.
    #[arg(long, value_name = "SECONDS", default_value_t = 30, requires = "move_clients")]
    #[arg(value_parser = |text: &str| crate::unit_options::seconds(text, 0..=604_800))]
    drain_timeout: u64,
    /// Undo a reversal that was interrupted before the promotion: make the source's topics writable, and admit its clients again.
    #[arg(long, conflicts_with = "dry_run")]
    cancel: bool,
    /// Go ahead although this cluster may have issued a producer id that occurs in the link's topics.
    #[arg(long)]
    ignore_producer_id_conflicts: bool,
    #[command(flatten)]
    timeout: TimeoutArgs,
}

impl ReverseArgs {
    pub(super) async fn run(
        self,
        client: &mut AuthenticatedAdminClient,
        format: OutputFormat,
    ) -> anyhow::Result<ExitCode> {
        let mut pair = ClusterPair::connect(client, &self.link.name, self.peer).await?;
        let deadline = self.timeout.deadline();
        if self.clients.move_clients && !self.cancel {
            pair.check_not_too_late_to_move()?;
        }
        let Some(link) = &pair.link else {
            if self.cancel {
                bail!(
                    "the link has been turned around already; run `ottla mirror reverse` against the peer to turn it back"
                );
            }
            return pair.report(&self.clients, deadline, format).await;
        };
        if self.cancel {
            if link.state == "promoted" {
                bail!(
                    "nothing was changed, because all of the link's topics are promoted here; repeat the command without --cancel to finish it"
                );
            }
            pair.cancel_reversal().await?;
            self.link
                .report("is running, and its source accepts writes to the topics that are not promoted");
            return Ok(ExitCode::SUCCESS);
        }
        if let Some(problem) = link.problems.first().filter(|_| link.state != "promoted") {
            bail!("the link has a problem, so nothing was changed: {problem}");
        }
        if link.state == "paused" {
            bail!(
                "the link is paused; run `ottla mirror resume {}` first",
                self.link.name
            );
        }
        let is_promoted = link.state == "promoted";
        if let Some(topic) = pair.writable_in_both().await? {
            bail!(
                "topic {topic} is writable in both clusters, so the source may have records that this cluster lacks; \
                 nothing was changed; use `ottla mirror failback`"
            );
        }
        match (self.clients.move_clients, pair.peer_turns_away) {
            (true, _) => pair.check_move().await?,
            (false, TurnedAway::Everybody) => {}
            (false, TurnedAway::Nobody) => eprint_line!(
                "warning: producers that stay connected to the source will fail, and its consumers will stay there; \
                 --move-clients makes them come here"
            ),
            (false, interrupted) => bail!(
                "nothing was changed, because an interrupted command has left {TURNED_AWAY_KEY}={} at the source; add \
                 --move-clients or --cancel",
                interrupted.value()
            ),
        }
        if is_promoted {
            if self.link.dry_run {
                self.link.report("is turned around");
                return Ok(ExitCode::SUCCESS);
            }
            if self.clients.move_clients {
                pair.hold_peer(deadline).await?;
            }
            pair.turn_around(true, format).await?;
            return pair.report(&self.clients, deadline, format).await;
        }
        let request = PromoteMirrorRequest {
            name: self.link.name.clone(),
            ignore_producer_id_conflicts: self.ignore_producer_id_conflicts,
            ..PromoteMirrorRequest::default()
        };
        let trial = PromoteMirrorRequest {
            validate_only: true,
            ..request.clone()
        };
        let trial = response_of(pair.local.promote_mirror(trial).await)?;
        if let Some(conflict) = trial
            .blockers
            .iter()
            .find(|blocker| blocker.ends_with(PRODUCER_ID_CONFLICT))
        {
            bail!("nothing was changed, because {conflict}");
        }
        eprint_line!(
            "writes pause until the lag is copied, which is {} offsets now",
            trial.lag
        );
        if self.link.dry_run {
            print_warnings(&trial);
            pair.set_peer_read_only(true, true).await?;
            self.link.report("is turned around");
            return Ok(ExitCode::SUCCESS);
        }
        let mut promotion = Promotion::new(request, deadline);
        let promoted = async {
            if self.clients.move_clients {
                pair.drain_peer(Duration::from_secs(self.drain_timeout), deadline)
                    .await?;
            }
            loop {
                // Repeated, because the link may have got new topics.
                pair.set_peer_read_only(true, false).await?;
                if let Some(response) = promotion.attempt(pair.local).await? {
                    return anyhow::Ok(response);
                }
            }
        };
        match promoted.await {
            Ok(response) => print_warnings(&response),
            Err(error) => {
                let outcome = match pair.cancel_reversal().await {
                    Ok(()) => "the reversal failed, and the source accepts writes to the topics that are not promoted".to_owned(),
                    Err(why) => format!("the source may still reject writes or clients ({why}); repeat the command, or add --cancel"),
                };
                return Err(error.context(outcome));
            }
        }
        pair.turn_around(true, format).await?;
        pair.report(&self.clients, deadline, format).await
    }
}
