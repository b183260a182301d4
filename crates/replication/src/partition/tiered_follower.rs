//! A follower that has uploaded records below its leader's local log.
//!
//! A leader's start advances only over records that it has read back from the store. But it may have begun its epoch without some
//! records, because it skipped them. A follower keeps those until the leader has verified them, or has uploaded them again.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use protocol::grpc::v1::{
    RelayTieredFollowerReply, RelayTieredFollowerRequest, RemoteAbortedTransaction, TieredFollowerAction,
};
use protocol::{LeaderEpoch, Offset};
use storage::{Log, ReadRequest, StorageError, StrayReason};
use tokio::time::Instant;

use super::Partition;
use crate::TierPeers;

/// The size of the batches in one response.
const READ_BYTES: usize = 1 << 20;
/// How long an outdated follower waits for the leader to upload a lost object from it. The partition lacks a replica meanwhile.
const REPAIR_WAIT: Duration = Duration::from_secs(600);
/// How long it waits for a store that does not respond, unless the outage is known.
const OUTAGE_WAIT: Duration = Duration::from_secs(15);
/// The interval between its checks of the store.
const RECHECK: Duration = Duration::from_secs(5);

fn read(
    log: &Log,
    action: TieredFollowerAction,
    from: Offset,
    upper: Offset,
) -> Result<RelayTieredFollowerReply, StorageError> {
    let mut reply = RelayTieredFollowerReply::default();
    if action == TieredFollowerAction::Read {
        reply.batches = log.read(ReadRequest::new(from..upper, READ_BYTES))?.bytes;
    } else {
        for entry in log.aborted_overlapping(from, upper)? {
            reply.aborted.push(RemoteAbortedTransaction {
                producer_id: entry.producer_id.get(),
                first_offset: entry.first_offset.get(),
                marker_offset: entry.last_offset.get(),
            });
        }
        reply.producer_snapshot = log.producers_at(upper)?.snapshot_bytes().into();
    }
    Ok(reply)
}

impl crate::ReplicaManager {
    /// The outdated followers that cannot catch up yet, because the store may lack their records.
    pub fn waiting_for_store(&self) -> Vec<protocol::TopicPartition> {
        self.shared().tier.last_copies.lock().keys().copied().collect()
    }
}

impl Partition {
    /// The channel to the partition's other replicas.
    pub fn tier_peers(&self) -> Option<Arc<dyn TierPeers>> {
        self.shared.tier.peers.get().cloned()
    }

    /// Whether this follower has had no records below the leader's log at some time in `epoch`.
    fn is_aligned(&self, epoch: LeaderEpoch, leader_start: Offset, own_start: Offset) -> bool {
        let was_aligned = self.aligned_epoch.load(Ordering::Relaxed) == epoch.get();
        if !was_aligned && leader_start <= own_start {
            self.aligned_epoch.fetch_max(epoch.get(), Ordering::Relaxed);
        }
        was_aligned || leader_start <= own_start
    }

    /// The offset below which a follower deletes its records.
    pub(super) fn start_to_follow(
        &self,
        epoch: LeaderEpoch,
        leader_start: Offset,
        own_start: Offset,
    ) -> Offset {
        if self.is_aligned(epoch, leader_start, own_start) {
            return leader_start;
        }
        let image = self.shared.image.load();
        let pointer = image.tiering.pointer(self.tp);
        pointer.map_or(leader_start, |pointer| leader_start.min(pointer.log_start))
    }

