//! The reassignment JSON file of `kafka-reassign-partitions`.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, ensure};
use protocol::grpc::v1::{AssignedTopic, DescribeBrokerRequest, DescribeBrokerResponse, PartitionTarget};
use serde::Deserialize;

use crate::admin::{AuthenticatedAdminClient, response_of};
use crate::printable::eprint_line;

/// The targets of a plan.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Plan {
    pub(crate) targets: Vec<PartitionTarget>,
    /// For each broker, the log directory of each topic and partition for which the plan names one.
    directories: BTreeMap<i32, NamedDirectories>,
}

type NamedDirectories = BTreeMap<(String, i32), String>;

impl Plan {
    pub(super) fn of(target: PartitionTarget) -> Self {
        Self {
            targets: vec![target],
            ..Self::default()
        }
    }

    /// Fails if the plan moves a replica between the directories of its broker. Kafka's tool names the directories in every
    /// rollback plan, so a name alone does not show that.
    pub(crate) async fn check_directories(&self, admin: &mut AuthenticatedAdminClient) -> anyhow::Result<()> {
        for (&broker_id, named) in &self.directories {
            let replica = |(topic, partition): &(String, i32)| AssignedTopic {
                topic: topic.clone(),
                partitions: vec![*partition],
            };
            let request = DescribeBrokerRequest {
                broker_id,
                sizes_of: named.keys().map(replica).collect(),
            };
            // A rollback must not need the broker whose failure has caused it.
            let described = response_of(admin.describe_broker(request).await);
            let is_followed = match described {
                Ok(described) => directories_are_followed(broker_id, named, &described)?,
                Err(_) => false,
            };
            if !is_followed {
                eprint_line!(
                    "warning: broker {broker_id} chooses the log directories of its replicas itself, which may differ from the plan's"
                );
            }
        }
        Ok(())
    }
}

/// Whether each replica is, or will be, in the directory that the plan names.
fn directories_are_followed(
    broker_id: i32,
    named: &NamedDirectories,
    broker: &DescribeBrokerResponse,
) -> anyhow::Result<bool> {
    let is_same = |one: &str, other: &str| Path::new(one) == Path::new(other);
    if let [only] = &broker.log_directories[..] {
        return Ok(named.values().all(|path| is_same(path, &only.path)));
    }
    for held in &broker.sizes {
        let (topic, partition) = (&held.topic, held.partition);
        let wanted = named.get(&(topic.clone(), partition));
        ensure!(
            wanted.is_none_or(|path| is_same(path, &held.log_directory)),
            "the plan moves partition {partition} of {topic} to another log directory of broker {broker_id}; use Apache Kafka's \
             kafka-reassign-partitions for that, or write \"any\" in log_dirs"
        );
    }
    Ok(broker.sizes.len() == named.len())
}

#[derive(Debug, Deserialize)]
struct ReassignmentPlan {
    #[serde(default = "first_version")]
    version: i32,
    partitions: Vec<ReassignmentPlanEntry>,
}

#[derive(Debug, Deserialize)]
struct ReassignmentPlanEntry {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    /// The log directories on the brokers. `any` lets the cluster choose.
    #[serde(default)]
    log_dirs: Vec<String>,
}

const fn first_version() -> i32 {
    1
}

/// Reads a plan, as Kafka's tool writes it or as an editor saves it.
pub(crate) fn read(path: &Path) -> anyhow::Result<Plan> {
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    parse(&text).with_context(|| format!("{} is not a valid reassignment plan", path.display()))
}

fn parse(text: &str) -> anyhow::Result<Plan> {
    let plan: ReassignmentPlan = serde_json::from_str(text.trim_start_matches('\u{feff}'))?;
    ensure!(
        plan.version == first_version(),
        "the plan's version is {}; only version 1 is supported",
        plan.version
    );
    let mut parsed = Plan::default();
    for entry in plan.partitions {
        let ReassignmentPlanEntry {
            topic,
            partition,
            replicas,
            log_dirs,
        } = entry;
        ensure!(
            !replicas.is_empty(),
            "partition {partition} of {topic} has no replicas"
        );
        ensure!(
            log_dirs.is_empty() || log_dirs.len() == replicas.len(),
            "partition {partition} of {topic} has {} replicas, but {} log directories",
            replicas.len(),
            log_dirs.len()
        );
        for (broker, path) in replicas.iter().zip(log_dirs).filter(|(_, path)| path != "any") {
            let named = parsed.directories.entry(*broker).or_default();
            named.insert((topic.clone(), partition), path);
        }
        parsed.targets.push(PartitionTarget {
            topic,
            partition,
            replicas,
            replication_factor: None,
            unpin: false,
        });
    }
    Ok(parsed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_is_parsed_regardless_of_how_it_was_saved() {
        let plain = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[2,3],"log_dirs":["any","any"]}]}"#;
        let saved = format!("\u{feff}{}\r\n", plain.replace(',', ",\r\n  "));
        let read = parse(plain).expect("a plan");
        assert_eq!(read, parse(&saved).expect("the same plan"));
        assert_eq!(
            (
                read.targets[0].topic.as_str(),
                read.targets[0].replicas.as_slice()
            ),
            ("t", &[2, 3][..])
        );
    }

    #[test]
    fn named_directories_are_an_error_only_if_a_replica_would_move_within_its_broker() {
        use protocol::grpc::v1::{BrokerLogDirectory, ReplicaSize};

        let text = r#"{"partitions":[{"topic":"t","partition":0,"replicas":[1,2],"log_dirs":["/a","any"]}]}"#;
        let plan = parse(text).expect("a plan");
        assert_eq!(Vec::from_iter(plan.directories.keys()), [&1]);
        let check = |paths: &[&str], held_in: Option<&str>| {
            let directory = |path: &&str| BrokerLogDirectory {
                path: (*path).to_owned(),
                ..BrokerLogDirectory::default()
            };
            let replica = |path: &str| ReplicaSize {
                topic: "t".to_owned(),
                log_directory: path.to_owned(),
                ..ReplicaSize::default()
            };
            let broker = DescribeBrokerResponse {
                log_directories: paths.iter().map(directory).collect(),
                sizes: held_in.map(replica).into_iter().collect(),
                ..DescribeBrokerResponse::default()
            };
            directories_are_followed(1, &plan.directories[&1], &broker).ok()
        };
        assert_eq!(check(&["/a/"], None), Some(true));
        assert_eq!(check(&["/b"], Some("/b")), Some(false));
        assert_eq!(check(&["/a", "/b"], Some("/a")), Some(true));
        assert_eq!(check(&["/a", "/b"], None), Some(false));
        assert_eq!(check(&["/a", "/b"], Some("/b")), None);
    }

    #[test]
    fn unsupported_plans_are_rejected_with_a_reason() {
        for (text, words) in [
            (r#"{"version":2,"partitions":[]}"#, "version is 2"),
            (
                r#"{"partitions":[{"topic":"t","partition":0,"replicas":[]}]}"#,
                "no replicas",
            ),
            (
                r#"{"partitions":[{"topic":"t","partition":0,"replicas":[1],"log_dirs":["/d","/e"]}]}"#,
                "2 log directories",
            ),
            ("{", "EOF"),
        ] {
            let error = parse(text).expect_err("no plan").to_string();
            assert!(error.contains(words), "{error}");
        }
    }
}
