//! Finds out why the source does not accept a mirror's log end as a fetch position.

use std::time::Duration;

use futures::StreamExt as _;
use mirror::client::{FetchLimits, FetchPosition, OffsetSpec};
use mirror::link::copy::CopyFailure;
use protocol::{ErrorCode, Offset};

use super::fetcher::{FetchAssignment, PendingFetch, SHORT_BACKOFF};

/// The maximum number of fetches in the search for the last common offset. Each goes back at least one leader epoch.
const MAX_PROBES: usize = 64;
/// The number of partitions that are diagnosed at a time. Each may hold a connection and one batch.
const CONCURRENCY: usize = 4;
const PROBE_LIMITS: FetchLimits = FetchLimits {
    max_wait: Duration::ZERO,
    min_bytes: 0,
    max_bytes: 1,
    partition_max_bytes: 1,
};

/// Handles the partitions whose fetch was out of range or diverged. A log that has never had a record moves to the
/// source's log start offset, unless this leader has seen the source's log start at 0. Any other fails.
pub(super) async fn diagnose(assignment: &FetchAssignment, mismatched: &[&PendingFetch<'_>]) {
    if mismatched.is_empty() {
        return;
    }
    let names: Vec<_> = mismatched
        .iter()
        .map(|fetch| fetch.route.partition.name.clone())
        .collect();
    let client = &assignment.client;
    let (starts, ends) = tokio::join!(
        client.list_offsets(&names, OffsetSpec::Earliest),
        client.list_offsets(&names, OffsetSpec::Latest)
    );
    let mut diagnoses = Vec::with_capacity(mismatched.len());
    for &fetch in mismatched {
        let partition = &fetch.route.partition;
        let [start, end] = [&starts, &ends].map(|offsets| {
            match offsets.as_ref().map(|offsets| offsets.get(&partition.name)) {
                Ok(Some(found)) => found.clone().map_err(|error| error.to_string()),
                Ok(None) => Err("its response omits the partition".to_owned()),
                Err(error) => Err(error.to_string()),
            }
        });
        diagnoses.push(async move {
            let diagnosed = async { diagnose_partition(assignment, fetch, start?..end?).await };
            if let Err(why) = diagnosed.await {
                partition.on_error(
                    format!("cannot compare the log with the source's: {why}"),
                    true,
                    SHORT_BACKOFF,
                );
            }
        });
    }
    futures::stream::iter(diagnoses)
        .buffer_unordered(CONCURRENCY)
        .count()
        .await;
}

async fn diagnose_partition(
    assignment: &FetchAssignment,
    fetch: &PendingFetch<'_>,
    source: std::ops::Range<Offset>,
) -> Result<(), String> {
    let (log_start, log_end) = (fetch.position.log_start, fetch.position.log_end);
    let has_fetched = fetch
        .route
        .partition
        .state
        .lock()
        .progress
        .source_high_watermark()
        .is_some();
    if log_end == Offset::ZERO && source.start > log_end && !has_fetched {
        tracing::info!(partition = %fetch.route.partition.name, offset = %source.start, "the mirror starts at the source's log start offset");
        let started = fetch.replica.start_mirror_at(fetch.position, source.start).await;
        return started.map_err(|error| error.to_string());
    }
    if source.start > log_end {
        fetch.fail(CopyFailure::RecordsLost {
            log_end,
            source_start: source.start,
        });
        return Ok(());
    }
    let offset = last_common_offset(assignment, fetch, source).await?;
    if offset == log_end {
        return Err("the source accepts the log end offset only at times".to_owned());
    }
    fetch.fail(CopyFailure::Diverged {
        offset,
        log_start,
        log_end,
    });
    Ok(())
}

/// Searches backwards for the offset below which the mirror's log matches the source's, as a follower does (KIP-279).
async fn last_common_offset(
    assignment: &FetchAssignment,
    fetch: &PendingFetch<'_>,
    source: std::ops::Range<Offset>,
) -> Result<Offset, String> {
    let (log, log_start) = (fetch.replica.log(), fetch.position.log_start);
    let mut offset = fetch.position.log_end;
    for _ in 0..MAX_PROBES {
        if offset < log_start || offset < source.start {
            break;
        }
        let epoch = log.epoch_at(Offset(offset.0 - 1)).filter(|_| offset > log_start);
        let probe = FetchPosition {
            offset,
            last_fetched_epoch: epoch,
            ..fetch.to_request()
        };
        let response = assignment
            .client
            .fetch(assignment.leader, &[probe], PROBE_LIMITS)
            .await;
        let response = response.map_err(|error| error.to_string())?.pop();
        let earlier = match response.ok_or("its response omits the partition")?.result {
            Ok(records) => match records.diverging_epoch {
                None => break,
                Some(diverging) => {
                    let own_end = log
                        .end_offset_for_epoch(diverging.epoch)
                        .map_or(log_start, |(_, end)| end);
                    diverging.end_offset.min(own_end)
                }
            },
            Err(error) if !error.is(ErrorCode::OffsetOutOfRange) => return Err(error.to_string()),
            Err(_) if source.end < offset => source.end,
            // Kafka returns this error for an epoch that is newer than all of its own.
            Err(_) => epoch
                .and_then(|epoch| log.epoch_start(epoch))
                .unwrap_or(log_start),
        };
        if earlier >= offset {
            return Err(format!(
                "the source rejects offset {offset}, which is within its log"
            ));
        }
        offset = earlier;
    }
    Ok(offset.max(Offset::ZERO))
}
