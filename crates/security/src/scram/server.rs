//! The server's side of an exchange.

use subtle::ConstantTimeEq;

use super::message::{ClientFinal, ClientFirst, decode, encode};
use super::{ScramCredential, ScramError, ScramMechanism};

/// The server side of a SCRAM exchange that has received the client-first message.
#[derive(Clone)]
pub struct ScramServer {
    mechanism: ScramMechanism,
    user: String,
    gs2_header: String,
    client_first_bare: String,
    client_nonce: String,
}

/// A SCRAM exchange after the server has sent the salt and iteration count. It waits for the client's proof.
#[derive(Clone)]
pub struct ScramChallenge {
    requested: ScramServer,
    credential: ScramCredential,
    nonce: String,
    server_first: String,
}

impl std::fmt::Debug for ScramServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ScramServer")
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}

impl std::fmt::Debug for ScramChallenge {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ScramChallenge")
            .field("user", &self.requested.user)
            .finish_non_exhaustive()
    }
}

impl ScramServer {
    /// Reads the client's first message, and rejects a login with a delegation token.
    pub fn begin(mechanism: ScramMechanism, message: &[u8]) -> Result<Self, ScramError> {
        match Self::begin_user_or_token(mechanism, message)? {
            (server, false) => Ok(server),
            (_, true) => Err(ScramError::Unsupported("login with a delegation token")),
        }
    }

    /// Reads the client's first message. Also returns whether [`Self::user`] is the id of a delegation token.
    pub(crate) fn begin_user_or_token(
        mechanism: ScramMechanism,
        message: &[u8],
    ) -> Result<(Self, bool), ScramError> {
        let first = ClientFirst::read(message)?;
        let server = Self {
            mechanism,
            gs2_header: first.gs2_header.to_owned(),
            client_first_bare: first.bare.to_owned(),
            client_nonce: first.nonce.to_owned(),
            user: first.user,
        };
        Ok((server, first.is_token))
    }

    /// The user name that the client sent, which is not authenticated yet.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// Builds the server-first message. `server_nonce` must be unique, printable ASCII without commas.
    pub fn challenge(self, credential: ScramCredential, server_nonce: &str) -> ScramChallenge {
        let nonce = format!("{}{server_nonce}", self.client_nonce);
        let server_first = format!(
            "r={nonce},s={},i={}",
            encode(&credential.salt),
            credential.iterations
        );
        ScramChallenge {
            requested: self,
            credential,
            nonce,
            server_first,
        }
    }
}

impl ScramChallenge {
    /// The server-first message.
    pub fn message(&self) -> &[u8] {
        self.server_first.as_bytes()
    }

    /// The user name that the client sent. It is authenticated once [`prove`](Self::prove) succeeds.
    pub fn user(&self) -> &str {
        &self.requested.user
    }

    /// Verifies the client-final message. Returns the server-final message, which authenticates the server to the
    /// client.
    pub fn prove(&self, message: &[u8]) -> Result<Vec<u8>, ScramError> {
        let last = ClientFinal::read(message)?;
        // Some clients omit the authorization id from the binding although they sent their own user name as that id.
        if last.binding != "biws"
            && decode(last.binding, "the channel binding is not Base64")?
                != self.requested.gs2_header.as_bytes()
        {
            return Err(ScramError::Malformed(
                "the channel binding differs from the first message's",
            ));
        }
        // librdkafka before 2.6.1 puts its own nonce before the whole one once more.
        let given = last.nonce;
        let doubled = || given.strip_prefix(&*self.requested.client_nonce) == Some(&self.nonce);
        if given != self.nonce && !doubled() {
            return Err(ScramError::Nonce);
        }
        let signed = [
            &self.requested.client_first_bare,
            &*self.server_first,
            last.without_proof,
        ]
        .join(",");
        let (mechanism, credential) = (self.requested.mechanism, &self.credential);
        let signature = mechanism.sign(&credential.stored_key, signed.as_bytes());
        if last.proof.len() != mechanism.key_len() {
            return Err(ScramError::Proof);
        }
        let pairs = last.proof.iter().zip(signature.as_ref());
        let client_key: Vec<u8> = pairs.map(|(proof, signature)| proof ^ signature).collect();
        if !bool::from(mechanism.hash(&client_key).as_ref().ct_eq(&credential.stored_key)) {
            return Err(ScramError::Proof);
        }
        let signature = mechanism.sign(&credential.server_key, signed.as_bytes());
        Ok(format!("v={}", encode(signature.as_ref())).into_bytes())
    }
}
