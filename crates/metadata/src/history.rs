//! Determines whether one node's metadata extends the history of another's.
//!
//! A quorum recovery continues the log at a random, much higher offset. The offsets that it skips form a gap. A
//! position in a gap belongs to entries that the recovery lost, or to a competing recovery.

use protocol::grpc::v1::{MetadataStatus, QuorumRecovery};
use protocol::{LeaderEpoch, LineageId, Offset};

use crate::ClusterImage;

/// The record of one quorum recovery (`ottla quorum recover`) in the history of the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumRecoveryHistoryEntry {
    /// The offset of the last metadata entry that the quorum recovery kept.
    pub base: Offset,
    /// The controller epoch of the entry at `base`.
    pub base_epoch: LeaderEpoch,
    /// The offset at which the recovered log continues. It identifies the recovery.
    pub start: Offset,
    /// When `ottla quorum recover` ran, in milliseconds since 1970.
    pub time_ms: i64,
}

impl QuorumRecoveryHistoryEntry {
    /// Whether this recovery supersedes `other`, because it has a later timestamp or, on a tie, a higher start offset.
    pub fn is_later_than(&self, other: &Self) -> bool {
        (self.time_ms, self.start) > (other.time_ms, other.start)
    }

    fn excludes(&self, position: MetadataLogPosition) -> bool {
        position.offset < self.start && (position.offset > self.base || position.epoch > self.base_epoch)
    }
}

impl From<&QuorumRecovery> for QuorumRecoveryHistoryEntry {
    fn from(wire: &QuorumRecovery) -> Self {
        Self {
            base: Offset(wire.base_offset),
            base_epoch: LeaderEpoch(wire.base_epoch),
            start: Offset(wire.start_offset),
            time_ms: wire.time_ms,
        }
    }
}

impl From<&QuorumRecoveryHistoryEntry> for QuorumRecovery {
    fn from(recovery: &QuorumRecoveryHistoryEntry) -> Self {
        Self {
            base_offset: recovery.base.get(),
            base_epoch: recovery.base_epoch.get(),
            start_offset: recovery.start.get(),
            time_ms: recovery.time_ms,
        }
    }
}

/// The position of an entry in the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetadataLogPosition {
    /// The random id that identifies the metadata log (its lineage id); `None` if the log had no id yet at this entry.
    pub lineage: Option<LineageId>,
    /// The controller epoch of the entry.
    pub epoch: LeaderEpoch,
    /// The offset of the entry.
    pub offset: Offset,
}

impl MetadataLogPosition {
    /// The position of an image's last entry; `None` for the empty image.
    pub fn of(image: &ClusterImage) -> Option<Self> {
        Some(Self {
            lineage: image.lineage_id(),
            epoch: image.epoch,
            offset: image.offset?,
        })
    }

    /// The position that a node reports; `None` if it has applied nothing.
    pub fn from_status(status: &MetadataStatus) -> Option<Self> {
        Some(Self {
            lineage: LineageId::from_slice(&status.lineage_id),
            epoch: LeaderEpoch(status.epoch),
            offset: Offset(status.offset?),
        })
    }

    /// Builds the `MetadataStatus` that a node at this position reports. `recovery` is the latest quorum recovery in
    /// the node's metadata.
    pub fn to_status(self, recovery: Option<&QuorumRecoveryHistoryEntry>) -> MetadataStatus {
        MetadataStatus {
            lineage_id: self.lineage.map_or_default(LineageId::to_vec).into(),
            offset: Some(self.offset.get()),
            epoch: self.epoch.get(),
            recovery: recovery.map(QuorumRecovery::from),
            ..MetadataStatus::default()
        }
    }

    /// Whether this position can belong to the metadata log that produced `image`, judging by the log's id.
    pub fn is_in_log_of(&self, image: &ClusterImage) -> bool {
        let same_log = match (self.lineage, image.lineage) {
            (None, None) => true,
            // The log got its lineage after this entry. A newly bootstrapped log has one from the start.
            (None, Some(lineage)) => lineage.since > self.offset,
            (Some(known), found) => found.is_some_and(|found| found.id == known),
        };
        same_log
            && image.offset >= Some(self.offset)
            && image.epoch >= self.epoch
            && !image.recoveries.iter().any(|recovery| recovery.excludes(*self))
    }
}

impl ClusterImage {
    /// The random id that identifies the metadata log (its lineage id), if it has one.
    pub fn lineage_id(&self) -> Option<LineageId> {
        self.lineage.map(|lineage| lineage.id)
    }

    /// Whether this metadata image extends the history of `older`, that is, it can result from applying further log
    /// entries to `older`.
    ///
    /// Comparing offsets is not enough, because controllers that were restored from a backup write different entries at
    /// the same offsets. At the offset of `older`, both metadata images must therefore have the same id of the
    /// leadership claim (the log entry that made the controller active). Older versions do not record these ids, so the
    /// function also checks that no monotonically increasing value has decreased. The cost is linear in the number of
    /// partitions.
    pub fn continues(&self, older: &Self) -> bool {
        let Some(position) = MetadataLogPosition::of(older) else {
            return true;
        };
        let logged = if self.offset == older.offset {
            Some((self.epoch, self.claim))
        } else {
            self.claim_history.at(position.offset)
        };
        let same_entry = logged.is_none_or(|logged| logged == (older.epoch, older.claim));
        position.is_in_log_of(self)
            && same_entry
            && self.next_producer_id >= older.next_producer_id
            && self.continues_brokers(older)
            && self.continues_topics(older)
    }

