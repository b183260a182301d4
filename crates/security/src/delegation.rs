//! The secret part of delegation tokens (KIP-48).
//!
//! A token's HMAC is HMAC-SHA-512 of its id under `delegation.token.secret.key`, and its SCRAM password is that HMAC in
//! Base64. Kafka derives both in the same way, so imported tokens stay valid.

use std::fmt;
use std::num::NonZeroU32;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use ring::hmac;

use crate::Secret;
use crate::scram::{ITERATIONS, ScramCredential, ScramMechanism};

/// The key from which all tokens' HMACs are derived.
#[derive(Clone)]
pub struct DelegationTokenKey(hmac::Key);

impl DelegationTokenKey {
    /// Creates the key from `delegation.token.secret.key`, without surrounding whitespace.
    pub fn new(secret: &Secret) -> Self {
        Self(hmac::Key::new(
            hmac::HMAC_SHA512,
            secret.expose().trim().as_bytes(),
        ))
    }

    /// The token's HMAC. Anyone who has it can log in as the token's owner.
    pub fn hmac(&self, token_id: &str) -> Vec<u8> {
        hmac::sign(&self.0, token_id.as_bytes()).as_ref().to_vec()
    }

    /// Whether `hmac` is the token's HMAC. The comparison takes constant time.
    pub fn verifies(&self, token_id: &str, hmac: &[u8]) -> bool {
        hmac::verify(&self.0, token_id.as_bytes(), hmac).is_ok()
    }

    /// Derives the SCRAM credential for a login with the token, which takes some milliseconds.
    pub fn credential(&self, token_id: &str, mechanism: ScramMechanism, salt: Vec<u8>) -> ScramCredential {
        let iterations = NonZeroU32::new(*ITERATIONS.start()).expect("the minimum is not 0");
        ScramCredential::from_password(mechanism, salt, iterations, &BASE64.encode(self.hmac(token_id)))
    }
}

impl fmt::Debug for DelegationTokenKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hmac_is_hmac_sha_512_of_the_id() {
        // Test case 2 of RFC 4231.
        let (key, id) = (
            DelegationTokenKey::new(&Secret::new(" Jefe\n")),
            "what do ya want for nothing?",
        );
        let hmac = key.hmac(id);
        assert_eq!(
            (hmac.len(), &hmac[..8]),
            (64, &0x164b_7a7b_fcf8_19e2_u64.to_be_bytes()[..])
        );
        assert!(key.verifies(id, &hmac));
        assert!(!key.verifies("other", &hmac) && !key.verifies(id, &hmac[..63]) && !key.verifies(id, &[]));
        let credential = key.credential(id, ScramMechanism::Sha256, b"salt".to_vec());
        assert!(credential.is_of(ScramMechanism::Sha256, &BASE64.encode(hmac)));
        assert_eq!(format!("{key:?}"), "[hidden]");
    }
}
