//! Transaction validation of leader appends (KIP-98, KIP-890).
//!
//! The first batch of a transaction is accepted only if the coordinator has added the partition. Otherwise no marker
//! would be written here, and consumers would wait forever. The transaction may end between that verification and the
//! append. So the caller takes a [`VerificationGuard`] before verifying, and the append checks whether a marker has
//! arrived since. A batch is therefore never appended after the end of its own transaction.

use protocol::{
    CoordinatorEpoch, LeaderEpoch, Offset, ProducerEpoch, ProducerId,
    batch::{BatchHeader, EndMarker, TransactionVersion},
};

use super::{ProducerState, SequenceCheck, SequenceError};

/// The source of a leader append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A producer. Its sequence is validated and duplicates are detected.
    Client(TransactionVerificationStatus),
    /// A coordinator that writes its own records, such as committed offsets. In a transaction they carry the producer's
    /// id and epoch. Every batch has sequence 0, and none is treated as a duplicate.
    Coordinator(TransactionVerificationStatus),
    /// A transaction coordinator that writes a marker: one batch from [`EndMarker::batch`].
    Marker(TransactionVersion),
}

/// Whether a batch may begin a transaction in the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionVerificationStatus {
    /// The batch may not begin a transaction. It is non-transactional or belongs to a transaction that is already open
    /// here.
    Inside,
    /// The batch may begin a transaction, because the coordinator has confirmed that the partition belongs to it. The
    /// guard records when that check began, so that the append can detect that the transaction has ended since.
    Begin(VerificationGuard),
    /// Verification was skipped because `transaction.partition.verification.enable` is off.
    Unverified,
}

/// A token that records when the verification of a transaction with its coordinator began, so that an append can detect
/// that the transaction has ended since. Creating or dropping it changes no state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerificationGuard {
    producer_id: ProducerId,
    epoch: ProducerEpoch,
    version: TransactionVersion,
    leader_epoch: LeaderEpoch,
    /// The log end offset when verification of the transaction with its coordinator began.
    taken_at: Offset,
}

impl VerificationGuard {
    /// The leader epoch in which verification of the transaction began. The result is valid only in that epoch.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }
}

/// The verification that a transactional batch needs before it is appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionVerification {
    /// No verification is needed, because the producer's transaction is open here. Append with
    /// [`TransactionVerificationStatus::Inside`].
    Open,
    /// Ask the coordinator whether the partition belongs to the transaction (or have it added), then append with
    /// [`TransactionVerificationStatus::Begin`].
    Ask(VerificationGuard),
}

/// The reason why a batch failed transaction validation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// The producer has no open transaction in the partition, and the batch may not begin one. Maps to
    /// `INVALID_TXN_STATE`.
    #[error(
        "producer {producer_id} has no open transaction in this partition, and the transaction coordinator has not \
         verified that its batch may begin one"
    )]
    NotBegun {
        /// The producer id.
        producer_id: ProducerId,
    },
    /// The producer has an open transaction, but the batch is not part of it. Maps to `INVALID_TXN_STATE`.
    #[error(
        "producer {producer_id} has a transaction open since offset {first_offset}, and the batch is not part of it"
    )]
    Outside {
        /// The producer id.
        producer_id: ProducerId,
        /// The first offset of the open transaction.
        first_offset: Offset,
    },
    /// An earlier transaction of the producer is still open, because its marker is in flight or was lost in an unclean
    /// election. Maps to `CONCURRENT_TRANSACTIONS`.
    #[error(
        "an earlier transaction of producer {producer_id}, open since offset {first_offset}, has not ended in \
         this partition"
    )]
    StillOpen {
        /// The producer id.
        producer_id: ProducerId,
        /// The first offset of the earlier transaction.
        first_offset: Offset,
    },
    /// The marker comes from an outdated coordinator epoch. Maps to `TRANSACTION_COORDINATOR_FENCED`.
    #[error("producer {producer_id}: coordinator epoch {found} is fenced by epoch {current}")]
    CoordinatorFenced {
        /// The producer id.
        producer_id: ProducerId,
        /// The highest coordinator epoch that has ended one of the producer's transactions here.
        current: CoordinatorEpoch,
        /// The marker's coordinator epoch.
        found: CoordinatorEpoch,
    },
    /// The leader epoch has changed since the transaction was verified. Maps to `NOT_LEADER_OR_FOLLOWER`, so the
    /// producer may retry.
    #[error(
        "the transaction was verified in leader epoch {taken_in}, but the current leader epoch is {leader_epoch}"
    )]
    NewLeadership {
        /// The leader epoch in which the transaction was verified.
        taken_in: LeaderEpoch,
        /// The append's leader epoch.
        leader_epoch: LeaderEpoch,
    },
    /// The batch has control records that are not a coordinator's transaction marker. Maps to `INVALID_RECORD`.
    #[error("only coordinators may write control records, and these must be transaction markers")]
    ControlRecords,
}

