//! The identity of a transactional producer: its transactional id, and its producer id and epoch.

use std::{fmt, sync::Arc};

use protocol::{ProducerEpoch, ProducerId};

/// A client's `transactional.id`. A new producer with this id fences earlier ones.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TransactionalId(Arc<str>);

impl TransactionalId {
    /// The maximum length that fits in a record key, in bytes.
    pub const LONGEST: usize = i16::MAX as usize;

    /// Returns the id as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether the id is non-empty and fits in a record.
    pub fn is_valid(&self) -> bool {
        !self.0.is_empty() && self.0.len() <= Self::LONGEST
    }
}

impl From<&str> for TransactionalId {
    /// Copies the string, so that the id does not keep the request buffer alive.
    fn from(name: &str) -> Self {
        Self(Arc::from(name))
    }
}

impl fmt::Display for TransactionalId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for TransactionalId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TransactionalId({:?})", &*self.0)
    }
}

/// One instance of a producer: an id, and the epoch that fences earlier instances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProducerIdAndEpoch {
    /// The producer id.
    pub id: ProducerId,
    /// The producer epoch.
    pub epoch: ProducerEpoch,
}

impl ProducerIdAndEpoch {
    /// The highest epoch that a client receives. The epoch above it is reserved for the coordinator to fence that
    /// client.
    pub const LAST_EPOCH: ProducerEpoch = ProducerEpoch(i16::MAX - 1);

    /// Returns a new producer id with epoch 0.
    pub const fn first(id: ProducerId) -> Self {
        let epoch = ProducerEpoch(0);
        Self { id, epoch }
    }

    /// Whether this producer id has used up its epochs. A request with such an epoch must be accompanied by an unused
    /// producer id to switch to.
    pub fn has_exhausted_epochs(self) -> bool {
        self.epoch >= Self::LAST_EPOCH
    }

    /// Returns the same producer id with the next epoch. An epoch above [`LAST_EPOCH`](Self::LAST_EPOCH) is used only
    /// for fencing and is never given to a client. The epoch saturates at `i16::MAX`, so that this coordinator can
    /// still end a transaction that another implementation logged with that epoch.
    pub(super) fn next(self) -> Self {
        let epoch = ProducerEpoch(self.epoch.0.saturating_add(1));
        Self { epoch, ..self }
    }
}

impl fmt::Display for ProducerIdAndEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "producer {} in epoch {}", self.id, self.epoch)
    }
}
