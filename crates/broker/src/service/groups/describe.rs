//! Describes a group of any type, with the end offsets of its partitions.

use std::collections::{BTreeMap, HashMap};

use crate::peers::admin::PeerAdminClient;
use futures::future::join_all;
use kafka_protocol::messages::GroupId as WireGroupId;
use kafka_protocol::messages::describe_groups_response::DescribedGroupMember;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::protocol::StrBytes;
use protocol::ErrorCode;
use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::{
    DescribeGroupRequest, DescribeGroupResponse, EarliestOffset, GroupMember, GroupOffset, LatestOffset,
    OffsetQuery,
};
use security::acl::Operation;
use tonic::{Response, Status};

use super::administration::{GroupAdminCall, GroupAdminCallIdempotency, GroupAdminResponse as _};
use super::{assignment, consumer, error_code, group_error, share_admin, task_assignment};
use crate::service::{CallerScopedBrokerService, ForwardingPolicy};
use coordinator::group::{GroupKind, GroupReply, GroupRequest};

/// The admin call that describes a group at its coordinator.
pub(super) struct DescribeGroupCall(pub(super) DescribeGroupRequest);

impl GroupAdminCall for DescribeGroupCall {
    type Response = DescribeGroupResponse;

    fn group(&self) -> &str {
        &self.0.group_id
    }

    fn required_permission(&self) -> Operation {
        Operation::Describe
    }

    fn effect(&self) -> GroupAdminCallIdempotency {
        GroupAdminCallIdempotency::None
    }

    async fn call_local(&self, service: &CallerScopedBrokerService) -> DescribeGroupResponse {
        let group = std::slice::from_ref(&self.0.group_id);
        service.describe_groups_here(group).await.remove(0)
    }

    async fn call_remote(&self, mut coordinator: PeerAdminClient) -> Result<DescribeGroupResponse, Status> {
        let reply = coordinator.describe_group(self.0.clone()).await;
        reply.map(Response::into_inner)
    }
}

/// The committed offset of one partition.
#[derive(Clone, Debug, Default)]
pub(super) struct CommittedPartitionOffset {
    pub(super) offset: i64,
    pub(super) metadata: String,
}

/// Committed offsets by topic and partition.
pub(super) type CommittedOffsets = BTreeMap<(String, i32), CommittedPartitionOffset>;

impl CallerScopedBrokerService {
    /// Describes groups that this broker coordinates, in order.
    pub(super) async fn describe_groups_here(&self, groups: &[String]) -> Vec<DescribeGroupResponse> {
        let each = groups.iter().map(async |group| {
            let described = self.describe_without_ends(group).await;
            described.unwrap_or_else(|code| DescribeGroupResponse::failed(group_error(code, group)))
        });
        let mut described = join_all(each).await;
        let consumer_groups = described
            .iter_mut()
            .filter(|group| group.group_type != GroupKind::Share.name());
        self.add_ends(consumer_groups.flat_map(|group| &mut group.offsets).collect())
            .await;
        described
    }

    /// Only a share group gets its end offsets here.
    async fn describe_without_ends(&self, group: &str) -> Result<DescribeGroupResponse, ErrorCode> {
        let mut described = self.describe_by_protocol(group).await?;
        described.offsets = if described.group_type == GroupKind::Share.name() {
            // The rarer futures are boxed, because those of thousands of groups are moved.
            Box::pin(self.share_progress(group)).await?
        } else {
            partitions_of(self.committed_offsets(group).await?, &described.members)
        };
        group.clone_into(&mut described.group_id);
        described.coordinator = self.broker_id().get();
        self.describe_pause(&mut described).await?;
        Ok(described)
    }

    /// Describes the group and its members, or returns a Kafka error code. Each describe API finds only groups of its
    /// own type, so each is tried.
    pub(super) async fn describe_by_protocol(&self, group: &str) -> Result<DescribeGroupResponse, ErrorCode> {
        let id = WireGroupId(StrBytes::from_string(group.to_owned()));
        match self
            .call_group_coordinator(1, GroupRequest::DescribeConsumer(id.clone()))
            .await
        {
            GroupReply::DescribeConsumer(described) if described.error_code == 0 => {
                return Ok(consumer::described(described));
            }
            GroupReply::DescribeConsumer(described)
                if described.error_code == ErrorCode::GroupIdNotFound.code() => {}
            GroupReply::DescribeConsumer(described) => return Err(error_code(described.error_code)),
            _ => return Err(ErrorCode::UnknownServerError),
        }
        let described = match self
            .call_group_coordinator(6, GroupRequest::Describe(id.clone()))
            .await
        {
            GroupReply::Describe(described) if described.error_code == 0 => described,
            GroupReply::Describe(described) if described.error_code == ErrorCode::GroupIdNotFound.code() => {
                return Box::pin(self.describe_share_or_streams(id)).await;
            }
            GroupReply::Describe(described) => return Err(error_code(described.error_code)),
            _ => return Err(ErrorCode::UnknownServerError),
        };
        let consumers = &*described.protocol_type == assignment::CONSUMER;
        let members = described.members.iter().map(|found| member(found, consumers));
        Ok(DescribeGroupResponse {
            state: described.group_state.to_string(),
            protocol_type: described.protocol_type.to_string(),
            protocol: described.protocol_data.to_string(),
            members: members.collect(),
            group_type: consumer::CLASSIC.to_owned(),
            ..DescribeGroupResponse::default()
        })
    }