/// The reason why a leader rejects a producer's batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProducerError {
    /// The sequence or epoch is invalid.
    #[error(transparent)]
    Sequence(#[from] SequenceError),
    /// Transaction validation failed.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
}

impl ProducerState {
    /// Returns the verification that this producer's transactional batch needs in `leader_epoch`. A stale producer
    /// epoch is rejected here, before the coordinator is contacted.
    pub fn join(
        &self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
        version: TransactionVersion,
        leader_epoch: LeaderEpoch,
    ) -> Result<TransactionVerification, SequenceError> {
        self.check_epoch(producer_id, epoch)?;
        let is_open = self
            .get(producer_id)
            .is_some_and(|entry| entry.epoch == epoch && entry.transaction_start.is_some());
        Ok(if is_open {
            TransactionVerification::Open
        } else {
            TransactionVerification::Ask(VerificationGuard {
                producer_id,
                epoch,
                version,
                leader_epoch,
                taken_at: self.end,
            })
        })
    }

    /// Validates a batch before the leader appends it. `marker` is the parsed content of a control batch.
    pub fn admit(
        &self,
        header: &BatchHeader,
        marker: Option<EndMarker>,
        origin: AppendOrigin,
        leader_epoch: LeaderEpoch,
    ) -> Result<SequenceCheck, ProducerError> {
        let is_marker = matches!(origin, AppendOrigin::Marker(_));
        if header.is_control() != is_marker {
            return Err(TransactionError::ControlRecords.into());
        }
        let Some(producer_id) = header.producer_id else {
            return Ok(SequenceCheck::New);
        };
        let permit = match origin {
            AppendOrigin::Marker(version) => {
                let marker = marker.ok_or(TransactionError::ControlRecords)?;
                self.check_marker(producer_id, header.producer_epoch, marker, version)?;
                return Ok(SequenceCheck::New);
            }
            AppendOrigin::Client(permit) => {
                let checked = self.check(header)?;
                if checked != SequenceCheck::New {
                    return Ok(checked);
                }
                self.check_beginning(producer_id, header, permit)?;
                permit
            }
            AppendOrigin::Coordinator(permit) => {
                self.check_epoch(producer_id, header.producer_epoch)?;
                permit
            }
        };
        self.check_transaction(producer_id, header, permit, leader_epoch)?;
        Ok(SequenceCheck::New)
    }

    /// Invalidates the verifications with the transaction coordinator that began before the leader appended a protocol
    /// V1 marker at `offset`, because they confirmed the transaction that has now ended. Protocol V2 does not need
    /// this: its marker bumps the producer epoch, and verifications for the new epoch stay valid.
    pub fn void_guards(&mut self, producer_id: ProducerId, offset: Offset) {
        if let Some(producer) = self.producers.get_mut(&producer_id) {
            producer.guards_void_at = Some(offset);
        }
    }

    fn check_epoch(&self, producer_id: ProducerId, found: ProducerEpoch) -> Result<(), SequenceError> {
        match self.get(producer_id) {
            Some(entry) if found < entry.epoch => Err(SequenceError::InvalidEpoch {
                producer_id,
                current: entry.epoch,
                found,
            }),
            _ => Ok(()),
        }
    }