    fn continues_brokers(&self, older: &Self) -> bool {
        older.brokers.values().all(|old| {
            self.brokers.get(&old.id).is_none_or(|new| {
                new.epoch > old.epoch || (new.epoch, new.incarnation) == (old.epoch, old.incarnation)
            })
        })
    }

    fn continues_topics(&self, older: &Self) -> bool {
        let has_deleted_topic = self.topics.keys().any(|&id| older.is_topic_deleted(id));
        // A topic that is missing here proves nothing: its deletion may have been forgotten.
        let mut in_both = older
            .topics
            .values()
            .filter_map(|old| Some((old, self.topics.get(&old.id)?)));
        !has_deleted_topic
            && in_both.all(|(old, new)| {
                old.partitions.iter().all(|(index, old)| {
                    new.partitions.get(index).is_some_and(|new| {
                        new.partition_epoch >= old.partition_epoch && new.leader_epoch >= old.leader_epoch
                    })
                })
            })
    }
}

#[cfg(test)]
mod tests {
    use protocol::ProducerId;

    use super::*;
    use crate::MetadataLogIdentity;

    fn at(lineage: Option<LineageId>, offset: i64) -> MetadataLogPosition {
        MetadataLogPosition {
            lineage,
            epoch: LeaderEpoch(3),
            offset: Offset(offset),
        }
    }

    fn image(lineage: Option<(LineageId, i64)>, offset: i64) -> ClusterImage {
        ClusterImage {
            offset: Some(Offset(offset)),
            epoch: LeaderEpoch(3),
            lineage: lineage.map(|(id, since)| MetadataLogIdentity {
                id,
                since: Offset(since),
            }),
            ..ClusterImage::default()
        }
    }

    #[test]
    fn a_position_belongs_only_to_its_own_log() {
        let (ours, theirs) = (LineageId::random(), LineageId::random());
        for (known, found, fits) in [
            (at(None, 7), image(None, 7), true),
            (at(None, 7), image(None, 6), false),
            (at(None, 7), image(Some((ours, 8)), 9), true),
            // A log that was bootstrapped separately with the same cluster id, and had a lineage id from the start.
            (at(None, 7), image(Some((theirs, 1)), 900), false),
            (at(Some(ours), 7), image(Some((ours, 1)), 7), true),
            (at(Some(ours), 7), image(Some((ours, 1)), 6), false),
            (at(Some(ours), 7), image(Some((theirs, 8)), 900), false),
            (at(Some(ours), 7), image(None, 900), false),
        ] {
            assert_eq!(known.is_in_log_of(&found), fits, "{known:?} in {found:?}");
        }
    }

    #[test]
    fn the_offsets_that_a_recovery_skipped_are_not_in_its_log() {
        let mut recovered = image(None, 5_010);
        recovered.recoveries.push(QuorumRecoveryHistoryEntry {
            base: Offset(100),
            base_epoch: LeaderEpoch(3),
            start: Offset(5_000),
            time_ms: 1,
        });
        for (offset, fits) in [
            (100, true),
            (101, false),
            (4_999, false),
            (5_000, true),
            (5_011, false),
        ] {
            assert_eq!(at(None, offset).is_in_log_of(&recovered), fits, "{offset}");
        }
    }

    #[test]
    fn a_restored_log_has_different_claim_ids_even_after_a_snapshot() {
        let claimed = |image: &ClusterImage, offset, epoch| {
            let entry = crate::records::claim_entry(protocol::ClaimId::random());
            image
                .apply(Offset(offset), LeaderEpoch(epoch), Some(&entry))
                .unwrap()
        };
        let from_snapshot = |image: ClusterImage| {
            crate::SnapshotReader::new(&crate::snapshot_entries(&image).0)
                .unwrap()
                .finish()
        };
        let backup = claimed(&ClusterImage::default(), 1, 1);
        let applied = claimed(&backup, 2, 2);
        let restored = from_snapshot(claimed(&claimed(&backup, 2, 2), 9, 5));
        assert!(restored.continues(&backup) && !restored.continues(&applied));
        assert!(from_snapshot(claimed(&applied, 9, 5)).continues(&applied));
    }

    #[test]
    fn a_longer_log_with_older_content_is_not_a_continuation() {
        let mut applied = image(None, 50);
        applied.next_producer_id = ProducerId(2_000);
        let mut restored = image(None, 60);
        restored.next_producer_id = ProducerId(1_000);
        assert!(!restored.continues(&applied));
        restored.next_producer_id = ProducerId(2_000);
        assert!(restored.continues(&applied));
        assert!(!applied.continues(&restored));
    }
}
