//! The Ottla broker. One service layer handles all client requests, over Kafka, gRPC or HTTP.
//!
//! **Owns** the broker's components, its session with the active controller, and the authorization of every operation.
//! `broker_api` and `broker_kafka` hold the protocols, and `broker_lifecycle` the startup and shutdown.
//!
//! **Never** makes cluster-wide decisions. It sends requests to the active controller ([`control_plane::controller_client`]) and acts
//! on the metadata image that it receives over its session ([`control_plane::session`]).
//!
//! Top-level modules import only those below them in this list:
//!
//! 1. `service`
//! 2. `audit`
//! 3. `cordons`, `relay`, `serving_node`
//! 4. `context`
//! 5. `monitoring`, `mirroring`, `share`, `tiered_storage`
//! 6. `coordinators`, `partitions`
//! 7. `clients`, `schema_cache`
//! 8. `peers`
//! 9. `control_plane`
//! 10. `config`, `log_levels`, `metric_names`, `node_authorizer`

#![cfg_attr(
    not(test),
    warn(clippy::disallowed_methods, clippy::allow_attributes_without_reason)
)]
#![allow(
    missing_docs,
    reason = "many items are public only for the other crates of the broker"
)]

pub mod audit;
pub mod clients;
pub mod config;
pub mod context;
pub mod control_plane;
pub mod coordinators;
pub mod cordons;
pub mod log_levels;
pub mod metric_names;
pub mod mirroring;
pub mod monitoring;
pub mod node_authorizer;
pub mod partitions;
pub mod peers;
pub mod relay;
pub mod schema_cache;
pub mod service;
pub mod serving_node;
pub mod share;
pub mod tiered_storage;

pub use coordinator::redrive_progress;
