//! Connections to the internal ports of other brokers.

pub(crate) mod admin;
mod connections;
pub mod shutdown;

pub(crate) use connections::PeerConnections;