    async fn describe_share_or_streams(&self, id: WireGroupId) -> Result<DescribeGroupResponse, ErrorCode> {
        let not_found = ErrorCode::GroupIdNotFound;
        // A group type whose feature is disabled has no groups.
        let is_absent = |code| code == not_found.code() || code == ErrorCode::UnsupportedVersion.code();
        match self
            .call_group_coordinator(1, GroupRequest::DescribeShare(id.clone()))
            .await
        {
            GroupReply::DescribeShare(group) if group.error_code == 0 => {
                return Ok(share_admin::described(group));
            }
            GroupReply::DescribeShare(group) if is_absent(group.error_code) => {}
            GroupReply::DescribeShare(group) => return Err(error_code(group.error_code)),
            _ => return Err(ErrorCode::UnknownServerError),
        }
        let image = self.image();
        let partition_count = |name: &str| image.topic(name).map_or(0, |topic| topic.partitions.len());
        match self
            .call_group_coordinator(1, GroupRequest::DescribeStreams(id.0))
            .await
        {
            GroupReply::DescribeStreams(group) if group.error_code == 0 => {
                Ok(task_assignment::described(group, partition_count))
            }
            GroupReply::DescribeStreams(group) if is_absent(group.error_code) => Err(not_found),
            GroupReply::DescribeStreams(group) => Err(error_code(group.error_code)),
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    /// All of the group's committed offsets, or a Kafka error code.
    pub(super) async fn committed_offsets(&self, group: &str) -> Result<CommittedOffsets, ErrorCode> {
        let fetch = OffsetFetchRequestGroup::default()
            .with_group_id(WireGroupId(StrBytes::from_string(group.to_owned())))
            .with_member_epoch(-1)
            .with_topics(None);
        let request = GroupRequest::FetchOffsets {
            group: fetch,
            require_stable: false,
        };
        let fetched = match self.call_group_coordinator(9, request).await {
            GroupReply::FetchOffsets(fetched) if fetched.error_code == 0 => fetched,
            GroupReply::FetchOffsets(fetched) => return Err(error_code(fetched.error_code)),
            _ => return Err(ErrorCode::UnknownServerError),
        };
        let mut committed = CommittedOffsets::new();
        for topic in fetched.topics {
            for partition in topic
                .partitions
                .into_iter()
                .filter(|partition| partition.committed_offset >= 0)
            {
                let metadata = partition.metadata.map(|text| text.to_string());
                committed.insert(
                    (topic.name.to_string(), partition.partition_index),
                    CommittedPartitionOffset {
                        offset: partition.committed_offset,
                        metadata: metadata.unwrap_or_default(),
                    },
                );
            }
        }
        Ok(committed)
    }

    /// Adds each partition's end offset and lag. A partition is looked up once, however many groups read it.
    async fn add_ends(&self, offsets: Vec<&mut GroupOffset>) {
        let (mut queries, mut indexes) = (Vec::new(), HashMap::new());
        let lookups: Vec<_> = offsets
            .iter()
            .map(|offset| {
                let mut index_of = |at| {
                    *indexes
                        .entry((offset.topic.as_str(), offset.partition, at))
                        .or_insert_with(|| {
                            queries.push(OffsetQuery {
                                topic: offset.topic.clone(),
                                partition: offset.partition,
                                at: Some(at),
                                ..OffsetQuery::default()
                            });
                            queries.len() - 1
                        })
                };
                // Without a commit, every retained record counts as unread.
                let start = offset
                    .committed_offset
                    .is_none()
                    .then(|| index_of(At::Earliest(EarliestOffset {})));
                (start, index_of(At::Latest(LatestOffset {})))
            })
            .collect();
        let found = self.find_offsets(queries, ForwardingPolicy::Cluster).await;
        for (offset, (start, end)) in offsets.into_iter().zip(lookups) {
            let position = offset.committed_offset.or_else(|| found[start?].offset);
            offset.end_offset = found[end].offset;
            offset.lag = offset
                .end_offset
                .zip(position)
                .map(|(end, position)| (end - position).max(0));
        }
    }
}

/// Lists the partitions that a group has committed offsets for or is assigned.
fn partitions_of(committed: CommittedOffsets, members: &[GroupMember]) -> Vec<GroupOffset> {
    let mut offsets: BTreeMap<(String, i32), GroupOffset> = committed
        .into_iter()
        .map(|((topic, partition), committed)| {
            let offset = GroupOffset {
                topic: topic.clone(),
                partition,
                committed_offset: Some(committed.offset),
                metadata: committed.metadata,
                ..GroupOffset::default()
            };
            ((topic, partition), offset)
        })
        .collect();
    for member in members {
        for topic in &member.assignment {
            for &partition in &topic.partitions {
                let offset = offsets
                    .entry((topic.topic.clone(), partition))
                    .or_insert_with(|| GroupOffset {
                        topic: topic.topic.clone(),
                        partition,
                        ..GroupOffset::default()
                    });
                offset.member_id.clone_from(&member.member_id);
            }
        }
    }
    offsets.into_values().collect()
}

fn member(found: &DescribedGroupMember, consumer: bool) -> GroupMember {
    let assignment = if consumer {
        assignment::read(&found.member_assignment).unwrap_or_default()
    } else {
        Vec::new()
    };
    GroupMember {
        member_id: found.member_id.to_string(),
        instance_id: found
            .group_instance_id
            .as_ref()
            .map_or_else(String::new, ToString::to_string),
        client_id: found.client_id.to_string(),
        client_host: found.client_host.to_string(),
        assignment,
        ..GroupMember::default()
    }
}
