//! The messages between nodes, and the actions that a node requests from the simulation.

use std::fmt;

use metadata::ClusterImage;
use protocol::grpc::v1::{
    AlterPartitionsRequest, AlteredPartition, AssignDirectoriesRequest, MetadataEntry, Register,
};
use protocol::{BrokerEpoch, DirectoryId, ErrorCode, LeaderEpoch, Offset, TopicPartition};
use replication::streams::stream_state::{FollowerReadRequest, StreamMessage};
use replication::streams::wire::PartitionUpdate;

use crate::serving::Validated;

/// A `node.id`: brokers from 1, controllers from 101.
pub(crate) type Node = i32;

/// The ids that controllers can have. The first three bootstrap the quorum.
pub(crate) const CONTROLLERS: [Node; 5] = [101, 102, 103, 104, 105];

/// One connection. Messages are ordered within each direction, but not across connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Conn(pub(crate) u64);

/// An entry of the metadata log.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) offset: Offset,
    pub(crate) term: LeaderEpoch,
    pub(crate) body: MetadataEntry,
}

/// Why a controller ends a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ended {
    Fenced,
    NotActive,
    /// The quorum's log does not contain what the broker has stored.
    ForeignMetadata,
}

/// The image that a recovered metadata log starts with.
#[derive(Clone)]
pub(crate) struct Snapshot(pub(crate) Box<ClusterImage>);

impl fmt::Debug for Snapshot {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Snapshot({:?})", self.0.offset)
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Message {
    /// Broker to controller: opens a session.
    Register(Box<Register>),
    /// The applied metadata offset, the failed directories and the failed replicas.
    Heartbeat(
        Offset,
        Vec<DirectoryId>,
        Vec<TopicPartition>,
        Vec<protocol::grpc::v1::ReplicaLogReport>,
    ),
    /// Controller to broker: the session is open.
    Registered(BrokerEpoch, LeaderEpoch),
    /// The response to a heartbeat, which says whether the broker is fenced.
    State {
        fenced: bool,
    },
    Snapshot(Snapshot),
    Entries(Vec<Entry>),
    Ended(Ended),
    /// Follower to leader: opens a replication stream.
    Hello(BrokerEpoch),
    Follower(StreamMessage),
    /// Leader to follower.
    Leader(Vec<PartitionUpdate>),
    /// A leader's ISR change request, followed by its response. No response arrives if the outcome is unknown.
    Alter(AlterPartitionsRequest),
    Altered(Result<Vec<AlteredPartition>, ErrorCode>),
    /// A broker's request to assign a replica's directory, followed by its response: the error code, or `None` if the
    /// whole request was rejected.
    Assign(AssignDirectoriesRequest),
    Assigned(Option<i32>),
    /// An idempotent producer's batch: producer id, sequence and value.
    Produce(TopicPartition, i64, i32, i64),
    /// The response to a batch: its sequence, and its offset if it is committed.
    Produced(i32, Option<Offset>),
    /// The connection was closed.
    Reset,
}

/// An action that a node requests from the simulation.
#[derive(Debug)]
pub(crate) enum Out {
    Send(Conn, Node, Message),
    /// Closes a connection.
    Close(Conn),
    /// Starts a flush, with the log's generation and end offset.
    Flush(TopicPartition, u64, usize),
    /// Starts a disk read for a follower's stream.
    Read(Conn, FollowerReadRequest, Validated),
    /// Starts applying an image to the replicas.
    Apply,
    /// Starts the timeout of a request.
    GiveUp(Conn),
    /// Schedules the commit of the controller's next proposal.
    Propose,
    /// Probes a broker's port to find out which process is listening.
    Probe(controller::decisions::SessionId, Node, protocol::IncarnationId),
}
