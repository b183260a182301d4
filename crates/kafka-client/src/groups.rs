//! Reads groups, their members and their committed offsets.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{
    ApiKey, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribeGroupsRequest,
    DescribeGroupsResponse, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, GroupId,
    ListGroupsRequest, OffsetFetchRequest, OffsetFetchResponse,
};
use protocol::{ErrorCode, LeaderEpoch, Offset, TopicName};

use super::routing::CoordinatorType;
use super::{BrokerError, ClientError, KafkaClient, NamedPartition, OffsetSpec, ResultsByKey, wire};

/// The most groups in one request. It is small because one group can have thousands of members and offsets.
const GROUPS_PER_REQUEST: usize = 20;

/// A group in a cluster's list of groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupListing {
    /// The group id.
    pub group_id: String,
    /// The group's rebalance protocol.
    pub group_type: GroupType,
    /// The kind of members, such as `consumer` or `connect`. It is empty for a group that only stores offsets.
    pub protocol_type: String,
    /// Kafka's name of the state, such as `Stable` or `Empty`.
    pub state: String,
}

/// The rebalance protocol of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupType {
    /// The JoinGroup and SyncGroup protocol.
    Classic,
    /// A KIP-848 consumer group.
    Consumer,
    /// A share group (KIP-932).
    Share,
    /// A streams group (KIP-1071).
    Streams,
    /// A type that this client does not know.
    Other(String),
}

impl GroupType {
    fn from_name(name: &str) -> Self {
        match name.to_ascii_lowercase().as_str() {
            // Brokers that report no type have only classic groups.
            "" | "classic" => Self::Classic,
            "consumer" => Self::Consumer,
            "share" => Self::Share,
            "streams" => Self::Streams,
            _ => Self::Other(name.to_owned()),
        }
    }
}

/// A group's state and members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    /// Kafka's name of the state.
    pub state: String,
    /// The current members.
    pub members: Vec<GroupMember>,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMember {
    /// The member id.
    pub member_id: String,
    /// The member's `client.id`.
    pub client_id: String,
    /// The address from which the member connects.
    pub client_host: String,
}

impl GroupMember {
    fn new(member_id: &str, client_id: &str, client_host: &str) -> Self {
        Self {
            member_id: member_id.to_owned(),
            client_id: client_id.to_owned(),
            client_host: client_host.to_owned(),
        }
    }
}

/// A group's committed offset for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The partition.
    pub partition: NamedPartition,
    /// The offset of the next record to consume.
    pub offset: Offset,
    /// The leader epoch of the last consumed record.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The consumer's own metadata.
    pub metadata: String,
    /// Set for a share group without lag, which has finished all records below this offset. Kafka stores the start offset
    /// late, so `offset` may be lower.
    pub finished_until: Option<Offset>,
}

impl KafkaClient {
    /// Lists the groups of all live brokers, sorted by id, and fails if any broker fails. Kafka silently omits groups that
    /// the principal may not describe, and those whose coordinator partition is offline.
    pub async fn list_groups(&self) -> Result<Vec<GroupListing>, ClientError> {
        self.retrying(|| self.list_groups_once()).await
    }

    async fn list_groups_once(&self) -> Result<Vec<GroupListing>, ClientError> {
        let mut groups = BTreeMap::new();
        for response in self.call_all(&ListGroupsRequest::default()).await? {
            ClientError::check(ApiKey::ListGroups, response.body.error_code, None)?;
            for group in response.body.groups {
                let listing = GroupListing {
                    group_id: group.group_id.to_string(),
                    group_type: GroupType::from_name(&group.group_type),
                    protocol_type: group.protocol_type.to_string(),
                    state: group.group_state.to_string(),
                };
                groups.insert(listing.group_id.clone(), listing);
            }
        }
        Ok(groups.into_values().collect())
    }

