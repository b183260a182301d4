//! Sends every API and version as a client without any permission. The response must be an authorization error, contain
//! no data, and be the same whether or not the resource exists.
//!
//! With `OTTLA_JUDGE=host:port`, the requests go to a running Apache Kafka with the same two settings, to confirm that
//! the expected responses are Kafka's (`tests/clients/test_security_rights.py`).

mod newer_requests;
mod requests;
mod topic_names;

use std::net::{Ipv4Addr, SocketAddr};
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use harness::{Client, DevNode, text, topic_name};
use kafka_protocol::messages::{
    ApiVersionsRequest, CreateAclsRequest, CreateTopicsRequest, FindCoordinatorRequest,
    InitProducerIdRequest, MetadataRequest, OffsetCommitRequest, TransactionalId,
    create_acls_request::AclCreation,
    create_topics_request::CreatableTopic,
    offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
};
use protocol::{ApiKey, ErrorCode};
use requests::{Answered, EXISTS, MISSING, about};

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// Everything is allowed until ACLs exist, so that the first client can grant itself permissions.
const OPEN_AT_FIRST: &str = "allow.everyone.if.no.acl.found=true";
/// A client address that has no permissions once ACLs exist.
const STRANGER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 9);

/// Kafka's ACL codes for the operation ALL, the permission ALLOW and the pattern type LITERAL.
const ALL: i8 = 2;
const ALLOW: i8 = 3;
const LITERAL: i8 = 3;
const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const CLUSTER: i8 = 4;
const TRANSACTIONAL_ID: i8 = 5;

/// Makes a topic, a group and a transactional id that are all named [`EXISTS`].
fn make_what_exists(client: &mut Client) {
    let topic = CreatableTopic::default()
        .with_name(topic_name(EXISTS))
        .with_num_partitions(1)
        .with_replication_factor(1);
    let create = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(30_000);
    assert_eq!(client.call(7, &create).topics[0].error_code, 0);
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(7);
    let of_topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(EXISTS))
        .with_partitions(vec![partition]);
    let commit = OffsetCommitRequest::default()
        .with_group_id(text(EXISTS).into())
        .with_topics(vec![of_topic]);
    let initialize = InitProducerIdRequest::default()
        .with_transactional_id(Some(TransactionalId(text(EXISTS))))
        .with_transaction_timeout_ms(60_000);
    for (key_type, made) in [(0, false), (1, false)] {
        let find = FindCoordinatorRequest::default()
            .with_key(text(EXISTS))
            .with_key_type(key_type);
        let mut made = made;
        // A new coordinator must load its log first.
        while !made {
            let found = client.call(3, &find).error_code == 0;
            let code = match key_type {
                0 => client.call(8, &commit).topics[0].partitions[0].error_code,
                _ => client.call(4, &initialize).error_code,
            };
            made = found && code == 0;
        }
    }
}

/// Adds ACLs that allow everything from this machine's usual loopback address, and nothing from any other.
fn close(client: &mut Client) {
    let acl = |resource_type, name| {
        AclCreation::default()
            .with_resource_type(resource_type)
            .with_resource_name(text(name))
            .with_resource_pattern_type(LITERAL)
            .with_principal(text("User:*"))
            .with_host(text("127.0.0.1"))
            .with_operation(ALL)
            .with_permission_type(ALLOW)
    };
    let acls = vec![
        acl(TOPIC, "*"),
        acl(GROUP, "*"),
        acl(TRANSACTIONAL_ID, "*"),
        acl(CLUSTER, "kafka-cluster"),
    ];
    let created = client.call(3, &CreateAclsRequest::default().with_creations(acls));
    assert!(
        created.results.iter().all(|result| result.error_code == 0),
        "{created:?}"
    );
}

fn ask(address: SocketAddr, request: &Bytes) -> Vec<u8> {
    let mut stranger = Client::connect_from(STRANGER, address);
    stranger.send_bytes(request);
    stranger.receive_frame().expect("an answer").to_vec()
}

