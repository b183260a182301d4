//! The APIs that need a login or an authorizer, on a broker and on a controller listener (KIP-919).

use harness::{Client, Cluster, text, topic_name, wait_until};
use kafka_protocol::messages::{
    self as m, create_acls_request::AclCreation, delete_acls_request::DeleteAclsFilter,
    describe_configs_request::DescribeConfigsResource, metadata_request::MetadataRequestTopic,
};
use kafka_protocol::protocol::Request;
use protocol::{ApiKey, ErrorCode};

use super::several_nodes::{alter_config, create_topic};
use super::versions;

const BROKER: i32 = 1;
const CONTROLLER: i32 = 101;
const DENIED: i16 = ErrorCode::ClusterAuthorizationFailed.code();
// Kafka's codes for resource types and operations.
const ANY: i8 = 1;
const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const CLUSTER: i8 = 4;
const LOGGERS: i8 = 8;
const READ: i8 = 3;
const ALTER: i8 = 7;
const CLUSTER_ACTION: i8 = 9;

/// A cluster whose listeners have the super user `admin`, and `alice`, who has no permission.
fn cluster() -> Cluster {
    let users = r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="pw" user_admin="pw" user_alice="pw";"#;
    Cluster::new(&[BROKER, CONTROLLER])
        .with(&[
            (
                "listener.security.protocol.map",
                "PLAINTEXT:SASL_PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
            ),
            ("sasl.enabled.mechanisms", "PLAIN"),
            ("sasl.mechanism.controller.protocol", "PLAIN"),
            ("listener.name.plaintext.plain.sasl.jaas.config", users),
            ("listener.name.controller.plain.sasl.jaas.config", users),
            (
                "authorizer.class.name",
                "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            ),
            ("super.users", "User:admin"),
            ("delegation.token.secret.key", "a key for the tokens of this test"),
            ("auto.create.topics.enable", "true"),
            ("broker.session.timeout.ms", "60000"),
            ("offsets.topic.num.partitions", "1"),
            ("offsets.topic.replication.factor", "1"),
        ])
        .started()
}

fn handshake(cluster: &Cluster, node: i32, version: i16) -> Client {
    let mut client = Client::connect(cluster.address(node));
    let response = client.call(
        version,
        &m::SaslHandshakeRequest::default().with_mechanism(text("PLAIN")),
    );
    assert_eq!(
        (response.error_code, response.mechanisms),
        (0, vec![text("PLAIN")])
    );
    client
}

fn authenticate(client: &mut Client, version: i16, user: &str) -> i16 {
    let request = m::SaslAuthenticateRequest::default().with_auth_bytes(format!("\0{user}\0pw").into());
    client.call(version, &request).error_code
}

fn log_in(cluster: &Cluster, node: i32, user: &str) -> Client {
    let mut client = handshake(cluster, node, 1);
    assert_eq!(authenticate(&mut client, 2, user), 0);
    client
}

fn for_alice(resource_type: i8, name: &str, operation: i8) -> AclCreation {
    AclCreation::default()
        .with_resource_type(resource_type)
        .with_resource_name(text(name))
        .with_principal(text("User:alice"))
        .with_host(text("*"))
        .with_operation(operation)
        .with_permission_type(3)
}

fn create_acl(client: &mut Client, version: i16, acl: AclCreation) -> i16 {
    client
        .call(
            version,
            &m::CreateAclsRequest::default().with_creations(vec![acl]),
        )
        .results[0]
        .error_code
}

fn check_acls(admin: &mut Client, version: i16) {
    let (name, host) = (Some(text("t")), text("app.example"));
    assert_eq!(
        create_acl(
            admin,
            version,
            for_alice(TOPIC, "t", READ).with_host(host.clone())
        ),
        0
    );
    let describe = m::DescribeAclsRequest::default()
        .with_resource_type_filter(TOPIC)
        .with_resource_name_filter(name.clone())
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    assert_eq!(admin.call(version, &describe).resources[0].acls[0].host, host);
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(TOPIC)
        .with_resource_name_filter(name)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let deleted = admin.call(
        version,
        &m::DeleteAclsRequest::default().with_filters(vec![filter]),
    );
    assert_eq!(deleted.filter_results[0].matching_acls[0].host, host);
    assert!(admin.call(version, &describe).resources.is_empty());
}

fn check_tokens(admin: &mut Client, version: i16) {
    let token = admin.call(version, &m::CreateDelegationTokenRequest::default());
    assert_eq!((token.error_code, token.principal_name.as_str()), (0, "admin"));
    let describe = m::DescribeDelegationTokenRequest::default().with_owners(None);
    assert_eq!(admin.call(version, &describe).tokens[0].hmac, token.hmac);
    let older = version.min(*versions(ApiKey::RenewDelegationToken).end());
    let renew = m::RenewDelegationTokenRequest::default()
        .with_hmac(token.hmac.clone())
        .with_renew_period_ms(600_000);
    assert!(admin.call(older, &renew).expiry_timestamp_ms > token.issue_timestamp_ms);
    let expire = m::ExpireDelegationTokenRequest::default()
        .with_hmac(token.hmac)
        .with_expiry_time_period_ms(-1);
    assert_eq!(admin.call(older, &expire).error_code, 0);
    assert!(admin.call(version, &describe).tokens.is_empty());
}

#[test]
fn every_version_of_logins_acls_and_tokens_succeeds() {
    let cluster = cluster();
    for node in [BROKER, CONTROLLER] {
        let mut unframed = handshake(&cluster, node, 0);
        unframed.send_frame(b"\0admin\0pw");
        assert!(unframed.receive_frame().unwrap().is_empty());
        check_acls(&mut unframed, 1);
        for version in versions(ApiKey::SaslAuthenticate) {
            assert_eq!(
                authenticate(&mut handshake(&cluster, node, 1), version, "admin"),
                0
            );
        }
        let mut admin = log_in(&cluster, node, "admin");
        versions(ApiKey::CreateAcls).for_each(|version| check_acls(&mut admin, version));
        versions(ApiKey::CreateDelegationToken).for_each(|version| check_tokens(&mut admin, version));
    }
}

/// Sends an empty request, and returns its API key once a response has come.
fn ask<R: Request + Default>(client: &mut Client) -> i16 {
    client.call(
        *versions(ApiKey::try_from(R::KEY).unwrap()).start(),
        &R::default(),
    );
    R::KEY
}

#[test]
fn a_controller_answers_every_api_that_it_advertises_and_no_other() {
    let cluster = cluster();
    let mut admin = log_in(&cluster, CONTROLLER, "admin");
    let cases: &[fn(&mut Client) -> i16] = &[
        ask::<m::AddRaftVoterRequest>,
        ask::<m::AlterClientQuotasRequest>,
        ask::<m::AlterConfigsRequest>,
        ask::<m::AlterPartitionReassignmentsRequest>,
        ask::<m::AlterUserScramCredentialsRequest>,
        ask::<m::ApiVersionsRequest>,
        ask::<m::CreateAclsRequest>,
        ask::<m::CreateDelegationTokenRequest>,
        ask::<m::CreatePartitionsRequest>,
        ask::<m::CreateTopicsRequest>,
        ask::<m::DeleteAclsRequest>,
        ask::<m::DeleteTopicsRequest>,
        ask::<m::DescribeAclsRequest>,
        ask::<m::DescribeClusterRequest>,
        ask::<m::DescribeConfigsRequest>,
        ask::<m::DescribeDelegationTokenRequest>,
        ask::<m::DescribeQuorumRequest>,
        ask::<m::DescribeUserScramCredentialsRequest>,
        ask::<m::ElectLeadersRequest>,
        ask::<m::ExpireDelegationTokenRequest>,
        ask::<m::IncrementalAlterConfigsRequest>,
        ask::<m::ListPartitionReassignmentsRequest>,
        ask::<m::RemoveRaftVoterRequest>,
        ask::<m::RenewDelegationTokenRequest>,
        ask::<m::SaslAuthenticateRequest>,
        ask::<m::UnregisterBrokerRequest>,
        ask::<m::UpdateFeaturesRequest>,
        ask::<m::UnregisterControllerRequest>,
    ];
    let mut answered: Vec<_> = cases.iter().map(|case| case(&mut admin)).collect();
    answered.push(ApiKey::SaslHandshake as i16);
    answered.sort_unstable();
    let advertised = admin.call(0, &m::ApiVersionsRequest::default()).api_keys;
    assert_eq!(
        answered,
        advertised.iter().map(|api| api.api_key).collect::<Vec<_>>()
    );
    create_topic(&mut admin, "t", &[BROKER]);
    admin.send(12, &m::MetadataRequest::default());
    admin.expect_silent_close("Metadata at a controller");
}

#[test]
fn a_controller_authenticates_and_authorizes_without_any_broker() {
    let mut cluster = cluster();
    cluster.kill(&[BROKER]);
    let controllers = m::DescribeClusterRequest::default().with_endpoint_type(2);
    let mut anonymous = Client::connect(cluster.address(CONTROLLER));
    anonymous.send(1, &controllers);
    anonymous.expect_silent_close("a request before the login");
    assert_eq!(
        authenticate(&mut handshake(&cluster, CONTROLLER, 1), 2, "nobody"),
        ErrorCode::SaslAuthenticationFailed.code()
    );

    let [mut admin, mut alice] = ["admin", "alice"].map(|user| log_in(&cluster, CONTROLLER, user));
    let on_cluster = |operation| for_alice(CLUSTER, "kafka-cluster", operation);
    assert_eq!(create_acl(&mut admin, 3, on_cluster(CLUSTER_ACTION)), 0);
    assert_eq!(create_acl(&mut alice, 3, on_cluster(ALTER)), DENIED);
    assert_eq!(alice.call(1, &controllers).error_code, DENIED);
    assert_eq!(create_acl(&mut admin, 3, on_cluster(ALTER)), 0);
    let described = alice.call(1, &controllers);
    assert_eq!(
        (described.controller_id.0, described.brokers[0].port),
        (CONTROLLER, cluster.port(CONTROLLER).into())
    );
    assert_eq!(
        alice.call(1, &controllers.with_endpoint_type(1)).error_code,
        ErrorCode::MismatchedEndpointType.code()
    );
}

#[test]
fn an_administrator_changes_log_levels_at_runtime() {
    let mut cluster = cluster();
    for node in [BROKER, CONTROLLER] {
        let [mut admin, mut alice] = ["admin", "alice"].map(|user| log_in(&cluster, node, user));
        let (id, level) = (node.to_string(), ("broker_kafka", "DEBUG"));
        assert_eq!(alter_config(&mut alice, (LOGGERS, &id), level), DENIED);
        assert_eq!(
            alter_config(&mut admin, (LOGGERS, "7"), level),
            ErrorCode::InvalidRequest.code()
        );
        assert_eq!(alter_config(&mut admin, (LOGGERS, &id), level), 0);
        let resource = DescribeConfigsResource::default()
            .with_resource_type(LOGGERS)
            .with_resource_name(text(&id))
            .with_configuration_keys(Some(vec![text(level.0)]));
        let describe = m::DescribeConfigsRequest::default().with_resources(vec![resource]);
        assert_eq!(
            admin.call(4, &describe).results[0].configs[0].value,
            Some(text("DEBUG"))
        );
        assert_eq!(alice.call(4, &describe).results[0].error_code, DENIED);
        drop(alice);
        cluster.wait_for_log(node, "connection closed by client");
    }
}

#[test]
fn denials_are_reported_where_kafka_reports_them() {
    let cluster = cluster();
    let [mut admin, mut alice] = ["admin", "alice"].map(|user| log_in(&cluster, BROKER, user));
    assert_eq!(create_acl(&mut admin, 3, for_alice(TOPIC, "missing", READ)), 0);
    let missing = MetadataRequestTopic::default().with_name(Some(topic_name("missing")));
    let request = m::MetadataRequest::default().with_topics(Some(vec![missing]));
    for (creates, expected) in [
        (true, ErrorCode::TopicAuthorizationFailed),
        (false, ErrorCode::UnknownTopicOrPartition),
    ] {
        assert_eq!(
            alice
                .call(12, &request.clone().with_allow_auto_topic_creation(creates))
                .topics[0]
                .error_code,
            expected.code()
        );
    }
    create_topic(&mut admin, "t", &[BROKER]);
    assert_eq!(
        alice.call(2, &super::several_nodes::election("t")).error_code,
        DENIED
    );

    let partition = m::offset_for_leader_epoch_request::OffsetForLeaderPartition::default();
    let topic = m::offset_for_leader_epoch_request::OffsetForLeaderTopic::default()
        .with_topic(topic_name("t"))
        .with_partitions(vec![partition]);
    let request = m::OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);
    let mut code = || alice.call(4, &request).topics[0].partitions[0].error_code;
    assert_eq!(code(), ErrorCode::TopicAuthorizationFailed.code());
    assert_eq!(
        create_acl(&mut admin, 3, for_alice(CLUSTER, "kafka-cluster", CLUSTER_ACTION)),
        0
    );
    wait_until("ClusterAction suffices", || code() == 0);
}

#[test]
fn a_new_acl_gives_a_pattern_its_topic() {
    let cluster = cluster();
    let [mut admin, mut alice] = ["admin", "alice"].map(|user| log_in(&cluster, BROKER, user));
    create_topic(&mut admin, "t", &[BROKER]);
    assert_eq!(create_acl(&mut admin, 3, for_alice(GROUP, "g", READ)), 0);
    let join = m::ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text("g").into())
        .with_member_id(text("m"))
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_regex(Some(text("t.*")))
        .with_topic_partitions(Some(Vec::new()));
    let mut epoch_and_topics = || {
        alice.call(3, &m::FindCoordinatorRequest::default().with_key(text("g")));
        let response = alice.call(1, &join);
        Some((response.member_epoch, response.assignment?.topic_partitions.len()))
    };
    wait_until("the member joins", || epoch_and_topics() == Some((2, 0)));
    assert_eq!(create_acl(&mut admin, 3, for_alice(TOPIC, "t", READ)), 0);
    wait_until("the topic is assigned", || epoch_and_topics() == Some((3, 1)));
}
