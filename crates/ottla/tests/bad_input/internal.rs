//! Invalid peers on the inter-broker and controller ports: a node of another cluster, a broker with a stale broker
//! epoch, and a leader with a stale leader epoch.

use std::net::SocketAddr;

use bytes::Bytes;
use kafka_protocol::messages::MetadataRequest;
use protocol::{
    DirectoryId, ErrorCode, IncarnationId, LOWEST_INTERNAL_VERSION,
    features::{SUPPORTED, SupportedFeatureRange},
    grpc::v1::{
        AlterPartition, AlterPartitionsReply, AlterPartitionsRequest, FollowerMessage, InternalHello,
        IsrMember, KafkaError, ListBrokersRequest, PartitionFetch, ProbeRequest, RaftAppendRequest,
        RaftVoteRequest, ReplicationHello, admin_client::AdminClient, controller_client::ControllerClient,
        node_client::NodeClient, raft_client::RaftClient, replication_client::ReplicationClient,
    },
};
use tokio::runtime::Runtime;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Code, Status,
    transport::{Channel, Endpoint},
};

use super::{fixture::BadInputFixture, ground::Topic};

/// The offset of the inter-broker port from the client port in `ottla dev`.
const BROKER: u16 = 10_000;
/// The offset of the controller's port from the client port in `ottla dev`.
const CONTROLLER: u16 = 10_100;
const CLIENTS: u16 = 0;

/// A gRPC client for one node's ports.
struct Talk {
    runtime: Runtime,
    address: SocketAddr,
    cluster_id: String,
}

impl Talk {
    fn with(fixture: &BadInputFixture) -> Self {
        let everything = MetadataRequest::default().with_topics(Some(Vec::new()));
        let cluster_id = fixture.client().call(12, &everything).cluster_id;
        Self {
            runtime: tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .unwrap(),
            address: fixture.node.address(),
            cluster_id: cluster_id.unwrap().to_string(),
        }
    }

    fn channel(&self, distance: u16) -> Channel {
        let mut address = self.address;
        address.set_port(address.port() + distance);
        let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
        let connecting = endpoint.connect();
        self.runtime.block_on(connecting).unwrap()
    }

    /// The handshake of a node 9 in this cluster.
    fn hello(&self) -> InternalHello {
        InternalHello {
            cluster_id: self.cluster_id.clone(),
            node_id: 9,
            directory_id: DirectoryId::random().to_vec().into(),
            incarnation_id: IncarnationId::random().to_vec().into(),
            protocol_version: LOWEST_INTERNAL_VERSION,
            expected_node_id: 1,
            features: SUPPORTED.iter().map(SupportedFeatureRange::to_wire).collect(),
            ..InternalHello::default()
        }
    }

    /// The handshake of a member of the controller quorum.
    fn member_hello(&self) -> InternalHello {
        let mut node = NodeClient::new(self.channel(CONTROLLER));
        let hello = Some(self.hello());
        let probed = self.runtime.block_on(node.probe(ProbeRequest { hello })).unwrap();
        InternalHello {
            expected_raft_id: probed.into_inner().quorum.map(|quorum| quorum.raft_id),
            ..self.hello()
        }
    }

    /// Broker 1's epoch.
    fn broker_epoch(&self) -> i64 {
        let mut admin = AdminClient::new(self.channel(CLIENTS));
        let listed = admin.list_brokers(ListBrokersRequest::default());
        let listed = self.runtime.block_on(listed).unwrap().into_inner();
        let own = listed.brokers.iter().find(|broker| broker.broker_id == 1);
        own.unwrap().broker_epoch
    }

    fn probe(&self, distance: u16, hello: InternalHello) -> Result<(), Status> {
        let mut node = NodeClient::new(self.channel(distance));
        let probed = node.probe(ProbeRequest { hello: Some(hello) });
        self.runtime.block_on(probed).map(drop)
    }

    /// The first message of a replication stream, in which a follower requests the topic's only partition.
    fn fetch(&self, topic: &Topic, node_id: i32, broker_epoch: i64, leader_epoch: i32) -> FollowerMessage {
        let hello = InternalHello {
            node_id,
            ..self.hello()
        };
        FollowerMessage {
            hello: Some(ReplicationHello {
                hello: Some(hello),
                broker_epoch,
                tells_log_start: false,
                catching_up: false,
            }),
            fetches: vec![PartitionFetch {
                topic_id: topic.id.as_bytes().to_vec().into(),
                leader_epoch,
                generation: 1,
                last_epoch: -1,
                ..PartitionFetch::default()
            }],
            credit: 1 << 20,
            ..FollowerMessage::default()
        }
    }

    /// Opens a replication stream with this message. Returns the leader's error code for the partition, or the status
    /// with which it rejects the stream.
    fn replicate(&self, first: FollowerMessage) -> Result<i32, Status> {
        let mut replication = ReplicationClient::new(self.channel(BROKER));
        self.runtime.block_on(async {
            let (sender, messages) = tokio::sync::mpsc::channel(1);
            sender.send(first).await.unwrap();
            let mut answers = replication
                .replicate(ReceiverStream::new(messages))
                .await?
                .into_inner();
            loop {
                let response = answers.message().await?.expect("the leader goes on");
                if let Some(data) = response.data.first() {
                    return Ok(data.error);
                }
            }
        })
    }
}

