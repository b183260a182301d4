//! The rules for mirror partitions, whose batches carry the leader epochs of another cluster.
//!
//! In an ordinary partition, a follower's records that a new leader lacks stay divergent for the leader's whole epoch.
//! A mirror's leader soon fetches the same records again. A fetch that it answered with "truncate" would then be valid
//! if it arrived a second time, for example on an older stream, and would acknowledge records that the follower has
//! just removed. Two rules restore the ordinary guarantee:
//!
//! - The leader accepts a follower's own records only up to where the leader's log ended at that follower's first fetch.
//! - A follower that has appended this leader's batches reports the leader's epoch as its last epoch. No batch has that
//!   epoch, so the leader can tell these fetches from the others.

use std::collections::BTreeMap;

use metadata::mirrors::WriteAccess;
use protocol::{BrokerEpoch, BrokerId, LeaderEpoch, Offset};
use storage::AppendOrigin;

use super::{LogView, PartitionState};
use crate::{FollowerFetch, FollowerFetchDecision, MirrorAppendError, PartitionAppendError, RoleError};

/// The part of a replica's state that only mirror partitions and read-only topics use.
#[derive(Clone, Debug, Default)]
pub(super) struct MirrorReplicaState {
    access: WriteAccess,
    /// On a leader: its log end offset at each follower's first fetch, with the epochs that this applies to.
    first_fetches: BTreeMap<BrokerId, ((LeaderEpoch, BrokerEpoch), Offset)>,
    /// On a follower: the last leader epoch in which it appended batches.
    appended_in: Option<LeaderEpoch>,
}

impl PartitionState {
    /// Sets who may append. Call it with each registration that was not stale, before any other event.
    pub fn set_write_access(&mut self, access: WriteAccess) {
        self.mirror.access = access;
    }

    /// Returns who may append.
    pub fn write_access(&self) -> WriteAccess {
        self.mirror.access
    }

    /// Checks that the partition accepts a producer's or coordinator's batches.
    pub(crate) fn check_writable(&self, origin: AppendOrigin) -> Result<(), PartitionAppendError> {
        match (self.mirror.access, origin) {
            (WriteAccess::Clients, _) | (WriteAccess::MarkersOnly, AppendOrigin::Marker(_)) => Ok(()),
            (WriteAccess::MarkersOnly, _) => Err(PartitionAppendError::ReadOnly),
            (WriteAccess::Mirror | WriteAccess::FrozenMirror, _) => Err(PartitionAppendError::Mirror),
        }
    }

    /// Checks that the leader of `epoch` may append the source's batches, whose highest epoch is `batch_epoch`.
    pub fn check_mirror_append(
        &self,
        epoch: LeaderEpoch,
        batch_epoch: Option<LeaderEpoch>,
    ) -> Result<(), MirrorAppendError> {
        self.check_append(Some(epoch))?;
        if self.mirror.access != WriteAccess::Mirror {
            return Err(MirrorAppendError::NotMirroring);
        }
        match batch_epoch {
            Some(found) if found >= epoch => Err(MirrorAppendError::EpochNotRaised { found, epoch }),
            _ => Ok(()),
        }
    }

    /// Whether every assigned replica has fetched in this leader epoch, and so has applied the metadata that began it.
    pub fn all_followers_fetched(&self) -> Result<bool, RoleError> {
        Ok(self
            .leader()?
            .followers()
            .all(|follower| follower.log_end().is_some()))
    }

    /// Notes that this follower has appended batches from the leader of `epoch`.
    pub fn on_replicated_append(&mut self, epoch: LeaderEpoch) {
        self.mirror.appended_in = Some(epoch);
    }

    /// Returns the last epoch that a follower reports to its leader, given the epoch of its last batch.
    pub fn reported_last_epoch(&self, last_batch: Option<LeaderEpoch>) -> Option<LeaderEpoch> {
        let appended_in = self.mirror.appended_in;
        if self.mirror.access.is_mirror() && appended_in.is_some() && appended_in == self.leader_epoch() {
            last_batch.and(appended_in)
        } else {
            last_batch
        }
    }

    /// Applies the two rules to a follower's fetch. Returns the fetch to validate in the ordinary way, or the
    /// truncation that the follower must make first.
    pub(super) fn screen_mirror_fetch(
        &mut self,
        from: BrokerId,
        broker_epoch: BrokerEpoch,
        mut fetch: FollowerFetch,
        log: LogView,
    ) -> Result<FollowerFetch, FollowerFetchDecision> {
        let is_current = |leader: &super::LeaderState| {
            leader.epoch() == fetch.leader_epoch && leader.follower(from).is_some()
        };
        if !self.mirror.access.is_mirror() || !self.leader().is_ok_and(is_current) {
            return Ok(fetch);
        }
        let first_fetch = ((fetch.leader_epoch, broker_epoch), log.end);
        let known = self.mirror.first_fetches.entry(from).or_insert(first_fetch);
        if known.0 < first_fetch.0 {
            *known = first_fetch;
        }
        // The records below the log start offset are deleted, so it does not matter where they came from.
        let accepted_end = known.1.max(log.start);
        if fetch.position.last_epoch == Some(fetch.leader_epoch) {
            // The follower's log is a prefix of this one, so there are no epochs to compare.
            fetch.position.last_epoch = None;
        } else if fetch.position.log_end > accepted_end {
            return Err(FollowerFetchDecision::Diverged {
                epoch: fetch.position.last_epoch,
                end_offset: accepted_end,
            });
        }
        Ok(fetch)
    }
}
