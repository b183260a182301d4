//! Removes the strays whose records should exist elsewhere, once they are verified there. Reassignments leave such copies,
//! and so do outdated followers of tiered partitions.
//!
//! Being in sync says nothing about a replica's old segments. So the copy stays as a stray, from which the remaining
//! replicas repair whatever their verification finds.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use metadata::{ClusterImage, configs::ReplicationThrottleRates};
use parking_lot::Mutex;
use protocol::{BrokerId, Offset, TopicPartition};
use storage::{StrayLog, StrayReason};
use tokio::{sync::watch, time::Instant};

use super::ReplicaManager;
use crate::repair::PeerError;
use crate::replica_removal::{LocalReplicaCopy, ReplicaRemovalDecision, decide_copy};
use crate::shared::SharedReplicaContext;

/// The delay before a verification that did not succeed is repeated.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// The number of partitions that are verified at a time, so that one large partition does not delay all others.
const CONCURRENCY: usize = 2;
/// The lowest rate of verification in bytes per second, so that a throttle that stops new replicas does not keep old copies.
const MIN_RATE: u64 = 4 << 20;
/// The longest pause after one step of a verification. It is well below the timeout of the caller's request.
const MAX_PAUSE: Duration = Duration::from_secs(30);

/// How far the uploaded records of each stray have been verified in the object store, by the stray's name and the number
/// of times that the store had been replaced.
type ReadBack = Mutex<HashMap<(String, u32), Offset>>;

impl ReplicaManager {
    /// Whether reassigned copies are left to [`remove_when_verified`].
    pub(super) fn verifies_reassignments(&self) -> bool {
        self.shared.repair.peers.get().is_some()
    }

    /// Pauses after `bytes` were verified for another broker, so that all such reads together keep to the rate at which
    /// replicas are copied.
    pub(crate) async fn pace_verification(&self, bytes: u64) {
        let rate = ReplicationThrottleRates::resolve(&self.image(), &self.node_defaults).recovery;
        let until = self.verification.reserve(Instant::now(), bytes, rate);
        tokio::time::sleep_until(until).await;
    }
}

/// The time at which the bytes that were verified for other brokers are within the rate.
#[derive(Debug, Default)]
pub(super) struct VerificationPace(Mutex<Option<Instant>>);

impl VerificationPace {
    /// Accounts for `bytes`, and returns when the next step may begin.
    fn reserve(&self, now: Instant, bytes: u64, rate: u64) -> Instant {
        if bytes == 0 {
            return now;
        }
        let cost = Duration::from_secs_f64(bytes as f64 / rate.max(MIN_RATE) as f64);
        let mut until = self.0.lock();
        let start = until.map_or(now, |until| until.max(now));
        *until.insert((start + cost).min(now + MAX_PAUSE))
    }
}

/// Runs until the broker stops. `obsolete` holds the names of the strays that the metadata no longer needs.
pub(super) async fn remove_when_verified(
    shared: Arc<SharedReplicaContext>,
    mut obsolete: watch::Receiver<Vec<String>>,
) {
    let read_back = ReadBack::default();
    let work = async {
        loop {
            let names = obsolete.borrow_and_update().clone();
            let strays = shared.logs.strays_where(|stray| {
                stray.reason == StrayReason::Uploaded || names.binary_search(&stray.name).is_ok()
            });
            let waiting: HashSet<_> = strays.iter().map(|stray| stray.name.clone()).collect();
            read_back.lock().retain(|(name, _), _| waiting.contains(name));
            futures::stream::iter(strays)
                .for_each_concurrent(CONCURRENCY, |stray| {
                    remove_if_verified(&shared, stray, &read_back)
                })
                .await;
            if let Ok(Err(_closed)) = tokio::time::timeout(RETRY_DELAY, obsolete.changed()).await {
                return;
            }
        }
    };
    shared.repair.stop.run_until_cancelled(work).await;
}

async fn remove_if_verified(shared: &SharedReplicaContext, stray: StrayLog, read_back: &ReadBack) {
    let (Some(topic), Some(index)) = (stray.topic_id, stray.partition) else {
        return;
    };
    let tp = TopicPartition::new(topic, index);
    let is_verified = if stray.reason == StrayReason::Uploaded {
        // A quorum recovery can move the pointer back, and so leave some of the records out of the verification.
        let is_covered = || {
            let tiered_end = shared
                .image
                .load()
                .tiering
                .pointer(tp)
                .map(|pointer| pointer.end());
            stray.log_end.is_some() && stray.log_end <= tiered_end
        };
        is_covered() && is_intact_in_store(shared, tp, &stray, read_back).await && is_covered()
    } else {
        is_replicated_elsewhere(shared, tp, &stray, read_back).await
    };
    if !is_verified {
        return;
    }
    tracing::info!(%tp, name = stray.name, "the other copies are verified; deleting the stray replica");
    let logs = Arc::clone(&shared.logs);
    if let Ok(Err(error)) = shared
        .run_for_metadata(move || logs.remove_stray(&stray.name))
        .await
    {
        tracing::warn!(%tp, %error, "cannot remove a verified stray replica; retrying");
    }
}

