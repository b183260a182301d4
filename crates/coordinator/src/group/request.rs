//! The requests and responses of a [`GroupShard`](super::GroupShard).

use std::{fmt, sync::Arc};

use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::share_group_describe_response::DescribedGroup as DescribedShareGroup;
use kafka_protocol::messages::streams_group_describe_response::DescribedGroup as DescribedStreamsGroup;
use kafka_protocol::messages::{
    self, AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    LeaveGroupResponse, ListGroupsRequest, OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest,
    OffsetDeleteResponse, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
    StreamsGroupHeartbeatRequest, SyncGroupRequest, SyncGroupResponse, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};
use kafka_protocol::protocol::StrBytes;
use protocol::{
    ErrorCode,
    grpc::v1::{
        GroupPositionReport, GroupPositionScan, ImportedGroup, ShareWindowOperation, ShareWindowResult,
    },
};
use uuid::Uuid;

use super::streams::{self, StreamsHeartbeatReply};
use super::{
    GroupKind,
    record_loss::LogStartOffsets,
    replies,
    share::{ShareOffset, refusals},
    steering::{MemberActivity, OffsetReset},
};
use crate::runtime::{self, TransactionalProducerContext};
pub use crate::runtime::{EventTime, RequestCorrelationToken, ResponseSendCondition};

/// The response to one group request.
pub type DeferredGroupResponse = runtime::DeferredResponse<GroupReply>;

/// The records and responses that one group coordinator event produced. If the event migrates a group between
/// protocols, the migration's records come first and fit in one batch. Larger events (a commit of very many offsets, a
/// group deletion, offset expiry) may span several batches.
pub type GroupCoordinatorResult = runtime::CoordinatorResult<GroupReply>;

/// The client that sent a request, and the request's API version.
#[derive(Clone, Debug)]
pub struct RequestingClientInfo {
    /// The client id from the request's header; a new member's id begins with it.
    pub client_id: StrBytes,
    /// The client's address, as `DescribeGroups` shows it.
    pub client_host: StrBytes,
    /// The API version of the request and its response.
    pub api_version: i16,
    /// The topics that the client's regular expression subscription may match.
    pub topics: AuthorizedTopicsFilter,
}

/// The topics that a client is authorized to see.
#[derive(Clone, Default)]
pub enum AuthorizedTopicsFilter {
    /// All topics.
    #[default]
    All,
    /// The topics whose names satisfy this predicate.
    Some(Arc<dyn Fn(&str) -> bool + Send + Sync>),
}

impl AuthorizedTopicsFilter {
    /// Whether the topic with this name is visible.
    pub fn contain(&self, name: &str) -> bool {
        match self {
            Self::All => true,
            Self::Some(visible) => visible(name),
        }
    }
}

impl fmt::Debug for AuthorizedTopicsFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::All => "All",
            Self::Some(_) => "Some",
        })
    }
}

