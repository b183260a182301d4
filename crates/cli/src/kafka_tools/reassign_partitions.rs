//! `kafka-reassign-partitions`.

use std::collections::{BTreeMap, BTreeSet};
use std::{path::PathBuf, process::ExitCode};

use anyhow::{Context, ensure};
use protocol::grpc::v1::{
    AdminAlterReassignmentsRequest, DescribeTopicsRequest, ListBrokersRequest, ListReassignmentsRequest,
    PartitionTarget, Reassignment,
};
use serde_json::{Value, json};

use super::{connection::ToolConnectionArgs, throttles};
use crate::admin::{AuthenticatedAdminClient, check, moving, read_reassignment_plan, response_of};
use crate::printable::{eprint_line, print_line};

/// The replicas of each topic and partition.
type Assignment = BTreeMap<(String, i32), Vec<i32>>;

/// Move partitions between brokers.
#[derive(Debug, clap::Parser)]
#[command(name = "kafka-reassign-partitions", group = clap::ArgGroup::new("action").required(true))]
pub(super) struct ReassignPartitionsArgs {
    #[command(flatten)]
    connection: ToolConnectionArgs,
    /// Propose a plan that spreads topics over brokers.
    #[arg(long, group = "action", requires_all = ["topics_to_move_json_file", "broker_list"])]
    generate: bool,
    /// Start the plan's reassignments.
    #[arg(long, group = "action")]
    execute: bool,
    /// Report the plan's progress, and remove the throttles once all reassignments have ended.
    #[arg(long, group = "action")]
    verify: bool,
    /// Cancel the plan's reassignments.
    #[arg(long, group = "action")]
    cancel: bool,
    /// List the reassignments in progress.
    #[arg(long, group = "action")]
    list: bool,
    /// The plan.
    #[arg(long, value_name = "FILE", required_unless_present_any = ["generate", "list"], conflicts_with_all = ["generate", "list"])]
    reassignment_json_file: Option<PathBuf>,
    /// The topics for --generate, as `{"topics": [{"topic": "orders"}]}`.
    #[arg(long, value_name = "FILE")]
    topics_to_move_json_file: Option<PathBuf>,
    /// The brokers for --generate.
    #[arg(long, value_name = "ID,ID…", value_delimiter = ',')]
    broker_list: Vec<i32>,
    /// Ignore racks in --generate.
    #[arg(long)]
    disable_rack_aware: bool,
    /// Execute the plan although reassignments are in progress.
    #[arg(long)]
    additional: bool,
    /// Limit the moves to this many bytes per second on each broker.
    #[arg(long, value_name = "RATE", conflicts_with_all = ["generate", "verify", "cancel", "list"])]
    throttle: Option<u64>,
    /// Keep the throttles after --verify or --cancel.
    #[arg(long)]
    preserve_throttles: bool,
    /// Reject a reassignment that changes the number of replicas.
    #[arg(long)]
    disallow_replication_factor_change: bool,
}

