//! `ottla mirror failback` and `ottla mirror reverse`, which turn a link between two Ottla clusters around.
//!
//! Both run against the cluster that has the link, and also call its source, the *peer*. The link on this cluster is
//! deleted last, so an interrupted command can be repeated. At no point do both clusters accept writes because of it.

use std::collections::HashSet;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use mirror::link::access::{acl_from_wire, to_admin_acl};
use mirror::link::promotion::PRODUCER_ID_CONFLICT;
use mirror::link::reversal::reverse_settings;
use protocol::grpc::v1::{
    AccessAdoption, Acl, AlterMirrorLinkRequest, CreateMirrorLinkRequest, DeleteMirrorLinkRequest,
    DemoteTopicsRequest, KafkaError, MirrorLinkDescription, MirrorLinkSettings, MirrorTopicDescription,
    PromoteMirrorRequest, RemoveAclsRequest, SetTopicsReadOnlyRequest,
};

use super::promote::{Promotion, TimeoutArgs, print_warnings};
use super::{LinkArgs, describe, describe_one};
use crate::admin::acls::exact_filter;
use crate::admin::output::OutputTable;
use crate::admin::{AuthenticatedAdminClient, ConnectionArgs, OutputFormat, confirm, failure, response_of};
use crate::printable::eprint_line;

const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// How long a command that fails after the demotion still waits to list the diverged records.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of topics in one call.
const TOPICS_PER_CALL: usize = 500;

/// How to reach the peer, and how the peer reaches this cluster.
#[derive(Debug, clap::Args)]
struct PeerArgs {
    /// Client ports of the link's source, which must be an Ottla cluster, as host:port,host:port.
    /// [default: bootstrap.servers of --peer-command-config]
    #[arg(long, value_name = "SERVERS", required_unless_present = "peer_command_config")]
    peer_bootstrap_server: Option<String>,
    /// A client properties file with which this command administers the link's source.
    #[arg(long, value_name = "FILE")]
    peer_command_config: Option<PathBuf>,
    /// A client properties file for this cluster, at this absolute path on each of the source's brokers.
    #[arg(long, value_name = "FILE", required_unless_present = "reverse_servers")]
    reverse_config: Option<String>,
    /// This cluster's brokers as the source's brokers reach them, if they need neither TLS nor SASL.
    #[arg(long, value_name = "SERVERS", conflicts_with = "reverse_config")]
    reverse_servers: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(in crate::admin::mirror) struct FailbackArgs {
    #[command(flatten)]
    link: LinkArgs,
    #[command(flatten)]
    peer: PeerArgs,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    timeout: TimeoutArgs,
}

#[derive(Debug, clap::Args)]
pub(in crate::admin::mirror) struct ReverseArgs {
    #[command(flatten)]
    link: LinkArgs,
    #[command(flatten)]
    peer: PeerArgs,
    /// Undo a reversal that was interrupted before the promotion: make the source's topics writable again.
    #[arg(long, conflicts_with = "dry_run")]
    cancel: bool,
    /// Go ahead although this cluster may have issued a producer id that occurs in the link's topics.
    #[arg(long)]
    ignore_producer_id_conflicts: bool,
    #[command(flatten)]
    timeout: TimeoutArgs,
}

/// Clients for both clusters of a link.
struct ClusterPair<'a> {
    name: &'a str,
    local: &'a mut AuthenticatedAdminClient,
    peer: AuthenticatedAdminClient,
    /// The link on this cluster, or `None` if it has been turned around already.
    link: Option<MirrorLinkDescription>,
    /// The topics that are promoted here, and neither read-only nor mirrors at the peer. It may have deleted them.
    unfenced: Vec<MirrorTopicDescription>,
    /// The settings of the link in the opposite direction.
    reverse: MirrorLinkSettings,
}

