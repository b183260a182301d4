//! The Ottla broker. One service layer handles all client requests, over Kafka, gRPC or HTTP.
//!
//! **Owns** the client port (Kafka, gRPC and HTTP on one address), the broker's internal port, its session with the
//! active controller, and the order of startup and shutdown.
//!
//! **Never** makes cluster-wide decisions. It sends requests to the active controller ([`controller_client`]) and acts
//! on the metadata image that it receives over its session ([`session`]).

mod advertised_host;
mod applied_metadata;
mod aside;
mod auto_create;
pub mod broker;
mod client_memory;
pub mod client_quotas;
pub mod clock;
mod complaints;
pub mod config;
pub mod context;
pub mod controller_client;
pub mod coordinators;
mod diagnosis;
mod directory_channel;
mod figures;
mod group_lag;
pub mod grpc_admin;
mod grpc_records;
mod hanging_transactions;
pub mod http;
pub mod identity;
pub mod internal_server;
pub mod isr_channel;
pub mod kafka;
pub mod listener;
mod login;
pub mod metric_names;
mod partitions;
mod peers;
pub mod producer_ids;
pub mod record_filter;
pub mod records;
mod service;
pub mod session;
pub mod shutdown;
mod topic_traffic;
