//! The broker's side of the controller protocol: its session, the metadata image, ISR changes and producer ids.

pub mod applied_metadata;
pub mod clock;
pub mod controller_client;
pub mod directory_channel;
pub mod identity;
pub mod isr_channel;
pub mod node_service;
pub mod producer_ids;
pub mod session;
