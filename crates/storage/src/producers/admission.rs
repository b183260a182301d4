//! What a leader lets into its log, by whom it comes from: the rules of transactions (KIP-98, KIP-890).
//!
//! A producer's first batch of a transaction is taken only if its coordinator knows of the partition: else nobody
//! would write a marker here, and consumers would wait for ever. The coordinator is asked before the append, and
//! meanwhile the transaction may end. So whoever asks takes a [`TransactionGuard`] first, and the append looks
//! whether a marker has come since: a batch never lands behind the end of its own transaction.

use protocol::{
    CoordinatorEpoch, LeaderEpoch, Offset, ProducerEpoch, ProducerId,
    batch::{BatchHeader, EndMarker, TransactionVersion},
};

use super::{ProducerState, SequenceCheck, SequenceError};

/// Who appends to a leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A producer: its sequence must follow, and what it repeats is recognised.
    Client(Permit),
    /// A coordinator with records of its own, such as committed offsets. In a transaction they have the
    /// producer's id and epoch, and each batch has sequence 0: none is taken for a repetition.
    Coordinator(Permit),
    /// A transaction's coordinator, with the end of it: one batch of [`EndMarker::batch`].
    Marker(TransactionVersion),
}

/// Whether a batch may begin a transaction in the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permit {
    /// It may not: it belongs to none, or to one that is open here.
    Inside,
    /// The coordinator knows of the partition; it was asked after this guard was taken.
    Begin(TransactionGuard),
    /// Nobody was asked: `transaction.partition.verification.enable` is off.
    Unverified,
}

/// Says when its holder began to ask a coordinator. Costs nothing to take, or to drop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionGuard {
    producer_id: ProducerId,
    epoch: ProducerEpoch,
    version: TransactionVersion,
    leader_epoch: LeaderEpoch,
    /// The log's end when it was taken.
    taken_at: Offset,
}

impl TransactionGuard {
    /// The leadership under which it was taken, and the only one in which it counts.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }
}

/// What has to be done before a transactional batch is appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Joining {
    /// Nothing: the producer's transaction is open here. Append with [`Permit::Inside`].
    Open,
    /// Ask the coordinator whether the partition belongs to the transaction (or have it added), then append with
    /// [`Permit::Begin`].
    Ask(TransactionGuard),
}

/// Why a leader refuses a batch by the rules of transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// On the wire: `INVALID_TXN_STATE`.
    #[error("producer {producer_id} has no open transaction here, and its batch may not begin one")]
    NotBegun {
        /// Whose batch it is.
        producer_id: ProducerId,
    },
    /// On the wire: `INVALID_TXN_STATE`.
    #[error(
        "producer {producer_id} has a transaction open since offset {first_offset}, and the batch is not part of it"
    )]
    Outside {
        /// Whose batch it is.
        producer_id: ProducerId,
        /// Where the transaction begins.
        first_offset: Offset,
    },
    /// On the wire: `CONCURRENT_TRANSACTIONS`. The marker is on its way, or was lost with an unclean election.
    #[error(
        "an earlier transaction of producer {producer_id}, since offset {first_offset}, has not ended here"
    )]
    StillOpen {
        /// Whose batch it is.
        producer_id: ProducerId,
        /// Where the earlier transaction begins.
        first_offset: Offset,
    },
    /// On the wire: `TRANSACTION_COORDINATOR_FENCED`.
    #[error("producer {producer_id}: coordinator epoch {found} is fenced by epoch {current}")]
    CoordinatorFenced {
        /// Whose transaction was to be ended.
        producer_id: ProducerId,
        /// The newest coordinator that has ended one here.
        current: CoordinatorEpoch,
        /// The marker's.
        found: CoordinatorEpoch,
    },
    /// On the wire: `NOT_LEADER_OR_FOLLOWER`: the batch may be sent again.
    #[error("the coordinator was asked in leader epoch {taken_in}, the log is led in epoch {leader_epoch}")]
    LedAnew {
        /// The guard's.
        taken_in: LeaderEpoch,
        /// The append's.
        leader_epoch: LeaderEpoch,
    },
    /// On the wire: `INVALID_RECORD`.
    #[error("only coordinators write control records, and they write markers")]
    ControlRecords,
}

/// Why a leader refuses a producer's batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProducerError {
    /// By its sequence or epoch.
    #[error(transparent)]
    Sequence(#[from] SequenceError),
    /// By the rules of transactions.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
}

