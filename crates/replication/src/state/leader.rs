//! The state of a leader replica: the ISR and the progress of each follower.

use std::time::Duration;

use metadata::PartitionRegistration;
use protocol::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionEpoch};
use storage::CompactionProgress;

use super::{
    PartitionAssignment,
    facts::{EpochLookup, PartitionEventInputs},
    followers::Followers,
    isr::{BrokerIds, IsrState},
    progress::FollowerProgress,
};
use crate::{
    AlterIsr, AlteredPartition, FollowerFetch, FollowerFetchDecision, IsrError, LogPosition, MonotonicTime,
    error::{FollowerFetchError, RoleError},
};

/// The high watermark waits for a follower to join if it lags by at most this, or [`JOINING_FACTOR`] times as much as a
/// member. Both correspond to the limits above which the controller demotes a disk.
const JOINING_LAG: Duration = Duration::from_millis(1500);
const JOINING_FACTOR: u32 = 4;

/// A leader replica's state for one leader epoch: the ISR and its followers' progress.
#[derive(Clone, Debug)]
pub struct LeaderState {
    me: BrokerId,
    my_epoch: BrokerEpoch,
    epoch: LeaderEpoch,
    start: Offset,
    partition_epoch: PartitionEpoch,
    replicas: BrokerIds,
    isr: IsrState,
    /// Replicas outside the ISR that the controller may still elect (KIP-966).
    elr: Vec<BrokerId>,
    followers: Followers,
    min_isr: usize,
    lag_max: Duration,
    last_tick: MonotonicTime,
}

impl LeaderState {
    pub(super) fn new(
        me: BrokerId,
        lag_max: Duration,
        assignment: &PartitionAssignment<'_>,
        facts: &PartitionEventInputs<'_>,
    ) -> Self {
        let registration = assignment.registration;
        let mut leader = Self {
            me,
            my_epoch: assignment.my_epoch,
            epoch: registration.leader_epoch,
            start: facts.log.end,
            partition_epoch: registration.partition_epoch,
            replicas: BrokerIds::new(),
            isr: IsrState::committed_set(&registration.isr),
            elr: Vec::new(),
            followers: Followers::default(),
            min_isr: assignment.min_isr,
            lag_max,
            last_tick: facts.now,
        };
        leader.set_replicas(registration, facts);
        leader
    }

    /// Applies a newer registration or newer configuration within the same leader epoch.
    pub(super) fn update(&mut self, assignment: &PartitionAssignment<'_>, facts: &PartitionEventInputs<'_>) {
        self.my_epoch = assignment.my_epoch;
        self.min_isr = assignment.min_isr;
        let registration = assignment.registration;
        debug_assert_eq!(registration.leader_epoch, self.epoch);
        debug_assert!(registration.partition_epoch >= self.partition_epoch);
        if registration.partition_epoch > self.partition_epoch {
            self.partition_epoch = registration.partition_epoch;
            self.isr = IsrState::committed_set(&registration.isr);
            self.set_replicas(registration, facts);
            self.reset_member_lag(facts.now);
        }
    }

    fn set_replicas(&mut self, registration: &PartitionRegistration, facts: &PartitionEventInputs<'_>) {
        self.replicas = BrokerIds::from(&registration.replicas[..]);
        self.elr.clone_from(&registration.elr);
        let others = registration.replicas.iter().copied().filter(|&id| id != self.me);
        self.followers.assign(others, |id| {
            FollowerProgress::before_first_fetch(registration.isr.contains(&id), facts.log.end, facts.now)
        });
    }

    /// Restarts the lag timer of lagging ISR members, so that a new member gets the full `replica.lag.time.max.ms`.
    fn reset_member_lag(&mut self, now: MonotonicTime) {
        for (id, progress) in self.followers.iter_mut() {
            if self.isr.committed().contains(&id) && !progress.keeps_up(now, self.lag_max) {
                progress.reset_lag(now);
            }
        }
    }

    /// Restarts the members' lag timers, because they could not fetch from a suspended leader.
    pub(super) fn on_resumed(&mut self, now: MonotonicTime) {
        for (id, progress) in self.followers.iter_mut() {
            if self.isr.committed().contains(&id) {
                progress.reset_lag(now);
            }
        }
    }

    /// Returns the other replicas that a controller could elect without this leader's knowledge. Returns `None` if the
    /// ISR is too small to go on without a controller. Otherwise the ELR is empty, and only this leader can add a member.
    pub fn successors(&self, allows_unclean_election: bool) -> Option<Vec<BrokerId>> {
        let needed = self.effective_min_isr().max(2).min(self.replicas.len());
        let is_electable =
            |id: &BrokerId| allows_unclean_election || self.isr.maximal().any(|member| member == *id);
        (self.isr.committed().len() >= needed).then(|| {
            self.followers
                .iter()
                .map(|(id, _)| id)
                .filter(is_electable)
                .collect()
        })
    }