    /// Checks the sequence of a batch that begins a transaction. A transactions V2 producer has a new epoch for each
    /// transaction, so an unknown producer must begin at sequence 0. Under V1 it need not, because its earlier batches
    /// may have been deleted.
    fn check_beginning(
        &self,
        producer_id: ProducerId,
        header: &BatchHeader,
        permit: TransactionVerificationStatus,
    ) -> Result<(), SequenceError> {
        let is_v2 = matches!(permit, TransactionVerificationStatus::Begin(guard) if guard.version == TransactionVersion::V2);
        if is_v2 && header.base_sequence != 0 && self.get(producer_id).is_none() {
            return Err(SequenceError::OutOfOrder {
                producer_id,
                expected: 0,
                found: header.base_sequence,
            });
        }
        Ok(())
    }

    fn check_transaction(
        &self,
        producer_id: ProducerId,
        header: &BatchHeader,
        permit: TransactionVerificationStatus,
        leader_epoch: LeaderEpoch,
    ) -> Result<(), TransactionError> {
        // Markers written by other leaders do not invalidate guards here, so the open transaction may be later than the
        // verified one.
        if let TransactionVerificationStatus::Begin(guard) = permit
            && guard.leader_epoch != leader_epoch
        {
            return Err(TransactionError::NewLeadership {
                taken_in: guard.leader_epoch,
                leader_epoch,
            });
        }
        let known = self.producers.get(&producer_id);
        let open = known.and_then(|producer| producer.entry.transaction_start);
        let is_current = known.is_some_and(|producer| producer.entry.epoch == header.producer_epoch);
        // A guard taken before a transaction ended verified that transaction, not the one open now. Under V1 both have
        // the same epoch.
        let is_void = |guard: VerificationGuard| match known {
            Some(producer) => is_current && producer.guards_void_at >= Some(guard.taken_at),
            None => self.expired_marker >= Some(guard.taken_at),
        };
        match open {
            Some(first_offset) if !header.is_transactional() => Err(TransactionError::Outside {
                producer_id,
                first_offset,
            }),
            Some(_) if matches!(permit, TransactionVerificationStatus::Begin(guard) if is_void(guard)) => {
                Err(TransactionError::NotBegun { producer_id })
            }
            Some(_) if is_current => Ok(()),
            // If accepted, the batch would be committed or aborted with the earlier transaction.
            Some(first_offset) => Err(TransactionError::StillOpen {
                producer_id,
                first_offset,
            }),
            None if !header.is_transactional() => Ok(()),
            None => match permit {
                TransactionVerificationStatus::Unverified => Ok(()),
                TransactionVerificationStatus::Begin(guard)
                    if (guard.producer_id, guard.epoch) == (producer_id, header.producer_epoch)
                        && !is_void(guard) =>
                {
                    Ok(())
                }
                TransactionVerificationStatus::Begin(_) | TransactionVerificationStatus::Inside => {
                    Err(TransactionError::NotBegun { producer_id })
                }
            },
        }
    }

    fn check_marker(
        &self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
        marker: EndMarker,
        version: TransactionVersion,
    ) -> Result<(), ProducerError> {
        let Some(entry) = self.get(producer_id) else {
            return Ok(());
        };
        if let Some(current) = entry.coordinator_epoch
            && marker.coordinator_epoch < current
        {
            return Err(TransactionError::CoordinatorFenced {
                producer_id,
                current,
                found: marker.coordinator_epoch,
            }
            .into());
        }
        let is_fenced = match version {
            TransactionVersion::V1 => epoch < entry.epoch,
            // The next transaction has this epoch too. If none is open, the marker is a retry whose sender never got
            // the response.
            TransactionVersion::V2 => {
                epoch < entry.epoch || (epoch == entry.epoch && entry.transaction_start.is_some())
            }
        };
        if is_fenced {
            return Err(SequenceError::InvalidEpoch {
                producer_id,
                current: entry.epoch,
                found: epoch,
            }
            .into());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
