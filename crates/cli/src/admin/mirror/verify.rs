//! `ottla mirror verify`.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use std::{collections::BTreeMap, convert::Infallible, process::ExitCode};

use indicatif::ProgressBar;
use kafka_client::{KafkaClient, NamedPartition};
use mirror::link::{LinkSelection, topics::skipped_topics};
use mirror::verify::{OffsetRanges, PartitionReport, VerifyOutcome, VerifyProgress, verify};
use serde_json::{Value, json};

use super::{INCONCLUSIVE, SourceArgs};
use crate::admin::{ConnectionArgs, OutputFormat, block_on, output::OutputTable, units};
use crate::printable::{eprint_line, print_line};

#[derive(Debug, clap::Args)]
pub(super) struct VerifyArgs {
    #[command(flatten)]
    source: SourceArgs,
}

impl VerifyArgs {
    pub(super) fn run(&self, connection: &ConnectionArgs) -> anyhow::Result<ExitCode> {
        let (source, target) = (self.source.client()?, connection.kafka_client()?);
        let selection = self.source.selection()?;
        let (progress, spinner, started) = (
            VerifyProgress::default(),
            ProgressBar::new_spinner(),
            Instant::now(),
        );
        let reports = block_on(async {
            let reports = tokio::select! {
                reports = verify(&source, &target, |topic| selection.has_topic(topic.as_str()), &progress) => reports,
                never = show_progress(&progress, &spinner, started) => match never {},
            };
            spinner.finish_and_clear();
            if reports.is_ok() {
                warn_about_other_topics(&source, &selection).await;
            }
            reports
        });
        let reports = reports??;
        match connection.output {
            OutputFormat::Json => all_partitions(&reports).print(OutputFormat::Json),
            OutputFormat::Table => {
                unequal_partitions(&reports).print_if_any(OutputFormat::Table);
                print_line!(
                    "{}",
                    summary(&reports, progress.source_bytes.into_inner(), started.elapsed())
                );
            }
        }
        Ok(match reports.iter().map(|(_, report)| report.outcome()).max() {
            Some(VerifyOutcome::Equal) => ExitCode::SUCCESS,
            Some(VerifyOutcome::Missing | VerifyOutcome::Different) => ExitCode::FAILURE,
            Some(VerifyOutcome::Partial | VerifyOutcome::Lagging | VerifyOutcome::Unreadable) | None => {
                INCONCLUSIVE.into()
            }
        })
    }
}

/// Names the topics that were left out by default, and says so if hidden topics cannot be found.
async fn warn_about_other_topics(source: &KafkaClient, selection: &LinkSelection) {
    let searched = async {
        let mut metadata = source.metadata(None).await?;
        for warning in skipped_topics(selection, &metadata) {
            eprint_line!("warning: {warning}");
        }
        source.add_hidden_topics(&mut metadata).await
    };
    if let Err(error) = searched.await {
        eprint_line!("warning: cannot look for topics that the principal may not see: {error}");
    }
}

/// Updates the spinner on a terminal, and otherwise prints a line every ten seconds.
async fn show_progress(progress: &VerifyProgress, spinner: &ProgressBar, started: Instant) -> Infallible {
    let interval = Duration::from_millis(if spinner.is_hidden() { 10_000 } else { 250 });
    loop {
        tokio::time::sleep(interval).await;
        let line = progress_line(progress, started.elapsed());
        if spinner.is_hidden() {
            eprint_line!("{line}");
        } else {
            spinner.set_message(line);
            spinner.tick();
        }
    }
}

fn progress_line(progress: &VerifyProgress, elapsed: Duration) -> String {
    let (done, total) = (
        progress.done_offsets.load(Relaxed),
        progress.total_offsets.load(Relaxed),
    );
    if done == 0 {
        return "Waiting for the first batches".to_owned();
    }
    let seconds = elapsed.as_secs_f64();
    format!(
        "Compared {} of {} offsets at {}/s, about {} left",
        units::count(done),
        units::count(total),
        units::bytes((progress.source_bytes.load(Relaxed) as f64 / seconds) as u64),
        units::duration(seconds * total.saturating_sub(done) as f64 / done as f64)
    )
}

fn unequal_partitions(reports: &[(NamedPartition, PartitionReport)]) -> OutputTable {
    let mut table = OutputTable::new([
        "topic",
        "partition",
        "result",
        "verified records",
        "lag",
        "details",
    ]);
    for (name, report) in reports
        .iter()
        .filter(|(_, report)| report.outcome() != VerifyOutcome::Equal)
    {
        table.push([
            name.topic.as_str().into(),
            name.partition.0.into(),
            report.outcome().name().into(),
            report.verified_records.into(),
            report.lag.into(),
            crate::admin::or_none(report.details().join("; ")),
        ]);
    }
    table
}

fn all_partitions(reports: &[(NamedPartition, PartitionReport)]) -> OutputTable {
    let ranges = |ranges: &OffsetRanges| {
        let listed: Vec<[i64; 2]> = ranges
            .listed
            .iter()
            .map(|range| [*range.start(), *range.end()])
            .collect();
        json!({ "offsets": ranges.count, "ranges": listed })
    };
    let mut table = OutputTable::new([
        "topic",
        "partition",
        "result",
        "verified records",
        "lag",
        "first difference",
        "missing",
        "compacted in target",
        "only in target",
        "details",
    ]);
    for (name, report) in reports {
        table.push([
            name.topic.as_str().into(),
            name.partition.0.into(),
            report.outcome().name().into(),
            report.verified_records.into(),
            report.lag.into(),
            Value::from(report.difference.as_ref().map(|difference| difference.offset.0)),
            ranges(&report.missing),
            ranges(&report.compacted_in_target),
            ranges(&report.only_in_target),
            report.details().into(),
        ]);
    }
    table
}

fn summary(reports: &[(NamedPartition, PartitionReport)], bytes: u64, elapsed: Duration) -> String {
    let mut counts = BTreeMap::<VerifyOutcome, u64>::new();
    let mut records = 0_u64;
    for (_, report) in reports {
        *counts.entry(report.outcome()).or_default() += 1;
        records = records.saturating_add(report.verified_records);
    }
    let counts: Vec<String> = counts
        .iter()
        .map(|(outcome, count)| format!("{count} {}", outcome.name()))
        .collect();
    format!(
        "Partitions: {}. Verified {} records ({}) in {}.",
        counts.join(", "),
        units::count(records),
        units::bytes(bytes),
        units::duration(elapsed.as_secs_f64())
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_has_a_rate_and_the_time_left() {
        let progress = VerifyProgress {
            total_offsets: 4000.into(),
            done_offsets: 1000.into(),
            source_bytes: (20 << 20).into(),
        };
        let line = progress_line(&progress, Duration::from_secs(10));
        assert_eq!(
            line,
            "Compared 1,000 of 4,000 offsets at 2.0 MiB/s, about 30 s left"
        );
    }
}
