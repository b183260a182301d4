//! Decides when a deleted topic is purged. Brokers never purge by themselves, so a topic that is listed as restorable has
//! all of its replicas.

use std::collections::BTreeSet;

use metadata::configs::undelete_period_ms;
use metadata::undelete::{RestorableTopic, deletion_time_record, purge_record};
use protocol::{BrokerId, DirectoryId, TopicName};

use crate::decisions::{ControllerResult, DecisionContext};

/// The most partitions that restorable topics may have together. It bounds the metadata under constant deletions.
const MAX_PARTITIONS: usize = 200_000;
/// A disk is low if less than this, and less than a twentieth of it, is free above its reserve.
const LOW_BYTES: u64 = 2 << 30;

/// Why the controller purged a deleted topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PurgeReason {
    /// `ottla.topic.undelete.ms` has passed.
    Expired,
    /// A disk of this broker that holds a replica is low or full.
    LowDisk(BrokerId),
    /// The restorable topics have too many partitions.
    TooManyPartitions,
}

/// Records the time of new deletions, and purges topics. No period begins or ends while `cluster_ms` is unknown.
///
/// A full disk loses all of its deleted topics. A low disk loses the oldest one in each call, because that may be enough.
pub fn expire_deleted_topics(
    view: DecisionContext<'_>,
    cluster_ms: Option<i64>,
) -> ControllerResult<Vec<(TopicName, PurgeReason)>> {
    let period_ms = undelete_period_ms(view.image, view.defaults);
    let restorable = &view.image.undelete;
    let mut partitions = restorable.partition_count();
    let mut undated: BTreeSet<_> = restorable.undated().collect();
    let mut low = low_disks(view);
    let mut result = ControllerResult::unchanged(Vec::new());
    for deleted in restorable.oldest_first() {
        let age_ms = cluster_ms
            .zip(deleted.deleted_ms)
            .map_or(0, |(now, then)| now.saturating_sub(then).max(0));
        let reason = if age_ms >= period_ms {
            Some(PurgeReason::Expired)
        } else if partitions > MAX_PARTITIONS {
            Some(PurgeReason::TooManyPartitions)
        } else {
            low.iter()
                .find(|&&disk| is_on(view, deleted, disk))
                .map(|&(broker, _)| PurgeReason::LowDisk(broker))
        };
        if let Some(reason) = reason {
            partitions -= deleted.topic.partitions.len();
            low.retain(|&disk| view.disks.full.contains(disk.0, disk.1) || !is_on(view, deleted, disk));
            result.records.push(purge_record(deleted.topic.id));
            result.reply.push((deleted.topic.name.clone(), reason));
            undated.remove(&deleted.topic.id);
        } else if low.is_empty() {
            // The remaining topics are younger.
            break;
        }
    }
    if let Some(now) = cluster_ms {
        result
            .records
            .extend(undated.into_iter().map(|id| deletion_time_record(id, now)));
    }
    result
}

/// The low and full log directories. A fenced broker's last report may be outdated, and it would not apply a purge.
fn low_disks(view: DecisionContext<'_>) -> Vec<(BrokerId, DirectoryId)> {
    let brokers = view.image.live_brokers();
    let all = brokers.flat_map(|broker| broker.log_dirs.iter().map(|&directory| (broker.id, directory)));
    all.filter(|&(broker, directory)| {
        let space = view.disks.space(broker, directory);
        view.disks.full.contains(broker, directory)
            || space.is_some_and(|space| space.usable < low_bytes(space.total))
    })
    .collect()
}

fn low_bytes(disk_size: u64) -> u64 {
    LOW_BYTES.min(disk_size / 20)
}

/// The bytes that must stay free above the directory's reserve, so that no deleted topic is purged early.
pub(in crate::decisions) fn space_that_keeps_deleted_topics(
    view: DecisionContext<'_>,
    broker: BrokerId,
    directory: DirectoryId,
) -> u64 {
    let mut restorable = view.image.undelete.oldest_first();
    let has_deleted = restorable.any(|deleted| is_on(view, deleted, (broker, directory)));
    let space = view.disks.space(broker, directory).filter(|_| has_deleted);
    space.map_or(0, |space| low_bytes(space.total))
}

/// Whether the topic may have a replica in the directory.
fn is_on(
    view: DecisionContext<'_>,
    deleted: &RestorableTopic,
    (broker, directory): (BrokerId, DirectoryId),
) -> bool {
    let disk = view.disks.file_system(broker, directory);
    let mut homes = deleted
        .topic
        .partitions
        .values()
        .filter_map(|partition| partition.directory_of(broker));
    homes.any(|home| home.is_zero() || view.disks.file_system(broker, home) == disk)
}
