//! The cluster's health: a summary, the problems, and what to do about each.
//!
//! Advice states only what the metadata or a broker shows, and its commands are complete and work in that state.

mod causes;
mod comparisons;
mod controllers;
mod damage;
mod internal_topics;
mod leader_racks;
mod mirrors;
mod partitions;
mod placement;
mod rack_loss;
#[cfg(test)]
mod rack_tests;
mod single_replicas;
mod stored_settings;
mod tables;
#[cfg(test)]
mod tests;
mod tiering;
mod turned_away;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::time::Duration;

use metadata::{ClusterImage, InternalTopicFactors};
use protocol::grpc::v1::{
    BrokerIntegrity, BrokerLogDirectory, DescribeBrokerRequest, DescribeHealthResponse,
    DescribeMirrorLinksRequest, DescribeTieringRequest, DescribeTieringResponse, DiskUse, HealthLevel,
    HealthProblem, MirrorLinkDescription, TableStatus, TopicFigures,
};
use protocol::{BrokerId, wall_ms};
use security::acl::Operation;
use tokio::time::Instant;
use tonic::Status;

use super::{denied, log_directories};
use broker::service::{AuthorizationGrant, CallerScopedBrokerService, ForwardingPolicy, fan_out};
use causes::OutOfSyncAnalyzer;
use partitions::{PartitionProblemKind, PartitionProblems};

/// How long the health check waits for a response from a broker or controller. A node that is slower is reported as a
/// problem.
const TIMEOUT: Duration = Duration::from_secs(3);
/// How long the health check waits for the controllers' racks. They only add a note, so a lost controller must not delay the
/// report for long.
const RACK_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of problems listed in a health report. The report's totals still count all of them.
const MAX_PROBLEMS: usize = 100;
/// The fractions of free disk space below which a disk is reported as a warning and as critical.
const LOW_FREE_SPACE_FRACTIONS: (f64, f64) = (0.1, 0.05);
/// The advice that the health report gives for a full disk.
const FULL_DISK_ADVICE: &str = "Lower `retention.ms` or `retention.bytes` of large topics, delete unused topics with `--purge`, or add disks or \
                         brokers. Deleted data frees its space after `file.delete.delay.ms`, or at once if the disk is full.";

/// Each broker's log directories, or the reason why they are unknown.
type LogDirsByBroker = Vec<(BrokerId, Result<Vec<BrokerLogDirectory>, String>)>;

pub(super) async fn describe(service: &CallerScopedBrokerService) -> Result<DescribeHealthResponse, Status> {
    let grant = service.authorize_cluster(Operation::Describe).map_err(denied)?;
    let report = Box::pin(build_health_report(service, grant));
    service.health(grant, report).await
}

async fn build_health_report(
    service: &CallerScopedBrokerService,
    grant: AuthorizationGrant,
) -> Result<DescribeHealthResponse, Status> {
    let image = super::whole(service)?;
    let brokers = image.live_brokers().map(|broker| broker.id);
    let disks = fan_out(brokers, Some(Instant::now() + TIMEOUT), |id| async move {
        let request = DescribeBrokerRequest {
            broker_id: id.get(),
            ..DescribeBrokerRequest::default()
        };
        Ok(log_directories::describe_broker(service, request, ForwardingPolicy::Cluster).await?)
    });
    let tiering = async {
        if !service.uses_tiering(grant) {
            return DescribeTieringResponse::default();
        }
        service
            .describe_tiering(
                grant,
                DescribeTieringRequest::default(),
                ForwardingPolicy::Cluster,
            )
            .await
    };
    let controller_racks = async {
        if !rack_loss::has_several_racks(&image) {
            return BTreeMap::new();
        }
        service
            .controller_racks(grant, Instant::now() + RACK_TIMEOUT)
            .await
    };
    let (controller_racks, tiering, tables, (quorum, controller_problems), disks, figures, links) = tokio::join!(
        controller_racks,
        tiering,
        service.tables_for_health(grant),
        controllers::observe(service),
        disks,
        service.figures(ForwardingPolicy::Cluster),
        super::mirrors::describe(service, DescribeMirrorLinksRequest::default()),
    );
    let disks = disks.into_iter().map(|(id, described)| match described {
        Ok(known) => ((id, Ok(known.log_directories)), known.integrity),
        Err(error) => ((id, Err(error.to_string())), None),
    });
    let (disks, integrity): (_, Vec<_>) = disks.unzip();
    let leader = quorum.as_ref().map(|quorum| BrokerId(quorum.leader_id));
    let voters = quorum.iter().flat_map(|quorum| &quorum.voters);
    let seen = HealthReportInputs {
        image: &image,
        controller: leader.filter(|leader| leader.get() >= 0),
        voters: voters.map(|voter| BrokerId(voter.node_id)).collect(),
        configured_voters: service.configured_voters(),
        controller_problems,
        internal_topic_factors: service.internal_topic_factors(grant),
        controller_racks,
        disks,
        integrity: integrity.into_iter().flatten().collect(),
        traffic: figures.total(),
        tiering,
        tables,
        links: links.map_or_default(|described| described.links),
    };
    Ok(seen.validate())
}

