//! Fake credentials for unknown users, which prevent user enumeration.

use super::{ITERATIONS, ScramCredential, ScramMechanism};

/// The alphabet of the salts that Kafka's tools generate.
const LETTERS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
/// The salt length if there is no real credential to imitate.
const SALT_LEN: usize = 26;

impl ScramCredential {
    /// Creates a decoy credential for an unknown user, which matches no password. `model` is a stored credential to
    /// imitate, and should be the same on every call. The decoy's salt resembles the model's and, like a real salt, is
    /// the same on every broker and after every restart.
    pub fn decoy(mechanism: ScramMechanism, user: &str, model: Option<&Self>) -> Self {
        let secret = model.map_or(&b""[..], |model| &model.server_key);
        let mut salt = Vec::new();
        let len = model.map_or(SALT_LEN, |model| model.salt.len());
        for block in 0_u32.. {
            if salt.len() >= len {
                break;
            }
            let message = [&block.to_be_bytes()[..], user.as_bytes()].concat();
            salt.extend_from_slice(mechanism.sign(secret, &message).as_ref());
        }
        salt.truncate(len);
        if model.is_none_or(|model| model.salt.iter().all(|byte| LETTERS.contains(byte))) {
            for byte in &mut salt {
                *byte = LETTERS[usize::from(*byte) % LETTERS.len()];
            }
        }
        Self {
            salt,
            // No digest has this length.
            stored_key: Vec::new(),
            server_key: Vec::new(),
            iterations: model.map_or(*ITERATIONS.start(), |model| model.iterations),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use super::*;

    #[test]
    fn a_decoy_resembles_real_credentials_and_is_stable() {
        let mechanism = ScramMechanism::Sha512;
        let iterations = NonZeroU32::new(8192).expect("not 0");
        for salt in [&b"1a2b3c4d5e"[..], &[0xff; 100]] {
            let model = ScramCredential::from_password(mechanism, salt.to_vec(), iterations, "secret");
            let decoy = ScramCredential::decoy(mechanism, "nobody", Some(&model));
            assert_eq!((decoy.salt.len(), decoy.iterations), (salt.len(), 8192));
            assert_eq!(decoy.salt.is_ascii(), salt.is_ascii());
            assert!(!decoy.is_of(mechanism, ""));
            assert_eq!(decoy, ScramCredential::decoy(mechanism, "nobody", Some(&model)));
            let other = ScramCredential::decoy(mechanism, "somebody", Some(&model));
            assert_ne!(decoy.salt, other.salt);
        }
        assert_eq!(
            ScramCredential::decoy(mechanism, "nobody", None).salt.len(),
            SALT_LEN
        );
    }
}
