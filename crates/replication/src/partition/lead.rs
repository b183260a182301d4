//! The leader's side of replication: handling followers' fetches and reading batches for them.

use std::time::{Duration, Instant};

use protocol::batch::BatchHeader;
use protocol::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Offset};
use storage::{ReadRequest, Records, TransferMode};

use super::{Partition, read_guard::TruncationGuard};
use crate::{
    BatchChunks, BatchesForFollower, FollowerFetch, FollowerFetchDecision, FollowerFetchError, LeaderOffsets,
    PartitionEffects, PartitionReadError, RoleError,
};

/// Reads from the write buffer and the page cache. Returns the batches, their base offset and the offset after them.
fn read_from_memory(guard: &TruncationGuard, read: ReadRequest) -> Option<(BatchChunks, Offset, Offset)> {
    let (Records::Memory(batches), next) = guard.cached_read(read)?.records(TransferMode::Copy)? else {
        return None;
    };
    let base = BatchHeader::parse(&batches).ok()?.base_offset;
    Some((batches.into(), base, next))
}

impl Partition {
    /// Returns how long the latest read for a follower that is behind has waited for the disk, once.
    pub(crate) fn take_copy_queued(&self) -> Duration {
        std::mem::take(&mut *self.copy_queued.lock())
    }

    /// Returns the leader's epoch and offsets, or an error if this replica is not the leader.
    pub fn leading(&self) -> Result<LeaderOffsets, RoleError> {
        let core = self.core.lock();
        let leader_epoch = core.state.check_append(None)?;
        let view = core.offsets.view();
        Ok(LeaderOffsets {
            leader_epoch,
            log_end: view.end,
            high_watermark: core.state.high_watermark(),
            log_start: view.start,
            removal: core.state.removal_bounds(),
        })
    }

    /// Handles a follower's report of whether it is out of disk space or file descriptors, which comes with its fetch.
    pub fn on_follower_condition(&self, from: BrokerId, epoch: LeaderEpoch, lacks_room: bool) {
        self.on_event(|state, facts| state.on_follower_condition(from, epoch, lacks_room, facts));
    }

    /// Handles a follower's fetch, which is also its acknowledgement.
    pub fn on_follower_fetch(
        &self,
        from: BrokerId,
        broker_epoch: BrokerEpoch,
        fetch: &FollowerFetch,
    ) -> Result<FollowerFetchDecision, FollowerFetchError> {
        let position = fetch.position;
        let (mut verdict, retention_checked) = self.update(|core, after| {
            let mut verdict = Err(FollowerFetchError::Tiered);
            if !self.follower_skips_to_tiered_end(position.log_end)
                || core.state.check_append(Some(fetch.leader_epoch)).is_err()
            {
                after.may_delay_high_watermark = true;
                core.event(self, after, |state, facts| {
                    let log = self.log.load();
                    let fetched = state.on_follower_fetch(from, broker_epoch, fetch, &**log, facts);
                    let effects;
                    (verdict, effects) = match fetched {
                        Ok((decision, effects)) => (Ok(decision), effects),
                        Err(refused) => (Err(refused), PartitionEffects::default()),
                    };
                    effects
                });
            }
            (verdict, core.retention_checked)
        });
        let discards_log = matches!(verdict, Ok(FollowerFetchDecision::Diverged { end_offset, .. })
            if end_offset < position.log_start && position.log_start < position.log_end);
        if discards_log && retention_checked < Some((fetch.leader_epoch, position.log_start)) {
            self.check_retention(fetch.leader_epoch, position.log_start);
            verdict = Err(FollowerFetchError::RetentionPending);
        }
        match verdict {
            Ok(FollowerFetchDecision::Diverged { end_offset, .. })
                if self.may_repair_from(from, end_offset.max(position.log_start)..position.log_end) =>
            {
                Err(FollowerFetchError::RepairPending)
            }
            // The records were evicted after the check above.
            Err(FollowerFetchError::OutOfRange { .. })
                if self.follower_skips_to_tiered_end(position.log_end) =>
            {
                Err(FollowerFetchError::Tiered)
            }
            verdict => verdict,
        }
    }

