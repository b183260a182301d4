//! The cluster's health: one sentence, and what is behind it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::time::Duration;

use futures::future::join_all;
use metadata::configs::min_insync_replicas;
use metadata::{ClusterImage, PartitionRegistration, Topic};
use protocol::BrokerId;
use protocol::grpc::v1::{
    BrokerLogDirectory, DescribeBrokerRequest, DescribeHealthResponse, DiskUse, HealthLevel, HealthProblem,
    IsrShortfall, TopicFigures,
};
use security::acl::Operation;
use tokio::time::{Instant, timeout};
use tonic::Status;

use super::{denied, log_directories};
use crate::service::{Reach, Service};

/// How long brokers and controllers have to answer: whoever is slower is part of the picture.
const PATIENCE: Duration = Duration::from_secs(3);
/// Problems that are told; their numbers are whole.
const MOST_PROBLEMS: usize = 100;
/// Which part of a disk is free where it is time to act, and where it is late.
const LITTLE_ROOM: (f64, f64) = (0.1, 0.05);
/// What helps a full disk.
const MAKE_ROOM: &str = "Shorten `retention.ms` or `retention.bytes` of large topics, delete what is not needed, or add \
                         disks or brokers.";

/// The log directories of brokers, or why they are not known.
type Disks = Vec<(BrokerId, Result<Vec<BrokerLogDirectory>, String>)>;

pub(super) async fn describe(service: &Service) -> Result<DescribeHealthResponse, Status> {
    let grant = service.authorize_cluster(Operation::Describe).map_err(denied)?;
    service.health(grant, look(service)).await
}

async fn look(service: &Service) -> Result<DescribeHealthResponse, Status> {
    let image = super::whole(service)?;
    let brokers = image.live_brokers().map(|broker| broker.id);
    let disks = brokers.map(|id| async move {
        let request = DescribeBrokerRequest {
            broker_id: id.get(),
            ..DescribeBrokerRequest::default()
        };
        let described = timeout(
            PATIENCE,
            log_directories::describe_broker(service, request, Reach::Cluster),
        );
        let described = described.await.map_err(|_| "it does not answer".to_owned());
        let described = described.and_then(|known| known.map_err(|status| status.message().to_owned()));
        (id, described.map(|known| known.log_directories))
    });
    let (quorum, disks, figures) = tokio::join!(
        service.describe_quorum(Instant::now() + PATIENCE),
        join_all(disks),
        service.figures(Reach::Cluster),
    );
    let leader = quorum.ok().map(|quorum| BrokerId(quorum.leader_id));
    let seen = Seen {
        image: &image,
        controller: leader.filter(|leader| leader.get() >= 0),
        disks,
        traffic: figures.total(),
    };
    Ok(seen.judge())
}

/// What was found.
struct Seen<'a> {
    image: &'a ClusterImage,
    controller: Option<BrokerId>,
    disks: Disks,
    traffic: TopicFigures,
}

/// What is wrong with a partition; the worse, the earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Trouble {
    Offline,
    UnderMinIsr,
    UnderReplicated,
}

impl Trouble {
    fn of(image: &ClusterImage, topic: &Topic, partition: &PartitionRegistration) -> Option<Self> {
        let missing = partition.original().iter().any(|id| !partition.isr.contains(id));
        if partition.leader.is_none() {
            Some(Self::Offline)
        } else if partition.isr.len() < min_insync_replicas(image, &topic.name, partition) {
            Some(Self::UnderMinIsr)
        } else {
            missing.then_some(Self::UnderReplicated)
        }
    }

    fn problem(self, topic: &Topic, partitions: Vec<i32>, missing: &BTreeSet<BrokerId>) -> HealthProblem {
        let (which, them) = (list(&partitions), list(missing));
        let one = partitions.len() == 1;
        let partition = if one { "partition" } else { "partitions" };
        let back = if missing.is_empty() {
            "It is being mended; look again in a moment.".to_owned()
        } else {
            format!("Bring back {}.", brokers(missing, &them))
        };
        let (level, kind, sentence, advice) = match self {
            Self::Offline => (
                HealthLevel::Critical,
                "offline-partitions",
                format!(
                    "Nobody leads {partition} {which} of {}: clients can neither write nor read.",
                    topic.name
                ),
                format!(
                    "{back} If their disks are lost for good, `ottla partitions recover {}` goes on with what is left.",
                    topic.name
                ),
            ),
            Self::UnderMinIsr => (
                HealthLevel::Critical,
                "under-min-isr",
                format!(
                    "{} refuses records with acks=all in {partition} {which}: too few replicas are in sync.",
                    topic.name
                ),
                back,
            ),
            Self::UnderReplicated => (
                HealthLevel::Warning,
                "under-replicated",
                format!(
                    "Not all replicas of {partition} {which} of {} are in sync.",
                    topic.name
                ),
                back,
            ),
        };
        HealthProblem {
            topic: topic.name.to_string(),
            partitions,
            ..problem(level, kind, sentence, advice)
        }
    }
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

/// The first of several things, and how many more there are.
fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    const NAMED: usize = 8;
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    let mut text = items.iter().take(NAMED).cloned().collect::<Vec<_>>().join(", ");
    if items.len() > NAMED {
        let _ = write!(text, " and {} more", items.len() - NAMED);
    }
    text
}

