//! The requests of share groups and streams groups, and the newest versions of other APIs.

use kafka_protocol::messages as codec;
use protocol::ApiKey;
use protocol::ErrorCode::{
    ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed,
    TransactionalIdAuthorizationFailed,
};

use super::requests::Answered;
use harness::{frame, text};

/// The request and its expected response, if this file has them.
pub(crate) fn about(key: ApiKey, version: i16, name: &str) -> Option<(bytes::Bytes, Answered)> {
    macro_rules! framed {
        ($request:expr) => {
            frame(version, 1, &$request)
        };
    }
    let (name, member) = (text(name), text("m"));
    let group = codec::GroupId(name.clone());
    let request = match (key, version) {
        (ApiKey::ListOffsets, 11) => {
            let partition = codec::list_offsets_request::ListOffsetsPartition::default().with_timestamp(-1);
            let topic = codec::list_offsets_request::ListOffsetsTopic::default()
                .with_name(name.into())
                .with_partitions(vec![partition]);
            framed!(codec::ListOffsetsRequest::default().with_topics(vec![topic]))
        }
        (ApiKey::OffsetCommit, 10) => {
            let partition = codec::offset_commit_request::OffsetCommitRequestPartition::default();
            let topic = codec::offset_commit_request::OffsetCommitRequestTopic::default()
                .with_partitions(vec![partition]);
            framed!(
                codec::OffsetCommitRequest::default()
                    .with_group_id(group)
                    .with_topics(vec![topic])
            )
        }
        (ApiKey::OffsetFetch, 10) => {
            let group = codec::offset_fetch_request::OffsetFetchRequestGroup::default()
                .with_group_id(group)
                .with_topics(None);
            framed!(codec::OffsetFetchRequest::default().with_groups(vec![group]))
        }
        (ApiKey::TxnOffsetCommit, 6) => {
            let partition = codec::txn_offset_commit_request::TxnOffsetCommitRequestPartition::default();
            let topic = codec::txn_offset_commit_request::TxnOffsetCommitRequestTopic::default()
                .with_partitions(vec![partition]);
            framed!(
                codec::TxnOffsetCommitRequest::default()
                    .with_transactional_id(name.into())
                    .with_group_id(group)
                    .with_topics(vec![topic])
            )
        }
        (ApiKey::AddPartitionsToTxn, 4..) => framed!(codec::AddPartitionsToTxnRequest::default()),
        (ApiKey::WriteTxnMarkers, 2) => {
            let topic = codec::write_txn_markers_request::WritableTxnMarkerTopic::default()
                .with_name(name.into())
                .with_partition_indexes(vec![0]);
            let marker =
                codec::write_txn_markers_request::WritableTxnMarker::default().with_topics(vec![topic]);
            framed!(codec::WriteTxnMarkersRequest::default().with_markers(vec![marker]))
        }
        (ApiKey::DescribeLogDirs, 5) => framed!(codec::DescribeLogDirsRequest::default().with_topics(None)),
        (ApiKey::DeleteGroups, 3) => {
            framed!(codec::DeleteGroupsRequest::default().with_groups_names(vec![group]))
        }
        (ApiKey::AddRaftVoter, 1) => {
            let listener = codec::add_raft_voter_request::Listener::default();
            framed!(codec::AddRaftVoterRequest::default().with_listeners(vec![listener]))
        }
        (ApiKey::UnregisterController, _) => {
            framed!(codec::UnregisterControllerRequest::default().with_controller_id(9))
        }
        (ApiKey::ShareGroupHeartbeat, _) => {
            framed!(
                codec::ShareGroupHeartbeatRequest::default()
                    .with_group_id(group)
                    .with_member_id(member)
            )
        }
        (ApiKey::ShareGroupDescribe, _) => {
            framed!(codec::ShareGroupDescribeRequest::default().with_group_ids(vec![group]))
        }
        (ApiKey::ShareFetch, _) => framed!(
            codec::ShareFetchRequest::default()
                .with_group_id(Some(group))
                .with_member_id(Some(member))
        ),
        (ApiKey::ShareAcknowledge, _) => {
            framed!(
                codec::ShareAcknowledgeRequest::default()
                    .with_group_id(Some(group))
                    .with_member_id(Some(member))
                    .with_share_session_epoch(1)
            )
        }
        (ApiKey::DescribeShareGroupOffsets, _) => {
            use codec::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as Group;
            let groups = vec![Group::default().with_group_id(group).with_topics(None)];
            framed!(codec::DescribeShareGroupOffsetsRequest::default().with_groups(groups))
        }
        (ApiKey::AlterShareGroupOffsets, _) => {
            framed!(codec::AlterShareGroupOffsetsRequest::default().with_group_id(group))
        }
        (ApiKey::DeleteShareGroupOffsets, _) => {
            framed!(codec::DeleteShareGroupOffsetsRequest::default().with_group_id(group))
        }
        (ApiKey::StreamsGroupHeartbeat, _) => framed!(
            codec::StreamsGroupHeartbeatRequest::default()
                .with_group_id(group)
                .with_member_id(member)
        ),
        (ApiKey::StreamsGroupDescribe, _) => {
            framed!(codec::StreamsGroupDescribeRequest::default().with_group_ids(vec![group]))
        }
        (ApiKey::StreamsGroupTopologyDescriptionUpdate, _) => {
            framed!(
                codec::StreamsGroupTopologyDescriptionUpdateRequest::default()
                    .with_group_id(group)
                    .with_member_id(member)
            )
        }
        _ => return None,
    };
    let error = match key {
        ApiKey::ListOffsets => TopicAuthorizationFailed,
        ApiKey::TxnOffsetCommit => TransactionalIdAuthorizationFailed,
        ApiKey::AddPartitionsToTxn
        | ApiKey::WriteTxnMarkers
        | ApiKey::DescribeLogDirs
        | ApiKey::AddRaftVoter
        | ApiKey::UnregisterController => ClusterAuthorizationFailed,
        _ => GroupAuthorizationFailed,
    };
    Some((request, Answered::With(error)))
}
