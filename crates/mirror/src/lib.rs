//! Reads another Kafka-compatible cluster, the *source*, in order to move its data to Ottla.
//!
//! **Owns** a small Kafka client that exposes raw record batches ([`client`]), the check of a cluster before a move
//! ([`check`]), the decisions of a mirror link ([`link`]), and the comparison of a copy with its source ([`verify`]).
//!
//! **Never** changes the source, or trusts its responses: they are validated before they are decoded.

pub mod check;
pub mod client;
pub mod link;
#[cfg(test)]
mod mock;
pub mod verify;