    /// Returns the highest offset that is durable on every member of the maximal ISR. Returns `None` if the high
    /// watermark must not advance: the ISR is below `min.insync.replicas` (KIP-966), or a member has not yet
    /// acknowledged in this leader epoch under its current broker epoch (KIP-320).
    pub(super) fn committable(&self, facts: &PartitionEventInputs<'_>) -> Option<Offset> {
        if self.is_under_min_isr() {
            return None;
        }
        let mut committable = facts.log.durable;
        for id in self.isr.maximal().filter(|&id| id != self.me) {
            let progress = self.followers.get(id)?;
            if progress.broker_epoch() < facts.brokers.epoch(id) {
                return None;
            }
            committable = committable.min(progress.durable()?);
        }
        // Under constant load, a follower with slower syncs than the members' would never reach the high watermark.
        for (id, progress) in self.followers.iter() {
            if progress.is_about_to_join(facts.now, self.lag_max) && self.may_join(id, progress, facts) {
                committable = committable.min(progress.durable()?);
            }
        }
        Some(committable)
    }

    /// Handles a follower's fetch. The fetch is validated first, and counts as an acknowledgement only if the
    /// follower's log is a prefix of the leader's.
    pub(super) fn fetch(
        &mut self,
        from: BrokerId,
        broker_epoch: BrokerEpoch,
        fetch: &FollowerFetch,
        removed_below: Offset,
        epochs: &dyn EpochLookup,
        facts: &PartitionEventInputs<'_>,
    ) -> Result<FollowerFetchDecision, FollowerFetchError> {
        self.check_epoch(Some(fetch.leader_epoch))?;
        let is_electable = self.isr.maximal().any(|id| id == from) || self.elr.contains(&from);
        let Some(progress) = self.followers.get_mut(from) else {
            return Err(FollowerFetchError::NotReplica(from));
        };
        let current = progress.broker_epoch().max(facts.brokers.epoch(from));
        if let Some(current) = current.filter(|&current| broker_epoch < current) {
            return Err(FollowerFetchError::StaleBrokerEpoch {
                requested: broker_epoch,
                current,
            });
        }
        let position = fetch.position;
        let out_of_range = FollowerFetchError::OutOfRange {
            log_end: position.log_end,
            log_start: facts.log.start,
        };
        if position.log_end < facts.log.start {
            return Err(out_of_range);
        }
        if let Some(requested) = position.last_epoch {
            match epochs.end_offset_for_epoch(requested) {
                None => {
                    return Ok(FollowerFetchDecision::Diverged {
                        epoch: None,
                        end_offset: facts.log.start,
                    });
                }
                Some((epoch, end_offset)) if epoch != requested || end_offset < position.log_end => {
                    return Ok(FollowerFetchDecision::Diverged {
                        epoch: Some(epoch),
                        end_offset,
                    });
                }
                Some(_) => {}
            }
        }
        // The controller relies on an electable replica's records, so that replica keeps its log. The exception is
        // wrong metadata: before its first fetch, it cannot have deleted records that this leader did not have yet.
        let keeps_log = is_electable && (progress.log_end().is_some() || position.log_start <= self.start);
        let is_first_fetch = progress.broker_epoch() != Some(broker_epoch);
        let may_miss_markers =
            is_first_fetch && ends_in_removed_range(position, facts.log.start, removed_below);
        if !keeps_log && (position.log_start > facts.log.start || may_miss_markers) {
            // If the follower has deleted offsets that this leader never had, they diverge in an earlier epoch.
            let is_ahead =
                position.last_epoch.is_none() && position.log_start > self.start && self.epoch.get() > 0;
            // Appending cannot complete this log. Followers of every release empty their log on this verdict.
            return Ok(FollowerFetchDecision::Diverged {
                epoch: Some(LeaderEpoch(self.epoch.get() - i32::from(is_ahead))),
                end_offset: facts.log.start,
            });
        }
        if !keeps_log && cannot_be_compared(position, facts.log.start, epochs) {
            // The follower empties its log, and then restarts at this one's start.
            return Ok(FollowerFetchDecision::Diverged {
                epoch: None,
                end_offset: facts.log.start,
            });
        }
        if position.log_end > facts.log.end {
            return Err(out_of_range);
        }
        progress.acknowledged(broker_epoch, position, facts.log.end, facts.now);
        Ok(FollowerFetchDecision::Continue {
            next: position.log_end,
        })
    }

