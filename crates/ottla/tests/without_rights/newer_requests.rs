//! The requests of share groups and streams groups, and the newest versions of other APIs.

use kafka_protocol::messages as codec;
use protocol::ApiKey;
use protocol::ErrorCode::{
    ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed,
    TransactionalIdAuthorizationFailed,
};
use protocol::messages as declared;

use crate::requests::Answered;
use harness::{frame, text};

/// Builds a declared request or one of its parts, with defaults for the other fields.
macro_rules! new {
    ($($path:ident)::+ { $($field:ident: $value:expr),* }) => {{
        #[allow(clippy::needless_update, reason = "some structs have no other fields")]
        let value = declared::$($path)::+ { $($field: $value,)* ..Default::default() };
        value
    }};
}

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
            let partition = new!(list_offsets_request::ListOffsetsPartition { timestamp: -1 });
            let topic = new!(list_offsets_request::ListOffsetsTopic {
                name: group.0,
                partitions: vec![partition]
            });
            framed!(new!(ListOffsetsRequest { topics: vec![topic] }))
        }
        (ApiKey::OffsetCommit, 10) => {
            let partition = new!(offset_commit_request::OffsetCommitRequestPartition {});
            let topic = new!(offset_commit_request::OffsetCommitRequestTopic {
                partitions: vec![partition]
            });
            framed!(new!(OffsetCommitRequest {
                group_id: name,
                topics: vec![topic]
            }))
        }
        (ApiKey::OffsetFetch, 10) => {
            let group = new!(offset_fetch_request::OffsetFetchRequestGroup {
                group_id: name,
                topics: None
            });
            framed!(new!(OffsetFetchRequest { groups: vec![group] }))
        }
        (ApiKey::TxnOffsetCommit, 6) => {
            let partition = new!(txn_offset_commit_request::TxnOffsetCommitRequestPartition {});
            let topic = new!(txn_offset_commit_request::TxnOffsetCommitRequestTopic {
                partitions: vec![partition]
            });
            framed!(new!(TxnOffsetCommitRequest {
                transactional_id: name.clone(),
                group_id: name,
                topics: vec![topic]
            }))
        }
        (ApiKey::AddPartitionsToTxn, 4..) => framed!(codec::AddPartitionsToTxnRequest::default()),
        (ApiKey::WriteTxnMarkers, 2) => {
            let topic = new!(write_txn_markers_request::WritableTxnMarkerTopic {
                name: group.0,
                partition_indexes: vec![0]
            });
            let marker = new!(write_txn_markers_request::WritableTxnMarker { topics: vec![topic] });
            framed!(new!(WriteTxnMarkersRequest {
                markers: vec![marker]
            }))
        }
        (ApiKey::DescribeLogDirs, 5) => framed!(new!(DescribeLogDirsRequest { topics: None })),
        (ApiKey::DeleteGroups, 3) => framed!(new!(DeleteGroupsRequest {
            groups_names: vec![name]
        })),
        (ApiKey::AddRaftVoter, 1) => {
            let listener = new!(add_raft_voter_request::Listener {});
            framed!(new!(AddRaftVoterRequest {
                listeners: vec![listener]
            }))
        }
        (ApiKey::UnregisterController, _) => framed!(new!(UnregisterControllerRequest { controller_id: 9 })),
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
        (ApiKey::ShareFetch, _) => framed!(new!(ShareFetchRequest {
            group_id: Some(name),
            member_id: Some(member)
        })),
        (ApiKey::ShareAcknowledge, _) => {
            framed!(new!(ShareAcknowledgeRequest {
                group_id: Some(name),
                member_id: Some(member),
                share_session_epoch: 1
            }))
        }
        (ApiKey::DescribeShareGroupOffsets, _) => {
            use declared::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as Group;
            let groups = vec![Group {
                group_id: name,
                topics: None,
            }];
            framed!(declared::DescribeShareGroupOffsetsRequest { groups })
        }
        (ApiKey::AlterShareGroupOffsets, _) => {
            framed!(codec::AlterShareGroupOffsetsRequest::default().with_group_id(group))
        }
        (ApiKey::DeleteShareGroupOffsets, _) => {
            framed!(codec::DeleteShareGroupOffsetsRequest::default().with_group_id(group))
        }
        (ApiKey::StreamsGroupHeartbeat, _) => framed!(new!(StreamsGroupHeartbeatRequest {
            group_id: name,
            member_id: member
        })),
        (ApiKey::StreamsGroupDescribe, _) => framed!(new!(StreamsGroupDescribeRequest {
            group_ids: vec![name]
        })),
        (ApiKey::StreamsGroupTopologyDescriptionUpdate, _) => {
            framed!(new!(StreamsGroupTopologyDescriptionUpdateRequest {
                group_id: name,
                member_id: member
            }))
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