/// The metadata, quorum state and log directory details that are collected to compute the cluster health report.
struct HealthReportInputs<'a> {
    image: &'a ClusterImage,
    controller: Option<BrokerId>,
    /// The node ids of the controller quorum's voters. Empty if no controller responded.
    voters: BTreeSet<BrokerId>,
    /// How many voters this broker's `controller.quorum.voters` lists.
    configured_voters: usize,
    /// The voters that are silent or lag.
    controller_problems: Vec<HealthProblem>,
    internal_topic_factors: InternalTopicFactors,
    /// The racks of the controllers that have reported one.
    controller_racks: BTreeMap<BrokerId, String>,
    disks: LogDirsByBroker,
    integrity: Vec<BrokerIntegrity>,
    traffic: TopicFigures,
    links: Vec<MirrorLinkDescription>,
    tiering: DescribeTieringResponse,
    tables: Vec<TableStatus>,
}

fn problem(
    level: HealthLevel,
    kind: &str,
    sentence: impl Into<String>,
    advice: impl Into<String>,
) -> HealthProblem {
    HealthProblem {
        level: level.into(),
        kind: kind.to_owned(),
        sentence: sentence.into(),
        advice: advice.into(),
        ..HealthProblem::default()
    }
}

/// Lists the first few items, followed by the number of remaining ones.
fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    const MAX_NAMES_LISTED: usize = 8;
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    let mut text = items
        .iter()
        .take(MAX_NAMES_LISTED)
        .cloned()
        .collect::<Vec<_>>()
        .join(", ");
    if items.len() > MAX_NAMES_LISTED {
        let _ = write!(text, " and {} more", items.len() - MAX_NAMES_LISTED);
    }
    text
}

/// Formats a noun with its items, such as `broker 1` or `brokers 1, 2`.
fn named(noun: &str, items: impl IntoIterator<Item = impl ToString, IntoIter: ExactSizeIterator>) -> String {
    let items = items.into_iter();
    let plural = if items.len() == 1 { "" } else { "s" };
    format!("{noun}{plural} {}", list(items))
}

/// Formats a topic name as a positional argument of a suggested command, allowing for names that begin with a hyphen.
fn argument(topic: &str) -> String {
    let separator = if topic.starts_with('-') { "-- " } else { "" };
    format!("{separator}{topic}")
}

