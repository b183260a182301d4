//! A consumer group's rules for committing and fetching offsets.

use std::sync::Arc;

use kafka_protocol::messages::{
    OffsetCommitRequest, TxnOffsetCommitRequest, offset_fetch_request::OffsetFetchRequestGroup,
};
use protocol::{ErrorCode, PartitionIndex};

use super::ConsumerGroup;
use crate::group::{ids::GroupEpoch, topics::TopicsView, transactional_commit::has_no_member_info};

/// The first OffsetCommit version that can return STALE_MEMBER_EPOCH. KIP-848 members must use at least this version.
const COMMIT_STALE_EPOCH_VERSION: i16 = 9;

impl ConsumerGroup {
    /// Validates the member id and epoch of an OffsetCommit request.
    pub(in super::super) fn check_commit(
        &self,
        api_version: i16,
        body: &OffsetCommitRequest,
        topics: &TopicsView,
    ) -> Result<(), ErrorCode> {
        let epoch = body.generation_id_or_member_epoch;
        // Consumers with manual assignment and admin clients may commit only while the group is empty.
        if epoch < 0 && self.is_empty() {
            return Ok(());
        }
        let member = self
            .store
            .subscription(&body.member_id)
            .ok_or(ErrorCode::UnknownMemberId)?;
        if member.classic.is_none() && api_version < COMMIT_STALE_EPOCH_VERSION {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let partitions = body.topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.map(|partition| (topic.name.as_str(), partition.partition_index))
        });
        self.check_commit_epoch(&body.member_id, epoch, partitions, topics)
    }

    /// Validates the member id and epoch of a TxnOffsetCommit request.
    pub(in super::super) fn check_transactional_commit(
        &self,
        body: &TxnOffsetCommitRequest,
        topics: &TopicsView,
    ) -> Result<(), ErrorCode> {
        if has_no_member_info(body) || body.generation_id_or_member_epoch < 0 && self.is_empty() {
            return Ok(());
        }
        if !self.has_member(&body.member_id) {
            return Err(ErrorCode::UnknownMemberId);
        }
        let partitions = body.topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.map(|partition| (topic.name.as_str(), partition.partition_index))
        });
        self.check_commit_epoch(
            &body.member_id,
            body.generation_id_or_member_epoch,
            partitions,
            topics,
        )
    }

    /// Accepts the member's current epoch. It also accepts an older one if the member has held every committed partition
    /// since then, because nobody else can have committed for them meanwhile (KIP-1251).
    fn check_commit_epoch<'a>(
        &self,
        member: &str,
        epoch: i32,
        mut partitions: impl Iterator<Item = (&'a str, i32)>,
        topics: &TopicsView,
    ) -> Result<(), ErrorCode> {
        let current = self.store.current(member);
        let was_held = |(name, partition)| {
            let topic = topics.topic_by_name(name);
            let since = topic.and_then(|topic| current.assignment_epoch(topic.id, PartitionIndex(partition)));
            since.is_some_and(|since| since <= GroupEpoch(epoch))
        };
        if GroupEpoch(epoch) < current.epoch && partitions.all(was_held) {
            return Ok(());
        }
        self.check_epoch(member, epoch)
    }

    /// Validates the member id and epoch of an OffsetFetch request. A request without either is always allowed.
    pub(in super::super) fn check_fetch(&self, group: &OffsetFetchRequestGroup) -> Result<(), ErrorCode> {
        match &group.member_id {
            None if group.member_epoch < 0 => Ok(()),
            member => {
                let member = member.as_deref().unwrap_or_default();
                if !self.has_member(member) {
                    return Err(ErrorCode::UnknownMemberId);
                }
                self.check_epoch(member, group.member_epoch)
            }
        }
    }

    fn check_epoch(&self, member: &str, epoch: i32) -> Result<(), ErrorCode> {
        if self.store.current(member).epoch == GroupEpoch(epoch) {
            return Ok(());
        }
        let uses_classic_protocol = self
            .store
            .subscription(member)
            .is_some_and(|member| member.classic.is_some());
        Err(if uses_classic_protocol {
            ErrorCode::IllegalGeneration
        } else {
            ErrorCode::StaleMemberEpoch
        })
    }

    /// Whether members subscribe to a topic.
    pub(in super::super) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.store.names_topic(topic)
    }

    /// The members' topics in order.
    pub(in super::super) fn subscribed_topics(&self) -> Vec<Arc<str>> {
        self.store.topics().cloned().collect()
    }
}
