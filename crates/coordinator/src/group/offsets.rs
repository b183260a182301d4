//! A group's committed offsets, and the requests that commit, fetch and delete them.

use std::sync::Arc;

use kafka_protocol::{
    messages::{
        OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse,
        TxnOffsetCommitRequest, TxnOffsetCommitResponse,
        offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic},
        offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic},
        offset_fetch_request::OffsetFetchRequestGroup,
        offset_fetch_response::{
            OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
        },
        txn_offset_commit_response::{TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic},
    },
    protocol::StrBytes,
};
use protocol::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, ProducerId, batch::TransactionOutcome};

use super::{
    committed_offsets::CommittedOffsets,
    config::GroupConfig,
    ids::{GroupId, MAX_STRING_BYTES, fits, wire},
    pending_offsets::PendingTransactionalOffsets,
    records::{GroupStateChange, OffsetKey, OffsetValue},
    request::{EventTime, GroupReply},
    topics::TopicsView,
};

/// How OffsetFetch treats a partition that has a pending transactional offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PendingTransactionalOffsetPolicy {
    /// Return UNSTABLE_OFFSET_COMMIT, so that the client retries. Resuming from the previous offset would reprocess the
    /// records that the transaction consumed (KIP-447).
    Reject,
    /// Return the last committed offset.
    ReturnCommitted,
}

/// A group's committed offsets and pending transactional offsets, by topic and partition.
#[derive(Clone, Debug, Default)]
pub(super) struct GroupOffsets {
    committed: CommittedOffsets,
    waiting: PendingTransactionalOffsets,
}

impl GroupOffsets {
    /// Whether there are neither committed nor pending offsets.
    pub(super) fn is_empty(&self) -> bool {
        self.committed.count() == 0 && self.waiting.is_empty()
    }

    pub(super) fn waiting(&self) -> &PendingTransactionalOffsets {
        &self.waiting
    }

    pub(super) fn committed(&self) -> &CommittedOffsets {
        &self.committed
    }

