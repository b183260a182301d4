//! The acceptor side of Kerberos for SASL/GSSAPI (RFC 4120, RFC 4121 and RFC 4752).
//!
//! A client sends a ticket, which the KDC encrypted with the service's key, and an authenticator, which proves that it
//! holds the ticket's session key. [`accept`] verifies both with a [`Keytab`], so a broker never contacts the KDC. The
//! resulting [`SecurityContext`] then negotiates the security layer, which for Kafka is always "none".

mod acceptor;
mod context;
mod crypto;
mod der;
mod error;
mod keytab;
pub mod messages;
mod name;
mod replay;
mod rules;
#[cfg(test)]
mod tests;

pub use acceptor::{KerberosSettings, ServicePrincipal, accept};
pub use context::SecurityContext;
pub use error::KerberosError;
pub use keytab::{InvalidKeytab, Keytab};
pub use name::KerberosName;
pub use replay::ReplayCache;
pub use rules::{InvalidLocalNameRule, LocalNameRules};
