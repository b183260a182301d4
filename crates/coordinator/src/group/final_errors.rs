//! Which responses make a client give up or leave its group. Only a coordinator that is known to be current may send one.

use protocol::ErrorCode;

use super::{GroupReply, replies};

impl GroupReply {
    /// Whether the response, or any part of it, has a non-retriable error or reports that the group does not exist.
    pub fn has_final_error(&self) -> bool {
        match self {
            Self::Join(reply) => is_final(reply.error_code),
            Self::Sync(reply) => is_final(reply.error_code),
            Self::Heartbeat(reply) => is_final(reply.error_code),
            Self::ConsumerHeartbeat(reply) => is_final(reply.error_code),
            // Every classic group gets this error. Clients go on with DescribeGroups, whose response is the final one.
            Self::DescribeConsumer(reply) if reply.error_code == ErrorCode::GroupIdNotFound.code() => false,
            Self::DescribeConsumer(reply) => is_final(reply.error_code),
            Self::Delete(reply) => is_final(reply.error_code),
            Self::ShareHeartbeat(reply) => is_final(reply.error_code),
            Self::StreamsHeartbeat(reply) => is_final(reply.response.error_code),
            Self::DescribeStreams(reply) => is_final(reply.error_code),
            Self::DescribeShare(reply) => is_final(reply.error_code),
            Self::DescribeShareOffsets(reply) => reply.as_ref().is_err_and(|error| is_final(error.code())),
            Self::AlterShareOffsets(reply) => is_final(reply.error_code),
            Self::DeleteShareOffsets(reply) => is_final(reply.error_code),
            // A fenced leader only loads its window again.
            Self::SyncShareWindows(results) => {
                let not_found = i32::from(ErrorCode::GroupIdNotFound.code());
                results.iter().any(|result| result.error_code == not_found)
            }
            // No client receives it.
            Self::Import(_) | Self::InspectMembers(_) | Self::NoteLogStarts => false,
            // Its caller checks each part, so that one missing group cannot fail the others.
            Self::DescribeEach(_) => false,
            Self::FetchOffsets(reply) => is_final(reply.error_code),
            Self::Describe(reply) => {
                is_final(reply.error_code) || reply.group_state.as_str() == replies::DEAD
            }
            Self::Leave(reply) => {
                is_final(reply.error_code) || reply.members.iter().any(|member| is_final(member.error_code))
            }
            Self::CommitOffsets(reply) => {
                let mut partitions = reply.topics.iter().flat_map(|topic| &topic.partitions);
                partitions.any(|partition| is_final(partition.error_code))
            }
            Self::CommitInTransaction(reply) => {
                let mut partitions = reply.topics.iter().flat_map(|topic| &topic.partitions);
                partitions.any(|partition| is_final(partition.error_code))
            }
            Self::DeleteOffsets(reply) => {
                let mut partitions = reply.topics.iter().flat_map(|topic| &topic.partitions);
                is_final(reply.error_code) || partitions.any(|partition| is_final(partition.error_code))
            }
            Self::List(reply) => reply.as_ref().is_err_and(|error| is_final(error.code())),
        }
    }
}

fn is_final(code: i16) -> bool {
    match ErrorCode::from_code(code) {
        // The last two are steps of every rebalance.
        Some(ErrorCode::None | ErrorCode::RebalanceInProgress | ErrorCode::MemberIdRequired) => false,
        Some(error) => !error.is_retriable(),
        None => true,
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::OffsetCommitRequest;
    use kafka_protocol::messages::offset_commit_request::{
        OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    };
    use kafka_protocol::protocol::StrBytes;

    use super::*;
    use crate::group::GroupRequest;

    #[test]
    fn only_the_last_step_of_describing_an_unknown_group_is_final() {
        let group = || StrBytes::from_static_str("g").into();
        let is_final =
            |request: GroupRequest| request.refused(6, ErrorCode::GroupIdNotFound).has_final_error();
        assert!(!is_final(GroupRequest::DescribeConsumer(group())));
        assert!(is_final(GroupRequest::Describe(group())));
    }

    #[test]
    fn fencing_errors_are_final_at_any_level_of_a_response() {
        let topic = OffsetCommitRequestTopic::default()
            .with_partitions(vec![OffsetCommitRequestPartition::default()]);
        let commit = OffsetCommitRequest::default().with_topics(vec![topic]);
        for (error, is_final) in [
            (ErrorCode::None, false),
            (ErrorCode::RebalanceInProgress, false),
            (ErrorCode::NotCoordinator, false),
            (ErrorCode::UnknownMemberId, true),
            (ErrorCode::IllegalGeneration, true),
            (ErrorCode::FencedInstanceId, true),
        ] {
            assert_eq!(replies::heartbeat(error).has_final_error(), is_final, "{error}");
            let refused = replies::commit_error(&commit, error);
            assert_eq!(refused.has_final_error(), is_final, "{error}");
        }
    }
}
