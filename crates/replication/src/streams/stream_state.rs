//! The pure state machines of a replication stream. They use no socket, disk or clock.
//!
//! ```text
//!   follower                                                    leader
//!   assign ──► fetch(generation g, position) ────────────────►  view.fetch: continue │ diverged │ rejected
//!              append ◄──────────────── batches(g, previous) ◄─  reads while credit lasts
//!              durable ──► fetch(g, position) ───────────────►  view.fetch: the high watermark moves
//!              positions ◄───────────── positions(g) ◄─────────
//! ```
//!
//! A *session* is the exchange between two brokers about one partition under one generation. The follower opens it. It
//! opens a new one, with a higher generation, after a leader epoch change, a truncation, a lost connection or a failed
//! append. Both sides drop messages of an older generation, because a message from before a truncation must not count
//! after it.
//!
//! [`LeaderStream`] and [`FollowerStream`] each hold the sessions of one stream. They reach partitions through
//! [`LeaderPartitionLookup`] and [`FollowerPartitionLookup`].

mod appending;
mod followed;
mod follower;
mod leader;
mod pieces;
#[cfg(test)]
mod tests;
mod work;

pub use follower::FollowerStream;
pub use leader::{FollowerReadRequest, LeaderAction, LeaderPartitionLookup, LeaderStream};
pub use work::{
    FollowerAppendJob, FollowerPartitionLookup, FollowerTruncation, FollowerTruncationJob, LogOperation,
    ReplicationStreamKind, StreamMessage,
};

/// A map for the lookups that every append causes. Its hasher is not seeded at random, so that a simulator run can be
/// repeated.
type PartitionMap<T> = std::collections::HashMap<protocol::TopicPartition, T, foldhash::fast::FixedState>;