impl<'a> ClusterPair<'a> {
    /// Connects to the peer, and checks that it is the link's source and can reach this cluster.
    async fn connect(
        local: &'a mut AuthenticatedAdminClient,
        name: &'a str,
        arguments: PeerArgs,
    ) -> anyhow::Result<Self> {
        let target = ConnectionArgs {
            bootstrap_server: arguments.peer_bootstrap_server,
            output: OutputFormat::Table,
            command_config: arguments.peer_command_config,
        };
        let mut peer = target
            .connect()
            .await
            .context("cannot connect to the link's source")?;
        let (mut ours, theirs) = (
            describe(local, name, false).await?,
            describe(&mut peer, name, false).await?,
        );
        let link = ours.links.pop();
        match &link {
            Some(link) if link.source_cluster_id != theirs.cluster_id => {
                bail!(
                    "link {name} copies from cluster {}, but the peer is cluster {}",
                    link.source_cluster_id,
                    theirs.cluster_id
                )
            }
            None if theirs
                .links
                .iter()
                .all(|link| link.source_cluster_id != ours.cluster_id) =>
            {
                bail!("mirror link {name:?} does not exist; `ottla mirror list` shows the links")
            }
            None if theirs.links.iter().any(|link| link.promoted_topic_count > 0) => {
                bail!(
                    "link {name} is on the peer, which has promoted its topics; run the command against that cluster"
                )
            }
            None => eprint_line!(
                "nothing is changed, because link {name} is on the peer already; to turn it around, run the command there"
            ),
            Some(_) => {}
        }
        let demoted = theirs
            .links
            .iter()
            .flat_map(|link| &link.topics)
            .filter(|topic| topic.promotion.is_none());
        let closed: HashSet<_> = demoted
            .map(|topic| &topic.topic_id)
            .chain(theirs.read_only_topics.keys())
            .collect();
        let topics = link.iter().flat_map(|link| &link.topics);
        let unfenced =
            topics.filter(|topic| topic.promotion.is_some() && !closed.contains(&topic.source_topic_id));
        let unfenced = unfenced.cloned().collect();
        let reverse = MirrorLinkSettings {
            source_config: arguments.reverse_config.unwrap_or_default(),
            source_servers: arguments.reverse_servers.unwrap_or_default(),
            ..link.as_ref().map(reverse_settings).unwrap_or_default()
        };
        if let Some(link) = &link {
            print_other_topics(link);
        }
        let mut pair = Self {
            name,
            local,
            peer,
            link,
            unfenced,
            reverse,
        };
        if pair.link.is_some() {
            let reached = pair.create_reverse_link(true).await?;
            if reached != ours.cluster_id {
                bail!(
                    "the reverse address leads to cluster {reached}, but this is cluster {}",
                    ours.cluster_id
                );
            }
        }
        Ok(pair)
    }

    /// Creates the link on the peer, and returns the id of the cluster that it reaches.
    async fn create_reverse_link(&mut self, validate_only: bool) -> anyhow::Result<String> {
        let request = CreateMirrorLinkRequest {
            name: self.name.to_owned(),
            settings: Some(self.reverse.clone()),
            validate_only,
            replace: true,
            follow_retention: false,
        };
        let created = response_of(self.peer.create_mirror_link(request).await);
        Ok(created
            .context("the peer cannot create the reverse link")?
            .source_cluster_id)
    }

    /// Fails if the peer could not make one of the link's topics a mirror, because it is tiered there and the peer is too old.
    async fn check_not_tiered(&mut self) -> anyhow::Result<()> {
        // An older peer has no tiered topics. After any other error, the demotion still rejects them.
        let (Some(link), Ok(described)) = (
            &self.link,
            self.peer
                .describe_tiering(protocol::grpc::v1::DescribeTieringRequest::default())
                .await,
        ) else {
            return Ok(());
        };
        if described.get_ref().allows_mirrors {
            return Ok(());
        }
        let tiered: HashSet<_> = described
            .get_ref()
            .topics
            .iter()
            .map(|topic| &topic.name)
            .collect();
        match link.topics.iter().find(|topic| tiered.contains(&topic.name)) {
            None => Ok(()),
            Some(topic) => bail!(
                "nothing was changed, because topic {} is tiered on the peer, and a tiered mirror needs metadata.version 10. \
                 Upgrade the peer, and run `ottla features upgrade` there",
                topic.name
            ),
        }
    }

    /// Returns a topic to which clients can write in both clusters.
    async fn writable_in_both(&mut self) -> anyhow::Result<Option<String>> {
        for topics in self.unfenced.chunks(TOPICS_PER_CALL) {
            let request = SetTopicsReadOnlyRequest {
                topic_ids: topics.iter().map(|topic| topic.source_topic_id.clone()).collect(),
                read_only: false,
                validate_only: true,
            };
            let results = response_of(self.peer.set_topics_read_only(request).await)?.results;
            if let Some((topic, _)) = topics
                .iter()
                .zip(&results)
                .find(|(_, result)| !is_unknown_topic(result))
            {
                return Ok(Some(topic.name.clone()));
            }
        }
        Ok(None)
    }

    /// Stops or resumes writes to the peer's originals of the topics that are not promoted here.
    async fn set_peer_read_only(&mut self, read_only: bool, validate_only: bool) -> anyhow::Result<()> {
        let mut topics = describe_one(self.local, self.name, false).await?.topics;
        topics.retain(|topic| topic.promotion.is_none());
        for topics in topics.chunks(TOPICS_PER_CALL) {
            let request = SetTopicsReadOnlyRequest {
                topic_ids: topics.iter().map(|topic| topic.source_topic_id.clone()).collect(),
                read_only,
                validate_only,
            };
            let mut results = response_of(self.peer.set_topics_read_only(request).await)?.results;
            // A topic that the peer has deleted must not keep the others read-only. The promotion reports it.
            results
                .iter_mut()
                .filter(|result| is_unknown_topic(result))
                .for_each(|result| result.code = 0);
            check_results(topics, &results)?;
        }
        Ok(())
    }

