//! The client's side of an exchange.

use std::num::NonZeroU32;

use subtle::ConstantTimeEq;

use super::keys::{client_key, salted_password, server_key};
use super::message::{ServerFirst, decode, encode, escape, text};
use super::{ITERATIONS, ScramError, ScramMechanism};
use crate::Secret;

/// A SCRAM client before the server's first message.
#[derive(Debug)]
pub struct ScramClient {
    mechanism: ScramMechanism,
    password: Secret,
    first_bare: String,
    nonce: String,
}

/// A SCRAM client that has computed its proof and waits for the server-final message, which authenticates the server.
pub struct ScramClientAwaitingServerFinal {
    message: String,
    signature: Vec<u8>,
}

impl std::fmt::Debug for ScramClientAwaitingServerFinal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ScramClientAwaitingServerFinal")
            .finish_non_exhaustive()
    }
}

impl ScramClient {
    /// Creates a SCRAM client. `nonce` must be printable ASCII without commas, and never used before.
    pub fn new(mechanism: ScramMechanism, user: &str, password: Secret, nonce: &str) -> Self {
        Self {
            mechanism,
            password,
            first_bare: format!("n={},r={nonce}", escape(user)),
            nonce: nonce.to_owned(),
        }
    }

    /// Adds an extension to the client-first message, such as `tokenauth=true`.
    #[must_use]
    pub fn with_extension(mut self, extension: &str) -> Self {
        self.first_bare = format!("{},{extension}", self.first_bare);
        self
    }

    /// The client-first message.
    pub fn message(&self) -> Vec<u8> {
        format!("n,,{}", self.first_bare).into_bytes()
    }

    /// Responds to the server-first message. Rejects too low an iteration count, which would make the password easy to
    /// guess.
    pub fn prove(&self, server_first: &[u8]) -> Result<ScramClientAwaitingServerFinal, ScramError> {
        let server_first = text(server_first)?;
        let challenge = ServerFirst::read(server_first)?;
        let is_ours = challenge.nonce.strip_prefix(&*self.nonce);
        if is_ours.is_none_or(str::is_empty) {
            return Err(ScramError::Nonce);
        }
        let iterations =
            NonZeroU32::new(challenge.iterations).filter(|times| ITERATIONS.contains(&times.get()));
        let iterations = iterations.ok_or(ScramError::Unsupported("the iteration count"))?;
        let salted = salted_password(
            self.mechanism,
            self.password.expose(),
            &challenge.salt,
            iterations,
        );
        let without_proof = format!("c=biws,r={}", challenge.nonce);
        let signed = [&self.first_bare, server_first, &without_proof].join(",");
        let client_key = client_key(self.mechanism, &salted);
        let stored_key = self.mechanism.hash(client_key.as_ref());
        let signature = self.mechanism.sign(stored_key.as_ref(), signed.as_bytes());
        let pairs = client_key.as_ref().iter().zip(signature.as_ref());
        let proof: Vec<u8> = pairs.map(|(key, signature)| key ^ signature).collect();
        let server_key = server_key(self.mechanism, &salted);
        let expected = self.mechanism.sign(server_key.as_ref(), signed.as_bytes());
        Ok(ScramClientAwaitingServerFinal {
            message: format!("{without_proof},p={}", encode(&proof)),
            signature: expected.as_ref().to_vec(),
        })
    }
}

impl ScramClientAwaitingServerFinal {
    /// The client-final message.
    pub fn message(&self) -> &[u8] {
        self.message.as_bytes()
    }

    /// Checks the server's last message.
    pub fn check(&self, server_final: &[u8]) -> Result<(), ScramError> {
        let signature = text(server_final)?.strip_prefix("v=").ok_or(ScramError::Server)?;
        let signature = decode(signature, "the server signature is not Base64")?;
        if signature.ct_eq(&self.signature).into() {
            return Ok(());
        }
        Err(ScramError::Server)
    }
}
