//! Group operations. The coordinator's interface uses Kafka's messages, so requests from other APIs are translated to
//! them.

mod administration;
mod assignment;
mod conditional_commit;
mod consumer;
mod coordinator_lookup;
mod delete;
mod delete_offsets;
mod describe;
mod describe_many;
mod grpc_offsets;
mod headline;
mod lag;
mod list;
mod offset_fetch_proxy;
mod offsets;
mod pause;
mod redrive;
mod redrive_lock;
mod reset;
mod reset_commit;
mod retry;
mod share_admin;
mod share_offsets;
mod skip;
mod streams;
mod task_assignment;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coordinator::group::{AuthorizedTopicsFilter, GroupKind, GroupReply, GroupRequest, RequestingClientInfo};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{GroupId, ListGroupsRequest};
use kafka_protocol::protocol::StrBytes;
use protocol::ErrorCode;
use protocol::grpc::v1::reset_group_offsets_request::To;
use protocol::grpc::v1::{
    AdminDeleteGroupsRequest, AdminDeleteGroupsResponse, AdminGroupResult, AssignedTopic,
    DescribeGroupRequest, DescribeGroupResponse, KafkaError, ResetGroupOffsetsRequest,
    ResetGroupOffsetsResponse,
};
use security::acl::Operation;

use self::delete::DeleteGroupCall;
use self::describe::DescribeGroupCall;
pub(super) use self::offsets::exists;
pub use self::redrive_lock::RedriveLock;
use self::reset::ResetOffsetsCall;
use super::access::AuthorizationGrant;
use super::{AuthorizedMetadataView, CallerScopedBrokerService, ForwardingPolicy};
use crate::audit::AuditedOperation;
use crate::relay::kafka_error;

/// The delay between retries of a request to a group coordinator.
const PAUSE: Duration = Duration::from_millis(100);

/// The groups that this broker coordinates.
#[derive(Debug, Default)]
pub struct LocallyCoordinatedGroups {
    pub groups: Vec<ListedGroup>,
    /// The reasons why the list is incomplete, such as a `__consumer_offsets` partition that is still loading.
    pub errors: Vec<ErrorCode>,
}

impl CallerScopedBrokerService {
    /// The caller's client details, in the form that the group coordinator expects for a member.
    fn member(&self, api_version: i16) -> RequestingClientInfo {
        let address = self.caller().connection.address.ip();
        RequestingClientInfo {
            client_id: self.caller().client_id.clone(),
            // Kafka uses Java's `hostname/address` format, with an empty host name.
            client_host: StrBytes::from_string(format!("/{address}")),
            api_version,
            topics: self.visible_topics(),
        }
    }

    /// The topics that the client's subscription pattern may match.
    fn visible_topics(&self) -> AuthorizedTopicsFilter {
        if !self.has_authorizer() {
            return AuthorizedTopicsFilter::All;
        }
        // The ACLs may change while the request is queued, and the coordinator resolves patterns once per change.
        let service = self.clone();
        AuthorizedTopicsFilter::Some(Arc::new(move |topic| {
            service.view().may_with_topic(topic, Operation::Describe)
        }))
    }

    /// Authorizes a request and sends it to the local group coordinator. `api_version` is the request's API version.
    pub async fn call_group_coordinator(&self, api_version: i16, requested: GroupRequest) -> GroupReply {
        // Only its first group would be authorized.
        assert!(
            !matches!(requested, GroupRequest::DescribeEach(..)),
            "many groups need describe_each_group"
        );
        // The coordinator rejects requests without a group id.
        let named = requested.group_id().unwrap_or_default();
        let grant = match self.authorize_group(required_operation(&requested), named) {
            Ok(grant) => grant,
            Err(refused) => return requested.refused(api_version, refused),
        };
        let subscribed = match &requested {
            GroupRequest::ConsumerHeartbeat { body, .. } => body.subscribed_topic_names.as_ref(),
            GroupRequest::ShareHeartbeat(body) => body.subscribed_topic_names.as_ref(),
            _ => None,
        };
        if let Some(subscribed) = subscribed {
            let view = self.view();
            for topic in subscribed {
                if let Err(refused) = view.authorize_topic(topic, Operation::Describe) {
                    return requested.refused(api_version, refused);
                }
            }
        }
        if let GroupRequest::Delete(group) = &requested {
            self.audit_change(AuditedOperation::DeleteGroup, [group.as_str()]);
        }
        let caller = self.member(api_version);
        if matches!(requested, GroupRequest::FetchOffsets { .. }) {
            return Box::pin(self.fetch_current_offsets(grant, caller, requested)).await;
        }
        self.broker(grant).groups.call(caller, requested).await
    }