/// A request about one group (or, for `List`, about all of them).
#[derive(Clone, Debug)]
pub enum GroupRequest {
    /// JoinGroup 0–9.
    Join {
        /// The request.
        body: JoinGroupRequest,
        /// The UUID for a new member id, if one is needed.
        fresh_member_id: Uuid,
    },
    /// SyncGroup 0–5.
    Sync(SyncGroupRequest),
    /// Heartbeat 0–4.
    Heartbeat(HeartbeatRequest),
    /// LeaveGroup 0–5.
    Leave(LeaveGroupRequest),
    /// ConsumerGroupHeartbeat 0–1.
    ConsumerHeartbeat {
        /// The request.
        body: ConsumerGroupHeartbeatRequest,
        /// The new member id, if one is needed.
        fresh_member_id: Uuid,
    },
    /// OffsetCommit 2–10, with topics by name. The caller has already filtered out unknown topics.
    CommitOffsets(OffsetCommitRequest),
    /// TxnOffsetCommit 0–6: an offset commit in a producer's transaction. The caller has already filtered out unknown
    /// topics.
    CommitInTransaction {
        /// The request.
        body: TxnOffsetCommitRequest,
        /// The transactional producer, with the result of verifying that this `__consumer_offsets` partition is part of
        /// its transaction.
        writer: TransactionalProducerContext,
    },
    /// One group of an OffsetFetch 1–10. Versions below 8 have only one group.
    FetchOffsets {
        /// The offsets to fetch. A null topic list selects all of the group's offsets.
        group: OffsetFetchRequestGroup,
        /// Whether a partition with a pending transactional offset returns an error instead of its last committed
        /// offset.
        require_stable: bool,
    },
    /// OffsetDelete 0.
    DeleteOffsets(OffsetDeleteRequest),
    /// One group of a DescribeGroups 0–6.
    Describe(messages::GroupId),
    /// One group of a ConsumerGroupDescribe 0–1.
    DescribeConsumer(messages::GroupId),
    /// ListGroups 0–5, for the groups stored in this `__consumer_offsets` partition.
    List(ListGroupsRequest),
    /// One group of a DeleteGroups 0–3.
    Delete(messages::GroupId),
    /// ShareGroupHeartbeat 1.
    ShareHeartbeat(ShareGroupHeartbeatRequest),
    /// One group of a ShareGroupDescribe 1.
    DescribeShare(messages::GroupId),
    /// All start offsets of a share group.
    DescribeShareOffsets(messages::GroupId),
    /// AlterShareGroupOffsets 0.
    AlterShareOffsets(AlterShareGroupOffsetsRequest),
    /// DeleteShareGroupOffsets 0.
    DeleteShareOffsets(DeleteShareGroupOffsetsRequest),
    /// A partition leader's loads and writes of a share group's windows.
    SyncShareWindows {
        /// The share group.
        group_id: StrBytes,
        /// The operations, which are performed in order and succeed or fail independently.
        operations: Vec<ShareWindowOperation>,
    },
    /// StreamsGroupHeartbeat 0–1.
    StreamsHeartbeat(Box<StreamsGroupHeartbeatRequest>),
    /// One group of a StreamsGroupDescribe 0–1.
    DescribeStreams(StrBytes),
    /// A group that a mirror link copies from its source, or that comes from a backup.
    Import(ImportedGroup),
    /// Lowers and lists all groups' positions in mirror topics. The response is [`GroupReply::Import`].
    ScanPositions(Arc<GroupPositionScan>),
    /// An operator's change of offsets, in a group that may have members. The response is [`GroupReply::CommitOffsets`].
    ResetOffsets(Box<OffsetReset>),
    /// Asks what the members read. A group that does not exist has none.
    InspectMembers {
        /// The group.
        group_id: String,
        /// The topics of an intended reset.
        topics: Vec<String>,
    },
    /// Tells the shard where the logs start, so that commits count the deleted records that they move past.
    NoteLogStarts(Arc<LogStartOffsets>),
    /// The same question about several groups of one shard, because reaching a shard costs far more than describing a group.
    /// It is routed by its first group.
    DescribeEach(GroupKind, Vec<messages::GroupId>),
}

/// The response to the [`GroupRequest`] variant of the same name.
#[derive(Clone, Debug, PartialEq)]
pub enum GroupReply {
    /// JoinGroup.
    Join(JoinGroupResponse),
    /// SyncGroup.
    Sync(SyncGroupResponse),
    /// Heartbeat.
    Heartbeat(HeartbeatResponse),
    /// LeaveGroup.
    Leave(LeaveGroupResponse),
    /// ConsumerGroupHeartbeat.
    ConsumerHeartbeat(ConsumerGroupHeartbeatResponse),
    /// OffsetCommit.
    CommitOffsets(OffsetCommitResponse),
    /// TxnOffsetCommit.
    CommitInTransaction(TxnOffsetCommitResponse),
    /// One group's part of OffsetFetch.
    FetchOffsets(OffsetFetchResponseGroup),
    /// OffsetDelete.
    DeleteOffsets(OffsetDeleteResponse),
    /// One group's part of DescribeGroups.
    Describe(DescribedGroup),
    /// One group's part of ConsumerGroupDescribe.
    DescribeConsumer(DescribedConsumerGroup),
    /// The ListGroups results from this `__consumer_offsets` partition, or its error.
    List(Result<Vec<ListedGroup>, ErrorCode>),
    /// One group's part of DeleteGroups.
    Delete(DeletableGroupResult),
    /// ShareGroupHeartbeat.
    ShareHeartbeat(ShareGroupHeartbeatResponse),
    /// One group's part of ShareGroupDescribe.
    DescribeShare(DescribedShareGroup),
    /// A share group's start offsets.
    DescribeShareOffsets(Result<Vec<ShareOffset>, ErrorCode>),
    /// AlterShareGroupOffsets.
    AlterShareOffsets(AlterShareGroupOffsetsResponse),
    /// DeleteShareGroupOffsets.
    DeleteShareOffsets(DeleteShareGroupOffsetsResponse),
    /// One result per operation, even if the whole request was rejected.
    SyncShareWindows(Vec<ShareWindowResult>),
    /// StreamsGroupHeartbeat.
    StreamsHeartbeat(Box<StreamsHeartbeatReply>),
    /// One group's part of StreamsGroupDescribe.
    DescribeStreams(DescribedStreamsGroup),
    /// The positions that an import has left unchanged, or that a scan has found.
    Import(Result<Vec<GroupPositionReport>, ErrorCode>),
    /// What the members read.
    InspectMembers(Result<MemberActivity, ErrorCode>),
    /// It has no error, because the next lag measurement repeats the request.
    NoteLogStarts,
    /// The response to [`GroupRequest::describe`] for each group, even if the whole request was rejected.
    DescribeEach(Vec<Self>),
}

