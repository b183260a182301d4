//! Connections to the inter-broker listeners of other brokers.

pub mod admin;
mod connections;
pub mod shutdown;

pub use connections::PeerConnections;
