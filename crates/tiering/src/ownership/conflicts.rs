//! Finds the partitions for which another owner of the store has uploaded records that this cluster does not know.
//!
//! Such a partition accepts no writes, because they would get offsets that already have records. While the cluster is superseded,
//! that holds for every tiered partition until its leader has looked. The results also tell a claim which local records to set aside.
//! A broker that has just started does not know yet whether the cluster is superseded, so it accepts no such writes either.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use metadata::tiering::TierPointer;
use parking_lot::Mutex;
use protocol::{LeaderEpoch, Offset, TopicPartition};
use tokio::time::Instant;

use super::entries::{OwnerEntry, SILENT_INTERVALS};
use crate::backup::find_manifest;
use crate::comparison::{LogComparison, may_be_compacted};
use crate::context::{TaskError, TierContext};
use crate::format::{Manifest, partition_directory};
use crate::leader_log::LeaderLog;

/// How a leader's log relates to the newest manifest in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relation {
    Unknown,
    /// The metadata knows all uploads.
    Current,
    /// The metadata lacks uploads, and the log has their records.
    Matching {
        stored_end: Offset,
    },
    Behind {
        stored_end: Offset,
        /// The first offset at which only one of the two has a record, or each has another one.
        diverging: Offset,
    },
}

#[derive(Debug)]
struct Check {
    relation: Relation,
    /// The store's owner and the leader epoch at the time.
    basis: (OwnerEntry, LeaderEpoch),
    at: Instant,
}

#[derive(Debug, Default)]
struct Checks {
    /// The entry by which the cluster is superseded.
    rival: Option<OwnerEntry>,
    partitions: HashMap<TopicPartition, Check>,
}

/// What a broker knows about another owner's uploads.
#[derive(Debug, Default)]
pub(crate) struct Conflicts {
    /// Whether there is a rival. It spares appends the lock.
    has_rival: AtomicBool,
    /// Whether the metadata says that there is one. Without the store, no partition can be compared with its uploads.
    is_rival_recorded: AtomicBool,
    /// Whether the broker still waits for its first listing of the owners.
    is_starting: AtomicBool,
    checks: Mutex<Checks>,
}

impl Conflicts {
    pub(super) fn set_rival(&self, rival: Option<&OwnerEntry>) {
        let mut checks = self.checks.lock();
        checks.rival = rival.cloned();
        if rival.is_none() {
            checks.partitions = HashMap::new();
        }
        self.has_rival.store(rival.is_some(), Ordering::Relaxed);
    }

    pub(super) fn set_rival_recorded(&self, is_recorded: bool) {
        self.is_rival_recorded.store(is_recorded, Ordering::Relaxed);
    }

    pub(crate) fn set_starting(&self, is_starting: bool) {
        self.is_starting.store(is_starting, Ordering::Release);
    }

    pub(crate) fn is_superseded(&self) -> bool {
        self.has_rival.load(Ordering::Relaxed) || self.is_rival_recorded.load(Ordering::Relaxed)
    }

    pub(crate) fn relation(&self, tp: TopicPartition) -> Relation {
        if !self.is_superseded() {
            return Relation::Current;
        }
        let checks = self.checks.lock();
        let check = checks.partitions.get(&tp);
        check.map_or(Relation::Unknown, |check| check.relation)
    }

    pub(crate) fn rejects_writes(&self, tp: TopicPartition) -> bool {
        self.is_starting.load(Ordering::Acquire)
            || matches!(self.relation(tp), Relation::Unknown | Relation::Behind { .. })
    }
}

/// The offset from which `log` must be compared with `manifest`. The uploads that the pointer names are known to be this
/// cluster's, unless a mirror's truncation has removed some of them.
fn first_unknown(pointer: &TierPointer, manifest: &Manifest) -> Offset {
    let end = pointer.end().get();
    let last = manifest.0.epochs.iter().rfind(|start| start.start_offset < end);
    let is_truncated = manifest.0.end_offset < end
        || last
            .zip(pointer.manifest.as_ref())
            .is_some_and(|(last, known)| last.epoch != known.end_epoch);
    if is_truncated {
        pointer.log_start
    } else {
        pointer.evictable_below()
    }
}

/// Compares a leader's log with the store, if the cluster is superseded and the last result may be out of date.
pub(crate) async fn check_partition(
    tier: &TierContext,
    tp: TopicPartition,
    log: &impl LeaderLog,
) -> Result<(), TaskError> {
    let (Some(store), Some(position)) = (&tier.store, log.position()) else {
        return Ok(());
    };
    let (conflicts, image) = (&store.reader.conflicts, tier.controller.image());
    let (Some(rival), Some(topic)) = (
        conflicts.checks.lock().rival.clone(),
        image.tiering.topics.get(&tp.topic_id),
    ) else {
        return Ok(());
    };
    // A rival that keeps running causes few listings, and its last uploads are seen before a claim is possible.
    let pause = tier.settings(&image).renewal_interval() * SILENT_INTERVALS / 2;
    let is_valid = |check: &Check| {
        check.relation != Relation::Unknown
            && check.basis.1 == position.epoch
            && (check.basis.0 == rival || check.at.elapsed() < pause)
    };
    if conflicts.checks.lock().partitions.get(&tp).is_some_and(is_valid) {
        return Ok(());
    }
    let note = |relation| {
        let check = Check {
            relation,
            basis: (rival.clone(), position.epoch),
            at: Instant::now(),
        };
        let mut checks = conflicts.checks.lock();
        if checks.rival.is_some() {
            checks.partitions.insert(tp, check);
        }
    };
    let (bucket, pointer) = (
        &*tier.identified_store(&image)?.bucket,
        topic.pointer(tp.partition),
    );
    let found = match find_manifest(bucket, &partition_directory(&topic.directory, tp.partition)).await {
        // A claim finds no uploads either.
        Err(error) if error.concerns_object() => None,
        found => found?,
    };
    let Some(found) = found.filter(|found| found.summary.sequence > pointer.sequence()) else {
        note(Relation::Current);
        return Ok(());
    };
    // The log must not grow during the comparison.
    let was_behind = matches!(conflicts.relation(tp), Relation::Behind { .. });
    if !was_behind {
        note(Relation::Unknown);
    }
    let (from, stored_end) = (
        first_unknown(&pointer, &found.manifest).max(position.start),
        Offset(found.summary.end_offset),
    );
    let mut comparison =
        LogComparison::new(from, |from| log.read_intact(from)).with_foreign_uploads(pointer.end());
    comparison.may_be_compacted = may_be_compacted(tier, tp, &found.manifest.0);
    let diverging = comparison.first_unstored(store, &found.manifest).await?;
    let diverging = diverging.unwrap_or(position.end);
    if diverging >= stored_end.max(pointer.end()) {
        note(Relation::Matching { stored_end });
        return Ok(());
    }
    if !was_behind {
        tracing::error!(
            partition = %tp, log_end = %position.end, %stored_end,
            "another copy of this cluster has uploaded newer records, so the partition accepts no writes; `ottla doctor` shows the remedy"
        );
    }
    note(Relation::Behind {
        stored_end,
        diverging,
    });
    Ok(())
}
