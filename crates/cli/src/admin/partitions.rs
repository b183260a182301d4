//! `ottla partitions`: reassigns replicas, verifies them, and recovers offline or damaged partitions.

mod compacted_records;
mod damage;
pub(crate) mod moving;
pub(super) mod plan;
mod recover;
mod verify;

use std::{collections::BTreeSet, path::PathBuf, process::ExitCode, time::Duration};

use anyhow::{bail, ensure};
use protocol::grpc::v1::{
    AdminAlterReassignmentsRequest, DescribeTopicsRequest, ListReassignmentsRequest, PartitionTarget,
    Reassignment,
};
use serde_json::Value;

use super::balance::{self, explanation, stuck_lines, stuck_replicas};
use super::{
    AuthenticatedAdminClient, ConnectionArgs, OutputFormat, check, describe_full_brokers, failure, or_none,
    output::OutputTable, response_of,
};
use crate::printable::eprint_line;

/// The interval between the two samples from which the transfer rate is computed.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Arguments of `ottla partitions`.
#[derive(Debug, clap::Args)]
pub struct PartitionsArgs {
    #[command(subcommand)]
    action: PartitionsCommand,
    #[command(flatten)]
    target: ConnectionArgs,
}

#[derive(Debug, clap::Subcommand)]
enum PartitionsCommand {
    /// Reassign one partition with --topic, --partition and --to, or several with --plan.
    #[command(after_help = "Example:\n  ottla partitions reassign --topic orders --partition 0 --to 2,3,4")]
    Reassign {
        /// The partition's topic.
        #[arg(long, requires_all = ["partition", "to"], conflicts_with = "plan")]
        topic: Option<String>,
        /// The partition.
        #[arg(long, requires = "topic")]
        partition: Option<i32>,
        /// The brokers for the new replicas, with the preferred leader first.
        #[arg(long, value_name = "ID,ID…", value_delimiter = ',', requires = "topic")]
        to: Vec<i32>,
        /// A reassignment JSON file in the format of kafka-reassign-partitions.
        #[arg(long, value_name = "FILE", required_unless_present = "topic")]
        plan: Option<PathBuf>,
    },
    /// Show reassignments in progress: data copied, transfer rate and estimated time left.
    #[command(after_help = "Example:\n  ottla partitions status orders")]
    Status {
        /// Only these topics.
        topics: Vec<String>,
    },
    /// Cancel reassignments and restore the original replicas.
    #[command(after_help = "Example:\n  ottla partitions cancel orders --partition 0")]
    Cancel {
        /// The topic. Without --partition, all of its reassignments are cancelled.
        #[arg(required_unless_present = "all")]
        topic: Option<String>,
        /// The partition.
        #[arg(long, requires = "topic")]
        partition: Option<i32>,
        /// Cancel all reassignments.
        #[arg(long, conflicts_with = "topic")]
        all: bool,
    },
    /// Let automatic balancing move replicas again after `reassign` or `cancel` pinned them to their brokers.
    #[command(after_help = "Example:\n  ottla partitions unpin orders")]
    Unpin {
        /// The topic. Without --partition, automatic balancing may move the replicas of all its partitions again.
        topic: String,
        /// The partition.
        #[arg(long)]
        partition: Option<i32>,
    },
    /// Recover offline partitions whose complete replicas are permanently lost, by electing the most complete remaining
    /// replica. Shows the possible data loss first.
    #[command(after_help = "Example:\n  ottla partitions recover orders --partition 0")]
    Recover(recover::RecoverPartitionArgs),
    /// Read every replica from its disk, repair any damage, and compare the replicas. Fails unless all are intact and equal.
    #[command(after_help = "Example:\n  ottla partitions verify orders")]
    Verify(verify::VerifyArgs),
    /// List the damaged ranges that the brokers have found and not repaired.
    #[command(after_help = "Example:\n  ottla partitions damage")]
    Damage,
    /// Accept the loss of records that no replica can read, so that consumers continue after them. Shows the loss first.
    #[command(after_help = "Example:\n  ottla partitions skip-damaged orders --partition 0")]
    SkipDamaged(damage::SkipDamagedArgs),
}

