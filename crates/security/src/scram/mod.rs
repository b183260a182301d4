//! SCRAM (RFC 5802): passwords that are neither sent nor stored.

mod change;
mod client;
mod credential;
mod decoy;
pub mod http;
mod keys;
mod lookup;
mod message;
mod server;
#[cfg(test)]
mod tests;

pub use change::{CredentialChange, UserCredentials};
pub use client::{ScramClient, ScramClientAwaitingServerFinal};
pub use credential::{ITERATIONS, ScramCredential, ScramMechanism};
pub use keys::salted_password;
pub use lookup::{ScramCredentials, credential_for, is_password};
pub use message::ScramError;
pub use server::{ScramChallenge, ScramServer};
