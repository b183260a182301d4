//! The space that log directories will have left once the copies in progress are complete.

use std::collections::{BTreeMap, BTreeSet};

use protocol::grpc::v1::MoveReason;
use protocol::{BrokerId, DirectoryId, TopicPartition};

use super::{DecisionContext, HeldCopies, undelete::space_that_keeps_deleted_topics};

/// Determines how much space must stay free after a new replica is copied to a disk: the disk's size divided by this
/// value, up to [`MAX_HEADROOM`], on top of the broker's disk reserve. The disk's other partitions grow during the
/// copy.
const HEADROOM_DIVISOR: u64 = 20;
const MAX_HEADROOM: u64 = 1 << 30;
/// The percentage of free space that counts as ample. A disk with less gets a new replica only if no equally suitable
/// disk has more space.
const AMPLE_PERCENT: u64 = 20;
/// The divisor that bounds the error of a reported replica size. Brokers report a size again only after it has changed
/// by the size divided by this value, so the replica may be that much larger.
const SIZE_ERROR_DIVISOR: u64 = 20;

/// How well a new replica fits on a disk; the best sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FreeSpaceRatingForReplica {
    /// Plenty of space remains, or the broker does not report its space.
    Ample,
    Tight,
    TooLarge,
}

/// The brokers' free disk space, minus the bytes that out-of-sync replicas still have to copy.
#[derive(Debug)]
pub(super) struct FreeSpace<'a> {
    view: DecisionContext<'a>,
    /// The bytes that out-of-sync replicas have yet to copy, by broker and file system.
    pending: BTreeMap<(BrokerId, DirectoryId), u64>,
    /// These copies take no space, or one that is too large would keep all others from its disk.
    pub(super) held: HeldCopies,
}

/// An out-of-sync replica on a live broker. The data that it still has to fetch needs disk space.
struct PendingReplicaCopy {
    broker: BrokerId,
    directory: DirectoryId,
    remaining: u64,
}

impl<'a> FreeSpace<'a> {
    /// Computes the free space, subtracting the bytes that every reassignment in progress still has to copy.
    pub(super) fn new(view: DecisionContext<'a>) -> Self {
        let mut space = Self {
            view,
            pending: BTreeMap::new(),
            held: HeldCopies::find(view),
        };
        for &tp in &view.image.reassigned {
            space.reserve_for_lagging_replicas(tp);
        }
        space
    }

    /// Subtracts from the free space the bytes that the partition's out-of-sync replicas still have to fetch.
    pub(super) fn reserve_for_lagging_replicas(&mut self, tp: TopicPartition) {
        for copy in pending_copies(self.view, tp) {
            if !self.held.contains(copy.broker, tp) {
                self.reserve(copy.broker, copy.directory, copy.remaining);
            }
        }
    }

    pub(super) fn reserve(&mut self, broker: BrokerId, directory: DirectoryId, bytes: u64) {
        let file_system = self.view.disks.file_system(broker, directory);
        let pending = self.pending.entry((broker, file_system)).or_default();
        *pending = pending.saturating_add(bytes);
    }

    /// How well a replica of `size` bytes fits into the directory.
    pub(super) fn fit_in(
        &self,
        broker: BrokerId,
        directory: DirectoryId,
        size: u64,
    ) -> FreeSpaceRatingForReplica {
        if self.view.disks.full.contains(broker, directory) {
            return FreeSpaceRatingForReplica::TooLarge;
        }
        match self.left(broker, directory, size) {
            None => FreeSpaceRatingForReplica::Ample,
            Some((left, total)) if left <= headroom(total) => FreeSpaceRatingForReplica::TooLarge,
            Some((left, total)) if percent(left, total) < AMPLE_PERCENT => FreeSpaceRatingForReplica::Tight,
            Some(_) => FreeSpaceRatingForReplica::Ample,
        }
    }

    /// The bytes that a new replica of the partition would add to the log directory. An unassigned (stray) log of the
    /// partition in that directory is reused, which reduces the amount.
    pub(super) fn needed(&self, broker: BrokerId, directory: DirectoryId, tp: TopicPartition) -> u64 {
        let disks = self.view.disks;
        let partition = self.view.image.partition(tp);
        let size = partition.map_or(0, |partition| disks.partition_size(tp, partition));
        size.saturating_sub(disks.stray_size(broker, directory, tp))
    }

    /// How well a new replica of the partition fits into the best of the broker's online directories.
    pub(super) fn fit(&self, broker: BrokerId, tp: TopicPartition) -> FreeSpaceRatingForReplica {
        self.best_fit(broker, |directory| self.needed(broker, directory, tp))
    }

    /// Whether none of the broker's directories has space for even an empty replica.
    pub(super) fn is_full(&self, broker: BrokerId) -> bool {
        self.best_fit(broker, |_| 0) == FreeSpaceRatingForReplica::TooLarge
    }

    /// Whether the directory offers no space to new replicas, because an operator has cordoned it.
    pub(super) fn is_cordoned(&self, broker: BrokerId, directory: DirectoryId) -> bool {
        metadata::configs::cordons::covers_directory(self.view.image, broker, directory)
    }

