//! Looks for missed tombstones in the partitions that the source compacted before they were copied. Copying continues
//! meanwhile, but a promotion waits.

use std::sync::Arc;
use std::time::Duration;

use kafka_client::{FetchedRecords, OffsetSpec};
use mirror::link::copy::CopyFailure;
use mirror::verify::DeletedKeySearch;
use protocol::Offset;
use protocol::batch::BatchIterator;
use replication::{ClientReadRequest, FetchIsolation, Partition};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::MirrorManager;
use super::divergence::{READ_BYTES, read_source};
use super::fetcher::{FetchAssignment, LONG_BACKOFF, Route, SHORT_BACKOFF};
use super::link::RunningLink;
use crate::partitions::aborted::AbortedTransactionFilter;

/// The shortest pause between two rounds. It is longer after a slow round, so that rounds take at most half of the time.
const INTERVAL: Duration = Duration::from_millis(500);
/// The number of keys that a comparison holds, in about 30 MB.
const MAX_KEYS: usize = 1 << 20;
/// How long a read is repeated while it returns nothing, as under a quota or during a download from tiered storage.
const READ_TIMEOUT: Duration = Duration::from_secs(20);

/// Compares one fetcher's partitions, one at a time.
pub(super) async fn run(
    manager: Arc<MirrorManager>,
    link: Arc<RunningLink>,
    assignments: watch::Receiver<Arc<FetchAssignment>>,
) {
    loop {
        let assignment = Arc::clone(&assignments.borrow());
        let (started, mut pause) = (Instant::now(), INTERVAL);
        for route in &assignment.routes {
            let partition = &route.partition;
            let gaps = {
                let state = partition.state.lock();
                if state.progress.unchecked_gaps() == 0
                    || state.is_behind
                    || state.progress.failure().is_some()
                {
                    continue;
                }
                state.progress.unchecked_gaps()
            };
            let Ok(replica) = manager.broker.replicas.partition(partition.tp) else {
                continue;
            };
            let logs = LogPair {
                link: &link,
                assignment: &assignment,
                route,
                replica: &replica,
            };
            let mut found = logs.has_deleted_key().await;
            if found == Ok(true) {
                // This cluster's cleaner may have removed a value and its tombstone between two reads.
                found = logs.has_deleted_key().await;
            }
            let log_end = replica.offsets().log_end;
            match found {
                Ok(true) => partition
                    .state
                    .lock()
                    .progress
                    .on_failure(CopyFailure::TombstonesMissed { log_end }),
                Ok(false) => partition.state.lock().progress.on_keys_match(gaps),
                Err(why) => {
                    tracing::warn!(partition = %partition.name, why, "cannot compare the mirror's keys with the source's; retrying");
                    pause = LONG_BACKOFF;
                }
            }
        }
        sleep(pause.max(started.elapsed())).await;
    }
}

/// A partition in both clusters.
struct LogPair<'a> {
    link: &'a RunningLink,
    assignment: &'a FetchAssignment,
    route: &'a Route,
    replica: &'a Partition,
}

impl LogPair<'_> {
    async fn has_deleted_key(&self) -> Result<bool, String> {
        let mut search = DeletedKeySearch::new(MAX_KEYS);
        loop {
            let own = self.replica.offsets();
            let mut from = own.log_start.max(self.source_start().await?);
            let (mut stable, mut is_last) = (from, from >= own.log_end);
            while !is_last {
                let source = self.next_of_source(from).await?;
                stable = source.last_stable_offset.unwrap_or(source.high_watermark);
                let now = self.replica.offsets();
                if now.high_watermark >= source.high_watermark
                    && Some(now.last_stable) < source.last_stable_offset
                {
                    // The source has removed the marker of a transaction that is still open here.
                    return Ok(true);
                }
                let covered = search.on_source(from, source.batches)?;
                if covered <= from {
                    return Err(format!("the source returns no batch at or after offset {from}"));
                }
                is_last = covered >= own.log_end.min(stable);
                from = self.scan_mirror(&mut search, from, covered.min(stable)).await?;
            }
            // The records in whose favour the source has removed others are all below this offset.
            self.scan_mirror(&mut search, from, stable).await?;
            if let Some(found) = search.end_pass(self.source_start().await?) {
                return Ok(found);
            }
        }
    }

    async fn source_start(&self) -> Result<Offset, String> {
        let name = &self.route.partition.name;
        let starts = self
            .assignment
            .client
            .list_offsets(std::slice::from_ref(name), OffsetSpec::Earliest)
            .await;
        let start = starts.map_err(|error| error.to_string())?.remove(name);
        start
            .ok_or("the source's response omits the partition")?
            .map_err(|error| error.to_string())
    }

    async fn next_of_source(&self, from: Offset) -> Result<FetchedRecords, String> {
        self.link.wait_for_rate_limit().await;
        let sent = Instant::now();
        loop {
            match read_source(self.assignment, self.route, from, READ_BYTES).await {
                Ok(read) if !read.batches.is_empty() => {
                    self.link.on_fetched(sent, read.batches.len());
                    return Ok(read);
                }
                read if sent.elapsed() > READ_TIMEOUT => return read,
                _ => sleep(SHORT_BACKOFF).await,
            }
        }
    }

    /// Passes on the mirror's committed batches between two offsets, once they are copied. Returns the next offset.
    async fn scan_mirror(
        &self,
        search: &mut DeletedKeySearch,
        mut from: Offset,
        until: Offset,
    ) -> Result<Offset, String> {
        let mut advanced = Instant::now();
        while from < until {
            if advanced.elapsed() > READ_TIMEOUT {
                return Err(format!(
                    "the mirror has no committed record at or after offset {from}"
                ));
            }
            let request = ClientReadRequest {
                from,
                max_bytes: READ_BYTES as usize,
                min_one_batch: true,
                isolation: FetchIsolation::ReadCommitted,
                current_leader_epoch: Some(self.route.partition.leader_epoch),
                last_fetched_epoch: None,
                from_follower_ok: false,
            };
            let read = self
                .replica
                .read(request)
                .await
                .map_err(|error| error.to_string())?;
            if read.records.is_empty() {
                sleep(SHORT_BACKOFF).await;
            }
            let mut aborted = AbortedTransactionFilter::new(read.aborted);
            for batch in BatchIterator::new(read.records) {
                let (header, bytes) = batch.map_err(|error| error.to_string())?;
                if header.base_offset >= until {
                    return Ok(until);
                }
                if !aborted.hides(&header) && !header.is_control() {
                    search.on_mirror(&header, &bytes)?;
                }
                (from, advanced) = (header.next_offset(), Instant::now());
            }
        }
        Ok(from)
    }
}
