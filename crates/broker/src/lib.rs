//! The Ottla broker. One service layer handles all client requests, over Kafka, gRPC or HTTP.
//!
//! **Owns** the client port (Kafka, gRPC and HTTP on one address), the broker's internal port, its session with the
//! active controller, and the order of startup and shutdown.
//!
//! **Never** makes cluster-wide decisions. It sends requests to the active controller ([`control_plane::controller_client`]) and acts
//! on the metadata image that it receives over its session ([`control_plane::session`]).
//!
//! Top-level modules import only those below them in this list:
//!
//! 1. `lifecycle`
//! 2. `api`
//! 3. `service`
//! 4. `relay`
//! 5. `context`
//! 6. `monitoring`, `mirroring`, `share`, `tiered_storage`
//! 7. `coordinators`, `partitions`
//! 8. `clients`, `schema_cache`
//! 9. `peers`
//! 10. `control_plane`
//! 11. `config`, `metric_names`

pub mod api;
pub mod clients;
pub mod config;
pub mod context;
pub mod control_plane;
pub mod coordinators;
pub mod lifecycle;
pub mod metric_names;
mod mirroring;
mod monitoring;
pub mod partitions;
pub mod peers;
mod relay;
mod schema_cache;
mod service;
mod share;
mod tiered_storage;
