//! Reads, resets and deletes a share group's start offsets.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kafka_protocol::{
    messages::{
        AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
        DeleteShareGroupOffsetsResponse,
        alter_share_group_offsets_response::{
            AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
        },
        delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic,
    },
    protocol::StrBytes,
};
use protocol::{
    ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicPartition,
    grpc::v1::{RecordLoss, StoredShareWindow},
};

use super::{ShareGroup, StateEpochs};
use crate::group::{
    effects::GroupEventContext,
    given_up,
    records::{PositionOrigin, ShareGroupChange, ShareWindowRecord},
    topics::{TopicView, TopicsView},
};

/// A share group's progress in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareOffset {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The topic's id and the partition.
    pub partition: TopicPartition,
    /// Every offset below this one is finished.
    pub start_offset: Offset,
    /// The number of finished offsets above the start offset.
    pub finished: i64,
    /// Unfinished offsets in ascending order, each with the time of its retry. The last one waits for no retry, and has 0.
    pub due_times: Vec<(i64, i64)>,
    /// The records that the group has moved past without processing them.
    pub loss: Option<RecordLoss>,
    /// The number of given-up records that a redrive can deliver again.
    pub awaiting_redrive: u64,
    /// The epoch of the leader that last loaded the window, unless it was reset since.
    pub leader_epoch: Option<LeaderEpoch>,
}

impl ShareOffset {
    /// Returns the number of unfinished offsets below a partition's end offset (KIP-1226).
    pub fn lag(&self, end_offset: i64) -> i64 {
        let unfinished = end_offset.saturating_sub(self.start_offset.get());
        unfinished.saturating_sub(self.finished).max(0)
    }
}

impl ShareGroup {
    /// Returns the start offsets in the topics that exist.
    pub(in super::super) fn offsets(&self, view: &TopicsView) -> Vec<ShareOffset> {
        let offsets = self.stored.windows.iter().filter_map(|(&partition, record)| {
            view.topic_by_id(partition.topic_id)?;
            Some(ShareOffset {
                topic: Arc::clone(&record.topic),
                partition,
                start_offset: Offset(record.window.as_ref()?.start_offset),
                finished: record.finished(),
                due_times: record.due_times(),
                loss: record.window.as_ref()?.loss,
                awaiting_redrive: given_up::count(&record.window.as_ref()?.given_up),
                leader_epoch: record.leader_epoch,
            })
        });
        offsets.collect()
    }

    /// Replaces a window with an empty one and fences its holder. A negative offset leaves the start to
    /// `share.auto.offset.reset`. The given-up records below the new start offset still await a redrive.
    pub(super) fn reset(
        &mut self,
        (topic, partition): (&TopicView, PartitionIndex),
        start_offset: i64,
        origin: Option<PositionOrigin>,
        epochs: &mut StateEpochs,
        fx: &mut GroupEventContext<'_>,
    ) {
        let at = TopicPartition::new(topic.id, partition);
        let old = self.stored.windows.get(&at).and_then(|old| old.window.as_ref());
        let mut given_up = old.map_or_default(|old| old.given_up.clone());
        given_up::retain(&mut given_up, 0..start_offset.max(0));
        let record = ShareWindowRecord {
            topic: topic.name.as_str().into(),
            initial_partitions: self.initial_partitions(topic),
            state_epoch: epochs.issue(),
            leader_epoch: None,
            sequence: 0,
            origin,
            window: (start_offset >= 0).then_some(StoredShareWindow {
                start_offset,
                ranges: Vec::new(),
                loss: None,
                given_up,
            }),
        };
        self.create(fx);
        self.write(ShareGroupChange::Window(at, Some(Arc::new(record))), fx);
    }

    /// Handles AlterShareGroupOffsets for an empty group. Each partition succeeds or fails independently.
    pub(super) fn alter_offsets(
        &mut self,
        body: &AlterShareGroupOffsetsRequest,
        epochs: &mut StateEpochs,
        fx: &mut GroupEventContext<'_>,
    ) -> AlterShareGroupOffsetsResponse {
        // A partition that the request repeats gets one record, with its last offset.
        let mut resets = BTreeMap::new();
        let view = &fx.topics.view;
        let topics = body.topics.iter().map(|requested| {
            let topic = view.topic_by_name(&requested.topic_name);
            let partitions = requested.partitions.iter().map(|requested| {
                let partition = PartitionIndex(requested.partition_index);
                let result =
                    AlterShareGroupOffsetsResponsePartition::default().with_partition_index(partition.0);
                let (error, why) = match topic.filter(|topic| topic.has(partition)) {
                    None => (
                        ErrorCode::UnknownTopicOrPartition,
                        "The partition does not exist.",
                    ),
                    Some(_) if requested.start_offset < -1 => {
                        (ErrorCode::InvalidRequest, "StartOffset must be at least -1.")
                    }
                    Some(topic) => {
                        resets.insert((topic.id, partition), (topic, requested.start_offset));
                        return result;
                    }
                };
                result
                    .with_error_code(error.code())
                    .with_error_message(Some(StrBytes::from_static_str(why)))
            });
            AlterShareGroupOffsetsResponseTopic::default()
                .with_topic_name(requested.topic_name.clone())
                .with_topic_id(topic.map_or_default(|topic| topic.id.0))
                .with_partitions(partitions.collect())
        });
        let response = AlterShareGroupOffsetsResponse::default().with_responses(topics.collect());
        for ((_, partition), (topic, start_offset)) in resets {
            self.reset((topic, partition), start_offset, None, epochs, fx);
        }
        response
    }

    /// Handles DeleteShareGroupOffsets for an empty group.
    pub(super) fn delete_offsets(
        &mut self,
        body: &DeleteShareGroupOffsetsRequest,
        fx: &mut GroupEventContext<'_>,
    ) -> DeleteShareGroupOffsetsResponse {
        let consumed: BTreeSet<_> = self.stored.windows.keys().map(|at| at.topic_id).collect();
        let mut deleted = BTreeSet::new();
        let view = &fx.topics.view;
        let topics = body.topics.iter().map(|requested| {
            let id = view.topic_by_name(&requested.topic_name).map(|topic| topic.id);
            let result = DeleteShareGroupOffsetsResponseTopic::default()
                .with_topic_name(requested.topic_name.clone())
                .with_topic_id(id.map_or_default(|id| id.0));
            let why = match id {
                Some(id) if consumed.contains(&id) => {
                    deleted.insert(id);
                    return result;
                }
                Some(_) => "There is no offset information to delete.",
                None => "The topic does not exist.",
            };
            result
                .with_error_code(ErrorCode::UnknownTopicOrPartition.code())
                .with_error_message(Some(StrBytes::from_static_str(why)))
        });
        let response = DeleteShareGroupOffsetsResponse::default().with_responses(topics.collect());
        self.delete_windows(|topic, _| deleted.contains(&topic), fx);
        response
    }
}
