//! SASL authentication.
//!
//! [`LoginStateMachine`] is one connection's state machine. It takes requests and the time, and returns either a response or a
//! lookup ([`CredentialLookupRequest`]) for the connection's owner to perform.

mod bearer;
mod exchange;
mod login;
pub mod oidc;
mod plain;
mod reason;
mod reserved_names;
mod settings;
#[cfg(test)]
mod tests;
mod token;

pub use exchange::{
    CredentialLookupRequest, CredentialLookupResult, DelegationTokenLogin, PasswordCheckResult,
};
pub use login::{
    ApiVersionsSupport, AuthenticatedSession, LoginAction, LoginRequest, LoginStateMachine, SaslFraming,
};
pub use plain::PlainMessage;
pub use reason::LoginFailureReason;
pub use reserved_names::ReservedNames;
pub use settings::{OAuthBearerSettings, SaslMechanism, SaslSettings};
pub use token::{InvalidJwksError, KeySet, Token, TokenError, unverified_issuer, verify as verify_token};
