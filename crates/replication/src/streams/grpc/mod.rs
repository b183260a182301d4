//! An implementation of the `Replicate` call that does not copy the batches.
//!
//! tonic copies a message into one buffer to send it, and its frames into one buffer to read it. Here, a leader's
//! batches are chunks of the response, which the listener joins into HTTP/2 frames without a copy. The follower appends
//! slices of those frames. The wire format is plain gRPC, so either end may be tonic's generated code, as in older
//! nodes. Followers' messages are small, and tonic encodes them.

mod chunks;
mod client;
mod framing;
mod server;
#[cfg(test)]
mod tests;

pub(super) use client::{LeaderMessages, replicate};
pub use server::{
    OutgoingMessages, ReplicateHandler, ReplicationServer, add_replication, replication_server,
};

const PATH: &str = "/ottla.v1.Replication/Replicate";
