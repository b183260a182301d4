//! Tests of successful logins, and of attempts to use the broker without one.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::BufMut;
use kafka_protocol::messages::ApiVersionsRequest;
use kafka_protocol::protocol::StrBytes;
use protocol::ErrorCode;
use protocol::grpc::v1::ListTopicsRequest;
use protocol::grpc::v1::admin_client::AdminClient;
use security::Secret;
use security::sasl::SaslSettings;
use security::scram::{ScramClient, ScramMechanism};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::Code;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;

use super::client::Client;
use super::cluster::{Cluster, DELAY, settings};
use crate::fake_controller::SOON;

const FAILED: i16 = ErrorCode::SaslAuthenticationFailed.code();
const OUT_OF_TURN: i16 = ErrorCode::IllegalSaslState.code();

/// The `security` crate tests for flaws such as CVE-2024-56128. This test checks only that the broker passes the SASL
/// messages and responses correctly.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_mechanism_authenticates_a_client() {
    let cluster = Cluster::start(settings(), Vec::new()).await;
    let mut plain = cluster.client().await;
    assert_eq!(plain.log_in("alice", "secret of alice").await, 0);
    assert!(plain.is_served().await);

    for mechanism in ScramMechanism::ALL {
        let mut client = cluster.client().await;
        let versions = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str("test"))
            .with_client_software_version(StrBytes::from_static_str("1"));
        let known = client.ask(3, versions).await.expect("answered");
        let known: Vec<_> = known.api_keys.iter().map(|api| api.api_key).collect();
        assert!(known.contains(&17) && known.contains(&36), "{known:?}");
        assert_eq!(client.handshake(1, mechanism.name()).await.error_code, 0);
        let scram = ScramClient::new(mechanism, "alice", Secret::new("secret of alice"), "nonce");
        let challenge = client.authenticate(&scram.message()).await;
        let proof = scram
            .prove(&challenge.auth_bytes)
            .expect("a server as it should be");
        let last = client.authenticate(proof.message()).await;
        assert_eq!((last.error_code, last.session_lifetime_ms), (0, 0));
        assert_eq!(proof.check(&last.auth_bytes), Ok(()));
        assert!(client.is_served().await);
    }

    // Like librdkafka and kafka-python before 2.0: after a version 0 handshake, SASL tokens have no request header.
    let mut old = cluster.client().await;
    assert_eq!(old.handshake(0, "PLAIN").await.error_code, 0);
    old.send(b"\0alice\0secret of alice");
    assert_eq!(old.receive().await.as_deref(), Some(&b""[..]));
    assert!(old.is_served().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_logins_are_delayed_get_a_generic_error_and_disconnect() {
    let cluster = Cluster::start(settings(), Vec::new()).await;
    let mut texts = Vec::new();
    for message in [
        &b"\0alice\0secret of bob"[..],
        b"\0nobody\0secret of alice",
        b"bob\0alice\0secret of alice",
        b"\0alice\0",
        b"\xff",
    ] {
        let mut client = cluster.client().await;
        client.handshake(1, "PLAIN").await;
        let requested = Instant::now();
        let response = client.authenticate(message).await;
        assert!(requested.elapsed() >= DELAY);
        assert_eq!(response.error_code, FAILED);
        texts.push(response.error_message);
        assert!(client.is_closed().await);
    }
    texts.dedup();
    assert_eq!(texts.len(), 1, "{texts:?}");

    // Malformed or wrong SCRAM messages get an error response too.
    for message in [&b"n,,n=alice"[..], b"", b"n,a=bob,n=alice,r=nonce"] {
        let mut client = cluster.client().await;
        client.handshake(1, "SCRAM-SHA-256").await;
        assert_eq!(client.authenticate(message).await.error_code, FAILED);
    }
    let mut client = cluster.client().await;
    let response = client.handshake(1, "GSSAPI").await;
    let names: Vec<_> = response.mechanisms.iter().map(StrBytes::as_str).collect();
    assert_eq!(names, ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]);
    assert_eq!(response.error_code, ErrorCode::UnsupportedSaslMechanism.code());
    assert!(client.is_closed().await);
}

