//! Streams groups: a member joins and gets its task once the broker has created its changelog, and the group is
//! described. The client's ACLs apply to the topology's topics.

use harness::{Client, DevNode, text};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::streams_group_describe_response::DescribedGroup;
use kafka_protocol::messages::streams_group_heartbeat_request::{KeyValue, Subtopology, TopicInfo, Topology};
use kafka_protocol::messages::{
    CreateAclsRequest, StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse, StreamsGroupTopologyDescriptionUpdateRequest,
};
use protocol::ErrorCode;

use super::{
    ground::{topic, wait_for},
    groups::coordinator,
};

const MISSING_INTERNAL_TOPICS: i8 = 3;

/// The only member of a group. It reads a topic with the group's name, and has the changelog `<group>-changelog`.
struct Member {
    client: Client,
    version: i16,
    group: String,
    retention_key: &'static str,
}

impl Member {
    fn new(node: &DevNode, version: i16, group: &str) -> Self {
        topic(node, group);
        Self {
            client: coordinator(node, group),
            version,
            group: group.to_owned(),
            retention_key: "retention.ms",
        }
    }

    /// Joins or rejoins.
    fn join(&mut self) -> StreamsGroupHeartbeatResponse {
        let changelog = TopicInfo::default()
            .with_name(text(&format!("{}-changelog", self.group)).into())
            .with_topic_configs(vec![
                KeyValue::default()
                    .with_key(text(self.retention_key))
                    .with_value(text("-1")),
            ]);
        let subtopologies = vec![
            Subtopology::default()
                .with_subtopology_id(text("0"))
                .with_source_topics(vec![text(&self.group).into()])
                .with_state_changelog_topics(vec![changelog]),
        ];
        let request = StreamsGroupHeartbeatRequest::default()
            .with_group_id(text(&self.group).into())
            .with_member_id(text("member"))
            .with_rebalance_timeout_ms(30_000)
            .with_topology(Some(
                Topology::default()
                    .with_epoch(0)
                    .with_subtopologies(subtopologies),
            ))
            .with_active_tasks(Some(Vec::new()))
            .with_standby_tasks(Some(Vec::new()))
            .with_warmup_tasks(Some(Vec::new()));
        self.client.call(self.version, &request)
    }

    fn wait_for_creation_error(&mut self, expected: &str) {
        wait_for(expected, || {
            let mut statuses = self.join().status.into_iter().flatten();
            statuses.any(|status| {
                status.status_code == MISSING_INTERNAL_TOPICS && status.status_detail.contains(expected)
            })
        });
    }

    fn describe(&mut self) -> DescribedGroup {
        let request = StreamsGroupDescribeRequest::default()
            .with_group_ids(vec![text(&self.group).into(); 2])
            .with_include_authorized_operations(true)
            .with_include_topology_description(self.version >= 1);
        let mut groups = self.client.call(self.version, &request).groups;
        assert_eq!(groups.len(), 1, "a repeated group is described once");
        groups.remove(0)
    }
}

pub(crate) fn heartbeat(node: &DevNode, version: i16) {
    let mut member = Member::new(node, version, &format!("streams-heartbeat-{version}"));
    wait_for("the changelog", || {
        let response = member.join();
        assert_eq!(response.error_code, 0, "{:?}", response.error_message);
        assert_eq!(
            response.acceptable_recovery_lag,
            if version == 0 { -1 } else { 10_000 }
        );
        assert!(response.member_epoch > 0 && !response.topology_description_required);
        member.describe().group_state.as_str() != "NotReady"
    });
}

pub(crate) fn describe(node: &DevNode, version: i16) {
    let mut member = Member::new(node, version, &format!("streams-describe-{version}"));
    assert_eq!(member.describe().error_code, ErrorCode::GroupIdNotFound.code());
    member.join();
    let group = member.describe();
    assert_eq!(
        (group.error_code, group.members[0].member_id.as_str()),
        (0, "member")
    );
    assert_eq!(i16::from(group.topology_description_status), version);
    assert!(group.authorized_operations > 0);
    assert_eq!(
        group.topology.unwrap().subtopologies.unwrap()[0].source_topics,
        [text(&member.group)]
    );
}

pub(crate) fn topology_description_update(node: &DevNode, version: i16) {
    let request = StreamsGroupTopologyDescriptionUpdateRequest::default()
        .with_group_id(text("streams-description").into())
        .with_member_id(text("member"));
    assert_eq!(
        node.client().call(version, &request).error_code,
        ErrorCode::UnsupportedVersion.code()
    );
}

#[test]
fn internal_topics_are_created_with_the_callers_permissions() {
    /// Kafka's codes for the operations CREATE and DESCRIBE, and the permissions DENY and ALLOW.
    const CREATE: i8 = 5;
    const DESCRIBE: i8 = 8;
    const DENY: i8 = 2;
    const ALLOW: i8 = 3;
    let node = DevNode::start(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
        "group.streams.initial.rebalance.delay.ms=0",
    ]);
    let mut misconfigured = Member::new(&node, 1, "misconfigured");
    misconfigured.retention_key = "retension.ms";
    misconfigured.wait_for_creation_error("retension.ms");

    let mut member = Member::new(&node, 1, "app");
    let acl = |resource_type, name, operation, permission| {
        AclCreation::default()
            .with_resource_type(resource_type)
            .with_resource_name(text(name))
            .with_resource_pattern_type(3)
            .with_principal(text("User:*"))
            .with_host(text("*"))
            .with_operation(operation)
            .with_permission_type(permission)
    };
    let on_changelog = |operation, permission| acl(2, "app-changelog", operation, permission);
    let on_cluster = |operation, permission| acl(4, "kafka-cluster", operation, permission);
    let add = |acls| {
        let created = node
            .client()
            .call(3, &CreateAclsRequest::default().with_creations(acls));
        assert!(
            created.results.iter().all(|result| result.error_code == 0),
            "{created:?}"
        );
    };
    // The operation ALL lets the client add further ACLs.
    add(vec![
        on_cluster(2, ALLOW),
        on_cluster(CREATE, DENY),
        on_changelog(DESCRIBE, ALLOW),
    ]);
    member.wait_for_creation_error("Create permission");

    add(vec![on_changelog(CREATE, ALLOW)]);
    wait_for("the task", || {
        member.join().active_tasks.is_some_and(|tasks| !tasks.is_empty())
    });

    add(vec![on_changelog(DESCRIBE, DENY)]);
    let denied = ErrorCode::TopicAuthorizationFailed.code();
    wait_for("the denial", || member.join().error_code == denied);
    let group = member.describe();
    assert_eq!((group.error_code, group.topology), (denied, None));
}
