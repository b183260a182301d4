//! SASL authentication.
//!
//! [`Login`] is one connection's state machine. It takes requests and the time, and returns either a response or a
//! lookup ([`Question`]) for the connection's owner to perform.

mod bearer;
mod exchange;
mod login;
mod plain;
mod reason;
mod settings;
#[cfg(test)]
mod tests;
mod token;

pub use exchange::{Finding, PasswordCheck, Question};
pub use login::{Framing, Login, Message, Session, Step, VersionsAsked};
pub use plain::PlainMessage;
pub use reason::Reason;
pub use settings::{Mechanism, OAuthBearerSettings, SaslSettings};
pub use token::{InvalidKeys, KeySet, Token, TokenError, verify as verify_token};