fn refused(
    row: &str,
    fixture: &BadInputFixture,
    result: Result<impl std::fmt::Debug, Status>,
    code: Code,
    says: &str,
) {
    let status = result.expect_err(row);
    assert_eq!(status.code(), code, "{row}: {status:?}");
    assert!(status.message().contains(says), "{row}: {status:?}");
    fixture.after(row, &format!("{code:?}: {}", status.message()));
}

#[test]
fn nodes_with_a_mismatched_handshake_are_rejected() {
    let fixture = BadInputFixture::shared();
    let talk = Talk::with(&fixture);
    let wrong: [(&str, InternalHello, &str); 3] = [
        (
            "a node of another cluster",
            InternalHello {
                cluster_id: "somebody-else-s".to_owned(),
                ..talk.hello()
            },
            "belongs to cluster somebody-else-s",
        ),
        (
            "a node that speaks another version",
            InternalHello {
                protocol_version: 99,
                ..talk.hello()
            },
            "supports versions 99 to 99",
        ),
        (
            "a node that wants another one",
            InternalHello {
                expected_node_id: 5,
                ..talk.hello()
            },
            "expected to reach node 5",
        ),
    ];
    let precondition = Code::FailedPrecondition;
    for (who, hello, says) in wrong {
        for (port, distance) in [("a broker", BROKER), ("a controller", CONTROLLER)] {
            let row = format!("{who} probes {port}");
            refused(
                &row,
                &fixture,
                talk.probe(distance, hello.clone()),
                precondition,
                says,
            );
        }
        let greeting = FollowerMessage {
            hello: Some(ReplicationHello {
                hello: Some(hello.clone()),
                broker_epoch: talk.broker_epoch(),
                tells_log_start: false,
                catching_up: false,
            }),
            ..FollowerMessage::default()
        };
        refused(
            &format!("{who} follows"),
            &fixture,
            talk.replicate(greeting),
            precondition,
            says,
        );
        let mut raft = RaftClient::new(talk.channel(CONTROLLER));
        let append = raft.append_entries(RaftAppendRequest {
            hello: Some(hello.clone()),
            payload: Bytes::new(),
        });
        let appended = talk.runtime.block_on(append);
        refused(
            &format!("{who} appends to the metadata log"),
            &fixture,
            appended,
            precondition,
            says,
        );
        let vote = raft.vote(RaftVoteRequest {
            hello: Some(hello),
            payload: Bytes::new(),
        });
        let voted = talk.runtime.block_on(vote);
        refused(
            &format!("{who} asks for a vote"),
            &fixture,
            voted,
            precondition,
            says,
        );
    }
    assert!(talk.probe(BROKER, talk.hello()).is_ok(), "what fits is answered");
}

#[test]
fn malformed_raft_messages_are_rejected() {
    let fixture = BadInputFixture::shared();
    let talk = Talk::with(&fixture);
    let mut raft = RaftClient::new(talk.channel(CONTROLLER));
    for (what, payload) in [
        ("empty", &b""[..]),
        ("noise", b"\x00\x01\xff noise"),
        ("a head of 4 GiB", b"\xff\xff\xff\xff{}"),
        ("an empty head", b"\0\0\0\x02{}"),
    ] {
        let payload = Bytes::from_static(payload);
        let append = RaftAppendRequest {
            hello: Some(talk.member_hello()),
            payload: payload.clone(),
        };
        let appended = talk.runtime.block_on(raft.append_entries(append));
        let invalid = Code::InvalidArgument;
        refused(&format!("Raft append, {what}"), &fixture, appended, invalid, "");
        let vote = RaftVoteRequest {
            hello: Some(talk.member_hello()),
            payload,
        };
        let voted = talk.runtime.block_on(raft.vote(vote));
        refused(&format!("Raft vote, {what}"), &fixture, voted, invalid, "");
    }
}

#[test]
fn forged_replication_requests_are_rejected() {
    let fixture = BadInputFixture::shared();
    let talk = Talk::with(&fixture);
    let topic = fixture.topic("forged-replication");
    let epoch = talk.broker_epoch();
    let follow = |node_id, broker_epoch, leader_epoch| {
        talk.replicate(talk.fetch(&topic, node_id, broker_epoch, leader_epoch))
    };
    refused(
        "replication by a broker that nobody registered",
        &fixture,
        follow(9, epoch, 0),
        Code::Unavailable,
        "is not in this broker's metadata yet",
    );
    refused(
        "replication by an earlier run of a broker",
        &fixture,
        follow(1, epoch - 1, 0),
        Code::FailedPrecondition,
        "stale broker epoch",
    );
    refused(
        "replication in leader epoch −1",
        &fixture,
        follow(1, epoch, -1),
        Code::InvalidArgument,
        "leader_epoch is -1",
    );
    let expected = ErrorCode::UnknownLeaderEpoch;
    assert_eq!(follow(1, epoch, 7).unwrap(), i32::from(expected.code()));
    fixture.after(
        "replication in leader epoch 7, the current one is 0",
        expected.name(),
    );
    // Stale epochs are tested in `brokers.rs`.
}