impl GroupRequest {
    /// The request that describes a group, if it is of this kind.
    pub fn describe(kind: GroupKind, group: messages::GroupId) -> Self {
        match kind {
            GroupKind::Classic => Self::Describe(group),
            GroupKind::Consumer => Self::DescribeConsumer(group),
            GroupKind::Share => Self::DescribeShare(group),
            GroupKind::Streams => Self::DescribeStreams(group.0),
        }
    }

    /// Builds a response that rejects the whole request, in the format of `api_version` and with an error code that
    /// clients handle for this API.
    pub fn refused(&self, api_version: i16, error: ErrorCode) -> GroupReply {
        let error = self.client_error_code(error);
        match self {
            Self::Join { body, .. } => replies::join_error(api_version, body.member_id.clone(), error),
            Self::Sync(_) => replies::sync_error(error),
            Self::Heartbeat(_) => replies::heartbeat(error),
            Self::Leave(_) => replies::leave_error(error),
            Self::ConsumerHeartbeat { .. } => replies::consumer_heartbeat_error(error, None),
            Self::CommitOffsets(body) => replies::commit_error(body, error),
            Self::CommitInTransaction { body, .. } => replies::transactional_commit_error(body, error),
            Self::FetchOffsets { group, .. } => replies::fetch_error(group, error),
            Self::DeleteOffsets(_) => replies::delete_offsets_error(error),
            Self::Describe(group) => replies::describe_error(group, error),
            Self::DescribeConsumer(group) => replies::describe_consumer_error(group, error, None),
            Self::List(_) => GroupReply::List(Err(error)),
            Self::Delete(group) => replies::delete(group, error),
            Self::ShareHeartbeat(_) => refusals::heartbeat(error.into()),
            Self::DescribeShare(group) => refusals::describe(group, error.into()),
            Self::DescribeShareOffsets(_) => GroupReply::DescribeShareOffsets(Err(error)),
            Self::AlterShareOffsets(_) => refusals::alter_offsets(error.into()),
            Self::DeleteShareOffsets(_) => refusals::delete_offsets(error.into()),
            Self::SyncShareWindows { operations, .. } => refusals::windows(operations.len(), error),
            Self::StreamsHeartbeat(_) => streams::heartbeat_error(error, None),
            Self::DescribeStreams(group) => streams::describe_error(group, error, None),
            Self::Import(_) | Self::ScanPositions(_) => GroupReply::Import(Err(error)),
            Self::ResetOffsets(reset) => replies::commit_error(&reset.commit, error),
            Self::InspectMembers { .. } => GroupReply::InspectMembers(Err(error)),
            Self::NoteLogStarts(_) => GroupReply::NoteLogStarts,
            Self::DescribeEach(kind, groups) => {
                let each = groups.iter().map(|group| Self::describe(*kind, group.clone()));
                GroupReply::DescribeEach(each.map(|one| one.refused(api_version, error)).collect())
            }
        }
    }

