//! Tests of the two ways to act with another's rights: delegation tokens, and a share group's dead-letter topic.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, IncrementalAlterConfigsRequest,
};
use metadata::configs::{DEAD_LETTER_COPY_KEY, DEAD_LETTER_TOPIC_KEY};
use metadata::{ConfigResource, DelegationToken, access, records};
use protocol::ErrorCode;
use protocol::grpc::v1::MetadataRecord;
use security::acl::{AclBinding, Authorizer, Operation, PatternType, Permission, ResourceType};
use security::delegation::DelegationTokenKey;
use security::scram::{ScramClient, ScramMechanism};
use security::{Principal, Secret};

use super::client::Client;
use super::cluster::{Cluster, settings};
use super::lost_access::commit;

fn key() -> DelegationTokenKey {
    DelegationTokenKey::new(&Secret::new("key"))
}

fn token(id: &str, owner: &str, expiry_ms: i64) -> MetadataRecord {
    let token = DelegationToken {
        id: id.to_owned(),
        owner: Principal::user(owner),
        requester: Principal::user(owner),
        renewers: Vec::new(),
        issue_ms: 0,
        expiry_ms,
        max_ms: i64::MAX,
        has_no_groups: true,
    };
    token.record()
}

fn allow_bob(operation: Operation, resource_type: ResourceType, name: &str) -> MetadataRecord {
    access::acl_record(&AclBinding {
        resource_type,
        pattern_type: PatternType::Literal,
        resource_name: name.to_owned(),
        principal: Principal::user("bob"),
        host: "*".to_owned(),
        operation,
        permission: Permission::Allow,
    })
}

async fn start(known: Vec<MetadataRecord>) -> Cluster {
    Cluster::start_with(settings(), known, |config| {
        config.delegation_token_key = Some(key());
        config.authorizer = Some(Arc::new(Authorizer {
            super_users: [Principal::user("admin")].into(),
            ..Authorizer::default()
        }));
    })
    .await
}

async fn as_user(cluster: &Cluster, user: &str) -> Client {
    let mut client = cluster.client().await;
    assert_eq!(client.log_in(user, &format!("secret of {user}")).await, 0);
    client
}

/// Logs in with the token `id` and the HMAC of the token `hmac_of`.
async fn with_token(cluster: &Cluster, id: &str, hmac_of: &str) -> Option<Client> {
    let (mut client, mechanism) = (cluster.client().await, ScramMechanism::Sha512);
    client.handshake(1, mechanism.name()).await;
    let password = Secret::new(BASE64.encode(key().hmac(hmac_of)));
    let scram = ScramClient::new(mechanism, id, password, "nonce").with_extension("tokenauth=true");
    let proof = scram
        .prove(&client.authenticate(&scram.message()).await.auth_bytes)
        .ok()?;
    let last = client.authenticate(proof.message()).await;
    (last.error_code == 0).then_some(client)
}

