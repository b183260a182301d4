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
mod replicas;
pub mod stream_state;
#[cfg(test)]
mod tests;
mod timer;
pub mod wire;

pub use completed_appends::AppendCompletion;
pub use fetcher::FetcherManager;
pub use grpc::{ReplicationServer, add_replication, replication_server};
pub use leader_stream::LeaderService;
pub use lost_leaders::{DisconnectedLeaders, LOST_FOR};
pub use ports::{FollowerPartitions, LeaderPartitions, LocalBroker, SubscriptionGuard};

/// The heartbeat interval: the longest time for which either side of a stream sends nothing.
pub const HEARTBEAT: Duration = crate::sweep::TICK;
/// The time without a byte from the leader after which a follower closes the stream.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(3);
/// The HTTP/2 flow-control window of one replication stream, in bytes, for both ends. The follower already limits how
/// many bytes the leader may send (its credit), so the window must not be the tighter limit.
pub const STREAM_WINDOW_BYTES: u32 = 8 << 20;
/// The HTTP/2 flow-control window of one connection, in bytes, for both ends. The windows of the in-sync and the
/// catch-up stream both fit in it.
pub const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// The largest HTTP/2 frame that a follower accepts, in bytes. A batch of the default `max.message.bytes` fits in one.
pub const FRAME_BYTES: u32 = 2 << 20;