    /// Iterates over the committed offsets, ordered by topic and partition.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, PartitionIndex, OffsetValue)> {
        self.of_topics(|_| true)
    }

    /// Like [`Self::iter`], but visits only the topics that `which` selects.
    pub(super) fn of_topics(
        &self,
        which: impl Fn(&str) -> bool,
    ) -> impl Iterator<Item = (&Arc<str>, PartitionIndex, OffsetValue)> {
        let topics = self.committed.topics().filter(move |topic| which(topic.name()));
        topics.flat_map(|topic| {
            topic
                .values()
                .map(move |(partition, value)| (topic.name(), partition, value))
        })
    }

    pub(super) fn get(&self, topic: &str, partition: PartitionIndex) -> Option<OffsetValue> {
        self.committed.get(topic, partition)
    }

    /// Sets or deletes one offset. This is the only function that changes offsets outside transactions, both when
    /// handling requests and when replaying the log.
    pub(super) fn apply(&mut self, key: &OffsetKey, value: Option<OffsetValue>) {
        match value {
            Some(value) => {
                if !self.waiting.is_empty() {
                    self.waiting.outdate_all(key);
                }
                self.committed.set(&key.topic, key.partition, value);
            }
            None => {
                self.waiting.forget(key);
                self.committed.remove(&key.topic, key.partition);
            }
        }
    }

    /// Adds an offset that was committed in a still open transaction, and whose record is at offset `at` of
    /// `__consumer_offsets`. Returns whether it is the producer's first such offset for the partition.
    pub(super) fn wait(
        &mut self,
        key: &OffsetKey,
        producer: ProducerId,
        at: Offset,
        value: OffsetValue,
    ) -> bool {
        self.waiting.add(key, producer, at, value)
    }

    /// Commits or discards a producer's pending offset for a partition.
    pub(super) fn end(&mut self, key: &OffsetKey, producer: ProducerId, end: TransactionOutcome) {
        if let Some(value) = self.waiting.end(key, producer, end) {
            self.committed.set(&key.topic, key.partition, value);
        }
    }

    /// Returns tombstones for all committed and pending offsets of the topics that `which` selects.
    pub(super) fn deletion(&self, group: &GroupId, which: impl Fn(&str) -> bool) -> Vec<GroupStateChange> {
        let committed = self
            .of_topics(&which)
            .map(|(topic, partition, _)| (topic, partition));
        let waiting = self.waiting.partitions().filter(|(topic, _)| which(topic));
        committed
            .chain(waiting.filter(|&(topic, partition)| self.get(topic, partition).is_none()))
            .map(|(topic, partition)| tombstone(group, topic, partition))
            .collect()
    }

    /// Returns tombstones for the offsets that `has_expired` selects. Partitions with a pending offset are skipped
    /// until the transaction ends.
    pub(super) fn expiry(
        &self,
        group: &GroupId,
        mut has_expired: impl FnMut(&str, &OffsetValue) -> bool,
    ) -> Vec<GroupStateChange> {
        self.iter()
            .filter(|(topic, partition, value)| {
                has_expired(topic, value) && !self.waiting.has(topic, *partition)
            })
            .map(|(topic, partition, _)| tombstone(group, topic, partition))
            .collect()
    }

    /// Builds one group's OffsetFetch response. A partition without an offset gets offset −1 and no error.
    pub(super) fn fetch(
        &self,
        request: &OffsetFetchRequestGroup,
        pending_policy: PendingTransactionalOffsetPolicy,
    ) -> GroupReply {
        let fetched = |topic: &str, index: i32, value: Option<OffsetValue>| {
            if pending_policy == PendingTransactionalOffsetPolicy::Reject
                && self.waiting.has(topic, PartitionIndex(index))
            {
                fetched(index, None).with_error_code(ErrorCode::UnstableOffsetCommit.code())
            } else {
                fetched(index, value)
            }
        };
        let topics = match &request.topics {
            Some(topics) => topics
                .iter()
                .map(|topic| {
                    let partitions = topic.partition_indexes.iter().map(|&index| {
                        fetched(&topic.name, index, self.get(&topic.name, PartitionIndex(index)))
                    });
                    OffsetFetchResponseTopics::default()
                        .with_name(topic.name.clone())
                        .with_topic_id(topic.topic_id)
                        .with_partitions(partitions.collect())
                })
                .collect(),
            None => self
                .committed
                .topics()
                .map(|topic| {
                    let partitions = topic
                        .values()
                        .map(|(index, value)| fetched(topic.name(), index.0, Some(value)));
                    OffsetFetchResponseTopics::default()
                        .with_name(wire(topic.name()).into())
                        .with_partitions(partitions.collect())
                })
                .collect(),
        };
        GroupReply::FetchOffsets(
            OffsetFetchResponseGroup::default()
                .with_group_id(request.group_id.clone())
                .with_topics(topics),
        )
    }

    /// Handles a validated OffsetDelete request. Subscribed topics keep their offsets.
    pub(super) fn delete(
        &self,
        group: &GroupId,
        request: &OffsetDeleteRequest,
        is_subscribed: impl Fn(&str) -> bool,
    ) -> (Vec<GroupStateChange>, GroupReply) {
        let mut changes = Vec::new();
        let topics = request.topics.iter().map(|topic| {
            let error = if is_subscribed(&topic.name) {
                ErrorCode::GroupSubscribedToTopic
            } else {
                ErrorCode::None
            };
            let partitions = topic.partitions.iter().map(|partition| {
                let index = partition.partition_index;
                let partition = PartitionIndex(index);
                let there =
                    self.get(&topic.name, partition).is_some() || self.waiting.has(&topic.name, partition);
                if there && error == ErrorCode::None {
                    changes.push(tombstone(group, &Arc::from(topic.name.as_str()), partition));
                }
                OffsetDeleteResponsePartition::default()
                    .with_partition_index(index)
                    .with_error_code(error.code())
            });
            OffsetDeleteResponseTopic::default()
                .with_name(topic.name.clone())
                .with_partitions(partitions.collect())
        });
        let reply = OffsetDeleteResponse::default().with_topics(topics.collect());
        (changes, GroupReply::DeleteOffsets(reply))
    }
}

fn fetched(index: i32, value: Option<OffsetValue>) -> OffsetFetchResponsePartitions {
    let partition = OffsetFetchResponsePartitions::default().with_partition_index(index);
    match value {
        Some(value) => partition
            .with_committed_offset(value.offset.0)
            .with_committed_leader_epoch(LeaderEpoch::to_wire(value.leader_epoch))
            .with_metadata(Some(wire(&value.metadata))),
        None => partition
            .with_committed_offset(-1)
            .with_committed_leader_epoch(-1)
            .with_metadata(Some(StrBytes::new())),
    }
}

pub(super) fn tombstone(group: &GroupId, topic: &Arc<str>, partition: PartitionIndex) -> GroupStateChange {
    let key = OffsetKey {
        group: group.clone(),
        topic: topic.clone(),
        partition,
    };
    GroupStateChange::Offset(key, None)
}

/// One partition of an OffsetCommit or TxnOffsetCommit request.
struct PartitionOffsetCommit<'a> {
    partition: i32,
    offset: i64,
    leader_epoch: i32,
    metadata: Option<&'a str>,
}

