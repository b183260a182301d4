//! An identity provider's public keys (JWKS, RFC 7517).

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{
    self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};
use serde::Deserialize;

use super::TokenError;

/// Why a key set cannot be used to verify tokens.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidKeys {
    /// Not a JSON Web Key Set.
    #[error("no JSON Web Key Set (line {line}, column {column})")]
    Malformed {
        /// The line of the parse error.
        line: usize,
        /// The column of the parse error.
        column: usize,
    },
    /// Nothing in it can check a signature.
    #[error("the key set has no public key for signatures that is RSA, P-256, P-384 or Ed25519")]
    NoKey,
}

/// How a token is signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Algorithm {
    Rs256,
    Rs384,
    Rs512,
    Ps256,
    Ps384,
    Ps512,
    Es256,
    Es384,
    EdDsa,
}

impl Algorithm {
    const ALL: [(&'static str, Self); 9] = [
        ("RS256", Self::Rs256),
        ("RS384", Self::Rs384),
        ("RS512", Self::Rs512),
        ("PS256", Self::Ps256),
        ("PS384", Self::Ps384),
        ("PS512", Self::Ps512),
        ("ES256", Self::Es256),
        ("ES384", Self::Es384),
        ("EdDSA", Self::EdDsa),
    ];

    pub(super) fn from_name(name: &str) -> Option<Self> {
        let known = Self::ALL.into_iter().find(|(known, _)| *known == name);
        known.map(|(_, algorithm)| algorithm)
    }

    fn rsa(self) -> Option<&'static RsaParameters> {
        match self {
            Self::Rs256 => Some(&signature::RSA_PKCS1_2048_8192_SHA256),
            Self::Rs384 => Some(&signature::RSA_PKCS1_2048_8192_SHA384),
            Self::Rs512 => Some(&signature::RSA_PKCS1_2048_8192_SHA512),
            Self::Ps256 => Some(&signature::RSA_PSS_2048_8192_SHA256),
            Self::Ps384 => Some(&signature::RSA_PSS_2048_8192_SHA384),
            Self::Ps512 => Some(&signature::RSA_PSS_2048_8192_SHA512),
            Self::Es256 | Self::Es384 | Self::EdDsa => None,
        }
    }
}

/// The keys that verify a provider's tokens. An empty set rejects every token.
#[derive(Clone, Debug, Default)]
pub struct KeySet(Vec<Key>);

#[derive(Clone, Debug)]
struct Key {
    id: Option<String>,
    /// The only algorithm allowed for this key, if the provider specifies one.
    algorithm: Option<String>,
    public: PublicKey,
}

#[derive(Clone, Debug)]
enum PublicKey {
    Rsa { modulus: Vec<u8>, exponent: Vec<u8> },
    P256(Vec<u8>),
    P384(Vec<u8>),
    Ed25519(Vec<u8>),
}

#[derive(Deserialize)]
struct Written {
    keys: Vec<WrittenKey>,
}

#[derive(Deserialize)]
struct WrittenKey {
    kty: String,
    kid: Option<String>,
    alg: Option<String>,
    #[serde(rename = "use")]
    purpose: Option<String>,
    crv: Option<String>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

impl KeySet {
    /// Parses a provider's key set. Skips symmetric keys, keys of unknown types and keys that are not for signatures.
    pub fn read(json: &[u8]) -> Result<Self, InvalidKeys> {
        let written: Written = serde_json::from_slice(json).map_err(|error| InvalidKeys::Malformed {
            line: error.line(),
            column: error.column(),
        })?;
        let keys: Vec<Key> = written.keys.into_iter().filter_map(Key::read).collect();
        if keys.is_empty() {
            return Err(InvalidKeys::NoKey);
        }
        Ok(Self(keys))
    }

    /// How many keys can sign tokens.
    #[expect(clippy::len_without_is_empty, reason = "only the count is told, in the log")]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Verifies the signature of `message` with the key named `id`, or with any key if `id` is `None`.
    pub(super) fn check(
        &self,
        algorithm: Algorithm,
        id: Option<&str>,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), TokenError> {
        let mut candidates = self.0.iter().filter(|key| key.may_be(id, algorithm)).peekable();
        if candidates.peek().is_none() {
            return Err(TokenError::UnknownKey(id.map(str::to_owned)));
        }
        if candidates.any(|key| key.public.signed(algorithm, message, signature)) {
            return Ok(());
        }
        Err(TokenError::Signature)
    }
}

impl Key {
    fn read(written: WrittenKey) -> Option<Self> {
        if written.purpose.is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let number = |text: Option<String>| text.and_then(|text| URL_SAFE_NO_PAD.decode(text).ok());
        let point = |x: Option<String>, y: Option<String>, len: usize| {
            let (x, y) = (number(x)?, number(y)?);
            // Uncompressed, as SEC 1 has it.
            (x.len() == len && y.len() == len).then(|| [&[4][..], &x, &y].concat())
        };
        let public = match (written.kty.as_str(), written.crv.as_deref()) {
            ("RSA", _) => PublicKey::Rsa {
                modulus: number(written.n)?,
                exponent: number(written.e)?,
            },
            ("EC", Some("P-256")) => PublicKey::P256(point(written.x, written.y, 32)?),
            ("EC", Some("P-384")) => PublicKey::P384(point(written.x, written.y, 48)?),
            ("OKP", Some("Ed25519")) => PublicKey::Ed25519(number(written.x)?),
            _ => return None,
        };
        Some(Self {
            id: written.kid,
            algorithm: written.alg,
            public,
        })
    }

    fn may_be(&self, id: Option<&str>, algorithm: Algorithm) -> bool {
        let named = id.is_none() || id == self.id.as_deref();
        let meant = self
            .algorithm
            .as_deref()
            .is_none_or(|name| Algorithm::from_name(name) == Some(algorithm));
        named && meant
    }
}

impl PublicKey {
    fn signed(&self, algorithm: Algorithm, message: &[u8], signature: &[u8]) -> bool {
        let verify = |by: &'static dyn VerificationAlgorithm, key: &[u8]| {
            UnparsedPublicKey::new(by, key).verify(message, signature).is_ok()
        };
        match (self, algorithm) {
            (Self::Rsa { modulus, exponent }, _) => algorithm.rsa().is_some_and(|parameters| {
                let key = RsaPublicKeyComponents {
                    n: without_leading_zeros(modulus),
                    e: without_leading_zeros(exponent),
                };
                key.verify(parameters, message, signature).is_ok()
            }),
            (Self::P256(key), Algorithm::Es256) => verify(&signature::ECDSA_P256_SHA256_FIXED, key),
            (Self::P384(key), Algorithm::Es384) => verify(&signature::ECDSA_P384_SHA384_FIXED, key),
            (Self::Ed25519(key), Algorithm::EdDsa) => verify(&signature::ED25519, key),
            _ => false,
        }
    }
}

/// Strips leading zeros, which some providers add, as Java does.
fn without_leading_zeros(number: &[u8]) -> &[u8] {
    let zeros = number.iter().take_while(|&&byte| byte == 0).count();
    &number[zeros..]
}