    /// Proposes to add `from` to the ISR if it qualifies. It must be live, and its log must be durable from the log
    /// start offset up to both the high watermark and the start of this epoch (KIP-320, KIP-841, KIP-903).
    pub(super) fn propose_expand(
        &mut self,
        from: BrokerId,
        high_watermark: Offset,
        facts: &PartitionEventInputs<'_>,
    ) -> Option<AlterIsr> {
        let may_join = self.may_join(from, self.followers.get(from)?, facts);
        let lag_limit = if may_join {
            self.joining_lag(facts.now)
        } else {
            Duration::ZERO
        };
        let progress = self.followers.get_mut(from)?;
        let durable = progress.durable()?;
        let joins = may_join && durable >= high_watermark && durable >= self.start;
        let has_records = progress.log_end() >= Some(high_watermark.max(self.start));
        // A demoted replica may join only if the ISR needs it, which is worth a longer wait.
        let is_awaited = may_join
            && has_records
            && !joins
            && (progress.is_about_to_join(facts.now, lag_limit)
                || progress.keeps_up(facts.now, lag_limit)
                || facts.brokers.is_demoted(from));
        progress.set_about_to_join(is_awaited, facts.now);
        if !joins {
            return None;
        }
        progress.reset_lag(facts.now);
        let wanted = self.isr.committed().iter().copied().chain([from]).collect();
        let change = self.change(wanted, facts);
        self.isr.propose(change.clone(), Some(from), facts.now);
        Some(change)
    }

    /// The most that a follower may lag for the high watermark to wait for it.
    fn joining_lag(&self, now: MonotonicTime) -> Duration {
        let members = self.isr.committed().iter();
        let lags = members.filter_map(|id| self.followers.get(*id)?.lag(now));
        JOINING_LAG.max(lags.max().unwrap_or_default() * JOINING_FACTOR)
    }

    /// Whether a follower could be proposed for the ISR if it had caught up.
    fn may_join(&self, id: BrokerId, progress: &FollowerProgress, facts: &PartitionEventInputs<'_>) -> bool {
        // A member of the ELR is electable already. Its log starts later only if an earlier leader deleted the records.
        !self.isr.committed().contains(&id)
            && !self.isr.is_pending()
            && (progress.holds(facts.log.start) || self.elr.contains(&id))
            && !progress.lacks_room()
            && facts.brokers.is_eligible(id)
            && progress.broker_epoch() == facts.brokers.epoch(id)
            && !facts.brokers.is_too_slow(id, self.effective_min_isr())
    }

    /// Retries a pending proposal, or proposes to remove lagging followers from the ISR.
    pub(super) fn tick(&mut self, facts: &PartitionEventInputs<'_>) -> Option<AlterIsr> {
        let asleep = facts.now.since(self.last_tick);
        self.last_tick = facts.now;
        if asleep >= self.lag_max {
            // This process was paused, so the followers are not to blame for the missing fetches.
            for (_, progress) in self.followers.iter_mut() {
                if progress.keeps_up(facts.now, self.lag_max.saturating_add(asleep)) {
                    progress.reset_lag(facts.now);
                }
            }
        }
        if self.isr.is_pending() {
            return self.isr.retry(facts.now);
        }
        self.propose_shrink(facts)
    }

    /// Handles a follower's status report. A follower that cannot accept records is removed from the ISR if enough
    /// other members remain.
    pub(super) fn on_status(
        &mut self,
        from: BrokerId,
        lacks_room: bool,
        facts: &PartitionEventInputs<'_>,
    ) -> Option<AlterIsr> {
        self.followers.get_mut(from)?.on_status(lacks_room);
        if !lacks_room || self.isr.is_pending() {
            return None;
        }
        self.propose_shrink(facts)
    }

    /// Returns the members to remove from the ISR: all that lag, and those with a full disk as long as
    /// `min.insync.replicas` members remain.
    fn leaving(&self, facts: &PartitionEventInputs<'_>) -> Vec<BrokerId> {
        let followers = self.isr.committed().iter().copied().filter(|id| *id != self.me);
        let keeps_up = |id: &BrokerId| {
            self.followers
                .get(*id)
                .is_some_and(|progress| progress.keeps_up(facts.now, self.lag_max))
        };
        let mut leaving: Vec<_> = followers.clone().filter(|id| !keeps_up(id)).collect();
        let staying = followers.filter(keeps_up);
        // The leader is a member too.
        let spare = (staying.clone().count() + 1).saturating_sub(self.effective_min_isr());
        let lacks_room = |id: &BrokerId| self.followers.get(*id).is_some_and(FollowerProgress::lacks_room);
        leaving.extend(staying.filter(lacks_room).take(spare));
        leaving
    }