    /// Cancels the promotion, and only then lets the peer accept writes again.
    async fn cancel_reversal(&mut self) -> anyhow::Result<()> {
        let request = AlterMirrorLinkRequest {
            name: self.name.to_owned(),
            paused: Some(false),
            ..AlterMirrorLinkRequest::default()
        };
        response_of(self.local.alter_mirror_link(request).await)?;
        self.set_peer_read_only(false, false).await
    }

    /// Removes the peer's originals of the copied ACLs that were revoked here. Its link would take them for its own.
    async fn revoke_on_peer(&mut self, revoked: &[Acl]) -> anyhow::Result<()> {
        for acl in revoked {
            let acl = acl_from_wire(acl).map_err(anyhow::Error::msg)?;
            let filter = exact_filter(to_admin_acl(&acl));
            let response = response_of(
                self.peer
                    .remove_acls(RemoveAclsRequest { filter: Some(filter) })
                    .await,
            )?;
            match failure(response.error.as_ref()) {
                Some(error) => {
                    eprint_line!("warning: the peer keeps an ACL that was revoked here: {acl}: {error}");
                }
                None if response.removed.is_empty() => {}
                None => eprint_line!("revoked on the peer too: {acl}"),
            }
        }
        Ok(())
    }

    /// Makes the peer a mirror of this cluster's promoted topics, and deletes the link here.
    async fn turn_around(&mut self, require_read_only: bool, format: OutputFormat) -> anyhow::Result<()> {
        let MirrorLinkDescription {
            topics, revoked_acls, ..
        } = describe_one(self.local, self.name, false).await?;
        self.revoke_on_peer(&revoked_acls).await?;
        self.create_reverse_link(false).await?;
        let result = self.demote_and_unlink(&topics, require_read_only).await;
        // The peer truncates the topics that it has accepted all the same, and the operator may never repeat the command.
        if result.is_err()
            && let Err(why) = self.print_diverged(Instant::now() + REPORT_TIMEOUT, format).await
        {
            eprint_line!("warning: cannot list the diverged records: {why}");
        }
        result
    }

    /// The part of [`Self::turn_around`] after whose failure the peer may have truncated some topics.
    async fn demote_and_unlink(
        &mut self,
        topics: &[MirrorTopicDescription],
        require_read_only: bool,
    ) -> anyhow::Result<()> {
        let mut adoption = None;
        for topics in topics.chunks(TOPICS_PER_CALL) {
            let without_details = |topic: &MirrorTopicDescription| MirrorTopicDescription {
                partitions: Vec::new(),
                ..topic.clone()
            };
            let request = DemoteTopicsRequest {
                link: self.name.to_owned(),
                topics: topics.iter().map(without_details).collect(),
                validate_only: false,
                require_read_only,
            };
            let response = response_of(self.peer.demote_topics(request).await)?;
            check_results(topics, &response.results)?;
            // Each call adopts the ACLs of all topics so far, so the last result counts.
            adoption = response.access;
        }
        check_adoption(self.name, adoption)?;
        let request = DeleteMirrorLinkRequest {
            name: self.name.to_owned(),
            ..DeleteMirrorLinkRequest::default()
        };
        response_of(self.local.delete_mirror_link(request).await).map(drop)
    }

