//! The controllers of an Ottla cluster, which replicate the metadata log and decide what is written to it.
//!
//! **Owns** Raft over `__cluster_metadata-0` (the consensus library's types stay in `raft`), the pure [`decisions`] on
//! brokers, topics, partitions and configuration, the event loop in which the active controller makes them, broker
//! sessions, and the services on the internal port.
//!
//! **Never** serves a Kafka client, touches a partition's data, or changes a cluster image other than by proposing
//! records and applying committed ones. Decisions read no clock, socket or file.
//!
//! A request goes `controller_service` (or `session_service`) → `event_loop` → [`decisions`] → `raft::node` (propose) →
//! `raft::log_writer` (fsync) and `raft::network` (the other voters) → `raft::state_machine` (apply, publish the image)
//! → `event_loop` (notify waiters) → the response.

#![cfg_attr(
    not(test),
    warn(clippy::disallowed_methods, clippy::allow_attributes_without_reason)
)]

mod balance_description;
mod broker_lookups;
mod controller;
mod controller_service;
pub mod decisions;
mod event_loop;
mod feature_survey;
pub mod first_credentials;
mod identity;
pub mod imported_metadata;
pub mod initial_controllers;
mod joins_quorum;
mod metric;
mod migration_guard;
mod node_service;
mod prober;
pub mod quorum_recovery;
mod raft;
mod removal;
mod session_service;

pub use controller::{Controller, ControllerConfig, ControllerHandle, StartError};
pub use event_loop::{ActiveController, ActiveControllerView};
pub use identity::{HandshakeError, NodeIdentity, VerifiedPeer};
pub use joins_quorum::{StorageFormattingTrigger, join_only, needs_bootstrap};
pub use raft::{
    MetadataLogRecoveryError, RaftSettings, RaftStartError, StartupScramCredentials, voter_change,
};