/// Whether the remaining replicas and the store have intact copies of a reassigned replica's records.
async fn is_replicated_elsewhere(
    shared: &SharedReplicaContext,
    tp: TopicPartition,
    stray: &StrayLog,
    read_back: &ReadBack,
) -> bool {
    let copy = LocalReplicaCopy {
        partition: tp,
        was_assigned: true,
        last_epoch: stray.last_epoch,
    };
    let successors = |image: &ClusterImage| {
        let is_obsolete =
            decide_copy(image, shared.broker, copy) == ReplicaRemovalDecision::ReplicatedElsewhere;
        image
            .partition(tp)
            .filter(|_| is_obsolete)
            .map(|record| record.replicas.clone())
    };
    let Some(replicas) = successors(&shared.image.load()) else {
        return false;
    };
    if !is_intact_in_store(shared, tp, stray, read_back).await {
        tracing::debug!(%tp, "keeping the reassigned copy until its records are verified in the object store");
        return false;
    }
    // The first round reads nothing. It avoids reading whole logs again while a known problem lasts.
    for end in [Some(Offset::ZERO), None] {
        let outcomes =
            futures::future::join_all(replicas.iter().map(|&id| is_intact(shared, id, tp, end))).await;
        if !allows_removal(&outcomes) {
            tracing::debug!(%tp, ?replicas, ?outcomes, "keeping the reassigned copy until the replicas are verified");
            return false;
        }
    }
    // The store may have been lost while the replicas were read.
    is_intact_in_store(shared, tp, stray, read_back).await && successors(&shared.image.load()).is_some()
}

/// Reads a stray's uploaded records back for a few seconds, and returns whether all of them have been. The remaining replicas may have
/// skipped them.
async fn is_intact_in_store(
    shared: &SharedReplicaContext,
    tp: TopicPartition,
    stray: &StrayLog,
    read_back: &ReadBack,
) -> bool {
    let image = shared.image.load_full();
    let Some(pointer) = image.tiering.pointer(tp) else {
        return true;
    };
    let replacements = image.tiering.state.replacements;
    let (copy, lost_below) = (stray.clone(), pointer.lost_below(replacements));
    let has_lost = tokio::task::spawn_blocking(move || has_records_below(&copy, lost_below)).await;
    if !matches!(has_lost, Ok(Ok(false))) {
        return false;
    }
    if !pointer.has_remote_records() {
        return true;
    }
    let key = (stray.name.clone(), replacements);
    let known = read_back.lock().get(&key).copied();
    let end = pointer.end().min(stray.log_end.unwrap_or(Offset(i64::MAX)));
    let (copy, start) = (stray.clone(), known.unwrap_or(pointer.log_start).min(end));
    let from = match tokio::task::spawn_blocking(move || copy.read(&(start..end), 1)).await {
        Ok(Ok(read)) if read.batches.is_empty() => read.next.max(start),
        _ => start,
    };
    let reached = match shared.tier.reader.get() {
        Some(reader) if from < end => reader.intact_below(pointer, from..end).await.unwrap_or(from),
        _ => from,
    };
    // The next call reads the last record again, and so notices a store that has been lost since.
    read_back.lock().insert(key, reached.min(Offset(end.get() - 1)));
    reached >= end
}

/// Whether a stray has a readable record below `end`. Blocks on the disk.
fn has_records_below(stray: &StrayLog, end: Offset) -> std::io::Result<bool> {
    let mut from = Offset::ZERO;
    while from < end {
        let read = stray.read(&(from..end), 1)?;
        if !read.batches.is_empty() || read.next <= from {
            return Ok(true);
        }
        from = read.next;
    }
    Ok(false)
}

/// Has `broker` verify its replica up to `end` and repair it. Returns whether no damage remains.
async fn is_intact(
    shared: &SharedReplicaContext,
    broker: BrokerId,
    tp: TopicPartition,
    mut end: Option<Offset>,
) -> Result<bool, PeerError> {
    let mut start = Offset::ZERO;
    loop {
        let image = shared.image.load_full();
        let reply = shared
            .repair
            .peers()?
            .scrub(&image, broker, tp, start, end)
            .await?;
        match reply.next_offset {
            Some(next) => (start, end) = (Offset(next), Some(Offset(reply.end_offset))),
            None => return Ok(!reply.is_damaged),
        }
    }
}

/// Every replica must be known to be intact.
fn allows_removal(outcomes: &[Result<bool, PeerError>]) -> bool {
    !outcomes.is_empty() && outcomes.iter().all(|outcome| *outcome == Ok(true))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_information_does_not_allow_a_removal() {
        assert!(allows_removal(&[Ok(true), Ok(true)]));
        assert!(!allows_removal(&[]));
        assert!(!allows_removal(&[Ok(true), Err(PeerError::NotRunning)]));
        assert!(!allows_removal(&[Ok(true), Ok(false)]));
    }

    #[test]
    fn concurrent_verifications_share_one_rate() {
        let (pace, now) = (VerificationPace::default(), Instant::now());
        let pause = |at, mebibytes: u64, rate| (pace.reserve(at, mebibytes << 20, rate) - at).as_secs();
        assert_eq!([8, 8, 0].map(|size| pause(now, size, 8 << 20)), [1, 2, 0]);
        assert_eq!(pause(now + MAX_PAUSE, 8, 0), 2, "the lowest rate applies");
        assert_eq!(pause(now + MAX_PAUSE, 8000, 0), MAX_PAUSE.as_secs());
    }
}
