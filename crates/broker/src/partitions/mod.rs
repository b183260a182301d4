//! Produce and fetch operations on local partitions, shared by all client protocols.

pub(crate) mod append;
pub(crate) mod read;
pub(crate) mod settings_cache;
pub mod validation;