/// The error code that the leader, broker 1, returns to a follower that sends `leader_epoch` as the current epoch.
pub(crate) fn replicate_in(fixture: &BadInputFixture, topic: &Topic, leader_epoch: i32) -> i32 {
    let talk = Talk::with(fixture);
    let fetch = talk.fetch(topic, 1, talk.broker_epoch(), leader_epoch);
    talk.replicate(fetch).unwrap()
}

/// A valid AlterPartition entry from the topic's leader that changes nothing.
fn sound(topic: &Topic, broker_epoch: i64) -> AlterPartition {
    AlterPartition {
        topic_id: topic.id.as_bytes().to_vec().into(),
        new_isr: vec![IsrMember {
            broker_id: 1,
            broker_epoch,
        }],
        ..AlterPartition::default()
    }
}

fn code_of(error: Option<KafkaError>) -> ErrorCode {
    let code = i16::try_from(error.unwrap_or_default().code).unwrap();
    ErrorCode::from_code(code).unwrap()
}

#[test]
fn forged_isr_changes_are_rejected() {
    let fixture = BadInputFixture::shared();
    let talk = Talk::with(&fixture);
    let topic = fixture.topic("forged-isr");
    let epoch = talk.broker_epoch();
    let mut controller = ControllerClient::new(talk.channel(CONTROLLER));
    let mut alter = |broker_id, broker_epoch, requested_change: AlterPartition| -> AlterPartitionsReply {
        let request = AlterPartitionsRequest {
            deletion: None,
            broker_id,
            broker_epoch,
            partitions: vec![requested_change],
        };
        let altered = controller.alter_partitions(request);
        talk.runtime.block_on(altered).unwrap().into_inner()
    };
    let member = |broker_id, broker_epoch| IsrMember {
        broker_id,
        broker_epoch,
    };
    let requested_change = |change: &dyn Fn(&mut AlterPartition)| {
        let mut requested_change = sound(&topic, epoch);
        change(&mut requested_change);
        requested_change
    };
    for (what, forged, expected) in [
        (
            "leader epoch −1",
            requested_change(&|w| w.leader_epoch = -1),
            ErrorCode::FencedLeaderEpoch,
        ),
        // Kafka returns this too: a controller whose state is older than the leader's cannot be the active one.
        (
            "leader epoch 7",
            requested_change(&|w| w.leader_epoch = 7),
            ErrorCode::NotController,
        ),
        (
            "partition epoch −1",
            requested_change(&|w| w.partition_epoch = -1),
            ErrorCode::InvalidUpdateVersion,
        ),
        (
            "partition epoch 7",
            requested_change(&|w| w.partition_epoch = 7),
            ErrorCode::NotController,
        ),
        (
            "an empty ISR",
            requested_change(&|w| w.new_isr.clear()),
            ErrorCode::InvalidRequest,
        ),
        (
            "a member that is no replica",
            requested_change(&|w| w.new_isr.push(member(9, 1))),
            ErrorCode::InvalidRequest,
        ),
        (
            "a member twice",
            requested_change(&|w| w.new_isr.push(member(1, epoch))),
            ErrorCode::InvalidRequest,
        ),
        (
            "a member's earlier run",
            requested_change(&|w| w.new_isr = vec![member(1, epoch - 1)]),
            ErrorCode::IneligibleReplica,
        ),
        (
            "a topic that is not there",
            requested_change(&|w| w.topic_id = vec![7; 16].into()),
            ErrorCode::UnknownTopicId,
        ),
        (
            "a topic id of 3 bytes",
            requested_change(&|w| w.topic_id = vec![7; 3].into()),
            ErrorCode::UnknownTopicId,
        ),
        (
            "partition −1",
            requested_change(&|w| w.partition = -1),
            ErrorCode::UnknownTopicOrPartition,
        ),
    ] {
        let mut reply = alter(1, epoch, forged);
        let code = code_of(reply.partitions.remove(0).error);
        assert_eq!(code, expected, "{what}");
        fixture.after(&format!("AlterPartition, {what}"), code.name());
    }
    for (what, id, sent, expected) in [
        (
            "an earlier run of broker 1",
            1,
            epoch - 1,
            ErrorCode::StaleBrokerEpoch,
        ),
        ("broker 9", 9, epoch, ErrorCode::BrokerIdNotRegistered),
    ] {
        let reply = alter(id, sent, sound(&topic, epoch));
        let code = code_of(reply.header.unwrap().error);
        assert_eq!(code, expected, "{what}");
        fixture.after(&format!("AlterPartition by {what}"), code.name());
    }
    let mut reply = alter(1, epoch, sound(&topic, epoch));
    let kept = reply.partitions.remove(0);
    assert_eq!(code_of(kept.error), ErrorCode::None);
    assert_eq!((kept.leader, kept.isr), (1, vec![1]), "nothing has changed");
}
