//! The steps with which `ottla mirror failback` and `ottla mirror reverse` turn a link between two Ottla clusters around.
//!
//! Both run against the cluster that has the link, and also call its source, the *peer*. The link on this cluster is
//! deleted last, so an interrupted command can be repeated. At no point do both clusters accept writes because of it.

use std::collections::HashSet;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use metadata::configs::{TURNED_AWAY_KEY, TurnedAway};
use mirror::link::reversal::reverse_settings;
use protocol::grpc::v1::{
    AccessAdoption, AlterMirrorLinkRequest, CreateMirrorLinkRequest, CreateMirrorLinkResponse,
    DeleteMirrorLinkRequest, DemoteTopicsRequest, KafkaError, MirrorLinkDescription, MirrorLinkSettings,
    MirrorTopicDescription, SetTopicsReadOnlyRequest,
};

use super::arrivals::{self, Departure, MoveClientsArgs};
use super::move_checks::check_clients_can_move;
use super::repeated_changes::repeat_on_peer;
use super::{describe, describe_one, turn_away};
use crate::admin::output::OutputTable;
use crate::admin::{AuthenticatedAdminClient, ConnectionArgs, OutputFormat, failure, response_of};
use crate::printable::eprint_line;

const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// How long a command that fails after the demotion still waits to list the diverged records.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of topics in one call.
const TOPICS_PER_CALL: usize = 500;

/// How to reach the peer, and how the peer reaches this cluster.
#[derive(Debug, clap::Args)]
pub(super) struct PeerArgs {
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
    /// Go on even if the link's source lets clients read what this cluster's authorizer keeps from them.
    #[arg(long)]
    accept_new_readers: bool,
}

/// Clients for both clusters of a link.
pub(super) struct ClusterPair<'a> {
    name: &'a str,
    pub(super) local: &'a mut AuthenticatedAdminClient,
    peer: AuthenticatedAdminClient,
    /// The link on this cluster, or `None` if it has been turned around already.
    pub(super) link: Option<MirrorLinkDescription>,
    /// The topics that are promoted here, and neither read-only nor mirrors at the peer. It may have deleted them.
    unfenced: Vec<MirrorTopicDescription>,
    /// The settings of the link in the opposite direction.
    reverse: MirrorLinkSettings,
    accept_new_readers: bool,
    /// `ottla.clients.turned.away` at the peer.
    pub(super) peer_turns_away: TurnedAway,
    /// Whether the peer has rejected a change of an ACL, a quota or a group setting that was made here.
    peer_lacks_changes: bool,
    departure: Departure,
}

