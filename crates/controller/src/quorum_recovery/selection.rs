//! Chooses the metadata that a recovered quorum continues with. This module does no I/O.
//!
//! Brokers take precedence, because they apply only committed entries and have acknowledged records based on them. A
//! controller's log is used only if it continues the newest broker's metadata. Its offset and epoch alone prove
//! nothing, because a controller that was restored from a backup or reformatted keeps increasing both.

use std::collections::BTreeMap;
use std::sync::Arc;

use metadata::ClusterImage;
use protocol::{BrokerId, LeaderEpoch, Offset};

/// The broker or controller whose copy of the metadata a quorum recovery starts from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetadataSourceNode {
    /// The metadata comes from this broker.
    Broker(BrokerId),
    /// The metadata comes from this controller.
    Controller(BrokerId),
}

/// The metadata that was chosen as the starting point of a recovered quorum, and the node that it came from.
#[derive(Clone, Debug)]
pub struct SelectedMetadata {
    /// The node from which the metadata was read.
    pub source: MetadataSourceNode,
    /// The metadata image from which the recovered quorum starts.
    pub image: Arc<ClusterImage>,
}

/// One controller's metadata.
#[derive(Clone, Debug)]
pub struct ControllerMetadataImage {
    /// The controller.
    pub id: BrokerId,
    /// The image after applying its whole log.
    pub image: Arc<ClusterImage>,
}

impl ControllerMetadataImage {
    /// The epoch and offset by which Raft decides which log is newer. A quorum recovery that never became active has
    /// added no entries, so its log ranks as the entry on which the recovery was based.
    fn rank(&self) -> (LeaderEpoch, Option<Offset>) {
        let mut rank = (self.image.epoch, self.image.offset);
        for recovery in self.image.recoveries.iter().rev() {
            if rank.1 == Some(recovery.start) {
                rank = (recovery.base_epoch, Some(recovery.base));
            }
        }
        rank
    }
}

/// Why no node's metadata can be chosen as the starting point of a quorum recovery.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetadataSelectionError {
    /// No node has metadata.
    #[error(
        "no metadata was found on this controller or on any broker. Start the brokers and run the command again. If they look \
         for controllers at other addresses, name one with --broker HOST:PORT, or read a stopped node's disk with --log-dir DIR"
    )]
    NoMetadata,
    /// Two brokers' metadata has diverged: each has entries that the other lacks.
    #[error(
        "brokers {0} and {1} have followed different quorums, and each has metadata that the other lacks. Choose one with \
         --from-broker {0} or --from-broker {1}. The other broker keeps its data and rejects the new quorum"
    )]
    Diverged(BrokerId, BrokerId),
    /// The broker that the operator chose did not respond or has no metadata.
    #[error(
        "--from-broker {0}: that broker did not respond, or has no metadata. Start it, or choose another one"
    )]
    UnknownBroker(BrokerId),
}

/// Returns the broker whose metadata image extends the history of all the others, with that image. With `from_broker`,
/// it considers only the images that extend the history of that broker's image.
pub fn newest_broker(
    brokers: &BTreeMap<BrokerId, Arc<ClusterImage>>,
    from_broker: Option<BrokerId>,
) -> Result<Option<(BrokerId, &Arc<ClusterImage>)>, MetadataSelectionError> {
    let chosen = from_broker.map(|id| brokers.get(&id).ok_or(MetadataSelectionError::UnknownBroker(id)));
    let chosen = chosen.transpose()?;
    let candidates = brokers
        .iter()
        .filter(|(_, image)| chosen.is_none_or(|chosen| image.continues(chosen)));
    let Some((&newest, image)) = candidates.clone().max_by_key(|(_, image)| image.offset) else {
        return Ok(None);
    };
    match { candidates }.find(|(_, other)| !image.continues(other)) {
        Some((&other, _)) => Err(MetadataSelectionError::Diverged(newest, other)),
        None => Ok(Some((newest, image))),
    }
}

/// Chooses the newest metadata that includes everything that the brokers have applied.
pub fn select_base(
    brokers: &BTreeMap<BrokerId, Arc<ClusterImage>>,
    controllers: &[ControllerMetadataImage],
    from_broker: Option<BrokerId>,
) -> Result<SelectedMetadata, MetadataSelectionError> {
    let broker = newest_broker(brokers, from_broker)?;
    let controller = controllers
        .iter()
        .filter(|log| {
            log.image.offset.is_some() && broker.is_none_or(|(_, applied)| log.image.continues(applied))
        })
        .max_by_key(|log| log.rank());
    let controller = controller.map(|log| (MetadataSourceNode::Controller(log.id), &log.image));
    let (source, image) = controller
        .or_else(|| broker.map(|(id, image)| (MetadataSourceNode::Broker(id), image)))
        .ok_or(MetadataSelectionError::NoMetadata)?;
    Ok(SelectedMetadata {
        source,
        image: Arc::clone(image),
    })
}

