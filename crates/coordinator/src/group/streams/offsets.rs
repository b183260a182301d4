//! A streams group's rules for committing and fetching offsets.

use std::sync::Arc;

use kafka_protocol::messages::{
    OffsetCommitRequest, TxnOffsetCommitRequest, offset_fetch_request::OffsetFetchRequestGroup,
};
use protocol::ErrorCode;

use super::{
    StreamsGroup,
    tasks::{TaskId, TaskRole},
};
use crate::group::{ids::GroupEpoch, transactional_commit::has_no_member_info};

/// The first OffsetCommit version that can return STALE_MEMBER_EPOCH. Members must use at least this version.
const COMMIT_STALE_EPOCH_VERSION: i16 = 9;

impl StreamsGroup {
    /// Validates the member id and epoch of an OffsetCommit request.
    pub(in super::super) fn check_commit(
        &self,
        api_version: i16,
        body: &OffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        let epoch = body.generation_id_or_member_epoch;
        // Admin clients may commit only while the group is empty.
        if epoch < 0 && self.is_empty() {
            return Ok(());
        }
        if api_version < COMMIT_STALE_EPOCH_VERSION
            && self.store.members.contains_key(body.member_id.as_str())
        {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let topics = body.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| partition.partition_index);
            (topic.name.as_str(), partitions)
        });
        self.check_committer(&body.member_id, GroupEpoch(epoch), topics)
    }

    /// Validates the member id and epoch of a TxnOffsetCommit request.
    pub(in super::super) fn check_transactional_commit(
        &self,
        body: &TxnOffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        if has_no_member_info(body) || body.generation_id_or_member_epoch < 0 && self.is_empty() {
            return Ok(());
        }
        let topics = body.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| partition.partition_index);
            (topic.name.as_str(), partitions)
        });
        self.check_committer(
            &body.member_id,
            GroupEpoch(body.generation_id_or_member_epoch),
            topics,
        )
    }

    /// Accepts the member's epoch, or an older one if the member has held the active task of each partition ever since
    /// that epoch (KIP-1251). A commit that races with a heartbeat then does not abort the member's transaction.
    fn check_committer<'a>(
        &self,
        member: &str,
        epoch: GroupEpoch,
        mut topics: impl Iterator<Item = (&'a str, impl Iterator<Item = i32>)>,
    ) -> Result<(), ErrorCode> {
        if !self.store.members.contains_key(member) {
            return Err(ErrorCode::UnknownMemberId);
        }
        let current = self.store.current(member);
        let has_held = |(topic, mut partitions): (&str, _)| {
            let subtopology = self
                .store
                .topology
                .as_ref()
                .and_then(|topology| topology.reader_of(topic));
            Iterator::all(&mut partitions, |partition| {
                let held = subtopology.and_then(|id| current.get(&TaskId::new(id, partition)));
                held.is_some_and(|held| held.role == TaskRole::Active && held.since <= epoch)
            })
        };
        if !current.is_away() && (epoch == current.epoch || epoch < current.epoch && topics.all(has_held)) {
            Ok(())
        } else {
            Err(ErrorCode::StaleMemberEpoch)
        }
    }

    /// Validates the member id and epoch of an OffsetFetch request. A request without either is always allowed.
    pub(in super::super) fn check_fetch(&self, group: &OffsetFetchRequestGroup) -> Result<(), ErrorCode> {
        let member = group.member_id.as_deref().unwrap_or_default();
        if group.member_id.is_none() && group.member_epoch < 0 {
            Ok(())
        } else if !self.store.members.contains_key(member) {
            Err(ErrorCode::UnknownMemberId)
        } else if self.store.current(member).epoch == GroupEpoch(group.member_epoch) {
            Ok(())
        } else {
            Err(ErrorCode::StaleMemberEpoch)
        }
    }

    /// Whether members consume a topic. If the topology could not be loaded, they may consume any topic.
    pub(in super::super) fn is_subscribed_to(&self, topic: &str) -> bool {
        let topology = self.store.topology.as_ref();
        !self.is_empty() && topology.is_none_or(|topology| topology.reader_of(topic).is_some())
    }

    /// The topics that the topology reads in order, unless it could not be loaded.
    pub(in super::super) fn subscribed_topics(&self) -> Option<Vec<Arc<str>>> {
        Some(self.store.topology.as_ref()?.read_topics().cloned().collect())
    }
}
