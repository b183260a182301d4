//! Starts a real Raft node on logs from below the floor.

use std::path::Path;
use std::sync::Arc;

use metadata::{access, records};
use protocol::features::METADATA_VERSION;
use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::node_server::{Node, NodeServer};
use protocol::grpc::v1::{FeatureRecord, Listener, NodeProcess, ProbeRequest, RegisterBrokerRecord};
use protocol::{ClaimId, ClusterId, DirectoryId, IncarnationId};
use security::acl::{AclBinding, NoAclPolicy, PatternType, Permission};
use tokio::net::TcpListener;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};

use super::*;
use crate::joins_quorum::BootstrapChecks;
use crate::raft::{RaftNode, RaftSettings};

fn node_acl() -> AclBinding {
    AclBinding {
        resource_type: ResourceType::Cluster,
        pattern_type: PatternType::Literal,
        resource_name: CLUSTER.to_owned(),
        principal: Principal::anonymous(),
        host: "192.0.2.1".to_owned(),
        operation: Operation::ClusterAction,
        permission: Permission::Allow,
    }
}

fn authorizer() -> Authorizer {
    Authorizer {
        super_users: [].into(),
        without_acl: NoAclPolicy::Reject,
    }
}

fn identity() -> Arc<NodeIdentity> {
    Arc::new(NodeIdentity {
        cluster_id: ClusterId::new("old").expect("valid"),
        node_id: BrokerId(101),
        directory_id: DirectoryId::random(),
        incarnation: IncarnationId::random(),
        dialer: transport::Dialer::plain(),
        migration: crate::migration_guard::MigrationGuard::default(),
    })
}

async fn start(
    identity: &Arc<NodeIdentity>,
    dir: &Path,
    authorizer: Option<&Authorizer>,
) -> Result<RaftNode, RaftStartError> {
    let voters = [(identity.node_id, "127.0.0.1:1".to_owned())];
    let (checks, settings) = (BootstrapChecks::default(), RaftSettings::default());
    RaftNode::start(
        Arc::clone(identity),
        dir,
        (&voters, "127.0.0.1:1"),
        checks,
        &settings,
        authorizer,
    )
    .await
}

/// Writes a log at `level` with the ACL of [`node_acl`], and a broker that serves clients and nodes on `port` of 127.0.0.2.
async fn write_log(identity: &Arc<NodeIdentity>, dir: &Path, level: i32, port: u16) {
    let node = start(identity, dir, None).await.expect("starts");
    let mut changes = node.role_changes();
    while node.role().lease_until.is_none() {
        assert!(changes.changed().await);
    }
    let feature = FeatureRecord {
        name: METADATA_VERSION.to_owned(),
        level,
    };
    let broker = RegisterBrokerRecord {
        broker_id: 1,
        incarnation_id: IncarnationId::random().to_vec().into(),
        internal_address: format!("127.0.0.2:{port}"),
        listeners: vec![Listener {
            name: "PLAINTEXT".to_owned(),
            host: "127.0.0.2".to_owned(),
            port: port.into(),
            security_protocol: "PLAINTEXT".to_owned(),
        }],
        ..RegisterBrokerRecord::default()
    };
    let records = vec![
        records::cluster_record(&identity.cluster_id, None),
        records::record(Record::Feature(feature)),
        records::record(Record::RegisterBroker(broker)),
        access::acl_record(&node_acl()),
    ];
    let claim = ClaimId::random();
    for entry in [records::claim_entry(claim), records::entry(claim, records)] {
        node.propose(node.role().epoch, &entry)
            .await
            .await
            .expect("committed");
    }
    node.shutdown().await;
}

/// A broker of 0.1.0, as far as a probe shows.
struct OldBroker;

#[tonic::async_trait]
impl Node for OldBroker {
    async fn probe(&self, request: Request<ProbeRequest>) -> Result<Response<ProbeReply>, Status> {
        let mut hello = request.into_inner().hello.unwrap_or_default();
        (hello.node_id, hello.features) = (1, Vec::new());
        Ok(Response::new(ProbeReply {
            hello: Some(hello),
            ..ProbeReply::default()
        }))
    }

