//! Who may log in at a SASL listener, over Kafka, gRPC or HTTP, and for how long a login and its rights stay valid.
//!
//! The order of messages and what they mean is `security::sasl`'s; here it is found out what they need to know.

mod expiry;
mod failures;
mod https;
mod interrupt;
mod provider_keys;
mod scram_exchanges;
mod stale;
mod verifier;
mod web;

pub(crate) use stale::{StaleGuard, StaleMetadata};
pub(crate) use verifier::Verifier;
pub(crate) use web::{authenticated, before_logins_work};
