//! Produce and fetch operations on local partitions, shared by all client protocols.

pub(crate) mod aborted;
pub(crate) mod append;
mod change_queue;
pub(crate) mod fetch_request;
pub(crate) mod fetch_session;
pub(crate) mod read;
mod schema_validation;
pub(crate) mod settings_cache;
pub mod validation;
