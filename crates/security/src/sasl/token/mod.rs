//! Validation of signed tokens (JWT, RFC 7519).
//!
//! Only asymmetric signatures are accepted, with an algorithm that both the token and the key allow. A token is
//! rejected if a claim has a different type than the RFC specifies.

mod claims;
mod client;
mod keys;
mod ring_provider;
#[cfg(test)]
mod tests;

use std::time::Duration;

use jsonwebtoken::AlgorithmFamily;

pub use keys::{InvalidJwksError, KeySet};

use super::OAuthBearerSettings;
use crate::GroupSource;

/// The maximum token size in bytes. Real tokens have a few kilobytes.
const MAX_TOKEN_BYTES: usize = 64 << 10;

/// The identity and remaining lifetime from a validated OAuth bearer token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// The token's subject.
    pub subject: String,
    /// The token's claims, one of which may list groups.
    pub group_source: GroupSource,
    /// The remaining lifetime; never 0.
    pub valid_for: Duration,
}

/// Why a token is rejected. The reason never includes the token. Only listeners with single sign-on send it to clients.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The text is not a well-formed signed JWT.
    #[error("not a valid signed token: {0}")]
    Malformed(&'static str),
    /// The token is signed with a symmetric algorithm (a shared secret), which is not accepted.
    #[error("the token uses a symmetric algorithm; use RS, PS, ES256, ES384 or EdDSA")]
    Symmetric,
    /// The key set has no matching key. The provider may have rotated its keys since they were loaded.
    #[error("the identity provider has no signing key {0:?}")]
    UnknownKey(Option<String>),
    /// The signature does not match the key.
    #[error("the token's signature is invalid")]
    Signature,
    /// A JWT claim is missing or has the wrong type.
    #[error("the token's claim {0:?} is missing or has the wrong type")]
    Claim(String),
    /// The token has expired.
    #[error("the token expired {0} s ago")]
    Expired(u64),
    /// The token is not valid yet.
    #[error("the token becomes valid in {0} s")]
    Early(u64),
    /// The issuer is not the expected one.
    #[error("the token has the unexpected issuer {0:?}")]
    Issuer(String),
    /// The audience is not the expected one.
    #[error("the token has the unexpected audience {0:?}")]
    Audience(Vec<String>),
    /// The token was issued to another OpenID Connect client.
    #[error(
        "the token was issued to the client {0:?}, not to ottla.oidc.client.id; other clients need \
         ottla.oidc.service.client.ids or sasl.oauthbearer.expected.audience"
    )]
    Client(String),
    /// The token is an ID token, or cannot be told from one.
    #[error(
        "the token is an ID token or names no client; send an access token, or set sasl.oauthbearer.expected.audience"
    )]
    NotAccessToken,
    /// The token's user name is that of a super user who logs in by other means.
    #[error(
        "the token's user {0:?} has the name of a super user who logs in without a token; if both are the same person or \
         service, list the name in ottla.sasl.oauthbearer.allowed.super.users"
    )]
    ReservedName(String),
    /// The token's key is unknown, and the provider's keys cannot be loaded. The token may be valid, so the client should retry.
    #[error(
        "this broker cannot check the token, because it could not load the signing keys of the identity provider ({0}): retry, \
         or use another broker"
    )]
    Unverifiable(String),
}

/// The issuer that a token names, for a client that holds the token. Nothing is verified.
pub fn unverified_issuer(token: &str) -> Option<String> {
    let claims: serde_json::Value = jsonwebtoken::dangerous::insecure_decode_claims(token).ok()?;
    claims.get("iss")?.as_str().map(str::to_owned)
}

/// Validates a token. `now` is the time since the Unix epoch.
pub fn verify(
    token: &str,
    keys: &KeySet,
    settings: &OAuthBearerSettings,
    now: Duration,
) -> Result<Token, TokenError> {
    if token.len() > MAX_TOKEN_BYTES {
        return Err(TokenError::Malformed("the token exceeds 64 KiB"));
    }
    let header = jsonwebtoken::decode_header(token).map_err(|_| {
        TokenError::Malformed("the header is invalid, or its algorithm is not RS, PS, ES256, ES384 or EdDSA")
    })?;
    if header.crit.is_some() {
        return Err(TokenError::Malformed(
            "critical header extensions are not supported",
        ));
    }
    if header.alg.family() == AlgorithmFamily::Hmac {
        return Err(TokenError::Symmetric);
    }
    let parts = token
        .rsplit_once('.')
        .filter(|(signed, _)| signed.matches('.').count() == 1);
    let (signed, signature) = parts.ok_or(TokenError::Malformed("the token must have three parts"))?;
    keys.verify(header.alg, header.kid.as_deref(), signed.as_bytes(), signature)?;
    // The library would validate the claims against the system clock, and not by Kafka's rules.
    let claims = jsonwebtoken::dangerous::insecure_decode_claims(token)
        .map_err(|_| TokenError::Malformed("the claims are not a JSON object in Base64"))?;
    claims::validate(&claims, settings, now)
}