async fn described(client: &mut Client) -> Result<Vec<String>, i16> {
    let request = DescribeDelegationTokenRequest::default().with_owners(None);
    let response = client.ask(3, request).await.expect("a response");
    assert!(
        response
            .tokens
            .iter()
            .all(|token| key().verifies(&token.token_id, &token.hmac))
    );
    match response.error_code {
        0 => Ok(response
            .tokens
            .iter()
            .map(|token| token.token_id.to_string())
            .collect()),
        code => Err(code),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_log_in_and_are_shown_only_to_those_with_a_right_to_them() {
    let never = i64::MAX;
    let cluster = start(vec![
        token("admin's", "admin", never),
        token("alice's", "alice", never),
        token("carol's", "carol", never),
        token("dave's", "dave", never),
        token("expired", "alice", 1),
        allow_bob(Operation::Describe, ResourceType::DelegationToken, "carol's"),
        allow_bob(Operation::DescribeTokens, ResourceType::User, "User:dave"),
        allow_bob(Operation::All, ResourceType::User, "User:admin"),
    ])
    .await;
    for (id, hmac_of) in [
        ("alice's", "carol's"),
        ("expired", "expired"),
        ("unknown", "unknown"),
    ] {
        assert!(with_token(&cluster, id, hmac_of).await.is_none(), "{id}");
    }
    let mut delegate = with_token(&cluster, "alice's", "alice's").await.expect("valid");
    assert!(delegate.is_served().await);
    let not_allowed = Err(ErrorCode::DelegationTokenRequestNotAllowed.code());
    assert_eq!(described(&mut delegate).await, not_allowed);
    assert_eq!(
        described(&mut Client::connect(cluster.open).await).await,
        not_allowed
    );

    assert_eq!(
        described(&mut as_user(&cluster, "alice").await)
            .await
            .expect("allowed"),
        ["alice's", "expired"]
    );
    let mut bob = as_user(&cluster, "bob").await;
    assert_eq!(described(&mut bob).await.expect("allowed"), ["carol's", "dave's"]);
    for owner in ["alice", "admin"] {
        let request = CreateDelegationTokenRequest::default()
            .with_owner_principal_type(Some("User".into()))
            .with_owner_principal_name(Some(owner.into()));
        let response = bob.ask(3, request).await.expect("a response");
        assert_eq!(
            response.error_code,
            ErrorCode::DelegationTokenAuthorizationFailed.code()
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_token_loses_its_connections_and_its_unfinished_logins() {
    let mut cluster = start(vec![token("t", "alice", i64::MAX)]).await;
    let mut open = with_token(&cluster, "t", "t").await.expect("valid");
    let (mut client, mechanism) = (cluster.client().await, ScramMechanism::Sha512);
    client.handshake(1, mechanism.name()).await;
    let password = Secret::new(BASE64.encode(key().hmac("t")));
    let scram = ScramClient::new(mechanism, "t", password, "nonce").with_extension("tokenauth=true");
    let proof = scram
        .prove(&client.authenticate(&scram.message()).await.auth_bytes)
        .expect("a challenge");

    commit(&mut cluster, vec![token("t", "alice", 1)]).await;

    assert!(open.is_closed().await);
    assert_eq!(
        client.authenticate(proof.message()).await.error_code,
        ErrorCode::SaslAuthenticationFailed.code()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_are_disabled_without_a_secret_key() {
    let cluster = Cluster::start(settings(), vec![token("t", "alice", i64::MAX)]).await;
    assert!(with_token(&cluster, "t", "t").await.is_none());
    let disabled = Err(ErrorCode::DelegationTokenAuthDisabled.code());
    assert_eq!(described(&mut as_user(&cluster, "alice").await).await, disabled);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letter_keys_need_write_permission_on_the_topic() {
    let cluster = start(vec![
        allow_bob(Operation::AlterConfigs, ResourceType::Group, "g"),
        allow_bob(Operation::Write, ResourceType::Topic, "dlq.own"),
        records::config_record(
            &ConfigResource::Group("g".to_owned()),
            DEAD_LETTER_TOPIC_KEY,
            Some("dlq.other"),
        ),
    ])
    .await;
    let mut bob = as_user(&cluster, "bob").await;
    for (key, value, is_denied) in [
        (DEAD_LETTER_TOPIC_KEY, " dlq.other", true),
        (DEAD_LETTER_COPY_KEY, "true", true),
        (DEAD_LETTER_TOPIC_KEY, "dlq.own", false),
        (DEAD_LETTER_TOPIC_KEY, "", false),
    ] {
        let change = AlterableConfig::default()
            .with_name(key.into())
            .with_value(Some(value.into()));
        let group = AlterConfigsResource::default()
            .with_resource_type(32)
            .with_resource_name("g".into())
            .with_configs(vec![change]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![group]);
        let response = bob.ask(1, request).await.expect("a response");
        let code = response.responses[0].error_code;
        assert_eq!(
            code == ErrorCode::TopicAuthorizationFailed.code(),
            is_denied,
            "{key}={value}: {code}"
        );
    }
}
