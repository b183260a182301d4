//! The secret with which a node process proves to brokers that it is the one that the controller registered.
//!
//! A process derives its incarnation id from a random secret with SHA-256. The id is public, and reaches every broker
//! through the metadata. The process sends the secret with its calls to brokers, and never in a response. This needs no
//! configuration, and works on listeners where nodes and clients have the same principal.

use protocol::IncarnationId;
use security::Secret;
use sha2::{Digest, Sha256};

/// Starts the `user-agent` header that carries the secret. tonic can set no other header for a whole channel.
const PRODUCT: &str = "ottla-node/";
/// The UUID version of derived ids, by which 0.6.0 knows that a process has a secret.
const UUID_VERSION: u8 = 8;

/// The secret of one run of one node.
#[derive(Clone, Debug)]
pub struct ProcessSecret(Secret);

impl ProcessSecret {
    /// Generates the secret of this process.
    pub fn generate() -> Self {
        Self(Secret::new(security::node::nonce()))
    }

    /// The secret in a request's `user-agent` header, if it has one.
    pub fn from_user_agent(header: &str) -> Option<Self> {
        let secret = header.strip_prefix(PRODUCT)?.split(' ').next()?;
        Some(Self(Secret::new(secret)))
    }

    pub(crate) fn user_agent(&self) -> String {
        format!("{PRODUCT}{}", self.0.expose())
    }

    /// The incarnation id of the process that holds this secret.
    pub fn incarnation(&self) -> IncarnationId {
        let mut hash = Sha256::digest(self.0.expose().as_bytes());
        // The text of an id must not start with a dash.
        hash[0] &= 0x7f;
        hash[6] = (hash[6] & 0x0f) | (UUID_VERSION << 4);
        IncarnationId::from_slice(&hash[..16]).expect("an id has 16 bytes")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_secret_proves_an_incarnation() {
        let secret = ProcessSecret::generate();
        let id = secret.incarnation();
        let proved = |header: String| ProcessSecret::from_user_agent(&header).map(|sent| sent.incarnation());
        assert_eq!(proved(format!("{} tonic/1", secret.user_agent())), Some(id));
        assert_ne!(proved(format!("{PRODUCT}{id}")), Some(id));
    }
}