    fn best_fit(&self, broker: BrokerId, size: impl Fn(DirectoryId) -> u64) -> FreeSpaceRatingForReplica {
        let fits = self.directories(broker).map(|id| {
            if self.is_cordoned(broker, id) {
                FreeSpaceRatingForReplica::TooLarge
            } else {
                self.fit_in(broker, id, size(id))
            }
        });
        fits.min().unwrap_or(FreeSpaceRatingForReplica::Ample)
    }

    /// Whether a non-urgent reassignment may move the replica from broker `from` to broker `to`. It must not leave the
    /// destination disk both low on space and fuller than the source disk. Otherwise balancing replica counts would
    /// fill small disks.
    pub(super) fn allows_optional_move(&self, tp: TopicPartition, from: BrokerId, to: BrokerId) -> bool {
        let Some(partition) = self.view.image.partition(tp) else {
            return false;
        };
        let size = self.view.disks.partition_size(tp, partition);
        let free_percent = |broker, directory, size| {
            let (left, total) = self.left(broker, directory, size)?;
            Some(percent(left, total))
        };
        match self.fit(to, tp) {
            FreeSpaceRatingForReplica::Ample => true,
            FreeSpaceRatingForReplica::TooLarge => false,
            FreeSpaceRatingForReplica::Tight => {
                let source = partition.directory_of(from);
                let source = source.and_then(|directory| free_percent(from, directory, 0));
                let after = self.directories(to).filter_map(|id| free_percent(to, id, size));
                // One point of slack, for brokers that share a file system.
                source
                    .zip(after.max())
                    .is_some_and(|(source, after)| after + 1 >= source)
            }
        }
    }

    fn directories(&self, broker: BrokerId) -> impl Iterator<Item = DirectoryId> {
        let registration = self.view.image.brokers.get(&broker).into_iter();
        registration.flat_map(|registration| registration.log_dirs.iter().copied())
    }

    /// The usable bytes that would remain on the log directory's disk after adding a replica of `size` bytes, and the
    /// disk's total size; `None` if the broker has not reported them.
    fn left(&self, broker: BrokerId, directory: DirectoryId, size: u64) -> Option<(u64, u64)> {
        let space = self.view.disks.space(broker, directory)?;
        let file_system = self.view.disks.file_system(broker, directory);
        let pending = self.pending.get(&(broker, file_system)).copied().unwrap_or(0);
        let needed = pending.saturating_add(size);
        let needed = needed.saturating_add(needed / SIZE_ERROR_DIVISOR);
        Some((space.usable.saturating_sub(needed), space.total))
    }
}

/// Returns the replicas being added by reassignments whose log directory is full, or will be full before the copy
/// completes. If several compete for one file system, reassignments by operators get the space first, and then the
/// copies that are closest to completion.
///
/// A copy in progress may use half of the headroom that the balancer demands at its start, so that it is not started and
/// stopped in turns. An operator's copy must not cause the purge of a deleted topic either.
pub(super) fn copies_without_space(view: DecisionContext<'_>) -> BTreeSet<(TopicPartition, BrokerId)> {
    let mut by_file_system: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for &tp in &view.image.reassigned {
        let Some(partition) = view.image.partition(tp) else {
            continue;
        };
        let origin = view.image.assignment_origins.get(&tp);
        let is_automatic = origin.is_some_and(|origin| origin.reason != MoveReason::Operator);
        for copy in pending_copies(view, tp).filter(|copy| partition.adding.contains(&copy.broker)) {
            let file_system = view.disks.file_system(copy.broker, copy.directory);
            let copies = by_file_system.entry((copy.broker, file_system)).or_default();
            copies.push((is_automatic, copy.remaining, tp, copy.directory));
        }
    }
    let mut without_space = BTreeSet::new();
    for ((broker, file_system), mut copies) in by_file_system {
        copies.sort_unstable();
        let space = view.disks.space(broker, file_system);
        let mut usable = space.map_or(u64::MAX, |space| space.usable_with_sizes);
        let for_others = space.map_or(0, |space| headroom(space.total) / 2);
        let for_deleted = space_that_keeps_deleted_topics(view, broker, file_system);
        for (is_automatic, remaining, tp, directory) in copies {
            let kept = if is_automatic {
                for_others
            } else {
                for_others.max(for_deleted)
            };
            if view.disks.full.contains(broker, directory) || remaining > usable.saturating_sub(kept) {
                without_space.insert((tp, broker));
            } else {
                usable -= remaining;
            }
        }
    }
    without_space
}

fn headroom(disk_size: u64) -> u64 {
    MAX_HEADROOM.min(disk_size / HEADROOM_DIVISOR)
}

fn pending_copies(view: DecisionContext<'_>, tp: TopicPartition) -> impl Iterator<Item = PendingReplicaCopy> {
    view.image.partition(tp).into_iter().flat_map(move |partition| {
        let size = view.disks.partition_size(tp, partition);
        let replicas = partition.replicas.iter().zip(&partition.directories);
        replicas
            .filter(move |(id, _)| !partition.isr.contains(id) && view.is_eligible(**id))
            .map(move |(&broker, &directory)| PendingReplicaCopy {
                broker,
                directory,
                remaining: size.saturating_sub(view.disks.copied_size(broker, tp)),
            })
    })
}

fn percent(part: u64, total: u64) -> u64 {
    let percent = (u128::from(part) * 100).checked_div(total.into());
    percent.map_or(0, |percent| percent.min(100) as u64)
}
