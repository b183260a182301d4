//! Access that ends while connections and streams are open: the user is removed, or the broker loses the controllers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base64::{Engine, engine::general_purpose::STANDARD};
use metadata::access;
use prost::Message as _;
use protocol::TopicId;
use protocol::grpc::v1::admin_client::AdminClient;
use protocol::grpc::v1::controller_message::Message;
use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::records_client::RecordsClient;
use protocol::grpc::v1::{
    BrokerState, CommittedEntries, CommittedEntry, DescribeListenerRequest, FetchPartition, FetchRequest,
    FetchResponse, ListBrokersRequest, MetadataEntry, MetadataRecord, PartitionRecord, TopicRecord,
    fetch_partition::Start,
};
use security::acl::{Authorizer, NoAclPolicy};
use security::scram::http::{AUTHENTICATION_INFO, AuthHeaderParameters};
use security::scram::{ScramClient, ScramCredential, ScramMechanism};
use security::{Principal, Secret};
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

use super::client::Client;
use super::cluster::{Cluster, settings};
use crate::fake_controller::SOON;
use crate::whole_broker;

/// A topic without a leader, so that a fetch stream for it stays open.
fn topic() -> Vec<MetadataRecord> {
    let topic_id = bytes::Bytes::from(TopicId::random().to_vec());
    let topic = TopicRecord {
        topic_id: topic_id.clone(),
        name: "orders".to_owned(),
    };
    let partition = PartitionRecord {
        topic_id,
        replicas: vec![2],
        directories: vec![protocol::DirectoryId::random().to_vec().into()],
        isr: vec![2],
        leader: -1,
        ..PartitionRecord::default()
    };
    let records = [Record::Topic(topic), Record::Partition(partition)];
    records
        .map(|record| MetadataRecord { record: Some(record) })
        .into()
}

fn channel(address: SocketAddr) -> Channel {
    Channel::from_shared(format!("http://{address}"))
        .expect("an address")
        .connect_lazy()
}

fn authorized<T>(message: T, authorization: &str) -> Request<T> {
    let mut request = Request::new(message);
    request
        .metadata_mut()
        .insert("authorization", authorization.parse().expect("ASCII"));
    request
}

fn basic(user: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{user}:secret of {user}")))
}

async fn fetch(cluster: &Cluster, user: &str) -> Result<Streaming<FetchResponse>, Status> {
    let request = FetchRequest {
        topic: "orders".to_owned(),
        partitions: vec![FetchPartition {
            partition: 0,
            start: Some(Start::Offset(0)),
        }],
        ..FetchRequest::default()
    };
    let mut client = RecordsClient::new(channel(cluster.secured));
    Ok(client
        .fetch(authorized(request, &basic(user)))
        .await?
        .into_inner())
}

async fn end_of(mut stream: Streaming<FetchResponse>) -> Status {
    loop {
        match timeout(SOON, stream.message()).await.expect("the stream ends") {
            Ok(message) => assert!(message.is_some(), "it ends with an error"),
            Err(status) => return status,
        }
    }
}

async fn list_brokers(
    address: SocketAddr,
    authorization: &str,
) -> Result<tonic::metadata::MetadataMap, Status> {
    let request = authorized(ListBrokersRequest {}, authorization);
    Ok(AdminClient::new(channel(address))
        .list_brokers(request)
        .await?
        .into_parts()
        .0)
}

