//! Truncates a mirror partition in two steps, each in leader epochs of its own.
//!
//! In the first step the leader copies the records to a stray replica. In the second, every replica removes them. The
//! leader reports the end of each step, and copying resumes after the second.

use metadata::mirrors::{self, MirrorPartition};
use protocol::grpc::v1::{
    AdvanceTruncationChange, BeginTruncationChange, MirrorCopyState, MirrorTruncation, StoreCopyStateChange,
};
use protocol::{LeaderEpoch, PartitionIndex, TopicPartition};

use super::{ChangeResult, LinkDecision, MirrorError, epoch_above};

impl LinkDecision<'_> {
    /// Stores or clears the failure that calls for a truncation. Only the current leader may do that.
    pub(super) fn store_copy_state(self, change: &StoreCopyStateChange) -> ChangeResult {
        let (tp, old) = self.partition_in_epoch(&change.topic_id, change.partition, change.leader_epoch)?;
        let copy = change.state.unwrap_or_default();
        if old.truncation.is_some() || old.copy == copy {
            return Ok(Vec::new());
        }
        Ok(vec![mirrors::partition_record(
            tp,
            &MirrorPartition { copy, ..old },
        )])
    }

    pub(super) fn begin_truncation(self, change: &BeginTruncationChange) -> ChangeResult {
        let (tp, old) = self.partition_in_epoch(&change.topic_id, change.partition, change.leader_epoch)?;
        if old.truncation.is_some() {
            return Ok(Vec::new());
        }
        if change.offset < 0 {
            return Err(MirrorError::Invalid(format!(
                "{} is not an offset",
                change.offset
            )));
        }
        let truncating = MirrorPartition {
            truncation: Some(MirrorTruncation {
                offset: change.offset,
                discard_all: change.discard_all,
                saved: false,
                common_end: old
                    .copy
                    .failure
                    .map(|failure| failure.offset)
                    .filter(|&end| change.offset == 0 && end > 0),
            }),
            truncated_ms: self.inputs.now_ms,
            emptied: false,
            common_end: None,
            diverged: None,
            copy: MirrorCopyState {
                failure: None,
                start_offset: change.resume_at.or(old.copy.start_offset),
                empty_end: None,
                ..old.copy
            },
            ..old
        };
        in_new_epoch(tp, &truncating, change.leader_epoch)
    }

    pub(super) fn advance_truncation(self, change: &AdvanceTruncationChange) -> ChangeResult {
        let (tp, mut partition) =
            self.partition_in_epoch(&change.topic_id, change.partition, change.leader_epoch)?;
        let mut records = Vec::new();
        match &mut partition.truncation {
            None => return Ok(Vec::new()),
            Some(truncation) if truncation.saved => {
                partition.common_end = Some(truncation.common_end.unwrap_or(truncation.offset));
                partition.truncation = None;
            }
            Some(truncation) => {
                let requested = truncation.offset;
                truncation.saved = true;
                truncation.discard_all |= change.discard_all;
                records =
                    metadata::tiering::truncation_records(self.image(), tp, change.tier.as_ref(), truncation)
                        .map_err(|error| MirrorError::Invalid(error.to_string()))?;
                if truncation.offset < requested {
                    truncation.common_end.get_or_insert(requested);
                }
                partition.emptied = truncation.discard_all;
                if partition.emptied {
                    partition.copy = MirrorCopyState {
                        first_copy: true,
                        ..MirrorCopyState::default()
                    };
                }
                partition.diverged.clone_from(&change.diverged);
            }
        }
        records.extend(in_new_epoch(tp, &partition, change.leader_epoch)?);
        Ok(records)
    }

    /// The state of an unpromoted mirror partition that is still in the given leader epoch.
    fn partition_in_epoch(
        self,
        topic_id: &[u8],
        index: i32,
        leader_epoch: i32,
    ) -> Result<(TopicPartition, MirrorPartition), MirrorError> {
        let (topic, mirror) = self.mirror_topic(topic_id)?;
        if mirror.is_promoted() {
            return Err(MirrorError::conflict(
                topic,
                "is promoted, and is never truncated",
            ));
        }
        let tp = TopicPartition::new(topic.id, PartitionIndex(index));
        let registration = self.image().partition(tp);
        let registration =
            registration.ok_or_else(|| MirrorError::conflict(topic, &format!("has no partition {index}")))?;
        let (presented, current) = (LeaderEpoch(leader_epoch), registration.leader_epoch);
        if presented != current {
            return Err(MirrorError::FencedLeaderEpoch { presented, current });
        }
        let state = self.image().mirrors.partitions.get(&tp);
        Ok((tp, state.map_or_default(|state| MirrorPartition::clone(state))))
    }
}

fn in_new_epoch(tp: TopicPartition, partition: &MirrorPartition, leader_epoch: i32) -> ChangeResult {
    Ok(vec![
        mirrors::partition_record(tp, partition),
        mirrors::leader_epoch_record(tp, epoch_above(leader_epoch, 1)?),
    ])
}