#[cfg(test)]
mod tests {
    use metadata::{MetadataLogIdentity, QuorumRecoveryHistoryEntry, recovered_image};
    use protocol::LineageId;

    use super::*;

    fn at(epoch: i32, offset: i64) -> ClusterImage {
        ClusterImage::default()
            .apply(Offset(offset), LeaderEpoch(epoch), None)
            .unwrap()
    }

    fn recovered(base: &ClusterImage) -> ClusterImage {
        let recovery = QuorumRecoveryHistoryEntry {
            base: base.offset.unwrap(),
            base_epoch: base.epoch,
            start: Offset(1 << 40),
            time_ms: 1,
        };
        recovered_image(base, recovery, LeaderEpoch(1 << 20)).unwrap()
    }

    fn log(id: i32, image: ClusterImage) -> ControllerMetadataImage {
        ControllerMetadataImage {
            id: BrokerId(id),
            image: Arc::new(image),
        }
    }

    fn select(
        brokers: &[ClusterImage],
        logs: &[ControllerMetadataImage],
        from: Option<i32>,
    ) -> Result<MetadataSourceNode, MetadataSelectionError> {
        let brokers = (1..).map(BrokerId).zip(brokers.iter().cloned().map(Arc::new));
        select_base(&brokers.collect(), logs, from.map(BrokerId)).map(|base| base.source)
    }

    const BROKER_2: Result<MetadataSourceNode, MetadataSelectionError> =
        Ok(MetadataSourceNode::Broker(BrokerId(2)));
    const CONTROLLER_102: Result<MetadataSourceNode, MetadataSelectionError> =
        Ok(MetadataSourceNode::Controller(BrokerId(102)));

    #[test]
    fn the_newest_metadata_is_chosen() {
        let brokers = [at(3, 40), at(4, 50)];
        assert_eq!(select(&[], &[], None), Err(MetadataSelectionError::NoMetadata));
        assert_eq!(select(&brokers, &[], None), BROKER_2);
        assert_eq!(select(&brokers, &[log(101, at(3, 90))], None), BROKER_2);
        let logs = [log(101, at(4, 50)), log(102, at(4, 51))];
        assert_eq!(select(&brokers, &logs, None), CONTROLLER_102);
    }

    #[test]
    fn a_restored_or_reformatted_controller_never_outranks_a_broker() {
        let brokers = [at(3, 40), at(4, 50)];
        assert_eq!(select(&brokers, &[log(101, at(9, 45))], None), BROKER_2);

        let claim = metadata::records::claim_entry(protocol::ClaimId::random());
        let claimed = at(3, 40).apply(Offset(42), LeaderEpoch(4), Some(&claim)).unwrap();
        let grown = log(101, claimed.apply(Offset(70), LeaderEpoch(4), None).unwrap());
        assert_eq!(select(&brokers, &[grown], None), BROKER_2);

        let mut reformatted = at(9, 900);
        reformatted.lineage = Some(MetadataLogIdentity {
            id: LineageId::random(),
            since: Offset(1),
        });
        assert_eq!(select(&brokers, &[log(101, reformatted)], None), BROKER_2);
    }

    #[test]
    fn a_recovery_that_was_never_active_ranks_as_its_base() {
        let unused = || log(101, recovered(&at(3, 40)));
        assert_eq!(select(&[at(3, 40), at(4, 50)], &[unused()], None), BROKER_2);
        assert_eq!(
            select(&[], &[unused(), log(102, at(3, 41))], None),
            CONTROLLER_102
        );
    }

    #[test]
    fn the_operator_chooses_between_diverged_brokers() {
        let brokers = [recovered(&at(3, 40)), at(4, 50), at(3, 30)];
        let diverged = Err(MetadataSelectionError::Diverged(BrokerId(1), BrokerId(2)));
        assert_eq!(select(&brokers, &[], None), diverged);
        assert_eq!(select(&brokers, &[], Some(3)), diverged, "both continue broker 3");
        assert_eq!(select(&brokers, &[], Some(2)), BROKER_2);
        assert_eq!(
            select(&brokers, &[], Some(7)),
            Err(MetadataSelectionError::UnknownBroker(BrokerId(7)))
        );
    }
}