impl ProducerState {
    /// What has to be done before a transactional batch of this producer is appended in `leader_epoch`. An older
    /// epoch of the producer is refused here already, before anybody is asked.
    pub fn join(
        &self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
        version: TransactionVersion,
        leader_epoch: LeaderEpoch,
    ) -> Result<Joining, SequenceError> {
        self.check_epoch(producer_id, epoch)?;
        let is_open = self
            .get(producer_id)
            .is_some_and(|entry| entry.epoch == epoch && entry.transaction_start.is_some());
        Ok(if is_open {
            Joining::Open
        } else {
            Joining::Ask(TransactionGuard {
                producer_id,
                epoch,
                version,
                leader_epoch,
                taken_at: self.end,
            })
        })
    }

    /// What a leader does with a batch that is not yet in the log. `marker` is what a control batch says.
    pub fn admit(
        &self,
        header: &BatchHeader,
        marker: Option<EndMarker>,
        origin: Origin,
        leader_epoch: LeaderEpoch,
    ) -> Result<SequenceCheck, ProducerError> {
        let is_marker = matches!(origin, Origin::Marker(_));
        if header.is_control() != is_marker {
            return Err(TransactionError::ControlRecords.into());
        }
        let Some(producer_id) = header.producer_id else {
            return Ok(SequenceCheck::New);
        };
        let permit = match origin {
            Origin::Marker(version) => {
                let marker = marker.ok_or(TransactionError::ControlRecords)?;
                self.check_marker(producer_id, header.producer_epoch, marker, version)?;
                return Ok(SequenceCheck::New);
            }
            Origin::Client(permit) => {
                let checked = self.check(header)?;
                if checked != SequenceCheck::New {
                    return Ok(checked);
                }
                self.check_beginning(producer_id, header, permit)?;
                permit
            }
            Origin::Coordinator(permit) => {
                self.check_epoch(producer_id, header.producer_epoch)?;
                permit
            }
        };
        self.check_transaction(producer_id, header, permit, leader_epoch)?;
        Ok(SequenceCheck::New)
    }

    /// A V1 marker was appended at `offset` by the leader: who asked the coordinator before it asked about the
    /// transaction that has ended. Under V2 the epoch tells: the marker has the next one, whose guards stay good.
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

    /// A producer of V2 has a new epoch for each transaction: one that is unknown here begins at 0. Under V1 its
    /// earlier batches may have been deleted.
    fn check_beginning(
        &self,
        producer_id: ProducerId,
        header: &BatchHeader,
        permit: Permit,
    ) -> Result<(), SequenceError> {
        let is_v2 = matches!(permit, Permit::Begin(guard) if guard.version == TransactionVersion::V2);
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
        permit: Permit,
        leader_epoch: LeaderEpoch,
    ) -> Result<(), TransactionError> {
        // Markers of other leaders void no guard here: what is open now may be a later transaction than was asked about.
        if let Permit::Begin(guard) = permit
            && guard.leader_epoch != leader_epoch
        {
            return Err(TransactionError::LedAnew {
                taken_in: guard.leader_epoch,
                leader_epoch,
            });
        }
        let known = self.producers.get(&producer_id);
        let open = known.and_then(|producer| producer.entry.transaction_start);
        let is_current = known.is_some_and(|producer| producer.entry.epoch == header.producer_epoch);
        // Whoever asked before a transaction ended here asked about that one, whatever is open by now: under V1 the next has
        // the same epoch.
        let is_void = |guard: TransactionGuard| match known {
            Some(producer) => is_current && producer.guards_void_at >= Some(guard.taken_at),
            None => self.expired_marker >= Some(guard.taken_at),
        };
        match open {
            Some(first_offset) if !header.is_transactional() => Err(TransactionError::Outside {
                producer_id,
                first_offset,
            }),
            Some(_) if matches!(permit, Permit::Begin(guard) if is_void(guard)) => {
                Err(TransactionError::NotBegun { producer_id })
            }
            Some(_) if is_current => Ok(()),
            // Taken in, the batch would share the fate of the earlier transaction.
            Some(first_offset) => Err(TransactionError::StillOpen {
                producer_id,
                first_offset,
            }),
            None if !header.is_transactional() => Ok(()),
            None => match permit {
                Permit::Unverified => Ok(()),
                Permit::Begin(guard)
                    if (guard.producer_id, guard.epoch) == (producer_id, header.producer_epoch)
                        && !is_void(guard) =>
                {
                    Ok(())
                }
                Permit::Begin(_) | Permit::Inside => Err(TransactionError::NotBegun { producer_id }),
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
            // The epoch is the next transaction's too. With nothing open the marker is a repetition, whose sender
            // never heard that it was written.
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
