//! Stores the offsets of a reset or a skip, and explains why the coordinator has refused them.

use std::collections::BTreeMap;

use coordinator::group::{GroupReply, GroupRequest, OffsetReset};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{GroupId as WireGroupId, OffsetCommitRequest, TopicName as WireTopicName};
use kafka_protocol::protocol::StrBytes;
use protocol::ErrorCode;
use protocol::grpc::v1::{KafkaError, ResetOffset};

use super::administration::{unknown_outcome, unknown_outcome_reason};
use super::{error_code, group_error, mismatch};
use crate::relay::kafka_error;
use crate::service::CallerScopedBrokerService;

/// A commit's error codes, by topic and partition.
pub(super) type CommitErrorCodes = BTreeMap<(String, i32), ErrorCode>;

#[derive(Clone, Copy, Debug)]
pub(super) struct ResetOptions {
    /// Whether each offset's `before` must still hold.
    pub(super) is_planned: bool,
    pub(super) remove_members: bool,
    /// See [`OffsetReset::moves_nobody`].
    pub(super) moves_nobody: bool,
}

fn has_members(group: &str) -> KafkaError {
    let why = format!(
        "group {group} has members, which would keep their positions. Stop them, pause the group, or have them removed \
         (--remove-members), so that they join again at the new offsets"
    );
    kafka_error(ErrorCode::NonEmptyGroup, why)
}

/// The error for a confirmed change that no longer does what was confirmed.
pub(super) fn plan_is_outdated(what: &str) -> KafkaError {
    kafka_error(
        ErrorCode::InvalidRequest,
        format!("{what} since the preview, so nothing was changed; preview it again"),
    )
}

impl CallerScopedBrokerService {
    /// Commits the new offsets at the local coordinator. An error applies to all of them.
    pub(super) async fn commit_reset(
        &self,
        group: &str,
        offsets: &mut [ResetOffset],
        options: ResetOptions,
    ) -> Result<(), KafkaError> {
        let mut topics: BTreeMap<String, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
        for offset in offsets.iter() {
            if let Some(after) = offset.after {
                let partition = OffsetCommitRequestPartition::default()
                    .with_partition_index(offset.partition)
                    .with_committed_offset(after)
                    .with_committed_leader_epoch(-1)
                    .with_committed_metadata(Some(StrBytes::new()));
                topics.entry(offset.topic.clone()).or_default().push(partition);
            }
        }
        if topics.is_empty() {
            return Ok(());
        }
        let topics = topics.into_iter().map(|(topic, partitions)| {
            OffsetCommitRequestTopic::default()
                .with_name(WireTopicName(StrBytes::from_string(topic)))
                .with_partitions(partitions)
        });
        let commit = OffsetCommitRequest::default()
            .with_group_id(WireGroupId(StrBytes::from_string(group.to_owned())))
            .with_generation_id_or_member_epoch(-1)
            .with_topics(topics.collect());
        let planned = offsets.iter().filter(|_| options.is_planned);
        let reset = OffsetReset {
            commit,
            planned_on: planned
                .map(|offset| ((offset.topic.clone(), offset.partition), offset.before))
                .collect(),
            remove_members: options.remove_members,
            moves_nobody: options.moves_nobody,
        };
        let response = match self
            .call_group_coordinator(9, GroupRequest::ResetOffsets(Box::new(reset)))
            .await
        {
            GroupReply::CommitOffsets(response) => response,
            other => return Err(group_error(mismatch(&other), group)),
        };
        let mut codes = CommitErrorCodes::new();
        for topic in response.topics {
            for partition in topic.partitions {
                let place = (topic.name.to_string(), partition.partition_index);
                codes.insert(place, error_code(partition.error_code));
            }
        }
        committed_as(group, offsets, &codes)
    }
}

/// Records the commit result of each offset. A returned error applies to all of them.
pub(super) fn committed_as(
    group: &str,
    offsets: &mut [ResetOffset],
    codes: &CommitErrorCodes,
) -> Result<(), KafkaError> {
    if let Some(why) = codes.values().copied().find_map(unknown_outcome_reason) {
        return Err(unknown_outcome(group, why));
    }
    for &code in codes.values() {
        match code {
            ErrorCode::NonEmptyGroup => return Err(has_members(group)),
            OffsetReset::CHANGED => {
                return Err(plan_is_outdated(&format!(
                    "the offsets of group {group} have changed"
                )));
            }
            ErrorCode::UnstableOffsetCommit => {
                let why = format!(
                    "an open transaction holds offsets of group {group}, so nothing was changed; retry once it has ended"
                );
                return Err(kafka_error(code, why));
            }
            _ => {}
        }
    }
    for offset in offsets.iter_mut().filter(|offset| offset.after.is_some()) {
        let code = codes
            .get(&(offset.topic.clone(), offset.partition))
            .copied()
            .unwrap_or(ErrorCode::UnknownServerError);
        if code != ErrorCode::None {
            offset.after = None;
            offset.error = Some(group_error(code, group));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(partition: i32, after: Option<i64>) -> ResetOffset {
        ResetOffset {
            topic: "t".to_owned(),
            partition,
            after,
            ..ResetOffset::default()
        }
    }

    fn codes(codes: &[(i32, ErrorCode)]) -> CommitErrorCodes {
        let codes = codes.iter();
        codes
            .map(|&(partition, code)| (("t".to_owned(), partition), code))
            .collect()
    }

    #[test]
    fn each_partition_reports_its_commit_result() {
        let mut offsets = [
            found(0, Some(5)),
            found(1, Some(6)),
            found(2, None),
            found(3, Some(7)),
        ];
        let codes = codes(&[(0, ErrorCode::None), (1, ErrorCode::UnknownTopicOrPartition)]);
        assert_eq!(committed_as("g", &mut offsets, &codes), Ok(()));
        let told = offsets.map(|offset| (offset.after, offset.error.map_or(0, |error| error.code)));
        let unknown = ErrorCode::UnknownServerError.code().into();
        assert_eq!(told, [(Some(5), 0), (None, 3), (None, 0), (None, unknown)]);
    }

    #[test]
    fn an_unconfirmed_commit_has_an_unknown_outcome() {
        for (code, told) in [
            (ErrorCode::NotCoordinator, ErrorCode::RequestTimedOut),
            (ErrorCode::CoordinatorNotAvailable, ErrorCode::RequestTimedOut),
            (ErrorCode::NonEmptyGroup, ErrorCode::NonEmptyGroup),
            (OffsetReset::CHANGED, ErrorCode::InvalidRequest),
        ] {
            let mut offsets = [found(0, Some(5)), found(1, Some(6))];
            let codes = codes(&[(0, ErrorCode::UnknownTopicOrPartition), (1, code)]);
            let error = committed_as("g", &mut offsets, &codes).expect_err("all of it");
            assert_eq!(error.code, i32::from(told.code()), "{code:?}");
            assert!(!error.message.is_empty());
        }
    }
}