/// Replaces a name in a response with another name of the same length.
fn renamed(response: &[u8], from: &str, to: &str) -> Vec<u8> {
    let mut renamed = response.to_vec();
    for at in 0..response.len().saturating_sub(from.len() - 1) {
        if response[at..].starts_with(from.as_bytes()) {
            renamed[at..at + to.len()].copy_from_slice(to.as_bytes());
        }
    }
    renamed
}

fn check(address: SocketAddr, key: ApiKey, version: i16) {
    let Some((request, responded)) = about(key, version, EXISTS) else {
        return;
    };
    let (other, _) = about(key, version, MISSING).expect("the same API");
    let (exists, missing) = (ask(address, &request), ask(address, &other));
    // Kafka's error messages include the connection, which differs each time.
    let sentence = b"Request Request(";
    let differs_by_itself = exists.windows(sentence.len()).any(|bytes| bytes == sentence);
    assert!(
        differs_by_itself || renamed(&exists, EXISTS, MISSING) == missing,
        "the answer tells what exists: {exists:?}, {missing:?}"
    );
    match responded {
        Answered::With(error) => {
            let code = error.code().to_be_bytes();
            let told = exists.windows(2).any(|bytes| bytes == code);
            assert!(told, "{error} is not in {exists:?}");
        }
        Answered::WithNothing => {
            let named = renamed(&exists, EXISTS, MISSING) != exists;
            assert!(!named, "it is named in {exists:?}");
        }
    }
}

#[test]
fn an_unauthorized_client_learns_nothing_from_any_api() {
    let validate = std::env::var("OTTLA_JUDGE").ok();
    let node = validate
        .is_none()
        .then(|| DevNode::start(&[AUTHORIZER, OPEN_AT_FIRST]));
    let address = match (&node, validate) {
        (Some(node), _) => node.address(),
        (None, validate) => validate.unwrap().parse().expect("host:port"),
    };
    let mut admin = Client::connect(address);
    make_what_exists(&mut admin);
    close(&mut admin);

    let versions = ApiVersionsRequest::default()
        .with_client_software_name(text("test"))
        .with_client_software_version(text("1"));
    let mut failures = Vec::new();
    for api in admin.call(4, &versions).api_keys {
        // Apache Kafka has APIs that Ottla does not serve.
        let Some(served) = broker_kafka::api::find(api.api_key) else {
            continue;
        };
        let key = served.key;
        let (from, to) = (
            api.min_version.max(served.advertised_from),
            api.max_version.min(served.to),
        );
        for version in from..=to {
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| check(address, key, version))) {
                let why = panic.downcast_ref::<String>().cloned().unwrap_or_default();
                failures.push(format!("{key:?} {version}: {why}"));
            }
        }
    }
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));

    // A request for all topics returns only those that the client may describe.
    let mut stranger = Client::connect_from(STRANGER, address);
    let everything = MetadataRequest::default().with_topics(None);
    assert_eq!(stranger.call(12, &everything).topics.len(), 0);
    assert_eq!(admin.call(12, &everything).topics[0].error_code, 0);
    // A request by id for an existing topic is denied without revealing its name.
    let id = admin.call(12, &everything).topics.iter().find_map(|topic| {
        let named = topic.name.as_ref().is_some_and(|name| name.as_str() == EXISTS);
        named.then_some(topic.topic_id)
    });
    let by_id = kafka_protocol::messages::metadata_request::MetadataRequestTopic::default()
        .with_topic_id(id.expect("it is there"))
        .with_name(None);
    let told = stranger.call(12, &MetadataRequest::default().with_topics(Some(vec![by_id])));
    let refused = ErrorCode::TopicAuthorizationFailed.code();
    assert_eq!(
        (told.topics[0].error_code, &told.topics[0].name),
        (refused, &None)
    );

    // Denials are logged with the client's identity.
    if let Some(node) = node {
        let log = node.log();
        assert!(log.contains("refused") && log.contains("127.0.0.9"), "{log}");
    }
}
