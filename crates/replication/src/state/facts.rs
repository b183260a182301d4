//! The inputs that a partition's state machine receives with each event.

use metadata::ClusterImage;
use protocol::{BrokerEpoch, BrokerId, LeaderEpoch, Offset};

use crate::MonotonicTime;

/// The offsets of a replica's log. `start ≤ end` and `durable ≤ end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogView {
    /// The log start offset.
    pub start: Offset,
    /// The log end offset.
    pub end: Offset,
    /// The offset below which all records meet the topic's `flush.messages` guarantee.
    pub durable: Offset,
}

/// Lookup in a log's leader epoch history (KIP-101, KIP-279).
pub trait EpochLookup {
    /// Returns the largest epoch that does not exceed `epoch`, and its end offset. Returns `None` if the log has no
    /// such epoch.
    fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)>;
}

/// Lookup of broker registrations in the latest metadata.
pub trait BrokerLookup {
    /// The epoch of the broker's current registration.
    fn epoch(&self, broker: BrokerId) -> Option<BrokerEpoch>;

    /// Whether the broker may join an ISR: it is neither fenced nor shutting down (KIP-841).
    fn is_eligible(&self, broker: BrokerId) -> bool;

    /// Whether the broker is registered and not fenced. A broker that is shutting down is still live.
    fn is_live(&self, broker: BrokerId) -> bool;

    /// Whether the controller has found the disk of the broker's replica slow.
    fn is_demoted(&self, _broker: BrokerId) -> bool {
        false
    }

    /// Whether the broker's replica of this partition stays out of the ISR because its disk is slow.
    fn is_too_slow(&self, _broker: BrokerId, _min_isr: usize) -> bool {
        false
    }
}

impl BrokerLookup for ClusterImage {
    fn epoch(&self, broker: BrokerId) -> Option<BrokerEpoch> {
        self.brokers.get(&broker).map(|registration| registration.epoch)
    }

    fn is_eligible(&self, broker: BrokerId) -> bool {
        self.brokers
            .get(&broker)
            .is_some_and(|registration| registration.is_eligible())
    }

    fn is_live(&self, broker: BrokerId) -> bool {
        self.brokers
            .get(&broker)
            .is_some_and(|registration| !registration.fenced)
    }
}

/// The log offsets, broker registrations and time at the moment of an event.
#[derive(Clone, Copy)]
pub struct PartitionEventInputs<'a> {
    /// The replica's own log.
    pub log: LogView,
    /// The broker registrations.
    pub brokers: &'a dyn BrokerLookup,
    /// The current time.
    pub now: MonotonicTime,
}

impl std::fmt::Debug for PartitionEventInputs<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PartitionEventInputs")
            .field("log", &self.log)
            .field("now", &self.now)
            .finish_non_exhaustive()
    }
}