impl HealthReportInputs<'_> {
    fn validate(&self) -> DescribeHealthResponse {
        let image = self.image;
        let mut problems = Vec::new();
        if self.controller.is_none() {
            problems.push(problem(
                HealthLevel::Critical,
                "no-controller",
                "No controller is active: metadata cannot change, and no new partition leaders can be elected.",
                "Start controllers until a majority is running; `controller.quorum.voters` lists them.",
            ));
        }
        let causes = OutOfSyncAnalyzer::new(image, &self.disks);
        let mut found = PartitionProblems::find(image, &causes);
        problems.extend(comparisons::problems(image));
        let of_topics = problems.len()..problems.len() + found.problems.len();
        problems.append(&mut found.problems);
        let fenced: Vec<i32> = image
            .brokers
            .values()
            .filter(|broker| broker.fenced)
            .map(|broker| broker.id.get())
            .collect();
        problems.extend(fenced.iter().map(|id| HealthProblem {
            broker_id: Some(*id),
            ..problem(
                HealthLevel::Warning,
                "fenced-broker",
                format!("Broker {id} is down."),
                format!(
                    "Start it, or restore its connection to the controllers. If it is gone for good, run \
                     `ottla brokers unregister {id}`."
                ),
            )
        }));
        problems.extend_from_slice(&self.controller_problems);
        let mut unavailable = Vec::new();
        for (id, directories) in &self.disks {
            match directories {
                Ok(directories) => {
                    problems.extend(directories.iter().filter_map(|found| of_disk(*id, found)));
                }
                Err(why) => {
                    unavailable.push(format!("broker {id}: {why}"));
                    problems.push(HealthProblem {
                        broker_id: Some(id.get()),
                        ..problem(
                            HealthLevel::Warning,
                            "silent-broker",
                            format!("Broker {id} did not report the state of its disks: {why}."),
                            "Check its log, and whether the other brokers can reach its inter-broker listener.",
                        )
                    });
                }
            }
        }
        let placement = placement::voters(image, &self.voters, self.configured_voters).into_iter();
        let factors = self.internal_topic_factors;
        let rack_losses = rack_loss::notes(image, &self.voters, &self.controller_racks, factors);
        // `ottla doctor --before-restart` relies on this order: the kinds after damage do not endanger a restart.
        let (mut notes, warnings): (Vec<_>, Vec<_>) = placement
            .chain(damage::problems(&self.integrity))
            .chain(rack_losses)
            .chain(leader_racks::notes(image))
            .chain(internal_topics::problems(image, factors))
            .chain(single_replicas::problems(image))
            .chain(placement::shared_racks(image))
            .chain(partitions::throttled_moves(image, &causes))
            .chain(self.links.iter().filter_map(mirrors::of_link))
            .chain(tiering::problems(&self.tiering))
            .chain(tables::problems(&self.tables, &self.tiering, wall_ms()))
            .chain(stored_settings::problems(image))
            .chain(mirrors::read_only_topics(image))
            .chain(turned_away::of_setting(image.turned_away()))
            .partition(|found| found.level() == HealthLevel::Ok);
        problems.extend(warnings);
        notes.truncate(MAX_PROBLEMS);
        let mut problems_by_cause = [
            &problems[..of_topics.start],
            found.by_cause.as_slice(),
            &problems[of_topics.end..],
        ]
        .concat();
        for down in problems_by_cause
            .iter_mut()
            .filter(|problem| problem.kind == "fenced-broker")
        {
            let id = BrokerId(down.broker_id());
            if let Some(topics) = found.waiting_for.get(&id) {
                down.sentence = format!(
                    "Broker {id} is down, which leaves {} under-replicated.",
                    named("topic", topics)
                );
            }
        }
        if self.controller.is_none() {
            for found in problems
                .iter_mut()
                .chain(&mut problems_by_cause)
                .chain(&mut notes)
                .filter(|found| found.advice.contains('`'))
            {
                if found.kind != "no-controller" {
                    found
                        .advice
                        .push_str(" Changes need an active controller, so restore the quorum first.");
                }
            }
        }
        // The sort is stable, so problems of the same level keep the order above.
        problems.sort_by_key(|problem| std::cmp::Reverse(problem.level));
        problems_by_cause.sort_by_key(|problem| std::cmp::Reverse(problem.level));
        let count = |problem_kind| found.counts.get(&problem_kind).copied().unwrap_or_default();
        let directories = self
            .disks
            .iter()
            .filter_map(|(_, known)| known.as_ref().ok())
            .flatten();
        let partitions = image
            .topics
            .values()
            .map(|topic| topic.partitions.len())
            .sum::<usize>();
        let of_applications = || {
            image
                .topics
                .values()
                .filter(|topic| !topic.name.as_str().starts_with("__"))
        };
        let mut health = DescribeHealthResponse {
            level: problems
                .first()
                .map_or_else(|| HealthLevel::Ok.into(), |worst| worst.level),
            summary: String::new(),
            offline_partitions: count(PartitionProblemKind::Offline),
            under_min_isr_partitions: count(PartitionProblemKind::UnderMinIsr),
            under_replicated_partitions: found.counts.values().sum(),
            fenced_brokers: fenced,
            active_controller: self.controller.map_or(-1, BrokerId::get),
            fullest_disk: self.fullest_disk(),
            brokers: image.brokers.len() as u32,
            topics: image.topics.len() as u32,
            partitions: partitions as u32,
            application_topics: of_applications().count() as u32,
            application_partitions: of_applications().map(|topic| topic.partitions.len() as u32).sum(),
            size_bytes: directories.map(|directory| directory.replica_bytes).sum(),
            bytes_in_per_second: self.traffic.bytes_in_per_second,
            bytes_out_per_second: self.traffic.bytes_out_per_second,
            unavailable,
            problems_by_cause,
            problems,
            notes,
            integrity: self.integrity.clone(),
            blamed_brokers: found.blamed.iter().map(|id| id.get()).collect(),
        };
        health.summary = summary(&health);
        health.problems.truncate(MAX_PROBLEMS);
        health.problems_by_cause.truncate(MAX_PROBLEMS);
        health
    }

    fn fullest_disk(&self) -> Option<DiskUse> {
        let known = self
            .disks
            .iter()
            .filter_map(|(id, known)| Some((id, known.as_ref().ok()?)));
        let all =
            known.flat_map(|(id, directories)| directories.iter().map(move |directory| (id, directory)));
        let disks = all.filter(|(_, directory)| directory.total_bytes > 0);
        let (id, fullest) =
            disks.min_by(|(_, one), (_, other)| free_part(one).total_cmp(&free_part(other)))?;
        Some(DiskUse {
            broker_id: id.get(),
            path: fullest.path.clone(),
            total_bytes: fullest.total_bytes,
            usable_bytes: fullest.usable_bytes,
        })
    }
}

