//! Share groups in the admin API: members, start offsets and the records in flight.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coordinator::group::{GroupKind, ShareOffset};
use kafka_protocol::messages::AlterShareGroupOffsetsRequest;
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::share_group_describe_response::DescribedGroup;
use kafka_protocol::protocol::StrBytes;
use protocol::grpc::v1::{
    AssignedTopic, DescribeGroupResponse, GroupMember, GroupOffset, ResetOffset, ShareDelivery,
    ShareRecordState, ShareWindowStatus, StalledShareWindow,
};
use protocol::{BrokerId, ErrorCode, PartitionIndex, TopicId, TopicPartition};
use security::acl::Operation;
use uuid::Uuid;

use super::describe::{CommittedOffsets, CommittedPartitionOffset};
use super::error_code;
use super::reset_commit::CommitErrorCodes;
use crate::relay::LeaderAndCoordinatorRouter;
use crate::service::{AuthorizationGrant, CallerScopedBrokerService};

/// Converts the group and its members. The caller adds the group id, coordinator and offsets.
pub(super) fn described(group: DescribedGroup) -> DescribeGroupResponse {
    let members = group.members.into_iter().map(|member| {
        let assigned = member.assignment.topic_partitions.into_iter();
        let assigned = assigned.map(|topic| AssignedTopic {
            topic: topic.topic_name.to_string(),
            partitions: topic.partitions,
        });
        GroupMember {
            member_id: member.member_id.to_string(),
            client_id: member.client_id.to_string(),
            client_host: member.client_host.to_string(),
            assignment: assigned.collect(),
            member_epoch: Some(member.member_epoch),
            subscribed_topics: member
                .subscribed_topic_names
                .iter()
                .map(|name| name.to_string())
                .collect(),
            ..GroupMember::default()
        }
    });
    DescribeGroupResponse {
        state: group.group_state.to_string(),
        protocol_type: GroupKind::Share.name().to_owned(),
        protocol: group.assignor_name.to_string(),
        members: members.collect(),
        group_type: GroupKind::Share.name().to_owned(),
        group_epoch: Some(group.group_epoch),
        assignment_epoch: Some(group.assignment_epoch),
        ..DescribeGroupResponse::default()
    }
}

fn partition_of(status: &ShareWindowStatus) -> Option<TopicPartition> {
    let topic = TopicId(Uuid::from_slice(&status.topic_id).ok()?);
    Some(TopicPartition::new(topic, PartitionIndex(status.partition)))
}

/// Converts a leader's report. Returns `None` if no record is in flight.
fn delivery(status: ShareWindowStatus) -> Option<ShareDelivery> {
    let oldest = status.oldest?;
    let state = match oldest.state() {
        ShareRecordState::Available if oldest.retry_in_ms > 0 => "waiting",
        ShareRecordState::Available => "available",
        ShareRecordState::Acquired => "acquired",
        ShareRecordState::Archiving => "archiving",
        ShareRecordState::Acknowledged | ShareRecordState::Archived => return None,
    };
    Some(ShareDelivery {
        acquired: status.acquired,
        available: status.available,
        archiving: status.archiving,
        waiting: status.waiting,
        oldest_retry_in_ms: oldest.retry_in_ms,
        full: status.full,
        oldest_offset: status.start_offset,
        oldest_state: state.to_owned(),
        oldest_delivery_count: oldest.delivery_count,
        oldest_member_id: oldest.member_id,
        oldest_lock_remaining_ms: oldest.lock_remaining_ms,
        dead_letter_error: status.dead_letter_error,
    })
}

/// Keeps the fact that dead-letter writes fail, but not the reason.
pub(super) fn hide_dead_letter_reason(delivery: &mut ShareDelivery) {
    if !delivery.dead_letter_error.is_empty() {
        "the reason requires the DescribeConfigs permission on the group"
            .clone_into(&mut delivery.dead_letter_error);
    }
}