    fn propose_shrink(&mut self, facts: &PartitionEventInputs<'_>) -> Option<AlterIsr> {
        let leaving = self.leaving(facts);
        if leaving.is_empty() {
            return None;
        }
        let mut wanted = self.isr.committed().to_vec();
        wanted.retain(|id| !leaving.contains(id));
        let change = self.change(wanted, facts);
        self.isr.propose(change.clone(), None, facts.now);
        Some(change)
    }

    fn change(&self, mut members: Vec<BrokerId>, facts: &PartitionEventInputs<'_>) -> AlterIsr {
        debug_assert!(!self.isr.is_pending(), "a second ISR proposal: {self:?}");
        debug_assert!(members.contains(&self.me), "an ISR without its leader: {self:?}");
        members.sort_unstable();
        let epoch_of = |id: BrokerId| {
            if id == self.me {
                return self.my_epoch;
            }
            // For a member that has not fetched in this leader epoch, use its registration. A member without one was
            // unregistered, and the epoch −1 makes the controller reject it.
            self.followers
                .get(id)
                .and_then(FollowerProgress::broker_epoch)
                .or_else(|| facts.brokers.epoch(id))
                .unwrap_or(BrokerEpoch(-1))
        };
        AlterIsr {
            new_isr: members.into_iter().map(|id| (id, epoch_of(id))).collect(),
            leader_epoch: self.epoch,
            partition_epoch: self.partition_epoch,
        }
    }

    /// Handles the outcome of proposing the ISR `change` to the controller. A response for another leader epoch is
    /// ignored, because that state arrives through the metadata.
    pub(super) fn altered(
        &mut self,
        change: &AlterIsr,
        outcome: Result<AlteredPartition, IsrError>,
        facts: &PartitionEventInputs<'_>,
    ) {
        match outcome {
            Ok(record) => {
                let ours = record.leader_epoch == self.epoch
                    && record.leader == Some(self.me)
                    && record.isr.contains(&self.me);
                if ours && record.partition_epoch > self.partition_epoch {
                    // The controller checked the ISR's size and computed the ELR with configuration that may not have
                    // arrived here yet. Wait for the metadata, which delivers both.
                    self.isr.decided(change, &record.isr);
                } else if ours && record.partition_epoch == self.partition_epoch && self.isr.awaits(change) {
                    // Nothing had to change, so there is no record to wait for.
                    self.isr = IsrState::committed_set(&record.isr);
                    self.reset_member_lag(facts.now);
                }
            }
            Err(error) => {
                if self.isr.awaits(change) {
                    self.isr.failed(error, facts.now);
                }
            }
        }
    }

    pub(super) fn check_epoch(&self, requested: Option<LeaderEpoch>) -> Result<(), RoleError> {
        super::check_epoch(requested, self.epoch)
    }

    /// Returns the leader epoch.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Returns the log end offset at which this epoch started. Requests that depend on the high watermark fail until it
    /// has reached this offset.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// Returns the latest partition epoch that the leader knows.
    pub fn partition_epoch(&self) -> PartitionEpoch {
        self.partition_epoch
    }

    /// Returns the ISR.
    pub fn isr(&self) -> &IsrState {
        &self.isr
    }

    /// Returns all replicas, including the leader, in order of preference.
    pub fn replicas(&self) -> &[BrokerId] {
        &self.replicas
    }

    /// Returns a follower's replication progress.
    pub fn follower(&self, id: BrokerId) -> Option<&FollowerProgress> {
        self.followers.get(id)
    }

    /// All assigned replicas but the leader.
    pub(super) fn followers(&self) -> impl Iterator<Item = &FollowerProgress> {
        self.followers.iter().map(|(_, progress)| progress)
    }

    /// Whether a member of the ISR would fall out of it if records kept arriving at their rate.
    pub fn has_overloaded_member(&self, log_end: Offset, now: MonotonicTime) -> bool {
        let members = self.isr.committed().iter();
        members
            .filter_map(|id| self.followers.get(*id))
            .any(|progress| progress.is_overloaded(log_end, now))
    }

    /// Returns the members of the ISR for which a commit has been waiting long, although they are storing records.
    pub fn late_members(&self, now: MonotonicTime) -> impl Iterator<Item = BrokerId> {
        let members = self.isr.committed().iter().copied();
        members.filter(move |id| {
            self.followers
                .get(*id)
                .is_some_and(|progress| progress.is_late(now))
        })
    }

