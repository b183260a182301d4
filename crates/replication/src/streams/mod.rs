//! Replication streams, which copy a leader's log to its followers.
//!
//! [`LeaderService`] serves followers on the inter-broker listener, and [`FetcherManager`] holds this broker's streams
//! to its leaders. Both only do the I/O. [`stream_state`] decides which messages are sent and accepted, and the
//! partitions decide what is acknowledged.

use std::time::Duration;

mod changed_partitions;
mod completed_appends;
mod fetcher;
mod follower_stream;
mod grpc;
mod in_flight;
mod leader_changes;
mod leader_stream;
mod link;
mod lost_leaders;
#[cfg(test)]
mod model;
mod outbox;
mod ports;
mod receive_window;
mod replicas;
pub mod stream_state;
#[cfg(test)]
mod tests;
mod timer;
mod transit_limit;
pub mod wire;

pub use completed_appends::AppendCompletion;
pub use fetcher::FetcherManager;
pub use grpc::{OutgoingMessages, ReplicateHandler, ReplicationServer, add_replication, replication_server};
pub use leader_stream::LeaderService;
pub use lost_leaders::{DisconnectedLeaders, LOST_FOR};
pub use ports::{FollowerPartitions, LeaderPartitions, LocalBroker, StreamPartitions};

/// The heartbeat interval: the longest time for which either side of a stream sends nothing.
pub const HEARTBEAT: Duration = crate::sweep::TICK;
/// The time without a byte from the leader after which a follower closes the stream.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(3);
