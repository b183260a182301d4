//! `ottla partitions verify`: has every replica read its log, and compares their digests. Where compaction has made
//! those differ, it compares the records.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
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

use super::compacted_records::{Disagreement, RecordComparison};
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

/// Reads the offsets and hashes of one replica's records in a range.
struct RecordCursor {
    client: AuthenticatedAdminClient,
    /// The request for the rest of the range.
    request: VerifyReplicaRequest,
    records: VecDeque<(i64, u64)>,
}

impl RecordCursor {
    async fn next_offset(&mut self) -> anyhow::Result<Option<i64>> {
        while self.records.is_empty() && self.request.start_offset < self.request.end_offset {
            let response = response_of(self.client.verify_replica(self.request.clone()).await)?;
            let listed = response.records.context("a broker has not listed its records")?;
            self.records.extend(listed.offsets.into_iter().zip(listed.hashes));
            let next = response.next_offset.unwrap_or(self.request.end_offset);
            ensure!(
                next > self.request.start_offset,
                "the read does not advance beyond offset {next}"
            );
            self.request.start_offset = next;
        }
        Ok(self.records.front().map(|&(offset, _)| offset))
    }

    /// Consumes the next record if it is at `offset`, and returns its hash.
    fn take_at(&mut self, offset: i64) -> Option<u64> {
        self.records.front().filter(|(next, _)| *next == offset)?;
        self.records.pop_front().map(|(_, hash)| hash)
    }
}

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
            let (mut results, mut variants) = (Vec::new(), BTreeMap::<u64, Vec<_>>::new());
            for (replica, read) in replicas.iter().zip(join_all(reads).await) {
                if let Ok((_, digest_below)) = &read
                    && partition.isr.contains(&replica.broker_id)
                {
                    variants.entry(*digest_below).or_default().push(replica);
                }
                results.push(read.map(|(state, _)| state));
            }
            let compacted = compacted_range(&results, compared.start);
            report = judge(partition, compared, &results);
            let mut variants: Vec<_> = variants.into_values().collect();
            variants.sort_by_key(|equal| equal[0].broker_id);
            let agrees = self.compare_compacted(&variants, &compacted, &mut report).await;
            if report.has_equal_digests && agrees {
                break;
            }
        }
        self.partitions.set(self.partitions.get() + 1);
        report
    }

    /// Compares the records of each pair of `variants`, which are groups of replicas with equal batches in `range`. Returns
    /// whether all agree.
    async fn compare_compacted(
        &self,
        variants: &[Vec<&VerifyReplicaRequest>],
        range: &Range<i64>,
        report: &mut PartitionReport,
    ) -> bool {
        let before = report.details.len();
        for (at, second) in variants.iter().enumerate() {
            for first in &variants[..at] {
                let [one, other] = [first, second]
                    .map(|equal| equal.iter().map(|replica| replica.broker_id).collect::<Vec<_>>());
                let (verdict, finding) = match self.compare_records([first[0], second[0]], range).await {
                    Ok(None) => continue,
                    Ok(Some(Disagreement::Replaced(offset))) => (
                        Verdict::Different,
                        format!("have different records at offset {offset}"),
                    ),
                    Ok(Some(Disagreement::Moved([here, there]))) => (
                        Verdict::Different,
                        format!("have the same record at offsets {here} and {there}"),
                    ),
                    Ok(Some(Disagreement::Undecided(offset))) => (
                        Verdict::Incomplete,
                        format!("have compacted too differently to be compared at offset {offset}"),
                    ),
                    Err(error) => (
                        Verdict::Incomplete,
                        format!("were not compared below offset {}: {error}", range.end),
                    ),
                };
                report.add(verdict, format!("brokers {one:?} and {other:?} {finding}"));
            }
        }
        report.details.len() == before
    }

    async fn compare_records(
        &self,
        replicas: [&VerifyReplicaRequest; 2],
        range: &Range<i64>,
    ) -> anyhow::Result<Option<Disagreement>> {
        let [mut first, mut second] = replicas.map(|replica| RecordCursor {
            client: self.client.clone(),
            request: VerifyReplicaRequest {
                start_offset: range.start,
                end_offset: range.end,
                list_records: true,
                ..replica.clone()
            },
            records: VecDeque::new(),
        });
        let mut comparison = RecordComparison::default();
        loop {
            let next = [first.next_offset().await?, second.next_offset().await?];
            let Some(offset) = next.into_iter().flatten().min() else {
                return Ok(None);
            };
            if let Some(found) = comparison.add(offset, [first.take_at(offset), second.take_at(offset)]) {
                return Ok(Some(found));
            }
        }
    }

    /// Reads a whole replica. Returns its [state](ReplicaResult), and the digest of the batches below `compared`.
    async fn read_log(
        &self,
        replica: &VerifyReplicaRequest,
        before: ReplicaResult,
        compared: Range<i64>,
    ) -> anyhow::Result<(VerifyReplicaResponse, u64)> {
        let (before, mut digest_below) = (before?, 0);
        if before.local_start_offset < compared.start {
            digest_below = self
                .read(replica, before.local_start_offset..compared.start)
                .await?
                .digest;
        }
        if compared.end < before.log_end_offset {
            self.read(replica, compared.end..before.log_end_offset).await?;
        }
        let mut after = self.read(replica, compared).await?;
        after.repairs = after.repairs.saturating_sub(before.repairs);
        Ok((after, digest_below))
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

/// The committed offsets below `comparable_from` that retention has left on every replica.
fn compacted_range(states: &[ReplicaResult], comparable_from: i64) -> Range<i64> {
    let states = || states.iter().flatten();
    let start = states().map(|state| state.local_start_offset).max();
    let committed = states().map(|state| state.high_watermark).max();
    start.unwrap_or(0)..committed.unwrap_or(0).min(comparable_from)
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