fn brokers(ids: &BTreeSet<BrokerId>, named: &str) -> String {
    let noun = if ids.len() == 1 { "broker" } else { "brokers" };
    format!("{noun} {named}")
}

impl Seen<'_> {
    fn judge(&self) -> DescribeHealthResponse {
        let image = self.image;
        let mut problems = Vec::new();
        if self.controller.is_none() {
            problems.push(problem(
                HealthLevel::Critical,
                "no-controller",
                "No controller is active: nothing about the cluster can change, and no partition gets another leader.",
                "Start controllers until most of them run; `controller.quorum.voters` names them.",
            ));
        }
        let mut counts: BTreeMap<Trouble, u32> = BTreeMap::new();
        for topic in image.topics.values() {
            problems.extend(self.of_topic(topic, &mut counts));
        }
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
                format!("Broker {id} is away."),
                format!("Start it. If it is gone for good, `ottla brokers unregister {id}` forgets it."),
            )
        }));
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
                            format!("Broker {id} does not say how its disks are: {why}."),
                            "Look at its log, and whether its internal port can be reached from the other brokers.",
                        )
                    });
                }
            }
        }
        // Stable: what is of the same level stays in the order above.
        problems.sort_by_key(|problem| std::cmp::Reverse(problem.level));
        let count = |trouble| counts.get(&trouble).copied().unwrap_or_default();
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
        let mut health = DescribeHealthResponse {
            level: problems
                .first()
                .map_or_else(|| HealthLevel::Ok.into(), |worst| worst.level),
            summary: String::new(),
            offline_partitions: count(Trouble::Offline),
            under_min_isr_partitions: count(Trouble::UnderMinIsr),
            under_replicated_partitions: counts.values().sum(),
            fenced_brokers: fenced,
            active_controller: self.controller.map_or(-1, BrokerId::get),
            fullest_disk: self.fullest_disk(),
            brokers: image.brokers.len() as u32,
            topics: image.topics.len() as u32,
            partitions: partitions as u32,
            size_bytes: directories.map(|directory| directory.replica_bytes).sum(),
            bytes_in_per_second: self.traffic.bytes_in_per_second,
            bytes_out_per_second: self.traffic.bytes_out_per_second,
            unavailable,
            problems,
            ..DescribeHealthResponse::default()
        };
        health.summary = summary(&health);
        health.problems.truncate(MOST_PROBLEMS);
        health
    }

    /// One problem for each trouble that a topic's partitions have.
    fn of_topic(&self, topic: &Topic, counts: &mut BTreeMap<Trouble, u32>) -> Vec<HealthProblem> {
        let mut found: BTreeMap<Trouble, (Vec<i32>, BTreeSet<BrokerId>)> = BTreeMap::new();
        for (index, partition) in &topic.partitions {
            if let Some(trouble) = Trouble::of(self.image, topic, partition) {
                let (partitions, missing) = found.entry(trouble).or_default();
                partitions.push(index.get());
                let away = |id: &&BrokerId| self.image.brokers.get(*id).is_none_or(|broker| broker.fenced);
                missing.extend(partition.replicas.iter().filter(away));
                *counts.entry(trouble).or_default() += 1;
            }
        }
        let problems = found.into_iter();
        problems
            .map(|(trouble, (partitions, missing))| HealthProblem {
                shortfall: match trouble {
                    Trouble::UnderMinIsr => self.first_shortfall(topic),
                    Trouble::Offline | Trouble::UnderReplicated => None,
                },
                ..trouble.problem(topic, partitions, &missing)
            })
            .collect()
    }

    /// The state of a topic's first partition that has too few replicas in sync.
    fn first_shortfall(&self, topic: &Topic) -> Option<IsrShortfall> {
        let mut partitions = topic.partitions.values();
        let partition = partitions
            .find(|partition| Trouble::of(self.image, topic, partition) == Some(Trouble::UnderMinIsr))?;
        let missing = partition.replicas.iter().filter(|id| !partition.isr.contains(id));
        Some(IsrShortfall {
            in_sync: partition.isr.len() as u32,
            needed: min_insync_replicas(self.image, &topic.name, partition) as u32,
            missing: missing.map(|id| id.get()).collect(),
        })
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
            "Mend or replace the disk and start the broker again; its replicas are built anew from the others.",
        )
    } else if !directory.full.is_empty() {
        problem(
            HealthLevel::Critical,
            "full-disk",
            format!(
                "Broker {id} refuses records for {path}: {}.",
                directory.full.trim_end_matches('.')
            ),
            MAKE_ROOM,
        )
    } else if directory.total_bytes > 0 && free_part(directory) < LITTLE_ROOM.0 {
        let level = if free_part(directory) < LITTLE_ROOM.1 {
            HealthLevel::Critical
        } else {
            HealthLevel::Warning
        };
        let percent = (free_part(directory) * 100.0) as u32;
        problem(
            level,
            "full-disk",
            format!("The disk under {path} of broker {id} has {percent} % free."),
            MAKE_ROOM,
        )
    } else {
        return None;
    };
    Some(HealthProblem {
        broker_id: Some(id.get()),
        ..found
    })
}