    /// Waits until the peer has truncated its topics, and prints the records that it moved to stray replicas.
    async fn print_diverged(&mut self, deadline: Instant, format: OutputFormat) -> anyhow::Result<()> {
        let link = loop {
            let link = describe_one(&mut self.peer, self.name, false).await?;
            let left = link
                .topics
                .iter()
                .flat_map(|topic| &topic.partitions)
                .filter(|at| at.truncating)
                .count();
            if left == 0 {
                break link;
            }
            if Instant::now() >= deadline {
                bail!(
                    "the peer is still truncating {left} partitions; `ottla mirror status {}` there shows why",
                    self.name
                );
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        let mut rows = OutputTable::new([
            "topic",
            "partition",
            "first diverged",
            "last diverged",
            "broker",
            "stray replica",
        ]);
        for topic in link.topics {
            for (partition, diverged) in topic
                .partitions
                .into_iter()
                .filter_map(|at| Some((at.partition, at.diverged?)))
            {
                rows.push([
                    topic.name.as_str().into(),
                    partition.into(),
                    diverged.first_offset.into(),
                    (diverged.end_offset - 1).into(),
                    diverged.broker_id.into(),
                    diverged.path.into(),
                ]);
            }
        }
        rows.print_if_any(format);
        Ok(())
    }

    /// Ends a successful command.
    async fn report_diverged(&mut self, deadline: Instant, format: OutputFormat) -> anyhow::Result<ExitCode> {
        self.print_diverged(deadline, format).await?;
        eprint_line!(
            "link {} now runs on the peer, and copies from this cluster",
            self.name
        );
        Ok(ExitCode::SUCCESS)
    }
}

/// Names the topics whose treatment the list of the link's topics does not show.
fn print_other_topics(link: &MirrorLinkDescription) {
    for (topics, what) in [
        (
            &link.local_topics,
            "this cluster's own topics are not copied to the peer",
        ),
        (
            &link.added_topics,
            "these topics match the link's patterns, and are copied to the peer too",
        ),
        (
            &link.deleted_topics,
            "these promoted topics were deleted here; delete them on the peer, or a later reversal copies them back",
        ),
    ] {
        if !topics.is_empty() {
            eprint_line!("{what}: {}", topics.join(", "));
        }
    }
}

/// Fails unless the peer's ACLs and quotas follow this cluster's. The link then stays here, and keeps track of revocations.
fn check_adoption(name: &str, adoption: Option<AccessAdoption>) -> anyhow::Result<()> {
    let Some(AccessAdoption { problems, warnings }) = adoption else {
        eprint_line!(
            "warning: the peer has not confirmed that its ACLs and quotas follow this cluster's, because the link has no topics \
             or the peer runs an older release; compare `ottla acls list` on both clusters after a revocation"
        );
        return Ok(());
    };
    for warning in warnings {
        eprint_line!("warning: on the peer: {warning}");
    }
    for problem in &problems {
        eprint_line!("on the peer: {problem}");
    }
    if !problems.is_empty() {
        bail!(
            "this cluster is the primary now, but the peer's ACLs and quotas do not follow it, so a revocation would not \
             arrive there; correct that and repeat the command, or accept it with `ottla mirror delete {name}` here"
        );
    }
    Ok(())
}

fn is_unknown_topic(result: &KafkaError) -> bool {
    result.code == i32::from(protocol::ErrorCode::UnknownTopicId.code())
}

fn check_results(topics: &[MirrorTopicDescription], results: &[KafkaError]) -> anyhow::Result<()> {
    let errors = topics
        .iter()
        .zip(results)
        .filter_map(|(topic, result)| Some((&topic.name, failure(Some(result))?)));
    let count = errors
        .inspect(|(topic, error)| eprint_line!("{topic}: {error}"))
        .count();
    if count > 0 {
        bail!("the peer rejected {count} topics; correct that, and repeat the command");
    }
    Ok(())
}

impl FailbackArgs {
    pub(super) async fn run(
        self,
        client: &mut AuthenticatedAdminClient,
        format: OutputFormat,
    ) -> anyhow::Result<ExitCode> {
        let mut pair = ClusterPair::connect(client, &self.link.name, self.peer).await?;
        pair.check_not_tiered().await?;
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
            if self.link.dry_run {
                self.link.report("is turned around");
                return Ok(ExitCode::SUCCESS);
            }
            confirm(self.yes)?;
            pair.turn_around(false, format).await?;
        }
        pair.report_diverged(self.timeout.deadline(), format).await
    }
}

impl ReverseArgs {
    pub(super) async fn run(
        self,
        client: &mut AuthenticatedAdminClient,
        format: OutputFormat,
    ) -> anyhow::Result<ExitCode> {
        let mut pair = ClusterPair::connect(client, &self.link.name, self.peer).await?;
        let deadline = self.timeout.deadline();
        let Some(link) = &pair.link else {
            if self.cancel {
                bail!(
                    "the link has been turned around already; run `ottla mirror reverse` against the peer to turn it back"
                );
            }
            return pair.report_diverged(deadline, format).await;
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
        pair.check_not_tiered().await?;
        if let Some(topic) = pair.writable_in_both().await? {
            bail!(
                "topic {topic} is writable in both clusters, so the source may have records that this cluster lacks; \
                 nothing was changed; use `ottla mirror failback`"
            );
        }
        if is_promoted {
            if self.link.dry_run {
                self.link.report("is turned around");
                return Ok(ExitCode::SUCCESS);
            }
            pair.turn_around(true, format).await?;
            return pair.report_diverged(deadline, format).await;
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
            pair.set_peer_read_only(true, true).await?;
            self.link.report("is turned around");
            return Ok(ExitCode::SUCCESS);
        }
        let mut promotion = Promotion::new(request, deadline);
        let promoted = async {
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
                    Err(why) => format!("the source's topics may still be read-only ({why}); repeat the command, or add --cancel"),
                };
                return Err(error.context(outcome));
            }
        }
        pair.turn_around(true, format).await?;
        pair.report_diverged(deadline, format).await
    }
}
