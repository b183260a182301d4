//! An in-memory model of one partition with a leader and one follower, for the stream tests.

use bytes::Bytes;
use protocol::batch::{BatchBuilder, BatchHeader, BatchIterator};
use protocol::{BrokerId, ErrorCode, LeaderEpoch, Offset};

use super::stream_state::{FollowerReadRequest, FollowerTruncation, FollowerTruncationJob};
use crate::exchange::{
    BatchesForFollower, FollowerFetch, FollowerFetchDecision, FollowerSnapshot, LeaderOffsets, LogPosition,
};

/// A record: the epoch it was appended in and a value that no other record has.
pub(crate) type ModelRecord = (LeaderEpoch, i64);

/// The state of the leader's log at the time when a read for the follower was validated.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadGuard {
    generation: u64,
    upper: usize,
    high_watermark: usize,
}

/// One partition of the leader and its one follower.
#[derive(Debug, Default)]
pub(crate) struct PartitionModel {
    /// The leader's epoch, and the latest epoch that the follower knows.
    pub(crate) epoch: LeaderEpoch,
    pub(crate) follower_epoch: LeaderEpoch,
    /// The number of truncations of the leader's log, each caused by a leader change.
    pub(crate) generation: u64,
    /// An injected bug: reads ignore truncations, and the follower accepts records of any epoch.
    pub(crate) is_careless: bool,
    pub(crate) leader: Vec<ModelRecord>,
    pub(crate) leader_start: usize,
    pub(crate) high_watermark: usize,
    pub(crate) follower: Vec<ModelRecord>,
    pub(crate) follower_start: usize,
    pub(crate) durable: usize,
    pub(crate) follower_high_watermark: usize,
    pub(crate) appends_rejected: usize,
    /// Whether the follower's disk was full at the last append. The next field is the status that was reported to the
    /// leader.
    pub(crate) lacks_room: bool,
    pub(crate) told_to_lack_room: bool,
    /// Whether the leader's throttle currently pauses replication. The next field is the follower's throttle.
    pub(crate) leader_throttles: bool,
    pub(crate) follower_throttles: bool,
}

fn last_epoch(log: &[ModelRecord]) -> Option<LeaderEpoch> {
    log.last().map(|record| record.0)
}

/// The largest epoch of a log that is not above `requested`, and where it ends.
fn epoch_end(log: &[ModelRecord], requested: LeaderEpoch) -> Option<(LeaderEpoch, usize)> {
    let end = log.iter().rposition(|record| record.0 <= requested)? + 1;
    Some((log[end - 1].0, end))
}

impl PartitionModel {
    pub(crate) fn position(&self) -> LogPosition {
        LogPosition {
            last_epoch: last_epoch(&self.follower),
            log_end: Offset(self.follower.len() as i64),
            durable: Offset(self.durable as i64),
            log_start: Offset(self.follower_start as i64),
        }
    }

    /// Returns a snapshot of the simulated follower's state, with `leader` as its leader.
    pub(crate) fn following(&self, leader: BrokerId) -> FollowerSnapshot {
        FollowerSnapshot {
            awaited_write_limit: None,
            leader,
            leader_epoch: self.follower_epoch,
            in_sync: true,
            lacks_room: self.lacks_room,
            position: self.position(),
            compaction: storage::CompactionProgress::default(),
        }
    }

    /// Returns the simulated leader's epoch and offsets.
    pub(crate) fn positions(&self) -> LeaderOffsets {
        LeaderOffsets {
            leader_epoch: self.epoch,
            log_end: Offset(self.leader.len() as i64),
            high_watermark: Offset(self.high_watermark as i64),
            log_start: Offset(self.leader_start as i64),
            removal: storage::TombstoneRemovalBounds::default(),
        }
    }