impl ReassignPartitionsArgs {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let mut plan = Assignment::new();
        let file = self.reassignment_json_file.as_deref();
        let written = file.map(read_reassignment_plan).transpose()?.unwrap_or_default();
        if let Some(file) = file {
            for target in written.targets.iter().cloned() {
                let key = (target.topic, target.partition);
                ensure!(
                    !plan.contains_key(&key),
                    "the plan lists {}-{} twice",
                    key.0,
                    key.1
                );
                plan.insert(key, target.replicas);
            }
            ensure!(!plan.is_empty(), "{} lists no partitions", file.display());
        }
        self.connection.run(async |mut session| {
            let admin = &mut session.admin;
            if self.generate {
                self.propose(admin).await?;
            } else if self.list {
                print_moves(&moves(admin).await?);
            } else if self.execute {
                written.check_directories(admin).await?;
                self.start(admin, &plan).await?;
            } else {
                self.finish(admin, &plan).await?;
            }
            Ok(ExitCode::SUCCESS)
        })
    }

    async fn propose(&self, admin: &mut AuthenticatedAdminClient) -> anyhow::Result<()> {
        let file = self
            .topics_to_move_json_file
            .as_ref()
            .context("--generate needs --topics-to-move-json-file")?;
        let text =
            std::fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
        let names = topic_names(&text).filter(|names| !names.is_empty());
        let names = names.with_context(|| {
            format!(
                r#"{} is not of the form {{"topics": [{{"topic": "orders"}}]}}"#,
                file.display()
            )
        })?;
        let current = assignment(admin, names).await?;
        let registered = response_of(admin.list_brokers(ListBrokersRequest {}).await)?.brokers;
        let mut racks = BTreeMap::new();
        for &id in &self.broker_list {
            let broker = registered.iter().find(|broker| broker.broker_id == id);
            let broker = broker.with_context(|| format!("broker {id} of --broker-list is not registered"))?;
            racks.insert(
                id,
                if self.disable_rack_aware {
                    ""
                } else {
                    broker.rack.as_str()
                },
            );
        }
        let proposed = spread(&current, &racks)?;
        print_line!("Current partition replica assignment");
        print_line!("{}", to_json(&current));
        print_line!("");
        print_line!("Proposed partition reassignment configuration");
        print_line!("{}", to_json(&proposed));
        Ok(())
    }

    async fn start(&self, admin: &mut AuthenticatedAdminClient, plan: &Assignment) -> anyhow::Result<()> {
        let mut moving = moves(admin).await?;
        ensure!(
            self.additional || moving.is_empty(),
            "reassignments are in progress: wait for them, or add --additional"
        );
        let mut current = assignment(admin, topics_of(plan)).await?;
        current.retain(|key, _| plan.contains_key(key));
        for (key @ (topic, partition), target) in plan {
            let replicas = current
                .get(key)
                .with_context(|| format!("partition {topic}-{partition} does not exist"))?;
            let without =
                |all: &[i32], others: &[i32]| all.iter().copied().filter(|id| !others.contains(id)).collect();
            moving.push(Reassignment {
                topic: topic.clone(),
                partition: *partition,
                target: target.clone(),
                adding: without(target, replicas),
                removing: without(replicas, target),
                ..Reassignment::default()
            });
        }
        print_line!("Current partition replica assignment");
        print_line!("");
        print_line!("{}", to_json(&current));
        print_line!("");
        print_line!("To roll back, execute this assignment as a plan.");
        if let Some(rate) = self.throttle {
            throttles::set(admin, &moving, rate).await?;
        }
        self.submit(admin, plan, "started").await
    }

    /// Runs --verify or --cancel.
    async fn finish(&self, admin: &mut AuthenticatedAdminClient, plan: &Assignment) -> anyhow::Result<()> {
        let moving = moves(admin)
            .await?
            .into_iter()
            .map(|moved| ((moved.topic, moved.partition), Vec::new()));
        let (own, others): (Assignment, Assignment) = moving.partition(|(key, _)| plan.contains_key(key));
        if self.verify {
            let current = assignment(admin, topics_of(plan)).await?;
            print_line!("Status of partition reassignment:");
            for (key @ (topic, partition), target) in plan {
                let replicas = current
                    .get(key)
                    .with_context(|| format!("partition {topic}-{partition} does not exist"))?;
                if own.contains_key(key) {
                    print_line!("Reassignment of partition {topic}-{partition} is still in progress.");
                } else if replicas == target {
                    print_line!("Reassignment of partition {topic}-{partition} is completed.");
                } else {
                    print_line!(
                        "Partition {topic}-{partition} is not moving, and has the replicas {} rather than {}.",
                        ids(replicas),
                        ids(target)
                    );
                }
            }
        } else if own.is_empty() {
            print_line!("None of the plan's partitions is being reassigned.");
        } else {
            self.submit(admin, &own, "cancelled").await?;
        }
        if !self.preserve_throttles && others.is_empty() && (self.cancel || own.is_empty()) {
            throttles::clear(admin, &topics_of(plan)).await?;
        }
        Ok(())
    }

    /// Sends the targets to the controller. One without replicas cancels its partition's reassignment.
    async fn submit(
        &self,
        admin: &mut AuthenticatedAdminClient,
        targets: &Assignment,
        verb: &str,
    ) -> anyhow::Result<()> {
        let partitions = targets
            .clone()
            .into_iter()
            .map(|((topic, partition), replicas)| PartitionTarget {
                topic,
                partition,
                replicas,
                ..PartitionTarget::default()
            });
        let request = AdminAlterReassignmentsRequest {
            partitions: partitions.collect(),
            allow_replication_factor_change: !self.disallow_replication_factor_change,
        };
        let results = response_of(admin.admin_alter_reassignments(request).await)?.results;
        let mut accepted = Vec::new();
        for ((topic, partition), result) in targets.keys().zip(&results) {
            match check(Some(result)) {
                Ok(()) => accepted.push(format!("{topic}-{partition}")),
                Err(error) => eprint_line!("{topic}-{partition}: {error}"),
            }
        }
        ensure!(
            accepted.len() == targets.len(),
            "only {} of {} reassignments were {verb}",
            accepted.len(),
            targets.len()
        );
        let plural = if accepted.len() == 1 { "" } else { "s" };
        print_line!(
            "Successfully {verb} partition reassignment{plural} for {}",
            accepted.join(",")
        );
        Ok(())
    }
}

