//! SASL requests on a listener without SASL, SCRAM credentials and client quotas.

use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, DescribeClientQuotasRequest,
    DescribeUserScramCredentialsRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
    alter_client_quotas_request::{EntityData, EntryData, OpData},
    alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion},
    describe_client_quotas_request::ComponentData,
    describe_user_scram_credentials_request::UserName,
};
use protocol::ErrorCode;

use harness::{Client, DevNode, text};

const SHA_256: i8 = 1;

/// The listener has no SASL, so the handshake gets an error and the connection stays usable.
pub(crate) fn sasl_handshake(node: &DevNode, version: i16) {
    let mut client = node.client();
    let request = SaslHandshakeRequest::default().with_mechanism(text("PLAIN"));
    for _ in 0..2 {
        let response = client.call(version, &request);
        assert_eq!(response.error_code, ErrorCode::IllegalSaslState.code());
    }
}

pub(crate) fn sasl_authenticate(node: &DevNode, version: i16) {
    let request = SaslAuthenticateRequest::default().with_auth_bytes(b"\0alice\0secret".as_slice().into());
    let response = node.client().call(version, &request);
    assert_eq!(response.error_code, ErrorCode::IllegalSaslState.code());
}

fn upsertion(user: &str) -> ScramCredentialUpsertion {
    ScramCredentialUpsertion::default()
        .with_name(text(user))
        .with_mechanism(SHA_256)
        .with_iterations(4096)
        .with_salt(b"salt".as_slice().into())
        .with_salted_password(vec![7; 32].into())
}

fn deletion(user: &str) -> ScramCredentialDeletion {
    ScramCredentialDeletion::default()
        .with_name(text(user))
        .with_mechanism(SHA_256)
}

fn alter_credentials(
    client: &mut Client,
    version: i16,
    request: &AlterUserScramCredentialsRequest,
) -> Vec<i16> {
    let results = client.call(version, request).results;
    results.iter().map(|result| result.error_code).collect()
}

pub(crate) fn alter_user_scram_credentials(node: &DevNode, version: i16) {
    let mut client = node.client();
    let set = AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion("altered")]);
    assert_eq!(alter_credentials(&mut client, version, &set), [0]);
    let remove = AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion("altered")]);
    assert_eq!(alter_credentials(&mut client, version, &remove), [0]);
    let gone = ErrorCode::ResourceNotFound.code();
    assert_eq!(alter_credentials(&mut client, version, &remove), [gone]);
    let both = set.with_deletions(vec![deletion("altered")]);
    let twice = ErrorCode::DuplicateResource.code();
    assert_eq!(alter_credentials(&mut client, version, &both), [twice]);
}

pub(crate) fn describe_user_scram_credentials(node: &DevNode, version: i16) {
    let mut client = node.client();
    let set = AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion("described")]);
    assert_eq!(alter_credentials(&mut client, version, &set), [0]);
    let mut ask = |users: &[&str]| {
        let users = users.iter().map(|user| UserName::default().with_name(text(user)));
        let request = DescribeUserScramCredentialsRequest::default().with_users(Some(users.collect()));
        let response = client.call(version, &request);
        assert_eq!(response.error_code, 0);
        response.results
    };
    let known = ask(&["described"]).remove(0);
    let info = &known.credential_infos[0];
    assert_eq!(
        (known.error_code, info.mechanism, info.iterations),
        (0, SHA_256, 4096)
    );
    assert!(ask(&[]).contains(&known), "none named are all");
    let unknown = ask(&["nobody"]).remove(0).error_code;
    assert_eq!(unknown, ErrorCode::ResourceNotFound.code());
    let twice = ask(&["described", "described"]).remove(0).error_code;
    assert_eq!(twice, ErrorCode::DuplicateResource.code());
}

/// Sets (`Some`) or removes a user's quota, and returns the error code.
fn alter_quota(client: &mut Client, version: i16, user: Option<&str>, value: Option<f64>) -> i16 {
    let entity = EntityData::default()
        .with_entity_type(text("user"))
        .with_entity_name(user.map(text));
    let op = OpData::default()
        .with_key(text("producer_byte_rate"))
        .with_value(value.unwrap_or_default())
        .with_remove(value.is_none());
    let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![op]);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    let response = client.call(version, &request).entries.remove(0);
    assert_eq!(response.entity[0].entity_name, user.map(text));
    response.error_code
}

pub(crate) fn alter_client_quotas(node: &DevNode, version: i16) {
    let mut client = node.client();
    let invalid = ErrorCode::InvalidRequest.code();
    for (user, value, expected) in [
        (Some("altered"), Some(1024.0), 0),
        (Some("altered"), None, 0),
        (Some("altered"), Some(0.0), invalid),
        (Some(""), Some(1024.0), invalid),
    ] {
        let found = alter_quota(&mut client, version, user, value);
        assert_eq!(found, expected, "{user:?} {value:?}");
    }
}

pub(crate) fn describe_client_quotas(node: &DevNode, version: i16) {
    let mut client = node.client();
    // The quota is so high that it slows down no other test.
    let value = 1e12 + f64::from(version);
    assert_eq!(
        alter_quota(&mut client, version, Some("described"), Some(value)),
        0
    );
    let mut ask = |kind: &str, user: &str| {
        let component = ComponentData::default()
            .with_entity_type(text(kind))
            .with_match(Some(text(user)));
        let request = DescribeClientQuotasRequest::default().with_components(vec![component]);
        client.call(version, &request)
    };
    let found = ask("user", "described").entries.unwrap().remove(0);
    assert_eq!(found.entity[0].entity_type, text("user"));
    assert_eq!(found.values[0].key, text("producer_byte_rate"));
    assert!((found.values[0].value - value).abs() < 1e-9);
    assert_eq!(ask("user", "nobody").entries, Some(vec![]));
    let refused = ask("planet", "earth");
    assert_eq!(
        (refused.error_code, refused.entries),
        (ErrorCode::UnsupportedVersion.code(), None)
    );
}
