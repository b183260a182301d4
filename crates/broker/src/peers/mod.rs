//! Connections to the inter-broker listeners of other brokers.

pub mod admin;
pub mod confirmation;
mod connections;
pub mod shutdown;

pub use connections::PeerConnections;