impl<'a> ClusterPair<'a> {
    /// Connects to the peer, and checks that it is the link's source and can reach this cluster.
    pub(super) async fn connect(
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
            ..link.as_ref().map_or_default(reverse_settings)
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
            accept_new_readers: arguments.accept_new_readers,
            peer_turns_away: TurnedAway::from_value(&theirs.clients_turned_away),
            peer_lacks_changes: false,
            departure: Departure::default(),
        };
        if pair.link.is_some() {
            let reached = pair.create_reverse_link(true, false).await?.source_cluster_id;
            if reached != ours.cluster_id {
                bail!(
                    "the reverse address leads to cluster {reached}, but this is cluster {}",
                    ours.cluster_id
                );
            }
        }
        Ok(pair)
    }

    /// Creates the link on the peer.
    async fn create_reverse_link(
        &mut self,
        validate_only: bool,
        check_redirects: bool,
    ) -> anyhow::Result<CreateMirrorLinkResponse> {
        let request = CreateMirrorLinkRequest {
            name: self.name.to_owned(),
            settings: Some(self.reverse.clone()),
            validate_only,
            replace: true,
            follow_retention: false,
            accept_new_readers: self.accept_new_readers,
            check_redirects,
        };
        let created = response_of(self.peer.create_mirror_link(request).await);
        created.context("the peer cannot create the reverse link")
    }

    /// Returns a topic to which clients can write in both clusters.
    pub(super) async fn writable_in_both(&mut self) -> anyhow::Result<Option<String>> {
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
    pub(super) async fn set_peer_read_only(
        &mut self,
        read_only: bool,
        validate_only: bool,
    ) -> anyhow::Result<()> {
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

    /// Fails unless the peer's clients can be moved here.
    pub(super) async fn check_move(&mut self) -> anyhow::Result<()> {
        let mut problems = self.create_reverse_link(true, true).await?.redirect_problems;
        if arrivals::is_previous_release(&mut self.peer).await {
            problems.push("any listener: it runs an older release".to_owned());
        }
        self.departure.needs_bootstrap_name = !problems.is_empty();
        for problem in problems {
            eprint_line!(
                "warning: some clients will move only once their bootstrap name leads here, and only if they look it up again, because the \
                 source cannot redirect those of {problem}"
            );
        }
        let connected = arrivals::list(&mut self.peer, false).await.clients;
        self.departure.connected.extend(connected);
        self.departure.began = (!self.peer_turns_away.affects_all_requests()).then(Instant::now);
        // Clients that are turned away already gain nothing from a refusal.
        let Some(link) = self
            .link
            .as_ref()
            .filter(|_| !self.peer_turns_away.affects_all_requests())
        else {
            return Ok(());
        };
        let unable = |cluster: &str| {
            format!(
                "nothing was changed, because {cluster} cannot turn clients away, which needs AlterConfigs on the cluster"
            )
        };
        turn_away::set(&mut self.peer, TurnedAway::Everybody, true)
            .await
            .with_context(|| unable("the source"))?;
        if link.state != "promoted" {
            turn_away::set(self.local, TurnedAway::UntilPromoted, true)
                .await
                .with_context(|| unable("this cluster"))?;
        }
        check_clients_can_move(self.local, &mut self.peer, link).await
    }

    /// Fails if the link has been turned around without `--move-clients`, because a repetition with it changes nothing.
    pub(super) fn check_not_too_late_to_move(&self) -> anyhow::Result<()> {
        if self.link.is_none() && self.peer_turns_away != TurnedAway::Everybody {
            bail!(
                "no client was moved, and the peer still serves them; to send all of them away now, run `ottla configs alter \
                 --cluster --set {TURNED_AWAY_KEY}=true` against the peer"
            );
        }
        Ok(())
    }

    /// Makes the peer's clients wait between two transactions. This cluster does not serve them before its promotion, because the
    /// bootstrap name may lead here already, and a mirror would give them final errors.
    pub(super) async fn drain_peer(
        &mut self,
        drain_timeout: Duration,
        deadline: Instant,
    ) -> anyhow::Result<()> {
        let setting = match turned_away(self.local, self.name).await? {
            TurnedAway::Everybody => TurnedAway::Everybody,
            _ => TurnedAway::UntilPromoted,
        };
        turn_away::set_everywhere(self.local, setting, deadline).await?;
        turn_away::drain(&mut self.peer, self.peer_turns_away, drain_timeout, deadline).await?;
        self.peer_turns_away = TurnedAway::UntilPromoted;
        Ok(())
    }

    /// Makes the peer's clients wait at once, when this cluster's topics are promoted.
    pub(super) async fn hold_peer(&mut self, deadline: Instant) -> anyhow::Result<()> {
        if self.peer_turns_away != TurnedAway::Everybody {
            self.peer_turns_away = TurnedAway::UntilPromoted;
        }
        turn_away::set_everywhere(&mut self.peer, self.peer_turns_away, deadline).await
    }

    /// Sends the peer's waiting clients away. The demotion of its first topic does that too, but it may have failed, or had no topic.
    async fn release_clients(&mut self) -> anyhow::Result<()> {
        if self.peer_turns_away == TurnedAway::UntilPromoted {
            let set = turn_away::set(&mut self.peer, TurnedAway::Everybody, false).await;
            set.context("the source's clients are still waiting; repeat the command")?;
            self.peer_turns_away = TurnedAway::Everybody;
            eprint_line!("this cluster accepts writes, and the source's clients can come here now");
        }
        Ok(())
    }

    /// Cancels the promotion, and only then lets the peer accept writes and clients again.
    pub(super) async fn cancel_reversal(&mut self) -> anyhow::Result<()> {
        let request = AlterMirrorLinkRequest {
            name: self.name.to_owned(),
            paused: Some(false),
            ..AlterMirrorLinkRequest::default()
        };
        response_of(self.local.alter_mirror_link(request).await)?;
        self.set_peer_read_only(false, false).await?;
        // A promotion whose response was lost may have finished. The clients then belong here.
        if describe_one(self.local, self.name, false).await?.state == "promoted" {
            bail!("all of the link's topics have been promoted here");
        }
        if turned_away(&mut self.peer, self.name).await? != TurnedAway::Nobody {
            turn_away::set(&mut self.peer, TurnedAway::Nobody, false).await?;
            eprint_line!("the source serves its clients again; their bootstrap name must lead there");
        }
        if turned_away(self.local, self.name).await? == TurnedAway::UntilPromoted {
            turn_away::set(self.local, TurnedAway::Nobody, false).await?;
        }
        Ok(())
    }

    /// Makes the peer a mirror of this cluster's promoted topics, and deletes the link here.
    pub(super) async fn turn_around(
        &mut self,
        require_read_only: bool,
        format: OutputFormat,
    ) -> anyhow::Result<()> {
        // The promotion has removed the key, but one that an interrupted command began may have ended before this command set it.
        if turned_away(self.local, self.name).await? != TurnedAway::Nobody {
            turn_away::set(self.local, TurnedAway::Nobody, false).await?;
        }
        let link = match self.link_peer().await {
            Ok(link) => link,
            // The clients can still come by their bootstrap name.
            Err(error) => return self.release_clients().await.and(Err(error)),
        };
        let result = self.demote_and_unlink(&link.topics, require_read_only).await;
        let result = result.and(self.release_clients().await);
        // The peer truncates the topics that it has accepted all the same, and the operator may never repeat the command.
        if result.is_err()
            && let Err(why) = self.print_diverged(Instant::now() + REPORT_TIMEOUT, format).await
        {
            eprint_line!("warning: cannot list the diverged records: {why}");
        }
        result
    }

    /// Creates the link on the peer, and returns the one here.
    async fn link_peer(&mut self) -> anyhow::Result<MirrorLinkDescription> {
        let link = describe_one(self.local, self.name, false).await?;
        self.peer_lacks_changes = !repeat_on_peer(self.local, &mut self.peer, &link).await?;
        self.create_reverse_link(false, false).await?;
        Ok(link)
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
            self.release_clients().await?;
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
    pub(super) async fn report(
        &mut self,
        clients: &MoveClientsArgs,
        deadline: Instant,
        format: OutputFormat,
    ) -> anyhow::Result<ExitCode> {
        self.print_diverged(deadline, format).await?;
        eprint_line!(
            "link {} now runs on the peer, and copies from this cluster",
            self.name
        );
        let code = if clients.move_clients {
            clients
                .wait_for_clients(self.local, &mut self.peer, &self.departure)
                .await
        } else {
            ExitCode::SUCCESS
        };
        if self.peer_lacks_changes {
            bail!("the link is turned around, but the peer has rejected the changes above; make them there");
        }
        Ok(code)
    }
}

/// A cluster's current `ottla.clients.turned.away`.
async fn turned_away(cluster: &mut AuthenticatedAdminClient, link: &str) -> anyhow::Result<TurnedAway> {
    Ok(TurnedAway::from_value(
        &describe(cluster, link, false).await?.clients_turned_away,
    ))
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
            "warning: the peer has not confirmed that its ACLs and quotas follow this cluster's, because the link has no topics; \
             compare `ottla acls list` on both clusters after a revocation"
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