    /// Like [`Self::call_group_coordinator`] with [`GroupRequest::describe`] for each group, but much cheaper for many.
    pub async fn describe_each_group(
        &self,
        api_version: i16,
        kind: GroupKind,
        groups: Vec<GroupId>,
    ) -> impl Iterator<Item = (GroupId, GroupReply)> + use<> {
        let (mut allowed, mut denials) = (Vec::with_capacity(groups.len()), Vec::new());
        for group in &groups {
            let denial = self.authorize_group(Operation::Describe, group).err();
            allowed.extend(denial.is_none().then(|| group.clone()));
            denials.push(denial);
        }
        let (coordinator, caller) = (
            &self.broker(AuthorizationGrant::FREE).groups,
            self.member(api_version),
        );
        let mut replies = coordinator.describe_each(&caller, kind, allowed).await;
        groups.into_iter().zip(denials).map(move |(group, denial)| {
            let reply = match denial {
                Some(denial) => GroupRequest::describe(kind, group.clone()).refused(api_version, denial),
                None => replies.next().expect("each allowed group has a response"),
            };
            (group, reply)
        })
    }

    /// Lists the groups that this broker coordinates and that match the filters.
    pub async fn groups_here(
        &self,
        api_version: i16,
        filters: ListGroupsRequest,
    ) -> LocallyCoordinatedGroups {
        let (member, requested) = (self.member(api_version), GroupRequest::List(filters));
        let mut here = LocallyCoordinatedGroups::default();
        let groups = &self.broker(AuthorizationGrant::FREE).groups;
        let view = self.view();
        let all = view.may_with_cluster(Operation::Describe);
        for reply in groups.call_all(&member, &requested).await {
            match reply {
                // As in Kafka, omit the groups that the caller may not describe.
                GroupReply::List(Ok(some)) => here.groups.extend(
                    some.into_iter()
                        .filter(|group| all || view.may_with_group(&group.group_id, Operation::Describe)),
                ),
                // The shard has moved to another broker.
                GroupReply::List(Err(ErrorCode::NotCoordinator)) => {}
                GroupReply::List(Err(error)) => here.errors.push(error),
                other => here.errors.push(mismatch(&other)),
            }
        }
        here
    }

    /// Describes a group, with the end offsets of its partitions.
    pub async fn describe_group(
        &self,
        request: DescribeGroupRequest,
        forwarding: ForwardingPolicy,
    ) -> DescribeGroupResponse {
        let mut described = self.administer(DescribeGroupCall(request), forwarding).await;
        self.hide_from_caller(&mut described);
        described
    }

    /// Removes what the caller may not see from a coordinator's response.
    fn hide_from_caller(&self, described: &mut DescribeGroupResponse) {
        let view = self.view();
        let visible = |topic: &str| view.may_with_topic(topic, Operation::Describe);
        described.offsets.retain(|offset| visible(&offset.topic));
        self.hide_paused_topics(&mut described.pause);
        for subtopology in &mut described.subtopologies {
            subtopology.source_topics.retain(|topic| visible(topic));
            subtopology
                .repartition_source_topics
                .retain(|topic| visible(topic));
            subtopology.repartition_sink_topics.retain(|topic| visible(topic));
            subtopology.changelog_topics.retain(|topic| visible(topic));
        }
        // The error may name the dead-letter topic, which is part of the group's configuration.
        if !view.may_with_group(&described.group_id, Operation::DescribeConfigs) {
            let deliveries = described
                .offsets
                .iter_mut()
                .filter_map(|offset| offset.delivery.as_mut());
            deliveries.for_each(share_admin::hide_dead_letter_reason);
        }
        let shows_patterns = view.may_see_opaque_subscriptions();
        for member in &mut described.members {
            member.assignment.retain(|assigned| visible(&assigned.topic));
            member
                .target_assignment
                .retain(|assigned| visible(&assigned.topic));
            member.subscribed_topics.retain(|topic| visible(topic));
            if !shows_patterns {
                member.subscribed_regex.clear();
            }
        }
    }

    /// Resets a group's committed offsets, or previews the reset.
    pub async fn reset_group_offsets(
        &self,
        mut request: ResetGroupOffsetsRequest,
        forwarding: ForwardingPolicy,
    ) -> ResetGroupOffsetsResponse {
        let refused = |error| ResetGroupOffsetsResponse {
            error: Some(error),
            ..ResetGroupOffsetsResponse::default()
        };
        let view = self.view();
        if let Some(To::Plan(plan)) = &request.to {
            if let Err(error) = may_commit(&view, plan.offsets.iter().map(|offset| offset.topic.as_str())) {
                return refused(error);
            }
            return self.administer(ResetOffsetsCall(request), forwarding).await;
        }
        // A request without topics covers the group's topics, which only the coordinator knows. List them
        // explicitly, so that the coordinator resets only partitions that were authorized.
        if self.has_authorizer() && request.topics.is_empty() && forwarding == ForwardingPolicy::Cluster {
            let preview = ResetGroupOffsetsRequest {
                execute: false,
                ..request.clone()
            };
            let preview = self.administer(ResetOffsetsCall(preview), forwarding).await;
            if preview.offsets.is_empty() {
                return preview;
            }
            let mut committed: BTreeMap<String, Vec<i32>> = BTreeMap::new();
            for offset in preview.offsets {
                committed.entry(offset.topic).or_default().push(offset.partition);
            }
            let mut topics = committed.keys();
            if !topics.all(|topic| view.may_with_topic(topic, Operation::Describe)) {
                let why =
                    "the group has offsets for topics that you may not describe; name the topics to reset";
                return refused(kafka_error(ErrorCode::TopicAuthorizationFailed, why));
            }
            let named = committed.into_iter();
            request.topics = named
                .map(|(topic, partitions)| AssignedTopic { topic, partitions })
                .collect();
        }
        let named = request.topics.iter().map(|topic| topic.topic.as_str());
        if let Err(error) = may_commit(&view, named) {
            return refused(error);
        }
        self.administer(ResetOffsetsCall(request), forwarding).await
    }

