//! Validation of signed tokens (JWT, RFC 7519).
//!
//! Only asymmetric signatures are accepted, with an algorithm that both the token and the key allow. A token is
//! rejected if a claim has a different type than the RFC specifies.

mod claims;
mod keys;
#[cfg(test)]
mod tests;

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Deserialize;

pub use keys::{InvalidKeys, KeySet};

use super::OAuthBearerSettings;
use keys::Algorithm;

/// The longest token that is read: providers' are a few kilobytes.
const LONGEST: usize = 64 << 10;

/// What a token proves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// The token's subject.
    pub subject: String,
    /// The remaining lifetime; never 0.
    pub valid_for: Duration,
}

/// Why a token is rejected. The reason is not sent to the client and never includes the token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// Not a signed token.
    #[error("it is not a signed token: {0}")]
    Malformed(&'static str),
    /// The algorithm is `none`, symmetric or unsupported.
    #[error("its algorithm {0:?} is not among those that count: RS, PS, ES256, ES384 and EdDSA")]
    Algorithm(String),
    /// The key set has no matching key. The provider may have rotated its keys since they were loaded.
    #[error("the identity provider has no key {0:?} for it")]
    UnknownKey(Option<String>),
    /// Somebody else signed it, or it was changed.
    #[error("its signature is wrong")]
    Signature,
    /// A claim is missing or has the wrong type.
    #[error("its claim {0:?} is missing, or not of its type")]
    Claim(String),
    /// The token has expired.
    #[error("it expired {0} s ago")]
    Expired(u64),
    /// The token is not valid yet.
    #[error("it counts only in {0} s")]
    Early(u64),
    /// The issuer is not the expected one.
    #[error("it was issued by {0:?}")]
    Issuer(String),
    /// The audience is not the expected one.
    #[error("it is for {0:?}")]
    Audience(Vec<String>),
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    /// Critical header extensions. None is supported.
    crit: Option<serde::de::IgnoredAny>,
}

/// Validates a token. `now` is the time since the Unix epoch.
pub fn verify(
    token: &str,
    keys: &KeySet,
    settings: &OAuthBearerSettings,
    now: Duration,
) -> Result<Token, TokenError> {
    if token.len() > LONGEST {
        return Err(TokenError::Malformed("it is too long"));
    }
    let shape = || TokenError::Malformed("it has three parts");
    let (signed, signature) = token.rsplit_once('.').ok_or_else(shape)?;
    let (header, claims) = signed.split_once('.').ok_or_else(shape)?;
    let decode = |part: &str| URL_SAFE_NO_PAD.decode(part);
    let header = decode(header).map_err(|_| TokenError::Malformed("its header is in Base64"))?;
    let header: Header = serde_json::from_slice(&header)
        .map_err(|_| TokenError::Malformed("its header names an algorithm"))?;
    if header.crit.is_some() {
        return Err(TokenError::Malformed("it has critical extensions"));
    }
    let algorithm = Algorithm::from_name(&header.alg).ok_or(TokenError::Algorithm(header.alg))?;
    let signature = decode(signature).map_err(|_| TokenError::Malformed("its signature is in Base64"))?;
    keys.check(algorithm, header.kid.as_deref(), signed.as_bytes(), &signature)?;
    let claims = decode(claims).map_err(|_| TokenError::Malformed("its claims are in Base64"))?;
    let claims =
        serde_json::from_slice(&claims).map_err(|_| TokenError::Malformed("its claims are an object"))?;
    claims::validate(&claims, settings, now)
}