    /// Like [`Partition::read_for_follower`], but only from the cache of the newest batches. Not blocking.
    pub(crate) fn read_tail(
        &self,
        from: Offset,
        max_bytes: usize,
        epoch: LeaderEpoch,
    ) -> Option<BatchesForFollower> {
        let core = self.core.lock();
        core.state.check_append(Some(epoch)).ok()?;
        let (high_watermark, log_start) = (core.state.high_watermark(), core.offsets.view().start);
        let found = core.tail.find(from, max_bytes).filter(|_| from >= log_start)?;
        drop(core);
        Some(BatchesForFollower {
            base: from,
            next: found.next,
            batches: found.batches,
            high_watermark,
            log_start,
        })
    }

    /// Reads the batches from `from` on for a follower in this leader epoch. This includes records that are neither
    /// committed nor durable on the leader, so that all replicas write to their disks in parallel.
    ///
    /// Returns no batches if the log was truncated during the read. The replica then follows another leader, whose
    /// records must not be sent in this epoch. The role change itself tells the follower that the leadership has ended.
    pub async fn read_for_follower(
        &self,
        from: Offset,
        max_bytes: usize,
        epoch: LeaderEpoch,
    ) -> Result<BatchesForFollower, ErrorCode> {
        if let Some(read) = self.read_tail(from, max_bytes, epoch) {
            return Ok(read);
        }
        let (upper, high_watermark, log_start, read_guard) = {
            let core = self.core.lock();
            core.state.check_append(Some(epoch)).map_err(RoleError::code)?;
            let view = core.offsets.view();
            let high_watermark = core.state.high_watermark();
            (view.end, high_watermark, view.start, self.read_guard())
        };
        let nothing = BatchesForFollower {
            batches: BatchChunks::default(),
            base: from,
            next: from,
            high_watermark,
            log_start,
        };
        if from < log_start && self.follower_skips_to_tiered_end(from) {
            return Err(ErrorCode::OffsetMovedToTieredStorage);
        }
        if from < log_start || from > upper {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        if from == upper {
            return Ok(nothing);
        }
        // A read passes over a skipped range, but the follower must store it. On this error it calls `describe_gap`.
        let damaged = self.next_damaged_range(from);
        let upper = match &damaged {
            Some(damaged) if damaged.start <= from => return Err(ErrorCode::CorruptMessage),
            Some(damaged) => upper.min(damaged.start),
            None => upper,
        };
        let read = ReadRequest::new(from..upper, max_bytes);
        // Producers wait for this follower, so it must not queue behind cold reads when the tail cache is full.
        if from >= high_watermark
            && let Some((batches, base, next)) = read_from_memory(&read_guard, read)
        {
            return Ok(BatchesForFollower {
                batches,
                base,
                next,
                ..nothing
            });
        }
        let _turn = if from < high_watermark {
            let began = Instant::now();
            let turn = read_guard.turn(storage::ReaderKind::Broker, &read).await;
            *self.copy_queued.lock() = began.elapsed();
            turn
        } else {
            None
        };
        match self.read_guarded(read_guard, move |log| log.read(read)).await {
            Err(PartitionReadError::Role(_)) => Ok(nothing),
            Err(busy) => Err(busy.code()),
            Ok(Err(storage::StorageError::OffsetOutOfRange { .. }))
                if self.follower_skips_to_tiered_end(from) =>
            {
                Err(ErrorCode::OffsetMovedToTieredStorage)
            }
            Ok(Err(error)) => Err(self.map_read_error(from, &error).code()),
            // Compaction has removed the batches before the range.
            Ok(Ok(outcome))
                if outcome.bytes.is_empty() && damaged.is_some_and(|range| range.start == upper) =>
            {
                Err(ErrorCode::CorruptMessage)
            }
            Ok(Ok(outcome)) => Ok(BatchesForFollower {
                base: outcome.first.unwrap_or(from),
                next: outcome.next_offset,
                batches: outcome.bytes.into(),
                ..nothing
            }),
        }
    }
}
