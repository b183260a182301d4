//! Transactional offset commits: TxnOffsetCommit and the end of its transaction.
//!
//! A consume-transform-produce application commits its input offsets together with its output. The offset records are
//! stored like any others, but as part of the producer's transaction. They take effect with the commit marker, and
//! never if the transaction aborts.

use kafka_protocol::messages::TxnOffsetCommitRequest;
use protocol::{ErrorCode, Offset, ProducerId, batch::TransactionOutcome};

use super::{
    handling::GroupRequestHandler,
    offsets, record_loss,
    records::{GroupStateChange, RecordError},
    replies,
    shard::{Group, GroupShard},
};
use crate::runtime::CoordinatorRecord;

/// The first TxnOffsetCommit version that can return GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH (KIP-1319).
const NEWER_ERRORS_VERSION: i16 = 6;

impl GroupShard {
    /// Applies one record from the log that is part of a producer's transaction.
    ///
    /// # Errors
    /// See [`replay`](Self::replay).
    pub fn replay_in_transaction(
        &mut self,
        producer: ProducerId,
        offset: Offset,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), RecordError> {
        match GroupStateChange::decode(key, value)? {
            GroupStateChange::Offset(key, Some(value)) => {
                self.deleted.note_offset_in(&key.topic);
                let entry = self.entry(&key.group);
                if entry.offsets.wait(&key, producer, offset, value) {
                    self.pending_offset_keys.entry(producer).or_default().push(key);
                }
            }
            // Only offsets are ever written in a transaction. Like Kafka, apply anything else as a normal record.
            change => self.apply_change(change),
        }
        Ok(())
    }

    /// Applies a transaction marker. The producer's pending offsets are committed or discarded, regardless of how their
    /// groups have changed since.
    pub fn transaction_ended(&mut self, producer: ProducerId, end: TransactionOutcome) {
        self.deleted.transaction_ended(producer, end);
        for key in self.pending_offset_keys.remove(&producer).unwrap_or_default() {
            if let Some(entry) = self.groups.get_mut(&key.group) {
                entry.offsets.end(&key, producer, end);
                self.remove_if_vacant(&key.group);
            }
        }
    }
}

impl GroupRequestHandler<'_> {
    /// Validates a transactional commit and queues its records. The state changes only once the log has accepted them.
    pub(super) fn commit_in_transaction(&mut self, body: &TxnOffsetCommitRequest) {
        let (token, now) = (self.token, self.now);
        let group = self
            .shard
            .groups
            .get(body.group_id.as_str())
            .map(|entry| &entry.group);
        let knows_newer_errors = self.caller.api_version >= NEWER_ERRORS_VERSION;
        let allowed = match group {
            _ if self.is_fenced(&body.group_id, body.generation_id_or_member_epoch) => {
                Err(ErrorCode::UnknownMemberId)
            }
            Some(Group::Classic(group)) => group.check_transactional_commit(body),
            Some(Group::Consumer(group)) => group.check_transactional_commit(body, &self.shard.topics.view),
            Some(Group::Streams(group)) => group.check_transactional_commit(body),
            Some(Group::Share(_)) => Err(ErrorCode::GroupIdNotFound),
            None if body.generation_id_or_member_epoch >= 0 && knows_newer_errors => {
                Err(ErrorCode::GroupIdNotFound)
            }
            None if body.generation_id_or_member_epoch >= 0 => Err(ErrorCode::IllegalGeneration),
            None => Ok(()),
        };
        let allowed = match allowed {
            Err(ErrorCode::StaleMemberEpoch) if !knows_newer_errors => Err(ErrorCode::IllegalGeneration),
            allowed => allowed,
        };
        let allowed = allowed.and_then(|()| match self.shard.groups.get_mut(body.group_id.as_str()) {
            Some(entry) if body.generation_id_or_member_epoch >= 0 => entry
                .unread_resets
                .admit_transactional_commit(body, &self.shard.config, now.instant_ms),
            _ => Ok(()),
        });
        if let Err(error) = allowed {
            return self
                .fx()
                .respond_now(token, replies::transactional_commit_error(body, error));
        }
        let partitions = body.topics.iter().flat_map(|topic| &topic.partitions);
        self.report_long_metadata(
            &body.group_id,
            partitions.filter_map(|it| it.committed_metadata.as_deref()),
        );
        let shard = &*self.shard;
        let (mut changes, reply) =
            offsets::commit_in_transaction(&shard.config, &shard.topics.view, now, body);
        if let Some(entry) = shard.groups.get(body.group_id.as_str()) {
            record_loss::count_in_commits(&mut changes, &entry.offsets, &shard.log_starts);
        }
        let mut fx = self.fx();
        let records: Vec<_> = changes.iter().map(GroupStateChange::encode).collect();
        let size: usize = records.iter().map(CoordinatorRecord::framed_size).sum();
        if let Err(why) = fx.config.check_size("The offsets of one commit", size) {
            let error = ErrorCode::InvalidCommitOffsetSize;
            fx.report_rejection(&body.group_id, error, why);
            return fx.respond_now(token, replies::transactional_commit_error(body, error));
        }
        fx.records(records);
        fx.respond_after_commit(token, reply);
    }
}

/// Whether a request has no member id, instance id or generation. Producers before KIP-447 send only the group id.
pub(super) fn has_no_member_info(body: &TxnOffsetCommitRequest) -> bool {
    body.generation_id_or_member_epoch < 0 && body.member_id.is_empty() && body.group_instance_id.is_none()
}