impl PartitionsArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let format = self.target.output;
        match self.action {
            PartitionsCommand::Reassign {
                topic,
                partition,
                to,
                plan,
            } => {
                let plan = match (topic, partition, plan) {
                    (Some(topic), Some(partition), None) => plan::Plan::of(PartitionTarget {
                        topic,
                        partition,
                        replicas: to,
                        replication_factor: None,
                        unpin: false,
                    }),
                    (_, _, Some(plan)) => plan::read(&plan)?,
                    _ => bail!("name a partition with --topic, --partition and --to, or a file with --plan"),
                };
                self.target.run(async |mut client| {
                    plan.check_directories(&mut client).await?;
                    alter(client, plan.targets, format).await
                })
            }
            PartitionsCommand::Verify(command) => self.target.run(|client| command.run(client, format)),
            PartitionsCommand::Damage => self.target.run(|client| damage::list(client, format)),
            PartitionsCommand::SkipDamaged(command) => self.target.run(|client| command.run(client, format)),
            PartitionsCommand::Status { topics } => self
                .target
                .run(async |client| status(client, topics, format).await),
            PartitionsCommand::Cancel { topic, partition, .. } => self.target.run(async |mut client| {
                let topics = topic.into_iter().collect();
                let listed = response_of(
                    client
                        .list_reassignments(ListReassignmentsRequest { topics })
                        .await,
                )?;
                let requested_changes: Vec<_> = listed
                    .reassignments
                    .into_iter()
                    .filter(|moved| partition.is_none_or(|partition| partition == moved.partition))
                    .map(|moved| PartitionTarget {
                        topic: moved.topic,
                        partition: moved.partition,
                        ..PartitionTarget::default()
                    })
                    .collect();
                ensure!(
                    !requested_changes.is_empty(),
                    "no matching reassignment is in progress"
                );
                alter(client, requested_changes, format).await
            }),
            PartitionsCommand::Unpin { topic, partition } => self
                .target
                .run(async |client| unpin(client, topic, partition, format).await),
            PartitionsCommand::Recover(recover) => {
                self.target.run(async |client| recover.run(client, format).await)
            }
        }
    }
}

async fn unpin(
    mut client: AuthenticatedAdminClient,
    topic: String,
    partition: Option<i32>,
    format: OutputFormat,
) -> anyhow::Result<ExitCode> {
    let partitions = if let Some(partition) = partition {
        vec![partition]
    } else {
        let names = vec![topic.clone()];
        let response = response_of(client.describe_topics(DescribeTopicsRequest { names }).await)?;
        let described = response.topics.into_iter().next().unwrap_or_default();
        check(described.error.as_ref())?;
        described.partitions.iter().map(|found| found.partition).collect()
    };
    let target = |partition| PartitionTarget {
        topic: topic.clone(),
        partition,
        replicas: Vec::new(),
        // A target without replicas and without a factor would cancel the partition's reassignment.
        replication_factor: Some(-1),
        unpin: true,
    };
    let pinned = async |client: &mut AuthenticatedAdminClient| {
        Some(balance::describe(client).await?.pinned_partitions)
    };
    let before = pinned(&mut client).await;
    let code = alter(
        client.clone(),
        partitions.into_iter().map(target).collect(),
        format,
    )
    .await?;
    if code == ExitCode::SUCCESS && before.is_some() && before == pinned(&mut client).await {
        eprint_line!("ottla: none of these partitions was pinned");
    }
    Ok(code)
}

/// Submits reassignments and prints the result for each partition.
pub(super) async fn alter(
    mut client: AuthenticatedAdminClient,
    partitions: Vec<PartitionTarget>,
    format: OutputFormat,
) -> anyhow::Result<ExitCode> {
    let request = AdminAlterReassignmentsRequest {
        partitions: partitions.clone(),
        allow_replication_factor_change: true,
    };
    let reply = response_of(client.admin_alter_reassignments(request).await)?;
    let mut rows = OutputTable::new(["topic", "partition", "result"]);
    let mut code = ExitCode::SUCCESS;
    let mut accepted = BTreeSet::new();
    for (requested_change, error) in partitions.into_iter().zip(reply.results) {
        let result = match failure(Some(&error)) {
            None if requested_change.unpin => "unpinned".to_owned(),
            None if requested_change.replicas.is_empty() && requested_change.replication_factor.is_none() => {
                "cancelled".to_owned()
            }
            None => {
                accepted.insert((requested_change.topic.clone(), requested_change.partition));
                "accepted".to_owned()
            }
            Some(message) => {
                code = ExitCode::FAILURE;
                message
            }
        };
        rows.push([
            requested_change.topic.into(),
            requested_change.partition.into(),
            result.into(),
        ]);
    }
    rows.print(format);
    if !accepted.is_empty() {
        let mut stuck = stuck_replicas(&mut client).await;
        stuck.retain(|stuck| accepted.contains(&(stuck.topic.clone(), stuck.partition)));
        for line in stuck_lines(&stuck) {
            eprint_line!("ottla: {line}");
        }
    }
    Ok(code)
}

