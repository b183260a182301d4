//! Reasons for authentication failures, for the broker's log. Clients always get the same generic message.

use super::token::TokenError;
use crate::Principal;
use crate::kerberos::KerberosError;
use crate::scram::ScramError;

/// Why a login failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoginFailureReason {
    /// The message is malformed for its mechanism.
    #[error("malformed message: {0}")]
    Malformed(&'static str),
    /// The request is not allowed at this stage of authentication.
    #[error("{0}")]
    UnexpectedRequest(&'static str),
    /// The requested mechanism is not enabled on the listener.
    #[error("mechanism {0:?} is not among sasl.enabled.mechanisms")]
    Mechanism(String),
    /// The authorization id differs from the authenticated user.
    #[error("the authorization id differs from the user name")]
    OtherUser,
    /// A PLAIN login had a wrong password or an unknown user.
    #[error("wrong password for user {user:?}, or no such user")]
    Password {
        /// The user name that the client tried to log in with.
        user: String,
    },
    /// A SCRAM exchange failed.
    #[error("{why}{}", .user.as_ref().map_or_default(|user| format!(" (user {user:?})")))]
    Scram {
        /// The user name that the client tried to log in with, if it sent one.
        user: Option<String>,
        /// The SCRAM error.
        why: ScramError,
    },
    /// An OAUTHBEARER token was rejected.
    #[error("token refused: {0}")]
    Token(TokenError),
    /// A SCRAM login named a delegation token that cannot be used.
    #[error("delegation token refused: {0}")]
    DelegationToken(&'static str),
    /// A GSSAPI (Kerberos) authentication failed.
    #[error("Kerberos: {0}")]
    Kerberos(#[from] KerberosError),
    /// Re-authentication must use the same mechanism.
    #[error("principal {0} cannot change its SASL mechanism when it re-authenticates")]
    OtherMechanism(Principal),
    /// Re-authentication must yield the same principal.
    #[error("re-authentication cannot change the principal from {0} to {1}")]
    OtherPrincipal(Principal, Principal),
}

impl From<ScramError> for LoginFailureReason {
    fn from(why: ScramError) -> Self {
        Self::Scram { user: None, why }
    }
}
