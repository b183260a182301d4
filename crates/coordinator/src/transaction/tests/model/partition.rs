//! A model of a partition's producer state, limited to what markers and coordinators need.

use std::collections::BTreeMap;

use protocol::batch::TransactionVersion;
use protocol::{CoordinatorEpoch, ProducerEpoch, ProducerId};

use super::DisabledRule;
use crate::transaction::{ProducerIdAndEpoch, WriteTxnMarkersCommand};

/// The state of one producer.
#[derive(Clone, Copy, Debug)]
struct ProducerState {
    epoch: ProducerEpoch,
    coordinator: CoordinatorEpoch,
    /// The number of the transaction that is open.
    open: Option<usize>,
}

/// The result of appending a record or a marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AppendResult {
    /// It was accepted as part or end of this transaction. `None` means that no transaction was open.
    Of(Option<usize>),
    /// The sender is fenced.
    Refused,
}

#[derive(Debug, Default)]
pub(super) struct Partition(BTreeMap<ProducerId, ProducerState>);

impl Partition {
    /// Appends a transactional record, which joins the open transaction.
    pub(super) fn write(&mut self, producer: ProducerIdAndEpoch, transaction: usize) -> AppendResult {
        let written = self.0.entry(producer.id).or_insert(ProducerState {
            epoch: producer.epoch,
            coordinator: CoordinatorEpoch(0),
            open: None,
        });
        if written.epoch > producer.epoch {
            return AppendResult::Refused;
        }
        written.epoch = producer.epoch;
        AppendResult::Of(Some(*written.open.get_or_insert(transaction)))
    }

    pub(super) fn mark(
        &mut self,
        command: &WriteTxnMarkersCommand,
        without: Option<DisabledRule>,
    ) -> AppendResult {
        let (producer, coordinator) = (command.producer, command.marker.coordinator_epoch);
        let Some(written) = self.0.get_mut(&producer.id) else {
            let written = ProducerState {
                epoch: producer.epoch,
                coordinator,
                open: None,
            };
            self.0.insert(producer.id, written);
            return AppendResult::Of(None);
        };
        let is_old = coordinator < written.coordinator && without != Some(DisabledRule::CoordinatorEpochs);
        let may_end = match command.version {
            TransactionVersion::V1 => producer.epoch >= written.epoch,
            TransactionVersion::V2 => {
                producer.epoch > written.epoch || producer.epoch == written.epoch && written.open.is_none()
            }
        };
        if is_old || !may_end {
            return AppendResult::Refused;
        }
        written.epoch = producer.epoch;
        written.coordinator = coordinator;
        AppendResult::Of(written.open.take())
    }

    /// Returns the number of open transactions.
    pub(super) fn open(&self) -> usize {
        self.0.values().filter(|written| written.open.is_some()).count()
    }
}
