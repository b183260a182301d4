//! The basic types and wire formats that every other Ottla crate uses.
//!
//! **Owns** the newtypes for ids, offsets and epochs ([`ids`]), validated topic names ([`TopicName`]), Kafka's error
//! codes ([`ErrorCode`]), a zero-copy view of record batches v2 ([`batch`]), record iteration and compression
//! ([`records`]), request validation before the Kafka decoder ([`guard`]), the reader of Kafka's field types
//! ([`wire`]), the generated gRPC types ([`grpc`]), the handshake between nodes ([`hello`]), the feature levels that
//! this binary supports ([`features`]) and the delay between retries ([`Backoff`]).
//!
//! **Never** opens a file or a socket, or contains broker or controller logic. Only [`wall_time`] and [`log_limiter`] read a
//! clock. Nothing here panics on untrusted bytes: parsers return errors, and their memory use is bounded by the size of their input.

mod backoff;
pub mod batch;
pub mod checksum;
mod error_code;
pub mod features;
pub mod floor;
pub mod guard;
pub mod hello;
pub mod ids;
pub mod key_hash;
pub mod log_limiter;
mod previous_delay;
pub mod records;
mod topic_name;
mod wall_clock;
pub mod wire;

pub use backoff::Backoff;
pub use error_code::ErrorCode;
pub use ids::{
    BrokerEpoch, BrokerId, ClaimId, ClusterId, CoordinatorEpoch, DirectoryId, IncarnationId, LeaderEpoch,
    LineageId, Offset, PartitionEpoch, PartitionIndex, ProducerEpoch, ProducerId, StreamGeneration, TopicId,
    TopicPartition,
};
pub use kafka_protocol::messages::ApiKey;
pub use previous_delay::PreviousDelay;
pub use protocol_grpc as grpc;
pub use topic_name::{
    CONSUMER_OFFSETS, InvalidTopicName, REDRIVE_GROUP_PREFIX, TRANSACTION_STATE, TopicName,
};
pub use wall_clock::{wall_ms, wall_time};

/// The lowest version of the internal gRPC protocol that this binary supports.
pub const LOWEST_INTERNAL_VERSION: u32 = 1;
/// The highest version of the internal gRPC protocol that this binary supports. A peer with no version in common is
/// rejected during the handshake, with an error that names the peer.
pub const HIGHEST_INTERNAL_VERSION: u32 = 1;
