//! Checks that the leader, and the ISR members that it cannot do without, have disk space for produced records.

use protocol::BrokerId;
use storage::FullDisk;

use super::{Partition, PartitionMutableState};
use crate::LeaderState;
use crate::listeners::ProgressChangeKind;

/// A full disk that prevents producing. A retry may succeed at any time, on this leader or another.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DiskFullError {
    /// The leader's own disk is full.
    #[error("{0}")]
    Here(FullDisk),
    /// A follower's disk is full, and without that follower the ISR would be smaller than `min.insync.replicas`.
    #[error(
        "the disk of broker {0} is full, and without it fewer replicas are in sync than min.insync.replicas"
    )]
    At(BrokerId),
}

/// Whether the last append or truncation, and the last flush, ran out of disk space or file descriptors.
#[derive(Default)]
pub(super) struct DiskStatus {
    rejects_writes: bool,
    rejects_flushes: bool,
}

impl DiskStatus {
    pub(super) fn on_write(&mut self, is_rejected: bool) {
        self.rejects_writes = is_rejected;
    }

    /// Returns whether the previous flush was rejected.
    pub(super) fn on_flush(&mut self, is_rejected: bool) -> bool {
        std::mem::replace(&mut self.rejects_flushes, is_rejected)
    }

    pub(super) fn rejects_flushes(&self) -> bool {
        self.rejects_flushes
    }

    pub(super) fn is_lacking(&self) -> bool {
        self.rejects_writes || self.rejects_flushes
    }
}

impl Partition {
    /// Checks that there is disk space for clients' records. The cluster's own writes are small and skip this check, so
    /// they succeed for as long as the disk accepts them.
    pub fn check_room(&self) -> Result<(), DiskFullError> {
        if let Some(full) = self.log.load().full_disk() {
            return Err(DiskFullError::Here(full));
        }
        let core = self.core.lock();
        let member = core
            .state
            .leader()
            .ok()
            .and_then(LeaderState::member_without_room);
        member.map_or(Ok(()), |member| Err(DiskFullError::At(member)))
    }

    /// Whether this follower may append `bytes` now. One that is in sync always may, because producers wait for it. Another
    /// stops at the disk's reserve. A new replica stops before that, or as soon as the controller finds that it does not fit.
    pub(super) fn has_room_to_copy(&self, core: &PartitionMutableState, bytes: u64) -> bool {
        if core.state.is_in_sync_follower() {
            true
        } else if core.copying.adding.contains(&self.shared.broker) {
            !self.shared.held_copies.load().contains(&self.tp) && self.log.load().fits_copy(bytes)
        } else {
            self.log.load().full_disk().is_none()
        }
    }

    /// Notifies the listeners that the disk has become full or has space again, so that a follower reports it to its
    /// leader.
    pub(crate) fn room_changed(&self) {
        self.listeners.notify(self.tp, ProgressChangeKind::Log);
    }
}