async fn status(
    mut client: AuthenticatedAdminClient,
    topics: Vec<String>,
    format: OutputFormat,
) -> anyhow::Result<ExitCode> {
    super::topics::warn_of_unknown(&mut client, topics.clone()).await;
    let request = ListReassignmentsRequest { topics };
    let before = response_of(client.list_reassignments(request.clone()).await)?.reassignments;
    let mut rows = OutputTable::new([
        "topic",
        "partition",
        "to",
        "adding",
        "removing",
        "copied bytes",
        "of bytes",
        "bytes a second",
        "seconds left",
        "waiting for disk space",
        "blocked by",
    ]);
    if !before.is_empty() {
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        let now = response_of(client.list_reassignments(request).await)?.reassignments;
        let stuck = stuck_replicas(&mut client).await;
        for moved in now {
            let mut blocking = stuck.iter();
            let blocking =
                blocking.find(|stuck| (&stuck.topic, stuck.partition) == (&moved.topic, moved.partition));
            let is_it = |earlier: &&Reassignment| {
                (&earlier.topic, earlier.partition) == (&moved.topic, moved.partition)
            };
            let earlier = before.iter().find(is_it);
            let progress = ReassignmentStatus::of(&moved, earlier);
            rows.push([
                moved.topic.into(),
                moved.partition.into(),
                moved.target.into(),
                moved.adding.into(),
                moved.removing.into(),
                moved.copied_bytes.into(),
                progress.of_bytes.into(),
                progress.rate.into(),
                progress.seconds_left.map_or(Value::Null, Value::from),
                or_none(describe_full_brokers(&moved.lack_room)),
                blocking.map(explanation).into(),
            ]);
        }
    }
    rows.print(format);
    Ok(ExitCode::SUCCESS)
}

/// The progress of a reassignment, as reported by the brokers.
#[derive(Debug, PartialEq, Eq)]
struct ReassignmentStatus {
    of_bytes: Option<u64>,
    rate: Option<u64>,
    seconds_left: Option<u64>,
}

impl ReassignmentStatus {
    /// Computes the progress of a reassignment. `earlier` is its previous sample.
    fn of(moved: &Reassignment, earlier: Option<&Reassignment>) -> Self {
        let copied = moved
            .copied_bytes
            .zip(earlier.and_then(|earlier| earlier.copied_bytes));
        let rate = copied.map(|(now, earlier)| now.saturating_sub(earlier) / SAMPLE_INTERVAL.as_secs());
        // The leader has watched the backlog for longer, unless the copy has only just begun.
        let seconds_left = match moved.gain_bytes_per_second {
            Some(_) => moved.seconds_left,
            None => earlier.and_then(|earlier| seconds_left_between(earlier, moved)),
        };
        Self {
            of_bytes: bytes_to_copy(moved),
            rate,
            seconds_left,
        }
    }
}

/// The size of all new replicas once they have caught up.
fn bytes_to_copy(moved: &Reassignment) -> Option<u64> {
    let new_copies = moved.adding.iter().filter(|id| !moved.removing.contains(id));
    Some(moved.leader_bytes? * new_copies.count() as u64)
}

/// The time until the backlog is gone, if it has shrunk between two samples.
fn seconds_left_between(earlier: &Reassignment, now: &Reassignment) -> Option<u64> {
    let backlog = |moved: &Reassignment| Some(bytes_to_copy(moved)?.saturating_sub(moved.copied_bytes?));
    let left = backlog(now)?;
    let gain = backlog(earlier)?.saturating_sub(left) / SAMPLE_INTERVAL.as_secs();
    (gain > 0).then(|| left.div_ceil(gain))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(leader_bytes: u64, copied_bytes: u64) -> Reassignment {
        Reassignment {
            adding: vec![4, 5],
            removing: vec![5],
            leader_bytes: Some(leader_bytes),
            copied_bytes: Some(copied_bytes),
            ..Reassignment::default()
        }
    }

    #[test]
    fn time_left_follows_the_trend_of_the_backlog() {
        let mut moved = sample(1_000, 400);
        let known = ReassignmentStatus {
            of_bytes: Some(1_000),
            rate: Some(100),
            seconds_left: Some(6),
        };
        assert_eq!(ReassignmentStatus::of(&moved, Some(&sample(1_000, 300))), known);
        for (earlier, expected) in [
            (sample(950, 300), Some(12)),
            (sample(850, 300), None),
            (sample(1_000, 400), None),
        ] {
            assert_eq!(
                ReassignmentStatus::of(&moved, Some(&earlier)).seconds_left,
                expected
            );
        }
        assert_eq!(ReassignmentStatus::of(&moved, None).rate, None);

        moved.gain_bytes_per_second = Some(-5.0);
        let status = ReassignmentStatus::of(&moved, Some(&sample(1_000, 300)));
        assert_eq!(status.seconds_left, None, "the leader has measured for longer");
    }
}
