//! Transactions in one partition: verifying transactional batches, writing markers and listing open transactions.

use protocol::{
    ProducerEpoch, ProducerId,
    batch::{EndMarker, TransactionVersion},
};
use storage::{AppendOrigin, OpenTransaction, ProducerEntry, TransactionVerification};

use super::{Acks, Partition, PendingAppendHandle, ProduceAppendRequest};
use crate::{PartitionAppendError, RoleError};

/// A coordinator's request to write a commit or abort marker.
#[derive(Clone, Copy, Debug)]
pub struct EndTransaction {
    /// The transaction's producer id.
    pub producer_id: ProducerId,
    /// The marker's producer epoch. It equals the records' epoch in transactions V1, and is one higher in V2.
    pub producer_epoch: ProducerEpoch,
    /// The transaction's result and the coordinator's epoch.
    pub marker: EndMarker,
    /// The transaction protocol version that the coordinator used.
    pub version: TransactionVersion,
    /// The marker's timestamp, ms since 1970.
    pub timestamp: i64,
}

impl Partition {
    /// Checks a producer's transaction before one of its transactional batches is appended. On
    /// [`TransactionVerification::Ask`], the caller asks the coordinator to verify the partition (V1) or to add it to
    /// the transaction (V2), and then appends the batch with the returned verification guard. The guard is valid only
    /// in the current leader epoch. An outdated producer epoch is rejected immediately.
    pub fn join_transaction(
        &self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
        version: TransactionVersion,
    ) -> Result<TransactionVerification, PartitionAppendError> {
        let core = self.core.lock();
        let leader_epoch = core.state.check_append(None)?;
        let log = self.log.load();
        log.join_transaction(producer_id, epoch, version, leader_epoch)
            .map_err(|_older_epoch| PartitionAppendError::InvalidProducerEpoch)
    }

    /// Queues the marker that ends a transaction in this partition. The ticket resolves when the marker is committed.
    /// Writing the same marker again is allowed.
    ///
    /// [`PartitionAppendError::CoordinatorFenced`] and [`PartitionAppendError::InvalidProducerEpoch`] mean that the coordinator no
    /// longer owns the transaction. All other errors can be retried on the current leader.
    pub fn end_transaction(&self, end: EndTransaction) -> PendingAppendHandle {
        let marker = end
            .marker
            .batch(end.producer_id, end.producer_epoch, end.timestamp);
        let append = ProduceAppendRequest {
            batches: marker.into(),
            acks: Acks::All,
            leader_epoch: None,
            log_append_time: None,
        };
        self.append_from(AppendOrigin::Marker(end.version), append)
    }

    /// Returns the open transactions, ordered by first offset. Fails unless this replica is the leader.
    pub fn open_transactions(&self) -> Result<Vec<OpenTransaction>, RoleError> {
        self.core.lock().state.check_append(None)?;
        Ok(self.log.load().open_transactions())
    }

    /// Returns the state of the partition's producers, ordered by id. Fails unless this replica is the leader.
    pub fn producers(&self) -> Result<Vec<(ProducerId, ProducerEntry)>, RoleError> {
        self.core.lock().state.check_append(None)?;
        Ok(self.log.load().producers())
    }
}