/// CVE-2022-34917, CVE-2026-111115: an unauthenticated client gets no service and cannot make the broker allocate
/// memory.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unauthenticated_clients_are_not_served() {
    let cluster = Cluster::start(settings(), Vec::new()).await;
    assert!(!cluster.client().await.is_served().await);
    let mut early = cluster.client().await;
    assert_eq!(
        early.authenticate(b"\0alice\0secret of alice").await.error_code,
        OUT_OF_TURN
    );
    assert!(early.is_closed().await);
    let mut half_way = cluster.client().await;
    half_way.handshake(1, "PLAIN").await;
    assert!(!half_way.is_served().await);
    let mut late = cluster.client().await;
    late.handshake(1, "PLAIN").await;
    let versions = late.ask(0, ApiVersionsRequest::default()).await;
    assert_eq!(versions.expect("answered").error_code, OUT_OF_TURN);
    assert!(late.is_closed().await);
    let mut twice = cluster.client().await;
    assert!(twice.ask(0, ApiVersionsRequest::default()).await.is_some());
    assert!(twice.ask(0, ApiVersionsRequest::default()).await.is_none());
    let mut misrouted = cluster.client().await;
    // ApiVersions 5 from software "a" in version "1", which expects node 9 of cluster "x".
    misrouted.send(b"\0\x12\0\x05\0\0\0\x07\xff\xff\0\x02a\x021\x02x\0\0\0\x09\0");
    let response = misrouted.receive().await.expect("answered");
    assert_eq!(response[4..6], 129_i16.to_be_bytes(), "REBOOTSTRAP_REQUIRED");
    assert!(misrouted.is_closed().await);

    let mut large = cluster.client().await;
    large.send(&vec![0; 10_001]);
    assert!(large.is_closed().await);
    // A version 2 request header that declares a million tagged fields.
    let mut tags = vec![0, 18, 0, 3, 0, 0, 0, 7, 0xff, 0xff];
    tags.put_slice(&[0xc0, 0x84, 0x3d]);
    tags.resize(9_000, 0);
    let mut many = cluster.client().await;
    many.send(&tags);
    assert!(many.is_closed().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unexpected_login_is_rejected_without_disconnecting() {
    let cluster = Cluster::start(settings(), Vec::new()).await;
    let mut logged_in = cluster.client().await;
    assert_eq!(logged_in.log_in("alice", "secret of alice").await, 0);
    for mut client in [Client::connect(cluster.open).await, logged_in] {
        assert_eq!(client.handshake(1, "PLAIN").await.error_code, OUT_OF_TURN);
        assert_eq!(
            client.authenticate(b"\0bob\0secret of bob").await.error_code,
            OUT_OF_TURN
        );
        assert!(client.is_served().await);
    }
}

/// KIP-368. Kafka's bugs kafka#7784 and #12179 each missed one of the ways to log in.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_session_must_reauthenticate_or_is_disconnected() {
    let lifetime = Duration::from_millis(400);
    let settings = SaslSettings {
        max_reauth: Some(lifetime),
        ..settings()
    };
    let cluster = Cluster::start(settings, Vec::new()).await;
    let mut renewed = cluster.client().await;
    renewed.handshake(1, "PLAIN").await;
    let response = renewed.authenticate(b"\0alice\0secret of alice").await;
    assert_eq!(response.session_lifetime_ms, 400);
    assert!(renewed.is_served().await);
    assert_eq!(renewed.log_in("alice", "secret of alice").await, 0);
    assert!(renewed.is_served().await);

    let mut other = cluster.client().await;
    assert_eq!(other.log_in("alice", "secret of alice").await, 0);
    assert_eq!(
        other.log_in("bob", "secret of bob").await,
        FAILED,
        "it is alice's connection"
    );
    assert!(other.is_closed().await);

    for version in [0, 1] {
        let mut idle = cluster.client().await;
        idle.handshake(version, "PLAIN").await;
        let token = b"\0alice\0secret of alice";
        if version == 0 {
            idle.send(token);
            idle.receive().await.expect("logged in");
        } else {
            idle.authenticate(token).await;
        }
        let began = Instant::now();
        while idle.is_served().await {
            assert!(began.elapsed() < SOON, "it is served for ever");
        }
        assert!(began.elapsed() >= lifetime / 2, "{:?}", began.elapsed());
    }
}

async fn get(address: SocketAddr, path: &str, authorization: &str) -> String {
    let mut stream = TcpStream::connect(address).await.expect("the port is open");
    let request = format!("GET {path} HTTP/1.1\r\nHost: test\r\n{authorization}Connection: close\r\n\r\n");
    stream
        .write_all(request.as_bytes())
        .await
        .expect("loopback works");
    let mut response = String::new();
    stream
        .read_to_string(&mut response)
        .await
        .expect("loopback works");
    response
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn http_and_grpc_require_the_same_credentials() {
    let cluster = Cluster::start(settings(), Vec::new()).await;
    let secured = cluster.secured;
    for open in ["/livez", "/readyz"] {
        assert!(get(secured, open, "").await.starts_with("HTTP/1.1 200"), "{open}");
    }
    let refused = get(secured, "/metrics", "").await;
    assert!(refused.starts_with("HTTP/1.1 401"), "{refused}");
    assert!(refused.contains("www-authenticate: Basic"), "{refused}");
    // alice:secret of alice
    let alice = "Basic YWxpY2U6c2VjcmV0IG9mIGFsaWNl";
    let header = format!("Authorization: {alice}\r\n");
    for _ in 0..2 {
        assert!(
            get(secured, "/metrics", &header)
                .await
                .starts_with("HTTP/1.1 200")
        );
    }
    for wrong in [
        "Basic YWxpY2U6",
        "Basic x",
        "Bearer a.b.c",
        "Digest x",
        "Basic",
        "",
    ] {
        let header = format!("Authorization: {wrong}\r\n");
        assert!(
            get(secured, "/metrics", &header)
                .await
                .starts_with("HTTP/1.1 401"),
            "{wrong}"
        );
    }

    let channel = Channel::from_shared(format!("http://{secured}")).expect("an address");
    let mut admin = AdminClient::new(channel.connect().await.expect("the port is open"));
    let request = || tonic::Request::new(ListTopicsRequest::default());
    let refused = admin.list_topics(request()).await.expect_err("nobody asks");
    assert_eq!(refused.code(), Code::Unauthenticated);
    let mut named = request();
    let alice = MetadataValue::from_static(alice);
    named.metadata_mut().insert("authorization", alice);
    admin.list_topics(named).await.expect("alice asks");
}
