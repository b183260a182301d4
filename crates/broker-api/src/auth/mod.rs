//! Authentication on SASL listeners over Kafka, gRPC and HTTP, and the lifetime of a login and its permissions.
//!
//! `security::sasl` implements the message exchanges. This module performs the lookups that they need.

mod expiry;
mod interrupt;
mod kerberos;
mod provider_keys;
mod provider_requests;
mod revocation;
mod scram_exchanges;
mod sign_in;
mod stale;
mod verifier;
mod web;

pub use revocation::{RevocableLogin, Revocation};
pub(crate) use sign_in::ProviderOrigins;
pub use stale::{StaleMetadataError, StaleMetadataGuard};
pub use verifier::CredentialVerifier;
pub use web::{authenticated, protect_during_startup};