    /// Deletes groups that have no members.
    pub async fn delete_groups(
        &self,
        request: AdminDeleteGroupsRequest,
        forwarding: ForwardingPolicy,
    ) -> AdminDeleteGroupsResponse {
        let deleted = request
            .group_ids
            .into_iter()
            .map(|group| self.delete_group(group, forwarding));
        AdminDeleteGroupsResponse {
            groups: futures::future::join_all(deleted).await,
        }
    }

    async fn delete_group(&self, group: String, forwarding: ForwardingPolicy) -> AdminGroupResult {
        let deleted = self.administer(DeleteGroupCall(group.clone()), forwarding).await;
        AdminGroupResult {
            group_id: group,
            ..deleted
        }
    }
}

impl AuthorizedMetadataView {
    /// Whether the caller may read members' subscription patterns and their assignors' user data. Both can spell out the
    /// names of topics, and cannot be checked topic by topic.
    pub fn may_see_opaque_subscriptions(&self) -> bool {
        self.may_with_cluster(Operation::Describe)
    }
}

/// Whether the caller may commit offsets for all of these topics.
fn may_commit<'a>(
    view: &AuthorizedMetadataView,
    mut topics: impl Iterator<Item = &'a str>,
) -> Result<(), KafkaError> {
    topics.try_for_each(|topic| match view.authorize_topic(topic, Operation::Read) {
        Ok(_) => Ok(()),
        Err(refused) => Err(kafka_error(refused, view.denial())),
    })
}

/// The permission that a request needs on its group.
fn required_operation(requested: &GroupRequest) -> Operation {
    match requested {
        GroupRequest::Join { .. }
        | GroupRequest::Sync(_)
        | GroupRequest::Heartbeat(_)
        | GroupRequest::Leave(_)
        | GroupRequest::ConsumerHeartbeat { .. }
        | GroupRequest::CommitOffsets(_)
        | GroupRequest::ResetOffsets(_)
        | GroupRequest::ShareHeartbeat(_)
        | GroupRequest::StreamsHeartbeat(_)
        | GroupRequest::AlterShareOffsets(_)
        | GroupRequest::SyncShareWindows { .. }
        | GroupRequest::CommitInTransaction { .. } => Operation::Read,
        GroupRequest::FetchOffsets { .. }
        | GroupRequest::Describe(_)
        | GroupRequest::DescribeConsumer(_)
        | GroupRequest::DescribeShare(_)
        | GroupRequest::DescribeStreams(_)
        | GroupRequest::DescribeShareOffsets(_)
        | GroupRequest::DescribeEach(..)
        | GroupRequest::InspectMembers { .. }
        | GroupRequest::List(_) => Operation::Describe,
        GroupRequest::Delete(_)
        | GroupRequest::DeleteOffsets(_)
        | GroupRequest::DeleteShareOffsets(_)
        | GroupRequest::ScanPositions(_)
        | GroupRequest::NoteLogStarts(_)
        | GroupRequest::Import(_) => Operation::Delete,
    }
}

/// Logs a coordinator reply of the wrong type, which is a bug, and returns the error for the client.
pub fn mismatch(reply: &GroupReply) -> ErrorCode {
    tracing::error!(
        ?reply,
        "the group coordinator returned an unexpected response type"
    );
    ErrorCode::UnknownServerError
}

/// Decodes the error code in a coordinator's response.
fn error_code(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)
}

/// Adds a readable message to a Kafka error code.
fn group_error(code: ErrorCode, group: &str) -> KafkaError {
    let message = match code {
        ErrorCode::GroupIdNotFound => format!("group {group} does not exist"),
        ErrorCode::NonEmptyGroup => {
            format!(
                "group {group} has members: stop its consumers, wait for the session timeout, and try again"
            )
        }
        ErrorCode::InvalidGroupId => format!("{group:?} is not a valid group id"),
        ErrorCode::CoordinatorLoadInProgress => {
            format!("the coordinator of group {group} is still loading; retry in a moment")
        }
        ErrorCode::CoordinatorNotAvailable | ErrorCode::NotCoordinator => {
            format!("group {group} has no coordinator at the moment; retry")
        }
        _ => String::new(),
    };
    kafka_error(code, message)
}