async fn moves(admin: &mut AuthenticatedAdminClient) -> anyhow::Result<Vec<Reassignment>> {
    Ok(response_of(
        admin
            .list_reassignments(ListReassignmentsRequest::default())
            .await,
    )?
    .reassignments)
}

/// The replicas of each partition. Those of a moving one are its target, so that no plan raises its replication factor.
async fn assignment(admin: &mut AuthenticatedAdminClient, names: Vec<String>) -> anyhow::Result<Assignment> {
    let mut current = Assignment::new();
    for topic in response_of(admin.describe_topics(DescribeTopicsRequest { names }).await)?.topics {
        check(topic.error.as_ref()).with_context(|| format!("topic {}", topic.name))?;
        for partition in topic.partitions {
            current.insert(
                (topic.name.clone(), partition.partition),
                moving::target(&partition),
            );
        }
    }
    Ok(current)
}

/// Spreads leaders and replicas evenly over the brokers in `racks`, and each partition over as many racks as possible.
fn spread(current: &Assignment, racks: &BTreeMap<i32, &str>) -> anyhow::Result<Assignment> {
    let mut load: BTreeMap<i32, usize> = racks.keys().map(|&id| (id, 0)).collect();
    let mut proposed = Assignment::new();
    for ((key, replicas), &leader) in current.iter().zip(racks.keys().cycle()) {
        let mut chosen = vec![leader];
        while chosen.len() < replicas.len() {
            let in_rack = |id: i32| chosen.iter().filter(|other| racks[*other] == racks[&id]).count();
            let free = racks.keys().copied().filter(|id| !chosen.contains(id));
            let next = free.min_by_key(|&id| (in_rack(id), load[&id], id < leader));
            let next = next.with_context(|| {
                format!(
                    "topic {} has {} replicas: add brokers to --broker-list",
                    key.0,
                    replicas.len()
                )
            })?;
            *load.entry(next).or_default() += 1;
            chosen.push(next);
        }
        proposed.insert(key.clone(), chosen);
    }
    Ok(proposed)
}

fn topic_names(text: &str) -> Option<Vec<String>> {
    let file: Value = serde_json::from_str(text.trim_start_matches('\u{feff}')).ok()?;
    let topics = file["topics"].as_array()?.iter();
    topics
        .map(|entry| entry["topic"].as_str().map(str::to_owned))
        .collect()
}

fn topics_of(plan: &Assignment) -> Vec<String> {
    let names: BTreeSet<_> = plan.keys().map(|(topic, _)| topic.clone()).collect();
    names.into_iter().collect()
}

fn to_json(assignment: &Assignment) -> String {
    let partitions = assignment.iter().map(|((topic, partition), replicas)| {
        let log_dirs = vec!["any"; replicas.len()];
        json!({"topic": topic, "partition": partition, "replicas": replicas, "log_dirs": log_dirs})
    });
    // Scripts find the plan by its first key.
    format!(
        r#"{{"version":1,"partitions":{}}}"#,
        partitions.collect::<Value>()
    )
}

fn ids(brokers: &[i32]) -> String {
    brokers.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}

fn print_moves(moves: &[Reassignment]) {
    if moves.is_empty() {
        print_line!("No partition reassignments found.");
        return;
    }
    print_line!("Current partition reassignments:");
    for moved in moves {
        let replicas = [&moved.target[..], &moved.removing[..]].concat();
        let lists = [
            ("replicas", &replicas),
            ("adding", &moved.adding),
            ("removing", &moved.removing),
        ];
        let lists = lists.iter().filter(|(_, list)| !list.is_empty());
        let lists: Vec<_> = lists
            .map(|(label, list)| format!("{label}: {}.", ids(list)))
            .collect();
        print_line!("{}-{}: {}", moved.topic, moved.partition, lists.join(" "));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proposal_is_even_and_spans_racks() {
        let current = (0..8)
            .map(|partition| (("t".to_owned(), partition), vec![8, 9]))
            .collect();
        let racks = BTreeMap::from([(1, "a"), (2, "a"), (3, "b"), (4, "b")]);
        let proposed = spread(&current, &racks).expect("enough brokers");
        assert!(proposed.values().all(|pair| racks[&pair[0]] != racks[&pair[1]]));
        for id in racks.keys() {
            assert_eq!(proposed.values().filter(|pair| pair.contains(id)).count(), 4);
        }
        spread(&current, &BTreeMap::from([(1, "")])).expect_err("one broker");
    }
}