    /// Describes classic and consumer groups. A group of another type gets UNSUPPORTED_VERSION, and one that has been
    /// deleted or has changed its type gets GROUP_ID_NOT_FOUND.
    pub async fn describe_groups(
        &self,
        groups: &[GroupListing],
    ) -> Result<ResultsByKey<String, GroupDescription>, ClientError> {
        let (mut classic, mut consumer, mut results) = (Vec::new(), Vec::new(), ResultsByKey::new());
        for group in groups {
            let id = group.group_id.clone();
            match group.group_type {
                GroupType::Classic => classic.push(id),
                GroupType::Consumer => consumer.push(id),
                GroupType::Share | GroupType::Streams | GroupType::Other(_) => {
                    let error =
                        BrokerError::new(ErrorCode::UnsupportedVersion, "the group's type is not supported");
                    results.insert(id, Err(error));
                }
            }
        }
        let locate = |groups| self.coordinators(CoordinatorType::Group, groups);
        let request = |chunk: &[String]| DescribeGroupsRequest::default().with_groups(group_ids(chunk));
        let parse = |response| Ok(classic_groups(&response));
        results.extend(
            self.read_routed(&classic, GROUPS_PER_REQUEST, locate, request, parse)
                .await?,
        );
        let request =
            |chunk: &[String]| ConsumerGroupDescribeRequest::default().with_group_ids(group_ids(chunk));
        let parse = |response| Ok(consumer_groups(&response));
        results.extend(
            self.read_routed(&consumer, GROUPS_PER_REQUEST, locate, request, parse)
                .await?,
        );
        Ok(results)
    }

    /// Reads each group's position: its committed offsets, or a share group's start offsets.
    pub async fn group_offsets(
        &self,
        groups: &[GroupListing],
    ) -> Result<ResultsByKey<String, Vec<CommittedOffset>>, ClientError> {
        let ids = |is_share: bool| -> Vec<String> {
            let selected = groups
                .iter()
                .filter(|group| (group.group_type == GroupType::Share) == is_share);
            selected.map(|group| group.group_id.clone()).collect()
        };
        let mut results = self.committed_offsets(&ids(false), false).await?;
        let share_groups = ids(true);
        match self.share_progress(&share_groups).await {
            Ok(offsets) => results.extend(offsets),
            // Kafka 4.0 lists share groups but lacks this API. That must not hold up the other groups.
            Err(error) => {
                let failed = || Err(BrokerError::new(ErrorCode::UnknownServerError, &error));
                results.extend(share_groups.into_iter().map(|id| (id, failed())));
            }
        }
        Ok(results)
    }

    /// Reads share groups' start offsets. A lag of 0 proves that a group has finished the records that existed before.
    async fn share_progress(
        &self,
        groups: &[String],
    ) -> Result<ResultsByKey<String, Vec<CommittedOffset>>, ClientError> {
        let first = self.share_start_offsets(groups).await?;
        let finished: BTreeSet<_> = first
            .values()
            .flatten()
            .flatten()
            .filter(|offset| offset.finished_until.is_some())
            .map(|offset| offset.partition.clone())
            .collect();
        if finished.is_empty() {
            return Ok(first);
        }
        let finished: Vec<_> = finished.into_iter().collect();
        let ends = self.list_offsets(&finished, OffsetSpec::LastStable).await?;
        let mut second = self.share_start_offsets(groups).await?;
        for offset in second.values_mut().flatten().flatten() {
            if let (Some(until), Some(Ok(end))) = (&mut offset.finished_until, ends.get(&offset.partition)) {
                *until = offset.offset.max(*end);
            }
        }
        Ok(second)
    }

    async fn share_start_offsets(
        &self,
        groups: &[String],
    ) -> Result<ResultsByKey<String, Vec<CommittedOffset>>, ClientError> {
        let locate = |groups| self.coordinators(CoordinatorType::Group, groups);
        let request = |chunk: &[String]| {
            let group = |id: &String| {
                DescribeShareGroupOffsetsRequestGroup::default()
                    .with_group_id(wire(id))
                    .with_topics(None)
            };
            DescribeShareGroupOffsetsRequest::default().with_groups(chunk.iter().map(group).collect())
        };
        let parse = |response: DescribeShareGroupOffsetsResponse| {
            let groups = response.groups.iter();
            Ok(groups
                .map(|group| (group.group_id.to_string(), start_offsets(group)))
                .collect())
        };
        self.read_routed(groups, GROUPS_PER_REQUEST, locate, request, parse)
            .await
    }