/// Validates committed offsets and converts them to changes.
struct CommitValidator<'a> {
    group: &'a GroupId,
    config: &'a GroupConfig,
    view: &'a TopicsView,
    now: EventTime,
    /// The expiry time of the offsets, if the client set a retention time.
    expire_timestamp_ms: Option<i64>,
}

impl CommitValidator<'_> {
    fn validate(
        &self,
        topic: &Arc<str>,
        commit: &PartitionOffsetCommit<'_>,
    ) -> Result<GroupStateChange, ErrorCode> {
        if !fits(topic) {
            return Err(ErrorCode::InvalidTopicException);
        }
        let metadata = commit.metadata.unwrap_or_default();
        if metadata_too_large(self.config, metadata) {
            return Err(ErrorCode::OffsetMetadataTooLarge);
        }
        let key = OffsetKey {
            group: self.group.clone(),
            topic: topic.clone(),
            partition: PartitionIndex(commit.partition),
        };
        let value = OffsetValue {
            offset: Offset(commit.offset),
            // The record version with an expiry time has no leader epoch, so drop the epoch in memory too.
            leader_epoch: LeaderEpoch::from_wire(commit.leader_epoch)
                .filter(|_| self.expire_timestamp_ms.is_none()),
            metadata: metadata.into(),
            commit_timestamp_ms: self.now.wall_ms,
            expire_timestamp_ms: self.expire_timestamp_ms,
            topic_id: self
                .view
                .topic_by_name(topic)
                .filter(|_| self.expire_timestamp_ms.is_none())
                .map(|topic| topic.id),
            origin: None,
            loss: None,
            unsubscribed_ms: None,
        };
        Ok(GroupStateChange::Offset(key, Some(value)))
    }
}

/// Adds a valid change to `changes`, and returns the partition's error code.
fn code_of(kept: Result<GroupStateChange, ErrorCode>, changes: &mut Vec<GroupStateChange>) -> i16 {
    match kept {
        Ok(change) => {
            changes.push(change);
            ErrorCode::None.code()
        }
        Err(error) => error.code(),
    }
}

/// Handles an OffsetCommit request that the group has accepted. Each partition succeeds or fails independently.
pub(super) fn commit(
    group: &GroupId,
    config: &GroupConfig,
    view: &TopicsView,
    now: EventTime,
    request: &OffsetCommitRequest,
) -> (Vec<GroupStateChange>, GroupReply) {
    // −1 selects the default retention. Versions above 4 do not have this field.
    let expire_timestamp_ms =
        (request.retention_time_ms != -1).then(|| now.wall_ms.saturating_add(request.retention_time_ms));
    let validator = CommitValidator {
        group,
        config,
        view,
        now,
        expire_timestamp_ms,
    };
    let mut changes = Vec::new();
    let topics = request.topics.iter().map(|topic| {
        let name: Arc<str> = Arc::from(topic.name.as_str());
        let partitions = topic.partitions.iter().map(|partition| {
            let kept = validator.validate(
                &name,
                &PartitionOffsetCommit {
                    partition: partition.partition_index,
                    offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                    metadata: partition.committed_metadata.as_deref(),
                },
            );
            OffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(code_of(kept, &mut changes))
        });
        OffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_partitions(partitions.collect())
    });
    let reply = OffsetCommitResponse::default().with_topics(topics.collect());
    (changes, GroupReply::CommitOffsets(reply))
}

/// Handles a TxnOffsetCommit request that the group has accepted. The caller must write the changes in the producer's
/// transaction.
pub(super) fn commit_in_transaction(
    config: &GroupConfig,
    view: &TopicsView,
    now: EventTime,
    request: &TxnOffsetCommitRequest,
) -> (Vec<GroupStateChange>, GroupReply) {
    let validator = CommitValidator {
        group: &request.group_id.as_str().into(),
        config,
        view,
        now,
        expire_timestamp_ms: None,
    };
    let mut changes = Vec::new();
    let topics = request.topics.iter().map(|topic| {
        let name: Arc<str> = Arc::from(topic.name.as_str());
        let partitions = topic.partitions.iter().map(|partition| {
            let kept = validator.validate(
                &name,
                &PartitionOffsetCommit {
                    partition: partition.partition_index,
                    offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                    metadata: partition.committed_metadata.as_deref(),
                },
            );
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(code_of(kept, &mut changes))
        });
        TxnOffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    let reply = TxnOffsetCommitResponse::default().with_topics(topics.collect());
    (changes, GroupReply::CommitInTransaction(reply))
}

pub(super) fn metadata_too_large(config: &GroupConfig, metadata: &str) -> bool {
    // Count UTF-16 code units only if necessary: a string never has more of them than bytes.
    metadata.len() > MAX_STRING_BYTES
        || metadata.len() > config.offset_metadata_max_bytes
            && metadata.encode_utf16().count() > config.offset_metadata_max_bytes
}