fn free_part(directory: &BrokerLogDirectory) -> f64 {
    directory.usable_bytes as f64 / directory.total_bytes.max(1) as f64
}

fn of_disk(id: BrokerId, directory: &BrokerLogDirectory) -> Option<HealthProblem> {
    let path = &directory.path;
    let found = if !directory.offline.is_empty() {
        problem(
            HealthLevel::Critical,
            "offline-disk",
            format!(
                "Log directory {path} of broker {id} is offline: {}.",
                directory.offline
            ),
            if directory.offline.contains("give-up-journal") {
                "Keep this disk, which is intact. Mount the journal's volume, then restart the broker."
            } else if directory.offline.contains("Permission denied") {
                "Make the broker's user the owner of the directory and its files, then restart the broker."
            } else {
                "Repair or replace the disk, then restart the broker. Only replicas whose partitions have a leader on another \
                 broker can be rebuilt."
            },
        )
    } else if !directory.full.is_empty() {
        problem(
            HealthLevel::Critical,
            "full-disk",
            format!(
                "Broker {id} rejects writes to {path}: {}.",
                directory.full.trim_end_matches('.')
            ),
            FULL_DISK_ADVICE,
        )
    } else if directory.total_bytes > 0 && free_part(directory) < LOW_FREE_SPACE_FRACTIONS.0 {
        let level = if free_part(directory) < LOW_FREE_SPACE_FRACTIONS.1 {
            HealthLevel::Critical
        } else {
            HealthLevel::Warning
        };
        let percent = (free_part(directory) * 100.0) as u32;
        problem(
            level,
            "full-disk",
            format!("The disk under {path} of broker {id} has {percent} % free."),
            FULL_DISK_ADVICE,
        )
    } else {
        return None;
    };
    Some(HealthProblem {
        broker_id: Some(id.get()),
        ..found
    })
}

/// A short summary of the health report that begins with the worst problem.
fn summary(health: &DescribeHealthResponse) -> String {
    let count =
        |count: u32, one: &str, many: &str| format!("{count} {}", if count == 1 { one } else { many });
    if health.active_controller < 0 {
        return "No controller is active.".to_owned();
    }
    for (partitions, one, many) in [
        (
            health.offline_partitions,
            "partition has no leader.",
            "partitions have no leader.",
        ),
        (
            health.under_min_isr_partitions,
            "partition rejects writes with acks=all.",
            "partitions reject writes with acks=all.",
        ),
    ] {
        if partitions > 0 {
            let harm = count(partitions, one, many);
            return match health.blamed_brokers.as_slice() {
                [] => harm,
                [only] => format!("Broker {only} is down: {harm}"),
                several => format!("Brokers {} are down: {harm}", list(several)),
            };
        }
    }
    match health.problems_by_cause.as_slice() {
        [] => format!(
            "All is well: {}, {}, {}.",
            count(health.brokers, "broker", "brokers"),
            count(health.topics, "topic", "topics"),
            count(health.partitions, "partition", "partitions"),
        ),
        [only] => only.sentence.clone(),
        [worst, others @ ..] => {
            let others = count(others.len() as u32, "other problem", "other problems");
            format!("{} And {others}.", worst.sentence)
        }
    }
}
