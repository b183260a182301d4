//! The client-facing protocols. Each decodes a request, calls the service layer and encodes the response.

pub mod admin;
pub(crate) mod auth;
pub(crate) mod console;
pub mod kafka;
pub mod records;