/// Commits the cluster's first change, and waits until the broker has applied it.
pub(crate) async fn commit(cluster: &mut Cluster, records: Vec<MetadataRecord>) {
    let entry = MetadataEntry {
        format_version: 1,
        claim_id: whole_broker::CLAIM.to_vec().into(),
        records,
        ..MetadataEntry::default()
    };
    let entries = vec![CommittedEntry {
        offset: 2,
        epoch: 1,
        entry: Some(entry.encode_to_vec().into()),
    }];
    let session = &mut cluster.session;
    session
        .send(1, Message::Entries(CommittedEntries { entries }))
        .await;
    session.heartbeat(|heartbeat| heartbeat.applied_offset == 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_password_spares_open_connections_but_not_a_delayed_proof() {
    let (mut cluster, mechanism) = (Cluster::start(settings(), topic()).await, ScramMechanism::Sha512);
    let (mut open, mut delayed) = (cluster.client().await, cluster.client().await);
    assert_eq!(open.log_in("alice", "secret of alice").await, 0);
    delayed.handshake(1, mechanism.name()).await;
    let scram = ScramClient::new(mechanism, "alice", Secret::new("secret of alice"), "nonce");
    let proof = scram
        .prove(&delayed.authenticate(&scram.message()).await.auth_bytes)
        .expect("a challenge");
    let iterations = std::num::NonZeroU32::new(4096).expect("not 0");
    let other = ScramCredential::from_password(mechanism, b"salt".to_vec(), iterations, "other");
    commit(
        &mut cluster,
        vec![access::credential_record("alice", mechanism, Some(&other))],
    )
    .await;

    delayed.authenticate(proof.message()).await;
    assert!(delayed.is_closed().await);
    assert!(open.is_served().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_user_loses_its_connections_its_streams_and_its_cached_password() {
    let mut cluster = Cluster::start(settings(), topic()).await;
    let stream = fetch(&cluster, "alice").await.expect("alice may read");
    let (mut alice, mut bob) = (cluster.client().await, cluster.client().await);
    assert_eq!(alice.log_in("alice", "secret of alice").await, 0);
    assert_eq!(bob.log_in("bob", "secret of bob").await, 0);
    let removals = ScramMechanism::ALL.map(|mechanism| access::credential_record("alice", mechanism, None));
    commit(&mut cluster, removals.into()).await;

    assert!(alice.is_closed().await && bob.is_served().await);
    assert_eq!(end_of(stream).await.code(), Code::Unauthenticated);
    let again = fetch(&cluster, "alice").await.expect_err("she is gone");
    assert_eq!(again.code(), Code::Unauthenticated);
    fetch(&cluster, "bob").await.expect("bob stays");
}

#[tokio::test]
async fn a_broker_without_controllers_serves_only_diagnostics_to_super_users() {
    let session_timeout = Duration::from_secs(300);
    let cluster = Cluster::start_with(settings(), topic(), |config| {
        config.session_timeout = session_timeout;
        config.authorizer = Some(Arc::new(Authorizer {
            super_users: [Principal::user("bob")].into(),
            without_acl: NoAclPolicy::Allow,
        }));
    })
    .await;
    let stream = fetch(&cluster, "alice").await.expect("alice may read");
    let (mut alice, mut anonymous) = (cluster.client().await, Client::connect(cluster.open).await);
    assert_eq!(alice.log_in("alice", "secret of alice").await, 0);
    assert!(alice.is_served().await && anonymous.is_served().await);

    // The fake controller responds to no heartbeat.
    tokio::time::pause();
    tokio::time::advance(session_timeout).await;
    tokio::time::resume();

    let ended = end_of(stream).await;
    assert!(
        ended.code() == Code::Unavailable && ended.message().contains("controllers"),
        "{ended}"
    );
    assert!(!alice.is_served().await && !anonymous.is_served().await);
    // Carol may have been added since, and bob's password may have changed.
    for user in ["alice", "bob", "carol"] {
        let rejected = fetch(&cluster, user).await.expect_err("stale metadata");
        assert_eq!(rejected.code(), Code::Unavailable, "{user}");
    }
    list_brokers(cluster.secured, &basic("alice"))
        .await
        .expect_err("no super user");
    list_brokers(cluster.secured, &basic("bob"))
        .await
        .expect("a super user");
}

#[tokio::test]
async fn the_last_known_users_apply_until_the_grace_period_ends() {
    let (session_timeout, grace) = (Duration::from_secs(100), Duration::from_secs(300));
    let cluster = Cluster::start_with(settings(), topic(), |config| {
        (config.session_timeout, config.stale_metadata_grace) = (session_timeout, grace);
    })
    .await;
    let pass = async |time| {
        tokio::time::pause();
        tokio::time::advance(time).await;
        tokio::time::resume();
    };
    pass(session_timeout).await;
    let stream = fetch(&cluster, "alice")
        .await
        .expect("the last known users apply");
    let mut alice = cluster.client().await;
    assert_eq!(alice.log_in("alice", "secret of alice").await, 0);
    assert!(alice.is_served().await);

    pass(grace).await;
    assert_eq!(end_of(stream).await.code(), Code::Unavailable);
    assert!(!alice.is_served().await);
}

#[tokio::test]
async fn a_delayed_heartbeat_response_does_not_extend_access() {
    let session_timeout = Duration::from_mins(50);
    let mut cluster = Cluster::start_with(settings(), topic(), |config| {
        config.session_timeout = session_timeout;
    })
    .await;
    let open = cluster.open;
    let is_stale = async || {
        let mut admin = AdminClient::new(channel(open));
        let listener = admin.describe_listener(DescribeListenerRequest {}).await;
        listener.expect("it is always served").into_inner().stale_metadata
    };
    assert!(!is_stale().await);
    let response = |sent_after_ms| {
        Message::State(BrokerState {
            caught_up: true,
            committed_offset: 1,
            heartbeat_sent_after_ms: Some(sent_after_ms),
            ..BrokerState::default()
        })
    };
    let mut sent_after_ms = 0;
    // Responses keep arriving, but they belong to the start of the session.
    for offset in 2..5 {
        tokio::time::pause();
        tokio::time::advance(session_timeout * 2 / 5).await;
        tokio::time::resume();
        cluster.session.send(1, response(0)).await;
        sent_after_ms = commit_empty_entry(&mut cluster, offset).await;
    }
    assert!(is_stale().await);
    let rejected = fetch(&cluster, "alice").await.expect_err("stale metadata");
    assert_eq!(rejected.code(), Code::Unavailable);

    cluster.session.send(1, response(sent_after_ms)).await;
    commit_empty_entry(&mut cluster, 5).await;
    fetch(&cluster, "alice").await.expect("the stream has caught up");
}

/// Waits until the broker has applied the entry, and so has read all earlier messages. Returns the heartbeat's send time.
async fn commit_empty_entry(cluster: &mut Cluster, offset: i64) -> u64 {
    let entries = vec![CommittedEntry {
        offset,
        epoch: 1,
        entry: None,
    }];
    cluster
        .session
        .send(1, Message::Entries(CommittedEntries { entries }))
        .await;
    let applied = cluster
        .session
        .heartbeat(|heartbeat| heartbeat.applied_offset == offset);
    applied.await.sent_after_ms
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scram_exchange_over_grpc_authenticates_one_call() {
    let mechanism = ScramMechanism::Sha512;
    let mut sasl = settings();
    sasl.mechanisms = vec![security::sasl::SaslMechanism::Scram(mechanism)];
    let cluster = Cluster::start(sasl, Vec::new()).await;
    let parameters = |metadata: &tonic::metadata::MetadataMap, name: &str| {
        let text = metadata.get(name)?.to_str().ok()?;
        AuthHeaderParameters::parse(text.trim_start_matches(mechanism.name()))
    };
    let rejected = list_brokers(cluster.secured, "None").await.expect_err("no login");
    let offered: Vec<_> = rejected.metadata().get_all("www-authenticate").iter().collect();
    assert_eq!(
        offered,
        [
            "Basic realm=\"ottla\", charset=\"UTF-8\"",
            "SCRAM-SHA-512 realm=\"ottla\""
        ]
    );
    for (password, is_right) in [("secret of alice", true), ("secret of bob", false)] {
        let client = ScramClient::new(mechanism, "alice", Secret::new(password), "nonce");
        let first = AuthHeaderParameters {
            sid: None,
            data: client.message(),
        };
        let disabled = list_brokers(cluster.secured, &first.with_scheme(ScramMechanism::Sha256)).await;
        assert_eq!(
            parameters(disabled.expect_err("not enabled").metadata(), "www-authenticate"),
            None
        );

        let challenge = list_brokers(cluster.secured, &first.with_scheme(mechanism)).await;
        let challenge = parameters(
            challenge.expect_err("no proof yet").metadata(),
            "www-authenticate",
        );
        let AuthHeaderParameters { sid, data } = challenge.expect("a challenge");
        let proof = client.prove(&data).expect("a valid challenge");
        let last = AuthHeaderParameters {
            sid,
            data: proof.message().to_vec(),
        }
        .with_scheme(mechanism);
        let response = list_brokers(cluster.secured, &last).await;
        assert_eq!(response.is_ok(), is_right, "{response:?}");
        if let Ok(metadata) = response {
            let info = parameters(&metadata, AUTHENTICATION_INFO).expect("the broker's proof");
            assert_eq!(proof.check(&info.data), Ok(()));
        }
        let replayed = list_brokers(cluster.secured, &last).await.expect_err("used");
        assert_eq!(replayed.code(), Code::Unauthenticated);
    }
}