    pub(crate) fn fetch(&mut self, fetch: &FollowerFetch) -> Result<FollowerFetchDecision, ErrorCode> {
        if fetch.leader_epoch < self.epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if fetch.leader_epoch > self.epoch {
            return Err(ErrorCode::UnknownLeaderEpoch);
        }
        let end = fetch.position.log_end.get() as usize;
        if end < self.leader_start {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        if let Some(requested) = fetch.position.last_epoch {
            let known = epoch_end(&self.leader, requested);
            if known.is_none_or(|(epoch, at)| epoch != requested || end > at) {
                return Ok(FollowerFetchDecision::Diverged {
                    epoch: known.map(|(epoch, _)| epoch),
                    end_offset: Offset(known.map_or(0, |(_, at)| at as i64)),
                });
            }
        }
        let acked = (fetch.position.durable.get() as usize).min(self.leader.len());
        self.high_watermark = self.high_watermark.max(acked);
        Ok(FollowerFetchDecision::Continue {
            next: fetch.position.log_end,
        })
    }

    /// Elects a new leader that has all committed records but lacks the last `lost` uncommitted ones, and that appends
    /// `value`. The follower does not know about it yet.
    pub(crate) fn elect(&mut self, lost: usize, value: i64) {
        let keep = self.leader.len().saturating_sub(lost).max(self.high_watermark);
        self.leader.truncate(keep);
        self.generation += 1;
        self.epoch = self.epoch.next();
        self.leader.push((self.epoch, value));
    }

    /// Simulates a metadata update on the follower, which learns the current leader epoch.
    pub(crate) fn on_message(&mut self) {
        self.follower_epoch = self.epoch;
        self.lacks_room = false;
    }

    /// Validates a read for the follower.
    pub(crate) fn validate(&self, order: &FollowerReadRequest) -> Result<ReadGuard, ErrorCode> {
        if order.leader_epoch != self.epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if (order.from.get() as usize) < self.leader_start {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        Ok(ReadGuard {
            generation: self.generation,
            upper: self.leader.len(),
            high_watermark: self.high_watermark,
        })
    }

    /// Performs a validated read.
    pub(crate) fn read(&self, order: &FollowerReadRequest, validated: ReadGuard) -> BatchesForFollower {
        let from = order.from.get() as usize;
        let is_same = validated.generation == self.generation || self.is_careless;
        let upper = if is_same {
            validated.upper.min(self.leader.len())
        } else {
            0
        };
        let mut bytes = Vec::new();
        let mut next = from;
        while next < upper {
            let (epoch, value) = self.leader[next];
            let builder = BatchBuilder {
                base_offset: Offset(next as i64),
                leader_epoch: epoch,
                base_timestamp: value,
                ..Default::default()
            };
            let batch = builder.build_records(&[(None, None)]);
            if !bytes.is_empty() && bytes.len() + batch.len() > order.max_bytes {
                break;
            }
            bytes.extend_from_slice(&batch);
            next += 1;
        }
        BatchesForFollower {
            batches: Bytes::from(bytes).into(),
            base: order.from,
            next: Offset(next as i64),
            high_watermark: Offset(validated.high_watermark as i64),
            log_start: Offset(self.leader_start as i64),
        }
    }

    pub(crate) fn append(&mut self, leader_epoch: LeaderEpoch, previous: Offset, batches: &Bytes) -> bool {
        let headers: Vec<BatchHeader> = BatchIterator::new(batches.clone())
            .map(|batch| batch.expect("the model builds whole batches").0)
            .collect();
        let is_foreign = headers.iter().any(|header| header.leader_epoch > leader_epoch);
        if leader_epoch != self.follower_epoch
            || previous.get() as usize != self.follower.len()
            || is_foreign && !self.is_careless
        {
            self.appends_rejected += 1;
            return false;
        }
        for header in headers {
            assert_eq!(header.base_offset.get() as usize, self.follower.len(), "a gap");
            self.follower.push((header.leader_epoch, header.base_timestamp));
        }
        true
    }

    fn truncate(&mut self, work: &FollowerTruncationJob, epoch: Option<LeaderEpoch>, end: Offset) -> bool {
        let LogPosition {
            last_epoch, log_end, ..
        } = self.position();
        if work.leader_epoch != self.follower_epoch
            || (last_epoch, log_end) != (work.validated.last_epoch, work.validated.log_end)
        {
            return false;
        }
        let own = epoch.and_then(|epoch| epoch_end(&self.follower, epoch));
        let keep = own.map_or(0, |(_, at)| at.min(end.get() as usize));
        self.follower.truncate(keep);
        self.durable = self.durable.min(keep);
        true
    }

    fn restart(&mut self, leader_epoch: LeaderEpoch, log_start: Offset) -> bool {
        let start = log_start.get() as usize;
        if leader_epoch != self.follower_epoch || self.follower.len() >= start {
            return false;
        }
        // The leader has deleted the records below its log start. The model fills them in, so that offsets stay
        // indexes.
        self.follower = self.leader[..start].to_vec();
        self.follower_start = start;
        self.durable = start;
        true
    }

    pub(crate) fn repair(&mut self, work: &FollowerTruncationJob) -> bool {
        match work.repair {
            FollowerTruncation::Truncate { epoch, end_offset } => self.truncate(work, epoch, end_offset),
            FollowerTruncation::Restart { log_start } => self.restart(work.leader_epoch, log_start),
            FollowerTruncation::StepOverDamage => unreachable!("the model has no damaged ranges"),
            FollowerTruncation::SkipTiered => unreachable!("the model has no tiered topics"),
        }
    }

    pub(crate) fn learn(&mut self, high_watermark: Offset) {
        let told = (high_watermark.get() as usize).min(self.follower.len());
        self.follower_high_watermark = self.follower_high_watermark.max(told);
    }

    /// Whether all records are replicated and committed, and the follower knows the high watermark.
    pub(crate) fn is_settled(&self) -> bool {
        self.leader == self.follower && self.follower_high_watermark == self.leader.len()
    }

    /// Asserts that committed records are durable and identical on the follower, and that two logs with the same record
    /// have the same history before it.
    pub(crate) fn assert_invariants(&self) {
        let mut both = self.leader.iter().zip(&self.follower);
        let common = both.rposition(|(leads, follows)| leads == follows);
        let common = common.map_or(0, |at| at + 1);
        assert_eq!(
            self.leader[..common],
            self.follower[..common],
            "one record, two histories"
        );
        assert!(
            self.high_watermark <= self.durable,
            "committed, not durable: {self:?}"
        );
        assert_eq!(
            self.leader[..self.high_watermark],
            self.follower[..self.high_watermark],
            "committed and not the same"
        );
        assert!(self.follower_high_watermark <= self.high_watermark);
    }
}
