//! Connections to the inter-broker listeners of other brokers.

pub(crate) mod admin;
mod connections;
pub mod shutdown;

pub(crate) use connections::PeerConnections;