    /// Returns the followers that are late although a member of the ISR keeps up with the same records. Outside the ISR,
    /// only those count that were demoted, because any other is just catching up.
    pub fn singled_out_followers(
        &self,
        is_demoted: impl Fn(BrokerId) -> bool,
        now: MonotonicTime,
    ) -> impl Iterator<Item = BrokerId> {
        let is_member = |id: &BrokerId| self.isr.committed().contains(id);
        let has_prompt_member = move || {
            let mut followers = self.followers.iter();
            followers.any(|(id, progress)| is_member(&id) && progress.is_prompt(now))
        };
        let late = self
            .followers
            .iter()
            .filter(move |(_, progress)| progress.is_late(now));
        late.map(|(id, _)| id)
            .filter(move |id| (is_member(id) || is_demoted(*id)) && has_prompt_member())
    }

    /// Returns the followers outside the ISR that have fetched, and lack committed records.
    pub fn followers_behind(&self, high_watermark: Offset) -> impl Iterator<Item = BrokerId> {
        let is_complete = self.isr.committed().len() == self.replicas.len();
        let followers = (!is_complete)
            .then(|| self.followers.iter())
            .into_iter()
            .flatten();
        followers
            .filter(move |(_, progress)| progress.log_end().is_some_and(|end| end < high_watermark))
            .map(|(id, _)| id)
    }

    /// Whether any assigned follower has reported that it cannot take more records.
    pub fn has_follower_without_room(&self) -> bool {
        self.followers().any(FollowerProgress::lacks_room)
    }

    pub(super) fn set_compaction(&mut self, from: BrokerId, progress: CompactionProgress) {
        if let Some(follower) = self.followers.get_mut(from) {
            follower.set_compaction(progress);
        }
    }

    /// Returns the lowest log start offset of all live replicas. See [`super::PartitionState::low_watermark`].
    pub(super) fn low_watermark(&self, facts: &PartitionEventInputs<'_>) -> Offset {
        let live = self.followers.iter().filter(|&(id, _)| facts.brokers.is_live(id));
        live.map(|(_, progress)| progress.reported_log_start())
            .fold(facts.log.start, Offset::min)
    }

    /// `min.insync.replicas`, but never more than there are replicas.
    pub fn effective_min_isr(&self) -> usize {
        self.min_isr.min(self.replicas.len()).max(1)
    }

    /// Returns an ISR member whose disk is full and that is needed to satisfy `min.insync.replicas`. New appends would
    /// wait for that member.
    pub fn member_without_room(&self) -> Option<BrokerId> {
        let members = self.isr.committed();
        if members.len() > self.effective_min_isr() {
            // The ISR can spare that member, so it will be removed.
            return None;
        }
        let lacks_room = |id: &BrokerId| self.followers.get(*id).is_some_and(FollowerProgress::lacks_room);
        members.iter().copied().find(lacks_room)
    }

    /// Whether the committed ISR is too small for `acks=all`.
    pub fn is_under_min_isr(&self) -> bool {
        self.isr.committed().len() < self.effective_min_isr()
    }
}

/// Whether a follower's log cannot be checked for divergence: it ends exactly at the leader's log start offset, in a
/// leader epoch that is no longer in the leader's epoch cache.
///
/// The epoch lookup then reports that the epoch ends at the log start offset, wherever it really ended. The follower
/// may have uncommitted records from that epoch, and would serve them if it were elected before advancing its own log
/// start offset.
fn cannot_be_compared(position: LogPosition, log_start: Offset, epochs: &dyn EpochLookup) -> bool {
    let Some(last_epoch) = position.last_epoch.filter(|_| position.log_end == log_start) else {
        return false;
    };
    let end_of = |epoch| epochs.end_offset_for_epoch(epoch).map(|(_, end)| end);
    let continues = end_of(last_epoch).is_some_and(|end| end > log_start);
    // An emptied log still knows the epoch of its last record, which is where the epoch before it ends.
    let is_remembered = end_of(LeaderEpoch(last_epoch.get() - 1)).is_some_and(|end| end < log_start);
    !continues && !is_remembered
}

/// Whether a follower's log ends in the range from which the leader may have removed transaction markers or tombstones,
/// so that the follower could never receive them.
///
/// A replica that has been assigned continuously has compacted past `removed_below`, so its log ends after that offset.
/// A log that ends earlier is a stale copy, or was being rebuilt from an earlier leader that had compacted less.
fn ends_in_removed_range(position: LogPosition, log_start: Offset, removed_below: Offset) -> bool {
    log_start < position.log_end && position.log_end < removed_below
}
