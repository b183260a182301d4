//! Compares a mirror's log with the source's, when a fetch does not show that one continues the other.

use std::ops::{ControlFlow, Range};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use kafka_client::{FetchLimits, FetchPosition, FetchedRecords, OffsetSpec};
use mirror::link::copy::CopyFailure;
use mirror::verify::{ClusterSide, TailComparison, TailOutcome};
use protocol::batch::BatchHeader;
use protocol::grpc::v1::MirrorLogEnd;
use protocol::{ErrorCode, Offset};
use replication::{ClientReadRequest, FetchIsolation};

use super::fetcher::{FetchAssignment, FetchKind, PendingFetch, Route, SHORT_BACKOFF};

/// The maximum number of fetches in the search for the last common offset. Each goes back at least one leader epoch.
const MAX_PROBES: usize = 64;
/// The number of partitions that are diagnosed at a time. Each may hold a connection and one read of each log.
const CONCURRENCY: usize = 4;
/// The size of one read in a comparison of the bytes.
pub(super) const READ_BYTES: i32 = 1 << 20;
const PROBE_LIMITS: FetchLimits = FetchLimits {
    max_wait: Duration::ZERO,
    min_bytes: 0,
    max_bytes: 1,
    partition_max_bytes: 1,
};

/// Handles the partitions that have failed before, or whose fetch was out of range, diverged or returned another last
/// batch. Each of them fails, or is found to match the source.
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
    source: Range<Offset>,
) -> Result<(), String> {
    let (log_start, log_end) = (fetch.position.log_start, fetch.position.log_end);
    let state = &fetch.route.partition.state;
    let (is_covered, known) = {
        let mut state = state.lock();
        state.compared_in = None;
        state.progress.on_source_end(source.end);
        (
            state.progress.on_source_start(log_end, source.start),
            state.progress.failure(),
        )
    };
    if !is_covered {
        return Ok(());
    }
    if source.start > log_end {
        state.lock().progress.on_logs_match(false);
        if log_end > Offset::ZERO {
            return Err(format!(
                "the source returns no records after the accepted gap at offset {log_end}"
            ));
        }
        tracing::info!(partition = %fetch.route.partition.name, offset = %source.start, "the mirror starts at the source's log start offset");
        let started = fetch.replica.start_mirror_at(fetch.position, source.start).await;
        return started.map_err(|error| error.to_string());
    }
    let by_epochs = last_common_offset(assignment, fetch, source.clone()).await?;
    let suspect = match known {
        Some(CopyFailure::Diverged { offset, .. }) => offset,
        _ => by_epochs,
    };
    let common = log_start.max(source.start)..by_epochs.min(source.end);
    let diverge = |offset| {
        fetch.fail(CopyFailure::Diverged {
            offset,
            log_start,
            log_end,
        });
    };
    if by_epochs < log_end {
        // The comparison may fail, or find an earlier offset.
        diverge(by_epochs);
    }
    match compare(assignment, fetch, TailComparison::new(common, suspect)).await? {
        TailOutcome::Failed(why) => return Err(why),
        TailOutcome::Different(offset) => diverge(offset),
        _ if by_epochs < log_end => {}
        _ if source.end < log_end => {
            return Err("its high watermark is below the mirror's log end".to_owned());
        }
        _ if known.is_none() && fetch.kind != FetchKind::Overlap => {
            return Err("the source accepts the log end offset only at times".to_owned());
        }
        outcome => {
            let has_equal_records =
                matches!(outcome, TailOutcome::Equal(from) if from >= suspect.min(Offset(log_end.0 - 1)));
            let mut state = state.lock();
            state.progress.on_logs_match(has_equal_records);
            let is_expected = state.progress.follows_gap(log_end)
                || (source.start == log_end && state.progress.knows_empty_end(log_end));
            if !has_equal_records && log_start < log_end && !is_expected {
                state
                    .progress
                    .on_end_unchecked(source.start < log_end && log_end < source.end);
            }
            state.compared_in = Some(fetch.session);
        }
    }
    Ok(())
}