    async fn describe_process(&self, _: Request<ProbeRequest>) -> Result<Response<NodeProcess>, Status> {
        Err(Status::unimplemented(""))
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(target_os = "macos", ignore = "macOS has no 127.0.0.2")]
async fn a_running_broker_of_an_old_release_stops_the_start_only_below_the_floor() {
    let listener = TcpListener::bind("127.0.0.2:0").await.expect("a port");
    let port = listener.local_addr().expect("an address").port();
    let server = Server::builder().add_service(NodeServer::new(OldBroker));
    tokio::spawn(server.serve_with_incoming(TcpIncoming::from(listener)));
    for level in [METADATA_FLOOR - 1, METADATA_FLOOR] {
        let (identity, dir) = (identity(), tempfile::tempdir().expect("a directory"));
        write_log(&identity, dir.path(), level.into(), port).await;
        match start(&identity, dir.path(), None).await {
            Ok(node) if level == METADATA_FLOOR => node.shutdown().await,
            Err(RaftStartError::OldRelease(old)) if level < METADATA_FLOOR => {
                assert_eq!(old.node, BrokerId(1));
            }
            other => panic!("level {level}: {:?}", other.err()),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(target_os = "macos", ignore = "macOS has no 127.0.0.2")]
async fn an_old_node_that_the_first_probes_missed_stops_raft_before_an_election() {
    let listener = TcpListener::bind("127.0.0.2:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    let server = Server::builder().add_service(NodeServer::new(OldBroker));
    tokio::spawn(server.serve_with_incoming(TcpIncoming::from(listener)));
    for has_voted in [false, true] {
        let (identity, dir) = (identity(), tempfile::tempdir().expect("a directory"));
        write_log(&identity, dir.path(), (METADATA_FLOOR - 1).into(), 1).await;
        let node = start(&identity, dir.path(), None).await.expect("starts");
        if has_voted {
            assert!(!accepts_vote(&identity, identity.node_id, &address).await);
        } else {
            let mut hello = identity.hello(None);
            (hello.node_id, hello.features) = (1, Vec::new());
            assert!(identity.check(Some(&hello)).is_err());
        }
        node.clone().stop_at_old_release().await;
        let role = node.role();
        let reason = role.failed.expect("Raft has stopped");
        assert!(reason.starts_with("node 1 runs a release before"), "{reason}");
        assert!(!role.leading);
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn acls_that_would_begin_to_lock_a_broker_out_stop_the_start_until_anonymous_is_a_super_user() {
    for level in [ANONYMOUS_NODE_ACLS - 1, ANONYMOUS_NODE_ACLS] {
        let (identity, dir) = (identity(), tempfile::tempdir().expect("a directory"));
        let mut authorizer = authorizer();
        // Nothing listens on port 1.
        write_log(&identity, dir.path(), level.into(), 1).await;
        if level < ANONYMOUS_NODE_ACLS {
            let refused = start(&identity, dir.path(), Some(&authorizer)).await.err();
            let message = refused.expect("a refusal").to_string();
            assert!(message.contains("lock out broker 1 at 127.0.0.2"), "{message}");
            authorizer.super_users.insert(Principal::anonymous());
        }
        let node = start(&identity, dir.path(), Some(&authorizer)).await;
        node.expect("starts").shutdown().await;
    }
}

#[test]
fn a_broker_is_locked_out_unless_an_acl_or_its_machine_admits_it() {
    let mut image = ClusterImage::default();
    image.acls.insert(&node_acl());
    let node = |id, address: &str| (BrokerId(id), vec![address.parse().expect("an address")]);
    let unresolved = (BrokerId(4), Vec::new());
    let brokers = [
        node(1, "192.0.2.1"),
        node(2, "192.0.2.2"),
        node(3, "127.0.0.1"),
        unresolved,
    ];
    let mut authorizer = authorizer();
    assert_eq!(
        locked_out(&image, &authorizer, None, &brokers),
        ["broker 2 at 192.0.2.2"]
    );
    let dedicated = node(101, "192.0.2.9");
    assert_eq!(
        locked_out(&image, &authorizer, Some(&dedicated), &brokers),
        ["broker 2 at 192.0.2.2", "broker 3 at 192.0.2.9"]
    );
    authorizer.super_users = [Principal::anonymous()].into();
    assert!(locked_out(&image, &authorizer, Some(&dedicated), &brokers).is_empty());
}
