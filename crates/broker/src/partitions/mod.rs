//! Produce and fetch operations on local partitions, shared by all client protocols.

pub mod aborted;
pub mod append;
pub(crate) mod change_queue;
pub mod fetch_request;
pub mod fetch_session;
pub(crate) mod first_record;
pub mod read;
mod schema_validation;
pub(crate) mod settings_cache;