/// Reads the mirror's committed batches from `from` on, and at least one.
pub(super) async fn read_mirror(
    fetch: &PendingFetch<'_>,
    from: Offset,
    max_bytes: usize,
) -> Result<Bytes, String> {
    let request = ClientReadRequest {
        from,
        max_bytes,
        min_one_batch: true,
        isolation: FetchIsolation::ReadUncommitted,
        current_leader_epoch: Some(fetch.position.leader_epoch),
        last_fetched_epoch: None,
        from_follower_ok: false,
    };
    let read = fetch.replica.read(request).await;
    read.map(|found| found.records).map_err(|error| error.to_string())
}

/// Reads the source's batches from `offset` on, and at least one.
pub(super) async fn read_source(
    assignment: &FetchAssignment,
    route: &Route,
    offset: Offset,
    max_bytes: i32,
) -> Result<FetchedRecords, String> {
    let limits = FetchLimits {
        max_bytes,
        partition_max_bytes: max_bytes,
        ..PROBE_LIMITS
    };
    let position = FetchPosition {
        partition: route.partition.name.clone(),
        topic_id: route.partition.source_topic_id,
        offset,
        current_leader_epoch: route.source_epoch,
        last_fetched_epoch: None,
    };
    let response = assignment
        .client
        .fetch(assignment.leader, &[position], limits)
        .await;
    let fetched = response
        .map_err(|error| error.to_string())?
        .pop()
        .ok_or("its response omits the partition")?;
    fetched.result.map_err(|error| error.to_string())
}

/// Whether the source's batch before the end of an empty log is the one that it had there earlier.
pub(super) async fn has_same_end(
    assignment: &FetchAssignment,
    fetch: &PendingFetch<'_>,
    records: &FetchedRecords,
) -> Result<bool, String> {
    let (state, log_end) = (&fetch.route.partition.state, fetch.position.log_end);
    let is_compared = state.lock().compared_in == Some(fetch.session);
    if records.diverging_epoch.is_some() || (is_compared && state.lock().progress.knows_empty_end(log_end)) {
        return Ok(true);
    }
    let mut seen = MirrorLogEnd {
        offset: log_end.get(),
        max_timestamp: None,
    };
    if records.log_start_offset < Some(log_end) {
        let last = read_source(assignment, fetch.route, Offset(log_end.0 - 1), 1).await?;
        if last.high_watermark < log_end {
            return Err("its high watermark is below the mirror's log end".to_owned());
        }
        seen.max_timestamp = BatchHeader::parse(&last.batches)
            .ok()
            .filter(|batch| batch.base_offset < log_end && batch.record_count > batch.last_offset_delta)
            .map(|batch| batch.max_timestamp);
        if !is_compared && seen.max_timestamp.is_none() {
            state.lock().progress.on_end_unchecked(false);
        }
    }
    Ok(state.lock().progress.on_empty_end(seen, is_compared))
}

async fn compare(
    assignment: &FetchAssignment,
    fetch: &PendingFetch<'_>,
    mut comparison: TailComparison,
) -> Result<TailOutcome, String> {
    loop {
        let (side, offset) = match comparison.next_read() {
            ControlFlow::Continue(read) => read,
            ControlFlow::Break(outcome) => return Ok(outcome),
        };
        let batches = if side == ClusterSide::Target {
            read_mirror(fetch, offset, READ_BYTES as usize).await?
        } else {
            read_source(assignment, fetch.route, offset, READ_BYTES)
                .await?
                .batches
        };
        comparison.on_read(side, batches);
    }
}

/// Searches backwards for the offset below which the mirror's log matches the source's, as a follower does (KIP-279).
async fn last_common_offset(
    assignment: &FetchAssignment,
    fetch: &PendingFetch<'_>,
    source: Range<Offset>,
) -> Result<Offset, String> {
    let log = fetch
        .replica
        .mirror_epochs()
        .await
        .map_err(|error| error.to_string())?;
    let log_start = fetch.position.log_start;
    let mut offset = fetch.position.log_end;
    for _ in 0..MAX_PROBES {
        if offset < log_start || offset < source.start {
            break;
        }
        let follows_gap = fetch.route.partition.state.lock().progress.follows_gap(offset);
        let epoch = log
            .epoch_at(Offset(offset.0 - 1))
            .filter(|_| offset > log_start && !follows_gap);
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
