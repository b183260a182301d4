//! `ottla partitions verify`: has every replica read its log, and compares their digests.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ops::Range;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, ensure};
use futures::future::join_all;
use futures::{StreamExt, stream};
use indicatif::ProgressBar;
use protocol::grpc::v1::{
    DescribeTopicsRequest, PartitionDescription, VerifyReplicaRequest, VerifyReplicaResponse,
};

use super::damage::{describe, is_unreadable};
use crate::admin::{AuthenticatedAdminClient, OutputFormat, check, output::OutputTable, response_of, units};
use crate::printable::eprint_line;

const CONCURRENT_PARTITIONS: usize = 4;
/// How often a partition is read before a difference counts. Compaction, retention or a repair may cause one briefly.
const ATTEMPTS: usize = 3;

/// Arguments of `ottla partitions verify`.
#[derive(Debug, clap::Args)]
pub(super) struct VerifyArgs {
    /// The topics. Default: all topics.
    topics: Vec<String>,
    /// Only this partition.
    #[arg(long, requires = "topics")]
    partition: Option<i32>,
}

/// A partition's result, in ascending order of severity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    #[default]
    Intact,
    Repaired,
    Incomplete,
    Damaged,
    Different,
}

impl Verdict {
    const fn name(self) -> &'static str {
        match self {
            Self::Intact => "intact",
            Self::Repaired => "repaired",
            Self::Incomplete => "incomplete",
            Self::Damaged => "damaged",
            Self::Different => "different",
        }
    }
}

#[derive(Debug, Default)]
struct PartitionReport {
    verdict: Verdict,
    details: Vec<String>,
    compared: Range<i64>,
    has_equal_digests: bool,
}

impl PartitionReport {
    fn add(&mut self, verdict: Verdict, detail: String) {
        self.verdict = self.verdict.max(verdict);
        self.details.push(detail);
    }
}

/// A replica's state after it was read. Its `digest` covers the compared range, and `repairs` only the time of the read.
type ReplicaResult = anyhow::Result<VerifyReplicaResponse>;

struct Verifier {
    client: AuthenticatedAdminClient,
    bytes: Cell<u64>,
    partitions: Cell<usize>,
}

impl VerifyArgs {
    pub(super) async fn run(
        self,
        mut client: AuthenticatedAdminClient,
        format: OutputFormat,
    ) -> anyhow::Result<ExitCode> {
        let topics = response_of(
            client
                .describe_topics(DescribeTopicsRequest { names: self.topics })
                .await,
        )?
        .topics;
        let mut selected = Vec::new();
        for topic in &topics {
            check(topic.error.as_ref()).with_context(|| topic.name.clone())?;
            let before = selected.len();
            let wanted = topic
                .partitions
                .iter()
                .filter(|found| self.partition.is_none_or(|wanted| wanted == found.partition));
            selected.extend(wanted.map(|partition| (topic, partition)));
            ensure!(
                selected.len() > before,
                "topic {} has no partition {}",
                topic.name,
                self.partition.unwrap_or(0)
            );
        }
        let verifier = Verifier {
            client,
            bytes: Cell::new(0),
            partitions: Cell::new(0),
        };
        let reports =
            stream::iter(&selected).map(|(topic, partition)| verifier.verify(&topic.topic_id, partition));
        let spinner = ProgressBar::new_spinner();
        let reports = tokio::select! {
            reports = reports.buffered(CONCURRENT_PARTITIONS).collect::<Vec<_>>() => reports,
            never = verifier.show_progress(&spinner, selected.len()) => match never {},
        };
        spinner.finish_and_clear();
        let mut rows = OutputTable::new([
            "topic",
            "partition",
            "replicas",
            "compared offsets",
            "result",
            "details",
        ]);
        for ((topic, partition), report) in selected.iter().zip(&reports) {
            rows.push([
                topic.name.clone().into(),
                partition.partition.into(),
                partition.replicas.clone().into(),
                (report.compared.end - report.compared.start).into(),
                report.verdict.name().into(),
                report.details.join("; ").into(),
            ]);
        }
        rows.print(format);
        eprint_line!("{}", verifier.progress(selected.len()));
        let failed = reports
            .iter()
            .filter(|report| report.verdict > Verdict::Repaired)
            .count();
        ensure!(
            failed == 0,
            "the verification failed for {failed} of {} partitions; docs/damaged-replicas.md explains the results",
            reports.len()
        );
        Ok(ExitCode::SUCCESS)
    }
}

impl Verifier {
    fn progress(&self, total: usize) -> String {
        format!(
            "Checked {} of {total} partitions, and read {}.",
            self.partitions.get(),
            units::bytes(self.bytes.get())
        )
    }

    /// Without a terminal, this prints a line now and then.
    async fn show_progress(&self, spinner: &ProgressBar, total: usize) -> Infallible {
        loop {
            if spinner.is_hidden() {
                tokio::time::sleep(Duration::from_secs(10)).await;
                eprint_line!("{}", self.progress(total));
            } else {
                tokio::time::sleep(Duration::from_millis(200)).await;
                spinner.set_message(self.progress(total));
                spinner.tick();
            }
        }
    }

