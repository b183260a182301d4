//! The protocols that clients and other brokers use. Each decodes a request, calls the service layer and encodes the response.

pub mod admin;
pub(crate) mod auth;
pub(crate) mod console;
pub mod kafka;
pub mod records;
pub(crate) mod relay;
pub(crate) mod schema_registry;