    /// Copies as much of the request as [`refused`](Self::refused) needs. Windows can be large, and are left out.
    #[must_use]
    pub fn copy_for_refusal(&self) -> Self {
        match self {
            Self::SyncShareWindows { group_id, operations } => Self::SyncShareWindows {
                group_id: group_id.clone(),
                operations: vec![ShareWindowOperation::default(); operations.len()],
            },
            other => other.clone(),
        }
    }

    /// Maps `error` to a code that clients handle for this API.
    fn client_error_code(&self, error: ErrorCode) -> ErrorCode {
        match (self, error) {
            // As in Kafka, members keep their assignments while the coordinator loads.
            (Self::Heartbeat(_), ErrorCode::CoordinatorLoadInProgress) => ErrorCode::None,
            // Clients treat COORDINATOR_LOAD_IN_PROGRESS as fatal here, and rejoining is harmless.
            (Self::Sync(_), ErrorCode::CoordinatorLoadInProgress) => ErrorCode::RebalanceInProgress,
            // Java consumers before 3.9 do not handle COORDINATOR_NOT_AVAILABLE here.
            (Self::FetchOffsets { .. }, ErrorCode::CoordinatorNotAvailable) => ErrorCode::NotCoordinator,
            _ => error,
        }
    }

    /// Returns the request's group id, or `None` if it concerns all groups.
    pub fn group_id(&self) -> Option<&str> {
        match self {
            Self::Join { body, .. } => Some(&body.group_id),
            Self::Sync(body) => Some(&body.group_id),
            Self::Heartbeat(body) => Some(&body.group_id),
            Self::Leave(body) => Some(&body.group_id),
            Self::ConsumerHeartbeat { body, .. } => Some(&body.group_id),
            Self::CommitOffsets(body) => Some(&body.group_id),
            Self::CommitInTransaction { body, .. } => Some(&body.group_id),
            Self::FetchOffsets { group, .. } => Some(&group.group_id),
            Self::DeleteOffsets(body) => Some(&body.group_id),
            Self::Describe(group) | Self::DescribeConsumer(group) | Self::Delete(group) => Some(group),
            Self::ShareHeartbeat(body) => Some(&body.group_id),
            Self::DescribeShare(group) | Self::DescribeShareOffsets(group) => Some(group),
            Self::AlterShareOffsets(body) => Some(&body.group_id),
            Self::DeleteShareOffsets(body) => Some(&body.group_id),
            Self::SyncShareWindows { group_id, .. } => Some(group_id),
            Self::StreamsHeartbeat(body) => Some(&body.group_id),
            Self::DescribeStreams(group) => Some(group),
            Self::ResetOffsets(reset) => Some(&reset.commit.group_id),
            Self::InspectMembers { group_id, .. } => Some(group_id),
            Self::Import(import) => Some(&import.group_id),
            Self::DescribeEach(_, groups) => groups.first().map(|group| group.as_str()),
            Self::List(_) | Self::ScanPositions(_) | Self::NoteLogStarts(_) => None,
        }
    }

    /// Whether handling the request may append records.
    pub fn may_write(&self) -> bool {
        match self {
            Self::Join { .. }
            | Self::ConsumerHeartbeat { .. }
            | Self::Sync(_)
            | Self::Leave(_)
            | Self::CommitOffsets(_)
            | Self::CommitInTransaction { .. }
            | Self::DeleteOffsets(_)
            | Self::ShareHeartbeat(_)
            | Self::StreamsHeartbeat(_)
            | Self::AlterShareOffsets(_)
            | Self::DeleteShareOffsets(_)
            | Self::SyncShareWindows { .. }
            | Self::Import(_)
            | Self::ScanPositions(_)
            | Self::ResetOffsets(_)
            | Self::Delete(_) => true,
            Self::Heartbeat(_)
            | Self::FetchOffsets { .. }
            | Self::Describe(_)
            | Self::DescribeConsumer(_)
            | Self::DescribeShare(_)
            | Self::DescribeStreams(_)
            | Self::DescribeShareOffsets(_)
            | Self::DescribeEach(..)
            | Self::NoteLogStarts(_)
            | Self::InspectMembers { .. }
            | Self::List(_) => false,
        }
    }

    /// Returns the transactional producer, if the request writes in a transaction.
    pub fn writer(&self) -> Option<TransactionalProducerContext> {
        match self {
            Self::CommitInTransaction { writer, .. } => Some(*writer),
            _ => None,
        }
    }
}