    async fn verify(&self, topic_id: &str, partition: &PartitionDescription) -> PartitionReport {
        let request = |&broker_id: &i32| VerifyReplicaRequest {
            broker_id,
            topic_id: topic_id.to_owned(),
            partition: partition.partition,
            ..VerifyReplicaRequest::default()
        };
        let replicas: Vec<_> = partition.replicas.iter().map(request).collect();
        let mut report = PartitionReport::default();
        for _ in 0..ATTEMPTS {
            let states = join_all(replicas.iter().map(|replica| self.read(replica, 0..0))).await;
            let compared = comparable_range(&states);
            let reads = replicas
                .iter()
                .zip(states)
                .map(|(replica, state)| self.read_log(replica, state, compared.clone()));
            let results = join_all(reads).await;
            report = judge(partition, compared, &results);
            if report.has_equal_digests {
                break;
            }
        }
        self.partitions.set(self.partitions.get() + 1);
        report
    }

    async fn read_log(
        &self,
        replica: &VerifyReplicaRequest,
        before: ReplicaResult,
        compared: Range<i64>,
    ) -> ReplicaResult {
        let before = before?;
        for outside in [
            before.local_start_offset..compared.start,
            compared.end..before.log_end_offset,
        ] {
            if !outside.is_empty() {
                self.read(replica, outside).await?;
            }
        }
        let mut after = self.read(replica, compared).await?;
        after.repairs = after.repairs.saturating_sub(before.repairs);
        Ok(after)
    }

    /// Reads a range, and returns the last response with the digest of the whole range.
    async fn read(&self, replica: &VerifyReplicaRequest, mut range: Range<i64>) -> ReplicaResult {
        let (mut client, mut digest) = (self.client.clone(), 0_u64);
        loop {
            let request = VerifyReplicaRequest {
                start_offset: range.start,
                end_offset: range.end,
                ..replica.clone()
            };
            let response = response_of(client.verify_replica(request).await)?;
            self.bytes.set(self.bytes.get() + response.bytes);
            digest = digest.wrapping_add(response.digest);
            let Some(next) = response.next_offset else {
                return Ok(VerifyReplicaResponse { digest, ..response });
            };
            ensure!(
                next > range.start,
                "the read does not advance beyond offset {next}"
            );
            range.start = next;
        }
    }
}

/// The committed offsets that every replica has, and that none has compacted or skipped.
fn comparable_range(states: &[ReplicaResult]) -> Range<i64> {
    let states = || states.iter().flatten();
    let skipped = states()
        .flat_map(|state| &state.damaged)
        .filter(|range| !is_unreadable(range));
    let starts = states()
        .map(|state| state.comparable_from)
        .chain(skipped.map(|range| range.end_offset));
    let start = starts.max().unwrap_or(0);
    let committed = states().map(|state| state.high_watermark).max();
    let end = states()
        .map(|state| state.log_end_offset)
        .chain(committed)
        .min()
        .unwrap_or(0);
    start..end.max(start)
}

/// `results` are in the order of the partition's replicas.
fn judge(
    partition: &PartitionDescription,
    compared: Range<i64>,
    results: &[ReplicaResult],
) -> PartitionReport {
    let mut report = PartitionReport {
        compared,
        ..PartitionReport::default()
    };
    let mut by_digest = BTreeMap::<u64, Vec<i32>>::new();
    for (&broker, result) in partition.replicas.iter().zip(results) {
        let state = match result {
            Ok(state) => state,
            Err(error) => {
                report.add(
                    Verdict::Incomplete,
                    format!("broker {broker} was not read: {error}"),
                );
                continue;
            }
        };
        if state.repairs > 0 {
            report.add(Verdict::Repaired, format!("broker {broker} repaired damage"));
        }
        if let Some(worst) = state.damaged.first() {
            let verdict = if is_unreadable(worst) {
                Verdict::Damaged
            } else {
                Verdict::Intact
            };
            let more = if state.damaged.len() > 1 { " and more" } else { "" };
            report.add(verdict, format!("broker {broker}: {}{more}", describe(worst)));
        }
        if !partition.isr.contains(&broker) {
            report.add(Verdict::Incomplete, format!("broker {broker} is not in sync"));
        } else if !state.damaged.iter().any(is_unreadable) {
            by_digest.entry(state.digest).or_default().push(broker);
        }
    }
    report.has_equal_digests = by_digest.len() <= 1;
    if report.has_equal_digests {
        return report;
    }
    if results
        .iter()
        .flatten()
        .any(|state| state.comparable_from > report.compared.start)
    {
        report.add(
            Verdict::Incomplete,
            "retention or compaction kept changing the compared range".to_owned(),
        );
    } else {
        let mut groups: Vec<_> = by_digest.values().map(|brokers| format!("{brokers:?}")).collect();
        groups.sort();
        report.add(
            Verdict::Different,
            format!("the batches differ between brokers {}", groups.join(" and ")),
        );
    }
    report
}