impl CallerScopedBrokerService {
    /// Returns a share group's start offsets with their lag, and with the records in flight at the partitions' leaders.
    pub(super) async fn share_progress(&self, group: &str) -> Result<Vec<GroupOffset>, ErrorCode> {
        let mut offsets = self.share_offsets(group).await?;
        offsets.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        let (ends, windows) = tokio::join!(
            self.share_end_offsets(&offsets),
            self.share_windows(group, &offsets)
        );
        let mut deliveries: BTreeMap<TopicPartition, ShareDelivery> = windows
            .into_iter()
            .filter_map(|status| partition_of(&status).zip(delivery(status)))
            .collect();
        let progress = offsets.iter().zip(ends).map(|(offset, end)| GroupOffset {
            topic: offset.topic.to_string(),
            partition: offset.partition.partition.get(),
            committed_offset: Some(offset.start_offset.get()),
            end_offset: end,
            lag: end.map(|end| offset.lag(end)),
            delivery: deliveries.remove(&offset.partition),
            awaiting_redrive: offset.awaiting_redrive,
            ..GroupOffset::default()
        });
        Ok(progress.collect())
    }

    /// Asks the partitions' leaders for their windows. A leader that does not respond is left out.
    async fn share_windows(&self, group: &str, offsets: &[ShareOffset]) -> Vec<ShareWindowStatus> {
        let image = self.image();
        let leaders = offsets.iter().filter_map(|offset| {
            let topic = image.topics.get(&offset.partition.topic_id)?;
            topic.partitions.get(&offset.partition.partition)?.leader
        });
        let leaders: BTreeSet<BrokerId> = leaders.collect();
        let broker = Arc::clone(self.broker(AuthorizationGrant::FREE));
        let router = LeaderAndCoordinatorRouter::new(broker);
        router.inspect_share_windows(group, leaders).await
    }

    /// Returns this broker's stalled windows, of all groups.
    pub(in crate::service) fn stalled_share_windows(
        &self,
        grant: AuthorizationGrant,
    ) -> Vec<StalledShareWindow> {
        let image = self.image();
        let stalled = self.broker(grant).share.stalled().into_iter();
        let stalled = stalled.filter_map(|(group_id, status)| {
            Some(StalledShareWindow {
                group_id,
                topic: image
                    .topics
                    .get(&partition_of(&status)?.topic_id)?
                    .name
                    .to_string(),
                partition: status.partition,
                delivery: Some(delivery(status)?),
            })
        });
        stalled.collect()
    }

    /// Removes the windows whose group or topic the caller may not describe.
    pub fn hide_share_windows(&self, windows: &mut Vec<StalledShareWindow>) {
        let view = self.view();
        windows.retain(|window| {
            view.may_with_group(&window.group_id, Operation::Describe)
                && view.may_with_topic(&window.topic, Operation::Describe)
        });
        for window in windows {
            if !view.may_with_group(&window.group_id, Operation::DescribeConfigs) {
                window.delivery.iter_mut().for_each(hide_dead_letter_reason);
            }
        }
    }

    /// Returns a share group's start offsets in the form of committed offsets.
    pub(super) async fn share_start_offsets(&self, group: &str) -> Result<CommittedOffsets, ErrorCode> {
        let offsets = self.share_offsets(group).await?;
        let offsets = offsets.into_iter().map(|offset| {
            let start = CommittedPartitionOffset {
                offset: offset.start_offset.get(),
                metadata: String::new(),
            };
            (
                (offset.topic.to_string(), offset.partition.partition.get()),
                start,
            )
        });
        Ok(offsets.collect())
    }

    /// Stores the new start offsets of a reset. Returns each partition's error code, or one for the whole request.
    pub(super) async fn reset_share_offsets(
        &self,
        group: &str,
        offsets: &[ResetOffset],
    ) -> Result<CommitErrorCodes, ErrorCode> {
        let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for offset in offsets {
            topics
                .entry(&offset.topic)
                .or_default()
                .extend(offset.after.map(|after| {
                    AlterShareGroupOffsetsRequestPartition::default()
                        .with_partition_index(offset.partition)
                        .with_start_offset(after)
                }));
        }
        let topics = topics.into_iter().map(|(topic, partitions)| {
            AlterShareGroupOffsetsRequestTopic::default()
                .with_topic_name(StrBytes::from_string(topic.to_owned()).into())
                .with_partitions(partitions)
        });
        let request = AlterShareGroupOffsetsRequest::default()
            .with_group_id(StrBytes::from_string(group.to_owned()).into())
            .with_topics(topics.collect());
        let response = self.alter_share_offsets(request).await;
        if response.error_code != 0 {
            return Err(error_code(response.error_code));
        }
        let codes = response.responses.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.map(|result| {
                (
                    (topic.topic_name.to_string(), result.partition_index),
                    error_code(result.error_code),
                )
            })
        });
        Ok(codes.collect())
    }
}
