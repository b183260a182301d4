//! Ends the transactions of a restored topic that were committed or aborted while it was deleted.

use protocol::batch::{EndMarker, TransactionOutcome, TransactionVersion};
use protocol::{CoordinatorEpoch, LeaderEpoch, ProducerEpoch, ProducerId, wall_ms};
use storage::{AppendError, AppendOrigin, AppendOutcome, LeaderAppend, Log};

use super::{Partition, RoleAssignment};

impl Partition {
    /// Appends the missed markers if the assignment elects this replica. That must precede any produced batch, or the
    /// producer's next marker would decide the old transaction too. Runs on the partition's serial executor.
    pub(super) fn append_missed_markers(&self, assignment: &RoleAssignment) {
        let image = self.shared.image.load_full();
        let Some(markers) = image.undelete.markers.get(&self.tp.topic_id) else {
            return;
        };
        let leader_epoch = assignment.registration.leader_epoch;
        let is_elected = assignment.registration.leader == Some(self.shared.broker)
            && assignment.lease == self.shared.lease();
        if !is_elected || assignment.access.is_mirror() || self.is_failed() {
            return;
        }
        let log = self.log();
        for open in log.open_transactions() {
            let producer = open.producer_id;
            let began = log.epoch_at(open.first_offset.max(log.log_start_offset()));
            let mut missed = markers.range((producer, LeaderEpoch::ZERO)..=(producer, leader_epoch));
            let Some((_, missed)) =
                missed.find(|((_, before), _)| began.is_some_and(|began| began < *before))
            else {
                continue;
            };
            let known = log.producer(producer).and_then(|entry| entry.coordinator_epoch());
            let stored = CoordinatorEpoch(missed.coordinator_epoch);
            let marker = EndMarker {
                end: if missed.committed {
                    TransactionOutcome::Commit
                } else {
                    TransactionOutcome::Abort
                },
                coordinator_epoch: known.map_or(stored, |known| known.max(stored)),
            };
            let epoch = i16::try_from(missed.producer_epoch)
                .map_or(open.epoch, ProducerEpoch)
                .max(open.epoch);
            if let Err(error) = append_marker(&log, (producer, epoch), marker, leader_epoch) {
                tracing::error!(topic = %self.topic, partition = %self.tp.partition, %error, "cannot append a transaction marker that the restored topic missed");
                return self.storage_failed();
            }
        }
    }
}

/// Ends a producer's transaction with a marker that no coordinator will send, before the replica leads in `leader_epoch`.
pub(super) fn append_marker(
    log: &Log,
    (producer, epoch): (ProducerId, ProducerEpoch),
    marker: EndMarker,
    leader_epoch: LeaderEpoch,
) -> Result<AppendOutcome, AppendError> {
    let now_ms = wall_ms();
    log.append_as_leader(LeaderAppend {
        batches: marker.batch(producer, epoch, now_ms).into(),
        leader_epoch,
        now_ms,
        log_append_time: None,
        origin: AppendOrigin::Marker(TransactionVersion::V1),
    })
}
