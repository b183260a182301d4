//! How damaged ranges affect a replica's state: rewriting them, and replicating past one that the leader cannot read.

use protocol::grpc::v1::{RepairEpochStart, RepairGapReply};
use protocol::{BrokerId, LeaderEpoch, Offset};
use storage::{DamagedRange, Log};

use super::Partition;
use crate::{LogPosition, PartitionReadError, PartitionState, RepairState, ReplicationError, RoleError};

impl Partition {
    /// Returns the first damaged or skipped range that ends after `offset`.
    pub(crate) fn next_damaged_range(&self, offset: Offset) -> Option<DamagedRange> {
        self.log
            .load()
            .damaged_ranges()
            .into_iter()
            .find(|range| range.end > offset)
    }

    /// Returns the offset below which any replica may have removed tombstones and markers.
    pub(crate) fn removed_below(&self) -> Offset {
        self.core.lock().state.removal_bounds().removed_below
    }

    /// Runs a repair or a skip on the serial executor, and then wakes the readers.
    pub(crate) async fn change_damaged_ranges<T: Send + 'static, E: ToString>(
        &self,
        change: impl FnOnce(&Log) -> Result<T, E> + Send + 'static,
    ) -> Result<T, String> {
        let partition = self.this();
        let changed = self.strand.run(move || {
            if !partition.is_repairable() {
                return Err("the replica is offline".to_owned());
            }
            let log = partition.log();
            let changed = change(&log).map_err(|error| error.to_string());
            partition.storage_failed_if_dead();
            partition.update(|core, after| {
                // The last stable offset may have changed too.
                after.high_watermark_moved = true;
                core.offsets.refresh(after);
                core.durable_moved(after);
                core.event(&partition, after, PartitionState::on_log_progress);
            });
            changed
        });
        changed.await.map_err(|busy| busy.to_string())?
    }

    /// Evicts a leader's uploaded records below `end`, so that reads go to the object store. Returns whether it did.
    pub(crate) async fn evict_damaged(&self, end: Offset) -> bool {
        let partition = self.this();
        let evicted = self.strand.run(move || partition.evict_below(end)).await;
        matches!(evicted, Ok(Ok(()))) && self.log.load().log_start_offset() >= end
    }

    /// Describes the damaged range at `start` for a follower, once an attempt to repair it has failed.
    pub(crate) async fn describe_gap(
        &self,
        follower: BrokerId,
        epoch: LeaderEpoch,
        start: Offset,
    ) -> Result<RepairGapReply, PartitionReadError> {
        let range = self.next_damaged_range(start);
        if let Some(later) = range.as_ref().filter(|range| range.start > start) {
            // Only offsets that compaction has removed may come before the range.
            let before = self.read_for_repair(start..later.start).await?;
            if !before.is_intact || !before.batches.is_empty() {
                return Err(PartitionReadError::Repairing);
            }
        }
        let range = range
            .filter(|range| range.skipped || self.repair_state(start..range.end) != RepairState::Repairing)
            .ok_or(PartitionReadError::Repairing)?;
        let core = self.core.lock();
        core.state.check_append(Some(epoch))?;
        if !range.skipped
            && start >= core.state.high_watermark()
            && core.state.leader()?.isr().committed().contains(&follower)
        {
            drop(core);
            // The follower has all committed records. If it stepped over these, they would be acknowledged.
            tracing::error!(topic = %self.topic, partition = %self.tp.partition, %start, "records were damaged before they were replicated; another replica must lead");
            self.storage_failed();
            return Err(RoleError::Failed.into());
        }
        let epochs = self.log.load().epochs_between(start, range.end).into_iter();
        Ok(RepairGapReply {
            end_offset: range.end.get(),
            epochs: epochs
                .map(|(epoch, start)| RepairEpochStart {
                    epoch: epoch.get(),
                    start_offset: start.get(),
                })
                .collect(),
        })
    }

    /// Continues a follower's log after a range that the leader of `epoch` cannot read. The range is stored as damaged,
    /// so this replica repairs it when an intact copy appears, or copies the leader's skip.
    pub(crate) async fn step_over_damage(&self, epoch: LeaderEpoch) -> Result<LogPosition, ReplicationError> {
        let following = self.following().ok_or(RoleError::NotLeader)?;
        let (leader, start) = (following.leader, following.position.log_end);
        let image = self.shared.image.load_full();
        let gap = async {
            self.shared
                .repair
                .peers()?
                .describe_gap(&image, (leader, epoch), self.tp, start)
                .await
        };
        let gap = gap
            .await
            .ok()
            .filter(|gap| gap.end_offset > start.get())
            .ok_or(ReplicationError::Damaged)?;
        let partition = self.this();
        let stepped = self.strand.run(move || {
            let log_end = partition.follower_end(epoch)?;
            if log_end != start {
                return Err(ReplicationError::Outdated { log_end });
            }
            let end = Offset(gap.end_offset);
            tracing::warn!(topic = %partition.topic, partition = %partition.tp.partition, %start, %end, %leader, "the leader cannot read this range; replication continues after it");
            let range = DamagedRange {
                start,
                end,
                cause: format!("broker {leader} could not read these records when this replica copied its log"),
                skipped: false,
            };
            let epochs: Vec<_> = gap.epochs.iter().map(|entry| (LeaderEpoch(entry.epoch), Offset(entry.start_offset))).collect();
            partition.core.lock().state.on_replicated_append(epoch);
            partition.change_log(start, |log| log.append_damaged_range(range, &epochs))
        });
        let position = stepped.await.map_err(|_| ReplicationError::Busy)?;
        self.repair_if_damaged();
        position
    }
}
