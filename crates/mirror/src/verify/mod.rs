//! Compares the logs of two clusters offset by offset.
//!
//! The end offsets of both clusters are read first, and records that are written later are ignored. Each partition is then
//! read from both leaders in step, and a pure state machine compares the batches. Memory is bounded by one fetch response
//! per side for each of [`CONCURRENT_PARTITIONS`] partitions, plus a small report for every partition.

mod comparison;
mod deleted_keys;
mod plan;
mod reader;
mod records;
mod report;
mod tail;
#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use futures::{StreamExt, stream};
use kafka_client::{ClientError, KafkaClient, NamedPartition};
use protocol::TopicName;

pub use deleted_keys::DeletedKeySearch;
pub use report::{ClusterSide, Difference, OffsetRanges, PartitionReport, VerifyOutcome};
pub use tail::{TailComparison, TailOutcome};

use comparison::PartitionComparison;
use plan::PartitionPlan;
use reader::LogReader;

/// The number of partitions that are compared at a time.
pub const CONCURRENT_PARTITIONS: usize = 8;

/// Why no partition could be compared.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// A cluster's metadata, configuration or offsets cannot be read.
    #[error("cannot read {side}: {error}")]
    Unreadable {
        /// The cluster.
        side: ClusterSide,
        /// The failure.
        error: ClientError,
    },
    /// Both clients lead to the same brokers, so a comparison would prove nothing.
    #[error("the source and the target are the same cluster: check both lists of bootstrap servers")]
    SameCluster,
    /// The filter selects no topic.
    #[error(
        "no topic of the source is selected: check the topic pattern, and the principal's DESCRIBE permission"
    )]
    NoTopics,
}

/// Counters that [`verify`] updates while it runs.
#[derive(Debug, Default)]
pub struct VerifyProgress {
    /// The number of offsets to compare. It is 0 until the end offsets are known.
    pub total_offsets: AtomicU64,
    /// The number of offsets that are done.
    pub done_offsets: AtomicU64,
    /// The bytes that have been fetched from the source.
    pub source_bytes: AtomicU64,
}

/// Compares every selected topic of `source` with the topic of the same name in `target`. Internal topics are skipped.
/// The reports are sorted by partition.
pub async fn verify(
    source: &KafkaClient,
    target: &KafkaClient,
    is_selected: impl Fn(&TopicName) -> bool,
    progress: &VerifyProgress,
) -> Result<Vec<(NamedPartition, PartitionReport)>, VerifyError> {
    let (plans, mut reports) = plan::plan(source, target, is_selected).await?;
    let remaining = plans
        .iter()
        .map(|plan| PartitionComparison::new(plan.source.bounds, plan.target.bounds).remaining());
    progress
        .total_offsets
        .store(remaining.fold(0, u64::saturating_add), Relaxed);
    let compared = stream::iter(plans).map(|plan| compare(source, target, plan, progress));
    reports.extend(
        compared
            .buffer_unordered(CONCURRENT_PARTITIONS)
            .collect::<Vec<_>>()
            .await,
    );
    reports.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
    Ok(reports)
}

async fn compare(
    source: &KafkaClient,
    target: &KafkaClient,
    plan: PartitionPlan,
    progress: &VerifyProgress,
) -> (NamedPartition, PartitionReport) {
    use ClusterSide::{Source, Target};
    let mut comparison = PartitionComparison::new(plan.source.bounds, plan.target.bounds);
    let mut source = LogReader::new(source, &plan.partition, &plan.source);
    let mut target = LogReader::new(target, &plan.partition, &plan.target);
    while !comparison.is_done() {
        let remaining = comparison.remaining();
        let (from_source, from_target) = tokio::join!(
            source.read(comparison.wanted(Source)),
            target.read(comparison.wanted(Target))
        );
        if let Some(comparison::LogRead::Batches(batches)) = &from_source {
            progress.source_bytes.fetch_add(batches.len() as u64, Relaxed);
        }
        for (side, read) in [(Source, from_source), (Target, from_target)] {
            if let Some(read) = read {
                comparison.on_read(side, read);
            }
        }
        progress
            .done_offsets
            .fetch_add(remaining.saturating_sub(comparison.remaining()), Relaxed);
    }
    (plan.partition, comparison.into_report())
}