    /// Reads all committed offsets of each group, for the topics that the principal may describe. With `require_stable`,
    /// a group that has a pending transactional commit gets UNSTABLE_OFFSET_COMMIT without a retry.
    pub async fn committed_offsets(
        &self,
        groups: &[String],
        require_stable: bool,
    ) -> Result<ResultsByKey<String, Vec<CommittedOffset>>, ClientError> {
        let locate = |groups| self.coordinators(CoordinatorType::Group, groups);
        let request = |chunk: &[String]| {
            let group = |id| {
                OffsetFetchRequestGroup::default()
                    .with_group_id(id)
                    .with_topics(None)
            };
            OffsetFetchRequest::default()
                .with_groups(group_ids(chunk).into_iter().map(group).collect())
                .with_require_stable(require_stable)
        };
        let parse = |response: OffsetFetchResponse| {
            Ok(response
                .groups
                .iter()
                .map(|group| (group.group_id.to_string(), offsets(group)))
                .collect())
        };
        self.read_routed(groups, GROUPS_PER_REQUEST, locate, request, parse)
            .await
    }
}

fn group_ids(groups: &[String]) -> Vec<GroupId> {
    groups.iter().map(|id| wire(id)).collect()
}

fn classic_groups(response: &DescribeGroupsResponse) -> ResultsByKey<String, GroupDescription> {
    let groups = response.groups.iter().map(|group| {
        let members = group.members.iter();
        let members =
            members.map(|member| GroupMember::new(&member.member_id, &member.client_id, &member.client_host));
        let description =
            BrokerError::check(group.error_code, None).and_then(|()| match group.group_state.as_str() {
                "Dead" => Err(BrokerError::new(
                    ErrorCode::GroupIdNotFound,
                    "there is no such classic group",
                )),
                state => Ok(GroupDescription {
                    state: state.to_owned(),
                    members: members.collect(),
                }),
            });
        (group.group_id.to_string(), description)
    });
    groups.collect()
}

fn consumer_groups(response: &ConsumerGroupDescribeResponse) -> ResultsByKey<String, GroupDescription> {
    let groups = response.groups.iter().map(|group| {
        let members = group.members.iter();
        let members =
            members.map(|member| GroupMember::new(&member.member_id, &member.client_id, &member.client_host));
        let description =
            BrokerError::check(group.error_code, group.error_message.as_ref()).map(|()| GroupDescription {
                state: group.group_state.to_string(),
                members: members.collect(),
            });
        (group.group_id.to_string(), description)
    });
    groups.collect()
}

fn topic_name(name: &str) -> Result<TopicName, BrokerError> {
    let invalid = |_| {
        BrokerError::new(
            ErrorCode::InvalidTopicException,
            "an offset has an invalid topic name",
        )
    };
    TopicName::new(name).map_err(invalid)
}

fn start_offsets(
    group: &DescribeShareGroupOffsetsResponseGroup,
) -> Result<Vec<CommittedOffset>, BrokerError> {
    BrokerError::check(group.error_code, group.error_message.as_ref())?;
    let mut offsets = Vec::new();
    for topic in &group.topics {
        let name = topic_name(&topic.topic_name)?;
        for partition in &topic.partitions {
            BrokerError::check(partition.error_code, partition.error_message.as_ref())?;
            offsets.extend((partition.start_offset >= 0).then(|| CommittedOffset {
                partition: NamedPartition::new(&name, partition.partition_index),
                offset: Offset(partition.start_offset),
                leader_epoch: None,
                metadata: String::new(),
                finished_until: (partition.lag == 0).then_some(Offset(partition.start_offset)),
            }));
        }
    }
    Ok(offsets)
}

fn offsets(group: &OffsetFetchResponseGroup) -> Result<Vec<CommittedOffset>, BrokerError> {
    BrokerError::check(group.error_code, None)?;
    let mut offsets = Vec::new();
    for topic in &group.topics {
        let name = topic_name(&topic.name)?;
        for partition in &topic.partitions {
            BrokerError::check(partition.error_code, None)?;
            if partition.committed_offset >= 0 {
                offsets.push(CommittedOffset {
                    partition: NamedPartition::new(&name, partition.partition_index),
                    offset: Offset(partition.committed_offset),
                    leader_epoch: LeaderEpoch::from_wire(partition.committed_leader_epoch),
                    metadata: partition.metadata.as_deref().unwrap_or_default().to_owned(),
                    finished_until: None,
                });
            }
        }
    }
    Ok(offsets)
}