/// The worst first, in one sentence.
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
            "partition refuses records with acks=all.",
            "partitions refuse records with acks=all.",
        ),
    ] {
        if partitions > 0 {
            return count(partitions, one, many);
        }
    }
    match health.problems.as_slice() {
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

#[cfg(test)]
mod tests {
    use metadata::records;
    use protocol::{
        DirectoryId, LeaderEpoch, Offset, PartitionEpoch, PartitionIndex, TopicId, TopicPartition,
    };

    use super::*;

    /// A topic with one partition for each list of in-sync replicas, of three; the first of each leads.
    fn image(partitions: &[&[i32]]) -> ClusterImage {
        let topic = TopicId::random();
        let name = "orders".parse().expect("a topic's name");
        let mut made = vec![records::topic_record(topic, &name)];
        for (index, isr) in (0..).zip(partitions) {
            let isr: Vec<BrokerId> = isr.iter().copied().map(BrokerId).collect();
            let partition = PartitionRegistration {
                replicas: vec![BrokerId(1), BrokerId(2), BrokerId(3)],
                directories: vec![DirectoryId::ZERO; 3],
                leader: isr.first().copied(),
                isr,
                elr: Vec::new(),
                leader_epoch: LeaderEpoch(1),
                partition_epoch: PartitionEpoch(1),
                adding: Vec::new(),
                removing: Vec::new(),
            };
            let tp = TopicPartition::new(topic, PartitionIndex(index));
            made.push(records::partition_record(tp, &partition));
        }
        let mut image = ClusterImage::default().speculate(&made).expect("fits");
        image.offset = Some(Offset(1));
        image
    }

    fn disk(usable_bytes: u64, offline: &str) -> BrokerLogDirectory {
        BrokerLogDirectory {
            path: "/data".to_owned(),
            offline: offline.to_owned(),
            total_bytes: 100,
            usable_bytes,
            replica_bytes: 7,
            ..BrokerLogDirectory::default()
        }
    }

    fn judge(image: &ClusterImage, disks: Disks) -> DescribeHealthResponse {
        let seen = Seen {
            image,
            controller: Some(BrokerId(1)),
            disks,
            traffic: TopicFigures::default(),
        };
        seen.judge()
    }

    fn kinds(health: &DescribeHealthResponse) -> Vec<&str> {
        health
            .problems
            .iter()
            .map(|problem| problem.kind.as_str())
            .collect()
    }

    #[test]
    fn a_healthy_cluster_has_no_problems() {
        let health = judge(
            &image(&[&[1, 2, 3], &[2, 1, 3]]),
            vec![(BrokerId(1), Ok(vec![disk(60, "")]))],
        );
        assert_eq!((health.level(), kinds(&health).len()), (HealthLevel::Ok, 0));
        assert!(health.summary.starts_with("All is well"), "{}", health.summary);
        assert_eq!((health.partitions, health.size_bytes), (2, 7));
    }

    #[test]
    fn partitions_are_counted_by_what_is_wrong_and_the_worst_comes_first() {
        let health = judge(&image(&[&[1, 2], &[1], &[], &[3, 2, 1]]), Vec::new());
        assert_eq!(
            kinds(&health),
            ["offline-partitions", "under-min-isr", "under-replicated"]
        );
        assert_eq!(health.level(), HealthLevel::Critical);
        let counts = (
            health.offline_partitions,
            health.under_min_isr_partitions,
            health.under_replicated_partitions,
        );
        assert_eq!(counts, (1, 1, 3));
        assert_eq!(health.summary, "1 partition has no leader.");
        let offline = &health.problems[0];
        assert_eq!(
            (offline.topic.as_str(), offline.partitions.as_slice()),
            ("orders", &[2][..])
        );
        assert!(offline.advice.contains("brokers 1, 2, 3"), "{}", offline.advice);
    }

    #[test]
    fn disks_are_told_before_they_are_full() {
        let disks = vec![
            (BrokerId(1), Ok(vec![disk(9, "")])),
            (BrokerId(2), Ok(vec![disk(4, ""), disk(50, "I/O error")])),
            (BrokerId(3), Err("it does not answer".to_owned())),
        ];
        let health = judge(&image(&[&[1, 2, 3]]), disks);
        assert_eq!(
            kinds(&health),
            ["full-disk", "offline-disk", "full-disk", "silent-broker"]
        );
        let fullest = health.fullest_disk.as_ref().expect("one");
        assert_eq!((fullest.broker_id, fullest.usable_bytes), (2, 4));
        assert_eq!(health.unavailable.len(), 1);
        assert!(health.summary.contains("4 % free"), "{}", health.summary);
    }
}