    /// Whether a follower must keep the log that it was told to discard, because the store may lack records below `leader_start`.
    pub(super) async fn keeps_last_copy(&self, leader_start: Offset) -> bool {
        let (image, tier) = (self.shared.image.load_full(), &self.shared.tier);
        let (Some(pointer), Some(reader)) = (image.tiering.pointer(self.tp), tier.reader.get()) else {
            return false;
        };
        // The high watermark may be out of date after a restart.
        let log = self.log();
        let range = log.log_start_offset().max(pointer.log_start)
            ..log.log_end_offset().min(leader_start).min(pointer.end());
        let known = tier.last_copies.lock().remove(&self.tp);
        if range.is_empty() {
            return false;
        }
        let mut wait = REPAIR_WAIT;
        let (since, checked) = match known.filter(|(_, checked)| checked.elapsed() < REPAIR_WAIT) {
            Some((since, checked)) if checked.elapsed() < RECHECK => (since, checked),
            known => {
                match reader.finds_loss(pointer, range.clone()).await {
                    Some(false) => return false,
                    Some(true) => {}
                    None if image.can_use_store(self.shared.broker) => wait = OUTAGE_WAIT,
                    None => wait = Duration::ZERO,
                }
                (
                    known.map_or_else(Instant::now, |(since, _)| since),
                    Instant::now(),
                )
            }
        };
        if since.elapsed() >= wait {
            let (logs, tp) = (Arc::clone(&self.shared.logs), self.tp);
            // After a proven loss this is the last copy, which only an operator removes.
            let reason = if wait == REPAIR_WAIT {
                StrayReason::Diverged
            } else {
                StrayReason::Uploaded
            };
            let keep = move || logs.save_records(tp, range, reason, Log::read);
            if let Ok(Ok(path)) = tokio::task::spawn_blocking(keep).await {
                tracing::warn!(topic = %self.topic, partition = %tp.partition, path = %path.display(), "cannot confirm that the object store has the records of this outdated replica; they are kept in a stray replica, which `ottla brokers describe` lists");
                return false;
            }
            tier.last_copies.lock().insert(tp, (Instant::now(), checked));
            return true;
        }
        if known.is_none() {
            tracing::warn!(topic = %self.topic, partition = %self.tp.partition, "the object store is unreachable or has lost records that this outdated replica has; waiting for it, or for the leader to upload them");
        }
        tier.last_copies.lock().insert(self.tp, (since, checked));
        true
    }

    /// Handles a request from the leader of a tiered partition. It fails unless this replica follows in that leader epoch.
    pub async fn serve_tiered_leader(
        &self,
        request: RelayTieredFollowerRequest,
    ) -> Result<RelayTieredFollowerReply, String> {
        let (epoch, from, until) = (
            LeaderEpoch(request.leader_epoch),
            Offset(request.from),
            Offset(request.until),
        );
        let pointer = self.tier_pointer().ok_or("the topic is not tiered")?;
        let (guard, stable) = {
            let core = self.core.lock();
            core.state
                .check_follows(epoch)
                .map_err(|error| error.to_string())?;
            let log = self.log();
            // Uploaded offsets are committed, and the leader checks that this log has not diverged.
            let committed = core
                .state
                .high_watermark()
                .max(core.offsets.end().min(pointer.end()));
            (
                self.read_guard(),
                log.last_stable_offset(committed.max(log.log_start_offset())),
            )
        };
        let mut reply = RelayTieredFollowerReply::default();
        match request.action() {
            TieredFollowerAction::Describe => {
                reply.follows_evictions = self.is_aligned(epoch, until, self.log().log_start_offset());
            }
            TieredFollowerAction::Evict => {
                let (partition, until) = (self.this(), until.min(pointer.evictable_below()));
                let evicted = self.strand.run(move || {
                    partition.core.lock().state.check_follows(epoch)?;
                    partition.follow_log_start(until)
                });
                evicted
                    .await
                    .map_err(|busy| busy.to_string())?
                    .map_err(|error| error.to_string())?;
            }
            _ if from > until || until > stable => {
                return Err(format!(
                    "the offsets {from} to {until} are not below the last stable offset {stable}"
                ));
            }
            action => {
                let found = self
                    .read_guarded(guard, move |log| read(log, action, from, until))
                    .await;
                let found = found.map_err(|_| "the disk queue is full, or the log was truncated")?;
                reply = found.map_err(|error| error.to_string())?;
            }
        }
        (reply.local_start_offset, reply.last_stable_offset) =
            (self.log().log_start_offset().get(), stable.get());
        Ok(reply)
    }
}
