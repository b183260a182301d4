//! SCRAM key derivation (RFC 5802, section 3).

use std::num::NonZeroU32;

use ring::{digest, hmac, pbkdf2};

use super::{ScramCredential, ScramMechanism};

impl ScramMechanism {
    fn digest(self) -> &'static digest::Algorithm {
        match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha512 => &digest::SHA512,
        }
    }

    fn hmac(self) -> hmac::Algorithm {
        match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        }
    }

    fn pbkdf2(self) -> pbkdf2::Algorithm {
        match self {
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        }
    }

    /// The length of this mechanism's keys in bytes.
    pub fn key_len(self) -> usize {
        self.digest().output_len()
    }

    pub(super) fn hash(self, bytes: &[u8]) -> digest::Digest {
        digest::digest(self.digest(), bytes)
    }

    pub(super) fn sign(self, key: &[u8], message: &[u8]) -> hmac::Tag {
        hmac::sign(&hmac::Key::new(self.hmac(), key), message)
    }
}

/// Derives the salted password. This is the only expensive step of a login, and takes some milliseconds. The result is
/// as sensitive as the password.
pub fn salted_password(
    mechanism: ScramMechanism,
    password: &str,
    salt: &[u8],
    iterations: NonZeroU32,
) -> Vec<u8> {
    let mut salted = vec![0; mechanism.key_len()];
    pbkdf2::derive(
        mechanism.pbkdf2(),
        iterations,
        salt,
        password.as_bytes(),
        &mut salted,
    );
    salted
}

pub(super) fn client_key(mechanism: ScramMechanism, salted_password: &[u8]) -> hmac::Tag {
    mechanism.sign(salted_password, b"Client Key")
}

pub(super) fn server_key(mechanism: ScramMechanism, salted_password: &[u8]) -> hmac::Tag {
    mechanism.sign(salted_password, b"Server Key")
}

impl ScramCredential {
    /// Derives a credential from a password.
    pub fn from_password(
        mechanism: ScramMechanism,
        salt: Vec<u8>,
        iterations: NonZeroU32,
        password: &str,
    ) -> Self {
        let salted = salted_password(mechanism, password, &salt, iterations);
        Self::from_salted_password(mechanism, salt, iterations.get(), &salted)
    }

    /// Derives a credential from a password that the client has already salted, as Kafka's tools do.
    pub fn from_salted_password(
        mechanism: ScramMechanism,
        salt: Vec<u8>,
        iterations: u32,
        salted_password: &[u8],
    ) -> Self {
        let client_key = client_key(mechanism, salted_password);
        Self {
            salt,
            stored_key: mechanism.hash(client_key.as_ref()).as_ref().to_vec(),
            server_key: server_key(mechanism, salted_password).as_ref().to_vec(),
            iterations,
        }
    }

    /// Whether `password` matches the credential. The check takes the same time whether or not it matches.
    pub fn is_of(&self, mechanism: ScramMechanism, password: &str) -> bool {
        use subtle::ConstantTimeEq;
        let Some(iterations) = NonZeroU32::new(self.iterations) else {
            return false;
        };
        let salted = salted_password(mechanism, password, &self.salt, iterations);
        let stored = mechanism.hash(client_key(mechanism, &salted).as_ref());
        stored.as_ref().ct_eq(&self.stored_key).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_matches_only_its_password() {
        let iterations = NonZeroU32::new(4096).expect("not 0");
        for mechanism in ScramMechanism::ALL {
            let credential =
                ScramCredential::from_password(mechanism, b"salt".to_vec(), iterations, "pencil");
            assert_eq!(credential.stored_key.len(), mechanism.key_len());
            assert!(credential.is_of(mechanism, "pencil"));
            for wrong in ["Pencil", "", "pencil "] {
                assert!(!credential.is_of(mechanism, wrong), "{wrong:?}");
            }
        }
    }
}
