//! What travels between nodes, and what a node asks of the world.

use std::fmt;

use metadata::ClusterImage;
use protocol::grpc::v1::{
    AlterPartitionsRequest, AlteredPartition, AssignDirectoriesRequest, MetadataEntry, Register,
};
use protocol::{BrokerEpoch, DirectoryId, ErrorCode, LeaderEpoch, Offset, TopicPartition};
use replication::streams::stream_state::{FollowerReadRequest, StreamMessage};
use replication::streams::wire::PartitionUpdate;

use crate::serving::Judged;

/// A `node.id`: brokers from 1, controllers from 101.
pub(crate) type Node = i32;

/// The ids that controllers can have. The first three found the quorum.
pub(crate) const CONTROLLERS: [Node; 5] = [101, 102, 103, 104, 105];

/// One connection: in order within each direction, in no order beside others.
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
    /// How far the metadata is applied, and which directories and replicas have failed.
    Heartbeat(Offset, Vec<DirectoryId>, Vec<TopicPartition>),
    /// Controller to broker: the session is open.
    Registered(BrokerEpoch, LeaderEpoch),
    /// The answer to a heartbeat: whether the broker is fenced.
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
    /// Leader to controller, and back; nothing comes where the outcome stays unknown.
    Alter(AlterPartitionsRequest),
    Altered(Result<Vec<AlteredPartition>, ErrorCode>),
    /// Broker to controller, about one replica's directory, and back: the error code, or `None` where the request
    /// was refused as a whole.
    Assign(AssignDirectoriesRequest),
    Assigned(Option<i32>),
    /// An idempotent producer's batch: producer id, sequence and value.
    Produce(TopicPartition, i64, i32, i64),
    /// The answer: its sequence and, where it is committed, its offset.
    Produced(i32, Option<Offset>),
    /// The connection is gone.
    Reset,
}

/// What a node asks of the world.
#[derive(Debug)]
pub(crate) enum Out {
    Send(Conn, Node, Message),
    /// The sender ends a connection.
    Close(Conn),
    /// The log's flush ends after this many milliseconds.
    Flush(TopicPartition, u64, usize),
    /// The disk reads for a follower, on behalf of this stream.
    Read(Conn, FollowerReadRequest, Judged),
    /// The replicas are brought in line with an image.
    Apply,
    /// An unanswered request is given up.
    GiveUp(Conn),
    /// The active controller proposes the newest entry it holds.
    Propose,
    /// Asks who answers at a broker's port.
    Probe(controller::decisions::SessionId, Node, protocol::IncarnationId),
}
